"""The results of an application's calls, and the conversion of their arguments, for ``Ledger`` and ``Sandbox``."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, cast

from p2pledger.client.api.outcomes import Outcome, Refused
from p2pledger.primitives.applications.annotations import record_type_of
from p2pledger.primitives.applications.calls import Call
from p2pledger.primitives.applications.parameters import check_arguments, parse_payments
from p2pledger.primitives.applications.scalars import scalar_from_text
from p2pledger.primitives.applications.value_types import TypeMismatch
from p2pledger.primitives.applications.values import Account, decode_value, encode_value
from p2pledger.primitives.conversions import convert_argument, convert_integer
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import InvalidInput, PeerFault
from p2pledger.primitives.market.applications import MAX_VALUE_BYTES
from p2pledger.primitives.reasons import WHOLE_TRANSACTION, Reason
from p2pledger.primitives.responses.application_reads import MAX_EVENT_NAMES
from p2pledger.primitives.responses.applications import EventLine, EventPage, MethodLine, QueryValue, WaitingCallPage


class Rejected(Refused):
    """The application has raised ``Reject``. ``code`` is always ``application_rejected``."""

    @property
    def reason(self) -> str:
        """The application's own code, such as ``taken``."""
        return self.outcome.rule.partition(": ")[0]

    @property
    def detail(self) -> str:
        """The application's explanation, or ""."""
        return self.outcome.rule.partition(": ")[2]


@dataclass(frozen=True, slots=True)
class CallResult[ValueT = Any]:
    """A successful call: the ``value`` that its method returned, and the ``outcome`` of its transaction."""

    value: ValueT
    outcome: Outcome


@dataclass(frozen=True, slots=True)
class QueryResult[ValueT = Any]:
    """The ``value`` of a query after the block of ``height``. ``time_ms`` is that block's time, which the query saw."""

    value: ValueT
    height: int
    time_ms: int


@dataclass(frozen=True, slots=True)
class ApplicationEvent:
    """An event that the application has emitted. The numbers begin at 1 and have no gaps.

    ``transaction`` is the id of the call, or empty for an event of ``setup``, ``migrate`` or a wake-up.
    """

    number: int
    name: str
    fields: dict[str, Any]
    height: int
    time_ms: int
    transaction: bytes

    def decode[RecordT](self, kind: type[RecordT]) -> RecordT:
        """Return the record that the application has emitted. Raises InvalidInput ``bad_event`` for another class."""
        what = f"event {self.number}, {self.name!r}, is no {kind.__name__}"
        if self.name != kind.__name__:
            raise InvalidInput(what, code="bad_event")
        wanted = record_type_of(cast("type", kind))
        try:
            record: RecordT = wanted.from_plain(self.fields)
        except ValueError as error:
            why = str(error.within(self.name, wanted) if isinstance(error, TypeMismatch) else error)
            raise InvalidInput(what, why=why, code="bad_event") from None
        return record


@dataclass(frozen=True, slots=True)
class WakeUp:
    """A waiting wake-up. ``number`` and ``time_ms`` are 0 if it was scheduled under rules version 9."""

    number: int
    time_ms: int
    method: str
    arguments: dict[str, Any]


@dataclass(frozen=True, slots=True)
class ProvedValue:
    """The value under a key after the block of ``height``, or None if the key is proved absent."""

    value: Any
    height: int


def refusal_of(outcome: Outcome) -> Refused:
    """Return the exception for a refused call."""
    refusal = (Rejected if outcome.code == Reason.APPLICATION_REJECTED else Refused)(outcome)
    refusal.where = ""  # A call is the only operation of its transaction.
    return refusal


def result_of_query(answer: QueryValue, call: Call | None = None) -> QueryResult:
    """Return a query's result, or raise its refusal."""
    if answer.code:
        raise refusal_of(Outcome(b"", 0, 0, answer.code, WHOLE_TRANSACTION, answer.rule))
    value = decode_result(answer.value)
    return QueryResult(value if call is None else call.decode(value), answer.height, answer.time_ms)


def decode_result(data: bytes) -> Any:
    """Decode a value that a node has sent. Empty bytes stand for None."""
    try:
        return decode_value(data) if data else None
    except ValueError:
        raise PeerFault("the node has sent a malformed value", code="malformed") from None


def events_of(page: EventPage, after: int) -> list[ApplicationEvent]:
    """Convert a page of events. Raises InvalidInput if it does not continue ``after``, unless that is 0."""
    if after and page.lines and page.lines[0].number != after + 1:
        what = f"the ledger no longer has the events from {after + 1:,} to {page.lines[0].number - 1:,}"
        raise InvalidInput(what, hint="Use follow_application_events, which asks an index", code="events_pruned")
    return list(map(event_of, page.lines))


def event_of(line: EventLine) -> ApplicationEvent:
    fields = decode_result(line.fields)
    return ApplicationEvent(line.number, line.name, fields, line.height, line.time_ms, line.transaction)


def checked_range(after: int, until: int | str | None) -> tuple[int, int | str | None]:
    """Return the bounds of a stream. Raises InvalidInput ``bad_cursor``."""
    after, until = convert_integer(after), convert_integer(until)
    for number in after, 0 if until in (None, "now") else until:
        if type(number) is not int or not 0 <= number < 2**63:
            raise InvalidInput(f"{number!r:.80} is not the number of an event", code="bad_cursor")
    return after, until


def event_names(names: object) -> tuple[str, ...]:
    """Return the names of a filter, in which a record's class stands for its name. Raises InvalidInput ``usage``."""
    listed = names if isinstance(names, Iterable) and not isinstance(names, str | type) else [None]
    texts = [each.__name__ if isinstance(each, type) else each for each in listed]
    is_valid = all(isinstance(each, str) and 0 < len(each.encode(errors="replace")) <= 64 for each in texts)
    if not is_valid or len(texts) > MAX_EVENT_NAMES:
        raise InvalidInput(f"names must be a list of at most {MAX_EVENT_NAMES} names of events", code="usage")
    return tuple(map(str, texts))


def wake_ups_of(page: WaitingCallPage) -> list[WakeUp]:
    return [WakeUp(line.number, line.time_ms, line.method, decode_result(line.arguments)) for line in page.lines]


def find_method(methods: Sequence[MethodLine], kind: str, name: object) -> MethodLine:
    """Return the transaction or query of this name. Raises InvalidInput ``bad_call``."""
    for line in methods:
        if line.name == name and line.kind == kind:
            return line
    known = ", ".join(line.name for line in methods if line.kind == kind) or "none"
    raise InvalidInput(f"the application has no {kind} {name!r:.80}", hint=f"It has: {known}", code="bad_call")


def signature_of(line: MethodLine) -> str:
    """Return a method as text, such as ``buy(seat: str)``."""
    parameters = (f"{each.name}: {each.type}{'' if each.is_required else ' = ...'}" for each in line.parameters)
    return f"{line.name}({', '.join(parameters)})"


def encode_arguments(line: MethodLine, arguments: Mapping[str, object], account_named: Callable[[str], bytes]) -> bytes:
    """Check and encode a call's arguments. An account may be given by name. Raises InvalidInput ``bad_call``."""

    def convert(wanted: str, value: object) -> object:
        value = convert_argument(value)
        if wanted == "Account" and isinstance(value, str | bytes):
            return Account(account_named(value) if isinstance(value, str) else value)
        return scalar_from_text(wanted, value) if wanted in ("Decimal", "date", "datetime") else value

    try:
        checked = check_arguments(line.parameters, dict(arguments), convert)
        data = encode_value(checked) if checked else b""
        if len(data) > MAX_VALUE_BYTES:
            raise ValueError(f"they have {len(data):,} bytes, and the limit is {MAX_VALUE_BYTES:,}")
    except ValueError as error:
        raise InvalidInput(f"the arguments do not fit {signature_of(line)}", why=str(error), code="bad_call") from None
    return data


def payments_of(pay: object, decimals: Mapping[bytes, int]) -> list[dict[str, str]]:
    """Return the records of a call's ``pay``, for the field ``payments``. Raises InvalidInput."""
    return [{"asset": asset, "amount": f"{units} units"} for asset, units in parse_payments(pay, decimals).items()]
