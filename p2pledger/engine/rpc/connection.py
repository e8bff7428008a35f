"""A session with one node. It matches answers to requests, and passes other messages on."""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import field, replace
from functools import partial
from itertools import count
from typing import Any, Final, Self

import trio

from p2pledger.engine.network.certificates import NodeCertificate
from p2pledger.engine.network.events import CLIENT, Identity
from p2pledger.engine.network.handshake import LocalIdentity, Refused
from p2pledger.engine.network.transport.opening import CannotConnect, connect, open_session
from p2pledger.engine.network.transport.session import Counters, Session
from p2pledger.engine.rpc.background import require_trio
from p2pledger.engine.rpc.client_keys import KeyReplacements
from p2pledger.primitives.backoff import Backoff
from p2pledger.primitives.chain.blocks import Header
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.messages import Answer, MarkedAnswer, Message, Query, Submit, Submitted, decode_message
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError, PeerFault
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.names import genesis_account_id

_REFUSAL_HINTS: Final = {
    "wrong_network": "The node and the genesis belong to different networks",
    "wrong_genesis": "The side that has not accepted the restart must run: p2pledger network restart accept",
    "stranger": "Use the key of a member of the network",
    "unknown_node": "Check that the genesis belongs to the node's network. If the node joined later, pass its key",
}


_MAX_NAME_BYTES: Final = 64
"""The maximum length of a session's name, in bytes."""
_BACKOFF_S: Final = Backoff(0.05, 1.0)
"""The longest pause between two rounds in which no node could be reached."""
_RESUME_TIMEOUT_S: Final = 10.0
"""How long a call searches for a node after ``Connection.suspend_session``."""


class NodeRefused(P2PLedgerError):
    """The node refused the session. ``code`` is the node's reason."""

    code = "refused"
    exit_code = 4


class ConnectionLost(P2PLedgerError):
    """The session ended. Submitted transactions may still become final: reconnect and look them up."""

    code = "connection_lost"
    exit_code = 4


class Unconfirmed(ConnectionLost):
    """Too few validators confirm what an untrusted node says.

    As after a lost session, nothing is known: submitted transactions may still become final.
    """

    code = "unconfirmed"


class TimedOut(P2PLedgerError):
    """No answer came in time, so the outcome is unknown."""

    code = "timeout"
    exit_code = 5


class RequestFailed(InvalidInput):
    """The node answered with an error code, such as ``unknown_account``, ``bad_arguments`` or ``not_ready``."""

    code = "request_failed"


@dataclass(frozen=True, slots=True)
class Endpoint:
    """A node's address. ``node_key`` pins its key, and ``keypair`` replaces the client's key for this node."""

    host: str
    port: int
    node_key: bytes | None = None
    keypair: Keypair | None = field(default=None, repr=False, compare=False)


@dataclass(slots=True)
class PendingRequest:
    """A request that waits for its answer."""

    done: trio.Event
    answer: Submitted | Answer | MarkedAnswer | None = None


class Connection:
    """A session with a node. Any number of tasks of one Trio run may use it at the same time."""

    def __init__(self, session: Session, genesis: Genesis) -> None:
        """Wrap an open session. Callers use ``connect`` instead."""
        self._loop = trio.lowlevel.current_trio_token()
        self._session = session
        self._genesis = genesis
        self._request_ids = count(1)
        self._pending_requests: dict[int, PendingRequest] = {}
        self._is_lost = False
        self._session_ended = trio.Event()
        """Set when the session has ended and all waiting calls have been notified."""
        self._session_factory: Callable[[], Awaitable[Session]] | None = None
        """Opens a new session; None if reconnecting is impossible."""
        self._nursery: trio.Nursery | None = None
        self._reconnect_lock = trio.Lock()
        self._is_suspended = False
        self._submission_session: Session | None = None
        """The session in which transactions were last submitted; None after ``reconnect`` has replaced it.

        Only the node of that session reports their outcomes.
        """
        self.trusted_header: Header | None = None
        """The block that the institution's invitation has pinned, for light clients and replicas."""
        self._restored_heights: list[int] = []
        self.times_restored = 0
        """How often the network was restored to an earlier state. Each time invalidates cached data."""
        self.times_lost = 0
        """How many sessions have ended."""
        self._task_scopes: set[trio.CancelScope] = set()
        self.seen_height = 0
        """The greatest final height that any node has shown this client."""
        self._first_height: int | None = None
        """The node's final height when the library connected, if it was read."""
        self._preferred_endpoint: Endpoint | None = None
        """The node to try first for the next session."""
        self.unreachable_reason = ""
        """Why the last search for a node failed."""
        self._describe_faults: Callable[[], str] = lambda: ""
        self._local_end: LocalIdentity | None = None
        self.key_replacements = KeyReplacements()
        self._secondary_connections: list[Connection] = []
        """Other sessions that end with this client."""
        self.failover_endpoints: Callable[[], Sequence[Endpoint]] = lambda: ()
        """Returns the current addresses of alternative nodes."""
        self._has_endpoints = False
        """Whether ``connect`` was given ``places``, and not just one address."""
        self.before_submit: Callable[[], Awaitable[None]] | None = None
        """Called before each submission, so that the client can leave a node that accepts none."""
        self.is_closed = False
        """Whether the client is closed, so that no further session will be opened."""
        self._closed = trio.Event()
        self._intercept: Callable[[Message], bool] | None = None

    @classmethod
    @asynccontextmanager
    async def connect(
        cls,
        host: str,
        port: int,
        genesis: Genesis,
        keypair: Keypair,
        *,
        name: str = "client",
        node_key: bytes | None = None,
        places: Callable[[], Sequence[Endpoint]] | None = None,
        trouble: Callable[[], str] = lambda: "",
        spare_keys: Callable[[], Iterable[Keypair]] = tuple,
    ) -> AsyncIterator[Self]:
        """Open a session with the node at an address. ``node_key`` pins the node's key.

        ``name`` is the member's name, by which a closed network recognises regulators and auditors. ``places`` returns
        other nodes to try when the session is lost; without it the client retries the same address. ``trouble`` returns
        known faults of the network, for timeout messages. ``spare_keys`` are tried if a node does not admit the key.

        Raises CannotConnect, or NodeRefused if either side rejects the other. Exceptions of the body are not wrapped in
        groups.
        """
        require_trio()
        if len(name.encode()) > _MAX_NAME_BYTES:  # it is told by the account of who is called so
            name = genesis_account_id(name).hex()
        keypair.unlock()  # A handshake has no time for a prompt.
        local, first = LocalIdentity(genesis.hash, keypair, CLIENT, name), Endpoint(host, port, node_key)
        keys = KeyReplacements(spare_keys)
        client = cls(await _open_with_valid_key(first, genesis, local, keys), genesis)
        client.key_replacements = keys

        async def reopen_session() -> Session:
            failure: P2PLedgerError | None = None
            preferred, client._preferred_endpoint = client._preferred_endpoint, None
            for place in (*([preferred] if preferred else []), *client.failover_endpoints()):
                try:
                    return await _open_with_valid_key(place, genesis, client._local_end or local, keys)
                except (CannotConnect, NodeRefused) as error:
                    failure = failure if failure and failure.code == "stranger" else error
            raise failure or CannotConnect("no node is running")

        client._session_factory, client._describe_faults, client._local_end = reopen_session, trouble, local
        client.failover_endpoints, client._has_endpoints = places or (lambda: (first,)), places is not None
        failure: BaseException | None = None
        async with trio.open_nursery() as nursery:
            client._nursery = nursery
            nursery.start_soon(client._run)
            try:
                yield client
            except BaseException as error:  # Raised again below, outside of the nursery, which would wrap it.
                failure = error
            client._shut_down()
        if failure is not None:
            raise failure

    async def aclose(self) -> None:
        """Close the client before its ``async with`` block or its cluster ends. Closing twice is harmless."""
        self.check_loop()
        self._shut_down()
        for connection in (self, *self._secondary_connections):
            await connection._session_ended.wait()

    async def wait_closed(self) -> None:
        """Wait until the client is closed. A lost session does not close it."""
        await self._closed.wait()

    def _shut_down(self) -> None:
        self._session_factory, self.is_closed = None, True
        self._closed.set()
        for connection in (self, *self._secondary_connections):
            connection.end_node_session()
        for scope in self._task_scopes:
            scope.cancel()
        self._close()

    async def reconnect(self) -> None:
        """Replace a lost session, waiting without limit for a node to answer.

        Streams that have ended stay closed. Raises ConnectionLost if the client is closed.
        """
        await _retry_until_success(self.try_reconnect)

    async def try_reconnect(self) -> bool:
        """Like ``reconnect``, but ask each node only once. Return whether there is a session."""
        has_session = await self._renew_session()
        if has_session and self._submission_session is not self._session:
            self._submission_session = None
        return has_session

    async def _renew_session(self) -> bool:
        """Replace a lost session for a read, trying each node once. ``wait_settled`` still reports the loss later."""
        self.check_loop()
        async with self._reconnect_lock:
            if self._session.close_reason is not None:
                await self._session_ended.wait()
            if self._is_lost:
                if self._session_factory is None or self._nursery is None:
                    raise self.connection_lost_error()
                try:
                    session = await self._session_factory()
                except (CannotConnect, NodeRefused) as error:
                    self.unreachable_reason = str(error)
                    return False
                self._require_open(session)
                self._session, self._is_lost, self._session_ended, self.unreachable_reason = (
                    session,
                    False,
                    trio.Event(),
                    "",
                )
                self._nursery.start_soon(self._run)
            self._is_suspended = False
            return True

    async def switch_endpoints(self, places: Callable[[], Sequence[Endpoint]], keypair: Keypair) -> None:
        """End the session, and connect to one of ``places`` using ``keypair``. It waits like ``reconnect``."""
        assert self._local_end is not None
        keypair.unlock()
        self.failover_endpoints, self._local_end = places, replace(self._local_end, keypair=keypair)
        self.end_node_session()
        await self.reconnect()

    def suspend_session(self) -> None:
        """End the session because the nodes are about to close briefly. The next call opens a new session."""
        self._is_suspended = True
        self.end_node_session()

    async def _resume_session(self) -> None:
        if self._is_suspended:
            with trio.move_on_after(_RESUME_TIMEOUT_S):  # Then the call fails, as it does where a session is lost.
                await _retry_until_success(self._renew_session)

    def check_loop(self) -> None:
        """Raise InvalidInput ``wrong_loop`` outside the session's Trio run, where a waiting task would never wake."""
        try:
            is_own = trio.lowlevel.current_trio_token() is self._loop
        except RuntimeError:
            is_own = False
        if not is_own:
            hint = "Connect in this loop, or use p2pledger.aio for asyncio and p2pledger.sync for threads"
            raise InvalidInput("this client belongs to another event loop", hint=hint, code="wrong_loop")

    def start_task(self, work: Callable[[], Awaitable[None]]) -> bool:
        """Start a task that ends with this client at the latest. False if the client is closed or has no nursery."""
        if self._nursery is None or self.is_closed:
            return False

        async def run() -> None:
            with scope:
                await work()
            self._task_scopes.remove(scope)

        self._task_scopes.add(scope := trio.CancelScope())
        self._nursery.start_soon(run)
        return True

    def start_task_soon(self, work: Callable[[], Awaitable[None]]) -> None:
        """Like ``start_task``, from any thread."""
        with suppress(trio.RunFinishedError):
            self._loop.run_sync_soon(self.start_task, work)

    def end_node_session(self) -> None:
        """End the session. ``reconnect`` opens a new one."""
        self._session.end("closed", "the client hangs up")

    def end_node_session_soon(self) -> None:
        """Like ``end_node_session``, from any thread or from a finaliser."""
        with suppress(trio.RunFinishedError):
            self._loop.run_sync_soon(self.end_node_session)

    async def roll_back(self, height: int) -> None:
        """Reset the client after the network was restored to this height, abandoning its pending transactions."""
        self.times_restored += 1
        self._restored_heights.append(height)
        self._submission_session = None
        self.seen_height = min(self.seen_height, height)
        if self._first_height is not None:
            self._first_height = min(self._first_height, height)
        self.key_replacements.trusted_until_s.clear()

    async def open_secondary[ConnectionT: Connection](self, kind: type[ConnectionT], place: Endpoint) -> ConnectionT:
        """Open a second session with the same identity, which ends with this client.

        Raises CannotConnect, NodeRefused, or ConnectionLost if the client is closed.
        """
        if self._local_end is None or self._nursery is None:
            raise self.connection_lost_error()
        session = await _open_with_valid_key(place, self._genesis, self._local_end, self.key_replacements)
        self._require_open(session)
        other = kind(session, self._genesis)
        self._secondary_connections = [one for one in self._secondary_connections if not one._is_lost] + [other]
        other.seen_height = self.seen_height
        other.trusted_header = self.trusted_header
        self._nursery.start_soon(other._run)
        return other

    def _require_open(self, new: Session) -> None:
        """Drop a new session if the client was closed during its handshake."""
        if self.is_closed:
            new.close()
            raise self.connection_lost_error()

    @property
    def delay_reason(self) -> str:
        """Return the known reason why transactions are not becoming final, or ""."""
        return " | ".join(filter(None, (self.unreachable_reason, self._describe_faults())))

    @property
    def genesis(self) -> Genesis:
        """The network's genesis."""
        return self._genesis

    @property
    def node(self) -> Identity:
        """The node at the other end."""
        return self._session.identity

    @property
    def counters(self) -> Counters:
        return self._session.counters

    def connection_lost_error(self) -> ConnectionLost:
        """Return the error that describes how the session ended."""
        return session_end_error(self._session)

    def _protocol_error(self, message: str) -> PeerFault:
        self._session.end("malformed", message)
        return PeerFault(message, where=self._session.address, code="malformed")

    def _send_request(self, kind: type[Submit] | type[Query], *values: Any) -> PendingRequest:
        self.check_loop()
        if self._is_lost:
            raise self.connection_lost_error()
        request = next(self._request_ids)
        try:
            payload = kind(request, *values).encode()
            if kind is Query:
                decode_message(payload)  # A node leaves whoever sends what is no message, and tasks share the session.
            is_queued = self._session.send(payload)
        except (TypeError, ValueError, PeerFault) as error:
            code = "bad_arguments" if isinstance(error, TypeError) else "too_large"
            raise InvalidInput("the request cannot be encoded as one message", why=str(error), code=code) from None
        if not is_queued:
            raise self.connection_lost_error()
        query = self._pending_requests[request] = PendingRequest(trio.Event())
        return query

    async def _wait_for_response(self, request: PendingRequest) -> Submitted | Answer | MarkedAnswer:
        await request.done.wait()
        if request.answer is None:
            raise self.connection_lost_error()
        return request.answer

    def _handle_notification(self, message: Message) -> bool:
        """Handle a message that is not an answer to a request. Return whether it is valid for a client to receive."""
        return False

    def _close(self) -> None:
        """Release a subclass's resources when the client is closed. The base class has none."""

    def _end_session(self) -> None:
        """End the session, and wake all waiting calls."""
        self._is_lost = True
        self.times_lost += 1
        for query in self._pending_requests.values():
            query.done.set()
        self._pending_requests.clear()
        self._session_ended.set()

    async def _run(self) -> None:
        try:
            await self._session.run(self._receive)
        finally:
            self._end_session()

    async def _receive(self, payloads: list[bytes]) -> None:
        self._dispatch(payloads)

    def _dispatch(self, payloads: list[bytes]) -> None:
        for payload in payloads:
            try:
                message = decode_message(payload)
            except PeerFault as fault:
                self._session.end(fault.code, str(fault))
                return
            if self._intercept is not None and self._intercept(message):
                continue
            if isinstance(message, Submitted | Answer | MarkedAnswer):
                query = self._pending_requests.pop(message.request, None)
                if query is not None:  # Else the node answers what nobody asked.
                    query.answer = message
                    query.done.set()
            elif not self._handle_notification(message):
                self._session.end("malformed", f"a node sent {type(message).__name__} to a client")
                return


def intercept_messages(
    connection: Connection, intercept: Callable[[Message], bool]
) -> tuple[Session, Callable[[], None], trio.Event]:
    """Offer each received message to ``intercept`` first, which returns whether it has consumed it.

    Return the current session, a function that reads it without waiting, and the event of its end. From now on the
    session writes each frame at once.
    """
    connection._intercept = intercept
    session = connection._session
    session.on_frame_queued = Session.write_nowait
    return session, partial(session.read_nowait, connection._dispatch), connection._session_ended


async def _retry_until_success(attempt: Callable[[], Awaitable[bool]]) -> None:
    """Repeat an attempt until it succeeds, with growing pauses."""
    pause_s = _BACKOFF_S.first
    while not await attempt():
        await trio.sleep(pause_s)
        pause_s = _BACKOFF_S.after(pause_s)


def session_end_error(session: Session) -> ConnectionLost:
    """Return the error that describes how a session ended."""
    what, why = f"the session with node {session.identity.name} ended", session.close_reason
    return ConnectionLost(what, where=session.address, why="" if why is None else why.sentence, hint="Connect again")


async def _open_with_valid_key(
    endpoint: Endpoint, genesis: Genesis, local: LocalIdentity, keys: KeyReplacements
) -> Session:
    """Open a session with the given key or its replacement, or else with a spare key."""
    given = endpoint.keypair or local.keypair
    keypair = keys.session_key(given)
    try:
        session = await _open_session(
            endpoint if keypair is given else replace(endpoint, keypair=keypair), genesis, local
        )
    except NodeRefused as refusal:
        for spare in keys.spares_for(keypair) if refusal.code == "stranger" else ():
            with suppress(P2PLedgerError):
                session = await _open_session(replace(endpoint, keypair=spare), genesis, local)
                keys.used_spares.add(spare.public_key)
                break
        else:
            raise
    if keys.session_key(given).public_key == keypair.public_key:
        return session
    session.close()  # The key was replaced during the handshake.
    return await _open_with_valid_key(endpoint, genesis, local, keys)


async def _open_session(endpoint: Endpoint, genesis: Genesis, local: LocalIdentity) -> Session:
    """Open a session. Raises CannotConnect if no node answers, or NodeRefused if either side rejects the other."""
    validators = {seat.key for seat in genesis.validator_set.members} | {stake.key for stake in genesis.stakes}
    validators |= {seat.key for restart in genesis.restarts for seat in restart.validators.members}
    is_open = genesis.profile == "public"

    def admit(identity: Identity) -> tuple[str, str] | None:
        # In a public network any node will do; under simplex validators may have changed since the genesis, and
        # who wants one in particular names it.
        known = identity.node_key in validators or is_open or endpoint.node_key == identity.node_key
        return None if known else ("unknown_node", "the node at this address is not a validator of the genesis")

    if endpoint.keypair is not None:
        try:
            endpoint.keypair.unlock()  # A handshake has no time for a prompt.
        except P2PLedgerError as error:
            raise CannotConnect(error.what, where=error.where, why=error.why, hint=error.hint) from None
        local = replace(local, keypair=endpoint.keypair)
    raw = await connect((endpoint.host, endpoint.port))
    try:
        return await open_session(
            raw, local, NodeCertificate.fresh(), is_server=False, admit=admit, expected_key=endpoint.node_key
        )
    except (Refused, PeerFault) as error:
        hint = _REFUSAL_HINTS.get(error.code, "")
        raise NodeRefused(error.what, where=f"{endpoint.host}:{endpoint.port}", hint=hint, code=error.code) from None
