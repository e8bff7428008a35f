"""Runs one method of an application, and turns whatever it raises into a refusal.

    the method                                                 the result
    raises Reject, or does not accept a payment                application_rejected, with the reason
    gets an argument that its class refuses                    bad_call
    exceeds a limit, or raises anything else                   application_failed, and a fault for the log
    exhausts the memory, or cannot read a row                  the node stops

No text of an exception enters the state. Every method has the same stack, so RecursionError is one like any other
(``isolation.py``).
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from traceback import walk_tb
from typing import Any, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.outcome import APPLICATION_ITEM, Fault
from p2pledger.market.conditions.applications import APPLICATION_KEY, ApplicationRow, is_migrating, require_application
from p2pledger.market.features.applications.context import (
    create_context,
    encode_result,
    payment_text,
    unaccepted_payment,
)
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.applications.annotations import Dialect
from p2pledger.primitives.applications.code import ApplicationCode, find_code
from p2pledger.primitives.applications.interface import InvalidArgument, Method, Reject, run_method
from p2pledger.primitives.applications.isolation import StackUnavailable
from p2pledger.primitives.applications.metering.meter import Meter
from p2pledger.primitives.applications.modules import MODULE_PREFIX
from p2pledger.primitives.applications.parameters import BadArguments, check_arguments, check_arguments_within
from p2pledger.primitives.applications.usage import read_clock_ns
from p2pledger.primitives.applications.values import decode_value
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.reasons import Reason

CALL_STEPS: Final = 200_000
QUERY_STEPS: Final = 2_000_000
HOOK_STEPS: Final = 200_000_000
_DIALECTS: Final = {True: Dialect.BASIC, False: Dialect.FULL}
_MAX_FRAMES: Final = 20
_MAX_MESSAGE: Final = 1_000


class MethodFailed(Refused):
    """A method has raised an exception. ``summary`` has its class and line, without the ``message``."""

    def __init__(self, summary: str, message: str, traceback: str) -> None:
        super().__init__(Reason.APPLICATION_FAILED)
        self.summary, self.message, self.traceback = summary, message, traceback


def code_in_force(books: Books, block: BlockContext, *, runs_method: bool = True) -> ApplicationCode:
    """Return the code that the state names. Refuses with ``no_application``, or raises NodeStopped if it is missing.

    With ``runs_method`` it also refuses with ``application_migrating``.
    """
    # Only a block that is executed runs many methods. The context of a trial may be sent to another process.
    stored = None if block.parent is None else books.read(ApplicationRow.table, APPLICATION_KEY)
    code: ApplicationCode | None = block.application_codes.get(stored) if stored else None
    if code is None:
        row = require_application(books)
        if row.next_name and runs_method and is_migrating(books):
            raise Refused(Reason.APPLICATION_MIGRATING)
        code = find_code(block.spec.network_id, row.digest, row.name, is_metered=row.is_metered)
        if stored and not row.next_name:  # A migration may begin while the row stays the same.
            block.application_codes[stored] = code
    return code


def require_types_of_rules(code: ApplicationCode) -> None:
    """Refuse a version that is not metered, and has parameters that only a metered one can take."""
    if any(each.is_basic and not each.has_basic_parameters for each in code.methods.values()):
        raise Refused(Reason.APPLICATION_FAILED, "the types of its parameters need rules version 10")


def bind_call(
    code: ApplicationCode, kind: str, name: str, arguments: bytes, charge: Callable[[int], None] | None = None
) -> tuple[Method, dict[str, Any]]:
    """Return a method of this kind and its checked arguments, or refuse with ``bad_call``.

    ``charge`` gets the steps of checking a metered version's collections and records, even if they are refused.
    """
    method = code.methods.get(name)
    if method is None or method.line.kind != kind:
        raise Refused(Reason.BAD_CALL, f"there is no {kind} {name}")
    try:
        given = decode_value(arguments, is_basic=method.is_basic) if arguments else {}
        if method.is_basic or method.has_scalar_parameters:
            return method, check_arguments(method.line.parameters, given, None, _DIALECTS[method.is_basic])
        meter = Meter(CALL_STEPS)
        try:
            return method, check_arguments_within(meter, method.line.parameters, given)
        finally:
            if charge is not None:
                charge(meter.spent)
    except ValueError as error:
        problem = str(error) if isinstance(error, BadArguments) else "the arguments are malformed"
    raise Refused(Reason.BAD_CALL, problem)


def run(
    books: Books,
    block: BlockContext,
    code: ApplicationCode,
    method: Method,
    arguments: Mapping[str, Any],
    meter: Meter,
    result_bytes: int = 0,
    sender: bytes = b"",
    payments: Mapping[bytes, int] | None = None,
) -> bytes:
    """Run a method, and return its encoded value: empty for None, or if ``result_bytes`` is 0.

    After a refusal, the caller must discard the writes.
    """
    context = create_context(books, block, code.methods, method, meter, sender, payments)
    if is_metered := code.sealed is not None:
        meter.sealed = code.sealed
    else:  # Half of each limit is for computation, which this version does not count.
        meter.left = meter.limit = meter.limit // 2
    refusal: Refused | None = None
    data, began_ns = b"", read_clock_ns()
    try:
        value = run_method(method, code.instance, context, arguments, meter if is_metered else None)
        if value is not None and result_bytes:
            data = encode_result(value, result_bytes, method, meter if is_metered else None)
    except KeyboardInterrupt, MemoryError, StackUnavailable:
        raise
    except BaseException as error:
        _raise_memory_error_behind(error)
        reason = error.args[0] if isinstance(error, Reject) and error.args else None
        if type(reason) is str and meter.left >= 0:
            refusal = Refused(Reason.APPLICATION_REJECTED, reason.encode(errors="replace").decode())
        elif isinstance(error, InvalidArgument) and meter.left >= 0:
            refusal = Refused(Reason.BAD_CALL, str(error))
        else:
            refusal = _describe_failure(method, error)
    if meter.local_error is not None:
        raise meter.local_error
    if refusal is None and meter.left < 0:
        summary, message = f"LimitExceeded in {method.line.name}", f"it has used more than {meter.limit:,} steps"
        refusal = MethodFailed(summary, message, f"{summary}: {message}")
    if refusal is None and payments and (excess := unaccepted_payment(context)):
        asset, units = excess
        amount = payment_text(books, block, asset, units)
        refusal = Refused(Reason.APPLICATION_REJECTED, f"overpaid: {amount} {asset_text(asset)} not accepted")
    outcome = "ok" if refusal is None else "failed" if isinstance(refusal, MethodFailed) else "rejected"
    block.application_usage.add_run(method.line.name, outcome, meter.spent, read_clock_ns() - began_ns)
    if refusal is None:
        return data
    if isinstance(refusal, MethodFailed):
        reference = books.signed.id if books.signed else b""
        block.application_faults.append(Fault(APPLICATION_ITEM, reference, refusal.traceback, refusal.summary))
    raise refusal


def _raise_memory_error_behind(error: BaseException) -> None:
    """Raise the MemoryError that a library has turned into this error, if any."""
    cause, seen = error.__context__, set()
    while cause is not None and id(cause) not in seen:
        if isinstance(cause, MemoryError):
            raise cause
        seen.add(id(cause))
        cause = cause.__context__


def _describe_failure(method: Method, error: BaseException) -> MethodFailed:
    frames = [
        (frame.f_code, line)
        for frame, line in walk_tb(error.__traceback__)
        if str(frame.f_globals.get("__name__")).startswith(MODULE_PREFIX)
    ]
    place = f"{frames[-1][0].co_name}, line {frames[-1][1]}" if frames else method.line.name
    try:
        message = str(error)[:_MAX_MESSAGE].encode(errors="replace").decode()
    except Exception:  # It is user code too.
        message = ""
    lines = [f"{code.co_filename}:{line} in {code.co_name}\n" for code, line in frames[-_MAX_FRAMES:]]
    name = type(error).__name__
    return MethodFailed(f"{name} in {place}", message, "".join(lines) + f"{name}: {message}".removesuffix(": "))
