"""Sorts a trade's legs from the point of view of one firm: its deliveries, its price and its counterparty."""

from __future__ import annotations

from collections.abc import Sequence

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import NOBODY
from p2pledger.market.conditions.parties import holder_of
from p2pledger.market.features.settlement.legs.charges import charges_of, principal_legs
from p2pledger.market.features.settlement.legs.inferred_labels import infer_labels
from p2pledger.market.features.settlement.rows import InstructionRow, LegRow, accounts_in, has_defined_price
from p2pledger.market.reading.causes import is_money


def labelled_legs(books: Books, row: InstructionRow, legs: Sequence[LegRow]) -> list[LegRow]:
    """Return an instruction's legs with their labels. A trade from before rules version 9 has none stored."""
    if charges_of(legs) or has_defined_price(books, row):
        return list(legs)
    return infer_labels(books, legs, row.place_of_trade)


def price_legs(books: Books, legs: Sequence[LegRow], account: bytes = NOBODY) -> list[LegRow]:
    """Return the payments that make up the price of labelled legs, for a trader's account or else for the buyer."""
    return [legs[at] for at in Trader(books, legs, account, None).price(legs)]


class Trader:
    """One firm in a trade. In a trade between two accounts of one firm, it is one of these accounts.

    ``account`` is the account in which it trades. A firm that does not trade, such as a venue that takes a fee, keeps
    the account that was asked for, and sees the trade as its buyer does.
    """

    def __init__(self, books: Books, legs: Sequence[LegRow], account: bytes, side: InstructionRow | None) -> None:
        self._books, self._firm = books, holder_of(books, account)
        traded = self._traded(legs)
        ends = list(dict.fromkeys(accounts_in(traded)))
        own = [each for each in ends if holder_of(books, each) == self._firm]
        wanted = [account, side.by, *(each for each in own if each != side.counterparty)] if side else [account]
        self.account = next((each for each in (*wanted, *own) if each in own), account)
        self._other_accounts = set(own) - {self.account} if own == ends else set()
        own_legs = [leg for leg in traded if self.is_in(leg)]
        self.delivers = bool(own_legs) and self.owns(own_legs[0].giver)
        self.opposites = [each for each in accounts_in(own_legs) if not self.owns(each)]
        """The accounts at the other end of its deliveries."""

    def owns(self, account: bytes) -> bool:
        return holder_of(self._books, account) == self._firm and account not in self._other_accounts

    def is_in(self, leg: LegRow) -> bool:
        return self.owns(leg.giver) or self.owns(leg.taker)

    def account_in(self, legs: Sequence[LegRow]) -> bytes:
        """Return the account that has the firm's place in a piece. An allocation may give it to another party."""
        if not self.opposites:
            return self.account
        traded = self._traded(legs)
        leg = next(filter(self.is_in, traded), traded[0])
        return leg.giver if self.delivers else leg.taker

    def deliveries(self, legs: Sequence[LegRow]) -> list[int]:
        """Return the numbers of the security legs that the firm delivers or receives; all of them if it has none."""
        securities = [at for at, leg in enumerate(legs) if not is_money(self._books, leg.asset)]
        return [at for at in securities if self.is_in(legs[at])] or securities

    def price(self, legs: Sequence[LegRow]) -> list[int]:
        """Return the numbers of the legs that pay for the firm's deliveries.

        Of the money that an agent passes on, the seller sees what the agent pays, and the buyer what it receives.
        Among more than two traders, each firm sees its own payments.
        """
        books, traded = self._books, self._traded(legs)
        payments = {at: leg for at, leg in enumerate(legs) if not leg.is_charge and is_money(books, leg.asset)}
        traders = {holder_of(books, each) for each in accounts_in(traded)}
        if len(traders) > 2 and any(map(self.is_in, traded)):
            return [at for at, leg in payments.items() if self.is_in(leg)]
        paying = {(leg.giver, leg.asset) for leg in payments.values()}
        paid = {(leg.taker, leg.asset) for leg in payments.values()}
        agents = {(account, money) for account, money in paying & paid if holder_of(books, account) not in traders}
        return [at for at, x in payments.items() if (x.taker if self.delivers else x.giver, x.asset) not in agents]

    def _traded(self, legs: Sequence[LegRow]) -> list[LegRow]:
        """Return the security legs, or the principal legs of an instruction that moves only money."""
        return [leg for leg in legs if not is_money(self._books, leg.asset)] or principal_legs(legs)
