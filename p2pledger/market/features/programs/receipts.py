"""The record of a transaction's runs in its row of REPLAY."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from p2pledger.engine.ledger.tables import StoredRun
from p2pledger.market.features.programs.running import RETURNED, Run
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.responses.programs import events_hash

MAX_STORED_OUTPUT: Final = 256


def runs_in(reported: Iterable[object], *, has_failed: bool) -> list[Run]:
    """Return the runs that a transaction's rules have reported. If it has failed, they are marked as undone."""
    runs = [each for each in reported if type(each) is Run]
    if has_failed:
        return [Run(replace(each, events=(), is_undone=each.status == RETURNED), inputs) for each, inputs in runs]
    return runs


def stored(reported: Run, block: BlockContext) -> StoredRun:
    """Return the fields of a run that its transaction's receipt stores (``RunReceipt``)."""
    run, output = reported.report, reported.report.output
    is_hashed = len(output) > MAX_STORED_OUTPUT and block.has(Gate.RECEIPTS_PROVE_RESULTS)
    digest = events_hash(run.events, output if is_hashed else b"")
    return run.status, run.gas_used, run.pc, output[:MAX_STORED_OUTPUT], len(output), digest
