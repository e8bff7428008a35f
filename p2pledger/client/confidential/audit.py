"""Checks a pool's total without any key: its unspent notes must commit to exactly its public units.

    sum of commitments = units G + offset H - seized

The node lists the notes, and then proves the pool's row and each note's under certified state roots. The first proof
fixes the height. A spent note never returns, so one that was made by then and is proved later existed at that height.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import Final

from p2pledger import core
from p2pledger.client.api.client import Client
from p2pledger.client.api.reading.queries import Queries
from p2pledger.client.api.reading.retired import INDEX_UNAVAILABLE_CODES, open_history
from p2pledger.client.confidential.notes import commitment_of
from p2pledger.client.confidential.past_blocks import PastBlocks
from p2pledger.engine.ledger.tables import Asset, Holding, Table, holding_key
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.market.conditions.pools import Pool
from p2pledger.market.features.confidential.rows import NoteRow
from p2pledger.market.features.confidential.verification import commit
from p2pledger.primitives.chain.blocks import Header
from p2pledger.primitives.codec import decode
from p2pledger.primitives.errors import P2PLedgerError
from p2pledger.primitives.market.confidential import pool_account
from p2pledger.primitives.responses.confidential import NoteLine, Notes, PoolLine, Pools

_MAX_ATTEMPTS: Final = 3
_NOTES_PER_REQUEST: Final = 61
"""The number of notes proved by one query.

A query holds 64 rows, of which the pool, its asset and its holding take three.
"""


@dataclass(frozen=True, slots=True)
class PoolAudit:
    """The audit of a confidential pool after the block of ``height``. ``units`` are in the asset's smallest unit."""

    asset: bytes
    decimals: int
    height: int
    units: int
    notes: int
    fault: str
    """Why the pool does not balance. Empty if it does."""
    is_proved: bool
    """Whether a quorum has certified all rows. If not, the result rests on the node's word: the pool kept changing,
    the engine has no certificates, or a closed network withholds the proofs."""

    @property
    def ok(self) -> bool:
        """Whether the pool is proved to balance."""
        return self.is_proved and not self.fault


async def pooled_assets(client: Client) -> list[bytes]:
    """Return the assets that have a pool. No proof shows that the node has left none out."""
    assets, after = list[bytes](), b""
    while True:
        page = (await client.view(Pools, "pools", after)).statement
        assets += [pool.asset for pool in page.pools]
        if page.next <= after:
            return assets
        after = page.next


async def audit_pool(client: Client, asset: bytes) -> PoolAudit:
    """Check that a pool's notes sum to its units. The result is ``ok`` only if certificates prove that.

    Raises RequestFailed ``unknown_pool``, or P2PLedgerError ``pool_busy``.
    """
    past = PastBlocks(client) if client.genesis.engine == "simplex" else None
    for _ in range(_MAX_ATTEMPTS):
        height, pool, commitments = await _list_all_notes(client, asset)
        fault = (
            _describe_imbalance(pool, commitments)
            if pool.asset == asset
            else "the node lists the pool of another asset"
        )
        listed = PoolAudit(asset, pool.decimals, height, pool.units, len(commitments), fault, is_proved=False)
        if fault or past is None:
            break
        try:
            if certified := await _verify_listing(past, listed, pool, commitments):
                return certified
        except RequestFailed as error:
            if error.code != "not_entitled":
                raise
            break
    return listed


_Listing = tuple[int, PoolLine, dict[bytes, bytes]]


async def _try_list_notes(queries: Queries, asset: bytes) -> _Listing | None:
    """Return a height, the pool, and its commitments by note. None if the pool changed between two pages."""
    first = await queries.view(Notes, "notes", asset, b"")
    page, pool, commitments = first.statement, first.statement.pool, dict[bytes, bytes]()
    while True:
        if _totals(page.pool) != _totals(pool):
            return None
        before = len(commitments)
        commitments |= {line.id: _commitment(line) for line in page.notes}
        if not page.next or not before < len(commitments) <= pool.notes:
            return first.height, pool, commitments
        page = (await queries.view(Notes, "notes", asset, page.next)).statement


async def _list_all_notes(client: Client, asset: bytes) -> _Listing:
    """List a pool's notes in one consistent state.

    A node serves only its newest state, so a large and busy pool needs an index.
    """
    for _ in range(_MAX_ATTEMPTS):
        if listing := await _try_list_notes(client, asset):
            return listing
    try:
        async with open_history(client, client.seen_height) as index:
            if listing := await _try_list_notes(index, asset):
                return listing
    except RequestFailed as error:
        if error.code not in INDEX_UNAVAILABLE_CODES:
            raise
    hint = "Try again, or ask a node with an index"
    raise P2PLedgerError("the pool changed while its notes were listed", hint=hint, code="pool_busy")


def _commitment(line: NoteLine) -> bytes:
    """Return the commitment of a note's ciphertexts, or empty bytes (an invalid point) if they are invalid."""
    is_valid = len(line.note.low) == len(line.note.high) == 96
    is_valid = is_valid and 0 not in core.ristretto_valid(line.note.low + line.note.high)
    return commitment_of(line.note) if is_valid else b""


def _totals(pool: Pool | PoolLine) -> tuple[int, int, bytes, bytes]:
    return pool.units, pool.notes, pool.offset, pool.seized


def _describe_imbalance(pool: PoolLine, commitments: dict[bytes, bytes]) -> str:
    if len(commitments) != pool.notes:
        return f"the pool counts {pool.notes} notes, but {len(commitments)} are listed"
    try:
        total = core.ristretto_sum(b"".join(commitments.values()) + pool.seized)
        if all(commitments.values()) and total == commit(pool.units, pool.offset):
            return ""
    except ValueError:
        pass
    return "the commitments of the notes do not sum to the pool's units"


async def _verify_listing(
    past: PastBlocks, listed: PoolAudit, pool: PoolLine, commitments: dict[bytes, bytes]
) -> PoolAudit | None:
    """Compare a list of notes with the certified rows. Return None if the pool has changed since it was listed."""
    asset, notes, height = listed.asset, list(commitments), None
    held = pool.money if pool.redemption and len(pool.money) == len(asset) else asset
    totals = (Table.NOTES, Pool.key(asset)), (Table.ASSETS, asset)
    places = *totals, (Table.HOLDINGS, holding_key(held, pool_account(asset)))
    for start in range(0, max(len(notes), 1), _NOTES_PER_REQUEST):
        part = notes[start : start + _NOTES_PER_REQUEST]
        state, found = await past.prove_rows([*places, *((Table.NOTES, NoteRow.key(asset, note)) for note in part)])
        row, terms, holding, *rows = found
        at = Header.of(decode(state.header, limit_bytes=len(state.header), what="header")).height - 1
        if row is None or terms is None:
            return None
        certified = Pool.decode(row)
        has_moved = _totals(certified) != _totals(pool)
        if height is None:
            backing, owed = (certified.money, certified.proceeds) if certified.redemption else (asset, certified.units)
            if has_moved or backing != held:
                return None
            height, listed = at, replace(listed, height=at, decimals=Asset.decode(terms).decimals)
            if (free := 0 if holding is None else Holding.decode(holding).free) < owed:
                return replace(listed, fault=f"the pool's account holds {free} of the {owed} that it owes")
        for note, data in zip(part, rows, strict=True):
            if at < height or (data is None and has_moved):
                return None
            proved = None if data is None else NoteRow.decode(data)
            if proved is None or proved.commitment != commitments[note] or proved.created_height > height:
                return replace(listed, fault=f"note {note.hex()[:8]} is not in the certified state as it is listed")
    return replace(listed, is_proved=True)
