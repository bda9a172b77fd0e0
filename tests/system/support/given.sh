# The hosts from which the examples of the reference start, for tests/system/manual: see "Reference" in docs/README.md.
# shellcheck shell=bash

# web1, web2 and web3 replicate /srv/shared with its owners. It has a small site.
given_cluster() {
  local host
  for host in web1 web2 web3; do need "$host"; done
  on web1 bash -es <<'END'
mkdir -p /srv/shared/www/uploads
cd /srv/shared/www
echo '<h1>Welcome</h1>' >index.html
echo 'body { margin: 0 }' >style.css
echo logo >uploads/logo.png
chown -R www-data: uploads
END
  share 'web1 web2 web3' /srv/shared --keep-owners
  within 90 has_three_voters
  on web1 pickbox sync --timeout 90s >/dev/null
}

has_three_voters() {
  on web1 pickbox status >/dev/null && [[ $(on web1 pickbox member list | grep -c ' voter') == 3 ]]
}

# The same cluster with the guide's program `notes` on each host. It runs as a plain unit on web1.
given_program() {
  local host
  given_cluster
  for host in web1 web2 web3; do install_notes "$host"; done
  start_notes web1
}

# The same, but `notes` is a service for which web2 and web3 stand by.
given_service() {
  local host
  given_program
  for host in web1 web2 web3; do
    on "$host" pickbox service add notes --data /var/lib/notes --folder /srv/shared >/dev/null
  done
  on web1 pickbox sync --timeout 90s >/dev/null
}
