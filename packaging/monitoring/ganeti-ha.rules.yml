# Alerts for Prometheus. All nodes may report the same numbers, so each rule joins them by cluster.
# A rule adds numbers up within one source first: an older source has the same fault or instance in another state.
# `page` is the page of the documentation that explains the alert.
groups:
  - name: ganeti-ha
    rules:
      - alert: GanetiHaNoMetrics
        expr: time() - max by (cluster) (last_over_time(ganeti_ha_observed_timestamp_seconds[1d])) > 300
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.cluster }} reports nothing"
          description: "For 5 minutes no node has sent new metrics. The cluster may have no master. Run on any node: gnt-ha status"
          page: /usr/share/ganeti-ha/docs/monitoring.md

      - alert: GanetiHaOldMetrics
        expr: time() - max by (cluster, instance) (ganeti_ha_observed_timestamp_seconds) > 600
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} sends old metrics of {{ $labels.cluster }}"
          description: "Its textfile is no longer written, so other alerts may be wrong. Run there: gnt-ha status -o prometheus"
          page: /usr/share/ganeti-ha/docs/monitoring.md

      - alert: GanetiHaFailover
        # Also if all went well: the node stays off until somebody looks. A rehearsal is not in this metric.
        expr: time() - max by (cluster, node, kind) (ganeti_ha_last_failure_timestamp_seconds) < 3600
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.node }} of {{ $labels.cluster }} {{ if eq $labels.kind `failure` }}has failed{{ else }}was fenced{{ end }}"
          description: "The report says what was done, and what is left for you. Run on the master: gnt-ha report"
          page: /usr/share/ganeti-ha/docs/after-a-failure.md

      - alert: GanetiHaNoQuorum
        expr: max by (cluster) (ganeti_ha_quorum) == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.cluster }} has no quorum"
          description: "No failed node is marked offline, and the master stops. Bring nodes back. See: gnt-ha status"
          page: /usr/share/ganeti-ha/docs/reasons/GNH102.md

      - alert: GanetiHaNoMaster
        expr: max by (cluster) (ganeti_ha_master_role_nodes) == 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.cluster }} has no master"
          description: "Pacemaker runs the master role on no node. Run on any node that is up: gnt-ha status"
          page: /usr/share/ganeti-ha/docs/reasons/GNH347.md

      - alert: GanetiHaMastersDisagree
        expr: min by (cluster) (ganeti_ha_masters_agree) == 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "Ganeti and Pacemaker name different masters of {{ $labels.cluster }}"
          description: "Run on the Ganeti master: gnt-ha status"
          page: /usr/share/ganeti-ha/docs/reasons/GNH109.md

      - alert: GanetiHaNoSuccessor
        # During a maintenance or a rehearsal, GanetiHaProtectionLowered comes after an hour instead. So does the mail.
        expr: >-
          max by (cluster) (ganeti_ha_successors) == 0
          unless on (cluster) ganeti_ha_protection_lowered{code=~"GNH33[56]"}
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "If the master of {{ $labels.cluster }} fails, no node can replace it"
          description: "Its problem says why, and what to do. Run: gnt-ha status"
          page: /usr/share/ganeti-ha/docs/reasons/GNH347.md

      - alert: GanetiHaNodeWaits
        # Not for a node whose fencing failed: it has an alert of its own.
        expr: >-
          max by (cluster, node, code, reason) (ganeti_ha_node_blocked{code!~"GNH304"}) == 1
          unless on (cluster, node) max by (cluster, node) (ganeti_ha_node_fencing_failed) == 1
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.node }} failed, but is not marked offline: {{ $labels.reason }}"
          description: "Its instances do not start on other nodes. Run on the master: gnt-ha why {{ $labels.node }}"
          page: "/usr/share/ganeti-ha/docs/reasons/{{ $labels.code }}.md"

      - alert: GanetiHaLimitReached
        expr: max by (cluster, node, code, reason) (ganeti_ha_node_blocked{code=~"GNH304"}) == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.node }} failed, but is not marked offline: {{ $labels.reason }}"
          description: "First find out why so many nodes failed. If it is really down, run on the master: gnt-ha recover --ignore-limit {{ $labels.node }}"
          page: "/usr/share/ganeti-ha/docs/reasons/{{ $labels.code }}.md"

      - alert: GanetiHaFencingFails
        expr: max by (cluster, node) (ganeti_ha_node_fencing_failed) == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.node }} is down, and its fencing failed"
          description: "Nothing replaces this node until it is fenced. Check its fence device. See: gnt-ha status"
          page: /usr/share/ganeti-ha/docs/reasons/GNH303.md

      - alert: GanetiHaPausedForLong
        expr: max by (cluster) (ganeti_ha_pauses) > 0
        for: 1d
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.cluster }} has been paused for more than a day"
          description: "If a node fails, nothing happens. To end the pause: gnt-ha resume"
          page: /usr/share/ganeti-ha/docs/reasons/GNH320.md

      - alert: GanetiHaRepairFailed
        expr: max by (cluster) (ganeti_ha_repairs{state="failed"}) > 0
        labels:
          severity: critical
        annotations:
          summary: "{{ $value }} instances of {{ $labels.cluster }} could not be repaired"
          description: "They may need you. Run on the master: gnt-ha status --all"
          page: /usr/share/ganeti-ha/docs/reasons/GNH401.md

      - alert: GanetiHaInstanceRunsTwice
        expr: max by (cluster, name) (ganeti_ha_instance_runs_twice) == 1
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.name }} runs on two nodes"
          description: "Both copies may write to its disks. The first problem names the command that ends one. Run on the master: gnt-ha status"
          page: /usr/share/ganeti-ha/docs/reasons/GNH430.md

      - alert: GanetiHaInstancesDown
        # A failover passes through several of these states, and ends within this time.
        expr: max by (cluster) (sum without (state) (ganeti_ha_observed_instances{state=~"down|paused|unknown"})) > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $value }} instances of {{ $labels.cluster }} should run, but no node says that they do"
          description: "Run on the master: gnt-ha status --all"
          page: /usr/share/ganeti-ha/docs/reasons/GNH433.md

      - alert: GanetiHaMirrorBehind
        # A reboot of the secondary node ends within this time.
        expr: time() - min by (cluster, name) (ganeti_ha_mirror_behind_timestamp_seconds) > 1800
        labels:
          severity: warning
        annotations:
          summary: "The DRBD copy of {{ $labels.name }} has been behind for more than 30 minutes"
          description: "If its primary node fails now, it does not fail over. Run on the master: gnt-ha status --all"
          page: /usr/share/ganeti-ha/docs/reasons/GNH435.md

      - alert: GanetiHaUnprotected
        # A rolling maintenance moves instances, and their mirrors catch up within this time.
        expr: max by (cluster, reason) (ganeti_ha_unprotected_instances) > 0
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} instances of {{ $labels.cluster }} would not come back: {{ $labels.reason }}"
          description: "The line `instances` names them. Run on the master: gnt-ha check"
          page: /usr/share/ganeti-ha/docs/check.md

      - alert: GanetiHaProtectionLowered
        expr: max by (cluster, code, reason) (ganeti_ha_protection_lowered) == 1
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.cluster }}: {{ $labels.reason }}"
          description: "The next failure may not be handled. The problems name the command that ends it. Run on the master: gnt-ha status"
          page: "/usr/share/ganeti-ha/docs/reasons/{{ $labels.code }}.md"

      - alert: GanetiHaRepairsStuck
        expr: max by (cluster, code, reason) (ganeti_ha_daemon_problem or ganeti_ha_problem{code="GNH414"}) == 1
        for: 3m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.cluster }}: {{ $labels.reason }}"
          description: "After a failure no instance would start on another node. Run on the master: gnt-ha check"
          page: "/usr/share/ganeti-ha/docs/reasons/{{ $labels.code }}.md"

      - alert: GanetiHaNoPass
        # A pass begins at least every 5 minutes.
        expr: time() - max by (cluster) (ganeti_ha_last_pass_timestamp_seconds) > 900
        labels:
          severity: critical
        annotations:
          summary: "ganeti-maintd of {{ $labels.cluster }} has completed no pass for 15 minutes"
          description: "After a failure no instance would start on another node. Run on the master: gnt-ha check"
          page: /usr/share/ganeti-ha/docs/reasons/GNH409.md

      - alert: GanetiHaIncident
        expr: max by (cluster) (sum without (status) (ganeti_ha_incidents{status=~"noted|pending|failed"})) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} faults of nodes are open in {{ $labels.cluster }}"
          description: "A node says that its hardware fails. Run on the master: gnt-ha incidents"
          page: /usr/share/ganeti-ha/docs/reasons/GNH420.md

      - alert: GanetiHaProblem
        # Not for the problems that have an alert of their own, nor for a node that is away as planned.
        expr: >-
          max by (cluster, code, reason) (ganeti_ha_problem{
            code!~"GNH(102|109|30[3-6]|309|32[0-4]|33[56]|345|347|375|378|40[189]|41[345]|420|43[035])"
          }) == 1
          unless on (cluster, code) (
            ganeti_ha_problem{code=~"GNH(330|376)"} and on (cluster) ganeti_ha_protection_lowered{code=~"GNH33[56]"}
          )
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.cluster }}: {{ $labels.reason }}"
          description: "The page of {{ $labels.code }} says what to do. Run on the master: gnt-ha status"
          page: "/usr/share/ganeti-ha/docs/reasons/{{ $labels.code }}.md"
