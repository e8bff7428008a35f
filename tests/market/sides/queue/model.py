"""An executable model of ``docs/market/settlement-queue.md``. It shares no code with the product.

The model of a side decides which trades are matched, affirmed, held and cancelled. This one adds balances and a clock.
A trade's name is its common reference, and a holding is a pair of account and asset. A step that raises
``RefusedError`` has changed nothing. Comments that begin with "Assumption" decide what the page leaves open.
"""

from collections import Counter
from dataclasses import dataclass, field
from itertools import combinations, product
from typing import NamedTuple

from tests.market.sides import model as matching
from tests.market.sides.books import AUTHORISING
from tests.market.sides.model import VENUE, RefusedError, SideId, Status, Terms, firm_of
from tests.market.sides.queue.penalties import Penalties, Price
from tests.market.sides.queue.rules import CUT_OFF, DAY, cut_off, is_business_day


class Leg(NamedTuple):
    source: tuple[str, str]
    target: tuple[str, str]
    amount: int


@dataclass(eq=False)
class Trade:
    """A matched and affirmed trade that is still open."""

    number: int
    terms: Terms
    entered: int
    identifier: bytes
    first_attempt: int | None = None
    """The time for which it is scheduled, until it has run."""
    last_attempt: int | None = None
    is_queued: bool = False
    lacks: tuple = ()
    """The holdings that were short at the last attempt, in the order of the legs."""
    waits_for: dict = field(default_factory=dict)
    """The balance at which each holding serves the trade."""
    is_in_circle: bool = False
    holders: set = field(default_factory=set)
    high_priority: set = field(default_factory=set)

    def __post_init__(self):
        seller, buyer, security = *self.terms.accounts, self.terms.security
        delivery = Leg((seller, security), (buyer, security), self.terms.quantity)
        self.legs = delivery, Leg((buyer, "cash"), (seller, "cash"), self.terms.cash)

    def seniority(self):
        return self.terms.settlement_date, self.entered, self.identifier

    def rank(self, account):
        return account not in self.high_priority, *self.seniority()


class Model:
    def __init__(self, rules, identify, counts):
        """``identify`` gives the identifier of an instruction from its sender and its trade's name."""
        self.rules, self.identify, self.counts = rules, identify, counts
        self.now = 0
        self.state = matching.State()
        self.penalties = Penalties(counts)
        self.balances = Counter()
        self.open, self.entry_times, self.settlement_times = {}, {}, {}

    @property
    def today(self):
        return self.now // DAY

    # Steps

    def enter(self, sender, terms):
        firm, name = firm_of(sender), terms.common_reference
        (self.state,) = matching.enter(self.state, SideId(firm, name), terms, sender=sender)
        self.entry_times[sender, name] = self.now
        self._admit(name, sender, "entry")

    def correct(self, sender, terms):
        (self.state,) = matching.correct(self.state, SideId(firm_of(sender), terms.common_reference), terms)
        self.entry_times[sender, terms.common_reference] = self.now
        self._admit(terms.common_reference, sender, "correction")

    def report(self, terms):
        (self.state,) = matching.enter_from_venue(self.state, terms, set(terms.accounts) - set(AUTHORISING))
        self.entry_times[VENUE, terms.common_reference] = self.now
        self._admit(terms.common_reference, VENUE, "report")

    def affirm(self, name, account):
        number = self._find(name)
        _require(number is not None and account in self.state.trades[number].unaffirmed)
        (self.state,) = matching.affirm_delivery(self.state, number, account)
        self._admit(name, account, "affirmation")

    def hold(self, name, account, is_held):
        trade = self.open.get(name)
        _require(trade and is_held != (account in trade.holders))
        (self.state,) = matching.hold_trade(self.state, trade.number, firm_of(account), is_held)
        trade.holders ^= {account}
        if trade.is_queued:
            self._wake(trade)
        if trade.first_attempt and self.rules.is_real_time:
            self._schedule(trade)

    def prioritise(self, name, account, is_high):
        trade = self.open.get(name)
        _require(trade and is_high != (account in trade.high_priority))
        trade.high_priority ^= {account}
        self._wake(trade)

    def cancel(self, name, account):
        trade = self.open.get(name)
        _require(trade)
        (self.state,) = matching.cancel_trade(self.state, trade.number, firm_of(account))
        if not self.state.trades[trade.number].is_live:
            del self.open[name]
            self.counts["cancelled", "failing" if trade.last_attempt else "pending"] += 1

    def fund(self, account, asset, amount):
        self.balances[account, asset] += amount
        circles = (trade for trade in self.open.values() if trade.is_in_circle)
        is_unrelated = any((account, asset) not in trade.waits_for for trade in circles)
        self.counts["rare", "units are issued elsewhere while a circle waits"] += is_unrelated

    def transfer(self, account, receiver, asset, amount):
        _require(self.balances[account, asset] >= amount)
        self._move(Leg((account, asset), (receiver, asset), amount))

    def publish(self, security, day, cents):
        self.penalties.prices[security, day] = Price(cents, self.now)

    def correct_price(self, security, day, cents):
        price = self.penalties.prices.get((security, day))
        _require(price and price.cents != cents)
        self.penalties.correct(price, cents)

    def authorise(self, account, limit):
        self.penalties.authorise(account, limit)

    def _find(self, name):
        return next((at for at, trade in enumerate(self.state.trades) if trade.terms.common_reference == name), None)

    def _admit(self, name, last_account, action):
        number = self._find(name)
        if number is None or (matched := self.state.trades[number]).unaffirmed:
            return
        terms = matched.terms
        sender = VENUE if matched.is_from_venue else self.state.side(SideId(terms.firms[0], name)).sender
        trade = self.open[name] = Trade(number, terms, self.entry_times[sender, name], self.identify(sender, name))
        self._schedule(trade)
        if self.now > cut_off(terms.settlement_date) and self.today > terms.trade_date:
            self._wake(trade)
            for day in range(terms.settlement_date, self.today + 1):
                if self.rules.has_penalties and is_business_day(day) and cut_off(day) < self.now:
                    self.penalties.charge(self.now, day, terms, last_account, f"late {action}")

    def _schedule(self, trade):
        is_held = bool(trade.holders)
        trade.first_attempt = self.rules.first_attempt(self.now, trade.terms.settlement_date, is_held)

    # Time

    def next_event(self):
        daily = [day * DAY + at for day in (self.today, self.today + 1) for at in (self.rules.queue_start, CUT_OFF)]
        attempts = [trade.first_attempt for trade in self.open.values() if trade.first_attempt]
        return min(time for time in daily + attempts if time > self.now)

    def run_tasks(self):
        self.penalties.restate()
        if not is_business_day(self.today):
            return
        self.serve_queue()
        by_identifier = sorted(self.open.values(), key=lambda trade: trade.identifier)
        for trade in by_identifier:
            if trade.first_attempt == self.now:
                self._attempt(trade, "at the first attempt")
                self.serve_queue()
        # Assumption: a review is an attempt, and reviews follow the first attempts in the order of their identifiers.
        for trade in by_identifier if self.now % DAY == self.rules.queue_start else ():
            if trade.last_attempt and trade.last_attempt < self.now:
                self._attempt(trade, "at a review")
                self.serve_queue()
        if self.now % DAY == CUT_OFF and self.rules.has_penalties:
            self._assess()

    def _assess(self):
        self.penalties.end_day(self.now)
        for trade in self.open.values():
            if not trade.last_attempt:
                continue
            if debtors := sorted(trade.holders):
                cause = "hold" if len(debtors) == 1 else "both hold"
            else:
                short = [account for account, _ in self._shortfalls([trade])]
                debtors = [trade.terms.seller] if trade.terms.seller in short else short  # Securities come first.
                side = "seller" if trade.terms.seller in debtors else "buyer"
                self.counts["rare", "a trade in a circle is fined"] += trade.is_in_circle and len(short) == 2
                is_other_side = bool(trade.lacks and debtors) and trade.lacks[0][0] != debtors[0]
                self.counts["rare", "the cut-off blames another side than the last attempt"] += is_other_side
                cause = f"{side} short" if len(short) == 1 else f"both short and {side} pays"
            for debtor in debtors:
                self.penalties.charge(self.now, self.today, trade.terms, debtor, cause)

    # The queue

    def serve_queue(self):
        if not self.rules.is_queue_served(self.now):
            return
        self._serve_holdings()
        while self.rules.is_real_time and (pair := self._covered_pair()):
            for trade in pair:
                self._settle(trade, "in a pair that the search missed")
            self._serve_holdings()

    def _covered_pair(self):
        """A trade that cannot settle blocks nobody, so no two that cover each other may remain."""
        failing = sorted((trade for trade in self.open.values() if trade.lacks), key=Trade.seniority)
        return next((pair for pair in combinations(failing, 2) if not self._stuck_legs(pair)), None)

    def _serve_holdings(self):
        while queues := self._covered_trades():
            holding = self._choose_holding({holding: queue[0] for holding, queue in queues.items()})
            first = queues[holding][0]
            if not first.holders and (needed_by_others := self._holding_needed_by_others(first, [first])):
                first.lacks, first.waits_for = (), {needed_by_others: 0}
                continue
            rivals = [trade for queue in queues.values() for trade in queue if not self._shortfalls([trade])]
            self._attempt(first, "from the queue")
            self._count_order(first, rivals)

    def _holding_needed_by_others(self, first, group):
        """Return a holding in which the group, at the rank of ``first``, would take the units of covered trades."""
        queues, debits = self._covered_trades(), Counter()
        for leg in (leg for trade in group for leg in trade.legs):
            debits[leg.source] += leg.amount

        def contested(rival):
            shared = [leg for leg in rival.legs if leg.source in debits]
            return [leg.source for leg in shared if debits[leg.source] + leg.amount > self.balances[leg.source]]

        def loses(rival):
            verdicts = {first.rank(account) < rival.rank(account) for account, _ in contested(rival)}
            self.counts["rare", "a group and a rival rank first in one holding each"] += (
                len(verdicts) == 2 <= len(group)
            )
            return first.seniority() < rival.seniority() if len(verdicts) == 2 else verdicts == {True}

        for holding, debit in debits.items():
            before = [x for x in queues.get(holding, ()) if x.rank(holding[0]) < first.rank(holding[0])]
            ahead = [x for x in before if not loses(x)]
            ahead = [x for x in ahead if not x.holders and not self._shortfalls([x])]  # The others block nobody.
            owed = sum(leg.amount for x in ahead for leg in x.legs if leg.source == holding)
            is_contested = any(map(contested, ahead))
            if ahead and (is_contested or debit + owed > self.balances[holding]):
                self.counts["rare", "a trade wins against the head, and waits for the next"] += loses(before[0])
                self.counts["rare", "a trade waits for several that it could pass alone"] += not is_contested
                return holding
            self.counts["rare", "an urgent trade passes others in an ample holding"] += bool(
                ahead and first.high_priority
            )
        return None

    def _choose_holding(self, firsts):
        """Choose the oldest first trade that overtakes nobody. If ranks contradict, scarce holdings count first."""
        legs = [(leg, trade) for trade in set(firsts.values()) for leg in trade.legs]

        def is_scarce(holding):
            return self.balances[holding] < sum(leg.amount for leg, _ in legs if leg.source == holding)

        def order(trade):
            debited = {leg.source for leg in trade.legs}
            rivals = [(leg.source, each) for leg, each in legs if leg.source in debited]
            behind = [holding for holding, rival in rivals if rival.rank(holding[0]) < trade.rank(holding[0])]
            return any(map(is_scarce, behind)), bool(behind), trade.seniority()

        return min(firsts, key=lambda holding: order(firsts[holding]))

    def _covered_trades(self):
        queues = {}
        for trade in self.open.values():
            if trade.first_attempt and trade.first_attempt > self.now:
                continue
            for holding, needed in trade.waits_for.items():
                if self.balances[holding] >= needed:
                    queues.setdefault(holding, []).append(trade)
        return {holding: sorted(queues[holding], key=lambda trade: trade.rank(holding[0])) for holding in queues}

    def _count_order(self, served, rivals):
        """Count the criteria by which ``served`` took units that another trade could have used."""
        if served.terms.common_reference in self.open:
            return
        for trade, leg in product(self.open.values(), served.legs):
            if leg.source not in self._shortfalls([trade]):
                continue
            rank, other = served.rank(leg.source[0]), trade.rank(leg.source[0])
            if trade in rivals and rank < other:
                criteria = zip(("priority", "settlement date", "entry", "identifier"), rank, other, strict=True)
                self.counts["order decided by", next(name for name, ours, theirs in criteria if ours != theirs)] += 1
            elif trade in rivals:
                self.counts["order decided by", "another holding against the rank"] += 1
            elif leg.source in trade.lacks and other < rank:
                self.counts["order decided by", "size"] += 1

    def _wake(self, trade):
        trade.is_queued = True
        trade.waits_for = {leg.source: 0 for leg in trade.legs}

    def _attempt(self, trade, occasion):
        trade.first_attempt, trade.last_attempt, trade.is_queued = None, self.now, True
        trade.lacks, trade.waits_for, trade.is_in_circle = (), {}, False
        if trade.holders:
            return
        shortfalls = self._shortfalls([trade])
        if not shortfalls:
            self._settle(trade, occasion)
            return
        trade.lacks = tuple(shortfalls)
        trade.waits_for = {trade.lacks[0]: shortfalls[trade.lacks[0]]}
        if self.rules.is_real_time:
            self._resolve_gridlock(trade)

    def _resolve_gridlock(self, first):
        group = [first]
        failing = sorted((trade for trade in self.open.values() if trade.lacks), key=Trade.seniority)
        covered = [trade for trade in failing if not self._shortfalls([trade])]
        would_fund = any(leg.target in first.lacks for trade in covered for leg in trade.legs)
        has_priority = any(trade.high_priority for trade in self.open.values())
        self.counts["rare", "a group leaves a covered trade to the priorities"] += would_fund and has_priority
        failing = [trade for trade in failing if self._shortfalls([trade])]  # The others are served by their rank.
        for holding in (holding for member in group for holding in self._shortfalls([member])):
            for trade in failing:
                brings = any(leg.target == holding for leg in trade.legs)
                lacks_another = any(asset != holding[1] for _, asset in trade.lacks)
                if brings and lacks_another and trade not in group and not trade.holders:
                    group.append(trade)
        if len(group) == 1:
            return
        for search in range(3):
            candidates = group, *([first, other] for other in group[1:])
            covered = next((each for each in map(self._drop_uncovered, candidates) if first in each), [])
            if needed_by_others := self._holding_needed_by_others(first, covered):
                first.waits_for[needed_by_others] = 0
                return
            if not (stuck := self._stuck_legs(covered)):
                self.counts["rare", "a group settles without the trade that stopped it"] += bool(search and covered)
                for trade in covered:
                    self._settle(trade, "in a pair" if len(covered) == 2 else "in a larger group")
                return
            self.counts["unsettled", "circle"] += 1
            first.is_in_circle = True
            for _, holding, needed in stuck:
                first.waits_for[holding] = min(needed, first.waits_for.get(holding, needed))
            if (last := stuck[-1][0]) is first:
                return
            group.remove(last)

    def _drop_uncovered(self, candidates):
        """Return the trades whose net debits are covered. The first candidate waits for each shortfall."""
        first, group = candidates[0], list(candidates)
        while shortfalls := self._shortfalls(group):
            dropped = [trade for trade in group if any(leg.source in shortfalls for leg in trade.legs)][-1]
            group.remove(dropped)
            for leg in dropped.legs:
                if needed := shortfalls.get(leg.source):
                    first.waits_for[leg.source] = min(needed, first.waits_for.get(leg.source, needed))
        return group

    def _stuck_legs(self, trades):
        """Return the trade, the holding and the balance needed for each leg that cannot move in full."""
        balances, unmoved = self.balances.copy(), [leg for trade in trades for leg in trade.legs]
        owners = [trade for trade in trades for _ in trade.legs]
        while leg := next((leg for leg in unmoved if balances[leg.source] >= leg.amount), None):
            balances.update({leg.source: -leg.amount, leg.target: leg.amount})
            del owners[unmoved.index(leg)]
            unmoved.remove(leg)
        return [
            (trade, leg.source, self.balances[leg.source] + leg.amount - balances[leg.source])
            for trade, leg in zip(owners, unmoved, strict=True)
        ]

    def _shortfalls(self, trades):
        """Return the net debits that the balances do not cover, in the order of the legs."""
        debits = Counter()
        for leg in (leg for trade in trades for leg in trade.legs):
            debits[leg.source] += leg.amount
            debits[leg.target] -= leg.amount
        return {holding: debit for holding, debit in debits.items() if debit > self.balances[holding]}

    def _settle(self, trade, occasion):
        name = trade.terms.common_reference
        for leg in trade.legs:
            self._move(leg)
        trade.first_attempt = trade.last_attempt = None
        del self.open[name]
        self.state = self.state.with_trade(trade.number, status=Status.SETTLED)
        self.settlement_times[name] = self.now
        self.counts["settled", occasion] += 1
        self.counts["settled", "with a sub-account"] += trade.terms.accounts != trade.terms.firms
        self.counts["settled", "on a later day"] += self.today > trade.terms.settlement_date
        for leg in trade.legs:
            onward = [other for other in self.open.values() if leg.target in other.lacks]
            self.counts["settled", "funding the next link"] += any(not self._shortfalls([other]) for other in onward)

    def _move(self, leg):
        self.balances[leg.source] -= leg.amount
        self.balances[leg.target] += leg.amount


def _require(condition):
    if not condition:
        raise RefusedError("the step does not apply")
