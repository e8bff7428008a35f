"""Taking the counterparty's terms keeps a firm's own charges and accounts, and books a trade once."""

from dataclasses import replace

import pytest

from p2pledger.market.reading.access import NoView
from p2pledger.primitives.chain.transactions import decode_operation
from p2pledger.primitives.market.approvals import DecideApproval, ExecuteApproved
from p2pledger.primitives.market.instructions import Cancel, SetHold, own_reference_salt
from p2pledger.primitives.responses.firm_trade import FirmTrade
from p2pledger.primitives.responses.matching import Affirmation, AffirmationSalt
from p2pledger.primitives.responses.open_trades import OpenTrades
from tests.market.closing import close
from tests.market.days.day import PAYING_AGENT
from tests.market.days.market import ACCOUNTS
from tests.market.features.approvals.requests import requesting
from tests.market.features.settlement.fails import run
from tests.market.features.settlement.priced import corrected, founded, read_legs, report, send, side, status
from tests.market.reading.queries import seen
from tests.market.small_market import key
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


def test_no_correction_is_proposed_that_changes_the_legs_of_a_side_with_a_paying_agent(world):
    own, other = (
        side(*firms, f"a>b 7 shares, b>{PAYING_AGENT} {price} price") for firms, price in (("ab", 707), ("ba", 700))
    )
    send(world, own, other)
    with pytest.raises(NoView, match="your side OWN-a cannot be corrected, because it has a paying agent"):
        affirming(world, other, chosen=own.id)


COMMISSIONED = "a>a/1 7 shares, a/1>a {} price, a/1>a 5 charge"


@pytest.mark.parametrize("theirs", ["a>a/1 7 shares, a/1>a 705", "a>a/1 7 shares, a/1>a 700, a/1>a 5"])
def test_a_side_with_a_commission_within_its_firm_takes_terms_without_one(world, theirs):
    send(world, own := side("a", "a/1", COMMISSIONED.format(700)), other := side("a/1", "a", theirs))
    send(world, correction := affirming(world, other, chosen=own.id))
    assert (correction.legs, status(world, own)) == (read_legs(theirs)[0], "matched")


def test_no_correction_is_proposed_that_keeps_a_commission_within_a_firm(world):
    own, other = side("a", "a/1", COMMISSIONED.format(707)), side("a/1", "a", COMMISSIONED.format(700))
    send(world, own, other)
    with pytest.raises(NoView, match="charge between the traders: cancel it, and enter it again"):
        affirming(world, other, chosen=own.id)


def test_a_pending_correction_answers_the_trade(world):
    send(world, own := side("a", "b", WRONG), other := side("b", "a", SALE))
    world.do(requesting(A, [[affirming(world, other, chosen=own.id)]], at(TODAY + 1)), "a")
    with pytest.raises(NoView, match="your side OWN-a of this trade awaits approval"):
        affirming(world, other, "A-2")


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


def prepared(world, target, own_reference, account=A, *, may_wait=False):
    """Return the operations of a request that affirms in the present state, and its side.

    A side that ``may_wait`` does not name its target, as under rules version 9.
    """
    salt = seen(world, AffirmationSalt, "affirmation_salt", target.id, account, reader="a").salt
    answer = seen(world, Affirmation, "affirmation", target.id, account, own_reference, "", b"", reader="a")
    own, expires_ms = decode_operation(answer.operation), world.now_ms + 60_000
    own = replace(own, answers=b"") if may_wait else own
    return requesting(A, [[own]], expires_ms, own_reference_salt(own_reference), [bytes.fromhex(salt)]), own


def execute(world, request, own):
    world.do([ExecuteApproved(request[0].id, A, 1, (key("a").public_key,)), own], "a")


@pytest.mark.parametrize("is_executed", [False, True])
@pytest.mark.parametrize(
    ("target", "account"),
    [
        pytest.param(side("b", "a", SALE), A, id="another firm's side"),
        pytest.param(report(SALE), A, id="a venue's trade"),
        pytest.param(side("a/2", "a/1", "a/1>a/2 7 shares, a/2>a/1 700"), ACCOUNTS["a/1"], id="two customers"),
    ],
)
def test_of_two_affirmations_that_are_prepared_at_once_the_second_is_refused(world, target, account, is_executed):
    send(world, target)
    (first, own), (second, _) = (prepared(world, target, each, account) for each in ("A-1", "A-2"))
    world.do(first, "a")
    if is_executed:
        execute(world, first, own)
    world.refuse("bad_approval", second, "a")


@pytest.mark.parametrize("ending", ["rejected", "expired", "cancelled"])
def test_an_affirmation_that_came_to_nothing_blocks_no_later_one(world, ending):
    send(world, target := side("b", "a", WRONG))
    request, own = prepared(world, target, "A-1", may_wait=ending == "cancelled")
    world.do(request, "a")
    send(world, corrected(target, SALE))
    assert trades(world)[target.id].approvals == (request[0].id,), "the step was prepared for other terms"
    assert ("affirm_own", A) not in actions(trades(world)[target.id])
    if ending == "rejected":
        world.do(DecideApproval(request[0].id, A, False), "a")
    elif ending == "expired":
        run(world, request[0].expires_ms + 1)
    else:
        execute(world, request, own)
        world.do(Cancel(own.id, A), "a")
    assert ("affirm_own", A) in actions(trades(world)[target.id])
    (request, own), (rival, _) = (prepared(world, target, each) for each in ("A-2", "A-3"))
    world.do(request, "a")
    world.refuse("bad_approval", rival, "a")
    execute(world, request, own)
    assert status(world, own) == "matched"


def test_each_customer_of_one_broker_affirms_their_trade_on_a_venue(world):
    send(world, trade := report("a/1>a/2 7 shares, a/2>a/1 700"))
    requests = [prepared(world, trade, f"A-{number}", ACCOUNTS[f"a/{number}"]) for number in (1, 2)]
    for request, _ in requests:
        world.do(request, "a")
    for request, own in requests:
        execute(world, request, own)
        assert status(world, own) == "linked"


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
