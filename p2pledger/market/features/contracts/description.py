"""A new contract as a ``TradeDescription``."""

from __future__ import annotations

from collections.abc import Sequence

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions import claims
from p2pledger.market.conditions.bonus_issues import bonus_gone_ex
from p2pledger.market.conditions.limits import count_usage
from p2pledger.market.conditions.parties import beneficial_owner_of
from p2pledger.market.conditions.trades import Funding, TradeDescription, TradeLeg, check_trade, ex_actions
from p2pledger.market.contracts.moments import DAY
from p2pledger.market.contracts.running import Event
from p2pledger.market.contracts.terms import Terms
from p2pledger.market.features.contracts.terms import calendar_of, named_assets, unit_of
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.market.contracts import AgreeContract
from p2pledger.primitives.names import asset_id
from p2pledger.primitives.reasons import Reason


def admit_contract(
    books: Books, block: BlockContext, operation: AgreeContract, terms: Terms, events: Sequence[Event]
) -> None:
    """Check a contract as a trade in each asset that it pays in, and count a forward's deliveries against limits."""
    if not block.has(Gate.TRADES_CHECKED_ALIKE):
        return
    if any(bonus_gone_ex(books, asset, block.time_ms) for asset in named_assets(terms)):
        # Nothing says whether its quantities and prices are of old or of new units.
        raise Refused(Reason.BAD_CONTRACT, "ex a bonus issue: agree it after the record date")
    by, other = operation.by, operation.other
    legs = [TradeLeg(by, other, asset_id(currency), 0) for currency in sorted({each.currency for each in events})]
    for event in events:
        if terms.contractType == "FXOUT" and event.type == "MD":
            asset, due_ms = asset_id(event.currency), calendar_of(books, terms).settlement_ms(event.time // DAY)
            if any(due_ms < action.record_ms for _, action in ex_actions(books, block, asset)):
                raise Refused(Reason.BAD_CONTRACT, "ex-dividend, but due by the record date: use an instruction")
            sides = (other, by) if event.payoff > 0 else (by, other)
            claims.validate(books, block, asset, beneficial_owner_of(books, sides[1]))
            legs.append(TradeLeg(*sides, asset, -(-abs(event.payoff) // unit_of(books, asset))))
    check_trade(books, block, TradeDescription(legs, dict.fromkeys((by, other), operation.code), Funding.ON_CREDIT))
    count_usage(books, block, operation.id, legs)
