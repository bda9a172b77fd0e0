//! Finds the service that a word of the command line means, in whichever folder of this host it is.
//!
//! [`FolderServices::meant`] decides for each folder. [`find_service`] asks it for the commands that need a service, and
//! [`service_or_path`] for those that take any path. Where a word may name something that does not exist, scripts rely on that
//! reading. So [`mounted_file`], [`mounted_path`] and [`mounted_lock`] take only mount points, and [`mention_service`] points out the rest.

use std::path::{Path, PathBuf};

use pickbox_admin::Code;
use pickbox_admin::node::Freshness;
use pickbox_base::Host;
use pickbox_base::exit::CliError;
use pickbox_base::installed::service_layout::LocalService;
use pickbox_base::text::output::say;
use pickbox_support::terminal::shell_word;
use pickbox_types::name::RelPath;
use pickbox_types::services::{ServiceRecord, is_service_name};

use crate::folders::Folders;
use crate::path_word::{PathWord, as_path, below, working_directory};
use crate::service_parts::{FolderServices, KnownService, ServicePart, ServiceWord};
use crate::services::fetch_listed;
use crate::{Access, Session, SharedFlags};

/// A service, with the node of its folder.
#[derive(Debug)]
pub struct LocatedService {
    /// The node.
    pub session: Session,
    /// Its record when it was found.
    pub record: ServiceRecord,
    /// The path in the folder that the word means.
    path: RelPath,
    part: ServicePart,
}

impl LocatedService {
    /// What the word is to the service.
    #[must_use]
    pub fn part(&self) -> ServicePart {
        self.part
    }
}

impl Session {
    /// The services of the folder.
    ///
    /// # Errors
    /// If the node cannot be reached, or refuses.
    pub fn services(&self, freshness: Freshness) -> Result<FolderServices, CliError> {
        let all = fetch_listed(self.target(), freshness)?.into_iter().map(|listed| {
            let local = listed.record.name.as_deref().and_then(|name| self.local_service(name));
            KnownService::new(listed, local.and_then(|it| it.mount))
        });
        Ok(FolderServices(all.collect()))
    }

    /// What this host has noted of a service, if that is one of this folder.
    fn local_service(&self, name: &str) -> Option<LocalService> {
        let local = LocalService::read(&Host::real(), name)?;
        (Some(&local.folder) == self.top_on_disk().as_ref()).then_some(local)
    }

    /// The top of the folder on this host, as far as that is known without asking the node.
    fn top_on_disk(&self) -> Option<PathBuf> {
        let served = || Folders::of_this_host().served_at(&self.target().address);
        self.folder_here().map(Path::to_owned).or_else(served)
    }
}

/// The service with this name, mount point or directory.
///
/// # Errors
/// If there is none, if several folders have one, or if a node that may have it does not answer.
pub fn find_service(
    flags: &SharedFlags,
    text: &str,
    freshness: Freshness,
) -> Result<LocatedService, CliError> {
    let mut search = Search::new(text)?;
    // Such a word is a path of the chosen folder only. Any other starts at the top of each folder.
    let is_path = text.starts_with(['/', '.']);
    let from_top = search.word.counted_from_top().filter(|_| !is_path && !text.is_empty());
    let mut failure = None;
    let chosen = match Session::find(flags, &[text]) {
        Ok(chosen) => Some(chosen),
        Err(error) if is_path || flags.chooses_node() => return Err(error),
        // The working directory may be in a stopped folder, which the service need not be in.
        Err(error) => {
            failure = Some(error);
            None
        }
    };
    let path = chosen.as_ref().filter(|_| is_path).map(|chosen| {
        chosen.make_subject(flags);
        chosen.path(text, Access::Name)
    });
    let path = path.transpose();
    for session in folders(flags, chosen.as_ref()) {
        let is_chosen = chosen.as_ref().is_some_and(|it| is_same(it, &session));
        let own = path.as_ref().ok().cloned().flatten().filter(|_| is_chosen);
        match search.look_in(&session, own.or_else(|| from_top.clone()), freshness) {
            Ok(false) if failure.is_none() => {
                failure = lacks_records(&session).inspect(|_| session.make_subject(flags));
            }
            Ok(_) => {}
            Err(error) => {
                session.make_subject(flags);
                failure = Some(error);
            }
        }
    }
    let word = shell_word(text);
    match search.only()? {
        Some(found) if found.part == ServicePart::Inside => Err(CliError::Cluster(format!(
            "There is no service {word}. That path is inside of the service {}.",
            shell_word(found.record.label())
        ))),
        Some(found) => {
            found.session.make_subject(flags);
            Ok(found)
        }
        None => Err(path.err().or(failure).unwrap_or(CliError::Cluster(format!(
            "There is no service {word}. `pickbox service list` shows the names."
        )))),
    }
}

/// Turns the name or the mount point of a service into a word for its path in the folder, which also chooses that folder.
/// Any other word stays as it is, and so does one that the folder has or has had as a path.
///
/// # Errors
/// If several folders have such a service, or if it cannot be told what the word means.
pub fn service_or_path(
    flags: &SharedFlags,
    text: &str,
    access: Access,
) -> Result<String, CliError> {
    service_unless_known(flags, text, access, None)
}

/// The same for a command whose path is optional. It also opens the session.
///
/// # Errors
/// As [`service_or_path`] and [`Session::open`].
pub fn open_service_or_path(
    flags: &SharedFlags,
    text: Option<&str>,
    access: Access,
) -> Result<(Session, Option<String>), CliError> {
    let word = text.map(|it| service_or_path(flags, it, access)).transpose()?;
    let session = Session::open(flags, word.as_deref().as_slice())?;
    Ok((session, word))
}

/// [`service_or_path`], but the word also stays as it is if the folder has or has had the path `rival`.
fn service_unless_known(
    flags: &SharedFlags,
    text: &str,
    access: Access,
    rival: Option<RelPath>,
) -> Result<String, CliError> {
    let unchanged = || Ok(text.to_owned());
    // The command itself reports an invalid word, or a folder that cannot be chosen.
    let Ok(mut search) = Search::new(text) else { return unchanged() };
    if search.name.is_none() && search.places.is_empty() {
        return unchanged();
    }
    let Ok(chosen) = Session::find(flags, &[text]) else { return unchanged() };
    let Some(mut readings) = search.absent_readings(&chosen) else { return unchanged() };
    readings.extend(rival);
    let mut failure = None;
    for session in folders(flags, Some(&chosen)) {
        // A folder that does not answer matters only if this host has the service in it.
        if let Err(error) = search.look_in(&session, None, Freshness::Local)
            && search.name.is_some_and(|name| session.local_service(name).is_some())
        {
            failure = Some((session, error));
        }
    }
    if search.found.is_empty() && failure.is_none() {
        return unchanged();
    }
    let is_in_chosen = search.found.iter().any(|it| is_same(&it.session, &chosen));
    match has_had_any(&chosen, &readings, access) {
        Ok(true) => return unchanged(),
        Ok(false) => {}
        // The chosen folder may be a default one that this host lacks, or that this user may not read.
        Err(error) if !is_in_chosen && is_out_of_reach(&error) => {}
        // A wait for the whole folder is right in both cases.
        Err(_) if is_in_chosen && access == Access::Await => {
            return Ok(chosen.argument(&RelPath::root()));
        }
        Err(error) => {
            chosen.make_subject(flags);
            return Err(error);
        }
    }
    if let Some((session, error)) = failure {
        // A user who may only write cannot list the services, but can wait for their whole folder.
        if access == Access::Await && error.code() == Some(Code::Denied) {
            return Ok(session.argument(&RelPath::root()));
        }
        session.make_subject(flags);
        return Err(error);
    }
    search.only()?.map_or_else(unchanged, |it| Ok(it.session.argument(&it.path)))
}

/// [`service_or_path`] for a command that reads or tests one file. A bare word is the name of a file there, even of a missing one.
///
/// # Errors
/// As [`service_or_path`].
pub fn mounted_file(
    flags: &SharedFlags,
    text: &str,
    freshness: Freshness,
) -> Result<String, CliError> {
    if !text.starts_with('/') {
        return Ok(text.to_owned());
    }
    service_or_path(flags, text, Access::Read(freshness))
}

/// [`mounted_file`] for a command that creates, deletes or follows a path. That path need not exist, so its absence
/// proves nothing: `/data/new` still starts at the top of a folder that has a `data`, and `/data` is a bare word.
///
/// # Errors
/// As [`service_or_path`].
pub fn mounted_path(flags: &SharedFlags, text: &str, access: Access) -> Result<String, CliError> {
    let is_deep = text.strip_prefix('/').is_some_and(|rest| rest.contains('/'));
    if !is_deep {
        return Ok(text.to_owned());
    }
    let from_top = PathWord::parse(text)?.counted_from_top();
    let first = from_top.and_then(|path| Some(RelPath::root().join(&path.names().next()?)));
    let mut word = service_unless_known(flags, text, access, first)?;
    // The slash says that a directory is meant.
    if word != text && (text.ends_with('/') || text.ends_with("/.")) {
        word.push('/');
    }
    Ok(word)
}

/// [`mounted_path`] for a lock. It changes only words that 0.6.0 refuses, so that both versions take the same lock.
///
/// # Errors
/// As [`service_or_path`].
pub fn mounted_lock(flags: &SharedFlags, text: &str) -> Result<String, CliError> {
    if !PathWord::parse(text)?.is_on_this_host() {
        return Ok(text.to_owned());
    }
    mounted_path(flags, text, Access::Name)
}

/// Prints the path of the service that a word means to other commands, if this one has read it as `path` instead.
pub fn mention_service(flags: &SharedFlags, session: &Session, text: &str, path: &RelPath) {
    let other = service_or_path(flags, text, Access::Read(Freshness::Local));
    // A lookup that fails may have made another folder the subject of later advice.
    session.make_subject(flags);
    if let Ok(other) = other
        && other != text
        && other != session.argument(path)
    {
        say(format_args!(
            "pickbox: '{text}' is read as the path {}, not as a service. For the service, pass {}.",
            session.name(path),
            shell_word(other)
        ));
    }
}

/// The search for one word.
struct Search<'a> {
    text: &'a str,
    word: PathWord,
    /// The word as the name of a service, if it can be one.
    name: Option<&'a str>,
    /// The places of the host that it can mean as a mount point.
    places: Vec<PathBuf>,
    found: Vec<LocatedService>,
}

impl<'a> Search<'a> {
    fn new(text: &'a str) -> Result<Self, CliError> {
        let word = PathWord::parse(text)?;
        let name = text.strip_suffix(".service").unwrap_or(text);
        let name = is_service_name(name).then_some(name);
        // Any other relative word starts at the top of the folder, wherever the command runs.
        let is_of_host = word.can_leave() || !word.is_dot() && Path::new(text).is_dir();
        let places = if is_of_host { places_of(&word) } else { Vec::new() };
        Ok(Self { text, word, name, places, found: Vec::new() })
    }

    /// The paths that the word can mean in a folder. `None` if it plainly is a path: it leads into the folder by itself,
    /// or the disk has it.
    fn absent_readings(&self, session: &Session) -> Option<Vec<RelPath>> {
        let from_top = self.word.counted_from_top();
        let Some(top) = session.top_on_disk() else { return Some(Vec::from_iter(from_top)) };
        let from_here = places_of(&self.word).iter().find_map(|it| below(&top, it));
        if from_here.is_some() && self.word.can_leave() {
            return None;
        }
        // From outside of the folder, a relative word that enters it can only do so through a mount or a link.
        let is_inside = !session.here().is_root();
        let readings: Vec<_> =
            from_top.into_iter().chain(from_here.filter(|_| is_inside)).collect();
        let is_on_disk = |path: &RelPath| top.join(as_path(path)).symlink_metadata().is_ok();
        (!readings.iter().any(is_on_disk)).then_some(readings)
    }

    /// Returns whether this folder has the service. `path` is the word as a path in it.
    fn look_in(
        &mut self,
        session: &Session,
        path: Option<RelPath>,
        freshness: Freshness,
    ) -> Result<bool, CliError> {
        let services = session.services(freshness)?;
        let word = ServiceWord { path, places: self.places.clone(), name: self.name };
        let Some(meant) = services.meant(&word) else { return Ok(false) };
        self.found.push(LocatedService {
            session: session.clone(),
            record: meant.service.record.clone(),
            path: meant.path,
            part: meant.part,
        });
        Ok(true)
    }

    /// The one service that was found, if any was.
    fn only(mut self) -> Result<Option<LocatedService>, CliError> {
        if self.found.iter().any(|it| it.part != ServicePart::Inside) {
            self.found.retain(|it| it.part != ServicePart::Inside);
        }
        if self.found.len() > 1 {
            let folders: Vec<_> = self.found.iter().map(|it| it.session.folder_name()).collect();
            return Err(CliError::Usage(format!(
                "Several folders have a service {}: {}. Pass --folder to choose one.",
                shell_word(self.text),
                folders.join(", ")
            )));
        }
        Ok(self.found.pop())
    }
}

fn places_of(word: &PathWord) -> Vec<PathBuf> {
    word.places(&working_directory().unwrap_or_else(|| PathBuf::from("/")))
}

/// The folder that the flags choose, or else all that this host has installed, and the one that the command is in.
fn folders(flags: &SharedFlags, chosen: Option<&Session>) -> Vec<Session> {
    let mut all = Vec::new();
    if !flags.chooses_node() {
        all.extend(Folders::of_this_host().installed().map(Session::outside_of));
    }
    // Without a folder, the chosen node is only the default address, at which this host may have nothing.
    let is_real = |it: &&Session| all.is_empty() || it.top_on_disk().is_some();
    if let Some(chosen) = chosen.filter(is_real)
        && !all.iter().any(|it| is_same(it, chosen))
    {
        all.push(chosen.clone());
    }
    all
}

fn is_same(one: &Session, other: &Session) -> bool {
    one.target().address == other.target().address
}

fn is_out_of_reach(error: &CliError) -> bool {
    matches!(error, CliError::Unreachable { .. }) || error.code() == Some(Code::Denied)
}

/// Whether one of the paths is in the folder or in its history.
fn has_had_any(session: &Session, paths: &[RelPath], access: Access) -> Result<bool, CliError> {
    let freshness = access.freshness();
    let mut node = session.client()?;
    for path in paths {
        if node.knows(path, freshness)? || node.knew(path, Access::ReadChanges(freshness))? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The error for a folder that has services, but is too old to keep records of them.
fn lacks_records(session: &Session) -> Option<CliError> {
    let writers = &session.status().ok()?.writers;
    writers.iter().any(|it| it.is_service && it.service.is_none()).then(|| {
        CliError::Cluster(format!(
            "The services of {} take no orders until the upgrade is finished. Upgrade all hosts, then run `pickbox \
             finish-upgrade`.",
            session.folder_name()
        ))
    })
}
