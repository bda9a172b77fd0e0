//! `sync` on a host with several folders, if nothing chooses one.

use std::panic::resume_unwind;

use pickbox_admin::Code;
use pickbox_base::exit::{CliError, Exit};
use pickbox_base::text::output::{say, show_text};
use pickbox_client::{HostFolders, PathTrace, Session, SharedFlags, folder_flags};
use pickbox_types::name::RelPath;

use super::job::SyncJob;
use crate::shared::folder_failure;
use crate::shared::waiting::{awaited_path, warn_of_absent};

/// One of the folders.
struct FolderSync {
    session: Session,
    job: SyncJob,
    below: RelPath,
    trace: PathTrace,
}

impl FolderSync {
    fn new(session: Session, job: SyncJob, path: Option<&str>) -> Result<Self, CliError> {
        let below = awaited_path(&session, path)?;
        let trace = session.trace(&below);
        // In `/srv`, the word `shared/nginx` must not succeed for a path that no folder has at its top.
        if trace != PathTrace::Found
            && let Some(below) = path.and_then(|word| session.entered_by(word))
        {
            return Ok(Self { trace: session.trace(&below), session, job, below });
        }
        Ok(Self { session, job, below, trace })
    }

    /// The line about its success. It has no index, which a script could take for that of the default folder.
    fn line(&self) -> String {
        format!(
            "{}: {}",
            self.session.folder_name(),
            self.job.receivers.sentence(None, &self.below)
        )
    }
}

/// Succeeds only if every folder does that lets this user wait.
pub(super) fn sync(
    folders: HostFolders<'_>,
    job: SyncJob,
    path: Option<&str>,
    shared: &SharedFlags,
) -> Result<Exit, CliError> {
    let mut all = concerned(folders, job, path)?;
    let results = run_together(&mut all);
    let (mut synced, mut failure, mut denial) = (Vec::new(), None, None);
    for (folder, result) in all.iter().zip(results) {
        match result {
            Ok(index) => synced.push((folder, index)),
            Err(error) if error.code() == Some(Code::Denied) => denial = denial.or(Some(error)),
            Err(error) => {
                let exit = folder_failure::report(&folder.session, shared, &error);
                failure.get_or_insert(exit);
            }
        }
    }
    match (failure, denial) {
        (Some(exit), _) => Ok(exit),
        (None, Some(denial)) if synced.is_empty() => Err(denial),
        (None, _) => show_success(&synced, shared),
    }
}

/// The default folder, and the further ones that the path can mean. That is all of them unless one is known to have it.
fn concerned(
    folders: HostFolders<'_>,
    job: SyncJob,
    path: Option<&str>,
) -> Result<Vec<FolderSync>, CliError> {
    let main = folders.main.map(|it| FolderSync::new(it, job, path)).transpose()?;
    let (mut further, mut refusal) = (Vec::new(), None);
    for session in folders.further {
        let mut job = job;
        // A hook that syncs the default folder must not wait for itself.
        job.receivers.hooks &= !session.is_in_own_hook();
        match FolderSync::new(session, job, path) {
            Ok(folder) => further.push(folder),
            // The word is no path in this folder.
            Err(error) => refusal = Some(error),
        }
    }
    let is_found = |folder: &FolderSync| folder.trace == PathTrace::Found;
    let mut stopped = folders.stopped.into_iter().flat_map(|it| FolderSync::new(it, job, path));
    if main.iter().chain(&further).any(is_found) {
        further.retain(|folder| folder.trace != PathTrace::Absent);
    } else if let Some(meant) = stopped.find(is_found) {
        return Err(CliError::NotServed(meant.session.folder_name()));
    }
    match refusal {
        Some(error) if main.is_none() && further.is_empty() => Err(error),
        _ => Ok(main.into_iter().chain(further).collect()),
    }
}

/// Each folder has a thread, so that a slow one does not use up the time of the others.
fn run_together(all: &mut [FolderSync]) -> Vec<Result<u64, CliError>> {
    std::thread::scope(|scope| {
        let threads: Vec<_> = all
            .iter_mut()
            .map(|it| scope.spawn(move || it.job.run(&it.session, &it.below)))
            .collect();
        threads
            .into_iter()
            .map(|it| it.join().unwrap_or_else(|panic| resume_unwind(panic)))
            .collect()
    })
}

/// Standard output has the index of the default folder, or of the only one, as on a host with one folder.
fn show_success(synced: &[(&FolderSync, u64)], shared: &SharedFlags) -> Result<Exit, CliError> {
    let folders = || synced.iter().map(|(folder, _)| folder);
    if folders().all(|it| it.trace == PathTrace::Absent) {
        folders().for_each(|it| warn_of_absent(&it.session, &it.below));
    }
    match synced {
        [(first, index), others @ ..] if others.is_empty() || first.session.is_default(shared) => {
            for (other, _) in others {
                say(format_args!("pickbox: {}", other.line().trim_end()));
            }
            say(format_args!("pickbox: the next line is about {}.", first.session.folder_name()));
            first.job.show(*index, &first.below, shared.output())
        }
        _ if shared.json => Err(CliError::Usage(format!(
            "--json prints the index of one folder, and none of yours is the default. Pass {}.",
            folder_flags(folders().map(|it| &it.session))
        ))),
        _ => show_text(&folders().map(|it| it.line()).collect::<String>()).map(|()| Exit::Ok),
    }
}
