# PostgreSQL with payments into accounts, checkpoints, new WAL segments, and a table that is rewritten into new files.
# shellcheck shell=bash disable=SC2154,SC2034

. tests/system/support/postgres.sh

account=postgres
service=("${postgres_server[@]}" -D "$directory")

create_data() { create_postgres "$1" "$directory"; }

answers() { postgres_answers "$1"; }

initialise() {
  sql "$1" 'CREATE TABLE payments (id bigint PRIMARY KEY, note text);
    CREATE TABLE accounts (id int PRIMARY KEY, balance bigint);
    CREATE INDEX ON accounts (balance);
    INSERT INTO accounts SELECT generate_series(0, 9999), 0'
}

write() {
  sql "$1" "INSERT INTO payments VALUES ($2, repeat(md5('$2'), 30));
    UPDATE accounts SET balance = balance + $2 WHERE id = $(($2 * 7919 % 10000))" || return
  acknowledge "$2"
  (($2 % 7)) || sql "$1" CHECKPOINT
  (($2 % 23)) || sql "$1" 'VACUUM FULL accounts'
  (($2 % 41)) || sql "$1" 'SELECT pg_switch_wal()'
}

stored_on() { sql "$1" 'SELECT id FROM payments WHERE note = repeat(md5(id::text), 30)'; }

check() {
  check_postgres "$1"
  [[ $(sql "$1" 'SELECT sum(balance) = (SELECT sum(id) FROM payments) FROM accounts') == t ]] ||
    fail "the balances differ from the payments"
}
