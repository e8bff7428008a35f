"""The scheduled task that carries out a reorganisation, one page of one step in each run.

    WAIT                 for earlier work on the asset, and for any other conversion
    CHECK                followers may stop it
    CANCEL               followers end resting business, whose units become free
    VET_ELECTIONS        elections that a regulatory order holds are void
    COUNT_..., FUND      the outturns are added up; missing funding is drawn from the announcing account
    ---------------------- until here it can lapse, and no holder has lost anything ----------------------
    PREPARE              followers see the old positions for the last time
    SETTLE_ELECTIONS     elected units are exchanged
    CONVERT_POSITIONS    all other positions are converted (``positions.py``)
    RESTATE, FOLLOW      followers rewrite their rows
    RETURN_ELECTIONS     if it has lapsed or was withdrawn
    REOPEN, RESUME       the surplus returns, the register reopens, and postponed tasks are queued again

A voluntary action skips the steps of positions and followers, except CHECK. All progress is in the state, so block
boundaries and restarts make no difference.

A partial call and an oversubscribed tender round the running sum of units, as ``payout.py`` does. The total is then
exact, and each position is within one unit of its share.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from functools import partial
from itertools import islice
from typing import Final, TypeAlias

from p2pledger import core
from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.rule import BlockContext, Refused, require_asset, shortened
from p2pledger.engine.ledger.tables import AssetFlag, PartRow
from p2pledger.market.conditions import holders
from p2pledger.market.conditions.corporate_actions import (
    ActionStatus,
    RecordDay,
    open_actions_of,
    put_action,
    require_action,
    vote_records_of,
)
from p2pledger.market.conditions.instruments import circulating
from p2pledger.market.conditions.parties import holder_of
from p2pledger.market.conditions.reorganisations import (
    Change,
    Closure,
    Converting,
    Credit,
    Followed,
    Involved,
    followed_key,
    note_reorganised,
)
from p2pledger.market.feature import Busy, Catalogue, Follower, Stage
from p2pledger.market.features.corporate_actions.elections import is_frozen, return_election, settle_election
from p2pledger.market.features.corporate_actions.entitlements import MOVING_COST, READING_COST, cost_of
from p2pledger.market.features.corporate_actions.plain_holdings import PlainHoldings
from p2pledger.market.features.corporate_actions.positions import Position, convert, positions_after
from p2pledger.market.features.corporate_actions.record_dates import end_record_dates
from p2pledger.market.features.corporate_actions.reorganisation_rows import (
    Election,
    Reorganisation,
    Step,
    Total,
    paid_assets,
    put_reorganisation,
    require_reorganisation,
)
from p2pledger.market.features.corporate_actions.reorganisation_rules import involved_in, pay_in, securities_of
from p2pledger.market.holdings.backlog import start_backlog
from p2pledger.market.holdings.buckets import FREE_SPOT, Bucket, Spot, amount_in
from p2pledger.market.holdings.bulk_tasks import in_runs
from p2pledger.market.holdings.due import DueKind, resume_postponed, schedule
from p2pledger.market.holdings.flags import set_asset_flag
from p2pledger.market.holdings.movement import Cause, Movement
from p2pledger.market.holdings.stop import is_hit
from p2pledger.market.move import move
from p2pledger.primitives.codec import U64_MAX, big_bytes
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.reorganisations import ReorganisationKind
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.reasons import Reason

PAGE: Final = 128
_ROWS_PER_COST: Final = 32
"""So many rows that a follower need not visit cost as much as one that it does."""
_RETRY_MS: Final = 1_000
_MAX_RETRY_MS: Final = 60_000
_MAX_WAITS: Final = 1_500
"""It lapses after so many attempts on a busy asset, which take about a day."""
_VOLUNTARY_SKIPS: Final = frozenset(
    {Step.CANCEL, Step.COUNT_POSITIONS, Step.PREPARE, Step.CONVERT_POSITIONS, Step.RESTATE, Step.FOLLOW}
)

Progress: TypeAlias = tuple[Reorganisation, int]
"""The row after a page of work, and the cost."""


def reorganise(catalogue: Catalogue, books: Books, place: BlockContext, reference: bytes) -> int:
    """Scheduled task: does the next page of a reorganisation."""
    row, status = require_reorganisation(books, reference), require_action(books, reference).status
    if status is ActionStatus.ANNOUNCED or row.step is Step.ENDED:  # Its record date has been held back.
        return 1
    if row.step is Step.WAIT:
        return _begin(catalogue, books, place, row)
    running = books.row(Converting, Converting.key())
    books.is_reorganising = running is not None and running.action == reference
    mark = books.mark()
    try:
        run = _STEPS.get(row.step) or partial(_follow, catalogue)
        row, cost = run(books, place, row)
    except Refused as refusal:
        if row.step not in (Step.CHECK, Step.FUND):
            raise
        books.back_to(mark)
        row, cost = _lapsed(row, refusal.rule or refusal.reason.title), _page(place)
    put_reorganisation(books, row)
    if row.step is not Step.ENDED:
        schedule(books, place.time_ms, DueKind.REORGANISE, reference)
    return cost


def _page(place: BlockContext) -> int:
    return min(PAGE, place.spec.parameters.due_per_block)


def _next_step(row: Reorganisation) -> Reorganisation:
    step = Step(row.step + 1)
    while step in _VOLUNTARY_SKIPS and not row.terms.is_mandatory:
        step = Step(step + 1)
    return replace(row, step=step, follower=0, after=b"", seen=0)


def _lapsed(row: Reorganisation, reason: str) -> Reorganisation:
    return replace(row, step=Step.RETURN_ELECTIONS, follower=0, after=b"", seen=0, lapsed=shortened(reason))


def _begin(catalogue: Catalogue, books: Books, place: BlockContext, row: Reorganisation) -> int:
    identifier, asset = row.terms.id, row.terms.asset
    if books.row(Converting, Converting.key()) is not None:
        schedule(books, place.time_ms + _RETRY_MS, DueKind.REORGANISE, identifier)
        return 1
    is_busy = _is_busy(catalogue, books, row)
    if is_busy and row.waits < _MAX_WAITS:
        put_reorganisation(books, replace(row, waits=row.waits + 1))
        schedule(books, place.time_ms + min(1 << min(row.waits, 16), _MAX_RETRY_MS), DueKind.REORGANISE, identifier)
        return 1
    books.is_reorganising = True
    books.put(Converting, Converting.key(), Converting(identifier, asset))
    put_action(books, identifier, replace(require_action(books, identifier), status=ActionStatus.PAYING))
    row = _next_step(replace(row, circulating=circulating(books, asset)))
    if is_busy:
        row = _lapsed(row, "earlier work on the asset did not end")
    elif require_asset(books, asset).flags & AssetFlag.MATURED:
        row = _lapsed(row, "the asset has matured")
    elif row.terms.price and row.terms.is_mandatory and is_hit(books, require_action(books, identifier).record_ms):
        row = _lapsed(row, "holders could not pay in a market-wide stop")  # The date could not move. The rights stay.
    put_reorganisation(books, row)
    schedule(books, place.time_ms, DueKind.REORGANISE, identifier)
    return 1


def _is_busy(catalogue: Catalogue, books: Books, row: Reorganisation) -> bool:
    asset = row.terms.asset
    if require_asset(books, asset).flags & (AssetFlag.RECORDED | AssetFlag.COUNTING):
        return True
    if not row.terms.is_mandatory:
        return False
    hooks = (each for each in catalogue.reorganisation if isinstance(each, Busy))
    return len(involved_in(books, asset)) > 1 or any(each.is_busy(books, asset) for each in hooks)


# Followers


def _follow(catalogue: Catalogue, books: Books, place: BlockContext, row: Reorganisation) -> Progress:
    """Visit the next rows of the current follower that name the asset."""
    stage = Stage[row.step.name]
    followers = [each for each in catalogue.reorganisation if isinstance(each, Follower) and each.stage is stage]
    if row.follower >= len(followers):
        return _next_step(row), 1
    follower, change, budget = followers[row.follower], Change(books, row.terms, row.circulating), _page(place)
    kind, asset, limit = follower.row, change.asset, budget * _ROWS_PER_COST
    if follower.prefix is not None:
        prefix, limit = follower.prefix(asset), budget
    else:
        prefix = kind.prefix() if issubclass(kind, PartRow) else b""
    page, after, spent = books.stored(kind.table, prefix, row.after or None, limit), row.after, 0
    name = asset_text(asset).encode()
    for key, stored in page:
        names_asset = follower.prefix is not None or asset in key or asset in stored or name in stored
        if names_asset and books.row(Followed, followed_key(kind.table, key)) is None:
            spent += 1
            if (found := books.row(kind, key)) is not None and follower.visit(books, place, change, key, found):
                return replace(row, after=after), budget
        after = key
        if spent and (spent := max(spent, books.rows_written() // 4)) >= budget:
            return replace(row, after=after), spent
    cost = spent + len(page) // _ROWS_PER_COST
    return (
        replace(row, after=after) if len(page) == limit else replace(row, follower=row.follower + 1, after=b"")
    ), cost


# Elections


def _elections(books: Books, place: BlockContext, row: Reorganisation) -> list[tuple[bytes, Election]]:
    found = books.rows(Election, Election.prefix(row.terms.id[:16]), row.after or None)
    return list(islice(found, max(1, _page(place) // 4)))


def _after_elections(row: Reorganisation, page: list[tuple[bytes, Election]]) -> Progress:
    return (replace(row, after=page[-1][0]) if page else _next_step(row)), 4 * len(page)


def _return_elections(books: Books, place: BlockContext, row: Reorganisation) -> Progress:
    page = _elections(books, place, row)
    for _, election in page:
        if row.step is Step.RETURN_ELECTIONS or is_frozen(books, place, row.terms, election):
            return_election(books, place, election)
    return _after_elections(require_reorganisation(books, row.terms.id), page)


def _share(seen: int, units: int, part: int, whole: int, start: int = 0) -> int:
    """Return the share of ``part`` that falls on the ``units`` after the first ``seen`` of ``whole``."""
    return ((seen + units) * part + start) // whole - (seen * part + start) // whole


def _exchange_elections(books: Books, place: BlockContext, row: Reorganisation) -> Progress:
    terms, page, seen, tendered = row.terms, _elections(books, place, row), row.seen, sum(row.elected)
    changes = [Change(books, terms, row.circulating, option + 1) for option in range(terms.options)]
    credits: list[Credit] = []
    for _, election in page:
        accepted = _share(seen, election.units, min(terms.units or tendered, tendered), tendered)
        change, seen = changes[election.option - 1], seen + election.units
        if row.step is Step.SETTLE_ELECTIONS:
            settle_election(books, place, change, election, accepted)
        else:
            credits += change.credits(accepted)[1:]
    return _after_elections(replace(_needing(row, credits), seen=seen), page)


def _needing(row: Reorganisation, credits: Iterable[Credit]) -> Reorganisation:
    needs = Counter({each.asset: int.from_bytes(each.amount, "big") for each in row.needs})
    for credit in credits:
        needs[credit.asset] += credit.amount
    return replace(row, needs=tuple(Total(asset, big_bytes(amount)) for asset, amount in sorted((+needs).items())))


# Positions


def _exchange_positions(books: Books, place: BlockContext, row: Reorganisation) -> Progress:
    change, limit = Change(books, row.terms, row.circulating), _page(place)
    is_counting = row.step is Step.COUNT_POSITIONS
    if (is_counting and not change.others) or not row.circulating:
        return _next_step(row), 1
    after, seen, plain = row.after, row.seen, PlainHoldings(change)
    counted: list[Credit] = []

    def in_python(most: int) -> int:
        nonlocal after, seen
        page = list(islice(positions_after(books, change.asset, after), most))
        for position in page:
            credits = change.credits(position.units, _called(change, seen, position))
            after, seen = position.mark, seen + position.units
            if not is_counting:
                convert(books, place, change, position, credits)
            elif position.spot.bucket is not Bucket.ESCROWED or position.spot.reference[:16] != change.id[:16]:
                counted.extend(credits[1:])
        return len(page)

    def in_core(branch: core.Branch, most: int) -> int:
        nonlocal after, seen
        run = plain.exchange(books, branch, after, most, only_counts=is_counting)
        after, seen = run.mark, seen + run.units
        counted.extend(run.credits)
        return run.holdings

    count = in_runs(books, limit, in_core, in_python)
    row = _needing(row, counted) if is_counting else replace(row, positions=row.positions + count)
    cost = cost_of(place, count, READING_COST if is_counting else MOVING_COST)
    return (replace(row, after=after, seen=seen) if count == limit else _next_step(row)), cost


def _called(change: Change, seen: int, position: Position) -> int:
    """Return the units of a position that are exchanged. A partial call starts at a point that the identifier gives."""
    if change.terms.kind is not ReorganisationKind.PARTIAL_CALL:
        return position.units
    whole = change.circulating
    return _share(seen, position.units, min(change.terms.units, whole), whole, int.from_bytes(change.id, "big") % whole)


def _fund(books: Books, place: BlockContext, row: Reorganisation) -> Progress:
    """Make sure that nothing can fail from here on."""
    terms, supply = row.terms, require_asset(books, row.terms.asset)
    if sum(row.elected) < terms.min_units:
        raise Refused(Reason.BAD_ACTION, "too few units were tendered")
    if terms.kind is ReorganisationKind.PARTIAL_CALL and terms.units > row.circulating:
        raise Refused(Reason.BAD_ACTION, "more units are called than exist")
    if terms.kind is ReorganisationKind.TENDER:
        _require_may_buy(books, place, row)
    change = Change(books, terms, row.circulating)
    added = max(0, int(row.circulating * change.kept) - row.circulating)
    removed = row.circulating if change.kept < 1 else 0
    if max(max(supply.issued, row.circulating) + added, supply.redeemed + removed) > U64_MAX:
        raise Refused(Reason.OVERFLOW, "the supply would exceed 64 bits")
    for need in row.needs:
        missing = int.from_bytes(need.amount, "big") - _funding(books, row, need.asset)
        try:
            if missing > 0:
                pay_in(books, place, terms, need.asset, missing, 0)
        except Refused:
            raise Refused(Reason.BAD_ACTION, f"not funded in {asset_text(need.asset)}") from None
    return _next_step(row), len(row.needs)


def _require_may_buy(books: Books, place: BlockContext, row: Reorganisation) -> None:
    """Validate the offeror of a tender against the holder rules, now that the tendered units are known."""
    terms, tendered = row.terms, sum(row.elected)
    offeror, issuer = (holder_of(books, each) for each in (terms.by, require_asset(books, terms.asset).issuer))
    if accepted := min(terms.units or tendered, tendered):
        holders.judge(books, place, terms.asset, offeror, accepted, issuer)  # With a giver, the supply stays the same.


def _funding(books: Books, row: Reorganisation, asset: bytes) -> int:
    return amount_in(books, asset, row.terms.by, Spot(Bucket.PAID_IN, row.terms.id))


# The end


def _reopen(books: Books, place: BlockContext, row: Reorganisation) -> Progress:
    notes = [key for key, _ in islice(books.rows(Followed), _page(place))] if books.is_reorganising else []
    for key in notes:
        books.put(Followed, key, None)
    if notes:
        return row, len(notes)
    terms, action = row.terms, require_action(books, row.terms.id)
    has_effect = action.status is not ActionStatus.WITHDRAWN and not row.lapsed
    status = ActionStatus.PAID if has_effect else ActionStatus.WITHDRAWN
    put_action(books, terms.id, replace(action, status=status, ended_ms=place.time_ms))
    for asset in securities_of(books, terms):
        books.put(Involved, Involved.key(asset, terms.id), None)
    for asset in paid_assets(terms):
        if left := _funding(books, row, asset):
            route = terms.by, Spot(Bucket.PAID_IN, terms.id), terms.by, FREE_SPOT
            move(books, place, Movement(asset, *route, left, Cause.RETURN, 0))
    if not books.is_reorganising:  # It was withdrawn, and never closed the register.
        return replace(row, step=Step.ENDED), 1
    if has_effect and terms.is_mandatory:
        note_reorganised(books, terms, row.circulating, action.record_ms)
        # The buyer in a drag-along has got new units.
        if not Change(books, terms, row.circulating).kept and not circulating(books, terms.asset):
            set_asset_flag(books, terms.asset, AssetFlag.MATURED, True)
            schedule(books, place.time_ms, DueKind.DELIST_BOOKS, terms.asset.ljust(32, b"\0"))
    set_asset_flag(books, terms.asset, AssetFlag.CLOSED, False)
    books.put(Closure, Closure.key(terms.asset), None)
    books.put(Converting, Converting.key(), Converting(terms.id, b""))
    for key in _held_record_dates(books, place, terms.asset):
        books.put(RecordDay, key, RecordDay())
    end_record_dates(books, place)
    return _next_step(row), 1


def _held_record_dates(books: Books, place: BlockContext, asset: bytes) -> Iterator[bytes]:
    """Yield the timers of the record dates that ended while the register was closed."""
    for identifier in {*open_actions_of(books, asset), *involved_in(books, asset), *vote_records_of(books, asset)}:
        action = require_action(books, identifier, or_for_vote=True)
        if action.status is ActionStatus.ANNOUNCED and action.record_ms <= place.time_ms:
            yield RecordDay.key(action.record_ms.to_bytes(8, "big"), identifier)


def _resume(books: Books, place: BlockContext, row: Reorganisation) -> Progress:
    if count := resume_postponed(books, _page(place)):
        start_backlog(books, place)  # Their delay is no outage.
        return row, count
    books.put(Converting, Converting.key(), None)
    return _next_step(row), 1


_STEPS: Final[Mapping[Step, Callable[[Books, BlockContext, Reorganisation], Progress]]] = {
    Step.VET_ELECTIONS: _return_elections,
    Step.COUNT_ELECTIONS: _exchange_elections,
    Step.COUNT_POSITIONS: _exchange_positions,
    Step.FUND: _fund,
    Step.SETTLE_ELECTIONS: _exchange_elections,
    Step.CONVERT_POSITIONS: _exchange_positions,
    Step.RETURN_ELECTIONS: _return_elections,
    Step.REOPEN: _reopen,
    Step.RESUME: _resume,
}
"""Each of the other steps is a ``Stage``, in which the rows of the features follow."""
