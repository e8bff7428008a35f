"""Any name can be written alone, in a list, in a record and in a policy."""

from pathlib import Path

import pytest

from p2pledger.client.access.key_folders import load_keys
from p2pledger.client.access.keyfiles import KeyFile, development_keypair, key_path
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.market.instructions import Leg
from p2pledger.primitives.names import asset_id
from p2pledger.primitives.notation.parser import parse_field, parse_operation
from p2pledger.primitives.notation.quoting import quote_name
from p2pledger.primitives.notation.values import Names
from p2pledger.primitives.schema.fields import Account, SigningPolicy

AWKWARD = [
    "Smith, Jones & Co",
    "a;b",
    "x=y",
    "CNY@ICBC",
    "../up/down",
    "a:3",
    "中信证券",
    "1234",
    "deadbeef",
    " padded ",
]
AWKWARD += ["[1]", "{a}", '"Q" Bank', '"whole"', "BOB", ".hidden", "%2Ehidden", "/" * 199 + "x", "a version 2"]
ONE, BOB, CASH = b"1" * 32, b"2" * 32, asset_id("CNY@ICBC")
TERMS = {"by": "bob", "counterparty": "bob", "origin": "party", "trade_day": "2026-03-02", "settle_day": "2026-03-02"}


def legs(text: object, names: Names) -> tuple[Leg, ...]:
    return parse_operation("instruct", {**TERMS, "tolerance": 0, "leg_count": 2, "legs": text}, names, bytes(16)).legs


@pytest.mark.parametrize("name", AWKWARD)
def test_a_name_is_read_bare_and_in_quotes(name: str) -> None:
    key = development_keypair(1, "member", name).public_key
    names = Names({name: ONE, "bob": BOB}, {CASH: 0}, keys={name: key})
    for written in (name, quote_name(name)):
        assert parse_field(Account("account"), written, names) == ONE
        texts = [f"{written},bob,CNY@ICBC,5", f"giver=bob,taker={written},asset=CNY@ICBC,amount=6"]
        assert legs("; ".join(texts), names) == legs(texts, names) == (Leg(ONE, BOB, CASH, 5), Leg(BOB, ONE, CASH, 6))
    assert parse_field(SigningPolicy("policy"), f"2 of {quote_name(name)}:2 version 3", names).values() == (
        2,
        ((key, 2),),
        3,
    )


def test_a_registered_name_does_not_change_a_valid_text() -> None:
    names = Names({"one": ONE, "bob": BOB, "one,bob,CNY@ICBC,5;bob": b"3" * 32}, {CASH: 0})
    assert [leg.giver for leg in legs("one,bob,CNY@ICBC,5;bob,one,CNY@ICBC,6", names)] == [ONE, BOB]
    with pytest.raises(InvalidInput, match="there is no account 'One'"):
        legs("One,bob,CNY@ICBC,5", names)


def test_key_files_stay_in_their_folder_and_are_all_found(tmp_path: Path) -> None:
    for name in AWKWARD:
        path = key_path(tmp_path / "keys", name)
        assert path.parent == tmp_path / "keys"
        KeyFile(name, development_keypair(1, "member", name)).save(path)
    KeyFile("BOB", development_keypair(2, "member", "BOB")).save(tmp_path / "keys" / "rotated.json")
    assert load_keys(tmp_path).keys() == {*map(str.strip, AWKWARD), "BOB.json"}
