# Runs pickbox on the hosts of containers.sh, and checks what it says.
# shellcheck shell=bash disable=SC2154

# Runs pickbox, and keeps what it says: try HOST WORD...
try() {
  local code=0
  on "$1" pickbox "${@:2}" >"$work/said" 2>&1 || code=$?
  { echo "$1# pickbox ${*:2}"; cat "$work/said"; } >>"$work/transcript"
  return $code
}
run() { try "$@" || fail "$*: $(<"$work/said")"; }
said() { grep -qF -- "$1" "$work/said" || fail "'$1' is not in: $(<"$work/said")"; }
refused() { if try "${@:2}"; then fail "not refused: ${*:2}"; fi; said "$1"; }
