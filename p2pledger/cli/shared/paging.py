"""Renders Markdown for a terminal, and shows long texts in a pager."""

from __future__ import annotations

import os
import pydoc
import re
import shutil
import sys
from typing import Any, ClassVar

from rich.console import Console, ConsoleOptions, RenderResult
from rich.markdown import Markdown, TableElement
from rich.table import Table
from rich.theme import Theme


class _FoldedTable(TableElement):
    """A table that wraps long names, which Rich would cut off."""

    def __rich_console__(self, console: Console, options: ConsoleOptions) -> RenderResult:
        for table in super().__rich_console__(console, options):
            for column in table.columns if isinstance(table, Table) else ():
                column.overflow = "fold"
            yield table


class _Page(Markdown):
    elements: ClassVar[dict[str, Any]] = {**Markdown.elements, "table_open": _FoldedTable}


def render(markdown: str) -> str:
    """Format Markdown for this terminal. Code blocks stay as they are, so that they can be pasted."""
    console = Console(theme=Theme({"markdown.code": "bold"}))
    parts = re.split(r"^```.*\n((?s:.*?))^```$", markdown, flags=re.MULTILINE)
    for at in range(0, len(parts), 2):
        with console.capture() as captured:
            console.print(_Page(parts[at], hyperlinks=False))
        parts[at] = captured.get()
    return "\n".join(filter(str.strip, parts))


def show_paged(text: str) -> None:
    """Print a text, through $PAGER or less if it is longer than the screen."""
    pager = os.environ.get("PAGER", "less").strip()
    is_long = text.count("\n") >= shutil.get_terminal_size().lines
    if is_long and sys.stdin.isatty() and os.environ.get("TERM") != "dumb" and shutil.which(pager.partition(" ")[0]):
        pydoc.pipepager(text, f'LESS="-R $LESS" {pager}')
    else:
        print(text.rstrip())
