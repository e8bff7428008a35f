"""Payments that several registers make on one instrument. Each unit earns such a payment once.

Each register has its own corporate action, and their record dates may end hours apart. A unit that crossed in between
would be recorded twice, or never. Two actions are one payment if they have the same issuer and kind, and the same
record date or payment date.

The core leaves a crossing to Python if two such actions may exist (``native/market/trade_checks.c``).
"""

from __future__ import annotations

from collections import defaultdict

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import Flow
from p2pledger.market.conditions.corporate_actions import ActionRow, ActionStatus, OpenAction, require_action
from p2pledger.market.conditions.parties import same_party
from p2pledger.market.rule import BlockContext, Refused, require_asset
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.market.actions import AnnounceAction
from p2pledger.primitives.reasons import Reason


def _open_payments(books: Books, asset: bytes) -> list[ActionRow]:
    """Return the issuer's open actions that pay income on an asset's instrument, in all registers."""
    issuer = require_asset(books, asset).issuer
    rows = (require_action(books, key[17:49]) for key, _ in books.rows(OpenAction, OpenAction.prefix(asset[:12])))
    return [row for row in rows if row.terms.kind.pays_income and same_party(books, row.terms.by, issuer)]


def _payment_keys(terms: AnnounceAction) -> tuple[tuple[int, str, int], ...]:
    return (terms.kind, "record", terms.record_day), (terms.kind, "payment", terms.payment_day)


def _recorded_elsewhere(payments: list[ActionRow], pending: list[AnnounceAction]) -> set[bytes]:
    """Return the assets whose registers have recorded a payment that is pending in another register."""
    recorded: defaultdict[tuple[int, str, int], set[bytes]] = defaultdict(set)
    for row in payments:
        for key in _payment_keys(row.terms) if row.status is not ActionStatus.ANNOUNCED else ():
            recorded[key].add(row.terms.asset)
    keys = (key for terms in pending for key in _payment_keys(terms) if terms.asset not in recorded[key])
    return {asset for key in keys for asset in recorded[key]}


def require_may_cross(books: Books, block: BlockContext, asset: bytes) -> None:
    """Refuse a crossing while one of the instrument's payments is recorded in some registers only."""
    payments = _open_payments(books, asset) if block.has(Gate.INCOME_ONCE_ACROSS_REGISTERS) else []
    if _recorded_elsewhere(payments, [row.terms for row in payments if row.status is ActionStatus.ANNOUNCED]):
        raise Refused(Reason.NO_LINK, "a record date has ended in only one of the registers")


def require_not_recorded(books: Books, block: BlockContext, terms: AnnounceAction, before: ActionRow | None) -> None:
    """Refuse to announce a payment that another register has recorded, if units may have crossed since.

    ``before`` is the announcement that it corrects, which may have kept units from crossing.
    """
    if not block.has(Gate.INCOME_ONCE_ACROSS_REGISTERS) or books.row(Flow, terms.asset) is None:
        return
    payments = _open_payments(books, terms.asset)
    others = _recorded_elsewhere(payments, [terms]) - _recorded_elsewhere(payments, [before.terms] if before else [])
    if any(books.row(Flow, asset) is not None for asset in others):
        raise Refused(Reason.BAD_ACTION, "its record date has ended in a linked register")
