"""Reads, simulations and traces, and who may have them in a closed network."""

import pytest

from p2pledger.engine.ledger.tables import Table
from p2pledger.market.features.programs.trials import TRACE_PAGE
from p2pledger.market.reading.access import NoView
from p2pledger.market.reading.readers import Reader
from p2pledger.primitives.codec import encode
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.responses.programs import (
    ProgramFile,
    ProgramMovement,
    ProgramRun,
    Programs,
    ProgramSimulation,
    ProgramStorage,
)
from p2pledger.primitives.responses.views import Shortages
from tests.market.closing import close
from tests.market.features.programs import assembly as asm
from tests.market.features.programs.assembly import call, data_of, deploy, functions, word
from tests.market.features.programs.reading import ask, trace
from tests.market.features.programs.sample_programs import ALICE, BOB, BROKER, PURSE, allow, purse, receipt_of
from tests.market.market_world import CASH, account
from tests.market.small_market import key


def simulation(world, operation, time_ms=0, reader="alice"):
    return ask(world, ProgramSimulation, "program_simulation", encode(operation.values()), time_ms, reader=reader)


def test_a_simulation_gives_the_cost_and_the_movements(world):
    program = purse(world)
    for operation in (call(program, "deposit", 9, allowances=allow(9)), call(program, "send", BOB, 10**6)):
        said = simulation(world, operation)
        receipt, runs = receipt_of(world, operation)
        assert (said.code, said.rule, list(said.run)) == (receipt.code, receipt.rule, runs)
        assert said.movements == (ProgramMovement(ALICE, program, CASH, 2, 9),) * (not said.code)
    assert simulation(world, call(BOB, "count")).code == Reason.UNKNOWN_PROGRAM
    assert simulation(world, asm.deployment(world, PURSE)).run[0].status == "returned"


def test_no_view_runs_more_gas_than_a_transaction_has(world):
    operations = (encode(call(purse(world), "count").values()),) * 4
    with pytest.raises(NoView, match="at most 3000000 gas"):
        ask(world, Shortages, "shortages", operations)


def test_a_read_is_static_and_may_look_ahead(world):
    program, clock = purse(world), deploy(world, "TIMESTAMP 0 MSTORE 32 0 RETURN")
    assert ask(world, ProgramRun, "program_read", program, b"", data_of("count"), 0).output[:32] == word(1)
    writing = ask(world, ProgramRun, "program_read", program, ALICE, data_of("store", 1, 1), 0)
    assert writing.status == "write_in_static_call"
    assert ask(world, ProgramRun, "program_read", clock, b"", b"", 2**45).output == word(2**45 // 1_000)


def test_a_trace_comes_in_pages(world):
    spin = call(deploy(world, "7 again: @again JUMP"), "any", gas=27_016)
    first = trace(world, spin)
    assert [(step.name, step.stack) for step in first.steps[:2]] == [("PUSH1", ()), ("JUMPDEST", (word(7),))]
    last = trace(world, spin, first.next)
    assert (first.next, len(last.steps), last.next) == (TRACE_PAGE, 3_001 - TRACE_PAGE, 0)


def test_a_closed_network_shows_storage_only_to_readers_of_the_account(world):
    program = purse(world)
    spy = deploy(world, functions(peek=asm.invoke(program, "count()")), by="dealer")
    close(world)
    [line] = ask(world, ProgramStorage, "program_storage", program, b"", reader="broker").lines
    assert (line.slot, line.value) == (word(0), word(1))
    readers = [Reader(world.version, key(name).public_key, name) for name in ("broker", "alice")]
    assert [each.may_read_row(Table.PROGRAMS, line.key) for each in readers] == [True, False]
    assert trace(world, call(program, "count", by="broker"), reader="broker").steps
    assert simulation(world, call(program, "send", BOB, 1)).movements == ()
    assert ask(world, ProgramRun, "program_read", program, ALICE, data_of("count"), 0).status == "returned"
    assert ask(world, ProgramFile, "program_file", program, "code").content
    for party in (b"", BROKER):
        listed = [ask(world, Programs, "programs", party, b"", reader=name).lines for name in ("broker", "alice")]
        assert [[each.program for each in lines] for lines in listed] == [[program], []]
    for forbidden in (
        lambda: ask(world, ProgramStorage, "program_storage", program, b""),
        lambda: ask(world, ProgramRun, "program_read", program, b"", data_of("count"), 0),
        lambda: ask(world, ProgramRun, "program_read", program, account("bob"), data_of("count"), 0),
        lambda: ask(world, ProgramRun, "program_read", program, ALICE, data_of("count"), 2**45),
        lambda: simulation(world, call(program, "count", by="bob")),
        lambda: simulation(world, call(program, "count"), 2**45),
        lambda: trace(world, call(program, "count")),
        lambda: trace(world, call(spy, "peek", by="dealer"), reader="dealer"),
    ):
        with pytest.raises(NoView, match="may not read"):
            forbidden()
