"""Gives a class the methods of other classes, and imports each of those when one of its methods is first used.

A program that only trades thus pays nothing for repos, programs or order books. The tables are in ``generated/``.
"""

from collections.abc import Callable, Mapping
from functools import partial
from importlib import import_module
from typing import Any

from p2pledger.primitives.deferred import defer


def lazy_methods(name: str, table: Mapping[str, str], wrap: Callable[[Any], Any] = lambda method: method) -> type[Any]:
    """Return a base class with the methods of a table, each passed through ``wrap``.

    The table maps ``module:Class`` to the names of its methods, separated by spaces.
    """

    def load(source: str, method: str, base: type[Any]) -> Any:
        module, _, owner = source.partition(":")
        return wrap(getattr(getattr(import_module(module), owner), method))

    base = type(name, (), {})
    for source, methods in table.items():
        for method in methods.split():
            defer(base, method, partial(load, source, method))
    return base
