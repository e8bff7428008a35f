"""The scheduled task that carries out a reorganisation, one page of one step in each run.

    WAIT                 for earlier work on the asset, and for any other conversion
    CHECK                followers may stop it
    VET_ELECTIONS        elections that a regulatory order holds are void
    COUNT_...            the outturns are added up, with a margin for the positions that CANCEL will merge
    FUND                 followers add other claims; missing funding is drawn; all that is paid must be usable
    ---------------------- the commit point: until here it can lapse, and nobody has lost anything -------
    CANCEL               followers end resting business, whose units become free
    PREPARE              followers see the old positions for the last time
    SETTLE_ELECTIONS     elected units are exchanged
    CONVERT_POSITIONS    all other positions are converted (``positions.py``)
    RESTATE, FOLLOW      followers rewrite their rows
    RETURN_ELECTIONS     if it has lapsed or was withdrawn
    REOPEN, RESUME       the surplus returns, the register reopens, and postponed tasks are queued again

A voluntary action skips the steps of positions and followers, except CHECK. All progress is in the state, so block
boundaries and restarts make no difference. Under rules version 5, CANCEL follows CHECK. A reorganisation that has
passed CHECK at the upgrade keeps that order (``Reorganisation.cancels_last``).

A partial call and an oversubscribed tender round the running sum of units, as ``payout.py`` does. The total is then
exact, and each position is within one unit of its share.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial
from itertools import islice
from typing import Final

from p2pledger import core
from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions import holders
from p2pledger.market.conditions.corporate_actions import (
    ActionStatus,
    require_action,
)
from p2pledger.market.conditions.order_guard import require_not_frozen_for_all
from p2pledger.market.conditions.parties import holder_of
from p2pledger.market.conditions.reorganisations import (
    Change,
    Credit,
    conversion_of,
)
from p2pledger.market.feature import Catalogue, ElectionFollower
from p2pledger.market.features.corporate_actions.elections import is_frozen, return_election, settle_election
from p2pledger.market.features.corporate_actions.entitlements import MOVING_COST, READING_COST, cost_of
from p2pledger.market.features.corporate_actions.followers import run_followers
from p2pledger.market.features.corporate_actions.plain_holdings import PlainHoldings
from p2pledger.market.features.corporate_actions.positions import (
    Margin,
    Position,
    convert,
    is_last_of_account,
    positions_after,
)
from p2pledger.market.features.corporate_actions.register_closure import begin_conversion, reopen_register, resume_tasks
from p2pledger.market.features.corporate_actions.reorganisation_rows import (
    Election,
    Reorganisation,
    Step,
    put_reorganisation,
    require_reorganisation,
)
from p2pledger.market.features.corporate_actions.reorganisation_rules import pay_in
from p2pledger.market.features.corporate_actions.reorganisation_steps import (
    Progress,
    funding_in,
    lapse,
    needing,
    next_step,
    page_size,
)
from p2pledger.market.holdings.buckets import FREE_SPOT, Spot
from p2pledger.market.holdings.bulk_tasks import in_runs
from p2pledger.market.holdings.due import DueKind, schedule
from p2pledger.market.holdings.movement import Cause, Movement
from p2pledger.market.move import require_movable
from p2pledger.market.rule import BlockContext, Refused, require_asset
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.reorganisations import ReorganisationKind
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.reasons import Reason


def reorganise(catalogue: Catalogue, books: Books, block: BlockContext, reference: bytes) -> int:
    """Scheduled task: does the next page of a reorganisation."""
    row, status = require_reorganisation(books, reference), require_action(books, reference).status
    if status is ActionStatus.ANNOUNCED or row.step is Step.ENDED:  # Its record date has been held back.
        return 1
    if row.step is Step.WAIT:
        return begin_conversion(catalogue, books, block, row)
    books.is_reorganising = conversion_of(books, reference) is not None
    if row.step is Step.CHECK and block.has(Gate.ONE_COMMIT_POINT):
        row = replace(row, cancels_last=True)
    mark = books.savepoint()
    try:
        run = _STEPS.get(row.step) or partial(_STEPS_WITH_FOLLOWERS.get(row.step, run_followers), catalogue)
        row, cost = run(books, block, row)
    except Refused as refusal:
        if row.step not in (Step.CHECK, Step.FUND):
            raise
        books.roll_back_to(mark)
        row, cost = lapse(row, refusal.rule or refusal.reason.title), page_size(block)
    put_reorganisation(books, row)
    if row.step is not Step.ENDED:
        schedule(books, block.time_ms, DueKind.REORGANISE, reference)
    return cost


# Elections


def _elections(books: Books, block: BlockContext, row: Reorganisation) -> list[tuple[bytes, Election]]:
    found = books.rows(Election, Election.prefix(row.terms.id[:16]), row.after or None)
    return list(islice(found, max(1, page_size(block) // 4)))


def _after_elections(row: Reorganisation, page: list[tuple[bytes, Election]]) -> Progress:
    return (replace(row, after=page[-1][0]) if page else next_step(row)), 4 * len(page)


def _return_elections(books: Books, block: BlockContext, row: Reorganisation) -> Progress:
    page = _elections(books, block, row)
    for _, election in page:
        if row.step is Step.RETURN_ELECTIONS or is_frozen(books, block, row.terms, election):
            return_election(books, block, election)
    return _after_elections(require_reorganisation(books, row.terms.id), page)


def _share(seen: int, units: int, part: int, whole: int, start: int = 0) -> int:
    """Return a position's pro-rata share of ``part``, rounded so that all shares add up exactly.

    The position has ``units`` out of ``whole``, and the positions before it have ``seen``.
    """
    return ((seen + units) * part + start) // whole - (seen * part + start) // whole


def _exchange_elections(catalogue: Catalogue, books: Books, block: BlockContext, row: Reorganisation) -> Progress:
    terms, page, seen, tendered = row.terms, _elections(books, block, row), row.seen, sum(row.elected)
    changes = [Change(books, terms, row.circulating, option + 1) for option in range(terms.options)]
    credits: list[Credit] = []
    followers = [each for each in catalogue.reorganisation if isinstance(each, ElectionFollower)]
    for _, election in page:
        accepted = _share(seen, election.units, min(terms.units or tendered, tendered), tendered)
        change, seen = changes[election.option - 1], seen + election.units
        if row.step is Step.SETTLE_ELECTIONS:
            if any(each.visit(books, block, change, election.account, accepted) for each in followers):
                return replace(row, seen=seen - election.units), page_size(block)  # Settled elections are deleted.
            settle_election(books, block, change, election, accepted)
        else:
            credits += change.credits(accepted)[1:]
    return _after_elections(replace(needing(row, credits), seen=seen), page)


# Positions


def _exchange_positions(books: Books, block: BlockContext, row: Reorganisation) -> Progress:
    change, limit = Change(books, row.terms, row.circulating), page_size(block)
    is_counting = row.step is Step.COUNT_POSITIONS
    if (is_counting and not change.others) or not row.circulating:
        return next_step(row), 1
    after, seen, plain = row.after, row.seen, PlainHoldings(change)
    counted: list[Credit] = []
    margin = Margin(change, after[:32], row.merged)

    def in_python(most: int) -> int:
        nonlocal after, seen
        page = list(islice(positions_after(books, change.asset, after), most))
        for position in page:
            credits = change.credits(position.units, called := _called(change, seen, position))
            after, seen = position.mark, seen + position.units
            if not is_counting:
                convert(books, block, change, position, credits)
            elif position.spot.bucket is not Bucket.ESCROWED or position.spot.reference[:16] != change.id[:16]:
                counted.extend(credits[1:])
                counted.extend(margin.add(position, called) if row.cancels_last else ())
            else:
                margin.add(position, 0)
        return len(page)

    def in_core(branch: core.Branch, most: int) -> int:
        nonlocal after, seen
        run = plain.exchange(books, branch, after, most, only_counts=is_counting)
        after, seen = run.mark, seen + run.units
        counted.extend(run.credits)
        return run.holdings

    count = in_runs(books, limit, in_core, in_python)
    if is_counting:
        # The core's runs bypass ``margin``, and end with an account. Both paths must store the same row.
        is_inside = margin.merged and not is_last_of_account(books, change.asset, after)
        row = replace(needing(row, counted), merged=margin.merged if is_inside else 0)
    else:
        row = replace(row, positions=row.positions + count)
    cost = cost_of(block, count, READING_COST if is_counting else MOVING_COST)
    return (replace(row, after=after, seen=seen) if count == limit else next_step(row)), cost


def _called(change: Change, seen: int, position: Position) -> int:
    """Return the units of a position that are exchanged: all, or its pro-rata share in a partial call.

    The action's identifier gives the offset for rounding those shares.
    """
    if change.terms.kind is not ReorganisationKind.PARTIAL_CALL:
        return position.units
    whole = change.circulating
    return _share(seen, position.units, min(change.terms.units, whole), whole, int.from_bytes(change.id, "big") % whole)


# The commit point


def _fund(catalogue: Catalogue, books: Books, block: BlockContext, row: Reorganisation) -> Progress:
    """Run the step FUND: draw the missing funding, so that no later step can fail."""
    if row.cancels_last and row.terms.is_mandatory:
        visited, cost = run_followers(catalogue, books, block, row)
        if visited.step is Step.FUND:
            return replace(visited, needs=require_reorganisation(books, row.terms.id).needs), cost
    terms, supply = row.terms, require_asset(books, row.terms.asset)
    if sum(row.elected) < terms.min_units:
        raise Refused(Reason.BAD_ACTION, "too few units were tendered")
    if terms.kind is ReorganisationKind.PARTIAL_CALL and terms.units > row.circulating:
        raise Refused(Reason.BAD_ACTION, "more units are called than exist")
    if terms.kind is ReorganisationKind.TENDER:
        _require_may_buy(books, block, row)
    change = Change(books, terms, row.circulating)
    added = max(0, int(row.circulating * change.kept) - row.circulating)
    removed = row.circulating if change.kept < 1 else 0
    if max(max(supply.issued, row.circulating) + added, supply.redeemed + removed) > U64_MAX:
        raise Refused(Reason.OVERFLOW, "the supply would exceed 64 bits")
    if block.has(Gate.ONE_COMMIT_POINT):
        _require_usable(books, block, row)
        if change.others or not change.kept:  # Such an order may have come since CHECK.
            require_not_frozen_for_all(books, block, terms.asset)
    for need in row.needs:
        missing = int.from_bytes(need.amount, "big") - funding_in(books, row, need.asset)
        try:
            if missing > 0:
                pay_in(books, block, terms, need.asset, missing, 0)
        except Refused:
            raise Refused(Reason.BAD_ACTION, f"not funded in {asset_text(need.asset)}") from None
    return next_step(row), len(row.needs)


def _require_usable(books: Books, block: BlockContext, row: Reorganisation) -> None:
    """Refuse an asset that its receivers could not use: an outturn, tendered units, or subscription money."""
    terms, assets = row.terms, [need.asset for need in row.needs]
    if any(row.elected):
        assets += [terms.asset] * (terms.kind is ReorganisationKind.TENDER) + [terms.money] * bool(terms.price)
    route = terms.by, Spot(Bucket.PAID_IN, terms.id), terms.by, FREE_SPOT
    for asset in assets:
        # Holders rank before an order over the announcing account: ``elections.py`` admits no claim after it.
        require_movable(books, block, Movement(asset, *route, 1, Cause.OWNER, 0), has_prior_right=True)


def _require_may_buy(books: Books, block: BlockContext, row: Reorganisation) -> None:
    """Validate the offeror of a tender against the holder rules, now that the tendered units are known."""
    terms, tendered = row.terms, sum(row.elected)
    offeror, issuer = (holder_of(books, each) for each in (terms.by, require_asset(books, terms.asset).issuer))
    if accepted := min(terms.units or tendered, tendered):
        holders.validate(
            books, block, terms.asset, offeror, accepted, issuer
        )  # With a deliverer, the supply stays the same.


_STEPS: Final[Mapping[Step, Callable[[Books, BlockContext, Reorganisation], Progress]]] = {
    Step.VET_ELECTIONS: _return_elections,
    Step.COUNT_POSITIONS: _exchange_positions,
    Step.CONVERT_POSITIONS: _exchange_positions,
    Step.RETURN_ELECTIONS: _return_elections,
    Step.REOPEN: reopen_register,
    Step.RESUME: resume_tasks,
}
_STEPS_WITH_FOLLOWERS: Final[Mapping[Step, Callable[[Catalogue, Books, BlockContext, Reorganisation], Progress]]] = {
    Step.COUNT_ELECTIONS: _exchange_elections,
    Step.FUND: _fund,
    Step.SETTLE_ELECTIONS: _exchange_elections,
}
"""The steps with their own function. Each other step is a ``Stage``, which only runs the features' followers."""
