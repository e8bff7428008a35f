"""The generated tables in hand-written pages.

A table stands between `<!-- table NAME -->` and `<!-- end of table -->`; `TABLES` and `DESCRIBED` give its source.
"""

from __future__ import annotations

import ast
import inspect
import json
import re
import textwrap
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

from p2pledger.client.access import directory, institution
from p2pledger.engine.directory import config
from p2pledger.engine.ledger.tables import Table
from p2pledger.engine.rpc import health
from p2pledger.market.features.settlement.views.reasons import MEANINGS as MEANINGS_OF_CODES
from p2pledger.market.overview.views import AUDIENCES
from p2pledger.market.reading import readers
from p2pledger.primitives.chain.parameters import Parameters
from scripts.generate import DOCS
from scripts.generate.markdown import anchor_of, cell
from scripts.generate.protocol_tables import DESCRIBED, GENERATED


def format_default(name: str, source: str) -> str:
    """Return a field's default as a JSON file spells it."""
    if source == "None":
        return "left out"
    return f"`{json.dumps({} if name == 'peers' else ast.literal_eval(source))}`"


def fields_table(kind: type) -> Iterator[str]:
    """The fields of a dataclass, with the sentence that stands below each in its source."""
    (body,) = (
        node for node in ast.parse(textwrap.dedent(inspect.getsource(kind))).body if isinstance(node, ast.ClassDef)
    )
    yield "| name | default | |"
    yield "|---|---|---|"
    for node, below in zip(body.body, [*body.body[1:], None], strict=True):
        # The directory is where config.json lies, and not in it.
        if isinstance(node, ast.AnnAssign) and isinstance(node.target, ast.Name) and node.target.id != "directory":
            said = below.value.value if isinstance(below, ast.Expr) and isinstance(below.value, ast.Constant) else ""
            default = "" if node.value is None else format_default(node.target.id, ast.unparse(node.value))
            yield f"| `{node.target.id}` | {default} | {cell(str(said)).replace('``', '`')} |"


def files_table(module: Any) -> Iterator[str]:
    """What the docstring of a module says of the files in a directory."""
    yield "| file | |"
    yield "|---|---|"
    for line in inspect.cleandoc(module.__doc__ or "").splitlines():
        if found := re.fullmatch(r" *(\S.*?) {2,}(\S.*)", line):
            yield f"| `{found[1]}` | {cell(found[2])} |"


def codes_table() -> Iterator[str]:
    yield "| code | meaning |"
    yield "|---|---|"
    for code, text in MEANINGS_OF_CODES.items():
        yield f"| {code} | {text} |"


def readers_table() -> list[str]:
    """Who may read each query, view and table in a closed network."""

    def listed(told: Mapping[Any, Any], tells: readers.Visibility) -> str:
        names = [item.name if isinstance(item, Table) else item for item, what in told.items() if what is tells]
        return ", ".join(f"`{name}`" for name in names)

    keyed = ", ".join(
        f"`{Table(table).name}`" for table, what in readers.TABLES.items() if isinstance(what, readers.Keyed)
    )
    lines = ["| disclosed | queries | views | tables |", "|---|---|---|---|"]
    for tells in readers.Visibility:
        tables = keyed if tells is readers.Visibility.OWN else listed(readers.TABLES, tells)
        lines.append(f"| {tells.value} | {listed(readers.QUERIES, tells)} | {listed(AUDIENCES, tells)} | {tables} |")
    return lines


def decisions_table() -> Iterator[str]:
    """The index of the decisions, from the headings of their page."""
    yield "| area | decisions |"
    yield "|---|---|"
    for area in (DOCS / "internals/decisions.md").read_text(encoding="utf-8").split("\n## ")[1:]:
        titles = re.findall(r"^### (.*)$", area, flags=re.MULTILINE)
        assert titles, "a decision has a heading of the third level, below that of its area"
        yield f"| {area.splitlines()[0]} | {', '.join(f'[{title}](#{anchor_of(title)})' for title in titles)} |"


TABLES = {
    "cluster-files": lambda: files_table(directory),
    "node-files": lambda: files_table(config),
    "institution-files": lambda: files_table(institution),
    "node-states": lambda: ["| state | |", *list(files_table(health))[1:]],
    "settings": lambda: fields_table(config.ServerConfig),
    "parameters": lambda: fields_table(Parameters),
    "status-codes": codes_table,
    "readers": readers_table,
    "decisions": decisions_table,
    **GENERATED,
}
PAGES_WITH_TABLES = sorted(
    page.relative_to(DOCS).as_posix() for page in DOCS.rglob("*.md") if "\n<!-- table " in page.read_text("utf-8")
)


def fill_tables(page: str) -> str:
    held = (DOCS / page).read_text(encoding="utf-8")

    def regenerated(found: re.Match[str]) -> str:
        start, name, rows, end = found.groups()
        return "\n".join([start, *(DESCRIBED[name](rows) if name in DESCRIBED else TABLES[name]()), end])

    pattern = r"(<!-- table (\S+) -->)\n(.*?)(<!-- end of table -->)"
    text, count = re.subn(pattern, regenerated, held, flags=re.DOTALL)
    assert count == held.count("<!-- table "), f"{page} has a table without an end"
    return text


def files() -> dict[Path, str]:
    return {DOCS / page: fill_tables(page) for page in PAGES_WITH_TABLES}
