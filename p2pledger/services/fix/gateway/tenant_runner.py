"""Connects a tenant to the ledger, and runs its rounds and streams.

Each tenant has its own sessions with the ledger, under its own key. One that cannot start, or loses the ledger, tries
again without harm to the others. Meanwhile its requests wait in the store.
"""

from __future__ import annotations

import logging
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AbstractAsyncContextManager, AsyncExitStack, asynccontextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Final

import trio

from p2pledger.client.access.connecting import connect
from p2pledger.client.access.consortium import load_genesis
from p2pledger.client.access.control import running_state
from p2pledger.client.access.directory import ClusterState, is_institution
from p2pledger.client.access.keyfiles import KeyFile
from p2pledger.client.access.remote import HOST
from p2pledger.client.api.client import Client
from p2pledger.client.api.reading.index import connect_index
from p2pledger.client.api.sending.signing import policy_keys
from p2pledger.engine.network.transport.opening import CannotConnect
from p2pledger.engine.rpc.connection import ConnectionLost, Endpoint, NodeRefused
from p2pledger.engine.storage.errors import StorageFailed
from p2pledger.primitives.backoff import Backoff
from p2pledger.primitives.errors import BadConfiguration, P2PLedgerError
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.names import genesis_account_id
from p2pledger.services.face_values import load_face_values
from p2pledger.services.fix.gateway.config import Config, LedgerConfig, TenantConfig
from p2pledger.services.fix.gateway.definitions import apply_definitions, follow_definitions
from p2pledger.services.fix.gateway.executions import begin_window
from p2pledger.services.fix.gateway.fills import Fills
from p2pledger.services.fix.gateway.following import Follower, followed_accounts
from p2pledger.services.fix.gateway.intake import Intake
from p2pledger.services.fix.gateway.market import Market
from p2pledger.services.fix.gateway.rounds import MAX_ROUND, Rounds
from p2pledger.services.fix.gateway.tenant import Tenant

_BACKOFF_S: Final = Backoff(0.1, 5.0)
_INQUIRIES_S: Final = 2.0

_log: Final = logging.getLogger("p2pledger.fix")


class TenantRunner:
    """Runs one tenant. All its progress is in the store, so it can stop and start while its clients stay connected."""

    def __init__(self, config: Config, tenant: Tenant, keypair: Keypair) -> None:
        self._config, self.tenant, self._intake, self.keypair = config, tenant, Intake(tenant), keypair
        self.scope, self._stopped = trio.CancelScope(), trio.Event()
        self._face_values = load_face_values(config.ledger.directory)
        self.where = f"tenant {tenant.config.comp_id}"
        self.has_tried = trio.Event()
        self.failure: P2PLedgerError | None = None
        self.is_serving = False
        """Whether the gateway has started. Until then it reports a failure itself."""
        self._client: Client | None = None

    async def final_height(self) -> int:
        """Return the ledger's final height, asked through the tenant's own session."""
        await self.has_tried.wait()
        if self.failure is not None or self._client is None:
            raise CannotConnect(self.failure.what if self.failure else "it has not started")
        return await self._client.final_height()

    @property
    def is_hopeless(self) -> bool:
        """Whether the tenant has failed for good: it is misconfigured, or has failed without ever having worked."""
        is_new = not self.tenant.records.is_claimed()
        return self.failure is not None and (is_new or isinstance(self.failure, BadConfiguration))

    async def finish(self) -> None:
        """Wait until cancel on disconnect has removed its orders from the books."""
        for name in self.tenant.abandoned_before if self.failure is None else ():
            while self.tenant.abandoned_orders(name):  # noqa: ASYNC110 - orders also end without a request
                await trio.sleep(_BACKOFF_S.first)

    def start(self, nursery: trio.Nursery, starting: trio.Semaphore) -> None:
        # With cancel on disconnect it is shielded, to keep working after the logouts of a shutdown.
        self.scope, self._stopped = trio.CancelScope(shield=bool(self.tenant.abandoned_before)), trio.Event()

        async def run() -> None:
            with self.scope:
                await self._run(starting)
            self._stopped.set()

        nursery.start_soon(run)

    async def stop(self) -> None:
        """Stop, if possible between inquiries: the next start answers an unfinished one from its beginning."""
        with trio.move_on_after(0 if self.failure else _INQUIRIES_S):
            while not all(each.is_idle for each in self._intake.inquiries.values()):  # noqa: ASYNC110
                await trio.sleep(0.01)
        self.has_tried = trio.Event()
        self.scope.cancel()
        await self._stopped.wait()

    def configure(self, config: Config, own: TenantConfig, keypair: Keypair) -> None:
        """Replace the settings of a stopped runner."""
        self._config, self.keypair = config, keypair
        self.tenant.configure(own)
        self._intake.open_sessions()

    async def _run(self, starting: trio.Semaphore) -> None:
        while True:
            try:
                async with AsyncExitStack() as resources:
                    async with starting:
                        session = _connected(self._config.ledger, self.tenant.config.party, self.keypair)
                        market, accounts = await self._prepare(await resources.enter_async_context(session))
                    if self.failure is not None:
                        _log.info("%s has started", self.where)
                    self.failure, self._client = None, market.client
                    self.has_tried.set()
                    await self._work(market, accounts)
            except StorageFailed:
                raise
            except P2PLedgerError as error:
                error.where = ", ".join(filter(None, (self.where, error.where)))
                if self.is_serving and str(self.failure) != str(error):
                    _log.error("%s", error)
                self.failure = error
                self.has_tried.set()
            await trio.sleep(_BACKOFF_S.limit)
            with suppress(BadConfiguration):  # The key may have been rotated while the tenant was away.
                if (key := KeyFile.load(self.tenant.config.key).keypair).public_key != self.keypair.public_key:
                    self.keypair = key

    async def _prepare(self, client: Client) -> tuple[Market, set[bytes]]:
        """Check the configuration against the ledger, and return the tenant's market and the accounts to follow.

        A newly followed account's stream starts at the current height, before any order is signed.
        """
        tenant, records = self.tenant, self.tenant.records
        client.submit_batch_size = MAX_ROUND
        market, accounts = await _open_market(client, tenant, self.keypair)
        market.default_face_values = self._face_values
        new = [account for account in accounts if not records.cursor(account)]
        for account in list(accounts)[:1]:
            await begin_window(client, account)
        height = await client.final_height()
        with tenant.store.transaction():
            records.claim(client.genesis.network_id, market.party)
            for account in new:
                records.set_cursor(account, str(height))
        await apply_definitions(tenant, client)
        return market, accounts

    async def _work(self, market: Market, accounts: set[bytes]) -> None:
        tenant, fills = self.tenant, Fills(market)
        async with trio.open_nursery() as nursery:
            for name in tenant.sessions:
                rounds = Rounds(tenant, market, self.keypair, name, self._config.max_order_age_s)
                nursery.start_soon(_persist, rounds.run, market.client, name)
                nursery.start_soon(_persist, rounds.watch, market.client, name)
                nursery.start_soon(self._intake.inquiries[name].run, market)
                if name in tenant.abandoned_before:
                    nursery.start_soon(rounds.mass_cancel.insist)
            works: list[Callable[[], Awaitable[None]]] = [Follower(tenant, market, fills, x).run for x in accounts]
            works += fills.refresh, partial(self._intake.market_data.publish, market)
            works.append(partial(follow_definitions, tenant, market.client))
            for work in works:
                nursery.start_soon(_persist, work, market.client, self.where)


async def check_tenant(ledger: LedgerConfig, tenant: Tenant, keypair: Keypair) -> None:
    """Raise the error that would keep a tenant from starting. This stores nothing."""
    async with _connected(ledger, tenant.config.party, keypair) as client:
        await _open_market(client, tenant, keypair)


async def _open_market(client: Client, tenant: Tenant, keypair: Keypair) -> tuple[Market, set[bytes]]:
    market = await Market.open(client, tenant.config, keypair)
    tenant.records.check_claim(client.genesis.network_id, market.party)
    accounts = followed_accounts(tenant, market)
    if not all(map(tenant.records.cursor, accounts)):
        (await connect_index(client)).end_node_session()
    return market, accounts


async def _persist(work: Callable[[], Awaitable[None]], client: Client, where: str) -> None:
    """Run ``work`` again whenever the ledger or the signer fails. All its progress is in the store."""
    pause_s, reported = _BACKOFF_S.first, ""
    while True:
        began_s = trio.current_time()
        try:
            await work()
        except StorageFailed:
            raise
        except P2PLedgerError as error:
            if trio.current_time() - began_s > 4 * _BACKOFF_S.limit:
                pause_s, reported = _BACKOFF_S.first, ""
            if reported != str(error):
                reported = str(error)
                _log.warning("%s waits for the ledger: %s", where, error)
            await trio.sleep(pause_s)
            pause_s = _BACKOFF_S.after(pause_s)
            if isinstance(error, ConnectionLost):
                await client.reconnect()


@asynccontextmanager
async def _connected(ledger: LedgerConfig, party: str, keypair: Keypair) -> AsyncIterator[Client]:
    if ledger.directory is None:
        place = {"host": ledger.host, "port": ledger.port, "genesis": ledger.genesis, "node_key": ledger.node_key}
        opening = connect(member=party, keys=[keypair], **place)  # type: ignore[arg-type]
    elif is_institution(ledger.directory):
        opening = connect(ledger.directory, member=party)
    else:
        async with AsyncExitStack() as resources:
            yield await _at_cluster(ledger.directory, party, keypair, resources.enter_async_context)
        return
    async with opening as opened:
        client = opened.client
        client.key_replacements.spare_keys = tuple
        # A tenant with a clerk's key reads with that key, so that it loses its access with it.
        others = {each.keypair.public_key for each in client.failover_endpoints() if each.keypair} - {
            keypair.public_key
        }
        if others and keypair.public_key in await policy_keys(client, genesis_account_id(party)):
            await client.replace_key(others.pop(), keypair)
        yield client


async def _at_cluster(
    directory: Path,
    party: str,
    keypair: Keypair,
    enter: Callable[[AbstractAsyncContextManager[Client]], Awaitable[Client]],
) -> Client:
    """Connect to a development cluster. Unlike ``connect``, this reads none of the directory's keys."""
    genesis = load_genesis(directory)
    running_state(directory)

    def places() -> list[Endpoint]:
        state = ClusterState.load(directory)
        nodes = [node for node in (state.nodes if state else ()) if node.is_alive and node.port]
        return [Endpoint(HOST, node.port, bytes.fromhex(node.key)) for node in nodes]

    failure: P2PLedgerError = CannotConnect("no node is running", where=str(directory))
    for at in places():
        try:
            return await enter(
                Client.connect(at.host, at.port, genesis, keypair, name=party, node_key=at.node_key, places=places)
            )
        except (CannotConnect, NodeRefused) as error:
            failure = error
    raise failure
