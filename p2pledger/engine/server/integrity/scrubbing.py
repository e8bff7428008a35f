"""Checks old blocks, batches and snapshots for damage while the node runs, and has them repaired (``repair.py``).

A pass reads every final block that is kept, from the oldest, then the indexes of ``chain.db``, and then every snapshot.
It compares each row with its checksum and with the hashes that the chain has of it, as ``verify`` does for pruned
stores (``anchor.py``). It checks no signatures and executes nothing. A pass begins shortly after the start, and again
six hours after the last one ended. Damage that a reader reports is checked at once.

The work runs in a thread, with a connection of its own, and sleeps so that it takes 2 % of the elapsed time. That
includes its waits for the disk, so a slow disk is read more slowly. Damage is repaired as soon as it is found, so only
the bounded reports queue. Damage that cannot be repaired is a *finding*, and is retried at least every minute.
``scrub.json`` keeps the position and the findings across restarts.
"""

from __future__ import annotations

import json
import time
from collections.abc import Callable, Iterator
from contextlib import nullcontext, suppress
from dataclasses import asdict, replace
from functools import partial
from pathlib import Path
from typing import Final

import trio

from p2pledger.engine.directory.config import SNAPSHOTS_FOLDER
from p2pledger.engine.network.transport.opening import LogLine
from p2pledger.engine.server.integrity.repair import Repairer
from p2pledger.engine.server.integrity.repair_sources import RepairSources
from p2pledger.engine.server.observability.journal import Journal
from p2pledger.engine.server.store.anchor import check_receipts, scan_stored_batch, verify_snapshot
from p2pledger.engine.storage.damage_reports import take_report
from p2pledger.engine.storage.damaged_rows import (
    INDEXED_TABLES,
    check_rebuild_space,
    is_structural,
    rebuild_reason,
    request_rebuild,
)
from p2pledger.engine.storage.errors import DamagedStore
from p2pledger.engine.storage.file_pruning import delete_unused_files, repair_lost_files
from p2pledger.engine.storage.files import read_bounded, write_durably
from p2pledger.engine.storage.snapshots import Snapshots
from p2pledger.engine.storage.store import Store
from p2pledger.engine.storage.tables import CHAIN_FILE
from p2pledger.primitives.backoff import Backoff
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import NodeStopped, P2PLedgerError, PeerFault
from p2pledger.primitives.text.parsers import parse_json

SCRUB_FILE: Final = "scrub.json"
FIRST_PASS_DELAY_S: Final = 30.0
REPAIR_HINT: Final = "Check the disk, and keep the files; 'p2pledger docs storage' says where to find a good copy"
_BETWEEN_PASSES_S: Final = 6 * 3_600.0
_EARLY_PASS_DELAY_S: Final = 600.0
_MAX_NAMED_FILES: Final = 8
_RECHECK_S: Final = 60.0
_BACKOFF_S: Final = Backoff(1.0, _RECHECK_S)
_POLL_INTERVAL_S: Final = 1.0
"""The interval between polls for damage reports from other threads and processes."""
_SLICE_S: Final = 0.001
"""The working time between two pauses. The node's loop may have to wait this long for the GIL."""
_SLEEP_FACTOR: Final = 49
_MAX_SLEEP_S: Final = 30.0
_MAX_FINDINGS: Final = 64
_MAX_REPORTS: Final = 256
DAMAGE_KINDS: Final = ("file", "block", "batch", "turn", "snapshot")
type _Item = tuple[str, int | bytes]


@dataclass(frozen=True, slots=True)
class Damage:
    """One damaged item. ``kind`` is ``block`` (with its batches, receipts and certificate), ``snapshot``, ``turn`` (the
    validator-set proof of the epoch ``height``), ``batch`` (by its ``digest``, where a reader did not know the block)
    or ``file``.
    """

    kind: str
    height: int
    why: str
    digest: str = ""

    @property
    def item(self) -> _Item:
        return self.kind, bytes.fromhex(self.digest) or self.height

    def __str__(self) -> str:
        noun = "the validator-set proof of epoch" if self.kind == "turn" else self.kind
        return f"{noun} {self.height:,} is damaged: {self.why}" if self.height else self.why


@dataclass(frozen=True, slots=True)
class Progress:
    """The scrubber's saved progress.

    ``next_height`` is 0 between passes. ``passed_s`` is the Unix time at which the last pass ended, or 0. ``repaired``
    counts the damaged items resolved since the file was created.
    """

    next_height: int = 0
    passed_s: int = 0
    findings: tuple[Damage, ...] = ()
    repaired: int = 0

    @classmethod
    def load(cls, directory: Path) -> Progress:
        """Load the saved progress. If the file is missing or unreadable, the check starts from the beginning."""
        try:
            found = parse_json(read_bounded(directory / SCRUB_FILE))
            findings = tuple(map(_parse_damage, found["findings"][:_MAX_FINDINGS]))
            numbers = _require_non_negative(found["next_height"]), _require_non_negative(found["passed_s"])
            return cls(*numbers, findings, _require_non_negative(found.get("repaired", 0)))
        except OSError, ValueError, TypeError, KeyError, P2PLedgerError:
            return cls()


def _parse_damage(values: dict[str, object]) -> Damage:
    kind = DAMAGE_KINDS[DAMAGE_KINDS.index(str(values["kind"]))]
    digest = bytes.fromhex(str(values.get("digest", ""))).hex()
    return Damage(kind, _require_non_negative(values["height"]), str(values["why"]), digest)


def _require_non_negative(value: object) -> int:
    if type(value) is not int or not 0 <= value < 2**62:
        raise ValueError("not a non-negative integer")
    return value


class Throttle:
    """Limits a thread to 2 % of the time. Call it between small steps, and it sleeps 49 times as long as they took."""

    def __init__(self, sleep: Callable[[float], None], clock_s: Callable[[], float] = time.monotonic) -> None:
        self._sleep, self._clock_s = sleep, clock_s
        self._resumed_s = clock_s()

    def __call__(self) -> None:
        worked_s = self._clock_s() - self._resumed_s
        if worked_s >= _SLICE_S:
            self._sleep(min(_SLEEP_FACTOR * worked_s, _MAX_SLEEP_S))
            self.restart()

    def restart(self) -> None:
        """Exclude the time since the last sleep from the work time."""
        self._resumed_s = self._clock_s()


class Scrubber:
    """Checks and repairs one open store. ``progress`` is replaced as a whole, so any thread may read it.

    Without ``sources`` it only finds damage. ``replace_snapshot`` is called with the height of a damaged snapshot.
    """

    def __init__(
        self,
        genesis: Genesis,
        store: Store,
        sources: RepairSources | None = None,
        replace_snapshot: Callable[[int], None] = lambda height: None,
    ) -> None:
        self._genesis, self._store, self.sources = genesis, store, sources
        self._snapshots = Snapshots(store.directory / SNAPSHOTS_FOLDER, network_id=genesis.network_id)
        self._replace_snapshot = replace_snapshot
        self.repairer = None if sources is None else Repairer(genesis, store, sources, trio.from_thread.check_cancelled)
        self.progress = self._saved = Progress.load(store.directory)
        self.repaired_before = self.progress.repaired
        """The repairs of earlier runs. Metrics leave them out, since a counter begins at 0 in each process."""
        if store.is_rebuilt:
            self.progress = replace(self.progress, next_height=0)
        self._has_lost_files = False
        with suppress(P2PLedgerError):  # The pass meets this damage too.
            self._has_lost_files = bool(store.lost_batch_files())
        self.check_state: Callable[[Callable[[], None]], None] = lambda pause: None
        """Verifies the pages of the state at the end of a pass. Its error stops the node."""
        self._last_height = 0
        self._row_cursor = 0, 0
        """Where the check of the indexes resumes: the position in ``INDEXED_TABLES``, and the last rowid checked."""
        self._reports: dict[_Item, None] = {}
        self._logged: set[_Item] = set()
        self._has_unlisted_damage = False
        """Whether this pass has met damage that it could neither repair nor list."""
        self._woken, self._next_poll_s = trio.Event(), -float("inf")
        self._log: LogLine = lambda level, event, fields: None
        self._after_repair: Callable[[], None] = lambda: None

    def report(self, kind: str, item: int | bytes) -> None:
        """Request a prompt check of an item, named by its height, epoch, batch digest or block identifier.

        It is thread-safe. If the queue is full the report is dropped, and the next failed read repeats it.
        """
        if len(self._reports) < _MAX_REPORTS:
            self._reports[kind, item] = None

    def report_now(self, kind: str, item: int | bytes) -> None:
        """Like ``report``, but from the node's own thread, and it wakes the scrubber."""
        self.report(kind, item)
        self._woken.set()

    async def run(self, journal: Journal) -> None:
        """Scrub until cancelled. Errors of the store do not stop the node here."""
        own_thread = trio.CapacityLimiter(1)
        self._log = lambda level, event, fields: trio.from_thread.run_sync(journal.write, level, event, fields)

        def scrub_in_thread(is_recheck_due: bool, duration_s: float) -> None:
            throttle = Throttle(lambda rest_s: trio.from_thread.run(self._wait, rest_s), time.monotonic)
            self._after_repair = throttle.restart

            def pause() -> None:
                throttle()
                self.process_reports()

            try:
                self.process_reports()
                if is_recheck_due:
                    self.recheck(pause)
                if duration_s:
                    until_s = time.monotonic() + duration_s
                    known = len(self.progress.findings)
                    self.scrub(pause, lambda: time.monotonic() > until_s or len(self.progress.findings) > known)
            finally:
                self.save()

        now_s = trio.current_time()
        due_s = now_s + (0 if self._store.is_rebuilt or self._has_lost_files else FIRST_PASS_DELAY_S)
        recheck_s, retry_s = now_s, _BACKOFF_S.first
        while True:
            now_s, known = trio.current_time(), len(self.progress.findings)
            is_due, is_recheck_due = now_s >= due_s, bool(known) and now_s >= recheck_s
            try:
                if is_due or is_recheck_due or self._reports:
                    async with nullcontext() if self.sources is None else self.sources.open_sessions():
                        await trio.to_thread.run_sync(
                            scrub_in_thread, is_recheck_due, is_due * _RECHECK_S, limiter=own_thread
                        )
                if is_due and not self.progress.next_height:
                    due_s = trio.current_time() + (
                        _EARLY_PASS_DELAY_S if self._has_unlisted_damage else _BETWEEN_PASSES_S
                    )
                    self._has_unlisted_damage = False
                    fields = (("findings", len(self.progress.findings)), ("repaired", self.progress.repaired))
                    journal.write("info", "scrubbed", fields)
            except P2PLedgerError as error:
                due_s = max(due_s, trio.current_time() + _RECHECK_S)
                journal.write("error", "scrub_failed", (("sentence", str(error)),))
            if is_recheck_due or not known:
                retry_s = _BACKOFF_S.after(retry_s) if known else _BACKOFF_S.first
                recheck_s = trio.current_time() + retry_s
            await self._wait(max(0.0, min(due_s - trio.current_time(), _POLL_INTERVAL_S)))

    async def _wait(self, duration_s: float) -> None:
        """Sleep for ``duration_s``, or until a report arrives."""
        with trio.move_on_after(duration_s):
            await self._woken.wait()
        if self._woken.is_set():
            self._woken = trio.Event()
        if trio.current_time() >= self._next_poll_s:
            self._next_poll_s = trio.current_time() + _POLL_INTERVAL_S
            if item := take_report(self._store.directory):
                self.report("batch" if isinstance(item, bytes) else "block", item)

    def save(self) -> None:
        if self.progress != self._saved:
            with suppress(OSError):  # The next start repeats some of the work.
                write_durably(self._store.directory / SCRUB_FILE, json.dumps(asdict(self.progress)).encode() + b"\n")
                self._saved = self.progress

    def process_reports(self) -> None:
        """Check and repair what readers have reported. Known findings wait for their next ``recheck``."""
        for kind, item in list(self._reports):
            del self._reports[kind, item]
            if kind == "block" and isinstance(item, bytes):
                try:
                    item = self._store.height_of(item) or 0
                except NodeStopped:
                    continue  # The next pass meets it too.
            if (item or kind == "file") and all(one.item != (kind, item) for one in self.progress.findings):
                self._check_and_repair(self._store, kind, item, lambda: None)

    def recheck(self, pause: Callable[[], None]) -> None:
        """Try to repair the findings again, and drop those that no longer hold."""
        if findings := self.progress.findings:
            with self._store.open_reader() as reader:
                for damage in findings:
                    self._check_and_repair(reader, *damage.item, pause)
                if len(self.progress.findings) < len(findings):  # A peer has come back.
                    self._repair_lost_files(reader)

    def scrub(self, pause: Callable[[], None], is_enough: Callable[[], bool] = lambda: False) -> None:
        """Continue the present pass, or begin one, until it ends or ``is_enough`` after a step."""
        with self._store.open_reader() as reader:
            if not self._last_height:
                self._repair_lost_files(reader)
            for height in self._heights_to_scrub(reader):
                self._check_and_repair(reader, "block", height, pause)
                self.progress = replace(self.progress, next_height=height + 1)
                if is_enough():
                    return
            while self._row_cursor[0] < len(INDEXED_TABLES):
                self._check_rows(reader, pause)
                if self.progress.next_height and is_enough():
                    return
            for damage in self.progress.findings:  # A peer may have come back during the pass.
                if damage.kind != "snapshot":
                    self._check_and_repair(reader, *damage.item, pause)
            self._repair_lost_files(reader)
            for height in sorted({*self._snapshots.heights(), self._store.anchor_height} - {0}, reverse=True):
                self._check_and_repair(reader, "snapshot", height, pause)
        if self.repairer is not None and not self.progress.findings:
            delete_unused_files(self._store, pause)  # An archive has no other way to free dropped batches.
        self.check_state(pause)
        self._last_height, self._row_cursor = 0, (0, 0)
        self.progress = replace(self.progress, next_height=0, passed_s=int(time.time()))

    def _repair_lost_files(self, reader: Store) -> None:
        """Repair the batches of missing or truncated files at full speed.

        A pass could take hours to reach them, while the peers may prune their copies.
        """
        pause = trio.from_thread.check_cancelled
        with suppress(DamagedStore):  # The pass meets this damage too.
            if self.repairer is None or not (names := reader.lost_batch_files()):
                return
            sentence = f"missing or truncated: {', '.join(names[:_MAX_NAMED_FILES])}"
            self._log("warning", "repair_started", (("sentence", sentence),))
            repair = partial(self._check_and_repair, reader, "batch", pause=pause)
            repair_lost_files(self._store, names, repair, pause)

    def _heights_to_scrub(self, reader: Store) -> Iterator[int]:
        """Yield the heights that were final when the pass began or resumed, skipping any that are pruned meanwhile."""
        last = self._last_height = self._last_height or reader.final_height
        if self.progress.next_height > last + 1:  # The block log was replaced.
            self.progress = replace(self.progress, next_height=0)
        while (height := max(self.progress.next_height, self._store.first_height)) <= last:
            yield height

    def _check_rows(self, reader: Store, pause: Callable[[], None]) -> None:
        table, after = self._row_cursor
        try:
            last, epochs, digests = reader.check_rows(INDEXED_TABLES[table], after)
            if digests and self.repairer is not None:
                self._prune_orphans(reader, digests, pause)
        except DamagedStore as error:
            last, epochs = None, []
            self._request_file_rebuild(error)
        for epoch in epochs:
            self._check_and_repair(reader, "turn", epoch, pause)
        self._row_cursor = (table + 1, 0) if last is None else (table, last)
        pause()

    def _prune_orphans(self, reader: Store, damaged: set[bytes], pause: Callable[[], None]) -> None:
        """Delete the damaged batches that no kept block names. Pruning leaves the batches of a damaged block behind."""
        for height in range(self._store.first_height, reader.final_height + 1):
            try:
                damaged.difference_update(_read_verified_block(reader, height).digests)
            except P2PLedgerError:
                if self._store.retains_height(height):
                    return  # Any of them may belong to this block.
            if not damaged:
                return
            pause()
        for digest in sorted(damaged):
            self._store.prune_batch(digest)
            self.progress = replace(self.progress, repaired=self.progress.repaired + 1)
            sentence = f"batch {digest.hex()} of a pruned block was damaged, and is deleted"
            self._log("warning", "repaired", (("kind", "batch"), ("height", 0), ("sentence", sentence)))

    def _request_file_rebuild(self, error: P2PLedgerError) -> None:
        if not rebuild_reason(self._store.directory):
            request_rebuild(self._store.directory, error.why)
        self._check_and_repair(self._store, "file", 0, lambda: None)

    def _check_and_repair(self, reader: Store, kind: str, item: int | bytes, pause: Callable[[], None]) -> None:
        """Check one stored item, and repair it if it is damaged. If the repair fails, list it among the findings."""
        known = next((one for one in self.progress.findings if one.item == (kind, item)), None)
        damage = found = self._check(reader, kind, item, pause)
        cause = ""
        if found is not None and self.repairer is not None:
            cause = self._repair(self.repairer, found)
            self._after_repair()
            damage = self._check(reader, kind, item, lambda: None) if kind != "file" else found
        findings = [one for one in self.progress.findings if one.item != (kind, item)]
        fields = (("kind", kind), ("height", 0 if isinstance(item, bytes) else item))
        if damage is None:
            self._logged.discard((kind, item))
            if gone := found or known:
                self.progress = replace(self.progress, findings=tuple(findings), repaired=self.progress.repaired + 1)
                self._log("warning", "repaired", (*fields, ("sentence", str(gone))))
        elif len(findings) >= _MAX_FINDINGS:
            self._has_unlisted_damage = True
        else:
            findings.append(damage)
            findings.sort(key=lambda one: (DAMAGE_KINDS.index(one.kind), one.height, one.digest))
            self.progress = replace(self.progress, findings=tuple(findings[:_MAX_FINDINGS]))
            if (kind, item) not in self._logged:
                self._logged.add((kind, item))
                sentence = ". ".join(filter(None, (str(damage), cause, REPAIR_HINT)))
                self._log("error", "store_damaged", (*fields, ("sentence", sentence)))

    def _repair(self, repairer: Repairer, damage: Damage) -> str:
        """Repair one damaged item. Return the reason for a failure, if it is known."""
        try:
            if damage.kind == "snapshot":
                if damage.height != self._store.anchor_height:
                    self._snapshots.set_aside(damage.height)
                self._replace_snapshot(damage.height)
            elif damage.kind != "file":
                repairer.repair(*damage.item)
        except P2PLedgerError as error:
            if is_structural(error):
                self._request_file_rebuild(error)
            return "Not repaired: " + ": ".join(filter(None, (error.what, error.why)))
        return ""

    def _check(self, reader: Store, kind: str, item: int | bytes, pause: Callable[[], None]) -> Damage | None:
        damage = None
        try:
            if isinstance(item, bytes):
                reader.batch(item)
            elif kind == "block":
                self._check_block(reader, item, pause)
            elif kind == "snapshot":
                self._check_snapshot(reader, item, pause)
            elif kind == "turn":
                reader.validator_proof(item)
            elif why := rebuild_reason(self._store.directory):
                remedy = f"{CHAIN_FILE} is damaged ({why}): restart the node, which rebuilds the file"
                damage = Damage(kind, 0, check_rebuild_space(self._store.directory) or remedy)
        except P2PLedgerError as error:
            why = ": ".join(filter(None, (error.what, error.why)))
            if isinstance(item, bytes):
                damage = Damage(kind, 0, why, item.hex())
            elif self._is_retained(kind, item):
                damage = Damage(kind, item, why)
        pause()
        return damage

    def _is_retained(self, kind: str, height: int) -> bool:
        if kind == "snapshot":
            return height == self._store.anchor_height or self._snapshots.path_of(height).exists()
        return kind != "block" or self._store.retains_height(height)

    def _check_block(self, reader: Store, height: int, pause: Callable[[], None]) -> None:
        block, batches = _read_verified_block(reader, height), []
        for digest in block.digests:
            batches.append(scan_stored_batch(self._genesis, digest, reader.batch(digest)))
            pause()
        if (receipts := reader.receipts(height)) is None:
            raise PeerFault("its receipts are missing", code="bad_receipts")
        if (above := _read_next_block(reader, height)) is not None:
            if above.header.parent != block.id:
                raise PeerFault("the next block names a different parent", code="broken_chain")
            check_receipts(batches, receipts.codes, above.header)

    def _check_snapshot(self, reader: Store, height: int, pause: Callable[[], None]) -> None:
        if _read_next_block(reader, height) is not None:
            try:
                verify_snapshot(reader, self._snapshots, height, None, pause)
                return
            except P2PLedgerError:
                if self._store.retains_height(height + 1):
                    raise
        self._snapshots.check(self._snapshots.path_of(height), pause)


def _read_verified_block(reader: Store, height: int) -> Block:
    stored = reader.block_at(height)
    if stored is None:
        raise PeerFault("it is missing", code="missing_block")
    block = Block.decode(stored.data)
    if (block.id, block.height) != (stored.id, height):
        raise PeerFault("its bytes are those of another block", code="other_block")
    return block


def _read_next_block(reader: Store, height: int) -> Block | None:
    """Return the next block; None if it is missing or damaged. Such damage is reported under its own height."""
    try:
        return _read_verified_block(reader, height + 1)
    except P2PLedgerError:
        return None
