"""Counts the queries of the clients in this process."""

from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from p2pledger.engine.rpc.connection import Connection
from p2pledger.primitives.chain.messages import Query


@contextmanager
def counted_queries() -> Iterator[Counter[str]]:
    """Yield the number of requests by the kind of query, or by the name of the view."""
    counts, send = Counter[str](), Connection._send_request

    def count(self, kind, *values):
        if kind is Query:
            counts[values[1][0] if values[0] == "view" else values[0]] += 1
        return send(self, kind, *values)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Connection, "_send_request", count)
        yield counts
