# Each alert with the metrics that cause it. Run by test/contract/promtool.slow.test.ts.
rule_files: [../../../packaging/monitoring/ganeti-ha.rules.yml]
evaluation_interval: 1m
tests:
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
              page: "/usr/share/ganeti-ha/docs/how-to/monitoring.md"
      - alertname: GanetiHaNoMetrics
        eval_time: 20h
        exp_alerts:
          - exp_labels: {cluster: c1, severity: critical}
            exp_annotations:
              summary: "c1 reports nothing"
              description: "For 5 minutes no node has sent new metrics. The cluster may have no master. Run on any node: gnt-ha status"
              page: "/usr/share/ganeti-ha/docs/how-to/monitoring.md"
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
              page: "/usr/share/ganeti-ha/docs/how-to/monitoring.md"
      - alertname: GanetiHaNoMetrics
        eval_time: 30m
        exp_alerts: []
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
              page: "/usr/share/ganeti-ha/docs/how-to/recover.md"
      - alertname: GanetiHaFailover
        eval_time: 70m
        exp_alerts: []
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
              page: "/usr/share/ganeti-ha/docs/how-to/recover.md"
  - name: a critical problem that two nodes report is one alert
    interval: 1m
    input_series:
      - series: 'ganeti_ha_problem{cluster="c1",instance="m",code="GNH102",severity="critical",planned="false",reason="no quorum",remedy="Boot the nodes"}'
        values: '1x90'
      - series: 'ganeti_ha_problem{cluster="c1",instance="n",code="GNH102",severity="critical",planned="false",reason="no quorum",remedy="Boot the nodes"}'
        values: '1x90'
      - series: 'ganeti_ha_health{cluster="c1",state="critical"}'
        values: '1x90'
    alert_rule_test:
      - alertname: GanetiHaCritical
        eval_time: 1m
        exp_alerts: []
      - alertname: GanetiHaCritical
        eval_time: 2m
        exp_alerts:
          - exp_labels: {cluster: c1, code: GNH102, severity: critical, reason: no quorum, remedy: Boot the nodes}
            exp_annotations:
              summary: "c1: no quorum"
              description: "Boot the nodes"
              page: /usr/share/ganeti-ha/docs/reference/reasons/GNH102.md
      - alertname: GanetiHaStaysCritical
        eval_time: 30m
        exp_alerts: []
      - alertname: GanetiHaWarning
        eval_time: 30m
        exp_alerts: []
  - name: an instance runs twice
    interval: 1m
    input_series:
      - series: 'ganeti_ha_problem{cluster="c1",instance="m",code="GNH430",severity="critical",planned="false",name="db",reason="runs twice",remedy="Stop one copy"}'
        values: '1x90'
    alert_rule_test:
      - alertname: GanetiHaInstanceRunsTwice
        eval_time: 1m
        exp_alerts:
          - exp_labels: {cluster: c1, code: GNH430, severity: critical, name: db, reason: runs twice, remedy: Stop one copy}
            exp_annotations:
              summary: "db: runs twice"
              description: "Stop one copy"
              page: /usr/share/ganeti-ha/docs/reference/reasons/GNH430.md
      - alertname: GanetiHaCritical
        eval_time: 5m
        exp_alerts: []
  - name: a warning waits for ten minutes
    interval: 1m
    input_series:
      - series: 'ganeti_ha_problem{cluster="c1",instance="m",code="GNH376",severity="warning",planned="false",node="h3",reason="down",remedy="Boot h3"}'
        values: '1x90'
    alert_rule_test:
      - alertname: GanetiHaWarning
        eval_time: 9m
        exp_alerts: []
      - alertname: GanetiHaWarning
        eval_time: 10m
        exp_alerts:
          - exp_labels: {cluster: c1, code: GNH376, severity: warning, node: h3, reason: down, remedy: Boot h3}
            exp_annotations:
              summary: "h3: down"
              description: "Boot h3"
              page: /usr/share/ganeti-ha/docs/reference/reasons/GNH376.md
      - alertname: GanetiHaCritical
        eval_time: 10m
        exp_alerts: []
      - alertname: GanetiHaPlannedWork
        eval_time: 70m
        exp_alerts: []
  - name: planned work waits for an hour
    interval: 1m
    input_series:
      - series: 'ganeti_ha_problem{cluster="c1",instance="m",code="GNH376",severity="warning",planned="true",node="h3",reason="down",remedy="Boot h3"}'
        values: '1x90'
    alert_rule_test:
      - alertname: GanetiHaWarning
        eval_time: 70m
        exp_alerts: []
      - alertname: GanetiHaPlannedWork
        eval_time: 59m
        exp_alerts: []
      - alertname: GanetiHaPlannedWork
        eval_time: 1h
        exp_alerts:
          - exp_labels: {cluster: c1, code: GNH376, severity: warning, node: h3, reason: down, remedy: Boot h3}
            exp_annotations:
              summary: "h3: down"
              description: "Boot h3"
              page: /usr/share/ganeti-ha/docs/reference/reasons/GNH376.md
  - name: the cluster stays critical without a lasting problem
    interval: 1m
    input_series:
      - series: 'ganeti_ha_health{cluster="c1",state="critical"}'
        values: '1x90'
    alert_rule_test:
      - alertname: GanetiHaStaysCritical
        eval_time: 4m
        exp_alerts: []
      - alertname: GanetiHaStaysCritical
        eval_time: 5m
        exp_alerts:
          - exp_labels: {cluster: c1, severity: critical}
            exp_annotations:
              summary: "c1 has been critical for 5 minutes"
              description: "Run on any node: gnt-ha status"
              page: /usr/share/ganeti-ha/docs/how-to/recover.md
  - name: unprotected instances count once, although two sources give different reasons
    interval: 1m
    input_series:
      - series: 'ganeti_ha_unprotected_instances{cluster="c1",instance="m",reason="no-tag"}'
        values: '2x90'
      - series: 'ganeti_ha_unprotected_instances{cluster="c1",instance="n",reason="no-room"}'
        values: '2x90'
      - series: 'ganeti_ha_unprotected_instances{cluster="c1",instance="m",reason="after-recover"}'
        values: '2x90'
    alert_rule_test:
      - alertname: GanetiHaUnprotected
        eval_time: 59m
        exp_alerts: []
      - alertname: GanetiHaUnprotected
        eval_time: 1h
        exp_alerts:
          - exp_labels: {cluster: c1, severity: warning}
            exp_annotations:
              summary: "Instances of c1 that are not protected: 2"
              description: "They may stay down after a failure of their node. For the remedy, run: gnt-ha check"
              page: /usr/share/ganeti-ha/docs/reference/checks.md
