//! The folders that a command covers if nothing chooses one of them.

use std::io::ErrorKind;
use std::net::TcpStream;

use pickbox_admin::Code;
use pickbox_admin::client::Address;
use pickbox_base::exit::CliError;
use pickbox_base::installed::host_files::HostFiles;
use pickbox_base::installed::nodes::has_unreadable;
use pickbox_base::settings::config::SETTINGS_DIR;
use pickbox_base::text::output::say;
use pickbox_support::terminal::shell_path;

use crate::ask::CONNECT;
use crate::folders::Folders;
use crate::{Session, SharedFlags};

/// The folder that a command has chosen, or else all folders of this host except mirrors. There is a main or a further one.
#[derive(Debug)]
pub struct HostFolders<'a> {
    /// The chosen folder, or else the default one if the host has that. Its daemon may be stopped.
    pub main: Option<Session>,
    /// The others whose daemons run.
    pub further: Vec<Session>,
    /// The others whose daemons are stopped.
    pub stopped: Vec<Session>,
    flags: &'a SharedFlags,
}

impl<'a> HostFolders<'a> {
    /// Finds the folders, and warns of each further one that is stopped.
    ///
    /// # Errors
    /// As [`Session::choose`], and if the host has only stopped folders and no default one.
    pub fn of(flags: &'a SharedFlags, paths: &[&str]) -> Result<Self, CliError> {
        let main = Session::choose(flags, paths)?;
        if !main.is_default(flags) {
            return Ok(Self { main: Some(main), further: Vec::new(), stopped: Vec::new(), flags });
        }
        let (host, default) = (Folders::of_this_host(), &main.target().address);
        let others = host.besides(default).into_iter().map(Session::outside_of);
        let (stopped, further): (Vec<_>, Vec<_>) = others.partition(is_stopped);
        let is_alone = stopped.is_empty() && further.is_empty();
        let has_default = is_alone || host.expects_daemon_at(default) || !is_stopped(&main);
        if let (false, [], [first, ..]) = (has_default, further.as_slice(), stopped.as_slice()) {
            return Err(CliError::NotServed(first.folder_name()));
        }
        for folder in stopped.iter().map(Session::folder_name) {
            say(format_args!(
                "pickbox: warning: {folder} is left out, because its daemon is not running."
            ));
        }
        // Other users cannot tell invalid settings from private ones.
        if rustix::process::geteuid().is_root() && has_unreadable(&HostFiles::real()) {
            say(format_args!(
                "pickbox: warning: a folder may be left out, because {SETTINGS_DIR} has invalid settings."
            ));
        }
        Ok(Self { main: has_default.then_some(main), further, stopped, flags })
    }

    /// The main folder, if no further one runs.
    #[must_use]
    pub fn single(&self) -> Option<&Session> {
        if self.further.is_empty() { self.main.as_ref() } else { None }
    }

    /// The one folder that has `what`, such as "a hold web1-1". If none has it, this is the main folder, whose daemon
    /// explains that. Folders that this user may not read do not count.
    ///
    /// # Errors
    /// If several have it, or if a folder cannot tell: a decision must not reach another folder by accident.
    pub fn only_with(
        self,
        what: &str,
        has: impl Fn(&Session) -> Result<bool, CliError>,
    ) -> Result<Session, CliError> {
        let mut fitting = Vec::new();
        let is_main = match &self.main {
            Some(main) => self.further.is_empty() || fits(main, self.flags, what, &has)?,
            None => false,
        };
        for session in self.further {
            if fits(&session, self.flags, what, &has)? {
                fitting.push(session);
            }
        }
        if is_main || fitting.is_empty() {
            fitting.splice(..0, self.main);
        }
        match <[Session; 1]>::try_from(fitting) {
            Ok([session]) if is_main || session.is_default(self.flags) => {
                session.name_default(self.flags);
                Ok(session)
            }
            Ok([session]) => {
                session.make_subject(self.flags);
                say(format_args!("pickbox: using {}, which has {what}.", session.folder_name()));
                Ok(session)
            }
            Err(none) if none.is_empty() => {
                let text = format!("no folder of this host that you may read has {what}");
                Err(CliError::Refused { code: Code::NotFound, text })
            }
            Err(several) => Err(CliError::Usage(format!(
                "Several folders have {what}, so nothing was changed. Pass {}.",
                folder_flags(&several)
            ))),
        }
    }

    /// The main folder, for a decision about everything in it. It names nothing that could lead to another folder, so the
    /// others that have `what` only get a warning.
    ///
    /// # Errors
    /// If there is no main folder, and not just one other.
    pub fn main_with(
        mut self,
        what: &str,
        has: impl Fn(&Session) -> Result<bool, CliError>,
    ) -> Result<Session, CliError> {
        let Some(main) = self.main else {
            self.further.append(&mut self.stopped);
            return match <[Session; 1]>::try_from(self.further) {
                Ok([only]) => {
                    only.make_subject(self.flags);
                    Ok(only)
                }
                Err(all) => Err(CliError::Usage(format!(
                    "This host has several folders, and none is the default. Pass {}.",
                    folder_flags(&all)
                ))),
            };
        };
        main.name_default(self.flags);
        for other in self.further.iter().filter(|it| has(it).unwrap_or(false)) {
            let (folder, flag) = (other.folder_name(), folder_flags([other]));
            say(format_args!(
                "pickbox: warning: this leaves out {folder}, which has {what}. For those, pass {flag}."
            ));
        }
        Ok(main)
    }
}

fn fits(
    session: &Session,
    flags: &SharedFlags,
    what: &str,
    has: impl Fn(&Session) -> Result<bool, CliError>,
) -> Result<bool, CliError> {
    match has(session) {
        Err(CliError::Refused { code: Code::Denied, .. }) => Ok(false),
        answer => answer.inspect_err(|_| {
            session.make_subject(flags);
            let folder = session.folder_name();
            say(format_args!("pickbox: cannot tell whether {folder} has {what}. If you mean another folder, pass --folder NAME."));
        }),
    }
}

/// The flags that choose each of these folders, as alternatives in a sentence.
pub fn folder_flags<'a>(sessions: impl IntoIterator<Item = &'a Session>) -> String {
    let flag = |session: &Session| match session.folder() {
        Some(folder) => format!("--folder {}", shell_path(folder)),
        None => format!("--addr {}", session.target().address),
    };
    sessions.into_iter().map(flag).collect::<Vec<_>>().join(" or ")
}

/// Whether nothing listens. A daemon that hangs, or that ends during a command, does not count as stopped.
fn is_stopped(session: &Session) -> bool {
    let Address::Tcp(address) = &session.target().address else { return false };
    TcpStream::connect_timeout(address, CONNECT)
        .is_err_and(|it| it.kind() == ErrorKind::ConnectionRefused)
}
