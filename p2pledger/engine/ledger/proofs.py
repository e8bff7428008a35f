"""Merkle proofs of rows, with which a client verifies one row of the state against a certified root.

    proof = [1, table, key, leaf, path, tables]      docs/reference/protocol/state.md

A proof of presence ends in the leaf of the key itself. A proof of absence ends in another key's leaf, at the position
where the tree would hold the key. Proofs come from untrusted nodes, so every field is checked, and any error is a
PeerFault.
"""

from __future__ import annotations

from typing import Any, Final

from p2pledger import core
from p2pledger.engine.ledger.tables import KEY_WIDTHS
from p2pledger.primitives.codec import Fields, decode, encode
from p2pledger.primitives.errors import PeerFault

MAX_PROOF_BYTES: Final = 1_048_576
_MAX_PATH_LENGTH: Final = 8 * max(KEY_WIDTHS.values())
_TABLE_HASHES: Final = 6


def prove(version: core.Version, table: int, key: bytes) -> bytes:
    """Return the encoded proof of a key's row in ``version``, or of its absence.

    ValueError for a table or a key width that the state does not have.
    """
    proof = version.prove(table, key)
    return encode((1, int(table), key, proof.leaf, proof.path, proof.tables))


def proved_keys(data: bytes) -> tuple[int, bytes, bytes]:
    """Return the table and key of a proof that is known to be valid, and the key of the row that it shows.

    For a proof of absence that is another key, unless the table is empty.
    """
    values: Any = decode(data, limit_bytes=MAX_PROOF_BYTES, what="proof")
    _, table, key, leaf, *_ = values
    return table, key, key if leaf is None else leaf[0]


def verify(root: bytes, data: bytes) -> tuple[int, bytes, bytes | None]:
    """Return the (table, key, row) that an encoded proof shows under a state root. The row is None for absence.

    Raises PeerFault: ``malformed``, ``too_large`` or ``unknown_version`` for a bad encoding, and ``bad_proof`` if it
    proves nothing under this root. The caller must still compare the table and key with its request.
    """
    table, key, proof = parse(data)
    value = proof.leaf[1] if proof.leaf is not None and proof.leaf[0] == key else None
    if not core.state_verify(root, table, key, value, proof):
        raise PeerFault("the proof does not lead to the state root", code="bad_proof")
    return table, key, value


def parse(data: bytes) -> tuple[int, bytes, core.Proof]:
    """Return the table, the key and the unverified proof. Raises PeerFault for a bad encoding."""
    values = decode(data, limit_bytes=MAX_PROOF_BYTES, what="proof")
    fields = Fields(values, what="proof", count=6, version=1)
    table = fields.integer("table")
    if table not in KEY_WIDTHS:
        raise PeerFault(f"table {table} is unknown", code="malformed")
    key = fields.binary("key", KEY_WIDTHS[table])
    leaf: tuple[bytes, bytes] | None = None
    if values[3] is not None:
        entry = Fields(values[3], what="proof leaf", count=2)
        leaf = entry.binary("key", KEY_WIDTHS[table]), entry.binary("row")
    rest = Fields(values[4:], what="proof", count=2)
    path = []
    for row in rest.array("path", most=_MAX_PATH_LENGTH):
        entry = Fields(row, what="proof path", count=2)
        path.append((entry.integer("bit", most=_MAX_PATH_LENGTH), entry.binary("sibling", 32)))
    tables = rest.binaries("tables", 32, most=_TABLE_HASHES)
    if len(tables) != _TABLE_HASHES:
        raise PeerFault(f"a state proof must have exactly {_TABLE_HASHES} table hashes", code="malformed")
    return table, key, core.Proof(leaf, tuple(path), tables)
