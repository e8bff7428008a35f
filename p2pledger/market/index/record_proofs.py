"""Makes the parts of the proof of a retired record (``market/proofs/record_proof.py``), for readers who may see it."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice
from typing import Final

from p2pledger.engine.application import NotEntitled
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.catalogue import CATALOGUE, FEATURES
from p2pledger.market.feature import NotApplicable, StatusEvents
from p2pledger.market.features.contracts.rows import ContractRow
from p2pledger.market.features.contracts.views import contract
from p2pledger.market.features.retention.rows import leaf_of
from p2pledger.market.features.settlement.legs.fees import hidden_legs, visible_added_charges
from p2pledger.market.features.settlement.rows import InstructionRow, legs_of, require_instruction
from p2pledger.market.features.settlement.views.instruction_views import concerns
from p2pledger.market.history import marks
from p2pledger.market.index.past import Past
from p2pledger.market.index.retired import belongs, record_named, retired_at, trade_day_at
from p2pledger.market.reading.access import NoView, Reading
from p2pledger.market.reading.readers import Reader
from p2pledger.primitives.chain.votes import VoteKind
from p2pledger.primitives.codec import Fields
from p2pledger.primitives.kernels import MerkleTree
from p2pledger.primitives.responses.history import (
    MAX_PART_ROWS,
    RetiredPart,
    encode_record_proof,
    validator_proofs_needed,
)

_MAX_HEADERS: Final = 1_000
"""The maximum number of blocks after a record's retirement that are searched for a finality certificate."""
_SIDES: Final = ("account", "debtor", "creditor", "buyer", "seller")
"""The fields by which crossings, penalties and repos name their parties."""


def record_proof(past: Past, scope: Reader, identifier: bytes) -> bytes:
    """Return the file that proves a retired record. Raises NoView ``no_turns``, and the errors of ``part_of``."""
    parts = [part_of(past, scope, identifier, 0)]
    while parts[-1].next:
        parts.append(part_of(past, scope, identifier, len(parts)))
    if len(turns := past.finals.validator_proofs()) < validator_proofs_needed(parts):
        raise NoView("no_turns", f"this node cannot prove the validators of epoch {len(turns) + 2} yet")
    return encode_record_proof(identifier, past.genesis.encode(), turns, parts)


def part_of(past: Past, scope: Reader, identifier: bytes, number: int) -> RetiredPart:
    """Return a part of a record's proof, counted from 0.

    Raises NoView ``unknown_record``, ``wrong_engine`` or ``not_ready``, and NotEntitled.
    """
    index = past.index
    if past.genesis.engine != "simplex":
        raise NoView("wrong_engine", f"the {past.genesis.engine} engine has no finality certificates")
    found = record_named(index, identifier, index.height)
    if found is None:
        what = f"this index has no retired record {identifier.hex()}. It may still be in the state"
        if index.base:
            what += f", or have been retired at or before height {index.base}, where this index begins"
        raise NoView("unknown_record", what)
    parts = list(islice(_parts(past, scope, *found), number, number + 2))
    if not parts:
        raise NoView("bad_arguments", f"the proof has no part {number}")
    height, wanted = parts[0]
    commitment, places = marks.decode_retirement(index.retirement(height))
    leaves = [leaf_of(*place, index.row(*place, height - 1) or b"") for place in places]
    tree = MerkleTree(leaves)
    rows = tuple((at, leaves[at], tree.proof(at).path) for at in wanted)
    return RetiredPart(commitment, *_finality(past, height + 1), rows, number + 1 if parts[1:] else 0)


def may_read_record(past: Past, scope: Reader, identifier: bytes, height: int) -> bool:
    """Return whether a record with this identifier has retired by a height, and the reader may have its proof."""
    found = record_named(past.index, identifier, height)
    return found is not None and _may_read(_reading(past, scope, found[1][0] - 1), found[0])


def _reading(past: Past, scope: Reader, height: int) -> Reading:
    return Reading(past.index.at(height), past.block_context(height), scope.key, scope)


def _parts(past: Past, scope: Reader, place: marks.Place, heights: range) -> Iterator[tuple[int, list[int]]]:
    """Yield (height, row positions) for each part of a record's proof. Positions count that block's retired rows."""
    read = _reading(past, scope, heights[0] - 1)
    if not _may_read(read, place):
        raise scope.refusal(f"the proof of record {marks.name_of(place[1]).hex()[:16]}")
    names, all_heights = [marks.name_of(place[1])], set(heights)
    if place[0] == Table.INSTRUCTIONS and (pair := require_instruction(read.books, place[1]).pair):
        if read.books.row(InstructionRow, pair) is not None and _may_read(read, (place[0], pair)):
            names.append(marks.name_of(pair))
    if place[0] == Table.INSTRUCTIONS:  # Legs may leave before their instruction, or after it.
        all_heights.update(at for name in names for _, at, _ in past.index.marks(name[:8]))
    for height in sorted(all_heights):
        current = _same_trade(past, names, read, height - 1) if place[0] == Table.INSTRUCTIONS else names
        wanted = [
            at
            for at, (table, key) in enumerate(retired_at(past.index, height))
            if any(belongs(key, name) for name in current) and not marks.is_bookkeeping(table, key)
            if scope.reads_all
            or (table, key) == place
            or (place[0] == Table.INSTRUCTIONS and _is_own(table, key, current))
        ]
        for start in range(0, len(wanted), MAX_PART_ROWS):
            yield height, wanted[start : start + MAX_PART_ROWS]


def _same_trade(past: Past, names: list[bytes], read: Reading, height: int) -> list[bytes]:
    """Return the instruction identifiers in ``names`` that at ``height`` still belong to the trade found in ``read``.

    An identifier can be reused by a later trade, which is recognised by its different trade date.
    """
    keys = {name: name.ljust(Table.INSTRUCTIONS.key_width, b"\0") for name in names}
    day = require_instruction(read.books, keys[names[0]]).trade_day
    return [name for name, key in keys.items() if trade_day_at(past.index, key, height) == day]


def _is_own(table: int, key: bytes, names: list[bytes]) -> bool:
    return table in marks.OF_INSTRUCTIONS and key.startswith(tuple(names))


def _may_read(read: Reading, place: marks.Place) -> bool:
    """Return whether a reader may have a record's proof.

    A reader that may not see all of an instruction's legs gets no proof. The row has a digest of all legs, from which
    the hidden fees could be guessed.
    """
    scope, books, (table, key) = read.scope, read.books, place
    if scope.reads_all:
        return True
    kind = next(
        each.row
        for each in CATALOGUE.retentions
        if each.row.table == table and (not issubclass(each.row, PartRow) or each.row.kind == key[0])
    )
    row = books.row(kind, key)
    if isinstance(row, InstructionRow):
        pair = books.row(InstructionRow, row.pair) if row.pair else None
        is_half = pair is not None and pair.pair == key  # A linked side's row has no digest of its trade.
        sides = [(key, row), *([(row.pair, pair)] if pair and is_half else [])]
        has_hidden = any(hidden_legs(scope, books, each, legs_of(books, name)) for name, each in sides)
        has_hidden |= any(visible_added_charges(scope, books, name, x) != list(x.added_charges) for name, x in sides)
        return concerns(read, key, row) and not has_hidden
    if isinstance(row, ContractRow):  # Its terms name the parties.
        try:
            return bool(contract(read, Fields((key[1:33],), what="contract", count=1)).lines)
        except NoView, NotEntitled:
            return False
    events = [each for one in FEATURES if not isinstance(one.statement, NotApplicable) for each in one.statement]
    own = [each for each in events if isinstance(each, StatusEvents) and each.row is kind]
    accounts = [account for each in own for account in each.accounts(books, key, row)]
    accounts += [getattr(row, name, b"") for name in _SIDES]
    return scope.may_read_row(table, key) or scope.may_read_any(account for account in accounts if account)


def _finality(past: Past, height: int) -> tuple[tuple[bytes, ...], bytes]:
    """Return the headers from a height up to the first block with a finality certificate, and that certificate."""
    headers = []
    for above in range(height, min(max(past.index.height, past.finals.newest_height()), height + _MAX_HEADERS) + 1):
        header, stored = past.header(above), past.index.header(above)
        headers.append(header.encode())
        if certificate := (stored and stored[1]) or past.finals.certificate(VoteKind.FINALISE, header.id):
            return tuple(headers), certificate
    raise NoView("not_ready", f"no block above height {height - 1} has a finality certificate here yet: try again")
