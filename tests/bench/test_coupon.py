"""The benchmark of a coupon pays everybody, and tells of each phase."""

from __future__ import annotations

from p2pledger.bench.coupon import measure


def test_everybody_is_written_down_and_paid_in_blocks_of_a_bounded_size() -> None:
    written, meanwhile, afterwards, paid, redeemed = measure(3_000, 5)
    assert (written.items, written.blocks) == (3_000, 3)
    assert (paid.items, paid.blocks) == (3_000, 3)
    assert (redeemed.items, redeemed.blocks) == (3_000, 6)
    assert meanwhile.items == afterwards.items == 5 * meanwhile.blocks
    assert 0 < paid.median_ms <= paid.longest_ms
