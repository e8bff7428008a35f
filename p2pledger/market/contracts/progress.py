"""Records which events of a contract have happened, in a way that no later calendar change can alter.

A calendar change moves events, so a position in the agenda cannot say which are done. The moment that the terms name
for an event never moves. An event is therefore done if its agreed moment is not after ``State.time``, unless it is
listed as an exception: a holiday had moved it to the other side of that time. The list is usually empty.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import partial

from p2pledger.market.contracts.observed import Observed
from p2pledger.market.contracts.running import Contract, Due, Event, Select, State
from p2pledger.market.contracts.schedules import BusinessDays
from p2pledger.market.contracts.swaps import both_legs, second_leg
from p2pledger.market.contracts.terms import Terms
from p2pledger.market.contracts.types import contract_of
from p2pledger.primitives.codec import decode, encode

type _Key = tuple[int, str, int]
"""Identifies an event: its agreed time, its type, and 1 if it belongs to a swap's second leg, else 0."""


def _keys(due: Due) -> Iterator[_Key]:
    if due.do is both_legs:
        yield from ((each.agreed, due.type, leg) for leg, each in enumerate(due.value))
    else:
        yield due.agreed, due.type, int(due.do is second_leg)


def _is_past(due: Due, state: State) -> bool:
    return (due.time, due.rank) <= (state.time, state.rank)


def progress_of(contract: Contract, state: State) -> bytes:
    """Return the encoded list of the events that a holiday has moved across the state's time.

    For all other events, the agreed time shows whether they have happened. ``contract`` must come from ``resume``.
    """
    moved = [due for due in contract.agenda if (due.agreed <= state.time) != _is_past(due, state)]
    return encode(tuple(sorted({key for due in moved for key in _keys(due)})))


def resume(build: Callable[[Select | None], Contract], state: State, progress: bytes) -> Contract:
    """Rebuild a contract so that exactly its pending events follow ``state``, ordered by the current calendar.

    ``build`` calls ``contract_of`` with its argument as ``select``. If ``progress`` is empty, none was recorded yet,
    and the state's position in today's agenda decides.
    """
    if progress:
        exceptions = decode(progress, limit_bytes=len(progress), what="progress of a contract")
        listed = set(exceptions if isinstance(exceptions, tuple) else ())
    else:
        listed = {key for due in build(None).agenda if not _is_past(due, state) for key in _keys(due)}
    # Version 4 drops an event that a holiday moves to the status date, even if the loan or exercise is still to come.
    is_untouched = not progress and state.rank == -1
    starts = {leg: agreed for agreed, type_, leg in sorted(listed) if type_ in ("IED", "XD")} if is_untouched else {}

    def select(agenda: list[Due]) -> list[Due]:
        done, pending, last = [], [], (state.time, state.rank)
        for due in agenda:
            agreed, _, leg = key = next(_keys(due))
            is_listed = key in listed or (leg in starts and agreed >= starts[leg])
            if (due.agreed > state.time) != is_listed if progress else is_listed:
                last = max((due.time, due.rank), (last[0], last[1] + 1))
                pending.append(due if due[:2] == last else due._replace(time=last[0], rank=last[1]))
            else:
                done.append(due if _is_past(due, state) else due._replace(time=state.time, rank=state.rank))
        return done + pending

    return build(select)


def remaining(
    terms: Terms, observed: Observed, is_open: BusinessDays | None, rules_version: int, state: State, progress: bytes
) -> list[Event]:
    """Return the pending events of a contract on the ledger. Raise InvalidInput if a price or rate is unknown."""
    return pending(terms, observed, is_open, rules_version, state, progress).project(state)


def pending(
    terms: Terms, observed: Observed, is_open: BusinessDays | None, rules_version: int, state: State, progress: bytes
) -> Contract:
    """Build a ledger contract whose agenda has exactly the events still pending after ``state``."""
    build = partial(contract_of, terms, observed, 0, is_open, rules_version)
    return resume(build, state, progress) if progress else build()
