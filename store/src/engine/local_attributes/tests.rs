use proptest::prelude::*;

use super::examples::PATHS_MAX;
use super::*;

const NTACL: &[u8] = b"security.NTACL";

/// The files of one directory `app`, each with its attributes.
#[derive(Default)]
struct Host {
    files: BTreeMap<Name, Vec<Vec<u8>>>,
    looks: usize,
}

impl AttributeView for Host {
    fn children(&self, _: &RelPath, after: Option<&Name>) -> Result<Vec<Child>, Fatal> {
        let rest = self.files.keys().filter(|it| Some(*it) > after).take(100);
        Ok(rest.map(|name| Child { name: name.clone(), is_directory: false }).collect())
    }

    fn look_at(&mut self, path: &RelPath) -> Result<Look, Fatal> {
        self.looks += 1;
        let names = path.names().nth(1).and_then(|name| self.files.get(&name));
        Ok(Look::Known(names.cloned().unwrap_or_default()))
    }
}

#[derive(Default)]
struct Rig {
    host: Host,
    search: LocalAttributes,
    now_ms: u64,
}

fn app() -> RelPath {
    RelPath::new("app").unwrap()
}

impl Rig {
    /// A daemon starts as the writer of so many files with these attributes.
    fn start(files: usize, names: &[&[u8]]) -> Self {
        let mut rig = Self::default();
        (0..files).for_each(|file| rig.set(file, names));
        rig.search.follow(&[app()], |_| true);
        rig
    }

    fn set(&mut self, file: usize, names: &[&[u8]]) {
        let name = Name::made(file.to_string());
        self.search.read(&app().join(&name), names.iter().copied());
        self.host.files.insert(name, names.iter().map(|it| it.to_vec()).collect());
    }

    fn rest(&mut self) {
        while let Some(due_ms) = self.search.deadline(self.now_ms) {
            self.now_ms = due_ms.max(self.now_ms + 100);
            self.search.tick(&mut self.host, self.now_ms).unwrap();
        }
    }

    fn names(&self) -> Vec<String> {
        self.search.findings().flat_map(|(_, it)| it.names).collect()
    }

    fn news(&self, logged: Option<&AttributeFinding>) -> Vec<Option<AttributeFinding>> {
        self.search.news(|_| logged).map(|(_, it)| it).collect()
    }
}

#[test]
fn a_change_costs_one_look_for_each_attribute_however_many_files_have_it() {
    for (names, looks_per_change) in [(&[][..], 0), (&[NTACL][..], 1)] {
        let mut rig = Rig::start(2_000, names);
        rig.rest();
        assert_eq!(rig.host.looks, 2_001);
        for file in 0..100 {
            rig.set(file, names);
            rig.rest();
        }
        assert_eq!(rig.host.looks, 2_001 + 100 * looks_per_change);
    }
}

#[test]
fn a_report_is_not_withdrawn_while_files_are_unknown() {
    let logged = AttributeFinding::new([NTACL], &app());
    let mut rig = Rig::start(PATHS_MAX + 1, &[NTACL]);
    assert_eq!(rig.news(Some(&logged)), []);
    rig.rest();
    let unlisted = rig.host.files.keys().next_back().unwrap().to_string().parse().unwrap();
    (0..=PATHS_MAX).filter(|it| *it != unlisted).for_each(|file| rig.set(file, &[]));
    rig.search.tick(&mut rig.host, rig.now_ms).unwrap();
    assert_eq!((rig.names(), rig.news(Some(&logged))), (vec![], vec![]));
    rig.rest();
    assert_eq!(rig.names(), ["security.NTACL"]);
    rig.set(unlisted, &[]);
    rig.rest();
    assert_eq!(rig.news(Some(&logged)), [None]);
}

#[test]
fn a_former_writer_reports_once_what_the_log_never_got() {
    let mut rig = Rig::start(3, &[]);
    rig.rest();
    rig.set(1, &[NTACL]);
    rig.search.follow(&[], |_| true);
    // A version from the next writer replaces the file.
    rig.set(1, &[]);
    rig.rest();
    let [finding @ Some(_)] = &rig.news(None)[..] else { panic!("no report") };
    rig.search.reported(&app(), finding.clone());
    assert_eq!(rig.news(None), []);
}

proptest! {
    #[test]
    fn at_rest_the_finding_has_the_names_that_the_disk_has(
        changes in prop::collection::vec((0..200_usize, 0..200_usize, 0..10_u8, any::<bool>()), 0..12),
    ) {
        let mut rig = Rig::start(200, &[NTACL]);
        for (from, to, name, rests) in changes {
            let name = [b'0' + name];
            let names = if name == *b"0" || name == *b"1" { vec![] } else { vec![&name[..]] };
            (from.min(to)..=from.max(to)).for_each(|file| rig.set(file, &names));
            if rests {
                rig.rest();
            }
        }
        rig.rest();
        let on_disk = rig.host.files.values().flatten().map(|it| it.escape_ascii().to_string());
        let on_disk: std::collections::BTreeSet<_> = on_disk.collect();
        let named = rig.names();
        prop_assert!(named.iter().all(|it| on_disk.contains(it)));
        prop_assert_eq!(named.len(), on_disk.len().min(pickbox_types::services::ATTRIBUTE_NAMES_MAX));
    }
}
