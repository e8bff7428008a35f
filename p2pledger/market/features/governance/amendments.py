"""The present terms of the records that governance changes amend."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.amendments import TermsReader, if_present
from p2pledger.market.conditions.cross_ledger import LedgerLink, LinkStatus
from p2pledger.market.conditions.permissions import Permission, permission_key
from p2pledger.market.features.governance.rows import voting_rule
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.market.changes import Change, LinkLedger, SeatValidator, SetPermission, SetVotingRule
from p2pledger.primitives.schema.amendments import Inactive


def permission_terms(books: Books, name: str) -> Sequence[object]:
    return if_present(books.row(Permission, permission_key(name)))


def _seat_terms(books: Books, name: str) -> Sequence[object]:
    return [seat for seat in books.validators_in_force(U64_MAX).members if seat.name == name][:1]


def _link_terms(books: Books, ledger: bytes) -> Sequence[object]:
    if (row := books.row(LedgerLink, LedgerLink.key(ledger))) is None:
        return ()
    limits = row.trust_period_ms // 1_000, row.max_open, row.max_per_party, row.caps
    terms = LinkLedger(row.name, ledger, row.epoch_blocks, (), 0, *limits, row.restarts)
    return (terms if row.status is LinkStatus.OPEN else Inactive(terms, int(row.status)),)


CHANGE_TERMS: Final[Mapping[type[Change], TermsReader]] = {
    SeatValidator: _seat_terms,
    SetPermission: permission_terms,
    SetVotingRule: lambda books, question: (voting_rule(books, question),),
    LinkLedger: _link_terms,
}
