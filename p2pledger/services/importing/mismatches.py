"""Reports the rows whose side nearly matches the counterparty's. Such a trade never settles unless one is corrected."""

from __future__ import annotations

from functools import partial

from p2pledger.client.api.reading.paging import fetch_all_pages
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.primitives.responses.matching import TradeBreak
from p2pledger.services.importing.booking import ImportedTrade, reference_salt
from p2pledger.services.importing.market import Market
from p2pledger.services.importing.outcomes import PENDING
from p2pledger.services.importing.staging import Staging


async def note_mismatches(market: Market, staging: Staging) -> None:
    """Note the discrepancy ``mismatched`` for each pending side in a trade break, unless its row has another one."""
    noted = {each.instruction for each in staging.discrepancies()}
    breaks_by_sender: dict[bytes, dict[bytes, TradeBreak]] = {}
    for page in staging.with_status(PENDING):
        for row, _, _ in page:
            trade = ImportedTrade._make(row.data)
            if not trade.by or trade.is_cancellation:
                continue
            if trade.by not in breaks_by_sender:
                breaks_by_sender[trade.by] = await _fetch_breaks(market, trade.by)
            breaks = breaks_by_sender[trade.by]
            line = breaks.get(reference_salt(trade.reference, trade.trade_day)) if breaks else None
            if line and line.ours.id.hex() not in noted:
                staging.note_discrepancy(row, "mismatched", trade.reference, _describe(line), line.ours.id)


async def _fetch_breaks(market: Market, sender: bytes) -> dict[bytes, TradeBreak]:
    """Return a sender's breaks by reference and trade date, which also identify a side from another interface."""
    if sender in market.absent:
        return {}
    try:
        lines = (await fetch_all_pages(partial(market.client.trade_breaks, sender))).statement.lines
    except RequestFailed as error:
        if error.code != "not_entitled":
            raise
        return {}  # In a closed network the session reads as only one of the directory's parties.
    return {
        reference_salt(line.ours.own_reference or line.ours.reference, line.ours.trade_day): line
        for line in lines
        if line.ours.by == sender
    }


def _describe(line: TradeBreak) -> str:
    theirs = line.theirs.own_reference or line.theirs.reference or line.theirs.id.hex()[:16]
    if line.is_duplicate:
        return f"it may repeat the counterparty's {theirs}, which you have affirmed"
    differences = "; ".join(f"{each.field} {each.theirs}, not {each.ours}" for each in line.differences)
    return f"the counterparty's {theirs} has {differences or 'other terms'}"
