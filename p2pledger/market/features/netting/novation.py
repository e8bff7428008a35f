"""Novation: a central counterparty takes each side of a trade among members.

While all sides perform, its positions cancel out in every net, so no rows are written for them. When one side fails,
the trade is replaced by one instruction for each account, with the central counterparty opposite in every leg. These
are ordinary instructions: each settles, fails and is recycled independently.

Only the principal legs are guaranteed. A charge keeps its payer and payee, and becomes an added charge of its
trader's side (``settlement/trade/added_charges.py``).
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import partial
from typing import Final, NamedTuple

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.markets import MarketRow, member_of
from p2pledger.market.conditions.parties import holder_of
from p2pledger.market.features.settlement.credit.usage import pass_credit
from p2pledger.market.features.settlement.legs.charges import charges_of, principal_legs
from p2pledger.market.features.settlement.legs.former_legs import FormerLeg, agreed_legs, former_legs, put_former_legs
from p2pledger.market.features.settlement.legs.inferred_labels import has_split_price
from p2pledger.market.features.settlement.legs.labels import has_unclear_price
from p2pledger.market.features.settlement.lifecycle.ending import close
from p2pledger.market.features.settlement.lifecycle.participants import with_participant
from p2pledger.market.features.settlement.rows import (
    AffirmationRow,
    InstructionRow,
    IsoReason,
    LegRow,
    Processing,
    Settlement,
    Situation,
    TradeId,
    affirmation_key,
    has_defined_price,
    leg_key,
    put_instruction,
    reference_of_side,
    with_due,
)
from p2pledger.market.features.settlement.trade.added_charges import side_with_charge, unsettled_charges
from p2pledger.market.features.settlement.trade.parts import pass_consent
from p2pledger.market.holdings.due import DueKind
from p2pledger.market.rule import require_asset
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.instructions import Leg, Origin, legs_digest, terms_digest
from p2pledger.primitives.market.netting import side_id
from p2pledger.primitives.names import AssetKind

MAX_NETTED_LEGS: Final = 32
"""The most legs of a netted instruction. One with more settles gross."""


class PrincipalTrade(NamedTuple):
    """A principal instruction with its legs."""

    identifier: TradeId
    row: InstructionRow
    legs: Sequence[LegRow]

    @property
    def principal(self) -> list[LegRow]:
        """The legs that are netted and guaranteed."""
        return principal_legs(self.legs)

    @property
    def charges(self) -> list[LegRow]:
        """Its own and its added charges, which are paid or owed after the cycle's pay-out."""
        return [*charges_of(self.legs), *self.row.added_charges]


def is_among_members(books: Books, market: MarketRow, legs: Sequence[LegRow]) -> bool:
    """Return whether every deliverer of a principal leg is a member of the market, or its central counterparty."""
    deliverers = (leg.giver for leg in principal_legs(legs))
    return all(each == market.central_counterparty or member_of(books, market, each) for each in deliverers)


def is_guaranteed(books: Books, market: MarketRow, legs: Sequence[LegRow]) -> bool:
    """Return whether the central counterparty guarantees the legs: members trade securities in the market's money."""
    central, legs = market.central_counterparty, principal_legs(legs)
    if not central or len(legs) > MAX_NETTED_LEGS or any(central in (leg.giver, leg.taker) for leg in legs):
        return False
    kinds = [require_asset(books, leg.asset).kind for leg in legs if leg.asset != market.money]
    return 0 < len(kinds) < len(legs) and AssetKind.MONEY not in kinds and is_among_members(books, market, legs)


def has_guarantee(books: Books, market: MarketRow, trade: PrincipalTrade) -> bool:
    """Return whether the central counterparty guarantees a trade, judged by its legs as first agreed.

    A transformation after a corporate action neither ends nor creates a guarantee.
    """
    agreed = agreed_legs(books, trade.identifier, trade.row) or trade.legs
    if len(trade.legs) > MAX_NETTED_LEGS or not is_guaranteed(books, market, agreed):
        return False
    # Among the principal legs of any other earlier trade, a third party's fee would look like an agent's price.
    may_have_agent = has_defined_price(books, trade.row) or has_unclear_price(books, trade.row, agreed)
    if may_have_agent and _pays_an_agent(books, agreed):
        return False
    return not has_split_price(books, trade.row, agreed)


def _pays_an_agent(books: Books, legs: Sequence[LegRow]) -> bool:
    """Return whether an account receives some of the price, and delivers nothing.

    Its novated side would be a free payment, which the central counterparty makes although the seller fails. Each
    account gets its own side, so this holds for another account of the seller's firm too.
    """
    principal = principal_legs(legs)
    delivering = {leg.giver for leg in principal}
    payments = (leg for leg in principal if require_asset(books, leg.asset).kind is AssetKind.MONEY)
    return any(leg.taker not in delivering for leg in payments)


def _former_side(former: Sequence[FormerLeg], account: bytes, central: bytes) -> Iterator[FormerLeg]:
    for each in (each for each in former if not each.leg.is_charge):
        if account == each.leg.giver:
            yield replace(each, leg=replace(each.leg, taker=central))
        elif account == each.leg.taker:
            yield replace(each, leg=replace(each.leg, giver=central))


def novate(
    books: Books,
    market: MarketRow,
    trade: PrincipalTrade,
    *,
    own_references: bool = False,
    marks_holds: bool = False,
    passes_added_charges: bool = False,
) -> dict[bytes, PrincipalTrade]:
    """Replace a guaranteed trade by one side for each account, and return these sides. They are due when the trade was.

    With ``own_references``, a side of a matched pair keeps the reference of its own half, not that of the principal.
    With ``marks_holds``, a hold that a conflicting side has passed can still be taken back.
    With ``passes_added_charges``, the sides take over the added charges too, as far as no part has earned them.
    """
    central, row = market.central_counterparty, trade.row
    legs_by_account: dict[bytes, list[LegRow]] = {}
    for leg in trade.principal:
        legs_by_account.setdefault(leg.giver, []).append(replace(leg, taker=central))
        legs_by_account.setdefault(leg.taker, []).append(replace(leg, giver=central))
    terms = terms_digest(row.trade_day, row.settle_day, row.calendar)
    pair = books.row(InstructionRow, row.pair) if own_references and row.pair else None
    sides: dict[bytes, PrincipalTrade] = {}
    former = former_legs(books, trade.identifier, row)
    added = unsettled_charges(books, trade.identifier, row.added_charges) if passes_added_charges else []
    charges = [(side_with_charge(books, each, trade.legs), each) for each in (*charges_of(trade.legs), *added)]
    for account, legs in legs_by_account.items():
        identifier = side_id(trade.identifier, account)
        affirmation = books.row(AffirmationRow, affirmation_key(trade.identifier, account)) or AffirmationRow()
        carried = AffirmationRow(True, affirmation.held, held_for=affirmation.held_for if marks_holds else b"")
        books.put(AffirmationRow, affirmation_key(identifier, account), carried)
        for index, leg in enumerate(legs):
            books.put(LegRow, leg_key(identifier, index), leg)
        side = replace(
            row,
            by=central,
            origin=Origin.PARTY,
            counterparty=account,
            reference=reference_of_side(row, pair, account, partial(holder_of, books)),
            own_reference="",
            leg_count=len(legs),
            legs_there=len(legs),
            legs_digest=legs_digest([Leg(leg.giver, leg.taker, leg.asset, leg.amount) for leg in legs], terms),
            settlement=Settlement.PENDING,
            reason=IsoReason.PREA if affirmation.held else IsoReason.CYCL,
            rule="",
            participants=1,
            affirmed=1,
            holds=int(affirmation.held),
            cancels=0,
            pair=b"",
            links=b"",
            stated_digest=b"",
            added_charges=tuple(charge for owner, charge in charges if owner == account),
            due_kind=0,
        )
        side = with_participant(books, identifier, side, central, affirmed=True)
        side = with_due(books, identifier, side, DueKind.SETTLE, row.due_ms)
        put_instruction(books, identifier, side)
        own = [at for at, leg in enumerate(trade.legs) if not leg.is_charge and account in (leg.giver, leg.taker)]
        given = {at: number for number, at in enumerate(own) if legs[number].giver == account}
        pass_credit(books, trade.identifier, row, identifier, given)
        put_former_legs(books, identifier, _former_side(former, account, central))
        pass_consent(books, trade.identifier, row, account, identifier, account)
        sides[account] = PrincipalTrade(TradeId(identifier), side, legs)
    close(books, trade.identifier, row, Processing.CANCELLED, IsoReason.CANS, Situation.NOVATED)
    return sides
