"""Seeded business days on which a few accounts trade more than they have."""

import random
from itertools import count, islice, pairwise
from operator import itemgetter
from typing import NamedTuple

from tests.market.sides.books import step
from tests.market.sides.model import OTC, VENUE, Terms, firm_of
from tests.market.sides.queue.rules import DAY, HOUR, MINUTE, Rules, is_business_day, time_text

MARKETS = {Rules(True, True): 5, Rules(False, True): 4, Rules(True, False): 1, Rules(False, False): 1}
BUSINESS_DAYS = 4
TIMES = [hour * HOUR + minute * MINUTE for hour in (7, 9, 11, 14, 15, 17) for minute in (11, 37, 59)]
"""The times of day of all steps. No task is scheduled for them, and they are few, so that steps share blocks."""


class Scenario(NamedTuple):
    rules: Rules
    steps: list
    """Pairs of a time and a step, in order. A run leaves out those that no longer apply."""
    end: int

    def __str__(self):
        lines = [f"  {time_text(time)} {each.action}{each.arguments}" for time, each in self.steps]
        return "\n".join([f"  {self.rules.name}", *lines])


def draw_scenario(seed):
    return _Draw(seed).scenario()


class _Draw:
    def __init__(self, seed):
        self.generator = random.Random(seed)
        self.choice = self.generator.choice
        self.days = list(islice(filter(is_business_day, count(self.choice((1, 2, 3, 4)))), BUSINESS_DAYS))
        self.start = (self.days[0] - 1) * DAY + HOUR
        self.times = [day * DAY + time for day in range(self.days[0] - 1, self.days[-1] + 1) for time in TIMES]
        self.times = [time for time in self.times if is_business_day(time // DAY) or self.chance(0.2)]
        self.accounts = ["c", *self.generator.sample(("a", "a/1", "a/2"), 2), self.choice(("b", "b/1"))]
        self.securities = self.choice((["bond"], ["share"], ["bond", "share"]))
        self.names = (f"T{seed}-{number}" for number in count(1))
        self.steps = []

    def scenario(self):
        (rules,) = self.generator.choices(list(MARKETS), MARKETS.values())
        for _ in range(3):
            self.choice((self.draw_rivals, self.draw_chain))()
        if rules.has_penalties:
            self.draw_prices()
            self.draw_mandates()
        return Scenario(rules, sorted(self.steps, key=itemgetter(0)), (self.days[-1] + 1) * DAY)

    def chance(self, probability):
        return self.generator.random() < probability

    def time_from(self, earliest, span=18):
        """Draw one of the next ``span`` times. A day has 18."""
        return self.choice([time for time in self.times if time >= earliest][:span] or self.times[-1:])

    def add(self, time, action, *arguments):
        self.steps.append((time, step(action, *arguments)))
        return time

    def counterparty(self, account):
        return self.choice([other for other in self.accounts if firm_of(other) != firm_of(account)])

    def draw_terms(self, seller, buyer, security, quantity, day):
        cash = quantity * self.choice((9_900, 10_000, 10_000, 10_100))
        return Terms(seller, buyer, quantity, cash, next(self.names), security, self.days[0] - 1, day)

    def draw_rivals(self):
        """Draw trades that need one holding, which is funded bit by bit."""
        account, sells, security = self.choice(self.accounts), self.chance(0.6), self.choice(self.securities)
        for _ in range(self.choice((2, 3, 4))):
            accounts = account, self.counterparty(account)
            seller, buyer = accounts if sells else reversed(accounts)
            terms = self.draw_terms(seller, buyer, security, self.choice((80, 100, 150)), self.choice(self.days[:2]))
            self.draw_trade(terms)
            self.draw_funding(seller, security, terms.quantity, is_scarce=sells)
            self.draw_funding(buyer, "cash", terms.cash, is_scarce=not sells)

    def draw_chain(self):
        """Draw onward sales. The accounts in the middle may have only the difference of the prices, or no money."""
        accounts = [self.choice(self.accounts)]
        for _ in range(self.choice((2, 2, 3))):
            accounts.append(self.counterparty(accounts[-1]))
        security, day, is_back_to_back = self.choice(self.securities), self.choice(self.days[:3]), self.chance(0.6)
        self.draw_funding(accounts[0], security, 100, is_scarce=self.chance(0.5))
        for seller, buyer in pairwise(accounts):
            terms = self.draw_terms(seller, buyer, security, 100, day)
            self.draw_trade(terms)
            cash = 20_000 if is_back_to_back and buyer != accounts[-1] else terms.cash
            self.draw_funding(buyer, "cash", cash, is_scarce=self.chance(0.3))

    def draw_funding(self, account, asset, amount, is_scarce):
        if is_scarce and self.chance(0.2):
            return
        time = self.time_from(self.choice(self.days) * DAY) if is_scarce else self.start
        self.add(time, "fund", account, asset, amount)
        if self.chance(0.1):
            self.add(self.time_from(time, 50), "transfer", account, self.counterparty(account), asset, amount)

    def draw_trade(self, terms):
        name, is_on_venue = terms.common_reference, self.chance(0.25)
        senders = [account if is_on_venue or self.chance(0.5) else firm_of(account) for account in terms.accounts]
        matched = self.draw_report(terms) if is_on_venue else self.draw_sides(terms, senders)
        is_disputed = self.chance(0.2)
        for sender, deliverer in zip(senders, terms.accounts, strict=True):
            for action, account, probability in ("hold", sender, 0.6 * is_disputed), ("prioritise", deliverer, 0.2):
                if self.chance(probability):
                    time = self.add(self.time_from(matched, self.choice((1, 30))), action, name, account, True)
                    if self.chance(0.8 if action == "hold" else 0.3):
                        self.add(self.time_from(time, 30), action, name, account, False)
        if self.chance(0.15):
            time = matched
            for account in [VENUE] * is_on_venue + self.generator.sample(senders, 2):
                time = self.add(self.time_from(time), "cancel", name, account)

    def booking_time(self, terms):
        if self.chance(0.25):
            return self.time_from(terms.settlement_date * DAY, self.choice((15, 45)))
        return self.time_from(self.start, 3)

    def draw_report(self, terms):
        self.add(self.start, "report", terms)
        name = terms.common_reference
        return max(self.add(self.booking_time(terms), "affirm", name, account) for account in terms.accounts)

    def draw_sides(self, terms, senders):
        times, terms = [], terms._replace(place=OTC)  # Otherwise a venue's equal trade would put a side in doubt.
        for error, sender in enumerate(senders, 1):
            time = self.booking_time(terms)
            if self.chance(0.08):
                self.add(time, "enter", sender, terms._replace(quantity=terms.quantity + error))
                times.append(self.add(self.time_from(time, 50), "correct", sender, terms))
            else:
                times.append(self.add(time, "enter", sender, terms))
        return max(times)

    def draw_prices(self):
        for security in self.securities:
            for day in self.days:
                if self.chance(0.2):
                    continue
                cents = self.generator.randrange(9_000, 11_000, 25)
                time = self.add(self.time_from(day * DAY, self.choice((6, 6, 30))), "publish", security, day, cents)
                while self.chance(0.3):
                    corrected = self.choice((cents // 10, cents + 500, cents * 10))
                    time = self.add(self.time_from(time, 30), "correct_price", security, day, corrected)

    def draw_mandates(self):
        for account in sorted({*self.accounts, "a", "b"}):
            if self.chance(0.5):
                self.add(self.start, "fund", account, "cash", self.choice((50, 5_000)))
            if self.chance(0.6):
                self.add(self.start, "authorise", account, self.choice((15, 120, 10**6)))
            if self.chance(0.3):
                self.add(self.choice(self.times), "authorise", account, self.choice((0, 60, 10**6)))
