//! `pickbox rename-account`: gives the cluster's files the new name of a user or group.

use std::collections::BTreeMap;

use argh::{ArgsInfo, FromArgs};
use pickbox_admin::Code;
use pickbox_admin::files::client::TreeWalk;
use pickbox_admin::node::Freshness;
use pickbox_base::exit::{CliError, Exit};
use pickbox_base::text::output::{harmless, say, show_json, show_text};
use pickbox_client::ask::Output;
use pickbox_client::{NodeClient, Session, SharedFlags};
use pickbox_fs::Accounts;
use pickbox_types::access_list::Principal;
use pickbox_types::files::{Step, Transaction};
use pickbox_types::name::RelPath;
use pickbox_types::owner::{Account, AccountKind, AccountMapping};
use pickbox_types::past::{At, Depth, PastEntry};
use pickbox_types::record::Attributes;
use pickbox_types::restoring::{FileData, StateHash};
use pickbox_types::writers::WriterStatus;
use serde::Serialize;

use crate::shared::waiting::flush_first;

/// The entries and the bytes of their paths and attributes that one transaction takes. Its line must fit the daemon's limit.
const BATCH_ENTRIES: usize = 250;
const BATCH_BYTES: usize = 64 * 1024;
/// How often the folder is searched while its files change.
const ROUNDS_MAX: usize = 5;

/// Give the files and ACL entries of a user or group its new name, on all hosts. Run this once, after `usermod -l` or
/// `groupmod -n` on each host. It also gives back the files that went to root because of the rename.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "rename-account")]
pub(crate) struct RenameAccountArguments {
    /// the name that the cluster has, or a number that had no name
    #[argh(positional)]
    old: String,

    /// the name that the account has now
    #[argh(positional)]
    new: String,

    /// rename a group instead of a user
    #[argh(switch)]
    group: bool,
}

/// The result, for programs.
#[derive(Default, Serialize)]
struct Renamed {
    /// The entries that have got the new name.
    changed: usize,
    /// The directories with a writer that refused the change, each with the reason.
    refused: BTreeMap<String, String>,
}

/// One account's new name.
#[derive(Debug)]
struct Renaming {
    kind: AccountKind,
    old: Principal,
    new: Account,
}

impl Renaming {
    /// The attributes with the new name; `None` if they do not have the old one.
    fn apply(&self, attributes: &Attributes) -> Option<Attributes> {
        let mut renamed = attributes.clone();
        if let Some(owner) =
            renamed.owner.as_mut().filter(|it| it.get(self.kind).principal() == self.old)
        {
            owner.set(self.kind, self.new.clone());
        }
        let (lists, is_old) = (attributes.xattrs.lists(), |kind, who: &Principal| {
            (kind, who) == (self.kind, &self.old)
        });
        if lists.named().any(|(kind, who)| is_old(kind, who)) {
            let name = |kind, who: &Principal| {
                Some(if is_old(kind, who) { self.new.principal() } else { who.clone() })
            };
            renamed.xattrs = attributes.xattrs.with_lists(&lists.called(name)).0;
        }
        (renamed != *attributes).then_some(renamed)
    }
}

impl RenameAccountArguments {
    fn renaming(&self) -> Result<Renaming, CliError> {
        let kind = if self.group { AccountKind::Group } else { AccountKind::User };
        let found = Accounts::of_host(AccountMapping::ByName)
            .id_of(kind, &Principal::Name(self.new.clone()));
        let id = found.map_err(|unknown| {
            CliError::Cluster(format!("Nothing was changed, because {unknown}."))
        })?;
        let new = id.and_then(|id| Account::new(self.new.clone(), id)).ok_or_else(|| {
            CliError::Usage(format!(
                "This host has no {kind} {}. Rename the account on each host first.",
                self.new.escape_debug()
            ))
        })?;
        let old =
            self.old.parse().map_or_else(|_| Principal::Name(self.old.clone()), Principal::Number);
        if old == new.principal() {
            return Err(CliError::Usage(
                "The two names are the same. Pass the old name first, and then the new one."
                    .to_owned(),
            ));
        }
        Ok(Renaming { kind, old, new })
    }
}

/// The steps of one transaction. They are all inside the same directory with a writer, or all outside any.
#[derive(Default)]
struct Batch {
    steps: Vec<Step>,
    bytes: usize,
    zone: Option<String>,
}

/// One search of the folder.
struct Round<'a> {
    node: &'a mut NodeClient,
    writers: &'a [WriterStatus],
    result: &'a mut Renamed,
    batch: Batch,
    /// Whether a file has changed between the search and its transaction.
    was_overtaken: bool,
}

impl Round<'_> {
    fn run(&mut self, renaming: &Renaming) -> Result<(), CliError> {
        let now = self.node.ask(|client| client.moment(&At::Now, Freshness::Fresh))?;
        let mut walk = TreeWalk::new(&RelPath::root(), now.index, Depth::All);
        while let Some(page) = self.node.ask(|client| walk.next_page(client))? {
            for (path, entry) in page {
                if let Some(attributes) = renaming.apply(&entry.attributes) {
                    self.add(path, entry, attributes)?;
                }
            }
        }
        self.commit()
    }

    fn add(
        &mut self,
        path: RelPath,
        entry: PastEntry,
        attributes: Attributes,
    ) -> Result<(), CliError> {
        let shown = format!("{path}/");
        let mut directories = self.writers.iter().map(|it| &it.directory);
        let zone =
            directories.find(|it| *it == "." || shown.starts_with(&format!("{it}/"))).cloned();
        let is_full =
            self.batch.steps.len() >= 2 * BATCH_ENTRIES || self.batch.bytes >= BATCH_BYTES;
        if is_full || zone != self.batch.zone {
            self.commit()?;
        }
        self.batch.zone = zone;
        self.batch.bytes += 2 * path.as_bytes().len() + attributes.bytes();
        let state = StateHash::of(entry.id, &FileData::new(entry.body, entry.attributes));
        self.batch
            .steps
            .extend([Step::Expect(path.clone(), Some(state)), Step::Attributes(path, attributes)]);
        Ok(())
    }

    fn commit(&mut self) -> Result<(), CliError> {
        let Batch { steps, zone, .. } = std::mem::take(&mut self.batch);
        let count = steps.len() / 2;
        if count == 0 || zone.as_ref().is_some_and(|it| self.result.refused.contains_key(it)) {
            return Ok(());
        }
        let transaction = Transaction { steps, ..Transaction::default() };
        match (self.node.ask(|client| client.transact(transaction)), zone) {
            (Ok(_), _) => self.result.changed += count,
            (Err(CliError::Refused { code: Code::Conflict, .. }), _) => self.was_overtaken = true,
            (Err(CliError::Refused { code: Code::Locked | Code::NotWriter, text }), Some(zone)) => {
                self.result.refused.insert(zone, text);
            }
            (Err(error), _) => return Err(error),
        }
        Ok(())
    }
}

pub(crate) fn rename_account(
    arguments: &RenameAccountArguments,
    shared: &SharedFlags,
) -> Result<Exit, CliError> {
    let session = Session::open(shared, &[])?;
    session.status()?;
    let renaming = arguments.renaming()?;
    flush_first(&session, "files that this host has not sent keep the old name")?;
    let (mut node, writers, mut result) =
        (session.client()?, &session.status()?.writers, Renamed::default());
    let mut is_complete = false;
    for _ in 0..ROUNDS_MAX {
        let mut round = Round {
            node: &mut node,
            writers,
            result: &mut result,
            batch: Batch::default(),
            was_overtaken: false,
        };
        round.run(&renaming)?;
        is_complete = !round.was_overtaken;
        if is_complete {
            break;
        }
    }
    let (kind, old, new) =
        (renaming.kind, arguments.old.escape_debug(), arguments.new.escape_debug());
    match shared.output() {
        Output::Json => show_json(&result)?,
        Output::People => show_text(&format!(
            "Renamed the {kind} {old} to {new} in {} {} of {}.\n",
            result.changed,
            if result.changed == 1 { "entry" } else { "entries" },
            session.folder_name()
        ))?,
    }
    for status in writers {
        let Some(why) = result.refused.get(&status.directory) else { continue };
        let first = if status.is_running { "Stop its service, and repeat" } else { "Repeat" };
        say(format_args!(
            "pickbox: {} keeps the old name: {}. {first} this command on {}.",
            harmless(&status.directory),
            harmless(why),
            status.writer
        ));
    }
    if !is_complete {
        say(format_args!(
            "pickbox: some files kept changing, and still have the old name. Stop the programs that write them, and repeat this command."
        ));
    }
    Ok(if is_complete && result.refused.is_empty() { Exit::Ok } else { Exit::Failed })
}

#[cfg(test)]
mod tests {
    use pickbox_types::access_list::{AccessList, Lists};
    use pickbox_types::owner::Owner;
    use pickbox_types::xattr::Xattrs;

    use super::*;

    fn attributes(user: &str, listed: &str) -> Attributes {
        let account = |name: &str| Account::new(name.to_owned(), 7).unwrap();
        let entry = |name: &str| vec![(Principal::Name(name.to_owned()), 6)];
        let list = AccessList {
            mask: Some(6),
            users: entry(listed),
            groups: entry("old"),
            ..AccessList::default()
        };
        let xattrs = Xattrs::default().with_lists(&Lists { access: Some(list), default: None }).0;
        Attributes {
            owner: Some(Owner { user: account(user), group: account("old") }),
            xattrs,
            ..Attributes::default()
        }
    }

    #[test]
    fn only_the_named_kind_is_renamed_as_an_owner_and_in_acls() {
        let new = Account::new("new".to_owned(), 7).unwrap();
        let renaming =
            Renaming { kind: AccountKind::User, old: Principal::Name("old".to_owned()), new };
        assert_eq!(renaming.apply(&attributes("old", "other")), Some(attributes("new", "other")));
        assert_eq!(renaming.apply(&attributes("other", "old")), Some(attributes("other", "new")));
        assert_eq!(renaming.apply(&attributes("other", "new")), None);
    }
}
