"""Gives a class the methods of other classes, and imports each of those when one of its methods is first used.

A script that only trades thus imports nothing for repos, programs or order books. The tables are in ``generated/``.
"""

from collections.abc import Callable, Mapping
from importlib import import_module
from types import FunctionType
from typing import Any


def lazy_methods(name: str, table: Mapping[str, str], wrap: Callable[[Any], Any] = lambda method: method) -> type[Any]:
    """Return a base class with the methods of a table, each passed through ``wrap``.

    The table maps ``module:Class`` to the names of its methods, separated by spaces.
    """
    base = type(name, (), {})
    for source, methods in table.items():
        for method in methods.split():
            setattr(base, method, _LazyMethod(base, source, method, wrap))
    return base


def forwarded(holder: str, name: str) -> property:
    """Return a property that stands for the attribute ``name`` of the object in the attribute ``holder``."""
    return property(
        lambda self: getattr(getattr(self, holder), name),
        lambda self, value: setattr(getattr(self, holder), name, value),
    )


class _LazyMethod:
    """A placeholder that imports the real method on first use. It also stands in for it in ``inspect`` and ``mock``."""

    def __init__(self, base: type[Any], source: str, name: str, wrap: Callable[[Any], Any]) -> None:
        self._base, self._source, self._name, self._wrap = base, source, name, wrap

    def _load(self) -> Any:
        module, _, owner = self._source.partition(":")
        found = getattr(getattr(import_module(module), owner), self._name)
        method = self._wrap(found)
        if isinstance(found, FunctionType) and found.__globals__["__name__"].startswith("p2pledger."):  # Not a patch.
            setattr(self._base, self._name, method)
        return method

    def __get__(self, instance: object, owner: type[Any] | None = None) -> Any:
        method = self._load()
        return method.__get__(instance, owner) if hasattr(method, "__get__") else method

    def __getattr__(self, name: str) -> Any:
        return getattr(self._load(), name)

    def __call__(self, *arguments: Any, **named: Any) -> Any:
        return self._load()(*arguments, **named)
