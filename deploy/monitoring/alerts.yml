# Alert rules for Tidegate. Page on `severity: critical`, and file a ticket for `warning`.
# docs/guides/monitoring.md has a runbook entry for each alert. After a change, run
# `promtool test rules *.test.yml`.
groups:
  - name: tidegate-critical
    rules:
      # One series for each Raft group without a quorum. A missing leader is not enough, because
      # Prometheus may just be unable to scrape it; then other nodes are still fresh.
      - record: cluster_group:tidegate_no_quorum:info
        expr: |
          group by (cluster, group) (
            max by (cluster, group) (tidegate_raft_leader) == 0
              and min by (cluster, group) (tidegate_staleness_seconds) > 10
          )

      - alert: TidegateUnavailable
        expr: |
          count by (cluster) (up{job="tidegate"})
            unless on (cluster) tidegate_ready == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "No node of {{ $labels.cluster }} is ready"
          runbook_url: docs/guides/monitoring.md#tidegateunavailable

      - alert: TidegateNoQuorum
        expr: count by (cluster) (cluster_group:tidegate_no_quorum:info)
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Writes fail in {{ $value }} Raft groups of {{ $labels.cluster }}"
          runbook_url: docs/guides/monitoring.md#tidegatenoquorum

      - alert: TidegateNodeStale
        expr: |
          max by (cluster, instance) (
            tidegate_staleness_seconds > 60
              unless on (cluster, group) cluster_group:tidegate_no_quorum:info
          )
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} is not receiving changes"
          runbook_url: docs/guides/monitoring.md#tidegatenodestale

      # The value is the time that is left. A node that has never been fresh has no deadline.
      - alert: TidegateStalenessLimitNear
        expr: |
          clamp_min(min by (cluster) (
            tidegate_staleness_limit_seconds
              - on (cluster, instance) max by (cluster, instance) (tidegate_staleness_seconds < Inf)
              < on (cluster, instance) tidegate_staleness_limit_seconds / 2
          ), 0)
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: >-
            A node of {{ $labels.cluster }} rejects all requests in {{ $value | humanizeDuration }}
          runbook_url: docs/guides/monitoring.md#tidegatestalenesslimitnear

      - alert: TidegateStandbyDown
        expr: min by (cluster) (tidegate_standby_last_heard_seconds) > 30
        for: 10m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.cluster }} has no reachable standby"
          runbook_url: docs/guides/monitoring.md#tidegatestandbydown

      - alert: TidegateDiskFull
        expr: |
          min by (cluster, instance) (tidegate_disk_available_bytes < tidegate_disk_reserve_bytes)
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "A disk of {{ $labels.instance }} is full"
          runbook_url: docs/guides/monitoring.md#tidegatediskfull

      - alert: TidegateAuditFailing
        expr: tidegate_audit_failing == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} cannot write its audit log"
          runbook_url: docs/guides/monitoring.md#tidegateauditfailing

      # The second condition finds alarms that were raised before the first scrape.
      - alert: TidegateAlarm
        expr: |
          increase(tidegate_alarms_total[15m]) > 0
            or (tidegate_alarms_total > 0 and tidegate_uptime_seconds < 900)
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} raised an alarm; see its log"
          runbook_url: docs/guides/monitoring.md#tidegatealarm

      - record: certificate:tidegate_remaining:seconds
        expr: |
          (
            tidegate_certificate_expiration_timestamp_seconds
              or tidegate_gateway_certificate_expiration_timestamp_seconds
              or tidegate_agent_certificate_expiration_timestamp_seconds
          ) - time()

      - alert: TidegateCertificateExpiresSoon
        expr: certificate:tidegate_remaining:seconds < 2 * 86400
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: >-
            The {{ $labels.certificate }} certificate of {{ $labels.instance }} is about to expire
          runbook_url: docs/guides/monitoring.md#tidegatecertificateexpiressoon

      - alert: TidegateGatewayUnavailable
        expr: |
          count by (cluster, gateway) (up{job="tidegate-gateway"})
            unless on (cluster, gateway) tidegate_gateway_ready == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "No instance of gateway {{ $labels.gateway }} is ready"
          runbook_url: docs/guides/monitoring.md#tidegategatewayunavailable

      - alert: TidegateGatewayUpstreamFailing
        expr: |
          sum by (cluster, gateway) (rate(tidegate_gateway_upstream_failures_total[2m]))
            / sum by (cluster, gateway) (rate(tidegate_gateway_upstream_seconds_count[2m]))
            > 0.25
        for: 3m
        labels: { severity: critical }
        annotations:
          summary: "Gateway {{ $labels.gateway }} cannot reach its upstream"
          runbook_url: docs/guides/monitoring.md#tidegategatewayupstreamfailing

      # Client errors are left out, so that they cannot hide an outage. The two alerts above take
      # precedence, because they name the cause.
      - alert: TidegateGatewayRequestsFailing
        expr: |
          count by (cluster, gateway) (
            sum by (cluster, gateway, instance) (
              rate(tidegate_gateway_requests_total{status=~"500|502|503|504"}[2m])
            ) / sum by (cluster, gateway, instance) (
              rate(tidegate_gateway_requests_total{status!~"4.."}[2m])
            ) > 0.25
          ) unless on (cluster, gateway)
            ALERTS{alertname=~"TidegateGatewayUnavailable|TidegateGatewayUpstreamFailing"}
        for: 3m
        labels: { severity: critical }
        annotations:
          summary: "Requests fail at {{ $value }} instances of gateway {{ $labels.gateway }}"
          runbook_url: docs/guides/monitoring.md#tidegategatewayrequestsfailing

      - alert: TidegateAgentDisconnected
        expr: count by (cluster) (tidegate_agent_connected == 0 or tidegate_agent_ready == 0)
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} agents of {{ $labels.cluster }} are not receiving changes"
          runbook_url: docs/guides/monitoring.md#tidegateagentdisconnected

  - name: tidegate-warning
    rules:
      - alert: TidegateNotScraped
        expr: absent(up{job="tidegate"})
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Prometheus has no Tidegate targets"
          runbook_url: docs/guides/monitoring.md#tidegatenotscraped

      - alert: TidegateNodeDown
        expr: up{job="tidegate"} == 0 or tidegate_ready == 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is down or not ready"
          runbook_url: docs/guides/monitoring.md#tidegatenodedown

      # This does not page, because a client with a very short deadline can cause it.
      - alert: TidegateRequestsFailing
        expr: |
          sum by (cluster, reason) (
            rate(tidegate_rejected_requests_total{
              reason=~"NO_QUORUM|UNKNOWN_OUTCOME|DISK_FULL|INTERNAL|ACCOUNT_FENCED"
            }[2m])
          ) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Requests to {{ $labels.cluster }} fail with {{ $labels.reason }}"
          runbook_url: docs/guides/monitoring.md#tidegaterequestsfailing

      - alert: TidegateWritesSlow
        expr: |
          histogram_quantile(0.9, sum by (cluster, instance, le) (
            rate(tidegate_request_duration_seconds_bucket{kind="write"}[5m])
          )) > 2
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Writes through {{ $labels.instance }} are slow"
          runbook_url: docs/guides/monitoring.md#tidegatewritesslow

      - alert: TidegateFrequentElections
        expr: max by (cluster) (delta(tidegate_raft_term[15m])) > 20
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Leadership in {{ $labels.cluster }} is unstable"
          runbook_url: docs/guides/monitoring.md#tidegatefrequentelections

      - alert: TidegateDiskLow
        expr: |
          min by (cluster, instance) (
            (tidegate_disk_available_bytes - tidegate_disk_reserve_bytes) / tidegate_disk_size_bytes
          ) < 0.15
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "A disk of {{ $labels.instance }} is almost full"
          runbook_url: docs/guides/monitoring.md#tidegatedisklow

      - alert: TidegateDiskStalled
        expr: tidegate_disk_stall_seconds > 30
        labels: { severity: warning }
        annotations:
          summary: "The disk of {{ $labels.instance }} does not respond"
          runbook_url: docs/guides/monitoring.md#tidegatediskstalled

      - alert: TidegateStoreUntrusted
        expr: tidegate_store_untrusted == 1
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} does not trust its store, and has not healed"
          runbook_url: docs/guides/monitoring.md#tidegatestoreuntrusted

      # The value is the time left. `for` exceeds the range, so that a single jump does not count.
      - alert: TidegateAuditLogFillingUp
        expr: |
          clamp_min(1 - tidegate_audit_log_used_ratio, 0)
            / (deriv(tidegate_audit_log_used_ratio[24h]) > 0) < 60 * 86400
        for: 36h
        labels: { severity: warning }
        annotations:
          summary: >-
            The audit log of {{ $labels.instance }} will run out of room in
            {{ $value | humanizeDuration }}
          runbook_url: docs/guides/monitoring.md#tidegateauditlogfillingup

      - alert: TidegateAuditLogNearLimit
        expr: tidegate_audit_log_bytes > 0.85 * tidegate_audit_log_limit_bytes
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The audit log of {{ $labels.instance }} is near its size limit"
          runbook_url: docs/guides/monitoring.md#tidegateauditlognearlimit

      - alert: TidegateAuditShareLow
        expr: tidegate_audit_shares_low > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "An account is running out of its share of the audit log"
          runbook_url: docs/guides/monitoring.md#tidegateauditsharelow

      - alert: TidegateAuditRecordsDropped
        expr: increase(tidegate_audit_dropped_total[15m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} dropped audit records"
          runbook_url: docs/guides/monitoring.md#tidegateauditrecordsdropped

      - alert: TidegateAuditSinkFailing
        expr: tidegate_audit_sink_failing == 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Delivery to audit sink {{ $labels.sink }} is failing"
          runbook_url: docs/guides/monitoring.md#tidegateauditsinkfailing

      - alert: TidegateAuditAlarm
        expr: |
          sum by (cluster, rule) (
            increase(tidegate_audit_alarms_total{
              rule=~"CredentialSpraying|DormantKeyUsed|QuarantineExpiring|RootRecovery|TokenReused"
            }[15m])
          ) > 0
        labels: { severity: warning }
        annotations:
          summary: "Audit alarm {{ $labels.rule }} in {{ $labels.cluster }}"
          runbook_url: docs/guides/monitoring.md#tidegateauditalarm

      - alert: TidegateVoterReplaced
        expr: |
          sum by (cluster) (increase(tidegate_audit_alarms_total{rule="VoterReplaced"}[1h])) > 0
        labels: { severity: warning }
        annotations:
          summary: "A spare is replacing a dead voter in {{ $labels.cluster }}"
          runbook_url: docs/guides/monitoring.md#tidegatevoterreplaced

      # Comparing with Prometheus's clock finds an error that all voters share.
      - alert: TidegateClockWrong
        expr: |
          tidegate_clock_skewed == 1
            or abs(tidegate_time_seconds - timestamp(tidegate_time_seconds)) > 10
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "The clock of {{ $labels.instance }} is wrong"
          runbook_url: docs/guides/monitoring.md#tidegateclockwrong

      - alert: TidegateGroupTimeAhead
        expr: max by (cluster, group) (tidegate_group_time_ahead_seconds) > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "The time of Raft group {{ $labels.group }} is in the future"
          runbook_url: docs/guides/monitoring.md#tidegategrouptimeahead

      - alert: TidegateBackupMissing
        expr: time() - max by (cluster) (tidegate_last_backup_timestamp_seconds) > 2 * 86400
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.cluster }} has no backup from the last two days"
          runbook_url: docs/guides/monitoring.md#tidegatebackupmissing

      - alert: TidegateCertificateExpiring
        expr: certificate:tidegate_remaining:seconds < 21 * 86400
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: >-
            The {{ $labels.certificate }} certificate of {{ $labels.instance }} needs renewal
          runbook_url: docs/guides/monitoring.md#tidegatecertificateexpiring

      - alert: TidegateTlsReloadFailing
        expr: |
          tidegate_tls_reload_failing == 1
            or tidegate_gateway_tls_reload_failing == 1
            or tidegate_agent_tls_reload_failing == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot load its new certificates"
          runbook_url: docs/guides/monitoring.md#tidegatetlsreloadfailing

      - alert: TidegateVersionsDiffer
        expr: count by (cluster) (count by (cluster, version) (tidegate_node_info)) > 1
        for: 6h
        labels: { severity: warning }
        annotations:
          summary: "The nodes of {{ $labels.cluster }} run different versions"
          runbook_url: docs/guides/monitoring.md#tidegateversionsdiffer

      - alert: TidegateControllerFailing
        expr: rate(tidegate_controller_errors_total[2m]) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Controller {{ $labels.controller }} keeps failing on {{ $labels.instance }}"
          runbook_url: docs/guides/monitoring.md#tidegatecontrollerfailing

      - alert: TidegateInactivityBlocked
        expr: tidegate_inactivity_blocked > 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot warn or disable inactive users and keys"
          runbook_url: docs/guides/monitoring.md#tidegateinactivityblocked

      - alert: TidegateGatewayInstanceDown
        expr: up{job="tidegate-gateway"} == 0 or tidegate_gateway_ready == 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Gateway instance {{ $labels.instance }} is down or not ready"
          runbook_url: docs/guides/monitoring.md#tidegategatewayinstancedown

      - alert: TidegateGatewayAuditOnly
        expr: tidegate_gateway_audit_only == 1
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "Gateway instance {{ $labels.instance }} does not enforce policies"
          runbook_url: docs/guides/monitoring.md#tidegategatewayauditonly

      - alert: TidegateGatewayAccessLogLost
        expr: increase(tidegate_gateway_access_log_lost_total[15m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "Gateway instance {{ $labels.instance }} lost access log records"
          runbook_url: docs/guides/monitoring.md#tidegategatewayaccessloglost

      - alert: TidegateAgentDown
        expr: up{job="tidegate-agent"} == 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Agent {{ $labels.instance }} is down"
          runbook_url: docs/guides/monitoring.md#tidegateagentdown
