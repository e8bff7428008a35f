"""An export validates, and importing it gives the same cap table on every day."""

from dataclasses import replace

import pytest

from p2pledger.primitives.chain.transactions import Issue, Redeem, Transfer
from p2pledger.primitives.market.cap_table import (
    CancelOptions,
    ExerciseOptions,
    GrantKind,
    RecordVesting,
    SetOptionPool,
    SetShareClass,
)
from p2pledger.primitives.market.vesting import monthly
from p2pledger.primitives.text.dates import day_text
from tests.market.cap_table.company import (
    ALICE,
    BOB,
    CAROL,
    COMMON,
    DAVE,
    GRANT,
    PREFERRED,
    company,
    define,
    journal,
    table,
)
from tests.market.cap_table.test_grants import MILESTONES
from tests.market.market_world import DAY_MS, SHARE
from tests.market.reorganising import MANDATORY, NEW_SHARE, announce, carry_out, reorganise, with_outturns
from tests.services.ocf.packages import TODAY, Imported, exported, lantern, replay, summary


def made_on_the_ledger(*, is_merged=False):
    world = with_outturns(company())
    define(world, PREFERRED, decimals=2)
    world.do([SetShareClass(PREFERRED, "Series A", "PA", 0, True, SHARE, 3, 2), Issue(PREFERRED, DAVE, 700)], "issuer")
    world.do([SetOptionPool(SHARE, "Plan", 900), replace(GRANT, pool="Plan", start_day=TODAY - 400)], "issuer")
    unplanned = replace(GRANT, months=0, cliff_months=0)
    world.do(replace(unplanned, grant="EC-2", conditions=MILESTONES, start_day=TODAY - 20), "issuer")
    world.do(replace(unplanned, grant="EC-3", price=0, money=b"", kind=GrantKind.RSU, expiry_day=TODAY + 2), "issuer")
    world.do(replace(unplanned, grant="EC-4", conditions=monthly(48, 0, 1)), "issuer")
    world.do([Transfer(ALICE, BOB, SHARE, 3)] * 9 + [Transfer(BOB, CAROL, SHARE, 10)], "alice", "bob")
    world.pass_days(1)
    world.do([ExerciseOptions(SHARE, "EC-1", 100), ExerciseOptions(SHARE, "EC-3", 7)], "bob")
    world.do([RecordVesting(SHARE, "EC-2", "launch", TODAY), RecordVesting(SHARE, "EC-1", accelerated=9)], "issuer")
    world.do(RecordVesting(SHARE, "EC-4", "start", TODAY - 100), "issuer")  # Both are backdated.
    world.do([Redeem(SHARE, CAROL, 1_005), CancelOptions(SHARE, "EC-1", 11)], "issuer", "carol")
    reorganise(world, MANDATORY["split"])
    world.do([SetOptionPool(SHARE, "Later", 33), replace(COMMON, authorised=0)], "issuer")
    world.do(ExerciseOptions(SHARE, "EC-1", 21), "bob")
    assert not carry_out(world, announce(world, MANDATORY["reverse_split"], days=10)).lapsed
    world.pass_days(1)
    if is_merged:
        world.do(SetShareClass(NEW_SHARE, "New", "NS"), "issuer")
        assert not carry_out(world, announce(world, MANDATORY["merger"], days=10)).lapsed
    return world


@pytest.fixture(params=["lantern", "ledger", "merged", "acme", "one_grant"], scope="module")
def export(request, tmp_path_factory):
    if request.param == "lantern":
        world = Imported(lantern(tmp_path_factory.mktemp("lantern"))).entered()
    elif request.param in ("acme", "one_grant"):
        world = Imported(request.getfixturevalue("shared_data") / "ocf" / request.param).entered()
    else:
        world = made_on_the_ledger(is_merged=request.param == "merged")
    return world, exported(world, tmp_path_factory.mktemp("export"))


@pytest.mark.slow
def test_an_export_validates(export, validate):
    validate(export[1])


def test_importing_an_export_gives_the_same_cap_table_on_every_day(export):
    world, folder = export
    today, again = table(world), Imported(folder, world.now_ms // DAY_MS)
    entries, decimals = (
        [(each.day, each.event) for each in journal(world)],
        {each.asset: each.decimals for each in today.classes},
    )
    for day in sorted({day for day, _ in entries}):
        assert summary(again.at(day_text(day))) == summary(replay(entries, decimals, day)), day_text(day)
    replayed = summary(again.at(day_text(today.day)))[0]
    assert replayed.stakes == tuple(replace(each, name="") for each in today.stakes)
    assert (replayed.classes, replayed.pools) == (frozenset(today.classes), today.pools)
    assert again.warnings == ()
