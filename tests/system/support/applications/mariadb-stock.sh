# MariaDB with its default settings, which adds one row a second, for cut-costs.
# shellcheck shell=bash disable=SC2154,SC2034

. tests/system/support/applications/mariadb.sh

innodb_flags=(--no-defaults "--datadir=$directory")
service=(mariadbd "${innodb_flags[@]}" --skip-networking --socket=/tmp/mariadb.sock --pid-file=/tmp/mariadb.pid)

initialise() { sql "$1" 'CREATE DATABASE site; CREATE TABLE site.visits (id serial PRIMARY KEY, time double)'; }

start_load() {
  # shellcheck disable=SC2016 # the inner shell expands it
  launch "$1" load sh -c 'while echo "INSERT INTO site.visits (time) VALUES (unix_timestamp(now(6)));"; do sleep 1; done | "$@"' - \
    mariadb "${login[@]}" --batch
}

commits() { sql "$1" 'SELECT count(*) FROM site.visits'; }

is_sound() { [[ $(sql "$1" 'SELECT count(*) = max(id) FROM site.visits') == 1 ]]; }

last_commit_time() { sql "$1" 'SELECT max(time) FROM site.visits'; }
