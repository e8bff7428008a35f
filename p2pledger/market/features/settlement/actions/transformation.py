"""Transformation: an unsettled trade delivers what has replaced its units, as in the T2S corporate action standards.

The instruction keeps its identifier, dates, status, affirmations, holds and all other legs. Each leg in the asset
becomes what a holder of so many units receives: the first outturn takes the leg's number, and further ones are
appended. The digest changes, so an affirmation that was signed for the old legs is refused.

``reorganisation.py`` transforms the trades of a reorganised asset. A trade in a redeemed bond is transformed at its
next attempt, unless the deliverers still have the units, which are themselves the claim to the money.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.calendars import require_calendar
from p2pledger.market.conditions.corporate_actions import ActionRow, ActionStatus, payable, redeeming_action
from p2pledger.market.conditions.custody import allocated
from p2pledger.market.features.settlement.credit.usage import committed_to, transform_usage
from p2pledger.market.features.settlement.fails.blame import take_checks
from p2pledger.market.features.settlement.fails.penalty_rows import Penalty, PenaltyStatus, day_prefix
from p2pledger.market.features.settlement.legs.charges import charges_of
from p2pledger.market.features.settlement.legs.former_legs import FormerLeg, former_legs, put_former_legs
from p2pledger.market.features.settlement.rows import (
    InstructionRow,
    LegRow,
    Matched,
    TradeId,
    legs_of,
    require_instruction,
)
from p2pledger.market.features.settlement.trade.parts import stated_by, write_legs
from p2pledger.market.features.settlement.trade.trade_keys import keep_agreed_legs
from p2pledger.market.rule import BlockContext, truncate_rule_name
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.instructions import MAX_LEGS

MAX_ALL_LEGS: Final = 8 * MAX_LEGS
"""The limit on the present and former legs of one instruction together."""

Outturns = Mapping[int, Mapping[bytes, int]]
"""The amount of each asset that replaces a leg, keyed by the leg's number."""


def obstacle(books: Books, identifier: TradeId, row: InstructionRow, outturns: Outturns, *, is_firm: bool) -> str:
    """Return why an instruction cannot be transformed, or "" if it can.

    ``is_firm`` means that the trade stands even if one of its deliveries becomes nothing, so the buyer bears that loss.
    This applies to locked trades, and to trades with a central counterparty. From rules version 6 on, it applies to the
    latter only if the buyer is the side that fails.
    """
    count = row.leg_count + sum(len(each) - 1 for each in outturns.values())
    if count == len(charges_of(legs_of(books, identifier))) or not (is_firm or all(outturns.values())):
        return "nothing is left to deliver"
    if any(amount > U64_MAX for each in outturns.values() for amount in each.values()):
        return "a leg would exceed 64 bits"
    stored = count + row.leg_count + len(former_legs(books, identifier, row))
    return "too many legs" if stored > MAX_ALL_LEGS or (count > MAX_LEGS and not row.is_locked) else ""


def transform(
    books: Books,
    block: BlockContext,
    identifier: TradeId,
    row: InstructionRow,
    outturns: Outturns,
    record_ms: int,
    cause: str,
    underfunded: Mapping[bytes, bytes],
) -> InstructionRow:
    """Rewrite a matched instruction's legs, and return its row.

    The old legs count for record dates up to ``record_ms``. ``underfunded`` maps each bond whose redemption was
    underfunded to the identifier of that redemption.
    """
    old, record_ms = legs_of(books, identifier), max(record_ms, row.transformed_ms + 1)
    groups = [
        [replace(leg, asset=asset, amount=amount) for asset, amount in outturns[at].items()]
        if at in outturns
        else [leg]
        for at, leg in enumerate(old)
    ]
    successors = [(at, group[0]) for at, group in enumerate(groups) if group]
    successors += [(at, leg) for at, group in enumerate(groups) for leg in group[1:]]
    if row.matched is Matched.MATCHED:  # Otherwise it is being matched, and uses its limits afterwards.
        transform_usage(books, block, identifier, row, successors)
        keep_agreed_legs(books, identifier, row)
    former = [FormerLeg(leg, row.transformed_ms, record_ms, underfunded.get(leg.asset, b"")) for leg in old]
    put_former_legs(books, identifier, [*former_legs(books, identifier, row), *former])
    _drop_pending_penalties(books, block, identifier, row)
    rule = truncate_rule_name(f"transformed by the {cause}")
    legs = [leg for _, leg in successors]
    halves = {identifier: row} | ({row.pair: require_instruction(books, row.pair)} if row.pair else {})
    for key, half in halves.items():
        former_digests = half.former_digests + half.legs_digest * bool(half.own_reference and not half.transformed_ms)
        transformed = replace(half, transformed_ms=record_ms, rule=rule, former_digests=former_digests)
        if row.matched is Matched.UNMATCHED:
            transformed = replace(transformed, stated_digest=half.stated_digest or half.legs_digest)
        write_legs(books, key, transformed, legs if key == identifier else stated_by(books, key, legs))
    return require_instruction(books, identifier)


def _drop_pending_penalties(books: Books, block: BlockContext, identifier: TradeId, row: InstructionRow) -> None:
    """Delete today's pending penalties before the cut-off: the next attempt decides who is short of the new legs.

    Penalties of earlier days keep their old units.
    """
    calendar = require_calendar(books, row.calendar)
    day = calendar.day_of(block.time_ms)
    for key, penalty in list(books.rows(Penalty, day_prefix(identifier, day))):
        if penalty.status is PenaltyStatus.PENDING and block.time_ms <= calendar.cut_off_ms(day):
            books.put(Penalty, key, None)
            take_checks(books, identifier, day)


def with_redemptions(books: Books, block: BlockContext, identifier: TradeId, row: InstructionRow) -> InstructionRow:
    """Replace the redeemed bonds of an agreed, unlocked trade by their money, and return its row."""
    if not block.has(Gate.TRADES_FOLLOW_REDEMPTION) or row.is_locked or row.affirmed != row.participants:
        return row
    legs = legs_of(books, identifier)
    actions = {
        asset: action
        for asset in dict.fromkeys(leg.asset for leg in legs)
        if (action := redeeming_action(books, asset)) and action.status in (ActionStatus.PAYING, ActionStatus.PAID)
    }
    gone = _not_held(books, identifier, row, [leg for leg in legs if leg.asset in actions]) if actions else set()
    outturns = {at: _funded(actions[leg.asset], leg.amount) for at, leg in enumerate(legs) if leg.asset in gone}
    if not outturns or obstacle(books, identifier, row, outturns, is_firm=False):
        return row
    underfunded = {asset: actions[asset].terms.id for asset in gone if actions[asset].total}
    return transform(books, block, identifier, row, outturns, block.time_ms, "redemption", underfunded)


def _funded(redemption: ActionRow, units: int) -> dict[bytes, int]:
    income = payable(redemption.terms, units)
    amount = income - redemption.unpaid_part(income)
    return {redemption.terms.money: amount} if amount else {}


def _not_held(books: Books, identifier: TradeId, row: InstructionRow, legs: Sequence[LegRow]) -> set[bytes]:
    """Return the assets of which a deliverer has too few units free or committed."""
    needed = Counter[tuple[bytes, bytes]]()
    for leg in legs:
        needed[leg.giver, leg.asset] += leg.amount
    committed = committed_to(books, identifier, row)
    return {
        asset
        for (deliverer, asset), amount in needed.items()
        if books.holding(asset, deliverer).free
        - allocated(books, deliverer, asset)
        + committed.get((deliverer, asset), 0)
        < amount
    }
