# For `promtool test rules`: two nodes, one on which everything is wrong and one on which all is well.
rule_files: [../../../../packaging/monitoring/alerts.yml]
evaluation_interval: 1m
tests:
  - name: each alert tells of its trouble
    interval: 1m
    input_series:
      - {series: 'up{job="pickbox"}', values: '0x120'}
      - {series: 'pickbox_problem{instance="a",cluster="c",kind="no-quorum",member="node2"}', values: '1x120'}
      - {series: 'pickbox_problem{instance="a",cluster="c",kind="digests-differ",member="node2"}', values: '1x120'}
      - {series: 'pickbox_problem{instance="a",cluster="c",kind="disk-full",member="node2"}', values: '1x120'}
      - {series: 'pickbox_problem{instance="a",cluster="c",kind="held",member="node2"}', values: '1x120'}
      - {series: 'pickbox_problem{instance="a",cluster="c",kind="unreachable",member="node2"}', values: '1x120'}
      - {series: 'pickbox_problem{instance="a",cluster="c",kind="blocked",member="node2"}', values: '1x120'}
      - {series: 'pickbox_problem{instance="a",cluster="c",kind="unwatched",member="node2"}', values: '1x120'}
      - {series: 'pickbox_problem{instance="a",cluster="c",kind="paused",member="node2"}', values: '1x120'}
      - {series: 'pickbox_problem{instance="a",cluster="c",kind="of-a-later-version",member="node2"}', values: '1x120'}
      - {series: 'pickbox_problem{instance="a",cluster="c",kind="hook-failed",member="node2",hook="nginx"}', values: '1x120'}
      - {series: 'pickbox_problem{instance="b",cluster="c",kind="hook-failed",member="node2",hook="nginx"}', values: '1x120'}
      - {series: 'pickbox_problem{instance="a",cluster="c",kind="hook-invalid",mirror="edge",hook="nginx"}', values: '1x120'}
      - {series: 'pickbox_problem{instance="a",cluster="c",kind="mirror-failing",mirror="edge"}', values: '1x120'}
      - {series: 'pickbox_problem{instance="a",cluster="c",kind="mirror-offline",mirror="far"}', values: '1x120'}
      - {series: 'pickbox_problem{instance="a",cluster="c",kind="service-down",directory="wiki"}', values: '1x120'}
      - {series: 'pickbox_problem{instance="a",cluster="c",kind="service-failing",directory="blog"}', values: '1x120'}
      - {series: 'pickbox_problem{instance="a",cluster="c",kind="no-standby",directory="shop"}', values: '1x120'}
      - {series: 'pickbox_problem{instance="a",cluster="c",kind="no-standby"}', values: '1x120'}
      - {series: 'pickbox_problem{instance="a",cluster="c",kind="cut-pinned",directory="shop"}', values: '1x120'}
      - {series: 'pickbox_problem{instance="a",cluster="c",kind="cuts-failed",directory="shop"}', values: '1x120'}
      - {series: 'pickbox_ready', values: '0x120'}
      - {series: 'pickbox_commit_index', values: '9x120'}
      - {series: 'pickbox_placed_index', values: '8x120'}
      - {series: 'pickbox_log_sync_seconds_bucket{le="0.25"}', values: '0x120'}
      - {series: 'pickbox_log_sync_seconds_bucket{le="0.5"}', values: '0+9x120'}
      - {series: 'pickbox_log_sync_seconds_bucket{le="+Inf"}', values: '0+9x120'}
      - {series: 'pickbox_leader_changes_total', values: '0+1x120'}
      - {series: 'pickbox_refused_connections_total', values: '0+9x120'}
      - {series: 'pickbox_open_conflicts', values: '1x120'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 2h
        exp_samples:
          - {labels: '{alertname="PickboxAlarm"}', value: 2}
          - {labels: '{alertname="PickboxBlocked"}', value: 1}
          - {labels: '{alertname="PickboxConflicts"}', value: 1}
          - {labels: '{alertname="PickboxCuts"}', value: 2}
          - {labels: '{alertname="PickboxDeletionsHeld"}', value: 1}
          - {labels: '{alertname="PickboxDigestsDiffer"}', value: 1}
          - {labels: '{alertname="PickboxDiskFull"}', value: 1}
          - {labels: '{alertname="PickboxDown"}', value: 1}
          - {labels: '{alertname="PickboxHookFailing"}', value: 2}
          - {labels: '{alertname="PickboxMirrorFailing"}', value: 1}
          - {labels: '{alertname="PickboxMirrorOffline"}', value: 1}
          - {labels: '{alertname="PickboxMemberUnreachable"}', value: 1}
          - {labels: '{alertname="PickboxNoLeader"}', value: 1}
          - {labels: '{alertname="PickboxNoStandby"}', value: 1}
          - {labels: '{alertname="PickboxNotReady"}', value: 1}
          - {labels: '{alertname="PickboxOneCopy"}', value: 1}
          - {labels: '{alertname="PickboxServiceDown"}', value: 2}
          - {labels: '{alertname="PickboxRefusedConnections"}', value: 1}
          - {labels: '{alertname="PickboxSlowDisk"}', value: 1}
          - {labels: '{alertname="PickboxStuck"}', value: 1}
          - {labels: '{alertname="PickboxUnsteady"}', value: 1}
          - {labels: '{alertname="PickboxUnwatched"}', value: 1}
  - name: a node that is well is left alone
    interval: 1m
    input_series:
      - {series: 'up{job="pickbox"}', values: '1x120'}
      - {series: 'pickbox_problem{instance="a",cluster="c",kind="disk-full",member="node2"}', values: '1x118 stale'}
      - {series: 'pickbox_ready', values: '1x120'}
      - {series: 'pickbox_commit_index', values: '9+5x120'}
      - {series: 'pickbox_placed_index', values: '8+5x120'}
      - {series: 'pickbox_log_sync_seconds_bucket{le="0.25"}', values: '0+9x120'}
      - {series: 'pickbox_log_sync_seconds_bucket{le="0.5"}', values: '0+9x120'}
      - {series: 'pickbox_log_sync_seconds_bucket{le="+Inf"}', values: '0+9x120'}
      - {series: 'pickbox_leader_changes_total', values: '2x120'}
      - {series: 'pickbox_refused_connections_total', values: '0+1x120'}
      - {series: 'pickbox_open_conflicts', values: '0x120'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 2h
        exp_samples: []
