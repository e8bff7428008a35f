"""Where nodes run in tests that are not about processes.

A node process takes over a second to start. CI runs such nodes in a thread, with real files, sockets and TLS, and
``make test-full`` gives each a process.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from functools import partialmethod

import pytest

from p2pledger.cluster.local import Cluster
from tests.sizes import sized

PROCESSES = sized(False, full=True)


@contextmanager
def sized_nodes() -> Iterator[None]:
    """Apply ``PROCESSES`` to the clusters that demos and benchmarks start themselves."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Cluster, "__init__", partialmethod(Cluster.__init__, processes=PROCESSES))
        yield
