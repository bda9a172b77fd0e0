# PostgreSQL under two clients of pgbench, for cut-costs and ageing.
# shellcheck shell=bash disable=SC2154,SC2034

. tests/system/support/postgres.sh

account=postgres
service=("${postgres_server[@]}" -D "$directory")
pgbench=(env PGDATABASE=postgres "$postgres_bin/pgbench" "${postgres_login[@]}")

# One unit of the scale takes 15 MB. The settings keep the import from leaving as much again in the WAL.
create_data() {
  local control=(as_user postgres "$1" "$postgres_bin/pg_ctl" -D "$directory" --timeout "$patience_s")
  create_postgres "$1" "$directory"
  "${control[@]}" start -o '-h 127.0.0.1 -k /tmp -c wal_level=minimal -c max_wal_senders=0'
  on "$1" "${pgbench[@]}" --initialize --quiet --scale $(((megabytes + 7) / 15)) 2>&1
  "${control[@]}" stop
}

answers() { postgres_answers "$1"; }

start_load() { launch "$1" load "${pgbench[@]}" --no-vacuum --client 2 --time 86400 ${RATE:+--rate "$RATE"}; }

write_files() { sql "$1" CHECKPOINT >/dev/null; }

# A checkpoint, a quiet minute and a kept cut.
interlude() {
  sql "$1" CHECKPOINT >/dev/null
  echo 1 >"$cgroup/$1/load/cgroup.kill"
  sleep 60
  on "$1" bash -c 'exec 3<>/dev/tcp/127.0.0.1/9001 && echo SNAPSHOT KEEP-CUTS >&3 && head -n 1 <&3' | grep -q ^OK
  : >"$work/$1.load.log"
  rmdir "$cgroup/$1/load"
  start_load "$1"
}

commits() { sql "$1" 'SELECT count(*) FROM pgbench_history'; }

is_sound() {
  [[ $(sql "$1" 'SELECT sum(abalance) = (SELECT coalesce(sum(delta), 0) FROM pgbench_history) FROM pgbench_accounts') == t ]]
}

last_commit_time() { sql "$1" 'SELECT extract(epoch FROM max(mtime)::timestamptz) FROM pgbench_history'; }
