"""The rows of contracts, and the functions that schedule a contract, end it and pass on its collateral."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping
from enum import IntEnum
from typing import Annotated, ClassVar

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.conditions.calendars import CalendarRow
from p2pledger.market.conditions.limits import count_usage
from p2pledger.market.conditions.margin_calls import Calls, MarginCall, total_of
from p2pledger.market.conditions.retired import missing
from p2pledger.market.conditions.valuation import owed_since
from p2pledger.market.contracts.running import Contract, State
from p2pledger.market.contracts.terms import Terms
from p2pledger.market.features.contracts.terms import (
    FAULTS,
    LOANS,
    named_assets,
    recorded_progress,
    resumed,
)
from p2pledger.market.holdings.buckets import FREE_SPOT, Spot, amount_in
from p2pledger.market.holdings.due import DueKind, schedule, unschedule
from p2pledger.market.holdings.flags import AssetFlag
from p2pledger.market.holdings.movement import Cause, Movement, Purpose
from p2pledger.market.move import move
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.contracts import AgreeContract, AgreeMargin, Eligible
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.schemas import SchemaRecord, since
from p2pledger.primitives.text.rates import NO_RATE


class ContractStatus(IntEnum):
    """A contract's status. The numbers are stored in rows."""

    RUNNING = 0
    UNTOLD = 1
    LATE = 2
    ENDED = 3
    DISSOLVED = 4
    DEFAULTED = 5


@dataclass(frozen=True, slots=True)
class Owed(SchemaRecord):
    """A payment that one side owes the other."""

    asset: bytes
    payer: bytes
    amount: int
    excess: Annotated[bytes, since(5)] = b""
    """The part of the payment that does not fit in the 64 bits of ``amount``, big-endian."""

    @property
    def total(self) -> int:
        return self.amount + int.from_bytes(self.excess, "big")

    @classmethod
    def of(cls, block: BlockContext, asset: bytes, payer: bytes, total: int) -> Owed:
        excess = max(0, total - U64_MAX) if block.has(Gate.EXACT_CONTRACT_AMOUNTS) else 0
        return cls(asset, payer, min(total, U64_MAX), excess.to_bytes((excess.bit_length() + 7) // 8, "big"))


@dataclass(frozen=True, slots=True)
class Clock(SchemaRecord):
    """The time by which one side's deadlines are measured. It advances only while that side is at fault."""

    account: bytes
    time_ms: int
    is_stopped: bool = False


@dataclass(frozen=True, slots=True)
class Rest(SchemaRecord):
    """The rounding remainder carried to the next payment, in 10^-18 of a whole unit of the asset.

    It includes half a smallest unit, so the total paid so far is always rounded to the nearest smallest unit.
    """

    asset: bytes
    amount: int


@dataclass(frozen=True, slots=True)
class ContractRow(PartRow):
    """A contract and its progress, keyed by identifier. The row stays after the contract has ended.

    ``next_ms`` is the time of its next scheduled task, or 0. ``owed`` lists the payments that are unpaid since
    ``owed_at``, a local time of its calendar, which version 5 keeps after the payment. ``exercised`` is the time at
    which a right was exercised, or 0.
    """

    table: ClassVar[Table] = Table.CONTRACTS
    kind: ClassVar[int] = 1

    terms: AgreeContract
    state: bytes
    status: ContractStatus = ContractStatus.RUNNING
    next_ms: int = 0
    owed: tuple[Owed, ...] = ()
    owed_at: int = 0
    rests: tuple[Rest, ...] = ()
    exercised: int = 0
    ended_ms: int = 0
    rules_version: Annotated[int, since(5)] = 0
    """The rules version under which the contract was agreed (``terms.running``)."""
    progress: Annotated[bytes, since(5)] = b""
    """Together with ``state``, records which events have happened (``contracts/progress.py``)."""
    clocks: Annotated[tuple[Clock, ...], since(5)] = ()
    """Both sides' clocks at ``tried_ms``, the last attempt to pay."""
    tried_ms: Annotated[int, since(5)] = 0
    blocked: Annotated[str, since(5)] = ""
    """The obstacle that delays the close-out.

    It is a missing price or rate if the status is ``UNTOLD``, and otherwise collateral that may not be moved.
    """
    is_continued: Annotated[bool, since(5)] = False
    """Whether a calendar change moved the contract's latest events to a time whose payments were already made."""
    basis_ms: Annotated[int, since(5)] = 0
    """The reference time for quantities in the terms, which later reorganisations convert.

    It is 0 if no asset in the terms was ever reorganised.
    """
    deliveries: Annotated[tuple[Owed, ...], since(6)] = ()
    """The securities among the open payments, in the units that the terms count. Market claims
    (``income.py``), a forward seller's penalty and the deduction of a missed tranche use them.
    """
    signed_ms: Annotated[int, since(7)] = 0
    """The time of the agreement or the exercise, before which no fixing is due."""
    margin_with_text: Annotated[tuple[AgreeMargin, ...], since(9)] = ()
    """The latest margin agreement, if it has a legal text. That text is still checked after the contract has ended."""

    def contract(self, books: Books, block: BlockContext) -> Contract:
        """Return the contract's terms and pending events under today's calendar.

        Raises InvalidInput if they cannot be computed.
        """
        state = State.decode(self.state)
        return resumed(
            books, block, self.terms, state, self.progress, self.rules_version, self.exercised, self.basis_ms
        )

    def in_present_units(self, books: Books, amounts: Mapping[bytes, int], block: BlockContext) -> Counter[bytes]:
        """Convert amounts from the units of the contract's terms into today's units, and lapsed rights into their
        value.
        """
        if not self.basis_ms:
            return Counter(amounts)
        found = Counter[bytes]()
        for asset, amount in amounts.items():
            creditor = self.terms.by if amount > 0 else self.terms.other
            owed = owed_since(books, block, asset, abs(amount), self.basis_ms, creditor)
            for each, units in owed.items():
                found[each] += units if amount > 0 else -units
        return found

    def _is_unnamed(self, asset: bytes) -> bool:
        return bool(self.basis_ms) and asset not in named_assets(self.decoded_terms())

    def is_successor(self, books: Books, asset: bytes) -> bool:
        """Return whether a reorganisation has put ``asset`` in place of units that the contract promised.

        This is never so for a loan, whose lender only gets units back.
        """
        if not self._is_unnamed(asset) or (terms := self.decoded_terms()).contractType in LOANS:
            return False
        return any(row.flags & AssetFlag.MATURED for each in named_assets(terms) if (row := books.asset(each)))

    def is_outturn(self, books: Books, block: BlockContext, asset: bytes) -> bool:
        """Return whether the contract pays in an asset only because of a reorganisation.

        Such a payment is exempt from the asset's holder rules. The result is False for an asset that ``is_successor``
        covers.
        """
        return (
            block.has(Gate.CLAIMS_FOLLOW_OUTTURNS) and self._is_unnamed(asset) and not self.is_successor(books, asset)
        )

    def known_progress(self, books: Books, block: BlockContext) -> bytes:
        """Return the record of executed events that a projection needs.

        A row of rules version 4 has no ``progress``, so compute the one that its next task will store.
        """
        if self.progress or self.ended_ms or not block.has(Gate.EVENTS_HAPPEN_ONCE):
            return self.progress
        try:
            return recorded_progress(self.contract(books, block), State.decode(self.state))
        except FAULTS:
            return b""

    def decoded_terms(self) -> Terms:
        return Terms.decode(self.terms.terms, self.rules_version or self.terms.rules_version)

    def other(self, account: bytes) -> bytes:
        """Return the counterparty of an account."""
        return self.terms.other if account == self.terms.by else self.terms.by

    def owed_to_by(self) -> Counter[bytes]:
        """Return the open payments by asset: positive if ``by`` receives, negative if it pays."""
        return Counter({each.asset: -each.total if each.payer == self.terms.by else each.total for each in self.owed})

    def owing(self, block: BlockContext, amounts: Mapping[bytes, int]) -> ContractRow:
        """Return the row with these open payments, signed as in ``owed_to_by``."""
        owed = [
            Owed.of(block, asset, self.terms.other if amount > 0 else self.terms.by, abs(amount))
            for asset, amount in sorted(amounts.items())
            if amount
        ]
        return replace(self, owed=tuple(owed))


@dataclass(frozen=True, slots=True)
class ContractOf(PartRow):
    """The index of contracts by account. The row is empty, because its key holds all the data."""

    table: ClassVar[Table] = Table.CONTRACTS
    kind: ClassVar[int] = 2


@dataclass(frozen=True, slots=True)
class LateReceipt(PartRow):
    """The index of late payments, keyed by payee, asset and contract (``gridlock.py``).

    A failed attempt writes it, and any other change of the contract's row deletes it.
    """

    table: ClassVar[Table] = Table.SHARED
    kind: ClassVar[int] = 182


@dataclass(frozen=True, slots=True)
class Pledged(PartRow):
    """Marks an asset that an account has pledged for a contract. The amount is in the table ENCUMBRANCES."""

    table: ClassVar[Table] = Table.CONTRACTS
    kind: ClassVar[int] = 3

    is_outturn: Annotated[bool, since(6)] = False
    """Whether the pledged asset came from a reorganisation of other collateral."""


@dataclass(frozen=True, slots=True)
class MarginRow(PartRow):
    """A running contract's margin agreement, and the time of its next valuation.

    ``call`` is the sum of the open margin calls, if any, and ``default_day`` the day of the first deadline. ``untold``
    names a price or rate that the last valuation lacked.
    """

    table: ClassVar[Table] = Table.CONTRACTS
    kind: ClassVar[int] = 5

    terms: AgreeMargin
    next_ms: int = 0
    call: tuple[Owed, ...] = ()
    default_day: int = 0
    untold: str = ""
    blocked: Annotated[str, since(5)] = ""
    """The obstacle that delays the close-out, if some collateral may not be transferred."""
    received: Annotated[tuple[Eligible, ...], since(5)] = ()
    """Outturns of eligible assets, which count as collateral too."""
    calls: Annotated[tuple[MarginCall, ...], since(9)] = ()

    @property
    def eligible(self) -> tuple[Eligible, ...]:
        return (*self.terms.eligible, *self.received)

    @property
    def haircuts(self) -> dict[bytes, int]:
        """The encoded haircut of each asset that counts as margin."""
        return {self.terms.money: NO_RATE} | {each.asset: each.haircut for each in self.eligible}

    def open_calls(self, calendar: CalendarRow) -> Calls:
        """Return the open margin calls. One from rules version 8 is due at the cut-off of its day of default."""
        deadline_ms = calendar.cut_off_ms(self.default_day)
        return self.calls or tuple([MarginCall(x.payer, b"", deadline_ms).with_amount(x.total) for x in self.call])

    def with_calls(self, block: BlockContext, calendar: CalendarRow, calls: Calls) -> MarginRow:
        if not calls:
            return replace(self, call=(), default_day=0, calls=())
        total = Owed.of(block, self.terms.money, calls[0].debtor, total_of(calls))
        return replace(self, call=(total,), default_day=calendar.day_of(calls[0].deadline_ms), calls=calls)


def require_contract(books: Books, identifier: bytes) -> ContractRow:
    """Return a contract that has not ended, or refuse with ``unknown_contract`` or ``contract_ended``."""
    row = books.row(ContractRow, ContractRow.key(identifier))
    if row is None:
        raise missing(books, identifier, Reason.UNKNOWN_CONTRACT)
    if row.ended_ms:
        raise Refused(Reason.CONTRACT_ENDED, rule=f"it is {row.status.name.lower()}")
    return row


def pledges_of(books: Books, identifier: bytes) -> Iterator[tuple[bytes, bytes, int]]:
    """Yield (account, asset, amount) for each pledge under a contract."""
    for key, _ in books.rows(Pledged, Pledged.prefix(identifier)):
        account, asset = key[33:65], key[65:81]
        yield account, asset, amount_in(books, asset, account, Spot(Bucket.PLEDGED, identifier))


def is_pledged_outturn(books: Books, identifier: bytes, account: bytes, asset: bytes) -> bool:
    """Return whether pledged collateral came from a reorganisation.

    Rules version 5 recorded that fact only in the margin agreement, so both rows are read.
    """
    pledged = books.row(Pledged, Pledged.key(identifier, account, asset)) or Pledged()
    margin = books.row(MarginRow, MarginRow.key(identifier))
    return pledged.is_outturn or (margin is not None and any(each.asset == asset for each in margin.received))


def late_receipt_keys(row: ContractRow) -> list[bytes]:
    return [LateReceipt.key(row.other(each.payer), each.asset, row.terms.id) for each in row.owed]


def forget_late_receipts(books: Books, identifier: bytes) -> None:
    """Delete a contract's entries in the index of late payments. Call this before its row changes."""
    if (row := books.row(ContractRow, ContractRow.key(identifier))) is not None:
        for key in late_receipt_keys(row):
            if books.row(LateReceipt, key) is not None:
                books.put(LateReceipt, key, None)


def _put(books: Books, identifier: bytes, row: ContractRow) -> None:
    forget_late_receipts(books, identifier)
    books.put(ContractRow, ContractRow.key(identifier), row)


def wake(books: Books, identifier: bytes, row: ContractRow, time_ms: int) -> ContractRow:
    """Reschedule a contract's task, and write and return its row."""
    if row.next_ms:
        unschedule(books, row.next_ms, DueKind.CONTRACT, identifier)
    schedule(books, time_ms, DueKind.CONTRACT, identifier)
    row = replace(row, next_ms=time_ms)
    _put(books, identifier, row)
    return row


def wake_margin(books: Books, margin: MarginRow, time_ms: int) -> None:
    """Write a margin agreement, and schedule its next valuation."""
    identifier = margin.terms.contract
    unschedule(books, margin.next_ms, DueKind.MARGIN, identifier)
    schedule(books, time_ms, DueKind.MARGIN, identifier)
    books.put(MarginRow, MarginRow.key(identifier), replace(margin, next_ms=time_ms))


def end(
    books: Books, block: BlockContext, identifier: bytes, row: ContractRow, status: ContractStatus, operation: int
) -> None:
    """End a contract: cancel its scheduled tasks, and release the remaining collateral to its owners."""
    if row.next_ms:
        unschedule(books, row.next_ms, DueKind.CONTRACT, identifier)
    if (margin := books.row(MarginRow, MarginRow.key(identifier))) is not None:
        unschedule(books, margin.next_ms, DueKind.MARGIN, identifier)
        books.put(MarginRow, MarginRow.key(identifier), None)
    count_usage(books, block, identifier, ())
    # End the contract before freeing its units, because a regulatory order may take them then.
    _put(books, identifier, replace(row, status=status, deliveries=(), next_ms=0, ended_ms=block.time_ms))
    spot = Spot(Bucket.PLEDGED, identifier)
    for account, asset, amount in list(pledges_of(books, identifier)):
        books.put(Pledged, Pledged.key(identifier, account, asset), None)
        if amount:
            move(books, block, Movement(asset, account, spot, account, FREE_SPOT, amount, Cause.RETURN, operation))


def hand_over(
    books: Books,
    block: BlockContext,
    row: ContractRow,
    asset: bytes,
    payer: bytes,
    amount: int,
    purpose: Purpose | None = None,
) -> None:
    """Move pledged units to the other side, or refuse. Without a ``purpose``, statements show a close-out."""
    if amount:
        spot, payee = Spot(Bucket.PLEDGED, row.terms.id), row.other(payer)
        cause = Cause.OWNER if block.has(Gate.COLLATERAL_MEETS_GUARDS) else Cause.SETTLEMENT
        route, is_outturn = (payer, spot, payee, FREE_SPOT), is_pledged_outturn(books, row.terms.id, payer, asset)
        move(books, block, Movement(asset, *route, amount, cause, 0, purpose, is_outturn=is_outturn))
