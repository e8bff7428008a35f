"""p2pledger report pfmi: a disclosure against the Principles for Financial Market Infrastructures."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

from p2pledger.cli.options import Common
from p2pledger.cli.output import command, echo, emit
from p2pledger.cli.shared.report_options import opened
from p2pledger.cli.shared.views import AtOption


@command
def pfmi(
    out: Annotated[
        Path | None, typer.Option("--out", metavar="FILE", help="The page to write; pfmi.html unless --json is given.")
    ] = None,
    operator: Annotated[
        Path | None, typer.Option("--operator", metavar="FILE", help="The operator's own statements, in TOML.")
    ] = None,
    only_template: Annotated[bool, typer.Option("--template", help="Print an empty file for --operator.")] = False,
    at: AtOption = "",
    since: Annotated[
        str, typer.Option("--since", metavar="HEIGHT|TIME", help="List the changes since this earlier disclosure.")
    ] = "",
    *,
    common: Common,
) -> None:
    """Write a disclosure against the Principles for Financial Market Infrastructures.

    Each statement names its evidence in the ledger's configuration. Facts that a ledger cannot know are left to the
    operator, and there is no rating. In a closed network it has only public facts.

    \b
    Example: p2pledger report pfmi --operator operator.toml --since 2026-03-02 --out pfmi.html
    """
    from p2pledger.client.access.directory import clocks_ahead_ms
    from p2pledger.engine.storage.files import write_output
    from p2pledger.oversight.pfmi.disclosure import disclosure_of
    from p2pledger.oversight.pfmi.operator_file import QUESTIONS, read_answers, template
    from p2pledger.oversight.pfmi.page import page_of
    from p2pledger.oversight.reports.period import height_of
    from p2pledger.primitives.text.display import to_json_value

    if only_template:
        if common.as_json:
            emit("p2pledger.report.pfmi.template/1", {"questions": dict(QUESTIONS)})
        else:
            print(template(), end="")
        return
    answers = read_answers(operator) if operator else {}
    with opened(common.directory, common.node, "", "", at) as source:
        height = height_of(source.past, at, clocks_ahead_ms(common.directory)) if at else source.read.block.height
        disclosure = disclosure_of(source.past, height, since, answers)
    if out or not common.as_json:
        out = out or Path("pfmi.html")
        write_output(out, page_of(disclosure).encode())
        applying = [each for each in disclosure.principles if each.applies]
        unstated = sum(not each.operator_statement for each in applying)
        echo(f"wrote {out}: {len(applying)} principles apply, and {unstated} await the operator's statement")
    if common.as_json:
        emit("p2pledger.report.pfmi/1", to_json_value(disclosure))
