"""Tables and sentences that fit the terminal. In a pipe or a file, each row and each sentence stays on one line."""

from __future__ import annotations

import shutil
import sys
import textwrap
from collections.abc import Iterable, Sequence
from itertools import zip_longest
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
        widest = max(map(len, self.cells), default=0)
        return max(1, widest if self.is_number else min(widest, _MIN_TEXT_WIDTH), *map(len, self.title.split()))


def terminal_width() -> int:
    return shutil.get_terminal_size().columns if sys.stdout.isatty() else sys.maxsize


def wrap(text: str, width: int | None = None) -> str:
    """Break the lines that are longer than ``width``, by default the terminal's, between their words."""
    wrapper = textwrap.TextWrapper(width or terminal_width(), break_long_words=False, break_on_hyphens=False)
    return "\n".join(map(wrapper.fill, text.split("\n")))


def listing(lines: Iterable[output.Line], *columns: output.Column[output.Line]) -> str:
    return output.listing(lines, *columns, format_table=table)


def table(
    titles: Sequence[str], rows: Iterable[Sequence[object]], right: Sequence[str] = (), width: int | None = None
) -> str:
    """Format a table as ``output.table`` does. If it is too wide, wrap its texts, or transpose it, or else split it."""
    cells, width = [list(map(str, row)) for row in rows], width or terminal_width()
    plain = output.table(titles, cells, right)
    if max(map(len, plain.split("\n"))) <= width:
        return plain
    columns = [_Column(title, [row[at] for row in cells], title in right) for at, title in enumerate(titles)]
    if _min_width(columns) <= width:
        return _format(columns, width)
    names = [title.replace("\n", " ") for title in titles]
    transposed = output.table([""] * (1 + len(cells)), zip(names, *cells, strict=True))[1:]
    if max(map(len, transposed.split("\n"))) <= width:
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
    widths = [max(1, *map(len, (*column.title.split("\n"), *column.cells))) for column in columns]
    for _ in range(sum(widths) + _GAP * (len(widths) - 1) - max(width, _min_width(columns))):
        # The titles of numbers give way first, and then the widest text.
        loose = (at for at, column in enumerate(columns) if widths[at] > column.min_width)
        widths[max(loose, key=lambda at: (columns[at].is_number, widths[at]))] -= 1
    titles = [textwrap.fill(column.title, room) for column, room in zip(columns, widths, strict=True)]
    rows = zip(*(column.cells for column in columns), strict=True)
    lines = [line for row in rows for line in zip_longest(*map(textwrap.wrap, row, widths), fillvalue="")]
    return output.table(titles, lines, [title for title, each in zip(titles, columns, strict=True) if each.is_number])
