# How a system test reports its steps, waits and fails.
# shellcheck shell=bash

fail() { echo "FAIL: $*" >&2; exit 1; }

step() { echo "=== $*"; }

# Repeats a command until it succeeds: within SECONDS COMMAND...
within() {
  local end=$((SECONDS + $1))
  shift
  until "$@"; do
    ((SECONDS < end)) || fail "this did not succeed in time: $*"
    sleep 0.3
  done
}
