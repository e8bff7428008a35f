"""The network's application: its methods, queries, results and events as JSON, and drafts of its calls."""

from __future__ import annotations

import json
from collections.abc import Callable
from typing import Annotated, Any, Final

from p2pledger.client.api.code.application_results import (
    decode_result,
    encode_arguments,
    event_names,
    find_method,
    payments_of,
    signature_of,
    wake_ups_of,
)
from p2pledger.client.api.sending.clocks import read_node_clock
from p2pledger.market.features.applications.events import last_event
from p2pledger.market.index.application_events import find_event_height
from p2pledger.market.serving.call_simulation import simulate_calls
from p2pledger.primitives.applications.notation import arguments_from_json, fields_text, value_text, value_to_json
from p2pledger.primitives.chain.idempotency import NO_KEY, require_key
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.market.applications import MAX_CALLS, MAX_VALUE_BYTES
from p2pledger.primitives.market.drafts import encode_operations
from p2pledger.primitives.notation.parser import parse_operation
from p2pledger.primitives.reasons import WHOLE_TRANSACTION, Reason
from p2pledger.primitives.responses.application_reads import MAX_EVENT_NAMES, CallValues, EventSelection, query_view
from p2pledger.primitives.responses.applications import ApplicationInfo, EventLine, QueryValue, Rejection, rejection_of
from p2pledger.primitives.schema import fields as f
from p2pledger.primitives.schema.field_types import Account, Digest
from p2pledger.primitives.schema.schemas import OPTIONAL, within
from p2pledger.primitives.text.parsers import parse_json, reject_duplicate_keys
from p2pledger.services.web import chain, drafts
from p2pledger.services.web.read_context import ReadContext, refusals
from p2pledger.services.web.resources import JSON, Resource, do, read
from p2pledger.services.web.services import Errand

_CALL_HINT: Final = 'Write {"method": "buy", "by": "alice", "arguments": {"seat": "A1"}, "pay": {"EUR@BANK": "25"}}'
_CALL_FIELDS: Final = frozenset({"method", "by", "arguments", "pay"})


@dataclass(frozen=True, slots=True)
class ApplicationValue:
    """The value of a query. Bytes and accounts in it are hexadecimal. ``text`` has it with the accounts' names."""

    value: Any
    text: str


@dataclass(frozen=True, slots=True)
class ApplicationValues:
    """The ``values`` of a transaction's calls, in order. ``value`` is the first."""

    value: Any
    values: tuple[Any, ...]


@dataclass(frozen=True, slots=True)
class DecodedEvent:
    """An event of the application. ``text`` has its fields in one line, with the names of accounts."""

    number: int
    height: int
    time_ms: int
    transaction: bytes
    name: str
    fields: Any
    text: str


@dataclass(frozen=True, slots=True)
class DecodedEvents:
    """Events, the oldest first. ``last_event`` is the newest one's number, and ``next_start`` begins the next page."""

    lines: tuple[DecodedEvent, ...]
    last_event: int
    next_start: int


@dataclass(frozen=True, slots=True)
class SimulatedResult:
    """The result that calls would have: ``code`` is ok, or the reason for refusing the call ``refused_call``.

    That counts from 1, and is 0 if no single call is refused. ``value`` is the first of ``values``.
    """

    code: str
    rule: str
    refused_call: int
    rejection: Rejection | None
    value: Any
    values: tuple[Any, ...]
    events: tuple[DecodedEvent, ...]
    steps: int


@dataclass(frozen=True, slots=True)
class DecodedWakeUp:
    """A waiting wake-up. ``text`` has its arguments in one line. One of rules version 9 has no number or time."""

    number: int
    time_ms: int
    method: str
    arguments: Any
    text: str


@dataclass(frozen=True, slots=True)
class DecodedWakeUps:
    """A page of waiting wake-ups, by number."""

    lines: tuple[DecodedWakeUp, ...]
    next: bytes


def application(context: ReadContext) -> ApplicationInfo:
    """The network's application, with its versions and methods."""
    info: ApplicationInfo = context.view("application")
    return info


def application_query(
    context: ReadContext,
    method: Annotated[str, within(1, 64)],
    arguments: Annotated[str, within(0, MAX_VALUE_BYTES)] = "",
    by: Annotated[Account, OPTIONAL] = b"",
) -> ApplicationValue:
    """The value of one of the application's queries. ``arguments`` is a JSON object.

    ``by`` is its caller; by default the token's party.
    """
    given = _parse_object(arguments.encode() or b"{}", 'Write arguments={"seat": "A1"}')
    answer: QueryValue = context.view(*query_view(method, _encode(context, "query", method, given), by))
    if answer.code:
        reason = Reason(answer.code)
        raise InvalidInput("the application has refused the query", why=answer.rule, code=reason.title)
    value = decode_result(answer.value)
    return ApplicationValue(value_to_json(value), value_text(value, account_names(context)))


def application_result(context: ReadContext, id: Digest) -> ApplicationValues:
    """The values that the calls of a successful transaction have returned."""
    outcome = chain.transaction(context, id)
    if outcome.code != Reason.OK.title:
        raise InvalidInput("the transaction was refused", why=outcome.rule or outcome.reason, code=outcome.code)
    height = outcome.block.height
    found: CallValues = context.at(height).view("application_results", height, id, 0, b"")
    values = tuple([value_to_json(decode_result(each)) for each in found.values or (b"",)])
    return ApplicationValues(values[0], values)


def application_events(
    context: ReadContext,
    start: Annotated[int, within(0, 2**63 - 1)] = 0,
    limit: Annotated[int, within(1, 500)] = 100,
    names: Annotated[str, within(0, MAX_EVENT_NAMES * 65)] = "",
) -> DecodedEvents:
    """The application's events from the number ``start`` on; by default those among the newest ``limit``.

    ``names`` selects some, and is separated by commas. A page may be empty although ``next_start`` has advanced.
    """
    newest, wanted = last_event(context.read.books), event_names(names.split(",") if names else ())
    after = start - 1 if start else max(0, newest - limit)
    page: EventSelection = context.view("application_event_selection", after, wanted)
    if page.first_event > after + 1:
        with refusals():
            height = find_event_height(context.past.index, context.read, after + 1).height
        page = context.at(height).view("application_event_selection", after, wanted)
    lines = tuple([decode_event(context, each) for each in page.lines[:limit]])
    return DecodedEvents(lines, newest, 1 + (lines[-1].number if len(page.lines) > limit else page.through))


def decode_event(context: ReadContext, line: EventLine) -> DecodedEvent:
    fields, place = decode_result(line.fields), (line.number, line.height, line.time_ms, line.transaction)
    return DecodedEvent(*place, line.name, value_to_json(fields), fields_text(fields, account_names(context)))


def application_wake_ups(context: ReadContext, after: Annotated[Digest, OPTIONAL] = b"") -> DecodedWakeUps:
    """The application's waiting wake-ups."""
    page, name_of = context.view("application_wake_ups", after), account_names(context)
    lines = []
    for each in wake_ups_of(page):
        arguments = value_to_json(each.arguments), fields_text(each.arguments, name_of)
        lines.append(DecodedWakeUp(each.number, each.time_ms, each.method, *arguments))
    return DecodedWakeUps(tuple(lines), page.next)


async def application_call(errand: Errand, as_draft: bool = False) -> drafts.DraftAnswer:
    """Add the draft of a call, from JSON with method, by, arguments, pay and once. It needs the caller's token.

    For several calls in one transaction, list them as calls. The amounts of pay are decimal texts. Then sign and
    submit it like any draft, within three minutes. It lasts 24 hours with ``as_draft``, or if it needs several keys.
    """
    body = _parse_object(errand.body, _CALL_HINT)
    if not isinstance(once := body.pop("once", NO_KEY), str):
        raise InvalidInput("the body is not a call", hint=_CALL_HINT, code="malformed")
    require_key(once)
    if len(once) > 1_024 or not once.isprintable():
        raise InvalidInput("once must be a text of at most 1,024 printable characters", code="malformed")
    calls = await errand.read_state(lambda context: _parse_calls(context, body))
    operations = [{"operation": "call_application", "fields": fields} for fields in calls]
    errand.body = json.dumps({"operations": operations}).encode()
    return await drafts.add_draft(errand, once, is_call=not as_draft)


async def application_simulation(errand: Errand) -> SimulatedResult:
    """Simulate one call or several, from the JSON of POST /application/calls without once. Nothing is sent."""
    body, clock = _parse_object(errand.body, _CALL_HINT), await read_node_clock(await errand.desk.client())

    def simulate(context: ReadContext) -> SimulatedResult:
        calls = [parse_operation("call_application", each, context.names) for each in _parse_calls(context, body)]
        with refusals():
            found = simulate_calls(context.read, (encode_operations(calls), clock.time_ms, b""))
        code, values = Reason(found.code).title, tuple([value_to_json(decode_result(each)) for each in found.values])
        refused = 0 if not found.code or found.operation == WHOLE_TRANSACTION else found.operation + 1
        events = tuple([decode_event(context, each) for each in found.events])
        refusal = code, found.rule, refused, rejection_of(code, found.rule)
        return SimulatedResult(*refusal, next(iter(values), None), values, events, found.steps)

    return await errand.answer(simulate)


def _parse_calls(context: ReadContext, body: dict[str, Any]) -> list[dict[str, Any]]:
    """Return the fields of the operations for a body with one call, or with ``calls`` and their default ``by``."""
    listed, default = [body], None
    if "calls" in body and body.keys() <= {"calls", "by"}:
        listed, default = body["calls"], body.get("by")
    if type(listed) is not list or not 0 < len(listed) <= MAX_CALLS or any(type(each) is not dict for each in listed):
        raise InvalidInput(f"calls must be a list of 1 to {MAX_CALLS} objects", hint=_CALL_HINT, code="malformed")
    operations = []
    for call in listed:
        method, by, pay = call.get("method"), call.get("by", default), call.get("pay", {})
        if call.keys() - _CALL_FIELDS or type(method) is not str or type(by) is not str or type(pay) is not dict:
            raise InvalidInput("the body is not a call", hint=_CALL_HINT, code="malformed")
        payments = payments_of(pay, context.names.decimals)
        data = _encode(context, "transaction", method, call.get("arguments", {}))
        operations.append({"by": by, "method": method, "arguments": data.hex(), "payments": payments})
    return operations


def _parse_object(data: bytes, hint: str) -> dict[str, Any]:
    try:
        if isinstance(found := parse_json(data, make_object=reject_duplicate_keys), dict):
            return found
    except ValueError:
        pass
    raise InvalidInput("this is not a JSON object", hint=hint, code="malformed")


def _encode(context: ReadContext, kind: str, method: str, given: object) -> bytes:
    line = find_method(application(context).methods, kind, method)
    try:
        arguments = arguments_from_json(line, given)
    except ValueError as error:
        why = ascii(str(error))[1:-1][:200]
        raise InvalidInput(f"the arguments do not fit {signature_of(line)}", why=why, code="bad_call") from None
    return encode_arguments(line, arguments, lambda name: context.value(f.Account("account"), name))


def account_names(context: ReadContext) -> Callable[[bytes], str]:
    return lambda account: context.called(account) or account.hex()


_TAG: Final = "Application"
RESOURCES: Final[tuple[Resource, ...]] = (
    read("/application", application, _TAG),
    read("/application/queries/{method}", application_query, _TAG),
    read("/application/results/{id}", application_result, _TAG),
    read("/application/events", application_events, _TAG),
    read("/application/wake-ups", application_wake_ups, _TAG),
    do("POST", "/application/calls", application_call, _TAG, JSON),
    do("POST", "/application/simulations", application_simulation, _TAG, JSON),
)
