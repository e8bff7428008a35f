"""The small networks of these tests run the first rules version, under which clients otherwise refuse business."""

import pytest


@pytest.fixture(autouse=True)
def first_rules(retired_rules):
    pass
