"""States on disk: the same answers as in memory, bounded memory and files, and no wrong answer after damage."""

import itertools
import os
import random
import resource
import signal
from concurrent.futures import ThreadPoolExecutor

import pytest

from p2pledger._reference.values import StateUnreadable

WIDTHS = {0: 2, 3: 48, 9: 81}
ALL = 2**40


def open_cache(compiled, folder, limit_bytes, segments=range(0)):
    return compiled.PageCache(str(folder), WIDTHS, limit_bytes, segments)


def draw_key(rng, table, spread=400):
    key = bytes([rng.randrange(3)]) + random.Random(rng.randrange(spread)).randbytes(30)
    return key.ljust(81, b"\0")[: WIDTHS[table]]


def with_rows(version, rng, count, spread=10**9):
    with version.branch() as branch:
        for _ in range(count):
            branch.put(3, draw_key(rng, 3, spread), rng.randbytes(10))
        return branch.commit()


def rows_of(version):
    return [version.scan(table, limit=ALL) for table in WIDTHS]


def bytes_in(folder):
    return sum(path.stat().st_size for path in folder.iterdir())


def draw_write(rng):
    table = rng.choice(list(WIDTHS))
    key, chance = draw_key(rng, table), rng.random()
    if chance < 0.8:
        return "put", table, key, rng.randbytes(rng.choice((0, 9, 9, 9, 40, 254, 255, 3_000)))
    if chance < 0.98:
        return "delete", table, key
    return rng.choice(("delete_prefix", "delete_below")), table, key[: rng.randrange(1, 3)], rng.choice((1, 5, 30))


def draw_reads(rng):
    table = rng.choice(list(WIDTHS))
    key = draw_key(rng, table)
    yield from (("get", table, key), ("prove", table, key), ("count", table), ("root",), ("table_root", table))
    yield "scan", table, key[: rng.randrange(3)], rng.choice((None, key)), rng.choice((1, 200))
    yield "size", table, key[: rng.randrange(3)]
    yield "has_any", table, [draw_key(rng, table, 20_000) for _ in range(70)]
    yield "export_chunk", table, key, 9_000


@pytest.mark.slow
@pytest.mark.parametrize("limit_bytes", [0, 60_000, ALL])
def test_every_version_answers_as_in_memory(compiled, tmp_path, limit_bytes):
    cache, rng = open_cache(compiled, tmp_path, limit_bytes), random.Random(limit_bytes)
    pairs = [(cache.open_state(), compiled.empty_state(WIDTHS))]
    for _ in range(150):
        paged, plain = (version.branch() for version in rng.choice(pairs[-2:]))
        for name, *arguments in (draw_write(rng) for _ in range(40)):
            assert getattr(paged, name)(*arguments) == getattr(plain, name)(*arguments)
        pairs = [*pairs[-5:], (paged.commit(), plain.commit())]
        (paged, plain), (other_paged, other_plain) = rng.choice(pairs), rng.choice(pairs)
        _, _, roots, pin = cache.write(other_paged, rng.choice((1, 5_000, ALL)))
        if pin is not None and rng.random() < 0.2:
            pairs.append((cache.open_state(roots), other_plain))
        for name, *arguments in draw_reads(rng):
            assert getattr(paged, name)(*arguments) == getattr(plain, name)(*arguments)
        for table in WIDTHS:
            assert paged.changes(other_paged, table) == plain.changes(other_plain, table)
    assert all(rows_of(paged) == rows_of(plain) for paged, plain in pairs)
    assert not (tmp_path / "0000000000.pages").exists()
    del pairs, paged, other_paged, pin
    assert cache.statistics()[0] == 0


@pytest.mark.slow
def test_a_write_follows_the_changes_and_a_read_loads_one_path(compiled, tmp_path):
    cache, rng = open_cache(compiled, tmp_path, ALL), random.Random(1)
    version = with_rows(cache.open_state(), rng, 20_000)
    cache.write(version, ALL)
    whole_bytes, version = bytes_in(tmp_path), with_rows(version, rng, 5)
    segments, _, roots, _ = cache.write(version, ALL)
    assert 0 < bytes_in(tmp_path) - whole_bytes < whole_bytes / 50
    cache.close()
    reopened, (key, value) = open_cache(compiled, tmp_path, ALL, segments), version.scan(3)[500]
    assert reopened.open_state(roots).get(3, key) == value
    assert reopened.statistics()[1] <= 6


@pytest.mark.skipif(not hasattr(os, "posix_fadvise"), reason="this system cannot drop its file cache")
def test_pages_outside_the_file_cache_are_read_or_reported(compiled, tmp_path):
    cache = open_cache(compiled, tmp_path, ALL)
    version = with_rows(cache.open_state(), random.Random(1), 5_000)
    segments, _, roots, _ = cache.write(version, ALL)
    paths = sorted(tmp_path.iterdir())
    for path in paths[::2]:
        with path.open("rb") as file:
            os.fsync(file)
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    intact, cut = (open_cache(compiled, tmp_path, ALL, segments).open_state(roots) for _ in range(2))
    assert not intact.has_any(3, [key[:-1] + b"x" for key, _ in version.scan(3, limit=ALL)[::50]])
    assert rows_of(intact) == rows_of(version)
    os.truncate(paths[1], 1_000)
    with pytest.raises(StateUnreadable):
        rows_of(cut)


@pytest.mark.slow
def test_memory_and_files_stay_bounded_under_random_updates(compiled, tmp_path):
    cache, rng = open_cache(compiled, tmp_path, 200_000), random.Random(2)
    version = with_rows(cache.open_state(), rng, 10_000, spread=2_000)
    for _ in range(400):
        version = with_rows(version, rng, 20, spread=2_000)
        assert cache.statistics()[0] < 240_000
        assert bytes_in(tmp_path) < 4 * version.size(3)[1]
    assert cache.statistics()[2] > 5 * bytes_in(tmp_path)


@pytest.mark.slow
def test_copying_unchanged_pages_doubles_the_writes_and_bounds_the_log(compiled, tmp_path):
    cache, rng = open_cache(compiled, tmp_path, ALL), random.Random(5)
    with cache.open_state().branch() as branch:
        for _ in range(20_000):
            branch.put(3, b"\0" + rng.randbytes(WIDTHS[3] - 1), rng.randbytes(10))
        version = branch.commit()
    cache.write(version, ALL)
    written, sizes = [cache.statistics()[2]], []
    for _ in range(400):
        with version.branch() as branch:
            for number in range(50):
                branch.put(3, bytes((255, number)).ljust(WIDTHS[3], b"\0"), rng.randbytes(400))
            version = branch.commit()
        cache.write(version, ALL)
        written.append(cache.statistics()[2])
        sizes.append(bytes_in(tmp_path))
    steps = [after - before for before, after in itertools.pairwise(written)]
    rows, row_bytes = version.size(3)
    state_bytes = row_bytes + 8 * rows
    below_limit = [step for step, size in zip(steps, sizes, strict=True) if size < 2.9 * state_bytes]
    assert 1.8 * steps[0] < max(below_limit) < 2.2 * steps[0]
    assert max(sizes) < 3.3 * state_bytes < sum(steps) / 2


def test_an_old_version_survives_compaction(compiled, tmp_path):
    cache, rng = open_cache(compiled, tmp_path, 0), random.Random(3)
    old = version = with_rows(cache.open_state(), rng, 1_000, spread=300)
    rows = rows_of(old)
    for _ in range(100):
        version = with_rows(version, rng, 20, spread=300)
    assert rows_of(old) == rows
    held_bytes = bytes_in(tmp_path)
    old.release()
    cache.write(version, ALL)
    assert bytes_in(tmp_path) < held_bytes / 4


@pytest.mark.slow
def test_a_flipped_bit_never_changes_an_answer(compiled, tmp_path):
    cache, rng = open_cache(compiled, tmp_path, ALL), random.Random(4)
    version = with_rows(cache.open_state(), rng, 250)
    segments, _, roots, _ = cache.write(version, ALL)
    [path], rows = tmp_path.iterdir(), version.scan(3)
    intact, found = path.read_bytes(), 0

    def use(state, key):
        with state.branch() as branch:
            yield state.size(3, key[:1]), state.prove(3, key), state.changes(compiled.empty_state(WIDTHS), 3, key, 9)
            yield branch.delete_below(3, key, 9), branch.put(3, rows[99][0], b""), branch.root()
        yield state.has_any(3, [key[:-1] + b"\1" for key, _ in rows[::9]])
        yield state.export_chunk(3, None, 2**20)

    offsets = [*range(0, len(intact), 23), *range(len(intact) - 300, len(intact))]
    for offset in offsets:
        with path.open("r+b") as file:
            file.write(intact[:offset] + bytes([intact[offset] ^ 1 << rng.randrange(8)]) + intact[offset + 1 :])
        damaged, key = open_cache(compiled, tmp_path, 0, segments).open_state(roots), rng.choice(rows)[0]
        try:
            for answer, expected in zip(use(damaged, key), use(version, key), strict=True):
                assert answer == expected
        except StateUnreadable:
            found += 1
    assert found > 0.98 * len(offsets)  # A page's level only guides the writer.


def test_no_state_of_a_failed_cache_can_be_read_committed_or_written(compiled, tmp_path):
    cache = open_cache(compiled, tmp_path, 0)
    version = with_rows(cache.open_state(), random.Random(5), 100)
    branch = version.branch()
    next(tmp_path.iterdir()).write_bytes(b"")
    for call in lambda: branch.get(3, bytes(48)), branch.commit, version.root, lambda: cache.write(version, ALL):
        with pytest.raises(StateUnreadable, match="damaged"):
            call()


def test_a_failed_write_loses_no_row_and_can_be_repeated(compiled, tmp_path):
    cache, plain = open_cache(compiled, tmp_path, 0), with_rows(compiled.empty_state(WIDTHS), random.Random(6), 3_000)
    limits = resource.getrlimit(resource.RLIMIT_FSIZE)
    assert signal.getsignal(signal.SIGXFSZ) == signal.SIG_IGN
    resource.setrlimit(resource.RLIMIT_FSIZE, (5_000, limits[1]))
    try:
        version = with_rows(cache.open_state(), random.Random(6), 3_000)
        with pytest.raises(OSError, match="too large"):
            cache.write(version, ALL)
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, limits)
    assert rows_of(version) == rows_of(plain)
    segments, _, roots, _ = cache.write(version, ALL)
    assert rows_of(open_cache(compiled, tmp_path, 0, segments).open_state(roots)) == rows_of(plain)


@pytest.mark.slow
def test_threads_read_write_and_compact_at_once(compiled, tmp_path):
    cache = open_cache(compiled, tmp_path, 50_000, None)
    newest = [
        [with_rows(one, random.Random(7), 3_000, 900) for one in (cache.open_state(), compiled.empty_state(WIDTHS))]
    ]

    def work(seed):
        paged, plain = newest[0]
        if seed % 3 == 0:
            newest[0] = [with_rows(one, random.Random(seed), 20, 900) for one in (paged, plain)]
        elif seed % 3 == 1:
            cache.write(paged, 20_000)
        assert paged.export_chunk(3, None, 2**20) == plain.export_chunk(3, None, 2**20)

    with ThreadPoolExecutor(3) as pool:
        list(pool.map(work, range(400)))
    assert not list(tmp_path.iterdir())


def test_rows_that_come_and_go_do_not_bring_a_checkpoint_forward(compiled, tmp_path):
    cache, rng = open_cache(compiled, tmp_path, ALL), random.Random(1)
    version = with_rows(cache.open_state(), rng, 100)
    unwritten = cache.unwritten_bytes(version)
    with version.branch() as branch:
        keys = [rng.randbytes(81) for _ in range(1_000)]
        for key in keys:
            branch.put(9, key, rng.randbytes(rng.choice((9, 300))))
        for key in keys[:500]:
            branch.delete(9, key)
        assert cache.unwritten_bytes(branch.savepoint()) > 500 * 81
        for key in keys[500:]:
            branch.delete_prefix(9, key[:32])
        assert 100 * 48 < unwritten == pytest.approx(cache.unwritten_bytes(branch.commit()), abs=64)
