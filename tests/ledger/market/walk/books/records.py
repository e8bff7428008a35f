"""The records from which the independent books are kept: one for each scheduled task, and one for each block."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from p2pledger.ledger.books import Books
from p2pledger.ledger.market.conditions.corporate_actions import ActionOf, ActionRow, ActionStatus
from p2pledger.ledger.market.features.obligations.rows import Obligation
from p2pledger.ledger.market.holdings.due import DueKind
from p2pledger.ledger.market.holdings.movement import Movement
from p2pledger.ledger.report import ChangedRow
from p2pledger.ledger.tables import AccountFlag, AssetFlag, PartRow
from p2pledger.primitives.market.actions import ActionKind, AnnounceAction
from p2pledger.primitives.schema.forms import Operation
from tests.ledger.market.market_world import ROLES, account

_NAMES = {account(name): name for name in ROLES}


@dataclass(frozen=True)
class Task:
    """A scheduled task that ran in Python. ``debts`` has the obligations that it changed, each with the difference."""

    kind: DueKind
    reference: bytes
    time_ms: int
    before: Books
    after: Books
    movements: Sequence[Movement]
    debts: Sequence[tuple[Obligation, int]]


@dataclass(frozen=True)
class Block:
    """``operations`` succeeded. ``has_backlog``: a task that was due is still in the queue."""

    time_ms: int
    rules_version: int
    before: Books
    after: Books
    operations: Sequence[Operation]
    movements: Sequence[Movement]
    rows: Sequence[ChangedRow]
    has_backlog: bool

    def changed(self, kind: Any) -> Iterator[tuple[bytes, Any, Any]]:
        """Yield (key, row before, row after) for the changed rows of a kind; None where there is no row."""
        prefix = kind.prefix() if issubclass(kind, PartRow) else b""
        for row in self.rows:
            if row.table is kind.table and row.key.startswith(prefix):
                yield row.key, self.before.row(kind, row.key), self.after.row(kind, row.key)


def differences(old: Mapping[bytes, Obligation], new: Mapping[bytes, Obligation]) -> list[tuple[Obligation, int]]:
    """Return the obligations whose amounts differ, each with its increase."""
    both = {**old, **new}
    amounts = {key: (new[key].amount if key in new else 0) - (old[key].amount if key in old else 0) for key in both}
    return [(both[key], amount) for key, amount in amounts.items() if amount]


def name(who: bytes) -> str:
    return _NAMES.get(who, who.hex()[:8])


def is_quarantined(books: Books, asset: bytes) -> bool:
    return bool(books.asset(asset).flags & AssetFlag.QUARANTINED)


def may_lack(books: Books, who: bytes, asset: bytes, amount: int) -> bool:
    """Return whether an account lacks free units, or they may not be its own to spend."""
    is_restricted = books.account(who).flags & (AccountFlag.ORDERED | AccountFlag.OMNIBUS)
    debts = sum(row.amount for _, row in books.rows(Obligation) if (row.debtor, row.asset) == (who, asset))
    return bool(is_restricted) or books.holding(asset, who).free < amount + debts


def redemption(books: Books, asset: bytes) -> AnnounceAction | None:
    """Return the terms on which the issuer has repaid a bond."""
    for key, _ in books.rows(ActionOf, ActionOf.prefix(asset)):
        row = books.row(ActionRow, ActionRow.key(key[17:49]))
        if row.terms.kind is ActionKind.REDEMPTION and row.status in (ActionStatus.PAYING, ActionStatus.PAID):
            return row.terms
    return None
