//! Commands for each kind of reader, and text that only looks like one.

use pickbox_types::alarm::Alarm;
use pickbox_types::problem_kind::ProblemKind;
use proptest::prelude::*;

use super::*;
use crate::path_text;
use crate::report::hooks::tests::failing;
use crate::report::status::tests::healthy;

fn report() -> StatusReport {
    StatusReport {
        cluster_id: "0123456789abcdef".to_owned(),
        data_dir: Some("/srv/my site".to_owned()),
        ..healthy()
    }
}

fn adviser() -> Adviser {
    Adviser { old_hosts: Vec::new(), ..Adviser::of(&report()) }
}

#[test]
fn a_command_gets_the_folder_of_the_host_that_it_is_for() {
    for (written, printed) in [
        ("`pickbox held`. On", "`pickbox held HERE`. On"),
        ("`pickbox resume` on node1.", "`pickbox resume HERE` on node1."),
        ("`pickbox resume` on node2.", "`pickbox resume --folder node2@01234567` on node2."),
        ("`pickbox status` there", "`pickbox status --folder node3@01234567` there"),
        ("`pickbox scrub`", "`pickbox scrub --folder node3@01234567`"),
        (
            "`pickbox mirrors` on a host of the cluster",
            "`pickbox mirrors --folder 01234567` on a host of the cluster",
        ),
        ("`pickbox export ./a > b`", "`pickbox export '/srv/my site/a' HERE > b`"),
        ("`pickbox rm 'a && b' && pickbox ls`", "`pickbox rm 'a && b' HERE && pickbox ls HERE`"),
        ("`pickbox ls '/srv/my site/a'` on each", "`pickbox ls ./a --folder 01234567` on each"),
        ("`git --git-dir=./.git gc`", "`git -C '/srv/my site' --git-dir=./.git gc`"),
    ] {
        let printed = printed.replace("HERE", "--folder '/srv/my site'");
        assert_eq!(adviser().message_about(Some("node3"), written), printed);
        assert_eq!(adviser().message(&printed), printed);
    }
    let others = "`pickbox own`, `pickbox setup /a`, `pickbox ls --help`, `pickboxd -h`, `pickbox`, `pickbox ls";
    assert_eq!(adviser().message(others), others);
}

#[test]
fn an_operator_without_a_command_beside_it_gains_no_space() {
    for text in ["`pickbox &&`", "`pickbox ls && && pickbox held`"] {
        assert_eq!(Adviser::default().message(text), text);
    }
}

#[test]
fn an_address_and_a_token_serve_only_where_they_were_passed() {
    let route = Route::Address("web:9001".to_owned());
    let adviser = Adviser { route, token_file: Some("/t".into()), is_remote: true, ..adviser() };
    assert_eq!(
        adviser.message("`pickbox ls ./a`, `pickbox hook log x` on node1"),
        "`pickbox ls ./a --addr web:9001 --token-file /t`, `pickbox hook log x --folder node1@01234567` on node1"
    );
}

#[test]
fn a_host_of_an_earlier_release_gets_no_id() {
    let mut report = report();
    for (node, version) in report.nodes.iter_mut().zip(["0.5.0", "0.4.0", "0.10.0"]) {
        node.vitals.as_mut().unwrap().version = version.to_owned();
    }
    let flags = [Place::On("node2"), Place::AnyHost, Place::On("node3")]
        .map(|it| Adviser::of(&report).flags(it));
    assert_eq!(flags, ["", "", " --folder node3@01234567"]);
}

#[test]
fn the_output_of_a_hook_stays_and_its_problem_has_a_command() {
    let (mut report, mut hook) = (report(), failing());
    hook.failure.as_mut().unwrap().text = "see `pickbox status`".to_owned();
    report.nodes[1].vitals.as_mut().unwrap().hooks.push(hook);
    let problem = &report.judged().advised(&adviser()).reasons[0];
    assert_eq!(problem.detail.as_deref(), Some("see `pickbox status`"));
    assert_eq!([&problem.summary, &problem.action], ["Hook nginx failed", "Read its log on node2"]);
    assert_eq!(problem.command.as_deref(), Some("pickbox hook log nginx --folder node2@01234567"));
}

#[test]
fn each_kind_of_problem_is_one_short_line_that_hides_the_folder() {
    for kind in ProblemKind::ALL {
        let mut report = report();
        let vitals = report.nodes[0].vitals.as_mut().unwrap();
        (vitals.alarms, vitals.typed_alarms) =
            (vec!["text".to_owned()], vec![Alarm::new(*kind, "text")]);
        let report = report.judged().without_names();
        let problem = &report.reasons[0];
        assert_eq!(problem.kind, *kind);
        for line in [&problem.summary, &problem.action] {
            assert!((1..=60).contains(&line.len()) && !line.contains(['`', '{']), "{line}");
            let other_words = ["server", "node", "member", "voter", "peer", "alarm", "notice"];
            let prose = line.replace(&problem.node_id, "").to_lowercase();
            assert!(!other_words.iter().any(|word| prose.contains(word)), "{line}");
        }
        assert!(!serde_json::to_string(&report).unwrap().contains("my site"));
    }
}

/// Text that is full of the marks of advice.
const TRICKY: &str =
    "(`|`pickbox|`pickbox ls|`git --git-dir| |'|\\$'|\\\\|@|&&|--| on |there|7|é|\n){1,12}";

proptest! {
    #[test]
    fn text_from_users_is_never_taken_for_advice(text in TRICKY) {
        let path = RelPath::new(text.as_bytes()).unwrap();
        prop_assert_eq!(path_text::from_line(path.to_string().as_bytes()), Ok(path.clone()));
        for shown in [path.to_string(), inert(&text), shell_word(&text)] {
            prop_assert_eq!(
                adviser().message(&format!("{shown} is held: `pickbox held` ({shown})")),
                format!("{shown} is held: `pickbox held --folder '/srv/my site'` ({shown})")
            );
        }
    }

    #[test]
    fn any_path_stays_one_word_that_means_it(text in TRICKY) {
        let path = RelPath::new(text.as_bytes()).unwrap();
        let line = adviser().command(&format!("pickbox ls {}", path_word(&path)), Place::Here);
        let words: Vec<_> = shell::words(&line).into_iter().filter_map(shell::unquoted).collect();
        prop_assert_eq!(&words[3..], ["--folder", "/srv/my site"]);
        let below = words[2].strip_prefix("/srv/my site/").unwrap();
        prop_assert_eq!(path_text::from_line(below.as_bytes()), Ok(path));
    }

    #[test]
    fn any_text_passes_unchanged_if_no_folder_is_known(text in TRICKY, more in ".*") {
        let text = text + &more;
        prop_assert_eq!(&Adviser::default().message(&text), &text);
        prop_assert!(adviser().message(&text).len() >= text.len());
        prop_assert!(FolderId::parse(&more).is_none_or(|id| id.to_string() == more));
    }
}

#[test]
fn another_host_gets_the_path_if_it_has_the_same_and_the_wrong_host_does_no_harm() {
    let mut report = StatusReport { data_dir: Some("/srv/www".to_owned()), ..report() };
    let advice =
        "`pickbox resume` on node2, `pickbox held` on any host, `pickbox hook remove a` on node2";
    let advised = [0, 1].map(|count| {
        report.counters.insert(OTHER_PATHS.to_owned(), count);
        let text = Adviser { old_hosts: Vec::new(), ..Adviser::of(&report) }.message(advice);
        text.split(['`', ' ']).filter(|it| it.contains(['/', '0'])).collect::<Vec<_>>().join(" ")
    });
    assert_eq!(
        advised,
        ["/srv/www /srv/www node2@01234567", "node2@01234567 01234567 node2@01234567"]
    );
}
