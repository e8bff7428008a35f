"""Views of repos and pledges: open positions, next events, and each side's tasks."""

from __future__ import annotations

from collections.abc import Iterator

from p2pledger.market.conditions.corporate_actions import (
    require_action,
)
from p2pledger.market.conditions.margin_calls import MarginCall
from p2pledger.market.features.contracts.views import untold_text
from p2pledger.market.features.obligations.rows import DebtCause, obligation, obligation_id
from p2pledger.market.features.repo.cover import margin_of
from p2pledger.market.features.repo.rows import (
    AgreementOf,
    AgreementRow,
    DebtRow,
    Delay,
    RepoRow,
    calendar_under,
    debts_under,
    repos_under,
    require_agreement,
    require_repo,
)
from p2pledger.market.holdings.due import DueItem, DueKind
from p2pledger.market.reading.access import PAGE, NoView, Reading, optional
from p2pledger.primitives.codec import U64_MAX, Fields
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.repos import (
    AgreeRepoTerms,
)
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.responses.repos import (
    EXTRA_COLLATERAL_MARKER,
    AgreementLine,
    DebtLine,
    MarginLine,
    RepoLine,
    Repos,
)
from p2pledger.primitives.responses.views import TaskLine
from p2pledger.primitives.text.amounts import amount_text
from p2pledger.primitives.text.dates import day_text, time_text
from p2pledger.primitives.text.rates import rate_text


def repos(read: Reading, fields: Fields) -> Repos:
    """A page of a party's master agreements after ``after``, each with all of its open repos."""
    books, accounts = read.books, read.accounts_for("the repos of", fields.binary("party", 32))
    after = optional(fields, "after")
    known = {key[33:65] for account in accounts for key, _ in books.rows(AgreementOf, AgreementOf.prefix(account))}
    agreements: list[AgreementLine] = []
    lines: list[RepoLine] = []
    size = 0
    for identifier in sorted(each for each in known if each > after):
        line = agreement_line(read, require_agreement(books, identifier))
        size += 2 + line.open_count + len(line.debts) + len(line.margin)
        if size > PAGE:
            return Repos(tuple(agreements), tuple(lines), agreements[-1].agreement)
        agreements.append(line)
        lines += [repo_line(read, row) for row in repos_under(books, identifier)]
    return Repos(tuple(agreements), tuple(lines), b"")


def repo(read: Reading, fields: Fields) -> Repos:
    """One repo, ended or not, with its agreement, for readers who may read one of its sides.

    It is named by its identifier, or by at least the first two bytes of it.
    """
    name = fields.binary("repo", most=32)
    row = read.books.row(RepoRow, RepoRow.key(name)) if len(name) == 32 else _repo_beginning(read, name)
    if row is None:
        raise NoView("unknown_repo", "there is no such repo")
    if not read.scope.may_read_any((row.seller, row.buyer)):
        raise read.scope.refusal(f"repo {row.id.hex()[:8]}")
    return Repos((agreement_line(read, require_agreement(read.books, row.agreement)),), (repo_line(read, row),), b"")


def _repo_beginning(read: Reading, start: bytes) -> RepoRow | None:
    if len(start) < 2:
        raise NoView("bad_arguments", "give at least the first 4 digits of the repo's identifier")
    rows = (row for _, row in read.books.rows(RepoRow, RepoRow.prefix(start)))
    found = [row for row in rows if read.scope.may_read_any((row.seller, row.buyer))]
    if found[1:]:
        raise NoView("ambiguous", f"the identifiers of several repos begin with {start.hex()}: give more digits")
    return found[0] if found else None


def repo_line(read: Reading, row: RepoRow) -> RepoLine:
    day = row.end_day or calendar_under(read.books, row.agreement).day_of(read.block.time_ms)
    priced, text = row, _repo_text(read, row)
    if 0 < row.rate_day < day:
        priced = replace(
            row.with_amount_owed(row.amount_due(read.block, row.rate_day)), rate=row.next_rate, owed_day=row.rate_day
        )
    if (price := priced.amount_due(read.block, day)) > U64_MAX:
        text = f"{text or 'it has ended'}; the repurchase price is {_amount(read, row.money, price)}"
    if row.outturns:
        outturns = ", ".join(_amount(read, each.asset, each.units) for each in row.outturns)
        text = f"{text or 'it has ended'}{EXTRA_COLLATERAL_MARKER}{outturns}"
    return RepoLine(
        row.id,
        row.package,
        row.repo_kind.name.lower(),
        row.status.name.lower(),
        row.seller,
        row.buyer,
        row.asset,
        read.decimals(row.asset),
        row.units,
        row.money,
        read.decimals(row.money),
        row.cash,
        rate_text(row.rate),
        row.start_day,
        row.end_day,
        priced.repurchase_price(day),
        row.income.name.lower(),
        row.successors,
        text,
    )


def agreement_line(read: Reading, row: AgreementRow) -> AgreementLine:
    terms, books = row.terms, read.books
    margin = [
        MarginLine(each.account, each.asset, read.decimals(each.asset), each.units) for each in margin_of(books, terms)
    ]
    debts = [
        DebtLine(each.payer, each.money, read.decimals(each.money), each.amount, _debt_text(read, each))
        for each in debts_under(books, terms.id)
    ]
    for debtor, creditor in ((terms.by, terms.other), (terms.other, terms.by)):
        if debt := obligation(books, obligation_id(debtor, creditor, terms.money, DebtCause.REPO, terms.id)):
            owes = f"{read.called(debtor)} owes {read.called(creditor)} {_amount(read, terms.money, debt.amount)}"
            amount = min(debt.amount, U64_MAX)
            debts.append(
                DebtLine(debtor, terms.money, read.decimals(terms.money), amount, f"{owes} after the close-out")
            )
    return AgreementLine(
        terms.id,
        terms.by,
        terms.other,
        terms.money,
        read.decimals(terms.money),
        _terms_text(read, terms),
        row.open_count,
        row.call.short[0] if row.called else row.net_payer,
        row.called,
        row.call.deadline_ms,
        row.net_sum,
        tuple(margin),
        tuple(debts),
        _agreement_text(read, row),
    )


def _amount(read: Reading, asset: bytes, amount: int) -> str:
    return f"{amount_text(amount, read.decimals(asset))} {read.labels.asset(asset)}"


def _terms_text(read: Reading, terms: AgreeRepoTerms) -> str:
    haircuts = ", ".join(f"{asset_text(each.asset)} {rate_text(each.haircut)}" for each in terms.eligible)
    return (
        f"haircuts {haircuts}; publishers {', '.join(map(read.called, terms.publishers))}; "
        f"greatest age {terms.greatest_age}; threshold {_amount(read, terms.money, terms.threshold)}; "
        f"grace days {terms.grace_days}; price tolerance {rate_text(terms.price_tolerance)}; "
        f"actual/{terms.year_days}; calendar {terms.calendar or 'none'}"
    )


def _late_text(read: Reading, delay: Delay) -> str:
    if not delay.short:
        return "neither side is at fault"
    when = "since" if delay.is_overdue else "from"
    return f"in default {when} {time_text(delay.deadline_ms)}: {' and '.join(map(read.called, delay.short))}"


def _repo_text(read: Reading, row: RepoRow) -> str:
    delay, when = row.delay, time_text(row.next_ms)
    if not row.is_open:
        return ""
    if delay.why and row.is_running:
        return f"its end fails ({delay.why}); {_late_text(read, delay)}"
    if delay.why:
        return f"its start fails ({delay.why}); it is cancelled at {time_text(delay.deadline_ms)}"
    if not row.is_running:
        return f"it starts at {when}"
    if row.rate_day:
        return f"its rate becomes {rate_text(row.next_rate)} on {day_text(row.rate_day)}"
    if row.roll_to:
        return f"it is rolled to {day_text(row.roll_to)} at {when}"
    return f"it ends at {when}" if row.end_day else "it runs until a side gives notice"


def _debt_text(read: Reading, row: DebtRow) -> str:
    cause = "after the close-out"
    if row.action:
        cause = f"as income of {_amount(read, require_action(read.books, row.action).terms.asset, row.total_units)}"
    owes = f"{read.called(row.payer)} owes {read.called(row.payee)} {_amount(read, row.money, row.total)} {cause}"
    return f"{owes}; {_late_text(read, row.delay)}" if row.delay.why else owes


def _delay_of(call: MarginCall) -> Delay:
    return Delay("", (call.debtor,), call.deadline_ms, call.is_overdue)


def _call_text(read: Reading, row: AgreementRow, call: MarginCall) -> str:
    sides = f"{read.called(row.terms.by)} and {read.called(row.terms.other)}"
    amount = _amount(read, row.terms.money, call.amount)
    return f"margin call of {amount} between {sides}; {_late_text(read, _delay_of(call))}"


def _agreement_text(read: Reading, row: AgreementRow) -> str:
    if row.net_payer:
        return f"closed out: {read.called(row.net_payer)} owed {_amount(read, row.terms.money, row.total)} net"
    texts = [_call_text(read, row, call) for call in row.open_calls]
    if row.untold:
        texts.append(untold_text(read, row.terms.publishers, row.untold, row.next_ms))
    return "; ".join(texts) or "no margin is called"


def repo_tasks(read: Reading, item: DueItem, accounts: set[bytes]) -> list[TaskLine]:
    """Return the actions that a scheduled task of a repo, agreement or debt requires of these accounts."""
    return [line for line in _tasks(read, item) if line.account in accounts]


def _tasks(read: Reading, item: DueItem) -> Iterator[TaskLine]:
    books, reference = read.books, item.reference

    def late(
        delay: Delay, sides: tuple[bytes, bytes], what: str, text: str, is_in_force: bool = True
    ) -> Iterator[TaskLine]:
        for account, other in (sides, sides[::-1]):
            otherwise = "close_out_repos" if is_in_force and delay.is_default_of(other) else "wait"
            yield TaskLine(what if account in delay.short else otherwise, reference, account, delay.deadline_ms, text)

    if item.kind is DueKind.REPO:
        row = require_repo(books, reference)
        if row.delay.why:
            cash = row.amount_due(read.block, row.due_day)
            about = f"repo of {_amount(read, row.asset, row.units)} for {_amount(read, row.money, cash)}"
            yield from late(row.delay, (row.seller, row.buyer), "cover_repo", f"{about}: {_repo_text(read, row)}")
    elif item.kind is DueKind.REPO_DEBT:
        debt = books.row(DebtRow, DebtRow.key(reference))
        if debt is not None and debt.delay.why:
            is_in_force = not require_agreement(books, debt.agreement).net_payer
            yield from late(debt.delay, (debt.payer, debt.payee), "cover_repo", _debt_text(read, debt), is_in_force)
    else:
        agreement = require_agreement(books, reference)
        terms = agreement.terms
        for call in agreement.open_calls:
            text = _call_text(read, agreement, call)
            yield from late(_delay_of(call), (terms.by, terms.other), "move_repo_margin", text)
        for publisher in terms.publishers if agreement.untold else ():
            text = untold_text(read, terms.publishers, agreement.untold, item.time_ms)
            # The identifier of an agreement would tell a publisher who its sides are.
            yield TaskLine("publish_price", b"", publisher, item.time_ms, text)
