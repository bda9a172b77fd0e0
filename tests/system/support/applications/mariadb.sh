# MariaDB with io_uring, its default. Each transaction records a payment, and may add it to all rows of ten of forty tables.
# InnoDB writes their pages later, with O_DIRECT and asynchronously, so their bytes change after the times of their files.
# shellcheck shell=bash disable=SC2154,SC2034

account=mysql
tables=40 groups=4 rows=300
# Each fault has a client of its own, which updates each table once. A second update would repair a copy with old pages.
next_group=0
innodb_flags=(--no-defaults "--datadir=$directory")
# The default of 96 MiB would only make each cut slower.
innodb_flags+=(--innodb-log-file-size=4M)
# By default, hardly a page would be written before the shutdown.
innodb_flags+=(--innodb-max-dirty-pages-pct=0.001)
service=(mariadbd "${innodb_flags[@]}" --skip-networking --socket=/tmp/mariadb.sock --pid-file=/tmp/mariadb.pid)
login=(--no-defaults --socket=/tmp/mariadb.sock)
# What the server logs at its start, as a regular expression.
interface='io_uring|liburing'
faults+=(move)

sql() { on "$1" mariadb "${login[@]}" --batch --skip-column-names --execute "$2"; }

create_data() { as_user $account "$1" mariadb-install-db "${innodb_flags[@]}" --skip-test-db --skip-name-resolve 2>&1; }

answers() { sql "$1" 'SELECT 1' &>/dev/null; }

# The server silently falls back to another interface where the kernel refuses one.
check_interface() {
  local line
  line=$(grep -E 'InnoDB: (Using (io_uring|liburing|Linux native AIO)|Compressed tables use)' "$work/$1.own.log" | tail -n 1)
  [[ $line =~ $interface ]] || fail "MariaDB on $1 does not write with $interface: see $work/$1.own.log"
}

initialise() {
  local table statements='CREATE DATABASE bank; USE bank; CREATE TABLE payments (id bigint PRIMARY KEY, paid_group int);'
  check_interface "$1"
  for ((table = 0; table < tables; table++)); do
    statements+="CREATE TABLE accounts$table (id int PRIMARY KEY, balance bigint, note char(200))
      SELECT seq AS id, 0 AS balance, md5(seq) AS note FROM seq_1_to_$rows;"
  done
  sql "$1" "$statements"
}

write() {
  local table statements="USE bank; BEGIN; INSERT INTO payments VALUES ($2, $next_group);"
  for ((table = next_group; next_group < groups && table < tables; table += groups)); do
    statements+="UPDATE accounts$table SET balance = balance + $2;"
  done
  sql "$1" "$statements COMMIT" || return
  acknowledge "$2"
  # A commit would wait behind the queued pages, and a pause for that commit. So no cut would meet the queue.
  ((next_group++ >= groups)) || sleep 2
}

stored_on() { sql "$1" 'SELECT id FROM bank.payments'; }

# An old page has a valid checksum, so only the balances show it.
check() {
  local table wrong statements='USE bank;'
  check_interface "$1"
  for ((table = 0; table < tables; table++)); do
    statements+="SELECT concat($rows - count(*), ' rows of accounts$table') FROM accounts$table
      WHERE balance = (SELECT coalesce(sum(id), 0) FROM payments WHERE paid_group = $table % $groups) HAVING count(*) != $rows;"
  done
  wrong=$(sql "$1" "$statements")
  [[ ! $wrong ]] || fail "committed updates are missing in ${wrong//$'\n'/, }"
  wrong=$(on "$1" mariadb-check "${login[@]}" --silent --all-databases)
  [[ ! $wrong ]] || fail "mariadb-check: $wrong"
}
