"""Finds the rows of a firm's blotter on the ledger, and plans their corrections.

Such a row is one instruction of its party, which the ledger matches with the counterparty's. A row that an import of
both sides has booked is turned back into a row of that kind, so that it never enters again. The opposite
holds too: a row whose side is on the ledger is that side, even if its file names no party.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from typing import Final

from p2pledger.client.api.preparing.places import OTC
from p2pledger.client.api.reading.queries import Queries
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.market.features.settlement.rows import InstructionRow
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.market.instructions import Leg, corrected_terms
from p2pledger.primitives.responses.charges import InstructionCharges
from p2pledger.primitives.responses.matching import IN_DOUBT, SUPERSEDED, WITHDRAWN, SideStatus
from p2pledger.primitives.responses.views import InstructionLine, InstructionStatement, LegLine
from p2pledger.services.importing.answers import doubt_text
from p2pledger.services.importing.booking import (
    CORRECT,
    REPLACE,
    ImportedTrade,
    Plan,
    reference_salt,
    reversal_id,
    side_key,
)
from p2pledger.services.importing.instructions import Booking, Search
from p2pledger.services.importing.outcomes import CANCELLED, CANCELLING, NOT_THERE, PENDING, SETTLED
from p2pledger.services.importing.staging import Row
from p2pledger.services.importing.vocabulary import AMEND, PLACE_OF_TRADE

_HAS_CHARGES: Final = "It has charges or further legs that may not fit this row. Use 'instruction correct'"


class OwnSideSearch(Search):
    reads_sides = False
    """Whether some rows were read as sides."""
    reads_both_sides = False
    """Whether some rows were read as booking both sides."""
    has_sides = False
    """Whether a row of both sides has turned out to be a side."""
    has_both_sides = False
    """Whether a side has turned out to book both sides."""

    def _keys(self, found: InstructionRow) -> list[bytes]:
        salts = super()._keys(found)
        if not self.reads_sides:
            return salts
        sender = self._market.sender(found.by, found.counterparty)
        keys = [side_key(sender, salt) for salt in salts] + (salts if self.reads_both_sides else [])
        if found.reference:
            keys.append(
                side_key(
                    self._market.sender(found.counterparty, found.by),
                    self._options.salt(found.reference, found.trade_day),
                )
            )
        return keys

    async def _look_up(self, row: Row, past: Queries | None, *, by_reference: bool) -> None:
        trade = ImportedTrade(*row.data)
        if trade.own:
            # A sub-account may have sent its own side under rules version 7.
            for by in {self._market.sender(trade.own, trade.other), trade.own} - {trade.by}:
                side = trade.own_side(self._market, by)
                if await self._exists(side.id):
                    row, self.has_sides = row._replace(data=tuple(side)), True
                    self._staging.set_data(row, row.data)
        await super()._look_up(row, past, by_reference=by_reference)

    async def _exists(self, identifier: bytes) -> bool:
        try:
            await Queries.view(self._market.client, SideStatus, "side_status", identifier)  # No index is asked.
        except RequestFailed as error:
            if error.code not in NOT_THERE:
                raise
            return error.code == "retired"
        return True

    async def _decide(
        self, row: Row, trade: ImportedTrade, found: Sequence[tuple[Queries, InstructionStatement]]
    ) -> bool:
        if taken := await self._taken_by_other_rows(trade, found):
            found = [each for each in found if taken.isdisjoint((each[1].line.id, each[1].pair))]
            if trade.id in taken and not found:  # The identifier for both sides is used, so only a side can enter.
                self.has_sides = True
                self._staging.set_data(row, tuple(trade.own_side(self._market)))
        if not trade.by:
            was_side = self.reads_sides and bool(trade.as_both[0])
            named = [each for each in found if each[1].line.reference or not was_side]
            return await super()._decide(row, trade, [x for x in named if not await self._is_namesake(trade, *x)])
        both, own, agreed = trade.both_sides(), [], []
        for requested, each in found:
            line = each.line
            if line.id == trade.id or self._options.salt(line.reference, each.trade_day) != both.salt:
                own += [(requested, each)] * (line.by == trade.by)
            elif line.by == trade.by and (name := await self._own_reference(requested, line.id)):
                own += [(requested, each)] * (self._options.salt(name, each.trade_day) == both.salt)
            elif not each.pair or line.by == trade.by:
                agreed += [(requested, each)] * any(
                    x.account in (trade.by, trade.own) and x.affirmed for x in each.participants
                )
        digest = trade.instruct().digest
        if own := [each for each in own if _is_imported(trade, each[1]) or await self._may_be(trade, *each)]:
            await self._compare(row, trade, *min(own, key=lambda x: (x[1].line.id != trade.id, x[1].digest != digest)))
            return True
        if agreed:
            self.has_both_sides = True
            self._staging.set_data(row, tuple(both))
            if await super()._decide(row, both, agreed):
                return True
            self._staging.set_data(row, tuple(trade))
        return False

    async def _taken_by_other_rows(
        self, trade: ImportedTrade, found: Sequence[tuple[Queries, InstructionStatement]]
    ) -> set[bytes]:
        """Return the trades with a row's reference to which its firm has linked a row with another reference."""
        taken = set[bytes]()
        if not trade.own:
            return taken
        side = trade.own_side(self._market)
        unpaired = {each.line.id for _, each in found if not each.pair}
        for requested, each in found:
            if each.pair in unpaired and each.line.by == side.by and each.line.id != side.id:
                name = await self._own_reference(requested, each.line.id)
                is_other_row = reference_salt(name) != reference_salt(trade.reference)
                if is_other_row and _is_imported(side._replace(reference=name), each):
                    taken.add(each.pair)
        return taken

    async def _is_namesake(self, trade: ImportedTrade, queries: Queries, found: InstructionStatement) -> bool:
        """Return whether an instruction books nothing for a row of both sides, although its reference led to it.

        The other firm may use the same references, for a side that is unmatched or belongs to another trade.
        """
        market, line = self._market, found.line
        is_other_trade = bool(line.reference) and self._options.salt(line.reference, trade.trade_day) != trade.salt
        if not trade.own or (line.matching == "matched" and not is_other_trade):
            return False
        if not (name := await self._own_reference(queries, line.id)):
            return is_other_trade
        is_theirs = market.firm(await market.read_policy(line.by)) != market.firm(trade.own)
        return is_theirs or (is_other_trade and self._options.salt(name, trade.trade_day) != trade.salt)

    async def _may_be(self, trade: ImportedTrade, queries: Queries, found: InstructionStatement) -> bool:
        """Return whether another interface's side may be a row's trade, although it has its own references."""
        trade = await self._as_matched(trade, found)
        delivers = any((x.giver, x.taker, x.asset) == (trade.seller, trade.buyer, trade.asset) for x in found.legs)
        if trade.action or (delivers and found.trade_day == trade.trade_day):
            return True
        return trade.instruct().digest in (await queries.instruction_terms(found.line.id)).statement.former_digests

    async def _own_reference(self, queries: Queries, identifier: bytes) -> str:
        return (await queries.instruction_terms(identifier)).statement.own_reference

    async def _as_matched(self, trade: ImportedTrade, found: InstructionStatement) -> ImportedTrade:
        """Return a row with the terms that it leaves open filled in: the other firm's account, and the calendar."""
        market = self._market
        if found.line.matching != "matched":
            return trade
        trade = trade._replace(calendar=trade.as_both[1] or found.calendar)
        if market.firm(await market.read_policy(found.line.counterparty)) != market.firm(trade.other):
            return trade
        delivery = found.legs[0]
        if trade.own == trade.seller:
            return trade if delivery.taker == trade.own else trade._replace(buyer=delivery.taker)
        return trade if delivery.giver == trade.own else trade._replace(seller=delivery.giver)

    async def _read_side(
        self, trade: ImportedTrade, queries: Queries, found: InstructionStatement
    ) -> tuple[Booking, SideStatus]:
        """Compare a row with its side, and read from the side's trade what has settled."""
        matched = await self._as_matched(trade, found)
        booking = await self._booking(matched, queries, found, 0)
        status = (await queries.view(SideStatus, "side_status", found.line.id)).statement
        is_same = status.stated_digest == trade.instruct().digest
        if found.pair and found.pair == status.trade and (status.state == "linked" or status.tolerance):
            principal = (await queries.instruction(found.pair)).statement
            whole = await self._booking(matched, queries, principal, 0)
            if status.state == "linked" and whole.status == SETTLED and await self._is_reversed(principal):
                whole = whole._replace(status=CANCELLED, changes=[])
            booking = booking._replace(status=whole.status, changes=whole.changes, has_pieces=whole.has_pieces)
            is_same |= whole.is_same
        self._note_seen(trade, found.line.id, status.trade)
        return booking._replace(column="", was="") if is_same else booking, status

    async def _is_reversed(self, found: InstructionStatement) -> bool:
        line = found.line
        if not line.counterparty:
            return False
        reversal = reversal_id(line.id, line.by, line.counterparty, line.reference, found.trade_day)
        return reversal is not None and await self._exists(reversal)

    async def _compare(self, row: Row, trade: ImportedTrade, queries: Queries, found: InstructionStatement) -> None:
        (booking, side), line = await self._read_side(trade, queries, found), found.line
        is_rejected, is_conflicting = side.state == "rejected", _differs_from_its_trade(side, line)
        is_stranded = is_rejected or (side.state == "conflicting" and not side.trade)
        is_unmatched = is_rejected or (booking.status == PENDING and line.matching != "matched")
        if is_conflicting and not trade.common_reference:  # An import has paired it, and it keeps its trade.
            trade = trade._replace(common_reference=line.reference)
        column, was = booking.column, booking.was
        if not was and is_unmatched and line.reference != trade.common_reference:
            column, was = "common_reference", f"the common reference {line.reference or 'none'}"
        if not was and is_unmatched and (place := await self._other_place(trade, queries, line.id)):
            column, was = PLACE_OF_TRADE, place
        former, digest = b"", trade.instruct().digest
        is_correcting = is_unmatched and self._options.correct and _is_imported(trade, found)
        if was and not is_correcting:
            former = (await queries.instruction_terms(line.id)).statement.former_digests
        is_original, is_transformed = digest in former, digest == former[32:]
        if is_original and (trade.action != AMEND or is_transformed):  # The change on the ledger is newer than the row.
            if not (is_transformed or trade.is_cancellation):
                self._note_change(row, trade, was, booking)
            column = was = ""
        if trade.is_cancellation:
            has_cancelled = any(
                x.account in (trade.by, side.participant) and x.wants_to_cancel for x in found.participants
            )
            is_done = (has_cancelled or booking.is_undone) and not is_rejected and line.rule != SUPERSEDED
        else:
            is_done = not was and not (is_stranded and is_correcting and self._may_plan)
        if is_done:
            is_paired = side.state == "linked" and line.reference != trade.common_reference
            if is_paired and not trade.is_cancellation and self._awaits_import(trade, booking.status, found.calendar):
                self.due_links[row.id] = side.participant
            self._present(row, booking.status, booking.changes)
            return self._note_state(row, trade, booking, side)
        has_same_terms = not booking.was
        booking = booking._replace(was=was, status=PENDING if is_rejected else booking.status)
        cause = self._side_obstacle(trade, booking, side, is_original=is_original)
        legs = () if cause or trade.is_cancellation else await _corrected_legs(trade, queries, found, has_same_terms)
        if legs is None:
            cause = _HAS_CHARGES
        if cause:
            self._note_change(row, trade, was, booking)
            there = f"trade {trade.reference} is on the ledger{f' with {was}' * bool(was)}"
            return self._staging.fail(row, column, f"{there}. {cause}")
        step, booked = "cancel" if trade.is_cancellation else CORRECT, booking.trade._replace(reference=trade.reference)
        counterparty = trade.instruct().counterparty
        plan = Plan(
            *(booked, step, was, line.id),
            participants=(side.participant or trade.by,),
            cancellers=() if is_unmatched else (line.counterparty,),
            is_held=is_stranded or is_conflicting or line.rule == IN_DOUBT,
            counterparty=b"" if counterparty == line.counterparty else counterparty,
        )
        if step == CORRECT and Gate.GUARDED_AMENDMENTS.applies(self._market.rules_version):
            present = corrected_terms(line.reference, found.trade_day, line.settle_day, found.calendar, found.legs)
            plan = plan._replace(replaced=present)
        if legs:
            plan = plan._replace(kept_legs=tuple((x.giver, x.taker, x.asset, x.amount) for x in legs))
        if is_conflicting and trade.is_cancellation:
            detail = f"the row cancels only your side of {line.reference}: {WITHDRAWN}"
            self._staging.note_discrepancy(row, side.state, trade.reference, detail, side.id)
        self._staging.rewrite(row, tuple(trade), day=row.day)
        self._staging.set_plan(row, plan.stored())
        return self._staging.set_status(row, CANCELLING, [])

    async def _other_place(self, trade: ImportedTrade, queries: Queries, side: bytes) -> str:
        """Describe a side's place of trade if its row states another one; otherwise return "".

        A descriptive column counts only in a correction: its file may have entered before it was read.
        """
        is_meant = trade.is_place_explicit or self._options.correct or trade.action == AMEND
        if not (trade.venue or trade.otc) or not is_meant or trade.is_cancellation:
            return ""
        place = (await queries.place_of_trade(side)).statement
        if (place.venue, place.otc) == (trade.venue, trade.otc):
            return ""
        return f"the place of trade {place.name or OTC * place.otc or 'unstated'}"

    def _note_state(self, row: Row, trade: ImportedTrade, booking: Booking, side: SideStatus) -> None:
        """Report a side that cannot settle as it is."""
        if side.state == "rejected":
            detail = "the counterparty rejected it. --correct sends it again"
        elif side.state != "conflicting":
            return self._note_ending(row, trade, booking)
        elif booking.found.line.rule == IN_DOUBT:
            detail = doubt_text(side.trade)
        elif side.trade:
            detail = (
                f"trade {booking.found.line.reference} has other terms. See 'instruction show {side.trade.hex()[:16]}'"
            )
        else:
            detail = "its trade was cancelled, or has another booking. --correct sends it again"
        return self._staging.note_discrepancy(row, side.state, trade.reference, detail, side.id)

    def _side_obstacle(self, trade: ImportedTrade, booking: Booking, side: SideStatus, *, is_original: bool) -> str:
        """Return why a row may not correct or cancel its side, or ""."""
        found, line = booking.found, booking.found.line
        if not self._may_plan:
            return "It has changed during this import. Run the import again"
        if line.rule == SUPERSEDED:
            return "You affirmed the counterparty's instruction instead. Remove the row, and act on that instruction"
        if booking.was and not _is_imported(trade, found):
            return "It came by another interface. Change it there; for another trade, give the row a new reference"
        if trade.action != REPLACE and trade.is_cancellation and booking.was:
            return "A cancellation repeats its terms"
        if booking.status == CANCELLED:
            return "It is cancelled. Give the row a new reference"
        if booking.status != PENDING or booking.has_pieces or found.rules_version:
            return "It has settled, or is locked or divided. To undo it, both sides import an opposite trade"
        if trade.is_cancellation:
            can_withdraw = Gate.SIDES_CAN_BE_WITHDRAWN.applies(self._market.rules_version)
            is_barred = _differs_from_its_trade(side, line) and not can_withdraw
            return "It differs from the trade with its common reference. Correct it first" if is_barred else ""
        if line.matching == "matched":
            return "It is matched. Cancel it, and give the row a new reference"
        if not trade.action and trade.trade_day != found.trade_day and self._options.references != "unique":
            return 'If references restart each day, set references = "daily" in a mapping; to correct it, "unique"'
        is_meant = self._options.correct or (trade.action and not is_original)
        return "" if is_meant else "To correct it, give --correct"


async def _corrected_legs(
    trade: ImportedTrade, queries: Queries, found: InstructionStatement, has_same_terms: bool
) -> Sequence[Leg | LegLine] | None:
    """Return the legs of a corrected side. A row states no charges, so the side keeps its own.

    Return None if they may not fit the row: it changes an account or an asset, or its amount may include them.
    """
    if has_same_terms and len(found.legs) > len(trade.legs):
        return found.legs
    positions = (await queries.view(InstructionCharges, "instruction_charges", found.line.id)).statement.positions
    if not positions and len(found.legs) <= 2:
        return trade.legs
    routes = Counter((x.giver, x.taker, x.asset) for at, x in enumerate(found.legs) if at not in positions)
    if trade.has_charges or routes != Counter((x.giver, x.taker, x.asset) for x in trade.legs):
        return None
    return *trade.legs, *(found.legs[at] for at in positions)


def _differs_from_its_trade(side: SideStatus, line: InstructionLine) -> bool:
    return side.state == "conflicting" and bool(side.trade) and line.rule != IN_DOUBT


def _is_imported(trade: ImportedTrade, found: InstructionStatement) -> bool:
    """Return whether a side has the identifier that an import gives a row's reference, as a daily one or not."""
    daily = side_key(trade.by, reference_salt(trade.reference, found.trade_day))
    return found.line.id in (trade.id, *(trade._replace(salt=daily, is_daily=each).id for each in (False, True)))
