"""Which kernels a processor gets: dispatch.c with the answers of other processors to CPUID."""

import ctypes
import platform
import re
import shutil
import subprocess
from pathlib import Path

import pytest

from tests.core.emulated import NATIVE

# Bits of leaf 7, register EBX, and what they bring.
AVX2 = 1 << 3 | 1 << 5 | 1 << 8
SHA = 1 << 29
AVX512 = 1 << 16 | 1 << 17 | 1 << 30 | 1 << 31
IFMA = 1 << 21

PROCESSORS = {
    "Haswell": (AVX2, "avx2", "p2l_ed25519_avx2", "p2l_sha256_nodes_avx2"),
    "Zen 3": (AVX2 | SHA, "avx2", "p2l_ed25519_avx2", None),
    "Cascade Lake": (AVX2 | AVX512, "avx512", "p2l_ed25519_avx512f", "p2l_sha256_nodes_avx512"),
    "Ice Lake": (AVX2 | AVX512 | IFMA | SHA, "avx512", "p2l_ed25519_avx512", "p2l_sha256_nodes_avx512"),
    "Core 2": (0, "portable", "p2l_ed25519_portable", None),
}

ASKED = """
#include <cpuid.h>
static int answer(unsigned leaf, unsigned *a, unsigned *b, unsigned *c, unsigned *d)
{{
    *a = *b = *d = 0;
    *c = ~0u;
    if (leaf == 7)
        *b = {features}u;
    return 1;
}}
#define __get_cpuid(leaf, a, b, c, d) answer(leaf, a, b, c, d)
#define __get_cpuid_count(leaf, part, a, b, c, d) answer(leaf, a, b, c, d)
"""
NODES = "\nvoid *chosen_nodes(void) { return (void *)p2l_hashing()->nodes; }\n"


@pytest.mark.slow
@pytest.mark.parametrize("processor", PROCESSORS)
def test_kernels_are_chosen_by_the_features_that_they_need(tmp_path: Path, processor: str) -> None:
    features, level, signatures, nodes = PROCESSORS[processor]
    if shutil.which("gcc") is None or platform.machine() != "x86_64":
        pytest.skip("needs gcc on x86-64")
    source = (NATIVE / "dispatch.c").read_text()
    saved = '__asm__ volatile("xgetbv" : "=a"(a), "=d"(d) : "c"(0));'
    assert saved in source
    source = source.replace(saved, "a = 0xff;")
    (tmp_path / "dispatch.c").write_text(ASKED.format(features=features) + source + NODES)
    compile_it = ["gcc", "-std=c23", "-fPIC", f"-I{NATIVE}"]
    subprocess.run([*compile_it, "-c", "dispatch.c", "-o", "dispatch.o"], cwd=tmp_path, check=True)
    # The kernels are names alone here.
    needed = subprocess.run(["nm", "-u", "dispatch.o"], cwd=tmp_path, check=True, capture_output=True, text=True)
    names = re.findall(r"p2l_\w+", needed.stdout)  # without the underscore that macOS adds
    (tmp_path / "kernels.c").write_text("".join(f"char {name}[8];\n" for name in names))
    subprocess.run([*compile_it, "-shared", "dispatch.o", "kernels.c", "-o", "dispatch.so"], cwd=tmp_path, check=True)

    library = ctypes.CDLL(str(tmp_path / "dispatch.so"))
    library.p2l_level_name.restype = ctypes.c_char_p
    library.p2l_ed25519_kernels.restype = library.chosen_nodes.restype = ctypes.c_void_p
    address = {name: ctypes.addressof(ctypes.c_char.in_dll(library, name)) for name in names}
    assert library.p2l_level_name(ctypes.c_size_t(library.p2l_level_get())).decode() == level
    assert library.p2l_ed25519_kernels() == address[signatures]
    assert library.chosen_nodes() == (None if nodes is None else address[nodes])
