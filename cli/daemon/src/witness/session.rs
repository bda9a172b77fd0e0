//! Runs the threads of a witness's log until it ends or is out.

use std::time::Duration;

use crossbeam_channel::{Receiver, bounded, never, select, tick};
use pickbox_base::exit::AnyError;
use pickbox_base::threads::{Ended, ThreadGroup};
use pickbox_raft::api::{Command, Delivery};
use pickbox_raft::disk::RealDisk;
use pickbox_raft::identity::Identity;
use pickbox_raft::witness::{is_disk_full, is_dismissed};
use pickbox_raft::{Handle, Parts, Stop};

use super::Witness;
use super::standing::Standing;
use crate::running::END;
use crate::status_report::tell;

/// The time between two looks at a standing that is about to change.
const LOOK_EVERY: Duration = Duration::from_millis(500);
/// The time between two checks that the state directory still has its files, and room.
const GUARD_EVERY: Duration = Duration::from_secs(10);

/// Why a log has ended without a failure.
#[derive(Debug)]
pub(super) enum Ending {
    /// The process is to end.
    Asked,
    /// This state must not vote again, for this reason.
    Out(String),
}

/// The ends of the channels of a running log.
struct Log<'a> {
    handle: &'a Handle,
    deliveries: &'a Receiver<Delivery>,
    endings: &'a Receiver<Ended>,
}

/// Runs the log. With a new token it also ends when the witness turns out to be removed or dismissed.
pub(super) fn run(
    parts: Parts<RealDisk>,
    witness: &mut Witness<'_>,
    has_new_token: bool,
) -> Result<Ending, AnyError> {
    let Parts { consensus, log_writer, gate, handle, deliveries, me, .. } = parts;
    log::info!(
        "event=start node_id={} cluster={} key={} address={} role=witness",
        me.name,
        me.cluster,
        me.key,
        me.address
    );
    let mut threads = ThreadGroup::new();
    let (stopped, stops) = bounded(1);
    threads.start("consensus", move || {
        // The channel has room for this one message.
        let _ = stopped.try_send(consensus.run());
        None
    })?;
    threads.start("log-writer", move || {
        log_writer.run_on_disk();
        None
    })?;
    threads.start("gate", move || gate.run().err().map(|error| error.to_string()))?;
    let line = witness.board.show(&Standing::NoLeader);
    witness.board.notifier.ready(&line);
    let log = Log { handle: &handle, deliveries: &deliveries, endings: threads.endings() };
    let ending = wait(&log, witness, has_new_token);
    // It may have stopped already.
    let _ = handle.send(Command::Shutdown);
    drop(deliveries);
    threads.join(END);
    // What the log has found counts first, even if a signal came at the same time.
    let ending = match stops.try_recv() {
        Ok(Stop::Lost { why, .. }) => {
            Ok(Ending::Out(format!("its state cannot be trusted ({why})")))
        }
        Ok(Stop::Cloned { .. }) => Ok(Ending::Out("it is a clone of a running witness".to_owned())),
        Ok(Stop::Asked) => ending,
        Ok(other) => Err(other.to_string().into()),
        // Its threads may still use the state, so no other log may be opened on it.
        Err(_) => Err("the replicated log does not stop".into()),
    };
    if !matches!(ending, Ok(Ending::Out(_))) {
        witness.board.show(&Standing::Stopped);
    }
    ending
}

/// Keeps the standing current until there is a reason to end.
fn wait(log: &Log<'_>, witness: &mut Witness<'_>, has_new_token: bool) -> Result<Ending, AnyError> {
    let looks = tick(LOOK_EVERY);
    let guard = tick(GUARD_EVERY);
    let no_looks = never();
    let pulses = witness.board.notifier.look_every().map_or_else(never, tick);
    let (pulse, answers) = bounded(1);
    let mut standing = Standing::NoLeader;
    let mut was_full = false;
    loop {
        // Only a change is sent, since each command wakes the cluster.
        let is_full = is_disk_full(&witness.disk);
        if is_full != was_full && log.handle.try_send(Command::DiskFull(is_full)) {
            was_full = is_full;
        }
        // Each question to the log keeps the whole cluster from resting. A vote ends with a change of the role.
        let due = if matches!(standing, Standing::Votes { .. }) { &no_looks } else { &looks };
        let must_look = select! {
            recv(witness.stops) -> _ => return Ok(Ending::Asked),
            recv(log.endings) -> ended => return Err(failure(ended?)),
            recv(log.deliveries) -> delivery => {
                delivery?;
                true
            },
            recv(due) -> _ => true,
            recv(guard) -> _ => {
                // It would go on confirming entries that no later start can read.
                if matches!(Identity::load(&witness.disk), Ok(None)) {
                    return Err("the state directory was deleted while the witness was running".into());
                }
                false
            },
            recv(pulses) -> _ => {
                // Without room or an answer the service manager hears nothing, as it should.
                let _ = log.handle.try_send(Command::Pulse(pulse.clone()));
                false
            },
            recv(answers) -> _ => {
                witness.board.notifier.alive();
                false
            },
        };
        if must_look {
            standing = look(log.handle, &witness.disk)?;
            match standing {
                Standing::Out(why) if has_new_token => return Ok(Ending::Out(why)),
                _ => witness.board.show(&standing),
            };
        }
    }
}

fn look(log: &Handle, disk: &RealDisk) -> Result<Standing, AnyError> {
    let Some(status) = tell(|reply| log.try_send(Command::Status(reply))) else {
        return Ok(Standing::NoLeader);
    };
    Ok(Standing::of(&status, is_dismissed(disk)?))
}

fn failure(ended: Ended) -> AnyError {
    let why = ended.failure.unwrap_or_else(|| "no reason was given".to_owned());
    format!("the thread {} stopped unexpectedly: {why}", ended.name).into()
}
