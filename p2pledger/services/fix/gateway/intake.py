"""Takes requests from FIX sessions: each is refused at once, or stored for ``rounds.py``.

A request with a known identifier is never executed, unless its session may reuse a finished order's. If it has
PossDupFlag or PossResend and the same fields, the client gets its order's status, or the earlier answer. Otherwise it
is refused as a duplicate (FIX 4.4, volume 4, appendix D, matrices F.1.a and F.1.b). A trade report with other fields
is queued, since it corrects its side if the counterparty has rejected that.

Requests stay in the store, so each session has a quota. Beyond it nothing is stored but valid cancellations, which may
use as much again.
"""

from __future__ import annotations

import logging
import re
from operator import ge
from typing import Final

from p2pledger.services.fix.gateway.config import Right, SessionConfig
from p2pledger.services.fix.gateway.definitions import find_session_objection
from p2pledger.services.fix.gateway.field_table import named, tags
from p2pledger.services.fix.gateway.fields import Cause, Refusal, account_of, drop, refusal_of, require_supported
from p2pledger.services.fix.gateway.fills import parties_of
from p2pledger.services.fix.gateway.identifiers import firm_of, sender_of
from p2pledger.services.fix.gateway.inquiries import INQUIRIES, Inquiries
from p2pledger.services.fix.gateway.market import account_text
from p2pledger.services.fix.gateway.market_data import MarketData
from p2pledger.services.fix.gateway.orders import check_change, check_order
from p2pledger.services.fix.gateway.post_trade import check_allocation, check_trade, is_cancellation
from p2pledger.services.fix.gateway.records import digest_of, digest_of_request, packed, unpacked
from p2pledger.services.fix.gateway.reports import NO_ORDER_ID, REJECTED, routed, terms_of
from p2pledger.services.fix.gateway.rows import Order, Request, State
from p2pledger.services.fix.gateway.selection import check_selection
from p2pledger.services.fix.gateway.tenant import Tenant
from p2pledger.services.fix.message import (
    ROUTING_TAGS,
    BusinessReason,
    BusinessReject,
    Message,
    Reason,
    Reject,
    parse_timestamp,
)
from p2pledger.services.fix.session import Application, Session
from p2pledger.services.fix.tags import Tag

MAX_WAITING: Final = 4_096
"""The maximum number of a session's requests without an outcome. Beyond it the gateway stops reading the connection."""
_MAX_UNANSWERED: Final = 32_768
_MAX_UNANSWERED_BYTES: Final = 32 * 2**20
"""The size limit of all unanswered requests, which are in memory. Their executions may wait for an index."""
_MESSAGES: Final = {
    **dict.fromkeys("DFGHq", (Right.ORDERS, Tag.ClOrdID)),
    "AF": (Right.ORDERS, Tag.MassStatusReqID),
    "x": (Right.ORDERS, Tag.SecurityReqID),
    "e": (Right.ORDERS, Tag.SecurityStatusReqID),
    "V": (Right.MARKET_DATA, Tag.MDReqID),
    "AE": (Right.TRADE_CAPTURE, Tag.TradeReportID),
    "J": (Right.TRADE_CAPTURE, Tag.AllocID),
}
"""Maps each message type to the right that it needs and the tag of its identifier.

The right to market data includes the security list and status.
"""
_IDENTIFIER: Final = re.compile("[ -~]{1,64}")
_MAX_ROUTE_LENGTH: Final = 64
"""The maximum length of a header field such as SenderSubID, which every report about the request repeats."""
_LEDGER_ID: Final = re.compile("[0-9a-f]{64}")
_RESEND_FLAGS: Final = tags("PossDupFlag PossResend")
_WARNING_SHARE: Final = 0.8

_log: Final = logging.getLogger("p2pledger.fix")


def _first_sent_ms(message: Message, now_ms: int) -> int:
    """Return when a request was first sent. A resent one may have waited, or traded before the store was restored."""
    if _RESEND_FLAGS.isdisjoint(message.header.values):
        return now_ms
    times = [message.header.get(Tag.OrigSendingTime)] if message.header.flag(Tag.PossDupFlag) else []
    if message.header.flag(Tag.PossResend):
        times.append(message.get(Tag.TransactTime))
    return min([now_ms, *(each for each in map(parse_timestamp, times) if each is not None)])


class Intake(Application):
    """The FIX ``Application`` that handles one tenant's sessions."""

    def __init__(self, tenant: Tenant) -> None:
        self._tenant, self._records = tenant, tenant.records
        self._warned: set[str] = set()
        self.market_data = MarketData()
        self.inquiries: dict[str, Inquiries] = {}
        self.open_sessions()

    def open_sessions(self) -> None:
        """Create the sessions that are new or have new settings. None of these may be connected."""
        tenant = self._tenant
        for name, config in tenant.configs.items():
            if name not in tenant.sessions or tenant.sessions[name].settings != config.settings:
                tenant.sessions[name] = Session(config.settings, tenant.store, self)
                self.inquiries[name] = Inquiries(tenant, self.market_data, name)

    def find_objection(self, session: Session) -> str:
        return find_session_objection(self._tenant, session.name)

    def on_logout(self, session: Session) -> None:
        self.inquiries[session.name].drop(session)
        self._tenant.abandon(session.name)

    def on_gap(self, session: Session) -> None:
        self.market_data.start_again(session)

    def on_reset(self, session: Session) -> bool:
        self.market_data.start_again(session)
        return True

    async def ready(self, session: Session) -> None:
        while any(
            map(
                ge,
                self._records.backlog(session.name),
                (MAX_WAITING, _MAX_UNANSWERED, _MAX_UNANSWERED_BYTES),
                strict=False,
            )
        ):
            await self._tenant.changed(session.name)

    def on_message(self, session: Session, message: Message) -> None:
        tenant, config = self._tenant, self._tenant.configs[session.name]
        if message.type not in _MESSAGES:
            raise BusinessReject(BusinessReason.UNSUPPORTED_MESSAGE_TYPE)
        if config.ignored_tags:
            drop(message, config.ignored_tags)
            drop(message.header, config.ignored_tags)
        right, kind = _MESSAGES[message.type]
        reference = message.get(kind)
        if right not in config.rights and not (message.type in ("x", "e") and Right.MARKET_DATA in config.rights):
            raise BusinessReject(BusinessReason.NOT_AUTHORIZED, f"This session lacks the right {right}", reference[:64])
        if message.type == "H":
            return self._report_status(session.name, message)
        if not reference:
            raise BusinessReject(BusinessReason.CONDITIONALLY_REQUIRED_FIELD_MISSING, f"{named(kind)} is missing")
        if not _IDENTIFIER.fullmatch(reference):
            raise Reject(Reason.VALUE_IS_INCORRECT, kind, f"{named(kind)} must be 1 to 64 printable ASCII characters")
        is_routed = message.is_routed
        for tag in ROUTING_TAGS if is_routed else ():
            if len(message.header.get(tag)) > _MAX_ROUTE_LENGTH:
                raise Reject(Reason.VALUE_IS_INCORRECT, tag, f"{named(tag)} has over {_MAX_ROUTE_LENGTH} characters")
        if message.type in INQUIRIES:
            return self.inquiries[session.name].add(session, message)
        identifiers, firm = tenant.identifiers[session.name], firm_of(message) if is_routed else ""
        (earlier, key), at_ms = identifiers.find(kind, firm, reference), _first_sent_ms(message, tenant.clock.utc_ms())
        corrected = 0
        if earlier is not None and message.type == "AE" and not is_cancellation(message):
            corrected = earlier.number
            earlier, key = identifiers.find_correction(earlier, message)
        if earlier is not None:
            if not identifiers.is_finished(earlier, message, at_ms):
                return self._repeat(earlier, message, is_same=digest_of_request(earlier) == digest_of(message))
            if message.header.flag(Tag.PossResend):  # With a new TransactTime, it may be the old order or a new one.
                return self._repeat(earlier, message, is_same=False)
        if is_dated := config.reuses_order_ids and kind == Tag.ClOrdID:
            key = identifiers.dated(key, message, at_ms)
        number = self._records.next_number()
        request = Request(number, tenant.config.comp_id, session.name, +kind, key, b"", at_ms, packed(message))
        request.type, request.is_routed = message.type, is_routed
        if corrected:
            request.chain = corrected
        elif firm or is_dated:
            identifiers.add(request, firm)
        try:
            self._check(request, message, config)
        except (Refusal, Reject) as error:
            self._charge(request, config.request_quota_bytes)
            return tenant.refuse(request, refusal_of(error), is_at_once=True)
        cancels = message.type in ("F", "q") or (message.type == "AE" and is_cancellation(message))
        self._charge(request, config.request_quota_bytes * (2 if cancels else 1))
        self._records.save(request)
        return tenant.notify(session.name)

    def _charge(self, request: Request, quota_bytes: int) -> None:
        """Charge a request to its session's quota. Beyond it, raise BusinessReject, which rolls the request back."""
        used = self._records.charge(request)
        if used > quota_bytes * _WARNING_SHARE and request.session not in self._warned:
            self._warned.add(request.session)
            _log.warning("%s has used %d MiB for requests: raise request_quota_mib", request.session, used >> 20)
        if used >= quota_bytes:
            text = "This session has used up its request_quota_mib"
            raise BusinessReject(BusinessReason.OTHER, text, request.identifier)

    def _check(self, request: Request, message: Message, config: SessionConfig) -> None:
        """Check a new request, and link it to its order or trade."""
        if message.type == "D":
            terms = terms_of(message)
            order = Order(request.number, request.tenant, request.session, NO_ORDER_ID, b"")
            request.chain = order.number
            try:
                check_order(message)
                terms[Tag.Account] = account_text(config, account_of(message))
                order.remaining = message[Tag.OrderQty]
                if Tag.NoPartyIDs in message.values:
                    order.parties = parties_of(message)
            finally:
                order.terms = packed(terms)
                self._records.save(order)
        elif message.type in ("F", "G"):
            order = self._order_of(request.session, message, Tag.OrigClOrdID)
            request.chain = order.number
            check_change(message, unpacked(order.terms))
            if order.has_ended:
                raise Refusal(Cause.TOO_LATE, "the order has ended")
            cancels = (each for each in self._records.unanswered(order.number) if each.type == "F")
            if any(each.state not in (State.REFUSED, State.HELD) for each in cancels):
                raise Refusal(Cause.PENDING_CANCEL, "a cancellation of the order is pending")
        elif message.type == "q":
            check_selection(message, config)
        elif message.type == "AE":
            check_trade(message)
            if is_cancellation(message):
                request.chain = self._trade_named(request.session, message, message[Tag.TradeReportRefID])
        else:
            text = check_allocation(message)
            if _LEDGER_ID.fullmatch(text) and not self._find(request.session, message, Tag.TradeReportID, text):
                request.target = bytes.fromhex(text)
                maker = self._records.maker_of(request.target)
                if maker and maker.session == request.session and sender_of(maker) != firm_of(message):
                    raise Refusal(Cause.UNKNOWN_RECORD, "another firm has reported this trade")
            else:
                request.chain = self._trade_named(request.session, message, text)

    def _find(self, session: str, message: Message, kind: int, identifier: str) -> Request | None:
        """Return an earlier request of the firm that has sent a message."""
        return self._tenant.identifiers[session].find(kind, firm_of(message), identifier)[0]

    def _trade_named(self, session: str, message: Message, reference: str) -> int:
        if (found := self._find(session, message, Tag.TradeReportID, reference)) is None or found.chain:
            raise Refusal(Cause.UNKNOWN_RECORD, f"this session has reported no trade {reference[:64]}")
        return found.number

    def _order_of(self, session: str, message: Message, tag: Tag) -> Order:
        """Find an order by any ClOrdID that it has had, or else by its OrderID."""
        found, order_id = None, message.get(Tag.OrderID)
        if tag in message:
            found = self._find(session, message, Tag.ClOrdID, message[tag])
        elif _LEDGER_ID.fullmatch(order_id):
            found = self._records.maker_of(bytes.fromhex(order_id))
            found = found if found and sender_of(found) == firm_of(message) else None
        if found is None or not found.chain or (found.session, found.kind) != (session, Tag.ClOrdID):
            raise Refusal(Cause.UNKNOWN_RECORD, f"this session has no order with this {named(tag)}")
        order = self._records.order(found.chain)
        if order_id not in ("", NO_ORDER_ID, order.order_id):
            raise Refusal(
                Cause.UNKNOWN_RECORD, f"{named(Tag.OrderID)} does not belong to the order with this {named(tag)}"
            )
        return order

    def _unknown_order(self, session: str, message: Message) -> Order:
        return Order(0, self._tenant.config.comp_id, session, NO_ORDER_ID, packed(terms_of(message)), REJECTED)

    def _report_status(self, session: str, message: Message) -> None:
        tenant = self._tenant
        try:
            require_supported(message)
            order = self._order_of(session, message, Tag.ClOrdID)
            report = tenant.status_report(order, message)
        except Refusal as refusal:
            report = tenant.rejection(session, message, self._unknown_order(session, message), refusal)
        report[Tag.OrdStatusReqID] = message.get(Tag.OrdStatusReqID)[:128]
        tenant.send(session, report)

    def _repeat(self, earlier: Request, message: Message, *, is_same: bool) -> None:
        tenant, session = self._tenant, earlier.session
        order = self._records.order(earlier.chain) if earlier.kind == Tag.ClOrdID and earlier.chain else None
        if not (is_same and (message.header.flag(Tag.PossDupFlag) or message.header.flag(Tag.PossResend))):
            refusal = Refusal(Cause.DUPLICATE, f"{named(earlier.kind)} {earlier.identifier} was used before")
            if message.type == "D":
                order = order or self._unknown_order(session, message)
            elif message.type in ("F", "G"):
                try:
                    order = self._order_of(session, message, Tag.OrigClOrdID)
                except Refusal:
                    order = None
            answer = tenant.rejection(session, message, order, refusal)
            if message.type == "D":
                answer[Tag.ClOrdID] = earlier.identifier
            tenant.send(session, answer)
        elif earlier.answer:
            answer = routed(unpacked(earlier.answer), message)
            answer.header[Tag.PossResend] = True
            tenant.send(session, answer)
        elif order is not None:
            tenant.send(session, tenant.status_report(order, message))
