"""An application's exception is no fault in a rule."""

from types import SimpleNamespace

from p2pledger.engine.ledger.outcome import APPLICATION_ITEM, Fault
from p2pledger.engine.node.fault_log import FaultLog


def test_failed_calls_raise_no_alert_flood_no_log_and_hide_no_other_fault():
    lines = []
    out = SimpleNamespace(now_ms=5_000, log=lambda level, event, *fields: lines.append((level, event)))
    log, calls = FaultLog(SimpleNamespace(out=out)), [Fault(APPLICATION_ITEM, bytes(32), "KeyError")] * 100
    for height in range(20):
        log.record(height, calls)
        out.now_ms += 100
    assert (lines, log.contained) == ([("warning", "application_failed")] * 2, 0)
    out.now_ms -= 100
    log.record(20, [*calls, Fault(APPLICATION_ITEM, b"", "KeyError"), Fault("transaction", bytes(32), "KeyError")])
    assert (lines[2:], log.contained) == ([("error", "fault_contained"), ("error", "application_failed")], 1)
