"""The record of a transaction's runs in its row of REPLAY."""

from __future__ import annotations

from collections.abc import Iterable
from hashlib import sha256
from typing import Final

from p2pledger.engine.ledger.tables import StoredRun
from p2pledger.market.features.programs.running import RETURNED, Run
from p2pledger.primitives.codec import encode
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.responses.programs import ProgramEvent

MAX_STORED_OUTPUT: Final = 256


def runs_in(told: Iterable[object], *, has_failed: bool) -> list[Run]:
    """Return the runs that a transaction's rules have reported. If it has failed, none of them stands."""
    runs = [each for each in told if type(each) is Run]
    if has_failed:
        return [Run(replace(each, events=(), is_undone=each.status == RETURNED), inputs) for each, inputs in runs]
    return runs


def stored(told: Run) -> StoredRun:
    """Return the fields of a ``RunReceipt``."""
    run = told.report
    return run.status, run.gas_used, run.pc, run.output[:MAX_STORED_OUTPUT], len(run.output), events_hash(run.events)


def events_hash(events: tuple[ProgramEvent, ...]) -> bytes:
    """Return the SHA-256 of the array of [program, topics, data], or nothing if there are no events."""
    return sha256(encode([(each.program, each.topics, each.data) for each in events])).digest() if events else b""
