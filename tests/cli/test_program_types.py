"""Every Vyper type through a compiled program: as a constructor's argument, an argument, a result and in a log.

The expected bytes are written here from the ABI specification, and the program has each value as a literal too.
"""

import json
from contextlib import asynccontextmanager
from dataclasses import replace
from decimal import Decimal
from hashlib import sha256
from pathlib import Path
from types import SimpleNamespace
from typing import Any, NamedTuple

import pytest

from p2pledger import Refused, core, sync
from p2pledger.client.api.code import program_calls
from p2pledger.client.api.program_results import ProgramFailed
from p2pledger.client.programs.compiler import compile_file, compile_source
from p2pledger.client.programs.values import to_json_value, value_text
from p2pledger.cluster.index_folder import folder_of
from p2pledger.engine.rpc.connection import ConnectionLost
from p2pledger.primitives.errors import InvalidInput
from tests.market.features.programs import assembly as asm
from tests.services.web.conftest import served


class Dynamic(bytes):
    """The coding of a dynamic value, which stands in the tail."""


def number(value):
    return (value % 2**256).to_bytes(32, "big")


def padded(data):
    return data + bytes(-len(data) % 32)


def string(data):
    return Dynamic(number(len(data)) + padded(data))


def joined(*parts):
    head, tail, start = b"", b"", sum(32 if isinstance(each, Dynamic) else len(each) for each in parts)
    for each in parts:
        head += number(start + len(tail)) if isinstance(each, Dynamic) else each
        tail += each if isinstance(each, Dynamic) else b""
    return Dynamic(head + tail) if tail else head


def listed(*parts):
    return Dynamic(number(len(parts)) + joined(*parts))


class Case(NamedTuple):
    type: str
    literal: str
    value: Any
    coded: bytes


ADDRESS = "0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed"
"""An example of EIP-55."""
LEG = 'Leg(rate=-0.5, memo="a, b", sides=Side.SELL)', {"rate": Decimal("-0.5"), "memo": "a, b", "sides": 2}
CODED_LEG = joined(number(-5 * 10**9), string(b"a, b"), number(2))
WORDS = [
    *(Case(f"uint{bits}", str(top := 2**bits - 1), top, number(top)) for bits in range(8, 257, 8)),
    *(Case(f"int{bits}", str(low := -(2 ** (bits - 1))), low, number(low)) for bits in range(8, 257, 8)),
    *(Case(f"bytes{size}", "0x" + "ab" * size, data := b"\xab" * size, padded(data)) for size in range(1, 33)),
]
OTHERS = [
    Case("bool", "True", True, number(1)),
    Case("address", ADDRESS, ADDRESS.lower(), number(int(ADDRESS, 16))),
    Case("Other", f"Other({ADDRESS})", ADDRESS.lower(), number(int(ADDRESS, 16))),
    Case("decimal", "5.0", Decimal(5), number(5 * 10**10)),
    Case("decimal", "min_value(decimal)", Decimal(f"{-(2**167)}e-10"), number(-(2**167))),
    Case("decimal[2]", "[0.0000000001, 0.0]", [Decimal("1e-10"), 0], joined(number(1), number(0))),
    Case("Side", "Side.BUY | Side.HOLD", 5, number(5)),
    Case("DynArray[Side, 2]", "[Side.SELL]", [2], listed(number(2))),
    Case("Bytes[40]", f'x"{"ff" * 33}"', b"\xff" * 33, string(b"\xff" * 33)),
    Case("Bytes[1]", 'b""', b"", string(b"")),
    Case("String[6]", 'convert(x"e4bbb7e6a0bc", String[6])', "价格", string("价格".encode())),
    Case("int8[1][2]", "[[-1], [1]]", [[-1], [1]], joined(number(-1), number(1))),
    Case("DynArray[String[3], 2]", '["", "1,2"]', ["", "1,2"], listed(string(b""), string(b"1,2"))),
    Case(
        "DynArray[uint8, 2][2]", "[[7], [8, 9]]", [[7], [8, 9]], joined(listed(number(7)), listed(number(8), number(9)))
    ),
    Case("DynArray[bool, 2]", "[]", [], listed()),
    Case(
        "Deal",
        f"Deal(legs=[{LEG[0]}], first={LEG[0]})",
        {"legs": [LEG[1]], "first": LEG[1]},
        joined(listed(CODED_LEG), CODED_LEG),
    ),
]
HEAD = """# pragma enable-decimals
interface Other:
    def f(): view
flag Side:
    BUY
    SELL
    HOLD
struct Leg:
    rate: decimal
    memo: String[4]
    sides: Side
struct Deal:
    legs: DynArray[Leg, 2]
    first: Leg
"""
ECHO = """
struct All:
{members}
event Seen:
    given: All
@deploy
def __init__(given: All):
    log Seen(given=given)
@external
def echo(given: All) -> All:
    log Seen(given=given)
    return given
@external
@view
def literal() -> All:
    return All({literals})
"""
DESK = f'''"""
@custom:units owed, needed: CNY@ICBC; share: rate
@custom:errors TooLow(uint256 needed, (bool is_final, string why) note)
"""
{HEAD}
event Tagged:
    tag: indexed(String[8])
    blob: indexed(Bytes[8])
    rate: indexed(decimal)
    sides: Side
struct Note:
    is_final: bool
    why: String[400]
count: uint256
@external
def tag(tag: String[8], sides: Side = empty(Side), rate: decimal = 1.5) -> (String[8], (Side, decimal)):
    log Tagged(tag=tag, blob=x"01", rate=rate, sides=sides)
    return tag, (sides, rate)
@external
@pure
def part(owed: int256, share: decimal) -> int256:
    return convert(convert(owed, decimal) * share, int256)
@external
def grid(rows: DynArray[DynArray[uint256, 8], 100]) -> DynArray[DynArray[uint256, 8], 100]:
    return rows
@external
def stamped() -> uint256[9]:
    return [0, 0, 0, 0, 0, 0, 0, 0, block.number]
@external
@pure
def cut(text: String[8]) -> String[8]:
    return slice(text, 0, 1)
@external
@view
def fail(how: uint8, why: String[400] = ""):
    if how == 0:
        raise why
    if how == 1:
        needed: uint256 = 250
        note: Note = Note(is_final=True, why=why)
        raw_revert(abi_encode(needed, note, method_id=method_id("TooLow(uint256,(bool,string))")))
    if how == 2:
        raw_revert(abi_encode(how, method_id=method_id("Late(uint8)")))
    if how == 17:
        raw_revert(abi_encode(how, method_id=0x4e487b71))
    raw_revert(x"deadbeef")
@external
@view
def __default__():
    pass
'''


@pytest.fixture(scope="module")
def cluster():
    with sync.Cluster(1, seed=7, processes=False, index=True) as found:
        yield found


@pytest.fixture(scope="module")
def ledger(cluster):
    return cluster.ledger()


@pytest.fixture(scope="module")
def web(cluster):
    with served(folder_of(cluster.directory)) as running:
        yield running


@pytest.fixture
def run(p2pledger, cluster):
    def command(*words, code=0):
        done = p2pledger("program", *words, "-d", cluster.directory)
        assert done.code == code, done
        return done

    return command


@pytest.fixture(scope="module")
def desk(ledger):
    return ledger.deploy_program("broker-1", compile_source(DESK.encode(), "desk")).check().made


@pytest.mark.slow
@pytest.mark.parametrize(("name", "cases"), [("words", WORDS), ("others", OTHERS)])
def test_every_type_goes_in_and_comes_out(name, cases, ledger, run, web, tmp_path):
    members = "\n".join(f"    m{at}: {each.type}" for at, each in enumerate(cases))
    literals = ", ".join(f"m{at}={each.literal}" for at, each in enumerate(cases))
    (file := tmp_path / f"{name}.vy").write_text(HEAD + ECHO.format(members=members, literals=literals))
    value = {f"m{at}": each.value for at, each in enumerate(cases)}
    coded, plain = joined(joined(*(each.coded for each in cases))), to_json_value(value)

    deployed = ledger.deploy_program("broker-1", file, [value]).check()
    program, called = deployed.made, ledger.call_program("broker-2", deployed.made, "echo", [value]).check()
    assert called.result == ledger.read_program(program, "literal") == value
    assert [each.fields for each in (*deployed.events, *called.events)] == [{"given": value}] * 2
    assert ledger.verify_program(program).arguments == {"given": value}

    again = run("deploy", "broker-2", file, json.dumps(plain), "--json").values
    told = run("call", "broker-2", program, "echo", json.dumps(plain), "--json").values
    assert again["events"] == told["events"] == [{"name": "Seen", "fields": {"given": plain}}]
    assert told["result"] == run("calls", program, "--json").values["lines"][-1]["result"] == plain

    web.reach(told["height"])
    for each in (program, again["program"]):
        stored = web.get(f"views/program_file?program={each}&file=bytecode")["content"]
        assert stored == (compile_file(file).bytecode + coded).hex()
    data = ledger.draft_program_call("broker-2", program, "echo", [value]).transaction.operations[0].data
    assert data[4:] == coded
    literal = web.get(f"views/program_read?time_ms=0&program={program}&data={asm.selector('literal()').hex()}")
    assert literal["output"] == coded.hex()
    shown, line = value_text(called.result), web.get(f"programs/{program}/calls")["lines"][0]
    assert (line["call"], line["result"], line["events"]) == (f"echo(given={shown})", shown, [f"Seen(given={shown})"])
    assert web.get(f"programs/{program}")["state"] == [{"name": "literal", "value": shown}]
    assert name == "words" or "m3=5, m4=-18707220957835557353007165858768422651595.9365500928" in shown


@pytest.mark.slow
def test_defaults_tuples_flags_and_indexed_values(desk, ledger, run):
    said = run("call", "broker-2", desk, "tag", "x", "SELL|HOLD", "rate=-2.25").data
    hashes = [f"0x{core.keccak256(each).hex()}" for each in (b"x", b"\1")]
    assert "result  [x, (arg0=SELL|HOLD, arg1=-2.25)]" in said
    assert f"Tagged(tag={hashes[0]}, blob={hashes[1]}, rate=-2.25, sides=SELL|HOLD)" in said
    assert ledger.call_program("broker-2", desk, "tag", ["y"]).result == ("y", {"arg0": 0, "arg1": Decimal("1.5")})
    assert "tag(tag: string, sides: BUY|SELL|HOLD, rate: decimal)" in run("show", desk).data
    assert ledger.read_program(desk, "part", ["-10.00", "2.5%"]) == -25
    assert ledger.read_program(desk, "cut", ["价"]) == b"\xe4"
    for words, says in (
        (("tag", "x", "rate=2"), "missing: sides"),
        (("tag", "价格价"), "it has 9 bytes, and the program takes at most 8"),
        (("tag", "x", "BYE"), "one or more of BUY, SELL, HOLD"),
        (("tag", "x", "8"), "one or more of BUY, SELL, HOLD"),
        (("tag", "x", "BUY", "0.00000000001"), "more than 10 decimals"),
        (("grid", "1,2,3,4,5,6,7,8,9"), "it has 9 items, and the program takes at most 8"),
    ):
        assert says in run("call", "broker-2", desk, *words, code=2).talk


@pytest.mark.slow
def test_nested_lists_as_long_as_a_call_may_be(desk, ledger, web):
    rows = [[at] * 8 for at in range(50)] + [[1] * 7]
    called = ledger.call_program("broker-2", desk, "grid", [rows]).check()
    assert called.result == ledger.program_runs(desk)[-1].result == rows
    data = ledger.draft_program_call("broker-2", desk, "grid", [rows]).transaction.operations[0].data
    assert data[4:] == joined(listed(*(listed(*map(number, row)) for row in rows)))
    assert len(data) == 16_384 - 28
    web.reach(called.height)
    assert web.get(f"programs/{desk}/calls")["lines"][0]["result"] == str(rows)
    assert web.get(f"views/program_read?time_ms=0&program={desk}&data={data.hex()}")["output"] == data[4:].hex()
    with pytest.raises(InvalidInput, match="exceed 16,384 bytes"):
        ledger.call_program("broker-2", desk, "grid", [[*rows, []]])


@pytest.mark.slow
def test_a_long_result_is_proved_or_omitted_but_never_guessed():
    with sync.Cluster(1, seed=7, processes=False, index=False) as cluster:
        ledger = cluster.ledger()
        desk = ledger.deploy_program("broker-1", compile_source(DESK.encode(), "desk")).check().made
        called = ledger.call_program("broker-2", desk, "grid", [[[1] * 8]]).check()
        assert (called.result, called.is_result_omitted) == ([[1] * 8], False)
        stamped = ledger.call_program("broker-2", desk, "stamped").check()
        assert stamped.is_result_omitted or stamped.result[-1] == stamped.height
        raw = asm.creation(asm.invoke(1, "f()")).hex()
        assert "ecrecover" in ledger.do("deploy_program", by="broker-1", name="raw", bytecode=raw).rule
        later = asm.creation(asm.invoke(asm.SYSTEM, "final_price(address,string,uint256,uint256)")).hex()
        ledger.do("deploy_program", by="broker-1", name="later", bytecode=later).check()


@pytest.mark.slow
@pytest.mark.parametrize("answer", [ConnectionLost("the index has stopped"), bytes(288)])
def test_an_index_that_fails_or_contradicts_the_receipt_only_omits_the_result(answer, desk, ledger, monkeypatch):
    async def view(*_):
        if isinstance(answer, Exception):
            raise answer
        line = SimpleNamespace(run=SimpleNamespace(output=answer, events=()))
        return SimpleNamespace(statement=SimpleNamespace(lines=[line]))

    @asynccontextmanager
    async def history_of(*_):
        yield SimpleNamespace(view=view)

    async def no_forecast(*_):
        return None

    monkeypatch.setattr(program_calls, "open_history", history_of)
    monkeypatch.setattr(program_calls, "forecast_run", no_forecast)
    stamped = ledger.call_program("broker-2", desk, "stamped").check()
    assert (stamped.result, stamped.is_result_omitted) == (None, True)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("arguments", "reason"),
    [
        (["0", "余额不足" * 30], "余额不足" * 30),
        (["1", "x" * 300], f"TooLow(needed=2.50 CNY@ICBC, note=(is_final=true, why={'x' * 300}))"),
        (["2"], "Late(arg0=2)"),
        (["17"], "panic 0x11: arithmetic overflow or underflow"),
        (["3"], "unknown error 0xdeadbeef"),
    ],
    ids=["text", "declared", "found in the source", "panic", "unknown"],
)
def test_errors_are_decoded(arguments, reason, desk, ledger, run, web):
    with pytest.raises(ProgramFailed) as read:
        ledger.read_program(desk, "fail", arguments)
    with pytest.raises(Refused) as refused:
        ledger.call_program("broker-2", desk, "fail", arguments).check()
    assert read.value.why == refused.value.why == ledger.program_runs(desk)[-1].failure == reason
    assert ledger.trace_program("broker-2", desk, "fail", arguments).failure.reason == reason
    assert f"error: {reason}" in run("call", "broker-2", desk, "fail", *arguments, code=1).talk
    told = run("call", "broker-2", desk, "fail", *arguments, "--json", code=1).values
    assert arguments[0] != "1" or told["failure"]["error"]["fields"]["needed"] == "2.50"
    web.reach(told["height"])
    assert web.get(f"programs/{desk}/calls")["lines"][0]["failure"] == reason


@pytest.mark.slow
def test_a_program_with_the_abi_of_the_last_release_verifies_and_has_its_decimals(ledger):
    compiled = compile_source(DESK.encode(), "earlier")
    program = ledger.deploy_program("broker-1", replace(compiled, abi=compiled.abi_versions[1])).check().made
    assert ledger.verify_program(program).ok
    assert ledger.call_program("broker-2", program, "tag", ["x", 6, "5"]).result[1] == {"arg0": 6, "arg1": 5}
    assert ledger.read_program(program, "part", ["10", "50%"]) == 500


LAX_UNITS = '''# pragma enable-decimals
"""
@custom:units fee: rate; fee: price; amount: CNY@ICBC; side: time
"""
flag Side:
    BUY
@external
def pay(fee: uint256, amount: decimal, side: Side):
    """
    @custom:units fee: time
    """
    pass
@external
def wait(side: uint256):
    pass
'''
LAX_FILES = Path(__file__).parents[1] / "released" / "lax_units.json"
"""The code and the ABI file that release 0.3.0 made of that source."""


@pytest.mark.slow
def test_a_released_program_with_units_that_are_now_refused_is_published_and_verified(ledger, run, tmp_path):
    (file := tmp_path / "lax.vy").write_text(LAX_UNITS)
    assert "gives fee two units" in run("deploy", "broker-1", file, code=2).talk
    released = json.loads(LAX_FILES.read_text())
    stated = {"abi": sha256(released["abi"].encode()).hexdigest(), "source": sha256(LAX_UNITS.encode()).hexdigest()}
    program = ledger.do("deploy_program", by="broker-1", name="lax", bytecode=released["bytecode"], **stated).made
    run("publish", "broker-1", program, file)
    assert "wait(side: time)" in run("show", program).data
    for found in (ledger.verify_program(program), ledger.verify_program(program, file)):
        assert found.ok
        for says in ("fee two units", "first docstring", "amount in pay is a decimal", "side in pay is a flag"):
            assert any(says in each for each in found.warnings), says
