# Tries the --check of the page for tests/system/wordpress.
# shellcheck shell=bash disable=SC2154,SC2086

# The command of the page's --check, as it is printed: passes_check HOST
passes_check() { on "$1" sh -c "$(sed -n "s/^ *--check '\(.*\)'$/\1/p" "$page")" &>"$work/checked"; }

# The rest of these run on web1 while that is a plain server. The check must fail, also in maintenance: fails_check WITHOUT
fails_check() {
  if passes_check web1; then fail "the check passes without $1"; fi
  run web1 "echo '<?php \$upgrading = time();' >$html/.maintenance"
  if passes_check web1; then fail "the check passes in maintenance without $1"; fi
  run web1 "rm $html/.maintenance"
}

# systemd would refuse so many starts, unless it is told to forget them.
restart_site() { run web1 'systemctl reset-failed; systemctl restart nginx php8.2-fpm'; }

# Runs a command while units are stopped: while_stopped 'UNIT...' COMMAND...
while_stopped() {
  run web1 "systemctl stop $1"
  "${@:2}"
  run web1 "systemctl start $1"
  within 20 passes_check web1
}

# Runs a command while a file is changed: while_edited FILE SED_SCRIPT COMMAND...
while_edited() {
  on web1 sed -i.bak "$2" "$1"
  restart_site
  "${@:3}"
  on web1 mv "$1.bak" "$1"
  restart_site
  within 20 passes_check web1
}

try_check() {
  local nginx=/etc/nginx/sites-available/wordpress
  step "the check"
  within 20 passes_check web1
  while_stopped 'mariadb.socket mariadb' fails_check MariaDB
  while_stopped php8.2-fpm fails_check PHP
  while_edited $html/wp-config.php /DB_NAME/s/wordpress/missing/ fails_check "its database"
  while_edited $html/wp-config.php /table_prefix/s/wp_/missing_/ fails_check "its tables"
  while_edited $nginx 's/~ ..php/~ nothing/' fails_check "a location for PHP"
}
