"""The record of node keys that their members have replaced (``governance/key_replacement.py``)."""

from __future__ import annotations

from collections.abc import Iterable
from typing import ClassVar

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.rule import Refused
from p2pledger.primitives.chain.validators import Validator
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.reasons import Reason


@dataclass(frozen=True, slots=True)
class ReplacedKeyRow(PartRow):
    """The successor of a node key and its first epoch, under the replaced key."""

    table: ClassVar[Table] = Table.GOVERNANCE
    kind: ClassVar[int] = 13

    successor: bytes
    epoch: int


def replacement_of(books: Books, key: bytes) -> ReplacedKeyRow | None:
    return books.row(ReplacedKeyRow, ReplacedKeyRow.key(key))


def require_no_replaced_key(books: Books, seats: Iterable[Validator], before: Iterable[Validator]) -> None:
    """Refuse to bring a replaced key back, since its vote log may be lost."""
    added = {seat.key for seat in seats} - {seat.key for seat in before}
    if any(replacement_of(books, key) for key in sorted(added)):
        raise Refused(Reason.BAD_SEATS, "this key was replaced")
