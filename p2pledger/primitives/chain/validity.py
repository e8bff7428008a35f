"""How long a transaction is valid. Its ``valid_until`` is a height or, from rules version 10 on, a *deadline*.

A deadline is a Unix time in milliseconds, and no height is that large. So each value has one meaning and one row in
REPLAY, and the rows of deadlines sort after those of heights.

Only blocks' times count, and they never go back. A final block after the deadline therefore proves that the transaction
can no longer execute. A clock proves nothing: an idle network makes no blocks, and a leader may backdate the next one.

A deadline may lie at most its *lead* ahead of the block. That bounds REPLAY, and the blocks in which a client without
an index must search for a forgotten outcome. Drafts need a long lead, and that search needs a short one. So the
deadline itself tells which it has (``is_long_lived``).

The cores do the same (``native/market/execute.c`` and ``_reference/execute.py``): keep all in sync.
"""

from __future__ import annotations

from typing import Final

from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.text.dates import time_text

MIN_DEADLINE_MS: Final = 2**40
"""The least ``valid_until`` that is a deadline: a time in November 2004."""
LONG_LIVED_STEP_MS: Final = 60_000
SHORT_LEAD_MS: Final = 5 * 60_000
LONG_LEAD_MS: Final = 25 * 3_600_000
CALL_VALIDITY_S: Final = 180
"""How long the transaction of a call or a command lasts. The rest of the lead allows for wrong clocks."""
DRAFT_VALIDITY_S: Final = 24 * 3_600
"""How long a draft or a transaction with a secret lasts, and the most that a client asks for."""


def is_deadline(valid_until: int) -> bool:
    """Return whether a ``valid_until`` is a time, and not a height."""
    return valid_until >= MIN_DEADLINE_MS


def is_long_lived(deadline_ms: int) -> bool:
    """Return whether a deadline has the long lead, which it does if it is a whole minute."""
    return deadline_ms % LONG_LIVED_STEP_MS == 0


def first_valid_ms(deadline_ms: int) -> int:
    """Return the earliest time of a block that can execute a transaction with this deadline."""
    return deadline_ms - (LONG_LEAD_MS if is_long_lived(deadline_ms) else SHORT_LEAD_MS)


def deadline_after(now_ms: int, validity_s: float) -> int:
    """Return a deadline at least ``validity_s`` ahead, with the short lead if that suffices.

    It is rounded up, since REPLAY is searched and emptied one deadline at a time. A short one is the last millisecond
    of a second, and so never a whole minute.
    """
    least_ms = now_ms + int(1_000 * validity_s)
    if validity_s <= CALL_VALIDITY_S:
        return least_ms - least_ms % 1_000 + 999
    return least_ms + -least_ms % LONG_LIVED_STEP_MS


def check_validity(valid_until: int, height: int, time_ms: int, replay_window: int, rules_version: int) -> Reason:
    """Return ``EXPIRED``, ``TOO_FAR_AHEAD`` or ``OK`` for a transaction in the block of this height and time."""
    if is_deadline(valid_until) and Gate.DEADLINES.applies(rules_version):
        position, first = time_ms, first_valid_ms(valid_until)
    else:
        position, first = height, valid_until - replay_window
    if position > valid_until:
        return Reason.EXPIRED
    return Reason.TOO_FAR_AHEAD if position < first else Reason.OK


def has_expired(valid_until: int, height: int, time_ms: int) -> bool:
    """Return whether no block after the one of this height and time can execute the transaction."""
    return valid_until <= (time_ms if is_deadline(valid_until) else height)


def validity_text(valid_until: int) -> str:
    """Return a ``valid_until`` as ``height 1,000``, or as a time."""
    if is_deadline(valid_until):
        return time_text(valid_until - valid_until % 1_000)
    return f"height {valid_until:,}"
