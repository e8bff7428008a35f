"""Remembers a command that may have paid, until it has reported its outcome.

Before a command sends anything, it creates a *record*: an outbox in the folder ``unfinished`` of its directory. It
holds the outbox's lock while it runs, and deletes the file after it has printed the outcome. A file without a lock was
therefore left by an interrupted command, however that ended. An equal command takes it over:

    the command sends             the record has       the repeat
    a transaction that it signs   the signed bytes     submits the same bytes, which the ledger executes once
    through a wallet or a queue   a key, in its name   uses the same idempotency key

A running command keeps its record to itself, and a finished one has none. So equal payments that are made one after the
other, or side by side, are all made. A command with ``--once`` needs no record.

A record also stays after a refusal that the ledger does not record, because those bytes may still settle.

A command that sends anything but plain payments may undo an interrupted one, as a resumption undoes a halt. It marks
the other records as *overtaken*, with an empty file beside each. A repeat then does not take the old success for its
own.

The folder's own lock makes listing, creating and deleting records one step each.
"""

from __future__ import annotations

import fcntl
import os
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from contextvars import ContextVar
from hashlib import file_digest, sha256
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from p2pledger.primitives.errors import InvalidInput, P2PLedgerError

if TYPE_CHECKING:
    from p2pledger.client.api.client import Client
    from p2pledger.client.api.sending.outbox import Outbox
    from p2pledger.client.api.sending.tracking import TrackedTransaction
    from p2pledger.primitives.schema.schemas import Operation

FOLDER: Final = "unfinished"
MAX_AGE_MS: Final = 86_400_000
"""After this time an equal command may well be the next payment of a series, so the user has to decide."""
_OVERTAKEN: Final = ".overtaken"
_INCIDENTAL: Final = frozenset({"directory", "node", "timeout", "as_json", "max_fee", "accept_risk", "allow_stale"})
"""The options that a user may change in a repeat."""

_running: ContextVar[RunningCommand] = ContextVar("running_command")


class RunningCommand:
    """One run of a command: the transactions that it has sent, and its record if it has one."""

    def __init__(self, name: str = "", arguments: Mapping[str, Any] | None = None) -> None:
        self._name, self.arguments = name, arguments or {}
        self._resources = ExitStack()
        self._outbox: Outbox | None = None
        self._path = Path()
        self._is_taken_over = self._is_untracked = False
        self._sent_count = 0
        self._tracked: Sequence[TrackedTransaction] = ()
        self.sent_ids: list[bytes] = []
        self._is_undecided = False
        """Whether the command has reported a refusal of a transaction that may still settle."""

    @property
    def _needs_record(self) -> bool:
        is_dry = self.arguments.get("simulate") or isinstance(self.arguments.get("draft"), Path)
        directory = self.arguments.get("directory")
        return directory is not None and os.path.isdir(directory) and not (self.arguments.get("once") or is_dry)

    def automatic_key(self, *, is_untracked: bool = False) -> str:
        """Return the key of an equal command that was interrupted, or else a new one. Call it outside Trio.

        ``is_untracked`` means that a keeper or mintettes settle the payment, so that no transaction shows it.
        """
        self.watch()
        if not self._needs_record:
            return os.urandom(8).hex()
        self._is_untracked |= is_untracked
        self._open_record()
        key = self._path.suffix[1:]
        if self._is_taken_over and time.time() - self._path.stat().st_mtime > MAX_AGE_MS / 1_000:
            raise self.old_record_error(f"it had the idempotency key {key}, and may have paid")
        return key

    def watch(self) -> None:
        """Collect the transactions that the library sends from now on. Call it outside Trio."""
        from p2pledger.client.api.sending.tracking import track_transactions

        if self._name and self._tracked == ():
            self._tracked = self._resources.enter_context(track_transactions())

    def find_interrupted(self, operations: Sequence[Operation] = ()) -> bytes:
        """Return the signed transaction that an interrupted run sent at this point, or b"".

        That run had equal arguments, or began with exactly these operations.
        """
        if self._needs_record and self._outbox is None:
            with self._lock_folder() as folder:
                self._take_over(folder, operations)
        entry = self._outbox.find_by_key(str(self._sent_count)) if self._outbox else None
        return entry.signed if entry else b""

    async def store(self, signed: bytes) -> None:
        """Make the command's next transaction durable, before it is sent."""
        from p2pledger.client.api.sending.outbox import OutboxEntry

        if self._needs_record:
            await self._open_record().store([OutboxEntry.from_signed(signed, str(self._sent_count))])
        self.advance()

    def advance(self) -> None:
        """Move on to the command's next transaction."""
        self._sent_count += 1

    def overtake_others(self) -> None:
        """Mark the records of the other commands, whose effects this one may undo."""
        for folder in self._folders() if self.arguments.get("directory") is not None else ():
            with suppress(OSError), _locked(folder):
                for path in _list_records(folder):
                    if path != self._path:
                        _marker_of(path).touch()

    def require_not_overtaken(self, why: str) -> None:
        """Raise InvalidInput ``interrupted_earlier`` if a command may have undone the interrupted run's success."""
        if self._is_taken_over and _marker_of(self._path).exists():
            raise self.old_record_error(f"{why}, but a later command may have undone it", "before other changes")

    async def require_present_units(self, client: Client, operations: Sequence[Operation]) -> None:
        """Raise InvalidInput ``interrupted_earlier`` if a reorganisation has followed the run with the same key.

        Call it only if the command ``is_repeat``.
        """
        from p2pledger.client.api.checks.void_drafts import find_reorganisation_since
        from p2pledger.client.api.sending.clocks import read_node_clock

        age_ms = int(1_000 * (time.time() - self._path.stat().st_mtime))
        began_ms = (await read_node_clock(client)).time_ms - age_ms
        if event := await find_reorganisation_since(client, operations, began_ms):
            raise self.changed_units_error(event)

    @property
    def is_repeat(self) -> bool:
        """Whether the command continues an equal one that was interrupted."""
        return self._is_taken_over

    def changed_units_error(self, event: str) -> InvalidInput:
        return self.old_record_error("its quantities would now count the new units", f"before {event}")

    def old_record_error(self, why: str, when: str = "more than a day ago") -> InvalidInput:
        what = f"an equal command was interrupted {when}, so nothing new was sent"
        return InvalidInput(what, why=why, hint=self.how_to_start_anew, code="interrupted_earlier")

    @property
    def how_to_start_anew(self) -> str:
        return f"For a further transaction, give --once a new key, or delete {self._path}"

    def keep_refused(self, open_until: int) -> str:
        """Keep the record of a refused transaction that may still settle. Return the explanation, if there is one."""
        from p2pledger.primitives.chain.validity import validity_text

        if self._outbox is None:
            return ""
        self._is_undecided = True
        return (
            f"note: the refused transaction may still settle until {validity_text(open_until)}. Until then a repeat "
            "sends it again, with the same maximum fee, and afterwards a new one"
        )

    def describe_unfinished(self) -> tuple[str, str]:
        """Return the transactions that the command has sent, and what to do next. Both are empty if there are none."""
        ids = [*dict.fromkeys([*self.sent_ids, *(each.id for each in self._tracked if each.is_sent)])]
        where = f"transaction {ids[-1].hex()}" if ids else ""
        if len(ids) > 1:
            where += f", after {len(ids) - 1:,} more"
        if self._is_untracked:
            where = where or f"payment with the idempotency key {self._path.suffix[1:]}"
        return where, where and "It may have taken effect. Repeat the command, which first finds out what became of it"

    def describe_interrupted(self) -> str:
        """Name the transaction of an interrupted equal command, for an error that came before it was looked up.

        That transaction may be the cause, for example by having ended the record that the command refers to.
        """
        from p2pledger.primitives.chain.transactions import SignedTransaction

        with suppress(P2PLedgerError, OSError):
            if self._needs_record and self._outbox is None and os.listdir(Path(self.arguments["directory"], FOLDER)):
                if data := self.find_interrupted():
                    signed = SignedTransaction.decode(data, limit_bytes=len(data))
                    check = f"p2pledger tx show {signed.id.hex()} --valid-until {signed.transaction.valid_until}"
                    return f"an equal command was interrupted, and may have taken effect. Check with: {check}"
        return ""

    def close(self, error: BaseException | None) -> None:
        """Delete the record, unless the command has ended with an error after which its outcome is unknown."""
        with self._resources:
            if any(each.is_sent for each in self._tracked):
                self.overtake_others()
            if self._outbox is not None and not self._is_undecided and not (error and self._may_have_paid(error)):
                with suppress(OSError), _locked(self._path.parent):
                    self._path.unlink()
                    _marker_of(self._path).unlink(missing_ok=True)

    def _may_have_paid(self, error: BaseException) -> bool:
        if not isinstance(error, Exception | KeyboardInterrupt):  # The command has reported a refusal.
            return False
        if self._is_taken_over or self._sent_count:
            return True
        if any(each.outcome is None or each.outcome.ok or each.outcome.open_until for each in self._tracked):
            return True
        is_refusal = isinstance(error, InvalidInput) and error.code != "timeout"
        return self._is_untracked and not (is_refusal or getattr(error, "code", "") == "cannot_connect")

    def _open_record(self) -> Outbox:
        from p2pledger.client.api.sending.outbox import Outbox
        from p2pledger.engine.storage.files import sync_directory

        if self._outbox is None:
            with self._lock_folder() as folder:
                self._take_over(folder, ())
                if self._outbox is None:
                    path = folder / f"{self._digest()}.{os.urandom(8).hex()}"
                    self._keep(path, Outbox(path))
                    sync_directory(folder)
        assert self._outbox is not None
        return self._outbox

    def _take_over(self, folder: Path, operations: Sequence[Operation]) -> None:
        from p2pledger.client.api.sending.outbox import Outbox
        from p2pledger.primitives.chain.transactions import SignedTransaction

        def begins_alike(outbox: Outbox) -> bool:
            if (first := outbox.find_by_key("0")) is None:
                return False
            signed = SignedTransaction.decode(first.signed, limit_bytes=len(first.signed))
            return signed.transaction.operations == tuple(operations)

        paths = _list_records(folder)
        digest = self._digest() if paths else ""
        for path in paths:
            try:
                outbox = Outbox(path)
            except (P2PLedgerError, OSError) as error:
                if path.stem == digest and getattr(error, "code", "") != "outbox_in_use":
                    raise
                continue
            if path.stem == digest or begins_alike(outbox):
                self._is_taken_over = True
                self._keep(path, outbox)
                return
            outbox.close()

    def _keep(self, path: Path, outbox: Outbox) -> None:
        self._path, self._outbox = path, outbox
        self._resources.callback(outbox.close)

    def _digest(self) -> str:
        """Return a digest of the command and its arguments, with the contents of the files that they name."""
        given = sorted((name, _plain(value)) for name, value in self.arguments.items() if name not in _INCIDENTAL)
        return sha256(ascii((self._name, given)).encode()).hexdigest()[:32]

    def _folders(self) -> tuple[Path, Path]:
        """Return the folder of records, and the one in the user's state directory for a read-only directory."""
        directory = Path(self.arguments["directory"]).resolve()
        state = Path(os.environ.get("XDG_STATE_HOME") or os.path.expanduser("~/.local/state"))
        return directory / FOLDER, state / "p2pledger" / FOLDER / sha256(bytes(directory)).hexdigest()[:32]

    @contextmanager
    def _lock_folder(self) -> Iterator[Path]:
        for folder in self._folders():
            with suppress(OSError):
                folder.mkdir(mode=0o700, parents=True)
            if folder.is_dir() and os.access(folder, os.R_OK | os.W_OK):
                with _locked(folder):
                    yield folder
                return
        raise InvalidInput(
            "the command cannot record its transaction, so a repeat after an interruption could pay twice",
            where=str(self._folders()[0]),
            hint="Give --once KEY, or set XDG_STATE_HOME to a folder that you can write",
            code="file_system",
        )


def _list_records(folder: Path) -> list[Path]:
    return sorted(path for path in folder.iterdir() if path.suffix != _OVERTAKEN)


def _marker_of(record: Path) -> Path:
    return record.with_name(record.name + _OVERTAKEN)


@contextmanager
def _locked(folder: Path) -> Iterator[None]:
    descriptor = os.open(folder, os.O_RDONLY)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX)
        yield
    finally:
        os.close(descriptor)


def _plain(value: object) -> object:
    if isinstance(value, list | tuple):
        return [*map(_plain, value)]
    if isinstance(value, Path) and value.is_file():
        with value.open("rb") as file:
            return file_digest(file, "sha256").hexdigest()
    return str(value)


@contextmanager
def running(name: str, arguments: Mapping[str, Any]) -> Iterator[RunningCommand]:
    """Make a new ``RunningCommand`` the current one. The caller closes it."""
    token = _running.set(command := RunningCommand(name, arguments))
    try:
        yield command
    finally:
        _running.reset(token)


def current_command() -> RunningCommand:
    """Return the running command. Outside one, the result keeps no record."""
    return _running.get(None) or RunningCommand()
