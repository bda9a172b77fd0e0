//! Each state that the directory has had on the host of the service. They are numbered in order.

use pickbox_fs::simulated::FileSystem;

use super::state::DirectoryState;

#[derive(Debug)]
pub(super) struct Timeline {
    /// Never empty.
    states: Vec<DirectoryState>,
    /// The number of the state in the last cut.
    pub(super) sent: usize,
    /// The first change under the running service that it did not make.
    intrusion: Option<String>,
}

impl Default for Timeline {
    fn default() -> Self {
        Self { states: vec![DirectoryState::default()], sent: 0, intrusion: None }
    }
}

impl Timeline {
    /// The number of the present state.
    pub(super) fn now(&self) -> usize {
        self.states.len() - 1
    }

    pub(super) fn state(&self, number: usize) -> &DirectoryState {
        &self.states[number]
    }

    pub(super) fn present(&self) -> &DirectoryState {
        self.state(self.now())
    }

    pub(super) fn note(&mut self, fs: &FileSystem) {
        let state = DirectoryState::on_disk(fs);
        if state != *self.present() {
            log::debug!(
                "state {}: {:.900}",
                self.states.len(),
                state.differences(self.present()).join("; ")
            );
            self.states.push(state);
        }
    }

    /// The first number of a state, from `oldest` on. The error compares it with the most similar one.
    pub(super) fn find(&self, state: &DirectoryState, oldest: usize) -> Result<usize, String> {
        let numbers = oldest..self.states.len();
        numbers.clone().find(|it| self.states[*it] == *state).ok_or_else(|| {
            let differences = |number: usize| state.differences(&self.states[number]);
            let nearest = numbers.clone().min_by_key(|it| differences(*it).len()).unwrap_or(oldest);
            format!(
                "none of the states {numbers:?}; beside {nearest}, {}",
                differences(nearest).join("; ")
            )
        })
    }

    /// Notes an intrusion unless the disk has the present state.
    pub(super) fn compare(&mut self, fs: &FileSystem) {
        if self.intrusion.is_none() {
            let otherwise = "the daemon has changed the directory of the running service";
            self.intrusion = DirectoryState::on_disk(fs).require(self.present(), otherwise).err();
        }
    }

    pub(super) fn check_untouched(&self) -> Result<(), String> {
        self.intrusion.clone().map_or(Ok(()), Err)
    }
}
