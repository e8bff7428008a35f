"""Runs an upgrade of the application on a node's final state, in scratch files, before anybody votes for it."""

from __future__ import annotations

import time
from collections.abc import Iterator
from contextlib import closing
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final

from p2pledger import core
from p2pledger.client.access.consortium import load_genesis, node_directory
from p2pledger.client.access.institution import stored_nodes
from p2pledger.engine.directory.application_libraries import require_stated_imports
from p2pledger.engine.directory.applications import allow_installed
from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.chainspec import Chainspec
from p2pledger.engine.ledger.parameters_in_force import spec_in_force
from p2pledger.engine.ledger.rules_in_force import rules_version_after
from p2pledger.engine.server.state_store import StateStore
from p2pledger.engine.storage.final_blocks import FinalBlockReader
from p2pledger.engine.storage.tables import CHAIN_FILE
from p2pledger.market.conditions.applications import (
    UPGRADE_KEY,
    UpgradeRow,
    require_application,
    schedule_upgrade,
    upgrade_phase,
)
from p2pledger.market.features.applications.events import last_event
from p2pledger.market.features.applications.invariants import broken_invariants
from p2pledger.market.features.applications.rows import ApplicationEvent, ApplicationVersion, ScheduledCall
from p2pledger.market.features.applications.running import bind_call
from p2pledger.market.features.applications.table_checks import unreadable_rows
from p2pledger.market.features.applications.upgrades import is_paged, upgrade
from p2pledger.market.index.execution import Execution
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.applications.code import ApplicationCode, allow_code, require_votable
from p2pledger.primitives.applications.values import decode_value
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.hashing import ZERO_HASH
from p2pledger.primitives.market.changes import UpgradeApplication
from p2pledger.primitives.reasons import Reason

_TRANSFER_TIMEOUT_S: Final = 5.0
_RECORD_DELAY_S: Final = 0.5
"""A node reports a final block shortly before it records it. The rehearsal must see a call that has just returned."""
_POLL_S: Final = 0.05


@dataclass(frozen=True, slots=True)
class Rehearsal:
    """An upgrade on the state after ``height``. It took ``rounds`` blocks. ``fault`` is empty if it works."""

    height: int
    rounds: int = 0
    fault: str = ""


def load_final_state(folder: Path, genesis: Genesis, states: StateStore | None = None) -> tuple[Block, core.Version]:
    """Return a node's newest final block and the state after it, from its snapshot and blocks. The node may run."""
    with closing(FinalBlockReader(folder, genesis.network_id, None)) as finals:
        wanted, until_s = finals.newest_durable_height(), time.monotonic() + _TRANSFER_TIMEOUT_S
        while (height := finals.newest_height()) < wanted and time.monotonic() < until_s:
            time.sleep(_POLL_S)
        execution = Execution(folder, genesis, finals, height, states)
        while execution.block.height < height:
            execution.execute_next()
        return execution.block, execution.version


def rehearse_upgrade(directory: Path, code: ApplicationCode, *, is_proposed: bool = False) -> Rehearsal | None:
    """Rehearse a version on one of a directory's nodes. Return None if no node has blocks, or a vote has accepted it.

    With ``is_proposed``, an earlier version is rehearsed too. Otherwise a node only needs it for a replay.
    Raises InvalidInput for a new version that could not be proposed.
    """
    genesis = load_genesis(directory)
    folders = [node_directory(directory, name) for name in stored_nodes(directory)]
    if not (folders := [each for each in folders if (each / CHAIN_FILE).exists()]):
        return None
    time.sleep(_RECORD_DELAY_S)
    folder = max(folders, key=lambda each: _final_height(each, genesis))
    allow_installed(folder, genesis)
    allow_code(genesis.network_id, code)
    parent, state = load_final_state(folder, genesis)
    books = Books(state)
    row = require_application(books)
    accepted = {(row.name, row.digest), (row.next_name, row.next_digest)}
    if not is_proposed:
        accepted |= {(each.name, each.digest) for _, each in books.rows(ApplicationVersion)}
    if (code.name, code.digest) in accepted:
        return None
    require_votable(code)
    require_stated_imports(code)
    if row.next_name or upgrade_phase(books).is_running:
        return Rehearsal(parent.height, fault="another upgrade has not ended yet")
    rules = rules_version_after(parent.header, state, Chainspec.of(genesis))
    if is_paged(code) and not Gate.PAGED_MIGRATIONS.applies(rules):
        return Rehearsal(
            parent.height, fault=f"migrate takes after only from rules version {Gate.PAGED_MIGRATIONS.since}"
        )
    now_ms = max(parent.header.time_ms, time.time_ns() // 1_000_000)
    block = BlockContext(parent.height, now_ms, spec_in_force(Chainspec.of(genesis), state, rules), rules)
    with state.branch() as branch:
        return _run_upgrade(branch, block, code)


def _final_height(folder: Path, genesis: Genesis) -> int:
    with closing(FinalBlockReader(folder, genesis.network_id, None)) as finals:
        return finals.newest_height()


def _run_upgrade(branch: core.Branch, block: BlockContext, code: ApplicationCode) -> Rehearsal:
    height, rounds, books = block.height, 0, Books(branch)
    schedule_upgrade(books, block, UpgradeApplication(code.name, code.digest))
    books.post(branch)
    while require_application(books := Books(branch)).next_name:
        block, rounds = replace(block, height=block.height + 1, time_ms=block.time_ms + 1), rounds + 1
        upgrade(books, block, ZERO_HASH)
        if reason := _failure_of(books, code):
            lines = "".join(fault.traceback for fault in block.application_faults[-1:]).splitlines()
            why = "; ".join(lines if lines and reason == Reason.APPLICATION_FAILED.title else [*lines, reason])
            return Rehearsal(height, rounds, f"{code.name}.migrate fails: {why}")
        books.post(branch)
    faults = (*_orphaned_wake_ups(books, code), *unreadable_rows(branch, block), *broken_invariants(branch, block))
    return Rehearsal(height, rounds, f"after the migration, {faults[0]}" if faults else "")


def _failure_of(books: Books, code: ApplicationCode) -> str:
    """Return the reason for which the last round has failed, or an empty text."""
    row = require_application(books)
    if row.next_name:
        return (books.row(UpgradeRow, UPGRADE_KEY) or UpgradeRow(code.digest)).reason
    if (row.name, row.digest) == (code.name, code.digest):
        return ""
    event = books.row(ApplicationEvent, ApplicationEvent.key(last_event(books).to_bytes(8)))
    assert event is not None, "a failed upgrade leaves an event"
    return str(decode_value(event.fields)["reason"])


def _orphaned_wake_ups(books: Books, code: ApplicationCode) -> Iterator[str]:
    for _, row in books.rows(ScheduledCall):
        try:
            bind_call(code, "scheduled", row.method, row.arguments)
        except Refused as refusal:
            yield f"a waiting wake-up of {row.method} would fail: {refusal.rule}"
            return
