"""Links, and the state of trades across ledgers.

In a closed network anybody may relay, so identifiers, deadlines and votes are public. They name no account or amount.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from heapq import merge
from itertools import groupby, islice
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.cross_ledger import (
    Awaiting,
    Checkpoint,
    CrossTradeRow,
    LedgerLink,
    OpenTradeOf,
    Refusal,
    TradeStatus,
    VoteRow,
    require_link,
    trade_of,
    usage_key,
    usage_of,
)
from p2pledger.market.features.cross_ledger.light_client import ForeignChain, stored_headers
from p2pledger.market.reading.access import PAGE, NoView, Reading, optional
from p2pledger.primitives.codec import Fields
from p2pledger.primitives.responses.cross_ledger import (
    AssetCapLine,
    AwaitedVote,
    AwaitedVotes,
    CrossLegLine,
    CrossTrade,
    CrossTrades,
    LedgerLinkLine,
    LedgerLinks,
    TradeLedgerLine,
    TradeVotes,
)

CURSOR_BYTES: Final = 40
"""The length of a cursor: a deadline and a trade's identifier."""
TRADES_PAGE: Final = 100
"""The number of trades on one page. A trade with the maximum of legs and ledgers takes 3 kB."""


def ledger_links(read: Reading, fields: Fields) -> LedgerLinks:
    """The links to other ledgers."""
    lines = tuple([_link_line(read, key[1:33], link) for key, link in read.books.rows(LedgerLink)])
    return LedgerLinks(read.block.spec.genesis_hash, read.block.time_ms, lines)


def _link_line(read: Reading, ledger: bytes, link: LedgerLink) -> LedgerLinkLine:
    books = read.books

    def earmarked(asset: bytes) -> int | None:
        return usage_of(books, usage_key(ledger, asset)) if read.scope.may_read_asset(asset) else None

    return LedgerLinkLine(
        link.name,
        ledger,
        link.state_at(read.block.time_ms),
        link.epoch,
        link.height,
        stored_headers(books, ledger).get(link.height, b""),
        link.trusted_ms + link.trust_period_ms,
        link.trust_period_ms // 1_000,
        usage_of(books, usage_key(ledger)),
        link.max_open,
        link.max_per_party,
        (books.row(Checkpoint, Checkpoint.key(ledger)) or Checkpoint(0)).time_ms,
        link.checkpoint_ms,
        ForeignChain(books, ledger, link, link.epoch)[link.epoch].members,
        tuple([AssetCapLine(x.asset, read.decimals(x.asset), x.amount, earmarked(x.asset)) for x in link.caps]),
    )


def awaited_votes(read: Reading, fields: Fields) -> AwaitedVotes:
    """A page of the trades that await a linked ledger's vote, by deadline: a relayer's work list."""
    ledger, after = fields.binary("ledger", 32), optional(fields, "after", CURSOR_BYTES)
    if read.books.row(LedgerLink, LedgerLink.key(ledger)) is None:
        raise NoView("unknown_ledger", f"there is no link to ledger {ledger.hex()}")
    rows = read.books.rows(Awaiting, Awaiting.prefix(ledger), Awaiting.key(ledger, after) if after else None)
    cursors = [key[33 : 33 + CURSOR_BYTES] for key, _ in islice(rows, PAGE + 1)]
    trades = listed(read.books, (each[8:] for each in cursors[:PAGE]))
    lines = tuple([AwaitedVote(row.id, row.deadline_ms, row.parts) for row in trades])
    return AwaitedVotes(read.block.time_ms, lines, cursors[PAGE - 1] if len(cursors) > PAGE else b"")


def trade_votes(read: Reading, fields: Fields) -> TradeVotes:
    """This ledger's votes on trades across ledgers."""
    rows = (read.books.row(VoteRow, VoteRow.key(trade)) for trade in fields.binaries("trades", 32, most=PAGE))
    return TradeVotes(read.block.time_ms, tuple([0 if row is None else int(row.vote) for row in rows]))


def cross_trade(read: Reading, fields: Fields) -> CrossTrade:
    """The status on this ledger of a trade across ledgers, and what it waits for."""
    trade = fields.binary("trade", 32)
    if (row := trade_of(read.books, trade)) is not None:
        if not _may_read(read, row):
            raise read.scope.refusal("this trade (only the ledger's vote on it is public)")
        return _described(read, row)
    if (refusal := read.books.row(Refusal, Refusal.key(trade))) is not None:
        return CrossTrade(trade, "refused", False, refusal.deadline_ms, 0, refusal.time_ms, "", (), ())
    raise NoView("unknown_record", f"the state of this ledger has no earmark or refusal of trade {trade.hex()}")


def cross_trades(read: Reading, fields: Fields) -> CrossTrades:
    """A page of the open trades across ledgers: those of a party, or all that the reader may know."""
    party, after = optional(fields, "party"), optional(fields, "after")
    if party:
        rows = open_trades(read.books, read.accounts_for("the trades of", party), after)
    else:
        rows = (row for row in all_open_trades(read.books, after) if _may_read(read, row))
    page = list(islice(rows, TRADES_PAGE + 1))
    lines = tuple([_described(read, row) for row in page[:TRADES_PAGE]])
    return CrossTrades(lines, lines[-1].trade if len(page) > TRADES_PAGE else b"")


def open_trades(books: Books, accounts: Iterable[bytes], after: bytes = b"") -> Iterator[CrossTradeRow]:
    """Yield the open trades of these accounts, by identifier."""

    def of(account: bytes) -> Iterator[bytes]:
        rows = books.rows(OpenTradeOf, OpenTradeOf.prefix(account), OpenTradeOf.key(account, after) if after else None)
        return (key[33:65] for key, _ in rows)

    return listed(books, (trade for trade, _ in groupby(merge(*map(of, accounts)))))


def all_open_trades(books: Books, after: bytes = b"") -> Iterator[CrossTradeRow]:
    """Yield all open trades by identifier. The links' caps bound their number."""
    return listed(books, sorted({key[33:65] for key, _ in books.rows(OpenTradeOf) if key[33:65] > after}))


def listed(books: Books, trades: Iterable[bytes]) -> Iterator[CrossTradeRow]:
    for trade in trades:
        row = trade_of(books, trade)
        assert row is not None, "the state is broken: a listed trade is gone"
        yield row


def _may_read(read: Reading, row: CrossTradeRow) -> bool:
    return any(read.scope.may_read_any((leg.deliverer, leg.receiver), leg.asset) for leg in row.legs)


def _described(read: Reading, row: CrossTradeRow) -> CrossTrade:
    ledgers = tuple(
        TradeLedgerLine(
            part.ledger,
            "" if at == row.own_part else require_link(read.books, part.ledger).name,
            part.digest,
            vote.name.lower() if vote else "",
        )
        for at, (part, vote) in enumerate(zip(row.parts, row.votes, strict=True))
    )
    legs = []
    for at, asset, amount in ((each.leg, each.asset, each.amount) for each in row.units):
        sides = row.legs[at].deliverer, row.legs[at].receiver
        if read.scope.may_read_any(sides, asset):
            legs.append(CrossLegLine(at, *sides, asset, read.decimals(asset), amount))
    times = row.deadline_ms, row.earmarked_ms, row.finished_ms
    status = row.status.name.lower()
    return CrossTrade(row.id, status, row.is_forced, *times, waits_for(read, row), ledgers, tuple(legs))


def waits_for(read: Reading, row: CrossTradeRow) -> str:
    """Describe what an open trade waits for."""
    if row.status is not TradeStatus.EARMARKED:
        return "the next block, or the end of a reorganisation" if row.is_open else ""
    return "; ".join(_awaited(read, row, require_link(read.books, ledger)) for ledger in row.awaited)


def _awaited(read: Reading, row: CrossTradeRow, link: LedgerLink) -> str:
    state = link.state_at(read.block.time_ms)
    if state == "closed":
        return f"governance to force the vote of {link.name}, whose link is closed"
    if state != "live":
        return f"governance to renew or close the {state} link to {link.name}"
    if read.block.time_ms > row.deadline_ms:
        return f"proof of the vote of {link.name}, where anybody may now refuse it"
    return f"proof of the vote of {link.name}"
