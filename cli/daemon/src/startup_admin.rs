//! Serves clients from the start of the daemon on. Until the node takes part, which may take as long as no
//! member lets it in, each request is refused with what the node waits for.

use std::io;
use std::sync::{Arc, OnceLock};

use pickbox_admin::{Admin, Code, Node, Refusal, Request, Stopper, Ticket};
use pickbox_base::threads::ThreadGroup;
use pickbox_fs::Folder;
use pickbox_types::name::RelPath;

use crate::accounts::HostGroups;
use crate::node::DaemonNode;
use crate::writers::{GatedNode, WriterGate};

/// The admin server.
#[derive(Debug)]
pub(crate) struct StartupAdmin {
    pub(crate) stopper: Stopper,
    node: Arc<PendingNode>,
}

impl StartupAdmin {
    /// Starts to serve. `doing` is what the node does until it takes part, as a sentence without its end.
    pub(crate) fn open(
        threads: &mut ThreadGroup,
        admin: Admin,
        doing: String,
        folder: Folder,
        groups: HostGroups,
    ) -> io::Result<Self> {
        let stopper = admin.stopper();
        let node = Arc::new(PendingNode { node: OnceLock::new(), doing });
        let gate = WriterGate::open(node.clone(), folder, groups)?;
        threads.start("admin", move || admin.run(&gate).err().map(|error| error.to_string()))?;
        Ok(Self { stopper, node })
    }

    /// Lets the node answer from now on.
    pub(crate) fn hand_over_to(self, node: DaemonNode) {
        // It is not set yet, since `self` is taken by value.
        let _ = self.node.node.set(node);
    }
}

#[derive(Debug)]
struct PendingNode {
    node: OnceLock<DaemonNode>,
    doing: String,
}

impl Node for PendingNode {
    fn submit(&self, request: Request, ticket: Ticket) {
        if let Some(node) = self.node.get() {
            return node.submit(request, ticket);
        }
        let text = format!("{}; see the daemon's log for details", self.doing);
        ticket.answer(Err(Refusal::new(Code::Starting, text)));
    }
}

impl GatedNode for PendingNode {
    fn service_directories(&self) -> Option<Vec<RelPath>> {
        self.node.get()?.service_directories()
    }
}
