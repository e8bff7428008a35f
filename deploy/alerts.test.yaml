# Run with: promtool test rules deploy/alerts.test.yaml
rule_files: [alerts.yaml]
evaluation_interval: 1m

tests:
  - name: an idle node, a busy one and a short restart raise nothing
    interval: 1m
    input_series:
      - {series: 'up{job="p2pledger",instance="idle"}', values: 1x40 0 1x50}
      - {series: 'up{job="other",instance="idle"}', values: 0x90}
      - {series: 'p2pledger_safety_stop{instance="idle"}', values: 0x90}
      - {series: 'p2pledger_state{instance="idle",state="connecting"}', values: 0x41 1 0x50}
      - {series: 'p2pledger_state{instance="idle",state="catching_up"}', values: 0x42 1x3 0x50}
      - {series: 'p2pledger_final_height{instance="idle"}', values: 7x90}
      - {series: 'p2pledger_index_height{instance="idle"}', values: 7x90}
      - {series: 'p2pledger_export_height{instance="idle"}', values: 7x90}
      - {series: 'p2pledger_damaged{instance="idle",kind="block"}', values: 0x90}
      - {series: 'p2pledger_repaired_total{instance="idle"}', values: 3x90}
      - {series: 'process_start_time_seconds{instance="idle"}', values: -86400x90}
      - {series: 'p2pledger_final_height{instance="busy"}', values: 60000+3000x90}
      - {series: 'p2pledger_index_height{instance="busy"}', values: 59000+3000x90}
      - {series: 'p2pledger_export_height{instance="busy"}', values: 0+3000x90}
      - {series: 'p2pledger_disk_free_bytes{instance="busy"}', values: 100000000000-1000000x90}
      # A node that has just started fills its memory quickly, for a while.
      - {series: 'p2pledger_memory_free_bytes{instance="busy"}', values: 8000-100x10 7000x80}
      - {series: 'p2pledger_memory_limit_bytes{instance="busy"}', values: 8000x90}
      - {series: 'p2pledger_proposals_total{instance="busy",validator="A",outcome="proposed"}', values: 0+750x90}
      - {series: 'p2pledger_proposals_total{instance="busy",validator="A",outcome="missed"}', values: 0+1x90}
      - {series: 'p2pledger_proposals_total{instance="busy",validator="A",outcome="excused"}', values: 0+1x90}
      - {series: 'p2pledger_proposals_total{instance="busy",validator="A",outcome="withheld"}', values: 0x30 1x60}
      - {series: 'p2pledger_proposals_total{instance="idle",validator="A",outcome="missed"}', values: 0x30 1x60}
      - {series: 'p2pledger_service_state{instance="idle",service_kind="node",state="starting"}', values: _x41 1x2 stale}
      - {series: 'p2pledger_clock_skew_seconds{instance="idle"}', values: -0.1x30 3 0.1x60}
      - {series: 'p2pledger_ledger_ahead_seconds{instance="idle"}', values: 0x90}
      # The label 'service' is that of a ServiceMonitor.
      - {series: 'p2pledger_ready{instance="idle",service="bank-node",service_kind="node"}', values: 1x40 0x5 1x45}
      - {series: 'up{job="p2pledger-services",instance="relay"}', values: 1x40 0 1x50}
      - {series: 'p2pledger_ready{instance="relay",service_kind="relay"}', values: 1x41 0 1x50}
      - {series: 'p2pledger_link_live{instance="relay"}', values: 1x90}
      - {series: 'p2pledger_link_trust_period_seconds{instance="relay"}', values: 7200x90}
      - {series: 'p2pledger_link_expiry_timestamp_seconds{instance="relay"}', values: 7200x29 9000x29 10800x30}
      - {series: 'p2pledger_certificate_expiry_timestamp_seconds{instance="fix"}', values: 2700000x90}
      - {series: 'p2pledger_fix_waiting_requests{instance="fix"}', values: 0x10 900x3 0x77}
      - {series: 'p2pledger_keeper_failing_payouts{instance="keeper"}', values: 0x10 1x5 0x75}
      - {series: 'p2pledger_mintette_full_ratio{instance="mintette"}', values: 0.5x90}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[90m])', eval_time: 90m, exp_samples: []}

  - name: each fault of a node raises its own alert
    interval: 1m
    input_series:
      - {series: 'up{job="p2pledger",instance="a"}', values: 1 0x20}
      - {series: 'p2pledger_safety_stop{instance="b"}', values: 0 1x20}
      - {series: 'p2pledger_state{instance="c",state="connecting"}', values: 0 1x20}
      - {series: 'p2pledger_state{instance="d",state="stalled"}', values: 0 1x20}
      - {series: 'p2pledger_state{instance="e",state="catching_up"}', values: 0 1x20}
      - {series: 'p2pledger_state{instance="f",state="observing"}', values: 0 1x20}
      - {series: 'p2pledger_faults_contained_total{instance="g"}', values: 0x10 1x10}
      - {series: 'p2pledger_has_parked_tasks{instance="h"}', values: 1x20}
      - {series: 'p2pledger_log_lines_total{instance="i",level="error"}', values: 0x10 1x10}
      - {series: 'p2pledger_damaged{instance="j",kind="block"}', values: 0 1x20}
      - {series: 'p2pledger_service_state{instance="k",service="bank-node",service_kind="node",state="starting"}', values: 1x20}
      - {series: 'p2pledger_clock_skew_seconds{instance="l"}', values: 0 -0.8x20}
      - {series: 'p2pledger_clock_skew_seconds{instance="m"}', values: 0 3600x20}
      - {series: 'p2pledger_ledger_ahead_seconds{instance="n"}', values: 0 60x20}
      - {series: 'p2pledger_signer_available{instance="o"}', values: 1 0x20}
      - {series: 'p2pledger_repaired_total{instance="p"}', values: 0x10 1x10}
      - {series: 'p2pledger_repaired_total{instance="q"}', values: 1x20}
      - {series: 'process_start_time_seconds{instance="q"}', values: 0x20}
      - {series: 'p2pledger_application_wake_up_delay_seconds{instance="r"}', values: 0+60x20}
    promql_expr_test:
      - expr: &firing count by (alertname, instance, validator) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="P2PLedgerNodeDown",instance="a"}', value: 1}
          - {labels: '{alertname="P2PLedgerSafetyStop",instance="b"}', value: 1}
          - {labels: '{alertname="P2PLedgerNoQuorum",instance="c"}', value: 1}
          - {labels: '{alertname="P2PLedgerStalled",instance="d"}', value: 1}
          - {labels: '{alertname="P2PLedgerBehind",instance="e"}', value: 1}
          - {labels: '{alertname="P2PLedgerNotVoting",instance="f"}', value: 1}
          - {labels: '{alertname="P2PLedgerRuleFault",instance="g"}', value: 1}
          - {labels: '{alertname="P2PLedgerRuleFault",instance="h"}', value: 1}
          - {labels: '{alertname="P2PLedgerErrorsLogged",instance="i"}', value: 1}
          - {labels: '{alertname="P2PLedgerDamage",instance="j"}', value: 1}
          - {labels: '{alertname="P2PLedgerSlowStart",instance="k"}', value: 1}
          - {labels: '{alertname="P2PLedgerClockSkew",instance="l"}', value: 1}
          - {labels: '{alertname="P2PLedgerClockSkew",instance="m"}', value: 1}
          - {labels: '{alertname="P2PLedgerLedgerAhead",instance="n"}', value: 1}
          - {labels: '{alertname="P2PLedgerSignerAway",instance="o"}', value: 1}
          - {labels: '{alertname="P2PLedgerDamageRepaired",instance="p"}', value: 1}
          - {labels: '{alertname="P2PLedgerDamageRepaired",instance="q"}', value: 1}
          - {labels: '{alertname="P2PLedgerWakeUpsLate",instance="r"}', value: 1}

  - name: faulty validators are named
    interval: 1m
    input_series:
      - {series: 'p2pledger_validator_unheard{instance="a",validator="B"}', values: 1x60}
      - {series: 'p2pledger_proposals_total{instance="a",validator="C",outcome="proposed"}', values: 0+3x60}
      - {series: 'p2pledger_proposals_total{instance="a",validator="C",outcome="missed"}', values: 0+1x60}
      - {series: 'p2pledger_proposals_total{instance="a",validator="D",outcome="proposed"}', values: 0+100x60}
      - {series: 'p2pledger_proposals_total{instance="a",validator="D",outcome="withheld"}', values: 0x30 4x30}
      - {series: 'p2pledger_proposals_total{instance="a",validator="E",outcome="excused"}', values: 0+1x60}
      - {series: 'p2pledger_proposals_total{instance="a",validator="F",outcome="passed"}', values: 0+100x60}
      - {series: 'p2pledger_proposals_total{instance="a",validator="F",outcome="excused"}', values: 0+1x60}
      - {series: 'p2pledger_state{instance="a",state="voting"}', values: 0 1x59}
      - {series: 'p2pledger_proposals_total{instance="observer",validator="F",outcome="excused"}', values: 0+100x60}
      - {series: 'p2pledger_state{instance="observer",state="voting"}', values: 0x60}
    promql_expr_test:
      - expr: *firing
        eval_time: 1h
        exp_samples:
          - {labels: '{alertname="P2PLedgerValidatorUnheard",instance="a",validator="B"}', value: 1}
          - {labels: '{alertname="P2PLedgerMissedProposals",instance="a",validator="C"}', value: 1}
          - {labels: '{alertname="P2PLedgerWithheldBatches",instance="a",validator="D"}', value: 1}
          - {labels: '{alertname="P2PLedgerTurnsWithoutBlocks",instance="a",validator="E"}', value: 1}
    alert_rule_test:
      - alertname: P2PLedgerWithheldBatches
        eval_time: 1h
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, validator: D}
            exp_annotations: {summary: D proposed blocks whose batches a could not get}

  - name: disk, memory, index and export
    interval: 5m
    input_series:
      - {series: 'p2pledger_disk_free_bytes{instance="a"}', values: 500000000x84}
      - {series: 'p2pledger_disk_free_bytes{instance="b"}', values: 100000000000-500000000x84}
      - {series: 'p2pledger_memory_free_bytes{instance="c"}', values: 700x84}
      - {series: 'p2pledger_memory_limit_bytes{instance="c"}', values: 8000x84}
      - {series: 'p2pledger_memory_free_bytes{instance="d"}', values: 7000-10x84}
      - {series: 'p2pledger_final_height{instance="e"}', values: 0+10x84}
      - {series: 'p2pledger_index_height{instance="e"}', values: 0+10x70 700x14}
      - {series: 'p2pledger_final_height{instance="f"}', values: 5x50 7x34}
      - {series: 'p2pledger_export_height{instance="f"}', values: 5x84}
    promql_expr_test:
      - expr: *firing
        eval_time: 7h
        exp_samples:
          - {labels: '{alertname="P2PLedgerDiskRunsOut",instance="a"}', value: 1}
          - {labels: '{alertname="P2PLedgerDiskRunsOut",instance="b"}', value: 1}
          - {labels: '{alertname="P2PLedgerMemoryRunsOut",instance="c"}', value: 1}
          - {labels: '{alertname="P2PLedgerMemoryRunsOut",instance="d"}', value: 1}
          - {labels: '{alertname="P2PLedgerIndexLag",instance="e"}', value: 1}
          - {labels: '{alertname="P2PLedgerExportLag",instance="f"}', value: 1}

  - name: each fault of a service raises its own alert
    interval: 1m
    input_series:
      - {series: 'up{job="p2pledger-services",instance="a"}', values: 1 0x40}
      - {series: 'p2pledger_ready{instance="b",service_kind="fix"}', values: 1 0x40}
      - {series: 'p2pledger_service_state{instance="c",state="degraded"}', values: 1x40}
      - {series: 'p2pledger_link_live{instance="d"}', values: 1x40}
      - {series: 'p2pledger_link_trust_period_seconds{instance="d"}', values: 3600x40}
      - {series: 'p2pledger_link_expiry_timestamp_seconds{instance="d"}', values: 3600x40}
      - {series: 'p2pledger_link_live{instance="e"}', values: 1x9 0x30}
      - {series: 'p2pledger_link_trust_period_seconds{instance="e"}', values: 600x40}
      - {series: 'p2pledger_link_expiry_timestamp_seconds{instance="e"}', values: 600x40}
      - {series: 'p2pledger_certificate_expiry_timestamp_seconds{instance="f"}', values: 2593000x40}
      - {series: 'p2pledger_fix_waiting_requests{instance="g"}', values: 0+20x40}
      - {series: 'p2pledger_keeper_failing_payouts{instance="h"}', values: 1x40}
      - {series: 'p2pledger_mintette_full_ratio{instance="i"}', values: 0.9x40}
    promql_expr_test:
      - expr: *firing
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="P2PLedgerServiceDown",instance="a"}', value: 1}
          - {labels: '{alertname="P2PLedgerServiceNotReady",instance="b"}', value: 1}
          - {labels: '{alertname="P2PLedgerServiceDegraded",instance="c"}', value: 1}
          - {labels: '{alertname="P2PLedgerLinkExpiring",instance="d"}', value: 1}
          - {labels: '{alertname="P2PLedgerLinkDown",instance="e"}', value: 1}
          - {labels: '{alertname="P2PLedgerCertificateExpiring",instance="f"}', value: 1}
          - {labels: '{alertname="P2PLedgerFixBacklog",instance="g"}', value: 1}
          - {labels: '{alertname="P2PLedgerPayoutFailing",instance="h"}', value: 1}
          - {labels: '{alertname="P2PLedgerPeriodFilling",instance="i"}', value: 1}
