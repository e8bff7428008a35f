"""A light client, which stores only the validator-set changes and the newest header that it has seen.

    light = LightClient(genesis, "light.state")
    header = await light.sync(client)
    holding = await light.holding(client, account, asset)

    file = body || first 8 bytes of SHA-256(body)
    body = [1, genesis hash, epoch, [[first epoch, bytes(row of VALIDATORS)], ...], header]
           or [2, the same four, id of the ``trusted_block`` that was verified]

A node can withhold newer blocks, so look at a header's time. It cannot roll back a height that this client has seen.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager, suppress
from hashlib import sha256
from pathlib import Path
from typing import Final

import trio

from p2pledger.client.api.client import Client
from p2pledger.client.api.code.application_results import ProvedValue
from p2pledger.engine.directory.applications import require_application
from p2pledger.engine.directory.trusted_header import parse_trusted_block
from p2pledger.engine.ledger.finality import Finality, decode_header
from p2pledger.engine.ledger.tables import Table, ValidatorsRow, validators_key
from p2pledger.engine.ledger.trade_records import (
    STORED_TRADE_TABLES,
    TRADE_TABLES,
    is_loose,
    places_in_record,
    read_through,
    stored_table,
)
from p2pledger.engine.ledger.validator_chain import ValidatorChain
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.engine.rpc.fetch import RESPONSE_TIMEOUT_S, await_with_timeout, fetch_finality, fetch_validator_proofs
from p2pledger.engine.rpc.read_ahead import ReadAhead
from p2pledger.engine.rpc.staleness import allow_stale
from p2pledger.engine.storage.files import write_durably
from p2pledger.market.conditions.lookalikes import Lookalike, NameKind
from p2pledger.market.features.applications.rows import StoreRow
from p2pledger.market.features.applications.stored import entry_of, row_key_of
from p2pledger.market.proofs.holding_proof import ProvedHolding, holding_under, proved_owner, proved_row, rows_to_prove
from p2pledger.primitives.applications.keys import Key, encode_key
from p2pledger.primitives.applications.values import decode_value
from p2pledger.primitives.chain.blocks import Block, Header
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import Fields, decode, encode
from p2pledger.primitives.errors import BadConfiguration, InvalidInput, PeerFault, require_type
from p2pledger.primitives.market.lookalikes import name_keys
from p2pledger.primitives.names import genesis_account_id
from p2pledger.primitives.notation.values import Names
from p2pledger.primitives.responses.queries import ProofsAnswer

_MAX_RECORD_QUERIES: Final = 4
_FORMAT_VERSION: Final = 1
_PINNED_FORMAT_VERSION: Final = 2
_MAX_FILE_BYTES: Final = 16 * 1_048_576
_MAX_ATTEMPTS: Final = 40
_PAUSE_S: Final = 0.05
_ROWS_PER_QUERY: Final = 16
"""The most rows that nodes of every release prove at once."""


class LightClient:
    """Verifies a node's headers and proofs from the genesis, without executing blocks. It needs a simplex network.

    Each method queries the node of ``client``. ``path`` is a file that keeps the verified state between runs. PeerFault
    means that the node has lied, and P2PLedgerError ``node_behind`` that it is behind a height verified earlier. Other
    engines raise InvalidInput ``wrong_engine``.

    ``trusted_block`` pins a recent block from a source that you trust, as "HEIGHT:HASH". Validators that had retired by
    then cannot mislead the client. A connection by an institution's directory also pins the block of its invitation.
    """

    def __init__(self, genesis: Genesis, path: str | Path | None = None, *, trusted_block: str = "") -> None:
        require_type("genesis", genesis, Genesis, "For a genesis.bin, use Genesis.decode(path.read_bytes())")
        self.validators = ValidatorChain(genesis)
        self._pin = None if trusted_block == "" else parse_trusted_block(trusted_block)
        self._verified_pin = b""
        """The id of the last ``trusted_block`` that was found. It is stored, since nodes may prune that block."""
        self._has_applied_pins = False
        self._times_restored = 0
        self._path = None if path is None else Path(path)
        self._request_lock = trio.Lock()
        if self._path is not None:
            self._load(self._path)
        self._saved = self.newest, self._verified_pin

    @property
    def newest(self) -> Header:
        """The highest header that was verified or pinned."""
        return self.validators.newest

    @newest.setter
    def newest(self, header: Header) -> None:
        self.validators.newest = header

    async def sync(self, client: Client) -> Header:
        """Return the newest header that the node can prove final."""
        async with self._verifying(client):
            final = await await_with_timeout(client.final_height())
            self.validators.require_current(final)
            reader = ReadAhead(client, RESPONSE_TIMEOUT_S)
            for height in range(final, max(0, final - _MAX_ATTEMPTS), -1):
                if (await reader.block(height)).finalisation:
                    await fetch_finality(client, self.validators, height)
                    break
            else:
                if final:
                    raise RequestFailed(
                        "the node has no finality certificate for its newest blocks yet", code="not_ready"
                    )
            return self.newest

    async def header(self, client: Client, height: int) -> Finality:
        """Return the header at a height and its finality signers. Raises RequestFailed ``pruned`` or
        ``unknown_height``.

        If the validators have since changed, all later headers up to the last change are fetched too.
        """
        if height < 1:
            raise InvalidInput(f"height {height} has no certificate: the first block has height 1", code="usage")
        async with self._verifying(client):
            return await fetch_finality(client, self.validators, height)

    async def row(self, client: Client, table: int, key: bytes) -> tuple[int, bytes | None]:
        """Return the height of the newest certified state and a row of it. The row is None if it is proved absent."""
        try:
            finality, [proof] = await self._fetch_verified_rows(client, [(table, key)])
        except RequestFailed as error:
            if error.code != "in_record" or table not in TRADE_TABLES:
                raise
            return await self._fetch_trade_row(client, table, key)
        row = proved_row(finality.header.parent_state_root, proof, (table, key))
        may_be_packed = table in TRADE_TABLES and Gate.TRADE_RECORDS.applies(finality.header.protocol_version)
        if may_be_packed and (row is None or not is_loose(table, key, row)):
            return await self._fetch_trade_row(client, table, key)  # Only its pointer shows that no record has it.
        return finality.header.height - 1, row

    async def _fetch_trade_row(self, client: Client, table: int, key: bytes) -> tuple[int, bytes | None]:
        """Prove a row through its instruction's pointer and record. A pointer may change between two queries."""
        places = [(stored_table(Table.INSTRUCTIONS), key[:32]), (stored_table(table), key)]
        for _ in range(_MAX_RECORD_QUERIES):
            finality, proofs = await self._fetch_verified_rows(client, places)
            stored = [(STORED_TRADE_TABLES[number], name) for number, name in places]
            root = finality.header.parent_state_root
            rows = {place: proved_row(root, proof, place) for place, proof in zip(stored, proofs, strict=True)}
            with suppress(KeyError):
                return finality.header.height - 1, read_through(lambda *place, rows=rows: rows[place], table, key)
            places = [*places_in_record(key[:32], rows[stored[0]]), (stored_table(table), key)]
        raise PeerFault("the node does not prove the record that holds this row", code="wrong_row")

    async def account(self, client: Client, name: str) -> bytes:
        """Return the account of a name: a founder's from the genesis, and a later party's with a proof.

        64 hexadecimal digits are an account, unless they are quoted. An unknown name gives the account that a member
        of that name would have.
        """
        founders = Names({member.name: member.account for member in self.validators.genesis.members})
        if account := founders.find_account(name):
            return account
        places = [(Table.LOOKALIKES, key) for key in name_keys(NameKind.PARTY, name)]
        finality, proofs = await self._fetch_verified_rows(client, places)
        root = finality.header.parent_state_root
        found = (proved_row(root, proof, place) for proof, place in zip(proofs, places, strict=True))
        rows = [Lookalike.decode(data) for data in found if data is not None]
        return Names({row.text: row.owner for row in rows}).find_account(name) or genesis_account_id(name)

    async def holding(self, client: Client, account: bytes, asset: bytes) -> ProvedHolding:
        """Return an account's holding in the newest certified state. Raises InvalidInput ``unknown_holding``."""
        finality, proofs = await self._fetch_verified_rows(client, rows_to_prove(account, account, asset))
        if (owner := proved_owner(finality.header.parent_state_root, account, proofs)) != account:
            finality, proofs = await self._fetch_verified_rows(client, rows_to_prove(account, owner, asset))
        try:
            return holding_under(finality, account, asset, proofs)
        except PeerFault as fault:
            if fault.code != "unknown_holding":
                raise
            raise InvalidInput(fault.what, code=fault.code) from None  # The node has proved just that.

    async def application_value(self, client: Client, key: Key, *, min_height: int = 0) -> ProvedValue:
        """Return the value under a key of the application's store, or None as the value if the key is proved absent.

        It waits for a certified state that has this client's own calls, and the block of ``min_height``.
        """
        require_application(self.validators.genesis)
        try:
            row_key = row_key_of(encode_key(key))
        except (TypeError, ValueError) as error:
            raise InvalidInput("this is not a key of the store", why=str(error), code="usage") from None
        self.follow_restores(client)
        wanted, until_s = max(min_height, client.settled_height), trio.current_time() + RESPONSE_TIMEOUT_S
        while True:
            height, row = await self.row(client, StoreRow.table, row_key)
            if height >= wanted:
                _, value = entry_of(row_key, None if row is None else StoreRow.decode(row))
                return ProvedValue(decode_value(value) if value else None, height)
            if trio.current_time() > until_s:
                raise RequestFailed(f"no block certifies the state after height {wanted} yet", code="not_ready")
            await trio.sleep(_PAUSE_S)

    async def accept_headers(self, client: Client, headers: Sequence[bytes], certificate: bytes) -> Header:
        """Verify a node's newest header, the first of these. It queries and saves only when a new epoch has begun."""
        epoch = decode_header(headers[-1]).epoch
        is_saved = self._path is None or max(epoch, self.newest.epoch) <= self._saved[0].epoch
        if self._has_applied_pins and is_saved and max(epoch, self.newest.epoch) <= self.validators.epoch:
            return self.validators.accept(headers, certificate).header
        async with self._verifying(client):
            await fetch_validator_proofs(client, self.validators, epoch)
            return self.validators.accept(headers, certificate).header

    def follow_restores(self, client: Client) -> None:
        """Start again from the genesis if this program has restored the client's cluster. No node can cause that."""
        if self._times_restored != client.times_restored:
            self._times_restored = client.times_restored
            self.validators = ValidatorChain(self.validators.genesis)
            self._verified_pin, self._has_applied_pins = b"", False

    def stop_saving(self) -> None:
        """Leave the state file to another process."""
        self._path = None

    async def _fetch_verified_rows(
        self, client: Client, rows: Sequence[tuple[int, bytes]]
    ) -> tuple[Finality, tuple[bytes, ...]]:
        async with self._verifying(client):
            return await _fetch_row_proofs(client, self.validators, rows)

    @asynccontextmanager
    async def _verifying(self, client: Client) -> AsyncIterator[None]:
        """Run one request at a time. Apply the pinned blocks before it, and store what it has verified."""
        async with self._request_lock:
            if client.trusted_header is not None:
                self.validators.pin(client.trusted_header)
            if self._pin is not None and self._pin[1] != self._verified_pin:
                height = self._pin[0]
                header = Block.decode((await await_with_timeout(client.block(height))).block).header
                if (header.height, header.id) != self._pin:
                    what = f"the node's block {height} is not the trusted block"
                    raise PeerFault(what, why=f"its hash is {header.id.hex()}", code="untrusted_chain")
                self.validators.pin(header)
                self._verified_pin = header.id
            if self.validators.epoch < self.newest.epoch:
                await self._reach_pinned_epoch(client)
            self._has_applied_pins = True
            yield
            self._save()

    async def _reach_pinned_epoch(self, client: Client) -> None:
        """Fetch the validator sets up to the pin. Keep them only if a later state confirms each up to the last change.

        The pinned validators themselves have signed the proofs after that change.
        """
        chain, trial = self.validators, self.validators.copy()
        await fetch_validator_proofs(client, trial, trial.newest.epoch)
        is_last_set = trial.changes[-1].hash == trial.newest.validators_hash  # Not so in the epoch of a restart.
        last_change = trial.changes[-1].epoch if is_last_set else trial.epoch
        unconfirmed = range(chain.epoch + 1, last_change + 1)
        for start in range(0, len(unconfirmed), _ROWS_PER_QUERY):
            epochs = unconfirmed[start : start + _ROWS_PER_QUERY]
            rows = [(Table.VALIDATORS, validators_key(epoch)) for epoch in epochs]
            with allow_stale():  # Any state from the pin on has the same rows.
                finality, proofs = await _fetch_row_proofs(client, trial, rows)
            header = finality.header
            for epoch, proof, row in zip(epochs, proofs, rows, strict=True):
                trial.confirm_by_row(epoch, proved_row(header.parent_state_root, proof, row), header.height - 1)
        chain.changes, chain.epoch = trial.changes, trial.epoch
        chain.advance(trial.newest)

    def _save(self) -> None:
        chain, path, state = self.validators, self._path, (self.newest, self._verified_pin)
        if path is None or state == self._saved:
            return
        changes = [(each.epoch, ValidatorsRow(each.members).encode()) for each in chain.changes[1:]]
        values = chain.genesis.hash, chain.epoch, changes, self.newest.values()
        if self._verified_pin:
            body = encode((_PINNED_FORMAT_VERSION, *values, self._verified_pin))
        else:
            body = encode((_FORMAT_VERSION, *values))
        try:
            write_durably(path, body + sha256(body).digest()[:8])
        except OSError as error:
            what = "the light client's state cannot be written"
            raise BadConfiguration(what, where=str(path), why=error.strerror or str(error)) from None
        self._saved = state

    def _load(self, path: Path) -> None:
        genesis = self.validators.genesis
        try:
            with path.open("rb") as file:
                data = file.read(_MAX_FILE_BYTES)
            if sha256(data[:-8]).digest()[:8] != data[-8:]:
                raise PeerFault("it is damaged, or another kind of file")
            values = decode(data[:-8], limit_bytes=_MAX_FILE_BYTES, what="light state")
            is_pinned = isinstance(values, tuple) and values[:1] == (_PINNED_FORMAT_VERSION,)
            version = _PINNED_FORMAT_VERSION if is_pinned else _FORMAT_VERSION
            fields = Fields(values, what="light state", count=5 + is_pinned, version=version)
            if (saved := fields.binary("genesis", 32)) not in genesis.hashes:
                is_ours = saved[:8] == genesis.network_id
                raise PeerFault(
                    "it follows a restart of the network that this genesis does not include"
                    if is_ours
                    else "it belongs to another network"
                )
            epoch, changes = fields.integer("epoch"), []
            for item in fields.array("changes", most=epoch):
                change = Fields(item, what="change", count=2)
                since = change.integer("epoch")
                changes.append(ValidatorsRow.decode(change.binary("seats")).validators(since))
            newest = Header.of(fields.array("header", most=14))
            if genesis.excludes(newest):
                raise PeerFault(f"it recorded block {newest.height} as final, but a restart has abandoned it")
            for restart in genesis.restarts[genesis.hashes.index(saved) :]:  # They void the sets that were scheduled.
                epoch = max(1, min(epoch, restart.header.epoch - 1))
            self.validators = ValidatorChain(genesis, [each for each in changes if each.epoch <= epoch], epoch)
            self.validators.advance(newest)
            self._verified_pin = fields.binary("trusted_block", 32) if is_pinned else b""
        except FileNotFoundError:
            pass
        except (OSError, PeerFault) as error:
            raise BadConfiguration(
                "the light client's state cannot be used",
                where=str(path),
                why=getattr(error, "strerror", "") or str(error),
                hint="Name another file: the client then verifies again from the genesis",
            ) from None


async def _fetch_row_proofs(
    client: Client, chain: ValidatorChain, rows: Sequence[tuple[int, bytes]]
) -> tuple[Finality, tuple[bytes, ...]]:
    """Return the node's newest header, verified, and its unverified proofs of these rows."""
    answer = await await_with_timeout(proofs_when_ready(client, rows))
    header = Block.decode(answer.block).header
    await fetch_validator_proofs(client, chain, header.epoch)
    finality = chain.check_finality([header.encode()], answer.finalisation)
    chain.require_no_conflict(header)
    chain.require_current(header.height)
    chain.advance(header)
    return finality, answer.proofs


async def proofs_when_ready(client: Client, rows: Sequence[tuple[int, bytes]]) -> ProofsAnswer:
    """Fetch row proofs, retrying for the milliseconds in which a node lacks its newest block's finalisation."""
    for _ in range(_MAX_ATTEMPTS):
        try:
            return await client.proofs(rows)
        except RequestFailed as error:
            if error.code != "not_ready":
                raise
        await trio.sleep(_PAUSE_S)
    return await client.proofs(rows)
