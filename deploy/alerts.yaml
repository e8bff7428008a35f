# Prometheus alert rules for nodes in the job "p2pledger", and the other services in the job "p2pledger-services".
# docs/operating/monitoring.md says what to do about each. An idle network makes no blocks, so no rule expects one.
groups:
  - name: p2pledger-node
    rules:
      - alert: P2PLedgerNodeDown
        expr: up{job="p2pledger"} == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is down or hangs; 'p2pledger node doctor' says why"
      - alert: P2PLedgerSafetyStop
        expr: p2pledger_safety_stop == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} saw a fork or a foreign state root, and waits for its operator"
      - alert: P2PLedgerNoQuorum
        expr: p2pledger_state{state="connecting"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} hears no quorum of validators"
      - alert: P2PLedgerStalled
        expr: p2pledger_state{state="stalled"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Work waits at {{ $labels.instance }}, and no block becomes final"
      - alert: P2PLedgerBehind
        expr: p2pledger_state{state="catching_up"} == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is behind the other nodes"
      - alert: P2PLedgerNotVoting
        expr: p2pledger_state{state=~"waiting|observing"} == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not vote: it is {{ $labels.state }}"
      - alert: P2PLedgerSignerAway
        expr: p2pledger_signer_available == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot vote: its signer or hardware module does not answer"
      - alert: P2PLedgerSlowStart
        expr: p2pledger_service_state{service_kind="node",state="starting"} == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is still replaying blocks or fetching a snapshot"
      - alert: P2PLedgerClockSkew
        expr: abs(p2pledger_clock_skew_seconds) > 0.5
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ $labels.instance }} is more than half a second from those of the validators"
      - alert: P2PLedgerLedgerAhead
        expr: p2pledger_ledger_ahead_seconds > 5
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The newest block is ahead of the clock of {{ $labels.instance }}"
      - alert: P2PLedgerRuleFault
        expr: increase(p2pledger_faults_contained_total[15m]) > 0 or p2pledger_has_parked_tasks > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} met a fault in a rule, or has a parked task"
      - alert: P2PLedgerWakeUpsLate
        expr: p2pledger_application_wake_up_delay_seconds > 10
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has a backlog of its application's wake-ups"
      - alert: P2PLedgerErrorsLogged
        expr: increase(p2pledger_log_lines_total{level="error"}[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "The log of {{ $labels.instance }} has new errors"

  - name: p2pledger-validators
    rules:
      - alert: P2PLedgerValidatorUnheard
        expr: p2pledger_validator_unheard == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not hear {{ $labels.validator }}"
      - alert: P2PLedgerMissedProposals
        expr: >-
          sum without (outcome) (increase(p2pledger_proposals_total{outcome="missed"}[1h])) >= 5
          > 0.1 * sum without (outcome) (increase(p2pledger_proposals_total[1h]))
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.validator }} missed more than a tenth of its turns, as {{ $labels.instance }} saw it"
      - alert: P2PLedgerWithheldBatches
        expr: sum without (outcome) (increase(p2pledger_proposals_total{outcome="withheld"}[1h])) >= 3
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.validator }} proposed blocks whose batches {{ $labels.instance }} could not get"
      # A node that does not vote cannot tell a passed turn from a failed one.
      - alert: P2PLedgerTurnsWithoutBlocks
        expr: >-
          sum without (outcome) (increase(p2pledger_proposals_total{outcome="excused"}[1h])) >= 20
          > 0.5 * sum without (outcome) (increase(p2pledger_proposals_total[1h]))
          unless on (instance) avg_over_time(p2pledger_state{state="voting"}[1h]) < 0.5
        labels: {severity: warning}
        annotations:
          summary: "Most turns of {{ $labels.validator }} give no block; it or an earlier leader may be at fault"

  - name: p2pledger-storage
    rules:
      - alert: P2PLedgerDamage
        expr: p2pledger_damaged > 0
        labels: {severity: critical}
        annotations:
          summary: "A {{ $labels.kind }} on the disk of {{ $labels.instance }} is damaged and not repaired; see 'p2pledger node doctor'"
      - alert: P2PLedgerDamageRepaired
        # A repair during the start is in the counter's first sample.
        expr: >-
          increase(p2pledger_repaired_total[1h]) > 0
          or (p2pledger_repaired_total > 0 and time() - process_start_time_seconds < 3600)
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has repaired damage; its disk may be failing"
      - alert: P2PLedgerDiskRunsOut
        expr: p2pledger_disk_free_bytes < 2^30 or predict_linear(p2pledger_disk_free_bytes[6h], 86400) < 0
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} has less than 1 GiB left, or fills within a day"
      - alert: P2PLedgerMemoryRunsOut
        expr: >-
          p2pledger_memory_free_bytes < 0.1 * p2pledger_memory_limit_bytes
          or (predict_linear(p2pledger_memory_free_bytes[1d], 7 * 86400) < 0 and p2pledger_memory_free_bytes offset 6h)
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has less than a tenth of its memory left, or uses it up within a week"
      - alert: P2PLedgerIndexLag
        expr: p2pledger_index_height < p2pledger_final_height offset 5m
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The index of {{ $labels.instance }} is more than five minutes behind"
      - alert: P2PLedgerExportLag
        expr: p2pledger_export_height < p2pledger_final_height offset 1h
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "An export of {{ $labels.instance }} is more than an hour behind, and holds up pruning"

  - name: p2pledger-services
    rules:
      - alert: P2PLedgerServiceDown
        expr: up{job="p2pledger-services"} == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is down or hangs"
      - alert: P2PLedgerServiceNotReady
        expr: p2pledger_ready{service_kind!="node"} == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.service_kind }} at {{ $labels.instance }} cannot work; its /health says why"
      - alert: P2PLedgerServiceDegraded
        expr: p2pledger_service_state{state="degraded"} == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.service_kind }} at {{ $labels.instance }} needs its operator; its /health says why"
      # A working relayer renews a link before a quarter of its trust period has passed.
      - alert: P2PLedgerLinkExpiring
        expr: >-
          p2pledger_link_expiry_timestamp_seconds - time() < p2pledger_link_trust_period_seconds / 2
          and p2pledger_link_live == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The link from {{ $labels.source }} to {{ $labels.target }} has used half of its trust period"
      - alert: P2PLedgerLinkDown
        expr: p2pledger_link_live == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The link from {{ $labels.source }} to {{ $labels.target }} has lapsed or is frozen"
      - alert: P2PLedgerCertificateExpiring
        expr: p2pledger_certificate_expiry_timestamp_seconds - time() < 30 * 86400
        labels: {severity: warning}
        annotations:
          summary: "The {{ $labels.file }} of {{ $labels.instance }} expires within 30 days, or has expired"
      - alert: P2PLedgerFixBacklog
        expr: min_over_time(p2pledger_fix_waiting_requests[5m]) > 100
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Requests of {{ $labels.session }} pile up at {{ $labels.instance }}"
      - alert: P2PLedgerPayoutFailing
        expr: p2pledger_keeper_failing_payouts > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "The keeper at {{ $labels.instance }} cannot pay out income or a redemption"
      - alert: P2PLedgerPeriodFilling
        expr: p2pledger_mintette_full_ratio > 0.8
        labels: {severity: warning}
        annotations:
          summary: "The mintette at {{ $labels.instance }} has used four fifths of its period"
