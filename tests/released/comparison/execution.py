"""Executes blocks for both sides of the comparison.

The release runs this file as a script, so it may import only names that both the release and today's code have. The
script first describes its code, and then answers each chain on its input with the results of the blocks.
"""

import pickle
import sys

import msgpack

import p2pledger
from p2pledger import core
from p2pledger.engine.ledger.chainspec import Chainspec
from p2pledger.market.execution.genesis_state import genesis_state
from p2pledger.market.execution.transition import execute_block, execute_block_in_python
from p2pledger.market.holdings.movement import MovedInBulk
from p2pledger.primitives.chain.blocks import Header
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.versions import RULES_VERSIONS

LIMITS = core.Limits(100_000, 65_535, 65_535, 2**24, 2**24)


def execute(state, spec, encoded_header, batches):
    """Return a block's outcome, and the values to compare by name.

    The core's bulk path hides the Python rules for plain cases, so a block that took it also runs in Python alone.
    """
    header = Header.of(msgpack.unpackb(encoded_header, use_list=False))
    columns = [core.scan_batch(batch, spec.network_id, LIMITS) for batch in batches]
    outcome = execute_block(state, columns, header=header, spec=spec)
    used_bulk_path = len(outcome.told) < len(outcome) or any(isinstance(each, MovedInBulk) for each in outcome.due.told)
    in_python = execute_block_in_python(state, columns, header=header, spec=spec) if used_bulk_path else outcome
    return outcome, describe(outcome) | {f"{name} in Python": value for name, value in describe(in_python).items()}


def describe(outcome):
    receipts = {
        f"receipt {index}": (receipt.code, receipt.operation, outcome.rules.get(index, ""))
        for index, receipt in enumerate(outcome.receipts())
    }
    return receipts | {"receipts root": outcome.receipts_root.hex(), "state root": outcome.state_root.hex()}


def replay(encoded_genesis, blocks):
    """Yield the result of each block. An exception is the last result."""
    try:
        genesis = Genesis.decode(encoded_genesis)
        state, spec = genesis_state(genesis), Chainspec.of(genesis)
        for header, batches in blocks:
            outcome, result = execute(state, spec, header, batches)
            state = outcome.version
            yield result
    except Exception as error:
        yield {"exception": repr(error)}


def send(stream, message):
    pickle.dump(message, stream)
    stream.flush()


def main():
    files = [p2pledger.__file__, execute_block.__code__.co_filename, sys.modules["p2pledger._core"].__file__]
    send(sys.stdout.buffer, (files, RULES_VERSIONS))
    while sys.stdin.buffer.peek():
        send(sys.stdout.buffer, list(replay(*pickle.load(sys.stdin.buffer))))


if __name__ == "__main__":
    main()
