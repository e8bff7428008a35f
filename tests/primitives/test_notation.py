"""Operations as texts: what people may write for each kind of field, how it is shown, and what is refused."""

from __future__ import annotations

import random
import re
from dataclasses import replace
from datetime import UTC, date, datetime, time, timedelta, timezone
from typing import Any

import pytest

from p2pledger.primitives.chain import transactions as tx
from p2pledger.primitives.chain.transactions import OPERATIONS
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.market.actions import AnnounceAction
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.calendars import HalfDay, OffsetChange
from p2pledger.primitives.market.instructions import Instruct
from p2pledger.primitives.market.orders import Order
from p2pledger.primitives.market.parties import SetPermission
from p2pledger.primitives.names import AssetKind, asset_id
from p2pledger.primitives.notation import operations as t
from p2pledger.primitives.notation.descriptions import describe_expected
from p2pledger.primitives.notation.parser import parse_field, parse_operation, single_value_parser
from p2pledger.primitives.notation.values import Names
from p2pledger.primitives.policies import Policy
from p2pledger.primitives.schema import schemas as f
from p2pledger.primitives.schema.fields import (
    Account,
    Amount,
    AssetName,
    Blob,
    Choice,
    Day,
    Digest,
    Field,
    Instrument,
    Number,
    OperationCode,
    Rate,
    Reference,
    RegisterCode,
    SigningPolicy,
    Switch,
    Text,
    TimeMs,
    TimeOfDay,
    UtcOffset,
    Weekday,
)
from tests.core import form_values
from tests.primitives.samples import ALICE, BOB, BOND, CASH, KEYS, POLICY

NAMES = Names({"alice": ALICE, "bob": BOB}, {BOND: 0, CASH: 2})
KEY = KEYS[0].public_key
HALF_DAYS = f.ListOf("half_days", f.Record("half_day", HalfDay), ascending=True)
CHANGES = f.ListOf("changes", f.Record("change", OffsetChange), ascending=True)
PAIR = f.Row("pair", (AssetName("asset"), Amount("amount")))


@pytest.mark.quick_cases("activate_rules", "instruct", "set_calendar", "subscribe", "vest_record")
@pytest.mark.parametrize("kind", OPERATIONS.values(), ids=f.operation_name)
def test_every_operation_is_written_and_read_back(kind: type[f.Operation]) -> None:
    for seed in range(20):
        rng = random.Random(f"{kind.code} {seed}")
        operation = form_values.operation(kind, rng)
        if isinstance(operation, AnnounceAction):  # A rate without a day count is refused.
            operation = replace(operation, year_days=operation.year_days or 1)
        plain = t.format_operation_fields(operation, NAMES)
        assert list(plain) == [field.name for field in kind.form]
        assert parse_operation(f.operation_name(kind), plain, NAMES) == operation


WRITTEN: list[tuple[Field, Any, Any]] = [
    (Account("who"), "alice", ALICE),
    (Account("who"), KEY.hex(), KEY),
    (Account("who"), KEY, KEY),
    (Account("who", optional=True), "", b""),
    (AssetName("asset"), "CNY@ICBC", CASH),
    (AssetName("asset"), (b"\xff" * 16).hex(), b"\xff" * 16),
    (RegisterCode("register"), "CCB", b"CCB\0"),
    (Instrument("instrument"), "CNY", b"CNY" + bytes(9)),
    (Digest("document"), "0A" * 32, b"\n" * 32),
    (Blob("first", 1, 4), "00ff", b"\0\xff"),
    (Number("decimals", most=18), "18", 18),
    (Number("decimals", most=18), 18, 18),
    (Number("decimals", most=18), "18.0", 18),
    (Number("decimals", most=18), 18.0, 18),
    (Number("height"), "1,000,000", 1_000_000),
    (Account("who"), " alice ", ALICE),
    (OperationCode("operation"), "set-policy", 8),
    (OperationCode("operation"), "8", 8),
    (Amount("amount"), "1050", 1050),
    (Amount("amount"), 1050, 1050),
    (TimeMs("at"), "2026-03-02T10:00:00+08:00", 1_772_416_800_000),
    (TimeMs("at"), "2026-03-02T02:00:00.250Z", 1_772_416_800_250),
    (TimeMs("at"), "1772416800000", 1_772_416_800_000),
    (TimeMs("at"), datetime(2026, 3, 2, 10, tzinfo=timezone(timedelta(hours=8))), 1_772_416_800_000),
    (TimeMs("at"), datetime(2026, 3, 2, 2, microsecond=250_000, tzinfo=UTC), 1_772_416_800_250),
    (Day("day"), "2026-03-02", 20_514),
    (Day("day"), date(2026, 3, 2), 20_514),
    (Day("day"), "day+3000000", 3_000_000),
    (TimeOfDay("opening"), "09:00", 540),
    (TimeOfDay("cut_off", most=1_440), "24:00", 1_440),
    (TimeOfDay("opening"), time(9), 540),
    (UtcOffset("utc_offset"), "+08:00", 1_920),
    (Rate("rate"), "3.125%", 10_031_250_000),
    (Rate("rate"), "-0.2%", 9_998_000_000),
    (Rate("rate"), "0%", 10_000_000_000),
    (f.ListOf("weekend", Weekday("weekday"), ascending=True), "sun,sat", (5, 6)),
    (Choice("kind", AssetKind), "money", AssetKind.MONEY),
    (Choice("kind", AssetKind), 1, AssetKind.MONEY),
    (Switch("on"), "on", True),
    (Switch("on"), "No", False),
    (Switch("on"), True, True),
    (Text("name"), "Renminbi 人民币", "Renminbi 人民币"),
    (SigningPolicy("policy"), f"1 of {KEY.hex()}", Policy.of(KEY)),
    (SigningPolicy("policy"), f"3 of {KEY.hex()}:3 version 2", Policy(3, ((KEY, 3),), 2)),
    (SigningPolicy("policy"), POLICY, POLICY),
    (PAIR, "CNY@ICBC, 12.5", (CASH, 1_250)),
    (PAIR, "amount=12.5,asset=CNY@ICBC", (CASH, 1_250)),
    (PAIR, {"asset": "CNY@ICBC", "amount": "12.50"}, (CASH, 1_250)),
    (PAIR, ["CNY@ICBC", "1250 units"], (CASH, 1_250)),
    (PAIR, ["CNY@ICBC", 12.5], (CASH, 1_250)),
    (PAIR, '{"asset": "CNY@ICBC", "amount": "1,234.5"}', (CASH, 123_450)),
    (f.ListOf("pairs", PAIR), "CNY@ICBC,1;DE0005140008@CSDC,1", ((CASH, 100), (BOND, 1))),
    (f.ListOf("pairs", PAIR), '[["CNY@ICBC", "1"]]', ((CASH, 100),)),
    (f.ListOf("days", Day("day"), ascending=True), "2026-03-03, 2026-03-02", (20_514, 20_515)),
    (f.ListOf("days", Day("day")), "", ()),
    (HALF_DAYS, "2026-12-31 12:30, 2026-12-24 12:30", (HalfDay(20_811, 750), HalfDay(20_818, 750))),
    (HALF_DAYS, "2026-12-24 12:30 11:00", (HalfDay(20_811, 750, 660),)),
    (HALF_DAYS, "2026-12-24T12:30; 2026-12-31,12:30,12:00", (HalfDay(20_811, 750), HalfDay(20_818, 750, 720))),
    (HALF_DAYS, ["2026-12-24 12:30"], (HalfDay(20_811, 750),)),
    (HALF_DAYS, [datetime(2026, 12, 24, 12, 30)], (HalfDay(20_811, 750),)),  # noqa: DTZ001  (as in TOML)
    (HALF_DAYS, [{"day": date(2026, 12, 24), "cut_off_minute": "12:30"}], (HalfDay(20_811, 750),)),
    (HALF_DAYS, "", ()),
    (CHANGES, "2026-03-29T01:00:00Z +02:00", (OffsetChange(1_774_746_000_000, 1_560),)),
]


@pytest.mark.parametrize(("field", "plain", "value"), WRITTEN)
def test_accepted_notations(field: Field, plain: Any, value: Any) -> None:
    assert parse_field(field, plain, NAMES) == value


REFUSED: list[tuple[Field, Any, str]] = [
    (Account("who"), "alicia", "Did you mean alice?"),
    (Account("who"), "ALICE", "Did you mean alice?"),
    (Text("name"), "a\0", "an invisible character"),
    (Number("decimals", most=18), "1.5", "an integer from 0 to 18"),
    (Account("who"), "", "'' is not valid for field who. Expected an account"),
    (Reference("what"), "T-1", "'T-1' is not valid for field what. Expected 64 hexadecimal digits"),
    (Account("who"), 7, "'7' is not valid for field who"),
    (AssetName("asset"), "CNY", "INSTRUMENT@REGISTER"),
    (RegisterCode("register"), "toolong", "not a register code"),
    (Instrument("instrument"), "lower", "Expected an instrument"),
    (Digest("document"), "00" * 31, "64 hexadecimal digits"),
    (Blob("first", 1, 4), "", "1 to 4 bytes"),
    (Blob("first", 1, 4), "0g", "1 to 4 bytes"),
    (Number("decimals", most=18), "19", "an integer from 0 to 18"),
    (Number("decimals", most=18), "-1", "an integer from 0 to 18"),
    (Number("decimals", most=18), "\u0661", "an integer from 0 to 18"),  # a digit, though not of ours
    (Number("decimals", most=18), True, "an integer from 0 to 18"),
    (Number("decimals", most=18), "9" * 5_000, "an integer from 0 to 18"),
    (OperationCode("operation"), "transfr", "Did you mean transfer?"),
    (Amount("amount"), "1.5", "have no fractions"),
    (Amount("amount"), 2**64, "an amount"),
    (TimeMs("at"), "2026-03-02T10:00:00", "its offset from UTC"),
    (TimeMs("at"), "yesterday", "a time such as"),
    (TimeMs("at"), "1969-12-31T23:59:59Z", "a time such as"),
    (TimeMs("at"), "2026-03-02T10:00:00.0001Z", "a time such as"),
    (Day("day"), "2026-02-30", "a date such as"),
    (Day("day"), "01/02/2024", "may mean 2024-02-01 or 2024-01-02"),
    (Day("day"), 2**32, "a date such as"),
    (TimeOfDay("opening"), "24:00", "a time of day such as 09:00"),
    (UtcOffset("utc_offset"), "CET", r"an offset from UTC such as \+08:00"),
    (Rate("rate"), "3.125", "a rate such as 3.125% or -0.2%"),
    (Rate("rate"), "3,125%", "a rate such as 3.125% or -0.2%"),
    (Choice("bucket", Bucket, last=4), "paid_in", "one of free, locked, settling, escrowed, pending$"),
    (Weekday("weekday"), "7", r"a weekday \(mon, tue"),
    (Day("day"), "1969-12-31", "a date such as"),
    (Day("day"), datetime(2026, 3, 2), "a date such as"),  # noqa: DTZ001
    (Choice("kind", AssetKind), "bond", "one of security, money"),
    (Choice("kind", AssetKind), "2", "one of security, money"),
    (Switch("on"), "maybe", "on or off"),
    (Switch("on"), 1, "on or off"),
    (Text("name"), "n" * 65, "a text of 1 to 64 bytes"),
    (Text("name"), "", "a text of 1 to 64 bytes"),
    (Text("name"), "\ud800", "a text of 1 to 64 bytes"),
    (SigningPolicy("policy"), f"2 of {KEY.hex()}", "not valid"),
    (SigningPolicy("policy"), "2 of alice", "a policy such as"),
    (PAIR, "CNY@ICBC", "Its fields are asset, amount"),
    (PAIR, "asset=CNY@ICBC,amuont=1", "Did you mean amount?"),
    (PAIR, "CNY@CCB,1.5", "decimals of CNY@CCB are not known"),
    (PAIR, "{", "not JSON"),
    (PAIR, ["CNY@ICBC", 12345678901234567.89], "Write it in quotes"),
    (PAIR, ["CNY@ICBC", float("nan")], "Write it in quotes"),
    (PAIR, 7, "Its fields are asset, amount"),
    (f.ListOf("pairs", PAIR), "CNY@ICBC,1;CNY@ICBC,1.005", r"pairs 2\): |in pairs 2"),
    (f.ListOf("days", Day("day"), most=1), "2026-03-03,2026-03-02", "has 2 items, not 0 to 1"),
    (f.ListOf("days", Day("day"), ascending=True), "2026-03-03,2026-03-03", "duplicate"),
    (f.ListOf("days", Day("day")), 7, "a list of 0 to 256, separated by commas, each a date"),
    (HALF_DAYS, "2026-12-24", "field cut_off_minute is missing"),
    (HALF_DAYS, "2026-12-24 noon", "a time of day such as 09:00"),
    (HALF_DAYS, "2026-12-24 12:30 11:00 10:00", "such as '2026-12-24 12:30'"),
    (HALF_DAYS, "2026-12-24 12:30, 2026-12-24 14:00", "contains a duplicate"),
]


@pytest.mark.parametrize(("field", "plain", "words"), REFUSED)
def test_invalid_notation_is_refused_with_the_expected_format(field: Field, plain: Any, words: str) -> None:
    with pytest.raises(InvalidInput, match=words):
        parse_field(field, plain, NAMES)


def test_amounts_are_in_the_decimals_of_the_asset_beside_them() -> None:
    legs = {"source": "alice", "target": "bob", "asset": "CNY@ICBC", "amount": "12.5"}
    assert parse_operation("transfer", legs, NAMES) == tx.Transfer(ALICE, BOB, CASH, 1_250)
    assert parse_operation("transfer", legs | {"amount": "12 units"}, NAMES) == tx.Transfer(ALICE, BOB, CASH, 12)
    two = (AssetName("gives"), Amount("given"), AssetName("takes"), Amount("taken"), Amount("fee", "gives"))
    values = {"gives": CASH, "given": 100, "takes": BOND, "taken": 100, "fee": 100}
    assert t.format_fields(two, values, NAMES) == {
        "gives": "CNY@ICBC", "given": "1.00", "takes": "DE0005140008@CSDC", "taken": "100", "fee": "1.00",
    }  # fmt: skip


@pytest.mark.parametrize(
    ("field", "plain"),
    [
        (UtcOffset("utc_offset"), "8"),
        (Weekday("weekday"), "0"),
        (TimeOfDay("opening_minute"), 900),
        (Day("record_day"), "46083"),
        (TimeMs("until_ms"), 1_900_000_000),
        (Rate("rate"), 3),
        (Amount("amount"), 5_000),
    ],
)
def test_a_number_whose_unit_is_in_doubt_is_refused(field: Field, plain: object) -> None:
    with pytest.raises(InvalidInput, match="could mean"):
        parse_field(field, plain, Names(decimals={CASH: 2}), asset=CASH)


def test_a_tolerance_is_an_amount_of_the_money_in_the_legs() -> None:
    heard: list[str] = []
    names = Names({"alice": ALICE, "bob": BOB}, {BOND: 0, CASH: 2}, heard.append)
    fields = {
        "by": "alice", "origin": "party", "trade_day": "2026-01-05", "settle_day": "2026-01-05", "leg_count": "2",
        "legs": "alice,bob,DE0005140008@CSDC,100; bob,alice,CNY@ICBC,10125.50",
    }  # fmt: skip
    for text, units in (("1.5", 150), ("0", 0), ("5.00", 500), ("7 units", 7)):
        made = parse_operation("instruct", fields | {"tolerance": text}, names, bytes(16))
        assert isinstance(made, Instruct)
        assert made.tolerance == units
        assert parse_operation("instruct", t.format_operation_fields(made, names), names) == made
    assert heard == []
    with pytest.raises(InvalidInput, match=r"could mean 5\.00 or 0\.05 CNY@ICBC"):
        parse_operation("instruct", fields | {"tolerance": "5"}, names, bytes(16))
    with pytest.raises(InvalidInput, match="Write a point before the decimals"):
        parse_operation("instruct", fields | {"tolerance": "1,5"}, names, bytes(16))


JOIN = {"account": "alice", "market": "X", "money": "CNY@ICBC"}
LINK = {"source": "CSDC", "target": "CCDC", "instrument": "DE0005140008"}
TRADE = {"by": "alice", "origin": "party", "trade_day": "2026-01-05", "settle_day": "2026-01-05", "leg_count": "2"}
PERMISSION = {"by": "alice", "name": "n", "effect": "deny", "role": "anybody", "operations": "transfer"}


@pytest.mark.parametrize(
    ("operation", "fields", "name", "whole"),
    [
        ("join_market", JOIN, "cap", 500_000),
        ("agree_link", LINK, "limit", 5_000_000),
        ("agree_link", LINK | {"source": "NONE"}, "limit", None),
        ("instruct", TRADE | {"legs": "alice,bob,DE0005140008@CSDC,1; bob,alice,CNY@ICBC,1"}, "tolerance", 500_000),
        ("instruct", TRADE | {"legs": "alice,bob,JPY@ICBC,1; bob,alice,CNY@ICBC,1"}, "tolerance", None),
        ("instruct", TRADE, "tolerance", None),
        ("set_permission", PERMISSION, "most_amount", None),
    ],
)
def test_a_plain_integer_is_whole_units_in_commands_or_refused(
    operation: str, fields: dict[str, str], name: str, whole: int | None
) -> None:
    heard: list[str] = []

    def read(text: str, *, whole_units: bool) -> object:
        decimals = {BOND: 3, CASH: 2, asset_id("JPY@ICBC"): 0}
        names = Names({"alice": ALICE, "bob": BOB}, decimals, heard.append, whole_units=whole_units)
        return getattr(parse_operation(operation, fields | {name: text}, names, bytes(16)), name)

    if whole:
        assert read("5000", whole_units=True) == read("5,000.00", whole_units=True) == whole
    else:
        with pytest.raises(InvalidInput, match=r"(?s)'5000 units' for smallest units.*'500000 units' for 5,000\.00"):
            read("5000", whole_units=True)
    assert read("5000 units", whole_units=True) == read("5000 units", whole_units=False) == 5000
    assert heard == []
    with pytest.raises(InvalidInput, match="5000 is an ambiguous amount"):
        read("5000", whole_units=False)
    assert read("any" if name == "most_amount" else "0", whole_units=True) == 0


def test_unlimited_values_are_written_as_all_or_any() -> None:
    heard: list[str] = []
    names = Names({}, {CASH: 2}, heard.append)
    quantity = next(field for field in Order.form if field.name == "quantity")
    assert parse_field(quantity, "all", names, asset=CASH) == 0
    assert (t.format_value(quantity, 0, names, asset=CASH), heard) == ("all", [])
    until = next(field for field in Order.form if field.name == "expires_ms")
    assert (parse_field(until, "never", names), t.format_value(until, 0, names)) == (0, "never")
    assert parse_field(Day("maturity", zero="none"), "None", names) == 0
    assert not heard
    most = next(field for field in SetPermission.form if field.name == "most_amount")
    assert (parse_field(most, "any", names), parse_field(most, "105,025 units", names)) == (0, 105_025)
    assert describe_expected(most) == "a number of smallest units such as '105025 units', or any"


@pytest.mark.parametrize("zero", [0, 0.0, "0", "00", "0.00", " 0", "0 units"], ids=repr)
def test_a_written_zero_never_means_all_or_no_limit(zero) -> None:
    names = Names({}, {CASH: 2})
    unlimited = {
        f"{f.operation_name(kind)}.{field.name}": field
        for kind in OPERATIONS.values()
        for field in kind.form
        if getattr(field, "zero", "") in ("all", "any")
    }
    assert {"order.quantity", "cancel_options.quantity", "announce_reorganisation.units"} < unlimited.keys()
    for field in unlimited.values():
        assert parse_field(field, field.zero, names, asset=CASH) == 0
        with pytest.raises(InvalidInput, match="cannot be 0"):
            parse_field(field, zero, names, asset=CASH)
        with pytest.raises(InvalidInput, match="cannot be 0"):
            single_value_parser(field, names)(zero, CASH)


@pytest.mark.parametrize("kind", OPERATIONS.values(), ids=f.operation_name)
def test_each_field_accepts_its_documented_notation(kind: type[f.Operation]) -> None:
    """The example that help and refusals give is tried: nobody is refused what he was told to write."""
    names = Names({}, {BOND: 0, CASH: 2})
    for field, _ in f.walk_fields(kind.form):
        found = re.search(r"such as ('[^']+'|[^\s,]+)", describe_expected(field))
        if found and not isinstance(field, f.ListOf | OperationCode | SigningPolicy):
            counted_alone = isinstance(field, Amount) and field.counted and not field.of
            parse_field(field, found[1].strip("'"), names, asset=b"" if counted_alone else CASH)


def test_the_assets_of_amounts_can_be_looked_up_first() -> None:
    legs = {"source": "nobody", "asset": "CNY@CCB", "amount": "x"}
    assert t.referenced_assets("transfer", legs) == {asset_id("CNY@CCB")}
    assert t.referenced_assets("pay", {}) == set()


def test_operations_that_need_a_salt_get_one() -> None:
    fields = {"account": "alice", "amount": "5", "key": KEY.hex()}
    assert parse_operation("stake", fields, NAMES, b"s" * 16) == tx.Stake(ALICE, 5, b"s" * 16, KEY)
    assert parse_operation("stake", fields | {"salt": "00" * 16}, NAMES, b"s" * 16).values()[3] == bytes(16)
    with pytest.raises(InvalidInput, match="field salt is missing"):
        parse_operation("stake", fields, NAMES)


def test_unknown_names_suggest_the_closest_match() -> None:
    with pytest.raises(InvalidInput, match=r"'set-polcy' is not an operation. Did you mean set_policy\?") as caught:
        parse_operation("set-polcy", {}, NAMES)
    assert caught.value.code == "unknown_operation"
    with pytest.raises(InvalidInput, match=r"no field 'sourc' \(in transfer\). Did you mean source\?"):
        parse_operation("transfer", {"sourc": "alice"}, NAMES)
    with pytest.raises(InvalidInput, match=r"field target is missing \(in transfer\)"):
        parse_operation("transfer", {"source": "alice"}, NAMES)


def test_an_inconsistent_operation_is_refused_before_it_is_sent() -> None:
    policy = Policy(5, ((KEY, 1),))
    with pytest.raises(InvalidInput, match="the arguments of set_policy are not valid"):
        parse_operation("set_policy", {"account": "alice", "policy": policy}, NAMES)


def test_an_lei_with_impossible_check_digits_is_refused_before_it_is_sent() -> None:
    fields = {"sponsor": "00" * 32, "party": "11" * 32, "name": "A fund", "country": "DE", "roles": "broker"}
    parse_operation("register_party", {**fields, "lei": "5493001KJTIIGC8Y1R12"}, NAMES)
    with pytest.raises(InvalidInput, match="ends in 01, and the check digits of an LEI are 02 to 98"):
        parse_operation("register_party", {**fields, "lei": "5493001KJTIIGC8Y1R01"}, NAMES)
