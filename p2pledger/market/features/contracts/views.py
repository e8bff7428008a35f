"""Views of a party's contracts: their terms, progress and outstanding actions."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice
from typing import NamedTuple

from p2pledger.market.conditions.valuation import lapse_of
from p2pledger.market.contracts.moments import day_of
from p2pledger.market.contracts.observed import UnnamedValue
from p2pledger.market.contracts.running import State
from p2pledger.market.contracts.terms import Terms
from p2pledger.market.features.contracts.indexes import open_contracts
from p2pledger.market.features.contracts.rows import (
    ContractRow,
    ContractStatus,
    MarginRow,
    pledges_of,
)
from p2pledger.market.features.contracts.terms import calendar_of, end_of, fixing_source
from p2pledger.market.reading.access import PAGE, NoView, Reading
from p2pledger.market.reading.budget import cursor_of, page_of
from p2pledger.primitives.codec import Fields, encode
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.responses.contract_texts import ContractTexts
from p2pledger.primitives.responses.pages import ContractsPage
from p2pledger.primitives.responses.views import ContractLine, Contracts, UnitsLine
from p2pledger.primitives.text.amounts import amount_text
from p2pledger.primitives.text.dates import day_text, time_text


def contracts(read: Reading, fields: Fields) -> Contracts:
    """The first 1,000 open contracts of a party, each with the rules version and progress that a projection needs."""
    accounts = read.accounts_for("the contracts of", fields.binary("party", 32))
    return Contracts(tuple(accounts), tuple(islice(_lines_after(read, accounts, b""), PAGE)))


def contracts_page(read: Reading, fields: Fields) -> ContractsPage:
    """A page of the open contracts of a party, the next to be due first, with their rules version and progress."""
    accounts, after = read.accounts_for("the contracts of", fields.binary("party", 32)), cursor_of(fields)
    page = page_of(_lines_after(read, accounts, after), lambda line: _position(line.next_ms, line.contract), after)
    return ContractsPage(tuple(accounts), *page)


def _position(next_ms: int, identifier: bytes) -> bytes:
    return next_ms.to_bytes(8, "big") + identifier


def _lines_after(read: Reading, accounts: list[bytes], after: bytes) -> Iterator[ContractLine]:
    rows = {_position(row.next_ms, identifier): row for identifier, row in open_contracts(read, accounts)}
    return (_line(read, position[8:], rows[position]) for position in sorted(rows) if position > after)


def contract(read: Reading, fields: Fields) -> Contracts:
    """One contract, with the rules version and the progress that a projection needs."""
    row = _require_readable(read, fields)
    return Contracts((), (_line(read, row.terms.id, row),))


def contract_texts(read: Reading, fields: Fields) -> ContractTexts:
    """The signed operations of one contract, with the hashes of its legal texts."""
    row = _require_readable(read, fields)
    margin = encode(row.margin_with_text[0].values()) if row.margin_with_text else b""
    return ContractTexts(encode(row.terms.values()), margin)


def _require_readable(read: Reading, fields: Fields) -> ContractRow:
    identifier = fields.binary("contract", 32)
    row = _row(read, identifier)
    if row is None:
        raise NoView("unknown_contract", "there is no such contract")
    if not read.scope.may_read_any((row.terms.by, row.terms.other)):
        raise read.scope.refusal(f"contract {row.terms.id.hex()[:8]}")
    return row


def _row(read: Reading, identifier: bytes) -> ContractRow | None:
    return read.books.row(ContractRow, ContractRow.key(identifier))


def _line(read: Reading, identifier: bytes, row: ContractRow) -> ContractLine:
    agreed = row.terms
    return ContractLine(
        identifier,
        agreed.by,
        agreed.other,
        agreed.terms,
        agreed.publishers,
        row.state,
        row.exercised,
        row.status.name.lower(),
        row.next_ms,
        tuple([UnitsLine(each.payer, each.asset, read.decimals(each.asset), each.amount) for each in row.owed]),
        tuple(
            [
                UnitsLine(account, asset, read.decimals(asset), amount)
                for account, asset, amount in pledges_of(read.books, identifier)
                if amount
            ]
        ),
        _next(read, row),
        row.rules_version,
        row.known_progress(read.books, read.block),
    )


def _next(read: Reading, row: ContractRow) -> str:
    if row.ended_ms:
        return ""
    is_running = row.status is ContractStatus.RUNNING
    own = f"the next event is at {time_text(row.next_ms)}" if is_running else needed_by(read, row)[1]
    margin = read.books.row(MarginRow, MarginRow.key(row.terms.id))
    return own if margin is None else f"{own}; {margin_needs(read, row, margin)[1]}"


def untold_text(read: Reading, publishers: tuple[bytes, ...], what: str, next_ms: int) -> str:
    """Return a sentence that says who must publish a missing value."""
    names = " or ".join(map(read.called, publishers))
    return f"{names} has to publish {what}; the ledger tries again at {time_text(next_ms)}"


def _blocked(row: ContractRow, why: str) -> tuple[set[bytes], str]:
    text = f"the close-out waits until the creditor can receive the collateral, or releases it ({why})"
    return {row.terms.by, row.terms.other}, text


def margin_needs(read: Reading, row: ContractRow, margin: MarginRow) -> tuple[set[bytes], str]:
    """Return the accounts that a margin agreement waits for, and a description of the action needed."""
    steps = list(margin_steps(read, row, margin))
    text = "; ".join(each.text for each in steps) or f"margin is valued at {time_text(margin.next_ms)}"
    return {account for each in steps for account in each.accounts}, text


class MarginStep(NamedTuple):
    operation: str
    accounts: set[bytes]
    text: str
    due_ms: int


def margin_steps(read: Reading, row: ContractRow, margin: MarginRow) -> Iterator[MarginStep]:
    """Yield the actions that a margin agreement waits for: a missing price, and each margin call."""
    if margin.untold:
        text = untold_text(read, row.terms.publishers, margin.untold, margin.next_ms)
        yield MarginStep("publish_value", set(row.terms.publishers), text, margin.next_ms)
    if margin.blocked:
        yield MarginStep("release_collateral", *_blocked(row, margin.blocked), margin.next_ms)
        return
    calls = [(x.debtor, x.amount, f"at {time_text(x.deadline_ms)}", x.deadline_ms) for x in margin.calls]
    if not calls and not margin.untold:  # A call from before rules version 9 has only a day.
        calls = [(x.payer, x.total, f"on {day_text(margin.default_day)}", margin.next_ms) for x in margin.call]
    money = margin.terms.money
    for debtor, amount, when, due_ms in calls:
        missing = f"{amount_text(amount, read.decimals(money))} {read.labels.asset(money)}"
        text = f"margin call: {read.called(debtor)} has to cover {missing} more, or defaults {when}"
        yield MarginStep("secure_contract", {debtor}, text, due_ms)


def needed_by(read: Reading, row: ContractRow) -> tuple[set[bytes], str]:
    """Return the accounts that a contract waits for, and a description of the action needed."""
    return next_step(read, row)[1:]


def next_step(read: Reading, row: ContractRow) -> tuple[str, set[bytes], str]:
    """Return the operation that a stalled contract waits for, the accounts that can send it, and a description."""
    again, publishers = f"the ledger tries again at {time_text(row.next_ms)}", row.terms.publishers
    if row.blocked and row.status is ContractStatus.UNTOLD:
        return "publish_value", set(publishers), untold_text(read, publishers, row.blocked, row.next_ms)
    if row.blocked:
        return "release_collateral", *_blocked(row, row.blocked)
    operation = "transfer" if row.status is ContractStatus.LATE else "publish_value"
    if row.owed:
        owed = "; ".join(
            f"{read.called(each.payer)} has to pay {amount_text(each.total, read.decimals(each.asset))} "
            f"{read.labels.asset(each.asset)}"
            for each in row.owed
        )
        if any(lapse_of(read.books, read.block, each.asset) for each in row.owed):
            owed += "; the lapsed rights are valued when the depository publishes their last price"
        late = {each.account for each in row.clocks if not each.is_stopped}
        return operation, late or {each.payer for each in row.owed}, f"{owed}; {again}{_deadlines(read, row)}"
    try:
        contract = row.contract(read.books, read.block)
        contract.observing(fixing_source(contract)).step(State.decode(row.state))
    except UnnamedValue as error:
        text = f"{error.what} from the terms, so no payment can be calculated; both sides have to end the contract"
        return "end_contract", {row.terms.by, row.terms.other}, text
    except InvalidInput as error:
        return operation, set(publishers), untold_text(read, publishers, error.what, row.next_ms)
    return operation, set(), again


def _deadlines(read: Reading, row: ContractRow) -> str:
    """Describe when each late side's deadlines expire, assuming that it stays at fault."""
    terms = Terms.decode(row.terms.terms)
    last_day = day_of(end_of(end_of(row.owed_at, terms.gracePeriod), terms.delinquencyPeriod))
    end_ms = calendar_of(read.books, terms).time_ms(last_day, 0)
    return "".join(
        f"; the deadline of {read.called(each.account)} is {time_text(row.tried_ms + max(0, end_ms - each.time_ms))}"
        for each in row.clocks
        if not each.is_stopped
    )
