"""The published order for removing instructions from a cycle on a shortfall, and restoring them.

1. **Remove.** Take the first position, by asset and then by account, that cannot pay its net debit. Remove the newest
   instruction that debits it. Repeat with the new nets until all can be met.
2. **Restore.** Scan the removed instructions, oldest first. Restore one if it fits, alone or together with other
   removed instructions that fund it. This resolves gridlocks.

The search in step 2 is complete for up to 12 removed instructions: no subset of the excluded ones could be added. The
general problem is NP-hard, so beyond that the search stops after 24 attempts for each instruction.

An excluded instruction is *gridlocked* if it depends on a removed one that in turn depends on it, directly or
indirectly.

A removal can leave both sides of the next trade in a chain short. The position for which step 1 removed that trade is
then named, so the penalty passes along the chain as the shortfall did, and each middleman receives one and pays one.
A later restoration can fund the named position, so a last pass names the side that is still short, or restores the
instruction if none is. If the blame only goes round in a circle, that pass names a side that leads to a real shortfall.
"""

from __future__ import annotations

from itertools import islice
from typing import Final

from p2pledger.market.features.netting.admission import enter, novate_in, withdraw_promises
from p2pledger.market.features.netting.cycles import Cycle, Entry, Phase, effect_of, rank_of
from p2pledger.market.features.netting.novation import PrincipalTrade, has_guarantee
from p2pledger.market.features.settlement.credit.usage import committed_to
from p2pledger.market.features.settlement.rows import TradeId, legs_of, require_instruction
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.frozen_records import replace

_MAX_EXACT: Final = 12
_TRIES: Final = 24
_STEPS_PER_COST: Final = 8
"""The number of search steps that count as one unit of cost. A step reads and writes almost nothing."""


def remove(cycle: Cycle) -> None:
    """Run the phase REMOVING: remove instructions until every net debit is paid in (step 1 above)."""
    while not cycle.is_spent:
        position = cycle.first_short()
        if position is None:
            cycle.begin(Phase.RESTORING if cycle.row.removed else Phase.PAYING_OUT)
            return
        cycle.cost += 1
        if cycle.pay_in(position):
            cycle.set_short(position, False)
            continue
        rank = _own_side(cycle, cycle.newest_giving(position), position[16:])
        _set_removed(cycle, rank, True)
        cycle.return_committed(rank[8:])
        entry = cycle.entry(rank)
        cycle.put_entry(rank, replace(entry, short_leg=_leg_from(entry, position)))
        for other, amount in effect_of(entry.legs).items():
            if amount > 0 and not cycle.pay_in(other):
                cycle.set_short(other, True)


def _own_side(cycle: Cycle, rank: bytes, account: bytes) -> bytes:
    """Return the rank of the entry to remove from the cycle because ``account`` is short.

    A guaranteed trade is novated first, so that only this account's side is removed. Otherwise it is the whole trade.
    """
    books, entry = cycle.books, cycle.entry(rank)
    trade = PrincipalTrade(TradeId(rank[8:]), require_instruction(books, rank[8:]), legs_of(books, rank[8:]))
    if not has_guarantee(books, cycle.market, trade):
        return rank
    mark, before = books.savepoint(), cycle.row
    cycle.return_committed(rank[8:])
    cycle.add(entry.legs, -1)
    cycle.index(rank, entry, False)
    cycle.put_entry(rank, None)
    withdraw_promises(books, entry.legs)
    cycle.row = replace(before, entered=before.entered - 1, novated=before.novated + 1)
    cycle.cost += 2 * len(entry.legs)
    sides = novate_in(cycle, trade, [account])
    if sides and all(enter(cycle, side) for side in sides.values()):
        for leg in entry.legs:
            # A side that has settled outside the cycle leaves a gap in its own net, or in the central counterparty's.
            if leg.taker not in sides:
                cycle.set_short(leg.asset + leg.taker, True)
            elif leg.giver not in sides:
                cycle.set_short(leg.asset + cycle.market.central_counterparty, True)
        return rank_of(sides[account].identifier, sides[account].row)
    books.roll_back_to(mark)  # A cap forbids the novation, or the central counterparty may not hold the asset.
    cycle.row = before
    return rank


def _set_removed(cycle: Cycle, rank: bytes, on: bool) -> None:
    before, sign = cycle.entry(rank), 1 if on else -1
    after = Entry(before.legs, on)
    cycle.index(rank, before, False)
    cycle.index(rank, after, True)
    cycle.put_entry(rank, after)
    for leg in before.legs:
        source, target = leg.asset + leg.giver, leg.asset + leg.taker
        deliverer, receiver = cycle.net(source), cycle.net(target)
        cycle.put_net(source, replace(deliverer, removed_gives=deliverer.removed_gives + sign * leg.amount))
        cycle.put_net(target, replace(receiver, removed_takes=receiver.removed_takes + sign * leg.amount))
    row = cycle.row
    cycle.row = replace(row, removed=row.removed + sign, gridlocked=row.gridlocked - before.is_gridlocked)
    cycle.cost += len(before.legs)


def _leg_from(entry: Entry, position: bytes) -> int:
    return next(index for index, leg in enumerate(entry.legs) if leg.asset + leg.giver == position)


def _named(entry: Entry) -> bytes:
    leg = entry.legs[entry.short_leg]
    return leg.asset + leg.giver


def restore(cycle: Cycle) -> None:
    """Run the phase RESTORING: put back the removed instructions that fit (step 2 above)."""
    page, search = cycle.page(Entry, cycle.budget), _Search(cycle)
    if not page and not (cycle.block.has(Gate.REMOVAL_NAMES_ITS_CAUSE) and _review(cycle, search)):
        cycle.begin(Phase.PAYING_OUT)
    cycle.cost += len(page) // _STEPS_PER_COST
    for key, found in page:
        cycle.row, rank = replace(cycle.row, cursor=key), key[21:61]
        if not found.is_removed or not cycle.entry(rank).is_removed:
            continue
        group = search.group_with(rank)
        if group:
            _bring_back(cycle, group)
            search = _Search(cycle)
        else:
            effect, cause = search.effect(rank), _named(found)
            position = search.first_short(effect)
            assert position is not None, "an instruction that lacks nothing fits"
            if cycle.block.has(Gate.REMOVAL_NAMES_ITS_CAUSE):
                position = search.first_short({cause: effect[cause]}) or position
            is_gridlocked = search.waits_for_itself(rank)
            cycle.put_entry(rank, Entry(found.legs, True, _leg_from(found, position), is_gridlocked))
            cycle.row = replace(cycle.row, gridlocked=cycle.row.gridlocked + is_gridlocked)
        if cycle.is_spent:
            return


def _review(cycle: Cycle, search: _Search) -> bool:
    """Restore the next removed instructions, or correct which side is named as short. Return whether more may
    follow.
    """
    page = list(islice(cycle.books.rows(Entry, Entry.prefix(cycle.id), cycle.row.payee or None), cycle.budget))
    cycle.cost += len(page) // _STEPS_PER_COST
    for key, found in page:
        cycle.row, rank = replace(cycle.row, payee=key), key[21:61]
        if found.is_removed:
            named = _named(found)
            if search.first_short(search.effect(rank)) is None:
                _bring_back(cycle, [rank])
                search = _Search(cycle)
            elif (position := search.to_blame(rank, named)) != named:
                cycle.put_entry(rank, replace(found, short_leg=_leg_from(found, position)))
            if cycle.is_spent:
                return True
    return len(page) == cycle.budget


def _bring_back(cycle: Cycle, group: list[bytes]) -> None:
    mark, before = cycle.books.savepoint(), cycle.row
    for rank in group:
        _set_removed(cycle, rank, False)
    is_paid = not cycle.block.has(Gate.COMMITTED_THROUGH_CYCLE) or all(
        cycle.pay_in_committed(rank[8:], require_instruction(cycle.books, rank[8:])) for rank in group
    )
    if not is_paid or not all(cycle.pay_in(leg.asset + leg.giver) for rank in group for leg in cycle.entry(rank).legs):
        cycle.books.roll_back_to(mark)
        cycle.row = before


class _Search:
    """Searches for removed instructions that can settle together. It caches its reads until the nets change."""

    def __init__(self, cycle: Cycle) -> None:
        self._cycle = cycle
        self._rooms: dict[bytes, int] = {}
        self._effects: dict[bytes, dict[bytes, int]] = {}
        self._helpers: dict[bytes, list[bytes]] = {}
        self._tries = 0

    def effect(self, rank: bytes) -> dict[bytes, int]:
        """Return how restoring an instruction would change the units that each position can still deliver.

        Committed units return to the cycle with their trade.
        """
        if rank not in self._effects:
            books, identifier = self._cycle.books, rank[8:]
            effect = self._effects[rank] = effect_of(self._cycle.entry(rank).legs)
            if self._cycle.block.has(Gate.COMMITTED_THROUGH_CYCLE):
                committed = committed_to(books, identifier, require_instruction(books, identifier))
                for (deliverer, asset), amount in committed.items():
                    effect[asset + deliverer] = effect.get(asset + deliverer, 0) + amount
        return self._effects[rank]

    def first_short(self, effect: dict[bytes, int]) -> bytes | None:
        """Return the first position, in leg order, that would be short after this effect; None if there is none."""
        for position, amount in effect.items():
            if amount < 0:
                if position not in self._rooms:
                    self._rooms[position] = self._cycle.room(position)
                if self._rooms[position] + amount < 0:
                    return position
        return None

    def _helpers_of(self, position: bytes) -> list[bytes]:
        if position not in self._helpers:
            self._helpers[position] = self._cycle.oldest_bringing(position, _MAX_EXACT)
            self._cycle.cost += 1
        return self._helpers[position]

    def group_with(self, rank: bytes) -> list[bytes]:
        """Return removed instructions, including this one, that can settle together; empty if none are found."""
        self._tries = tries = 2**_MAX_EXACT if self._cycle.row.removed <= _MAX_EXACT else _TRIES
        group = self._extend([rank], self.effect(rank), [rank])
        self._cycle.cost += 1 + (tries - self._tries) // _STEPS_PER_COST
        return group

    def _extend(self, group: list[bytes], effect: dict[bytes, int], tried: list[bytes]) -> list[bytes]:
        """Add instructions that fund the group's first short position until it fits. No group is tried twice."""
        position = self.first_short(effect)
        if position is None:
            return group
        for helper in self._helpers_of(position):
            if helper in tried or not self._tries:
                continue
            self._tries -= 1
            tried, together = [*tried, helper], dict(effect)
            for other, amount in self.effect(helper).items():
                together[other] = together.get(other, 0) + amount
            if found := self._extend([*group, helper], together, tried):
                return found
        return []

    def to_blame(self, rank: bytes, named: bytes) -> bytes:
        """Choose the short position that a removed instruction's fail is attributed to, preferring ``named``."""
        short = [position for position, amount in self.effect(rank).items() if self.first_short({position: amount})]
        short.sort(key=lambda position: position != named)
        if len(short) == 1:
            return short[0]
        return next((position for position in short if self._leads_to_shortfall(position, rank)), short[0])

    def _leads_to_shortfall(self, start: bytes, rank: bytes) -> bool:
        """Return whether a position is short because of a chain that ends at a position which cannot meet its original
        net.

        The entry with this ``rank`` is ignored.

        A search that reaches its limit returns True.
        """
        positions = [start]
        for position in positions:
            net = self._cycle.net(position)
            restored = net.removed_takes - net.removed_gives + net.recommitted
            if len(positions) > _TRIES or self.first_short({position: restored}):
                return True
            helpers = [each for each in self._helpers_of(position) if each != rank]
            self._cycle.cost += 1 + len(helpers) // _STEPS_PER_COST
            suppliers = dict.fromkeys(_named(self._cycle.entry(each)) for each in helpers)
            positions += [each for each in suppliers if each not in positions]
        return False

    def waits_for_itself(self, rank: bytes) -> bool:
        waiting = [rank]
        for each in waiting:
            position = self.first_short(self.effect(each))
            if position is None:
                continue
            if self.effect(rank).get(position, 0) > 0:
                return True
            if len(waiting) < _TRIES:
                waiting += [helper for helper in self._helpers_of(position) if helper not in waiting]
        return False
