"""The responses of the views of programs. Values of storage, topics and output are raw bytes in ABI coding."""

from __future__ import annotations

from hashlib import sha256

from p2pledger.primitives.codec import encode
from p2pledger.primitives.deferred import dataclass


@dataclass(frozen=True, slots=True)
class WakeUpLine:
    """A program's next scheduled run (wake-up). ``at_ms`` is the time for which the program requested it.

    After ``failures`` failed attempts, ``failure`` describes the last one, and ``due_ms`` is the time of the next.
    """

    at_ms: int
    due_ms: int
    failures: int
    failure: str


@dataclass(frozen=True, slots=True)
class ProgramLine:
    """A program. ``status`` is active or finished; only a finished one has an ``heir``.

    ``source`` and ``abi`` are the hashes that the deployer has stated, or empty. ``has_source`` and ``has_abi``: the
    view ``program_file`` has that file. ``wake_up`` has at most one item. ``party`` is the deployer's account if a
    closed network hides its owner. ``is_deployer_expelled``: that party is expelled; the program still runs.
    """

    program: bytes
    address: bytes
    name: str
    status: str
    deployer: bytes
    party: bytes
    deployed_height: int
    deployed_ms: int
    rules_version: int
    compiler: str
    source: bytes
    abi: bytes
    has_source: bool
    has_abi: bool
    slots: int
    used_slots: int
    wake_up: tuple[WakeUpLine, ...]
    heir: bytes
    is_deployer_expelled: bool


@dataclass(frozen=True, slots=True)
class Programs:
    """A page of programs. ``next`` starts the next page, and is empty after the last one."""

    lines: tuple[ProgramLine, ...]
    next: bytes


@dataclass(frozen=True, slots=True)
class ProgramFile:
    """One of a program's files: ``code`` as it runs, ``bytecode`` as it was deployed, ``source`` or ``abi``."""

    program: bytes
    file: str
    content: bytes


@dataclass(frozen=True, slots=True)
class SlotLine:
    """A storage slot. ``key`` names its row in table PROGRAMS, for the query ``proofs``."""

    slot: bytes
    value: bytes
    key: bytes


@dataclass(frozen=True, slots=True)
class ProgramStorage:
    """A page of the slots that are not zero. ``next`` starts the next page, and is empty after the last one."""

    lines: tuple[SlotLine, ...]
    next: bytes


@dataclass(frozen=True, slots=True)
class ProgramEvent:
    """An event that a program has emitted."""

    program: bytes
    topics: tuple[bytes, ...]
    data: bytes


def events_hash(events: tuple[ProgramEvent, ...], output: bytes = b"") -> bytes:
    """Return the SHA-256 of a run's encoded events ([program, topics, data] each) followed by its output.

    The result is empty if there are neither events nor output.
    """
    encoded = encode([(each.program, each.topics, each.data) for each in events])
    return sha256(encoded + output).digest() if events or output else b""


@dataclass(frozen=True, slots=True)
class ProgramRun:
    """One run of a program. ``kind`` is deploy, call, wake_up or read. The ledger's own wake-ups have no ``caller``.

    ``status`` is returned, reverted, another status of the machine such as out_of_gas, or over_limit. ``pc`` is the
    position at which the outermost frame ended, and ``failure`` the revert reason or another short explanation.
    ``output`` is empty after a successful deployment. ``is_undone`` means that the run returned, but a later operation
    of its transaction failed. Only a successful run that was not undone has events.
    """

    kind: str
    program: bytes
    caller: bytes
    data: bytes
    status: str
    failure: str
    gas_limit: int
    gas_used: int
    pc: int
    output: bytes
    events: tuple[ProgramEvent, ...]
    is_undone: bool = False


@dataclass(frozen=True, slots=True)
class RunLine:
    """A past run, and its ``number`` among the runs of its block. The ledger's own wake-ups have no ``transaction``."""

    height: int
    time_ms: int
    transaction: bytes
    number: int
    run: ProgramRun


@dataclass(frozen=True, slots=True)
class ProgramRuns:
    """A page of runs. ``next`` starts the next page, and is empty after the last one.

    ``last`` is the cursor of the last line so far. A client that reads oldest first uses it to resume when there are
    new runs.
    """

    lines: tuple[RunLine, ...]
    next: bytes
    last: bytes


@dataclass(frozen=True, slots=True)
class RunReceipt:
    """The summary of a program's run, as its transaction's receipt stores it.

    ``output`` has the first 256 bytes of the output, whose full length is ``output_bytes``. ``events_hash`` commits to
    the run's events and, from rules version 6 on, to a longer output. It is empty if there is neither.
    """

    status: str
    gas_used: int
    pc: int
    output: bytes
    output_bytes: int
    events_hash: bytes


@dataclass(frozen=True, slots=True)
class ProgramReceipt:
    """The receipt of a transaction, with one run for each deployment, call or wake-up up to the first that failed."""

    height: int
    code: int
    operation: int
    rule: str
    runs: tuple[RunReceipt, ...]


@dataclass(frozen=True, slots=True)
class ProgramMovement:
    """A movement of an asset that a program's run causes."""

    source: bytes
    target: bytes
    asset: bytes
    decimals: int
    amount: int


@dataclass(frozen=True, slots=True)
class ProgramSimulation:
    """The simulated result of a program operation in a block with the time ``time_ms``. ``code`` and ``rule`` are those
    of its receipt.

    ``run`` is empty if the operation is refused before the program's end.
    """

    time_ms: int
    code: int
    rule: str
    run: tuple[ProgramRun, ...]
    movements: tuple[ProgramMovement, ...]


@dataclass(frozen=True, slots=True)
class TraceStep:
    """The state of the virtual machine before one instruction of the code at ``address``.

    ``stack`` has up to seven words, the top first.
    """

    depth: int
    address: bytes
    pc: int
    name: str
    gas: int
    stack: tuple[bytes, ...]


@dataclass(frozen=True, slots=True)
class ProgramTrace:
    """The steps of a run from number ``first`` on. ``next`` starts the next page, and is 0 after the last one."""

    first: int
    steps: tuple[TraceStep, ...]
    next: int
