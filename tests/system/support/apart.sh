# What tests/system/applications and the benchmarks beside it do outside the namespaces of a run.
# shellcheck shell=bash disable=SC2154

usage_error() { echo "$0: $*" >&2; exit 64; }

# require_numbers VARIABLE...
require_numbers() {
  local name
  for name; do [[ ${!name} =~ ^[1-9][0-9]*$ ]] || usage_error "$name must be a number above 0"; done
}

# require_words VARIABLE ALLOWED...
require_words() {
  local word
  [[ ${!1// /} ]] || usage_error "$1 needs one of: ${*:2}"
  for word in ${!1}; do [[ " ${*:2} " == *" $word "* ]] || usage_error "$1 has '$word', which is none of: ${*:2}"; done
}

end_runs() {
  echo 1 >"$cgroups/cgroup.kill"
  within 60 find "$cgroups" -type d -delete 2>/dev/null
  [[ ! ${blkio_groups-} ]] || within 60 find "$blkio_groups" -type d -delete 2>/dev/null
}

# Installs what all runs need. They end with this script.
prepare_runs() {
  local top fs
  ((EUID == 0)) || { echo "skipped: only root can mount the disks of the hosts"; exit 0; }
  top=$(findmnt --first-only --noheadings --types cgroup2 --output TARGET) ||
    { echo "skipped: this kernel does not know cgroup2, or it is not mounted"; exit 0; }
  for fs in $FS; do scripts/setup "mkfs.$fs"; done
  scripts/setup ip jq losetup nsenter perl pgrep setpriv unshare
  cgroups=$top$(sed -n 's/^0:://p' /proc/self/cgroup)/pbx$$
  mkdir "$cgroups"
  trap end_runs EXIT
}

# Runs a script in namespaces of its own, whose end takes its processes, mounts and loop devices along: apart NAME COMMAND...
# It gets the control group $cgroup, and the directory $work, which is kept if it fails.
apart() {
  local -x work cgroup
  work=$(mktemp -d -p "${TMPDIR:-/var/tmp}" "pickbox-$1-XXXXXX") && cgroup=$(mktemp -d -p "$cgroups") || return
  # A group with processes could not pass a controller on.
  mkdir "$cgroup/script" || return
  if (echo "$BASHPID" >"$cgroup/script/cgroup.procs" && exec unshare --net --pid --mount-proc --kill-child "${@:2}" </dev/null); then
    rm -rf "$work"
  else
    rm -f "$work"/*.img
    echo "FAIL: $1: its logs are in $work" >&2
    return 1
  fi
}
