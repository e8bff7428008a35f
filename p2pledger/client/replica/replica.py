"""A running replica. It lives on the user's event loop, Trio or asyncio, and so does the state machine.

    follow    applies the feed's entries, and wakes the calls that wait for them
    publish   appends the digest of the newest checkpoint to the channel
    save      writes a snapshot now and then. The ledger is the log, so a crash only repeats later entries

``bridge`` runs a call in the ledger's Trio run.
"""

from __future__ import annotations

import logging
import os
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Iterator, Sequence
from contextlib import ExitStack, asynccontextmanager, contextmanager, suppress
from dataclasses import dataclass, field
from functools import partial
from hashlib import sha256
from pathlib import Path
from types import UnionType
from typing import Final, Generic, Protocol, TypeVar
from weakref import WeakValueDictionary

import anyio

from p2pledger._compat.aliases import add_released_names
from p2pledger.client.api.client import TimedOut
from p2pledger.client.api.deliveries import idempotency_conflict_error
from p2pledger.client.api.ledger import Ledger
from p2pledger.client.replica.entries import ReplicaStopped
from p2pledger.client.replica.feed import Feed
from p2pledger.client.replica.link import LedgerLink, Payment
from p2pledger.client.replica.state import (
    BARRIER_TAG,
    COMMAND_TAG,
    DIGEST_TAG,
    Disagreement,
    ReplicaState,
    Result,
    StateMachine,
    fingerprint_of,
)
from p2pledger.engine.storage.files import write_durably
from p2pledger.engine.storage.lock import DirectoryLock
from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.errors import BadConfiguration, InvalidInput, P2PLedgerError, PeerFault
from p2pledger.primitives.market.channels import IDEMPOTENT_COMMAND_TAG, MAX_DATA_BYTES
from p2pledger.primitives.reasons import Reason

_T = TypeVar("_T")
MachineT = TypeVar("MachineT", bound=StateMachine)

SNAPSHOT_FILE: Final = "replica.snapshot"
_LIGHT_CLIENT_FILE: Final = "validators.light"
_MAX_SAVE_TIME_FRACTION: Final = 0.05
"""The maximum fraction of the event loop's time that is spent on saving snapshots."""
_TIMEOUT_S: Final = 60.0
_log: Final = logging.getLogger("p2pledger")
_used_machines: Final = WeakValueDictionary[int, StateMachine]()
"""The state machines already in use, by ``id`` because a machine need not be hashable."""


class LoopBridge(Protocol):
    def __call__(self, call: Callable[[], Awaitable[_T]], /) -> Awaitable[_T]: ...


@dataclass(frozen=True, slots=True)
class Settings:
    """The arguments of ``replicate``."""

    owner: str
    channel: str
    by: str
    directory: str | Path | None
    start_from: bytes
    witnesses: Sequence[str] | None
    checkpoint_every: int
    save_every_s: float
    timeout_s: float
    trust_node: bool

    def __post_init__(self) -> None:
        for name in ("owner", "channel", "by"):
            _require_type(name, getattr(self, name), str, "a name")
        _require_type("directory", self.directory, str | os.PathLike | None, "a path")
        _require_type("start_from", self.start_from, bytes, "the bytes that export returns")
        _require_type("trust_node", self.trust_node, bool, "True or False")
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


@dataclass(slots=True)
class _Waiter:
    done: anyio.Event = field(default_factory=anyio.Event)
    result: Result | None = None


class Replica(Generic[MachineT]):
    """A running replica, from ``replicate``. Any number of tasks of one event loop may share it.

    ``machine`` is the local state, which may lag behind the channel. It changes only while the caller awaits.
    """

    def __init__(
        self, machine: MachineT, state: ReplicaState, link: LedgerLink, bridge: LoopBridge, saved_position: int
    ) -> None:
        self.machine = machine
        self._state, self._link, self._bridge = state, link, bridge
        self._feed: Feed = link.feed(state.cursor)
        self._failure: Exception | None = None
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
        self._barrier_lock = anyio.Lock()
        self._barriers_begun = self._barrier_passed = 0
        self._saved_position = saved_position

    @property
    def position(self) -> int:
        """The number of the channel's entries that the state reflects."""
        return self._state.cursor.position

    @property
    def disagreements(self) -> tuple[Disagreement, ...]:
        """The last 256 digests since the start that differed from this replica's. Each was also logged."""
        return tuple(self._state.disagreements)

    async def submit(
        self, data: bytes, *, once: str = "", pay: Payment | None = None, timeout_s: float = _TIMEOUT_S
    ) -> bytes:
        """Append up to 32,768 bytes, and return the result of ``apply`` when this replica has applied them.

        A repeat with the same ``once`` and author returns the first result, at any replica, and pays nothing. A
        refused entry does not use its key. ``pay`` settles together with the entry, or neither does. Raises Refused,
        or TimedOut if the entry may still be applied.
        """
        if type(data) is not bytes or len(data) > MAX_DATA_BYTES:
            raise InvalidInput(f"an entry must be a bytes object of at most {MAX_DATA_BYTES:,} bytes", code="bad_field")
        _require_type("once", once, str, "a string")
        _require_type("pay", pay, Payment | None, "a Payment(target, asset, amount)")
        key = sha256(once.encode(errors="surrogatepass")).digest()[:16]
        header = IDEMPOTENT_COMMAND_TAG + key if once else COMMAND_TAG + os.urandom(16)
        with self._enforce_timeout(
            timeout_s, "the entry was not applied", "It may still be: repeat the call with once"
        ):
            self._require_author()
            transfers = [await self._bridge(partial(self._link.transfer_of, pay))] if pay else []
            result = self._state.result_of(self._link.author, header) or await self._append(header, data, transfers)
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
        _require_type("position", position, int, "an integer")
        with self._enforce_timeout(timeout_s, f"position {position:,} was not reached"):
            await self._wait_until(lambda: self.position >= position)
        return self.machine

    def export(self) -> bytes:
        """Return a snapshot of the replica, for ``start_from`` of another."""
        self._require_running()
        return self._state.export()

    def _require_running(self) -> None:
        if self._failure is not None:
            raise self._failure

    def _require_author(self) -> None:
        self._require_running()
        if not self._link.author:
            raise InvalidInput(
                "this replica is read-only", hint="To append entries, start it with the argument 'by'", code="usage"
            )

    @contextmanager
    def _enforce_timeout(self, timeout_s: float, what: str, hint: str = "") -> Iterator[None]:
        _require_type("timeout_s", timeout_s, int | float, "a number")
        with anyio.move_on_after(timeout_s) as scope:
            yield
        if scope.cancelled_caught:
            raise TimedOut(f"{what} within {timeout_s:g} s", why=self._feed.last_fault, hint=hint)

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
        self._failure = self._failure or failure
        self._progress_event.set()
        for waiters in self._waiters.values():
            for waiter in waiters:
                waiter.done.set()

    async def _follow_feed(self) -> None:
        link = self._link
        while True:
            page, self._is_confirmed = await self._bridge(self._feed.read), True
            witnesses = {link.owner, *page.writers} if link.witnesses is None else link.witnesses
            for entry, cursor in page.entries:
                result = self._state.advance(entry, cursor, witnesses)
                for waiter in self._waiters.get(entry.header, ()) if entry.author == link.author else ():
                    waiter.result = waiter.result or result
                    waiter.done.set()
            self._has_caught_up = page.is_last
            if page.is_last:
                self._height = page.height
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

    async def _save_regularly(self, path: Path, every_s: float) -> None:
        took_s = 0.0
        while True:
            await anyio.sleep(max(every_s, took_s / _MAX_SAVE_TIME_FRACTION))
            took_s = await self._save(path)

    async def _save(self, path: Path) -> float:
        """Save a snapshot, and return the time for which it occupied the event loop."""
        position, began_s = self.position, time.perf_counter()
        if position == self._saved_position or not (self._state.is_consistent and self._is_confirmed):
            return 0.0
        data, took_s = self._state.export(), time.perf_counter() - began_s
        with _translate_disk_errors(path):
            await anyio.to_thread.run_sync(partial(write_durably, path, data, mode=0o600))
        self._saved_position = position
        return took_s

    @asynccontextmanager
    async def _run_tasks(self, path: Path | None, settings: Settings, deadline_s: float) -> AsyncIterator[None]:
        """Run the replica's tasks.

        A failure cancels the block, so that nobody reads a wrong state. No error is wrapped in a group.
        """

        async def run_guarded(work: Callable[[], Awaitable[None]]) -> None:
            try:
                with _translate_disk_errors(path):
                    await work()
            except Exception as error:
                self._stop(error)
                tasks.cancel_scope.cancel()

        async def close_feed() -> None:
            self._feed.close()

        failure: BaseException | None = None
        try:
            async with anyio.create_task_group() as tasks:
                for work in (
                    self._follow_feed,
                    self._publish_checkpoints,
                    partial(self._bridge, self._feed.monitor_lag),
                ):
                    tasks.start_soon(run_guarded, work)
                if path is not None:
                    tasks.start_soon(run_guarded, partial(self._save_regularly, path, settings.save_every_s))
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
            self._stop(ReplicaStopped("the replica is closed", hint="Use it inside of its with block", code="closed"))
            with anyio.CancelScope(shield=True):
                with suppress(P2PLedgerError):  # The ledger may be closed.
                    await self._bridge(close_feed)
                if path is not None:
                    await self._save(path)
        if failure is not None:
            raise failure


@contextmanager
def _translate_disk_errors(path: Path | None) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        where, why = str(error.filename or path or ""), error.strerror or str(error)
        raise ReplicaStopped("the replica cannot use its files", where=where, why=why, code="disk") from None


def _catch_up_timeout_error(settings: Settings, why: str) -> TimedOut:
    hint = "A long backlog needs a larger timeout_s, or start_from"
    return TimedOut(f"the replica did not catch up within {settings.timeout_s:g} s", why=why, hint=hint)


def _restore(state: ReplicaState, path: Path | None, start_from: bytes) -> int:
    """Restore the newer of the saved and the given snapshot. Return the position of the saved one."""
    try:
        given_position = state.snapshot_position(start_from) if start_from else 0
    except PeerFault as fault:
        raise BadConfiguration("start_from cannot be used", why=str(fault), code=fault.code) from None
    saved, position = b"", 0
    if path is not None and path.exists():
        try:
            position = state.snapshot_position(saved := path.read_bytes())
        except PeerFault:
            path.replace(path.with_suffix(".damaged"))
            _log.warning("%s is damaged, so the replica applies the channel's entries again", path)
        except BadConfiguration as error:
            error.where, error.hint = str(path), "Give each replica a directory of its own"
            raise
    if position or given_position:
        state.restore(start_from if given_position > position else saved)
    return position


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
async def open_replica(
    ledger: Ledger, bridge: LoopBridge, machine: MachineT, settings: Settings
) -> AsyncIterator[Replica[MachineT]]:
    _claim_machine(machine)
    directory = Path(settings.directory) if settings.directory else None
    deadline_s = anyio.current_time() + settings.timeout_s
    path = directory and directory / SNAPSHOT_FILE
    with ExitStack() as opened:
        if directory is not None:
            with _translate_disk_errors(directory):
                directory.mkdir(mode=0o700, parents=True, exist_ok=True)
                opened.callback(DirectoryLock(directory, "a running replica").release)
        link = LedgerLink(ledger, settings.channel, directory and directory / _LIGHT_CLIENT_FILE, settings.trust_node)
        with anyio.CancelScope(deadline=deadline_s) as resolving:
            await bridge(partial(link.resolve, settings.owner, settings.by, settings.witnesses))
        if resolving.cancelled_caught:
            raise _catch_up_timeout_error(settings, ledger.client.delay_reason)
        state = ReplicaState(machine, link.identity, settings.checkpoint_every)
        with _translate_disk_errors(path):
            saved_position = _restore(state, path, settings.start_from)
        replica = Replica(machine, state, link, bridge, saved_position)
        async with replica._run_tasks(path, settings, deadline_s):
            yield replica


add_released_names(__name__)
