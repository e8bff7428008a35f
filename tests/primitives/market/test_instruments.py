"""The codes that describe an instrument, and the forms of the operations about one."""

import pytest

from p2pledger.primitives.chain.transactions import SignedTransaction, Transaction
from p2pledger.primitives.market.instruments import (
    INSTRUMENT_OPERATIONS,
    Describe,
    Nature,
    SetHolderRules,
    cfi_is_valid,
    currency_is_valid,
    mic_is_valid,
)
from p2pledger.primitives.names import asset_id
from tests.market.small_market import key

A = bytes(31) + b"a"
BOND = asset_id("DE0005140008@CSDC")


@pytest.mark.parametrize("cfi", ["DBFTFB", "ESVUFR", "FFICSX", "MMXXXX"])
def test_valid_cfi_codes(cfi: str) -> None:
    assert cfi_is_valid(cfi)


@pytest.mark.parametrize("cfi", ["", "DBFTF", "dbftfb", "XBFTFB", "DBFTFB\n", "DBF1FB"])
def test_invalid_cfi_codes(cfi: str) -> None:
    assert not cfi_is_valid(cfi)


def test_mic_and_currency() -> None:
    assert mic_is_valid("XSHG")
    assert mic_is_valid("3579")
    assert not any(map(mic_is_valid, ("", "XSH", "xshg", "XSHGX")))
    assert currency_is_valid("CNY")
    assert not any(map(currency_is_valid, ("", "CN", "cny", "CNYX", "CN1")))


def test_instrument_operation_codes_lie_between_the_party_codes() -> None:
    assert [kind.code for kind in INSTRUMENT_OPERATIONS] == [37, 38, 39, 40, 41]


@pytest.mark.parametrize(
    "operation",
    [
        Describe(A, BOND, Nature.MIRROR, "DBFTFB", "XSHG", "BD26", "CNY", 10, 20_000, 21_000, "DE", (A, A)),
        SetHolderRules(A, BOND, ("qualified",), ("sanctioned",), ("CN", "DE"), 200, 250_000),
    ],
    ids=lambda operation: type(operation).__name__,
)
def test_operations_round_trip(operation: Describe) -> None:
    body = Transaction(bytes(8), 9, bytes(16), A, (operation,))
    assert SignedTransaction.decode(body.sign([key("alice")])).transaction == body
