"""Each position gets exactly its outturns, a reorganisation lapses only for a true reason, and nobody mixes units.

The books keep the elections from the operations. They take their own register when the positions are to be converted,
and compare it with all that the conversion then changes. The ledger's row tells them only which step a task belongs to.
From rules version 6 on, a reorganisation ends no business before it is funded in assets that can be used.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field, replace
from fractions import Fraction
from hashlib import sha256
from math import ceil

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import NOBODY, Holding, Lock
from p2pledger.market.conditions.certificates import ClassRow
from p2pledger.market.conditions.corporate_actions import ActionRow, ActionStatus
from p2pledger.market.conditions.custody import Beneficiary
from p2pledger.market.conditions.options import GrantRow
from p2pledger.market.conditions.postings import PostingRow
from p2pledger.market.features.corporate_actions.reorganisation_rows import Election, Reorganisation, Step
from p2pledger.market.features.netting.guarantees import Guarantee
from p2pledger.market.features.offerings.rows import OfferingRow
from p2pledger.market.features.offers.rules import OfferRow
from p2pledger.market.features.restrictions.rows import SaleRow
from p2pledger.market.features.settlement.credit.commitments import CommitmentRow
from p2pledger.market.features.settlement.rows import InstructionRow
from p2pledger.market.holdings.buckets import Encumbrance
from p2pledger.market.holdings.due import DueKind
from p2pledger.market.holdings.flags import AccountFlag, AssetFlag
from p2pledger.market.holdings.movement import Cause, Movement
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.market.actions import WithdrawAction
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.orders import Order
from p2pledger.primitives.market.reorganisations import AnnounceReorganisation, Elect
from p2pledger.primitives.market.reorganisations import ReorganisationKind as Kind
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.text.dates import DAY_MS
from tests.market.walk.books.claims import Claims
from tests.market.walk.books.outturns import Outturns, drawn, is_mandatory
from tests.market.walk.books.records import Block, Task, may_lack, name
from tests.market.walk.books.seizures import Seizures

FREE, SHARE, LOCKED, ENCUMBERED = range(4)
"""The sorts of positions, in the ledger's order. Free units include the customers' shares."""
Position = tuple[bytes, bytes, int, bytes]
"""Asset, account, sort, and the customer, controller or reference."""
_ROWS = Holding, Beneficiary, Lock, Encumbrance
_BUSINESS = CommitmentRow, GrantRow, Guarantee, InstructionRow, OfferingRow, OfferRow, PostingRow, SaleRow
"""Trading orders, and all else that has units set aside, show by their movements."""
_UNUSABLE = AssetFlag.QUARANTINED | AssetFlag.UNAPPROVED | AssetFlag.INACTIVE | AssetFlag.ORDERED
_MAX_TASKS = 3_000


@dataclass
class Event:
    """One unfinished reorganisation. ``lacking`` is what each position has yet to gain or lose."""

    terms: AnnounceReorganisation
    record_ms: int
    announced_ms: int
    elections: dict[tuple[bytes, int], int] = field(default_factory=dict)
    """Units, by account and option."""
    register: Counter[Position] | None = None
    """The asset's positions, from the funding to the reopening."""
    lacking: Counter[Position] = field(default_factory=Counter)
    seized: set[tuple[bytes, bytes, int]] = field(default_factory=set)
    claims: Claims | None = None
    supply: int = 0
    is_signed: bool = False
    """Whether an operation announced it, and not another feature."""
    is_withdrawn: bool = False
    tasks: int = 0
    has_commit_point: bool = False
    """Whether it began under rules version 6."""
    is_funded: bool = False

    def reference(self, account: bytes, option: int) -> bytes:
        return self.terms.id[:16] + sha256(self.terms.id + account + bytes((option,))).digest()[:16]


@dataclass
class Reorganisations:
    """``ended`` has the events that ended in this block."""

    counts: Counter[str]
    seizures: Seizures
    events: dict[bytes, Event] = field(default_factory=dict)
    ended: list[Event] = field(default_factory=list)

    def begun(self) -> list[Event]:
        """Return the events that were being carried out at some time in this block."""
        return [each for each in (*self.ended, *self.events.values()) if each.tasks and not each.is_withdrawn]

    def holds_back(self, asset: bytes, record_ms: int) -> bool:
        """Return whether a record date concerns the units after an unfinished reorganisation."""
        return any(
            x.terms.asset == asset and x.record_ms < record_ms for x in self.events.values() if not x.is_withdrawn
        )

    def task(self, task: Task, place: BlockContext) -> Iterator[str]:
        event = self.events.get(task.reference) if task.kind is DueKind.REORGANISE else None
        was, now = (
            x.row(Reorganisation, Reorganisation.key(task.reference)) if event else None
            for x in (task.before, task.after)
        )
        if was and was.step is Step.CANCEL and not event.is_signed:
            self._supersede(task.after, {event.terms.asset})
        for _, election, left in task.changed(Election):
            if election and self.events[election.action].is_withdrawn:
                continue
            if election and not left and not (was and was.step in (Step.SETTLE_ELECTIONS, Step.RETURN_ELECTIONS)):
                yield from self._void(election, _is_ordered(task.before, election, self.events[election.action].terms))
        for other in self.events.values():
            if other.register is not None and other is not event:
                if any(each.asset == other.terms.asset for each in task.movements):
                    yield f"task {task.kind.name} moved units that are being converted"
        if event:
            what = event.terms.kind.name.lower()
            yield from (
                f"{what} of {asset_text(event.terms.asset)}: {x}" for x in self._step(task, place, event, was, now)
            )

    def _supersede(self, books: Books, dragged: set[bytes]) -> None:
        """A drag-along withdraws the other actions that name the share: from version 6 on, after its commit point."""
        for identifier, event in self.events.items():
            if dragged & {event.terms.asset, *(each.asset for each in event.terms.outturns)} and not event.tasks:
                event.is_withdrawn |= books.row(ActionRow, ActionRow.key(identifier)).status is ActionStatus.WITHDRAWN

    def _void(self, election: Election, is_ordered: bool) -> Iterator[str]:
        self.events[election.action].elections.pop((election.account, election.option), None)
        self.counts["reorganisations: elections that a regulatory order ended"] += 1
        if not is_ordered:
            yield f"an election of {name(election.account)} has vanished"

    def _step(
        self, task: Task, place: BlockContext, event: Event, was: Reorganisation, now: Reorganisation
    ) -> Iterator[str]:
        terms, event.tasks = event.terms, event.tasks + (was.step is not Step.WAIT)
        if event.tasks == _MAX_TASKS:
            yield f"step {was.step.name} does not end"
        event.has_commit_point |= was.step is Step.CHECK and place.rules_version >= 6
        if event.has_commit_point and not event.is_funded:
            yield from (f"it has ended {what} before it was sure to complete" for what in _ended_by(task, event))
        if was.step is Step.FUND and now.step is not Step.FUND:
            yield from self._fund(task, place, event, now.lapsed)
        elif now.lapsed and not was.lapsed:
            self.counts[f"reorganisations: stopped in step {was.step.name}"] += 1
            if event.is_funded:
                yield "it lapsed after its commit point"
        if was.step is Step.RESTATE and self.seizures.passed_back(task, terms, event.record_ms):
            self.counts["reorganisations: spin-offs that were passed back after a seizure"] += 1
            return
        if event.claims:
            yield from event.claims.task(task)
            if was.step is Step.FOLLOW and now.step is not Step.FOLLOW:
                yield from event.claims.end(task.after, place)
        if event.is_funded and event.register is None and now.step is not Step.CANCEL:
            self._take_register(task.after, place, event)
        if was.step in (Step.SETTLE_ELECTIONS, Step.CONVERT_POSITIONS):
            yield from self._convert(task, event, is_done=now.step > Step.CONVERT_POSITIONS)
        elif was.step is Step.RESTATE and event.has_commit_point and any(task.changed(GrantRow)):
            yield from self._pay_options(task, event)
        elif any(each.source != each.target and not _is_excepted(event, each) for each in task.movements):
            yield f"units changed hands in step {was.step.name}"
        if now.step > Step.REOPEN:
            self.ended.append(self.events.pop(terms.id))
            outcome = "withdrawn" if event.is_withdrawn else "lapsed" if now.lapsed else terms.kind.name.lower()
            self.counts[f"reorganisations: {outcome}"] += 1
            if event.register is None and not (event.is_withdrawn or now.lapsed):
                yield "it ended without a conversion"
            if any(key[48:64] == terms.id[:16] for key, _ in task.after.rows(Encumbrance)):
                yield "funding or elected units stay set aside"

    def _fund(self, task: Task, place: BlockContext, event: Event, lapsed: str) -> Iterator[str]:
        terms, books = event.terms, task.before
        register = positions(books, terms.asset)
        event.supply = sum(units for position, units in register.items() if position[2] != SHARE)
        is_void = sum(event.elections.values()) < terms.min_units
        is_void |= terms.kind is Kind.PARTIAL_CALL and terms.units > event.supply
        outturns = Outturns.of(terms, books, event.supply)
        due = Counter() if is_void else _due(event, register, outturns)
        needs = Counter({at[0]: -change for at, change in due.items() if at[1:] == (terms.by, ENCUMBERED, terms.id)})
        margin = Counter()
        if event.has_commit_point and is_mandatory(terms) and not is_void:
            for _, grant in books.rows(GrantRow):
                needs += _payout(books, event, grant)
            for _ in (position for position in register if position[2] != FREE):  # Cancelling changes the rounding.
                margin += outturns.rounding()
            del margin[terms.asset]
        is_short = False
        for asset in needs + margin:
            missing = needs[asset] - positions(books, asset)[asset, terms.by, ENCUMBERED, terms.id]
            is_void |= missing > books.holding(asset, terms.by).free
            is_guarded, missing = books.asset(asset).flags or books.account(terms.by).flags, missing + margin[asset]
            is_short |= missing > 0 and bool(is_guarded or may_lack(books, terms.by, asset, missing))
        if place.rules_version >= 6:
            is_elected = any(event.elections.values())
            paid = [*needs, *[terms.money] * bool(terms.price and is_elected)]
            paid += [terms.asset] * (terms.kind is Kind.TENDER and is_elected)
            is_void |= any(books.asset(asset).flags & _UNUSABLE & ~AssetFlag.ORDERED for asset in paid)
            is_short |= any(books.asset(asset).flags & _UNUSABLE for asset in (*paid, *margin))
            is_short |= lapsed.startswith("order ") and bool(books.asset(terms.asset).flags & AssetFlag.ORDERED)
        new = sum(change for at, change in due.items() if at[0] == terms.asset and at[2] != SHARE)
        is_huge = books.asset(terms.asset).issued + abs(new) + event.supply >= 2**63
        buys = terms.kind is Kind.TENDER and any(event.elections.values())
        may_be_barred = buys and books.asset(terms.asset).flags & AssetFlag.HOLDERS  # Holder rules bind the offeror.
        lacks_notice = "notice" in lapsed and event.record_ms - event.announced_ms < 10 * DAY_MS
        if lapsed and not (is_void or is_short or is_huge or may_be_barred or lacks_notice):
            yield "it lapsed without a reason"
        elif is_void and not lapsed:
            yield "it must lapse, and did not"
        event.is_funded = not lapsed

    def _take_register(self, books: Books, place: BlockContext, event: Event) -> None:
        outturns = Outturns.of(event.terms, books, event.supply)
        event.register = positions(books, event.terms.asset)
        event.lacking = _due(event, event.register, outturns)
        if is_mandatory(event.terms):
            event.claims = Claims(outturns, self.counts)
            event.claims.begin(books, place)

    def _pay_options(self, task: Task, event: Event) -> Iterator[str]:
        due = Counter()
        for _, grant, _ in task.changed(GrantRow):
            for asset, amount in _payout(task.before, event, grant).items() if grant else ():
                due[grant.terms.holder, asset] += amount
                self.counts["reorganisations: payouts of options that were checked"] += 1
        for each in task.movements:
            if each.source_spot.reference == event.terms.id:
                due[each.target, each.asset] -= each.amount
            elif each.source != each.target and not _is_excepted(event, each):
                yield "units changed hands in step RESTATE"
        for (holder, asset), amount in due.items():
            if amount:
                yield f"the options of {name(holder)} were paid {-amount:+} {asset_text(asset)} beside their part"

    def _convert(self, task: Task, event: Event, *, is_done: bool) -> Iterator[str]:
        asset, changes = event.terms.asset, Counter()
        for kind in _ROWS:
            for key, was, now in task.changed(kind):
                changes.update(_positions_in(kind, [(key, now)]))
                changes.subtract(_positions_in(kind, [(key, was)]))
        event.register.update({position: change for position, change in changes.items() if position[0] == asset})
        event.lacking.subtract(changes)
        for each in task.movements:
            if each.cause is Cause.ORDER or each.target_spot.reference == event.terms.id:  # Or more funding.
                event.lacking[_position(each.asset, each.source, each.source_spot)] -= each.amount
                event.lacking[_position(each.asset, each.target, each.target_spot)] += each.amount
            if each.cause is Cause.ORDER:  # An order may take what arrives, also from customers.
                event.seized.add((each.asset, each.source, SHARE))
        if not is_done:
            return
        if +event.register != positions(task.after, asset):
            yield "units moved during the conversion"
        for (what, account, sort, _), amount in event.lacking.items():
            if amount and (what, account, sort) not in event.seized:
                spot = ("free units", "customer's share", "lock", "encumbrance")[sort]
                yield f"{spot} of {name(account)} {'lacks' if amount > 0 else 'keeps'} {abs(amount)} {asset_text(what)}"
        self.counts["reorganisations: positions that were checked"] += len(event.lacking)
        self.counts["reorganisations: elections that were settled"] += len(event.elections)

    def block(self, block: Block) -> Iterator[str]:
        self.ended.clear()
        for key, was, now in block.changed(Reorganisation):
            if was is None:
                self.events[key[1:33]] = Event(
                    now.terms, block.after.row(ActionRow, ActionRow.key(key[1:33])).record_ms, block.time_ms
                )
            elif now and now.terms.record_day != was.terms.record_day:
                event = self.events[key[1:33]]
                self.counts["stops: record dates that moved"] += 1
                if block.rules_version >= 6 or not block.may_move(event.record_ms):
                    yield "a record date has moved without a stop"
                event.terms = replace(event.terms, record_day=now.terms.record_day)
                event.record_ms = block.after.row(ActionRow, ActionRow.key(key[1:33])).record_ms
        for act in block.operations:
            if isinstance(act, AnnounceReorganisation):
                self.events[act.id].terms, self.events[act.id].is_signed = act, True
            elif isinstance(act, WithdrawAction) and act.action in self.events:
                self.events[act.action].is_withdrawn = True
            elif isinstance(act, Elect):
                self.events[act.action].elections[act.by, act.option] = act.units
        dragged = {
            now.terms.asset
            for key, was, now in block.changed(Reorganisation)
            if was is None and not self.events[key[1:33]].is_signed and block.rules_version < 6
        }
        self._supersede(block.after, dragged)
        for event in self.events.values():
            if event.is_withdrawn:
                continue
            if not event.tasks:
                yield from self._compare_elections(block, event)
            if event.record_ms <= block.time_ms:
                self.counts["reorganisations: transactions while a register was closed"] += len(block.operations)
                is_moved = any(each.asset == event.terms.asset for each in block.movements[block.task_movements :])
                if block.changes_holders(event.terms.asset) or (is_moved and (event.tasks or block.rules_version < 6)):
                    yield f"a transaction moved {asset_text(event.terms.asset)} while its register was closed"

    def _compare_elections(self, block: Block, event: Event) -> Iterator[str]:
        """The elected units and their subscription money are set aside, unless an order has taken some."""
        terms = event.terms
        for (account, option), units in list(event.elections.items()):
            reference = event.reference(account, option)
            wanted = {terms.asset: units, terms.money: Outturns.of(terms, block.after).subscription(units)}
            rows = {asset: block.after.row(Encumbrance, asset + account + reference) for asset in wanted if asset}
            if all((row.amount if row else 0) == wanted[asset] for asset, row in rows.items()):
                if not units:
                    del event.elections[account, option]
            elif rows[terms.asset] and _is_reduced(block, event, account, units, rows):
                event.elections[account, option] = rows[terms.asset].amount
            elif any(rows.values()):
                yield f"an election of {name(account)} has set aside the wrong amounts"
            else:
                is_taken = any(x.source == account and x.operation == Order.code for x in block.movements)
                yield from self._void(Election(terms.id, account, option, units, 0), is_taken)


def _is_reduced(block: Block, event: Event, account: bytes, units: int, rows: dict[bytes, Encumbrance]) -> bool:
    """After the record date, an election loses only the units that an order takes, or whose money it takes."""
    terms, kept, taken = event.terms, rows[event.terms.asset].amount, Counter()
    for each in block.movements:
        taken[each.asset] += each.amount * (each.source == account and each.cause is Cause.ORDER)
    paid = rows[terms.money].amount if rows.get(terms.money) else 0
    is_explained = 0 < units - kept <= (units if paid and taken[terms.money] else taken[terms.asset])
    is_late = block.rules_version >= 6 and block.time_ms >= event.record_ms
    return is_late and is_explained and paid == Outturns.of(terms, block.after).subscription(kept)


def _ended_by(task: Task, event: Event) -> Iterator[str]:
    """Yield the business that a task has touched, apart from the action's own elections and funding."""
    yield from (kind.__name__ for kind in _BUSINESS if any(was != now for _, was, now in task.changed(kind)))
    for each in task.movements:
        if each.source_spot.reference[:16] not in (b"", event.terms.id[:16]):
            yield f"business with {each.source_spot.bucket.name.lower()} units"


def _payout(books: Books, event: Event, grant: GrantRow) -> Counter[bytes]:
    """Return what a merger owes for vested options: the outturns that are not assumed, if their cash pays the price."""
    terms, outturns = event.terms, Outturns.of(event.terms, books, event.supply)
    is_merger = terms.kind is Kind.MERGER or terms.kind > Kind.TENDER
    if not is_merger or grant.terms.asset != terms.asset or 0 < grant.expiry_ms <= event.record_ms:
        return Counter()
    units = grant.exercisable((event.record_ms - 1) // DAY_MS)
    for each in terms.outturns:
        row = books.row(ClassRow, ClassRow.key(each.asset))
        if each.option == terms.default_option and row and row.company in (grant.company, terms.by):
            outturns = replace(outturns, terms=replace(terms, outturns=tuple(x for x in terms.outturns if x != each)))
            break
    gains, price = +outturns.exchanged(units), Fraction(units * grant.price, grant.share * 10**8)
    for asset in gains:
        if price and asset[:12] == grant.terms.money[:12]:
            gains[asset], price = gains[asset] - ceil(price * 10 ** books.asset(asset).decimals), 0
    return Counter() if price or min(gains.values(), default=0) < 0 else +gains


def _is_excepted(event: Event, movement: Movement) -> bool:
    """A regulatory order may take units that become free, and the buyer in a drag-along gets the shares."""
    is_bought = (movement.asset, movement.source, movement.target) == (event.terms.asset, None, event.terms.by)
    return movement.cause is Cause.ORDER or (is_bought and not event.is_signed)


def _due(event: Event, register: Counter[Position], outturns: Outturns) -> Counter[Position]:
    """Return the gain or loss of each position, the funding included."""
    terms, due, asset = event.terms, Counter(), event.terms.asset

    def credit(gains: Counter[bytes], *spots: tuple[bytes, int, bytes]) -> None:
        for what, amount in gains.items():
            due[what, terms.by, ENCUMBERED, terms.id] -= amount * (what != asset)
            due.update({(what, *spot): amount for spot in spots})

    tendered, seen, elected = sum(event.elections.values()), 0, set()
    for (account, option), units in sorted(event.elections.items(), key=lambda item: event.reference(*item[0])):
        accepted, seen = drawn(seen, units, min(terms.units or tendered, tendered), tendered), seen + units
        aside, free = (account, ENCUMBERED, event.reference(account, option)), (account, FREE, b"")
        elected.add(aside)
        for what, amount, receiver in ((asset, units, account), (terms.money, outturns.subscription(units), terms.by)):
            due[what, *aside] -= amount
            due[what, receiver, FREE, b""] += amount
        credit(outturns.exchanged(accepted, option), free)
        due[asset, terms.by, FREE, b""] += accepted * (terms.kind is Kind.TENDER)
    seen, start = 0, int.from_bytes(terms.id, "big") % (event.supply or 1)
    for (_, *spot), units in sorted(register.items()) if is_mandatory(terms) else ():
        account, sort, _ = spot = tuple(spot)
        if sort == FREE:
            units -= sum(share for at, share in register.items() if at[1:3] == (account, SHARE))
        taken = drawn(seen, units, terms.units, event.supply, start) if terms.kind is Kind.PARTIAL_CALL else units
        seen += units
        if spot not in elected:
            credit(outturns.exchanged(taken), spot, *[(account, FREE, b"")] * (sort == SHARE))
    return Counter({position: change for position, change in due.items() if change})


def positions(books: Books, asset: bytes) -> Counter[Position]:
    found = Counter()
    for kind in _ROWS:
        found.update(_positions_in(kind, books.rows(kind, b"" if kind is Beneficiary else asset)))
    return Counter({position: units for position, units in found.items() if position[0] == asset and units})


def _positions_in(kind: type, rows: Iterable[tuple[bytes, object]]) -> dict[Position, int]:
    rows = [(key, row) for key, row in rows if row is not None]
    if kind is Holding:
        return {(key[:16], key[16:], FREE, b""): row.free for key, row in rows}
    if kind is Beneficiary:
        return {(key[32:48], key[:32], SHARE, key[48:]): row.amount for key, row in rows if key[48:] != NOBODY}
    return {(key[:16], key[16:48], LOCKED if kind is Lock else ENCUMBERED, key[48:]): row.amount for key, row in rows}


def _position(asset: bytes, account: bytes, spot) -> Position:
    return asset, account, {Bucket.FREE: FREE, Bucket.LOCKED: LOCKED}.get(spot.bucket, ENCUMBERED), spot.reference


def _is_ordered(books: Books, election: Election, terms: AnnounceReorganisation) -> bool:
    is_over_asset = any(books.asset(each).flags & AssetFlag.ORDERED for each in (terms.asset, terms.money) if each)
    return is_over_asset or bool(books.account(election.account).flags & AccountFlag.ORDERED)
