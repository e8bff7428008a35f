"""A walk in which customers' shares and sub-accounts meet regulatory orders, trades and episodes."""

import pytest

from p2pledger.market.conditions.parties import SubAccount
from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.market.credit import LimitKind, SetLimit
from p2pledger.primitives.market.orders import Order
from p2pledger.primitives.market.parties import Allocate, OpenSubAccount
from tests.market.features.parties.customers import BOB, BROKER, sale
from tests.market.market_world import BOND
from tests.market.walk.episodes import draw_episode
from tests.market.walk.room import KINDS, SeededDice
from tests.market.walk.tally import Tally
from tests.market.walk.walker import Walker, cached_rows


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(3))
def test_a_walk_with_sub_accounts(seed):
    walker = Walker.on("pos", SeededDice.of(seed), tally := Tally(), is_fast=True)
    room, kinds = walker.room, [*KINDS[::8], *[Allocate, Allocate, Allocate, Order, Transfer, OpenSubAccount] * 6]
    with cached_rows():
        walker.send([room.transaction([SetLimit(BOB, BROKER, LimitKind.COUNTERPARTY, BOND, 20)])], room.now_ms)
        for step in range(60):
            walker.fill(kinds)
            for key, _ in list(room.books.rows(SubAccount)) if step % 5 == 0 else ():
                room.signs[key[1:33]] = "broker"
                sold = sale(key[1:33], 3, 100, trade_day=room.today, settle_day=room.today + room.dice.below(3))
                walker.send([room.transaction(sold)], room.now_ms)
            if step == 30:
                list(walker.play(draw_episode(room), kinds))
        walker.finish()
    assert tally.others["movements with the cause allocation"]
    assert tally.others["limits that counted a new trade"]
