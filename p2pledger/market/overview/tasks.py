"""The view ``tasks``: a party's pending actions in all features."""

from __future__ import annotations

from collections.abc import Iterable
from itertools import islice
from typing import Final

from p2pledger.market.catalogue import FEATURES
from p2pledger.market.conditions.parties import sub_accounts_of
from p2pledger.market.feature import Feature, NotApplicable
from p2pledger.market.features.parties.customers import task_for_customer
from p2pledger.market.reading.access import Reading
from p2pledger.market.reading.budget import cursor_of, page_of
from p2pledger.primitives.codec import U64_MAX, Fields
from p2pledger.primitives.responses.pages import TasksPage
from p2pledger.primitives.responses.views import TaskLine, Tasks

_PAGE: Final = 5_000
"""The maximum number of tasks on one page.

Pages are large because each one must compute all of the party's tasks anyway: whether a trade is short of units depends
on the trades before it.
"""

MAX_SUB_ACCOUNTS: Final = 4_096
"""A broker's tasks include those of this many sub-accounts. A task tells it to ask for the others."""


def tasks(read: Reading, fields: Fields) -> Tasks:
    """Return a party's pending tasks, earliest deadline first."""
    return tasks_in(read, fields.binary("party", 32), FEATURES)


def tasks_in(read: Reading, party: bytes, features: Iterable[Feature]) -> Tasks:
    """Return a party's pending tasks in these features, earliest deadline first."""
    accounts = set(read.accounts_for("the tasks of", party))
    of_customers = read.managed(tuple(accounts))
    accounts.update(islice(of_customers, MAX_SUB_ACCOUNTS))
    lines: list[TaskLine] = []
    if any(of_customers):
        sentence = f"this list covers only {MAX_SUB_ACCOUNTS:,} sub-accounts: ask for the tasks of each BROKER/CUSTOMER"
        lines.append(TaskLine("check_sub_accounts", party, party, 0, sentence))
    for feature in features:
        if not isinstance(feature.tasks, NotApplicable):
            lines += feature.tasks(read, accounts)
    if any(sub_accounts_of(read.books, party)):
        lines = [task_for_customer(read, party, line) for line in lines]
    lines.sort(key=_position)
    return Tasks(party, read.name(party), read.block.time_ms, tuple(lines))


def tasks_page(read: Reading, fields: Fields) -> TasksPage:
    """Return a page of a party's pending tasks, earliest deadline first."""
    found = tasks(read, fields)
    return TasksPage(found.party, found.name, found.time_ms, *page_of(found.lines, _position, cursor_of(fields), _PAGE))


def _position(line: TaskLine) -> bytes:
    deadline = (line.deadline_ms or U64_MAX).to_bytes(8, "big")
    return deadline + line.reference.ljust(32, b"\0") + line.what.encode().ljust(32, b"\0") + line.account
