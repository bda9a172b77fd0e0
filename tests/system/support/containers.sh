# Hosts with a real systemd, in Debians of their own below the directory $work: for scripts that try the package.
# shellcheck shell=bash

[[ $(id -u) -eq 0 ]] || { echo "$0: only root can start a system in a container" >&2; exit 1; }

# shellcheck source=tests/system/support/steps.sh
. "$(dirname "$(realpath "${BASH_SOURCE[0]}")")/steps.sh"

: "${work:?the script that sources this file sets it}"
declare -A nspawn   # the process that runs each host

# Each host gets a control group below these, one for each hierarchy that systemd uses. In a common group, units of the
# same name would count the processes of the other hosts as their own.
cgroups=()
while IFS=: read -r _ controllers path; do
  case $controllers in
    name=systemd) hierarchy=/sys/fs/cgroup/systemd ;;
    '') hierarchy=$(findmnt --first-only --noheadings --types cgroup2 --output TARGET) || continue ;;
    *) continue ;;
  esac
  cgroups+=("$hierarchy${path%/}/pbx$$")
done </proc/self/cgroup
unset controllers path hierarchy

# The first process of a host; with it all others end.
init() { pgrep -P "${nspawn[$1]}" -x systemd; }

end_all() {
  local host
  for host in "${!nspawn[@]}"; do
    if kill -KILL "$(init "$host")"; then wait "${nspawn[$host]}" || true; fi
  done
  find "${cgroups[@]}" -type d -delete 2>/dev/null || true
}
trap end_all EXIT

# Debian as it comes: the mirror and the release are those of this machine. EXTRA_PACKAGES adds some, separated by commas.
base() {
  local base=$work/base release mirror
  [[ -e $base.done ]] && return
  # shellcheck source=/dev/null
  release=$(. /etc/os-release && echo "$VERSION_CODENAME")
  # shellcheck disable=SC2016 # apt fills these in
  mirror=${MIRROR:-$(apt-get indextargets --format '$(REPO_URI) $(RELEASE) $(COMPONENT)' 'Created-By: Packages' |
    awk -v release="$release" '$2 == release && $3 == "main" && !found++ { print $1 }')}
  rm -rf "$base"
  debootstrap --variant=minbase --include="dbus,systemd,systemd-sysv${EXTRA_PACKAGES:+,$EXTRA_PACKAGES}" \
    "$release" "$base" "$mirror" >"$base.log" ||
    { tail "$base.log" >&2; exit 1; }
  # What is fetched stays out of the copies.
  rm -rf "$base"/var/cache/apt/archives/*.deb
  touch "$base.done"
}

# Adds packages to the base, and disables some of their units: install_programs 'UNIT...' PACKAGE...
install_programs() {
  [[ $work/programs.done -nt $work/base.done ]] && return
  # No service may start in the chroot, which has the network of this machine.
  printf '#!/bin/sh\nexit 101\n' >"$work/base/usr/sbin/policy-rc.d"
  chmod +x "$work/base/usr/sbin/policy-rc.d"
  DEBIAN_FRONTEND=noninteractive chroot "$work/base" sh -ec "
    apt-get update
    apt-get install -y --no-install-recommends ${*:2}
    apt-get clean
    systemctl disable $1 apt-daily.timer apt-daily-upgrade.timer
    rm /usr/sbin/policy-rc.d" >"$work/programs.log" 2>&1 || { tail "$work/programs.log" >&2; fail "the programs are not installed"; }
  touch "$work/programs.done"
}

# Hosts are directories; all steps name theirs, so that there can be several. HOST has no network but its own loopback,
# unless NETWORK is another option of systemd-nspawn(1).
new_host() {
  rm -rf "${work:?}/$1"
  cp -a --reflink=auto "$work/base" "$work/$1"
  echo "$1" >"$work/$1/etc/hostname"
}

# Like new_host, but quicker: /usr/lib and /usr/share have hard links to the base's files. dpkg replaces a file and never
# changes it in place. A test that edits a file there needs new_host.
new_linked_host() {
  rm -rf "${work:?}/$1"
  mkdir "$work/$1"
  tar -C "$work/base" --numeric-owner --exclude=./usr/{lib,share} -c . | tar -C "$work/$1" --numeric-owner -x
  cp -al "$work"/base/usr/{lib,share} "$work/$1/usr/"
  echo "$1" >"$work/$1/etc/hostname"
}

# By default systemd-nspawn filters the calls of Landlock and fanotify, and the daemon would run without them.
run_host() {
  local group
  for group in "${cgroups[@]/%//$1}"; do
    # A group whose last boot has enabled controllers for its children takes no process.
    [[ ! -d $group ]] || find "$group" -type d -delete
    mkdir -p "$group"
    echo "$BASHPID" >"$group/cgroup.procs"
  done
  exec systemd-nspawn -q -D "$work/$1" -M "$1" --register=no --keep-unit --console=pipe --link-journal=no \
    --capability=CAP_NET_ADMIN \
    --system-call-filter='landlock_create_ruleset landlock_add_rule landlock_restrict_self fanotify_init fanotify_mark' \
    "${NETWORK:---private-network}" -b
}

power_on() {
  run_host "$1" >"$work/$1.console" 2>&1 </dev/null &
  nspawn[$1]=$!
}

boot() {
  power_on "$1"
  await_boot "$1"
}

await_boot() {
  for _ in {1..600}; do
    [[ $(on "$1" systemctl is-system-running 2>/dev/null) =~ running|degraded ]] && return
    sleep 0.2
  done
  tail "$work/$1.console" >&2
  fail "$1 does not start"
}

# Runs a command there: on HOST COMMAND...
on() {
  local host=$1 pid
  shift
  pid=$(init "$host") || return
  nsenter -t "$pid" -a env -i PATH=/usr/sbin:/usr/bin:/sbin:/bin DEBIAN_FRONTEND=noninteractive LC_ALL=C.UTF-8 "$@"
}

# Shuts hosts down, all at once.
shut_down() {
  local host
  for host; do on "$host" systemctl poweroff; done
  for host; do
    wait "${nspawn[$host]}" || true
    unset "nspawn[$host]"
  done
}

power_cut() {
  kill -KILL "$(init "$1")"
  wait "${nspawn[$1]}" || true
  unset "nspawn[$1]"
}

# Whether a unit is enabled or active: is HOST enabled UNIT disabled
is() {
  local found
  found=$(on "$1" systemctl "is-$2" "$3" || true)
  [[ $found == "$4" ]] || fail "$3 is $found, not $4"
}

install_package() {
  cp "$2" "$work/$1/pickbox.deb"
  on "$1" dpkg -i /pickbox.deb >"$work/dpkg.log" 2>&1 || { cat "$work/dpkg.log" >&2; fail "it is not installed"; }
}
