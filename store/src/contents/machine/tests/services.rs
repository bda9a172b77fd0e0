//! The contents of a service do not queue behind others.

use pickbox_types::zones::Zone;

use super::net::{Net, content, large, node, path};
use crate::contents::{ContentCommand, ContentEvent, FetchForm, OFFERS_PER_PEER_MAX};

/// The bytes that travel between two nodes until something has happened.
fn bytes_until(net: &mut Net, is_done: impl Fn(&Net) -> bool) -> u64 {
    while !is_done(net) {
        let moved = [(1, 2), (2, 1)]
            .map(|(from, to)| net.work(node(to)) | net.deliver(node(from), node(to), false));
        assert!(moved.contains(&true));
    }
    net.piece_bytes
}

#[test]
fn an_offer_passes_those_of_the_folder_and_of_another_service() {
    let count = u64::try_from(OFFERS_PER_PEER_MAX).unwrap();
    let mut net = Net::connected(2);
    for id in [1, 2] {
        net.command(id, ContentCommand::Zones(["a", "b"].map(path).into_iter().collect()));
    }
    for ticket in 0..=2 * count {
        let directory = ["plain", "a", "b"][usize::try_from(ticket / count).unwrap()];
        let at = format!("{directory}/{ticket}");
        net.node(1).files.insert(path(&at), large(ticket, 20));
        net.command(1, ContentCommand::Offer(net.offer_request(1, ticket, &at)));
    }
    let bytes = bytes_until(&mut net, |net| net.held(1, 2 * count).is_some());
    assert!(bytes < 4 * large(0, 20).size, "{bytes}");
}

#[test]
fn a_fetch_passes_those_of_the_folder_which_still_advance() {
    let (mut net, size) = (Net::connected(2), large(0, 20).size);
    for content in (0..100).map(content) {
        net.node(1).history.insert(content, size);
        net.command(
            2,
            ContentCommand::Fetch { content, size, from: vec![], form: FetchForm::Staged },
        );
    }
    net.command(2, ContentCommand::Prefer(content(99), Zone::of_service(&path("a"))));
    let bytes = bytes_until(&mut net, |net| net.saw(2, &ContentEvent::Fetched(content(99))));
    assert!((size * 5 / 4..2 * size).contains(&bytes), "{bytes}");
}
