"""Finds a request by its ClOrdID, TradeReportID or AllocID, and gives a new one its key.

An identifier belongs to the firm that sent it: the session's client, or the OnBehalfOfCompID (115) behind a hub. A
request's *key* is its ``reference`` in the store, and gives the salt of its record on the ledger.

    ID                     a request of the client itself, or of a firm if stored before firm keys existed
    FIRM <1> ID            a firm's request; FIRM is empty for the client's own if an old request has its ID
    either, then <2> DAY   a ClOrdID in a session that may reuse it on a later day
    either, then <2> N     the Nth later report under a TradeReportID, which may correct a rejected side

Keys are never freed. A table points to the newest request of each ClOrdID with dated keys.
"""

from __future__ import annotations

from collections.abc import Iterator
from datetime import datetime
from typing import Final

from p2pledger.primitives.text.dates import DAY_MS
from p2pledger.services.fix.gateway.config import SessionConfig
from p2pledger.services.fix.gateway.records import Records, digest_of, digest_of_request, unpacked
from p2pledger.services.fix.gateway.rows import Request, State
from p2pledger.services.fix.message import BusinessReason, BusinessReject, Message, parse_timestamp
from p2pledger.services.fix.tags import Tag

MAX_FIRMS: Final = 256
"""The maximum number of firms behind one session."""
MAX_CORRECTIONS: Final = 64
"""The maximum number of stored later reports under one TradeReportID."""
_RECOVERED_DAYS: Final = 8
"""The number of past days whose dated keys are tried when an order that the store has lost is recovered.

An order can reach the ledger up to ``max_order_age_s`` after it was sent. That setting is at most a week.
"""
_TABLES: Final = """
gateway_firms (session TEXT, firm TEXT, PRIMARY KEY (session, firm)) WITHOUT ROWID
gateway_newest (session TEXT, firm TEXT, id TEXT, day, number, PRIMARY KEY (session, firm, id)) WITHOUT ROWID"""
_SET_NEWEST: Final = """INSERT INTO gateway_newest VALUES (?, ?, ?, ?, ?) ON CONFLICT (session, firm, id)
DO UPDATE SET day = excluded.day, number = excluded.number WHERE excluded.day > day"""
"""The SQL that records a ClOrdID's newest request.

It never replaces a request of a later day, because a restored store may recover an old order after its ClOrdID was
reused.
"""


def firm_of(message: Message) -> str:
    return message.header.get(Tag.OnBehalfOfCompID)


def sender_of(request: Request) -> str:
    return firm_of(unpacked(request.message)) if request.is_routed else ""


def _day(config: SessionConfig, time_ms: int) -> int:
    return datetime.fromtimestamp(max(time_ms, DAY_MS) // 1_000, config.time_zone).toordinal()


def _day_of_key(request: Request) -> int:
    """Return the day of a dated key, or 0 for a key without one."""
    return int(request.reference.rpartition("\x01")[2].partition("\x02")[2] or 0)


def _made_ms(message: Message, sent_ms: int) -> int:
    """Return when a request was first made. A repetition keeps its original's TransactTime, even without a flag."""
    made_ms = parse_timestamp(message.get(Tag.TransactTime))
    return sent_ms if made_ms is None else min(made_ms, sent_ms)


class Identifiers:
    """The request identifiers of one session. Writing needs a transaction of the store."""

    def __init__(self, records: Records, config: SessionConfig) -> None:
        self._records, self._config, self._session, self._db = records, config, config.settings.name, records.store.db
        with records.store.transaction() as db:
            for table in _TABLES.strip().splitlines():
                db.execute(f"CREATE TABLE IF NOT EXISTS {table}")
            firms = db.execute("SELECT firm FROM gateway_firms WHERE session = ?", (self._session,))
            self._firms: set[str] = {firm for (firm,) in firms}
            dated = db.execute("SELECT 1 FROM gateway_newest WHERE session = ? LIMIT 1", (self._session,)).fetchone()
        self._has_dated = config.reuses_order_ids or bool(dated)

    def find(self, kind: int, firm: str, identifier: str) -> tuple[Request | None, str]:
        """Return a firm's newest request with this identifier, and the identifier's key without a day."""
        key, found = identifier, self._records.named(self._session, kind, identifier)
        if (sender_of(found) if found else "") != firm:
            key = f"{firm}\x01{identifier}"
            found = self._records.named(self._session, kind, key)
        if self._has_dated and kind == Tag.ClOrdID:
            query = "SELECT number FROM gateway_newest WHERE session = ? AND firm = ? AND id = ?"
            for (number,) in self._db.execute(query, (self._session, firm, identifier)).fetchall():
                found = self._records.request(number)
        return found, key

    def find_correction(self, first: Request, message: Message) -> tuple[Request | None, str]:
        """Return the report that a later one under the same TradeReportID repeats, or else a key for it."""
        digest = digest_of(message)
        if first.chain or first.cause or first.state != State.ANSWERED or digest_of_request(first) == digest:
            return first, ""
        is_resent = message.header.flag(Tag.PossDupFlag) or message.header.flag(Tag.PossResend)
        refused = None
        for number in range(1, MAX_CORRECTIONS + 1):
            key = f"{first.reference}\x02{number}"
            if (found := self._records.named(self._session, first.kind, key)) is None:
                return refused if is_resent else None, key
            if digest_of_request(found) == digest:
                if not found.cause or found.state != State.ANSWERED:
                    return found, ""
                refused = found
        return first, ""

    def is_finished(self, earlier: Request, message: Message, sent_ms: int) -> bool:
        """Return whether the ClOrdID of ``earlier`` may be reused by this message.

        The session must allow reuse, and the earlier request and its order must have ended before the message's day.
        """
        config = self._config
        if not config.reuses_order_ids or earlier.kind != Tag.ClOrdID or earlier.state != State.ANSWERED:
            return False
        ended_ms = earlier.received_ms
        if earlier.chain:
            order = self._records.order(earlier.chain)
            if not order.has_ended or self._records.unanswered(order.number):
                return False
            ended_ms = max(ended_ms, order.ended_ms)
        if message.header.flag(Tag.PossDupFlag):  # Its age is by the client's clock, which may be ahead.
            ended_ms += config.settings.max_clock_difference_s * 1_000
        return _day(config, _made_ms(message, sent_ms)) > max(_day(config, ended_ms), _day_of_key(earlier))

    def dated(self, key: str, message: Message, sent_ms: int) -> str:
        """Append the request's day to a key, so that its ClOrdID can be reused on a later day."""
        return f"{key}\x02{_day(self._config, max(_made_ms(message, sent_ms), sent_ms - DAY_MS))}"

    def add(self, request: Request, firm: str) -> None:
        """Record a new request that has a firm or a dated key. Raises BusinessReject."""
        if firm and firm not in self._firms:
            if len(self._firms) >= MAX_FIRMS:
                text = f"A session has at most {MAX_FIRMS} values of OnBehalfOfCompID (115)"
                raise BusinessReject(BusinessReason.OTHER, text, request.identifier)
            self._db.execute("INSERT INTO gateway_firms VALUES (?, ?)", (self._session, firm))
            self._firms.add(firm)
            self._records.store.changed(_nothing, self._firms.discard, firm)
        if day := _day_of_key(request):
            self._db.execute(_SET_NEWEST, (self._session, firm, request.identifier, day, request.number))

    def lost_keys(self, request: Request) -> list[str]:
        """Return the other keys that a resent request's original may have had, if the store has lost it.

        An earlier release without firm keys would have used the plain key. The key's day may also be off by one.
        """
        keys = [request.identifier]
        if day := _day_of_key(request):
            undated = request.reference.rpartition("\x02")[0]
            keys += undated, f"{undated}\x02{day - 1}", f"{undated}\x02{day + 1}"
        known = {key: self._records.named(self._session, request.kind, key) for key in keys}
        return [key for key, found in known.items() if found is None or found.number > request.number]

    def possible_keys(self, identifier: str, time_ms: int) -> Iterator[tuple[str, str]]:
        """Yield each firm and key under which an order with this ClOrdID may have been entered shortly before."""
        days = [""]
        if self._has_dated:
            today = _day(self._config, time_ms)
            days += [f"\x02{day}" for day in range(today - _RECOVERED_DAYS, today + 2)]
        for day in days:
            yield "", identifier + day
            for firm in "", *self._firms:
                yield firm, f"{firm}\x01{identifier}{day}"


def _nothing() -> None:
    """Do nothing. It serves as the write callback of a change that an SQL statement has already stored."""
