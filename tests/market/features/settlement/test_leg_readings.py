"""What other rules read from a trade's legs, and from the refusal of one of them."""

import pytest

from p2pledger.market.features.settlement.legs.description import describe_instruction, opposing_parties
from p2pledger.market.features.settlement.legs.former_legs import agreed_legs, outturn_assets
from p2pledger.market.features.settlement.rows import IsoReason, legs_of
from p2pledger.market.features.settlement.trade.obstacles import (
    LegRefused,
    iso_reason_of,
    short_leg_of,
    unfunded_leg_of,
)
from p2pledger.market.rule import Refused
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.market.instructions import Affirm, Instruct
from p2pledger.primitives.names import AssetKind
from p2pledger.primitives.reasons import Reason
from tests.market.features.corporate_actions.reorganising import MANDATORY, NEW_SHARE, reorganise
from tests.market.features.settlement.written_trades import (
    ACCOUNTS,
    SALE,
    affirmation,
    as_text,
    market,
    pair,
    priced,
    read_legs,
    report,
    send,
)
from tests.market.market_world import account
from tests.market.trading import TODAY, state


@pytest.mark.parametrize(("has_side", "code"), [(True, Instruct.code), (False, Affirm.code)])
def test_a_counterparty_consents_by_the_operation_with_which_it_has_agreed(has_side, code):
    world, (sold, bought) = market(), pair("a>b 6 shares")
    send(world, sold, bought if has_side else affirmation(sold, "b"))
    trade = describe_instruction(state(world, sold.id), legs_of(world.books, sold.id))
    assert trade.consents == {sold.by: Instruct.code, bought.by: code}


@pytest.mark.parametrize(
    ("text", "are_opposed"),
    [
        ("a/1>a/2 6 shares, a/2>tax 1", True),
        ("a/1>b 6 shares, a/2>a/1 1", False),
        ("a/1>a/2 1", True),
        ("a/1>b 1", False),
    ],
)
def test_two_customers_oppose_each_other_only_in_a_trade_within_their_firm(text, are_opposed):
    world = market()
    party_of = opposing_parties(world.books, world.place, read_legs(text)[0])
    assert (party_of(ACCOUNTS["a/1"]) != party_of(ACCOUNTS["a/2"])) == are_opposed


def test_version_9_infers_a_charge_for_money_within_one_firm_and_not_for_a_delivery():
    world, fill = market(9), report(f"{SALE}, a/1>a/2 1 bonds, a/1>a 1")
    send(world, fill)
    assert [each.is_charge for each in legs_of(world.books, fill.id)] == [False, False, False, True]


@pytest.mark.parametrize(
    ("names", "added"), [(["split", "split"], set()), (["spin_off"], {NEW_SHARE}), (["merger"], set())], ids=str
)
def test_a_transformed_trade_keeps_its_agreed_legs_and_knows_the_assets_that_were_added(names, added):
    world, fill = market(), report(priced(700, 7), settle_day=TODAY + 9)
    send(world, Issue(NEW_SHARE, account("issuer"), 100_000), fill)
    for name in names:
        reorganise(world, MANDATORY[name])
    books, row = world.books, state(world, fill.id)
    assert as_text(agreed_legs(books, fill.id, row)) == priced(700, 7)
    assert outturn_assets(books, fill.id, row, legs_of(books, fill.id)) == added


@pytest.mark.parametrize(
    ("reason", "short", "unfunded", "code", "code_if_locked"),
    [
        (Reason.INSUFFICIENT_FREE, 2, 2, IsoReason.MONY, IsoReason.MONY),
        (Reason.ORDER_STOPS, None, 2, IsoReason.SBLO, IsoReason.SBLO),
        (Reason.QUARANTINED, None, None, IsoReason.NARR, IsoReason.SBLO),
        (Reason.NOT_PERMITTED, None, None, IsoReason.NARR, IsoReason.NARR),
    ],
)
def test_the_refusal_of_a_payment_names_its_leg_only_if_money_can_cure_it(
    reason, short, unfunded, code, code_if_locked
):
    refusal = LegRefused(Refused(reason), 2, AssetKind.MONEY)
    assert (short_leg_of(refusal), unfunded_leg_of(refusal)) == (short, unfunded)
    assert [iso_reason_of(refusal, is_locked=each) for each in (False, True)] == [code, code_if_locked]


@pytest.mark.parametrize(("reason", "code"), [(Reason.INSUFFICIENT_FREE, "NARR"), (Reason.ORDER_STOPS, "SBLO")])
def test_the_refusal_of_a_whole_trade_names_no_leg(reason, code):
    refusal = Refused(reason)
    assert (short_leg_of(refusal), unfunded_leg_of(refusal)) == (None, None)
    assert iso_reason_of(refusal, is_locked=False) == code
