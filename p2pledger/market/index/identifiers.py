"""Completes prefixes of identifiers that are not in the state: retired records, past transactions and blocks."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import replace

from p2pledger.engine.storage.final_blocks import FinalBlockReader
from p2pledger.market.history import marks
from p2pledger.market.index.executions import ended_orders
from p2pledger.market.index.reader import IndexReader
from p2pledger.market.index.retired import retired_at, retirement_of
from p2pledger.market.overview.identifiers import KINDS, line_of, may_find_transactions, whole_bytes
from p2pledger.market.reading.access import NoView, Reading
from p2pledger.primitives.responses.identifiers import MAX_MATCHES, IdentifierLine


def past_identifiers(
    index: IndexReader, finals: FinalBlockReader, read_at: Callable[[int], Reading], name: str, digits: str, height: int
) -> Iterator[IdentifierLine]:
    """Yield the identifiers of kind ``name`` that begin with ``digits``, from the history up to a height.

    Retired instructions are not covered: they have their own view.
    """
    start = whole_bytes(digits)
    if name == "block":
        bounds = (bytes.fromhex(digits.ljust(64, fill)) for fill in "0f")
        for at, block in finals.blocks_in_id_range(*bounds, limit=MAX_MATCHES):
            yield IdentifierLine(block, name, f"height {at}", at)
    elif name == "transaction":
        for found, at in index.transactions_beginning(start) if may_find_transactions(read_at(height), digits) else ():
            if at <= height and found.hex().startswith(digits):
                yield IdentifierLine(found, name, f"height {at}")
    elif name == "trading_order":
        ended = set[bytes]()
        for found, at, row in ended_orders(index, start, height):
            if found.hex().startswith(digits) and found not in ended:
                ended.add(found)
                if line := line_of(read_at(at), name, found, row, digits):
                    yield replace(line, detail=f"{line.detail}, {row.status.name.lower()}")
    elif name in KINDS:
        kind = KINDS[name]
        table, seen = kind.row.table, set[bytes]()
        heights = {at for _, at, number in index.marks(start[:8]) if at <= height and number == marks.IN_TABLE + table}
        for place in (place for at in sorted(heights, reverse=True) for place in retired_at(index, at)):
            found = place[1][len(kind.prefix) :][:32]
            is_match = place[0] == table and place[1].startswith(kind.prefix) and found.hex().startswith(digits)
            if is_match and found not in seen and (retired := retirement_of(index, place, height)):
                seen.add(found)
                read = read_at(retired[0] - 1)
                if line := line_of(read, name, found, read.books.row(kind.row, place[1]), digits):
                    yield replace(line, detail=f"{line.detail}, retired".removeprefix(", "))
    else:
        raise NoView("bad_arguments", f"there is no kind of record called {name!r}")
