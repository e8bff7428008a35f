"""Finds late trades or contracts that are covered together, but not one by one."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from itertools import islice
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.debts import reserved_for_debts
from p2pledger.market.conditions.held import disposable
from p2pledger.market.holdings.buckets import FREE_SPOT
from p2pledger.market.holdings.movement import Movement
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.deferred import dataclass

MAX_STEPS: Final = 32
_COST: Final = 4
"""The cost of reading one further step, in settled legs."""


@dataclass(frozen=True, slots=True)
class DueStep:
    """The movements that a trade or contract must make together, and the function that records them as made."""

    id: bytes
    movements: Sequence[Movement]
    record: Callable[[], None]

    def debits(self) -> list[tuple[bytes, bytes]]:
        """Return (account, asset) for each movement that needs free units."""
        return [(x.source, x.asset) for x in self.movements if x.source and x.source_spot == FREE_SPOT]


type Candidates = Iterator[tuple[bytes, Callable[[], DueStep | None]]]
"""The late business that may bring an account an asset: each identifier, and the function that reads its step."""


def usable_units(books: Books, block: BlockContext, account: bytes, asset: bytes) -> int:
    """Return the free units that no order, customer or debt claims."""
    return max(0, disposable(books, block, asset, account) - reserved_for_debts(books, block, account, asset))


def gather_steps(
    first: DueStep,
    find: Callable[[bytes, bytes], Candidates],
    debits_of: Callable[[DueStep], list[tuple[bytes, bytes]]] = DueStep.debits,
) -> tuple[list[DueStep], int]:
    """Return ``first``, the steps that fund its debits, then theirs, up to ``MAX_STEPS``; and the cost."""
    steps, seen = [first], {first.id}
    for account, asset in (debit for step in steps for debit in debits_of(step)):
        unseen = (each for each in find(account, asset) if each[0] not in seen)
        for identifier, read in islice(unseen, MAX_STEPS - len(seen)):
            seen.add(identifier)
            if step := read():
                steps.append(step)
    return steps, _COST * (len(seen) - 1)


def covered_steps(
    books: Books, block: BlockContext, gathered: Sequence[DueStep]
) -> tuple[list[DueStep], dict[tuple[bytes, bytes], int]]:
    """Drop the last step that debits a short net position, until none is short.

    Return the remaining steps, and by (account, asset) the smallest shortfall for which a step was dropped.
    """
    steps, positions = list(gathered), Counter[tuple[bytes | None, bytes]]()
    shortfalls: dict[tuple[bytes, bytes], int] = {}
    for account, asset in dict.fromkeys(debit for step in steps for debit in step.debits()):
        positions[account, asset] = usable_units(books, block, account, asset)

    def book(step: DueStep, sign: int) -> None:
        for each in step.movements:
            positions[each.source, each.asset] -= sign * each.amount * (each.source_spot == FREE_SPOT)
            positions[each.target, each.asset] += sign * each.amount * (each.target_spot == FREE_SPOT)

    for step in steps:
        book(step, 1)
    while short := next((x for x in reversed(steps) if any(positions[each] < 0 for each in x.debits())), None):
        for debit in short.debits():
            if (lacking := -positions[debit]) > 0:
                shortfalls[debit] = min(lacking, shortfalls.get(debit, lacking))
        steps.remove(short)
        book(short, -1)
    return steps, shortfalls
