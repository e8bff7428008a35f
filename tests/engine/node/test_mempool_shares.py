"""A sender's share of the mempool counts only its waiting transactions."""

from p2pledger.engine.node.mempool import CLIENT_SHARE, Mempool
from p2pledger.primitives.chain.parameters import Parameters

SENDER = 1


def test_a_partly_drained_sender_regains_the_room_of_its_batch():
    parameters = Parameters(max_transaction_bytes=1_000, max_batch_bytes=2_000)
    mempool = Mempool(parameters, capacity_bytes=3_000 * CLIENT_SHARE)
    mempool.add_all(SENDER, [bytes([number]) * 300 for number in range(10)], [1] * 10, now_ms=0)
    assert not mempool.has_room(SENDER, 1)

    transactions, _ = mempool.take_batch(now_ms=1)
    assert (len(transactions), len(mempool)) == (6, 4)
    assert mempool.has_room(SENDER, 1_800)
    assert not mempool.has_room(SENDER, 1_801)
