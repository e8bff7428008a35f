"""The instructions of Cancun (ethereum/execution-specs), without CREATE, CREATE2 and SELFDESTRUCT.

``machine.py`` checks the stack, charges an instruction's base gas, and calls its function with the frame and the
operands, top of the stack first. The function charges any further gas. It returns the word to push, or a ``Call``.
"""

from collections.abc import Callable
from functools import partial
from typing import Final, NamedTuple

from p2pledger._reference.evm.frames import WARM_GAS, WORD, Call, Frame, Halt, jump_destinations, words
from p2pledger._reference.evm.values import Log, Status

_COLD_SLOT_GAS: Final = 2_100
_SET_GAS: Final = 20_000
_RESET_GAS: Final = 2_900
_CLEAR_REFUND: Final = 4_800
_STIPEND: Final = 2_300


class Instruction(NamedTuple):
    """An instruction. It needs ``inputs`` words on the stack, and leaves ``outputs`` in their place."""

    name: str
    inputs: int
    outputs: int
    gas: int
    run: Callable[..., int | Call | None]


def _signed(word: int) -> int:
    return word - WORD if word >= WORD // 2 else word


def _number(data: bytes) -> int:
    return int.from_bytes(data, "big")


def _padded(data: bytes, offset: int, size: int) -> bytes:
    return data[offset : offset + size].ljust(size, b"\0")


def _sdiv(frame: Frame, a: int, b: int) -> int:
    a, b = _signed(a), _signed(b)
    return abs(a) // abs(b) * (-1 if (a < 0) != (b < 0) else 1) if b else 0


def _smod(frame: Frame, a: int, b: int) -> int:
    a, b = _signed(a), _signed(b)
    return abs(a) % abs(b) * (-1 if a < 0 else 1) if b else 0


def _exp(frame: Frame, base: int, exponent: int) -> int:
    frame.charge(50 * ((exponent.bit_length() + 7) // 8))
    return pow(base, exponent, WORD)


def _signextend(frame: Frame, byte: int, word: int) -> int:
    return word if byte > 30 else int.from_bytes(word.to_bytes(32, "big")[31 - byte :], "big", signed=True)


def _keccak(frame: Frame, offset: int, size: int) -> int:
    frame.expand((offset, size), gas=6 * words(size))
    return _number(frame.world.keccak(frame.read(offset, size)))


def _copy(frame: Frame, source: bytes, target: int, offset: int, size: int) -> None:
    frame.expand((target, size), gas=3 * words(size))
    frame.write(target, _padded(source, offset, size))


def _extcodecopy(frame: Frame, word: int, target: int, offset: int, size: int) -> None:
    _copy(frame, frame.world.account(frame.access(word)).code, target, offset, size)


def _returndatacopy(frame: Frame, target: int, offset: int, size: int) -> None:
    _copy(frame, frame.return_data, target, offset, size)
    if offset + size > len(frame.return_data):
        raise Halt(Status.RETURN_DATA_OUT_OF_BOUNDS)


def _extcodehash(frame: Frame, word: int) -> int:
    address, world = frame.access(word), frame.world
    frame.charge_code(address)
    return _number(world.keccak(world.account(address).code)) if world.is_alive(address) else 0


def _mload(frame: Frame, offset: int) -> int:
    frame.expand((offset, 32))
    return _number(frame.read(offset, 32))


def _mstore(size: int, frame: Frame, offset: int, word: int) -> None:
    frame.expand((offset, size))
    frame.write(offset, word.to_bytes(32, "big")[-size:])


def _mcopy(frame: Frame, target: int, offset: int, size: int) -> None:
    frame.expand((target, size), (offset, size), gas=3 * words(size))
    frame.write(target, frame.read(offset, size))


def _sload(frame: Frame, key: int) -> int:
    slot = frame.call.address, key
    frame.charge(_COLD_SLOT_GAS if frame.world.is_cold(slot) else WARM_GAS)
    return frame.world.value(slot)


def _sstore(frame: Frame, key: int, new: int) -> None:
    """Execute SSTORE by EIP-2200, with the costs of EIP-2929 and the refunds of EIP-3529."""
    if frame.gas <= _STIPEND:
        raise Halt(Status.OUT_OF_GAS)
    world, slot = frame.world, (frame.call.address, key)
    original, current = world.original_value(slot), world.value(slot)
    first_change_gas = _RESET_GAS if original else _SET_GAS
    frame.charge(_COLD_SLOT_GAS * world.is_cold(slot) + (first_change_gas if original == current != new else WARM_GAS))
    frame.require_writable()
    if current != new:
        if original:
            world.refund += _CLEAR_REFUND * ((new == 0) - (current == 0))
        if original == new:
            world.refund += first_change_gas - WARM_GAS
        world.set(world.storage, slot, new)


def _tstore(frame: Frame, key: int, word: int) -> None:
    frame.require_writable()
    frame.world.set(frame.world.transient, (frame.call.address, key), word)


def _jump(frame: Frame, destination: int, condition: int = 1) -> None:
    if condition:
        if destination not in jump_destinations(frame.code):
            raise Halt(Status.BAD_JUMP)
        frame.next_pc = destination


def _push(size: int, frame: Frame) -> int:
    frame.next_pc += size
    return _number(_padded(frame.code, frame.pc + 1, size))


def _dup(frame: Frame, *operands: int) -> int:
    frame.stack += reversed(operands)
    return operands[-1]


def _swap(frame: Frame, top: int, *below: int) -> int:
    frame.stack += (top, *reversed(below[:-1]))
    return below[-1]


def _log(frame: Frame, offset: int, size: int, *topics: int) -> None:
    frame.expand((offset, size), gas=8 * size)
    frame.require_writable()
    named = tuple(each.to_bytes(32, "big") for each in topics)
    frame.world.logs.append(Log(frame.call.address, named, frame.read(offset, size)))


def _end(status: Status, frame: Frame, offset: int = 0, size: int = 0) -> None:
    frame.expand((offset, size))
    raise Halt(status, frame.read(offset, size))


def _call(name: str, frame: Frame, gas: int, word: int, *operands: int) -> Call:
    """Charge for a call instruction, and return the call to make.

    The callee gets at most 63/64 of the remaining gas (EIP-150), plus a stipend if the call carries value.
    """
    value, offset, size, output_at, output_size = operands if len(operands) == 5 else (0, *operands)
    own, target = frame.call, frame.access(word)
    creates_account = name == "CALL" and value and not frame.world.is_alive(target)
    frame.expand((offset, size), (output_at, output_size), gas=9_000 * bool(value) + 25_000 * bool(creates_account))
    if name == "CALL" and value:
        frame.require_writable()
    gas = min(gas, frame.gas - frame.gas // 64)
    frame.charge(gas)
    address = target if name in ("CALL", "STATICCALL") else own.address
    call = Call(
        own.address, address, target, value, bool(value), frame.read(offset, size), gas + _STIPEND * bool(value),
        own.is_static or name == "STATICCALL", output_at, output_size,
    )  # fmt: skip
    return call._replace(sender=own.sender, value=own.value) if name == "DELEGATECALL" else call


_TABLE: Final[dict[int, tuple[str, int, int, int, Callable[..., int | Call | None]]]] = {
    0x00: ("STOP", 0, 0, 0, partial(_end, Status.RETURNED)),
    0x01: ("ADD", 2, 1, 3, lambda _, a, b: a + b),
    0x02: ("MUL", 2, 1, 5, lambda _, a, b: a * b),
    0x03: ("SUB", 2, 1, 3, lambda _, a, b: a - b),
    0x04: ("DIV", 2, 1, 5, lambda _, a, b: b and a // b),
    0x05: ("SDIV", 2, 1, 5, _sdiv),
    0x06: ("MOD", 2, 1, 5, lambda _, a, b: b and a % b),
    0x07: ("SMOD", 2, 1, 5, _smod),
    0x08: ("ADDMOD", 3, 1, 8, lambda _, a, b, modulus: modulus and (a + b) % modulus),
    0x09: ("MULMOD", 3, 1, 8, lambda _, a, b, modulus: modulus and a * b % modulus),
    0x0A: ("EXP", 2, 1, 10, _exp),
    0x0B: ("SIGNEXTEND", 2, 1, 5, _signextend),
    0x10: ("LT", 2, 1, 3, lambda _, a, b: a < b),
    0x11: ("GT", 2, 1, 3, lambda _, a, b: a > b),
    0x12: ("SLT", 2, 1, 3, lambda _, a, b: _signed(a) < _signed(b)),
    0x13: ("SGT", 2, 1, 3, lambda _, a, b: _signed(a) > _signed(b)),
    0x14: ("EQ", 2, 1, 3, lambda _, a, b: a == b),
    0x15: ("ISZERO", 1, 1, 3, lambda _, a: a == 0),
    0x16: ("AND", 2, 1, 3, lambda _, a, b: a & b),
    0x17: ("OR", 2, 1, 3, lambda _, a, b: a | b),
    0x18: ("XOR", 2, 1, 3, lambda _, a, b: a ^ b),
    0x19: ("NOT", 1, 1, 3, lambda _, a: ~a),
    0x1A: ("BYTE", 2, 1, 3, lambda _, byte, a: a >> 8 * (31 - byte) & 0xFF if byte < 32 else 0),
    0x1B: ("SHL", 2, 1, 3, lambda _, bits, a: a << min(bits, 256)),
    0x1C: ("SHR", 2, 1, 3, lambda _, bits, a: a >> min(bits, 256)),
    0x1D: ("SAR", 2, 1, 3, lambda _, bits, a: _signed(a) >> min(bits, 256)),
    0x20: ("KECCAK256", 2, 1, 30, _keccak),
    0x30: ("ADDRESS", 0, 1, 2, lambda frame: _number(frame.call.address)),
    0x31: ("BALANCE", 1, 1, 0, lambda frame, word: frame.world.balance(frame.access(word))),
    0x32: ("ORIGIN", 0, 1, 2, lambda frame: _number(frame.world.origin)),
    0x33: ("CALLER", 0, 1, 2, lambda frame: _number(frame.call.sender)),
    0x34: ("CALLVALUE", 0, 1, 2, lambda frame: frame.call.value),
    0x35: ("CALLDATALOAD", 1, 1, 3, lambda frame, offset: _number(_padded(frame.call.data, offset, 32))),
    0x36: ("CALLDATASIZE", 0, 1, 2, lambda frame: len(frame.call.data)),
    0x37: ("CALLDATACOPY", 3, 0, 3, lambda frame, *where: _copy(frame, frame.call.data, *where)),
    0x38: ("CODESIZE", 0, 1, 2, lambda frame: len(frame.code)),
    0x39: ("CODECOPY", 3, 0, 3, lambda frame, *where: _copy(frame, frame.code, *where)),
    0x3A: ("GASPRICE", 0, 1, 2, lambda frame: frame.world.environment.gas_price),
    0x3B: ("EXTCODESIZE", 1, 1, 0, lambda frame, word: len(frame.world.account(frame.access(word)).code)),
    0x3C: ("EXTCODECOPY", 4, 0, 0, _extcodecopy),
    0x3D: ("RETURNDATASIZE", 0, 1, 2, lambda frame: len(frame.return_data)),
    0x3E: ("RETURNDATACOPY", 3, 0, 3, _returndatacopy),
    0x3F: ("EXTCODEHASH", 1, 1, 0, _extcodehash),
    0x40: ("BLOCKHASH", 1, 1, 20, lambda _, number: 0),
    0x41: ("COINBASE", 0, 1, 2, lambda frame: _number(frame.world.environment.coinbase)),
    0x42: ("TIMESTAMP", 0, 1, 2, lambda frame: frame.world.environment.timestamp),
    0x43: ("NUMBER", 0, 1, 2, lambda frame: frame.world.environment.number),
    0x44: ("PREVRANDAO", 0, 1, 2, lambda frame: frame.world.environment.prevrandao),
    0x45: ("GASLIMIT", 0, 1, 2, lambda frame: frame.world.environment.gas_limit),
    0x46: ("CHAINID", 0, 1, 2, lambda frame: frame.world.environment.chain_id),
    0x47: ("SELFBALANCE", 0, 1, 5, lambda frame: frame.world.balance(frame.call.address)),
    0x48: ("BASEFEE", 0, 1, 2, lambda frame: frame.world.environment.base_fee),
    0x49: ("BLOBHASH", 1, 1, 3, lambda _, index: 0),
    0x4A: ("BLOBBASEFEE", 0, 1, 2, lambda frame: frame.world.environment.blob_base_fee),
    0x50: ("POP", 1, 0, 2, lambda _, a: None),
    0x51: ("MLOAD", 1, 1, 3, _mload),
    0x52: ("MSTORE", 2, 0, 3, partial(_mstore, 32)),
    0x53: ("MSTORE8", 2, 0, 3, partial(_mstore, 1)),
    0x54: ("SLOAD", 1, 1, 0, _sload),
    0x55: ("SSTORE", 2, 0, 0, _sstore),
    0x56: ("JUMP", 1, 0, 8, _jump),
    0x57: ("JUMPI", 2, 0, 10, _jump),
    0x58: ("PC", 0, 1, 2, lambda frame: frame.pc),
    0x59: ("MSIZE", 0, 1, 2, lambda frame: len(frame.memory)),
    0x5A: ("GAS", 0, 1, 2, lambda frame: frame.gas),
    0x5B: ("JUMPDEST", 0, 0, 1, lambda _: None),
    0x5C: ("TLOAD", 1, 1, WARM_GAS, lambda frame, key: frame.world.transient.get((frame.call.address, key), 0)),
    0x5D: ("TSTORE", 2, 0, WARM_GAS, _tstore),
    0x5E: ("MCOPY", 3, 0, 3, _mcopy),
    **{0x5F + size: (f"PUSH{size}", 0, 1, 3 if size else 2, partial(_push, size)) for size in range(33)},
    **{0x7F + depth: (f"DUP{depth}", depth, depth + 1, 3, _dup) for depth in range(1, 17)},
    **{0x8F + depth: (f"SWAP{depth}", depth + 1, depth + 1, 3, _swap) for depth in range(1, 17)},
    **{0xA0 + topics: (f"LOG{topics}", 2 + topics, 0, 375 * (1 + topics), _log) for topics in range(5)},
    0xF1: ("CALL", 7, 1, 0, partial(_call, "CALL")),
    0xF2: ("CALLCODE", 7, 1, 0, partial(_call, "CALLCODE")),
    0xF3: ("RETURN", 2, 0, 0, partial(_end, Status.RETURNED)),
    0xF4: ("DELEGATECALL", 6, 1, 0, partial(_call, "DELEGATECALL")),
    0xFA: ("STATICCALL", 6, 1, 0, partial(_call, "STATICCALL")),
    0xFD: ("REVERT", 2, 0, 0, partial(_end, Status.REVERTED)),
}
_INVALID: Final = ("INVALID", 0, 0, 0, partial(_end, Status.INVALID_OPCODE))
INSTRUCTIONS: Final = tuple(Instruction(*_TABLE.get(opcode, _INVALID)) for opcode in range(256))
