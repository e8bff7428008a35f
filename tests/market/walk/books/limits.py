"""A trade that becomes binding counts against each limit of its accounts and of their firms."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass

from p2pledger.market.conditions.limits import LimitRow
from p2pledger.market.conditions.parties import holder_of
from p2pledger.market.features.settlement.rows import InstructionRow, LegRow, Matched
from p2pledger.primitives.market.credit import EndLimit, LimitKind
from p2pledger.primitives.market.instructions import Instruct, Origin
from tests.market.walk.books.records import Block, name


def _is_binding(row: InstructionRow | None) -> bool:
    return bool(row and row.is_principal and row.matched is Matched.MATCHED and row.affirmed == row.participants)


@dataclass
class Limits:
    """Covers venue and counterparty limits, which count whole legs. ``recount_credit`` checks their release."""

    counts: Counter[str]

    def block(self, block: Block) -> Iterator[str]:
        if block.rules_version < 8 or any(isinstance(each, EndLimit) for each in block.operations):
            return
        entered = {each.id for each in block.operations if isinstance(each, Instruct)}  # Pieces inherit their usage.
        due = Counter()
        for key, was, row in block.changed(InstructionRow):
            if _is_binding(row) and row.is_open and not _is_binding(was) and (was or key in entered):
                for _, leg in block.after.rows(LegRow, key):
                    grantors = {(LimitKind.COUNTERPARTY, x) for x in (leg.taker, holder_of(block.before, leg.taker))}
                    grantors |= {(LimitKind.VENUE, row.by)} if row.origin is Origin.VENUE else set()
                    for limited in {leg.giver, holder_of(block.before, leg.giver)}:
                        due.update({bytes((kind,)) + limited + leg.asset + by: leg.amount for kind, by in grantors})
        for key, amount in due.items():
            was, now = (books.row(LimitRow, key) for books in (block.before, block.after))
            if was and was.is_active:
                self.counts["limits that counted a new trade"] += 1
                if now.used < min(amount, 2**64 - 1):
                    yield f"a trade of {name(key[1:33])} has escaped a {LimitKind(key[0]).title}"
