"""Under a master agreement only a side that is short is late, and repurchases, calls and close-outs have their amounts.

The amounts follow docs/reference/protocol/repos.md, from the rows before each task or close-out.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from fractions import Fraction
from functools import partial
from math import floor

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.corporate_actions import ActionRow
from p2pledger.market.features.contracts.rows import ContractRow
from p2pledger.market.features.obligations.rows import DebtCause
from p2pledger.market.features.repo.rows import AgreementRow, DebtRow, Delay, RepoRow, RepoStatus
from p2pledger.market.holdings.buckets import Encumbrance
from p2pledger.market.holdings.due import DueKind
from p2pledger.market.holdings.flags import AssetFlag
from p2pledger.primitives.market.repos import AgreeRepoTerms, CloseOutRepos, RepoKind, agreement_id
from p2pledger.primitives.text.rates import BILLION, NO_RATE
from tests.market.market_world import DAY_MS, HOUR_MS
from tests.market.walk.books.prices import close_out_price, price_of
from tests.market.walk.books.records import Task, is_quarantined, may_lack, name, scale

Price = Callable[[bytes], Fraction | None]


@dataclass
class Repos:
    """The walk's agreements name no calendar, so each day of UTC is a business day."""

    counts: Counter[str]

    def task(self, task: Task) -> Iterator[str]:
        if task.kind is DueKind.REPO:
            yield from self._step(task)
        elif task.kind is DueKind.REPO_MARGIN:
            yield from self._call(task)
        elif task.kind is DueKind.REPO_DEBT:
            was, now = (books.row(DebtRow, DebtRow.key(task.reference)) for books in (task.before, task.after))
            if was and now:
                needs = {(now.payer, now.money): _exact(now.amount, now.excess)}
                yield from self._blame(task, now.agreement, was.delay, now.delay, needs)

    def _step(self, task: Task) -> Iterator[str]:
        was, now = (books.row(RepoRow, RepoRow.key(task.reference)) for books in (task.before, task.after))
        today, needs = task.time_ms // DAY_MS, Counter()
        partners = [task.after.row(RepoRow, RepoRow.key(now.paired_with))] if now.paired_with else []
        partners = [each for each in partners if each is not None]  # It may have retired.
        for row in (now, *partners):
            needs.update(_deliveries(row, today))
        is_alone = not partners and not (was.is_running and (was.roll_to or was.rate_day))
        yield from self._blame(task, now.agreement, was.delay, now.delay, needs, is_exact=is_alone)
        if was.is_running and was.end_day and not was.rate_day and was.delay.short != (was.seller,):
            if _interest_days(now, now.end_day) > _interest_days(was, was.end_day):
                yield f"{name(was.seller)} owes interest for a delay that it did not cause"
        others = [old for _, old, new in task.changed(RepoRow) if old and old.id != was.id and new.status != old.status]
        self.counts["repos: joint steps"] += is_alone and bool(others)
        may_set_off = others[1:] or any(x.agreement == was.agreement for x in others) or any(task.changed(ContractRow))
        if is_alone and not may_set_off and now.status is RepoStatus.ENDED:
            self.counts["repurchase prices"] += 1
            due = _repurchase_price(now, today) - now.collateral.get(now.money, 0) * now.passes_title
            if (paid := task.paid(now.seller, now.buyer)[now.money]) != due:
                yield f"{name(now.seller)} repurchased for {paid} instead of {due}"

    def _blame(
        self, task: Task, agreement: bytes, was: Delay, now: Delay, needs: dict, *, is_exact: bool = True
    ) -> Iterator[str]:
        """``needs`` has the most that each side delivers of each asset; ``is_exact`` if none of it is netted."""
        books, assets = task.before, {asset for (_, asset), amount in needs.items() if amount}
        terms = books.row(AgreementRow, AgreementRow.key(agreement)).terms
        grace_days, chosen = terms.grace_days, {terms.money, *(each.asset for each in terms.eligible)}
        ruled = assets & chosen if task.rules_version >= 6 else assets  # No holder rule stops an outturn.
        for who in now.short:
            is_default = now.is_overdue and not was.is_default_of(who)
            if who in was.short and not is_default:
                continue
            self.counts["repo defaults" if is_default else "late sides of repos"] += 1
            is_short = any(side == who and may_lack(books, who, asset, most) for (side, asset), most in needs.items())
            if not is_short and not any(books.asset(each).flags & AssetFlag.HOLDERS for each in ruled):
                yield f"{name(who)} is late under a repo although it could deliver"
            if is_exact and any(is_quarantined(books, each) for each in assets):
                yield f"{name(who)} is late under a repo during a quarantine"
            if is_default and (who not in was.short or task.time_ms < was.deadline_ms):
                yield f"{name(who)} defaulted under a repo before its deadline"
            earliest_ms = max(task.time_ms + HOUR_MS, (task.time_ms // DAY_MS + grace_days + 1) * DAY_MS - 60_000)
            if not is_default and now.deadline_ms < earliest_ms:
                yield f"{name(who)} has less than its grace period under a repo"

    def _call(self, task: Task) -> Iterator[str]:
        was, now = (books.row(AgreementRow, AgreementRow.key(task.reference)) for books in (task.before, task.after))
        terms, today = now.terms, task.time_ms // DAY_MS
        has_calls = task.rules_version >= 9
        if (now.untold and not has_calls) or now.net_payer:
            return
        haircuts = {each.asset: Fraction(each.haircut - NO_RATE, BILLION) for each in (*now.received, *terms.eligible)}
        published = partial(price_of, task.after, terms, terms.money, today)

        last = partial(price_of, task.after, replace(terms, greatest_age=today), terms.money, today)
        has_stopped = all(published(each) is None for each in haircuts if each[3:12].strip(b"\0"))
        unknown = set()

        def price(asset: bytes, is_owed: bool = False) -> Fraction:
            found = published(asset)
            if found is None and (is_owed or has_stopped) and (found := last(asset)) is None:
                unknown.add(asset)
            return (found or 0) * (1 - haircuts.get(asset, 0))

        repos = _running(task.after, terms.id)
        debtor, missing = _net_debt(task.after, terms, repos, today, partial(price, is_owed=True))
        references = {terms.id, *(row.pledged_under for row in repos)}
        for key, pledge in task.after.rows(Encumbrance):
            if key[48:] in references and key[16:48] == debtor:
                # The parts of a repo share a pledge, and the value of each is rounded down.
                spot = debtor, key[48:], False
                parts = [
                    row.collateral.get(key[:16], 0)
                    for row in repos
                    if (row.seller, row.pledged_under, row.passes_title) == spot
                ]
                missing -= sum(floor(units * price(key[:16])) for units in (*parts, pledge.amount - sum(parts)))
        if unknown:
            if now.called > was.called:
                yield "margin was called although the shortfall is unknown"
            return
        wanted = (missing, (debtor,)) if missing > terms.threshold else (0, ())
        self.counts["margin calls of repos"] += bool(now.called)
        called = _exact(now.called, now.excess)
        if has_calls and was.called and now.call.short == was.call.short == (debtor,):
            yield from _standing_calls(was, now, missing)
        elif (called, now.call.short) != wanted and not (has_calls and task.movements):
            yield f"a margin call is {called}, and {name(debtor)} lacks {missing}"
        if now.call.is_overdue and not was.call.is_overdue:
            yield from self._blame(task, terms.id, was.call, now.call, {(debtor, terms.money): missing})

    def close_out(self, act: CloseOutRepos, task: Task) -> Iterator[str]:
        """The collateral and money that pass, and the obligation that remains, are worth the net debt."""
        books, today = task.before, task.time_ms // DAY_MS
        agreement = books.row(AgreementRow, AgreementRow.key(agreement_id(act.by, act.other, act.money)))
        terms = agreement.terms
        rows = [row for kind in (RepoRow, DebtRow) for _, row in books.rows(kind) if row.agreement == terms.id]
        delays = [agreement.call, *(row.delay for row in rows if isinstance(row, DebtRow) or row.is_open)]
        if not act.agreed and not any(each.is_default_of(act.other) for each in delays):
            yield f"{name(act.other)} was closed out without a default"
        if any(key[48:] == terms.id for key, _ in task.after.rows(Encumbrance)):
            yield "margin stays pledged after a close-out"
        repos = _running(books, terms.id)
        if _has_unnoted_income(books, repos, task.time_ms):
            return
        obtained = {each.asset: Fraction(each.price) * scale(books, each.asset, act.money) for each in act.prices}

        def price(asset: bytes) -> Fraction | None:
            found = obtained[asset] if asset in obtained else price_of(books, terms, act.money, today, asset)
            if task.rules_version >= 9:
                return close_out_price(books, terms, act.money, today, asset, task.time_ms, obtained.get(asset)) or 0
            return found

        debtor, due = _net_debt(books, terms, repos, today, price, is_close_out=True)
        signs = {side: 1 if side == debtor else -1 for side in (act.by, act.other)}
        passed = [each for each in task.movements if {each.source, each.target} == signs.keys()]
        got = sum(signs[each.source] * floor(each.amount * price(each.asset)) for each in passed)
        debts = [(row, change) for row, change in task.debts if row.cause is DebtCause.REPO]
        got += sum(signs[row.debtor] * floor(change * price(row.asset)) for row, change in debts)
        # Securities without a price end up with their owner, or are owed back.
        lent = Counter()
        for row in (each for each in repos if each.passes_title):
            lent.update({asset: -signs[row.buyer] * units for asset, units in row.collateral.items()})
        for each in passed:
            lent[each.asset] += signs[each.source] * each.amount
        for row, change in debts:
            lent[row.asset] += signs[row.debtor] * change
        if any(
            units and price_of(books, terms, act.money, today, x) is None
            for x, units in lent.items()
            if x not in obtained
        ):
            yield "securities without a price passed for good in a close-out of repos"
        self.counts["close-outs of repos"] += bool(due)
        self.counts["close-outs of repos after a default"] += bool(due) and not act.agreed
        if got != due:
            yield f"{name(debtor)} paid or owes {got} after a close-out of repos, instead of {due}"


def _standing_calls(was: AgreementRow, now: AgreementRow, missing: int) -> Iterator[str]:
    """Calls never exceed the shortfall, leave at most the threshold uncalled, and are not raised or brought forward."""
    called = _exact(now.called, now.excess)
    if not 0 <= missing - called <= now.terms.threshold:
        yield f"margin calls sum to {called}, and the debtor lacks {missing}"
    if now.call.deadline_ms < was.call.deadline_ms:
        yield "the deadline of a margin call was brought forward"
    if sum(call.amount for call in now.calls if call.is_overdue) > _exact(was.called, was.excess):
        yield "a new margin call is overdue"


def _exact(field: int, excess: bytes) -> int:
    """Return an amount that a row stores as a 64-bit field and a big-endian excess."""
    return field + int.from_bytes(excess, "big")


def _running(books: Books, agreement: bytes) -> list[RepoRow]:
    return [row for _, row in books.rows(RepoRow) if row.is_running and row.agreement == agreement]


def _interest_days(row: RepoRow, day: int) -> int:
    return max(0, min(day, row.end_day or day) - row.owed_day)


def _repurchase_price(row: RepoRow, day: int, late_days: int = 0) -> int:
    interest = row.cash * Fraction(row.rate - NO_RATE, BILLION) * (_interest_days(row, day) + late_days) / row.year_days
    return max(0, _exact(row.owed, row.owed_excess) + floor(interest + Fraction(1, 2)))


def _deliveries(row: RepoRow, today: int) -> Counter[tuple[bytes, bytes]]:
    """Return what each side delivers at the next step of a repo, by (side, asset)."""
    needs = Counter()
    if not row.is_running:
        needs.update({(row.seller, asset): units for asset, units in row.collateral.items()})
        needs[row.buyer, row.money] += row.cash * (row.repo_kind is not RepoKind.PLEDGE)
    elif not row.rate_day:
        repaid = _repurchase_price(row, today) - row.cash * bool(row.roll_to)
        needs[row.seller if repaid > 0 else row.buyer, row.money] += abs(repaid)
        if row.passes_title and not row.roll_to:
            needs.update({(row.buyer, asset): units for asset, units in row.collateral.items()})
    return needs


def _net_debt(
    books: Books, terms: AgreeRepoTerms, repos: Sequence[RepoRow], day: int, price: Price, *, is_close_out: bool = False
) -> tuple[bytes, int]:
    """Return the net debtor and its debt. A close-out adds the interest of the days that a seller alone is late."""
    owes = Counter()
    for row in repos:
        is_late = is_close_out and row.delay.short == (row.seller,) and not row.rate_day and day > row.end_day
        late_days = max(0, day - max(row.end_day, row.owed_day)) if is_late else 0
        owes[row.seller] += _repurchase_price(row, day, late_days)
        owes[row.buyer] += sum(floor(n * price(x)) for x, n in row.collateral.items() if n and row.passes_title)
    for _, debt in books.rows(DebtRow):
        if debt.agreement == terms.id and debt.money == terms.money:
            owes[debt.payer] += _exact(debt.amount, debt.excess)
    net = owes[terms.by] - owes[terms.other]
    return terms.by if net > 0 else terms.other, abs(net)


def _has_unnoted_income(books: Books, repos: Sequence[RepoRow], time_ms: int) -> bool:
    """Return whether a backlog has kept income or a redemption of the collateral out of the rows so far."""
    return any(books.asset(row.asset).flags & AssetFlag.MATURED and row.passes_title for row in repos) or any(
        row.asset == action.terms.asset and row.noted_ms < action.record_ms <= time_ms
        for _, action in books.rows(ActionRow)
        if not action.is_for_vote
        for row in repos
    )
