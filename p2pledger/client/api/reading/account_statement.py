"""Statements of account: opening balances, movements and closing balances.

    async with account_statement(client, account, "2026-03-01", "2026-03-31") as statement:
        for balance in statement.balances: ...
        for line in statement.lines(): ...

Balances come from the state at both ends, and lines from the index's separate record of movements. So reconciling them
is a real check; ``unreconciled_balances`` lists the differences.

Each line belongs to one bucket: a reservation is a debit of the free units and a credit of the settling ones. Lines are
kept in a temporary file, so memory does not grow with their number.
"""

from __future__ import annotations

import sqlite3
from collections import defaultdict
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Mapping, Sequence
from contextlib import asynccontextmanager, closing
from dataclasses import replace
from decimal import Decimal
from functools import partial
from operator import attrgetter
from typing import Final

from p2pledger.client.api.client import Client
from p2pledger.client.api.features.events import Moved, accounts_and_assets_of, events_of, parse_cursor
from p2pledger.client.api.preparing.names import all_decimals
from p2pledger.client.api.preparing.party_cache import PartyCache
from p2pledger.client.api.preparing.prefixes import is_full_id
from p2pledger.client.api.reading.index import Earlier, open_historical
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.engine.rpc.failover import read_with_retry
from p2pledger.primitives.codec import Value
from p2pledger.primitives.decimals import EXACT, exactly
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.names import asset_id, asset_text, suggest_name
from p2pledger.primitives.responses.frozen import FrozenLine, FrozenUnits
from p2pledger.primitives.responses.history import BlockEntries, DealingKind, Moment
from p2pledger.primitives.responses.obligations import ObligationLine
from p2pledger.primitives.responses.shares import ShareHistory, ShareVersion
from p2pledger.primitives.responses.views import PositionLine
from p2pledger.primitives.text.amounts import amount_of
from p2pledger.primitives.text.dates import day_text
from p2pledger.primitives.text.typed_times import read_day

SHARE_BUCKET: Final = "share"
"""The bucket under which a customer's statement lists its share of an omnibus account."""
_CAUSE_LABELS: Final = {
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
"""Maps a movement's cause to its ``Line.what``, unless an operation of the owner caused the movement.

Applications rely on these values, so they must not change.
"""
_RECORD_KINDS_BY_BUCKET: Final = {
    "settling": "instruction",
    "escrowed": "escrow",
    "pending": "payment",
    "paid_in": "corporate action",
    "pledged": "pledge",
    "committed": "venue position",
}
"""Maps each bucket to the kind of record that usually encumbers it. It is the fallback for naming a record."""
_TRADING_OPERATIONS: Final = ("enter_trading_order", "cancel_trading_order")
_RECORD_KIND_NAMES: Final = {int(kind): kind.name.lower() for kind in DealingKind}
_WAIT_MS: Final = 1
"""How long the index may wait for new events. It is minimal, since the index has all blocks of a statement."""
_CREATE_TABLES_SQL: Final = """
CREATE TABLE lines (
    number INTEGER PRIMARY KEY, account BLOB, asset TEXT, bucket TEXT, height INTEGER, time_ms INTEGER, what TEXT,
    dealing TEXT, otherwise TEXT, counterparty TEXT, amount TEXT, id BLOB,
    business_cause TEXT, own_reference TEXT, cause_detail TEXT, cause_id TEXT, business_counterparty TEXT);
CREATE TABLE names (dealing TEXT PRIMARY KEY, name TEXT) WITHOUT ROWID;
"""
_INSERT_LINE_SQL: Final = "INSERT INTO lines VALUES (NULL, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)"
_INSERT_NAME_SQL: Final = """
INSERT INTO names VALUES (?, ?)
ON CONFLICT (dealing) DO UPDATE SET name = CASE name WHEN excluded.name THEN name ELSE '' END
"""
"""The SQL that stores a record's name for a transaction or reference. Conflicting names leave the name empty."""
_SELECT_UNNAMED_SQL: Final = """
SELECT account, dealing, min(height - (amount LIKE '-%')) FROM lines LEFT JOIN names USING (dealing)
WHERE name IS NULL AND bucket IN ('escrowed', 'paid_in', 'pledged') AND otherwise LIKE '% ' || substr(dealing, 1, 8)
GROUP BY account, dealing
"""
"""The SQL that finds encumbrances that still lack a name, each with a height at which it held units.

It covers the buckets that several features share.
"""
_SELECT_LINES_SQL: Final = """
SELECT account, asset, bucket, height, time_ms, what, coalesce(name, otherwise), counterparty, amount, id,
    business_cause, own_reference, cause_detail, cause_id, business_counterparty
FROM lines LEFT JOIN names USING (dealing) ORDER BY account, asset, number
"""
_BalanceKey = tuple[bytes, str, str]
"""The key of a balance: an account, an asset and a bucket."""
ChoosePart = Callable[[int, int], Awaitable[tuple[int, int]]]
"""Takes the heights that open and close a statement's period, and returns those of the wanted part."""


@dataclass(frozen=True, slots=True)
class BlockRange:
    """The period between the ends of two blocks, for the assets of some registers."""

    opening: Moment
    closing: Moment
    registers: tuple[bytes, ...]


@dataclass(frozen=True, slots=True)
class Balance:
    """One bucket of one holding. Amounts are in units of the asset.

    ``frozen`` is the part of a closing free balance or share that regulatory orders hold; 0 for other buckets.
    """

    account: bytes
    asset: str
    bucket: str
    opening: Decimal
    moved: Decimal
    closing: Decimal
    frozen: Decimal = Decimal(0)

    @property
    def is_reconciled(self) -> bool:
        return EXACT.add(self.opening, self.moved) == self.closing


@dataclass(frozen=True, slots=True)
class Line:
    """A credit to a bucket, or a debit (negative ``amount``), and the ``balance`` after it.

    ``business_cause`` and the fields after it are those of ``Moved``. ``what`` is a coarser cause. ``reference``
    describes the record: ``instruction T-1``. ``counterparty`` is the movement's other account, if any. ``transaction``
    is empty for a scheduled task.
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
    business_cause: str = ""
    own_reference: str = ""
    cause_detail: str = ""
    cause_id: str = ""
    business_counterparty: str = ""

    @property
    def payment_reference(self) -> str:
        """The reference that the sender of a transfer gave, or an empty text."""
        return self.cause_detail if self.what == "transfer" else ""


class AccountStatement:
    """A statement, from ``account_statement``. ``spans`` has its block ranges, usually one for all registers.

    ``obligations``: the debts of and to the ``accounts`` that were open at the close. A reader that may see only the
    holdings of one asset gets none.
    """

    def __init__(
        self,
        file: sqlite3.Connection,
        spans: Sequence[BlockRange],
        balances: Sequence[Balance],
        obligations: Sequence[ObligationLine] = (),
        accounts: Sequence[bytes] = (),
    ) -> None:
        self.accounts = frozenset(accounts)
        self.spans, self.balances, self.obligations = tuple(spans), tuple(balances), tuple(obligations)
        self._file = file

    @property
    def unreconciled_balances(self) -> tuple[Balance, ...]:
        """The balances that do not reconcile. There should be none."""
        return tuple([balance for balance in self.balances if not balance.is_reconciled])

    def count_unexplained(self) -> int:
        """Return the number of lines without a business cause, such as those of an index that is being migrated."""
        return int(self._file.execute("SELECT count(*) FROM lines WHERE business_cause = ''").fetchone()[0])

    def identifiers(self) -> set[bytes]:
        """Return the assets, and the accounts that the statement shows by their identifiers, for ``fetch_labels``."""
        found = {each for line in self.balances for each in (line.account, asset_id(line.asset))}
        found.update(each for debt in self.obligations for each in (debt.debtor, debt.creditor, debt.asset))
        others = self._file.execute("SELECT counterparty FROM lines UNION SELECT business_counterparty FROM lines")
        return found | {bytes.fromhex(text) for (text,) in others if is_full_id(text)}

    def lines(self) -> Iterator[Line]:
        """Yield all lines of the statement by account and asset, in chronological order."""
        balances = {(each.account, each.asset, each.bucket): each.opening for each in self.balances}
        for row in self._file.execute(_SELECT_LINES_SQL):
            account, asset, bucket, height, time_ms, what, reference, counterparty, amount, id_, *why = row
            place, change = (account, asset, bucket), Decimal(amount)
            balances[place] = EXACT.add(balances[place], change)
            yield Line(*place, height, time_ms, what, reference, counterparty, change, balances[place], id_, *why)


@asynccontextmanager
async def account_statement(
    client: Client,
    subject: bytes,
    first: str,
    last: str = "",
    *,
    asset: str = "",
    choose_part: ChoosePart | None = None,
) -> AsyncIterator[AccountStatement]:
    """Open the statement of an account, or of a party's accounts, from day ``first`` to day ``last`` or to now.

    Days follow the calendar of the asset's register. Raises InvalidInput ``bad_time`` or ``unknown_asset``, or
    RequestFailed ``no_index`` or ``not_entitled``. With ``choose_part``, it is the statement of a part of the period.
    """
    begins, ends = _parse_day(first), _parse_day(last) if last else None
    if ends is not None and ends < begins:
        what = f"the period's end {day_text(ends)} is before its start {day_text(begins)}"
        raise InvalidInput(what, hint="Give the earlier date first", code="bad_time")
    parties, decimals = PartyCache(client.genesis), await read_with_retry([client], partial(all_decimals, client))
    wanted = [asset_id(asset)] if asset else list(decimals)
    if asset and wanted[0] not in decimals:
        hint = suggest_name(asset, list(map(asset_text, decimals)))
        raise InvalidInput(f"there is no asset {asset_text(wanted[0])}", hint=hint, code="unknown_asset")
    accounts: tuple[bytes, ...] = (subject,)
    only = b""
    with closing(sqlite3.connect("")) as file:
        file.executescript(_CREATE_TABLES_SQL)
        async with open_historical(client, await client.final_height()) as past:
            spans = await _block_ranges(past, sorted({each[12:] for each in wanted}), begins, ends)
            if choose_part and spans:
                spans = await _part_of(past, spans, choose_part)
            try:
                accounts = (await client.contracts(subject)).statement.accounts
            except RequestFailed as refusal:
                if refusal.code != "not_entitled":
                    raise
                only = wanted[0] if asset else b""  # Issuers and depositories may see only their own assets.
            openings = [(span.opening, span.registers) for span in spans]
            closings = [(span.closing, span.registers) for span in spans]
            if only:  # Such a reader learns the accounts of a party from its holdings.
                seen, _ = await _fetch_balances(past, accounts, asset, [*openings, *closings])
                accounts = tuple(dict.fromkeys([subject, *(place[0] for place in seen)]))
            decimals = await all_decimals(client)  # An asset may have been created meanwhile.
            await parties.load_if_few(client)
            lines = _LineWriter(file, spans, parties.first_name_of, decimals, asset)
            for account in accounts if spans else ():
                async for block in fetch_entries(past, account, only, spans):
                    if not parties.is_complete:
                        await parties.look_up(client, accounts_and_assets_of(block, controllers=True)[0])
                    lines.add(account, block)
            await _name_encumbrances(past, file)
            before, _ = await _fetch_balances(past, accounts, asset, openings)
            after, frozen = await _fetch_balances(past, accounts, asset, closings)
            for span in spans:
                async for share in _fetch_shares(past, subject, span):
                    lines.add_share(share, before, after)
                if any(bucket == SHARE_BUCKET for _, _, bucket in after):
                    for line in await _fetch_frozen_shares(past, subject, span):
                        amount = amount_of(line.amount, decimals[line.asset])
                        frozen[line.account, asset_text(line.asset), SHARE_BUCKET] = amount
            owed = await _fetch_obligations(past, accounts, asset, closings)
        balances = []
        for place in sorted({*before, *lines.net_movements, *after}):
            nothing = amount_of(0, decimals[asset_id(place[1])])
            balances.append(
                Balance(*place, *(each.get(place, nothing) for each in (before, lines.net_movements, after, frozen)))
            )
        yield AccountStatement(file, spans, balances, owed, accounts)


def _parse_day(text: str) -> int:
    try:
        return read_day(text)
    except ValueError as error:
        hint = "Write a day such as 2026-03-02"
        raise InvalidInput(f"{text!r} is not a day", why=str(error), hint=hint, code="bad_time") from None


async def _block_ranges(past: Earlier, registers: Sequence[bytes], first: int, last: int | None) -> list[BlockRange]:
    """Group the registers by the blocks that open and close their period. ``past`` must be at the newest block."""
    found: defaultdict[tuple[Moment, Moment], list[bytes]] = defaultdict(list)
    for register in registers:
        opening = await past.resolve_moment(day_text(first - 1) if first else 0, register=register)
        end = past.of if last is None else await past.resolve_moment(day_text(last), register=register)
        # A day that has not begun opens with the newest block, which may have come since.
        found[opening if opening.height <= end.height else end, end].append(register)
    return [BlockRange(*moments, tuple(those)) for moments, those in found.items()]


async def _part_of(past: Earlier, spans: Sequence[BlockRange], choose_part: ChoosePart) -> list[BlockRange]:
    """Limit the block ranges to the chosen heights. One that lies outside them becomes empty."""
    whole = min(span.opening.height for span in spans), max(span.closing.height for span in spans)
    ends = [await past.resolve_moment(height) for height in await choose_part(*whole)]

    def limit(span: BlockRange) -> BlockRange:
        opening, closing = (sorted((span.opening, end, span.closing), key=attrgetter("height"))[1] for end in ends)
        return BlockRange(opening, closing, span.registers)

    return list(map(limit, spans))


async def fetch_entries(
    past: Earlier, account: bytes, asset: bytes, spans: Sequence[BlockRange]
) -> AsyncIterator[BlockEntries]:
    """Yield an account's index entries block by block, from the earliest opening to the latest close of ``spans``."""
    position, last = (
        parse_cursor(min(span.opening.height for span in spans)),
        max(span.closing.height for span in spans),
    )
    while position.height <= last:
        answer = await past.explained_events(account, position, asset=asset, wait_ms=_WAIT_MS)
        for block in answer.blocks:
            if block.height <= last:
                yield block
        if answer.next == position and answer.height >= last:
            return
        position = answer.next


class _LineWriter:
    """Writes the lines of a statement into its temporary database.

    ``net_movements`` has the net movement of each balance.
    """

    def __init__(
        self,
        file: sqlite3.Connection,
        spans: Sequence[BlockRange],
        name_of: Callable[[bytes], str | None],
        decimals: Mapping[bytes, int],
        asset: str,
    ) -> None:
        self._file, self._name_of = file, name_of
        self._assets = {
            each: (asset_text(each), places) for each, places in decimals.items() if asset in ("", asset_text(each))
        }
        self._spans = {register: span for span in spans for register in span.registers}
        self.net_movements: defaultdict[_BalanceKey, Decimal] = defaultdict(Decimal)

    def add(self, account: bytes, block: BlockEntries) -> None:
        """Add a block's entries. Only the listed movements are converted to events, which cost ten times as much."""
        ids: Mapping[Value, bytes] = dict(block.ids)
        names, listed = [], []
        for entry in block.entries:
            match entry:
                case (_, int(number), 1, int(kind), bytes(identifier), str(reference), _, _) if (
                    kind in _RECORD_KIND_NAMES
                ):
                    name = f"{_RECORD_KIND_NAMES[kind]} {reference or identifier.hex()[:8]}"
                    names += [(each.hex(), name) for each in (identifier, ids.get(number)) if each]
                case (_, _, 0, bytes(asset), *_) if not self._is_listed(asset, block.height):
                    pass
                case _:
                    listed.append(entry)
        self._file.executemany(_INSERT_NAME_SQL, names)
        for event in events_of(
            account, replace(block, entries=tuple(listed)), 0, self._account_name, self._assets.__getitem__
        ):
            if isinstance(event, Moved):
                self._add_movement(account, event)

    @exactly
    def add_share(
        self, share: ShareVersion, opening: dict[_BalanceKey, Decimal], closing: dict[_BalanceKey, Decimal]
    ) -> None:
        """Add the next version of a share, as its opening balance or as the net change in a block."""
        if share.asset not in self._assets:
            return
        asset, decimals = self._assets[share.asset]
        place, amount = (share.account, asset, SHARE_BUCKET), amount_of(share.amount, decimals)
        if self._is_listed(share.asset, share.height):
            change, words = amount - closing.get(place, 0), ("allocation", "", "", "")
            why = "allocation", "", "", "", ""
            self._file.execute(_INSERT_LINE_SQL, (*place, share.height, share.time_ms, *words, str(change), b"", *why))
            self.net_movements[place] += change
        else:
            opening[place] = amount
        closing[place] = amount

    def _account_name(self, account: bytes) -> str:
        return self._name_of(account) or account.hex()

    def _is_listed(self, asset: bytes, height: int) -> bool:
        span = self._spans.get(asset[12:]) if asset in self._assets else None
        return span is not None and span.opening.height < height <= span.closing.height

    @exactly
    def _add_movement(self, account: bytes, event: Moved) -> None:
        parts, transaction = [], event.transaction or b""
        if event.change <= 0:
            parts.append((event.source_bucket, -event.amount, event.target))
        if event.change >= 0:
            parts.append((event.target_bucket, event.amount, event.source))
        dealing = event.reference or ("" if event.operation == "transfer" else transaction.hex())
        dealing = "" if event.operation in _TRADING_OPERATIONS else dealing
        why = event.business_cause, event.own_reference, event.cause_detail, event.cause_id, event.business_counterparty
        for bucket, amount, other in parts:
            place, when = (account, event.asset, bucket), (event.height, event.time_ms)
            words = (
                _movement_cause(event),
                dealing,
                _describe_encumbrance(event, self._name_of),
                other if event.change else "",
            )
            self._file.execute(_INSERT_LINE_SQL, (*place, *when, *words, str(amount), transaction, *why))
            self.net_movements[place] += amount


async def _name_encumbrances(past: Earlier, file: sqlite3.Connection) -> None:
    """Name each unnamed encumbrance by its kind of record, as the account's positions showed it at that time."""
    for account, reference, height in file.execute(_SELECT_UNNAMED_SQL).fetchall():
        past.of = await past.resolve_moment(height)
        try:
            lines = (await past.positions(account)).statement.lines
        except RequestFailed as refusal:
            if refusal.code not in ("unknown_account", "not_entitled"):
                raise
            continue
        for kind in {part.what for line in lines for part in line.buckets if part.reference.hex() == reference} - {""}:
            file.execute(_INSERT_NAME_SQL, (reference, f"{kind} {reference[:8]}"))


def _movement_cause(event: Moved) -> str:
    """Return the coarse cause of a movement, for ``Line.what``."""
    cause = "settlement" if event.operation == "settle" else event.cause
    is_ordered = cause == "owner" and event.operation
    return event.operation.replace("_", " ") if is_ordered else _CAUSE_LABELS.get(cause, cause)


def _describe_encumbrance(event: Moved, name_of: Callable[[bytes], str | None]) -> str:
    """Describe the record that encumbers the units, for lines that no status event names."""
    if not event.reference:
        return ""
    buckets, reference = {event.source_bucket, event.target_bucket}, bytes.fromhex(event.reference)
    if "locked" in buckets:
        return f"controller {name_of(reference) or event.reference[:16]}"
    if event.operation in _TRADING_OPERATIONS:  # The reference of received units is the other side's order.
        return f"trading order {event.cause_id[:8]}".strip()
    if event.operation == "take_offer":
        return f"offer {event.reference[:8]}"
    if reference[16:].startswith(b"netting "):  # It is a market's name, and "netting cycle" or "netting cover".
        return " of ".join(part.rstrip(b"\0").decode(errors="replace") for part in (reference[16:], reference[:16]))
    kind = next((word for bucket, word in _RECORD_KINDS_BY_BUCKET.items() if bucket in buckets), "")
    return f"{kind} {event.reference[:8]}".strip()


async def _fetch_balances(
    past: Earlier, accounts: Sequence[bytes], asset: str, ends: Sequence[tuple[Moment, Sequence[bytes]]]
) -> tuple[dict[_BalanceKey, Decimal], dict[_BalanceKey, Decimal]]:
    """Return the accounts' balances and their frozen parts. ``ends`` gives the block for each group of registers."""
    frozen: dict[_BalanceKey, Decimal] = {}
    held: defaultdict[_BalanceKey, Decimal] = defaultdict(Decimal)
    for moment, those in ends:
        past.of = moment
        lines: list[PositionLine] = []
        # A party answers for the accounts that it had then. One that was registered later answers for itself.
        answered: set[bytes] = set()
        for account in accounts:
            if account in answered:
                continue
            try:
                response = (await past.positions(account)).statement.lines
            except RequestFailed as refusal:
                # It was not there yet, or held nothing that he may read. Its events refuse a stranger.
                if refusal.code not in ("unknown_account", "not_entitled"):
                    raise
                continue
            lines += [line for line in response if line.account not in answered]
            answered.update(line.account for line in response)
        for line in lines:
            if line.asset[12:] in those and asset in ("", asset_text(line.asset)):
                for part in line.buckets:
                    amount = amount_of(part.amount, line.decimals)
                    key = line.account, asset_text(line.asset), part.bucket
                    held[key] = EXACT.add(held[key], amount)
                units = sum(each.amount for each in line.held if each.bucket == "free")
                frozen[line.account, asset_text(line.asset), "free"] = amount_of(units, line.decimals)
    return held, frozen


async def _fetch_shares(past: Earlier, customer: bytes, span: BlockRange) -> AsyncIterator[ShareVersion]:
    """Yield the versions of a party's shares in omnibus accounts, in the registers and the period of ``span``."""
    arguments, after = (customer, span.opening.height, span.closing.height), b""
    while True:
        page = (await past.view(ShareHistory, "share_history", *arguments, after)).statement
        for line in page.lines:
            if line.asset[12:] in span.registers:
                yield line
        if not (after := page.next):
            return


async def _fetch_frozen_shares(past: Earlier, customer: bytes, span: BlockRange) -> list[FrozenLine]:
    """Return a party's shares that are frozen at the close of ``span``, in its registers."""
    past.of = span.closing
    lines, after = list[FrozenLine](), b""
    while page := (await past.view(FrozenUnits, "frozen_shares", customer, after)).statement.lines:
        lines += [line for line in page if line.asset[12:] in span.registers]
        after = page[-1].account + page[-1].asset
    return lines


async def _fetch_obligations(
    past: Earlier, accounts: Sequence[bytes], asset: str, ends: Sequence[tuple[Moment, Sequence[bytes]]]
) -> list[ObligationLine]:
    """Return the obligations of these accounts that were open at the close of each asset's register."""
    found: dict[bytes, ObligationLine] = {}
    for moment, registers in ends:
        past.of = moment
        answered: set[bytes] = set()
        for account in accounts:
            after = b""
            while after or account not in answered:
                try:
                    page = (await past.obligations(account, after=after)).statement
                except RequestFailed as refusal:
                    if refusal.code not in ("unknown_account", "not_entitled"):
                        raise
                    break
                answered.update((account, *page.accounts))
                found |= {line.obligation: line for line in page.lines if line.asset[12:] in registers}
                after = page.next
    return [line for line in found.values() if asset in ("", asset_text(line.asset))]
