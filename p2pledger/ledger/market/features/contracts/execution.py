"""Automatic execution of contracts: interest, redemption and exercise payments.

    running     waiting for the next event in its terms
    untold      the event is due, but a required price or rate is not published
    late        a party cannot make a payment
    ended       as agreed
    dissolved   by both parties, or because neither could pay
    defaulted   one party did not pay in time, and the other has its collateral

All events due at one time are computed once (``p2pledger/contracts``), summed per asset, and rounded to whole smallest
units; the fraction carries over to the next payment. The payments are then made atomically. The terms set the deadlines
for a party that is short:

    until ``gracePeriod`` ends          no consequence
    from then on                        its collateral is also used to pay
    until ``delinquencyPeriod`` ends    arrears accrue ``delinquencyRate``, on a 365-day year
    then                                it defaults

The defaulter's collateral goes to the other party up to the amount owed: the arrears and, for a loan, the outstanding
balance. If money does not cover that, all pledged securities go, since they have no valuation here. A margin agreement
(``margin.py``) values them, so under one the defaulter loses only enough to cover the contract's value.
"""

from __future__ import annotations

from collections.abc import Iterator
from enum import IntEnum
from typing import Annotated, ClassVar, Final

from p2pledger.contracts.decimals import ONE, times
from p2pledger.contracts.moments import DAY, day_of
from p2pledger.contracts.running import Contract, State
from p2pledger.contracts.terms import Terms
from p2pledger.ledger.books import Books
from p2pledger.ledger.market.conditions.valuation import Valuation
from p2pledger.ledger.market.features.contracts.terms import (
    FAULTS,
    LOANS,
    RETRY_MS,
    calendar_of,
    cost_of,
    end_of,
    next_ms,
    recorded_progress,
    recorded_rules,
    resumed,
    unit_of,
)
from p2pledger.ledger.market.holdings.buckets import FREE_SPOT, Spot, amount_in
from p2pledger.ledger.market.holdings.due import DueKind, schedule, unschedule
from p2pledger.ledger.market.holdings.movement import Cause, Movement
from p2pledger.ledger.market.move import move
from p2pledger.ledger.rule import BlockContext, Refused, require_asset
from p2pledger.ledger.tables import AssetFlag, PartRow, Table
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.contracts import AgreeContract, AgreeMargin
from p2pledger.primitives.names import asset_id
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.forms import Formed, since

__all__ = [
    "ContractOf",
    "ContractRow",
    "ContractStatus",
    "MarginRow",
    "Owed",
    "Pledged",
    "begin",
    "close_out",
    "end",
    "execute_contract",
    "exposure_of",
    "is_short",
    "pledges_of",
    "require_contract",
    "wake",
]

_SHORT: Final = frozenset({Reason.INSUFFICIENT_FREE, Reason.INSUFFICIENT_ALLOCATION, Reason.ORDER_STOPS})
"""What a payer has to answer for."""
_BLOCKED: Final = int(AssetFlag.QUARANTINED | AssetFlag.UNAPPROVED | AssetFlag.ORDERED)
_YEAR_DAYS: Final = 365


class ContractStatus(IntEnum):
    """Where a contract stands. The numbers stand in rows."""

    RUNNING = 0
    UNTOLD = 1
    LATE = 2
    ENDED = 3
    DISSOLVED = 4
    DEFAULTED = 5


@dataclass(frozen=True, slots=True)
class Owed(Formed):
    """What one side has to pay to the other."""

    asset: bytes
    payer: bytes
    amount: int


@dataclass(frozen=True, slots=True)
class Rest(Formed):
    """What is left of an asset below its smallest unit, in 10^-18 of the unit that people name, plus half of that
    smallest unit: so what was paid so far is always the nearest whole number."""

    asset: bytes
    amount: int


@dataclass(frozen=True, slots=True)
class ContractRow(PartRow):
    """A contract under its identifier, and how far it has come. It is kept when it has ended.

    ``next_ms`` is when the ledger looks at it again, 0 if never. ``owed`` is what has not been paid since ``owed_at``,
    a moment by the clocks of its calendar. ``exercised`` is the moment at which a right was used, or 0.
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
    """The version under which it was agreed (``terms.running``)."""
    progress: Annotated[bytes, since(5)] = b""
    """Says with ``state`` which events have happened (``contracts/progress.py``)."""

    def contract(self, books: Books, place: BlockContext) -> Contract:
        """Return its terms and pending events under today's calendar. InvalidInput if they cannot be computed."""
        state = State.decode(self.state)
        return resumed(books, place, self.terms, state, self.progress, self.rules_version, self.exercised)

    def other(self, account: bytes) -> bytes:
        """The other side."""
        return self.terms.other if account == self.terms.by else self.terms.by


@dataclass(frozen=True, slots=True)
class ContractOf(PartRow):
    """Under an account and a contract of its own: its key says all."""

    table: ClassVar[Table] = Table.CONTRACTS
    kind: ClassVar[int] = 2


@dataclass(frozen=True, slots=True)
class Pledged(PartRow):
    """Under a contract, an account and an asset that it has pledged; how much: ENCUMBRANCES."""

    table: ClassVar[Table] = Table.CONTRACTS
    kind: ClassVar[int] = 3


@dataclass(frozen=True, slots=True)
class MarginRow(PartRow):
    """Under a contract that runs: its margin agreement, and when it is valued next.

    ``call`` is what a side has failed to pledge, if one has; it defaults on ``default_day``. ``untold`` names the value
    that the last valuation lacked.
    """

    table: ClassVar[Table] = Table.CONTRACTS
    kind: ClassVar[int] = 5

    terms: AgreeMargin
    next_ms: int = 0
    call: tuple[Owed, ...] = ()
    default_day: int = 0
    untold: str = ""


def require_contract(books: Books, identifier: bytes) -> ContractRow:
    """One that has not ended; ``unknown_contract``, ``contract_ended``."""
    row = books.row(ContractRow, ContractRow.key(identifier))
    if row is None:
        raise Refused(Reason.UNKNOWN_CONTRACT)
    if row.ended_ms:
        raise Refused(Reason.CONTRACT_ENDED, rule=f"it is {row.status.name.lower()}")
    return row


def pledges_of(books: Books, identifier: bytes) -> Iterator[tuple[bytes, bytes, int]]:
    """(account, asset, amount) of all that is pledged for a contract."""
    for key, _ in books.rows(Pledged, Pledged.prefix(identifier)):
        account, asset = key[33:65], key[65:81]
        yield account, asset, amount_in(books, asset, account, Spot(Bucket.PLEDGED, identifier))


def is_short(books: Books, asset: bytes, refusal: Refused) -> bool:
    """Whether a refusal is the giver's fault. Nobody is to blame for lacking an asset that is blocked for everybody."""
    return refusal.reason in _SHORT and not require_asset(books, asset).flags & _BLOCKED


def _put(books: Books, identifier: bytes, row: ContractRow) -> None:
    books.put(ContractRow, ContractRow.key(identifier), row)


def begin(books: Books, agreed: AgreeContract, contract: Contract, place: BlockContext) -> None:
    """Writes a new contract, and puts its first moment into the queue."""
    row = ContractRow(agreed, contract.beginning().encode(), rules_version=recorded_rules(place))
    if place.has(Gate.EVENTS_HAPPEN_ONCE):
        row = replace(row, progress=recorded_progress(row.contract(books, place), State.decode(row.state)))
    for account in (agreed.by, agreed.other):
        books.put(ContractOf, ContractOf.key(account, agreed.id), ContractOf())
    _wait(books, place, agreed.id, row, contract)


def wake(books: Books, identifier: bytes, row: ContractRow, time_ms: int) -> ContractRow:
    """Lets the ledger look at a contract at another time."""
    if row.next_ms:
        unschedule(books, row.next_ms, DueKind.CONTRACT, identifier)
    schedule(books, time_ms, DueKind.CONTRACT, identifier)
    row = replace(row, next_ms=time_ms)
    _put(books, identifier, row)
    return row


def _wait(books: Books, place: BlockContext, identifier: bytes, row: ContractRow, contract: Contract) -> None:
    """For the next moment of the terms. If there is none, it has ended as agreed."""
    time_ms = next_ms(books, contract, State.decode(row.state))
    row = replace(row, status=ContractStatus.RUNNING, owed=(), owed_at=0)
    if time_ms is None:
        end(books, place, identifier, row, ContractStatus.ENDED, 0)
    else:
        wake(books, identifier, row, max(time_ms, place.time_ms))


def end(
    books: Books, place: BlockContext, identifier: bytes, row: ContractRow, status: ContractStatus, operation: int
) -> None:
    """Nothing more happens; what is pledged still is its owners' again."""
    if row.next_ms:
        unschedule(books, row.next_ms, DueKind.CONTRACT, identifier)
    if (margin := books.row(MarginRow, MarginRow.key(identifier))) is not None:
        unschedule(books, margin.next_ms, DueKind.MARGIN, identifier)
        books.put(MarginRow, MarginRow.key(identifier), None)
    # The contract has ended before its units are free, for an order may take them then.
    _put(books, identifier, replace(row, status=status, next_ms=0, ended_ms=place.time_ms))
    spot = Spot(Bucket.PLEDGED, identifier)
    for account, asset, amount in list(pledges_of(books, identifier)):
        books.put(Pledged, Pledged.key(identifier, account, asset), None)
        if amount:
            move(books, place, Movement(asset, account, spot, account, FREE_SPOT, amount, Cause.RETURN, operation))


# By itself ------------------------------------------------------------------------------------------------------------


def execute_contract(books: Books, place: BlockContext, reference: bytes) -> int:
    """Scheduled task: executes a contract's due events, or retries a payment."""
    row = books.row(ContractRow, ContractRow.key(reference))
    if row is None or row.ended_ms:
        return 1
    mark, contract = books.mark(), None
    try:
        state = State.decode(row.state)
        contract = row.contract(books, place)
        row = replace(row, progress=recorded_progress(contract, state))
        time_ms = next_ms(books, contract, state)
        if not row.owed and (time_ms is None or time_ms > place.time_ms):  # The calendar has changed since.
            _wait(books, place, reference, row, contract)
        else:
            # Nobody is late for as long as a price was missing, or the market was closed.
            asked_ms = place.time_ms if row.status is ContractStatus.UNTOLD else time_ms or 0
            reckoned = row if row.owed else _reckoned(books, row, contract, state, asked_ms)
            _settle(books, place, reference, reckoned, contract)
    except FAULTS as error:
        books.back_to(mark)
        if isinstance(error, InvalidInput) and error.code == "not_observed":
            wake(books, reference, replace(row, status=ContractStatus.UNTOLD), place.time_ms + RETRY_MS)
        else:  # It was tried to its end when it was agreed, but not with these prices and this calendar.
            end(books, place, reference, row, ContractStatus.DISSOLVED, 0)
    return cost_of(contract)


def _settle(books: Books, place: BlockContext, reference: bytes, row: ContractRow, contract: Contract) -> None:
    """Pays what is owed, or says what becomes of who is short."""
    patience = _patience(contract.terms, row.owed_at, calendar_of(books, contract.terms).day_of(place.time_ms))
    owed = tuple([replace(each, amount=patience.with_penalty(each.amount)) for each in row.owed])
    margin = books.row(MarginRow, MarginRow.key(reference))
    # Margin was taken for the last payment, so nobody has to have that twice.
    is_prepaid = margin is not None and contract.due_after(State.decode(row.state)) is None
    short, is_forbidden = _pay(books, place, reference, row, owed, with_pledged=patience.is_grace_over or is_prepaid)
    if not short and not is_forbidden:
        _wait(books, place, reference, row, contract)
    elif is_forbidden or not patience.is_over:
        wake(books, reference, replace(row, status=ContractStatus.LATE), place.time_ms + RETRY_MS)
    elif len(short) > 1:
        end(books, place, reference, row, ContractStatus.DISSOLVED, 0)
    elif margin is not None:
        close_out(books, place, replace(row, owed=owed), margin.terms, contract, *short)
    else:
        _default(books, place, reference, row, contract, owed, *short)


def _reckoned(books: Books, row: ContractRow, contract: Contract, state: State, asked_ms: int) -> ContractRow:
    """The contract behind its next moment, and what is to be paid then. It can be paid since ``asked_ms``."""
    events, state = contract.step(state)
    exact = {each.asset: each.amount for each in row.rests}
    for event in events:
        if event.payoff:
            asset = asset_id(event.currency)
            exact[asset] = exact.get(asset, unit_of(books, asset) // 2) + event.payoff
    owed, rests = [], []
    for asset, payoff in sorted(exact.items()):
        amount, rest = divmod(payoff, unit_of(books, asset))
        if amount:
            payer = row.terms.other if amount > 0 else row.terms.by
            owed.append(Owed(asset, payer, min(abs(amount), U64_MAX)))
        rests.append(Rest(asset, rest))
    owed_at = max(state.time, calendar_of(books, contract.terms).day_of(asked_ms) * DAY)
    row = replace(row, progress=recorded_progress(contract, state))
    return replace(row, state=state.encode(), owed=tuple(owed), owed_at=owed_at, rests=tuple(rests))


@dataclass(frozen=True, slots=True)
class _Patience:
    """What the terms say to somebody who is short, on a day."""

    is_grace_over: bool
    is_over: bool
    penalty: int
    """A part of what he owes; ``ONE`` is all of it."""

    def with_penalty(self, amount: int) -> int:
        return min(amount + amount * self.penalty // ONE, U64_MAX)


def _patience(terms: Terms, owed_at: int, today: int) -> _Patience:
    grace = end_of(owed_at, terms.gracePeriod)
    last = end_of(grace, terms.delinquencyPeriod)
    days_late = max(0, today - day_of(grace))
    penalty = max(0, terms.delinquencyRate) * days_late // _YEAR_DAYS
    return _Patience(today >= day_of(grace), today >= day_of(last), penalty)


def _pay(
    books: Books,
    place: BlockContext,
    identifier: bytes,
    row: ContractRow,
    owed: tuple[Owed, ...],
    *,
    with_pledged: bool,
) -> tuple[set[bytes], bool]:
    """Pays everything or nothing. Who could not pay, and whether a rule about an asset forbids a payment.

    The latter is nobody's fault, as when the payee may not hold it or money is in quarantine: then nobody defaults.
    """
    mark, short, is_forbidden = books.mark(), set(), False
    for each in owed:
        pledged = 0
        if with_pledged:
            pledged = min(each.amount, amount_in(books, each.asset, each.payer, Spot(Bucket.PLEDGED, identifier)))
        try:
            _hand_over(books, place, identifier, row, each.asset, each.payer, pledged)
            if each.amount > pledged:
                payee, amount = row.other(each.payer), each.amount - pledged
                cause = Cause.OWNER
                move(books, place, Movement(each.asset, each.payer, FREE_SPOT, payee, FREE_SPOT, amount, cause, 0))
        except Refused as refusal:
            if is_short(books, each.asset, refusal):
                short.add(each.payer)
            else:
                is_forbidden = True
    if short or is_forbidden:
        books.back_to(mark)
    return short, is_forbidden


def _hand_over(
    books: Books, place: BlockContext, identifier: bytes, row: ContractRow, asset: bytes, payer: bytes, amount: int
) -> None:
    """Of what one side has pledged, so much to the other."""
    if amount:
        spot, payee = Spot(Bucket.PLEDGED, identifier), row.other(payer)
        move(books, place, Movement(asset, payer, spot, payee, FREE_SPOT, amount, Cause.SETTLEMENT, 0))


def _lent(books: Books, row: ContractRow, contract: Contract, moment: int) -> tuple[bytes, int]:
    """What is lent, with its interest, in the money in which it is paid."""
    state, terms = State.decode(row.state), contract.terms
    lender = row.terms.by if contract.sign > 0 else row.terms.other
    is_paid_out = state.notional and all(each.payer != lender for each in row.owed)
    if is_paid_out and contract.tick(moment) > state.tick:
        contract.family.accrue(contract, state, contract.tick(moment))
    lent, paid_in = max(0, state.notional + state.accrued), terms.settlementCurrency or terms.currency
    if paid_in != terms.currency:
        rate = contract.observed.value(f"{terms.currency}/{paid_in}", moment, "settlementCurrency")
        lent = times(lent, rate)
    money = asset_id(paid_in)
    return money, lent // unit_of(books, money)


def _default(
    books: Books,
    place: BlockContext,
    identifier: bytes,
    row: ContractRow,
    contract: Contract,
    owed: tuple[Owed, ...],
    payer: bytes,
) -> None:
    """Collateral goes to the other side up to what he owes; in money first, then whatever there is."""
    claims = {each.asset: each.amount for each in owed if each.payer == payer}
    borrower = row.terms.other if contract.sign > 0 else row.terms.by
    if contract.terms.contractType in LOANS:
        money, lent = _lent(books, row, contract, row.owed_at)
        if payer == borrower:
            claims[money] = claims.get(money, 0) + lent
        elif lent:  # Nobody pays it back any more, so it is not for him to pay as well.
            claims.clear()
    pledged = {asset: amount for account, asset, amount in pledges_of(books, identifier) if account == payer}
    taken = {asset: min(amount, claims.get(asset, 0)) for asset, amount in pledged.items()}
    if any(taken.get(asset, 0) < claim for asset, claim in claims.items()):
        taken |= {asset: amount for asset, amount in pledged.items() if asset not in claims}
    for asset, amount in taken.items():
        _hand_over(books, place, identifier, row, asset, payer, amount)
    end(books, place, identifier, row, ContractStatus.DEFAULTED, 0)


def exposure_of(books: Books, row: ContractRow, margin: AgreeMargin, contract: Contract, day: int) -> int:
    """What a contract is worth to its side ``by``, in smallest units of the margin's money.

    A mark includes payments that are late. Without one it is what is lent, with them: so a loan that was never paid out
    is worth nothing. When only a last payment in that money is left, the contract is worth it, whatever the mark says.
    """
    late = sum(each.amount if each.payer == row.terms.other else -each.amount for each in row.owed)
    if [each.asset for each in row.owed] == [margin.money] and contract.due_after(State.decode(row.state)) is None:
        return late
    if margin.mark:
        value = contract.observed.value(margin.mark, day * DAY, "mark")
        return abs(value) // unit_of(books, margin.money) * (1 if value > 0 else -1)
    return contract.sign * _lent(books, row, contract, day * DAY)[1] + late


def close_out(
    books: Books, place: BlockContext, row: ContractRow, margin: AgreeMargin, contract: Contract, debtor: bytes
) -> None:
    """A default under a margin agreement. The other side gets what the contract is worth to it: money first, then
    eligible assets at their price without haircut. Only if these are not enough does it get the others, whole."""
    identifier, today = margin.contract, calendar_of(books, contract.terms).day_of(place.time_ms)
    valuation = Valuation(books, contract.observed, margin.money, today)
    claim = exposure_of(books, row, margin, contract, today) * (1 if debtor == row.terms.other else -1)
    pledged = {asset: amount for account, asset, amount in pledges_of(books, identifier) if account == debtor}
    for asset in (margin.money, *(each.asset for each in margin.eligible)):
        units = valuation.units_for(asset, claim, pledged.pop(asset, 0))
        claim -= valuation.worth(asset, units)
        _hand_over(books, place, identifier, row, asset, debtor, units)
    for asset, amount in pledged.items() if claim > 0 else ():
        _hand_over(books, place, identifier, row, asset, debtor, amount)
    end(books, place, identifier, row, ContractStatus.DEFAULTED, 0)
