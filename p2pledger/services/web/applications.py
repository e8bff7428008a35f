"""The network's application: its methods, queries, results and events as JSON, and drafts of its calls."""

from __future__ import annotations

import json
from collections.abc import Callable
from typing import Annotated, Any, Final

from p2pledger.client.api.code.application_results import (
    decode_result,
    encode_arguments,
    events_of,
    find_method,
    payments_of,
    signature_of,
    wake_ups_of,
)
from p2pledger.market.features.applications.context import last_event
from p2pledger.primitives.applications.notation import arguments_from_json, fields_text, value_to_json
from p2pledger.primitives.chain.idempotency import NO_KEY, require_key
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.market.applications import MAX_VALUE_BYTES
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.responses.applications import ApplicationInfo, CallValue, QueryValue
from p2pledger.primitives.schema import fields as f
from p2pledger.primitives.schema.field_types import Digest
from p2pledger.primitives.schema.schemas import OPTIONAL, within
from p2pledger.primitives.text.parsers import parse_json, reject_duplicate_keys
from p2pledger.services.web import chain, drafts
from p2pledger.services.web.read_context import ReadContext
from p2pledger.services.web.resources import JSON, Resource, do, read
from p2pledger.services.web.services import Errand

_CALL_HINT: Final = 'Write {"method": "buy", "by": "alice", "arguments": {"seat": "A1"}, "pay": {"EUR@BANK": "25"}}'


@dataclass(frozen=True, slots=True)
class ApplicationValue:
    """The value of a query or a call. Bytes and accounts in it are hexadecimal."""

    value: Any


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
    """Consecutive events, the oldest first. ``last_event`` is the number of the newest one that the ledger has."""

    lines: tuple[DecodedEvent, ...]
    last_event: int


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
) -> ApplicationValue:
    """The value of one of the application's queries. ``arguments`` is a JSON object."""
    given = _parse_object(arguments.encode() or b"{}", 'Write arguments={"seat": "A1"}')
    answer: QueryValue = context.view("application_query", method, _encode(context, "query", method, given))
    if answer.code:
        reason = Reason(answer.code)
        raise InvalidInput("the application has refused the query", why=answer.rule, code=reason.title)
    return ApplicationValue(value_to_json(decode_result(answer.value)))


def application_result(context: ReadContext, id: Digest) -> ApplicationValue:
    """The value that a successful call has returned."""
    outcome = chain.transaction(context, id)
    if outcome.code != Reason.OK.title:
        raise InvalidInput("the transaction was refused", why=outcome.rule or outcome.reason, code=outcome.code)
    height = outcome.block.height
    found: CallValue = context.at(height).view("application_result", height, id, 0)
    return ApplicationValue(value_to_json(decode_result(found.value)))


def application_events(
    context: ReadContext,
    start: Annotated[int, within(0, 2**63 - 1)] = 0,
    limit: Annotated[int, within(1, 500)] = 100,
) -> DecodedEvents:
    """The application's events from the number ``start`` on; by default the newest."""
    after = start - 1 if start else max(0, last_event(context.read.books) - limit)
    page, name_of = context.view("application_events", after), _account_names(context)
    lines = []
    for each in events_of(page, after)[:limit]:
        place = each.number, each.height, each.time_ms, each.transaction
        lines.append(DecodedEvent(*place, each.name, value_to_json(each.fields), fields_text(each.fields, name_of)))
    return DecodedEvents(tuple(lines), page.last_event)


def application_wake_ups(context: ReadContext, after: Annotated[Digest, OPTIONAL] = b"") -> DecodedWakeUps:
    """The application's waiting wake-ups."""
    page, name_of = context.view("application_wake_ups", after), _account_names(context)
    lines = []
    for each in wake_ups_of(page):
        arguments = value_to_json(each.arguments), fields_text(each.arguments, name_of)
        lines.append(DecodedWakeUp(each.number, each.time_ms, each.method, *arguments))
    return DecodedWakeUps(tuple(lines), page.next)


async def application_call(errand: Errand) -> drafts.DraftAnswer:
    """Add the draft of a call, from JSON with method, by, arguments, pay and once. It needs the caller's token.

    The amounts of pay are decimal texts. Then sign and submit it like any draft.
    """
    call = _parse_object(errand.body, _CALL_HINT)
    method, by = call.pop("method", None), call.pop("by", None)
    given, pay, once = call.pop("arguments", {}), call.pop("pay", {}), call.pop("once", NO_KEY)
    if call or type(method) is not str or type(by) is not str or type(pay) is not dict or not isinstance(once, str):
        raise InvalidInput("the body is not a call", hint=_CALL_HINT, code="malformed")
    require_key(once)
    if len(once) > 1_024 or not once.isprintable():
        raise InvalidInput("once must be a text of at most 1,024 printable characters", code="malformed")
    payments = await errand.read_state(lambda context: payments_of(pay, context.names.decimals))
    data = await errand.read_state(lambda context: _encode(context, "transaction", method, given))
    fields = {"by": by, "method": method, "arguments": data.hex(), "payments": payments}
    errand.body = json.dumps({"operations": [{"operation": "call_application", "fields": fields}]}).encode()
    return await drafts.add_draft(errand, once)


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


def _account_names(context: ReadContext) -> Callable[[bytes], str]:
    return lambda account: context.called(account) or account.hex()


_TAG: Final = "Application"
RESOURCES: Final[tuple[Resource, ...]] = (
    read("/application", application, _TAG),
    read("/application/queries/{method}", application_query, _TAG),
    read("/application/results/{id}", application_result, _TAG),
    read("/application/events", application_events, _TAG),
    read("/application/wake-ups", application_wake_ups, _TAG),
    do("POST", "/application/calls", application_call, _TAG, JSON),
)
