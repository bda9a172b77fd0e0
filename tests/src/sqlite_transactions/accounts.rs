//! The tables of a bank, and what must hold in each of its versions.

use std::path::Path;

use super::SqliteShell;

const ACCOUNTS: u64 = 1_000;
const FIRST_BALANCE: u64 = 1_000;

/// The statements that make the tables. Each account takes `ballast` more bytes, so that the balances are spread over
/// the whole file.
pub(super) fn tables(ballast: u64) -> String {
    format!(
        "begin; create table progress as select 0 transfers; \
         create table accounts(id integer primary key, balance, note, ballast); \
         create index by_balance on accounts(balance); \
         with recursive c(id) as (select 0 union all select id + 1 from c limit {ACCOUNTS}) \
         insert into accounts select id, {FIRST_BALANCE}, randomblob(400), \
         randomblob({ballast}) from c; commit;"
    )
}

/// A transaction for each of these transfers.
pub(super) fn transfers(numbers: std::ops::Range<u64>) -> String {
    let transfer = |number: u64| {
        let (from, to) = (number * 7_919 % ACCOUNTS, number * 104_729 / 7 % ACCOUNTS);
        let (amount, note) = (number % 97, 100 + number % 701);
        format!(
            "begin immediate; update accounts set balance = balance - {amount}, note = randomblob({note}) \
             where id = {from}; update accounts set balance = balance + {amount} where id = {to}; \
             update progress set transfers = transfers + 1; commit;\n"
        )
    };
    numbers.map(transfer).collect()
}

/// The number of transfers that a connection finds; otherwise what is wrong with its database.
pub(super) fn audit_by(shell: &mut SqliteShell) -> Result<u64, String> {
    let answer = shell.run(
        ".timeout 20000\nbegin; pragma integrity_check; select sum(balance) from accounts; \
         select transfers from progress; commit;",
    );
    let transfers = answer.strip_prefix(&format!("ok {} ", ACCOUNTS * FIRST_BALANCE));
    transfers.and_then(|it| it.parse().ok()).ok_or(answer)
}

/// The same for a new connection.
pub(super) fn audit(database: &Path) -> Result<u64, String> {
    audit_by(&mut SqliteShell::open(database))
        .map_err(|why| format!("{}: {why}", database.display()))
}
