"""A firm's own sides on the client: their defaults, their state, and warnings of doubled trades."""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import chain
from typing import TYPE_CHECKING, Any, Final, cast

from p2pledger.client.api.preparing.field_values import in_calendar_order
from p2pledger.client.api.preparing.places import fetch_place_of_trade, require_one_place
from p2pledger.client.api.reading.shared_reads import MAX_MERGED_ITEMS
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.schema.amendments import with_guard
from p2pledger.primitives.text.display import escape_invisible

if TYPE_CHECKING:
    from p2pledger.client.api.client import Client
    from p2pledger.client.api.reading.queries import Queries
    from p2pledger.primitives.market.calendars import CashTolerance
    from p2pledger.primitives.market.credit import CommitUnits
    from p2pledger.primitives.market.instructions import CorrectInstruction, Instruct
    from p2pledger.primitives.responses.matching import DefaultCalendar, OwnSides, SideStatus
    from p2pledger.primitives.responses.views import TaskLine
    from p2pledger.primitives.schema.schemas import Operation

AFFIRM: Final = "Affirm"
_PLAIN_TRADE: Final = {"origin": "party", "tolerance": "0", "leg_count": "1"}
WITH_MARKET_DEFAULTS: Final = ("instruct", "commit_units", "reserve_units")
"""The operations that ``SideDefaults`` completes."""


def parse_with_defaults[Parsed: Operation | None](
    name: str, fields: Mapping[str, Any], parse: Callable[[Mapping[str, Any]], Parsed]
) -> Parsed:
    """Parse an operation. By default an instruction is a party's, has no tolerance, and has only the legs given."""
    if name != "instruct":
        return parse(fields)
    operation = parse({**_PLAIN_TRADE, **fields})
    if operation is None or "leg_count" in fields:
        return operation
    side = cast("Instruct", operation)
    if not side.legs:
        raise InvalidInput("the instruction has no legs", hint="Give its legs, or the leg count", code="usage")
    return cast(Parsed, replace(side, leg_count=len(side.legs)))


@dataclass
class SideDefaults:
    """Completes instructions and credit positions with their markets' settings, and reads each setting once."""

    _assets: dict[bytes, DefaultCalendar] = field(default_factory=dict)
    _tolerances: dict[str, list[CashTolerance]] = field(default_factory=lambda: {"": []})

    async def with_calendar(self, client: Queries, operation: Operation, fields: Mapping[str, Any]) -> Operation:
        """Return an instruction or a credit position with its register's calendar, unless its fields name one."""
        kind = type(operation).__name__
        if fields.get("calendar") is not None:
            return operation
        if kind in ("CommitUnits", "ReserveUnits"):
            position = cast("CommitUnits", operation)
            return replace(position, calendar=(await self._read_asset(client, position.asset)).name)
        legs = cast("Instruct", operation).legs if kind == "Instruct" else ()
        for asset in in_calendar_order(leg.asset for leg in legs):
            if (found := await self._read_asset(client, asset)).is_security:
                return replace(cast("Instruct", operation), calendar=found.name) if found.name else operation
        return operation

    async def apply(self, client: Client, operation: Operation, fields: Mapping[str, Any]) -> Operation:
        """Return an operation with the calendar that its fields omit, and the tolerance if it has an own reference.

        An instruction with only a common reference gets the salt of its next entry. Raises InvalidInput
        ``identifier_used``.
        """
        require_one_place(operation)
        if type(operation).__name__ == "Instruct" and has_entries(fields):
            from p2pledger.client.api.checks.repeats import as_next_entry, fetch_entries

            dated = await self.with_calendar(client, operation, fields)
            # An import or an older client may have entered it without a calendar.
            variants = cast("list[Instruct]", [operation] if dated == operation else [operation, dated])
            for variant, entry in zip(variants, await client.read_merged(fetch_entries, variants), strict=True):
                operation = await as_next_entry(client, variant, entry)
            return operation
        if not fields.get("own_reference") or None not in (fields.get("calendar"), fields.get("tolerance")):
            return await self.with_calendar(client, operation, fields)
        from p2pledger.primitives.market.instructions import Instruct, Origin
        from p2pledger.primitives.market.sides import build_side

        if not isinstance(operation, Instruct):
            return operation
        stated = None if fields.get("calendar") is None else operation.calendar
        calendar, money = await self.read_market(client, [leg.asset for leg in operation.legs], stated)
        if operation.origin is Origin.VENUE or operation.leg_count != len(operation.legs):
            return replace(operation, calendar=calendar)
        side = build_side(
            operation.by,
            operation.counterparty,
            operation.legs,
            own_reference=operation.own_reference,
            common_reference=operation.reference,
            trade_day=operation.trade_day,
            settle_day=operation.settle_day,
            calendar=calendar,
            money=money,
            market_tolerances=await self.read_tolerances(client, calendar),
            tolerance=None if fields.get("tolerance") is None else operation.tolerance,
            salt=operation.salt,
            venue=operation.venue,
            otc=operation.otc,
            labels=operation.labels,
        )
        return replace(side, answers=operation.answers)

    async def read_market(self, client: Queries, assets: Iterable[bytes], calendar: str | None) -> tuple[str, bytes]:
        """Return the calendar of a side with these assets, and its only money or none.

        If ``calendar`` is None, it is that of the security's register.
        """
        read = {asset: await self._read_asset(client, asset) for asset in in_calendar_order(assets)}
        if calendar is None:
            calendar = next((each.name for each in read.values() if each.is_security), "")
        monies = [asset for asset, found in read.items() if not found.is_security]
        return calendar, monies[0] if len(monies) == 1 else b""

    async def _read_asset(self, client: Queries, asset: bytes) -> DefaultCalendar:
        if asset not in self._assets:
            from p2pledger.primitives.responses.matching import DefaultCalendar

            self._assets[asset] = (await client.view(DefaultCalendar, "default_calendar", asset)).statement
        return self._assets[asset]

    async def read_tolerances(self, client: Queries, calendar: str) -> list[CashTolerance]:
        if calendar not in self._tolerances:
            from p2pledger.primitives.market.calendars import CashTolerance
            from p2pledger.primitives.responses.matching import CashTolerances

            try:
                lines = (await client.view(CashTolerances, "cash_tolerances", calendar)).statement.lines
            except RequestFailed as error:
                if error.code != "unknown_calendar":  # The ledger refuses that.
                    raise
                lines = ()
            self._tolerances[calendar] = [CashTolerance(line.asset, line.amount) for line in lines]
        return self._tolerances[calendar]


def has_entries(fields: Mapping[str, Any]) -> bool:
    """Return whether an instruction's salt follows from its common reference and terms."""
    return bool(fields.get("reference")) and not fields.get("own_reference") and "salt" not in fields


def names_booking(operation: str, fields: Mapping[str, Any]) -> bool:
    """Return whether a call affirms by entering the firm's own side (``affirming.py``)."""
    return operation == "affirm" and (
        any(name in fields for name in ("own_reference", "common_reference", "venue", "otc"))
    )


async def fetch_own_sides(client: Queries, account: bytes, own_reference: str) -> OwnSides:
    """Return the sides with an own reference for which an account signs; none if the node cannot tell this reader."""
    from p2pledger.primitives.market.instructions import fit_own_reference
    from p2pledger.primitives.responses.matching import OwnSides

    try:
        return (await client.view(OwnSides, "own_sides", account, fit_own_reference(own_reference))).statement
    except RequestFailed as error:
        if error.code not in ("not_entitled", "too_many_rows"):
            raise
        return OwnSides(account, ())


async def fetch_side_status(client: Queries, identifier: bytes) -> SideStatus | None:
    """Return a side's state; None if the node lacks or hides it."""
    from p2pledger.primitives.responses.matching import SideStatus

    try:
        return (await client.view(SideStatus, "side_status", identifier)).statement
    except RequestFailed as error:
        if error.code not in ("unknown_instruction", "retired", "not_entitled"):
            raise
        return None


async def correction_if_rejected(client: Client, side: Instruct) -> CorrectInstruction | None:
    """Return the correction for a side that comes again under its identifier; None if that is a duplicate.

    A rejected side may come with any new terms. A side in doubt may come with a place of trade or a common reference.
    From rules version 10 on, the ledger refuses the correction if a clerk's has come in between.
    """
    from p2pledger.primitives.market.instructions import CorrectInstruction, corrected_terms

    if await fetch_side_status(client, side.id) is None:
        return None
    old = (await client.instruction_terms(side.id)).statement  # The guard is read before the grounds for a correction.
    status = await fetch_side_status(client, side.id)
    if status is None or status.state not in ("rejected", "conflicting", "waiting"):
        return None
    place = await fetch_place_of_trade(client, side.id)
    is_restated = (status.stated_digest, old.counterparty) != (side.digest, side.counterparty)
    is_placed = bool(side.venue or side.otc) and (place.venue, place.otc) != (side.venue, side.otc)
    if status.state == "rejected":
        is_correction = is_restated or is_placed or old.reference != side.reference
    else:
        is_answered = is_placed or side.reference not in ("", old.reference)
        is_correction = place.status == "in_doubt" and is_answered and not is_restated
    if not is_correction:
        return None
    terms = side.reference, side.trade_day, side.settle_day, side.calendar
    details = side.counterparty, side.venue, side.otc, side.labels
    correction = CorrectInstruction(side.id, side.by, *terms, side.legs, *details)
    if len(old.legs) < old.leg_count or not await client.signing_clock.is_in_force(Gate.GUARDED_AMENDMENTS):
        return correction
    return with_guard(correction, corrected_terms(old.reference, old.trade_day, old.settle_day, old.calendar, old.legs))


async def require_no_rival_side(
    client: Client, operations: Sequence[Operation], warn: Callable[[str], object] | None = None
) -> None:
    """Raise InvalidInput ``ambiguous_affirmation`` for an affirmation that may double a trade.

    The ledger itself guards a side with an own reference. Then ``warn`` or the log only gets the rival's name.
    """
    if not any(type(each).__name__ == AFFIRM for each in operations):  # Plain transfers load no market schemas.
        return
    from p2pledger.primitives.market.instructions import Affirm, Instruct

    affirmed = {(x.instruction, x.account) for x in operations if isinstance(x, Affirm) and not x.separate}
    requested = tuple({key for key, _ in affirmed} - {x.id for x in operations if isinstance(x, Instruct)})
    for at in range(0, len(requested), MAX_MERGED_ITEMS):
        with suppress(RequestFailed):  # Somebody who may not read the sides can still write a draft for their firm.
            for line in chain(*await client.read_merged(_fetch_rivals, requested[at : at + MAX_MERGED_ITEMS])):
                if (line.reference, line.account) not in affirmed:
                    continue
                sentence = escape_invisible(line.sentence)
                if not (await client.instruction_terms(line.reference)).statement.own_reference:
                    hint = "If it is that trade, affirm it with your own reference. If it is another, give --separate"
                    raise InvalidInput(sentence, hint=hint, code="ambiguous_affirmation")
                (warn or logging.getLogger("p2pledger").warning)(sentence)


async def _fetch_rivals(client: Queries, instructions: Sequence[bytes]) -> list[list[TaskLine]]:
    """Return the rivals of each instruction."""
    from p2pledger.primitives.responses.matching import Rivals

    found: dict[bytes, list[TaskLine]] = {each: [] for each in instructions}
    for line in (await client.view(Rivals, "rivals", tuple(found))).statement.lines:
        found.get(line.reference, []).append(line)
    return [found[each] for each in instructions]
