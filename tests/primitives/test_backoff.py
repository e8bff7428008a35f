"""Delays double up to their limit."""

import pytest

from p2pledger.primitives.backoff import Backoff


@pytest.mark.parametrize(
    ("backoff", "delays"),
    [
        (Backoff(1_000, 5_000), [1_000, 2_000, 4_000, 5_000, 5_000]),
        (Backoff(0.25, 1.0), [0.25, 0.5, 1.0, 1.0]),
        (Backoff(1.0, 0.0), [0.0, 0.0]),
    ],
)
def test_delays_double_up_to_the_limit(backoff, delays):
    assert [backoff.after(delay) for delay in [0, *delays[:-1]]] == delays
    assert [backoff.nth(retries) for retries in range(len(delays))] == delays
    assert backoff.nth(10**12) == backoff.limit
