"""The 65 fields of a transaction report under MiFIR (Delegated Regulation (EU) 2017/590, "RTS 22", Annex I, Table 2).

The ledger sees settlement, and the report is about execution. So this is the ledger's part of a report and no filing.
``FIELDS`` says of each field where it comes from, or why the ledger cannot know it.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from decimal import Decimal
from functools import cache, lru_cache, partial
from types import MappingProxyType
from typing import Final

from p2pledger.market.conditions.instruments import instrument_of
from p2pledger.market.conditions.parties import party_named
from p2pledger.market.index.past import Past
from p2pledger.market.reading.access import Reading
from p2pledger.market.rule import require_asset
from p2pledger.oversight.reports.instructions import Instructions
from p2pledger.oversight.reports.names import find_party, party_text
from p2pledger.oversight.reports.trades import SettledTrade
from p2pledger.oversight.reports.transaction_formats import valid_number, valid_text
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.text.dates import day_text, time_text


@dataclass(frozen=True, slots=True)
class ReportField:
    """A field of an RTS 22 report, and whether the ledger knows it: ``known`` is yes, partly or no.

    ``note`` gives the field's source, or says why the ledger lacks it.
    """

    number: int
    name: str
    known: str
    note: str


@dataclass(frozen=True, slots=True)
class ReportedTrade:
    """A trade's RTS 22 fields that the ledger can fill, each prefixed with its number, and the parties' names.

    ``missing`` lists the fields among them that this trade lacks, or has only in part. A value that does not have
    its field's format is left out, except that field 28 has the trade date of an instruction.
    """

    f1_status: str
    f2_reference: str
    f3_venue_reference: str
    f4_executing_entity: str
    f7_buyer: str
    f16_seller: str
    f28_trading_time: str
    f30_quantity: Decimal | None
    f33_price: Decimal | None
    f34_price_currency: str
    f35_net_amount: Decimal | None
    f36_venue: str
    f41_instrument: str
    f42_instrument_name: str
    f43_classification: str
    f44_notional_currency: str
    f54_maturity_date: str
    buyer: str
    seller: str
    venue: str
    missing: tuple[int, ...]


_PERSON: Final = "no", "the ledger keeps no personal data"
_FIRM: Final = "no", "only the firm knows it"
_DERIVATIVE: Final = "no", "for derivatives; this report covers securities"
_DESCRIBED: Final = "partly", "if the depository has described the instrument; not needed for a listed one"


def _side(who: str, decision: str) -> tuple[tuple[str, str, str], ...]:
    personal = ("first names", "surnames", "date of birth")
    return (
        (f"{who} identification code", "partly", "the LEI of the account's owner, not of a client behind it"),
        (f"Country of the branch for the {who.lower()}", *_FIRM),
        *((f"{who}: {each}", *_PERSON) for each in personal),
        (f"{who} decision maker code", *_FIRM),
        *((f"{decision} decision maker: {each}", *_PERSON) for each in personal),
    )


_TABLE: Final = (
    ("Report status", "yes", "NEWT: a settled trade is never cancelled"),
    ("Transaction reference number", "yes", "from the identifier of the instruction, transaction or block"),
    (
        "Trading venue transaction identification code",
        "partly",
        "an order book's trade, or the venue's reference",
    ),
    ("Executing entity identification code", "partly", "the LEI of the party for which the report is made"),
    ("Investment firm covered by Directive 2014/65/EU", *_FIRM),
    ("Submitting entity identification code", *_FIRM),
    *_side("Buyer", "Buy"),
    *_side("Seller", "Sell"),
    ("Transmission of order indicator", *_FIRM),
    ("Transmitting firm identification code for the buyer", *_FIRM),
    ("Transmitting firm identification code for the seller", *_FIRM),
    (
        "Trading date time",
        "partly",
        "only the day for an instruction, and nothing for transfers; else the block's time",
    ),
    ("Trading capacity", *_FIRM),
    ("Quantity", "yes", "in units"),
    ("Quantity currency", "no", "the ledger counts units, not nominal values"),
    ("Derivative notional increase/decrease", *_DERIVATIVE),
    ("Price", "partly", "payment divided by quantity: accrued interest and commission cannot be taken out"),
    ("Price currency", "partly", "of the payment; unknown in a basket"),
    ("Net amount", "partly", "the payment, for debt instruments only; unknown in a basket"),
    ("Venue", "partly", "the ledger knows the venue's name; you give its MIC"),
    ("Country of the branch membership", *_FIRM),
    ("Up-front payment", *_DERIVATIVE),
    ("Up-front payment currency", *_DERIVATIVE),
    ("Complex trade component id", *_FIRM),
    ("Instrument identification code", "yes", "the ISIN"),
    ("Instrument full name", "yes", "the name of the asset"),
    ("Instrument classification", *_DESCRIBED),
    ("Notional currency 1", *_DESCRIBED),
    ("Notional currency 2", *_DERIVATIVE),
    ("Price multiplier", *_DERIVATIVE),
    ("Underlying instrument code", *_DERIVATIVE),
    ("Underlying index name", *_DERIVATIVE),
    ("Term of the underlying index", *_DERIVATIVE),
    ("Option type", *_DERIVATIVE),
    ("Strike price", *_DERIVATIVE),
    ("Strike price currency", *_DERIVATIVE),
    ("Option exercise style", *_DERIVATIVE),
    ("Maturity date", *_DESCRIBED),
    ("Expiry date", *_DERIVATIVE),
    ("Delivery type", *_DERIVATIVE),
    ("Investment decision within firm", *_FIRM),
    ("Country of the branch responsible for the investment decision", *_FIRM),
    ("Execution within firm", *_FIRM),
    ("Country of the branch supervising the execution", *_FIRM),
    ("Waiver indicator", "no", "only the venue knows it"),
    ("Short selling indicator", "no", "the seller may hold or borrow securities outside the ledger"),
    ("OTC post-trade indicator", *_FIRM),
    ("Commodity derivative indicator", *_DERIVATIVE),
    ("Securities financing transaction indicator", "no", "the ledger does not store the purpose of an instruction"),
)
FIELDS: Final = tuple(ReportField(number, *field) for number, field in enumerate(_TABLE, 1))


def is_debt(trade: SettledTrade, cfi: str) -> bool | None:
    """Return whether a security is debt, by its CFI code or else a Chinese ISIN's category letter; None if unknown."""
    return cfi.startswith("D") if cfi else {b"CND": True, b"CNE": False}.get(trade.security[:3])


def is_listed(venue: str) -> bool:
    """Return whether the venue code in field 36 implies a listed instrument.

    XOFF means a listed instrument that was traded off venue, and XXXX an unlisted one.
    """
    return venue not in ("", "XXXX")


def without_financing(
    past: Past, read: Reading, settled: Iterable[SettledTrade], is_financing: Callable[[Sequence[bytes]], bool]
) -> Iterator[SettledTrade]:
    """Leave out securities financing and collateral, which are not transactions (RTS 22, Article 2(5)).

    ``is_financing`` gets the identifiers of a trade's instructions.
    """
    instructions = Instructions(past, read)
    for trade in settled:
        if trade.way == "instruction":
            if is_financing([trade.id, *instructions.at(trade.id, trade.height).row.followers]):
                continue
        yield trade


def transaction_report(
    read: Reading,
    settled: Iterable[SettledTrade],
    *,
    party: bytes = b"",
    mics: Mapping[str, str] = MappingProxyType({}),
) -> Iterator[ReportedTrade]:
    """Yield the RTS 22 report line of each trade.

    ``party`` is the executing entity. ``mics`` maps a venue's name to its ISO 10383 code.
    """
    books = read.books
    asset_of, described = cache(partial(require_asset, books)), cache(partial(instrument_of, books))
    valid = lru_cache(65_536)(valid_text)

    @lru_cache(65_536)
    def lei_of(name: str) -> str:
        row = party_named(books, find_party(books, name))
        return "" if row is None else valid_text(4, row.lei)

    entity = lei_of(party_text(read.known, party)) if party else ""
    for trade in settled:
        buyer, seller, mic = lei_of(trade.buyer), lei_of(trade.seller), valid(36, mics.get(trade.venue, ""))
        instrument, is_timed = described(trade.security), trade.way not in ("instruction", "transfer")
        isin, name = valid(41, asset_text(trade.security).partition("@")[0]), valid(42, asset_of(trade.security).name)
        cfi, notional_currency = (instrument.cfi, valid(44, instrument.currency)) if instrument else ("", "")
        maturity = valid(54, day_text(instrument.maturity_day)) if instrument and instrument.maturity_day else ""
        reference, debt = valid_text(3, trade.reference) if trade.venue else "", is_debt(trade, cfi)
        quantity, price = valid_number(30, trade.quantity), valid_number(33, trade.price)
        currency = valid(34, asset_text(trade.money).partition("@")[0])
        net_amount = valid_number(35, trade.value) if debt else None
        there: dict[int, object] = {
            3: reference or not trade.venue, 4: entity, 7: buyer, 16: seller, 28: is_timed, 30: quantity,
            33: price is not None, 34: currency, 35: debt is False or net_amount is not None, 36: mic, 41: isin,
        }  # fmt: skip
        if not (is_listed(mic) if mic else trade.venue) and not (instrument and instrument.mic):
            there |= {42: name, 43: cfi, 44: notional_currency, 54: debt is False or maturity}
        yield ReportedTrade(
            "NEWT",
            f"T{trade.id[:20].hex().upper()}P{trade.part}",
            reference,
            entity,
            buyer,
            seller,
            time_text(trade.time_ms) if is_timed else day_text(trade.trade_day) if trade.trade_day else "",
            quantity,
            price,
            currency,
            net_amount,
            mic,
            isin,
            name,
            cfi,
            notional_currency,
            maturity,
            trade.buyer,
            trade.seller,
            trade.venue,
            tuple(sorted(number for number, value in there.items() if not value)),
        )
