"""Two checks of margin calls, each the converse of the other.

    check_paying_debtor     A debtor that meets each call in full by its deadline never defaults.
    check_failing_debtor    Each shortfall is called at the settlement time, and a debtor that does not meet the call
                            is in default at the cut-off of the next business day.

Bob or Alice owes, and has no free money. The debtor takes each rise of the called sum for a new call, and meets it at a
random time before the cut-off of the next business day. Prices change at any hour, and days are closed at short notice.
"""

from collections import Counter
from dataclasses import dataclass
from random import Random

from p2pledger.market.features.contracts.rows import ContractStatus, MarginRow
from p2pledger.market.features.repo.rows import AgreementRow
from p2pledger.market.holdings.due import next_due_ms
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.calendars import CloseDay
from p2pledger.primitives.market.contracts import AgreeMargin, PublishValue, SecureContract
from p2pledger.primitives.market.repos import MoveRepoMargin
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.text.dates import DAY_MS, day_text
from tests.market.features.contracts import contracts
from tests.market.features.repo import repos
from tests.market.market_world import BOND, CASH, HOUR_MS, account, founded
from tests.market.trading import TODAY, at, calendar

DAYS = 9
NOT_CALLED = "is not called"
CALLED_TOO_MUCH = "is called for more than its shortfall"
NO_DEFAULT = "has not met its call, and is not in default"
_TASKS_MS = 1_000
"""The time within which the tasks of a settlement time or cut-off have run."""


class Repo:
    """Alice has borrowed 90.00 against 100 bonds."""

    debtor, series = "alice", asset_text(BOND)

    def __init__(self, world, threshold):
        self.world, self.min_call = world, threshold + 1
        world.do(replace(repos.TERMS, threshold=threshold), *repos.BOTH)
        repos.publish(world, 0, "1")
        repos.started(world, repos.PLEDGED_REPO, end_day=0)

    def value_for(self, loss):
        return f"{max(0.01, 1 - loss / 100):g}"

    def exposure_at(self, loss):
        """The loan, less the bonds after their haircut of 10 %, in cents."""
        return 9_000 - 90 * max(1, 100 - loss)

    def called(self):
        return self.world.row(AgreementRow, AgreementRow.key(repos.TERMS.id)).called

    def pledge(self, amount):
        return MoveRepoMargin(repos.ALICE, repos.BOB, CASH, CASH, amount)

    def is_in_default(self):
        return self.world.row(AgreementRow, AgreementRow.key(repos.TERMS.id)).call.is_overdue


class Option:
    """Bob has sold an option."""

    debtor, series = "bob", "MARK"

    def __init__(self, world, threshold):
        terms = contracts.option(purchaseDate=None, priceAtPurchaseDate=None, maturityDate=day_text(TODAY + 30))
        agreed = contracts.agreed(
            publishers=("auditor",), age=30, **terms | {"calendar": "TARGET", "gracePeriod": "P1D"}
        )
        self.world, self.identifier, self.min_call = world, contracts.begun(world, agreed), max(1, threshold)
        world.do(PublishValue(account("auditor"), "MARK", TODAY, "0"), "auditor")
        world.do(AgreeMargin(self.identifier, CASH, mark="MARK", minimum_transfer=threshold), "alice", "bob")

    def value_for(self, loss):
        return str(loss)

    def exposure_at(self, loss):
        return 100 * loss

    def called(self):
        margin = self.world.row(MarginRow, MarginRow.key(self.identifier))
        return sum(each.total for each in margin.call) if margin else 0

    def pledge(self, amount):
        return SecureContract(self.identifier, account("bob"), CASH, amount)

    def is_in_default(self):
        return contracts.row_of(self.world, self.identifier).status is ContractStatus.DEFAULTED


def _next_business_day(day, closed):
    return next(each for each in range(day + 1, day + 9) if _is_business_day(each, closed))


def _is_business_day(day, closed):
    return (day - TODAY) % 7 < 5 and day not in closed


class Days:
    """One seed's business, prices and closed days. The agenda holds (time, action, argument)."""

    def __init__(self, seed, rules_version):
        self.generator, self.world = generator, world = Random(seed), founded(rules_version=rules_version)
        world.checked = False
        world.do(calendar(), "operator")
        self.business = generator.choice((Repo, Option))(world, generator.choice((0, 100, 1_500)))
        contracts.emptied(world, self.business.debtor)
        self.closed = {TODAY + day for day in range(2, DAYS) if day % 7 < 5 and generator.random() < 0.1}
        self.agenda = [(at(day - 1, 18), "close", day) for day in self.closed]
        loss = 0
        for day in range(TODAY + 1, TODAY + DAYS):
            loss = max(0, loss + generator.randint(-8, 20))
            self.agenda.append((at(day, generator.randint(0, 23), generator.randint(0, 59)), "publish", loss))
        self.exposure = 0
        self.payment_for = lambda amount: amount
        """Gives the amount that the debtor pledges for a call."""

    def play(self):
        """Make one block at a time, and yield its action and argument. Those of a scheduled task are None."""
        world, agenda, known = self.world, self.agenda, 0
        while agenda:
            agenda.sort()
            due_ms, action, argument = next_due_ms(world.version), None, None
            if due_ms is not None and due_ms <= agenda[0][0]:
                world.wait_until(max(due_ms, world.now_ms + 1))
            else:
                time_ms, action, argument = agenda.pop(0)
                world.wait_until(max(time_ms, world.now_ms + 1))
                self._act(action, argument)
                known -= min(known, argument) * (action == "pledge")
            yield action, argument
            if (rise := self.business.called() - known) > 0 and (payment := self.payment_for(rise)):
                last_ms = at(_next_business_day(world.now_ms // DAY_MS, self.closed), 15, 59)
                time_ms = last_ms - self.generator.choice((0, 1, 5, 20)) * HOUR_MS
                agenda.append((max(world.now_ms, time_ms), "pledge", payment))
            known = self.business.called()

    def _act(self, action, argument):
        world, business, debtor = self.world, self.business, self.business.debtor
        if action == "close":
            world.do(CloseDay(account("operator"), "TARGET", argument, "storm"), "operator")
        elif action == "publish":
            value, self.exposure = business.value_for(argument), business.exposure_at(argument)
            world.do(PublishValue(account("auditor"), business.series, world.now_ms // DAY_MS, value), "auditor")
        elif action == "pledge" and not business.is_in_default():
            world.do([Issue(CASH, account(debtor), argument), business.pledge(argument)], "icbc", debtor)

    def money(self):
        """Return the debtor's holding of money. The locked part is its margin."""
        return self.world.books.holding(CASH, account(self.business.debtor))

    def describe(self, finding):
        return f"{self.business.debtor} {finding} on {day_text(self.world.now_ms // DAY_MS)}"


def check_paying_debtor(seed, rules_version):
    """Return a finding, or an empty string."""
    days = Days(seed, rules_version)
    return next((days.describe("defaults") for _ in days.play() if days.business.is_in_default()), "")


@dataclass
class Demand:
    """A shortfall at a settlement time, which the debtor must cover by the cut-off of the next business day."""

    deadline_day: int
    exposure: int
    lowest_exposure: int
    """The lowest since that settlement time."""
    is_first: bool
    """Whether no earlier call was open, so that its amount is the whole shortfall."""

    def is_unmet(self, money, min_call):
        """Return whether all of the debtor's money leaves it open, however the prices between were valued.

        A better price withdraws a rest that is too small for a call, but a part payment does not.
        """
        is_whole = self.is_first and self.lowest_exposure == self.exposure
        return self.lowest_exposure - money >= (1 if is_whole else min_call)


def check_failing_debtor(seed, rules_version, counts=None):
    """Return a finding, or an empty string. From some day on, the debtor pays nothing or a cent too little."""
    days, counts = Days(seed, rules_version), Counter() if counts is None else counts
    business, world = days.business, days.world
    counts[type(business).__name__] += 1
    failing_ms, pays_part = at(TODAY + days.generator.randint(1, 4)), days.generator.random() < 0.5
    days.payment_for = lambda amount: amount if world.now_ms < failing_ms else (amount - 1) * pays_part
    for day in range(TODAY + 1, TODAY + DAYS):
        if _is_business_day(day, days.closed):
            days.agenda += [(at(day, 14) - _TASKS_MS, "open", day), (at(day, 14) + _TASKS_MS, "value", day)]
            days.agenda.append((at(day, 16) + _TASKS_MS, "cut off", day))
    demands, was_called, valued = [], False, 0
    for action, day in days.play():
        if business.is_in_default():
            counts["defaults after a part payment" if pays_part else "defaults without a payment"] += 1
            return ""
        for demand in demands:
            demand.lowest_exposure = min(demand.lowest_exposure, days.exposure)
        if action == "open":
            was_called, valued = bool(business.called()), days.exposure
        elif action == "value" and valued == days.exposure:  # Otherwise a price has come with the valuation.
            shortfall = max(0, days.exposure - days.money().locked)
            counts["shortfalls that need a call"] += shortfall >= business.min_call
            if business.called() > shortfall:
                return days.describe(CALLED_TOO_MUCH)
            if shortfall - business.called() >= business.min_call:
                return days.describe(NOT_CALLED)
            if shortfall >= business.min_call:
                demands.append(Demand(_next_business_day(day, days.closed), valued, valued, not was_called))
        elif action == "cut off":
            due = [demand for demand in demands if demand.deadline_day == day]
            if any(demand.is_unmet(days.money().total, business.min_call) for demand in due):
                return days.describe(NO_DEFAULT)
    return ""
