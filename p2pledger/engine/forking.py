"""Makes a forked child release what belongs to its parent.

A child's copy of a descriptor keeps a file locked, a connection open, or a helper process waiting for the end of its
input, even after the parent has closed its own.
"""

from __future__ import annotations

import os
import weakref
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Protocol

_actions: dict[int, tuple[weakref.ref[Any], Callable[[Any], object]]] = {}
"""The owners and their actions, by identity, since different owners may be equal."""


class _File(Protocol):
    def fileno(self) -> int: ...


def after_fork[T](owner: T, action: Callable[[T], object]) -> None:
    """Call ``action(owner)`` in every child that is forked while ``owner`` exists. An owner has one action."""
    key, forget = id(owner), _actions.pop
    _actions[key] = weakref.ref(owner, lambda _: forget(key, None)), action


def release_after_fork(file: _File | None) -> None:
    """Keep a socket or a pipe from staying open in forked children."""
    if file is not None:
        after_fork(file, _release)


def _release(file: _File) -> None:
    """Point the descriptor at the null device. Its number stays taken, because the object may still close it."""
    with suppress(OSError, ValueError), open(os.devnull, "r+b", buffering=0) as null:  # It may be closed already.
        os.dup2(null.fileno(), file.fileno(), inheritable=False)


def _run_actions() -> None:
    for reference, action in _actions.copy().values():
        if (owner := reference()) is not None:
            action(owner)


os.register_at_fork(after_in_child=_run_actions)
