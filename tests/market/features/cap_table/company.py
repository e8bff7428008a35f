"""A company in a ``World``: ``issuer`` with the class ``SHARE``, and its views."""

from dataclasses import replace

from p2pledger.market.catalogue import check_invariants
from p2pledger.market.overview import views
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.chain.transactions import Define, Issue, Lock
from p2pledger.primitives.market.cap_table import (
    AddRecord,
    ExerciseOptions,
    ExerciseWindow,
    GrantOptions,
    LeavingReason,
    PeriodUnit,
    RecordKind,
    SetOptionPool,
    SetShareClass,
)
from p2pledger.primitives.market.vesting import Trigger, VestingCondition
from p2pledger.primitives.names import AssetKind, asset_id
from p2pledger.primitives.responses import cap_table as lines
from p2pledger.primitives.responses.packing import unpack
from tests.market.features.corporate_actions.reorganising import with_outturns
from tests.market.market_world import CASH, DAY_MS, SHARE, START_MS, account, founded, key

ISSUER, ALICE, BOB, CAROL, DAVE = map(account, ("issuer", "alice", "bob", "carol", "dave"))
PREFERRED = asset_id("US0231351067@CSDC")
COMMON = SetShareClass(SHARE, "Common", "CS", 10_000)
GRANT = GrantOptions(SHARE, "EC-1", BOB, 480, 25 * 10**6, CASH, months=48, cliff_months=12)
"""Options at 0.25, of which 120 vest after a year."""
MILESTONES = (
    VestingCondition("start", Trigger.START, next=("abandoned", "half")),
    VestingCondition("abandoned", Trigger.EVENT),
    VestingCondition("half", Trigger.DAYS, 1, 2, after="start", length=10, next=("launch",)),
    VestingCondition("launch", Trigger.EVENT, 1, 1, of_remainder=True),
)
TODAY = START_MS // DAY_MS
RESIGNED, DIED = LeavingReason.VOLUNTARY_OTHER, LeavingReason.INVOLUNTARY_DEATH
WINDOWS = ExerciseWindow(LeavingReason.ANY, 10, PeriodUnit.DAYS), ExerciseWindow(DIED, 1, PeriodUnit.YEARS)
WITH_WINDOWS = replace(GRANT, start_day=TODAY - 366, expiry_day=TODAY + 900, windows=WINDOWS)
"""120 of its 480 options have vested."""
SAFE = AddRecord(ISSUER, "SAFE-1", RecordKind.SAFE, DAVE, paid="250000 USD", terms="cap 8000000 USD")
WARRANT = AddRecord(ISSUER, "W-1", RecordKind.WARRANT, CAROL, SHARE, 101, "", "1 USD", TODAY + 8)


def company(**parameters):
    """Alice and Carol hold 1,000 shares each, which are older than their class."""
    world = founded(**parameters)
    world.do(COMMON, "issuer")
    world.block()
    return world


def define(world, asset, decimals=0, issuer="issuer"):
    world.do(Define(asset, int(AssetKind.SECURITY), decimals, account(issuer), "Shares"), "csdc", issuer)


def view(world, kind, name, *arguments, reader="issuer"):
    block = BlockContext(world.height, world.now_ms, world.spec, world.rules_version)
    return unpack(kind, views.view(world.version, block, key(reader).public_key, name, arguments))


def table(world, of=ISSUER, reader="issuer"):
    assert check_invariants(world.version) == []
    page = view(world, lines.CapTable, "cap_table", of, b"", reader=reader)
    while page.next:
        more = view(world, lines.CapTable, "cap_table", of, page.next, reader=reader)
        page = replace(more, stakes=page.stakes + more.stakes)
    return page


def held(world, holder, asset=SHARE, of=ISSUER):
    """Return the quantities of a holder's certificates, oldest first."""
    stakes = [each for each in table(world, of).stakes if (each.account, each.asset) == (holder, asset)]
    return [int(certificate.quantity) for each in stakes for certificate in each.certificates]


def certificate(world, label, reader="issuer"):
    return view(world, lines.CertificateLine, "share_certificate", ISSUER, label, reader=reader)


def vesting(world, label="EC-1", day=0, of=ISSUER, reader="issuer"):
    return view(world, lines.Vesting, "grant_vesting", of, label, day, reader=reader)


def records(world, day=0, reader="issuer"):
    """Return the records by label."""
    assert check_invariants(world.version) == []
    found, after = {}, None
    while after != b"":
        page = view(world, lines.Records, "cap_table_records", ISSUER, day, after or b"", reader=reader)
        found, after = found | {each.label: each for each in page.lines}, page.next
    return found


def journal(world, of=ISSUER, reader="issuer"):
    found = []
    while page := view(world, lines.JournalPage, "cap_table_journal", of, len(found) + 1, reader=reader).lines:
        found += page
    return found


def with_options():
    """Bob has exercised 20 of his 120 vested options. Some of Alice's two certificates are locked."""
    world = with_outturns(company())
    grant = replace(GRANT, pool="Plan", start_day=START_MS // DAY_MS - 366)
    world.do([SetOptionPool(SHARE, "Plan", 1_000), grant, Issue(SHARE, ALICE, 3)], "issuer")
    world.do([ExerciseOptions(SHARE, "EC-1", 20), Lock(ALICE, SHARE, 6, CAROL)], "bob", "alice")
    return world


def founders_vesting(world, **more):
    """Of Alice's 1,000 shares, 250 have vested."""
    [label] = [each.certificates[0].label for each in table(world).stakes if each.account == ALICE]
    terms = AddRecord(ISSUER, label, RecordKind.STOCK_VESTING, ALICE, SHARE, 1_000)
    return replace(terms, **{"start_day": TODAY - 366, "months": 48, "cliff_months": 12, **more})
