"""Invariants of corporate actions."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator

from p2pledger.engine.ledger.books import Books, Readable
from p2pledger.engine.ledger.tables import Asset, AssetFlag
from p2pledger.market.conditions.corporate_actions import ActionOf, ActionRow, ActionStatus, require_action
from p2pledger.market.conditions.reorganisations import Closure, Converting, Followed
from p2pledger.market.features.corporate_actions.reorganisation_rows import (
    Election,
    Reorganisation,
    Step,
    election_spot,
    require_reorganisation,
)
from p2pledger.market.holdings.buckets import amount_in
from p2pledger.market.holdings.due import Postponed
from p2pledger.market.holdings.stop import current_stop


def check_actions(state: Readable) -> Iterator[str]:
    """Check that each corporate action is listed under its asset, and has paid out no more than was paid in."""
    books = Books(state)
    for key, row in books.rows(ActionRow):
        identifier = key[1:33]
        if not row.is_for_vote and books.row(ActionOf, ActionOf.key(row.terms.asset, identifier)) is None:
            yield f"corporate action {identifier.hex()} is not listed under its asset"
        if row.paid > row.paid_in:
            yield f"corporate action {identifier.hex()} has paid out more than was paid in"


def check_reorganisations(state: Readable) -> Iterator[str]:
    """Check elections against their units and totals, and that only a running reorganisation leaves traces."""
    books, elected = Books(state), Counter[tuple[bytes, int]]()
    for _, each in books.rows(Election):
        terms, spot = require_reorganisation(books, each.action).terms, election_spot(each)
        elected[each.action, each.option] += each.units
        paid = amount_in(books, terms.money, each.account, spot) if terms.money else 0
        if (amount_in(books, terms.asset, each.account, spot), paid) != (each.units, each.paid):
            yield f"election {spot.reference.hex()} does not hold its units and money"
    closed = set()
    for _, row in books.rows(Reorganisation):
        identifier = row.terms.id
        totals = tuple(elected[identifier, option + 1] for option in range(row.terms.options))
        if (row.step is Step.ENDED and any(totals)) or (row.step < Step.SETTLE_ELECTIONS and totals != row.elected):
            yield f"reorganisation {identifier.hex()} has other elections than it counts"
        if require_action(books, identifier).status in (ActionStatus.RECORDED, ActionStatus.PAYING):
            closed.add(row.terms.asset)
    flagged = {asset for asset, row in books.rows(Asset) if row.flags & AssetFlag.CLOSED}
    if not closed == flagged == {key[1:17] for key, _ in books.rows(Closure)}:
        yield "the closed registers are not those of the running reorganisations"
    has_postponed = any(books.rows(Postponed)) and current_stop(books) is None
    if books.row(Converting, Converting.key()) is None and (has_postponed or any(books.rows(Followed))):
        yield "a reorganisation has left tasks or notes behind"
