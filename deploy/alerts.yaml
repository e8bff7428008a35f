# Prometheus alert rules for nodes that are scraped in the job "p2pledger".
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
      - alert: P2PLedgerRuleFault
        expr: increase(p2pledger_faults_contained_total[15m]) > 0 or p2pledger_has_parked_tasks > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} met a fault in a rule, or has a parked task"
      - alert: P2PLedgerErrorsLogged
        expr: increase(p2pledger_log_lines_total{level="error"}[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "node.log of {{ $labels.instance }} has new errors"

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
      - alert: P2PLedgerTurnsWithoutBlocks
        expr: >-
          sum without (outcome) (increase(p2pledger_proposals_total{outcome="excused"}[1h])) >= 20
          > 0.5 * sum without (outcome) (increase(p2pledger_proposals_total[1h]))
        labels: {severity: warning}
        annotations:
          summary: "Most turns of {{ $labels.validator }} give no block; it or an earlier leader may be at fault"

  - name: p2pledger-storage
    rules:
      - alert: P2PLedgerDamage
        expr: p2pledger_damaged > 0
        labels: {severity: critical}
        annotations:
          summary: "A {{ $labels.kind }} on the disk of {{ $labels.instance }} is damaged; 'p2pledger node doctor' names it"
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
