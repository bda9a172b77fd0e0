//! The requests that read and change the records of the services. A record has what the admin has ordered, such as to
//! run or to stop, and the last *turns*: which host has held the service's lock, and when.

use pickbox_types::op::Op;
use pickbox_types::requests::{Answer, Query, Request};
use pickbox_types::rules::RuleRefusal;
use pickbox_types::services::{ServiceAction, ServiceChange, ServiceRefusal};

use crate::engine::fatal::Fatal;
use crate::engine::outbound::api_write::ApiWrite;
use crate::engine::state::Engine;

impl Engine {
    /// Accepts the change of a service. If the cluster's level seems too low for it, the node first catches up with the
    /// log by a fresh read, since another node may just have raised the level.
    pub(in crate::engine) fn service_change_request(
        &mut self,
        request: Request,
    ) -> Result<(), Fatal> {
        // The *level* says which operations all members can apply. With an outdated one, a change just after an upgrade
        // would be refused. The read ends in `answer_service_request` too.
        if matches!(&request.query, Query::ChangeService(change) if self.index.level() < change.action.level())
        {
            return self.read(request);
        }
        self.answer_service_request(request)
    }

    /// Lists the services, or proposes a change.
    pub(in crate::engine) fn answer_service_request(
        &mut self,
        request: Request,
    ) -> Result<(), Fatal> {
        match request.query.clone() {
            Query::ChangeService(change) => match self.local_service_refusal(&change)? {
                Some(refusal) => (request.reply)(Answer::ServiceRefused(refusal)),
                None if matches!(change.action, ServiceAction::FallBack(_)) => {
                    self.fall_back_request(request, change.directory)?;
                }
                None => self.take_write(ApiWrite::new(request, Op::Service(change))),
            },
            _ => (request.reply)(Answer::Services(self.index.services().listed())),
        }
        Ok(())
    }

    /// Why this node does not propose a change. The log checks everything else.
    fn local_service_refusal(
        &mut self,
        change: &ServiceChange,
    ) -> Result<Option<ServiceRefusal>, Fatal> {
        if self.index.level() < change.action.level() {
            // Members with a former version could not apply the change.
            return Ok(Some(ServiceRefusal::NeedsUpgrade));
        }
        // A new service in a linked, mounted or ignored directory would start on a standby without its data. The log
        // cannot see this disk. Other changes pass, so that such a service can still be stopped or removed.
        let ServiceAction::Add(_) = change.action else { return Ok(None) };
        let why = self.why_unreplicated(&change.directory)?;
        Ok(why.map(|why| ServiceRefusal::Rule(RuleRefusal::Unreplicated(why))))
    }
}
