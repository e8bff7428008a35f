"""The command reference, from the help texts."""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import typer

from p2pledger.cli.app import app
from p2pledger.cli.layout import SECTIONS, entries_below
from p2pledger.cli.output import ExitCode
from p2pledger.cli.tree import Group
from p2pledger.primitives.notation.values import OPERATIONS_BY_NAME
from scripts.generate import DOCS
from scripts.generate.markdown import DO_NOT_EDIT, anchor_of, cell, page_text, paragraphs, section_files
from scripts.generate.operations import place_of

OPERATION_COMMANDS = {path: entry for path, entry in entries_below() if entry.operation}

COMMANDS = f"""\
# Commands

{DO_NOT_EDIT}

{{groups}}

## Conventions

Data go to stdout and messages to stderr. `--json` prints one object, whose `schema` field names its format.
`NO_COLOR` and pipes are respected. `--help` shows the same text as these pages. A command that links to
[Operations](operations.md) takes the fields of its operation as options. `--allow-stale` may follow any command.
`p2pledger --install-completion` sets up completion for your shell; `--show-completion` prints the script.

Such a command spells some options more plainly than the fields of its operation:

| field | option | example |
|---|---|---|
| a time, such as `until_ms` | without `-ms` | `--until 365d` |
| a date, such as `trade_day` or `settle_day` | with `date` | `--trade-date`, `--settlement-date` |
| a time of day, such as `opening_minute` | with `time` | `--opening-time 09:00` |
| the `account` or `party` that acts | `--by` | `instruction affirm --by broker-2` |
| a switch, such as `real_time` | alone for on, or with `off` | `--real-time` |
| the switch `on` | nothing, or `--off` | `instruction hold --off` |

A final transaction may not have its whole effect yet, as when only one side has cancelled a trade. The command then
prints `waits for ...`, and has the same phrases in the JSON field `waits_for`. Its exit code is still 0.
A command that leaves out part of its own work, or must be run again, exits with a failure after its output.

Files that can hold business data, such as exports, proofs, messages and drafts, are private: mode 600, in new folders
of mode 700. To share them with a group, write them into a set-group-ID folder (`chmod 2750`).
The umask must let the group read, as 027 does. The library does the same.

An amount such as `'150 units'` counts the asset's smallest units.

Wherever an identifier is expected, a unique prefix will do: 4 hexadecimal digits or more, 8 for a node's key and 12 for
an account. An instruction or contract also has its reference, a proposal its number and a block its height.
Ambiguous text is refused with a list of the candidates. Blocks, retired records and transactions older than the replay
window need a node with an index.
In a closed network a prefix finds only records that you may read; a transaction, and another party's
account or offer, need 16 digits. Digests that you sign, such as `--legs` of `instruction affirm`, need all digits.

Every list takes `--csv`: all pages in UTF-8, with whole identifiers, plain decimal numbers and ISO 8601 dates. Text
that a spreadsheet would execute as a formula gets a leading apostrophe. Totals and notes go to stderr.

## Exit codes

| exit code | meaning |
|---|---|
"""

MEANINGS = {
    "OK": "done",
    "FAILED": "a refusal, a check that failed, or work that is not complete",
    "USAGE": "wrong usage",
    "CONFIGURATION": "bad configuration",
    "UNREACHABLE": "cannot connect",
    "TIMEOUT": "timed out",
    "STALE": "no node is current ([Consistency](../integrating/stale-answers.md))",
    "INTERNAL": "internal error; `P2PLEDGER_DEBUG=1` shows the traceback",
    "INTERRUPTED": "interrupted by Ctrl-C",
}


def commands_of(command: Any, context: Any, path: str) -> Iterator[tuple[str, Any, Any]]:
    """Every visible command below this one, with its whole name. Generated ones are in the reference of operations."""
    if not hasattr(command, "list_commands"):
        yield path, command, context
        return
    if command.invoke_without_command and path != "p2pledger":
        yield path, command, context
    for name in command.visible() if isinstance(command, Group) else command.list_commands(context):
        if f"{path} {name}".removeprefix("p2pledger ") not in OPERATION_COMMANDS:
            below = command.get_command(context, name)
            inner = type(context)(below, info_name=name, parent=context)
            yield from commands_of(below, inner, f"{path} {name}")


def command_part(path: str, command: Any, context: Any) -> Iterator[str]:
    yield f"## {path.removeprefix('p2pledger ')}"
    yield ""
    yield f"`{path} {' '.join(command.collect_usage_pieces(context))}`"
    yield ""
    yield paragraphs(command.help or "")
    yield ""
    records = [parameter.get_help_record(context) for parameter in command.get_params(context)]
    rows = [record for record in records if record and "--help" not in record[0]]
    if rows:
        yield "| option | meaning |"
        yield "|---|---|"
        for name, text in rows:
            # Defaults that follow from the machine or the terminal would differ from one to the next.
            yield f"| `{cell(name)}` | {cell(text)} |"
        yield ""


def command_pages() -> tuple[str, dict[str, str]]:
    """Return the index, and the page of each top-level command."""
    root = typer.main.get_command(app)
    context = root.make_context("p2pledger", [], resilient_parsing=True)
    rows, parts = {}, {}
    for path, command, inner in commands_of(root, context, "p2pledger"):
        name = path.removeprefix("p2pledger ")
        first = re.split(r"(?<=[.!])\s", " ".join((command.help or "").split()), maxsplit=1)[0]
        rows[name] = f"| [{name}](#{anchor_of(name)}) | {cell(first)} |"
        parts.setdefault(name.split()[0], []).extend(command_part(path, command, inner))
    for name, entry in OPERATION_COMMANDS.items():
        rows[name] = f"| [{name}](../{place_of(OPERATIONS_BY_NAME[entry.operation])}) | {entry.summary} |"

    groups, pages = [], {}
    for heading, entries in SECTIONS.items():
        groups += [f"## {heading}", "", "| command | summary |", "|---|---|"]
        for entry in entries:
            groups.append(f"| [{entry.name}](commands/{entry.name}.md) | {entry.summary} |")
            names = sorted((name for name in rows if name.split()[0] == entry.name), key=lambda name: name.split()[:-1])
            table = ["| command | summary |", "|---|---|", *map(rows.get, names), ""] if names[1:] else []
            introduction = f"{entry.summary} See also the [conventions and exit codes](../commands.md#conventions)."
            pages[entry.name] = page_text(f"p2pledger {entry.name}", introduction, [*table, *parts[entry.name]])
        groups.append("")
    codes = [f"| {code} | {MEANINGS[name]} |" for name, code in vars(ExitCode).items() if name.isupper()]
    index = COMMANDS.format(groups="\n".join(groups).rstrip()) + "\n".join([*codes, ""])
    return index, pages


def files() -> dict[Path, str | None]:
    return section_files(DOCS / "reference/commands.md", *command_pages())
