# What happens to the site of tests/system/wordpress in a month. Each event begins on a cluster that is well, with `writer`
# and `standbys` set. It sets `safe_until` if the promises allow the loss of comments after that moment, and `may_mail` if
# the admin has to be told of it.
# shellcheck shell=bash disable=SC2154,SC2034

# The most that a crash may lose: docs/reference/failover.md.
crash_loses_ms=15000
upload_limit_mb=2
admin_home=/root

# The admin's work

# The limit for uploads is raised in two programs, and a further file appears.
event_setting() {
  upload_limit_mb=$((upload_limit_mb + 1))
  run "$writer" "echo 'client_max_body_size ${upload_limit_mb}m;' >/etc/nginx/conf.d/uploads.conf &&
    echo 'upload_max_filesize = ${upload_limit_mb}M' >/etc/php/8.2/fpm/conf.d/uploads-$day.ini && systemctl reload nginx php8.2-fpm"
  within 30 status_says 'settings of the service'
  if is_well; then fail "the status is OK although the settings differ"; fi
  follow 'Changing a setting' "$writer" "${standbys[@]}"
}

# The timer starts this unit on each host.
event_certificate() {
  local host former=$serial
  for host in "${webs[@]}"; do run "$host" 'systemctl start certbot.service'; done
  within 20 has_new_serial "$former"
  serial=$(served_serial)
}

has_new_serial() { [[ $(served_serial) != "$1" ]]; }

event_plugins() { update_plugins; }

event_packages() {
  local host
  for host in "${standbys[@]}"; do run "$host" 'dpkg -i /opt/updates/*.deb'; done
  follow "Updating Debian's packages" "$writer" "${standbys[0]}"
  run "$writer" 'dpkg -i /opt/updates/*.deb'
}

# Runs a line of the page's crontab on all hosts at once, as cron would on the day of the event: run_cron WORD
run_cron() {
  local account command host job jobs=()
  read -r _ _ _ _ _ account command < <(on "$writer" grep -F "$1" /etc/cron.d/wordpress)
  command="date() { command date -d '+$day days' \"\$@\"; }; ${command//\\%/%}"
  for host in "${webs[@]}"; do
    on "$host" runuser -u "$account" -- sh -c "$command" &>"$work/cron-$host" &
    jobs+=($!)
  done
  for job in "${jobs[@]}"; do wait "$job" || fail "the job failed on a host: $(cat "$work"/cron-web?)"; done
}

event_wp_cron() {
  run "$writer" "cd $html && runuser -u www-data -- php -r 'require \"wp-load.php\"; wp_schedule_single_event(time(), \"note_day\", [$day]);'"
  # The cron of each host starts the job at the next full minute.
  within 90 on "$writer" test -s "$html/wp-content/uploads/day-$day"
  fetch service "$site/wp-content/uploads/day-$day" -o "$work/day"
  [[ $(<"$work/day") == "www-data on $writer" ]] || fail "the scheduled event was run by: $(<"$work/day")"
  run "$writer" "runuser -u www-data -- pickbox sync $html/wp-content/uploads"
}

event_dump() {
  local dumps
  rm -f "$work"/web?/var/backups/wordpress-*.sql
  run_cron mariadb-dump
  dumps=("$work"/web?/var/backups/wordpress-*.sql)
  [[ ${#dumps[@]} == 1 && ${dumps[0]} == "$work/$writer"/* ]] || fail "the dumps are: ${dumps[*]}"
  grep -q '^-- Dump completed' "${dumps[0]}" || fail "the dump is incomplete"
  [[ $(stat -c %a "${dumps[0]}") == 600 ]] || fail "other accounts can read the dump"
}

# The database is down for longer than a check may fail.
event_maintenance() {
  local start
  start=$(on "$writer" systemctl show -P InvocationID nginx)
  follow 'Starting maintenance' "$writer"
  run "$writer" 'systemctl stop mariadb.socket mariadb && sleep 35'
  status_says maintenance || fail "the status does not show the maintenance"
  [[ $(on "$writer" systemctl is-active mariadb || true) == inactive ]] || fail "MariaDB was started during the maintenance"
  run "$writer" 'systemctl start mariadb'
  follow 'Ending maintenance' "$writer"
  [[ $(on "$writer" systemctl show -P InvocationID nginx) == "$start" ]] || fail "the site was restarted or moved"
}

# The update adds a table and a file, and deletes all comments. The certificate is renewed before the admin notices.
event_bad_update() {
  safe_until=$(now_ms)
  follow 'Before an update' "$writer"
  run "$writer" "echo '<?php echo \"bad\";' >$html/bad.php && mariadb wordpress -e 'CREATE TABLE bad (id INT); DELETE FROM wp_comments'"
  event_certificate
  follow 'Undoing an update' "$writer" "${standbys[@]}"
  shows service "$site/" '</html>' || fail "the site does not answer when the restore has ended"
  within 120 is_settled
  run "$writer" "test ! -e $html/bad.php && mariadb wordpress -e 'CREATE TABLE bad (id INT); DROP TABLE bad' && mariadb-dump wordpress >/dev/null"
  # All days of this month have the same date.
  run "$writer" "pickbox snapshot delete before-\$(date +%F)"
}

# The writer takes a post after it has been cut off.
event_lost_writes() {
  local former=$writer
  note_crash
  unplug "$former"
  run "$former" "mariadb wordpress -e \"INSERT INTO wp_options (option_name, option_value) VALUES ('late-$day', 'post')\" &&
    echo late >$html/wp-content/uploads/late-$day"
  await_takeover
  plug_in "$former"
  within 120 status_says 'export wordpress --lost'
  follow 'Getting lost writes' "$writer" "$writer" "$former"
  on "$former" grep -q "late-$day" "$admin_home/lost.sql" || fail "the second database lacks the lost post"
  on "$former" test -s "/var/lib/lost/var-www-html/wp-content/uploads/late-$day" || fail "the export lacks the lost upload"
  accept_loss "$former"
}

event_replaced_host() {
  local dead=${standbys[0]}
  may_mail=yes
  remake_host "$dead"
  follow 'Add or replace a host' "$writer" "$dead"
  run "$writer" "pickbox service move wordpress $dead"
}

event_backup() {
  local host
  safe_until=$(now_ms)
  may_mail=yes
  follow 'Taking a backup' "$writer"
  rm -rf "$work/vault"
  mv "$work/$writer$admin_home/backup" "$work/vault"
  for host in "${webs[@]}"; do destroy_host "$host"; done
  for host in "${witness[@]}"; do cut_power "$host"; done
  for host in "${webs[@]}"; do make_host "$host"; done
  cp -a "$work/vault" "$work/web1$admin_home/backup"
  follow 'Restoring on new hosts'
  rm -r "$work/web1$admin_home/backup"
  add_standbys
  # The test mail of the last `host apply` has rightly said that a third vote was missing. No all-clear follows a test mail.
  if ((${#witness[@]})); then
    within 300 is_settled
    run web2 'pickbox hook run mail'
  fi
}

# Faults

note_crash() {
  safe_until=$(($(now_ms) - crash_loses_ms))
  may_mail=yes
}

# Waits until another host than the writer serves the site.
await_takeover() {
  within 120 eval "! has_address $writer"
  within 240 is_served_since "$(now_ms)"
  has_taken_over=yes
}

# The former writer learns what it has lost only when it has caught up: accept_loss HOST
accept_loss() {
  within 300 is_settled
  follow 'Accepting the loss' "$writer" "$writer" "$1"
}

# A kernel without power keeps no address, and answers nothing.
cut_power() {
  unplug "$1"
  power_cut "$1"
  ip -n "$switch$1" address flush to 10.0.0.100
}

event_power_cut() {
  local former=$writer
  note_crash
  cut_power "$former"
  await_takeover
  plug_in "$former"
  start "$former"
  accept_loss "$former"
}

event_partition() {
  local former=$writer
  note_crash
  unplug "$former"
  await_takeover
  plug_in "$former"
  accept_loss "$former"
}

event_reboot() {
  shut_down "$writer"
  within 240 is_served_since "$(now_ms)"
  start "$writer"
}

# The days of this month are a minute apart, and three failures in half an hour are rightly a problem that lasts. So
# before a third, the service is stopped and started, which makes the cluster forget the others as a day would.
forget_earlier_failures() {
  local former=$writer
  (($(jq '.writers[0].service.failures_ms | length' "$work/status.json") >= 2)) || return 0
  run "$writer" 'pickbox service stop wordpress && pickbox service start wordpress'
  within 120 is_settled
  [[ $writer == "$former" ]] || fail "the site has moved from $former to $writer"
  within 60 is_served_since "$(now_ms)"
}

event_hung_database() {
  may_mail=yes
  forget_earlier_failures
  on "$writer" pkill -STOP -x mariadbd
  within 240 is_served_since "$(now_ms)"
  within 300 is_settled
  # A database that hangs twice has marked its host.
  run "$writer" 'pickbox service start wordpress'
}

# A log takes whatever becomes free.
event_full_disk() {
  local log=$work/$writer/srv/log filler
  may_mail=yes
  forget_earlier_failures
  fallocate -l "$(($(df --output=avail -B1 "${log%/*}" | tail -n 1) - 1000000))" "$log"
  (trap - EXIT && until [[ -e $work/stop || -e $work/freed ]]; do cat /dev/zero >>"$log" 2>/dev/null || sleep 0.1; done) &
  filler=$!
  await_takeover
  touch "$work/freed"
  wait $filler
  rm "$log" "$work/freed"
  within 300 is_settled
  run "$writer" 'pickbox service start wordpress'
}
