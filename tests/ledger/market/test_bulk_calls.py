"""The core executes plain calls of programs, and agrees with the rules in Python about all calls."""

import random
from collections import Counter
from importlib import import_module
from itertools import count

import pytest

from p2pledger import core
from p2pledger.ledger import transition
from p2pledger.ledger.books import Books
from p2pledger.ledger.gas import MIN_BLOCK_GAS, GasBudget
from p2pledger.ledger.market.catalogue import check_invariants
from p2pledger.ledger.market.features.programs.rows import File, ProgramRow, Slot, file_key
from p2pledger.ledger.market.holdings.flags import set_asset_flag
from p2pledger.ledger.report import movements
from p2pledger.ledger.tables import AssetFlag, Table
from p2pledger.primitives.chain.blocks import sign_batch
from p2pledger.primitives.chain.transactions import Transaction, Transfer
from p2pledger.primitives.market.instruments import SetHolderRules
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.market.parties import Effect, RoleNumber, SetPermission
from p2pledger.primitives.market.programs import Allowance, CallProgram
from tests.core.test_memory import fail_each_allocation, until_it_succeeds
from tests.ledger.market.authority import by_authority
from tests.ledger.market.market_world import BOND, CASH, LIMITS, ROLES, SHARE, account, founded, in_bulk, runs
from tests.ledger.market.programs import assembly as asm
from tests.ledger.market.programs.assembly import COUNT, SYSTEM, attempt, call, deploy, functions, invoke, pay, take
from tests.ledger.market.programs.reading import held, slot
from tests.ledger.small_market import altered, header, key

pytestmark = pytest.mark.skipif(not core.compiled, reason="the reference core leaves rules to Python")
ALICE, BOB = account("alice"), account("bob")
ALLOWED = (Allowance(CASH, 9),)
PAYMENT = f"{take(CASH, 9)} {pay(CASH, BOB, 7)} {COUNT} CALLER 32 0 LOG1"
READS = "holding(bytes16)", "allowance(bytes16)", "decimals(bytes16)"
NAMES = "alice", "bob", "carol", "dave"


def test_plain_calls_run_in_the_core():
    world = founded()
    reads = [f"{invoke(SYSTEM, name, CASH)} 0 MLOAD {1 + at} SSTORE" for at, name in enumerate(READS)]
    program = deploy(world, functions(send=PAYMENT, read=" ".join(reads), again=invoke("ADDRESS", "read()")))
    for name in ("send", "again", "read"):
        assert in_bulk(world, call(program, name, allowances=ALLOWED), "alice")
    assert (held(world, program, CASH), world.free("bob", CASH)) == (2, 50_007)
    assert [slot(world, program, number) for number in range(4)] == [1, 2, 9, 2]


def test_other_calls_run_in_python():
    world = founded()
    bodies = {
        "other": invoke(deploy(world, COUNT), "any()"),
        "alarm": asm.wake_at(2**35),
        "refused": take(CASH, 10, by=attempt),
        "undone": attempt("ADDRESS", "fail()"),
    }
    program = deploy(world, functions(**bodies, send=PAYMENT, count=COUNT, fail=f"{pay(CASH, BOB, 1)} 0 0 REVERT"))
    send = call(program, "send", allowances=ALLOWED)
    assert not in_bulk(world, [send, send], "alice")
    assert [name for name in bodies if in_bulk(world, call(program, name, allowances=ALLOWED), "alice")] == []
    world.do(by_authority(power=Power.FREEZE, account=BOB, asset=CASH), "regulator", "court")
    assert (in_bulk(world, send, "alice"), in_bulk(world, call(program, "count"), "alice")) == (False, True)
    world.do(SetPermission(account("csdc"), "p", Effect.DENY, RoleNumber.BANK, b"", (1,), "", b"CSDC", 4), "csdc")
    assert not in_bulk(world, call(program, "count"), "alice")


def test_the_core_defers_a_call_that_does_not_fit_and_knows_a_duplicate():
    world = founded()
    world.set_parameters(program_gas=MIN_BLOCK_GAS)
    program = deploy(world, "again: 2000 GAS GT @again JUMPI")
    sent = [world.signed(call(program, "any", gas=gas), "alice") for gas in (1_500_000, 3_000_000, 50_000)]
    outcome = world.outcome([*sent, sent[0]])
    assert [each.reason.title for each in outcome.receipts()] == ["ok", "block_full", "ok", "duplicate"]
    assert not outcome.told


@pytest.mark.parametrize("flag", AssetFlag, ids=repr)
def test_the_core_leaves_a_flagged_asset_to_python(flag):
    world = founded()
    bodies = take(CASH, 0), pay(CASH, BOB, 0), invoke(SYSTEM, READS[0], CASH), invoke(SYSTEM, READS[2], CASH)
    calls = [call(deploy(world, body), "any") for body in bodies]
    with world.version.branch() as branch:
        books = Books(branch)
        set_asset_flag(books, CASH, flag, True)
        books.post(branch)
        flagged = branch.commit()
    assert [(decides(world, world.version, each), decides(world, flagged, each)) for each in calls] == [(1, 0)] * 4


def test_the_core_leaves_a_row_of_a_later_version_to_python():
    world = founded()
    counting = call(program := deploy(world, COUNT), "any")
    assert in_bulk(world, counting, "alice")
    assert decides(world, world.version, counting)
    for row_key in (ProgramRow.key(program), file_key(program, File.CODE), Slot.key(program, bytes(32))):
        row = world.version.get(Table.PROGRAMS, row_key)
        assert not decides(world, altered(world.version, Table.PROGRAMS, row_key, row[:1] + b"\2" + row[2:]), counting)


def decides(world, version, operation):
    columns, _ = core.scan_transactions([world.signed(operation, "alice")], world.spec.network_id, LIMITS)
    place = world.height + 1, 10**6, 0, bytearray(4), world.now_ms, world.rules_version, 0, 0, GasBudget().for_core(1)
    return version.branch().execute_plain(columns, 0, *place)


def test_a_lack_of_memory_never_changes_the_result():
    world = founded()
    send = call(deploy(world, PAYMENT), "any", allowances=ALLOWED)
    columns, _ = core.scan_transactions([world.signed(send, "alice") for _ in range(2)], world.spec.network_id, LIMITS)
    place = world.height + 1, 10**6, 0, bytearray(8), world.now_ms, world.rules_version, 0, 0, GasBudget().for_core(1)
    whole, compiled = world.version.branch(), import_module("p2pledger._core")
    assert whole.execute_plain(columns, 0, *place) == 2

    def work():
        branch = world.version.branch()
        assert branch.execute_plain(columns, 0, *place) == 2
        assert (branch.root(), branch.calls_run) == (whole.root(), whole.calls_run)

    allocations = until_it_succeeds(compiled, work)
    assert allocations > 30
    fail_each_allocation(compiled, work, allocations)


def rarely(rng, usual, odd):
    return rng.choice(odd if rng.random() < 0.06 else usual)


def random_step(rng, others, labels):
    """A piece of a program. Most pieces are plain."""
    asset = rarely(rng, [CASH, CASH, BOND], [SHARE, bytes(16), asm.push(int.from_bytes(asm.word(CASH), "big") + 1)])
    amount = rarely(rng, [0, 1, 2, 3], [9, 10**6, 2**64 - 1, 2**64])
    payee = rarely(rng, [*map(account, NAMES), "CALLER", *others], [7, "ADDRESS", 2**160])
    by, how = rng.choice([invoke, attempt]), rarely(rng, ["CALL"], ["STATICCALL", "DELEGATECALL"])
    value = rng.choice(["0", "0", "GAS", "TIMESTAMP", "NUMBER", "CHAINID", "ORIGIN", "CALLDATASIZE", "0 MLOAD"])
    topics, size, loop = (
        rng.randrange(5),
        rarely(rng, [0, 32, 255, 256, 5_000], [16_352, 16_353]),
        f"loop{next(labels)}",
    )
    usual = [
        by(SYSTEM, "take(bytes16,uint256)", asset, amount, how=how),
        by(SYSTEM, "pay(bytes16,address,uint256)", asset, payee, amount, how=how),
        f"{by(SYSTEM, rng.choice(READS), asset, how=rng.choice(['CALL', 'STATICCALL']))} 32 0 LOG0",
        f"{value} {rng.randrange(5)} SSTORE",
        f"{rng.randrange(5)} SLOAD 0 MSTORE",
        f"{f'{value} ' * topics} {size} 0 LOG{topics}",
        f"{asm.push(rng.choice([BOB, SYSTEM, 'ADDRESS', 4]))} EXTCODEHASH 0 MSTORE",
        attempt("ADDRESS", "inner()", how=rng.choice(["CALL", "DELEGATECALL", "STATICCALL"])),
    ]
    odd = [
        "0 0 LOG0 " * rng.choice([16, 64, 65]),
        "0 0 REVERT",
        "INVALID",
        attempt(SYSTEM, "take(bytes16,uint256)", asset),
        attempt(SYSTEM, "encumbered(bytes16)", asset),
        attempt(rng.choice(others or [BOB]), "f0()"),
        f"{loop}: 90000 GAS GT @{loop} JUMPI",
        asm.finish(BOB) if rng.random() < 0.2 else asm.wake_at(2**35),
    ]
    return rarely(rng, usual, odd)


def random_program(rng, others):
    labels, bodies = count(), {}
    for number in range(8):
        steps = [random_step(rng, others, labels) for _ in range(rng.randrange(1, 6))]
        bodies[f"f{number}"] = f"{' '.join(steps)} {rarely(rng, [0, 32, 256, 300], [16_384, 16_385])} 0 RETURN"
    inner = [take(CASH, 0), take(CASH, 1), pay(CASH, BOB, 1), invoke(SYSTEM, READS[1], CASH), COUNT, COUNT]
    return functions(**bodies, inner=f"{rng.choice(inner)} 32 0 LOG0 {rng.choice(['', '', '0 0 REVERT'])}")


def random_transaction(rng, world, programs):
    by, program = rng.choice(NAMES[:2] * 4 + NAMES), rarely(rng, programs, [BOB, *programs])
    allowances = rarely(rng, [(*ALLOWED, Allowance(BOND, 4), Allowance(SHARE, 2))], [(), ALLOWED, ALLOWED * 2])
    gas = rarely(rng, [200_000, 400_000], [1, 15_016, 31_000, 45_000, 3_000_000])
    data = asm.data_of(f"f{rng.randrange(8)}") + bytes(rng.choice([0, 0, 252]))
    operation = CallProgram(account(by), program, data, gas, allowances)
    operations = rarely(rng, [(operation,)], [(operation,) * 2, (Transfer(account(by), program, CASH, 5),)])
    payer, signer = rarely(rng, [(by, by)], [("icbc", by), ("icbc", "icbc"), (by, "icbc")])
    until, max_fee = world.height + rarely(rng, [9], [0, 9]), rarely(rng, [9], [0, 9])
    body = Transaction(world.spec.network_id, until, rng.randbytes(16), account(payer), operations, max_fee)
    return body.sign([key(name) for name in {payer, signer}])


def on_both_paths(world, monkeypatch, batches):
    """Execute a block with one maker for each batch, and compare all that the two paths leave."""
    budgets, network, columns = [], world.spec.network_id, []

    def recorded(*arguments):
        budgets.append(GasBudget(*arguments))
        return budgets[-1]

    for maker, sent in zip(map(key, NAMES), batches, strict=False):
        batch = core.encode_batch(network, maker.public_key, 0, world.height, sent)
        columns.append(core.scan_batch(sign_batch(batch, maker), network, LIMITS))
    world.height, world.now_ms = world.height + 1, world.now_ms + 1_000
    at = header(world.height, world.now_ms, network_id=network, protocol_version=world.rules_version)
    with monkeypatch.context() as patch:
        patch.setattr(transition, "GasBudget", recorded)
        found = transition.execute_block(world.version, columns, header=at, spec=world.spec)
        wanted = transition.execute_block_in_python(world.version, columns, header=at, spec=world.spec)
    assert (found.codes, found.rules, found.roots, found.faults) == (wanted.codes, wanted.rules, wanted.roots, ())
    assert budgets[0] == budgets[1]
    assert list(movements(found, columns)) == list(movements(wanted, columns))
    assert runs(found, columns) == runs(wanted, columns)
    world.version = found.version
    return found


def test_the_events_of_both_paths_count_together(monkeypatch):
    world = founded()
    shout = call(deploy(world, "16352 0 LOG0"), "any", gas=200_000)
    sent = [world.signed([shout] * (1 + (number == 5)), "alice") for number in range(17)]
    outcome = on_both_paths(world, monkeypatch, [sent[:9], sent[9:]])
    assert [each.reason.title for each in outcome.receipts()] == ["ok"] * 15 + ["block_full"] * 2
    assert list(outcome.told) == [5, 15, 16]


@pytest.mark.parametrize(("block_work", "makers"), [(0, 1), (0, 3), (250_000, 1), (250_000, 3)])
def test_the_core_keeps_to_the_shares_of_makers_and_to_the_work_of_a_block(block_work, makers, monkeypatch):
    world = founded()
    burn = call(deploy(world, "again: 2000 GAS GT @again JUMPI"), "any", gas=150_000)
    world.set_parameters(program_gas=10_000_000, block_work=block_work)
    batches = [[world.signed(burn, "alice") for _ in range(132 // makers)] for _ in range(makers)]
    outcome = on_both_paths(world, monkeypatch, batches)
    assert ({each.reason.title for each in outcome.receipts()}, dict(outcome.told)) == ({"ok", "block_full"}, {})


@pytest.mark.parametrize("seed", range(12))
def test_random_calls_have_the_same_results_on_both_paths(seed, monkeypatch):
    rng, world, programs, paths = random.Random(seed), founded(), [], Counter()
    for by in ("broker", "dealer", "broker"):
        programs.append(deploy(world, random_program(rng, programs), by=by, slots=rng.choice([2, 4, 9])))
        world.do([Transfer(ALICE, programs[-1], asset, 60) for asset in (CASH, BOND)], "alice")
    with world.version.branch() as branch:
        books = Books(branch)
        for name in ROLES.keys() - {"dave"}:
            books.put_native(account(name), 10_000 * (seed % 2))
        books.post(branch)
        world.version = branch.commit()
    world.set_parameters(program_gas=MIN_BLOCK_GAS, block_work=250_000 * (seed % 4 > 1))
    orders = [{"account": account("carol")}, {"account": programs[0], "asset": CASH}, {"party": account("dealer")}]
    for number in range(6):
        if number == 3:
            world.do(SetHolderRules(account("csdc"), SHARE, most_holders=3), "csdc")
            world.do(by_authority(power=Power.FREEZE, **orders[seed % 3]), "regulator", "court")
            world.set_parameters(least_fee=seed % 2)
        batches = [[random_transaction(rng, world, programs) for _ in range(rng.randrange(1, 60))] for _ in range(3)]
        batches[-1] += batches[0][:2]
        outcome = on_both_paths(world, monkeypatch, batches[rng.randrange(3) :])
        paths.update((index not in outcome.told, each.reason.title) for index, each in enumerate(outcome.receipts()))
    assert min(paths[True, "ok"], paths[False, "ok"], paths[False, "program_reverted"]) > 0, paths
    assert seed % 2 or check_invariants(world.version) == []  # Odd seeds have native money that nobody has issued.
