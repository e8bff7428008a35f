"""Records of SAFEs, warrants and founders' vesting."""

from dataclasses import replace

import pytest

from p2pledger.market.features.cap_table.records import RecordRow
from p2pledger.primitives.market.cap_table import (
    AddRecord,
    EndRecord,
    ImportedHolding,
    IssueImported,
    RecordEnding,
    RecordKind,
    VestRecord,
)
from tests.market.closing import close
from tests.market.features.cap_table.company import (
    ALICE,
    BOB,
    DAVE,
    ISSUER,
    PREFERRED,
    SAFE,
    TODAY,
    WARRANT,
    company,
    founders_vesting,
    journal,
    records,
    table,
)
from tests.market.features.cap_table.imports import history, importing
from tests.market.features.corporate_actions.reorganising import MANDATORY, outturn, reorganise, with_outturns
from tests.market.market_world import BOND, SHARE


def test_records_follow_a_split_and_count_in_no_total():
    world = with_outturns(company())
    founder = founders_vesting(world)
    world.do(founder, "issuer")
    before = table(world)
    world.do([SAFE, WARRANT, VestRecord(ISSUER, founder.label, asset=SHARE, accelerated=10)], "issuer")
    assert (table(world).fully_diluted, table(world).has_uncounted_rights) == (before.fully_diluted, True)
    assert not before.has_uncounted_rights
    reorganise(world, replace(MANDATORY["split"], outturns=(outturn(SHARE, 3),)))
    world.do(replace(WARRANT, label="W-2"), "issuer")
    assert {label: (each.quantity, each.vested, each.exercise_price) for label, each in records(world).items()} == {
        founder.label: ("3000", "780", ""),
        "SAFE-1": ("", "", ""),
        "W-1": ("303", "303", "0.3333333334 USD"),
        "W-2": ("101", "101", "1 USD"),
    }


def test_the_vesting_of_a_founder_who_leaves_stops():
    world = company()
    world.do(founder := founders_vesting(world), "issuer")
    assert records(world, TODAY + 2_000)[founder.label].vested == "1000"
    world.refuse("bad_vesting", VestRecord(ISSUER, founder.label, asset=SHARE, accelerated=751), "issuer")
    world.refuse("bad_vesting", VestRecord(ISSUER, founder.label, accelerated=1), "issuer")
    world.do(stop := VestRecord(ISSUER, founder.label, stop=True), "issuer")
    line = records(world, TODAY + 2_000)[founder.label]
    assert (line.vested, line.has_stopped, line.last_vesting_day) == ("250", True, TODAY)
    world.refuse("bad_vesting", stop, "issuer")


def test_ended_and_expired_records_leave_the_state():
    world = company()
    parts = replace(SAFE, label="A", holder=BOB, paid="50000 USD"), replace(SAFE, label="B", paid="200000 USD")
    world.do([SAFE, WARRANT, *parts], "issuer")
    transfer = EndRecord(ISSUER, "SAFE-1", RecordEnding.TRANSFER, ("A",), "B")
    for wrong in ({"balance": ""}, {"successors": ("B",), "balance": "A"}, {"successors": ("W-1",)}, {"label": "X"}):
        world.refuse("bad_cap_table_terms", replace(transfer, **wrong), "issuer")
    world.do(transfer, "issuer")
    world.refuse("bad_cap_table_terms", EndRecord(ISSUER, "A", RecordEnding.CONVERSION, ("CS-9",)), "issuer")
    world.do([EndRecord(ISSUER, "A", RecordEnding.CONVERSION, ("CS-1",)), EndRecord(ISSUER, "B")], "issuer")
    assert ([*records(world, TODAY + 8)], records(world, TODAY + 9)) == (["W-1"], {})
    assert [each.note for each in journal(world)[-3:]] == ["transfer: A", "conversion: CS-1", "cancellation"]
    world.pass_days(9)
    assert list(world.books.rows(RecordRow)) == []


def test_a_warrant_that_expires_in_a_long_import_leaves_the_state_after_it():
    world = importing()
    world.do(history(3, replace(WARRANT, asset=PREFERRED, expiry_day=18_500)), "issuer")
    world.pass_days(65)
    world.do(history(4, SAFE), "issuer")
    assert len(list(world.books.rows(RecordRow))) == 2
    world.do(IssueImported(ISSUER, (ImportedHolding(PREFERRED, ALICE),)), "issuer")
    world.pass_days(30)
    assert [row.terms.label for _, row in world.books.rows(RecordRow)] == ["SAFE-1"]


@pytest.mark.parametrize(
    ("reason", "record"),
    [
        ("identifier_used", SAFE),
        ("same_account", replace(WARRANT, holder=ISSUER)),
        ("unknown_account", replace(WARRANT, holder=bytes(32))),
        ("no_share_class", replace(WARRANT, asset=BOND)),
        ("no_share_class", replace(SAFE, company=DAVE, holder=BOB)),
        ("wrong_time", replace(WARRANT, expiry_day=TODAY - 1)),
        ("bad_vesting", replace(WARRANT, cliff_months=3)),
        ("bad_cap_table_terms", replace(WARRANT, paid="1,000 dollars")),
        ("bad_cap_table_terms", replace(SAFE, label="S", quantity=5)),
        ("bad_cap_table_terms", AddRecord(ISSUER, "CS-1", RecordKind.STOCK_VESTING, BOB, SHARE, 1_000, months=4)),
    ],
)
def test_a_bad_record_is_refused_by_name(reason, record):
    world = company()
    world.do(SAFE, "issuer")
    world.refuse(reason, record, "dave" if record.company == DAVE else "issuer")


def test_a_closed_network_shows_holders_only_their_own_records():
    world = company()
    world.do([WARRANT, *(replace(SAFE, label=f"S-{number}") for number in range(40))], "issuer")
    close(world)
    seen = {reader: len(records(world, reader=reader)) for reader in ("issuer", "dave", "carol", "alice")}
    assert seen == {"issuer": 41, "dave": 40, "carol": 1, "alice": 0}
