"""A debtor that meets each margin call in full by its deadline never defaults.

Bob or Alice owes, and has no free money. The debtor takes each rise of the called sum for a new call, and meets it at a
random time before the cut-off of the next business day. Prices change at any hour, and days are closed at short notice.
"""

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


class Repo:
    """Alice has borrowed 90.00 against 100 bonds."""

    debtor, series = "alice", asset_text(BOND)

    def __init__(self, world, threshold):
        self.world = world
        world.do(replace(repos.TERMS, threshold=threshold), *repos.BOTH)
        repos.publish(world, 0, "1")
        repos.started(world, repos.PLEDGED_REPO, end_day=0)

    def value_for(self, loss):
        return f"{max(0.01, 1 - loss / 100):g}"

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
        self.world, self.identifier = world, contracts.begun(world, agreed)
        world.do(PublishValue(account("auditor"), "MARK", TODAY, "0"), "auditor")
        world.do(AgreeMargin(self.identifier, CASH, mark="MARK", minimum_transfer=threshold), "alice", "bob")

    def value_for(self, loss):
        return str(loss)

    def called(self):
        margin = self.world.row(MarginRow, MarginRow.key(self.identifier))
        return sum(each.total for each in margin.call) if margin else 0

    def pledge(self, amount):
        return SecureContract(self.identifier, account("bob"), CASH, amount)

    def is_in_default(self):
        return contracts.row_of(self.world, self.identifier).status is ContractStatus.DEFAULTED


def _next_business_day(day, closed):
    return next(each for each in range(day + 1, day + 9) if (each - TODAY) % 7 < 5 and each not in closed)


def check(seed, rules_version):
    """Return a finding, or an empty string."""
    generator, world = Random(seed), founded(rules_version=rules_version)
    world.checked = False
    world.do(calendar(), "operator")
    business = generator.choice((Repo, Option))(world, generator.choice((0, 100, 1_500)))
    contracts.emptied(world, business.debtor)
    closed = {TODAY + day for day in range(2, DAYS) if day % 7 < 5 and generator.random() < 0.1}
    agenda = [(at(day - 1, 18), "close", day) for day in closed]
    loss = 0
    for day in range(TODAY + 1, TODAY + DAYS):
        loss = max(0, loss + generator.randint(-8, 20))
        agenda.append((at(day, generator.randint(0, 23), generator.randint(0, 59)), "publish", loss))
    known = 0
    while agenda:
        agenda.sort()
        due_ms = next_due_ms(world.version)
        if due_ms is not None and due_ms <= agenda[0][0]:
            world.wait_until(max(due_ms, world.now_ms + 1))
        else:
            time_ms, action, argument = agenda.pop(0)
            world.wait_until(max(time_ms, world.now_ms + 1))
            _act(business, action, argument)
            known -= min(known, argument) * (action == "pledge")
        if business.is_in_default():
            return f"{business.debtor} defaults on {day_text(world.now_ms // DAY_MS)}"
        if (rise := business.called() - known) > 0:
            last_ms = at(_next_business_day(world.now_ms // DAY_MS, closed), 15, 59)
            agenda.append((max(world.now_ms, last_ms - generator.choice((0, 1, 5, 20)) * HOUR_MS), "pledge", rise))
        known = business.called()
    return ""


def _act(business, action, argument):
    world, debtor = business.world, business.debtor
    if action == "close":
        world.do(CloseDay(account("operator"), "TARGET", argument, "storm"), "operator")
    elif action == "publish":
        value = business.value_for(argument)
        world.do(PublishValue(account("auditor"), business.series, world.now_ms // DAY_MS, value), "auditor")
    elif not business.is_in_default():
        world.do([Issue(CASH, account(debtor), argument), business.pledge(argument)], "icbc", debtor)
