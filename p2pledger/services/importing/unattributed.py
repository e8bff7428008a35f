"""Refuses the rows of equal or near terms that ``pairing.py`` cannot pair: a row or a draft is no firm's booking.

A file that names no party may still be a blotter, if one firm takes part in all of its trades. A draft from before
rules version 8 becomes a booking only when it is executed.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from contextlib import suppress

from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.primitives.responses.bookings import FirmTradeLine
from p2pledger.services.importing.booking import ImportedTrade
from p2pledger.services.importing.equal_terms import (
    UNAVAILABLE,
    ByTerms,
    fetch_earlier_trades,
    fetch_trades,
    may_have_had_terms,
    name_of,
    refuse_repeat,
    retired_days,
    terms_by_counterparty,
    terms_of,
)
from p2pledger.services.importing.instructions import Options
from p2pledger.services.importing.market import Market
from p2pledger.services.importing.near_trades import NearTrades
from p2pledger.services.importing.sending import Sender
from p2pledger.services.importing.staging import Row, Staging, State


class UnattributedRows:
    def __init__(self, market: Market, staging: Staging, options: Options) -> None:
        self._market, self._staging, self._options = market, staging, options
        self._firms: dict[int, set[bytes]] = {}
        """For each table without a party, the firms that take part in all of its trades."""
        self.compared: set[bytes] = set()
        """The trades on the ledger with which the rows were compared."""

    def add(self, row: Row, trade: ImportedTrade) -> None:
        firms = {self._market.firm(trade.seller), self._market.firm(trade.buyer)}
        self._firms[row.source] = self._firms.get(row.source, firms) & firms

    @property
    def has_blotter(self) -> bool:
        return any(self._firms.values())

    def account_of(self, row: Row, trade: ImportedTrade) -> bytes:
        """Return a row's own account, or else that of a firm whose blotter its table may be; empty if there is none."""
        firm = min(self._firms.get(row.source, ()), default=b"")
        return trade.own or next((x for x in (trade.seller, trade.buyer) if self._market.firm(x) == firm), b"")

    def new_rows(self) -> Iterator[tuple[Row, ImportedTrade, bytes]]:
        """Yield each blotter's row that would enter for both sides and is not declared separate, with its firm."""
        for row in self._staging.rows("trades", State.NEW):
            trade = ImportedTrade._make(row.data)
            if trade.by or trade.is_cancellation or self._options.is_separate(trade):
                continue
            if account := self.account_of(row, trade):
                yield row, trade, self._market.firm(account)

    async def compare_with_drafts(self, sender: Sender, booked: set[bytes]) -> None:
        """Refuse the rows that resemble an open draft, unless it is among the ``booked`` deals that pairing saw."""
        market, drafts, near = self._market, ByTerms[tuple[bytes, bytes, bytes]](), NearTrades(self._market)
        for line, drafted in list(sender.open_trade_drafts()):
            if self._staging.find("trades", drafted.salt) is None:
                for account in filter(None, (drafted.by, drafted.counterparty)):
                    with suppress(RequestFailed):  # A draft may name an account that does not exist.
                        await market.read_policy(account)
                drafts.add(terms_of(market, drafted), (line.id, market.firm(line.by), drafted.id))
                near.add(drafted, f"draft {line.id.hex()[:16]}")
        for row, trade, firm in self.new_rows() if drafts.lists else ():
            if trade.own and not market.keys_of(trade.other):  # The ledger executes only one of two equal drafts.
                continue
            for draft, poster, deal in drafts.equal_to(market, trade):
                if not trade.own or (poster != firm and deal not in booked):
                    refuse_repeat(
                        self._staging, row, trade, f"draft {draft.hex()[:16]} has these terms. Sign or decline it"
                    )
                    break
            else:
                self._refuse_near(row, trade, near)

    def _refuse_near(self, row: Row, trade: ImportedTrade, near: NearTrades) -> None:
        if trade.own or self._staging.has_plan(row):  # A correction replaces its trade, and adds none.
            return
        if name := near.find_near(trade):
            cause = f"{name} differs in only one term, and the row names no party. For a firm's blotter, give --party"
            refuse_repeat(self._staging, row, trade, cause)

    async def compare_with_trades(self, retired_day: int) -> None:
        """Refuse the rows without a party that resemble a trade of the ledger or of another table."""
        dates: defaultdict[tuple[int, bytes], set[tuple[int, int]]] = defaultdict(set)
        for row, trade, firm in self.new_rows() if self.has_blotter else ():
            if not trade.own:
                dates[row.source, firm].add((trade.trade_day, trade.settle_day))
        for (source, firm), pairs in dates.items():
            trade_days, settle_days = zip(*pairs, strict=True)
            lines = await self._fetch(firm, set(trade_days), retired_days(min(settle_days), retired_day))
            self.compared.update(key for line in lines for key in (line.id, line.trade))
            self._compare_table(source, firm, [line for line in lines if not self._has_row(source, line)])

    async def _fetch(self, firm: bytes, days: set[int], ends: range) -> list[FirmTradeLine]:
        client = self._market.client
        if firm in self._market.absent:
            return []
        try:
            lines = await fetch_trades(client, firm, days, lambda line: True)
        except RequestFailed as error:
            if error.code not in UNAVAILABLE:
                raise
            return []
        if ends:
            lines |= await fetch_earlier_trades(client, firm, days, lambda line: line.id not in lines, ends)
        return list(lines.values())

    def _has_row(self, source: int, line: FirmTradeLine) -> bool:
        """Return whether a table has a trade under its reference, or the files undo it."""
        row = self._staging.find("trades", self._options.salt(line.reference, line.trade_day))
        return row is not None and (row.source == source or self._staging.has_plan(row))

    def _compare_table(self, source: int, firm: bytes, lines: list[FirmTradeLine]) -> None:
        market, causes, near = self._market, ByTerms[str](), NearTrades(self._market)
        changed = [line for line in lines if line.has_other_assets or line.has_other_amounts]
        for line in lines:
            near.add(line, f"trade {name_of(line)}")
            for _, terms in terms_by_counterparty(market, firm, line):
                causes.add(terms, f"trade {name_of(line)} has these terms")
        for row in self._staging.rows("trades", State.NEW):
            if row.source != source and not (trade := ImportedTrade._make(row.data)).is_cancellation:
                causes.add(terms_of(market, trade), f"trade {trade.reference} of another file has these terms")
                near.add(trade, f"trade {trade.reference} of another file")
        for row, trade, _ in self.new_rows() if causes.lists else ():
            if row.source != source or trade.own:
                continue
            similar = (
                f"trade {name_of(x)} may have had these terms" for x in changed if may_have_had_terms(market, x, trade)
            )
            if cause := next(causes.equal_to(market, trade), "") or next(similar, ""):
                refuse_repeat(
                    self._staging, row, trade, f"{cause}, and the row names no party. If it is that, remove the row"
                )
            else:
                self._refuse_near(row, trade, near)
