"""Reads the time to which a development cluster's clocks go, and waits until its ledger has got there."""

from __future__ import annotations

import re
from datetime import date, timedelta
from typing import Final

import trio

from p2pledger.client.api.client import Client
from p2pledger.engine.ledger.tables import Table
from p2pledger.market.holdings.due import DueItem
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.text.dates import DAY_MS, day_of_text, time_text
from p2pledger.primitives.text.typed_text import narrow
from p2pledger.primitives.text.typed_times import read_day, read_time

_UNITS_MS: Final = {"ms": 1, "s": 1_000, "min": 60_000, "m": 60_000, "h": 3_600_000, "d": DAY_MS, "w": 7 * DAY_MS}
_PART: Final = rf"([0-9]{{1,15}}) ?({'|'.join(_UNITS_MS)}) ?"
_MAX_DATE: Final = "2200-01-01"
"""A clock never goes back, so a mistyped year must not reach the end of the calendar."""
_POLL_S: Final = 0.02


def target_ms(when: str | timedelta | date, now_ms: int) -> int:
    """Return the Unix time that a duration, a time with its offset, or the start of a day in UTC means.

    InvalidInput ``bad_time``, also for a time in the past.
    """
    text = narrow(when.isoformat() if isinstance(when, date) else str(when)).strip()
    if isinstance(when, timedelta):
        time_ms = now_ms + when // timedelta(milliseconds=1)
    elif re.fullmatch(rf"\+?(?:{_PART})+", text):
        time_ms = now_ms + sum(int(count) * _UNITS_MS[unit] for count, unit in re.findall(_PART, text))
    else:
        try:
            if text.isdecimal():
                raise ValueError("it has no unit")
            time_ms = read_time(text) if ":" in text else read_day(text) * DAY_MS
        except ValueError as error:
            hint = "Write a duration such as 90m or 1d12h, a date, or a time such as 2027-03-02T17:00+08:00"
            what = f"{text[:80]!r} is not a duration or a time"
            raise InvalidInput(what, why=str(error)[:200], hint=hint, code="bad_time") from None
    if time_ms < now_ms:
        why = f"the cluster's time is {time_text(now_ms)}"
        raise InvalidInput("the clocks cannot go back", why=why, hint="Restore a snapshot instead", code="bad_time")
    if time_ms > day_of_text(_MAX_DATE) * DAY_MS:
        raise InvalidInput(f"the clocks cannot go beyond {_MAX_DATE}", code="bad_time")
    return time_ms


async def wait_for_ledger(client: Client, time_ms: int) -> None:
    """Wait until the node has a final block of this time or later, and has run every task that was due by then.

    A validator that was voted out gets no further blocks, and is not waited for.
    """
    while True:
        tasks = await client.rows(Table.DUE, limit=1)
        if not tasks.lines or DueItem.of(tasks.lines[0][0]).time_ms > time_ms:
            height = tasks.height
            if height and Block.decode((await client.block(height)).block).header.time_ms >= time_ms:
                return
        if (mark := (await client.standing()).mark) is not None and mark.reason == "unseated":
            return
        await trio.sleep(_POLL_S)
