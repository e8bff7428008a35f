"""The changes that admit, renew and close a link to another ledger, and that stand in for its votes."""

from __future__ import annotations

from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.cross_ledger import (
    CrossTradeRow,
    ForeignHeaders,
    ForeignSet,
    LedgerLink,
    LinkStatus,
    TradeStatus,
    record_vote,
    require_link,
    set_key,
    trade_key,
    trade_of,
)
from p2pledger.market.holdings.due import DueKind, schedule
from p2pledger.market.rule import BlockContext, Refused, require_asset
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.changes import ForceVotes, LinkLedger, UnlinkLedger
from p2pledger.primitives.market.lookalikes import is_valid_name
from p2pledger.primitives.reasons import Reason

MAX_LINKS: Final = 64
"""The limit on links to other ledgers, including closed ones."""


def _require(holds: bool, otherwise: str) -> None:
    if not holds:
        raise Refused(Reason.BAD_PROPOSAL, otherwise)


def link_ledger(books: Books, block: BlockContext, change: LinkLedger) -> None:
    ledger, key = change.ledger, LedgerLink.key(change.ledger)
    old = books.row(LedgerLink, key)
    _require(old is not None or block.spec.engine == "simplex", "only simplex gives the certificates that a link needs")
    _require(ledger[:8] != block.spec.network_id, "a ledger cannot be linked to itself")
    _require(is_valid_name(change.name), "name (printable characters)")
    others = [(each[1:33], row) for each, row in books.rows(LedgerLink) if each != key]
    _require(len(others) < MAX_LINKS, f"at most {MAX_LINKS} links")
    _require(all(row.name != change.name for _, row in others), "another link has this name")
    _require(all(each[:8] != ledger[:8] for each, _ in others), "another link has this network identifier")
    for cap in change.caps:
        require_asset(books, cap.asset)
    if change.validators:
        client = _replace_validators(books, change, old)
    else:
        if old is None or old.status is not LinkStatus.OPEN:
            raise Refused(Reason.BAD_PROPOSAL, "a new, frozen or closed link needs validators")
        is_same = (change.epoch_blocks, change.restarts) == (old.epoch_blocks, old.restarts)
        _require(is_same and not change.epoch and not change.next_epoch_too, "epochs and restarts need validators")
        client = old.set_epochs, old.min_epoch, old.epoch, old.height
    terms = change.name, change.epoch_blocks, change.restarts, change.trust_period_s * 1_000
    stated = *terms, change.max_open, change.max_per_party, change.caps, LinkStatus.OPEN, block.time_ms
    checkpoint_ms = 0 if old is None else old.checkpoint_ms  # Votes have retired by it, so it never goes back.
    is_reseated = bool(change.validators) and block.has(Gate.GUARDED_AMENDMENTS)
    reseatings = 0 if old is None else old.reseatings + is_reseated
    books.put(LedgerLink, key, LedgerLink(*stated, *client, checkpoint_ms, reseatings))


def _replace_validators(
    books: Books, change: LinkLedger, old: LedgerLink | None
) -> tuple[tuple[int, ...], int, int, int]:
    """Replace a link's stored validators by those of ``change``, and delete its stored headers.

    Return the link's new ``set_epochs``, ``min_epoch``, ``epoch`` and ``height``.
    """
    members = tuple(sorted(change.validators))
    _require(len({seat.key for seat in members}) == len(members), "a validator's key is repeated")
    for epoch in () if old is None else old.set_epochs:
        books.put(ForeignSet, set_key(change.ledger, epoch), None)
    books.put(ForeignSet, set_key(change.ledger, change.epoch), ForeignSet(members))
    books.put(ForeignHeaders, ForeignHeaders.key(change.ledger), None)
    return (change.epoch,), change.epoch, change.epoch + (change.next_epoch_too or not change.epoch), 0


def unlink_ledger(books: Books, change: UnlinkLedger) -> None:
    link = require_link(books, change.ledger)
    _require(link.status is not LinkStatus.CLOSED, "the link is closed already")
    books.put(LedgerLink, LedgerLink.key(change.ledger), replace(link, status=LinkStatus.CLOSED))


def force_votes(books: Books, block: BlockContext, change: ForceVotes) -> None:
    """Record a vote on behalf of a closed link's ledger. Scheduled tasks move the units, to keep this cheap."""
    _require(require_link(books, change.ledger).status is LinkStatus.CLOSED, "the link must be closed first")
    _require(bool(change.vote), "the vote is earmarked or refused")
    for trade in change.trades:
        row = trade_of(books, trade)
        if row is None or change.ledger not in row.awaited:
            raise Refused(Reason.UNKNOWN_TRADE, f"trade {trade.hex()[:16]} awaits no vote of this ledger")
        position = [part.ledger for part in row.parts].index(change.ledger)
        row = replace(record_vote(books, row, position, change.vote), is_forced=True)
        books.put(CrossTradeRow, trade_key(trade), row)
        if row.status is not TradeStatus.EARMARKED:
            schedule(books, block.time_ms, DueKind.FINISH_CROSS_TRADE, trade)
