"""Reasons: each side reads its own code, both values are told, and who lacks what is said with the amount."""

from __future__ import annotations

from copy import copy
from dataclasses import replace

import pytest

from p2pledger.market.features.settlement.rows import IsoReason
from p2pledger.market.features.settlement.views.reasons import COUNTERPARTY_CODES, MEANINGS
from p2pledger.market.features.settlement.views.reports import cash_flows, exposure, matched_legs
from p2pledger.market.reading.access import Reading
from p2pledger.primitives.chain.transactions import Issue, Transfer
from p2pledger.primitives.codec import encode
from p2pledger.primitives.market.instructions import Cancel, Instruct, Leg, Origin, SetHold
from p2pledger.primitives.market.instruments import SetVenue
from p2pledger.primitives.market.links import Reconcile
from p2pledger.primitives.market.money import PayAcross
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.names import asset_id
from p2pledger.primitives.responses.views import (
    Breaks,
    InstructionReasons,
    OrderRecords,
    ReasonList,
    Settled,
    Shortages,
    TaskLine,
    Tasks,
)
from tests.market.authority import by_authority, release
from tests.market.days.market import ACCOUNTS
from tests.market.features.instruments.mirrors import mirrored
from tests.market.features.parties.customers import BROKER, open_sub, with_customer
from tests.market.features.settlement import priced
from tests.market.features.settlement.fails import run
from tests.market.features.settlement.sides import side
from tests.market.market_world import (
    BOND,
    BOND_ACROSS,
    BOND_LABEL,
    CASH,
    DAY_MS,
    OTHER_CASH,
    SHARE,
    SHARE_LABEL,
    World,
    account,
    founded,
    with_money,
)
from tests.market.reading.queries import seen
from tests.market.small_market import key
from tests.market.trading import TODAY, affirm, calendar, dvp, instruct, leg, lock, marked, matched, settle

_TOLD = {"NMAT": "OTHR", "NARR": "OTHR"}
ALICE, BOB, CAROL = (account(name) for name in ("alice", "bob", "carol"))


@pytest.fixture
def world() -> World:
    return founded()


def reasons(world: World, identifier: bytes) -> InstructionReasons:
    return seen(world, InstructionReasons, "instruction_reasons", identifier)


def codes(world: World, identifier: bytes) -> dict[str, str]:
    """The code that each side reads, told as a part of the whole and in its own list."""
    told = {side.name: side.code for side in reasons(world, identifier).sides}
    for name, code in told.items():
        lines = seen(world, ReasonList, "instruction_list", account(name), b"", "", b"", 100).lines
        assert [each.line.code for each in lines if each.line.id == identifier] == [code]
    return told


def entered(world: World, *made: Instruct) -> None:
    for each in made:
        world.do(each, "alice" if each.by == ALICE else "bob")


# --- what differs -----------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("changes", "code", "why"),
    [
        ({"legs": dvp(price=1_027)}, "DMON", "the amounts differ, 10.00 against 10.27"),
        ({"legs": dvp(quantity=12)}, "DQUA", "the quantities differ, 10 against 12"),
        (
            {"legs": [leg("alice", "bob", SHARE, 10), leg("bob", "alice", CASH, 1_000)]},
            "DSEC",
            f"the securities differ, {BOND_LABEL} against {SHARE_LABEL}",
        ),
        (
            {"legs": [leg("alice", "bob", BOND, 10), leg("bob", "alice", OTHER_CASH, 1_000)]},
            "DMON",
            "the cash legs differ, CNY@ICBC against CNY@CMBC",
        ),
        (
            {"legs": [leg("alice", "bob", BOND, 10), leg("bob", "carol", CASH, 1_000)]},
            "DMON",
            "the cash legs differ: CNY@ICBC has another deliverer or receiver",
        ),
        ({"trade_day": TODAY - 1}, "DTRD", "the trade dates differ, 2026-03-02 against 2026-03-01"),
        ({"settle_day": TODAY + 1}, "DDAT", "the settlement dates differ, 2026-03-02 against 2026-03-03"),
        ({"calendar": "TARGET"}, "DDAT", "the calendars differ, none against TARGET"),
        ({"reference": "T-2"}, "IIND", "the references differ, T-1 against T-2"),
    ],
)
def test_what_differs_is_told_with_both_values(world: World, changes: dict[str, object], code: str, why: str) -> None:
    world.do(calendar(), "operator")
    mine = instruct("alice", dvp(), "bob", reference="T-1")
    theirs = replace(instruct("bob", dvp(), "alice", reference="T-1"), **changes)  # type: ignore[arg-type]
    entered(world, mine, marked(replace(theirs, legs=tuple(theirs.legs))))
    told = reasons(world, mine.id)
    assert (told.told.line.code, told.why) == (code, why)
    # The other side reads the same code, and its own value first.
    other = reasons(world, theirs.id)
    assert other.told.line.code == code
    if " against " in why:
        what, _, values = why.partition(", ")
        assert other.why == f"{what}, {' against '.join(reversed(values.split(' against ')))}"


def test_an_instruction_that_nobody_answers_says_whose_turn_it_is(world: World) -> None:
    mine = instruct("alice", dvp(), "bob")
    entered(world, mine)
    told = reasons(world, mine.id)
    assert (told.told.line.code, told.why) == ("CMIS", "bob has neither affirmed it nor instructed it")
    alone = instruct("alice", dvp())
    entered(world, alone)
    told = reasons(world, alone.id)
    assert (told.told.line.code, told.why) == ("OTHR", "not affirmed by bob")


@pytest.mark.parametrize(("days", "code"), [(0, "CYCL"), (1, "FUTU")])
def test_a_venues_instruction_names_who_has_not_affirmed_it(world: World, days: int, code: str) -> None:
    world.do(SetVenue(account("csdc"), BOND, account("sse"), True), "csdc")
    made = instruct("sse", dvp(), origin=Origin.VENUE, settle_day=TODAY + days)
    world.do(made, "sse")
    for who, why in (("alice", "not affirmed by bob and alice"), ("bob", "not affirmed by bob")):
        told = reasons(world, made.id)
        assert (told.told.line.matching, told.told.line.code, told.why) == ("matched", "OTHR", why)
        world.do(affirm(made, who), who)
    assert reasons(world, made.id).told.line.code == code


def test_a_venues_instruction_is_no_debt_until_all_have_affirmed_it(world: World) -> None:
    def counted() -> tuple[int, int, int]:
        read, own = Reading(world.version, world.place, key("csdc").public_key), {account("bob")}
        agreed = [flow for flow in cash_flows(read, own) if flow.is_agreed]
        return len(list(exposure(read))), len(agreed), len(list(matched_legs(read, own, {BOND, CASH})))

    made = instruct("sse", dvp(), origin=Origin.VENUE)
    world.do([SetVenue(account("csdc"), BOND, account("sse"), True), made], "csdc", "sse")
    for who in ("alice", "bob"):
        assert counted() == (0, 0, 0)
        world.do(affirm(made, who), who)
    assert counted() == (2, 2, 2)


def test_what_the_counterparty_took_back_is_compared_no_more(world: World) -> None:
    mine, theirs = instruct("alice", dvp(), "bob"), instruct("bob", dvp(price=2_000), "alice")
    entered(world, mine, theirs)
    assert reasons(world, mine.id).told.line.code == "DMON"
    world.do(Cancel(theirs.id, BOB), "bob")
    assert reasons(world, mine.id).told.line.code == "CMIS"
    assert reasons(world, theirs.id).why == "its instructing parties cancelled it"


# --- who is in the way ------------------------------------------------------------------------------------------------


def test_each_side_reads_its_own_code_for_a_hold(world: World) -> None:
    trade = matched(world)
    world.do(SetHold(trade, BOB, True), "bob")
    assert codes(world, trade) == {"alice": "PRCY", "bob": "PREA"}
    assert reasons(world, trade).why == "put on hold by bob"


@pytest.mark.parametrize(
    ("cause", "seller", "buyer"),
    [("broker", "PREA", "PRCY"), ("customer", "PREA", "PRCY"), ("bob", "PRCY", "PREA"), ("short", "LACK", "CLAC")],
)
def test_a_broker_and_its_customer_are_one_side(cause: str, seller: str, buyer: str) -> None:
    world = with_customer()
    hers, quantity = open_sub(world), 500 if cause == "short" else 7
    world.do(sold := side(BROKER, BOB, "S", hers, quantity), "broker")
    world.do(bought := side(BOB, BROKER, "P", BROKER, quantity), "bob")
    if cause == "short":
        world.wait_until(reasons(world, sold.id).told.line.due_ms)
    else:
        holder = {"broker": BROKER, "customer": hers, "bob": BOB}[cause]
        world.do(SetHold(sold.id, holder, True), "bob" if holder == BOB else "broker")
    found = reasons(world, sold.id)
    assert {each.account: each.code for each in found.sides} == {BROKER: seller, hers: seller, BOB: buyer}
    assert (found.told.line.code, reasons(world, bought.id).told.line.code) == (seller, buyer)


@pytest.mark.parametrize(
    ("legs", "expected"),
    [
        ("a/1>b 7 shares, b>a/1 700, a>tax 3", {"a/1": "PREA", "a": "PREA", "b": "PRCY"}),
        ("a/1>a/2 7 shares, a/2>a/1 700", {"a/1": "PREA", "a/2": "PRCY"}),
    ],
)
def test_a_firm_is_one_side_of_a_venues_trade_unless_it_crosses(legs: str, expected: dict[str, str]) -> None:
    world, trade = priced.founded(), priced.report(legs)
    world.witnessed = False
    priced.send(world, trade)
    world.do(SetHold(trade.id, ACCOUNTS["a/1"], True), "a")
    found = {each.account: each.code for each in reasons(world, trade.id).sides}
    assert {name: found[ACCOUNTS[name]] for name in expected} == expected


def test_two_customers_of_one_broker_are_two_sides() -> None:
    world = with_customer()
    hers, his = open_sub(world), open_sub(world, account("dave"))
    legs = Leg(hers, his, BOND, 7), Leg(his, hers, CASH, 700)
    world.do(sold := replace(side(hers, his, "S"), legs=legs), "broker")
    world.do(replace(side(his, hers, "P"), legs=legs), "broker")
    world.do(SetHold(sold.id, his, True), "broker")
    assert {each.account: each.code for each in reasons(world, sold.id).sides} == {hers: "PRCY", his: "PREA"}


@pytest.mark.parametrize(
    ("legs", "seller", "buyer", "why"),
    [
        (dvp(quantity=5_000), "LACK", "CLAC", f"alice lacks 4,000 {BOND_LABEL}"),
        (dvp(price=200_000_00), "CMON", "MONY", "bob lacks 199,500.00 CNY@ICBC"),
    ],
)
def test_each_side_reads_its_own_code_for_a_shortage(
    world: World, legs: list[object], seller: str, buyer: str, why: str
) -> None:
    trade = matched(world, legs)  # type: ignore[arg-type]
    world.wait_until(reasons(world, trade).told.line.due_ms)
    told = reasons(world, trade)
    assert told.told.line.settlement == "failing"
    assert codes(world, trade) == {"alice": seller, "bob": buyer}
    assert told.why == why
    [short] = told.short
    assert why == f"{short.name} lacks " + why.partition(" lacks ")[2]


def test_who_has_enough_by_now_is_not_said_to_lack_anything(world: World) -> None:
    trade = matched(world, dvp(quantity=5_000))
    world.wait_until(reasons(world, trade).told.line.due_ms)
    funding, other = Issue(BOND, ALICE, 4_000), copy(world)  # The next block would retry the trade.
    other.do(funding, "issuer")
    told = reasons(other, trade)
    assert (told.why, told.short) == (f"alice lacked {BOND_LABEL}, but now has enough", ())
    world.do([funding, Transfer(BOB, ALICE, CASH, world.free("bob", CASH))], "issuer", "bob")
    assert reasons(world, trade).why.startswith(f"alice lacked {BOND_LABEL}, but now has enough; bob lacks ")


def test_an_order_and_a_rule_are_named(world: World) -> None:
    stopped = matched(world)
    freeze = by_authority(power=Power.FREEZE, party=ALICE)
    world.do(freeze, "regulator", "court")
    world.wait_until(reasons(world, stopped).told.line.due_ms)
    told = reasons(world, stopped)
    assert (told.told.line.code, told.why) == ("SBLO", f"order {freeze.id.hex()[:8]} stops it")


def test_what_the_ledger_ended_by_itself_says_why(world: World) -> None:
    part = instruct("alice", dvp()[:1], "bob", leg_count=2)
    alone, short = instruct("alice", dvp(), "bob"), matched(world, dvp(quantity=5_000))
    entered(world, part, alone)
    run(world, world.now_ms + 30 * DAY_MS)
    assert reasons(world, part.id).why == "only 1 of its 2 legs arrived in time"
    assert reasons(world, alone.id).why == "the ledger cancelled it: not matched in time"
    told = reasons(world, short)
    assert (told.told.line.code, told.why) == (
        "CANS", "the ledger cancelled it: not settled in time, the last reason was LACK"
    )  # fmt: skip


def test_each_code_that_rows_can_have_is_told_as_one_that_has_a_meaning() -> None:
    told = {_TOLD.get(str(reason), str(reason)) for reason in IsoReason if reason}
    assert {*told, *COUNTERPARTY_CODES.values(), "IIND", "SAFE"} == set(MEANINGS)


# --- refusals ---------------------------------------------------------------------------------------------------------


def lacking(world: World, *operations: object) -> list[tuple[str, bytes, int]]:
    data = tuple(encode(each.values()) for each in operations)  # type: ignore[attr-defined]
    lines = seen(world, Shortages, "shortages", data).lines
    return [(line.name, line.asset, line.needed - line.free) for line in lines]


def test_a_refusal_says_who_lacks_what(world: World) -> None:
    trade = matched(world, dvp(price=200_000_00))
    assert world.refuse("insufficient_free", lock(trade, "alice"), "alice") == "leg 1"
    assert lacking(world, lock(trade, "alice")) == [("bob", CASH, 199_500_00)]
    assert lacking(world, settle(trade, "bob")) == [("bob", CASH, 199_500_00)]
    assert lacking(world, Transfer(ALICE, BOB, BOND, 600), Transfer(ALICE, BOB, BOND, 600)) == [("alice", BOND, 200)]
    assert lacking(world, Transfer(ALICE, BOB, BOND, 1)) == []
    assert lacking(world, Transfer(ALICE, BOB, bytes(16), 1)) == []


# --- tasks ------------------------------------------------------------------------------------------------------------


def waiting(world: World, name: str, what: str) -> list[TaskLine]:
    return [line for line in seen(world, Tasks, "tasks", account(name)).lines if line.what == what]


def test_whoever_is_short_has_a_task_that_says_how_much_and_until_when(world: World) -> None:
    world.do(calendar(), "operator")
    entry = instruct("alice", dvp(quantity=1_400), "bob", reference="T-1", settle_day=TODAY + 1, calendar="TARGET")
    world.do([entry, affirm(entry, "bob")], "alice", "bob")
    due_ms = reasons(world, entry.id).told.line.due_ms
    assert due_ms == (TODAY + 1) * DAY_MS + 14 * 3_600_000
    [task] = waiting(world, "alice", "cover")
    assert (task.reference, task.deadline_ms) == (entry.id, due_ms)
    assert task.sentence == (
        f"alice lacks 400 {BOND_LABEL} for instruction T-1; it is cancelled unless it settles by 2026-03-31"
    )
    assert waiting(world, "bob", "cover") == []
    world.do(Transfer(BOB, ALICE, BOND, 400), "bob")
    assert waiting(world, "alice", "cover") == []


def test_what_an_earlier_trade_takes_is_not_there_for_a_later_one(world: World) -> None:
    world.do(calendar(), "operator")
    for day in (1, 2):
        entry = instruct(
            "alice", dvp(quantity=700), "bob", reference=f"T-{day}", settle_day=TODAY + day, calendar="TARGET"
        )
        world.do([entry, affirm(entry, "bob")], "alice", "bob")
    [task] = waiting(world, "alice", "cover")
    assert task.sentence.startswith(f"alice lacks 400 {BOND_LABEL} for instruction T-2;")


def test_a_bank_that_is_short_of_reserves_is_told_how_much(world: World) -> None:
    with_money(world)
    world.do(Transfer(account("icbc"), account("pboc"), asset_id("CNY@PBOC"), 99_950), "icbc")
    payment = PayAcross(CAROL, account("dave"), CASH, OTHER_CASH, 100, bytes(16), 0)
    world.do(payment, "carol")
    [task] = waiting(world, "icbc", "release_payment")
    assert task.sentence.endswith("waits for reserves of the payer's bank: icbc lacks 0.50 CNY@PBOC")


def test_a_break_is_a_task_to_correct_and_not_to_affirm(world: World) -> None:
    mine = instruct("alice", dvp(), "bob", reference="T-1")
    entered(world, mine, instruct("bob", dvp(price=1_027), "alice", reference="B-1"))
    assert not waiting(world, "bob", "affirm")
    [task] = waiting(world, "bob", "correct_instruction")
    assert (
        task.sentence
        == "instruction B-1 differs from T-1 of alice: amounts 10.27 against 10.00; reference B-1 against T-1"
    )
    world = founded(rules_version=6)
    entered(world, mine, instruct("bob", dvp(price=1_027), "alice", reference="B-1"))
    [task] = waiting(world, "bob", "affirm")
    assert task.sentence == (
        "instruction T-1 of alice waits to be affirmed; compared with yours, the amounts differ, 10.00 against 10.27"
    )


# --- breaks -----------------------------------------------------------------------------------------------------------


def test_a_reconciliation_that_does_not_agree_is_a_break_until_one_does(world: World) -> None:
    mirrored(world, BOND_ACROSS)
    world.do(Issue(BOND_ACROSS, ALICE, 1_000), "issuer")

    def state(day: int, total: int) -> None:
        world.wait_until(max(world.now_ms + 1, day * DAY_MS))
        world.do(Reconcile(BOND_ACROSS, day, total, b"\x07" * 32), "ccdc")

    def listed(with_closed: bool) -> list[tuple[int, int, int, int, bool]]:
        lines = seen(world, Breaks, "breaks", b"", with_closed).lines
        return [(line.since_day - TODAY, line.day - TODAY, line.stated, line.held, line.is_open) for line in lines]

    state(TODAY, 1_000)
    assert listed(True) == []
    state(TODAY + 1, 990)
    state(TODAY + 2, 995)
    assert listed(False) == listed(True) == [(1, 2, 995, 1_000, True)]
    [task] = waiting(world, "ccdc", "reconcile")
    assert task.sentence == ("the ledger holds 1,000 DE0005140008@CCDC, the register outside 995, since 2026-03-03")
    state(TODAY + 3, 1_000)
    assert (listed(False), listed(True)) == ([], [(1, 2, 995, 1_000, False)])
    assert waiting(world, "ccdc", "reconcile") == []
    state(TODAY + 4, 1_001)
    assert listed(True) == [(4, 4, 1_001, 1_000, True), (1, 2, 995, 1_000, False)]


# --- blocks and orders ------------------------------------------------------------------------------------------------


def test_what_settled_in_a_block_is_told_long_after(world: World) -> None:
    by_hand = instruct("alice", dvp(), "bob", reference="T-1")
    world.do([by_hand, affirm(by_hand, "bob")], "alice", "bob")
    world.do(settle(by_hand.id, "bob"), "bob")
    height = world.height
    by_itself = matched(world, [leg("bob", "alice", BOND, 3)])
    world.wait_until(reasons(world, by_itself).told.line.due_ms)

    def told(at: int) -> list[tuple[str, str, bytes, bytes, bytes, int]]:
        lines = seen(world, Settled, "settled", at, 0).lines
        return [(line.what, line.name, line.giver, line.taker, line.asset, line.amount) for line in lines]

    assert told(world.height) == [("instruction", by_itself.hex()[:8], BOB, ALICE, BOND, 3)]
    assert told(height) == [
        ("instruction", "T-1", ALICE, BOB, BOND, 10),
        ("instruction", "T-1", BOB, ALICE, CASH, 1_000),
    ]
    assert told(height - 1) == told(0) == []
    rest = seen(world, Settled, "settled", height, 1)
    assert (rest.count, [line.asset for line in rest.lines]) == (2, [CASH])


def test_two_instructions_that_matched_settle_once(world: World) -> None:
    one, other = instruct("alice", dvp(), "bob", reference="A"), instruct("bob", dvp(), "alice")
    entered(world, one, other)
    world.do(settle(one.id, "bob"), "bob")
    assert [line.name for line in seen(world, Settled, "settled", world.height, 0).lines] == ["A", "A"]


def test_a_release_names_the_order_that_it_lifted(world: World) -> None:
    freeze = by_authority(power=Power.FREEZE, party=ALICE, asset=BOND)
    lifting = release(freeze)
    world.do(freeze, "regulator", "court")
    made_ms = world.now_ms
    world.do(lifting, "regulator", "court")
    told = {record.line.id: record for record in seen(world, OrderRecords, "order_records", b"").lines}
    assert (told[lifting.id].lifts, told[freeze.id].lifts) == (freeze.id, b"")
    assert (told[freeze.id].lifted_by, told[lifting.id].lifted_by) == (lifting.id, b"")
    assert (told[freeze.id].entered_ms, told[freeze.id].ended_ms) == (made_ms, world.now_ms)


# --- by reference -----------------------------------------------------------------------------------------------------


def test_instructions_are_found_by_the_reference_and_the_maker(world: World) -> None:
    one = instruct("alice", dvp(), "bob", reference="T-1")
    other = instruct("bob", dvp(price=7), "alice", reference="T-1")
    last = instruct("alice", dvp(), "bob", reference="T-11")
    entered(world, one, other, last)

    def found(by: bytes, reference: str) -> set[bytes]:
        lines = seen(world, ReasonList, "instruction_list", b"", by, reference, b"", 100).lines
        return {each.line.id for each in lines}

    assert found(b"", "T-1") == {one.id, other.id}
    assert (found(ALICE, "T-1"), found(BOB, "T-1"), found(CAROL, "T-1")) == ({one.id}, {other.id}, set())
    assert found(ALICE, "") == {one.id, last.id}
