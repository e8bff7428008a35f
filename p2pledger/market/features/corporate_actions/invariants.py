"""Invariants of corporate actions."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator

from p2pledger.engine.ledger.books import Books, Readable
from p2pledger.engine.ledger.tables import Asset
from p2pledger.market.conditions.bonus_issues import PendingBonus
from p2pledger.market.conditions.corporate_actions import ActionOf, ActionRow, ActionStatus, MarketClaim, require_action
from p2pledger.market.conditions.reorganisations import Closure, Followed, FollowedIn, conversions
from p2pledger.market.features.corporate_actions.reorganisation_rows import (
    Election,
    Reorganisation,
    Step,
    election_spot,
    require_reorganisation,
)
from p2pledger.market.holdings.buckets import amount_in
from p2pledger.market.holdings.due import DueKind, Postponed, PostponedFor, is_scheduled
from p2pledger.market.holdings.flags import AssetFlag
from p2pledger.market.holdings.stop import current_stop
from p2pledger.primitives.market.actions import ActionKind
from p2pledger.primitives.names import asset_text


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
    for key, bonus in books.rows(PendingBonus):
        if require_action(books, bonus.terms.id).status >= ActionStatus.PAID:
            yield f"{asset_text(key[1:17])} is ex a bonus issue that has ended"
    for key, _ in books.rows(MarketClaim):
        action = books.row(ActionRow, ActionRow.key(key[37:69]))
        if action and action.terms.kind is ActionKind.REORGANISATION and action.status is ActionStatus.PAID:
            yield f"a market claim on bonus issue {key[37:69].hex()} has not become an obligation"
    closures = {key[1:17]: row for key, row in books.rows(Closure)}
    for asset, closure in closures.items():
        if closure.is_held and require_action(books, closure.action, or_for_vote=True).status is ActionStatus.ANNOUNCED:
            closed.add(asset)
    flagged = {asset for asset, row in books.rows(Asset) if row.flags & AssetFlag.CLOSED}
    if not closed == flagged == closures.keys():
        yield "the closed registers are not those of the running reorganisations and held record dates"
    yield from _check_traces(books, closed)


def _check_traces(books: Books, closed: set[bytes]) -> Iterator[str]:
    def is_resuming(asset: bytes) -> bool:
        return is_scheduled(books, 0, DueKind.RESUME_TASKS, asset.ljust(32, b"\0"))

    scopes, indexed = {each.scope for each in conversions(books)}, [key for key, _ in books.rows(PostponedFor)]
    if any(key[1:17] not in closed and not is_resuming(key[1:17]) for key in indexed):
        yield "tasks wait for a register that is open"
    has_unindexed = {key[1:42] for key, _ in books.rows(Postponed)} - {key[17:58] for key in indexed}
    if has_unindexed and current_stop(books) is None and b"" not in scopes and not is_resuming(b""):
        yield "a reorganisation has left tasks behind"
    if not {key[1:17] for key, _ in books.rows(FollowedIn)} | {b"" for _ in books.rows(Followed)} <= scopes:
        yield "a reorganisation has left notes behind"
