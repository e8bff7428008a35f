"""The lists on a firm's desk: its exceptions, its customers and its penalties."""

import pytest

from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.market.parties import Allocate
from p2pledger.primitives.schema.fields import Account
from p2pledger.services.web import attention, customers, instructions, members
from tests.market.closing import close
from tests.market.days.market import ACCOUNTS
from tests.market.features.settlement import fails
from tests.market.features.settlement.priced import founded, send, side
from tests.market.market_world import SHARE, account
from tests.market.trading import TODAY, at
from tests.services.web.read_contexts import look_at


def test_a_break_is_one_exception():
    world, sides = founded(), [side("a", "b", "a>b 7 shares, b>a 700"), side("b", "a", "a>b 7 shares, b>a 707")]
    send(world, *sides)
    context = look_at(world)
    assert len(instructions.exceptions(context).lines) == attention.attention(context).lines[0].count == 1
    close(world)
    for name, own in zip("ab", sides, strict=True):
        context = look_at(world, name)
        assert [each.line.id for each in instructions.exceptions(context, ACCOUNTS[name]).lines] == [own.id]
        assert [each.id for each in attention.attention(context).lines[0].items] == [own.id.hex()]


def test_only_a_broker_lists_and_names_its_customers():
    world, field = founded(), Account("account")
    world.do([Allocate(ACCOUNTS["a"], b"", account(f"customer-b{n}"), SHARE, n) for n in (1, 2)], "a")
    ours, rival, found, after = look_at(world, "a"), look_at(world, "b"), [], b""
    while not found or after:
        page = customers.customers(ours, ACCOUNTS["a"], True, after, 2)
        found, after = [*found, *page.lines], page.next
    held = [(x.customer, x.account, each.free) for x in found for each in x.holdings if each.asset == SHARE]
    assert sorted(held) == sorted(
        [
            *((account(f"customer-a{n}"), ACCOUNTS[f"a/{n}"], 1_000) for n in (1, 2, 3)),
            *((account(f"customer-b{n}"), ACCOUNTS["a"], n) for n in (1, 2)),
        ]
    )
    assert ours.value(field, "a/customer-a1") == ACCOUNTS["a/1"]
    assert customers.customers(rival, ACCOUNTS["a"], True).lines == ()
    with pytest.raises(InvalidInput):
        rival.value(field, "a/customer-a1")


def test_a_pending_penalty_is_estimated_at_what_it_will_cost():
    world = fails.market()
    fails.sold(world)
    fails.run(world, at(TODAY, 15))
    [pending] = members.penalties(look_at(world), account("alice")).lines
    fails.run(world, at(TODAY, 23))
    [charged] = members.penalties(look_at(world), account("alice")).lines
    assert (pending.penalty.status, pending.estimate) == ("pending", 5_000)
    assert (charged.penalty.amount, charged.estimate) == (5_000, None)
