"""The codes that describe an instrument, and the forms of the operations about one."""

import pytest

from p2pledger.primitives.chain.transactions import SignedTransaction, Transaction
from p2pledger.primitives.market.instruments import (
    INSTRUMENT_OPERATIONS,
    Describe,
    Nature,
    SetHolderRules,
    is_sovereign_debt,
    is_valid_cfi,
    is_valid_currency,
    is_valid_mic,
)
from p2pledger.primitives.names import asset_id
from tests.market.small_market import key

A = bytes(31) + b"a"
BOND = asset_id("DE0005140008@CSDC")


def test_sovereign_debt_is_known_by_its_guarantee_or_group():
    assert all(map(is_sovereign_debt, ["DBFTFB", "DTVCFR", "DYZTXR", "DNFUFB", "DGFTAR"]))
    assert not any(map(is_sovereign_debt, ["", "DBFUFB", "DTFSFB", "DBCGTB", "DDBCUF", "DEATXX", "ESVTFR"]))


@pytest.mark.parametrize("cfi", ["DBFTFB", "ESVUFR", "FFICSX", "MMXXXX"])
def test_valid_cfi_codes(cfi: str) -> None:
    assert is_valid_cfi(cfi)


@pytest.mark.parametrize("cfi", ["", "DBFTF", "dbftfb", "XBFTFB", "DBFTFB\n", "DBF1FB"])
def test_invalid_cfi_codes(cfi: str) -> None:
    assert not is_valid_cfi(cfi)


def test_mic_and_currency() -> None:
    assert is_valid_mic("XSHG")
    assert is_valid_mic("3579")
    assert not any(map(is_valid_mic, ("", "XSH", "xshg", "XSHGX")))
    assert is_valid_currency("CNY")
    assert not any(map(is_valid_currency, ("", "CN", "cny", "CNYX", "CN1")))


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
