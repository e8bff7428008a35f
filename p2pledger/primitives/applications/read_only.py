"""The dicts and lists that the store returns. An edit in place would be lost, so it raises TypeError.

``heapq`` and calls such as ``list.append(row, 1)`` bypass these methods. In metered code the guards refuse them.
"""

from __future__ import annotations

from typing import Any, NoReturn


def read_only_error() -> TypeError:
    return TypeError("a stored value is read-only: assign a new one, such as ctx.store[key] = row | {'name': value}")


def _refuse(*_: object, **__: object) -> NoReturn:
    raise read_only_error()


class ReadOnlyDict(dict[str, Any]):
    """A dict of the store. ``|``, ``dict`` and ``copy.deepcopy`` give ordinary ones."""

    __slots__ = ()
    __setitem__ = __delitem__ = __ior__ = clear = pop = popitem = setdefault = update = _refuse

    def __reduce__(self) -> tuple[Any, ...]:
        return dict, (dict(self),)


class ReadOnlyList(list[Any]):
    """A list of the store. ``+``, ``list`` and ``copy.deepcopy`` give ordinary ones."""

    __slots__ = ()
    __setitem__ = __delitem__ = __iadd__ = __imul__ = _refuse
    append = clear = extend = insert = pop = remove = reverse = sort = _refuse

    def __reduce__(self) -> tuple[Any, ...]:
        return list, (list(self),)
