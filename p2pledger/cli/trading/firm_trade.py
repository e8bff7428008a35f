"""Prints a firm's view of its whole trade, for ``instruction show``."""

from __future__ import annotations

from typing import TYPE_CHECKING

from p2pledger.cli.output import listing, short_id
from p2pledger.cli.shared.views import who_text
from p2pledger.primitives.text.display import escape_invisible
lazy from p2pledger.engine.rpc.connection import RequestFailed
lazy from p2pledger.primitives.text.amounts import amount_text

if TYPE_CHECKING:
    from p2pledger.client.api.reading.queries import Queries
    from p2pledger.primitives.notation.values import Names
    from p2pledger.primitives.responses.firm_trade import FirmTrade, TradeLine


async def fetch_firm_trade(client: Queries, instruction: bytes, account: bytes) -> FirmTrade | None:
    """Return a trade for an account's firm. If no account is named, return None where no firm's view can be read.

    An issuer, for example, may read a closed network's instruction, but neither firm's account.
    """
    try:
        return (await client.firm_trade(instruction, account)).statement
    except RequestFailed as error:
        if account or error.code not in ("not_entitled", "unknown_view"):
            raise
        return None


def print_firm_trade(trade: FirmTrade, names: Names) -> None:
    reference = f" {escape_invisible(trade.own_reference)}" if trade.own_reference else ""
    other = f" with {who_text(names, trade.counterparty)}" if trade.counterparty else ""
    print(f"whole trade{reference} of {who_text(names, trade.account)}{other}: {trade.status.replace('_', ' ')}")
    kinds = ("delivery", trade.deliveries), ("price", trade.price), ("charge", trade.charges)
    if lines := [(kind, line) for kind, some in kinds for line in some]:
        print(
            listing(
                lines,
                ("", lambda each: each[0]),
                ("from", lambda each: who_text(names, each[1].giver)),
                ("to", lambda each: who_text(names, each[1].taker)),
                ("asset", lambda each: names.asset_label(each[1].asset)),
                (">agreed", lambda each: _units_text(each[1].agreed, each[1])),
                (">settled", lambda each: _units_text(each[1].settled, each[1])),
                (">open", lambda each: _units_text(each[1].open, each[1])),
            )
        )
    if any(piece.kind != "whole" for piece in trade.pieces):
        print()
        print(
            listing(
                trade.pieces,
                ("instruction", lambda each: short_id(each.id)),
                ("", lambda each: "remainder" if each.kind == "whole" else f"{each.kind} {each.number or ''}".strip()),
                ("account", lambda each: who_text(names, each.account)),
                (">quantity", lambda each: ", ".join(_units_text(line.agreed, line) for line in each.deliveries)),
                ("status", lambda each: each.status),
            )
        )
    if trade.piece_count > len(trade.pieces):
        print(f"and {trade.piece_count - len(trade.pieces):,} more")


def _units_text(units: int | None, line: TradeLine) -> str:
    return "unknown" if units is None else amount_text(units, line.decimals)
