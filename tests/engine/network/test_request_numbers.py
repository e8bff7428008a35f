"""No two protocols of a peer share a request number."""

import pytest

from p2pledger.engine.network.request_numbers import REQUEST_NUMBERS, require_disjoint


@pytest.mark.parametrize("kind", REQUEST_NUMBERS)
def test_a_number_that_is_taken_is_refused(kind):
    for taken in (REQUEST_NUMBERS[kind][:1], REQUEST_NUMBERS[kind][-1:]):
        with pytest.raises(ValueError, match=f"{kind} and new overlap"):
            require_disjoint({**REQUEST_NUMBERS, "new": taken})


def test_a_gap_can_be_filled():
    assert "new" in require_disjoint({**REQUEST_NUMBERS, "new": range(2**61, 2**62 - 16)})
