"""Income on collateral: the issuer pays the holder of record, and the ledger passes it on as the repo requires.

Under title transfer the buyer owes the seller the income, even after selling the units (*manufactured income*). Under a
pledge the seller owes it to the buyer if so agreed: for the agreed term, however late the ledger starts or ends it, and
for as long as the seller then fails to repay. The debt is collected only after the issuer has paid. If the issuer paid
only a part, the payer passes on its claim for the rest.

Corporate actions are unaware of repos. A repo processes past record dates before any change to it, and once a day, so
its units are still the ones it had on those dates.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.corporate_actions import (
    ActionRow,
    ActionStatus,
    open_actions_of,
    payable,
    require_action,
)
from p2pledger.market.conditions.reorganisations import old_units_until_ms
from p2pledger.market.features.contracts.terms import RETRY_MS
from p2pledger.market.features.obligations.income import assign_unpaid, awaits_claim
from p2pledger.market.features.obligations.rows import DebtCause, owe
from p2pledger.market.features.repo.deadlines import delayed, retry_ms
from p2pledger.market.features.repo.delivery import Delivery
from p2pledger.market.features.repo.rows import (
    DebtRow,
    RepoRow,
    calendar_under,
    debt_of,
    put_debt,
    repos_under,
)
from p2pledger.market.rule import (
    BlockContext,
    require_asset,
)
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.actions import ActionKind
from p2pledger.primitives.market.business_causes import BusinessCause
from p2pledger.primitives.market.repos import (
    IncomeTo,
)

_WHILE_PAYING_MS: Final = 60_000


def actions_on(books: Books, repos: Sequence[RepoRow]) -> dict[bytes, list[ActionRow]]:
    """Return the open corporate actions of these repos' collateral, by asset."""
    assets = sorted({asset for row in repos for asset in row.collateral})
    return {asset: [require_action(books, each) for each in open_actions_of(books, asset)] for asset in assets}


def is_held_back(books: Books, block: BlockContext, repos: Sequence[RepoRow]) -> bool:
    """Return whether a record date of the collateral has passed, and waits for its register to reopen.

    The repos must not change meanwhile. A change would advance their ``noted_ms`` beyond that record date, and its
    income would be missed.
    """
    assets = {asset for row in repos for asset in row.collateral}
    closed = {asset: at_ms for asset in assets if (at_ms := old_units_until_ms(books, asset, U64_MAX)) < U64_MAX}
    return any(
        at_ms < require_action(books, each).record_ms <= block.time_ms
        for asset, at_ms in sorted(closed.items())
        for each in open_actions_of(books, asset)
    )


def recorded_until_ms(books: Books, block: BlockContext, assets: Iterable[bytes]) -> int:
    """Return the time up to which the record dates of all these assets have ended."""
    return min(old_units_until_ms(books, asset, block.time_ms) for asset in assets)


def _income_ends_ms(books: Books, row: RepoRow) -> int:
    """Return the time after which a pledge passes on no income, although it has not ended yet."""
    if row.passes_title or row.income is not IncomeTo.BUYER or not row.end_day or row.seller in row.delay.short:
        return U64_MAX
    return calendar_under(books, row.agreement).settlement_ms(row.roll_to or row.end_day)


def since_agreed_start(books: Books, block: BlockContext, before: RepoRow, row: RepoRow) -> RepoRow:
    """Return ``row``, the repo after a step, with its income counted from the agreed start where that applies.

    It applies to a pledge that starts at its first attempt, even if the ledger made that attempt late.
    """
    if before.is_running or before.passes_title or before.delay.why or not block.has(Gate.CLAIMS_FOLLOW_OUTTURNS):
        return row
    due_ms = max(before.noted_ms, calendar_under(books, row.agreement).settlement_ms(before.start_day))
    return replace(row, noted_ms=min(row.noted_ms, due_ms))


def caught_up(books: Books, block: BlockContext, repos: Sequence[RepoRow], converted: bytes = b"") -> list[RepoRow]:
    """Record the income that these repos owe for record dates that have ended, and return the updated repos.

    If a bond is redeemed while the buyer has title to it, the redemption money replaces it as the collateral. A record
    date that waits for a reorganisation concerns the new units, so it counts once it has ended. Before rules version 6
    it counts in advance, and only for the ``converted`` asset.
    """
    if not books.is_reorganising and is_held_back(books, block, repos):
        return list(repos)
    actions, found = actions_on(books, repos), []
    until_ms = {asset: old_units_until_ms(books, asset, block.time_ms) for asset in actions}
    earned: Counter[tuple[bytes, bytes, bytes, bytes]] = Counter()
    for before in repos:
        row, noted_ms = before, block.time_ms
        if block.has(Gate.CLAIMS_FOLLOW_OUTTURNS):
            noted_ms, converted = recorded_until_ms(books, block, row.collateral), b""
            noted_ms = min(noted_ms, _income_ends_ms(books, row))
        payer, payee = (row.buyer, row.seller) if row.passes_title else (row.seller, row.buyer)
        is_passed_on = row.is_running and (row.passes_title or row.income is IncomeTo.BUYER)
        for asset, action in [(each, action) for each in before.collateral for action in actions[each] if is_passed_on]:
            held, since_ms, last_ms = before.collateral[asset], before.noted_ms, min(until_ms[asset], noted_ms)
            if asset == converted:
                since_ms, last_ms = last_ms, block.time_ms
            if action.terms.kind is ActionKind.REDEMPTION:
                is_paid = action.status in (ActionStatus.PAYING, ActionStatus.PAID)
                if row.passes_title and is_paid and not awaits_claim(action, row.buyer):
                    proceeds = _limited(block, payable(action.terms, held))
                    proceeds -= assign_unpaid(books, block, action, row.buyer, row.seller, proceeds)
                    money = action.terms.money
                    units = min(proceeds, U64_MAX - row.collateral.get(money, 0))
                    # No account holds more money, so the rest cannot be collateral, and is owed at once.
                    owe(books, block, row.buyer, row.seller, money, proceeds - units, DebtCause.REPO, row.id)
                    row = replace(row.exchanging(asset, {money: units}), noted_ms=max(noted_ms, row.noted_ms))
            elif since_ms < action.record_ms <= last_ms:
                earned[row.agreement, payer, payee, action.terms.id] += held
                row = replace(row, noted_ms=noted_ms)
        if row is not before:
            books.put(RepoRow, RepoRow.key(row.id), row)
        found.append(row)
    for (agreement, payer, payee, identifier), more in earned.items():
        action = require_action(books, identifier)
        debt = debt_of(books, agreement, payer, payee, action.terms.money, identifier)
        units = _limited(block, debt.total_units + more)
        debt = debt.owing(_limited(block, payable(action.terms, units)), units)
        put_debt(books, debt, max(action.pay_ms, block.time_ms))
    return found


def _limited(block: BlockContext, amount: int) -> int:
    """Return the amount unchanged, or capped at 64 bits up to rules version 4."""
    return amount if block.has(Gate.EXACT_CONTRACT_AMOUNTS) else min(amount, U64_MAX)


def current_repos(books: Books, block: BlockContext, agreement: bytes) -> list[RepoRow]:
    """Return an agreement's open repos, after processing their past record dates (``caught_up``)."""
    return caught_up(books, block, repos_under(books, agreement))


def owed_action(books: Books, reference: bytes) -> ActionRow | None:
    """Return the corporate action whose income a debt passes on, or None for the rest of a close-out."""
    debt = books.row(DebtRow, DebtRow.key(reference))
    return books.row(ActionRow, ActionRow.key(debt.action)) if debt and debt.action else None


def collect_debt(books: Books, block: BlockContext, reference: bytes) -> int:
    """Scheduled task: pays a debt from the payer's free money, in full or not at all."""
    debt = books.row(DebtRow, DebtRow.key(reference))
    assert debt is not None, "a debt is due that nobody owes"
    require_asset(books, debt.money)  # Rights may be converting.
    debt = replace(debt, delay=debt.delay.after_outage(books, block, debt.next_ms))
    if debt.action and (action := require_action(books, debt.action)).status is not ActionStatus.PAID:
        wait_ms = RETRY_MS if action.missing else _WHILE_PAYING_MS
        put_debt(books, debt, max(action.pay_ms, block.time_ms + wait_ms))
        return 1
    # An amount below the full income shows that an earlier attempt has assigned the unpaid part.
    if debt.action and action.total and debt.total == payable(action.terms, debt.total_units):
        assigned = assign_unpaid(books, block, action, debt.payer, debt.payee, debt.total)
        debt = debt.owing(debt.total - assigned, debt.total_units)
    delivery = Delivery(steps=[(BusinessCause.REPO_INCOME, debt)])
    delivery.transfer(debt.money, debt.payer, debt.payee, debt.total)
    failure, calendar = delivery.attempt(books, block), calendar_under(books, debt.agreement)
    if failure is None:
        put_debt(books, debt, 0)
        return 2
    if calendar.is_business_day(calendar.day_of(block.time_ms)):
        debt = replace(debt, delay=delayed(books, block, debt.agreement, debt.delay, failure))
    put_debt(books, debt, retry_ms(calendar, block, debt.delay))
    return 2
