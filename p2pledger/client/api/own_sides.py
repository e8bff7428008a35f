"""Gives a side that is entered by command or call the other interfaces' defaults, and warns of doubled trades."""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Any, Final, cast

from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.text.display import escape_invisible

if TYPE_CHECKING:
    from p2pledger.client.api.queries import Queries
    from p2pledger.primitives.market.instructions import Instruct
    from p2pledger.primitives.responses.matching import DefaultCalendar
    from p2pledger.primitives.schema.forms import Operation

PLAIN_TRADE: Final = {"origin": "party", "tolerance": "0", "leg_count": "1"}
_RIVALS_AT_ONCE: Final = 256


def parse_with_defaults(
    name: str, fields: Mapping[str, Any], parse: Callable[[Mapping[str, Any]], Operation]
) -> Operation:
    """Parse an operation. By default an instruction is a party's, has no tolerance, and has only the legs given."""
    return with_leg_count(parse({**PLAIN_TRADE, **fields}), fields) if name == "instruct" else parse(fields)


def with_leg_count(operation: Operation, fields: Mapping[str, Any]) -> Operation:
    if "leg_count" in fields:
        return operation
    side = cast("Instruct", operation)
    if not side.legs:
        raise InvalidInput("the instruction has no legs", hint="Give its legs, or the leg count", code="usage")
    return replace(side, leg_count=len(side.legs))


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


async def warn_of_rivals(
    client: Queries, operations: Sequence[Operation], warn: Callable[[str], object] | None = None
) -> None:
    """Warn of each affirmation that may double a trade, since the ledger cannot refuse all. The default is to log."""
    if not any(type(each).__name__ == "Affirm" for each in operations):  # Plain transfers load no market schemas.
        return
    from p2pledger.primitives.market.instructions import Affirm, Instruct
    from p2pledger.primitives.responses.matching import Rivals

    affirmed = {(x.instruction, x.account) for x in operations if isinstance(x, Affirm) and not x.separate}
    asked = tuple({key for key, _ in affirmed} - {x.id for x in operations if isinstance(x, Instruct)})
    for at in range(0, len(asked), _RIVALS_AT_ONCE):
        with suppress(RequestFailed):  # An older node lacks the view.
            for line in (await client.view(Rivals, "rivals", asked[at : at + _RIVALS_AT_ONCE])).statement.lines:
                if (line.reference, line.account) in affirmed:
                    (warn or logging.getLogger("p2pledger").warning)(escape_invisible(line.sentence))
