"""Finds the instruction or message that a user names, and builds its answer from the ledger."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field

from p2pledger.client.api.preparing.references import resolve_instruction
from p2pledger.client.api.reading.firm_trades import fetch_whole_trade, pieces_under
from p2pledger.client.api.reading.index import Earlier
from p2pledger.client.api.reading.queries import Queries
from p2pledger.engine.ledger.tables import Table
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.engine.rpc.read_barrier import ReadBarriers
from p2pledger.market.conditions.calendars import NO_CALENDAR, CalendarRow, calendar_key
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.notation.descriptions import suggest_closest
from p2pledger.primitives.notation.values import Names
from p2pledger.primitives.responses.firm_trade import FirmTrade, TradePiece
from p2pledger.primitives.responses.freshness import NOT_LINEARIZABLE
from p2pledger.services.iso20022.denials import is_request_gone
from p2pledger.services.iso20022.entering import find_instruction, instruction_id
from p2pledger.services.iso20022.identifiers import Identifiers
from p2pledger.services.iso20022.inbox import Inbox, Message
from p2pledger.services.iso20022.incoming import Envelope, Rejected, cancellation_in, entered_request, identity_of
from p2pledger.services.iso20022.outgoing import Recipient, cancellation_advice, confirmation, rejection, status_advice
from p2pledger.services.iso20022.settings import Settings


@dataclass(frozen=True, slots=True)
class Answers:
    """Builds the answers to one reader's messages.

    ``may_see`` says which messages of the inbox are for this reader; ``client`` follows the ledger's own rule.

    An instruction is named by its TxId, its reference or the first digits of its identifier. ``account`` is the side
    that the answer is for; empty: its maker. InvalidInput ``unknown_instruction`` suggests the nearest name.
    """

    client: Queries
    inbox: Inbox
    settings: Settings
    names: Names
    may_see: Callable[[Message], bool] = lambda message: True
    ahead_ms: int = 0
    """How far the clocks of a development cluster are ahead of the machine's."""
    _clocks: dict[str, tuple[CalendarRow, int]] = field(default_factory=dict, init=False, repr=False, compare=False)
    """Each calendar with the time of its first advice, which the later advices of this command share."""

    async def status(self, text: str, account: bytes = b"") -> bytes:
        """Return a status advice (sese.024), or the rejection of a message that has not entered the ledger."""
        found = await self._find(text, account)
        if isinstance(found, Message):
            return rejection(found, self.settings)
        trade, recipient = await self._own_trade(found, text, account)
        return status_advice(trade, recipient, is_overdue=await self._is_overdue(trade))

    async def cancellation(self, message: Message) -> bytes:
        """Return the sese.027 for a cancellation request of the inbox. InvalidInput ``usage`` for any other message."""
        if (envelope := cancellation_in(self.inbox.body(message.number))) is None:
            hint = "'p2pledger message queue --all' lists the messages"
            raise InvalidInput(f"message {message.number} is not a cancellation request", hint=hint, code="usage")
        if not message.instruction:
            return cancellation_advice(message, envelope, None, self.settings)
        account = self._requester(message, envelope)
        trade = await fetch_whole_trade(self.client, message.instruction, account)
        if is_request_gone(trade, message.instruction):  # This node may not have the request's block yet.
            await self._catch_up()
            trade = await fetch_whole_trade(self.client, message.instruction, account)
        return cancellation_advice(message, envelope, trade, self.settings)

    def _requester(self, message: Message, envelope: Envelope) -> bytes:
        """Return the account of a cancellation request, or its sender if the settings no longer translate that."""
        try:
            return Identifiers(self.settings, self.names, {}).account(identity_of(envelope.document)[1], "SAFE")
        except Rejected:
            return message.account

    async def _catch_up(self) -> None:
        """Make later reads include every final block, if the network's engine can promise that."""
        try:
            if isinstance(self.client, ReadBarriers):
                await self.client.read_barrier()
        except RequestFailed as error:
            if error.code != NOT_LINEARIZABLE:
                raise

    async def _is_overdue(self, trade: FirmTrade) -> bool:
        """Return whether the cut-off of the settlement date has passed. An idle network makes no block then."""
        if trade.calendar not in self._clocks:
            self._clocks[trade.calendar] = await self._read_clock(trade.calendar)
        calendar, now_ms = self._clocks[trade.calendar]
        return now_ms >= calendar.cut_off_ms(calendar.moved_on(trade.settle_day)[0])

    async def _read_clock(self, name: str) -> tuple[CalendarRow, int]:
        client, calendar = self.client, NO_CALENDAR
        if name:
            before = (int.from_bytes(calendar_key(name)) - 1).to_bytes(16)
            calendar = CalendarRow.decode((await client.rows(int(Table.CALENDARS), after=before, limit=1)).lines[0][1])
        now_ms = time.time_ns() // 1_000_000 + self.ahead_ms
        if isinstance(client, Earlier):
            now_ms = max(client.of.time_ms, min(client.of.asked_ms, now_ms))
        elif height := await client.final_height():
            now_ms = max(now_ms, Block.decode((await client.block(height)).block).header.time_ms)
        return calendar, now_ms

    async def confirmation(self, text: str, account: bytes = b"", part: int = 0) -> bytes:
        """Return a confirmation (sese.025) for a part, or else for the settlement that completed the trade.

        Parts and allocations are counted from 1, in the order in which they settled.
        Raises InvalidInput ``not_settled``.
        """
        found = await self._find(text, account)
        if isinstance(found, Message):
            raise InvalidInput(f"{text} has not been entered on the ledger", why=found.reason, code="not_settled")
        trade, recipient = await self._own_trade(found, text, account)
        piece = _choose_piece(pieces_under(trade, found), part, text)
        if sum(bool(each.deliveries) for each in trade.pieces) <= 1:
            return confirmation(trade, piece, recipient)
        completes = trade.status == "settled" and piece == _in_settlement_order(trade.pieces)[-1]
        return confirmation(trade, piece, recipient, "PARC" if completes else "PAIN")

    async def _find(self, text: str, account: bytes) -> bytes | Message:
        if account and (own := await find_instruction(self.client, instruction_id(account, text))):
            return own.line.id
        named = [each for each in self.inbox.named(text) if self.may_see(each)]
        if account:  # The other side's TxId names the trade, too; its rejected messages do not.
            named = [each for each in named if each.account == account] or [each for each in named if each.instruction]
        entered = {each.instruction for each in named} - {b""}
        if len(entered) > 1 or len({each.account for each in named if each.status != "dismissed"} - {b""}) > 1:
            what = f"several accounts have sent a message with TxId {text}"
            raise InvalidInput(what, hint="Choose the account with --for", code="unknown_instruction")
        if named:
            return entered.pop() if entered else named[-1]
        try:
            return await resolve_instruction(self.client, self.names, text, rather=lambda line: line.by == account)
        except InvalidInput as error:
            if "--by" in error.hint:
                error.hint = "Choose the account with --for, or give the first digits of its identifier"
            else:
                known = [each.tx_id for each in self.inbox.messages(with_closed=True) if self.may_see(each)]
                error.hint = suggest_closest(text, [each for each in known if each not in ("", text)]) or error.hint
            raise

    async def _own_trade(self, identifier: bytes, text: str, account: bytes) -> tuple[FirmTrade, Recipient]:
        try:
            trade = await fetch_whole_trade(self.client, identifier, account)
        except RequestFailed as error:
            if error.code != "not_a_participant":
                raise
            what = f"{self.names.name_of(account) or account.hex()} is not a participant in {text}"
            raise InvalidInput(what, code="usage") from None
        is_tx_id = trade.side == instruction_id(account or trade.account, text)
        return trade, self.recipient(trade, text if is_tx_id else "")

    def recipient(self, trade: FirmTrade, tx_id: str = "") -> Recipient:
        """Return the firm that a trade is shown to, with its own message. ``tx_id`` serves if the inbox lacks that."""
        origin = self.inbox.origin_of(trade.side) if trade.side else None
        if origin is None or not self.may_see(origin):
            return Recipient(trade.account, self.names, self.settings, tx_id=tx_id)
        request = entered_request(self.inbox.body(origin.number))
        return Recipient(trade.account, self.names, self.settings, request, request.tx_id)


def _in_settlement_order(pieces: Iterable[TradePiece]) -> list[TradePiece]:
    """Return the deliveries that have settled, in an order to which later ones can only append."""
    settled = (each for each in pieces if each.final_height and each.deliveries)
    return sorted(settled, key=lambda each: (each.final_height, each.kind != "part", each.number, each.id))


def _choose_piece(pieces: Sequence[TradePiece], part: int, text: str) -> TradePiece:
    """Return the settlement with a number, or else the last one once all have settled.

    The rest of an instruction that was only cut into parts has no number.
    """
    settled = _in_settlement_order(pieces) or [each for each in pieces if each.final_height]
    has_one_rest = sum(each.kind != "part" for each in pieces if each.deliveries) <= 1
    numbered = [each for each in settled if each.kind == "part" or not has_one_rest]
    if part > len(numbered):
        raise InvalidInput(f"{text} has no part {part}", why=f"{len(numbered)} have settled", code="not_settled")
    if part:
        return numbered[part - 1]
    if not settled:
        hint = "'p2pledger message out status' shows its status"
        raise InvalidInput("the instruction has not settled", hint=hint, code="not_settled")
    if not all(each.final_height for each in pieces):
        hint = f"Confirm its parts with --part, from 1 to {len(numbered)}"
        raise InvalidInput(f"{text} has not settled in full", hint=hint, code="not_settled")
    return settled[-1]
