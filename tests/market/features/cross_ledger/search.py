"""An exhaustive search of one trade over the real rules: ``python -m tests.market.features.cross_ledger.search 3``.

Each ledger has its own clock. In any order and any number of times, it may execute an earmark, a party's or a
stranger's refusal, or a proof of any vote or checkpoint that another ledger *ever* had; pass the deadline; or
let nine days pass, in which refusals are forgotten and votes retire. Every step is a real block, with real certificates
and proofs. States of a ledger are merged if they differ only in heights, and in times on the same side of the deadline.
A checkpoint exactly at the deadline is relayed only between two ledgers, and an earlier one never.

    split    a receiver has the units on one ledger, while they are free with their deliverer on another
    stuck    no sequence of steps frees all units and removes all rows of the trade
"""

import sys
from collections import defaultdict, deque
from contextlib import contextmanager
from copy import copy
from dataclasses import dataclass, field, replace
from unittest.mock import patch

from p2pledger.market import agenda
from p2pledger.market.catalogue import CATALOGUE, HANDLERS
from p2pledger.market.conditions.cross_ledger import (
    Checkpoint,
    CrossTradeRow,
    LedgerLink,
    TradeStatus,
    VoteRow,
    record_vote,
    trade_key,
    trade_of,
)
from p2pledger.market.execution import transition
from p2pledger.market.features.cross_ledger import voting
from p2pledger.market.features.cross_ledger.packing import checkpoint_key, pack_votes, vote_key
from p2pledger.market.features.cross_ledger.units import finish_trade
from p2pledger.market.holdings.due import DueKind, schedule
from p2pledger.primitives.market.cross_ledger import CheckpointLink, Earmark, RefuseTrade, TradeVote
from tests.market.features.cross_ledger.ledgers import ALICE, BOB, DAVE, certified, linked, trade
from tests.market.market_world import BOND, DAY_MS

_UNITS = 400
"""Alice has enough for a second earmark, which would show."""
_STEPS = ("earmark", "refusal", "stranger's refusal", "deadline", "nine days")
_FREE, _EARMARKED, _DELIVERED = (1_000, 0, 0), (600, _UNITS, 0), (600, 0, _UNITS)


@dataclass
class Result:
    """``split`` and ``stuck`` are the shortest sequences of steps to such a state, or None."""

    states: int = 0
    blocks: int = 0
    split: list | None = None
    stuck: list | None = None
    ends: set = field(default_factory=set)
    """The holdings in the states without rows."""


class _Ledger:
    """The states of one ledger by number, and the steps between them. Each step is executed once."""

    def __init__(self, world, terms, others, facts, result):
        self._terms, self._others, self._facts, self._result = terms, others, facts, result
        self._worlds, self._numbers, self._steps = [], {}, {}
        self.holdings, self.has_rows, self._shown = [], [], []
        world.checked = world.witnessed = False
        self._number(world)

    def _side(self, time_ms):
        return (time_ms > self._terms.deadline_ms) - (time_ms < self._terms.deadline_ms)

    def _number(self, world):
        books, row = world.books, trade_of(world.books, self._terms.id)
        alice, vote = books.holding(BOND, ALICE), books.row(VoteRow, vote_key(self._terms.id))
        holdings = alice.free, alice.locked, books.holding(BOND, BOB).total
        links = tuple(self._side(link.checkpoint_ms) for _, link in books.rows(LedgerLink))
        key = holdings, vote, row and (row.status, row.votes), links, self._side(world.now_ms)
        if key not in self._numbers:
            self._numbers[key] = len(self._worlds)
            self._worlds.append(world)
            self._shown.append(self._provable(world))
            self.holdings.append(holdings)
            self.has_rows.append(bool(row or vote))
        return self._numbers[key]

    def after(self, number, step):
        """Return the next state, and the facts that the ledger can prove in it, as a set of bits."""
        if (number, step) not in self._steps:
            world = copy(self._worlds[number])
            self._execute(world, step)
            self._result.blocks += world.height - self._worlds[number].height
            following = self._number(world)
            self._steps[number, step] = following, self._shown[following]
        return self._steps[number, step]

    def _execute(self, world, step):
        terms = self._terms
        match step:
            case "deadline":
                world.wait_until(max(terms.deadline_ms, world.now_ms) + 1)
            case "nine days":
                world.wait_until(world.now_ms + 9 * DAY_MS)
                world.pass_days(0)
            case "earmark":
                world.block(world.signed(terms.earmark(world.hash), "alice"))
            case "refusal":
                world.block(world.signed(terms.refusal(world.hash, BOB), "bob"))
            case "stranger's refusal":
                world.block(world.signed(RefuseTrade(DAVE, terms.deadline_ms, terms.digests), "dave"))
            case int():
                world.block(world.signed(self._facts.proofs[step], "dave"))

    def _provable(self, world):
        """A checkpoint changes nothing that a rule reads, so taking it in every state loses no behaviour."""
        world, bits = copy(world), 0
        if (vote := world.row(VoteRow, vote_key(self._terms.id))) is not None:
            bits |= self._facts.add(world, vote_key(self._terms.id), vote.vote.name.lower(), self._others)
        world.block(world.signed([CheckpointLink(other) for other in self._others], "dave"))
        for other in self._others:
            side = self._side(world.row(Checkpoint, checkpoint_key(other)).time_ms)
            if side > 0 or (side == 0 and len(self._others) == 1):
                name = "checkpoint after the deadline" if side else "checkpoint at the deadline"
                bits |= self._facts.add(world, checkpoint_key(other), name, [other])
        return bits


class _Facts:
    """Each row that a ledger has shown, with the operation that proves it from then on."""

    def __init__(self):
        self._numbers, self.proofs, self.names, self.useful = {}, [], [], defaultdict(list)

    def add(self, world, key, name, readers):
        if (fact := (world.hash, key, name)) not in self._numbers:
            number = self._numbers[fact] = len(self.proofs)
            # The search forks each ledger, so every fact gets a height of its own.
            final = certified(world.hash, world.version, world.validators, 1 + number, world.now_ms)
            self.proofs.append(pack_votes(world.hash, *final, [world.proof(key)]))
            self.names.append(f"proof of {world.genesis.name}: {name}")
            for reader in readers:
                self.useful[reader].append(number)
        return 1 << self._numbers[fact]


def search(count):
    """Search all states of a trade across so many ledgers, or up to the first split."""
    worlds, facts, result = linked(count, retention_days=1), _Facts(), Result()
    for world in worlds:
        world.enact(*(other.link(trust_period_s=366 * 86_400) for other in worlds if other is not world))
    terms = trade(*((world, (ALICE, BOB, BOND, _UNITS)) for world in worlds), deadline_ms=worlds[0].now_ms + DAY_MS)
    hashes = [world.hash for world in worlds]
    ledgers = [_Ledger(each, terms, [x for x in hashes if x != each.hash], facts, result) for each in worlds]
    start = (*[0] * count, 0)
    reached, sources, queue, ends = {start: None}, defaultdict(list), deque([start]), []

    def steps_to(state):
        steps = []
        while reached[state] is not None:
            state, at, step = reached[state]
            name = facts.names[step] if isinstance(step, int) else step
            steps.append(f"{worlds[at].genesis.name}: {name}")
        return steps[::-1]

    while queue:
        state = queue.popleft()
        held = {ledger.holdings[number] for ledger, number in zip(ledgers, state, strict=False)}
        if not (held <= {_FREE, _EARMARKED} or held <= {_EARMARKED, _DELIVERED}):
            return replace(result, states=len(reached), split=steps_to(state))
        if _EARMARKED not in held and not any(x.has_rows[number] for x, number in zip(ledgers, state, strict=False)):
            ends.append(state)
            result.ends |= held
        shown = state[-1]
        for at, ledger in enumerate(ledgers):
            for step in (*_STEPS, *[fact for fact in facts.useful[hashes[at]] if shown >> fact & 1]):
                number, bits = ledger.after(state[at], step)
                if number != state[at] or bits & ~shown:
                    following = (*state[:at], number, *state[at + 1 : -1], shown | bits)
                    sources[following].append(state)
                    if following not in reached:
                        reached[following] = state, at, step
                        queue.append(following)
    can_end = set(ends)
    while ends:
        ends += (new := set(sources[ends.pop()]) - can_end)
        can_end |= new
    stuck = next((state for state in reached if state not in can_end), None)
    return replace(result, states=len(reached), stuck=stuck and steps_to(stuck))


# Planted faults


@contextmanager
def time_out():
    """An undecided earmark returns after the deadline."""

    class Rule(voting.EarmarkRule):
        def execute(self, books, operation, place):
            super().execute(books, operation, place)
            schedule(books, operation.deadline_ms + 1, DueKind.FINISH_CROSS_TRADE, operation.id)

    def expire(books, place, reference):
        if (row := trade_of(books, reference)) and row.status is TradeStatus.EARMARKED:
            row = record_vote(books, row, row.position_of(row.awaited[0]), TradeVote.REFUSED)
            books.put(CrossTradeRow, trade_key(reference), row)
        return finish_trade(books, place, reference)

    rules, handlers = {**transition.RULES, Earmark: Rule()}, {**HANDLERS, DueKind.FINISH_CROSS_TRADE: expire}
    with patch.object(transition, "RULES", rules), patch.object(agenda, "HANDLERS", handlers):
        yield


def forgotten_refusals():
    """A refusal leaves the state before the deadline."""
    return patch.object(voting, "forgetting_ms", lambda row: row.time_ms + 1)


def _retiring(finished_ms):
    kinds = (replace(x, finished_ms=finished_ms) if x.row is CrossTradeRow else x for x in CATALOGUE.retentions)
    return patch.object(CATALOGUE, "retentions", tuple(kinds))


def early_retirement():
    """A finished trade's vote retires after the deadline, whatever the other ledgers know."""
    return _retiring(lambda books, key, row: None if row.is_open else max(row.finished_ms, row.deadline_ms + 1))


def no_retirement():
    return _retiring(lambda books, key, row: None)


def main():
    count = int(sys.argv[1]) if sys.argv[1:] else 2
    result = search(count)
    print(f"{count} ledgers: {result.states:,} states, {result.blocks:,} blocks")
    print(f"split: {result.split}\nstuck: {result.stuck}")
    for fault in (time_out, forgotten_refusals, early_retirement):
        with fault():
            print(f"planted {fault.__name__}: split by {search(count).split}")
    sys.exit(bool(result.split or result.stuck))


if __name__ == "__main__":
    main()
