# Turns the samples of a run of `ageing` into rows: a name, and a figure for each fifth of the run.

def growth(counter): (last | counter) - (first | counter);
def mean(figure): map(figure // empty) | add / length;
def most(figure): map(figure) | max;
def row($name; figure): [$name, (.[] | figure * 10 | round / 10)] | @tsv;

length as $count
| [range(5) as $part | .[$part * $count / 5 | floor:($part + 1) * $count / 5 | floor]]
| row("cuts"; growth(.cuts.count)),
  row("mean pause, ms"; growth(.cuts.paused_us) / ([growth(.cuts.pauses), 1] | max) / 1000),
  row("mean lag, s"; mean(.lag_ms) / 1000),
  row("longest lag, s"; most(.lag_ms) / 1000),
  row("patches of a standby at the end"; last.patches.count),
  row("their size, MB"; last.patches.bytes / 1e6),
  row("peak memory of a daemon, MiB"; most(.memory_kib) / 1024),
  row("load of the machine"; mean(.load))
