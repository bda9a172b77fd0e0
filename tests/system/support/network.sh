# A private network for the hosts of containers.sh or bare-hosts.sh. The script that sources it sets the array `hosts`, and
# defines `address HOST`.
# shellcheck shell=bash disable=SC2154

switch=pbx$$   # a network namespace with a bridge; each host has one of its own on it

end_hosts() {
  end_all
  local name
  for name in "$switch" "${hosts[@]/#/$switch}"; do
    ip netns delete "$name" 2>/dev/null || true
  done
}
trap end_hosts EXIT

network() {
  local host
  ip netns add "$switch"
  ip -n "$switch" link add lan type bridge
  ip -n "$switch" link set lan up
  for host in "${hosts[@]}"; do
    ip netns add "$switch$host"
    ip -n "$switch" link add "to-$host" type veth peer name lan netns "$switch$host"
    ip -n "$switch" link set "to-$host" master lan up
    ip -n "$switch$host" addr add "$(address "$host")/24" dev lan
    ip -n "$switch$host" link set lan up
    ip -n "$switch$host" link set lo up
  done
}

# Boots hosts, all at once.
start() {
  local host
  for host; do NETWORK=--network-namespace-path=/run/netns/$switch$host power_on "$host"; done
  for host; do await_boot "$host"; done
}

unplug() { ip -n "$switch" link set "to-$1" nomaster; }

plug_in() { ip -n "$switch" link set "to-$1" master lan; }

# Sets a folder up on hosts that have the package: share 'HOST...' FOLDER FLAG...
share() {
  local host said=
  for host in $1; do
    if [[ $said ]]; then
      said=$(grep -o 'pickbox-join-1/[^ ]*' <<<"$said" | on "$host" pickbox setup "${@:2}" --token-file -)
    else
      said=$(on "$host" pickbox setup "${@:2}" --bootstrap)
    fi
  done
}
