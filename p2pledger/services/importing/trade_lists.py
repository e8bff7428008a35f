"""Tells whose file a trade came from, if it entered with both firms' keys and so without a draft.

A firm's trades are listed on the ledger before they are sent, so that a crash leaves none unlisted.
Such a trade cannot carry its row's common reference, so the list also gets three *marks*, which are digests: of the
trade key, of the trade with that reference, and of the trade alone.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from functools import partial

from p2pledger.client.api.paging import fetch_all_pages
from p2pledger.primitives.codec import Value
from p2pledger.primitives.market.bookings import MAX_LIST_BYTES, PREFIX_BYTES, ListBookedTrades, booking_digest
from p2pledger.services.importing.booking import Trade
from p2pledger.services.importing.market import Market
from p2pledger.services.importing.sending import Job, Sender
from p2pledger.services.importing.staging import Row, Staging, State


class TradeLists:
    """The prefixes of the trades that each firm has listed, and of those that only its counterparties have."""

    def __init__(self, market: Market, staging: Staging) -> None:
        self._market, self._staging = market, staging
        self._own: defaultdict[bytes, set[bytes]] = defaultdict(set)
        self._theirs: defaultdict[bytes, dict[bytes, bytes]] = defaultdict(dict)
        self.listers: defaultdict[bytes, set[bytes]] = defaultdict(set)
        """For each firm, the counterparties that have listed trades which it has not."""

    async def load(self, firm: bytes, first_day: int, last_day: int) -> None:
        ask = partial(self._market.client.booked_trade_lists, firm, first_day, last_day)
        theirs: dict[bytes, bytes] = {}
        for line in (await fetch_all_pages(ask)).statement.lines:
            prefixes = _split(line.prefixes, PREFIX_BYTES)
            if line.firm == firm:
                self._own[firm].update(prefixes)
            else:
                theirs |= dict.fromkeys(prefixes, line.firm)
        self._theirs[firm] = {prefix: by for prefix, by in theirs.items() if prefix not in self._own[firm]}
        self.listers[firm] = set(self._theirs[firm].values())

    def other_lister(self, firm: bytes, trade: bytes) -> bytes | None:
        """Return the other firm that has listed a trade, unless this firm has too."""
        return self._theirs[firm].get(trade[:PREFIX_BYTES])

    def key_mark(self, trade: Trade) -> bytes:
        firms = sorted(map(self._market.firm, (trade.seller, trade.buyer)))
        return _mark(trade.common_reference, *firms, trade.asset, trade.trade_day)

    def has_common_reference(self, trade: Trade) -> bool:
        """Return whether a row's counterparty has listed a trade with its common reference."""
        firm, other = map(self._market.firm, (trade.own, trade.other))
        return bool(trade.common_reference) and self.other_lister(firm, self.key_mark(trade)) == other

    def may_pair(self, trade: Trade, listed: bytes) -> bool:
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
            trade = Trade._make(row.data)
            if trade.by or not trade.own or trade.is_cancellation:
                continue
            firm, other, prefix = market.firm(trade.own), market.firm(trade.other), trade.id[:PREFIX_BYTES]
            if row.state == State.NEW:
                is_needed = bool(market.keys_of(trade.other)) and prefix not in self._own[firm]
            else:
                is_needed = prefix in self._theirs[firm]
            if is_needed and firm != other and market.absent.isdisjoint((firm, other)):
                key = market.signer(trade.own), other
                lists[key] += prefix
                if trade.common_reference:
                    lists[key] += self.key_mark(trade) + _mark(trade.id, trade.common_reference) + _mark(trade.id)
                days[key].update((trade.trade_day, trade.settle_day))
                rows[key] = row
        jobs = [
            Job(rows[key], b"", (ListBookedTrades(*key, min(days[key]), max(days[key]), part),), key[:1])
            for key, prefixes in lists.items()
            for part in _split(bytes(prefixes), MAX_LIST_BYTES)
        ]
        await sender.enter([jobs], lambda job, outcome: outcome.check())


def _mark(*values: Value) -> bytes:
    return booking_digest(*values)[:PREFIX_BYTES]


def _split(data: bytes, size: int) -> Iterator[bytes]:
    return (data[at : at + size] for at in range(0, len(data), size))
