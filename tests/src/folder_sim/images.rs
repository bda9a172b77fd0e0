//! A whole host is put back to an image: its folder and its state go back together, so nothing on it looks wrong.

use std::collections::BTreeSet;

use pickbox_fs::simulated::Image;
use pickbox_raft_core::ids::Incarnation;
use pickbox_types::content_id::ContentId;

use super::host::Host;
use super::people::lock;
use super::replicated_log::content_of;
use super::world::World;

const UNNOTICED: &str = "a host is put back to an image, and only its engine can notice";
const READMITTED: &str = "a host is put back to an image, and is admitted anew";
const JUDGED: &str = "judged: an image takes nothing back";

/// What a run counts of this.
pub(super) const KINDS: &[&str] = &[UNNOTICED, READMITTED, JUDGED];

/// The most deeds before the image, and after it.
const DEEDS_MAX: usize = 12;

/// A host at one moment.
pub(super) struct HostImage {
    at: usize,
    disk: Image,
    run: Incarnation,
}

impl World {
    pub(super) fn take_image(&mut self, at: usize) -> HostImage {
        self.tell(format!("host {at}: an image is taken"));
        let host = &self.hosts[at];
        lock(&host.people).bring_folder_back();
        HostImage { at, disk: host.fs.image(), run: host.incarnation() }
    }

    /// Switches a host off, and gives it an image. It stays off.
    pub(super) fn put_back(&mut self, image: &HostImage) -> Result<(), String> {
        let at = image.at;
        self.hosts[at].kill();
        self.collect_answers()?;
        // Raft notices a later run, and so does a leader that remembers what the host had confirmed.
        let has_restarted = self.hosts[at].incarnation() != image.run;
        let is_noticed = (has_restarted || self.random.per_mille(300)) && self.may_readmit(at)?;
        let kind = if is_noticed { READMITTED } else { UNNOTICED };
        self.tell(format!("host {at}: {kind}"));
        self.report.tally.note(kind);
        let roll_back = |host: &mut Host| {
            host.fs.roll_back(&image.disk);
            Ok(())
        };
        self.lose_power(at, |world| world.replace_disk(at, roll_back))
            .map_err(|errno| format!("no image: {errno}"))?;
        if is_noticed { self.readmit(at) } else { Ok(()) }
    }

    /// The users of a host work before and after an image, and all is sent. Then the host is put back.
    pub(super) fn try_image(&mut self) -> Result<(), String> {
        self.tell("--- trial: a host is put back to an image".to_owned());
        let at = self.random.below(self.hosts.len());
        self.work_unhurried(at)?;
        let image = self.take_image(at);
        if self.random.per_mille(200) {
            self.hosts[at].stop()?;
            self.start(at)?;
        }
        self.work_unhurried(at)?;
        self.work_without(at)?;
        self.come_to_rest()?;
        let flushed = self.logged_contents();
        self.put_back(&image)?;
        self.start(at)?;
        if self.random.per_mille(300) {
            self.need_state(at)?;
        }
        self.come_to_rest()?;
        if let Some(content) = flushed.difference(&self.logged_contents()).next() {
            return Err(format!("the image of host {at} has taken {content} out of the log"));
        }
        self.report.tally.note(JUDGED);
        self.check_lone_writers()
    }

    /// The users of a host work, and its daemon sends only a part of that.
    fn work_unhurried(&mut self, at: usize) -> Result<(), String> {
        for _ in 0..=self.random.below(DEEDS_MAX) {
            self.act(at);
            if self.random.per_mille(300) {
                self.work_alone(at)?;
            }
        }
        Ok(())
    }

    fn logged_contents(&self) -> BTreeSet<ContentId> {
        self.log.newest_tree().values().filter_map(|(_, body)| content_of(body)).collect()
    }
}
