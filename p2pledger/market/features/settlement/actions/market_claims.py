"""Market claims: the ledger passes income from the holder of record to the party entitled under a trade.

For example, a bond sale due by the record date settles late: the seller is still the holder of record and receives
interest that belongs to the buyer. ``conditions/corporate_actions.py`` defines the affected trades and the entitled
side.

A claim is noted when the trade settles, however late that is. Once the corporate action is paid, the claim becomes an
obligation for the full income of the traded units, whatever the debtor held or received. If the issuer paid only a
part, the debtor passes on that part and its claim on the issuer for the rest (``obligations/income.py``).
A claim on a bonus issue becomes an obligation during the conversion (``reorganisation.py``).

Before rules version 5 a claim is paid in full or not at all, and only from the debtor's income from the same action. It
is retried every business day, and lapses 20 business days after the holders were paid.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import cache, partial
from itertools import islice
from typing import ClassVar, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.conditions.bonus_issues import bonus_gone_ex
from p2pledger.market.conditions.calendars import require_calendar
from p2pledger.market.conditions.corporate_actions import (
    ActionOf,
    ActionRow,
    ActionStatus,
    ClosedActions,
    Entitled,
    MarketClaim,
    brings_claim,
    open_actions_of,
    payable,
    payment_for,
    require_action,
)
from p2pledger.market.conditions.own_accounts import is_own_account
from p2pledger.market.conditions.reorganisations import changes_since
from p2pledger.market.conditions.trades import is_bound
from p2pledger.market.conditions.valuation import owed_since
from p2pledger.market.features.obligations.income import assign_unpaid, issuer_debt_id
from p2pledger.market.features.obligations.rows import DebtCause, obligation, owe
from p2pledger.market.features.settlement.legs.description import describe_instruction
from p2pledger.market.features.settlement.legs.former_legs import FormerLeg, forget_former_legs, former_legs
from p2pledger.market.features.settlement.rows import EXPIRY_BUSINESS_DAYS, InstructionRow, LegRow
from p2pledger.market.holdings.buckets import FREE_SPOT
from p2pledger.market.holdings.due import DueKind, schedule
from p2pledger.market.holdings.flags import AssetFlag
from p2pledger.market.holdings.movement import Cause, Movement, Purpose
from p2pledger.market.move import move
from p2pledger.market.rule import BlockContext, Refused, require_asset
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.actions import ActionKind
from p2pledger.primitives.text.dates import DAY_MS

_WHILE_PAYING_MS: Final = 60_000
"""How long a claim waits for a corporate action that is being paid, over many blocks."""
_MAX_ROUNDS: Final = 16
"""The most blocks for which a claim on an underfunded action waits for the earlier trades of its chain."""
_BATCH: Final = 64


@dataclass(frozen=True, slots=True)
class LateLeg(PartRow):
    """A settled leg whose market claims on closed corporate actions are still being noted.

    The key is the instruction and the leg's number (4 bytes).

    The number of those actions has no limit, so a task reads them in batches. ``after`` is its position among the
    ``ActionOf`` rows. ``noted`` lists the actions that were open at settlement, and may have closed since. ``from_ms``
    and ``until_ms`` are those of a ``FormerLeg``.
    """

    table: ClassVar[Table] = Table.CORPORATE_ACTIONS
    kind: ClassVar[int] = 19

    deliverer: bytes
    receiver: bytes
    units: int
    asset: bytes
    trade_day: int
    settle_day: int
    settled_ms: int
    noted: tuple[bytes, ...]
    after: bytes = b""
    from_ms: int = 0
    until_ms: int = U64_MAX


def note_claims(
    books: Books, block: BlockContext, instruction: bytes, row: InstructionRow, legs: Sequence[LegRow]
) -> None:
    """Record the market claims that arise between the sides of a trade that settles now."""
    trade = describe_instruction(row, legs)
    agreed = cache(partial(trade.parties, books))
    former = former_legs(books, instruction, row)
    forget_former_legs(books, instruction, row)
    for index, each in enumerate([*(FormerLeg(leg, row.transformed_ms, U64_MAX) for leg in legs), *former]):
        leg, period = each.leg, (each.from_ms, each.until_ms)
        if each.redemption:
            _pass_on_unpaid(books, block, leg, require_action(books, each.redemption))
        if not require_asset(books, leg.asset).flags & AssetFlag.CLAIMS:
            continue
        bonus = bonus_gone_ex(books, leg.asset, block.time_ms) if index < len(legs) else None
        if bonus and bonus.terms.is_ex_on(trade.trade_day) and is_bound(books, block, leg.taker, agreed()):
            key = MarketClaim.key(instruction, index.to_bytes(4, "big"), bonus.terms.id)
            books.put(MarketClaim, key, MarketClaim(leg.taker, leg.giver, leg.amount))
            schedule(books, require_action(books, bonus.terms.id).pay_ms, DueKind.PAY_CLAIMS, instruction)
        identifiers = open_actions_of(books, leg.asset)
        past = books.row(ClosedActions, ClosedActions.key(leg.asset))
        if past is not None and (row.settle_day < past.due_before or trade.trade_day < past.made_before):
            days = trade.trade_day, row.settle_day
            late = LateLeg(leg.giver, leg.taker, leg.amount, leg.asset, *days, block.time_ms, tuple(identifiers))
            late = replace(late, from_ms=each.from_ms, until_ms=each.until_ms)
            books.put(LateLeg, LateLeg.key(instruction, index.to_bytes(4, "big")), late)
            schedule(books, block.time_ms, DueKind.PAY_CLAIMS, instruction)
        for identifier in identifiers:
            action = require_action(books, identifier)
            if not _is_in(action, *period) or not brings_claim(action, trade.trade_day, row.settle_day, block.time_ms):
                continue
            is_bought_without = not action.is_recorded_by(block.time_ms)
            if (
                is_bought_without
                and block.has(Gate.CLAIMS_NEVER_LAPSE)
                and not is_bound(books, block, leg.taker, agreed())
            ):
                continue  # Anybody can deliver to any account, and must not put a debt on it that way.
            debtor, creditor = (leg.taker, leg.giver) if is_bought_without else (leg.giver, leg.taker)
            key = MarketClaim.key(instruction, index.to_bytes(4, "big"), identifier)
            books.put(MarketClaim, key, MarketClaim(debtor, creditor, leg.amount))
            schedule(books, max(action.pay_ms, block.time_ms), DueKind.PAY_CLAIMS, instruction)


def claimed_rights(
    books: Books, instruction: bytes, row: InstructionRow, legs: Sequence[LegRow], time_ms: int
) -> Iterator[bytes]:
    """Yield the rights that a trade's deliverers would have to pass on if it settled at a later time.

    Only open actions are read, because the number of closed ones has no limit. ``brings_claim`` cannot look ahead: it
    waits until the ledger has processed the record date.
    """
    periods = [(leg.asset, row.transformed_ms, U64_MAX) for leg in legs]
    periods += [(each.leg.asset, each.from_ms, each.until_ms) for each in former_legs(books, instruction, row)]
    for asset, from_ms, until_ms in dict.fromkeys(periods):
        for identifier in open_actions_of(books, asset):
            terms = (action := require_action(books, identifier)).terms
            is_cum_rights = terms.kind is ActionKind.RIGHTS and row.trade_day < terms.first_ex_day
            if is_cum_rights and _is_in(action, from_ms, min(until_ms, time_ms)):
                yield terms.money


def note_held_claims(
    books: Books,
    block: BlockContext,
    trade: bytes,
    number: int,
    deliverer: bytes,
    receiver: bytes,
    asset: bytes,
    units: int,
    from_ms: int,
    until_ms: int,
) -> None:
    """Note the receiver's claims to all income whose record dates ended while these units were held for it."""
    if not require_asset(books, asset).flags & AssetFlag.CLAIMS.value:
        return
    identifiers, index = open_actions_of(books, asset), number.to_bytes(4, "big")
    for identifier in identifiers:
        action = require_action(books, identifier)
        if _is_in(action, from_ms, until_ms) and brings_claim(action, 0, 0, block.time_ms):
            books.put(MarketClaim, MarketClaim.key(trade, index, identifier), MarketClaim(deliverer, receiver, units))
            schedule(books, max(action.pay_ms, block.time_ms), DueKind.PAY_CLAIMS, trade)
    if block.time_ms - from_ms > (EXPIRY_BUSINESS_DAYS - 2) * DAY_MS:  # Such an action may have closed since.
        late = LateLeg(deliverer, receiver, units, asset, 0, 0, block.time_ms, tuple(identifiers))
        books.put(LateLeg, LateLeg.key(trade, index), replace(late, from_ms=from_ms, until_ms=until_ms))
        schedule(books, block.time_ms, DueKind.PAY_CLAIMS, trade)


def _is_in(action: ActionRow, from_ms: int, until_ms: int) -> bool:
    return from_ms < action.record_ms <= until_ms


def _pass_on_unpaid(books: Books, block: BlockContext, leg: LegRow, redemption: ActionRow) -> None:
    """Pass the unpaid part of a redemption on to the trade's receiver, who has got only the paid part."""
    income, terms = payable(redemption.terms, leg.amount), redemption.terms
    rest = redemption.unpaid_part(income) - assign_unpaid(books, block, redemption, leg.giver, leg.taker, income)
    owe(books, block, leg.giver, leg.taker, terms.money, rest, DebtCause.MARKET_CLAIM, terms.id)


def agreed_parties(books: Books, row: InstructionRow, legs: Sequence[LegRow]) -> set[bytes]:
    """Return the parties of the accounts that have agreed to a fully affirmed instruction."""
    return describe_instruction(row, legs).parties(books)


def claims_end_ms(books: Books, row: ActionRow) -> int:
    """Return when a paid action closes. Before rules version 5 its claims lapse then."""
    calendar = require_calendar(books, row.terms.calendar)
    day = calendar.business_days_after(calendar.day_of(row.ended_ms), EXPIRY_BUSINESS_DAYS)
    return calendar.settlement_ms(day)


def pay_claims(books: Books, block: BlockContext, reference: bytes) -> int:
    """Scheduled task: pays the market claims of one trade. The cost is their number."""
    cost = _note_past_claims(books, block, reference)
    claims = list(books.rows(MarketClaim, MarketClaim.prefix(reference)))
    for key, claim in claims:
        identifier = key[37:69]
        action = require_action(books, identifier)
        if action.status is ActionStatus.PAYING:
            schedule(books, block.time_ms + _WHILE_PAYING_MS, DueKind.PAY_CLAIMS, reference)
        elif action.status is ActionStatus.PAID and block.has(Gate.CLAIMS_NEVER_LAPSE):
            _owe_claim(books, block, key, action, claim)
        elif _is_over(books, block, action) or _passes_on(books, block, identifier, action, claim):
            books.put(MarketClaim, key, None)
        else:
            calendar = require_calendar(books, action.terms.calendar)
            again_ms = calendar.next_settlement_ms(0, block.time_ms + 1)
            schedule(books, max(action.pay_ms, again_ms), DueKind.PAY_CLAIMS, reference)
    return cost + len(claims)


def _note_past_claims(books: Books, block: BlockContext, instruction: bytes) -> int:
    """Note the claims of one late leg on a batch of closed actions. Return the number of actions read."""
    for key, leg in islice(books.rows(LateLeg, LateLeg.prefix(instruction)), 1):
        actions = books.rows(ActionOf, ActionOf.prefix(leg.asset), leg.after or None)
        batch = [each for each, _ in islice(actions, _BATCH)]
        for identifier in (each[17:49] for each in batch):
            action = require_action(books, identifier)
            is_closed = action.status is ActionStatus.PAID and identifier not in leg.noted
            is_closed &= _is_in(action, leg.from_ms, leg.until_ms)
            if is_closed and brings_claim(action, leg.trade_day, leg.settle_day, leg.settled_ms):
                claim = MarketClaim(leg.deliverer, leg.receiver, leg.units)
                books.put(MarketClaim, MarketClaim.key(key[1:37], identifier), claim)
        books.put(LateLeg, key, replace(leg, after=batch[-1]) if len(batch) == _BATCH else None)
        if any(books.rows(LateLeg, LateLeg.prefix(instruction))):
            schedule(books, block.time_ms, DueKind.PAY_CLAIMS, instruction)
        return len(batch)
    return 0


def _owe_claim(books: Books, block: BlockContext, key: bytes, action: ActionRow, claim: MarketClaim) -> None:
    """Turn a claim on a paid action into obligations."""
    income = payable(action.terms, claim.units)
    held = obligation(books, issuer_debt_id(action, claim.debtor))
    if action.unpaid_part(income) > (0 if held is None else held.amount) and claim.rounds < _MAX_ROUNDS:
        # The debtor may get its claim on the issuer from another trade. Without a wait, the order of the tasks would
        # decide whether it bears the issuer's default.
        books.put(MarketClaim, key, replace(claim, rounds=claim.rounds + 1))
        schedule(books, block.time_ms + 1, DueKind.PAY_CLAIMS, key[1:33])
        return
    if not changes_since(books, action.terms.money, action.record_ms):  # Rights may have been split or have lapsed.
        income -= assign_unpaid(books, block, action, claim.debtor, claim.creditor, income)
    debtor = claim.debtor
    if block.has(Gate.CLAIMS_FOLLOW_OWNERS) and is_own_account(books, block, action.terms, debtor):
        debtor = action.terms.by  # Treasury shares earned nothing, and their funding has returned to this account.
    for asset, amount in owed_since(books, block, action.terms.money, income, action.record_ms, claim.creditor).items():
        terms, is_rights = (DebtCause.MARKET_CLAIM, key[37:69]), action.terms.kind is ActionKind.RIGHTS
        owe(books, block, debtor, claim.creditor, asset, amount, *terms, is_outturn=is_rights)
    books.put(MarketClaim, key, None)


def _is_over(books: Books, block: BlockContext, action: ActionRow) -> bool:
    if action.status is ActionStatus.PAID:
        return block.time_ms >= claims_end_ms(books, action)
    return action.status is ActionStatus.WITHDRAWN


def amount_due(books: Books, identifier: bytes, action: ActionRow, claim: MarketClaim) -> int | None:
    """Return the income that a claim passes on now, or None while the debtor has not received it."""
    debtor = books.row(Entitled, Entitled.key(identifier, claim.debtor)) or Entitled()
    if action.status is not ActionStatus.PAID or debtor.units < claim.units:
        return None
    # Rounding may have given the debtor less for all its units than their parts would get separately.
    return min(payment_for(action.terms, claim.units), debtor.got)


def _passes_on(books: Books, block: BlockContext, identifier: bytes, action: ActionRow, claim: MarketClaim) -> bool:
    """Pay a market claim from the debtor's income, if possible, and return whether it was paid."""
    amount = amount_due(books, identifier, action, claim)
    if amount is None:
        return False
    if amount:
        # All guards apply: an omnibus account's income may belong to its customers by now.
        money, cause = action.terms.money, Cause.OWNER
        movement = Movement(
            money, claim.debtor, FREE_SPOT, claim.creditor, FREE_SPOT, amount, cause, 0, Purpose(claim, identifier)
        )
        mark = books.savepoint()
        try:
            move(books, block, movement)
        except Refused:
            books.roll_back_to(mark)
            return False
    for account, units, got in ((claim.debtor, -claim.units, -amount), (claim.creditor, claim.units, amount)):
        key = Entitled.key(identifier, account)
        row = books.row(Entitled, key) or Entitled()
        books.put(Entitled, key, Entitled(row.units + units, row.got + got))
    return True


def claims_of(books: Books, instruction: bytes = b"") -> Iterator[tuple[bytes, ActionRow, MarketClaim]]:
    """Yield (action identifier, action, claim) for the open market claims of a trade, or of all trades."""
    for key, claim in books.rows(MarketClaim, MarketClaim.prefix(instruction)):
        yield key[37:69], require_action(books, key[37:69]), claim
