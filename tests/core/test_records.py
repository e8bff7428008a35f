"""Packed records: both cores give the same bytes, these mean what plain lists say, and damage is refused."""

import random
from contextlib import suppress

import pytest

from p2pledger import _reference
from p2pledger._reference.records import ALL_VERSIONS, CURRENT_ROWS, NEWEST_VERSIONS, POSTING, pack_record

END, NEWEST = b"\xff" * 256, 2**63


def packed(records):
    return b"".join(pack_record(*each) for each in records)


def drawn(draw, count):
    """Sorted records, whose keys repeat and begin with each other, and whose values repeat in parts."""
    words = [draw.randbytes(draw.choice((1, 5, 32))) for _ in range(12)] + [bytes(300), b""]
    places = {(b"".join(draw.choices(words[:12], k=draw.randrange(3))), draw.randrange(40)) for _ in range(count)}
    values = [None if draw.random() < 0.2 else b"".join(draw.choices(words, k=draw.randrange(5))) for _ in places]
    return [(*place, value) for place, value in zip(sorted(places), values, strict=True)]


@pytest.mark.parametrize("seed", range(4))
def test_merging_and_finding_select_what_a_list_gives(core, seed):
    draw = random.Random(seed)
    records = drawn(draw, 300)
    owners = [draw.sample(range(5), draw.choice((1, 1, 2))) for _ in records]
    parts = [packed(each for each, own in zip(records, owners, strict=True) if at in own) for at in range(6)]
    assert (core.read_records(packed(records)), core.count_records(packed(records))) == (records, len(records))
    for _ in range(20):
        start, end = sorted(draw.choice([b"", END, *(key for key, _, _ in records[::20])]) for _ in range(2))
        first, last, limit = draw.choice((0, 10)), draw.choice((5, 25, NEWEST)), draw.choice((0, 3, NEWEST))
        every = [each for each in records if start <= each[0] < end and first <= each[1] <= last]
        newest = list({each[0]: each for each in every}.values())
        current = [each for each in newest if each[2] is not None]
        for versions, expected in (ALL_VERSIONS, every), (NEWEST_VERSIONS, newest), (CURRENT_ROWS, current):
            assert core.merge_records(parts, start, end, first, last, versions, limit) == packed(expected[:limit])
        versions = [each[1:] for each in records if each[0] == start and each[1] <= last]
        assert core.find_record(packed(records), start, last) == (versions[-1] if versions else None)


@pytest.mark.quick_cases("portable-100000", "portable-30", "portable-700")
@pytest.mark.parametrize("limit", [30, 700, 100_000])
def test_pages_keep_their_limit_and_expand_to_the_records(core, limit):
    draw = random.Random(limit)
    data = packed([*drawn(draw, 500), (END[:255], 2**63, draw.randbytes(300) + bytes(70_000))])
    pages = core.compress_pages(data, limit)
    assert pages == _reference.compress_pages(data, limit)
    expanded = [core.expand_page(page) for *_, page in pages]
    assert b"".join(expanded) == data
    for (key, height, offset, page), records in zip(pages, expanded, strict=True):
        assert (core.read_records(records)[0][:2], data[offset : offset + len(records)]) == ((key, height), records)
        assert core.count_records(records) == 1 or (len(page) <= limit and len(records) <= 48 * 1_024)
    assert limit < 700 or sum(len(page) for *_, page in pages) < len(data) / 5
    parts = core.split_records(data, limit)
    assert (parts, b"".join(part for _, _, part in parts)) == (_reference.split_records(data, limit), data)


def test_a_filter_has_every_key_and_few_others(core):
    draw, bits, expected = random.Random(1), bytearray(1_256), bytearray(1_256)
    keys = sorted(bytes(24) + draw.randbytes(12) for _ in range(1_000))
    core.filter_add(bits, records := packed((key, 1, None) for key in keys))
    _reference.filter_add(expected, records)
    assert bits == expected
    assert all(core.filter_has(bytes(bits), key[:32]) for key in keys)
    assert sum(core.filter_has(bytes(bits), bytes(24) + draw.randbytes(8)) for _ in range(1_000)) < 40
    with pytest.raises(ValueError, match="at least 8 bytes"):
        core.filter_has(bytes(7), b"")


def test_postings_and_places_are_sorted_and_grouped(core):
    postings = [(b"a\0", 2, 0, 0, 9), (b"a", 1, 2, 0, 1), (b"a", 1, 1, 7, 2), (b"a", 1, 1, 3, 8), (b"a", 1, 1, 3, 4)]
    records = core.posting_records(b"".join(POSTING.pack(*each) for each in postings), 5)
    assert core.read_records(records) == [(b"a", 5, b"\0\0\0\4\0\0\0\10\0\0\0\2\0\0\0\1"), (b"a\0", 5, b"\0\0\0\11")]
    one, two, three = b"\1\1" + bytes(14), b"\1\1" + bytes(13) + b"\1", b"\1\x10" + bytes(14)
    for bits, lists in {0: [(0, one + two + three)], 12: [(0x10, one + two), (0x11, three)]}.items():
        assert core.sort_places(three + two + one + two, bits) == lists


def test_changes_and_subtrees_are_those_of_the_state(core):
    def records(core):
        draw, states = random.Random(2), [core.empty_state({3: 8})]
        keys = [bytes([draw.choice((0, 1, 7, 255))]) + draw.randbytes(7) for _ in range(60)] + [b"\x09" * 8]
        for step in range(2):
            with states[-1].branch() as branch:
                for key in keys[:: 1 + 2 * step]:
                    branch.delete(3, key) if step and key[0] == 1 else branch.put(3, key, draw.randbytes(40_000 * step))
                states.append(branch.commit())
        changes = core.changed_records(states[1], states[2], 3, 6, b"\7")
        expected = [(key, 6, row) for key, _, row in states[2].changes(states[1], 3) if key[0] != 7]
        assert core.read_records(changes) == expected != []
        return [core.subtree_records(states[2], 3, 6, each) for each in (changes, b"")]

    some, every = found = records(core)
    assert found == records(_reference)
    assert [key for key, _, _ in core.read_records(some)] == [b"\3\0", b"\3\1", b"\3\x09", b"\3\xff"]
    assert sum(any(hashed) for _, _, hashed in core.read_records(every)) == 5


@pytest.mark.slow
def test_damaged_bytes_are_refused_alike(compiled):
    def result(core, name, *arguments):
        with suppress(ValueError):
            return getattr(core, name)(*arguments)
        return "refused"

    draw, refused = random.Random(3), 0
    for _ in range(400):
        records = packed(drawn(draw, 6))
        for whole in records, compiled.compress_pages(records, 10_000)[0][3]:
            changed = bytearray(whole[: draw.choice((len(whole), draw.randrange(1, len(whole))))])
            changed[draw.randrange(len(changed))] = draw.choice((0, 15, 255, draw.randrange(256)))
            data = bytes(changed)
            for call in (
                *((name, data) for name in ("read_records", "count_records", "expand_page")),
                *((name, data, 8) for name in ("split_records", "compress_pages", "posting_records", "sort_places")),
                ("find_record", data, b"\x80", 5),
            ):
                found = result(compiled, *call)
                assert found == result(_reference, *call), call
                refused += found == "refused"
            # Unsorted records have no defined order, so this must only stay within its bytes.
            assert len(result(compiled, "merge_records", [data, records], b"", END, 0, NEWEST, 0, NEWEST)) < 10_000
    assert refused > 1_000
