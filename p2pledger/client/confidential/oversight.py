"""The keeper's and regulator's side of a pool: registering keys, reading the register, and seizing notes."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import aclosing
from dataclasses import dataclass

from p2pledger.client.api.client import Client
from p2pledger.client.confidential.keys import ViewingKey, wallet_seed
from p2pledger.client.confidential.notes import SignedTicket, decrypt_amount, prove_amount, read_as_viewer
from p2pledger.client.confidential.reading import all_pools, local_seeds, note_pages, pool_of
from p2pledger.client.confidential.wallet import signing_keys
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.market.confidential import PoolKey, SeizeNote
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.policies import Policy
from p2pledger.primitives.responses.confidential import NoteLine


@dataclass(frozen=True, slots=True)
class RegisterEntry:
    """A note as the pool's keeper or regulator sees it.

    ``ticket`` is None if the note's box is inconsistent. ``key`` is None too if the note is sealed to other keys.
    """

    line: NoteLine
    key: ViewingKey | None
    ticket: SignedTicket | None
    amount: int

    @property
    def account(self) -> bytes:
        return b"" if self.ticket is None else self.ticket.account


async def next_pool_key(client: Client, asset: bytes, reader: bytes, keypairs: Sequence[Keypair]) -> PoolKey:
    """Return a keeper's or regulator's key for the next version of a pool's keys. Raises InvalidInput ``no_key``."""
    _, pools = await all_pools(client)
    keypair = signing_keys(Policy.decode((await client.party(reader)).policy), keypairs, reader)[0]
    version = pools[asset].keys.version + 1 if asset in pools else 1
    return ViewingKey.derive(wallet_seed(keypair, client.genesis.network_id), version, asset).pool_key()


async def read_register(
    client: Client, asset: bytes, reader: bytes, keypairs: Sequence[Keypair]
) -> list[RegisterEntry]:
    """Return all unspent notes of a pool. Raises InvalidInput ``not_entitled`` or ``no_key``."""
    pool, policy = pool_of((await all_pools(client))[1], asset), Policy.decode((await client.party(reader)).policy)
    if reader not in (pool.keeper, pool.regulator):
        raise InvalidInput(
            f"only its keeper and regulator can read the pool of {asset_text(asset)}", code="not_entitled"
        )
    signing_keys(policy, keypairs, reader)
    seeds = local_seeds(policy, keypairs, client.genesis.network_id).values()
    keys: dict[bytes, ViewingKey | None] = {}
    entries = []
    async with aclosing(note_pages(client, asset)) as pages:
        async for page in pages:
            for line in page.statement.notes:
                public = line.keys.regulator_key if reader == pool.regulator else line.keys.keeper_key
                if public not in keys:
                    found = (ViewingKey.find(seed, asset, line.keys.version, public) for seed in seeds)
                    keys[public] = next(filter(None, found), None)
                if (key := keys[public]) is None:
                    entries.append(RegisterEntry(line, None, None, 0))
                elif (contents := read_as_viewer(line.note, key)) is None:
                    entries.append(RegisterEntry(line, key, None, decrypt_amount(line.note, key, line.keys)))
                else:
                    entries.append(RegisterEntry(line, key, contents.ticket, contents.amount))
    return entries


def build_seizure_orders(
    asset: bytes,
    entries: Sequence[RegisterEntry],
    units: int,
    regulators: tuple[bytes, bytes],
    target: bytes,
    document: bytes,
) -> list[SeizeNote]:
    """Return the regulatory orders that seize ``units`` from these notes, the largest notes first.

    If only part of the last note is needed, the remainder is returned to its owner as public units. Raises InvalidInput
    ``insufficient_notes``, or ``frozen_rest`` if that note is frozen.
    """
    orders, left = [], units
    for entry in sorted(entries, key=lambda entry: -entry.amount):
        line, ticket, spared = entry.line, entry.ticket, max(0, entry.amount - left)
        if left and entry.amount and entry.key is not None and (ticket is not None or not spared):
            if spared and line.frozen_by:
                what = "taking part of a frozen note would return the rest to its owner as free units"
                hint = "Take whole notes, or release them first"
                raise InvalidInput(what, where=f"note {line.id.hex()}", hint=hint, code="frozen_rest")
            proof = prove_amount(line.note, entry.amount, entry.key, line.keys)
            account, salt = (ticket.account, ticket.salt) if spared and ticket else (b"", b"")
            seized = *regulators, asset, line.id, entry.amount, proof, target, document
            orders.append(SeizeNote(*seized, spared, account, salt))
            left -= entry.amount - spared
    if left or not orders:
        why = "they hold too few readable units, or a note with an unknown owner would have to be split"
        raise InvalidInput("the amount cannot be seized from these notes", why=why, code="insufficient_notes")
    return orders
