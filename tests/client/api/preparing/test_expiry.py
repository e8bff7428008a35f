"""Durations in the time fields of operations."""

import pytest

from p2pledger.client.api.preparing.expiry import DEADLINE_FIELDS, with_expiry
from p2pledger.primitives.notation.values import OPERATIONS_BY_NAME
from p2pledger.primitives.schema.fields import TimeMs


@pytest.mark.parametrize("field", ["expires_ms", "until_ms", "appeal_until_ms", "after_ms"])
def test_a_duration_counts_from_now_and_other_text_stays(field):
    assert with_expiry({field: "2d", "name": "2d"}, 5) == {field: "172800005", "name": "2d"}
    assert with_expiry({field: "never"}, 5) == {field: "never"}


def test_every_future_time_takes_a_duration():
    times = {field.name for kind in OPERATIONS_BY_NAME.values() for field in kind.form if isinstance(field, TimeMs)}
    # Three lie in the past, and all parties of a trade across ledgers must state the same deadline.
    assert times - {"as_of_ms", "checkpoint_ms", "made_ms", "deadline_ms"} == set(DEADLINE_FIELDS)
