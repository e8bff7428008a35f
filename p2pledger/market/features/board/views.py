"""The public board, a party's negotiations, and their entries in tasks."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from heapq import merge
from itertools import groupby, islice
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.postings import Listed, Negotiation, PostingOf, PostingRow, listed_posting
from p2pledger.market.conditions.trades import is_old_price
from p2pledger.market.reading.access import NoView, Reading, optional
from p2pledger.primitives.codec import Fields
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.trading import Side
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.responses.board import PostingLine, Postings
from p2pledger.primitives.responses.views import TaskLine
from p2pledger.primitives.text.amounts import decimal_text
from p2pledger.primitives.text.prices import PRICE_SCALE, price_text

PAGE: Final = 250
"""The number of postings on one page. A posting with the maximum of addressees takes 1.3 kB."""
CURSOR_BYTES: Final = 48
"""The length of a cursor: a security and a posting's identifier."""
_MAX_TASKS: Final = 200
"""The limit on a party's tasks from the board, since anybody can send it requests.

The last task names the command that lists the rest.
"""


def board(read: Reading, fields: Fields) -> Postings:
    """A page of the indications and requests that everybody may answer, by security; or of those of one security."""
    security, after = optional(fields, "security", 16), optional(fields, "after", CURSOR_BYTES)
    if security and read.books.asset(security) is None:
        raise NoView("unknown_asset", f"there is no asset {asset_text(security)}")
    rows = read.books.rows(Listed, Listed.prefix(security), Listed.key(after) if after else None)
    return _page(read, (key[1 : 1 + CURSOR_BYTES] for key, _ in rows))


def negotiations(read: Reading, fields: Fields) -> Postings:
    """A page of the open postings by a party or to it."""
    party, after = fields.binary("party", 32), optional(fields, "after")
    return _page(read, _current_postings(read, set(read.accounts_for("the negotiations of", party)), after))


def _is_outdated(read: Reading, row: PostingRow) -> bool:
    """Return whether a posting is a quote to buy from before an ex-date, which nobody can accept."""
    return row.is_firm and row.side is Side.BUY and is_old_price(read.books, read.block, row.security, row.posted_ms)


def _current_postings(read: Reading, accounts: set[bytes], after: bytes = b"") -> Iterator[bytes]:
    """Yield these accounts' postings. An outdated quote concerns only its maker, whose money it still reserves."""
    for identifier in _postings_of(read.books, accounts, after):
        row = listed_posting(read.books, identifier)
        if row.by in accounts or not _is_outdated(read, row):
            yield identifier


def _postings_of(books: Books, accounts: Iterable[bytes], after: bytes = b"") -> Iterator[bytes]:
    """Yield the identifiers of the postings by these accounts or to them, in order."""

    def of(account: bytes) -> Iterator[bytes]:
        rows = books.rows(PostingOf, PostingOf.prefix(account), PostingOf.key(account, after) if after else None)
        return (key[33:65] for key, _ in rows)

    return (identifier for identifier, _ in groupby(merge(*map(of, accounts))))


def _page(read: Reading, cursors: Iterable[bytes]) -> Postings:
    """Return the first page of the postings that ``cursors`` name. Each cursor ends with a posting's identifier."""
    page = list(islice(cursors, PAGE + 1))
    lines = (line_of(read, each[-32:], listed_posting(read.books, each[-32:])) for each in page[:PAGE])
    return Postings(tuple(lines), page[PAGE - 1] if len(page) > PAGE else b"")


def line_of(read: Reading, identifier: bytes, row: PostingRow) -> PostingLine:
    """Describe a posting. A dealer learns neither the fills nor the refusals of other dealers."""
    knows_all, decimals = row.is_firm or bool(read.scope.may_read(row.by)), read.decimals(row.security)
    return PostingLine(
        identifier,
        row.what.name.lower(),
        row.by,
        tuple(each for each in row.addressees if knows_all or read.scope.may_read(each)),
        row.side.name.lower(),
        row.security,
        decimal_text(row.quantity - row.filled * knows_all, decimals),
        decimal_text(row.lot, decimals) if row.lot else "",
        price_text(row.price, PRICE_SCALE // 10 ** read.decimals(row.money)) if row.price else "",
        row.money,
        row.origin,
        row.posted_ms,
        row.expires_ms,
    )


def tasks(read: Reading, accounts: set[bytes]) -> Iterator[TaskLine]:
    """Yield the requests and quotes that await an answer of these accounts, and notices of their own quotes."""
    for number, task in enumerate(islice(_tasks(read, accounts), _MAX_TASKS + 1)):
        more = "; `p2pledger market board negotiations` lists the others" * (number == _MAX_TASKS)
        yield replace(task, sentence=task.sentence + more)


def _tasks(read: Reading, accounts: set[bytes]) -> Iterator[TaskLine]:
    for identifier in _current_postings(read, accounts):
        row = listed_posting(read.books, identifier)
        if row.expires_ms < read.block.time_ms:
            continue
        line = line_of(read, identifier, row)
        terms = f"{line.side} {line.quantity} {read.labels.asset(row.security)}"
        terms += f" at {line.price} {asset_text(row.money)}" if row.is_firm else f" for {asset_text(row.money)}"
        if _is_outdated(read, row):
            sentence = f"your quote to {terms} is from before the ex-date: withdraw it to free its money"
            yield TaskLine("withdraw_posting", identifier, row.by, row.expires_ms, sentence)
            continue
        if row.is_firm and row.by in accounts:
            sentence = f"your quote to {read.called(row.addressees[0])} to {terms} is firm until it expires"
            yield TaskLine("wait", identifier, row.by, row.expires_ms, sentence)
        for account in sorted(accounts.intersection(row.addressees)):
            if row.is_firm:
                sentence = f"{read.called(row.by)} offers to {terms}: accept, counter or decline before it expires"
                yield TaskLine("accept_quote", identifier, account, row.expires_ms, sentence)
            elif read.books.row(Negotiation, Negotiation.key(identifier, account)) is None:
                sentence = f"{read.called(row.by)} wants to {terms}: answer with a quote, or decline"
                yield TaskLine("send_quote", identifier, account, row.expires_ms, sentence)
