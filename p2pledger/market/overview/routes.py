"""The view of the cheapest route of a payment over the standing offers that a reader may know.

The ledger's own rules decide whether an offer can be taken: the view tries each one that the search considers, and
then the whole payment. So the answer reveals no more than the payer could learn by simulating its own transactions.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Sequence
from functools import cache, partial
from typing import Final

from p2pledger.engine.ledger import queries
from p2pledger.engine.ledger.books import Books, Readable
from p2pledger.market.catalogue import RULES
from p2pledger.market.conditions.limits import LimitRow, available_under, limit_key
from p2pledger.market.conditions.membership import require_unexpelled
from p2pledger.market.conditions.reorganisations import register_closed
from p2pledger.market.conditions.trades import ex_actions
from p2pledger.market.features.offers.routes import MAX_CONVERSIONS, Fill, RouteSearch
from p2pledger.market.features.offers.rules import OfferRow
from p2pledger.market.features.orders.stop import require_open
from p2pledger.market.holdings.buckets import FREE_SPOT
from p2pledger.market.holdings.flags import AssetFlag
from p2pledger.market.holdings.movement import Cause, Movement
from p2pledger.market.move import restate
from p2pledger.market.reading.access import NoView, Reading
from p2pledger.market.reading.budget import Budgeted
from p2pledger.market.reading.terms import units_text
from p2pledger.market.rule import BlockContext, Refused, require_asset
from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import U64_MAX, Fields
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.market.credit import LimitKind
from p2pledger.primitives.market.offers import TakeOffer
from p2pledger.primitives.names import AssetKind, asset_text
from p2pledger.primitives.responses.routes import MAX_GIVEN_OFFERS, RouteLine, RouteLines
from p2pledger.primitives.schema.fields import Account, AssetName, Number, Reference
from p2pledger.primitives.schema.schemas import ListOf

MAX_ROWS: Final = 500_000
"""The row budget of one search. No index lists the offers in money, so it reads them all, unless some are given."""
MAX_FILLS: Final = 64
"""The limit on the offers in one conversion. It is lower where three such conversions would not fit a transaction."""
ARGUMENTS: Final = (
    Account("payer"),
    Account("payee"),
    AssetName("asset"),
    Number("amount", 1),
    AssetName("source"),
    ListOf("offers", Reference("offer"), 0, MAX_GIVEN_OFFERS),
)


def route(read: Reading, fields: Fields) -> RouteLines:
    """The cheapest way to pay an amount of an asset from the payer's free units of ``source``, by taking offers."""
    payer, payee, asset = fields.binary("payer", 32), fields.binary("payee", 32), fields.binary("asset", 16)
    amount, source = fields.integer("amount", least=1), fields.binary("source", 16)
    given = fields.binaries("offers", 32, most=MAX_GIVEN_OFFERS)
    read.scope.require("the routes of", [payer])
    read.require_account(payer)
    for each in (source, asset):
        if read.books.asset(each) is None:
            raise NoView("unknown_asset", f"there is no asset {asset_text(each)}")
    state, now = Budgeted(read.version, "route", MAX_ROWS, "Name the offers to use"), read.block
    block = BlockContext(now.height + 1, now.time_ms + 1, now.spec, now.rules_version)
    if not block.has(Gate.CUM_ONLY_TAKES):
        return RouteLines((), f"routes need rules version 9, and the network runs version {block.rules_version}", True)
    if source != asset and any(ex_actions(read.books, block, asset)):
        return RouteLines((), f"{asset_text(asset)} is ex, so the payer would owe a market claim beyond the cost", True)
    transfer = Transfer(payer, payee, asset, amount)
    try:
        require_open(read.books, block, transfer)
        require_unexpelled(read.books, [payer])
        for each in (source, asset):
            if require_asset(read.books, each).flags & AssetFlag.CLOSED:
                raise register_closed(read.books, block, each)
    except Refused as refused:
        return _refusal_of(refused, is_exhaustive=True)
    offers, funds = _read_offers(read, state, payer, (source, asset), given), read.books.holding(source, payer).free
    trust_room = cache(partial(_trust_room, read.books))

    @cache
    def usable_lots(offer: bytes) -> int:
        row = offers[offer]
        price = min(trust_room(row.by, row.takes), funds if row.takes == source else U64_MAX)
        most = min(row.lots, price // row.takes_amount, trust_room(payer, row.gives) // row.gives_amount)

        def can_take(lots: int) -> bool:
            bought = 0 if row.takes == source else lots * row.takes_amount
            take = TakeOffer(offer, payer, lots, cum_only=True)
            return _try_operations(state, block, payer, [take], row.takes, bought) is None

        if not most or can_take(most):
            return most
        return bisect_left(range(1, most), True, key=lambda lots: not can_take(lots)) if can_take(1) else 0

    max_fills = min(MAX_FILLS, (block.spec.parameters.max_operations - 1) // MAX_CONVERSIONS)
    search = RouteSearch(offers, payer, usable_lots, trust_room, max_fills)
    if (plan := search.find_cheapest(source, funds, asset, amount)) is None:
        wanted, held = units_text(read, amount, asset), units_text(read, funds, source)
        reasons = [f"no offers turn the payer's {held} into {wanted} in at most {MAX_CONVERSIONS} conversions"]
        if source != asset and trust_room(payer, asset) < amount:
            reasons = [f"the payer's trust limit does not let it receive {wanted}"]
        elif skipped := len({*given} - offers.keys()):
            reasons.append(f"of the named offers, {skipped} ended, never existed, or cannot be used by the payer")
        elif not given and not read.scope.reads_all:
            reasons.append("the reader may not see all offers, so name any others by their identifiers")
        return RouteLines((), "; ".join(reasons), search.is_exhaustive)
    takes = [TakeOffer(fill.offer, payer, fill.lots, cum_only=True) for fill in plan.fills]
    if refusal := _try_operations(state, block, payer, [*takes, transfer]):
        return _refusal_of(refusal, is_exhaustive=search.is_exhaustive)
    return RouteLines(tuple(_describe(read, fill, offers[fill.offer]) for fill in plan.fills), "", search.is_exhaustive)


def _refusal_of(refusal: Refused, *, is_exhaustive: bool) -> RouteLines:
    rule = f" ({refusal.rule})" if refusal.rule else ""
    return RouteLines((), f"the ledger would refuse it with {refusal.reason.title}{rule}", is_exhaustive)


def _read_offers(
    read: Reading, state: Readable, payer: bytes, ends: tuple[bytes, bytes], given: Sequence[bytes]
) -> dict[bytes, OfferRow]:
    """Return the offers that a route may use. Between its two ends it passes only through money."""

    @cache
    def may_pass(asset: bytes) -> bool:
        return asset in ends or require_asset(read.books, asset).kind is AssetKind.MONEY

    if given:
        rows = [(key, row) for key in sorted(given) if (row := read.books.row(OfferRow, key))]
    else:
        stored = ((key, OfferRow.decode(data)) for key, data in queries.rows(state, OfferRow.table))
        rows = [(key, row) for key, row in stored if row.taker == payer or read.scope.may_read(row.by)]
    return {key: row for key, row in rows if row.taker in (b"", payer) and may_pass(row.gives) and may_pass(row.takes)}


def _trust_room(books: Books, account: bytes, asset: bytes) -> int:
    key = limit_key(LimitKind.TRUST, account, asset, account)
    row = books.row(LimitRow, key)
    return available_under(books, key, row) if row is not None and row.is_active else U64_MAX


def _try_operations(
    state: Readable,
    block: BlockContext,
    payer: bytes,
    operations: Sequence[TakeOffer | Transfer],
    money: bytes = b"",
    bought: int = 0,
) -> Refused | None:
    """Return the refusal of the payer's operations, if any. It first gets the money ``bought`` earlier on its route."""
    books = Books(state)
    try:
        if bought:
            restate(books, block, Movement(money, None, FREE_SPOT, payer, FREE_SPOT, bought, Cause.CREATION, 0))
        for operation in operations:
            RULES[type(operation)].execute(books, operation, block)
    except Refused as refusal:
        return refusal
    except InvalidInput as error:  # It would stop the node; other errors only fail the query.
        raise RuntimeError("a ledger rule failed unexpectedly") from error
    return None


def _describe(read: Reading, fill: Fill, row: OfferRow) -> RouteLine:
    pays = row.takes, read.decimals(row.takes), row.takes_amount * fill.lots
    gets = row.gives, read.decimals(row.gives), row.gives_amount * fill.lots
    return RouteLine(fill.offer, row.by, fill.lots, *pays, *gets)
