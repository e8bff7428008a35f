"""Finds EVM features that a program needs and the ledger lacks (docs/reference/protocol/programs.md#missing-features).

Code and data are mixed in bytecode, and any byte of data can look like an instruction. So the scan follows the control
flow from position 0, and knows the constants on the stack:

    a jump to a constant     is followed. A return address is a constant, so a function returns to its caller
    any other jump           may reach each address of a JUMPDEST that was left on the stack. If the code copies from
                             itself, as Vyper does from its table of functions, also each JUMPDEST before that data

A block is scanned again for each new stack, but these repetitions take at most one step for each byte of code.
From rules version 6 on, the verdict and the number of steps are part of a deployment's result.
"""

from __future__ import annotations

import re
from collections.abc import Container, Mapping
from typing import Final, NamedTuple

from p2pledger import core
from p2pledger._reference.evm.frames import WORD, jump_destinations
from p2pledger._reference.evm.instructions import INSTRUCTIONS
from p2pledger.primitives.chain.versions import NEWEST_RULES, Gate
from p2pledger.primitives.errors import InvalidInput

LEDGER_FUNCTIONS: Final[Mapping[str, Gate | None]] = {
    **dict.fromkeys((
        "take(bytes16,uint256)", "pay(bytes16,address,uint256)", "holding(bytes16)", "encumbered(bytes16)",
        "allowance(bytes16)", "decimals(bytes16)", "price(address,string,uint256)",
        "outturn(bytes16,uint256,uint256,bytes16)", "wake_at(uint256)", "outage()", "finish(address)",
    )),
    "final_price(address,string,uint256,uint256)": Gate.FINAL_PRICES,
    "fixing(address,string,uint256,uint256,uint256)": Gate.FIXINGS_KEEP_THEIR_TIME,
    "first_price(address,string,uint256,uint256)": Gate.PROGRAMS_READ_CORRECTIONS,
}  # fmt: skip
"""The signatures of the system functions that programs can call, each with the gate that added it, or None."""

_UNSUPPORTED_INSTRUCTIONS: Final = {
    0x1E: "CLZ",
    0xEF: "the EOF format",
    0xF0: "CREATE (create_*, raw_create)",
    0xF5: "CREATE2 (create_*, raw_create)",
    0xFF: "SELFDESTRUCT (selfdestruct)",
}
_PRECOMPILES: Final = {
    1: "ecrecover",
    3: "ripemd160",
    5: "modexp",
    6: "ecadd",
    7: "ecmul",
    8: "ecpairing",
    9: "blake2f",
    10: "KZG proofs",
    **dict.fromkeys(range(11, 18), "BLS12-381"),
    256: "p256verify",
}
_ALWAYS_ZERO_OPCODES: Final = frozenset(
    {"BLOCKHASH", "PREVRANDAO", "COINBASE", "GASLIMIT", "GASPRICE", "BASEFEE", "BLOBHASH", "BLOBBASEFEE"}
)
_ETHER_OPCODES: Final = frozenset({"CALLVALUE", "BALANCE", "SELFBALANCE"})
_CALL_OPCODES: Final = frozenset({"CALL", "CALLCODE", "DELEGATECALL", "STATICCALL"})
_MEMORY_WRITE_OPCODES: Final = {"MSTORE8": 0, "CALLDATACOPY": 0, "RETURNDATACOPY": 0, "MCOPY": 0, "EXTCODECOPY": 1}
"""For each instruction that writes to memory, the index of the operand that holds the destination address."""
_FAILURE_PROPAGATION_PATTERN: Final = re.compile(rb"(\x15\x80\x15)?(\x60.|\x61..)\x57\x3d", re.DOTALL)
"""Matches the code that Solidity and Vyper emit after a call that must succeed: a JUMPI around the copying of the
revert data.
"""
_SYSTEM_ADDRESS: Final = int.from_bytes(core.evm.SYSTEM_ADDRESS, "big")
_UNKNOWN_WORD: Final = -1
"""The scan's value for an unknown word. A known word is its own value, and ``~offset`` stands for an unknown number
plus a constant offset.
"""
_MAX_STACK_WORDS: Final = 64
_MAX_MEMORY_WORDS: Final = 16
_JUMP_STEPS: Final = 4


class RequiredFeature(NamedTuple):
    """An EVM feature that the instruction at position ``pc`` needs."""

    name: str
    pc: int


class Scan:
    """A scan of the reachable instructions of EVM code. ``selectors`` identify the ledger's system functions.

    ``missing_feature`` is the first needed feature that the ledger lacks. ``always_zero_reads`` has the position of
    each instruction that reads a block value which is always zero here. ``returned_ranges`` has the ranges of its own
    code that the code returns, as a constructor does. The scan is incomplete if ``steps`` exceeds ``max_steps``.
    """

    def __init__(self, code: bytes, selectors: Container[bytes], max_steps: int = 2**32) -> None:
        self.missing_feature: RequiredFeature | None = None
        self.always_zero_reads: dict[str, int] = {}
        self.returned_ranges: dict[tuple[int, int], None] = {}
        self.steps = len(code) // 8  # For finding the destinations.
        if self.steps > max_steps:
            return
        self._code, self._selectors, self._max_steps = code, selectors, max_steps
        self._jump_destinations = jump_destinations.__wrapped__(code)  # Its cache is for code that runs.
        self._constants = {0, _SYSTEM_ADDRESS, *_PRECOMPILES, *self._jump_destinations}
        self._pending: list[tuple[int, tuple[int, ...]]] = [(0, ())]
        self._seen, self._reached = set(self._pending), set[int]()
        self._pointers, self._data_start = set[int](), WORD
        self._spare_steps, self._has_lost_track, self._has_computed_jump = len(code), False, False
        self._scan_pending()
        if self._has_computed_jump and self._data_start < WORD:
            self._scan_paths(self._jump_destinations)
        while self._has_lost_track and self._pointers:
            pointers, self._pointers = self._pointers, set()
            self._scan_paths(pointers)

    def _scan_paths(self, starts: frozenset[int] | set[int]) -> None:
        for pc in sorted(starts):
            if self.missing_feature is not None or self.steps > self._max_steps:
                return
            if pc < self._data_start and pc not in self._reached:
                self._pending.append((pc, ()))
                self._scan_pending()

    def _scan_pending(self) -> None:
        while self._pending and self.missing_feature is None and self.steps <= self._max_steps:
            (pc, stack), before = self._pending.pop(), self.steps
            if pc not in self._reached:
                self._reached.add(pc)
                self._scan_path(pc, stack)
            elif self._spare_steps > 0:
                self._scan_path(pc, stack)
                self._spare_steps -= self.steps - before
            else:
                self._has_lost_track = True

    def _jump(self, target: int, stack: list[int]) -> None:
        if target < 0:
            self._has_lost_track = self._has_computed_jump = True
        kept = tuple([each if each in self._constants else _UNKNOWN_WORD for each in stack[-_MAX_STACK_WORDS:]])
        self.steps += _JUMP_STEPS + len(kept) // 4
        self._pointers.update(self._jump_destinations.intersection(kept))
        if target in self._jump_destinations and (target, kept) not in self._seen:
            self._seen.add((target, kept))
            self._pending.append((target, kept))

    def _scan_path(self, start: int, entry: tuple[int, ...]) -> None:
        """Scan instructions from ``start``, with the stack ``entry``, until control flow ends or reaches a JUMPDEST."""
        code, pc, stack, memory, copied = self._code, start, list(entry), dict[int, int](), None
        while pc < len(code) and self.missing_feature is None and self.steps <= self._max_steps:
            opcode, at, pc = code[pc], pc, pc + 1
            name, inputs, outputs, _, _ = INSTRUCTIONS[opcode]
            self.steps += 1
            if len(stack) < inputs:
                stack[:0] = [_UNKNOWN_WORD] * (inputs - len(stack))
            if 0x5F <= opcode <= 0x7F:  # PUSH
                pc += opcode - 0x5F
                stack.append(int.from_bytes(code[at + 1 : pc], "big"))
                continue
            if 0x80 <= opcode <= 0x8F:  # DUP
                stack.append(stack[-inputs])
                continue
            if 0x90 <= opcode <= 0x9F:  # SWAP
                stack[-1], stack[-inputs] = stack[-inputs], stack[-1]
                continue
            operands, result = stack[: -inputs - 1 : -1], _UNKNOWN_WORD
            del stack[len(stack) - inputs :]
            match name:
                case "JUMP":
                    return self._jump(operands[0], stack)
                case "JUMPI":
                    # A constant from an earlier block may differ on a way that is not scanned again.
                    is_decided = operands[1] >= 0 and operands[1] not in entry
                    if operands[1] or not is_decided:
                        self._jump(operands[0], stack)
                        if is_decided:
                            return None
                case "JUMPDEST" if at != start:
                    return self._jump(at, stack)
                case "ADD":
                    total = (_offset(operands[0]) + _offset(operands[1])) % WORD
                    result = total if min(operands) >= 0 else ~total
                case "AND" if min(operands) >= 0:
                    result = operands[0] & operands[1]
                case "MLOAD":
                    result = memory.get(operands[0], _UNKNOWN_WORD)
                case "MSTORE":
                    memory = self._memory_after_write(memory, operands[0], 32)
                    if operands[0] >= 0 and len(memory) < _MAX_MEMORY_WORDS:
                        memory[operands[0]] = operands[1]
                case "CODECOPY":
                    memory, copied = (
                        self._memory_after_write(memory, operands[0]),
                        operands if min(operands[1:]) >= 0 else None,
                    )
                    if _offset(operands[1]) > at:
                        self._data_start = min(self._data_start, _offset(operands[1]))
                case "STOP" | "RETURN" | "REVERT":
                    if name == "RETURN" and copied and copied[0] == operands[0]:
                        self.returned_ranges[copied[1], copied[1] + copied[2]] = None
                    return None
                case "INVALID":
                    self.missing_feature = missing_instruction(code, at)
                    return None
                case _ if name in _MEMORY_WRITE_OPCODES:
                    memory = self._memory_after_write(memory, operands[_MEMORY_WRITE_OPCODES[name]])
                case _ if name in _CALL_OPCODES:
                    if lacked := self._unsupported_call_feature(name, operands, memory, pc):
                        self.missing_feature = RequiredFeature(lacked, at)
                    memory, self.steps = {}, self.steps + 1
                case _ if name in _ETHER_OPCODES:
                    result = 0
                case _ if name in _ALWAYS_ZERO_OPCODES:
                    self.always_zero_reads.setdefault(name, at)
            if outputs:
                stack.append(result)
        return None

    def _memory_after_write(self, memory: dict[int, int], address: int, size: int = WORD) -> dict[int, int]:
        """Return the words of ``memory`` whose values are still known after a write of ``size`` bytes at
        ``address``.
        """
        self.steps += 1 + len(memory) // 4
        start, end = _offset(address), address + size if address >= 0 else WORD
        return {at: word for at, word in memory.items() if not start - 32 < at < end}

    def _unsupported_call_feature(self, name: str, operands: list[int], memory: dict[int, int], next_pc: int) -> str:
        target, value = operands[1], operands[2] if name in ("CALL", "CALLCODE") else 0
        data, size = operands[-4:-2]
        if target in _PRECOMPILES:
            return f"{_PRECOMPILES[target]} (precompile {target})"
        if value > 0 or (value and not size):  # A call with data may pass on a value that is always zero.
            return "ether (send, value=)"
        if target == _SYSTEM_ADDRESS and name in ("CALLCODE", "DELEGATECALL"):
            return f"{name} to the ledger"
        # A program may try a function that comes with a later rules version, if it copes with the failure.
        if target == _SYSTEM_ADDRESS and _FAILURE_PROPAGATION_PATTERN.match(self._code, next_pc):
            word = memory.get(data - 28, _UNKNOWN_WORD)
            if word >= 0 and (selector := word.to_bytes(32, "big")[28:]) not in self._selectors:
                return f"the ledger function 0x{selector.hex()}"
        return ""


def missing_instruction(code: bytes, pc: int) -> RequiredFeature | None:
    """Return the instruction at ``pc`` as a ``RequiredFeature`` if the ledger's EVM does not support it; otherwise
    None.
    """
    if pc >= len(code) or code[pc] == 0xFE or INSTRUCTIONS[code[pc]][0] != "INVALID":
        return None
    return RequiredFeature(_UNSUPPORTED_INSTRUCTIONS.get(code[pc], f"the instruction {code[pc]:#04x}"), pc)


def _offset(word: int) -> int:
    return ~word if word < 0 else word


def selectors_of(rules_version: int) -> set[bytes]:
    """Return the selectors of the system functions that a rules version has."""
    names = [name for name, gate in LEDGER_FUNCTIONS.items() if gate is None or gate.applies(rules_version)]
    return {core.keccak256(name.encode())[:4] for name in names}


def scan_deployment(bytecode: bytes, rules_version: int = NEWEST_RULES) -> Scan:
    """Scan the runtime code that this creation code returns.

    The scan is empty if only running the creation code could determine the runtime code.
    """
    selectors = selectors_of(rules_version)
    parts = list(Scan(bytecode, selectors).returned_ranges)
    return Scan(bytecode[slice(*parts[0])] if len(parts) == 1 else b"", selectors)


def require_supported_features(scan: Scan, where: str = "") -> None:
    """Raise InvalidInput ``missing_feature`` if the machine cannot run all of the scanned code."""
    if scan.missing_feature is not None:
        hint = "'p2pledger docs protocol/programs' lists what the machine has, and the ledger's functions"
        what = f"the program needs {scan.missing_feature.name}, which the ledger does not support"
        raise InvalidInput(
            what, where=where or f"position {scan.missing_feature.pc}", hint=hint, code="missing_feature"
        )
