"""Runs a call. Frames are kept in a list, so their depth does not depend on Python's recursion limit.

An instruction fails for the first of these reasons: too few operands, too many results, its base gas, its own checks.
"""

from collections.abc import Callable
from hashlib import sha256
from typing import Final

from p2pledger._reference.evm.arguments import check_call, check_system_answer
from p2pledger._reference.evm.frames import WORD, Call, Frame, Halt, World, words
from p2pledger._reference.evm.instructions import INSTRUCTIONS
from p2pledger._reference.evm.values import (
    MIN_SYSTEM_GAS,
    SYSTEM_ADDRESS,
    Environment,
    Host,
    Message,
    Result,
    Status,
    Step,
    SystemCall,
)

MAX_DEPTH: Final = 1_024
MAX_STACK: Final = 1_024
_PRECOMPILES: Final = {number.to_bytes(20, "big"): number for number in range(1, 11)}


def run(
    host: Host,
    environment: Environment,
    message: Message,
    observe: Callable[[Step], None] | None,
    keccak: Callable[[bytes], bytes],
) -> Result:
    check_call(environment, message)
    sender, target, value = message.sender, message.target, message.value
    world = World(host, environment, sender, keccak)
    warm = (sender, target, environment.coinbase, *_PRECOMPILES, *[SYSTEM_ADDRESS] * bool(environment.has_system))
    world.warm.update(dict.fromkeys(warm, True))
    call = Call(sender, target, target, value, bool(value), message.data, message.gas, bool(message.is_static))
    if value and value > world.balance(sender):
        raise ValueError("the sender does not have the message's value")
    frames = [_enter(world, call, message.code)]
    while True:
        frame = frames[-1]
        try:
            call = _interpret(frame, len(frames) - 1, observe)
        except Halt as halt:
            status, output = halt.status, halt.output
        else:
            if len(frames) <= MAX_DEPTH and (not call.moves_value or call.value <= world.balance(call.sender)):
                frames.append(_enter(world, call))
            else:
                _resume(frame, call, False, call.gas, b"")
            continue
        gas_left = frame.gas if status <= Status.REVERTED else 0
        if status is not Status.RETURNED:
            world.revert(frame.checkpoint)
        frames.pop()
        if not frames:
            return _result(world, status, gas_left, output, frame.pc)
        _resume(frames[-1], frame.call, status is Status.RETURNED, gas_left, output)


def _is_built_in(world: World, address: bytes) -> bool:
    return address in _PRECOMPILES or (world.environment.has_system and address == SYSTEM_ADDRESS)


def _enter(world: World, call: Call, code: bytes | None = None) -> Frame:
    if code is None:
        code = b"" if _is_built_in(world, call.code_address) else world.account(call.code_address).code
    frame = Frame(world, call, code)
    if call.moves_value:
        world.transfer(call.sender, call.address, call.value)
    return frame


def _resume(frame: Frame, call: Call, has_succeeded: bool, gas_left: int, output: bytes) -> None:
    frame.gas += gas_left
    frame.return_data = output
    frame.write(call.output_at, output[: call.output_size])
    frame.stack.append(int(has_succeeded))


def _interpret(frame: Frame, depth: int, observe: Callable[[Step], None] | None) -> Call:
    """Run a frame until it makes a call, or raise ``Halt`` when it ends."""
    code, stack = frame.code, frame.stack
    if not code and _is_built_in(frame.world, frame.call.code_address):
        raise _built_in(frame, depth)
    while True:
        pc = frame.pc = frame.next_pc
        name, inputs, outputs, gas, execute = INSTRUCTIONS[code[pc] if pc < len(code) else 0]
        if observe is not None:
            observe(Step(depth, frame.call.code_address, pc, name, frame.gas, tuple(stack)))
        if len(stack) < inputs:
            raise Halt(Status.STACK_UNDERFLOW)
        if len(stack) - inputs + outputs > MAX_STACK:
            raise Halt(Status.STACK_OVERFLOW)
        frame.charge(gas)
        frame.next_pc = pc + 1
        result = execute(frame, *[stack.pop() for _ in range(inputs)])
        if isinstance(result, Call):
            return result
        if result is not None:
            stack.append(result % WORD)


def _built_in(frame: Frame, depth: int) -> Halt:
    call, world, number = frame.call, frame.world, _PRECOMPILES.get(frame.call.code_address)
    if number == 2:
        frame.charge(60 + 12 * words(len(call.data)))
        return Halt(Status.RETURNED, sha256(call.data).digest())
    if number == 4:
        frame.charge(15 + 3 * words(len(call.data)))
        return Halt(Status.RETURNED, call.data)
    if number is not None or call.address != SYSTEM_ADDRESS:
        return Halt(Status.UNAVAILABLE)
    min_gas = MIN_SYSTEM_GAS + 3 * words(len(call.data))
    if frame.gas < min_gas:
        return Halt(Status.OUT_OF_GAS)
    has_succeeded, gas, output = check_system_answer(
        world.host.system(SystemCall(call.sender, call.data, frame.gas, call.is_static, depth - 1))
    )
    world.system_calls += has_succeeded
    frame.charge(max(gas, min_gas))
    return Halt(Status.RETURNED if has_succeeded else Status.REVERTED, output)


def _result(world: World, status: Status, gas_left: int, output: bytes, pc: int) -> Result:
    storage = {
        (address, key.to_bytes(32, "big")): value.to_bytes(32, "big")
        for (address, key), value in world.storage.items()
        if value != world.original[address, key]
    }
    balances = {address: value for address, value in world.balances.items() if value != world.account(address).balance}
    return Result(status, gas_left, world.refund, output, pc, world.logs, storage, balances)
