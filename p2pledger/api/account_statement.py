"""Statements of account: what was there at the end of a day, what came and went, and what was there at the end of
another one.

    async with account_statement(client, account, "2026-03-01", "2026-03-31") as statement:
        for balance in statement.balances: ...
        for line in statement.lines(): ...

Balances are read from the state at both ends, lines from what happened in between, which the index keeps apart from it.
So it says something that they add up: ``faults`` names where they do not.

Each line belongs to one bucket: what is set aside for a trade leaves the free units by one line, and comes to those
that settle by another. However many lines there are, they lie in a temporary file, and few of them in memory.
"""

from __future__ import annotations

import sqlite3
from collections import defaultdict
from collections.abc import AsyncIterator, Iterator, Mapping, Sequence
from contextlib import asynccontextmanager, closing
from decimal import Decimal
from typing import Final

from p2pledger.api.client import Client, RequestFailed
from p2pledger.api.events import Changed, Events, Moved
from p2pledger.api.index import earlier, index_of
from p2pledger.api.ledger import Ledger, all_decimals
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.names import asset_id, asset_text
from p2pledger.primitives.responses.history import Moment
from p2pledger.primitives.responses.obligations import ObligationLine
from p2pledger.primitives.responses.views import PositionLine
from p2pledger.primitives.text.dates import day_text
from p2pledger.primitives.text.typed_times import read_day

__all__ = ["AccountStatement", "Balance", "Line", "Span", "account_statement"]

_CAUSES: Final = {
    "owner": "payment",
    "settlement": "settlement",
    "return": "release",
    "order": "order of authority",
    "creation": "issue",
    "destruction": "redemption",
    "redemption": "redemption at maturity",
    "arrival": "arrival from another register",
    "departure": "departure to another register",
}
"""What people call a movement that its owner did not order in this moment."""
_KEEPERS: Final = {
    "settling": "instruction",
    "escrowed": "escrow",
    "pending": "payment",
    "paid_in": "corporate action",
    "pledged": "pledge",
    "committed": "venue position",
}
"""The usual holder of the units in each bucket, for objects that the positions of the account do not show."""
_TABLES: Final = """
CREATE TABLE lines (
    number INTEGER PRIMARY KEY, account BLOB, asset TEXT, bucket TEXT, height INTEGER, time_ms INTEGER, what TEXT,
    dealing TEXT, otherwise TEXT, counterparty TEXT, amount TEXT, id BLOB);
CREATE TABLE names (dealing TEXT PRIMARY KEY, name TEXT) WITHOUT ROWID;
"""
_ADD_LINE: Final = "INSERT INTO lines VALUES (NULL, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)"
_ADD_NAME: Final = """
INSERT INTO names VALUES (?, ?)
ON CONFLICT DO UPDATE SET name = CASE name WHEN excluded.name THEN name ELSE '' END
"""
"""A transaction that changes several dealings is called after none."""
_UNNAMED: Final = """
SELECT account, dealing, min(height - (amount LIKE '-%')) FROM lines LEFT JOIN names USING (dealing)
WHERE name IS NULL AND bucket IN ('escrowed', 'paid_in', 'pledged') AND otherwise LIKE '% ' || substr(dealing, 1, 8)
GROUP BY account, dealing
"""
"""Unnamed encumbrances in the buckets that several features share, each with a height at which it held units."""
_LINES: Final = """
SELECT account, asset, bucket, height, time_ms, what, coalesce(name, otherwise), counterparty, amount, id
FROM lines LEFT JOIN names USING (dealing) ORDER BY account, asset, number
"""
_Place = tuple[bytes, str, str]
"""An account, an asset and a bucket."""


@dataclass(frozen=True, slots=True)
class Span:
    """From the end of one block to that of another, for the assets of some registers."""

    opening: Moment
    closing: Moment
    registers: tuple[bytes, ...]


@dataclass(frozen=True, slots=True)
class Balance:
    """One bucket of one holding. Amounts are in units of the asset."""

    account: bytes
    asset: str
    bucket: str
    opening: Decimal
    moved: Decimal
    closing: Decimal

    @property
    def adds_up(self) -> bool:
        return self.opening + self.moved == self.closing


@dataclass(frozen=True, slots=True)
class Line:
    """What came to a bucket, or left it (a negative ``amount``). ``balance``: what was in it then.

    ``reference``: for what it was, in words: ``instruction T-1``. ``counterparty``: whose units they were, or became;
    empty where they stayed with the account. ``transaction``: its identifier; empty where something fell due.
    """

    account: bytes
    asset: str
    bucket: str
    height: int
    time_ms: int
    what: str
    reference: str
    counterparty: str
    amount: Decimal
    balance: Decimal
    transaction: bytes


class AccountStatement:
    """``spans``: between which blocks it is, mostly one for all registers. ``account_statement`` opens it.

    ``obligations``: the debts of and to the ``accounts`` that were open at the close. A reader that may see only the
    holdings of one asset gets none.
    """

    def __init__(
        self,
        file: sqlite3.Connection,
        spans: Sequence[Span],
        balances: Sequence[Balance],
        obligations: Sequence[ObligationLine] = (),
        accounts: Sequence[bytes] = (),
    ) -> None:
        self.accounts = frozenset(accounts)
        self.spans, self.balances, self.obligations = tuple(spans), tuple(balances), tuple(obligations)
        self._file = file

    @property
    def faults(self) -> tuple[Balance, ...]:
        """Where the lines do not lead from one balance to the other. There should be none."""
        return tuple([balance for balance in self.balances if not balance.adds_up])

    def lines(self) -> Iterator[Line]:
        """All lines, by account and asset, in the order in which things happened."""
        balances = {(each.account, each.asset, each.bucket): each.opening for each in self.balances}
        for row in self._file.execute(_LINES):
            account, asset, bucket, height, time_ms, what, reference, counterparty, amount, id_ = row
            place, change = (account, asset, bucket), Decimal(amount)
            balances[place] += change
            yield Line(*place, height, time_ms, what, reference, counterparty, change, balances[place], id_)


@asynccontextmanager
async def account_statement(
    client: Client, subject: bytes, first: str, last: str = "", *, asset: str = ""
) -> AsyncIterator[AccountStatement]:
    """Of an account, or of all accounts of a party: from the beginning of day ``first`` to the end of day ``last``, or
    to now. A day ends by the calendar of the asset's register.

    InvalidInput ``bad_time``; RequestFailed ``no_index`` where no node keeps the past, ``not_entitled``.
    """
    begins, ends = _day(first), _day(last) if last else None
    if ends is not None and ends < begins:
        what = f"{day_text(ends)} is before {day_text(begins)}"
        raise InvalidInput(what, hint="Name the first day first", code="bad_time")
    ledger = Ledger(client, ())
    names = await ledger.names()
    wanted = [asset_id(asset)] if asset else list(names.decimals)
    spans = await _spans(client, sorted({each[12:] for each in wanted}), begins, ends)
    accounts: tuple[bytes, ...] = (subject,)
    only = ""
    try:
        accounts = (await client.contracts(subject)).statement.accounts
    except RequestFailed as refusal:
        if refusal.code != "not_entitled":
            raise
        only = asset  # Issuers and depositories may see what he has of their assets, and nothing else.
    openings = [(span.opening.height, span.registers) for span in spans]
    closings = [(span.closing.height, span.registers) for span in spans]
    if only:  # Such a reader learns the accounts of a party from its holdings.
        seen = await _held(client, accounts, asset, [*openings, *closings])
        accounts = tuple(dict.fromkeys([subject, *(place[0] for place in seen)]))
    with closing(sqlite3.connect("")) as file:
        file.executescript(_TABLES)
        called = {held.hex(): name for name, held in names.accounts.items()}
        moved: defaultdict[_Place, Decimal] = defaultdict(Decimal)
        lowest = min((height for height, _ in openings), default=0)
        highest = max((height for height, _ in closings), default=0)
        for account in accounts:
            with closing(ledger.events(account.hex(), asset=only, after=lowest, until=highest)) as events:
                await _gather(events, account, asset, spans, called, file, moved)
        await _name_encumbrances(client, file)
        before, after = await _held(client, accounts, asset, openings), await _held(client, accounts, asset, closings)
        balances, decimals = [], await all_decimals(client)  # An asset may be younger than ``names``.
        for place in sorted({*before, *moved, *after}):
            nothing = Decimal(0).scaleb(-decimals[asset_id(place[1])])
            balances.append(Balance(*place, *(each.get(place, nothing) for each in (before, moved, after))))
        yield AccountStatement(file, spans, balances, await _owed(client, accounts, asset, closings), accounts)


def _day(text: str) -> int:
    try:
        return read_day(text)
    except ValueError as error:
        hint = "Write a day such as 2026-03-02"
        raise InvalidInput(f"{text!r} is no day", why=str(error), hint=hint, code="bad_time") from None


async def _spans(client: Client, registers: Sequence[bytes], first: int, last: int | None) -> list[Span]:
    """One for all registers whose days end with the same blocks."""
    index = await index_of(client)
    found: defaultdict[tuple[Moment, Moment], list[bytes]] = defaultdict(list)
    try:
        newest = await index.moment((await client.status()).final_height)
        for register in registers:
            opening = await index.moment(day_text(first - 1) if first else 0, register=register)
            end = newest if last is None else await index.moment(day_text(last), register=register)
            # A day that has not begun opens with the newest block, which may have come since.
            found[opening if opening.height <= end.height else end, end].append(register)
    finally:
        index.hang_up()
    return [Span(*moments, tuple(those)) for moments, those in found.items()]


async def _gather(
    events: Events,
    account: bytes,
    asset: str,
    spans: Sequence[Span],
    called: Mapping[str, str],
    file: sqlite3.Connection,
    moved: defaultdict[_Place, Decimal],
) -> None:
    """Writes the lines of an account into the file, and adds them up."""
    span_of = {register: span for span in spans for register in span.registers}
    async for event in events:
        transaction = event.transaction or b""
        if isinstance(event, Changed):
            name = f"{event.what} {event.reference or event.identifier.hex()[:8]}"
            file.execute(_ADD_NAME, (event.identifier.hex(), name))
            if transaction:
                file.execute(_ADD_NAME, (transaction.hex(), name))
        elif isinstance(event, Moved) and asset in ("", event.asset):
            span = span_of.get(asset_id(event.asset)[12:])
            if span is None or not span.opening.height < event.height <= span.closing.height:
                continue
            parts = []
            if event.change <= 0:
                parts.append((event.source_bucket, -event.amount, event.target))
            if event.change >= 0:
                parts.append((event.target_bucket, event.amount, event.source))
            is_plain = event.operation == "transfer"
            dealing = event.reference or ("" if is_plain else transaction.hex())
            for bucket, amount, other in parts:
                place, when = (account, event.asset, bucket), (event.height, event.time_ms)
                words = _what(event), dealing, _kept_for(event, called), other if event.change else ""
                file.execute(_ADD_LINE, (*place, *when, *words, str(amount), transaction))
                moved[place] += amount


async def _name_encumbrances(client: Client, file: sqlite3.Connection) -> None:
    """Name the remaining encumbrances after their kind of object, from the positions at the time."""
    for account, reference, height in file.execute(_UNNAMED).fetchall():
        async with earlier(client, height) as past:
            try:
                lines = (await past.positions(account)).statement.lines
            except RequestFailed as refusal:
                if refusal.code not in ("unknown_account", "not_entitled"):
                    raise
                continue
        for kind in {part.what for line in lines for part in line.buckets if part.reference.hex() == reference} - {""}:
            file.execute(_ADD_NAME, (reference, f"{kind} {reference[:8]}"))


def _what(event: Moved) -> str:
    """What people call a movement."""
    cause = "settlement" if event.operation == "settle" else event.cause
    is_ordered = cause == "owner" and event.operation
    return event.operation.replace("_", " ") if is_ordered else _CAUSES.get(cause, cause)


def _kept_for(event: Moved, called: Mapping[str, str]) -> str:
    """For what units are or were set aside, where nothing says it better."""
    if not event.reference:
        return ""
    buckets = {event.source_bucket, event.target_bucket}
    if "locked" in buckets:
        return f"controller {called.get(event.reference, event.reference[:16])}"
    if event.operation == "take_offer":
        return f"offer {event.reference[:8]}"
    reference = bytes.fromhex(event.reference)
    if reference[16:].startswith(b"netting "):  # It is a market's name, and "netting cycle" or "netting cover".
        return " of ".join(part.rstrip(b"\0").decode(errors="replace") for part in (reference[16:], reference[:16]))
    return f"{next((word for bucket, word in _KEEPERS.items() if bucket in buckets), '')} {event.reference[:8]}".strip()


async def _held(
    client: Client, accounts: Sequence[bytes], asset: str, ends: Sequence[tuple[int, Sequence[bytes]]]
) -> defaultdict[_Place, Decimal]:
    """What the state says: of the assets of some registers at one height, of others at another."""
    held: defaultdict[_Place, Decimal] = defaultdict(Decimal)
    for height, those in ends:
        lines: list[PositionLine] = []
        async with earlier(client, height) as past:
            # A party answers for the accounts that it had then. One that was registered later answers for itself.
            answered: set[bytes] = set()
            for account in accounts:
                if account in answered:
                    continue
                try:
                    told = (await past.positions(account)).statement.lines
                except RequestFailed as refusal:
                    # It was not there yet, or held nothing that he may read. Its events refuse a stranger.
                    if refusal.code not in ("unknown_account", "not_entitled"):
                        raise
                    continue
                lines += [line for line in told if line.account not in answered]
                answered.update(line.account for line in told)
        for line in lines:
            if line.asset[12:] in those and asset in ("", asset_text(line.asset)):
                for part in line.buckets:
                    amount = Decimal(part.amount).scaleb(-line.decimals)
                    held[line.account, asset_text(line.asset), part.bucket] += amount
    return held


async def _owed(
    client: Client, accounts: Sequence[bytes], asset: str, ends: Sequence[tuple[int, Sequence[bytes]]]
) -> list[ObligationLine]:
    """Return the obligations of these accounts that were open at the close of each asset's register."""
    found: dict[bytes, ObligationLine] = {}
    for height, registers in ends:
        async with earlier(client, height) as past:
            answered: set[bytes] = set()
            for account in accounts:
                after = b""
                while after or account not in answered:
                    try:
                        page = (await past.obligations(account, after=after)).statement
                    except RequestFailed as refusal:
                        if refusal.code == "unknown_view":  # Nodes of earlier releases know no obligations.
                            return []
                        if refusal.code not in ("unknown_account", "not_entitled"):
                            raise
                        break
                    answered.update((account, *page.accounts))
                    found |= {line.obligation: line for line in page.lines if line.asset[12:] in registers}
                    after = page.next
    return [line for line in found.values() if asset in ("", asset_text(line.asset))]
