"""A bond that the ledger services by its terms."""

from typing import Any

from p2pledger.market.contracts.terms import Terms
from p2pledger.market.holdings.due import next_due_ms
from p2pledger.primitives.market.actions import ServiceBond
from p2pledger.primitives.responses.views import Actions, Tasks
from tests.market.features.contracts.contracts import loan
from tests.market.features.corporate_actions.servicing import ISSUER, told
from tests.market.market_world import BOND, World, account
from tests.market.trading import TODAY, at

SEPTEMBER = TODAY + 185
"""The day of the first coupon."""
FLOATING = {
    "maturityDate": "2027-09-03",
    "cycleAnchorDateOfRateReset": "2026-09-03",
    "cycleOfRateReset": "P6M",
    "marketObjectCodeOfRateReset": "SHIBOR",
}


def bond(**terms: Any) -> ServiceBond:
    """1,000 bonds are a loan of 100.00 CNY for five years, at 3 % in two parts a year."""
    return ServiceBond(ISSUER, BOND, 1_000, Terms.read(loan(**terms)).encode(), publishers=(account("auditor"),))


def live(world: World, until_day: int = TODAY + 3_000) -> None:
    """A block whenever something is due, up to the beginning of a day."""
    while (time_ms := next_due_ms(world.version)) is not None and time_ms <= at(until_day):
        world.wait_until(max(time_ms, world.now_ms))


def paid(world: World) -> list[int]:
    lines = told(world, Actions, "actions", BOND).lines
    return [line.paid for line in reversed(lines) if (line.kind, line.status) == ("interest", "paid")]


def tasks(world: World, name: str) -> list[str]:
    return [line.sentence for line in told(world, Tasks, "tasks", account(name)).lines]
