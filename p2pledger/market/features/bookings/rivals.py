"""Warns a firm that a deal may be in its books already. Similar terms never decide what settles.

A deal's *rival* is an unpaired booking or a waiting side of the firm, with the same counterparty, security, direction
and trade date.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import islice
from typing import Final

from p2pledger.market.features.bookings.deals import Deal, deals_in, subject_of
from p2pledger.market.features.bookings.rules import (
    MAX_COMPARED,
    UnpairedBooking,
    is_in_force,
    require_new,
    subject_prefix,
)
from p2pledger.market.features.contracts.indexes import OPEN_CONTRACTS
from p2pledger.market.features.contracts.rows import ContractRow
from p2pledger.market.features.repo.rows import RepoRow, repos_under
from p2pledger.market.features.settlement.rows import InstructionRow, require_instruction
from p2pledger.market.features.settlement.search.match_index import waiting_between
from p2pledger.market.features.settlement.search.terms import Statement
from p2pledger.market.reading.access import Reading
from p2pledger.market.rule import Refused
from p2pledger.primitives.market.contracts import AgreeContract
from p2pledger.primitives.market.instructions import Cancel, Settle
from p2pledger.primitives.market.repos import OpenRepo, agreement_id
from p2pledger.primitives.responses.bookings import BookingWarning
from p2pledger.primitives.schema.schemas import Operation
from p2pledger.primitives.text.dates import DAY_MS

MAX_SCANNED: Final = 4_096
"""The limit on the waiting sides with one counterparty, on the bookings and on the contracts that are compared."""


class Rivals:
    """The rivals that one firm has, for one query."""

    def __init__(self, read: Reading, firm: bytes) -> None:
        self._read, self._firm = read, firm
        self._sides: dict[bytes, dict[bytes, bytes]] = {}
        self._bookings: dict[bytes, list[UnpairedBooking]] = {}
        self._contracts: dict[bytes, list[bytes]] | None = None

    def side(self, other: bytes, subject: bytes) -> str:
        """Return the name of a waiting side with this subject, or ""."""
        books = self._read.books
        if other not in self._sides:
            parties = Statement(self._firm, other, "", 0, 0, "", 0, b"", (), b"", ()).parties_digest()
            waiting = islice(waiting_between(books, parties), MAX_SCANNED)
            self._sides[other] = {subject_of(each): key for key, each in waiting if each.by == self._firm}
        if (side := self._sides[other].get(subject)) is None:
            return ""
        row = require_instruction(books, side)
        return f"unmatched side {row.own_reference or row.reference or side.hex()[:16]}"

    def _booking(self, subject: bytes, deal: bytes, corrected: str | None = None) -> str:
        """Return the name of this firm's unpaired booking of another deal with the same subject, or "".

        A booking with the reference ``corrected`` is skipped, because the firm is replacing that one.
        """
        books = self._read.books
        if subject not in self._bookings:
            prefix = UnpairedBooking.prefix(subject_prefix(self._firm, subject))
            rows = islice(books.rows(UnpairedBooking, prefix), MAX_COMPARED)
            self._bookings[subject] = [row for _, row in rows if row.firm == self._firm and is_in_force(books, row)]
        for row in self._bookings[subject]:
            if row.deal != deal and row.reference != corrected:
                return f"booking {row.reference or row.deal.hex()[:16]}"
        return ""

    def of_booking(self, row: UnpairedBooking) -> str:
        """Return the warning about another firm's booking, or ""."""
        theirs = f"{row.reference or row.deal.hex()[:16]} of {self._read.called(row.firm)}"
        side = self.side(row.firm, row.subject)
        if not (rival := side or self._booking(row.subject, row.deal, row.reference or None)):
            return ""
        if row.draft:
            return f"draft {row.draft.hex()[:16]} books {theirs}. {_signing_warning(rival)}"
        if side and row.reference:
            step = f"correct your side to its terms and the common reference {row.reference}, which links them"
        else:
            step = "cancel your side" if side else "it is entered twice: cancel or reverse one"
        return f"you have agreed to {theirs}. If that is your {rival}, {step}"

    def of_draft(self, operations: Sequence[Operation]) -> Iterator[BookingWarning]:
        """Yield the warnings for the firm that is asked to sign these operations."""
        read = self._read
        is_correction = any(isinstance(each, Cancel | Settle) for each in operations)
        for deal in deals_in(read.known, operations, read.block.rules_version):
            if (other := deal.other_firm(self._firm)) is None or self._is_entered(deal):
                continue
            corrected = deal.trade.reference if deal.trade and is_correction else None
            equals = self._open_equals(deal, operations)
            unattributed = self._unattributed(deal, equals) if equals else []
            equal = next(iter(unattributed or equals.values()), "")
            rival = equal or self.side(other, deal.subject) or self._booking(deal.subject, deal.id, corrected)
            refusal = f"it is entered as {equal}" if equal else self._refusal(deal, other)
            if rival or refusal:
                yield BookingWarning(deal.id, _signing_warning(rival) if rival else "", refusal, bool(unattributed))

    def _unattributed(self, deal: Deal, equals: dict[bytes, str]) -> list[str]:
        """Return the names of the deals among ``equals`` for which no unpaired booking says whose they are.

        For example, Birch is about to sign Alder's draft, and an equal trade is on the ledger. If only Alder has booked
        that trade, the draft is a second one of Alder's. If no booking says so, the trade may be Birch's own entry of
        the same deal. The result is empty if the draft's poster has declared it separate.
        """
        prefixes = (UnpairedBooking.prefix(subject_prefix(firm, deal.subject)) for firm in deal.firms)
        rows = (
            row for each in prefixes for _, row in islice(self._read.books.rows(UnpairedBooking, each), MAX_SCANNED)
        )
        is_separate = {row.deal: row.is_separate for row in rows}
        return [] if is_separate.get(deal.id) else [name for each, name in equals.items() if each not in is_separate]

    def _is_entered(self, deal: Deal) -> bool:
        books = self._read.books
        if deal.trade:
            return books.row(InstructionRow, deal.id) is not None
        return bool(books.row(RepoRow, RepoRow.key(deal.id)) or books.row(ContractRow, ContractRow.key(deal.id)))

    def _refusal(self, deal: Deal, other: bytes) -> str:
        """Return the rule that would stop either firm from posting this deal, or "".

        Both firms are tried, because a draft file does not say which of them wrote it.
        """
        try:
            require_new(self._read.books, self._read.block, deal, self._firm, other)
            require_new(self._read.books, self._read.block, deal, other, self._firm)
        except Refused as refused:
            return refused.rule
        return ""

    def _open_equals(self, deal: Deal, operations: Sequence[Operation]) -> dict[bytes, str]:
        """Return the names of the open repos or contracts of equal terms, by identifier."""
        for each in operations:
            if isinstance(each, OpenRepo) and each.id == deal.id:
                return {found: f"repo {found.hex()[:16]}" for found in self._equal_repos(each)}
            if isinstance(each, AgreeContract) and each.id == deal.id:
                return {found: f"contract {found.hex()[:16]}" for found in self._equal_contracts(deal)}
        return {}

    def _equal_repos(self, repo: OpenRepo) -> Iterator[bytes]:
        packages: dict[bytes, list[RepoRow]] = {}
        today = self._read.block.time_ms // DAY_MS
        terms = repo.kind, repo.seller, repo.asset, repo.rate, repo.end_day, repo.income
        for row in repos_under(self._read.books, agreement_id(repo.seller, repo.buyer, repo.money)):
            is_same_start = row.start_day == repo.start_day if repo.start_day else abs(row.start_day - today) <= 1
            if is_same_start and (row.repo_kind, row.seller, row.asset, row.rate, row.end_day, row.income) == terms:
                packages.setdefault(row.package, []).append(row)
        for package, pieces in packages.items():
            if repo.units == sum(each.units for each in pieces) and repo.cash in (0, sum(each.cash for each in pieces)):
                yield package

    def _equal_contracts(self, deal: Deal) -> list[bytes]:
        read = self._read
        if self._contracts is None:
            rows = islice(read.indexed(OPEN_CONTRACTS, set(read.accounts(self._firm))), MAX_SCANNED)
            deals = deals_in(read.books, [row.terms for _, row in rows], read.block.rules_version)
            self._contracts = {}
            for each in deals:
                self._contracts.setdefault(each.terms, []).append(each.id)
        return self._contracts.get(deal.terms, [])


def _signing_warning(rival: str) -> str:
    return f"If it is your {rival}, signing would settle it twice: decline it, and correct the booking that is wrong"
