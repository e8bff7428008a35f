"""What Ethereum's tests leave out: the system address, statuses, limits and bad arguments."""

import hashlib

import pytest

from p2pledger import _reference
from p2pledger.core import evm
from p2pledger.lab.bench.assembler import assemble
from tests.core.evm.hosts import SYSTEM, RecordingHost, address, word

Status = evm.Status
SENDER, MAIN, OTHER = 0xA0, 0xB0, 0xC0
ENVIRONMENT = evm.Environment(1_700_000_000, 7, 99)
MESSAGE = evm.Message(address(SENDER), address(MAIN), b"", 1_000_000)
SHOW = "0 MSTORE 32 0 RETURN"


@pytest.fixture(params=[pytest.param("reference", marks=pytest.mark.reference_core), "compiled"])
def run_program(request):
    return (_reference if request.param == "reference" else request.getfixturevalue("compiled")).run_program


@pytest.fixture
def run(run_program):
    def run(main, other="", environment=ENVIRONMENT, **changes):
        codes = {address(MAIN): evm.AccountState(assemble(main)), address(OTHER): evm.AccountState(assemble(other))}
        run.host = RecordingHost(codes)
        return run_program(run.host, environment, MESSAGE._replace(**changes))

    return run


def system(first, gas="GAS", name="0 {} {} CALL"):
    """Calls the system address with one byte, and leaves whether that succeeded."""
    return f"{first} 0 MSTORE8 0 0 1 0 {name.format(SYSTEM, gas)}"


def actions(host):
    return [each for each in host.asked if each[0] in ("system", "undo")]


@pytest.mark.parametrize(
    ("source", "status", "pc"),
    [
        ("", Status.RETURNED, 0),
        ("#7f01", Status.RETURNED, 33),
        ("0 0 REVERT", Status.REVERTED, 2),
        ("again: @again JUMP", Status.OUT_OF_GAS, 4),
        ("0 0 0 #f0", Status.INVALID_OPCODE, 3),
        ("0 0 0 0 #f5", Status.INVALID_OPCODE, 4),
        ("0 #ff", Status.INVALID_OPCODE, 1),
        ("0 ADD", Status.STACK_UNDERFLOW, 1),
        ("0 " * 1_024, Status.RETURNED, 1_024),
        ("0 " * 1_025, Status.STACK_OVERFLOW, 1_024),
        ("4 JUMP 0x5b", Status.BAD_JUMP, 2),
        (f"{2**64 + 11} JUMP JUMPDEST", Status.BAD_JUMP, 10),
        ("0 1 0 RETURNDATACOPY", Status.RETURN_DATA_OUT_OF_BOUNDS, 4),
        ("0 -1 RETURN", Status.RETURNED, 34),
    ],
    ids=lambda value: str(value)[:20],
)
def test_a_frame_ends_with_a_status_at_an_instruction(run, source, status, pc):
    result = run(source, gas=2_999)
    assert (result.status, result.pc, result.gas_left > 0) == (status, pc, status <= Status.REVERTED)


@pytest.mark.parametrize("source", ["1 1 SSTORE", "1 1 TSTORE", "0 0 LOG0", f"0 0 0 0 1 {OTHER} 0 CALL"])
def test_a_static_call_writes_nothing(run, source):
    assert run(source, is_static=True).status == Status.WRITE_IN_STATIC_CALL


@pytest.mark.parametrize("offset", [2**41 - 63, 2**41, 2**64 - 1, 2**64, -1])
@pytest.mark.parametrize("source", ["{} MLOAD", "{} 32 KECCAK256", "{} 0 32 MCOPY", "{} 32 LOG0", "32 {} RETURN"])
def test_no_gas_pays_for_huge_memory(run, source, offset):
    assert run(source.format(offset), gas=evm.MAX_GAS).status == Status.OUT_OF_GAS


def test_memory_is_charged_before_it_is_allocated(run):
    words = 2**35
    assert run(f"{32 * words - 32} MLOAD", gas=6 + 3 * words + words**2 // 512 - 1).status == Status.OUT_OF_GAS


def test_calls_go_to_depth_1024_and_no_further(run):
    result = run(f"0 SLOAD 1 ADD 0 SSTORE {'0 ' * 20} ADDRESS GAS CALL", gas=10**15)
    assert (result.status, result.storage) == (Status.RETURNED, {(address(MAIN), word(0)): word(1_025)})


def test_two_precompiles_exist(run):
    for number in range(1, 11):
        result = run("", target=address(number), data=b"abc")
        expected = {2: hashlib.sha256(b"abc").digest(), 4: b"abc"}.get(number)
        assert (result.status, result.output) == (
            (Status.RETURNED, expected) if expected else (Status.UNAVAILABLE, b"")
        )


def test_code_of_a_deployment_runs_instead_of_the_targets(run):
    assert run("INVALID", code=assemble(f"CHAINID {SHOW}")).output == word(99)
    assert run.host.asked == []


def test_the_ledger_charges_for_loading_code_and_for_each_hash_of_it(run):
    main, other = f"{OTHER} EXTCODESIZE {OTHER} EXTCODEHASH {OTHER} EXTCODEHASH {SHOW}", "JUMPDEST " * 65
    ethereum, ledger = run(main, other, ENVIRONMENT._replace(has_system=False)), run(main, other)
    assert ethereum.output == ledger.output == _reference.keccak256(assemble(other))
    assert ethereum.gas_left - ledger.gas_left == 3 * 3 * 6


def test_the_host_is_asked_once_even_after_a_revert(run):
    run(f"0 0 0 0 {OTHER} GAS DELEGATECALL 0 0 0 0 {OTHER} GAS DELEGATECALL 5 SLOAD", "1 5 SSTORE 0 0 REVERT")
    assert run.host.asked == [("account", address(MAIN)), ("account", address(OTHER)), ("load", address(MAIN), word(5))]


def test_a_system_call_names_its_sender_and_depth(run):
    run(f"{system(2, 5_000)} 0 0 0 0 {OTHER} GAS STATICCALL", system(4, 6_000))
    assert actions(run.host) == [
        ("system", evm.SystemCall(address(MAIN), b"\2", 5_000, False, 0)),
        ("system", evm.SystemCall(address(OTHER), b"\4", 6_000, True, 1)),
    ]


def test_a_failed_system_call_is_a_revert_with_its_output(run):
    result = run(f"{system(3)} 0 MSTORE RETURNDATASIZE 0 32 RETURNDATACOPY 65 0 RETURN")
    assert result.output == word(0) + word(0) + b"\3"


def test_a_system_call_costs_what_the_host_says_but_at_least_the_minimum(run):
    assert run(system(2)).gas_left - run(system(50)).gas_left == 5_000 - (evm.MIN_SYSTEM_GAS + 3)
    assert run(f"{system(2, evm.MIN_SYSTEM_GAS + 3)} {SHOW}").output == word(1)
    assert run(f"{system(2, evm.MIN_SYSTEM_GAS + 2)} {SHOW}").output == word(0)
    assert actions(run.host) == []


def test_a_system_call_that_runs_out_of_gas_is_undone(run):
    assert run(f"{system(2)} {system(50, 4_999)} {SHOW}").output == word(0)
    assert (actions(run.host)[-1], run.host.standing) == (("undo", 1), [b"\2"])


@pytest.mark.parametrize("end", ["0 0 REVERT", "INVALID"])
def test_a_failed_frame_undoes_its_own_effects(run, end):
    main = f"{system(2)} 1 1 SSTORE 0 0 0 0 0 {OTHER} 100000 CALL {system(8)}"
    result = run(main, f"{system(4)} {system(5)} {system(6)} 2 2 SSTORE 0 0 LOG0 {end}")
    assert (run.host.standing, result.logs) == ([b"\2", b"\x08"], [])
    assert result.storage == {(address(MAIN), word(1)): word(1)}
    result = run(f"{main} {end}", system(4))
    assert (run.host.standing, actions(run.host)[-1], result.storage) == ([], ("undo", 0), {})


@pytest.mark.parametrize("name", ["{} {} DELEGATECALL", "0 {} {} CALLCODE"])
def test_the_system_address_cannot_be_borrowed(run, name):
    assert run(f"{system(2, 5_000, name)} {SHOW}").output == word(0)
    assert actions(run.host) == []


def test_without_a_system_its_address_is_an_empty_account(run):
    assert run(f"{system(3)} {SHOW}", environment=ENVIRONMENT._replace(has_system=False)).output == word(1)
    assert actions(run.host) == []


@pytest.mark.parametrize(
    ("changes", "error", "text"),
    [
        ({"sender": b"short"}, ValueError, "sender must have 20 bytes"),
        ({"target": None}, TypeError, "target must be bytes"),
        ({"data": "text"}, TypeError, "data must be bytes"),
        ({"code": 7}, TypeError, "code must be bytes"),
        ({"gas": -1}, ValueError, "gas must be 0 .. 2.63 - 1"),
        ({"gas": 2**63}, ValueError, "gas must be"),
        ({"value": 2**256}, ValueError, "value must be"),
        ({"value": 1}, ValueError, "the sender does not have"),
        ({"environment": ENVIRONMENT._replace(timestamp=1.5)}, TypeError, "timestamp must be an int"),
        ({"environment": None}, TypeError, "needs an Environment"),
    ],
)
def test_bad_arguments_are_refused(run, changes, error, text):
    with pytest.raises(error, match=text):
        run("", **changes)


@pytest.mark.parametrize(
    ("name", "answer", "error"),
    [
        ("account", None, TypeError),
        ("account", evm.AccountState("code"), TypeError),
        ("account", evm.AccountState(balance=-1), ValueError),
        ("load", b"short", ValueError),
        ("load", 0, TypeError),
        ("system", (True, -1, b""), ValueError),
        ("system", (True, 0, None), TypeError),
        ("system", (True, 0), ValueError),
    ],
)
def test_bad_answers_of_the_host_are_refused(run_program, name, answer, error):
    host = RecordingHost({address(MAIN): evm.AccountState(assemble(f"0 SLOAD {system(2)}"))})
    setattr(host, name, lambda *_: answer)
    with pytest.raises(error):
        run_program(host, ENVIRONMENT, MESSAGE)
