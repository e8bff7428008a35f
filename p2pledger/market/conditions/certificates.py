"""Share certificates, the journal of their company, and the guards that keep both consistent with the holdings.

Every change of a cap table is an *event* (``primitives/market/cap_table_events.py``). One function applies each kind to
the rows, and ``append`` numbers it in the company's journal. The same functions serve the ledger's own business, an
imported history, and a reader who replays the journal up to a date.

The certificates of a holding add up to all its units, free or not, plus the imported shares that are not issued yet.
The only exception is a holding from before its asset became a class, until a task or a movement reaches it. Shares
leave the oldest certificates first. A reorganisation bypasses the guard, and restates the certificates afterwards.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from hashlib import sha256
from typing import ClassVar, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.conditions.instruments import circulating, registers_of
from p2pledger.market.holdings.flags import AssetFlag
from p2pledger.market.holdings.movement import Cause, Movement
from p2pledger.market.rule import BlockContext, Refused, require_amount, require_no_overflow
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.cap_table import ExerciseOptions, IssueImported, SetShareClass
from p2pledger.primitives.market.cap_table_events import (
    MAX_CERTIFICATES,
    MAX_PAST_CERTIFICATES,
    Certificates,
    Event,
    NewCertificate,
    Occasion,
    encode_event,
)
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.text.dates import DAY_MS

_SERIAL: Final = re.compile(r"[0-9]+\Z")
_CERTIFIED_BY_RULE: Final = frozenset({ExerciseOptions.code, IssueImported.code})
"""The operations whose rules issue the certificates for their new shares themselves."""
_NOTES: Final = {
    Cause.ORDER: "regulatory order",
    Cause.ARRIVAL: "from another register",
    Cause.DEPARTURE: "to another register",
}


@dataclass(frozen=True, slots=True)
class CompanyRow(PartRow):
    """A company with a cap table, keyed by its issuer's account.

    The company is *live* from its first journal entry that was not imported. After that, no more history can be
    imported.

    ``serial`` is the highest number in a certificate's label, and ``digest`` the hash of the ``imported`` entries.
    """

    table: ClassVar[Table] = Table.ISSUER_SERVICES
    kind: ClassVar[int] = 70

    classes: tuple[bytes, ...] = ()
    entries: int = 0
    last_day: int = 0
    serial: int = 0
    is_live: bool = False
    imported: int = 0
    digest: bytes = b""
    name: str = ""
    has_uncounted_rights: bool = False


@dataclass(frozen=True, slots=True)
class ClassRow(PartRow):
    """A share class, keyed by asset: its terms, and the sums of its ``HolderRow`` rows.

    ``max_grant`` and ``max_price`` are upper bounds on the quantity and price of its option grants, so that a split can
    be checked without reading the grants. While ``is_certifying``, a task issues certificates for the existing
    holdings, and ``cursor`` is the last holding that it has done.
    """

    table: ClassVar[Table] = Table.ISSUER_SERVICES
    kind: ClassVar[int] = 71

    company: bytes
    terms: SetShareClass
    shares: int = 0
    unissued: int = 0
    options: int = 0
    max_grant: int = 0
    max_price: int = 0
    is_certifying: bool = False
    cursor: bytes = b""


@dataclass(frozen=True, slots=True)
class HolderRow(PartRow):
    """One holder's position in a share class, keyed by asset and account.

    It has the live certificates as (label, quantity), oldest first, and the number of options.
    """

    table: ClassVar[Table] = Table.ISSUER_SERVICES
    kind: ClassVar[int] = 72

    certificates: tuple[tuple[str, int], ...] = ()
    unissued: int = 0
    options: int = 0

    @property
    def shares(self) -> int:
        return sum(quantity for _, quantity in self.certificates)


@dataclass(frozen=True, slots=True)
class CertificateRow(PartRow):
    """A share certificate, keyed by ``label_id``.

    ``ended_ms`` is the block time at which it was cancelled or replaced, and 0 while it is live.
    """

    table: ClassVar[Table] = Table.ISSUER_SERVICES
    kind: ClassVar[int] = 73

    company: bytes
    terms: NewCertificate
    day: int
    occasion: Occasion
    predecessors: tuple[str, ...]
    ended_ms: int = 0
    ended_day: int = 0
    ended_by: Occasion = Occasion.ISSUE
    successors: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class EntryRow(PartRow):
    """An entry in a company's journal, keyed by ``entry_key``: the encoded event, its date and its block time."""

    table: ClassVar[Table] = Table.ISSUER_SERVICES
    kind: ClassVar[int] = 74

    day: int
    time_ms: int
    event: bytes


@dataclass(frozen=True, slots=True)
class Journal:
    """The context of a cap table event: the books, the company, the event's date and the block's time."""

    books: Books
    company: bytes
    day: int
    time_ms: int

    @classmethod
    def today(cls, books: Books, block: BlockContext, company: bytes) -> Journal:
        return cls(books, company, block.time_ms // DAY_MS, block.time_ms)

    @property
    def row(self) -> CompanyRow:
        return self.books.row(CompanyRow, CompanyRow.key(self.company)) or CompanyRow()

    def put(self, row: CompanyRow) -> None:
        self.books.put(CompanyRow, CompanyRow.key(self.company), row)

    def append(self, event: Event, *, is_imported: bool = False) -> None:
        """Append an event to the company's journal. The caller has already applied it to the rows."""
        row = self.row
        self.put(replace(row, entries=row.entries + 1, last_day=self.day, is_live=not is_imported))
        entry = EntryRow(self.day, self.time_ms, encode_event(event))
        self.books.put(EntryRow, entry_key(self.company, row.entries + 1), entry)

    def share_class(self, asset: bytes) -> ClassRow:
        """Return a class of this company, or refuse with ``no_share_class``."""
        row = require_class(self.books, asset)
        if row.company != self.company:
            raise Refused(Reason.NO_SHARE_CLASS, f"{asset_text(asset)} is of another company")
        return row

    def holder(self, asset: bytes, account: bytes) -> HolderRow:
        return self.books.row(HolderRow, HolderRow.key(asset, account)) or HolderRow()

    def put_holder(self, asset: bytes, account: bytes, row: HolderRow) -> None:
        """Write a holder's row, and update the share class's totals of shares and options."""
        before, sums = self.holder(asset, account), self.share_class(asset)
        shares, options = sums.shares + row.shares - before.shares, sums.options + row.options - before.options
        require_no_overflow(max(shares, options), 0)
        unissued = sums.unissued + row.unissued - before.unissued
        put_class(self.books, replace(sums, shares=shares, options=options, unissued=unissued))
        key = HolderRow.key(asset, account)
        self.books.put(HolderRow, key, row if row.certificates or row.options else None)


@dataclass(frozen=True, slots=True)
class GrantOfClass(PartRow):
    """An index of the option grants that have outstanding options, keyed by asset and ``grant_id``."""

    table: ClassVar[Table] = Table.ISSUER_SERVICES
    kind: ClassVar[int] = 77


def entry_key(company: bytes, number: int) -> bytes:
    """Return a journal entry's key.

    The key ends with a non-zero byte. The history index drops trailing zeros from the key of a retired row, and would
    otherwise cut the entry's number.
    """
    return EntryRow.key(company, number.to_bytes(8, "big"), b"\1")


def label_id(kind: type[PartRow], company: bytes, label: str) -> bytes:
    """Return the identifier of a company's certificate, grant or pool."""
    return sha256(b"p2pledger cap table" + kind.prefix(company) + label.encode()).digest()


def certificate_key(company: bytes, label: str) -> bytes:
    return CertificateRow.key(label_id(CertificateRow, company, label))


def class_of(books: Books, asset: bytes) -> ClassRow | None:
    return books.row(ClassRow, ClassRow.key(asset))


def require_class(books: Books, asset: bytes) -> ClassRow:
    if (row := class_of(books, asset)) is None:
        raise Refused(Reason.NO_SHARE_CLASS, asset_text(asset))
    return row


def put_class(books: Books, row: ClassRow) -> None:
    books.put(ClassRow, ClassRow.key(row.terms.asset), row)


def serial_of(label: str) -> int:
    """Return the number at the end of a label, or 0."""
    return int(found[0]) if (found := _SERIAL.search(label)) else 0


def apply_certificates(journal: Journal, event: Certificates, *, is_unissued: bool = False) -> None:
    """Cancel and issue the certificates that an event lists, or refuse with ``bad_history``.

    ``is_unissued`` marks imported certificates whose shares have not been issued on the ledger yet.
    """
    books, changed = journal.books, dict[tuple[bytes, bytes], dict[str, int]]()

    def held_by(terms: NewCertificate) -> dict[str, int]:
        if (holding := (terms.asset, terms.holder)) not in changed:
            changed[holding] = dict(journal.holder(*holding).certificates)
        return changed[holding]

    ended = {}
    for label in event.ended:
        key = certificate_key(journal.company, label)
        if (row := books.row(CertificateRow, key)) is None or row.ended_ms:
            raise Refused(Reason.BAD_HISTORY, f"{label} is not live")
        successors = tuple(each.label for each in event.issued if each.balance_of in ("", label))
        ended[label] = row.terms
        del held_by(row.terms)[label]
        row = replace(row, ended_ms=journal.time_ms, ended_day=journal.day, ended_by=event.occasion)
        books.put(CertificateRow, key, replace(row, successors=successors))
    _require_balanced(event, ended)
    for terms in event.issued:
        require_amount(terms.quantity)
        key = certificate_key(journal.company, terms.label)
        if books.row(CertificateRow, key) is not None:
            raise Refused(Reason.IDENTIFIER_USED, terms.label)
        predecessors = (terms.balance_of,) if terms.balance_of else event.ended
        books.put(
            CertificateRow, key, CertificateRow(journal.company, terms, journal.day, event.occasion, predecessors)
        )
        held_by(terms)[terms.label] = terms.quantity
    for holding, held in changed.items():  # Those of ended certificates come first, so no sum overflows on the way.
        if len(held) > MAX_PAST_CERTIFICATES:
            raise Refused(Reason.BAD_HISTORY, f"a holder has more than {MAX_PAST_CERTIFICATES} certificates")
        before = journal.holder(*holding)
        unissued = sum(held.values()) if is_unissued else before.unissued
        journal.put_holder(*holding, HolderRow(tuple(held.items()), unissued, before.options))
    serial = max((serial_of(each.label) for each in event.issued), default=0)
    if serial > journal.row.serial:
        journal.put(replace(journal.row, serial=serial))


def _require_balanced(event: Certificates, ended: dict[str, NewCertificate]) -> None:
    balances = [each for each in event.issued if each.balance_of]
    results = [each for each in event.issued if not each.balance_of]
    is_sound = len({each.balance_of for each in balances}) == len(balances)
    for each in balances:
        source = ended.get(each.balance_of)
        is_sound &= source is not None and (source.asset, source.holder) == (each.asset, each.holder)
        is_sound &= source is not None and each.quantity < source.quantity
    if event.occasion in (Occasion.ISSUE, Occasion.EXERCISE):
        is_sound &= bool(results) and not ended
    elif event.occasion in (Occasion.TRANSFER, Occasion.REISSUE):
        is_sound &= len({each.asset for each in (*ended.values(), *event.issued)}) == 1
        is_sound &= sum(each.quantity for each in event.issued) == sum(each.quantity for each in ended.values())
    else:
        is_sound &= bool(ended) and (event.occasion in (Occasion.SPLIT, Occasion.CONVERSION) or not results)
    if not is_sound:
        raise Refused(Reason.BAD_HISTORY, f"the {event.occasion.name.lower()} does not add up")


def certify(
    journal: Journal, occasion: Occasion, ended: Iterable[str], issued: Sequence[NewCertificate], note: str = ""
) -> None:
    """Apply and journal a change of certificates that the ledger makes itself, and label the new certificates."""
    labelled = tuple(
        replace(each, label=f"{journal.share_class(each.asset).terms.prefix}-{serial}")
        for serial, each in enumerate(issued, journal.row.serial + 1)
    )
    event = Certificates(occasion, tuple(ended), labelled, note)
    apply_certificates(journal, event)
    journal.append(event)


def make_room(journal: Journal, asset: bytes, account: bytes, more: int = 1) -> None:
    """Merge a holding's newest certificates until ``more`` new ones fit under the limit per holding."""
    while len(held := journal.holder(asset, account).certificates) + more > MAX_CERTIFICATES:
        newer = dict(held[-MAX_CERTIFICATES // 2 :])
        merged = NewCertificate("", asset, account, sum(newer.values()))
        certify(journal, Occasion.REISSUE, newer, [merged], "consolidation")


def pass_title(
    journal: Journal, asset: bytes, source: bytes | None, target: bytes | None, quantity: int, note: str = ""
) -> None:
    """Record an issue, a transfer or a cancellation of shares."""
    ended, issued = [], []
    if target is not None:
        make_room(journal, asset, target)
        issued.append(NewCertificate("", asset, target, quantity))
    if source is not None:
        make_room(journal, asset, source, 0)
        for label, held in journal.holder(asset, source).certificates:
            ended.append(label)
            if held > quantity:
                issued.append(NewCertificate("", asset, source, held - quantity, label))
            if (quantity := quantity - held) <= 0:
                break
    occasion = Occasion.ISSUE if source is None else Occasion.CANCELLATION if target is None else Occasion.TRANSFER
    certify(journal, occasion, ended, issued, note)


def reconcile(journal: Journal, asset: bytes, account: bytes, units: int, note: str = "opening holding") -> None:
    """Issue or cancel certificates until they add up to the account's ``units``."""
    row = journal.holder(asset, account)
    if lacking := units + row.unissued - row.shares:
        source, target = (None, account) if lacking > 0 else (account, None)
        pass_title(journal, asset, source, target, abs(lacking), note)


class CertificateGuard:
    """Cancels and issues certificates whenever title to shares passes. It never refuses a movement.

    asks        when units of a share class are created, destroyed or change accounts
    refuses     nothing
    """

    asset_flags = int(AssetFlag.CERTIFICATED)
    account_flags = 0

    def leaving(self, books: Books, block: BlockContext, movement: Movement) -> None:
        pass

    def entering(self, books: Books, block: BlockContext, movement: Movement) -> None:
        pass

    def moved(self, books: Books, block: BlockContext, movement: Movement) -> None:
        asset, source, target, amount = movement.asset, movement.source, movement.target, movement.amount
        if source == target or (source is None and movement.operation in _CERTIFIED_BY_RULE):
            return
        row = require_class(books, asset)
        journal = Journal.today(books, block, row.company)
        for account, change in ((source, -amount), (target, amount)) if row.is_certifying else ():
            if account is not None:
                reconcile(journal, asset, account, books.holding(asset, account).total - change)
        pass_title(journal, asset, source, target, amount, _NOTES.get(movement.cause, ""))


def require_authorised(
    books: Books, block: BlockContext, asset: bytes, more: int = 0, *, own_limit_only: bool = False
) -> None:
    """Refuse with ``above_authorised`` if shares, options and ``more`` units exceed the authorised shares.

    The same share may be a class in several registers. Each register's limit then applies to the total of all of them.
    """
    registers = registers_of(books, block, asset)
    classes = {name: row for name in registers if (row := class_of(books, name)) is not None}
    if not classes:
        return
    used = {name: circulating(books, name) + (more if name == asset else 0) for name in registers}
    for name, row in classes.items():
        used[name] += row.unissued + row.options
        require_no_overflow(used[name], 0)
    total = sum(used[name] * unit for name, unit in registers.items())
    for name, row in classes.items():
        if (name == asset or not own_limit_only) and 0 < row.terms.authorised * registers[name] < total:
            raise Refused(Reason.ABOVE_AUTHORISED, f"authorised shares of {asset_text(name)}")


class AuthorisedGuard:
    """Keeps the shares and options of a class within its authorised shares, so that every option can be exercised.

    asks        when units are issued
    refuses     above_authorised
    """

    def validate(self, books: Books, block: BlockContext, movement: Movement) -> None:
        if movement.cause is not Cause.CREATION or movement.operation in _CERTIFIED_BY_RULE:
            return
        require_authorised(books, block, movement.asset, movement.amount)
