"""Views of holdings: an account's positions, an investor across all registers, and beneficial owners.

Two of these views look through accounts to their beneficiaries, and answer only readers that ``custody.py`` entitles.
The reader names one of its accounts, whose policy must contain the session's key, and the response names the
entitlement that was used. An investor's holdings are filtered by that entitlement, for each account and asset.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import chain, count
from typing import Final

from p2pledger.engine.ledger.tables import NOBODY, register_of
from p2pledger.market.catalogue import encumbrancer_of
from p2pledger.market.conditions.custody import (
    LOOK_THROUGH,
    allocated,
    entitlement,
    is_omnibus,
    look_through,
)
from p2pledger.market.conditions.held import UNREAD_SPOT, Held, holds_on
from p2pledger.market.conditions.instruments import is_mirror
from p2pledger.market.conditions.orders import orders_over
from p2pledger.market.conditions.parties import holder_of, sub_accounts_of
from p2pledger.market.features.parties.indexes import SHARES
from p2pledger.market.holdings import queries
from p2pledger.market.holdings.buckets import Spot, encumbrances_of, locked_by
from p2pledger.market.reading.access import PAGE, NoView, Reading
from p2pledger.market.reading.budget import cursor_of, page_of
from p2pledger.market.reading.frozen import frozen_amount, frozen_share
from p2pledger.market.rule import Refused
from p2pledger.primitives.codec import Fields
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.responses.pages import BeneficiariesPage, InvestorPage, PositionsPage
from p2pledger.primitives.responses.views import (
    Beneficiaries,
    BucketLine,
    HeldLine,
    Investor,
    InvestorLine,
    PositionLine,
    Positions,
    ShareLine,
)

MAX_LISTED_ORDERS: Final = 1_000
"""The maximum number of trading orders that a holding lists individually. The rest are summed in one line.

A holding cannot be split across pages, so it must fit in one response.
"""


def positions(read: Reading, fields: Fields) -> Positions:
    """Return every holding of an account, or of all accounts of a party, broken down by bucket."""
    subject = fields.binary("subject", 32)
    lines = tuple(_position_lines(read, subject, b""))
    return Positions(subject, read.owner_name(subject), lines)


def positions_page(read: Reading, fields: Fields) -> PositionsPage:
    """Return a page of the holdings of an account or a party, sorted by account and asset."""
    subject, after = fields.binary("subject", 32), cursor_of(fields)

    def position(line: PositionLine) -> bytes:
        return _rank(subject, line.account) + line.asset

    page = page_of(_position_lines(read, subject, after), position, after)
    return PositionsPage(subject, read.owner_name(subject), *page)


def _rank(subject: bytes, account: bytes) -> bytes:
    """Return an account's sort key, by which a party's own account comes before its others."""
    return bytes((account != subject,)) + account


def _position_lines(read: Reading, subject: bytes, after: bytes) -> Iterator[PositionLine]:
    accounts, has_lines = read.accounts(subject), False
    for line in queries.holdings_of_all(read.version, [x for x in accounts if _rank(subject, x) >= after[:33]]):
        account = line.account
        if not read.scope.may_read(account, line.asset):
            continue
        free = [] if not line.holding.free else [BucketLine("free", b"", "", line.holding.free)]
        encumbered, summed = _encumbered(read, line.asset, account)
        is_hidden = read.scope.hides_customer(account, line.asset)  # Regulatory orders name the customer.
        held = [] if is_hidden else holds_on(read.books, read.block, line.asset, account)
        has_lines = True
        yield PositionLine(
            account,
            line.asset,
            read.decimals(line.asset),
            line.holding.total,
            (*free, *encumbered),
            () if is_hidden else orders_over(read.books, line.asset, account),
            tuple(map(_held_line, _merged(held, summed))),
        )
    if not has_lines:
        read.scope.require("the positions of", accounts[:1])


def _encumbered(read: Reading, asset: bytes, account: bytes) -> tuple[list[BucketLine], set[Spot]]:
    """Return the lines of a holding's locks and encumbrances, and the spots of the trading orders not listed singly.

    Trading orders beyond ``MAX_LISTED_ORDERS`` are summed in the last line.
    """
    lines, summed, orders = [], dict[Spot, int](), count(1)
    for spot, amount in chain(locked_by(read.books, asset, account), encumbrances_of(read.books, asset, account)):
        keeper = encumbrancer_of(read.books, spot)
        what = "" if keeper is None else keeper.name
        if what == "trading_order" and next(orders) > MAX_LISTED_ORDERS:
            summed[spot] = amount
        else:
            lines.append(BucketLine(spot.bucket.name.lower(), spot.reference, what, amount))
    if summed:
        lines.append(BucketLine("escrowed", b"", "trading_order", sum(summed.values())))
    return lines, set(summed)


def _merged(holds: list[Held], summed: set[Spot]) -> Iterator[Held]:
    """Yield a holding's regulatory holds, combining those on the ``summed`` trading orders into one for each order."""
    sums: dict[bytes, Held] = {}
    for held in holds:
        if held.spot in summed:
            before = sums[held.order].amount if held.order in sums else 0
            sums[held.order] = Held(held.order, Spot(Bucket.ESCROWED, NOBODY), before + held.amount, held.outcome)
        else:
            yield held
    yield from sums.values()


def _held_line(held: Held) -> HeldLine:
    """Return the response line of a regulatory hold. A hold on a sum of several encumbrances has no reference."""
    if held.spot == UNREAD_SPOT:
        return HeldLine(held.order, "encumbered", b"", held.amount, "as in the bucket of each unit")
    reference = held.spot.reference if any(held.spot.reference) else b""
    return HeldLine(held.order, held.spot.bucket.name.lower(), reference, held.amount, held.outcome.words)


def investor(read: Reading, fields: Fields) -> Investor:
    """Return a party's holdings across all registers: in its own accounts, and as shares of omnibus accounts."""
    reader, party = fields.binary("reader", 32), fields.binary("party", 32)
    read.require_account(party)
    read.require_reader(reader)
    is_himself = holder_of(read.books, reader) == party
    seen_as: dict[str, None] = {}
    sums: dict[bytes, tuple[int, int, int]] = {}

    def add(asset: bytes, account: bytes, free: int, encumbered: int, held: int) -> None:
        entitled = "himself" if is_himself else entitlement(read.scope.books, reader, account, asset)
        if entitled:
            seen_as[entitled] = None
            before = sums.get(asset, (0, 0, 0))
            sums[asset] = before[0] + free, before[1] + encumbered, before[2] + held

    at_brokers = set(sub_accounts_of(read.books, party))
    for line in queries.holdings_of_all(
        read.version, list(dict.fromkeys([*read.accounts(party), *sorted(at_brokers)]))
    ):
        account = line.account
        # Units that the party's omnibus account holds for customers are not its own.
        others = allocated(read.books, account, line.asset) if is_omnibus(read.books, account) else 0
        held = line.holding.total if account in at_brokers else 0
        frozen = min(frozen_amount(read, line.asset, account), max(0, line.holding.free - others))
        add(line.asset, account, line.holding.free - others - frozen, line.holding.locked + frozen, held)
    for key, share in read.indexed(SHARES, {party}):
        frozen = frozen_share(read, key[:32], key[32:48], party, share.amount)
        add(key[32:48], key[:32], share.amount - frozen, frozen, share.amount)
    if not seen_as and not is_himself:
        raise NoView("not_entitled", f"{LOOK_THROUGH}: the reader may see none of this investor's holdings")
    lines = tuple(
        InvestorLine(
            asset[:12], register_of(asset), asset, read.decimals(asset), free, encumbered, held,
            is_mirror(read.books, asset),
        )
        for asset, (free, encumbered, held) in sorted(sums.items())
    )  # fmt: skip
    return Investor(party, read.name(party), "; ".join(seen_as) or "himself", lines)


def investor_page(read: Reading, fields: Fields) -> InvestorPage:
    """Return a page of a party's holdings across all registers, sorted by asset."""
    found = investor(read, fields)
    page = page_of(found.lines, lambda line: line.asset, cursor_of(fields), 5 * PAGE)
    return InvestorPage(found.party, found.name, found.seen_as, *page)


def look_through_account(read: Reading, fields: Fields) -> Beneficiaries:
    """Return the beneficial owners of an account's units. An entitled reader sees all; a beneficiary only itself."""
    reader, account, asset = fields.binary("reader", 32), fields.binary("account", 32), fields.binary("asset", 16)
    read.require_account(account)
    read.require_reader(reader)
    try:
        shares = look_through(read.books, reader, account, asset, read.scope.books)
    except Refused as refusal:
        raise NoView("not_entitled", refusal.rule or str(refusal)) from None
    seen_as = entitlement(read.scope.books, reader, account, asset)
    total = sum(amount for _, amount in shares)
    return Beneficiaries(
        account,
        asset,
        read.decimals(asset),
        total,
        seen_as or "beneficiaries see their own share",
        tuple(ShareLine(party, read.name(party), amount) for party, amount in shares),
    )


def look_through_page(read: Reading, fields: Fields) -> BeneficiariesPage:
    """Return a page of the beneficial owners of an account's units, sorted by party."""
    found = look_through_account(read, fields)
    house = holder_of(read.books, found.account)

    def position(line: ShareLine) -> bytes:
        return _rank(house, line.party)

    page = page_of(sorted(found.lines, key=position), position, cursor_of(fields), 5 * PAGE)
    return BeneficiariesPage(found.account, found.asset, found.decimals, found.total, found.seen_as, *page)
