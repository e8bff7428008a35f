"""A firm's back office: its connections to a node, and its trades as the view ``firm_trade`` shows them."""

import time
from collections import Counter
from decimal import Decimal

from p2pledger.client.api.ledger import Ledger
from p2pledger.engine.ledger.books import Books
from p2pledger.market.features.settlement.rows import InstructionRow, Matched
from p2pledger.oversight.data.source import Selection, Source
from p2pledger.oversight.data.tables import TABLES
from p2pledger.primitives.names import asset_text
from p2pledger.services.iso20022.answering import Answers
from p2pledger.services.iso20022.settings import Settings
from tests.market.days.market import ACCOUNTS, ASSETS
from tests.market.days.node import NodeClient
from tests.market.small_market import key

NAMES = {identifier: name for name, identifier in (ACCOUNTS | ASSETS).items()}
ASSET_NAMES = {asset_text(asset): name for name, asset in ASSETS.items()}


class Office:
    """``trades`` has the ``FirmTrade`` of each of the firm's bookings."""

    def __init__(self, node, firm, inbox):
        self.node, self.firm, self.client = node, firm, NodeClient(node, firm)
        self.advised = {}
        """The views with which the advices were last compared."""
        self.trades, self._inbox, self._names = {}, inbox, None

    async def read_trades(self, bookings):
        self.trades = {
            each: (await self.client.firm_trade(each.instruction, ACCOUNTS[each.account])).statement
            for each in bookings
        }

    def distinct_lines(self, kind):
        """Return the deliveries, the price or the charges of all trades, each with a booking. A cross counts once."""
        lines = {each: booking for booking, view in self.trades.items() for each in lines_of(view, kind)}
        return [(booking, line) for (_, line), booking in lines.items()]

    def was_matched(self, booking, height):
        """Return whether a side was matched or linked at a height.

        A movement or a finished trade never changes. So it keeps the venue's reference if the side is linked later.
        """
        row = Books(self.node.past.index.at(height)).row(InstructionRow, booking.instruction)
        return row is not None and row.matched is Matched.MATCHED

    async def iso_answers(self):
        self._names = self._names or await Ledger(self.client, ()).names()
        ahead_ms = self.node.world.now_ms - time.time_ns() // 1_000_000
        return Answers(self.client, self._inbox, Settings(), self._names, ahead_ms=ahead_ms)

    def export(self, name):
        """Return the rows of a table that the firm exports about itself."""
        firm, table = self.firm, TABLES[name]
        selection = Selection(1, self.node.world.height, party=ACCOUNTS[firm], key=key(firm).public_key, reader=firm)
        columns = [each.name for each in table.columns]
        return [dict(zip(columns, row, strict=True)) for row in table.rows(Source(self.node.past, selection))]


def facts_of(view):
    quantity, amount = view.quantity, view.amount
    return {
        "reference": view.own_reference,
        "counterparty": NAMES.get(view.counterparty),
        "delivers": view.delivers,
        "quantity": quantity.agreed,
        "settled quantity": quantity.settled,
        "moved quantity": sum(piece.quantity.settled for piece in view.pieces),
        "open quantity": quantity.open,
        "amount": amount.agreed if amount else 0,
        "settled amount": amount.settled if amount else 0,
        "status": view.status,
        "is held": view.is_held,
        "cancellation": view.cancellation,
    }


def lines_of(view, kind):
    """Return the deliveries, the price or the charges of a trade, each with the identifier of its instruction.

    The deliveries are those of its pieces, which have the units that have moved.
    """
    if kind == "deliveries":
        return [(piece.id, line) for piece in view.pieces for line in piece.deliveries]
    return [(view.trade, line) for line in getattr(view, kind)]


def changes_of(lines):
    """Return the changes of holdings by the settled amounts of some ``TradeLine``."""
    changes = Counter()
    for line in lines:
        changes[NAMES[line.giver], NAMES[line.asset]] -= line.settled or 0
        changes[NAMES[line.taker], NAMES[line.asset]] += line.settled or 0
    return changes


def units_of(amount, asset):
    """Return a decimal amount, or its text, in the smallest units of the asset with this name."""
    return int(Decimal(amount or 0).scaleb(2 if asset == "cash" else 0))
