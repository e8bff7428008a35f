"""Gives a sandbox's operations the default calendars that a client would read from a node."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final, cast

from p2pledger.client.api.preparing.field_values import in_calendar_order
from p2pledger.engine.ledger.books import Books, Readable
from p2pledger.market.reading.days import calendar_of
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.actions import AnnounceAction
from p2pledger.primitives.market.ballots import CallVote
from p2pledger.primitives.market.credit import CommitUnits, ReserveUnits
from p2pledger.primitives.market.instructions import Instruct
from p2pledger.primitives.market.reorganisations import AnnounceReorganisation
from p2pledger.primitives.market.repos import AgreeRepoTerms
from p2pledger.primitives.market.trading import SetBook
from p2pledger.primitives.names import AssetKind
from p2pledger.primitives.schema.schemas import Operation

_INSTRUMENT_BYTES: Final = 12


def with_register_calendar(state: Readable, operation: Operation, fields: Mapping[str, Any]) -> Operation:
    """Return an operation that creates a record, with its register's calendar unless ``fields`` name one.

    Raises InvalidInput ``missing_field`` if its assets' registers have different ones.
    """
    if "calendar" in fields:
        return operation
    registers = {asset[_INSTRUMENT_BYTES:] for asset in _dated_assets(Books(state), operation)}
    names = sorted({calendar_of(state, register).name for register in registers})
    if len(names) > 1:
        why = f"the securities' registers have the calendars {names[0]} and {names[1]}"
        raise InvalidInput("field calendar is missing", why=why, code="missing_field")
    return replace(cast("Any", operation), calendar=names[0]) if names else operation


def _dated_assets(books: Books, operation: Operation) -> list[bytes]:
    match operation:
        case Instruct():
            rows = [(asset, books.asset(asset)) for asset in in_calendar_order(leg.asset for leg in operation.legs)]
            return [asset for asset, row in rows if row and row.kind is AssetKind.SECURITY][:1]
        case AnnounceAction() | AnnounceReorganisation() | CommitUnits() | ReserveUnits():
            return [operation.asset]
        case CallVote():
            return list(operation.assets)
        case AgreeRepoTerms():
            return [each.asset for each in operation.eligible]
        case SetBook() if operation.timetable:
            return [operation.security]
    return []
