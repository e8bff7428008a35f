"""The tasks of key recovery."""

from __future__ import annotations

from collections.abc import Iterator

from p2pledger.ledger.market.features.recovery.views import recovery_tasks
from p2pledger.ledger.market.holdings.due import DueKind
from p2pledger.ledger.market.reading.access import Reading
from p2pledger.primitives.responses.views import TaskLine


def tasks(read: Reading, accounts: set[bytes]) -> Iterator[TaskLine]:
    """Yield the running time locks that these accounts should check."""
    for item in read.scheduled(DueKind.RECOVERY, DueKind.GUARDIANS):
        yield from recovery_tasks(read, item, accounts)
