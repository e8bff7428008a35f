"""The rules for fail settings, penalty mandates, partial settlement and block-trade allocation."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from types import MappingProxyType
from typing import Any, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import instrument_of
from p2pledger.market.conditions import permissions
from p2pledger.market.conditions.calendars import calendar_key, require_calendar
from p2pledger.market.conditions.markets import has_defaulted, market_of, member_of
from p2pledger.market.conditions.membership import acting_for
from p2pledger.market.conditions.parties import holder_of, same_party, side_of
from p2pledger.market.features.settlement.agreement import terminate, with_participant
from p2pledger.market.features.settlement.credit.usage import committed_to, pass_credit, use_allocated
from p2pledger.market.features.settlement.description import opposing_parties
from p2pledger.market.features.settlement.fails.outages import watch_daily
from p2pledger.market.features.settlement.fails.parts import (
    Allocator,
    PartialConsent,
    Pieces,
    SplittableTrade,
    add_piece,
    allocations_of,
    pass_consent,
    require_consent,
    trade_of,
)
from p2pledger.market.features.settlement.fails.penalty_rows import IndebtedCustomer, Mandate, mandate_id
from p2pledger.market.features.settlement.fails.settings import CategoryRow, FailRulesRow, fail_rules_of, fail_rules_row
from p2pledger.market.features.settlement.former_legs import cut_former_legs
from p2pledger.market.features.settlement.matching.linking import require_no_conflict
from p2pledger.market.features.settlement.matching.trade_keys import reference_of
from p2pledger.market.features.settlement.matching.venue_reports import place_allocations
from p2pledger.market.features.settlement.queue.listing import requeue, requeue_rest
from p2pledger.market.features.settlement.queue.rules import SetPriorityRule
from p2pledger.market.features.settlement.queue.waking import requeue_all
from p2pledger.market.features.settlement.real_time import retry_in_real_time
from p2pledger.market.features.settlement.rows import (
    InstructionRow,
    IsoReason,
    LegRow,
    Matched,
    Processing,
    Settlement,
    principal_of,
    put_instruction,
    require_instruction,
    require_participant,
    require_revocable,
    waiting_reason,
    with_due,
)
from p2pledger.market.features.settlement.settling import settle_part
from p2pledger.market.holdings.due import DueKind, schedule
from p2pledger.market.rule import BlockContext, Refused, Rule, require_account, require_amount, require_asset
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.fails import (
    AllocateBlock,
    AllowPartial,
    AuthorisePenalties,
    SetFailRules,
    SetPriority,
    SettlePart,
)
from p2pledger.primitives.names import AssetKind, asset_text
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.responses.matching import ALLOCATED
from p2pledger.primitives.schema.schemas import Operation
from p2pledger.primitives.text.amounts import amount_text
from p2pledger.primitives.text.rates import BILLION, NO_RATE

_MIN_RETRY_MINUTES: Final = 5


class SetFailRulesRule:
    """Sets a market's penalty rates, retries and buy-in day, or replaces them.

    who may     the calendar's creator
    signed by   by
    needs       a money, of the same currency as before; publishers that exist; each category once, with a rate from 0%
                to 1%; securities of these categories; retries at least 5 minutes apart
    changes     the rules for later attempts to settle; the categories of the securities named
    refuses     not_permitted, unknown_calendar, unknown_asset, unknown_account, bad_fail_rules
    """

    def must_sign(self, books: Books, operation: SetFailRules) -> Iterator[bytes]:
        yield operation.by

    def execute(self, books: Books, operation: SetFailRules, block: BlockContext) -> None:
        permissions.require(books, block, operation.by, operation.code)
        calendar, market = require_calendar(books, operation.calendar), calendar_key(operation.calendar)
        if acting_for(books, calendar.owner) != operation.by:
            raise Refused(Reason.NOT_PERMITTED, calendar.title)
        if require_asset(books, operation.money).kind is not AssetKind.MONEY:
            raise Refused(Reason.BAD_FAIL_RULES, "penalties are paid in money")
        before = fail_rules_row(books, operation.calendar)
        if before is not None and instrument_of(before.terms.money) != instrument_of(operation.money):
            raise Refused(Reason.BAD_FAIL_RULES, "a market keeps the currency of its reference prices")
        for publisher in operation.publishers:
            require_account(books, publisher)
        if 0 < operation.retry_minutes < _MIN_RETRY_MINUTES:
            raise Refused(Reason.BAD_FAIL_RULES, f"retries are at least {_MIN_RETRY_MINUTES} minutes apart")
        categories = [each.category for each in operation.rates]
        for each in operation.rates:
            if categories.count(each.category) > 1:
                raise Refused(Reason.BAD_FAIL_RULES, f"category {each.category} has two rates")
            if not NO_RATE <= each.rate <= NO_RATE + BILLION // 100:
                raise Refused(Reason.BAD_FAIL_RULES, f"{each.category}: a daily rate is 0% to 1%")
        for named in operation.securities:
            if require_asset(books, named.asset).kind is not AssetKind.SECURITY:
                raise Refused(Reason.BAD_FAIL_RULES, f"{asset_text(named.asset)} is no security")
            if named.category and named.category not in categories:
                raise Refused(Reason.BAD_FAIL_RULES, f"category {named.category} has no rate")
            key = CategoryRow.key(market, named.asset)
            books.put(CategoryRow, key, CategoryRow(named.category) if named.category else None)
        terms = replace(operation, securities=())
        watch_daily(books, block, FailRulesRow(terms, before.watched_from_ms if before else 0))


class AuthorisePenaltiesRule:
    """Gives, changes or ends the mandate under which an account's penalties are debited.

    who may     any account owner
    signed by   account
    needs       a market with rules for fails; the money of its penalties, or one in which the account has a mandate or
                debts there
    changes     the mandate; outstanding penalties are collected in the next block
    refuses     not_permitted, unknown_calendar, bad_fail_rules
    """

    def must_sign(self, books: Books, operation: AuthorisePenalties) -> Iterator[bytes]:
        yield operation.account

    def execute(self, books: Books, operation: AuthorisePenalties, block: BlockContext) -> None:
        permissions.require(books, block, operation.account, operation.code)
        calendar, rules = require_calendar(books, operation.calendar), fail_rules_of(books, operation.calendar)
        if rules is None:
            raise Refused(Reason.BAD_FAIL_RULES, f"{calendar.title} has no penalties")
        identifier = mandate_id(operation.account, calendar.name, operation.money)
        mandate = books.row(Mandate, Mandate.key(identifier))
        if mandate is None and operation.money != rules.money:
            raise Refused(Reason.BAD_FAIL_RULES, f"penalties are paid in {asset_text(rules.money)}")
        mandate = mandate or Mandate(operation.account, calendar.name, operation.money)
        if any(books.rows(IndebtedCustomer, IndebtedCustomer.prefix(identifier))):
            mandate = replace(mandate, after_customer=IndebtedCustomer.key(identifier))
        books.put(Mandate, Mandate.key(identifier), replace(mandate, daily_limit=operation.daily_limit, after=b""))
        schedule(books, block.time_ms, DueKind.COLLECT_PENALTIES, identifier)


class AllowPartialRule:
    """Allows or forbids partial settlement. A choice for one trade overrides one for a security, which overrides one
    for all.

    who may     any account owner
    signed by   account
    needs       a security, if a minimum quantity is given; if an instruction is named, it must be unlocked and have one
                delivery, which the account delivers or receives
    changes     the account's consent, also for trades that are open
    refuses     not_permitted, unknown_asset, bad_part, unknown_instruction, retired, instruction_closed, irrevocable,
                not_a_participant, not_matched
    """

    def must_sign(self, books: Books, operation: AllowPartial) -> Iterator[bytes]:
        yield operation.account

    def execute(self, books: Books, operation: AllowPartial, block: BlockContext) -> None:
        permissions.require(books, block, operation.account, operation.code)
        scope = operation.asset
        if scope and require_asset(books, scope).kind is not AssetKind.SECURITY:
            raise Refused(Reason.BAD_PART, f"{asset_text(scope)} is no security")
        if operation.least and not scope:
            raise Refused(Reason.BAD_PART, "a least quantity needs its asset")
        if operation.instruction:
            scope, row = principal_of(books, operation.instruction)
            require_revocable(row)
            if operation.account not in trade_of(books, scope, row, operation.asset).sides:
                raise Refused(Reason.NOT_A_PARTICIPANT)
            require_no_conflict(books, scope, row)
            retry_in_real_time(books, block, scope, row)
            if require_calendar(books, row.calendar).real_time:
                requeue(books, block, scope)
        elif operation.on:
            requeue_all(books, block)
        consent = PartialConsent(operation.on, operation.least)
        books.put(PartialConsent, PartialConsent.key(operation.account, scope), consent)


class SettlePartRule:
    """Settles some units of a trade against their share of each payment, rounded down.

    who may     a participant
    signed by   by
    needs       an unlocked instruction with one delivery; every side's consent to a part of this size; the requirements
                of *settle*, for the part
    changes     the part is a new instruction, settled and final; the original keeps the rest
    refuses     not_permitted, unknown_instruction, retired, not_a_participant, instruction_closed, irrevocable,
                bad_part, as *settle*
    """

    def must_sign(self, books: Books, operation: SettlePart) -> Iterator[bytes]:
        yield operation.by

    def execute(self, books: Books, operation: SettlePart, block: BlockContext) -> None:
        permissions.require(books, block, operation.by, operation.code)
        identifier, row = principal_of(books, operation.instruction)
        require_participant(books, identifier, operation.by)
        require_revocable(row)
        trade = trade_of(books, identifier, row, operation.asset)
        settle_part(books, block, identifier, row, trade, operation.quantity, operation.code)
        requeue_rest(books, block, identifier, trade.delivery)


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
        identifier, row = principal_of(books, operation.instruction)
        require_revocable(row)
        if row.matched is not Matched.MATCHED or row.affirmed != row.participants:
            raise Refused(Reason.NOT_MATCHED, f"{row.affirmed} of {row.participants} have affirmed")
        if row.settlement is Settlement.FAILING or row.due_kind not in (DueKind.SETTLE, DueKind.RECYCLE):
            raise Refused(Reason.BAD_PART, "a block is allocated before the ledger tries to settle it")
        rest = trade_of(books, identifier, row, operation.asset)
        self._validate(books, block, operation, identifier, row, rest)
        if (market := market_of(books, row.calendar)) is not None:
            accounts = [*rest.sides, *[each.account for each in operation.allocations]]
            if block.has(Gate.NO_TRADES_AFTER_DEFAULT) and any(has_defaulted(books, market, x) for x in accounts):
                raise Refused(Reason.BAD_PART, "a side is in default")
            if block.has(Gate.GUARANTEE_WITHIN_CAP) and row.by == market.central_counterparty and row.by in rest.sides:
                raise Refused(Reason.BAD_PART, "the central counterparty's trades are not allocated")
        pieces = books.row(Pieces, Pieces.key(identifier)) or Pieces()
        reason = waiting_reason(require_calendar(books, row.calendar), row, block.time_ms)
        reference = reference_of(books, row) if block.has(Gate.PLACE_OF_TRADE) else ""
        for number, allocation in enumerate(operation.allocations, pieces.parts + 1):
            numbers, whole = rest.numbers_in_piece(allocation.quantity), rest.delivery.amount
            cut, rest = rest.cut(allocation.quantity)
            swap = {operation.account: allocation.account}
            legs = [replace(x, giver=swap.get(x.giver, x.giver), taker=swap.get(x.taker, x.taker)) for x in cut]
            piece = add_piece(books, identifier, row, number, legs, reference)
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
        if block.has(Gate.LABELLED_CHARGES):
            pieces = replace(pieces, allocated_by=operation.account, shares=operation.allocations)
        books.put(Pieces, Pieces.key(identifier), replace(pieces, allocations=len(operation.allocations)))
        terminate(books, block, identifier, row, Processing.CANCELLED, IsoReason.CANI, ALLOCATED)
        if block.has(Gate.PLACE_OF_TRADE):
            place_allocations(books, block, identifier, allocations_of(books, identifier))

    def _validate(
        self,
        books: Books,
        block: BlockContext,
        operation: AllocateBlock,
        block_trade: bytes,
        row: InstructionRow,
        trade: SplittableTrade,
    ) -> None:
        account, delivery = operation.account, trade.delivery
        if account not in (delivery.giver, delivery.taker):
            raise Refused(Reason.NOT_A_PARTICIPANT, "the buyer or the seller allocates a block")
        quantities = [each.quantity for each in operation.allocations]
        require_amount(min(quantities))
        if sum(quantities) != delivery.amount:
            wanted = amount_text(delivery.amount, require_asset(books, delivery.asset).decimals)
            raise Refused(Reason.BAD_PART, f"allocations must add up to {wanted}")
        for leg in (each for each in trade.legs if account in (each.giver, each.taker)):
            other = leg.taker if leg.giver == account else leg.giver
            for heir in (each.account for each in operation.allocations):
                # A customer may pay a commission to its own broker.
                if heir == other or (not leg.is_charge and same_party(books, heir, other)):
                    raise Refused(Reason.SELF_TRADE)
        if row.by not in operation.agreed_by and any(
            deliverer == account for deliverer, _ in committed_to(books, block_trade, row)
        ):
            raise Refused(Reason.BAD_PART, "the venue signs an allocation that frees committed units")
        silent = [side for side in trade.sides if side != account and side not in operation.agreed_by]
        party_of = holder_of if block.has(Gate.FIRMS_ARE_RESPONSIBLE) else side_of
        if silent and any(party_of(books, each.account) != party_of(books, account) for each in operation.allocations):
            raise Refused(Reason.BAD_PART, "the other side signs an allocation to another party")
        market = market_of(books, row.calendar)
        members = {side: member_of(books, market, side) for side in trade.sides} if market else {}
        if any(each and each.is_in_default for each in members.values()):
            raise Refused(Reason.BAD_PART, "a side is in default")
        if silent and members.get(account) and any(each.account != account for each in operation.allocations):
            raise Refused(Reason.BAD_PART, "the other side signs an allocation away from a member's cover")
        require_consent(books, block_trade, row, silent, delivery.asset, min(quantities))


def _note_allocators(
    books: Books,
    block: BlockContext,
    block_trade: bytes,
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


RULES: Final[Mapping[type[Operation], Rule[Any]]] = MappingProxyType(
    {
        SetFailRules: SetFailRulesRule(),
        AuthorisePenalties: AuthorisePenaltiesRule(),
        AllowPartial: AllowPartialRule(),
        SettlePart: SettlePartRule(),
        AllocateBlock: AllocateBlockRule(),
        SetPriority: SetPriorityRule(),
    }
)
