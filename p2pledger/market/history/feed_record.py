"""A block's history as the node hands it to its index (``engine/server/index_feed.py``), with the state root."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final

from p2pledger import core
from p2pledger.engine.ledger.outcome import Outcome
from p2pledger.market.history.by_account import history_of
from p2pledger.market.history.packed import Packed, packed_of, views_of
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.codec import decode_trusted, encode_trusted
from p2pledger.primitives.responses.history import History

_FORMAT: Final = 1
"""Change it with the record or with the index's format. The index then executes the blocks of older records."""


def encode_record(block: Block, before: core.Version, outcome: Outcome, batches: Sequence[core.Columns]) -> bytes:
    """Return the record of a block that was executed with these batches on the state ``before``."""
    history = history_of(block, before, outcome, batches)
    packed = packed_of(history)
    of_block = history.height, history.id, history.time_ms, history.ids, history.codes, tuple(history.rules.items())
    of_state = history.header, tuple(history.tables), history.retirement
    records = tuple(packed.parts.items()), packed.journal, packed.places
    return encode_trusted((_FORMAT, outcome.state_root, of_block, of_state, records))


def decode_record(data: bytes) -> tuple[History, bytes] | None:
    """Return a block's history and the state root after it; None if the record has another format."""
    values: Any = decode_trusted(data, what="record of the feed")
    if values[0] != _FORMAT:
        return None
    _, root, (height, block, time_ms, ids, codes, rules), (header, tables, retirement), (parts, *events) = values
    views = views_of(Packed(height, dict(parts), *events))
    history = History(
        height, block, time_ms, ids, codes, dict(rules), header=header, tables=tables, retirement=retirement, **views
    )
    return history, root
