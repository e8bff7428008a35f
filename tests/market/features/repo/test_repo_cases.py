"""A repo of a gilt and its events, with the figures of the repo cases of the FINOS Common Domain Model.

Their dates are moved by four days, so that none falls on a weekend. Alice sells, bob buys, money is in pence.
"""

from __future__ import annotations

from dataclasses import replace
from datetime import date
from typing import Any

import pytest
import trio

from p2pledger.client.api.preparing.expected_terms import with_expected_terms
from p2pledger.market.holdings.due import next_due_ms
from p2pledger.market.holdings.movement import Movement
from p2pledger.primitives.chain.transactions import Define, Issue, Transfer
from p2pledger.primitives.market.actions import ActionKind, AnnounceAction, FundAction
from p2pledger.primitives.market.contracts import Eligible, PublishValue
from p2pledger.primitives.market.repos import (
    Adjusted,
    AgreeRepoTerms,
    ChangeRepoRate,
    DeliverRepoPart,
    EndRepo,
    NovatedTerms,
    NovateRepo,
    OpenRepo,
    PairOffRepos,
    RepoKind,
    RepriceRepo,
    RollRepo,
    SubstituteRepo,
)
from p2pledger.primitives.names import AssetKind, asset_id, asset_text
from p2pledger.primitives.responses.repos import Repos
from p2pledger.primitives.text.rates import read_rate
from tests.client.api.amended_records import Client
from tests.market.features.corporate_actions.servicing import told
from tests.market.features.repo.repos import line
from tests.market.market_world import World, account, founded
from tests.market.trading import at, calendar, salt

ALICE, BOB, CCP = account("alice"), account("bob"), account("csdc")
GILT, OTHER_GILT, GBP = map(asset_id, ("GB00B24FF097@CSDC", "GB00BMGR2916@CSDC", "GBP@ICBC"))
MARCH = (date(2021, 2, 28) - date(1970, 1, 1)).days
NOMINAL, CASH, REPURCHASE = 10_000_000, 997_425_000, 997_457_792
ELIGIBLE = (Eligible(GILT, read_rate("1%")), Eligible(OTHER_GILT, read_rate("1%")))
TERMS = AgreeRepoTerms(ALICE, BOB, GBP, ELIGIBLE, (account("auditor"),), 10, threshold=100_000, calendar="TARGET")
START = [(GILT, ALICE, BOB, NOMINAL), (GBP, BOB, ALICE, CASH)]


def end(cash: int = REPURCHASE, units: int = NOMINAL, asset: bytes = GILT) -> list[tuple[Any, ...]]:
    return [(asset, BOB, ALICE, units), (GBP, ALICE, BOB, cash)]


@pytest.fixture
def world() -> World:
    world, issuer = founded(start_ms=at(MARCH + 22, 9)), account("issuer")
    world.do(Define(GBP, int(AssetKind.MONEY), 2, account("icbc"), "Sterling"), "icbc")
    for gilt in (GILT, OTHER_GILT):
        world.do(Define(gilt, int(AssetKind.SECURITY), 0, issuer, "Gilt"), "csdc", "issuer")
        world.do(Issue(gilt, ALICE, 2 * NOMINAL), "issuer")
    world.do([Issue(GBP, BOB, 2 * CASH), Issue(GBP, ALICE, 100_000)], "icbc")
    world.do([calendar(), TERMS], "operator", "alice", "bob")
    publish(world, 22, "1.0075")
    return world


def publish(world: World, day: int, price: str, asset: bytes = GILT) -> None:
    world.do(PublishValue(account("auditor"), f"{asset_text(asset)}/{asset_text(GBP)}", MARCH + day, price), "auditor")


def traded(world: World, **terms: Any) -> bytes:
    made = OpenRepo(ALICE, BOB, salt(), RepoKind.TITLE_TRANSFER, GILT, NOMINAL, GBP, 0, read_rate("0.4%"))
    made = replace(made, **{"start_day": MARCH + 23, "end_day": MARCH + 26, **terms})
    world.do(made, "alice", "bob")
    return made.id


def until(world: World, day: int) -> list[tuple[Any, ...]]:
    """All that the ledger moves by itself up to 14:30 of a day."""
    moved: list[object] = []
    last_ms = at(MARCH + day, 14, 30)
    while (time_ms := next_due_ms(world.version)) is not None and time_ms <= last_ms:
        moved += world.wait_until(max(time_ms, world.now_ms)).due.told
    world.wait_until(last_ms)
    return [(each.asset, each.source, each.target, each.amount) for each in moved if isinstance(each, Movement)]


@pytest.mark.parametrize(("rate", "price"), [("0.4%", REPURCHASE), ("-0.4%", 997_392_208)])
def test_purchase_and_repurchase(world: World, rate: str, price: int) -> None:
    repo = traded(world, rate=read_rate(rate))
    assert line(world, repo).repurchase_price == price
    assert [until(world, day) for day in (22, 23, 25, 26)] == [[], START, [], end(price)]
    assert (line(world, repo).status, next_due_ms(world.version)) == ("ended", None)


@pytest.mark.parametrize(
    ("adjust", "cash", "units", "interest"),
    [
        (Adjusted.CASH, 982_575_000, NOMINAL, 10_931 + 21_536),
        (Adjusted.COLLATERAL, CASH, 10_151_134, 32_792),
    ],
)
def test_reprice_and_adjustment(world: World, adjust: Adjusted, cash: int, units: int, interest: int) -> None:
    repo = traded(world)
    publish(world, 24, "0.9925")
    until(world, 24)
    world.do(RepriceRepo(repo, adjust), "alice", "bob")
    assert (line(world, repo).cash, line(world, repo).units) == (cash, units)
    assert (world.free("bob", GBP), world.free("bob", GILT)) == (2 * CASH - cash, units)
    assert until(world, 26) == end(cash + interest, units)


@pytest.mark.parametrize(
    ("adjust", "asset", "amount"), [(Adjusted.CASH, GBP, 982_575_000), (Adjusted.COLLATERAL, GILT, 10_151_134)]
)
def test_a_drafted_repricing_signs_its_amount(world: World, adjust: Adjusted, asset: bytes, amount: int) -> None:
    def drafted() -> RepriceRepo:
        return trio.run(lambda: with_expected_terms(Client(world), [RepriceRepo(repo, adjust)], is_draft=True))[0]

    repo = traded(world)
    until(world, 23)
    early = drafted()
    publish(world, 24, "0.9925")
    until(world, 24)
    world.refuse("terms_differ", early, "alice", "bob")
    assert drafted() == RepriceRepo(repo, adjust, asset, amount)
    world.do(drafted(), "alice", "bob")
    world.rules_version = 9
    assert drafted() == RepriceRepo(repo, adjust)


def test_substitution(world: World) -> None:
    repo = traded(world)
    publish(world, 24, "0.985", OTHER_GILT)
    until(world, 24)
    before = line(world, repo)
    world.do(SubstituteRepo(repo, OTHER_GILT), "alice", "bob")
    assert line(world, repo) == replace(before, asset=OTHER_GILT, units=10_228_427)
    assert world.free("bob", GILT) == 0
    assert until(world, 26) == end(REPURCHASE, 10_228_427, OTHER_GILT)


def test_rate_change(world: World) -> None:
    repo, price = traded(world), CASH + 10_931 + 27_327
    until(world, 23)
    world.do(ChangeRepoRate(repo, read_rate("0.5%"), MARCH + 24), "alice", "bob")
    assert line(world, repo).repurchase_price == price
    assert until(world, 25) == []
    old = line(world, repo)
    new = line(world, *old.successors)
    assert (old.status, old.end_day) == ("replaced", MARCH + 24)
    assert (new.rate, new.start_day, new.end_day) == ("0.5%", MARCH + 24, MARCH + 26)
    assert until(world, 26) == end(price)


def test_cancellation(world: World) -> None:
    repo = traded(world)
    until(world, 23)
    world.do(EndRepo(repo, MARCH + 25), "alice", "bob")
    assert [until(world, day) for day in (24, 25, 26)] == [[], end(CASH + 21_861), []]


def test_roll(world: World) -> None:
    repo = traded(world)
    until(world, 25)
    world.do(RollRepo(repo, MARCH + 29), "alice", "bob")
    assert until(world, 26) == [(GBP, ALICE, BOB, REPURCHASE - CASH)]
    new = line(world, *line(world, repo).successors)
    assert (new.start_day, new.end_day, new.cash, new.rate) == (MARCH + 26, MARCH + 29, CASH, "0.4%")
    assert [until(world, day) for day in (28, 29)] == [[], end()]


def test_partial_delivery(world: World) -> None:
    repo = traded(world)
    world.do(Transfer(ALICE, CCP, GILT, 2 * NOMINAL - 750_000), "alice")
    assert until(world, 23) == []
    part = DeliverRepoPart(repo, salt(), GILT, 750_000)
    world.do(part, "alice", "bob")
    both = [(each.status, each.units, each.cash) for each in (line(world, repo), line(world, part.id))]
    assert both == [("running", 750_000, 74_806_875), ("pending", 9_250_000, CASH - 74_806_875)]
    assert (world.free("bob", GILT), world.free("alice", GBP)) == (750_000, 100_000 + 74_806_875)
    world.do(Transfer(CCP, ALICE, GILT, 9_250_000), "csdc")
    until(world, 26)
    assert (world.free("alice", GILT), world.free("bob", GBP)) == (NOMINAL, CASH + REPURCHASE)


def test_shaping(world: World) -> None:
    repo = traded(world, largest_piece=4_000_000)
    pieces = told(world, Repos, "repos", ALICE, b"").lines
    assert ({each.package for each in pieces}, sum(each.cash for each in pieces)) == ({repo}, CASH)
    assert sorted(each[3] for each in until(world, 23) if each[0] == GILT) == [2_000_000, 4_000_000, 4_000_000]


@pytest.mark.parametrize(
    ("terms", "first", "last"),
    [
        ({"seller": BOB, "buyer": ALICE}, [], []),
        ({}, [(GILT, ALICE, BOB, 2 * NOMINAL), (GBP, BOB, ALICE, 2 * CASH)], end(2 * REPURCHASE, 2 * NOMINAL)),
    ],
    ids=["opposite", "same way"],
)
def test_pair_off(world: World, terms: dict[str, bytes], first: list[Any], last: list[Any]) -> None:
    pair = traded(world), traded(world, **terms)
    world.do(PairOffRepos(*pair), "alice", "bob")
    assert (until(world, 23), until(world, 26)) == (first, last)
    assert [(line(world, each).status, line(world, each).package) for each in pair] == [("ended", pair[0])] * 2


def test_pair_off_of_an_end_against_a_start(world: World) -> None:
    pair = traded(world), traded(world, start_day=MARCH + 26, end_day=MARCH + 29)
    until(world, 25)
    world.do(PairOffRepos(*pair), "alice", "bob")
    assert (until(world, 26), until(world, 29)) == ([(GBP, ALICE, BOB, REPURCHASE - CASH)], end())


@pytest.mark.parametrize("ends_first", [False, True])
def test_an_end_settles_alone_if_the_paired_start_is_after_a_redemption(world: World, ends_first: bool) -> None:
    salts = (number.to_bytes(16, "little") for number in range(2**32))
    ending, terms = traded(world), OpenRepo(ALICE, BOB, salt(), RepoKind.TITLE_TRANSFER, GILT, NOMINAL, GBP, 0, 0)
    chosen = next(each for each in salts if (replace(terms, salt=each).id > ending) == ends_first)
    starting = traded(world, salt=chosen, start_day=MARCH + 26, end_day=MARCH + 30)
    until(world, 24)
    world.do([PairOffRepos(ending, starting), Issue(GBP, account("issuer"), 200 * NOMINAL)], "alice", "bob", "icbc")
    call = AnnounceAction(account("issuer"), salt(), ActionKind.REDEMPTION, GILT, 1, GBP, 100, MARCH + 25, MARCH + 29)
    world.do(call, "issuer", "csdc")
    world.do(FundAction(call.id, GBP, 200 * NOMINAL), "issuer")
    until(world, 25)
    assert until(world, 26) == end()
    assert [line(world, each).status for each in (ending, starting)] == ["ended", "cancelled"]


def novated(world: World, repo: bytes, *terms: NovatedTerms) -> tuple[bytes, ...]:
    world.do([replace(TERMS, other=CCP), replace(TERMS, by=CCP), NovateRepo(repo, CCP, terms)], "alice", "bob", "csdc")
    return line(world, repo).successors


@pytest.mark.parametrize("day", [22, 24])
def test_novation(world: World, day: int) -> None:
    """The central counterparty has neither gilts nor money."""
    repo = traded(world)
    moved = until(world, day)
    world.refuse("unauthorised", NovateRepo(repo, CCP), "alice", "bob")
    halves = [line(world, each) for each in novated(world, repo)]
    assert [(each.seller, each.buyer, each.cash) for each in halves] == [(ALICE, CCP, CASH), (CCP, BOB, CASH)]
    assert (line(world, repo).status, moved + until(world, 26)) == ("replaced", START + end())


def test_the_halves_of_a_novation_stay_paired_when_their_rate_changes(world: World) -> None:
    repo = traded(world)
    world.do(ChangeRepoRate(repo, read_rate("0.5%"), MARCH + 24), "alice", "bob")
    changed = {"rate_day": MARCH + 24, "next_rate": read_rate("0.5%")}
    novated(world, repo, NovatedTerms(GILT, NOMINAL, GBP, CASH, read_rate("0.4%"), MARCH + 26, **changed))
    assert until(world, 26) == START + end(CASH + 10_931 + 27_327)


@pytest.mark.quick_cases("<lambda>-end_day-after2")
@pytest.mark.parametrize(
    ("change", "differing", "after"),
    [
        (
            lambda repo: ChangeRepoRate(repo, read_rate("90%"), MARCH + 24),
            "rate_day, next_rate",
            {"rate_day": MARCH + 24, "next_rate": read_rate("90%")},
        ),
        (lambda repo: RollRepo(repo, MARCH + 29), "roll_to", {"roll_to": MARCH + 29}),
        (lambda repo: EndRepo(repo, MARCH + 25), "end_day", {"end_day": MARCH + 25}),
        (lambda repo: SubstituteRepo(repo, OTHER_GILT, NOMINAL), "asset", {"asset": OTHER_GILT}),
    ],
)
def test_the_sides_cannot_change_the_terms_that_a_novation_states(world: World, change, differing, after) -> None:
    repo, read = traded(world), NovatedTerms(GILT, NOMINAL, GBP, CASH, read_rate("0.4%"), MARCH + 26)
    publish(world, 22, "1.0075", OTHER_GILT)
    signers = "alice", "bob", "csdc"
    world.do([replace(TERMS, other=CCP), replace(TERMS, by=CCP)], *signers)
    world.do(change(repo), "alice", "bob")
    world.refuse("terms_differ", NovateRepo(repo, CCP, (read,)), *signers, rule=differing)
    world.refuse("terms_differ", NovateRepo(repo, CCP), *signers)
    world.do(NovateRepo(repo, CCP, (replace(read, **after),)), *signers)


def test_the_central_counterparty_pays_when_the_seller_does_not(world: World) -> None:
    novated(world, traded(world))
    until(world, 25)
    world.do([Transfer(ALICE, account("dave"), GBP, CASH), Issue(GBP, CCP, REPURCHASE)], "alice", "icbc")
    assert until(world, 26) == [(GILT, BOB, CCP, NOMINAL), (GBP, CCP, BOB, REPURCHASE)]
