"""Finds the instruction or message that a user names, and builds its answer from the ledger."""

from __future__ import annotations

import time
from collections.abc import Callable
from dataclasses import dataclass, field, replace

from p2pledger.client.api.preparing.own_sides import fetch_side_status
from p2pledger.client.api.preparing.references import resolve_instruction
from p2pledger.client.api.reading.index import Earlier
from p2pledger.client.api.reading.queries import Queries
from p2pledger.engine.ledger.tables import Table
from p2pledger.market.conditions.calendars import NO_CALENDAR, CalendarRow, calendar_key
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.notation.descriptions import suggest_closest
from p2pledger.primitives.notation.values import Names
from p2pledger.primitives.responses.views import InstructionReasons, InstructionStatement
from p2pledger.services.iso20022.entering import find_instruction, instruction_id, parts_of, replacement_of
from p2pledger.services.iso20022.inbox import Inbox, Message
from p2pledger.services.iso20022.incoming import cancellation_in, entered_request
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
        reasons, recipient = await self.own_side(found, text, account)
        return status_advice(reasons, recipient, is_overdue=await self._is_overdue(reasons.told))

    async def cancellation(self, message: Message) -> bytes:
        """Return the sese.027 for a cancellation request of the inbox. InvalidInput ``usage`` for any other message."""
        if (envelope := cancellation_in(self.inbox.body(message.number))) is None:
            hint = "'p2pledger message queue --all' lists the messages"
            raise InvalidInput(f"message {message.number} is not a cancellation request", hint=hint, code="usage")
        found = (await self.client.instruction(message.instruction)).statement if message.instruction else None
        return cancellation_advice(message, envelope, found, self.settings)

    async def _is_overdue(self, response: InstructionStatement) -> bool:
        """Return whether the cut-off of the settlement date has passed. An idle network makes no block then."""
        if response.calendar not in self._clocks:
            self._clocks[response.calendar] = await self._read_clock(response.calendar)
        calendar, now_ms = self._clocks[response.calendar]
        return now_ms >= calendar.cut_off_ms(calendar.moved_on(response.line.settle_day)[0])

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
        """Return a confirmation (sese.025) for a part, counted from 1, or else for the latest settlement.

        Raises InvalidInput ``not_settled``.
        """
        found = await self._find(text, account)
        if isinstance(found, Message):
            raise InvalidInput(f"{text} has not been entered on the ledger", why=found.reason, code="not_settled")
        reasons, recipient = await self.own_side(found, text, account)
        reported = reasons.told
        trade = await self._linked_trade(reported)
        parts = (
            [_as_stated(each, reported, trade) for each in await parts_of(self.client, trade)]
            if trade
            else await parts_of(self.client, reported)
        )
        if not 0 <= part <= len(parts):
            raise InvalidInput(f"{text} has no part {part}", why=f"it has {len(parts)}", code="not_settled")
        if replacement_of(reported) and parts and all(each.line.settlement == "settled" for each in parts):
            # Allocations leave no rest, so the one that settled last completes the trade.
            last = max(range(len(parts)), key=lambda at: (max(each.height for each in parts[at].moments), at))
            if part in (0, last + 1):
                return confirmation(reported, parts[last], recipient, "PARC")
        if part:
            return confirmation(reported, parts[part - 1], recipient, "PAIN")
        if parts and reported.line.settlement != "settled":
            hint = f"Confirm its parts with --part, from 1 to {len(parts)}"
            raise InvalidInput(f"{text} has not settled in full", hint=hint, code="not_settled")
        settled = trade or await self.principal(reported)
        return confirmation(reported, _as_stated(settled, reported, settled), recipient, "PARC" if parts else "")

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

    async def own_side(self, identifier: bytes, text: str, account: bytes) -> tuple[InstructionReasons, Recipient]:
        """Return the recipient's own instruction, if both sides have instructed."""
        found = (await self.client.instruction_reasons(identifier)).statement
        if found.told.pair and account and account == found.told.line.counterparty:
            found = (await self.client.instruction_reasons(found.told.pair)).statement
        if account not in (b"", found.told.line.by):
            status = await fetch_side_status(self.client, found.told.line.id)
            for link in status.links if status else ():
                if (side := await fetch_side_status(self.client, link)) and side.sender == account:
                    found = (await self.client.instruction_reasons(link)).statement
        line = found.told.line
        account = account or line.by
        if account not in (line.by, line.counterparty, *(a for leg in found.told.legs for a in (leg.giver, leg.taker))):
            raise InvalidInput(
                f"{self.names.name_of(account) or account.hex()} is not a participant in {text}", code="usage"
            )
        origin = self.inbox.origin_of(line.id) if account == line.by else None
        tx_id = text if line.id == instruction_id(account, text) else ""
        if account == line.by and not any(account in (leg.giver, leg.taker) for leg in found.told.legs):
            if side := await fetch_side_status(self.client, line.id):  # A linked side takes its trade's account.
                account = side.participant
        if origin is None or not self.may_see(origin):
            return found, Recipient(account, self.names, self.settings, tx_id=tx_id)
        request = entered_request(self.inbox.body(origin.number))
        return found, Recipient(account, self.names, self.settings, request, request.tx_id)

    async def _linked_trade(self, response: InstructionStatement) -> InstructionStatement | None:
        """Return the trade of a linked side; None for any other instruction."""
        if not response.pair:
            return None
        trade = (await self.client.instruction(response.pair)).statement
        return None if trade.pair == response.line.id else trade

    async def principal(self, response: InstructionStatement) -> InstructionStatement:
        """Return the instruction whose legs actually moved: ``response``, or the instruction that it was matched with.

        The amounts of two matched instructions may differ within the tolerance, and only one instruction's legs settle.
        """
        if not response.pair or response.line.settlement != "settled":
            return response
        other = (await self.client.instruction(response.pair)).statement
        if other.pair != response.line.id:  # It is linked.
            return other
        if set(other.legs) == set(response.legs):
            return response
        height, skip = max(moment.height for moment in response.moments), 0
        while lines := (await self.client.settled(height, skip=skip)).statement.lines:
            if any(line.id == response.pair for line in lines):
                return other
            skip += len(lines)
        return response


def _as_stated(
    settled: InstructionStatement, side: InstructionStatement, trade: InstructionStatement
) -> InstructionStatement:
    """Return a side's trade, or a part of it, without the charges to or from parties that the side does not name."""
    others = _accounts_of(trade) - _accounts_of(side)
    return replace(settled, legs=tuple(leg for leg in settled.legs if others.isdisjoint((leg.giver, leg.taker))))


def _accounts_of(instruction: InstructionStatement) -> set[bytes]:
    return {account for leg in instruction.legs for account in (leg.giver, leg.taker)}
