"""The search for a node with an index."""

from pathlib import Path

import pytest

from p2pledger.cluster.index_folder import folder_of
from p2pledger.primitives.errors import InvalidInput


@pytest.mark.parametrize(("name", "why"), [("", ""), ("mistyped", "there is no such directory")])
def test_a_missing_directory_is_distinguished_from_a_missing_index(tmp_path: Path, name: str, why: str) -> None:
    with pytest.raises(InvalidInput) as failed:
        folder_of(tmp_path / name)
    assert (failed.value.code, failed.value.why) == ("no_index", why)
