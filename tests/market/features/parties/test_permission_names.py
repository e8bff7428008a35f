"""A refusal records a permission's name where an instruction has its status, so the two must differ."""

import pytest

from p2pledger.market.features.settlement.rows import Situation
from p2pledger.market.features.settlement.trade.obstacles import OVER_CAP
from p2pledger.primitives.market.instructions import Affirm
from p2pledger.primitives.market.parties import Effect, RoleNumber, SetPermission
from tests.market.features.settlement.fails import BOB, run
from tests.market.features.settlement.queued import opened, trade
from tests.market.market_world import account
from tests.market.trading import TODAY, at, state

STATUSES = [each.value for each in Situation if 0 < len(each.value.encode()) <= 32]


def ban(name):
    return SetPermission(account("operator"), name, Effect.DENY, RoleNumber.ANYBODY, BOB, (Affirm.code,))


@pytest.mark.parametrize("name", [*STATUSES, Situation.MATCH_REFUSED.value + "for ever", f"has {OVER_CAP}"])
def test_a_permission_cannot_be_named_like_a_status(name):
    opened().refuse("bad_permission", ban(name), "operator", rule="the name is the status of an instruction")


@pytest.mark.parametrize("name", ["replaced", "not rejected by a participant", "waits"])
def test_a_similar_name_is_not_read_as_a_status(name):
    world = opened(real_time=False)
    sale = trade(world, "alice", "bob", 10)
    world.do(ban(name), "operator")
    run(world, at(TODAY, 15))
    assert (state(world, sale).rule, state(world, sale).situation) == (name, Situation.OTHER)


def test_a_name_from_version_9_is_read_as_a_status_and_its_permission_can_still_be_changed():
    world = opened(real_time=False, rules_version=9)
    sale = trade(world, "alice", "bob", 10)
    world.do(ban(Situation.ALLOCATED.value), "operator")
    run(world, at(TODAY, 15))
    assert state(world, sale).is_replaced
    world.rules_version = 10
    world.do(ban(Situation.ALLOCATED.value), "operator")
