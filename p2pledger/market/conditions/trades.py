"""The description of a trade, and the checks that are the same on every route.

Each route (instruction, offer, order book, forward, repo, subscription and so on) describes its business as a
``TradeDescription`` and passes it to ``check_trade``. An exchange of free units that no rule describes counts as a
plain trade (``execution/plain_trades.py``).

    rule           applies to                                       function
    permissions    each side that agreed, in every asset it moves   check_trade
    limits         trades that settle later (``Funding``)           check_trade, ``limits.count_usage``
    the ex-date    each buyer that agreed                           note_ex_claims
    an old price   a buyer that bound itself before an ex-date      require_current_price

Each account in a trade has a responsible firm and a beneficial owner (``Principals``). The firm's limits count the
trade. The owner's bars apply, and the owner buys or sells the dividend.

A receiver that has not agreed is no side. Anybody can deliver to any account, so such a delivery needs no permission of
the receiver and puts no debt on it. Rules about *holding* an asset are guards, which ``move`` asks.

The core applies the same rules (``native/market/trade_checks.c``): keep both in sync.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from enum import Enum, auto
from itertools import count
from typing import Final, NamedTuple

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import Table
from p2pledger.market.conditions import permissions
from p2pledger.market.conditions.bonus_issues import bonus_gone_ex
from p2pledger.market.conditions.concerns import account_flags
from p2pledger.market.conditions.corporate_actions import (
    ActionRow,
    ActionStatus,
    ClaimDays,
    ClosedActions,
    MarketClaim,
    ex_dated_actions,
    open_actions_of,
    require_action,
)
from p2pledger.market.conditions.limits import active_limits, require_within
from p2pledger.market.conditions.parties import beneficial_owner_of, holder_of
from p2pledger.market.conditions.reorganisations import changes_since
from p2pledger.market.holdings.due import DueKind, schedule
from p2pledger.market.holdings.flags import AccountFlag, AssetFlag, asset_flags
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.market.slow_paths import SlowPath
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.hashing import OBJECT_TAG, tagged_hash
from p2pledger.primitives.market.credit import LimitKind
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.text.dates import DAY_MS

UNKNOWN_COUNTERPARTY: Final = b"\xff" * 32
"""A placeholder for a counterparty that is not known yet. No account has this identifier."""
_SEGREGATED: Final = int(AccountFlag.PROGRAM | AccountFlag.POOL)


class TradeLeg(NamedTuple):
    """One delivery between two accounts. The amount is 0 if it is not known yet."""

    deliverer: bytes
    receiver: bytes
    asset: bytes
    amount: int


class Principals(NamedTuple):
    """The firm that is responsible for an account's trades, and the beneficial owner of its units."""

    firm: bytes
    owner: bytes

    @classmethod
    def of(cls, books: Books, account: bytes) -> Principals:
        return cls(holder_of(books, account), beneficial_owner_of(books, account))


class Funding(Enum):
    """When a trade's units are provided, which decides the limits that it must fit."""

    IMMEDIATE = auto()
    """The units move now and meet ``TrustGuard``, or the trade has met its limits before."""
    PREFUNDED = auto()
    """Each side sets its units aside on agreeing. That takes no credit, so only trust limits apply."""
    ON_CREDIT = auto()
    """The units are due later. All limits apply, and the caller counts the trade with ``limits.count_usage``."""


@dataclass(frozen=True, slots=True)
class TradeDescription:
    """A trade, whatever its route.

    ``consents`` maps each account that authorises it to the code of the operation by which it does. A consent covers
    all accounts of that party. The price dates from an instruction's ``trade_day``, or from ``priced_ms`` if the
    ledger saw both sides agree. Both are 0 for a trade that is made now.
    """

    legs: Sequence[TradeLeg]
    consents: Mapping[bytes, int]
    funding: Funding = Funding.IMMEDIATE
    trade_day: int = 0
    priced_ms: int = 0

    def sides(self, books: Books) -> dict[bytes, int]:
        """Return the accounts in the legs whose parties have agreed, each with the operation by which it has."""
        by_party = {holder_of(books, account): code for account, code in reversed([*self.consents.items()])}
        accounts = dict.fromkeys(account for leg in self.legs for account in (leg.deliverer, leg.receiver))
        codes = ((each, self.consents.get(each) or by_party.get(holder_of(books, each))) for each in accounts)
        return {account: code for account, code in codes if code}

    def parties(self, books: Books) -> set[bytes]:
        """Return the parties that have agreed."""
        return {holder_of(books, account) for account in self.consents}


def is_bound(books: Books, block: BlockContext, receiver: bytes, agreed: set[bytes]) -> bool:
    """Return whether a receiver's firm or beneficial owner has agreed. Only then can it owe a market claim."""
    firm, owner = Principals.of(books, receiver)
    return firm in agreed or (owner in agreed and block.has(Gate.CLAIMS_FOLLOW_OWNERS))


def sale_legs(seller: bytes, buyer: bytes, asset: bytes, units: int, money: bytes, price: int) -> tuple[TradeLeg, ...]:
    """Return the two legs of a delivery against payment."""
    return TradeLeg(seller, buyer, asset, units), TradeLeg(buyer, seller, money, price)


def check_trade(books: Books, block: BlockContext, trade: TradeDescription) -> None:
    """Refuse a trade with ``not_permitted`` or ``over_limit``. Nothing is written."""
    if not block.has(Gate.TRADES_CHECKED_ALIKE):
        return
    if not books.is_empty(Table.PERMISSIONS):
        _require_permitted(books, block, trade)
    if trade.funding is not Funding.IMMEDIATE:
        for key, row, amount in active_limits(books, block, trade.legs):
            if trade.funding is Funding.ON_CREDIT or key[0] == LimitKind.TRUST:
                require_within(books, key, row, amount)


def _require_permitted(books: Books, block: BlockContext, trade: TradeDescription) -> None:
    sides, largest = trade.sides(books), Counter[tuple[bytes, bytes]]()
    for leg in trade.legs:
        for account in leg.deliverer, leg.receiver:
            if account in sides:
                largest[account, leg.asset] = max(largest[account, leg.asset], min(leg.amount, U64_MAX))
    for (account, asset), amount in largest.items():
        permissions.require_side(books, block, account, sides[account], asset, amount)
        permissions.require_customer(books, block, account, sides[account], asset, amount)


def ex_actions(books: Books, block: BlockContext, asset: bytes) -> Iterator[tuple[bytes, ActionRow]]:
    """Yield (identifier, row) for each dividend of an asset whose ex-date has begun, and record date has not ended.

    A bonus issue counts until its conversion, because a late task may still deliver old units after the record date.
    """
    if not block.has(Gate.EX_DATE_ON_EVERY_ROUTE) or not asset_flags(books, asset) & AssetFlag.CLAIMS.value:
        return
    days = books.row(ClaimDays, ClaimDays.key(asset))
    if days is None or days.made_from > block.time_ms // DAY_MS + 1:  # No time zone is a whole day ahead.
        return
    for identifier in open_actions_of(books, asset):
        row = require_action(books, identifier)
        if row.status is ActionStatus.ANNOUNCED and row.ex_ms <= block.time_ms < row.record_ms:
            yield identifier, row
    if (bonus := bonus_gone_ex(books, asset, block.time_ms)) is not None:
        yield bonus.terms.id, require_action(books, bonus.terms.id)


def _gone_ex(books: Books, block: BlockContext, asset: bytes, priced_ms: int) -> Iterator[tuple[bytes, ActionRow]]:
    """Yield (identifier, row) for each open dividend or coupon of an asset that has gone ex since a price was set."""
    for identifier, row in ex_dated_actions(books, block, asset):
        if priced_ms < row.ex_ms <= block.time_ms:
            yield identifier, row


def _includes_closed_dividend(books: Books, asset: bytes, priced_ms: int) -> bool:
    closed = books.row(ClosedActions, ClosedActions.key(asset))
    return closed is not None and priced_ms < closed.ex_ms


def _old_price(asset: bytes) -> Refused:
    return Refused(Reason.LATE, f"priced before the ex-date of {asset_text(asset)}")


def is_old_price(books: Books, block: BlockContext, asset: bytes, priced_ms: int) -> bool:
    is_earlier = block.has(Gate.PRICES_KEEP_THEIR_DATE) and 0 < priced_ms < block.time_ms
    if not (is_earlier and asset_flags(books, asset) & AssetFlag.CLAIMS.value):
        return False
    return _includes_closed_dividend(books, asset, priced_ms) or any(_gone_ex(books, block, asset, priced_ms))


def require_current_price(books: Books, block: BlockContext, asset: bytes, priced_ms: int) -> None:
    """Refuse with ``late`` if the asset has gone ex since its buyer set the price. ``priced_ms`` is 0 if unknown.

    That price includes the dividend or coupon, which a seller who agrees only now expects to keep.
    """
    if is_old_price(books, block, asset, priced_ms):
        raise _old_price(asset)


def note_ex_claims(books: Books, block: BlockContext, trade: TradeDescription) -> None:
    """Make each buyer of a trade that settles now owe its seller the dividends that were ex when they agreed."""
    actions = {asset: [*ex_actions(books, block, asset)] for asset in {leg.asset for leg in trade.legs}}
    if not any(actions.values()):
        return
    agreed = trade.parties(books)
    for seller, buyer, asset, units in trade.legs:
        # Programs and pools hold units for others, and have no debts.
        if is_bound(books, block, buyer, agreed) and not account_flags(books, seller, buyer) & _SEGREGATED:
            for identifier, action in actions[asset]:
                if action.ex_ms <= (trade.priced_ms or block.time_ms):
                    block.effort.note(SlowPath.EX_DATE_CLAIM)
                    _add_claim(books, block, identifier, action, MarketClaim(buyer, seller, units))


def note_cum_claims(books: Books, block: BlockContext, trade: TradeDescription) -> None:
    """Make each seller of a trade that settles now pass on the recorded dividends that its price includes.

    Refuse with ``late`` if such a dividend has closed, or was for units that have since been reorganised.
    """
    for seller, buyer, asset, units in trade.legs if trade.priced_ms else ():
        if _includes_closed_dividend(books, asset, trade.priced_ms):
            raise _old_price(asset)
        for identifier, action in _gone_ex(books, block, asset, trade.priced_ms):
            if action.is_recorded_by(block.time_ms):
                if changes_since(books, asset, action.record_ms - 1):
                    raise _old_price(asset)
                _add_claim(books, block, identifier, action, MarketClaim(seller, buyer, units))


def _add_claim(books: Books, block: BlockContext, identifier: bytes, action: ActionRow, claim: MarketClaim) -> None:
    """Add to the claim that a block's trades between two accounts have given rise to."""
    named = b"\0ex" + block.height.to_bytes(8, "big") + claim.debtor + claim.creditor + identifier
    reference = tagged_hash(OBJECT_TAG, named)
    for number in count():
        key = MarketClaim.key(reference, number.to_bytes(4, "big"), identifier)
        earlier = books.row(MarketClaim, key)
        if (units := claim.units + (earlier.units if earlier else 0)) <= U64_MAX:
            books.put(MarketClaim, key, MarketClaim(claim.debtor, claim.creditor, units))
            break
    schedule(books, action.pay_ms, DueKind.PAY_CLAIMS, reference)
