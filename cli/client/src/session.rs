//! The node and the folder that one command works on.

use std::cell::OnceCell;
use std::path::{Path, PathBuf};

use pickbox_admin::client::Target;
use pickbox_admin::node::Freshness;
use pickbox_admin::{Code, StatusReport};
use pickbox_base::exit::CliError;
use pickbox_base::text::output::say;
use pickbox_base::text::question;
use pickbox_support::terminal::shell_word;
use pickbox_types::name::RelPath;

use crate::ask::{self, ADDRESS_DEFAULT};
use crate::folders::{Folders, LocalFolder, try_wait};
use crate::kept_links::entered_directory;
use crate::path_word::{self, PathWord, as_path, below, shown};
use crate::reading::{Access, Existing, PathChoice, choose};
use crate::{NodeClient, SharedFlags, WrittenPath};

/// Names the folder for commands that choose none.
const FOLDER_VARIABLE: &str = "PICKBOX_FOLDER";
/// Set for the commands of a hook. They all get [`FOLDER_VARIABLE`] unasked, so there it chooses nothing.
const HOOK_VARIABLE: &str = "PICKBOX_HOOK";

/// The node that a command asks, and the way in which it reads paths.
#[derive(Clone, Debug)]
pub struct Session {
    target: Target,
    /// Where the command stands, unless it was given an address or found no folder.
    standpoint: Option<Standpoint>,
    status: OnceCell<StatusReport>,
}

#[derive(Clone, Debug)]
struct Standpoint {
    /// The top of the chosen folder.
    folder: PathBuf,
    /// The working directory, which may be outside of it.
    directory: PathBuf,
}

impl Session {
    /// Chooses the node: by `--addr`, by `--folder`, by the first of the command's paths that leads into a
    /// folder, by the working directory, by `PICKBOX_FOLDER`, or else by the default address.
    ///
    /// # Errors
    /// If the flags or the paths do not lead to one node.
    pub fn choose(flags: &SharedFlags, paths: &[&str]) -> Result<Self, CliError> {
        Self::find(flags, paths).inspect(|session| session.make_subject(flags))
    }

    pub(super) fn find(flags: &SharedFlags, paths: &[&str]) -> Result<Self, CliError> {
        let token_file = flags.token_file.as_deref();
        let at_address = |addr: &str| ask::target(addr, token_file).map(Self::at);
        match (&flags.addr, &flags.folder) {
            (Some(_), Some(_)) => {
                let text = "--addr and --folder both choose the node. Pass only one of them.";
                return Err(CliError::Usage(text.to_owned()));
            }
            (Some(addr), None) => return at_address(addr),
            (None, _) => {}
        }
        let directory = path_word::working_directory().unwrap_or_else(|| PathBuf::from("/"));
        let folders = Folders::of_this_host();
        // A bind mount has another parent than its source.
        let goes_up = paths.iter().any(|path| path.split('/').any(|name| name == ".."));
        let directory = if goes_up { directory } else { folders.unmounted(directory) };
        let chosen = choose_folder(&folders, flags.folder.as_deref(), paths, &directory)?;
        let Some(folder) = chosen.or_else(|| folders.only_mirror()) else {
            return at_address(ADDRESS_DEFAULT);
        };
        let target = Target { address: folder.address, token: ask::token(token_file)? };
        let standpoint = Some(Standpoint { folder: folder.path, directory });
        Ok(Self { target, standpoint, status: OnceCell::new() })
    }

    /// A session with this node, in which paths start at the top of its folder.
    #[must_use]
    pub fn at(target: Target) -> Self {
        Self { target, standpoint: None, status: OnceCell::new() }
    }

    /// A session with a folder of this host that the working directory is not in.
    pub(super) fn outside_of(folder: LocalFolder) -> Self {
        let directory = path_word::working_directory().unwrap_or_else(|| PathBuf::from("/"));
        let standpoint = Some(Standpoint { folder: folder.path, directory });
        Self { standpoint, ..Self::at(Target { address: folder.address, token: None }) }
    }

    /// [`Session::choose`], and then [`Session::name_default`].
    ///
    /// # Errors
    /// If the flags or the paths do not lead to one node.
    pub fn open(flags: &SharedFlags, paths: &[&str]) -> Result<Self, CliError> {
        Self::choose(flags, paths).inspect(|session| session.name_default(flags))
    }

    /// Names the folder on standard error, if nothing chose it and the host has set up another.
    pub fn name_default(&self, flags: &SharedFlags) {
        if self.standpoint.is_none()
            && flags.addr.is_none()
            && Folders::of_this_host().has_another(&self.target.address)
            && let Some(folder) = self.local_folder()
        {
            let folder = shown(&folder);
            say(format_args!("pickbox: using {folder}. Pass --folder NAME for another folder."));
        }
    }

    /// Whether the daemon says that this user may neither read the folder nor write anywhere in it.
    pub fn is_foreign(&self) -> bool {
        try_wait(&self.target).is_err_and(|error| error.code() == Some(Code::Denied))
    }

    /// Whether this program was started by a hook of the folder.
    pub fn is_in_own_hook(&self) -> bool {
        let folder = std::env::var_os(HOOK_VARIABLE).and(std::env::var_os(FOLDER_VARIABLE));
        folder.is_some_and(|it| Some(path_word::physical(Path::new(&it))) == self.local_folder())
    }

    /// Whether nothing chose a folder or a node.
    pub fn is_default(&self, flags: &SharedFlags) -> bool {
        self.standpoint.is_none() && flags.addr.is_none() && flags.token_file.is_none()
    }

    /// For a user whom the default node does not let flush or wait: the only other folder that does, if there is one.
    ///
    /// # Errors
    /// If several folders do.
    pub fn in_own_folder(&self) -> Result<Option<Self>, CliError> {
        let address = Folders::of_this_host().only_writable(&self.target.address)?;
        let target = address.map(|address| Target { address, token: None });
        Ok(target.map(|target| Self { target, standpoint: None, status: OnceCell::new() }))
    }

    /// A path as a word of a [suggestion](Session::suggestion).
    pub fn word(&self, path: &RelPath) -> String {
        shell_word(self.argument(path))
    }

    /// The same without the quotes for a shell.
    pub fn argument(&self, path: &RelPath) -> String {
        let text = match &self.standpoint {
            Some(at) => shown(at.folder.join(as_path(path)).components().as_path()),
            None => format!("./{path}"),
        };
        // An @ could be taken for the start of an index.
        text.replace('@', "\\x40")
    }

    /// The chosen node.
    pub fn target(&self) -> &Target {
        &self.target
    }

    /// Connects to the file API.
    ///
    /// # Errors
    /// If the node cannot be reached, or refuses.
    pub fn client(&self) -> Result<NodeClient, CliError> {
        NodeClient::connect(&self.target)
    }

    /// The status of the node, as it was when this was first called.
    ///
    /// # Errors
    /// If the node cannot be reached, or refuses.
    pub fn status(&self) -> Result<&StatusReport, CliError> {
        if let Some(report) = self.status.get() {
            return Ok(report);
        }
        let report = ask::fetch_status(&self.target)?;
        Ok(self.status.get_or_init(|| report))
    }

    /// Whether the daemon runs on this host.
    pub fn is_local(&self) -> bool {
        ask::is_on_this_host(&self.target)
    }

    /// The working directory as a path in the folder; the top if it is outside.
    pub fn here(&self) -> RelPath {
        let here = self.standpoint.as_ref().and_then(|at| below(&at.folder, &at.directory));
        here.unwrap_or_else(RelPath::root)
    }

    /// The path in the folder that a word of the command line names.
    ///
    /// # Errors
    /// If a word is not a valid path in the folder, or the node cannot be asked.
    pub fn path(&self, text: &str, access: Access) -> Result<RelPath, CliError> {
        Ok(self.follow(&self.written(text, access)?, access)?.path)
    }

    /// The same without following the links in the folder.
    ///
    /// # Errors
    /// If a word is not a valid path in the folder, or the node cannot be asked.
    pub fn written(&self, text: &str, access: Access) -> Result<WrittenPath, CliError> {
        // A variable that is not set must not mean the whole folder.
        if text.is_empty() && matches!(access, Access::Revert | Access::ReadAt(..)) {
            return Err(CliError::Usage(
                "The path is empty. For the whole folder, pass a dot.".to_owned(),
            ));
        }
        let has_slash = text.ends_with('/') || text.ends_with("/.");
        Ok(WrittenPath { path: self.reading(text, access, None)?, has_slash })
    }

    /// The path with all the folder's symlinks on its way, even those that lead to the working directory. It is for a
    /// command that follows them again when they are switched.
    ///
    /// # Errors
    /// If a word is not a valid path in the folder, or the node cannot be asked.
    pub fn path_with_links(&self, text: &str, access: Access) -> Result<RelPath, CliError> {
        let word = PathWord::parse(text)?;
        let from_here = match &self.standpoint {
            Some(at) if word.can_leave() || at.directory.starts_with(&at.folder) => word
                .keeping_links(entered_directory().as_ref().unwrap_or(&at.directory), &at.folder),
            None if word.is_on_this_host() && self.is_local() => self
                .folder()
                .and_then(|it| word.keeping_links(Path::new("/"), &path_word::physical(&it))),
            _ => None,
        };
        self.reading(text, access, from_here)
    }

    /// `from_here` is the reading from the working directory, if the caller has its own.
    fn reading(
        &self,
        text: &str,
        access: Access,
        from_here: Option<RelPath>,
    ) -> Result<RelPath, CliError> {
        let word = PathWord::parse(text)?;
        let from_top = word.counted_from_top();
        // `/name` has always meant a name at the top, even if the folder itself is `/name`.
        let is_deep = from_top.as_ref().is_none_or(|path| path.names().nth(1).is_some());
        let from_here = match &self.standpoint {
            _ if from_here.is_some() => from_here,
            Some(at) if word.can_leave() || at.directory.starts_with(&at.folder) => {
                let entered =
                    word.entering(&at.directory, &at.folder).filter(|_| access != Access::Name);
                entered.or_else(|| {
                    word.places(&at.directory).iter().find_map(|it| below(&at.folder, it))
                })
            }
            None if word.is_absolute() && is_deep => {
                self.status()?;
                self.folder().and_then(|folder| match word.written_below(&folder) {
                    None if self.is_local() => word.mounted_from(&folder),
                    path => path,
                })
            }
            _ => None,
        };
        match (from_top, from_here) {
            (None, Some(path)) => Ok(path),
            (Some(_), Some(path)) if word.is_absolute() && is_deep => Ok(path),
            (Some(top), Some(here)) if top != here => self.decide(text, top, here, access),
            (Some(top), _) if !self.is_elsewhere(&word, &top, access)? => Ok(top),
            _ => Err(self.outside(text)),
        }
    }

    /// The source and the destination of a move.
    ///
    /// # Errors
    /// If a word is not a valid path in the folder, or the node cannot be asked.
    pub fn move_paths(&self, from: &str, to: &str) -> Result<[RelPath; 2], CliError> {
        let (word, source) = (PathWord::parse(from)?, self.written(from, Access::Change)?);
        let is_from_here =
            !word.is_absolute() && word.counted_from_top().as_ref() != Some(&source.path);
        let access = if is_from_here { Access::MoveFromHere } else { Access::Change };
        Ok([self.follow(&source, Access::Change)?.path, self.path(to, access)?])
    }

    /// Whether a word that starts with a slash leads somewhere on this host and nowhere in the folder.
    fn is_elsewhere(
        &self,
        word: &PathWord,
        from_top: &RelPath,
        access: Access,
    ) -> Result<bool, CliError> {
        let Some(first) = from_top.names().next().filter(|_| word.is_on_this_host()) else {
            return Ok(false);
        };
        let first = RelPath::root().join(&first);
        if access == Access::Await {
            return Ok(!self.is_on_disk(&first));
        }
        Ok(self.client()?.kind_at(&first, Freshness::Local)?.1.is_none())
    }

    /// Refuses a word such as `/srv/shraed/www`, which was read as `path` from the top of the folder only because it leads
    /// nowhere else.
    ///
    /// # Errors
    /// For such a word, or if the node cannot be asked.
    pub fn refuse_stray(&self, text: &str, path: &RelPath) -> Result<(), CliError> {
        let word = PathWord::parse(text)?;
        let mut names = path.names();
        let first = names.next().filter(|_| names.next().is_some());
        let is_stray = word.is_absolute()
            && word.counted_from_top().as_ref() == Some(path)
            && self.folder_here().is_some()
            && first.is_some_and(|first| !self.is_on_disk(&RelPath::root().join(&first)));
        if is_stray { Err(self.outside(text)) } else { Ok(()) }
    }

    /// Refuses an absolute path that neither leads into the folder nor exists as `path` from its top.
    ///
    /// # Errors
    /// For such a path, or if the node cannot be asked.
    pub fn refuse_unknown(&self, text: &str, path: &RelPath) -> Result<(), CliError> {
        let word = PathWord::parse(text)?;
        let is_unknown = word.is_absolute()
            && word.counted_from_top().as_ref() == Some(path)
            && !self.is_on_disk(path)
            && self.client()?.kind_at(path, Freshness::Fresh)?.1.is_none();
        if is_unknown { Err(self.outside(text)) } else { Ok(()) }
    }

    fn outside(&self, text: &str) -> CliError {
        CliError::Usage(format!(
            "'{text}' is not in {}. Pass an absolute path in that folder, or a path from its top such as \
             www/index.html.",
            self.folder_name()
        ))
    }

    fn is_on_disk(&self, path: &RelPath) -> bool {
        self.folder().is_some_and(|folder| folder.join(as_path(path)).symlink_metadata().is_ok())
    }

    fn decide(
        &self,
        text: &str,
        top: RelPath,
        here: RelPath,
        access: Access,
    ) -> Result<RelPath, CliError> {
        if access == Access::Await {
            // The path may be on its way, so neither reading can be ruled out if its first name exists at the top.
            let may_be_top = top
                .names()
                .next()
                .is_some_and(|first| self.is_on_disk(&RelPath::root().join(&first)));
            return Ok(if may_be_top { RelPath::root() } else { here });
        }
        let mut node = self.client()?;
        // An ignored file, or one that is not replicated yet, is only on the disk.
        let mut exists = |path: &RelPath| -> Result<bool, CliError> {
            let written = WrittenPath { path: path.clone(), has_slash: false };
            let path = &self.follow(&written, access).map_or(written.path, |it| it.path);
            Ok(self.is_on_disk(path)
                || node.knows(path, access.freshness())?
                || node.knew(path, access)?)
        };
        let existing = Existing { from_top: exists(&top)?, from_here: exists(&here)? };
        let [at_top, at_here] = [&top, &here].map(|path| shell_word(self.name(path)));
        match choose(existing, access) {
            PathChoice::FromTop => {
                let is_surprise = matches!(access, Access::Change | Access::Revert)
                    && !text.starts_with('/')
                    && !top.is_within(&self.here());
                if is_surprise && question::can_ask() {
                    say(format_args!(
                        "'{text}' is read from the top of the folder: it means {at_top}, not {at_here}."
                    ));
                    if !question::agrees("Change that path?")? {
                        return Err(CliError::Usage(format!(
                            "Nothing was changed. For the working directory, pass {at_here}."
                        )));
                    }
                }
                Ok(top)
            }
            PathChoice::FromHere => Ok(here),
            PathChoice::FromTopWithNote => {
                say(format_args!(
                    "pickbox: '{text}' is read from the top of the folder, as {at_top}. For {at_here}, pass \
                     that absolute path."
                ));
                Ok(top)
            }
            PathChoice::Ambiguous => Err(CliError::Usage(format!(
                "'{text}' can mean two paths, so nothing was changed. Replace it with the one that you mean:\n  \
                 {at_here}  (from the working directory)\n  {at_top}  (from the top of the folder)"
            ))),
        }
    }

    /// The top of the folder on the node's host, if it is known.
    pub fn folder(&self) -> Option<PathBuf> {
        if let Some(at) = &self.standpoint {
            return Some(at.folder.clone());
        }
        let shown = self.status().ok()?.data_dir.as_ref().map(PathBuf::from);
        shown.or_else(|| Folders::of_this_host().served_at(&self.target.address))
    }

    /// The same for a daemon of this host. Its status may wait for other nodes, so that is the last resort.
    pub(super) fn local_folder(&self) -> Option<PathBuf> {
        let served = || Folders::of_this_host().served_at(&self.target.address);
        self.folder_here().map(Path::to_owned).or_else(served).or_else(|| self.folder())
    }

    /// The top of the folder, if the command has found it on this host.
    pub(super) fn folder_here(&self) -> Option<&Path> {
        self.standpoint.as_ref().map(|at| at.folder.as_path())
    }

    /// The folder in words for a message.
    pub fn folder_name(&self) -> String {
        self.name(&RelPath::root())
    }

    /// A path in words for a message: absolute, and with the node if that is on another host.
    pub fn name(&self, path: &RelPath) -> String {
        let node = || {
            let named = self.status().ok().map(|report| report.node_id.clone());
            named.unwrap_or_else(|| self.target.address.to_string())
        };
        // A daemon that is stopped does not name its folder.
        let folder =
            self.folder().or_else(|| Folders::of_this_host().served_at(&self.target.address));
        match folder.map(|folder| shown(folder.join(as_path(path)).components().as_path())) {
            Some(whole) if self.is_local() => whole,
            Some(whole) => format!("{whole} on {}", node()),
            None if path.is_root() => format!("the folder of {}", node()),
            None => format!("{path} in the folder of {}", node()),
        }
    }
}

/// The folder that `--folder` names, that the paths lead into, that the working directory is in, or that the variable names.
fn choose_folder(
    folders: &Folders,
    name: Option<&str>,
    paths: &[&str],
    directory: &Path,
) -> Result<Option<LocalFolder>, CliError> {
    let mut chosen = name.map(|name| folders.named(name, directory)).transpose()?;
    for text in paths {
        let word = PathWord::parse(text)?;
        if !word.can_leave() {
            continue;
        }
        let places = word.places(directory);
        let found = places.iter().find_map(|place| folders.containing(place).transpose());
        match (found.transpose()?, &chosen) {
            (Some(found), Some(chosen)) if found.path != chosen.path => {
                return Err(CliError::Usage(format!(
                    "'{text}' is in the folder {}, but this command works on {}. A command works on one \
                     folder at a time.",
                    shown(&found.path),
                    shown(&chosen.path)
                )));
            }
            (found, _) => chosen = chosen.or(found),
        }
    }
    if chosen.is_none() {
        chosen = folders.containing(directory)?;
    }
    let name = std::env::var(FOLDER_VARIABLE).unwrap_or_default();
    if chosen.is_some() || name.is_empty() || std::env::var_os(HOOK_VARIABLE).is_some() {
        return Ok(chosen);
    }
    match folders.named(&name, directory) {
        Err(CliError::Usage(text)) => Err(CliError::Usage(format!("{FOLDER_VARIABLE}: {text}"))),
        named => named.map(Some),
    }
}
