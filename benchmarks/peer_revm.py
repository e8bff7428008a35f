"""The interpreter of programs beside revm: seeded programs must agree, and then compiled Vyper is timed.

    python benchmarks/peer_revm.py      # needs cargo and vyper; revm is built here, and is no dependency
    python benchmarks/peer_revm.py --programs 0 --rounds 101

Both run each workload once a round, in one thread, and each begins every second round. Times are medians of processor
time. revm is a native library with link-time optimisation and Keccak in assembly. It has its state in Rust and its code
analysed beforehand; our side analyses the code in each call, asks a host in Python, and builds a result in Python.
The exit code is 1 if a result differs, or if a workload takes us more than twice as long.
"""

from __future__ import annotations

import argparse
import ctypes
import os
import statistics
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path

import vyper

from p2pledger import core
from p2pledger.core import evm
from p2pledger.engine.system import cpu_model
from p2pledger.lab.bench.interruption import run_script

sys.path.insert(0, str(Path(__file__).parent.parent))
from tests.core.evm.fuzz import FIRST, SENDER, Case, make_case
from tests.core.evm.hosts import address, word

PACKAGE = Path(__file__).parent / "peers" / "revm"
WORKLOADS = {"annuity": 3_000, "auction": 120, "merkle": 5_000, "roots": 2_000, "transfers": 500, "calls": 1_000}
"""The functions of ``workloads.vy``, with sizes that need 1 to 3 million gas."""
MAX_RATIO = 2


def build() -> ctypes.CDLL:
    target = Path(os.environ.get("CARGO_TARGET_DIR", PACKAGE / "target"))
    subprocess.run(["cargo", "build", "--release", "--quiet", "--locked"], cwd=PACKAGE, check=True)
    library = ctypes.CDLL(str(target / "release" / "libpeer_revm.so"))
    library.peer_revm_prepare.argtypes = [ctypes.c_char_p, ctypes.c_size_t]
    library.peer_revm_run.argtypes = [ctypes.c_void_p, ctypes.POINTER(ctypes.c_size_t)]
    library.peer_revm_free.argtypes = [ctypes.c_void_p]
    library.peer_revm_prepare.restype = library.peer_revm_run.restype = ctypes.c_void_p
    return library


def intrinsic_gas(message: evm.Message) -> int:
    """Ethereum charges this before the first instruction."""
    return 21_000 + sum(16 if byte else 4 for byte in message.data)


@contextmanager
def in_revm(library: ctypes.CDLL, case: Case) -> Iterator[Callable[[], bytes]]:
    """Yield a function that runs the case, and returns the answer that ``lib.rs`` describes."""
    block, call = case.environment, case.message
    fields = [block.timestamp, block.number, block.gas_limit, call.sender, call.target, call.data]
    fields += [call.gas + intrinsic_gas(call), call.value]
    for own, account in case.accounts.items():
        slots = [part for (owner, key), value in case.storage.items() if owner == own for part in (key, value)]
        fields += [own, account.code, account.balance, len(slots) // 2, *slots]
    encoded = [word(each) if isinstance(each, int) else each for each in fields]
    request = b"".join(len(each).to_bytes(4, "big") + each for each in encoded)
    prepared, size = library.peer_revm_prepare(request, len(request)), ctypes.c_size_t()
    try:
        yield lambda: ctypes.string_at(library.peer_revm_run(prepared, size), size.value)
    finally:
        library.peer_revm_free(prepared)


def require_agreement(name: str, case: Case, answer: bytes) -> evm.Result:
    """Compare the outcome, gas, refund, output, logs, storage and balances. Return our result."""
    fields, at = [], 0
    while at < len(answer):
        start, at = at + 4, at + 4 + int.from_bytes(answer[at : at + 4], "big")
        fields.append(answer[start:at])
    outcome, spent, refund = (int.from_bytes(each, "big") for each in fields[:3])
    logs, storage, balances = [], {}, {}
    for kind, owner, key, value in zip(*[iter(fields[4:])] * 4, strict=True):
        if kind == b"log":
            logs.append((owner, tuple(key[at : at + 32] for at in range(0, len(key), 32)), value))
        elif kind == b"slot":
            storage[owner, key] = value
        elif value != word(case.accounts.get(owner, evm.AccountState()).balance):
            balances[owner] = int.from_bytes(value, "big")
    result = core.run_program(case.host(), case.environment, case.message)
    used = case.message.gas + intrinsic_gas(case.message) - result.gas_left
    ours = min(result.status, 2), used, min(result.refund, used // 5), result.output, *result[5:]
    theirs = outcome, spent, refund, fields[3], logs, storage, balances
    if ours != theirs:
        sys.exit(f"{name}: {ours} here, and {theirs} in revm")
    return result


def vyper_cases() -> Iterator[tuple[str, Case]]:
    settings = vyper.compiler.settings.Settings(evm_version="cancun")
    source = (PACKAGE / "workloads.vy").read_text(encoding="utf-8")
    compiled = vyper.compile_code(source, output_formats=["bytecode_runtime"], settings=settings)
    accounts = {address(FIRST): evm.AccountState(bytes.fromhex(compiled["bytecode_runtime"][2:]))}
    environment = make_case(0, is_ethereum=True).environment
    for name, size in WORKLOADS.items():
        data = core.keccak256(f"{name}(uint256)".encode())[:4] + word(size)
        yield name, Case(accounts, {}, environment, evm.Message(address(SENDER), address(FIRST), data, 10**7))


def medians_ms(contenders: list[Callable[[], object]], rounds: int) -> list[float]:
    taken: dict[Callable[[], object], list[float]] = {run: [] for run in contenders}
    for number in range(rounds):
        for run in contenders if number % 2 else contenders[::-1]:
            begun = time.thread_time_ns()
            run()
            taken[run].append((time.thread_time_ns() - begun) / 1e6)
    return [statistics.median(times) for times in taken.values()]


def main() -> int:
    parser = argparse.ArgumentParser(description="The interpreter of programs beside revm.")
    parser.add_argument("--programs", type=int, default=10_000, help="seeded cases to compare first")
    parser.add_argument("--rounds", type=int, default=31, help="of each workload")
    arguments = parser.parse_args()
    library, ratios = build(), []
    for seed in range(arguments.programs):
        with in_revm(library, case := make_case(seed, is_ethereum=True)) as revm:
            require_agreement(f"seed {seed}", case, revm())
    print(f"{arguments.programs:,} seeded cases agree with revm\n{cpu_model()}; {core.description()}")
    for name, case in vyper_cases():
        with in_revm(library, case) as revm:
            result = require_agreement(name, case, revm())
            assert result.status is evm.Status.RETURNED, name
            run = partial(core.run_program, case.host(), case.environment, case.message)
            ours, theirs = medians_ms([run, revm], arguments.rounds)
        ratios.append(ours / theirs)
        gas = case.message.gas - result.gas_left
        print(f"{name:10} {gas:10,} gas: {ours:6.2f} ms here, {theirs:6.2f} ms in revm: {ratios[-1]:.2f} x", flush=True)
    return int(max(ratios) > MAX_RATIO)


if __name__ == "__main__":
    run_script(main)
