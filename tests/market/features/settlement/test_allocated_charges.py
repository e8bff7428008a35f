"""The charges of a block, its allocations and a transformed pair (protocol/settlement.md, "Charges")."""

import pytest

from p2pledger.market.features.settlement.trade import added_charges
from p2pledger.primitives.market.fails import part_id
from tests.market.features.corporate_actions.reorganising import MANDATORY, reorganise
from tests.market.features.settlement.written_trades import (
    SALE,
    allocation,
    as_text,
    legs_text,
    market,
    open_desk,
    pair,
    purchase,
    report,
    sale,
    send,
    taxes,
    verdict,
)
from tests.market.trading import TODAY, state


@pytest.mark.parametrize(
    ("charge", "heir", "expected"),
    [
        pytest.param("b/2>tax 6", "b2", "ok", id="the payer of a charge to another"),
        pytest.param("b/1>b/2 6", "b2", "self_trade", id="the payee of the block account's charge"),
        pytest.param("b/1>b 6", "desk", "ok", id="another account of that payee"),
    ],
)
def test_an_allocation_pays_no_charge_to_its_own_account(charge, heir, expected):
    world, (sold, bought) = market(), pair(f"a>b/1 6 shares, b/1>a 600, {charge}")
    open_desk(world, "b")
    send(world, sold, bought)
    assert verdict(world, allocation(sold.id, "b/1", **{heir: 6})) == expected


@pytest.mark.parametrize(("limit", "passed_on"), [(4, "b/1>tax 30"), (3, "")])
def test_an_allocation_passes_on_a_late_charge_within_the_limit_on_all_allocations(limit, passed_on, monkeypatch):
    """Otherwise it owes the charge itself, so the tax office gets all of it in both cases."""
    monkeypatch.setattr(added_charges, "_MAX_SHARES", limit)
    world, block = market(), report()
    first = part_id(block.id, 1)
    send(world, block, allocation(block.id, b1=4, b2=2), allocation(first, "b/1", b1=3, b2=1))
    send(world, purchase(f"{SALE}, b>tax 60", "T"))
    assert (as_text(state(world, part_id(first, 1)).added_charges), taxes(world)) == (passed_on, 60)


def test_the_second_half_of_a_pair_gets_a_mergers_outturn_and_not_the_other_firms_charge():
    world, later = market(), {"settle_day": TODAY + 2}
    send(world, sale(f"{SALE}, a>tax 2", **later), bought := purchase(**later))
    reorganise(world, MANDATORY["cash_merger"])
    assert legs_text(world, bought.id) == "a>b 1500, b>a 600"
