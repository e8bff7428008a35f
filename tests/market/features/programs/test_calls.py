"""Deployments and calls: what a program can do, and how each kind of failure ends. ``World`` runs both paths."""

from dataclasses import replace
from hashlib import sha256

import pytest

from p2pledger.engine.ledger.tables import Table
from p2pledger.market.features.programs import host
from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.codec import encode
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.market.programs import GrowProgram, PublishProgramFile, SweepProgram
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.responses.programs import ProgramEvent, ProgramFile, ProgramLine, events_hash
from tests.market.authority import by_authority
from tests.market.features.programs import assembly as asm
from tests.market.features.programs.assembly import COUNT, call, deploy, functions, pay, take, word
from tests.market.features.programs.reading import ask, held, slot, tasks_of
from tests.market.features.programs.sample_programs import (
    ALICE,
    BOB,
    BROKER,
    HOSTILE,
    PURSE,
    allow,
    purse,
    raising,
    receipt_of,
)
from tests.market.market_world import BOND, CASH, account, founded


def test_a_program_takes_stores_emits_and_pays(world):
    program = deploy(world, PURSE)
    receipt, [run] = receipt_of(world, call(program, "deposit", 700, allowances=allow(1_000)))
    assert run.events == (ProgramEvent(program, (word(ALICE),), word(700)),)
    [stored] = receipt.runs
    assert (stored.status, stored.gas_used, stored.events_hash) == ("returned", run.gas_used, events_hash(run.events))
    world.do(call(program, "send", BOB, 300), "alice")
    assert (world.free("alice", CASH), world.free("bob", CASH), held(world, program, CASH)) == (49_300, 50_300, 400)
    assert slot(world, program, 0) == 2


def test_who_may_deploy_and_what(world):
    world.refuse("not_permitted", asm.deployment(world, PURSE, by="alice"), "alice")
    operation = asm.deployment(world, PURSE, take(CASH, 5), by="icbc", allowances=allow(5))
    world.refuse("program_reverted", operation, "icbc", rule="insufficient_free")
    world.do([Transfer(ALICE, account("icbc"), CASH, 5), operation], "alice", "icbc")
    assert held(world, operation.id, CASH) == 5
    world.refuse("identifier_used", operation, "icbc")
    for size in (0, 24_577):
        empty = replace(asm.deployment(world, PURSE), bytecode=asm.assemble(f"{size} 0 RETURN"))
        world.refuse("program_limit", empty, "broker", rule=f"code has 1 to 24576 bytes, not {size}")
    world.refuse("bad_program", replace(asm.deployment(world, PURSE), name="a\nb"), "broker")
    world.refuse("unknown_program", call(BOB, "count"), "alice")


def test_only_the_outermost_frame_takes_and_only_what_is_allowed(world):
    thief = deploy(world, functions(steal=take(CASH, 1)))
    program = deploy(
        world,
        functions(
            twice=f"{take(CASH, 60)} {take(CASH, 60)}",
            other=asm.invoke(thief, "steal()"),
            library=asm.invoke(thief, "steal()", how="DELEGATECALL"),
            again=asm.invoke("ADDRESS", "once()"),
            once=take(CASH, 1),
            bond=take(BOND, 1),
        ),
    )
    for name in ("twice", "other", "library", "again", "bond"):
        world.refuse("program_reverted", call(program, name, allowances=allow(100)), "alice", rule="allowance_exceeded")
    both = [call(program, "once", allowances=allow(2)), call(program, "once")]
    world.refuse("program_reverted", both, "alice", rule="allowance_exceeded")
    world.refuse("bad_program", call(program, "once", allowances=allow(1) * 2), "alice")
    world.do(call(program, "twice", allowances=allow(120)), "alice")


def test_an_inner_frame_that_takes_nothing_leaves_the_allowance(world):
    for inner in ("ADDRESS", deploy(world, take(CASH, 0))):
        program = deploy(world, functions(inner=take(CASH, 0), outer=f"{asm.invoke(inner, 'inner()')} {take(CASH, 5)}"))
        world.do(call(program, "outer", allowances=allow(5)), "alice")
        assert held(world, program, CASH) == 5


def test_a_failed_frame_undoes_its_own_movements_only(world):
    inner = f"{pay(CASH, BOB, 10)} {COUNT} {asm.wake_at(1)} {asm.finish(BOB)} 0 0 REVERT"
    outer = f"{take(CASH, 100)} {pay(CASH, BOB, 1)} {asm.attempt('ADDRESS', 'inner()')} {pay(CASH, BOB, 2)}"
    program = deploy(world, functions(inner=inner, outer=outer))
    world.do(call(program, "outer", allowances=allow(100)), "alice")
    assert (held(world, program, CASH), world.free("bob", CASH), slot(world, program, 0)) == (97, 50_003, 0)
    line = ask(world, ProgramLine, "program", program)
    assert (line.status, line.wake_up) == ("active", ())


@pytest.mark.parametrize("name", HOSTILE)
def test_a_hostile_program_ends_in_a_receipt(world, name):
    program = deploy(world, functions(go=HOSTILE[name][0]))
    world.do(Transfer(ALICE, program, CASH, 1_000), "alice")
    before = world.version
    receipt, [run] = receipt_of(world, call(program, "go", gas=200_000))
    assert (Reason(receipt.code).title, receipt.runs[0].status) == HOSTILE[name][1:]
    assert 10_000 < receipt.runs[0].gas_used == run.gas_used <= 200_000
    assert world.version.changed_tables(before) == [Table.REPLAY]


def test_a_failure_keeps_its_position_and_bounded_data(world):
    program = deploy(world, functions(why=asm.revert("no\n\N{EURO SIGN}".encode()), long="9 999 0 REVERT", ok=COUNT))
    receipt, runs = receipt_of(world, [call(program, "ok"), call(program, "why"), call(program, "ok")])
    assert (receipt.operation, receipt.rule) == (1, "no????")
    assert [(run.status, run.is_undone) for run in runs] == [("returned", True), ("reverted", False)]
    [run] = receipt_of(world, call(program, "long"))[0].runs
    assert (len(run.output), run.output_bytes) == (256, 999)
    assert ask(world, ProgramFile, "program_file", program, "code").content[run.pc] == 0xFD
    assert slot(world, program, 0) == 0


def test_a_frozen_payee_is_paid_but_no_frozen_units_move(world):
    program = purse(world)
    world.do(by_authority(power=Power.FREEZE, account=BOB, asset=CASH), "regulator", "court")
    world.do(call(program, "send", BOB, 1), "alice")
    assert world.free("bob", CASH) == 50_001
    deposit = call(program, "deposit", 2, by="bob", allowances=allow(2))
    assert world.refuse("program_reverted", deposit, "bob").startswith("order_stops: ")
    world.do(by_authority(power=Power.FREEZE, party=BROKER), "regulator", "court")
    world.refuse("program_reverted", call(program, "send", ALICE, 1), "alice")


@pytest.mark.parametrize("where", ["p2pledger.core.run_program", f"{host.__name__}.move"])
def test_a_lack_of_memory_is_never_a_receipt(world, monkeypatch, where):
    program = purse(world)
    monkeypatch.setattr(where, raising(MemoryError))
    with pytest.raises(MemoryError):  # The core leaves two calls to Python.
        world.block(world.signed([call(program, "send", BOB, 1)] * 2, "alice"))


def test_a_fault_of_a_rule_under_a_program_is_contained(world, monkeypatch):
    program, world.may_fault = purse(world), True
    monkeypatch.setattr(host, "move", raising(KeyError))
    send = call(program, "send", BOB, 1)
    world.refuse("internal_fault", [send, GrowProgram(BROKER, program, 2_000)], "alice", "broker")
    with pytest.raises(KeyError):  # Without the compiled core, nobody knows whether that core would have run it.
        world.block(world.signed(send, "alice"))


def test_callers_fill_only_the_reservation_of_one_program(world):
    small, other = deploy(world, PURSE, slots=2), deploy(world, PURSE, slots=262_140)
    world.do([call(small, "store", 1, 1), call(small, "store", 2, 1)], "alice")
    world.refuse("program_limit", call(small, "store", 3, 1), "alice", rule="storage is full: 2 slots are reserved")
    assert [what for what, _ in tasks_of(world, "broker")] == ["grow_program"]
    world.do([call(other, "store", 3, 1), call(small, "store", 2, 0), call(small, "store", 3, 1)], "alice")
    world.refuse("not_permitted", GrowProgram(ALICE, small, 3), "alice")
    world.refuse("bad_program", GrowProgram(BROKER, small, 1), "broker")
    world.refuse("program_limit", GrowProgram(BROKER, small, 5), "broker", rule="the party can reserve 2 more slots")
    world.do([GrowProgram(BROKER, small, 3), call(small, "store", 4, 1)], "broker", "alice")
    world.refuse("program_limit", asm.deployment(world, PURSE, slots=2), "broker")


def test_files_are_published_under_their_hashes(world):
    program = deploy(world, PURSE, source=sha256(b"source").digest(), abi=sha256(b"[]").digest())
    world.refuse("bad_program", PublishProgramFile(BROKER, program, b"another"), "broker")
    world.do(PublishProgramFile(BROKER, program, b"[]"), "broker")
    world.refuse("bad_program", PublishProgramFile(BROKER, program, b"[]"), "broker")
    line = ask(world, ProgramLine, "program", program)
    assert (line.has_source, line.has_abi) == (False, True)
    assert ask(world, ProgramFile, "program_file", program, "abi").content == b"[]"
    assert ask(world, ProgramFile, "program_file", program, "bytecode").content == asm.creation(PURSE)


def test_a_finished_program_frees_its_rows_and_leaves_its_units_to_the_heir(world, monkeypatch):
    monkeypatch.setattr("p2pledger.market.features.programs.lifecycle.CLEAR_PAGE", 2)
    program = purse(world, slots=262_144)
    world.do([call(program, "store", number, 1, gas=50_000) for number in range(1, 6)], "alice")
    world.refuse("not_permitted", SweepProgram(BOB, program, CASH), "bob")
    world.refuse("program_reverted", call(program, "close", program), "alice", rule="program_account")
    world.do(call(program, "close", BOB), "alice")
    world.refuse("program_finished", call(program, "count"), "alice")
    assert len(world.version.scan(Table.PROGRAMS)) == 2
    world.refuse("not_permitted", SweepProgram(BROKER, program, CASH), "broker")
    world.do(SweepProgram(BOB, program, CASH), "bob")
    assert world.free("bob", CASH) == 51_000
    deploy(world, PURSE, slots=262_144)


@pytest.mark.parametrize("rules_version", [5, 6])
@pytest.mark.parametrize("size", [256, 257, 16_384])
@pytest.mark.parametrize("log", ["", "1 0 LOG0"])
def test_a_receipt_commits_to_a_long_output_from_version_6_on(rules_version, size, log):
    world = founded(rules_version=rules_version)
    program = deploy(world, functions(go=f"7 {size - 1} MSTORE8 {log} {size} 0 RETURN"))
    receipt, [run] = receipt_of(world, call(program, "go"))
    events = encode([(program, (), b"\0")] if log else [])
    hashed = bytes(size - 1) + b"\7" if size > 256 and rules_version == 6 else b""
    assert receipt.runs[0].events_hash == (sha256(events + hashed).digest() if log or hashed else b"")
    assert len(run.output) == size
