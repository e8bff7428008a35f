"""Two fills of one order have one reference and one quantity. Their prices differ, so both must enter."""

from itertools import product

import pytest

from p2pledger.primitives.market.instructions import AuthoriseVenue, Origin
from p2pledger.primitives.market.instruments import SetVenue
from p2pledger.primitives.market.repeats import entry_salt, with_derived_salt
from tests.market.market_world import BOND, CASH, OTHER_CASH, SHARE, account, founded
from tests.market.trading import TODAY, instruct, leg, marked

PAYMENTS = {
    "between the same accounts": ("bob", "bob", "alice"),
    "from another account": ("bob", "carol", "alice"),
    "to another account": ("bob", "bob", "carol"),
    "by the venue as buyer": ("sse", "sse", "alice"),
}


@pytest.mark.parametrize("name", PAYMENTS)
def test_another_price_makes_a_separate_instruction(name):
    world, venue, (buyer, payer, payee) = founded(), account("sse"), PAYMENTS[name]
    members = [AuthoriseVenue(account(each), venue, True) for each in ("alice", "bob", "carol")]
    world.do([SetVenue(account("csdc"), BOND, venue, True), *members], "csdc", "alice", "bob", "carol")
    for price in 1_000, 1_010:
        legs = leg("alice", buyer, BOND, 10), leg(payer, payee, CASH, price)
        fill = instruct("sse", legs, origin=Origin.VENUE, reference="ORDER-7", settle_day=TODAY + 2)
        world.do(with_derived_salt(marked(fill)), "sse")


def test_a_fill_that_differs_only_in_a_smaller_part_of_its_marked_price_is_no_repeat():
    world = founded()
    world.do(SetVenue(account("csdc"), BOND, account("sse"), True), "csdc")

    def fill(to_lender, *charges):
        legs = DELIVERY, leg("bob", "alice", CASH, 600), leg("bob", "carol", CASH, to_lender)
        return with_derived_salt(marked(instruct("sse", legs, origin=Origin.VENUE, reference="ORDER-7"), *charges))

    world.do(fill(400), "sse")
    world.refuse("identifier_used", fill(400), "sse")
    world.refuse("terms_differ", fill(410), "sse")
    world.refuse("identifier_used", fill(410, 2), "sse")


DELIVERY = leg("alice", "bob", BOND, 10)
TRADES = {
    "the price from another account": ([DELIVERY], ("carol", "alice")),
    "the price to another account": ([DELIVERY], ("bob", "carol")),
    "the price between two other accounts": ([DELIVERY], ("carol", "dave")),
    "only the interest between the same accounts": ([DELIVERY, leg("bob", "alice", CASH, 30)], ("bob", "carol")),
    "the smaller price of two sellers": (
        [DELIVERY, leg("dave", "bob", SHARE, 5), leg("carol", "dave", CASH, 9_000)],
        ("carol", "alice"),
    ),
}


@pytest.mark.parametrize("name", TRADES)
def test_the_salt_covers_the_price_and_not_the_fee(name):
    others, payment = TRADES[name]

    def salt(price, fee, order=list):
        legs = [*others, leg(*payment, CASH, price), leg("bob", "broker", CASH, fee)]
        return entry_salt(instruct("sse", tuple(order(legs)), origin=Origin.VENUE, reference="ORDER-7"))

    assert salt(1_000, 3) == salt(1_000, 4) == salt(1_000, 3, reversed) != salt(1_010, 3)


def test_the_salt_omits_a_fee_in_another_money_than_the_price():
    def salt(fee):
        legs = DELIVERY, leg("carol", "alice", CASH, 1_000), leg("bob", "sse", OTHER_CASH, fee)
        return entry_salt(instruct("sse", legs, origin=Origin.VENUE, reference="ORDER-7"))

    assert salt(3) == salt(4)


HIDDEN = {
    "the prices of a venue that deals": (
        [leg("alice", "sse", BOND, 10), leg("sse", "bob", BOND, 10)],
        [("bob", "sse"), ("sse", "alice")],
    ),
    "the prices of a venue that passes on the cash": ([DELIVERY], [("bob", "sse"), ("sse", "alice")]),
    "the venue's fee for a free delivery": ([DELIVERY], [("bob", "sse")]),
    "the deliverer's fee for a free delivery": ([DELIVERY], [("alice", "broker")]),
}


@pytest.mark.parametrize("name", HIDDEN)
def test_no_amount_that_a_side_may_not_see_can_be_tried_against_the_identifier(name):
    deliveries, routes = HIDDEN[name]

    def salt(amounts):
        legs = *deliveries, *(leg(*route, CASH, amount) for route, amount in zip(routes, amounts, strict=True))
        return entry_salt(instruct("sse", legs, origin=Origin.VENUE, reference="ORDER-7"))

    assert len({salt(amounts) for amounts in product((990, 1_010), repeat=len(routes))}) == 1
