"""Converts the name of a time zone to the dated UTC offsets that a ledger calendar holds.

The ledger knows no zones, since nodes with different daylight saving rules would settle at different times. The author
of a calendar looks the zone up locally instead. A calendar has room for 128 years at two changes a year, and must be
set again when a country changes its rules.
"""

from __future__ import annotations

from collections.abc import Mapping
from datetime import UTC, datetime, timedelta
from difflib import get_close_matches
from typing import Any, Final
from zoneinfo import ZoneInfo, available_timezones

from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.market.calendars import MAX_OFFSET_CHANGES, OffsetChange
from p2pledger.primitives.text.dates import NO_OFFSET, day_text, offset_text, time_text

OPERATION_WITH_ZONE: Final = "set_calendar"
"""The operation that may name a zone instead of offsets from UTC."""
_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_DAY: Final = timedelta(days=1)
_SECOND: Final = timedelta(seconds=1)
_MAX_DAYS: Final = MAX_OFFSET_CHANGES // 2 * 366


@dataclass(frozen=True, slots=True)
class ZoneOffsets:
    """The offset from UTC at some time (minutes plus 1440), and the changes after it."""

    name: str
    utc_offset: int
    changes: tuple[OffsetChange, ...]

    def __str__(self) -> str:
        """Describe the offsets, such as ``Europe/Berlin is +01:00, with 256 changes of the clock until 2154-03-31``."""
        reported = f"{self.name} is {offset_text(self.utc_offset)}"
        if not self.changes:
            return f"{reported}, all year round"
        last = day_text(self.changes[-1].time_ms // 86_400_000)
        if len(self.changes) < MAX_OFFSET_CHANGES:
            return f"{reported}, and changes for the last time on {last}"
        return (
            f"{reported}, with {len(self.changes)} changes of the clock until {last}: set the calendar anew before that"
        )


def offsets_of(name: str, since_ms: int) -> ZoneOffsets:
    """Return the offsets of an IANA zone such as ``Europe/Berlin``, from a time on.

    Raises InvalidInput ``unknown_zone`` if this machine does not know it.
    """
    zone = load_zone(name)
    # In UTC: the difference of two moments of one zone would be that of the clocks on the wall.
    moment = _EPOCH + timedelta(milliseconds=since_ms)
    first = present = _offset(zone, moment)
    changes: list[OffsetChange] = []
    for _ in range(_MAX_DAYS):
        if len(changes) == MAX_OFFSET_CHANGES or moment.year == 9999:
            break
        following = moment + _DAY
        if _offset(zone, following) != present:
            change = _find_offset_change(zone, moment, following, present)
            present = _offset(zone, change)
            changes.append(OffsetChange(int((change - _EPOCH).total_seconds()) * 1_000, present))
            following = change
        moment = following
    return ZoneOffsets(str(zone), first, tuple(changes))


def _offset(zone: ZoneInfo, moment: datetime) -> int:
    offset = moment.astimezone(zone).utcoffset()
    assert offset is not None, "a moment in a zone has an offset"
    return NO_OFFSET + round(offset.total_seconds() / 60)


def _find_offset_change(zone: ZoneInfo, before: datetime, after: datetime, present: int) -> datetime:
    """Return the first second after ``before`` at which the zone's offset has changed."""
    before, after = before.replace(microsecond=0), after.replace(microsecond=0)
    while after - before > _SECOND:
        middle = before + timedelta(seconds=int((after - before).total_seconds()) // 2)
        if _offset(zone, middle) == present:
            before = middle
        else:
            after = middle
    return after


def load_zone(name: str) -> ZoneInfo:
    """Return a zone such as Europe/Berlin. Raises InvalidInput ``unknown_zone``."""
    requested = name.strip()
    try:
        return ZoneInfo(requested)
    except OSError, ValueError, LookupError:  # No such file, a folder, a path that leaves the database.
        known = available_timezones()
    if not known:
        raise InvalidInput(
            f"this machine has no time zone data, so it cannot look up {requested[:80]!r}",
            hint="Install them (Debian, Ubuntu: apt-get install tzdata; anywhere: pip install tzdata), or give the "
            "offset from UTC, and its changes, yourself",
            code="unknown_zone",
        )
    wanted = requested.lower().replace(" ", "_")
    same = next((zone for zone in known if zone.lower() == wanted), None)
    if same is not None:
        return ZoneInfo(same)
    cities = sorted(zone for zone in known if zone.lower().rpartition("/")[2] == wanted.rpartition("/")[2])
    near = cities or get_close_matches(requested, sorted(known), 1)
    hint = f"Did you mean {near[0]}?" if near else "Zones are named after cities, such as Europe/Berlin, Asia/Shanghai"
    raise InvalidInput(
        f"there is no time zone {requested[:80]!r}",
        hint=hint,
        code="unknown_zone",
    )


def with_offsets(operation: str, fields: Mapping[str, Any], since_ms: int) -> tuple[dict[str, Any], str]:
    """Replace the ``zone`` field of *set_calendar* by its offsets. Return the fields and a note for the user.

    Without a zone the fields are unchanged and the note is empty.
    """
    given = dict(fields)
    if operation.replace("-", "_") != OPERATION_WITH_ZONE or "zone" not in given:
        return given, ""
    for name in ("utc_offset", "offset_changes"):
        if name in given:
            raise InvalidInput(
                f"zone and {name} cannot both be given",
                where=OPERATION_WITH_ZONE,
                hint="Leave one out",
                code="bad_field",
            )
    found = offsets_of(str(given.pop("zone")), since_ms)
    given["utc_offset"] = offset_text(found.utc_offset)
    given["offset_changes"] = [f"{time_text(each.time_ms)} {offset_text(each.utc_offset)}" for each in found.changes]
    return given, str(found)
