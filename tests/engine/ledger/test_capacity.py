"""Parameters that change, work, and elastic capacity, in the ledger alone."""

import random
import struct
from dataclasses import replace
from itertools import product

import pytest

from p2pledger import _reference, core
from p2pledger.engine.ledger.attestations import PERIOD_MS, Period, current_period
from p2pledger.engine.ledger.capacity import block_limits
from p2pledger.engine.ledger.parameters_in_force import CapacityTerms, parameters_by_name, parameters_in_force
from p2pledger.market.features.governance.parameters import change_parameters
from p2pledger.market.features.validators.elastic import DecisionRow, Finding, decide, weighted_median
from p2pledger.market.rule import Refused
from p2pledger.primitives.chain.capacity import AttestLatency
from p2pledger.primitives.chain.genesis import Money
from p2pledger.primitives.chain.transactions import OPERATIONS, Define, Issue, Transaction, Transfer
from p2pledger.primitives.chain.validators import Validator
from p2pledger.primitives.chain.work import COSTS, DEFAULT_WORK, MIN_BLOCK_WORK, TRANSACTION_WORK, WORK
from p2pledger.primitives.codec import encode
from p2pledger.primitives.market.instructions import Affirm, Instruct, Leg, Origin
from p2pledger.primitives.market.instruments import SetHolderRules
from p2pledger.primitives.names import AssetKind, account_of_key
from p2pledger.primitives.schema.schemas import Operation, operation_name
from tests.core import form_values
from tests.engine.ledger.parameter_changes import change
from tests.market.market_world import BOND, DAY_MS, LIMITS, World, account, genesis
from tests.market.small_market import key

ALICE, BOB, NODE = account("alice"), account("bob"), key("csdc").public_key
MIB = 1_048_576
ELASTIC = {
    "elastic": 1,
    "block_work": 400_000,
    "elastic_min_bytes": MIB,
    "elastic_max_bytes": 16 * MIB,
    "elastic_step_bytes": MIB,
    "latency_objective_ms": 500,
    "latency_band_ms": 100,
}
PAYMENT, ISSUE = Transfer(ALICE, BOB, BOND, 1), Issue(BOND, ALICE, 1)


@pytest.fixture
def world() -> World:
    made = World(replace(genesis(), money=(Money(account("csdc"), 1_000), Money(ALICE, 50))))
    made.do(Define(BOND, AssetKind.SECURITY, 0, account("issuer"), "Bond"), "csdc", "issuer")
    made.do(Issue(BOND, ALICE, 100_000), "issuer")
    return made


def sign_with_fee(world: World, fee: int, payer: bytes, signer: str, *operations: Operation) -> bytes:
    return Transaction(world.spec.network_id, world.height + 9, bytes(16), payer, operations, fee).sign([key(signer)])


def reasons(world: World, *transactions: bytes) -> list[str]:
    return [receipt.reason.title for receipt in world.block(*transactions)]


@pytest.mark.parametrize(
    ("changes", "why"),
    [
        ({"blocksize": 1}, "no parameter is called blocksize"),
        ({"max_transaction_bytes": 99}, "max_transaction_bytes is fixed: batches are judged by it"),
        ({"epoch_blocks": 5}, "epoch_blocks is fixed by the genesis"),
        ({"block_bytes": 262_143}, "block_bytes is below one batch of 262144"),
        ({"block_bytes": 60 * MIB}, "block_bytes above 49152000 could outlast a view"),
        ({"lane_bytes": 262_144}, "lane_bytes is below two batches of 262144"),
        ({"max_block_batches": 1_901}, "max_block_batches must be at most 1900"),
        ({"due_per_block": 0}, "due_per_block must be at least 1"),
        ({"due_per_block": 2_501}, "due_per_block above 2500 could outlast a view"),
        ({"view_timeout_ms": 200}, "due_per_block above 500 could outlast a view"),
        ({"view_timeout_ms": 17_000}, "view_timeout_cap_ms is below view_timeout_ms"),
        ({"block_interval_ms": 251}, "block_interval_ms is above a quarter of view_timeout_ms"),
        ({"block_work": 1}, "block_work below 250000 would shut out an operation"),
        ({"block_work": 600_000}, "block_work above 590400 could outlast a view"),
        ({"least_fee": 11}, "least_fee: too few voters could pay it 100 times"),
        ({"elastic": 1}, "elastic capacity needs block_work"),
        (ELASTIC | {"elastic_min_bytes": 9}, "elastic_min_bytes is below one batch of 262144"),
        (ELASTIC | {"elastic_max_bytes": MIB}, "block_bytes of 4194304 is outside the elastic bounds"),
        (ELASTIC | {"latency_band_ms": 500}, "latency_band_ms must be below latency_objective_ms"),
    ],
)
def test_parameters_that_could_halt_the_chain_are_refused(world: World, changes: dict[str, int], why: str) -> None:
    books = world.books
    with pytest.raises(Refused) as refusal:
        change_parameters(books, world.place, {"batch_delay_ms": 7, **changes})
    assert (refusal.value.code, refusal.value.rule) == ("bad_parameter", why)
    assert parameters_by_name(books) == parameters_by_name(world.books)


def test_profile_and_engine_limit_what_may_change(world: World) -> None:
    world.spec = replace(world.spec, profile="public", engine="pow")
    with pytest.raises(Refused, match="needs a fee"):
        change(world, least_fee=0)
    with pytest.raises(Refused, match="means nothing under pow"):
        change(world, view_timeout_ms=2_000)


@pytest.mark.parametrize("rich", [("alice",), ("bob", "carol", "dave")])
def test_a_fee_needs_voters_who_can_pay_both_by_seats_and_by_weight(rich: tuple[str, ...]) -> None:
    weights = {"alice": 13, "bob": 1, "carol": 1, "dave": 1}
    seats = tuple(Validator(key(name).public_key, weight, name) for name, weight in weights.items())
    money = tuple(Money(account(name), 100) for name in rich)
    with pytest.raises(Refused, match="too few voters"):
        change(World(replace(genesis(), validators=seats, money=money)), least_fee=1)


def test_a_voted_fee_is_charged_but_not_for_attestations(world: World) -> None:
    change(world, least_fee=10, block_work=400_000)
    assert parameters_in_force(world.version) != world.genesis.parameters
    world.refuse("fee_too_low", PAYMENT, "alice")
    attestation, node = AttestLatency(NODE, 0, 5), account_of_key(NODE)
    assert reasons(
        world,
        sign_with_fee(world, 0, node, "csdc", attestation),
        sign_with_fee(world, 0, node, "csdc", attestation, PAYMENT),
        sign_with_fee(world, 0, account("csdc"), "csdc", attestation),
        sign_with_fee(world, 99, ALICE, "alice", PAYMENT),
    ) == ["ok", "fee_too_low", "fee_too_low", "ok"]
    assert world.books.native_balance(ALICE) == 40


@pytest.mark.slow
def test_both_cores_charge_every_operation_by_the_table() -> None:
    chance, signed, wanted = random.Random(1), [], []
    for kind in OPERATIONS.values():
        operation, (fixed, by_byte) = form_values.operation(kind, chance), WORK.get(operation_name(kind), DEFAULT_WORK)
        work = TRANSACTION_WORK + fixed + by_byte * len(encode(operation.values()))
        assert TRANSACTION_WORK < work <= MIN_BLOCK_WORK
        signed.append(Transaction(bytes(8), 1, bytes(16), ALICE, (operation, ISSUE)).sign([key("alice")]))
        wanted.append(work + WORK["issue"][0])
    for each in (core, _reference):
        columns, _ = each.scan_transactions(signed, bytes(8), LIMITS)
        assert columns.work(COSTS) == wanted
        assert columns.work(struct.pack(">II2040x", 0, 2**32 - 1)) == [len(data) * (2**32 - 1) for data in signed]
        with pytest.raises(ValueError, match="costs"):
            columns.work(COSTS[:-1])
    assert set(WORK) <= set(map(operation_name, OPERATIONS.values()))


def test_a_batch_above_the_work_of_a_block_is_not_executed_and_may_come_again(world: World) -> None:
    change(world, block_work=250_000)
    heavy, root = [world.signed([PAYMENT] * 150, "alice") for _ in range(3)], world.version.root()
    assert reasons(world, *heavy) == ["block_full"] * 3
    assert world.version.root() == root
    assert reasons(world, *heavy[:2]) == ["ok"] * 2
    limits = block_limits(world.version)
    assert limits.exceeded_by(1, 9, [250_001]) == limits.exceeded_by(2, 9, [249_999, 1]) == ""
    assert limits.exceeded_by(2, 9, [250_000, 1]) == "too_much_work"


def test_large_operations_share_the_due_budget(world: World) -> None:
    change(world, block_work=500_000, due_per_block=17)
    day, affirmations = world.now_ms // DAY_MS + 1, []
    for count in (17, 18, 16):
        legs = (Leg(ALICE, BOB, BOND, 1),) * count
        made = Instruct(BOB, bytes([count]) * 16, Origin.PARTY, b"", "", day, day, "", 0, count, legs)
        world.do(made, "bob")
        affirmations.append(Affirm(made.id, ALICE, made.digest))
    signed = [world.signed(each, "alice") for each in affirmations]
    rules = world.signed(SetHolderRules(account("csdc"), BOND, most_holders=9), "csdc")
    assert reasons(world, *signed, rules) == ["ok", "block_full", "ok", "block_full"]
    assert reasons(world, rules, signed[1]) == ["ok", "ok"]
    world.refuse("not_permitted", affirmations[:1] * 121, "alice")


@pytest.mark.parametrize(
    ("size", "full", "latency_ms", "finding", "then"),
    [
        (4, 80, 399, Finding.FULL_AND_FAST, 5),
        (4, 79, 399, Finding.NOT_FULL, 4),
        (4, 100, 400, Finding.IN_DEAD_BAND, 4),
        (4, 100, 600, Finding.IN_DEAD_BAND, 4),
        (4, 100, 601, Finding.SLOW, 3),
        (4, 0, 601, Finding.SLOW, 3),
        (4, 100, 0, Finding.TOO_FEW_ATTESTED, 4),
        (16, 100, 1, Finding.FULL_AND_FAST, 16),
        (1, 100, 601, Finding.SLOW, 1),
    ],
)
def test_elastic_capacity_decisions_at_their_thresholds(
    size: int, full: int, latency_ms: int, finding: Finding, then: int
) -> None:
    assert decide(CapacityTerms(**ELASTIC), size * MIB, Period(1, 1, 100, full), latency_ms) == (finding, then * MIB)


def test_liars_never_move_the_median_beyond_honest_values_whoever_is_missing() -> None:
    weights = (1, 2, 1, 3, 3)  # f = 3: the first two lie
    for said in product((0, 1, 999), (0, 1, 999), (0, 40), (0, 50), (0, 60)):
        pairs = list(zip(said, weights, strict=True))
        missing = sum(weight for latency_ms, weight in pairs if not latency_ms)
        assert weighted_median(pairs) in ((0,) if missing > 3 else (40, 50, 60))
    assert weighted_median([(10, 1), (20, 1), (30, 5)]) == 30


def test_blocks_that_are_full_of_work_raise_capacity_after_ten_minutes_and_once(world: World) -> None:
    change(world, **ELASTIC)
    world.block()
    period = current_period(world.books)
    world.refuse("wrong_time", AttestLatency(NODE, period.height - 1, 5), "csdc")
    world.refuse("unauthorised", AttestLatency(NODE, period.height, 5), "alice")
    world.do(AttestLatency(NODE, period.height, 5), "csdc")
    world.witnessed = False
    for left_ms in range(11, -1, -1):
        assert block_limits(world.version).work == 100_000
        world.outcome([world.signed([PAYMENT] * 115, "alice")], at_ms=period.time_ms + PERIOD_MS - left_ms)
    for _ in range(14):  # An attestation serves one period.
        assert (block_limits(world.version).size_bytes, block_limits(world.version).work) == (5 * MIB, 125_000)
        world.outcome([world.signed([PAYMENT] * 256, "alice")], at_ms=world.now_ms + PERIOD_MS)
    assert [row.finding for _, row in world.books.rows(DecisionRow)] == [Finding.TOO_FEW_ATTESTED] * 12
