# Redis with an append-only file that is rewritten every few seconds.
# shellcheck shell=bash disable=SC2154,SC2034

account=redis
# With `everysec`, Redis may confirm a write that `kill -9` would lose.
service=(redis-server --bind 127.0.0.1 --dir "$directory" --appendonly yes --appendfsync always)

redis() { on "$1" redis-cli -e "${@:2}"; }

create_data() { :; }

answers() { redis "$1" PING &>/dev/null; }

write() {
  redis "$1" RPUSH notes "$2" >/dev/null || return
  acknowledge "$2"
  (($2 % 9)) || redis "$1" BGREWRITEAOF
}

stored_on() { redis "$1" LRANGE notes 0 -1; }

check() {
  [[ ! $(stored_on "$1" | sort | uniq -d) ]] || fail "a write was applied twice"
  # The checker opens the files for writing, so it gets a copy.
  on "$1" sh -ec "rm -rf /tmp/aof; cp -r $directory/appendonlydir /tmp/aof; redis-check-aof /tmp/aof/appendonly.aof.manifest"
}
