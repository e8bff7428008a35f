"""A trade as a settlement instruction, and the search for it on the ledger.

The seller instructs with a salt that follows from the reference, so the ledger refuses the reference a second time. A
row whose seller was edited would have another identifier; the search by reference finds its first version.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from contextlib import AsyncExitStack
from functools import partial
from itertools import accumulate, product
from typing import Final, NamedTuple

from p2pledger.client.api.client import Client, RequestFailed
from p2pledger.client.api.queries import Questions
from p2pledger.client.api.retired import NO_ANSWER, history_of, retirement_of
from p2pledger.market.features.netting.novation import NOVATED, side_id
from p2pledger.market.features.settlement.fails.rules import ALLOCATED
from p2pledger.market.features.settlement.rows import InstructionRow
from p2pledger.primitives.market.fails import part_id
from p2pledger.primitives.market.instructions import Instruct, Leg, Origin
from p2pledger.primitives.names import asset_text, object_id
from p2pledger.primitives.responses.views import InstructionList, InstructionStatement
from p2pledger.primitives.text.dates import DAY_MS, day_text
from p2pledger.primitives.text.typed_text import narrow
from p2pledger.services.importing.market import Market, Position
from p2pledger.services.importing.sending import salt_of
from p2pledger.services.importing.staging import Changes, Progress, Row, Staging, State

SETTLED: Final = "settled"
PENDING: Final = "pending"
CANCELLED: Final = "cancelled"
RETIRED: Final = "retired"
"""Only its identifier is left, so its terms cannot be compared. It is taken to have settled."""
_NOT_THERE: Final = ("unknown_instruction", "not_entitled", "retired", "pruned")
_PAGE: Final = 1_000
_LOOKUPS_A_PAGE: Final = 10
"""A page of the table costs about as much as looking up so many trades."""


def reference_salt(reference: str) -> bytes:
    """References that differ only in letter case, width or leading zeros are one: spreadsheets change these."""
    return salt_of("trade", re.sub(r"^0+(?=\d+$)", "", narrow(reference).casefold()))


class Trade(NamedTuple):
    """A checked row. ``amount`` is 0 for a delivery free of payment."""

    salt: bytes
    reference: str
    trade_day: int
    settle_day: int
    seller: bytes
    buyer: bytes
    asset: bytes
    quantity: int
    money: bytes
    amount: int
    calendar: str

    @property
    def id(self) -> bytes:
        return object_id(Instruct.code, self.seller, self.salt)

    def instruct(self) -> Instruct:
        legs = (Leg(self.seller, self.buyer, self.asset, self.quantity),) + (
            (Leg(self.buyer, self.seller, self.money, self.amount),) if self.amount else ()
        )
        terms = (self.reference, self.trade_day, self.settle_day, self.calendar)
        return Instruct(self.seller, self.salt, Origin.PARTY, self.buyer, *terms, 0, len(legs), legs)

    def changes(self) -> Iterator[tuple[Position, int]]:
        """Yield the changes of holdings when it settles."""
        yield (self.seller, self.asset), -self.quantity
        yield (self.buyer, self.asset), self.quantity
        if self.amount:
            yield (self.buyer, self.money), -self.amount
            yield (self.seller, self.money), self.amount


class Search:
    """Marks the trades that the ledger has as present, with their status, and notes those that have changed."""

    def __init__(self, market: Market, staging: Staging, progress: Progress) -> None:
        self._market, self._staging, self._progress = market, staging, progress
        self._own = set(market.own)
        self.blind_day = -1
        """Trades that settled up to this day may have retired, and no index can show their references."""
        self._retired_day = -1
        """The last UTC day on which a retired trade can have ended. Elsewhere it may have been the next day."""

    async def all(self) -> None:
        counts = self._staging.counts("trades")
        total = counts[State.NEW] + counts[State.PRESENT]
        if not total:
            return
        is_scanned = self._market.reads_all and await self._scan(1 + total // _LOOKUPS_A_PAGE)
        retirement = await retirement_of(self._market.client)
        if is_scanned and not retirement.height:
            return
        self._retired_day = retirement.until_ms // DAY_MS if retirement.height else -1
        async with AsyncExitStack() as stack:
            past, done = await self._index(stack), 0
            if retirement.height and past is None:
                self.blind_day = self._retired_day
            for page in self._staging.pages("trades", State.NEW, *[State.PRESENT] * (not is_scanned)):
                for row in page:
                    is_old = Trade(*row.data).trade_day <= self._retired_day + 1
                    if is_old or not is_scanned:
                        await self._look_up(row, past if is_old else None, by_reference=not is_scanned)
                self._progress("looking up", done := done + len(page), total)

    async def again(self, rows: Iterable[Row], count: int = 0) -> None:
        """Read the present status of trades that are on the ledger. If their ``count`` is large, a scan is faster."""
        if count > _PAGE and self._market.reads_all and not (await retirement_of(self._market.client)).height:
            if await self._scan(count // _LOOKUPS_A_PAGE):
                return
        async with AsyncExitStack() as stack:
            past = await self._index(stack)
            for row in rows:
                await self._look_up(row, past, by_reference=True)

    async def _index(self, stack: AsyncExitStack) -> Questions | None:
        """Open an index, if records have retired and a node has one."""
        client = self._market.client
        try:
            height = (await retirement_of(client)).height
            return await stack.enter_async_context(history_of(client, height)) if height else None
        except RequestFailed as error:
            if error.code not in NO_ANSWER:
                raise
            return None

    async def _scan(self, max_pages: int) -> bool:
        """Go through the table of all instructions. Return False if it has more pages than that is worth."""
        client, after = self._market.client, b""
        for number in range(max_pages):
            lines = (await client.rows(InstructionRow.table, after=after, limit=_PAGE)).lines
            for identifier, data in lines:
                found = InstructionRow.decode(data)
                if not (row := self._staging.find("trades", reference_salt(found.reference))):
                    continue
                if row.state not in (State.NEW, State.PRESENT, State.ENTERED):
                    continue
                trade = Trade(*row.data)
                status = _status(found.processing.name.lower(), found.settlement.name.lower())
                if identifier == trade.id and status != CANCELLED and found.legs_digest == trade.instruct().digest:
                    self._present(row, status)
                else:
                    await self._compare(row, client, await _instruction(client, identifier))
            if len(lines) < _PAGE:
                return True
            after = lines[-1][0]
            self._progress("looking up", (number + 1) * _PAGE, 0)
        return False

    async def _look_up(self, row: Row, past: Questions | None, *, by_reference: bool) -> None:
        trade, client, is_retired = Trade(*row.data), self._market.client, False
        for asked in (client, past) if past else (client,):
            try:
                return await self._compare(row, asked, await _instruction(asked, trade.id))
            except RequestFailed as error:
                if error.code not in _NOT_THERE:
                    raise
                is_retired |= error.code == "retired"
        if is_retired and row.day > self._retired_day + bool(trade.calendar):  # It cannot have settled by then.
            cause = "a retired trade had this reference: an earlier one, or this one if it was cancelled"
            return self._staging.fail(row, "reference", f"{cause}. Use a new reference, or remove the row")
        if is_retired:
            return self._present(row, RETIRED)
        if by_reference:
            for each in (await client.instruction_list(reference=trade.reference)).statement.lines:
                await self._compare(row, client, await _instruction(client, each.line.id))
        if past:
            retired = await past.view(InstructionList, "retired_instructions", trade.reference, b"", b"")
            for line in retired.statement.lines:
                if line.reference == trade.reference:
                    await self._compare(row, past, await _instruction(past, line.id))
        return None

    async def _compare(self, row: Row, asked: Questions, found: InstructionStatement) -> None:
        """Decide whether an instruction with the row's reference is that row, its earlier version, or neither."""
        trade, line = Trade(*row.data), found.line
        status, is_same = _status(line.processing, line.settlement), found.digest == trade.instruct().digest
        is_imported = line.id == trade.id or (
            line.id == object_id(Instruct.code, line.by, trade.salt)
            and not self._own.isdisjoint((line.by, line.counterparty))
        )
        is_alike = (
            (line.by == trade.seller or line.matching == "matched")
            and any(  # It came another way.
                (leg.giver, leg.taker, leg.asset) == (trade.seller, trade.buyer, trade.asset) for leg in found.legs[:1]
            )
        )
        if not is_imported and not is_alike:
            return None
        column, present = ("", "") if is_same else self._difference(trade, found)
        is_cut = column in ("quantity", "amount")  # After a partial settlement, the legs hold only the rest.
        pieces = await _pieces(asked, found) if is_cut or status == CANCELLED else _Pieces()
        if line.id != trade.id and status == CANCELLED and not any(pieces):
            return None
        if is_same or (is_cut and (trade.quantity, trade.amount) in _totals([found, *pieces.found])):
            if any(pieces):
                return self._present(row, *await _outcome(asked, found, pieces))
            return self._present(row, status)
        cause = f"trade {line.reference} is on the ledger with {present}. Cancel or reverse it, and use a new reference"
        return self._staging.fail(row, column, cause)

    def _difference(self, trade: Trade, found: InstructionStatement) -> tuple[str, str]:
        """Return the first column that differs, and its value on the ledger."""
        market, delivery, payment = self._market, found.legs[0], found.legs[-1]
        paid = payment.amount if len(found.legs) > 1 else 0
        for column, differs, present in (
            ("seller", delivery.giver != trade.seller, market.name(delivery.giver)),
            ("buyer", delivery.taker != trade.buyer, market.name(delivery.taker)),
            ("instrument", delivery.asset != trade.asset, asset_text(delivery.asset)),
            ("trade_date", found.trade_day != trade.trade_day, day_text(found.trade_day)),
            ("settlement_date", found.line.settle_day != trade.settle_day, day_text(found.line.settle_day)),
            ("calendar", found.calendar != trade.calendar, found.calendar or "none"),
            ("currency", paid and payment.asset != trade.money, asset_text(payment.asset)),
            ("quantity", delivery.amount != trade.quantity, market.amount(delivery.asset, delivery.amount)),
            ("amount", paid != trade.amount, market.amount(payment.asset, paid) if paid else "0"),
        ):
            if differs:
                return column, f"the {column.replace('_', ' ')} {present}"
        return "", "other terms"

    def _present(self, row: Row, status: str, changes: Changes | None = None) -> None:
        if row.state in (State.NEW, State.SHORT):
            self._staging.mark(row, State.PRESENT)
        self._staging.set_status(row, status, changes)


class _Pieces(NamedTuple):
    """``missing``: the accounts whose sides with a central counterparty have retired, and that no index has."""

    found: Sequence[InstructionStatement] = ()
    missing: Sequence[bytes] = ()


async def _pieces(asked: Questions, found: InstructionStatement) -> _Pieces:
    """Return an instruction's settled parts, and then its allocations or its sides with a central counterparty."""

    async def exists(identifier: bytes, *, ask_index: bool = False) -> bool:
        try:
            pieces.append(await _instruction(asked, identifier, ask_index=ask_index))
        except RequestFailed as error:
            if error.code not in _NOT_THERE:
                raise
            return error.code == "not_entitled"
        return True

    pieces, missing = list[InstructionStatement](), list[bytes]()
    number = 1
    while await exists(part_id(found.line.id, number)) and len(pieces) == number:
        number += 1
    if found.line.rule == NOVATED:  # A side from before rules version 5 can retire before its original.
        for account in {side for leg in found.legs for side in (leg.giver, leg.taker)}:
            for ask_index, whole in product((False, True), filter(None, (found.line.id, found.pair))):
                if await exists(side_id(whole, account), ask_index=ask_index):
                    break
            else:
                missing.append(account)
    return _Pieces(pieces, missing)


def _totals(instructions: Sequence[InstructionStatement]) -> Iterator[tuple[int, int]]:
    """Yield the running totals of quantity and amount."""
    quantities = (each.legs[0].amount for each in instructions)
    amounts = (sum(leg.amount for leg in each.legs[1:]) for each in instructions)
    return zip(accumulate(quantities), accumulate(amounts), strict=True)


async def _outcome(asked: Questions, found: InstructionStatement, pieces: _Pieces) -> tuple[str, Changes]:
    """Return the status of an instruction together with its pieces, and what has settled of them.

    A missing side counts like a ``RETIRED`` trade: if it did not settle, the reconciliation shows a break.
    """
    status, changes = _status(found.line.processing, found.line.settlement), Changes()
    statuses = set() if found.line.rule in (NOVATED, ALLOCATED) else {status}
    for leg in found.legs if status == SETTLED else ():
        changes += [((leg.giver, leg.asset), -leg.amount), ((leg.taker, leg.asset), leg.amount)]
    sides = {side_id(whole, leg.giver) for whole in (found.line.id, found.pair) if whole for leg in found.legs}
    central = next((each.line.by for each in pieces.found if each.line.id in sides), None)
    for account in pieces.missing:
        statuses.add(RETIRED)
        for leg in found.legs:
            change = leg.amount * ((leg.taker == account) - (leg.giver == account))
            changes += [((account, leg.asset), change), *([((central, leg.asset), -change)] if central else [])]
    for piece in pieces.found:
        status, more = await _outcome(asked, piece, await _pieces(asked, piece))
        statuses.add(status)
        changes += more
    return next(
        (each for each in (PENDING, CANCELLED, RETIRED) if each in statuses), SETTLED if statuses else CANCELLED
    ), changes


async def _instruction(asked: Questions, identifier: bytes, *, ask_index: bool = False) -> InstructionStatement:
    """Unless ``ask_index`` is set, this opens no session with an index for an unknown identifier."""
    view = partial(Questions.view, asked) if isinstance(asked, Client) and not ask_index else asked.view
    return (await view(InstructionStatement, "instruction", identifier)).statement


def _status(processing: str, settlement: str) -> str:
    return SETTLED if settlement == "settled" else CANCELLED if processing in ("cancelled", "rejected") else PENDING
