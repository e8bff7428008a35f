"""Remembers the keys that a party has removed, so that no client puts one back from an old card. No rule reads them.

The keys are kept for each party, not for each key. Anybody can put a stranger's key into a policy and remove it again,
and that must not count against the stranger.
"""

from __future__ import annotations

from typing import ClassVar, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.conditions.parties import holder_of
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.policies import Policy

MAX_FORMER_KEYS: Final = 32


@dataclass(frozen=True, slots=True)
class FormerKeysRow(PartRow):
    """The latest removed keys, the oldest first. It is keyed by the party, or by an account that has none."""

    table: ClassVar[Table] = Table.RECOVERY
    kind: ClassVar[int] = 3

    keys: tuple[bytes, ...]


def former_keys_of(books: Books, holder: bytes) -> tuple[bytes, ...]:
    row = books.row(FormerKeysRow, FormerKeysRow.key(holder))
    return row.keys if row else ()


def note_removed_keys(books: Books, block: BlockContext, account: bytes, before: Policy, after: Policy) -> None:
    """Remember the keys that a change of policy removes, and forget those that it adds."""
    if not block.has(Gate.FORMER_KEYS):
        return
    holder, old, new = holder_of(books, account), dict(before.keys).keys(), dict(after.keys).keys()
    known, changed = former_keys_of(books, holder), old ^ new
    keys = (*(key for key in known if key not in changed), *sorted(old - new))[-MAX_FORMER_KEYS:]
    if keys != known:
        books.put(FormerKeysRow, FormerKeysRow.key(holder), FormerKeysRow(keys) if keys else None)
