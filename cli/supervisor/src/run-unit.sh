# shellcheck shell=sh
# The command of `pickbox own --unit`: keeps the unit $1 running, and ends when that stops or keeps failing.
unit=$1
restarts_max=3
period_s=60

trap 'systemctl stop -- "$unit"; exit' HUP INT TERM

# A failure from an earlier turn would count towards the limit of starts.
systemctl reset-failed -- "$unit" 2>/dev/null
systemctl start --wait -- "$unit" &
running=$!

# With `Restart=`, systemd may restart a failing unit for ever.
(
  before=0 checks=0
  while sleep 2; do
    now=$(systemctl show --property NRestarts --value -- "$unit") || continue
    if [ $((now - before)) -ge $restarts_max ]; then
      echo "pickbox: $unit was restarted $restarts_max times within $period_s s, so another host gets it." >&2
      systemctl stop --no-block -- "$unit"
      kill $running
      exit
    fi
    checks=$((checks + 1))
    if [ $((checks * 2 % period_s)) = 0 ] || [ "$now" -lt "$before" ]; then before=$now; fi
  done
) &

wait $running
