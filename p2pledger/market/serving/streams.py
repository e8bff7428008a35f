"""The streams that a node serves from its newest final blocks (``engine/node/recent_streams.py``)."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import cache, partial
from typing import Any

from p2pledger import core
from p2pledger.engine.application import NoAnswer, StreamEntry
from p2pledger.engine.ledger.outcome import Outcome
from p2pledger.engine.ledger.tables import Table
from p2pledger.market.features.exchange.executions import executions_of
from p2pledger.market.history.execution_streams import ACCOUNT_STREAMS, account_stream, label_of, streams_of
from p2pledger.market.history.in_core import events_in_core
from p2pledger.market.history.packed import views_of
from p2pledger.market.history.report import reported_items
from p2pledger.market.reading.readers import Reader
from p2pledger.primitives.chain.blocks import Header

_BOOK = 3
"""The position of the book in an ``ExecutionEntry``."""


def stream_named(name: str, account: bytes, reader: Reader) -> bytes:
    if name != "executions":
        raise NoAnswer("unknown_stream", f"there is no stream {name!r}; a node serves only 'executions'")
    reader.require("the executions of", [account])
    return account_stream(account)


def streams(
    header: Header, before: core.Version, outcome: Outcome, batches: Sequence[core.Columns]
) -> dict[bytes, list[StreamEntry]]:
    """Return each account's executions in a block, with the labels of their books, as an index sends them."""
    after = outcome.version
    if after.table_root(Table.ORDER_BOOKS) == before.table_root(Table.ORDER_BOOKS):
        return {}
    label = cache(partial(label_of, after))
    found: Mapping[bytes, Sequence[Any]]
    if (rest := events_in_core(header, before, outcome, (), {})) is not None:  # Plain transfers make no executions.
        found = views_of(rest.journal.packed(header.height, {}, b""))["executions"]
    else:
        found = streams_of(after, executions_of(before, after, header.time_ms, reported_items(outcome, batches)))
    return {
        stream: [(*entry, *label(entry[_BOOK])) for entry in entries]
        for stream, entries in found.items()
        if stream.startswith(ACCOUNT_STREAMS)
    }
