//! The table of all requests. A new one does not compile until it has a row here: a way to draw it, or the reason why it
//! is not drawn.

#![allow(
    clippy::redundant_closure_for_method_calls,
    reason = "the path of a method is not generic over the lifetime of `Drawer`"
)]

use pickbox_types::files::FileQuery;
use pickbox_types::past::PastQuery;
use pickbox_types::requests::Query;

use super::draws::Drawer;
use crate::folder_sim::features::Feature;
use crate::folder_sim::world::World;

/// Whether the administrator sends a request.
enum Use {
    /// With this feature and this weight. The function makes one, if the world allows it.
    Drawn(Feature, usize, fn(&mut Drawer<'_>) -> Option<Query>),
    /// Only in a trial, which provides what it needs.
    InTrial,
    NotDrawn(&'static str),
}

macro_rules! requests {
    ($($request:pat, $name:literal => $use:expr;)*) => {
        const REQUESTS: &[(&str, Use)] = &[$((concat!("request: ", $name), $use)),*];

        pub(super) fn name_of(query: &Query) -> &'static str {
            match query {
                $($request => concat!("request: ", $name),)*
            }
        }
    };
}

use Feature::{
    Barriers, Conflicts, FileApi, Forget, Holds, Hooks, Jobs, Locks, Pause, Reports, Rules,
    Snapshots,
};
use Use::{Drawn, InTrial, NotDrawn};

requests! {
    Query::Flush { .. }, "flush" => Drawn(Barriers, 20, |it| Some(it.flush()));
    Query::FlushHost { .. }, "flush a host" =>
        NotDrawn("it only passes a flush on to another host, and flushes are drawn on all hosts");
    Query::Wait { .. }, "wait" => Drawn(Barriers, 40, |it| Some(it.wait()));
    Query::Status, "status" => Drawn(Reports, 8, |_| Some(Query::Status));
    Query::Cluster, "cluster status" => Drawn(Reports, 2, |_| Some(Query::Cluster));
    Query::Why(_), "why" => Drawn(Reports, 2, |it| Some(Query::Why(it.path())));
    Query::Log(_), "log" => Drawn(Reports, 2, |it| Some(Query::Log(it.path())));
    Query::Cat { .. }, "cat" => Drawn(Reports, 2, |it| it.cat());
    Query::Version { .. }, "version" => Drawn(Reports, 2, |it| it.version());
    Query::Find(_), "find" => Drawn(Reports, 1, |it| it.find());
    Query::Scrub(_), "scrub" => Drawn(Reports, 1, |_| Some(Drawer::scrub()));
    Query::CompareClocks, "compare clocks" =>
        NotDrawn("no client can send it: the leader asks itself, and gets no answer");
    Query::RaiseLevel, "raise level" => Drawn(Reports, 1, |_| Some(Query::RaiseLevel));
    Query::Put { .. }, "put" => Drawn(FileApi, 4, |it| Some(it.put()));
    Query::Remove { .. }, "remove" => Drawn(FileApi, 2, |it| Some(it.remove()));
    Query::File(FileQuery::Transact(_)), "transact" => Drawn(FileApi, 8, |it| it.transact());
    Query::File(FileQuery::Stat(_)), "stat" => Drawn(FileApi, 2, |it| Some(it.stat()));
    Query::File(FileQuery::List { .. }), "list" => Drawn(FileApi, 2, |it| Some(it.list()));
    Query::File(FileQuery::Draft { .. }), "draft" => Drawn(FileApi, 2, |_| Some(Drawer::draft()));
    Query::File(FileQuery::WriteDraft { .. }), "write draft" =>
        Drawn(FileApi, 1, |it| it.write_draft());
    Query::File(FileQuery::ReadDraft { .. }), "read draft" =>
        Drawn(FileApi, 2, |it| it.read_draft());
    Query::File(FileQuery::DropDraft(_)), "drop draft" => Drawn(FileApi, 2, |it| it.drop_draft());
    Query::File(FileQuery::Changes { .. }), "changes" => Drawn(FileApi, 1, |it| Some(it.changes()));
    Query::File(FileQuery::History { .. }), "history" => Drawn(FileApi, 1, |it| Some(it.history()));
    Query::File(FileQuery::Lock { .. }), "lock" => Drawn(Locks, 8, |it| Some(it.lock()));
    Query::File(FileQuery::Locks), "locks" => Drawn(Locks, 2, |_| Some(Query::File(FileQuery::Locks)));
    Query::File(FileQuery::Unlock { .. }), "unlock" => Drawn(Locks, 4, |it| it.unlock());
    Query::File(FileQuery::Once(_)), "once" => Drawn(Locks, 4, |it| Some(it.once()));
    Query::SetPause(..), "pause or resume" => Drawn(Pause, 10, |it| Some(it.pause()));
    Query::Held, "held" => Drawn(Holds, 2, |_| Some(Query::Held));
    Query::HeldFiles { .. }, "held files" => Drawn(Holds, 2, |it| Some(it.held_files()));
    Query::IgnoredFiles { .. }, "ignored files" => Drawn(Reports, 1, |_| Some(Query::IgnoredFiles { skip: 0 }));
    Query::Approve(_), "approve" => Drawn(Holds, 4, |it| Some(Query::Approve(it.hold())));
    Query::Reject(_), "reject" => Drawn(Holds, 4, |it| Some(Query::Reject(it.hold())));
    Query::Services, "services" => InTrial;
    Query::ChangeService(_), "change a service" => InTrial;
    Query::PauseService(_), "pause a service" =>
        NotDrawn("only the supervisors send it, in the seeds with cuts");
    Query::Lost(_), "lost writes" =>
        NotDrawn("it deletes what is set aside, which the judge needs to account for each write");
    Query::Rules, "rules" => Drawn(Rules, 2, |_| Some(Query::Rules));
    Query::ChangeRules(_), "change rules" => Drawn(Rules, 10, |it| it.change_rules());
    Query::Conflicts(_), "conflicts" => Drawn(Conflicts, 2, |_| Some(Query::Conflicts(None)));
    Query::Resolve { .. }, "resolve" => Drawn(Conflicts, 10, |it| it.resolve());
    Query::Forget(..), "forget" => Drawn(Forget, 8, |it| Some(it.forget()));
    Query::File(FileQuery::Past(PastQuery::ChangeSnapshots(_))), "change snapshots" =>
        Drawn(Snapshots, 6, |it| it.change_snapshots());
    Query::File(FileQuery::Past(PastQuery::Snapshots)), "snapshots" =>
        Drawn(Snapshots, 1, |_| Some(Drawer::past(PastQuery::Snapshots)));
    Query::File(FileQuery::Past(PastQuery::Moment(_))), "moment" =>
        Drawn(Snapshots, 2, |it| it.moment());
    Query::File(FileQuery::Past(PastQuery::Tree(_))), "past tree" =>
        Drawn(Snapshots, 3, |it| Some(it.past_tree()));
    Query::File(FileQuery::Past(PastQuery::Changes(_))), "past changes" =>
        Drawn(Snapshots, 1, |it| Some(it.past_changes()));
    Query::File(FileQuery::Past(PastQuery::Content { .. })), "past content" =>
        Drawn(Snapshots, 2, |it| it.past_content());
    Query::File(FileQuery::Past(PastQuery::WithTrees(_))), "with trees" =>
        NotDrawn("the engine answers the query within it, and only the way to the client differs");
    Query::File(FileQuery::Past(PastQuery::NotedChanges(..))), "noted changes" =>
        Drawn(Snapshots, 1, |it| Some(it.noted_changes()));
    Query::File(FileQuery::Past(PastQuery::IsForgotten(_))), "is forgotten" =>
        Drawn(Forget, 1, |it| it.is_forgotten());
    Query::File(FileQuery::Past(PastQuery::ForgottenInSnapshots)), "forgotten in snapshots" =>
        Drawn(Forget, 1, |_| Some(Drawer::past(PastQuery::ForgottenInSnapshots)));
    Query::SetHook(_), "set hook" => Drawn(Hooks, 20, |it| Some(it.set_hook()));
    Query::ClearHook(_), "clear hook" => Drawn(Hooks, 5, |it| Some(it.clear_hook()));
    Query::ForgetHook(_), "forget hook" => Drawn(Hooks, 4, |it| Some(it.forget_hook()));
    Query::Alerts, "alerts" => Drawn(Hooks, 1, |_| Some(Query::Alerts));
    Query::ChangeAlerts(_), "change alerts" => Drawn(Hooks, 3, |it| Some(it.change_alerts()));
    Query::Mirrors(_), "mirrors" => Drawn(Jobs, 4, |it| Some(it.mirrors()));
}

/// The names of the requests that are drawn.
pub(in crate::folder_sim) fn drawn_requests() -> impl Iterator<Item = &'static str> {
    REQUESTS.iter().filter(|(_, used)| matches!(used, Drawn(..) | InTrial)).map(|(name, _)| *name)
}

/// The names of the other requests, each with the reason.
pub(in crate::folder_sim) fn undrawn_requests() -> impl Iterator<Item = (&'static str, &'static str)>
{
    REQUESTS.iter().filter_map(|(name, used)| match used {
        Drawn(..) | InTrial => None,
        NotDrawn(why) => Some((*name, *why)),
    })
}

/// Draws a request for a host, among those whose features are on.
pub(super) fn draw(world: &mut World, at: usize) -> Option<Query> {
    let rows = REQUESTS.iter().filter_map(|(name, used)| match used {
        Drawn(feature, weight, make) if world.features.has(*feature) => {
            Some(std::iter::repeat_n((*name, *make), *weight))
        }
        _ => None,
    });
    let rows: Vec<_> = rows.flatten().collect();
    let (name, make) = world.random.pick(&rows)?;
    let query = make(&mut Drawer { world, at })?;
    assert_eq!(name_of(&query), name, "a row draws the request of another one");
    Some(query)
}
