"""A tenant's sessions and rows, and the sending of answers, which all three steps of the gateway share."""

from __future__ import annotations

import logging
from collections import defaultdict
from dataclasses import replace
from typing import Final

import trio

from p2pledger.services.fix.gateway.config import SessionConfig, TenantConfig
from p2pledger.services.fix.gateway.fields import Cause, Refusal, wire_text
from p2pledger.services.fix.gateway.identifiers import Identifiers
from p2pledger.services.fix.gateway.records import Records, packed, unpacked
from p2pledger.services.fix.gateway.reports import (
    CANCELED,
    ORDER_STATUS,
    PENDING,
    REJECTED,
    execution_report,
    pending,
    rejection,
    routed,
)
from p2pledger.services.fix.gateway.rows import ON_DISCONNECT, Order, Request, Rows, State
from p2pledger.services.fix.message import Message, Value
from p2pledger.services.fix.session import Session
from p2pledger.services.fix.settings import Clock
from p2pledger.services.fix.tags import Tag

_log: Final = logging.getLogger("p2pledger.fix")


class Tenant:
    """One party with its FIX sessions and rows. All methods that write need a transaction of the store."""

    def __init__(self, config: TenantConfig, rows: Rows) -> None:
        self.config, self.store, self.clock = config, rows.store, Clock()
        self.records = Records(rows, config.comp_id)
        self.configs: dict[str, SessionConfig] = {}
        self.sessions: dict[str, Session] = {}
        self.identifiers: dict[str, Identifiers] = {}
        self.abandoned_before: dict[str, int] = {}
        """For each session that cancels on disconnect, the number of the first request of its present connection."""
        self.to_cancel: defaultdict[str, list[int]] = defaultdict(list)
        """For each session, the orders that cancel on disconnect has yet to cancel."""
        self._recovered: defaultdict[str, set[int]] = defaultdict(set)
        self._changed: defaultdict[str, trio.Event] = defaultdict(trio.Event)
        self._held: defaultdict[str, trio.Event] = defaultdict(trio.Event)
        self._abandoned: defaultdict[str, trio.Event] = defaultdict(trio.Event)
        self.configure(config)

    def configure(self, config: TenantConfig) -> None:
        """Apply a configuration that has all the present sessions, and perhaps more."""
        self.config, self.configs = config, {each.settings.name: each for each in config.sessions}
        self.identifiers = {name: Identifiers(self.records, each) for name, each in self.configs.items()}
        for name, each in self.configs.items():
            if not each.cancels_on_disconnect:
                self.abandoned_before.pop(name, None)
                self.to_cancel[name].clear()
            elif name not in self.abandoned_before:
                self.abandoned_before[name] = 0
                if name not in self.sessions or not self.sessions[name].is_logged_on:
                    self.abandon(name)

    def notify(self, session: str) -> None:
        """Signal that a session's queue of requests has changed."""
        if (event := self._changed.pop(session, None)) is not None:
            event.set()

    async def changed(self, session: str) -> None:
        await self._changed[session].wait()

    async def has_held(self, session: str) -> None:
        """Wait until another request of a session enters the state ``HELD``."""
        await self._held[session].wait()

    def abandon(self, session: str, recovered: int = 0) -> None:
        """Start cancel on disconnect for a session whose connection has ended.

        ``recovered`` is the number of an order of an earlier connection that was just rebuilt from the ledger. If it is
        given, only that order is added to the orders to cancel.
        """
        if session not in self.abandoned_before:
            return
        if recovered:
            self._recovered[session].add(recovered)
            self.to_cancel[session].append(recovered)
        else:
            self.abandoned_before[session] = self.records.next_number()
            self.to_cancel[session][:] = self.abandoned_orders(session)
        self._abandoned.pop(session, trio.Event()).set()
        self.notify(session)

    async def has_abandoned(self, session: str) -> None:
        """Wait until cancel on disconnect is next started for a session."""
        await self._abandoned[session].wait()

    def abandoned_orders(self, session: str) -> list[int]:
        """Return the numbers of the open orders that a session's cancel on disconnect has to end."""
        numbers = self.records.open_orders(session, self.records.next_number())
        recovered = self._recovered[session] = self._recovered[session].intersection(numbers)
        return [number for number in numbers if number < self.abandoned_before[session] or number in recovered]

    def status_of(self, order: Order) -> str:
        """Return an order's OrdStatus.

        It is Pending Cancel while a cancellation is held, and otherwise Pending Replace while a replacement is held.
        """
        if order.has_ended or not self.records.in_state(order.session, State.HELD):
            return order.status
        held = {each.type for each in self.records.unanswered(order.number) if each.state == State.HELD}
        return next((PENDING[kind] for kind in "FG" if kind in held), order.status)

    def status_report(self, order: Order, request: Message) -> Message:
        more: dict[int, Value] = {Tag.OrdStatus: self.status_of(order)}
        return routed(execution_report(order, ORDER_STATUS, self.clock.utc_ms(), more), request)

    def send(self, session: str, message: Message) -> None:
        if session in self.sessions:
            self.sessions[session].send(message)
        else:
            _log.warning("%s is no longer configured, and misses %r", session, message)

    def rejection(self, session: str, message: Message, order: Order | None, refusal: Refusal) -> Message:
        order = order and replace(order, status=self.status_of(order))
        return rejection(message, order, refusal, session.partition(":")[0], self.clock.utc_ms())

    def answer(self, request: Request, message: Message, *, is_kept: bool = True) -> None:
        """Send the final answer to a request, and mark it as answered."""
        request.state, request.signed, request.answer = State.ANSWERED, b"", packed(message) if is_kept else b""
        self.records.save(request)
        if request.kind == ON_DISCONNECT and message.type == "9":  # The client has not asked, and it is tried again.
            _log.info("%s: an order was not cancelled on disconnect: %s", request.session, message.get(Tag.Text))
        else:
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
        """Refuse a request.

        Unless ``is_at_once``, a change of an order is answered after the order's earlier changes.
        """
        request.cause, request.text, order = refusal.cause.name, wire_text(refusal.text), None
        if request.type in ("D", "F", "G") and request.chain:
            order = self.records.order(request.chain)
        if order is not None and request.type == "D":
            order.status = CANCELED if refusal.cause is Cause.NOT_FILLED else REJECTED
            # Not the present time: the client's SendingTime has confirmed the clock only at the receipt.
            order.remaining, order.text, order.ended_ms = "0", request.text, request.received_ms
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
