"""Proofs for an exported register, which show its rows without the rest of the ledger (simplex).

    file    = record ...                        each behind its length in 4 bytes, big-endian
    first   = [1, bytes(finality), bytes(block)]  the register's block; finality is of the next, which has the root
    further = [bytes(proof), ...]               one for each row of the register, in its order

Each row starts with the proof of its holding. Proofs from OWNERS and PARTIES follow if it names a party, and from
ASSETS and FLOWS if it is its asset's first row. If the holdings add up to the outstanding amount, none is missing.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import IO, Final

from p2pledger import core
from p2pledger.engine.ledger import proofs
from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.finality import (
    MAX_FINALITY_BYTES,
    FinalityProof,
    TrustedGenesis,
    build_validator_proof,
    check_finality,
)
from p2pledger.engine.ledger.tables import Holding, Party, Table
from p2pledger.engine.storage.files import make_output_folder
from p2pledger.market.conditions.instruments import circulating
from p2pledger.market.conditions.parties import holder_of
from p2pledger.market.execution.genesis_state import genesis_state
from p2pledger.oversight.data.checking import compare
from p2pledger.oversight.data.columns import SCHEMA_VERSION, Row
from p2pledger.oversight.data.export import Part, whole_file
from p2pledger.oversight.data.source import Source
from p2pledger.oversight.data.tables import TABLES
from p2pledger.oversight.reports.trail.replay import replay
from p2pledger.primitives.chain.blocks import MAX_BLOCK_BYTES, Block, Header
from p2pledger.primitives.chain.votes import Certificate, VoteKind
from p2pledger.primitives.codec import Fields, Value, decode, encode
from p2pledger.primitives.errors import InvalidInput, PeerFault
from p2pledger.primitives.names import asset_id, asset_text
from p2pledger.primitives.text.amounts import decimal_text

_MAX_PROOFS: Final = 5


def proofs_path(part: Part) -> Path:
    """Return the path of a register export's proof file. It is in a separate folder, hidden from query engines."""
    return part.path.parent.with_name("proofs") / f"{part.path.name}.proof"


def write_proofs(source: Source, part: Part) -> None:
    """Write a register's proofs.

    This re-executes the chain up to its height, since a node keeps only its newest state trees.
    """
    state, finality = _certified_state(source)
    make_output_folder(proofs_path(part).parent)
    with whole_file(proofs_path(part)) as file:
        _put(file, (1, finality.encode(), source.block(part.last).encode()))
        before = b""
        for _, name, digits, party, *_ in TABLES["register"].read(source):
            asset, account = asset_id(name), bytes.fromhex(digits)
            places = [(Table.HOLDINGS, asset + account)]
            if party is not None:
                places += (Table.OWNERS, account), (Table.PARTIES, holder_of(Books(state), account))
            if asset != before:
                places += (Table.ASSETS, asset), (Table.FLOWS, asset)
            _put(file, tuple([proofs.prove(state, *place) for place in places]))
            before = asset


def _put(file: IO[bytes], record: Value) -> None:
    data = encode(record)
    file.write(len(data).to_bytes(4, "big") + data)


def _certified_state(source: Source) -> tuple[core.Version, FinalityProof]:
    genesis, finals, last = source.past.genesis, source.past.finals, source.selection.last
    wanted = genesis_state(genesis)
    turns, headers = source.past.turns(), list[bytes]()
    for block in replay(source.past, finals.newest_height(), last):
        header, finalisation = block.header, finals.certificate(VoteKind.FINALISE, block.header.id)
        if header.height == last + 1:
            wanted = block.before
        if header.height > last:
            headers.append(header.encode())
            if finalisation:
                proof = FinalityProof(
                    genesis.encode(), tuple(turns[: max(0, header.epoch - 1)]), tuple(headers), finalisation
                )
                check_finality(proof.encode(), None)
                return wanted, proof
        if finalisation and header.epoch == len(turns) + 1:
            turns.append(build_validator_proof(block.before, [header], Certificate.decode(finalisation)))
    hint = "Ask again after the next block"
    raise InvalidInput(f"no finality certificate above height {last} is stored here", hint=hint, code="no_certificate")


@dataclass(frozen=True, slots=True)
class _Proved:
    """Presents proved rows as a state, so that the ledger's own functions can read them."""

    rows: dict[tuple[int, bytes], bytes | None]

    def get(self, table: int, key: bytes) -> bytes | None:
        if (table, key) not in self.rows:
            raise PeerFault(f"a row of {Table(table).name} has no proof", code="bad_proof")
        return self.rows[table, key]

    def scan(
        self, table: int, prefix: bytes = b"", after: bytes | None = None, limit: int = 0
    ) -> list[tuple[bytes, bytes]]:
        raise PeerFault("a range of rows has no proof", code="bad_proof")


def check_proofs(part: Part, genesis_hash: TrustedGenesis) -> tuple[bytes, str]:
    """Verify an exported register against its proof file, or raise PeerFault for an unproved row.

    Return the genesis hash, and a description of what was proved.
    """
    with proofs_path(part).open("rb") as file:
        records = _records(file)
        head = Fields(next(records, None), what="proofs of a register", count=3, version=1)
        finality = check_finality(head.binary("finality", most=MAX_FINALITY_BYTES), genesis_hash)
        block = Block.decode(head.binary("block", most=MAX_BLOCK_BYTES))
        if (block.id, block.height) != (finality.header.parent, part.last):
            raise PeerFault("the proofs are not for the block at which the export file ends", code="other_block")
        missing: dict[bytes, int] = {}
        compare(part.path, TABLES["register"], _rows(records, block.header, finality.header.parent_state_root, missing))
    reported = [f"{'some' if units else 'all'} holders of {asset_text(asset)}" for asset, units in missing.items()]
    return finality.genesis_hash, ", ".join(reported) or "nothing: it has no rows"


def _records(file: IO[bytes]) -> Iterator[Value]:
    while length := file.read(4):
        size = int.from_bytes(length, "big")
        if size > MAX_FINALITY_BYTES:
            raise PeerFault("this is not a file of proofs", code="too_large")
        yield decode(file.read(size), limit_bytes=MAX_FINALITY_BYTES, what="proofs of a register")


def _rows(records: Iterator[Value], header: Header, root: bytes, missing: dict[bytes, int]) -> Iterator[Row]:
    """Yield the proved rows. ``missing`` receives, by asset, the outstanding units that these rows do not cover."""
    before, decimals = b"", 0
    for record in records:
        listed = Fields((record,), what="proofs of a row", count=1).binaries("proofs", most=_MAX_PROOFS)
        shown = [proofs.verify(root, proof) for proof in listed]
        table, key, data = shown[0] if shown else (0, b"", None)
        if table != Table.HOLDINGS or data is None or key <= before:
            raise PeerFault("a holding has no proof, or appears twice", code="bad_proof")
        proved = _Proved({each[:2]: each[2] for each in shown})
        books, asset, account, held = Books(proved), key[:16], key[16:], Holding.decode(data)
        if asset not in missing and (row := books.asset(asset)):
            decimals, missing[asset] = row.decimals, circulating(books, asset)
        missing[asset] -= held.total
        party = books.row(Party, holder_of(books, account)) if (Table.OWNERS, account) in proved.rows else None
        yield (
            header.height, header.time_ms, asset_text(asset), account.hex(), None if party is None else party.name,
            *(decimal_text(units, decimals) for units in (held.free, held.locked, held.total)),
            header.network_id.hex(), SCHEMA_VERSION,
        )  # fmt: skip
        before = key
