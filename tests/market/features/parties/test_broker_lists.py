"""A broker's lists have the business that it entered for its customers."""

from dataclasses import replace

import pytest

from p2pledger.market.reading import access
from p2pledger.primitives.responses.trading import TradingOrders
from p2pledger.primitives.responses.views import ReasonList
from tests.market.closing import close
from tests.market.features.exchange import venue
from tests.market.features.parties.customers import BOB, BROKER, CAROL, open_sub, sale, with_customer
from tests.market.reading.queries import seen


@pytest.mark.parametrize("is_closed", [False, True])
def test_a_broker_lists_its_customers_orders(is_closed):
    hers = open_sub(world := venue.listed(with_customer()))
    world.do(ask := replace(venue.ask("broker", 9, 20), by=hers), "broker")
    assert seen(world, TradingOrders, "trading_orders", BROKER, b"", b"", reader="bob").lines == ()
    if is_closed:
        close(world)
    for book in b"", venue.BOOK:
        lines = seen(world, TradingOrders, "trading_orders", BROKER, book, b"", reader="broker").lines
        assert [each.order for each in lines] == [ask.id]


def test_broker_and_customer_see_that_the_buyer_lacks_the_cash():
    hers = open_sub(world := with_customer())
    world.do(sale(hers, 5, 10**15), "broker", "bob")
    world.pass_days(3)
    for party, name, code in (BROKER, "broker", "CMON"), (CAROL, "carol", "CMON"), (BOB, "bob", "MONY"):
        lines = seen(world, ReasonList, "instruction_list", party, b"", "", b"", 10, reader=name).lines
        assert [each.line.code for each in lines] == [code]


def test_a_brokers_lists_reach_beyond_4096_sub_accounts(monkeypatch):
    hers = open_sub(world := venue.listed(with_customer()))
    world.do([ask := replace(venue.ask("broker", 9, 20), by=hers), entered := sale(hers, 1, 1)[0]], "broker")
    idle, stored = [(number.to_bytes(32), number.to_bytes(32)) for number in range(4_096)], access.sub_accounts_in
    monkeypatch.setattr(access, "sub_accounts_in", lambda *arguments: [*idle, *stored(*arguments)])
    [order] = seen(world, TradingOrders, "trading_orders", BROKER, b"", b"", reader="broker").lines
    [instruction] = seen(world, ReasonList, "instruction_list", BROKER, b"", "", b"", 10, reader="broker").lines
    assert (order.order, instruction.line.id) == (ask.id, entered.id)
