# A witness on the hosts of containers.sh and network.sh, by the lines of docs/guide/two-hosts.md.
# shellcheck shell=bash

# Makes a host with the package the witness of a server's folder: add_witness HOST SERVER FOLDER [FLAG_OF_THE_TOKEN...]
add_witness() {
  on "$2" pickbox token create --witness --folder "${@:3}" 2>/dev/null | on "$1" pickbox setup --witness --token-file -
}

# The units of the witnesses that start at boot: witness_units HOST
witness_units() { on "$1" find /etc/systemd/system/multi-user.target.wants -name 'pickbox-witness@*' -printf '%f\n'; }
