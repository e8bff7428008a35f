"""The order in which a short issuer's money funds a bond's due payments (rules version 7).

Interest comes before principal, and within each the earlier payment comes first. The ledger draws for a payment only
the money that those before it do not need, so the order of the tasks does not matter.
"""

from __future__ import annotations

from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.corporate_actions import ActionRow, ActionStatus, OpenAction, payable, require_action
from p2pledger.market.conditions.instruments import circulating
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.market.actions import ActionKind

_RANKS: Final = {ActionKind.INTEREST: 0, ActionKind.AMORTISATION: 1, ActionKind.REDEMPTION: 2}


def senior_payments(books: Books, block: BlockContext, row: ActionRow) -> list[tuple[ActionRow, int]]:
    """Return the same bond's due payments that rank higher, in all registers, with the funding that each lacks.

    The highest comes first.
    """
    terms, found = row.terms, []
    if terms.kind not in _RANKS or not block.has(Gate.INTEREST_BEFORE_PRINCIPAL):
        return []
    for key, _ in books.rows(OpenAction, OpenAction.prefix(terms.asset[:12])):
        other = require_action(books, key[17:49])
        if other.terms.kind not in _RANKS or (other.terms.by, other.terms.money) != (terms.by, terms.money):
            continue
        if other.pay_ms > block.time_ms or _rank(other) >= _rank(row):
            continue
        if other.status is ActionStatus.RECORDED:
            found.append((other, other.missing))
        elif other.status is ActionStatus.RECORDING:  # Its total is not known yet.
            found.append((other, max(0, payable(other.terms, circulating(books, other.terms.asset)) - other.paid_in)))
    return sorted(found, key=lambda each: _rank(each[0]))


def _rank(row: ActionRow) -> tuple[int, int]:
    return _RANKS[row.terms.kind], row.pay_ms
