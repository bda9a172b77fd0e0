//! The small part of the agreed state. It is kept in memory and written with each commit.

use std::sync::Arc;

use pickbox_raft_core::ids::{Index, LogPosition};
use pickbox_raft_core::members::Members;
use pickbox_types::alert_board::AlertBoard;
use pickbox_types::content_id::ContentId;
use pickbox_types::digest::Digest;
use pickbox_types::hook_roster::HookRoster;
use pickbox_types::kept_cuts::KeptCuts;
use pickbox_types::level::Level;
use pickbox_types::locks::Locks;
use pickbox_types::mirrors::MirrorSet;
use pickbox_types::past::PastExtent;
use pickbox_types::record::{Body, Record};
use pickbox_types::rules::RuleSet;
use pickbox_types::services::Services;
use pickbox_types::sessions::Sessions;
use pickbox_types::snapshots::SnapshotSet;
use serde::{Deserialize, Serialize};

use super::IndexError;
use super::tables::{decode, encode};
use crate::agreed::level::{self, EDITIONS};

/// The format of the rows until an entry first raises the level. The first release has it.
const FIRST_FORMAT: u16 = 8;
/// The first format whose state row says which entry raised the level.
const SINCE_FORMAT: u16 = 9;
/// The first format whose state row has the rules by pattern, the extent of the exact past and the snapshots.
const RULES_FORMAT: u16 = 10;
/// The first format whose state row has the services.
const SERVICES_FORMAT: u16 = 12;
/// The first format whose state row has their parts and notices.
const PARTS_FORMAT: u16 = 13;
/// The first format whose state row has their reports on attributes and settings, and their maintenance.
const ATTRIBUTES_FORMAT: u16 = 14;
/// The first format whose state row has the base of the locks' tokens.
const TOKEN_BASE_FORMAT: u16 = 15;

/// The number of records by kind.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counts {
    /// Regular files.
    pub files: u64,
    /// Directories, without the folder itself.
    pub directories: u64,
    /// Symbolic links.
    pub symlinks: u64,
    /// Unresolved conflict copies among all these.
    pub conflicts: u64,
    /// Bytes of all regular files; wraps around.
    pub bytes: u64,
}

impl Counts {
    /// All records.
    #[must_use]
    pub fn records(&self) -> u64 {
        self.files + self.directories + self.symlinks
    }

    pub(crate) fn add(&mut self, record: &Record) {
        *self.kind(&record.body) += 1;
        self.conflicts += u64::from(record.conflict_of.is_some());
        self.bytes = self.bytes.wrapping_add(size(&record.body));
    }

    /// Panics if more is removed than was added: the counts would be wrong.
    pub(crate) fn remove(&mut self, record: &Record) {
        *self.kind(&record.body) -= 1;
        self.conflicts -= u64::from(record.conflict_of.is_some());
        self.bytes = self.bytes.wrapping_sub(size(&record.body));
    }

    fn kind(&mut self, body: &Body) -> &mut u64 {
        match body {
            Body::File { .. } => &mut self.files,
            Body::Directory => &mut self.directories,
            Body::Symlink { .. } => &mut self.symlinks,
        }
    }
}

fn size(body: &Body) -> u64 {
    match body {
        Body::File { size, .. } => *size,
        _ => 0,
    }
}

/// The small part of the agreed state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct State {
    /// The format of all rows, which goes with the level. It comes first, so that every version can read it.
    pub(crate) format: u16,
    /// The level by whose rules the next entry is applied.
    pub(crate) level: Level,
    /// The cluster's epoch, part of each new file's id.
    pub(crate) epoch: u32,
    /// The last entry applied.
    pub(crate) position: LogPosition,
    /// The members at that position.
    pub(crate) members: Members,
    /// The open run of each node, and what it has proposed.
    pub(crate) sessions: Sessions,
    /// The digest of all records.
    pub(crate) digest: Digest,
    /// The number of records.
    pub(crate) counts: Counts,
    /// The number of history rows.
    pub(crate) history_rows: u64,
    /// The locks that programs hold.
    pub(crate) locks: Locks,
    /// The entry that last raised the level.
    #[serde(skip)]
    pub(crate) raised: Index,
    /// The rules by pattern. A change replaces them as a whole.
    #[serde(skip)]
    pub(crate) rules: Arc<RuleSet>,
    /// How far the exact past reaches.
    #[serde(skip)]
    pub(crate) past: PastExtent,
    /// The snapshots. A change replaces them as a whole.
    #[serde(skip)]
    pub(crate) snapshots: Arc<SnapshotSet>,
    /// The last entry that ordered something to be forgotten.
    #[serde(skip)]
    pub(crate) last_forget: Index,
    /// The records of the services.
    #[serde(skip)]
    pub(crate) services: Services,
    /// The hooks that each host is meant to have.
    #[serde(skip)]
    pub(crate) hooks: HookRoster,
    /// The latest alerts.
    #[serde(skip)]
    pub(crate) alerts: AlertBoard,
    /// The digest of the steps of unfinished cuts.
    #[serde(skip)]
    pub(crate) cut_digest: Digest,
    /// The mirrors and their tokens; see [`State::set_mirrors`].
    #[serde(skip)]
    pub(crate) mirrors: Arc<MirrorSet>,
    /// The hash of their encoding; `None` if there are none.
    #[serde(skip)]
    pub(crate) mirrors_hash: Option<ContentId>,
}

impl Default for State {
    fn default() -> Self {
        Self {
            format: FIRST_FORMAT,
            level: Level::FIRST,
            epoch: 0,
            position: LogPosition::default(),
            members: Members::default(),
            sessions: Sessions::default(),
            digest: Digest::default(),
            counts: Counts::default(),
            history_rows: 0,
            locks: Locks::default(),
            raised: Index::ZERO,
            rules: Arc::default(),
            past: PastExtent::default(),
            snapshots: Arc::default(),
            last_forget: Index::ZERO,
            mirrors: Arc::default(),
            mirrors_hash: None,
            services: Services::default(),
            hooks: HookRoster::default(),
            alerts: AlertBoard::default(),
            cut_digest: Digest::default(),
        }
    }
}

impl State {
    /// Raises the level, if `to` is higher and known.
    pub(crate) fn raise(&mut self, to: Level, at: Index, wall_ms: u64) {
        if let Some(edition) = level::edition(to).filter(|_| to > self.level) {
            if self.level < Level::RULES && to >= Level::RULES {
                self.past = PastExtent::beginning_at(at, wall_ms);
            }
            // Deployments of such a cluster may rely on it. The clusters of other levels never had that behaviour.
            if self.level == Level::RULES
                && let Some(rules) = self.rules.following_all()
            {
                self.rules = Arc::new(rules);
            }
            (self.level, self.format, self.raised) = (to, edition.index, at);
        }
    }

    /// Replaces the mirrors as a whole.
    pub(crate) fn set_mirrors(&mut self, set: MirrorSet) -> Result<(), IndexError> {
        let is_empty = set == MirrorSet::default();
        self.mirrors_hash = if is_empty { None } else { Some(ContentId::of(&encode(&set)?)) };
        self.mirrors = Arc::new(set);
        Ok(())
    }

    /// Encodes the state row.
    pub(crate) fn to_row(&self) -> Result<Vec<u8>, IndexError> {
        let mut row = encode(self)?;
        if self.format >= SINCE_FORMAT {
            row.extend(encode(&self.raised)?);
        }
        if self.format >= RULES_FORMAT {
            row.extend(encode(&(self.rules.as_ref(), self.past, self.snapshots.as_ref()))?);
            row.extend(encode(&self.last_forget)?);
            if self.format >= SERVICES_FORMAT {
                row.extend(encode(&(&self.services, self.cut_digest))?);
                row.extend(encode(&(self.snapshots.cuts(), &self.hooks))?);
            }
            if self.format >= PARTS_FORMAT {
                row.extend(encode(&(self.services.details(), &self.alerts))?);
            }
            if self.format >= ATTRIBUTES_FORMAT {
                row.extend(encode(&self.services.attributes())?);
                row.extend(encode(self.services.maintenances())?);
                row.extend(encode(&self.services.settings())?);
            }
            if self.format >= TOKEN_BASE_FORMAT {
                row.extend(encode(&self.locks.base())?);
            }
            if self.mirrors_hash.is_some() {
                row.extend(encode(self.mirrors.as_ref())?);
            }
        }
        Ok(row)
    }

    /// Decodes a state row that this or a former version wrote.
    pub(crate) fn from_row(row: &[u8]) -> Result<Self, IndexError> {
        const WHAT: &str = "the state row";
        let (format, _) =
            postcard::take_from_bytes::<u16>(row).map_err(|_| IndexError::Corrupt(WHAT))?;
        if !EDITIONS.iter().any(|edition| edition.index == format) {
            return Err(IndexError::Format { found: format });
        }
        let (mut state, rest) =
            postcard::take_from_bytes::<Self>(row).map_err(|_| IndexError::Corrupt(WHAT))?;
        if state.level > level::NEWEST {
            return Err(IndexError::Level { found: state.level });
        }
        if format >= RULES_FORMAT {
            let mut cuts = KeptCuts::default();
            let ((raised, rules, past, snapshots, last_forget), mut rest) =
                postcard::take_from_bytes(rest).map_err(|_| IndexError::Corrupt(WHAT))?;
            if format >= SERVICES_FORMAT {
                ((state.services, state.cut_digest), rest) =
                    postcard::take_from_bytes(rest).map_err(|_| IndexError::Corrupt(WHAT))?;
                ((cuts, state.hooks), rest) =
                    postcard::take_from_bytes(rest).map_err(|_| IndexError::Corrupt(WHAT))?;
            }
            if format >= PARTS_FORMAT {
                let details;
                ((details, state.alerts), rest) =
                    postcard::take_from_bytes(rest).map_err(|_| IndexError::Corrupt(WHAT))?;
                state.services.set_details(details);
            }
            if format >= ATTRIBUTES_FORMAT {
                let attributes;
                (attributes, rest) =
                    postcard::take_from_bytes(rest).map_err(|_| IndexError::Corrupt(WHAT))?;
                state.services.set_attributes(attributes);
                let maintenances;
                (maintenances, rest) =
                    postcard::take_from_bytes(rest).map_err(|_| IndexError::Corrupt(WHAT))?;
                state.services.set_maintenances(maintenances);
                let settings;
                (settings, rest) =
                    postcard::take_from_bytes(rest).map_err(|_| IndexError::Corrupt(WHAT))?;
                state.services.set_settings(settings);
            }
            if format >= TOKEN_BASE_FORMAT {
                let base;
                (base, rest) =
                    postcard::take_from_bytes(rest).map_err(|_| IndexError::Corrupt(WHAT))?;
                state.locks.set_base(base);
            }
            if !rest.is_empty() {
                state.set_mirrors(decode(rest, WHAT)?)?;
            }
            state.last_forget = last_forget;
            (state.past, state.snapshots) = (past, Arc::new(snapshots));
            *Arc::make_mut(&mut state.snapshots).cuts_mut() = cuts;
            (state.raised, state.rules) = (raised, Arc::new(rules));
        } else if format >= SINCE_FORMAT {
            state.raised = decode(rest, WHAT)?;
        } else if !rest.is_empty() {
            return Err(IndexError::Corrupt(WHAT));
        }
        Ok(state)
    }
}
