"""Reads cap tables: all pages of their views, from a node, an index or a replayed journal."""

from __future__ import annotations

from dataclasses import replace
from typing import Final, Protocol

from p2pledger.client.api.views.base import Viewed
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.primitives.codec import Value
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import P2PLedgerError
from p2pledger.primitives.responses.cap_table import (
    CapTable,
    CertificateLine,
    Grants,
    JournalLine,
    JournalPage,
    RecordLine,
    Records,
    Vesting,
)

MAX_CHAIN_LENGTH: Final = 500
_MAX_ATTEMPTS: Final = 3


class ViewSource(Protocol):
    async def view[T](self, kind: type[T], name: str, *arguments: Value) -> Viewed[T]: ...


@dataclass(frozen=True, slots=True)
class Chain:
    """A chain of certificates, the oldest first.

    ``unread`` lists the linked certificates that the reader may not see, or that exceed the limit of 500.
    """

    lines: tuple[CertificateLine, ...]
    unread: tuple[str, ...]


async def fetch_cap_table(source: ViewSource, company: bytes) -> Viewed[CapTable]:
    """Return a cap table with all stakes that the reader may see. All pages come from the same state of the company."""
    for _ in range(_MAX_ATTEMPTS):
        first = page = await source.view(CapTable, "cap_table", company, b"")
        stakes = [*page.statement.stakes]
        while page.statement.next and page.statement.entries == first.statement.entries:
            page = await source.view(CapTable, "cap_table", company, page.statement.next)
            stakes += page.statement.stakes
        if page.statement.entries == first.statement.entries:
            return replace(page, statement=replace(page.statement, stakes=tuple(stakes)))
    hint = f"Ask for a fixed state, such as that of height {page.height}"
    raise P2PLedgerError("the cap table keeps changing while its pages are read", hint=hint, code="unsteady")


async def fetch_grants(source: ViewSource, company: bytes, day: int = 0) -> Viewed[Grants]:
    """Return the open grants by date, with what has vested by a day; by default today."""
    return await _fetch_sorted_by_date(source, Grants, "option_grants", company, day)


async def fetch_records(source: ViewSource, company: bytes, day: int = 0) -> Viewed[Records]:
    """Return the open SAFEs, notes, warrants and vesting shares by date, as of a day; by default today."""
    return await _fetch_sorted_by_date(source, Records, "cap_table_records", company, day)


async def _fetch_sorted_by_date[Dated: (Grants, Records)](
    source: ViewSource, kind: type[Dated], name: str, company: bytes, day: int
) -> Viewed[Dated]:
    """Read all pages of a view for one day, and sort their lines."""
    page: Viewed[Dated] = await source.view(kind, name, company, day, b"")
    lines = [*page.statement.lines]
    while page.statement.next:
        page = await source.view(kind, name, company, page.statement.day, page.statement.next)
        lines += page.statement.lines
    lines.sort(key=lambda line: (line.day, len(line.label), line.label))
    return replace(page, statement=replace(page.statement, lines=tuple(lines)))


async def cap_table_with_records(source: ViewSource, company: bytes) -> tuple[Viewed[CapTable], tuple[RecordLine, ...]]:
    """Return a company's cap table, and its open SAFEs, notes, warrants and vesting shares."""
    table = await fetch_cap_table(source, company)
    return table, (await fetch_records(source, company)).statement.lines


async def fetch_vesting(source: ViewSource, company: bytes, grant: str, day: int = 0) -> Viewed[Vesting]:
    """Return a grant with its instalments, and what has vested by a day; by default today."""
    return await source.view(Vesting, "grant_vesting", company, grant, day)


async def fetch_journal(source: ViewSource, company: bytes, until_day: int | None = None) -> list[JournalLine]:
    """Return a company's journal, or its entries up to the end of a day. Retired entries need an index."""
    lines: list[JournalLine] = []
    count = (await source.view(JournalPage, "cap_table_journal", company, 2**63)).statement.entries
    while len(lines) < count and (until_day is None or not lines or lines[-1].day <= until_day):
        page = (await source.view(JournalPage, "cap_table_journal", company, len(lines) + 1)).statement
        if not page.lines:
            raise P2PLedgerError(f"the node does not have entry {len(lines) + 1} of the journal yet", code="behind")
        lines += page.lines
    return [line for line in lines[:count] if until_day is None or line.day <= until_day]


async def fetch_certificate_chain(source: ViewSource, company: bytes, label: str) -> Viewed[Chain]:
    """Return a certificate with all its predecessors and successors."""
    answer = await source.view(CertificateLine, "share_certificate", company, label)
    found, unread = {label: (0, answer.statement)}, []
    for step in (-1, 1):
        queue = [found[label]]
        for depth, line in queue:
            for other in line.predecessors if step < 0 else line.successors:
                if other in found or other in unread:
                    continue
                if len(found) == MAX_CHAIN_LENGTH:
                    unread.append(other)
                    continue
                try:
                    neighbour = await source.view(CertificateLine, "share_certificate", company, other)
                except RequestFailed as error:
                    if error.code != "not_entitled":
                        raise
                    unread.append(other)
                else:
                    found[other] = depth + step, neighbour.statement
                    queue.append(found[other])
    ordered = sorted(found.values(), key=lambda each: (each[1].day, each[0]))
    return Viewed(
        answer.height, answer.state_root, Chain(tuple(line for _, line in ordered), tuple(unread)), answer.time_ms
    )
