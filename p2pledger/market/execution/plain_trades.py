"""Plain trades: exchanges of free units within one transaction, which no rule describes as a trade.

A delivery belongs to such a trade if its receiver's party gives another asset in the same transaction. The trade is
read from the movements, so an operation that exchanges free units meets the checks of ``conditions/trades.py`` without
asking for them. Its sides need the permissions of *transfer*.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.rule import BlockContext
from p2pledger.engine.ledger.tables import AssetFlag
from p2pledger.market.conditions.concerns import asset_flags
from p2pledger.market.conditions.parties import holder_of, same_party
from p2pledger.market.conditions.permissions import presumed_flags
from p2pledger.market.conditions.trades import Trade, TradeLeg, check_trade, note_ex_claims
from p2pledger.market.features.repo.feature import REPO
from p2pledger.market.holdings.buckets import FREE_SPOT
from p2pledger.market.holdings.movement import Cause, Movement
from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.market.money import PayAcross
from p2pledger.primitives.market.offers import TakeOffer
from p2pledger.primitives.market.parties import Allocate
from p2pledger.primitives.schema.forms import Operation

_DESCRIBED: Final = frozenset({TakeOffer.code, PayAcross.code, Allocate.code, *(kind.code for kind in REPO.rules)})
"""The operations whose movements of free units belong to business that has a description of its own."""
_RULED: Final = int(AssetFlag.PERMISSIONED | AssetFlag.CLAIMS)


def conclude_plain_trade(books: Books, place: BlockContext, operations: Sequence[Operation]) -> None:
    """Check the plain trade, if any, of a transaction whose operations have run, and note its market claims."""
    if not place.has(Gate.TRADES_CHECKED_ALIKE):
        return
    deliveries = [
        TradeLeg(each.source, each.target, each.asset, each.amount)
        for each in books.report_entries
        if type(each) is Movement and each.source and each.target and _is_plain(each)
    ]
    deliveries += [TradeLeg(x.payer, x.payee, x.source_asset, x.amount) for x in operations if type(x) is PayAcross]
    assets = {leg.asset for leg in deliveries}
    if len(assets) < 2 or not (presumed_flags(books) or any(asset_flags(books, each) & _RULED for each in assets)):
        return
    deliveries = [x for x in deliveries if not same_party(books, x.deliverer, x.receiver)]
    given: defaultdict[bytes, set[bytes]] = defaultdict(set)
    for leg in deliveries:
        given[holder_of(books, leg.deliverer)].add(leg.asset)
    legs = [leg for leg in deliveries if any(each != leg.asset for each in given[holder_of(books, leg.receiver)])]
    trade = Trade(legs, {leg.deliverer: Transfer.code for leg in deliveries})
    check_trade(books, place, trade)
    note_ex_claims(books, place, trade)


def _is_plain(movement: Movement) -> bool:
    is_voluntary = movement.cause is Cause.OWNER and bool(movement.operation) and not movement.is_owed
    return is_voluntary and movement.spot == FREE_SPOT and movement.operation not in _DESCRIBED
