# Unit tests for alerts.yml: `promtool test rules alerts.test.yml`. Each check lists all alerts that
# fire at that time.
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  - name: nothing is scraped
    interval: 30s
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - { labels: '{alertname="TidegateNotScraped"}', value: 1 }

  - name: all nodes are down or not ready
    interval: 30s
    input_series:
      - { series: 'up{job="tidegate", instance="n1"}', values: 0x30 }
      - { series: 'up{job="tidegate", instance="n2"}', values: 1x30 }
      - { series: 'tidegate_ready{instance="n2"}', values: 0x30 }
    promql_expr_test:
      - expr: &firing >-
          group by (alertname) (ALERTS{alertstate="firing", alertname!="TidegateNotScraped"})
        eval_time: 2m
        exp_samples:
          - { labels: '{alertname="TidegateUnavailable"}', value: 1 }
      - expr: *firing
        eval_time: 11m
        exp_samples:
          - { labels: '{alertname="TidegateNodeDown"}', value: 1 }
          - { labels: '{alertname="TidegateUnavailable"}', value: 1 }

  - name: one node is down
    interval: 30s
    input_series:
      - { series: 'up{job="tidegate", instance="n1"}', values: 0x30 }
      - { series: 'up{job="tidegate", instance="n2"}', values: 1x30 }
      - { series: 'tidegate_ready{instance="n2"}', values: 1x30 }
    promql_expr_test:
      - { expr: *firing, eval_time: 9m, exp_samples: [] }
      - expr: *firing
        eval_time: 11m
        exp_samples:
          - { labels: '{alertname="TidegateNodeDown"}', value: 1 }

  - name: a lost quorum does not also page for each stale node
    interval: 30s
    input_series:
      - { series: 'tidegate_raft_leader{instance="n1", group="1"}', values: 0x30 }
      - { series: 'tidegate_staleness_seconds{instance="n1", group="1"}', values: 0+30x30 }
    promql_expr_test:
      - { expr: *firing, eval_time: 1m, exp_samples: [] }
      - expr: *firing
        eval_time: 9m
        exp_samples:
          - { labels: '{alertname="TidegateNoQuorum"}', value: 1 }

  - name: the leader is not scraped, and one other node is stale
    interval: 30s
    input_series:
      - { series: 'tidegate_raft_leader{instance="n1", group="1"}', values: 0x30 }
      - { series: 'tidegate_staleness_seconds{instance="n1", group="1"}', values: 0x30 }
      - { series: 'tidegate_staleness_seconds{instance="n2", group="1"}', values: 0+30x30 }
    promql_expr_test:
      - { expr: *firing, eval_time: 3m, exp_samples: [] }
      - expr: *firing
        eval_time: 9m
        exp_samples:
          - { labels: '{alertname="TidegateNodeStale"}', value: 1 }

  - name: a lost quorum pages again halfway to the staleness limit
    interval: 30s
    input_series:
      - { series: 'tidegate_raft_leader{instance="n1", group="1"}', values: 0x740 }
      - { series: 'tidegate_staleness_seconds{instance="n1", group="1"}', values: 0+30x740 }
      - { series: 'tidegate_staleness_limit_seconds{instance="n1"}', values: 21600x740 }
      - { series: 'tidegate_staleness_seconds{instance="new", group="1"}', values: +Inf +Inf +Inf +Inf }
      - { series: 'tidegate_staleness_limit_seconds{instance="new"}', values: 21600x3 }
    promql_expr_test:
      - expr: *firing
        eval_time: 3m
        exp_samples:
          - { labels: '{alertname="TidegateNoQuorum"}', value: 1 }
      - expr: *firing
        eval_time: 179m
        exp_samples:
          - { labels: '{alertname="TidegateNoQuorum"}', value: 1 }
      - expr: *firing
        eval_time: 183m
        exp_samples:
          - { labels: '{alertname="TidegateNoQuorum"}', value: 1 }
          - { labels: '{alertname="TidegateStalenessLimitNear"}', value: 1 }
      - expr: *firing
        eval_time: 365m
        exp_samples:
          - { labels: '{alertname="TidegateNoQuorum"}', value: 1 }
          - { labels: '{alertname="TidegateStalenessLimitNear"}', value: 1 }

  - name: one node loses the standby, then all do
    interval: 30s
    input_series:
      - { series: 'tidegate_standby_last_heard_seconds{instance="n1"}', values: 0+30x60 }
      - { series: 'tidegate_standby_last_heard_seconds{instance="n2"}', values: 0x29 0+30x30 }
    promql_expr_test:
      - { expr: *firing, eval_time: 25m, exp_samples: [] }
      - expr: *firing
        eval_time: 27m
        exp_samples:
          - { labels: '{alertname="TidegateStandbyDown"}', value: 1 }

  - name: a disk fills up
    interval: 30s
    input_series:
      - { series: 'tidegate_disk_size_bytes{instance="n1"}', values: 100x60 }
      - { series: 'tidegate_disk_reserve_bytes{instance="n1"}', values: 5x60 }
      - { series: 'tidegate_disk_available_bytes{instance="n1"}', values: 21x9 19x39 4x9 }
    promql_expr_test:
      - { expr: *firing, eval_time: 19m, exp_samples: [] }
      - expr: *firing
        eval_time: 21m
        exp_samples:
          - { labels: '{alertname="TidegateDiskLow"}', value: 1 }
      - expr: *firing
        eval_time: 27m
        exp_samples:
          - { labels: '{alertname="TidegateDiskFull"}', value: 1 }
          - { labels: '{alertname="TidegateDiskLow"}', value: 1 }

  - name: a disk is slow, and then hangs
    interval: 30s
    input_series:
      - { series: 'tidegate_disk_stall_seconds{instance="n1"}', values: 4x9 20+30x9 }
    promql_expr_test:
      - { expr: *firing, eval_time: 4m, exp_samples: [] }
      - expr: *firing
        eval_time: 7m
        exp_samples:
          - { labels: '{alertname="TidegateDiskStalled"}', value: 1 }

  - name: one node heals, and another cannot
    interval: 30s
    input_series:
      - { series: 'tidegate_store_untrusted{instance="n1"}', values: 1 1 0x10 }
      - { series: 'tidegate_store_untrusted{instance="n2"}', values: 0 0 1x10 }
    promql_expr_test:
      - { expr: *firing, eval_time: 2m, exp_samples: [] }
      - expr: *firing
        eval_time: 5m
        exp_samples:
          - { labels: '{alertname="TidegateStoreUntrusted"}', value: 1 }

  - name: an alarm is raised after a long uptime
    interval: 30s
    input_series:
      - { series: 'tidegate_alarms_total{instance="n1"}', values: 3x9 4x50 }
      - { series: 'tidegate_uptime_seconds{instance="n1"}', values: 9000+30x60 }
    promql_expr_test:
      - { expr: *firing, eval_time: 4m, exp_samples: [] }
      - expr: *firing
        eval_time: 6m
        exp_samples:
          - { labels: '{alertname="TidegateAlarm"}', value: 1 }
      - { expr: *firing, eval_time: 25m, exp_samples: [] }

  - name: an alarm is raised before the first scrape
    interval: 30s
    input_series:
      - { series: 'tidegate_alarms_total{instance="n1"}', values: 1x60 }
      - { series: 'tidegate_uptime_seconds{instance="n1"}', values: 0+30x60 }
    promql_expr_test:
      - expr: *firing
        eval_time: 1m
        exp_samples:
          - { labels: '{alertname="TidegateAlarm"}', value: 1 }
      - { expr: *firing, eval_time: 16m, exp_samples: [] }

  - name: certificates expire in 20 days, then in one
    interval: 30s
    input_series:
      - series: tidegate_certificate_expiration_timestamp_seconds{instance="n1"}
        values: 1728000x129 86400x20
    promql_expr_test:
      - expr: *firing
        eval_time: 62m
        exp_samples:
          - { labels: '{alertname="TidegateCertificateExpiring"}', value: 1 }
      - expr: *firing
        eval_time: 72m
        exp_samples:
          - { labels: '{alertname="TidegateCertificateExpiresSoon"}', value: 1 }
          - { labels: '{alertname="TidegateCertificateExpiring"}', value: 1 }

  - name: a gateway cannot load the replacement of an expiring certificate
    interval: 30s
    input_series:
      - series: tidegate_gateway_certificate_expiration_timestamp_seconds{instance="g1"}
        values: 86400x130
      - { series: 'tidegate_gateway_tls_reload_failing{instance="g1"}', values: 1x130 }
    promql_expr_test:
      - expr: *firing
        eval_time: 62m
        exp_samples:
          - { labels: '{alertname="TidegateCertificateExpiresSoon"}', value: 1 }
          - { labels: '{alertname="TidegateCertificateExpiring"}', value: 1 }
          - { labels: '{alertname="TidegateTlsReloadFailing"}', value: 1 }

  - name: an agent cannot load the replacement of an expiring certificate
    interval: 30s
    input_series:
      - series: tidegate_agent_certificate_expiration_timestamp_seconds{instance="a1"}
        values: 86400x130
      - { series: 'tidegate_agent_tls_reload_failing{instance="a1"}', values: 1x130 }
    promql_expr_test:
      - expr: *firing
        eval_time: 62m
        exp_samples:
          - { labels: '{alertname="TidegateCertificateExpiresSoon"}', value: 1 }
          - { labels: '{alertname="TidegateCertificateExpiring"}', value: 1 }
          - { labels: '{alertname="TidegateTlsReloadFailing"}', value: 1 }

  - name: one gateway instance fails, then the other
    interval: 30s
    input_series:
      - { series: 'up{job="tidegate-gateway", instance="g1"}', values: 0x40 }
      - { series: 'up{job="tidegate-gateway", instance="g2"}', values: 1x40 }
      - { series: 'tidegate_gateway_ready{instance="g2"}', values: 1x29 0x10 }
    promql_expr_test:
      - expr: *firing
        eval_time: 11m
        exp_samples:
          - { labels: '{alertname="TidegateGatewayInstanceDown"}', value: 1 }
      - expr: *firing
        eval_time: 17m
        exp_samples:
          - { labels: '{alertname="TidegateGatewayInstanceDown"}', value: 1 }
          - { labels: '{alertname="TidegateGatewayUnavailable"}', value: 1 }

  - name: a tenth of upstream requests fail, then half
    interval: 30s
    input_series:
      - { series: 'tidegate_gateway_upstream_seconds_count{instance="g1"}', values: 0+10x40 }
      - series: tidegate_gateway_upstream_failures_total{instance="g1"}
        values: 0+1x19 24+5x20
      - series: tidegate_gateway_requests_total{instance="g1", status="503"}
        values: 0x19 5+5x20
    promql_expr_test:
      - { expr: *firing, eval_time: 9m, exp_samples: [] }
      - expr: *firing
        eval_time: 16m
        exp_samples:
          - { labels: '{alertname="TidegateGatewayUpstreamFailing"}', value: 1 }

  - name: one ready instance of a busy gateway starts to return 503
    interval: 30s
    input_series:
      - { series: 'tidegate_gateway_requests_total{instance="g1", status="200"}', values: 0+900x40 }
      - { series: 'tidegate_gateway_requests_total{instance="g1", status="503"}', values: 0+9x40 }
      - { series: 'tidegate_gateway_requests_total{instance="g2", status="403"}', values: 0+900x40 }
      - { series: 'tidegate_gateway_requests_total{instance="g2", status="501"}', values: 0+9x40 }
      - series: tidegate_gateway_requests_total{instance="g2", status="503"}
        values: 0x19 9+9x20
    promql_expr_test:
      - { expr: *firing, eval_time: 9m, exp_samples: [] }
      - expr: *firing
        eval_time: 16m
        exp_samples:
          - { labels: '{alertname="TidegateGatewayRequestsFailing"}', value: 1 }

  - name: an agent reconnects, disconnects, is connected but stale, and stops
    interval: 30s
    input_series:
      - { series: 'tidegate_agent_connected{instance="a1"}', values: 0x2 1x6 0x9 1x19 stale }
      - { series: 'tidegate_agent_ready{instance="a1"}', values: 1x29 0x9 stale }
      - { series: 'up{job="tidegate-agent", instance="a1"}', values: 1x39 0x30 }
    promql_expr_test:
      - { expr: *firing, eval_time: 2m, exp_samples: [] }
      - expr: *firing
        eval_time: 8m
        exp_samples:
          - { labels: '{alertname="TidegateAgentDisconnected"}', value: 1 }
      - { expr: *firing, eval_time: 12m, exp_samples: [] }
      - expr: *firing
        eval_time: 18m
        exp_samples:
          - { labels: '{alertname="TidegateAgentDisconnected"}', value: 1 }
      - expr: *firing
        eval_time: 31m
        exp_samples:
          - { labels: '{alertname="TidegateAgentDown"}', value: 1 }

  - name: denials and a brief election are not failures
    interval: 30s
    input_series:
      - series: tidegate_rejected_requests_total{instance="n1", reason="ACCESS_DENIED"}
        values: 0+9x30
      - series: tidegate_rejected_requests_total{instance="n1", reason="NO_QUORUM"}
        values: 0 0 9x17 10+1x20
    promql_expr_test:
      - { expr: *firing, eval_time: 7m, exp_samples: [] }
      - expr: *firing
        eval_time: 17m
        exp_samples:
          - { labels: '{alertname="TidegateRequestsFailing"}', value: 1 }

  - name: writes are slow and leaders keep changing
    interval: 30s
    input_series:
      - series: tidegate_request_duration_seconds_bucket{instance="n1", kind="write", le="2.048"}
        values: 0+1x40
      - series: tidegate_request_duration_seconds_bucket{instance="n1", kind="write", le="+Inf"}
        values: 0+2x40
      - { series: 'tidegate_raft_term{instance="n1", group="1"}', values: 0+2x40 }
    promql_expr_test:
      - expr: *firing
        eval_time: 19m
        exp_samples:
          - { labels: '{alertname="TidegateFrequentElections"}', value: 1 }
          - { labels: '{alertname="TidegateWritesSlow"}', value: 1 }

  - name: the audit log has problems
    interval: 30s
    input_series:
      - { series: 'tidegate_audit_failing{instance="n1"}', values: 1x40 }
      - { series: 'tidegate_audit_log_bytes{instance="n1"}', values: 90x40 }
      - { series: 'tidegate_audit_log_limit_bytes{instance="n1"}', values: 100x40 }
      - { series: 'tidegate_audit_shares_low{instance="n1"}', values: 1x40 }
      - { series: 'tidegate_audit_dropped_total{instance="n1"}', values: 0+1x40 }
      - { series: 'tidegate_audit_sink_failing{instance="n1"}', values: 1x40 }
    promql_expr_test:
      - expr: *firing
        eval_time: 16m
        exp_samples:
          - { labels: '{alertname="TidegateAuditFailing"}', value: 1 }
          - { labels: '{alertname="TidegateAuditLogNearLimit"}', value: 1 }
          - { labels: '{alertname="TidegateAuditRecordsDropped"}', value: 1 }
          - { labels: '{alertname="TidegateAuditShareLow"}', value: 1 }
          - { labels: '{alertname="TidegateAuditSinkFailing"}', value: 1 }

  - name: a routine audit alarm, then a suspicious one
    interval: 30s
    input_series:
      - { series: 'tidegate_audit_alarms_total{instance="n1", rule="RootUsed"}', values: 0+1x20 }
      - series: tidegate_audit_alarms_total{instance="n1", rule="TokenReused"}
        values: 0x9 1x10
    promql_expr_test:
      - { expr: *firing, eval_time: 4m, exp_samples: [] }
      - expr: *firing
        eval_time: 6m
        exp_samples:
          - { labels: '{alertname="TidegateAuditAlarm"}', value: 1 }

  - name: a spare replaces a voter
    interval: 30s
    input_series:
      - series: tidegate_audit_alarms_total{instance="n1", rule="VoterReplaced"}
        values: 0x9 1x10
    promql_expr_test:
      - { expr: *firing, eval_time: 4m, exp_samples: [] }
      - expr: *firing
        eval_time: 6m
        exp_samples:
          - { labels: '{alertname="TidegateVoterReplaced"}', value: 1 }

  - name: a clock that the voters confirm jumps ahead
    interval: 30s
    input_series:
      - { series: 'tidegate_clock_skewed{instance="n1"}', values: 0x30 }
      - { series: 'tidegate_time_seconds{instance="n1"}', values: 0+30x9 400+30x20 }
      - series: tidegate_group_time_ahead_seconds{instance="n1", group="1"}
        values: 0x9 100x20
    promql_expr_test:
      - { expr: *firing, eval_time: 4m, exp_samples: [] }
      - expr: *firing
        eval_time: 8m
        exp_samples:
          - { labels: '{alertname="TidegateClockWrong"}', value: 1 }
          - { labels: '{alertname="TidegateGroupTimeAhead"}', value: 1 }

  - name: an upgrade is abandoned
    interval: 30s
    input_series:
      - { series: 'tidegate_node_info{instance="n1", version="0.1.0"}', values: 1x730 }
      - { series: 'tidegate_node_info{instance="n2", version="0.2.0"}', values: 1x730 }
    promql_expr_test:
      - { expr: *firing, eval_time: 5h, exp_samples: [] }
      - expr: *firing
        eval_time: 361m
        exp_samples:
          - { labels: '{alertname="TidegateVersionsDiffer"}', value: 1 }

  - name: the last backup ages
    interval: 30s
    input_series:
      - { series: 'tidegate_last_backup_timestamp_seconds{instance="n1"}', values: -169200x250 }
      - { series: 'tidegate_last_backup_timestamp_seconds{instance="n2"}', values: -999999x250 }
    promql_expr_test:
      - { expr: *firing, eval_time: 119m, exp_samples: [] }
      - expr: *firing
        eval_time: 122m
        exp_samples:
          - { labels: '{alertname="TidegateBackupMissing"}', value: 1 }

  - name: background work fails
    interval: 30s
    input_series:
      - { series: 'tidegate_tls_reload_failing{instance="n1"}', values: 1x40 }
      - { series: 'tidegate_controller_errors_total{instance="n1"}', values: 0+1x40 }
    promql_expr_test:
      - expr: *firing
        eval_time: 17m
        exp_samples:
          - { labels: '{alertname="TidegateControllerFailing"}', value: 1 }
          - { labels: '{alertname="TidegateTlsReloadFailing"}', value: 1 }

  - name: inactivity enforcement stays blocked
    interval: 30s
    input_series:
      - { series: 'tidegate_inactivity_blocked{instance="n1"}', values: 3x130 0x10 }
    promql_expr_test:
      - { expr: *firing, eval_time: 59m, exp_samples: [] }
      - expr: *firing
        eval_time: 61m
        exp_samples:
          - { labels: '{alertname="TidegateInactivityBlocked"}', value: 1 }
      - { expr: *firing, eval_time: 68m, exp_samples: [] }

  - name: a gateway neither enforces nor logs
    interval: 30s
    input_series:
      - { series: 'tidegate_gateway_audit_only{instance="g1"}', values: 1x130 }
      - { series: 'tidegate_gateway_access_log_lost_total{instance="g1"}', values: 0+1x130 }
    promql_expr_test:
      - expr: *firing
        eval_time: 61m
        exp_samples:
          - { labels: '{alertname="TidegateGatewayAccessLogLost"}', value: 1 }
          - { labels: '{alertname="TidegateGatewayAuditOnly"}', value: 1 }
