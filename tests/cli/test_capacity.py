"""Parameters that are voted on a real cluster: clients, the command, the index and ``verify`` go by them."""

from datetime import timedelta
from pathlib import Path

import pytest

from p2pledger.primitives.market.instruments import SetHolderRules
from p2pledger.primitives.names import asset_id, genesis_account_id
from p2pledger.sync import Cluster
from tests.cli.commands import Command, Done

pytestmark = pytest.mark.slow

BOND = "CND100000017@CSDC"
VOTED = """least_fee=7 due_per_block=1 block_work=250000 elastic=1 elastic_min_bytes=1000000 elastic_max_bytes=4194304
    elastic_step_bytes=100000 latency_objective_ms=20 latency_band_ms=5"""


def test_validators_on_a_slow_link_lower_the_capacity_by_themselves(p2pledger: Command, tmp_path: Path) -> None:
    def run(*words: object) -> Done:
        done = p2pledger(*words, "--directory", tmp_path / "cluster")
        assert done.code == 0, done.talk
        return done

    with Cluster(2, seed=7, profile="public", engine="simplex", index=True, directory=tmp_path / "cluster") as cluster:
        assert "work is not counted" in run("network", "capacity").data
        cluster.delay(*cluster.nodes, 40)
        run(
            "network",
            "proposal",
            "make",
            *(f"--set={each}" for each in VOTED.split()),
            "--title",
            "Elastic",
            "--by",
            "CCDC",
        )
        for name in cluster.nodes:
            run("network", "proposal", "vote", 1, "yes", "--by", name)
        run("network", "proposal", "show", 1, "--wait")

        # Clients offer the new fee, and hand in again what a block had no room for.
        client, csdc, keys = (
            cluster.ledger("CSDC").inner.client,
            genesis_account_id("CSDC"),
            [cluster.inner.consortium.keypair("CSDC")],
        )
        call = cluster.portal.call
        drafts = [call(client.draft, [SetHolderRules(csdc, asset_id(BOND), most_holders=99)], csdc) for _ in range(3)]
        assert drafts[0].max_fee == 7
        outcomes = call(client.submit_and_wait, [draft.sign(keys) for draft in drafts])
        assert len({outcome.height for outcome in outcomes if outcome.ok}) == 3
        assert call(client.transact, drafts[0].operations * 60, csdc, keys).reason.title == "too_large"

        ledger = cluster.ledger("broker-1")
        cluster.advance(timedelta(minutes=10))
        for _ in range(3):
            height = ledger.transfer("broker-1", "broker-2", BOND, 1).check().height
        shown = run("network", "capacity").data
        assert "3,145,728 bytes; 187,500 units of work" in shown
        assert "latency above the dead band" in shown
        assert run("network", "capacity", "--json", "--at", height).values["decisions"][0]["latency_ms"] > 25
        assert run("network", "capacity", "--json", "--at", outcomes[0].height).values["block_bytes"] == 4_194_304
    run("verify")
