"""Checks old blocks, batches and snapshots for damage while the node runs.

A pass reads every final block that is kept, from the oldest, and then every snapshot. It compares each row with its
checksum and with the hashes that the chain has of it, as ``verify`` does for pruned stores (``anchor.py``). It checks
no signatures and executes nothing. A pass begins shortly after the start, and again six hours after the last one ended.

The work runs in a thread, with a connection of its own, and rests so that it takes 2 % of the elapsed time. That
includes its waits for the disk, so a slow disk is read more slowly. ``scrub.json`` keeps the position and the findings
across restarts. Findings are checked again every minute, so they go when the data is repaired, pruned or deleted.
"""

from __future__ import annotations

import json
import time
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import asdict, replace
from pathlib import Path
from typing import Final

import trio

from p2pledger.engine.directory.config import SNAPSHOTS_FOLDER
from p2pledger.engine.server.anchor import check_receipts, prove_snapshot, scanned
from p2pledger.engine.server.journal import Journal
from p2pledger.engine.storage.files import read_bounded, write_durably
from p2pledger.engine.storage.snapshots import Snapshots
from p2pledger.engine.storage.store import Store
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import P2PLedgerError, PeerFault
from p2pledger.primitives.text.parsers import parse_json

SCRUB_FILE: Final = "scrub.json"
FIRST_PASS_S: Final = 30.0
REPAIR_HINT: Final = "docs/operating/monitoring.md says how to repair it"
_BETWEEN_PASSES_S: Final = 6 * 3_600.0
_RECHECK_S: Final = 60.0
_SLICE_S: Final = 0.001
"""Work between two rests. The node's loop may have to wait so long for the GIL."""
_REST_FACTOR: Final = 49
_MAX_REST_S: Final = 30.0
_MAX_FINDINGS: Final = 64


@dataclass(frozen=True, slots=True)
class Damage:
    """``kind`` is ``block`` (with its batches, receipts and certificate) or ``snapshot``."""

    kind: str
    height: int
    why: str

    def __str__(self) -> str:
        return f"{self.kind} {self.height:,} is damaged: {self.why}"


@dataclass(frozen=True, slots=True)
class Progress:
    """``next_height`` is 0 between passes. ``passed_s`` is the Unix time at which the last one ended, 0 if none has."""

    next_height: int = 0
    passed_s: int = 0
    findings: tuple[Damage, ...] = ()

    @classmethod
    def load(cls, directory: Path) -> Progress:
        """A missing or unreadable file means that the check starts anew."""
        try:
            found = parse_json(read_bounded(directory / SCRUB_FILE))
            findings = [Damage(str(one["kind"]), _natural(one["height"]), str(one["why"])) for one in found["findings"]]
            return cls(_natural(found["next_height"]), _natural(found["passed_s"]), tuple(findings[:_MAX_FINDINGS]))
        except (OSError, ValueError, TypeError, KeyError, P2PLedgerError):
            return cls()


def _natural(value: object) -> int:
    if type(value) is not int or not 0 <= value < 2**62:
        raise ValueError("not a natural number")
    return value


class Throttle:
    """Call it between small steps: it rests 49 times as long as they took."""

    def __init__(self, sleep: Callable[[float], None], clock_s: Callable[[], float] = time.monotonic) -> None:
        self._sleep, self._clock_s = sleep, clock_s
        self._resumed_s = clock_s()

    def __call__(self) -> None:
        worked_s = self._clock_s() - self._resumed_s
        if worked_s >= _SLICE_S:
            self._sleep(min(_REST_FACTOR * worked_s, _MAX_REST_S))
            self._resumed_s = self._clock_s()


class Scrubber:
    """For one open store. ``progress`` is replaced as a whole, so any thread may read it."""

    def __init__(self, genesis: Genesis, store: Store) -> None:
        self._genesis, self._store = genesis, store
        self._snapshots = Snapshots(store.directory / SNAPSHOTS_FOLDER, network_id=genesis.network_id)
        self.progress = self._saved = Progress.load(store.directory)

    async def run(self, journal: Journal) -> None:
        """Until it is cancelled. No error of the store ends the node here."""
        own_thread, logged = trio.CapacityLimiter(1), set[Damage]()

        def sleep(duration_s: float) -> None:
            trio.from_thread.run(trio.sleep, duration_s)

        def work(duration_s: float) -> None:
            pause = Throttle(sleep)
            try:
                self.recheck(pause)
                until_s = time.monotonic() + duration_s
                if duration_s:
                    known = len(self.progress.findings)
                    self.scrub(pause, lambda: time.monotonic() > until_s or len(self.progress.findings) > known)
            finally:
                self.save()

        due_s = trio.current_time() + FIRST_PASS_S
        while True:
            is_due = trio.current_time() >= due_s
            try:
                if is_due or self.progress.findings:
                    await trio.to_thread.run_sync(work, _RECHECK_S if is_due else 0.0, limiter=own_thread)
                if is_due and not self.progress.next_height:
                    due_s = trio.current_time() + _BETWEEN_PASSES_S
                    journal.write("info", "scrubbed", (("findings", len(self.progress.findings)),))
            except P2PLedgerError as error:
                due_s = trio.current_time() + _RECHECK_S
                journal.write("error", "scrub_failed", (("sentence", str(error)),))
            for damage in self.progress.findings:
                if damage not in logged:
                    fields = (("kind", damage.kind), ("height", damage.height))
                    journal.write("error", "store_damaged", (*fields, ("sentence", f"{damage}; {REPAIR_HINT}")))
            logged = set(self.progress.findings)
            await trio.sleep_until(min(due_s, trio.current_time() + _RECHECK_S))

    def save(self) -> None:
        if self.progress != self._saved:
            with suppress(OSError):  # The next start repeats some of the work.
                write_durably(self._store.directory / SCRUB_FILE, json.dumps(asdict(self.progress)).encode() + b"\n")
                self._saved = self.progress

    def recheck(self, pause: Callable[[], None]) -> None:
        """Drop the findings that no longer hold."""
        if self.progress.findings:
            with self._store.reading() as reader:
                findings = [self._check(reader, one.kind, one.height, pause) for one in self.progress.findings]
            self.progress = replace(self.progress, findings=tuple(filter(None, findings)))

    def scrub(self, pause: Callable[[], None], is_enough: Callable[[], bool] = lambda: False) -> None:
        """Continue the present pass, or begin one, until it ends or ``is_enough`` after a block."""
        with self._store.reading() as reader:
            for height in self._heights(reader):
                self._note(self._check(reader, "block", height, pause))
                self.progress = replace(self.progress, next_height=height + 1)
                if is_enough():
                    return
            for height in self._snapshots.heights():
                self._note(self._check(reader, "snapshot", height, pause))
        self.progress = replace(self.progress, next_height=0, passed_s=int(time.time()))

    def _heights(self, reader: Store) -> Iterator[int]:
        """Those that were final at the call, without those that are pruned meanwhile."""
        last = reader.final_height
        if self.progress.next_height > last + 1:  # The block log was replaced.
            self.progress = replace(self.progress, next_height=0)
        while (height := max(self.progress.next_height, self._store.first_height)) <= last:
            yield height

    def _note(self, damage: Damage | None) -> None:
        findings = self.progress.findings
        if damage is not None and len(findings) < _MAX_FINDINGS:
            if all((one.kind, one.height) != (damage.kind, damage.height) for one in findings):
                self.progress = replace(self.progress, findings=(*findings, damage))

    def _check(self, reader: Store, kind: str, height: int, pause: Callable[[], None]) -> Damage | None:
        damage = None
        try:
            (self._check_block if kind == "block" else self._check_snapshot)(reader, height, pause)
        except P2PLedgerError as error:
            if kind == "block":
                is_kept = self._store.keeps(height)
            else:
                is_kept = self._snapshots.path_of(height).exists()
            if is_kept:
                damage = Damage(kind, height, ": ".join(filter(None, (error.what, error.why))))
        pause()
        return damage

    def _check_block(self, reader: Store, height: int, pause: Callable[[], None]) -> None:
        block, batches = _sound_block(reader, height), []
        for digest in block.digests:
            batches.append(scanned(self._genesis, digest, reader.batch(digest)))
            pause()
        receipts = reader.receipts(height)
        if (above := _block_above(reader, height)) is not None:
            if above.header.parent != block.id:
                raise PeerFault("the block above it has another parent", code="broken_chain")
            check_receipts(batches, b"" if receipts is None else receipts.codes, above.header)

    def _check_snapshot(self, reader: Store, height: int, pause: Callable[[], None]) -> None:
        if _block_above(reader, height) is not None:
            try:
                prove_snapshot(reader, self._snapshots, height, None, pause)
                return
            except P2PLedgerError:
                if self._store.keeps(height + 1):
                    raise
        self._snapshots.check(self._snapshots.path_of(height), pause)


def _sound_block(reader: Store, height: int) -> Block:
    stored = reader.block_at(height)
    if stored is None:
        raise PeerFault("it is missing", code="missing_block")
    block = Block.decode(stored.data)
    if (block.id, block.height) != (stored.id, height):
        raise PeerFault("its bytes are those of another block", code="other_block")
    return block


def _block_above(reader: Store, height: int) -> Block | None:
    """None if there is none, or if it is damaged: that is reported under its own height."""
    try:
        return _sound_block(reader, height + 1)
    except P2PLedgerError:
        return None
