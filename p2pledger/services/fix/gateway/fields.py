"""Reads the fields of a request, and refuses those that the ledger cannot honour.

Each message has a list of the tags that it may carry. Any other tag is refused by name, so no instruction is ignored.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping
from datetime import date
from enum import Enum, auto
from fractions import Fraction
from functools import lru_cache
from typing import Any, Final

from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.errors import PeerFault
from p2pledger.primitives.market.trading import Side
from p2pledger.services.fix.message import DECIMAL, Fields, Message, Reject
from p2pledger.services.fix.tags import Tag

NO_SYMBOL: Final = "[N/A]"
ISIN: Final = "4"
"""The SecurityIDSource of an ISIN."""
SIDES: Final = {"1": Side.BUY, "2": Side.SELL}
_MAX_DECIMALS: Final = 32
_EPOCH: Final = date(1970, 1, 1).toordinal()


class Cause(Enum):
    """Why a request is refused. ``reports.py`` has the code of each cause in each answer."""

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


class Refusal(PeerFault):
    """A request is refused with the answer of its own type: 8, 9, AR or P."""

    code = "fix_refusal"

    def __init__(self, cause: Cause, text: str) -> None:
        super().__init__(text)
        self.cause, self.text = cause, text


def tags(names: str) -> frozenset[int]:
    return frozenset(Tag[name].value for name in names.split())


COMMON: Final = tags(
    """Symbol SecurityID SecurityIDSource Side Account Currency SettlCurrency PriceType TransactTime
    SecurityDesc SecurityType CFICode Product Issuer NoSecurityAltID SecurityAltID SecurityAltIDSource
    NoPartyIDs PartyID PartyIDSource PartyRole NoPartySubIDs PartySubID PartySubIDType AcctIDSource AccountType
    ClOrdID SecondaryClOrdID OrderID SecondaryOrderID OrderCapacity OrderRestrictions CustOrderCapacity ComplianceID
    SolicitedFlag Text EncodedTextLen EncodedText"""
)
"""The instrument and the account, and descriptions that ask for nothing."""


def named(tag: int) -> str:
    try:
        return f"{Tag(tag).name} ({tag:d})"
    except ValueError:
        return f"tag {tag}"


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


def require_supported(message: Message, known: Collection[int], choices: Mapping[int, Collection[str]]) -> None:
    """Refuse a tag that is not ``known``, and a value that is not among its tag's ``choices``."""
    if Tag.DeliverToCompID in message.header.values:
        raise Refusal(Cause.UNSUPPORTED, f"{named(Tag.DeliverToCompID)} is not supported")
    has_groups = tuple in map(type, message.values.values())
    fields: Iterable[tuple[int, Any]] = walk(message) if has_groups else message.values.items()
    for tag, text in fields:
        if tag in choices:
            if text not in choices[tag]:
                supported = ", ".join(choices[tag])
                raise Refusal(Cause.UNSUPPORTED, f"{named(tag)} = {text[:32]} is not supported, only {supported}")
        elif tag not in known and not (text == "0" and named(tag).startswith("No")):
            raise Refusal(Cause.UNSUPPORTED, f"{named(tag)} is not supported")


def required(fields: Fields, tag: int) -> str:
    if not (text := fields.get(tag)):
        raise Refusal(Cause.OTHER, f"{named(tag)} is missing")
    return text


def positive(fields: Fields, tag: int, cause: Cause) -> Fraction:
    """Return a required price, quantity or amount exactly."""
    required(fields, tag)
    if (value := Fraction(fields.decimal(tag))) <= 0:
        raise Refusal(cause, f"{named(tag)} must be above zero")
    return value


@lru_cache(maxsize=4_096)
def _scaled(text: str, decimals: int) -> int:
    """Return a decimal text as a count of 10^-decimals; 0 unless that is a whole number above zero."""
    whole, _, fraction = text.partition(".")
    count, rest = divmod(int(whole + fraction) * 10**decimals, 10 ** len(fraction))
    return 0 if rest or count < 0 else count


def require_positive(fields: Fields, tag: int, cause: Cause) -> None:
    """Like ``positive``, without the cost of a fraction."""
    if not (DECIMAL.fullmatch(text := fields.get(tag)) and _scaled(text, _MAX_DECIMALS)):
        positive(fields, tag, cause)


def units(fields: Fields, tag: int, decimals: int, cause: Cause) -> int:
    """Return a required number as a count of 10^-decimals. It is never rounded."""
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
    return "" if (symbol := fields.get(Tag.Symbol)) == NO_SYMBOL else symbol


def isin_of(fields: Fields) -> str:
    if (isin := fields.get(Tag.SecurityID)) and fields.get(Tag.SecurityIDSource) != ISIN:
        raise Refusal(Cause.INSTRUMENT, f"{named(Tag.SecurityID)} needs {named(Tag.SecurityIDSource)} = 4 (ISIN)")
    return isin


def party_in_role(fields: Fields, role: int) -> str:
    """Return the PartyID with this PartyRole, or ""."""
    found = {each.get(Tag.PartyID) for each in fields.group(Tag.NoPartyIDs) if each.get(Tag.PartyRole) == str(role)}
    if len(found) > 1:
        raise Refusal(Cause.ACCOUNT, f"two parties have {named(Tag.PartyRole)} = {role}")
    return found.pop() if found else ""


def account_of(fields: Fields) -> str:
    """Return Account, or else the party in the role of customer account, or ""."""
    account, customer = fields.get(Tag.Account), party_in_role(fields, 24) if Tag.NoPartyIDs in fields.values else ""
    if account and customer and account != customer:
        raise Refusal(Cause.ACCOUNT, f"{named(Tag.Account)} differs from the party with {named(Tag.PartyRole)} = 24")
    return account or customer


def refusal_of(error: Refusal | Reject) -> Refusal:
    """A dictionary may leave the format of a field unchecked, so that its reader raises ``Reject``."""
    return error if isinstance(error, Refusal) else Refusal(Cause.OTHER, error.text)


def wire_text(text: str, most: int = 512) -> str:
    """Return any text as a FIX value. Control characters and those beyond ISO 8859-1 are escaped."""
    if not (text.isascii() and text.isprintable()):
        text = "".join(each if each.isprintable() and each <= "\xff" else ascii(each)[1:-1] for each in text[:most])
    return text[:most]
