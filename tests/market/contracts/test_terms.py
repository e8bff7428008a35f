"""Terms, their canonical bytes, and what cannot be read."""

from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as some

from p2pledger.market.contracts.sheets import sheet_of
from p2pledger.market.contracts.terms import KINDS, Terms
from p2pledger.market.contracts.words import CHOICES, TERMS
from p2pledger.primitives.codec import encode
from p2pledger.primitives.errors import InvalidInput, PeerFault
from tests.market.contracts.samples import ANNUITY, BOND, terms

SWAP = {
    "contractType": "SWAPS",
    "contractRole": "RFL",
    "statusDate": "2026-01-01",
    "currency": "CNY",
    "contractStructure": [
        {"referenceRole": "FIL", "referenceType": "CNT", "object": BOND},
        {"referenceRole": "SEL", "referenceType": "CNT", "object": ANNUITY},
    ],
}


@pytest.mark.parametrize("of", [BOND, ANNUITY, SWAP])
def test_canonical_bytes_come_back_whole(of: dict[str, Any]) -> None:
    """So the sheet in both languages, which is written from terms, is bound by the hash of these bytes."""
    first = terms(of)
    again = Terms.decode(first.encode())
    assert again == first
    assert list(sheet_of(again)) == list(sheet_of(first))


def test_the_hash_is_of_what_was_agreed_not_of_how_it_was_written() -> None:
    shuffled = {name.upper(): value for name, value in reversed(BOND.items())} | {"NOTIONALPRINCIPAL": "  100.00"}
    otherwise = terms(shuffled, quantity=1)
    assert otherwise.hash == terms(BOND).hash
    assert terms(BOND, notionalPrincipal="100.01").hash != terms(BOND).hash


def test_the_hash_of_a_contract_never_changes() -> None:
    """Signatures under it last as long as the contract."""
    assert terms(BOND).hash.hex() == "7f93968c602e0cd75f5765682dc50bf52e4bbfb6a91ee5633ff0f06e6e56b274"


@given(some.binary(max_size=200))
def test_other_bytes_are_the_fault_of_a_peer(data: bytes) -> None:
    with pytest.raises(PeerFault):
        Terms.decode(data)


@pytest.mark.parametrize(
    "value", [1, (), (1,), (1, 5), (1, ((5, "x"),)), (1, (("quantity", 5),)), (2, ()), (1, (("x",),))]
)
def test_other_values_are_the_fault_of_a_peer(value: object) -> None:
    with pytest.raises(PeerFault):
        Terms.decode(encode(value))


def test_a_second_encoding_of_the_same_terms_is_refused() -> None:
    data = terms(BOND).encode()
    for written, otherwise in ((b"\xa4" + b"0.03", b"\xa4" + b".030"), (b"P6ML1", b"P2QL1")):
        assert written in data
        with pytest.raises(PeerFault, match="not canonical"):
            Terms.decode(data.replace(written, otherwise))


@pytest.mark.parametrize(
    ("name", "value", "says"),
    [
        ("notionalPrincipal", "1,5", "notionalPrincipal: '1,5' is not a number"),
        ("maturityDate", "01/02/2031", "maturityDate: 01/02/2031 may mean"),
        ("cycleOfInterestPayment", "P0M", "never advances"),
        ("dayCountConvention", "ACT", "is not one of"),
        ("cyclePointOfInterestPayment", "B", "'B' is not supported, only E"),
        ("penaltyType", "A", "'penaltyType' is not supported"),
        ("exDividendDate", "2027-01-04", "'exDividendDate' is unknown or not supported"),
        ("contractID", "two\nlines", "must be one line"),
        ("contractID", "abc\u202ecba", "must be one line"),
        ("notionalPrincipal", [1], "neither a string nor a number"),
        ("notionalPrincipal", "9" * 500, "has 500 characters"),
        ("MaturityDate", "2031-01-15", "maturityDate is given twice"),
        ("contractStructure", "AAPL", "contractStructure"),
    ],
)
def test_a_value_that_makes_no_sense_is_refused_by_name(name: str, value: object, says: str) -> None:
    with pytest.raises(InvalidInput, match=says) as caught:
        Terms.read(BOND | {name: value}, "loans.json, bond")
    assert caught.value.where == "loans.json, bond"


def test_a_letter_that_this_python_does_not_know_yet_is_a_letter() -> None:
    assert not "\u0378".isprintable()
    assert terms(BOND, contractID="\u0378").contractID == "\u0378"


def test_a_rate_may_be_in_percent() -> None:
    assert terms(BOND, nominalInterestRate="3 %") == terms(BOND)


def test_a_misspelt_term_is_not_left_out_silently() -> None:
    with pytest.raises(InvalidInput, match="Did you mean nominalInterestRate"):
        terms(BOND, nominalIntrestRate="0.04")


def test_every_term_and_every_choice_has_words_in_both_languages() -> None:
    assert set(TERMS) == {*KINDS, "contractStructure"}
    defaults = {name: Terms.__dataclass_fields__[name].default for name in KINDS}
    choices = {(name, each) for name, kind in KINDS.items() for each in kind.choices if each != defaults[name]}
    assert choices <= set(CHOICES)
    assert {name for name, _ in CHOICES} <= set(KINDS)
