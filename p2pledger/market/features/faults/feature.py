"""The declaration of the feature faults."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from p2pledger.engine.ledger.books import Books, Readable
from p2pledger.market.feature import Catalogue, Feature, NotApplicable, View
from p2pledger.market.features.faults import views
from p2pledger.market.features.faults.rules import CancelTaskRule, RetryTaskRule
from p2pledger.market.holdings.backlog import Backlog
from p2pledger.market.holdings.due import Due, Parked, ParkedFor
from p2pledger.market.reading.readers import Visibility
from p2pledger.primitives.market.faults import TASK_BYTES, CancelTask, RetryTask
from p2pledger.primitives.schema.fields import Account, Blob


def check_parked(state: Readable) -> Iterator[str]:
    """Check that no task is both parked and queued, and that the index lists exactly the parties of parked tasks."""
    books, listed = Books(state), set[bytes]()
    for key, row in books.rows(Parked):
        task = key[1 : 1 + TASK_BYTES]
        listed.update(ParkedFor.key(party, task) for party in row.parties)
        if books.row(Due, task) is not None:
            yield f"task {task.hex()} is both parked and queued"
    if listed != {key for key, _ in books.rows(ParkedFor)}:
        yield "the index of parked tasks differs from their parties"


_UNCHANGED: Final = NotApplicable("the object of a parked task is unchanged, and its own feature reports it")


def declare_faults(catalogue: Catalogue) -> Feature:
    """Declare the feature. It needs the catalogue, because each task's own feature names its parties."""
    return Feature(
        name="faults",
        rows=(Parked, ParkedFor, Backlog),
        rules={RetryTask: RetryTaskRule(), CancelTask: CancelTaskRule(catalogue)},
        scheduled_tasks={},
        views=(
            View("parked_tasks", views.parked_tasks, (Account("party"), Blob("after", 0, TASK_BYTES)), Visibility.OWN),
        ),
        indexes=(),
        invariants=(check_parked,),
        encumbrancers=_UNCHANGED,
        tasks=views.tasks,
        statement=_UNCHANGED,
        exposure=_UNCHANGED,
        cash_ladder=_UNCHANGED,
        retention=NotApplicable("a parked task is deleted when it is retried or cancelled"),
        reorganisation=NotApplicable("a parked task holds no quantity, and reads its rows when it is retried"),
    )
