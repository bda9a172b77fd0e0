# What the Debian package and the rpm do on a host. Their scripts get this text in place of the line #STEPS#.
# The rpm would expand a percent sign as a macro.
# shellcheck shell=sh

create_user_and_folder() {
  systemd-sysusers pickbox.conf
  # What is there keeps its owner and mode.
  if [ ! -e /var/lib/pickbox ]; then
    install -d -m 755 -o pickbox -g pickbox /var/lib/pickbox /var/lib/pickbox/folder
  fi
}

# This runs before an upgrade, with the former programs. The new daemon replicates nothing below level 12, so it would
# end a running service. And it does not know the supervisors of releases before 0.7.0.
refuse_beside_old_services() {
  for process in $(supervisors); do
    # Root runs no program that another account may have chosen.
    program=pickbox
    if grep -qs '^Uid:[[:space:]]0[[:space:]]' "$process/status"; then program=$process/exe; fi
    case $("$program" --version 2>/dev/null) in
      'pickbox 0.'[1-6].*) refuse_upgrade "a service runs under a \`pickbox own\` from before 0.7.0" ;;
    esac
    if folder_statuses | grep -Eq '"level": *([0-9]|1[01])[^0-9]'; then
      refuse_upgrade "a service runs, and the cluster still has the format of a release before 0.7.0"
    fi
  done
}

# The directories in /proc of the processes of `pickbox own`, without those in containers.
supervisors() {
  grep -lszx own /proc/[0-9]*/cmdline | while read -r command_line; do
    process=$(dirname "$command_line")
    if grep -qsx pickbox "$process/comm" && [ "$(readlink "$process/ns/pid")" = "$(readlink /proc/self/ns/pid)" ]; then
      echo "$process"
    fi
  done
}

folder_statuses() {
  timeout 20 pickbox status --json 2>/dev/null || true
  sed -n 's/^data-dir *= *"\(.*\)"$/\1/p' /etc/pickbox/*.toml 2>/dev/null | while read -r folder; do
    timeout 20 pickbox status --json --folder "$folder" 2>/dev/null || true
  done
}

refuse_upgrade() {
  cat >&2 <<END
pickbox: nothing was installed, because $1.
Stop the services on each host, the standbys first: systemctl stop 'pickbox-own@*'
Then install this package on all hosts, run \`pickbox finish-upgrade\` for each folder, and start those units again.
See "From a release before 0.7.0" in docs/reference/upgrading.md of the new version.
END
  exit 1
}

# All settings of inotify, in their order: those of the administrator still win.
raise_inotify_limits() {
  PATH=/usr/lib/systemd:/lib/systemd systemd-sysctl --prefix=/fs/inotify 2>/dev/null || true
}

# The argument of this function and the next is the program that controls services.
restart_running_services() {
  # A leader hands leadership over before it stops. A node that waits for others does not hold up the upgrade.
  timeout 60 "$1" try-restart pickboxd.service 'pickboxd@*.service' >/dev/null ||
    echo "pickbox: a host is not ready yet; see: systemctl status 'pickboxd*'" >&2
  timeout 60 "$1" try-restart 'pickbox-mirror@*.service' >/dev/null || true
  timeout 60 "$1" try-restart 'pickbox-witness@*.service' >/dev/null ||
    echo "pickbox: a witness is not ready yet; see: pickbox status" >&2
  "$1" try-restart pickbox-hooks.service >/dev/null || true
}

stop_services() {
  # These need the daemon for their last changes. An upgrade leaves them running.
  pickbox service withdraw || true
  "$1" stop 'pickbox-own@*.service' >/dev/null || true
  release_remaining_services
  # The runner comes before the nodes: its hooks would report the end of the nodes as a failure.
  "$1" stop pickbox-hooks.service >/dev/null || true
  "$1" stop pickboxd.service 'pickboxd@*.service' 'pickbox-mirror@*.service' >/dev/null || true
  name_witnesses >&2
  "$1" stop 'pickbox-witness@*.service' >/dev/null || true
  name_dependents >&2
}

# Their clusters are on other hosts, and lose a vote.
name_witnesses() {
  for link in /etc/systemd/system/multi-user.target.wants/pickbox-witness@*.service; do
    [ -L "$link" ] || continue
    echo "pickbox: ${link##*/} stops, so its cluster needs both servers until it has another witness."
  done
}

# Neither of these shows an error later: a service keeps reading its copy, and a job just does not run.
name_dependents() {
  if copies=$(timeout 60 pickbox hook copies 2>/dev/null) && [ -n "$copies" ]; then
    echo "pickbox: the copies of these hooks stay, but get no more changes:"
    cat <<END
$copies
END
  fi
  grep -rlsE '^([^#]*[[:space:]/;&|(])?pickbox[[:space:]]' /etc/cron* /var/spool/cron /etc/letsencrypt/renewal-hooks |
    sed 's/.*/pickbox: & runs pickbox, and will fail without it./'
}

# For the services that could not be withdrawn. Their mounts stay, and work without Pickbox.
release_remaining_services() {
  for settings in /etc/pickbox/own/*; do
    name=${settings##*/}
    link=/etc/systemd/system/multi-user.target.wants/pickbox-own@$name.service
    [ -L "$link" ] || [ -f "/etc/pickbox/services/$name.json" ] || continue
    rm -f "$link"
    echo "pickbox: $name is stopped on this host, and its data stays in $(sed -n 's/^DIRECTORY=//p' "$settings")." \
      "If it ran here last, and no other host runs it or stands by, run: systemctl enable --now $name" >&2
  done
  rm -f /etc/systemd/system/*.d/pickbox-own.conf /run/systemd/system.control/*.d/pickbox-own.conf
}
