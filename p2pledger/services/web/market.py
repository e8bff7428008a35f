"""Instruments, their holders, and parties."""

from __future__ import annotations

from heapq import nlargest
from itertools import islice
from typing import Annotated, Final

from p2pledger.engine.ledger.tables import Asset, Holding, Table
from p2pledger.market.conditions.instruments import InstrumentRow, circulating
from p2pledger.market.features.instruments.face_values import FaceValueRow
from p2pledger.market.overview.directory import page_of_parties
from p2pledger.market.reading.frozen import frozen_amount
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.names import AssetKind, asset_text
from p2pledger.primitives.responses.views import Actions
from p2pledger.primitives.schema.field_types import AssetName
from p2pledger.primitives.schema.forms import OPTIONAL
from p2pledger.primitives.text.prices import price_text
from p2pledger.services.web.read_context import ReadContext
from p2pledger.services.web.resources import After, Limit, Resource, read

AfterAsset = Annotated[AssetName, OPTIONAL]


@dataclass(frozen=True, slots=True)
class InstrumentLine:
    """An instrument in a register, or a money. ``outstanding`` is the total held in this register."""

    asset: bytes
    kind: AssetKind
    name: str
    issuer: bytes
    decimals: int
    issued: int
    redeemed: int
    outstanding: int
    status: str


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


def _instrument(look: ReadContext, asset: bytes, row: Asset) -> InstrumentLine:
    told = look.read.books.row(InstrumentRow, asset)
    status = "active" if told is None else told.status.name.lower()
    amounts = row.issued, row.redeemed, circulating(look.read.books, asset)
    return InstrumentLine(asset, row.kind, row.name, row.issuer, row.decimals, *amounts, status)


def instruments(look: ReadContext, after: AfterAsset = b"", limit: Limit = 100) -> Instruments:
    """All instruments and monies, by register entry."""
    found = list(islice(look.read.books.rows(Asset, after=after or None), limit + 1))
    lines = tuple([_instrument(look, asset, row) for asset, row in found[:limit]])
    return Instruments(lines, lines[-1].asset if len(found) > limit else b"")


def instrument(look: ReadContext, asset: AssetName) -> InstrumentAnswer:
    """One instrument, with its reference data."""
    line, told = _instrument(look, asset, look.asset(asset)), look.read.books.row(InstrumentRow, asset)
    face = look.read.books.row(FaceValueRow, FaceValueRow.key(asset))
    face_value = price_text(face.face_value) if face and face.face_value else ""
    if told is None:
        return InstrumentAnswer(line, None, face_value)
    words = told.status.name.lower(), told.nature.name.lower(), told.cfi, told.mic, told.ticker, told.currency
    return InstrumentAnswer(
        line, Description(*words, told.issue_day, told.maturity_day, told.governing_law, told.documents), face_value
    )


def holders(look: ReadContext, asset: AssetName, after: After = b"", limit: Limit = 100) -> Holders:
    """The holders of an instrument, by account. In a closed network, for its issuer and depository."""
    row = _readable(look, asset)
    page = look.read.version.scan(Table.HOLDINGS, asset, asset + after if after else None, limit + 1)
    held = [(key[16:], Holding.decode(data)) for key, data in page[:limit]]
    lines = tuple([_holder(look, asset, account, holding.free, holding.locked) for account, holding in held])
    total = circulating(look.read.books, asset)
    return Holders(asset, row.decimals, total, lines, lines[-1].account if len(page) > limit else b"")


def concentration(look: ReadContext, asset: AssetName) -> Concentration:
    """The concentration of an instrument's holdings, for readers of its register."""
    row = _readable(look, asset)
    largest: list[tuple[int, int, bytes]] = []
    count = total = squares = 0
    after = None
    while (page := look.read.version.scan(Table.HOLDINGS, asset, after, 5_000)) and not look.is_late:
        decoded = ((Holding.decode(data), key) for key, data in page)
        held = [(one.free + one.locked, one.locked, key) for one, key in decoded if one.free or one.locked]
        count, after = count + len(held), page[-1][0]
        total += sum([amount for amount, _, _ in held])
        squares += sum([amount * amount for amount, _, _ in held])
        largest = nlargest(10, largest + held)
    lines = tuple([_holder(look, asset, key[16:], amount - locked, locked) for amount, locked, key in largest])
    return Concentration(asset, row.decimals, total, count, squares / (total * total or 1), not page, lines)


def _holder(look: ReadContext, asset: bytes, account: bytes, free: int, locked: int) -> Holder:
    return Holder(account, free, locked, frozen_amount(look.read, asset, account))


def _readable(look: ReadContext, asset: bytes) -> Asset:
    row = look.asset(asset)
    if not look.scope.may_read_asset(asset):
        raise look.scope.refusal(f"who holds {asset_text(asset)}")
    return row


def parties(look: ReadContext, after: After = b"", limit: Limit = 100) -> Parties:
    """The parties, in the order of their accounts. A closed network omits the investors of other firms."""
    found, cursor = page_of_parties(look.read, after, limit)
    return Parties(tuple([PartyLine(key, row.name, row.roles, row.lei, row.country) for key, row in found]), cursor)


def actions(look: ReadContext, asset: AssetName) -> Actions:
    """The corporate actions of an instrument, with their amounts, dates and next steps."""
    look.asset(asset)
    found: Actions = look.whole(Actions, "actions_page", asset)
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
