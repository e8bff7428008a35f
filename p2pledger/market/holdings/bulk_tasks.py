"""Lets a scheduled task pass consecutive ordinary holders to the compiled core (``native/market/servicing.c``).

The task's handler keeps its own rows, its progress and its cost. It processes its holders with ``in_runs``: the core
takes those that follow until one needs the rule, the rule takes that one, and so on. The result does not depend on
where the runs end, so a node without the compiled core gets the same by the rule alone.

The core reads and writes the branch. The task's books are therefore posted before each run, and a savepoint before the
first one lets ``agenda.py`` undo a task that fails. No ``Books.savepoint`` or ``Books.rows`` may be in use across a
run.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from fractions import Fraction
from itertools import chain, starmap
from struct import iter_unpack

from p2pledger import core
from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import Asset
from p2pledger.market.holdings.movement import Movement
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.deferred import dataclass

type CoreRatio = tuple[int, int, int]
"""A ratio in the compiled core's format: (numerator, denominator, ``Rounding`` mode)."""


class TaskBooks(Books):
    """The buffered state changes of one scheduled task, which may pass part of its work to the compiled core.

    ``has_runs`` is set once the task reaches work that a compiled core may do in bulk.
    """

    __slots__ = ("_assets_read", "_branch", "_savepoint", "has_runs", "uses_core")

    def __init__(self, branch: core.Branch, *, uses_core: bool) -> None:
        super().__init__(branch)
        self._branch, self.uses_core, self.has_runs = branch, uses_core, False
        self._savepoint: core.Version | None = None
        self._assets_read: dict[bytes, Asset | None] = {}

    @property
    def used_core(self) -> bool:
        """Whether the task has written to the state branch, which it does before passing work to the core."""
        return self._savepoint is not None

    def posted(self) -> core.Branch:
        """Write the pending changes to the state branch, and return the branch. The first call takes a savepoint."""
        if self._savepoint is None:
            self._savepoint = self._branch.savepoint()
        self._assets_read = self._row_cache.get(Asset, {}) | self._assets_read
        self.post(self._branch)
        return self._branch

    @contextmanager
    def as_found(self) -> Iterator[core.Version]:
        """Provide the state without these books' unposted writes, for comparison with another state."""
        version = self._branch.savepoint()
        try:
            yield version
        finally:
            version.release()

    def assets_read(self, flag: int = 0) -> list[bytes]:
        if not self._assets_read and Asset not in self._row_cache:
            return []
        rows = self._assets_read.items()
        earlier = [asset for asset, row in rows if row is not None and (not flag or row.flags & flag)]
        return earlier + super().assets_read(flag)

    def undo_runs(self) -> None:
        """Restore the branch as it was before the task."""
        assert self._savepoint is not None, "the task has had no run"
        self._branch.restore(self._savepoint)


def in_runs(
    books: Books, limit: int, in_core: Callable[[core.Branch, int], int], in_python: Callable[[int], int]
) -> int:
    """Process up to ``limit`` holders, in the compiled core where possible, and return the number processed.

    Both functions continue after the last holder, process at most the given number, and return how many. ``in_core``
    may stop anywhere; ``in_python`` stops early only at the end.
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
        if requested := min(step, limit - done):
            found = in_python(requested)
            done += found
            if found < requested:
                break
    return done


def core_ratio(ratio: Fraction, rounding: int = 0) -> CoreRatio | None:
    """Return a ratio as the core takes it, or None if its lowest terms exceed 64 bits."""
    return (ratio.numerator, ratio.denominator, rounding) if max(ratio.as_integer_ratio()) <= U64_MAX else None


@dataclass(frozen=True, slots=True)
class MovedForHolders:
    """The packed movements that the compiled core made for a series of holders, decoded only when iterated.

    For each holder, ``data`` has the account and then ``amounts`` numbers of 8 bytes. ``expand`` turns these into
    movements.
    """

    data: bytes
    amounts: int
    expand: Callable[..., Iterable[Movement]]

    def __iter__(self) -> Iterator[Movement]:
        return chain.from_iterable(starmap(self.expand, iter_unpack(f">32s{self.amounts}Q", self.data)))
