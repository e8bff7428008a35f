"""Translates TradeCaptureReport (AE) into a settlement instruction, and AllocationInstruction (J) into its allocation.

FIX 4.4 has a trade's currency and amounts in each side, and FIX 5.0 SP2 some of them in the body. Both are read, and
must agree.
"""

from __future__ import annotations

import logging
import re
from collections.abc import Awaitable
from decimal import Decimal
from fractions import Fraction
from typing import Final

from p2pledger.client.api.preparing.own_sides import fetch_side_status
from p2pledger.client.api.preparing.places import StatedPlace, fetch_place_of_trade
from p2pledger.client.api.reading.firm_trades import fetch_whole_trade, find_piece
from p2pledger.client.api.views.base import Viewed
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.market.reading.days import settlement_day
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.decimals import exactly, make_context
from p2pledger.primitives.market.fails import AllocateBlock, Allocation
from p2pledger.primitives.market.instructions import Instruct, Leg, Origin, fit_own_reference
from p2pledger.primitives.market.sides import build_side
from p2pledger.primitives.market.trading import Side
from p2pledger.primitives.responses.firm_trade import FirmTrade
from p2pledger.primitives.responses.trading import BookLine
from p2pledger.primitives.text.amounts import amount_of, amount_text
from p2pledger.primitives.text.dates import day_text
from p2pledger.services.face_values import SET_FACE_VALUE_HINT
from p2pledger.services.fix.gateway.config import SessionConfig
from p2pledger.services.fix.gateway.field_table import named
from p2pledger.services.fix.gateway.fields import (
    SIDES,
    Cause,
    Refusal,
    account_of,
    day,
    party_in_role,
    positive,
    require_supported,
    required,
    units,
    walk,
)
from p2pledger.services.fix.gateway.market import Market, code_of
from p2pledger.services.fix.message import Fields, Message
from p2pledger.services.fix.tags import Tag
from p2pledger.services.trade_amounts import CHARGES_AT_A_VENUE, STATE_CHARGES_HINT, Amount, Mismatch, TradeAmounts

_log: Final = logging.getLogger("p2pledger.fix")
_BUSINESS_DAYS: Final = {"1": 0, "2": 1, "3": 2, "4": 3, "5": 4, "9": 5}
"""The business days from the trade date to the settlement date, by SettlType."""
_CONTRA_FIRM: Final = 17
_COMM_CURRENCY: Final = 479
_MAX_REFERENCE_BYTES: Final = 35
_MAX_ALLOCATIONS: Final = 128
_SAME_AS: Final[dict[int, int]] = {
    Tag.SideLastQty: Tag.LastQty,
    Tag.SideCurrency: Tag.Currency,
    Tag.SideSettlCurrency: Tag.SettlCurrency,
    Tag.SideGrossTradeAmt: Tag.GrossTradeAmt,
    Tag.SettlCurrAmt: Tag.NetMoney,
    Tag.TotalAccruedInterestAmt: Tag.AccruedInterestAmt,
}
"""Maps a tag to another tag that must have the same value, such as SideLastQty to LastQty.

They are equivalent because a trade has one currency, and each side has the whole quantity.
"""


def is_cancellation(report: Message) -> bool:
    return report.get(Tag.TradeReportTransType) == "1" or report.get(Tag.TradeReportType) == "6"


def check_trade(report: Message) -> None:
    """Validate a TradeCaptureReport (AE), as far as that is possible without the ledger."""
    require_supported(report)
    if is_cancellation(report):
        required(report, Tag.TradeReportRefID)
        return
    if Tag.TradeReportRefID in report or report.get(Tag.ExecType) in ("4", "H"):
        what = f"{named(Tag.TradeReportRefID)} or {named(Tag.ExecType)} marks the report as a cancellation"
        raise Refusal(Cause.UNSUPPORTED, f"{what}, which needs {named(Tag.TradeReportTransType)} = 1")
    positive(report, Tag.LastQty, Cause.QUANTITY)
    _agreed(report, Tag.LastQty)
    positive(report, Tag.LastPx, Cause.PRICE)
    day(report, Tag.TradeDate)
    sides = [required(each, Tag.Side) for each in report.group(Tag.NoSides)]
    if not sides or len(set(sides)) != len(sides):
        raise Refusal(Cause.OTHER, f"{named(Tag.NoSides)} must have one side, or a buyer and a seller")
    if Tag.SettlDate not in report and report.get(Tag.SettlType) not in _BUSINESS_DAYS:
        raise Refusal(
            Cause.OTHER, f"{named(Tag.SettlDate)} is missing, and {named(Tag.SettlType)} does not determine a date"
        )
    if len(report.get(Tag.TrdMatchID).encode()) > _MAX_REFERENCE_BYTES:
        raise Refusal(Cause.OTHER, f"{named(Tag.TrdMatchID)} has more than {_MAX_REFERENCE_BYTES} bytes")


def _agreed(message: Message, *wanted: Tag) -> Fields:
    """Collect the ``wanted`` fields from anywhere in a message, including equivalent tags.

    Raises Refusal if a field has two different values.
    """
    found = Fields()
    for given, text in walk(message):
        if (tag := _SAME_AS.get(given, given)) in wanted:
            is_number = tag not in (Tag.Currency, Tag.SettlCurrency)
            if tag in found and (
                found.decimal(tag) != Fields({given: text}).decimal(given) if is_number else found[tag] != text
            ):
                names = " or ".join(named(each) for each, same in [(tag, tag), *_SAME_AS.items()] if same == tag)
                raise Refusal(Cause.MISMATCH, f"{names} is given with two different values")
            found[tag] = text
    return found


def _currency(message: Message) -> str:
    found = set(_agreed(message, Tag.Currency, Tag.SettlCurrency).values.values())
    if len(found) > 1:
        raise Refusal(Cause.UNSUPPORTED, f"{named(Tag.SettlCurrency)} differs from {named(Tag.Currency)}")
    return str(found.pop()) if found else ""


async def _notation(
    market: Market, message: Message, security: bytes, book: BookLine | None, *, requires_face_value: bool = False
) -> TradeAmounts:
    """Return the meaning of a message's quantities and prices, as amounts without any.

    Beside a price in percent, a quantity is a face amount. Released clients count 1 for each unit of a security
    without a face value, so that is assumed unless it is required, or lots or a book's price suggest otherwise.
    """
    lot_size = Decimal(1)
    if message.get(Tag.QtyType) == "1":
        positive(message, Tag.ContractMultiplier, Cause.QUANTITY)
        lot_size = message.decimal(Tag.ContractMultiplier)
    elif Tag.ContractMultiplier in message and message.decimal(Tag.ContractMultiplier) != 1:
        what = f"{named(Tag.ContractMultiplier)} is not supported without {named(Tag.QtyType)} = 1"
        raise Refusal(Cause.UNSUPPORTED, what, Tag.ContractMultiplier)
    notation, price_type = TradeAmounts(Decimal(0), lot_size=lot_size), message.get(Tag.PriceType)
    if price_type == "2" or not (price_type or Tag.LastPx in message or Tag.AvgPx in message):
        return notation
    if price_type and (face_value := await market.face_value(security)) == 1:
        return notation._replace(price_per=100)
    books = [book] if book else await market.books_of(security)
    quoted = {each.quoted_per for each in books}
    if not price_type:
        if len(quoted) > 1:
            why = "because the security's books quote prices for different quantities"
            raise Refusal(Cause.PRICE, f"{named(Tag.PriceType)} is needed, {why}")
        return notation._replace(price_per=quoted.pop() if quoted else 1)
    if face_value is None:
        if 100 in quoted:  # The venue itself takes a price in percent to be for 100 units.
            return notation._replace(price_per=100)
        if requires_face_value or lot_size != 1 or any(_is_far_below_book(message, each) for each in books):
            what = f"{named(Tag.PriceType)} = 1 needs the face value of one unit"
            raise Refusal(Cause.QUANTITY, f"{what}. {SET_FACE_VALUE_HINT}")
        if security not in market.warned_securities:
            market.warned_securities.add(security)
            _log.warning("%s has no face value, so 1 is assumed. %s", code_of(security), SET_FACE_VALUE_HINT)
        return notation._replace(price_per=100)
    if not face_value:
        raise Refusal(Cause.QUANTITY, f"the face value is unknown since a split. {SET_FACE_VALUE_HINT}")
    if 100 in quoted:
        what = f"{named(Tag.PriceType)} = 1 may mean percent of the face value, or 100 units as in the security's book"
        raise Refusal(Cause.PRICE, what)
    return notation._replace(is_face_amount=True, is_percent=True, face_value=face_value)


@exactly
def _is_far_below_book(message: Message, book: BookLine) -> bool:
    """Return whether a price, if it is for 100 units, is less than a fifth of the book's reference price."""
    reference = Decimal(book.reference_price or 0) * 100 / book.quoted_per
    return Tag.LastPx in message and 5 * message.decimal(Tag.LastPx) < reference


def _quantity(fields: Fields, tag: Tag, notation: TradeAmounts, decimals: int) -> int:
    """Return a quantity in the security's smallest units."""
    if not notation.is_face_amount and notation.lot_size == 1:
        return units(fields, tag, decimals, Cause.QUANTITY)
    whole = notation._replace(quantity=fields.decimal(tag)).units()
    if (count := Fraction(whole) * 10**decimals).denominator != 1 or count > U64_MAX:
        shown = make_context(12).plus(whole)
        raise Refusal(Cause.QUANTITY, f"{named(tag)} makes {shown:g} units, which the security cannot have")
    return int(count)


def _charges(market: Market, report: Message, currency: str, place: StatedPlace) -> tuple[Amount, ...]:
    """Return the commissions and fees that the net money includes: a buyer's are added, and a seller's deducted."""
    found = []
    is_foreign = any(text != currency for tag, text in walk(report) if tag in (_COMM_CURRENCY, Tag.MiscFeeCurr))
    for side in (report, *report.group(Tag.NoSides)):
        for fields, tag in (side, Tag.Commission), *((each, Tag.MiscFeeAmt) for each in side.group(Tag.NoMiscFees)):
            if tag not in fields or not (value := fields.decimal(tag)):
                continue
            if place.venue:
                what = f"{named(tag)} is not supported if {named(Tag.LastMkt)} names a venue"
                raise Refusal(Cause.UNSUPPORTED, f"{what}: {CHARGES_AT_A_VENUE}. {STATE_CHARGES_HINT}", tag)
            is_commission = tag == Tag.Commission
            is_absolute = not is_commission or side.get(Tag.CommType) == "3"
            if market.is_venue or side is report or not is_absolute or is_foreign or Tag.NetMoney not in side:
                needs = f"{named(Tag.CommType)} = 3, " * is_commission
                needs += f"the trade's currency and the side's {named(Tag.NetMoney)}"
                what = f"{named(tag)} is supported only between the two sides of a broker's trade, with {needs}"
                raise Refusal(Cause.UNSUPPORTED, what, tag)
            found.append(Amount(value) if SIDES[side[Tag.Side]] is Side.BUY else Amount(value).negated())
    if len(found) != sum(tag in (Tag.Commission, Tag.MiscFeeAmt) and bool(x.strip("-0.")) for tag, x in walk(report)):
        raise Refusal(Cause.UNSUPPORTED, "a commission or fee is outside its repeating group")
    return tuple(found)


def _cash(message: Message, quantity: Tag, price: Tag, notation: TradeAmounts, decimals: int) -> int:
    """Return a trade's payment in smallest units, including accrued interest.

    The gateway never rounds: if quantity times price has too many decimals, the message must state the rounded amount.
    """
    given = _agreed(message, Tag.GrossTradeAmt, Tag.AccruedInterestAmt, Tag.NetMoney)
    has_rate = any(tag == Tag.AccruedInterestRate and text.strip("-0.") for tag, text in walk(message))
    if has_rate and Tag.AccruedInterestAmt not in given:
        raise Refusal(Cause.PRICE, f"{named(Tag.AccruedInterestRate)} needs {named(Tag.AccruedInterestAmt)}")

    def stated(tag: Tag, *, is_rounded: bool = False) -> Amount | None:
        if tag not in given:
            return None
        if (Fraction(given.decimal(tag)) * 10**decimals).denominator != 1:
            raise Refusal(Cause.PRICE, f"{named(tag)} has more than {decimals} decimals")
        return Amount(given.decimal(tag), rounding=amount_of(int(is_rounded), decimals))

    positive(message, price, Cause.PRICE)
    amounts = notation._replace(
        quantity=message.decimal(quantity),
        price=Amount(message.decimal(price)),
        gross=stated(Tag.GrossTradeAmt, is_rounded=True),
        accrued_interest=stated(Tag.AccruedInterestAmt),
        net=stated(Tag.NetMoney, is_rounded=Tag.GrossTradeAmt not in given),
    )
    try:
        amounts.check()
    except Mismatch as mismatch:
        what = f"{named(Tag.GrossTradeAmt)}, or {named(Tag.NetMoney)} less accrued interest"
        raise Refusal(Cause.PRICE, f"{what}, is not quantity times price: {mismatch}") from None
    if (cash := Fraction(amounts.payment()) * 10**decimals).denominator != 1:
        raise Refusal(
            Cause.PRICE, f"quantity times price has more than {decimals} decimals: give {named(Tag.GrossTradeAmt)}"
        )
    if not 0 < cash <= U64_MAX:
        raise Refusal(Cause.PRICE, "the payment is zero, negative or too large")
    return int(cash)


async def _sides(market: Market, session: SessionConfig, report: Message) -> tuple[bytes, bytes, bytes]:
    """Return the sender of the instruction, the buyer and the seller."""
    sides = {SIDES[each[Tag.Side]]: each for each in report.group(Tag.NoSides)}
    if market.is_venue:  # A venue's instruction needs nobody's affirmation, so the session must speak for both.
        if len(sides) != 2:
            raise Refusal(Cause.ACCOUNT, f"a venue's trade needs both sides in {named(Tag.NoSides)}")
        buyer, seller = [await market.own_account(session, account_of(sides[side])) for side in Side]
        return market.party, buyer, seller
    ours = [side for side, each in sides.items() if account_of(each) in session.accounts]
    unnamed = [side for side, each in sides.items() if not account_of(each)]
    if not ours and len(unnamed) > 1:
        raise Refusal(Cause.ACCOUNT, f"{named(Tag.Account)} is missing: it says which side is this session's")
    side = [*ours, *unnamed, *sides][0]
    own = await market.own_account(session, account_of(sides[side]))
    contra = party_in_role(sides[side], _CONTRA_FIRM)
    if not (text := account_of(sides.get(side.opposite, Fields())) or contra):
        what = f"give its side with {named(Tag.Account)}, or a party with {named(Tag.PartyRole)} = {_CONTRA_FIRM}"
        raise Refusal(Cause.ACCOUNT, f"the counterparty is missing: {what}")
    other = await market.any_account(session.accounts.get(text, text))
    return (own, own, other) if side is Side.BUY else (own, other, own)


async def instruction(market: Market, session: SessionConfig, report: Message, salt: bytes) -> Instruct:
    """Return the instruction of a new trade that has passed ``check_trade``."""
    by, buyer, seller = await _sides(market, session, report)
    security, book = await market.instrument(report)
    if not (currency := _currency(report) or (code_of(book.money) if book else "")):
        raise Refusal(Cause.INSTRUMENT, f"{named(Tag.Currency)} is missing")
    money = await market.asset(currency, [book.money] if book else [])
    notation = await _notation(market, report, security, book, requires_face_value=session.requires_face_value)
    place = await market.place_of_trade(report, security) or StatedPlace()
    notation = notation._replace(charges=_charges(market, report, currency, place))
    quantity = _quantity(report, Tag.LastQty, notation, market.decimals(security))
    cash = _cash(report, Tag.LastQty, Tag.LastPx, notation, market.decimals(money))
    calendar, trade_day = await market.calendar(security), day(report, Tag.TradeDate)
    if Tag.SettlDate in report:
        settle_day = day(report, Tag.SettlDate)
    else:
        settle_day = settlement_day(calendar, trade_day, _BUSINESS_DAYS[report[Tag.SettlType]])
    # Two parties' references must agree for a match, and only TrdMatchID is common to both.
    reference = report.get(Tag.TrdMatchID)
    if market.is_venue and not reference and len(report[Tag.TradeReportID]) <= _MAX_REFERENCE_BYTES:
        reference = report[Tag.TradeReportID]
    legs = Leg(seller, buyer, security, quantity), Leg(buyer, seller, money, cash)
    if market.is_venue:
        return Instruct(by, salt, Origin.VENUE, b"", reference, trade_day, settle_day, calendar.name, 0, 2, legs)
    return build_side(
        by,
        seller if by == buyer else buyer,
        legs,
        own_reference=fit_own_reference(report[Tag.TradeReportID]),
        common_reference=reference,
        trade_day=trade_day,
        settle_day=settle_day,
        calendar=calendar.name,
        money=money,
        market_tolerances=calendar.cash_tolerances,
        salt=salt,
        venue=place.venue,
        otc=place.otc,
    )


def check_allocation(message: Message) -> str:
    """Validate an AllocationInstruction (J) without the ledger, and return the text that names its trade."""
    require_supported(message)
    shares = message.group(Tag.NoAllocs)
    if not 0 < len(shares) <= _MAX_ALLOCATIONS:
        raise Refusal(Cause.OTHER, f"{named(Tag.NoAllocs)} must be from 1 to {_MAX_ALLOCATIONS}")
    if Tag.TotNoAllocs in message and message.integer(Tag.TotNoAllocs) != len(shares):
        raise Refusal(Cause.UNSUPPORTED, f"fragments are not supported: {named(Tag.TotNoAllocs)} is too high")
    total = sum(positive(each, Tag.AllocQty, Cause.QUANTITY) for each in shares)
    if total != positive(message, Tag.Quantity, Cause.QUANTITY):
        raise Refusal(Cause.QUANTITY, f"the sum of {named(Tag.AllocQty)} is not {named(Tag.Quantity)}")
    for each in shares:
        required(each, Tag.AllocAccount)
        for tag in (Tag.AllocPrice, Tag.AllocAvgPx):
            if tag in each and each.decimal(tag) != positive(message, Tag.AvgPx, Cause.PRICE):
                raise Refusal(
                    Cause.PRICE,
                    f"{named(tag)} differs from {named(Tag.AvgPx)}: every allocation gets the block's price",
                )
    trades = [each.get(Tag.ExecID) or each.get(Tag.TradeID) for each in message.group(Tag.NoExecs)]
    if not trades or any(re.fullmatch(r"[0-9]+E[0-9]+", each) for each in trades):
        what = f"name a captured trade in {named(Tag.NoExecs)}: fills of orders have already settled"
        raise Refusal(Cause.UNKNOWN_RECORD, f"{what}, and cannot be allocated")
    if len(trades) > 1:
        raise Refusal(Cause.UNSUPPORTED, f"{named(Tag.NoExecs)} must be 1: each trade is allocated separately")
    return trades[0]


def _require_parts(message: Message, payment: Fraction) -> None:
    """Refuse allocation amounts that are not exactly proportional to quantity, which is how the ledger divides them."""
    price = payment / positive(message, Tag.Quantity, Cause.QUANTITY)
    for each in message.group(Tag.NoAllocs):
        if positive(each, Tag.AllocNetMoney, Cause.PRICE) != price * positive(each, Tag.AllocQty, Cause.QUANTITY):
            raise Refusal(Cause.PRICE, f"{named(Tag.AllocNetMoney)} is not the account's exact part of the payment")


async def _if_readable[T](reading: Awaitable[Viewed[T]]) -> T | None:
    """Return a view of an instruction; None if the ledger lacks it, has retired it, or hides it from the tenant."""
    try:
        return (await reading).statement
    except RequestFailed as error:
        if error.code not in ("unknown_instruction", "retired", "not_entitled"):
            raise
        return None


async def find_trade(market: Market, identifier: bytes) -> FirmTrade | None:
    """Return an instruction's trade as its sender sees it; None if the tenant cannot read it."""
    return await _if_readable(market.client.firm_trade(identifier))


async def describe_unknown_place(market: Market, report: Message, trade: FirmTrade) -> str:
    """Say that a report's LastMkt was not applied; empty if it was, or if the field has no effect."""
    if is_cancellation(report) or not trade.deliveries:
        return ""
    if await market.place_of_trade(report, trade.deliveries[0].asset) != StatedPlace():
        return ""
    return f"{named(Tag.LastMkt)} = {report[Tag.LastMkt][:64]} is no venue of this security, so it was not applied"


async def _describe_place(market: Market, report: Message, identifier: bytes, trade: FirmTrade) -> str:
    """Describe a side that waits for its venue, a side or a venue's report in doubt, and a linked report."""
    if trade.status == "unmatched":
        may_have_status = trade.reason != "CMIS" or Tag.LastMkt in report
    else:
        may_have_status = market.is_venue and bool(trade.pair)
    if not may_have_status:
        return ""
    place = await fetch_place_of_trade(market.client, identifier)
    other = f"trade {place.trade.hex()[:16]}" if place.trade else "a trade that has ended"
    step = "its firms decide" if market.is_venue else "send it again with LastMkt or TrdMatchID"
    return {
        "awaits_report": f"it waits for the report of {place.name}",
        "in_doubt": f"it may be {other}: {step}",
        "linked_to_pair": f"linked to the firms' {other}",
    }.get(place.status, "")


async def describe_side(market: Market, report: Message, identifier: bytes, trade: FirmTrade) -> str:
    """Describe a side's link or doubt, and the payment that settles if a tolerance applies."""
    if place := await _describe_place(market, report, identifier, trade):
        return place
    if market.is_venue or not trade.pair or (side := await fetch_side_status(market.client, identifier)) is None:
        return ""
    notes = [f"linked to trade {side.trade.hex()[:16]}"] if side.state == "linked" else []
    if side.tolerance and (price := trade.amount):
        notes.append(f"payment {amount_text(price.agreed, price.decimals)}")
    return ", ".join(notes)


async def allocation(market: Market, session: SessionConfig, message: Message, block: bytes) -> AllocateBlock:
    """Return the operation of a message that ``check_allocation`` has passed."""
    if market.is_venue:
        raise Refusal(Cause.UNSUPPORTED, "a venue cannot allocate: the buyer or the seller signs, at its own gateway")
    security, book = await market.instrument(message)
    found = await _if_readable(market.client.instruction(block))
    own = {market.accounts[name] for name in session.accounts.values()}
    if found is None or not any(own & {leg.giver, leg.taker} for leg in found.legs):
        raise Refusal(Cause.UNKNOWN_RECORD, f"this session's accounts have no instruction {block.hex()}")
    if (delivery := next((leg for leg in found.legs if leg.asset == security), None)) is None:
        raise Refusal(Cause.MISMATCH, f"the trade does not deliver {code_of(security)}")
    account = delivery.taker if SIDES[message[Tag.Side]] is Side.BUY else delivery.giver
    if account not in own:
        raise Refusal(Cause.MISMATCH, f"{named(Tag.Side)} is the counterparty's side of the trade")
    notation = await _notation(market, message, security, book)
    if _quantity(message, Tag.Quantity, notation, delivery.decimals) != delivery.amount:
        raise Refusal(
            Cause.QUANTITY, f"{named(Tag.Quantity)} is not {amount_text(delivery.amount, delivery.decimals)} units"
        )
    for tag, known in (Tag.TradeDate, found.trade_day), (Tag.SettlDate, found.line.settle_day):
        if tag in message and day(message, tag) != known:
            raise Refusal(Cause.MISMATCH, f"{named(tag)} of the trade is {day_text(known)}")
    trade = await fetch_whole_trade(market.client, block, account)
    payment = (find_piece(trade, block) or trade).amount
    if payment is not None and _currency(message) not in ("", code_of(payment.asset)):
        raise Refusal(Cause.MISMATCH, f"{named(Tag.Currency)} of the trade is {code_of(payment.asset)}")
    if payment is not None and Tag.AvgPx in message:
        if _cash(message, Tag.Quantity, Tag.AvgPx, notation, payment.decimals) != payment.agreed:
            paid = amount_text(payment.agreed, payment.decimals)
            raise Refusal(Cause.PRICE, f"{named(Tag.AvgPx)} and the amounts do not give the trade's payment, {paid}")
    shares = [
        Allocation(
            await market.own_account(session, each[Tag.AllocAccount]),
            _quantity(each, Tag.AllocQty, notation, delivery.decimals),
        )
        for each in message.group(Tag.NoAllocs)
    ]
    if any(Tag.AllocNetMoney in each for each in message.group(Tag.NoAllocs)):
        _require_parts(message, Fraction(payment.agreed, 10**payment.decimals) if payment else Fraction())
    return AllocateBlock(block, account, security, tuple(shares))
