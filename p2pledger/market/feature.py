"""The declaration of a feature: everything that block execution, views and reports need to know about it.

Each folder of ``features/`` exports one ``Feature``, and ``catalogue.py`` lists them. No report has a default, so a new
feature has to decide what it adds to each report. docs/internals/adding-a-feature.md is the guide.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import asdict
from enum import Enum, auto
from functools import cached_property
from itertools import chain
from operator import attrgetter
from typing import Any, Final, Literal, Protocol

from p2pledger.engine.ledger.books import Books, Readable, Row
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.conditions.parties import signer_of
from p2pledger.market.conditions.reorganisations import Change
from p2pledger.market.holdings.buckets import Spot
from p2pledger.market.holdings.due import DueKind
from p2pledger.market.holdings.movement import Movement
from p2pledger.market.reading.access import Reading
from p2pledger.market.reading.causes import ExecutedBlock, Explanation, Original
from p2pledger.market.reading.indexes import Index, IndexesByTable, by_table
from p2pledger.market.reading.readers import Visibility
from p2pledger.market.rule import BlockContext, Rule
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import Fields, Value
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.responses.views import TaskLine
from p2pledger.primitives.schema.schemas import Operation, SchemaFields


class Handler(Protocol):
    """Runs one scheduled task and returns its cost, where 1 is the cost of settling a leg. It must not refuse."""

    def __call__(self, books: Books, block: BlockContext, reference: bytes, /) -> int: ...


class Withdraw(Protocol):
    """Ends an encumbrance and frees all of its units, so that a regulatory order can take some of them."""

    def __call__(self, books: Books, block: BlockContext, reference: bytes, /) -> None: ...


class Reduce(Protocol):
    """Frees at least ``amount`` of an encumbrance's units, and keeps the rest encumbered.

    If that is not possible, it changes nothing and returns False.
    """

    def __call__(self, books: Books, block: BlockContext, reference: bytes, asset: bytes, amount: int, /) -> bool: ...


class PassTitle(Protocol):
    """Records that an amount of the encumbered units now belongs to the target. The caller moves the units."""

    def __call__(
        self, books: Books, reference: bytes, source: bytes, target: bytes, amount: int, asset: bytes, /
    ) -> None: ...


@dataclass(frozen=True, slots=True)
class Encumbrancer:
    """A kind of object that holds units of an account in a bucket, under its 32-byte reference.

    ``name``        the word for it in positions and account statements
    ``table``       the table of its row
    ``withdraw``    how a regulatory order ends it; None if it is a prior right, which the order respects
    ``pass_title``  how it records a new owner of its units; None if its row names no owner
    ``takers``      the accounts that receive something in exchange for the units; None if there is no exchange
    ``key``         the key of its row, given the reference
    ``reduce``      what an order tries before ``withdraw``; None if it always ends the whole object
    """

    name: str
    bucket: Bucket
    table: Table
    withdraw: Withdraw | None = None
    pass_title: PassTitle | None = None
    takers: Callable[[Books, bytes], Iterable[bytes]] | None = None
    key: Callable[[bytes], bytes] = bytes
    reduce: Reduce | None = None


@dataclass(frozen=True, slots=True)
class View:
    """A named query over one version of the state.

    ``respond`` reads the ``arguments`` in order from its ``Fields``, and returns a frozen dataclass.

    ``audience`` states who gets an answer in a closed network. ``respond`` enforces it through ``Reading.scope``.
    ``facts`` converts a response to named strings, which lets a scenario check a view that takes one identifier.
    """

    name: str
    respond: Callable[[Reading, Fields], object]
    arguments: SchemaFields
    audience: Visibility
    facts: Callable[[Any], dict[str, str]] | None = None


def texts_of(response: Any) -> dict[str, str]:
    """Return the string fields of a view's response, by name. It can serve as a ``View.facts`` function."""
    return {name: value for name, value in asdict(response).items() if isinstance(value, str)}


class Viewer(Protocol):
    """Answers views for one reader of the explorer. ``visible`` returns None where the reader is not entitled."""

    @property
    def read(self) -> Reading: ...

    def view(self, name: str, *arguments: Value) -> Any: ...

    def visible(self, name: str, *arguments: Value) -> Any: ...


@dataclass(frozen=True, slots=True)
class DecisionKind:
    """A kind of decision that the web explorer asks of an investor, with its subject and the commands to answer.

    ``tasks``     the values of ``TaskLine.what``, among this feature's tasks, that ask for such a decision
    ``subject``   the field of the HTTP response that holds the subject
    ``response``  the type of that field
    ``explain``   (viewer, task, the account as a command names it): the subject, and the command for each choice,
                  without ``p2pledger``. Words in capitals stand for the investor's own values
    """

    tasks: tuple[str, ...]
    subject: str
    response: type
    explain: Callable[[Viewer, TaskLine, str], tuple[object, dict[str, str]]]


@dataclass(frozen=True, slots=True)
class Explorer:
    """The pages that a feature adds to the web explorer. ``static/extensions.js`` loads them.

    ``script``  names its files there: ``pages/SCRIPT.js``, and ``words/SCRIPT/`` for its translations
    ``pages``   the pages that the script shows
    """

    script: str
    pages: tuple[str, ...]
    decisions: tuple[DecisionKind, ...]


@dataclass(frozen=True, slots=True)
class Identified:
    """A kind of record whose key is its identifier, and which users may name by a prefix (``overview/identifiers.py``).

    ``name``             the word for it, as in the ``Reference`` fields of operations
    ``sides``            the accounts that describe a record. Unless ``may_read`` decides, their readers may find it
    ``may_read``         (read, identifier, row): whether this reader of a closed network may find it
    ``is_open_by_name``  anybody who knows 16 digits may find it
    """

    name: str
    row: Any
    sides: Callable[[Any], tuple[bytes, ...]]
    may_read: Callable[[Reading, bytes, Any], object] | None = None
    is_open_by_name: bool = False

    @property
    def prefix(self) -> bytes:
        return bytes(self.row.prefix()) if issubclass(self.row, PartRow) else b""


def is_public(read: Reading, identifier: bytes, row: Any) -> bool:
    """Allow every reader to find a record. Use it as ``Identified.may_read`` for public records."""
    return True


@dataclass(frozen=True, slots=True)
class StatusEvents:
    """Declares that status changes of a kind of row are reported as events to the ``accounts`` concerned.

    Account statements name their lines after these events. The row's table needs a ``DealingKind``.
    """

    row: type[Row]
    status: Callable[[Any], str]
    accounts: Callable[[Books, bytes, Any], Iterable[bytes]]


@dataclass(frozen=True, slots=True)
class MovementCauses:
    """Explains the feature's movements for statements, events and exports (``market/history/causes.py``).

    ``explain``    (block, movement, account): the business cause from the side of one account
    ``purposes``   the types of the records that its rules attach to movements as their ``Purpose``
    ``reference``  (block, identifier): the reference that all sides gave to one of its records, else empty
    ``original``   (block, identifier): the instruction that the feature replaced by this one, else None
    """

    explain: Callable[[ExecutedBlock, Movement, bytes], Explanation]
    purposes: tuple[type, ...] = ()
    reference: Callable[[ExecutedBlock, bytes], str] | None = None
    original: Callable[[ExecutedBlock, bytes], Original | None] | None = None


@dataclass(frozen=True, slots=True)
class Receivable:
    """An entry of the exposure report, in smallest units.

    The column ``secured`` is collateral, and ``conditional`` is set aside for a claim that may arise. The other columns
    are debts.

    ``creditor_name`` replaces the name of the creditor's party.
    """

    creditor: bytes
    debtor: bytes
    asset: bytes
    column: Literal["trades", "payments", "loans", "overdue", "secured", "conditional"]
    amount: int
    creditor_name: str = ""


@dataclass(frozen=True, slots=True)
class CashFlow:
    """An entry of the cash ladder, in smallest units: positive if received, negative if paid.

    A ``day`` in the past counts as today. The ladder drops flows of securities, and lists those that are not
    ``is_agreed`` without adding them to the balance.
    """

    asset: bytes
    day: int
    amount: int
    source: str
    is_agreed: bool = True


@dataclass(frozen=True, slots=True)
class UnknownFlows:
    """Names a contract or a bond whose later cash flows depend on a value that is not published yet."""

    reference: bytes
    kind: Literal["contract", "bond"] = "contract"


LONG_AGO_MS: Final = 1
"""A finish time so early that a row with it may be retired from the state at once."""
ROW_COST: Final = 32
"""The amount that the retention sweep's budget is charged for each row that Python reads or retires."""


@dataclass(frozen=True, slots=True)
class Retention:
    """A kind of row that leaves the state once it is finished and the retention period has passed (``sweep.py``).

    ``finished_ms``  (books, key, row): when it finished. None while it is open or needed. 0 if the time is unknown: the
                     period then counts from when the sweep first saw the row with this value. It writes nothing
    ``retire``       (books, block, key, row): deletes it, its dependants and its index rows, and returns the cost in
                     rows. It may do a bounded part, and is then called again. If it writes nothing, the row stays
                     until a later pass
    ``is_in_core``   ``Branch.sweep`` visits most of these rows. Reading one costs 1 instead of ``ROW_COST``, and
                     ``retire`` returns its cost in those units
    ``gate``         the version gate that adds this kind to the sweep
    """

    row: type[Row]
    finished_ms: Callable[[Books, bytes, Any], int | None]
    retire: Callable[[Books, BlockContext, bytes, Any], int]
    is_in_core: bool = False
    gate: Gate = Gate.RETENTION


class Stage(Enum):
    """The stages in which a reorganisation visits features' rows (``features/corporate_actions/reorganising.py``)."""

    CHECK = auto()
    """The first stage, which also runs for a voluntary reorganisation.

    A refusal here makes the reorganisation lapse. Use this stage only for objects that no holder can create at will.
    """
    FUND = auto()
    """The stage that adds up the funding needed for claims other than positions (``add_needs``).

    It exists from rules version 6 on. The reorganisation may still lapse.
    """
    CANCEL = auto()
    """The stage that cancels resting business, such as open orders, and frees its units.

    Only under rules version 5 may the reorganisation still lapse.
    """
    PREPARE = auto()
    """The last stage before positions are converted. They are still in the old units, and must not be changed.

    The reorganisation is now certain to take effect.
    """
    RESTATE = auto()
    """The first stage after positions have been converted to the new units. It rewrites the rows that guards read."""
    FOLLOW = auto()
    """The last stage of a reorganisation. It rewrites all remaining rows, and may move units."""


@dataclass(frozen=True, slots=True)
class Follower[RowT: Row]:
    """A kind of row that holds quantities or prices of an asset, and so must follow its reorganisation.

    ``visit``   (books, block, change, key, row): called once for each row whose key or value contains the asset's 16
                bytes or its name, in key order. It checks that the row is open and concerns ``change.asset``. It may do
                a bounded part and return True to be called again. Except in CHECK it must not refuse (see
                ``move.force``). If it writes rows in new units that would be visited later, it calls ``change.skip``
    ``prefix``  the prefix of an asset's rows, if their keys allow it. Otherwise the kind needs an index by asset
                (``reading/asset_indexes.py``), which leaves out finished rows; without one, all of its rows are scanned
    ``gate``    the gate that adds it. It runs after the older followers of its stage, whose numbers are stored
    """

    row: type[RowT]
    stage: Stage
    visit: Callable[[Books, BlockContext, Change, bytes, RowT], bool | None]
    prefix: Callable[[bytes], bytes] | None = None
    gate: Gate | None = None


@dataclass(frozen=True, slots=True)
class Busy:
    """A feature's check that delays an asset's mandatory reorganisation while its tasks still work on the asset.

    ``is_busy`` must be cheap to call.
    """

    is_busy: Callable[[Books, bytes], bool]


@dataclass(frozen=True, slots=True)
class ElectionFollower:
    """A feature's hook that adjusts claims on an account's units when the account elects a reorganisation's option.

    ``visit``   (books, block, change, account, units): called before these units are exchanged for the elected option.
                It must not refuse. It may do a bounded part and return True to be called again
    """

    visit: Callable[[Books, BlockContext, Change, bytes, int], bool]


@dataclass(frozen=True, slots=True)
class NotApplicable:
    """A marker for a field of ``Feature`` that does not apply to the feature, with the reason."""

    why: str


type Invariant = Callable[[Readable], Iterable[object]]
"""Yields one finding for each inconsistency in a state. It may read every row."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Feature:
    """One feature of the ledger.

    ``tasks`` and ``cash_ladder`` get the accounts of one party, which the reader is entitled to read. ``exposure``
    covers all parties, so it must check each entry against ``Reading.scope``.
    """

    name: str
    rows: tuple[type[Row], ...]
    rules: Mapping[type[Operation], Rule[Any]]
    scheduled_tasks: Mapping[DueKind, Handler]
    views: tuple[View, ...]
    indexes: tuple[Index[Any], ...]
    invariants: tuple[Invariant, ...]
    encumbrancers: tuple[Encumbrancer, ...] | NotApplicable
    tasks: Callable[[Reading, set[bytes]], Iterable[TaskLine]] | NotApplicable
    statement: tuple[StatusEvents | MovementCauses, ...] | NotApplicable
    exposure: Callable[[Reading], Iterable[Receivable]] | NotApplicable
    cash_ladder: Callable[[Reading, set[bytes]], Iterable[CashFlow | UnknownFlows]] | NotApplicable
    retention: tuple[Retention, ...] | NotApplicable
    reorganisation: tuple[Follower[Any] | ElectionFollower | Busy, ...] | NotApplicable
    identifiers: tuple[Identified, ...] = ()
    runs_in_stop: tuple[DueKind, ...] = ()
    """The scheduled tasks that a market-wide stop does not postpone. They move units only under a regulatory order."""
    explorer: Explorer | None = None


@dataclass(frozen=True, slots=True)
class Entry:
    """A feature's place in the catalogue.

    ``declare``  imports the feature and returns its declaration. A few features act on all others: a regulatory order
                 reaches any encumbrance, and a draft holds any operation. These may store the catalogue, but must not
                 read it yet
    ``indexed``  the tables of its ``indexes``. Every block looks for changes in them, also if the feature is not loaded
    """

    declare: Callable[[Catalogue], Feature]
    indexed: tuple[Table, ...] = ()


class Catalogue:
    """All features of a market, and the tables that are built from their declarations.

    A feature is loaded when it is first needed. The search for a rule or a handler stops at the feature that has it,
    and a table's indexes load only their own features. Everything else loads them all.
    """

    def __init__(self, *entries: Entry) -> None:
        self._entries, self._declared = entries, dict[int, Feature]()
        self.rules: Mapping[type[Operation], Rule[Any]] = _MergedTable(self, attrgetter("rules"))
        self.handlers: Mapping[DueKind, Handler] = _MergedTable(self, attrgetter("scheduled_tasks"))
        self.indexes: IndexesByTable = _IndexTable(entries, self._load_feature)

    def _load_feature(self, number: int) -> Feature:
        if number not in self._declared:
            entry = self._entries[number]
            feature = entry.declare(self)
            assert {each.row.table for each in feature.indexes} == set(entry.indexed), f"see {feature.name}'s entry"
            self._declared.setdefault(number, feature)  # Of two threads, the first one wins.
        return self._declared[number]

    def __iter__(self) -> Iterator[Feature]:
        return map(self._load_feature, range(len(self._entries)))

    @cached_property
    def encumbrancers(self) -> tuple[Encumbrancer, ...]:
        """All kinds of object that can encumber units, such as escrows and offers. Several may share a bucket."""
        return _joined(each.encumbrancers for each in self)

    @cached_property
    def retentions(self) -> tuple[Retention, ...]:
        """The retention rule of each kind of row that is removed from the state when finished.

        The sweep visits them in this order, which is part of the consensus rules.
        """
        return _joined(each.retention for each in self)

    @cached_property
    def reorganisation(self) -> tuple[Follower[Any] | ElectionFollower | Busy, ...]:
        return _joined(each.reorganisation for each in self)

    @cached_property
    def asset_indexes(self) -> tuple[Index[Any], ...]:
        return tuple(index for each in self for index in each.indexes if index.followed is not None)

    @cached_property
    def open_tasks(self) -> frozenset[DueKind]:
        """The scheduled tasks that run during a market-wide stop."""
        return frozenset(_joined(each.runs_in_stop for each in self))

    def must_sign(self, books: Books, operation: Operation) -> Iterator[bytes]:
        """Yield the accounts that must sign an operation, according to the rule of its feature."""
        return (signer_of(books, each) for each in self.rules[type(operation)].must_sign(books, operation))

    def encumbrancer_of(self, books: Books, spot: Spot) -> Encumbrancer | None:
        """Return the kind of object that holds the units of a spot, or None for free units.

        A reference is a hash of the operation that created the object, so only one kind has a row for it.
        """
        for each in self.encumbrancers:
            if each.bucket is spot.bucket and books.read(each.table, each.key(spot.reference)) is not None:
                return each
        return None


class _MergedTable[Key, Item](Mapping[Key, Item]):
    """The union of one table of each feature. No two features have the same key."""

    def __init__(self, features: Iterable[Feature], table_of: Callable[[Feature], Mapping[Key, Item]]) -> None:
        self._features, self._table_of, self._found = features, table_of, dict[Key, Item]()

    def __getitem__(self, key: Key) -> Item:
        if key not in self._found:
            self._found[key] = next((each for each in map(self._table_of, self._features) if key in each), {})[key]
        return self._found[key]

    def __iter__(self) -> Iterator[Key]:
        return chain.from_iterable(map(self._table_of, self._features))

    def __len__(self) -> int:
        return sum(map(len, map(self._table_of, self._features)))


class _IndexTable(Mapping[Table, Mapping[bytes, tuple[Index[Any], ...]]]):
    """The indexes of all features, as ``by_table`` orders them."""

    def __init__(self, entries: Sequence[Entry], load_feature: Callable[[int], Feature]) -> None:
        tables = sorted({table for entry in entries for table in entry.indexed})
        self._numbers = {table: [n for n, entry in enumerate(entries) if table in entry.indexed] for table in tables}
        self._load_feature, self._found = load_feature, dict[Table, Mapping[bytes, tuple[Index[Any], ...]]]()

    def __getitem__(self, table: Table) -> Mapping[bytes, tuple[Index[Any], ...]]:
        if table not in self._found:
            features = map(self._load_feature, self._numbers[table])
            self._found[table] = by_table(index for each in features for index in each.indexes)[table]
        return self._found[table]

    def __contains__(self, table: object) -> bool:
        return table in self._numbers

    def __iter__(self) -> Iterator[Table]:
        return iter(self._numbers)

    def __len__(self) -> int:
        return len(self._numbers)


def _joined[T](declared: Iterable[tuple[T, ...] | NotApplicable]) -> tuple[T, ...]:
    return tuple(item for items in declared if not isinstance(items, NotApplicable) for item in items)


def direction(accounts: set[bytes], receiver: bytes, payer: bytes) -> int:
    """Return 1 for a payment into these accounts, -1 for one out of them, and 0 for any other."""
    return (receiver in accounts) - (payer in accounts)
