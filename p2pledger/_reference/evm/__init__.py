"""An interpreter of EVM bytecode, frozen at Cancun (docs/reference/protocol/programs.md)."""

from collections.abc import Callable

from p2pledger._reference.evm.values import Environment, Host, Message, Result, Step
from p2pledger._reference.keccak import keccak256


def run_program(host: Host, environment: Environment, message: Message, releases_gil: bool = False) -> Result:
    """Run a call to its end. Raises ValueError if the sender does not have the message's value."""
    return trace_program(host, environment, message, None)


def trace_program(
    host: Host,
    environment: Environment,
    message: Message,
    observe: Callable[[Step], None] | None,
    keccak: Callable[[bytes], bytes] = keccak256,
) -> Result:
    """Run a call as ``run_program`` does, and report the machine's state before each instruction.

    This always runs in Python. A node passes the core's ``keccak``, because a call's gas buys megabytes of hashing.
    """
    from p2pledger._reference.evm.machine import run  # Most processes never need it.

    return run(host, environment, message, observe, keccak)


def opcodes() -> dict[str, int]:
    """Return the opcode of each instruction, by name. INVALID is 0xfe."""
    from p2pledger._reference.evm.instructions import INSTRUCTIONS

    return {each.name: opcode for opcode, each in enumerate(INSTRUCTIONS[:0xFF])}
