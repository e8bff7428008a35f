"""Both cores write and read the same snapshot chunks, and know the size of any prefix."""

import random
from types import ModuleType
from typing import Any

import msgpack
import pytest

from tests.market.small_market import implementations

WIDTHS = {0: 1, 3: 3, 63: 81}
cores = pytest.mark.parametrize("core", implementations(), ids=lambda module: module.__name__)


def random_key(chance: random.Random, table: int) -> bytes:
    """Of few different bytes, so that keys share long prefixes."""
    return bytes(chance.choices((0, 1, 128, 255), k=WIDTHS[table]))


def filled(core: ModuleType, seed: int) -> Any:
    chance, branch = random.Random(seed), core.empty_state(WIDTHS).branch()
    for table in chance.choices(list(WIDTHS), k=300):
        branch.put(table, random_key(chance, table), chance.randbytes(chance.choice((0, 1, 20, 255, 256))))
    branch.put(3, b"big", bytes(65_536))
    return branch.commit()


def chunks_of(version: Any, limit_bytes: int) -> list[bytes]:
    chunks = []
    for table in WIDTHS:
        after = None
        while found := version.export_chunk(table, after, limit_bytes):
            chunks.append(found[0])
            after = found[1]
    return chunks


@cores
@pytest.mark.parametrize("limit_bytes", [0, 700, 5_000, 2**32 - 1])
@pytest.mark.parametrize("keeps_rows", [True, False])
def test_chunks_are_the_released_ones_and_lead_to_the_root(
    core: ModuleType, limit_bytes: int, keeps_rows: bool
) -> None:
    version, expected = filled(core, limit_bytes), []
    for table in WIDTHS:
        groups: list[list[tuple[bytes, bytes]]] = [[]]
        for row in version.scan(table):
            if groups[-1] and 16 + sum(len(key) + len(value) + 16 for key, value in (*groups[-1], row)) > limit_bytes:
                groups.append([])
            groups[-1].append(row)
        expected += [msgpack.packb((table, group)) for group in groups]
    assert chunks_of(version, limit_bytes) == expected
    branch = core.empty_state(WIDTHS).branch()
    for chunk in expected:
        branch.import_chunk(chunk, keeps_rows)
    assert branch.root() == version.root()


@pytest.mark.slow
def test_both_cores_refuse_the_same_chunks() -> None:
    chance = random.Random(1)
    good = msgpack.packb((3, [(b"abc", b""), (b"abd", b"x"), (b"xyz", b"yy")]))
    seen = set()
    for _ in range(1_000):
        data = bytearray(good)
        at = chance.randrange(len(data))
        data[at : at + chance.randrange(3)] = chance.randbytes(chance.randrange(3))
        roots = set()
        for core in implementations():
            branch = core.empty_state(WIDTHS).branch()
            try:
                branch.import_chunk(bytes(data))
                roots.add(branch.root())
            except ValueError:
                roots.add(None)
        assert len(roots) == 1, data.hex()
        seen |= roots
    assert None in seen
    assert len(seen) > 20


@cores
def test_sizes_follow_every_kind_of_write(core: ModuleType) -> None:
    chance, versions = random.Random(2), [filled(core, 2)]
    for _ in range(30):
        branch = chance.choice(versions).branch()
        for table in chance.choices(list(WIDTHS), k=20):
            branch.put(table, random_key(chance, table), bytes(chance.randrange(40)))
            branch.delete(table, random_key(chance, table))
        branch.root()
        branch.delete_prefix(63, random_key(chance, 63)[:3])
        branch.delete_below(3, b"\0" + random_key(chance, 3)[:1])
        versions.append(branch.commit())
    for version in versions:
        for table in WIDTHS:
            for prefix in (b"", b"\x07", random_key(chance, table)[:1], random_key(chance, table)[:3]):
                rows = version.scan(table, prefix)
                assert version.size(table, prefix) == (len(rows), sum(len(key) + len(value) for key, value in rows))
