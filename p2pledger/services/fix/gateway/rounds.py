"""Signs and submits the requests of one session, in rounds.

A round is the oldest queued requests. Their transactions are stored, synced, and then submitted in one message, so the
node keeps their order. The next round begins when all have an outcome, which the client gets through ``block_full``
and failover by resubmitting the same bytes. After a restart the stored transactions are the first round.

A cancellation or replacement need not wait for its new order: a trading order's identifier derives from its salt, and
the salt from the session and the ClOrdID. It does wait for a replacement, whose outcome decides what it must name; so
the round ends before it. The same holds for a trade and its cancellation or allocation.

Inside a round a transaction can still overtake another, if that is deferred or the node changes. A refused transaction
has no effect, so its request is signed again, for the next round, if

    it has expired unexecuted
    it names a trading order that was not there yet, or that somebody else has replaced
    an earlier request of its round was executed in a later block, and may have released what this one lacked

Some refusals leave no trace on the ledger, such as those for the fee or the signatures. The transaction is in a block,
so anybody could submit it again, and a rejection would not be final. If the tenant cannot pay the fee, which concerns
all requests, the round waits. Otherwise the request is *held*: it is reported as pending, later rounds pass it, and
``watch`` submits the same bytes until they are executed, refused on record or expired. Transactions expire by height,
and these submissions make the blocks that an idle network would not.

The ledger refuses a replacement that leaves no open quantity. So a replacement down to what has filled, or below, is
signed as a cancellation: at once if the fills are known, and else after the ledger's refusal (matrices C.3.b and
C.3.c).

Successes of orders are reported by ``following.py``, in the ledger's order.
"""

from __future__ import annotations

import logging
import os
from collections.abc import Sequence
from contextlib import closing, suppress
from dataclasses import replace
from decimal import Decimal
from hashlib import sha256
from typing import Final, cast

import trio

from p2pledger import core
from p2pledger.client.api.checks.confirmed_terms import require_bounded_sales, require_safe_bids
from p2pledger.client.api.checks.repeats import as_next_entry, fetch_entries
from p2pledger.client.api.features.executions import Executions
from p2pledger.client.api.outcomes import Outcome
from p2pledger.client.api.preparing.own_sides import correction_if_rejected, fetch_side_status
from p2pledger.client.api.preparing.private_salts import with_private_salts
from p2pledger.client.api.reading.queries import Queries
from p2pledger.client.api.sending.bundling import Unsigned
from p2pledger.client.api.sending.outbox import OutboxEntry
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.primitives.chain.parameters import limits_of
from p2pledger.primitives.chain.transactions import SignedTransaction, Transaction
from p2pledger.primitives.codec import encode
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError, PeerFault
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.market.instructions import Cancel, Instruct
from p2pledger.primitives.market.repeats import entry_salt, is_named_by_terms
from p2pledger.primitives.market.trading import CancelTradingOrder, EnterTradingOrder, TimeInForce
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.responses.firm_trade import FirmTrade
from p2pledger.primitives.responses.trading import TradingOrderLine
from p2pledger.primitives.schema.schemas import Operation
from p2pledger.services.fix.gateway.field_table import named
from p2pledger.services.fix.gateway.fields import Cause, Refusal, isin_of, refusal_of, symbol_of
from p2pledger.services.fix.gateway.market import Market, is_transient
from p2pledger.services.fix.gateway.mass_cancel import MassCancel
from p2pledger.services.fix.gateway.orders import trading_order
from p2pledger.services.fix.gateway.post_trade import (
    allocation,
    describe_side,
    describe_unknown_place,
    find_trade,
    instruction,
    is_cancellation,
)
from p2pledger.services.fix.gateway.records import unpacked
from p2pledger.services.fix.gateway.reports import acceptance, refusal_by_ledger
from p2pledger.services.fix.gateway.rows import Order, Request, State
from p2pledger.services.fix.gateway.tenant import Tenant
from p2pledger.services.fix.message import Message, Reject
from p2pledger.services.fix.tags import Tag

MAX_ROUND: Final = 512
_TIMEOUT_S: Final = 3_600.0
_CATCH_UP_S: Final = 20.0
_RESUBMIT_S: Final = 0.1
_DRAFT_S: Final = 1.0
"""How long a transaction draft is reused, to save a round trip.

A refusal discards the draft, so a changed fee fails only one round.
"""
_NO_REST: Final = "the quantity must be above what has filled"
"""The text of the ledger's refusal of a replacement that leaves no open quantity.

It is part of receipts, and never changes.
"""
_GONE: Final = (Reason.UNKNOWN_TRADING_ORDER, Reason.TRADING_ORDER_ENDED)

_log: Final = logging.getLogger("p2pledger.fix")


def salt_of(session: str, kind: int, reference: str) -> bytes:
    """Return the salt of a request, from its session's name, and the tag and the text of its identifier."""
    return sha256(encode(("FIX", session, int(kind), reference))).digest()[:16]


def _unsigned(draft: Transaction, operations: Sequence[Operation], keypair: Keypair) -> list[Unsigned]:
    """Return one transaction for each operation, with the fee, payer and expiry of ``draft``."""
    network, valid_until, payer, fee = draft.network_id, draft.valid_until, draft.fee_payer, draft.max_fee
    salts, keypairs = os.urandom(16 * len(operations)), [keypair]
    return [
        (Transaction(network, valid_until, salts[16 * at : 16 * at + 16], payer, (operation,), fee), keypairs)
        for at, operation in enumerate(operations)
    ]


class Rounds:
    """Signs and submits one session's requests.

    ``run`` and ``watch`` may be called again after an error of the client.
    """

    def __init__(self, tenant: Tenant, market: Market, keypair: Keypair, session: str, max_order_age_s: int) -> None:
        self._tenant, self._records, self._market, self._keypair = tenant, tenant.records, market, keypair
        self._session, self._config, self._max_age_s = session, tenant.configs[session], max_order_age_s
        self.mass_cancel = MassCancel(tenant, market, session)
        self._urgent = tenant.records.in_state(session, State.URGENT)
        self._draft: tuple[float, Transaction] | None = None
        """The time at which the cached draft expires, and that draft.

        Rounds take their fee and expiry from it.
        """

    async def run(self) -> None:
        while True:
            if signed := self._records.waiting(self._session, State.SIGNED, MAX_ROUND):
                await self._tenant.store.sync()
                await self._submit(signed)
            elif self._urgent and (urgent := self._records.waiting(self._session, State.URGENT, MAX_ROUND)):
                await self._sign(urgent)
            elif self._tenant.to_cancel[self._session]:
                await self.mass_cancel.step_after_disconnection()
            elif queued := self._records.waiting(self._session, State.QUEUED, MAX_ROUND):
                await (self._cancel_many(queued[0]) if queued[0].type == "q" else self._sign(queued))
            else:
                await self._tenant.changed(self._session)
                continue
            self._tenant.notify(self._session)

    async def watch(self) -> None:
        """Resubmit the held requests. While the oldest stays held, only that one is sent, to limit the load."""
        oldest = 0
        while True:
            if not (held := self._records.waiting(self._session, State.HELD, MAX_ROUND)):
                await self._tenant.has_held(self._session)
                continue
            await self._submit(held[:1] if held[0].number == oldest else held)
            oldest = held[0].number
            self._tenant.notify(self._session)
            await trio.sleep(_RESUBMIT_S)

    def _refusal(self, request: Request, error: Exception) -> Refusal:
        """Convert an error to one request's refusal, so that it cannot block the session. Re-raise transient errors."""
        if isinstance(error, Refusal | Reject):
            return refusal_of(error)
        if is_transient(error):
            raise error
        trace = None if isinstance(error, P2PLedgerError) else error
        _log.warning("%s: request %s failed: %s", self._session, request.identifier, error, exc_info=trace)
        return Refusal(Cause.OTHER, f"the gateway failed: {error}")

    async def _cancel_many(self, request: Request) -> None:
        try:
            await self.mass_cancel.step(request)
        except Exception as error:
            refusal = self._refusal(request, error)
            with self._tenant.store.transaction():
                self._tenant.refuse(request, refusal)

    async def _sign(self, queued: Sequence[Request]) -> None:
        market, still_queued = self._market, self._records.in_state(self._session, State(queued[0].state))
        market.begin_round()
        made: list[tuple[Request, Operation]] = []
        refused: list[tuple[Request, Refusal]] = []
        last: dict[int, Request] = {}
        """For each order or trade, the last request of this round that creates a record on the ledger."""
        for request in queued:
            before = last.get(request.chain)
            if (before is not None and before.type != "D") or request.type == "q":
                break
            try:
                operation = await self._operation(request, before)
                made.append((request, operation))
                if request.record:
                    last[request.chain or request.number] = request
            except Exception as error:
                refused.append((request, self._refusal(request, error)))
        if any(refusal.cause is Cause.STALE for _, refusal in refused):
            await self._wait_for_streams()
        if made:
            refused += await self._attach_transactions(made)
        with self._tenant.store.transaction():
            # Meanwhile the stream may have answered some, if the store was restored.
            refused = [each for each in refused if each[0].number in still_queued]
            for request, _ in made:
                if request.state == State.SIGNED and request.number in still_queued:
                    self._records.save(request)
            for request, refusal in refused:
                request.record = b""
                self._tenant.refuse(request, refusal)

    async def _attach_transactions(self, made: Sequence[tuple[Request, Operation]]) -> list[tuple[Request, Refusal]]:
        """Sign each request's operation. Return the requests whose transactions no node would accept."""
        client, operations = self._market.client, [operation for _, operation in made]
        if (draft := self._draft) is None or trio.current_time() >= draft[0]:
            draft = self._draft = trio.current_time() + _DRAFT_S, await client.draft(operations[:1], self._market.party)
        keypair = client.key_replacements.successors.get(self._keypair.public_key, self._keypair)
        signed = [data for _, data in await client.sign_all(_unsigned(draft[1], operations, keypair))]
        genesis = client.genesis
        columns, faults = core.scan_transactions(signed, genesis.network_id, limits_of(genesis.parameters))
        ids, at, bad, refused = columns.ids, 0, dict(faults), []
        for number, (request, _) in enumerate(made):
            if number not in bad:
                request.transaction_id, at = ids[at : at + 32], at + 32
            else:  # The node decides, by its present limits, unless this is no transaction at all.
                try:
                    request.transaction_id = SignedTransaction.decode(signed[number]).id
                except PeerFault as fault:
                    refused.append((request, Refusal(Cause.OTHER, str(fault))))
                    continue
            request.state, request.signed = State.SIGNED, signed[number]
        return refused

    async def _wait_for_streams(self) -> None:
        """Wait briefly until the execution streams have caught up, before a request is refused.

        A restored store may lack the order that the request names, and a stream may still recover that order.
        """
        market, names = self._market, self._config.accounts.values()
        with trio.move_on_after(_CATCH_UP_S), suppress(P2PLedgerError):
            height = await market.client.final_height()
            for account in [market.party] if market.is_venue else [market.accounts[name] for name in names]:
                while cursor := self._records.cursor(account):
                    rest = Executions(market.client, market.names_of_assets, account.hex(), "", cursor, height)
                    with closing(rest):
                        if not await rest.page():
                            break
                    await trio.sleep(_CATCH_UP_S / 100)

    def _head(self, order: Order) -> bytes:
        """Return the ledger id of an order's newest version, even if the stream has not reported that version yet.

        The result is empty if the order has ended.
        """
        executed = [x.record for x in self._records.unanswered(order.number) if x.state == State.EXECUTED and x.record]
        return executed[-1] if executed else order.current

    async def _operation(self, request: Request, before: Request | None) -> Operation:
        """Build the ledger operation of a request, and set the request's ``account``, ``record`` and ``target``."""
        market, message = self._market, unpacked(request.message)
        if request.type in ("AE", "J"):
            if request.type == "AE" and not is_cancellation(message):
                if request.chain:
                    return await self._correction(request)
                salt = salt_of(request.session, request.kind, request.reference)
                made = await self._without_repeat(await instruction(market, self._config, message, salt), message)
                request.account, request.record = made.by, made.id
                return made
            if request.chain:
                trade = self._records.request(request.chain)
                if trade.cause or not trade.record:
                    raise Refusal(Cause.UNKNOWN_RECORD, f"trade {trade.identifier} was refused")
                request.account, request.target = trade.account, trade.record
            if request.type == "AE":
                side = None if market.is_venue else await fetch_side_status(market.client, request.target)
                return Cancel(request.target, side.participant if side else request.account)
            return await allocation(market, self._config, message, request.target)

        if request.type != "D":
            order = self._records.order(request.chain)
            request.target, request.is_pipelined = before.record if before else self._head(order), before is not None
            if not request.target:
                raise Refusal(Cause.TOO_LATE, "the order has ended")
            if request.type == "G" and Decimal(order.filled) >= message.decimal(Tag.OrderQty):
                request.is_reduced_to_fills = True
        if request.ends_order:
            request.account = before.account if before else order.account or self._records.request(order.number).account
            return CancelTradingOrder(market.party if market.is_venue else request.account, request.target)
        if request.number < self._tenant.abandoned_before.get(self._session, 0):
            raise Refusal(Cause.STALE, "the connection ended before the order reached the ledger")
        if abs((now_ms := self._tenant.clock.utc_ms()) - request.received_ms) > self._max_age_s * 1_000:
            raise Refusal(Cause.STALE, f"the order did not reach the ledger within {self._max_age_s} s")
        account = message.get(Tag.Account) if request.type == "D" else ""
        account = account or unpacked(self._records.order(request.chain).terms)[Tag.Account]
        request.account = await market.own_account(self._config, account)
        if request.type == "G":  # It stays in its book, and need not say again where that is.
            first = unpacked(self._records.request(order.number).message)
            where = [Tag.ExDestination, Tag.SecurityExchange, Tag.Currency]
            if not symbol_of(message):
                where += [Tag.Symbol] if isin_of(message) else [Tag.Symbol, Tag.SecurityID, Tag.SecurityIDSource]
                message[Tag.Symbol] = None
            for tag in where:
                message[tag] = message.get(tag) or first.get(tag)
        salt = salt_of(request.session, request.kind, request.reference)
        entered = await trading_order(market, message, request.account, salt, request.target, now_ms)
        if message.header.flag(Tag.PossDupFlag) or message.header.flag(Tag.PossResend):
            await self._require_no_original(request, entered)
        try:
            if not entered.price:
                await require_bounded_sales(market.client, [entered])
            elif entered.time_in_force is TimeInForce.GTC:
                await require_safe_bids(market.client, [entered])
        except InvalidInput as error:
            raise Refusal(Cause.UNSUPPORTED, f"{error.what}. {error.hint}") from None
        request.record = entered.id
        return entered

    async def _without_repeat(self, made: Instruct, report: Message) -> Instruct:
        """Refuse a report that repeats an instruction with its reference and terms, from any session or interface.

        A report with a TrdMatchID gets the salt of its terms, so that the ledger also refuses a concurrent repeat.
        A firm's side needs neither, since it has an own reference.
        """
        if not is_named_by_terms(made):
            return made
        [entry] = await fetch_entries(self._market.client, [made])
        if entry.status in ("entered", "entered_otherwise"):
            raise Refusal(Cause.DUPLICATE, f"the ledger has this trade, as instruction {entry.instruction.hex()[:16]}")
        if Tag.TrdMatchID not in report and entry.status == "new":
            return made
        if report.header.flag(Tag.PossDupFlag) or report.header.flag(Tag.PossResend):
            made = replace(made, salt=entry_salt(made))  # Its original may be the one that was cancelled.
        else:
            made = await as_next_entry(self._market.client, made, entry)
        return cast("Instruct", (await with_private_salts(self._market.client, [made]))[0])

    async def _correction(self, request: Request) -> Operation:
        """Build the correction of a side that is rejected or in doubt, from a later report with its TradeReportID."""
        first = self._records.request(request.chain)
        used = f"{named(request.kind)} {request.identifier} was used before"
        salt = salt_of(first.session, first.kind, first.reference)
        side = await instruction(self._market, self._config, unpacked(request.message), salt)
        if side.id != first.record:
            raise Refusal(Cause.DUPLICATE, f"{used}, for another account")
        if (correction := await correction_if_rejected(self._market.client, side)) is None:
            raise Refusal(Cause.DUPLICATE, used)
        request.account, request.target = side.by, side.id
        return correction

    async def _require_no_original(self, request: Request, entered: EnterTradingOrder) -> None:
        """Refuse a resent request if its original reached the ledger under another key.

        The salts differ, so the ledger would not detect the duplicate.
        """
        for key in self._tenant.identifiers[self._session].lost_keys(request):
            original = replace(entered, salt=salt_of(request.session, request.kind, key))
            try:  # The node's own view, so that no resend waits for an index.
                await Queries.view(self._market.client, TradingOrderLine, "trading_order", original.id)
            except RequestFailed as error:
                if error.code == "unknown_trading_order":
                    continue
                if error.code != "not_entitled":
                    raise
            raise Refusal(Cause.DUPLICATE, f"the ledger has an order with the ClOrdID {request.identifier}")

    async def _submit(self, signed: Sequence[Request]) -> None:
        market = self._market
        transactions = [OutboxEntry(each.transaction_id, each.signed) for each in signed]
        outcomes = await market.client.submit_outbox_entries(transactions, timeout_s=_TIMEOUT_S)
        if refusals := {outcome.code for outcome in outcomes} - {Reason.OK}:
            self._draft = None
        if Reason.IDENTIFIER_USED in refusals:
            await self._wait_for_streams()
        captured = {
            request.number: await self._read_captured(request)
            for request, outcome in zip(signed, outcomes, strict=True)
            if request.type == "AE" and outcome.ok
        }
        open_numbers = [self._records.in_state(self._session, state) for state in (State.SIGNED, State.HELD)]
        if not any(open_numbers):  # The stream has answered them all.
            return
        with self._tenant.store.transaction():
            executed_height, unpaid = 0, None
            for number, outcome in zip([each.number for each in signed], outcomes, strict=True):
                request = self._records.request(number)
                if outcome.ok:
                    executed_height = max(executed_height, outcome.height)
                if request.state not in (State.SIGNED, State.HELD):  # The stream was faster.
                    continue
                is_held = request.state == State.HELD
                if outcome.ok:
                    request.cause, request.text = "", ""
                    self._executed(request, outcome, *captured.get(number, (None, "", "")))
                elif is_held and outcome.code == Reason.EXPIRED and not outcome.open_until:
                    self._tenant.refuse(request, Refusal(Cause[request.cause], request.text))
                elif is_held and (outcome.open_until or not outcome.height):
                    continue
                elif outcome.code == Reason.CANNOT_PAY_FEE and outcome.open_until:
                    unpaid = outcome
                elif outcome.open_until or (outcome.code == Reason.TOO_FAR_AHEAD and not outcome.height):
                    self._tenant.hold(request, refusal_by_ledger(outcome))
                elif outcome.rule == _NO_REST or self._was_premature(request, outcome, executed_height):
                    request.is_reduced_to_fills |= outcome.rule == _NO_REST
                    request.state = State.URGENT if request.kind < 0 else State.QUEUED
                    request.signed, request.record = b"", b""
                    self._records.save(request)
                else:
                    request.awaits_end = outcome.code in _GONE
                    self._tenant.refuse(request, refusal_by_ledger(outcome))
        if unpaid is not None:
            unpaid.check()

    async def _read_captured(self, request: Request) -> tuple[FirmTrade | None, str, str]:
        """Return the trade of an executed trade capture, with the note and the warning for its acceptance."""
        market, report, identifier = self._market, unpacked(request.message), request.record or request.target
        if (trade := await find_trade(market, identifier)) is None:
            return None, "", ""
        note = await describe_side(market, report, identifier, trade)
        return trade, note, await describe_unknown_place(market, report, trade)

    def _executed(self, request: Request, outcome: Outcome, trade: FirmTrade | None, note: str, warning: str) -> None:
        if request.type not in ("AE", "J"):
            request.state, request.signed = State.EXECUTED, b""
            self._records.save(request)
        elif trade is not None and trade.status == "rejected":
            self._tenant.refuse(request, Refusal(Cause.OTHER, f"the ledger rejected the trade: {trade.why}"))
        else:
            message, identifier = unpacked(request.message), request.record or request.target
            self._tenant.answer(request, acceptance(message, identifier, trade, outcome.time_ms, note, warning))

    def _was_premature(self, request: Request, outcome: Outcome, executed_height: int) -> bool:
        if request.state == State.HELD and not (request.ends_order and outcome.code in _GONE):
            return False  # Later requests have passed it.
        if outcome.code == Reason.EXPIRED or 0 < outcome.height < executed_height:
            return True
        if outcome.code not in _GONE:
            return False
        if outcome.code == Reason.UNKNOWN_TRADING_ORDER and request.is_pipelined:
            return True
        return self._head(self._records.order(request.chain)) not in (b"", request.target)
