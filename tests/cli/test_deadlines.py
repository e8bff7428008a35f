"""Commands report a transaction's outcome also after its deadline, when the state has forgotten it."""

import time
from hashlib import sha256

import pytest

from p2pledger import Client
from p2pledger.client.api.reading.queries import Queries
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.sync import Cluster
from tests.client.api.market_calls import BOND

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("has_index", [False, True])
def test_a_settled_payment_is_shown_after_its_deadline(p2pledger, tmp_path, has_index):
    place = "--json", "-d", tmp_path / "cluster"
    with Cluster(1, seed=7, directory=tmp_path / "cluster", index=has_index, processes=False) as cluster:
        pay = "tx", "transfer", "broker-1", "broker-2", "CNY@ICBC"
        paid, refused = (p2pledger(*pay, amount, *place).values for amount in (1, 10**12))
        cluster.advance("10m")
        assert p2pledger(*pay, 2, *place).code == 0
        for sent, exit_code in (paid, 0), (refused, 1):
            shown = p2pledger("tx", "show", sent["id"], "--valid-until", sent["valid_until"], *place)
            assert (shown.code, shown.values["found"]) == (exit_code, True)
            assert (shown.values["height"], shown.values["reason"]) == (sent["height"], sent["reason"])
        unsent = p2pledger("tx", "show", "ab" * 32, "--valid-until", paid["valid_until"], *place[1:])
        assert (unsent.code, "can no longer become final" in unsent.talk) == (1, True)


def test_an_unfinished_search_is_an_error_and_not_a_missing_payment(p2pledger, tmp_path, monkeypatch):
    place, read_block = ("--json", "-d", tmp_path / "cluster"), Queries.block
    with Cluster(1, seed=7, directory=tmp_path / "cluster", index=False, processes=False) as cluster:
        pay = "tx", "transfer", "broker-1", "broker-2", "CNY@ICBC"
        paid = p2pledger(*pay, 1, *place).values
        cluster.advance("10m")
        assert p2pledger(*pay, 2, *place).code == 0
        show = "tx", "show", paid["id"], "--valid-until", paid["valid_until"], *place

        async def read_unless_pruned(client, height):
            if height <= paid["height"]:
                raise RequestFailed("the block is pruned", code="pruned")
            return await read_block(client, height)

        monkeypatch.setattr(Queries, "block", read_unless_pruned)
        assert p2pledger(*show).values["code"] == "pruned"
        monkeypatch.setattr(Queries, "block", read_block)
        monkeypatch.setattr("p2pledger.cli.trading.transactions._SEARCH_TIMEOUT_S", 0)
        assert "may have settled" in str(p2pledger(*show).values)


def test_a_claim_lasts_a_day_and_a_higher_fee_does_not_hold_it_up(p2pledger, tmp_path, monkeypatch):
    options, secret = {"index": False, "processes": False, "overrides": {"least_fee": 2}}, b"for a day"
    with Cluster(1, seed=7, directory=tmp_path / "cluster", profile="public", engine="simplex", **options) as cluster:
        sides = {"account": "broker-1", "beneficiary": "broker-2", "asset": BOND, "amount": 1}
        lock = cluster.ledger().market.open_escrow(**sides, preimage_hash=sha256(secret).hexdigest(), expires_ms="2d")
        terms = "--escrow", lock.check().made, "--signers", "broker-2", "--preimage", secret.hex()
        claim = "account", "escrow", "fulfil", *terms, "--json", "-d", cluster.directory

        async def earlier_fee(client):
            return 1

        with monkeypatch.context() as patch:
            patch.setattr(Client, "least_fee", earlier_fee)  # The fee rises just after the signing.
            assert p2pledger(*claim).values["reason"] == "fee_too_low"
        claimed = p2pledger(*claim).values
        assert (claimed["reason"], round((claimed["valid_until"] / 1_000 - time.time()) / 3_600)) == ("ok", 24)
