"""A user-defined workload: a Python function, named ``module:function`` or ``FILE.py:function``.

    from p2pledger.lab.load.trades import Trade

    def lunch(world, rng):
        "Small trades in one bond."
        while True:
            seller, buyer = rng.sample(world.brokers, 2)
            yield Trade.plain(seller, buyer, "CND100000017@CSDC", 100, "CNY@ICBC", price=501_250)

It gets the world that the harness knows (``World``: brokers, instruments, moneys) and a ``random.Random`` that follows
from the seed, and yields a finite or endless sequence of trades. It is read once, before anything is
measured. Other securities and moneys than those of the world may be used.
"""

from __future__ import annotations

import random
import sys
import traceback
from collections.abc import Callable, Iterable, Iterator
from importlib import import_module
from importlib.util import module_from_spec, spec_from_file_location
from itertools import islice
from pathlib import Path
from types import ModuleType
from typing import Any, Final

from p2pledger.client.access.consortium import suggestion
from p2pledger.lab.load.trades import Trade, World
from p2pledger.primitives.errors import InvalidInput

__all__ = ["trades_of"]

_HINT: Final = "It takes (world, random generator) and yields p2pledger.lab.load.trades.Trade.plain(...)"


def trades_of(name: str, world: World, dice: random.Random, count: int) -> Iterator[Trade]:
    """The first ``count`` trades that the function of this name gives. InvalidInput says where it went wrong."""
    module, _, function = name.rpartition(":")
    made = _run(name, lambda: _function_of(module, function)(world, dice))
    if not isinstance(made, Iterable):
        raise InvalidInput(f"{name} gave {type(made).__name__}, no trades", hint=_HINT, code="bad_workload")
    trades = _run(name, lambda: list(islice(made, count)))
    for number, trade in enumerate(trades):
        if not isinstance(trade, Trade):
            what = f"trade {number + 1} of {name} is a {type(trade).__name__}"
            raise InvalidInput(what, hint=_HINT, code="bad_workload")
        yield trade


def _function_of(module: str, name: str) -> Callable[[World, random.Random], Any]:
    found = _module_of(module)
    function = getattr(found, name, None)
    if not callable(function):
        known = [each for each, thing in vars(found).items() if callable(thing) and each[0] != "_"]
        raise InvalidInput(f"{module} has no function {name!r}", hint=suggestion(name, known), code="unknown_workload")
    return function  # type: ignore[no-any-return]


def _module_of(name: str) -> ModuleType:
    """A module that Python finds from the present folder on, or a file."""
    if not name.endswith(".py"):
        if str(Path.cwd()) not in sys.path:
            sys.path.insert(0, str(Path.cwd()))
        return import_module(name)
    path = Path(name)
    if not path.is_file():
        raise InvalidInput("there is no such file", where=name, code="unknown_workload")
    spec = spec_from_file_location(f"workload {path.stem}", path)  # a name that hides no module of Python
    assert spec is not None
    assert spec.loader is not None
    module = sys.modules[spec.name] = module_from_spec(spec)  # where dataclasses look for the module of a class
    spec.loader.exec_module(module)
    return module


def _run(name: str, work: Callable[[], Any]) -> Any:
    """Whatever goes wrong in somebody's function is told with its line, and is no fault of the harness."""
    try:
        return work()
    except InvalidInput:
        raise
    except Exception as error:
        last = traceback.extract_tb(error.__traceback__)[-1]
        why = f"{type(error).__name__}: {error}"
        is_import = last.filename.startswith("<frozen")  # no module, or none that Python can read: the error says where
        where = "" if is_import else f"{last.filename}, line {last.lineno}"
        raise InvalidInput(f"workload {name} failed", where=where, why=why, code="bad_workload") from None
