"""Lists trade breaks, and corrects the instructions that cause them."""

from __future__ import annotations

from functools import partial
from typing import Any

from p2pledger.client.api.ledger_base import LedgerBase
from p2pledger.client.api.outcomes import Outcome
from p2pledger.client.api.paging import fetch_all_pages
from p2pledger.engine.rpc.arguments import checks_arguments
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.responses.matching import InstructionTerms, TradeBreak
from p2pledger.primitives.text.amounts import amount_text
from p2pledger.primitives.text.dates import day_text


def correction_fields(terms: InstructionTerms) -> dict[str, Any]:
    """Return the fields of ``correct_instruction`` that state these terms."""
    if len(terms.legs) < terms.leg_count:
        raise InvalidInput("some legs of the instruction are missing or hidden", code="bad_field")
    legs = [
        [
            leg.giver.hex(),
            leg.taker.hex(),
            asset_text(leg.asset),
            amount_text(leg.amount, leg.decimals).replace(",", ""),
        ]
        for leg in terms.legs
    ]
    days = {"trade_day": day_text(terms.trade_day), "settle_day": day_text(terms.settle_day)}
    return {"reference": terms.reference, **days, "calendar": terms.calendar, "legs": legs}


class TradeBreakCalls(LedgerBase):
    """The methods of ``Ledger`` for trade breaks."""

    @checks_arguments
    async def trade_breaks(self, who: str) -> list[TradeBreak]:
        """Return a party's unmatched instructions that nearly match the counterparty's, with both sides' values."""
        read_page = partial(self.client.trade_breaks, await self._resolve_party(who))
        return list((await self._read_with_retry(lambda: fetch_all_pages(read_page))).statement.lines)

    @checks_arguments
    async def accept_break(self, line: TradeBreak, *, timeout_s: float = 60.0) -> Outcome:
        """Correct our side of a break to the counterparty's values, as the line shows them."""
        if line.is_duplicate:
            raise InvalidInput("the trade is already affirmed", hint="Cancel your instruction", code="bad_field")
        fields = {"instruction": line.ours.id.hex(), "by": line.ours.by.hex(), **correction_fields(line.theirs)}
        return await self._execute([("correct_instruction", fields)], "", timeout_s)
