"""The EVM's view of the ledger: code, storage, and the functions of the system address.

A system function is charged before it works. It fails by raising ``Refused``, which the calling frame sees as a revert
with ``Error(string)``. Two refusals concern the moment and not the program, so they pass through the machine and end
the transaction: ``block_full`` and ``register_closed``.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from itertools import islice
from typing import Final, NamedTuple

from p2pledger import core
from p2pledger.engine.ledger.books import Books, Savepoint
from p2pledger.engine.ledger.tables import Account, Table
from p2pledger.market.conditions import permissions
from p2pledger.market.conditions.held import disposable
from p2pledger.market.conditions.programs import ProgramRow, require_no_program
from p2pledger.market.conditions.published import CutOff, Published, PublishedValue, assets_named, first_voiding
from p2pledger.market.conditions.quotes import Quotes, currency_of
from p2pledger.market.conditions.reorganisations import Involved, lineage, outturn_since
from p2pledger.market.contracts.decimals import ONE
from p2pledger.market.features.programs.alarms import outage_of, set_wake_up, waiting_key, wake_up_of
from p2pledger.market.features.programs.rows import (
    File,
    FileRow,
    Slot,
    Waiting,
    WakeUp,
    file_key,
    program_of,
    require_active,
)
from p2pledger.market.holdings.backlog import backlog_of
from p2pledger.market.holdings.buckets import FREE_SPOT
from p2pledger.market.holdings.due import DueKind, schedule
from p2pledger.market.holdings.flags import AccountFlag, AssetFlag
from p2pledger.market.holdings.movement import Cause, Movement, Purpose
from p2pledger.market.move import move
from p2pledger.market.rule import BlockContext, Refused, require_account, require_asset
from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.programs import ADDRESS_BYTES
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.text.dates import DAY_MS

READ_GAS: Final = 2_000
MOVE_GAS: Final = 15_000
GUARD_GAS: Final = 35_000
PERMISSION_GAS: Final = 200
PRICE_GAS: Final = 10_000
HISTORY_GAS: Final = 15_000
SCHEDULE_GAS: Final = 10_000
MAX_TIME: Final = 2**40
ERROR_SELECTOR: Final = bytes.fromhex("08c379a0")
ZERO: Final = bytes(32)

_PRICE_ONE: Final = 10**18
_MAX_NAME_BYTES: Final = 64
_NO_CODE: Final = core.evm.AccountState()
SYSTEM_STATE: Final = core.evm.AccountState(b"\xfe")
"""The EVM state of the system address. It has placeholder code, because compiled programs refuse to call an address
without code.
"""
_GUARDED: Final = ~int(AccountFlag.PROGRAM)
_Call = core.evm.SystemCall


class ProgramPayment(NamedTuple):
    """The purpose of a movement that a program makes."""

    program: bytes


class HostError(Exception):
    """Carries an error past the EVM. An error that passed through a core would stop the node (``containment.py``)."""

    def __init__(self, error: Exception, gas_left: int) -> None:
        self.error, self.gas_left = error, gas_left


class _OutOfGas(Exception):
    """A system function costs more gas than its call frame has left."""


@dataclass(frozen=True, slots=True)
class _Metered(Published):
    """Published values that charge gas for each series that is searched."""

    charge: Callable[[PublishedValue | None], None] = lambda found: None

    def fresh(self, publisher: bytes, name: str, day: int) -> PublishedValue | None:
        found = Published.fresh(self, publisher, name, day)
        self.charge(found)
        return found


@dataclass(frozen=True, slots=True)
class _Uncorrected(Published):
    """Values as first published, so that only a reorganisation changes one."""

    def fresh(self, publisher: bytes, name: str, day: int) -> PublishedValue | None:
        found = Published.fresh(self, publisher, name, day)
        return replace(found, value=found.superseded[0].value) if found and found.superseded else found


def _series_value(published: Published, found: PublishedValue | None, day: int) -> bytes:
    """Encode a row's value for today's units, and its day; zeros if it is missing or void."""
    if found is None:
        return ZERO + ZERO
    try:
        value = published.adjust(found, assets_named(found.name), day, "a program", 0)
    except InvalidInput:
        return ZERO + ZERO
    return _word(int(value * _PRICE_ONE / ONE)) + _word(found.day * DAY_MS // 1_000)


class Host:
    """The EVM's host for one run of ``program``.

    ``origin`` is the account that signed the call or asked for the wake-up. ``operation`` is the code recorded in its
    movements.
    """

    __slots__ = (
        "_allowances",
        "_block",
        "_gas",
        "_operation",
        "_origin",
        "_permissions",
        "_program",
        "_savepoints",
        "_used",
        "answers",
        "books",
        "loads",
        "outage_ms",
        "programs",
        "with_code",
    )  # fmt: skip

    def __init__(
        self,
        books: Books,
        block: BlockContext,
        program: bytes,
        origin: bytes,
        operation: int,
        allowances: Mapping[bytes, int],
    ) -> None:
        self.books, self._block, self._program, self._origin, self._operation = books, block, program, origin, operation
        self._allowances = allowances
        self.programs = {program[:ADDRESS_BYTES]: program}
        """The programs that the run has reached, by address."""
        self.with_code: list[bytes] = []
        self.loads: dict[bytes, bytes] = {}
        self.answers: list[tuple[bool, int, bytes]] = []
        """The results of the system functions that the run has called.

        Together with ``with_code`` and ``loads``, they record the EVM's inputs, so that an index can trace the run
        later.
        """
        self.outage_ms = 0
        """The milliseconds of outage that delayed the wake-up which this run consumes."""
        self._savepoints: list[tuple[Savepoint, Mapping[bytes, int]] | None] = []
        self._permissions: int | None = None
        self._gas = self._used = 0

    def account(self, address: bytes, /) -> core.evm.AccountState:
        if address == core.evm.SYSTEM_ADDRESS:
            return SYSTEM_STATE
        program = self.programs.get(address)
        if program is None:
            found = self.books.scan_stored(Table.PROGRAMS, ProgramRow.prefix(address), None, 1)
            if not found:
                return _NO_CODE
            program = found[0][0][1:33]
            if (entry := program_of(self.books, program)) is None or entry.heir:
                return _NO_CODE
            self.programs[address] = program
        row = self.books.row(FileRow, file_key(program, File.CODE))
        if row is None:
            return _NO_CODE
        self.with_code.append(program)
        return core.evm.AccountState(row.content)

    def load(self, address: bytes, key: bytes, /) -> bytes:
        row = self.books.row(Slot, Slot.key(self.programs[address], key))
        value = self.loads[address + key] = ZERO if row is None else row.value
        return value

    def system(self, call: _Call, /) -> tuple[bool, int, bytes]:
        try:
            self.answers.append(answer := self._answer(call))
        except Exception as error:
            raise HostError(error, max(call.gas - self._used, 0)) from None
        return answer

    def _answer(self, call: _Call) -> tuple[bool, int, bytes]:
        self._gas, self._used, savepoint = call.gas, 0, None
        function = _FUNCTIONS.get(call.data[:4])
        if function is not None and function.gate is not None and not self._block.has(function.gate):
            function = None
        try:
            self._charge(READ_GAS if function is None else function.gas)
            if function is None or len(call.data) < 4 + 32 * function.words:
                raise _bad("unknown function, or too few arguments")
            if function.writes:
                if call.is_static:
                    raise _bad("a static call changes nothing")
                savepoint = self.books.savepoint(), self._allowances
            output = function.run(self, call)
        except (Refused, _OutOfGas) as error:
            if isinstance(error, Refused) and error.reason in (Reason.BLOCK_FULL, Reason.REGISTER_CLOSED):
                raise
            if self.books.is_deferred:
                raise Refused(Reason.BLOCK_FULL) from None
            self._restore(savepoint)
            return False, self._used, _error(error) if isinstance(error, Refused) else b""
        self._savepoints.append(savepoint)
        return True, self._used, output

    def undo(self, count: int, /) -> None:
        self._restore(next(filter(None, self._savepoints[count:]), None))
        del self._savepoints[count:]

    def _restore(self, savepoint: tuple[Savepoint, Mapping[bytes, int]] | None) -> None:
        if savepoint is not None:
            self.books.roll_back_to(savepoint[0])
            self._allowances = savepoint[1]

    def _charge(self, gas: int) -> None:
        self._used += gas
        if self._used > self._gas:
            raise _OutOfGas

    def permission_gas(self) -> int:
        """Return the gas of one check of the network's permissions: 0 if it has none."""
        if self._permissions is None:
            self._permissions = len(self.books.encoded_rows(Table.PERMISSIONS, permissions.MAX_PERMISSIONS))
        return READ_GAS + PERMISSION_GAS * self._permissions if self._permissions else 0

    def take(self, call: _Call) -> bytes:
        asset, amount = _asset(call, 0), _number(call, 1, U64_MAX)
        # Only the outermost frame: a frame that re-enters has another caller, to whom it would credit the units.
        allowed = 0 if call.depth else self._allowances.get(asset, 0)
        if amount > allowed:
            raise Refused(Reason.ALLOWANCE_EXCEEDED)
        self._move(self._program, asset, self._origin, self._program, amount)
        if amount:  # An inner frame that takes nothing must leave the allowance as it is.
            self._allowances = {**self._allowances, asset: allowed - amount}
        return b""

    def pay(self, call: _Call) -> bytes:
        program, target = self.programs[call.sender], self._account(call, 1)
        if target == program:
            raise Refused(Reason.SAME_ACCOUNT)
        self._move(program, _asset(call, 0), program, target, _number(call, 2, U64_MAX))
        return b""

    def _move(self, program: bytes, asset: bytes, source: bytes, target: bytes, amount: int) -> None:
        books, flags = self.books, require_asset(self.books, asset).flags
        if not amount:
            return
        if flags or (require_account(books, source).flags | require_account(books, target).flags) & _GUARDED:
            self._charge(GUARD_GAS)
        if gas := self.permission_gas():  # A program must not be a way around a permission on transfers.
            self._charge(gas)
            permissions.require(books, self._block, source, Transfer.code, asset=asset, amount=amount)
        route, purpose = (source, FREE_SPOT, target, FREE_SPOT), Purpose(ProgramPayment(program), program)
        move(books, self._block, Movement(asset, *route, amount, Cause.OWNER, self._operation, purpose))

    def holding(self, call: _Call) -> bytes:
        return _word(self._disposable(_asset(call, 0), self.programs[call.sender]))

    def encumbered(self, call: _Call) -> bytes:
        asset, program = _asset(call, 0), self.programs[call.sender]
        return _word(self.books.holding(asset, program).total - self._disposable(asset, program))

    def _disposable(self, asset: bytes, program: bytes) -> int:
        """Return the units that a program may pay. Frozen units stay in the free bucket, so this reads the orders."""
        books = self.books
        is_ordered = require_asset(books, asset).flags & AssetFlag.ORDERED
        if is_ordered or require_account(books, program).flags & AccountFlag.ORDERED:
            self._charge(GUARD_GAS)
        return disposable(books, self._block, asset, program)

    def allowance(self, call: _Call) -> bytes:
        return _word(0 if call.depth else self._allowances.get(_asset(call, 0), 0))

    def decimals(self, call: _Call) -> bytes:
        return _word(require_asset(self.books, _asset(call, 0)).decimals)

    def price(self, call: _Call) -> bytes:
        return self._price(self._source_of(call), self._account(call, 0), _text(call, 1), self._day(call, 2))

    def first_price(self, call: _Call) -> bytes:
        """Return a value as first published, and its day. A change in the result is the ratio of a split."""
        publisher, name, day, until_ms = self._account(call, 0), _text(call, 1), self._day(call, 2), U64_MAX
        if (since_day := self._day(call, 3)) and (voiding := self._first_voiding(name, since_day)):
            until_ms, day = voiding[0], min(day, voiding[1])
        return self._price(_Uncorrected, publisher, name, day, until_ms)

    def final_price(self, call: _Call) -> bytes:
        """Return the last published price before the first merger or spin-off since a day, and that event's record
        date.

        Return zeros if there was no such event.
        """
        publisher, name, day = self._account(call, 0), _text(call, 1), self._day(call, 2)
        if (voiding := self._first_voiding(name, self._day(call, 3))) is None:
            return ZERO * 3
        record_ms, record_day = voiding
        price = self._price(self._source_of(call), publisher, name, min(day, record_day), record_ms)
        return price + _word(record_day * DAY_MS // 1_000)

    def _source_of(self, call: _Call) -> type[Published]:
        """Return the values that the caller reads. An older program may take any change in a price for a split."""
        row = program_of(self.books, self.programs[call.sender])
        assert row is not None, "only programs call the ledger"
        return Published if Gate.PROGRAMS_READ_CORRECTIONS.applies(row.rules_version) else _Uncorrected

    def _day(self, call: _Call, index: int) -> int:
        return min(_number(call, index, MAX_TIME) * 1_000, self._block.time_ms) // DAY_MS

    def _price(self, source: type[Published], publisher: bytes, name: str, day: int, until_ms: int = U64_MAX) -> bytes:
        prices = source(books=self.books, publishers=(publisher,), greatest_age=day, until_ms=until_ms)
        if (found := prices.newest(name, day)) is not None:
            self._charge_restating(found)
        return _series_value(prices, found, day)

    def fixing(self, call: _Call) -> bytes:
        """Return a value with the corrections made before a time, and its day. A pair is converted if necessary."""
        publisher, name, day = self._account(call, 0), _text(call, 1), self._day(call, 2)
        cut_off, until_ms, assets = CutOff(_number(call, 3, MAX_TIME) * 1_000 or U64_MAX), U64_MAX, assets_named(name)
        if (since_day := self._day(call, 4)) and (voiding := self._first_voiding(name, since_day)):
            until_ms, day = voiding[0], min(day, voiding[1])
        prices = _Metered(
            books=self.books,
            publishers=(publisher,),
            greatest_age=day,
            until_ms=until_ms,
            cut_off=cut_off,
            charge=self._charge_search,
        )
        if assets[1:] and currency_of(assets[1]):
            for quote in Quotes(self.books, prices, assets[1], day).of(assets[0]):
                oldest_day = min(each.row.day for each in quote.sources)
                return _word(int(quote.value * _PRICE_ONE)) + _word(oldest_day * DAY_MS // 1_000)
            return ZERO + ZERO
        return _series_value(prices, prices.newest(name, day), day)

    def _first_voiding(self, name: str, since_day: int) -> tuple[int, int] | None:
        assets = [each for each in assets_named(name) if self.books.asset(each)]
        for asset in assets:
            self._charge_history(asset, since_day * DAY_MS)
        return first_voiding(self.books, assets, since_day)

    def _charge_search(self, found: PublishedValue | None) -> None:
        self._charge(READ_GAS)
        if found is not None:
            self._charge_restating(found)

    def _charge_restating(self, found: PublishedValue) -> None:
        for asset in assets_named(found.name):
            if self.books.asset(asset) is not None:
                self._charge_history(asset, found.day * DAY_MS)
                for _ in self.books.rows(Involved, Involved.prefix(asset)):
                    self._charge(HISTORY_GAS)

    def outturn(self, call: _Call) -> bytes:
        asset, amount, since_ms = _asset(call, 0), _number(call, 1, 2**128), _number(call, 2, MAX_TIME) * 1_000
        require_asset(self.books, asset)
        self._charge_history(asset, since_ms)
        return _word(outturn_since(self.books, asset, amount, since_ms)[_asset(call, 3)])

    def _charge_history(self, asset: bytes, since_ms: int) -> None:
        """Charge gas for reading an asset's reorganisations since a time.

        Each reorganisation costs more than the previous one, because it must be looked up among all assets that the
        earlier ones have produced.
        """
        for count, _ in enumerate(lineage(self.books, asset, since_ms)):
            self._charge(HISTORY_GAS + READ_GAS * count)

    def wake_at(self, call: _Call) -> bytes:
        program, at_ms = self.programs[call.sender], _number(call, 0, MAX_TIME) * 1_000
        require_active(self.books, program)
        due_ms = max(at_ms, (self._block.time_ms // 1_000 + 1) * 1_000)
        row = WakeUp(at_ms, self._origin, due_ms, set_ms=self._block.time_ms)
        set_wake_up(self.books, program, row if at_ms else None)
        return b""

    def outage(self, call: _Call) -> bytes:
        """Return the seconds by which an outage has delayed the calling program's wake-up.

        The delay is reported during the wake-up itself, and also during ordinary calls while the wake-up is still
        pending.
        """
        books, program = self.books, self.programs[call.sender]
        outage_ms = self.outage_ms if program == self._program else 0
        if (row := wake_up_of(books, program)) is not None:
            is_in_backlog = backlog_of(books) and books.row(Waiting, waiting_key(books, program, row)) is None
            outage_ms = max(outage_ms, outage_of(books, self._block, row) if is_in_backlog else row.outage_ms)
        return _word(outage_ms // 1_000)

    def finish(self, call: _Call) -> bytes:
        program, heir = self.programs[call.sender], self._account(call, 0)
        require_no_program(self.books, heir)
        self.books.put(ProgramRow, ProgramRow.key(program), replace(require_active(self.books, program), heir=heir))
        set_wake_up(self.books, program, None)
        schedule(self.books, self._block.time_ms, DueKind.CLEAR_PROGRAM, program)
        return b""

    def _account(self, call: _Call, index: int) -> bytes:
        address = _number(call, index, 2**160 - 1).to_bytes(ADDRESS_BYTES, "big")
        found = accounts_at(self.books, address)
        if len(found) != 1:
            raise Refused(Reason.UNKNOWN_ACCOUNT, "two accounts have this address" if found else "")
        return found[0]


def accounts_at(books: Books, address: bytes) -> list[bytes]:
    """Return up to two accounts whose identifiers begin with this EVM address.

    There is normally at most one. Creating two with the same address takes about 2^80 hashes, and whoever does so owns
    both.
    """
    found = [key for key, _ in books.scan_stored(Table.ACCOUNTS, address, None, 2)]
    return found or [key for key, _ in islice(books.rows(Account, address), 2)]


class _Function(NamedTuple):
    run: Callable[[Host, _Call], bytes]
    words: int
    gas: int
    writes: bool
    gate: Gate | None = None


SYSTEM_FUNCTIONS: Final = {
    "take(bytes16,uint256)": _Function(Host.take, 2, MOVE_GAS, True),
    "pay(bytes16,address,uint256)": _Function(Host.pay, 3, MOVE_GAS, True),
    "holding(bytes16)": _Function(Host.holding, 1, READ_GAS, False),
    "encumbered(bytes16)": _Function(Host.encumbered, 1, READ_GAS, False),
    "allowance(bytes16)": _Function(Host.allowance, 1, READ_GAS, False),
    "decimals(bytes16)": _Function(Host.decimals, 1, READ_GAS, False),
    "price(address,string,uint256)": _Function(Host.price, 3, PRICE_GAS, False),
    "final_price(address,string,uint256,uint256)": _Function(Host.final_price, 4, PRICE_GAS, False, Gate.FINAL_PRICES),
    "fixing(address,string,uint256,uint256,uint256)": _Function(
        Host.fixing, 5, 3 * PRICE_GAS, False, Gate.FIXINGS_KEEP_THEIR_TIME
    ),
    "first_price(address,string,uint256,uint256)": _Function(
        Host.first_price, 4, PRICE_GAS, False, Gate.PROGRAMS_READ_CORRECTIONS
    ),
    "outturn(bytes16,uint256,uint256,bytes16)": _Function(Host.outturn, 4, PRICE_GAS, False),
    "wake_at(uint256)": _Function(Host.wake_at, 1, SCHEDULE_GAS, True),
    "outage()": _Function(Host.outage, 0, SCHEDULE_GAS, False),
    "finish(address)": _Function(Host.finish, 1, SCHEDULE_GAS, True),
}
_FUNCTIONS: Final = {core.keccak256(name.encode())[:4]: function for name, function in SYSTEM_FUNCTIONS.items()}


def _bad(why: str) -> Refused:
    return Refused(Reason.BAD_PROGRAM, why)


def _number(call: _Call, index: int, maximum: int) -> int:
    value = int.from_bytes(call.data[4 + 32 * index : 36 + 32 * index], "big")
    if value > maximum:
        raise _bad(f"argument {index + 1} is too large")
    return value


def _asset(call: _Call, index: int) -> bytes:
    if any(call.data[20 + 32 * index : 36 + 32 * index]):
        raise _bad(f"argument {index + 1} is no bytes16")
    return call.data[4 + 32 * index : 20 + 32 * index]


def _text(call: _Call, index: int) -> str:
    start = 36 + _number(call, index, len(call.data))
    size = int.from_bytes(call.data[start - 32 : start], "big")
    if size > _MAX_NAME_BYTES or start + size > len(call.data):
        raise _bad(f"argument {index + 1} is no string of up to {_MAX_NAME_BYTES} bytes")
    return call.data[start : start + size].decode(errors="replace")


def _word(value: int) -> bytes:
    if not -(2**255) <= value < 2**255:
        raise Refused(Reason.OVERFLOW)
    return value.to_bytes(32, "big", signed=True)


def _error(refusal: Refused) -> bytes:
    text = (f"{refusal.reason.title}: {refusal.rule}" if refusal.rule else refusal.reason.title).encode()
    return ERROR_SELECTOR + _word(32) + _word(len(text)) + text + bytes(-len(text) % 32)
