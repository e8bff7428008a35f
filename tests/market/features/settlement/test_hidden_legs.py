"""The legs that a closed network hides, and those that an instruction may state there (docs/market/charges.md)."""

from dataclasses import replace

import pytest

from p2pledger.market.reading.readers import Reader
from p2pledger.market.serving.contents import concerns
from p2pledger.primitives.chain.transactions import decode_operation
from p2pledger.primitives.market.instructions import Leg
from p2pledger.primitives.responses.matching import Affirmation
from p2pledger.primitives.responses.views import InstructionStatement
from tests.market.closing import close
from tests.market.features.settlement.written_trades import (
    ACCOUNTS,
    SALE,
    SSE,
    as_text,
    instruction,
    market,
    purchase,
    read_legs,
    report,
    sale,
    send,
    signed,
    verdict,
)
from tests.market.market_world import OTHER_CASH
from tests.market.reading.queries import asked
from tests.market.small_market import key

KEEPERS = "csdc", "ccdc", "pboc"


def closed(*made):
    """Return a market that was closed after these instructions had entered."""
    world = market()
    send(world, *made)
    close(world, *KEEPERS)
    return world


def shown(world, reader, made):
    return as_text(asked(world, reader, InstructionStatement, "instruction", made.id).legs)


@pytest.mark.parametrize(("stated", "expected"), [(SALE, SALE), (f"{SALE}, b>tax 5", f"{SALE}, b>tax 5")])
def test_a_firm_sees_the_other_firms_charge_only_if_its_side_has_stated_it(stated, expected):
    fill = report(f"{SALE}, b>tax 5")
    assert shown(closed(fill, sale(stated, "T")), "a", fill) == expected


def test_a_payment_to_a_venue_is_no_fee_in_an_instruction_without_a_security():
    made = instruction("a", "b", "b>a 600, a>sse 5")
    assert shown(closed(made), "b", made) == "b>a 600, a>sse 5"


@pytest.mark.parametrize(
    ("made", "is_readable"),
    [
        pytest.param(purchase("a>b/1 6 shares, b/1>a 100"), True, id="no fee"),
        pytest.param(purchase("a>b/1 6 shares, b/1>a 100, b/1>b 900"), False, id="a commission above the price"),
        pytest.param(purchase("a>b 6 shares, b>agent 700, b>sse 2"), True, id="two payments to agents"),
        pytest.param(purchase("a>b 6 shares, b>agent 700, b>sse 2", venue=SSE), False, id="one is to its venue"),
        pytest.param(
            replace(purchase(), legs=(read_legs(SALE)[0][0], Leg(ACCOUNTS["b"], ACCOUNTS["a"], OTHER_CASH, 1))),
            True,
            id="an unknown money",
        ),
    ],
)
def test_the_counterparty_reads_an_unmarked_transaction_unless_version_9_would_infer_a_fee(made, is_readable):
    world = closed()
    assert concerns(Reader(world.version, key("a").public_key), signed(world, made)) == is_readable


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        pytest.param("a>sse 6 shares, sse>a 600, b>tax 1", "ok", id="the price of a venue that is a trader"),
        pytest.param("a/1>a 5 price, a>a/1 6 shares", "ok", id="a price within another firm"),
        pytest.param("a/1>a 5 charge, a>a/1 6 shares", "not_permitted", id="a charge before the delivery"),
        pytest.param("a>a/1 6 shares, a/1>a 5 charge", "not_permitted", id="a charge after it"),
    ],
)
def test_an_instruction_states_the_prices_of_others_and_not_their_charges(text, expected):
    assert verdict(closed(), instruction("b", "a", text)) == expected


@pytest.mark.parametrize(
    ("reported", "stated"),
    [(f"{SALE}, c>sse 3", SALE), ("a>b 6 shares, b>agent 700", "a>b 6 shares")],
    ids=["a third firm's fee", "a paying agent"],
)
def test_under_version_9_an_affirmation_states_only_the_legs_between_the_firms(reported, stated):
    world, fill = market(9), report(reported)
    send(world, fill)
    found = asked(world, "a", Affirmation, "affirmation", fill.id, ACCOUNTS["a"], "OWN", "", b"")
    assert as_text(decode_operation(found.operation).legs) == stated


def test_under_version_9_an_affirmation_has_no_marks():
    world, sold = market(9), sale("a>b 6 shares, b>agent 700")
    send(world, sold)
    found = asked(world, "b", Affirmation, "affirmation", sold.id, ACCOUNTS["b"], "OWN", "", b"")
    made = decode_operation(found.operation)
    assert (made.legs, made.labels) == (sold.legs, ())
