"""The view ``tasks``: a party's pending actions in all features."""

from __future__ import annotations

from p2pledger.ledger.market.catalogue import FEATURES
from p2pledger.ledger.market.feature import NotApplicable
from p2pledger.ledger.market.reading.access import Reading
from p2pledger.primitives.codec import U64_MAX, Fields
from p2pledger.primitives.responses.views import TaskLine, Tasks

__all__ = ["tasks"]


def tasks(read: Reading, fields: Fields) -> Tasks:
    """The tasks of a party, the earliest deadline first."""
    party = fields.binary("party", 32)
    accounts = set(read.accounts_for("the tasks of", party))
    lines: list[TaskLine] = []
    for feature in FEATURES:
        if not isinstance(feature.tasks, NotApplicable):
            lines += feature.tasks(read, accounts)
    lines.sort(key=lambda line: (line.deadline_ms or U64_MAX, line.reference, line.what, line.account))
    return Tasks(party, read.name(party), read.place.time_ms, tuple(lines))
