# A certificate authority for tests/system/wordpress: Pebble, at the visitor's address. Its certificates last ten days, so
# certbot renews them whenever it runs.
# shellcheck shell=bash disable=SC2154,SC2034

authority=https://10.0.0.99:14000/dir
authority_pid=

# Where the authority finds the site: point_name_at HOST
point_name_at() { echo "$(address "$1") www.example.org" >"$work/authority/hosts"; }

# Afterwards the visitor trusts only the certificates of this authority.
start_authority() {
  local home=$work/authority
  rm -rf "$home"
  mkdir "$home"
  point_name_at web1
  openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=authority -addext subjectAltName=IP:10.0.0.99 \
    -keyout "$home/api.key" -out "$home/api.crt" 2>/dev/null
  jq -n --arg home "$home" '{pebble: {listenAddress: "10.0.0.99:14000", managementListenAddress: "10.0.0.99:15000",
    certificate: "\($home)/api.crt", privateKey: "\($home)/api.key", httpPort: 80, tlsPort: 443, certificateValidityPeriod: 864000}}' >"$home/settings.json"
  # shellcheck disable=SC2016 # the inner shell fills these in
  ip netns exec "${switch}visitor" env -i PATH="$PATH" PEBBLE_VA_NOSLEEP=1 PEBBLE_WFE_NONCEREJECT=0 PEBBLE_AUTHZREUSE=0 \
    sh -c 'mount --bind "$0/hosts" /etc/hosts && exec pebble -config "$0/settings.json"' "$home" &>"$home/log" &
  authority_pid=$!
  within 30 fetch visitor https://10.0.0.99:15000/roots/0 --no-show-error --cacert "$home/api.crt" -o "$home/root.crt"
  export CURL_CA_BUNDLE=$home/root.crt
}

end_authority() { [[ -z $authority_pid ]] || kill "$authority_pid"; }

# Lets certbot reach the authority. Call it before the host starts: trust_authority HOST
trust_authority() { cat "$work/authority/api.crt" >>"$work/$1/etc/ssl/certs/ca-certificates.crt"; }

# The serial number of the certificate that a visitor gets.
served_serial() { fetch service "$site/" -o /dev/null -w '%{certs}' | sed -n '/^Serial Number:/ { p; q }'; }
