"""The views of cap tables, and their entries in tasks and statements.

In a closed network the terms and totals of classes and pools are public, like supply. A stake, certificate, grant or
record is shown to those who may read that holding, and the journal to those who may read all holdings of every class.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from fractions import Fraction
from itertools import islice
from math import ceil
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import PartRow
from p2pledger.market.conditions.certificates import (
    CertificateRow,
    ClassRow,
    CompanyRow,
    EntryRow,
    GrantOfClass,
    HolderRow,
    certificate_key,
    entry_key,
    require_class,
)
from p2pledger.market.conditions.instruments import split_factor
from p2pledger.market.conditions.options import GrantRow, grant_id, grant_of
from p2pledger.market.conditions.reorganisations import converting_among
from p2pledger.market.feature import MovementCauses
from p2pledger.market.features.cap_table import records
from p2pledger.market.features.cap_table.classes import PoolRow, dilution_of, pools_of
from p2pledger.market.features.cap_table.grants import (
    GrantOfHolder,
    exercise_day,
    pending_changes,
)
from p2pledger.market.features.corporate_actions.event_order import elections_end_ms
from p2pledger.market.holdings.flags import AssetFlag
from p2pledger.market.holdings.movement import Movement
from p2pledger.market.reading.access import NoView, Reading, optional
from p2pledger.market.reading.budget import Pager
from p2pledger.market.reading.causes import ExecutedBlock, Explanation
from p2pledger.market.rule import require_asset
from p2pledger.primitives.codec import Fields
from p2pledger.primitives.market import cap_table as operations
from p2pledger.primitives.market import cap_table_events as events
from p2pledger.primitives.market.business_causes import BusinessCause
from p2pledger.primitives.market.vesting import LAST_DAY, Trigger
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.responses import cap_table as lines
from p2pledger.primitives.responses.views import TaskLine
from p2pledger.primitives.text.amounts import exact_text
from p2pledger.primitives.text.dates import DAY_MS, day_text
from p2pledger.primitives.text.prices import price_text

CURSOR_BYTES: Final = 48
"""The length of a cursor: an asset, and an account or a grant."""
_PAGE_WEIGHT: Final = 2_000
"""The limit on stakes plus certificates on one page."""
_MAX_SCANNED: Final = 20_000
"""The limit on rows scanned for one page. A closed network may hide most of them."""
_GRANTS_PAGE: Final = 100
_RECORDS_PAGE: Final = 32
"""The number of cap-table records on one page. The details of each can take 12,000 bytes."""
_JOURNAL_PAGE: Final = 250
_JOURNAL_BYTES: Final = 200_000
_MAX_TASKS: Final = 100
_WARNING_DAYS: Final = 90


def _text(read: Reading, asset: bytes, units: int) -> str:
    """Format smallest units as shares. A warrant on a future class has no asset, and counts whole shares."""
    return exact_text(Fraction(units, 10 ** read.decimals(asset) if asset else 1))


def _company(read: Reading, company: bytes) -> CompanyRow:
    row = read.books.row(CompanyRow, CompanyRow.key(company))
    if row is None:
        raise NoView("unknown_company", f"{read.called(company)} has no share class")
    return row


def _settled_company(read: Reading, company: bytes) -> CompanyRow:
    row = _company(read, company)
    if asset := converting_among(read.books, row.classes):
        raise NoView("register_closed", f"{asset_text(asset)} is being reorganised. Ask again in a moment")
    return row


def _by_class[RowT: PartRow](
    books: Books, kind: type[RowT], classes: Sequence[bytes], after: bytes
) -> Iterator[tuple[bytes, RowT]]:
    """Yield (cursor, row) for these classes' rows. The cursor is the row's key: an asset and 32 more bytes."""
    for asset in sorted(each for each in classes if each >= after[:16]):
        for key, row in books.rows(kind, kind.prefix(asset), kind.key(after) if after else None):
            yield key[1 : 1 + CURSOR_BYTES], row


def _dilution_in_registers(books: Books, asset: bytes, classes: Sequence[bytes]) -> tuple[bytes, Fraction]:
    """Return the class into which an asset finally converts, and that class's shares per share of the asset.

    If a split has reached only some registers of the final class, the shares are counted as in the register where they
    are split most finely.
    """
    final, ratio = dilution_of(books, asset)
    factors = {each: split_factor(books, each) for each in {final, *classes} if each[:12] == final[:12]}
    return final, ratio * max(factors.values()) / factors[final]


def cap_table(read: Reading, fields: Fields) -> lines.CapTable:
    """A company's share classes, option pools and totals, with a page of its holders and their certificates."""
    company, after = fields.binary("company", 32), optional(fields, "after", CURSOR_BYTES)
    row, books = _settled_company(read, company), read.books
    classes, pools = {asset: require_class(books, asset) for asset in row.classes}, pools_of(books, company)
    dilutions = {asset: _dilution_in_registers(books, asset, row.classes) for asset in classes}

    def diluted(asset: bytes, units: int) -> Fraction:
        """Return the fully diluted number of shares, rounded down to the smallest unit of the final class."""
        final, ratio = dilutions[asset]
        scale = 10 ** read.decimals(final)
        return Fraction(int(units * ratio * scale / 10 ** read.decimals(asset)), scale)

    def available(asset: bytes) -> int:
        return sum(pool.available for pool in pools if pool.terms.asset == asset)

    def treasury(asset: bytes) -> int:
        own = books.row(HolderRow, HolderRow.key(asset, company))
        return 0 if own is None else own.shares

    outstanding = {asset: each.shares - treasury(asset) for asset, each in classes.items()}
    totals = {
        asset: diluted(asset, outstanding[asset] + each.options + available(asset)) for asset, each in classes.items()
    }
    stakes, weight, pager, cursor = [], 0, Pager(read, 18, _MAX_SCANNED), b""
    for key, holder in pager.rows(_by_class(books, HolderRow, row.classes, after)):
        asset, account = key[:16], key[16:]
        if read.scope.may_read(account, asset):
            held = tuple(lines.HeldCertificate(label, _text(read, asset, each)) for label, each in holder.certificates)
            shares, options, unissued = (
                _text(read, asset, n) for n in (holder.shares, holder.options, holder.unissued)
            )
            whole = exact_text(diluted(asset, holder.shares * (account != company) + holder.options))
            stakes.append(
                lines.StakeLine(account, read.owner_name(account), asset, shares, options, whole, unissued, held)
            )
            if (weight := weight + 2 + len(held)) >= _PAGE_WEIGHT:
                cursor = key
                break
    return lines.CapTable(
        company,
        row.name or read.owner_name(company),
        read.block.time_ms // DAY_MS,
        row.is_live,
        row.is_live and not any(each.unissued or each.is_certifying for each in classes.values()),
        row.entries,
        row.imported,
        row.digest,
        exact_text(
            sum((Fraction(units, 10 ** read.decimals(asset)) for asset, units in outstanding.items()), Fraction())
        ),
        exact_text(sum(totals.values(), Fraction())),
        tuple(
            _class_line(read, each, treasury(asset), available(asset), totals[asset]) for asset, each in classes.items()
        ),
        tuple(
            _pool_line(read, pool, diluted(pool.terms.asset, pool.available))
            for pool in sorted(pools, key=lambda pool: pool.terms.name)
        ),
        tuple(stakes),
        cursor or pager.next,
        row.has_uncounted_rights,
    )


def _class_line(read: Reading, row: ClassRow, treasury: int, available: int, diluted: Fraction) -> lines.ShareClassLine:
    terms, asset = row.terms, row.terms.asset
    return lines.ShareClassLine(
        asset,
        terms.name,
        read.decimals(asset),
        terms.preferred,
        _text(read, asset, terms.authorised) if terms.authorised else "",
        terms.converts_to,
        str(Fraction(terms.numerator, terms.denominator)),
        _text(read, asset, row.shares - treasury),
        _text(read, asset, row.options),
        _text(read, asset, available),
        exact_text(diluted),
        _text(read, asset, row.unissued),
        _text(read, asset, treasury),
    )


def _pool_line(read: Reading, row: PoolRow, diluted: Fraction) -> lines.OptionPoolLine:
    asset = row.terms.asset
    reserved, options, exercised, available = (
        _text(read, asset, each) for each in (row.terms.reserved, row.options, row.exercised, row.available)
    )
    return lines.OptionPoolLine(row.terms.name, asset, reserved, options, exercised, available, exact_text(diluted))


def _require_readable(read: Reading, what: str, holder: bytes, asset: bytes) -> None:
    if not read.scope.may_read(holder, asset):
        raise read.scope.refusal(what)


def certificate(read: Reading, fields: Fields) -> lines.CertificateLine:
    """One share certificate, live or ended, with its predecessors and successors."""
    company, label = fields.binary("company", 32), fields.text("label", most=48)
    row = read.books.row(CertificateRow, certificate_key(company, label))
    if row is None:
        raise NoView("unknown_certificate", f"{read.called(company)} has no certificate {label}")
    terms = row.terms
    _require_readable(read, f"certificate {label}", terms.holder, terms.asset)
    return lines.CertificateLine(
        label,
        terms.asset,
        terms.holder,
        _text(read, terms.asset, terms.quantity),
        terms.price,
        row.day,
        row.occasion.name.lower(),
        row.predecessors,
        row.ended_day,
        row.ended_by.name.lower() if row.ended_ms else "",
        row.successors,
    )


def _day(read: Reading, fields: Fields) -> int:
    return min(fields.integer("day"), LAST_DAY) or read.block.time_ms // DAY_MS


def _grant_line(read: Reading, row: GrantRow, day: int) -> lines.GrantLine:
    terms, vested = row.terms, row.vested(day)
    is_today = day == read.block.time_ms // DAY_MS
    exercisable = row.exercisable(exercise_day(read.books, read.block, terms.asset) if is_today else day)
    quantities = row.quantity, vested, row.exercised, row.cancelled, row.outstanding, exercisable
    return lines.GrantLine(
        terms.grant,
        terms.asset,
        terms.holder,
        terms.kind.name.lower(),
        terms.pool,
        row.day,
        row.last_day,
        price_text(row.price),
        terms.money,
        *(_text(read, terms.asset, each) for each in quantities),
    )


def option_grants(read: Reading, fields: Fields) -> lines.Grants:
    """A page of a company's open grants, with the options vested by a day; by default today."""
    company, day, after = fields.binary("company", 32), _day(read, fields), optional(fields, "after", CURSOR_BYTES)
    found, pager = [], Pager(read, 18, _MAX_SCANNED)
    for key, _ in pager.rows(_by_class(read.books, GrantOfClass, _settled_company(read, company).classes, after)):
        if (row := grant_of(read.books, key[16:])) and read.scope.may_read(row.terms.holder, row.terms.asset):
            found.append(_grant_line(read, row, day))
            if len(found) == _GRANTS_PAGE:
                return lines.Grants(day, tuple(found), key)
    return lines.Grants(day, tuple(found), pager.next)


def grant_vesting(read: Reading, fields: Fields) -> lines.Vesting:
    """One grant with its instalments, and the options vested by a day; by default today."""
    company, label, day = fields.binary("company", 32), fields.text("label", most=48), _day(read, fields)
    if (row := grant_of(read.books, grant_id(company, label))) is None:
        raise NoView("unknown_grant", f"{read.called(company)} has no grant {label}")
    terms = row.terms
    _require_readable(read, f"grant {label}", terms.holder, terms.asset)
    instalments, total, limit = [], 0, row.quantity - row.cancelled - row.accelerated
    for each in row.instalments():
        if (quantity := min(each.quantity, limit - total)) > 0:
            total += quantity
            instalments.append(
                lines.InstalmentLine(each.day, *(_text(read, terms.asset, n) for n in (quantity, total)))
            )
    accelerated = _text(read, terms.asset, row.accelerated)
    return lines.Vesting(_grant_line(read, row, day), day, accelerated, tuple(instalments), awaited(row))


def awaited(row: GrantRow) -> tuple[str, ...]:
    """Return the names of a grant's vesting conditions (its start and its events) that have not been recorded yet."""
    return tuple(
        each.name
        for each in row.terms.conditions
        if (each.trigger is Trigger.START and not row.terms.start_day)
        or (each.trigger is Trigger.EVENT and each.name not in dict(row.events))
    )


def _record_line(read: Reading, row: records.RecordRow, day: int) -> lines.RecordLine:
    terms, grant = row.terms, records.as_grant(read.books, row)
    quantity, vested = (
        _text(read, terms.asset, each) if terms.quantity else ""
        for each in (grant.quantity, records.vested(read.books, row, day))
    )
    days = [each.day for each in grant.instalments()] if terms.conditions else []
    price, _, currency = terms.exercise_price.partition(" ")
    if price:  # As for options, a split rounds it up.
        scaled = ceil(Fraction(price) / records.splits_since(read.books, row) * 10**10)
        price = f"{exact_text(Fraction(scaled, 10**10))} {currency}"
    return lines.RecordLine(
        terms.label,
        terms.kind.name.lower(),
        terms.holder,
        terms.asset,
        row.day,
        quantity,
        vested,
        row.stop_day or max(days, default=0),
        row.stop_day > 0,
        awaited(grant),
        terms.paid,
        price,
        terms.expiry_day,
        terms.terms,
        terms.details,
    )


def cap_table_records(read: Reading, fields: Fields) -> lines.Records:
    """A page of a company's SAFEs, notes, warrants and vesting shares, as of a day; by default today."""
    company, day, after = fields.binary("company", 32), _day(read, fields), optional(fields, "after", 32)
    reads_all, kind = _may_read_journal(read, company, _settled_company(read, company)), records.RecordRow
    rows = read.books.rows(kind, kind.prefix(company[:16]), kind.key(after) if after else None)
    found, pager = [], Pager(read, 18, _MAX_SCANNED)
    for key, row in pager.rows((key[1:33], row) for key, row in rows):
        if not row.has_expired(day) and (reads_all or read.scope.may_read(row.terms.holder, row.terms.asset or None)):
            found.append(_record_line(read, row, day))
            if len(found) == _RECORDS_PAGE:
                return lines.Records(day, tuple(found), key)
    return lines.Records(day, tuple(found), pager.next)


def _may_read_journal(read: Reading, company: bytes, row: CompanyRow) -> bool:
    return bool(read.scope.may_read(company) or (row.classes and all(map(read.scope.may_read_asset, row.classes))))


def cap_table_journal(read: Reading, fields: Fields) -> lines.JournalPage:
    """Consecutive entries of a company's journal, from a number on. The first has the number 1."""
    company, first = fields.binary("company", 32), max(1, fields.integer("first"))
    row, size = _company(read, company), 0
    if not _may_read_journal(read, company, row):
        raise read.scope.refusal(f"the journal of {read.called(company)}")
    found = list[lines.JournalLine]()
    for number in range(first, min(row.entries + 1, first + _JOURNAL_PAGE)):
        entry = read.books.row(EntryRow, entry_key(company, number))
        if entry is None and not found:
            raise NoView("unknown_entry", f"entry {number} of the journal has been retired from the state")
        if entry is None or size > _JOURNAL_BYTES:
            break
        found.append(_journal_line(read, number, number <= row.imported, entry))
        size += len(entry.event)
    return lines.JournalPage(row.entries, tuple(found))


def _journal_line(read: Reading, number: int, is_imported: bool, entry: EntryRow) -> lines.JournalLine:
    event, asset, subject, quantity, note = events.decode_event(entry.event), b"", "", 0, ""
    ended: tuple[str, ...] = ()
    issued: tuple[lines.IssuedLine, ...] = ()
    match event:
        case events.Company():
            kind, subject = "company", event.name
        case events.Certificates():
            kind, note, ended = event.occasion.name.lower(), event.note, event.ended
            issued = tuple(
                lines.IssuedLine(each.label, each.asset, each.holder, _text(read, each.asset, each.quantity))
                for each in event.issued
            )
        case events.Split():
            kind, asset, note = "class_split", event.asset, f"{event.numerator} for {event.denominator}"
        case operations.SetShareClass():
            kind, asset, subject, quantity = "share_class", event.asset, event.name, event.authorised
        case operations.SetOptionPool():
            kind, asset, subject, quantity = "pool", event.asset, event.name, event.reserved
        case events.GrantSplit():
            kind, asset, subject = "grant_split", event.asset, event.grant
        case operations.RecordVesting():
            kind, asset, subject, quantity, note = (
                "vesting",
                event.asset,
                event.grant,
                event.accelerated,
                event.condition,
            )
        case operations.CancelOptions():
            kind, asset, subject, quantity = "option_cancellation", event.asset, event.grant, event.quantity
            note = event.reason
        case operations.RecordLeaver():
            kind, asset, subject = "leaver", event.asset, event.grant
            note = f"exercisable until {day_text(event.last_day)}" if event.last_day else ""
        case operations.AddRecord():
            kind, asset, subject, quantity = "record", event.asset, event.label, event.quantity
            note = f"{event.kind.name.lower().replace('_', ' ')} {event.paid}".strip()
        case operations.VestRecord():
            kind, asset, subject, quantity = "vesting", event.asset, event.label, event.accelerated
            note = "stopped" if event.stop else event.condition
        case operations.EndRecord():
            kind, subject = "record_end", event.label
            note = ": ".join(filter(None, (event.ending.name.lower(), " ".join(event.successors), event.reason)))
        case _:
            kind = "grant" if isinstance(event, operations.GrantOptions) else "option_exercise"
            asset, subject, quantity = event.asset, event.grant, event.quantity
    text = _text(read, asset, quantity) if quantity else ""
    return lines.JournalLine(
        number, entry.day, is_imported, kind, subject, asset, text, note, ended, issued, entry.event
    )


def tasks(read: Reading, accounts: set[bytes]) -> Iterator[TaskLine]:
    """Yield vested options that expire within 90 days or may lose value in a reorganisation, and unfinished imports."""
    today = read.block.time_ms // DAY_MS
    for account in sorted(accounts):
        for key, _ in islice(read.books.rows(GrantOfHolder, GrantOfHolder.prefix(account)), _MAX_TASKS):
            if (row := grant_of(read.books, key[37:69])) is None:
                continue
            asset = row.terms.asset
            deadlines = [
                (
                    elections_end_ms(read.books, action),
                    f"the {change.title}" if change.kept else "its class is exchanged",
                )
                for change, action in pending_changes(read.books, asset)
                if change.endangers_options
            ]
            is_closed = require_asset(read.books, asset).flags & AssetFlag.CLOSED  # Then the expiry waits.
            if 0 < row.terms.expiry_day <= today + _WARNING_DAYS and not is_closed:
                deadlines.append((row.expiry_ms, "it expires"))
            if deadlines and (quantity := row.exercisable(exercise_day(read.books, read.block, asset))):
                deadline_ms, why = min(deadlines)
                what = (
                    f"{_text(read, asset, quantity)} options of grant {row.terms.grant} on {read.labels.asset(asset)}"
                )
                yield TaskLine("exercise_options", row.id, account, deadline_ms, f"exercise {what} before {why}")
        company = read.books.row(CompanyRow, CompanyRow.key(account))
        if company and (
            not company.is_live or any(require_class(read.books, each).unissued for each in company.classes)
        ):
            sentence = "the import of the cap table is unfinished: run `p2pledger captable import` again"
            yield TaskLine("finish_import", account, account, 0, sentence)


def _explain(block: ExecutedBlock, movement: Movement, account: bytes) -> Explanation:
    if movement.purpose is None:
        return Explanation(BusinessCause.ISSUE, detail="imported cap table")
    row: GrantRow = movement.purpose.record
    counterparty = row.company if movement.source is None else None
    return Explanation(BusinessCause.OPTION_EXERCISE, row.terms.grant, subject=row.id, counterparty=counterparty)


CAUSES: Final = MovementCauses(_explain, (GrantRow,))
