//! Why the writer of a running service is not paused by itself: the service would go on taking writes that reach no
//! other host. A pause of all hosts is an emergency brake, and is never refused.

use pickbox_support::terminal::shell_word;
use pickbox_types::writers::WriterStatus;

/// The message that refuses a pause of `node`; `None` if it runs no service.
pub(super) fn pause_refusal(node: &str, writers: &[WriterStatus]) -> Option<String> {
    let running: Vec<_> = writers.iter().filter(|it| it.is_running && it.writer == node).collect();
    let names: Vec<_> = running.iter().map(|it| shell_word(it.label())).collect();
    let services = match names.as_slice() {
        [] => return None,
        [name] => format!("the service {name}"),
        names => format!("the services {}", names.join(", ")),
    };
    let steps: Vec<_> = running.into_iter().map(step_for).collect();
    Some(format!(
        "{node} was not paused, because it runs {services}, whose writes would then reach no other host. First {}. In \
         an emergency, `pickbox pause --all` pauses all hosts, and leaves the services running",
        steps.join(", and ")
    ))
}

/// What takes a service off its writer.
fn step_for(status: &WriterStatus) -> String {
    let name = shell_word(status.label());
    // Before level 10, a service has no record and takes no orders.
    let Some(record) = &status.service else { return format!("stop `pickbox own` for {name}") };
    // A standby in trouble may be unable to release its ticket.
    match status.standbys.iter().find(|node| record.trouble_on(node).is_none()) {
        Some(to) => format!("run `pickbox service move {name} {to}`"),
        None => format!("add a standby for {name} or run `pickbox service stop {name}`"),
    }
}

#[cfg(test)]
mod tests {
    use pickbox_types::services::{HostTrouble, ServiceRecord};

    use super::*;

    fn service(directory: &str, standbys: &[&str]) -> WriterStatus {
        let hosts = [("web2".to_owned(), Some(HostTrouble::NoUnit))].into();
        WriterStatus {
            directory: directory.to_owned(),
            writer: "web1".to_owned(),
            is_running: true,
            standbys: standbys.iter().map(ToString::to_string).collect(),
            service: Some(ServiceRecord { hosts, ..ServiceRecord::default() }),
            ..WriterStatus::default()
        }
    }

    #[test]
    fn each_service_gets_a_step_that_can_work() {
        let former = WriterStatus { service: None, ..service("old", &["web3"]) };
        let all = [service("my app", &["web2", "web3"]), service("lone", &["web2"]), former];
        let text = pause_refusal("web1", &all).unwrap();
        let steps =
            ["`pickbox service move 'my app' web3`", "`pickbox service stop lone`", "own` for old"];
        assert!(steps.iter().all(|step| text.contains(step)), "{text}");
    }

    #[test]
    fn a_standby_and_the_writer_of_a_stopped_service_may_pause() {
        let running = service("app", &["web3"]);
        let stopped = WriterStatus { is_running: false, ..running.clone() };
        assert_eq!(pause_refusal("web3", &[running]), None);
        assert_eq!(pause_refusal("web1", &[stopped]), None);
    }
}
