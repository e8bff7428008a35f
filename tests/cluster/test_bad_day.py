"""A short run of ``python -m tests.cluster.bad_day``, and a check of its judge."""

from dataclasses import replace

import pytest

from tests.cluster.bad_day import OPENING, Books, Movement, Read, run, validate
from tests.sizes import sized


@pytest.mark.slow
async def test_no_client_gets_a_wrong_outcome_or_an_unmarked_stale_answer():
    books = await run(seconds=sized(18, full=120), seed=1, rate=5)
    assert validate(books) == []
    assert min(books.counts[name] for name in ("outcome ok", "reads current", "reads marked")) > 0


def test_the_judge_finds_each_kind_of_wrong_answer():
    moved = Movement(7, "broker-1", "broker-2", 5)
    old = Read("reader", 14.9, 0, "broker-2", 6, OPENING, is_marked=False)

    def found(read, events=(moved,)):
        books = Books([moved], [read], [(10.0, 7)], list(events))
        return [" ".join(finding.replace(",", "").replace(":", "").split()[:2]) for finding in validate(books)]

    assert found(old) == found(replace(old, asked_s=60, is_marked=True)) == []
    assert found(replace(old, asked_s=15.1)) == ["unmarked stale"]
    assert found(replace(old, floor=7)) == ["went back"]
    assert found(replace(old, height=7)) == ["wrong balance"]
    assert found(old, events=(moved, moved)) == ["the 2"]
