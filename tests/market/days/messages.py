"""The messages that state a day's business, and the orders in which they can come."""

from typing import NamedTuple

from p2pledger.primitives.market.instructions import SetHold
from tests.market.days.day import HOLDS, ROLES, WRONG_SIDE, Trade, firm_of
from tests.market.days.market import announcements, report_of, sides_of, wrong_side_of


class Message(NamedTuple):
    """A firm's or an issuer's wish. Its operations depend on the rules version under which it is sent."""

    kind: str
    """One of ``ROLES`` for a side; or "report", "repeat", "wrong", "allocation" or "announcement"."""
    trade: Trade | None = None
    number: int = 0
    """The position among a firm's sides of one block, or among the announcements."""

    @property
    def may_come_overnight(self):
        """Reports, allocations, holds and cancellations come on the trade date. Other sides can come later."""
        trade = self.trade
        if self.kind not in ROLES or not trade.settlement_day or trade.is_cancelled:
            return False
        if trade.incident not in ("", WRONG_SIDE):
            return False
        return not trade.allocations or trade.sides[self.kind].books_allocations

    def steps(self, day, rules_version):
        """Return the message's transactions, each as its operations and signers."""
        trade = self.trade
        if self.kind == "announcement":
            operation, *signers = list(announcements(day))[self.number]
            return [((operation,), *signers)]
        if self.kind in ("report", "repeat"):
            return [((report_of(trade, rules_version, is_repeat=self.kind == "repeat"),), trade.venue)]
        if self.kind == "wrong":  # A side that conflicts at once cannot be held, so the hold comes separately.
            side, firm = wrong_side_of(trade, rules_version), firm_of(trade.account(trade.actor))
            return [((side,), firm), ((SetHold(side.id, side.by, True),), firm)]
        if self.kind == "allocation":  # The clerk allocates once the block is matched.
            return []
        side = list(sides_of(trade, self.kind, rules_version))[self.number]
        holds = [SetHold(side.id, side.by, True)] if trade.incident in HOLDS and trade.actor == self.kind else []
        return [((side, *holds), firm_of(trade.account(self.kind)))]


def shuffled_messages(day, generator):
    """Return a day's messages in a random order, in which each follows those that it must."""
    messages = [Message("announcement", number=number) for number, _ in enumerate(announcements(day))]
    sequences = []
    for trade in day.trades:
        if trade.venue:
            messages.append(Message("report", trade))
        for role, side in trade.sides.items():
            count = len(trade.receipts) if side.books_allocations else 1
            messages += [Message(role, trade, number) for number in range(count)]
            sequences += [(Message(role, block), Message(role, trade)) for block in day.blocks_before(trade)]
        if trade.allocations:
            messages.append(Message("allocation", trade))
        if trade.incident == WRONG_SIDE:
            messages.append(Message("wrong", trade))
        if trade.is_reported_twice:
            messages.append(Message("repeat", trade))
            sequences.append((Message("report", trade), Message("repeat", trade)))
    generator.shuffle(messages)
    for earlier, later in sequences:
        first, second = sorted(map(messages.index, (earlier, later)))
        messages[first], messages[second] = earlier, later
    return messages
