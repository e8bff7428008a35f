"""The view that describes the records to which operations refer, so that a signer reads terms, not identifiers."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, Final

from p2pledger.market.conditions.corporate_actions import ActionRow
from p2pledger.market.features.corporate_actions import reorganisation_views
from p2pledger.market.features.corporate_actions.reorganisation_rows import Reorganisation
from p2pledger.market.features.offerings.invitations import offering_text
from p2pledger.market.features.offers.rules import OfferRow
from p2pledger.market.features.orders.reports import order_text
from p2pledger.market.overview.identifiers import KINDS, line_of
from p2pledger.market.reading.access import Reading
from p2pledger.market.reading.terms import units_text
from p2pledger.primitives.codec import Fields
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.responses.signing import MAX_RECORDS, RecordSummaries, RecordSummary
from p2pledger.primitives.schema.fields import Reference
from p2pledger.primitives.schema.schemas import ListOf
from p2pledger.primitives.text.dates import day_text
from p2pledger.primitives.text.prices import price_text

RECORDS: Final = ListOf("records", Reference("record"), 1, MAX_RECORDS)


def record_summaries(read: Reading, fields: Fields) -> RecordSummaries:
    """The main terms of votes, offerings, corporate actions and other records, in words."""
    lines = (RecordSummary(each, _summary(read, each)) for each in RECORDS.read(fields))
    return RecordSummaries(tuple(line for line in lines if line.summary))


def _summary(read: Reading, identifier: bytes) -> str:
    for name, describe in _DESCRIPTIONS.items():
        kind = KINDS[name]
        row = read.books.row(kind.row, kind.row.key(identifier) if kind.prefix else identifier)
        if row is not None and line_of(read, name, identifier, row, identifier.hex()):
            return describe(read, row)
    return ""


def _action_text(read: Reading, row: ActionRow) -> str:
    terms = row.terms
    if changing := read.books.row(Reorganisation, Reorganisation.key(terms.id)):
        kind = reorganisation_views.kind_of(changing.terms).replace("_", " ")
        return f"{kind} of {read.labels.asset(terms.asset)}: {reorganisation_views.terms_text(read, changing.terms)}"
    return f"{terms.kind.name.lower()} of {read.labels.asset(terms.asset)}, payable on {day_text(terms.payment_day)}"


def _delivery_text(read: Reading, amount: int, asset: bytes, deliverer: bytes, receiver: bytes) -> str:
    return f"{units_text(read, amount, asset)} from {read.called(deliverer)} to {read.called(receiver)}"


def _priced_text(read: Reading, quantity: int, security: bytes, price: int, money: bytes) -> str:
    return units_text(read, quantity, security) + (f" at {price_text(price)} {asset_text(money)}" if price else "")


def _offer_text(read: Reading, row: OfferRow) -> str:
    return (
        f"lots of {units_text(read, row.gives_amount, row.gives)} for {units_text(read, row.takes_amount, row.takes)}"
    )


_DESCRIPTIONS: Final[Mapping[str, Callable[[Reading, Any], str]]] = {
    "vote": lambda read, row: f'"{row.terms.question}", called by {read.called(row.terms.by)}',
    "offering": lambda read, row: offering_text(read, row.terms),
    "action": _action_text,
    "order": order_text,
    "sale": lambda read, row: _priced_text(read, row.quantity, row.asset, row.price, row.money),
    "posting": lambda read, row: (
        f"{row.side.name.lower()} {_priced_text(read, row.quantity, row.security, row.price, row.money)}"
    ),
    "offer": _offer_text,
    "repo": lambda read, row: (
        f"{_delivery_text(read, row.units, row.asset, row.seller, row.buyer)} "
        f"for {units_text(read, row.cash, row.money)}"
    ),
    "contract": lambda read, row: (
        f"{row.decoded_terms().contractID} of {read.called(row.terms.by)} and {read.called(row.terms.other)}"
    ),
    "escrow": lambda read, row: _delivery_text(read, row.amount, row.asset, row.account, row.beneficiary),
    "payment": lambda read, row: _delivery_text(read, row.amount, row.source_asset, row.payer, row.payee),
    "obligation": lambda read, row: _delivery_text(read, row.amount, row.asset, row.debtor, row.creditor),
}
"""By kind of record. Instructions and drafts have views whose terms the client checks against the signed hash."""
