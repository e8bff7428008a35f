"""Gives a new corporate action, vote or repo agreement the calendar of its security's register, unless it names one.

With UTC days, a record date would end during a local trading day, and a repo's deadline could fall on a holiday.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import TYPE_CHECKING, Any, Final

from p2pledger.client.api.preparing.amendments import fetch_all_terms
from p2pledger.client.risks import Risk, confirm_risk
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.primitives.codec import decode
from p2pledger.primitives.errors import InvalidInput, PeerFault
from p2pledger.primitives.market.actions import AnnounceAction, ServiceBond
from p2pledger.primitives.market.ballots import CallVote
from p2pledger.primitives.market.calendars import SetCalendar
from p2pledger.primitives.market.contracts import AgreeContract
from p2pledger.primitives.market.reorganisations import AnnounceReorganisation
from p2pledger.primitives.market.repos import AgreeRepoTerms
from p2pledger.primitives.names import asset_id
from p2pledger.primitives.responses.matching import DefaultCalendar, DisplacedCalendar
from p2pledger.primitives.schema.amendments import key_of

if TYPE_CHECKING:
    from p2pledger.client.api.client import Client
    from p2pledger.client.api.reading.queries import Queries
    from p2pledger.primitives.schema.schemas import Operation

_Dated = AnnounceAction | AnnounceReorganisation | CallVote | AgreeRepoTerms
_INSTRUMENT_BYTES: Final = 12
_UTC_CALENDARS: Final = ("NC", "MF")
"""The standard calendars of ACTUS, which have no time zone."""


async def with_register_calendars(
    client: Client, operations: Sequence[Operation], written: Sequence[Mapping[str, Any]]
) -> list[Operation]:
    """Return the operations of one transaction, which were parsed from ``written``, with their default calendars.

    Actions on one security share the first one's calendar. Otherwise units that move to another register between
    the two record times would count twice, or not at all. Raises InvalidInput ``missing_field`` or
    ``risk_not_accepted``.
    """
    done = list(operations)
    chosen: dict[bytes, str] = {}
    for at, (operation, fields) in enumerate(zip(operations, written, strict=True)):
        if isinstance(operation, AgreeContract | ServiceBond):
            await confirm_contract_calendar(client, operation)
        if isinstance(operation, SetCalendar) and (risk := await describe_new_default(client, operation)):
            confirm_risk(Risk.DEFAULT_CALENDAR, risk, "Give it a name that comes later in the alphabet")
        if not isinstance(operation, _Dated):
            continue
        subject = operation.id if isinstance(operation, AgreeRepoTerms) else _assets(operation)[0][:_INSTRUMENT_BYTES]
        if fields.get("calendar") is None and not await has_record(client, operation):
            calendar = chosen[subject] if subject in chosen else await _fetch_calendar(client, _assets(operation))
            done[at] = operation = replace(operation, calendar=calendar)
        chosen.setdefault(subject, operation.calendar)
    return done


async def confirm_contract_calendar(client: Queries, contract: AgreeContract | ServiceBond) -> None:
    """Raise InvalidInput ``risk_not_accepted`` for terms with UTC days in a market that has a calendar.

    The calendar is one of the signed terms, so it gets no default.
    """
    terms = _read_terms(contract.terms)
    if not terms or terms.get("calendar", "NC") not in _UTC_CALENDARS:
        return
    if isinstance(contract, ServiceBond):
        asset, effect = contract.asset, "the bond's record dates would end"
    else:
        try:
            asset, effect = asset_id(str(terms.get("currency"))), "payments would fall due"
        except InvalidInput:  # The ledger refuses such terms.
            return
    if name := await _fetch_calendar(client, [asset]):
        risk = f"the terms name no calendar of the ledger, so {effect} at midnight UTC"
        confirm_risk(Risk.NO_CALENDAR, risk, f'Name the register\'s calendar in the terms: "calendar": "{name}"')


async def describe_new_default(client: Client, calendar: SetCalendar) -> str:
    """Say which calendar a new one would replace as a register's default; empty if none.

    That would move new trades to other hours and another netting market, and a waiting side would no longer match its
    counterpart. Only a keeper's first calendar is meant to do so, in its own registers.
    """
    old = (await client.view(DisplacedCalendar, "displaced_calendar", calendar.by, calendar.name)).statement
    return old.name and f"{calendar.name} would replace {old.name} as the default calendar of register {old.register}"


def _read_terms(encoded: bytes) -> dict[object, object]:
    """Return a contract's terms by name; none if they are malformed, which the ledger refuses."""
    with suppress(PeerFault):
        match decode(encoded, limit_bytes=len(encoded), what="terms"):
            case (_, tuple(terms)):
                return {each[0]: each[1] for each in terms if isinstance(each, tuple) and len(each) == 2}
    return {}


def _assets(operation: _Dated) -> Sequence[bytes]:
    if isinstance(operation, AgreeRepoTerms):
        return [each.asset for each in operation.eligible]
    return operation.assets if isinstance(operation, CallVote) else [operation.asset]


async def has_record(client: Client, operation: Operation) -> bool:
    """An amendment keeps its record's calendar. One of a record that the client may not read has only first terms."""
    if not operation.amends:
        return False
    [terms] = await fetch_all_terms(client, [(type(operation), key_of(operation))])
    if isinstance(terms, RequestFailed) and terms.code != "not_entitled":
        raise terms
    return not isinstance(terms, RequestFailed) and bool(terms)


async def _fetch_calendar(client: Queries, assets: Sequence[bytes]) -> str:
    by_register = {asset[_INSTRUMENT_BYTES:]: asset for asset in assets}
    answers = [await client.view(DefaultCalendar, "default_calendar", asset) for asset in by_register.values()]
    first, *others = sorted({answer.statement.name for answer in answers})
    if others:
        why = f"the securities' registers have the calendars {first} and {others[0]}"
        hint = "Give the calendar, or an empty one ('') for UTC days"
        raise InvalidInput("field calendar is missing", why=why, hint=hint, code="missing_field")
    return first
