"""Seeded open-loop arrival times, which do not depend on the system under test.

A generator that waits for each answer sends nothing while the system stalls. It then counts the stall once, instead of
once for every request that was due (*coordinated omission*). Here the arrival times are fixed in advance, and latency
counts from them.

    fixed:R            every 1/R seconds
    poisson:R          independent users: exponential gaps with mean 1/R
    ramp:A-B           the rate grows evenly from A to B per second
    burst:R,N          N at once, so often that R per second come on average
    trace:FILE         the moments in a file, one number of seconds a line, ascending from 0
"""

from __future__ import annotations

import random
import re
from collections.abc import Iterator
from dataclasses import dataclass, field
from math import inf, sqrt
from pathlib import Path

from p2pledger.engine.server.loop.resources import read_memory
from p2pledger.engine.storage.files import read_bounded
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.text.parsers import MAX_TABLE_BYTES
from p2pledger.primitives.text.saved_text import decode_text
from p2pledger.primitives.text.typed_text import normalise_characters

_MIN_TRADE_BYTES = 500
"""A lower bound of the memory that a run keeps for each trade: the signed transaction and its outcome."""
_RATE = r"(\d+(?:\.\d+)?)"
_FORMS = {
    "fixed": re.compile(_RATE),
    "poisson": re.compile(_RATE),
    "ramp": re.compile(_RATE + "-" + _RATE),
    "burst": re.compile(_RATE + r",(\d+)"),
}


@dataclass(frozen=True, slots=True)
class Arrivals:
    """An arrival pattern. ``first`` and ``second`` are rates per second, or a burst's rate and size."""

    kind: str
    first: float = 0.0
    second: float = 0.0
    moments: tuple[float, ...] = field(default=(), kw_only=True)

    @classmethod
    def parse(cls, text: str) -> Arrivals:
        """Parse a pattern of the module's list; a bare number is ``fixed``. Raises InvalidInput for anything else."""
        kind, colon, rest = text.partition(":")
        if not colon:
            kind, rest = "fixed", text
        if kind == "trace":
            return cls(kind, moments=_moments(Path(rest)))
        found = _FORMS[kind].fullmatch(rest) if kind in _FORMS else None
        numbers = [float(part) for part in found.groups()] if found else []
        if not numbers or max(numbers) <= 0 or (kind != "ramp" and min(numbers) <= 0):
            raise InvalidInput(
                f"{text!r} is not an arrival pattern",
                hint="fixed:200, poisson:200, ramp:100-500, burst:200,50 or trace:FILE",
                code="usage",
            )
        return cls(kind, *numbers)

    def __str__(self) -> str:
        if self.kind == "trace":
            return f"trace of {len(self.moments)}"
        second = {"ramp": f"-{self.second:g}", "burst": f",{self.second:g}"}.get(self.kind, "")
        return f"{self.kind}:{self.first:g}{second}"

    def due_s(self, seconds: float, seed: int) -> Iterator[float]:
        """Yield the arrival times in seconds, ascending, from 0 to just below ``seconds``."""
        if self.kind != "trace":
            mean_per_s = (self.first + self.second) / 2 if self.kind == "ramp" else self.first
            require_room(max(mean_per_s * seconds, self.second if self.kind == "burst" else 0))
        for moment in self._all(seconds, random.Random(seed)):
            if moment >= seconds:
                return
            yield moment

    def _all(self, seconds: float, chance: random.Random) -> Iterator[float]:
        if self.kind == "trace":
            yield from self.moments
        elif self.kind == "fixed":
            number = 0
            while True:
                yield number / self.first
                number += 1
        elif self.kind == "poisson":
            moment = chance.expovariate(self.first)
            while True:
                yield moment
                moment += chance.expovariate(self.first)
        elif self.kind == "ramp":
            # n(t) = first t + growth t^2 / 2 have come by t; solved for the moment at which the n-th comes.
            growth = (self.second - self.first) / seconds
            most = (self.first + self.second) / 2 * seconds
            number = 0
            while number < most:
                root = sqrt(max(0.0, self.first**2 + 2 * growth * number))
                yield 2 * number / (self.first + root) if number else 0.0
                number += 1
        else:
            burst = 0
            while True:
                for _ in range(int(self.second)):
                    yield burst * self.second / self.first
                burst += 1


def max_trades() -> int:
    """Return a number of trades above which a run cannot fit into this machine's memory."""
    return read_memory().limit_bytes // _MIN_TRADE_BYTES


def require_room(trades: float) -> None:
    """Raise InvalidInput if a run of so many trades cannot fit into memory."""
    if trades > max_trades():
        what = f"a run of {trades:,.0f} trades does not fit into this machine's memory"
        raise InvalidInput(
            what,
            why=f"its memory holds at most {max_trades():,} trades",
            hint="Lower the rate or --seconds",
            code="usage",
        )


def _moments(path: Path) -> tuple[float, ...]:
    try:
        text = decode_text(read_bounded(path, MAX_TABLE_BYTES), str(path), code="usage")
    except OSError as error:
        why = error.strerror or str(error)
        raise InvalidInput("the trace cannot be read", where=str(path), why=why, code="usage") from None
    moments: list[float] = []
    for number, line in enumerate(text.split("\n"), start=1):
        where = f"{path}, line {number}"
        for word in normalise_characters(line).split():
            try:
                moment = float(word)
            except ValueError:
                hint = "One number a line, with a point before its decimals, such as 0.25"
                what = f"{word!r} is not a number of seconds"
                raise InvalidInput(what, where=where, hint=hint, code="usage") from None
            if not (moments[-1] if moments else 0.0) <= moment < inf:
                raise InvalidInput("times must ascend from 0", where=where, code="usage")
            moments.append(moment)
    if not moments:
        raise InvalidInput("the trace is empty", where=str(path), code="usage")
    return tuple(moments)
