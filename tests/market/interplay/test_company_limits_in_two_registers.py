"""A company's limits count one register, while votes and the issue size count the instrument in all of them."""

from dataclasses import replace

import pytest

from p2pledger.market.conditions.instruments import instrument_of, outstanding
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.market.cap_table import ExerciseOptions, SetOptionPool
from p2pledger.primitives.market.instruments import InstrumentStatus, Nature, SetStatus
from p2pledger.primitives.market.links import AgreeLink, Cross
from p2pledger.primitives.market.reorganisations import ReorganisationKind
from tests.market.features.ballots import ballots
from tests.market.features.ballots.ballots import SHARE_ACROSS
from tests.market.features.cap_table.company import ALICE, BOB, COMMON, GRANT, company
from tests.market.features.corporate_actions.reorganising import (
    MANDATORY,
    announce,
    outturn,
    reorganise,
    terms_of,
    with_outturns,
)
from tests.market.features.restrictions.company import restricted
from tests.market.interplay.two_registers import SECOND, described, with_second
from tests.market.market_world import CASH, SHARE, account, founded
from tests.market.trading import salt


def test_shares_that_have_crossed_count_toward_the_authorised_shares() -> None:
    world = company()  # 2,000 of 10,000 authorised shares are issued.
    links = [AgreeLink(*way, SHARE[:12], 5_000) for way in ((b"CSDC", b"CCDC"), (b"CCDC", b"CSDC"))]
    world.judged([SECOND, *links], "issuer", "csdc", "ccdc")
    world.judged(Cross(ALICE, SHARE, b"CCDC", 1_000, salt()), "alice")
    world.judged(Issue(SHARE, BOB, 9_000), "issuer")
    world.judged(Cross(ALICE, SHARE_ACROSS, b"CSDC", 1_000, salt()), "alice")
    assert outstanding(world.books, SHARE) <= 10_000


def test_a_restricted_company_issues_no_voting_shares_beyond_its_limit() -> None:
    world = restricted()  # The founder Alice has 600 of 1,000 shares, and the company may issue 100 more.
    world.judged(SECOND, "issuer", "ccdc")
    world.judged(Issue(SHARE_ACROSS, ALICE, 1_000_000), "issuer")
    [votes] = ballots.votes_of(world, ballots.opened(world), "alice")
    assert votes <= 700


@pytest.mark.parametrize("decimals", [0, 2])
def test_the_authorised_shares_bind_issues_and_grants_in_every_register(decimals) -> None:
    world, one = with_second(company(), decimals=decimals), 10**decimals
    world.do(GRANT, "issuer")
    world.refuse("above_authorised", Issue(SHARE_ACROSS, BOB, 7_520 * one + 1), "issuer")
    world.do(Issue(SHARE_ACROSS, BOB, 7_520 * one), "issuer")
    world.refuse("above_authorised", Issue(SHARE, BOB, 1), "issuer")
    world.refuse("above_authorised", replace(COMMON, authorised=9_999), "issuer")
    world.do(replace(COMMON, asset=SHARE_ACROSS, prefix="CA", authorised=0), "issuer")
    for asset in (SHARE, SHARE_ACROSS):
        world.refuse("above_authorised", replace(GRANT, asset=asset, grant="EC-2", quantity=1), "issuer")


def test_a_pool_serves_one_register() -> None:
    world = with_second(company())
    world.do([replace(COMMON, asset=SHARE_ACROSS, prefix="CA"), SetOptionPool(SHARE, "Plan", 500)], "issuer")
    world.refuse("bad_cap_table_terms", SetOptionPool(SHARE_ACROSS, "Plan", 500), "issuer")
    world.refuse("bad_cap_table_terms", replace(GRANT, asset=SHARE_ACROSS, pool="Plan"), "issuer")


def test_an_issue_size_binds_a_register_without_a_description() -> None:
    world = with_second(founded())
    world.do(*described(SHARE, 2_500))
    world.refuse("above_issue_size", Issue(SHARE_ACROSS, BOB, 501), "issuer")
    world.do(Issue(SHARE_ACROSS, BOB, 500), "issuer")


def test_a_reverse_split_lowers_the_issue_size_although_another_register_has_old_units() -> None:
    world = with_second(with_outturns(founded()))
    world.do(*described(SHARE, 7_000))
    world.do(Issue(SHARE_ACROSS, BOB, 3_500), "issuer")
    reorganise(world, MANDATORY["reverse_split"])
    assert instrument_of(world.books, SHARE).issue_size == 1_000


@pytest.mark.parametrize(("founding", "reason"), [(company, "above_authorised"), (restricted, "transfer_restricted")])
def test_a_mirror_becomes_native_only_within_the_limits(founding, reason) -> None:
    world = with_second(founding())
    world.do(*described(SHARE_ACROSS, nature=Nature.MIRROR))
    world.do(Issue(SHARE_ACROSS, ALICE, 1_000_000), "issuer")
    world.do(SetStatus(account("ccdc"), SHARE_ACROSS, InstrumentStatus.SUSPENDED), "ccdc")
    world.refuse(reason, *described(SHARE_ACROSS))


def test_another_issuers_asset_of_the_same_isin_neither_uses_nor_sets_a_limit() -> None:
    world = company()
    world.do(replace(SECOND, issuer=BOB), "bob", "ccdc")
    world.do([Issue(SHARE_ACROSS, BOB, 20_000), replace(COMMON, asset=SHARE_ACROSS, authorised=20_000)], "bob")
    world.do(Issue(SHARE, ALICE, 8_000), "issuer")


def test_a_company_above_its_limit_at_the_upgrade_honours_its_options_and_can_raise_the_limit() -> None:
    world = with_second(company())
    world.rules_version = 5
    second = replace(COMMON, asset=SHARE_ACROSS, prefix="CA")
    world.do([replace(GRANT, months=0, cliff_months=0), second, Issue(SHARE_ACROSS, ALICE, 9_000)], "issuer")
    world.rules_version = 6
    world.refuse("above_authorised", Issue(SHARE, BOB, 1), "issuer")
    world.do(ExerciseOptions(SHARE, "EC-1", 480, GRANT.price, CASH), "bob")
    world.do([replace(each, authorised=12_000) for each in (COMMON, second)], "issuer")
    world.do(Issue(SHARE, BOB, 520), "issuer")


def test_an_issue_size_counts_whole_units_of_its_own_issuer() -> None:
    for terms, signer in (({"decimals": 2}, "issuer"), ({"issuer": BOB}, "bob")):
        world = founded()  # 2,000 shares are issued.
        world.do(replace(SECOND, **terms), signer, "ccdc")
        world.do(Issue(SHARE_ACROSS, BOB, 10_000), signer)
        world.do(*described(SHARE, 2_500))
        room = 400 if signer == "issuer" else 500
        world.refuse("above_issue_size", Issue(SHARE, BOB, room + 1), "issuer")
        world.do(Issue(SHARE, BOB, room), "issuer")


def split(world, asset, new):
    terms = terms_of(ReorganisationKind.SPLIT, outturn(asset, new), asset=asset)
    announce(world, terms, 1, ("issuer", "csdc" if asset == SHARE else "ccdc"))


@pytest.mark.quick_cases("above_authorised")
@pytest.mark.parametrize("reason", ["above_authorised", "above_issue_size"])
def test_a_split_in_one_register_makes_no_room_in_another(reason) -> None:
    world = with_second(company() if reason == "above_authorised" else founded())
    if reason == "above_issue_size":
        world.do(*described(SHARE, 10_000))
    split(world, SHARE, 10)
    world.pass_days(3)
    world.refuse(reason, Issue(SHARE_ACROSS, BOB, 8_001), "issuer")
    world.do(Issue(SHARE_ACROSS, BOB, 7_000), "issuer")
    world.refuse(reason, Issue(SHARE, BOB, 10_001), "issuer")
    split(world, SHARE_ACROSS, 10)
    world.pass_days(3)
    world.do(Issue(SHARE, BOB, 10_000), "issuer")
    assert outstanding(world.books, SHARE) == 100_000


def test_a_split_in_both_registers_on_one_day_keeps_the_room() -> None:
    world = with_second(company())
    world.do(*described(SHARE, 10_000))
    world.do(Issue(SHARE_ACROSS, BOB, 7_000), "issuer")
    for asset in (SHARE, SHARE_ACROSS):
        split(world, asset, 10)
    world.pass_days(3)
    world.do(Issue(SHARE_ACROSS, BOB, 10_000), "issuer")
    assert outstanding(world.books, SHARE) == 100_000
    world.refuse("above_issue_size", Issue(SHARE, BOB, 1), "issuer")
