"""Checks a client's arguments against their annotations before anything is sent.

A node disconnects a client that sends a malformed message, so one wrong value would end a shared session.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Coroutine, Iterable, Mapping, Sequence
from functools import cache, partial, wraps
from inspect import Signature, signature, unwrap
from types import SimpleNamespace
from typing import Annotated, Any, Final, TypeAliasType, get_args, get_origin, get_type_hints

from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.primitives.chain.idempotency import NO_KEY, require_key
from p2pledger.primitives.chain.transactions import read_operation
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.conversions import convert_argument
from p2pledger.primitives.errors import InvalidInput, PeerFault
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.schema.schemas import Operation

_MAX_SHOWN_CHARACTERS: Final = 60
"""The most characters of an invalid value that an error message shows."""


def checks_arguments[**P, T](method: Callable[P, Coroutine[Any, Any, T]]) -> Callable[P, Coroutine[Any, Any, T]]:
    """Decorate a method so that an argument that violates its annotation raises RequestFailed ``bad_arguments``.

    Schema types such as ``Account`` give the length in bytes. The method checks unions itself. It gets
    integers as ``int``, buffers as ``bytes`` and texts as plain ``str``. An empty idempotency key ``once`` raises
    InvalidInput.
    """

    @cache
    def parameter_checkers() -> tuple[Signature, dict[str, Any], list[str], set[str]]:
        """Read the annotations at the first call. The return type is omitted, so it need not be imported."""
        parameters = {name: hint for name, hint in method.__annotations__.items() if name != "return"}
        holder = SimpleNamespace(__annotations__=parameters, __type_params__=method.__type_params__)
        known = signature(method)
        positional = [name for name, each in known.parameters.items() if each.kind < each.VAR_POSITIONAL]
        hints = get_type_hints(holder, unwrap(method).__globals__, include_extras=True)
        checkers = {name: _checker(hint) for name, hint in hints.items()}
        return known, checkers, positional, {name for name, check in checkers.items() if not check("")}

    @wraps(method)
    async def check_and_call(*given: P.args, **named: P.kwargs) -> T:
        known, checkers, positional, takes_text = parameter_checkers()
        for name, value in (*zip(positional, given, strict=False), *named.items()):
            if name == "once":
                require_key(value)
            if name not in checkers or value is NO_KEY or (type(value) is str and name in takes_text):
                continue
            if type(value) is not str and convert_argument(value) is not value:
                return await _call_converted(check_and_call, given, named)
            wanted = checkers[name](value)
            if wanted and value != known.parameters[name].default:
                try:
                    if known.bind(*given, **named).arguments.get(name) is not value:
                        continue  # A further keyword that has the name of a positional parameter.
                except TypeError:
                    break  # Python says it better.
                is_name = wanted.endswith("bytes") and isinstance(value, str)
                hint = "To pass names instead of bytes, use p2pledger.Ledger" if is_name else ""
                what = f"{name} is {repr(value)[:_MAX_SHOWN_CHARACTERS]}"
                raise RequestFailed(what, why=f"it must be {wanted}", hint=hint, code="bad_arguments")
        return await method(*given, **named)

    return check_and_call


def _call_converted[T](call: Callable[..., T], given: Iterable[object], named: Mapping[str, object]) -> T:
    converted = {name: value if value is NO_KEY else convert_argument(value) for name, value in named.items()}
    return call(*map(convert_argument, given), **converted)


def copy_signature[**P, T](model: Callable[P, Coroutine[Any, Any, T]]) -> Callable[[Callable[..., T]], Callable[P, T]]:
    """Give a blocking wrapper the parameters of ``model``, for type checkers."""
    return lambda blocking: blocking


def _checker(hint: Any) -> Callable[[Any], str]:
    """Return a function that describes the expected type, if a value does not match the annotation."""
    if isinstance(hint, TypeAliasType):
        return _checker(hint.__value__)
    if get_origin(hint) is Annotated:
        hint, *marks = get_args(hint)
        if hint is bytes and (widths := [mark.width for mark in marks if hasattr(mark, "width")]):
            return lambda value: "" if isinstance(value, bytes) and len(value) == widths[0] else f"{widths[0]} bytes"
    kind = get_origin(hint) or hint
    if get_origin(hint) in (Sequence, tuple):
        return partial(_check_items, [_checker(part) for part in get_args(hint)], kind is tuple)
    if hint in (int, float):
        return partial(_check_number, hint is int)
    words = {bytes: "bytes", str: "a string", bool: "True or False", Mapping: "a dict"}
    if isinstance(kind, type) and kind.__module__.startswith("p2pledger."):
        words[kind] = f"{kind.__module__}.{kind.__name__}"
    wanted = words.get(kind, "")
    return lambda value: "" if not wanted or isinstance(value, kind) else wanted


def _check_items(checkers: Sequence[Callable[[Any], str]], is_tuple: bool, value: Any) -> str:
    if not isinstance(value, Iterable) or isinstance(value, str | bytes):
        return "a list"
    items = tuple(value) if isinstance(value, Collection) else ()  # An iterator can be read only once.
    if is_tuple and len(items) != len(checkers):
        return f"{len(checkers)} values"
    for number, item in enumerate(items):
        if wanted := checkers[number % len(checkers)](item):
            return f"a list of {wanted}"
    return ""


def _check_number(is_whole: bool, value: Any) -> str:
    if isinstance(value, bool):
        return "a number"
    if is_whole:
        return "" if isinstance(value, int) and 0 <= value <= U64_MAX else "a whole number"
    return "" if isinstance(value, int | float) and value == value else "a number"


def require_valid_operations(operations: Iterable[object]) -> None:
    """Raise InvalidInput, naming the field, if an operation is malformed."""
    for number, operation in enumerate(operations, start=1):
        if not isinstance(operation, Operation):
            hint = "Make one, such as p2pledger.Transfer(...)"
            raise InvalidInput(
                f"{repr(operation)[:_MAX_SHOWN_CHARACTERS]} is not an operation", hint=hint, code="bad_field"
            )
        try:
            read_operation(operation.values())
        except (PeerFault, TypeError, ValueError, AttributeError) as fault:
            hint = "The client takes bytes and smallest units; p2pledger.Ledger takes names and decimal amounts"
            raise InvalidInput(str(fault), where=f"operation {number}", hint=hint, code="bad_field") from None


def require_keypairs(keypairs: object) -> tuple[Keypair, ...]:
    """Return the keypairs as a tuple. Raises InvalidInput for any other value."""
    found = []
    for keypair in keypairs if isinstance(keypairs, Iterable) else (keypairs,):
        if not isinstance(keypair, Keypair):
            hint = "Give a list of p2pledger.Keypair"
            raise InvalidInput(
                f"expected a Keypair, not {type(keypair).__name__}", where="keypairs", hint=hint, code="bad_field"
            )
        found.append(keypair)
    return tuple(found)
