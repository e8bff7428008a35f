"""A call that was signed on the record date of a split never counts the new units."""

from dataclasses import replace

import pytest

from p2pledger.market.conditions.corporate_actions import require_action
from p2pledger.primitives.chain.transactions import SignedTransaction, Transfer
from p2pledger.primitives.chain.validity import CALL_VALIDITY_S, deadline_after
from tests.market.features.corporate_actions.reorganising import MANDATORY, announce, carry_out, with_outturns
from tests.market.market_world import SHARE, account, founded
from tests.market.small_market import key


def call(world):
    body = SignedTransaction.decode(world.signed(Transfer(account("alice"), account("bob"), SHARE, 1), "alice"))
    return replace(body.transaction, valid_until=deadline_after(world.now_ms, CALL_VALIDITY_S)).sign([key("alice")])


@pytest.mark.parametrize("kind", ["reverse_split", "stock_dividend"])
def test_a_delayed_call_is_refused_or_has_expired(kind):
    world = with_outturns(founded())
    terms = announce(world, MANDATORY[kind])
    world.wait_until(require_action(world.books, terms.id).record_ms - 1)
    *delayed, last = [call(world) for _ in range(18)]
    for data in delayed:
        assert world.block(data, at_ms=world.now_ms + 10_000)[0].reason.title == "register_closed"
    assert not carry_out(world, terms).lapsed
    assert [each.reason.title for each in world.block(last, call(world))] == ["expired", "ok"]
