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

An asynchronous generator is a *script* instead: it has a set-up and yields any transactions (``load/workload.py``).
"""

from __future__ import annotations

import random
import sys
import traceback
from collections.abc import AsyncGenerator, Callable, Iterable, Iterator
from contextlib import contextmanager, redirect_stdout, suppress
from hashlib import file_digest, sha256
from inspect import isasyncgenfunction, iscoroutinefunction, signature
from itertools import islice
from pathlib import Path
from typing import Any, Final

from p2pledger.lab.bench.application_workload import PREFIX, application_of
from p2pledger.lab.bench.user_modules import load_module
from p2pledger.lab.load.tape import tape_files
from p2pledger.lab.load.trades import Trade, World
from p2pledger.lab.load.workload import Request, Setup
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError
from p2pledger.primitives.names import suggest_name

_HINT: Final = "It takes (world, random generator) and yields p2pledger.lab.load.trades.Trade.plain(...)"
type Script = Callable[[Setup], AsyncGenerator[Request]]


def script_of(name: str) -> Script | None:
    """Return the script of this name, or None for any other workload."""
    module, _, function = name.rpartition(":")
    if not (module and function) or name.startswith(("tape:", "file:", PREFIX)):
        return None
    with user_code(name):
        found = _function_of(module, function)
    if not isasyncgenfunction(found):
        return None
    _require_parameters(name, found, "setup")
    return found


def is_scripted(name: str) -> bool:
    """Return whether a workload has a set-up and transactions of its own, rather than trades."""
    return name.startswith(PREFIX) or script_of(name) is not None


def digest_of(name: str) -> str:
    """Return a digest that identifies a user's workload. It covers the trades, or the function's name and file.

    The digest is empty for a built-in workload. It is also empty for an unreadable one; the run reports that error.
    """
    if code := application_of(name):
        return sha256(code.name.encode() + code.digest).hexdigest()
    (kind, _, rest), (module, _, function) = name.partition(":"), name.rpartition(":")
    if not (module and function):
        return ""
    with user_code(name), suppress(OSError):
        if kind in ("tape", "file"):
            function, files = kind, tape_files(Path(rest)) if kind == "tape" else [Path(rest)]
        else:
            files = [Path(module if module.endswith(".py") else load_module(module).__file__ or "")]
        digest = sha256(function.encode())
        for path in filter(Path.is_file, files):
            with path.open("rb") as file:
                digest.update(file_digest(file, "sha256").digest())
        return digest.hexdigest()
    return ""


def trades_of(name: str, world: World, rng: random.Random, count: int) -> Iterator[Trade]:
    """Yield the first ``count`` trades of the named function. Raises InvalidInput with the location of any error."""
    module, _, function = name.rpartition(":")
    with user_code(name):
        found = _function_of(module, function)
        if isasyncgenfunction(found):
            hint = "Use it with 'bench finality' or 'bench load'"
            raise InvalidInput(
                f"{name} has a set-up phase, but this benchmark accepts only trades", hint=hint, code="usage"
            )
        _require_parameters(name, found, world, rng)
        made = found(world, rng)
    if not isinstance(made, Iterable):
        raise InvalidInput(f"{name} returned {type(made).__name__}, not trades", hint=_HINT, code="bad_workload")
    with user_code(name):
        trades = list(islice(made, count))
    for number, trade in enumerate(trades):
        if not isinstance(trade, Trade):
            what = f"trade {number + 1} of {name} is a {type(trade).__name__}, not a Trade"
            raise InvalidInput(what, hint=_HINT, code="bad_workload")
        yield trade


def _require_parameters(name: str, function: Callable[..., Any], *arguments: object) -> None:
    try:
        signature(function).bind(*arguments)
    except TypeError:
        hint = "Write 'async def NAME(setup)' to yield requests, or 'def NAME(world, rng)' to yield trades"
        raise InvalidInput(f"{name} has the wrong parameters", hint=hint, code="bad_workload") from None


def _function_of(module: str, name: str) -> Callable[..., Any]:
    found = load_module(module)
    function = getattr(found, name, None)
    if not callable(function):
        known = [each for each, thing in vars(found).items() if callable(thing) and each[0] != "_"]
        raise InvalidInput(
            f"{module} has no function {name!r}", hint=suggest_name(name, known), code="unknown_workload"
        )
    if iscoroutinefunction(function):
        hint = "After its set-up, a workload yields a Request for each transaction"
        raise InvalidInput(f"{module}:{name} has no 'yield'", hint=hint, code="bad_workload")
    return function  # type: ignore[no-any-return]


@contextmanager
def user_code(name: str, function: Callable[..., Any] | None = None) -> Iterator[None]:
    """Report an error in a workload with its line, preferably in the file of ``function``.

    Its prints go to the standard error, since the standard output carries results.
    """
    try:
        with redirect_stdout(sys.stderr):
            yield
    except (Exception, SystemExit) as error:
        frames, file = traceback.extract_tb(error.__traceback__), function and function.__code__.co_filename
        own = [frame for frame in frames if frame.filename == file and Path(file).parent != Path(__file__).parent]
        last = (own or frames)[-1]
        is_import = last.filename.startswith("<frozen")  # no module, or none that Python can read: the error says where
        where = "" if is_import else f"{last.filename}, line {last.lineno}"
        hint = "A call of the set-up may lack its 'await'" if "coroutine" in str(error) else ""
        if isinstance(error, P2PLedgerError):
            error.hint = hint or error.hint
            error.where = ", ".join(filter(None, (where if own else "", error.where)))
            raise
        why = f"{type(error).__name__}: {error}"
        raise InvalidInput(f"workload {name} failed", where=where, why=why, hint=hint, code="bad_workload") from None
