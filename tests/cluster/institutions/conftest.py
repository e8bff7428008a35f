from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.cluster.institutions.market import Market, market_in


@pytest.fixture
def market(tmp_path: Path) -> Iterator[Market]:
    with market_in(tmp_path) as made:
        yield made
