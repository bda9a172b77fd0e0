# Gitea as a plain service on the hosts of network.sh, and a client that records what Gitea has acknowledged.
# shellcheck shell=bash disable=SC2154

data=/var/lib/gitea
repository=$data/data/gitea-repositories/tester/notes.git
gitea_query=(sqlite3 -readonly -cmd '.timeout 30000' "$data/data/gitea.db")

# Sets GITEA to the program, unless it is set: fetch_gitea DIRECTORY
fetch_gitea() {
  [[ ${GITEA:-} ]] && return
  GITEA=$1/conda/bin/gitea
  [[ -x $GITEA ]] && return
  command -v micromamba >/dev/null || fail "Debian has no Gitea: install micromamba to fetch it, or pass GITEA=PROGRAM"
  micromamba create -q -y -p "$1/conda" --override-channels -c conda-forge --no-deps gitea=1.25.5
}

gitea_on() { on "$1" runuser -u git -- /usr/local/bin/gitea --config /etc/gitea/app.ini "${@:2}"; }

# Prints an app.ini with new secrets: gitea_settings DATABASE_SETTING...
# The search index and the queues are Gitea's defaults.
gitea_settings() {
  cat <<END
RUN_USER = git
WORK_PATH = $data
[server]
DISABLE_SSH = true
LOCAL_ROOT_URL = http://127.0.0.1:3000/
[database]
$(printf '%s\n' "$@")
[security]
INSTALL_LOCK = true
INTERNAL_TOKEN = $("$GITEA" generate secret INTERNAL_TOKEN)
[oauth2]
JWT_SECRET = $("$GITEA" generate secret JWT_SECRET)
[log]
logger.router.MODE =
[cron.update_checker]
ENABLED = false
END
}

install_gitea() {
  local host settings
  settings=$(gitea_settings 'DB_TYPE = sqlite3')
  for host; do
    install "$GITEA" "$work/$host/usr/local/bin/gitea"
    on "$host" useradd --system --create-home git
    install -D -m 644 /dev/stdin "$work/$host/etc/gitea/app.ini" <<<"$settings"
    cat >"$work/$host/etc/systemd/system/gitea.service" <<END
[Unit]
After=network.target
[Service]
User=git
StateDirectory=gitea
WorkingDirectory=$data
ExecStart=/usr/local/bin/gitea web --config /etc/gitea/app.ini
Restart=always
RestartSec=2
[Install]
WantedBy=multi-user.target
END
    on "$host" systemctl -q enable --now gitea
  done
  for host; do
    within 180 answers "$host"
    # Gitea does not create these, but its doctor wants them.
    on "$host" install -d -o git -g git $data/{custom,log}
  done
}

# The client uses each host's own loopback, so it also reaches a Gitea that is cut off from the other hosts.
beside() { no_proxy='*' ip netns exec "$switch$1" "${@:2}"; }

answers() { beside "$1" curl -s --fail --max-time 5 -o /dev/null http://127.0.0.1:3000/api/healthz; }

api() {
  beside "$1" curl -sS --fail --max-time 30 -H "Authorization: token $access_token" "http://127.0.0.1:3000/api/v1/$2" "${@:3}"
}

make_repository() {
  access_token=$(gitea_on "$1" admin user create --username tester --email tester@example.invalid --random-password \
    --must-change-password=false --access-token | grep -oE '[0-9a-f]{40}')
  api "$1" user/repos -d name=notes -d auto_init=true >/dev/null
  rm -rf "$work/clone"
  git init -q -b main "$work/clone"
  : >"$work/acknowledged"
}

write_issue() {
  local title="note $EPOCHREALTIME" number sum
  number=$(api "$1" repos/tester/notes/issues -d "title=$title" | jq -e .number) || return
  acknowledge "issue $number $title"
  sum=$(head -c $((1 + 2 * RANDOM)) /dev/urandom | tee "$work/attachment.zip" | md5sum)
  api "$1" "repos/tester/notes/issues/$number/assets" -F "attachment=@$work/attachment.zip" >/dev/null || return
  acknowledge "attachment ${sum%% *}"
}

# Each commit gets a branch of its own. On a common one, the next push would hide a loss.
write_commit() {
  local git=(git -C "$work/clone" -c user.name=tester -c user.email=tester@example.invalid) commit
  echo "$EPOCHREALTIME" >>"$work/clone/notes"
  "${git[@]}" add notes && "${git[@]}" commit -q -m note && commit=$("${git[@]}" rev-parse HEAD) || return
  beside "$1" timeout 30 "${git[@]}" push -q "http://tester:$access_token@127.0.0.1:3000/tester/notes.git" \
    "HEAD:refs/heads/at-$commit" || return
  acknowledge "commit $commit"
}

# Prints what the data of a host has, in the words of the acknowledgements. It fails if a row lacks its file.
stored_on() {
  on "$1" runuser -u git -- bash -e -o pipefail <<END | sort
query() { ${gitea_query[*]@Q} "\$1"; }
cd $data/data/attachments
query "SELECT 'issue ' || \"index\" || ' ' || name FROM issue"
query 'SELECT uuid FROM attachment' | sed -E 's,(.)(.),\1/\2/&,' | xargs -r md5sum | sed 's/ .*//; s/^/attachment /'
git -C $repository for-each-ref --format 'commit %(objectname)'
END
}

check_nothing_is_lost() {
  cut -d ' ' -f 2- "$work/acknowledged" | sort >"$work/expected"
  stored_on "$1" >"$work/stored" || fail "the data on $1 is incomplete"
  comm -23 "$work/expected" "$work/stored" >"$work/lost"
  [[ ! -s $work/lost ]] || fail "$1 lacks $(wc -l <"$work/lost") acknowledged writes; see $work/lost"
}

count_issues() { api "$1" "repos/tester/notes/issues?limit=1&q=$2" -o /dev/null -w '%header{x-total-count}'; }

# Gitea acknowledges an issue before it indexes it, so this is a figure and not a check.
show_search() { echo "the search finds $(count_issues "$1" note) of $(count_issues "$1" '') issues"; }

check_consistency() {
  [[ $(on "$1" "${gitea_query[@]}" 'PRAGMA integrity_check') == ok ]] || fail "the database is corrupt"
  check_repository_and_rows "$1"
}

check_repository_and_rows() {
  on "$1" runuser -u git -- git -C $repository fsck --no-dangling --no-progress
  # Most of its findings leave the exit code at 0.
  gitea_on "$1" doctor check --default --run check-db-consistency >"$work/doctor.log" || fail "$(<"$work/doctor.log")"
  ! grep -E '\[[WEC]\]|ERROR|FAIL' "$work/doctor.log" || fail "gitea doctor has found this"
}
