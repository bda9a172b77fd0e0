//! A node is killed at each of its system calls in turn while it places a change of another node.
//!
//! Random seeds seldom meet one particular call, such as the one between an exchange and its note in the journal.

use pickbox_fs::simulated::FileSystem;
use pickbox_types::content_id::ContentId;
use pickbox_types::owner::OwnerRule;
use pickbox_types::record::Body;
use rustix::io::Errno;

use super::disk::bodies;
use super::machinery::Part;
use super::people::lock;
use super::world::World;

/// Rounds of a tenth of a second in which the writer's node commits a change.
pub(super) const COMMIT_ROUNDS: usize = 30;
/// What a user of the killed node wrote just before.
const UNSEEN_EDIT: &[u8] = b"an edit that the daemon has not seen";

/// What a user does in a folder that has the files `a`, `b` and `d/c`.
pub type UserChange = fn(&FileSystem) -> Result<(), Errno>;

/// What is at `folder/a` on the killed node when the change arrives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LocalFile {
    /// The agreed version. The node must propose nothing.
    Untouched,
    /// An edit. It must end in every folder.
    Edited,
}

/// Kills the receiver of a change at each call. Returns the last call that was made before each kill.
///
/// # Errors
/// When the folders differ after a restart, an edit is lost, or the node takes its own work for an edit.
pub fn kill_at_each_call(change: UserChange, local: LocalFile) -> Result<Vec<String>, String> {
    let mut last_calls = Vec::new();
    for calls in 0.. {
        let mut world = with_committed(change, OwnerRule::Own)?;
        if local == LocalFile::Edited {
            world.hosts[1].fs.write("folder/a", UNSEEN_EDIT).map_err(|errno| errno.to_string())?;
            lock(&world.written).finished.insert(ContentId::of(UNSEEN_EDIT));
        }
        lock(&world.hosts[1].between).dies_in = Some(calls);
        while world.machinery(1, Part::Deliver)? {}
        if !world.hosts[1].is_down() {
            break;
        }
        let last = lock(&world.hosts[1].between).killed_after.clone();
        check(&mut world, local)
            .map_err(|reason| format!("killed after {calls} calls, the last {last}: {reason}"))?;
        last_calls.push(last);
    }
    Ok(last_calls)
}

/// Kills the receiver of a change at each call, and admits it anew without its state. Returns for each kill the entries
/// that the folders have in the end, and the writer had not.
///
/// # Errors
/// When the folders differ, or an entry of the writer is changed or gone.
pub fn lose_state_at_each_call(change: UserChange) -> Result<Vec<Vec<(String, Body)>>, String> {
    let mut additions = Vec::new();
    for calls in 0.. {
        let mut world = with_committed(change, OwnerRule::Own)?;
        let written = bodies(&world.hosts[0].fs, "folder");
        lock(&world.hosts[1].between).dies_in = Some(calls);
        while world.machinery(1, Part::Deliver)? {}
        if !world.hosts[1].is_down() {
            break;
        }
        world.readmit(1)?;
        world.come_to_rest()?;
        world.check_rest()?;
        let mut found = bodies(&world.hosts[0].fs, "folder");
        for (path, body) in written {
            if found.remove(&path) != Some(body) {
                return Err(format!("killed after {calls} calls: {path} is changed or gone"));
            }
        }
        additions.push(found.into_iter().collect());
    }
    Ok(additions)
}

/// Two nodes with equal folders; then a change of the first is in the log, and the second has not got it.
pub(super) fn with_committed(change: UserChange, owners: OwnerRule) -> Result<World, String> {
    let mut world = World::without_faults(2)?;
    for host in &mut world.hosts {
        host.owners = owners;
    }
    act(&world, |fs| {
        fs.make_dir("folder/d")?;
        ["folder/a", "folder/b", "folder/d/c"]
            .iter()
            .try_for_each(|path| fs.write(path, path.as_bytes()))
    })?;
    world.come_to_rest()?;
    act(&world, change)?;
    for _ in 0..COMMIT_ROUNDS {
        for part in [Part::Look, Part::Hear, Part::Turn, Part::Commit, Part::Deliver] {
            while world.machinery(0, part)? {}
        }
        world.pass(100_000);
    }
    Ok(world)
}

/// A user of the first node acts, and what he leaves may be committed.
fn act(world: &World, change: UserChange) -> Result<(), String> {
    let (fs, mut contents) = (&world.hosts[0].fs, Vec::new());
    change(fs).map_err(|errno| errno.to_string())?;
    super::people::contents(fs, "folder", &mut contents);
    lock(&world.written).finished.extend(contents);
    Ok(())
}

fn check(world: &mut World, local: LocalFile) -> Result<(), String> {
    let entries = world.log.len();
    world.come_to_rest()?;
    world.check_rest()?;
    let mut contents = Vec::new();
    super::people::contents(&world.hosts[0].fs, "folder", &mut contents);
    match local {
        // One entry opens the new run.
        LocalFile::Untouched if world.log.len() > entries + 1 => Err("it proposed a change".into()),
        LocalFile::Edited if !contents.contains(&ContentId::of(UNSEEN_EDIT)) => {
            Err("the edit is in no folder".into())
        }
        _ => Ok(()),
    }
}
