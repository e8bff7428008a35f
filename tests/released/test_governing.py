"""A cluster that an earlier version stored is governed by vote. One under rules version 1 gets the newest first."""

import pytest
import trio

from p2pledger.client.access.consortium import load_genesis
from p2pledger.cluster.local import Cluster
from p2pledger.engine.server.rules_file import RulesProposal
from p2pledger.lab.load.chain import wait_agreement
from p2pledger.primitives.chain.versions import FIRST_RULES, NEWEST_RULES
from tests.polling import await_until
from tests.released.history import NEWEST_RULES_OF, RELEASED
from tests.released.stored import unpacked
from tests.sizes import sized

QUORUM = ("CCDC", "CSDC", "VENUE-A")
SHARE = "CNE100000007@CSDC"
PROPOSAL = """
title = "More room, and one member less"
change = [{ do = "set_parameter", name = "block_bytes", value = 8388608 }, { do = "expel_member", member = "broker-8" }]
"""


@pytest.mark.slow
@pytest.mark.parametrize("commit", sized(RELEASED[1:], full=RELEASED))  # The first needs a thousand empty blocks.
async def test_a_stored_cluster_is_governed(commit, tmp_path, p2pledger):
    directory = unpacked(commit, "simplex", tmp_path)
    genesis, rules, proposal = load_genesis(directory), tmp_path / "rules.json", tmp_path / "proposal.toml"
    proposal.write_text(PROPOSAL, encoding="utf-8")

    async def run(*words, fails=False):
        done = await trio.to_thread.run_sync(p2pledger, *words, "--json", "--directory", directory)
        assert bool(done.code) == fails, done
        return done.values

    async with Cluster(directory=directory, processes=False) as cluster:
        held = (await run("holdings", "broker-1"))["holdings"]
        assert (await run("network", "rulebook"))["rules"]["network"]["rules_version"] == {
            "value": NEWEST_RULES_OF[commit]
        }
        if NEWEST_RULES_OF[commit] == FIRST_RULES:
            assert "not_in_force" in str(await run("network", "proposal", "make", proposal, "--by", "CCDC", fails=True))
            # `rules propose` would name the epoch after the next one: a thousand more empty blocks.
            RulesProposal(genesis.network_id, NEWEST_RULES, 1).save(rules)
            for validator in QUORUM:
                await run("network", "rules", "approve", rules, validator)
            height = (await run("network", "rules", "submit", rules))["from_height"]
            async with cluster.connect() as client:  # `wait_agreement` opens a session for each question.
                await await_until(client.final_height, lambda final: final >= height, timeout_s=600, interval_s=0.2)
            await wait_agreement(cluster, 60, height)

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
        refused = await run("tx", "trade", "broker-1", "broker-8", SHARE, 1, "CNY@ICBC", 10, fails=True)
        assert refused["reason"] == "expelled"
    assert (await run("verify"))["ok"]
