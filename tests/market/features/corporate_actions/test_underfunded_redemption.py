"""A party that only holds a bond for another does not bear the issuer's default on its redemption."""

from __future__ import annotations

import pytest

from p2pledger.market.conditions.published import Published
from p2pledger.market.conditions.valuation import Valuation
from p2pledger.market.features.contracts.rows import ContractStatus
from p2pledger.market.holdings.due import next_due_ms
from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.market.actions import ActionKind
from p2pledger.primitives.market.instruments import SetHolderRules
from p2pledger.primitives.text.dates import day_text
from tests.market.features.contracts.contracts import agreed, begun, emptied, forward, pledge, row_of
from tests.market.features.corporate_actions.bonds import live
from tests.market.features.corporate_actions.servicing import announced, run_to
from tests.market.features.obligations.obligations import ALICE, BOB, DAVE, issuer_with, owed, owed_by_issuer
from tests.market.features.repo import repos
from tests.market.market_world import BOND, CASH, World, account
from tests.market.trading import TODAY, at, calendar


def redeemed(world: World, **terms: object) -> None:
    """Each of the 2,000 bonds is owed 1.00. The issuer's money is shared after 31 days."""
    announced(world, kind=ActionKind.REDEMPTION, per=1, amount=100, **terms)
    run_to(world, at(TODAY + 1))


@pytest.mark.quick_cases("bob-1")
@pytest.mark.parametrize("funds", [1, 80_000])
@pytest.mark.parametrize("buyer", ["bob", "alice"])
def test_a_repo_buyer_passes_on_the_paid_part_and_its_claim(buyer: str, funds: int) -> None:
    """Each batch pays one holder, so the daily valuation runs before one of the two is paid."""
    seller = "alice" if buyer == "bob" else "bob"
    world = issuer_with(funds, due_per_block=1)
    world.do([calendar(), repos.TERMS], "operator", *repos.BOTH)
    repos.publish(world, 0, "1")
    repos.started(world, seller=account(seller), buyer=account(buyer), end_day=TODAY + 32)
    redeemed(world, calendar="TARGET")
    for day in (30, 31, 32, 35):
        world.wait_until(at(TODAY + day, 14, 0, 1))
        while next_due_ms(world.version) <= world.now_ms:
            world.wait_until(world.now_ms + 1)
    claims = owed_by_issuer(world)
    assert sum(claims.values()) == 200_000 - funds
    for name in repos.BOTH:
        assert abs(claims[account(name)] - (100_000 - funds // 2)) <= 1
        assert world.free(name, CASH) + claims[account(name)] == 150_000


@pytest.mark.quick_cases("True")
@pytest.mark.parametrize("is_buyer_late", [False, True])
def test_a_forward_seller_delivers_the_paid_part_and_its_claim(is_buyer_late: bool) -> None:
    world = issuer_with(80_000)
    identifier = begun(world, agreed("bob", "alice", **forward(maturityDate=day_text(TODAY + 35))))
    redeemed(world)
    live(world, TODAY + 34)
    if is_buyer_late:
        emptied(world, "bob")
        live(world, TODAY + 35)
        assert owed_by_issuer(world) == {ALICE: 60_000, BOB: 60_000}, "the claim passes only against the price"
        world.do(Transfer(DAVE, BOB, CASH, 90_000), "dave")
    live(world, TODAY + 36)
    assert row_of(world, identifier).status is ContractStatus.ENDED
    assert owed_by_issuer(world) == {ALICE: 60_000 - 1_200, BOB: 60_000 + 1_200}
    assert world.free("alice", CASH) == 90_000 + 9_950 - 800


def test_a_debtor_that_could_not_deliver_the_bond_passes_on_its_claim() -> None:
    world = issuer_with(80_000)
    world.do(SetHolderRules(account("csdc"), BOND, ("qualified",)), "csdc")
    redeemed(world)
    run_to(world, at(TODAY + 30))
    owed(world, (ALICE, DAVE, 100), asset=BOND)
    live(world, TODAY + 32)
    assert (world.free("dave", CASH), owed_by_issuer(world)) == (4_000, {ALICE: 54_000, BOB: 60_000, DAVE: 6_000})


def test_a_pledged_bond_is_worth_only_the_money_that_waits_for_it() -> None:
    world = issuer_with(80_000)
    pledge(world, begun(world, agreed(**forward(maturityDate=day_text(TODAY + 99)))), "bob", BOND, 100)
    redeemed(world)
    run_to(world, at(TODAY + 31))
    assert Valuation(world.books, Published(books=world.books), CASH, TODAY + 31).worth(BOND, 100) == 4_000
