"""Reads executions and the trades of books from the index."""

from __future__ import annotations

from dataclasses import replace
from functools import cache, partial
from typing import Any, Final

from p2pledger.ledger.execution_streams import label_of
from p2pledger.primitives.responses.history import EventsAnswer, Position
from p2pledger.storage.index_reader import IndexReader

_BOOK: Final = 4
"""The position of the book in an execution that is led by its place."""


def stream_page(index: IndexReader, stream: bytes, position: Position, limit: int) -> EventsAnswer:
    """Return the executions after a position, each with the label of its book."""
    newest, blocks = index.height, []
    for block in list(index.executions(stream, position.height, position.skip, limit)):
        entries: Any = block.entries
        position = Position(block.height, block.block, entries[-1][0])
        label = cache(partial(label_of, index.at(block.height)))
        blocks.append(replace(block, entries=tuple([entry + label(entry[_BOOK]) for entry in entries])))
    return EventsAnswer(newest, position, tuple(blocks))
