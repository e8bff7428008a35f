"""Signs many transactions, with one signature for those of the same keys (``primitives/chain/bundles.py``).

The library, imports, FIX and ISO 20022 all sign through ``sign_transactions``. It bundles only what the caller has at
hand, and never waits for more. These transactions are signed alone:

    all, under rules before version 9
    those of one key, except instructions    a path would add half to the bytes of a transfer, and save little
    those of an external signer              it must see each body that it signs
    those that a path would make too large
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from typing import Final

from p2pledger.primitives.chain.transactions import Transaction, sign_bundle
from p2pledger.primitives.keys import Keypair

type Unsigned = tuple[Transaction, Sequence[Keypair]]

BUNDLE_SIZE: Final = 32
"""Twice as many would save less in signing than the longer paths cost to send and store."""
_INSTRUCT: Final = 50
"""The code of ``Instruct``. A client that only transfers loads no market operations."""


def is_worth_bundling(item: Unsigned) -> bool:
    """Return whether a transaction should share its signatures, if there are others with the same keys."""
    return _has_use_for_path(*item) and not any(map(_checks_bodies, item[1]))


def _has_use_for_path(body: Transaction, keypairs: Sequence[Keypair]) -> bool:
    return len(keypairs) > 1 or any(first.code == _INSTRUCT for first in body.operations[:1])


def _checks_bodies(keypair: Keypair) -> bool:
    """Return whether a signer may refuse a transaction for its body, as a subclass of an application may too."""
    return keypair.is_external or type(keypair).sign_transaction is not Keypair.sign_transaction


def sign_transactions(items: Sequence[Unsigned], *, has_bundles: bool, max_bytes: int) -> list[tuple[bytes, bytes]]:
    """Return the identifier and the signed bytes of each transaction. ``has_bundles``: ``Gate.BUNDLES`` is in force."""
    by_keys: defaultdict[frozenset[int], list[int]] = defaultdict(list)
    for at, (body, keypairs) in enumerate(items if has_bundles else ()):
        if _has_use_for_path(body, keypairs):
            by_keys[frozenset(map(id, keypairs))].append(at)  # Two signers of one key may differ in their checks.
    bundled: dict[int, tuple[bytes, bytes]] = {}
    for numbers in by_keys.values():
        keypairs = items[numbers[0]][1]
        if any(map(_checks_bodies, keypairs)):
            continue
        for start in range(0, len(numbers), BUNDLE_SIZE):
            part = numbers[start : start + BUNDLE_SIZE]
            for at, signed in zip(part, sign_bundle([items[at][0] for at in part], keypairs), strict=True):
                if len(signed[1]) <= max_bytes:
                    bundled[at] = signed
    return [bundled.get(at) or body.sign_with_id(keypairs) for at, (body, keypairs) in enumerate(items)]
