"""A firm's clerk decides from her own books, her task list and the states of her firm's instructions."""

from p2pledger.primitives.market.instructions import Affirm, Cancel, CorrectInstruction
from tests.market.days.day import ROLES, firm_of
from tests.market.days.market import ACCOUNTS, allocation_of, place_of, role_of, sides_of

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
        """Whether she leaves a report in doubt for tomorrow, if its trade needs no other step today."""
        self._placed, self._cancelled, self._earlier = set(), set(), []

    def note_upgrade(self):
        """A side over the counter that version 9 has put in doubt stays so, until she states its place again."""
        self._earlier = [key for key, (side, _) in self.sides.items() if side.otc and self._state(key) == "conflicting"]
        self._placed.difference_update(self._earlier)

    def allocations(self):
        for identifier, trade in list(self.blocks.items()):
            if identifier in self.sides | self.reports and self._state(identifier) in ("matched", "linked"):
                del self.blocks[identifier]
                yield allocation_of(trade, identifier), self.firm, firm_of(trade.seller)

    def participation(self, trade, role):
        """Return a trade's instruction and her account in it. A report binds the trading accounts, a pair the senders.

        Return None if she has no instruction of that trade.
        """
        known = *self.sides.items(), *self.reports.items()
        if (identifier := next((key for key, (_, booked) in known if booked == trade), None)) is None:
            return None
        principal = self.run.status(identifier).trade or identifier
        return principal, ACCOUNTS[trade.account(role) if principal in self.reports else trade.trader(role)]

    def answers(self, is_closing):
        """Yield her answers to doubts. At the close she also states the place of each side that still waits."""
        vague = [key for key, (side, _) in self.sides.items() if not (side.venue or side.otc or key in self._placed)]
        vague += [key for key in self._earlier if key not in self._placed]
        reports = [key for key, (_, trade) in self.reports.items() if not (self.is_slow and _can_wait(trade))]
        states = {key: self._state(key) for key in (*vague, *reports)}
        # A task list is dear, so she reads it only if something is amiss.
        amiss = [key for key, state in states.items() if state == "conflicting" and key not in self._cancelled]
        tasks = [line for line in self.run.tasks(self.firm) if line.what in _MATCHING_TASKS] if amiss else []
        for key in vague:
            if states[key] == "conflicting" and any(task.reference == key for task in tasks):
                yield self._state_place(key, "a side in doubt")
            elif is_closing and states[key] == "waiting":
                yield self._state_place(key, "a waiting side")
        for key, account in {task.reference: task.account for task in tasks}.items():
            if key in reports and key in amiss:
                yield from self._answer_report(key, account)

    def _state_place(self, key, subject):
        side, trade = self.sides[key]
        self._placed.add(key)
        self.run.counts["answers", f"{subject} is {'from a venue' if trade.venue else 'OTC'}"] += 1
        labels = next(x.labels for x in sides_of(trade, role_of(side), self.run.world.rules_version) if x.id == key)
        terms = side.reference, side.trade_day, side.settle_day, side.calendar, side.legs
        return CorrectInstruction(key, side.by, *terms, **place_of(trade), labels=labels)

    def _answer_report(self, key, account):
        """A report repeats a pair if more of her equal venue trades are paired than have got their reports.

        A side with the venue's reference gets its report without her help, so she does not count it. In a cross, she
        answers for both accounts, so the report is a repeat only if her sales and her purchases both say so.
        """
        _, trade = self.reports[key]
        paired = [
            side
            for side, booked in self.sides.values()
            if (booked.terms, booked.venue) == (trade.terms, trade.venue) and not side.reference
            if self._state(side.id) == "matched"
        ]
        if trade.is_cross:
            paired = min(([side for side in paired if role_of(side) == role] for role in ROLES), key=len)
        merged = [each for each in self._cancelled if self.reports[each][1].terms == trade.terms]
        if len(paired) > sum(self.run.status(each).trade != each for each in merged):
            self._cancelled.add(key)
            self.run.counts["answers", "a report repeats a pair"] += 1
            accounts = [ACCOUNTS[trade.seller], ACCOUNTS[trade.buyer]] if trade.is_cross else [account]
            return [Cancel(key, each) for each in accounts]
        self.run.counts["answers", "a report is separate"] += 1
        return [Affirm(key, account, self.run.view("instruction", key).digest, separate=True)]

    def _state(self, identifier):
        return self.run.status(identifier).state


def _can_wait(trade):
    return trade.settlement_day and not (trade.allocations or trade.is_cancelled or trade.incident)
