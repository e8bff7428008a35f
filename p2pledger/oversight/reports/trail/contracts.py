"""Recomputes a contract's events in one block, each with its inputs, for an audit trail.

The ledger stores a contract's state, not its events. So the events are computed again from the rows before the block,
and count only if they lead to the stored state after it. Only single rows are read, so a proof covers every input, and
its checker repeats the computation.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import fields
from typing import Any, Final, cast

from p2pledger.engine.ledger.books import Books, Readable
from p2pledger.market.conditions.bonus_issues import PendingBonus
from p2pledger.market.conditions.published import MAX_CLOSED_DAYS, Published, PublishedValue
from p2pledger.market.conditions.reorganisations import Involved, Reorganised, chained_history
from p2pledger.market.contracts.decimals import number_text
from p2pledger.market.contracts.moments import moment_text
from p2pledger.market.contracts.running import Contract, Event, State
from p2pledger.market.features.contracts.rows import ContractRow
from p2pledger.market.features.contracts.terms import fix_next, recorded_progress
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.oversight.reports.trail.rows import Change, FieldChange, account_text, written_text
from p2pledger.primitives.chain.blocks import Header
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.text.dates import day_text

_SERIES_BYTES: Final = 65
"""The length of a published value's key up to its day: the row kind, the publisher and the name's hash."""


@dataclass(frozen=True, slots=True)
class Observation:
    """A published price or rate that an execution read."""

    name: str
    day: str
    value: str
    publisher: str


@dataclass(frozen=True, slots=True)
class ContractEvent:
    """An ACTUS event. ``payoff`` is unrounded, and positive if the side ``by`` receives it."""

    type: str
    time: str
    payoff: str
    currency: str


@dataclass(frozen=True, slots=True)
class Execution:
    """A contract's events at one moment, with their inputs and the resulting state.

    The inputs are the signed terms, ``state_before`` and the ``observed`` prices and rates.
    """

    terms_hash: bytes
    state_before: str
    observed: tuple[Observation, ...]
    events: tuple[ContractEvent, ...]
    state_after: str


class _DayByDay:
    """A state wrapper that finds the newest published value by reading each day's key instead of scanning.

    Single reads can be proved, so a proof also shows that no value is newer.
    """

    def __init__(self, state: Readable, max_age_days: int, rules_version: int, *, has_basis: bool) -> None:
        self._has_basis = has_basis  # Only a contract with a ``basis_ms`` depends on reorganisations.
        self._state, self._max_age_days, self._rules_version = state, max_age_days, rules_version
        self.found: dict[bytes, bytes] = {}

    def get(self, table: int, key: bytes) -> bytes | None:
        is_bonus = table == PendingBonus.table and key[:1] == PendingBonus.prefix()
        if is_bonus and not Gate.BONUS_EX_DATE.applies(self._rules_version):  # Earlier trails do not prove its absence.
            return None
        return self._state.get(table, key)

    def scan(
        self, table: int, prefix: bytes = b"", after: bytes | None = None, limit: int = 1
    ) -> list[tuple[bytes, bytes]]:
        if table == Involved.table and prefix[:1] == Involved.prefix():  # These only delay an execution.
            return []
        if table == Reorganised.table and prefix[:1] == Reorganised.prefix():
            keys = sorted(chained_history(Books(self._state), prefix[1:17])) if self._has_basis else []
            return [(key, self.get(table, key) or b"") for key in keys if key > (after or b"")][:limit]
        if table != PublishedValue.table or len(prefix) != _SERIES_BYTES or after is None:
            return self._state.scan(table, prefix, after, limit)
        first = int.from_bytes(after[_SERIES_BYTES : _SERIES_BYTES + 4], "big") + 1
        for day in range(first, min(first + self._max_age_days + 1, 2**32)):
            key = PublishedValue.key(prefix[1:], day.to_bytes(4, "big"))
            if (row := self.get(table, key)) is not None:
                self.found[key] = row
                return [(key, row)]
        return []


def executions_of(identifier: bytes, header: Header, before: Readable, after: Books) -> tuple[Execution, ...]:
    """Recompute the events of a contract that a block executed.

    The result is empty if they do not lead to the stored state, for example because a set-off changed it.
    """
    row, last = (books.row(ContractRow, ContractRow.key(identifier)) for books in (Books(before), after))
    if row is None or last is None:
        return ()
    block = BlockContext(header.height, header.time_ms, cast(Any, None), header.protocol_version)  # Only for its gates.
    found, end = [], State.decode(last.state).time
    max_age_days = row.terms.greatest_age
    if Gate.FIXINGS_WAIT_FOR_THEIR_DAY.applies(row.rules_version):
        max_age_days = MAX_CLOSED_DAYS
    with suppress(InvalidInput, Refused):
        while row.state != last.state and (state := State.decode(row.state)).time <= end:
            inputs = _DayByDay(before, max_age_days, block.rules_version, has_basis=bool(row.basis_ms))
            contract, opening = row.contract(Books(inputs), block), _state_text(state)
            if contract.due_after(state) is None:
                break
            (events, state), seen = fix_next(block, contract, state, row.signed_ms, _step)
            seen = seen or [(key[1:33], PublishedValue.decode(data)) for key, data in inputs.found.items()]
            observed = tuple(_observation(after, *each) for each in seen)
            found.append(
                Execution(contract.terms.hash, opening, observed, tuple(map(_event, events)), _state_text(state))
            )
            row = replace(row, state=state.encode(), progress=recorded_progress(contract, state))
    return tuple(found) if row.state == last.state else ()


def _step(contract: Contract, state: State) -> tuple[tuple[list[Event], State], list[tuple[bytes, PublishedValue]]]:
    """Return a contract's next step and, if it has a cut-off, the publishers and values as it saw them."""
    result, cut_off = contract.step(state), cast(Published, contract.observed).cut_off
    return result, list(cut_off.seen) if cut_off else []


def _observation(books: Books, publisher: bytes, row: PublishedValue) -> Observation:
    return Observation(row.name, day_text(row.day), row.value, account_text(books, publisher))


def _event(event: Event) -> ContractEvent:
    return ContractEvent(event.type, moment_text(event.time), number_text(event.payoff), event.currency)


def _state_text(state: State) -> str:
    return ", ".join(_state_parts(state))


def _state_parts(state: State) -> Iterator[str]:
    for field in fields(state):
        name, value = field.name, getattr(state, field.name)
        if name in ("time", "exercised") and value:
            yield f"{name} {moment_text(value)}"
        elif name == "legs":
            yield from (f"leg {number} ({_state_text(leg)})" for number, leg in enumerate(value, 1))
        elif name not in ("time", "rank", "tick", "rest") and value != field.default:
            yield f"{name} {number_text(value)}"


def readable(change: Change, key: bytes, before: Books, after: Books) -> Change:
    """Return the change of a contract's row with its terms and state decoded."""
    rows = [books.row(ContractRow, key) for books in (before, after)]
    if rows[1] is None:
        return replace(change, fields=(FieldChange("retired", "no", "yes"),))
    shown = []
    for each in change.fields:
        if each.field == "state":
            shown.append(FieldChange("state", *(_state_text(State.decode(row.state)) if row else "" for row in rows)))
        elif each.field == "terms":
            agreed, terms = rows[1].terms, rows[1].decoded_terms()
            sides = {"by": (agreed.by,), "other": (agreed.other,), "publishers": agreed.publishers}
            shown += [
                FieldChange(name, "", ", ".join(account_text(after, one) for one in accounts))
                for name, accounts in sides.items()
                if accounts
            ]
            shown += [FieldChange(name, "", written_text(value)) for name, value in terms.written]
            shown.append(FieldChange("terms_hash", "", terms.hash.hex()))
        elif each.field in ("owed_at", "exercised"):
            shown.append(
                FieldChange(
                    each.field,
                    *(moment_text(int(at)) if at not in ("", "0") else "" for at in (each.before, each.after)),
                )
            )
        elif each.field not in ("progress", "rests", "signed_ms"):
            shown.append(each)
    return replace(change, fields=tuple(shown))
