"""Updates instructions, limits and committed positions in each step of a reorganisation.

    CANCEL    a committed position ends; the units of its open trades stay in it
    RESTATE   limits and minimum quantities are scaled
    FOLLOW    matched instructions are transformed (``transformation.py``), and the others wait (``late_sides.py``) or
              are cancelled; a market claim whose record date is still to come counts the new units. A trade
              from the ex-date of a bonus issue on keeps its legs, and a claim on that issue becomes an obligation

No instruction changes before the reorganisation is certain, so an unfunded one cannot undo a trade.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from fractions import Fraction
from hashlib import sha256
from math import ceil
from typing import Any, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions import holders
from p2pledger.market.conditions.bonus_issues import claimed_bonus
from p2pledger.market.conditions.corporate_actions import ActionStatus, MarketClaim, require_action
from p2pledger.market.conditions.limits import LimitRow, limit_prefix
from p2pledger.market.conditions.markets import market_of
from p2pledger.market.conditions.reorganisations import Change, converting_assets
from p2pledger.market.conditions.valuation import owed_for
from p2pledger.market.feature import Follower, Stage
from p2pledger.market.features.obligations.rows import DebtCause, owe
from p2pledger.market.features.settlement.actions.late_sides import keeps_its_units
from p2pledger.market.features.settlement.actions.transformation import obstacle, transform
from p2pledger.market.features.settlement.credit.commitments import (
    CommitmentRow,
    Position,
    end_position,
    return_unused,
)
from p2pledger.market.features.settlement.legs.charges import paid_from_proceeds, principal_legs
from p2pledger.market.features.settlement.lifecycle.ending import terminate
from p2pledger.market.features.settlement.queue.listing import requeue
from p2pledger.market.features.settlement.rows import (
    InstructionRow,
    IsoReason,
    LegRow,
    Matched,
    Processing,
    Settlement,
    TradeId,
    legs_of,
    participants_of,
)
from p2pledger.market.features.settlement.trade.parts import PartialConsent
from p2pledger.market.features.settlement.upgrades.retry_lists import retry_released
from p2pledger.market.holdings.buckets import FREE_SPOT, Spot, amount_in
from p2pledger.market.holdings.movement import Cause, Movement
from p2pledger.market.move import force
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.credit import LimitKind
from p2pledger.primitives.market.reorganisations import ReorganisationKind

_Amounts = Counter[tuple[bytes, bytes]]
"""Amounts by deliverer and asset."""


def _follow_leg(books: Books, block: BlockContext, change: Change, key: bytes, leg: LegRow) -> None:
    """Transform or cancel an instruction at the first of its legs in the asset."""
    row = books.row(InstructionRow, key[:32])
    if leg.asset != change.asset or row is None or not row.is_open or not row.is_principal:
        return
    identifier = TradeId(key[:32])
    if change.is_skipped(books, InstructionRow, identifier):
        return
    change.skip(books, InstructionRow, identifier)
    legs = legs_of(books, identifier)
    if change.terms.is_ex_on(row.trade_day):
        if row.is_locked:
            _release_bonus(books, block, change, identifier, legs)
        _try_again(books, block, identifier, row)
        return
    if keeps_its_units(block, row) and row.trade_day <= change.terms.record_day:
        _scale_parts(books, identifier, row, legs, change)
        return
    outturns = {at: change.outturn(each.amount) for at, each in enumerate(legs) if each.asset == change.asset}
    if row.is_locked:
        problem = _follow_lock(books, block, change, identifier, row, legs, outturns)
    elif row.matched is Matched.UNMATCHED:
        problem = "not matched in time"
    else:
        is_firm = _faces_central_counterparty(books, row, legs)
        is_lost = not all(outturns.values()) and block.has(Gate.CLAIMS_FOLLOW_OUTTURNS)
        if is_lost and not _is_buyer_failing(books, identifier, row, {legs[at].giver for at in outturns}):
            owed = {at: owed_for(books, block, change, legs[at].amount, legs[at].taker) for at in outturns}
            # Rights without a published price are worth the trade's own, so the buyer keeps its money.
            outturns, is_firm = {at: {} if change.asset in each else each for at, each in owed.items()}, False
        problem = obstacle(books, identifier, row, outturns, is_firm=is_firm)
    if problem:
        terminate(books, block, identifier, row, Processing.CANCELLED, IsoReason.CANS, f"{change.title}: {problem}")
        return
    row = transform(
        books, block, identifier, row, outturns, require_action(books, change.id).record_ms, change.title, {}
    )
    _scale_parts(books, identifier, row, legs, change)
    _try_again(books, block, identifier, row)


def _try_again(books: Books, block: BlockContext, identifier: TradeId, row: InstructionRow) -> None:
    if row.settlement is Settlement.FAILING:
        retry_released(books, block, identifier, row)
    requeue(books, block, identifier)


def _release_bonus(
    books: Books, block: BlockContext, change: Change, identifier: TradeId, legs: Sequence[LegRow]
) -> None:
    """Return to its deliverers the bonus that the reserved units of a locked ex trade have received."""
    spot, reserved = Spot(Bucket.SETTLING, identifier), _Amounts()
    for leg, from_proceeds in zip(legs, paid_from_proceeds(legs), strict=True):
        reserved[leg.giver, leg.asset] += leg.amount - from_proceeds
    for deliverer in dict.fromkeys(leg.giver for leg in legs if leg.asset == change.asset):
        for asset, amount in change.in_spot(books, deliverer, spot).items():
            _release(books, block, deliverer, asset, spot, max(0, amount - reserved[deliverer, asset]))


def _is_buyer_failing(books: Books, identifier: TradeId, row: InstructionRow, sellers: set[bytes]) -> bool:
    """Return whether the trade fails for lack of money or by the buyer's hold.

    The buyer then bears the loss if rights lapse.
    """
    holding = {account for account, affirmation in participants_of(books, identifier) if affirmation.held}
    is_buyers = holding.isdisjoint(sellers) and (row.reason is IsoReason.MONY or bool(holding))
    return row.settlement is Settlement.FAILING and is_buyers


def _faces_central_counterparty(books: Books, row: InstructionRow, legs: Sequence[LegRow]) -> bool:
    market = market_of(books, row.calendar)
    central = market.central_counterparty if market and row.affirmed == row.participants else b""
    return all(central in (leg.giver, leg.taker) for leg in principal_legs(legs))


def _follow_lock(
    books: Books,
    block: BlockContext,
    change: Change,
    identifier: TradeId,
    row: InstructionRow,
    legs: Sequence[LegRow],
    outturns: dict[int, dict[bytes, int]],
) -> str:
    """Make a locked instruction's reservations match its outturns. If that is impossible, release everything and return
    the reason.

    A deliverer's reservation was converted as one position, whereas each leg is rounded separately. So it may hold one
    unit too many, and lack the cash for the legs' fractions. The deliverer gets that unit back, and owes that cash.
    """
    spot, unchanged, reserved = Spot(Bucket.SETTLING, identifier), _Amounts(), _Amounts()
    numbers: dict[bytes, list[int]] = {}
    from_proceeds = paid_from_proceeds(legs)
    for at, leg in enumerate(legs):
        holders.withdraw(books, leg.asset, leg.taker, leg.amount)
        if at in outturns:
            numbers.setdefault(leg.giver, []).append(at)
        else:
            unchanged[leg.giver, leg.asset] += leg.amount - from_proceeds[at]
    for deliverer, own in numbers.items():
        total, seen = sum(legs[at].amount for at in own), 0
        called = total
        if change.terms.kind is ReorganisationKind.PARTIAL_CALL:
            called -= amount_in(books, change.asset, deliverer, spot)
        reserved.update({(deliverer, asset): amount for asset, amount in change.outturn(total, called).items()})
        for at in own:
            units = legs[at].amount
            outturns[at] = change.outturn(units, (seen + units) * called // total - seen * called // total)
            seen += units
    sides = sorted(
        {*unchanged, *((deliverer, asset) for deliverer in numbers for asset in (change.asset, *change.others))}
    )
    there = {side: amount_in(books, side[1], side[0], spot) for side in sides}
    debts = []
    for at, amounts in outturns.items():
        for asset, amount in list(amounts.items()):
            if not (covered := min(amount, reserved[legs[at].giver, asset])):
                del amounts[asset]
            else:
                amounts[asset] = covered
                reserved[legs[at].giver, asset] -= covered
                unchanged[legs[at].giver, asset] += covered
            debts.append((legs[at].giver, legs[at].taker, asset, amount - covered))
    # Another conversion that is half done makes its own reservations agree afterwards.
    others = set(converting_assets(books)) - {change.asset}
    checked = [side for side in sides if side[1] not in others]
    if any(there[side] < unchanged[side] + reserved[side] for side in checked):
        problem = "an order took what was reserved"
    else:
        problem = obstacle(books, identifier, row, outturns, is_firm=True)
    for side in sides if problem else checked:
        _release(books, block, *side, spot, there[side] - (0 if problem else unchanged[side]))
    if not problem:
        for debt in debts:
            owe(books, block, *debt, DebtCause.MARKET_CLAIM, change.id, is_outturn=True)
        for at, leg in enumerate(legs):
            for asset, amount in outturns.get(at, {leg.asset: leg.amount}).items():
                holders.promise(books, asset, leg.taker, amount)
    return problem


def _release(books: Books, block: BlockContext, account: bytes, asset: bytes, spot: Spot, amount: int) -> None:
    if amount:
        force(books, block, Movement(asset, account, spot, account, FREE_SPOT, amount, Cause.RETURN, 0))


def _scale_parts(books: Books, identifier: TradeId, row: InstructionRow, old: Sequence[LegRow], change: Change) -> None:
    """Scale the sides' minimum quantities for this trade."""
    ratio = change.kept or next((part.ratio for part in change.parts), Fraction(1))
    for account in dict.fromkeys(side for leg in old for side in (leg.giver, leg.taker)):
        for key in (PartialConsent.key(account, half) for half in (identifier, row.pair) if half):
            if (consent := books.row(PartialConsent, key)) is not None:
                books.put(PartialConsent, key, replace(consent, least=min(ceil(consent.least * ratio), U64_MAX)))


def _merge_bonus_claims(books: Books, block: BlockContext, change: Change, key: bytes, claim: MarketClaim) -> None:
    """Sum the claims on this bonus issue between two accounts, so that their bonus is rounded only once."""
    merged_key = MarketClaim.key(sha256(claim.debtor + claim.creditor).digest(), bytes(4), change.id)
    if key[37:69] == change.id and key != merged_key:
        merged = books.row(MarketClaim, merged_key) or replace(claim, units=0)
        if merged.units + claim.units <= U64_MAX:
            books.put(MarketClaim, merged_key, replace(merged, units=merged.units + claim.units))
            books.put(MarketClaim, key, None)


def _follow_claim(books: Books, block: BlockContext, change: Change, key: bytes, claim: MarketClaim) -> None:
    """Restate a market claim in new units: an ex-dividend buyer passes on the income of the converted units.

    A claim on this bonus issue itself becomes an obligation, which reserves the units before the register reopens.
    """
    action = require_action(books, key[37:69])
    if action.terms.id == change.id:
        for asset, amount in claimed_bonus(books, change.asset, change.id, claim.units).items():
            debt = claim.debtor, claim.creditor, asset, amount
            owe(books, block, *debt, DebtCause.MARKET_CLAIM, change.id, is_outturn=True)
        books.put(MarketClaim, key, None)
    elif action.terms.asset == change.asset and action.status is ActionStatus.ANNOUNCED:
        units = min(change.units(claim.units), U64_MAX)
        books.put(MarketClaim, key, replace(claim, units=units) if units else None)


def _scaled(units: int, ratio: Fraction) -> int:
    return min(int(units * ratio), U64_MAX)


def _scale_consent(books: Books, block: BlockContext, change: Change, key: bytes, row: PartialConsent) -> None:
    if change.is_rescaling and key == PartialConsent.key(key[1:33], change.asset):
        books.put(PartialConsent, key, replace(row, least=min(ceil(row.least * change.kept), U64_MAX)))


def _scale_limit(books: Books, block: BlockContext, change: Change, key: bytes, row: LimitRow) -> None:
    """Scale a limit after a split. Its usage is not scaled here, since each trade's transformation changes it."""
    if change.is_rescaling and key[33:49] == change.asset:
        limit, peak, freed = (_scaled(each, change.kept) for each in (row.limit, row.peak, row.freed))
        books.put(LimitRow, key, replace(row, limit=limit, peak=peak, freed=freed))


def _limits_of(kind: LimitKind) -> Follower[LimitRow]:
    return Follower(LimitRow, Stage.RESTATE, _scale_limit, lambda _: limit_prefix(kind, b""))


def _end_position(books: Books, block: BlockContext, change: Change, key: bytes, row: CommitmentRow) -> None:
    if key[33:49] == change.asset:
        end_position(books, block, Position(key[1:33], change.asset, key[49:81]), row)


def _follow_position(books: Books, block: BlockContext, change: Change, key: bytes, row: CommitmentRow) -> None:
    """Release what is left in a committed position after its trades have taken their outturns."""
    if key[33:49] != change.asset:
        return
    if change.is_rescaling:
        row = replace(row, peak=max(row.used, _scaled(row.peak, change.kept)), freed=_scaled(row.freed, change.kept))
    position = Position(key[1:33], change.asset, key[49:81])
    return_unused(books, block, position, row, 0)
    for asset in change.others:
        _release(books, block, position.account, asset, row.spot, amount_in(books, asset, position.account, row.spot))


FOLLOWERS: Final[tuple[Follower[Any], ...]] = (
    Follower(CommitmentRow, Stage.CANCEL, _end_position),
    *map(_limits_of, LimitKind),
    Follower(PartialConsent, Stage.RESTATE, _scale_consent),
    Follower(LegRow, Stage.FOLLOW, _follow_leg),
    Follower(CommitmentRow, Stage.FOLLOW, _follow_position),
    Follower(MarketClaim, Stage.RESTATE, _merge_bonus_claims, lambda _: MarketClaim.prefix(), Gate.BONUS_EX_DATE),
    Follower(MarketClaim, Stage.FOLLOW, _follow_claim, lambda _: MarketClaim.prefix(), Gate.CLAIMS_FOLLOW_OUTTURNS),
)
