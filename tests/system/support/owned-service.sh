# An application under `pickbox own` on three bare hosts. Its file in support/applications defines:
#
#   account, service     the user and the command (an array) of the service
#   create_data HOST     fills $directory before the first start
#   answers HOST         whether it serves
#
# It may add to `own_flags`, and replace `prepare_host` and `initialise`.
# shellcheck shell=bash disable=SC2154,SC2034

. tests/system/support/steps.sh
. tests/system/support/bare-hosts.sh
. tests/system/support/network.sh

hosts=(host1 host2 host3)
folder=/srv/shared
directory=$folder/app
own_flags=(--ttl "${TTL:-5}s")
without_readers=("${hosts[@]}")
patience_s=240

address() { echo "10.0.0.${1#host}"; }

# Runs after each boot.
prepare_host() { :; }

# Runs when the service answers for the first time.
initialise() { :; }

# The account may exist on this machine. Its home becomes /tmp, so that its real one is left alone.
add_account() {
  id "$1" &>/dev/null || useradd --system --user-group "$1"
  sed -i -E "/^$1:/s,[^:]*(:[^:]*)$,/tmp\\1," /etc/passwd
}

# as_user USER HOST COMMAND...
as_user() { on "$2" setpriv --reuid "$1" --regid "$1" --clear-groups "${@:3}"; }

# The history would otherwise borrow all free space of the disks, which may be in memory.
start_daemon() {
  launch "$1" daemon pickboxd --host "$(address "$1")" --port 8001 --data-dir $folder --dashboard-port 0 \
    --history-size 256M --log-level "${LOG_LEVEL:-info}" "${@:2}"
}

daemon_of() { pgrep --oldest --ns "${init[$1]}" --nslist pid -x pickboxd; }

# The loop stands for the Restart=always of a unit.
start_supervisor() {
  local flags=("${own_flags[@]}")
  if [[ " ${without_readers[*]} " == *" $1 "* ]]; then flags+=(--no-readers); fi
  prepare_host "$1"
  within "$patience_s" status_has "$1" .is_live
  # shellcheck disable=SC2016 # the inner shell expands them
  launch "$1" own sh -c 'while :; do "$@"; echo "=== exit code $? at $(date +%T)"; sleep 2; done' - \
    pickbox own $directory "${flags[@]}" -- \
    setpriv --reuid "$account" --regid "$account" --clear-groups env HOME=/tmp "USER=$account" "${service[@]}"
}

# Evaluates a jq expression on the status that was fetched last.
from_status() { jq -r "def app: .writers[0]; def turn: app.service.turns[-1]; $1" "$work/status.json"; }

# Fetches the status: status_has HOST JQ_EXPRESSION. The exit code of `status` only says whether there is a problem.
status_has() {
  on "$1" pickbox status --json >"$work/status.json" 2>"$work/status.log" || true
  [[ $(from_status "$2") == true ]]
}

# Waits until the service runs with two standbys. Sets `writer`, and `standby` to one of them.
settle() {
  within "$patience_s" status_has "$writer" 'app | .state == "running" and (.standbys | length) == 2'
  writer=$(from_status app.writer)
  standby=$(from_status 'app.standbys[0]')
  within "$patience_s" answers "$writer"
}

try_flush() { on "$writer" pickbox flush --timeout "${patience_s}s" $directory >"$work/flush.log" 2>&1; }

flush() { try_flush || fail "$(<"$work/flush.log")"; }

# Starts the hosts, their cluster, and the service on host1.
start_service() {
  local host
  install "$PICKBOX" /usr/local/bin/pickbox
  ln -f /usr/local/bin/pickbox{,d}
  add_account "$account"
  network
  start "${hosts[@]}"
  writer=host1
  on host1 install -d -o "$account" -g "$account" -m 750 $directory
  create_data host1 >"$work/create.log"
  start_daemon host1 --bootstrap
  within "$patience_s" status_has host1 '.role == "leader"'
  for host in host2 host3; do
    on host1 pickbox token create 2>>"$work/create.log" | on $host install -m 600 /dev/stdin /run/token
    start_daemon $host --token-file /run/token
  done
  within "$patience_s" status_has host1 '[.members[] | select(.role == "voter")] | length == 3'
  flush
  start_supervisor host1
  within "$patience_s" answers host1
  initialise host1 >>"$work/create.log"
  for host in host2 host3; do start_supervisor $host; done
  settle
}

# Whether a turn after the given one has come to an `outcome`: "serves" or "failed". Sets `writer`.
is_taken_over() {
  local host
  outcome=failed
  status_has "$standby" "any(app.service.turns[]; .token > $1 and .end != null and .end != \"lost\")" && return
  host=$(from_status "turn | select(.token > $1) | .node")
  [[ $host && $host != "$writer" ]] && answers "$host" || return
  writer=$host outcome=serves
}

# await_takeover TOKEN_OF_THE_FORMER_TURN
await_takeover() {
  # Asking before the lock can have expired would only cost processor time.
  sleep $((${TTL:-5} * 3 / 4))
  within "$patience_s" is_taken_over "$1"
}
