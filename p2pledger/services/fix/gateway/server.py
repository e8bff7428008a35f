"""Runs the tenants of a configuration behind one port.

A reload first checks everything: the files, and new names and keys against the ledger. It then ends the connections
that lose access, and restarts the runners of changed tenants. Sessions outlive that, so other clients see only a pause.
"""

from __future__ import annotations

import logging
from contextlib import AsyncExitStack, suppress
from dataclasses import replace
from hashlib import sha256
from operator import attrgetter
from typing import Final

import trio

from p2pledger.client.access.keyfiles import KeyFile
from p2pledger.engine.network.transport.opening import CannotConnect
from p2pledger.engine.server.hosting.tls import ServerTls, server_tls
from p2pledger.engine.server.observability.monitoring import (
    Metrics,
    Probe,
    Status,
    blocked_status,
    find_ledger_faults,
    label_set,
    serving_status,
)
from p2pledger.engine.signers.stopping import stop_signers
from p2pledger.primitives.errors import BadConfiguration, P2PLedgerError
from p2pledger.primitives.keys import Keypair
from p2pledger.services.face_values import load_face_values
from p2pledger.services.fix.acceptor import Acceptor, Credentials, listen
from p2pledger.services.fix.gateway.config import Config, Right, SessionConfig, TenantConfig
from p2pledger.services.fix.gateway.credentials import admits
from p2pledger.services.fix.gateway.rows import Rows
from p2pledger.services.fix.gateway.tenant import Tenant
from p2pledger.services.fix.gateway.tenant_runner import TenantRunner, check_tenant
from p2pledger.services.fix.session import Session, State
from p2pledger.services.fix.store import Store

_CHECK_S: Final = 30.0
_CREDENTIALS: Final = attrgetter("username", "password_hash", "certificate_sha256")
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
    await Gateway(config, probe).serve(task_status=task_status)


def _load_tls(config: Config) -> ServerTls | None:
    return server_tls(config.tls.certificate, config.tls.key, config.tls.client_authority) if config.tls else None


def _sessions_of(config: Config) -> dict[str, SessionConfig]:
    return {each.settings.name: each for tenant in config.tenants for each in tenant.sessions}


def _logout_text(old: SessionConfig, new: SessionConfig | None) -> str:
    """Return why a change ends the session's connection; empty if it does not."""
    if new is None:
        return "The session was removed"
    if _CREDENTIALS(old) != _CREDENTIALS(new):
        return "The session's credentials were replaced"
    return "" if old.settings == new.settings and old.rights <= new.rights else "The session's settings were changed"


def _without_credentials(config: TenantConfig) -> TenantConfig:
    sessions = (replace(each, username="", password_hash="", certificate_sha256=b"") for each in config.sessions)
    return replace(config, sessions=tuple(sessions))


def _ledger_terms(config: TenantConfig) -> set[object]:
    """Return the settings that only the ledger can check."""
    uses = ((name, right) for each in config.sessions for name in each.accounts.values() for right in each.rights)
    return {(config.party, config.venue, config.assets), *uses}


def _with_removed_sessions(config: TenantConfig, tenant: Tenant) -> TenantConfig:
    """Keep removed sessions, without accounts, so that their signed requests and cancel on disconnect can finish."""
    names = {each.settings.name for each in config.sessions}
    removed = (each for name, each in tenant.configs.items() if name not in names)
    kept = (replace(each, accounts={}, rights=each.rights & {Right.ORDERS}) for each in removed)
    return replace(config, sessions=(*config.sessions, *kept))


class Gateway:
    """A gateway that can ``reload`` while it serves."""

    def __init__(self, config: Config, probe: Probe | None = None) -> None:
        self._config, self._probe, self._tls = config, probe or Probe("fix"), _load_tls(config)
        self._logins = _sessions_of(config)
        self._runners: dict[str, TenantRunner] = {}
        self._keys: dict[tuple[str, bytes], Keypair] = {}
        """The unlocked keys, by their tenant and a digest of their file."""
        self._starting = trio.Semaphore(_STARTS_AT_ONCE)
        self._acceptor = Acceptor((), authenticate=self._authenticate, tls=self._tls)

    async def serve(self, *, task_status: trio.TaskStatus[int] = trio.TASK_STATUS_IGNORED) -> None:
        """See the function ``serve``."""
        config, runners = self._config, self._runners.values()
        keys = self._load_keys(config)
        async with AsyncExitStack() as resources:
            self._rows = Rows(resources.enter_context(Store(config.store)))
            listeners = [await resources.enter_async_context(each) for each in await listen(config.host, config.port)]
            async with trio.open_nursery() as self._nursery:
                try:
                    await self._apply(config, keys)
                    await self._await_tenants()
                    self._probe.set_callbacks(self._check, self._measure)
                    task_status.started(listeners[0].socket.getsockname()[1])
                    try:
                        await self._acceptor.serve(listeners)
                    finally:
                        with trio.move_on_after(_SHUTDOWN_S, shield=True):
                            for runner in list(runners):
                                await runner.finish()
                finally:
                    for runner in runners:
                        runner.scope.cancel()

    async def _await_tenants(self) -> None:
        runners = self._runners.values()
        for runner in runners:
            await runner.has_tried.wait()
        failures = [runner.failure for runner in runners if runner.failure is not None]
        if all(runner.is_hopeless for runner in runners):
            raise failures[0]
        for failure in failures:
            _log.error("%s", failure)
        for runner in runners:
            runner.is_serving = True

    async def reload(self, config: Config) -> None:
        """Apply a new configuration, or raise P2PLedgerError and change nothing. Calls must not overlap."""
        for name in ("host", "port", "store", "ledger"):
            if getattr(config, name) != getattr(self._config, name):
                raise BadConfiguration(f"a change of {name} needs a restart")
        if bool(config.tls) != bool(self._tls):
            raise BadConfiguration("adding or removing [tls] needs a restart")
        if tls := _load_tls(config):
            tls.check_replaces(self._tls)
        load_face_values(config.ledger.directory)  # A new tenant's runner reads them.
        keys = await trio.to_thread.run_sync(self._load_keys, config, abandon_on_cancel=True)
        for own in config.tenants:
            await self._check_tenant(own, keys[own.comp_id])
        if tls is not None:
            self._tls = tls
            self._acceptor.replace_tls(tls)
        await self._apply(config, keys)
        for runner in self._runners.values():
            runner.is_serving = True
        await stop_signers([self._keys.pop(at) for at, key in list(self._keys.items()) if key is not keys.get(at[0])])

    def _load_keys(self, config: Config) -> dict[str, Keypair]:
        """Return each tenant's key. An unchanged file is not unlocked again, which could need a prompt."""
        keys = {}
        for own in config.tenants:
            keypair, content = KeyFile.load(own.key).keypair, b""
            with suppress(OSError):
                content = own.key.read_bytes()
            if (at := (own.comp_id, sha256(keypair.public_key + content).digest())) not in self._keys:
                keypair.unlock()
            keys[own.comp_id] = self._keys.setdefault(at, keypair)
        return keys

    async def _check_tenant(self, own: TenantConfig, keypair: Keypair) -> None:
        """Check new settings against the ledger. Withdrawing access needs no check, so it works without a node."""
        runner = self._runners.get(own.comp_id)
        if runner and runner.keypair is keypair and _ledger_terms(own) <= _ledger_terms(runner.tenant.config):
            return None
        try:
            with trio.move_on_after(_CHECK_S):
                return await check_tenant(self._config.ledger, Tenant(own, self._rows), keypair)
            raise CannotConnect(f"the ledger has not answered within {_CHECK_S:g} s")
        except P2PLedgerError as error:
            error.where = ", ".join(filter(None, (f"tenant {own.comp_id}", error.where)))
            raise

    async def _apply(self, config: Config, keys: dict[str, Keypair]) -> None:
        await self._withdraw_access(_sessions_of(config))
        is_age_new, self._config = config.max_order_age_s != self._config.max_order_age_s, config
        for own in config.tenants:
            key, runner = keys[own.comp_id], self._runners.get(own.comp_id)
            if runner is None:
                runner = self._runners[own.comp_id] = TenantRunner(config, Tenant(own, self._rows), key)
                runner.start(self._nursery, self._starting)
            else:
                whole, old = _with_removed_sessions(own, runner.tenant), runner.tenant.config
                if is_age_new or key is not runner.keypair or _without_credentials(whole) != _without_credentials(old):
                    await runner.stop()
                    runner.configure(config, whole, key)
                    runner.start(self._nursery, self._starting)
            for each in own.sessions:
                self._acceptor.add(runner.tenant.sessions[each.settings.name])
        self._acceptor.max_connections = len(self._logins) + _SPARE_CONNECTIONS
        deadline_s = trio.current_time() + _SHUTDOWN_S
        for name in self._runners.keys() - keys.keys():
            with trio.move_on_at(deadline_s):
                await self._runners[name].finish()
            await self._runners[name].stop()
            del self._runners[name]

    async def _withdraw_access(self, logins: dict[str, SessionConfig]) -> None:
        """Take the sessions that must log on again from the acceptor, and wait until their connections have ended."""
        ended = []
        for runner in self._runners.values():
            for name, session in runner.tenant.sessions.items():
                if name in self._logins and (text := _logout_text(self._logins[name], logins.get(name))):
                    _log.info("%s: %s", name, text)
                    self._acceptor.remove(session, text)
                    ended.append(session)
        self._logins = logins
        while any(session.state is not State.DISCONNECTED for session in ended):  # noqa: ASYNC110 - within 2 s
            await trio.sleep(0.01)

    def _authenticate(self, session: Session, given: Credentials) -> bool:
        return (login := self._logins.get(session.name)) is not None and admits(login, given)

    async def _check(self) -> Status:
        """The gateway is ready while any tenant reaches the ledger."""
        reads = {runner.where: runner.final_height for runner in self._runners.values()}
        if len(faults := await find_ledger_faults(reads)) == len(reads):
            return blocked_status(*faults.values())
        return serving_status(*faults.values(), self._tls.fault if self._tls else "", self._probe.reload_fault)

    def _measure(self, metrics: Metrics) -> None:
        logged_on, waiting, received, sent = {}, {}, {}, {}
        for tenant in (runner.tenant for runner in self._runners.values()):
            for name, session in tenant.sessions.items():
                if name not in self._logins:
                    continue
                labels = label_set(session=name)
                logged_on[labels], waiting[labels] = int(session.is_logged_on), tenant.records.backlog(name)[0]
                received[labels], sent[labels] = session.next_in - 1, session.next_out - 1
        metrics.add("fix_logged_on", "1 while the session is logged on.", logged_on)
        metrics.add("fix_waiting_requests", "Requests that have no outcome from the ledger yet.", waiting)
        metrics.add("fix_received_total", "Messages received since the sequence numbers were reset.", received)
        metrics.add("fix_sent_total", "Messages sent since the sequence numbers were reset.", sent)
        if self._tls:
            self._tls.measure(metrics)
