"""Tasks: what waits for a party."""

from __future__ import annotations

from collections.abc import Iterator

from p2pledger.ledger import queries
from p2pledger.ledger.market.conditions.corporate_actions import ActionStatus
from p2pledger.ledger.market.conditions.money import Money
from p2pledger.ledger.market.features.contracts.execution import ContractStatus, MarginRow, require_contract
from p2pledger.ledger.market.features.contracts.views import margin_needs, needed_by, untold_text
from p2pledger.ledger.market.features.corporate_actions.bonds import BondRow
from p2pledger.ledger.market.features.corporate_actions.views import lacking, missing_text, unpaid_actions
from p2pledger.ledger.market.features.drafts.views import draft_tasks
from p2pledger.ledger.market.features.escrow.rules import EscrowRow
from p2pledger.ledger.market.features.governance.views import vote_tasks
from p2pledger.ledger.market.features.instruments.views import break_text, breaks_of
from p2pledger.ledger.market.features.netting.views import is_funded_net, netting_tasks
from p2pledger.ledger.market.features.payments.rules import Payment, PaymentStatus, queue_of
from p2pledger.ledger.market.features.recovery.views import recovery_tasks
from p2pledger.ledger.market.features.repo.views import repo_tasks
from p2pledger.ledger.market.features.settlement.closures import foreseen
from p2pledger.ledger.market.features.settlement.credit.views import limit_tasks
from p2pledger.ledger.market.features.settlement.fails.views import buy_in_tasks, debt_tasks, price_tasks
from p2pledger.ledger.market.features.settlement.market_claims import amount_due, claims_end_ms, claims_of
from p2pledger.ledger.market.features.settlement.reasons import Standing, moved_text
from p2pledger.ledger.market.features.settlement.rows import InstructionRow, IsoReason, Matched, participants_of
from p2pledger.ledger.market.holdings.due import DueItem, DueKind
from p2pledger.ledger.market.overview.shortages import lacks_text, needed_free, short_line
from p2pledger.ledger.market.reading.access import Reading
from p2pledger.ledger.tables import Table, register_of
from p2pledger.primitives.codec import U64_MAX, Fields
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.responses.views import TaskLine, Tasks
from p2pledger.primitives.text.amounts import amount_text
from p2pledger.primitives.text.dates import DAY_MS, day_text

__all__ = ["tasks"]


def tasks(read: Reading, fields: Fields) -> Tasks:
    """What waits for a party. Whatever is open has an item in the queue of due work: that is where this looks.

    Breaks have none: nothing happens to them by itself.
    """
    party = fields.binary("party", 32)
    accounts = set(read.accounts_for("the tasks of", party))
    # What of each holding the instructions that are due before leave for the next one.
    left: dict[tuple[bytes, bytes], int] = {}
    lines: list[TaskLine] = []
    assessments: list[DueItem] = []
    for key, _ in queries.rows(read.version, Table.DUE):
        item = DueItem.of(key)
        if item.kind in (DueKind.SETTLE, DueKind.RECYCLE, DueKind.INSTRUCTION_EXPIRY):
            lines += _instruction_tasks(read, item.reference, accounts, left)
        elif item.kind is DueKind.ASSESS_PENALTIES:
            assessments.append(item)
        elif item.kind is DueKind.ESCROW_EXPIRY:
            lines += _escrow_tasks(read, item.reference, accounts)
        elif item.kind is DueKind.CONTRACT:
            lines += _contract_tasks(read, item.reference, accounts)
        elif item.kind is DueKind.MARGIN:
            lines += _margin_tasks(read, item.reference, accounts)
        elif item.kind in (DueKind.REPO, DueKind.REPO_MARGIN, DueKind.REPO_DEBT):
            lines += repo_tasks(read, item, accounts)
        elif item.kind in (DueKind.RECOVERY, DueKind.GUARDIANS):
            lines += recovery_tasks(read, item, accounts)
        elif item.kind is DueKind.BOND:
            lines += _bond_tasks(read, item.reference[:16], accounts)
        elif item.kind is DueKind.PAYMENT_RETRY:
            lines += _payment_tasks(read, item.reference, accounts)
        elif item.kind is DueKind.PAY_CLAIMS:
            lines += _claim_tasks(read, item, accounts)
    lines += netting_tasks(read, accounts)
    lines += draft_tasks(read, accounts)
    lines += limit_tasks(read, accounts)
    lines += _funding_tasks(read, accounts)
    lines += price_tasks(read, assessments, accounts)
    lines += debt_tasks(read, accounts)
    lines += vote_tasks(read, accounts)
    lines += _break_tasks(read, accounts)
    lines.sort(key=lambda line: (line.deadline_ms or U64_MAX, line.reference, line.what, line.account))
    return Tasks(party, read.name(party), read.place.time_ms, tuple(lines))


def _instruction_tasks(
    read: Reading, identifier: bytes, accounts: set[bytes], left: dict[tuple[bytes, bytes], int]
) -> Iterator[TaskLine]:
    books = read.books
    row = books.row(InstructionRow, identifier)
    if row is None or not row.is_open:
        return
    row = foreseen(books, row)
    about = f"instruction {row.reference or identifier.hex()[:8]}"
    if row.by not in accounts:
        about += f" of {read.called(row.by)}"
    if row.moved and row.matched is Matched.MATCHED:
        what = f"{about} {moved_text(row)}{'; there is nothing to do' if row.is_locked else ''}"
        for account, _ in participants_of(books, identifier):
            if account in accounts:
                yield TaskLine("wait", identifier, account, row.due_ms, what)
    if row.is_locked:
        return
    deadline_ms = row.expires_ms or row.due_ms
    if row.legs_there < row.leg_count:
        missing = f"{row.leg_count - row.legs_there} of {row.leg_count} legs"
        if row.by in accounts:
            yield TaskLine("add_legs", identifier, row.by, deadline_ms, f"{about} lacks {missing}")
        return
    yield from buy_in_tasks(read, identifier, row, about, accounts)
    takes_part = False
    for account, said in participants_of(books, identifier):
        if account not in accounts:
            continue
        takes_part = True
        if not said.affirmed:
            what = f"{about} waits to be affirmed{_difference(read, identifier, row, account)}"
            yield TaskLine("affirm", identifier, account, deadline_ms, what)
        if said.held:
            yield TaskLine("set_hold", identifier, account, deadline_ms, f"{about} is held back by you")
        if row.cancels and not said.cancels and row.matched is Matched.MATCHED:
            yield TaskLine("cancel", identifier, account, deadline_ms, f"{about} is asked to be cancelled")
    if takes_part and row.matched is Matched.MATCHED and not is_funded_net(read, row):
        yield from _cover_tasks(read, identifier, row, about, accounts, left)


def _difference(read: Reading, identifier: bytes, row: InstructionRow, account: bytes) -> str:
    """How an instruction differs from the one that its counterparty has made himself, if he has made any."""
    if account != row.counterparty or row.matched is Matched.MATCHED:
        return ""
    standing = Standing(read, identifier, row)
    return "" if standing.code(row.by) == IsoReason.CMIS else f"; compared with yours, {standing.sentence}"


def _cover_tasks(
    read: Reading,
    identifier: bytes,
    row: InstructionRow,
    about: str,
    accounts: set[bytes],
    left: dict[tuple[bytes, bytes], int],
) -> Iterator[TaskLine]:
    """What has to come in before the instruction is tried next. Nothing is reserved for it yet, so what others take
    that are due before it is gone; what they may bring is not counted on."""
    for (giver, asset), needed in needed_free(read, identifier, row).items():
        if giver not in accounts:
            continue
        free = left.setdefault((giver, asset), read.books.holding(asset, giver).free)
        if free >= needed:
            left[giver, asset] = free - needed
            continue
        lacks = lacks_text(short_line(read, giver, asset, needed, free))
        last = f"; it is cancelled unless it settles by {day_text(row.expires_ms // DAY_MS)}"
        yield TaskLine("cover", identifier, giver, row.due_ms, f"{lacks} for {about}{last}")


def _escrow_tasks(read: Reading, identifier: bytes, accounts: set[bytes]) -> Iterator[TaskLine]:
    row = read.books.row(EscrowRow, identifier)
    if row is None:
        return
    for account in sorted(accounts):
        if account in row.signers or account == row.beneficiary:
            what = f"escrow {identifier.hex()[:8]} can be fulfilled, when its conditions are met"
            yield TaskLine("fulfil_escrow", identifier, account, row.expires_ms, what)


def _payment_tasks(read: Reading, identifier: bytes, accounts: set[bytes]) -> Iterator[TaskLine]:
    books = read.books
    row = books.row(Payment, identifier)
    if row is None or row.status is not PaymentStatus.WAITING:
        return
    bank = books.asset(row.source_asset)
    concerned = sorted(accounts & ({row.payer} if bank is None else {row.payer, bank.issuer}))
    if not concerned:
        return
    what = f"payment {identifier.hex()[:8]} waits for reserves of the payer's bank"
    money = books.row(Money, row.source_asset)
    if money is not None:
        needed = 0
        for waiting, amount in queue_of(books, row.source_asset):
            needed += amount
            if waiting == identifier:
                break
        free = books.holding(money.reserve_asset, money.reserve_account).free
        if free < needed and read.scope.may_read(money.reserve_account, money.reserve_asset):
            what += f": {lacks_text(short_line(read, money.reserve_account, money.reserve_asset, needed, free))}"
            what += " for it and those before it" if needed > row.amount else ""
    for account in concerned:
        yield TaskLine("release_payment", identifier, account, row.expires_ms, what)


def _claim_tasks(read: Reading, item: DueItem, accounts: set[bytes]) -> Iterator[TaskLine]:
    """Income that came to the wrong side of a trade, and that this cannot pass on."""
    for identifier, action, claim in claims_of(read.books, item.reference):
        account, terms = claim.debtor, action.terms
        if account not in accounts or action.status is not ActionStatus.PAID:
            continue
        units = f"{amount_text(claim.units, read.decimals(terms.asset))} {asset_text(terms.asset)}"
        about = f"the {terms.kind.name.lower()} of {units}, which belongs to {read.called(claim.creditor)}"
        until = f"it is tried until {day_text(claims_end_ms(read.books, action) // DAY_MS)}"
        amount, free = amount_due(read.books, identifier, action, claim), read.books.holding(terms.money, account).free
        if amount is None:
            yield TaskLine("wait", item.reference, account, item.time_ms, f"{about}, has not come to you; {until}")
        elif free < amount:
            lacks = lacks_text(short_line(read, account, terms.money, amount, free))
            yield TaskLine("cover", item.reference, account, item.time_ms, f"{lacks} for {about}; {until}")
        else:
            yield TaskLine("wait", item.reference, account, item.time_ms, f"{about}, is passed on by itself; {until}")


def _funding_tasks(read: Reading, accounts: set[bytes]) -> Iterator[TaskLine]:
    for identifier, row in unpaid_actions(read):
        if row.terms.by in accounts and lacking(read, row):
            what = f"{row.terms.kind.name.lower()} of {asset_text(row.terms.asset)}: {missing_text(read, row)}"
            yield TaskLine("fund_action", identifier, row.terms.by, row.pay_ms, what)


def _contract_tasks(read: Reading, identifier: bytes, accounts: set[bytes]) -> Iterator[TaskLine]:
    row = require_contract(read.books, identifier)
    if row.status is ContractStatus.RUNNING:
        return
    needed, what = needed_by(read, row)
    operation = "transfer" if row.status is ContractStatus.LATE else "publish_value"
    for account in needed & accounts:
        yield TaskLine(operation, identifier, account, row.next_ms, what)


def _margin_tasks(read: Reading, identifier: bytes, accounts: set[bytes]) -> Iterator[TaskLine]:
    margin = read.books.row(MarginRow, MarginRow.key(identifier))
    if margin is not None:
        needed, what = margin_needs(read, require_contract(read.books, identifier), margin)
        operation = "publish_value" if margin.untold else "secure_contract"
        for account in needed & accounts:
            yield TaskLine(operation, identifier, account, margin.next_ms, what)


def _bond_tasks(read: Reading, asset: bytes, accounts: set[bytes]) -> Iterator[TaskLine]:
    row = read.books.row(BondRow, BondRow.key(asset))
    if row is not None and row.untold:
        what = f"interest of {asset_text(asset)}: {untold_text(read, row.terms.publishers, row.untold, row.next_ms)}"
        for account in accounts & {row.terms.by, *row.terms.publishers}:
            operation = "publish_value" if account in row.terms.publishers else "wait"
            yield TaskLine(operation, asset, account, row.next_ms, what)


def _break_tasks(read: Reading, accounts: set[bytes]) -> Iterator[TaskLine]:
    """Breaks are for the depository of the mirror's register to explain. Others need not wait for the statements."""
    kept = {code: row.depository for code, row in queries.registers(read.version) if row.depository in accounts}
    if not kept:
        return
    for asset, _ in queries.rows(read.version, Table.ASSETS):
        if register_of(asset) in kept:
            for line in breaks_of(read, asset):
                if line.is_open:
                    yield TaskLine("reconcile", asset, kept[register_of(asset)], 0, break_text(line))
