"""ABI coding by names and amounts, and interfaces from other parties."""

import json
from datetime import UTC, date, datetime
from decimal import Decimal

import pytest

from p2pledger.client.programs.interface import Interface
from p2pledger.client.programs.values import AbiCoder, amount_of, value_text
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.names import asset_id, genesis_account_id
from p2pledger.primitives.notation.values import Names
from p2pledger.primitives.responses.programs import ProgramEvent

CNY, BOND = asset_id("CNY@ICBC"), asset_id("CND100000017@CSDC")
NAMES = Names({name: genesis_account_id(name) for name in ("ann", "Smith, Jones")}, {CNY: 2, BOND: 0})
NOW = datetime(2027, 3, 2, 12, tzinfo=UTC)


def function(*inputs):
    interface = Interface.decode(json.dumps([{"name": "f", "inputs": inputs}]).encode())
    return AbiCoder(interface, NAMES, {"money": CNY}, int(NOW.timestamp()) * 1_000), interface.functions[0]


def abi_parameter(kind, unit="", name="x", **more):
    return {"name": name, "type": kind, "unit": unit, **more}


@pytest.mark.parametrize(
    ("parameter", "given", "word", "shown"),
    [
        (abi_parameter("uint256", "money"), "1,050.25", 105_025, "1,050.25 CNY@ICBC"),
        (abi_parameter("uint256", "money"), 7, 700, "7.00 CNY@ICBC"),
        (abi_parameter("uint256", "CND100000017@CSDC"), Decimal(7), 7, "7 CND100000017@CSDC"),
        (abi_parameter("int256", "price"), "-0.5", 2**256 - 5 * 10**17, "-0.5"),
        (
            abi_parameter("uint256", "price"),
            "123456789012345678901.000000000000000001",
            123456789012345678901 * 10**18 + 1,
            None,
        ),
        (abi_parameter("uint256", "rate"), "2.5%", 25 * 10**15, "2.5%"),
        (abi_parameter("uint256", "rate"), Decimal(1), 10**18, "100%"),
        (abi_parameter("uint256", "time"), "8h", int(NOW.timestamp()) + 28_800, "2027-03-02T20:00:00Z"),
        (abi_parameter("uint256", "time"), "today+1", int(NOW.timestamp()) + 43_200, "2027-03-03"),
        (abi_parameter("uint256", "time"), date(2027, 3, 3), int(NOW.timestamp()) + 43_200, "2027-03-03"),
        (abi_parameter("uint256", "time"), "2027-03-02T20:00+08:00", int(NOW.timestamp()), "2027-03-02T12:00:00Z"),
        (abi_parameter("address"), "ann", int.from_bytes(genesis_account_id("ann")[:20], "big"), "ann"),
        (abi_parameter("bytes16"), "CNY@ICBC", int.from_bytes(CNY, "big") << 128, "CNY@ICBC"),
        (abi_parameter("bool"), "yes", 1, "true"),
        (abi_parameter("uint8"), "255", 255, "255"),
        (abi_parameter("int256", "money"), "-1.50", 2**256 - 150, "-1.50 CNY@ICBC"),
        (abi_parameter("uint256", "money"), "1,000,000,000,000,000,000.00 CNY@ICBC", 10**20, None),
        (abi_parameter("uint256", "time"), "0", 0, None),
        (abi_parameter("int168", internalType="decimal"), "5.25", 525 * 10**8, None),
        (abi_parameter("int168", internalType="decimal"), 5, 5 * 10**10, None),
        (abi_parameter("int168", "price", internalType="decimal"), "99.5", 995 * 10**9, None),
        (abi_parameter("int168", "rate", internalType="decimal"), "2.5%", 25 * 10**7, None),
        (abi_parameter("int168"), "5", 5, None),
        (abi_parameter("fixed168x10"), "-0.1", 2**256 - 10**9, None),
        (abi_parameter("ufixed8x1"), "25.5", 255, None),
        (abi_parameter("function"), "0x" + "01" * 24, int("01" * 24, 16) << 64, None),
        (abi_parameter("uint256", flags=["A", "B", "C"]), {"C", "A"}, 5, "A|C"),
        (abi_parameter("uint256", flags=["A"]), "", 0, "0"),
        (abi_parameter("uint8" + "[1]" * 12), "[" * 12 + "7" + "]" * 12, 7, None),
        (abi_parameter("uint256[1]", "money"), "[1.10]", 110, "[1.10 CNY@ICBC]"),
    ],
)
def test_a_value_is_encoded_and_formatted(parameter, given, word, shown):
    coder, entry = function(parameter)
    data = coder.encode(entry, [given])
    assert data[4:] == word.to_bytes(32, "big")
    assert coder.call_text(data) == f"f(x={shown or given})"


def test_the_selector_is_the_standard_one():
    abi = [{"name": "transfer", "inputs": [abi_parameter("address", name="to"), abi_parameter("uint256")]}]
    assert Interface.decode(json.dumps(abi).encode()).functions[0].selector.hex() == "a9059cbb"


def test_an_amount_is_of_the_asset_beside_it_in_each_struct():
    members = [
        abi_parameter("address", name="to"),
        abi_parameter("uint256", "money", "amount"),
        abi_parameter("bytes16", name="money"),
    ]
    coder, entry = function(abi_parameter("tuple[]", components=members))
    data = coder.encode(entry, {"x": '"Smith, Jones",5,CNY@ICBC; ann,5,CND100000017@CSDC'})
    first, second = coder.decode_arguments(entry, data[4:])["x"]
    assert (first["to"], str(first["amount"]), str(second["amount"])) == ("Smith, Jones", "5.00", "5")


@pytest.mark.parametrize(
    ("parameter", "given", "words"),
    [
        (abi_parameter("uint256", "money"), "1.005", "ambiguous amount"),
        (abi_parameter("uint256", "money"), 1.5, "a float is not exact"),
        (abi_parameter("uint256", "other"), "1", "does not name a known asset"),
        (abi_parameter("uint256"), "1.50", "declares no unit"),
        (abi_parameter("uint8"), 256, "out of the range"),
        (abi_parameter("uint256"), Decimal("1e999999999"), "out of range"),
        (abi_parameter("uint256", "rate"), "80", "must end in %"),
        (abi_parameter("uint256", "time"), "30", "write a date"),
        (abi_parameter("uint256", "time"), datetime(2027, 1, 1, 9), "lacks its offset"),  # noqa: DTZ001
        (abi_parameter("address"), "anne", "Did you mean ann"),
        (abi_parameter("bytes16"), "CNY@CMBC", "no asset"),
        (abi_parameter("bytes32"), "0x00", "32 bytes"),
        (abi_parameter("uint256[2]"), [1], "2 items"),
        (abi_parameter("uint256[]"), "5,1,000", "may separate thousands"),
        (abi_parameter("uint256[]", "money"), "1,250.00", "may separate thousands"),
        (abi_parameter("uint256", "money"), "-1", "out of the range"),
        (abi_parameter("uint256", "money"), amount_of(5, BOND, NAMES), "an amount of CND100000017@CSDC"),
        (abi_parameter("int8"), -129, "out of the range"),
        (abi_parameter("int168", internalType="decimal"), 10**41, "out of the range of decimal"),
        (abi_parameter("int168", "money", internalType="decimal"), "1", "cannot have the unit money"),
        (abi_parameter("address"), "0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAec", "checksum"),
        (abi_parameter("tuple", components=[abi_parameter("bool")]), '{"x": true, "x": false}', "appears twice"),
        (abi_parameter("address[]"), "[ann, bob]", "is read as JSON"),
        (abi_parameter("string[]"), "[1]", "must be a string"),
        (abi_parameter("string"), "\ud800", "not a valid string"),
    ],
)
def test_a_wrong_value_is_refused_with_a_reason(parameter, given, words):
    coder, entry = function(parameter)
    with pytest.raises(InvalidInput, match=words) as raised:
        coder.encode(entry, [given])
    assert ", x" in raised.value.where


@pytest.mark.parametrize(
    "abi",
    [
        "{",
        "7",
        [{"name": "f\x1b[2J", "inputs": []}],
        [{"name": "f", "inputs": [abi_parameter("uint256", "\n")]}],
        [{"name": "f", "inputs": [abi_parameter("uint256" + "[]" * 50)]}],
        [{"name": "f", "inputs": [abi_parameter("uint256[0]")]}],
        [{"name": "f", "inputs": [abi_parameter("tuple", components=[])]}],
        [{"name": "f", "inputs": [abi_parameter("bool"), abi_parameter("bool")]}],
        [{"name": "f", "inputs": [abi_parameter("string", limits=["8"])]}],
        [{"name": "f", "inputs": [abi_parameter("uint256", flags=["\n"])]}],
        [{"name": "f", "inputs": [abi_parameter("fixed7x1")]}],
        {"abi": [], "lines": [1, "2"]},
    ],
)
def test_a_hostile_abi_is_refused(abi):
    with pytest.raises(InvalidInput, match="ABI is not valid"):
        Interface.decode((abi if isinstance(abi, str) else json.dumps(abi)).encode())


def test_data_that_is_not_exactly_the_arguments_stays_hexadecimal():
    coder, entry = function(abi_parameter("uint8"))
    for data in (coder.encode(entry, [1]) + b"\1", entry.selector + b"\xff" * 32, entry.selector):
        assert coder.call_text(data) == f"0x{data.hex()}"
    coder, entry = function(abi_parameter("uint256[][][][]"))
    assert coder.decode_arguments(entry, (32).to_bytes(32, "big") * 512) is None


def test_overloads_are_never_guessed():
    abi = [{"name": "f", "inputs": [abi_parameter(kind)]} for kind in ("uint8", "uint256", "address")]
    coder = AbiCoder(Interface.decode(json.dumps(abi).encode()), NAMES)
    chosen = [coder.encode_call(*each)[0].signature for each in (("f", ["ann"]), ("f", [256]), ("f(uint8)", [1]))]
    assert chosen == ["f(address)", "f(uint256)", "f(uint8)"]
    with pytest.raises(InvalidInput, match=r"Name one: f\(uint256\) or f\(uint8\)"):
        coder.encode_call("f", [1])


def test_an_anonymous_event_is_named_if_only_one_fits():
    fields = [abi_parameter("uint8", indexed=True), abi_parameter("bool", name="y")]
    abi = [{"type": "event", "name": name, "inputs": fields, "anonymous": True} for name in "AB"]
    event = ProgramEvent(b"", ((7).to_bytes(32, "big"),), bytes(32))
    one, both = (
        AbiCoder(Interface.decode(json.dumps(each).encode()), NAMES).decode_event(event) for each in (abi[:1], abi)
    )
    assert (str(one), both.name) == ("A(x=7, y=false)", "")


def test_a_programs_text_cannot_pass_for_other_values():
    assert value_text({"memo": 'a", to=ann\n\x1b[2J'}) == '(memo="a\\", to=ann\\n\\x1b[2J")'


@pytest.mark.parametrize("given", ['"1,250.00","3"', '"1,250.00", 3', "1250.00,3", '["1,250.00", 3]'])
def test_quotes_keep_an_amount_of_a_list_whole(given):
    interface = Interface.decode(
        json.dumps([{"name": "f", "inputs": [abi_parameter("uint256[]", "CNY@ICBC")]}]).encode()
    )
    _, data = AbiCoder(interface, NAMES).encode_call("f", [given])
    assert data[4:] == b"".join(each.to_bytes(32, "big") for each in (32, 2, 125_000, 300))


def test_an_asset_that_only_an_error_names_is_looked_up():
    getter = {"name": "money", "outputs": [abi_parameter("bytes16")], "stateMutability": "view"}
    error = {"type": "error", "name": "TooLow", "inputs": [abi_parameter("uint256", "money")]}
    assert [each.name for each in Interface.decode(json.dumps([getter, error]).encode()).asset_getters] == ["money"]
