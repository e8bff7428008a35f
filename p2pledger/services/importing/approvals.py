"""The import of a clerk who has too few of her firm's keys. Each row becomes a step of one approval request.

A step carries its row's salt, by which a later run finds it. An outdated step is rejected before its replacement is
posted, so both can never be executed.
"""

from __future__ import annotations

import os
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Final, NamedTuple

from p2pledger.client.api.drafting.approval_text import operations_of
from p2pledger.client.api.drafting.approvals import ApprovalQueue
from p2pledger.client.api.outcomes import Outcome
from p2pledger.client.api.sending.outbox import OutboxEntry
from p2pledger.primitives.chain.nested_operations import with_drafts_expanded
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.approvals import MAX_STEPS
from p2pledger.primitives.market.drafts import DeclineDraft, PostDraft, SignDraft, encode_operations
from p2pledger.primitives.market.instructions import CorrectInstruction, Instruct, SetHold, Settle
from p2pledger.primitives.market.opening_holdings import salt_of
from p2pledger.primitives.notation.values import Names
from p2pledger.primitives.responses.approvals import ApprovalLine
from p2pledger.primitives.schema.schemas import Operation
from p2pledger.primitives.text.dates import DAY_MS
from p2pledger.services.importing.booking import ImportedTrade
from p2pledger.services.importing.market import Market
from p2pledger.services.importing.sending import DRAFT_DAYS, Job, Sender
from p2pledger.services.importing.staging import Row, Staging, State

_NOTE: Final = "import"


class _Pending(NamedTuple):
    request: ApprovalLine
    number: int
    business: tuple[Operation, ...]


def _business(operations: Iterable[Operation]) -> tuple[Operation, ...]:
    """Return a step's operations without what may differ in each run: a draft's posting, and a side's tolerance."""
    kept = (each for each in with_drafts_expanded(operations) if not isinstance(each, PostDraft | SignDraft))
    return tuple([replace(each, tolerance=0) if isinstance(each, Instruct) else each for each in kept])


class ApprovalSender(Sender):
    """Collects the jobs of ``market.own[0]`` instead of sending them. ``finish`` posts the request."""

    def __init__(self, market: Market, staging: Staging, *, is_dry_run: bool, timeout_s: float) -> None:
        super().__init__(market, staging, is_dry_run=is_dry_run, timeout_s=timeout_s)
        self._by, self._queue = (
            market.own[0],
            ApprovalQueue(market.client, market.keypairs.values(), Names(), timeout_s),
        )
        self._pending: defaultdict[bytes, list[_Pending]] = defaultdict(list)
        self._steps: dict[bytes, tuple[Operation, ...]] = {}
        self._withdrawn: set[bytes] = set()
        self._open[self._by] = -MAX_STEPS  # A step waits in the request until there is room for its draft.

    async def load(self) -> None:
        for line in (await self._queue.for_party(self._by)).lines:
            if (line.status, line.note) == ("incomplete", _NOTE) and line.prepared_by in self._market.keypairs:
                if not self.is_dry_run:
                    await self._queue.reject(line, "interrupted")
            elif line.pending_count:
                for step in (await self._queue.fetch_steps(line.id)).lines:
                    if step.status == "pending":
                        pending = _Pending(line, step.number, _business(operations_of(step)))
                        self._pending[bytes.fromhex(step.salt)].append(pending)
        await super().load()

    def _sign(self, jobs: Sequence[Job]) -> list[tuple[Job, OutboxEntry]]:
        return [(job, OutboxEntry(b"", b"")) for job in jobs]

    async def _deliver(self, signed: Sequence[tuple[Job, OutboxEntry]], done: Callable[[Job, Outcome], object]) -> None:
        for job, _ in signed:
            if isinstance(job.operations[0], Settle):  # The ledger tries a pending trade by itself.
                continue
            salt = job.salt or salt_of("step", *encode_operations(job.operations))
            has_room = salt in self._steps or len(self._steps) < MAX_STEPS
            if has_room:
                self._steps[salt] = self._steps.get(salt, ()) + job.operations
            if job.salt and not isinstance(job.operations[-1], DeclineDraft):
                self._staging.mark(job.row, State.DRAFTED if has_room else State.WAITING)
            self.queued.add(job.row.id)

    @property
    def has_drafts(self) -> bool:
        return bool(self._pending) or super().has_drafts

    def has_draft(self, salt: bytes) -> bool:
        return salt in self._pending or super().has_draft(salt)

    def was_refused(self, salt: bytes) -> bool:
        return any(step.request.status == "approved" for step in self._pending.get(salt, ()))

    def drafted_trades(self) -> Iterator[Instruct]:
        yield from super().drafted_trades()
        for salt, (step, *_) in self._pending.items():
            yield from (each for each in step.business if isinstance(each, Instruct) and each.salt == salt)

    async def withdraw(self, row: Row, salt: bytes) -> None:
        self._withdrawn.add(salt)
        await super().withdraw(row, salt)

    def _overrules(self, salt: bytes, step: _Pending, *, is_correcting: bool) -> bool:
        """Return whether a row that needs no step makes a pending one obsolete. A repeat leaves its correction."""
        row = self._staging.find("trades", salt)
        if row is None:
            return False
        is_restating = any(isinstance(each, Instruct | CorrectInstruction) for each in step.business)
        is_booking = isinstance(step.business[0], Instruct) and not any(isinstance(x, Settle) for x in step.business)
        return is_booking or bool(ImportedTrade(*row.data).action) or (is_correcting and is_restating)

    async def finish(self, *, is_correcting: bool) -> None:
        """Reject the outdated steps, and post the new ones. Raises ``Refused`` if one was executed meanwhile."""
        outdated: defaultdict[ApprovalLine, list[int]] = defaultdict(list)
        for salt, steps in self._pending.items():
            is_replaced = salt in self._steps or salt in self._withdrawn
            if is_replaced or self._overrules(salt, steps[0], is_correcting=is_correcting):
                for step in steps:
                    if salt in self._steps and step.business == _business(self._steps[salt]):
                        del self._steps[salt]
                        self.approvals[step.request.id.hex()] += 1
                    else:
                        outdated[step.request].append(step.number)
        if self.is_dry_run:
            return
        for request, numbers in outdated.items():
            await self._queue.reject(request, "replaced by a later import", numbers)
        if self._steps:
            expires_ms = self._market.now_ms + DRAFT_DAYS * DAY_MS
            new = sorted(self._steps.items(), key=lambda step: not isinstance(step[1][0], SetHold))  # Holds first.
            posted = await self._queue.post(self._by, os.urandom(16), new, expires_ms, _NOTE, separate=True)
            self.approvals[posted.hex()] = len(self._steps)
