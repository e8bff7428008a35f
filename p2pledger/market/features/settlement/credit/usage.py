"""A trade's usage of limits and committed positions, from entry to end.

    event                                effect                                                function
    a venue's trade is entered           its legs use the deliverers' positions at that venue  use_commitments
    it is matched and all have affirmed  its legs use limits                                   use_limits
    it is split or replaced              the new instructions inherit its usage                pass_credit
    a piece is allocated to an account   it also uses that account's limits                    use_allocated
    its legs are transformed             each outturn takes over its share of the usage        transform_usage
    just before its units are taken      its committed units become free units                 draw_commitments
    it enters a netting cycle            the same, and the amounts are recorded                draw_for_cycle
    the cycle removes it                 those units are committed again                       recommit
    it settles or is cancelled           its remaining usage is released                       free_credit

Limits are used only after all consent; otherwise a stranger's instruction could exhaust a credit line. Each leg records
its usage of each counter and releases exactly that, so a limit set later ignores earlier trades. A charge that is paid
from the proceeds needs neither committed units nor a credit line. The other limits count it in full.

The core does the same for common trades (``native/market/credit.c``): keep both in sync.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Annotated, ClassVar, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.conditions.limits import KINDS, LimitRow, leg_limit_key, limits_over, require_within
from p2pledger.market.features.settlement.credit.commitments import CommitmentRow, Position, new_position
from p2pledger.market.features.settlement.legs.charges import legs_to_fund, paid_from_proceeds
from p2pledger.market.features.settlement.rows import (
    AffirmationRow,
    InstructionRow,
    LegRow,
    TradeId,
    affirmation_key,
    leg_key,
    leg_rule,
    legs_of,
    require_participant,
)
from p2pledger.market.holdings.buckets import FREE_SPOT, amount_in
from p2pledger.market.holdings.due import DueKind, schedule
from p2pledger.market.holdings.movement import Cause, Movement
from p2pledger.market.move import move
from p2pledger.market.rule import BlockContext, Refused, require_no_overflow
from p2pledger.market.slow_paths import SlowPath
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.credit import LimitKind
from p2pledger.primitives.market.instructions import Origin
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.schemas import since

_MAX_FURTHER: Final = 32
"""The most further limits of one leg. Only allocations of allocations come near it."""


@dataclass(frozen=True, slots=True)
class UseRow(PartRow):
    """One leg's usage of its deliverer's committed position and of each kind of limit, in the table CREDIT.

    A row of zeros is not kept.
    """

    table: ClassVar[Table] = Table.CREDIT
    kind: ClassVar[int] = 6

    committed: int = 0
    limits: tuple[int, ...] = (0,) * len(KINDS)
    counted_for: Annotated[tuple[bytes, ...], since(4)] = ()
    """The deliverer, receiver and venue of the original leg, if this leg has inherited its usage.

    The core leaves such rows to Python.
    """
    drawn: Annotated[int, since(5)] = 0
    """Committed units that a closing cycle has taken. If it removes the trade, they are committed again."""
    further: Annotated[tuple[bytes, ...], since(8)] = ()
    """The keys of the limits of firms and allocated accounts. Their amounts follow the first four in ``limits``."""

    def sides(self, row: InstructionRow, leg: LegRow) -> tuple[bytes, ...]:
        """Return the deliverer, the receiver and the venue whose counters the leg uses."""
        return self.counted_for or (leg.giver, leg.taker, row.by)

    def limit_keys(self, row: InstructionRow, leg: LegRow) -> list[bytes]:
        """Return the key for each amount in ``limits``."""
        deliverer, receiver, venue = self.sides(row, leg)
        return [*(leg_limit_key(kind, deliverer, receiver, leg.asset, venue) for kind in KINDS), *self.further]


_NO_USE: Final = UseRow()


def _put_use(books: Books, identifier: bytes, index: int, use: UseRow) -> None:
    books.put(
        UseRow, UseRow.key(leg_key(identifier, index)), use if use.committed or use.drawn or any(use.limits) else None
    )


def _uses(books: Books, identifier: bytes) -> list[tuple[int, LegRow, UseRow]]:
    """Return (leg number, leg, usage) for each leg that uses a position or a limit."""
    if books.is_empty(Table.CREDIT):
        return []
    return [
        (index, leg, use)
        for index, leg in enumerate(legs_of(books, identifier))
        if (use := books.row(UseRow, UseRow.key(leg_key(identifier, index)))) is not None
    ]


def _position_for(books: Books, row: InstructionRow, leg: LegRow, use: UseRow) -> tuple[Position, CommitmentRow]:
    deliverer, _, venue = use.sides(row, leg)
    position = Position(deliverer, leg.asset, venue)
    commitment = position.read(books)
    assert commitment is not None, "the state is broken: a trade uses a position that is not there"
    return position, commitment


def _used[Counted: (LimitRow, CommitmentRow)](row: Counted, amount: int) -> Counted:
    return replace(row, used=row.used + amount, peak=max(row.peak, row.used + amount))


def _freed[Counted: (LimitRow, CommitmentRow)](row: Counted, amount: int) -> Counted:
    assert amount <= row.used, "the state is broken: a trade frees more than is used"
    return replace(row, used=row.used - amount, freed=min(row.freed + amount, U64_MAX))


def use_commitments(books: Books, block: BlockContext, identifier: TradeId, row: InstructionRow) -> InstructionRow:
    """Charge a venue's new trade to the positions committed to it. Refuse with ``over_limit`` if a capped position is
    too small.

    A deliverer whose legs are all covered has agreed by setting the units aside. Return the row with these
    affirmations.
    """
    if books.is_empty(Table.CREDIT):
        return row
    is_covered: dict[bytes, bool] = {}
    for index, leg in legs_to_fund(legs_of(books, identifier)).items():
        position, part = Position(leg.giver, leg.asset, row.by), 0
        commitment = position.read(books)
        if commitment is not None and block.time_ms < commitment.ends_ms:
            commitment, part = position.draw(books, commitment, leg.amount, index)
            if part:
                position.write(books, _used(commitment, part))
                _put_use(books, identifier, index, UseRow(part))
        is_consent = commitment is not None and commitment.is_consent(block)
        is_covered[leg.giver] = is_covered.get(leg.giver, True) and part == leg.amount and is_consent
    for deliverer, covered in is_covered.items():
        if covered and not (stated := require_participant(books, identifier, deliverer)).affirmed:
            books.put(AffirmationRow, affirmation_key(identifier, deliverer), replace(stated, affirmed=True))
            row = replace(row, affirmed=row.affirmed + 1)
    return row


def use_limits(books: Books, identifier: TradeId, row: InstructionRow, *, by_firm: bool = False) -> None:
    """Count a matched trade against all limits once its last affirmation has come, or refuse with ``over_limit``."""
    if row.affirmed != row.participants or books.is_empty(Table.CREDIT):
        return
    legs = legs_of(books, identifier)
    for index, (leg, proceeds) in enumerate(zip(legs, paid_from_proceeds(legs), strict=True)):
        use = books.row(UseRow, UseRow.key(leg_key(identifier, index))) or _NO_USE
        keys = limits_over(books, leg.giver, leg.taker, leg.asset, row.by, by_firm=by_firm)
        try:
            amounts = [_use_limit(books, identifier, row, leg, key, use.committed + proceeds) for key in keys]
        except Refused as refusal:
            raise Refused(refusal.reason, leg_rule(index, refusal)) from None
        if any(amounts):
            _put_use(books, identifier, index, _with_amounts(UseRow(use.committed), keys, amounts))


def require_room_for_charges(
    books: Books,
    block: BlockContext,
    identifier: TradeId,
    row: InstructionRow,
    present: Sequence[LegRow],
    charges: Sequence[LegRow],
) -> None:
    """Refuse with ``over_limit`` unless a report's further charges fit its positions and limits. Count none.

    The proceeds are those that its trade's ``present`` legs leave.
    """
    if books.is_empty(Table.CREDIT):
        return
    mark, proceeds = books.savepoint(), paid_from_proceeds([*present, *charges])[len(present) :]
    try:
        for leg, covered in zip(charges, proceeds, strict=True):
            position, part = Position(leg.giver, leg.asset, row.by), 0
            if (commitment := position.read(books)) and block.time_ms < commitment.ends_ms and covered < leg.amount:
                commitment, part = position.draw(books, commitment, leg.amount - covered)
                position.write(books, _used(commitment, part))
            for key in limits_over(books, leg.giver, leg.taker, leg.asset, row.by, by_firm=True):
                _use_limit(books, identifier, row, leg, key, covered + part)
    finally:
        books.roll_back_to(mark)


def use_allocated(books: Books, piece: bytes, row: InstructionRow, block_legs: Sequence[LegRow]) -> None:
    """Count an allocation against the limits that did not cover its block, or refuse with ``over_limit``.

    ``block_legs`` are its legs with the block's accounts. The inherited usage stays, so no allocation escapes a limit.
    """
    if books.is_empty(Table.CREDIT):
        return
    legs = legs_of(books, piece)
    for index, (before, leg, proceeds) in enumerate(zip(block_legs, legs, paid_from_proceeds(legs), strict=True)):
        use = books.row(UseRow, UseRow.key(leg_key(piece, index))) or UseRow(counted_for=_NO_USE.sides(row, before))
        keys = use.limit_keys(row, leg)
        met, covering = (limits_over(books, x.giver, x.taker, x.asset, row.by, by_firm=True) for x in (before, leg))
        added = [key for key in covering if key not in met and key not in keys]
        amounts = [_use_limit(books, piece, row, leg, key, use.committed + proceeds) for key in added]
        use = _with_amounts(use, keys + added, [*use.limits, *amounts])
        if len(use.further) > _MAX_FURTHER:
            raise Refused(Reason.BAD_PART, "the trade was allocated too often")
        _put_use(books, piece, index, use)


def _with_amounts(use: UseRow, keys: Sequence[bytes], amounts: Sequence[int]) -> UseRow:
    """Return a usage of these limits, of which the first four are those of its own accounts."""
    own = len(KINDS)
    further = {key: amount for key, amount in zip(keys[own:], amounts[own:], strict=True) if amount}
    return replace(use, limits=(*amounts[:own], *further.values()), further=tuple(further))


def _use_limit(
    books: Books,
    identifier: bytes,
    row: InstructionRow,
    leg: LegRow,
    key: bytes,
    covered: int,
    *,
    is_owed: bool = False,
) -> int:
    """Count a leg against one limit, and return the amount counted. Its ``covered`` part takes no credit.

    A leg that a reorganisation has created ``is_owed`` already, so it may exceed the limit.
    """
    kind = KINDS[key[0]]
    limit = books.row(LimitRow, key)
    if limit is None or not limit.is_active or (kind is LimitKind.VENUE and row.origin is not Origin.VENUE):
        return 0
    amount = max(0, leg.amount - covered) if kind is LimitKind.CREDIT else leg.amount
    if not is_owed:
        require_within(books, key, limit, amount)
    amount = min(amount, U64_MAX - limit.used)
    if kind is LimitKind.TRUST and books.row(AffirmationRow, affirmation_key(identifier, leg.taker)) is None:
        return 0  # The receiver has not agreed to this delivery, so it must not block the receiver's own trades.
    books.put(LimitRow, key, _used(limit, amount))
    return amount


def committed_to(books: Books, identifier: bytes, row: InstructionRow) -> dict[tuple[bytes, bytes], int]:
    """Return the committed units that are set aside for this trade, by (deliverer, asset)."""
    found: dict[tuple[bytes, bytes], int] = {}
    for _, leg, use in _uses(books, identifier):
        if use.committed:
            position, commitment = _position_for(books, row, leg, use)
            side = leg.giver, leg.asset
            found[side] = min(found.get(side, 0) + use.committed, position.units(books, commitment))
    return found


def commitments_of(books: Books, identifier: TradeId, row: InstructionRow) -> dict[bytes, tuple[bytes, int]]:
    """Return the reference of each position that this trade uses, and the units used, by holding (48 bytes).

    A position has fewer units than that after a seizure.
    """
    found: dict[bytes, tuple[bytes, int]] = {}
    for _, leg, use in _uses(books, identifier):
        if use.committed:
            _, earlier = found.get(leg.asset + leg.giver, (b"", 0))
            found[leg.asset + leg.giver] = _position_for(books, row, leg, use)[1].reference, earlier + use.committed
    return found


def pass_credit(books: Books, identifier: TradeId, row: InstructionRow, piece: bytes, taken: Mapping[int, int]) -> None:
    """Pass a trade's usage to a piece of it, up to the piece's amounts. No counter changes, and it never refuses.

    ``taken`` maps the number of a leg of the trade to the number of the corresponding leg of the piece.
    """
    for index, leg, use in _uses(books, identifier):
        if index not in taken:
            continue
        share = books.row(LegRow, leg_key(piece, taken[index]))
        assert share is not None, "a piece is written before it takes over credit"
        committed = min(use.committed, share.amount) if share.giver == leg.giver else 0
        passed = [
            min(amount, share.amount - committed if key[0] == LimitKind.CREDIT else share.amount)
            for key, amount in zip(use.limit_keys(row, leg), use.limits, strict=True)
        ]
        kept = tuple([amount - part for amount, part in zip(use.limits, passed, strict=True)])
        _put_use(books, piece, taken[index], UseRow(committed, tuple(passed), use.sides(row, leg), further=use.further))
        _put_use(books, identifier, index, replace(use, committed=use.committed - committed, limits=kept))


def transform_usage(
    books: Books,
    block: BlockContext,
    identifier: TradeId,
    row: InstructionRow,
    successors: Sequence[tuple[int, LegRow]],
) -> None:
    """Pass a trade's usage to its new legs, each with the number of the present leg that it replaces."""
    if books.is_empty(Table.CREDIT):
        return
    legs, uses = legs_of(books, identifier), {index: use for index, _, use in _uses(books, identifier)}
    for index, use in uses.items():
        _add_usage(books, row, legs[index], use, -1)
        _put_use(books, identifier, index, _NO_USE)
        if use.committed and (index, legs[index]) not in successors:
            reference = _position_for(books, row, legs[index], use)[1].reference
            schedule(books, block.time_ms, DueKind.RETURN_COMMITTED, reference)
    for number, (index, leg) in enumerate(successors):
        old, use = legs[index], uses.get(index, _NO_USE)
        committed, *limits = (each * leg.amount // old.amount for each in (use.committed, *use.limits))
        if leg.asset == old.asset:
            use = _add_usage(books, row, leg, replace(use, committed=committed, limits=tuple(limits)), 1)
        else:
            committed = committed and _commit_outturn(
                books, block, *_position_for(books, row, old, use), leg, committed
            )
            use = _use_outturn(books, block, identifier, row, leg, replace(use, committed=committed))
        _put_use(books, identifier, number, use)


def _use_outturn(
    books: Books, block: BlockContext, identifier: TradeId, row: InstructionRow, leg: LegRow, use: UseRow
) -> UseRow:
    """Count a leg in a new asset for the accounts of the old leg's usage, and return its own usage."""
    deliverer, receiver, venue = use.sides(row, leg)
    by_firm = block.has(Gate.FIRMS_ARE_RESPONSIBLE)
    keys = limits_over(books, deliverer, receiver, leg.asset, venue, by_firm=by_firm)
    if by_firm:  # An allocation has other accounts than its block.
        keys += [x for x in limits_over(books, leg.giver, leg.taker, leg.asset, venue, by_firm=True) if x not in keys]
    if row.affirmed != row.participants:
        return _with_amounts(use, keys, [0] * len(keys))
    amounts = [_use_limit(books, identifier, row, leg, key, use.committed, is_owed=True) for key in keys]
    return _with_amounts(use, keys, amounts)


def _add_usage(books: Books, row: InstructionRow, leg: LegRow, use: UseRow, sign: int) -> UseRow:
    """Add a leg's usage to the counters, or subtract it, as far as it fits. Return the usage that was counted."""
    committed, limits = use.committed, list(use.limits)
    if committed:
        position, commitment = _position_for(books, row, leg, use)
        committed = committed if sign < 0 else min(committed, U64_MAX - commitment.used)
        position.write(books, replace(commitment, used=commitment.used + sign * committed))
    for at, key in enumerate(use.limit_keys(row, leg)):
        if limits[at] and (limit := books.row(LimitRow, key)) is not None:
            limits[at] = limits[at] if sign < 0 else min(limits[at], U64_MAX - limit.used)
            books.put(LimitRow, key, replace(limit, used=limit.used + sign * limits[at]))
    return replace(use, committed=committed, limits=tuple(limits))


def _commit_outturn(
    books: Books, block: BlockContext, source: Position, commitment: CommitmentRow, leg: LegRow, wanted: int
) -> int:
    """Move an outturn of committed units to the venue's position in its own asset. Return the amount."""
    position, account = Position(source.account, leg.asset, source.venue), source.account
    amount = min(wanted, amount_in(books, leg.asset, account, commitment.spot))
    if not amount:
        return 0
    row = position.read(books) or new_position(books, block, position)
    position.write(books, row)
    move(books, block, Movement(leg.asset, account, commitment.spot, account, FREE_SPOT, amount, Cause.RETURN, 0))
    try:  # By way of the free units, where a regulatory order that waits for them takes them.
        require_no_overflow(row.used, amount)
        move(books, block, Movement(leg.asset, account, FREE_SPOT, account, row.spot, amount, Cause.SETTLEMENT, 0))
    except Refused:
        return 0
    position.write(books, _used(row, amount))
    return amount


def draw_commitments(books: Books, block: BlockContext, identifier: bytes, row: InstructionRow, operation: int) -> None:
    """Move a trade's committed units to the free units, from which the caller takes them. It never refuses."""
    for index, leg, use in _uses(books, identifier):
        if use.committed:
            position, commitment = _position_for(books, row, leg, use)
            position.write(books, _freed(commitment, use.committed))
            _put_use(books, identifier, index, replace(use, committed=0))
            there = min(use.committed, position.units(books, commitment))
            if there < use.committed:
                block.effort.note(SlowPath.COMMITTED_UNITS_GONE)
            position.give_back(books, block, commitment, there, operation)


def draw_for_cycle(books: Books, block: BlockContext, identifier: bytes, row: InstructionRow) -> dict[bytes, int]:
    """Free a trade's committed units for a netting cycle, and record them so that ``recommit`` can undo it.

    Return the units by asset and deliverer (48 bytes).
    """
    for index, leg, use in _uses(books, identifier):
        if use.committed:
            position, commitment = _position_for(books, row, leg, use)
            there = min(use.committed, position.units(books, commitment))
            position.write(books, _freed(commitment, use.committed))
            _put_use(books, identifier, index, replace(use, committed=0, drawn=there))
            position.give_back(books, block, commitment, there, 0)
    return drawn_for_cycle(books, identifier)


def drawn_for_cycle(books: Books, identifier: bytes) -> dict[bytes, int]:
    """Return the committed units that a cycle has taken for a trade, by asset and deliverer (48 bytes)."""
    found: dict[bytes, int] = {}
    for _, leg, use in _uses(books, identifier):
        if use.drawn:
            found[leg.asset + leg.giver] = found.get(leg.asset + leg.giver, 0) + use.drawn
    return found


def recommit(books: Books, block: BlockContext, identifier: bytes, row: InstructionRow) -> None:
    """Commit again the units that ``draw_for_cycle`` took, once they are free, unless a regulatory order has reached
    them.
    """
    for index, leg, use in _uses(books, identifier):
        if use.drawn:
            position, commitment = _position_for(books, row, leg, use)
            mark, amount = books.savepoint(), use.drawn
            try:
                # This is no new use, so a quarantine or suspension that began during the close does not stop it.
                back = Movement(
                    leg.asset, leg.giver, FREE_SPOT, leg.giver, commitment.spot, amount, Cause.SETTLEMENT, 0
                )
                require_no_overflow(commitment.used, amount)
                move(books, block, back)
            except Refused:
                books.roll_back_to(mark)
                amount = 0
            position.write(books, replace(_used(commitment, amount), freed=max(0, commitment.freed - amount)))
            _put_use(books, identifier, index, replace(use, committed=amount, drawn=0))


def free_credit(books: Books, identifier: TradeId, row: InstructionRow) -> None:
    """Release all limits and committed units that a trade still uses. It never refuses."""
    for index, leg, use in _uses(books, identifier):
        if use.committed:
            position, commitment = _position_for(books, row, leg, use)
            position.write(books, _freed(commitment, use.committed))
            if not commitment.is_capped:  # The time of entry has passed, so the next scheduled task returns the units.
                schedule(books, row.entry.time_ms, DueKind.RETURN_COMMITTED, commitment.reference)
        for key, amount in zip(use.limit_keys(row, leg), use.limits, strict=True):
            if amount:
                limit = books.row(LimitRow, key)
                assert limit is not None, "the state is broken: a trade uses a limit that is not there"
                books.put(LimitRow, key, _freed(limit, amount))
        _put_use(books, identifier, index, _NO_USE)
