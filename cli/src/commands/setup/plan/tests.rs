//! Hosts as they are found, wishes, and what follows.

use std::collections::BTreeSet;

use pickbox_raft::core::ids::{ClusterId, Fingerprint};
use pickbox_raft::token::Token;

use super::*;
use crate::commands::setup::addresses;
use crate::commands::setup::host::{Account, Folder};
use crate::commands::setup::instance::Instance;
use crate::commands::setup::unit::Unit;
use crate::settings::system_paths::SystemPaths;

const PICKBOX: u32 = 990;

/// A host with the package, one address and nothing else.
fn host() -> HostState {
    let trie = "|-- 10.0.0.1\n/32 host LOCAL\n";
    HostState {
        nodes: Vec::new(),
        folder: Folder::default(),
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
        files: OwnerPolicy::Own,
        rejoin: false,
        existing_files: None,
    }
}

#[expect(clippy::unnecessary_wraps, reason = "a wish has it so")]
fn joins(member: &str) -> Option<SetupMode> {
    let token = Token::generate(member.to_owned(), Fingerprint([1; 32]), ClusterId([2; 16]));
    Some(SetupMode::Join(token.unwrap()))
}

fn folder(owners: &[u32], is_empty: bool) -> Folder {
    let owners = owners.iter().copied().collect();
    Folder { is_there: true, is_empty, is_apart: false, owners, cluster: None }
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
create the directory /srv/.shared.pickbox (owner pickbox, mode 0700)
write /etc/pickbox/pickbox.toml
    node-id = \"a\"
    host = \"10.0.0.1\"
    port = 8001
    data-dir = \"/srv/shared\"
    state-dir = \"/srv/.shared.pickbox\"
    bootstrap = true
write /etc/systemd/system/pickboxd.service.d/setup.conf
    [Unit]
    RequiresMountsFor=/srv/shared /srv/.shared.pickbox
    [Service]
    ReadWritePaths=/srv
    ReadOnlyPaths=-/var/lib/pickbox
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
    shared.files = OwnerPolicy::Kept;
    let text = told(&shared, &found);
    assert!(!text.contains("directory /srv/shared "), "{text}");
    assert!(text.contains("/srv/.shared.pickbox (owner root, mode 0700)"), "{text}");
    assert!(text.contains("root.conf\n    [Service]\n    User=root"), "{text}");
    let numeric = SetupRequest {
        files: OwnerPolicy::Numeric,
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

/// A mount of its own cannot have its state beside it.
#[test]
fn state_is_beside_the_folder_if_both_can_be_one_mount() {
    let mut found = host();
    found.folder = Folder { is_apart: true, ..folder(&[PICKBOX], true) };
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
        system.files = OwnerPolicy::Kept;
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
