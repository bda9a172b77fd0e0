//! Stories that end in a stated limit. Seeds meet them too seldom to show that the judges recognise them.

use pickbox_types::content_id::ContentId;

use super::features::{Feature, Features};
use super::kills::COMMIT_ROUNDS;
use super::losses::{DISCARDED, UNWANTED};
use super::machinery::Part;
use super::people::lock;
use super::world::World;

const PATH: &str = "folder/new";

/// What befalls the disk of the only host that has a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WriterDisk {
    /// Nothing.
    Kept,
    /// It goes back to a snapshot without the file.
    Restored,
    /// The file vanishes from it, as by a fault of the daemon.
    Robbed,
}

/// A file is committed, and the cluster is re-created from a host that has not got its entry. Returns how many losses the
/// judges put down to that.
///
/// # Errors
/// When the judges find anything else.
pub fn recover_without_last_entry(disk: WriterDisk) -> Result<u64, String> {
    let mut world = World::without_faults(3)?;
    commit_and_stop(&mut world, false, disk)?;
    world.recover_from(1, world.hosts[1].next)?;
    world.come_to_rest()?;
    world.check_rest()?;
    Ok(world.report.tally.of(DISCARDED))
}

/// A large file is committed, and the other hosts ignore it before they have written it to their folders. Returns how many
/// losses the judges put down to that.
///
/// # Errors
/// When the judges find anything else.
pub fn ignore_before_placing(disk: WriterDisk) -> Result<u64, String> {
    let mut world = World::without_faults(3)?;
    world.features = Features::only(Feature::IgnoreFiles);
    commit_and_stop(&mut world, true, disk)?;
    world.user_writes_bytes(1, "folder/.pickboxignore", b"/new\n")?;
    for _ in 0..COMMIT_ROUNDS {
        for at in [1, 2] {
            for part in [Part::Look, Part::Hear, Part::Turn, Part::Commit, Part::Deliver] {
                while world.machinery(at, part)? {}
            }
        }
        world.pass(100_000);
    }
    world.come_to_rest()?;
    world.check_nothing_is_lost()?;
    Ok(world.report.tally.of(UNWANTED))
}

/// The first host commits a file that no other has heard of, and stops.
fn commit_and_stop(world: &mut World, is_large: bool, disk: WriterDisk) -> Result<(), String> {
    world.come_to_rest()?;
    let image = world.hosts[0].fs.image();
    let content = ContentId::of(&world.user_writes(0, PATH, is_large)?);
    lock(&world.written).kept.insert(content, (0, PATH.to_owned()));
    world.work_alone(0)?;
    if !world.log.has_had(content) {
        return Err(format!("{PATH} is not committed"));
    }
    world.hosts[0].stop()?;
    match disk {
        WriterDisk::Kept => Ok(()),
        WriterDisk::Restored => world.restore(0, &image),
        WriterDisk::Robbed => {
            world.hosts[0].fs.roll_back(&image);
            Ok(())
        }
    }
    .map_err(|errno| errno.to_string())
}
