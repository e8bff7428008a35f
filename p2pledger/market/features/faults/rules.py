"""The rules that retry and cancel parked tasks."""

from __future__ import annotations

from collections.abc import Iterator

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions import permissions
from p2pledger.market.conditions.parties import has_role, holder_of
from p2pledger.market.feature import Catalogue
from p2pledger.market.features.faults.parties import consenting_parties
from p2pledger.market.holdings.backlog import start_backlog
from p2pledger.market.holdings.due import DueItem, Parked, schedule, unschedule
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.market.faults import CancelTask, RetryTask
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.properties import Role


def _require_parked(books: Books, task: bytes) -> Parked:
    row = books.row(Parked, Parked.key(task))
    if row is None:
        raise Refused(Reason.UNKNOWN_TASK)
    return row


def _require_concerned(books: Books, block: BlockContext, operation: RetryTask | CancelTask) -> None:
    permissions.require(books, block, operation.by, operation.code)
    parties = _require_parked(books, operation.task).parties
    is_party = any(operation.by in (party, holder_of(books, party)) for party in parties)
    if not is_party and not has_role(books, operation.by, Role.OPERATOR):
        raise Refused(Reason.NOT_PERMITTED, "neither a party to the task nor an operator")


class RetryTaskRule:
    """Puts a parked task back into the queue, at its original time. If it faults again, it is parked again.

    who may     a party to the task, or an operator
    signed by   by
    needs       a parked task
    changes     the task is no longer parked, and runs in the next block that has budget for it
    refuses     not_permitted, unknown_task
    """

    def must_sign(self, books: Books, operation: RetryTask) -> Iterator[bytes]:
        yield operation.by

    def execute(self, books: Books, operation: RetryTask, block: BlockContext) -> None:
        _require_concerned(books, block, operation)
        item = DueItem.of(operation.task)
        schedule(books, item.time_ms, item.kind, item.reference)
        start_backlog(books, block)  # The time that it was parked is no outage.


class CancelTaskRule:
    """Deletes a parked task. Its object stays as it is, with all debts and rights, until an operation ends it.

    who may     a party to the task, or an operator
    signed by   by, then every account that the task's object concerns
    needs       a parked task whose parties are all known: a task of an offer, a payment, an escrow, an order against a
                party or account, or an instruction (except its settlement or clearing). Other tasks must be retried, or
                end with their object
    changes     the task is deleted
    refuses     (unknown_task), not_permitted
    """

    def __init__(self, catalogue: Catalogue) -> None:
        self._catalogue = catalogue

    def must_sign(self, books: Books, operation: CancelTask) -> Iterator[bytes]:
        yield operation.by
        _require_parked(books, operation.task)
        yield from consenting_parties(self._catalogue, books, DueItem.of(operation.task))

    def execute(self, books: Books, operation: CancelTask, block: BlockContext) -> None:
        _require_concerned(books, block, operation)
        item = DueItem.of(operation.task)
        if not consenting_parties(self._catalogue, books, item):
            raise Refused(Reason.NOT_PERMITTED, "others may depend on the task: retry it, or end its object")
        unschedule(books, item.time_ms, item.kind, item.reference)
