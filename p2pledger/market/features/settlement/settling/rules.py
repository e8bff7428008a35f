"""The rules by which a participant locks or settles a trade."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions import permissions
from p2pledger.market.conditions.parties import has_role, signer_of
from p2pledger.market.features.settlement.queue.listing import free_units_needed
from p2pledger.market.features.settlement.rows import put_instruction
from p2pledger.market.features.settlement.settling.early_locks import require_earlier_trades_covered
from p2pledger.market.features.settlement.settling.finality import settle_instruction
from p2pledger.market.features.settlement.settling.locking import lock_instruction
from p2pledger.market.features.settlement.timing.real_time import has_settled_early
from p2pledger.market.features.settlement.trade.record import Participation, load_participation
from p2pledger.market.features.settlement.unusual import charge_legs, note_settlement
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.market.instructions import LockInstruction, Settle
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.properties import Role

type RequireCovered = Callable[[Books, BlockContext, Sequence[bytes], int], None]
"""``require_earlier_trades_covered``, or its frozen predecessor."""


class LockInstructionRule:
    """Validates an instruction and reserves all of its units, which makes it irrevocable.

    who may     a participant; a venue for its own instructions only
    signed by   by, and agreed_by
    needs       an accepted, matched instruction that all participants have affirmed and none holds; a cut-off that has
                not passed; permission, venue and eligibility for every leg; enough free units of every deliverer;
                from rules version 9 on, the signature of each deliverer whose trades with an earlier date need them,
                and from version 10 on of all deliverers if they have over 2,048 open instructions
    changes     the units move from free to settling; the time, rules version and calendar times are recorded;
                settlement is scheduled. Nothing, if it has settled in a real-time market
    refuses     not_permitted, unknown_instruction, retired, not_a_participant, irrevocable, instruction_closed,
                bad_legs, not_matched, on_hold, late, venue_off, not_permitted, insufficient_free, block_full,
                the guards
    """

    def __init__(self, require_covered: RequireCovered = require_earlier_trades_covered) -> None:
        self._require_covered = require_covered

    def must_sign(self, books: Books, operation: LockInstruction) -> Iterator[bytes]:
        yield operation.by
        yield from operation.agreed_by

    def execute(self, books: Books, operation: LockInstruction, block: BlockContext) -> None:
        permissions.require(books, block, operation.by, operation.code)
        part = _load_participation(books, operation.instruction, operation.by)
        if has_settled_early(books, block, part.row):
            return
        if part.row.is_open and part.row.is_locked:
            raise Refused(Reason.IRREVOCABLE)

        taken = free_units_needed(books, part.trade, part.row) if block.has(Gate.LOCKS_RESPECT_DATES) else {}
        locked, _ = lock_instruction(books, block, part.trade, part.row, operation.code)
        put_instruction(books, part.trade, locked)
        agreeing = {signer_of(books, account) for account in (operation.by, *operation.agreed_by)}
        unagreed = [holding for holding in taken if signer_of(books, holding[16:]) not in agreeing]
        self._require_covered(books, block, unagreed, locked.effective_day)  # It checks the units that are left.


class SettleRule:
    """Settles all legs of an instruction atomically, locking it first if necessary.

    who may     a participant; a venue for its own instructions only
    signed by   by
    needs       the requirements of *lock_instruction*, unless it is locked; the market has opened on its settlement
                date
    changes     all units move to their receivers; the instruction is settled, and final. Nothing, if it has already
                settled in a real-time market
    refuses     not_permitted, unknown_instruction, retired, not_a_participant, instruction_closed, as
                *lock_instruction*, too_early, quarantined, the guard of regulatory orders
    """

    def must_sign(self, books: Books, operation: Settle) -> Iterator[bytes]:
        yield operation.by

    def execute(self, books: Books, operation: Settle, block: BlockContext) -> None:
        permissions.require(books, block, operation.by, operation.code)
        part = _load_participation(books, operation.instruction, operation.by)
        note_settlement(books, block, part.trade, part.row)
        if has_settled_early(books, block, part.row):
            return
        charge_legs(block.effort, part.row)
        settle_instruction(books, block, part.trade, part.row, operation.code)


def _load_participation(books: Books, instruction: bytes, account: bytes) -> Participation:
    """Load an account's part in a trade. A venue is told why it has none in the trades of others."""
    try:
        return load_participation(books, instruction, account)
    except Refused as refusal:
        if refusal.reason is Reason.NOT_A_PARTICIPANT and has_role(books, account, Role.VENUE):
            raise Refused(refusal.reason, "venues settle trades of their own only") from None
        raise
