"""A split that has reached only one register of a share changes nobody's part of the votes or of the company."""

from dataclasses import replace

import pytest

from p2pledger.market.catalogue import check_invariants
from p2pledger.market.conditions.instruments import split_factor
from p2pledger.market.features.ballots.rows import VoteStatus
from p2pledger.market.features.corporate_actions.reorganisation_rows import Step
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.market.links import AgreeLink, Cross
from p2pledger.primitives.market.reorganisations import ReorganisationKind
from p2pledger.primitives.responses.cap_table import CapTable
from tests.market.features.ballots.ballots import (
    ALICE,
    BOB,
    ISSUER,
    SHARE_ACROSS,
    ask,
    call,
    cast,
    opened,
    shown,
    tally,
    terms_in,
    until,
    votes_of,
    with_pool,
)
from tests.market.features.cap_table.company import COMMON, company
from tests.market.features.corporate_actions.reorganising import (
    MANDATORY,
    announce,
    carry_out,
    outturn,
    reorganise,
    terms_of,
    with_outturns,
)
from tests.market.interplay.two_registers import SECOND, described, with_second
from tests.market.market_world import DAY_MS, SHARE, founded
from tests.market.trading import salt


@pytest.fixture
def world():
    """Alice and Carol hold 1,000 shares each in the first register, and Bob 3,000 in the second."""
    world = with_second(founded(due_per_block=2))
    world.do(Issue(SHARE_ACROSS, BOB, 3_000), "issuer")
    yield world
    assert check_invariants(world.version) == []


def split(world, asset, new, days=0):
    terms = terms_of(ReorganisationKind.SPLIT, outturn(asset, new), asset=asset)
    return announce(world, terms, days, ("issuer", "csdc" if asset == SHARE else "ccdc"))


@pytest.mark.quick_cases("assets0-10")
@pytest.mark.parametrize(("assets", "each"), [([SHARE], 10), ([SHARE_ACROSS], 1), ([SHARE, SHARE_ACROSS], 10)])
def test_the_majority_stays_the_majority(world, assets, each) -> None:
    for asset in assets:
        carry_out(world, split(world, asset, 10))
    terms = opened(world)
    assert votes_of(world, terms, "alice", "bob", "carol") == [1_000 * each, 3_000 * each, 1_000 * each]
    for name, choice in (("alice", "for"), ("carol", "for"), ("bob", "against")):
        cast(world, terms, name, choice)
    assert tally(world, terms) == (5_000 * each, 5_000 * each, {"for": 2_000 * each, "against": 3_000 * each})
    assert check_invariants(world.version) == []
    until(world, terms, VoteStatus.CLOSED)
    assert shown(world, terms).result == "rejected"


@pytest.mark.quick_cases("earlier-US0378331005CCDC")
@pytest.mark.parametrize("asset", [SHARE, SHARE_ACROSS])
@pytest.mark.parametrize("days", [0, 1, 2], ids=["earlier", "same_day", "later"])
def test_only_a_split_with_an_earlier_record_date_counts_after_an_outage(world, asset, days) -> None:
    with_pool(world)  # This makes the first register the slower one.
    terms = call(world, record_day=world.now_ms // DAY_MS + 1)
    change = split(world, asset, 10, days)
    world.wait_until((terms.record_day + 2) * DAY_MS)
    until(world, terms)
    each = 10 if asset == SHARE and not days else 1
    assert votes_of(world, terms, "alice", "bob", "carol") == [400 * each, 3_200 * each, 1_000 * each]
    assert carry_out(world, change).lapsed == ""


@pytest.mark.quick_cases("5")
@pytest.mark.parametrize("holders", [4, 5])
def test_a_slow_count_in_another_register_ignores_a_split_of_the_same_date(world, holders) -> None:
    accounts = [world.open("dave", f"own {n}") for n in range(holders)]
    for each in accounts:
        world.do(Issue(SHARE_ACROSS, each, 1), "issuer")
    change, terms = split(world, SHARE, 10), call(world)
    world.wait_until((terms.record_day + 1) * DAY_MS)
    while shown(world, terms).status != "open":
        world.wait_until(world.now_ms + 60_000)
    assert tally(world, terms)[0] == 5_000 + holders
    carry_out(world, change)
    record_ms = shown(world, terms).record_ms
    assert [split_factor(world.books, SHARE, record_ms + more) for more in (0, 1)] == [1, 10]


def test_customers_are_weighted_and_fractions_have_no_vote(world) -> None:
    with_pool(world)
    world.do(Issue(SHARE, ALICE, 9), "issuer")
    carry_out(world, split(world, SHARE_ACROSS, "0.1"))
    terms = call_across(world)
    assert votes_of(world, terms, "alice", "bob", "carol", "dave", "broker") == [40, 320, 100, 10, 25]
    assert tally(world, terms)[0] == 495


def call_across(world):
    terms = terms_in(world, assets=(SHARE_ACROSS,))
    world.do(terms, "issuer", "ccdc")
    return until(world, terms)


def test_a_register_that_is_defined_after_a_split_counts_new_shares() -> None:
    world = with_outturns(founded())
    world.do(*described(SHARE, 2_500))
    carry_out(world, split(world, SHARE, 10))
    reorganise(world, MANDATORY["spin_off"])
    links = [AgreeLink(*way, SHARE[:12], 5_000) for way in ((b"CSDC", b"CCDC"), (b"CCDC", b"CSDC"))]
    with_second(world).do(links, "csdc", "ccdc")
    world.refuse("above_issue_size", Issue(SHARE_ACROSS, BOB, 5_001), "issuer")
    world.do(Issue(SHARE_ACROSS, BOB, 5_000), "issuer")
    world.do(Cross(ALICE, SHARE, b"CCDC", 4_000, salt()), "alice")
    assert votes_of(world, opened(world), "alice", "bob", "carol") == [10_000, 5_000, 10_000]
    carry_out(world, split(world, SHARE, 2))
    assert votes_of(world, opened(world), "alice", "bob", "carol") == [20_000, 10_000, 20_000]
    assert check_invariants(world.version) == []


@pytest.mark.quick_cases("False")
@pytest.mark.parametrize("is_defined_first", [False, True])
def test_a_register_of_version_5_counts_old_shares_until_it_has_its_own_split(is_defined_first) -> None:
    """Version 5 stores no time of definition, and lets no shares cross into such a register either."""
    world = founded(rules_version=5)
    if is_defined_first:
        with_second(world)
    carry_out(world, split(world, SHARE, 10))
    if not is_defined_first:
        with_second(world)
    world.do(AgreeLink(b"CSDC", b"CCDC", SHARE[:12], 5_000), "csdc", "ccdc")
    crossing = Cross(ALICE, SHARE, b"CCDC", 4_000, salt())
    for world.rules_version in (5, 6):
        world.refuse("no_link", crossing, "alice", rule="a reorganisation has reached only one of the registers")
    carry_out(world, split(world, SHARE_ACROSS, 10))
    world.do(crossing, "alice")
    assert votes_of(world, opened(world), "alice", "carol") == [10_000, 10_000]


def test_no_register_is_defined_while_the_units_change() -> None:
    world = founded(due_per_block=2)
    carry_out(world, split(world, SHARE, 10), Step.CHECK)
    world.refuse("register_closed", SECOND, "issuer", "ccdc")


def test_another_issuers_register_inherits_no_split() -> None:
    world = founded()
    carry_out(world, split(world, SHARE, 10))
    world.do(replace(SECOND, issuer=BOB), "bob", "ccdc")
    assert split_factor(world.books, SHARE_ACROSS) == 1


def test_a_vote_that_opened_under_version_5_keeps_its_count(world) -> None:
    world.rules_version = 5
    carry_out(world, split(world, SHARE, 10))
    terms = opened(world)
    world.rules_version = 6
    cast(world, terms, "bob", "for")
    assert tally(world, terms) == (23_000, 3_000, {"for": 3_000})
    assert votes_of(world, opened(world), "bob") == [30_000]


@pytest.mark.parametrize("asset", [SHARE, SHARE_ACROSS])
def test_a_cap_table_dilutes_to_the_new_shares(asset) -> None:
    world = with_second(company())
    world.do([replace(COMMON, asset=SHARE_ACROSS, prefix="CA"), Issue(SHARE_ACROSS, BOB, 3_000)], "issuer")
    before = ask(world, "issuer", CapTable, "cap_table", ISSUER, b"")
    carry_out(world, split(world, asset, 10))
    after = ask(world, "issuer", CapTable, "cap_table", ISSUER, b"")
    assert int(after.fully_diluted) == 10 * int(before.fully_diluted)
    assert [int(x.fully_diluted) for x in after.stakes] == [10 * int(x.fully_diluted) for x in before.stakes]
