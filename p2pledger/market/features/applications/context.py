"""The context and the store that a method of an application gets.

User code can catch any exception, so two kinds are also recorded in the run's ``Meter``, where the runner finds them:
an exceeded limit, which must fail the call, and an error of this machine, which must stop the node. Each entry point
first requires enough stack, so that the ledger's code never exhausts it.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from decimal import Decimal
from functools import lru_cache
from typing import Any, Final, NoReturn, cast

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.descending import Page
from p2pledger.market.conditions import permissions
from p2pledger.market.conditions.held import disposable
from p2pledger.market.conditions.parties import roles_of
from p2pledger.market.containment import has_local_cause
from p2pledger.market.features.applications.events import add_event
from p2pledger.market.features.applications.rows import (
    ApplicationPayment,
)
from p2pledger.market.features.applications.stored import (
    HEAD_BYTES,
    count_child_rows,
    read_value,
    scan_store,
    scan_store_descending,
    write_value,
)
from p2pledger.market.features.applications.wake_ups import add_wake_up, remove_wake_up
from p2pledger.market.holdings.buckets import FREE_SPOT
from p2pledger.market.holdings.movement import Cause, Movement, Purpose
from p2pledger.market.move import move
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.applications.annotations import Dialect
from p2pledger.primitives.applications.calls import Call
from p2pledger.primitives.applications.interface import MAX_NAME_BYTES, Method, Reject
from p2pledger.primitives.applications.isolation import ledger_entry, run_isolated
from p2pledger.primitives.applications.keys import Key, KeyPart, decode_key, encode_key
from p2pledger.primitives.applications.metering.meter import Meter
from p2pledger.primitives.applications.metering.sizes import reading_steps
from p2pledger.primitives.applications.parameters import check_arguments
from p2pledger.primitives.applications.scalars import MAX_INTEGER, Account, base_scalar
from p2pledger.primitives.applications.value_types import TypeMismatch
from p2pledger.primitives.applications.values import decode_stored, encode_basic_value, encode_value
from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.decimals import EXACT
from p2pledger.primitives.market.applications import (
    APPLICATION_ACCOUNT,
    MAX_RESULT_BYTES,
    MAX_VALUE_BYTES,
    CallApplication,
)
from p2pledger.primitives.names import asset_id
from p2pledger.primitives.text.amounts import amount_of, decimal_text

ROW_STEPS: Final = 100
"""The steps of a row, an event or a wake-up, and of each KiB in it."""
PAYMENT_STEPS: Final = 20 * ROW_STEPS
_ROLES_STEPS: Final = 3 * ROW_STEPS
_MAX_FLAT_ITEMS: Final = 16
_PLAIN_TYPES: Final = frozenset({Account, bool, bytes, int, str, type(None)})
_MISSING: Final[Any] = object()
type _Entries = Iterator[tuple[bytes, bytes]]
_asset_id: Final = lru_cache(maxsize=256)(asset_id)


def _note(meter: Meter, error: Exception) -> None:
    """Record an error from the state, unless every node gets it."""
    if has_local_cause(error):
        meter.local_error = error


def _steps_of(value: bytes, key: bytes = b"") -> int:
    """Return the steps of a row. Writing or scanning one also pays for the further rows of a long key."""
    steps = ROW_STEPS * (1 + len(value) // 1_024)
    return steps if len(key) <= HEAD_BYTES else steps + 2 * ROW_STEPS * count_child_rows(key)


class Store:
    """The application's state: values under ordered keys. A key is a scalar, or a tuple of scalars.

    Its dicts and lists are read-only. A key or a value that the store cannot keep raises TypeError or ValueError.
    """

    __slots__ = ("_books", "_is_basic", "_long_keys", "_may_write", "_meter", "_writes")

    _books: Books
    _writes: list[int]
    _meter: Meter
    _may_write: bool
    _is_basic: bool
    _long_keys: dict[bytes, int]
    """The long keys that this run has added, with their order. The trie would show them to an earlier scan."""

    def __init__(self) -> None:
        raise TypeError("only the ledger creates a Store; test an application in a Sandbox")

    @ledger_entry
    def get(self, key: Key, default: Any = None) -> Any:
        """Return the value under a key, or ``default`` if there is none."""
        data = self._read(key)
        return decode_stored(data) if data else default

    def __getitem__(self, key: Key) -> Any:
        if (value := self.get(key, _MISSING)) is _MISSING:
            raise KeyError(key)
        return value

    @ledger_entry
    def __contains__(self, key: Key) -> bool:
        return bool(self._read(key))

    def _assign(self, key: Key, value: Any) -> None:
        """Write a value. ``Table.put`` calls it too, and has entered the ledger already."""
        if value is None:
            raise ValueError("None cannot be stored; delete the key instead")
        self._write(key, encode_within(value, MAX_VALUE_BYTES, "a value", None if self._is_basic else self._meter))

    __setitem__ = ledger_entry(_assign)

    @ledger_entry
    def __delitem__(self, key: Key) -> None:
        """Delete a key. It need not exist."""
        self._write(key, b"")

    def __iter__(self) -> Iterator[Any]:
        raise TypeError("a store is not iterable; use scan")

    @ledger_entry
    def scan(
        self, *prefix: KeyPart, after: Key | None = None, limit: int | None = None, reverse: bool = False
    ) -> Iterator[tuple[tuple[Any, ...], Any]]:
        """Yield (key, value) in ascending order, for the keys that begin with these parts and are above ``after``.

        With ``reverse`` they descend, and are below ``after``; under rules version 9 only a query may use it.
        Each key is a tuple. The scan sees rows that are changed or deleted meanwhile, but no new ones.
        """
        if type(reverse) is not bool:
            raise TypeError("reverse must be a bool")
        return self._open_scan(prefix, after, limit, reverse)

    def _open_scan(
        self, prefix: tuple[KeyPart, ...], after: Key | None, limit: int | None, reverse: bool
    ) -> Iterator[tuple[tuple[Any, ...], Any]]:
        if limit is not None and (type(limit) is not int or limit < 0):
            raise ValueError("limit must be None, or an integer from 0")
        start = None if after is None else encode_key(after, self._is_basic) or _refuse_empty_key()
        encoded_prefix = encode_key(prefix, is_basic=self._is_basic)
        if reverse:
            return self._scan(scan_store_descending(self._books, encoded_prefix, start, self._pay_for_search), limit)
        return self._scan(scan_store(self._books, encoded_prefix, start), limit)

    def _pay_for_search(self, page: Page) -> None:
        self._meter.spend(ROW_STEPS + sum([len(row) for _, row in page]) // 512)

    def _scan(self, entries: _Entries, limit: int | None) -> Iterator[tuple[tuple[Any, ...], Any]]:
        self._meter.spend(ROW_STEPS)
        count, long_keys = 0, len(self._long_keys)
        while count != limit and (item := self._next_item(entries, long_keys)):
            count += 1
            yield item

    @ledger_entry
    def _next_item(self, entries: _Entries, long_keys: int) -> tuple[tuple[Any, ...], Any] | None:
        while True:
            try:
                key, data = next(entries, (b"", b""))
            except Exception as error:
                _note(self._meter, error)
                raise
            if not data:
                return None
            self._meter.spend(_steps_of(data, key))
            if self._long_keys.get(key, -1) < long_keys:
                return decode_key(key), decode_stored(data)

    def _read(self, key: Key) -> bytes:
        encoded = encode_key(key, self._is_basic) or _refuse_empty_key()
        try:
            data = read_value(self._books, encoded)
        except Exception as error:
            _note(self._meter, error)
            raise
        self._meter.spend(_steps_of(data))
        return data

    def _write(self, key: Key, data: bytes) -> None:
        if not self._may_write:
            raise TypeError("a query or an invariant cannot change the store")
        encoded = encode_key(key, self._is_basic) or _refuse_empty_key()
        self._meter.spend(_steps_of(data, encoded))
        self._writes.append(len(data))
        try:
            if data and len(encoded) >= HEAD_BYTES and not self._is_basic and not read_value(self._books, encoded):
                self._long_keys.setdefault(encoded, len(self._long_keys))
            write_value(self._books, encoded, data)
        except Exception as error:
            _note(self._meter, error)
            raise


def _refuse_empty_key() -> NoReturn:
    raise ValueError("a key needs at least one part")


class _ForwardStore(Store):
    """The store of a run that may write, before ``Gate.ROLES_AND_REVERSE_SCANS``. It refuses even ``reverse=False``."""

    __slots__ = ()

    @ledger_entry
    def scan(  # type: ignore[override]
        self, *prefix: KeyPart, after: Key | None = None, limit: int | None = None
    ) -> Iterator[tuple[tuple[Any, ...], Any]]:
        return self._open_scan(prefix, after, limit, reverse=False)


def encode_within(value: object, limit_bytes: int, what: str, meter: Meter | None) -> bytes:
    """Encode a value, or raise ValueError if it is too large. A version that is not metered gives no ``meter``."""
    # The price of a row covers a few plain items.
    if meter is not None and type(value) not in _PLAIN_TYPES and not _is_flat_dict(value):
        meter.spend(reading_steps(value, meter.left))
    if len(data := encode_basic_value(value) if meter is None else encode_value(value, meter)) > limit_bytes:
        raise ValueError(f"{what} has {len(data):,} bytes, and the limit is {limit_bytes:,}")
    return data


_encode_in_run: Final = ledger_entry(encode_within)


def encode_result(value: object, limit_bytes: int, method: Method, meter: Meter | None) -> bytes:
    """Encode a method's value. Reading a record or a subclass may run its code, which must be metered too."""
    arguments = value, limit_bytes, "the result", meter
    if meter is None or type(value) in _PLAIN_TYPES or _is_flat_dict(value):
        return encode_within(*arguments)
    return run_isolated(_encode_in_run, arguments, {}, method.arithmetic, meter)


def _is_flat_dict(value: Any) -> bool:
    return type(value) is dict and len(value) <= _MAX_FLAT_ITEMS and _PLAIN_TYPES.issuperset(map(type, value.values()))


class Context:
    """The store, the block and the caller of one run of a method. It is valid only during that run."""

    __slots__ = (
        "_block",
        "_books",
        "_may_write",
        "_meter",
        "_method",
        "_methods",
        "_payments",
        "_sender",
        "_unaccepted",
        "store",
    )  # fmt: skip

    store: Store
    """The application's state."""
    _books: Books
    _block: BlockContext
    _meter: Meter
    _methods: Mapping[str, Method]
    _method: Method
    _sender: bytes
    _payments: Mapping[bytes, int]
    _unaccepted: dict[bytes, int]
    _may_write: bool

    def __init__(self) -> None:
        raise TypeError("only the ledger creates a Context; test an application in a Sandbox")

    @property
    def sender(self) -> Account:
        """The account that has signed the call, or the authenticated caller of a query."""
        if not self._sender:
            others = "" if self._may_write else ', or a @query(access="caller")'
            raise TypeError(f"only a @transaction has a sender{others}")
        return bytes.__new__(Account, self._sender)

    @property
    @ledger_entry
    def roles(self) -> tuple[str, ...]:
        """The roles of the sender's party, such as ``bank`` or ``issuer``, in alphabetical order.

        A key without a party has none. Under rules version 9 only a query may read them.
        """
        if self._may_write and not self._block.has(Gate.ROLES_AND_REVERSE_SCANS):
            raise AttributeError("roles needs rules version 10")
        sender = bytes(self.sender)
        self._meter.spend(_ROLES_STEPS)
        try:
            return roles_of(self._books, sender)
        except Exception as error:
            _note(self._meter, error)
            raise

    @property
    def time_ms(self) -> int:
        """The block's Unix time. A query gets that of the newest block, which may be old on an idle network."""
        return self._block.time_ms

    @property
    def height(self) -> int:
        """The block's height."""
        return self._block.height

    @ledger_entry
    def paid(self, asset: str) -> int:
        """Return the smallest units of an asset, such as ``EUR@BANK``, that came with this call. It accepts nothing."""
        return self._payments.get(_asset_id(asset), 0)

    @ledger_entry
    def paid_amount(self, asset: str) -> Decimal:
        """Like ``paid``, in whole units of the asset, such as ``Decimal("6.50")``. It needs rules version 10."""
        return amount_of(self.paid(asset), self._decimals_of(asset) or 0)

    @ledger_entry
    def accept(self, asset: str, units: int | Decimal) -> None:
        """Keep an amount that came with this call, or raise Reject ``underpaid``.

        An int counts smallest units, and a Decimal whole ones. A fraction of the smallest raises Reject ``bad_amount``.
        A call whose payments are not accepted in full is rejected as ``overpaid``.
        """
        self._require_writing("accept")
        units = self._smallest_units(asset, units)
        left = self._unaccepted.get(identifier := _asset_id(asset), 0)
        if left < units:
            try:
                missing = payment_text(self._books, self._block, identifier, units - left)
            except Exception as error:
                _note(self._meter, error)
                raise
            raise Reject("underpaid", f"{missing} more {asset} needed")
        self._unaccepted[identifier] = left - units

    @ledger_entry
    def balance(self, asset: str) -> int:
        """Return the smallest units of an asset that the application's account can pay. Frozen units do not count.

        The payments of this call are included.
        """
        identifier = _asset_id(asset)
        self._meter.spend(ROW_STEPS)
        try:
            if self._books.asset(identifier) is None:
                return 0
            return disposable(self._books, self._block, identifier, APPLICATION_ACCOUNT)
        except Exception as error:
            _note(self._meter, error)
            raise

    @ledger_entry
    def balance_amount(self, asset: str) -> Decimal:
        """Like ``balance``, in whole units of the asset. It needs rules version 10."""
        return amount_of(self.balance(asset), self._decimals_of(asset) or 0)

    @ledger_entry
    def pay(self, target: Account, asset: str, units: int | Decimal) -> None:
        """Pay from the application's account. The amount is read as in ``accept``, and one of 0 does nothing.

        If the ledger refuses, nothing moves. Reject ``payout_refused`` is raised, with the ledger's reason.
        """
        self._require_writing("pay")
        if type(target) is not Account:
            raise TypeError(f"the target of a payment must be an Account, not {type(target).__name__}")
        units, identifier = self._smallest_units(asset, units), _asset_id(asset)
        self._meter.spend(PAYMENT_STEPS)
        if not units:
            return
        if target == APPLICATION_ACCOUNT:
            raise Reject("payout_refused", "same_account")
        mark = self._books.savepoint()
        try:
            move_payment(
                self._books, self._block, self._method.line.name, APPLICATION_ACCOUNT, bytes(target), identifier, units
            )
        except Exception as error:
            self._books.roll_back_in_place(mark)
            _note(self._meter, error)
            if not isinstance(error, Refused):
                raise
            raise Reject("payout_refused", error.reason.title) from None

    def _smallest_units(self, asset: str, amount: int | Decimal) -> int:
        if type(amount) is not Decimal or self._method.is_basic:
            if type(amount) is not int or not 0 <= amount <= MAX_INTEGER:
                raise ValueError("a payment must be an integer from 0 to 2^63 - 1")
            return amount
        decimals = self._decimals_of(asset)
        if not (amount.is_finite() and 0 <= amount <= amount_of(MAX_INTEGER, decimals or 0)):
            raise ValueError("a payment must have from 0 to 2^63 - 1 smallest units")
        if decimals is None and amount:
            raise Reject("unknown_asset", asset)
        units = int(amount.scaleb(decimals or 0, EXACT)) if amount else 0
        if amount_of(units, decimals or 0) != amount:
            raise Reject("bad_amount", f"{asset} has {decimals} decimals")
        return units

    def _decimals_of(self, asset: str) -> int | None:
        """Return the decimals of an asset, or None if it does not exist."""
        if self._method.is_basic:
            raise TypeError("a Decimal amount needs a version that has taken effect under rules version 10")
        identifier = _asset_id(asset)
        self._meter.spend(ROW_STEPS)
        try:
            row = self._books.asset(identifier)
        except Exception as error:
            _note(self._meter, error)
            raise
        return None if row is None else row.decimals

    @ledger_entry
    def emit(self, name: object, /, **fields: object) -> None:
        """Add an event, which clients read with ``application_events``.

        Give a name and fields, or a record. The name of a record's class is that of the event.
        """
        self._require_writing("emit")
        if type(name) is not str and not self._method.is_basic:
            name, fields = (base_scalar(name), fields) if isinstance(name, str) else self._split_event(name, fields)
        if type(name) is not str or not 0 < len(name.encode()) <= MAX_NAME_BYTES:
            raise ValueError(f"the name of an event must be a str of 1 to {MAX_NAME_BYTES} bytes")
        data = encode_within(fields, MAX_RESULT_BYTES, "an event", None if self._method.is_basic else self._meter)
        self._meter.spend(ROW_STEPS)
        try:
            add_event(self._books, self._block, name, data)
        except Exception as error:
            _note(self._meter, error)
            raise

    def _split_event(self, event: object, fields: Mapping[str, object]) -> tuple[str, dict[str, object]]:
        wanted = self._method.records.get(type(event), "it must be a record of a class at the top level of a module")
        if fields or isinstance(wanted, str):
            raise TypeError(f"a {type(event).__name__} is no event: {'it takes no other fields' if fields else wanted}")
        try:
            return wanted.name, wanted.to_plain(event)
        except TypeMismatch as mismatch:
            raise mismatch.within(wanted.name, wanted) from None

    @ledger_entry
    def wake_at(self, time_ms: int, method: str | Call[object], /, **arguments: object) -> int:
        """Run a ``@scheduled`` method at the start of the first later block whose time is at least ``time_ms``.

        ``method`` is a name, or a prepared call such as ``self.release.prepare(seat)``.
        Return the wake-up's number, for ``cancel_wake_up``. Wake-ups run by time, and then by number.
        Raises Reject ``too_many_wake_ups`` if a million are waiting.
        Under rules version 9 it returns None, equal wake-ups run once, and those of one time have no order.
        """
        self._require_writing("wake_at")
        if type(time_ms) is not int or not 0 <= time_ms <= MAX_INTEGER:
            raise ValueError("the time of a wake-up must be an integer, in Unix milliseconds")
        if isinstance(method, Call) and not self._method.is_basic:
            if arguments or method.by or method.pay:
                raise TypeError("the prepared call of a wake-up takes no further arguments, signer or payment")
            arguments, method = method.arguments, method.method
        if (found := self._methods.get(cast("str", method))) is None or found.line.kind != "scheduled":
            raise ValueError(f"{method!r} is not the name of a @scheduled method")
        dialect, meter = (Dialect.BASIC, None) if found.is_basic else (Dialect.FULL, self._meter)
        checked = check_arguments(found.line.parameters, arguments, dialect=dialect)
        data = encode_within(checked, MAX_VALUE_BYTES, "a wake-up", meter)
        self._meter.spend(_steps_of(data))
        self._block.application_writes.append(len(data))
        try:
            return cast("int", add_wake_up(self._books, self._block, time_ms, found.line.name, data) or None)
        except Exception as error:
            _note(self._meter, error)
            raise

    @ledger_entry
    def cancel_wake_up(self, number: int) -> bool:
        """Cancel the wake-up for which ``wake_at`` has returned this number. It needs rules version 10.

        Return False if the wake-up has begun to run, or is cancelled already. No number is used twice.
        """
        self._require_writing("cancel_wake_up")
        if type(number) is not int or not 0 < number <= MAX_INTEGER:
            raise ValueError("a wake-up is cancelled by the number that wake_at has returned")
        try:
            row = remove_wake_up(self._books, number)
        except Exception as error:
            _note(self._meter, error)
            raise
        self._meter.spend(_steps_of(b"" if row is None else row.arguments))
        return row is not None

    def _require_writing(self, action: str) -> None:
        if not self._may_write:
            raise TypeError(f"a query or an invariant cannot use {action}")


class _UnnumberedContext(Context):
    """The context before ``Gate.NUMBERED_WAKE_UPS``. It lacks the later calls even for ``hasattr``."""

    __slots__ = ()

    @property
    def cancel_wake_up(self) -> NoReturn:
        raise AttributeError("cancel_wake_up needs rules version 10")

    @property
    def paid_amount(self) -> NoReturn:
        raise AttributeError("paid_amount needs rules version 10")

    @property
    def balance_amount(self) -> NoReturn:
        raise AttributeError("balance_amount needs rules version 10")


def create_context(
    books: Books,
    block: BlockContext,
    methods: Mapping[str, Method],
    method: Method,
    meter: Meter,
    sender: bytes = b"",
    payments: Mapping[bytes, int] | None = None,
) -> Context:
    """Return the context of one run. The public classes have no constructors, since these types are internal."""
    kind = Context if block.has(Gate.NUMBERED_WAKE_UPS) else _UnnumberedContext
    may_write = method.line.kind not in ("query", "invariant")
    store_kind = _ForwardStore if may_write and not block.has(Gate.ROLES_AND_REVERSE_SCANS) else Store
    context, store = object.__new__(kind), object.__new__(store_kind)
    context._books = store._books = books
    context._meter = store._meter = meter
    context._may_write = store._may_write = may_write
    context._block, context._methods, context._method, context._sender = block, methods, method, sender
    context._payments, context._unaccepted = payments or {}, {**payments} if payments else {}
    store._writes, store._is_basic, store._long_keys = block.application_writes, method.is_basic, {}
    context.store = store
    return context


def unaccepted_payment(context: Context) -> tuple[bytes, int] | None:
    """Return the first asset that came with a call and that its method has not accepted in full, and the units left."""
    for asset, units in context._unaccepted.items():
        if units:
            return asset, units
    return None


def payment_text(books: Books, block: BlockContext, asset: bytes, units: int) -> str:
    """Return an amount for a refusal, as a caller writes it. Rules version 9 stores the smallest units."""
    row = books.asset(asset) if block.has(Gate.METERED_APPLICATIONS) else None
    return decimal_text(units, 0 if row is None else row.decimals)


def move_payment(
    books: Books, block: BlockContext, method: str, source: bytes, target: bytes, asset: bytes, units: int
) -> None:
    """Move units to or from the application's account. An application is no way around a permission on transfers."""
    permissions.require(books, block, source, Transfer.code, asset=asset, amount=units)
    route, purpose = (source, FREE_SPOT, target, FREE_SPOT), Purpose(ApplicationPayment(method))
    move(books, block, Movement(asset, *route, units, Cause.OWNER, CallApplication.code, purpose))
