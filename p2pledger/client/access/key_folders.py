"""Loads the keys of a directory."""

from __future__ import annotations

import os
from collections.abc import Mapping
from itertools import islice
from pathlib import Path
from typing import Final

from p2pledger.client.access.keyfiles import KeyFile, listed_names
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.names import NameTable

MAX_UNINDEXED: Final = 256
"""The most key files that are all read at once. A larger folder gets an index (``key_index.py``)."""


def load_keys(directory: Path) -> Mapping[str, Keypair]:
    """Return the keys in a directory's ``keys/``, by the names in the files. Many keys come as a ``KeyRing``."""
    try:
        with os.scandir(directory / "keys") as found:
            files = sorted(islice((each.name for each in found if each.name.endswith(".json")), MAX_UNINDEXED + 1))
    except OSError:
        files = []
    if len(files) > MAX_UNINDEXED:
        from p2pledger.client.access.key_index import IndexedKeys

        return IndexedKeys(directory)
    keys = [KeyFile.load(directory / "keys" / file) for file in files]
    names = listed_names([(file, key.name) for file, key in zip(files, keys, strict=True)])
    return NameTable({name: key.keypair for name, key in zip(names, keys, strict=True)})
