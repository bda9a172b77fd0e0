//! Stories that end in a stated limit. Seeds meet them too seldom to show that the judges recognise them.

use pickbox_store::content_id::ContentId;

use super::losses::DISCARDED;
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
    world.come_to_rest()?;
    let image = world.hosts[0].fs.image();
    let content = ContentId::of(&world.user_writes(0, PATH, false)?);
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
    .map_err(|errno| errno.to_string())?;
    world.recover_from(1, world.hosts[1].next)?;
    world.come_to_rest()?;
    world.check_rest()?;
    Ok(world.report.tally.of(DISCARDED))
}
