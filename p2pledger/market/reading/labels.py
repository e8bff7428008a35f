"""Names accounts and assets for one reader. Tasks, commands, approvals, statements and pages all use these names.

    a party's own account                         Alder
    the same, if its name has a slash             "Nord A/S"
    a sub-account, if the reader may look through Alder/Carla
    another account, if it may know the owner     Alder 9ef531aa07c2d4b1
    the account of the network's application      the application
    any other account                             9ef531aa07c2d4b1
    a security                                    Bond 2032 (DE0001102580@CSD)
    money                                         EUR@CSD

A label depends on its reader. Text that a gateway may pass on to another firm must not contain one.
"""

from __future__ import annotations

from functools import cached_property
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import Asset, Register
from p2pledger.market.conditions.parties import (
    SubAccount,
    customer_of,
    holder_of,
    party_named,
    party_of,
    sub_accounts_of,
)
from p2pledger.market.reading.readers import OutdatedRights, Reader
from p2pledger.primitives.market.applications import APPLICATION_ACCOUNT
from p2pledger.primitives.names import AssetKind, asset_text
from p2pledger.primitives.notation.quoting import party_label
from p2pledger.primitives.responses.labels import security_label

_DIGITS: Final = 16


class Labeller:
    """The labels of one state. ``known`` is that state without the owners that the reader may not know."""

    def __init__(self, books: Books, known: Books, scope: Reader) -> None:
        self._books, self._known, self._scope = books, known, scope

    def asset(self, asset: bytes) -> str:
        row = self._books.asset(asset)
        return asset_text(asset) if row is None or row.kind is AssetKind.MONEY else security_label(asset, row.name)

    def account(self, account: bytes) -> str:
        """Return an account's label; empty if the reader may know nothing but its identifier."""
        if account == APPLICATION_ACCOUNT:
            return "the application"
        if label := self.sub_account(account):
            return label
        if (party := party_of(self._known, account)) is None:
            return ""
        return self._party(party) if party == account else f"{self._party(party)} {account.hex()[:_DIGITS]}"

    def sub_account(self, account: bytes) -> str:
        """Return ``BROKER/CUSTOMER``; empty unless this is a sub-account whose customer the reader may know."""
        books = self._books
        if (customer := customer_of(books, account)) is None or not self._knows_customer(account):
            return ""
        broker, row = holder_of(books, account), books.row(SubAccount, SubAccount.key(account))
        label = f"{self._party(broker)}/{self._party(customer)}"
        if row is not None and row.omnibus != broker:  # The bare name means the one in the broker's own account.
            if any(each != account and holder_of(books, each) == broker for each in sub_accounts_of(books, customer)):
                return f"{label} {account.hex()[:_DIGITS]}"
        return label

    def _party(self, party: bytes) -> str:
        return "" if (row := party_named(self._books, party)) is None else party_label(row.name)

    def _knows_customer(self, account: bytes) -> bool:
        try:
            held = (asset for asset in self._kept_assets if self._books.holding(asset, account).total)
            return self._scope.looks_through(account) or self._scope.looks_through(account, next(held, None))
        except OutdatedRights:  # A name is not worth refusing the whole response.
            return False

    @cached_property
    def _kept_assets(self) -> list[bytes]:
        """The assets in the reader's own registers. A depository knows the customers that hold them."""
        codes = {code for code, row in self._books.rows(Register) if self._scope.signs_for(row.depository)}
        return [asset for asset, _ in self._books.rows(Asset) if asset[12:] in codes] if codes else []
