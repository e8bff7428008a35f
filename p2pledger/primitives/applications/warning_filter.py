"""Ignores the warnings of an application, which the filters of one process could turn into exceptions.

``warnings.catch_warnings`` would change the filters of all threads, and queries run beside blocks. So one filter stays
in front of the others, and matches only where a context variable is set.
"""

from __future__ import annotations

import warnings
from contextvars import ContextVar, Token
from typing import Any, Final

_is_ignoring: Final = ContextVar("is_ignoring", default=False)


class _ApplicationMessages:
    """Takes the place of a filter's regular expression."""

    pattern: Final = "any warning of an application"

    def match(self, _message: str) -> bool:
        return _is_ignoring.get()


_FILTER: Final = ("ignore", _ApplicationMessages(), Warning, None, 0)


def ignore_warnings() -> Token[bool]:
    """Ignore all warnings in the current context. In a ``with`` statement, that lasts until its end."""
    filters: Any = warnings.filters
    if not filters or filters[0] is not _FILTER:
        filters[:] = [_FILTER, *(each for each in filters if each is not _FILTER)]
    return _is_ignoring.set(True)
