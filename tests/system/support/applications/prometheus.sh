# Prometheus, which receives samples by remote write. Their clock runs 600 times as fast as the real one, so it writes a
# block every 12 s, compacts its blocks, and truncates its WAL.
# shellcheck shell=bash disable=SC2154,SC2034

account=prometheus
service=(prometheus --config.file /dev/null --storage.tsdb.path "$directory" --storage.tsdb.retention.time 20y
  --web.listen-address 127.0.0.1:9090 --web.enable-remote-write-receiver)
begun_us=${EPOCHREALTIME/./}

request() { on "$1" curl -sS --fail --globoff --max-time 60 "http://127.0.0.1:9090/$2" "${@:3}"; }

create_data() { :; }

answers() { request "$1" -/ready &>/dev/null; }

# Prints a WriteRequest in Protocol Buffers, as one literal of Snappy: encode_sample VALUE TIME_MS
encode_sample() {
  perl -e '
    ($value, $time) = @ARGV;
    for (; $time > 127; $time >>= 7) { $varint .= chr(128 + $time % 128) }
    $sample = pack "C d< C a* C", 0x09, $value, 0x10, $varint, $time;
    $label = pack "(C C/a)2", 0x0a, "__name__", 0x12, "note";
    $request = pack "C C/a", 0x0a, pack "(C C/a)2", 0x0a, $label, 0x12, $sample;
    print pack "C C a*", length $request, 4 * (length($request) - 1), $request' "$@"
}

write() {
  encode_sample "$2" $((10 ** 12 + (${EPOCHREALTIME/./} - begun_us) * 600 / 1000)) |
    request "$1" api/v1/write -H 'Content-Type: application/x-protobuf' -H 'Content-Encoding: snappy' --data-binary @- || return
  acknowledge "$2"
}

# This reads every chunk, and so verifies its checksum.
stored_on() { request "$1" 'api/v1/query?query=note[20y]&time=1500000000' | jq -r '.data.result[].values[][1]'; }

# Prometheus repairs its files at the start, and counts that.
check() {
  request "$1" metrics | grep -E '^prometheus_tsdb_\w*(corruptions|failed|failures)_total ' >"$work/counters"
  ! grep -v ' 0$' "$work/counters" || fail "Prometheus has found damage"
}
