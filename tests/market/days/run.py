"""Sends a day's messages to a ledger in one order, lets the clerks work, and records the holdings as time passes."""

import random
from collections import Counter
from functools import lru_cache
from typing import NamedTuple

from p2pledger.market.overview.views import response_of
from p2pledger.market.reading.access import Reading
from p2pledger.market.rule import BlockContext
from p2pledger.market.sweep import next_work_ms
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.market.instructions import Cancel
from tests.market.days.clerks import Clerk
from tests.market.days.day import FIRMS, ROLES, SHORT, Trade, firm_of
from tests.market.days.market import ACCOUNTS, ASSETS, announcements, founded, funding_of, report_of, sides_of
from tests.market.small_market import key
from tests.market.trading import MINUTE_MS, TODAY, at

MAX_ROUNDS = 8
"""The rounds of answers after which the clerks must be idle."""


class Message(NamedTuple):
    """An operation with its signers, or without an operation the wish to allocate a block."""

    step: tuple
    trade: Trade | None = None
    role: str = ""
    """The sender of an instruction: "report", "seller" or "buyer"."""

    @property
    def may_come_overnight(self):
        """A venue reports on the trade date, and allocations and cancellations come on it. Other sides can follow a
        record date.
        """
        if self.role not in ROLES or not self.trade.settlement_day or self.trade.is_cancelled:
            return False
        return not self.trade.allocations or self.trade.sides[self.role].books_allocations


def messages_of(day, has_places):
    messages = [Message(step) for step in announcements(day)]
    for trade in day.trades:
        if trade.venue:
            messages.append(Message((report_of(trade), trade.venue), trade, "report"))
        for role in trade.sides:
            firm = firm_of(trade.account(role))
            messages += [Message((side, firm), trade, role) for side in sides_of(trade, role, has_places)]
        if trade.allocations:
            messages.append(Message((), trade))
    return messages


@lru_cache(maxsize=256)
def _signed(rules_version, step):
    """A message is signed once for all the runs of its day."""
    return founded(rules_version).signed(*step)


class Run:
    """One playing of a day. Runs with the same ``order`` send corresponding messages at the same times."""

    def __init__(self, day, order, rules_version, *, in_both_cores=False):
        self.world, self.counts, self.refusals = founded(rules_version, not day.is_funded), Counter(), []
        self.world.witnessed = in_both_cores
        self.has_places = Gate.PLACE_OF_TRADE.applies(rules_version)
        self.clerks = {firm: Clerk(self, firm) for firm in FIRMS}
        self.instructions, self.log = {}, []
        self.holdings = {"opening": self._read_holdings()}
        self._play(day, random.Random(f"{day.order_seed} {order}"))

    def _play(self, day, generator):
        messages = messages_of(day, self.has_places)
        generator.shuffle(messages)
        sessions = [], []
        for message in messages:
            sessions[message.may_come_overnight and generator.random() < 0.25].append(message)
        self.counts["orders", "a side after a split"] += any(each.trade.security == day.split for each in sessions[1])
        are_clerks_slow = generator.random() < 0.6
        for number, session in enumerate(sessions):
            for clerk in self.clerks.values():
                clerk.is_slow = are_clerks_slow and not number
            self._wait_until(at(TODAY + number, 9))
            self.log.append(f"day {number}:")
            self._send_session(session, generator)
            if session or are_clerks_slow:
                self._finish_answers(number)
            for trade in day.trades:
                if trade.is_cancelled and not number:
                    self._cancel(trade)
            if day.dividend and not number:
                self._send_messages([Message(funding_of(day))])
            for hour in 12, 18:
                self._wait_until(at(TODAY + number, hour))
                self.holdings[f"{hour}:00 on day {number}"] = self._read_holdings()
        if day.dividend or not day.is_funded:  # Market claims and penalties take another day.
            self._wait_until(at(TODAY + 2, 18))
        self.holdings["closing"] = self._read_holdings()

    def _send_session(self, messages, generator):
        start_ms, pause = self.world.now_ms, generator.randrange(len(messages) + 1)
        sent = 0
        while block := messages[sent : sent + generator.randint(1, 8)]:
            self._wait_until(start_ms + sent * MINUTE_MS)
            self._send_messages(block)
            if sent < pause <= sent + len(block):
                self._answer(is_closing=False)
            sent += len(block)

    def _finish_answers(self, day_number):
        answered = self._count_answered_reports()
        for _ in range(MAX_ROUNDS):
            if not self._answer(is_closing=False) and not self._answer(is_closing=True):
                break
        else:
            self.refusals.append("the clerks never finish")
        self.counts["orders", "a doubt overnight"] += bool(day_number) and self._count_answered_reports() > answered

    def _count_answered_reports(self):
        return self.counts["answers", "a report repeats a pair"] + self.counts["answers", "a report is separate"]

    def _send_messages(self, messages):
        sent = [each for each in messages if each.step]
        signed = [_signed(self.world.rules_version, each.step) for each in sent]
        for message, receipt in zip(sent, self.world.block(*signed), strict=True):
            name = f"{message.role}-{message.trade.reference}" if message.trade else "announcement"
            name = getattr(message.step[0], "own_reference", "").lower() or name.lower()
            self.log.append(name)
            if not receipt.succeeded:
                self.refusals.append(f"{name} is refused with {receipt.reason.title}")
            elif message.trade:
                self._note_instruction(name, message)
        for message in messages:
            if not message.step:
                self._plan_allocation(message.trade)
        self._allocate()

    def _note_instruction(self, name, message):
        (instruction, sender), trade = message.step, message.trade
        self.instructions[instruction.id] = name
        if message.role == "report":
            for role in ROLES:
                self.clerks[firm_of(trade.account(role))].reports[instruction.id] = instruction, trade
        else:
            self.clerks[sender].sides[instruction.id] = instruction, trade

    def _plan_allocation(self, trade):
        has_side = trade.purchase and not trade.purchase.books_allocations
        block = next(sides_of(trade, "buyer", self.has_places)) if has_side else report_of(trade)
        self.clerks[trade.buyer].blocks[block.id] = trade

    def _allocate(self):
        for clerk in self.clerks.values():
            for step in clerk.allocations():
                (receipt,) = self.world.block(self.world.signed(*step))
                self.log.append(f"allocate({self.instructions[step[0].instruction]})")
                if not receipt.succeeded:
                    self.refusals.append(f"{self.log[-1]} is refused with {receipt.reason.title}")

    def _cancel(self, trade):
        """Both firms cancel a trade, and so does its venue if the trade is that venue's report."""
        firms = {role: firm_of(trade.account(role)) for role in ROLES}
        steps = [(self.clerks[firm].cancellation(trade, role), firm) for role, firm in firms.items()]
        if not all(request for request, _ in steps):
            self.refusals.append(f"a firm has no instruction by which to cancel {trade.reference.lower()}")
            return
        if trade.venue and steps[0][0].instruction == (report := report_of(trade)).id:
            steps.append((Cancel(report.id, report.by), trade.venue))
        receipts = self.world.block(*(self.world.signed(*step) for step in steps))
        for (_, signer), receipt in zip(steps, receipts, strict=True):
            self.log.append(f"cancel({signer}, {trade.reference.lower()})")
            if not receipt.succeeded:
                self.refusals.append(f"{self.log[-1]} is refused with {receipt.reason.title}")

    def _answer(self, is_closing):
        """Return whether any clerk had work. An answer may be refused, since an earlier one can settle its question."""
        had_work = False
        for firm, clerk in self.clerks.items() if self.has_places else ():
            if answers := list(clerk.answers(is_closing)):
                had_work = True
                receipts = self.world.block(*(self.world.signed(each, firm) for each in answers))
                for each, receipt in zip(answers, receipts, strict=True):
                    refusal = "" if receipt.succeeded else f": {receipt.reason.title}"
                    self.log.append(f"{type(each).__name__}({firm}, {self.instructions[each.instruction]}{refusal})")
        self._allocate()
        return had_work

    def _wait_until(self, time_ms):
        world = self.world
        while (due_ms := next_work_ms(world.version)) is not None and due_ms <= max(time_ms, world.now_ms):
            world.wait_until(max(due_ms, world.now_ms + 1))
        world.now_ms = max(time_ms, world.now_ms)

    # Views

    def view(self, name, *arguments):
        world = self.world
        block = BlockContext(world.height, world.now_ms, world.spec, world.rules_version)
        return response_of(Reading(world.version, block, key("csdc").public_key, None), name, arguments)

    def tasks(self, firm):
        return self.view("tasks", ACCOUNTS[firm]).lines

    def status(self, identifier):
        return self.view("side_status", identifier)

    def penalties(self):
        return self.view("penalties", ACCOUNTS[SHORT], b"").lines

    def _read_holdings(self):
        books, holdings = self.world.books, Counter()
        for name, account in ACCOUNTS.items():
            for asset_name, asset in ASSETS.items():
                holdings[name, asset_name] = books.holding(asset, account).total
        return holdings
