"""Payments that are due together and covered together cause no default, whatever the contracts' identifiers."""

from dataclasses import replace
from itertools import count, pairwise, permutations

import pytest

from p2pledger.market.catalogue import check_invariants
from p2pledger.market.features.contracts.rows import ContractStatus, LateReceipt
from p2pledger.market.features.repo.rows import ShortRepo, require_repo
from p2pledger.primitives.chain.transactions import Issue, Transfer
from p2pledger.primitives.market.contracts import AgreeMargin, Eligible, PublishValue, SecureContract
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.market.repos import AgreeRepoTerms, OpenRepo, RepoKind
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.text.dates import day_text
from p2pledger.primitives.text.rates import NO_RATE
from tests.market.authority import by_authority
from tests.market.features.contracts.contracts import agreed, loan, row_of
from tests.market.market_world import BOND, CASH, account, founded
from tests.market.trading import TODAY, calendar, salt

BULLET = {"cycleAnchorDateOfInterestPayment": None, "cycleOfInterestPayment": None, "dayCountConvention": "A365"}
PEOPLE = "alice", "bob", "carol", "dave"
ENDED, RUNNING, DEFAULTED = ContractStatus.ENDED, ContractStatus.RUNNING, ContractStatus.DEFAULTED


def lent(lender, borrower, start, end, **terms):
    days = {"initialExchangeDate": day_text(TODAY + start), "maturityDate": day_text(TODAY + end)}
    terms = loan(nominalInterestRate="0", gracePeriod="P0D", calendar="TARGET", **days, **BULLET) | terms
    return agreed(lender, borrower, ("sse",), 30, **terms)


def ranked(contract, rank):
    """Return the contract with an identifier that gives its task this place among four."""
    salted = (replace(contract, salt=number.to_bytes(16, "little")) for number in count())
    return next(each for each in salted if each.id[0] // 64 == rank)


def before_trading(rules_version=7):
    world = founded(rules_version=rules_version)
    world.do([calendar(), PublishValue(account("sse"), asset_text(BOND), TODAY, "1")], "operator", "sse")
    return world


def spend(world, **cash):
    """Go to the morning of the second day, and leave these people only so much."""
    world.pass_days(2)
    for name, left in cash.items():
        world.do(Transfer(account(name), account("broker"), CASH, world.free(name, CASH) - left), name)


def on_the_morning(contracts, rules_version=7, **cash):
    world = before_trading(rules_version)
    for each in contracts:
        world.do(each, *(name for name in PEOPLE if account(name) in (each.by, each.other)))
    spend(world, **cash)
    return world


def statuses(world, contracts):
    world.pass_days(2)
    assert check_invariants(world.version) == []
    assert not any(world.books.rows(LateReceipt))
    return [row_of(world, each.id).status for each in contracts]


@pytest.mark.quick_cases("6-2-expected2")
@pytest.mark.parametrize(
    ("rules_version", "rank", "expected"), [(7, 0, (ENDED, 1_000)), (7, 2, (ENDED, 1_000)), (6, 2, (DEFAULTED, 900))]
)
def test_a_refinanced_loan_does_not_default(rules_version, rank, expected):
    old, new = ranked(lent("alice", "bob", 1, 2), 1), ranked(lent("carol", "bob", 2, 30), rank)
    world = on_the_morning([old, new], rules_version, bob=0)
    world.do(SecureContract(old.id, account("bob"), BOND, 200), "bob")
    assert (*statuses(world, [old]), world.free("bob", BOND)) == expected


@pytest.mark.parametrize("is_margin", [False, True], ids=["repayment", "margin call"])
def test_a_repo_funds_a_loan(is_margin):
    old = lent("alice", "bob", 2, 30, premiumDiscountAtIED="-50") if is_margin else lent("alice", "bob", 1, 2)
    world, sides = on_the_morning([old], bob=0), (account("bob"), account("carol"))
    if is_margin:
        world.do(AgreeMargin(old.id, CASH, 0, 0, ""), "alice", "bob")
    master = AgreeRepoTerms(*sides, CASH, (Eligible(BOND, NO_RATE),), (account("sse"),), 30, calendar="TARGET")
    world.do([master, OpenRepo(*sides, salt(), RepoKind.TITLE_TRANSFER, BOND, 100, CASH)], "bob", "carol")
    assert statuses(world, [old]) == [RUNNING if is_margin else ENDED]


@pytest.mark.quick_cases("ranks3")
@pytest.mark.parametrize("ranks", list(permutations(range(3))))
def test_a_chain_of_loans_is_paid_in_any_order(ranks):
    chain = [ranked(lent(*sides, 2, 30), rank) for sides, rank in zip(pairwise(PEOPLE), ranks, strict=True)]
    world = on_the_morning(chain, alice=10_000, bob=0, carol=0)
    assert statuses(world, chain) == [RUNNING] * 3
    assert [world.free(name, CASH) for name in PEOPLE] == [0, 0, 0, 10_000]


@pytest.mark.parametrize(("own", "expected"), [(2_000, [ENDED, RUNNING]), (1_999, [DEFAULTED, DEFAULTED])])
def test_a_rollover_needs_only_the_difference(own, expected):
    loans = ranked(lent("alice", "bob", 1, 2), 0), ranked(lent("alice", "bob", 2, 30, notionalPrincipal="80"), 1)
    world = on_the_morning(loans, alice=0, bob=own)
    assert statuses(world, loans) == expected
    assert (world.free("alice", CASH), world.free("bob", CASH)) == (own, 0)


def circle(**terms):
    return [lent(*sides, 2, 30, **terms) for sides in pairwise(("alice", "bob", "carol", "alice"))]


def test_an_uncovered_payment_does_not_hold_up_a_circle():
    loans = [*circle(), lent("dave", "bob", 2, 30)]
    assert statuses(on_the_morning(loans, alice=0, bob=0, carol=0), loans) == [*[RUNNING] * 3, DEFAULTED]


def test_a_set_off_does_not_get_past_a_freeze():
    world = on_the_morning(loans := circle(), alice=0, bob=0, carol=0)
    world.do(by_authority(power=Power.FREEZE, party=account("bob"), catches_later=True), "regulator", "court")
    assert statuses(world, loans) == [DEFAULTED] * 3


def test_a_circle_that_is_stuck_under_version_6_settles_after_the_upgrade():
    world = on_the_morning(loans := circle(gracePeriod="P3D"), 6, alice=0, bob=0, carol=0)
    world.pass_days(0.7)
    assert {row_of(world, each.id).status for each in loans} == {ContractStatus.LATE}
    world.rules_version = 7
    assert statuses(world, loans) == [RUNNING] * 3


def repo(world, seller, buyer, start, end, kind=RepoKind.TITLE_TRANSFER):
    """Agree a repo of all 1,000 of the seller's bonds, for 100.00 and without grace."""
    sides = account(seller), account(buyer)
    eligible = (Eligible(BOND, NO_RATE),)
    master = AgreeRepoTerms(*sides, CASH, eligible, (account("sse"),), 30, 10**6, 0, calendar="TARGET")
    made = OpenRepo(*sides, salt(), kind, BOND, 1_000, CASH, 10_000, start_day=TODAY + start, end_day=TODAY + end)
    world.do([master, made], seller, buyer)
    return made


def repo_statuses(world, *repos):
    return [require_repo(world.books, each.id).status.name for each in repos]


@pytest.mark.quick_cases("freeze-1")
@pytest.mark.parametrize("kind", [RepoKind.TITLE_TRANSFER, RepoKind.PLEDGED_REPO])
@pytest.mark.parametrize("obstacle", ["", "version 6", "short lender", "freeze"])
def test_a_repo_is_refinanced_with_its_own_collateral(kind, obstacle):
    world = before_trading(6 if obstacle == "version 6" else 7)
    repos = repo(world, "bob", "alice", 1, 2, kind), repo(world, "bob", "carol", 2, 7, kind)
    spend(world, alice=0, bob=0, carol=10_000 - (obstacle == "short lender"))
    if obstacle == "freeze":
        freeze = by_authority(power=Power.FREEZE, party=account("bob"), asset=CASH, catches_later=True)
        world.do(freeze, "regulator", "court")
    statuses(world, [])
    assert repo_statuses(world, *repos) == (["RUNNING", "CANCELLED"] if obstacle else ["ENDED", "RUNNING"])
    assert world.free("alice", CASH) == (0 if obstacle else 10_000)


def test_a_repo_joins_a_circle_of_loans():
    world, loans = before_trading(), [lent("alice", "carol", 2, 30), lent("carol", "bob", 2, 30)]
    world.do(loans, "alice", "bob", "carol")
    ending = repo(world, "bob", "alice", 1, 2)
    spend(world, alice=0, bob=0, carol=0)
    assert statuses(world, loans) == [RUNNING] * 2
    assert (repo_statuses(world, ending), world.free("bob", BOND)) == (["ENDED"], 1_000)


def test_a_loan_without_grace_settles_in_a_circle_with_two_repos():
    world, starting = before_trading(), lent("alice", "carol", 2, 30)
    world.do([starting, Issue(BOND, account("carol"), 1_000)], "alice", "carol", "issuer", "csdc")
    repos = repo(world, "bob", "alice", 1, 2), repo(world, "carol", "bob", 1, 2)
    spend(world, alice=0, bob=0, carol=0)
    assert statuses(world, [starting]) == [RUNNING]
    assert repo_statuses(world, *repos) == ["ENDED"] * 2
    assert not any(world.books.rows(ShortRepo))
