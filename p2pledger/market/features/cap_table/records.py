"""Records of SAFEs, notes, warrants and the vesting of issued shares.

A record is the company's statement about an agreement outside the ledger. It holds no units and stops no transfer, so
the company adds and ends it alone. It vests by the functions of grants.

A split reads no records. A class with records has the product of its split ratios, and each record has that product
as of its own day. Their quotient restates the record whenever it is read.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from fractions import Fraction
from typing import ClassVar, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.conditions import permissions
from p2pledger.market.conditions.certificates import CertificateRow, CompanyRow, Journal, certificate_key, label_id
from p2pledger.market.conditions.options import GrantRow
from p2pledger.market.features.cap_table.grants import IMPORT_DAYS, after_vesting, checked_path, with_conditions
from p2pledger.market.holdings.due import DueKind, schedule, unschedule
from p2pledger.market.rule import BlockContext, Refused, require_account, require_asset
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.cap_table import (
    AddRecord,
    EndRecord,
    GrantOptions,
    RecordEnding,
    RecordKind,
    RecordVesting,
    VestRecord,
)
from p2pledger.primitives.market.cap_table_events import Split
from p2pledger.primitives.market.vesting import LAST_DAY
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.text.dates import DAY_MS

MONEY: Final = re.compile(r"([0-9]+(\.[0-9]{1,10})? [A-Z]{3})?")
"""The pattern of an amount with its currency, such as ``12.50 USD``. It also matches the empty string."""
_MAX_TERM: Final = 10**38
"""The limit on the numerator and denominator of a stored fraction. It is far beyond the ratio of any two quantities."""
_SCHEDULE: Final = ("start_day", "months", "cliff_months", "every_months", "allocation", "conditions")
_OF_SHARES: Final = ("quantity", "exercise_price", "expiry_day", "start_day", "months", "conditions")
_UNUSED: Final = {RecordKind.WARRANT: (), RecordKind.STOCK_VESTING: ("paid", "exercise_price", "expiry_day", "terms")}
"""The fields that must stay unset in a warrant and in a record of vesting shares.

For convertibles, these are the fields in ``_OF_SHARES``.
"""


@dataclass(frozen=True, slots=True)
class RecordRow(PartRow):
    """A SAFE, note, warrant or vesting schedule of issued shares, keyed by ``record_id``.

    ``split_ratio`` is the cumulative split ratio of its class on ``day``. ``due_ms`` is the time at which its expiry
    deletes it. ``accelerated`` is the quantity that vested early, as a fraction in the smallest units of ``day``.
    ``stop_day`` is the last day on which it vests.
    """

    table: ClassVar[Table] = Table.ISSUER_SERVICES
    kind: ClassVar[int] = 79

    terms: AddRecord
    day: int
    split_ratio: str
    due_ms: int
    accelerated: str = "0"
    events: tuple[tuple[str, int], ...] = ()
    stop_day: int = 0

    def has_expired(self, day: int) -> bool:
        return 0 < self.terms.expiry_day < day


@dataclass(frozen=True, slots=True)
class SplitRatio(PartRow):
    """The product of an asset's split ratios since its first cap-table record, as a fraction, keyed by asset."""

    table: ClassVar[Table] = Table.ISSUER_SERVICES
    kind: ClassVar[int] = 80

    ratio: str = "1"


def record_id(company: bytes, label: str) -> bytes:
    """Return a record's identifier. It fits a task's reference, and sorts a company's records together."""
    return company[:16] + label_id(RecordRow, company, label)[:16]


def record_of(books: Books, company: bytes, label: str) -> RecordRow | None:
    return books.row(RecordRow, RecordRow.key(record_id(company, label)))


def _require_record(journal: Journal, label: str) -> RecordRow:
    row = record_of(journal.books, journal.company, label)
    if row is None or row.has_expired(journal.day):
        raise Refused(Reason.BAD_CAP_TABLE_TERMS, f"the company has no open record {label}")
    return row


def _put(journal: Journal, label: str, row: RecordRow | None) -> None:
    books, identifier = journal.books, record_id(journal.company, label)
    if (before := books.row(RecordRow, RecordRow.key(identifier))) and before.due_ms:
        unschedule(books, before.due_ms, DueKind.OPTION_EXPIRY, identifier)
    books.put(RecordRow, RecordRow.key(identifier), row)
    if row and row.due_ms:
        schedule(books, row.due_ms, DueKind.OPTION_EXPIRY, identifier)


def _stored(number: Fraction) -> str:
    return str(min(max(number.limit_denominator(_MAX_TERM), Fraction(1, _MAX_TERM)), _MAX_TERM))


def follow_split(books: Books, event: Split) -> None:
    if row := books.row(SplitRatio, SplitRatio.key(event.asset)):
        ratio = Fraction(row.ratio) * event.numerator / event.denominator
        books.put(SplitRatio, SplitRatio.key(event.asset), SplitRatio(_stored(ratio)))


def splits_since(books: Books, row: RecordRow) -> Fraction:
    """Return how many of today's shares equal one share on the record's day."""
    now = books.row(SplitRatio, SplitRatio.key(row.terms.asset)) if row.terms.asset else None
    return Fraction(now.ratio) / Fraction(row.split_ratio) if now else Fraction(1)


def as_grant(books: Books, row: RecordRow) -> GrantRow:
    """Return a grant with the record's vesting schedule, in today's shares. It ignores ``stop_day``."""
    terms, ratio = row.terms, splits_since(books, row)
    schedule_terms = {name: getattr(terms, name) for name in _SCHEDULE}
    granted = GrantOptions(terms.asset, terms.label, terms.holder, terms.quantity, **schedule_terms)
    share = 10 ** require_asset(books, terms.asset).decimals if terms.asset else 1
    quantity, accelerated = int(terms.quantity * ratio), int(Fraction(row.accelerated) * ratio)
    return GrantRow(terms.company, granted, row.day, share, 0, quantity, accelerated=accelerated, events=row.events)


def vested(books: Books, row: RecordRow, day: int) -> int:
    return as_grant(books, row).vested(min(day, row.stop_day or day))


def apply_record(journal: Journal, terms: AddRecord) -> AddRecord:
    """Validate and write a record. Return its terms as the journal keeps them: with conditions instead of months."""
    books = journal.books
    if terms.company != journal.company:
        raise Refused(Reason.BAD_CAP_TABLE_TERMS, "the record is of another company")
    if terms.holder == journal.company:
        raise Refused(Reason.SAME_ACCOUNT)
    if (earlier := record_of(books, journal.company, terms.label)) and not earlier.has_expired(journal.day):
        raise Refused(Reason.IDENTIFIER_USED, terms.label)
    _require_fields(journal, terms)
    splits = SplitRatio()
    if terms.asset:
        journal.share_class(terms.asset)
        splits = books.row(SplitRatio, SplitRatio.key(terms.asset)) or splits
        books.put(SplitRatio, SplitRatio.key(terms.asset), splits)
    due_ms = terms.expiry_day and (terms.expiry_day + 1) * DAY_MS
    if due_ms and not journal.row.is_live:  # Later entries of the import may still need the row.
        due_ms = max(due_ms, journal.time_ms + IMPORT_DAYS * DAY_MS)
    row = RecordRow(terms, journal.day, splits.ratio, due_ms)
    schedule_terms = with_conditions(as_grant(books, row).terms, journal.day)
    terms = replace(terms, **{name: getattr(schedule_terms, name) for name in _SCHEDULE})
    checked_path(as_grant(books, row := replace(row, terms=terms)))
    _put(journal, terms.label, row)
    if terms.kind is not RecordKind.STOCK_VESTING:
        journal.put(replace(journal.row, has_uncounted_rights=True))
    return terms


def _require_fields(journal: Journal, terms: AddRecord) -> None:
    for name in _UNUSED.get(terms.kind, _OF_SHARES):
        if getattr(terms, name):
            raise Refused(Reason.BAD_CAP_TABLE_TERMS, f"a record of this kind has no {name}")
    if not MONEY.fullmatch(terms.paid) or not MONEY.fullmatch(terms.exercise_price):
        raise Refused(Reason.BAD_CAP_TABLE_TERMS, "paid and exercise_price are written like 1.25 USD")
    if 0 < terms.expiry_day < journal.day or max(terms.expiry_day, terms.start_day) >= LAST_DAY:
        raise Refused(Reason.WRONG_TIME, "the expiry or the vesting start")
    if terms.kind is RecordKind.STOCK_VESTING:
        row = journal.books.row(CertificateRow, certificate_key(journal.company, terms.label))
        stated = terms.asset, terms.holder, terms.quantity
        if row is None or row.ended_ms or (row.terms.asset, row.terms.holder, row.terms.quantity) != stated:
            rule = f"{terms.label} is no live certificate with this class, holder and quantity"
            raise Refused(Reason.BAD_CAP_TABLE_TERMS, rule)
        if not terms.months and not terms.conditions:
            raise Refused(Reason.BAD_VESTING, "give months or conditions")


def apply_vesting(journal: Journal, event: VestRecord) -> None:
    books, row = journal.books, _require_record(journal, event.label)
    if not row.terms.conditions or event.asset != row.terms.asset * bool(event.asset or event.accelerated):
        raise Refused(Reason.BAD_VESTING, "the record does not vest, or is of another class")
    if event.stop:
        if row.stop_day or row.terms.kind is not RecordKind.STOCK_VESTING:
            raise Refused(Reason.BAD_VESTING, "only the running vesting of shares can stop")
        if event.condition or event.day or event.accelerated:
            raise Refused(Reason.BAD_VESTING, "a stop takes no condition, day or acceleration")
        return _put(journal, event.label, replace(row, stop_day=journal.day))
    vesting = RecordVesting(event.asset, event.label, event.condition, event.day, event.accelerated)
    grant = after_vesting(as_grant(books, row), vesting, journal.day)
    row = replace(row, terms=replace(row.terms, start_day=grant.terms.start_day), events=grant.events)
    if event.accelerated:
        row = replace(
            row, accelerated=_stored(Fraction(row.accelerated) + event.accelerated / splits_since(books, row))
        )
    return _put(journal, event.label, row)


def apply_ending(journal: Journal, event: EndRecord) -> None:
    """End a cap-table record. In an imported history, the certificates that replace the record may appear later."""
    books, row, ending = journal.books, _require_record(journal, event.label), event.ending
    kind, is_transfer = row.terms.kind, ending is RecordEnding.TRANSFER
    is_stock, is_converted = kind is RecordKind.STOCK_VESTING, ending is RecordEnding.CONVERSION
    is_whole = is_stock or ending is RecordEnding.RETRACTION or (is_converted and kind is RecordKind.WARRANT)
    faults = {
        "ending": is_stock and (is_transfer or is_converted),
        "successors": bool(event.successors) != is_transfer and not is_converted,
        "balance": bool(event.balance) and is_whole,
        "trigger": bool(event.trigger) and not is_converted,
    }
    for field in (field for field, is_wrong in faults.items() if is_wrong):
        raise Refused(Reason.BAD_CAP_TABLE_TERMS, f"{field} does not fit this record and its ending")
    _put(journal, event.label, None)
    labels = [*event.successors * is_transfer, *[event.balance] * bool(event.balance)]
    heirs = [_require_record(journal, label) for label in dict.fromkeys(labels)]
    whole, parts = size_of(books, row), [size_of(books, each) for each in heirs]
    is_sound = len(heirs) == len(labels) and all(each.terms.kind is kind for each in heirs)
    is_sound &= not event.balance or heirs[-1].terms.holder == row.terms.holder
    is_sound &= all(currency == whole[1] for _, currency in parts)
    total = sum(amount for amount, _ in parts)
    if not is_sound or total > whole[0] or (is_transfer and total < whole[0]):
        raise Refused(Reason.BAD_CAP_TABLE_TERMS, f"the successors of {event.label} do not add up to it")


def size_of(books: Books, row: RecordRow) -> tuple[Fraction, str]:
    """Return a record's size: the amount invested with its currency for a convertible, or else the shares in today's
    units.
    """
    if row.terms.kind in (RecordKind.WARRANT, RecordKind.STOCK_VESTING):
        grant = as_grant(books, row)
        return Fraction(grant.quantity, grant.share), ""
    amount, _, currency = row.terms.paid.partition(" ")
    return Fraction(amount or 0), currency


def delete_expired(books: Books, block: BlockContext, reference: bytes) -> None:
    """Delete an expired record, or try again later while an unfinished import may still need it.

    The journal needs no entry, because an expired record counts as absent.
    """
    if (row := books.row(RecordRow, RecordRow.key(reference))) is None:
        return
    if (books.row(CompanyRow, CompanyRow.key(row.terms.company)) or CompanyRow()).is_live:
        books.put(RecordRow, RecordRow.key(reference), None)
    else:
        due_ms = block.time_ms + IMPORT_DAYS * DAY_MS
        books.put(RecordRow, RecordRow.key(reference), replace(row, due_ms=due_ms))
        schedule(books, due_ms, DueKind.OPTION_EXPIRY, reference)


class _SignedByCompany:
    def must_sign(self, books: Books, operation: AddRecord | VestRecord | EndRecord) -> Iterator[bytes]:
        yield operation.company


def _journal(books: Books, block: BlockContext, operation: AddRecord | VestRecord | EndRecord) -> Journal:
    permissions.require(books, block, operation.company, operation.code)
    journal = Journal.today(books, block, operation.company)
    if not journal.row.classes:
        raise Refused(Reason.NO_SHARE_CLASS, "the company has none")
    return journal


class AddRecordRule(_SignedByCompany):
    """Adds a record to a cap table.

    who may     a company with a share class
    signed by   company
    needs       a label that no open record has; an existing holder; only the fields of its kind; for vesting shares,
                their live certificate
    changes     the record and the journal; a task for its expiry
    refuses     not_permitted, no_share_class, unknown_account, same_account, identifier_used, wrong_time,
                bad_cap_table_terms, bad_vesting
    """

    def execute(self, books: Books, operation: AddRecord, block: BlockContext) -> None:
        journal = _journal(books, block, operation)
        require_account(books, operation.holder)
        journal.append(apply_record(journal, operation))


class VestRecordRule(_SignedByCompany):
    """Records a vesting start, a vesting event or an acceleration of a record, or stops its vesting.

    who may     a company with a share class
    signed by   company
    needs       an open record that vests; a condition that its terms lead to on that day, or enough unvested shares
    changes     the record and the journal
    refuses     not_permitted, no_share_class, bad_cap_table_terms, wrong_time, bad_vesting
    """

    def execute(self, books: Books, operation: VestRecord, block: BlockContext) -> None:
        journal = _journal(books, block, operation)
        before = vested(books, _require_record(journal, operation.label), journal.day)
        event = replace(operation, day=operation.day or journal.day) if operation.condition else operation
        apply_vesting(journal, event)
        if event.accelerated > max(0, vested(books, _require_record(journal, event.label), journal.day) - before):
            raise Refused(Reason.BAD_VESTING, "fewer shares are unvested")
        journal.append(event)


class EndRecordRule(_SignedByCompany):
    """Ends a record.

    who may     a company with a share class
    signed by   company
    needs       an open record; for a conversion, certificates that exist; for a transfer or a balance, records of the
                same kind that add up to it
    changes     the record is deleted; the journal
    refuses     not_permitted, no_share_class, bad_cap_table_terms
    """

    def execute(self, books: Books, operation: EndRecord, block: BlockContext) -> None:
        journal = _journal(books, block, operation)
        apply_ending(journal, operation)
        for label in operation.successors if operation.ending is RecordEnding.CONVERSION else ():
            if books.row(CertificateRow, certificate_key(operation.company, label)) is None:
                raise Refused(Reason.BAD_CAP_TABLE_TERMS, f"the company has no certificate {label}")
        journal.append(operation)
