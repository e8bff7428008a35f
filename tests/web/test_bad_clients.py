"""A few seconds of ``python -m tests.web.bad_clients``."""

import pytest

from tests.sizes import sized
from tests.web.bad_clients import run


@pytest.mark.slow
def test_the_server_and_the_message_reader_keep_serving() -> None:
    counts = run(seconds=sized(3, full=60), seed=1)
    assert counts["good requests served"] >= 6
    assert counts["good messages entered"] >= 1
