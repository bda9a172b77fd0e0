//! Looks up users and groups for the daemon: in the background, and for root in a separate process.
//!
//! Programs replace `/etc/passwd` by renaming, but the rules of the sandbox hold for the file that was there at
//! the start (`sandbox::rules`). So after the first `useradd` a daemon of root would know no names, and would
//! give files to the wrong users. Therefore it starts a process before it enters the sandbox. That process only
//! answers questions about accounts: as the user nobody, without capabilities, in a sandbox of its own that lets
//! it write nothing, and with no descriptors but its two pipes. It ends with the daemon. Modules of the name
//! service (nss(5)) are loaded there, not in the daemon.
//!
//! The same holds for `/etc/resolv.conf` and `/etc/hosts`, so the process also looks up host names.

mod connection;
mod groups;
mod hosts;
mod lookups;
mod protocol;

use std::ffi::OsString;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode, Stdio};

use pickbox_base::settings::options::DaemonOptions;
use pickbox_base::settings::sandbox_mode::SandboxMode;
use pickbox_base::text::output;
use pickbox_base::threads::start_detached;
use pickbox_fs::NameService;
use pickbox_raft::names;

use self::connection::Pipes;
use self::groups::GroupQuery;
use self::lookups::{BackgroundLookups, look_up_in_thread};
use crate::sandbox::{self, Policy};

pub(crate) use self::connection::HostGroups;

/// The only argument of that process.
const ARGUMENT: &str = "--answer-about-accounts";
/// Its name in lists of processes.
const NAME: &str = "pickboxd-accounts";
/// The user that has no rights, on all systems: `overflowuid` (`proc_sys_kernel(5)`).
const NOBODY: u32 = 65534;

/// Whether this process was started to answer questions.
#[must_use]
pub fn is_asked_for(words: &[OsString]) -> bool {
    matches!(words, [word] if word == ARGUMENT)
}

/// Answers questions until the daemon is gone.
pub fn serve() -> ExitCode {
    // Under the unit of systemd, becoming nobody takes no capability away (`no-setuid-fixup`).
    if !sandbox::give_up_all_capabilities() {
        return ExitCode::FAILURE;
    }
    // A module may keep its tables anywhere, so the process may read whatever the user nobody may.
    let policy = Policy { read: vec!["/".into()], ..Policy::default() };
    let confined = sandbox::enter(&policy, SandboxMode::Auto);
    for line in protocol::lines(io::stdin().lock()) {
        if let Some(query) = GroupQuery::parse(&line) {
            let empty = query.reply_line(&[]);
            let answer = move || send_reply(&query.reply_line(&query.look_up()));
            if start_detached("groups", answer).is_err() {
                send_reply(&empty);
            }
        } else if let Some(name) = hosts::parse_query(&line) {
            let asked = name.to_owned();
            let answer = move || send_reply(&hosts::reply_line(&asked, &names::ask_system(&asked)));
            if let Err(error) = start_detached("host", answer) {
                send_reply(&hosts::reply_line(name, &Err(error.to_string())));
            }
        } else if let Some(query) = protocol::parse_query(&line) {
            look_up_in_thread(&query, |(query, reply)| {
                send_reply(&protocol::reply_line(&query, &reply));
            });
        } else {
            break;
        }
    }
    drop(confined);
    ExitCode::SUCCESS
}

/// Sends a reply. That fails only when the daemon is gone, and then the queries end too.
fn send_reply(line: &str) {
    let _ = output::show(format!("{line}\n").as_bytes());
}

/// The name service of the daemon, for its engine and for the rights of its clients. It uses a separate process if
/// the daemon is root and enters the sandbox.
pub(crate) fn service(options: &DaemonOptions) -> (Box<dyn NameService>, HostGroups) {
    let is_needed = options.sandbox != SandboxMode::Off && rustix::process::geteuid().is_root();
    let process = is_needed.then(start_process).transpose().unwrap_or_else(|error| {
        // A daemon that has restarted itself has given up the rights that this needs.
        log::warn!(
            "event=accounts_of_the_start error=\"{error}\": users and groups that are added from now on \
             cannot be looked up by name until the daemon is restarted"
        );
        None
    });
    let lookups = BackgroundLookups::new(process);
    let groups = lookups.groups();
    if let Some(process) = groups.0.clone() {
        names::set_source(move |name| {
            process.ask_host(name).unwrap_or_else(|| names::ask_system(name))
        });
    }
    (Box::new(lookups), groups)
}

/// Starts the process. It ends when its standard input does. The daemon does not wait for it, since it ends at the
/// same time and may not even send it a signal.
fn start_process() -> io::Result<Pipes> {
    let mut child = Command::new("/proc/self/exe")
        .arg0(NAME)
        .arg(ARGUMENT)
        .env_clear()
        .uid(NOBODY)
        .gid(NOBODY)
        // Ctrl-C is for the daemon, which may still ask questions while it ends.
        .process_group(0)
        .current_dir("/")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()?;
    let gone = || io::Error::from(io::ErrorKind::BrokenPipe);
    let queries = OwnedFd::from(child.stdin.take().ok_or_else(gone)?);
    let replies = OwnedFd::from(child.stdout.take().ok_or_else(gone)?);
    Ok(Pipes { queries: queries.into(), replies: replies.into() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_one_word_asks_for_it() {
        let words = |words: &[&str]| words.iter().map(OsString::from).collect::<Vec<_>>();
        assert!(is_asked_for(&words(&[ARGUMENT])));
        assert!(!is_asked_for(&words(&[ARGUMENT, "x"])) && !is_asked_for(&words(&["--port=1"])));
    }
}
