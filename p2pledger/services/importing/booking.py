"""A trade as a settlement instruction, and the identifiers of its versions.

The seller instructs with a salt that follows from the reference, so the ledger refuses the reference a second time.
The first booking of a reference is version 0, and each rebooking takes the next even number. The odd number after a
booking is its reversal. None of these salts may ever change: trades that were imported earlier would enter again.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Any, Final, NamedTuple

from p2pledger.primitives.market.calendars import CashTolerance
from p2pledger.primitives.market.instructions import Affirm, Instruct, Leg, Origin
from p2pledger.primitives.market.opening_holdings import salt_of
from p2pledger.primitives.market.sides import build_side
from p2pledger.primitives.names import object_id
from p2pledger.primitives.schema.amendments import TermVersions
from p2pledger.primitives.text.typed_text import normalise_characters
from p2pledger.services.importing.cells import plain_reference
from p2pledger.services.importing.market import Market, Position
from p2pledger.services.importing.vocabulary import CANCEL

MAX_VERSION: Final = 64
CORRECT: Final = "correct"
REPLACE: Final = "replace"
"""The action that cancels a trade because a row with another reference replaces it.

Such a cancellation carries the terms of the replacing row, not those of the cancelled trade.
"""
_MAX_SHOWN_DIGITS: Final = 11
"""The maximum digits that a spreadsheet shows without an exponent."""
DERIVED_REFERENCE: Final = re.compile(
    r"(?P<identity>~(?P<account>[a-z2-7]{6})-(?P<date>[0-9]{8})-[a-z2-7]{12})-(?P<day>[a-z2-7]{5})"
)
"""Matches the reference that ``unreferenced.py`` gives a row without one."""
_LEADING_ZEROS: Final = re.compile(r"^0+(?=\d+$)")


def reference_salt(reference: str, day: int | None = None) -> bytes:
    """Return a reference's salt. It ignores letter case, width and leading zeros, which spreadsheets change.

    ``day`` is the trade date of a reference that restarts each day.
    """
    if reference.startswith("~") and (derived := DERIVED_REFERENCE.fullmatch(reference)):
        return salt_of("trade", derived["identity"])
    key = (reference.strip() if reference.isascii() else normalise_characters(reference)).casefold()
    if key.startswith("0"):
        key = _LEADING_ZEROS.sub("", key)
    return salt_of("trade", key) if day is None else salt_of("trade", key, day)


def side_key(party: bytes, salt: bytes) -> bytes:
    """Return the key of a party's own side among an import's rows, since two parties may use the same reference."""
    return salt_of("side", party, salt)


def version_salt(salt: bytes, version: int) -> bytes:
    return salt_of("version", salt, version) if version else salt


def reversal_id(trade: bytes, seller: bytes, buyer: bytes, reference: str, trade_day: int) -> bytes | None:
    """Return the identifier that an instruction's reversal would have; None unless an import has entered it."""
    for version in range(0, MAX_VERSION + 1, 2):
        for salt in (reference_salt(reference), reference_salt(reference, trade_day)):
            if object_id(Instruct.code, seller, version_salt(salt, version)) == trade:
                return object_id(Instruct.code, buyer, version_salt(salt, version + 1))
    return None


class ImportedTrade(NamedTuple):
    """A validated row of the trades table. ``amount`` is 0 for a delivery free of payment.

    ``action``: "", ``AMEND``, ``CANCEL`` or ``REPLACE``. With ``needs_original``, the trade that it corrects must be
    on the ledger. ``written``: the reference as the file has it, if that is not its plain form. ``doubt``: a column,
    and the cause for which the row cannot enter as a new trade. ``has_charges``: the amount may include charges.

    ``own`` is the seller or the buyer, if the row is known to be from its firm's books.

    With ``by``, the row is only that sender's side, and ``salt`` is its ``side_key``. ``as_both`` then has the salt and
    the calendar that an import of both sides gives the row, and ``is_daily`` says that references restart each day.

    ``venue`` and ``otc`` are the place of trade, which only a side carries. ``is_place_explicit``: it comes from the
    option or the column place_of_trade, and not from a descriptive column.
    """

    salt: bytes
    reference: str
    trade_day: int
    settle_day: int
    seller: bytes
    buyer: bytes
    asset: bytes
    quantity: int
    money: bytes
    amount: int
    calendar: str
    action: str = ""
    needs_original: bool = False
    written: str = ""
    version: int = 0
    doubt: tuple[str, str] | None = None
    has_charges: bool = False
    by: bytes = b""
    common_reference: str = ""
    is_daily: bool = False
    as_both: tuple[bytes, str] = (b"", "")
    own: bytes = b""
    tolerance: int | None = None
    venue: bytes = b""
    otc: bool = False
    is_place_explicit: bool = False

    @property
    def other(self) -> bytes:
        return self.buyer if self.own == self.seller else self.seller

    def own_side(self, market: Market, by: bytes = b"") -> ImportedTrade:
        """Return the row as its firm's side. ``by`` replaces its usual sender."""
        both, by = self.both_sides(), by or market.sender(self.own, self.other)
        calendar = both.calendar or market.register_calendar(self.asset).name
        return both._replace(by=by, salt=side_key(by, both.salt), calendar=calendar, as_both=(both.salt, both.calendar))

    def both_sides(self) -> ImportedTrade:
        return self._replace(by=b"", salt=self.as_both[0], calendar=self.as_both[1]) if self.by else self

    @property
    def id(self) -> bytes:
        if self.by:
            return self.instruct().id
        return object_id(Instruct.code, self.seller, version_salt(self.salt, self.version))

    @property
    def is_cancellation(self) -> bool:
        return self.action in (CANCEL, REPLACE)

    @property
    def terms(self) -> tuple[Any, ...]:
        """The trade's terms for comparison: its fields from the trade date to the calendar."""
        return self[2:11]

    def spellings(self) -> list[str]:
        """Return the spellings of the reference under which the trade may be on the ledger.

        Release 0.3.0 stored spreadsheet escapes such as ``="007"`` as part of the reference.
        """
        plain = plain_reference(self.reference)
        is_protected = plain.isdecimal() and (plain[0] == "0" or len(plain) > _MAX_SHOWN_DIGITS)
        spellings = (plain, self.reference, self.written, *(f'="{plain}"', f"'{plain}") * is_protected)
        return [each for each in dict.fromkeys(spellings) if 0 < len(each.encode()) <= 35]

    @property
    def legs(self) -> tuple[Leg, ...]:
        delivery = Leg(self.seller, self.buyer, self.asset, self.quantity)
        return (delivery, Leg(self.buyer, self.seller, self.money, self.amount)) if self.amount else (delivery,)

    def side_to_send(self, market: Market) -> Instruct:
        """Return the side to send: with its market's cash tolerance, unless it has its own."""
        return self.instruct(market.calendars[self.calendar].cash_tolerances)

    def instruct(self, market_tolerances: Iterable[CashTolerance] = ()) -> Instruct:
        legs = self.legs
        if self.by:
            return build_side(
                self.by,
                self.other,
                legs,
                own_reference=self.reference,
                common_reference=self.common_reference,
                trade_day=self.trade_day,
                settle_day=self.settle_day,
                calendar=self.calendar,
                money=self.money if self.amount else b"",
                market_tolerances=market_tolerances,
                tolerance=self.tolerance,
                salt=self.salt if self.is_daily else b"",
                venue=self.venue,
                otc=self.otc,
            )
        salt = version_salt(self.salt, self.version)
        terms = (self.reference, self.trade_day, self.settle_day, self.calendar)
        return Instruct(self.seller, salt, Origin.PARTY, self.buyer, *terms, 0, len(legs), legs)

    def operations(self) -> tuple[Instruct, Affirm]:
        """Return the operations that enter the trade as a matched instruction."""
        instruct = self.instruct()
        return instruct, Affirm(instruct.id, self.buyer, instruct.digest)

    def changes(self) -> list[tuple[Position, int]]:
        """Return the changes of holdings when the trade settles."""
        seller, buyer, asset, quantity, money, amount = self[4:10]
        changes = [((seller, asset), -quantity), ((buyer, asset), quantity)]
        if amount:
            changes += ((buyer, money), -amount), ((seller, money), amount)
        return [each for each in changes if each[0][0] == self.own] if self.by else changes


class Plan(NamedTuple):
    """The plan by which a row undoes the trade ``booked`` on the ledger.

    ``step`` is ``cancel``, ``reverse``, or "" if the trade is undone already. ``was`` is the first term that the row
    changes. ``cancellers`` are the ``participants`` that have yet to cancel. For an own side, ``step`` may be
    ``CORRECT``, and ``cancellers`` has only the counterparty of a matched trade. ``is_held``: it needs no hold.
    ``counterparty`` is set if a correction changes it, and ``participants`` has only the firm's account.
    ``replaced`` has the terms that a correction was planned on, if the rules can guard them. ``kept_legs`` are
    the legs of the corrected side with the charges that it keeps, as tuples.
    """

    booked: ImportedTrade
    step: str
    was: str
    instruction: bytes = b""
    participants: tuple[bytes, ...] = ()
    cancellers: tuple[bytes, ...] = ()
    is_held: bool = False
    counterparty: bytes = b""
    replaced: TermVersions = ()
    kept_legs: tuple[tuple[bytes, bytes, bytes, int], ...] = ()

    @classmethod
    def of(cls, stored: tuple[Any, ...]) -> Plan:
        return cls(ImportedTrade(*stored[0]), *stored[1:])

    def stored(self) -> tuple[Any, ...]:
        return tuple(self.booked), *self[1:]

    def reversal(self) -> ImportedTrade:
        """Return the opposite trade. It has the same dates, so that market claims return any income as well."""
        booked = self.booked
        return booked._replace(seller=booked.buyer, buyer=booked.seller, calendar="", version=booked.version + 1)
