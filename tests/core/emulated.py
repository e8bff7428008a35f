"""The kernels of AVX-512 on any x86-64: their instructions in plain C (emulated_avx512.h), their bounds checked."""

import ctypes
import platform
import re
import shutil
import subprocess
import tempfile
from collections.abc import Sequence
from functools import cache
from pathlib import Path

import pytest

HERE = Path(__file__).resolve().parent
NATIVE = HERE.parent.parent / "p2pledger" / "native"
KERNELS = {"avx512 with IFMA, emulated": "avx512", "avx512 without IFMA, emulated": "avx512f"}
WITH_THEM = [
    "ed25519",
    "ed25519_base",
    "ed25519_buckets",
    "ed25519_sparse",
    "ed25519_keys",
    "ed25519_multiples",
    "ed25519_tables",
    "ed25519_portable",
    "ed25519_scalar",
    "keccak",
    "ristretto",
    "sha512",
    "random",
    "allocator",
]
LEVEL = """
#include "crypto/ed25519.h"
const struct p2l_ed25519_kernels *p2l_ed25519_kernels(void) {{ return &p2l_ed25519_{}; }}
size_t p2l_level_get(void) {{ return P2L_PORTABLE; }}
"""


class Span(ctypes.Structure):
    _fields_ = (("data", ctypes.c_char_p), ("size", ctypes.c_size_t))


def spans_of(messages: Sequence[bytes]) -> ctypes.Array[Span]:
    return (Span * len(messages))(*(Span(message, len(message)) for message in messages))


class Emulated:
    """What the tests of signatures ask of the compiled core."""

    def __init__(self, library: ctypes.CDLL) -> None:
        self._library = library

    def verify_batch(self, keys: bytes, signatures: bytes, messages: Sequence[bytes]) -> bytes:
        verdicts = ctypes.create_string_buffer(len(messages))
        count = ctypes.c_size_t(len(messages))
        if self._library.p2l_ed25519_verify(keys, signatures, spans_of(messages), count, verdicts) != 0:
            raise MemoryError
        return verdicts.raw

    def ristretto_valid(self, points: bytes) -> bytes:
        flags = ctypes.create_string_buffer(len(points) // 32)
        self._library.p2l_ristretto_valid(points, ctypes.c_size_t(len(flags)), flags)
        return flags.raw

    def sha512_many(self, messages: Sequence[bytes]) -> bytes:
        hashes = ctypes.create_string_buffer(64 * len(messages))
        if self._library.p2l_sha512_many(spans_of(messages), ctypes.c_size_t(len(messages)), hashes) != 0:
            raise MemoryError
        return hashes.raw

    def _field(self, operation: int, operands: Sequence[int]) -> list[list[int]]:
        lanes = 8
        words = [word for i in range(0, 20, 5) for _ in range(lanes) for word in operands[i : i + 5]]
        results = (ctypes.c_uint64 * (2 * 5 * lanes))()
        assert self._library.p2l_ed25519_probe(operation, (ctypes.c_uint64 * len(words))(*words), results) == lanes
        return [results[5 * lane :][:5] + results[5 * (lanes + lane) :][:5] for lane in range(lanes)]

    def _fail_allocations_after(self, count: int) -> None:
        self._library.p2l_allocations_fail_after(ctypes.c_int64(count))


@cache
def emulated(name: str) -> Emulated:
    """One of KERNELS."""
    compiler = shutil.which("gcc")
    if compiler is None or platform.machine() != "x86_64":
        pytest.skip("needs gcc on x86-64")
    with tempfile.TemporaryDirectory() as made:
        folder, kernels = Path(made), KERNELS[name]
        (folder / "crypto").mkdir()
        for file in (f"crypto/ed25519_{kernels}.c", "crypto/ed25519_avx512_common.h"):
            source = re.sub(r"P2L_TARGET_.*", "", (NATIVE / file).read_text())
            source = source.replace("#include <immintrin.h>", '#include "emulated_avx512.h"')
            source = source.replace("_mm512_", "emulated_")
            # A register of AVX-512, named so that the compiler does not see the constant in it.
            source = source.replace('__asm__("" : "+v"(nineteen));', "")
            (folder / file).write_text(source)
        (folder / "level.c").write_text(LEVEL.format(kernels))
        files = [*folder.rglob("*.c"), *(next(NATIVE.rglob(f"{one}.c")) for one in WITH_THEM)]
        options = ["-std=c23", "-O1", "-mavx2", "-mfma", "-mbmi2", "-DP2L_DEBUG", "-Wno-psabi", "-fPIC", "-shared"]
        library = folder / "emulated.so"
        includes = [f"-I{one}" for one in (folder, NATIVE, HERE)]  # the patched header comes first
        subprocess.run([compiler, *options, *includes, "-o", library, *files], check=True)
        return Emulated(ctypes.CDLL(str(library)))
