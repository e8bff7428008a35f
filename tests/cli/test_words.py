"""What people read about trades that are not through: codes in words, who lacks how much, and what settled where."""

import time
from decimal import Decimal

import pytest

from p2pledger.cli.output import listing
from p2pledger.cli.oversight.orders import _columns as order_columns
from p2pledger.cli.trading.tasks import break_table
from p2pledger.lab.demo.scenario import Clock, expanded
from p2pledger.primitives.names import asset_id, genesis_account_id
from p2pledger.primitives.notation.values import Names
from p2pledger.primitives.responses.views import BreakLine, OrderLine, OrderRecord
from tests.cli.commands import Command
from tests.cli.market import BOND, CASH, Place, instruct


def where_it_is_noon(p2pledger: Command, place: Place) -> tuple[str, str]:
    """Today, and a calendar whose midnight is half a day away: a trade for today does not become one for yesterday."""
    clock = Clock(time.time_ns() // 1_000_000)
    today, offset = (expanded(text, {}, clock, 0, 0) for text in ("{today}", "{noon}"))
    hours = ("--opening-time", "09:00", "--settlement-time", "18:00", "--cut-off-time", "20:00")
    made = p2pledger(
        "market", "calendar", "set", "--by", "CSDC", "--name", "NOON", "--utc-offset", offset, "--late", "refuse",
        *hours, *place,
    )  # fmt: skip
    assert made.code == 0, made.talk
    return today, "NOON"


def money_of(p2pledger: Command, place: Place, who: str) -> Decimal:
    """Tests that share the cluster trade in any order, so nobody knows it beforehand."""
    held = p2pledger("holdings", who, "--json", *place).values["holdings"]
    return next(Decimal(line["free"]).scaleb(-2) for line in held if line["asset"] == CASH)


@pytest.mark.slow
def test_a_code_is_told_with_its_meaning_and_both_values(p2pledger: Command, place: Place) -> None:
    mine = instruct(p2pledger, place, "broker-5", "broker-6", "W-1", "10125.50", "2099-01-05")
    theirs = instruct(p2pledger, place, "broker-6", "broker-5", "W-1", "10152.50", "2099-01-05")
    why = "DMON: the amounts differ, 10,125.50 against 10,152.50"
    shown = p2pledger("instruction", "show", "W-1", "--by", "broker-5", *place)
    assert f"why          {why}\n" in shown.data
    told = p2pledger("instruction", "show", "W-1", "--by", "broker-5", "--json", *place).values
    assert (told["line"]["id"], told["line"]["code"], f"DMON: {told['why']}") == (mine, "DMON", why)
    listed = p2pledger("instruction", "list", "--party", "broker-5", "--reference", "W-1", *place).data
    assert why in listed
    assert "10,152.50 against 10,125.50" in listed

    both = p2pledger("instruction", "show", "W-1", *place)
    assert both.code == 2
    assert f"{mine[:16]} by broker-5" in both.talk
    assert f"{theirs[:16]} by broker-6" in both.talk
    assert "--by" in both.talk
    # By one reference he means his own instruction when he holds it back, and that of the other when he affirms.
    hold = p2pledger("instruction", "hold", "--instruction", "W-1", "--by", "broker-6", *place)
    assert hold.code == 0, hold.talk
    waiting = p2pledger("party", "tasks", "broker-6", "--json", *place).values["lines"]
    assert ("set_hold", theirs) in [(line["what"], line["reference"]) for line in waiting]
    affirm = ("instruction", "affirm", "--instruction", "W-1", "--by", "broker-6", "--legs", told["digest"])
    assert p2pledger(*affirm, *place).code == 0
    assert p2pledger("instruction", "show", mine, "--json", *place).values["line"]["matching"] == "matched"


def test_each_code_is_explained(p2pledger: Command) -> None:
    assert "CLAC  your counterparty has insufficient securities\n" in p2pledger("instruction", "codes").data
    assert p2pledger("instruction", "codes", "--json").values["codes"]["FUTU"] == "awaiting the settlement date"


@pytest.mark.slow
def test_who_lacks_what_is_said_by_refusals_and_tasks(p2pledger: Command, young_place: Place) -> None:
    price = money_of(p2pledger, young_place, "broker-8") + 2_000_000
    trade = instruct(
        p2pledger, young_place, "broker-7", "broker-8", "W-2", str(price), *where_it_is_noon(p2pledger, young_place)
    )
    digest = p2pledger("instruction", "show", "W-2", "--json", *young_place).values["digest"]
    affirm = ("instruction", "affirm", "--instruction", "W-2", "--by", "broker-8", "--legs", digest)
    assert p2pledger(*affirm, *young_place).code == 0
    lacks = "broker-8 lacks 2,000,000.00 CNY@ICBC"
    lock = ("instruction", "lock", "--instruction", "W-2", "--by", "broker-7")
    refused = p2pledger(*lock, *young_place)
    assert (refused.code, f"  who:   {lacks}\n" in refused.talk, "leg 1" in refused.talk) == (1, True, False)
    told = p2pledger(*lock, "--simulate", "--json", *young_place).values
    assert [(each["name"], each["needed"] - each["free"]) for each in told["short"]] == [("broker-8", 200_000_000)]
    assert lacks in p2pledger("instruction", "simulate", "W-2", *young_place).talk
    [task] = [
        line
        for line in p2pledger("party", "tasks", "broker-8", "--json", *young_place).values["lines"]
        if line["what"] == "cover"
    ]
    assert (task["reference"], task["sentence"].startswith(f"{lacks} for instruction W-2")) == (trade, True)
    assert task["deadline_ms"] == told_due(p2pledger, young_place)
    too_much = money_of(p2pledger, young_place, "broker-7") + Decimal("0.01")
    transfer = p2pledger("tx", "transfer", "broker-7", "broker-8", CASH, too_much, *young_place)
    assert "broker-7 lacks 0.01 CNY@ICBC" in transfer.talk


def told_due(p2pledger: Command, place: Place) -> int:
    return int(p2pledger("instruction", "show", "W-2", "--json", *place).values["line"]["due_ms"])


@pytest.mark.slow
def test_a_block_shows_what_an_instruction_settled_in_it(p2pledger: Command, young_place: Place) -> None:
    instruct(p2pledger, young_place, "broker-7", "broker-8", "W-3", "120", *where_it_is_noon(p2pledger, young_place))
    digest = p2pledger("instruction", "show", "W-3", "--json", *young_place).values["digest"]
    affirm = ("instruction", "affirm", "--instruction", "W-3", "--by", "broker-8", "--legs", digest)
    assert p2pledger(*affirm, *young_place).code == 0
    height = p2pledger(
        "instruction", "settle", "--instruction", "W-3", "--by", "broker-8", "--json", *young_place
    ).values["height"]
    told = p2pledger("network", "block", "show", height, "--json", *young_place).values["settled"]
    assert [(row["what"], row["from"], row["to"], row["asset"], row["amount"]) for row in told] == [
        ("instruction W-3", "broker-7", "broker-8", BOND, "100"),
        ("instruction W-3", "broker-8", "broker-7", CASH, "120.00"),
    ]
    shown = p2pledger("network", "block", "show", height, *young_place).data.splitlines()
    assert "instruction W-3  broker-8  broker-7  CNY@ICBC           120.00" in shown
    assert p2pledger("network", "block", "show", 0, "--json", *young_place).values["settled"] == []


@pytest.mark.slow
def test_a_block_shows_what_changed_hands_when_an_offer_was_used_up(p2pledger: Command, place: Place) -> None:
    offer = ("--by", "broker-7", "--gives", BOND, "--gives-amount", 5, "--takes", CASH, "--takes-amount", "500.25")
    placed = p2pledger(
        "market", "offer", "place", *offer, "--lots", 2, "--expires", "2099-01-01T00:00Z", "--json", *place
    )
    taking = (
        "market",
        "offer",
        "take",
        "--offer",
        placed.values["object"],
        "--by",
        "broker-8",
        "--lots",
        2,
        "--json",
        *place,
    )
    told = p2pledger("network", "block", "show", p2pledger(*taking).values["height"], "--json", *place).values[
        "settled"
    ]
    assert [(row["from"], row["to"], row["asset"], row["amount"]) for row in told] == [
        ("broker-7", "broker-8", BOND, "10"),
        ("broker-8", "broker-7", CASH, "1,000.50"),
    ]


# --- tables ----------------------------------------------------------------------------------------------------------


def test_a_release_is_listed_with_the_order_that_it_lifted() -> None:
    people = {name: genesis_account_id(name) for name in ("alice", "court", "csrc")}
    asset = asset_id(CASH)

    def line(number: int, power: str, status: str, **over: bytes) -> OrderLine:
        about = {"party": b"", "asset": b"", **over}
        return OrderLine(
            bytes([number]) * 32, f"order {bytes([number]).hex() * 4}", people["court"], people["csrc"], power, status,
            about["party"], b"", about["asset"], 150 if power == "partial_freeze" else 0, 0, 0, bytes(32),
        )  # fmt: skip

    frozen = line(1, "partial_freeze", "lifted", party=people["alice"], asset=asset)
    release = line(2, "release", "executed")
    records = [OrderRecord(release, 2_000, 2_000, frozen.id, b""), OrderRecord(frozen, 1_000, 2_000, b"", release.id)]
    records = sorted(records, key=lambda each: each.entered_ms)
    _, first, second = listing(records, *order_columns(Names(people, {asset: 2}), records)).splitlines()
    assert first.split("  ")[0] == "order 01010101"
    assert " 1.50 " in first
    assert "lifted by order 02020202" in first
    assert "order 01010101, partial freeze of alice" in second
    assert "every" not in second


@pytest.mark.parametrize(("held", "difference"), [(1_000, "+10"), (980, "-10")])
def test_a_break_is_listed_with_both_totals(held: int, difference: str) -> None:
    line = BreakLine(asset_id(BOND), 0, 20_515, 20_514, 990, held, bytes(32), 0, True)
    _, row = break_table([line]).splitlines()
    assert row.split() == [BOND, "2026-03-02", "2026-03-03", "990", f"{held:,}", difference, "open"]


@pytest.mark.slow
def test_a_reconciliation_that_does_not_agree_says_so_and_is_listed(p2pledger: Command, young_place: Place) -> None:
    mirror = "CND100000017@CCDC"
    described = p2pledger(
        "asset", "describe", "--by", "CCDC", "--asset", mirror, "--nature", "mirror", "--cfi", "DBFTFB", "--ticker",
        "CGB", "--currency", "CNY", "--issue-size", "any", "--issue-date", "2026-01-05", "--maturity-date",
        "2036-01-05", "--governing-law", "CN", "--documents", "cd" * 32, *young_place,
    )  # fmt: skip
    assert described.code == 0, described.talk
    shown = p2pledger("asset", "show", mirror, *young_place).data
    assert f"governing law  CN\ndocument       {'cd' * 32}" in shown
    assert p2pledger("asset", "show", "CND100000017@CSDC", "--json", *young_place).values["description"] is None
    held = 8_000_000
    assert "0 breaks at height" in p2pledger("asset", "link", "breaks", *young_place).talk
    about = ("--asset", mirror, "--date", "2026-01-05", "--total", held - 10, "--statement", "ab" * 32)
    done = p2pledger("asset", "link", "reconcile", *about, *young_place)
    assert (done.code, "the totals do not agree" in done.talk) == (1, True)
    [line] = p2pledger("asset", "link", "breaks", "--json", *young_place).values["lines"]
    assert (line["asset"], line["stated"], line["held"], line["is_open"]) == (mirror, held - 10, held, True)
    assert (
        "7,999,990      8,000,000         +10  open"
        in p2pledger("asset", "link", "breaks", "--asset", mirror, *young_place).data
    )
    assert "the register outside 7,999,990, since" in p2pledger("party", "tasks", "CCDC", *young_place).data
