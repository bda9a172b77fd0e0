# The hosts with which the guide begins, for tests/system/manual: see the table in docs/guide/install.md.
# shellcheck shell=bash disable=SC2154

# Packs the programs again with a higher version number, for the page on upgrading.
next_package() {
  local files=$work/next
  rm -rf "$files"
  dpkg-deb --raw-extract "$package" "$files"
  sed -i '/^Version:/ s/$/+next/' "$files/DEBIAN/control"
  dpkg-deb -Znone --build "$files" "$work/pickbox_next.deb" >/dev/null
}

# Root has the packages and reaches the other hosts with ssh. Mail leaves through `sendmail`, here to a file.
provision() {
  local root=$work/$1 home=$work/$1/root host
  cp "$package" "$home/"
  install -D -t "$home/new" "$work/pickbox_next.deb"
  [[ -e $work/ssh-key ]] || ssh-keygen -q -t ed25519 -N '' -f "$work/ssh-key"
  install -D -m 600 "$work/ssh-key" "$home/.ssh/id_ed25519"
  install -m 600 "$work/ssh-key.pub" "$home/.ssh/authorized_keys"
  for host in "${hosts[@]}"; do
    printf 'Host %s\n  HostName %s\n  HostKeyAlias any\n' "$host" "$(address "$host")"
  done >"$home/.ssh/config"
  echo "any $(<"$root/etc/ssh/ssh_host_ed25519_key.pub")" >"$home/.ssh/known_hosts"
  printf '#!/bin/sh\ncat >>/var/mail/sent\n' >"$root/usr/sbin/sendmail"
  chmod +x "$root/usr/sbin/sendmail"
}

# A shop on nginx and PHP-FPM, its next release, and a service with an SQLite database: go_live HOST
go_live() {
  on "$1" bash -es <<'END'
cd /var/www/html
rm index.nginx-debian.html
mkdir cache uploads
echo '<?php $password = "hunter2";' >config.php
cat >index.php <<'PHP'
<?php
require 'config.php';
if (file_put_contents('cache/last-visit', time()) === false) http_response_code(500);
readfile('welcome.html');
PHP
echo '<h1>Welcome</h1>' >welcome.html
mkdir uploads/2026 uploads/logos
for number in {1..300}; do echo "photo $number" >"uploads/2026/$number.jpg"; done
echo logo >uploads/logos/shop.png
chown -R www-data: .
mkdir ~root/release
cp index.php ~root/release/
echo '<h1>Winter sale</h1>' >~root/release/welcome.html

cat >/etc/nginx/sites-available/shop <<'NGINX'
server {
    listen 80 default_server;
    root /var/www/html;
    index index.php;
    location ~ \.php$ {
        include snippets/fastcgi-php.conf;
        fastcgi_pass unix:/run/php/php-fpm.sock;
    }
}
NGINX
rm /etc/nginx/sites-enabled/default
ln -s ../sites-available/shop /etc/nginx/sites-enabled/
systemctl restart nginx
END
  install_notes "$1"
  start_notes "$1"
}

# The program, the account and the unit of the service: install_notes HOST
install_notes() {
  install -D -m 755 tests/system/support/notes.py "$work/$1/opt/notes/notes"
  on "$1" bash -es <<'END'
useradd --system notes
cat >/etc/systemd/system/notes.service <<'UNIT'
[Service]
Type=notify
ExecStart=/opt/notes/notes
User=notes
StateDirectory=notes

[Install]
WantedBy=multi-user.target
UNIT
END
}

# Starts the service, and writes its first note: start_notes HOST
start_notes() {
  on "$1" systemctl enable -q --now notes
  on "$1" curl -fsS -d 'order paper' localhost:8080 >/dev/null
}
