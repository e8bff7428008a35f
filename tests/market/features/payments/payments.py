"""Payments between the customers of two banks."""

import pytest

from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.market.money import PayAcross
from tests.market.market_world import BASE_CASH, CASH, OTHER_CASH, World, account, founded, with_money

PBOC, ICBC, CMBC = account("pboc"), account("icbc"), account("cmbc")


def pay(
    payer: str,
    payee: str,
    amount: int,
    salt: int = 0,
    *,
    source: bytes = CASH,
    target: bytes = OTHER_CASH,
    until: int = 0,
) -> PayAcross:
    return PayAcross(account(payer), account(payee), source, target, amount, salt.to_bytes(16, "big"), until)


@pytest.fixture
def short() -> World:
    """ICBC has 1,000 of reserves left."""
    world = with_money(founded())
    world.do(Transfer(ICBC, account("auditor"), BASE_CASH, 99_000), "icbc")
    return world
