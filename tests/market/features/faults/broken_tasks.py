"""Injects faults into scheduled tasks."""

import pytest

from p2pledger.market import agenda
from p2pledger.market.catalogue import HANDLERS
from p2pledger.primitives.market.escrow import OpenEscrow
from p2pledger.primitives.reasons import Reason
from tests.market.market_world import BOND, account
from tests.market.trading import TODAY, at, salt

ALICE, BOB, CAROL, OPERATOR = map(account, ("alice", "bob", "carol", "operator"))


@pytest.fixture
def break_task(monkeypatch):
    """Make the handler of a kind do its work and then fail, for all references or the given ones."""

    def inject(world, kind, *references, error=KeyError):
        handler = HANDLERS[kind]

        def faulty(books, place, reference):
            cost = handler(books, place, reference)
            if not references or reference in references:
                raise error(Reason.OVERFLOW)
            return cost

        monkeypatch.setattr(agenda, "HANDLERS", {**HANDLERS, kind: faulty})
        world.may_fault = True

    return inject


def escrow(world):
    opened = OpenEscrow(ALICE, salt(), BOND, 10, BOB, after_height=10**6, expires_ms=at(TODAY, 1))
    world.do(opened, "alice")
    return opened.id
