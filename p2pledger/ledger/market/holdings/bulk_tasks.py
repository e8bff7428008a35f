"""Lets a scheduled task hand runs of plain holders to the compiled core (``native/market/servicing.c``).

The task's handler keeps its own rows, its progress and its cost. It processes its holders with ``in_runs``: the core
takes those that follow until one needs the rule, the rule takes that one, and so on. The result does not depend on
where the runs end, so a node without the compiled core gets the same by the rule alone.

The core reads and writes the branch. The task's books are therefore posted before each run, and a savepoint before the
first one lets ``agenda.py`` undo a task that fails. No ``Books.mark`` or ``Books.rows`` may be in use across a run.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from fractions import Fraction
from struct import iter_unpack
from typing import Final

from p2pledger import core
from p2pledger.ledger.books import Books
from p2pledger.ledger.market.holdings.movement import Movement
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.deferred import dataclass

HOLDER: Final = b"each holder"
"""Stands for the account in the patterns of ``MovedForHolders``."""


class TaskBooks(Books):
    """The books of one scheduled task. ``has_runs``: the task has come to work that a compiled core may do."""

    __slots__ = ("_branch", "_savepoint", "has_runs", "uses_core")

    def __init__(self, branch: core.Branch, *, uses_core: bool) -> None:
        super().__init__(branch)
        self._branch, self.uses_core, self.has_runs = branch, uses_core, False
        self._savepoint: core.Version | None = None

    def posted(self) -> core.Branch:
        """Return the branch with all writes so far."""
        if self._savepoint is None:
            self._savepoint = self._branch.savepoint()
        self.post(self._branch)
        return self._branch

    def undo_runs(self) -> None:
        """Restore the branch as it was before the task."""
        if self._savepoint is not None:
            self._branch.restore(self._savepoint)


def in_runs(
    books: Books, limit: int, in_core: Callable[[core.Branch, int], int], in_python: Callable[[int], int]
) -> int:
    """Process up to ``limit`` holders, and return their number.

    Both functions continue after the last holder, process at most so many, and return how many. ``in_core`` may stop
    anywhere; ``in_python`` stops early only at the end.
    """
    if not isinstance(books, TaskBooks):
        return in_python(limit)
    books.has_runs = True
    if not books.uses_core:
        return in_python(limit)
    done, step = 0, 1
    while done < limit:
        plain = in_core(books.posted(), limit - done)
        done += plain
        step = 1 if plain else 2 * step  # Where few holders are plain, asking the core for each would cost most.
        if asked := min(step, limit - done):
            found = in_python(asked)
            done += found
            if found < asked:
                break
    return done


def core_ratio(numerator: int, denominator: int, rounding: int = 0) -> tuple[int, int, int] | None:
    """Return a ratio as the core takes it, or None if its lowest terms exceed 64 bits."""
    ratio = Fraction(numerator, denominator)
    return (ratio.numerator, ratio.denominator, rounding) if max(ratio.as_integer_ratio()) <= U64_MAX else None


@dataclass(frozen=True, slots=True)
class MovedForHolders:
    """The movements of a run, which become objects only when somebody reads them.

    ``data`` has each holder's account, and then an amount of 8 bytes for each of the ``patterns``; 0 is no movement.
    """

    patterns: tuple[Movement, ...]
    data: bytes

    def __iter__(self) -> Iterator[Movement]:
        for account, *amounts in iter_unpack(f">32s{len(self.patterns)}Q", self.data):
            for like, amount in zip(self.patterns, amounts, strict=True):
                if amount:
                    source = account if like.source == HOLDER else like.source
                    target = account if like.target == HOLDER else like.target
                    yield Movement(
                        like.asset, source, like.source_spot, target, like.target_spot, amount,
                        like.cause, like.operation, like.purpose,
                    )  # fmt: skip
