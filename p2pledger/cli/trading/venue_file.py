"""``p2pledger market venue apply`` and ``conformance``: the commands that read a venue file."""

from __future__ import annotations

from collections import defaultdict
from dataclasses import asdict
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Final

import typer

from p2pledger.cli.options import DEFAULT_DIRECTORY, DirectoryOption, JsonOption, NodeOption
from p2pledger.cli.output import ExitCode, command, counted, echo, emit, table
from p2pledger.cli.shared.sending import PlainSending

if TYPE_CHECKING:
    from p2pledger.services.venues.steps import Report

FileArgument = Annotated[Path, typer.Argument(metavar="FILE", help="The venue file (TOML).")]
_MAX_NAMED: Final = 10


@command
def apply(
    file: FileArgument,
    dry_run: Annotated[
        bool, typer.Option("--dry-run", help="Check the file and show its difference from the ledger; send nothing.")
    ] = False,
    venue: Annotated[
        list[str] | None, typer.Option("--venue", metavar="NAME", help="Only this venue; may be repeated.")
    ] = None,
    prune: Annotated[
        bool, typer.Option("--prune", help="Also remove these venues' books, members and securities that it lacks.")
    ] = False,
    *,
    sending: PlainSending,
) -> None:
    """Bring the venues of a file onto the ledger.

    Every entry is checked first, and nothing is sent if one is bad (exit code 2). The command sends the changes that
    local keys can sign, and names the parties that must run it for the other changes. Exit code 1 if the ledger refuses
    a step, or one waits for another party. After a crash, run it again.

    \b
    Examples: p2pledger market venue apply venues.toml --dry-run
              p2pledger market venue apply venues.toml --venue XHBR
    """
    import trio

    from p2pledger.services.venues.apply import apply_venues

    applying = partial(
        apply_venues, venues=venue or (), dry_run=dry_run, prune=prune, node=sending.node, timeout_s=sending.timeout
    )
    report = trio.run(applying, file, sending.directory)
    if sending.as_json:
        summary = {"ok": report.ok, "is_complete": report.is_complete, "waits_for": report.waits_for}
        emit("p2pledger.venue.apply/1", summary | asdict(report))
    elif report.problems:
        _print_problems(report)
    else:
        _print_steps(report)
    if not report.ok:
        raise SystemExit(ExitCode.USAGE if report.problems else ExitCode.FAILED)
    if report.waits_for and not report.is_dry_run:
        raise SystemExit(ExitCode.FAILED)


def _print_problems(report: Report) -> None:
    """Print a file's problems. A bad default affects every venue, but is printed once."""
    alike = defaultdict(list)
    for problem in report.problems:
        alike[problem.key, problem.cause].append(problem)
    for first, *others in alike.values():
        print(f"{first}" + f" (also in {counted(len(others), 'other venue')})" * bool(others), flush=True)
    echo(f"{counted(len(alike), 'problem')}; nothing was sent")


def _print_steps(report: Report) -> None:
    from p2pledger.primitives.text.display import escape_invisible
    from p2pledger.services.venues.steps import Status

    rows = [
        (step.venue, f"{step.kind} {step.subject}", step.change, step.status, step.refusal or ", ".join(step.waits_for))
        for step in report.steps
        if step.status is not Status.PRESENT
    ]
    if rows:
        print(table(("venue", "step", "change", "status", "for"), rows))
    counts = report.counts
    print(", ".join(f"{counts[status]:,} {status}" for status in Status if counts[status]), flush=True)
    if report.is_dry_run:
        echo("dry run: nothing was sent")
    if counts[Status.EXTRA]:
        echo("Extra entries are only on the ledger. --prune removes them.")
    if names := report.waits_for:
        more = f" and {len(names) - _MAX_NAMED:,} more" * (len(names) > _MAX_NAMED)
        echo(escape_invisible(f"NOT COMPLETE: the same command must be run by {', '.join(names[:_MAX_NAMED])}{more}"))


@command
def conformance(
    file: FileArgument,
    venue: Annotated[str, typer.Argument(metavar="VENUE", help="The venue's name or MIC in the file.")],
    password_file: Annotated[
        Path | None, typer.Option("--password-file", metavar="FILE", help="The password of the test's FIX sessions.")
    ] = None,
    book: Annotated[
        str,
        typer.Option("--book", metavar="SYMBOL", help="Also send a real order, to a book that never leaves its call."),
    ] = "",
    gateway: Annotated[
        Path | None, typer.Option("--gateway", metavar="FILE", help="The gateway's file, if it has one of its own.")
    ] = None,
    host: Annotated[str, typer.Option("--host", help="The gateway's host; by default the configured one.")] = "",
    port: Annotated[
        int, typer.Option("--port", min=0, max=65_535, help="The gateway's port; by default the configured one.")
    ] = 0,
    authority: Annotated[
        Path | None,
        typer.Option("--authority", metavar="FILE", help="A certificate to trust; by default the configured one."),
    ] = None,
    certificate: Annotated[
        Path | None, typer.Option("--certificate", metavar="FILE", help="A client certificate with its key (PEM).")
    ] = None,
    directory: DirectoryOption = DEFAULT_DIRECTORY,
    node: NodeOption = "",
    timeout: Annotated[float, typer.Option("--timeout", min=5, max=3_600, help="Seconds for each step.")] = 20.0,
    as_json: JsonOption = False,
) -> None:
    """Test a venue's connection to the ledger and its FIX gateway, and name each step that fails (exit code 1).

    It changes nothing on the ledger unless --book is given. It uses only the FIX sessions whose CompID begins with
    CONFORMANCE, and resets their sequence numbers.

    \b
    Examples: p2pledger market venue conformance venues.toml XHBR
              p2pledger market venue conformance venues.toml XHBR --password-file test.password --book TEST
    """
    import trio

    from p2pledger.engine.storage.files import read_bounded
    from p2pledger.primitives.text.display import escape_invisible
    from p2pledger.services.venues.checklist import Result
    from p2pledger.services.venues.conformance import check_venue
    from p2pledger.services.venues.fix_steps import FixOptions

    password = read_bounded(password_file).decode("latin-1").rstrip("\r\n") if password_file else ""
    fix = FixOptions(gateway, password, host, port, authority, certificate, book)
    checks = trio.run(partial(check_venue, fix=fix, node=node, timeout_s=timeout), file, venue, directory)
    failed = [check.name for check in checks if check.result is Result.FAILED]
    if as_json:
        emit("p2pledger.venue.conformance/1", {"ok": not failed, "failed": failed, "checks": [*map(asdict, checks)]})
    else:
        rows = [(one.name, "FAILED" if one.name in failed else one.result, one.found) for one in checks]
        print(table(("step", "", "found"), rows), flush=True)
        for check in filter(lambda check: check.advice, checks):
            echo(escape_invisible(f"  {check.name}: {check.advice}"))
    if failed:
        raise SystemExit(ExitCode.FAILED)
