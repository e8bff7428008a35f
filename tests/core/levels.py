"""The sets of curve kernels that this processor runs. The level avx512 has two: with IFMA and without."""

from collections.abc import Iterator
from contextlib import contextmanager
from types import ModuleType

import pytest

from p2pledger import _reference
from tests.core.conftest import MISSING, compiled_core
from tests.core.emulated import KERNELS, Emulated

WITHOUT_IFMA = "avx512 without IFMA"

Native = ModuleType | Emulated


@contextmanager
def at_level(name: str) -> Iterator[ModuleType]:
    if compiled_core is None:
        pytest.skip(MISSING)
    before = compiled_core.level()
    compiled_core.set_level(name.split()[0])
    compiled_core._force_signatures(int(name == WITHOUT_IFMA))
    yield compiled_core
    compiled_core._force_signatures(0)
    compiled_core.set_level(before)


def field_of(native: Native) -> str:
    """Which of LIMITS the field has: the words of the number two tell."""
    lanes = native._field(8, [0] * 20)
    return "doubles" if lanes[0][0] != 2 else "52 bits" if len(lanes) == 8 else "64 bits"


# Each set of kernels runs once. Those that this processor runs itself are also emulated only at full size.
LEVELS = [] if compiled_core is None else compiled_core.levels()
RUN_NATIVELY = set()
if "avx512" in LEVELS:
    RUN_NATIVELY.add("avx512f")
    with at_level("avx512") as widest:
        if field_of(widest) == "52 bits":
            RUN_NATIVELY.add("avx512")
            LEVELS.append(WITHOUT_IFMA)
_EMULATED_MARKS = [pytest.mark.emulated, pytest.mark.slow]
EMULATED = [
    pytest.param(name, marks=[*_EMULATED_MARKS, pytest.mark.full_size] if kernels in RUN_NATIVELY else _EMULATED_MARKS)
    for name, kernels in KERNELS.items()
]


CORES = [pytest.param("reference", marks=pytest.mark.reference_core), *LEVELS]


@contextmanager
def core_of(name: str) -> Iterator[ModuleType]:
    """One of CORES."""
    if name == "reference":
        yield _reference
    else:
        with at_level(name) as core:
            yield core
