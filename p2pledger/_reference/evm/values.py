"""The interface of the machine, shared by both interpreters.

The machine writes nothing. It asks its host once for each account and storage slot, keeps its own journal, and returns
the changes. Only a call to the system address acts on the host, which must be able to undo it.

Addresses are 20 bytes. Storage keys, storage values and topics are 32 bytes.
"""

from enum import IntEnum
from typing import Final, NamedTuple, Protocol

SYSTEM_ADDRESS: Final = (0x10000).to_bytes(20, "big")
MAX_GAS: Final = 2**63 - 1
MIN_SYSTEM_GAS: Final = 1_000
"""The base gas of a system call, which also costs 3 for each word of its data.

A call with less gas than that does not reach the host.
"""


class Status(IntEnum):
    """How a frame ended. All but the first two use up its gas. The numbers appear in receipts."""

    RETURNED = 0
    REVERTED = 1
    OUT_OF_GAS = 2
    INVALID_OPCODE = 3
    STACK_UNDERFLOW = 4
    STACK_OVERFLOW = 5
    BAD_JUMP = 6
    WRITE_IN_STATIC_CALL = 7
    RETURN_DATA_OUT_OF_BOUNDS = 8
    UNAVAILABLE = 9
    """The call went to an unsupported precompile, or to the system address through DELEGATECALL or CALLCODE."""


class Environment(NamedTuple):
    """The values of the block and the transaction.

    ``has_system`` is true on the ledger: calls to ``SYSTEM_ADDRESS`` go to the host, and code is charged by its size.
    """

    timestamp: int
    number: int
    chain_id: int
    has_system: bool = True
    coinbase: bytes = bytes(20)
    gas_price: int = 0
    gas_limit: int = 0
    base_fee: int = 0
    blob_base_fee: int = 0
    prevrandao: int = 0


class Message(NamedTuple):
    """The outermost call. Its sender is the origin. ``code`` runs instead of the target's own, for a deployment."""

    sender: bytes
    target: bytes
    data: bytes
    gas: int
    value: int = 0
    is_static: bool = False
    code: bytes | None = None


class AccountState(NamedTuple):
    """An account before the call. Balances and nonces are zero on the ledger, but not in Ethereum's tests."""

    code: bytes = b""
    balance: int = 0
    has_nonce: bool = False


class SystemCall(NamedTuple):
    """A call to the system address, from a frame of ``sender`` at ``depth``; the outermost frame has depth 0."""

    sender: bytes
    data: bytes
    gas: int
    is_static: bool
    depth: int


class Host(Protocol):
    """The state outside the machine. An exception from it passes through the machine."""

    def account(self, address: bytes, /) -> AccountState: ...

    def load(self, address: bytes, key: bytes, /) -> bytes:
        """Return a storage value as it was before the call."""

    def system(self, call: SystemCall, /) -> tuple[bool, int, bytes]:
        """Execute a system call, and return (success, gas used, output).

        A failed call must have no effect. Reporting more gas than the call has means that it ran out of gas.
        """

    def undo(self, count: int, /) -> None:
        """Undo the successful system calls that are still in effect, except the first ``count``."""


class Log(NamedTuple):
    address: bytes
    topics: tuple[bytes, ...]
    data: bytes


class Result(NamedTuple):
    """The result of a call, which ended at ``pc``. It has logs, changes and a refund only if it returned normally.

    ``storage`` maps (address, key) to each changed value, and ``balances`` an address to each changed balance.
    """

    status: Status
    gas_left: int
    refund: int
    output: bytes
    pc: int
    logs: list[Log]
    storage: dict[tuple[bytes, bytes], bytes]
    balances: dict[bytes, int]


class Step(NamedTuple):
    """The machine's state before one instruction, for a trace.

    ``address`` owns the code; the stack's top comes last.
    """

    depth: int
    address: bytes
    pc: int
    name: str
    gas: int
    stack: tuple[int, ...]
