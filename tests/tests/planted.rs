//! The planted bugs, read from the checkout: a patch that nobody can plant any more tests nothing.
//! `tests/planted/run` plants them and finds them; this needs no compiler.

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::PathBuf;
    use std::process::Command;

    use pickbox_tests::needs::lacks;
    use pickbox_tests::sources::{ROOMS, read, root, sources};

    /// A test function of the workspace.
    struct Test {
        package: String,
        /// The name of a file or directory in `tests/`, or `src` for the library.
        target: String,
        /// With its modules, as `cargo test` tells it.
        name: String,
        is_ignored: bool,
    }

    /// Name, path and text of each patch, in order.
    fn patches() -> Vec<(String, PathBuf, String)> {
        let mut patches: Vec<_> = fs::read_dir(root().join("tests/planted"))
            .expect("the patches")
            .map(|entry| entry.expect("an entry").path())
            .filter(|path| path.extension().is_some_and(|extension| extension == "patch"))
            .map(|path| {
                let name = path.file_stem().expect("a name").to_string_lossy().into_owned();
                let text = fs::read_to_string(&path).expect("a patch");
                (name, path, text)
            })
            .collect();
        patches.sort();
        assert!(!patches.is_empty(), "no patch was found");
        patches
    }

    /// What the head of a patch, everything before its first file, says under `word`.
    fn said<'a>(patch: &'a str, word: &str) -> Option<&'a str> {
        let head = patch.lines().take_while(|line| !line.starts_with("diff "));
        head.filter_map(|line| line.strip_prefix(word)).map(str::trim).find(|said| !said.is_empty())
    }

    /// The lines of the table in tests/planted/README.md: bug, patch, and what found it.
    fn rows(doc: &str) -> Vec<Vec<&str>> {
        let (_, table) = doc.split_once("<!-- planted -->").expect("the table");
        let (table, _) = table.split_once("<!-- end of planted -->").expect("its end");
        table
            .lines()
            .filter_map(|line| line.strip_prefix("| ")?.strip_suffix(" |"))
            .map(|line| line.split(" | ").collect())
            .skip(1)
            .collect()
    }

    /// The tests in a file, with the module of this file in which they are, and whether they are ignored.
    fn functions(text: &str) -> Vec<(String, bool)> {
        let (mut found, mut module) = (Vec::new(), String::new());
        let (mut is_test, mut is_ignored) = (false, false);
        for line in text.lines() {
            let code = line.trim();
            let opened = line.trim_start_matches("pub(crate) ").strip_prefix("mod ");
            if let Some(name) = opened.and_then(|line| line.strip_suffix(" {")) {
                module = format!("{name}::");
            } else if line == "}" {
                module.clear();
            } else if code == "#[test]" {
                is_test = true;
            } else if code.starts_with("#[ignore") {
                is_ignored = true;
            } else if let Some(name) = code.strip_prefix("fn ") {
                if is_test {
                    let name = name.split(['(', '<']).next().unwrap_or_default();
                    found.push((format!("{module}{name}"), is_ignored));
                }
                (is_test, is_ignored) = (false, false);
            }
        }
        found
    }

    /// All tests of a crate, whose modules are where their files are.
    fn tests_of(room: &str) -> Vec<Test> {
        let manifest = read(&format!("{room}/Cargo.toml"));
        let package = manifest.lines().find_map(|line| line.strip_prefix("name = "));
        let package = package.expect("a name").trim_matches('"');
        let mut found = Vec::new();
        for path in sources(room) {
            let inside = path.strip_prefix(room).and_then(|path| path.strip_suffix(".rs"));
            let mut parts = inside.expect("a source").split('/').skip(1);
            let target = match parts.next() {
                Some("src") => "src",
                Some("tests") => parts.next().expect("a target"),
                // Another crate below this one.
                _ => continue,
            };
            let modules: String = parts
                .filter(|part| !["lib", "main", "mod"].contains(part))
                .flat_map(|part| [part, "::"])
                .collect();
            found.extend(functions(&read(&path)).into_iter().map(|(name, is_ignored)| Test {
                package: package.to_owned(),
                target: target.to_owned(),
                name: format!("{modules}{name}"),
                is_ignored,
            }));
        }
        found
    }

    /// What is wrong with these arguments of `cargo test`: a filter matches no test, or none of
    /// them matches the test that is known to find the bug.
    fn fault(arguments: &str, finder: Option<&str>, tests: &[Test]) -> Option<String> {
        let (mut package, mut targets, mut filters) = (None, Vec::new(), Vec::new());
        let mut words = arguments.split_whitespace();
        while let Some(word) = words.next() {
            match word {
                "-p" => package = words.next(),
                "--lib" => targets.push("src"),
                "--test" => targets.extend(words.next()),
                "--" | "--ignored" => {}
                _ => filters.push(word),
            }
        }
        if filters.is_empty() {
            // Matches every test.
            filters.push("");
        }
        let names: Vec<&str> = tests
            .iter()
            .filter(|test| package == Some(test.package.as_str()))
            .filter(|test| test.is_ignored == arguments.contains("--ignored"))
            .filter(|test| targets.is_empty() || targets.contains(&test.target.as_str()))
            .map(|test| test.name.as_str())
            .collect();
        if let Some(idle) =
            filters.iter().find(|filter| !names.iter().any(|name| name.contains(**filter)))
        {
            return Some(format!("`{arguments}`: no test matches `{idle}`"));
        }
        let finder = finder?;
        let is_matched = names
            .iter()
            .filter(|name| filters.iter().any(|filter| name.contains(filter)))
            .any(|name| name.rsplit("::").next() == Some(finder));
        (!is_matched).then(|| format!("`{arguments}` does not run `{finder}`, which found it"))
    }

    /// The code around a planted bug moves on: the bug is made anew then, or its patch goes.
    #[test]
    fn every_planted_bug_fits_the_code_as_it_is() {
        if lacks(&["git"]) {
            return;
        }
        let root = root();
        let mut failures = Vec::new();
        for (name, path, text) in patches() {
            for word in ["Bug: ", "Tests: "] {
                if said(&text, word).is_none() {
                    failures.push(format!("{name}: no line `{word}` before the first file"));
                }
            }
            let tried = Command::new("git")
                .args(["apply", "--check"])
                .arg(&path)
                .current_dir(&root)
                // The paths are those of this checkout, not of a repository around it.
                .env("GIT_CEILING_DIRECTORIES", root.parent().expect("a parent"))
                .output()
                .expect("git");
            if !tried.status.success() {
                let why = String::from_utf8_lossy(&tried.stderr);
                failures.push(format!("{name} does not fit:\n{}", why.trim()));
            }
        }
        assert!(
            failures.is_empty(),
            "make them anew (tests/planted/README.md):\n{}",
            failures.join("\n")
        );
    }

    /// The table of tests/planted/README.md is what `tests/planted/run --write` found: each bug, and no
    /// line of a patch that is gone.
    #[test]
    fn every_planted_bug_was_found_and_is_in_the_table() {
        let doc = read("tests/planted/README.md");
        let rows = rows(&doc);
        let patches = patches();
        for (name, _, text) in &patches {
            let of_it: Vec<_> = rows.iter().filter(|row| row.get(1) == Some(&&**name)).collect();
            let [row] = of_it.as_slice() else {
                panic!("{name} has {} lines: run tests/planted/run --write {name}", of_it.len())
            };
            assert_eq!(row.first().copied(), said(text, "Bug: "), "{name}: what the bug is");
            let found = row.get(2).copied().unwrap_or("-");
            assert!(!["-", "broken"].contains(&found), "{name} is not found by any test");
        }
        assert_eq!(rows.len(), patches.len(), "lines of patches that are gone");
    }

    /// Tests get other names and places: a filter that matches none of them finds no bug.
    #[test]
    fn every_planted_bug_names_tests_that_are_there() {
        let tests: Vec<Test> = ROOMS.into_iter().chain(["tests"]).flat_map(tests_of).collect();
        let doc = read("tests/planted/README.md");
        let rows = rows(&doc);
        let mut failures = Vec::new();
        for (name, _, text) in patches() {
            let row = rows.iter().find(|row| row.get(1) == Some(&name.as_str()));
            // The simulator stands there without backticks.
            let finder = row.and_then(|row| row.get(2)?.split('`').nth(1));
            let arguments = said(&text, "Tests: ").unwrap_or_default();
            failures.extend(fault(arguments, finder, &tests).map(|why| format!("{name}: {why}")));
        }
        assert!(
            failures.is_empty(),
            "correct `Tests: ` in the patch, or the table in tests/planted/README.md:\n{}",
            failures.join("\n")
        );
    }

    #[test]
    fn a_filter_that_matches_no_test_is_a_fault() {
        let text = "#[test]\nfn a() {\n}\nmod tests {\n    #[test]\n    #[ignore = \"slow\"]\n    \
                    fn b() {}\n    #[test]\n    fn c() {}\n    fn d() {}\n}\n";
        let expected = [("a", false), ("tests::b", true), ("tests::c", false)];
        assert_eq!(
            functions(text),
            expected.map(|(name, is_ignored)| (name.to_owned(), is_ignored))
        );
        let found = |target: &str, name: &str| Test {
            package: "p".to_owned(),
            target: target.to_owned(),
            name: name.to_owned(),
            is_ignored: false,
        };
        let tests = [found("src", "log::tests::a"), found("src", "disk::b"), found("scripts", "c")];
        let is_sound = |arguments, finder| fault(arguments, finder, &tests).is_none();
        assert!(is_sound("-p p", Some("c")) && is_sound("-p p --lib log::", Some("a")));
        assert!(
            is_sound("-p p --lib -- log disk", Some("b")) && is_sound("-p p --test scripts", None)
        );
        assert!(!is_sound("-p p --lib gone", None), "no such test");
        assert!(!is_sound("-p p --lib -- --ignored log::", None), "it is not ignored");
        assert!(!is_sound("-p p --lib -- log gone", Some("a")), "one of two");
        assert!(!is_sound("-p p --lib c", None), "in another target");
        assert!(!is_sound("-p q", None) && !is_sound("", None), "no such package");
        assert!(!is_sound("-p p --lib log", Some("b")), "not the one that found it");
    }
}
