"""A call frame with its gas, stack and memory, and the journalled state that all frames of a call share."""

from collections.abc import Callable, Hashable
from functools import lru_cache
from typing import Any, Final, NamedTuple

from p2pledger._reference.evm.arguments import check_account, check_bytes
from p2pledger._reference.evm.values import AccountState, Environment, Host, Log, Status

WORD: Final = 2**256
COLD_ACCOUNT_GAS: Final = 2_600
WARM_GAS: Final = 100
CODE_WORD_GAS: Final = 6
_ABSENT: Final = object()


class Halt(Exception):
    """Ends the current frame."""

    def __init__(self, status: Status, output: bytes = b"") -> None:
        self.status, self.output = status, output


class Checkpoint(NamedTuple):
    journal: int
    logs: int
    refund: int
    system_calls: int


class World:
    """The state as one call sees it. ``set`` journals a change, so that ``revert`` can undo it."""

    def __init__(self, host: Host, environment: Environment, origin: bytes, keccak: Callable[[bytes], bytes]) -> None:
        self.host, self.environment, self.origin, self.keccak = host, environment, origin, keccak
        self.accounts: dict[bytes, AccountState] = {}
        self.original: dict[tuple[bytes, int], int] = {}
        self.storage: dict[tuple[bytes, int], int] = {}
        self.transient: dict[tuple[bytes, int], int] = {}
        self.balances: dict[bytes, int] = {}
        self.warm: dict[Hashable, bool] = {}
        self.logs: list[Log] = []
        self.refund = self.system_calls = 0
        self._journal: list[tuple[dict[Any, Any], Hashable, object]] = []

    def set(self, table: dict[Any, Any], key: Hashable, value: object) -> None:
        self._journal.append((table, key, table.get(key, _ABSENT)))
        table[key] = value

    def checkpoint(self) -> Checkpoint:
        return Checkpoint(len(self._journal), len(self.logs), self.refund, self.system_calls)

    def revert(self, checkpoint: Checkpoint) -> None:
        while len(self._journal) > checkpoint.journal:
            table, key, value = self._journal.pop()
            if value is _ABSENT:
                del table[key]
            else:
                table[key] = value
        del self.logs[checkpoint.logs :]
        if self.system_calls > checkpoint.system_calls:
            self.host.undo(checkpoint.system_calls)
        self.refund, self.system_calls = checkpoint.refund, checkpoint.system_calls

    def is_cold(self, key: Hashable) -> bool:
        """Return whether this is the first access to an address or a slot (EIP-2929), and note it."""
        is_cold = key not in self.warm
        if is_cold:
            self.set(self.warm, key, True)
        return is_cold

    def account(self, address: bytes) -> AccountState:
        if address not in self.accounts:
            self.accounts[address] = check_account(self.host.account(address))
        return self.accounts[address]

    def balance(self, address: bytes) -> int:
        return self.balances[address] if address in self.balances else self.account(address).balance

    def is_alive(self, address: bytes) -> bool:
        account = self.account(address)
        return bool(account.code or account.has_nonce or self.balance(address))

    def transfer(self, sender: bytes, target: bytes, value: int) -> None:
        self.set(self.balances, sender, self.balance(sender) - value)
        self.set(self.balances, target, (self.balance(target) + value) % WORD)

    def original_value(self, slot: tuple[bytes, int]) -> int:
        if slot not in self.original:
            value = self.host.load(slot[0], slot[1].to_bytes(32, "big"))
            self.original[slot] = int.from_bytes(check_bytes(value, "a storage value", 32), "big")
        return self.original[slot]

    def value(self, slot: tuple[bytes, int]) -> int:
        return self.storage[slot] if slot in self.storage else self.original_value(slot)


class Call(NamedTuple):
    """A request for a frame that runs the code of ``code_address`` on the storage of ``address``."""

    sender: bytes
    address: bytes
    code_address: bytes
    value: int
    moves_value: bool
    data: bytes
    gas: int
    is_static: bool
    output_at: int = 0
    output_size: int = 0


class Frame:
    """A call frame. ``pc`` is the position of the current instruction, and ``next_pc`` that of the following one."""

    __slots__ = ("call", "checkpoint", "code", "gas", "memory", "next_pc", "pc", "return_data", "stack", "world")

    def __init__(self, world: World, call: Call, code: bytes) -> None:
        self.world, self.call, self.code, self.gas = world, call, code, call.gas
        self.checkpoint = world.checkpoint()
        self.stack: list[int] = []
        self.memory = bytearray()
        self.pc = self.next_pc = 0
        self.return_data = b""

    def charge(self, gas: int) -> None:
        if gas > self.gas:
            raise Halt(Status.OUT_OF_GAS)
        self.gas -= gas

    def expand(self, *ranges: tuple[int, int], gas: int = 0) -> None:
        """Grow the memory to cover these (offset, size) ranges, after charging for the growth and the extra ``gas``."""
        present = len(self.memory) // 32
        needed = max(present, *(words(offset + size) if size else 0 for offset, size in ranges))
        self.charge(gas + _memory_gas(needed) - _memory_gas(present))
        self.memory += bytes(32 * (needed - present))

    def read(self, offset: int, size: int) -> bytes:
        return bytes(self.memory[offset : offset + size]) if size else b""

    def write(self, offset: int, data: bytes) -> None:
        if data:
            self.memory[offset : offset + len(data)] = data

    def access(self, word: int) -> bytes:
        """Charge for the access to the address in a stack word, and return that address."""
        address = (word % 2**160).to_bytes(20, "big")
        if self.world.is_cold(address):
            self.charge(COLD_ACCOUNT_GAS)
            self.charge_code(address)
        else:
            self.charge(WARM_GAS)
        return address

    def charge_code(self, address: bytes) -> None:
        """Charge by its size for loading and analysing a program's code, or for hashing it.

        This applies only on the ledger.

        At Ethereum's flat prices, these would be several times slower for their gas than any other instruction.
        """
        if self.world.environment.has_system:
            self.charge(CODE_WORD_GAS * words(len(self.world.account(address).code)))

    def require_writable(self) -> None:
        if self.call.is_static:
            raise Halt(Status.WRITE_IN_STATIC_CALL)


def words(size: int) -> int:
    return (size + 31) // 32


def _memory_gas(count: int) -> int:
    return 3 * count + count * count // 512


@lru_cache(maxsize=256)
def jump_destinations(code: bytes) -> frozenset[int]:
    """Return the positions of the JUMPDEST instructions, which excludes the data of pushes."""
    found, pc = [], 0
    while pc < len(code):
        if code[pc] == 0x5B:
            found.append(pc)
        pc += 1 + (code[pc] - 0x5F if 0x60 <= code[pc] <= 0x7F else 0)
    return frozenset(found)
