"""A netting cycle blames only an account that is short, and passes the blame on to whoever made it short.

The books compute the nets from the cycle's trades when it becomes irrevocable. ``penalties.py`` checks the penalties.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.markets import MarketRow
from p2pledger.market.features.netting.cycles import CycleRow, Entry, Net, Phase
from p2pledger.market.holdings.flags import AccountFlag, AssetFlag
from tests.market.walk.books.records import Task, debts_of, name

Position = tuple[bytes, bytes]
"""Asset, account."""
_STOPPED = AssetFlag.ORDERED | AssetFlag.INACTIVE | AssetFlag.UNAPPROVED | AssetFlag.QUARANTINED


@dataclass
class Cycles:
    counts: Counter[str]
    funds: dict[bytes, dict[Position, int]] = field(default_factory=dict)
    """By closing cycle: the least that each position had during the removal, since transactions run between steps."""

    def task(self, task: Task) -> Iterator[str]:
        for key, was, now in task.changed(CycleRow):
            if was is None or was.phase not in (Phase.REMOVING, Phase.RESTORING, Phase.COVERING):
                continue
            cycle, books = key[1:21], task.before
            nets = {(at[21:37], at[37:69]): net for at, net in books.rows(Net, Net.prefix(cycle))}
            funds = self.funds.setdefault(cycle, {})
            for position, net in nets.items():
                has = 0 if _is_restricted(books, position) else books.holding(*position).free
                usable = max(0, has - debts_of(books, position[1], position[0])) + net.paid_in
                funds[position] = min(usable, funds.get(position, usable))
                later = task.after.row(Net, Net.key(cycle, *position))
                if was.phase is Phase.COVERING and net.net < 0 and later.covered > net.covered:
                    self.counts["shortfalls in cash cycles"] += 1
                    if later.covered != -net.net - has - net.paid_in and not _is_restricted(books, position):
                        yield f"{name(position[1])} is charged a shortfall of {later.covered}, and had {has}"
            if now.phase >= Phase.PAYING_OUT:
                del self.funds[cycle]
                yield from self._removals(task.after, cycle, funds)

    def _removals(self, books: Books, cycle: bytes, funds: dict[Position, int]) -> Iterator[str]:
        entries = [entry for _, entry in books.rows(Entry, Entry.prefix(cycle))]
        removed = [entry for entry in entries if entry.is_removed]
        central = books.row(MarketRow, MarketRow.key(cycle[:16])).central_counterparty
        settled, everything = _nets(each for each in entries if not each.is_removed), _nets(entries)
        for entry in removed:
            self.counts["trades that a cycle removed"] += 1
            who = _blamed(entry)
            position = entry.legs[entry.short_leg].asset, who
            if funds.get(position, 0) + settled[position] + _nets([entry])[position] >= 0:
                yield f"{name(who)} is blamed for a removal although it could deliver"
            is_funded = all(funds.get(each, 0) + net >= 0 for each, net in everything.items() if each[1] == who)
            if is_funded and who != central:
                self.counts["removals that a supplier caused"] += 1
                if all(_blamed(each) == who for each in removed if any(leg.taker == who for leg in each.legs)):
                    yield f"{name(who)} could meet its nets, is blamed for a removal, and has nobody to blame"


def _blamed(entry: Entry) -> bytes:
    return entry.legs[entry.short_leg].giver


def _nets(entries: Iterable[Entry]) -> Counter[Position]:
    nets = Counter()
    for leg in (leg for entry in entries for leg in entry.legs):
        nets[leg.asset, leg.giver] -= leg.amount
        nets[leg.asset, leg.taker] += leg.amount
    return nets


def _is_restricted(books: Books, position: Position) -> bool:
    """Return whether the position's free units may be beyond the reach of a cycle."""
    asset, who = position
    return bool(
        books.account(who).flags & (AccountFlag.ORDERED | AccountFlag.OMNIBUS) or books.asset(asset).flags & _STOPPED
    )
