"""The views that run code: a read, a simulation and a trace. They write nothing.

In a closed network, a reader may run a program as a caller whose account it may read: it learns no more than a real
call would tell it. A trace shows storage, and another time or no caller could pass a program's own checks, so these
are for readers of every program that the run reaches.
"""

from __future__ import annotations

from contextlib import suppress
from dataclasses import replace
from typing import Final

from p2pledger import core
from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.membership import require_may_sign
from p2pledger.market.conditions.programs import require_no_program
from p2pledger.market.conditions.reorganisations import require_none_closed
from p2pledger.market.features.programs.host import MAX_TIME, Host
from p2pledger.market.features.programs.receipts import runs_in
from p2pledger.market.features.programs.rows import require_active
from p2pledger.market.features.programs.rules import RULES
from p2pledger.market.features.programs.running import run
from p2pledger.market.gas import GasBudget, Observer
from p2pledger.market.holdings.movement import Movement
from p2pledger.market.reading.access import NoView, Reading, optional
from p2pledger.market.rule import BlockContext, Refused, require_account
from p2pledger.primitives.chain.parameters import MAX_GAS
from p2pledger.primitives.chain.transactions import read_operation
from p2pledger.primitives.codec import Fields, decode
from p2pledger.primitives.market.programs import (
    MAX_DATA_BYTES,
    CallProgram,
    DeployProgram,
    RunningOperation,
    WakeProgram,
    address_of,
)
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.responses.programs import (
    ProgramMovement,
    ProgramRun,
    ProgramSimulation,
    ProgramTrace,
    TraceStep,
)

VIEWS: Final = "program_read", "program_simulation", "program_trace"
MAX_OPERATION_BYTES: Final = 65_536
MAX_FIRST_STEP: Final = 250_000
TRACE_PAGE: Final = 2_048
_STACK_WORDS: Final = 7
_MAX_WORDS: Final = 8_000_000
"""The limit on the words of stack and call data in all steps up to the end of a trace's page.

The tracer copies these words, and no gas pays for that.
"""
_DATA_SIZE_AT: Final = {"CALL": 5, "CALLCODE": 5, "DELEGATECALL": 4, "STATICCALL": 4}
"""The position of each instruction's data size argument, counted from the top of the stack."""
_MAX_MEMORY_WORDS: Final = 2**16
"""The cap on the words that are counted for one call's data. It is more than a transaction's gas can buy."""


def program_read(read: Reading, fields: Fields) -> ProgramRun:
    """A static call: the output of a function that changes nothing."""
    program, caller = fields.binary("program", 32), optional(fields, "caller")
    data, time_ms = fields.binary("data", most=MAX_DATA_BYTES), fields.integer("time_ms", most=MAX_TIME * 1_000)
    read.scope.require("a program as", [caller or program])
    books, block = Books(read.version), _trial_block(read, time_ms)
    try:
        require_active(books, program)
        if caller:
            require_no_program(books, caller)
        message = core.evm.Message(address_of(caller or bytes(32)), address_of(program), data, MAX_GAS, is_static=True)
        report = run(Host(books, block, program, caller, 0, {}), block, "read", caller, message)
        require_none_closed(books, block)
    except Refused as refusal:
        raise NoView(refusal.reason.title, refusal.rule or refusal.reason.sentence) from None
    if time_ms or not caller:
        _require_storage(read, books)
    return report


def program_simulation(read: Reading, fields: Fields) -> ProgramSimulation:
    """The cost, output, events and movements of a deployment, call or wake-up, if it were signed and ran next."""
    operation, time_ms, books = _operation(read, fields), _time_ms(fields), Books(read.version)
    block = _trial_block(read, time_ms)
    code, rule = _execute(books, block, operation)
    if time_ms:
        _require_storage(read, books)
    movements = [
        ProgramMovement(each.source, each.target, each.asset, read.decimals(each.asset), each.amount)
        for each in books.report_entries
        if not code and isinstance(each, Movement) and each.source and each.target and each.source != each.target
        if read.scope.may_read_any((each.source, each.target), each.asset)
        or (isinstance(operation, DeployProgram) and operation.id in (each.source, each.target))
    ]
    runs = [each.report for each in runs_in(books.report_entries, has_failed=bool(code))]
    return ProgramSimulation(block.time_ms, code, rule, tuple(runs), tuple(movements))


def program_trace(read: Reading, fields: Fields) -> ProgramTrace:
    """A page of the EVM steps of a simulated deployment, call or wake-up."""
    operation, time_ms, books = _operation(read, fields), _time_ms(fields), Books(read.version)
    tracer = Tracer(fields.integer("first", most=MAX_FIRST_STEP))
    _execute(books, _trial_block(read, time_ms), operation)
    _require_storage(read, books)
    if runs_in(books.report_entries, has_failed=False):
        with suppress(PageFull):
            _execute(Books(read.version), _trial_block(read, time_ms, tracer.step), operation)
    return tracer.page()


class PageFull(Exception):
    """Raised to end a traced run once its page of steps is full."""


class Tracer:
    """Collects one page of steps."""

    def __init__(self, first: int) -> None:
        self._first, self._count, self._words = first, 0, 0
        self._steps: list[TraceStep] = []

    def step(self, step: core.evm.Step) -> None:
        self._count, self._words = self._count + 1, self._words + len(step.stack)
        if 0 < (at := _DATA_SIZE_AT.get(step.name, 0)) <= len(step.stack):
            self._words += min(step.stack[-at] // 32, _MAX_MEMORY_WORDS)
        if self._words > _MAX_WORDS:
            raise NoView("too_large", "the stack or the call data of this run is too large to trace this many steps")
        if len(self._steps) == TRACE_PAGE:
            raise PageFull
        if self._count > self._first:
            stack = tuple([word.to_bytes(32, "big") for word in step.stack[: -_STACK_WORDS - 1 : -1]])
            self._steps.append(TraceStep(step.depth, step.address, step.pc, step.name, step.gas, stack))

    def page(self) -> ProgramTrace:
        end = self._first + len(self._steps)
        return ProgramTrace(self._first, tuple(self._steps), end if self._count > end else 0)


def _require_storage(read: Reading, books: Books) -> None:
    """Refuse a reader who may not read every program that the run on these books has reached."""
    for each in runs_in(books.report_entries, has_failed=False):
        if not all(map(read.scope.may_read, each.inputs.programs)):
            raise read.scope.refusal("the storage of a program that this run reaches")


def _trial_block(read: Reading, time_ms: int, observer: Observer | None = None) -> BlockContext:
    block, gas = read.block, GasBudget(observer=observer, is_trial=True)
    return replace(block, height=block.height + 1, time_ms=max(time_ms, block.time_ms), gas=gas)


def _time_ms(fields: Fields) -> int:
    return fields.integer("time_ms", most=MAX_TIME * 1_000)


def _operation(read: Reading, fields: Fields) -> RunningOperation:
    data = fields.binary("operation", most=MAX_OPERATION_BYTES)
    operation = read_operation(decode(data, limit_bytes=MAX_OPERATION_BYTES, what="operation"))
    if not isinstance(operation, DeployProgram | CallProgram | WakeProgram):
        raise NoView("bad_program", "only deploy_program, call_program and wake_program run code")
    read.scope.require("a simulation for", [operation.by])
    return operation


def _execute(books: Books, block: BlockContext, operation: RunningOperation) -> tuple[int, str]:
    """Execute an operation, and return the reason code and the rule name of its receipt."""
    if not operation.exists_in(block.rules_version):
        return int(Reason.NOT_IN_FORCE), ""
    try:
        require_account(books, operation.by)
        require_no_program(books, operation.by)
        require_may_sign(books, operation.by, operation, (operation,))
        try:
            RULES[type(operation)].execute(books, operation, block)
        except Refused:
            require_none_closed(books, block)
            raise
        require_none_closed(books, block)
    except Refused as refusal:
        return int(refusal.reason), refusal.rule
    return 0, ""
