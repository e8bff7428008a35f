"""The responses of the views of cap tables. Quantities and prices are exact decimal texts, and days are UTC days."""

from __future__ import annotations

from p2pledger.primitives.deferred import dataclass


@dataclass(frozen=True, slots=True)
class ShareClassLine:
    """A share class. ``authorised`` is empty if unlimited. One share converts into ``ratio`` shares of ``converts_to``.

    ``fully_diluted`` counts its shares, its options and the ``available`` part of its pools, after all conversions.
    ``unissued``: the part of ``outstanding`` that an unfinished import has certified, but not issued yet.
    ``treasury`` shares are in the company's own account. They are neither outstanding nor part of ``fully_diluted``.
    """

    asset: bytes
    name: str
    decimals: int
    is_preferred: bool
    authorised: str
    converts_to: bytes
    ratio: str
    outstanding: str
    options: str
    available: str
    fully_diluted: str
    unissued: str
    treasury: str


@dataclass(frozen=True, slots=True)
class OptionPoolLine:
    """An option pool. ``fully_diluted`` counts its ``available`` shares after all conversions."""

    name: str
    asset: bytes
    reserved: str
    options: str
    exercised: str
    available: str
    fully_diluted: str


@dataclass(frozen=True, slots=True)
class HeldCertificate:
    label: str
    quantity: str


@dataclass(frozen=True, slots=True)
class StakeLine:
    """One account's shares and options of one class. ``name`` is that of its party, if it has one."""

    account: bytes
    name: str
    asset: bytes
    shares: str
    options: str
    fully_diluted: str
    unissued: str
    certificates: tuple[HeldCertificate, ...]


@dataclass(frozen=True, slots=True)
class CapTable:
    """A company's totals, and a page of the stakes that the reader may see, by class and account.

    ``is_complete`` is false while an import runs, or while the holders of a new class get their first certificates.
    ``entries`` counts the entries of the company's journal. The first ``imported`` of them were imported, and
    ``digest`` is their hash. With ``has_uncounted_rights``, fully diluted figures leave out warrants, convertibles or
    appreciation rights.
    """

    company: bytes
    name: str
    day: int
    is_live: bool
    is_complete: bool
    entries: int
    imported: int
    digest: bytes
    outstanding: str
    fully_diluted: str
    classes: tuple[ShareClassLine, ...]
    pools: tuple[OptionPoolLine, ...]
    stakes: tuple[StakeLine, ...]
    next: bytes
    has_uncounted_rights: bool


@dataclass(frozen=True, slots=True)
class CertificateLine:
    """A share certificate. ``issued_by`` and ``ended_by`` name the cause, such as transfer.

    ``ended_by`` is empty while the certificate is live.
    """

    label: str
    asset: bytes
    holder: bytes
    quantity: str
    price: str
    day: int
    issued_by: str
    predecessors: tuple[str, ...]
    ended_day: int
    ended_by: str
    successors: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class GrantLine:
    """The state of an option grant on a given day, adjusted for splits.

    ``vested`` includes ``exercised``. ``expiry_day`` is 0 for never.
    """

    label: str
    asset: bytes
    holder: bytes
    kind: str
    pool: str
    day: int
    expiry_day: int
    price: str
    money: bytes
    quantity: str
    vested: str
    exercised: str
    cancelled: str
    outstanding: str
    exercisable: str


@dataclass(frozen=True, slots=True)
class InstalmentLine:
    day: int
    quantity: str
    total: str


@dataclass(frozen=True, slots=True)
class Vesting:
    """An option grant with its past and future instalments. ``awaits`` names the vesting start or events that have yet
    to be recorded.

    ``accelerated`` options have vested in addition. They and the cancelled ones shorten the schedule from its end.
    """

    grant: GrantLine
    day: int
    accelerated: str
    instalments: tuple[InstalmentLine, ...]
    awaits: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Grants:
    """A page of the open grants that the reader may see, as of ``day``."""

    day: int
    lines: tuple[GrantLine, ...]
    next: bytes


@dataclass(frozen=True, slots=True)
class RecordLine:
    """A SAFE, convertible, warrant or share vesting on a given day, adjusted for splits. ``kind`` is safe, note,
    convertible, warrant or stock_vesting.

    ``asset``, ``quantity`` and ``vested`` are empty where it names no class or no shares. ``paid`` and
    ``exercise_price`` have an amount and a currency. ``last_vesting_day`` is that of the last dated instalment, or
    the day on which vesting ``has_stopped``. ``details`` is JSON with the full terms of an imported record.
    """

    label: str
    kind: str
    holder: bytes
    asset: bytes
    day: int
    quantity: str
    vested: str
    last_vesting_day: int
    has_stopped: bool
    awaits: tuple[str, ...]
    paid: str
    exercise_price: str
    expiry_day: int
    terms: str
    details: str


@dataclass(frozen=True, slots=True)
class Records:
    """A page of the open SAFEs, convertibles, warrants and share vestings that the reader may see, as of ``day``."""

    day: int
    lines: tuple[RecordLine, ...]
    next: bytes


@dataclass(frozen=True, slots=True)
class IssuedLine:
    label: str
    asset: bytes
    holder: bytes
    quantity: str


@dataclass(frozen=True, slots=True)
class JournalLine:
    """An entry of a company's journal. ``event`` is its exact encoding, and the fields before it describe that.

    ``kind`` is the cause of a change of certificates, such as transfer, or company, share_class, pool, class_split,
    grant, vesting, option_exercise, option_cancellation, grant_split, leaver, record or record_end. ``subject`` names
    the class, pool, grant or record.
    """

    number: int
    day: int
    is_imported: bool
    kind: str
    subject: str
    asset: bytes
    quantity: str
    note: str
    ended: tuple[str, ...]
    issued: tuple[IssuedLine, ...]
    event: bytes


@dataclass(frozen=True, slots=True)
class JournalPage:
    """A page of a company's journal.

    ``entries`` is the journal's total length. The next page begins after the last line.
    """

    entries: int
    lines: tuple[JournalLine, ...]
