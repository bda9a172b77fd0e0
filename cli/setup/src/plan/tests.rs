//! Hosts as they are found, wishes, and what follows.

use std::collections::BTreeSet;

use pickbox_base::installed::instance::Instance;
use pickbox_base::settings::options::{OptionalPort, PortOrigin};
use pickbox_base::settings::system_paths::SystemPaths;
use pickbox_raft::token::Token;
use pickbox_raft_core::ids::{ClusterId, Fingerprint};
use pickbox_types::owner::OwnerRule;

use super::*;
use crate::addresses;
use crate::host::{Account, Folder};
use crate::unit::Unit;

const PICKBOX: u32 = 990;

/// A host with the package, one address and nothing else.
fn host() -> HostState {
    let trie = "|-- 10.0.0.1\n/32 host LOCAL\n";
    HostState {
        nodes: Vec::new(),
        folder: Folder::default(),
        mount: "/".into(),
        has_state_beside: false,
        is_state_taken: false,
        user: Some(Account { uid: PICKBOX, gid: PICKBOX }),
        strangers: Vec::new(),
        addresses: addresses::parse(trie, "", ""),
        listening: BTreeSet::new(),
        unit: Unit { is_there: true, ..Unit::default() },
        system: SystemPaths::new(Path::to_owned, None),
        program: None,
    }
}

fn request(folder: &str, entry: Option<SetupMode>) -> SetupRequest {
    SetupRequest {
        instance: Instance::default(),
        folder: Some(folder.into()),
        entry,
        host: None,
        port: None,
        node_id: Some("a".to_owned()),
        owners: None,
        state_dir: None,
        dashboard_port: None,
        rejoin: false,
        existing_files: None,
        further: toml::Table::new(),
    }
}

#[expect(clippy::unnecessary_wraps, reason = "a wish has it so")]
fn joins(member: &str) -> Option<SetupMode> {
    let token = Token::generate(member.to_owned(), Fingerprint([1; 32]), ClusterId([2; 16]));
    Some(SetupMode::Join(token.unwrap()))
}

fn folder(owners: &[u32], is_empty: bool) -> Folder {
    let owners = owners.iter().copied().collect();
    Folder { is_there: true, is_empty, owners, cluster: None }
}

/// A node that this host has already.
fn known(name: Option<&str>, folder: &str, port: u16) -> ExistingNode {
    let pairs: [Pair; 4] = [
        ("node-id", "a".into()),
        ("host", "10.0.0.1".into()),
        ("port", i64::from(port).into()),
        ("data-dir", folder.into()),
    ];
    ExistingNode {
        instance: Instance::parse(name).unwrap(),
        options: settings::check(&pairs).unwrap(),
        has_state: true,
        is_own: true,
        settings: String::new(),
        drop_in: String::new(),
    }
}

/// The steps as `--dry-run` shows them.
fn told(request: &SetupRequest, found: &HostState) -> String {
    let steps = plan(request, found).unwrap().steps;
    steps.iter().flat_map(|step| [step.to_string(), "\n".to_owned()]).collect()
}

fn refusal(request: &SetupRequest, found: &HostState) -> String {
    let error = plan(request, found).unwrap_err();
    assert_eq!(error.exit().number(), 64, "{error}");
    error.to_string()
}

#[test]
fn the_first_host_founds_a_cluster() {
    let must = "\
create the directory /srv/shared (owner pickbox, mode 0755)
create the directory /var/lib/pickbox/state (owner pickbox, mode 0700)
create the directory /srv/.pickbox-work (owner pickbox, mode 0700)
write /etc/pickbox/pickbox.toml
    node-id = \"a\"
    host = \"10.0.0.1\"
    port = 8001
    data-dir = \"/srv/shared\"
    state-dir = \"/var/lib/pickbox/state\"
    work-dir = \"/srv/.pickbox-work\"
    dashboard-port = 8411
    bootstrap = true
write /etc/systemd/system/pickboxd.service.d/setup.conf
    [Unit]
    RequiresMountsFor=/srv/shared /var/lib/pickbox/state
    [Service]
    ReadWritePaths=/srv /var/lib/pickbox/state
    ReadOnlyPaths=-/var/lib/pickbox
    ExecStartPre=-+/bin/sh -c 'test -e \"$$0\" || { mkdir -m 700 \"$$0\" && chown -h pickbox: \"$$0\"; }' /var/lib/pickbox/state
    ExecStartPre=-+/bin/mkdir -p -m 700 /srv/.pickbox-work
    ExecStartPre=-+/bin/chown -h pickbox: /srv/.pickbox-work
run systemctl daemon-reload
run systemctl enable pickboxd.service
run systemctl restart --no-block pickboxd.service
";
    assert_eq!(told(&request("/srv/shared", Some(SetupMode::Found)), &host()), must);
}

/// The token is nowhere but in its file, and the port is the cluster's.
#[test]
fn a_further_host_joins_with_a_token_that_the_daemon_can_read() {
    let text = told(&request("/srv/shared", joins("10.0.0.9:8005")), &host());
    assert!(text.contains("port = 8005"), "{text}");
    assert!(text.contains("token-file = \"/etc/pickbox/pickbox.token\""), "{text}");
    assert!(
        text.contains("token to /etc/pickbox/pickbox.token (owner pickbox, mode 0600)"),
        "{text}"
    );
    assert!(!text.contains("pickbox-join"), "{text}");
}

#[test]
fn a_node_that_serves_needs_nothing() {
    let mut found = host();
    found.nodes.push(known(None, "/srv/shared", 8001));
    found.unit = Unit { is_there: true, is_enabled: true, is_active: true, ..Unit::default() };
    for entry in [Some(SetupMode::Found), joins("10.0.0.9:8001"), None] {
        assert_eq!(told(&request("/srv/shared", entry), &found), "");
    }
    found.unit.is_active = false;
    found.unit.is_enabled = false;
    let text = told(&request("/srv/shared", None), &found);
    assert_eq!(text.lines().count(), 2, "{text}");
}

/// With a token that was too old the node never got in: another one is tried.
#[test]
fn a_node_that_never_joined_is_set_up_anew() {
    let mut found = host();
    found.nodes.push(ExistingNode { has_state: false, ..known(None, "/srv/shared", 8001) });
    found.listening = BTreeSet::from([8001, 9001, 6001]);
    let text = told(&request("/srv/shared", joins("10.0.0.9:8001")), &found);
    assert!(text.contains("port = 8001") && text.contains("token to"), "{text}");
}

#[test]
fn a_node_that_is_there_is_not_made_another() {
    let mut found = host();
    found.nodes.push(known(None, "/srv/shared", 8001));
    let other = refusal(&request("/srv/www", Some(SetupMode::Found)), &found);
    assert!(other.contains("replicates /srv/shared") && other.contains("--name www"), "{other}");
    let mut changed = request("/srv/shared", None);
    changed.port = Some(8002);
    assert!(refusal(&changed, &found).contains("systemctl restart pickboxd.service"));
    (changed.port, changed.node_id) = (None, Some("b c".to_owned()));
    assert!(refusal(&changed, &found).contains("--node-id"));
    changed.node_id = Some("b".to_owned());
    let renamed = plan(&changed, &found).unwrap();
    assert_eq!((renamed.kind, renamed.node.node_id.as_str()), (PlanKind::Renamed, "b"));
}

#[test]
fn further_folders_of_a_host_have_their_own_names_and_ports() {
    let mut found = host();
    found.nodes.push(known(None, "/srv/shared", 8001));
    let mut www = request("/srv/www", Some(SetupMode::Found));
    www.instance = Instance::parse(Some("www")).unwrap();
    let text = told(&www, &found);
    for line in [
        "write /etc/pickbox/www.toml",
        "port = 8002",
        "write /etc/systemd/system/pickboxd@www.service.d/setup.conf",
        "run systemctl enable pickboxd@www.service",
    ] {
        assert!(text.contains(line), "{line}: {text}");
    }
    www.port = Some(8001);
    assert!(refusal(&www, &found).contains("used by /etc/pickbox/pickbox.toml"));
    www.port = None;
    for inside in ["/srv/shared/www", "/srv", "/srv/.shared.pickbox/x"] {
        www.folder = Some(inside.into());
        assert!(refusal(&www, &found).contains("overlaps"), "{inside}");
    }
}

/// Source: a daemon that cannot change files of others, and one that takes them from their owners.
#[test]
fn files_of_many_owners_are_left_to_them() {
    let mut found = host();
    found.folder = folder(&[PICKBOX, 1001], false);
    found.strangers = vec!["alice".to_owned()];
    let mut shared = request("/srv/shared", Some(SetupMode::Found));
    let text = refusal(&shared, &found);
    assert!(text.contains("belong to alice") && text.contains("--keep-owners"), "{text}");
    let text = refusal(&request("/srv/o'neil files", Some(SetupMode::Found)), &found);
    let command = shlex::split(text.rsplit_once("user: ").unwrap().1).unwrap();
    assert_eq!(command, ["chown", "-R", "pickbox:", "/srv/o'neil files"]);
    shared.owners = Some(ClusterOwners::Kept);
    let text = told(&shared, &found);
    assert!(!text.contains("directory /srv/shared "), "{text}");
    assert!(text.contains("/var/lib/pickbox/state (owner root, mode 0700)"), "{text}");
    assert!(text.contains("root.conf\n    [Service]\n    User=root"), "{text}");
    let numeric = SetupRequest {
        owners: Some(ClusterOwners::Numeric),
        ..request("/srv/shared", Some(SetupMode::Found))
    };
    assert_eq!(told(&numeric, &found).replace("    owners = \"numeric\"\n", ""), text);
    assert_ne!(told(&numeric, &found), text);
}

#[test]
fn an_empty_directory_of_root_is_given_to_the_daemon() {
    let mut found = host();
    (found.folder, found.strangers) = (folder(&[0], true), vec!["root".to_owned()]);
    let text = told(&request("/srv/shared", Some(SetupMode::Found)), &found);
    assert!(
        text.starts_with("change the owner of the empty directory /srv/shared to pickbox\n"),
        "{text}"
    );
    (found.folder, found.strangers) = (folder(&[1001], true), vec!["alice".to_owned()]);
    assert!(refusal(&request("/srv/shared", Some(SetupMode::Found)), &found).contains("alice"));
}

#[test]
fn a_state_that_is_there_is_used_only_for_its_own_folder() {
    let shared = request("/srv/shared", Some(SetupMode::Found));
    let text = told(&shared, &HostState { has_state_beside: true, ..host() });
    assert!(
        text.contains("state-dir = \"/srv/.shared.pickbox\"") && !text.contains("work"),
        "{text}"
    );
    let text = refusal(&shared, &HostState { is_state_taken: true, ..host() });
    assert!(text.contains("another folder"), "{text}");
    let inside = SetupRequest { state_dir: Some("/srv/shared/state".into()), ..shared };
    assert!(refusal(&inside, &host()).contains("overlaps"));
}

#[test]
fn the_dashboard_gets_a_free_port_that_the_nodes_of_a_host_share() {
    let mut shared = request("/srv/shared", Some(SetupMode::Found));
    let mut found = HostState { listening: BTreeSet::from([8411]), ..host() };
    assert!(told(&shared, &found).contains("dashboard-port = 8412\n"));
    shared.dashboard_port = Some(8411);
    assert!(refusal(&shared, &found).contains("in use"));
    shared.dashboard_port = None;
    let mut www = known(Some("www"), "/srv/www", 8002);
    www.options.dashboard = Some(OptionalPort { number: 8411, origin: PortOrigin::Given });
    found.nodes.push(www);
    assert!(told(&shared, &found).contains("dashboard-port = 8411\n"));
}

#[test]
fn other_flags_are_applied_to_a_node_that_is_there_or_refused() {
    let mut found = host();
    found.nodes.push(known(None, "/var/www/html/uploads", 8001));
    found.unit = Unit { is_there: true, is_enabled: true, is_active: true, ..Unit::default() };
    let same = || request("/var/www/html/uploads", None);
    let text = told(&SetupRequest { owners: Some(ClusterOwners::Kept), ..same() }, &found);
    assert!(
        text.contains("give /var/www/html/.uploads.pickbox to root") && text.contains("User=root"),
        "{text}"
    );
    let text =
        told(&SetupRequest { state_dir: Some("/var/lib/pickbox/state".into()), ..same() }, &found);
    let steps = [
        "stop pickboxd",
        "move /var/www/html/.uploads.pickbox/history to /var/www/.pickbox-work/history",
        "copy the state",
        "work-dir = \"/var/www/.pickbox-work\"",
        "ReadWritePaths=/var/www /var/lib/pickbox/state",
        "restart",
        "remove /var/www/html/.uploads.pickbox",
    ];
    assert!(steps.map(|step| text.find(step).expect(step)).is_sorted(), "{text}");
    let text = told(&SetupRequest { dashboard_port: Some(8411), ..same() }, &found);
    assert!(text.contains("dashboard-port = 8411") && !text.contains("setup.conf"), "{text}");
    let own = SetupRequest { owners: Some(ClusterOwners::Own), ..same() };
    assert_eq!(told(&own, &found), "");
    found.unit.is_root = true;
    found.nodes[0].options.owner_rule = OwnerRule::Keep;
    assert!(refusal(&own, &found).contains("replicates owners"));
}

/// A mount of its own has no directory above it for the history.
#[test]
fn the_daemon_gets_only_a_folder_that_is_a_mount() {
    let found =
        HostState { folder: folder(&[PICKBOX], true), mount: "/srv/shared".into(), ..host() };
    let text = told(&request("/srv/shared", Some(SetupMode::Found)), &found);
    assert!(text.contains("ReadWritePaths=/srv/shared /var/lib/pickbox/state"), "{text}");
    let text = told(&request("/shared", Some(SetupMode::Found)), &host());
    assert!(text.contains("ReadWritePaths=/shared /var/lib/pickbox/state"), "{text}");
}

/// Source: `setup /etc/nginx` of 0.2.0 gave a root daemon all of /etc, and put its state there.
#[test]
fn a_folder_in_a_system_directory_gets_no_more_than_itself() {
    for folder in ["/etc/nginx", "/etc/ssl/site", "/usr/local/share", "/var/lib/app", "/opt/a/b"] {
        let mut system = request(folder, Some(SetupMode::Found));
        system.owners = Some(ClusterOwners::Kept);
        let text = told(&system, &host());
        assert!(text.contains("state-dir = \"/var/lib/pickbox/state\""), "{text}");
        let writable = format!("ReadWritePaths={folder} /var/lib/pickbox/state\n");
        assert!(text.contains(&writable), "{text}");
    }
    for folder in ["/etc/pickbox/hooks", "/etc/systemd", "/var/lib", "/usr/lib/systemd/system"] {
        let text = refusal(&request(folder, Some(SetupMode::Found)), &host());
        assert!(text.contains("runs as root"), "{text}");
    }
}

#[test]
fn files_of_a_host_that_joins_are_asked_about() {
    let mut found = host();
    found.folder = folder(&[PICKBOX], false);
    let mut shared = request("/srv/shared", joins("10.0.0.9:8001"));
    assert!(refusal(&shared, &found).contains("--merge"));
    shared.existing_files = Some("--merge");
    let text = told(&shared, &found);
    assert!(text.contains("Environment=PICKBOX_FLAGS=--merge"), "{text}");
    shared.entry = Some(SetupMode::Found);
    assert!(refusal(&shared, &found).contains("hosts that join"));
}

#[test]
fn what_is_missing_is_asked_for() {
    let mut shared = request("/srv/shared", None);
    assert!(refusal(&shared, &host()).contains("--bootstrap"));
    shared.folder = None;
    assert!(refusal(&shared, &host()).contains("The folder is missing"));
    shared = request("/etc", Some(SetupMode::Found));
    assert!(refusal(&shared, &host()).contains("/etc/pickbox"));
    shared = request("/srv/shared", Some(SetupMode::Found));
    shared.node_id = Some("a b".to_owned());
    assert!(refusal(&shared, &host()).contains("--node-id"));
    let mut found = host();
    found.user = None;
    shared.node_id = None;
    assert!(told(&shared, &found).starts_with("create the user and group pickbox\n"));
}

#[test]
fn a_host_name_is_written_as_it_is_and_the_port_is_that_of_the_token() {
    let mut named = request("/srv/shared", joins("web1.lan:8005"));
    named.host = Some("web2.lan".to_owned());
    let steps = told(&named, &host());
    assert!(steps.contains("host = \"web2.lan\"\n    port = 8005"), "{steps}");
}
