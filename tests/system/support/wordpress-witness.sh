# The month of tests/system/wordpress on two servers and a witness: the third machine, and further events.
# shellcheck shell=bash disable=SC2154,SC2034

# The machine `small` has only the package.
make_witness() {
  new_host small
  chroot "$work/small" systemctl -q disable nginx php8.2-fpm mariadb mariadb.socket cron
  plug_in small
  start small
  install_package small "$package"
}

# admit_witness SERVER [FLAG_OF_THE_TOKEN...]
admit_witness() {
  add_witness small "$1" /srv/services "${@:2}" >>"$work/transcript" || fail "small has not become the witness"
}

witness_knows_nothing() {
  local state=$work/small/var/lib/pickbox-witnesses
  [[ -d $state ]] || fail "small has no witness"
  if grep -rlaE 'DB_PASSWORD|wp-config|wp-content' "$state"; then fail "the witness has names or contents of the site"; fi
}

is_missed() { ! on "$writer" pickbox status >"$work/status" 2>&1 && grep -qF "$1: " "$work/status"; }

# Takes a machine away by a command. The status must miss it, and the site must go on: take_away HOST COMMAND
take_away() {
  local starts
  starts=$(unit_starts)
  "$2" "$1"
  within 60 is_missed "$1"
  within 60 is_served_since "$(now_ms)"
  [[ $(unit_starts) == "$starts" ]] || fail "the site was restarted without $1"
}

event_witness_reboot() {
  take_away small shut_down
  start small
}

event_witness_power_cut() {
  may_mail=yes
  take_away small cut_power
  plug_in small
  start small
}

event_witness_partition() {
  may_mail=yes
  take_away small unplug
  plug_in small
}

event_replaced_witness() {
  may_mail=yes
  take_away small cut_power
  make_witness
  admit_witness "$writer" --node small
}

event_standby_reboot() {
  take_away "${standbys[0]}" shut_down
  start "${standbys[0]}"
}

event_standby_power_cut() {
  may_mail=yes
  take_away "${standbys[0]}" cut_power
  plug_in "${standbys[0]}"
  start "${standbys[0]}"
}

# A replacement ends with a move to the new machine, so the second one replaces the other server.
event_replaced_servers() {
  event_replaced_host
  within 300 is_settled
  within 120 is_well
  event_replaced_host
}

# The writer never returns.
event_lost_writer() {
  local dead=$writer
  note_crash
  destroy_host "$dead"
  await_takeover
  make_host "$dead"
  follow 'Add or replace a host' "${standbys[0]}" "$dead"
  # The test mail of `host apply` says OK, and must not pass for the all-clear that the other server owes.
  collect_mails
  rm -f "$work"/mails/*-"$dead".mail
}
