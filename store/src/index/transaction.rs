//! The open write transaction, with its tables.
//!
//! Opening and closing a table costs more than a lookup in it. So the tables that every edit needs are opened once,
//! and stay open until the transaction ends.

use std::cell::RefCell;
use std::sync::Arc;

use redb::WriteTransaction;

use super::error::IndexError;
use super::tables::{LIVE, Tables};
use crate::placed::stored::OpenPlaced;

self_cell::self_cell!(
    struct OpenAgreed {
        owner: Arc<WriteTransaction>,
        #[covariant]
        dependent: Tables,
    }
);

/// A write transaction in which the live agreed tables and the placed tables are open.
pub(crate) struct OpenTransaction {
    agreed: OpenAgreed,
    /// Readers write too: a full cache writes its changes back.
    placed: RefCell<OpenPlaced>,
}

impl OpenTransaction {
    /// Opens the tables, or makes them.
    pub(super) fn new(txn: WriteTransaction) -> Result<Self, IndexError> {
        let txn = Arc::new(txn);
        let placed = RefCell::new(OpenPlaced::open(Arc::clone(&txn))?);
        Ok(Self { agreed: OpenAgreed::try_new(txn, |txn| Tables::open(txn, &LIVE))?, placed })
    }

    /// The transaction itself, for all other tables.
    pub(super) fn inner(&self) -> &WriteTransaction {
        self.agreed.borrow_owner()
    }

    pub(super) fn agreed(&self) -> &Tables<'_> {
        self.agreed.borrow_dependent()
    }

    pub(super) fn change_agreed<T>(&mut self, change: impl FnOnce(&mut Tables<'_>) -> T) -> T {
        self.agreed.with_dependent_mut(|_, tables| change(tables))
    }

    pub(crate) fn placed(&self) -> &RefCell<OpenPlaced> {
        &self.placed
    }

    /// Closes the tables, so that they can be committed or renamed.
    pub(super) fn close(self) -> Result<WriteTransaction, IndexError> {
        drop(self.placed);
        Arc::into_inner(self.agreed.into_owner())
            .ok_or(IndexError::Corrupt("a table is still open"))
    }
}
