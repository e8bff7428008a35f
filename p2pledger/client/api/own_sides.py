"""Gives a side that is entered by command or call the defaults that imports, FIX and ISO 20022 would give it."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any, cast

from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.frozen_records import replace

if TYPE_CHECKING:
    from p2pledger.client.api.queries import Queries
    from p2pledger.primitives.market.instructions import Instruct
    from p2pledger.primitives.responses.matching import DefaultCalendar
    from p2pledger.primitives.schema.forms import Operation


def parse_with_defaults(
    name: str, fields: Mapping[str, Any], parse: Callable[[Mapping[str, Any]], Operation]
) -> Operation:
    """Parse an operation. By default an instruction is a party's, has no tolerance, and has only the legs given."""
    if name != "instruct":
        return parse(fields)
    operation = cast("Instruct", parse({"origin": "party", "tolerance": "0", "leg_count": "1", **fields}))
    if "leg_count" in fields:
        return operation
    if not operation.legs:
        raise InvalidInput("the instruction has no legs", hint="Give its legs, or the leg count", code="usage")
    return replace(operation, leg_count=len(operation.legs))


def lacks_calendar(fields: Mapping[str, Any]) -> bool:
    """Return whether an operation gets the default calendar. Released calls have no own reference, and get none."""
    return bool(fields.get("own_reference")) and fields.get("calendar") is None


async def with_default_calendar(
    client: Queries, operation: Operation, cache: dict[bytes, DefaultCalendar]
) -> Operation:
    """Return an instruction with the calendar of its first security's register."""
    from p2pledger.primitives.market.instructions import Instruct
    from p2pledger.primitives.responses.matching import DefaultCalendar

    if not isinstance(operation, Instruct):
        return operation
    for leg in operation.legs:
        if leg.asset not in cache:
            cache[leg.asset] = (await client.view(DefaultCalendar, "default_calendar", leg.asset)).statement
        if cache[leg.asset].is_security:
            return replace(operation, calendar=cache[leg.asset].name)
    return operation
