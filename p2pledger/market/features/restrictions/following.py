"""How restrictions and open sales follow a reorganisation of the share, and how a drag-along completes.

A split or stock dividend rescales the floor price (rounded up), the issuable shares and each open sale. A sale's price
is rounded down, so that the buyers' reserves still suffice. Every other mandatory reorganisation cancels open sales,
and each cancels the drag-alongs that still collect consents.
"""

from __future__ import annotations

from itertools import islice
from math import ceil
from typing import Any, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.reorganisations import Change
from p2pledger.market.conditions.restrictions import (
    RestrictionRow,
    delete_restriction,
    put_restriction,
    require_reorganisable,
)
from p2pledger.market.feature import Busy, Follower, Stage
from p2pledger.market.features.corporate_actions.elections import return_election
from p2pledger.market.features.corporate_actions.reorganisation_rows import Election, require_reorganisation
from p2pledger.market.features.corporate_actions.reorganisation_rules import involved_in
from p2pledger.market.features.corporate_actions.reorganisation_steps import funding_in
from p2pledger.market.features.corporate_actions.servicing import withdraw_involved
from p2pledger.market.features.restrictions.closing import PAGE
from p2pledger.market.features.restrictions.rows import (
    OpenSale,
    Outcome,
    Participant,
    Phase,
    free_reserve,
    participants,
    put_sale,
    release,
    require_sale,
)
from p2pledger.market.holdings.buckets import FREE_SPOT, Spot
from p2pledger.market.holdings.movement import Cause, Movement, Purpose
from p2pledger.market.move import force, move
from p2pledger.market.rule import BlockContext, Refused, require_asset, require_no_overflow
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.trading import Side
from p2pledger.primitives.reasons import Reason


def _is_closing(books: Books, asset: bytes) -> bool:
    return any(books.rows(OpenSale, OpenSale.prefix(asset), OpenSale.key(asset, bytes((Phase.ALLOTTING,)))))


def _check(books: Books, block: BlockContext, change: Change, key: bytes, row: RestrictionRow) -> None:
    if change.terms not in row.takeover:
        # The terms may be younger than the announcement.
        require_reorganisable(books, change.terms, require_reorganisation(books, change.id).announced_ms)
    elif change.circulating > row.funded:
        raise Refused(Reason.BAD_SALE, "not funded: shares were issued after the bid")
    else:
        require_no_overflow(require_asset(books, change.asset).issued, change.circulating)


def _withdraw_later(books: Books, block: BlockContext, change: Change, key: bytes, row: RestrictionRow) -> bool:
    """Withdraw the actions that a drag-along supersedes, and free their shares: their own tasks would come too late."""
    if change.terms not in row.takeover:
        return False
    withdraw_involved(books, block, change.asset, 0)
    for other in (require_reorganisation(books, at) for at in involved_in(books, change.asset) if at != change.id):
        terms = other.terms
        if terms.asset == change.asset:
            if page := list(islice(books.rows(Election, Election.prefix(terms.id[:16])), PAGE)):
                for _, election in page:
                    return_election(books, block, election)
                return True
        elif units := funding_in(books, other, change.asset):
            route = terms.by, Spot(Bucket.PAID_IN, terms.id), terms.by, FREE_SPOT
            move(books, block, Movement(change.asset, *route, units, Cause.RETURN, 0))
    return False


def _rescaled(change: Change, units: int) -> int:
    """Return a weight or a limit in new units. A positive one stays at least 1."""
    return min(max(change.units(units), min(units, 1)), U64_MAX)


def _follow_terms(books: Books, block: BlockContext, change: Change, key: bytes, row: RestrictionRow) -> None:
    if change.is_rescaling:
        floor_price, issuable = ceil(row.terms.floor_price / change.kept), _rescaled(change, row.terms.issuable)
        terms = replace(row.terms, floor_price=floor_price, issuable=issuable)
        delivered = min(ceil(row.delivered * change.kept), issuable)
        put_restriction(books, replace(row, terms=terms, version=row.version + 1, delivered=delivered))
    elif change.terms in row.takeover:
        delete_restriction(books, change.asset)  # The parties to the agreement have all been bought out.
        if change.circulating:
            route, purpose = (None, FREE_SPOT, change.terms.by, FREE_SPOT), Purpose(row, change.id)
            force(books, block, Movement(change.asset, *route, change.circulating, Cause.CREATION, 0, purpose))


def _cancel_sale(books: Books, block: BlockContext, change: Change, key: bytes, _: OpenSale) -> bool:
    identifier = key[18:50]
    row = require_sale(books, identifier)
    if change.is_rescaling and not row.is_drag and change.units(row.quantity) and row.price / change.kept <= U64_MAX:
        return False
    page = list(islice(participants(books, identifier), PAGE))
    for reference, each in page:
        release(books, block, row, reference, each)
    if len(page) < PAGE:
        ended = replace(row, phase=Phase.ENDED, due_ms=block.time_ms, outcome=Outcome.CANCELLED)
        put_sale(books, identifier, replace(ended, note="a reorganisation"))
    return len(page) == PAGE


def _rescale_sale(books: Books, block: BlockContext, change: Change, key: bytes, _: OpenSale) -> bool:
    identifier = key[18:50]
    row = require_sale(books, identifier)
    page = list(islice(participants(books, identifier, after=row.cursor), PAGE))
    for reference, each in page:
        quantity, weight = change.units(each.quantity), _rescaled(change, each.weight)
        books.put(Participant, Participant.key(reference), replace(each, quantity=quantity, weight=weight))
        row = row.with_weight(each.side, min(row.weight_of(each.side) - each.weight + weight, U64_MAX))
        row = replace(row, cursor=each.queue_key(reference))
        if each.side is Side.SELL:
            free_reserve(books, block, reference, each, change.others)  # The money for a fraction.
    if len(page) < PAGE:
        quantity, shares = change.units(row.quantity), _rescaled(change, row.seller_shares)
        row = replace(row, quantity=quantity, seller_shares=shares, price=row.price // change.kept, cursor=b"")
    put_sale(books, identifier, row)
    return len(page) == PAGE


FOLLOWERS: Final[tuple[Follower[Any] | Busy, ...]] = (
    Busy(_is_closing),
    Follower(RestrictionRow, Stage.CHECK, _check, RestrictionRow.prefix),
    Follower(OpenSale, Stage.CANCEL, _cancel_sale, OpenSale.prefix),
    Follower(RestrictionRow, Stage.CANCEL, _withdraw_later, RestrictionRow.prefix, Gate.ONE_COMMIT_POINT),
    Follower(OpenSale, Stage.FOLLOW, _rescale_sale, OpenSale.prefix),
    Follower(RestrictionRow, Stage.FOLLOW, _follow_terms, RestrictionRow.prefix),
)
