"""A side that affirms an instruction joins that very one, or is refused."""

from dataclasses import replace

import pytest

from p2pledger.primitives.chain.transactions import decode_operation
from p2pledger.primitives.market.instructions import Affirm, Cancel, own_reference_salt
from p2pledger.primitives.responses.matching import Affirmation, SideStatus
from tests.market.closing import close
from tests.market.days.market import ACCOUNTS
from tests.market.features.settlement.priced import SSE, corrected, founded, report, send, side, status
from tests.market.reading.queries import seen

A, B = ACCOUNTS["a"], ACCOUNTS["b"]
SALE = "a>b 7 shares, b>a 700"
TARGETS = [
    pytest.param(side("b", "a", SALE), A, id="another firm's side"),
    pytest.param(side("b/1", "a/1", "a/1>b/1 7 shares, b/1>a/1 700"), ACCOUNTS["a/1"], id="two firms' customers"),
    pytest.param(side("a/2", "a/1", "a/1>a/2 7 shares, a/2>a/1 700"), ACCOUNTS["a/1"], id="a cross"),
    pytest.param(report(SALE), A, id="a venue's trade"),
    pytest.param(replace(report(SALE), reference=""), A, id="a venue's trade without a reference"),
]


@pytest.fixture
def world():
    made = founded()
    made.witnessed = False
    close(made)
    return made


def affirming(world, target, own_reference, account=A):
    answer = seen(world, Affirmation, "affirmation", target.id, account, own_reference, "", b"", reader="a")
    return decode_operation(answer.operation)


def twin(target):
    reference, own_reference = target.reference and "TWIN", target.own_reference and "TWIN"
    return replace(target, salt=own_reference_salt("TWIN"), reference=reference, own_reference=own_reference)


def trade_of(world, instruction):
    return seen(world, SideStatus, "side_status", instruction.id, reader="a").trade


@pytest.mark.parametrize(("target", "account"), TARGETS)
def test_a_second_affirmation_is_refused_even_beside_an_equal_trade(world, target, account):
    send(world, target)
    first, second = (affirming(world, target, each, account) for each in ("A-1", "A-2"))
    send(world, first, twin(target))
    world.refuse("already_matched", second, "a")
    world.refuse("identifier_used", first, "a")


@pytest.mark.parametrize("order", [1, -1])
@pytest.mark.parametrize(("target", "account"), TARGETS)
def test_equal_instructions_are_affirmed_in_any_order(world, target, account, order):
    send(world, *(targets := (target, twin(target))[::order]))
    answers = {each: affirming(world, each, f"A-{number}", account) for number, each in enumerate(targets)}
    for each in (target, twin(target)):
        send(world, answers[each])
        assert trade_of(world, answers[each]) == trade_of(world, each) != b""


def test_an_outdated_affirmation_leaves_its_reference_free(world):
    send(world, target := side("b", "a", "a>b 7 shares, b>a 707"))
    outdated = affirming(world, target, "A-1")
    send(world, corrected(target, SALE))
    world.refuse("not_matched", outdated, "a")
    send(world, own := affirming(world, target, "A-1"))
    assert status(world, own) == "matched"


def test_an_affirmation_of_a_cancelled_instruction_takes_no_equal_one(world):
    send(world, target := side("b", "a", SALE))
    late = affirming(world, target, "A-1")
    send(world, Cancel(target.id, B), twin(target))
    world.refuse("instruction_closed", late, "a")


def test_an_affirmation_of_a_cancelled_venues_trade_is_refused_as_closed(world):
    send(world, target := report(SALE))
    late = affirming(world, target, "A-1")
    send(world, *(Cancel(target.id, each) for each in (A, B, SSE)))
    world.refuse("instruction_closed", late, "a")


def test_an_affirmation_follows_a_side_that_a_report_has_linked_meanwhile(world):
    send(world, target := side("b", "a", SALE, "T"))
    first, second = (affirming(world, target, each) for each in ("A-1", "A-2"))
    send(world, trade := report(SALE), first)
    assert trade_of(world, first) == trade.id
    world.refuse("already_matched", second, "a")


def test_a_report_that_is_linked_to_the_firms_trade_can_be_affirmed_once(world):
    send(world, trade := side("b", "a", SALE, "T"))
    world.do(Affirm(trade.id, A, trade.digest), "a")
    send(world, target := report(SALE))
    first, second = (affirming(world, target, each) for each in ("A-1", "A-2"))
    send(world, first)
    assert trade_of(world, first) == trade.id
    world.refuse("already_matched", second, "a")


@pytest.mark.parametrize("reference", ["", "T"])
def test_an_affirmation_does_not_wait_for_a_venues_report(world, reference):
    send(world, target := side("b", "a", SALE, reference))
    own = replace(affirming(world, target, "A-1"), venue=SSE)
    assert "affirm the venue's report" in world.refuse("not_matched", own, "a")
    send(world, trade := report(SALE))
    send(world, own := affirming(world, trade, "A-1"))
    assert trade_of(world, own) == trade.id


def test_an_affirmation_that_may_repeat_a_venues_trade_needs_its_place(world):
    send(world, report(SALE), target := side("b", "a", SALE, otc=True))
    own = affirming(world, target, "A-1")
    world.refuse("ambiguous_affirmation", own, "a")
    send(world, replace(own, otc=True))
    assert status(world, own) == "matched"


@pytest.mark.parametrize("target", [side("b", "a", SALE), report(SALE)], ids=["side", "venue's trade"])
def test_a_stranger_cannot_tell_whether_an_instruction_exists(world, target):
    guess = replace(side("c", "b", "c>b 7 shares, b>c 700"), answers=target.id)
    before = world.refuse("unknown_instruction", guess, "c")
    send(world, target)
    assert world.refuse("unknown_instruction", guess, "c") == before


def test_a_side_for_a_third_firm_does_not_match_the_instruction_that_it_names(world):
    send(world, target := side("b", "a", SALE))
    world.refuse("not_matched", replace(side("a", "c", SALE), answers=target.id), "a")


def test_both_cores_agree_about_an_answer():
    world = founded()
    send(world, target := side("b", "a", SALE))
    first, second = (affirming(world, target, each) for each in ("A-1", "A-2"))
    send(world, first)
    world.refuse("already_matched", second, "a")
