"""A backlog of scheduled tasks is no outage, and costs a party that has its units nothing."""

import pytest

from p2pledger.ledger.market.features.contracts.rows import ContractStatus
from p2pledger.ledger.market.features.settlement.rows import Settlement
from p2pledger.ledger.market.holdings.backlog import backlog_of
from p2pledger.ledger.market.holdings.due import next_due_ms
from p2pledger.primitives.chain.transactions import Issue, Transfer
from tests.ledger.market import test_fails as fails
from tests.ledger.market.market_world import CASH, SHARE, account, founded
from tests.ledger.market.test_contract_defaults import COSTLY, short_loan
from tests.ledger.market.test_contracts import row_of
from tests.ledger.market.trading import TODAY, at, calendar, offer, state


def busy(world, until_ms, step_ms=60_000):
    """A network that never stops: a block at least every step while a task is due."""
    while (due := next_due_ms(world.version)) is not None and due < until_ms:
        world.wait_until(due if due > world.now_ms else world.now_ms + step_ms)


def flood(world, count, expires_ms):
    if count:
        world.do([offer("bob", expires_ms=expires_ms) for _ in range(count)], "bob")


def failing():
    world = founded(due_per_block=1)
    setup = [calendar(), fails.RULES, fails.price("50"), fails.mandate(fails.ALICE), fails.mandate(fails.BOB)]
    world.do([*setup, Issue(CASH, fails.BOB, 50_100_000)], "operator", "sse", "alice", "bob", "icbc")
    return world, fails.sold(world)


@pytest.mark.parametrize(
    ("offers", "start", "step_ms"),
    [(0, (15, 44), 60_000), (20, (15, 44), 60_000), (40, (15, 44), 60_000), (26, (13, 55), 300_000)],
)
def test_expiring_offers_do_not_erase_the_days_penalties(offers, start, step_ms):
    world, _ = failing()
    flood(world, offers, at(TODAY, *start))
    busy(world, at(TODAY, 18), step_ms)
    assert ([day for day, *_ in fails.charges(world)], backlog_of(world.books)) == ([0], None)


def test_a_seller_whose_retry_waits_in_a_backlog_is_not_fined():
    world, trade = failing()
    flood(world, 20, at(TODAY, 15, 44))
    busy(world, at(TODAY, 15, 40))
    world.do(Issue(SHARE, fails.ALICE, 9_000), "issuer", at_ms=at(TODAY, 15, 45))
    busy(world, at(TODAY + 1, 18))
    assert (fails.charges(world), state(world, trade).settlement) == ([], Settlement.SETTLED)


def test_an_outage_counts_although_the_catch_up_takes_many_blocks():
    world, _ = failing()
    flood(world, 20, at(TODAY, 14, 50))
    busy(world, at(TODAY, 14, 40))
    world.wait_until(at(TODAY, 16, 30))
    busy(world, at(TODAY, 18), 120_000)
    assert fails.charges(world) == []


@pytest.mark.parametrize("offers", [0, 14])
def test_a_borrower_cannot_postpone_its_default_with_expiring_offers(offers):
    world = founded(due_per_block=1)
    loan = short_loan(world)
    due = row_of(world, loan).next_ms
    flood(world, offers, due - 2)
    busy(world, due + 90 * 60_000, 300_000)
    assert row_of(world, loan).status is ContractStatus.DEFAULTED


@pytest.mark.parametrize("is_funded", [False, True])
def test_a_backlog_over_midnight_counts_only_for_a_borrower_that_is_still_short(is_funded):
    world = founded(due_per_block=1)
    loan = short_loan(world, **COSTLY)
    world.do(Transfer(account("dave"), account("bob"), CASH, 1), "dave")
    busy(world, at(TODAY + 2, 22, 30))
    flood(world, 6, at(TODAY + 2, 22, 50))
    if is_funded:
        world.do(Transfer(account("dave"), account("bob"), CASH, 10_500), "dave")
    busy(world, at(TODAY + 2, 23, 30), 1_200_000)
    row = row_of(world, loan)
    if is_funded:
        assert (row.status, world.free("bob", CASH)) == (ContractStatus.ENDED, 501)
    else:
        assert [each.time_ms for each in row.clocks if not each.is_stopped] == [world.now_ms]
