//! A user's second change comes at each call that the engine makes for the first one.

use pickbox_types::op::Op;
use pickbox_types::owner::OwnerRule;
use pickbox_types::stat::Stat;

use super::UserChange;
use super::kills::with_committed;
use super::machinery::Part;
use super::people::lock;
use super::replicated_log::change_of;
use super::world::World;

/// Turns of the watcher that are enough for one change.
const LOOKS: usize = 8;

/// Makes `first` on a folder that `prepare` has filled, and `second` before one call of the engine: once for each
/// call. Both may only rename and change attributes. Returns the number of calls.
///
/// # Errors
/// When the folders differ at rest, or a node took a renamed entry for a new or a deleted one.
pub fn act_at_each_call([prepare, first, second]: [UserChange; 3]) -> Result<u64, String> {
    let mut calls = 0;
    loop {
        let mut world = World::without_faults(2)?;
        prepare(&world.hosts[0].fs).map_err(|errno| errno.to_string())?;
        world.come_to_rest()?;
        let entries = world.log.len();
        first(&world.hosts[0].fs).map_err(|errno| errno.to_string())?;
        for _ in 0..LOOKS {
            world.machinery(0, Part::Look)?;
            world.pass(1_000);
        }
        lock(&world.hosts[0].between).acts_in = Some((calls, second));
        while world.machinery(0, Part::Hear)? {}
        if lock(&world.hosts[0].between).acts_in.is_some() {
            return Ok(calls);
        }
        check(&mut world, entries).map_err(|reason| format!("after {calls} calls: {reason}"))?;
        calls += 1;
    }
}

/// Makes `first` on one node, and `second` on the other before one call of its engine while that places the first: once
/// for each call. Returns, for each of them, what `folder/a` and `folder/b` are on the first node at rest.
///
/// # Errors
/// When the folders differ at rest.
pub fn act_at_each_call_of_placing(
    [first, second]: [UserChange; 2],
) -> Result<Vec<[Stat; 2]>, String> {
    let mut results = Vec::new();
    for calls in 0.. {
        let mut world = with_committed(first, OwnerRule::Keep)?;
        lock(&world.hosts[1].between).acts_in = Some((calls, second));
        while world.machinery(1, Part::Deliver)? {}
        if lock(&world.hosts[1].between).acts_in.is_some() {
            break;
        }
        let entries = world.log.len();
        check(&mut world, entries).map_err(|reason| format!("after {calls} calls: {reason}"))?;
        let stat = |path| world.hosts[0].fs.stat(path).map_err(|it| it.to_string());
        results.push([stat("folder/a")?, stat("folder/b")?]);
    }
    Ok(results)
}

fn check(world: &mut World, entries: usize) -> Result<(), String> {
    world.come_to_rest()?;
    world.check_rest()?;
    for change in world.log.entries()[entries..].iter().filter_map(|it| change_of(&it.content)) {
        if let Some(op) =
            change.ops.iter().find(|op| matches!(op, Op::Create { .. } | Op::Delete { .. }))
        {
            return Err(format!("it proposed {op:?}"));
        }
    }
    Ok(())
}
