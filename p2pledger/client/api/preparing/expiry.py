"""Converts a duration such as ``30m`` to a time. Operations state times, because a transaction may be delayed."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any, Final

DEADLINE_FIELDS: Final = (
    "after_ms",
    "appeal_until_ms",
    "closes_ms",
    "expires_ms",
    "founders_locked_until_ms",
    "from_ms",
    "locked_until_ms",
    "until_ms",
    "withdraw_until_ms",
)
"""The fields of operations that take a duration instead of a time."""
FIELDS_WITH_DURATIONS: Final = frozenset([*DEADLINE_FIELDS, "milestones"])
_SECONDS_PER_UNIT: Final = {"s": 1, "m": 60, "h": 3_600, "d": 86_400}


def duration_ms(text: str) -> int | None:
    """Return the length of a duration such as ``90s``, ``30m``, ``8h`` or ``3d``; None for any other text."""
    span = re.fullmatch(r"([0-9]{1,7}) ?([smhd])", text.strip().lower())
    return None if span is None else int(span[1]) * _SECONDS_PER_UNIT[span[2]] * 1_000


def with_expiry(fields: Mapping[str, Any], now_ms: int) -> Mapping[str, Any]:
    """Return the fields of an operation, with the durations in its deadlines and milestones counted from now."""

    def to_absolute_time(text: str) -> str:
        span_ms = duration_ms(text)
        return text if span_ms is None else str(now_ms + span_ms)

    given = {name: to_absolute_time(text) for name in DEADLINE_FIELDS if isinstance(text := fields.get(name), str)}
    if isinstance(milestones := fields.get("milestones"), str):
        given["milestones"] = re.sub(r"(?<=,)[^,;]+(?=;|$)", lambda last: to_absolute_time(last[0]), milestones)
    return {**fields, **given}
