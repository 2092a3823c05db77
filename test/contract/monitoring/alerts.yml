# Each alert with the metrics that cause it. Run by test/contract/monitoring.test.ts.
rule_files: [../../../packaging/monitoring/ganeti-ha.rules.yml]
evaluation_interval: 1m
tests:
  - name: a healthy cluster has no alert
    interval: 1m
    input_series:
      - series: 'ganeti_ha_observed_timestamp_seconds{cluster="c1",instance="m"}'
        values: '0+60x2000'
      - series: 'ganeti_ha_quorum{cluster="c1"}'
        values: '1x2000'
      - series: 'ganeti_ha_master_role_nodes{cluster="c1"}'
        values: '1x2000'
      - series: 'ganeti_ha_masters_agree{cluster="c1"}'
        values: '1x2000'
      - series: 'ganeti_ha_successors{cluster="c1"}'
        values: '2x2000'
      - series: 'ganeti_ha_pauses{cluster="c1"}'
        values: '0x2000'
      - series: 'ganeti_ha_node_fencing_failed{cluster="c1",node="h3"}'
        values: '0x2000'
      - series: 'ganeti_ha_repairs{cluster="c1",state="failed"}'
        values: '0x2000'
      - series: 'ganeti_ha_repairs{cluster="c1",state="pending"}'
        values: '3x2000'
      - series: 'ganeti_ha_incidents{cluster="c1",status="completed"}'
        values: '1x2000'
    alert_rule_test:
      - alertname: GanetiHaNoMetrics
        eval_time: 30h
        exp_alerts: []
      - alertname: GanetiHaOldMetrics
        eval_time: 30h
        exp_alerts: []
      - alertname: GanetiHaNoQuorum
        eval_time: 30h
        exp_alerts: []
      - alertname: GanetiHaNoMaster
        eval_time: 30h
        exp_alerts: []
      - alertname: GanetiHaMastersDisagree
        eval_time: 30h
        exp_alerts: []
      - alertname: GanetiHaNoSuccessor
        eval_time: 30h
        exp_alerts: []
      - alertname: GanetiHaNodeWaits
        eval_time: 30h
        exp_alerts: []
      - alertname: GanetiHaLimitReached
        eval_time: 30h
        exp_alerts: []
      - alertname: GanetiHaFencingFails
        eval_time: 30h
        exp_alerts: []
      - alertname: GanetiHaPausedForLong
        eval_time: 30h
        exp_alerts: []
      - alertname: GanetiHaRepairFailed
        eval_time: 30h
        exp_alerts: []
      - alertname: GanetiHaIncident
        eval_time: 30h
        exp_alerts: []
      - alertname: GanetiHaFailover
        eval_time: 30h
        exp_alerts: []
      - alertname: GanetiHaProblem
        eval_time: 30h
        exp_alerts: []
  - name: the cluster no longer answers
    interval: 1m
    input_series:
      - series: 'ganeti_ha_observed_timestamp_seconds{cluster="c1",instance="m"}'
        values: '0+60x10 stale'
    alert_rule_test:
      - alertname: GanetiHaNoMetrics
        eval_time: 14m
        exp_alerts: []
      - alertname: GanetiHaNoMetrics
        eval_time: 16m
        exp_alerts:
          - exp_labels: {cluster: c1, severity: critical}
            exp_annotations:
              summary: "c1 reports nothing"
              description: "For 5 minutes no node has sent new metrics. The cluster may have no master. Run on any node: gnt-ha status"
              page: "/usr/share/ganeti-ha/docs/monitoring.md"
      - alertname: GanetiHaNoMetrics
        eval_time: 20h
        exp_alerts:
          - exp_labels: {cluster: c1, severity: critical}
            exp_annotations:
              summary: "c1 reports nothing"
              description: "For 5 minutes no node has sent new metrics. The cluster may have no master. Run on any node: gnt-ha status"
              page: "/usr/share/ganeti-ha/docs/monitoring.md"
  - name: one textfile is no longer written
    interval: 1m
    input_series:
      - series: 'ganeti_ha_observed_timestamp_seconds{cluster="c1",instance="m"}'
        values: '0+60x2000'
      - series: 'ganeti_ha_observed_timestamp_seconds{cluster="c1",instance="h2"}'
        values: '0+60x10 600x100'
    alert_rule_test:
      - alertname: GanetiHaOldMetrics
        eval_time: 19m
        exp_alerts: []
      - alertname: GanetiHaOldMetrics
        eval_time: 21m
        exp_alerts:
          - exp_labels: {cluster: c1, instance: h2, severity: warning}
            exp_annotations:
              summary: "h2 sends old metrics of c1"
              description: "Its textfile is no longer written, so other alerts may be wrong. Run there: gnt-ha status -o prometheus"
              page: "/usr/share/ganeti-ha/docs/monitoring.md"
      - alertname: GanetiHaNoMetrics
        eval_time: 30m
        exp_alerts: []
  - name: no node has quorum
    interval: 1m
    input_series:
      - series: 'ganeti_ha_quorum{cluster="c1",instance="h1"}'
        values: '1x9 0x30'
      - series: 'ganeti_ha_quorum{cluster="c1",instance="h2"}'
        values: '0x40'
    alert_rule_test:
      - alertname: GanetiHaNoQuorum
        eval_time: 9m
        exp_alerts: []
      - alertname: GanetiHaNoQuorum
        eval_time: 12m
        exp_alerts:
          - exp_labels: {cluster: c1, severity: critical}
            exp_annotations:
              summary: "c1 has no quorum"
              description: "No failed node is marked offline, and the master stops. Bring nodes back. See: gnt-ha status"
              page: "/usr/share/ganeti-ha/docs/reasons/GNH102.md"
  - name: the master is gone
    interval: 1m
    input_series:
      - series: 'ganeti_ha_master_role_nodes{cluster="c1"}'
        values: '1x9 0x30'
    alert_rule_test:
      - alertname: GanetiHaNoMaster
        eval_time: 11m
        exp_alerts: []
      - alertname: GanetiHaNoMaster
        eval_time: 13m
        exp_alerts:
          - exp_labels: {cluster: c1, severity: critical}
            exp_annotations:
              summary: "c1 has no master"
              description: "Pacemaker runs the master role on no node. Run on any node that is up: gnt-ha status"
              page: "/usr/share/ganeti-ha/docs/reasons/GNH347.md"
  - name: Ganeti and Pacemaker have different masters
    interval: 1m
    input_series:
      - series: 'ganeti_ha_masters_agree{cluster="c1"}'
        values: '1x9 0x30'
    alert_rule_test:
      - alertname: GanetiHaMastersDisagree
        eval_time: 14m
        exp_alerts: []
      - alertname: GanetiHaMastersDisagree
        eval_time: 16m
        exp_alerts:
          - exp_labels: {cluster: c1, severity: critical}
            exp_annotations:
              summary: "Ganeti and Pacemaker name different masters of c1"
              description: "Run on the Ganeti master: gnt-ha status"
              page: "/usr/share/ganeti-ha/docs/reasons/GNH109.md"
  - name: no node could replace the master
    interval: 1m
    input_series:
      - series: 'ganeti_ha_successors{cluster="c1"}'
        values: '1x9 0x30'
    alert_rule_test:
      - alertname: GanetiHaNoSuccessor
        eval_time: 19m
        exp_alerts: []
      - alertname: GanetiHaNoSuccessor
        eval_time: 21m
        exp_alerts:
          - exp_labels: {cluster: c1, severity: warning}
            exp_annotations:
              summary: "If the master of c1 fails, no node can replace it"
              description: "Its problem says why, and what to do. Run: gnt-ha status"
              page: "/usr/share/ganeti-ha/docs/reasons/GNH347.md"
  - name: a node waits for its fencing
    interval: 1m
    input_series:
      - series: 'ganeti_ha_node_blocked{cluster="c1",instance="m",node="h3",code="GNH303",reason="node lost but not fenced"}'
        values: '1x30'
      - series: 'ganeti_ha_node_fencing_failed{cluster="c1",node="h3"}'
        values: '0x30'
    alert_rule_test:
      - alertname: GanetiHaNodeWaits
        eval_time: 1m
        exp_alerts: []
      - alertname: GanetiHaNodeWaits
        eval_time: 3m
        exp_alerts:
          - exp_labels: {cluster: c1, node: h3, code: GNH303, reason: node lost but not fenced, severity: critical}
            exp_annotations:
              summary: "h3 failed, but is not marked offline: node lost but not fenced"
              description: "Its instances do not start on other nodes. Run on the master: gnt-ha why h3"
              page: "/usr/share/ganeti-ha/docs/reasons/GNH303.md"
  - name: the fencing of a node fails
    interval: 1m
    input_series:
      - series: 'ganeti_ha_node_blocked{cluster="c1",instance="m",node="h3",code="GNH303",reason="node lost but not fenced"}'
        values: '1x30'
      - series: 'ganeti_ha_node_fencing_failed{cluster="c1",node="h3"}'
        values: '0 1x30'
    alert_rule_test:
      - alertname: GanetiHaNodeWaits
        eval_time: 3m
        exp_alerts: []
      - alertname: GanetiHaLimitReached
        eval_time: 3m
        exp_alerts: []
      - alertname: GanetiHaFencingFails
        eval_time: 1m
        exp_alerts: []
      - alertname: GanetiHaFencingFails
        eval_time: 3m
        exp_alerts:
          - exp_labels: {cluster: c1, node: h3, severity: critical}
            exp_annotations:
              summary: "h3 is down, and its fencing failed"
              description: "Nothing replaces this node until it is fenced. Check its fence device. See: gnt-ha status"
              page: "/usr/share/ganeti-ha/docs/reasons/GNH303.md"
  - name: too many nodes failed
    interval: 1m
    input_series:
      - series: 'ganeti_ha_node_blocked{cluster="c1",node="h3",code="GNH304",reason="too many nodes failed at once"}'
        values: '1x30'
    alert_rule_test:
      - alertname: GanetiHaLimitReached
        eval_time: 2m
        exp_alerts:
          - exp_labels: {cluster: c1, node: h3, code: GNH304, reason: too many nodes failed at once, severity: critical}
            exp_annotations:
              summary: "h3 failed, but is not marked offline: too many nodes failed at once"
              description: "First find out why so many nodes failed. If it is really down, run on the master: gnt-ha recover --ignore-limit h3"
              page: "/usr/share/ganeti-ha/docs/reasons/GNH304.md"
      - alertname: GanetiHaNodeWaits
        eval_time: 5m
        exp_alerts: []
  - name: a pause lasts for more than a day
    interval: 1m
    input_series:
      - series: 'ganeti_ha_pauses{cluster="c1"}'
        values: '0x9 1x2000'
    alert_rule_test:
      - alertname: GanetiHaPausedForLong
        eval_time: 24h
        exp_alerts: []
      - alertname: GanetiHaPausedForLong
        eval_time: 24h11m
        exp_alerts:
          - exp_labels: {cluster: c1, severity: warning}
            exp_annotations:
              summary: "c1 has been paused for more than a day"
              description: "If a node fails, nothing happens. To end the pause: gnt-ha resume"
              page: "/usr/share/ganeti-ha/docs/reasons/GNH320.md"
  - name: repairs failed
    interval: 1m
    input_series:
      - series: 'ganeti_ha_repairs{cluster="c1",state="failed"}'
        values: '0x9 2x30'
      - series: 'ganeti_ha_problem{cluster="c1",code="GNH401",reason="repair failed"}'
        values: '1x40'
    alert_rule_test:
      - alertname: GanetiHaRepairFailed
        eval_time: 9m
        exp_alerts: []
      - alertname: GanetiHaRepairFailed
        eval_time: 10m
        exp_alerts:
          - exp_labels: {cluster: c1, severity: critical}
            exp_annotations:
              summary: "2 instances of c1 could not be repaired"
              description: "They may need you. Run on the master: gnt-ha status --all"
              page: "/usr/share/ganeti-ha/docs/reasons/GNH401.md"
      - alertname: GanetiHaProblem
        eval_time: 30m
        exp_alerts: []
  - name: nodes reported faults
    interval: 1m
    input_series:
      - series: 'ganeti_ha_incidents{cluster="c1",status="pending"}'
        values: '1x30'
      - series: 'ganeti_ha_incidents{cluster="c1",status="failed"}'
        values: '1x30'
      - series: 'ganeti_ha_incidents{cluster="c1",status="completed"}'
        values: '5x30'
    alert_rule_test:
      - alertname: GanetiHaIncident
        eval_time: 5m
        exp_alerts:
          - exp_labels: {cluster: c1, severity: warning}
            exp_annotations:
              summary: "2 faults of nodes are open in c1"
              description: "A node says that its hardware fails. Run on the master: gnt-ha incidents"
              page: "/usr/share/ganeti-ha/docs/reasons/GNH420.md"
  - name: a failover went well
    interval: 1m
    input_series:
      - series: 'ganeti_ha_last_failure_timestamp_seconds{cluster="c1",node="h3",kind="failure"}'
        values: '_x10 540x100'
    alert_rule_test:
      - alertname: GanetiHaFailover
        eval_time: 11m
        exp_alerts:
          - exp_labels: {cluster: c1, node: h3, kind: failure, severity: warning}
            exp_annotations:
              summary: "h3 of c1 has failed"
              description: "The report says what was done, and what is left for you. Run on the master: gnt-ha report"
              page: "/usr/share/ganeti-ha/docs/after-a-failure.md"
      - alertname: GanetiHaFailover
        eval_time: 70m
        exp_alerts: []
  - name: a repair waits
    interval: 1m
    input_series:
      - series: 'ganeti_ha_problem{cluster="c1",code="GNH404",reason="repair waits for free resources"}'
        values: '1x30'
    alert_rule_test:
      - alertname: GanetiHaProblem
        eval_time: 9m
        exp_alerts: []
      - alertname: GanetiHaProblem
        eval_time: 11m
        exp_alerts:
          - exp_labels: {cluster: c1, code: GNH404, reason: repair waits for free resources, severity: warning}
            exp_annotations:
              summary: "c1: repair waits for free resources"
              description: "The page of GNH404 says what to do. Run on the master: gnt-ha status"
              page: "/usr/share/ganeti-ha/docs/reasons/GNH404.md"
  - name: an instance runs twice
    interval: 15s
    input_series:
      - series: 'ganeti_ha_instance_runs_twice{cluster="c1",name="web"}'
        values: '1x80'
      - series: 'ganeti_ha_problem{cluster="c1",code="GNH430",reason="an instance runs twice"}'
        values: '1x80'
    alert_rule_test:
      - alertname: GanetiHaInstanceRunsTwice
        eval_time: 1m
        exp_alerts:
          - exp_labels: {cluster: c1, name: web, severity: critical}
            exp_annotations:
              summary: "web runs on two nodes"
              description: "Both copies may write to its disks. The first problem names the command that ends one. Run on the master: gnt-ha status"
              page: "/usr/share/ganeti-ha/docs/reasons/GNH430.md"
      - alertname: GanetiHaProblem
        eval_time: 15m
        exp_alerts: []
  - name: a failover and a migration are no reason for an alert, but instances that stay down are
    interval: 1m
    input_series:
      - series: 'ganeti_ha_observed_instances{cluster="c1",state="unknown"}'
        values: '0 3 0x30'
      - series: 'ganeti_ha_observed_instances{cluster="c1",state="down"}'
        values: '0 0 3 1 0x5 2x20'
      - series: 'ganeti_ha_observed_instances{cluster="c1",state="busy"}'
        values: '1x30'
    alert_rule_test:
      - alertname: GanetiHaInstancesDown
        eval_time: 3m
        exp_alerts: []
      - alertname: GanetiHaInstancesDown
        eval_time: 9m
        exp_alerts: []
      - alertname: GanetiHaInstancesDown
        eval_time: 16m
        exp_alerts:
          - exp_labels: {cluster: c1, severity: critical}
            exp_annotations:
              summary: "2 instances of c1 should run, but no node says that they do"
              description: "Run on the master: gnt-ha status --all"
              page: "/usr/share/ganeti-ha/docs/reasons/GNH433.md"
  - name: a mirror is behind for longer than a reboot takes
    interval: 1m
    input_series:
      - series: 'ganeti_ha_mirror_behind_timestamp_seconds{cluster="c1",name="db"}'
        values: '60x40'
    alert_rule_test:
      - alertname: GanetiHaMirrorBehind
        eval_time: 30m
        exp_alerts: []
      - alertname: GanetiHaMirrorBehind
        eval_time: 32m
        exp_alerts:
          - exp_labels: {cluster: c1, name: db, severity: warning}
            exp_annotations:
              summary: "The DRBD copy of db has been behind for more than 30 minutes"
              description: "If its primary node fails now, it does not fail over. Run on the master: gnt-ha status --all"
              page: "/usr/share/ganeti-ha/docs/reasons/GNH435.md"

  - name: instances without protection, and a forgotten maintenance
    interval: 1m
    input_series:
      - series: 'ganeti_ha_unprotected_instances{cluster="c1",reason="no-tag"}'
        values: '2x100'
      - series: 'ganeti_ha_unprotected_instances{cluster="c1",reason="no-room"}'
        values: '0x100'
      - series: 'ganeti_ha_protection_lowered{cluster="c1",code="GNH335",reason="a node is in maintenance"}'
        values: '1x100'
    alert_rule_test:
      - alertname: GanetiHaProtectionLowered
        eval_time: 50m
        exp_alerts: []
      - alertname: GanetiHaProtectionLowered
        eval_time: 70m
        exp_alerts:
          - exp_labels: {severity: warning, cluster: c1, code: GNH335, reason: a node is in maintenance}
            exp_annotations:
              summary: "c1: a node is in maintenance"
              description: "The next failure may not be handled. The problems name the command that ends it. Run on the master: gnt-ha status"
              page: /usr/share/ganeti-ha/docs/reasons/GNH335.md
      - alertname: GanetiHaUnprotected
        eval_time: 70m
        exp_alerts:
          - exp_labels: {severity: warning, cluster: c1, reason: no-tag}
            exp_annotations:
              summary: "2 instances of c1 would not come back: no-tag"
              description: "The line `instances` names them. Run on the master: gnt-ha check"
              page: /usr/share/ganeti-ha/docs/check.md

  - name: a daemon that is stuck
    interval: 1m
    input_series:
      - series: 'ganeti_ha_daemon_problem{cluster="c1",code="GNH409",reason="maintenance daemon is stuck"}'
        values: '1x30'
      - series: 'ganeti_ha_last_pass_timestamp_seconds{cluster="c1"}'
        values: '0x30'
    alert_rule_test:
      - alertname: GanetiHaRepairsStuck
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: critical, cluster: c1, code: GNH409, reason: maintenance daemon is stuck}
            exp_annotations:
              summary: "c1: maintenance daemon is stuck"
              description: "After a failure no instance would start on another node. Run on the master: gnt-ha check"
              page: /usr/share/ganeti-ha/docs/reasons/GNH409.md
      - alertname: GanetiHaNoPass
        eval_time: 14m
        exp_alerts: []
      - alertname: GanetiHaNoPass
        eval_time: 16m
        exp_alerts:
          - exp_labels: {severity: critical, cluster: c1}
            exp_annotations:
              summary: "ganeti-maintd of c1 has completed no pass for 15 minutes"
              description: "After a failure no instance would start on another node. Run on the master: gnt-ha check"
              page: /usr/share/ganeti-ha/docs/reasons/GNH409.md
  - name: a node that was fenced has not failed
    interval: 1m
    input_series:
      - series: 'ganeti_ha_last_failure_timestamp_seconds{cluster="c1",node="h3",kind="fencing"}'
        values: '0x10'
    alert_rule_test:
      - alertname: GanetiHaFailover
        eval_time: 1m
        exp_alerts:
          - exp_labels: {cluster: c1, node: h3, kind: fencing, severity: warning}
            exp_annotations:
              summary: "h3 of c1 was fenced"
              description: "The report says what was done, and what is left for you. Run on the master: gnt-ha report"
              page: "/usr/share/ganeti-ha/docs/after-a-failure.md"
  - name: the daemon and an older textfile have one fault and one instance in different states
    interval: 1m
    input_series:
      - series: 'ganeti_ha_incidents{cluster="c1",job="ganeti-ha",instance="m",status="pending"}'
        values: '1x10'
      - series: 'ganeti_ha_incidents{cluster="c1",job="node",instance="h1",status="noted"}'
        values: '1x10'
      - series: 'ganeti_ha_observed_instances{cluster="c1",job="ganeti-ha",instance="m",state="down"}'
        values: '1x10'
      - series: 'ganeti_ha_observed_instances{cluster="c1",job="node",instance="h1",state="unknown"}'
        values: '1x10'
    alert_rule_test:
      - alertname: GanetiHaIncident
        eval_time: 6m
        exp_alerts:
          - exp_labels: {cluster: c1, severity: warning}
            exp_annotations:
              summary: "1 faults of nodes are open in c1"
              description: "A node says that its hardware fails. Run on the master: gnt-ha incidents"
              page: "/usr/share/ganeti-ha/docs/reasons/GNH420.md"
      - alertname: GanetiHaInstancesDown
        eval_time: 6m
        exp_alerts:
          - exp_labels: {cluster: c1, severity: critical}
            exp_annotations:
              summary: "1 instances of c1 should run, but no node says that they do"
              description: "Run on the master: gnt-ha status --all"
              page: "/usr/share/ganeti-ha/docs/reasons/GNH433.md"
  - name: the node of a rehearsal is away for half an hour, and stays away after its end
    interval: 1m
    input_series:
      - series: 'ganeti_ha_protection_lowered{cluster="c1",code="GNH335",reason="rehearsal"}'
        values: '1x30 stale'
      - series: 'ganeti_ha_problem{cluster="c1",code="GNH376",reason="node is down"}'
        values: '1x60'
      - series: 'ganeti_ha_successors{cluster="c1"}'
        values: '0x60'
    alert_rule_test:
      - alertname: GanetiHaProblem
        eval_time: 30m
        exp_alerts: []
      - alertname: GanetiHaNoSuccessor
        eval_time: 30m
        exp_alerts: []
      - alertname: GanetiHaProblem
        eval_time: 45m
        exp_alerts:
          - exp_labels: {cluster: c1, code: GNH376, reason: node is down, severity: warning}
            exp_annotations:
              summary: "c1: node is down"
              description: "The page of GNH376 says what to do. Run on the master: gnt-ha status"
              page: "/usr/share/ganeti-ha/docs/reasons/GNH376.md"
