"""Reports the ledger's executions to the sessions that own the orders, and to drop-copy sessions.

The stream has final blocks only. A page of it, the reports that it causes and its cursor are one transaction of the
store, so each execution is reported once, however often the gateway dies.

A store that was restored or lost lacks some requests. An order's identifier derives from its session, its firm and its
ClOrdID, which is its reference on the ledger, so its next execution is enough to write its rows again.
"""

from __future__ import annotations

from contextlib import closing
from datetime import UTC, datetime
from typing import Final

from p2pledger.primitives.market.trading import EnterTradingOrder, Side
from p2pledger.primitives.names import is_valid_isin, object_id
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.responses.executions import ExecutionKind, execution_id
from p2pledger.services.fix.dictionary import FIX44, FIXT11
from p2pledger.services.fix.gateway.config import ALL, Right
from p2pledger.services.fix.gateway.executions import Execution, LiveExecutions, amount_text, cached_price_text
from p2pledger.services.fix.gateway.fields import ISIN, NO_SYMBOL, wire_text
from p2pledger.services.fix.gateway.fills import Fills, for_version, parties_in_44, parties_of
from p2pledger.services.fix.gateway.market import Market
from p2pledger.services.fix.gateway.orders import GOOD_TILL_DATE, LIMIT, TIMES_IN_FORCE
from p2pledger.services.fix.gateway.records import digest_of_request, packed, unpacked
from p2pledger.services.fix.gateway.reports import (
    CANCELED,
    EXPIRED,
    FILLED,
    NEW,
    PARTIALLY_FILLED,
    REPLACED,
    RESTATED,
    TRADE,
    explained,
    routed,
    terms_of,
    with_state,
)
from p2pledger.services.fix.gateway.rounds import salt_of
from p2pledger.services.fix.gateway.rows import MASS_CANCEL, ON_DISCONNECT, Order, Request, State
from p2pledger.services.fix.gateway.tenant import Tenant
from p2pledger.services.fix.message import Message, Value, format_timestamp
from p2pledger.services.fix.tags import Tag

_EXEC_TYPES: Final = {
    ExecutionKind.ACCEPTED: NEW,
    ExecutionKind.REPLACED: REPLACED,
    ExecutionKind.FILL: TRADE,
    ExecutionKind.CANCELLED: CANCELED,
    ExecutionKind.EXPIRED: EXPIRED,
}
_CL_ORD_ID, _SECONDARY_ORDER_ID = Tag.ClOrdID.value, Tag.SecondaryOrderID.value
_TIMES_IN_FORCE: Final = {kind: text for text, kind in TIMES_IN_FORCE.items() if text != GOOD_TILL_DATE}
_LAST_MS: Final = int(datetime(9999, 12, 31, tzinfo=UTC).timestamp()) * 1_000
_NO_MESSAGE: Final = b"lost"
"""The placeholder digest of a request that was rebuilt from the ledger. No resent message matches it."""
_CORPORATE_ACTION: Final = 0
_BY_VENUE: Final = 8
_BY_OTHERS: Final = 99
"""Values of ExecRestatementReason (378)."""
_OWN_CANCELLATIONS: Final = {MASS_CANCEL: "cancelled by a mass cancel", ON_DISCONNECT: "cancelled on disconnect"}


def followed_accounts(tenant: Tenant, market: Market) -> set[bytes]:
    """Return the accounts whose streams a tenant needs. A venue's stream has all orders in its books."""
    sessions = [each for each in tenant.config.sessions if each.rights & {Right.ORDERS, Right.DROP_COPY}]
    if market.is_venue:
        return {market.party} if sessions or tenant.records.cursor(market.party) else set()
    configured = {market.accounts[name] for each in sessions for name in each.accounts.values()}
    return configured | set(filter(tenant.records.cursor, tenant.records.accounts_in_use()))


class Follower:
    """Follows the stream of one account. ``run`` may be called again after an error of the client."""

    def __init__(self, tenant: Tenant, market: Market, fills: Fills, account: bytes) -> None:
        self._tenant, self._records, self._market, self._account = tenant, tenant.records, market, account
        self._fills = fills
        self._copies = {
            name: {market.accounts.get(known, b""): text for text, known in config.accounts.items()}
            for name, config in tenant.configs.items()
            if Right.DROP_COPY in config.rights
        }
        """For each drop-copy session, the Account (1) value of each ledger account.

        The empty key stands for ``ALL``.
        """
        self._trading = [name for name, config in tenant.configs.items() if Right.ORDERS in config.rights]

    async def run(self) -> None:
        cursor = self._records.cursor(self._account)
        with closing(LiveExecutions(self._market, self._account, cursor, self._save)) as stream:
            while page := await stream.page():
                await self._fills.learn(page)
                with self._tenant.store.transaction():
                    for execution in page:
                        self._report(execution)
                    self._records.set_cursor(self._account, execution.cursor)

    def _save(self, cursor: str) -> None:
        with self._tenant.store.transaction():
            self._records.set_cursor(self._account, cursor)

    def _report(self, execution: Execution) -> None:
        account, kind = execution.account, _EXEC_TYPES[execution.kind]
        if account != self._account and not self._market.is_venue:
            return
        order, request = self._owner_of(execution, kind)
        may_be_lost = request is None and (order is None or execution.replaces)
        if is_recovered := may_be_lost and self._recover(execution, kind, order):
            order, request = self._owner_of(execution, kind)
        if order is None and not self._copies:
            return
        is_own = order is not None
        order = order or self._foreign(execution)
        terms = before = unpacked(order.terms)
        more: dict[int, Value] = {_SECONDARY_ORDER_ID: execution.order.hex()}
        if request is not None and kind != NEW and request.kind != ON_DISCONNECT:
            more |= {_CL_ORD_ID: request.identifier, Tag.OrigClOrdID: before[_CL_ORD_ID]}
        if request is not None and kind == CANCELED and request.is_reduced_to_fills:
            kind = REPLACED
        if request is not None and kind in (NEW, REPLACED):
            if kind == REPLACED or is_recovered:
                terms = terms_of(message := unpacked(request.message))
                terms[Tag.Account] = before[Tag.Account]
                if Tag.NoPartyIDs in message.values:
                    order.parties = parties_of(message)
                if request.is_reduced_to_fills:
                    terms[Tag.OrderQty] = amount_text(execution.filled, execution.book.unit_decimals)
            if terms[Tag.Symbol] == NO_SYMBOL:
                terms = Message("8", {**terms.values, Tag.Symbol: execution.book.symbol}, terms.header)
        elif request is not None:
            if request.kind == _CL_ORD_ID:
                terms = Message.of("8", {**terms.values, _CL_ORD_ID: more[_CL_ORD_ID]}, terms.header.values)
        elif kind == REPLACED and is_own:
            kind, terms = RESTATED, _terms_on_ledger(execution)
            terms[Tag.ClOrdID], terms[Tag.Account], terms.header = (
                before[Tag.ClOrdID],
                before[Tag.Account],
                before.header,
            )
            more |= {Tag.ExecRestatementReason: _BY_OTHERS, Tag.Text: "replaced outside this session"}
        elif kind == REPLACED:
            more[Tag.OrigClOrdID] = wire_text(execution.replaced_reference)
        order.text = ""
        if kind == CANCELED and request is None:
            more[Tag.ExecRestatementReason] = _BY_VENUE if execution.reason or execution.rule else _BY_OTHERS
            if execution.reason == Reason.REGISTER_CLOSED:
                more[Tag.ExecRestatementReason] = _CORPORATE_ACTION
            order.text = wire_text(_why_cancelled(execution))
        elif request is not None and request.kind < 0:
            order.text = _OWN_CANCELLATIONS[request.kind]
            if request.kind == ON_DISCONNECT:
                more[Tag.ExecRestatementReason] = _BY_OTHERS
        order.terms, order.account = order.terms if terms is before else packed(terms), account
        _advance(order, execution, kind)
        block = execution.block
        report = with_state(terms, order, kind, execution_id(block.height, execution.number), block.time_ms, more)
        if execution.trade:
            report.values.update(self._fills.describe(execution, order.parties))
        if is_own:
            self._records.save(order)
            if request is None:
                if self._records.in_state(order.session, State.HELD):
                    report[Tag.OrdStatus] = self._tenant.status_of(order)
                own = Message("8", report, report.header) if self._copies and execution.trade else report
                self._tenant.send(order.session, for_version(own, order.session))
            else:
                if kind == CANCELED and request.is_routed:
                    routed(report, unpacked(request.message))
                self._tenant.answer(request, report, is_kept=False)
            self._tenant.release(order)
            if is_recovered:
                self._tenant.abandon(order.session, order.number)
        self._copy(report, account, order.session)

    def _owner_of(self, execution: Execution, kind: str) -> tuple[Order | None, Request | None]:
        """Return the order of an execution if it came by FIX, and the request that the execution answers."""
        records = self._records
        if kind in (NEW, REPLACED) and (request := records.maker_of(execution.order)):
            order = records.order(request.chain)
            if kind == NEW:
                order.order_id = execution.order.hex()
            return order, request
        if (found := records.open_order(execution.replaces or execution.order)) is None:
            return None, None
        if kind != CANCELED:
            return found, None
        cancels = (each for each in records.unanswered(found.number) if each.ends_order)
        return found, next((each for each in cancels if each.transaction_id == execution.transaction), None)

    def _origin_of(self, execution: Execution) -> tuple[str, str, str] | None:
        """Return the session, firm and request key from which an execution's order id was derived, or None."""
        is_signer = execution.is_by_venue or execution.account == self._account
        for name in self._trading if is_signer and execution.reference else ():
            for firm, key in self._tenant.identifiers[name].possible_keys(execution.reference, execution.block.time_ms):
                if object_id(EnterTradingOrder.code, self._account, salt_of(name, Tag.ClOrdID, key)) == execution.order:
                    return name, firm, key
        return None

    def _recover(self, execution: Execution, exec_type: str, replaced: Order | None) -> bool:
        """Rebuild the stored request of a session's order if the store has lost it. Return whether it was rebuilt."""
        if (origin := self._origin_of(execution)) is None or (replaced and replaced.session != origin[0]):
            return False
        session, firm, key = origin
        records, market, tenant = self._records, self._market, self._tenant.config.comp_id
        account, terms = execution.account, _terms_on_ledger(execution)
        texts = (
            x for x, name in self._tenant.configs[session].accounts.items() if market.accounts.get(name) == account
        )
        terms[Tag.Account] = next(texts, None) or wire_text(market.name_of(account))
        kind, request = "G" if replaced else "D", records.named(session, Tag.ClOrdID, key)
        if request is None:
            request = Request(
                records.next_number(), tenant, session, Tag.ClOrdID, key, b"", execution.block.time_ms, b""
            )
            request.type, request.chain = kind, replaced.number if replaced else request.number
            self._tenant.identifiers[session].add(request, firm)
        elif request.type != kind or (replaced and request.chain != replaced.number):
            return False  # Since the loss, the client has used this ClOrdID for another request.
        is_answer = exec_type in (NEW, REPLACED)
        if not (is_answer and request.message and request.state == State.QUEUED):
            request.digest = digest_of_request(request) if request.message else _NO_MESSAGE
            body: dict[int, Value] = {**terms.values, Tag.ExDestination: execution.book.venue.hex()}
            request.message = packed(Message(kind, body, {Tag.OnBehalfOfCompID: firm}))
        request.state = State.EXECUTED if is_answer else State.ANSWERED
        request.account, request.record, request.answer = account, execution.order, b""
        records.save(request)
        if replaced is None:
            if execution.replaces:
                terms[Tag.ClOrdID] = wire_text(execution.replaced_reference) or execution.reference
            terms.header[Tag.DeliverToCompID] = firm
            order_id = (execution.replaces or execution.order).hex()
            records.save(Order(request.number, tenant, session, order_id, packed(terms), current=execution.order))
        return True

    def _foreign(self, execution: Execution) -> Order:
        """Build the ``Order`` for an order that was not entered through FIX.

        Its OrderID is the ledger id of its first version, so that it stays the same when the order is replaced.
        """
        records = self._records
        first = records.first_of(execution.replaces or execution.order)
        if execution.replaces:
            records.set_first(execution.replaces, None)
        if first != execution.order:
            records.set_first(execution.order, first if execution.remaining else None)
        return Order(0, "", "", first.hex(), packed(_terms_on_ledger(execution)))

    def _copy(self, report: Message, account: bytes, owner: str) -> None:
        for name, accounts in self._copies.items():
            if name != owner and (text := accounts.get(account) or accounts.get(b"")):
                copy = Message("8", report)
                parties = copy.values.pop(Tag.NoPartyIDs, None)
                copy[Tag.Account] = wire_text(self._market.name_of(account)) if text == ALL else text
                copy[Tag.CopyMsgIndicator] = True
                if isinstance(parties, tuple) and name.startswith(FIX44) and owner.startswith(FIXT11):
                    copy[Tag.NoPartyIDs] = parties_in_44(parties)
                elif parties is not None:
                    copy.values[+Tag.NoPartyIDs] = parties
                self._tenant.send(name, for_version(copy, name))


def _advance(order: Order, execution: Execution, kind: str) -> None:
    filled, remaining, decimals = execution.filled, execution.remaining, execution.book.unit_decimals
    if kind in (CANCELED, EXPIRED):
        order.status = kind
    else:
        order.status = FILLED if not remaining else PARTIALLY_FILLED if filled else NEW
    order.current, order.book = execution.order if remaining else b"", execution.book_id
    if not remaining:
        order.ended_ms = execution.block.time_ms
    order.filled, order.remaining = amount_text(filled, decimals), amount_text(remaining, decimals)
    order.average_price = cached_price_text(execution.average_price)


def _why_cancelled(execution: Execution) -> str:
    if execution.reason:
        return explained(execution.reason, execution.rule)
    if execution.rule:
        return "cancelled by the venue"
    # The ledger does not tell the two apart if the venue has signed the order.
    return "cancelled outside this session, by its owner or by the venue that entered it"


def _terms_on_ledger(execution: Execution) -> Message:
    book = execution.book
    code, expires_ms = book.security.partition("@")[0], min(execution.expires_ms, _LAST_MS)
    time_in_force = _TIMES_IN_FORCE[execution.time_in_force]
    terms: dict[int, Value] = {
        Tag.ClOrdID: wire_text(execution.reference),
        Tag.Symbol: book.symbol,
        **({Tag.SecurityID: code, Tag.SecurityIDSource: ISIN} if is_valid_isin(code) else {}),
        Tag.Side: "1" if execution.side == Side.BUY else "2",
        Tag.OrderQty: amount_text(execution.quantity, book.unit_decimals),
        Tag.OrdType: LIMIT,
        Tag.Price: cached_price_text(execution.price, book.tick),
        Tag.Currency: book.money.partition("@")[0],
        Tag.TimeInForce: GOOD_TILL_DATE if expires_ms else time_in_force,
        Tag.ExpireTime: format_timestamp(expires_ms) if expires_ms else None,
    }
    return Message("8", terms)
