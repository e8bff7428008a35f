"""A validator that joins a running network of real nodes: it observes, gets a seat, and votes, without a restart."""

from __future__ import annotations

from pathlib import Path

import pytest
import trio

from p2pledger.primitives.chain.parameters import Parameters
from p2pledger.primitives.chain.transactions import SetValidators, approval_message
from p2pledger.primitives.chain.validators import Validator
from p2pledger.primitives.reasons import Reason
from tests.engine.server.small_node import (
    TIMEOUT_S,
    connect,
    genesis_of,
    log_of,
    make_directory,
    node_key,
    open_books,
    running,
    signed,
)


@pytest.mark.slow
async def test_a_joiner_is_let_in_by_the_state_and_votes_from_the_boundary_on(tmp_path: Path) -> None:
    genesis = genesis_of(3, parameters=Parameters(epoch_blocks=5))
    configs = [make_directory(tmp_path, genesis, index) for index in range(4)]
    async with running(*configs) as servers:
        for server in servers[:3]:
            await server.wait_ready()
        assert not servers[3].votes
        async with connect(servers[0], genesis) as client:
            await open_books(client, genesis)
            keys = [node_key(index) for index in range(4)]
            seats = tuple(
                sorted(
                    (Validator(key.public_key, 1, f"node-{index}") for index, key in enumerate(keys)),
                    key=lambda seat: seat.key,
                )
            )
            # The next epoch may begin before the transaction is in a block. Then it is signed again.
            for salt in range(50, 60):
                epoch = (await client.status()).final_height // 5 + 2
                message = approval_message(genesis.network_id, epoch, seats)
                approvals = tuple(sorted((key.public_key, key.sign(message)) for key in keys[:3]))
                identifier, data = signed(genesis, salt, SetValidators(epoch, seats, approvals))
                assert (await client.submit([data])).codes == (0,)
                code = (await client.wait_settled([identifier], TIMEOUT_S))[identifier].code
                if code != Reason.BAD_EPOCH:
                    break
            assert code == 0
            while (await client.status()).final_height < 5 * epoch:
                await trio.lowlevel.checkpoint()
            newest = (await client.status()).final_height
        # It was a stranger; now the state knows it, and it catches up.
        while servers[3].stats().height < newest:
            await trio.lowlevel.checkpoint()
    epochs = [line for line in log_of(configs[3]) if line["event"] == "epoch"]
    assert epochs[-1]["votes"] == "true"
    assert epochs[-1]["validators"] == 4
    refusals = [line["code"] for line in log_of(configs[0]) if line["event"] == "session_refused"]
    assert set(refusals) <= {"stranger", "duplicate_session"}
