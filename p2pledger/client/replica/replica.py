"""A running replica. It lives on one event loop, Trio or asyncio, and so does the state machine.

    follow    applies the feed's entries, and wakes the calls that wait for them
    publish   appends the digest of the newest checkpoint to the channel
    save      writes a snapshot now and then. The ledger is the log, so a crash only repeats later entries

``bridge`` runs a call in the ledger's Trio run.
"""

from __future__ import annotations

import logging
import os
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Iterator, Mapping, Sequence
from contextlib import ExitStack, asynccontextmanager, contextmanager, suppress
from copy import deepcopy
from dataclasses import dataclass, field
from functools import partial
from hashlib import sha256
from itertools import chain
from pathlib import Path
from types import TracebackType, UnionType
from typing import Final, Literal, Protocol, Required, TypedDict
from weakref import WeakValueDictionary

import anyio

from p2pledger.client.api.ledger import Ledger
from p2pledger.client.api.sending.deliveries import idempotency_conflict_error
from p2pledger.client.replica.directory import ReplicaDirectory
from p2pledger.client.replica.entries import Diverged, MachineFailed, ReplicaStopped
from p2pledger.client.replica.feed import Feed
from p2pledger.client.replica.link import LedgerLink, Payment, open_light_client
from p2pledger.client.replica.state import (
    BARRIER_TAG,
    COMMAND_TAG,
    DIGEST_TAG,
    MAX_VERSION,
    Disagreement,
    Migrations,
    ReplicaState,
    Result,
    StateMachine,
    fingerprint_of,
)
from p2pledger.engine.rpc.connection import TimedOut
from p2pledger.engine.storage.files import write_durably
from p2pledger.primitives.chain.idempotency import NO_KEY, require_key
from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.conversions import convert_argument, convert_buffer, convert_integer
from p2pledger.primitives.errors import BadConfiguration, InvalidInput, P2PLedgerError, PeerFault
from p2pledger.primitives.market.channels import IDEMPOTENT_COMMAND_TAG, MAX_DATA_BYTES
from p2pledger.primitives.reasons import Reason

_LIGHT_CLIENT_FILE: Final = "validators.light"
_MAX_SAVE_TIME_FRACTION: Final = 0.05
"""The maximum fraction of the event loop's time that is spent on saving snapshots."""
_TIMEOUT_S: Final = 60.0
_LAGGING_AFTER_S: Final = 5.0
"""More than twice the time for which a node holds the request of an idle replica."""
_log: Final = logging.getLogger("p2pledger")
_used_machines: Final = WeakValueDictionary[int, StateMachine]()
"""The state machines already in use, by ``id`` because a machine need not be hashable."""


class LoopBridge(Protocol):
    def __call__[T](self, call: Callable[[], Awaitable[T]], /) -> Awaitable[T]: ...


class Options(TypedDict, total=False):
    """The fields of ``Settings``, as keyword arguments."""

    owner: Required[str]
    channel: Required[str]
    by: str
    directory: str | Path | None
    start_from: bytes
    witnesses: Sequence[str] | None
    checkpoint_every: int
    save_every_s: float
    timeout_s: float
    trust_node: bool
    version: int
    migrations: Migrations | None
    share_directory: bool
    trusted_block: str


@dataclass(frozen=True, slots=True)
class Settings:
    """The arguments of ``replicate``."""

    owner: str
    channel: str
    by: str = ""
    directory: str | Path | None = None
    start_from: bytes = b""
    witnesses: Sequence[str] | None = None
    checkpoint_every: int = 1_000
    save_every_s: float = 5.0
    timeout_s: float = _TIMEOUT_S
    trust_node: bool = False
    version: int = 0
    migrations: Migrations | None = None
    share_directory: bool = False
    trusted_block: str = ""

    def __post_init__(self) -> None:
        for name in ("start_from", "checkpoint_every", "save_every_s", "timeout_s", "version"):
            object.__setattr__(self, name, convert_argument(getattr(self, name)))
        for name in ("owner", "channel", "by"):
            _require_type(name, getattr(self, name), str, "a name")
        _require_type("directory", self.directory, str | os.PathLike | None, "a path")
        _require_type("start_from", self.start_from, bytes, "the bytes that export returns")
        for name in ("trust_node", "share_directory"):
            _require_type(name, getattr(self, name), bool, "True or False")
        if self.trust_node and self.trusted_block:
            raise InvalidInput("trusted_block has no effect on the entries of trust_node", code="usage")
        migrations: object = {} if self.migrations is None else self.migrations
        if not isinstance(migrations, Mapping) or not all(map(callable, migrations.values())):
            raise InvalidInput("migrations must map versions to functions", code="usage")
        if not all(type(each) is int and 0 <= each <= MAX_VERSION for each in (self.version, *migrations)):
            raise InvalidInput("a version must be an integer from 0 to 2**64 - 1", code="usage")
        _require_type("checkpoint_every", self.checkpoint_every, int, "an integer")
        for name in ("save_every_s", "timeout_s"):
            _require_type(name, getattr(self, name), int | float, "a number")
        if self.checkpoint_every < 1 or not self.save_every_s > 0:
            raise InvalidInput("checkpoint_every and save_every_s must be positive", code="usage")
        names: object = () if self.witnesses is None else self.witnesses
        if isinstance(names, str) or not isinstance(names, Collection) or any(type(each) is not str for each in names):
            raise InvalidInput("witnesses must be a list of names", code="usage")


def _require_type(name: str, value: object, kind: type | UnionType, wanted: str) -> None:
    if not isinstance(value, kind):
        raise InvalidInput(f"{name} must be {wanted}, not {type(value).__name__}", code="usage")


@dataclass(frozen=True, slots=True)
class ReplicaStatus:
    """A replica's health, from ``Replica.status``."""

    state: Literal["current", "lagging", "failed", "closed"]
    """A running replica is ``lagging`` while ``lag_s`` exceeds 5."""
    version: int
    """The version of its state machine."""
    position: int
    """The number of entries that it has processed."""
    lag_entries: int
    """The number of further entries that it knows of. Without a node it learns of none."""
    lag_s: float
    """The time since it was last known to have all entries of an up-to-date node. About 0 to 2 in an idle channel."""
    reason: str
    """Its error if it has stopped, the last fault of a node if it is lagging, or a note that witnesses disagree."""
    witness_versions: dict[str, int]
    """The version in each witness's last digest since the start, by hexadecimal account id."""
    disagreeing_witnesses: tuple[str, ...]
    """The hexadecimal account ids of the witnesses whose newest comparable digest differs from this replica's."""


@dataclass(slots=True)
class _Waiter:
    done: anyio.Event = field(default_factory=anyio.Event)
    result: Result | None = None


class Replica[MachineT: StateMachine]:
    """A running replica, from ``replicate``. Any number of tasks of one event loop may share it."""

    def __init__(
        self, machine: MachineT, state: ReplicaState, link: LedgerLink, bridge: LoopBridge, saved_position: int
    ) -> None:
        self._machine, self._loop = machine, anyio.lowlevel.current_token()
        self._state, self._link, self._bridge = state, link, bridge
        self._feed: Feed = link.feed(state.cursor)
        self._failure: Exception | None = None
        self._failure_traceback: TracebackType | None = None
        self._on_failure: Callable[[], None] = lambda: None
        self._position, self._current_at_s = state.cursor.position, self._feed.current_at_s
        self._has_caught_up = False
        self._height = 0
        """The height up to which the state reflects all entries."""
        self._is_confirmed = False
        """Whether the feed has verified the replica's cursor against the ledger.

        No snapshot is saved until then, so that a wrong ``start_from`` cannot overwrite the saved state.
        """
        self._progress_event = anyio.Event()
        self._waiters: dict[bytes, list[_Waiter]] = {}
        """The waiting calls, by the header of their entry."""
        self._calls: set[anyio.CancelScope] = set()
        self._witnesses: Collection[bytes] = ()
        self._barrier_lock = anyio.Lock()
        self._barriers_begun = self._barrier_passed = 0
        self._saved_position = saved_position

    @property
    def machine(self) -> MachineT:
        """The local state, which may lag behind the channel. It changes only while the caller awaits.

        After MachineFailed or Diverged it raises that error, because the state is half-applied or wrong.
        """
        if not self._state.is_consistent:
            self._require_running()
        return self._machine

    @machine.setter
    def machine(self, machine: MachineT) -> None:
        self._machine = machine

    @property
    def position(self) -> int:
        """The number of the channel's entries that the state reflects."""
        return self._position

    @property
    def disagreements(self) -> tuple[Disagreement, ...]:
        """The last 256 digests since the start that differed from this replica's. Each was also logged."""
        return tuple(self._state.disagreements)

    def status(self) -> ReplicaStatus:
        """Return the replica's state and lag. It never waits, and works in any thread and after a stop."""
        failure, position, lag_s = self._failure, self._position, time.monotonic() - self._current_at_s
        state: Literal["current", "lagging", "failed", "closed"] = "current"
        disagreeing = tuple(each.hex() for each in self._state.disagreeing_authors() if each in self._witnesses)
        reason = f"its state differs from that of {len(disagreeing)} of its witnesses" if disagreeing else ""
        if failure is not None:
            state, reason = "closed" if getattr(failure, "code", "") == "closed" else "failed", str(failure)
        elif lag_s > _LAGGING_AFTER_S:
            state, reason = "lagging", self._feed.last_fault
        versions = {author.hex(): version for author, version in self._state.witness_versions.items()}
        lag_entries = max(0, self._feed.known_count - position)
        return ReplicaStatus(state, self._state.version, position, lag_entries, lag_s, reason, versions, disagreeing)

    async def submit(
        self, data: bytes, *, once: str = NO_KEY, pay: Payment | None = None, timeout_s: float = _TIMEOUT_S
    ) -> bytes:
        """Append up to 32,768 bytes, and return the result of ``apply`` when this replica has applied them.

        A repeat with the same ``once`` and author returns the first result, at any replica, and pays nothing. A
        refused entry does not use its key. ``pay`` settles together with the entry, or neither does. Raises Refused,
        or TimedOut if the entry may still be applied.
        """
        data = convert_buffer(data)
        if type(data) is not bytes or len(data) > MAX_DATA_BYTES:
            raise InvalidInput(f"an entry must be a bytes object of at most {MAX_DATA_BYTES:,} bytes", code="bad_field")
        _require_type("once", once, str, "a string")
        require_key(once)
        _require_type("pay", pay, Payment | None, "a Payment(target, asset, amount)")
        key = sha256(once.encode(errors="surrogatepass")).digest()[:16]
        header = IDEMPOTENT_COMMAND_TAG + key if once else COMMAND_TAG + os.urandom(16)
        hint = "Repeat the call with the same once" if once else "Without once, a repeat could apply it twice"
        with self._enforce_timeout(timeout_s, "the entry was not applied", f"It may still be applied. {hint}"):
            self._require_author()
            transfers = []
            if pay:
                with self._cancel_on_stop():
                    transfers.append(await self._bridge(partial(self._link.transfer_of, pay)))
                self._require_running()
            if result := self._state.result_of(self._link.author, header):
                await self._confirm_history()
            else:
                result = await self._append(header, data, transfers)
        if result is None:
            raise InvalidInput(
                f"{once!r} was used for an earlier payment, so this call has paid nothing",
                why="its result is no longer remembered, or the channel was closed and opened again",
                hint="Give each entry its own idempotency key",
                code="name_reused",
            )
        if result.fingerprint != fingerprint_of(data, transfers):
            raise idempotency_conflict_error(once)
        return result.value

    async def read(self, *, timeout_s: float = _TIMEOUT_S) -> MachineT:
        """Return the machine once it reflects every entry that was final before this call: a linearizable read.

        It appends an empty entry, which concurrent reads share. Raises Refused or TimedOut.
        """
        self._require_author()
        needed = self._barriers_begun + 1
        with self._enforce_timeout(timeout_s, "the read was not confirmed"):
            async with self._barrier_lock:
                if self._barrier_passed < needed:
                    self._barriers_begun += 1
                    await self._append(BARRIER_TAG + os.urandom(16), b"", ())
                    self._barrier_passed = self._barriers_begun
        return self.machine

    async def wait_for(self, position: int, *, timeout_s: float = _TIMEOUT_S) -> MachineT:
        """Return the machine once it has reached a position, such as another replica's. Raises TimedOut."""
        position = convert_integer(position)
        _require_type("position", position, int, "an integer")
        with self._enforce_timeout(timeout_s, f"position {position:,} was not reached"):
            await self._wait_until(lambda: self.position >= position)
        return self.machine

    async def query[T](
        self,
        select: Callable[[MachineT], T],
        *,
        linearizable: bool = False,
        min_position: int = 0,
        timeout_s: float = _TIMEOUT_S,
    ) -> T:
        """Call ``select`` with the machine between two entries, and return a deep copy of its result.

        ``select`` must not change the machine. ``linearizable`` first waits as ``read`` does, and ``min_position`` as
        ``wait_for`` does. A stopped replica raises its error.
        """
        if not callable(select):
            raise InvalidInput("select must be a function that takes the state machine", code="usage")
        began_s = anyio.current_time()
        await self.wait_for(min_position, timeout_s=timeout_s)
        if linearizable:
            await self.read(timeout_s=round(timeout_s - (anyio.current_time() - began_s), 2))
        selected = select(self.machine)
        try:
            return deepcopy(selected)
        except TypeError as error:
            hint = "Use query with a function that returns plain values, such as a list"
            raise InvalidInput("the state cannot be copied", why=str(error), hint=hint, code="usage") from None

    def export(self) -> bytes:
        """Return a snapshot of the replica, for ``start_from`` of another."""
        self._require_running()
        try:
            return self._state.export()
        except MachineFailed as error:
            self._stop(error)
            raise

    async def _confirm_history(self) -> None:
        """Make sure that the ledger still has the entries that this replica has applied. A restore can undo them."""
        cursor, head = self._state.cursor, (0, b"")
        with self._cancel_on_stop():
            head = await self._bridge(self._link.fetch_head)
        if head[0] > self.position:
            await self._wait_until(lambda: self.position >= head[0])
        elif head not in [(each.position, each.running_hash) for each in (cursor, self._state.cursor)]:
            await self._append(BARRIER_TAG + os.urandom(16), b"", ())  # The feed delivers it, or stops the replica.
        self._require_running()

    def _require_running(self) -> None:
        if self._link.was_restored_below(self._state.cursor.height):
            self._stop(self._feed.history_mismatch_error())
        if self._failure is not None:
            raise self._failure.with_traceback(self._failure_traceback)  # Otherwise it grows with each call.

    def _require_author(self) -> None:
        self._require_running()
        if not self._link.author:
            raise InvalidInput(
                "this replica is read-only", hint="To append entries, start it with the argument 'by'", code="usage"
            )

    @contextmanager
    def _enforce_timeout(self, timeout_s: float, what: str, hint: str = "") -> Iterator[None]:
        timeout_s = convert_integer(timeout_s)
        _require_type("timeout_s", timeout_s, int | float, "a number")
        if self._failure is None and anyio.lowlevel.current_token() != self._loop:
            remedy = "Use aio.replicate or sync.replicate, which serve any loop or thread"
            raise InvalidInput("this replica belongs to another event loop", hint=remedy, code="wrong_loop")
        with anyio.move_on_after(timeout_s) as scope:
            yield
        if scope.cancelled_caught:
            raise TimedOut(f"{what} within {timeout_s:g} s", why=self._feed.last_fault, hint=hint)

    @contextmanager
    def _cancel_on_stop(self) -> Iterator[None]:
        with anyio.CancelScope() as scope:
            self._calls.add(scope)
            try:
                yield
            finally:
                self._calls.remove(scope)

    async def _wait_until(self, condition: Callable[[], bool]) -> None:
        await anyio.lowlevel.checkpoint_if_cancelled()
        while self._failure is None and not condition():
            await self._progress_event.wait()
        self._require_running()

    async def _append(self, header: bytes, data: bytes, transfers: Sequence[Transfer]) -> Result | None:
        """Append an entry, and return its result once the verified feed has delivered it.

        A refusal is taken on the node's word, but a success is not. Return None if an earlier entry already made a
        payment under the same idempotency key, and the replica has no result for that entry.
        """
        self._require_running()
        waiters = self._waiters.setdefault(header, [])
        waiters.append(waiter := _Waiter())
        try:
            with self._cancel_on_stop():
                outcome = await self._bridge(partial(self._link.append, header, data, transfers, float("inf")))
                if outcome.reason is Reason.IDENTIFIER_USED:  # The entry that paid is in that block or an earlier one.
                    await self._wait_until(lambda: waiter.result is not None or self._height >= outcome.height)
                elif waiter.result is None:
                    outcome.check()
                    await waiter.done.wait()
        finally:
            waiters.remove(waiter)
            if not waiters:
                del self._waiters[header]
        if waiter.result is None:
            self._require_running()
        return waiter.result

    def _stop(self, failure: Exception) -> None:
        if self._failure is None:
            self._failure, self._failure_traceback = failure, failure.__traceback__
        self._progress_event.set()
        for call in self._calls:
            call.cancel()

    async def _follow_feed(self, directory: ReplicaDirectory | None) -> None:
        link, end_position = self._link, 0
        while True:
            page, self._is_confirmed = await self._bridge(self._feed.read), True
            self._require_running()
            self._witnesses = {link.owner, *page.writers} if link.witnesses is None else link.witnesses
            if page.end_position != end_position:
                end_position = page.end_position
                backlog = chain((entry for entry, _ in page.entries), self._feed.peek_digests())
                plan = partial(self._state.plan_checkpoints, backlog, self._witnesses)
                if page.is_last:
                    plan()
                else:  # It reads the whole backlog.
                    await anyio.to_thread.run_sync(plan)
            for entry, cursor in page.entries:
                try:
                    result = self._state.advance(entry, cursor, self._witnesses, page.end_position)
                except Diverged as error:
                    if directory is not None:
                        directory.mark_diverged(self._state.version)
                        error.hint += f", and remove {directory.snapshot_path(self._state.version)} if it exists"
                    if self._state.migrations:
                        error.hint += ". If it diverges again, start without migrations"
                    raise
                self._position = entry.position
                for waiter in self._waiters.get(entry.header, ()) if entry.author == link.author else ():
                    waiter.result = waiter.result or result
                    waiter.done.set()
            self._has_caught_up = page.is_last
            if page.is_last:
                self._height, self._current_at_s = page.height, self._feed.current_at_s
            self._progress_event.set()
            self._progress_event = anyio.Event()
            if not page.is_last:
                await anyio.lowlevel.checkpoint()

    async def _publish_checkpoints(self) -> None:
        """Keep publishing checkpoint digests. After catching up, publish only the newest."""
        checkpoints, author, position = self._state.checkpoints, self._link.author, 0

        def has_new_checkpoint() -> bool:
            return self._has_caught_up and bool(checkpoints) and checkpoints[-1].position > position

        while author:
            await self._wait_until(has_new_checkpoint)
            newest = checkpoints[-1]
            position = newest.position
            if newest.published.get(author) != newest.digest:
                try:
                    append = partial(self._link.append, DIGEST_TAG, newest.announcement, (), _TIMEOUT_S)
                    (await self._bridge(append)).check()
                except P2PLedgerError as error:
                    _log.warning("the digest of position %d was not published: %s", position, error)

    async def _save_regularly(self, directory: ReplicaDirectory, every_s: float) -> None:
        took_s = 0.0
        while True:
            await anyio.sleep(max(every_s, took_s / _MAX_SAVE_TIME_FRACTION))
            took_s = await self._save(directory)

    async def _save(self, directory: ReplicaDirectory) -> float:
        """Save a snapshot, and return the time for which it occupied the event loop."""
        state, position, began_s = self._state, self.position, time.perf_counter()
        if not (state.is_consistent and self._is_confirmed):
            return 0.0
        with _translate_disk_errors(path := directory.snapshot_path(state.version)):
            if not directory.has_lock and directory.try_lock():
                self._saved_position, _ = directory.load(state, state.version)
            if not directory.has_lock or position <= self._saved_position:
                return 0.0
            data, took_s = state.export(), time.perf_counter() - began_s
            if not path.exists():
                directory.marker_path(state.version).unlink(missing_ok=True)
            await anyio.to_thread.run_sync(partial(write_durably, path, data, mode=0o600))
        self._saved_position = position
        return took_s

    @asynccontextmanager
    async def _run_tasks(
        self, directory: ReplicaDirectory | None, settings: Settings, deadline_s: float
    ) -> AsyncIterator[None]:
        """Run the replica's tasks.

        A failure cancels the block, so that nobody reads a wrong state. No error is wrapped in a group.
        """

        async def run_guarded(work: Callable[[], Awaitable[None]]) -> None:
            try:
                with _translate_disk_errors(directory.path if directory else None):
                    await work()
            except Exception as error:
                self._stop(error)
                self._on_failure()
                tasks.cancel_scope.cancel()

        async def close_feed() -> None:
            self._feed.close()

        failure: BaseException | None = None
        try:
            async with anyio.create_task_group() as tasks:
                for work in (
                    partial(self._follow_feed, directory),
                    partial(self._wait_until, lambda: False),  # It raises the failure of an export.
                    self._publish_checkpoints,
                    partial(self._bridge, self._feed.monitor_lag),
                ):
                    tasks.start_soon(run_guarded, work)
                if directory is not None:
                    tasks.start_soon(run_guarded, partial(self._save_regularly, directory, settings.save_every_s))
                try:
                    with anyio.CancelScope(deadline=deadline_s) as starting:
                        await self._wait_until(lambda: self._has_caught_up)
                    if starting.cancelled_caught:
                        raise _catch_up_timeout_error(settings, self._feed.last_fault)
                    yield
                except anyio.get_cancelled_exc_class():
                    raise
                except BaseException as error:
                    failure = error
                tasks.cancel_scope.cancel()
        finally:
            failure = failure or self._failure
            self._stop(closed_error() if self._state.is_consistent else MachineFailed("the machine was interrupted"))
            with anyio.CancelScope(shield=True):
                with suppress(P2PLedgerError):  # The ledger may be closed.
                    await self._bridge(close_feed)
                if directory is not None:
                    await self._save(directory)
        if failure is not None:
            raise failure


@contextmanager
def _translate_disk_errors(path: Path | None) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        where, why = str(error.filename or path or ""), error.strerror or str(error)
        raise ReplicaStopped("the replica cannot use its files", where=where, why=why, code="disk") from None


def closed_error() -> ReplicaStopped:
    return ReplicaStopped("the replica is closed", hint="Use it inside of its with block", code="closed")


def _catch_up_timeout_error(settings: Settings, why: str) -> TimedOut:
    hint = "A long backlog needs a larger timeout_s, or start_from"
    return TimedOut(f"the replica did not catch up within {settings.timeout_s:g} s", why=why, hint=hint)


def _restore(state: ReplicaState, directory: ReplicaDirectory | None, start_from: bytes) -> int:
    """Restore the newest snapshot that this version can use. Return the position of its own saved one."""
    try:
        given_position = state.snapshot_position(start_from) if start_from else 0
    except PeerFault as fault:
        raise BadConfiguration("start_from cannot be used", why=str(fault), code=fault.code) from None
    saved = [directory.load(state, each) for each in (state.version, *state.migrations)] if directory else [(0, b"")]
    position, newest = max([*saved, (given_position, start_from)], key=lambda each: each[0])
    if position:
        state.restore(newest)
    return saved[0][0]


def _claim_machine(machine: StateMachine) -> None:
    """Validate a state machine. Refuse one that another replica has used, since it would apply entries twice."""
    for name in ("apply", "snapshot", "restore"):
        if not callable(getattr(machine, name, None)):
            raise InvalidInput(f"the state machine has no method {name}", code="usage")
    if id(machine) in _used_machines:
        hint = "Create a new one for each call. To keep its state, pass directory or start_from"
        raise InvalidInput("this state machine was passed to replicate before", hint=hint, code="usage")
    try:
        _used_machines[id(machine)] = machine
    except TypeError:
        hint = "Add '__weakref__' to its __slots__, or weakref_slot=True to its dataclass"
        raise InvalidInput("the state machine must allow weak references", hint=hint, code="usage") from None


@asynccontextmanager
async def open_replica[MachineT: StateMachine](
    ledger: Ledger, bridge: LoopBridge, machine: MachineT, settings: Settings
) -> AsyncIterator[Replica[MachineT]]:
    _claim_machine(machine)
    path = Path(settings.directory) if settings.directory else None
    deadline_s = anyio.current_time() + settings.timeout_s
    with ExitStack() as opened:
        directory = light_file = None
        if path is not None:
            with _translate_disk_errors(path):
                directory = ReplicaDirectory(path, settings.share_directory)
            opened.callback(directory.unlock)
            light_file = path / _LIGHT_CLIENT_FILE
        may_write = directory is not None and directory.has_lock
        light = open_light_client(ledger.client.genesis, light_file, settings.trusted_block, may_write=may_write)
        link = LedgerLink(ledger, settings.channel, light, settings.trust_node)
        with anyio.CancelScope(deadline=deadline_s) as resolving:
            await bridge(partial(link.resolve, settings.owner, settings.by, settings.witnesses))
        if resolving.cancelled_caught:
            raise _catch_up_timeout_error(settings, ledger.client.delay_reason)
        state = ReplicaState(machine, link.identity, settings.checkpoint_every, settings.version, settings.migrations)
        with _translate_disk_errors(path):
            saved_position = _restore(state, directory, settings.start_from)
        replica = Replica(machine, state, link, bridge, saved_position)
        async with replica._run_tasks(directory, settings, deadline_s):
            yield replica
