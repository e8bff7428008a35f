"""A small state with accounts and assets, and simple transactions on it."""

from collections.abc import Sequence
from types import ModuleType
from typing import Any

from tests.core import builders as b

A, B, C, X = (b.account(name) for name in ("a", "b", "c", "stranger"))
GOLD, CASH = b.asset("XAU"), b.asset("CNY@ICBC")
MAX = 2**64 - 1


def world(core: ModuleType) -> Any:
    """a, b and c hold gold and cash; `joint` needs two of three keys; `frozen` and the asset LEAD have flags."""
    branch = core.empty_state(b.WIDTHS).branch()
    for name in ("a", "b", "c"):
        b.put_account(branch, name)
        b.put_holding(branch, "XAU", name, 100)
        b.put_holding(branch, "CNY@ICBC", name, 1000, 50)
    b.put_account(branch, "joint", ("a", 1), ("b", 1), ("c", 2), threshold=3)
    b.put_holding(branch, "XAU", "joint", 10)
    b.put_account(branch, "frozen", flags=1)
    b.put_account(branch, "rich")
    b.put_holding(branch, "XAU", "rich", MAX - 10, 5)
    b.put_asset(branch, "XAU")
    b.put_asset(branch, "CNY@ICBC")
    b.put_asset(branch, "LEAD", flags=4)
    b.put_holding(branch, "LEAD", "a", 10)
    branch.put(b.LOCKS, GOLD + A + C, b.pack([1, 7]))
    branch.put(b.LOCKS, GOLD + b.account("frozen") + C, b.pack([1, 7]))
    b.put_holding(branch, "XAU", "frozen", 0, 7)
    b.put_holding(branch, "XAU", "a", 100, 7)
    return branch


def simple(operations: Sequence[Any], *signers: str, payer: bytes = A, **fields: Any) -> Any:
    return b.signed(b.body(operations, payer, **fields), signers or ("a",))
