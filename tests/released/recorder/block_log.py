"""A pytest plugin that logs every genesis and every block that the tests of a release execute.

The log is a stream of MessagePack arrays in the file that ``RECORDER_LOG`` names:

    [genesis]
    [test, network id, state root before, header, batches, state root after]
    [state root before, rows, state root after]     an injected fault, which ``scenarios.py`` logs

A block that raises has no result and is not logged. Neither is one under a chainspec that no genesis gives.
"""

# These are the module paths of the release: do not update them when modules move.
# isort: skip_file

import os
from copy import copy
from dataclasses import replace
from functools import cache
from unittest.mock import patch

import msgpack

from p2pledger.market.execution import genesis_state, transition
from p2pledger.engine.ledger.chainspec import Chainspec
from p2pledger.primitives.chain.validators import Validator
from p2pledger.primitives.chain.versions import NEWEST_RULES
from p2pledger.primitives.market.changes import SetParameter

_genesis_state, _execute_block = genesis_state.genesis_state, transition.execute_block
_specs = {}


def log(*entry):
    with open(os.environ["RECORDER_LOG"], "ab") as file:
        file.write(msgpack.packb(entry))


def logged_genesis_state(genesis):
    state = _genesis_state(genesis)
    if genesis.network_id not in _specs:
        _specs[genesis.network_id] = Chainspec.of(genesis)
        log(genesis.encode())
    return state


def logged_execute_block(parent, batches, *, header, spec):
    outcome = _execute_block(parent, batches, header=header, spec=spec)
    if _specs.get(spec.network_id) == spec:
        test = os.environ.get("PYTEST_CURRENT_TEST", "collection").rsplit("/", 1)[-1].rsplit(" (", 1)[0]
        data = [bytes(columns.data) for columns in batches]
        log(test, spec.network_id, parent.root(), header.encode(), data, outcome.state_root)
    return outcome


genesis_state.genesis_state, transition.execute_block = logged_genesis_state, logged_execute_block


def pytest_sessionstart():
    """Adapt three test helpers of the release. They are imported only now, so that they find the logging functions."""
    from tests.market import market_world
    from tests.market.features.governance import council

    post_init, genesis = market_world.World.__post_init__, market_world.genesis

    def unchecked(world):
        post_init(world)
        world.witnessed = world.checked = False

    @cache
    def seated(seats):
        with patch.object(market_world, "genesis", lambda **given: replace(genesis(**given), validators=seats)):
            return market_world._founded.__wrapped__(NEWEST_RULES, market_world.START_MS, epoch_blocks=10)

    def seated_by_genesis(voters=council.VOTERS, **weights):
        """The original writes the validators into the state by hand, and no chain leads to such a state."""
        seats = (Validator(council.key(f"node {name}").public_key, weights.get(name, 1), name) for name in voters)
        return copy(seated(tuple(sorted(seats))))

    def set_by_vote(world, **parameters):
        """The original writes them into the state, too."""
        council.enact(world, *(SetParameter(name, value) for name, value in parameters.items()))

    market_world.World.set_parameters = set_by_vote
    market_world.World.__post_init__, council.council = unchecked, seated_by_genesis
