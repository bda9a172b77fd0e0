//! The file and the command line, as those who write them see them.

use super::*;
use crate::exit::Exit;

fn words(line: &str) -> Vec<String> {
    line.split_whitespace().map(str::to_owned).collect()
}

fn configure(line: &str, text: &str) -> Result<(Configuration, DaemonOptions), CliError> {
    let configuration = Configuration::of_text(&words(line), Some("f".to_owned()), text)?;
    let options = configuration.check(&["pickboxd"])?;
    Ok((configuration, options))
}

fn report(line: &str, text: &str) -> String {
    let (configuration, options) = configure(line, text).unwrap();
    configuration.report(&options)
}

/// The values of a report, without where they came from.
fn values(report: &str) -> Vec<&str> {
    report.lines().map(|line| line.rsplit_once(" # ").unwrap().0.trim_end()).collect()
}

/// Nothing is forgotten in the file that is shipped, and nothing there is refused.
#[test]
fn the_shipped_file_has_every_setting() {
    let lines = SHIPPED.lines().filter(|line| !line.starts_with("##") && line.contains(" = "));
    let text: Vec<&str> = lines.map(|line| line.trim_start_matches('#')).collect();
    let settings = parse(&text.join("\n")).unwrap();
    let mut shown: Vec<&str> = settings.iter().map(|setting| setting.name).collect();
    let mut known: Vec<&str> =
        flags().into_iter().map(name_of).filter(|name| !ONCE.contains(name)).collect();
    let (_, options) = configure("--port 1", "").unwrap();
    let mut told: Vec<&str> =
        in_force::settings(&options).into_iter().map(|(name, _)| name).collect();
    for names in [&mut shown, &mut known, &mut told] {
        names.sort_unstable();
    }
    assert_eq!(shown, known);
    assert_eq!(told, known, "what --check-config tells");
    assert!(configure("--bootstrap", SHIPPED).is_ok());
}

#[test]
fn the_command_line_wins() {
    let file = "node-id = \"a\"\nport = 1\nadmin-port = 7\nhot = [\"*.db=skip\", \"x=skip\"]\njoin = \"localhost:1\"";
    let (_, options) = configure("--port 2 --node-id b --bootstrap", file).unwrap();
    assert_eq!((options.listen_address.port(), options.node_id.as_str()), (2, "b"));
    assert_eq!(options.admin.addresses[0].port(), 7);
    assert_eq!(options.watch.hot.text(), ["*.db=skip", "x=skip"]);
    assert_eq!(
        options.start_mode,
        crate::settings::options::StartMode::Bootstrap,
        "the file's --join is answered"
    );
    let (_, options) = configure("--hot y=skip", file).unwrap();
    assert_eq!(options.watch.hot.text(), ["y=skip"], "a list is replaced whole");
}

/// The report of a daemon with these variables, as `NAME=value` without the prefix.
fn report_with(line: &str, variables: &[&str], text: &str) -> Result<String, String> {
    let pairs = variables.iter().map(|pair| pair.split_once('=').unwrap());
    let variables =
        Variables::of(pairs.map(|(name, value)| (format!("PICKBOX_{name}").into(), value.into())));
    let read = Configuration::of_text_in(
        Path::new("."),
        (&words(line), &variables),
        Some("f".into()),
        text,
    );
    let report = read.and_then(|it| {
        let options = it.check(&["pickboxd"])?;
        Ok(it.report(&options) + &it.warnings(&options).concat())
    });
    let tidy = |text: String| text.split_whitespace().collect::<Vec<_>>().join(" ");
    report.map(tidy).map_err(|error| error.to_string())
}

#[test]
fn flags_override_variables_and_variables_the_file() {
    let file = "port = 1\nnode-id = 'a'\nadmin-port = 7\nbootstrap = true\nhot = ['x=skip']";
    for (line, variables, expected) in [
        ("", &["PORT=2"][..], "port = 2 # PICKBOX_PORT"),
        ("--port 3", &["PORT=2"], "port = 3 # --port"),
        ("", &["PORT="], "port = 1 # f:1"),
        ("", &["PORT=tcp://10.0.0.1:8001"], "port = 1 # f:1"),
        ("", &["BOOTSTRAP=False"], "bootstrap = false # PICKBOX_BOOTSTRAP"),
        ("", &["TOKEN_FILE=/t"], "bootstrap = false # default"),
        ("--bootstrap", &["TOKEN_FILE=/t"], "#token-file # not set"),
        ("", &["BOOTSTRAP=1", "TOKEN_FILE=/t", "PEER=b:1"], "bootstrap = true # PICKBOX_BOOTSTRAP"),
        ("", &["PEER=[::1]:1, b:2"], r#"peer = ["[::1]:1", "b:2"]"#),
        ("", &["HOT=['a,b=skip']"], r#"hot = ["a,b=skip"]"#),
        ("", &["HOT=[]"], "hot = [] # PICKBOX_HOT"),
        ("", &["DATADIR=/a"], "did you mean PICKBOX_DATA_DIR?"),
    ] {
        let report = report_with(line, variables, file).unwrap();
        assert!(report.contains(expected), "{variables:?}: {report}");
    }
    let report = report_with("", &["BOOTSTRAP=no"], "port = 1\ntoken-file = '/t'").unwrap();
    assert!(report.contains(r#"token-file = "/t""#), "{report}");
}

#[test]
fn a_wrong_variable_is_named() {
    for wrong in ["PORT=x", "BOOTSTRAP=maybe", "HOT=['a", "REJOIN=1", "NODE_ID=a b", "PEER=b"] {
        let error = report_with("", &[wrong], "port = 1").unwrap_err();
        let name = format!("PICKBOX_{} ", wrong.split('=').next().unwrap());
        assert!(error.starts_with(&name), "{error}");
    }
}

/// A hook may start a daemon, and the service has `PICKBOX_FLAGS`.
#[test]
fn no_setting_has_the_name_of_another_variable() {
    assert!(Variables::names().all(|name| !variables::OTHER_USES.contains(&name.as_str())));
    let others = report_with("", &["HOOK=a", "NODE=b", "FOLDER=/c", "FLAGS=--merge"], "port = 1");
    assert_eq!(others, report_with("", &[], "port = 1"));
}

/// `--check-config` prints a configuration that says the same.
#[test]
fn what_is_in_force_can_be_written_into_a_file() {
    for (line, file) in [
        ("--port 1 --node-id a", ""),
        ("--port 1 --join [::1]:7 --host ::1 --trace t --token-file t --monitor-port 0", SHIPPED),
        ("--hold-deletes off --sandbox off --scan-interval 0", "port = 5\nhot = ['a\" b=skip']"),
        ("--admin-host 10.0.0.1 --admin-token-file t --admin-socket none", "port = 5"),
    ] {
        let first = report(line, file);
        let second = report("", &first);
        assert_eq!(values(&first), values(&second));
    }
    let told = report("--port 1 --log-level warn", "\n\nnode-id = 'a'");
    for line in [
        "node-id = \"a\"                                    # f:3",
        "port = 1                                         # --port",
        "admin-port = 1001                                # default",
        "log-level = \"warn\"                               # --log-level",
        "#trace                                           # not set",
    ] {
        assert!(told.contains(line), "{line}\n{told}");
    }
}

#[test]
fn what_is_wrong_is_told_with_its_line() {
    for (file, told) in [
        ("\nprot = 1", "f:2: there is no setting 'prot': did you mean port?"),
        ("data_dir = 'x'", "f:1: there is no setting 'data_dir': did you mean data-dir?"),
        ("[node]\nport = 1", "f:1: there is no setting 'node': expected one of node-id, host, "),
        ("port = '1'", "f:1: port cannot be a value of type string. Example: port = 8001"),
        (
            "port = 70000",
            "f:1: port cannot be '70000' (number too large to fit in target type). Example",
        ),
        ("node-id = 7", "f:1: node-id cannot be a value of type integer. Example: node-id = "),
        ("bootstrap = 'yes'", "Example: bootstrap = true"),
        ("hot = 'x=skip'", "f:1: hot cannot be a value of type string. Example: hot = ["),
        ("hot = [1]", "f:1: hot cannot be"),
        ("log-level = 'loud'", "f:1: log-level cannot be 'loud' ("),
        ("port = 1\n\nowners = 'mine'", "f:3: owners 'mine' is not valid"),
        ("port = 1\nhost = '10.0.1'", "f:2: host '10.0.1' is not an IP address"),
        ("port = 1\nadmin-port = 1", "f:2: admin-port 1 is the same as port"),
        ("port = 1\nport = 2", "f:2: invalid TOML: duplicate key"),
        ("port = ", "f:1: invalid TOML: "),
        ("\nrejoin = true", "f:2: rejoin is not allowed in a settings file"),
        ("port = 1\njoin = '10.0.1:8001'", "f:2: join '10.0.1:8001' is not HOST:PORT"),
        ("scan-interval = 'soon'", "f:1: scan-interval cannot be 'soon' (expected a duration"),
        ("keep-owners = true", "write owners = \"keep\""),
        ("config = 'x'", "f:1: there is no setting 'config'"),
    ] {
        let error = configure("", file).unwrap_err();
        assert_eq!(error.exit(), Exit::Usage);
        assert!(error.to_string().contains(told), "{file}: {error}");
    }
    // What the command line says is not blamed on the file.
    let error = configure("--owners mine", "port = 1").unwrap_err().to_string();
    assert!(error.starts_with("--owners 'mine'"), "{error}");
}

/// Source: files as Notepad and word processors save them.
#[test]
fn a_file_may_come_from_any_editor() {
    let clean = "port = 3\nnode-id = \"a\"\nhot = [\"x=skip\"]\n";
    let told = report("", clean);
    for written in [
        clean.replace('\n', "\r\n"),
        clean.replace(' ', "\u{a0}"),
        clean.replace('\n', "  \n"),
        clean.trim_end().to_owned(),
        clean.replace("\"a\"", "\u{201c}a\u{201d}"),
    ] {
        assert_eq!(report("", &written), told, "{written:?}");
    }
}

#[test]
fn intervals_have_units_or_are_seconds() {
    for (line, file) in [
        ("--scan-interval 15m --scrub-interval 2d", ""),
        ("--scan-interval 900 --scrub-interval 172800", ""),
        ("", "scan-interval = '15m'\nscrub-interval = '2d'"),
        ("", "scan-interval = 900\nscrub-interval = 172800"),
    ] {
        let (_, options) = configure(&format!("--port 1 {line}"), file).unwrap();
        let intervals = [options.watch.scan_every, options.scrub_interval];
        assert_eq!(intervals.map(|it| it.unwrap().as_secs()), [900, 172_800], "{line}{file}");
    }
}

#[test]
fn keep_owners_is_owners_keep_and_overrides_the_file() {
    let result = |line| configure(line, "port = 1\nowners = 'own'").map(|it| it.1.owner_rule);
    let [short, long] =
        ["--keep-owners", "--owners keep"].map(|line| format!("{:?}", result(line)));
    assert_eq!(short, long);
}

/// A directory with the settings in `etc`, and a daemon that starts in `run`.
struct Installation(tempfile::TempDir);

impl Installation {
    /// Creates these empty files.
    fn with(files: &[&str]) -> Self {
        let this = Self(tempfile::tempdir().unwrap());
        for file in files.iter().chain(&["etc/p.toml", "run/keep"]) {
            std::fs::create_dir_all(this.path(file).parent().unwrap()).unwrap();
            std::fs::write(this.path(file), "").unwrap();
        }
        this
    }

    fn path(&self, path: &str) -> PathBuf {
        file::real(self.0.path()).join(path)
    }

    /// The options and the warnings. `ROOT` in the text is this directory.
    fn start(&self, text: &str) -> Result<(DaemonOptions, String), CliError> {
        let text = text.replace("ROOT/", self.path("").to_str().unwrap());
        let file = Some(self.path("etc/p.toml").display().to_string());
        let settings = Configuration::of_text_in(
            &self.path("run"),
            (&words("--port 1"), &Variables::default()),
            file,
            &text,
        )?;
        let options = settings.check(&["pickboxd"])?;
        let (_, again) = configure(&settings.words_again().join(" "), "")?;
        assert_eq!(again, options, "a daemon that restarts itself stays the same node");
        let warnings = settings.warnings(&options).concat();
        Ok((options, warnings))
    }
}

/// Source: 0.1.0 read relative paths from its working directory, and `~` as an ordinary name.
#[test]
fn relative_paths_lead_to_the_node_that_has_state() {
    for (files, text, folder) in [
        (&["run/.d.pickbox/identity"][..], "data-dir = 'd'", "run/d"),
        (&["etc/.d.pickbox/identity", "run/.d.pickbox/node.key"], "data-dir = 'd'", "etc/d"),
        (&["run/s/readmission"], "data-dir = 'd'\nstate-dir = 's'", "run/d"),
        (&["s/identity", "etc/d/a"], "data-dir = 'd'\nstate-dir = 'ROOT/s'", "etc/d"),
        (&["s/identity", "etc/d/a", "run/d/a"], "data-dir = 'd'\nstate-dir = 'ROOT/s'", "run/d"),
        (
            &["run/~/.pickbox-test.pickbox/identity"],
            "data-dir = '~/pickbox-test'",
            "run/~/pickbox-test",
        ),
    ] {
        let host = Installation::with(files);
        let (options, warning) = host.start(text).unwrap();
        assert_eq!(options.data_dir, host.path(folder), "{files:?}");
        assert!(warning.contains(&format!("data-dir = {:?}", host.path(folder))), "{warning}");
    }
}

#[test]
fn of_two_nodes_the_one_in_the_working_directory_starts_and_the_other_is_named() {
    let host =
        Installation::with(&["run/.d.pickbox/identity", "etc/.d.pickbox/identity", "etc/d/a"]);
    let (options, warning) = host.start("data-dir = 'd'").unwrap();
    assert_eq!(options.data_dir, host.path("run/d"));
    assert!(warning.contains("etc/.d.pickbox, which is not used"), "{warning}");
}

#[test]
fn every_path_setting_of_an_existing_node_may_be_relative() {
    let text = "data-dir = 'ROOT/d'\ntoken-file = 't'\nadmin-token-file = 'a'\ntrace = 'r'\nadmin-socket = 's'";
    for directory in ["run", "etc"] {
        let host = Installation::with(&[".d.pickbox/identity", &format!("{directory}/a")]);
        let (DaemonOptions { token_file, admin, trace, .. }, _) = host.start(text).unwrap();
        let socket = admin.socket.map(|socket| socket.path().to_owned());
        let expected = ["t", "a", "r", "s"].map(|name| Some(host.path(directory).join(name)));
        assert_eq!([token_file, admin.token_file, trace, socket], expected);
    }
}

/// A folder must not depend on where a service manager starts its daemon.
#[test]
fn a_new_node_takes_relative_paths_only_in_the_directory_of_its_file() {
    assert!(configure("--port 1", "data-dir = 'x'").unwrap().1.data_dir.is_absolute());
    let host = Installation::with(&[]);
    let why = host.start("\ndata-dir = 'x'").unwrap_err().to_string();
    assert!(why.contains("p.toml:2: data-dir 'x' is a relative path"), "{why}");
    for fine in ["data-dir = '/x'", "admin-socket = 'none'", "token-file = '-'", "node-id = 'x'"] {
        assert_eq!(host.start(fine).unwrap().1, "", "{fine}");
    }
}

/// Source: 0.1.0 and 0.2.0 never looked at the `join` of a node with state.
#[test]
fn a_member_starts_although_its_join_setting_is_invalid() {
    let host = Installation::with(&[".d.pickbox/identity"]);
    let (_, warning) = host.start("data-dir = 'ROOT/d'\njoin = '10.0.1:8001'").unwrap();
    assert!(warning.contains("p.toml:2: join '10.0.1:8001' is not HOST:PORT"), "{warning}");
}

/// Source: a daemon that begins anew must not be another one because its file was edited meanwhile.
#[test]
fn a_daemon_begins_anew_with_the_settings_that_it_has() {
    let (configuration, options) = configure("--config f --node-id a", "port = 3").unwrap();
    let again = configuration.words_again();
    assert_eq!(again.iter().filter(|word| *word == "--config").count(), 1);
    let (_, same) = configure(&again.join(" "), "").unwrap();
    assert_eq!(same, options);
}
