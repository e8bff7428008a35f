"""The inputs and the result of explaining a movement, and the explanations that several features share.

Only the index explains movements (``market/history/causes.py``), after it has executed a block again. Nothing here is
state.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from functools import cache, lru_cache, partial
from typing import Any, Final, NamedTuple, Protocol

from p2pledger import core
from p2pledger.engine.ledger.books import Books, Row
from p2pledger.market.conditions.corporate_actions import ActionRow
from p2pledger.market.conditions.parties import side_of
from p2pledger.market.holdings.movement import Movement
from p2pledger.primitives.market.actions import ActionKind
from p2pledger.primitives.market.business_causes import BusinessCause
from p2pledger.primitives.names import AssetKind, asset_text
from p2pledger.primitives.responses.executions import ExecutionEntry
from p2pledger.primitives.text.dates import day_text

INCOME_CAUSES: Final[Mapping[ActionKind, BusinessCause]] = {
    ActionKind.INTEREST: BusinessCause.COUPON,
    ActionKind.DIVIDEND: BusinessCause.DIVIDEND,
    ActionKind.REDEMPTION: BusinessCause.REDEMPTION,
    ActionKind.AMORTISATION: BusinessCause.AMORTISATION,
    ActionKind.RIGHTS: BusinessCause.RIGHTS,
}


class Explanation(NamedTuple):
    """Why a movement happened, from the side of one of its accounts.

    ``subject`` identifies the instruction, contract or other record behind it. ``counterparty`` is None where it is the
    movement's other account, and empty where there is none.
    """

    cause: BusinessCause
    own_reference: str = ""
    detail: str = ""
    subject: bytes = b""
    counterparty: bytes | None = None


class Leg(Protocol):
    @property
    def giver(self) -> bytes: ...

    @property
    def taker(self) -> bytes: ...

    @property
    def asset(self) -> bytes: ...


class Delivery(NamedTuple):
    """A leg without its amount."""

    giver: bytes
    taker: bytes
    asset: bytes


class Original(NamedTuple):
    """The instruction that another instruction has replaced.

    For each leg of the replacement, ``positions`` has the index of the original leg that it comes from.
    """

    identifier: bytes
    positions: Sequence[int]


LegCauses = tuple[BusinessCause, BusinessCause]
"""The cause of a leg for its deliverer, and for its receiver."""


class ExecutedBlock:
    """The states before and after a block, while its movements are explained in order.

    ``siblings``: the movements of the current transaction. ``notes``: the latest ``Note`` on each record so far.
    ``memo``: results that a feature wants to reuse within the block. ``own_reference`` returns the reference that users
    gave to a record of any feature, and ``original`` the instruction that any feature replaced by a given one.
    ``executions``: those of the block's trading orders.
    """

    def __init__(
        self,
        before: core.Version,
        after: core.Version,
        own_reference: Callable[[ExecutedBlock, bytes], str],
        original: Callable[[ExecutedBlock, bytes], Original | None],
        height: int,
        executions: Sequence[ExecutionEntry],
    ) -> None:
        self.height, self.executions = height, executions
        self.before, self.after = Books(before), Books(after)
        self.scan = after.scan
        self.siblings: Sequence[Movement] = ()
        self.notes: dict[bytes, Any] = {}
        self.memo: dict[Any, Any] = {}
        self.own_reference = partial(own_reference, self)
        self.original = partial(original, self)
        self.party = cache(partial(side_of, self.after))
        self.is_money = cache(partial(is_money, self.after))
        self.causes_of = cache(self._causes_of)

    def row[RowT: Row](self, kind: type[RowT], key: bytes) -> RowT | None:
        """Return a row after the block, or before it if the block deleted it."""
        return self.after.row(kind, key) or self.before.row(kind, key)

    def _causes_of(
        self, legs: tuple[Delivery, ...], venue: bytes = b"", charges: tuple[int, ...] | None = None
    ) -> dict[Delivery, LegCauses]:
        """Return the business causes of legs that settle together. ``venue``, if given, instructed them.

        ``charges`` are the numbers of the legs that are labelled so. If it is None, the fees are inferred.
        A charge with the accounts and the money of a price gets the price's causes.
        """
        party = self.party
        # A venue that trades for its own account pays or receives a price.
        prices = {(party(leg.taker), party(leg.giver)) for leg in legs if not self.is_money(leg.asset)}
        if (fees := charges) is None:
            inferred = fee_legs(party, self.is_money, venue, legs)
            fees = tuple([at for at in inferred if (party(legs[at].giver), party(legs[at].taker)) not in prices])
        dealt = [leg for at, leg in enumerate(legs) if at not in fees and party(leg.giver) != party(leg.taker)]
        money, securities = ([leg for leg in dealt if self.is_money(leg.asset) is kind] for kind in (True, False))
        payers, payees, sellers, buyers = (
            {party(leg[end]) for leg in kind} for kind in (money, securities) for end in (0, 1)
        )
        flows = {(party(leg.giver), party(leg.taker)): leg.asset for leg in dealt}
        causes: dict[Delivery, LegCauses] = {}
        for at, leg in enumerate(legs):
            deliverer, receiver, pays = party(leg.giver), party(leg.taker), self.is_money(leg.asset)
            if deliverer == receiver:
                causes[leg] = BusinessCause.INTERNAL_TRANSFER, BusinessCause.INTERNAL_TRANSFER
            elif at in fees:
                causes.setdefault(leg, (BusinessCause.FEE, BusinessCause.FEE))
            elif pays and (deliverer in buyers or receiver in sellers):
                causes[leg] = BusinessCause.TRADE_PURCHASE, BusinessCause.TRADE_SALE
            elif not pays and (receiver in payers or deliverer in payees):
                causes[leg] = BusinessCause.TRADE_SALE, BusinessCause.TRADE_PURCHASE
            elif flows.get((receiver, deliverer), leg.asset) != leg.asset:
                causes[leg] = BusinessCause.EXCHANGE, BusinessCause.EXCHANGE
            elif pays:
                causes[leg] = BusinessCause.CASH_TRANSFER, BusinessCause.CASH_TRANSFER
            else:
                causes[leg] = BusinessCause.FREE_DELIVERY, BusinessCause.FREE_RECEIPT
        return causes


def is_money(books: Books, asset: bytes) -> bool:
    row = books.asset(asset)
    return row is not None and row.kind is AssetKind.MONEY


def fee_legs(
    party: Callable[[bytes], bytes], is_cash: Callable[[bytes], bool], venue: bytes, legs: Sequence[Leg]
) -> Collection[int]:
    """Return the indexes of the legs that are fees.

    A fee is cash to or from the venue, or cash from a trading party to a party that delivers nothing.
    """
    deliverers = {party(leg.giver) for leg in legs}
    traders = {party(leg.giver) for leg in legs if party(leg.taker) in deliverers}
    return {
        at
        for at, leg in enumerate(legs)
        if is_cash(leg.asset)
        for deliverer, receiver in [(party(leg.giver), party(leg.taker))]
        if (venue and party(venue) in (deliverer, receiver)) or (deliverer in traders and receiver not in deliverers)
    }


def delivery_of(movement: Movement) -> Delivery:
    return Delivery(movement.source or b"", movement.target or b"", movement.asset)


def action_text(action: ActionRow | None) -> str:
    """Describe a corporate action, such as ``coupon of CND100000017@CSDC, record date 2026-03-02``."""
    if action is None:
        return ""
    return _action_text(action.terms.kind, action.terms.asset, action.terms.record_day)


@lru_cache(maxsize=64)  # Each payment to a holder asks for it twice.
def _action_text(kind: ActionKind, asset: bytes, record_day: int) -> str:
    return f"{INCOME_CAUSES.get(kind, kind.name.lower())} of {asset_text(asset)}, record date {day_text(record_day)}"
