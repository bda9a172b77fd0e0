//! The request `HOOK`: the reports and alerts of the runner of hooks, and giving up a hook that a host has lost.

use pickbox_types::alert_board::{FACTS_MAX, SentAlert};
use pickbox_types::hook_roster::HostHook;
use pickbox_types::hook_status::{HOOK_NAME_BYTES_MAX, HookStatus, HookTrigger, is_hook_name};

use crate::protocol::arguments::split_word;
use crate::protocol::node::Request;
use crate::protocol::refusal::{Refusal, bad};

/// Parses what follows `HOOK`.
pub(super) fn parse(text: &[u8]) -> Result<Request, Refusal> {
    let (word, rest) = split_word(text);
    match word.to_ascii_uppercase().as_slice() {
        b"SET" => {
            let status: HookStatus = serde_json::from_slice(rest)
                .map_err(|error| bad(format!("the report of the hook is invalid: {error}")))?;
            check_name(&status.name)?;
            if status.path.is_some() != (status.trigger == HookTrigger::Changes) {
                return Err(bad("a hook has a path if and only if its trigger is \"changes\""));
            }
            Ok(Request::SetHook(Box::new(status)))
        }
        b"CLEAR" => {
            let name = String::from_utf8_lossy(rest).into_owned();
            check_name(&name)?;
            Ok(Request::ClearHook(name))
        }
        b"FORGET" => {
            let (name, node) = split_word(rest);
            if node.is_empty() || !node.iter().all(u8::is_ascii_graphic) {
                return Err(bad("usage: HOOK FORGET name node"));
            }
            let [name, node] = [name, node].map(|word| String::from_utf8_lossy(word).into_owned());
            check_name(&name)?;
            Ok(Request::ForgetHook(HostHook { node, name }))
        }
        b"ALERTS" if rest.is_empty() => Ok(Request::Alerts),
        b"SENT" => {
            let alert: SentAlert = serde_json::from_slice(rest)
                .map_err(|error| bad(format!("the alert is invalid: {error}")))?;
            check_name(&alert.hook)?;
            if !alert.is_sound() {
                return Err(bad(format!("an alert has at most {FACTS_MAX} facts")));
            }
            Ok(Request::AlertSent(alert))
        }
        _ => Err(bad(
            "usage: HOOK SET {json}, HOOK CLEAR name, HOOK FORGET name node, HOOK ALERTS or HOOK SENT {json}",
        )),
    }
}

fn check_name(name: &str) -> Result<(), Refusal> {
    if is_hook_name(name) {
        return Ok(());
    }
    Err(bad(format!(
        "the name of a hook has 1 to {HOOK_NAME_BYTES_MAX} letters, digits, dashes and underscores, and does not \
         start with a dash"
    )))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::refusal::Code;

    #[test]
    fn the_path_of_a_hook_has_the_json_form_of_paths() {
        let line = br#"set {"name":"a","path":"caf\u0000e9"}"#;
        let Ok(Request::SetHook(status)) = parse(line) else { panic!("a report") };
        assert_eq!(status.path.as_ref().unwrap().as_bytes(), b"caf\xe9");
        assert_eq!(serde_json::to_value(&status).unwrap()["path"], "caf\0e9");
    }

    #[test]
    fn invalid_reports_are_refused() {
        for line in [
            "",
            "SET",
            "CLEAR",
            "CLEAR a b",
            "ALERTS a",
            r#"SENT {"hook":"-a","is_open":true,"conflicts":0,"facts":[]}"#,
            r#"SET {"name":"a"}"#,
            r#"SET {"name":"-a","path":""}"#,
            r#"SET {"name":"a","path":"../b"}"#,
            r#"SET {"name":"a","path":"b","trigger":"status"}"#,
        ] {
            assert_eq!(parse(line.as_bytes()).unwrap_err().code, Code::BadRequest, "{line}");
        }
    }
}
