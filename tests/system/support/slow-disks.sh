# Disks of bare hosts that take only so many writes a second from a service, like small cloud volumes. It needs the
# controller blkio of cgroup v1, or io of v2.
# shellcheck shell=bash disable=SC2154,SC2034

# Call it after prepare_runs, before the first run. Fails if there is no such controller.
prepare_slow_disks() {
  local top
  if top=$(findmnt --first-only --noheadings --types cgroup --options blkio --output TARGET); then
    export blkio_groups
    blkio_groups=$top$(sed -n 's/^[0-9]*:blkio://p' /proc/self/cgroup)/pbx$$
    mkdir "$blkio_groups"
    return
  fi
  # In v2, only the top group can both have processes and pass a controller on.
  top=$(findmnt --first-only --noheadings --types cgroup2 --output TARGET)
  echo +io >"$top/cgroup.subtree_control" && rmdir "$cgroups" || return
  cgroups=$top/pbx$$
  mkdir "$cgroups" && echo +io >"$cgroups/cgroup.subtree_control"
}

# Slows the service of a host until its next boot. Call it before the supervisor starts: limit_writes HOST WRITES_A_SECOND
# With the same limit for the daemon, which writes far more, a round would take minutes.
limit_writes() {
  local device pid
  device=$(stat -c %Hr:%Lr "$(disk_of "$1")")
  if [[ ${blkio_groups-} ]]; then
    v1_group[$1/own]=$(mktemp -d -p "$blkio_groups")
    echo "$device $2" >"${v1_group[$1/own]}/blkio.throttle.write_iops_device"
    return
  fi
  mkdir "$cgroup/$1/"{init,own}
  for pid in $(<"$cgroup/$1/cgroup.procs"); do echo "$pid" >"$cgroup/$1/init/cgroup.procs"; done
  echo +io | tee {"$cgroup","$cgroup/$1"}/cgroup.subtree_control >/dev/null
  echo "$device wiops=$2" >"$cgroup/$1/own/io.max"
}
