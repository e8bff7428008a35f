"""Limits, committed positions and pre-trade checks. ``World`` runs every block in the core and in Python."""

from __future__ import annotations

import random
from collections import Counter
from dataclasses import replace

import pytest

from p2pledger import _reference, core
from p2pledger.engine.application import NotEntitled
from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import Holding, Table
from p2pledger.market.catalogue import CATALOGUE
from p2pledger.market.conditions.limits import LimitRow, limit_key
from p2pledger.market.features.indexes.maintenance import update_indexes
from p2pledger.market.features.settlement.credit.views import check_trades
from p2pledger.market.features.settlement.rows import IsoReason, Processing, Settlement
from p2pledger.market.holdings.due import next_due_ms
from p2pledger.market.overview.views import view
from p2pledger.market.reading.access import NoView
from p2pledger.market.reading.indexes import request_indexing
from p2pledger.market.reading.readers import Reader
from p2pledger.primitives.chain.transactions import Define, Issue, Transfer
from p2pledger.primitives.codec import U64_MAX, Fields
from p2pledger.primitives.errors import PeerFault
from p2pledger.primitives.market.credit import CommitUnits, EndLimit, LimitKind, ReleaseUnits, ReserveUnits, SetLimit
from p2pledger.primitives.market.instructions import AuthoriseVenue, Cancel, Instruct, Origin
from p2pledger.primitives.market.money import PayAcross
from p2pledger.primitives.market.orders import Power, StopMarket
from p2pledger.primitives.market.parties import AccountKind, Allocate, RegisterAccount, Tier
from p2pledger.primitives.names import AssetKind, asset_id
from p2pledger.primitives.responses.credit import Limits
from p2pledger.primitives.responses.packing import unpack
from p2pledger.primitives.responses.views import Tasks
from p2pledger.primitives.schema.schemas import Operation
from tests.market.authority import by_authority
from tests.market.closing import close
from tests.market.credit_world import (
    ALICE,
    BOB,
    BROKER,
    CAROL,
    SSE,
    SZSE,
    authorise,
    checked,
    figures,
    grant,
    lines_of,
    sale,
    two_venues,
)
from tests.market.features.settlement.fails import run
from tests.market.market_world import (
    BOND,
    CASH,
    DAY_MS,
    OTHER_CASH,
    SHARE,
    World,
    account,
    founded,
    in_bulk,
    with_money,
)
from tests.market.small_market import altered, copy_into, key
from tests.market.trading import TODAY, affirm, at, calendar, dvp, instruct, leg, lock, matched, settle, state
from tests.market.walk.credit import recount_credit

CREDIT, VENUE, COUNTERPARTY, TRUST = LimitKind
world = pytest.fixture(two_venues, name="world")


def cancel(world: World, trade: Instruct) -> None:
    world.do([Cancel(trade.id, side) for side in (SSE, ALICE, BOB)], "sse", "alice", "bob")


def tasks_of(world: World, party: bytes) -> list[str]:
    return [line.sentence for line in unpack(Tasks, view(world.version, world.place, b"", "tasks", (party,))).lines]


# Limits ---------------------------------------------------------------------------------------------------------------


def test_trades_at_all_venues_use_one_credit_line_and_settlement_frees_it(world: World) -> None:
    authorise(world, "alice")
    grant(world, CREDIT, "broker", "bob", CASH, 3_000)
    first = sale(price=2_000)
    assert in_bulk(world, first, "sse") == core.compiled
    assert checked(world, BOB, CASH, 1_001, SZSE) == ("credit_line", 1_000)
    world.refuse("over_limit", sale(price=1_001, venue="szse"), "szse", rule="leg 1: credit line in CNY@ICBC")
    world.do(sale(price=1_000, venue="szse"), "szse")
    assert figures(world, "credit") == (3_000, 3_000, 3_000, 0)
    assert in_bulk(world, settle(first.id, "sse"), "sse") == core.compiled
    assert figures(world, "credit") == (3_000, 1_000, 3_000, 2_000)
    world.wait_until(at(TODAY + 1))
    assert figures(world, "credit") == (3_000, 0, 3_000, 3_000)


def test_a_trade_that_fails_keeps_its_credit_until_it_is_cancelled_or_expires(world: World) -> None:
    authorise(world, "alice")
    grant(world, CREDIT, "broker", "alice", BOND, 5_000)
    assert checked(world, ALICE, BOND, 2_000) == ("ok", 5_000), "on credit she may sell more than she has"
    one, other = sale(2_000), sale(3_000)
    world.do([one, other], "sse")
    world.wait_until(at(TODAY + 1))
    assert (state(world, one.id).reason, figures(world, "credit")[1]) == (IsoReason.LACK, 5_000)
    cancel(world, one)
    assert figures(world, "credit")[1] == 3_000
    run(world, at(TODAY + 30))
    assert (state(world, other.id).processing, figures(world, "credit")[1]) == (Processing.CANCELLED, 0)


def test_nobody_uses_a_line_before_all_have_agreed(world: World) -> None:
    grant(world, CREDIT, "broker", "alice", BOND, 15)
    one, other = sale(), sale()
    world.do([one, other, instruct("carol", dvp("alice", "carol"), "alice")], "sse", "carol")
    assert figures(world, "credit")[1] == 0
    world.do([affirm(one, "alice")] * 2, "alice")
    world.refuse("over_limit", affirm(other, "alice"), "alice")
    world.do([instruct("alice", dvp(quantity=5), "bob"), instruct("bob", dvp(quantity=5), "alice")], "alice", "bob")
    assert figures(world, "credit")[1] == 15, "two instructions that match are one trade"


def test_venue_and_counterparty_limits_count_only_the_trades_of_their_grantor(world: World) -> None:
    authorise(world, "alice")
    world.do(SetLimit(SSE, ALICE, VENUE, BOND, 10), "sse")
    world.do(SetLimit(BOB, ALICE, COUNTERPARTY, BOND, 25), "bob")
    assert checked(world, ALICE, BOND, 11) == ("venue_limit", 10)
    world.do(sale(), "sse")
    world.refuse("over_limit", sale(1), "sse", rule="leg 0: venue limit in DE0005140008@CSDC")
    matched(world)
    world.refuse("over_limit", sale(venue="szse"), "szse", rule="leg 0: counterparty limit in DE0005140008@CSDC")
    world.do(instruct("alice", [leg("alice", "carol", BOND, 500)]), "alice")
    assert (figures(world, "venue")[1], figures(world, "counterparty")[1]) == (10, 20)


def test_a_limit_may_change_under_open_trades(world: World) -> None:
    matched(world)
    grant(world, CREDIT, "broker", "bob", CASH, 1_000)
    matched(world)
    world.do(SetLimit(BROKER, BOB, CREDIT, CASH, 400), "broker")
    [task] = tasks_of(world, BOB)
    assert "exceed the credit line of broker by 6.00 CNY@ICBC" in task
    world.refuse("not_permitted", EndLimit(BOB, BOB, CREDIT, CASH), "bob")
    world.do(EndLimit(BROKER, BOB, CREDIT, CASH), "broker")
    matched(world)
    elsewhere = SetLimit(account("dealer"), BOB, CREDIT, CASH, 7)
    world.refuse("already_registered", elsewhere, "dealer", "bob")
    world.wait_until(at(TODAY + 1))
    assert figures(world, "credit") == (400, 0, 1_000, 1_000)
    world.refuse("unauthorised", SetLimit(BROKER, BOB, CREDIT, CASH, 0), "broker")
    world.do(elsewhere, "dealer", "bob")
    assert figures(world, "credit") == (7, 0, 0, 0)
    world.refuse("unknown_limit", EndLimit(BROKER, BOB, CREDIT, CASH), "broker")
    world.do(EndLimit(BOB, BOB, CREDIT, CASH), "bob")


@pytest.mark.parametrize(
    ("reason", "operation"),
    [
        ("unauthorised", SetLimit(BROKER, CAROL, CREDIT, CASH, 0)),
        *(("not_permitted", SetLimit(ALICE, BOB, kind, CASH, 0)) for kind in (CREDIT, VENUE, TRUST)),
        ("same_account", SetLimit(BOB, BOB, COUNTERPARTY, CASH, 0)),
        ("unknown_asset", SetLimit(SSE, BOB, VENUE, OTHER_CASH, 0)),
        ("zero_amount", CommitUnits(ALICE, SSE, BOND, 0)),
        ("not_permitted", CommitUnits(ALICE, BOB, BOND, 1)),
        ("venue_off", CommitUnits(ALICE, SSE, SHARE, 1)),
        ("unknown_calendar", CommitUnits(ALICE, SSE, BOND, 1, "NONE")),
        ("insufficient_free", CommitUnits(ALICE, SSE, BOND, 1_001)),
        ("insufficient_free", ReserveUnits(SSE, BOB, BOND, U64_MAX)),
        ("not_permitted", ReserveUnits(SSE, ALICE, BOND, 1)),
        ("not_permitted", ReleaseUnits(BOB, ALICE, SSE, BOND)),
        ("unknown_limit", ReleaseUnits(ALICE, ALICE, SSE, BOND)),
    ],
)
def test_bad_input_is_refused_by_name(world: World, reason: str, operation: Operation) -> None:
    world.refuse(reason, operation, "alice", "bob", "broker", "sse")


def test_counters_stay_within_64_bits(world: World) -> None:
    authorise(world, "alice")
    grant(world, CREDIT, "broker", "bob", CASH, U64_MAX)
    world.do(huge := sale(price=U64_MAX), "sse")
    world.refuse("over_limit", sale(price=1), "sse")
    cancel(world, huge)
    world.do([small := sale(), settle(small.id, "sse")], "sse")
    assert figures(world, "credit") == (U64_MAX, 0, U64_MAX, U64_MAX)
    world.do(ReserveUnits(SSE, BOB, CASH, 5), "sse")
    assert checked(world, BOB, CASH, U64_MAX) == ("ok", U64_MAX)


def test_a_payment_with_an_exchange_leg_stays_within_trust_limits(world: World) -> None:
    """Alice pays yuan, Carol exchanges them, and Bob gets dollars of a bank that he trusts for 100.00."""
    dollars = asset_id("USD@CMBC")
    world.do(Define(dollars, AssetKind.MONEY, 2, account("cmbc"), "Dollars"), "cmbc")
    world.do([Issue(dollars, CAROL, 90_000), Issue(dollars, BOB, 4_000)], "cmbc")
    grant(world, TRUST, "bob", "bob", dollars, 10_000)

    def payment(amount: int) -> list[Operation]:
        made = instruct("alice", [leg("alice", "carol", CASH, 7 * amount), leg("carol", "bob", dollars, amount)], "bob")
        return [made, affirm(made, "bob"), affirm(made, "carol")]

    world.refuse("over_limit", payment(6_001), "alice", "bob", "carol", rule="leg 1: trust limit in USD@CMBC")
    world.do(instruct("dave", [leg("dave", "bob", dollars, 6_000)], settle_day=TODAY + 9), "dave")
    world.do(payment(6_000), "alice", "bob", "carol")
    world.refuse("over_limit", Transfer(CAROL, BOB, dollars, 1), "carol")
    grant(world, TRUST, "bob", "bob", dollars, 0)
    world.wait_until(at(TODAY + 1))
    assert (world.free("bob", dollars), world.free("alice", CASH)) == (10_000, 8_000), "what was agreed comes in"
    assert figures(world, "trust") == (0, 0, 6_000, 6_000)
    world.do(EndLimit(BOB, BOB, TRUST, dollars), "bob")
    assert in_bulk(world, Transfer(CAROL, BOB, dollars, 1), "carol")


def test_a_trust_limit_stops_a_payment_from_another_bank() -> None:
    world = with_money(founded())
    grant(world, TRUST, "bob", "bob", OTHER_CASH, 100)
    paid = PayAcross(ALICE, BOB, CASH, OTHER_CASH, 100, bytes(16), world.now_ms + DAY_MS)
    world.refuse("over_limit", replace(paid, amount=101), "alice")
    world.do(paid, "alice")


# Committed positions --------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("is_authorised", [False, True])
def test_a_venue_settles_against_a_position_again_and_again_and_no_further(world: World, is_authorised: bool) -> None:
    if is_authorised:
        authorise(world, "alice")
    world.do(CommitUnits(ALICE, SSE, BOND, 100), "alice")
    for _ in range(3):
        assert in_bulk(world, [trade := sale(30), settle(trade.id, "sse")], "sse") == core.compiled
    assert checked(world, ALICE, BOND, 11) == ("commitment", 10)
    world.refuse("over_limit", sale(11), "sse", rule="leg 0: committed position in DE0005140008@CSDC")
    world.refuse("over_limit", instruct("sse", dvp(quantity=6) * 2, origin=Origin.VENUE), "sse")
    world.refuse("over_limit", ReserveUnits(SSE, ALICE, BOND, 11), "sse")
    world.do([trade := sale(10), settle(trade.id, "sse")], "sse")
    world.refuse("over_limit", sale(1), "sse")
    assert (world.holding("alice", BOND), world.free("bob", BOND)) == (Holding(900, 0), 1_100)
    assert figures(world, "committed") == (0, 0, 30, 100)


def test_a_position_is_no_consent_to_anything_else(world: World) -> None:
    world.do([CommitUnits(ALICE, SSE, BOND, 100), CommitUnits(CAROL, SSE, CASH, 100)], "alice", "carol")
    for trade in (
        sale(venue="szse"),
        instruct("sse", [*dvp(), leg("alice", "bob", CASH, 1)], origin=Origin.VENUE),
        instruct("sse", [leg("carol", "bob", CASH, 1)], origin=Origin.VENUE),
        instruct("sse", [leg("alice", "bob", BOND, 1)]),
    ):
        world.refuse("not_matched", [trade, settle(trade.id, "szse" if trade.by == SZSE else "sse")], "sse", "szse")


def test_the_rest_returns_on_request_or_at_midnight_and_open_trades_keep_theirs(world: World) -> None:
    world.do(calendar("SH", utc_offset_minutes=480), "operator")
    world.do(CommitUnits(ALICE, SSE, BOND, 1_000, "SH"), "alice")
    kept, dropped = sale(600, settle_day=TODAY + 2), sale(100, settle_day=TODAY + 2)
    world.do([kept, dropped, ReserveUnits(SSE, ALICE, BOND, 50)], "sse")
    assert tasks_of(world, ALICE) == [], "she has no free bond, and lacks none"
    world.refuse("insufficient_encumbered", ReleaseUnits(ALICE, ALICE, SSE, BOND, 251), "alice", rule="250 are unused")
    world.do(ReleaseUnits(ALICE, ALICE, SSE, BOND, 200), "alice")
    world.wait_until(at(TODAY, 16) - 1)
    assert world.free("alice", BOND) == 200
    world.wait_until(at(TODAY, 16))
    assert (world.free("alice", BOND), checked(world, ALICE, BOND, 1)) == (300, ("not_authorised", 0))
    cancel(world, dropped)
    world.do(Transfer(ALICE, CAROL, BOND, 400), "alice")
    world.wait_until(at(TODAY + 2))
    assert state(world, kept.id).settlement is Settlement.SETTLED
    assert (world.holding("alice", BOND), next_due_ms(world.version)) == (Holding(), None)


@pytest.mark.parametrize("venues", [("sse", "szse"), ("szse", "sse")])
@pytest.mark.parametrize("rules_version", [6, 7])
def test_of_two_venues_that_reserve_the_same_units_in_one_block_one_is_refused(
    world: World, venues: tuple[str, str], rules_version: int
) -> None:
    world.rules_version = rules_version
    authorise(world, "alice")
    assert [checked(world, ALICE, BOND, 700, account(name)) for name in venues] == [("ok", 1_000)] * 2, "advice"
    receipts = world.block(*(world.signed(ReserveUnits(account(name), ALICE, BOND, 700), name) for name in venues))
    assert [receipt.reason.title for receipt in receipts] == ["ok", "insufficient_free"]
    first, second = map(account, venues)
    assert checked(world, ALICE, BOND, 700, second) == ("holding", 300)

    # The promise holds, whatever she and her broker do next. From version 7 on, a revocation would end it.
    world.do([ReleaseUnits(ALICE, ALICE, first, BOND), AuthoriseVenue(ALICE, first, rules_version >= 7)], "alice")
    world.do(Transfer(ALICE, CAROL, BOND, 300), "alice")
    world.refuse("insufficient_free", Transfer(ALICE, CAROL, BOND, 1), "alice")
    grant(world, CREDIT, "broker", "alice", BOND, 0)
    world.do([trade := sale(650, venue=venues[0]), settle(trade.id, venues[0])], venues[0])
    world.do(ReleaseUnits(first, ALICE, first, BOND), venues[0])
    assert (world.holding("alice", BOND), next_due_ms(world.version)) == (Holding(50, 0), None)


def test_only_what_is_not_set_aside_needs_credit(world: World) -> None:
    authorise(world, "alice")
    grant(world, CREDIT, "broker", "bob", CASH, 400)
    world.do(ReserveUnits(SSE, BOB, CASH, 600), "sse")
    assert checked(world, BOB, CASH, 1_000) == ("ok", 1_000)
    world.do([trade := sale(), lock(trade.id, "sse")], "sse")
    assert (figures(world, "credit")[1], world.holding("bob", CASH)) == (400, Holding(49_000, 1_000))


def test_orders_of_authority_go_before_a_promise(world: World) -> None:
    world.do(CommitUnits(ALICE, SSE, BOND, 1_000), "alice")
    world.do([first := sale(600), second := sale(400)], "sse")
    taking = by_authority(power=Power.CLAWBACK, account=ALICE, asset=BOND, quantity=300, target=CAROL)
    world.do(taking, "regulator", "court")
    world.do(settle(first.id, "sse"), "sse")
    world.refuse("insufficient_free", settle(second.id, "sse"), "sse")
    assert figures(world, "committed") == (0, 400, 1_000, 600)

    world.do(CommitUnits(CAROL, SZSE, BOND, 10), "carol")
    world.do(by_authority(power=Power.FREEZE, account=CAROL), "regulator", "court")
    assert checked(world, CAROL, BOND, 1, SZSE) == ("restricted", 0)
    world.refuse("order_stops", ReserveUnits(SZSE, CAROL, BOND, 1), "szse")


# Checks and views -----------------------------------------------------------------------------------------------------


def test_a_check_knows_what_cannot_be_traded(world: World) -> None:
    assert checked(world, bytes(32), BOND, 1) == checked(world, BOB, OTHER_CASH, 0) == ("unknown", 0)
    assert checked(world, BOB, SHARE, 1) == ("venue_off", 0)
    pool = world.open("broker", "pool")
    world.do(RegisterAccount(pool, BROKER, account("csdc"), Tier.BROKER, AccountKind.OMNIBUS), "broker", "pool", "csdc")
    world.do([Transfer(ALICE, pool, BOND, 100), AuthoriseVenue(pool, SSE, True)], "alice", "pool")
    world.do(Allocate(pool, b"", ALICE, BOND, 70), "broker")
    assert checked(world, pool, BOND, 31) == ("holding", 30)
    world.refuse("insufficient_allocation", ReserveUnits(SSE, pool, BOND, 31), "sse")


def test_both_cores_refuse_columns_and_rows_that_do_not_fit(world: World) -> None:
    broken = altered(world.version, Table.CREDIT, limit_key(VENUE, BOB, BOND, SSE), b"\x97\x01\xc4")
    for version in (broken, copy_into(_reference, broken), core.empty_state({1: 4}), _reference.empty_state({1: 4})):
        with pytest.raises(ValueError, match="cannot be read"):
            version.check_trades(0, SSE, BOB, BOND, bytes(8))
        with pytest.raises(ValueError, match="amounts"):
            version.check_trades(0, SSE, BOB * 2, BOND * 2, bytes(8))


def test_a_closed_network_tells_the_account_and_the_grantor(world: World) -> None:
    grant(world, CREDIT, "broker", "bob", CASH, 5)
    close(world)
    assert [len(lines_of(world, reader=name)) for name in ("bob", "broker", "alice", "sse")] == [1, 1, 0, 0]
    assert lines_of(world, BROKER, "broker") == lines_of(world, BOB, "bob")

    def ask(name: str, *accounts: bytes, venue: bytes = SSE) -> tuple[int, ...]:
        columns = venue, b"".join(accounts), CASH * len(accounts), bytes(8 * len(accounts))
        reader = Reader(world.version, key(name).public_key)
        return check_trades(world.version, 0, world.now_ms, Fields(columns, what="check", count=4), reader).available

    assert (ask("sse", BOB, ALICE), ask("bob", BOB)) == ((5, 0), (5,))
    with pytest.raises(NotEntitled):
        ask("alice", ALICE, BOB)
    with pytest.raises(NoView, match="is not a venue"):
        ask("alice", BOB, venue=ALICE)
    with pytest.raises(PeerFault):
        ask("sse", *[BOB] * 257)


def test_limits_come_in_pages(world: World) -> None:
    with world.version.branch() as branch:
        for number in range(1_005):
            branch.put(Table.CREDIT, limit_key(CREDIT, number.to_bytes(32), CASH, BROKER), LimitRow(BROKER).encode())
        books = Books(branch)
        request_indexing(books, world.place, Table.CREDIT)
        books.post(branch)
        version, _ = update_indexes(CATALOGUE.indexes, world.version, branch.commit(), world.place, in_bulk=False)
    first = unpack(Limits, view(version, world.place, b"", "limits", (BROKER, b"")))
    last = unpack(Limits, view(version, world.place, b"", "limits", (BROKER, first.next)))
    assert (len(first.lines), len(last.lines), last.next) == (1_000, 5, b"")


@pytest.mark.slow
def test_a_busy_market_adds_up_in_the_core_as_in_python(world: World) -> None:
    dice, people = random.Random(7), ("alice", "bob", "carol")
    authorise(world, "alice")
    trades, met = [sale()], Counter[str]()

    def drawn() -> list[Operation]:
        (one, other), venue = dice.sample(people, 2), dice.choice(("sse", "szse"))
        holder, asset, kind = account(one), dice.choice((BOND, CASH)), dice.choice((CREDIT, VENUE, COUNTERPARTY))
        grantor, amount, old = account(("broker", venue, other)[kind]), dice.randint(1, 300), dice.choice(trades[-30:])
        legs = dvp(one, other, dice.randint(1, 60), dice.randint(1, 60)) * dice.choice((1, 1, 2))
        new = instruct(venue, legs, origin=Origin.VENUE, settle_day=world.now_ms // DAY_MS)
        choices: list[list[Operation]] = [
            [SetLimit(grantor, holder, kind, asset, 2 * amount)],
            [EndLimit(grantor, holder, kind, asset)],
            [CommitUnits(holder, account(venue), asset, amount)],
            [ReserveUnits(account(venue), holder, asset, amount // 5)],
            [ReleaseUnits(account(dice.choice((one, venue))), holder, account(venue), asset, dice.choice((0, 9)))],
            [affirm(old, "carol")],
            [settle(old.id, one)],
            [lock(old.id, one)],
            [Cancel(old.id, side) for side in (old.by, old.legs[0].giver, old.legs[1].giver)],
            *[[new], [new, settle(new.id, venue)]] * 3,
        ]
        operations = dice.choice(choices)
        trades.extend([new] * (operations == [new]))
        return operations

    for number in range(120):
        signed = [world.signed(drawn(), *people, "broker", "sse", "szse") for _ in range(6)]
        met.update(receipt.reason.title for receipt in world.block(*signed))
        recount_credit(world.books)
        if number % 20 == 19:
            checked(world, ALICE, BOND, 50)
            world.wait_until(world.now_ms + DAY_MS)
    run(world, world.now_ms + 40 * DAY_MS)
    assert min(met["ok"] // 10, met["over_limit"]) > 20, met
    assert not any(line.used for line in lines_of(world))
    assert not any(world.holding(name, asset).locked for name in people for asset in (BOND, CASH))


def test_no_trade_passes_the_check_during_a_market_wide_stop(world: World) -> None:
    def ask() -> list[tuple[int, int]]:
        fields = Fields((SSE, BOB + bytes(32), CASH * 2, bytes(16)), what="check", count=4)
        answer = check_trades(world.version, 0, world.now_ms, fields, Reader(world.version, key("sse").public_key))
        return list(zip(answer.verdicts, answer.available, strict=True))

    grant(world, CREDIT, "broker", "bob", CASH, 5)
    before = ask()
    world.do(StopMarket(account("regulator"), account("court"), bytes(16), world.now_ms + 60_000), "regulator", "court")
    assert (before[0], ask()) == ((0, 5), [(5, 0), before[1]])
