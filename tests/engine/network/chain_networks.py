"""Small networks under the chain engines, whole or partitioned."""

from dataclasses import replace

from p2pledger.engine.ledger.elections.pos import stakes_of
from p2pledger.primitives.chain import genesis
from p2pledger.primitives.chain.blocks import Block
from tests.engine.network.small_network import ACCOUNTS, NODE_KEYS, SmallNetwork, chain_genesis


def founded(engine: str, validators: int = 4, **changes: int) -> SmallNetwork:
    network = SmallNetwork(chain_genesis(engine, validators, **changes))
    network.found()
    return network


def head_of(network: SmallNetwork, number: int) -> Block:
    return network.peers[number].node.head.entry.block


def partition_network(rows: list[list[int]], cap: int, offline: tuple[int, ...] = (), rules: int = 1) -> SmallNetwork:
    """Return a network in which node 0 has just been cut off. ``rows`` lists the stakes of each node."""
    owner = ACCOUNTS["A"]
    stakes = tuple(
        genesis.Stake(owner, a, key.public_key) for key, own in zip(NODE_KEYS, rows, strict=False) for a in own
    )
    start = chain_genesis("pos", len(rows), slot_ms=1_000, coin_age_cap=cap)
    network = SmallNetwork(replace(start, stakes=stakes, money=(genesis.Money(owner, 100_000),), rules=rules))
    for number in offline:
        network.crash(number)
    network.run(60_000)
    network.cut = {frozenset((0, other)) for other in range(1, len(rows))}
    return network


def row_of(network: SmallNetwork, number: int, amount: int) -> bytes:
    rows = stakes_of(network.peers[number].node.head.entry.outcome.version, NODE_KEYS[number].public_key)
    return next(name for name, row in rows if row.amount == amount)
