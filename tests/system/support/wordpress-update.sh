# An update of several active plugins by WordPress's own updater, for tests/system/wordpress.
# shellcheck shell=bash disable=SC2154

plugins=(first second third fourth)
download_seconds=10 # for each plugin; together twice the time for which a check may fail
version=1           # the one that the site has

# Installs and activates version 1 of each plugin on web1, and offers updates as vendors do, from a server at 127.0.0.1:8080.
install_plugins() {
  on web1 env names="${plugins[*]}" bash -e <<'END'
cd /var/www/html
for name in $names; do
  mkdir "wp-content/plugins/$name"
  printf '<?php\n/*\nPlugin Name: %s\nVersion: 1\n*/\nadd_action("wp_footer", fn () => print("[%s 1]"));\n' "$name" "$name" \
    >"wp-content/plugins/$name/plugin.php"
  php -r 'require "wp-load.php"; require "wp-admin/includes/plugin.php"; exit(activate_plugin("$argv[1]/plugin.php") ? 1 : 0);' "$name"
done
cat >wp-content/mu-plugins/vendor.php <<'PHP'
<?php
add_filter('site_transient_update_plugins', function () {
    $offers = [];
    foreach (get_option('active_plugins') as $file) {
        $name = dirname($file);
        $offers[$file] = (object) ['slug' => $name, 'new_version' => '999', 'package' => "http://127.0.0.1:8080/$name.zip"];
    }
    return (object) ['last_checked' => time(), 'response' => $offers];
});
add_filter('http_request_host_is_external', fn ($is_allowed, $host) => $is_allowed || $host == '127.0.0.1', 10, 2);
define('WP_ACCESSIBLE_HOSTS', '127.0.0.1');
add_action('wp_ajax_update-nonce', fn () => wp_die(wp_create_nonce('bulk-update-plugins')));
PHP
# WordPress updates itself only if it owns its files.
chown -R www-data: .
END
}

# Serves the next version of each plugin on the writer.
offer_updates() {
  on "$writer" env names="${plugins[*]}" seconds=$download_seconds version=$version bash -e <<'END'
rm -rf /opt/packages
mkdir /opt/packages
for name in $names; do
  sed "s/ $version/ $((version + 1))/" "/var/www/html/wp-content/plugins/$name/plugin.php" |
    php -r '(new PharData("/opt/packages/$argv[1].zip"))->addFromString("$argv[1]/plugin.php", stream_get_contents(STDIN));' "$name"
done
echo "<?php sleep($seconds); return false;" >/opt/packages/slowly.php
systemd-run -q --unit packages php -S 127.0.0.1:8080 -t /opt/packages /opt/packages/slowly.php
END
  within 20 on "$writer" bash -c ': 2>/dev/null </dev/tcp/127.0.0.1/8080'
}

# Whether the front page shows this version of each plugin: have_version NUMBER
have_version() {
  local name
  for name in "${plugins[@]}"; do shows service "$site/" "[$name $1]" || return; done
}

is_in_maintenance() { [[ $(fetch service "$site/wp-login.php" --no-fail -o /dev/null -w '%{http_code}') == 503 ]]; }

unit_starts() { on "$writer" systemctl show -P InvocationID nginx php8.2-fpm mariadb; }

# Sends the request of the dashboard's button "Update Plugins". It fails if the site is restarted meanwhile.
update_plugins() {
  local starts update_nonce files updater began
  have_version $version || fail "the plugins are not active"
  offer_updates
  starts=$(unit_starts)
  update_nonce=$(fetch service "$site/wp-admin/admin-ajax.php?action=update-nonce" -b "$work/cookies")
  files=$(printf '%s/plugin.php,' "${plugins[@]}")
  fetch service "$site/wp-admin/update.php?action=update-selected&plugins=${files%,}&_wpnonce=$update_nonce" \
    -b "$work/cookies" --max-time 300 -o "$work/updated" &
  updater=$!
  within 30 is_in_maintenance
  began=$SECONDS
  wait $updater || fail "the update was interrupted"
  ((SECONDS - began > 25)) || fail "the maintenance was too short to try the check: see $work/updated"
  [[ $(unit_starts) == "$starts" ]] || fail "the site was restarted during the update"
  version=$((version + 1))
  within 20 have_version $version
  run "$writer" 'systemctl stop packages'
  echo "the site was in maintenance for $((SECONDS - began)) s, and was not restarted"
}
