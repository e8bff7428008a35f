"""Keeps a seizure in a closed register from changing the entitlements of earlier record dates.

A record date that waits for a closed register is processed after the seizure, although it is dated before it. So the
ledger notes what an order takes while a register is closed. The notes follow the units through the reorganisations that
come first. A record date up to the order's time then counts these units for the former holder, for income and for
votes. The outturns of a spin-off up to that time are passed back to it (``features/corporate_actions/positions.py``).
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from typing import ClassVar, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.conditions.corporate_actions import (
    ActionRow,
    ActionStatus,
    open_actions_of,
    require_action,
    vote_records_of,
    write_down,
)
from p2pledger.market.conditions.custody import allocated
from p2pledger.market.conditions.reorganisations import Closure, closed_before
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.reorganisations import AnnounceReorganisation, ReorganisationKind
from p2pledger.primitives.schema.schemas import SchemaRecord

MAX_NOTES: Final = 4_096
"""The maximum number of ``Seized`` notes of one closed register. Further seizures are not accepted."""
CLOSED_RULE: Final = "the register is closed: freeze now, and seize when it reopens"


@dataclass(frozen=True, slots=True)
class Seized(SchemaRecord):
    """A note of the units that a regulatory order moved to its target, from an account or from a customer's share in
    it.
    """

    order_ms: int
    account: bytes
    target: bytes
    units: int
    customer: bytes = b""
    takes_all: bool = False
    """Whether the order covers all assets, so that it would have taken the outturns of a spin-off too."""


@dataclass(frozen=True, slots=True)
class LateSeizures(PartRow):
    """The seizures made while an asset's register was closed, oldest first. The row is deleted after it reopens."""

    table: ClassVar[Table] = Table.CORPORATE_ACTIONS
    kind: ClassVar[int] = 42

    notes: tuple[Seized, ...] = ()


def seizures_in(books: Books, asset: bytes) -> tuple[Seized, ...]:
    return (books.row(LateSeizures, LateSeizures.key(asset)) or LateSeizures()).notes


def note_seized(books: Books, block: BlockContext, asset: bytes, seized: Iterable[Seized]) -> None:
    """Note the units seized by orders that were issued at or after the closure of their register."""
    closure = books.row(Closure, Closure.key(asset)) if block.has(Gate.EVENTS_IN_DATE_ORDER) else None
    if closure and (late := [each for each in seized if each.units and each.order_ms >= closure.record_ms]):
        sums = Counter[Seized]()  # An order that catches later credits may take many.
        for each in (*seizures_in(books, asset), *late):
            sums[replace(each, units=0)] += each.units
        notes = tuple(replace(each, units=min(units, U64_MAX)) for each, units in sums.items())
        books.put(LateSeizures, LateSeizures.key(asset), LateSeizures(notes))


def is_spun_off_by(books: Books, terms: AnnounceReorganisation, time_ms: int) -> bool:
    """Return whether this is a spin-off whose record date had ended by a time."""
    return terms.kind is ReorganisationKind.SPIN_OFF and require_action(books, terms.id).record_ms <= time_ms


def forget_seizures(books: Books, asset: bytes) -> None:
    """Delete an asset's notes of seizures if its register has reopened. Call only when no record date is overdue."""
    if seizures_in(books, asset) and not closed_before(books, [asset], U64_MAX):
        books.put(LateSeizures, LateSeizures.key(asset), None)


def is_record_date_held(books: Books, time_ms: int) -> bool:
    """Return whether a closed register is delaying a record date, for income or a vote, that ended by ``time_ms``."""
    closed = (key[1:17] for key, _ in books.rows(Closure))
    identifiers = (each for asset in closed for each in open_actions_of(books, asset) + vote_records_of(books, asset))
    actions = (require_action(books, each, or_for_vote=True) for each in identifiers)
    return any(each.status is ActionStatus.ANNOUNCED and each.record_ms <= time_ms for each in actions)


def record_former_holders(books: Books, identifier: bytes, row: ActionRow) -> ActionRow:
    """Record the holders as they were before the seizures that followed a delayed record date.

    Return the updated action for the caller to store.

    A former holder is credited with no more units than the seizure's target still has, so the recorded total equals the
    supply.
    """
    asset, accounts, shares = row.terms.asset, Counter[bytes](), Counter[tuple[bytes, bytes]]()
    for each in reversed(seizures_in(books, asset)):
        if each.order_ms >= row.record_ms:
            own = books.holding(asset, each.target).total - allocated(books, each.target, asset)
            units = min(each.units, own + shares[each.target, b""])
            shares[each.target, b""] -= units
            shares[each.account, each.customer] += units
            accounts[each.target] -= units
            accounts[each.account] += units
    for account, change in accounts.items():
        row = write_down(books, identifier, row, account, books.holding(asset, account).total + change)
    for (account, customer), change in shares.items():
        if customer:
            units = allocated(books, account, asset, customer) + change
            row = write_down(books, identifier, row, account, units, customer)
    return row
