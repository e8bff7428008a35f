"""p2pledger application call, result, query and events: use the Python application that the validators run."""

from __future__ import annotations

from itertools import groupby
from typing import TYPE_CHECKING, Annotated, Any, Final

import typer

from p2pledger.cli.options import Only
from p2pledger.cli.output import command, echo, emit, list_command, print_list, wants_csv
from p2pledger.cli.shared.sending import Sending, refuse_simulated_draft
from p2pledger.cli.shared.views import CurrentQuery, Query, time_text, who_text
from p2pledger.cli.unfinished import current_command
from p2pledger.primitives.errors import InvalidInput

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Sequence
    from pathlib import Path

    from p2pledger.client.api.code.application_results import ApplicationEvent
    from p2pledger.client.api.ledger import Ledger
    from p2pledger.primitives.applications.calls import Call
    from p2pledger.primitives.notation.values import Names
    from p2pledger.primitives.schema.schemas import Operation

_SEPARATOR: Final = "+"
_MAX_SEARCHED_EVENTS: Final = 50_000
"""Half of those that a node keeps, so that new events do not displace them during the search."""
_Method = Annotated[str, typer.Argument(metavar="METHOD", help="The method's name.")]
_Arguments = Annotated[
    list[str] | None,
    typer.Argument(metavar="NAME=VALUE...", help="An account is a name, bytes are hexadecimal, and a list is JSON."),
]
_Calling = Annotated[
    Sending, Only("directory", "node", "simulate", "timeout", "as_json", "draft", "once", "for_approval")
]


@command
def call(
    method: _Method,
    by: Annotated[str, typer.Option("--by", metavar="NAME", help="The member who signs.")],
    arguments: _Arguments = None,
    pay: Annotated[
        list[str] | None, typer.Option("--pay", metavar="ASSET=AMOUNT", help="Pay an amount such as 6.50; repeatable.")
    ] = None,
    *,
    sending: _Calling,
) -> None:
    """Call a transaction, wait until it is final, and print its value. Exit code 1 if it is refused.

    A + begins a further call of the same transaction. Each call may then have its own pay=ASSET=AMOUNT and by=NAME.

    \b
    Examples: p2pledger application call buy seat=A1 --by alice --pay EUR@BANK=25
              p2pledger application call hold seat=A2 + buy seat=A2 pay=EUR@BANK=25 --by alice --simulate
    """
    from p2pledger.client.access.remote import RemoteNetwork
    from p2pledger.primitives.market.drafts import without_stamp

    words = [method, *(arguments or ())]
    groups = [list(group) for is_separator, group in groupby(words, _SEPARATOR.__eq__) if not is_separator]
    if len(groups) != words.count(_SEPARATOR) + 1:
        raise InvalidInput(f"write a method before and after each {_SEPARATOR}", code="usage")
    if pay and groups[1:]:
        raise InvalidInput("--pay is for a single call", hint="Write pay=ASSET=AMOUNT after each method", code="usage")
    groups[0] += [f"pay={each}" for each in pay or ()]
    refuse_simulated_draft(sending.simulate, sending.draft)
    if sending.simulate and sending.once:
        raise InvalidInput("--simulate takes no --once", why="a simulation uses no key", code="usage")
    is_direct = not (sending.simulate or sending.draft or sending.for_approval)
    once = (sending.once or current_command().automatic_key()) if is_direct else ""

    async def work(ledger: Ledger) -> Sequence[Operation]:
        calls = [await _parse_call(ledger, each) for each in groups]
        if sending.draft or sending.for_approval:
            return without_stamp((await ledger.draft_calls(calls, by=by)).transaction.operations)
        if sending.simulate:
            await _simulate(ledger, calls, by, sending)
        else:
            if current_command().is_repeat and not await ledger.find_outcome(calls[0].by or by, once):
                drafted = await ledger.draft_calls(calls, by=by)
                await current_command().require_present_units(ledger.client, drafted.transaction.operations)
            await _send(ledger, calls, by, once, sending)
        return ()

    if operations := with_ledger(sending.directory, sending.node, by, work):
        sending.send(RemoteNetwork(sending.directory), [by], (), lambda _: operations)


async def _send(ledger: Ledger, calls: list[Call[Any]], by: str, once: str, sending: Sending) -> None:
    if calls[1:]:
        several = await ledger.call_all(calls, by=by, once=once, timeout_s=sending.timeout)
        values, outcome = several.value, several.outcome
    else:
        single = await ledger.call(calls[0], by=calls[0].by or by, once=once, timeout_s=sending.timeout)
        values, outcome = [single.value], single.outcome
    if outcome.is_repeat:
        current_command().require_not_overtaken(f"its transaction {outcome.id.hex()} has settled")
    if sending.as_json:
        about = {"id": outcome.id.hex(), "height": outcome.height, "is_repeat": outcome.is_repeat}
        emit("p2pledger.application.call/1", {**about, **_plain_values(values)})
    else:
        await _print_values(ledger, values)
        repeat = "  (a repeat: nothing new was done)" * outcome.is_repeat
        echo(f"final at height {outcome.height}  {outcome.id.hex()}{repeat}")


async def _simulate(ledger: Ledger, calls: list[Call[Any]], by: str, sending: Sending) -> None:
    from p2pledger.primitives.applications.notation import value_to_json
    from p2pledger.primitives.text.display import escape_invisible

    found = await ledger.simulate_calls(calls, by=by)
    if sending.as_json:
        emitted = [{"name": each.name, "fields": value_to_json(each.fields)} for each in found.events]
        about = {"height": found.height, "time_ms": found.time_ms, "steps": found.steps}
        emit("p2pledger.application.simulation/1", {**about, **_plain_values(found.value), "events": emitted})
        return
    await _print_values(ledger, found.value)
    for line in await ledger._display(lambda names: [f"{x.name}  {_fields_text(x, names)}" for x in found.events]):
        print(escape_invisible(f"event  {line}".rstrip()))
    echo(f"would succeed at height {found.height}, with {found.steps:,} steps")


@command
def result(
    transaction: Annotated[str, typer.Argument(metavar="TRANSACTION", help="Its 64 hexadecimal digits.")],
    height: Annotated[int, typer.Option("--height", min=1, max=2**62, help="The height at which it became final.")],
    *,
    query: CurrentQuery,
) -> None:
    """Print the values that the calls of a draft or an approval request have returned, one in a line."""
    from p2pledger.client.api.code.application_results import decode_result
    from p2pledger.primitives.notation.parser import parse_field
    from p2pledger.primitives.notation.values import Names
    from p2pledger.primitives.schema.fields import Digest

    identifier = parse_field(Digest("transaction"), transaction, Names())

    async def work(ledger: Ledger) -> None:
        if not (found := (await ledger.client.application_results(height, identifier)).statement.values):
            why = "it is not in that block, was refused, is too old, or its only call has returned None"
            raise InvalidInput("the ledger has no value of this transaction", why=why, code="unknown_record")
        if query.as_json:
            emit("p2pledger.application.result/1", _plain_values(list(map(decode_result, found))))
        else:
            await _print_values(ledger, list(map(decode_result, found)))

    with_ledger(query.directory, query.node, query.reader, work)


@command
def ask(
    method: _Method,
    arguments: _Arguments = None,
    by: Annotated[
        str, typer.Option("--by", metavar="NAME", help="The query's caller; by default the member who reads.")
    ] = "",
    *,
    query: Query,
) -> None:
    """Print the value of one of the application's queries.

    \b
    Example: p2pledger application query holder seat=A1
    """
    from p2pledger.primitives.applications.notation import value_to_json

    async def work(ledger: Ledger) -> None:
        given = await _parse_arguments(ledger, "query", method, arguments or [], query.at)
        found = await ledger.query(method, by=by, _at=query.at, **given)
        if query.as_json:
            about = {"height": found.height, "time_ms": found.time_ms}
            emit("p2pledger.application.query/1", {**about, "value": value_to_json(found.value)})
        else:
            await _print_values(ledger, [found.value])

    with_ledger(query.directory, query.node, query.reader, work)


@list_command
def events(
    after: Annotated[
        int | None, typer.Option("--after", min=0, help="List the events after this number; by default the newest.")
    ] = None,
    limit: Annotated[int, typer.Option("--limit", min=1, max=500, help="How many events to list.")] = 50,
    names: Annotated[
        list[str] | None, typer.Option("--name", metavar="NAME", help="List only events of this name; repeatable.")
    ] = None,
    follow: Annotated[bool, typer.Option("--follow", help="Go on without a limit, and wait for new ones.")] = False,
    *,
    query: CurrentQuery,
) -> None:
    """List the events that the application has emitted. Old ones need a node with an index.

    With --follow, each is one JSON object a line. To resume without a gap or a duplicate, give the last "number" to
    --after.
    """
    if follow and wants_csv():
        raise InvalidInput("--follow prints JSON", hint="Leave out --csv", code="usage")

    async def work(ledger: Ledger) -> None:
        newest = (await ledger.application()).last_event
        if follow:
            start = newest if after is None else after
            async for event in ledger.follow_application_events(after=start, names=names or ()):
                emit("p2pledger.application.event/1", _plain_event(event))
            return
        if after is None:
            lines = await _newest_events(ledger, newest, names or (), limit)
        else:
            lines = await _events_after(ledger, after, names or (), limit)
        if query.as_json:
            last = max([newest, *(each.number for each in lines)])
            emit("p2pledger.application.events/1", {"events": list(map(_plain_event, lines)), "last_event": last})
            return
        texts = await ledger._display(lambda known: {each.number: _fields_text(each, known) for each in lines})
        print_list(
            lines,
            (">number", lambda line: line.number),
            (">height", lambda line: line.height),
            ("time", lambda line: time_text(line.time_ms)),
            ("event", lambda line: line.name),
            ("fields", lambda line: texts[line.number]),
        )

    with_ledger(query.directory, query.node, query.reader, work)


async def _events_after(ledger: Ledger, after: int, names: Sequence[str], limit: int) -> list[ApplicationEvent]:
    stream = ledger.follow_application_events(after=after, names=names, until="now")
    lines: list[ApplicationEvent] = []
    while len(lines) < limit and (page := await stream.page()):
        lines += page
    return lines[:limit]


async def _newest_events(ledger: Ledger, newest: int, names: Sequence[str], limit: int) -> list[ApplicationEvent]:
    """Search ever longer ranges backwards, since a name may be rare."""
    oldest, until, count = max(0, newest - _MAX_SEARCHED_EVENTS), newest, limit
    lines: list[ApplicationEvent] = []
    while len(lines) < limit and until > oldest:
        after = max(oldest, until - count)
        lines[:0] = [each async for each in ledger.follow_application_events(after=after, names=names, until=until)]
        until, count = after, 2 * count
    if len(lines) < limit and oldest:
        echo(f"searched the newest {_MAX_SEARCHED_EVENTS:,} events; give --after for earlier ones")
    return lines[-limit:]


def with_ledger[T](directory: Path, node: str, member: str, work: Callable[[Ledger], Awaitable[T]]) -> T:
    """Run a command's work with a ledger that is connected as a member."""
    import trio

    from p2pledger.client.access.connecting import connect

    async def run() -> T:
        async with connect(directory, member=member, node=node) as ledger:
            return await work(ledger)

    return trio.run(run)


async def _parse_call(ledger: Ledger, words: list[str]) -> Call[Any]:
    """Parse a method and its words. No parameter can be named by or pay."""
    from p2pledger.primitives.applications.calls import Call

    method, *rest = words
    signers, payments = ([x.removeprefix(name) for x in rest if x.startswith(name)] for name in ("by=", "pay="))
    amounts = dict(word.rpartition("=")[::2] for word in payments)
    if len(amounts) < len(payments) or "" in amounts:
        raise InvalidInput("write a payment once for each asset, as ASSET=AMOUNT, such as EUR@BANK=6.50", code="usage")
    if signers[1:] or "" in signers:
        raise InvalidInput("write by=NAME at most once for each call", code="usage")
    given = await _parse_arguments(
        ledger, "transaction", method, [x for x in rest if not x.startswith(("by=", "pay="))]
    )
    return Call(method, by="".join(signers), pay=amounts, **given)


async def _parse_arguments(ledger: Ledger, kind: str, method: str, words: list[str], at: str = "") -> dict[str, Any]:
    from p2pledger.client.api.code.application_results import find_method, signature_of
    from p2pledger.primitives.applications.notation import arguments_from_words

    methods = (await ledger._read_past_methods(at))[1] if at else (await ledger.application()).methods
    line, pairs = find_method(methods, kind, method), [word.partition("=") for word in words]
    try:
        if not all(sign for _, sign, _ in pairs) or len({name for name, _, _ in pairs}) < len(pairs):
            raise ValueError("write each one once, as NAME=VALUE")
        return arguments_from_words(line, {name: value for name, _, value in pairs})
    except ValueError as error:
        raise InvalidInput(f"the arguments do not fit {signature_of(line)}", why=str(error), code="bad_call") from None


def _plain_values(values: Sequence[object]) -> dict[str, Any]:
    from p2pledger.primitives.applications.notation import value_to_json

    return {"value": value_to_json(values[0]), "values": value_to_json(list(values))}


def _plain_event(event: ApplicationEvent) -> dict[str, Any]:
    from p2pledger.primitives.applications.notation import value_to_json

    place = {"number": event.number, "height": event.height, "time_ms": event.time_ms}
    return {**place, "transaction": event.transaction.hex(), "name": event.name, "fields": value_to_json(event.fields)}


def _fields_text(event: ApplicationEvent, names: Names) -> str:
    from p2pledger.primitives.applications.notation import fields_text

    return fields_text(event.fields, lambda account: who_text(names, account))


async def _print_values(ledger: Ledger, values: Sequence[object]) -> None:
    from p2pledger.primitives.applications.notation import value_text
    from p2pledger.primitives.text.display import escape_invisible

    def to_texts(names: Names) -> list[str]:
        return [value_text(value, lambda each: who_text(names, each)) for value in values]

    print("\n".join(map(escape_invisible, await ledger._display(to_texts))))
