"""Reads the ledger without showing the node which accounts or notes are of interest: always whole lists."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Iterable

from p2pledger.client.api.client import Client
from p2pledger.client.api.views.base import Viewed
from p2pledger.client.confidential.keys import wallet_seed
from p2pledger.engine.ledger.tables import Account, Table
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.engine.rpc.queries import decode_reply, request_error
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.names import asset_text, genesis_account_id
from p2pledger.primitives.policies import Policy
from p2pledger.primitives.responses.confidential import Notes, PoolLine, Pools
from p2pledger.primitives.responses.queries import PartyAnswer


async def all_pools(client: Client) -> tuple[int, dict[bytes, PoolLine]]:
    """Return the height of the last page, and all pools by asset."""
    pools: dict[bytes, PoolLine] = {}
    after = b""
    while True:
        page = await client.view(Pools, "pools", after)
        pools |= {pool.asset: pool for pool in page.statement.pools}
        if not (after := page.statement.next):
            return page.height, pools


def pool_of(pools: dict[bytes, PoolLine], asset: bytes) -> PoolLine:
    """Return an asset's pool. Raises InvalidInput ``unknown_pool``."""
    if asset not in pools:
        hint = "Its issuer, keeper and regulator switch them on with: p2pledger confidential enable"
        raise InvalidInput(f"{asset_text(asset)} has no confidential holdings", hint=hint, code="unknown_pool")
    return pools[asset]


async def note_pages(client: Client, asset: bytes) -> AsyncGenerator[Viewed[Notes]]:
    """Yield all pages of a pool's unspent notes. Blocks may come between them."""
    after = b""
    while True:
        page = await client.view(Notes, "notes", asset, after)
        yield page
        if not (after := page.statement.next):
            return


async def fetch_whole_table(client: Client, table: int) -> dict[bytes, bytes]:
    rows: dict[bytes, bytes] = {}
    after = b""
    while True:
        lines = (await client.rows(table, after=after, limit=1_000)).lines
        rows.update(lines)
        if len(lines) < 1_000:
            return rows
        after = lines[-1][0]


def local_seeds(policy: Policy, keypairs: Iterable[Keypair], network_id: bytes) -> dict[bytes, bytes]:
    """Return the wallet seeds, by public key, of an account's local keys and of its possible former keys.

    Other keys that are encrypted or external are left out, because they would prompt, unless a rotation retired them.
    """
    usable = [
        each
        for each in keypairs
        if each.public_key in dict(policy.keys) or type(each) is Keypair or getattr(each, "is_retired", False)
    ]
    return {keypair.public_key: wallet_seed(keypair, network_id) for keypair in usable}


def is_node_of(client: Client, account: bytes) -> bool:
    """Return whether the client's node is this member's validator, according to the genesis."""
    seats = client.genesis.validators
    return any(seat.key == client.node.node_key and genesis_account_id(seat.name) == account for seat in seats)


class Policies:
    """The accounts' signing policies, read once.

    A closed network does not list all accounts, so there a lookup reveals the account to the node. The node must then
    belong to one of the ``trusted`` members, unless the account's activity is not secret.
    """

    def __init__(self, client: Client, *trusted: bytes, is_secret: bool = True) -> None:
        self._client, self._trusted, self._is_secret = client, trusted, is_secret
        self._rows: dict[bytes, bytes] | None = None

    async def of(self, account: bytes) -> Policy:
        """Return an account's policy. Raises InvalidInput ``unknown_account`` or ``not_entitled``."""
        if self._rows is None:
            try:
                self._rows = await fetch_whole_table(self._client, Table.ACCOUNTS)
            except RequestFailed as error:
                if error.code != "not_entitled":
                    raise
                if not self._is_secret:
                    return Policy.decode((await self._client.party(account)).policy)
                if any(is_node_of(self._client, member) for member in self._trusted):
                    # ``party`` may move to any other node.
                    answer = await self._client.query_connected_node("party", account)
                    if answer.code:
                        raise request_error("party", answer.code, answer.result) from None
                    return Policy.decode(decode_reply(PartyAnswer, "party", answer.result).policy)
                name = self._client.node.name
                what = f"node {name} would learn the parties, because on a closed network it sees each account lookup"
                raise InvalidInput(what, hint="Connect to the keeper's node, or your own", code=error.code) from None
        if account not in self._rows:
            raise InvalidInput(f"there is no account {account.hex()}", code="unknown_account")
        return Account.decode(self._rows[account]).policy
