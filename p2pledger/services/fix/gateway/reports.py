"""Writes the gateway's answers: ExecutionReport (8), OrderCancelReject (9), OrderMassCancelReport (r), AR and P."""

from __future__ import annotations

import secrets
from collections.abc import Mapping
from typing import Final

from p2pledger.client.api.outcomes import Outcome
from p2pledger.primitives.reasons import Reason, reason_message
from p2pledger.primitives.responses.firm_trade import FirmTrade
from p2pledger.services.fix.dictionary import FIX44
from p2pledger.services.fix.gateway.fields import NO_SYMBOL, Cause, Refusal, wire_text
from p2pledger.services.fix.gateway.post_trade import is_cancellation
from p2pledger.services.fix.gateway.records import unpacked
from p2pledger.services.fix.gateway.rows import Order
from p2pledger.services.fix.message import Fields, Message, Value, format_timestamp
from p2pledger.services.fix.tags import Tag

NEW: Final = "0"
PARTIALLY_FILLED: Final = "1"
FILLED: Final = "2"
CANCELED: Final = "4"
REPLACED: Final = "5"
PENDING_CANCEL: Final = "6"
REJECTED: Final = "8"
PENDING_NEW: Final = "A"
EXPIRED: Final = "C"
RESTATED: Final = "D"
PENDING_REPLACE: Final = "E"
TRADE: Final = "F"
TRADE_CANCEL: Final = "H"
ORDER_STATUS: Final = "I"
"""Values of ExecType (150) and OrdStatus (39)."""
NO_ORDER_ID: Final = "NONE"


def _numbers(names: str) -> tuple[int, ...]:
    return tuple(Tag[name].value for name in names.split())


_INSTRUMENT: Final = (Tag.Symbol, Tag.SecurityID, Tag.SecurityIDSource)
_TERMS: Final = _numbers(
    "ClOrdID SecondaryClOrdID Account Symbol SecurityID SecurityIDSource Side OrderQty OrdType Price Currency "
    "TimeInForce ExpireDate ExpireTime"
)
_TOTALS: Final = _numbers("OrderID ExecID ExecType OrdStatus CumQty LeavesQty AvgPx TransactTime")
_SYMBOL: Final = Tag.Symbol.value

_CAUSES: Final[Mapping[int, Cause]] = {
    Reason.UNKNOWN_BOOK: Cause.INSTRUMENT,
    Reason.UNKNOWN_ASSET: Cause.INSTRUMENT,
    Reason.BOOK_CLOSED: Cause.CLOSED,
    Reason.INACTIVE: Cause.CLOSED,
    Reason.REGISTER_CLOSED: Cause.CLOSED,
    Reason.VENUE_OFF: Cause.CLOSED,
    Reason.INSUFFICIENT_FREE: Cause.LIMIT,
    Reason.OVER_LIMIT: Cause.LIMIT,
    Reason.HOLDER_LIMIT: Cause.LIMIT,
    Reason.OFF_LIMITS: Cause.PRICE_LIMIT,
    Reason.NOT_FILLED: Cause.NOT_FILLED,
    Reason.IDENTIFIER_USED: Cause.DUPLICATE,
    Reason.UNKNOWN_ACCOUNT: Cause.ACCOUNT,
    Reason.LATE: Cause.TOO_LATE,
    Reason.WRONG_TIME: Cause.TOO_LATE,
    Reason.TRADING_ORDER_ENDED: Cause.TOO_LATE,
    Reason.UNKNOWN_TRADING_ORDER: Cause.TOO_LATE,
    Reason.UNKNOWN_INSTRUCTION: Cause.UNKNOWN_RECORD,
}
_ORD_REJ_REASONS: Final = {
    Cause.INSTRUMENT: 1,
    Cause.CLOSED: 2,
    Cause.LIMIT: 3,
    Cause.TOO_LATE: 4,
    Cause.UNKNOWN_RECORD: 5,
    Cause.DUPLICATE: 6,
    Cause.STALE: 8,
    Cause.UNSUPPORTED: 11,
    Cause.QUANTITY: 13,
    Cause.ACCOUNT: 15,
}
_CXL_REJ_REASONS: Final = {
    Cause.TOO_LATE: 0,
    Cause.UNKNOWN_RECORD: 1,
    Cause.CLOSED: 2,
    Cause.PENDING_CANCEL: 3,
    Cause.DUPLICATE: 6,
}
_ORD_REJ_REASONS_5: Final = _ORD_REJ_REASONS | {Cause.PRICE_LIMIT: 16, Cause.TICK: 18}
_CXL_REJ_REASONS_5: Final = _CXL_REJ_REASONS | {Cause.PRICE_LIMIT: 8, Cause.TICK: 18}
_TRADE_REJECT_REASONS: Final = {Cause.ACCOUNT: 1, Cause.INSTRUMENT: 2, Cause.UNSUPPORTED: 4}
_ALLOC_REJ_CODES: Final = {
    Cause.ACCOUNT: 0,
    Cause.QUANTITY: 1,
    Cause.PRICE: 2,
    Cause.UNKNOWN_RECORD: 10,
    Cause.MISMATCH: 11,
}
_OTHER: Final = 99
_ALLOC_OTHER: Final = 7
_ALLOC_RECEIVED: Final = 3
PENDING: Final = {"D": PENDING_NEW, "F": PENDING_CANCEL, "G": PENDING_REPLACE}


def explained(code: int, rule: str) -> str:
    """Format the ledger's reason for the Text field: its stable name, its description and the refusing rule."""
    name = next((each.title for each in Reason if each == code), f"reason_{code}")
    return f"{name}: {reason_message(code).rstrip('.')}" + (f" ({rule})" if rule else "")


def refusal_by_ledger(outcome: Outcome) -> Refusal:
    cause = _CAUSES.get(outcome.code, Cause.OTHER)
    if outcome.code == Reason.BAD_TRADING_ORDER:
        cause = {"tick": Cause.TICK, "lot": Cause.QUANTITY}.get(outcome.rule.partition(" ")[0], cause)
    return Refusal(cause, explained(outcome.code, outcome.rule))


def _echo(message: Fields, wanted: tuple[Tag, ...]) -> dict[int, Value]:
    return {tag: message.get(tag)[:128] for tag in wanted}


def terms_of(message: Message) -> Message:
    """Return the fields of a request that its order's reports repeat, with the header that routes them back."""
    given = message.values
    terms = Message.of("8", {tag: given[tag][:128] for tag in _TERMS if tag in given}, {})
    terms.values.setdefault(_SYMBOL, NO_SYMBOL)
    if message.is_routed:
        terms.header.update(message.reply_header())
    return terms


def routed(report: Message, request: Message) -> Message:
    """Address a report to the desk that sent the request, which may differ from the desk that entered the order."""
    if request.is_routed:
        report.header = Fields(request.reply_header())
    return report


def execution_report(order: Order, kind: str, time_ms: int, more: Mapping[int, Value]) -> Message:
    """Return a report of an order's current state that reflects no execution on the ledger. ``more`` adds fields."""
    identifier = "0" if kind == ORDER_STATUS else f"G{secrets.token_hex(10)}"  # The specification asks for 0.
    return with_state(unpacked(order.terms), order, kind, identifier, time_ms, more)


def with_state(
    terms: Message, order: Order, kind: str, identifier: str, time_ms: int, more: Mapping[int, Value]
) -> Message:
    """Complete an order's ``terms`` to an ExecutionReport by adding its state, ExecType (``kind``) and ExecID."""
    totals = order.status, order.filled, order.remaining, order.average_price
    terms.values.update(
        zip(_TOTALS, (order.order_id, identifier, kind, *totals, format_timestamp(time_ms)), strict=True)
    )
    if order.text:
        terms[Tag.Text] = order.text
    terms.update(more)
    return terms


def rejection(request: Message, order: Order | None, refusal: Refusal, version: str, time_ms: int) -> Message:
    """Return the answer to a refused request. ``order`` is the one that a D, F, G or H names, in its present state."""
    cause, text, is_44 = refusal.cause, wire_text(refusal.text), version == FIX44
    body: dict[int, Value]
    if request.type in ("D", "H"):
        assert order is not None
        kind = ORDER_STATUS if request.type == "H" else CANCELED if cause is Cause.NOT_FILLED else REJECTED
        code = (_ORD_REJ_REASONS if is_44 else _ORD_REJ_REASONS_5).get(cause, _OTHER)
        more: dict[int, Value] = {Tag.OrdRejReason: None if kind == CANCELED else code, Tag.Text: text}
        return routed(execution_report(order, kind, time_ms, more), request)
    if request.type == "q":
        # FIX 4.4 defines 99 for a field of one character, so engines refuse it.
        code = 1 if cause is Cause.INSTRUMENT else 0 if is_44 or refusal.tag == Tag.MassCancelRequestType else _OTHER
        report = mass_cancel_report(request, version, time_ms, None)
        report.update({Tag.MassCancelResponse: 0, Tag.MassCancelRejectReason: code, Tag.Text: text})
        return report
    if request.type == "AE":
        code = _TRADE_REJECT_REASONS.get(cause, _OTHER)
        body = {Tag.ExecType: REJECTED, Tag.TrdRptStatus: 1, Tag.TradeReportRejectReason: code}
        return _trade_answer(request, body, text, time_ms)
    if request.type == "J":
        body = {Tag.AllocStatus: 1, Tag.AllocRejCode: _ALLOC_REJ_CODES.get(cause, _ALLOC_OTHER)}
        return _allocation_answer(request, body, text, time_ms)
    terms = Fields() if order is None else unpacked(order.terms)
    body = {
        Tag.OrderID: NO_ORDER_ID if order is None else order.order_id,
        Tag.ClOrdID: request[Tag.ClOrdID],
        Tag.OrigClOrdID: terms.get(Tag.ClOrdID) or request.get(Tag.OrigClOrdID, NO_ORDER_ID)[:128],
        Tag.OrdStatus: REJECTED if order is None else order.status,
        Tag.Account: terms.get(Tag.Account),
        Tag.TransactTime: format_timestamp(time_ms),
        Tag.CxlRejResponseTo: "1" if request.type == "F" else "2",
        Tag.CxlRejReason: (_CXL_REJ_REASONS if is_44 else _CXL_REJ_REASONS_5).get(cause, _OTHER),
        Tag.Text: text,
    }
    return Message("9", body, request.reply_header())


def pending(request: Message, order: Order | None, reason: str, time_ms: int) -> Message:
    """Return the interim answer to a request that the ledger has refused for ``reason``, and may yet execute."""
    text = wire_text(f"pending, until it is executed or its transaction expires: {reason}")
    if request.type == "AE":
        return _trade_answer(request, {Tag.ExecType: PENDING_NEW}, text, time_ms)
    if request.type == "J":
        return _allocation_answer(request, {Tag.AllocStatus: _ALLOC_RECEIVED}, text, time_ms)
    assert order is not None
    kind = PENDING[request.type]
    more: dict[int, Value] = {Tag.OrdStatus: order.status if order.has_ended else kind, Tag.Text: text}
    if request.type != "D":
        more |= {Tag.ClOrdID: request[Tag.ClOrdID], Tag.OrigClOrdID: unpacked(order.terms)[Tag.ClOrdID]}
    return routed(execution_report(order, kind, time_ms, more), request)


def mass_cancel_report(request: Message, version: str, time_ms: int, affected: int | None) -> Message:
    identifier = f"G{secrets.token_hex(10)}"
    body: dict[int, Value] = {
        **_echo(request, (Tag.ClOrdID, Tag.SecondaryClOrdID, Tag.MassCancelRequestType, *_INSTRUMENT, Tag.Side)),
        Tag.OrderID: identifier,
        Tag.MassActionReportID: None if version == FIX44 else identifier,
        Tag.MassCancelResponse: request[Tag.MassCancelRequestType][:128],
        Tag.TotalAffectedOrders: affected,
        Tag.TransactTime: format_timestamp(time_ms),
    }
    return Message("r", body, request.reply_header())


def acceptance(
    request: Message,
    identifier: bytes,
    trade: FirmTrade | None,
    time_ms: int,
    note: str = "",
    warning: str = "",
) -> Message:
    """Return the acceptance of a trade capture (AE) or allocation (J) that the ledger has executed.

    ``trade`` is the sender's view of the result, and ``note`` relates its side to it. ``warning`` ends the text.
    """
    if request.type == "J":
        return _allocation_answer(request, {Tag.AllocStatus: 0}, "", time_ms)
    kind, text = TRADE_CANCEL if is_cancellation(request) else TRADE, ""
    if trade is not None:
        text = _trade_text(trade, note)
        if kind == TRADE_CANCEL and trade.is_open:
            kind, text = PENDING_CANCEL, f"{text}; it is cancelled only if the other participants also cancel"
    body: dict[int, Value] = {Tag.ExecType: kind, Tag.TrdRptStatus: 0, Tag.ExecID: identifier.hex()}
    return _trade_answer(request, body, wire_text("; ".join(filter(None, (text, warning)))), time_ms)


def _trade_text(trade: FirmTrade, note: str) -> str:
    """Return a trade's status, the note, and its reason unless that is routine or the note has given it."""
    status = trade.status.replace("_", " ")
    if trade.status == "unmatched":
        status = "accepted, unmatched"
    elif trade.is_open or trade.status == "settled":
        status = f"accepted, matched, {status}"
    is_explained = trade.reason in ("FUTU", "CYCL") or (bool(note) and trade.status == "unmatched")
    return ", ".join(filter(None, (status, note))) + ("" if is_explained or not trade.why else f"; {trade.why}")


def _trade_answer(request: Message, body: dict[int, Value], text: str, time_ms: int) -> Message:
    echoed = _echo(
        request, (Tag.TradeReportID, Tag.TradeReportTransType, Tag.TradeReportRefID, Tag.TrdMatchID, *_INSTRUMENT)
    )
    echoed[Tag.Symbol] = echoed[Tag.Symbol] or NO_SYMBOL
    more: dict[int, Value] = {Tag.TransactTime: format_timestamp(time_ms), Tag.Text: text}
    return Message("AR", echoed | body | more, request.reply_header())


def _allocation_answer(request: Message, body: dict[int, Value], text: str, time_ms: int) -> Message:
    more: dict[int, Value] = {Tag.TransactTime: format_timestamp(time_ms), Tag.Text: text}
    return Message("P", _echo(request, (Tag.AllocID, Tag.TradeDate)) | body | more, request.reply_header())
