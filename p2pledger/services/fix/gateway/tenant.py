"""A tenant's sessions and rows, and the sending of answers, which all three steps of the gateway share."""

from __future__ import annotations

import logging
from collections import defaultdict

import trio

from p2pledger.services.fix.gateway.config import TenantConfig
from p2pledger.services.fix.gateway.fields import Cause, Refusal, wire_text
from p2pledger.services.fix.gateway.records import Records, packed, unpacked
from p2pledger.services.fix.gateway.reports import CANCELED, REJECTED, pending, rejection
from p2pledger.services.fix.gateway.rows import Order, Request, Rows, State
from p2pledger.services.fix.message import Message
from p2pledger.services.fix.session import Session
from p2pledger.services.fix.settings import Clock


class Tenant:
    """All methods that write need a transaction of the store."""

    def __init__(self, config: TenantConfig, rows: Rows) -> None:
        self.config, self.store, self.clock = config, rows.store, Clock()
        self.records = Records(rows, config.comp_id)
        self.configs = {each.settings.name: each for each in config.sessions}
        self.sessions: dict[str, Session] = {}
        self._changed: defaultdict[str, trio.Event] = defaultdict(trio.Event)
        self._held: defaultdict[str, trio.Event] = defaultdict(trio.Event)

    def notify(self, session: str) -> None:
        """A session's queue of requests has changed."""
        if (event := self._changed.pop(session, None)) is not None:
            event.set()

    async def changed(self, session: str) -> None:
        await self._changed[session].wait()

    async def has_held(self, session: str) -> None:
        """Wait until the next request of a session is held."""
        await self._held[session].wait()

    def send(self, session: str, message: Message) -> None:
        if session in self.sessions:
            self.sessions[session].send(message)
        else:
            logging.getLogger("p2pledger.fix").warning("%s is no longer configured, and misses %r", session, message)

    def rejection(self, session: str, message: Message, order: Order | None, refusal: Refusal) -> Message:
        return rejection(message, order, refusal, session.partition(":")[0], self.clock.utc_ms())

    def answer(self, request: Request, message: Message, *, is_kept: bool = True) -> None:
        """Send the last answer to a request."""
        request.state, request.signed, request.answer = State.ANSWERED, b"", packed(message) if is_kept else b""
        self.records.save(request)
        self.send(request.session, message)
        self.notify(request.session)

    def hold(self, request: Request, refusal: Refusal) -> None:
        """Report a request as pending, and keep its refusal until its transaction can no longer be executed."""
        order = self.records.order(request.chain) if request.type in ("D", "F", "G") else None
        report = pending(unpacked(request.message), order, refusal.text, self.clock.utc_ms())
        request.state, request.cause, request.text = State.HELD, refusal.cause.name, wire_text(refusal.text)
        request.answer = packed(report) if order is None else b""
        self.records.save(request)
        self.send(request.session, report)
        self._held.pop(request.session, trio.Event()).set()
        if order is not None:
            self.release(order)

    def refuse(self, request: Request, refusal: Refusal, *, is_at_once: bool = False) -> None:
        """Refuse a request. Unless ``is_at_once``, a change of an order is answered after the earlier ones."""
        request.cause, request.text, order = refusal.cause.name, wire_text(refusal.text), None
        if request.type in ("D", "F", "G") and request.chain:
            order = self.records.order(request.chain)
        if order is not None and request.type == "D":
            order.status = CANCELED if refusal.cause is Cause.NOT_FILLED else REJECTED
            order.remaining, order.text = "0", request.text
            self.records.save(order)
        if order is None or request.type == "D" or is_at_once:
            self.answer(request, self.rejection(request.session, unpacked(request.message), order, refusal))
        else:
            request.state, request.signed = State.REFUSED, b""
            self.records.save(request)
        if order is not None:
            self.release(order)

    def release(self, order: Order) -> None:
        """Send the refusals that have waited for earlier reports about an order, so that their OrdStatus is right."""
        for request in self.records.unanswered(order.number):
            if request.state == State.HELD:
                continue
            is_early = request.awaits_end and not order.has_ended and order.current == request.target
            if request.state != State.REFUSED or is_early:
                return
            refusal = Refusal(Cause[request.cause], request.text)
            self.answer(request, self.rejection(request.session, unpacked(request.message), order, refusal))
