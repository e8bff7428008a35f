"""The operations by which an import issues an opening holding once.

An issue has no identifier, so the ledger would repeat it. Two *markers* therefore precede it: ``open`` operations whose
policy no key satisfies. The first follows from holder and asset. The ledger refuses it a second time, and with it the
second issue, whatever its retention. The other also depends on the quantity, and so shows whether a row has changed.
"""

from __future__ import annotations

from collections.abc import Sequence
from hashlib import sha256

from p2pledger.primitives.chain.transactions import Issue, Open
from p2pledger.primitives.codec import Value, encode
from p2pledger.primitives.policies import SUSPENDED_POLICY
from p2pledger.primitives.schema.schemas import Operation


def salt_of(*key: Value) -> bytes:
    """Return the salt of an imported row. It must never change: rows that were imported earlier would enter again."""
    return sha256(b"p2pledger import\0" + encode(key)).digest()[:16]


def opening_operations(issuer: bytes, holder: bytes, asset: bytes, amount: int) -> tuple[Open, Open, Issue]:
    """Return the two markers of an opening holding, and its issue."""
    return (
        Open(issuer, salt_of("holding", holder, asset), SUSPENDED_POLICY),
        Open(issuer, salt_of("holding", holder, asset, amount), SUSPENDED_POLICY),
        Issue(asset, holder, amount),
    )


def find_opening_issue(operations: Sequence[Operation]) -> Issue | None:
    """Return the issue if these are exactly the operations of an opening holding."""
    match operations:
        case [Open() as first, Open(), Issue() as issue]:
            if tuple(operations) == opening_operations(first.opener, issue.target, issue.asset, issue.amount):
                return issue
    return None
