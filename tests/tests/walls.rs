//! The walls inside the crates: which modules must not depend on which.
//!
//! The imports are read from the `use` lines and from paths that begin with `crate::` or `super::`.

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use pickbox_tests::sources::{code, production, read};

    /// The files of a crate by the path of their module, each with the modules that it imports.
    struct Imports {
        files: BTreeMap<String, String>,
        of: BTreeMap<String, BTreeSet<String>>,
    }

    impl Imports {
        fn of_crate(room: &str) -> Self {
            let module = |path: &str| {
                let path = path.strip_prefix(room).and_then(|path| path.strip_prefix("/src/"));
                let path = path.and_then(|path| path.strip_suffix(".rs")).unwrap();
                let path = path.strip_suffix("/mod").unwrap_or(path).replace('/', "::");
                if path == "lib" { String::new() } else { path }
            };
            let files: BTreeMap<String, String> =
                production(room).into_iter().map(|path| (module(&path), path)).collect();
            let mut of = BTreeMap::new();
            for (module, path) in &files {
                let text = code(&read(path)).join("\n");
                let named = imported(&text).into_iter().map(|path| resolve(&path, module, &files));
                of.insert(module.clone(), named.flatten().filter(|to| to != module).collect());
            }
            Self { files, of }
        }

        /// All modules that a module imports, over any number of others.
        fn reach<'a>(&'a self, from: &'a str) -> BTreeSet<&'a str> {
            let (mut found, mut waiting) = (BTreeSet::new(), vec![from]);
            while let Some(at) = waiting.pop() {
                waiting
                    .extend(self.of[at].iter().map(String::as_str).filter(|to| found.insert(*to)));
            }
            found
        }
    }

    /// The paths that a text names, in its `use` lines and elsewhere; those of other crates too.
    fn imported(text: &str) -> Vec<String> {
        let mut found = Vec::new();
        for (at, word) in text.match_indices("use ") {
            let before = text[..at].rsplit('\n').next().unwrap_or_default().trim();
            let is_import = before.is_empty() || before.starts_with("pub");
            let rest = &text[at + word.len()..];
            let Some((tree, _)) = rest.split_once(';').filter(|_| is_import) else { continue };
            let tree: String = tree.split_whitespace().collect::<Vec<_>>().join(" ");
            expand("", &tree, &mut found);
        }
        for word in ["crate::", "super::"] {
            // `pub(in crate::engine)` says who may use a thing, not what this file uses.
            for (at, _) in text.match_indices(word).filter(|(at, _)| !text[..*at].ends_with("(in "))
            {
                let is_path = |char: &char| char.is_alphanumeric() || matches!(char, '_' | ':');
                found.push(text[at..].chars().take_while(is_path).collect());
            }
        }
        found
    }

    /// `a::{b, c::{d, e}}` names `a::b`, `a::c::d` and `a::c::e`.
    fn expand(before: &str, tree: &str, found: &mut Vec<String>) {
        let Some((head, rest)) = tree.split_once('{') else {
            let name = tree.split(" as ").next().unwrap_or_default().trim();
            found.push(format!("{before}{name}"));
            return;
        };
        let before = format!("{before}{}", head.trim());
        let (mut depth, mut begun) = (0_usize, 0);
        let inside = rest.trim_end().strip_suffix('}').unwrap_or(rest);
        for (at, char) in inside.char_indices().chain([(inside.len(), ',')]) {
            match char {
                '{' => depth += 1,
                '}' => depth = depth.saturating_sub(1),
                ',' if depth == 0 => {
                    let part = inside[begun..at].trim();
                    if !part.is_empty() {
                        expand(&before, part, found);
                    }
                    begun = at + 1;
                }
                _ => {}
            }
        }
    }

    /// The module of this crate in which a path that `module` names is defined.
    fn resolve(path: &str, module: &str, files: &BTreeMap<String, String>) -> Option<String> {
        let mut parts: Vec<&str> = path.split("::").filter(|part| !part.is_empty()).collect();
        let mut at: Vec<&str> = match *parts.first()? {
            "crate" => Vec::new(),
            "self" | "super" => module.split("::").filter(|part| !part.is_empty()).collect(),
            _ => return None,
        };
        while let Some(first @ ("crate" | "self" | "super")) = parts.first().copied() {
            parts.remove(0);
            if first == "super" {
                at.pop();
            }
        }
        at.extend(parts);
        while !files.contains_key(&at.join("::")) {
            at.pop()?;
        }
        Some(at.join("::"))
    }

    /// The owners of pending work, halts and rows, and the machines of cuts, lag and mounts, can be read and tested without the
    /// engine.
    #[test]
    fn the_owners_of_state_do_not_know_the_engine() {
        let imports = Imports::of_crate("store");
        for owner in ["pending", "gates", "rows", "cuts", "lag", "mounts"] {
            let is_part = |module: &&String| module.split("::").take(2).eq(["engine", owner]);
            let parts: Vec<_> = imports.files.keys().filter(is_part).collect();
            assert!(!parts.is_empty(), "{owner} is not found");
            for part in parts {
                assert!(!imports.reach(part).contains("engine::state"), "{part} reaches `Engine`");
            }
        }
    }

    /// A failed call is no answer. The engine passes the error on, or uses `Found`, which has a third answer for it.
    #[test]
    fn the_engine_takes_no_failed_look_for_an_answer() {
        let is_bound =
            |path: &String| path.contains("/engine/") && !path.ends_with("disk/looks.rs");
        let mut calls = 0;
        for path in production("store").into_iter().filter(is_bound) {
            let text = code(&read(&path)).concat();
            // Without a name, `stat` asks an open file.
            let by_name = text.split(".stat(").skip(1).filter(|rest| !rest.starts_with(')'));
            for rest in by_name.map(after_arguments).chain(text.split(".list()").skip(1)) {
                assert!(rest.starts_with('?'), "{path}: use `look` or `names` before {rest:.40}");
                calls += 1;
            }
        }
        assert!(calls > 0);
    }

    /// The calls in a text whose error is dropped where it arises, each with what follows it.
    fn dropped_errors(text: &str, calls: &[&str]) -> Vec<String> {
        let drops = [".ok()", ".is_ok", ".is_err()", ".map_or", ".unwrap_or", ".into_iter()"];
        let mut found = Vec::new();
        for (at, call) in calls.iter().flat_map(|call| text.match_indices(call)) {
            let arguments = &text[at + call.len()..];
            let statement = text[..at].rsplit([';', '{', '}', '&']).next().unwrap_or_default();
            let rest = after_arguments(arguments).trim_start();
            let is_dropped = drops.iter().any(|it| rest.starts_with(it))
                || statement.contains("let Ok(") && !rest.starts_with('?');
            // Without a name, `stat` asks an open file.
            if is_dropped && !(call == ".stat(" && arguments.starts_with(')')) {
                found.push(format!("{call}..){rest:.40}"));
            }
        }
        found
    }

    /// The same holds around the engine, where an error may also be matched. A database cannot be judged without
    /// opening its files, so there that counts as a look too.
    #[test]
    fn nor_does_the_rest_of_the_store_or_the_watcher() {
        let paths: Vec<_> =
            ["store", "store/fs", "watch"].into_iter().flat_map(production).collect();
        let mut dropped = Vec::new();
        for path in &paths {
            let mut calls = vec![".stat(", ".list(", ".read_link("];
            if ["/sqlite", "/databases", "/syncer"].iter().any(|part| path.contains(part)) {
                calls.extend([".open_read(", ".read_small("]);
            }
            let found = dropped_errors(&code(&read(path)).concat(), &calls);
            dropped.extend(found.into_iter().map(|call| format!("{path}: {call}")));
        }
        assert!(paths.iter().any(|path| path.starts_with("watch/")));
        assert!(dropped.is_empty(), "use `look`, `names` or `file`: {dropped:#?}");
    }

    #[test]
    fn a_dropped_error_is_found_in_each_form() {
        let count = |text| dropped_errors(text, &[".stat("]).len();
        let dropped =
            ["d.stat(&n(x)?)  .ok();", "d.stat(n).is_ok_and(f)", "let Ok(s) = d.stat(n) else {"];
        assert_eq!(dropped.map(count), [1; 3]);
        assert_eq!(["d.stat(n)?;", "f.stat().ok()", "match d.stat(n) {"].map(count), [0; 3]);
    }

    /// What follows the bracket that closes a call.
    fn after_arguments(text: &str) -> &str {
        let mut depth = 1;
        let closes = |char| {
            depth += i32::from(char == '(') - i32::from(char == ')');
            depth == 0
        };
        text.split_once(closes).unwrap().1
    }

    #[test]
    fn imports_are_read_from_trees_and_paths() {
        let text = "use crate::a::{b::{C, D as E}, f};\nuse std::fs;\nfn g() { super::h::i() }";
        let found = imported(text);
        for path in ["crate::a::b::C", "crate::a::b::D", "crate::a::f", "std::fs", "super::h::i"] {
            assert!(found.iter().any(|one| one == path), "{path}: {found:?}");
        }
        let files: BTreeMap<String, String> =
            ["", "a", "a::b", "x::h"].map(|name| (name.to_owned(), String::new())).into();
        assert_eq!(resolve("crate::a::b::C", "x", &files).as_deref(), Some("a::b"));
        assert_eq!(resolve("super::h::i", "x::y", &files).as_deref(), Some("x::h"));
        assert_eq!(resolve("std::fs", "x::y", &files), None);
    }
}
