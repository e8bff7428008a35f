"""Decides which unexpected errors undo one transaction or task, and which stop the node.

A contained fault is a result of the block, so every node must have it. A node that stops has no result, and cannot
disagree with the others. In doubt the node therefore stops. An error is contained only if all of this holds:

* Its class is one that faulty logic raises (``_RULE_ERRORS``).
* Neither it nor any error that it was raised from or during depends on the machine (memory, disk, recursion depth, the
  installed modules), reports an undecodable row, or passed through a core. A rule's refusal may pass through one, from
  the host of a program.
* No core executes the item without the Python rule. The compiled core executes more in bulk than the reference core,
  and succeeds where the Python rule is faulty. Only the node whose compiled core declined the item knows that the
  Python rule decides it. Every other node stops.

Neither the class of an error, its text nor its position enters the state: these may differ between versions of Python.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from traceback import format_exception_only, walk_stack, walk_tb
from types import ModuleType
from typing import Final

from p2pledger import core
from p2pledger.engine.ledger.outcome import Fault
from p2pledger.engine.ledger.tables import BrokenState
from p2pledger.market.holdings.due import DueKind
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.chain.transactions import Lock, Release, Transfer
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.errors import InvalidInput, NodeStopped, PeerFault
from p2pledger.primitives.market.approvals import ExecuteApproved
from p2pledger.primitives.market.channels import AppendEntry
from p2pledger.primitives.market.instructions import Affirm, Instruct, Settle
from p2pledger.primitives.market.links import Cross
from p2pledger.primitives.market.offers import PlaceOffer, TakeOffer
from p2pledger.primitives.market.parties import Allocate
from p2pledger.primitives.market.programs import CallProgram
from p2pledger.primitives.market.trading import CancelTradingOrder, EnterTradingOrder

BULK_OPERATIONS: Final = (
    Transfer, Lock, Release, Instruct, Affirm, Settle, PlaceOffer, TakeOffer, EnterTradingOrder, CancelTradingOrder,
    CallProgram, Allocate, Cross, AppendEntry, ExecuteApproved,
)  # fmt: skip
"""The operations that the compiled core may execute. Its C header of operation codes is generated from this list."""
BULK_TASKS: Final = frozenset(
    {DueKind.SETTLE, DueKind.RECYCLE, DueKind.CYCLE, DueKind.TRADING_ORDER_EXPIRY, DueKind.UNCROSS_BOOK}
)
"""The scheduled tasks that the compiled core may execute."""

_RULE_ERRORS: Final = (
    ArithmeticError, AssertionError, AttributeError, LookupError, NameError, RuntimeError, StopIteration, TypeError,
    ValueError, InvalidInput, PeerFault,
)  # fmt: skip
_LOCAL_ERRORS: Final = (
    MemoryError, RecursionError, OSError, ImportError, SystemError, Warning, NodeStopped, BrokenState, ExceptionGroup,
)  # fmt: skip
_CORE_MODULES: Final = ("p2pledger.core", "p2pledger._core", "p2pledger._reference")
_MAX_TRACEBACK: Final = 4_000


def contain(error: Exception, block: BlockContext, item: str, reference: bytes, *, is_final: bool = True) -> Fault:
    """Return a ``Fault`` record for an error that every node gets, or re-raise the error to stop this node.

    ``is_final`` is false if another node's compiled core might execute the item without this Python rule. The error is
    then re-raised too.
    """
    if not block.has(Gate.FAULTS_ARE_CONTAINED):
        raise error
    if not (is_final and is_rule_fault(error)):
        if not is_final:
            error.add_note(f"A node with the compiled core may be able to execute {item} {reference.hex()}.")
        if isinstance(error, PeerFault):  # The caller would reject the block, which other nodes accept.
            raise RuntimeError(f"this node cannot execute {item} {reference.hex()}") from error
        raise error
    # The source lines are left out, because reading them is I/O.
    frames = [
        f"{frame.f_globals.get('__name__')}:{line} in {frame.f_code.co_name}\n"
        for frame, line in walk_tb(error.__traceback__)
    ]
    message = "".join(format_exception_only(error))[: _MAX_TRACEBACK // 2].rstrip()
    return Fault(item, reference, ("".join(frames) + message)[-_MAX_TRACEBACK:])


def is_compiled(branch: core.Branch) -> bool:
    """Return whether the branch belongs to the compiled core."""
    return core.compiled and isinstance(branch, core.Branch)


def is_rule_fault(error: Exception) -> bool:
    """Return whether an error is a deterministic bug in a rule: one that every node gets for this state and item."""
    return isinstance(error, _RULE_ERRORS) and not has_local_cause(error)


@contextmanager
def suppress_rule_errors(is_expected: Callable[[Exception], bool]) -> Iterator[None]:
    """Suppress a refusal or rule bug that ``is_expected`` accepts. Errors specific to this node always propagate."""
    try:
        yield
    except Exception as error:
        if not ((isinstance(error, Refused) or is_rule_fault(error)) and is_expected(error)):
            raise


def has_local_cause(error: Exception) -> bool:
    """Return whether an error, or one in its chain of causes, may be specific to this node, such as MemoryError."""
    return any(map(_is_local, _chain_of(error)))


def _is_local(error: BaseException) -> bool:
    if isinstance(error, _LOCAL_ERRORS) or not isinstance(error, Exception):
        return True
    if isinstance(error, AttributeError) and isinstance(error.obj, ModuleType):
        return True  # Another version of the module may have the name.
    if isinstance(error, Refused):
        return False
    modules = (frame.f_globals.get("__name__", "") for frame, _ in walk_tb(error.__traceback__))
    return any(module.startswith(_CORE_MODULES) for module in modules)


def _chain_of(error: Exception) -> Iterator[BaseException]:
    """Yield a caught error and all its causes and contexts, including suppressed ones.

    An error that a calling function is currently handling is skipped, since it is unrelated.
    """
    yield error
    if error.__cause__ is None and error.__context__ is None:
        return
    catcher = error.__traceback__ and error.__traceback__.tb_frame.f_back
    callers = {frame for frame, _ in walk_stack(catcher)} if catcher else set()
    waiting, seen = [error.__cause__, error.__context__], {id(error)}
    while waiting:
        each = waiting.pop()
        if each is None or id(each) in seen or (each.__traceback__ and each.__traceback__.tb_frame in callers):
            continue
        seen.add(id(each))
        yield each
        waiting += [each.__cause__, each.__context__]


def require_default_interpreter() -> None:
    """Raise NodeStopped if an option of Python changes which errors the rules raise."""
    if sys.flags.optimize or sys.get_int_max_str_digits() != sys.int_info.default_max_str_digits:
        raise NodeStopped(
            "this Python interpreter would execute blocks differently from other nodes",
            hint="Run it without -O, PYTHONOPTIMIZE and PYTHONINTMAXSTRDIGITS",
            code="interpreter_options",
        )
