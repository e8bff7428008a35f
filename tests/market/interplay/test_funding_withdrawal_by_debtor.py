"""An issuer has defaulted on a coupon. It withdraws a funded dividend, and passes that money on."""

import pytest

from p2pledger.market.conditions.debts import unreserved
from p2pledger.market.sweep import next_work_ms
from p2pledger.primitives.chain.transactions import Issue, Lock, Release, Transfer
from p2pledger.primitives.market.actions import ActionKind, AnnounceAction, FundAction, WithdrawAction
from p2pledger.primitives.market.credit import CommitUnits, ReleaseUnits
from p2pledger.primitives.market.escrow import OpenEscrow, ReturnEscrow
from p2pledger.primitives.market.instruments import SetVenue
from p2pledger.primitives.market.reorganisations import Elect
from tests.market.features.corporate_actions.reorganising import VOLUNTARY, announce, with_outturns
from tests.market.features.obligations.obligations import debts, owed, retry
from tests.market.market_world import BOND, CASH, DAY_MS, SHARE, account, founded
from tests.market.trading import TODAY, salt

ISSUER = account("issuer")


def test_withdrawn_funding_goes_to_the_unpaid_bondholders() -> None:
    world = founded()
    coupon = AnnounceAction(ISSUER, salt(), ActionKind.INTEREST, BOND, 1, CASH, 5, TODAY, TODAY + 1)
    dividend = AnnounceAction(ISSUER, salt(), ActionKind.DIVIDEND, SHARE, 1, CASH, 5, TODAY + 49, TODAY + 50)
    world.do([Issue(CASH, ISSUER, 10_000), coupon, dividend], "issuer", "csdc", "icbc")
    world.do(FundAction(dividend.id, CASH, 10_000), "issuer")
    world.pass_days(32)
    away = Transfer(ISSUER, account("dave"), CASH, 10_000)
    if world.judged([WithdrawAction(dividend.id), away], "issuer", "csdc")[0] != "ok":
        world.do(WithdrawAction(dividend.id), "issuer", "csdc")
    world.pass_days(1)
    assert (world.free("bob", CASH), world.free("dave", CASH)) == (55_000, 0)


ALICE, BOB, CAROL, DAVE, SSE = map(account, ("alice", "bob", "carol", "dave", "sse"))


def lock(world):
    return Lock(ALICE, SHARE, 1_000, CAROL), Release(ALICE, SHARE, 1_000, CAROL), "carol"


def escrow(world):
    opening = OpenEscrow(ALICE, salt(), SHARE, 1_000, CAROL, after_height=10**6, expires_ms=world.now_ms + 9 * DAY_MS)
    return opening, ReturnEscrow(opening.id, CAROL), "carol"


def commitment(world):
    world.do(SetVenue(account("csdc"), SHARE, SSE, True), "csdc")
    return CommitUnits(ALICE, SSE, SHARE, 1_000), ReleaseUnits(ALICE, ALICE, SSE, SHARE), "alice"


def election(world):
    tender = announce(with_outturns(world), VOLUNTARY["tender"], 9)
    return Elect(ALICE, tender.id, SHARE, 1_000), Elect(ALICE, tender.id, SHARE, 0), "alice"


@pytest.mark.parametrize("way", [lock, escrow, commitment, election])
def test_units_that_return_go_to_the_creditor_first_also_if_they_left_under_version_5(way) -> None:
    world = founded()
    world.rules_version = 5
    setting_aside, returning, signer = way(world)
    world.do(setting_aside, "alice")
    owed(world, (ALICE, BOB, 600), asset=SHARE)
    retry(world)
    world.rules_version, signers = 6, dict.fromkeys(("alice", signer))
    too_much = [returning, Transfer(ALICE, DAVE, SHARE, 401)]
    world.refuse("insufficient_free", too_much, *signers, rule="reserved for obligations")
    world.do([returning, Transfer(ALICE, DAVE, SHARE, 400)], *signers)
    world.block()
    assert (world.free("bob", SHARE), debts(world)) == (600, [])


def test_units_that_a_task_returns_are_reserved_while_their_collection_waits() -> None:
    world = founded()
    world.do(commitment(world)[0], "alice")
    owed(world, (ALICE, BOB, 600), asset=SHARE)
    world.set_parameters(due_per_block=1)
    while not world.free("alice", SHARE):
        world.wait_until(max(next_work_ms(world.version), world.now_ms + 1))
    assert (world.free("alice", SHARE), unreserved(world.books, world.place, ALICE, SHARE)) == (1_000, 400)
