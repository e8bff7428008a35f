"""A few seconds of ``python -m tests.services.web.bad_clients``."""

import pytest

from tests.services.web.bad_clients import run
from tests.sizes import sized


@pytest.mark.slow
def test_the_server_and_the_message_reader_keep_serving() -> None:
    counts = run(seconds=sized(3, full=60), seed=1)
    assert counts["good requests served"] >= 6
    assert counts["good messages entered"] >= 1
