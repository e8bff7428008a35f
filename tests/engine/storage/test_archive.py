"""The store, as a node sees it through its archive, keeps the promises that every disk of a node keeps."""

from __future__ import annotations

from contextlib import ExitStack, closing
from itertools import count
from pathlib import Path

import pytest

from tests.engine.node.archive_contract import check_archive
from tests.engine.storage.stores import StoreKeeper

pytestmark = pytest.mark.slow


def test_the_store_satisfies_the_archive_contract(tmp_path: Path) -> None:
    directories = (tmp_path / str(number) for number in count())
    with ExitStack() as stack:
        check_archive(lambda: stack.enter_context(closing(StoreKeeper(next(directories)))))
