//! The numbers that accounts had on this host while they existed. Their files keep those after a `usermod -l`. Any other
//! number of a missing account is only lent, and is taken back when an account gets it.

use pickbox_fs::{Dir, KeptNumbers};
use pickbox_store::state_file::{self, Survives};
use pickbox_types::access_list::Principal;
use pickbox_types::owner::AccountKind;

const FILE: &str = "mirror.accounts";

/// The record in the state directory of a copy.
#[derive(Debug, Default)]
pub(crate) struct OwnNumbers {
    numbers: KeptNumbers,
    is_loaded: bool,
    is_unsaved: bool,
}

impl OwnNumbers {
    /// Reads the record at the first call. Returns false if that call finds none.
    pub(crate) fn load(&mut self, state: &Dir) -> bool {
        if std::mem::replace(&mut self.is_loaded, true) {
            return true;
        }
        let found = state_file::read(state, FILE).known().ok().flatten().flatten();
        self.is_unsaved = found.is_none();
        self.numbers = found.unwrap_or_default();
        !self.is_unsaved
    }

    pub(crate) fn get(&self, account: &(AccountKind, Principal)) -> Option<u32> {
        self.numbers.get(account).copied()
    }

    pub(crate) fn note(&mut self, account: (AccountKind, Principal), id: u32) {
        self.is_unsaved |= self.numbers.insert(account, id) != Some(id);
    }

    /// Stores the record if it has changed. After an error the next call tries again.
    pub(crate) fn save(&mut self, state: &Dir) {
        if self.is_unsaved {
            match state_file::save(state, FILE, &self.numbers, Survives::Outage) {
                Ok(()) => self.is_unsaved = false,
                Err(error) => log::warn!("event=accounts_not_saved error=\"{error}\""),
            }
        }
    }
}
