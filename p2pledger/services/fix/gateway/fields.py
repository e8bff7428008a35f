"""Reads the fields of a request, and refuses those that the ledger cannot honour.

``field_table.py`` has the tags that each message may carry. Any other is refused by name, so no instruction is ignored.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator
from datetime import date
from enum import Enum, auto
from fractions import Fraction
from functools import lru_cache
from itertools import filterfalse
from typing import Final

from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.errors import PeerFault
from p2pledger.primitives.market.trading import Side
from p2pledger.services.fix.gateway.field_table import TABLES, FieldTable, named
from p2pledger.services.fix.message import DECIMAL, Fields, Message, Reject
from p2pledger.services.fix.tags import Tag

NO_SYMBOL: Final = "[N/A]"
ISIN: Final = "4"
_EXCHANGE_SYMBOL: Final = "8"
"""Values of SecurityIDSource (22)."""
_COUNT: Final = re.compile("No[A-Z]")
"""Matches the name of a repeating group's count. An empty group requests nothing."""
SIDES: Final = {"1": Side.BUY, "2": Side.SELL}
_DELIVER_TO, _SYMBOL, _SECURITY_ID, _ACCOUNT, _PARTIES = map(
    int, (Tag.DeliverToCompID, Tag.Symbol, Tag.SecurityID, Tag.Account, Tag.NoPartyIDs)
)
"""Tags that every order reads, cached because looking up an enumeration member is slow."""
_MAX_DECIMALS: Final = 32
_EPOCH: Final = date(1970, 1, 1).toordinal()


class Cause(Enum):
    """The reason why a request is refused. ``reports.py`` maps each reason to the FIX code of each reply type."""

    OTHER = auto()
    UNSUPPORTED = auto()
    DUPLICATE = auto()
    STALE = auto()
    INSTRUMENT = auto()
    ACCOUNT = auto()
    QUANTITY = auto()
    PRICE = auto()
    PRICE_LIMIT = auto()
    TICK = auto()
    CLOSED = auto()
    LIMIT = auto()
    NOT_FILLED = auto()
    UNKNOWN_RECORD = auto()
    TOO_LATE = auto()
    PENDING_CANCEL = auto()
    MISMATCH = auto()
    UNAVAILABLE = auto()


class Refusal(PeerFault):
    """The refusal of a request, which is answered with the reply type that belongs to the request.

    ``tag`` is the field at fault, for reply types that have a code for it.
    """

    code = "fix_refusal"

    def __init__(self, cause: Cause, text: str, tag: int = 0) -> None:
        super().__init__(text)
        self.cause, self.text, self.tag = cause, text, tag


def walk(fields: Fields) -> Iterator[tuple[int, str]]:
    """Yield each tag with its text, also those inside groups."""
    for tag, value in fields.items():
        yield tag, fields.get(tag)
        for entry in () if isinstance(value, str) else value:
            yield from walk(entry)


def drop(fields: Fields, ignored: Collection[int]) -> None:
    """Remove these tags, also inside groups."""
    for tag in list(fields.values):
        if tag in ignored:
            fields[tag] = None
        for entry in fields.group(tag):
            drop(entry, ignored)


def require_supported(message: Message) -> None:
    """Refuse a field that the message's table lacks, and a value that is not among its field's choices."""
    if (table := TABLES[message.type]).is_open:
        return
    if _DELIVER_TO in message.header.values:
        raise Refusal(Cause.UNSUPPORTED, f"{named(Tag.DeliverToCompID)} is not supported")
    _require_in(table, message)


def _require_in(table: FieldTable, fields: Fields) -> None:
    values = fields.values
    for tag in filterfalse(table.unchecked.__contains__, values):
        text, choice = fields.get(tag), table.choices.get(tag)
        if choice is None and not (text == "0" and _COUNT.match(named(tag))):
            raise Refusal(Cause.UNSUPPORTED, f"{named(tag)} is not supported", tag)
        if choice is not None and not choice.has(text):
            raise Refusal(Cause.UNSUPPORTED, f"{named(tag)} = {text[:32]} is not supported, only {choice.words}", tag)
    for tag in values if tuple in map(type, values.values()) else ():
        for entry in fields.group(tag):
            _require_in(table, entry)


def required(fields: Fields, tag: int) -> str:
    if not (text := fields.get(tag)):
        raise Refusal(Cause.OTHER, f"{named(tag)} is missing")
    return text


def positive(fields: Fields, tag: int, cause: Cause) -> Fraction:
    """Return the exact value of a required price, quantity or amount, which must be positive."""
    required(fields, tag)
    if (value := Fraction(fields.decimal(tag))) <= 0:
        raise Refusal(cause, f"{named(tag)} must be above zero")
    return value


@lru_cache(maxsize=4_096)
def _scaled(text: str, decimals: int) -> int:
    """Convert a decimal text to units of 10^-decimals. Return 0 unless the result is a positive whole number."""
    whole, _, fraction = text.partition(".")
    count, rest = divmod(int(whole + fraction) * 10**decimals, 10 ** len(fraction))
    return 0 if rest or count < 0 else count


def require_positive(fields: Fields, tag: int, cause: Cause) -> None:
    """Validate a field as ``positive`` does, without building a fraction."""
    if not (DECIMAL.fullmatch(text := fields.get(tag)) and _scaled(text, _MAX_DECIMALS)):
        positive(fields, tag, cause)


def units(fields: Fields, tag: int, decimals: int, cause: Cause) -> int:
    """Return a required number in units of 10^-decimals. It is never rounded."""
    if not (DECIMAL.fullmatch(text := fields.get(tag)) and (count := _scaled(text, decimals))):
        positive(fields, tag, cause)
        raise Refusal(cause, f"{named(tag)} has more than {decimals} decimals")
    if count > U64_MAX:
        raise Refusal(cause, f"{named(tag)} is too large")
    return count


def day(fields: Fields, tag: int) -> int:
    """Return a required date as days since 1970."""
    required(fields, tag)
    if (days := fields.day(tag).toordinal() - _EPOCH) < 0:
        raise Refusal(Cause.OTHER, f"{named(tag)} is before 1970")
    return days


def symbol_of(fields: Fields) -> str:
    if (symbol := fields.get(_SYMBOL)) and symbol != NO_SYMBOL:
        return symbol
    return fields.get(Tag.SecurityID) if fields.get(Tag.SecurityIDSource) == _EXCHANGE_SYMBOL else ""


def isin_of(fields: Fields) -> str:
    """Return the ISIN in SecurityID, or "". Refuse other identifiers that might differ from Symbol."""
    if not (code := fields.get(_SECURITY_ID)) or (source := fields.get(Tag.SecurityIDSource)) == ISIN:
        return code
    if source != _EXCHANGE_SYMBOL or code != symbol_of(fields):
        what = f"{named(Tag.SecurityID)} needs {named(Tag.SecurityIDSource)} = 4 (ISIN), or 8 if it is the symbol"
        raise Refusal(Cause.INSTRUMENT, what)
    return ""


def party_in_role(fields: Fields, role: int) -> str:
    """Return the PartyID with this PartyRole, or ""."""
    found = {each.get(Tag.PartyID) for each in fields.group(Tag.NoPartyIDs) if each.get(Tag.PartyRole) == str(role)}
    if len(found) > 1:
        raise Refusal(Cause.ACCOUNT, f"two parties have {named(Tag.PartyRole)} = {role}")
    return found.pop() if found else ""


def account_of(fields: Fields) -> str:
    """Return Account, or else the party in the role of customer account, or ""."""
    account, customer = fields.get(_ACCOUNT), party_in_role(fields, 24) if _PARTIES in fields.values else ""
    if account and customer and account != customer:
        raise Refusal(Cause.ACCOUNT, f"{named(Tag.Account)} differs from the party with {named(Tag.PartyRole)} = 24")
    return account or customer


def refusal_of(error: Refusal | Reject) -> Refusal:
    """Return an error as a ``Refusal``.

    A ``Reject`` occurs here when a malformed field is read whose format the dictionary did not check.
    """
    return error if isinstance(error, Refusal) else Refusal(Cause.OTHER, error.text)


def wire_text(text: str, most: int = 512) -> str:
    """Return any text as a FIX value. Control characters and those beyond ISO 8859-1 are escaped."""
    if not (text.isascii() and text.isprintable()):
        text = "".join(each if each.isprintable() and each <= "\xff" else ascii(each)[1:-1] for each in text[:most])
    return text[:most]
