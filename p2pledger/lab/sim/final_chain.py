"""Executes a run's final chain once more from the genesis, in one process that never crashed.

Nodes finalise several blocks at once, and skip blocks by state sync, so only this shows the effect of each height.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

import msgpack

from p2pledger import core
from p2pledger.engine.ledger.books import validators_in_force
from p2pledger.engine.ledger.chainspec import Chainspec
from p2pledger.engine.ledger.outcome import Outcome
from p2pledger.engine.ledger.tables import Table
from p2pledger.lab.sim.evidence import BlockChanges, Evidence
from p2pledger.market.execution.genesis_state import genesis_state
from p2pledger.market.execution.transition import execute_block
from p2pledger.market.history.report import changed_rows
from p2pledger.primitives.chain.blocks import Block, Header
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.parameters import limits_of
from p2pledger.primitives.chain.transactions import OPERATIONS
from p2pledger.primitives.chain.validity import is_deadline
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.schemas import operation_name

_OF_VALIDITY: Final = (Reason.OK, Reason.EXPIRED, Reason.TOO_FAR_AHEAD, Reason.DUPLICATE)


def execute_final_chain(genesis: Genesis, evidence: Evidence) -> None:
    """Fill ``evidence.changes``, and count successful operations, deadlines, and changes of validators and rules.

    It stops at a block that is missing or does not fit, which the validity checker reports.
    """
    spec, limits, version = Chainspec.of(genesis), limits_of(genesis.parameters), genesis_state(genesis)
    chain = {claim.height: claim.block for claim in reversed(evidence.finals)}
    previous = genesis.block.header
    while data := evidence.blocks.get(chain.get(previous.height + 1, b"")):
        block = Block.decode(data)
        header = block.header
        if header.height != previous.height + 1 or header.parent_state_root != version.root():
            return
        if not all(name in evidence.batches for name in block.digests):
            return
        batches = [core.scan_batch(evidence.batches[name], genesis.network_id, limits) for name in block.digests]
        outcome = execute_block(version, batches, header=header, spec=spec)
        changed = changed_rows(version, outcome.version) if evidence.is_modelled else ()
        rows = tuple((int(row.table), row.key, row.after) for row in changed)
        evidence.changes.append(BlockChanges(header.height, header.time_ms, rows, outcome.state_root, outcome.codes))
        evidence.reached.update(_cases(batches, outcome))
        evidence.reached.update(f"change: {name}" for name in _changes(previous, header, version))
        previous, version = header, outcome.version


def _cases(batches: Sequence[core.Columns], outcome: Outcome) -> Iterator[str]:
    signed = (columns.transaction(at) for columns in batches for at in range(columns.count))
    for data, receipt in zip(signed, outcome.receipts(), strict=True):
        body = msgpack.unpackb(data)[0]
        if receipt.succeeded:
            yield from (f"operation: {operation_name(OPERATIONS[operation[0]])}" for operation in body[6])
        if is_deadline(body[2]) and receipt.reason in _OF_VALIDITY:
            yield f"deadline: {receipt.reason.title}"


def _changes(previous: Header, header: Header, state: core.Version) -> Iterator[str]:
    if header.protocol_version != previous.protocol_version:
        yield "rules upgraded with business open" if state.count(Table.DUE) else "rules upgraded"
    if header.epoch != previous.epoch:
        old, new = (
            {seat.key: seat.weight for seat in validators_in_force(state, each.epoch).members}
            for each in (previous, header)
        )
        if new.keys() - old.keys():
            yield "validator seated"
        if old.keys() - new.keys():
            yield "validator unseated"
        if any(old.get(key, weight) != weight for key, weight in new.items()):
            yield "weight changed"
