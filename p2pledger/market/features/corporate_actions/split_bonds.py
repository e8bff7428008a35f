"""Restates a bond's terms and announced payments after a split, so that the issuer's total debt stays the same.

Dividends and distributions of rights are not restated, because they are declared per unit held on their own record
date.
"""

from __future__ import annotations

from collections.abc import Iterator
from fractions import Fraction
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.corporate_actions import (
    ActionRow,
    ActionStatus,
    OpenAction,
    open_actions_of,
    put_action,
    require_action,
)
from p2pledger.market.conditions.reorganisations import Change
from p2pledger.market.feature import Follower, Stage
from p2pledger.market.features.corporate_actions.bonds import BondRow
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.reasons import Reason


def _announced(books: Books, asset: bytes) -> Iterator[ActionRow]:
    """Yield the payments that the ledger has announced from a bond's terms, and whose record dates have not ended."""
    actions = (require_action(books, each) for each in open_actions_of(books, asset))
    return (each for each in actions if each.is_drawn and each.status is ActionStatus.ANNOUNCED)


def _in_new_units(change: Change, action: ActionRow) -> ActionRow:
    terms, per = action.terms, action.terms.per * change.kept
    return replace(action, terms=replace(terms, per=per.numerator, amount=terms.amount * per.denominator))


def after_split(block: BlockContext, change: Change, action: ActionRow) -> ActionRow:
    """Return an announced payment of interest or principal, restated for the units after a split.

    Any other action is returned unchanged.
    """
    is_debt = action.is_drawn or (block.has(Gate.CLAIMS_FOLLOW_OUTTURNS) and not action.terms.kind.has_ex_date)
    is_split = change.is_rescaling and change.asset == action.terms.asset and action.status is ActionStatus.ANNOUNCED
    return new if is_debt and is_split and _fits(new := _in_new_units(change, action)) else action


def _fits(action: ActionRow) -> bool:
    return max(action.terms.per, action.terms.amount) <= U64_MAX


def _new_per(change: Change, row: BondRow) -> Fraction:
    return Fraction(row.terms.per, row.divisor or 1) * change.kept


def _check(books: Books, block: BlockContext, change: Change, key: bytes, row: BondRow) -> None:
    if not change.is_rescaling:
        return
    actions = list(_announced(books, change.asset))
    if block.has(Gate.CLAIMS_FOLLOW_OUTTURNS):
        restated = (_in_new_units(change, each) for each in actions)
        if max(_new_per(change, row).as_integer_ratio()) > U64_MAX or not all(map(_fits, restated)):
            raise Refused(Reason.OVERFLOW, "the bond's terms would exceed 64 bits")
        return
    for per in (row.terms.per, *(each.terms.per for each in actions)):
        if (per * change.kept).denominator > 1 or per * change.kept > U64_MAX:
            raise Refused(Reason.BAD_ACTION, f"the bond's terms are for {per} units, which do not split evenly")


def _follow(books: Books, block: BlockContext, change: Change, key: bytes, row: BondRow) -> None:
    if change.is_rescaling:
        per, divisor = _new_per(change, row).as_integer_ratio()
        books.put(BondRow, key, replace(row, terms=replace(row.terms, per=per), divisor=divisor if divisor > 1 else 0))
        for action in list(_announced(books, change.asset)):
            put_action(books, action.terms.id, _in_new_units(change, action))


def _restated(books: Books, change: Change, key: bytes) -> ActionRow | None:
    """Return an issuer's own announcement of interest or principal in new units; None if the action does not change."""
    action = require_action(books, key[17:49])
    is_pending = action.status is ActionStatus.ANNOUNCED and not action.is_drawn
    is_debt = not action.terms.kind.has_ex_date
    return _in_new_units(change, action) if change.is_rescaling and is_pending and is_debt else None


def _check_payment(books: Books, block: BlockContext, change: Change, key: bytes, row: OpenAction) -> None:
    if (action := _restated(books, change, key)) and not _fits(action):
        raise Refused(Reason.OVERFLOW, f"the terms of action {key[17:21].hex()} would exceed 64 bits")


def _follow_payment(books: Books, block: BlockContext, change: Change, key: bytes, row: OpenAction) -> None:
    # A split that began under rules version 5 has passed no check.
    if (action := _restated(books, change, key)) and _fits(action):
        put_action(books, key[17:49], action)


FOLLOWERS: Final = (
    Follower(BondRow, Stage.CHECK, _check, BondRow.prefix),
    Follower(BondRow, Stage.FOLLOW, _follow, BondRow.prefix),
    Follower(OpenAction, Stage.CHECK, _check_payment, OpenAction.prefix, Gate.CLAIMS_FOLLOW_OUTTURNS),
    Follower(OpenAction, Stage.FOLLOW, _follow_payment, OpenAction.prefix, Gate.CLAIMS_FOLLOW_OUTTURNS),
)
