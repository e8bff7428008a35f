"""p2pledger application: call, query and upgrade the Python application that the validators run."""

from __future__ import annotations

import re
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any, Final, TypeVar

import typer

from p2pledger.cli.options import DEFAULT_DIRECTORY, DirectoryOption, JsonOption, Only
from p2pledger.cli.output import command, counted, echo, emit, list_command, listing, print_list
from p2pledger.cli.shared.risks import AcceptedRisks, AcceptRiskOption, confirm
from p2pledger.cli.shared.sending import PlainSending, Sending
from p2pledger.cli.shared.views import CurrentQuery, plain_of, time_text, who_text
from p2pledger.cli.unfinished import current_command
from p2pledger.client.risks import Risk
from p2pledger.primitives.errors import InvalidInput

if TYPE_CHECKING:
    from p2pledger.client.api.ledger import Ledger
    from p2pledger.client.api.reading.queries import Queries
    from p2pledger.client.api.views.base import Viewed
    from p2pledger.primitives.applications.code import ApplicationCode
    from p2pledger.primitives.market.changes import Change
    from p2pledger.primitives.notation.values import Names
    from p2pledger.primitives.responses.applications import ApplicationInfo, ApplicationStatus, EventPage

_VOTE_COMMAND: Final = "p2pledger network proposal vote {} yes --by NAME"
_T = TypeVar("_T")
_Method = Annotated[str, typer.Argument(metavar="METHOD", help="The method's name.")]
_Arguments = Annotated[
    list[str] | None,
    typer.Argument(metavar="NAME=VALUE...", help="An account is a name, bytes are hexadecimal, and a list is JSON."),
]
_Code = Annotated[
    str, typer.Argument(metavar="FILE:CLASS", help="A version of the application. FILE may be a package's folder.")
]
_By = Annotated[str, typer.Option("--by", metavar="NAME", help="The member who signs.")]
_Calling = Annotated[Sending, Only("directory", "node", "timeout", "as_json", "once")]


@command
def show(query: CurrentQuery) -> None:
    """Show the application's versions with their hashes, its Python, its newest upgrade and its methods."""
    from p2pledger.client.api.code.application_results import signature_of
    from p2pledger.primitives.text.display import escape_invisible

    async def read(client: Queries, names: Names) -> tuple[Viewed[ApplicationInfo], ApplicationStatus]:
        return await client.application(), (await client.application_status()).statement

    (answer, status), _ = query.read(read)
    info = answer.statement
    if query.as_json:
        emit("p2pledger.application/1", {"height": answer.height, **plain_of(info), "status": plain_of(status)})
        return
    print(f"callers  {info.callers}\naccount  {info.account.hex()}")
    print(f"python   {' or '.join(status.pythons[-1].versions)}")
    for label, items in ("modules ", status.modules), ("requires", status.libraries):
        if items:
            print(escape_invisible(f"{label} {', '.join(items)}"))
    if status.digest:
        progress = f"{status.phase} after {counted(status.rounds, 'round')}: {status.reason}".removesuffix(": ")
        print(escape_invisible(f"upgrade  {status.digest.hex()[:16]} {progress}"))
    if status.wake_ups:
        first = f", the first due at {time_text(status.next_wake_up_ms)}" if status.next_wake_up_ms else ""
        print(f"waiting  {counted(status.wake_ups, 'wake-up')}{first}")
    print()
    print(
        listing(
            info.versions,
            (">version", lambda line: line.version),
            ("class", lambda line: line.name),
            (">from height", lambda line: f"{line.height:,}"),
            ("hash", lambda line: line.digest.hex()),
        ),
        end="\n\n",
    )
    if info.replacement:
        print(f"this node runs the replacement {info.replacement.hex()}, without a vote\n")
    methods = sorted(info.methods, key=lambda line: line.kind != "transaction")
    print(listing(methods, ("kind", lambda line: line.kind), ("method", signature_of), ("", lambda line: line.summary)))


@command
def call(
    method: _Method,
    by: _By,
    arguments: _Arguments = None,
    pay: Annotated[
        list[str] | None, typer.Option("--pay", metavar="ASSET=AMOUNT", help="Pay an amount such as 6.50; repeatable.")
    ] = None,
    *,
    sending: _Calling,
) -> None:
    """Call a transaction, wait until it is final, and print its value. Exit code 1 if it is refused.

    \b
    Example: p2pledger application call buy seat=A1 --by alice --pay EUR@BANK=25
    """
    from p2pledger.primitives.applications.notation import value_to_json

    amounts = dict(word.rpartition("=")[::2] for word in pay or ())
    if len(amounts) < len(pay or ()) or "" in amounts:
        raise InvalidInput("write --pay once for each asset, as ASSET=AMOUNT, such as EUR@BANK=6.50", code="usage")

    once = sending.once or current_command().automatic_key()

    async def work(ledger: Ledger) -> None:
        given = await _parse_arguments(ledger, "transaction", method, arguments)
        result = await ledger.call(method, by=by, pay=amounts, once=once, timeout_s=sending.timeout, **given)
        outcome = result.outcome
        if outcome.is_repeat:
            current_command().require_not_overtaken(f"its transaction {outcome.id.hex()} has settled")
        if sending.as_json:
            about = {"id": outcome.id.hex(), "height": outcome.height, "is_repeat": outcome.is_repeat}
            emit("p2pledger.application.call/1", {**about, "value": value_to_json(result.value)})
        else:
            await _print_value(ledger, result.value)
            repeat = "  (a repeat: nothing new was done)" * outcome.is_repeat
            echo(f"final at height {outcome.height}  {outcome.id.hex()}{repeat}")

    _with_ledger(sending.directory, sending.node, by, work)


@command
def ask(method: _Method, arguments: _Arguments = None, *, query: CurrentQuery) -> None:
    """Print the value of one of the application's queries.

    \b
    Example: p2pledger application query holder seat=A1
    """
    from p2pledger.primitives.applications.notation import value_to_json

    async def work(ledger: Ledger) -> None:
        result = await ledger.query(method, **await _parse_arguments(ledger, "query", method, arguments))
        if query.as_json:
            about = {"height": result.height, "time_ms": result.time_ms}
            emit("p2pledger.application.query/1", {**about, "value": value_to_json(result.value)})
        else:
            await _print_value(ledger, result.value)

    _with_ledger(query.directory, query.node, query.reader, work)


@list_command
def events(
    after: Annotated[
        int | None, typer.Option("--after", min=0, help="List the events after this number; by default the newest.")
    ] = None,
    limit: Annotated[int, typer.Option("--limit", min=1, max=500, help="How many events to list.")] = 50,
    *,
    query: CurrentQuery,
) -> None:
    """List the events that the application has emitted."""
    from p2pledger.client.api.code.application_results import events_of
    from p2pledger.primitives.applications.notation import fields_text, value_to_json

    async def read(client: Queries, names: Names) -> EventPage:
        start = max(0, (await client.application()).statement.last_event - limit) if after is None else after
        return (await client.application_events(after=start)).statement

    page, names = query.read(read)
    lines = events_of(page, after or 0)[:limit]
    if query.as_json:
        plain = [
            {"number": line.number, "height": line.height, "time_ms": line.time_ms}
            | {"transaction": line.transaction.hex(), "name": line.name, "fields": value_to_json(line.fields)}
            for line in lines
        ]
        emit("p2pledger.application.events/1", {"events": plain, "last_event": page.last_event})
        return
    print_list(
        lines,
        (">number", lambda line: line.number),
        (">height", lambda line: line.height),
        ("time", lambda line: time_text(line.time_ms)),
        ("event", lambda line: line.name),
        ("fields", lambda line: fields_text(line.fields, lambda account: who_text(names, account))),
    )


@list_command
def wake_ups(query: CurrentQuery) -> None:
    """List the wake-ups that wait for their time. Those of rules version 9 show neither number nor time."""
    from p2pledger.client.api.code.applications import fetch_wake_ups
    from p2pledger.primitives.applications.notation import fields_text, value_to_json

    lines, names = query.read(lambda client, names: fetch_wake_ups(client))
    if query.as_json:
        plain = [
            {"number": line.number, "time_ms": line.time_ms, "method": line.method}
            | {"arguments": value_to_json(line.arguments)}
            for line in lines
        ]
        emit("p2pledger.application.wake_ups/1", {"wake_ups": plain})
        return
    print_list(
        lines,
        (">number", lambda line: line.number or ""),
        ("time", lambda line: time_text(line.time_ms) if line.time_ms else ""),
        ("method", lambda line: line.method),
        ("arguments", lambda line: fields_text(line.arguments, lambda account: who_text(names, account))),
    )


@command
def install(
    application: _Code,
    directory: DirectoryOption = DEFAULT_DIRECTORY,
    as_json: JsonOption = False,
    accept_risk: AcceptRiskOption = None,
) -> None:
    """Copy a version to the directory's nodes, which may be running. It takes effect only after a vote.

    Its migration is first rehearsed on a node's state. If that fails, nothing is installed.
    A class with 'replaces' needs no vote. If the nodes' blocks replay with it, it takes effect at their next start.

    \b
    Example: p2pledger application install tickets_v2.py:Tickets
    """
    from p2pledger.client.access.consortium import load_genesis
    from p2pledger.cluster.applications import install_on_nodes
    from p2pledger.engine.directory.application_libraries import require_libraries
    from p2pledger.engine.directory.applications import read_application, require_application

    require_application(load_genesis(directory))
    require_libraries(code := read_application(application))
    if code.replaces:
        from p2pledger.oversight.verification.replacements import require_same_history

        require_same_history(directory, code)
    else:
        _rehearse(directory, code, accept_risk=accept_risk)
    if not (nodes := install_on_nodes(directory, code)):
        raise InvalidInput("this directory has no node to install the version on", where=str(directory), code="usage")
    if as_json:
        emit("p2pledger.application.install/1", {"class": code.name, "hash": code.digest.hex(), "nodes": nodes})
    else:
        print(f"{code.name} {code.digest.hex()} is installed on {', '.join(nodes)}")
    if code.replaces:
        echo(f"warning: from the next start, it runs in place of {code.replaces.hex()}")


@command
def upgrade(application: _Code, by: _By, sending: PlainSending, accept_risk: AcceptRiskOption = None) -> None:
    """Rehearse a version, install it on the directory's nodes, and propose it. The members then vote.

    A vote for it is refused until a quorum of the validators has installed it.

    \b
    Example: p2pledger application upgrade tickets_v2.py:Tickets --by node-1
    """
    from p2pledger.client.access.consortium import load_genesis
    from p2pledger.cluster.applications import install_on_nodes
    from p2pledger.engine.directory.application_libraries import require_libraries, require_stated_imports
    from p2pledger.engine.directory.applications import read_application, require_application
    from p2pledger.primitives.applications.code import require_votable
    from p2pledger.primitives.market.changes import UpgradeApplication

    require_application(load_genesis(sending.directory))
    require_votable(code := read_application(application))
    require_stated_imports(code)
    require_libraries(code)
    _rehearse(sending.directory, code, accept_risk=accept_risk, is_proposed=True)
    install_on_nodes(sending.directory, code)
    number = _propose(f"Upgrade to {code.name}", UpgradeApplication(code.name, code.digest), by, sending)
    if sending.as_json:
        emit("p2pledger.application.upgrade/1", {"class": code.name, "hash": code.digest.hex(), "proposal": number})
    else:
        print(f"proposal {number} upgrades to {code.name} {code.digest.hex()}")
        echo(f"next: all operators install it. Then each member runs: {_VOTE_COMMAND.format(number)}")


@command
def python(
    versions: Annotated[list[str], typer.Argument(metavar="VERSION...", help="One or two, such as 3.11 3.14.")],
    by: _By,
    sending: PlainSending,
) -> None:
    """Propose the versions of Python in which validators may run. The members then vote.

    To move, name the old and the new one, restart the nodes one at a time, and then name only the new one.

    \b
    Example: p2pledger application python 3.11 3.14 --by node-1
    """
    from p2pledger.primitives.market.changes import SetPython

    if len(versions) > 2 or not all(re.fullmatch(r"3\.[0-9]{2}", each) for each in versions):
        raise InvalidInput("give one or two minor versions of Python, such as 3.14", code="usage")
    change = SetPython(tuple(sorted(set(versions))))
    number = _propose(f"Run in Python {' or '.join(change.versions)}", change, by, sending)
    if sending.as_json:
        emit("p2pledger.application.python/1", {"versions": list(change.versions), "proposal": number})
    else:
        print(f"proposal {number} names Python {' and '.join(change.versions)}")
        echo(f"next: each member runs: {_VOTE_COMMAND.format(number)}")


def _rehearse(directory: Path, code: ApplicationCode, *, accept_risk: AcceptedRisks, is_proposed: bool = False) -> None:
    from p2pledger.oversight.verification.rehearsal import rehearse_upgrade

    if rehearsal := rehearse_upgrade(directory, code, is_proposed=is_proposed):
        where = f"on the state after height {rehearsal.height:,}"
        if rehearsal.fault:
            confirm({Risk.FAILING_UPGRADE: [f"the upgrade would fail {where}: {rehearsal.fault}"]}, accept_risk)
        else:
            echo(f"rehearsed {where}: the upgrade takes {counted(rehearsal.rounds, 'block')}")


def _propose(title: str, change: Change, by: str, sending: Sending) -> int:
    """Propose a change unless that is pending, and return the proposal's number."""
    import trio

    from p2pledger.cluster.voting import Voters
    from p2pledger.engine.rpc.connection import TimedOut

    async def work(ledger: Ledger) -> int:
        voters = Voters(ledger, by)
        with trio.move_on_after(sending.timeout):
            proposal = await voters.pending(change) or await voters.propose(title, [change])
            return (await ledger.client.proposal(identifier=proposal)).statement.proposal.number
        raise TimedOut(f"the proposal was not final within {sending.timeout:g} s", hint="Repeat the command")

    return _with_ledger(sending.directory, sending.node, by, work)


def _with_ledger(directory: Path, node: str, member: str, work: Callable[[Ledger], Awaitable[_T]]) -> _T:
    import trio

    from p2pledger.client.access.connecting import connect

    async def run() -> _T:
        async with connect(directory, member=member, node=node) as ledger:
            return await work(ledger)

    return trio.run(run)


async def _parse_arguments(ledger: Ledger, kind: str, method: str, words: list[str] | None) -> dict[str, Any]:
    from p2pledger.client.api.code.application_results import find_method, signature_of
    from p2pledger.primitives.applications.notation import arguments_from_words

    line = find_method((await ledger.application()).methods, kind, method)
    pairs = [word.partition("=") for word in words or ()]
    try:
        if not all(sign for _, sign, _ in pairs) or len({name for name, _, _ in pairs}) < len(pairs):
            raise ValueError("write each one once, as NAME=VALUE")
        return arguments_from_words(line, {name: value for name, _, value in pairs})
    except ValueError as error:
        raise InvalidInput(f"the arguments do not fit {signature_of(line)}", why=str(error), code="bad_call") from None


async def _print_value(ledger: Ledger, value: object) -> None:
    from p2pledger.primitives.applications.notation import value_text
    from p2pledger.primitives.text.display import escape_invisible

    print(escape_invisible(await ledger._display(lambda names: value_text(value, lambda each: who_text(names, each)))))
