"""Cancels many orders of a session: for an OrderMassCancelRequest (q), and when its connection has ended.

Each order gets a cancellation of the gateway's own, which is stored, signed and answered like the client's, but passes
all queued requests. So a mass cancel takes effect after the requests before it, and before those after it.

Cancel on disconnect keeps no state in the store. No session is connected when the gateway starts, so each start counts
as a disconnection, and finishes whatever the previous process left.
"""

from __future__ import annotations

from typing import Final

import trio

from p2pledger.primitives.backoff import Backoff
from p2pledger.services.fix.gateway.market import Market
from p2pledger.services.fix.gateway.records import packed, unpacked
from p2pledger.services.fix.gateway.reports import mass_cancel_report
from p2pledger.services.fix.gateway.rows import MASS_CANCEL, ON_DISCONNECT, Order, Request, State
from p2pledger.services.fix.gateway.selection import PAGE, selected
from p2pledger.services.fix.gateway.tenant import Tenant
from p2pledger.services.fix.message import ROUTING_TAGS, Message, Value
from p2pledger.services.fix.tags import Tag

_BACKOFF_S: Final = Backoff(0.25, 5.0)
_PAUSE_PER_ORDER_S: Final = 0.01
"""The pause per open order before retrying cancellations that the ledger refused, as in a locked call.

It grows with the orders, because each retry costs a transaction per order.
"""


class MassCancel:
    """Cancels one session's orders in steps. Each round signs one step's cancellations before taking the next."""

    def __init__(self, tenant: Tenant, market: Market, session: str) -> None:
        self._tenant, self._records, self._market, self._session = tenant, tenant.records, market, session
        self._request, self._left = 0, list[int]()
        """The mass cancel request in progress, and its orders that lack a cancellation, the newest first."""

    async def step(self, request: Request) -> None:
        """Queue the next batch of cancellations for a mass cancel request, and answer it after the last.

        Raises Refusal.
        """
        tenant, message = self._tenant, unpacked(request.message)
        if self._request != request.number:
            self._left = (await selected(tenant, self._market, self._session, message, request.number))[::-1]
            self._request = request.number
        route: dict[int, Value] = {tag: message.header.get(tag) for tag in ROUTING_TAGS}
        cancellation = packed(Message("F", {Tag.ClOrdID: request.identifier}, route))
        with tenant.store.transaction():
            for _ in range(min(PAGE, len(self._left))):
                order = self._records.order(self._left.pop())
                key = f"{request.number}.{order.number}\x01{request.identifier}"
                if self._is_open(order) and self._records.named(self._session, MASS_CANCEL, key) is None:
                    self._cancel(order, MASS_CANCEL, key, cancellation, self._records.next_number())
                    request.affected += 1
            if self._left:
                self._records.save(request)
            else:
                version = self._session.partition(":")[0]
                tenant.answer(request, mass_cancel_report(message, version, tenant.clock.utc_ms(), request.affected))
        await trio.lowlevel.checkpoint()

    async def step_after_disconnection(self) -> None:
        """Queue the next batch of cancellations for the orders of a session that has disconnected."""
        numbers = self._tenant.to_cancel[self._session]
        with self._tenant.store.transaction():
            for number in numbers[:PAGE]:
                self._cancel_abandoned(self._records.order(number))
        del numbers[:PAGE]
        await trio.lowlevel.checkpoint()

    async def insist(self) -> None:
        """Retry cancelling the orders of a disconnected session until none is open."""
        tenant, session = self._tenant, self._session
        while True:
            pause_s = _BACKOFF_S.first
            while numbers := tenant.abandoned_orders(session):
                await trio.sleep(max(pause_s, len(numbers) * _PAUSE_PER_ORDER_S))
                tenant.to_cancel[session][:] = tenant.abandoned_orders(session)
                tenant.notify(session)
                pause_s = _BACKOFF_S.after(pause_s)
            await tenant.has_abandoned(session)

    def _cancel_abandoned(self, order: Order) -> None:
        """Queue the cancellation of a disconnected session's order. Each attempt reuses the row of the previous one."""
        key, terms = str(order.number), unpacked(order.terms)
        earlier = self._records.named(self._session, ON_DISCONNECT, key)
        if self._is_open(order) and (earlier is None or earlier.state == State.ANSWERED):
            message = packed(Message("F", {Tag.ClOrdID: terms[Tag.ClOrdID]}, terms.reply_header()))
            self._cancel(order, ON_DISCONNECT, key, message, earlier.number if earlier else self._records.next_number())

    def _is_open(self, order: Order) -> bool:
        """Return whether an order is open, counting executed cancellations that the stream has not delivered yet."""
        requests = self._records.unanswered(order.number)
        return not order.has_ended and not any(each.ends_order and each.state == State.EXECUTED for each in requests)

    def _cancel(self, order: Order, kind: int, key: str, message: bytes, number: int) -> None:
        request = Request(number, order.tenant, order.session, kind, key, b"", self._tenant.clock.utc_ms(), message)
        request.chain, request.state, request.type = order.number, State.URGENT, "F"
        if kind == MASS_CANCEL:  # A client could repeat it without end while the ledger refuses.
            self._records.charge(request)
        self._records.save(request)
