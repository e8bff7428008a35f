"""A replica's connection to the ledger: its names, keys and feed. All of it runs in the ledger's Trio thread."""

from __future__ import annotations

import logging
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from decimal import Decimal
from functools import partial
from math import inf
from pathlib import Path
from typing import Final

import trio

from p2pledger.client.api.client import Client
from p2pledger.client.api.ledger import Ledger
from p2pledger.client.api.outcomes import Outcome
from p2pledger.client.api.sending.deliveries import TransactionIntent
from p2pledger.client.light.client import LightClient
from p2pledger.client.replica.entries import Cursor
from p2pledger.client.replica.feed import MAX_LAG_S, Feed
from p2pledger.engine.rpc.connection import ConnectionLost, RequestFailed
from p2pledger.engine.rpc.failover import read_with_retry
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.errors import BadConfiguration, InvalidInput, P2PLedgerError
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.market.channels import AppendEntry
from p2pledger.primitives.reasons import Reason

_PAUSE_S: Final = 0.05
_MAX_FEE_AGE_S: Final = 0.25
"""How long a cached fee is used. If a vote raises the fee meanwhile, the entry is refused with ``fee_too_low``."""


@dataclass(frozen=True, slots=True)
class Payment:
    """A transfer from an entry's author, with values as ``Ledger.transfer`` takes them."""

    target: str
    asset: str
    amount: str | int | Decimal


async def resolve_verified_account(client: Client, light: LightClient, name: str) -> bytes:
    """Return the account of a name, verified so that the node cannot forge it.

    Raises InvalidInput ``unknown_account``.
    """
    until_s = trio.current_time() + MAX_LAG_S
    while True:
        try:
            light.follow_restores(client)
            account = await light.account(client, name)
            await client.party(account)
        except ConnectionLost:
            await client.reconnect()
        except RequestFailed as error:
            if error.code != "unknown_account":
                raise
            raise InvalidInput(f"there is no party or account {name!r}", code=error.code) from None
        except P2PLedgerError as error:
            if error.code != "node_behind" or trio.current_time() > until_s:
                raise
            await trio.sleep(_PAUSE_S)  # The stored header may come from a node that is slightly ahead.
        else:
            return account


def open_light_client(genesis: Genesis, path: Path | None, trusted_block: str, *, may_write: bool) -> LightClient:
    """Return a replica's light client, with the trust that ``path`` has stored. Raises InvalidInput."""
    try:
        light = LightClient(genesis, path, trusted_block=trusted_block)
    except BadConfiguration as error:  # Damage or an accepted restart: no node can cause either.
        assert path is not None
        logging.getLogger("p2pledger").warning(
            "%s is not used, so the validators are verified anew: %s", path, error.why
        )
        if may_write:
            with suppress(OSError):
                path.unlink()
        light = LightClient(genesis, path if may_write else None, trusted_block=trusted_block)
    if not may_write:
        light.stop_saving()
    return light


class LedgerLink:
    """A replica's connection to one channel."""

    def __init__(self, ledger: Ledger, channel: str, light: LightClient, trust_node: bool) -> None:
        self._ledger, self._client, self._channel = ledger, ledger.client, channel
        if trust_node and len(set(self._client.failover_endpoints())) > 1:
            hint = "Name the node that you trust, as in connect(directory, node=...)"
            raise InvalidInput("trust_node needs a ledger that uses one node", hint=hint, code="usage")
        self._trusted_node_key = self._client.node.node_key if trust_node else b""
        self._light_client = light
        self.owner = self.author = b""
        self.witnesses: frozenset[bytes] | None = None
        self._keypairs: list[Keypair] = []
        self._times_restored = self._client.times_restored

    async def resolve(self, owner: str, by: str, witnesses: Sequence[str] | None) -> None:
        self.owner = await resolve_verified_account(self._client, self._light_client, owner)
        if witnesses is not None:
            self.witnesses = frozenset(
                [await resolve_verified_account(self._client, self._light_client, name) for name in witnesses]
            )
        if by:
            self.author = await resolve_verified_account(self._client, self._light_client, by)
            await self._find_keys()

    @property
    def identity(self) -> bytes:
        return self._client.genesis.network_id + self.owner + self._channel.encode(errors="replace")

    def feed(self, cursor: Cursor) -> Feed:
        return Feed(self._client, self._light_client, self.owner, self._channel, cursor, self._trusted_node_key)

    def was_restored_below(self, height: int) -> bool:
        """Return whether this program has restored the cluster to a lower height, since the last call."""
        heights = self._client._restored_heights[self._times_restored :]
        self._times_restored += len(heights)
        return any(each < height for each in heights)

    async def fetch_head(self) -> tuple[int, bytes]:
        """Return the channel's count of entries and running hash, on a node's word. (0, b"") if it is gone."""
        answer = await read_with_retry([self._client], partial(self._client.channels, self.owner), inf)
        lines = [line for line in answer.statement.lines if line.channel == self._channel]
        return (lines[0].entries, lines[0].running_hash) if lines else (0, b"")

    async def _find_keys(self) -> None:
        _, self._keypairs = await self._ledger.signing([], payer=self.author.hex())

    async def transfer_of(self, payment: Payment) -> Transfer:
        transfer = await self._ledger.operation(
            "transfer", source=self.author.hex(), target=payment.target, asset=payment.asset, amount=payment.amount
        )
        assert isinstance(transfer, Transfer)
        return transfer

    async def append(self, header: bytes, data: bytes, transfers: Sequence[Transfer], timeout_s: float) -> Outcome:
        """Submit an entry and then its transfers, so that a repeat is refused for its key and not for lack of funds."""
        operations = (AppendEntry(self.author, self.owner, self._channel, data, header), *transfers)
        intent = TransactionIntent(operations, self.author, self._keypairs, fee_age_s=_MAX_FEE_AGE_S)
        await self._client.execute_intents([intent], timeout_s)
        assert intent.outcome is not None
        if intent.outcome.reason is Reason.UNAUTHORISED:  # The next entry gets the account's new keys.
            await self._find_keys()
        return intent.outcome
