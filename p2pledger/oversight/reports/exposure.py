"""The debts between parties, by asset. ``valued_exposure.py`` values and groups them."""

from __future__ import annotations

from collections import defaultdict
from copy import copy
from dataclasses import dataclass
from decimal import Decimal
from functools import cache
from itertools import batched
from operator import itemgetter
from typing import Final

from p2pledger.engine.ledger.tables import Asset
from p2pledger.market.catalogue import FEATURES
from p2pledger.market.conditions.parties import accounts_of, holder_of, sub_accounts_in, sub_accounts_of
from p2pledger.market.feature import NotApplicable
from p2pledger.market.reading.access import Reading
from p2pledger.oversight.reports.names import fetch_names, party_text
from p2pledger.primitives.names import AssetKind
from p2pledger.primitives.text.amounts import amount_of

_COLUMNS: Final = dict.fromkeys(("trades", "payments", "loans", "overdue", "secured", "conditional"), 0)
_DEBTS: Final = itemgetter("trades", "payments", "loans", "overdue")
_NAMED_AT_ONCE: Final = 65_536
"""Accounts are scattered, so in a large market each bulk read of names touches most pages of their tables."""


@dataclass(frozen=True, slots=True)
class Exposure:
    """A debtor's debts to a creditor in one asset.

    ``gross`` is the sum of matched unsettled ``trades``, queued ``payments``, the principal of ``loans`` and repos, and
    ``overdue`` payments and penalties. ``net`` deducts the opposite debts. ``secured`` is the debtor's reservations and
    pledges for the creditor in this asset. ``conditional`` is set aside for the creditor, but not owed yet.
    """

    creditor: str
    debtor: str
    asset: bytes
    trades: Decimal
    payments: Decimal
    loans: Decimal
    overdue: Decimal
    gross: Decimal
    net: Decimal
    secured: Decimal
    conditional: Decimal = Decimal(0)


def exposures(read: Reading, *, party: bytes = b"", asset: bytes = b"") -> tuple[Exposure, ...]:
    """Return the exposures between parties, sorted by asset and then largest first.

    ``party`` keeps those with this party on either side. ``asset`` is an asset's 16 bytes, or the 12 of an ISIN.
    A sub-account counts for its broker, except in its customer's own report, if the reader may look through it.
    """
    at_brokers: set[bytes] = set()
    read = copy(read)
    kinds = {key: row.kind for key, row in read.books.rows(Asset, asset)} if asset else {}
    if AssetKind.MONEY not in kinds.values():
        read.securities = frozenset(kinds)
    if party:
        holder = holder_of(read.known, party)
        at_brokers.update(filter(read.scope.looks_through, sub_accounts_of(read.books, holder)))
        own = {holder, *accounts_of(read.known, holder)}
        # A customer knows whose its sub-account is, even if it may not know the omnibus account.
        of_customers = (
            each
            for omnibus in {holder, *accounts_of(read.books, holder)}
            for _, each in sub_accounts_in(read.books, omnibus)
            if omnibus in own or holder_of(read.known, each) == holder
        )
        read.subjects = frozenset((*own, *at_brokers, *of_customers))

    @cache
    def named(account: bytes) -> str:
        return party_text(read.known, party if account in at_brokers else account)

    sums: defaultdict[tuple[str, str, bytes], dict[str, int]] = defaultdict(_COLUMNS.copy)
    receivables = (
        each
        for feature in FEATURES
        for each in (() if isinstance(feature.exposure, NotApplicable) else feature.exposure(read))
        if each.amount and each.asset.startswith(asset)
    )
    seen = set[bytes]()
    for page in batched(receivables, _NAMED_AT_ONCE, strict=False):
        new = {account for each in page for account in (each.creditor, each.debtor)} - seen
        fetch_names(read, new)
        seen |= new
        for each in page:
            pair = each.creditor_name or named(each.creditor), named(each.debtor)
            if pair[0] != pair[1] and (not party or named(party) in pair):
                sums[*pair, each.asset][each.column] += each.amount
    gross = {place: sum(_DEBTS(columns)) for place, columns in sums.items()}
    lines, to_amount = [], cache(amount_of)  # Most numbers are 0, or repeat.
    for place in sorted(sums, key=lambda place: (place[2], -gross[place], place)):
        one, other, owed = place
        columns, decimals = sums[place], read.decimals(owed)
        net = gross[place] - gross.get((other, one, owed), 0)
        numbers = *_DEBTS(columns), gross[place], net, columns["secured"], columns["conditional"]
        lines.append(Exposure(*place, *[to_amount(number, decimals) for number in numbers]))
    return tuple(lines)
