"""Member default: its open trades are closed out, and its creditors share its cover.

Final and locked trades stand. Every other agreed trade among members in which it delivers is cancelled and valued at
published prices: a creditor's claim is its lost receipts less its deliveries, over all its trades with the member.
Under a central counterparty the other sides remain open, and the central counterparty holds the claim. Claims
that the cover does not pay become obligations, and so do the gains of counterparties.

A trade without a valid price (``ValidPrices``) waits for one, and so does the sharing of the cover. Meanwhile the trade
can settle, but does not expire. After 20 business days it counts at its newest price of any age, or gives no claim. A
market without publishers never waits.

Every open instruction has a scheduled task, so the close-out scans the task queue in batches.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from fractions import Fraction
from itertools import islice
from typing import Annotated, ClassVar, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.conditions.calendars import calendar_key, require_calendar
from p2pledger.market.conditions.markets import DEFAULT_KIND, MarketRow, default_id, has_defaulted, member_of
from p2pledger.market.features.netting.cover import (
    Prices,
    ValidPrices,
    add_debt,
    claims_on,
    debt_of,
    end_membership,
    order_on_cover,
    put_debt,
    share_cover,
)
from p2pledger.market.features.netting.cycles import piece_of
from p2pledger.market.features.netting.debts import carry, recall_claims
from p2pledger.market.features.netting.guarantees import (
    CLOSED_OUT,
    account_facing,
    has_sides,
    novate_within_caps,
    release_side,
)
from p2pledger.market.features.netting.novation import PrincipalTrade, is_among_members
from p2pledger.market.features.netting.penalties import pay_penalties_from_cover
from p2pledger.market.features.netting.replacement import replacement_cost, value_any_legs
from p2pledger.market.features.settlement.lifecycle.ending import terminate
from p2pledger.market.features.settlement.rows import (
    EXPIRY_BUSINESS_DAYS,
    NEVER,
    InstructionRow,
    IsoReason,
    Moment,
    Processing,
    TradeId,
    legs_of,
    put_instruction,
    require_instruction,
)
from p2pledger.market.features.settlement.timing.outages import running_days_after
from p2pledger.market.holdings.due import Due, DueKind
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.schema.schemas import since

MAX_AWAITED: Final = 16
"""The most missing prices that a default's row names. The next scan of the queue finds any others."""
_MINUTE_MS: Final = 60_000
_HOUR_MS: Final = 60 * _MINUTE_MS


@dataclass(frozen=True, slots=True)
class DefaultRow(PartRow):
    """A member's default, keyed by ``default_id``. ``unpriced`` counts the trades that gave no claim because no price
    exists.
    """

    table: ClassVar[Table] = Table.NETTING
    kind: ClassVar[int] = DEFAULT_KIND

    market: str
    account: bytes
    declared: Moment
    ended: Moment = NEVER
    closed_out: int = 0
    unpriced: int = 0
    cursor: bytes = b""
    penalty_cursor: Annotated[bytes, since(9)] = b""
    awaited: Annotated[tuple[bytes, ...], since(10)] = ()
    """The assets without a valid price in the trades that the latest scan of the queue has left open."""
    scanned_ms: Annotated[int, since(10)] = 0
    """The end of the latest scan that has left such trades, or the start of a further scan."""

    @property
    def is_waiting(self) -> bool:
        """Whether a scan has ended, and has left trades that wait for a price."""
        return bool(self.awaited and self.scanned_ms and not self.cursor)


def require_default(books: Books, identifier: bytes) -> DefaultRow:
    row = books.row(DefaultRow, DefaultRow.key(identifier))
    assert row is not None, "the state is broken: a default has no row"
    return row


def waiting_trade(books: Books, market: MarketRow, due_key: bytes) -> PrincipalTrade | None:
    """Return the instruction behind a queued task, if it belongs to this market and is matched and not locked."""
    if due_key[8] not in (DueKind.SETTLE, DueKind.RECYCLE):
        return None
    identifier = due_key[9:]
    row = books.row(InstructionRow, identifier)
    if row is None or not row.is_open or row.is_locked or calendar_key(row.calendar) != market.id:
        return None
    return PrincipalTrade(TradeId(identifier), row, legs_of(books, identifier))


def close_out(
    books: Books,
    block: BlockContext,
    market: MarketRow,
    trade: PrincipalTrade,
    settle: Callable[[PrincipalTrade], None] | None = None,
) -> bool:
    """Close out a trade if a defaulted member delivers in it, and return whether it was closed out.

    A trade that waits for a price gets a later expiry, so the caller must read its row again.
    A closing cycle gives its own way to ``settle`` a side at once, as for ``novate_within_caps``.
    """
    failed = [leg.giver for leg in trade.principal if _is_in_default(books, market, leg.giver)]
    if not failed:
        return False
    debtor, debts_stay = failed[0], block.has(Gate.CLEARING_DEBTS_STAY)
    if debts_stay:
        # All trades between two failed members are netted in the close-out that runs first.
        failed += [leg.taker for leg in trade.principal if _is_in_default(books, market, leg.taker)]
        defaults = {default_id(market, account): account for account in failed}
        debtor = defaults[min(defaults, key=lambda each: (require_default(books, each).declared.time_ms, each))]
    if trade.row.affirmed != trade.row.participants or not is_among_members(books, market, trade.legs):
        return False
    identifier = default_id(market, debtor)
    default = require_default(books, identifier)
    is_priced = True
    # A trade that was made later gives no claim: the member could hand its cover to a friend.
    if trade.row.entry.height <= default.declared.height:
        prices = Prices(books, market, default.declared.time_ms, block.rules_version)
        if sides := novate_within_caps(books, block, market, trade, prices, failed, settle):
            for side in sides.values():
                close_out(books, block, market, side, settle)
            return True
        if block.has(Gate.BOUNDS_DECIDE_NOTHING) and market.publishers:
            valid = ValidPrices(books, block, market, default.declared.time_ms)
            if value_any_legs(books, valid, trade, debtor) is not None:
                prices = valid
            elif block.time_ms <= waits_until_ms(books, default):
                _await_price(books, identifier, default, trade, valid)
                return False
        if debts_stay and account_facing(market, trade.legs) == debtor:
            if (cost := replacement_cost(books, prices, trade, debtor)) is None:
                return False  # It stays open until it settles or has a price.
            if borne := release_side(books, block, market, debtor, trade.identifier, cost):
                add_debt(books, block, market, debtor, market.central_counterparty, -borne)
        is_priced = _note_claims(books, block, market, trade, debtor, prices)
    terminate(books, block, trade.identifier, trade.row, Processing.CANCELLED, IsoReason.CANS, CLOSED_OUT)
    default = replace(default, closed_out=default.closed_out + 1, unpriced=default.unpriced + (not is_priced))
    books.put(DefaultRow, DefaultRow.key(identifier), default)
    return True


def waits_until_ms(books: Books, default: DefaultRow, further_days: int = 0) -> int:
    """Return the cut-off until which a default waits for prices, or a later one. Days of an outage do not count."""
    calendar = require_calendar(books, default.market)
    day = calendar.day_of(default.declared.time_ms)
    return calendar.cut_off_ms(running_days_after(books, calendar, day, EXPIRY_BUSINESS_DAYS + further_days))


def _await_price(books: Books, identifier: bytes, default: DefaultRow, trade: PrincipalTrade, prices: Prices) -> None:
    """Record the prices that a trade lacks, and have it outlast the wait for them."""
    assets = (leg.asset for leg in trade.principal if default.account in (leg.giver, leg.taker))
    missing = [asset for asset in dict.fromkeys(assets) if not prices.has_closing_price(asset)]
    awaited = tuple(dict.fromkeys((*default.awaited, *missing)))[:MAX_AWAITED]
    books.put(DefaultRow, DefaultRow.key(identifier), replace(default, awaited=awaited))
    row, expires_ms = require_instruction(books, trade.identifier), waits_until_ms(books, default, 1)
    if row.expires_ms < expires_ms:
        put_instruction(books, trade.identifier, replace(row, expires_ms=expires_ms))


def needs_rescan(books: Books, block: BlockContext, market: MarketRow, default: DefaultRow) -> bool:
    """Return whether a waiting default may get further. It scans daily too, since its trades may have settled."""
    day_of = require_calendar(books, market.name).day_of
    if day_of(default.scanned_ms) < day_of(block.time_ms) or block.time_ms > waits_until_ms(books, default):
        return True
    return any(map(ValidPrices(books, block, market, default.declared.time_ms).has_closing_price, default.awaited))


def next_check_ms(block: BlockContext, default: DefaultRow) -> int:
    """Return when a waiting default looks for its prices again: each minute for an hour, and then each hour."""
    return block.time_ms + (_MINUTE_MS if block.time_ms < default.declared.time_ms + _HOUR_MS else _HOUR_MS)


def _is_in_default(books: Books, market: MarketRow, account: bytes) -> bool:
    member = member_of(books, market, account)
    return member is not None and member.is_in_default


def _note_claims(
    books: Books, block: BlockContext, market: MarketRow, trade: PrincipalTrade, debtor: bytes, prices: Prices
) -> bool:
    """Record the other members' costs of replacing a trade. Return False if a price is missing."""
    if (priced := value_any_legs(books, prices, trade, debtor)) is None:
        return False
    worth: dict[bytes, Fraction] = {}
    for leg, price in priced:
        other, units = (leg.taker, leg.amount) if leg.giver == debtor else (leg.giver, -leg.amount)
        worth[other] = worth.get(other, 0) + units * price

    def note(failed: bytes, creditor: bytes, owed: int) -> None:
        order = order_on_cover(books, block, market, failed)
        is_secured = order is None or trade.row.entry.height < order[0]
        add_debt(books, block, market, failed, creditor, owed, is_secured=is_secured)

    for other, owed in worth.items():
        if other == market.central_counterparty or member_of(books, market, other):
            note(debtor, other, int(owed))
            # Where both have failed, the trade is closed out once and counts for both.
            if not block.has(Gate.CLEARING_DEBTS_STAY) and _is_in_default(books, market, other):
                note(other, debtor, -int(owed))
    return True


def advance_default(books: Books, block: BlockContext, market: MarketRow, identifier: bytes) -> int:
    """Run one step of a close-out, and return its cost. The last step shares the cover among the creditors."""
    row, budget, cost = require_default(books, identifier), piece_of(books), 0
    if row.is_waiting:
        books.put(DefaultRow, DefaultRow.key(identifier), replace(row, awaited=(), scanned_ms=block.time_ms))
    keys = [key for key, _ in islice(books.rows(Due, after=row.cursor or None), budget)]
    for key in keys:
        trade = waiting_trade(books, market, key)
        if trade is not None:
            close_out(books, block, market, trade)
        cost += 1 if trade is None else len(trade.legs)
        if cost >= budget:
            books.put(DefaultRow, DefaultRow.key(identifier), replace(require_default(books, identifier), cursor=key))
            return cost
    if (scanned := require_default(books, identifier)).awaited:
        books.put(DefaultRow, DefaultRow.key(identifier), replace(scanned, cursor=b"", scanned_ms=block.time_ms))
        return cost
    debts_stay = block.has(Gate.CLEARING_DEBTS_STAY)
    if debts_stay:
        recall_claims(books, block, market, row.account)
    claims = {creditor: max(0, debt.loss - debt.unsecured) for creditor, debt in claims_on(books, market, row.account)}
    prices = Prices(books, market, row.declared.time_ms, block.rules_version)
    cost += share_cover(books, block, market, row.account, claims, prices)
    if block.has(Gate.CLOSE_OUT_VALUES) and not has_sides(books, market, row.account):
        cost += pay_next_penalties(books, block, market, identifier, prices)
        if require_default(books, identifier).penalty_cursor:
            return cost
    is_owing = debts_stay and _carry_balances(books, block, market, row.account)
    end_membership(books, block, market, row.account, 0, keeps_cover=is_owing)
    ended = replace(require_default(books, identifier), ended=Moment(block.height, block.time_ms), cursor=b"")
    books.put(DefaultRow, DefaultRow.key(identifier), ended)
    return cost


def pay_next_penalties(books: Books, block: BlockContext, market: MarketRow, identifier: bytes, prices: Prices) -> int:
    """Pay a page of a defaulter's penalties from its cover, move the cursor, and return the cost."""
    row = require_default(books, identifier)
    after, cost = pay_penalties_from_cover(books, block, market, row.account, prices, row.penalty_cursor)
    books.put(DefaultRow, DefaultRow.key(identifier), replace(row, penalty_cursor=after))
    return cost


def _carry_balances(books: Books, block: BlockContext, market: MarketRow, account: bytes) -> bool:
    """Turn the balances of a close-out into obligations. Return whether the rest of the cover still secures a debt."""
    is_owing = has_sides(books, market, account)
    for other, debt in list(claims_on(books, market, account)):
        is_owing |= debt.balance > debt.unsecured
        if debt.balance < 0 and _is_in_default(books, market, other):
            # The gain is a claim on the other's cover. A close-out begun under earlier rules has recorded some of it.
            unrecorded = max(0, -debt.balance - debt_of(books, market, other, account).loss)
            add_debt(books, block, market, other, account, unrecorded)
            put_debt(books, block, market, account, other, replace(debt, carried_gain=debt.carried_gain - debt.balance))
        elif debt.balance > 0 or not has_defaulted(books, market, other):
            carry(books, block, market, account, other, debt.balance)
    return is_owing
