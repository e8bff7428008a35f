"""Cancels, reverses and rebooks trades. A trade and its correction never both settle.

One transaction undoes the trade and enters the row instead. If a key is elsewhere it becomes a draft, and the trade is
put on hold meanwhile. A cancellation may be rebooked under another reference, so new trades that resemble it wait
until it is undone or on hold.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from functools import partial
from itertools import islice
from typing import Final

from p2pledger.client.api.outcomes import Outcome, Refused
from p2pledger.primitives.market.instructions import Cancel, CorrectInstruction, Instruct, Leg, SetHold, Settle
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.amendments import with_guard
from p2pledger.primitives.schema.schemas import Operation
from p2pledger.services.importing.booking import CORRECT, ImportedTrade, Plan, reference_salt
from p2pledger.services.importing.instructions import Options
from p2pledger.services.importing.market import Market, Position
from p2pledger.services.importing.outcomes import CANCELLED, PENDING
from p2pledger.services.importing.report import MAX_LISTED, Correction
from p2pledger.services.importing.sending import Job, Sender, refusal
from p2pledger.services.importing.staging import Row, Staging, State

_REBOOK: Final = (
    "If that is this trade, cancel yours with the action cancel, and import the new terms under a new reference. "
    "Otherwise give --separate"
)
_CHANGED: Final = "somebody has corrected the trade during this import. Compare the row with its new terms"
_HELD: Final = "it is on hold with its former terms. 'instruction hold --off' releases it"
_STATES: Final = {State.DRAFTED: "drafted", State.WAITING: "waiting", State.FAILED: "failed", State.ENTERED: "done"}


class Corrections:
    """Carries out the corrections that ``Search`` has planned.

    The last row goes first, since a later trade may have resold an earlier one's units.
    """

    def __init__(self, market: Market, staging: Staging, options: Options) -> None:
        self._market, self._staging, self._options = market, staging, options

    def _pages(self, *states: State) -> Iterator[list[tuple[Row, Plan]]]:
        for page in self._staging.plans():
            yield [(row, Plan.of(plan)) for row, plan in page if not states or row.state in states]

    def plans(self, *states: State) -> Iterator[tuple[Row, Plan]]:
        """Yield the rows in these states (or all) that correct a trade."""
        return (each for page in self._pages(*states) for each in page)

    def check_funds(self, left: Counter[Position]) -> None:
        """Simulate the reversals on the free balances in ``left``, and fail the rows whose parties lack the units."""
        market = self._market
        for row, plan in self.plans(State.NEW):
            changes = plan.reversal().changes() if plan.step == "reverse" else []
            for (account, asset), change in changes:
                if left[account, asset] < -change and market.may_read(account, asset):
                    needs = f"{market.name(account)} must return {market.amount(asset, -change)}"
                    has = market.amount(asset, left[account, asset])
                    self._staging.fail(row, "", f"to reverse trade {plan.booked.reference}, {needs}, and has {has}")
                    break
            else:
                left.update(dict(changes))

    async def enter(self, sender: Sender) -> None:
        """Send the corrections. Call it before any new trade is sent."""
        staging, unstopped = self._staging, set[object]()
        requested = {row.id for row, plan in self.plans(State.NEW) if plan.cancellers and ImportedTrade(*row.data).by}

        def done(job: Job, outcome: Outcome) -> None:
            if not outcome.ok:
                cause = f"the trade is unchanged: {refusal(outcome, self._market)}"
                if outcome.code == Reason.ALREADY_BOOKED:
                    cause += f". {_REBOOK} {ImportedTrade(*job.row.data).reference}"
                if outcome.code == Reason.TERMS_DIFFER:
                    cause = _CHANGED
                return staging.fail(job.row, "", cause)
            if not sender.is_dry_run:
                trade = ImportedTrade(*job.row.data)
                is_cancelled = trade.is_cancellation and job.row.id not in requested
                staging.set_status(job.row, *((CANCELLED, []) if is_cancelled else (PENDING, None)))
            return staging.mark(job.row, State.ENTERED)

        def held(job: Job, outcome: Outcome) -> None:
            if not outcome.ok:
                staging.fail(
                    job.row,
                    "",
                    "the trade may settle before it is cancelled, because it could not be put on hold: "
                    f"{refusal(outcome, self._market)}",
                )
            elif job.row.state == State.FAILED and not sender.is_dry_run:
                [hold] = job.operations
                assert isinstance(hold, SetHold)
                staging.note_discrepancy(
                    job.row, "changed", ImportedTrade(*job.row.data).reference, _HELD, hold.instruction
                )

        await sender.enter(([self._job(*each) for each in page] for page in self._pages(State.NEW)), done)
        waiting = self._pages(State.DRAFTED, State.WAITING, State.FAILED)
        await sender.enter(([job for each in page if (job := self._hold(*each))] for page in waiting), held)
        for row, plan in self.plans(State.DRAFTED, State.WAITING, State.FAILED):
            is_held = row.state != State.FAILED and (plan.is_held or self._hold(row, plan) is not None)
            is_held &= plan.is_held or row.id not in sender.queued
            if (trade := ImportedTrade(*row.data)).is_cancellation and not is_held:
                unstopped.update(_likeness(trade), _likeness(plan.booked))
        if sender.has_drafts:
            await self._withdraw_drafts(sender, unstopped)
        for row in staging.rows("trades", State.NEW) if unstopped else ():
            if not unstopped.isdisjoint(_likeness(ImportedTrade(*row.data))):
                staging.mark(row, State.WAITING)

    async def _withdraw_drafts(self, sender: Sender, unstopped: set[object]) -> None:
        """Withdraw the drafts of cancelled trades, and those that have a row's reference in another spelling.

        The other side may have drafted a trade as it was before its correction. That draft is declined.
        """
        for row in self._staging.rows("trades", State.PRESENT, State.NEW):
            trade = ImportedTrade(*row.data)
            salts = set() if trade.by else set(map(reference_salt, trade.spellings())) - {trade.salt}
            try:
                for salt in (*salts, *[trade.salt] * trade.is_cancellation):
                    await sender.withdraw(row, salt)
                for salt in (*salts, trade.salt) if trade.action else ():
                    await sender.decline(row, salt, partial(_is_outdated, trade, salt))
                if trade.is_cancellation and row.id in sender.queued:
                    unstopped.update(_likeness(trade))
            except Refused:
                self._staging.fail(row, "", "its draft was signed or declined during this import. Run the import again")
                unstopped.update(_likeness(trade))

    def _job(self, row: Row, plan: Plan) -> Job:
        trade = ImportedTrade(*row.data)
        if trade.by:
            return Job(row, trade.salt, _own_correction(trade, plan), (trade.by,), (trade.asset, trade.money))
        operations: list[Operation] = [Cancel(plan.instruction, account) for account in plan.cancellers]
        signers, needs = list(plan.cancellers), list[bytes]()
        if plan.step == "reverse":
            reversal = plan.reversal()
            operations += (*reversal.operations(), Settle(reversal.id, reversal.seller))
            signers += reversal.seller, reversal.buyer
        if not trade.is_cancellation:
            operations += trade.operations()
            signers += trade.seller, trade.buyer
            needs += trade.seller, trade.buyer, trade.asset, trade.money
        job = Job(row, trade.salt, tuple(operations), tuple(dict.fromkeys(signers)), tuple(needs))
        return job._replace(is_separate=self._options.is_separate(trade))

    def _hold(self, row: Row, plan: Plan) -> Job | None:
        if plan.step != "cancel" or plan.is_held or ImportedTrade(*row.data).by:  # A side's cancellation has its hold.
            return None
        by = next(filter(self._market.keys_of, plan.participants), None)
        return Job(row, b"", (SetHold(plan.instruction, by, True),), (by,)) if by else None

    def listed(self, *, is_sent: bool) -> tuple[Correction, ...]:
        """Return the corrections for a report, in the order of the files."""
        found = []
        for row, plan in islice(self.plans(), MAX_LISTED):
            steps = (plan.step, "rebook" * (plan.step != CORRECT and not ImportedTrade(*row.data).is_cancellation))
            state = _STATES.get(State(row.state), "planned")
            state = "planned" if state == "done" and not is_sent else state
            found.append(Correction(plan.booked.reference, tuple(filter(None, steps)), plan.was, state))
        return tuple(reversed(found))


def _own_correction(trade: ImportedTrade, plan: Plan) -> tuple[Operation, ...]:
    if trade.is_cancellation and plan.is_held:
        return (Cancel(plan.instruction, trade.by),)
    if trade.is_cancellation:  # The hold stops a matched trade until the counterparty cancels too.
        [participant] = plan.participants
        return SetHold(plan.instruction, participant, True), Cancel(plan.instruction, participant)
    terms = trade.common_reference, trade.trade_day, trade.settle_day, trade.calendar
    place = trade.venue, trade.otc
    legs = tuple(Leg(*each) for each in plan.kept_legs) or trade.legs
    correction = CorrectInstruction(plan.instruction, trade.by, *terms, legs, plan.counterparty, *place)
    return (with_guard(correction, plan.replaced) if plan.replaced else correction,)


def _is_outdated(trade: ImportedTrade, salt: bytes, operation: Operation) -> bool:
    """Return whether an operation is the first booking of a trade that a row corrects.

    The parties are compared too, since others may use the same reference.
    """
    if not isinstance(operation, Instruct) or operation.salt != salt:
        return False
    is_its = operation.by == trade.seller or (operation.by, operation.counterparty) == (trade.buyer, trade.seller)
    return is_its and (trade.is_cancellation or operation != trade.instruct())


def _likeness(trade: ImportedTrade) -> tuple[object, object]:
    """Return the two keys by which a rebooked trade is recognised: its instrument, and its pair of parties.

    A new trade that shares either key with a cancelled trade may be its rebooking.
    """
    return trade.asset, frozenset((trade.seller, trade.buyer))
