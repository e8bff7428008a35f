"""Checks exported files by rebuilding an index from the table ``ledger``, and comparing its rows with theirs."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from contextlib import closing, contextmanager
from dataclasses import replace
from functools import partial
from itertools import tee, zip_longest
from pathlib import Path
from typing import Final

from p2pledger.engine.directory.config import INDEX_FOLDER, ServerConfig
from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.finality import TrustedGenesis, require_trusted
from p2pledger.engine.storage.final_blocks import FinalBlockReader
from p2pledger.engine.storage.store import Store
from p2pledger.market.features.settlement.rows import InstructionRow
from p2pledger.market.index.follower import Follower
from p2pledger.market.index.past import Past
from p2pledger.market.index.store import Index
from p2pledger.oversight.data import formats
from p2pledger.oversight.data.columns import SCHEMA_VERSION, Row
from p2pledger.oversight.data.export import Manifest, Part, parts_in
from p2pledger.oversight.data.source import Selection, Source
from p2pledger.oversight.data.tables import TABLES, DataTable
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.parameters import MAX_BLOCK_BATCHES
from p2pledger.primitives.chain.records import BatchRecord, BlockRecord, CertificateRecord, FinalRecord, Record
from p2pledger.primitives.chain.votes import Certificate
from p2pledger.primitives.errors import P2PLedgerError, PeerFault
from p2pledger.primitives.names import asset_id

_NO_KEY: Final = bytes(32)
_RECORDS_AT_ONCE: Final = 256
_CORRECTED: Final = (("reason", "CYCL", "OTHR"), ("reason", "FUTU", "OTHR"))
"""The values that earlier releases exported differently, as (column, old value, current value).

The check accepts such a difference but reports it, because a file cannot prove which release wrote it.
"""
_TRADES: Final = ("trades", "finished_trades")
"""In these tables earlier releases could leave out a venue that had not sent the trade. That is reported likewise."""


def ledger_parts(out: Path) -> list[Part]:
    """Return the files of the table ``ledger``, in the format whose files reach the greatest height."""
    found = (parts_in(out, TABLES["ledger"], form) for form in formats.FORMATS)
    return max(found, key=lambda parts: parts[-1].last if parts else -1)


def _records(parts: Iterable[Part]) -> Iterator[tuple[str, bytes]]:
    for part in parts:
        try:
            for _, _, kind, data, *_ in formats.read(part.path, TABLES["ledger"]):
                yield kind, bytes.fromhex(data)
        except (ValueError, TypeError) as error:
            raise PeerFault(f"{part.path} cannot be read", why=str(error), code="malformed") from None


@contextmanager
def stored(parts: Iterable[Part], scratch: Path, genesis_hash: TrustedGenesis) -> Iterator[tuple[Genesis, Store]]:
    """Load the blocks of an exported ``ledger`` table into a store in ``scratch``, and yield (genesis, store).

    Raises PeerFault unless they form a chain from a trusted genesis. Signatures and results are not checked here.
    """
    records = _records(parts)
    kind, data = next(records, ("", b""))
    if kind != "genesis":
        raise PeerFault("the 'ledger' table does not begin at height 0", code="broken_chain")
    try:
        genesis = Genesis.decode(data)
    except P2PLedgerError as error:
        raise PeerFault("the genesis of the export is invalid", why=str(error), code="bad_genesis") from None
    genesis = require_trusted(genesis, genesis_hash, "export")
    with Store.open(scratch, network_id=genesis.network_id, node_key=_NO_KEY, name="export", fresh=True) as store:
        _fill(store, genesis, records)
        yield genesis, store


def _fill(store: Store, genesis: Genesis, records: Iterable[tuple[str, bytes]]) -> None:
    last, batches, group = genesis.block, list[bytes](), list[Record]()
    for kind, data in records:
        broken = PeerFault(f"the 'ledger' table is broken after height {last.height}", code="broken_chain")
        if kind == "batch" and len(batches) < MAX_BLOCK_BATCHES:
            batches.append(data)
        elif kind == "block":
            block = Block.decode(data)
            if (block.height, block.header.parent, len(block.digests)) != (last.height + 1, last.id, len(batches)):
                raise broken
            group += [
                BatchRecord(digest, _NO_KEY, 0, batch) for digest, batch in zip(block.digests, batches, strict=True)
            ]
            group += [
                BlockRecord(block.id, block.height, block.header.view, last.id, data),
                FinalRecord(block.height, block.id),
            ]
            last, batches = block, []
        elif kind == "finalisation":
            stated = Certificate.decode(data)
            if (stated.block, stated.epoch, stated.view) != (last.id, last.header.epoch, last.header.view):
                raise broken
            group.append(CertificateRecord(int(stated.kind), stated.epoch, stated.view, stated.block, data))
        else:
            raise broken
        if len(group) >= _RECORDS_AT_ONCE:
            store.commit(group)
            group = []
    store.commit(group)


@contextmanager
def indexed(genesis: Genesis, scratch: Path) -> Iterator[Past]:
    """Build an index of the blocks that ``stored`` wrote, after they have been validated."""
    with (
        closing(FinalBlockReader(scratch, genesis.network_id, _NO_KEY)) as finals,
        closing(Index(scratch / INDEX_FOLDER, genesis.network_id)) as index,
    ):
        follower = Follower(ServerConfig(scratch, "export"), genesis, finals, index)
        while follower.behind:
            follower.advance()
        yield Past(genesis, _NO_KEY, finals, index)


def check_part(past: Past, proved_height: int, table: DataTable, part: Part) -> str:
    """Compare an exported file with the rebuilt index, and return a description of what that proves.

    Raises PeerFault for a missing, extra or different row.
    """
    manifest = Manifest.read(part.folder)
    if manifest.schema_version != SCHEMA_VERSION:
        raise PeerFault(f"it has schema version {manifest.schema_version}", code="unknown_version")
    if manifest.reader:
        raise PeerFault("it was limited to what one member could read at the time", code="no_proof")
    if part.last > proved_height:
        raise PeerFault(f"the 'ledger' table proves blocks only up to height {proved_height}", code="no_proof")
    asset = asset_id(manifest.asset) if manifest.asset else part.asset
    selection = Selection(part.first, part.last, asset, bytes.fromhex(manifest.party))
    source = Source(past, replace(selection, has_customers=manifest.has_customers))
    outdated = _compare_any_release(part.path, table, source)
    filters = " and ".join(filter(None, (manifest.asset, manifest.party)))
    proved = f"all rows about {filters}" if filters else "all rows"
    if not manifest.has_customers and any(source.customers_accounts(part.last)):
        proved += ", without its customers' sub-accounts"
    column = "venue" if table.name in _TRADES else "reason"
    return f"{proved}, except for an earlier release's {column}: {outdated}" if outdated else proved


def _compare_any_release(path: Path, table: DataTable, source: Source) -> str:
    try:
        return compare(path, table, table.rows(source), partial(_may_lack_venue, table, source))
    except PeerFault as fault:
        if table.read_earlier is None:
            raise
        try:
            outdated = compare(path, table, replace(table, read=table.read_earlier).rows(source))
        except PeerFault:
            raise fault from None
        return "; ".join(filter(None, ("a later change of a follower's reason is missing", outdated)))


def _may_lack_venue(table: DataTable, source: Source, row: Row) -> bool:
    """Return whether an earlier release could export this row without its venue.

    It always named the venue of an order book, and one that had sent the instruction.
    """
    if table.name not in _TRADES:
        return False
    height, _, identifier, _, way, *_ = row
    if way != "instruction":
        return False
    trade = Books(source.index.at(height)).row(InstructionRow, bytes.fromhex(identifier))
    return trade is not None and trade.place_of_trade != trade.by


def compare(
    path: Path, table: DataTable, rows: Iterable[Row], may_lack_venue: Callable[[Row], bool] = lambda row: False
) -> str:
    """Compare a file with the expected rows, and raise PeerFault at the first wrong one.

    Return a description of any tolerated differences from earlier releases (``_CORRECTED``); otherwise an empty string.
    """
    first, count = "", 0
    rows, to_convert = tee(rows)
    triples = zip_longest(formats.read(path, table), formats.as_read(path.suffix[1:], table, to_convert), rows)
    try:
        for number, (found, right, row) in enumerate(triples, 1):
            if found is None or right is None or row is None:
                raise PeerFault(f"row {number} is {'missing' if found is None else 'one too many'}", code="wrong_row")
            for column, stated, value in zip(table.columns, found, right, strict=True) if found != right else ():
                if stated == value:
                    continue
                difference = f"in row {number}, {column.name} should be {value}"
                lacks_venue = column.name == "venue" and stated in (None, "") and may_lack_venue(row)
                if not lacks_venue and (column.name, stated, value) not in _CORRECTED:
                    raise PeerFault(difference, code="wrong_row")
                first, count = first or difference, count + 1
    except ValueError as error:
        raise PeerFault("it cannot be read", why=str(error), code="malformed") from None
    return f"{first} (rows like it: {count - 1})" if count > 1 else first
