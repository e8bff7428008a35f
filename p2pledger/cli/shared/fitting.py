"""Tables and sentences that fit the terminal. In a pipe or a file, each row and each sentence stays on one line."""

from __future__ import annotations

import io
import shutil
import sys
import textwrap
from collections.abc import Iterable, Sequence
from typing import Final, NamedTuple

from p2pledger.cli import output

_MIN_TEXT_WIDTH: Final = 12
_GAP: Final = 2


class _Column(NamedTuple):
    title: str
    cells: Sequence[str]
    is_number: bool

    @property
    def min_width(self) -> int:
        """Titles and texts wrap; numbers do not."""
        widest = max(map(output.text_width, self.cells), default=0)
        words = map(output.text_width, self.title.split())
        return max(1, widest if self.is_number else min(widest, _MIN_TEXT_WIDTH), *words)


def terminal_width() -> int:
    return shutil.get_terminal_size().columns if sys.stdout.isatty() else sys.maxsize


def wrap(text: str, width: int | None = None) -> str:
    """Break the lines that are longer than ``width``, by default the terminal's, between their words."""
    wrapper = textwrap.TextWrapper(width or terminal_width(), break_long_words=False, break_on_hyphens=False)
    return "\n".join(map(wrapper.fill, text.split("\n")))


def table(
    titles: Sequence[str], rows: Iterable[Sequence[object]], right: Sequence[str] = (), width: int | None = None
) -> str:
    """Format a table as ``output.table`` does. If it is too wide, wrap its texts, or transpose it, or else split it."""
    cells, width = [[output.in_one_line(str(cell)) for cell in row] for row in rows], width or terminal_width()
    plain = output.table(titles, cells, right)
    if max(map(output.text_width, plain.split("\n"))) <= width:
        return plain
    columns = [_Column(title, [row[at] for row in cells], title in right) for at, title in enumerate(titles)]
    if _min_width(columns) <= width:
        return _format(columns, width)
    names = [title.replace("\n", " ") for title in titles]
    transposed = output.table([""] * (1 + len(cells)), zip(names, *cells, strict=True))[1:]
    if max(map(output.text_width, transposed.split("\n"))) <= width:
        return transposed
    # Each part repeats the columns that identify a row.
    count = next((count for count in (1, 2) if len({tuple(row[:count]) for row in cells}) == len(cells)), 0)
    keys = columns[:count] or [_Column("row", [str(at + 1) for at in range(len(cells))], True)]
    parts = [[*keys, *columns[count : count + 1]]]
    for column in columns[count + 1 :]:
        if _min_width([*parts[-1], column]) > width:
            parts.append([*keys])
        parts[-1].append(column)
    return "\n\n".join(_format(part, width) for part in parts)


def _min_width(columns: Sequence[_Column]) -> int:
    return sum(column.min_width + _GAP for column in columns) - _GAP


def _format(columns: Sequence[_Column], width: int) -> str:
    from rich.console import Console
    from rich.table import Table
    from rich.text import Text  # Unlike a string, it is never read as markup.

    grid = Table(box=None, pad_edge=False, padding=(0, _GAP, 0, 0))
    for column in columns:
        if column.is_number:
            grid.add_column(Text(column.title), justify="right", width=column.min_width)
        else:
            grid.add_column(Text(column.title), overflow="fold")
    for row in zip(*(column.cells for column in columns), strict=True):
        grid.add_row(*map(Text, row))
    console = Console(file=io.StringIO(), width=max(width, _min_width(columns)), height=1, color_system=None)
    lines = console.render_lines(grid, pad=False)
    return "\n".join("".join(part.text for part in line).rstrip() for line in lines)
