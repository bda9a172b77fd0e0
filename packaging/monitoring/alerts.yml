# Alerts for Prometheus (rule_files:). docs/reference/settings.md, "Alerts", says what to do about each.
#
# pickbox_problem has a series for each problem that `pickbox status` lists, for as long as it lasts. Every host reports
# the problems of all, so the rules merge the reports. PickboxAlarm covers each kind that has no rule of its own.
groups:
  - name: pickbox
    rules:
      - alert: PickboxDown
        expr: up{job="pickbox"} == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          description: "Its folder is still usable, but is not replicated until pickboxd runs again. See journalctl -u pickboxd."
      - alert: PickboxNoLeader
        expr: pickbox_problem{kind="no-quorum"}
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has no leader"
          description: "This host cannot commit changes. Either a majority of the hosts that vote is down, or this host cannot reach them."
      - alert: PickboxDigestsDiffer
        expr: max by (cluster, member) (pickbox_problem{kind="digests-differ"})
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.member }} and another host have different file indexes (root digests)"
          description: "Run `pickbox status --folder {{ $labels.cluster }}` on each host. The host that differs from the majority reports what to do."
      - alert: PickboxDiskFull
        expr: max by (cluster, member) (pickbox_problem{kind="disk-full"})
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.member }} is full"
          description: "No data is lost, but replication is stopped on this host until you free some space."
      - alert: PickboxDeletionsHeld
        expr: max by (cluster, member, hold) (pickbox_problem{kind="held"})
        labels: {severity: warning}
        annotations:
          summary: "Changes of {{ $labels.member }} are held as {{ $labels.hold }}"
          description: "Unusually many files were deleted or overwritten. Review them with `pickbox held --folder {{ $labels.cluster }}`, then approve or reject the change."
      - alert: PickboxMemberUnreachable
        expr: pickbox_problem{kind="unreachable"}
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot reach {{ $labels.member }}"
          description: "Check that host and the network. If another host fails, the cluster may lose its majority."
      - alert: PickboxNotReady
        expr: pickbox_ready == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has not caught up for 15 minutes"
          description: "GET /ready on its monitor port shows the reason."
      - alert: PickboxStuck
        expr: pickbox_commit_index > pickbox_placed_index and changes(pickbox_placed_index[15m]) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Changes are not being written to the folder of {{ $labels.instance }}"
          description: "`pickbox status` on that host lists the waiting files and the reasons."
      - alert: PickboxBlocked
        expr: max by (cluster, member) (pickbox_problem{kind="blocked"})
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Changes cannot be written to the folder on {{ $labels.member }}"
          description: "`pickbox status --folder {{ $labels.cluster }}` on that host lists the files and what to do."
      - alert: PickboxAlarm
        expr: >-
          max by (cluster, kind, member, mirror, directory) (pickbox_problem{
            kind!~"no-quorum|digests-differ|disk-full|held|unreachable|blocked|unwatched|hook-.*|mirror-failing|mirror-offline|service-down|service-failing|no-standby|cuts?-.*"
          })
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ or $labels.member $labels.mirror "The cluster" }} needs attention: {{ $labels.kind }}'
          description: "`pickbox status --folder {{ $labels.cluster }}` describes the problem."
      - alert: PickboxServiceDown
        expr: max by (cluster, directory) (pickbox_problem{kind=~"service-down|service-failing"})
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The service in {{ $labels.directory }} is down or keeps failing"
          description: "`pickbox service list --folder {{ $labels.cluster }}` shows how its last turns ended."
      - alert: PickboxNoStandby
        expr: max by (cluster, directory) (pickbox_problem{kind="no-standby",directory!=""})
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The service in {{ $labels.directory }} has no standby"
          description: "It stops if its host fails. Start `pickbox own` on another host, or read its messages there."
      - alert: PickboxOneCopy
        expr: max by (cluster) (pickbox_problem{kind="no-standby",directory=""})
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Only one server has a current copy of the folder"
          description: "If that server fails, Pickbox waits for it or for you. `pickbox status --folder {{ $labels.cluster }}` names it, and says what the other one lacks."
      - alert: PickboxCuts
        expr: max by (cluster, kind, directory) (pickbox_problem{kind=~"cuts?-.*"})
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The cuts of the service in {{ $labels.directory }} need attention: {{ $labels.kind }}"
          description: "`pickbox status --folder {{ $labels.cluster }}` names the files and what to do."
      - alert: PickboxHookFailing
        expr: max by (cluster, kind, member, mirror, hook) (pickbox_problem{kind=~"hook-.*"})
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The hook {{ $labels.hook }} is failing on {{ or $labels.member $labels.mirror }}: {{ $labels.kind }}"
          description: "Its service may still use the previous files. `pickbox status --folder {{ $labels.cluster }}` shows the error and what to do."
      - alert: PickboxMirrorFailing
        expr: max by (cluster, mirror) (pickbox_problem{kind="mirror-failing"})
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The mirror {{ $labels.mirror }} cannot follow the cluster"
          description: "Its files may be outdated. `pickbox status --folder {{ $labels.cluster }}` shows the error."
      - alert: PickboxMirrorOffline
        expr: max by (cluster, mirror) (pickbox_problem{kind="mirror-offline"})
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The mirror {{ $labels.mirror }} is offline"
          description: "Its files may be outdated. Start it, or remove it with `pickbox mirrors revoke {{ $labels.mirror }} --folder {{ $labels.cluster }}`."
      - alert: PickboxUnwatched
        expr: max by (cluster, member) (pickbox_problem{kind="unwatched"})
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Directories on {{ $labels.member }} have no inotify watch"
          description: "Changes in them are found by scans, up to 30 s late. Raise fs.inotify.max_user_watches."
      - alert: PickboxSlowDisk
        expr: histogram_quantile(0.99, rate(pickbox_log_sync_seconds_bucket[10m])) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} takes {{ $value | humanizeDuration }} for a sync"
          description: "A change is committed only when a majority of the hosts that vote has synced it, so slow disks delay all changes."
      - alert: PickboxUnsteady
        expr: increase(pickbox_leader_changes_total[1h]) > 6
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has seen {{ $value | humanize }} leader changes in the last hour"
          description: "Check for network problems, slow disks or CPU overload."
      - alert: PickboxRefusedConnections
        expr: increase(pickbox_refused_connections_total[10m]) > 20
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} refuses connections on its port for other hosts"
          description: "The daemon's log shows their origin: a removed host, a host of another cluster, or another program."
      - alert: PickboxConflicts
        expr: pickbox_open_conflicts > 0
        for: 1h
        labels: {severity: info}
        annotations:
          summary: "{{ $value }} conflicts are open"
          description: "`pickbox conflicts` lists them with both versions."
