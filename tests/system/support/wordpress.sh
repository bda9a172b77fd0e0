# Debian's WordPress on the hosts of network.sh, and the commands of a page about it. The script that sources it sets `page`
# and `webs`, has a host `visitor`, and defines `reboot_host HOST`.
# shellcheck shell=bash disable=SC2154,SC2034

site=http://www.example.org
html=/var/www/html
key=/etc/nginx/tls/site.key # that of the site's certificate
token=

# Lets root reach the other web hosts by their names. Call it before the host starts: allow_ssh HOST
allow_ssh() {
  local home=$work/$1/root host
  [[ -e $work/ssh-key ]] || ssh-keygen -q -t ed25519 -N '' -f "$work/ssh-key"
  install -D -m 600 "$work/ssh-key" "$home/.ssh/id_ed25519"
  install -m 600 "$work/ssh-key.pub" "$home/.ssh/authorized_keys"
  for host in "${webs[@]}"; do
    printf 'Host %s\n  HostName %s\n  HostKeyAlias any\n' "$host" "$(address "$host")"
  done >"$home/.ssh/config"
  echo "any $(<"$work/$1/etc/ssh/ssh_host_ed25519_key.pub")" >"$home/.ssh/known_hosts"
}

# What the admin of web1 has done: a site with a certificate, in place of Debian's default one. The other hosts keep that.
configure_nginx() {
  on web1 bash -e <<'END'
cd /etc/nginx
mkdir tls
openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=www.example.org -keyout tls/site.key -out tls/site.crt 2>/dev/null
cat >sites-available/wordpress <<'SITE'
server {
    listen 80;
    listen 443 ssl;
    server_name www.example.org;
    ssl_certificate tls/site.crt;
    ssl_certificate_key tls/site.key;
    root /var/www/html;
    index index.php;
    location / { try_files $uri $uri/ /index.php?$args; }
    location ~ \.php$ {
        include snippets/fastcgi-php.conf;
        fastcgi_pass unix:/run/php/php-fpm.sock;
    }
}
SITE
ln -s ../sites-available/wordpress sites-enabled/
rm sites-enabled/default
END
}

# Installs the site on web1, and logs its admin in: make_site DATABASE_HOST
make_site() {
  on web1 env database="$1" site="$site" bash -e <<'END'
cd /var/www/html
rm index.nginx-debian.html
cp -RL /usr/share/wordpress/. .
mkdir -p wp-content/{uploads,mu-plugins}
chown www-data: . wp-content/uploads
cat >wp-config.php <<'PHP'
<?php
define('DB_HOST', 'DATABASE');
define('DB_NAME', 'wordpress');
define('DB_USER', 'wordpress');
define('DB_PASSWORD', 'test');
define('WP_HOME', 'HOME_PAGE');
define('WP_SITEURL', WP_HOME);
define('WP_DEFAULT_THEME', 'twentytwentyone');
define('WP_HTTP_BLOCK_EXTERNAL', true);
define('AUTOMATIC_UPDATER_DISABLED', true);
$table_prefix = 'wp_';
defined('ABSPATH') || define('ABSPATH', __DIR__ . '/');
require_once ABSPATH . 'wp-settings.php';
PHP
sed -i "s/DATABASE/$database/; s,HOME_PAGE,$site," wp-config.php
php -r 'imagejpeg(imagecreatetruecolor(800, 600), "/var/tmp/photo.jpg");'
END
  fetch web1 "$site/wp-admin/install.php?step=2" -o /dev/null \
    -d 'weblog_title=Test&user_name=admin&admin_password=test&admin_password2=test&pw_weak=1&admin_email=admin@example.org'
  fetch web1 "$site/wp-login.php" -o /dev/null -c "$work/cookies" -d 'log=admin&pwd=test'
  nonce=$(fetch web1 "$site/wp-admin/admin-ajax.php?action=rest-nonce" -b "$work/cookies")
}

# fetch HOST URL [OPTION...]
fetch() {
  ip netns exec "${switch}visitor" curl -sS --fail --noproxy '*' --max-time 45 --connect-to "::$(address "$1"):" "${@:2}"
}

shows() { [[ $(fetch "$1" "$2") == *"$3"* ]]; }

has_bytes() { fetch "$1" "$2" | cmp -s - "$3"; }

# Fails if a visitor gets the source of wp-config.php, with or without the site's name: hides_config HOST
hides_config() {
  local url answer
  for url in {http,https}://{www.example.org,"$(address "$1")"}; do
    answer=$(fetch "$1" "$url/wp-config.php" --no-fail --insecure) || fail "$1 does not answer at $url"
    [[ $answer != *DB_PASSWORD* ]] || fail "$1 serves $url/wp-config.php as text"
  done
}

# Fails if another account than root can read the key of the certificate in any file: hides_key HOST
hides_key() {
  local line account found
  line=$(on "$1" sed -n 3p "$key")
  [[ $line ]] || fail "$1 lacks the key"
  for account in www-data nobody; do
    found=$(on "$1" runuser -u $account -- grep -rlsF -D skip -e "$line" /etc /home /opt /root /run /srv /tmp /var || true)
    [[ -z $found ]] || fail "$account reads the key on $1: $found"
  done
}

# Runs commands as they are pasted, without `set -e`: run HOST COMMANDS
run() {
  local printed
  if [[ $2 == reboot ]]; then
    reboot_host "$1"
    return
  fi
  printed=$(on "$1" timeout 400 bash -c "cd /root; ${2//pickbox-join-1\/.../$token}" 2>&1 </dev/null) || fail "$1# $2"$'\n'"$printed"
  if [[ $printed =~ pickbox-join-1/[^[:space:]]+ ]]; then token=${BASH_REMATCH[0]}; fi
  printf '%s# %s\n%s\n' "$1" "$2" "$printed" >>"$work/transcript"
}

# Runs the commands below a heading, with the given hosts in place of web1, web2 and web3: follow HEADING [HOST...]
# With two web hosts, the commands for web3 are left out, unless a host is given for it.
follow() {
  local line host script where='' section third=''
  step "$*"
  if ((${#webs[@]} == 2 && $# < 4)); then third='/^web3# /d; s/ && scp [^&]* web3://; /^<!-- on: /s/ web3//'; fi
  section=$(sed -En "/^###? $1\$/,/^###? /p" "$page" | sed -E "$third" |
    sed -E "s/web([123])/<host \1>/g; s/<host 1>/${2:-web1}/g; s/<host 2>/${3:-web2}/g; s/<host 3>/${4:-web3}/g")
  [[ $section == *'```'* ]] || fail "$page has no commands below '$1'"
  while IFS= read -ru 3 line; do
    if [[ $line =~ ^(web[1-3]|lb)#\ (.*) ]]; then
      run "${BASH_REMATCH[1]}" "${BASH_REMATCH[2]}"
    elif [[ $line =~ ^'<!-- on: '(.*)' -->'$ ]]; then
      where=${BASH_REMATCH[1]}
    elif [[ $line == '```sh' ]]; then
      [[ $where ]] || fail "a block below '$1' names no hosts"
      script=
      while IFS= read -ru 3 line && [[ $line != '```' ]]; do script+=$line$'\n'; done
      for host in $where; do run "$host" "$script"; done
      where=
    fi
  done 3<<<"$section"
}
