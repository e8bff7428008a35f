"""Encumbrancers: whatever can hold units of an account back, and what an order of authority does to it.

A controller, an instruction, an offer, an escrow, a payment, a corporate action, a contract: each keeps units in a
bucket, under a reference. The table below says of each what it is called, and how it meets an order that takes such
units. Whatever else comes to encumber units gets a line here, and nothing that reads or takes them has to be told.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Final, Protocol

from p2pledger.ledger.books import Books
from p2pledger.ledger.market.conditions.corporate_actions import ActionRow
from p2pledger.ledger.market.conditions.markets import market_key_of
from p2pledger.ledger.market.features.contracts.execution import ContractRow
from p2pledger.ledger.market.features.escrow.rules import pass_on
from p2pledger.ledger.market.features.offers.rules import withdraw_for_order
from p2pledger.ledger.market.features.payments.rules import cancel_for_order
from p2pledger.ledger.market.features.repo.rows import AgreementRow, RepoRow
from p2pledger.ledger.market.features.settlement.credit.commitments import Position, end_for_order
from p2pledger.ledger.market.features.settlement.rows import takers_of
from p2pledger.ledger.market.holdings.buckets import Spot
from p2pledger.ledger.rule import BlockContext
from p2pledger.ledger.tables import Table
from p2pledger.primitives.market.buckets import Bucket

__all__ = ["ENCUMBRANCERS", "Encumbrancer", "encumbrancer_of"]


class Withdraw(Protocol):
    """Ends an encumbrance, after which all of its units are free; for an order that takes some of them."""

    def __call__(self, books: Books, place: BlockContext, reference: bytes, /) -> None: ...


class PassTitle(Protocol):
    """Writes that an amount of the units is the target's. Whoever calls moves them."""

    def __call__(self, books: Books, reference: bytes, source: bytes, target: bytes, amount: int, /) -> None: ...


@dataclass(frozen=True, slots=True)
class Encumbrancer:
    """One kind of object that encumbers units.

    ``name``        what it is called, for people
    ``table``       where it has a row, under the reference under which its units lie
    ``withdraw``    how it gives way to an order; None where it is somebody's right, which the order respects
    ``pass_title``  what it writes when units that it keeps become another's; None where it does not say whose they are
    ``takers``      the accounts to which it brings something in exchange; None where it brings nothing
    ``key``         that of its row, where it is not the reference itself
    """

    name: str
    bucket: Bucket
    table: Table
    withdraw: Withdraw | None = None
    pass_title: PassTitle | None = None
    takers: Callable[[Books, bytes], Iterable[bytes]] | None = None
    key: Callable[[bytes], bytes] = bytes


ENCUMBRANCERS: Final[tuple[Encumbrancer, ...]] = (
    Encumbrancer("controller", Bucket.LOCKED, Table.ACCOUNTS),
    Encumbrancer("instruction", Bucket.SETTLING, Table.INSTRUCTIONS, takers=takers_of),
    Encumbrancer("offer", Bucket.ESCROWED, Table.OFFERS, withdraw=withdraw_for_order),
    Encumbrancer("escrow", Bucket.ESCROWED, Table.ESCROWS, pass_title=pass_on),
    Encumbrancer("payment", Bucket.PENDING, Table.PAYMENTS, withdraw=cancel_for_order),
    Encumbrancer("cycle", Bucket.PAID_IN, Table.NETTING, key=market_key_of),
    Encumbrancer("market", Bucket.PLEDGED, Table.NETTING, key=market_key_of),
    Encumbrancer("corporate action", Bucket.PAID_IN, Table.CORPORATE_ACTIONS, key=ActionRow.key),
    Encumbrancer("contract", Bucket.PLEDGED, Table.CONTRACTS, key=ContractRow.key),
    Encumbrancer("repo", Bucket.PLEDGED, Table.REPOS, key=RepoRow.key),
    Encumbrancer("repo margin", Bucket.PLEDGED, Table.REPOS, key=AgreementRow.key),
    Encumbrancer("venue", Bucket.COMMITTED, Table.CREDIT, withdraw=end_for_order, key=Position.key),
)
"""All that encumber units. Several may share a bucket."""


def encumbrancer_of(books: Books, spot: Spot) -> Encumbrancer | None:
    """What keeps the units of a spot; None of free ones.

    There is one answer: a reference is a hash over the operation that made the object, so it stands in one table only.
    """
    for each in ENCUMBRANCERS:
        if each.bucket is spot.bucket and books.read(each.table, each.key(spot.reference)) is not None:
            return each
    return None
