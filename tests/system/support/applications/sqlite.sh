# SQLite with uploads, for cut-costs. The service is the sqlite3 shell, which reads requests from a pipe. Each transaction
# rewrites a random row and adds one, and every hundredth follows an upload of 50 kB.
# shellcheck shell=bash disable=SC2154,SC2034

account=www-data
service=(sh -c "cd $directory && exec sqlite3 -bail -cmd '.timeout 60000' -cmd 'PRAGMA journal_mode' app.db <>/run/requests >/run/replies")
rows=$((megabytes * 1000))

create_data() {
  as_user $account "$1" mkdir "$directory/uploads"
  as_user $account "$1" sqlite3 "$directory/app.db" "CREATE TABLE edits (time);
    CREATE TABLE pages AS SELECT randomblob(1000) AS body FROM generate_series(1, $rows);
    PRAGMA journal_mode = $journal_mode"
}

prepare_host() { as_user $account "$1" mkfifo /run/requests; }

answers() { on "$1" test -s /run/replies; }

start_load() {
  # shellcheck disable=SC2016 # Perl expands them
  launch "$1" load setpriv --reuid $account perl -e '
    ($rows, $rate) = @ARGV;
    open STDOUT, ">", "/run/requests" or die $!;
    $| = 1;
    while (++$count) {
      print "SELECT 1 WHERE writefile(\x27uploads/$count\x27, randomblob(50000)) = 0;\n" if $count % 100 == 0;
      printf "BEGIN IMMEDIATE; UPDATE pages SET body = randomblob(1000) WHERE rowid = %d; ", 1 + rand $rows;
      print "INSERT INTO edits VALUES ((julianday() - 2440587.5) * 86400); COMMIT; SELECT 1;\n";
      select undef, undef, undef, 1 / $rate if $rate;
    }' "$rows" "${RATE:-0}"
}

commits() { on "$1" grep -c '' /run/replies; }

sql() { as_user $account "$1" sqlite3 -cmd '.timeout 60000' "$directory/app.db" "$2"; }

is_sound() { [[ $(sql "$1" 'PRAGMA integrity_check') == ok ]]; }

last_commit_time() { sql "$1" 'SELECT max(time) FROM edits'; }
