"""A node can decode whatever the parser accepts, and the parser's shortcuts agree with ``parse_scalar``."""

import random
from dataclasses import replace

import pytest

from p2pledger.primitives.chain.transactions import OPERATIONS, decode_operation
from p2pledger.primitives.codec import encode
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.notation import parser
from p2pledger.primitives.notation.parser import parse_operation, try_parse_operation
from p2pledger.primitives.notation.values import Names, parse_scalar
from p2pledger.primitives.schema import schemas
from p2pledger.primitives.schema.fields import Amount
from p2pledger.primitives.schema.schemas import operation_name
from tests.primitives.samples import ALICE, BOB, BOND, CASH
from tests.primitives.written_fields import ODD_VALUES, mutate, written_fields

NAMES = Names({"alice": ALICE, "bob": BOB}, {BOND: 0, CASH: 2}, nodes={b"n" * 32: "alice", b"m" * 32: "ab" * 32})
ASSETS = ["CNY@ICBC", "DE0005140008@CSDC"]
SALT = b"s" * 16


def parse_both_ways(name, fields, names=NAMES):
    first_notes, notes = [], []
    if first := try_parse_operation(name, fields, names, first_notes.append, SALT):
        second = parse_operation(name, fields, replace(names, echo=notes.append), SALT)
        assert (repr(first), encode(first.values())) == (repr(second), encode(second.values())), fields
        assert decode_operation(encode(second.values())) == second, fields
    assert first_notes == notes
    return first


@pytest.mark.quick_cases("activate_rules", "end_repo", "send_quote", "set_permission", "set_policy")
@pytest.mark.parametrize("kind", OPERATIONS.values(), ids=operation_name)
def test_every_operation_parses_alike(kind):
    name, rng = operation_name(kind), random.Random(kind.code)
    for _ in range(3):
        fields = written_fields(kind, rng, ["alice", "bob"], ASSETS)
        assert parse_both_ways(name, fields), "the usual notation is not declined"
        for _ in range(15):
            parse_both_ways(name, mutate(fields, rng))


@pytest.mark.parametrize("asset", [*ASSETS, "EUR@ICBC", "cny", CASH.hex()])
def test_amounts_parse_alike(asset):
    terms = {"by": "alice", "origin": "party", "trade_day": "2026-03-02", "settle_day": "2026-03-02", "leg_count": "1"}
    for amount in ODD_VALUES:
        parse_both_ways("transfer", {"source": "alice", "target": "bob", "asset": asset, "amount": amount})
        parse_both_ways("instruct", {**terms, "tolerance": amount, "legs": [["alice", "bob", asset, "1 units"]]})


def result_and_notes(parse, field, plain, names, asset):
    notes = []
    try:
        return repr(parse(field, plain, replace(names, echo=notes.append), asset)), notes
    except InvalidInput as error:
        return error.code, str(error)


def parse_compiled(field, plain, names, asset):
    return parser._value_parser(field)(plain, parser._Context(names, names.echo), asset)


@pytest.mark.slow
@pytest.mark.parametrize("whole_units", [False, True])
def test_shortcuts_agree_with_parse_scalar(whole_units):
    names = replace(NAMES, whole_units=whole_units)
    for field in {field for kind in OPERATIONS.values() for field, _ in schemas.walk_fields(kind.form)}:
        if isinstance(field, schemas.ListOf | schemas.Record | schemas.Row):
            continue
        for asset in (BOND, CASH, b"") if isinstance(field, Amount) else (b"",):
            for plain in ODD_VALUES:
                case = field, plain, names, asset
                assert result_and_notes(parse_compiled, *case) == result_and_notes(parse_scalar, *case), case


def test_accounts_decimals_and_salts_are_not_cached():
    fields = {"source": "alice", "target": "bob", "asset": "CNY@ICBC", "amount": "1.5"}
    first = parse_both_ways("transfer", fields)
    second = parse_both_ways("transfer", fields, Names({"alice": BOB, "bob": ALICE}, {CASH: 4}))
    assert (first.source, first.amount, second.source, second.amount) == (ALICE, 150, BOB, 15_000)
    opening = {"opener": "alice", "policy": f"1 of {'cd' * 32}"}
    for salt in (SALT, bytes(16)):
        assert try_parse_operation("open", opening, NAMES, print, salt).salt == salt


@pytest.mark.parametrize("name", ["alice/bob", ALICE.hex()[:12]])
def test_a_party_cannot_capture_the_spelling_of_another_account(name):
    names = replace(NAMES, accounts={**NAMES.accounts, name: b"x" * 32})
    assert not parse_both_ways("transfer", {"source": "bob", "target": name, "asset": ASSETS[0], "amount": "1"}, names)
