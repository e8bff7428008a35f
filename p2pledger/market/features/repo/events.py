"""The rules for repo life-cycle events. Each computes the new repo; ``delivery.py`` moves the difference."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from math import ceil
from types import MappingProxyType
from typing import Any, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions import holders, permissions
from p2pledger.market.conditions.margin_calls import credit_pledge
from p2pledger.market.conditions.parties import holder_of
from p2pledger.market.conditions.restrictions import require_unrestricted
from p2pledger.market.features.repo.checks import (
    check_repo,
    require,
    require_covered,
    require_day,
    require_eligible,
    require_in_force,
    require_unordered_side,
    require_unused,
)
from p2pledger.market.features.repo.cover import Prices, shortfall
from p2pledger.market.features.repo.delivery import Delivery
from p2pledger.market.features.repo.income import caught_up, current_repos
from p2pledger.market.features.repo.legs import step, with_closed_days, with_late_days
from p2pledger.market.features.repo.rows import (
    ON_TIME,
    RepoRow,
    RepoStatus,
    calendar_under,
    put_agreement,
    put_repo,
    repos_under,
    require_agreement,
    require_repo,
    unused_id,
)
from p2pledger.market.rule import (
    BlockContext,
    Refused,
    Rule,
    require_no_overflow,
)
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.business_causes import BusinessCause
from p2pledger.primitives.market.repos import (
    Adjusted,
    AgreeRepoTerms,
    ChangeRepoRate,
    DeliverRepoPart,
    EndRepo,
    NovatedTerms,
    NovateRepo,
    PairOffRepos,
    RepoKind,
    RepriceRepo,
    RollRepo,
    SubstituteRepo,
)
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.schemas import Operation
from p2pledger.primitives.text.rates import NO_RATE


def _sides(books: Books, identifier: bytes) -> Iterator[bytes]:
    row = require_repo(books, identifier)
    yield row.seller
    yield row.buyer


def _open_repo(
    books: Books, block: BlockContext, identifier: bytes, code: int, by: bytes = b""
) -> tuple[RepoRow, Prices]:
    """Return an open repo with its income up to date, and today's prices.

    Refuse unless ``by``, or else both sides, have permission for the operation ``code``.
    """
    row = require_repo(books, identifier)
    require(row.is_open, f"the repo is {row.status.name.lower().replace('_', ' ')}")
    for account in (by,) if by else (row.seller, row.buyer):
        permissions.require(books, block, account, code, asset=row.asset, amount=row.units)
    [row] = caught_up(books, block, [row])
    prices = Prices(books, block, require_agreement(books, row.agreement).terms)
    row = with_closed_days(block, calendar_under(books, row.agreement), row, prices.day)
    return with_late_days(replace(row, noted_ms=block.time_ms), prices.day), prices


def _change(
    books: Books, block: BlockContext, delivery: Delivery, cause: BusinessCause, before: RepoRow, *after: RepoRow
) -> None:
    """Replace a repo. Added cover meets the oldest margin calls, or all if the rest is within the threshold."""
    agreement = require_agreement(books, before.agreement)
    debtor = agreement.call.short[0] if agreement.called and block.has(Gate.MARGIN_CALLS) else b""
    lacking = _shortfall_of(books, block, agreement.terms, debtor)
    delivery.change(cause, before, *after)
    for row in after:
        put_repo(books, block, row)
    delivery.make(books, block)
    if (left := _shortfall_of(books, block, agreement.terms, debtor)) < lacking:
        agreement = require_agreement(books, before.agreement)
        calls = credit_pledge(agreement.open_calls, debtor, lacking - left) if left > agreement.terms.threshold else ()
        put_agreement(books, agreement.with_calls(calls), agreement.next_ms)


def _shortfall_of(books: Books, block: BlockContext, terms: AgreeRepoTerms, account: bytes) -> int:
    if not account:
        return 0
    debtor, missing = shortfall(Prices(books, block, terms), repos_under(books, terms.id))
    return missing if debtor == account else 0


def _with_collateral(prices: Prices, block: BlockContext, row: RepoRow, asset: bytes, units: int = 0) -> RepoRow:
    """Return the repo with other collateral. If ``units`` is 0, use the fewest units that cover its cash."""
    require_eligible(prices.books, block, prices.terms, row.seller, asset, 0)
    require(prices.of(asset), f"{asset_text(asset)} is worth nothing")
    units = units or max(1, ceil(row.cash / prices.of(asset)))
    require_no_overflow(0, units)
    more = units - row.units if asset == row.asset else units
    require_eligible(prices.books, block, prices.terms, row.seller, asset, max(0, more))
    return replace(row, asset=asset, units=units, outturns=(), is_replaced=row.is_replaced and asset == row.asset)


class RepriceRepoRule:
    """Adjusts a repo's cash to the value of its collateral, or its collateral to cover the cash.

    who may     both sides together
    signed by   seller, then buyer
    needs       an open repo, which must not be a plain pledge if the cash changes; a fresh price; enough free units for
                the difference; a result equal to the amount, if one is stated
    changes     the cash (rounded down) or the collateral (rounded up); if the repo has started, the difference moves at
                once; accrued interest remains owed
    refuses     (unknown_repo), bad_repo, not_permitted, stale_price, overflow, order_stops, insufficient_free, the
                guards, terms_differ
    """

    def must_sign(self, books: Books, operation: RepriceRepo) -> Iterator[bytes]:
        yield from _sides(books, operation.repo)

    def execute(self, books: Books, operation: RepriceRepo, block: BlockContext) -> None:
        row, prices = _open_repo(books, block, operation.repo, operation.code)
        delivery = Delivery(operation.code)
        if operation.adjust is Adjusted.COLLATERAL:
            after = _with_collateral(prices, block, row, row.asset)
            _require_expected(operation, after.asset, after.units)
            _change(books, block, delivery, BusinessCause.REPO_REPRICING, row, after)
            return
        require(row.repo_kind is not RepoKind.PLEDGE, "a pledge lends no cash: adjust its collateral")
        cash = prices.worth_of(row)
        _require_expected(operation, row.money, cash)
        day = max(row.owed_day, prices.day) if row.is_running else row.owed_day
        owed = row.amount_due(block, day) + cash - row.cash
        require(min(cash, owed) > 0, f"{asset_text(row.asset)} is worth nothing")
        require_no_overflow(0, max(cash, owed))
        if cash > row.cash:
            require_unordered_side(books, block, prices.terms, row.seller)
        if row.is_running:
            delivery.transfer(row.money, row.buyer, row.seller, cash - row.cash)
        after = replace(row.with_amount_owed(owed), cash=cash, owed_day=day)
        require_no_overflow(0, after.amount_due(block, row.rate_day))  # The successor's row must hold it.
        _change(books, block, delivery, BusinessCause.REPO_REPRICING, row, after)


def _require_expected(operation: RepriceRepo, asset: bytes, amount: int) -> None:
    if (operation.asset, operation.amount) not in ((b"", 0), (asset, amount)):
        raise Refused(Reason.TERMS_DIFFER, "today's price leads to another amount")


class SubstituteRepoRule:
    """Exchanges the collateral of a repo.

    who may     both sides together
    signed by   seller, then buyer
    needs       an open repo; an eligible security that the buyer may hold; fresh prices; no resulting shortfall of the
                seller above the threshold or, before the start, collateral that covers the cash
    changes     the collateral; if the repo has started, old and new collateral are exchanged atomically
    refuses     (unknown_repo), bad_repo, not_permitted, ineligible, holder_limit, stale_price, overflow, order_stops,
                insufficient_free, the guards, margin_short
    """

    def must_sign(self, books: Books, operation: SubstituteRepo) -> Iterator[bytes]:
        yield from _sides(books, operation.repo)

    def execute(self, books: Books, operation: SubstituteRepo, block: BlockContext) -> None:
        row, prices = _open_repo(books, block, operation.repo, operation.code)
        after = _with_collateral(prices, block, row, operation.asset, operation.units)
        permissions.require(books, block, row.seller, operation.code, asset=after.asset, amount=after.units)
        check_repo(books, block, after, row)
        if after.asset != row.asset and block.has(Gate.PRICES_HAVE_CURRENCIES):
            Prices(books, block, prices.terms, is_new=True).of(after.asset)
        if row.passes_title:  # Either side may owe more afterwards.
            for side in (row.seller, row.buyer):
                require_unordered_side(books, block, prices.terms, side)
        _change(books, block, Delivery(operation.code), BusinessCause.REPO_SUBSTITUTION, row, after)
        if not row.is_running:
            require_covered(prices, row.cash - prices.worth(after.asset, after.units), "collateral after its haircut")
            return
        debtor, missing = shortfall(prices, current_repos(books, block, row.agreement))
        if debtor == row.seller and missing > prices.terms.threshold:
            require_covered(prices, missing, "the substitution leaves a call open")


class ChangeRepoRateRule:
    """Changes the rate from a given day. Repeated before that day, it replaces the earlier change.

    who may     both sides together
    signed by   seller, then buyer
    needs       an open repo with no agreed roll; a future business day, on or after its start and before its end; no
                regulatory order over the seller's pledged units
    changes     on that day a new repo replaces it and takes over its interest; nothing moves
    refuses     (unknown_repo), bad_repo, not_permitted, order_stops, overflow
    """

    def must_sign(self, books: Books, operation: ChangeRepoRate) -> Iterator[bytes]:
        yield from _sides(books, operation.repo)

    def execute(self, books: Books, operation: ChangeRepoRate, block: BlockContext) -> None:
        row, prices = _open_repo(books, block, operation.repo, operation.code)
        day = require_day(calendar_under(books, row.agreement), block, operation.day)
        require(row.start_day <= day < (row.end_day or day + 1), "the day is not within the term")
        require(not row.roll_to, "a roll is agreed: change the rate of the new repo")
        require_unordered_side(books, block, prices.terms, row.seller)
        require_no_overflow(0, row.amount_due(block, day))  # The successor's row must hold it.
        put_repo(books, block, replace(row, rate_day=day, next_rate=operation.rate))


class RollRepoRule:
    """Agrees that a repo is renewed at its end.

    who may     both sides together
    signed by   seller, then buyer
    needs       an open repo with an end date and no pending rate change; a business day after that date; no regulatory
                order over the seller's pledged units
    changes     at its end the interest is paid, and a new repo with the same cash, rate and collateral replaces it
    refuses     (unknown_repo), bad_repo, not_permitted, order_stops
    """

    def must_sign(self, books: Books, operation: RollRepo) -> Iterator[bytes]:
        yield from _sides(books, operation.repo)

    def execute(self, books: Books, operation: RollRepo, block: BlockContext) -> None:
        row, prices = _open_repo(books, block, operation.repo, operation.code)
        day = require_day(calendar_under(books, row.agreement), block, operation.end_day)
        require(0 < row.end_day < day, "the new end is not after the old one")
        require(not row.rate_day, "a change of rate is agreed: roll the new repo")
        require_unordered_side(books, block, prices.terms, row.seller)
        check_repo(books, block, row, row)
        put_repo(books, block, replace(row, roll_to=day, delay=ON_TIME))


class EndRepoRule:
    """Brings the end of a repo forward, or releases a pledge.

    who may     both sides together; either side for a repo without an end; the buyer to release a plain pledge
    signed by   by if it is named, else seller, then buyer
    needs       an open repo; a future business day that is not after its end, except that a notice or release names no
                day
    changes     the end date; an agreed roll is dropped; a repo that would not have started before that day is
                cancelled; a released pledge ends at once, and its units become free
    refuses     (unknown_repo), bad_repo, not_permitted
    """

    def must_sign(self, books: Books, operation: EndRepo) -> Iterator[bytes]:
        yield from (operation.by,) if operation.by else _sides(books, operation.repo)

    def execute(self, books: Books, operation: EndRepo, block: BlockContext) -> None:
        row, prices = _open_repo(books, block, operation.repo, operation.code, operation.by)
        calendar = calendar_under(books, row.agreement)
        if operation.by not in (b"", row.buyer) and (operation.release or operation.by != row.seller):
            raise Refused(Reason.NOT_PERMITTED, "a side gives notice, and the buyer releases")
        require(not (operation.day and (operation.by or operation.release)), "a notice or a release names no day")
        if operation.release:
            require(row.repo_kind is RepoKind.PLEDGE, "only a plain pledge is released")
            ended = replace(row, status=RepoStatus.ENDED, end_day=prices.day, delay=ON_TIME)
            _change(books, block, Delivery(operation.code), BusinessCause.REPO_CLOSING, row, ended)
            return
        if operation.by:
            require(not row.end_day, "a repo with an end day is ended early by both sides")
            day = calendar.business_day_from(max(prices.day, row.start_day) + 1)
        else:
            day = require_day(calendar, block, operation.day)
            require(day <= (row.end_day or day), "the day is after the end: roll the repo")
        if not row.is_running and day <= max(row.start_day, prices.day):
            row = replace(row, status=RepoStatus.CANCELLED)
        put_repo(books, block, replace(row, end_day=day, roll_to=0, rate_day=row.rate_day if row.rate_day < day else 0))


class DeliverRepoPartRule:
    """Settles a part of a start or an end at once.

    who may     both sides together
    signed by   seller, then buyer
    needs       a repo whose start or end is due today or overdue; less than all of its collateral; an unused salt;
                enough free collateral and cash for the part
    changes     the repo shrinks to the part, with cash pro rata rounded down, and settles; the rest is a new repo of
                the same package with the same deadline
    refuses     (unknown_repo), bad_repo, not_permitted, identifier_used, insufficient_free, the guards
    """

    def must_sign(self, books: Books, operation: DeliverRepoPart) -> Iterator[bytes]:
        yield from _sides(books, operation.repo)

    def execute(self, books: Books, operation: DeliverRepoPart, block: BlockContext) -> None:
        row, prices = _open_repo(books, block, operation.repo, operation.code)
        units, today = operation.units, require_day(calendar_under(books, row.agreement), block, prices.day)
        is_renewed = row.is_running and (row.rate_day or row.roll_to)
        require(0 < row.due_day <= today and not is_renewed, "no delivery is due")
        require(operation.asset == row.asset, f"the collateral is {asset_text(row.asset)}")
        require(0 < units < row.units, "a part is more than nothing and less than all")
        require_unused(books, operation.id)
        cash, owed = row.cash * units // row.units, row.total_owed * units // row.units
        shares = {each: each.units * units // row.units for each in row.outturns}
        outturns = tuple([replace(each, units=share) for each, share in shares.items() if share])
        others = tuple([replace(each, units=each.units - share) for each, share in shares.items()])
        part = replace(row.with_amount_owed(owed), units=units, cash=cash, paired_with=b"", outturns=outturns)
        rest = replace(
            part.with_amount_owed(row.total_owed - owed),
            id=operation.id,
            units=row.units - units,
            cash=row.cash - cash,
            outturns=others,
        )
        delivery = Delivery(operation.code)
        for after in (*step(block, part, today, delivery), rest):
            put_repo(books, block, after)
        delivery.make(books, block)


class PairOffReposRule:
    """Pairs two repos, so that they settle net and atomically whenever both are due.

    who may     both sides together
    signed by   seller, then buyer
    needs       two open repos under one agreement, in the same security, that are next due on the same day
    changes     the repos are paired, and join one package; any earlier pairing of either is dropped
    refuses     (unknown_repo), bad_repo, not_permitted
    """

    def must_sign(self, books: Books, operation: PairOffRepos) -> Iterator[bytes]:
        yield from _sides(books, operation.repo)

    def execute(self, books: Books, operation: PairOffRepos, block: BlockContext) -> None:
        one, prices = _open_repo(books, block, operation.repo, operation.code)
        other, _ = _open_repo(books, block, operation.against, operation.code)
        require(one.id != other.id and one.agreement == other.agreement, "a pair is two repos under one agreement")
        require(one.asset == other.asset, "their securities differ")
        is_same_day = max(one.due_day, prices.day) == max(other.due_day, prices.day)
        require(one.due_day and other.due_day and is_same_day, "they are not due on the same day")
        for row, partner in ((one, other), (other, one)):
            put_repo(books, block, replace(row, paired_with=partner.id, package=one.package, delay=ON_TIME))


def _require_stated(row: RepoRow, stated: NovatedTerms) -> None:
    """Refuse a novation whose repo has other terms than its central counterparty accepted."""
    actual = row if row.rate_day else replace(row, next_rate=NO_RATE)  # A successor keeps the rate of the last change.
    if differing := [each.name for each in stated.form if getattr(stated, each.name) != getattr(actual, each.name)]:
        raise Refused(Reason.TERMS_DIFFER, ", ".join(differing))


class NovateRepoRule:
    """Puts a central counterparty between the sides of a repo.

    who may     both sides with the central counterparty
    signed by   seller, buyer, then ccp
    needs       an open repo with transfer of title; a master agreement of the central counterparty with each side,
                under which the collateral is eligible; exactly the stated terms, or else those of the opening
    changes     two repos on the same terms replace it; nothing moves
    refuses     (unknown_repo), bad_repo, not_permitted, terms_differ, ineligible, holder_limit, order_stops, over_limit
    """

    def must_sign(self, books: Books, operation: NovateRepo) -> Iterator[bytes]:
        yield from _sides(books, operation.repo)
        yield operation.ccp

    def execute(self, books: Books, operation: NovateRepo, block: BlockContext) -> None:
        row, _ = _open_repo(books, block, operation.repo, operation.code)
        permissions.require(books, block, operation.ccp, operation.code, asset=row.asset, amount=row.units)
        require(row.passes_title, "pledged collateral cannot be passed on")
        require(operation.ccp not in (row.seller, row.buyer), "the central counterparty is a side of the repo")
        if row.is_amended and not operation.terms:
            raise Refused(Reason.TERMS_DIFFER, "the repo has changed since it was opened: state its terms")
        for stated in operation.terms:
            _require_stated(row, stated)
        first, second = unused_id(books, row.id, b"seller"), unused_id(books, row.id, b"buyer")
        put_repo(books, block, replace(row, status=RepoStatus.REPLACED, successors=(first, second)))
        for half in (
            replace(row, id=first, buyer=operation.ccp, paired_with=second, delay=ON_TIME),
            replace(row, id=second, seller=operation.ccp, paired_with=first, delay=ON_TIME),
        ):
            agreement = require_in_force(books, half.agreement)
            terms, received = agreement.terms, {each.asset for each in agreement.received}
            for asset in half.collateral:
                if asset not in received and (asset == half.asset or asset != terms.money):
                    require_eligible(books, block, terms, half.seller, asset, 0)
                elif block.has(Gate.CLAIMS_FOLLOW_OUTTURNS):  # No guard checks an outturn when it is delivered.
                    require_unrestricted(books, asset, "collateral")
                    holders.validate(
                        books, block, asset, holder_of(books, operation.ccp), 0, holder_of(books, row.seller)
                    )
            for side in (half.seller, half.buyer):
                require_unordered_side(books, block, terms, side)
            check_repo(books, block, half, half if half.is_running else None)
            put_repo(books, block, half)


RULES: Final[Mapping[type[Operation], Rule[Any]]] = MappingProxyType(
    {
        RepriceRepo: RepriceRepoRule(),
        SubstituteRepo: SubstituteRepoRule(),
        ChangeRepoRate: ChangeRepoRateRule(),
        RollRepo: RollRepoRule(),
        EndRepo: EndRepoRule(),
        DeliverRepoPart: DeliverRepoPartRule(),
        PairOffRepos: PairOffReposRule(),
        NovateRepo: NovateRepoRule(),
    }
)
