# Gitea with SQLite and its default search index and queues, under new issues, attachments and pushes.
# shellcheck shell=bash disable=SC2154,SC2034

. tests/system/support/gitea.sh

account=git
service=(gitea web --config /etc/gitea/app.ini)

# create_gitea HOST DIRECTORY DATABASE_SETTING...
create_gitea() {
  install "$GITEA" /usr/local/bin/gitea
  gitea_settings "${@:3}" | install -D -m 644 /dev/stdin /etc/gitea/app.ini
  on "$1" install -d -o git -g git "$2"/{,custom,log}
}

create_data() { create_gitea "$1" "$directory" 'DB_TYPE = sqlite3'; }

# link_gitea HOST DIRECTORY
link_gitea() {
  on "$1" ln -s "$2" "$data"
  # Its doctor wants this file even without SSH.
  as_user git "$1" install -D /dev/null /tmp/.ssh/authorized_keys
}

prepare_host() { link_gitea "$1" "$directory"; }

initialise() { make_repository "$1"; }

write() { if (($2 % 6)); then write_issue "$1"; else write_commit "$1"; fi; }

# Gitea opens its index in the background, and ends if that fails.
check_search() { within 60 finds_issues "$1"; }

finds_issues() { [[ $(count_issues "$1" note) == [1-9]* ]]; }

check() {
  check_consistency "$1"
  check_search "$1"
}
