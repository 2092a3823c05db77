# Alerts for Prometheus. All nodes may report the same numbers, so each rule joins them by cluster.
# The alerts about problems take their label `severity` from the metric, so it is the same as in gnt-ha status.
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
          page: /usr/share/ganeti-ha/docs/how-to/monitoring.md

      - alert: GanetiHaOldMetrics
        expr: time() - max by (cluster, instance) (ganeti_ha_observed_timestamp_seconds) > 600
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} sends old metrics of {{ $labels.cluster }}"
          description: "Its textfile is no longer written, so other alerts may be wrong. Run there: gnt-ha status -o prometheus"
          page: /usr/share/ganeti-ha/docs/how-to/monitoring.md

      - alert: GanetiHaFailover
        # Also if all went well: the node stays off until somebody looks. A rehearsal is not in this metric.
        expr: time() - max by (cluster, node, kind) (ganeti_ha_last_failure_timestamp_seconds) < 3600
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.node }} of {{ $labels.cluster }} {{ if eq $labels.kind `failure` }}has failed{{ else }}was fenced{{ end }}"
          description: "The report says what was done, and what is left for you. Run on the master: gnt-ha report"
          page: /usr/share/ganeti-ha/docs/how-to/recover.md

      - alert: GanetiHaInstanceRunsTwice
        # Both copies may write to the same disks, so this problem has the shortest delay.
        expr: >-
          max by (cluster, code, severity, node, name, reason, remedy)
          (ganeti_ha_problem{code="GNH430"})
        for: 30s
        annotations:
          summary: "{{ or $labels.name $labels.node $labels.cluster }}: {{ $labels.reason }}"
          description: "{{ $labels.remedy }}"
          page: "/usr/share/ganeti-ha/docs/reference/reasons/{{ $labels.code }}.md"

      - alert: GanetiHaCritical
        # A failover that goes well ends within this time.
        expr: >-
          max by (cluster, code, severity, node, name, reason, remedy)
          (ganeti_ha_problem{severity="critical",code!="GNH430"})
        for: 2m
        annotations:
          summary: "{{ or $labels.name $labels.node $labels.cluster }}: {{ $labels.reason }}"
          description: "{{ $labels.remedy }}"
          page: "/usr/share/ganeti-ha/docs/reference/reasons/{{ $labels.code }}.md"

      - alert: GanetiHaWarning
        # A reboot ends within this time.
        expr: >-
          max by (cluster, code, severity, node, name, reason, remedy)
          (ganeti_ha_problem{severity="warning",planned="false"})
        for: 10m
        annotations:
          summary: "{{ or $labels.name $labels.node $labels.cluster }}: {{ $labels.reason }}"
          description: "{{ $labels.remedy }}"
          page: "/usr/share/ganeti-ha/docs/reference/reasons/{{ $labels.code }}.md"

      - alert: GanetiHaPlannedWork
        # A pause or a maintenance may have been forgotten. The notification has the same delay.
        expr: >-
          max by (cluster, code, severity, node, name, reason, remedy)
          (ganeti_ha_problem{severity="warning",planned="true"})
        for: 1h
        annotations:
          summary: "{{ or $labels.name $labels.node $labels.cluster }}: {{ $labels.reason }}"
          description: "{{ $labels.remedy }}"
          page: "/usr/share/ganeti-ha/docs/reference/reasons/{{ $labels.code }}.md"

      - alert: GanetiHaStaysCritical
        # One problem may follow another, so that none lasts long enough for its own alert.
        expr: >-
          max by (cluster) (ganeti_ha_health{state="critical"}) == 1
          unless on (cluster) ALERTS{alertstate="firing",severity="critical",code=~"GNH.+"}
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.cluster }} has been critical for 5 minutes"
          description: "Run on any node: gnt-ha status"
          page: /usr/share/ganeti-ha/docs/how-to/recover.md

      - alert: GanetiHaUnprotected
        # A rolling maintenance moves instances, and their mirrors catch up within this time.
        # The mode observe is a choice, so the instances that wait for gnt-ha recover do not count.
        expr: max by (cluster) (sum without (reason) (ganeti_ha_unprotected_instances{reason!="after-recover"})) > 0
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "Instances of {{ $labels.cluster }} that are not protected: {{ $value }}"
          description: "They may stay down after a failure of their node. For the remedy, run: gnt-ha check"
          page: /usr/share/ganeti-ha/docs/reference/checks.md
