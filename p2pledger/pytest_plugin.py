"""The pytest fixture ``p2pledger_cluster``, which is available wherever p2pledger is installed.

    def test_a_trade_settles(p2pledger_cluster):
        ledger = p2pledger_cluster.ledger("broker-1")
        ledger.trade("broker-1", "broker-2", "CND100000017@CSDC", 50, price="5012.50 CNY@ICBC").check()

One cluster serves the whole session. Each test finds the opening balances and clocks, and all nodes running. It is a
``p2pledger.sync.Cluster``, so a test can ``fast_forward`` the clocks, kill a node or partition the network. Async tests
connect by its directory:

    async with p2pledger.connect(p2pledger_cluster.directory, member="broker-1") as ledger:      # Trio
    async with p2pledger.aio.connect(p2pledger_cluster.directory, member="broker-1") as ledger:  # asyncio

``p2pledger_linked`` gives two linked networks with a relayer, as a ``p2pledger.sync.LinkedClusters``.

``p2pledger_sandbox`` gives a ``Sandbox`` of the options' ``application``, which checks that it is deterministic.

Override the session fixture ``p2pledger_options`` to pass other arguments to ``p2pledger.Cluster``.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import closing
from typing import TYPE_CHECKING, Any

import pytest

if TYPE_CHECKING:
    from p2pledger.cluster.snapshots import Snapshot
    from p2pledger.lab.sandbox import Sandbox
    from p2pledger.sync import Cluster, LinkedClusters


@pytest.fixture(scope="session")
def p2pledger_options() -> Mapping[str, Any]:
    """Return the arguments for the test cluster: four validators in this process, with keys from a fixed seed."""
    return {"validators": 4, "seed": 7, "processes": False}


@pytest.fixture(scope="session")
def _opened_cluster(p2pledger_options: Mapping[str, Any]) -> Iterator[tuple[Cluster, Snapshot]]:
    # Whoever installs p2pledger and runs other tests does not wait for it to be imported.
    from p2pledger.cluster.temporary import TemporaryFolder, memory_folder
    from p2pledger.sync import Cluster

    # A reset makes many syncs, and nothing here has to survive a power cut.
    with TemporaryFolder(parent=memory_folder()) as folder:
        options: dict[str, Any] = {"directory": folder.path, **p2pledger_options}
        with Cluster(**options) as cluster:
            yield cluster, cluster.snapshot()


@pytest.fixture
def p2pledger_cluster(_opened_cluster: tuple[Cluster, Snapshot]) -> Cluster:
    """Provide a running local cluster, reset to its opening state for each test."""
    cluster, opened = _opened_cluster
    cluster.restore(opened)
    return cluster


@pytest.fixture
def p2pledger_sandbox(p2pledger_options: Mapping[str, Any]) -> Iterator[Sandbox]:
    """Provide a new sandbox with the options' application, members and holdings. A second process checks each block."""
    from p2pledger.lab.sandbox import Sandbox

    if not p2pledger_options.get("application"):
        pytest.fail("p2pledger_sandbox needs an 'application' in the fixture p2pledger_options", pytrace=False)
    members = p2pledger_options.get("members") or ("alice", "bob")
    shared = {
        name: p2pledger_options[name]
        for name in ("application", "callers", "holdings", "overrides")
        if name in p2pledger_options
    }
    with closing(Sandbox(members, **shared)) as sandbox:
        yield sandbox


@pytest.fixture
def p2pledger_linked(p2pledger_options: Mapping[str, Any]) -> Iterator[LinkedClusters]:
    """Start two linked networks, ``securities`` and ``cash``, with a relayer, for one test.

    They are not restored from snapshots, because a restored ledger would look like a fork to the other one.
    """
    from p2pledger.sync import LinkedClusters

    with LinkedClusters(**p2pledger_options) as pair:
        yield pair
