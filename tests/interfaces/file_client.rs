//! What the client of the file API offers to programs that link `pickbox-admin`: an item a line, sorted by name. It has
//! to compile.

use std::io::{Error, Read, Write};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use pickbox_admin::client::{Address, Target};
use pickbox_admin::files::client::{
    ChangeWalk, Client, FileError, Opened, PartialFlush, TreeWalk, Watch,
};
use pickbox_admin::files::past::SnapshotList;
use pickbox_admin::files::{
    EntryAnswer, EntryReport, HistoryPage, Listing, LockReport, Mode, NamedEntry, Terms,
    WatchedChange,
};
use pickbox_admin::node::{Freshness, Scope};
use pickbox_admin::{Code, StatusReport};
use pickbox_store::content_id::ContentId;
use pickbox_store::cuts::open::PauseReport;
use pickbox_store::cuts::{PauseAnswer, PauseMessage};
use pickbox_store::files::{Check, Expect, Index, Source, Step, Transaction};
use pickbox_store::name::{Name, RelPath};
use pickbox_store::past::{At, ChangePage, ChangeQuery, Depth, Moment, PastEntry, TreeQuery};
use pickbox_store::snapshots::{SnapshotChange, SnapshotTime};

type Answer<T> = Result<T, FileError>;
type Bits = Option<u16>;
type Entries = Vec<(RelPath, PastEntry)>;
type Key<'a> = Option<&'a str>;
type In<'a> = &'a mut dyn Read;
type Out<'a> = &'a mut dyn Write;
type Told<'a> = &'a mut dyn FnMut(u64);
type ToldOf<'a> = &'a mut dyn FnMut(u64, u64);

fields! {
    Check { expect: Expect };
    Check { path: RelPath };
    Client { patience: Duration };
    EntryAnswer { entry: Option<EntryReport> };
    EntryAnswer { index: u64 };
    Listing { entries: Vec<NamedEntry> };
    Listing { index: u64 };
    Listing { more: bool };
    Opened { handle: u64 };
    Opened { index: Index };
    Opened { sha256: Option<ContentId> };
    Opened { size: u64 };
    Opened { version: Index };
    PartialFlush { named_open: Vec<RelPath> };
    PartialFlush { open: usize };
    PartialFlush { others: usize };
    SnapshotList { cuts: Vec<SnapshotTime> };
    Target { address: Address };
    Terms { expect: Option<Expect> };
    Terms { tokens: Vec<Index> };
    Transaction { checks: Vec<Check> };
    Transaction { steps: Vec<Step> };
    Transaction { tokens: Vec<Index> };
}

variants! {
    FileError::Refused { code: String, text: String };
    Step::Put { path: RelPath, content: Source };
}

const _: fn(SocketAddr) -> Address = Address::Tcp;
const _: fn(PathBuf) -> Address = Address::Unix;
const _: fn(ChangeQuery, Freshness) -> ChangeWalk = ChangeWalk::new;
const _: fn(&mut ChangeWalk, &mut Client) -> Answer<Option<ChangePage>> = ChangeWalk::next_page;
const _: fn(&mut Client, SnapshotChange) -> Answer<Index> = Client::change_snapshots;
const _: fn(&mut Client, &ChangeQuery, Freshness) -> Answer<ChangePage> = Client::changes;
const _: fn(&mut Client) -> Answer<()> = Client::connect;
const _: fn(&mut Client, u64, ContentId, Out) -> Answer<()> = Client::content;
const _: fn(&mut Client, &RelPath, Terms) -> Answer<Index> = Client::delete;
const _: fn(&mut Client, &RelPath, Index) -> Answer<Option<PastEntry>> = Client::entry_at;
const _: fn(&Client, &RelPath, Duration) -> Answer<Index> = Client::flush;
const _: fn(&mut Client, &RelPath, Freshness, Out, ToldOf) -> Answer<Opened> = Client::get;
const _: fn(&mut Client, &RelPath, Key, Freshness) -> Answer<HistoryPage> = Client::history;
const _: fn(&mut Client, ContentId) -> Answer<bool> = Client::is_forgotten;
const _: fn(&mut Client, &RelPath, Option<Name>, Freshness) -> Answer<Listing> = Client::list;
const _: fn(&mut Client, &RelPath, Duration, Option<Index>) -> Answer<Index> = Client::lock;
const _: fn(&mut Client) -> Answer<Vec<LockReport>> = Client::locks;
const _: fn(&mut Client, &RelPath, Terms) -> Answer<Index> = Client::make_directory;
const _: fn(&mut Client, &At, Freshness) -> Answer<Moment> = Client::moment;
const _: fn(Vec<Target>) -> Client = Client::new;
const _: fn(&mut Client, &[u8], Duration, u64) -> Answer<Index> = Client::once;
const _: fn(&mut Client, &RelPath, Mode, Freshness) -> Answer<Opened> = Client::open;
const _: fn(&mut Client, &PauseMessage, Duration) -> Answer<PauseAnswer> = Client::pause_service;
const _: fn(&mut Client, &RelPath, Terms, In, Told) -> Answer<Index> = Client::put;
const _: fn(&mut Client, &RelPath, Bits, Terms, In, Told) -> Answer<Index> = Client::put_as;
const _: fn(&mut Client, u64, u64, usize) -> Answer<Vec<u8>> = Client::read;
const _: fn(&mut Client, &RelPath, &RelPath, Terms) -> Answer<Index> = Client::rename;
const _: fn(&mut Client, &PauseReport, Duration) -> Answer<PauseAnswer> = Client::report_pause;
const _: fn(&mut Client, Freshness) -> Answer<SnapshotList> = Client::snapshots;
const _: fn(&mut Client, &RelPath, Freshness) -> Answer<EntryAnswer> = Client::stat;
const _: fn(&mut Client, Duration) -> Answer<StatusReport> = Client::status;
const _: fn(Client) -> Client = Client::taking_trees;
const _: fn(&mut Client, Transaction) -> Answer<Index> = Client::transact;
const _: fn(&mut Client, &RelPath, Index) -> Answer<Index> = Client::unlock;
const _: fn(&Client, Option<Index>, Scope, &RelPath, Duration) -> Answer<Index> = Client::wait;
const _: fn(Client, RelPath, Option<Index>) -> Watch = Client::watch;
const _: Expect = Expect::Absent;
const _: fn(Index) -> Expect = Expect::Version;
const _: fn(String) -> FileError = FileError::Answer;
const _: fn(String) -> FileError = FileError::Damaged;
const _: fn(Error) -> FileError = FileError::Local;
const _: fn(Error) -> FileError = FileError::Unknown;
const _: fn(Error) -> FileError = FileError::Unreachable;
const _: fn(&FileError) -> Option<Code> = FileError::code;
const _: fn(&FileError, Code) -> bool = FileError::has;
const _: fn(&FileError, &str) -> bool = FileError::is;
const _: fn(&FileError) -> bool = FileError::is_unknown;
const _: Freshness = Freshness::Fresh;
const _: Freshness = Freshness::Local;
const _: Mode = Mode::Append;
const _: Mode = Mode::Read;
const _: Mode = Mode::Update;
const _: Mode = Mode::Write;
const _: fn(&str) -> Option<PartialFlush> = PartialFlush::parse;
const _: fn(Vec<u8>) -> Source = Source::Bytes;
const _: fn(RelPath) -> Step = Step::MakeDirectory;
const _: fn(RelPath) -> Step = Step::Remove;
const _: fn(RelPath, RelPath) -> Step = Step::Rename;
const _: fn(SocketAddr) -> Target = Target::from;
const _: fn(TreeQuery) -> TreeWalk = TreeWalk::from_query;
const _: fn(&RelPath, Index, Depth) -> TreeWalk = TreeWalk::new;
const _: fn(&mut TreeWalk, &mut Client) -> Answer<Option<Entries>> = TreeWalk::next_page;
const _: fn(&mut Watch) -> Answer<Vec<WatchedChange>> = Watch::next_changes;
const _: fn(&Watch) -> Option<Index> = Watch::upto;
