"""The view of a block's settlements, which its operations do not list.

An instruction settles through one party's operation or a scheduled task, and no transaction lists its movements. The
rows of instructions, escrows, payments and crossings give them for any block, however old.
"""

from __future__ import annotations

from collections.abc import Iterator

from p2pledger.engine.ledger.books import Row
from p2pledger.market.conditions.markets import is_netted
from p2pledger.market.features.escrow.indexes import FULFILLED_ESCROWS
from p2pledger.market.features.escrow.rules import EscrowStatus
from p2pledger.market.features.links.indexes import CROSSINGS
from p2pledger.market.features.payments.indexes import SETTLED_PAYMENTS
from p2pledger.market.features.payments.rules import PaymentStatus
from p2pledger.market.features.settlement.indexes import SETTLED_INSTRUCTIONS
from p2pledger.market.features.settlement.legs.charges import principal_legs
from p2pledger.market.features.settlement.rows import legs_of
from p2pledger.market.reading.access import PAGE, Reading
from p2pledger.market.reading.indexes import Index, at_height
from p2pledger.primitives.codec import Fields
from p2pledger.primitives.responses.views import Settled, SettledLine


def settled(read: Reading, fields: Fields) -> Settled:
    """Return a page of the movements that settled in a block and that the reader may see, after the first ``skip``."""
    height, skip = fields.integer("height"), fields.integer("skip")
    found = (
        [line for line in _settled_at(read, height) if read.scope.may_read_any(line[3:5], line[5])] if height else []
    )
    lines = [
        SettledLine(what, identifier, name, deliverer, receiver, asset, read.decimals(asset), amount)
        for what, identifier, name, deliverer, receiver, asset, amount in found[skip : skip + PAGE]
    ]
    return Settled(height, len(found), tuple(lines))


def _rows_at[RowT: Row](read: Reading, index: Index[RowT], height: int) -> Iterator[tuple[bytes, RowT]]:
    return read.indexed(index, {at_height(height)}) if read.has_indexes else read.rows_with(index.row, height)


def _settled_at(read: Reading, height: int) -> Iterator[tuple[str, bytes, str, bytes, bytes, bytes, int]]:
    """Yield (kind, identifier, name, deliverer, receiver, asset, amount) for each movement."""
    for key, row in _rows_at(read, SETTLED_INSTRUCTIONS, height):
        if row.final.height == height and row.is_principal:
            name = row.name or key.hex()[:8]
            legs = legs_of(read.books, key)
            # A netted trade's charges are paid after its cycle, or are only owed.
            for leg in principal_legs(legs) if is_netted(read.books, row.calendar) else legs:
                yield "instruction", key, name, leg.giver, leg.taker, leg.asset, leg.amount
    for key, escrow in _rows_at(read, FULFILLED_ESCROWS, height):
        if escrow.ended_height == height and escrow.status is EscrowStatus.FULFILLED:
            yield "escrow", key, key.hex()[:8], escrow.account, escrow.beneficiary, escrow.asset, escrow.amount
    for key, paid in _rows_at(read, SETTLED_PAYMENTS, height):
        if paid.end_height == height and paid.status is PaymentStatus.SETTLED:
            yield "payment", key, key.hex()[:8], paid.payer, paid.payee, paid.target_asset, paid.amount
    for key, crossed in _rows_at(read, CROSSINGS, height):
        if crossed.height == height:
            yield "crossing", key, key.hex()[:8], crossed.account, crossed.account, crossed.target, crossed.amount
