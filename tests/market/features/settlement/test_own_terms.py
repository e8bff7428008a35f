"""Taking the counterparty's terms keeps a firm's own charges and accounts, and books a trade once."""

from dataclasses import replace

import pytest

from p2pledger.market.reading.access import NoView
from p2pledger.primitives.chain.transactions import decode_operation
from p2pledger.primitives.market.instructions import SetHold, own_reference_salt
from p2pledger.primitives.responses.firm_trade import FirmTrade
from p2pledger.primitives.responses.matching import Affirmation
from p2pledger.primitives.responses.open_trades import OpenTrades
from tests.market.closing import close
from tests.market.days.market import ACCOUNTS
from tests.market.features.approvals.requests import requesting
from tests.market.features.settlement.priced import founded, read_legs, report, send, side, status
from tests.market.reading.queries import seen
from tests.market.trading import TODAY, at

A, B = ACCOUNTS["a"], ACCOUNTS["b"]
SALE, WRONG = "a>b 7 shares, b>a 700", "a>b 7 shares, b>a 707"


@pytest.fixture
def world():
    made = founded()
    made.witnessed = False
    close(made)
    return made


def affirming(world, target, own_reference="", chosen=b""):
    answer = seen(world, Affirmation, "affirmation", target.id, A, own_reference, "", chosen, reader="a")
    return decode_operation(answer.operation)


def trades(world):
    return {x.terms.id: x for x in seen(world, OpenTrades, "open_trades", A, "", b"", 10, reader="a").lines}


def actions(trade):
    return [(each.action, each.account) for each in trade.actions]


@pytest.mark.parametrize(
    ("ours", "theirs", "expected"),
    [
        pytest.param(f"{WRONG}, a>tax 3", f"{SALE}, b>tax 4", f"{SALE}, a>tax 3", id="each has its own fee"),
        pytest.param(
            "a/1>b 7 shares, b>a/1 707, a>tax 3, a/1>a 2",
            SALE,
            "a/1>b 7 shares, b>a/1 700, a>tax 3, a/1>a 2",
            id="a customer's price stays hers",
        ),
    ],
)
def test_a_correction_keeps_the_firms_charges(world, ours, theirs, expected):
    send(world, own := side("a", "b", ours), other := side("b", "a", theirs))
    correction = affirming(world, other, chosen=own.id)
    assert affirming(world, other, "OWN-a") == correction
    send(world, correction)
    assert (correction.legs, status(world, own)) == (read_legs(expected)[0], "matched")


@pytest.mark.parametrize(
    ("ours", "theirs", "expected"),
    [
        pytest.param("a>tax 3, a>tax 5", "a>tax 5", "a>tax 5, a>tax 3", id="they know one of two"),
        pytest.param("a>tax 3", "a>tax 4", "a>tax 4", id="they state another amount"),
        pytest.param("c>tax 3", "c>tax 3", "c>tax 3", id="a third firm pays"),
    ],
)
def test_a_charge_that_both_sides_state_takes_their_amount(ours, theirs, expected):
    world = founded()
    world.witnessed = False
    send(world, own := side("a", "b", f"{WRONG}, {ours}"), other := side("b", "a", f"{SALE}, {theirs}"))
    send(world, correction := affirming(world, other, chosen=own.id))
    assert (correction.legs, status(world, own)) == (read_legs(f"{SALE}, {expected}")[0], "matched")


def test_a_side_that_differs_from_a_venues_trade_keeps_the_charge_that_it_adds(world):
    own = side("a", "b", f"{WRONG}, a>sse 9, a>tax 3", "T", venue=ACCOUNTS["sse"])
    send(world, trade := report(f"{SALE}, a>sse 8"), own)
    send(world, correction := affirming(world, trade, chosen=own.id))
    assert (correction.legs, status(world, own)) == (read_legs(f"{SALE}, a>tax 3")[0], "linked")


def test_equal_trades_await_approval_until_each_has_one_side(world):
    def request(target, own_reference):
        posting = requesting(
            A, [[affirming(world, target, own_reference)]], at(TODAY + 1), own_reference_salt(own_reference)
        )
        world.do(posting, "a")
        return posting[0].id

    def can_affirm():
        return {key for key, trade in trades(world).items() if ("affirm_own", A) in actions(trade)}

    first, dearer = (
        side("b", "a", SALE),
        replace(side("b", "a", WRONG), salt=own_reference_salt("B-3"), own_reference="B-3"),
    )
    equal = replace(first, salt=own_reference_salt("B-2"), own_reference="B-2")
    send(world, first, equal, dearer)
    requests = [request(first, "A-1")]
    assert can_affirm() == {first.id, equal.id, dearer.id}
    requests.append(request(equal, "A-2"))
    assert can_affirm() == {dearer.id}
    listed = trades(world)
    assert (listed[first.id].approvals, listed[dearer.id].approvals) == (tuple(sorted(requests)), ())
    assert listed[first.id].queues == ("affirm", "approvals", "open")
    with pytest.raises(NoView, match="awaits approval"):
        affirming(world, first, "A-3")
    assert affirming(world, first, "A-1").own_reference == "A-1", "a repeat is left to the request's own checks"


def test_a_broker_holds_a_customers_trade_once_and_knows_the_firm_that_signed_the_other_side(world):
    other = side("b/1", "a", "a>b/1 7 shares, b/1>a 700")
    send(world, other)
    assert trades(world)[other.id].line.by == B
    send(world, own := side("a", "b", "a/1>b 7 shares, b>a/1 700"))
    [trade] = trades(world).values()
    assert trade.line.counterparty == seen(world, FirmTrade, "firm_trade", own.id, A, 0, reader="a").counterparty == B
    [(_, holder)] = [each for each in actions(trade) if each[0] == "hold"]
    world.do(SetHold(own.id, holder, True), "a")
    assert [each for each in actions(trades(world)[own.id]) if each[0] != "cancel"] == [("release", holder)]


def test_naming_a_sub_account_does_not_reveal_its_broker(world):
    send(world, own := side("a", "b/1", "a>b/1 7 shares, b/1>a 700"))
    assert trades(world)[own.id].line.counterparty == ACCOUNTS["b/1"]
