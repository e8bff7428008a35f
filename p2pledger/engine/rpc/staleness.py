"""A read fails if no node is current, unless the caller accepts a stale answer.

with p2pledger.allow_stale() as marks:
    holdings = await ledger.holdings("broker-1")
if marks:
    print("may be out of date:", marks[-1])
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext
from contextvars import ContextVar
from typing import Final

from p2pledger.primitives.errors import InvalidInput, P2PLedgerError
from p2pledger.primitives.responses.freshness import STALE, Staleness

_MAX_MARKS: Final = 1_024
_stale_handler: ContextVar[Callable[[Staleness], None] | None] = ContextVar("accepting", default=None)


class StaleAnswer(P2PLedgerError):
    """No node that could be reached is current. ``mark`` describes the last one that answered."""

    code = STALE
    exit_code = 6

    def __init__(self, mark: Staleness) -> None:
        hint = "Try again, ask another node, or accept an old answer: --allow-stale, or p2pledger.allow_stale()"
        super().__init__("the answer may be out of date", why=str(mark), hint=hint)
        self.mark = mark


@contextmanager
def allow_stale(on_mark: Callable[[Staleness], None] | None = None) -> Iterator[list[Staleness]]:
    """Within this block, reads return a stale answer if no node is current, instead of raising ``StaleAnswer``.

    The list gets a mark for each such answer (the newest 1,024), and so does ``on_mark``. The block covers the task or
    thread that enters it and the tasks started in it, with all three clients.
    """
    marks: list[Staleness] = []

    def record_staleness(mark: Staleness) -> None:
        marks.append(mark)
        del marks[:-_MAX_MARKS]
        if on_mark is not None:
            on_mark(mark)

    token = _stale_handler.set(record_staleness)
    try:
        yield marks
    finally:
        _stale_handler.reset(token)


class IgnoreStaleness:
    """A cheaper ``allow_stale`` block, which keeps no marks."""

    __slots__ = ("_token",)

    def __enter__(self) -> None:
        self._token = _stale_handler.set(_ignore_mark)

    def __exit__(self, *_: object) -> None:
        _stale_handler.reset(self._token)


def _ignore_mark(mark: Staleness) -> None:
    pass


def is_stale_allowed() -> bool:
    return _stale_handler.get() is not None


def accept_stale(mark: Staleness) -> None:
    """Report a stale answer to the enclosing ``allow_stale`` block. Raises ``StaleAnswer`` if there is none."""
    note = _stale_handler.get()
    if note is None:
        raise StaleAnswer(mark)
    note(mark)


def watch_staleness() -> AbstractContextManager[Sequence[Staleness]]:
    """Return a block that lists the marks of its stale answers, and allows those only if the enclosing block does."""
    outer = _stale_handler.get()
    return allow_stale(outer) if outer else nullcontext(())


def allow_stale_while_preparing() -> AbstractContextManager[None]:
    """Allow stale reads while a transaction is prepared, since the ledger validates it anyway.

    An error such as an unknown account must not come from a stale state, however, and becomes ``StaleAnswer``.
    """

    return _PreparingBlock()


class _PreparingBlock:
    __slots__ = ("_mark", "_token")

    def __enter__(self) -> None:
        self._mark: Staleness | None = None
        self._token = _stale_handler.set(_stale_handler.get() or self._record)

    def _record(self, mark: Staleness) -> None:
        self._mark = mark

    def __exit__(self, _: object, error: BaseException | None, __: object) -> None:
        _stale_handler.reset(self._token)
        if self._mark is not None and isinstance(error, InvalidInput):
            raise StaleAnswer(self._mark) from error
