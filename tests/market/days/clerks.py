"""A firm's clerk decides from her own books, her task list and the states of her firm's instructions."""

from p2pledger.primitives.market.instructions import Affirm, Cancel, CorrectInstruction
from tests.market.days.day import firm_of
from tests.market.days.market import ACCOUNTS, allocation_of, place_of

_MATCHING_TASKS = ("affirm", "compare", "cancel", "correct_instruction")


class Clerk:
    """``run`` gives her the ledger's views. She sees the trades of her firm, but not how the other firm booked them."""

    def __init__(self, run, firm):
        self.run, self.firm = run, firm
        self.sides, self.reports = {}, {}
        """The instructions that have been sent, each with its trade, by identifier."""
        self.blocks = {}
        """The blocks that she has yet to allocate, by the identifier under which she knows each."""
        self.is_slow = False
        """Whether she leaves a report in doubt for tomorrow, if its trade is not due, allocated or cancelled today."""
        self._placed, self._cancelled = set(), set()

    def allocations(self):
        for identifier, trade in list(self.blocks.items()):
            if identifier in self.sides | self.reports and self._state(identifier) in ("matched", "linked"):
                del self.blocks[identifier]
                yield allocation_of(trade, identifier), self.firm, firm_of(trade.seller)

    def cancellation(self, trade, role):
        """Return her request to cancel a trade. A venue's report binds the accounts in it, and a pair the firms.

        Return None if she has no instruction of that trade.
        """
        known = *self.sides.items(), *self.reports.items()
        if (identifier := next((key for key, (_, booked) in known if booked == trade), None)) is None:
            return None
        principal = self.run.status(identifier).trade or identifier
        return Cancel(principal, ACCOUNTS[trade.account(role) if principal in self.reports else self.firm])

    def answers(self, is_closing):
        """Yield her answers to doubts. At the close she also states the place of each side that still waits."""
        vague = [key for key, (side, _) in self.sides.items() if not (side.venue or side.otc or key in self._placed)]
        reports = [key for key, (_, trade) in self.reports.items() if not (self.is_slow and _can_wait(trade))]
        states = {key: self._state(key) for key in (*vague, *reports) if key not in self._cancelled}
        # A task list is dear, so she reads it only if something is amiss.
        lines = self.run.tasks(self.firm) if "conflicting" in states.values() else ()
        tasks = {line.reference: line for line in lines if line.what in _MATCHING_TASKS}
        for key in vague:
            if key in tasks and states[key] == "conflicting":
                yield self._state_place(key, "a side in doubt")
            elif is_closing and states[key] == "waiting":
                yield self._state_place(key, "a waiting side")
        for key, task in tasks.items():
            if key in reports and key not in self._cancelled:
                yield self._answer_report(key, task.account)

    def _state_place(self, key, subject):
        side, trade = self.sides[key]
        self._placed.add(key)
        self.run.counts["answers", f"{subject} is {'from a venue' if trade.venue else 'OTC'}"] += 1
        terms = side.reference, side.trade_day, side.settle_day, side.calendar, side.legs
        return CorrectInstruction(key, ACCOUNTS[self.firm], *terms, **place_of(trade))

    def _answer_report(self, key, account):
        """A report repeats a pair if more of her equal venue trades are paired than have got their reports.

        A side with the venue's reference gets its report without her help, so she does not count it.
        """
        _, trade = self.reports[key]
        paired = [
            side
            for side, booked in self.sides.values()
            if (booked.terms, booked.venue) == (trade.terms, trade.venue) and not side.reference
            if self._state(side.id) == "matched"
        ]
        merged = [each for each in self._cancelled if self.reports[each][1].terms == trade.terms]
        if len(paired) > sum(self.run.status(each).trade != each for each in merged):
            self._cancelled.add(key)
            self.run.counts["answers", "a report repeats a pair"] += 1
            return Cancel(key, account)
        self.run.counts["answers", "a report is separate"] += 1
        return Affirm(key, account, self.run.view("instruction", key).digest, separate=True)

    def _state(self, identifier):
        return self.run.status(identifier).state


def _can_wait(trade):
    return trade.settlement_day and not (trade.allocations or trade.is_cancelled)
