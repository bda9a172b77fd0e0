# The record of the writes that a service has confirmed to its client.
# shellcheck shell=bash disable=SC2154

acknowledge() { echo "$EPOCHREALTIME $*" >>"$work/acknowledged"; }

writes() { wc -l <"$work/acknowledged"; }

has_writes() { (($(writes) >= $1)); }

await_writes() { within 240 has_writes $(($(writes) + $1)); }
