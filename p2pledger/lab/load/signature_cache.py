"""Keeps signed trades in a folder, so that later runs of the same load need not sign them again.

Each file has one group of trades. Its name is a hash of everything that their signed bytes depend on, so a run with
another network or workload finds nothing.
"""

from __future__ import annotations

import marshal
from collections.abc import Iterator
from hashlib import sha256
from itertools import islice
from pathlib import Path
from typing import Final

from p2pledger.client.access.consortium import Consortium
from p2pledger.lab.load.orders import Order, OrderDesk
from p2pledger.lab.load.trades import Trade, trade_values

_GROUP_TRADES: Final = 500
_MAX_FILES: Final = 8_000
"""The limit of the folder, about two gigabytes."""


def sign_cached(
    consortium: Consortium, seed: int, trades: Iterator[Trade], valid_until: int, folder: Path
) -> Iterator[Order]:
    """Yield the orders that ``OrderDesk.sign`` returns for these trades. One process may use the folder at a time."""
    desk = OrderDesk(consortium, seed)
    files = sum(1 for _ in folder.iterdir())
    while group := list(islice(trades, _GROUP_TRADES)):
        inputs = consortium.genesis.network_id, seed, valid_until, list(map(trade_values, group))
        path = folder / sha256(repr(inputs).encode()).hexdigest()
        if path.exists():
            for trade, (identifier, data) in zip(group, marshal.loads(path.read_bytes()), strict=True):
                yield Order(trade, identifier, valid_until, data)
            continue
        orders = [desk.sign(trade, valid_until) for trade in group]
        if files < _MAX_FILES:
            unfinished = folder / "unfinished"
            unfinished.write_bytes(marshal.dumps([(order.id, order.data) for order in orders]))
            unfinished.rename(path)
            files += 1
        yield from orders
