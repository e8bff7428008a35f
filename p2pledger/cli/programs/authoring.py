"""p2pledger program new and verify."""

from __future__ import annotations

import re
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from p2pledger.cli.output import command, echo, emit, table
from p2pledger.cli.programs.shared import ProgramArgument
from p2pledger.cli.shared.views import Query, state_of
from p2pledger.primitives.errors import InvalidInput

if TYPE_CHECKING:
    from p2pledger.client.api.program_results import Verification
    from p2pledger.client.api.reading.queries import Queries
    from p2pledger.client.api.views.base import Viewed
    from p2pledger.primitives.notation.values import Names


@command
def new(
    name: Annotated[str, typer.Argument(metavar="NAME", help="It writes NAME.vy and test_NAME.py. May be a path.")],
    template: Annotated[
        str,
        typer.Option(
            "--template",
            metavar="TEMPLATE",
            help="escrow, autocallable, revenue_share or blank; by default the one called NAME, or blank.",
        ),
    ] = "",
) -> None:
    """Write a program from a template, with tests that pytest runs on a local cluster.

    \b
    Example: p2pledger program new note --template autocallable
    """
    from p2pledger.client.programs import compiler
    from p2pledger.engine.storage.files import write_new_outputs

    folder, stem = Path(name).parent, Path(name).name.removesuffix(".vy")
    if not re.fullmatch(r"\w[\w-]{0,63}", stem, re.ASCII):
        raise InvalidInput(
            f"{stem!r} is not a valid name for a program", hint="Use letters, digits, _ and -", code="usage"
        )
    chosen = compiler.template(template or (stem if stem in compiler.TEMPLATES else "blank"))
    tests = (compiler.TEMPLATE_FOLDER / f"{chosen.name}.test").read_bytes()
    tests = tests.replace(f'"{chosen.name}.vy"'.encode(), f'"{stem}.vy"'.encode())
    files = {folder / f"{stem}.vy": chosen.source, folder / f"test_{stem.replace('-', '_')}.py": tests}
    for path in filter(Path.exists, files):
        raise InvalidInput(f"{path} exists already", hint="Choose another name", code="usage")
    folder.mkdir(parents=True, exist_ok=True)
    write_new_outputs(files)
    for path in files:
        print(path)
    echo(f"next: pytest {path}")


@command
def verify(
    program: ProgramArgument,
    file: Annotated[
        Path | None,
        typer.Argument(metavar="[FILE]", help="A source; by default the published one.", show_default=False),
    ] = None,
    *,
    query: Query,
) -> None:
    """Compile a program's source, and compare it with the deployed code and the published ABI.

    It prints the constructor's arguments, and warns of a template with a known fault. Exit code 1 if anything differs.
    """
    from p2pledger.client.api.code.program_calls import verify_source
    from p2pledger.client.api.code.program_files import resolve_program
    from p2pledger.client.programs.values import to_json_value, value_text
    from p2pledger.primitives.responses.programs import ProgramLine

    async def fetch(client: Queries, names: Names) -> tuple[Verification, Viewed[ProgramLine]]:
        line = await client.view(ProgramLine, "program", (await resolve_program(client, names, program)).program)
        return await verify_source(client, names, line.statement, file or ""), line

    (found, viewed), _ = query.read(fetch)
    if query.as_json:
        values = {"ok": found.ok, "differences": found.differences, "arguments": to_json_value(found.arguments)}
        emit("p2pledger.program_verification/1", {**state_of(viewed), **values, "warnings": found.warnings})
    else:
        print("\n".join(f"DIFFERS: {each}" for each in found.differences) or "verified: the program is this source")
        for warning in found.warnings:
            print(f"WARNING: {warning}")
        if found.arguments:
            print(table(("argument", "value"), [(name, value_text(each)) for name, each in found.arguments.items()]))
    if not found.ok:
        raise SystemExit(1)
