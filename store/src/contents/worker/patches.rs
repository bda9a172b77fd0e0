//! Connects the [exchange of patches](super::patch_exchange) with the protocol, the peers and the engine.

use super::ContentWorker;
use super::patch_exchange::PatchEffect;
use super::peer_queues::Outgoing;
use crate::contents::ContentCommand;
use crate::contents::machine::{Input, PullFailure};

impl ContentWorker {
    /// Returns whether there was any work.
    pub(super) fn exchange_patches(&mut self) -> bool {
        let (peers, now): (Vec<_>, _) = (self.links.keys().copied().collect(), self.now());
        let effects = self.patches.advance(&self.machine, &peers, now);
        let has_worked = !effects.is_empty() || !self.patches.jobs.results().is_empty();
        for effect in effects {
            match effect {
                PatchEffect::Done(done) => self.input(Input::Done(done), &[]),
                PatchEffect::Command(command @ ContentCommand::Fetch { content, .. }) => {
                    let zone = self.patches.path_of(content).map(|it| self.machine.zone_at(it));
                    self.input(Input::Command(command), &[]);
                    self.input(
                        Input::Command(ContentCommand::Prefer(content, zone.unwrap_or_default())),
                        &[],
                    );
                }
                PatchEffect::Command(command) => self.input(Input::Command(command), &[]),
                PatchEffect::Notify(event) => self.notify(event),
                PatchEffect::Send(to, message, bytes) => {
                    self.send(to, Outgoing::WithBytes(message, bytes));
                }
                PatchEffect::LookElsewhere(version, size) => {
                    let done = self.copy_local(version, size);
                    self.late_results.extend(done);
                }
                PatchEffect::MakeRoom(bytes) => self.write_failed(bytes, PullFailure::NoSpace),
            }
        }
        has_worked
    }

    /// Takes the patches out of the whole contents that need their names.
    pub(super) fn finish_patches(&mut self) -> bool {
        let patches: Vec<_> =
            self.finishing.extract_if(.., |it| self.patches.expects(it.key)).collect();
        for whole in &patches {
            let content = (whole.partial.content(), whole.partial.size());
            let done = self.patches.arrived(whole.key, whole.partial.name(), content);
            self.input(Input::Done(done), &[]);
        }
        !patches.is_empty()
    }
}
