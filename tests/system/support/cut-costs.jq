# Turns the outputs of cut-costs without and with cuts into rows: a name, both figures, and their ratio.

def growth(counter): (.after | counter // 0) - (.before | counter // 0);
def rate(counter): growth(counter) / growth(.time);
def milliseconds: if . then . / 1000 else null end;
def shown: if type == "number" then . * 100 | round / 100 else . // "-" end;

def row($name; figure):
  map(figure)
  | [$name, .[], if length == 2 and all(type == "number") and .[0] > 0 then .[1] / .[0] else null end]
  | map(shown)
  | @tsv;

row("cuts at the end"; .after | [.mode, .cuts.trouble | values] | join(",")),
row("seconds lost at the crash"; .lost_s // "damaged"),
row("transactions a second"; rate(.commits)),
row("seconds measured"; growth(.time)),
row("cuts in that time"; growth(.cuts.count)),
row("median pause, ms"; .after.cuts.median_pause_us | milliseconds),
row("longest pause, ms"; .after.cuts.longest_pause_us | milliseconds),
row("time paused, %"; rate(.cuts.paused_us) / 1e4),
row("written by the service, GB a day"; rate(.written) * 86400 / 1e9),
row("standby: written to disk, for each such byte"; growth(.standby.sectors) * 512 / growth(.written)),
row("standby: read by the daemon, likewise"; growth(.standby.read) / growth(.written)),
(("writer", "standby") as $host
  | row("\($host): daemon's peak memory, MiB"; .after[$host].memory_kib / 1024),
    row("\($host): daemon's CPU, % of a core"; rate(.[$host].cpu_us) / 1e4),
    row("\($host): written to disk, GB a day"; rate(.[$host].sectors) * 512 * 86400 / 1e9))
