"""Upgrades the rules in the middle of a reorganisation."""

from copy import copy

from p2pledger.market.catalogue import check_invariants
from p2pledger.market.features.corporate_actions.reorganisation_rows import Step, require_reorganisation
from p2pledger.market.sweep import next_work_ms
from tests.market.features.corporate_actions.reorganising import carry_out
from tests.sizes import sized


def snapshots(world, terms):
    """Carry it out with one page in each block. Return the row and a copy of the world after each."""
    world.set_parameters(due_per_block=1)
    world.witnessed = world.checked = False
    found = []
    while (row := require_reorganisation(world.books, terms.id)).step is not Step.ENDED:
        found.append((row, copy(world)))
        world.wait_until(max(next_work_ms(world.version), world.now_ms + 1))
    return found


def chosen(found):
    """At full size every block; otherwise the first and the middle one of each step."""
    by_step = {}
    for row, world in found:
        by_step.setdefault(row.step, []).append((row, world))
    return sized([each[at] for each in by_step.values() for at in {0, len(each) // 2}], full=found)


def upgraded(world, terms):
    world.rules_version, world.witnessed, world.checked = 6, True, True
    world.set_parameters(due_per_block=1_000)
    row = carry_out(world, terms)
    world.pass_days(0.01)
    assert check_invariants(world.version) == []
    return row
