"""A node process whose next block one peer has pruned, and another offers without sending it."""

import subprocess
import sys
from dataclasses import replace
from functools import partial
from pathlib import Path

import pytest
import trio

from p2pledger.engine.directory.config import load_config, write_config
from tests.engine.server.aged_network import address_of, caught_up, events, grown, newcomer, started, trade
from tests.engine.server.lying_node import lying
from tests.polling import await_until

LIAR = 3
NODE_WITH_SHORT_TIMEOUTS = """
import runpy
from p2pledger.engine.network import gaps
gaps._POLLS_BEFORE_WITHHELD = gaps._POLLS_BETWEEN_WARNINGS = gaps._POLLS_BEFORE_STOP = 2
runpy.run_module("p2pledger.server", run_name="__main__")
"""


@pytest.mark.slow
async def test_a_withheld_block_is_logged_and_the_advice_lets_the_node_catch_up(tmp_path: Path) -> None:
    honest = grown(tmp_path)
    async with started(honest) as validator:
        config = newcomer(tmp_path, address_of(validator))
        async with started(config) as node:
            await caught_up(node, validator)
            wanted = node.chain_status().height + 1
        await trade(validator, 40)

    offer_all_blocks = lying("storage", lambda first, final, snapshots: (1, final, snapshots))
    async with (
        started(replace(honest, keep_blocks=5)) as validator,
        started(newcomer(tmp_path, address_of(validator), index=LIAR), make_peer=offer_all_blocks) as liar,
    ):
        assert events(honest, "pruned")[-1]["first_height"] > wanted
        await caught_up(liar, validator)
        write_config(replace(config, peers=(address_of(validator), address_of(liar, LIAR)), from_snapshot=False))
        command = [sys.executable, "-c", NODE_WITH_SHORT_TIMEOUTS, config.directory]
        async with trio.open_nursery() as nursery:
            process = await nursery.start(partial(trio.run_process, command, stdin=subprocess.DEVNULL))
            await await_until(lambda: len(events(config, "block_withheld")) >= 2, interval_s=0.1)
            process.terminate()
        assert process.returncode == 0
        assert not events(config, "halt")
        line = events(config, "block_withheld")[-1]
        assert (line["level"], line["height"]) == ("error", wanted)
        assert line["sentence"].startswith(f"block {wanted} has not arrived from node-3, and the other peers")
        assert "move chain.db* away (never votes.db) and set from_snapshot" in line["sentence"]

        for path in list(config.directory.glob("chain.db*")):
            path.rename(tmp_path / path.name)
        async with started(replace(load_config(config.directory), from_snapshot=True)) as node:
            await caught_up(node, validator)
        assert events(config, "state_synced")[-1]["height"] > wanted
