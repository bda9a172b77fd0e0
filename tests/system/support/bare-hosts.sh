# Hosts without an init system, for network.sh, in a script that `apart` runs. They share the programs of this machine and
# boot at once. Each has its own namespaces, control group and boot id, and a disk at /srv.
# shellcheck shell=bash disable=SC2154

: "${work:?apart sets it}" "${cgroup:?apart sets it}"
declare -A keeper   # the parent of each host's first process
declare -A init     # that process; with it all others end
declare -A image    # the file behind each host's disk
declare -A cpus     # the processors of a host, if it may not use all
declare -A v1_group # a further control group for HOST/NAME of `launch`

# From here on, changes to /etc and /usr/local/bin reach all hosts, but not this machine.
make_system() {
  local directory
  mount --mkdir -t tmpfs -o size=80% tmpfs "$work/memory"
  mount -t tmpfs tmpfs /run
  for directory in /etc /usr/local/bin; do
    mkdir -p /run/{upper,scratch}$directory
    mount -t overlay -o "lowerdir=$directory,upperdir=/run/upper$directory,workdir=/run/scratch$directory" overlay $directory
  done
  rm -rf /etc/pickbox /etc/resolv.conf
  echo 'nameserver 127.0.0.1' >/etc/resolv.conf
}

new_boot_id() { cat /proc/sys/kernel/random/uuid >"$work/$1.boot-id"; }

# new_host HOST FILE_SYSTEM SIZE DIRECTORY_OF_THE_IMAGE
new_host() {
  image[$1]=$4/$1.img
  truncate -s "$3" "${image[$1]}"
  case $2 in
    # Otherwise the kernel would write these in the background, during a measurement.
    ext4) mkfs.ext4 -q -E lazy_itable_init=0,lazy_journal_init=0 "${image[$1]}" ;;
    xfs | btrfs) "mkfs.$2" -q "${image[$1]}" >/dev/null ;;
  esac
  new_boot_id "$1"
}

join_group() {
  mkdir -p "$cgroup/$1"
  echo "$BASHPID" >"$cgroup/$1/cgroup.procs"
  [[ ! ${v1_group[$1]-} ]] || echo "$BASHPID" >"${v1_group[$1]}/cgroup.procs"
}

power_on() {
  (
    join_group "$1"
    # shellcheck disable=SC2016 # the inner shell expands them
    exec nsenter "--net=/run/netns/$switch$1" unshare --cgroup --ipc --uts --pid --mount-proc --kill-child bash -ec '
      echo "$0" >/proc/sys/kernel/hostname
      mount --bind "$2" /proc/sys/kernel/random/boot_id
      mount -o loop "$1" /srv
      umount --lazy /sys/fs/cgroup
      mount -t cgroup2 cgroup2 /sys/fs/cgroup
      for directory in /run /tmp /dev/shm /var/lib; do mount -t tmpfs tmpfs $directory; done
      touch /run/booted
      sleep infinity & wait' "$1" "${image[$1]}" "$work/$1.boot-id"
  ) >>"$work/$1.console" 2>&1 &
  keeper[$1]=$!
  disown
}

has_booted() {
  [[ -d /proc/${keeper[$1]} ]] || fail "$1 does not start: $(tail -n 3 "$work/$1.console")"
  init[$1]=$(pgrep -P "${keeper[$1]}") && on "$1" test -e /run/booted 2>/dev/null
}

await_boot() { within 120 has_booted "$1"; }

# Runs a command there: on HOST COMMAND...
on() {
  ${cpus[$1]:+taskset -c "${cpus[$1]}"} nsenter -t "${init[$1]}" -a \
    env -i PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin LC_ALL=C.UTF-8 "${@:2}"
}

# Starts a command there, with a control group and a log of its own: launch HOST NAME COMMAND...
launch() {
  echo "=== started at $(date +%T.%3N)" >>"$work/$1.$2.log"
  (join_group "$1/$2" && on "$1" "${@:3}" || echo "=== exit code $?") >>"$work/$1.$2.log" 2>&1 &
  disown
}

disk_of() { losetup --noheadings --output NAME --associated "${image[$1]}"; }

is_off() { grep -qx 'populated 0' "$cgroup/$1/cgroup.events" && [[ ! $(disk_of "$1") ]]; }

# No process of a host may live to see another one die, or its disk fail.
halt() {
  echo 1 >"$cgroup/$1/cgroup.freeze"
  within 120 grep -qx 'frozen 1' "$cgroup/$1/cgroup.events"
}

# Kills all processes of a host. Its disk keeps all that they have written.
crash() {
  halt "$1"
  echo 1 >"$cgroup/$1/cgroup.kill"
  within 120 is_off "$1"
  find "$cgroup/$1" -type d -delete
  unset "init[$1]"
}

power_cut() {
  halt "$1"
  on "$1" sh -s /srv <tests/system/support/cut-power
  crash "$1"
  new_boot_id "$1"
}

end_all() { kill -KILL "${init[@]}" 2>/dev/null || true; }
