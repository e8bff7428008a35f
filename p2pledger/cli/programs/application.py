"""p2pledger application: show and upgrade the Python application that the validators run."""

from __future__ import annotations

import re
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Final

import typer

from p2pledger.cli.options import DEFAULT_DIRECTORY, DirectoryOption, JsonOption
from p2pledger.cli.output import command, counted, echo, emit, list_command, listing, print_list
from p2pledger.cli.programs.application_calls import with_ledger
from p2pledger.cli.shared.risks import AcceptedRisks, AcceptRiskOption, confirm
from p2pledger.cli.shared.sending import PlainSending, Sending
from p2pledger.cli.shared.views import CurrentQuery, plain_of, time_text, who_text
from p2pledger.client.risks import Risk
from p2pledger.primitives.errors import InvalidInput

if TYPE_CHECKING:
    from p2pledger.client.api.ledger import Ledger
    from p2pledger.client.api.reading.queries import Queries
    from p2pledger.client.api.views.base import Viewed
    from p2pledger.primitives.applications.code import ApplicationCode
    from p2pledger.primitives.market.changes import Change
    from p2pledger.primitives.notation.values import Names
    from p2pledger.primitives.responses.applications import ApplicationInfo, ApplicationStatus

_VOTE_COMMAND: Final = "p2pledger network proposal vote {} yes --by NAME"
_Code = Annotated[
    str, typer.Argument(metavar="FILE:CLASS", help="A version of the application. FILE may be a package's folder.")
]
_By = Annotated[str, typer.Option("--by", metavar="NAME", help="The member who signs.")]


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
    versions: Annotated[list[str], typer.Argument(metavar="VERSION...", help="One or two, such as 3.15 3.16.")],
    by: _By,
    sending: PlainSending,
) -> None:
    """Propose the versions of Python in which validators may run. The members then vote.

    To move, name the old and the new one, restart the nodes one at a time, and then name only the new one.

    \b
    Example: p2pledger application python 3.15 3.16 --by node-1
    """
    from p2pledger.primitives.market.changes import SetPython

    if len(versions) > 2 or not all(re.fullmatch(r"3\.[0-9]{2}", each) for each in versions):
        raise InvalidInput("give one or two minor versions of Python, such as 3.15", code="usage")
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

    return with_ledger(sending.directory, sending.node, by, work)
