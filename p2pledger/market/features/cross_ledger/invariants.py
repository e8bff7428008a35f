"""Invariants of links and of trades across ledgers."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator

from p2pledger.engine.ledger.books import Books, Readable
from p2pledger.engine.ledger.tables import NOBODY
from p2pledger.market.conditions.cross_ledger import (
    Awaiting,
    Checkpoint,
    CrossTradeRow,
    ForeignSet,
    LedgerLink,
    OpenTradeOf,
    Refusal,
    TradeStatus,
    Usage,
    VoteRow,
    awaiting_key,
    leg_reference,
    set_key,
    trade_key,
    usage_key,
)
from p2pledger.market.conditions.reorganisations import converting_assets
from p2pledger.market.features.cross_ledger.voting import forgetting_ms
from p2pledger.market.holdings.buckets import Encumbrance
from p2pledger.market.holdings.due import DueKind, is_scheduled
from p2pledger.primitives.market.cross_ledger import TradeVote


def check_cross_ledger(state: Readable) -> Iterator[str]:
    """Recompute the votes, lists and counters from the trades and refusals, and compare the units set aside."""
    books = Books(state)
    trades, refusals = dict(books.rows(CrossTradeRow)), {key[1:33]: row for key, row in books.rows(Refusal)}
    opened = [row for row in trades.values() if row.is_open]
    votes = dict.fromkeys(refusals, TradeVote.REFUSED) | {row.id: TradeVote.EARMARKED for row in trades.values()}
    if len(votes) != len(trades) + len(refusals) or votes != {k[1:33]: row.vote for k, row in books.rows(VoteRow)}:
        yield "the votes are not those of the earmarks and refusals"
    listed = {
        Awaiting: {awaiting_key(ledger, row) for row in opened for ledger in row.awaited},
        OpenTradeOf: {OpenTradeOf.key(account, row.id) for row in opened for account in row.accounts},
        ForeignSet: {set_key(key[1:33], each) for key, link in books.rows(LedgerLink) for each in link.set_epochs},
    }
    for kind, keys in listed.items():
        if keys != {key for key, _ in books.rows(kind)}:
            yield f"the rows {kind.__name__} are not those of the open trades and links"
    usage = Counter(usage_key(NOBODY, row.party) for row in refusals.values() if row.party)
    for row in opened:
        for ledger in row.others:
            usage.update((usage_key(ledger), usage_key(ledger, row.party)))
            for units in row.units:
                usage[usage_key(ledger, units.asset)] += units.amount
        for ledger in row.awaited:
            if (books.row(Checkpoint, Checkpoint.key(ledger)) or Checkpoint(0)).time_ms > row.deadline_ms:
                yield f"a checkpoint has passed trade {row.id.hex()}, which awaits a vote"
        if (row.status is TradeStatus.EARMARKED) != bool(row.awaited):
            yield f"trade {row.id.hex()} is undecided, and awaits no vote"
    if usage != {key: row.amount for key, row in books.rows(Usage)}:
        yield "the counters of caps and quotas are not those of the open trades and refusals"
    for trade, refusal in refusals.items():
        if not is_scheduled(books, forgetting_ms(refusal), DueKind.FORGET_REFUSAL, trade):
            yield f"the refusal of {trade.hex()} lacks its scheduled task"
    if trades and not converting_assets(books):
        expected = {
            units.asset + row.legs[units.leg].deliverer + leg_reference(row.id, units.leg): units.amount
            for row in opened
            for units in row.units
        }
        if expected != {key: row.amount for key, row in books.rows(Encumbrance) if trade_key(key[48:]) in trades}:
            yield "the units that are set aside are not those of the open trades"
