"""Amendments by the library and by commands, on a cluster."""

import pytest

from p2pledger import sync


@pytest.mark.slow
def test_the_library_and_the_commands_keep_the_authorised_shares(p2pledger):
    with sync.Cluster(1, seed=7, processes=False) as cluster:
        ledger, bond = cluster.ledger(), "CND100000017@CSDC"
        ledger.market.set_share_class(asset=bond, name="A", prefix="A", authorised="1000000000").check()
        ledger.market.set_share_class(asset=bond, name="B", prefix="A").check()
        renaming = "captable", "class", "--asset", bond, "--name", "C", "--prefix", "A", "-d", cluster.directory
        issuing = {"asset": bond, "target": "broker-1", "amount": "1000000000"}
        assert p2pledger(*renaming).code == 0
        assert not ledger.market.issue(**issuing).ok
        assert p2pledger(*renaming, "--authorised", "0").code == 0
        assert ledger.market.issue(**issuing).ok
