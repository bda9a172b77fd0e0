//! Write-ahead logs that were replicated as plain files before the upgrade.

use std::fs;

use pickbox_raft::core::log::Content;
use pickbox_types::sqlite::example_database;
use pickbox_types::sqlite::wal::example_wal;

use super::fleet::Fleet;
use crate::agreed::level::Level;
use crate::contents::{ContentCommand, OfferRequest, Reading};

/// Only the host that wrote a log saves its commits, unless that host is no member any more.
#[test]
fn a_replicated_log_is_removed_only_while_its_author_is_a_member() {
    for has_left in [false, true] {
        let (mut fleet, wal) = (Fleet::new(3), example_wal(1, &[(2, 7, 2)]));
        assert!(fleet.hosts[0].engine().index.level() < Level::RULES);
        fs::write(fleet.hosts[0].path("db"), example_database(&[1, 2])).unwrap();
        fs::write(fleet.hosts[0].path("db-wal"), &wal).unwrap();
        fleet.converge();
        assert_eq!(fs::read(fleet.hosts[1].path("db-wal")).unwrap(), wal);
        if has_left {
            let mut members = fleet.hosts[1].engine().index.members().clone();
            members.members.remove(0);
            fleet.stop(0);
            fleet.append(Content::Members(members));
            fleet.settle();
        }
        fleet.has_slow_offers = true;
        for at in usize::from(has_left)..3 {
            fleet.put(at, Level::RULES);
        }
        fleet.raise(1);
        fleet.converge();
        assert_eq!(fs::read(fleet.hosts[1].path("db-wal")).ok(), has_left.then_some(wal));
        let copies = |host| {
            fleet.told.iter().any(|(at, told)| {
                *at == host
                    && matches!(
                        told,
                        ContentCommand::Offer(OfferRequest {
                            reading: Reading::Database { .. },
                            ..
                        })
                    )
            })
        };
        assert!(copies(usize::from(has_left)), "the commits are saved; has_left: {has_left}");
    }
}
