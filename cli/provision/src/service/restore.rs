//! The command line of `pickbox service restore`, and the stop and the start around it. The crate above this one restores.

use std::time::Duration;

use argh::{ArgsInfo, FromArgs};
use pickbox_base::exit::CliError;
use pickbox_base::text::duration;
use pickbox_client::SharedFlags;
use pickbox_types::services::{ServiceAction, ServiceOrder, ServiceRecord};

use super::control::{TIMEOUT, after};
use super::lookup::{FoundService, find};

/// Return all data of a service to an earlier moment. The command lists what would be lost and asks, stops the service,
/// restores its data from one cut, starts it and waits for its check. You can run it on any host.
#[doc = "\n\n"]
/// It prints the command that takes the restore back. If it is interrupted, run it again.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "restore")]
pub struct RestoreService {
    /// the name or the directory of the service
    #[argh(positional)]
    pub name: String,

    /// the moment: a time ('yesterday 10:00', '14:30 UTC'), an age (30m, 2h), @INDEX or @SNAPSHOT
    #[argh(option, arg_name = "moment")]
    pub at: String,

    /// leave this --data of the service as it is now, such as /etc/letsencrypt; can be repeated
    #[argh(option, arg_name = "dir")]
    pub except: Vec<String>,

    /// only list what would be restored and lost; the service keeps running
    #[argh(switch)]
    pub dry_run: bool,

    /// do not ask
    #[argh(switch)]
    pub yes: bool,

    /// how long to wait for the stop, and for the start (default 10m)
    #[argh(option, default = "TIMEOUT", arg_name = "duration", from_str_fn(duration::parse))]
    pub timeout: Duration,
}

/// The time for which a service is stopped for a restore.
#[derive(Debug)]
pub struct Downtime {
    /// With its record from before the stop.
    service: FoundService,
    timeout: Duration,
}

impl Downtime {
    /// Stops the service, and waits until all its changes are in the log.
    ///
    /// # Errors
    /// If that fails. A service that was meant to run is then told to start again.
    pub fn begin(arguments: &RestoreService, shared: &SharedFlags) -> Result<Self, CliError> {
        let downtime = Self { service: find(shared, &arguments.name)?, timeout: arguments.timeout };
        let Err(error) = downtime.service.stop(downtime.timeout) else { return Ok(downtime) };
        if !downtime.has_interrupted_service().unwrap_or(false) {
            return Err(error);
        }
        downtime.service.order(ServiceAction::Start)?;
        Err(CliError::Cluster(format!("{error} Nothing was restored, and the stop is cancelled.")))
    }

    /// Whether the service was meant to run before, and only the stop keeps it from that now.
    ///
    /// # Errors
    /// If the node cannot be reached.
    pub fn has_interrupted_service(&self) -> Result<bool, CliError> {
        Ok(self.service.record.order.bar().is_none()
            && self.service.read()?.order == ServiceOrder::Stop)
    }

    /// Starts the service, on its former host if possible, and waits until it passes its check.
    ///
    /// # Errors
    /// If it does not.
    pub fn end(self) -> Result<ServiceRecord, CliError> {
        let stopped = self.service.read()?;
        self.service.order(ServiceAction::Start)?;
        // A restore on another host has made that one the writer, so the record no longer tells where the service ran.
        if let Some(former) = self.service.record.turns.last().filter(|_| stopped.turns.is_empty())
            && stopped.hosts.get(&former.node) == Some(&None)
        {
            self.service.order(ServiceAction::Move(former.node.clone()))?;
        }
        self.service.await_start(&stopped, after(self.timeout))
    }
}
