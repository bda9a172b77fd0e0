//! The settings in force, as `--check-config` prints them.

use std::fmt::Write;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::time::Duration;

use pickbox_admin::fits_socket;
use pickbox_types::breaker::HoldRule;
use toml::Value;

use crate::settings::addresses;
use crate::settings::options::{AdminSocket, DaemonOptions, OptionalPort, StartMode};

/// The settings in force as a configuration file. Each line has the origin of its value.
pub(super) fn report(options: &DaemonOptions, origin: impl Fn(&str) -> String) -> String {
    let mut text = String::new();
    for (name, value) in settings(options) {
        // Writing to a String cannot fail.
        let _ = match value {
            Some(value) => {
                let setting = format!("{name} = {value}");
                writeln!(text, "{setting:<48} # {}", origin(name))
            }
            None => writeln!(text, "{:<48} # not set", format!("#{name}")),
        };
    }
    text
}

/// Every setting of a file with its value, if it has one.
pub(super) fn settings(options: &DaemonOptions) -> Vec<(&'static str, Option<Value>)> {
    let DaemonOptions { admin, start_mode, watch, .. } = options;
    let path = |path: &Path| Some(text(&path.display()));
    let port = |port: Option<OptionalPort>| {
        Some(Value::Integer(port.map_or(0, |port| port.number.into())))
    };
    let member = match start_mode {
        StartMode::Join(Some(member)) => Some(text(&member.as_str())),
        _ => None,
    };
    let seconds = |every: Option<Duration>| {
        Some(Value::Integer(i64::try_from(every.unwrap_or_default().as_secs()).unwrap_or(i64::MAX)))
    };
    let admin_hosts: Vec<IpAddr> = admin.addresses.iter().map(SocketAddr::ip).collect();
    vec![
        ("node-id", Some(text(&options.node_id))),
        ("host", Some(text(&options.host()))),
        ("port", Some(Value::Integer(options.listen_address.port().into()))),
        ("advertise", Some(text(&options.peer_address))),
        ("admin-port", admin.addresses.first().map(|one| Value::Integer(one.port().into()))),
        ("admin-host", addresses::given(&admin_hosts).as_ref().map(text)),
        ("admin-token-file", admin.token_file.as_deref().and_then(path)),
        ("admin-group", Some(text(&admin.group))),
        ("reader-group", admin.reader_group.as_ref().map(text)),
        (
            "admin-socket",
            // There is no socket if the path of the state directory is too long for one.
            match admin.socket.as_ref().map(AdminSocket::path).filter(|at| fits_socket(at)) {
                Some(at) => path(at),
                None => Some(text(&"none")),
            },
        ),
        ("monitor-port", port(options.monitor)),
        ("monitor-host", addresses::given(&options.monitor_hosts).as_ref().map(text)),
        ("http-name", Some(Value::Array(options.http_names.iter().map(text).collect()))),
        ("dashboard-port", port(options.dashboard)),
        ("data-dir", path(&options.data_dir)),
        ("state-dir", path(&options.state_dir)),
        ("work-dir", options.work_dir.as_deref().and_then(path)),
        ("bootstrap", Some(Value::Boolean(*start_mode == StartMode::Bootstrap))),
        ("join", member),
        ("token-file", options.token_file.as_deref().and_then(path)),
        ("peer", Some(Value::Array(options.peers.iter().map(text).collect()))),
        ("trace", options.trace.as_deref().and_then(path)),
        ("hold-deletes", Some(text(&hold_deletes(options.hold_rule)))),
        ("hold-overwrites", Some(text(&options.brake_rule))),
        ("owners", Some(text(&options.owners().word()))),
        (
            "missing-account",
            Some(Value::Array(options.missing_accounts.iter().map(text).collect())),
        ),
        ("scan-interval", seconds(watch.scan_every)),
        ("hot", Some(Value::Array(watch.hot.text().iter().map(text).collect()))),
        ("bulk-rate", Some(text(&options.bulk_rate))),
        ("history-size", Some(text(&options.history_size))),
        ("scrub-interval", seconds(options.scrub_interval)),
        ("mirror-timeout", seconds(options.mirror_timeout)),
        ("log-level", Some(text(&options.log_level.to_string().to_lowercase()))),
        ("sandbox", Some(text(&options.sandbox))),
    ]
}

fn text(value: &impl ToString) -> Value {
    Value::String(value.to_string())
}

fn hold_deletes(rule: HoldRule) -> String {
    match rule {
        HoldRule::Off => "off".to_owned(),
        HoldRule::Above { files, percent } => format!("{files},{percent}"),
    }
}
