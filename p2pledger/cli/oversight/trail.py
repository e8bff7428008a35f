"""p2pledger audit trail and audit verify: the history of an instrument, party or instruction, with proofs."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from decimal import Decimal
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any, Final

import typer

from p2pledger.cli.options import (
    DEFAULT_DIRECTORY,
    AcceptBlockOption,
    CsvOption,
    DirectoryOption,
    GenesisHashOption,
    JsonOption,
)
from p2pledger.cli.output import command, counted, echo, emit, one_format, print_csv
from p2pledger.cli.shared.report_options import FromOption, Report, Source, ToOption, print_lines
from p2pledger.engine import system
from p2pledger.primitives.errors import InvalidInput, PeerFault
from p2pledger.primitives.text.dates import time_text
from p2pledger.primitives.text.display import escape_invisible

if TYPE_CHECKING:
    from p2pledger.oversight.reports.trail.contracts import Execution
    from p2pledger.oversight.reports.trail.proof import ProvedTrail
    from p2pledger.oversight.reports.trail.steps import Authority, Step


_COLUMNS: Final = ("height", "time", "line", "what", "of", "field", "before", "after", "authority", "refusal")
_DUE: Final = "the ledger did what was due, by its own rules"
_PROVED: Final = "each block is final, each value stood in the ledger, and each transaction was signed and ended so"
_NOT_PROVED: Final = "that no record or transaction is left out altogether, and what caused which change inside a block"


@command
def trail(
    what: Annotated[
        str, typer.Argument(help="An ISIN, a party, or the reference or id of an instruction or contract.")
    ],
    kind: Annotated[
        str, typer.Option("--kind", help="The kind of subject: instrument, party, instruction or contract.")
    ] = "",
    proof: Annotated[Path | None, typer.Option("--proof", help="Also write a file that proves the trail.")] = None,
    first: FromOption = "",
    last: ToOption = "",
    *,
    report: Report,
) -> None:
    """Show who did what, by which authority, with the values before and after.

    A contract's trail shows each execution with its inputs. The command reads the files of a node with an index.

    \b
    Examples: p2pledger audit trail CND100000017 --proof bond.trail
              p2pledger audit trail broker-1 --from 2026-03-02 --csv
    """
    from p2pledger.oversight.reports.trail import replay
    from p2pledger.oversight.reports.trail.proof import proved_steps
    from p2pledger.oversight.reports.trail.subject import find_subject

    form = report.form
    with report.opened(first, last) as source:
        if proof is None:
            subject = find_subject(source.read, what, kind, source.past)
            about = {"kind": subject.kind, "subject": subject.name, "after_height": source.after, **source.about}
            _print(form, "audit.trail", about, replay.trail(source.past, source.read, subject, source.after))
            return
        found = _write(source, what, kind, proof)
        times = {"time": time_text(source.past.index.time_at(found.height) or 0)}
        with proof.open("rb") as file:
            _print(form, "audit.trail", {**source.about, **times, **_about(proof, found)}, proved_steps(file))
        _print_summary(proof, found, "give it to whoever checks the file")


def _write(source: Source, what: str, kind: str, path: Path) -> ProvedTrail:
    """Write the proof file atomically, after verifying it as its receiver would."""
    from p2pledger.engine.storage.files import open_output, sync_directory
    from p2pledger.oversight.reports.period import reading_at
    from p2pledger.oversight.reports.trail.proof import (
        check_trail,
        provable_height,
        proved_period,
        records_of,
        write_records,
    )
    from p2pledger.oversight.reports.trail.subject import find_subject

    if not path.parent.is_dir() or (path.exists() and not path.is_file()):
        raise InvalidInput(f"{path} cannot be written", hint="Name a file in a folder that exists", code="no_file")
    past = source.past
    height = min(source.read.block.height, provable_height(past))
    if any(past.index.receipts(above)[0] for above in range(height + 1, source.read.block.height + 1)):
        echo(f"the transactions above height {height} are left out: no later block certifies them yet")
    read = reading_at(past, height, source.read.scope)
    subject, partial = find_subject(read, what, kind, past), path.with_name(f"{path.name}.partial")
    if subject.last_height:
        echo(f"the proof ends at height {subject.last_height}, before its retirement: see 'p2pledger proof record'")
    read, after = proved_period(past, read, subject, source.after)
    try:
        with open_output(partial) as file:
            write_records(file, records_of(past, read, subject, after))
            file.flush()
            system.sync_file(file.fileno())
            found = check_trail(file, past.genesis.hash)
        partial.replace(path)
    finally:
        partial.unlink(missing_ok=True)
    sync_directory(path.parent)
    return found


@command
def verify(
    path: Annotated[Path, typer.Argument(metavar="FILE", help="A file from 'audit trail --proof'.")],
    genesis: GenesisHashOption = "",
    directory: DirectoryOption = DEFAULT_DIRECTORY,
    as_json: JsonOption = False,
    as_csv: CsvOption = False,
    accept_block: AcceptBlockOption = None,
) -> None:
    """Verify the proof of a trail offline, and print the trail. Exit code 1 if the proof is invalid.

    \b
    Example: p2pledger audit verify bond.trail --genesis HASH
    """
    from p2pledger.cli.proofs.verify import known_genesis
    from p2pledger.oversight.reports.trail.proof import check_trail, proved_steps

    form, known = one_format(as_json, as_csv), known_genesis(genesis, directory, accept_block)
    if not path.is_file():
        raise InvalidInput(f"{path} is not a file", hint="'p2pledger audit trail --proof' writes one", code="no_file")
    with path.open("rb") as file:
        try:
            found = check_trail(file, known)
        except PeerFault as fault:
            if as_json:
                values = {"file": str(path), "ok": False, "reason": fault.code, "sentence": str(fault)}
                emit("p2pledger.audit.verify/1", values)
            echo(escape_invisible(f"{path} proves nothing ({fault.code}): {fault}"))
            raise SystemExit(1) from None
        about = {"ok": True, "genesis_known": True, **_about(path, found)}
        _print(form, "audit.verify", about, proved_steps(file))
    _print_summary(path, found, "as known here")


def _about(path: Path, found: ProvedTrail) -> dict[str, Any]:
    return {
        "kind": found.subject.kind,
        "subject": found.subject.name,
        "after_height": found.after,
        "height": found.height,
        "file": str(path),
        "sha256": found.digest.hex(),
        "genesis_hash": found.finality.genesis_hash.hex(),
        "signers": found.finality.signers,
        "proved": _PROVED,
        "not_proved": _NOT_PROVED,
    }


def _print_summary(path: Path, found: ProvedTrail, of_genesis: str) -> None:
    subject, heights = found.subject, f"after height {found.after} up to height {found.height}"
    echo(escape_invisible(f"{path}: {counted(found.steps, 'step')} of {subject.kind} {subject.name}, {heights}"))
    echo(f"  proved:     {_PROVED}\n  not proved: {_NOT_PROVED}")
    echo(escape_invisible(f"  signed by:  {', '.join(found.finality.signers)}"))
    echo(f"  genesis:    {found.finality.genesis_hash.hex()} ({of_genesis})\n  SHA-256:    {found.digest.hex()}")


def _print(form: str, schema: str, about: Mapping[str, Any], steps: Iterable[Step]) -> None:
    from p2pledger.oversight.reports.trail.steps import Step

    if form == "json":
        print_lines(form, schema, about, Step, steps)
    elif form == "csv":
        print_csv(
            _COLUMNS, ((Decimal(each.height), time_text(each.time_ms), *row) for each in steps for row in _rows(each))
        )
    else:
        print(escape_invisible(f"{about['kind']} {about['subject']}"))
        for step in steps:
            print("", *map(escape_invisible, _lines(step)), sep="\n")


def _authority_text(authority: Authority) -> str:
    roles = f" ({', '.join(authority.roles)})" if authority.roles else ""
    keys = ", ".join(key.hex()[:8] for key in authority.keys) or "none"
    weight = f"weight {authority.weight} of {authority.threshold} needed"
    if authority.draft:
        return f"{authority.who}{roles}: by its signature on draft {authority.draft.hex()}"
    keys += f" on approval request {authority.approval.hex()}" if authority.approval else ""
    short = ", NOT ENOUGH" if authority.weight < authority.threshold else ""
    return f"{authority.who}{roles}: keys {keys}, {weight} by policy version {authority.policy_version}{short}"


def _lines(step: Step) -> Iterator[str]:
    yield f"height {step.height}  {time_text(step.time_ms)}"
    if step.has_scheduled_tasks:
        yield f"  {_DUE}"
    for action in step.actions:
        yield f"  transaction {action.transaction.hex()}"
        yield from (f"    {operation}" for operation in action.operations)
        yield from (f"    signed for {_authority_text(each)}" for each in action.authorities)
        if action.refusal:
            yield f"    REFUSED: {action.refusal}"
    for execution in step.executions:
        yield "  execution"
        yield from (f"    {name}: {value}" for name, value in _execution_fields(execution))
    for change in step.changes:
        yield f"  {change.record} {change.of}"
        if not any(each.before for each in change.fields):
            yield "    new: " + ", ".join(f"{each.field} {each.after}" for each in change.fields)
            continue
        yield from (f"    {each.field}: {each.before or 'none'} -> {each.after or 'none'}" for each in change.fields)


def _execution_fields(execution: Execution) -> Iterator[tuple[str, str]]:
    yield "terms", execution.terms_hash.hex()
    yield "state before", execution.state_before
    for each in execution.observed:
        yield "observed", f"{each.name} of {each.day} is {each.value}, published by {each.publisher}"
    for event in execution.events:
        yield "event", f"{event.type} at {event.time}, payoff {event.payoff} {event.currency}".strip()
    yield "state after", execution.state_after


def _value(text: str) -> str | Decimal:
    return Decimal(text) if re.fullmatch(r"(0|[1-9][0-9]{0,19})(\.[0-9]+)?", text) else text


def _rows(step: Step) -> Iterator[tuple[str | Decimal, ...]]:
    if step.has_scheduled_tasks:
        yield "due", "", "", "", "", "", _DUE, ""
    for action in step.actions:
        signed = "; ".join(map(_authority_text, action.authorities))
        for operation in action.operations:
            yield "operation", operation, action.transaction.hex(), "", "", "", signed, action.refusal
    for number, execution in enumerate(step.executions, 1):
        for name, value in _execution_fields(execution):
            yield "execution", "contract", str(number), name, "", value, "", ""
    for change in step.changes:
        for each in change.fields:
            yield "change", change.record, change.of, each.field, _value(each.before), _value(each.after), "", ""
