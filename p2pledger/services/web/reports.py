"""The consolidated feed and the reports (docs/market/reports.md), limited to the reader's entitlement.

A report begins at ``first`` (a height, time or date) and ends at the height of the response. With ``only_quick``, one
that would take long is refused at once, so that a page can ask for a narrower question first.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from dataclasses import asdict
from itertools import groupby, islice
from typing import Annotated, Final

from p2pledger.client.api.preparing.prefixes import is_full_id
from p2pledger.oversight.reports import workload
from p2pledger.oversight.reports.exposure import Exposure, exposures
from p2pledger.oversight.reports.exposure_graph import drawn_lines, exposure_svg
from p2pledger.oversight.reports.fails import Fail, FailGroup, fails, grouped
from p2pledger.oversight.reports.names import find_assets, find_party
from p2pledger.oversight.reports.period import period_of
from p2pledger.oversight.reports.prices import MAX_AGE_DAYS, Price
from p2pledger.oversight.reports.trades import LabelledTrade, trades
from p2pledger.oversight.reports.transaction_report import (
    FIELDS,
    ReportedTrade,
    ReportField,
    transaction_report,
    without_financing,
)
from p2pledger.oversight.reports.valued_exposure import GroupMember, ValuedExposure, valued_exposure
from p2pledger.oversight.reports.venues import VenueTimes, venue_times
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.schema.field_types import Account
from p2pledger.primitives.schema.schemas import OPTIONAL, within
from p2pledger.services.iso20022.financing import financing_test
from p2pledger.services.web.read_context import ReadContext
from p2pledger.services.web.resources import Limit, Offset, Resource, page_of, read

MaybeAccount = Annotated[Account, OPTIONAL]
Word = Annotated[str, within(0, 40)]


@dataclass(frozen=True, slots=True)
class Feed:
    lines: tuple[LabelledTrade, ...]
    next: str


@dataclass(frozen=True, slots=True)
class Venues:
    lines: tuple[VenueTimes, ...]


@dataclass(frozen=True, slots=True)
class Fails:
    """A page of settlement fails. ``groups`` cover all fails, not only this page."""

    groups: tuple[FailGroup, ...]
    lines: tuple[Fail, ...]
    next: int


@dataclass(frozen=True, slots=True)
class ExposureLine(Exposure):
    """An exposure. Unless ``has_account``, the creditor is a description, such as the holders of some notes."""

    has_account: bool = True


@dataclass(frozen=True, slots=True)
class Exposures:
    lines: tuple[ExposureLine, ...]
    next: int


@dataclass(frozen=True, slots=True)
class ValuedExposures:
    """The exposures in one money. ``graph`` is an SVG of the ``drawn`` largest debts. Only ``lines`` come in pages."""

    lines: tuple[ValuedExposure, ...]
    next: int
    inside: tuple[ValuedExposure, ...]
    members: tuple[GroupMember, ...]
    prices: tuple[Price, ...]
    graph: str
    drawn: int


@dataclass(frozen=True, slots=True)
class TransactionReport:
    """A page of a transaction report. ``fields`` says of each field of the report whether the ledger knows it."""

    fields: tuple[ReportField, ...]
    lines: tuple[ReportedTrade, ...]
    next: str


def _before(context: ReadContext, first: str) -> int:
    return period_of(context.past, first)[0]


def _assets(context: ReadContext, text: str) -> bytes:
    return find_assets(context.read.books, text) if text else b""


def _require_quick(context: ReadContext, records: Iterable[object], narrower: str, after: int = 0) -> None:
    """``narrower`` names the parameters that can make the report quick; empty if none can."""
    if workload.is_large(context.past, context.read, records, after):
        hint = f"Give {narrower}, or omit only_quick" if narrower else "Omit only_quick"
        raise InvalidInput("the report may take long in a market of this size", hint=hint, code="too_many_rows")


def feed(
    context: ReadContext,
    asset: Word = "",
    venue: MaybeAccount = b"",
    party: MaybeAccount = b"",
    first: Word = "",
    last: Word = "",
    after: Word = "",
    limit: Limit = 100,
) -> Feed:
    """The settled trades of all venues, the newest first. ``asset``: an ISIN, with or without its register.

    ``first`` and ``last`` are each a height, a time or a date, and both are inclusive.
    """
    before, until = period_of(context.past, first, last)
    until = min(until, context.height)
    cursor = re.fullmatch("([0-9]{1,12})-([0-9]{1,9})", after or f"{until}-0")
    if cursor is None:
        raise InvalidInput(
            f"{after!r} is not a cursor", hint="Use the value of 'next' from the previous page", code="bad_cursor"
        )
    top, seen = min(int(cursor[1]), until), int(cursor[2])
    wanted = {"asset": _assets(context, asset), "venue": venue, "party": party}
    found = trades(context.past, context.reading(top), before, newest_first=True, has_labels=True, **wanted)
    numbered = (pair for _, those in groupby(found, lambda trade: trade.height) for pair in enumerate(those))
    page = list(islice((pair for pair in numbered if pair[1].height < top or pair[0] >= seen), limit + 1))
    further = f"{page[-1][1].height}-{page[-1][0]}" if len(page) > limit else ""
    return Feed(tuple([trade for _, trade in page[:limit] if isinstance(trade, LabelledTrade)]), further)


def venues_report(context: ReadContext, first: Word = "", only_quick: bool = False) -> Venues:
    """The settlement latency of each venue's instructions."""
    before = _before(context, first)
    if only_quick:
        records = workload.venue_instructions(context.past, context.read, before)
        _require_quick(context, records, "a later first", before)
    return Venues(venue_times(context.past, context.read, before))


def fails_report(
    context: ReadContext, first: Word = "", after: Offset = 0, limit: Limit = 100, only_quick: bool = False
) -> Fails:
    """Settlement fails by count, value, party, reason and age. With ``first``, also those that have ended since."""
    before = _before(context, first) if first else None
    if only_quick:
        records = workload.failed_instructions(context.past, context.read, before)
        narrower = "a later first" if first or not context.scope.reads_all else ""
        _require_quick(context, records, narrower, before or 0)
    found = fails(context.past, context.read, before)
    return Fails(grouped(found), *page_of(found, after, limit))


def exposure_report(
    context: ReadContext,
    party: MaybeAccount = b"",
    asset: Word = "",
    after: Offset = 0,
    limit: Limit = 100,
    only_quick: bool = False,
) -> Exposures:
    """The exposures between parties, by asset. ``only_quick`` limits only the whole market's."""
    if only_quick and not (party or asset):
        _require_quick(context, workload.open_trades(context.read), "a party or an asset")
    page, further = page_of(exposures(context.read, party=party, asset=_assets(context, asset)), after, limit)
    accounts = {name for name in {line.creditor for line in page} if is_full_id(name) or name in context.names.accounts}
    return Exposures(
        tuple([ExposureLine(**asdict(line), has_account=line.creditor in accounts) for line in page]), further
    )


def valued_exposure_report(
    context: ReadContext,
    money: Word,
    publisher: Annotated[str, within(0, 200)] = "",
    grouping: Word = "party",
    max_age: Offset = MAX_AGE_DAYS,
    party: MaybeAccount = b"",
    after: Offset = 0,
    limit: Limit = 100,
) -> ValuedExposures:
    """The exposures in one money at a publisher's prices, by ``party``, or by ``direct`` or ``ultimate`` parent."""
    unit, whose = _assets(context, money), [find_party(context.read.books, publisher)] if publisher else []
    lines = exposures(context.read, party=party)
    found = valued_exposure(context.read, lines, unit, publishers=whose, max_age_days=max_age, grouping=grouping)
    page, further = page_of(found.lines, after, limit)
    graph, drawn = exposure_svg(found), len(drawn_lines(found))
    return ValuedExposures(page, further, found.inside, found.members, found.prices, graph, drawn)


def transactions_report(
    context: ReadContext, party: MaybeAccount = b"", first: Word = "", after: Word = "", limit: Limit = 100
) -> TransactionReport:
    """The ledger's part of a regulator's transaction report (MiFIR RTS 22), the newest trade first."""
    page = feed(context, party=party, first=first, after=after, limit=limit)
    with financing_test(context.directory.resolve().parent.parent, context.past.genesis.network_id) as is_financing:
        settled = without_financing(context.past, context.read, page.lines, is_financing)
        return TransactionReport(FIELDS, tuple(transaction_report(context.read, settled, party=party)), page.next)


_TAG: Final = "Reports"
RESOURCES: Final[tuple[Resource, ...]] = (
    read("/trades", feed, _TAG),
    read("/reports/venues", venues_report, _TAG),
    read("/reports/fails", fails_report, _TAG),
    read("/reports/exposure", exposure_report, _TAG),
    read("/reports/valued-exposure", valued_exposure_report, _TAG),
    read("/reports/transactions", transactions_report, _TAG),
)
