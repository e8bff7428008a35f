"""Ways to delay a market's scheduled work, and the corporate actions that tests put around a delay."""

from p2pledger.market import agenda
from p2pledger.market.catalogue import HANDLERS, check_invariants
from p2pledger.market.features.corporate_actions.reorganisation_rows import require_reorganisation
from p2pledger.market.holdings.due import DueKind, Parked
from p2pledger.primitives.market.actions import ActionKind, AnnounceAction, FundAction
from p2pledger.primitives.market.faults import RetryTask
from tests.market.features.orders.stops import stopped
from tests.market.market_world import CASH, DAY_MS, account
from tests.market.trading import salt

DELAYS = ("none", "stop", "outage")


def run_to(world, time_ms):
    world.pass_days((time_ms - world.now_ms) / DAY_MS)
    assert check_invariants(world.version) == []


def delay(world, how, from_ms, until_ms):
    """Let a period pass as on an idle network, in a market-wide stop, or without any block."""
    run_to(world, from_ms)
    if how == "stop":
        stopped(world, until_ms)
    elif how == "outage":
        world.wait_until(until_ms)
    run_to(world, until_ms + 1_000)


def funded(world, asset, record_day, kind=ActionKind.DIVIDEND, *, amount=5, money=CASH, funding=6_000_000, days=1):
    """Announce and fund a payment for each unit, so many days after its record date."""
    terms = AnnounceAction(account("issuer"), salt(), kind, asset, 1, money, amount, record_day, record_day + days)
    world.do(terms, "issuer", "csdc")
    if funding:
        world.do(FundAction(terms.id, money, funding), "issuer")
    return terms


class Faults:
    """Makes a reorganisation's task fault at a step, until ``repair``."""

    def __init__(self, monkeypatch, world):
        self.world, self.steps, handler = world, {}, HANDLERS[DueKind.REORGANISE]

        def faulty(books, place, reference):
            if require_reorganisation(books, reference).step is self.steps.get(reference):
                raise KeyError("an injected fault")
            return handler(books, place, reference)

        monkeypatch.setattr(agenda, "HANDLERS", {**HANDLERS, DueKind.REORGANISE: faulty})
        world.may_fault = True

    def park(self, terms, step):
        self.steps[terms.id] = step
        return terms

    def repair(self):
        self.steps.clear()
        retry_all(self.world)


def retry_all(world):
    tasks = [key[1:42] for key, _ in world.books.rows(Parked)]
    assert tasks, "no task is parked"
    world.do([RetryTask(by=account("operator"), task=task) for task in tasks], "operator")
    run_to(world, world.now_ms + 120_000)
