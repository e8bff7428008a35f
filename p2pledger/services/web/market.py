"""Instruments, their holders, and parties."""

from __future__ import annotations

from heapq import nlargest
from itertools import islice
from typing import Annotated, Final

from p2pledger.engine.ledger.tables import Asset, Holding, Table
from p2pledger.market.conditions.instruments import InstrumentRow, circulating
from p2pledger.market.conditions.money import Money
from p2pledger.market.features.instruments.face_values import FaceValueRow
from p2pledger.market.features.orders.indexes import ORDERS_NAMING
from p2pledger.market.overview.directory import page_of_parties
from p2pledger.market.reading.frozen import frozen_amount
from p2pledger.market.reading.indexes import EVERYBODY
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.names import AssetKind, asset_text
from p2pledger.primitives.responses.views import Actions
from p2pledger.primitives.schema.field_types import AssetName
from p2pledger.primitives.schema.schemas import OPTIONAL
from p2pledger.primitives.text.prices import price_text
from p2pledger.services.web.read_context import ReadContext
from p2pledger.services.web.resources import After, Limit, Resource, read

AfterAsset = Annotated[AssetName, OPTIONAL]


@dataclass(frozen=True, slots=True)
class InstrumentLine:
    """An instrument in a register, or a money. ``outstanding`` is the total held in this register.

    ``is_frozen``: a regulatory order freezes the units of all holders, or stops the market. Neither that nor a money's
    quarantine changes the ``status``.
    """

    asset: bytes
    kind: AssetKind
    name: str
    issuer: bytes
    decimals: int
    issued: int
    redeemed: int
    outstanding: int
    status: str
    is_quarantined: bool
    is_frozen: bool


@dataclass(frozen=True, slots=True)
class Instruments:
    lines: tuple[InstrumentLine, ...]
    next: bytes


@dataclass(frozen=True, slots=True)
class Description:
    """The reference data of an instrument, signed by its depository and issuer."""

    status: str
    nature: str
    cfi: str
    mic: str
    ticker: str
    currency: str
    issue_day: int
    maturity_day: int
    governing_law: str
    documents: tuple[bytes, ...]


@dataclass(frozen=True, slots=True)
class InstrumentAnswer:
    instrument: InstrumentLine
    description: Description | None
    face_value: str = ""


@dataclass(frozen=True, slots=True)
class Holder:
    """A holder of an instrument. ``frozen`` is a part of ``free``; ``locked`` is encumbered or under a controller."""

    account: bytes
    free: int
    locked: int
    frozen: int = 0


@dataclass(frozen=True, slots=True)
class Holders:
    asset: bytes
    decimals: int
    outstanding: int
    lines: tuple[Holder, ...]
    next: bytes


@dataclass(frozen=True, slots=True)
class Concentration:
    """The concentration of an instrument's holdings.

    ``largest`` lists the ten largest holders. ``herfindahl`` is the sum of the squared shares, from 0 to 1. If
    ``is_whole`` is false, the time limit ended the count, and the figures cover the first ``holders`` accounts.
    """

    asset: bytes
    decimals: int
    held: int
    holders: int
    herfindahl: float
    is_whole: bool
    largest: tuple[Holder, ...]


@dataclass(frozen=True, slots=True)
class PartyLine:
    account: bytes
    name: str
    roles: tuple[str, ...]
    lei: str
    country: str


@dataclass(frozen=True, slots=True)
class Parties:
    lines: tuple[PartyLine, ...]
    next: bytes


def _frozen_assets(context: ReadContext) -> set[bytes]:
    """Return the assets under a freeze of all holders; a market stop's is empty. Everybody may read these orders."""
    orders = (row for _, row in context.read.indexed(ORDERS_NAMING, {EVERYBODY}))
    return {row.asset for row in orders if row.power is Power.FREEZE and row.stands_at(context.time_ms)}


def _instrument(context: ReadContext, asset: bytes, row: Asset, frozen: set[bytes]) -> InstrumentLine:
    reported = context.read.books.row(InstrumentRow, asset)
    status = "active" if reported is None else reported.status.name.lower()
    amounts = row.issued, row.redeemed, circulating(context.read.books, asset)
    money = context.read.books.row(Money, asset) if row.kind is AssetKind.MONEY else None
    states = status, money is not None and bool(money.quarantined_ms), not frozen.isdisjoint((asset, b""))
    return InstrumentLine(asset, row.kind, row.name, row.issuer, row.decimals, *amounts, *states)


def instruments(context: ReadContext, after: AfterAsset = b"", limit: Limit = 100) -> Instruments:
    """All instruments and monies, by register entry."""
    found = list(islice(context.read.books.rows(Asset, after=after or None), limit + 1))
    frozen = _frozen_assets(context)
    lines = tuple([_instrument(context, asset, row, frozen) for asset, row in found[:limit]])
    return Instruments(lines, lines[-1].asset if len(found) > limit else b"")


def instrument(context: ReadContext, asset: AssetName) -> InstrumentAnswer:
    """One instrument, with its reference data."""
    line = _instrument(context, asset, context.asset(asset), _frozen_assets(context))
    reported = context.read.books.row(InstrumentRow, asset)
    face = context.read.books.row(FaceValueRow, FaceValueRow.key(asset))
    face_value = price_text(face.face_value) if face and face.face_value else ""
    if reported is None:
        return InstrumentAnswer(line, None, face_value)
    words = (
        reported.status.name.lower(),
        reported.nature.name.lower(),
        reported.cfi,
        reported.mic,
        reported.ticker,
        reported.currency,
    )
    return InstrumentAnswer(
        line,
        Description(*words, reported.issue_day, reported.maturity_day, reported.governing_law, reported.documents),
        face_value,
    )


def holders(context: ReadContext, asset: AssetName, after: After = b"", limit: Limit = 100) -> Holders:
    """The holders of an instrument, by account. In a closed network, for its issuer and depository."""
    row = _readable(context, asset)
    page = context.read.version.scan(Table.HOLDINGS, asset, asset + after if after else None, limit + 1)
    held = [(key[16:], Holding.decode(data)) for key, data in page[:limit]]
    lines = tuple([_holder(context, asset, account, holding.free, holding.locked) for account, holding in held])
    total = circulating(context.read.books, asset)
    return Holders(asset, row.decimals, total, lines, lines[-1].account if len(page) > limit else b"")


def concentration(context: ReadContext, asset: AssetName) -> Concentration:
    """The concentration of an instrument's holdings, for readers of its register."""
    row = _readable(context, asset)
    largest: list[tuple[int, int, bytes]] = []
    count = total = squares = 0
    after = None
    while (page := context.read.version.scan(Table.HOLDINGS, asset, after, 5_000)) and not context.is_late:
        decoded = ((Holding.decode(data), key) for key, data in page)
        held = [(one.free + one.locked, one.locked, key) for one, key in decoded if one.free or one.locked]
        count, after = count + len(held), page[-1][0]
        total += sum([amount for amount, _, _ in held])
        squares += sum([amount * amount for amount, _, _ in held])
        largest = nlargest(10, largest + held)
    lines = tuple([_holder(context, asset, key[16:], amount - locked, locked) for amount, locked, key in largest])
    return Concentration(asset, row.decimals, total, count, squares / (total * total or 1), not page, lines)


def _holder(context: ReadContext, asset: bytes, account: bytes, free: int, locked: int) -> Holder:
    return Holder(account, free, locked, frozen_amount(context.read, asset, account))


def _readable(context: ReadContext, asset: bytes) -> Asset:
    row = context.asset(asset)
    if not context.scope.may_read_asset(asset):
        raise context.scope.refusal(f"who holds {asset_text(asset)}")
    return row


def parties(context: ReadContext, after: After = b"", limit: Limit = 100) -> Parties:
    """The parties, in the order of their accounts. A closed network omits the investors of other firms."""
    found, cursor = page_of_parties(context.read, after, limit)
    return Parties(tuple([PartyLine(key, row.name, row.roles, row.lei, row.country) for key, row in found]), cursor)


def actions(context: ReadContext, asset: AssetName) -> Actions:
    """The corporate actions of an instrument, with their amounts, dates and next steps."""
    context.asset(asset)
    found: Actions = context.whole(Actions, "actions_page", asset)
    return found


_TAG: Final = "Market"
RESOURCES: Final[tuple[Resource, ...]] = (
    read("/instruments", instruments, _TAG),
    read("/instruments/{asset}", instrument, _TAG),
    read("/instruments/{asset}/holders", holders, _TAG),
    read("/instruments/{asset}/concentration", concentration, _TAG),
    read("/instruments/{asset}/actions", actions, _TAG),
    read("/parties", parties, _TAG),
)
