"""The slowest known programs for their gas. Add any new one here; it may lower the gas budget of a block."""

from __future__ import annotations

import random
from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

from p2pledger import core
from p2pledger.lab.bench.assembler import assemble
from p2pledger.primitives.chain.parameters import MAX_GAS
from p2pledger.primitives.market.programs import MAX_CODE_BYTES, address_of

PRICE_NAME: Final = "SHIBOR"


class SlowProgram(NamedTuple):
    """A slow program.

    With ``loops``, one call uses all the gas that it gets. Otherwise many short calls fill the block.
    """

    name: str
    code: bytes
    loops: bool = True


def creation_code(code: bytes) -> bytes:
    """Return the code of a deployment that returns ``code``."""
    return assemble(f"{len(code)} DUP1 @end 1 ADD 0 CODECOPY 0 RETURN end:") + code


def system_call(signature: str, *arguments: int | str, gas: int | str = "GAS") -> str:
    """Return assembly that calls the ledger and pushes its success flag.

    A text argument is assembly that pushes one word.
    """
    stores = " ".join(f"{each} {32 + 32 * at} MSTORE" for at, each in enumerate(arguments))
    selector = core.keccak256(signature.encode())[:4].hex()
    size = 4 + 32 * len(arguments)
    return f"0x{selector} 0 MSTORE {stores} 0 0 {size} 28 0 0x{core.evm.SYSTEM_ADDRESS.hex()} {gas} CALL"


def _largest(source: str) -> bytes:
    code = assemble(source)
    filler = random.Random(1).choices(b"\x5b\x60\x61", k=MAX_CODE_BYTES - len(code) - 4)
    return code + bytes(filler) + b"\0\0\x5b\0"


_JUMP_TO_END: Final = f"{MAX_CODE_BYTES - 2} JUMP"
LARGE_CODE: Final = _largest(_JUMP_TO_END)
"""Code of the maximum size that must all be scanned for jump destinations, in a pattern that defeats branch prediction.
"""


def _loop(name: str, body: str, before: str = "", reserve: int = 2_000) -> SlowProgram:
    """Return a program that repeats ``body``. It stops with ``reserve`` gas left, so that its changes are stored."""
    return SlowProgram(name, assemble(f"{before} again: {body} {reserve} GAS GT @again JUMPI"))


def _arithmetic() -> Iterator[SlowProgram]:
    word = random.Random(2).getrandbits(256) | 1 << 255
    yield _loop("jumps", "")
    # The next operand depends on the last result, so that neither is predicted.
    yield _loop("DIV", "DUP1 DUP3 DIV XOR " * 50, f"{word} {word >> 127}")
    yield _loop("SMOD", "DUP1 DUP3 SMOD XOR " * 50, f"{word} {word >> 127}")
    for bits in (128, 256):
        modulus = (1 << bits - 1) + (1 << bits - 64) - 1  # Its first limb gives the worst estimates of a quotient.
        yield _loop(f"MULMOD, {bits} bits", "DUP2 DUP4 DUP3 MULMOD XOR " * 50, f"{word} {modulus} {word // 3 * 2}")
    yield _loop("EXP", "DUP2 DUP2 EXP POP " * 10, f"-1 {word}", 20_000)


def _memory() -> Iterator[SlowProgram]:
    yield _loop("KECCAK256, 32 bytes", "32 0 KECCAK256 POP " * 20)
    yield _loop("KECCAK256, 16 KiB", "16384 0 KECCAK256 POP", reserve=5_000)
    hashing = _loop("reverted KECCAK256, 16 KiB", "16384 0 KECCAK256 POP", reserve=5_000)
    yield SlowProgram(hashing.name, hashing.code + assemble("0 0 REVERT"))
    yield _loop("SHA-256, 16 KiB", "0 0 16384 0 2 GAS STATICCALL POP", reserve=10_000)
    yield _loop("MCOPY, 128 KiB", "131072 0 131073 MCOPY", reserve=30_000)
    yield _loop("TSTORE", "GAS GAS TSTORE " * 10)
    fresh = "CALLDATASIZE @callee JUMPI again: 0 0 1 0 ADDRESS GAS STATICCALL POP 9000 GAS GT @again JUMPI STOP"
    yield SlowProgram("frames that return 16 KiB", assemble(f"{fresh} callee: 16384 0 RETURN"))
    yield SlowProgram("depth", assemble(f"{'0 ' * 8} ADDRESS GAS CALL again: 200 GAS GT @again JUMPI"))


def _host(asset: bytes, bank: bytes, large: Sequence[bytes]) -> Iterator[SlowProgram]:
    money, other = int.from_bytes(asset.ljust(32, b"\0"), "big"), f"0x{address_of(bank).hex()}"
    addresses = [f"0x{address_of(each).hex()}" for each in large]
    price_name = int.from_bytes(PRICE_NAME.encode().ljust(32, b"\0"), "big")
    pay = "pay(bytes16,address,uint256)"
    yield _loop("cold SLOAD", "GAS SLOAD POP", reserve=3_000)
    yield _loop("cold empty accounts", "GAS EXTCODESIZE POP", reserve=3_000)
    yield _loop("SSTORE", "1 ADD DUP1 SLOAD 1 ADD DUP2 SSTORE", "0", 25_000)
    calls = " ".join(f"0 0 0 0 {each} GAS STATICCALL POP" for each in addresses)
    yield SlowProgram("calls of large programs", assemble(calls), False)
    yield SlowProgram(
        "hashes of large programs", assemble(" ".join(f"{each} EXTCODEHASH" for each in addresses)), False
    )
    both = " ".join(f"0 0 0 0 {each} DUP1 EXTCODEHASH POP GAS STATICCALL POP" for each in addresses)
    yield SlowProgram("calls and hashes of them", assemble(both), False)
    for name, call in (
        ("system: too little gas", system_call(pay, gas=core.evm.MIN_SYSTEM_GAS + 3)),
        ("system: unknown function", system_call("unknown()")),
        ("system: holding", system_call("holding(bytes16)", money)),
        ("system: price", system_call("price(address,string,uint256)", other, 96, 2**32, len(PRICE_NAME), price_name)),
        ("system: outturn", system_call("outturn(bytes16,uint256,uint256,bytes16)", money, 1, 0, money)),
        ("system: wake_at", system_call("wake_at(uint256)", f"GAS {2**32} ADD")),
        ("system: pay", system_call(pay, money, other, 1)),
        ("system: refused pay", system_call(pay, money, other, 2**63)),
    ):
        yield _loop(name, f"{call} POP", reserve=150_000)


def _short() -> Iterator[SlowProgram]:
    yield SlowProgram("empty calls", assemble("STOP"), False)
    yield SlowProgram("reverted calls", assemble("16384 0 REVERT"), False)
    yield SlowProgram("calls with 64 events", assemble("0 0 LOG0 " * 64), False)
    yield SlowProgram("calls of one large program", LARGE_CODE, False)
    # The core abandons a call that reverts, and Python runs it again.
    yield SlowProgram("reverted calls of one large program", _largest("@end JUMP end: 0 0 REVERT"), False)
    yield SlowProgram("calls that hash large code", _largest(f"ADDRESS EXTCODEHASH {_JUMP_TO_END}"), False)


def slow_programs(asset: bytes, bank: bytes, large: Sequence[bytes]) -> list[SlowProgram]:
    """Return the programs that are slowest for their gas.

    They assume that each holds ``asset``, that ``bank`` has published a price, and that the programs ``large`` have
    ``LARGE_CODE``.
    """
    return [*_arithmetic(), *_memory(), *_host(asset, bank, large), *_short()]


def slow_deployments() -> Iterator[tuple[str, bytes, int]]:
    """Yield the name, the creation code and the gas limit of the deployments whose scans are slowest."""
    for name, piece in (
        ("arithmetic", assemble("ADDRESS ADD")),
        ("block values", assemble("BASEFEE BLOBHASH BLOBHASH BLOBHASH POP")),
        ("calls", assemble("STATICCALL")),
        ("jump destinations", b"\x5b"),
    ):
        # Two ways with different stacks lead into the body, so it is scanned twice.
        head = assemble("GAS @body JUMPI 0 body:")
        code = (head + piece * MAX_CODE_BYTES)[:MAX_CODE_BYTES]
        yield f"deployments of {name}", creation_code(code), MAX_GAS
    copies = " ".join(f"{2**bit} 0 {2**bit} MCOPY" for bit in range(14))
    computed = assemble(f"0x5b 0 MSTORE8 {copies} 8192 0 16384 MCOPY {MAX_CODE_BYTES} 0 RETURN")
    yield "deployments that run out of gas in the scan", computed, 300_000
