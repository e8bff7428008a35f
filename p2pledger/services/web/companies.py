"""A company's cap table at any date, its grants and certificates, and the terms of its shares."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Annotated, Final

import trio

from p2pledger.client.api.reading.cap_table import Chain, ViewSource, fetch_certificate_chain
from p2pledger.client.api.views.base import Viewed
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.market.conditions.certificates import class_of
from p2pledger.market.conditions.restrictions import restriction_of
from p2pledger.primitives.codec import Value
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.responses.cap_table import CapTable, Grants, JournalLine, JournalPage, Records, Vesting
from p2pledger.primitives.responses.restrictions import Restrictions, SaleLine, Sales
from p2pledger.primitives.schema.field_types import Account, AssetName, Day
from p2pledger.primitives.schema.fields import Blob
from p2pledger.primitives.schema.schemas import within
from p2pledger.primitives.text.dates import DAY_MS
from p2pledger.services.ocf.replay import replayed
from p2pledger.services.web.read_context import ReadContext, TooLong
from p2pledger.services.web.resources import Offset, Resource, read

Cursor = Annotated[bytes, Blob("after", 0, 48)]
Label = Annotated[str, within(1, 48)]
_HISTORY_PAGE: Final = 25


@dataclass(frozen=True, slots=True)
class ShareTerms:
    """A share's company, restrictions and open sales.

    ``company`` is empty unless the asset is a class of a cap table. ``sales`` are those that await a decision of
    the company or the holders, as far as the reader may see them.
    """

    company: bytes
    restrictions: Restrictions | None
    sales: tuple[SaleLine, ...]


@dataclass(frozen=True, slots=True)
class CompanyHistory:
    """Entries of a company's journal, the newest first. ``is_readable`` is false if a closed network hides them."""

    is_readable: bool
    lines: tuple[JournalLine, ...]
    next: int


@dataclass(frozen=True, slots=True)
class _Viewer:
    """Adapts a read context to the client's interface. It leaves half of the time limit for processing answers."""

    context: ReadContext

    async def view[T](self, kind: type[T], name: str, *arguments: Value) -> Viewed[T]:
        if self.context.is_late:
            raise TooLong("the request exceeds its time limit", hint="Use the commands under 'p2pledger captable'")
        try:
            return Viewed(self.context.height, b"", self.context.view(name, *arguments))
        except InvalidInput as error:
            raise RequestFailed(error.what, code=error.code) from None


def _asked[T](context: ReadContext, query: Callable[[ViewSource], Awaitable[T]]) -> T:
    """Run a function of the library in this worker thread."""
    return trio.run(query, _Viewer(context))


def _on_day[T](context: ReadContext, company: bytes, day: int, kind: type[T], name: str, *arguments: Value) -> T:
    """Return a view of a company as it is, or from its journal as it was at the end of an earlier day."""
    if 0 < day < context.time_ms // DAY_MS:
        return _asked(context, lambda source: replayed(source, company, day)).respond(kind, name, company, *arguments)
    found: T = context.view(name, company, *arguments)
    return found


def cap_table(context: ReadContext, company: Account, day: Day = 0, after: Cursor = b"") -> CapTable:
    """A cap table, now or at the end of an earlier UTC day. The latter needs the right to read the whole journal."""
    return _on_day(context, company, day, CapTable, "cap_table", after)


def grants(context: ReadContext, company: Account, day: Day = 0, after: Cursor = b"") -> Grants:
    """The option grants that are open, now or at the end of another UTC day, with what has vested by then."""
    return _on_day(context, company, day, Grants, "option_grants", day, after)


def records(context: ReadContext, company: Account, day: Day = 0, after: Cursor = b"") -> Records:
    """The open SAFEs, notes, warrants and vesting shares, now or at the end of another UTC day."""
    return _on_day(context, company, day, Records, "cap_table_records", day, after)


def vesting(context: ReadContext, company: Account, label: Label) -> Vesting:
    """An option grant with its instalments."""
    found: Vesting = context.view("grant_vesting", company, label, 0)
    return found


def certificate_chain(context: ReadContext, company: Account, label: Label) -> Chain:
    """A share certificate with all its predecessors and successors."""
    return _asked(context, lambda source: fetch_certificate_chain(source, company, label)).statement


def company_history(context: ReadContext, company: Account, after: Offset = 0) -> CompanyHistory:
    """The changes of a cap table, the newest first."""
    head: JournalPage | None = context.visible("cap_table_journal", company, 2**63)
    if head is None:
        return CompanyHistory(False, (), 0)
    last = min(after - 1, head.entries) if after else head.entries
    first, lines = max(1, last - _HISTORY_PAGE + 1), list[JournalLine]()
    while first + len(lines) <= last and (page := context.view("cap_table_journal", company, first + len(lines)).lines):
        lines += page
    return CompanyHistory(True, tuple(line for line in reversed(lines) if line.number <= last), first * (first > 1))


def share_terms(context: ReadContext, asset: AssetName) -> ShareTerms:
    """The company whose cap table has this asset, its transfer restrictions, and its open sales."""
    issuer, books = context.asset(asset).issuer, context.read.books
    company = issuer if class_of(books, asset) else b""
    if restriction_of(books, asset) is None:
        return ShareTerms(company, None, ())
    terms: Restrictions = context.view("restrictions", asset)
    sales: dict[bytes, SaleLine] = {}
    for party in (terms.company, *(() if context.scope.reads_all else context.scope.parties())):
        if context.read.books.account(party) and (found := context.visible("sales", party, b"")):
            page: Sales = found
            sales |= {line.sale: line for line in page.lines if line.asset == asset}
    return ShareTerms(company, terms, tuple(sales.values()))


_TAG: Final = "Companies"
RESOURCES: Final[tuple[Resource, ...]] = (
    read("/companies/{company}", cap_table, _TAG),
    read("/companies/{company}/grants", grants, _TAG),
    read("/companies/{company}/records", records, _TAG),
    read("/companies/{company}/vesting", vesting, _TAG),
    read("/companies/{company}/chain", certificate_chain, _TAG),
    read("/companies/{company}/history", company_history, _TAG),
    read("/instruments/{asset}/share-terms", share_terms, _TAG),
)
