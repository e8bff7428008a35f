"""Runs the tenants of a configuration behind one port.

Each tenant has its own sessions with the ledger, under its own key. One that cannot start, or loses the ledger, tries
again without harm to the others. Meanwhile its requests wait in the store.
"""

from __future__ import annotations

import logging
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AbstractAsyncContextManager, AsyncExitStack, asynccontextmanager
from functools import partial
from math import inf
from pathlib import Path
from typing import Final

import trio

from p2pledger.client.access.connecting import connect
from p2pledger.client.access.consortium import load_genesis
from p2pledger.client.access.control import running_state
from p2pledger.client.access.directory import ClusterState, is_institution
from p2pledger.client.access.keyfiles import KeyFile
from p2pledger.client.access.remote import HOST
from p2pledger.client.api.client import CannotConnect, Client, ConnectionLost, Endpoint, NodeRefused
from p2pledger.client.api.index import connect_index
from p2pledger.engine.server.monitoring import (
    Metrics,
    Probe,
    Status,
    blocked_status,
    find_ledger_faults,
    label_set,
    serving_status,
)
from p2pledger.engine.storage.errors import StorageFailed
from p2pledger.primitives.backoff import Backoff
from p2pledger.primitives.errors import BadConfiguration, P2PLedgerError
from p2pledger.primitives.keys import Keypair
from p2pledger.services.face_values import load_face_values
from p2pledger.services.fix.acceptor import Acceptor, listen, server_tls
from p2pledger.services.fix.gateway.config import Config, LedgerConfig
from p2pledger.services.fix.gateway.credentials import admits, expiry_of
from p2pledger.services.fix.gateway.executions import begin_window
from p2pledger.services.fix.gateway.fills import Fills
from p2pledger.services.fix.gateway.following import Follower, followed_accounts
from p2pledger.services.fix.gateway.intake import Intake
from p2pledger.services.fix.gateway.market import Market
from p2pledger.services.fix.gateway.rounds import MAX_ROUND, Rounds
from p2pledger.services.fix.gateway.rows import Rows
from p2pledger.services.fix.gateway.tenant import Tenant
from p2pledger.services.fix.session import Session
from p2pledger.services.fix.store import Store

_BACKOFF_S: Final = Backoff(0.1, 5.0)
_SHUTDOWN_S: Final = 10.0
"""The time allowed at shutdown for cancel on disconnect. The next start finishes any remaining cancellations."""
_STARTS_AT_ONCE: Final = 8
_SPARE_CONNECTIONS: Final = 256

_log: Final = logging.getLogger("p2pledger.fix")


async def serve(
    config: Config, probe: Probe | None = None, *, task_status: trio.TaskStatus[int] = trio.TASK_STATUS_IGNORED
) -> None:
    """Serve until cancelled, then log every session out. ``nursery.start`` returns the port.

    Raises BadConfiguration, the first tenant's error if none can ever start, or StorageFailed; perhaps in a group.
    """
    tls = server_tls(config.tls.certificate, config.tls.key, config.tls.client_authority) if config.tls else None
    keypairs = [KeyFile.load(each.key).keypair for each in config.tenants]
    for keypair in keypairs:
        keypair.unlock()
    async with AsyncExitStack() as resources:
        store = resources.enter_context(Store(config.store))
        listeners = [await resources.enter_async_context(each) for each in await listen(config.host, config.port)]
        rows = Rows(store)
        tenants = [Tenant(each, rows) for each in config.tenants]
        intakes = [Intake(tenant) for tenant in tenants]
        for tenant, intake in zip(tenants, intakes, strict=True):
            tenant.sessions = {name: Session(each.settings, store, intake) for name, each in tenant.configs.items()}
        configs = {tenant.sessions[name]: each for tenant in tenants for name, each in tenant.configs.items()}
        acceptor = Acceptor(
            configs,
            authenticate=lambda session, given: admits(configs[session], given),
            tls=tls,
            max_connections=len(configs) + _SPARE_CONNECTIONS,
        )
        runners = [_Runner(config, *each) for each in zip(tenants, intakes, keypairs, strict=True)]
        async with trio.open_nursery() as nursery:
            try:
                await _start(runners, nursery)
                if probe is not None:
                    _report(config, runners, probe)
                task_status.started(listeners[0].socket.getsockname()[1])
                try:
                    await acceptor.serve(listeners)
                finally:
                    with trio.move_on_after(_SHUTDOWN_S, shield=True):
                        for runner in runners:
                            await runner.finish()
            finally:
                for runner in runners:
                    runner.scope.cancel()


async def _start(runners: list[_Runner], nursery: trio.Nursery) -> None:
    starting = trio.Semaphore(_STARTS_AT_ONCE)
    for runner in runners:
        nursery.start_soon(runner.run, starting)
    for runner in runners:
        await runner.has_tried.wait()
    failures = [runner.failure for runner in runners if runner.failure is not None]
    if all(runner.is_hopeless for runner in runners):
        raise failures[0]
    for failure in failures:
        _log.error("%s", failure)


def _report(config: Config, runners: list[_Runner], probe: Probe) -> None:
    """Set the probe's status and metrics. The gateway is ready while any tenant reaches the ledger.

    Certificates are read once, like those in use.
    """
    files = (
        {"certificate": config.tls.certificate, "client_authority": config.tls.client_authority} if config.tls else {}
    )
    expiries = {name: expiry_of(path) for name, path in files.items() if path}

    async def check() -> Status:
        faults = await find_ledger_faults({runner.where: runner.final_height for runner in runners})
        if len(faults) == len(runners):
            return blocked_status(*faults.values())
        has_expired = expiries.get("certificate", inf) < time.time()
        return serving_status(*faults.values(), "its TLS certificate has expired" if has_expired else "")

    def measure(metrics: Metrics) -> None:
        logged_on, waiting, received, sent = {}, {}, {}, {}
        for tenant in (runner.tenant for runner in runners):
            for name, session in tenant.sessions.items():
                labels = label_set(session=name)
                logged_on[labels], waiting[labels] = int(session.is_logged_on), tenant.records.backlog(name)[0]
                received[labels], sent[labels] = session.next_in - 1, session.next_out - 1
        metrics.add("fix_logged_on", "1 while the session is logged on.", logged_on)
        metrics.add("fix_waiting_requests", "Requests that have no outcome from the ledger yet.", waiting)
        metrics.add("fix_received_total", "Messages received since the sequence numbers were reset.", received)
        metrics.add("fix_sent_total", "Messages sent since the sequence numbers were reset.", sent)
        ends = {label_set(file=name): end_s for name, end_s in expiries.items()}
        metrics.add("certificate_expiry_timestamp_seconds", "Earliest expiry in a file of TLS certificates.", ends)

    probe.set_callbacks(check, measure)


class _Runner:
    """Connects one tenant to the ledger, and runs its rounds and streams."""

    def __init__(self, config: Config, tenant: Tenant, intake: Intake, keypair: Keypair) -> None:
        self._config, self.tenant, self._intake, self._keypair = config, tenant, intake, keypair
        self.scope = trio.CancelScope(shield=bool(tenant.abandoned_before))
        """The tenant's cancel scope. With cancel on disconnect it is shielded, to keep working after the logouts."""
        self._face_values = load_face_values(config.ledger.directory)
        self.where = f"tenant {tenant.config.comp_id}"
        self.has_tried = trio.Event()
        self.failure: P2PLedgerError | None = None
        self._client: Client | None = None

    async def final_height(self) -> int:
        """Return the ledger's final height, asked through the tenant's own session."""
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

    async def run(self, starting: trio.Semaphore) -> None:
        with self.scope:
            await self._run(starting)

    async def _run(self, starting: trio.Semaphore) -> None:
        while True:
            try:
                async with AsyncExitStack() as resources:
                    async with starting:
                        session = _connected(self._config.ledger, self.tenant.config.party, self._keypair)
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
                if self.failure is not None and str(self.failure) != str(error):
                    _log.error("%s", error)
                self.failure = error
                self.has_tried.set()
            await trio.sleep(_BACKOFF_S.limit)

    async def _prepare(self, client: Client) -> tuple[Market, set[bytes]]:
        """Check the configuration against the ledger, and return the tenant's market and the accounts to follow.

        A newly followed account's stream starts at the current height, before any order is signed.
        """
        tenant, records = self.tenant, self.tenant.records
        client.submit_batch_size = MAX_ROUND
        market = await Market.open(client, tenant.config, self._keypair)
        market.default_face_values = self._face_values
        accounts = followed_accounts(tenant, market)
        if new := [account for account in accounts if not records.cursor(account)]:
            (await connect_index(client)).end_node_session()
        for account in list(accounts)[:1]:
            await begin_window(client, account)
        height = await client.final_height()
        with tenant.store.transaction():
            records.claim(client.genesis.network_id, market.party)
            for account in new:
                records.set_cursor(account, str(height))
        return market, accounts

    async def _work(self, market: Market, accounts: set[bytes]) -> None:
        tenant, fills = self.tenant, Fills(market)
        async with trio.open_nursery() as nursery:
            for name in tenant.sessions:
                rounds = Rounds(tenant, market, self._keypair, name, self._config.max_order_age_s)
                nursery.start_soon(_persist, rounds.run, market.client, name)
                nursery.start_soon(_persist, rounds.watch, market.client, name)
                nursery.start_soon(self._intake.inquiries[name].run, market)
                if name in tenant.abandoned_before:
                    nursery.start_soon(rounds.mass_cancel.insist)
            works: list[Callable[[], Awaitable[None]]] = [Follower(tenant, market, fills, x).run for x in accounts]
            works += fills.refresh, partial(self._intake.market_data.publish, market)
            for work in works:
                nursery.start_soon(_persist, work, market.client, self.where)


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
        yield opened.client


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
