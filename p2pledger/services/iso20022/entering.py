"""Enters the messages of the inbox on the ledger, each exactly once.

An instruction's identifier derives from its account and the message's TxId, and the ledger refuses a used identifier.
So a message cannot enter twice, even if it is resent by anybody or the inbox is lost. Only if the counterparty has
rejected the instruction do new terms under its TxId correct it. A side in doubt takes a place of trade in that way.

With retention, the ledger forgets an identifier after the duplicate window. It then refuses the old message because of
its trade date, and the inbox refuses new terms under the old TxId.
"""

from __future__ import annotations

import re
from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from typing import Final, NamedTuple

import trio

from p2pledger.client.access.remote import TableReader, table_rows
from p2pledger.client.api.client import Client
from p2pledger.client.api.ledger_base import find_payer_and_keys
from p2pledger.client.api.outcomes import Outcome
from p2pledger.client.api.preparing.names import all_decimals, rows_of_kind
from p2pledger.client.api.preparing.own_sides import correction_if_rejected, fetch_side_status
from p2pledger.client.api.preparing.party_cache import PartyCache, fetch_parties
from p2pledger.client.api.preparing.places import StatedPlace, fetch_venues, read_place
from p2pledger.client.api.preparing.references import resolve_instruction
from p2pledger.client.api.preparing.signers import named_signers
from p2pledger.client.api.reading.firm_trades import fetch_whole_trade, find_piece, pieces_under
from p2pledger.client.api.reading.queries import Queries
from p2pledger.client.api.sending.business_rules import require_business_rules
from p2pledger.client.api.sending.signing import policy_keys
from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import Table
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.engine.storage.errors import StorageFailed
from p2pledger.market.conditions.calendars import CalendarRow, calendar_key
from p2pledger.market.conditions.membership import SuccessorRow
from p2pledger.market.reading.days import calendar_of
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.decimals import EXACT
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.key_rings import by_public_key
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.market.definitions import ISO20022_BYLAW, Definition
from p2pledger.primitives.market.fails import AllowPartial
from p2pledger.primitives.market.instructions import (
    Affirm,
    Cancel,
    Instruct,
    Leg,
    LegLabel,
    SetHold,
    fit_own_reference,
    message_salt,
)
from p2pledger.primitives.market.sides import build_side
from p2pledger.primitives.names import asset_text, is_valid_isin, object_id
from p2pledger.primitives.notation.values import Names
from p2pledger.primitives.reasons import Reason, reason_message
from p2pledger.primitives.responses.firm_trade import FirmTrade
from p2pledger.primitives.responses.matching import SideStatus, VenueName
from p2pledger.primitives.responses.views import InstructionStatement
from p2pledger.primitives.schema.schemas import Operation
from p2pledger.primitives.text.amounts import amount_of
from p2pledger.primitives.text.dates import day_of_text, day_text, time_of_text
from p2pledger.services.definitions import fetch_definitions
from p2pledger.services.face_values import face_value_of
from p2pledger.services.iso20022.amounts import MessageAmounts
from p2pledger.services.iso20022.denials import Denial, find_denial
from p2pledger.services.iso20022.identifiers import Identifiers, spellings_of
from p2pledger.services.iso20022.inbox import Inbox, Message
from p2pledger.services.iso20022.incoming import (
    Cancellation,
    Envelope,
    Rejected,
    Request,
    entered_request,
    without_effect,
)
from p2pledger.services.iso20022.parsing import Group, Groups, Parsed
from p2pledger.services.iso20022.settings import Settings, normalised
from p2pledger.services.iso20022.turns import Transact, run_in_turns

type _Signers = tuple[bytes, list[Keypair]]
"""A transaction's payer, and its keys."""
_CALENDAR_TABLES: Final = (Table.REGISTERS, Table.CALENDARS)
_CODES: Final[Mapping[int, str]] = {
    Reason.BAD_VALUE_DATE: "DDAT",
    Reason.BEFORE_WINDOW: "DTRD",
    Reason.IDENTIFIER_USED: "REFE",
    Reason.LATE: "LATE",
    Reason.UNKNOWN_ACCOUNT: "SAFE",
    Reason.UNAUTHORISED: "SAFE",
    Reason.SELF_TRADE: "ICAG",
}
"""Maps the ledger's refusals to ISO 20022 rejection reasons. All others become OTHR."""


def instruction_id(account: bytes, tx_id: str) -> bytes:
    """Return the identifier of the instruction that an account's message with this TxId becomes."""
    return object_id(Instruct.code, account, message_salt(tx_id))


def identify_sender(named: str, keys: Collection[str]) -> str:
    """Return whose messages these are: the ``named`` member's, or else those of the owner of the only key.

    Messages are unsigned, so their contents cannot choose the key. Raises InvalidInput ``usage`` if there are several.
    """
    if not named and len(keys) > 1:
        why = "messages are unsigned, and this directory has several keys that could sign them"
        raise InvalidInput("nothing says whose messages these are", why=why, hint="Give --as NAME", code="usage")
    return named or next(iter(keys), "")


async def find_instruction(client: Queries, identifier: bytes) -> InstructionStatement | None:
    """Return an instruction, or None. Raises RequestFailed ``retired`` if it has retired and no index answers."""
    try:
        return (await client.instruction(identifier)).statement
    except RequestFailed as error:
        if error.code != "unknown_instruction":
            raise
        return None


@dataclass(frozen=True, slots=True)
class Processed:
    """The result of processing a message.

    ``outcome`` is entered, duplicate or queued. ``without_effect`` lists the elements that were stored and not acted
    on.
    """

    outcome: str
    message: Message
    without_effect: tuple[str, ...] = ()


class _Result(NamedTuple):
    """A ``Processed`` whose message is not stored yet."""

    outcome: str
    without_effect: tuple[str, ...] = ()


@dataclass(slots=True)
class _Lookup:
    """A lookup of signers, for which other messages may wait. ``signers`` stays None if it fails."""

    ended: trio.Event = field(default_factory=trio.Event)
    signers: _Signers | None = None


@dataclass(frozen=True, slots=True)
class Gateway:
    """Enters messages on the ledger. Create it with ``open``.

    ``keys`` has the members' keys by name. A message without a sender counts as ``member``'s, or as that of the only
    key's owner. ``calendars`` has the registers, calendars and successors.
    """

    client: Client
    inbox: Inbox
    settings: Settings
    keys: Mapping[str, Keypair]
    names: Names
    calendars: TableReader
    member: str = field(default="", kw_only=True)
    parties: PartyCache | None = field(default=None, kw_only=True, repr=False, compare=False)
    """The cache behind ``names``, which grows with each message. None if ``names`` has all parties."""
    _leis: dict[str, list[bytes]] = field(default_factory=dict, init=False, repr=False, compare=False)
    """Accounts by LEI, for the parties of the messages that had one."""
    _venues: dict[bytes, Sequence[VenueName]] = field(default_factory=dict, init=False, repr=False, compare=False)
    """The venues of each security whose messages had a place of trade."""
    _signers: dict[tuple[str, tuple[bytes, ...]], _Lookup] = field(
        default_factory=dict, init=False, repr=False, compare=False
    )
    """The lookups of the present group, by the sender and the accounts that the operations name."""

    @classmethod
    async def open(
        cls, client: Client, inbox: Inbox, settings: Settings, keys: Mapping[str, Keypair], member: str = ""
    ) -> Gateway:
        """Create a gateway with the ledger's present assets and calendars. Parties are read when first named."""
        await require_business_rules(client)
        tables = {table: (await table_rows(client, [table]))[1][table] for table in map(int, _CALENDAR_TABLES)}
        parties = PartyCache(client.genesis)
        await parties.load_if_few(client)
        await parties.load_nodes(client)
        names = Names(parties.accounts, await all_decimals(client), nodes=parties.nodes, imitated=parties.imitated)
        tables[Table.GOVERNANCE] = await rows_of_kind(client, Table.GOVERNANCE, SuccessorRow.prefix())
        settings = await settings.with_ledger_face_values(client)
        calendars = TableReader(tables)
        return cls(client, inbox, settings, keys, names, calendars, member=member, parties=parties)

    async def process(self, number: int) -> Processed:
        """Enter a message of the inbox, or record why it failed.

        A network error propagates, and leaves the message open.
        """
        results: list[Processed] = []
        await self.process_all([number], results.append)
        return results[0]

    async def process_all(self, numbers: Iterable[int], report: Callable[[Processed], object]) -> None:
        """Like ``process`` for each message, and call ``report`` with each result, in order.

        Consecutive instructions with different TxIds are sent together. After an error, messages that were not reported
        may have entered all the same, and are duplicates in the next run.
        """
        groups = Groups(self.inbox, numbers)
        for group in groups:
            await self._process_group(group, report, groups.parse_ahead)

    async def _process_group(
        self, group: Group, report: Callable[[Processed], object], meanwhile: Callable[[], Awaitable[None]]
    ) -> None:
        """Process messages that share their reads, their submission, and the commits before and after it."""
        voted, results = await fetch_definitions(self.client, ISO20022_BYLAW), dict[int, _Result]()
        self._signers.clear()

        async def process(message: Message, transact: Transact) -> None:
            results[message.number] = await self._process(message, group[message.number], voted, transact)

        try:
            with self.inbox.deferred_commits():
                works = [partial(process, message) for message in self.inbox.get_all([*group])]
                await run_in_turns(self.client, works, self.inbox.commit, meanwhile)
        except StorageFailed:
            results.clear()  # Only stored results are reported.
            raise
        finally:
            finished = [number for number in group if number in results]
            for message in self.inbox.get_all(finished) if finished else ():
                result = results[message.number]
                report(Processed(result.outcome, message, result.without_effect))

    async def _process(
        self, message: Message, parsed: Parsed, voted: Sequence[Definition], transact: Transact
    ) -> _Result:
        envelope, request, tx_id, account = parsed.envelope, parsed.terms, parsed.tx_id, b""
        has_place, objection = False, None
        if message.instruction and await self._has_entered(message.instruction):
            return _Result("duplicate")
        try:
            if isinstance(envelope, Rejected):
                raise envelope
            await self._look_up([parsed.account, message.sender])
            with suppress(Rejected):
                account = self._identifiers.account(parsed.account, "SAFE")
            objection = self._find_objection(message, envelope, voted)
            if isinstance(request, Rejected):
                raise request
            if isinstance(request, Cancellation):
                identifier, is_new = await self._cancel(message, request, transact, objection)
            else:
                try:
                    instruct = await self._instruct(request)
                    self._check_payment(envelope, request, instruct)
                except Rejected:
                    if not await self._has_sent(message, request, account):
                        raise
                    identifier, is_new = instruction_id(account, tx_id), False
                else:
                    account, identifier = instruct.by, instruct.id
                    has_place = bool(instruct.venue) or instruct.otc
                    is_new = await self._enter(message, request, instruct, transact, objection)
        except Rejected as error:
            reason = objection or error
            self.inbox.mark_failed(message, tx_id, account, reason.code, str(reason))
            return _Result("queued")
        self.inbox.mark_entered(message, tx_id, account, identifier)
        if not is_new:
            return _Result("duplicate")
        if tx_id:
            self.inbox.mark_replaced(message, tx_id)
        return _Result("entered", without_effect(envelope.document, has_place=has_place))

    def _check_payment(self, envelope: Envelope, request: Request, instruct: Instruct) -> None:
        """Raise Rejected if a message's other amounts show that its settlement amount is not the trade's price."""
        is_checked = self.settings.check_amounts and request.transaction_type == "TRAD"
        if not request.amount or not (is_checked or instruct.venue):
            return
        trade = self._identifiers.amounts(request, instruct.legs[0].asset)
        decimals = self.names.decimals[instruct.legs[-1].asset]
        amounts = MessageAmounts.read(envelope.document[0], trade, decimals, pays=request.pays)
        if instruct.venue:
            amounts = amounts.without_charges()
        if is_checked:
            amounts.check()

    def _find_objection(self, message: Message, envelope: Envelope, voted: Sequence[Definition]) -> Rejected | None:
        """Return why the present vote or schemas keep a message from being submitted, if they do.

        It may still be a duplicate of one from before they changed, which must not be rejected. A message that was
        submitted has passed them already, and its transaction may still become final.
        """
        try:
            if not message.may_have_entered:
                envelope.check(self.settings.schemas, voted)
        except Rejected as error:
            return error
        return None

    @property
    def _identifiers(self) -> Identifiers:
        return Identifiers(self.settings, self.names, self._leis)

    async def _look_up(self, texts: Sequence[str], aliases: Sequence[tuple[str, str, str]] = ()) -> None:
        """Read the parties that these identifiers of a message may mean."""
        spellings = [name for text in texts if text for name in spellings_of(self.settings, text, aliases)]
        keys: list[str | bytes] = [*spellings]
        leis = [x for x in (*texts, *(lei for _, _, lei in aliases)) if re.fullmatch("[A-Z0-9]{18}[0-9]{2}", x)]
        if leis:
            founders = [
                x.account for x in self.client.genesis.members if normalised(x.name) in map(normalised, spellings)
            ]
            found = await fetch_parties(self.client, [*spellings, *founders], leis)
            self._leis.update({line.lei: [account] for account, line in found.items() if line.lei})
            keys += found
        if self.parties:
            await self.parties.look_up(self.client, keys)

    async def _has_sent(self, message: Message, request: Request, account: bytes) -> bool:
        """Return whether the same instruction was entered earlier, under other settings or another release.

        Such a message must not be rejected.
        """
        identifier = instruction_id(account, request.tx_id)
        origin = self.inbox.origin_of(identifier)
        is_same = entered_request(self.inbox.body(origin.number)) == request if origin else message.may_have_entered
        if not is_same:
            return False
        await self._find_signers([Cancel(identifier, account)], message.sender)  # A stranger learns nothing.
        return await self._has_entered(identifier)

    async def _enter(
        self, message: Message, request: Request, instruct: Instruct, transact: Transact, objection: Rejected | None
    ) -> bool:
        """Submit a message's instruction, and return whether it is new. Raises any ``objection`` instead of sending."""
        operations: list[Operation] = [instruct]
        if request.pays and instruct.legs[-1].giver != instruct.by:
            operations.append(Affirm(instruct.id, instruct.legs[-1].giver, instruct.digest))
        if request.allows_parts is not None:
            own = dict.fromkeys([instruct.by, instruct.legs[-1].giver] if request.pays else [instruct.by])
            operations += [AllowPartial(account, request.allows_parts, instruct.id) for account in own]
        if request.on_hold:
            operations.append(SetHold(instruct.id, instruct.by, True))
        payer, keypairs = await self._find_signers(operations, message.sender)
        is_known = self.inbox.origin_of(instruct.id) is not None
        if is_known or await self._has_entered(instruct.id, query_index=False):
            correction = await correction_if_rejected(self.client, instruct)
            if correction and not self._was_entered(request, instruct.id):
                operations[0] = correction
                self.inbox.mark_correction(message)
            elif await self._is_there(request, instruct):
                return False
        if objection:
            if self._was_entered(request, instruct.id):  # It has retired, and no index remembers it.
                return False
            raise objection
        # From here on an earlier rejection is no longer true, whether or not the outcome is heard.
        self.inbox.mark_sent(message, request.tx_id)
        outcome = await transact(operations, payer, keypairs)
        while _is_dispensable(operations, outcome):
            del operations[outcome.operation]
            outcome = await transact(operations, *await self._find_signers(operations, message.sender))
        if outcome.ok:
            return True
        is_correction = operations[0] is not instruct
        if (
            is_known and not is_correction and outcome.code == Reason.BEFORE_WINDOW
        ):  # It has retired, and no index remembers it.
            return False
        if not is_correction and await self._is_there(request, instruct):  # Another process was faster.
            return False
        why = reason_message(outcome.code) + (f" ({outcome.rule})" if outcome.rule else "")
        if outcome.code == Reason.NOT_MATCHED:
            why = f"its hold would not stop the trade that it states: {outcome.rule}"
        raise Rejected("the ledger refused it", why=why, code=_CODES.get(outcome.code, "OTHR"))

    def _was_entered(self, request: Request, identifier: bytes) -> bool:
        """Return whether an equal message has entered or corrected this instruction."""
        entered = (each for each in self.inbox.named(request.tx_id) if each.instruction == identifier)
        return any(entered_request(self.inbox.body(each.number)) == request for each in entered)

    async def _find_signers(self, operations: Sequence[Operation], sender: str) -> _Signers:
        """Return the payer and the keys. A group's messages with the same sender and accounts share one lookup."""
        sender = identify_sender(sender or self.member, self.keys)
        accounts = tuple(named_signers(operations, self.client.genesis.rules))
        if not accounts:
            return await self._fetch_signers(operations, sender)
        if first := self._signers.get((sender, accounts)):
            await first.ended.wait()
            return first.signers or await self._fetch_signers(operations, sender)
        lookup = self._signers[sender, accounts] = _Lookup()
        try:
            lookup.signers = await self._fetch_signers(operations, sender)
        finally:
            lookup.ended.set()
        return lookup.signers

    async def _fetch_signers(self, operations: Sequence[Operation], sender: str) -> _Signers:
        account = self.names.find_account(sender) if sender else None
        own = await policy_keys(self.client, account) if account else ()
        local = by_public_key(self.keys.values())
        keys = [key for key in (self.keys.get(sender), *map(local.get, own)) if key]
        try:
            return await find_payer_and_keys(self.client, operations, keys, self.names)
        except (InvalidInput, RequestFailed) as error:
            if error.code not in ("no_key", "no_signers", "unknown_account"):
                raise
            what = f"{sender or 'this directory'} cannot sign for the account"
            raise Rejected(what, why=error.what, code="SAFE") from None

    async def _has_entered(self, identifier: bytes, *, query_index: bool = True) -> bool:
        """Return whether an instruction is in the state or has retired.

        Within the duplicate window, the node knows without an index.
        """
        try:
            await Queries.view(self.client, SideStatus, "side_status", identifier)  # Concurrent calls share it.
        except RequestFailed as error:
            if error.code not in ("unknown_instruction", "retired"):
                raise
            return error.code == "retired" or (query_index and await self._is_in_history(identifier))
        return True

    async def _is_in_history(self, identifier: bytes) -> bool:
        try:
            return await find_instruction(self.client, identifier) is not None
        except RequestFailed as error:
            if error.code != "retired":
                raise
            return True

    async def _is_there(self, request: Request, instruct: Instruct) -> bool:
        """Return whether the ledger has this instruction. Raises Rejected if it has another under this TxId."""
        origin = self.inbox.origin_of(instruct.id)
        first = request if origin is None else entered_request(self.inbox.body(origin.number))
        try:
            found = await find_instruction(self.client, instruct.id)
        except RequestFailed as error:
            if error.code != "retired":
                raise
            if origin is not None and first == request:
                return True
            raise _used(request, instruct, "was retired from the state") from None
        if found is None:
            if first != request:
                raise _used(request, instruct, "has other terms")
            return False
        line = found.line
        if self._was_entered(request, instruct.id):
            return True
        status = await fetch_side_status(self.client, instruct.id)  # A match may have changed its accounts.
        is_as_stated = status is not None and status.stated_digest == instruct.digest
        if (
            not (is_as_stated or (line.counterparty == instruct.counterparty and await self._has_legs(found, instruct)))
            or line.reference != instruct.reference
            or (found.trade_day, line.settle_day) != (instruct.trade_day, instruct.settle_day)
            or (first.on_hold, first.allows_parts) != (request.on_hold, request.allows_parts)
            or first.type_element != request.type_element
            or (first.place_of_trade != request.place_of_trade and (instruct.venue or instruct.otc))
        ):
            raise _used(request, instruct, "has other terms")
        return True

    async def _has_legs(self, found: InstructionStatement, instruct: Instruct) -> bool:
        """Return whether an instruction has a message's legs, or had them before parts were cut off."""
        wanted = {(leg.giver, leg.taker, leg.asset, leg.amount) for leg in instruct.legs}
        if wanted == {(leg.giver, leg.taker, leg.asset, leg.amount) for leg in found.legs}:
            return True
        trade = (await self.client.firm_trade(found.line.id)).statement
        agreed = {(line.giver, line.taker, line.asset, line.agreed) for line in (*trade.deliveries, *trade.price)}
        return trade.piece_count > 1 and wanted == agreed

    async def _instruct(self, request: Request) -> Instruct:
        texts = request.account, request.counterparty, request.cash_account, request.counterparty_cash_account
        await self._look_up(texts, request.aliases)
        own = self._identifiers.account(request.account, "SAFE")
        other = self._identifiers.account(request.counterparty, "ICAG", request.aliases)
        legs = self._identifiers.legs(request, own, other)
        if len(request.common_id.encode()) > 35:
            raise Rejected("CmonId has more than 35 bytes in UTF-8", code="IIND")
        if request.settle_day < request.trade_day:
            raise Rejected("the settlement date is before the trade date", code="DDAT")
        calendar = self.settings.calendar
        if calendar is None:
            calendar = calendar_of(self.calendars, legs[0].asset[12:]).name
        market = Books(self.calendars).row(CalendarRow, calendar_key(calendar))
        _require_local_dates(request, market)
        if request.gross_only and await self._is_netted(calendar):
            what = f"the ledger cannot honour SttlmParams/{request.gross_only}"
            raise Rejected(what, why=f"market {calendar} nets its instructions", code="RTGS")
        place = await self._place_of_trade(request, legs[0].asset)
        return build_side(
            own,
            other,
            legs,
            own_reference=fit_own_reference(request.tx_id),
            common_reference=request.common_id,
            trade_day=request.trade_day,
            settle_day=request.settle_day,
            calendar=calendar,
            money=legs[-1].asset if request.amount else b"",
            market_tolerances=market.cash_tolerances if market else (),
            salt=message_salt(request.tx_id),
            venue=place.venue,
            otc=place.otc,
            labels=await self._labels(legs),
        )

    async def _labels(self, legs: Sequence[Leg]) -> tuple[LegLabel, ...]:
        """Mark the settlement amount as the price if it has a cash account of its own, which may be an agent's."""
        if len({frozenset((leg.giver, leg.taker)) for leg in legs}) == 1 or not is_security(legs[0].asset):
            return ()
        has_labels = await self.client.signing_clock.is_in_force(Gate.DEFINED_PRICE)
        return (LegLabel.DELIVERY, LegLabel.PRICE) if has_labels else ()

    async def _place_of_trade(self, request: Request, security: bytes) -> StatedPlace:
        if not (request.place_of_trade and is_security(security)):
            return StatedPlace()
        if security not in self._venues:
            self._venues[security] = await fetch_venues(self.client, security)
        return read_place(request.place_of_trade, self._venues[security], self.settings.venues)

    async def _is_netted(self, calendar: str) -> bool:
        try:
            return bool(calendar) and (await self.client.netting(calendar)).statement.mode != "gross"
        except RequestFailed as error:
            if error.code != "unknown_market":
                raise
            return False

    async def _cancel(
        self, message: Message, request: Cancellation, transact: Transact, objection: Rejected | None
    ) -> tuple[bytes, bool]:
        """Return the instruction of a cancellation request, and whether the request is new. See ``_enter``."""
        await self._look_up([request.account])
        account = self._identifiers.account(request.account, "SAFE")
        # The signer comes first, so that a refusal tells a stranger nothing about the instruction.
        own = Cancel(instruction_id(account, request.tx_id), account)
        payer, keypairs = await self._find_signers([own], message.sender)
        found, trade = await self._to_cancel(account, request)
        side = await fetch_side_status(self.client, found.line.id)
        actor = side.participant if side and side.sender == account else account
        if _is_cancelled_by(found, actor) and not (side and side.state == "rejected"):
            return found.line.id, False
        if find_piece(trade, found.line.id) is None and (denial := find_denial(trade, found.line.id)):
            raise Rejected(f"instruction {request.tx_id} cannot be cancelled", why=denial.why, code=denial.code)
        if objection:
            raise objection
        self.inbox.mark_sent(message, "")
        outcome = await transact([Cancel(found.line.id, actor)], payer, keypairs)
        if outcome.ok:
            return found.line.id, True
        found, trade = await self._to_cancel(account, request)
        if _is_cancelled_by(found, actor):  # Another process was faster.
            return found.line.id, False
        denial = find_denial(trade, found.line.id) or Denial("DPRG" if outcome.code == Reason.CYCLE_CLOSED else "OTHR")
        why = reason_message(outcome.code) + (f" ({outcome.rule})" if outcome.rule else "")
        raise Rejected(f"the ledger refused to cancel {request.tx_id}", why=why, code=denial.code)

    async def _to_cancel(self, account: bytes, request: Cancellation) -> tuple[InstructionStatement, FirmTrade]:
        """Find the instruction and its trade, by the TxId or, if it was no message, by the ledger's identifier."""
        ledger_id = request.ledger_id.lower()
        try:
            found = await find_instruction(self.client, instruction_id(account, request.tx_id))
            if found is None and re.fullmatch("[0-9a-f]{32}", ledger_id):
                found = await find_instruction(
                    self.client, await resolve_instruction(self.client, self.names, ledger_id)
                )
        except (InvalidInput, RequestFailed) as error:
            if error.code == "retired":
                raise Rejected(
                    f"instruction {request.tx_id} has ended, and was retired from the state", code="LATE"
                ) from None
            if error.code not in ("unknown_instruction", "not_entitled"):
                raise
            found = None
        if found is None or account not in (found.line.by, *(each.account for each in found.participants)):
            raise Rejected(f"{request.account} has no instruction {request.tx_id} to cancel", code="NRGN")
        trade = await fetch_whole_trade(self.client, found.line.id, account)
        deliveries = [leg for leg in found.legs if is_security(leg.asset)]
        own = {account}
        if found.line.by == account and (side := await fetch_side_status(self.client, found.line.id)):
            own.add(side.participant)
        for element, agrees in {
            "MktInfrstrctrTxId": ledger_id in ("", found.line.id[:16].hex()),
            "SctiesMvmntTp": any((leg.giver if request.delivers else leg.taker) in own for leg in deliveries),
            "Pmt": not (request.is_free and trade.price),
            "TxDtls/FinInstrmId": self._identifiers.isins(request) <= {leg.asset[:12].decode() for leg in deliveries},
            "TxDtls/SttlmQty": self._has_quantity(found, trade, request),
        }.items():
            if not agrees:
                raise Rejected(f"{element} does not match instruction {request.tx_id}", code="REFE")
        return found, trade

    def _has_quantity(self, found: InstructionStatement, trade: FirmTrade, request: Cancellation) -> bool:
        """Return whether a cancellation request names the instructed or the open quantity.

        A partial cancellation is not possible.
        """
        if request.quantity is None:
            return True
        deliveries = [line for piece in pieces_under(trade, found.line.id) for line in piece.deliveries]
        for leg in (each for each in found.legs if is_security(each.asset)):
            face = (face_value_of(self.settings.face_values, leg.asset) or 0) if request.is_face_amount else 1
            lines = [line for line in deliveries if line.asset == leg.asset]
            totals = leg.amount, sum(line.agreed for line in lines), sum(line.open for line in lines)
            if request.quantity in (EXACT.multiply(amount_of(each, leg.decimals), face) for each in totals if each):
                return True
        return False


def _is_dispensable(operations: Sequence[Operation], outcome: Outcome) -> bool:
    """Return whether a side can enter without the refused operation, because it is linked to an existing trade.

    Nothing applies to a settled trade. A missing affirmation shows in the status, and a locked trade settles whole.
    """
    if outcome.ok or not 0 < outcome.operation < len(operations):
        return False
    refused = operations[outcome.operation]
    if outcome.code == Reason.INSTRUCTION_CLOSED:  # The rule is the trade's reason code, which settlement clears.
        return not outcome.rule or (isinstance(refused, Affirm) and outcome.rule in ("CANI", "CANS"))
    if isinstance(refused, Affirm):
        return outcome.code in (Reason.IRREVOCABLE, Reason.CYCLE_CLOSED, Reason.BAD_LEGS)
    return isinstance(refused, AllowPartial) and outcome.code == Reason.IRREVOCABLE


def _require_local_dates(request: Request, calendar: CalendarRow | None) -> None:
    """Reject a UTC time whose local date differs: midnight in Shanghai is 16:00 UTC on the day before.

    00:00:00 and 23:59:59 in UTC are common ways to write a date alone. Any other offset gives the sender's own date.
    """
    for path, text, code in request.times:
        if "T24" in text:
            raise Rejected(f"{path} is {text}, which may mean that day or the next", hint="Give Dt", code=code)
        if calendar and re.search(r"(Z|[+-]00:00)$", text) and text[11:19] not in ("00:00:00", "23:59:59"):
            if (local := calendar.day_of(time_of_text(f"{text[:19]}Z"))) != day_of_text(text[:10]):
                what = f"{path} is {text}, which is {day_text(local)} in market {calendar.name}"
                raise Rejected(what, hint="Give Dt, or the local time with its offset", code=code)


def _used(request: Request, instruct: Instruct, state: str) -> Rejected:
    what = f"TxId {request.tx_id} was used for instruction {instruct.id.hex()[:16]}, which {state}"
    return Rejected(what, hint="Give a new instruction a new TxId", code="REFE")


def is_security(asset: bytes) -> bool:
    return is_valid_isin(asset_text(asset).partition("@")[0])


def _is_cancelled_by(found: InstructionStatement, account: bytes) -> bool:
    """Return whether the ledger already has this account's cancellation request."""
    if found.line.matching == "unmatched":
        return (found.line.processing, found.line.code, found.line.by) == ("cancelled", "CANI", account)
    return any(each.account == account and each.wants_to_cancel for each in found.participants)
