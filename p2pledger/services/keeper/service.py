"""Serves wallets: one task for each session, which answers one request at a time.

Everything is bounded: the sessions of an address, of an account and of all; the size of a request; and each account's
requests a minute, since the keeper pays for the transactions.
"""

from __future__ import annotations

import logging
import re
import sqlite3
from collections import Counter
from collections.abc import Callable, Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass, replace
from functools import partial
from math import inf
from pathlib import Path
from typing import Final

import trio

from p2pledger.client.api.client import Client
from p2pledger.client.api.outcomes import Refused
from p2pledger.client.api.sending.business_rules import require_business_rules
from p2pledger.client.confidential import messages
from p2pledger.client.confidential.channel import receive_payloads
from p2pledger.client.confidential.keys import ViewingKey, wallet_seed
from p2pledger.client.confidential.messages import MAX_REQUEST_BYTES, KeeperRefused, Result, read_body
from p2pledger.client.confidential.reading import Policies, local_seeds
from p2pledger.engine.network.certificates import NodeCertificate
from p2pledger.engine.network.events import CLIENT, OBSERVER, Identity
from p2pledger.engine.network.handshake import LocalIdentity
from p2pledger.engine.network.transport.callers import Callers
from p2pledger.engine.network.transport.listening import open_listeners
from p2pledger.engine.network.transport.opening import open_session
from p2pledger.engine.network.transport.session import Session
from p2pledger.engine.rpc.connection import ConnectionLost
from p2pledger.engine.server.observability.monitoring import (
    Metrics,
    Probe,
    Status,
    blocked_status,
    find_ledger_faults,
    serving_status,
)
from p2pledger.primitives.errors import (
    BadConfiguration,
    InvalidInput,
    NodeStopped,
    P2PLedgerError,
    PeerFault,
    leaf_exceptions,
)
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.market.confidential import ReplacePoolKey, pooled_asset
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.responses.queries import Reply
from p2pledger.services.keeper.compliance import Rows
from p2pledger.services.keeper.income import Distributor
from p2pledger.services.keeper.meetings import Meetings, Seat
from p2pledger.services.keeper.register import Register, open_store
from p2pledger.services.keeper.signing import Keeper

_LOG: Final = logging.getLogger("p2pledger.keeper")
_MAX_CONNECTIONS: Final = 512
_MAX_PER_ADDRESS: Final = 64
_MAX_PER_ACCOUNT: Final = 16
_MAX_HANDSHAKES: Final = 32
_IDLE_S: Final = 60.0
_TICK_S: Final = 1.0
_RETRY_S: Final = 5.0
_MAX_RETRY_S: Final = 120.0
"""The longest pause after a failure. A refused transaction costs its fee too."""


@dataclass(frozen=True, slots=True)
class Settings:
    """The settings of a keeper's service.

    ``address`` is published for wallets; by default where the service listens. ``quota`` is each account's requests
    a minute. ``is_own_node`` promises that the client stays at a node of the keeper's.
    """

    account: bytes
    keypairs: Sequence[Keypair]
    store: Path
    host: str = "127.0.0.1"
    port: int = 0
    address: str = ""
    quota: int = 1_200
    is_own_node: bool = False
    ahead_ms: Callable[[], int] = int


async def serve(
    client: Client,
    settings: Settings,
    probe: Probe | None = None,
    *,
    task_status: trio.TaskStatus[str] = trio.TASK_STATUS_IGNORED,
) -> None:
    """Run until cancelled. It reports its address once it has caught up and published that.

    Raises BadConfiguration or InvalidInput at the start, and NodeStopped if the store fails.
    """
    await require_business_rules(client)
    account, genesis = settings.account, client.genesis
    seeds = local_seeds(await Policies(client, account).of(account), settings.keypairs, genesis.network_id)
    failure: BaseException | None = None
    with open_store(settings.store, genesis.network_id + account) as db, ExitStack() as sockets:
        try:
            listeners = await open_listeners(settings.host, settings.port)
        except OSError as error:
            where, why = f"{settings.host}:{settings.port}", error.strerror or str(error)
            raise BadConfiguration("the service cannot listen", where=where, why=why, code="cannot_listen") from None
        for listener in listeners:
            sockets.callback(listener.socket.close)
        address = settings.address or f"{settings.host}:{listeners[0].socket.getsockname()[1]}"
        try:
            async with trio.open_nursery() as nursery:
                register = Register(db, client, account, list(seeds.values()))
                rows = Rows(client, is_own_node=settings.is_own_node)
                keeper = Keeper(client, account, settings.keypairs, register, rows, nursery, settings.ahead_ms)
                service = _Service(keeper, replace(settings, address=address), await keeper.keys())
                await service.publish()
                if not register.pools:
                    _LOG.warning("this account keeps no pool: see the keepers with 'p2pledger confidential pools'")
                nursery.start_soon(service.work)
                nursery.start_soon(service.review_sessions)
                nursery.start_soon(service.distribute)
                await nursery.start(partial(trio.serve_listeners, service.accept, listeners))
                if probe is not None:
                    probe.set_callbacks(service.check, service.measure)
                task_status.started(address)
        except* P2PLedgerError as errors:
            failure = leaf_exceptions(errors)[0]
        except* sqlite3.Error as errors:
            failure = leaf_exceptions(errors)[0]
        if isinstance(failure, sqlite3.Error):
            raise NodeStopped("the keeper's store has failed", where=str(settings.store), why=str(failure))
        if failure is not None:
            raise failure


class _Service:
    def __init__(self, keeper: Keeper, settings: Settings, keys: Sequence[Keypair]) -> None:
        self._keeper, self._settings, self._meetings = keeper, settings, Meetings(keeper)
        self._local = LocalIdentity(keeper.client.genesis.hash, keys[0], OBSERVER, "keeper")
        self._certificate = NodeCertificate.fresh()
        self._callers = Callers(_MAX_PER_ADDRESS, _MAX_HANDSHAKES)
        self._connections = 0
        self._sessions = Counter[bytes]()
        self._admitted: dict[Session, int] = {}
        """The open sessions, each with the height of its last review."""
        self._requests = Counter[bytes]()
        self._minute = 0.0
        self._published: set[bytes] = set()
        self._retry_at: dict[bytes, float] = {}
        self._distributor = Distributor(keeper)
        self._fault = ""
        """Why the register could not follow the ledger at the last attempt."""
        self._answered = 0

    async def check(self) -> Status:
        faults = await find_ledger_faults({"the ledger": self._keeper.client.final_height})
        if faults or self._fault:
            return blocked_status(*faults.values(), self._fault)
        pools = self._keeper.register.pools
        hidden = [asset_text(asset) for asset in pools if asset in self._retry_at]
        return serving_status(
            "" if pools else "this account keeps no pool",
            f"wallets cannot find the pool of {', '.join(hidden)}" if hidden else "",
        )

    def measure(self, metrics: Metrics) -> None:
        register, failing = self._keeper.register, self._distributor.failing_steps
        metrics.add("keeper_height", "Height that its register has reached.", register.height)
        metrics.add("keeper_pools", "Pools that it keeps.", len(register.pools))
        metrics.add("keeper_sessions", "Open sessions of wallets.", self._sessions.total())
        metrics.add("keeper_requests_total", "Requests of wallets that it has carried out.", self._answered)
        metrics.add("keeper_failing_payouts", "Steps of income and redemptions whose last attempt failed.", failing)

    async def publish(self) -> None:
        """Publish the service's address in each pool, and a viewing key if the pool has none of this keeper's.

        Each pool gets the address once.
        """
        keeper, address = self._keeper, self._settings.address
        async with keeper.current():
            pools, keys = list(keeper.register.pools.values()), await keeper.keys()
        self._local = replace(self._local, keypair=keys[0])
        for pool in pools:
            if trio.current_time() < self._retry_at.get(pool.asset, -inf):
                continue
            key = keeper.register.viewing_key(pool.asset, pool.keys.keeper_key) if pool.has_keeper_key else None
            is_known = pool.address == address or (pool.address and pool.asset in self._published)
            if pool.status != "closed" and (key is None or not is_known):
                seed = wallet_seed(keys[0], keeper.client.genesis.network_id)
                key = key or ViewingKey.derive(seed, pool.keys.version + 1, pool.asset)
                outcome = await keeper.transact([ReplacePoolKey(keeper.account, pool.asset, key.pool_key(), address)])
                if not outcome.ok:  # The other pools are served all the same.
                    _LOG.warning("wallets cannot find the pool of %s: %s", asset_text(pool.asset), Refused(outcome))
                    self._retry_at[pool.asset] = trio.current_time() + _MAX_RETRY_S
                    continue
                if not pool.has_keeper_key:
                    taken = "the pool of %s had another keeper: to finish its distributions, add its keys and delete %s"
                    _LOG.warning(taken, asset_text(pool.asset), self._settings.store)
                _LOG.info("serving the pool of %s at %s", asset_text(pool.asset), address)
            self._published.add(pool.asset)
            self._retry_at.pop(pool.asset, None)

    async def work(self) -> None:
        while True:
            await trio.sleep(_TICK_S)
            try:
                await self.publish()
                self._fault = ""
            except ConnectionLost:
                await self._keeper.client.reconnect()
            except P2PLedgerError as error:
                self._fault = error.what
                _LOG.warning("%s", error)
                await trio.sleep(_RETRY_S)

    async def review_sessions(self) -> None:
        """End the sessions of replaced keys, also those that are idle or wait for a counterparty."""
        keeper = self._keeper
        while True:
            await trio.sleep(_TICK_S)
            height = keeper.register.height
            for session in [each for each, reviewed in self._admitted.items() if reviewed != height]:
                with suppress(P2PLedgerError):  # ``work`` follows the ledger, and reports its failures.
                    policy = await keeper.policy(bytes.fromhex(session.identity.name))
                    if session.identity.node_key not in dict(policy.keys):
                        session.end("stranger", "the session's key was replaced")
                    elif session in self._admitted:
                        self._admitted[session] = height

    async def distribute(self) -> None:
        while True:
            await self._distributor.run_once()
            await trio.sleep(_TICK_S)

    async def accept(self, stream: trio.SocketStream) -> None:
        self._connections += 1
        try:
            with self._callers.track_connection(stream) as caller, suppress(P2PLedgerError):
                if self._connections <= _MAX_CONNECTIONS and caller.connections <= caller.limit:
                    with ExitStack() as turn:
                        await self._callers.begin_handshake(caller, turn)
                        session = await open_session(
                            stream,
                            self._local,
                            self._certificate,
                            is_server=True,
                            admit=_admit,
                            queue_limit_bytes=2 * messages.MAX_RESPONSE_BYTES,
                            frame_limit_bytes=MAX_REQUEST_BYTES,
                            greets_second=False,
                        )
                    await self._converse(session)
        finally:
            self._connections -= 1

    async def _converse(self, session: Session) -> None:
        account, seats = bytes.fromhex(session.identity.name), list[Seat]()
        with ExitStack() as ending:
            async with receive_payloads(session, cancels=True) as payloads:
                is_admitted, checked_height = False, 0
                while True:
                    payload = b""
                    with trio.move_on_after(_IDLE_S if is_admitted else _RETRY_S), suppress(trio.EndOfChannel):
                        payload = await payloads.receive()
                    if not payload:
                        return
                    try:
                        if not is_admitted:
                            await self._authenticate(account, session.identity.node_key)
                            if self._sessions[account] >= _MAX_PER_ACCOUNT:
                                raise KeeperRefused(f"the account has {_MAX_PER_ACCOUNT} sessions already", code="busy")
                            self._sessions[account] += 1
                            ending.callback(self._end, account, seats)
                            self._admitted[session] = 0
                            ending.callback(self._admitted.pop, session)
                            is_admitted, checked_height = True, self._keeper.register.height
                        self._charge(account)
                        if checked_height != self._keeper.register.height:  # The key may have been replaced.
                            await self._authenticate(account, session.identity.node_key)
                            checked_height = self._keeper.register.height
                        response = await self._answer(account, messages.decode_request(payload), seats)
                    except (InvalidInput, PeerFault) as error:
                        session.send(messages.encode_response(error))
                        return
                    except P2PLedgerError as error:
                        _LOG.warning("a request failed: %s", error)
                        busy = KeeperRefused(
                            "the keeper cannot serve the request at the moment", why=error.what, code="busy"
                        )
                        session.send(messages.encode_response(busy))
                        return
                    self._answered += 1
                    session.send(messages.encode_response(response))

    async def _authenticate(self, account: bytes, key: bytes) -> None:
        async with self._keeper.current():
            if key not in dict((await self._keeper.policy(account)).keys):
                raise KeeperRefused("the session's key is not one of the account's", code="stranger")

    def _end(self, account: bytes, seats: list[Seat]) -> None:
        self._sessions -= Counter([account])
        for seat in seats:
            self._meetings.leave(seat)

    def _charge(self, account: bytes) -> None:
        if (minute := trio.current_time() // 60) != self._minute:
            self._minute, self._requests = minute, Counter()
        self._requests[account] += 1
        is_own = account == self._keeper.account or pooled_asset(account) in self._keeper.register.pools
        if self._requests[account] > self._settings.quota and not is_own:
            raise KeeperRefused(
                f"the account has used up its quota of {self._settings.quota} requests a minute", code="busy"
            )

    async def _answer(self, account: bytes, request: messages.Request, seats: list[Seat]) -> Reply:
        keeper = self._keeper
        match request:
            case messages.Blind(asset, reference):
                return messages.Blinded(await keeper.blind(account, asset, reference))
            case messages.Begin(asset, marker, former):
                return await keeper.position(account, asset, marker, former)
            case messages.Lodge(tickets):
                await keeper.lodge(account, tickets)
                return messages.Nothing()
            case messages.TicketFor(receiver):
                return messages.Ticket(await keeper.ticket_for(account, receiver))
            case messages.Income(asset, in_public):
                return await self._distributor.report_waiting(account, asset, in_public=in_public)
            case messages.Settle(body, signatures, consent):
                transaction = read_body(body)
                if len(transaction.operations) != 1:
                    raise KeeperRefused("only a trade may have more than one operation", code="bad_transaction")
                return Result.of(await keeper.submit(transaction, dict(signatures), {0: (account, consent)}))
            case messages.Cosign(body, consent):
                return messages.Signatures(tuple((await keeper.cosign(read_body(body), account, consent)).items()))
            case messages.Meet() if not seats or seats[0].request == request:
                seats[:] = seats or [self._meetings.sit(account, request)]
                return messages.Ticket(await self._meetings.ticket(seats[0]))
            case messages.Offer() if seats:
                return messages.Body((await self._meetings.offer(seats[0], request)).encode())
            case messages.Sign() if seats:
                return Result.of(await self._meetings.sign(seats[0], request))
        raise PeerFault(
            "a session handles one trade, which must begin with a request to meet the counterparty", code="out_of_turn"
        )


def _admit(identity: Identity) -> tuple[str, str] | None:
    is_wallet = identity.role == CLIENT and re.fullmatch("[0-9a-f]{64}", identity.name)
    return None if is_wallet else ("stranger", "a wallet's session is named after its account")
