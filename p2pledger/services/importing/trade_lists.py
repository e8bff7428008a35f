"""Tells whose file a trade came from, if it entered with both firms' keys and so without a draft.

A firm's trades are listed on the ledger before they are sent, so that a crash leaves none unlisted.
Such a trade cannot carry its row's common reference, so the list also gets three *marks*, which are digests: of the
trade key, of the trade with that reference, and of the trade alone.

A list also has each trade's terms. An import reads the lists again after it has entered its own. So if two imports run
at once, the one with the later list sees the other's trades before it sends its own, and refuses the equal rows.
It also reads the bookings again, and so sees each draft that was posted before its list. The ledger refuses later ones.

A list consists of records of 32 bytes:

    1, or 2 if the file names no party | digest of the terms (15) | identifier (8) | cash (8)
    3 | zeros (7) | three marks (8 each)
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from functools import partial

from p2pledger.client.api.reading.paging import fetch_all_pages
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.primitives.codec import Value
from p2pledger.primitives.market.bookings import (
    BOOKED,
    LIST_RECORD,
    MARKS,
    MAX_LIST_BYTES,
    PREFIX_BYTES,
    UNATTRIBUTED,
    DealTerms,
    ListBookedTrades,
    booking_digest,
)
from p2pledger.primitives.responses.bookings import BookedTradeList, UnpairedBookingLine
from p2pledger.services.importing.booking import ImportedTrade
from p2pledger.services.importing.equal_terms import UNAVAILABLE, ByTerms, refuse_repeat, terms_of, tolerance_of
from p2pledger.services.importing.market import Market
from p2pledger.services.importing.outcomes import CANCELLED, status_of
from p2pledger.services.importing.sending import Job, Sender
from p2pledger.services.importing.staging import Row, Staging, State
from p2pledger.services.importing.unattributed import UnattributedRows


class TradeLists:
    """The prefixes of the trades that each firm has listed, and of those that only its counterparties have."""

    def __init__(self, market: Market, staging: Staging, rows: UnattributedRows) -> None:
        self._market, self._staging, self._rows = market, staging, rows
        self._unattributed: defaultdict[bytes, set[bytes]] = defaultdict(set)
        self._compared: defaultdict[bytes, set[bytes]] = defaultdict(set)
        self._own: defaultdict[bytes, set[bytes]] = defaultdict(set)
        self._theirs: defaultdict[bytes, dict[bytes, bytes]] = defaultdict(dict)
        self.listers: defaultdict[bytes, set[bytes]] = defaultdict(set)
        """For each firm, the counterparties that have listed trades which it has not."""
        self.compared_bookings: set[bytes] = set()
        """The bookings that pairing has read."""
        self.listed_firms: set[bytes] = set()
        """The firms whose unpaired bookings may repeat a listed trade."""

    async def _fetch(self, firm: bytes, first_day: int, last_day: int) -> list[BookedTradeList]:
        """Return the lists that concern a firm, in the order in which they take precedence."""
        ask = partial(self._market.client.booked_trade_lists, firm, first_day, last_day)
        return sorted((await fetch_all_pages(ask)).statement.lines, key=lambda line: (line.height, line.id))

    async def load(self, firm: bytes, first_day: int, last_day: int) -> None:
        theirs: dict[bytes, bytes] = {}
        for lister, record in _records(await self._fetch(firm, first_day, last_day)):
            kind, _, prefix, _ = LIST_RECORD.unpack(record)
            prefixes = _split(record[PREFIX_BYTES:], PREFIX_BYTES) if kind == MARKS else [prefix]
            if kind == UNATTRIBUTED:
                self._unattributed[firm].add(prefix)
            elif lister == firm:
                self._own[firm].update(prefixes)
            else:
                theirs |= dict.fromkeys(prefixes, lister)
        self._theirs[firm] = {prefix: by for prefix, by in theirs.items() if prefix not in self._own[firm]}
        self.listers[firm] = set(self._theirs[firm].values())

    def other_lister(self, firm: bytes, trade: bytes) -> bytes | None:
        """Return the other firm that has listed a trade, unless this firm has too."""
        return self._theirs[firm].get(trade[:PREFIX_BYTES])

    def has_trades_of_others(self, firm: bytes) -> bool:
        return bool(self._theirs[firm] or self._unattributed[firm])

    def is_unattributed(self, firm: bytes, trade: bytes) -> bool:
        """Return whether a trade came from a file without a party."""
        return trade[:PREFIX_BYTES] in self._unattributed[firm]

    def note_compared(self, firm: bytes, trade: bytes) -> None:
        """Note that pairing has read a firm's trade. That counts only if it knew whose file the trade came from."""
        if self.other_lister(firm, trade) or self.is_unattributed(firm, trade):
            self._compared[firm].add(trade[:PREFIX_BYTES])

    def key_mark(self, trade: ImportedTrade) -> bytes:
        firms = sorted(map(self._market.firm, (trade.seller, trade.buyer)))
        return _mark(trade.common_reference, *firms, trade.asset, trade.trade_day)

    def has_common_reference(self, trade: ImportedTrade) -> bool:
        """Return whether a row's counterparty has listed a trade with its common reference."""
        firm, other = map(self._market.firm, (trade.own, trade.other))
        return bool(trade.common_reference) and self.other_lister(firm, self.key_mark(trade)) == other

    def may_pair(self, trade: ImportedTrade, listed: bytes) -> bool:
        """Return whether the common references allow that a row is a trade which its counterparty has listed."""
        firm, other = map(self._market.firm, (trade.own, trade.other))
        if self.has_common_reference(trade):
            return self.other_lister(firm, _mark(listed, trade.common_reference)) == other
        return not trade.common_reference or self.other_lister(firm, _mark(listed)) != other

    async def enter(self, sender: Sender) -> None:
        """List the new trades, and those that the other firm has under the same reference. Raises ``Refused``."""
        market = self._market
        lists: defaultdict[tuple[bytes, bytes], bytearray] = defaultdict(bytearray)
        days: defaultdict[tuple[bytes, bytes], set[int]] = defaultdict(set)
        rows: dict[tuple[bytes, bytes], Row] = {}
        for row in self._staging.rows("trades", State.NEW, *[State.PRESENT] * any(self.listers.values())):
            trade = ImportedTrade._make(row.data)
            if trade.by or trade.is_cancellation or not (own := self._rows.account_of(row, trade)):
                continue
            firm, other = market.firm(own), market.firm(trade.buyer if own == trade.seller else trade.seller)
            if row.state == State.NEW:
                is_needed = all(map(market.keys_of, (trade.seller, trade.buyer)))
            else:
                is_needed = bool(trade.own and self.other_lister(firm, trade.id))
            if is_needed and firm != other and market.absent.isdisjoint((firm, other)):
                key = market.signer(own), other
                lists[key] += self._record(trade)
                if trade.common_reference:
                    lists[key] += bytes((MARKS,)).ljust(PREFIX_BYTES, b"\0")
                    lists[key] += self.key_mark(trade) + _mark(trade.id, trade.common_reference) + _mark(trade.id)
                days[key].update((trade.trade_day, trade.settle_day))
                rows[key] = row
                self.listed_firms.update((firm,) if trade.own else (firm, other))
        jobs = [
            Job(rows[key], b"", (ListBookedTrades(*key, min(days[key]), max(days[key]), part),), key[:1])
            for key, prefixes in lists.items()
            for part in _split(bytes(prefixes), MAX_LIST_BYTES)
        ]
        await sender.enter([jobs], lambda job, outcome: outcome.check())

    def _record(self, trade: ImportedTrade) -> bytes:
        terms = terms_of(self._market, trade)
        return LIST_RECORD.pack(BOOKED if trade.own else UNATTRIBUTED, terms.digest, trade.id, terms.cash)

    async def refuse_overtaken(self) -> None:
        """Refuse each row whose terms were listed or drafted earlier, for a trade that it was not compared with."""
        await self._refuse_drafted()
        days: defaultdict[bytes, set[int]] = defaultdict(set)
        for _, trade, firm in self._rows.new_rows():
            days[firm].add(trade.trade_day)
        for firm in sorted(days.keys() - self._market.absent):
            try:
                await self._refuse_overtaken(firm, await self._fetch(firm, min(days[firm]), max(days[firm])))
            except RequestFailed as error:
                if error.code not in UNAVAILABLE:
                    raise

    async def _refuse_drafted(self) -> None:
        market, bookings = self._market, ByTerms[UnpairedBookingLine]()
        for firm in sorted(self.listed_firms):
            try:
                for line in (await fetch_all_pages(partial(market.client.unpaired_bookings, firm))).statement.lines:
                    bookings.add(DealTerms(line.terms, line.cash), line)
            except RequestFailed as error:
                if error.code not in UNAVAILABLE:
                    raise
        if not bookings.lists:
            return
        in_files = self._prefixes_in_files()
        for row, trade, firm in self._rows.new_rows():
            lines = (x for x in bookings.equal_to(market, trade) if x.deal[:PREFIX_BYTES] not in in_files)
            if trade.own:
                is_drafted = any(x.firm != firm and x.id not in self.compared_bookings for x in lines)
            else:
                is_drafted = any(x.deal not in self._rows.compared for x in lines)
            if is_drafted:
                refuse_repeat(self._staging, row, trade, "these terms were drafted during this import. Import again")

    def _prefixes_in_files(self) -> set[bytes]:
        rows = self._staging.rows("trades", State.NEW, State.PRESENT, State.ENTERED)
        return {ImportedTrade._make(row.data).both_sides().id[:PREFIX_BYTES] for row in rows}

    async def _refuse_overtaken(self, firm: bytes, lists: list[BookedTradeList]) -> None:
        if not self._rows.has_blotter and all(by == firm and x[0] != UNATTRIBUTED for by, x in _records(lists)):
            return
        in_files = self._prefixes_in_files()
        positions, others = dict[bytes, int](), ByTerms[tuple[int, bytes]]()
        for position, (lister, record) in enumerate(_records(lists)):
            kind, digest, prefix, cash = LIST_RECORD.unpack(record)
            if prefix in in_files:
                positions.setdefault(record, position)
            elif kind != MARKS:
                others.add(DealTerms(digest, cash), (position, prefix))
                if (kind, lister) == (BOOKED, firm):  # A firm's own bookings never stop it.
                    self._compared[firm].add(prefix)
        compared_without_party = {each[:PREFIX_BYTES] for each in self._rows.compared}
        for row, trade, row_firm in self._rows.new_rows() if others.lists else ():
            if row_firm != firm:
                continue
            record = self._record(trade)
            _, digest, _, cash = LIST_RECORD.unpack(record)
            compared = self._compared[firm] if trade.own else compared_without_party
            equal = others.within(DealTerms(digest, cash), tolerance_of(self._market, trade))
            for position, prefix in (each for listed in equal for each in listed):
                is_earlier = record not in positions or position < positions[record]
                if is_earlier and prefix not in compared and not await self._is_cancelled(prefix):
                    cause = "another import has begun to enter these terms. Import again once that one is complete"
                    refuse_repeat(self._staging, row, trade, cause)
                    break

    async def _is_cancelled(self, prefix: bytes) -> bool:
        client = self._market.client
        for found in (await client.identifiers("instruction", prefix.hex())).statement.lines:
            if status_of((await client.firm_trade(found.id)).statement) == CANCELLED:
                return True
        return False


def _records(lists: list[BookedTradeList]) -> Iterator[tuple[bytes, bytes]]:
    """Yield the whole records of some lists, each with the firm that has listed it."""
    for line in lists:
        yield from (
            (line.firm, each) for each in _split(line.prefixes, LIST_RECORD.size) if len(each) == LIST_RECORD.size
        )


def _mark(*values: Value) -> bytes:
    return booking_digest(*values)[:PREFIX_BYTES]


def _split(data: bytes, size: int) -> Iterator[bytes]:
    return (data[at : at + size] for at in range(0, len(data), size))
