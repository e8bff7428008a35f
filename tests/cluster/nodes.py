"""Where nodes run in tests that are not about processes.

A node process takes over a second to start. CI runs such nodes in a thread, with real files, sockets and TLS, and
``make test-full`` gives each a process.
"""

import sqlite3
from collections.abc import Iterator
from contextlib import closing, contextmanager
from functools import partialmethod
from pathlib import Path

import pytest

from p2pledger.cluster.local import Cluster
from tests.sizes import sized

PROCESSES = sized(False, full=True)


def write_foreign_database(path: Path) -> None:
    """Keep a node from starting. It would repair a file that is only damaged."""
    path.unlink(missing_ok=True)
    with closing(sqlite3.connect(path)) as database:
        database.execute("CREATE TABLE other (value)")


@contextmanager
def sized_nodes() -> Iterator[None]:
    """Apply ``PROCESSES`` to the clusters that demos and benchmarks start themselves."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Cluster, "__init__", partialmethod(Cluster.__init__, processes=PROCESSES))
        yield
