# The visitor of tests/system/wordpress, who posts comments with uploads, and later looks for each of them.
#
# $work/comments has a line for each comment that the site has acknowledged: when its upload began, when it was done, and the
# path of the upload. $work/uploads has the SHA-256 of each path, and $work/lost the paths whose loss the promises allow.
# shellcheck shell=bash disable=SC2154

now_ms() { echo $((${EPOCHREALTIME/./} / 1000)); }

api() { fetch service "$site/?rest_route=/wp/v2/$1" -b "$work/cookies" -H "X-WP-Nonce: $nonce" --connect-timeout 1 --max-time 5 "${@:2}"; }

comment() {
  local began photo sum url status=0
  began=$(now_ms)
  photo=$work/photos/$began.jpg
  { cat "$work/photo.jpg" && head -c 100K /dev/urandom; } >"$photo"
  read -r sum _ < <(sha256sum "$photo")
  url=$(api media -F "file=@$photo" | jq -er .source_url) &&
    echo "$sum ${url#*/uploads/}" >>"$work/uploads" &&
    api comments -d post=1 -d "content=photo ${url#*/uploads/}" | jq -e .id >/dev/null &&
    echo "$began $(now_ms) ${url#*/uploads/}" >>"$work/comments" || status=1
  rm "$photo"
  return $status
}

visit() {
  trap - EXIT
  until [[ -e $work/stop ]]; do
    comment 2>>"$work/errors" || true
    sleep 1
  done
}

is_served_since() { awk -v since="$1" '$1 > since { found = 1 } END { exit !found }' "$work/comments"; }

# The longest time between two comments since a moment, in seconds.
longest_wait_since() {
  awk -v since="$1" '$2 > since && $2 - last > most { most = $2 - last } { last = $2 } END { printf "%.1f", most / 1000 }' "$work/comments"
}

# Prints the upload of each comment that the site shows.
list_comments() {
  local number=1
  while true; do
    api "comments&per_page=100&orderby=id&order=asc&_fields=content&page=$number" --max-time 60 --connect-timeout 10 -o "$work/listed"
    jq -r '.[].content.rendered | capture("photo (?<path>[0-9/]+[.]jpg)").path' "$work/listed"
    (($(jq length "$work/listed") == 100)) || break
    number=$((number + 1))
  done
}

# Fails if the site lacks a comment that was acknowledged before a moment, or if a comment lacks its upload. Prints how many
# later ones it lacks, and forgets those: find_comments SAFE_UNTIL_MS
find_comments() {
  local sum path
  cp "$work/comments" "$work/acknowledged"
  list_comments >"$work/found"
  awk 'FILENAME != ARGV[3] { known[$1]; next } !($3 in known)' "$work/found" "$work/lost" "$work/acknowledged" >"$work/missing"
  awk -v safe="$1" '$2 < safe { print "the comment about", $3, "is lost,", safe - $2, "ms too early"; bad = 1 } END { exit bad }' \
    "$work/missing" >&2 || fail "comments that the promises cover are lost"
  awk 'FILENAME == ARGV[1] { found[$1]; next } $2 in found { print $1 "  " $2 }' "$work/found" "$work/uploads" >"$work/sums"
  on "$writer" env -C "$html/wp-content/uploads" sha256sum --quiet -c <"$work/sums" >&2 || fail "comments lack their uploads"
  while read -r sum path; do
    [[ $(fetch service "$site/wp-content/uploads/$path" | sha256sum) == "$sum  -" ]] || fail "a visitor does not get $path"
  done < <(tail -n 3 "$work/sums")
  cut -d ' ' -f 3 "$work/missing" | tee -a "$work/lost" | wc -l
}
