"""Matching among many similar instructions, in the core and in Python, and across the upgrade to the ordered index."""

import random

import pytest

from p2pledger.engine.ledger.tables import Table
from p2pledger.market.features.settlement.rows import IsoReason, Matched, legs_of
from p2pledger.market.features.settlement.search.match_index import MARKER, Search
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.market.instructions import Cancel
from p2pledger.primitives.responses.views import InstructionReasons
from tests.market.features.corporate_actions.servicing import told
from tests.market.features.settlement.fails import run
from tests.market.market_world import CASH, account, founded
from tests.market.trading import affirm, dvp, instruct, leg, state

COUNT = 300


def side(by, price, reference="", tolerance=0, quantity=5):
    other = "bob" if by == "alice" else "alice"
    return instruct(by, dvp(quantity=quantity, price=price), other, reference=reference, tolerance=tolerance)


def upload(world, by, made):
    """Return whether the core decided everything."""
    outcome = world.outcome([world.signed(made[at : at + 100], by) for at in range(0, len(made), 100)])
    assert all(receipt.succeeded for receipt in outcome.receipts())
    return not outcome.told


@pytest.mark.quick_cases("wide tolerances")
@pytest.mark.parametrize(
    ("sold", "bought"),
    [
        pytest.param(lambda n: (900, f"L{n}"), lambda n: (900, f"L{n}"), id="only the references differ"),
        pytest.param(lambda n: (900 + n, f"L{n}"), lambda n: (900 + n,), id="one side gives references"),
        pytest.param(lambda n: (900 + n, f"L{n}", 9), lambda n: (903 + n, f"L{n}", 9), id="references and tolerance"),
        pytest.param(
            lambda n: (900 + 7 * n, "", 3 + n),
            lambda n: (900 + 7 * n + (-3, 2)[n % 2], f"L{n}", 5_000),
            id="wide tolerances",
        ),
    ],
)
def test_each_trade_of_a_busy_pair_finds_its_counterpart(sold, bought):
    world = founded()
    world.witnessed = False
    sales = [side("alice", *sold(n)) for n in range(COUNT)]
    purchases = [side("bob", *bought(n)) for n in range(COUNT)]
    assert upload(world, "alice", sales)
    assert upload(world, "bob", random.Random(1).sample(purchases, COUNT))
    assert [state(world, each.id).pair for each in sales] == [each.id for each in purchases]
    assert world.version.count(Table.MATCHING) == 0


def test_strict_instructions_do_not_hide_a_tolerant_one():
    world = founded()
    world.witnessed = False
    tolerant, mine = side("alice", 904, tolerance=4), side("bob", 900, tolerance=4)
    upload(world, "alice", [tolerant, *(side("alice", 901, tolerance=0) for _ in range(COUNT))])
    world.witnessed = True
    upload(world, "bob", [mine])
    assert state(world, mine.id).pair == tolerant.id


@pytest.mark.parametrize("is_cancelled", [False, True])
def test_a_search_that_reaches_its_limit_continues_in_later_blocks(is_cancelled):
    world = founded()
    world.witnessed = False
    tolerant, mine = side("alice", 907, tolerance=7), side("bob", 900, tolerance=7)
    upload(world, "alice", [tolerant, *(side("alice", 905, tolerance=4) for _ in range(COUNT))])
    world.witnessed = True
    upload(world, "bob", [mine])
    if is_cancelled:
        world.do(Cancel(mine.id, account("bob")), "bob")
    run(world, world.now_ms + 10_000)
    assert state(world, mine.id).pair == (b"" if is_cancelled else tolerant.id)
    assert world.version.count(Table.MATCHING) == COUNT + is_cancelled
    assert not any(world.books.rows(Search))


@pytest.mark.parametrize("rules_version", [8, 9])
def test_the_search_agrees_with_comparing_everything_on_both_paths(rules_version):
    world, generator = founded(rules_version=rules_version), random.Random(5)

    def drawn(by, other):
        base = generator.choice((40, 40, 40, U64_MAX - 40))
        legs = [*dvp(price=base + generator.randint(-30, 30)), leg("bob", "sse", CASH, generator.randint(1, 3))]
        terms = {"reference": generator.choice(("", "", "A", "B")), "tolerance": generator.choice((0, 1, 6, 7, 2**63))}
        return instruct(by, legs[: generator.choice((2, 3))], other, **terms)

    def rank(one, two):
        gaps = [abs(x.amount - y.amount) for x, y in zip(one.legs, two.legs, strict=False)]
        references = {one.reference, two.reference}
        # From version 9 on, the buyer's own fee needs no counterpart, and a fee does not count for the nearest cash.
        has_legs = len(one.legs) == len(two.legs) or (rules_version == 9 and len(one.legs) > len(two.legs))
        if not has_legs or max(gaps) > min(one.tolerance, two.tolerance) or references == {"A", "B"}:
            return None
        return not one.reference or len(references) == 2, sum(gaps[: 2 if rules_version == 9 else 3])

    waiting = {each.id: each for each in (drawn("alice", "bob") for _ in range(80))}
    arriving = [drawn("bob", "alice") for _ in range(80)]
    upload(world, "alice", list(waiting.values()))
    upload(world, "bob", arriving)
    for each in arriving:
        best = min(filter(None, (rank(each, other) for other in waiting.values())), default=None)
        pair = state(world, each.id).pair
        assert (rank(each, waiting.pop(pair)) if pair else None) == best
    assert 0 < len(waiting) < 60


def test_a_mismatch_is_named_against_the_instruction_with_the_same_reference():
    world = founded()
    upload(world, "alice", [side("alice", 900, f"L{n}") for n in range(70)])
    wrong = side("bob", 900, "L44", quantity=6)
    upload(world, "bob", [wrong])
    assert state(world, wrong.id).reason is IsoReason.DQUA
    assert told(world, InstructionReasons, "instruction_reasons", wrong.id).why == "the quantities differ, 6 against 5"


def test_pairs_that_version_4_left_unmatched_match_after_the_upgrade():
    world = founded(rules_version=4)
    world.witnessed = False
    sales, purchases = ([side(by, 900 + n, f"L{n}") for n in range(400)] for by in ("alice", "bob"))
    upload(world, "alice", sales)
    upload(world, "bob", purchases[:-1])
    assert sum(state(world, each.id).matched is Matched.UNMATCHED for each in sales) > 20
    world.rules_version = 5
    upload(world, "bob", purchases[-1:])
    assert [state(world, each.id).pair for each in sales] == [each.id for each in purchases]
    assert world.version.count(Table.MATCHING) == 0


def test_business_goes_on_while_waiting_instructions_are_reindexed():
    world = founded(rules_version=4, due_per_block=2)
    sales = [side("alice", 900 + n) for n in range(12)]
    upload(world, "alice", sales)
    world.rules_version = 5
    purchases = [side("bob", 900 + n) for n in range(4)]
    upload(world, "bob", purchases + [affirm(each, "bob") for each in sales[4:8]])
    world.do([Cancel(each.id, account("alice")) for each in sales[8:11]], "alice")
    for _ in sales:  # The order of the identifiers decides how many blocks it takes.
        world.block()
    assert [legs_of(world.books, state(world, each.id).pair)[1].amount for each in purchases] == [900, 901, 902, 903]
    assert [(key[:4], key[32:]) for key, _ in world.version.scan(Table.MATCHING)] == [(MARKER, sales[11].id)]
