//! The holes of a file that is placed from a sparse content in staging.

use std::fs;
use std::os::unix::fs::MetadataExt;

use pickbox_fs::Holes;
use pickbox_types::content_id::ContentId;
use pickbox_types::pattern::Pattern;
use pickbox_types::requests::Query;
use pickbox_types::rules::RuleChange;

use super::fleet::{Fleet, share};
use crate::engine::inbound::staged::whole_name;

/// Source: after `service restore`, a full disk tore the pages of MariaDB, and it started on no host.
#[test]
fn a_file_of_a_service_has_room_for_its_pages_however_its_content_was_staged() {
    let mut fleet = Fleet::new(2);
    fleet.converge();
    fs::create_dir(fleet.hosts[0].path("app")).unwrap();
    share(&mut fleet, 0, "app/first", "first");
    fleet.checkpoint(0);
    let token = fleet.locked(0, "app");
    fleet.ask(0, Query::ChangeRules(RuleChange::Claim(Pattern::parse("/app").unwrap(), token)));
    fleet.converge();

    for (path, head, is_whole) in [("app/table", "a", true), ("plain", "b", false)] {
        let text = format!("{head}{}z", "\0".repeat(16 * 1024 - 2)).repeat(8);
        let name = whole_name(ContentId::of(text.as_bytes()));
        let staged = fleet.hosts[1].engine().disk.staging.create_new(&name).unwrap();
        staged.write_sparse_at(text.as_bytes(), 0, Holes::Pages).unwrap();
        share(&mut fleet, 0, path, &text);
        assert!(fleet.hosts[1].read(path) == text);
        let placed = fleet.hosts[1].path(path).metadata().unwrap();
        assert_eq!(placed.blocks() * 512 >= placed.len(), is_whole, "{path}");
    }
}
