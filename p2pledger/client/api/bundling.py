"""Signs many transactions, with one signature for the instructions of the same keys (``primitives/chain/bundles.py``).

The library, imports, FIX and ISO 20022 all sign through ``sign_transactions``. It bundles only what the caller has at
hand, and never waits for more. These transactions are signed alone:

    all, under rules before version 9
    those that do not begin with an instruction    a path would add half to the bytes of a transfer
    those of an external signer                    it must see each body that it signs
    those that a path would make too large
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from typing import Final, TypeAlias

from p2pledger.primitives.chain.transactions import Transaction, sign_bundle
from p2pledger.primitives.keys import Keypair

Unsigned: TypeAlias = tuple[Transaction, Sequence[Keypair]]

BUNDLE_SIZE: Final = 32
"""Twice as many would save less in signing than the longer paths cost to send and store."""
_INSTRUCT: Final = 50
"""The code of ``Instruct``. A client that only transfers loads no market operations."""


def can_share_signatures(items: Sequence[Unsigned]) -> bool:
    """Return whether there are several instructions, so that it is worth asking for the rules version."""
    return len(items) > 1 and sum(body.operations[0].code == _INSTRUCT for body, _ in items) > 1


def sign_transactions(items: Sequence[Unsigned], *, has_bundles: bool, max_bytes: int) -> list[tuple[bytes, bytes]]:
    """Return the identifier and the signed bytes of each transaction. ``has_bundles``: ``Gate.BUNDLES`` is in force."""
    by_keys: defaultdict[tuple[bytes, ...], list[int]] = defaultdict(list)
    for at, (body, keypairs) in enumerate(items if has_bundles else ()):
        if body.operations[0].code == _INSTRUCT:
            by_keys[tuple([keypair.public_key for keypair in keypairs])].append(at)
    bundled: dict[int, tuple[bytes, bytes]] = {}
    for numbers in by_keys.values():
        keypairs = items[numbers[0]][1]
        if any(keypair.is_external for keypair in keypairs):
            continue
        for start in range(0, len(numbers), BUNDLE_SIZE):
            part = numbers[start : start + BUNDLE_SIZE]
            for at, signed in zip(part, sign_bundle([items[at][0] for at in part], keypairs), strict=True):
                if len(signed[1]) <= max_bytes:
                    bundled[at] = signed
    return [bundled.get(at) or body.sign_with_id(keypairs) for at, (body, keypairs) in enumerate(items)]
