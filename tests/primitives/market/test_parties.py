"""LEI and country codes, and the forms of the operations of parties."""

import pytest

from p2pledger.primitives.chain.genesis import ROLES
from p2pledger.primitives.chain.transactions import SignedTransaction, Transaction
from p2pledger.primitives.errors import PeerFault
from p2pledger.primitives.market.parties import (
    PARTY_OPERATIONS,
    AccountKind,
    Effect,
    IssueClaim,
    RegisterAccount,
    RegisterParty,
    RoleNumber,
    SetPermission,
    Tier,
    is_valid_country,
    is_valid_lei,
)
from p2pledger.primitives.schema.properties import Role
from tests.market.small_market import key

A, B = bytes(31) + b"a", bytes(31) + b"b"


@pytest.mark.parametrize(
    "lei",
    [
        "5493001KJTIIGC8Y1R12",  # Bloomberg Finance L.P.
        "7LTWFZYICNSX8D621K86",  # Deutsche Bank AG
        "506700GE1G29325QX363",  # Global Legal Entity Identifier Foundation
        "HWUPKR0MPOU8FGXBT394",  # Apple Inc.
    ],
)
def test_published_leis_are_valid(lei: str) -> None:
    assert is_valid_lei(lei)


@pytest.mark.parametrize(
    "lei",
    ["", "5493001KJTIIGC8Y1R13", "5493001KJTIIGC8Y1R1", "5493001kjtiigc8y1r12", "5493001KJTIIGC8Y1R12 ", "٥" * 20],
)
def test_invalid_leis_are_refused(lei: str) -> None:
    assert not is_valid_lei(lei)


@pytest.mark.parametrize(("given", "never"), [("02", "99"), ("97", "00"), ("98", "01")])
def test_check_digits_are_02_to_98(given: str, never: str) -> None:
    """Of two pairs that leave the same remainder only one is ever given."""
    bodies = (f"NEVERGIVEN{number:08}" for number in range(1_000))
    body = next(body for body in bodies if is_valid_lei(body + given))
    assert not is_valid_lei(body + never)
    assert is_valid_lei(body + never, strict=False)


def test_every_single_digit_or_letter_substitution_is_detected() -> None:
    lei = "7LTWFZYICNSX8D621K86"
    for at, right in enumerate(lei):
        for other in "0123456789" if right.isdigit() else "ABCDEFGHIJKLMNOPQRSTUVWXYZ":
            assert is_valid_lei(lei[:at] + other + lei[at + 1 :]) is (other == right)


def test_countries_are_two_capital_letters() -> None:
    assert is_valid_country("CN")
    assert not any(map(is_valid_country, ("", "C", "cn", "CHN", "C1", "CN\n")))


def test_roles_are_those_of_the_genesis() -> None:
    assert tuple(role.value for role in Role) == ROLES
    assert [number.role for number in RoleNumber] == [None, *Role]


def test_the_codes_leave_room_for_instruments_between_them() -> None:
    assert [kind.code for kind in PARTY_OPERATIONS] == [32, 33, 34, 35, 36, 42, 43, 44, 149]


OPERATIONS = (
    RegisterParty(A, B, "Fund", "5493001KJTIIGC8Y1R12", "DE", (RoleNumber.BROKER, RoleNumber.INVESTOR)),
    RegisterAccount(A, B, A, Tier.BROKER, AccountKind.OMNIBUS, B),
    SetPermission(A, "no big transfers", Effect.DENY, RoleNumber.ANYBODY, b"", (1, 50), "DB", b"CSDC", 1_000, 5, 9),
    IssueClaim(A, B, "qualified", "", 7),
)


@pytest.mark.parametrize("operation", OPERATIONS, ids=lambda operation: type(operation).__name__)
def test_operations_round_trip(operation: RegisterParty) -> None:
    body = Transaction(bytes(8), 9, bytes(16), A, (operation,))
    decoded = SignedTransaction.decode(body.sign([key("alice")]))
    assert decoded.transaction == body


def test_roles_ascend() -> None:
    entry = RegisterParty(A, B, "Fund", "", "DE", (RoleNumber.INVESTOR, RoleNumber.BROKER))
    with pytest.raises(PeerFault, match="ascend"):
        SignedTransaction.decode(Transaction(bytes(8), 9, bytes(16), A, (entry,)).sign([key("alice")]))
