"""The keeper's register: every note that its pools ever had, with its owner and the times of its making and spending.

The register follows the final blocks and opens the keeper's box of each note, so it can be rebuilt from the keeper's
key. Blocks may be pruned, and a posted draft may spend a note unseen. The number of unspent notes is therefore compared
with the ledger's, and a difference is repaired from the list of notes. Such a repair leaves a *gap*: a period for which
the register cannot say who held what.

A successor cannot read the notes of its predecessor. The register learns such a note when it is withdrawn or seized,
and until then knows only the sum of all of them. A register that is rebuilt with the predecessor's keys reads them all.

Only lodged tickets and undecided attempts are not on the ledger. Wallets lodge new tickets at their next contact.
"""

from __future__ import annotations

import logging
import sqlite3
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, aclosing, contextmanager
from hashlib import sha256
from math import inf
from pathlib import Path
from typing import Final

from p2pledger.client.api.client import Client
from p2pledger.client.confidential.keys import ViewingKey
from p2pledger.client.confidential.messages import REFERENCE_BYTES
from p2pledger.client.confidential.notes import NoteContents, read_as_viewer
from p2pledger.client.confidential.reading import all_pools, note_pages
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.engine.storage.lock import DirectoryLock
from p2pledger.engine.storage.service_stores import StoreSchema, open_service_store
from p2pledger.primitives.chain.transactions import SignedTransaction, Transaction, Transfer
from p2pledger.primitives.errors import BadConfiguration, P2PLedgerError
from p2pledger.primitives.market.confidential import (
    CONFIDENTIAL_OPERATIONS,
    FreezeNotes,
    LegOperation,
    NewNote,
    PayPoolIncome,
    RedeemNotes,
    ReleaseNotes,
    SeizeNote,
    WithdrawNote,
    note_id,
    pool_account,
    pool_income_id,
)
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.responses.confidential import PoolLine

_LOG: Final = logging.getLogger("p2pledger.keeper")
FILE: Final = "keeper.sqlite"
_FORMAT: Final = 2
_REFRESH_MS: Final = 30_000
"""The age at which a pool's frozen notes are listed again, since freezes expire and a posted draft may lift one."""
_PAUSE_MS: Final = 2_000
"""The minimum time before a pool's notes are listed again because of a refused transaction."""
_TABLES: Final = """
CREATE TABLE IF NOT EXISTS progress (owner BLOB, height INTEGER, time_ms INTEGER);
CREATE TABLE IF NOT EXISTS notes (
    id BLOB PRIMARY KEY, asset BLOB, account BLOB, reference BLOB, ticket BLOB, amount BLOB, contents BLOB,
    made_by BLOB, height INTEGER, made_ms INTEGER, spent_ms INTEGER, is_frozen INTEGER DEFAULT 0, redeemed_in BLOB);
CREATE INDEX IF NOT EXISTS unspent ON notes (asset, account, amount) WHERE spent_ms IS NULL;
CREATE INDEX IF NOT EXISTS by_reference ON notes (account, reference);
CREATE INDEX IF NOT EXISTS by_ticket ON notes (ticket);
CREATE TABLE IF NOT EXISTS marker_secrets (asset BLOB, secret BLOB, PRIMARY KEY (asset, secret));
CREATE TABLE IF NOT EXISTS gaps (asset BLOB, from_ms INTEGER, to_ms INTEGER);
CREATE TABLE IF NOT EXISTS collections (
    id BLOB PRIMARY KEY, asset BLOB, money BLOB, amount BLOB, record_ms INTEGER, in_notes INTEGER, height INTEGER);
CREATE TABLE IF NOT EXISTS segregated (collection BLOB PRIMARY KEY, collector BLOB, unread INTEGER);
CREATE TABLE IF NOT EXISTS own_salts (salt BLOB PRIMARY KEY);
CREATE TABLE IF NOT EXISTS money_tickets (digest BLOB PRIMARY KEY, money BLOB);
CREATE TABLE IF NOT EXISTS tickets (
    digest BLOB PRIMARY KEY, account BLOB, version INTEGER, data BLOB, taken_by BLOB);
CREATE INDEX IF NOT EXISTS by_account ON tickets (account);
CREATE TABLE IF NOT EXISTS attempts (
    id BLOB, asset BLOB, account BLOB, reference BLOB, ticket BLOB, amount BLOB, inputs BLOB, expires_ms INTEGER);
CREATE TABLE IF NOT EXISTS outbox (id BLOB PRIMARY KEY, signed BLOB);
"""
_SCHEMA: Final = StoreSchema(_FORMAT, _TABLES)
IN_NOTES: Final = b"p2pl.inn"
IN_PUBLIC: Final = b"p2pl.inp"
"""The salt prefixes of a transaction that collects income. The second is only found in stored blocks.

The rest of the salt is the number of entitled notes that the keeper cannot read (2 bytes), and the record time (6
bytes).
"""
PASSED_ON: Final = b"p2pl:"
"""The salt prefix of the service's payments from a pool's collected income. A payment without it was made by hand."""


def paid_by_hand(collection: bytes, account: bytes) -> bytes:
    """Return the ``own_salts`` entry that marks a manual payment to an account during an open collection of income."""
    return sha256(collection + account).digest()


def stored(amount: int) -> bytes:
    """Encode an amount as 8 bytes for the tables, since SQLite's integers have only 63 bits."""
    return amount.to_bytes(8, "big")


@contextmanager
def open_store(directory: Path, owner: bytes) -> Iterator[sqlite3.Connection]:
    """Open and lock the store of one keeper on one network. A commit is durable when it returns."""
    with ExitStack() as resources:
        try:
            directory.mkdir(mode=0o700, parents=True, exist_ok=True)
            resources.callback(DirectoryLock(directory, "a keeper's service").release)
            too_new = BadConfiguration("the keeper's store was written by a newer version", where=str(directory))
            db = open_service_store(directory / FILE, _SCHEMA, lambda _: too_new)
            resources.callback(db.close)
            db.isolation_level = "DEFERRED"  # The writes in a block ``with db`` form one transaction.
            with db:
                db.execute("INSERT INTO progress SELECT ?, 0, 0 WHERE NOT EXISTS (SELECT 1 FROM progress)", [owner])
            if db.execute("SELECT owner FROM progress").fetchone()[0] != owner:
                what = "the store belongs to another keeper or network"
                raise BadConfiguration(what, where=str(directory), hint="Choose another with --store")
        except (OSError, sqlite3.Error) as error:
            hint = "If it is damaged, move it away, and keep it until a new one is rebuilt from the ledger"
            what = "the keeper's store cannot be used"
            raise BadConfiguration(what, where=str(directory), why=str(error), hint=hint) from None
        yield db


class Register:
    """The notes of the pools that ``account`` keeps, as of ``height``. One task at a time may ``follow``."""

    def __init__(self, db: sqlite3.Connection, client: Client, account: bytes, seeds: Sequence[bytes]) -> None:
        self.db, self._client, self._account, self.seeds = db, client, account, seeds
        self.height: int
        self.time_ms: int
        self.height, self.time_ms = db.execute("SELECT height, time_ms FROM progress").fetchone()
        self.all_pools: dict[bytes, PoolLine] = {}
        self.pools: dict[bytes, PoolLine] = {}
        self._pools_height = -1
        self._viewing_keys: dict[tuple[bytes, bytes], ViewingKey | None] = {}
        self._listed_ms: dict[bytes, int] = {}
        """When each pool's notes were last listed. A pool that is missing here is listed next."""
        self._pause_ms: dict[bytes, int] = {}
        """For each pool whose freezes may have changed, the minimum time between its last listing and the next."""

    def add_seed(self, seed: bytes) -> None:
        self.seeds = [*self.seeds, seed]
        self._viewing_keys.clear()

    def viewing_key(self, asset: bytes, public: bytes) -> ViewingKey | None:
        """Return the keeper's viewing key for one of a pool's present or former public keys, or None if it lacks it."""
        if (asset, public) not in self._viewing_keys:
            version = self.pools[asset].keys.version
            found = (ViewingKey.find(seed, asset, version, public) for seed in self.seeds)
            self._viewing_keys[asset, public] = next(filter(None, found), None)
        return self._viewing_keys[asset, public]

    def unspent(self, asset: bytes, account: bytes | None = None) -> list[tuple[bytes, NoteContents, bool]]:
        """Return identifier, contents and frozen state of the readable notes: an account's, or all."""
        query = "SELECT id, contents, is_frozen FROM notes WHERE spent_ms IS NULL AND asset = ? AND account"
        rows = self.db.execute(f"{query} {'=' if account else 'IS NOT'} ? ORDER BY amount", [asset, account])
        return [(note, NoteContents.decode(contents), bool(is_frozen)) for note, contents, is_frozen in rows]

    def hidden_units(self, asset: bytes) -> int:
        """Return the sum of the unspent notes that the keeper cannot read. If it is 0, record that each is empty."""
        unspent = "asset = ? AND spent_ms IS NULL AND amount"
        if not self.db.execute(f"SELECT 1 FROM notes WHERE {unspent} IS NULL", [asset]).fetchone():
            return 0
        if self.height != self._pools_height or asset not in self.pools:
            raise P2PLedgerError("the keeper's register is still catching up with the ledger", code="node_behind")
        amounts = self.db.execute(f"SELECT amount FROM notes WHERE {unspent} IS NOT NULL", [asset])
        hidden = self.pools[asset].units - sum(int.from_bytes(amount, "big") for (amount,) in amounts)
        if hidden < 0:
            raise P2PLedgerError(
                "the keeper's register shows more units than the pool holds on the ledger", code="node_behind"
            )
        if not hidden:
            with self.db:
                self.db.execute(f"UPDATE notes SET amount = ? WHERE {unspent} IS NULL", [stored(0), asset])
        return hidden

    async def follow(self, now_ms: int) -> None:
        """Catch up with the node's final state."""
        checked_ms = self.time_ms
        height, listed = await all_pools(self._client)
        if height < self.height:  # Acting on its state would repeat the payments of the later blocks.
            what = f"node {self._client.node.name} is at height {height}, but the keeper's store is at {self.height}"
            hint = "Wait until the node has caught up. If the ledger was reset to a snapshot, delete the store"
            raise P2PLedgerError(what, hint=hint, code="node_behind")
        pools = {asset: pool for asset, pool in listed.items() if pool.keeper == self._account}
        self.all_pools, self.pools, is_behind = listed, pools, height != self.height
        self._pools_height = -1
        await self._read_blocks(height)
        for asset, pool in pools.items():
            is_listed = 0 <= now_ms - self._listed_ms.get(asset, -inf) < self._pause_ms.get(asset, inf)
            query = "SELECT count(*) FROM notes WHERE asset = ? AND spent_ms IS NULL"
            if not is_listed or (is_behind and self.db.execute(query, [asset]).fetchone()[0] != pool.notes):
                await self._compare(asset, checked_ms)
                self._listed_ms[asset] = now_ms
        self._pools_height = height

    def _save(self, height: int, time_ms: int) -> None:
        self.height, self.time_ms = height, time_ms
        self.db.execute("UPDATE progress SET height = ?, time_ms = ?", [height, time_ms])

    async def _read_blocks(self, last: int) -> None:
        while self.pools and self.height < last:
            height, lines, first = self.height + 1, [], 0
            named = [self._account, *self.pools, *self._moneys()]
            try:
                while True:
                    page = await self._client.transactions(height, first=first)
                    lines += [line for line in page.lines if any(each in line.signed for each in named)]
                    if not (first := page.next):
                        break
            except RequestFailed as error:
                if error.code not in ("pruned", "unknown_batch"):
                    raise
                kept = max(height + 1, (await self._client.storage()).first_height)
                resumed_ms = (await self._client.transactions(min(kept, last))).time_ms
                with self.db:
                    gaps = [(asset, self.time_ms, resumed_ms) for asset in self.pools]
                    self.db.executemany("INSERT INTO gaps VALUES (?, ?, ?)", gaps)
                    self._assume_sent()
                    self._save(kept - 1, resumed_ms)
                _LOG.warning("blocks %d to %d are pruned: check by hand any income that they moved", height, kept - 1)
                continue
            if not lines and height < last:
                self.height, self.time_ms = height, page.time_ms
                continue
            with self.db:
                for line in lines:
                    transaction = SignedTransaction.decode(line.signed, limit_bytes=len(line.signed)).transaction
                    self._apply(transaction, line.code, height, page.time_ms)
                self.db.execute("DELETE FROM attempts WHERE expires_ms < ?", [page.time_ms])
                self._save(height, page.time_ms)
        if not self.pools and self.height < last:
            with self.db:
                self._save(last, self.time_ms)

    def _moneys(self) -> list[bytes]:
        """Return the money assets in which income is being distributed."""
        return [money for (money,) in self.db.execute("SELECT DISTINCT money FROM collections")]

    def _assume_sent(self) -> None:
        """Assume that public payments were sent if their outcome may be in a pruned block, so that none is repeated."""
        for (signed,) in self.db.execute("SELECT signed FROM outbox").fetchall():
            transaction = SignedTransaction.decode(signed, limit_bytes=len(signed)).transaction
            if isinstance(transaction.operations[0], Transfer | PayPoolIncome):
                self.db.execute("INSERT OR IGNORE INTO own_salts VALUES (?)", [transaction.salt])
                _LOG.warning("check at an archive whether transaction %s moved its income", transaction.id.hex())

    def _doubt(self, asset: bytes, until_ms: int) -> None:
        """Record a gap in the register, because a note turned up that it never saw.

        The gap starts with the earliest known gap, in which the note must have been made, or else at time 0.
        """
        query = "SELECT coalesce(min(from_ms), 0), coalesce(max(to_ms), 0) FROM gaps WHERE asset = ?"
        from_ms, to_ms = self.db.execute(query, [asset]).fetchone()
        if until_ms > to_ms:
            self.db.execute("INSERT INTO gaps VALUES (?, ?, ?)", [asset, from_ms, until_ms])

    def _apply(self, transaction: Transaction, code: int, height: int, time_ms: int) -> None:
        identifier, number, is_own = transaction.id, 0, transaction.fee_payer == self._account
        is_public = not any(isinstance(each, CONFIDENTIAL_OPERATIONS) for each in transaction.operations)
        if is_own and is_public and code == Reason.OK:  # Anybody can name the keeper in an unauthorised one.
            self.db.execute("INSERT OR IGNORE INTO own_salts VALUES (?)", [transaction.salt])
        for operation in transaction.operations:
            first, number = number, number + 2 * isinstance(operation, LegOperation)
            if isinstance(operation, LegOperation) and not code and operation.asset in self._moneys():
                made_for = [(note.ticket, operation.asset) for note in operation.leg.outputs]
                self.db.executemany("INSERT OR IGNORE INTO money_tickets VALUES (?, ?)", made_for)
            if not isinstance(operation, CONFIDENTIAL_OPERATIONS) or operation.asset not in self.pools:
                continue
            asset = operation.asset
            if code == Reason.ORDER_STOPS:
                self._pause_ms.setdefault(asset, _PAUSE_MS)
            if code:
                continue
            if isinstance(operation, FreezeNotes | ReleaseNotes):
                self._pause_ms[asset] = 0
            elif isinstance(operation, LegOperation):
                self._spend(asset, [spent.note for spent in operation.leg.inputs], time_ms)
                for at, note in enumerate(operation.leg.outputs, first):
                    made = identifier, height, time_ms
                    self._add(asset, note_id(identifier, at), note, operation.leg.keeper_key, *made)
            elif isinstance(operation, WithdrawNote | SeizeNote):
                self._spend(asset, [operation.note], time_ms)
                opened = operation.account or None, stored(operation.amount), operation.note
                self.db.execute("UPDATE notes SET account = ?, amount = ? WHERE id = ? AND contents IS NULL", opened)
            elif isinstance(operation, RedeemNotes):
                self._spend(asset, operation.notes, time_ms)
                self.db.executemany("UPDATE notes SET redeemed_in = x'' WHERE id = ?", [[n] for n in operation.notes])
            elif isinstance(operation, PayPoolIncome):
                self._pass_on(identifier, transaction.salt, operation, height)

    def _pass_on(self, identifier: bytes, salt: bytes, operation: PayPoolIncome, height: int) -> None:
        """Record a collection of a pool's income, or a payment from it.

        A previous keeper's collections count too, unless they went into that keeper's own account.
        """
        asset, money = operation.asset, operation.money
        is_segregated = operation.target == pool_account(asset)
        self.db.execute("INSERT OR IGNORE INTO own_salts VALUES (?)", [salt])
        if salt[:8] in (IN_NOTES, IN_PUBLIC) and (is_segregated or operation.target == self._account):
            record_ms, in_notes = int.from_bytes(salt[10:], "big"), salt[:8] == IN_NOTES
            row = identifier, asset, money, stored(operation.amount), record_ms, in_notes, height
            self.db.execute("INSERT OR IGNORE INTO collections VALUES (?, ?, ?, ?, ?, ?, ?)", row)
            if is_segregated:
                terms = identifier, operation.by, int.from_bytes(salt[8:10], "big")
                self.db.execute("INSERT OR IGNORE INTO segregated VALUES (?, ?, ?)", terms)
        elif operation.action == pool_income_id(money) and not salt.startswith(PASSED_ON):
            # Collections of rules version 5 are in the keeper's account, so this payment is no part of them.
            query = "SELECT id FROM collections JOIN segregated ON id = collection WHERE asset = ? AND money = ?"
            open_ones = self.db.execute(query, [asset, money])
            marks = [[paid_by_hand(collection, operation.target)] for (collection,) in open_ones]
            self.db.executemany("INSERT OR IGNORE INTO own_salts VALUES (?)", marks)
        if operation.action == self.pools[asset].redemption:  # Also if it is paid by hand.
            query = "UPDATE notes SET redeemed_in = ? WHERE asset = ? AND redeemed_in = x''"
            self.db.execute(query, [identifier, asset])

    def _spend(self, asset: bytes, notes: Sequence[bytes], time_ms: int) -> None:
        for note in notes:
            if not self.db.execute("UPDATE notes SET spent_ms = ? WHERE id = ?", [time_ms, note]).rowcount:
                self._doubt(asset, time_ms)
            self.db.execute("DELETE FROM attempts WHERE instr(inputs, ?)", [note])

    def _add(
        self, asset: bytes, identifier: bytes, note: NewNote, public: bytes, made_by: bytes, height: int, made_ms: int
    ) -> None:
        key = self.viewing_key(asset, public)
        contents = None if key is None else read_as_viewer(note, key)
        secret: tuple[bytes | None, ...] = (None,) * 4
        if key is not None and contents is not None:
            # A repeat must be recognised even after this key is deleted.
            self.db.execute("INSERT OR IGNORE INTO marker_secrets VALUES (?, ?)", [asset, key.marker_secret])
            ticket = contents.ticket
            secret = ticket.account, ticket.salt[:REFERENCE_BYTES], stored(contents.amount), contents.encode()
        self.db.execute(
            "INSERT OR IGNORE INTO notes (id, asset, ticket, made_by, height, made_ms, account, reference, amount,"
            " contents) VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?)",
            [identifier, asset, note.ticket, made_by, height, made_ms, *secret],
        )
        self.db.execute("DELETE FROM tickets WHERE digest = ?", [note.ticket])

    async def _compare(self, asset: bytes, checked_ms: int) -> None:
        """Add the notes and freezes that the blocks did not show, and remove those that are gone."""
        before, last, seen = self.height, self.height, set[bytes]()
        self._listed_ms.pop(asset, None)
        self._pause_ms.pop(asset, None)
        async with aclosing(note_pages(self._client, asset)) as pages:
            async for page in pages:
                await self._read_blocks(last := max(last, page.height))
                with self.db:
                    for line in page.statement.notes:
                        seen.add(line.id)
                        if line.frozen_by:
                            self._pause_ms.setdefault(asset, _REFRESH_MS)
                        row = self.db.execute("SELECT is_frozen FROM notes WHERE id = ?", [line.id]).fetchone()
                        if row is None:
                            made = bytes(32), line.created_height, line.created_ms
                            self._add(asset, line.id, line.note, line.keys.keeper_key, *made)
                            # Its inputs are unknown too. So are the withdrawals before a successor took over.
                            is_own = self.viewing_key(asset, line.keys.keeper_key) is not None
                            self._doubt(asset, line.created_ms if is_own else self.time_ms)
                        if row != (bool(line.frozen_by),):
                            self.db.execute(
                                "UPDATE notes SET is_frozen = ? WHERE id = ?", [bool(line.frozen_by), line.id]
                            )
        query = "SELECT id, amount FROM notes WHERE asset = ? AND spent_ms IS NULL AND height <= ?"
        if gone := {note: amount for note, amount in self.db.execute(query, [asset, before]) if note not in seen}:
            with self.db:
                self._spend(asset, list(gone), self.time_ms)
                if set(gone.values()) != {stored(0)}:  # A closing pool deletes its empty notes.
                    self.db.execute("INSERT INTO gaps VALUES (?, ?, ?)", [asset, checked_ms, self.time_ms])
