"""In a closed network one side of a trade does not see the other side's fee."""

from dataclasses import replace

import pytest

from p2pledger.market.features.settlement.rows import Moment
from p2pledger.market.features.settlement.views.reports import exposure
from p2pledger.market.reading.access import Reading
from p2pledger.market.reading.readers import Reader
from p2pledger.market.serving.contents import concerns
from p2pledger.oversight.reports.trades import _Pricing
from p2pledger.primitives.market.instructions import AddLegs, Affirm, AuthoriseVenue, Leg, Origin
from p2pledger.primitives.market.instruments import SetVenue
from p2pledger.primitives.responses.views import InstructionReasons, InstructionStatement, Settled
from tests.market.closing import close
from tests.market.features.parties.customers import BROKER, open_sub, with_customer
from tests.market.market_world import BOND, CASH, account, founded
from tests.market.reading.queries import asked
from tests.market.small_market import key
from tests.market.trading import dvp, instruct, leg, marked, settle

SSE = account("sse")
LEGS = [*dvp(quantity=10, price=1_000), leg("alice", "sse", CASH, 31), leg("bob", "sse", CASH, 47)]


def entered(*authorising, legs=LEGS, **parameters):
    world, trade = founded(**parameters), instruct("sse", legs, origin=Origin.VENUE)
    members = [AuthoriseVenue(account(name), SSE, True) for name in authorising]
    world.do([SetVenue(account("csdc"), BOND, SSE, True), *members, trade], "csdc", "sse", *authorising)
    close(world)
    return world, trade


@pytest.mark.quick_cases("icbc-amounts3")
@pytest.mark.parametrize(
    ("reader", "amounts"),
    [
        ("alice", [10, 1_000, 31]),
        ("bob", [10, 1_000, 47]),
        ("issuer", [10, 1_000]),
        ("icbc", [10, 1_000, 31, 47]),
        ("sse", [10, 1_000, 31, 47]),
    ],
)
def test_a_fee_is_shown_to_its_payer_its_venue_and_its_bank(reader, amounts):
    world, trade = entered("alice", "bob")
    found = asked(world, reader, InstructionStatement, "instruction", trade.id)
    assert found == asked(world, reader, InstructionReasons, "instruction_reasons", trade.id).told
    assert [each.amount for each in found.legs] == amounts
    assert found.digest == (trade.digest if len(amounts) == 4 else bytes(32))
    assert [each.amount for each in exposure(Reading(world.version, world.place, key(reader).public_key))] == amounts
    scope = Reader(world.version, key(reader).public_key)
    assert concerns(scope, world.signed(trade, "sse")) == (len(amounts) == 4)
    assert concerns(scope, world.signed(AddLegs(trade.id, SSE, 2, tuple(LEGS[2:])), "sse")) == (len(amounts) == 4)
    world.do(settle(trade.id, "sse"), "sse")
    assert {each.amount for each in asked(world, reader, Settled, "settled", world.height, 0).lines} <= set(amounts)


def test_a_side_affirms_a_digest_that_has_its_own_fee_and_not_the_others():
    world, trade = entered()
    alice, bob = (asked(world, name, InstructionStatement, "instruction", trade.id).digest for name in ("alice", "bob"))
    assert bob == replace(trade, legs=(*LEGS[:2], LEGS[3])).digest
    for wrong in (alice, replace(trade, legs=tuple(LEGS[:2])).digest):
        world.refuse("bad_legs", Affirm(trade.id, account("bob"), wrong), "bob")
    world.do(Affirm(trade.id, account("bob"), bob), "bob")
    assert asked(world, "bob", InstructionStatement, "instruction", trade.id).digest == bytes(32)
    world.do([Affirm(trade.id, account("alice"), trade.digest), settle(trade.id, "alice")], "alice")
    assert world.free("sse", CASH) == 31 + 47


def test_version_4_takes_only_the_digest_of_all_legs():
    world, trade = entered(rules_version=4)
    assert asked(world, "bob", InstructionStatement, "instruction", trade.id).digest == trade.digest
    own = replace(trade, legs=(*LEGS[:2], LEGS[3])).digest
    world.refuse("bad_legs", Affirm(trade.id, account("bob"), own), "bob")


def test_the_trade_feed_hides_what_the_other_side_paid_to_a_venue_that_deals():
    legs = [leg("alice", "sse", BOND, 10), leg("sse", "alice", CASH, 969)]
    legs += [leg("sse", "bob", BOND, 10), leg("bob", "sse", CASH, 1_047)]
    world, trade = entered("alice", "bob", legs=legs)
    for reader, sellers in (("alice", ["alice"]), ("bob", ["sse"]), ("sse", ["alice", "sse"])):
        read = Reading(world.version, world.place, key(reader).public_key)
        assert [each.seller for each in _Pricing(read).of_instruction(trade.id, Moment(1, 1))] == sellers


def test_a_commission_is_hidden_and_a_price_paid_to_an_agent_is_not():
    world = founded()
    commission = instruct("bob", [*dvp(), leg("bob", "broker", CASH, 9)], "alice")
    to_agent = marked(instruct("bob", [dvp()[0], leg("bob", "broker", CASH, 1_000)], "alice"))
    world.do([commission, to_agent], "bob")
    close(world)
    for each in (commission, to_agent):
        legs = asked(world, "alice", InstructionStatement, "instruction", each.id).legs
        assert [one.amount for one in legs] == [10, 1_000]


def test_a_customers_commission_to_its_broker_is_hidden_and_left_out_of_the_digest():
    """Only the label shows that a payment within the buyer's firm is a charge."""
    world, alice = with_customer(), account("alice")
    customer = open_sub(world)
    legs = Leg(alice, customer, BOND, 10), Leg(customer, alice, CASH, 1_000), Leg(customer, BROKER, CASH, 9)
    trade = instruct("sse", legs, origin=Origin.VENUE)
    world.do([SetVenue(account("csdc"), BOND, SSE, True), trade], "csdc", "sse")
    close(world)
    found = asked(world, "alice", InstructionStatement, "instruction", trade.id)
    assert [each.amount for each in found.legs] == [10, 1_000]
    assert found.digest == replace(trade, legs=legs[:2]).digest
    assert not concerns(Reader(world.version, key("alice").public_key), world.signed(trade, "sse"))
    world.do(Affirm(trade.id, alice, found.digest), "alice")
