"""A member's exposure counts all its unpaid penalties and open sides, and its cover pays all penalties.

Alice has no mandate. Each of her failing trades costs her 0.50 a day, which she owes to the central counterparty.
"""

from dataclasses import replace

import pytest

from p2pledger.market.catalogue import check_invariants
from p2pledger.market.features.netting import guarantees, penalties
from p2pledger.market.features.settlement.fails.penalty_rows import UnpaidPenalties
from p2pledger.market.features.settlement.fails.totals import is_counting
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.market.contracts import CorrectValue
from p2pledger.primitives.market.fails import AuthorisePenalties
from p2pledger.primitives.market.netting import DeclareDefault, JoinMarket, WithdrawCover
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.responses.netting import NettingMarket
from tests.market.features.netting.house import NET, SSE, house, join, publish, read, trade
from tests.market.features.settlement.fails import ALICE, RULES, run
from tests.market.market_world import BOND, CASH, account
from tests.market.trading import TODAY, at

WITHDRAWAL = WithdrawCover(ALICE, NET, CASH, 1)


@pytest.fixture(autouse=True)
def small_pages(monkeypatch):
    monkeypatch.setattr(penalties, "MAX_PENALTIES", 4)


def failing(trades, days=1, rules=10, has_penalties=True, **terms):
    world = house(central="dealer", alice={CASH: 9_000}, bob={CASH: 10**6 * trades}, **terms)
    world.rules_version, world.witnessed = rules, False
    publish(world, BOND, "1")
    if has_penalties:
        world.do(replace(RULES, by=SSE, calendar=NET, publishers=(account("auditor"),)), "sse")
    join(world, "alice", cap=5_000, cover={CASH: 9_000})
    join(world, "bob")
    for _ in range(trades):
        trade(world, "alice", "bob", 10_000, 1_000_000)
    run(world, at(TODAY + days, 7))
    return world


def exposure(world):
    assert check_invariants(world.version) == []
    [line] = [each for each in read(world, NettingMarket, "netting", NET).members if each.account == ALICE]
    return line.owes


@pytest.mark.parametrize(("rules", "trades", "owes"), [(10, 3, 150), (10, 4, 200), (10, 5, 250), (9, 5, 200)])
def test_the_exposure_counts_every_penalty(rules, trades, owes):
    assert exposure(failing(trades, rules=rules)) == owes


def test_payments_and_corrected_prices_change_the_total_until_it_leaves_the_state():
    world = failing(5)
    world.do([Issue(CASH, ALICE, 1_000), AuthorisePenalties(ALICE, NET, CASH, 70)], "icbc", "alice")
    run(world, world.now_ms + 1_000)
    assert exposure(world) == 250 - 70
    world.do(CorrectValue(account("auditor"), asset_text(BOND), TODAY, "0.8", "typo"), "auditor")
    run(world, world.now_ms + 1_000)
    assert exposure(world) == 4 * 40 - 20
    world.do(AuthorisePenalties(ALICE, NET, CASH, 1_000), "alice")
    run(world, world.now_ms + 1_000)
    assert exposure(world) == 0
    assert account("dealer") not in {key[33:65] for key, _ in world.books.rows(UnpaidPenalties)}
    world.do(WITHDRAWAL, "alice")


def test_the_upgrade_counts_old_penalties_before_cover_can_leave():
    world = failing(9, days=2, rules=9, due_per_block=32)
    world.rules_version = 10
    assert exposure(world) == 900
    world.refuse("bad_netting", WITHDRAWAL, "alice", rule="unpaid penalties are being counted: try again")
    assert (is_counting(world.books), exposure(world)) == (True, 900)
    run(world, world.now_ms + 1_000)
    assert (is_counting(world.books), exposure(world)) == (False, 900)
    world.refuse("bad_netting", WITHDRAWAL, "alice", rule="the cover secures unpaid penalties")
    run(world, at(TODAY + 3, 7))
    assert exposure(world) == 1_350


@pytest.mark.parametrize(("rules", "paid"), [(10, 450), (9, 200)])
def test_cover_that_an_open_side_has_kept_pays_all_penalties_afterwards(rules, paid):
    """All her trades settle on Tuesday. The close-out ends before their guarantees are released."""
    world = failing(9, rules=rules)
    world.do(Issue(BOND, ALICE, 90_000), "issuer")
    world.do(Issue(CASH, account("dealer"), 9_000_000), "icbc")
    run(world, at(TODAY + 1, 11))
    world.do(DeclareDefault(ALICE, NET), "dealer")
    run(world, at(TODAY + 1, 12))
    before = world.free("dealer", CASH)
    run(world, at(TODAY + 1, 15))
    assert (world.free("dealer", CASH) - before, check_invariants(world.version)) == (paid, [])
    assert world.judged(WITHDRAWAL, "alice")[0] == ("ok" if paid == 450 else "bad_netting")


@pytest.mark.parametrize(
    ("rules", "sides", "expected"), [(10, 2, "ok"), (10, 3, "ok"), (10, 4, "bad_netting"), (9, 4, "ok")]
)
@pytest.mark.parametrize(
    "operation", [WITHDRAWAL, JoinMarket(ALICE, NET, CASH, 4_000)], ids=["withdrawal", "lower cap"]
)
def test_cover_stays_if_not_all_sides_can_be_revalued(monkeypatch, operation, rules, sides, expected):
    monkeypatch.setattr(guarantees, "MAX_REVIEWS", 3)
    world = failing(sides, rules=rules, has_penalties=False)
    assert world.judged(operation, "alice", "dealer")[0] == expected
