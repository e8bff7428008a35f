"""A trade's usage of limits and committed positions from its entry to its end (docs/market/credit-limits.md)."""

from dataclasses import replace

import pytest

from p2pledger.market.features.settlement.credit.usage import UseRow
from p2pledger.market.features.settlement.rows import Settlement
from p2pledger.market.holdings.due import DueKind
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.market.credit import CommitUnits, EndLimit, LimitKind, ReleaseUnits, ReserveUnits, SetLimit
from p2pledger.primitives.market.fails import AllocateBlock, Allocation, AllowPartial, SettlePart, part_id
from p2pledger.primitives.market.instructions import AuthoriseVenue, Cancel, Origin
from p2pledger.primitives.market.instruments import SetVenue
from p2pledger.primitives.market.orders import Power
from tests.market.authority import by_authority
from tests.market.credit_world import lines_of
from tests.market.features.corporate_actions.open_trades import received
from tests.market.features.corporate_actions.reorganising import MANDATORY, NEW_SHARE, reorganise, with_outturns
from tests.market.features.netting import house
from tests.market.features.settlement.fails import ALICE, BOB, CAROL, CSDC, DAVE, SSE, run
from tests.market.features.settlement.schedule import crowd, scheduled
from tests.market.features.settlement.sides import with_venue
from tests.market.market_world import BOND, CASH, SHARE, account
from tests.market.trading import TODAY, affirm, at, calendar, dvp, instruct, leg, lock, settle, state

CREDIT, VENUE, COUNTERPARTY, TRUST = LimitKind
BROKER = account("broker")
SIGNERS = "alice", "bob", "carol", "dave", "sse", "broker", "csdc"
LINE = SetLimit(BROKER, ALICE, CREDIT, BOND, 100)
COMMITMENT = CommitUnits(ALICE, SSE, BOND, 100)
LIMITS = {
    "credit": LINE,
    "venue": SetLimit(SSE, ALICE, VENUE, BOND, 100),
    "counterparty": SetLimit(BOB, ALICE, COUNTERPARTY, BOND, 100),
    "trust": SetLimit(BOB, BOB, TRUST, BOND, 1_100),
}
PARTS = AllowPartial(ALICE, True), AllowPartial(BOB, True)


def trade(quantity=60, price=600, **terms):
    return instruct("sse", dvp(quantity=quantity, price=price), origin=Origin.VENUE, **terms)


def cancellations(identifier):
    return [Cancel(identifier, each) for each in (ALICE, BOB, SSE)]


def counters(world):
    """Return the used, peak and freed units of the only limit or position."""
    [line] = lines_of(world)
    return line.used, line.peak, line.freed


def used(world):
    return {(line.kind, line.account, line.asset): line.used for line in lines_of(world) if line.used}


def set_aside(world, *assets):
    holdings = {asset: world.holding("alice", asset) for asset in assets}
    return {asset: each.total - each.free for asset, each in holdings.items() if each.total > each.free}


@pytest.mark.parametrize(
    ("steps", "expected"),
    [
        pytest.param(lambda made: [], (60, 60, 0), id="open"),
        pytest.param(lambda made: [*PARTS, SettlePart(made.id, ALICE, BOND, 20)], (40, 60, 20), id="a part"),
        pytest.param(lambda made: [settle(made.id, "sse")], (0, 60, 60), id="settled"),
        pytest.param(lambda made: cancellations(made.id), (0, 60, 60), id="cancelled"),
        pytest.param(lambda made: [*cancellations(made.id), trade(10)], (10, 60, 60), id="a smaller one follows"),
    ],
)
@pytest.mark.parametrize("limit", [*LIMITS.values(), COMMITMENT], ids=[*LIMITS, "commitment"])
def test_the_counters_follow_a_trade_of_60_bonds(limit, steps, expected):
    world, made = with_venue(), trade()
    world.do([limit, made, *steps(made)], *SIGNERS)
    assert (counters(world), len([*world.books.rows(UseRow)])) == (expected, int(expected[0] > 0))


@pytest.mark.parametrize("name", LIMITS)
@pytest.mark.parametrize("is_limit_first", [True, False], ids=["ended before it", "set after it"])
def test_a_limit_that_is_not_in_force_at_the_match_counts_nothing(name, is_limit_first):
    world, made, limit = with_venue(), trade(101), LIMITS[name]
    end = EndLimit(limit.grantor, limit.account, limit.kind, BOND)
    world.do([limit, end, made] if is_limit_first else [made, limit], *SIGNERS)
    world.do(cancellations(made.id), *SIGNERS)
    assert counters(world) == (0, 0, 0)


@pytest.mark.parametrize(("origin", "expected"), [(Origin.VENUE, 60), (Origin.PARTY, 0)])
def test_a_venue_limit_counts_only_what_its_grantor_reports_as_a_venue(origin, expected):
    world, made = with_venue(), replace(trade(), origin=origin)
    world.do([LIMITS["venue"], made, affirm(made, "alice"), affirm(made, "bob")], *SIGNERS)
    assert counters(world) == (expected, expected, 0)


@pytest.mark.parametrize(("quantity", "expected"), [(100, "ok"), (101, "over_limit")])
def test_a_delivery_that_its_receiver_need_not_affirm_is_checked_but_not_counted(quantity, expected):
    world = with_venue()
    world.do(LIMITS["trust"], "bob")
    assert world.judged(instruct("alice", [leg("alice", "bob", BOND, quantity)]), "alice")[0] == expected
    assert counters(world) == (0, 0, 0)


@pytest.mark.parametrize(("reserved", "on_credit", "free"), [(1, 59, 999), (59, 1, 941), (60, 0, 940), (61, 0, 939)])
def test_a_trade_takes_credit_only_for_what_is_not_reserved(reserved, on_credit, free):
    world = with_venue()
    world.do([LINE, LIMITS["venue"], ReserveUnits(SSE, ALICE, BOND, reserved), trade()], *SIGNERS)
    lines = {line.kind: line for line in lines_of(world)}
    assert (lines["credit"].used, lines["venue"].used, world.free("alice", BOND)) == (on_credit, 60, free)
    assert (lines["committed"].used, lines["committed"].reserved) == (60 - on_credit, max(0, reserved - 60))


@pytest.mark.parametrize(("part", "committed", "on_credit"), [(19, 1, 40), (20, 0, 40), (21, 0, 39)])
def test_a_part_takes_the_reserved_units_before_it_frees_credit(part, committed, on_credit):
    world, made = with_venue(), trade()
    world.do([LINE, ReserveUnits(SSE, ALICE, BOND, 20), made, *PARTS, SettlePart(made.id, ALICE, BOND, part)], *SIGNERS)
    assert {line.kind: line.used for line in lines_of(world)} == {"committed": committed, "credit": on_credit}
    assert world.free("alice", BOND) == 1_000 - part - committed


@pytest.mark.parametrize(
    ("legs", "affirmed"),
    [
        pytest.param([(BOND, 60), (BOND, 40)], True, id="both legs are covered"),
        pytest.param([(CASH, 1), (BOND, 60)], False, id="the first is not"),
        pytest.param([(BOND, 60), (CASH, 1)], False, id="the last is not"),
    ],
)
def test_a_commitment_affirms_a_trade_only_if_it_covers_all_of_the_accounts_legs(legs, affirmed):
    world = with_venue("bob")
    made = instruct("sse", [leg("alice", "bob", *each) for each in legs], origin=Origin.VENUE)
    world.do([COMMITMENT, made], *SIGNERS)
    assert state(world, made.id).is_agreed == affirmed


@pytest.mark.parametrize(("position", "free"), [(COMMITMENT, 900), (ReserveUnits(SSE, ALICE, BOND, 60), 1_000)])
def test_a_cancelled_trades_units_stay_committed_only_in_the_holders_own_position(position, free):
    world, made = with_venue(), trade(settle_day=TODAY + 2)
    world.do([position, made, *cancellations(made.id)], *SIGNERS)
    world.block()
    assert world.free("alice", BOND) == free
    assert scheduled(world) == ([at(TODAY + 1)] if free < 1_000 else [])


@pytest.mark.parametrize(
    ("is_authorised", "free", "verdict"), [(True, 980, "ok"), (False, 980, "over_limit")], ids=["authority", "none"]
)
def test_without_authority_a_reservation_keeps_its_commitment_alive(is_authorised, free, verdict):
    world = with_venue("bob")
    position = AuthoriseVenue(ALICE, SSE, is_authorised), COMMITMENT, ReserveUnits(SSE, ALICE, BOND, 20)
    world.do([*position, ReleaseUnits(ALICE, ALICE, SSE, BOND, 0)], *SIGNERS)
    assert (world.free("alice", BOND), world.judged(trade(21), "sse")[0]) == (free, verdict)


@pytest.mark.parametrize(("offset_minutes", "end_ms"), [(0, at(TODAY + 1)), (480, at(TODAY, 16)), (-300, at(TODAY, 5))])
def test_a_position_ends_at_midnight_in_its_calendar(offset_minutes, end_ms):
    world = with_venue()
    world.do([calendar(utc_offset_minutes=offset_minutes), replace(COMMITMENT, calendar="TARGET")], "operator", "alice")
    assert scheduled(world) == [end_ms]


@pytest.mark.parametrize(
    ("operation", "ms", "expected", "free"),
    [
        (trade(101, settle_day=TODAY + 2), -1, "over_limit", 900),
        (trade(101, settle_day=TODAY + 2), 0, "ok", 900),
        (ReleaseUnits(ALICE, ALICE, SSE, BOND, 1), -1, "ok", 901),
        (ReleaseUnits(ALICE, ALICE, SSE, BOND, 1), 0, "unknown_limit", 900),
        (replace(COMMITMENT, amount=1), -1, "ok", 899),
        (replace(COMMITMENT, amount=1), 0, "ok", 999),
    ],
)
def test_a_position_ends_at_midnight_even_if_its_task_waits_in_a_backlog(operation, ms, expected, free):
    world = with_venue(due_per_block=1)
    crowd(world, at(TODAY + 1, ms=-1))
    world.do(COMMITMENT, "alice")
    assert world.judged(operation, *SIGNERS, at_ms=at(TODAY + 1, ms=ms))[0] == expected
    assert world.free("alice", BOND) == free


@pytest.mark.parametrize(
    ("seized", "free", "status"),
    [(900, 0, Settlement.SETTLED), (901, 99, Settlement.SETTLED), (940, 60, Settlement.SETTLED),
     (941, 59, Settlement.FAILING)],
)  # fmt: skip
def test_a_seizure_of_committed_units_ends_their_position_and_the_trade_uses_free_ones(seized, free, status):
    world, made = with_venue(), trade(settle_day=TODAY + 1)
    world.do([COMMITMENT, made], *SIGNERS)
    seizure = by_authority(power=Power.FORCED_TRANSFER, account=ALICE, asset=BOND, quantity=seized, target=DAVE)
    world.do(seizure, "regulator", "court")
    assert (world.free("alice", BOND), counters(world)) == (free, (60, 60, 0))
    assert scheduled(world, DueKind.RETURN_COMMITTED) == ([] if free else [at(TODAY + 1)])
    run(world, at(TODAY + 1, 1))
    assert (state(world, made.id).settlement, set_aside(world, BOND)) == (status, {})


@pytest.mark.parametrize(("cash", "expected"), [(699, (60, 70, 10)), (700, (0, 70, 70))])
def test_a_trade_that_its_cycle_removes_keeps_its_committed_units(cash, expected):
    world, first = house.house(alice={BOND: 100}, bob={CASH: cash}), house.traded(dvp(quantity=10, price=100))
    world.do([COMMITMENT, first, house.traded(dvp(quantity=60, price=600)), lock(first.id, "sse")], "alice", "sse")
    house.run(world)
    assert (counters(world), world.free("alice", BOND)) == (expected, 0)


# Allocations


def allocation(identifier, block_account, *shares):
    agreeing = (SSE, BOB if block_account != BOB else ALICE)
    return AllocateBlock(identifier, block_account, BOND, tuple(Allocation(*each) for each in shares), agreeing)


@pytest.mark.parametrize(("room", "expected"), [(39, "over_limit"), (40, "ok")])
@pytest.mark.parametrize("name", LIMITS)
def test_an_allocation_counts_against_the_block_account_and_the_allocated_one(name, room, expected):
    world, made, limit = with_venue(), trade(settle_day=TODAY + 2), LIMITS[name]
    daves = replace(limit, account=DAVE, limit=room, grantor=DAVE if name == "trust" else limit.grantor)
    world.do([limit, daves, made], *SIGNERS)
    assert world.judged(allocation(made.id, limit.account, (DAVE, 40), (CAROL, 20)), *SIGNERS)[0] == expected
    assert used(world) == {(name, limit.account, BOND): 60} | ({(name, DAVE, BOND): 40} if expected == "ok" else {})


def test_a_piece_that_returns_to_an_account_counts_against_its_limit_once():
    world, made = with_venue(), trade(settle_day=TODAY + 2)
    world.do([LINE, replace(LINE, account=DAVE), made], *SIGNERS)
    piece, holder = made.id, ALICE
    for heir in DAVE, CAROL, DAVE, ALICE:
        world.do(allocation(piece, holder, (heir, 60)), *SIGNERS)
        piece, holder = part_id(piece, 1), heir
    assert used(world) == {("credit", ALICE, BOND): 60, ("credit", DAVE, BOND): 60}


@pytest.mark.parametrize(("agreeing", "expected"), [((BOB,), "bad_part"), ((BOB, SSE), "ok")])
def test_the_venue_signs_an_allocation_that_frees_committed_units(agreeing, expected):
    world, made = with_venue(), trade(settle_day=TODAY + 2)
    world.do([COMMITMENT, made], *SIGNERS)
    allocated = replace(allocation(made.id, ALICE, (ALICE, 40), (CAROL, 20)), agreed_by=agreeing)
    assert world.judged(allocated, *SIGNERS)[0] == expected
    assert counters(world) == ((40, 60, 20) if expected == "ok" else (60, 60, 0))


# Reorganisations

ASSETS = SHARE, NEW_SHARE, CASH
ACTIONS = "split", "reverse_split", "stock_dividend", "spin_off", "merger", "cash_merger"


def sold_shares(*before, authorising=("alice", "bob")):
    """The venue reports that Alice delivers 70 shares to Bob, in two days."""
    world = with_outturns(with_venue(*authorising))
    made = instruct("sse", [leg("alice", "bob", SHARE, 70)], origin=Origin.VENUE, settle_day=TODAY + 2)
    world.do([*(SetVenue(CSDC, asset, SSE, True) for asset in (SHARE, NEW_SHARE)), *before, made], *SIGNERS)
    return world, made


@pytest.mark.parametrize("action", ACTIONS)
def test_the_outturns_of_committed_units_stay_committed_until_their_trade_ends(action):
    lines = [replace(LINE, asset=asset) for asset in ASSETS]
    world, made = sold_shares(*lines, CommitUnits(ALICE, SSE, SHARE, 700))
    reorganise(world, MANDATORY[action])
    outturns = dict(received(action, 70))
    assert set_aside(world, *ASSETS) == outturns
    assert used(world) == {("committed", ALICE, asset): amount for asset, amount in outturns.items()}
    world.do([Cancel(made.id, ALICE), Cancel(made.id, SSE)], *SIGNERS)
    world.block()
    assert (set_aside(world, *ASSETS), used(world)) == ({}, {})


@pytest.mark.parametrize("is_agreed", [True, False])
@pytest.mark.parametrize("action", ACTIONS)
def test_an_agreed_trade_counts_with_its_outturns_even_beyond_their_limits(action, is_agreed):
    lines = [replace(LINE, asset=asset, limit=70 if asset == SHARE else 1) for asset in ASSETS]
    world, _ = sold_shares(*lines, authorising=("alice" if is_agreed else "bob",))
    reorganise(world, MANDATORY[action])
    outturns = received(action, 70) if is_agreed else {}
    assert used(world) == {("credit", ALICE, asset): amount for asset, amount in outturns.items()}


@pytest.mark.parametrize(
    ("action", "expected"), [("split", (140, 196, 56)), ("reverse_split", (10, 14, 4)), ("spin_off", (70, 98, 28))]
)
@pytest.mark.parametrize("limit", [LINE, COMMITMENT], ids=["credit", "commitment"])
def test_a_split_multiplies_the_counters_of_its_own_security_only(limit, action, expected):
    """A trade of 28 shares is cancelled. The bonds have the same counters as the shares."""
    shares = instruct("sse", [leg("alice", "bob", SHARE, 28)], origin=Origin.VENUE)
    bonds = trade(28)
    world, _ = sold_shares(limit, replace(limit, asset=SHARE), shares, bonds, trade(70, settle_day=TODAY + 2))
    world.do([Cancel(shares.id, ALICE), Cancel(shares.id, SSE), *cancellations(bonds.id)], *SIGNERS)
    reorganise(world, MANDATORY[action])
    found = {line.asset: (line.used, line.peak, line.freed) for line in lines_of(world)}
    assert (found[SHARE], found[BOND]) == (expected, (70, 98, 28))


@pytest.mark.parametrize(("seized", "committed"), [(930, 20), (965, 0)])
def test_only_the_outturns_that_exist_are_committed(seized, committed):
    """A seizure that reaches the position frees all of it."""
    world, made = sold_shares(CommitUnits(ALICE, SSE, SHARE, 70))
    seizure = by_authority(power=Power.FORCED_TRANSFER, account=ALICE, asset=SHARE, quantity=seized, target=DAVE)
    world.do(seizure, "regulator", "court")
    reorganise(world, MANDATORY["spin_off"])
    assert set_aside(world, NEW_SHARE) == ({NEW_SHARE: committed} if committed else {})
    world.do([Issue(SHARE, ALICE, 35), Issue(NEW_SHARE, ALICE, 10)], "issuer")
    run(world, at(TODAY + 2, 1))
    assert (state(world, made.id).settlement, used(world)) == (Settlement.SETTLED, {})
