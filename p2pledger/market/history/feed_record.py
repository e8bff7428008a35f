"""A block's history as the node hands it to its index (``engine/server/feed/index_feed.py``), with the state root.

    format (1 byte), size of the description (4), description, packed records of each space, journal, search keys

The description has the block's other fields and the sizes of the parts. The parts are large, so they are only joined.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import accumulate, pairwise
from struct import Struct
from typing import Any, Final

from p2pledger import core
from p2pledger.engine.ledger.outcome import Outcome
from p2pledger.market.history.by_account import history_of
from p2pledger.market.history.packed import Packed, packed_of, views_of
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.codec import decode_trusted, encode_trusted
from p2pledger.primitives.responses.history import History

_HEADER: Final = Struct(">BI")
_FORMAT: Final = 2
"""Change it with the record or with the index's format. The index then executes the blocks of older records."""
_WITHOUT_SUBJECTS: Final = 1
"""The format of release 0.7.0, which differs only by ``Packed.has_subjects``."""


def encode_record(block: Block, before: core.Version, outcome: Outcome, batches: Sequence[core.Columns]) -> bytes:
    """Return the record of a block that was executed with these batches on the state ``before``."""
    history = history_of(block, before, outcome, batches)
    packed = packed_of(history)
    of_block = history.height, history.id, history.time_ms, history.ids, history.codes, tuple(history.rules.items())
    of_state = history.header, tuple(history.tables), history.retirement
    parts = *packed.parts.values(), packed.journal, packed.places
    description = encode_trusted((outcome.state_root, of_block, of_state, tuple(packed.parts), tuple(map(len, parts))))
    return b"".join([_HEADER.pack(_FORMAT, len(description)), description, *parts])


def decode_record(data: bytes) -> tuple[History, bytes] | None:
    """Return a block's history and the state root after it; None if the record has another format."""
    if data[0] not in (_FORMAT, _WITHOUT_SUBJECTS):
        return None
    first = _HEADER.size + _HEADER.unpack_from(data)[1]
    description: Any = decode_trusted(data[_HEADER.size : first], what="record of the feed")
    root, (height, block, time_ms, ids, codes, rules), (header, tables, retirement), spaces, sizes = description
    *parts, journal, places = [data[start:end] for start, end in pairwise(accumulate(sizes, initial=first))]
    views = views_of(Packed(height, dict(zip(spaces, parts, strict=True)), journal, places, data[0] == _FORMAT))
    history = History(
        height, block, time_ms, ids, codes, dict(rules), header=header, tables=tables, retirement=retirement, **views
    )
    return history, root
