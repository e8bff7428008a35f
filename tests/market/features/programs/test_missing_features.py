"""A deployment is refused if its code needs something that the machine lacks, and never for its data."""

import random
from dataclasses import replace

import pytest

from p2pledger.client.api.code.program_calls import prepare_deployment
from p2pledger.client.programs.compiler import (
    SUPERSEDED_TEMPLATES,
    TEMPLATE_FOLDER,
    TEMPLATES,
    compile_file,
    compile_source,
)
from p2pledger.client.risks import accept_risk
from p2pledger.engine.ledger.books import Books
from p2pledger.market.catalogue import RULES
from p2pledger.market.features.programs.host import SYSTEM_FUNCTIONS
from p2pledger.market.features.programs.running import SCAN_GAS
from p2pledger.market.gas import GasBudget
from p2pledger.market.rule import Refused
from p2pledger.primitives.chain.parameters import MAX_GAS
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.market.bytecode import LEDGER_FUNCTIONS, Scan, scan_deployment, selectors_of
from p2pledger.primitives.market.programs import MAX_CODE_BYTES, Allowance, DeployProgram
from p2pledger.primitives.notation.values import Names
from tests.market.features.programs import assembly as asm
from tests.market.features.programs.assembly import SYSTEM, assemble
from tests.market.market_world import CASH, account, founded

BROKER = account("broker")
TRAP = bytes.fromhex("5bff5bf05bf55b0c") + assemble("a: 0 0 0 0 1 GAS STATICCALL")
"""Data that would be refused as code."""
CALLED = "@back {} @helper JUMP back: {}"
HELPER = "STOP helper: POP JUMP"
LACKING = {
    "CREATE (": assemble("0 0 0") + b"\xf0",
    "CREATE2": assemble("CALLDATASIZE @a JUMPI STOP a: 0 0 0 0") + b"\xf5",
    "SELFDESTRUCT": assemble(f"@over JUMP {HELPER} over: {CALLED.format(0, 'CALLER')}") + b"\xff",
    "CLZ": assemble("0") + b"\x1e",
    "the EOF format": b"\xef\x00\x01",
    "the instruction 0x0c": b"\x0c",
    # As Solidity does, it keeps the address on the stack while a shared function encodes the arguments.
    "ecrecover": assemble(f"@one 0 @helper JUMP one: 1 {CALLED.format(0, '0 0 0 0 DUP5 GAS STATICCALL')} {HELPER}"),
    **{
        f"{name} (precompile {number})": assemble(asm.attempt(number, "f()"))
        for number, name in {3: "ripemd160", 5: "modexp", 8: "ecpairing", 9: "blake2f", 17: "BLS12-381"}.items()
    },
    "p256verify": assemble(asm.attempt(256, "f()", how="STATICCALL")),
    "ether": assemble("0 0 4 0 1 CALLER GAS CALL"),
    "DELEGATECALL to the ledger": assemble(asm.attempt(SYSTEM, "outage()", how="DELEGATECALL")),
    f"the ledger function 0x{asm.selector('pay(address)').hex()}": assemble(asm.invoke(SYSTEM, "pay(address)", 1)),
}
WORKING = {
    "data of a push": assemble(f"0x{TRAP.hex()}"),
    "data after the end": assemble("STOP") + TRAP,
    "metadata after functions": assemble(f"{CALLED.format(0, '')} {HELPER} INVALID") + TRAP,
    "data that is jumped over": bytes([0x60, 3 + len(TRAP), 0x56]) + TRAP + b"\x5b",
    "data after a certain JUMPI": bytes([0x60, 1, 0x60, 5 + len(TRAP), 0x57]) + TRAP + b"\x5b",
    "data that is copied": assemble("2 @end 1 ADD 30 CODECOPY 0 MLOAD JUMP end: ")[:-1] + b"\xfe" + TRAP,
    "SHA-256 and copy": assemble(f"{asm.attempt(2, 'f()')} {asm.attempt(4, 'f()')}"),
    "ether that is always zero": assemble("0 0 0 0 SELFBALANCE CALLER GAS CALL 0 0 4 0 4 CALLDATALOAD CALLER GAS CALL"),
    "a function that may come later": assemble(asm.attempt(SYSTEM, "later()")),
    "block values": assemble("PREVRANDAO 0 BLOCKHASH"),
}


def deployment(world, code, constructor="", **more):
    start = assemble(f"{constructor} {len(code)} DUP1 @end 1 ADD 0 CODECOPY 0 RETURN end:")
    return DeployProgram(BROKER, world.salt.to_bytes(16, "big"), "Test", start + code, **more)


@pytest.mark.parametrize("name", LACKING)
def test_code_that_needs_a_missing_feature_is_refused_by_name_and_takes_nothing(world, name):
    world.do(Issue(CASH, BROKER, 500), "icbc")
    operation = deployment(world, LACKING[name], asm.take(CASH, 500), allowances=(Allowance(CASH, 500),))
    assert world.refuse("program_fault", operation, "broker").startswith(f"needs {name}")
    assert world.free("broker", CASH) == 500
    assert scan_deployment(operation.bytecode).missing_feature.name.startswith(name)


@pytest.mark.parametrize("name", WORKING)
def test_code_that_works_is_deployed(world, name):
    world.do(deployment(world, WORKING[name]), "broker")


def test_version_5_deploys_it_and_version_6_keeps_running_it():
    world = founded(rules_version=5)
    operation = deployment(world, assemble(asm.functions(count=asm.COUNT, check=asm.invoke(1, "f()"))))
    world.do(operation, "broker")
    world.rules_version = 6
    world.do(asm.call(operation.id, "count"), "alice")
    world.refuse("program_reverted", asm.call(operation.id, "check"), "alice")


def test_a_constructor_is_judged_by_its_run(world):
    assert "needs ecrecover" in world.refuse(
        "program_reverted", deployment(world, b"\0", asm.invoke(1, "f()")), "broker"
    )
    world.do(deployment(world, b"\0", f"TIMESTAMP @on JUMPI {asm.invoke(1, 'f()')} on:"), "broker")


def test_code_that_a_constructor_computes_is_checked(world):
    operation = replace(deployment(world, b"\0"), bytecode=assemble("254 1 ADD 0 MSTORE8 1 0 RETURN"))
    world.refuse("program_fault", operation, "broker", rule="needs SELFDESTRUCT (selfdestruct) at position 0")


def test_clients_find_code_that_is_returned_from_free_memory():
    creation = assemble("64 MLOAD 1 @end 1 ADD DUP3 CODECOPY 1 SWAP1 RETURN end:")  # As Solidity's IR pipeline does.
    assert scan_deployment(creation + b"\xff").missing_feature.name.startswith("SELFDESTRUCT")


def gas_used(world, operation):
    """Run a deployment without keeping it. Return the charge to the block, and the refusal's reason."""
    books, place, reason = Books(world.version), replace(world.place, gas=GasBudget()), None
    try:
        RULES[DeployProgram].execute(books, operation, place)
    except Refused as refusal:
        reason = refusal.reason.name.lower()
    return place.gas.spent, reason


def test_the_gas_that_the_constructor_leaves_bounds_the_scan(world):
    code = b"\x5b\x5f\x50" * 1_000
    needed, reason = gas_used(world, deployment(world, code))
    assert (reason, needed > SCAN_GAS * Scan(code, ()).steps) == (None, True)
    assert gas_used(world, deployment(world, code, gas=needed)) == (needed, None)
    assert gas_used(world, deployment(world, code, gas=needed - 1)) == (needed - 1, "out_of_gas")
    burning = "again: 1000 GAS GT @again JUMPI"
    assert gas_used(world, deployment(world, code, burning)) == (MAX_GAS, "out_of_gas")


def test_version_5_charges_no_scan(world):
    code = b"\x5b\x5f\x50" * 1_000
    unscanned = gas_used(world, deployment(world, code))[0] - SCAN_GAS * Scan(code, ()).steps
    world.rules_version = 5
    assert gas_used(world, deployment(world, code, gas=unscanned)) == (unscanned, None)


def test_a_refused_deployment_is_charged_for_its_scan(world):
    code = b"\x5f\x50" * 1_000
    used, _ = gas_used(world, deployment(world, code + b"\0"))
    assert gas_used(world, deployment(world, code + b"\xff")) == (used, "program_fault")


def test_a_scan_stops_at_its_bound():
    code = b"\x5b" * MAX_CODE_BYTES
    assert Scan(code, (), 0).steps == MAX_CODE_BYTES // 8
    assert 5_000 < Scan(code, (), 5_000).steps < 5_030


def test_a_constructor_that_halts_at_a_missing_instruction_is_told_its_name(world):
    operation = replace(deployment(world, b"\0"), bytecode=LACKING["CREATE ("])
    assert world.refuse("program_fault", operation, "broker").startswith("needs CREATE (")


@pytest.mark.slow
def test_the_scan_of_any_code_ends_within_steps_in_proportion():
    draw = random.Random(1)
    for _ in range(300):
        words = draw.choices(["0", "1", "DUP2", "SWAP3", "ADD", "GAS", "MSTORE", "MLOAD", "CODECOPY", "POP"], k=200)
        for label in range(20):
            words.insert(draw.randrange(len(words)), f"l{label}:")
            words.insert(draw.randrange(len(words)), f"GAS @l{label} {draw.choice(['JUMPI', 'JUMPI', 'JUMP', ''])}")
        code = assemble(" ".join(words))
        scan = Scan(code, ())
        assert scan.missing_feature is None
        assert scan.steps < 8 * len(code)


def test_clients_know_the_functions_of_the_ledger():
    assert {name: each.gate for name, each in SYSTEM_FUNCTIONS.items()} == LEDGER_FUNCTIONS


@pytest.mark.quick_cases("escrow")
@pytest.mark.parametrize("name", [*TEMPLATES, *SUPERSEDED_TEMPLATES])
def test_a_template_needs_nothing_that_is_missing(name):
    scan = scan_deployment(compile_file(TEMPLATE_FOLDER / f"{name}.vy").bytecode)
    assert (scan.missing_feature, scan.always_zero_reads) == (None, {})
    assert scan.steps > 400
    [(start, end)] = Scan(compile_file(TEMPLATE_FOLDER / f"{name}.vy").bytecode, selectors_of(6)).returned_ranges
    # Code of this kind deploys at the largest size too, and leaves gas for its constructor.
    assert SCAN_GAS * scan.steps * MAX_CODE_BYTES // (end - start) < MAX_GAS - 500_000
    assert scan_deployment(compile_file(TEMPLATE_FOLDER / f"{name}.vy").bytecode, 5).missing_feature is None


SOURCE = """{pragma}
interface Ledger:
    def pay(asset: bytes16, to: address, amount: uint64): nonpayable

DATA: public(immutable(bytes32[2]))

@deploy
def __init__(data: bytes32[2]):
    DATA = data

@internal
def _act(who: address, n: uint256) -> bool:
    {line}
    return True

{others}
@external
def act(who: address, n: uint256):
    self._act(who, n)
"""
OTHERS = "".join(f"@external\ndef f{at}(n: uint256) -> uint256:\n    return n * {at}\n" for at in range(8))
PRAGMAS = ["", "# pragma optimize codesize", "# pragma optimize none", "# pragma experimental-codegen"]
RECOVER = "assert ecrecover(DATA[n], n, n, n) == who"


def compiled(line, pragma=""):
    return compile_source(SOURCE.format(pragma=pragma, line=line, others=OTHERS).encode(), "jar")


def with_data(world, program):
    return replace(deployment(world, b"\0"), bytecode=program.bytecode + TRAP.ljust(32, b"\x5b") * 2)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("line", "pragma", "name"),
    [
        *((RECOVER, pragma, "ecrecover") for pragma in PRAGMAS),
        ("point: uint256[2] = ecmul([n, n], n)", "", "ecmul"),
        ("copy: address = create_minimal_proxy_to(who)", "", "CREATE "),
        ("if n > 0: selfdestruct(who)", "", "SELFDESTRUCT"),
        ("send(who, n)", "", "ether"),
        ('raw_call(who, b"", value=n)', "", "ether"),
        (f"extcall Ledger({SYSTEM:#042x}).pay(empty(bytes16), who, 5)", "", "the ledger function"),
    ],
)
def test_a_vyper_builtin_is_refused_with_its_line(world, line, pragma, name):
    program = compiled(line, pragma)
    assert world.refuse("program_fault", with_data(world, program), "broker").startswith(f"needs {name}")
    with pytest.raises(InvalidInput, match=f"needs {name}") as raised:
        prepare_deployment(Names({"broker": BROKER}, {}), 0, "broker", program, [[bytes(32)] * 2], ())
    assert raised.value.code == "missing_feature"
    assert "experimental" in pragma or raised.value.where == f"jar, line 13: {line}"


@pytest.mark.slow
@pytest.mark.parametrize("pragma", PRAGMAS)
def test_the_tables_and_immutables_of_vyper_are_data(world, pragma):
    line = "assert sha256(DATA[n]) != block.prevrandao\n    send(who, self.balance)"
    program = compiled(line, pragma)
    world.do(with_data(world, program), "broker")
    deployment = Names({"broker": BROKER}, {}), 0, "broker", program, [[bytes(32)] * 2], ()
    with pytest.raises(InvalidInput, match="the program reads PREVRANDAO, which is always zero here"):
        prepare_deployment(*deployment)
    with accept_risk("zero-value"):
        assert prepare_deployment(*deployment).operation.by == BROKER
