"""A proof of a retired record, checked offline from the genesis alone (docs/reference/protocol/proofs.md).

    proof = [1, "record", identifier, bytes(genesis), [bytes(turn), ...], [part, ...]]
    part  = [bytes(row proof), [bytes(header), ...], bytes(certificate), [[index, leaf, [hash, ...]], ...]]

A block that retires rows writes the Merkle root over them into one row of the state (``RetiredRoot``). A part proves
three things: that row under the first header's state root, the finality of that header, and each leaf under the row's
root. So each leaf is a row as it was when it left the state. A large record has several parts. Nothing proves that no
row is left out.
"""

from __future__ import annotations

from typing import Final

from p2pledger import core
from p2pledger.engine.ledger import proofs
from p2pledger.engine.ledger.finality import (
    MAX_FINALITY_BYTES,
    Finality,
    FinalityProof,
    TrustedGenesis,
    ValidatorSetProof,
    check_finality,
)
from p2pledger.engine.ledger.tables import KEY_WIDTHS, PART_KEY_WIDTH, Table
from p2pledger.market.features.retention.rows import RetiredRoot
from p2pledger.market.history.marks import is_record, name_of
from p2pledger.primitives.chain.blocks import Header
from p2pledger.primitives.codec import Fields, Value, decode
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import PeerFault
from p2pledger.primitives.responses.history import MAX_PART_ROWS

_KIND: Final = "record"
_START: Final = b"\x96\x01\xa6record"
_MAX_PARTS: Final = 4_096
_MAX_TURNS: Final = 100_000


@dataclass(frozen=True, slots=True)
class RetiredRow:
    """A row's last value, before the block at ``height`` removed it from the state."""

    table: Table
    key: bytes
    value: bytes
    height: int


@dataclass(frozen=True, slots=True)
class ProvedRecord:
    """The rows that a proof shows: first the record's own, then its dependants."""

    rows: tuple[RetiredRow, ...]
    finality: Finality
    headers: tuple[Header, ...] = ()
    """All blocks on which the proof rests. The file does not tie them to each other."""


def is_record_proof(data: bytes) -> bool:
    """Return whether a file begins like the proof of a record."""
    return data.startswith(_START)


def check_record(data: bytes, genesis_hash: TrustedGenesis) -> ProvedRecord:
    """Verify a record proof, and return the record. With ``genesis_hash`` None, the file's own genesis is trusted.

    Raises PeerFault with a code of ``check_finality``, or ``bad_proof`` or ``wrong_subject``.
    """
    fields = Fields(decode(data, limit_bytes=MAX_FINALITY_BYTES, what="proof"), what="proof", count=6, version=1)
    if fields.text("kind", most=16) != _KIND:
        raise PeerFault("the file is not a proof of a record", code="malformed")
    name, genesis = fields.binary("identifier", most=PART_KEY_WIDTH).rstrip(b"\0"), fields.binary("genesis")
    turns = tuple(ValidatorSetProof.decode(turn) for turn in fields.binaries("turns", most=_MAX_TURNS))
    rows: list[RetiredRow] = []
    checked: dict[tuple[tuple[bytes, ...], bytes], Finality] = {}
    for item in fields.array("parts", most=_MAX_PARTS):
        part = Fields(item, what="part", count=4)
        commitment = part.binary("commitment")
        signed = part.binaries("headers", most=_MAX_TURNS), part.binary("certificate")
        if signed not in checked:
            checked[signed] = check_finality(FinalityProof(genesis, turns, *signed).encode(), genesis_hash)
        root = _commitment(checked[signed].header.parent_state_root, commitment)
        rows += [_row(root, row) for row in part.array("rows", most=MAX_PART_ROWS)]
    own = [row for row in rows if is_record(row.table, row.key) and name_of(row.key) == name]
    if not own:
        raise PeerFault("the file does not hold the record that it names", code="wrong_subject")
    headers = tuple(each.header for each in checked.values())
    return ProvedRecord(tuple(dict.fromkeys([*own, *rows])), next(iter(checked.values())), headers)


def _commitment(state_root: bytes, proof: bytes) -> RetiredRoot:
    table, key, value = proofs.verify(state_root, proof)
    if (table, key) != (RetiredRoot.table, RetiredRoot.key()) or value is None:
        raise PeerFault("the proved row is not a commitment to retired rows", code="bad_proof")
    try:
        return RetiredRoot.decode(value)
    except AssertionError, TypeError, ValueError:  # The row of an unknown network may be anything.
        raise PeerFault("the commitment cannot be read", code="malformed") from None


def _row(root: RetiredRoot, item: Value) -> RetiredRow:
    fields = Fields(item, what="retired row", count=3)
    index, leaf = fields.integer("index", most=1 << 32), fields.binary("leaf")
    path = fields.binaries("path", 32, most=32)
    is_sound = type(root.root) is bytes and len(root.root) == 32 and type(root.count) is int and index < root.count
    if not (is_sound and leaf and leaf[0] in KEY_WIDTHS and len(leaf) > KEY_WIDTHS[leaf[0]]):
        raise PeerFault("a retired row is malformed", code="malformed")
    if not core.merkle_verify(root.root, leaf, index, root.count, path):
        raise PeerFault(
            f"a row of the record is not among the rows that were retired at height {root.height}", code="bad_proof"
        )
    end = 1 + KEY_WIDTHS[leaf[0]]
    return RetiredRow(Table(leaf[0]), leaf[1:end], leaf[end:], root.height)
