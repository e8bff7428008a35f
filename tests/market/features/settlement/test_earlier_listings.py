"""Sides and reports that meet a trade listed under earlier rules (protocol/sides.md, "Upgrade")."""

import pytest

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.rules_in_force import RulesRow
from p2pledger.market.conditions.reorganisations import converting_assets
from p2pledger.market.features.settlement.matching import long_search
from p2pledger.market.features.settlement.rows import InstructionRow
from p2pledger.market.features.settlement.trade.trade_keys import SIDE, KeyedInstruction
from p2pledger.primitives.chain.versions import NEWEST_RULES
from tests.market.closing import close
from tests.market.features.corporate_actions.reorganising import MANDATORY, announce, reorganise
from tests.market.features.settlement import sides
from tests.market.features.settlement.fails import run
from tests.market.features.settlement.written_trades import (
    SALE,
    SSE,
    affirmation,
    allocation,
    consents,
    delay_upgrade,
    hold,
    instruction,
    market,
    pair,
    part,
    priced,
    report,
    retire,
    sale,
    send,
    side,
    split_shares,
    status,
    upgrade,
    wait,
)
from tests.market.market_world import founded
from tests.market.trading import TODAY, at, matched, state

BILLED = f"{SALE}, c>sse 30"
"""Version 9 counts the clearing firm's fee as price."""
UNCLEAR = "a>b 6 shares, b>agent 600, b>tax 6"
"""Version 9 lists it under 6.06, and version 10 would refuse it without marks."""
THROUGH_AGENT = "a>b 6 shares, b>agent 600 price"
LATER = {"settle_day": TODAY + 2}


def upgraded(*transactions, rules_version=9):
    world = market(rules_version)
    send(world, *transactions)
    upgrade(world)
    return world


# Trades with an unclear price


@pytest.mark.parametrize(("is_closed", "expected"), [(False, "linked"), (True, "conflicting")])
def test_in_a_closed_network_a_price_of_others_equals_no_charge(is_closed, expected):
    world = upgraded(report("a>b 6 shares, b>a 100, b>agent 900"))
    if is_closed:
        close(world, "csdc", "ccdc", "pboc")
    send(world, sold := sale("a>b 6 shares, b>a 100 price, b>agent 900 price", "T"))
    assert status(world, sold) == expected


def test_a_broker_still_states_its_other_customers_charge_there():
    legs = "a/1>a/2 6 shares, a/2>a/1 100{}, a/2>agent 900{}".format
    world = upgraded(report(legs("", "")))
    close(world, "csdc", "ccdc", "pboc")
    send(world, sold := side("a/1", "a/2", legs(" price", " charge"), "T"))
    assert status(world, sold) == "linked"


def test_a_side_with_a_paying_agent_finds_such_a_trade_by_its_legs_from_before_a_merger():
    world = upgraded(fill := report(UNCLEAR, **LATER))
    reorganise(world, MANDATORY["cash_merger"])
    send(world, sold := sale(THROUGH_AGENT, venue=SSE, **LATER))
    assert state(world, sold.id).pair == fill.id


def test_it_waits_for_its_venue_if_that_trade_has_retired():
    world = upgraded(fill := report(UNCLEAR))
    retire(world, fill)
    send(world, sold := sale(THROUGH_AGENT, venue=SSE))
    assert status(world, sold) == "waiting"


def test_it_searches_again_if_it_has_not_read_all_earlier_trades(monkeypatch):
    world = upgraded(fill := report(UNCLEAR))
    with monkeypatch.context() as patch:
        patch.setattr(long_search, "MAX_SEARCHED", 0)
        send(world, sold := sale(THROUGH_AGENT, venue=SSE))
    assert status(world, sold) == "waiting"
    wait(world, 2)
    assert state(world, sold.id).pair == fill.id


@pytest.mark.parametrize(("place", "expected"), [({}, "in doubt"), ({"otc": True}, "waiting")])
def test_an_otc_side_repeats_no_such_report(place, expected):
    world = upgraded(report(UNCLEAR))
    send(world, sold := sale(**place))
    assert status(world, sold) == expected


def test_an_otc_side_may_repeat_such_an_allocation_without_a_venue():
    block = instruction("a", "b", UNCLEAR)
    world = upgraded(block, affirmation(block, "b"), allocation(block.id, b1=6))
    send(world, sold := sale(otc=True))
    assert status(world, sold) == "in doubt"


# Trades with a clear price


@pytest.mark.parametrize(("limit", "expected"), [(1, "matched"), (0, "in doubt")])
def test_a_report_is_in_doubt_unless_it_has_read_all_earlier_pairs_at_other_prices(limit, expected, monkeypatch):
    world = upgraded(*pair(priced(500)))
    monkeypatch.setattr(long_search, "MAX_SEARCHED", limit)
    send(world, fill := report())
    assert status(world, fill) == expected


@pytest.mark.parametrize(("cash", "expected"), [(605, "in doubt"), (606, "matched")])
def test_the_tolerance_of_a_pair_counts_before_the_pass_has_moved_it(cash, expected, monkeypatch):
    world = market(9)
    send(world, *pair(BILLED, tolerance=5))
    delay_upgrade(world, monkeypatch)
    send(world, fill := report(priced(cash)))
    assert status(world, fill) == expected


@pytest.mark.parametrize(("cash", "expected"), [(600, "in doubt"), (601, "waiting")])
def test_the_tolerance_of_an_allocation_that_needs_no_move_does_not_count(cash, expected):
    block = instruction("a", "b", tolerance=5)
    world = upgraded(block, affirmation(block, "b"), allocation(block.id, b1=6))
    send(world, sold := sale(priced(cash)))
    assert status(world, sold) == expected


@pytest.mark.parametrize(("cash", "expected"), [(600, "in doubt"), (400, "waiting")])
def test_the_whole_price_of_a_trade_with_a_part_counts_before_the_pass_has_moved_it(cash, expected, monkeypatch):
    world, fill = market(9), report(BILLED)
    send(world, fill, consents("a", "b", "c"), part(fill.id, 2))
    delay_upgrade(world, monkeypatch)
    send(world, sold := sale(priced(cash)))
    assert status(world, sold) == expected


# The passes


def test_the_pass_offers_a_split_trade_to_a_side_that_it_has_read_before():
    world, sold = market(9), sale(venue=SSE, **LATER)
    fill = next(each for number in range(99) if (each := report(BILLED, number=number, **LATER)).id > sold.id)
    send(world, fill, sold)
    split_shares(world)
    assert status(world, sold) == "waiting"
    upgrade(world)
    assert state(world, sold.id).pair == fill.id


def test_a_trade_from_version_8_is_listed_with_the_quantity_from_before_its_part():
    fill = report()
    world = upgraded(fill, consents("a", "b"), part(fill.id, 2), rules_version=8)
    send(world, sold := sale(venue=SSE))
    assert state(world, sold.id).pair == fill.id


def test_one_half_stands_for_a_pair_from_the_first_block_of_version_8(monkeypatch):
    """A search among the earlier trades with its reference does not list it again."""
    world, (sold, bought) = market(7), pair(SALE, "T")
    delay_upgrade(world, monkeypatch)
    world.rules_version = 8
    send(world, bought, sold)
    world.rules_version = 10
    send(world, further := sale(priced(700), "T", own="FURTHER"))
    by_reference = {key[38:70] for key, _ in world.books.rows(KeyedInstruction) if key[37] == SIDE}
    assert by_reference == {bought.id, further.id}


def test_a_side_passes_an_earlier_trade_with_its_reference_in_a_security_that_is_being_split():
    world = market(7, due_per_block=1)
    send(world, report(**LATER))
    announce(world, MANDATORY["split"])
    run(world, at(TODAY + 1) - 1)
    while not converting_assets(world.books):
        world.block()
    world.rules_version = 10
    send(world, sold := sale("a>b 6 bonds, b>a 600", "T", **LATER))
    assert (status(world, sold), bool(converting_assets(world.books))) == ("waiting", True)


def test_the_pass_of_version_9_places_no_conflicting_side():
    """A side adds charges only from version 9 on."""
    world, sold = market(8), sale(f"{SALE}, a>tax 2", "T")
    send(world, report(), sold)
    upgrade(world, 9)
    assert status(world, sold) == "conflicting"
    upgrade(world)
    assert status(world, sold) == "linked"


def test_the_pass_leaves_a_held_side_whose_conflict_has_lapsed_with_its_retired_trade():
    world, fill, sold = market(9), report(), sale(priced(601), "T", venue=SSE)
    send(world, sold, hold(sold, "a"), fill, hold(fill, "a", False))
    retire(world, fill)
    before = state(world, sold.id)
    upgrade(world)
    assert state(world, sold.id) == before


def test_a_side_with_a_reference_is_linked_to_an_old_pair_whose_second_half_alone_gives_it():
    world, dates = market(7, retention_days=2), {"trade_day": TODAY - 2, "settle_day": TODAY - 2}
    send(world, instruction("a", "b", **dates), instruction("b", "a", SALE, "T", **dates))
    upgrade(world)
    send(world, sold := sale(SALE, "T", **dates))
    assert status(world, sold) == "linked"


def test_a_side_may_repeat_a_trade_although_all_instructions_had_retired_before_the_upgrade():
    world = founded(rules_version=7)
    world.set_parameters(retention_days=1)
    trade = matched(world)
    world.pass_days(3)
    assert world.row(InstructionRow, trade) is None
    with world.version.branch() as branch:  # As the vote for the upgrade does.
        books = Books(branch)
        books.put(RulesRow, NEWEST_RULES.to_bytes(4), RulesRow(epoch=1))
        books.post(branch)
        world.keep(branch)
    upgrade(world)
    world.refuse("before_window", sides.sale(reference="T", settle_day=TODAY), "alice")
