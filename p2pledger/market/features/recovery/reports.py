"""The tasks of key recovery."""

from __future__ import annotations

from collections.abc import Iterator

from p2pledger.market.features.recovery.indexes import GUARDIANS_CHANGES, PENDING_RECOVERIES
from p2pledger.market.features.recovery.views import recovery_tasks
from p2pledger.market.holdings.due import DueItem, DueKind, is_scheduled
from p2pledger.market.reading.access import Reading
from p2pledger.primitives.responses.views import TaskLine


def tasks(read: Reading, accounts: set[bytes]) -> Iterator[TaskLine]:
    """Yield a task for each pending recovery or change of guardians that these accounts should check."""
    for key, row in read.queued(PENDING_RECOVERIES, accounts, DueKind.RECOVERY):
        yield from recovery_tasks(read, DueItem(row.effective_ms, DueKind.RECOVERY, key[1:33]), accounts)
    for key, change in read.queued(GUARDIANS_CHANGES, accounts, DueKind.GUARDIANS):
        if is_scheduled(read.books, change.effective_ms, DueKind.GUARDIANS, key[1:33]):  # Else a recovery delays it.
            yield from recovery_tasks(read, DueItem(change.effective_ms, DueKind.GUARDIANS, key[1:33]), accounts)
