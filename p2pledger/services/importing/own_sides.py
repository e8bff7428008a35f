"""Finds the rows of an own-side import on the ledger, and plans their corrections.

Such a row is one instruction of its party, which the ledger matches with the counterparty's. A row that an import of
both sides has booked is turned back into a row of that kind, so that it never enters again.
"""

from __future__ import annotations

from collections.abc import Sequence

from p2pledger.client.api.queries import Queries
from p2pledger.market.features.settlement.rows import SUPERSEDED, InstructionRow
from p2pledger.primitives.responses.views import InstructionStatement
from p2pledger.services.importing.booking import CORRECT, REPLACE, Plan, Trade, reference_salt, side_key
from p2pledger.services.importing.instructions import CANCELLED, CANCELLING, PENDING, Search
from p2pledger.services.importing.staging import Row
from p2pledger.services.importing.vocabulary import AMEND


class OwnSideSearch(Search):
    def _keys(self, found: InstructionRow) -> list[bytes]:
        keys = [side_key(found.by, salt) for salt in super()._keys(found)]
        if found.reference:
            keys.append(side_key(found.counterparty, self._options.salt(found.reference, found.trade_day)))
        return keys

    async def _decide(self, row: Row, trade: Trade, found: Sequence[tuple[Queries, InstructionStatement]]) -> bool:
        if not trade.by:
            return await super()._decide(row, trade, [each for each in found if each[1].line.reference])
        both, own, agreed = trade.both_sides(), [], []
        for asked, each in found:
            line = each.line
            if line.id == trade.id or self._options.salt(line.reference, each.trade_day) != both.salt:
                own += [(asked, each)] * (line.by == trade.by)
            elif line.by == trade.by and (name := await self._own_reference(asked, line.id)):
                own += [(asked, each)] * (self._options.salt(name, each.trade_day) == both.salt)
            elif not each.pair or line.by == trade.by:
                agreed += [(asked, each)] * any(x.account == trade.by and x.affirmed for x in each.participants)
        digest = trade.instruct().digest
        if own := [each for each in own if _is_imported(trade, each[1]) or await self._may_be(trade, *each)]:
            await self._compare(row, trade, *min(own, key=lambda x: (x[1].line.id != trade.id, x[1].digest != digest)))
            return True
        if agreed:
            self._staging.set_data(row, tuple(both))
            if await super()._decide(row, both, agreed):
                return True
            self._staging.set_data(row, tuple(trade))
        return False

    async def _may_be(self, trade: Trade, asked: Queries, found: InstructionStatement) -> bool:
        """Return whether another interface's side may be a row's trade, although it has its own references."""
        delivers = any((x.giver, x.taker, x.asset) == (trade.seller, trade.buyer, trade.asset) for x in found.legs)
        if trade.action or (delivers and found.trade_day == trade.trade_day):
            return True
        return trade.instruct().digest in (await asked.instruction_terms(found.line.id)).statement.former_digests

    async def _own_reference(self, asked: Queries, identifier: bytes) -> str:
        return (await asked.instruction_terms(identifier)).statement.own_reference

    async def _compare(self, row: Row, trade: Trade, asked: Queries, found: InstructionStatement) -> None:
        booking, line = await self._booking(trade, asked, found, 0), found.line
        column, was, status = booking.column, booking.was, booking.status
        is_unmatched = status == PENDING and line.matching != "matched"
        if not was and is_unmatched and line.reference != trade.common_reference:
            column, was = "common_reference", f"the common reference {line.reference or 'none'}"
        former, digest = b"", trade.instruct().digest
        if was and not (is_unmatched and self._options.correct and _is_imported(trade, found)):
            former = (await asked.instruction_terms(line.id)).statement.former_digests
        is_original, is_transformed = digest in former, digest == former[32:]
        if is_original and (trade.action != AMEND or is_transformed):  # The change on the ledger is newer than the row.
            column = was = ""
        has_cancelled = any(each.account == trade.by and each.wants_to_cancel for each in found.participants)
        is_done = has_cancelled or booking.is_undone if trade.is_cancellation else not was
        if is_done and not (trade.is_cancellation and line.rule == SUPERSEDED):
            return self._present(row, status, booking.changes)
        if not self._may_plan:
            cause = "It has changed during this import. Run the import again"
        elif line.rule == SUPERSEDED:
            cause = "You affirmed the counterparty's instruction instead. Remove the row, and act on that instruction"
        elif was and not _is_imported(trade, found):
            cause = "It came by another interface. Change it there; for another trade, give the row a new reference"
        elif trade.action != REPLACE and trade.is_cancellation and was:
            cause = "A cancellation repeats its terms"
        elif status == CANCELLED:
            cause = "It is cancelled. Give the row a new reference"
        elif status != PENDING or booking.has_pieces or found.rules_version:
            cause = "It has settled, or is locked or divided. To undo it, both sides import an opposite trade"
        elif trade.is_cancellation:
            cause = ""
        elif not is_unmatched or line.counterparty != trade.instruct().counterparty:
            cause = "It is matched, or has another counterparty. Cancel it, and give the row a new reference"
        elif not trade.action and trade.trade_day != found.trade_day and self._options.references != "unique":
            cause = 'If references restart each day, set references = "daily" in a mapping; to correct it, "unique"'
        else:
            is_meant = self._options.correct or (trade.action and not is_original)
            cause = "" if is_meant else "To correct it, give --correct"
        if cause:
            there = f"trade {trade.reference} is on the ledger{f' with {was}' * bool(was)}"
            return self._staging.fail(row, column, f"{there}. {cause}")
        step, booked = "cancel" if trade.is_cancellation else CORRECT, booking.trade._replace(reference=trade.reference)
        waits_for = () if is_unmatched else (line.counterparty,)
        self._staging.rewrite(row, tuple(trade), day=row.day)
        self._staging.set_plan(row, Plan(booked, step, was, line.id, cancellers=waits_for).stored())
        return self._staging.set_status(row, CANCELLING, [])


def _is_imported(trade: Trade, found: InstructionStatement) -> bool:
    """Return whether a side has the identifier that an import gives a row's reference, as a daily one or not."""
    daily = side_key(trade.by, reference_salt(trade.reference, found.trade_day))
    return found.line.id in (trade.id, *(trade._replace(salt=daily, is_daily=each).id for each in (False, True)))
