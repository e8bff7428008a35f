"""The units of a trade, from the earmark to the finish.

All market rules are checked at the earmark, which also reserves the receiver's place among the holders and its trust
limit. The finish checks none of them. The units wait in the bucket PLEDGED, so a later regulatory order reaches them
only if they return. The receiver's holding cannot overflow, because no register's total does.

Only a market-wide stop, or a register that is closed for a reorganisation, delays a finish. The decision is stored, and
a scheduled task moves whatever the units have become.
"""

from __future__ import annotations

from typing import Final

from p2pledger.engine.ledger.books import Books, decode_row
from p2pledger.engine.ledger.tables import Asset, Table
from p2pledger.market.conditions import holders
from p2pledger.market.conditions.corporate_actions import require_action
from p2pledger.market.conditions.cross_ledger import (
    CrossTradeRow,
    Earmarked,
    LedgerLink,
    OpenTradeOf,
    TradeStatus,
    add_usage,
    leg_reference,
    trade_key,
    trade_of,
    usage_key,
)
from p2pledger.market.conditions.limits import LimitRow, limit_key
from p2pledger.market.conditions.reorganisations import Change, old_units_until_ms
from p2pledger.market.feature import Follower, Stage
from p2pledger.market.features.settlement.actions.market_claims import note_held_claims
from p2pledger.market.holdings.buckets import FREE_SPOT, Spot
from p2pledger.market.holdings.due import DueKind, schedule
from p2pledger.market.holdings.flags import AccountFlag, AssetFlag
from p2pledger.market.holdings.movement import Cause, Movement
from p2pledger.market.holdings.stop import current_stop
from p2pledger.market.move import force
from p2pledger.market.rule import BlockContext, require_account, require_asset
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.changes import AssetCap
from p2pledger.primitives.market.credit import LimitKind

_MAX_INLINE: Final = 2
"""The most movements of a trade that are made in the transaction that relays its deciding vote.

The relay's work charge covers that many. Larger trades finish in a scheduled task.
"""
_CLOSED: Final = int(AssetFlag.CLOSED)
_TRUST_LIMITED: Final = int(AccountFlag.TRUST_LIMITED)


def spot_of(trade: bytes, leg: int) -> Spot:
    return Spot(Bucket.PLEDGED, leg_reference(trade, leg))


def trust_limit(books: Books, receiver: bytes, asset: bytes) -> tuple[bytes, LimitRow] | None:
    """Return the key and row of a receiver's active trust limit."""
    if not require_account(books, receiver).flags & _TRUST_LIMITED:
        return None
    key = limit_key(LimitKind.TRUST, receiver, asset, receiver)
    limit = books.row(LimitRow, key)
    return (key, limit) if limit is not None and limit.is_active else None


def reserve(
    books: Books, others: list[bytes], leg: int, receiver: bytes, asset: bytes, amount: int, since_ms: int
) -> Earmarked:
    """Count a leg's units against the links' caps, the holder rules and the receiver's trust limit. It never
    refuses.
    """
    for ledger in others:
        add_usage(books, usage_key(ledger, asset), amount)
    if is_promised := holders.is_counted(books, asset):
        holders.promise(books, asset, receiver, amount)
    trusted = 0
    if (found := trust_limit(books, receiver, asset)) is not None:
        key, limit = found
        trusted = min(amount, U64_MAX - limit.used)
        books.put(LimitRow, key, replace(limit, used=limit.used + trusted, peak=max(limit.peak, limit.used + trusted)))
    return Earmarked(leg, asset, amount, since_ms, is_promised, trusted)


def _release(books: Books, row: CrossTradeRow, units: Earmarked) -> None:
    """Release the room that ``reserve`` took under the links' caps, the holder rules and the trust limit."""
    receiver = row.legs[units.leg].receiver
    for ledger in row.others:
        add_usage(books, usage_key(ledger, units.asset), -units.amount)
    if units.is_promised:
        holders.withdraw(books, units.asset, receiver, units.amount)
    if units.trusted:
        key = limit_key(LimitKind.TRUST, receiver, units.asset, receiver)
        limit = books.row(LimitRow, key)
        assert limit is not None, "the state is broken: a trust limit in use is gone"
        freed = min(limit.freed + units.trusted, U64_MAX)
        books.put(LimitRow, key, replace(limit, used=limit.used - units.trusted, freed=freed))


def conclude(books: Books, block: BlockContext, row: CrossTradeRow) -> None:
    """Store a trade after a new vote. If it is decided, finish it now or schedule that."""
    if row.status is not TradeStatus.EARMARKED:
        waits = current_stop(books) is not None or any(_is_closed(books, x.asset) for x in row.units)
        if len(row.units) <= _MAX_INLINE and not row.former and not waits:
            _finish(books, block, row)
            return
        schedule(books, block.time_ms, DueKind.FINISH_CROSS_TRADE, row.id)
    books.put(CrossTradeRow, trade_key(row.id), row)


def _is_closed(books: Books, asset: bytes) -> bool:
    """Return whether an asset's register is closed.

    It reads the row directly, because reading a closed asset with ``Books.asset`` gets the whole transaction refused.
    """
    return bool(decode_row(Asset, books.read(Table.ASSETS, asset) or b"").flags & _CLOSED)


def finish_trade(books: Books, block: BlockContext, reference: bytes) -> int:
    """Scheduled task: moves the units of a decided trade. A conversion of one of its assets postpones it."""
    row = trade_of(books, reference)
    if row is None or row.status not in (TradeStatus.SETTLING, TradeStatus.RETURNING):
        return 1
    for units in row.units:
        require_asset(books, units.asset)
    _finish(books, block, row)
    return len(row.units) + len(row.former)


def _finish(books: Books, block: BlockContext, row: CrossTradeRow) -> None:
    settles = row.status is TradeStatus.SETTLING
    status, cause = (TradeStatus.SETTLED, Cause.SETTLEMENT) if settles else (TradeStatus.RETURNED, Cause.RETURN)
    ended = replace(row, former=(), status=status, finished_ms=block.time_ms)
    books.put(CrossTradeRow, trade_key(row.id), ended)
    for account in row.accounts:
        books.put(OpenTradeOf, OpenTradeOf.key(account, row.id), None)
    for ledger in row.others:
        add_usage(books, usage_key(ledger), -1)
        add_usage(books, usage_key(ledger, row.party), -1)
    for units in row.units:
        leg = row.legs[units.leg]
        _release(books, row, units)
        route = leg.deliverer, spot_of(row.id, units.leg), leg.receiver if settles else leg.deliverer, FREE_SPOT
        force(books, block, Movement(units.asset, *route, units.amount, cause, 0))
    for number, (units, until_ms) in enumerate((*((x, U64_MAX) for x in row.units), *row.former) if settles else ()):
        leg = row.legs[units.leg]
        held = leg.deliverer, leg.receiver, units.asset, units.amount
        note_held_claims(books, block, row.id, number, *held, units.since_ms, until_ms)


def _follow_trade(books: Books, block: BlockContext, change: Change, key: bytes, row: CrossTradeRow) -> None:
    """Replace a trade's earmarked units by all their outturns. The other ledgers' legs stay as agreed."""
    legs = [units.leg for units in row.units if units.asset == change.asset]
    if not legs or not row.is_open:
        return
    record_ms, assets = require_action(books, change.id).record_ms, (change.asset, *change.others)

    def changed_ms(asset: bytes) -> int:
        """Return the time from which the outturns in this asset count as earmarked.

        Before rules version 6, the record dates of the other assets did not wait for the outturns.
        """
        if block.has(Gate.CLAIMS_FOLLOW_OUTTURNS):
            return old_units_until_ms(books, asset, block.time_ms)
        return record_ms if asset == change.asset else block.time_ms

    replaced = [units for units in row.units if units.leg in legs and units.asset in assets]
    kept = [units for units in row.units if units not in replaced]
    for units in replaced:
        _release(books, row, units)
    for number in legs:
        leg = row.legs[number]
        for asset, amount in change.in_spot(books, leg.deliverer, spot_of(row.id, number)).items():
            kept.append(reserve(books, row.others, number, leg.receiver, asset, amount, changed_ms(asset)))
    former = (*row.former, *((units, changed_ms(units.asset)) for units in replaced))
    books.put(CrossTradeRow, key, replace(row, units=tuple(kept), former=former))


def _scale_caps(books: Books, block: BlockContext, change: Change, key: bytes, link: LedgerLink) -> None:
    if change.is_rescaling:
        caps = tuple(
            AssetCap(cap.asset, min(int(cap.amount * change.kept), U64_MAX)) if cap.asset == change.asset else cap
            for cap in link.caps
        )
        books.put(LedgerLink, key, replace(link, caps=caps))


FOLLOWERS: Final = (
    Follower(LedgerLink, Stage.RESTATE, _scale_caps),
    Follower(CrossTradeRow, Stage.FOLLOW, _follow_trade),
)
