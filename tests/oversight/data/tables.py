"""Reads the exported tables of a ``World``."""

from contextlib import closing

from p2pledger.market.index.past import Past
from p2pledger.oversight.data.source import Selection, Source
from p2pledger.oversight.data.tables import TABLES
from tests.market.trading import TODAY, at


def read(days, name, first=0, last=0, directory=None, **filters):
    with closing(Past.beside(directory or days.directory)) as past:
        table, source = TABLES[name], Source(past, Selection(first, last or days.world.height, **filters))
        return [dict(zip((each.name for each in table.columns), row, strict=True)) for row in table.rows(source)]


def pick(rows, names, **equal):
    wanted = (row for row in rows if all(row[name] == value for name, value in equal.items()))
    return [tuple(row[name] for name in names.split()) for row in wanted]


def finish(days, day=TODAY):
    for hour in (10, 14, 16, 23):
        for second in range(2):
            days.block(at(day, hour, 0, second))
    days.index()
