"""Batches of signatures beside ed25519-dalek, in the same rounds.

    python benchmarks/peer_dalek.py                     # needs cargo; dalek is built here, and is no dependency
    python benchmarks/peer_dalek.py --sizes 64 --level portable --rounds 200

Every contender runs once a round, in one thread, and begins every second round: whoever is first finds the caches cold.
Times are processor time a signature. Messages have 200 bytes. *New keys*: no key is seen twice in a run, by nobody, and
dalek too starts from their bytes. *Known keys*: the same signers with new messages in every round, as a member of a
network sees them. What is told last is how many times as long dalek takes, by the medians.
"""

from __future__ import annotations

import argparse
import ctypes
import hashlib
import os
import statistics
import subprocess
import time
from collections.abc import Callable
from pathlib import Path

from nacl.signing import SigningKey

from p2pledger import core
from p2pledger.engine.system import cpu_model
from p2pledger.lab.bench.interruption import run_script

MESSAGE = 200
PACKAGE = Path(__file__).parent / "peers" / "dalek"

Batch = tuple[bytes, bytes, list[bytes], bytes]
"""Keys, signatures, messages, and the messages end to end."""


def build() -> Callable[[Batch], bool]:
    """dalek's batch verification, built for this processor's kind by cargo."""
    target = Path(os.environ.get("CARGO_TARGET_DIR", PACKAGE / "target"))
    subprocess.run(["cargo", "build", "--release", "--quiet"], cwd=PACKAGE, check=True)
    function = ctypes.CDLL(str(target / "release" / "libpeer_dalek.so")).peer_dalek_verify
    function.argtypes = [ctypes.c_char_p, ctypes.c_char_p, ctypes.c_char_p, ctypes.c_size_t, ctypes.c_size_t]

    def verify(batch: Batch) -> bool:
        keys, signatures, messages, joined = batch
        return function(keys, signatures, joined, MESSAGE, len(messages)) == 1

    return verify


def signed(size: int, first_signer: int, first_message: int) -> Batch:
    keys, signatures, messages = [], [], []
    for i in range(size):
        secret = SigningKey(hashlib.sha256(b"signer %d" % (first_signer + i)).digest())
        messages.append(hashlib.shake_128(b"message %d" % (first_message + i)).digest(MESSAGE))
        keys.append(bytes(secret.verify_key))
        signatures.append(secret.sign(messages[-1]).signature)
    return b"".join(keys), b"".join(signatures), messages, b"".join(messages)


def ours(batch: Batch) -> bool:
    keys, signatures, messages, _ = batch
    return core.verify_batch(keys, signatures, messages) == b"\1" * len(messages)


def main() -> None:
    parser = argparse.ArgumentParser(description="Batches of signatures beside ed25519-dalek, in the same rounds.")
    parser.add_argument("--sizes", type=int, nargs="+", default=[8192, 1024, 64, 16], help="signatures in a batch")
    parser.add_argument("--rounds", type=int, default=0, help="of each size; else as many as take some seconds")
    parser.add_argument("--level", choices=core.levels(), default=core.level(), help="of our core")
    arguments = parser.parse_args()
    core.set_level(arguments.level)
    contenders = {"p2pledger": ours, "ed25519-dalek": build()}
    print(f"{cpu_model()}; level {arguments.level}; microseconds a signature: median (least)")
    for size in arguments.sizes:
        rounds = arguments.rounds or max(9, min(200, 20_000 // size))
        for kind in ("new keys", "known keys"):
            taken: dict[str, list[float]] = {name: [] for name in contenders}
            for number in range(rounds + 1):
                batch = signed(size, number * size if kind == "new keys" else 10**9, number * size)
                in_turn = list(contenders.items())
                for name, verify in in_turn if number % 2 else in_turn[::-1]:
                    begun = time.thread_time_ns()
                    valid = verify(batch)
                    taken[name].append((time.thread_time_ns() - begun) / size / 1000)
                    assert valid, name
            medians = {name: statistics.median(times[1:]) for name, times in taken.items()}
            told = ", ".join(f"{name} {medians[name]:.2f} ({min(times[1:]):.2f})" for name, times in taken.items())
            ratio = medians["ed25519-dalek"] / medians["p2pledger"]
            print(f"{size:6} signatures, {kind:10} {told}: {ratio:.2f} x", flush=True)


if __name__ == "__main__":
    run_script(main)
