"""Reads the scheduled tasks, and causes a backlog of them."""

from p2pledger.market.holdings.due import Due, DueItem
from tests.market.market_world import SHARE
from tests.market.trading import offer


def scheduled(world, *kinds):
    """Return the times of the tasks of these kinds, or of all tasks."""
    tasks = (DueItem.of(key) for key, _ in world.books.rows(Due))
    return [task.time_ms for task in tasks if task.kind in kinds or not kinds]


def crowd(world, time_ms, count=8):
    """Schedule the expiry of Carol's offers for this time. With a small ``due_per_block`` they cause a backlog."""
    world.do([offer("carol", gives=SHARE, expires_ms=time_ms - 1) for _ in range(count)], "carol")
