"""Answers the requests that change nothing: mass status (AF), the security list (x), a status (e) and market data (V).

They are not stored. Each session's inquiries wait in memory, are answered in their order and beside its orders, and are
dropped when its connection ends. A long answer is sent as fast as the client reads it.
"""

from __future__ import annotations

import logging
from collections import deque
from functools import partial
from typing import Final

import trio

from p2pledger.engine.storage.errors import StorageFailed
from p2pledger.services.fix.gateway.fields import NO_SYMBOL, Cause, Refusal, refusal_of, require_supported
from p2pledger.services.fix.gateway.market import Market
from p2pledger.services.fix.gateway.market_data import MarketData, business_refusal, market_data_refusal
from p2pledger.services.fix.gateway.records import packed, unpacked
from p2pledger.services.fix.gateway.reports import NO_ORDER_ID, REJECTED
from p2pledger.services.fix.gateway.rows import Order
from p2pledger.services.fix.gateway.security_list import (
    ENTRY_BYTES,
    MAX_FRAGMENT,
    listed_books,
    security_list_refusal,
    security_lists,
)
from p2pledger.services.fix.gateway.selection import PAGE, check_selection, selected
from p2pledger.services.fix.gateway.tenant import Tenant
from p2pledger.services.fix.message import BusinessReason, BusinessReject, Message, Reject
from p2pledger.services.fix.session import Session
from p2pledger.services.fix.tags import Tag

INQUIRIES: Final = {"AF": Tag.MassStatusReqID, "x": Tag.SecurityReqID, "e": Tag.SecurityStatusReqID, "V": Tag.MDReqID}
"""Maps the message type of each inquiry to the tag of its request identifier."""
MAX_WAITING_BYTES: Final = 2**18
"""The maximum size of one session's waiting inquiries: over a thousand ordinary requests."""
_PAUSE_S: Final = 0.01
_UNDISCLOSED: Final = "7"
"""The Side of a report that refers to no order."""

_log: Final = logging.getLogger("p2pledger.fix")


class Inquiries:
    """The waiting inquiries of one session."""

    def __init__(self, tenant: Tenant, market_data: MarketData, session: str) -> None:
        self._tenant, self._market_data, self._name = tenant, market_data, session
        self._waiting: deque[tuple[bytes, int]] = deque()
        """The waiting inquiries, each with the number of the first request that followed it."""
        self._bytes, self._arrived, self._answering = 0, trio.Event(), trio.CancelScope()

    @property
    def is_idle(self) -> bool:
        return not self._waiting

    def add(self, session: Session, message: Message) -> None:
        try:
            if message.type == "AF":
                check_selection(message, self._tenant.configs[self._name])
            else:
                require_supported(message)
            if self._bytes >= MAX_WAITING_BYTES:
                raise Refusal(Cause.LIMIT, "too many requests of this session are waiting for answers")
        except (Refusal, Reject) as error:
            session.send(_refusal(message, refusal_of(error)))
            return
        self._waiting.append((data := packed(message), self._tenant.records.next_number()))
        self._bytes += len(data)
        self._arrived.set()

    def drop(self, session: Session) -> None:
        """Discard the waiting inquiries and the subscriptions, because the connection has ended."""
        self._waiting.clear()
        self._bytes = 0
        self._answering.cancel()
        self._market_data.end(session)

    async def run(self, market: Market) -> None:
        session = self._tenant.sessions[self._name]
        while True:
            while not self._waiting:
                self._arrived = trio.Event()
                await self._arrived.wait()
            data, before = self._waiting[0]  # It stays until it is answered, since a reload restarts this task.
            with trio.CancelScope() as self._answering:
                await _until_read(session)
                await self._answer(market, session, unpacked(data), before)
            if not self._answering.cancel_called:
                self._bytes -= len(self._waiting.popleft()[0])

    async def _answer(self, market: Market, session: Session, request: Message, before: int) -> None:
        try:
            if request.type in ("V", "e"):
                await self._market_data.answer(market, session, request)
            elif request.type == "x":
                market.begin_round()
                lines = await market.patiently(partial(listed_books, market, request))
                size = min(MAX_FRAGMENT, session.room_for(ENTRY_BYTES))
                for message in security_lists(market, request, lines, size, self._tenant.configs[self._name]):
                    session.send(message)
                    await _until_read(session)
            else:
                numbers = await market.patiently(partial(selected, self._tenant, market, self._name, request, before))
                await self._report_status(session, request, numbers)
        except (Refusal, Reject) as error:
            session.send(_refusal(request, refusal_of(error)))
        except StorageFailed:
            raise
        except Exception:  # One request must not stop the gateway.
            _log.exception("%s: message %d failed", self._name, request.sequence_number)
            session.send(BusinessReject(BusinessReason.OTHER, "Internal error").answer(request))

    async def _report_status(self, session: Session, request: Message, numbers: list[int]) -> None:
        """Report each order's state as of the moment of sending, so that no report contradicts an earlier fill."""
        tenant = self._tenant

        def send(order: Order, *, is_last: bool) -> None:
            report = tenant.status_report(order, request)
            report[Tag.MassStatusReqID] = request[Tag.MassStatusReqID]
            report.update({Tag.TotNumReports: len(numbers), Tag.LastRptRequested: is_last})
            session.send(report)

        if not numbers:
            terms = Message("8", {Tag.Symbol: NO_SYMBOL, Tag.Side: request.get(Tag.Side, _UNDISCLOSED)})
            send(
                Order(0, "", self._name, NO_ORDER_ID, packed(terms), REJECTED, text="no open order matches"),
                is_last=True,
            )
        for start in range(0, len(numbers), PAGE):
            with tenant.store.transaction():
                for number in numbers[start : start + PAGE]:
                    send(tenant.records.order(number), is_last=number == numbers[-1])
            await _until_read(session)


async def _until_read(session: Session) -> None:
    await trio.lowlevel.checkpoint()
    while session.is_congested:  # noqa: ASYNC110 - an event would cost every message of every session
        await trio.sleep(_PAUSE_S)


def _refusal(request: Message, refusal: Refusal) -> Message:
    if request.type == "V":
        return market_data_refusal(request, refusal)
    if request.type == "x" and (answer := security_list_refusal(request, refusal)) is not None:
        return answer
    return business_refusal(request, refusal, INQUIRIES[request.type])
