"""Puts the messages of the inbox on the ledger, each once.

The identifier of an instruction follows from its account and the message's TxId. The ledger keeps identifiers for ever
and refuses a used one. So a message enters once, whoever sends it, how often, and whatever became of the inbox.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from decimal import Decimal
from fractions import Fraction
from functools import partial
from hashlib import sha256
from typing import Final

from p2pledger.api.client import Client, RequestFailed
from p2pledger.api.ledger import Ledger, signed_by
from p2pledger.api.names import rows_of_kind
from p2pledger.api.queries import Questions
from p2pledger.cluster.remote import TableReader, table_rows
from p2pledger.iso20022.inbox import Inbox, Message
from p2pledger.iso20022.incoming import Rejected, Request, identity_of, read_document, read_request
from p2pledger.iso20022.settings import SETTINGS_FILE, Settings
from p2pledger.ledger.market.conditions.membership import SuccessorRow
from p2pledger.ledger.market.reading.days import calendar_of
from p2pledger.ledger.tables import Table
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.chain.transactions import Operation
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.market.fails import AllowPartial, part_id
from p2pledger.primitives.market.instructions import Affirm, Instruct, Leg, Origin, SetHold
from p2pledger.primitives.names import as_known, asset_text, object_id
from p2pledger.primitives.notation.descriptions import meant
from p2pledger.primitives.notation.values import Names
from p2pledger.primitives.reasons import Reason, sentence_of
from p2pledger.primitives.responses.views import InstructionStatement

__all__ = ["Gateway", "Processed", "find_instruction", "instruction_id", "parts_of"]

_CALENDAR_TABLES: Final = (Table.REGISTERS, Table.CALENDARS)
_CODES: Final[Mapping[int, str]] = {
    Reason.BAD_VALUE_DATE: "DDAT",
    Reason.BEFORE_WINDOW: "DTRD",
    Reason.LATE: "LATE",
    Reason.UNKNOWN_ACCOUNT: "SAFE",
    Reason.UNAUTHORISED: "SAFE",
    Reason.SELF_TRADE: "ICAG",
}
"""Refusal of the ledger -> rejection reason; OTHR for the rest."""


def _salt(tx_id: str) -> bytes:
    return sha256(b"sese.023" + tx_id.encode()).digest()[:16]


def instruction_id(account: bytes, tx_id: str) -> bytes:
    """The identifier of the instruction that an account's message with this TxId becomes."""
    return object_id(Instruct.code, account, _salt(tx_id))


async def find_instruction(client: Questions, identifier: bytes) -> InstructionStatement | None:
    """None if the ledger has no such instruction. RequestFailed ``retired`` if it has retired and no index answers."""
    try:
        return (await client.instruction(identifier)).statement
    except RequestFailed as error:
        if error.code != "unknown_instruction":
            raise
        return None


async def parts_of(client: Questions, whole: InstructionStatement) -> list[InstructionStatement]:
    """The pieces that were cut from an instruction, in order."""
    parts: list[InstructionStatement] = []
    while part := await find_instruction(client, part_id(whole.line.id, len(parts) + 1)):
        parts.append(part)
    return parts


@dataclass(frozen=True, slots=True)
class Processed:
    """``outcome`` is entered, duplicate or queued."""

    outcome: str
    message: Message


@dataclass(frozen=True, slots=True)
class Gateway:
    """``keys``: of the members, by name. ``calendars``: registers, calendars and successors. ``open`` makes one."""

    client: Client
    inbox: Inbox
    settings: Settings
    keys: Mapping[str, Keypair]
    names: Names
    calendars: TableReader
    rules_version: int

    @classmethod
    async def open(cls, client: Client, inbox: Inbox, settings: Settings, keys: Mapping[str, Keypair]) -> Gateway:
        """With the names, assets and calendars of this moment."""
        tables = {table: (await table_rows(client, [table]))[1][table] for table in map(int, _CALENDAR_TABLES)}
        newest = Block.decode((await client.block((await client.status()).final_height)).block).header
        names = await Ledger(client, ()).names()
        tables[Table.GOVERNANCE] = await rows_of_kind(client, Table.GOVERNANCE, SuccessorRow.prefix())
        return cls(client, inbox, settings, keys, names, TableReader(tables), newest.protocol_version)

    async def process(self, number: int) -> Processed:
        """Enters a message of the inbox, or notes why not. If the network fails, the error passes and it stays open."""
        message, tx_id, account = self.inbox.get(number), "", b""
        if message.instruction and await self._has_entered(message.instruction):
            return Processed("duplicate", message)
        try:
            document = read_document(self.inbox.body(number))
            tx_id, named = identity_of(document)
            with suppress(Rejected):
                account = self._account(named, "SAFE")
            request = read_request(document)
            instruct = self._instruct(request)
            is_new = await self._enter(message, request, instruct)
        except Rejected as error:
            return Processed("queued", self.inbox.mark_failed(number, tx_id, account, error.code, str(error)))
        message = self.inbox.mark_entered(number, tx_id, account, instruct.id)
        if is_new:
            self.inbox.mark_replaced(message)
        return Processed("entered" if is_new else "duplicate", message)

    async def _enter(self, message: Message, request: Request, instruct: Instruct) -> bool:
        """Whether it is new."""
        operations: list[Operation] = [instruct]
        if request.pays and instruct.legs[-1].giver != instruct.by:
            operations.append(Affirm(instruct.id, instruct.legs[-1].giver, instruct.digest))
        if request.allows_parts is not None and AllowPartial.exists_in(self.rules_version):
            own = dict.fromkeys([instruct.by, instruct.legs[-1].giver] if request.pays else [instruct.by])
            operations += [AllowPartial(account, request.allows_parts, instruct.id) for account in own]
        if request.on_hold:
            operations.append(SetHold(instruct.id, instruct.by, True))
        payer, keypairs = await self._signers(operations, message.sender)
        if await self._has_entered(instruct.id, ask_index=False) and await self._is_there(request, instruct):
            return False
        # From here on an earlier rejection is no longer true, whether or not the outcome is heard.
        self.inbox.mark_sent(message.number, request.tx_id)
        outcome = await self.client.transact(operations, payer, keypairs)
        if outcome.ok:
            return True
        if await self._is_there(request, instruct):  # Another process was faster.
            return False
        why = sentence_of(outcome.code) + (f" ({outcome.rule})" if outcome.rule else "")
        raise Rejected("the ledger refused it", why=why, code=_CODES.get(outcome.code, "OTHR"))

    async def _signers(self, operations: Sequence[Operation], sender: str) -> tuple[bytes, list[Keypair]]:
        keys = [key for name, key in self.keys.items() if sender in ("", name)]
        try:
            return await signed_by(self.client, operations, keys, self.names)
        except (InvalidInput, RequestFailed) as error:
            if error.code not in ("no_key", "no_signers", "unknown_account"):
                raise
            what = f"{sender or 'this directory'} cannot sign for the account"
            raise Rejected(what, why=error.what, code="SAFE") from None

    async def _has_entered(self, identifier: bytes, *, ask_index: bool = True) -> bool:
        """Whether an instruction is in the state or has retired. The node alone knows that for the duplicate window."""
        view = self.client.view if ask_index else partial(Questions.view, self.client)
        try:
            await view(InstructionStatement, "instruction", identifier)
        except RequestFailed as error:
            if error.code not in ("unknown_instruction", "retired"):
                raise
            return error.code == "retired"
        return True

    async def _is_there(self, request: Request, instruct: Instruct) -> bool:
        """Whether the ledger has this instruction. Rejected where it has another under this TxId."""
        origin = self.inbox.origin_of(instruct.id)
        first = request if origin is None else read_request(read_document(self.inbox.body(origin.number)))
        try:
            found = await find_instruction(self.client, instruct.id)
        except RequestFailed as error:
            if error.code != "retired":
                raise
            if origin is not None and first == request:
                return True
            what = f"TxId {request.tx_id} was used for instruction {instruct.id.hex()[:16]}, which has retired"
            raise Rejected(what, hint="Give a new instruction a new TxId", code="REFE") from None
        if found is None:
            return False
        # Parts that have settled were cut off its legs.
        amounts: Counter[tuple[bytes, bytes, bytes]] = Counter()
        for piece in (found, *await parts_of(self.client, found)):
            amounts.update({(leg.giver, leg.taker, leg.asset): leg.amount for leg in piece.legs})
        line = found.line
        if origin is not None and first == request:
            return True
        if (
            dict(amounts) != {(leg.giver, leg.taker, leg.asset): leg.amount for leg in instruct.legs}
            or (line.counterparty, line.reference) != (instruct.counterparty, instruct.reference)
            or (found.trade_day, line.settle_day) != (instruct.trade_day, instruct.settle_day)
            or (first.on_hold, first.allows_parts) != (request.on_hold, request.allows_parts)
        ):
            what = f"TxId {request.tx_id} was used for instruction {instruct.id.hex()[:16]}, which has other terms"
            raise Rejected(what, hint="Give a new instruction a new TxId", code="REFE")
        return True

    def _instruct(self, request: Request) -> Instruct:
        own, other = self._account(request.account, "SAFE"), self._account(request.counterparty, "ICAG")
        security = self._asset(request.isin, request.depository, "DSEC", "DEPT")
        face = self.settings.face_values.get(request.isin) if request.is_face_amount else Decimal(1)
        if face is None:
            hint = f"Give the quantity as Unit, or add {request.isin} to [face_values] in {SETTINGS_FILE}"
            raise Rejected("the ledger counts units, and the face value of one is unknown", hint=hint, code="DQUA")
        giver, taker = (own, other) if request.delivers else (other, own)
        legs = [Leg(giver, taker, security, self._units(request.quantity, face, security, "DQUA"))]
        if request.amount is not None:
            money = self._asset(request.currency, "", "NCRR", "NCRR")
            ours = self._account(request.cash_account or request.account, "CASH")
            theirs = self._account(request.counterparty_cash_account or request.counterparty, "CASH")
            giver, taker = (ours, theirs) if request.pays else (theirs, ours)
            legs.append(Leg(giver, taker, money, self._units(request.amount, Decimal(1), money, "DMON")))
        if len(request.common_id.encode()) > 35:
            raise Rejected("CmonId has more than 35 bytes in UTF-8", code="IIND")
        if request.settle_day < request.trade_day:
            raise Rejected("the settlement date is before the trade date", code="DDAT")
        calendar = self.settings.calendar
        if calendar is None:
            calendar = calendar_of(self.calendars, security[12:]).name
        terms = request.common_id, request.trade_day, request.settle_day, calendar
        return Instruct(own, _salt(request.tx_id), Origin.PARTY, other, *terms, 0, len(legs), tuple(legs))

    def _account(self, text: str, code: str) -> bytes:
        known = self.names.accounts
        name = as_known(self.settings.accounts.get(text, text), known)
        if re.fullmatch("[0-9a-fA-F]{64}", name):
            return bytes.fromhex(name)
        if name not in known:
            hint = meant(name, [*known, *self.settings.accounts]) or f"Add it to [accounts] in {SETTINGS_FILE}"
            raise Rejected(f"there is no party or account {name!r}", hint=hint, code=code)
        return known[name]

    def _asset(self, instrument: str, depository: str, unknown: str, misplaced: str) -> bytes:
        """The asset of an ISIN or currency; the codes say that there is none, or that its register is not clear."""
        wanted, assets = instrument.encode().ljust(12, b"\0"), self.names.decimals
        kept = {asset_text(asset).partition("@")[2]: asset for asset in assets if asset[:12] == wanted}
        if not kept:
            hint = meant(instrument, [asset_text(asset).partition("@")[0] for asset in assets])
            raise Rejected(f"the ledger has no {instrument}", hint=hint, code=unknown)
        register = self.settings.registers.get(depository or instrument, depository)
        if not register and len(kept) == 1:
            [register] = kept
        if register not in kept:
            what = f"{instrument} is kept by {' and '.join(kept)}" + (f", not by {register}" if register else "")
            hint = f"Add {depository or instrument} to [registers] in {SETTINGS_FILE}"
            raise Rejected(what, hint=hint, code=misplaced)
        return kept[register]

    def _units(self, amount: Decimal, per_unit: Decimal, asset: bytes, code: str) -> int:
        decimals = self.names.decimals[asset]
        units = Fraction(amount) / Fraction(per_unit) * 10**decimals
        if units.denominator != 1 or not 0 < units <= U64_MAX:
            why = f"it must be a positive multiple of {per_unit.scaleb(-decimals):f}, within 64 bits"
            raise Rejected(f"{amount:f} is no amount of {asset_text(asset)}", why=why, code=code)
        return int(units)
