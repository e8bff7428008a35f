"""The deals in a draft, with their terms in a form that is the same whichever firm wrote them."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.parties import holder_of
from p2pledger.market.contracts.terms import Terms
from p2pledger.market.features.settlement.legs.former_legs import agreed_legs
from p2pledger.market.features.settlement.rows import InstructionRow, LegRow, legs_of
from p2pledger.market.features.settlement.search.terms import Statement
from p2pledger.market.features.settlement.trade.trade_keys import find_listing, key_of
from p2pledger.market.reading.days import find_calendar
from p2pledger.primitives.codec import U64_MAX, Value
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import PeerFault
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.bookings import booking_digest, trade_terms
from p2pledger.primitives.market.contracts import AgreeContract
from p2pledger.primitives.market.instructions import MAX_CORRECTED_LEGS, Affirm, Instruct, Leg, Origin, Settle
from p2pledger.primitives.market.repeats import SECOND_ROLES, VIEWPOINT_TERMS
from p2pledger.primitives.market.repos import OpenRepo
from p2pledger.primitives.names import AssetKind
from p2pledger.primitives.schema.schemas import Operation
from p2pledger.primitives.text.dates import DAY_MS

KEPT_MS: Final = 45 * DAY_MS
"""How long a booking outlasts its entry and its open trade. A trade can be entered up to 20 business days late."""
_MAX_CALENDARS: Final = 64


@dataclass(frozen=True, slots=True)
class Deal:
    """A trade, repo or contract between two firms, in the form in which two bookings are compared.

    Two deals are equal if ``terms``, ``cash`` and ``start_day`` agree. The digest ``terms`` omits the other two,
    because they need not be identical: a trade's cash may differ by the market's ``tolerance``. A repo may give 0 for
    its cash or its start, which means the value at its execution.

    ``trade`` and its ``statement`` have only the legs between the two firms, and name firms instead of accounts.
    ``market_calendar`` is the calendar that a side of this trade has by default.
    """

    id: bytes
    firms: tuple[bytes, bytes]
    terms: bytes
    cash: int = 0
    start_day: int = 0
    trade: Instruct | None = None
    statement: Statement | None = None
    market_calendar: str = ""
    tolerance: int = 0

    @property
    def subject(self) -> bytes:
        """The digest by which similar deals are found.

        For a trade it covers the firms, securities, direction and trade date. For a repo or contract it is ``terms``.
        """
        return subject_of(self.statement) if self.statement else self.terms

    @property
    def cash_ranges(self) -> list[range]:
        """The cash amounts that count as equal."""
        if self.trade:
            return [range(max(0, self.cash - self.tolerance), self.cash + self.tolerance + 1)]
        return [range(1), range(self.cash, self.cash + 1)] if self.cash else [range(U64_MAX + 1)]

    def other_firm(self, firm: bytes) -> bytes | None:
        """Return a firm's counterparty; None unless the firm is exactly one of the two."""
        others = [each for each in self.firms if each != firm]
        return others[0] if len(others) == 1 else None


def subject_of(statement: Statement) -> bytes:
    return booking_digest(statement.trade_day, statement.securities if statement.quantities else statement.cash)


def deals_in(books: Books, operations: Sequence[Operation], rules_version: int) -> Iterator[Deal]:
    """Yield the repos, contracts and trades for both sides that a draft's operations enter.

    A trade counts only if the draft affirms it and leaves it to settle later. One that the draft itself settles, such
    as a reversal, is not a deal.
    """
    agreed = {each.instruction for each in operations if isinstance(each, Affirm)}
    agreed -= {each.instruction for each in operations if isinstance(each, Settle)}
    for each in operations:
        if isinstance(each, OpenRepo):
            yield _repo_deal(books, each)
        elif isinstance(each, AgreeContract):
            if deal := _contract_deal(books, each, rules_version):
                yield deal
        elif isinstance(each, Instruct) and each.id in agreed and _is_for_both_sides(each):
            yield _trade_deal(books, each)


def first_legs(books: Books, identifier: bytes, row: InstructionRow) -> Sequence[LegRow]:
    """Return an instruction's legs as they were agreed.

    A partial settlement reduces the legs, and only a trade key keeps the original ones. Without a key, the result is
    then the remainder.
    """
    return kept_legs(books, identifier, row) or agreed_legs(books, identifier, row) or legs_of(books, identifier)


def kept_legs(books: Books, identifier: bytes, row: InstructionRow) -> Sequence[LegRow]:
    """Return the agreed legs that are stored with a trade's key; none if they have not changed, or it has no key."""
    key = key_of(books, identifier, row)
    listing = find_listing(books, key, identifier) if key else None
    return listing[1].legs if listing else ()


def _is_for_both_sides(trade: Instruct) -> bool:
    is_bilateral = trade.origin is Origin.PARTY and bool(trade.counterparty)
    return is_bilateral and not trade.own_reference and len(trade.legs) == trade.leg_count <= MAX_CORRECTED_LEGS


def _trade_deal(books: Books, trade: Instruct) -> Deal:
    firms = holder_of(books, trade.by), holder_of(books, trade.counterparty)
    by_firm = (Leg(holder_of(books, x.giver), holder_of(books, x.taker), x.asset, x.amount) for x in trade.legs)
    legs = tuple(leg for leg in by_firm if {leg.giver, leg.taker} == set(firms))
    kinds = [(leg, asset.kind) for leg in legs if (asset := books.asset(leg.asset))]
    moneys = {leg.asset for leg, kind in kinds if kind is AssetKind.MONEY}
    terms = trade_terms(trade.trade_day, trade.settle_day, legs, moneys)
    statement = Statement.of(
        by=firms[0],
        counterparty=firms[1],
        reference="",
        trade_day=trade.trade_day,
        settle_day=trade.settle_day,
        calendar=trade.calendar,
        tolerance=0,
        legs=kinds,
    )
    default = find_calendar(books, legs[0].asset[12:] if legs else b"", _MAX_CALENDARS)
    tolerance = next((each.amount for each in default.cash_tolerances if {each.asset} == moneys), 0)
    return Deal(
        trade.id, firms, terms.digest, terms.cash, 0, replace(trade, legs=legs), statement, default.name, tolerance
    )


def _repo_deal(books: Books, repo: OpenRepo) -> Deal:
    seller, buyer = holder_of(books, repo.seller), holder_of(books, repo.buyer)
    common = replace(repo, seller=seller, buyer=buyer, salt=bytes(16), cash=0, start_day=0, largest_piece=0)
    return Deal(repo.id, (seller, buyer), booking_digest(*common.values()), repo.cash, repo.start_day)


def _contract_deal(books: Books, contract: AgreeContract, rules_version: int) -> Deal | None:
    try:
        terms = Terms.decode(contract.terms, rules_version)
    except PeerFault:  # The draft can never be executed.
        return None
    first, second = holder_of(books, contract.by), holder_of(books, contract.other)
    if terms.contractRole in SECOND_ROLES:
        first, second = second, first
    return Deal(contract.id, (first, second), booking_digest(contract.code, first, second, _common_terms(terms)))


def _common_terms(terms: Terms) -> Value:
    common = tuple(
        each for each in terms.written if each[0] not in (*VIEWPOINT_TERMS, "contractID", "contractStructure")
    )
    parts = sorted(terms.contractStructure, key=lambda part: part.role)
    return common, tuple((part.role, _common_terms(part.terms) if part.terms else part.code) for part in parts)
