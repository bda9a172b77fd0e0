//! A directory that stands for a host, with a `systemctl` that remembers what it was told.

use std::cell::RefCell;
use std::fs;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::Path;

use pickbox_raft::token::Token;
use pickbox_raft_core::ids::{ClusterId, Fingerprint};

use super::*;
use crate::steps::carry_out;

/// What `ip` lists on a host that runs a service at 10.0.0.20.
const ADDRESSES: &str = r#"[{"ifname":"eth0","addr_info":[
    {"local":"10.0.0.21","prefixlen":24,"valid_life_time":5,"preferred_life_time":5},
    {"local":"10.0.0.20","prefixlen":32,"valid_life_time":7,"preferred_life_time":0}]}]"#;

/// What was run on a host.
#[derive(Default)]
struct Calls {
    all: RefCell<Vec<String>>,
    /// The one that fails.
    fails: &'static str,
}

impl Calls {
    fn run(&self, program: &str, words: &[&str]) -> Result<String, String> {
        let line = format!("{program} {}", words.join(" "));
        if line == self.fails {
            return Err("no such thing".to_owned());
        }
        let has = |verb: &str| self.all.borrow().iter().any(|one| one.contains(verb));
        match words {
            ["show", ..] => {
                let (enabled, active) = (has(" enable "), has(" restart "));
                let enabled = if enabled { "enabled" } else { "disabled" };
                let active = if active { "active" } else { "inactive" };
                Ok(format!("LoadState=loaded\nUnitFileState={enabled}\nActiveState={active}\n"))
            }
            ["-json", "address"] => Ok(ADDRESSES.to_owned()),
            // Everything is this user's own: the tests need no root.
            ["passwd", "pickbox"] => {
                let here = fs::metadata("/proc/self").unwrap();
                Ok(format!("pickbox:x:{}:{}::/:/bin/false\n", here.uid(), here.gid()))
            }
            _ => {
                self.all.borrow_mut().push(line);
                Ok(String::new())
            }
        }
    }
}

fn root() -> tempfile::TempDir {
    let root = tempfile::tempdir().unwrap();
    for directory in ["run/systemd/system", "proc/net", "srv", "etc"] {
        fs::create_dir_all(root.path().join(directory)).unwrap();
    }
    fs::write(root.path().join("proc/net/fib_trie"), "|-- 10.0.0.1\n/32 host LOCAL\n").unwrap();
    root
}

fn arguments(line: &str) -> SetupArguments {
    let words: Vec<&str> = line.split_whitespace().collect();
    SetupArguments::from_args(&["pickbox", "setup"], &words).unwrap()
}

fn plan_of(host: &Host<'_>, line: &str) -> Plan {
    let request = SetupRequest::parse(host, &arguments(line)).unwrap();
    plan::plan(&request, &HostState::look(host, &request).unwrap()).unwrap()
}

/// Everything below a directory.
fn listing(top: &Path) -> Vec<String> {
    let (mut all, mut waiting) = (Vec::new(), vec![top.to_owned()]);
    while let Some(directory) = waiting.pop() {
        for entry in fs::read_dir(directory).unwrap() {
            let path = entry.unwrap().path();
            all.push(path.strip_prefix(top).unwrap().display().to_string());
            if path.is_dir() {
                waiting.push(path);
            }
        }
    }
    all.sort();
    all
}

#[test]
fn a_host_is_set_up_once() {
    let (root, calls) = (root(), Calls::default());
    let programs = |program: &str, words: &[&str]| calls.run(program, words);
    let host = Host::in_directory(root.path(), &programs);
    let plan = plan_of(&host, "/srv/shared --bootstrap --node-id a");
    carry_out(&host, &plan.steps).unwrap();
    let mode = |path: &str| {
        let found = fs::metadata(root.path().join(path)).unwrap();
        found.permissions().mode() & 0o777
    };
    assert_eq!((mode("srv/shared"), mode("srv/.pickbox-work")), (0o755, 0o700));
    assert_eq!(mode("etc/pickbox/pickbox.toml"), 0o644);
    assert!(calls.all.borrow().last().unwrap().ends_with("restart --no-block pickboxd.service"));
    // The daemon has been there.
    fs::write(root.path().join("var/lib/pickbox/state/identity"), "").unwrap();
    let before = listing(root.path());
    for line in ["/srv/shared --bootstrap", "/srv/shared", "--node-id a"] {
        let again = plan_of(&host, line);
        assert!(again.steps.is_empty(), "{line}: {:?}", again.steps);
        assert_eq!(again.node.data_dir, Path::new("/srv/shared"));
    }
    assert_eq!(listing(root.path()), before);
}

#[test]
fn what_fails_leaves_nothing_behind() {
    let root = root();
    let fails = "systemctl restart --no-block pickboxd.service";
    let calls = Calls { fails, ..Calls::default() };
    let programs = |program: &str, words: &[&str]| calls.run(program, words);
    let host = Host::in_directory(root.path(), &programs);
    let before = listing(root.path());
    let plan = plan_of(&host, "/srv/deep/shared --bootstrap --node-id a");
    let error = carry_out(&host, &plan.steps).unwrap_err().to_string();
    assert!(error.contains(fails) && error.contains("no such thing"), "{error}");
    assert!(error.ends_with("Nothing was set up."), "{error}");
    assert_eq!(listing(root.path()), before);
    assert!(calls.all.borrow().iter().any(|one| one == "systemctl disable pickboxd.service"));
}

#[test]
fn a_node_is_stopped_and_keeps_its_files() {
    let (root, calls) = (root(), Calls::default());
    let programs = |program: &str, words: &[&str]| calls.run(program, words);
    let host = Host::in_directory(root.path(), &programs);
    assert!(
        undo::undo(&host, None, None, false, |_| Ok(()))
            .unwrap_err()
            .to_string()
            .contains("No folder")
    );
    for line in ["/srv/a --bootstrap --node-id a", "/srv/b --bootstrap --node-id a --name b"] {
        carry_out(&host, &plan_of(&host, line).steps).unwrap();
    }
    let before = listing(root.path());
    let several = undo::undo(&host, None, None, false, |_| Ok(())).unwrap_err().to_string();
    assert!(several.contains("/srv/a --undo") && several.contains("/srv/b --undo"), "{several}");
    let folder = Some(Path::new("/srv/b"));
    let (node, is_changed) = undo::undo(&host, None, folder, false, |_| Ok(())).unwrap();
    assert!(is_changed && undo::text(&node, true).contains("Files: /srv/b."));
    assert_eq!(calls.all.borrow().last().unwrap(), "systemctl disable --now pickboxd@b.service");
    assert!(host.remove(Path::new("/etc/pickbox/pickboxd@b.service.undone")));
    assert_eq!(listing(root.path()), before);
}

#[test]
fn a_link_is_followed_to_the_folder() {
    let (root, calls) = (root(), Calls::default());
    let programs = |program: &str, words: &[&str]| calls.run(program, words);
    let host = Host::in_directory(root.path(), &programs);
    fs::create_dir(root.path().join("srv/disk")).unwrap();
    std::os::unix::fs::symlink("disk", root.path().join("srv/link")).unwrap();
    let found = request::folder(&host, Path::new("/srv/link/new/shared")).unwrap();
    assert_eq!(found, Path::new("/srv/disk/new/shared"));
}

#[test]
fn a_link_does_not_lead_a_daemon_to_the_hooks() {
    let (root, calls) = (root(), Calls::default());
    let programs = |program: &str, words: &[&str]| calls.run(program, words);
    let host = Host::in_directory(root.path(), &programs);
    for directory in ["srv/config/pickbox/state", "var/lib"] {
        fs::create_dir_all(root.path().join(directory)).unwrap();
    }
    for (link, target) in [
        ("etc/pickbox", "../srv/config/pickbox"),
        ("srv/link", "../etc"),
        ("var/lib/pickbox", "../../etc/pickbox"),
    ] {
        std::os::unix::fs::symlink(target, root.path().join(link)).unwrap();
    }
    // The last one by its state directory.
    for folder in ["/srv/config", "/srv/link", "/srv/link/pickbox/new", "/etc/nginx"] {
        let line = format!("{folder} --bootstrap --keep-owners --node-id a --dry-run");
        let error = set_up(&host, &arguments(&line)).unwrap_err().to_string();
        assert!(error.contains("runs as root"), "{folder}: {error}");
    }
}

/// A host as `pickbox setup FOLDER` of 0.2.0 left it.
fn set_up_by_0_2_0(root: &Path, parent: &str) {
    let state = format!("{parent}/.app.pickbox");
    let settings = format!("port = 8001\ndata-dir = \"{parent}/app\"\nstate-dir = \"{state}\"\n");
    let drop_in = "/etc/systemd/system/pickboxd.service.d/setup.conf";
    for (file, text) in [
        ("/etc/pickbox/pickbox.toml".to_owned(), settings),
        (drop_in.to_owned(), format!("[Service]\nReadWritePaths={parent}\n")),
        (format!("{state}/identity"), String::new()),
    ] {
        let file = root.join(&file[1..]);
        fs::create_dir_all(file.parent().unwrap()).unwrap();
        fs::write(file, text).unwrap();
    }
}

#[test]
fn a_service_that_may_write_a_system_directory_is_found_and_repaired() {
    for (parent, state) in [("/etc", "/var/lib/pickbox/state"), ("/opt", "/opt/.app.pickbox")] {
        let (root, calls) = (root(), Calls::default());
        set_up_by_0_2_0(root.path(), parent);
        let programs = |program: &str, words: &[&str]| {
            let file = root.path().join("etc/systemd/system/pickboxd.service.d/setup.conf");
            let drop_in = if words[0] == "show" { fs::read_to_string(file).ok() } else { None };
            Ok(calls.run(program, words)? + &drop_in.unwrap_or_default())
        };
        let host = Host::in_directory(root.path(), &programs);
        let exposure = || confinement::exposure(&host, &nodes::find(&host)[0]);
        let (text, fix) = exposure().unwrap();
        assert!(text.contains(&format!("all of {parent}.")), "{text}");
        assert!(fix.starts_with(&format!("pickbox setup {parent}/app ")), "{fix}");
        carry_out(&host, &plan_of(&host, &format!("{parent}/app")).steps).unwrap();
        assert_eq!(exposure(), None);
        assert_eq!(nodes::find(&host)[0].state_dir, Path::new(state));
        assert!(host.has(&Path::new(state).join("identity")));
        let former = root.path().join(&parent[1..]).join(".app.pickbox");
        let is_removed = !former.exists();
        assert_eq!(is_removed, parent == "/etc");
        // As if it had been interrupted before the removal.
        fs::create_dir_all(&former).unwrap();
        fs::write(former.join("identity"), "").unwrap();
        let leftover = confinement::leftover(&host, &nodes::find(&host)[0]).map(|(_, fix)| fix);
        assert_eq!(leftover.as_deref(), is_removed.then_some("rm -r /etc/.app.pickbox"));
        assert!(plan_of(&host, &format!("{parent}/app")).steps.is_empty());
    }
}

#[test]
fn a_repair_that_fails_leaves_the_node_running_on_its_state() {
    let root = root();
    set_up_by_0_2_0(root.path(), "/etc");
    let calls = Calls { fails: "systemctl daemon-reload", ..Calls::default() };
    calls.all.borrow_mut().push("systemctl restart pickboxd.service".to_owned());
    let programs = |program: &str, words: &[&str]| calls.run(program, words);
    let host = Host::in_directory(root.path(), &programs);
    let before = (listing(root.path()), host.text("/etc/pickbox/pickbox.toml"));
    carry_out(&host, &plan_of(&host, "/etc/app").steps).unwrap_err();
    assert_eq!((listing(root.path()), host.text("/etc/pickbox/pickbox.toml")), before);
    assert_eq!(calls.all.borrow().last().unwrap(), "systemctl start --no-block pickboxd.service");
}

/// Source: SECURITY.md. Only root can give a link away, and only root is kept from following it.
#[test]
fn a_link_of_an_account_does_not_make_a_directory_of_root_the_folder() {
    let (root, calls) = (root(), Calls::default());
    let programs = |program: &str, words: &[&str]| calls.run(program, words);
    let host = Host::in_directory(root.path(), &programs);
    let link = root.path().join("srv/site");
    fs::create_dir(root.path().join("srv/private")).unwrap();
    std::os::unix::fs::symlink("private", &link).unwrap();
    let is_given = std::os::unix::fs::lchown(&link, Some(4001), None).is_ok();
    for line in ["/srv/site --bootstrap", "/srv/other --bootstrap --state-dir /srv/site/state"] {
        assert_eq!(SetupRequest::parse(&host, &arguments(line)).is_err(), is_given, "{line}");
    }
    assert_eq!(host.make(Path::new("/srv/site/new"), (host::ROOT, 0o700)).is_err(), is_given);
}

#[test]
fn the_address_of_a_service_is_taken_only_on_request_and_with_a_warning() {
    let root = root();
    let trie = "|-- 10.0.0.20\n/32 host LOCAL\n|-- 10.0.0.21\n/32 host LOCAL\n";
    fs::write(root.path().join("proc/net/fib_trie"), trie).unwrap();
    let calls = Calls::default();
    let programs = |program: &str, words: &[&str]| calls.run(program, words);
    let host = Host::in_directory(root.path(), &programs);
    let all = addresses::read(&host);

    let own = plan_of(&host, "/srv/www --bootstrap").node.listen_address.ip();
    assert_eq!(own.to_string(), "10.0.0.21");
    assert_eq!(addresses::warning(own, &all), None);

    let asked = plan_of(&host, "/srv/www --bootstrap --host 10.0.0.20").node.listen_address.ip();
    let warning = addresses::warning(asked, &all).unwrap();
    assert!(warning.starts_with("10.0.0.20 is") && warning.ends_with(": 10.0.0.21."), "{warning}");
}

#[test]
fn a_host_without_systemd_is_left_alone() {
    let (root, calls) = (tempfile::tempdir().unwrap(), Calls::default());
    let programs = |program: &str, words: &[&str]| calls.run(program, words);
    let host = Host::in_directory(root.path(), &programs);
    let request = SetupRequest::parse(&host, &arguments("/srv/shared --bootstrap")).unwrap();
    let error = HostState::look(&host, &request).unwrap_err().to_string();
    assert!(error.contains("systemd is not running"), "{error}");
    assert!(calls.all.borrow().is_empty());
}

#[test]
fn groups_are_named_in_the_settings_of_a_new_node_and_of_an_existing_one() {
    let (root, calls) = (root(), Calls::default());
    let programs = |program: &str, words: &[&str]| calls.run(program, words);
    let host = Host::in_directory(root.path(), &programs);
    let set_up = |line: &str| {
        let arguments = arguments(line);
        let mut request = SetupRequest::parse(&host, &arguments)?;
        super::groups::choose_node(&host, &arguments, &mut request);
        let mut plan = plan::plan(&request, &HostState::look(&host, &request)?)?;
        super::groups::add_steps(&host, &arguments, &request.instance, &mut plan)?;
        super::missing_accounts::add_steps(
            &host,
            &arguments.missing_account,
            &request.instance,
            &mut plan,
        )?;
        carry_out(&host, &plan.steps).map(|_| plan)
    };
    set_up("/srv/www --name www --bootstrap --node-id a --reader-group www-read").unwrap();
    fs::write(root.path().join("var/lib/pickbox/www/state/identity"), "").unwrap();
    let plan = set_up("/srv/www --admin-group www").unwrap();
    let steps: Vec<String> = plan.steps.iter().map(ToString::to_string).collect();
    assert_eq!(steps[0], "create the group www");
    assert_eq!(steps.last().unwrap(), "run systemctl restart --no-block pickboxd@www.service");
    let text = host.text("/etc/pickbox/www.toml");
    assert!(text.contains("\nadmin-group = \"www\"\nreader-group = \"www-read\"\n"), "{text}");
    assert!(super::settings::is_own(&text), "{text}");
    let told = super::rights_sentences(&plan.node.admin).join("\n");
    assert!(told.contains("usermod -aG www-read USER") && told.contains("remove hosts"), "{told}");
    for wrong in ["/srv/www --reader-group www", "/srv/www --reader-group a:b"] {
        assert!(set_up(wrong).is_err(), "{wrong}");
    }
    assert_eq!(host.text("/etc/pickbox/www.toml"), text);
    for accounts in ["a", "b --missing-account a"] {
        set_up(&format!("/srv/www --missing-account {accounts}")).unwrap();
    }
    assert!(host.text("/etc/pickbox/www.toml").contains(r#"missing-account = ["a", "b"]"#));
}

#[test]
fn a_node_without_its_state_gets_the_token_before_it_is_started() {
    let (root, calls) = (root(), Calls::default());
    let programs = |program: &str, words: &[&str]| calls.run(program, words);
    let host = Host::in_directory(root.path(), &programs);
    fs::create_dir(root.path().join("etc/pickbox")).unwrap();
    let settings = "node-id = 'a'\nport = 8001\ndata-dir = '/srv/shared'\nbootstrap = true\n";
    fs::write(root.path().join("etc/pickbox/pickbox.toml"), settings).unwrap();
    let planned = |request: &SetupRequest| {
        let found = HostState::look(&host, request).unwrap();
        let mut plan = plan::plan(request, &found).unwrap();
        let steps = rejoin::planned(&host, request, &found, &mut plan)?;
        Ok::<Vec<_>, CliError>(plan.steps.iter().chain(&steps).map(SetupStep::to_string).collect())
    };
    let request = SetupRequest::parse(&host, &arguments("/srv/shared --rejoin")).unwrap();
    assert!(planned(&request).unwrap_err().to_string().contains("needs --token-file"));
    let token = Token::generate("10.0.0.2:8001".into(), Fingerprint([1; 32]), ClusterId([2; 16]));
    let entry = Some(request::SetupMode::Join(token.unwrap()));
    let steps = planned(&SetupRequest { entry, rejoin: false, ..request }).unwrap();
    let at = |words: &str| steps.iter().position(|step| step.contains(words)).unwrap();
    assert!(at("/srv/.shared.pickbox/rejoin.token") < at("restart"), "{steps:?}");
}

#[test]
fn the_token_of_a_mirror_is_accepted() {
    let (root, calls) = (root(), Calls::default());
    let programs = |program: &str, words: &[&str]| calls.run(program, words);
    let host = Host::in_directory(root.path(), &programs);
    let token = Token::generate("10.0.0.2:8001".into(), Fingerprint([1; 32]), ClusterId([2; 16]));
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, token.unwrap().for_mirrors().line().as_bytes()).unwrap();
    let line = format!("/srv/shop --token-file {}", file.path().display());
    let request = SetupRequest::parse(&host, &arguments(&line)).unwrap();
    assert_eq!(request.token().map(Token::kind), Some(TokenKind::Mirror));
}
