//! A user's second change comes at each call that the engine makes for the first one.

use pickbox_store::op::Op;

use super::UserChange;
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
