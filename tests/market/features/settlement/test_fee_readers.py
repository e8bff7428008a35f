"""Who reads a fee in a closed network, and which digests may omit it (protocol/queries.md, "Fees")."""

from dataclasses import replace

import pytest

from p2pledger.market.features.settlement.legs.fees import reveals_fees, visible_added_charges, visible_legs
from p2pledger.market.reading.readers import Reader
from tests.market.closing import close
from tests.market.features.settlement.written_trades import (
    SALE,
    affirmation,
    as_text,
    hold,
    instruction,
    market,
    pair,
    purchase,
    read_legs,
    report,
    sale,
    send,
    verdict,
)
from tests.market.small_market import key
from tests.market.trading import state

TAXED = f"{SALE}, b>tax 5"
DEALT = "a>b 6 shares, b>sse 601 price, sse>a 599 price"
SOLD_BY_VENUE = "sse>b 6 shares, b>sse 600 price, c>agent 100 price"


def reader_after(name, *transactions):
    """Return the market, which is closed after these transactions, and one party's reader."""
    world = market()
    send(world, *transactions)
    close(world, "csdc", "ccdc", "pboc")
    return world, Reader(world.version, key(name).public_key)


def shown(name, made, *transactions):
    world, reader = reader_after(name, *transactions)
    return as_text(visible_legs(reader, world.books, made.id, state(world, made.id)))


@pytest.mark.parametrize(
    ("name", "expected"),
    [("b", "a>b 6 shares, b>sse 601, sse>a 599, c>tax 1"), ("c", "a>b 6 shares, c>tax 1")],
)
def test_only_the_halves_of_a_pair_read_both_prices_of_a_dealing_venue(name, expected):
    sold, bought = pair(f"{DEALT}, c>tax 1 charge")
    assert shown(name, sold, sold, bought) == expected


@pytest.mark.parametrize("stated", [SALE, TAXED])
@pytest.mark.parametrize("earlier", [[], [report(TAXED)]], ids=["a pair", "linked sides"])
def test_a_firm_reads_a_charge_in_the_other_firms_side_if_its_own_has_stated_it(earlier, stated):
    bought = purchase(TAXED, "T")
    assert shown("a", bought, *earlier, sale(stated, "T"), bought) == stated


def test_a_firm_that_states_a_fee_to_a_dealing_venue_does_not_read_the_price_between_the_same_accounts():
    fill, sold = report(f"{DEALT}, b>sse 1 charge"), sale("a>b 6 shares, sse>a 599 price, b>sse 1 charge", "T")
    assert shown("a", fill, fill, sold) == "a>b 6 shares, sse>a 599, b>sse 1"


@pytest.mark.parametrize(("stated", "expected"), [(SALE, ""), (TAXED, "b>tax 3")])
def test_a_firm_reads_a_reports_addition_to_a_charge_that_it_has_stated(stated, expected):
    sold, bought = sale(stated, "T"), purchase(TAXED, "T")
    world, reader = reader_after("a", sold, bought, hold(sold, "a"), report(f"{SALE}, b>tax 8"))
    assert as_text(visible_added_charges(reader, world.books, sold.id, state(world, sold.id))) == expected


@pytest.mark.parametrize(
    ("name", "made", "expected"),
    [
        pytest.param("a", sale(TAXED), False, id="its own operation"),
        pytest.param("a", purchase(TAXED), True, id="the other firm's fee"),
        pytest.param("a", purchase(f"{SALE}, c>agent 3"), True, id="a third firm's fee"),
        pytest.param("a", purchase("a>b 6 shares, b>a 600 price, b>agent 400 price"), False, id="a marked price"),
        pytest.param("c", report(SOLD_BY_VENUE), True, id="a price of the reporting venue"),
        pytest.param("c", instruction("sse", "b", SOLD_BY_VENUE), False, id="a price of a venue as a trader"),
        pytest.param("c", sale(), False, id="complete legs"),
        pytest.param("c", sale(leg_count=3), True, id="incomplete legs"),
    ],
)
def test_an_operation_reveals_a_fee_unless_its_reader_has_sent_pays_or_receives_it(name, made, expected):
    _, reader = reader_after(name)
    assert reveals_fees(reader, made) == expected


@pytest.mark.parametrize(
    ("made", "name", "known", "expected"),
    [
        pytest.param(report(f"{TAXED}, b>sse 3"), "a", SALE, "ok", id="all fees of others"),
        pytest.param(report(f"{TAXED}, b>sse 3"), "a", TAXED, "bad_legs", id="only some"),
        pytest.param(report(SOLD_BY_VENUE), "c", "sse>b 6 shares, c>agent 100", "ok", id="the reporting venue's price"),
        pytest.param(
            instruction("sse", "b", SOLD_BY_VENUE), "c", "sse>b 6 shares, c>agent 100", "bad_legs", id="a trader's"
        ),
    ],
)
def test_the_legs_that_an_affirmation_may_omit(made, name, known, expected):
    world = market()
    send(world, made)
    assert verdict(world, affirmation(replace(made, legs=read_legs(known)[0]), name)) == expected
