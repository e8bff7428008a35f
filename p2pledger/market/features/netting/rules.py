"""The netting operations: market terms, membership, cover, early close and default."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from itertools import islice
from types import MappingProxyType
from typing import Any, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions import permissions
from p2pledger.market.conditions.calendars import CalendarRow, require_calendar
from p2pledger.market.conditions.markets import (
    MAX_MARKETS,
    MAX_MEMBERS,
    MarketRow,
    Member,
    default_id,
    market_of,
    member_of,
    next_cycle_ms,
    operator_of,
)
from p2pledger.market.conditions.membership import acting_for
from p2pledger.market.conditions.orders import name_of
from p2pledger.market.conditions.valuation import is_haircut
from p2pledger.market.features.netting.closing import begin_closing
from p2pledger.market.features.netting.cover import Debt, Prices, cover_of, end_membership, order_on_cover
from p2pledger.market.features.netting.cycles import Cycle, CycleRow, cycle_id
from p2pledger.market.features.netting.debts import has_unpaid_claims
from p2pledger.market.features.netting.defaults import DefaultRow
from p2pledger.market.features.netting.guarantees import exposure_to, has_sides, review_sides
from p2pledger.market.features.netting.penalties import secures_penalties
from p2pledger.market.features.settlement.rows import Moment
from p2pledger.market.holdings.buckets import FREE_SPOT
from p2pledger.market.holdings.due import DueKind, schedule
from p2pledger.market.holdings.movement import Cause, Movement
from p2pledger.market.move import move
from p2pledger.market.rule import BlockContext, Refused, Rule, require_account, require_asset
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.netting import (
    CloseCycle,
    DeclareDefault,
    JoinMarket,
    LeaveMarket,
    NettingMode,
    PostCover,
    SetNetting,
    WithdrawCover,
)
from p2pledger.primitives.names import AssetKind, asset_text
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.schemas import Operation
from p2pledger.primitives.text.amounts import amount_text


def _require(holds: object, rule: str) -> None:
    if not holds:
        raise Refused(Reason.BAD_NETTING, rule)


def _require_market(books: Books, name: str) -> MarketRow:
    calendar, market = require_calendar(books, name), market_of(books, name)
    if market is None:
        raise Refused(Reason.BAD_NETTING, f"{calendar.title} has no netting terms")
    return market


def _require_member(books: Books, market: MarketRow, account: bytes) -> Member:
    member = member_of(books, market, account)
    if member is None:
        raise Refused(Reason.BAD_NETTING, f"the account is no member of {market.name}")
    _require(not member.is_in_default, "the member is in default")
    return member


def _require_covered(books: Books, block: BlockContext, market: MarketRow, account: bytes, cap: int) -> None:
    prices = Prices.at(books, block, market)
    missing = cap - prices.cover_value(account)
    if missing <= 0:
        return
    for asset, _, _ in cover_of(books, market, account):
        if prices.fresh(asset) is None:
            raise Refused(Reason.CAP_WITHOUT_COVER, f"the price of {asset_text(asset)} is stale or missing")
    amount = amount_text(missing, require_asset(books, market.money).decimals)
    raise Refused(Reason.CAP_WITHOUT_COVER, f"{amount} {asset_text(market.money)} of cover is missing")


def _require_paid_up(books: Books, block: BlockContext, market: MarketRow, account: bytes) -> None:
    """Review an account's sides, and refuse if it has an unpaid clearing debt."""
    review_sides(books, block, market, account)
    _require(not has_unpaid_claims(books, market, account), "the cover secures unpaid debts")
    if block.has(Gate.CLOSE_OUT_VALUES) and market.central_counterparty:
        _require(not secures_penalties(books, block, market, account), "the cover secures unpaid penalties")


class SetNettingRule:
    """Sets whether and how a market nets its instructions.

    who may     the creator of the market's calendar
    signed by   by; the central counterparty, if one is named
    needs       times within the calendar's hours; a money for cash netting, cover or a central counterparty; publishers
                for eligible assets; to change more than the times: no members, an empty cycle, and no open trade with
                the central counterparty; to change the money: no recorded losses; from rules version 5 on, at most 256
                markets with terms; for netting, a calendar without real-time settlement
    changes     the terms, and their version unless only the times change; waiting instructions keep their times
    refuses     not_permitted, unknown_calendar, unknown_asset, unknown_account, bad_netting
    """

    def must_sign(self, books: Books, operation: SetNetting) -> Iterator[bytes]:
        yield operation.by
        if operation.central_counterparty:
            yield operation.central_counterparty

    def execute(self, books: Books, operation: SetNetting, block: BlockContext) -> None:
        permissions.require(books, block, operation.by, operation.code)
        calendar = require_calendar(books, operation.market)
        if acting_for(books, calendar.owner) != operation.by:
            raise Refused(Reason.NOT_PERMITTED, calendar.title)
        _require_sound(books, calendar, operation)
        market = MarketRow(
            1,
            operation.mode,
            operation.times,
            calendar.name,
            operation.money,
            operation.central_counterparty,
            operation.eligible,
            operation.publishers,
            operation.greatest_age,
            needs_currency=block.has(Gate.PRICES_HAVE_CURRENCIES),
        )
        before = market_of(books, calendar.name)
        if before is None:
            if block.has(Gate.MARKETS_ARE_LIMITED):
                markets = sum(1 for _ in islice(books.rows(MarketRow), MAX_MARKETS))
                _require(markets < MAX_MARKETS, f"at most {MAX_MARKETS} markets have terms of netting")
            books.put(CycleRow, CycleRow.key(cycle_id(market, market.cycle)), CycleRow(block.time_ms))
        else:
            market = replace(market, terms=before.terms, cycle=before.cycle, members=before.members)
            if replace(before, times=market.times, needs_currency=market.needs_currency) == market:
                market = replace(before, times=market.times)
            else:
                _require(not before.members, "only the times can change while the market has members")
                _require(not Cycle(books, block, before).row.due_ms, f"cycle {before.cycle} has to close first")
                if block.has(Gate.CLEARING_DEBTS_STAY):
                    _require(not has_sides(books, before), "trades with the central counterparty are open")
                    has_losses = any(books.rows(Debt, Debt.prefix(market.id)))
                    _require(market.money == before.money or not has_losses, "losses are recorded in its money")
                market = replace(market, terms=before.terms + 1)
        books.put(MarketRow, MarketRow.key(market.id), market)


def _require_sound(books: Books, calendar: CalendarRow, terms: SetNetting) -> None:
    _require(terms.mode is not NettingMode.GROSS or not terms.times, "a gross market has no cycles")
    _require(terms.mode is NettingMode.GROSS or not calendar.real_time, "a real-time market cannot net")
    for minute in terms.times:
        is_open = calendar.opening_minute <= minute < calendar.cut_off_minute
        _require(is_open, f"{minute // 60:02}:{minute % 60:02} is outside the hours of {calendar.title}")
    _require(terms.mode is NettingMode.BOTH or not terms.central_counterparty, "a central counterparty needs mode both")
    if terms.money:
        _require(require_asset(books, terms.money).kind is AssetKind.MONEY, f"{asset_text(terms.money)} is no money")
    elif terms.mode is NettingMode.CASH or terms.central_counterparty or terms.eligible:
        raise Refused(Reason.BAD_NETTING, "these terms need a money")
    _require(terms.publishers or not terms.eligible, "eligible assets need a publisher of prices")
    for publisher in terms.publishers:
        require_account(books, publisher)
    assets = [terms.money, *[each.asset for each in terms.eligible]]
    for each in terms.eligible:
        require_asset(books, each.asset)
        _require(assets.count(each.asset) == 1, f"{asset_text(each.asset)} is named twice")
        _require(is_haircut(each.haircut), "a haircut is at least 0 % and below 100 %")


class JoinMarketRule:
    """Makes an account a member of a market, or changes its cap.

    who may     the owner of an account that has never defaulted in this market
    signed by   account; the market's central counterparty, or otherwise the creator of its calendar
    needs       the market's money and the version of its terms; cover worth at least the cap; a cap that is not below
                the member's debts, and is not lowered below the central counterparty's exposure; at most 1,024 members;
                for a new member, no regulatory order over its cover
    changes     the membership and its cap
    refuses     (unknown_calendar, bad_netting), not_permitted, bad_netting, cap_without_cover, order_stops
    """

    def must_sign(self, books: Books, operation: JoinMarket) -> Iterator[bytes]:
        yield operation.account
        yield operator_of(books, _require_market(books, operation.market))

    def execute(self, books: Books, operation: JoinMarket, block: BlockContext) -> None:
        account, market = operation.account, _require_market(books, operation.market)
        permissions.require(books, block, account, operation.code)
        _require(market.money, "a market needs a money to have members")
        _require(operation.money == market.money, f"the market's money is {asset_text(market.money)}")
        _require(operation.terms == market.terms, f"the market's terms have version {market.terms}")
        _require(account != market.central_counterparty, "the central counterparty is no member")
        _require(not books.row(DefaultRow, DefaultRow.key(default_id(market, account))), "the member is in default")
        if market.mode is NettingMode.CASH:
            debit = -Cycle(books, block, market).net(market.money + account).net
            _require(debit <= operation.cap, "the member owes more than this cap")
        member = member_of(books, market, account)
        if member is not None and operation.cap < member.cap and block.has(Gate.GUARANTEE_WITHIN_CAP):
            review_sides(books, block, market, account)
            _require(exposure_to(books, block, market, account) <= operation.cap, "the member owes more than this cap")
        _require_covered(books, block, market, account, operation.cap)
        if member is None:
            if order := order_on_cover(books, block, market, account):
                raise Refused(Reason.ORDER_STOPS, name_of(order[1]))
            _require(market.members < MAX_MEMBERS, f"a market has at most {MAX_MEMBERS} members")
            books.put(MarketRow, MarketRow.key(market.id), replace(market, members=market.members + 1))
        books.put(Member, Member.key(market.id, account), Member(operation.cap))


class PostCoverRule:
    """Pledges money or eligible securities to a market. They secure nothing before the account is a member.

    who may     any account owner
    signed by   account
    needs       the market's money or an eligible asset; enough free units
    changes     the units move from free to pledged
    refuses     unknown_calendar, bad_netting, not_permitted, zero_amount, insufficient_free, the guards
    """

    def must_sign(self, books: Books, operation: PostCover) -> Iterator[bytes]:
        yield operation.account

    def execute(self, books: Books, operation: PostCover, block: BlockContext) -> None:
        account, asset, amount, code = operation.account, operation.asset, operation.amount, operation.code
        market = _require_market(books, operation.market)
        is_eligible = asset == market.money or any(each.asset == asset for each in market.eligible)
        _require(is_eligible, "the asset is not eligible as cover")
        permissions.require(books, block, account, code, asset=asset, amount=amount)
        move(books, block, Movement(asset, account, FREE_SPOT, account, market.cover_spot, amount, Cause.OWNER, code))


class WithdrawCoverRule:
    """Withdraws cover that the cap does not require.

    who may     any account owner
    signed by   account
    needs       no unpaid clearing debt; for a member: no default, and remaining cover worth its cap and the central
                counterparty's exposure, with at most 64 open trades between the two; for others: no such trade
    changes     the units move from pledged to free
    refuses     unknown_calendar, bad_netting, not_permitted, zero_amount, unknown_asset, insufficient_encumbered,
                cap_without_cover
    """

    def must_sign(self, books: Books, operation: WithdrawCover) -> Iterator[bytes]:
        yield operation.account

    def execute(self, books: Books, operation: WithdrawCover, block: BlockContext) -> None:
        account, asset, amount, code = operation.account, operation.asset, operation.amount, operation.code
        market = _require_market(books, operation.market)
        permissions.require(books, block, account, code)
        exposure = 0
        if block.has(Gate.GUARANTEE_WITHIN_CAP):
            _require_paid_up(books, block, market, account)
            exposure = exposure_to(books, block, market, account)
        move(books, block, Movement(asset, account, market.cover_spot, account, FREE_SPOT, amount, Cause.RETURN, code))
        if member_of(books, market, account) is not None:
            _require_covered(books, block, market, account, max(exposure, _require_member(books, market, account).cap))
        else:
            _require(not has_sides(books, market, account), "trades with the central counterparty are open")


class CloseCycleRule:
    """Closes a market's open netting cycle early.

    who may     the market's central counterparty, or otherwise the creator of its calendar
    signed by   the same
    needs       a market that nets and is open for business; the number of its open cycle
    changes     scheduled tasks close the cycle, starting in the next block
    refuses     (unknown_calendar, bad_netting), not_permitted, bad_netting, cycle_closed, wrong_time, quarantined
    """

    def must_sign(self, books: Books, operation: CloseCycle) -> Iterator[bytes]:
        yield operator_of(books, _require_market(books, operation.market))

    def execute(self, books: Books, operation: CloseCycle, block: BlockContext) -> None:
        market, calendar = _require_market(books, operation.market), require_calendar(books, operation.market)
        permissions.require(books, block, operator_of(books, market), operation.code)
        _require(market.mode is not NettingMode.GROSS, "a gross market has no cycles")
        _require(operation.cycle <= market.cycle, f"the newest cycle is {market.cycle}")
        cycle, day = Cycle(books, block, market), calendar.day_of(block.time_ms)
        if operation.cycle < market.cycle or cycle.is_closing:
            raise Refused(Reason.CYCLE_CLOSED, f"cycle {operation.cycle} of {market.name}")
        if not calendar.is_business_day(day) or not calendar.opening_ms(day) <= block.time_ms <= calendar.cut_off_ms(
            day
        ):
            raise Refused(Reason.WRONG_TIME, f"outside the hours of {calendar.title}")
        if market.mode is NettingMode.CASH and cycle.is_held():
            raise Refused(Reason.QUARANTINED, f"quarantine of {asset_text(market.money)}")
        begin_closing(cycle, next_cycle_ms(books, calendar, day, block.time_ms))
        cycle.save()


class DeclareDefaultRule:
    """Declares a member in default.

    who may     the market's central counterparty, or otherwise the creator of its calendar
    signed by   the same
    needs       a member that is not in default yet
    changes     a scheduled task closes out its open trades with members once they have a valid price, shares its cover
                among its creditors, turns unpaid claims and gains into obligations, returns surplus cover, and ends the
                membership
    refuses     (unknown_calendar, bad_netting), not_permitted, bad_netting
    """

    def must_sign(self, books: Books, operation: DeclareDefault) -> Iterator[bytes]:
        yield operator_of(books, _require_market(books, operation.market))

    def execute(self, books: Books, operation: DeclareDefault, block: BlockContext) -> None:
        account, market = operation.account, _require_market(books, operation.market)
        permissions.require(books, block, operator_of(books, market), operation.code)
        member, identifier = _require_member(books, market, account), default_id(market, account)
        books.put(Member, Member.key(market.id, account), replace(member, is_in_default=True))
        row = DefaultRow(market.name, account, Moment(block.height, block.time_ms))
        books.put(DefaultRow, DefaultRow.key(identifier), row)
        schedule(books, block.time_ms, DueKind.DEFAULT, identifier)


class LeaveMarketRule:
    """Ends a membership. The account's open trades stay, without cover or guarantee.

    who may     a member that is not in default
    signed by   account; the market's central counterparty, or otherwise the creator of its calendar
    needs       no cash owed or due in the open cycle; no cycle that is closing; no unpaid clearing debt; no open trade
                with the central counterparty
    changes     the membership ends, and the cover returns
    refuses     (unknown_calendar, bad_netting), not_permitted, bad_netting
    """

    def must_sign(self, books: Books, operation: LeaveMarket) -> Iterator[bytes]:
        yield operation.account
        yield operator_of(books, _require_market(books, operation.market))

    def execute(self, books: Books, operation: LeaveMarket, block: BlockContext) -> None:
        account, market = operation.account, _require_market(books, operation.market)
        permissions.require(books, block, account, operation.code)
        _require_member(books, market, account)
        cycle = Cycle(books, block, market)
        is_square = not cycle.is_closing and not cycle.net(market.money + account).net
        _require(is_square, f"cycle {market.cycle} has to close first")
        if block.has(Gate.GUARANTEE_WITHIN_CAP):
            _require_paid_up(books, block, market, account)
            _require(not has_sides(books, market, account), "trades with the central counterparty are open")
        end_membership(books, block, market, account, operation.code)


RULES: Final[Mapping[type[Operation], Rule[Any]]] = MappingProxyType(
    {
        SetNetting: SetNettingRule(),
        JoinMarket: JoinMarketRule(),
        PostCover: PostCoverRule(),
        WithdrawCover: WithdrawCoverRule(),
        CloseCycle: CloseCycleRule(),
        DeclareDefault: DeclareDefaultRule(),
        LeaveMarket: LeaveMarketRule(),
    }
)
