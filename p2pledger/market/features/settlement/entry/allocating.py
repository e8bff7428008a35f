"""The rule that allocates a block trade to sub-accounts."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions import permissions
from p2pledger.market.conditions.calendars import require_calendar
from p2pledger.market.conditions.markets import has_defaulted, market_of, member_of
from p2pledger.market.conditions.parties import holder_of, same_party, side_of
from p2pledger.market.features.settlement.credit.usage import committed_to, pass_credit, use_allocated
from p2pledger.market.features.settlement.legs.description import opposing_parties
from p2pledger.market.features.settlement.legs.former_legs import cut_former_legs
from p2pledger.market.features.settlement.lifecycle.ending import terminate
from p2pledger.market.features.settlement.lifecycle.participants import with_participant
from p2pledger.market.features.settlement.matching.venue_reports import place_allocations
from p2pledger.market.features.settlement.rows import (
    IsoReason,
    LegRow,
    Processing,
    Settlement,
    Situation,
    TradeId,
    principal_of,
    put_instruction,
    require_instruction,
    require_revocable,
    waiting_reason,
    with_due,
)
from p2pledger.market.features.settlement.trade.parts import (
    Allocator,
    Pieces,
    SplittableTrade,
    add_piece,
    allocations_of,
    as_splittable,
    pass_consent,
    require_consent,
    require_few_legs,
)
from p2pledger.market.features.settlement.trade.record import TradeRecord, record_of
from p2pledger.market.features.settlement.trade.trade_keys import reference_of
from p2pledger.market.holdings.due import DueKind
from p2pledger.market.rule import BlockContext, Refused, require_amount, require_asset
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.fails import AllocateBlock
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.text.amounts import amount_text


class AllocateBlockRule:
    """Replaces a block trade by one instruction for each sub-account, which takes the block account's place in it.

    who may     the buyer or the seller of the block
    signed by   account, each sub-account, and agreed_by
    needs       a matched and affirmed instruction with one delivery, neither locked nor failing; quantities that add up
                to it; each other side's signature. That side's consent to parts of these sizes suffices if all
                sub-accounts belong to the block account's party and that account is not a member of the market
    changes     the block is cancelled; each allocation is matched, affirmed, and due when the block was
    refuses     not_permitted, unknown_instruction, retired, instruction_closed, irrevocable, not_matched, bad_part,
                not_a_participant, zero_amount, self_trade, over_limit
    """

    def must_sign(self, books: Books, operation: AllocateBlock) -> Iterator[bytes]:
        yield operation.account
        yield from (each.account for each in operation.allocations)
        yield from operation.agreed_by

    def execute(self, books: Books, operation: AllocateBlock, block: BlockContext) -> None:
        permissions.require(books, block, operation.account, operation.code)
        trade = _load_block_trade(books, operation.instruction)
        whole = as_splittable(books, trade.legs, operation.asset)
        _validate_shares(books, operation, whole)
        _validate_consents(books, block, operation, trade, whole)
        _validate_market(books, block, operation, trade, whole)

        pieces = books.row(Pieces, Pieces.key(trade.id)) or Pieces()
        _add_allocations(books, block, operation, trade, whole, first_number=pieces.parts + 1)
        if block.has(Gate.LABELLED_CHARGES):
            pieces = replace(pieces, allocated_by=operation.account, shares=operation.allocations)
        books.put(Pieces, Pieces.key(trade.id), replace(pieces, allocations=len(operation.allocations)))
        terminate(books, block, trade.id, trade.row, Processing.CANCELLED, IsoReason.CANI, Situation.ALLOCATED)
        if block.has(Gate.PLACE_OF_TRADE):
            place_allocations(books, block, trade.id, allocations_of(books, trade.id))


def _load_block_trade(books: Books, instruction: bytes) -> TradeRecord:
    """Return the trade to which an instruction belongs. Refuse unless its status and size allow an allocation."""
    identifier, row = principal_of(books, instruction)
    require_revocable(row)
    if not row.is_agreed:
        raise Refused(Reason.NOT_MATCHED, f"{row.affirmed} of {row.participants} have affirmed")
    if row.settlement is Settlement.FAILING or row.due_kind not in (DueKind.SETTLE, DueKind.RECYCLE):
        raise Refused(Reason.BAD_PART, "a block is allocated before the ledger tries to settle it")
    require_few_legs(row)
    return record_of(books, identifier, row)


def _validate_shares(books: Books, operation: AllocateBlock, whole: SplittableTrade) -> None:
    """Refuse unless the allocations share out one side's whole delivery, and none would trade with itself."""
    account, delivery = operation.account, whole.delivery
    if account not in (delivery.giver, delivery.taker):
        raise Refused(Reason.NOT_A_PARTICIPANT, "the buyer or the seller allocates a block")
    quantities = [each.quantity for each in operation.allocations]
    require_amount(min(quantities))
    if sum(quantities) != delivery.amount:
        wanted = amount_text(delivery.amount, require_asset(books, delivery.asset).decimals)
        raise Refused(Reason.BAD_PART, f"allocations must add up to {wanted}")
    for leg in (each for each in whole.legs if account in (each.giver, each.taker)):
        other = leg.taker if leg.giver == account else leg.giver
        for heir in (each.account for each in operation.allocations):
            # A customer may pay a commission to its own broker.
            if heir == other or (not leg.is_charge and same_party(books, heir, other)):
                raise Refused(Reason.SELF_TRADE)


def _validate_consents(
    books: Books, block: BlockContext, operation: AllocateBlock, trade: TradeRecord, whole: SplittableTrade
) -> None:
    """Refuse unless the venue and the other sides have signed where they must, and have otherwise allowed parts."""
    account, heirs = operation.account, [each.account for each in operation.allocations]
    if trade.sender not in operation.agreed_by:
        if any(deliverer == account for deliverer, _ in committed_to(books, trade.id, trade.row)):
            raise Refused(Reason.BAD_PART, "the venue signs an allocation that frees committed units")

    silent = [side for side in whole.sides if side != account and side not in operation.agreed_by]
    party_of = holder_of if block.has(Gate.FIRMS_ARE_RESPONSIBLE) else side_of
    if silent and any(party_of(books, heir) != party_of(books, account) for heir in heirs):
        raise Refused(Reason.BAD_PART, "the other side signs an allocation to another party")

    market = market_of(books, trade.row.calendar)
    members = {side: member_of(books, market, side) for side in whole.sides} if market else {}
    if any(each and each.is_in_default for each in members.values()):
        raise Refused(Reason.BAD_PART, "a side is in default")
    if silent and members.get(account) and any(heir != account for heir in heirs):
        raise Refused(Reason.BAD_PART, "the other side signs an allocation away from a member's cover")

    smallest = min(each.quantity for each in operation.allocations)
    require_consent(books, trade.id, trade.row, silent, whole.delivery.asset, smallest)


def _validate_market(
    books: Books, block: BlockContext, operation: AllocateBlock, trade: TradeRecord, whole: SplittableTrade
) -> None:
    if (market := market_of(books, trade.row.calendar)) is None:
        return
    accounts = [*whole.sides, *[each.account for each in operation.allocations]]
    if block.has(Gate.NO_TRADES_AFTER_DEFAULT) and any(has_defaulted(books, market, each) for each in accounts):
        raise Refused(Reason.BAD_PART, "a side is in default")
    is_centrals_own = trade.sender == market.central_counterparty and trade.sender in whole.sides
    if block.has(Gate.GUARANTEE_WITHIN_CAP) and is_centrals_own:
        raise Refused(Reason.BAD_PART, "the central counterparty's trades are not allocated")


def _add_allocations(
    books: Books,
    block: BlockContext,
    operation: AllocateBlock,
    trade: TradeRecord,
    rest: SplittableTrade,
    *,
    first_number: int,
) -> None:
    """Cut each allocation from the rest of a block trade. It inherits its share of the limits, and the consents."""
    identifier, row = trade.id, trade.row
    reason = waiting_reason(require_calendar(books, row.calendar), row, block.time_ms)
    reference = reference_of(books, row) if block.has(Gate.PLACE_OF_TRADE) else ""
    for number, allocation in enumerate(operation.allocations, first_number):
        numbers, whole = rest.numbers_in_piece(allocation.quantity), rest.delivery.amount
        cut, rest = rest.cut(allocation.quantity)
        swap = {operation.account: allocation.account}
        legs = [replace(x, giver=swap.get(x.giver, x.giver), taker=swap.get(x.taker, x.taker)) for x in cut]
        piece = add_piece(
            books, identifier, row, number, legs, reference, swap if block.has(Gate.DEFINED_PRICE) else {}
        )
        pass_credit(books, identifier, row, piece, numbers)
        cut_former_legs(books, identifier, row, piece, allocation.quantity, whole, swap)
        made = with_participant(books, piece, require_instruction(books, piece), allocation.account, affirmed=True)
        if block.has(Gate.FIRMS_ARE_RESPONSIBLE):
            use_allocated(books, piece, made, cut)
        if block.has(Gate.RECORDED_OBSTACLES):
            _note_allocators(books, block, identifier, piece, legs, swap)
        made = with_due(books, piece, made, DueKind.SETTLE, row.due_ms)
        put_instruction(books, piece, replace(made, reason=reason))
        for side in rest.sides:
            pass_consent(books, identifier, row, side, piece, swap.get(side, side))


def _note_allocators(
    books: Books,
    block: BlockContext,
    block_trade: TradeId,
    piece: bytes,
    legs: Sequence[LegRow],
    swap: Mapping[bytes, bytes],
) -> None:
    """Record which account has taken the block account's place in an allocation to another party.

    The block account can still hold the allocation, and then pays the penalty as that account would. If the block was
    itself an allocation, its records are copied too.
    """
    for key, earlier in list(books.rows(Allocator, Allocator.prefix(block_trade))):
        books.put(Allocator, Allocator.key(piece, key[33:65]), Allocator(swap.get(earlier.heir, earlier.heir)))
    party_of = opposing_parties(books, block, legs)
    for account, heir in swap.items():
        if party_of(account) != party_of(heir):
            books.put(Allocator, Allocator.key(piece, holder_of(books, account)), Allocator(heir))
