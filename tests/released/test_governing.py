"""A cluster that a release stored leaves retired rules when it starts, keeps its holdings, trades and is governed."""

import pytest
import trio

from p2pledger.cluster.local import Cluster
from p2pledger.lab.load.chain import wait_agreement
from p2pledger.primitives.chain.versions import NEWEST_RULES
from tests.released.answers import answer_faults
from tests.released.history import NEWEST_RULES_OF, RELEASED
from tests.released.stored import facts_in, unpacked

QUORUM = ("CCDC", "CSDC", "VENUE-A")
SHARE = "CNE100000007@CSDC"
PROPOSAL = """
title = "More room, and one member less"
change = [{ do = "set_parameter", name = "block_bytes", value = 8388608 }, { do = "expel_member", member = "broker-8" }]
"""


@pytest.mark.slow
@pytest.mark.parametrize("commit", RELEASED)
async def test_a_stored_cluster_upgrades_trades_and_is_governed(commit, tmp_path, p2pledger):
    directory, proposal = unpacked(commit, "simplex", tmp_path), tmp_path / "proposal.toml"
    stored = {words: told for words, told in facts_in(directory)["answers"].items() if "positions" in words}
    assert len(stored) == 4
    proposal.write_text(PROPOSAL, encoding="utf-8")

    async def run(*words, fails=False):
        done = await trio.to_thread.run_sync(p2pledger, *words, "--json", "--directory", directory)
        assert bool(done.code) == fails, done
        return done.values

    async with Cluster(directory=directory, processes=False) as cluster:
        expected = 9 if NEWEST_RULES_OF[commit] == 9 else NEWEST_RULES
        assert (await run("network", "rules", "show"))["in_force"] == expected
        for words, told in stored.items():
            now = await run("account", "positions", words.split()[-1])
            assert not list(answer_faults(told["lines"], now["lines"], words))
        held = (await run("holdings", "broker-1"))["holdings"]

        await run("network", "proposal", "make", proposal, "--by", "CCDC")
        for member in QUORUM:
            await run("network", "proposal", "vote", 1, "yes", "--by", member)
        await wait_agreement(cluster, 60, (await run("network", "proposal", "show", 1, "--wait"))["height"])
        for node in cluster.nodes:
            assert (await run("network", "rulebook", "--node", node))["rules"]["parameters"]["block_bytes"] == {
                "value": 8_388_608
            }
        assert (await run("holdings", "broker-1"))["holdings"] == held
        await run("tx", "trade", "broker-1", "broker-2", SHARE, 1, "CNY@ICBC", 10)
        left = (await run("holdings", "broker-1"))["holdings"]
        moved = {new["asset"]: new["free"] - old["free"] for old, new in zip(held, left, strict=True) if old != new}
        assert moved == {SHARE: -1, "CNY@ICBC": 1_000}
        refused = await run("tx", "trade", "broker-1", "broker-8", SHARE, 1, "CNY@ICBC", 10, fails=True)
        assert refused["reason"] == "expelled"
    assert (await run("verify"))["ok"]
