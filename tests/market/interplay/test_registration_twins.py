"""A registration changes nothing in an account's business with another firm (docs/reference/protocol/sides.md).

A seeded story is played among the firm ``a``, a venue, and the account ``desk`` of no party. In its twins, ``desk`` is
registered to a firm before one of the steps, which may be the first. Each later step must have the same outcome.
Only the twins' blocks run in both cores.
"""

import random
from copy import copy
from functools import cache
from typing import NamedTuple

import pytest

from p2pledger.market.features.settlement.matching import rekeying
from p2pledger.market.features.settlement.rows import InstructionRow, principal_of
from p2pledger.primitives.market.instructions import Affirm, AuthoriseVenue, Instruct, SetHold
from p2pledger.primitives.market.orders import Power
from tests.market.authority import by_authority, release
from tests.market.closing import close
from tests.market.features.settlement import written_trades as written
from tests.market.features.settlement.fails import run
from tests.market.features.settlement.written_trades import ACCOUNTS, NAMES, SSE, signed, status
from tests.market.market_world import CASH, DAY_MS, SHARE, World
from tests.market.trading import TODAY, at
from tests.sizes import sized

pytestmark = pytest.mark.slow

STEP_MS = 10_000
DEALS = "a>desk {0} shares, desk>a {1}", "desk>a {0} shares, a>desk {1}", "a>desk {0} shares", "desk>a {0} shares"
PLACES = {}, {}, {}, {"venue": SSE}, {"venue": SSE}, {"otc": True}
EVENTS = {"settle": (0, 15), "freeze": (0, 15), "night": (1, 9), "split": (1, 9), "retire": (2, 9), "week": (5, 9)}
"""The days after which an event ends, and the hour."""


class Outcome(NamedTuple):
    verdict: str
    instructions: dict
    holdings: dict


class Chapter(NamedTuple):
    before: World
    step: str | list
    made: list
    outcome: Outcome


def draw_step(rng, world, made, deal, dates):
    """Return an event, or the operations of a transaction. ``made`` are the instructions so far."""
    number, today = len(made), world.now_ms // DAY_MS
    units, reference = rng.choice([6, 6, 6, 4]), rng.choice(["T", "T", "U", ""])
    if units == 4:  # The figures of an allocation.
        reference = rng.choice(["T/1", "B/1", ""])
    text = deal.format(units, 100 * units + rng.choice([0] * 8 + [1, 50]))
    dates = dates | {"settle_day": max(dates["settle_day"], rng.choice([0, today]))}
    firm, other = rng.sample(["a", "desk"], 2)
    live = [each for each in made if is_stored(world, each)]
    kind = rng.choices(
        ["side", "pair", "report", "block", "event", "answer"], [5, 2, 4, 1, 3 * bool(made), 7 * bool(live)]
    )[0]
    if kind == "event":
        return rng.choices(list(EVENTS), [3, 1, 1, 1, 3, 0])[0]
    if kind == "report":
        return [written.report(text + ", a>tax 2 charge" * (rng.random() < 0.2), reference, number=number, **dates)]
    if kind == "block":
        # Only ``a`` books it: a booking of ``b`` would also count for ``desk``, once that belongs to ``b``.
        text = deal.format(13, 1300).replace("desk", "b")
        block = written.report(text, "B", number=number, **dates)
        booking = [written.side("a", "b", text, "B", own=f"B{number}", **dates)] * rng.randrange(2)
        return [block, *booking, written.allocation(block.id, desk=4, b1=9)]
    if kind == "answer":
        return draw_answer(rng, world, rng.choice(live), text, reference)
    terms = {"own": f"S{number}", "tolerance": 1, **rng.choice(PLACES), **dates}
    side = written.side(firm, other, text + f", {firm}>tax 2 charge" * (rng.random() < 0.15), reference, **terms)
    if kind == "pair":
        return [side, written.side(other, firm, text, rng.choice([reference, reference, ""]), **terms)]
    return [side, *[written.hold(side, firm)] * (rng.random() < 0.3)]


def draw_answer(rng, world, made, text, reference):
    """Return an operation on an instruction. Many are refused, which must also agree."""
    sender, firm = NAMES[made.by], rng.choice(["a", "desk"])
    row = world.row(InstructionRow, made.id)
    trade = made.id if row.is_principal else row.pair
    answers = [
        written.cancellations(made.id, firm),
        written.cancellations(made.id, "a", "desk"),
        written.cancellations(made.id, *dict.fromkeys([sender, "a", "desk"])),
        [written.affirmation(made, firm, separate=rng.random() < 0.6)],
    ]
    if status(world, made) in ("matched", "linked"):
        answers += [
            [written.hold(made, firm, on=rng.random() < 0.6)],
            [written.allocation(trade, by="a", agreed_by="desk", a1=4, a2=2)],
            [*written.consents("a", "desk"), written.part(trade, 2, by=firm)],
        ]
    elif made.own_reference:
        answers += [[written.correction(made, text, reference=reference)], [written.hold(made, sender, on=False)]]
    return rng.choice(answers)


def pass_event(world, event):
    today = world.now_ms // DAY_MS
    if event == "freeze":  # It spans a settlement time, so trades fail.
        world.do(order := by_authority(power=Power.FREEZE, account=ACCOUNTS["a"]), "regulator", "court")
        run(world, max(at(today, 14) + 60_000, world.now_ms + 1))
        world.do(release(order), "regulator", "court")
    if event == "split":
        written.split_shares(world)
    if event == "retire":
        world.set_parameters(retention_days=1)
    days, hour = EVENTS[event]
    end_ms = at(today + days, hour)
    world.pass_days(max(end_ms - world.now_ms, 0) / DAY_MS)
    return max(end_ms, world.now_ms)


def is_stored(world, made):
    return world.row(InstructionRow, made.id) is not None


def describe(world, made):
    _, trade = principal_of(world.books, made.id)
    return status(world, made), trade.settlement.name, trade.holds


def sides_by_status(chapter):
    sides = (each for each in chapter.made if each.own_reference and is_stored(chapter.before, each))
    return [(status(chapter.before, each), each) for each in sides]


def has_overtaken_side(chapter):
    """Return whether a side has missed a trade, which it finds if it is placed again by an unchanged correction."""
    for old, side in sides_by_status(chapter):
        trial, reference = copy(chapter.before), chapter.before.row(InstructionRow, side.id).reference
        if old in ("waiting", "conflicting", "cancelled"):
            written.verdict(trial, written.correction(side, written.legs_text(trial, side.id), reference=reference))
            if status(trial, side) not in ([old] if old == "waiting" else [old, "waiting", "in doubt", "matched"]):
                return True
    return False


def play(world, step, made, firm="", lead_ms=0):
    """Play a step. If a ``firm`` is named, ``desk`` is registered to it ``lead_ms`` before."""
    begin_ms, verdict = world.now_ms + STEP_MS, "ok"
    registration = [signed(world, written.registration(firm))] if firm else []
    if registration and lead_ms:
        assert world.block(registration.pop(), at_ms=begin_ms - lead_ms)[0].succeeded
    if world.now_ms < begin_ms - 1:
        run(world, begin_ms - 1)
    receipts = world.block(*registration, *[] if isinstance(step, str) else [signed(world, step)], at_ms=begin_ms)
    if isinstance(step, str):
        begin_ms = pass_event(world, step)
    else:
        verdict = receipts[-1].reason.title
    run(world, (begin_ms // STEP_MS + 2) * STEP_MS)
    instructions = {number: describe(world, each) for number, each in enumerate(made) if is_stored(world, each)}
    accounts = "a", "a/1", "a/2", "b", "b/1", "desk", "tax"
    holdings = {name: [world.books.holding(each, ACCOUNTS[name]).total for each in (SHARE, CASH)] for name in accounts}
    return Outcome(verdict, instructions, holdings)


@cache
def founded(is_closed):
    world = written.market()
    world.witnessed = world.checked = False
    written.open_desk(world)
    world.do(AuthoriseVenue(ACCOUNTS["desk"], SSE, True), "a", "desk")
    if is_closed:
        close(world)
    return world


def draw_story(rng, world):
    """Play a story without a registration, and return its chapters. At its end, all that can settle has done so."""
    deal, day = rng.choice(DEALS), TODAY + rng.choice([0, 0, 0, 3])
    dates, made, story = {"trade_day": day, "settle_day": day + rng.choice([0, 0, 1])}, [], []
    for left in reversed(range(rng.randint(7, 15))):
        before, step = copy(world), draw_step(rng, world, made, deal, dates) if left else "week"
        made = [*made, *(each for each in step if isinstance(each, Instruct))]
        story.append(Chapter(before, step, made, play(world, step, made)))
    return story


def may_meet_pass(chapter, following):
    """Return whether a step has its usual outcome if it arrives during the pass.

    A side or report is then accepted and waits, even if it would be refused, and cannot be affirmed or allocated yet.
    All that wait are placed in no given order, so there must be no choice between one firm's sides.
    """
    first, last = chapter.step[0], chapter.step[-1]
    is_accepted = chapter.outcome.verdict == "ok" and not isinstance(first, Affirm)
    is_alone = not isinstance(first, Instruct) or last is first or isinstance(last, SetHold)
    senders = [side.by for state, side in sides_by_status(chapter) if state == "waiting"]
    return is_accepted and is_alone and len(set(senders)) == len(senders) and not has_overtaken_side(following)


@pytest.mark.parametrize("seed", range(sized(80, full=2_000)))
def test_a_registration_changes_no_outcome(seed, monkeypatch):
    rng = random.Random(seed)
    story = draw_story(rng, copy(founded(is_closed=rng.random() < 0.3)))
    for start in rng.sample(range(len(story) - 1), 3):
        if has_overtaken_side(story[start]):  # The pass places waiting sides again, and offers trades to the others.
            continue
        twin, firm = copy(story[start].before), rng.choice("bc")
        lead_ms = rng.choice([0, 0, 1, 3, 5_000]) if may_meet_pass(*story[start : start + 2]) else 5_000
        twin.witnessed = True
        monkeypatch.setattr(rekeying, "PAGE_ROWS", rng.choice([1, 128]))
        for number, (_, step, made, expected) in enumerate(story[start:], start):
            outcome = play(twin, step, made, firm if number == start else "", lead_ms)
            assert outcome == expected, f"step {number}, after a registration {lead_ms} ms before step {start}"
