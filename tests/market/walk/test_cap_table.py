"""A short walk that dwells on cap tables."""

from dataclasses import replace

import pytest

from p2pledger.market.holdings.due import next_due_ms
from p2pledger.market.holdings.flags import AssetFlag
from p2pledger.primitives.market.cap_table import (
    CAP_TABLE_OPERATIONS,
    AddRecord,
    EndRecord,
    ExerciseOptions,
    GrantOptions,
    LeavingReason,
    RecordKind,
    RecordLeaver,
    SetShareClass,
    VestRecord,
)
from p2pledger.primitives.market.orders import Order, Power, StopMarket
from tests.market.features.corporate_actions.reorganising import MANDATORY, Kind, outturn, terms_of
from tests.market.market_world import CASH, DAY_MS, HOUR_MS, SHARE, account
from tests.market.walk.room import KINDS, SeededDice
from tests.market.walk.tally import Tally
from tests.market.walk.walker import Walker, cached_rows


@pytest.mark.slow
def test_certificates_and_options_agree_with_the_books():
    walker = Walker.on("pos", SeededDice.of(1), Tally())
    for step in range(1, 81):
        walker.fill((KINDS, CAP_TABLE_OPERATIONS, KINDS, (*CAP_TABLE_OPERATIONS[:3], *[ExerciseOptions] * 4))[step % 4])
        if step % 20 == 0:
            walker.send([], walker.stage.now_ms + DAY_MS)
    walker.finish()
    assert walker.tally.others["exercises that were checked"]
    assert walker.tally.others["certificates: transfer"]


def test_the_books_know_the_extra_day_of_options_that_expire_in_a_stop():
    walker = Walker.on("pos", SeededDice.of(0), Tally(), is_fast=True)
    room, midnight_ms = walker.room, (walker.room.today + 1) * DAY_MS
    grant = GrantOptions(SHARE, "EC-1", account("alice"), 10, 10**6, CASH, expiry_day=room.today)
    stop = StopMarket(account("regulator"), account("court"), room.salt(), midnight_ms + HOUR_MS)
    for operations, time_ms in (
        ([SetShareClass(SHARE, "A class", "S"), grant], room.now_ms),
        ([stop], midnight_ms - HOUR_MS),
        ([], midnight_ms + HOUR_MS + 1),
        ([], midnight_ms + HOUR_MS + 2),
        ([ExerciseOptions(SHARE, "EC-1", 4)], midnight_ms + DAY_MS),
    ):
        walker.send([room.transaction(operations)] if operations else [], time_ms)
    walker.finish()
    assert walker.tally.others["exercises that were checked"] == 1


def walk_with_records(seed):
    """Records and leavers meet a split, a freeze, a reverse split and a merger of their class."""
    walker = Walker.on("pos", SeededDice.of(seed), Tally(), is_fast=True)
    room, regulators = walker.room, (account("regulator"), account("court"))
    kinds = AddRecord, AddRecord, VestRecord, EndRecord, GrantOptions, GrantOptions, RecordLeaver, ExerciseOptions

    def send(*operations):
        outcome = walker.stage.block([room.transaction(list(operations))], room.now_ms)
        assert not any(outcome.codes), (outcome.receipt(0), outcome.rules)

    with cached_rows():
        send(SetShareClass(SHARE, "A class", "S"))
        # Whatever is drawn later, one record is ended, one expires, and a leaver's window ends with vested options.
        warrant = AddRecord(account("issuer"), "W-1", RecordKind.WARRANT, account("bob"), SHARE, 480)
        send(warrant, replace(warrant, label="W-2", expiry_day=room.today + 1))
        send(EndRecord(warrant.company, warrant.label))
        send(GrantOptions(SHARE, "EC-1", account("alice"), 480, 10**6, CASH, start_day=room.today - 100, months=8))
        send(RecordLeaver(SHARE, "EC-1", LeavingReason.ANY, room.today + 1, with_holder=True))
        walker.send([], room.now_ms + 2 * DAY_MS)
        merger = terms_of(Kind.MERGER, outturn(CASH, "0.01"))
        for terms in (MANDATORY["split"], MANDATORY["reverse_split"], merger):
            send(replace(terms, salt=room.salt(), record_day=room.today + 11))
            if terms is MANDATORY["reverse_split"]:
                send(Order(*regulators, room.salt(), Power.FREEZE, account=account("alice"), asset=SHARE))
            for days in (1, 3, 7, 1, 1):
                for _ in range(2):
                    walker.fill(kinds)
                walker.send([], room.now_ms + days * DAY_MS)
            for _ in range(200):  # The jumps in time are outages, which may give holders more time.
                if room.books.asset(SHARE).flags & AssetFlag.CLOSED:
                    walker.send([], max(room.now_ms, next_due_ms(walker.stage.version)))
        walker.finish()
    return walker.tally.others


@pytest.mark.slow
def test_records_and_leavers_agree_with_the_books_through_reorganisations():
    counts = walk_with_records(0)
    assert (counts["reorganisations: split"], counts["reorganisations: merger"]) == (2, 1)
    assert counts["records that followed a split"]
    assert counts["leavers whose windows ended"]


@pytest.mark.quick_cases("leavers.apply_cancellation-a leaver has")
@pytest.mark.parametrize(
    ("name", "finding"),
    [
        ("records.follow_split", "shares and vested shares"),
        ("records.delete_expired", "has expired, and keeps its row"),
        ("records.apply_ending", "has ended, and keeps its row"),
        ("leavers.apply_cancellation", "a leaver has"),
        ("leavers.apply_leaver", "a leaver has"),
    ],
)
def test_the_books_find_a_step_that_is_left_out(monkeypatch, name, finding):
    monkeypatch.setattr(f"p2pledger.market.features.cap_table.{name}", lambda *_: None)
    with pytest.raises(AssertionError, match=finding):
        walk_with_records(0)
