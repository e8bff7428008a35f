"""Changes the parameters of a network."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.parameters_in_force import KEYS, parameters_by_name
from p2pledger.engine.ledger.tables import ParameterRow
from p2pledger.market.conditions.parameter_changes import require_safe_changes
from p2pledger.market.features.governance.seats import voters_of
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.reasons import Reason

_OPERATIONS_AFFORDED: Final = 100
"""The number of operations that voters must be able to afford at a higher fee, so that they can vote it back down."""


def change_parameters(books: Books, block: BlockContext, changes: Mapping[str, int]) -> None:
    """Write new values, which govern the next block. They are validated together, and all are written or none.

    Refuses ``bad_parameter`` for an unknown or fixed parameter, and for a value that could halt the chain or lock
    everybody out.
    """
    require_safe_changes(books, block, changes)
    fee = changes.get("least_fee", 0)
    if fee > parameters_by_name(books)["least_fee"] and not _voters_can_pay(books, block, fee):
        raise Refused(Reason.BAD_PARAMETER, f"least_fee: too few voters could pay it {_OPERATIONS_AFFORDED} times")
    for name, value in changes.items():
        books.put(ParameterRow, KEYS[name], ParameterRow(value))


def _voters_can_pay(books: Books, block: BlockContext, fee: int) -> bool:
    """Return whether over two thirds of the voters, by seats and by stake, can afford this fee."""
    voters = voters_of(books, block)
    poor = [voter for voter in voters if books.native_balance(voter.account) < _OPERATIONS_AFFORDED * fee]
    by_seats = 3 * sum(voter.seats for voter in poor) < sum(voter.seats for voter in voters)
    return by_seats and 3 * sum(voter.stake for voter in poor) < max(1, sum(voter.stake for voter in voters))
