"""Reads the core's records of the calls that it has executed (``native/market/calls.c``).

Each record is the index of its transaction and a size, in 4 bytes each, and then a MessagePack array of that size.
"""

from __future__ import annotations

from collections.abc import Iterator
from struct import Struct
from typing import Any, Final

from p2pledger.market.features.programs.host import ProgramPayment
from p2pledger.market.features.programs.running import BYTE_GAS, CALL_GAS, RETURNED, Inputs, Run
from p2pledger.market.holdings.buckets import FREE_SPOT
from p2pledger.market.holdings.movement import Cause, Movement, Purpose
from p2pledger.primitives.codec import decode_trusted
from p2pledger.primitives.market.programs import CallProgram, address_of
from p2pledger.primitives.responses.programs import ProgramEvent, ProgramRun

_HEAD: Final = Struct(">II")


def records_in(data: bytes) -> Iterator[tuple[int, bytes]]:
    """Yield the index of each call's transaction, and its array."""
    at = 0
    while at < len(data):
        index, size = _HEAD.unpack_from(data, at)
        at += _HEAD.size + size
        yield index, data[at - size : at]


def reported_by(record: bytes) -> Iterator[Movement | Run]:
    """Yield the movements and the run of a call that the core executed, as the Python rule appends them to
    ``Books.report_entries``.
    """
    fields: Any = decode_trusted(record, what="the record of a call")
    program, caller, data, limit, used, pc, output, logs, loads, answers, movements = fields
    purpose = Purpose(ProgramPayment(program), program)
    for asset, source, target, amount in movements:
        yield Movement(asset, source, FREE_SPOT, target, FREE_SPOT, amount, Cause.OWNER, CallProgram.code, purpose)
    events = tuple([ProgramEvent(*log) for log in logs])
    report = ProgramRun("call", program, caller, data, RETURNED, "", limit, used, pc, output, events)
    gas, answered = limit - CALL_GAS - BYTE_GAS * len(data), [(True, cost, answer) for cost, answer in answers]
    yield Run(report, Inputs(address_of(caller), gas + 1, b"", [program], list(loads), answered))
