"""Everything in the market that needs attention, by kind, as far as the reader may know it.

Each kind has a row budget of its own, so a response costs the same in a market of any size, and a flood of one kind
hides no other. A reader who may not read everything gets the business of its own party and its clients, found through
the indexes, and the public kinds.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from functools import partial
from itertools import chain, groupby
from typing import Annotated, Final

from p2pledger.engine.ledger.tables import Table
from p2pledger.market.conditions.corporate_actions import ActionStatus
from p2pledger.market.conditions.markets import MarketRow, Member
from p2pledger.market.conditions.orders import OrderRow
from p2pledger.market.features.contracts.indexes import OPEN_CONTRACTS, WAITING_MARGINS
from p2pledger.market.features.contracts.rows import ContractStatus, require_contract
from p2pledger.market.features.corporate_actions.indexes import WAITING_BONDS
from p2pledger.market.features.corporate_actions.views import unpaid_actions
from p2pledger.market.features.exchange.rows import BookRow
from p2pledger.market.features.governance.rows import PendingRow, ProposalRow
from p2pledger.market.features.netting.cover import Debt, Prices
from p2pledger.market.features.netting.defaults import DefaultRow
from p2pledger.market.features.obligations.rows import Obligation, is_retained
from p2pledger.market.features.obligations.views import owed_by, owed_to
from p2pledger.market.features.payments.indexes import WAITING_PAYMENTS
from p2pledger.market.features.recovery.indexes import GUARDIANS_CHANGES, PENDING_RECOVERIES
from p2pledger.market.features.repo.indexes import LATE_REPOS, REPO_DEBTS, WAITING_AGREEMENTS
from p2pledger.market.features.settlement.indexes import QUEUED, UNPAID_PENALTIES
from p2pledger.market.features.settlement.rows import (
    InstructionRow,
    IsoReason,
    Matched,
    Processing,
    Settlement,
    require_instruction,
)
from p2pledger.market.features.settlement.views.break_pairing import Counterparts
from p2pledger.market.features.settlement.views.breaks import is_second_side
from p2pledger.market.features.settlement.views.firm_sides import further_reference, own_instruction
from p2pledger.market.features.settlement.views.instruction_views import concerns
from p2pledger.market.features.settlement.views.selection import hindered_task_keys
from p2pledger.market.holdings.due import DueItem, DueKind, Parked
from p2pledger.market.holdings.stop import current_stop
from p2pledger.market.index.unsettled import IN_TIME
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.market.trading import BookPhase
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.schema.schemas import within
from p2pledger.primitives.text.dates import DAY_MS
from p2pledger.services.web.network import validators
from p2pledger.services.web.read_context import ReadContext, TooLong
from p2pledger.services.web.resources import Limit, Resource, read

MAX_ROWS: Final = 10_000
"""The maximum number of rows that are read for one kind of item."""
MAX_INSTRUCTION_ROWS: Final = 250_000
"""The maximum number of rows read for each of the two kinds of instruction item, which are searched last.

It can be higher than ``MAX_ROWS`` because few of these rows are decoded.
"""
_HINDRANCES: Final = re.compile(
    "|".join(reason for reason in IsoReason if reason not in IN_TIME).encode()
    + rb"|(?:FUTU|CYCL)(?!\xa0([\x00-\x7f])\1)"
)
"""Matches the encoded row of an instruction that may be blocked, so that other rows need not be decoded.

A row matches if it has a blocking reason code. A row that waits for its settlement time (FUTU or CYCL) matches too,
unless its rule is empty and ``participants`` equals ``affirmed``.
"""
_RECENT_MS: Final = 30 * DAY_MS
"""How long a default is listed after its close-out. Its losses are listed until they are paid."""


@dataclass(frozen=True, slots=True)
class AttentionItem:
    """One object that needs attention.

    ``target`` (market, party, instrument, instruction, order, contract, repo, proposal, validator or book) and ``id``
    name the resource that describes it. ``party`` has to act or has failed, and ``counterparty`` is affected.
    ``amount`` is 0 if there is none. ``since`` is when it began, and ``deadline`` when it falls due.
    """

    target: str
    id: str
    title: str = ""
    party: bytes = b""
    counterparty: bytes = b""
    asset: bytes = b""
    amount: int = 0
    since_ms: int = 0
    deadline_ms: int = 0


@dataclass(frozen=True, slots=True)
class AttentionGroup:
    """The items of one kind. ``severity`` is critical, warning or notice. Unless ``is_complete``, the row budget ended
    the search, and ``count`` is a lower bound."""

    kind: str
    severity: str
    count: int
    is_complete: bool
    items: tuple[AttentionItem, ...]


@dataclass(frozen=True, slots=True)
class Attention:
    """The items that need attention, grouped by kind, the most severe kind first.

    A kind is left out only if it is known to have no items. If ``is_own_only``, the search covered only the public
    kinds and the accounts of the reader and its clients.
    """

    lines: tuple[AttentionGroup, ...]
    is_own_only: bool = False


type _Own = set[bytes] | None
"""The reader's accounts; None if the reader may read everything."""
type _Items = Iterator[AttentionItem]


def _market_stop(context: ReadContext, own: _Own) -> _Items:
    stop = current_stop(context.read.books)
    if stop and (row := context.read.books.row(OrderRow, stop.order)) and row.stands_at(context.time_ms):
        yield AttentionItem(
            "order", stop.order.hex(), counterparty=row.authority, since_ms=stop.began_ms, deadline_ms=stop.until_ms
        )


def _defaults(context: ReadContext, own: _Own) -> _Items:
    for _, row in context.read.books.rows(DefaultRow):
        is_recent = not row.ended.time_ms or context.time_ms - row.ended.time_ms < _RECENT_MS
        if is_recent and context.visible("losses_page", row.market, row.account, b"") is not None:
            yield AttentionItem("market", row.market, row.market, row.account, since_ms=row.declared.time_ms)


def _losses(context: ReadContext, own: _Own) -> _Items:
    books = context.read.books
    for _, market in books.rows(MarketRow):
        for member, _ in groupby(key[17:49] for key, _ in books.rows(Debt, Debt.prefix(market.id))):
            found = context.visible("losses", market.name, member)
            if found is not None and (loss := sum(line.loss for line in found.lines)):
                yield AttentionItem(
                    "market", market.name, market.name, member, b"", market.money, loss, found.declared_ms
                )


def _quarantines(context: ReadContext, own: _Own) -> _Items:
    for line in context.view("money_supply").lines:
        if line.is_quarantined:
            yield _instrument(line.asset, context.asset(line.asset).issuer)


def _breaks(context: ReadContext, own: _Own) -> _Items:
    for line in context.view("breaks", b"", False).lines:
        name, difference = asset_text(line.asset), abs(line.held - line.stated)
        yield AttentionItem("instrument", name, name, asset=line.asset, amount=difference)


def _instrument(asset: bytes, party: bytes, money: bytes = b"", amount: int = 0, since_ms: int = 0) -> AttentionItem:
    return AttentionItem("instrument", asset_text(asset), asset_text(asset), party, b"", money, amount, since_ms)


def _unfunded_actions(context: ReadContext, own: _Own) -> _Items:
    for _, row in unpaid_actions(context.read):
        if row.status is ActionStatus.RECORDED and row.missing and row.pay_ms <= context.time_ms:
            yield _instrument(row.terms.asset, row.terms.by, row.terms.money, row.missing, row.pay_ms)


def _obligations(context: ReadContext, own: _Own) -> _Items:
    books = context.read.books
    rows: Iterable[Obligation] = (row for _, row in books.rows(Obligation))
    if own is not None:
        claims = (row for _, _, row in owed_to(books, own) if row.debtor not in own)
        rows = chain((row for _, _, row in owed_by(books, own)), claims)
    for row in rows:
        if not is_retained(books, row):
            desk = row.debtor if context.scope.may_read(row.debtor) else row.creditor
            yield AttentionItem("party", desk.hex(), "", row.debtor, row.creditor, row.asset, row.amount, row.since_ms)


def _penalties(context: ReadContext, own: _Own) -> _Items:
    for key, row in context.read.indexed(UNPAID_PENALTIES, own):
        yield AttentionItem(
            "instruction", key[1:33].hex(), "", row.debtor, row.creditor, row.money, row.amount - row.paid
        )


def _unsettled_instructions(context: ReadContext, own: _Own, *, is_failing: bool) -> _Items:
    """Yield the failing instructions if ``is_failing``, and otherwise the unmatched and blocked ones.

    Unmatched and failed instructions are recognised by the kind of their scheduled task, and are read first. Those
    that await their first settlement attempt come next, because some may be on hold. They are many at a height without
    a list of hindered trades, so they are decoded only if their bytes match ``_HINDRANCES``.
    """
    read, counterparts = context.read, Counterparts(context.read)
    keys = hindered_task_keys(read, own or ()) if own is None or own else ()
    tasks = ((key[8], key[9:]) for key in keys)

    def candidates() -> Iterator[bytes]:
        waiting = []
        for kind, identifier in tasks:
            if kind == DueKind.SETTLE:
                waiting.append(identifier)
            elif kind in QUEUED:
                yield identifier
        for identifier in () if is_failing else waiting:
            if _HINDRANCES.search(read.version.get(Table.INSTRUCTIONS, identifier) or b""):
                yield identifier

    for identifier in candidates():
        row = read.books.row(InstructionRow, identifier)
        if row is None or not row.is_open or not row.is_principal:
            continue
        is_unmatched = row.processing is Processing.ACCEPTED and row.matched is Matched.UNMATCHED
        has_failed = row.settlement is Settlement.FAILING
        is_blocked = row.reason not in IN_TIME or (row.matched is Matched.MATCHED and row.affirmed < row.participants)
        is_wanted = has_failed if is_failing else not has_failed and (is_unmatched or is_blocked)
        if is_wanted and concerns(read, identifier, row):
            if is_second_side(read, counterparts, identifier, row, own or ()):
                continue
            deadline_ms, sides, title = row.expires_ms, (row.by, row.counterparty), row.name
            if own:  # The reader knows it by its own reference.
                identifier = own_instruction(read.books, identifier, own)
                side = require_instruction(read.books, identifier)
                title = further_reference(read.books, identifier, own, side.reference) or side.name
            yield AttentionItem("instruction", identifier.hex(), title, *sides, deadline_ms=deadline_ms)


def _recoveries(context: ReadContext, own: _Own) -> _Items:
    """Yield pending changes of keys or guardians, so that an owner can cancel one before its time lock ends."""
    recoveries = ((key[1:33], row.effective_ms) for key, row in context.read.indexed(PENDING_RECOVERIES, own))
    changes = ((key[1:33], row.effective_ms) for key, row in context.read.indexed(GUARDIANS_CHANGES, own))
    for account, effective_ms in chain(recoveries, changes):
        desk = min(own) if own and account not in own else account
        yield AttentionItem("party", desk.hex(), "", account, deadline_ms=effective_ms)


def _margin_calls(context: ReadContext, own: _Own) -> _Items:
    read, may_read = context.read, context.scope.may_read_any
    for _, row in read.indexed(WAITING_AGREEMENTS, own):
        terms = row.terms
        if row.called and may_read((terms.by, terms.other)):
            sides = (terms.by, terms.other) if terms.by in row.call.short else (terms.other, terms.by)
            yield AttentionItem("repo", terms.id.hex(), "", *sides, terms.money, row.total, 0, row.call.deadline_ms)
    for key, margin in read.indexed(WAITING_MARGINS, own):
        contract = require_contract(read.books, key[1:33])
        for call in margin.call if may_read((contract.terms.by, contract.terms.other)) else ():
            sides = call.payer, contract.other(call.payer)
            yield AttentionItem("contract", key[1:33].hex(), "", *sides, call.asset, call.total)
    for _, market in read.books.rows(MarketRow):
        prices = Prices(read.books, market, context.time_ms, read.block.rules_version)
        for key, member in read.books.rows(Member, Member.prefix(market.id)):
            account = key[17:49]
            if member.cap and may_read((account,)) and (missing := member.cap - prices.cover_value(account)) > 0:
                yield AttentionItem("market", market.name, market.name, account, b"", market.money, missing)


def _late_repos(context: ReadContext, own: _Own) -> _Items:
    for _, row in context.read.indexed(LATE_REPOS, own):
        sides = (row.buyer, row.seller) if row.delay.short == (row.buyer,) else (row.seller, row.buyer)
        yield AttentionItem("repo", row.id.hex(), "", *sides, deadline_ms=row.delay.deadline_ms)
    for _, debt in context.read.indexed(REPO_DEBTS, own):
        if debt.delay.why:
            owed = debt.payer, debt.payee, debt.money, debt.total
            yield AttentionItem("repo", debt.agreement.hex(), "", *owed, deadline_ms=debt.delay.deadline_ms)


def _late_contracts(context: ReadContext, own: _Own) -> _Items:
    for key, row in context.read.indexed(OPEN_CONTRACTS, own):
        if row.status is not ContractStatus.RUNNING and context.scope.may_read_any((row.terms.by, row.terms.other)):
            owed = [(each.payer, row.other(each.payer), each.asset, each.total) for each in row.owed]
            yield AttentionItem(
                "contract", key[1:33].hex(), "", *(owed or [(row.terms.by, row.terms.other, b"", 0)])[0]
            )


def _waiting_bonds(context: ReadContext, own: _Own) -> _Items:
    for key, row in context.read.indexed(WAITING_BONDS, own):
        yield _instrument(key[1:17], row.terms.by)


def _queued_payments(context: ReadContext, own: _Own) -> _Items:
    for _, row in context.read.indexed(WAITING_PAYMENTS, own):
        sides = row.payer, row.payee
        if context.scope.may_read_any(sides, row.source_asset):
            desk = row.payer if context.scope.may_read(row.payer) else min(own or sides)
            yield AttentionItem(
                "party", desk.hex(), "", *sides, row.source_asset, row.amount, row.entry_ms, row.expires_ms
            )


def _parked_tasks(context: ReadContext, own: _Own) -> _Items:
    for key, row in context.read.books.rows(Parked):
        parties = [each for each in row.parties if context.scope.may_read(each)]
        if own is None or parties:
            party, title = parties[0] if parties else b"", DueItem.of(key[1 : 1 + Table.DUE.key_width]).kind.name
            yield AttentionItem("party", party.hex(), title.lower().replace("_", " "), party, since_ms=row.time_ms)


def _halted_books(context: ReadContext, own: _Own) -> _Items:
    for key, row in context.read.books.rows(BookRow):
        if row.is_halted and row.phase is not BookPhase.DELISTED:
            title = f"{row.symbol}: {row.halt_reason}" if row.halt_reason else row.symbol
            yield AttentionItem("book", key[1:33].hex(), title, row.venue, asset=row.security)


def _orders(context: ReadContext, own: _Own) -> _Items:
    after = b""
    while True:
        page = context.view("order_records", after)
        for record in page.lines:
            line = record.line
            if not record.ended_ms:
                about = line.party or line.account, line.authority, line.asset, line.quantity
                yield AttentionItem("order", line.id.hex(), "", *about, record.entered_ms, line.expires_ms)
        if not (after := page.next):
            return


def _proposals(context: ReadContext, own: _Own) -> _Items:
    for key, _ in context.read.books.rows(PendingRow):
        if (row := context.read.books.row(ProposalRow, ProposalRow.key(key[33:41]))) is not None:
            line = row.line
            yield AttentionItem(
                "proposal", str(line.number), line.title, deadline_ms=line.unlocked_ms or line.deadline_ms
            )


def _byzantine_validators(context: ReadContext, own: _Own) -> _Items:
    found = validators(context)
    current = [each for each in found.sets if each.epoch <= found.epoch][-1:]
    return (
        AttentionItem("validator", seat.name, seat.name) for each in current for seat in each.seats if seat.is_guilty
    )


KINDS: Final[Mapping[str, tuple[str, Callable[[ReadContext, _Own], _Items]]]] = {
    "market_stop": ("critical", _market_stop),
    "default": ("critical", _defaults),
    "loss": ("critical", _losses),
    "quarantine": ("critical", _quarantines),
    "byzantine_validator": ("critical", _byzantine_validators),
    "break": ("critical", _breaks),
    "parked_task": ("critical", _parked_tasks),
    "unfunded_action": ("critical", _unfunded_actions),
    "obligation": ("critical", _obligations),
    "late_repo": ("critical", _late_repos),
    "late_contract": ("critical", _late_contracts),
    "failing_instruction": ("critical", partial(_unsettled_instructions, is_failing=True)),
    "halted_book": ("warning", _halted_books),
    "recovery": ("warning", _recoveries),
    "margin_call": ("warning", _margin_calls),
    "penalty": ("warning", _penalties),
    "queued_payment": ("warning", _queued_payments),
    "waiting_bond": ("warning", _waiting_bonds),
    "blocked_instruction": ("warning", partial(_unsettled_instructions, is_failing=False)),
    "order": ("warning", _orders),
    "proposal": ("notice", _proposals),
}


def attention(context: ReadContext, kind: Annotated[str, within(0, 32)] = "", limit: Limit = 3) -> Attention:
    """Everything that needs attention, or one ``kind``: the count and the first ``limit`` items of each kind."""
    if kind and kind not in KINDS:
        raise InvalidInput(f"there is no kind {kind!r}", hint=f"The kinds are {', '.join(KINDS)}", code="bad_field")
    (own, has_all_accounts), groups = context.own_accounts(), []
    budgets = {name: MAX_INSTRUCTION_ROWS if name.endswith("_instruction") else MAX_ROWS for name in KINDS}
    for name in [kind] if kind else sorted(KINDS, key=budgets.__getitem__):
        severity, find = KINDS[name]
        items: list[AttentionItem] = []
        is_complete = False
        with suppress(TooLong):
            for item in find(context.limited(budgets[name]), own):
                items.append(item)
            is_complete = has_all_accounts
        if items or not is_complete:
            groups.append(AttentionGroup(name, severity, len(items), is_complete, tuple(items[:limit])))
    return Attention(tuple(sorted(groups, key=lambda group: list(KINDS).index(group.kind))), own is not None)


RESOURCES: Final[tuple[Resource, ...]] = (read("/attention", attention, "Market"),)
