"""Admits and ends the ex-date of a bonus issue (``conditions/bonus_issues.py``).

Between that date and the record date the units in trades differ from those in the register. Other events that would
count or change units in that period are refused, whichever is announced first.
"""

from __future__ import annotations

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.bonus_issues import PendingBonus, pending_bonus
from p2pledger.market.conditions.corporate_actions import (
    ActionRow,
    ActionStatus,
    open_actions_of,
    require_action,
    set_claim_days,
    watch_ex_dates,
)
from p2pledger.market.conditions.reorganisations import Involved
from p2pledger.market.conditions.restrictions import is_restricted
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.market.reorganisations import AnnounceReorganisation, ReorganisationKind
from p2pledger.primitives.reasons import Reason


def admit_ex_date(books: Books, block: BlockContext, terms: AnnounceReorganisation, action: ActionRow) -> None:
    """Validate the ex-date of a reorganisation that has been written, and make trades follow it."""
    asset = terms.asset
    _require(terms.kind is ReorganisationKind.STOCK_DIVIDEND, "only a stock dividend has an ex-date")
    _require(terms.ex_day <= terms.record_day + 1, "the ex-date is more than a day after the record date")
    if not terms.has_ex_period:
        return
    _require(action.ex_ms > block.time_ms, "the ex-date has begun")
    _require(not is_restricted(books, asset), "a bonus issue of a restricted share has no ex-date")
    _require(pending_bonus(books, asset) is None, "another bonus issue with an ex-date must end first")
    for key, _ in books.rows(Involved, Involved.prefix(asset)):
        other = require_action(books, key[17:49])
        if other.terms.id != terms.id and other.status is not ActionStatus.WITHDRAWN:
            _require(other.pay_ms <= action.ex_ms, f"action {other.terms.id.hex()[:8]} must end before the ex-date")
    for identifier in open_actions_of(books, asset):
        _require_in_order(require_action(books, identifier), action)
    books.put(PendingBonus, PendingBonus.key(asset), PendingBonus(action.ex_ms, terms))
    set_claim_days(books, asset)
    watch_ex_dates(books, block, asset)


def require_before_bonus(books: Books, asset: bytes, time_ms: int) -> None:
    """Refuse an action that reorganises a security, or pays in it, at a time after the ex-date of its bonus issue."""
    if (bonus := pending_bonus(books, asset)) is not None:
        _require(time_ms <= bonus.ex_ms, f"bonus issue {bonus.terms.id.hex()[:8]} goes ex first")


def require_in_order_with_bonus(books: Books, income: ActionRow) -> None:
    if (bonus := pending_bonus(books, income.terms.asset)) is not None:
        _require_in_order(income, require_action(books, bonus.terms.id))


def _require_in_order(income: ActionRow, bonus: ActionRow) -> None:
    """Refuse a dividend on the old units that goes ex after the bonus issue, or one on the new units that goes ex
    before they exist.
    """
    if not income.terms.kind.has_ex_date:
        return
    if income.record_ms <= bonus.record_ms:
        _require(income.ex_ms <= bonus.ex_ms, "a dividend on the old units must go ex by the bonus's ex-date")
    else:
        _require(income.ex_ms >= bonus.record_ms, "a dividend on the new units must go ex after the bonus issue")


def end_ex_date(books: Books, terms: AnnounceReorganisation) -> None:
    """Stop applying the ex-date of a reorganisation that has ended or is withdrawn."""
    bonus = pending_bonus(books, terms.asset)
    if bonus is not None and bonus.terms.id == terms.id:
        books.put(PendingBonus, PendingBonus.key(terms.asset), None)
        set_claim_days(books, terms.asset)


def _require(is_met: bool, reason: str) -> None:
    if not is_met:
        raise Refused(Reason.BAD_ACTION, reason)
