"""One rehearsal has a bound on its work, however costly its transactions are."""

import time
from types import SimpleNamespace

import pytest

from p2pledger.market.serving.queries import _rehearsal
from p2pledger.primitives.chain.transactions import Transaction, Transfer
from p2pledger.primitives.codec import Fields
from p2pledger.primitives.market.instructions import AddLegs
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.responses.queries import MAX_REHEARSED
from tests.market.market_world import CASH, account, founded
from tests.market.reading.queries import reader
from tests.market.small_market import key
from tests.market.trading import affirm, dvp, instruct


@pytest.mark.slow
def test_a_costly_rehearsal_answers_for_its_first_transactions():
    """A refused transaction leaves the trade as it was, so the next one reads all its legs again."""
    world, legs, bob = founded(), dvp(quantity=1, price=1) * 1_024, account("bob")
    world.checked = world.witnessed = False
    world.do(trade := instruct("alice", legs[:16], "bob", leg_count=len(legs)), "alice")
    for at in range(16, len(legs), 16):
        world.do(AddLegs(trade.id, trade.by, at, tuple(legs[at : at + 16])), "alice")
    operations = affirm(trade, "bob", legs), Transfer(bob, trade.by, CASH, 10**18)
    encoded = tuple(
        Transaction(world.spec.network_id, 0, at.to_bytes(16, "big"), bob, operations, 0).sign([key("bob")])
        for at in range(MAX_REHEARSED)
    )
    final = SimpleNamespace(
        genesis=world.genesis,
        final_block=SimpleNamespace(header=SimpleNamespace(time_ms=world.now_ms)),
        final_version=world.version,
        final_height=world.height,
        next_rules_version=world.rules_version,
        give_way=lambda: None,
        thread_cpu_s=time.thread_time,
    )
    run, _ = _rehearsal(final, Fields((encoded, 0), what="query rehearse", count=2), reader(world, "bob"))
    began_s = time.thread_time()
    lines = run().lines
    assert time.thread_time() - began_s < 3
    assert 0 < len(lines) < MAX_REHEARSED
    assert {line.code for line in lines} == {Reason.INSUFFICIENT_FREE}
