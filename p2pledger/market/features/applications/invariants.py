"""The ledger's checks of an application's rows, and the runner of the application's own invariants."""

from __future__ import annotations

from collections.abc import Iterator
from traceback import format_exception

from p2pledger.engine.ledger.books import Books, Readable
from p2pledger.market.conditions.applications import is_migrating, upgrade_phase
from p2pledger.market.conditions.wake_up_queue import QueuedWakeUp
from p2pledger.market.features.applications.context import create_context
from p2pledger.market.features.applications.events import first_event, last_event
from p2pledger.market.features.applications.rows import ApplicationEvent, SavedValue, ScheduledCall
from p2pledger.market.features.applications.running import code_in_force
from p2pledger.market.features.applications.wake_ups import last_wake_up, number_of
from p2pledger.market.holdings.due import Due, Parked, Postponed
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.applications.interface import run_method
from p2pledger.primitives.applications.metering.meter import Meter
from p2pledger.primitives.codec import U64_MAX


def check_application(state: Readable) -> Iterator[str]:
    """Check that the ledger has exactly the newest events, that each wake-up has a task, and that upgrades tidy up."""
    books = Books(state)
    newest = last_event(books)
    numbers = [int.from_bytes(key[1:9]) for key, _ in books.rows(ApplicationEvent)]
    if numbers != list(range(first_event(books), newest + 1)):
        yield f"the events are not the newest ones up to number {newest}"
    waiting = {key[1:33] for key, _ in books.rows(ScheduledCall)}
    if (count := sum(number_of(each) > 0 for each in waiting)) != last_wake_up(books).waiting:
        yield f"{count} numbered wake-ups are waiting, but their count is {last_wake_up(books).waiting}"
    queued = {key[10:42] for key, _ in books.rows(QueuedWakeUp)}
    yield from (f"the queued wake-up {each.hex()} has no row" for each in sorted(queued - waiting))
    if waiting := waiting - queued:
        waiting -= {key[9:41] for key, _ in books.rows(Due)}
        waiting -= {key[10:42] for kind in (Parked, Postponed) for key, _ in books.rows(kind)}
        yield from (f"wake-up {each.hex()} has no task" for each in sorted(waiting))
    if not upgrade_phase(books).is_running and books.has_rows(SavedValue, SavedValue.prefix()):
        yield "an upgrade has left saved values"


def broken_invariants(state: Readable, block: BlockContext) -> Iterator[str]:
    """Run the application's ``@invariant`` methods on a state, and describe each one that fails."""
    books = Books(state)
    if is_migrating(books):
        return
    code = code_in_force(books, block)
    for name, method in code.methods.items():
        if method.line.kind == "invariant":
            context = create_context(books, block, code.methods, method, Meter(U64_MAX))
            try:
                if run_method(method, code.instance, context, {}) is False:
                    yield f"{name} has returned False"
            except Exception as error:
                yield f"{name} has failed: " + "".join(format_exception(error, limit=-1)[1:]).strip()
