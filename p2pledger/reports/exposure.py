"""What parties owe each other, asset by asset. The ledger has no market prices, so nothing is valued."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator
from dataclasses import dataclass
from decimal import Decimal
from functools import cache, partial
from typing import Final

from p2pledger.contracts.decimals import ONE
from p2pledger.contracts.running import State
from p2pledger.ledger.market.conditions.markets import MarketRow
from p2pledger.ledger.market.features.contracts.execution import ContractRow, pledges_of
from p2pledger.ledger.market.features.contracts.terms import running
from p2pledger.ledger.market.features.netting.cycles import Entry, cycle_id
from p2pledger.ledger.market.features.payments.rules import Payment, PaymentStatus
from p2pledger.ledger.market.features.repo import cover
from p2pledger.ledger.market.features.repo.rows import AgreementRow, DebtRow, repos_under
from p2pledger.ledger.market.features.settlement.rows import InstructionRow, Matched, legs_of
from p2pledger.ledger.market.features.settlement.views import concerns
from p2pledger.ledger.market.reading.access import Reading
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.market.netting import NettingMode
from p2pledger.primitives.names import asset_id
from p2pledger.reports.names import amount_of, party_text

__all__ = ["Exposure", "exposures"]

_LOANS: Final = frozenset({"PAM", "LAM", "NAM", "ANN", "LAX", "CLM", "UMP"})
"""Contracts whose notional is lent. That of a swap or an option is not owed."""
_DEBTS: Final = ("trades", "payments", "loans", "overdue")
_Claim = tuple[bytes, bytes, bytes, str, int]
"""Creditor, debtor, asset, column, smallest units."""


@dataclass(frozen=True, slots=True)
class Exposure:
    """What a creditor is owed by a debtor in one asset.

    ``gross`` is the sum of matched unsettled ``trades``, waiting ``payments``, the principal of ``loans`` and
    repos, and ``overdue`` payments. ``net`` takes off what is owed the other way. ``secured`` is what the debtor has
    reserved or pledged for the creditor in this asset.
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


def exposures(read: Reading, *, party: bytes = b"", asset: bytes = b"") -> tuple[Exposure, ...]:
    """By asset, the greatest first. ``party``: on either side. ``asset``: 16 bytes, or the 12 of an ISIN."""
    named = cache(partial(party_text, read.books))
    sums: defaultdict[tuple[str, str, bytes], Counter[str]] = defaultdict(Counter)
    for source in (_of_instructions, _of_cycles, _of_payments, _of_repos, _of_contracts):
        for creditor, debtor, owed, column, units in source(read):
            pair = named(creditor), named(debtor)
            if units and pair[0] != pair[1] and owed.startswith(asset) and (not party or named(party) in pair):
                sums[*pair, owed][column] += units
    gross = {place: sum(columns[name] for name in _DEBTS) for place, columns in sums.items()}
    lines = []
    for place, columns in sums.items():
        one, other, owed = place
        net = gross[place] - gross.get((other, one, owed), 0)
        numbers = *(columns[name] for name in _DEBTS), gross[place], net, columns["secured"]
        lines.append(Exposure(*place, *(amount_of(number, read.decimals(owed)) for number in numbers)))
    return tuple(sorted(lines, key=lambda line: (line.asset, -line.gross, line.creditor, line.debtor)))


def _of_instructions(read: Reading) -> Iterator[_Claim]:
    for key, row in read.books.rows(InstructionRow):
        if row.is_open and row.is_principal and row.matched is Matched.MATCHED and concerns(read, key, row):
            for leg in legs_of(read.books, key):
                for column in ("trades", "secured") if row.is_locked else ("trades",):
                    yield leg.taker, leg.giver, leg.asset, column, leg.amount


def _of_cycles(read: Reading) -> Iterator[_Claim]:
    """Where cash alone is netted, a trade counts as settled while its payment waits for the cycle to close."""
    for _, market in read.books.rows(MarketRow, MarketRow.prefix()):
        if market.mode is NettingMode.CASH:
            for _, entry in read.books.rows(Entry, Entry.prefix(cycle_id(market, market.cycle))):
                for leg in entry.legs:
                    if read.scope.may_read_any((leg.giver, leg.taker), leg.asset):
                        yield leg.taker, leg.giver, leg.asset, "trades", leg.amount


def _of_payments(read: Reading) -> Iterator[_Claim]:
    for _, row in read.books.rows(Payment):
        if row.status is PaymentStatus.WAITING and read.scope.may_read_any((row.payer, row.payee), row.source_asset):
            for column in ("payments", "secured"):
                yield row.payee, row.payer, row.source_asset, column, row.amount


def _of_repos(read: Reading) -> Iterator[_Claim]:
    books = read.books
    for _, agreement in books.rows(AgreementRow, AgreementRow.prefix()):
        terms = agreement.terms
        if not read.scope.may_read_any((terms.by, terms.other)):
            continue
        repos = [repo for repo in repos_under(books, terms.id) if repo.is_running]
        for repo in repos:
            yield repo.buyer, repo.seller, repo.money, "loans", repo.cash
            if repo.passes_title:
                yield repo.seller, repo.buyer, repo.asset, "loans", repo.units
        for pledge in cover.pledges_of(books, terms, repos):
            creditor = terms.other if pledge.account == terms.by else terms.by
            yield creditor, pledge.account, pledge.asset, "secured", pledge.units
    for _, debt in books.rows(DebtRow, DebtRow.prefix()):
        if read.scope.may_read_any((debt.payer, debt.payee)):
            yield debt.payee, debt.payer, debt.money, "overdue" if debt.delay.why else "payments", debt.amount


def _of_contracts(read: Reading) -> Iterator[_Claim]:
    for key, row in read.books.rows(ContractRow, ContractRow.prefix()):
        if row.ended_ms or not read.scope.may_read_any((row.terms.by, row.terms.other)):
            continue
        for owed in row.owed:
            yield row.other(owed.payer), owed.payer, owed.asset, "overdue", owed.amount
        for account, asset, amount in pledges_of(read.books, key[1:33]):
            yield row.other(account), account, asset, "secured", amount
        state = State.decode(row.state)
        try:
            contract = running(read.books, row.terms, row.exercised, state.time)
        except InvalidInput:
            continue  # The ledger dissolves it at its next event.
        if contract.terms.contractType in _LOANS and state.notional:
            lender = row.terms.by if contract.sign * state.notional > 0 else row.terms.other
            currency = contract.terms.currency
            # A currency of account that is no asset of the ledger has no register, and counts in whole units.
            asset = asset_id(currency) if "@" in currency else currency.encode()[:12].ljust(12, b"\0")
            yield lender, row.other(lender), asset, "loans", abs(state.notional) * 10 ** read.decimals(asset) // ONE
