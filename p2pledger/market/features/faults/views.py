"""Parked tasks for their parties and for operators."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from heapq import merge
from itertools import groupby, islice

from p2pledger.market.conditions.parties import has_role
from p2pledger.market.holdings.due import DueItem, Parked, ParkedFor
from p2pledger.market.reading.access import PAGE, Reading, optional
from p2pledger.primitives.codec import Fields
from p2pledger.primitives.market.faults import TASK_BYTES
from p2pledger.primitives.responses.faults import ParkedLine, ParkedTasks
from p2pledger.primitives.responses.views import TaskLine
from p2pledger.primitives.schema.properties import Role


def parked_tasks(read: Reading, fields: Fields) -> ParkedTasks:
    """The parked tasks of a party, in pages. An operator gets all of them."""
    accounts = read.accounts_for("the parked tasks of", fields.binary("party", 32))
    lines = tuple(islice(_lines(read, accounts, optional(fields, "after", TASK_BYTES)), PAGE))
    return ParkedTasks(lines, lines[-1].task if len(lines) == PAGE else b"")


def tasks(read: Reading, accounts: set[bytes]) -> Iterator[TaskLine]:
    """Yield the parked tasks of these accounts."""
    for line in _lines(read, accounts, b""):
        account = min(accounts.intersection(line.parties) or accounts)
        what = f"task {line.kind} of {line.reference.hex()[:8]} is parked after a fault at height {line.parked_height}"
        yield TaskLine("retry_task", line.reference, account, line.due_ms, what)


def _lines(read: Reading, accounts: Iterable[bytes], after: bytes) -> Iterator[ParkedLine]:
    for task in _tasks_of(read, accounts, after):
        item, row = DueItem.of(task), read.books.row(Parked, Parked.key(task))
        assert row is not None, "an account lists a task that is not parked"
        parties = tuple(filter(read.scope.may_read, row.parties))
        yield ParkedLine(task, item.kind.name.lower(), item.reference, item.time_ms, row.height, row.time_ms, parties)


def _tasks_of(read: Reading, accounts: Iterable[bytes], after: bytes) -> Iterator[bytes]:
    books = read.books
    if any(has_role(books, account, Role.OPERATOR) for account in accounts):
        return (key[1 : 1 + TASK_BYTES] for key, _ in books.rows(Parked, after=Parked.key(after) if after else None))

    def of_account(account: bytes) -> Iterator[bytes]:
        cursor = ParkedFor.key(account, after) if after else None
        return (key[33 : 33 + TASK_BYTES] for key, _ in books.rows(ParkedFor, ParkedFor.prefix(account), cursor))

    return (task for task, _ in groupby(merge(*map(of_account, accounts))))
