//! The alerts and the dashboard in `packaging/monitoring` ask for what nodes tell.

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::fs;
    use std::path::Path;

    use pickbox_admin::problems::ProblemKind;

    fn read(path: &str) -> String {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
        fs::read_to_string(root.join(path)).unwrap_or_else(|error| panic!("{path}: {error}"))
    }

    /// The names of metrics in a text.
    fn metrics(text: &str) -> BTreeSet<&str> {
        let words = text.split(|char: char| !char.is_ascii_alphanumeric() && char != '_');
        words.filter(|word| word.starts_with("pickbox_") || word.starts_with("process_")).collect()
    }

    #[test]
    fn what_is_asked_for_is_told() {
        let known: BTreeSet<String> = pickbox_admin::monitor::names().collect();
        for path in ["packaging/monitoring/alerts.yml", "packaging/monitoring/grafana.json"] {
            let text = read(path);
            let asked = metrics(&text);
            assert!(asked.contains("pickbox_ready"), "{path}: {asked:?}");
            let unknown: Vec<_> = asked.into_iter().filter(|name| !known.contains(*name)).collect();
            assert!(unknown.is_empty(), "{path} asks for {unknown:?}");
        }
        // A histogram is named there without what its samples end with.
        let text = read("docs/reference/settings.md") + &read("docs/internals/details/settings.md");
        let is_known = |name: &str| known.contains(name) || known.contains(&format!("{name}_sum"));
        let told = metrics(&text);
        assert!(told.len() > 5 && told.iter().all(|name| is_known(name)), "{told:?}");
    }

    #[test]
    fn each_alert_is_explained() {
        let (alerts, manual) =
            (read("packaging/monitoring/alerts.yml"), read("docs/reference/settings.md"));
        let names = alerts.lines().filter_map(|line| line.trim().strip_prefix("- alert: "));
        let names: Vec<&str> = names.collect();
        assert!(names.len() > 10);
        for name in names {
            assert!(
                manual.contains(&format!("`{name}`")),
                "{name} is not in docs/reference/settings.md"
            );
        }
    }

    #[test]
    fn each_kind_of_problem_is_explained_and_the_alerts_name_no_other() {
        let (alerts, manual) =
            (read("packaging/monitoring/alerts.yml"), read("docs/reference/problems.md"));
        for kind in ProblemKind::ALL {
            assert!(manual.contains(&format!("`{}`", kind.word())), "{kind:?}");
        }
        let after = |start: &str| -> BTreeSet<&str> {
            let values = alerts.split(start).skip(1).filter_map(|rest| rest.split('"').next());
            values.flat_map(|value| value.split('|')).collect()
        };
        let named = after("kind=\"");
        assert!(named.iter().all(|word| ProblemKind::ALL.iter().any(|it| it.word() == *word)));
        assert_eq!(after("kind!~\""), &named | &after("kind=~\""), "each kind has one alert");
    }
}
