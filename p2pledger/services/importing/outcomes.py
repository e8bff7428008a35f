"""The status of an imported trade, and the changes of holdings that it has caused.

Both come from the ledger's view ``firm_trade``. A side needs its own firm's view. A row of both sides needs both
firms' views, since each has only its own charges and its own side with a central counterparty.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from p2pledger.client.api.reading.firm_trades import fetch_whole_trade
from p2pledger.client.api.reading.queries import Queries
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.primitives.responses.firm_trade import FirmTrade, TradeLine
from p2pledger.primitives.responses.views import InstructionStatement
from p2pledger.services.importing.staging import Changes

SETTLED: Final = "settled"
PENDING: Final = "pending"
CANCELLED: Final = "cancelled"
RETIRED: Final = "retired"
"""The status of a trade of which the ledger keeps only the identifier. It is assumed settled; its terms are unknown."""
CANCELLING: Final = "cancelling"
"""The status of a pending trade that must not be settled, because its row or a participant cancels it."""
NOT_THERE: Final = ("unknown_instruction", "not_entitled", "retired", "pruned")
_ENDED: Final = {"settled": SETTLED, "finished_unknown": RETIRED}


async def fetch_views(queries: Queries, found: InstructionStatement, accounts: Iterable[bytes]) -> list[FirmTrade]:
    """Return an instruction's trade for each of these accounts that the reader may see.

    A view is left out if the instruction is only a piece of that firm's trade.
    """
    views = []
    for account in accounts:
        try:
            view = await fetch_whole_trade(queries, found.line.id, account)
        except RequestFailed as error:
            if error.code not in (*NOT_THERE, "not_a_participant"):
                raise
        else:
            if view.trade in (found.line.id, found.pair):
                views.append(view)
    return views


def status_of(view: FirmTrade) -> str:
    return PENDING if view.is_open else _ENDED.get(view.status, CANCELLED)


def is_divided(view: FirmTrade) -> bool:
    """Return whether a trade has settled in part, or was allocated or novated."""
    return [piece.kind for piece in view.pieces] != ["whole"]


def combined_status(views: Sequence[FirmTrade]) -> str:
    statuses = set(map(status_of, views))
    return next(each for each in (PENDING, CANCELLED, RETIRED, SETTLED) if each in statuses)


def settled_changes(views: Sequence[FirmTrade]) -> Changes:
    """Return the changes of holdings by a trade's settled pieces and charges, each counted once."""
    pieces = {piece.id: piece for view in views for piece in view.pieces}
    charges = {(line.giver, line.taker, line.asset): line for view in views for line in view.charges}
    changes = Changes()
    for line in (*(x for piece in pieces.values() for x in (*piece.deliveries, *piece.price)), *charges.values()):
        changes += moves(line.giver, line.taker, line.asset, line.settled or 0)
    sides = (piece for piece in pieces.values() if piece.kind == "novated")
    central = next((end for x in sides for end in _ends(x.deliveries) if end != x.account), b"")
    for view in views:
        if view.status == "finished_unknown" and not view.pieces:
            changes += _assumed_changes(view, central)
    return changes


def _assumed_changes(view: FirmTrade, central: bytes) -> Changes:
    """Return the changes by a novated side that has retired. If it did not settle, the reconciliation shows a break."""
    changes = Changes()
    for line in (*view.deliveries, *view.price):
        giver, taker = (end if end == view.account else central for end in (line.giver, line.taker))
        changes += [each for each in moves(giver, taker, line.asset, line.agreed) if each[0][0]]
    return changes


def moves(giver: bytes, taker: bytes, asset: bytes, units: int) -> Changes:
    return [((giver, asset), -units), ((taker, asset), units)] if units else []


def _ends(lines: Iterable[TradeLine]) -> Iterator[bytes]:
    return (end for line in lines for end in (line.giver, line.taker))
