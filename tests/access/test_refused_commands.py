"""A node keeps the bytes that it has refused. The repeat of a refused command must not take effect a second time."""

import pytest

from p2pledger import Client, Reason, sync
from tests.access.investors import CASH
from tests.access.offices import join_without_node
from tests.cli.conftest import p2pledger as p2pledger
from tests.market.features.applications.probe import Probe

pytestmark = pytest.mark.slow


@pytest.fixture
def sent(monkeypatch):
    """The signed transactions that nodes have been given."""
    kept, submit = [], Client.submit

    async def keep(client, transactions):
        kept.extend(transactions)
        return await submit(client, transactions)

    monkeypatch.setattr(Client, "submit", keep)
    return kept


def test_a_call_that_an_untrusted_node_has_refused_takes_effect_once(p2pledger, tmp_path, sent):
    with sync.Cluster(4, application=Probe, processes=False, directory=tmp_path / "net") as cluster:
        office, ledger = join_without_node(p2pledger, cluster, "alice", tmp_path / "alice"), cluster.ledger()
        words = "application", "call", "put", "key=b", "after=a", "--by", "alice", "--json", "-d", office
        refused, kept = p2pledger(*words), sent[-1]
        assert (refused.code, "too_early" in refused.data) == (1, True)
        ledger.call("put", by="alice", key="a")
        repeat = p2pledger(*words)
        [replayed] = ledger.client.submit_and_wait([kept])
        assert repeat.code == 0
        assert not replayed.ok or replayed.id.hex() == repeat.values["id"], "both calls have taken effect"


def test_a_payment_that_was_refused_for_want_of_its_fee_is_made_once(p2pledger, sent):
    """The refused bytes are in a block, from which anybody can submit them again."""
    with sync.Cluster(1, seed=7, processes=False, index=False, profile="public", engine="simplex") as cluster:
        ledger = cluster.ledger()
        amount = 2**62
        while amount:  # This leaves broker-1 without native money.
            native = {"source": "broker-1", "target": "broker-3", "amount": amount}
            amount = amount if ledger.do("pay", **native).ok else amount // 2
        words = "tx", "transfer", "broker-1", "broker-2", CASH, 40, "--json", "-d", cluster.directory
        before = ledger.holdings("broker-2")[CASH]
        refused, kept = p2pledger(*words), sent[-1]
        assert (refused.code, refused.values["code"]) == (1, Reason.CANNOT_PAY_FEE)
        ledger.do("pay", source="broker-3", target="broker-1", amount=100).check()
        assert p2pledger(*words).code == 0
        cluster.ledger().client.submit_and_wait([kept])
        assert ledger.holdings("broker-2")[CASH] == before + 40
