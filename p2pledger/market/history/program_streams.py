"""Sorts a block's runs of programs into the streams that the index stores.

stream                 entries
program                each run that called it, with the inputs that a trace needs
                       each other run in which it emitted events, with only these events
program and caller     the caller's runs, which it may read in a closed network

An entry is [transaction's number, transaction, run's number in the block, ``ProgramRun``, ``Inputs`` or nothing].
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable
from typing import Final

from p2pledger.market.features.programs.running import Run
from p2pledger.primitives.codec import Value
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.responses.packing import pack

PROGRAM_STREAMS: Final = b"p"
_CALLER_STREAMS: Final = b"c"


def program_stream(program: bytes, caller: bytes = b"") -> bytes:
    return _CALLER_STREAMS + program + caller if caller else PROGRAM_STREAMS + program


def streams_of_runs(ids: bytes, runs: Iterable[tuple[int, Run]]) -> dict[bytes, list[Value]]:
    """Group a block's program runs into streams, and return the entries by stream.

    Each run is paired with its transaction's number, counted from 1; 0 means a scheduled task.
    """
    streams: defaultdict[bytes, list[Value]] = defaultdict(list)
    for number, (at, (report, inputs)) in enumerate(runs):
        start, packed = (at, ids[32 * at - 32 : 32 * at] if at else b"", number), pack(report)
        streams[program_stream(report.program)].append((*start, packed, tuple(inputs)))
        if report.caller:
            streams[program_stream(report.program, report.caller)].append((*start, packed, ()))
        for other in {event.program for event in report.events} - {report.program}:
            own = tuple(event for event in report.events if event.program == other)
            part = replace(report, caller=b"", data=b"", output=b"", events=own)
            streams[program_stream(other)].append((*start, pack(part), ()))
    return dict(streams)
