"""The reasons outside the exchange for which a trading order may not fill.

The state is known only before and after a block. So an obstacle is *certain* if it stands in both and no operation of
the block concerns it, and *possible* if either state or an operation may give it.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.claims import Claim, HolderRules, Trusted
from p2pledger.market.conditions.limits import LimitRow, limit_key
from p2pledger.market.conditions.membership import is_expelled
from p2pledger.market.conditions.orders import OrderRow
from p2pledger.market.conditions.parties import holder_of
from p2pledger.market.conditions.permissions import Permission
from p2pledger.market.conditions.venues import is_on
from p2pledger.market.holdings.flags import AssetFlag
from p2pledger.primitives.market import credit, governance, instruments, money, orders, parties
from p2pledger.primitives.market.trading import EnterTradingOrder, SetBook
from p2pledger.primitives.reasons import Reason
from tests.market.walk.books.order_book import Order
from tests.market.walk.books.records import Block

Obstacle = tuple[Reason, bool]
"""A reason, and whether this state leaves no doubt about it."""

_VOTES = (governance.CastVote, governance.Decree)
_CLAIMS = (parties.IssueClaim, parties.RevokeClaim, parties.TrustIssuer, parties.RegisterAccount, parties.RegisterParty)
_CHANGED_BY = {
    Reason.EXPELLED: _VOTES,
    Reason.NOT_PERMITTED: (parties.SetPermission, parties.DropPermission),
    Reason.ORDER_STOPS: (orders.Order,),
    Reason.INELIGIBLE: (instruments.SetHolderRules, *_CLAIMS),
    Reason.HOLDER_LIMIT: (instruments.SetHolderRules,),
    Reason.OVER_LIMIT: (credit.SetLimit, credit.EndLimit),
    Reason.INACTIVE: (instruments.SetStatus, instruments.Describe),
    Reason.QUARANTINED: (money.Quarantine,),
    Reason.UNAPPROVED_MONEY: (money.SetPaymentPolicy, money.AuthoriseMoney),
    Reason.VENUE_OFF: (instruments.SetVenue,),
}


def of_order(block: Block, terms: SetBook, order: Order, receipt: int) -> tuple[set[Reason], set[Reason]]:
    """Return the certain and the possible obstacles to a fill that brings the order's owner so much."""
    return _in_block(block, lambda books: _of_order(books, block.time_ms, terms, order, receipt))


def of_book(block: Block, terms: SetBook) -> tuple[set[Reason], set[Reason]]:
    """Return the certain and the possible obstacles to all trading in a book."""
    return _in_block(block, lambda books: _of_book(books, terms))


def _in_block(block: Block, read: Callable[[Books], Iterator[Obstacle]]) -> tuple[set[Reason], set[Reason]]:
    before, after = set(read(block.before)), set(read(block.after))
    changed = {reason for reason, kinds in _CHANGED_BY.items() if any(type(x) in kinds for x in block.operations)}
    certain = {reason for reason, is_certain in before & after if is_certain}
    return certain - changed, {reason for reason, _ in before | after} | changed


def _of_book(books: Books, terms: SetBook) -> Iterator[Obstacle]:
    rows = [books.asset(asset) for asset in (terms.security, terms.money)]
    if None in rows:
        return
    flags = rows[0].flags | rows[1].flags
    stand = {
        Reason.INACTIVE: flags & (AssetFlag.INACTIVE | AssetFlag.MATURED),
        Reason.QUARANTINED: flags & AssetFlag.QUARANTINED,
        Reason.UNAPPROVED_MONEY: flags & AssetFlag.UNAPPROVED,
        Reason.VENUE_OFF: not is_on(books, terms.security, terms.venue),
        Reason.EXPELLED: is_expelled(books, terms.venue),
    }
    yield from ((reason, True) for reason, stands in stand.items() if stands)


def _of_order(books: Books, time_ms: int, terms: SetBook, order: Order, receipt: int) -> Iterator[Obstacle]:
    account, party = order.account, holder_of(books, order.account)
    given, taken = (terms.money, terms.security) if order.is_bid else (terms.security, terms.money)
    if is_expelled(books, account):
        yield Reason.EXPELLED, True
    for _, row in books.rows(Permission):
        if EnterTradingOrder.code not in row.operations or row.register not in (b"", terms.security[12:]):
            continue
        is_in_force = row.from_ms <= time_ms and not 0 < row.until_ms < time_ms
        if row.effect is parties.Effect.ALLOW:
            yield Reason.NOT_PERMITTED, False
        elif is_in_force and row.party in (b"", party) and order.terms.quantity > row.most_amount:
            yield Reason.NOT_PERMITTED, not (row.role or row.instrument_class)
    for _, row in books.rows(OrderRow):
        is_over = row.account in (b"", account) and row.party in (b"", party) and row.asset in (b"", given)
        if is_over and row.stands_at(time_ms) and row.power in (orders.Power.FREEZE, orders.Power.PARTIAL_FREEZE):
            is_total = row.power is orders.Power.FREEZE and row.catches_later and not row.consumes
            yield Reason.ORDER_STOPS, is_total and row.account == account
    if (rules := books.row(HolderRules, taken)) and party != holder_of(books, books.asset(taken).issuer):
        claimed = {
            key[32:48].rstrip(b"\0").decode()
            for key, claim in books.rows(Claim, party)
            if not 0 < claim.until_ms < time_ms and books.row(Trusted, key[32:]) is not None
        }
        if set(rules.required) - claimed or set(rules.refused) & claimed:
            yield Reason.INELIGIBLE, True
        elif rules.countries or (rules.refused and party == account):  # It may have no known owner.
            yield Reason.INELIGIBLE, False
        if rules.most_holders or rules.most_share_ppm:
            yield Reason.HOLDER_LIMIT, False
    limit = books.row(LimitRow, limit_key(credit.LimitKind.TRUST, account, taken, account))
    if limit and limit.is_active:
        yield Reason.OVER_LIMIT, receipt > limit.limit
