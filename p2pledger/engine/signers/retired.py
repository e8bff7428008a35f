"""The name under which a rotation keeps a replaced key: ``NAME-before-KEY.json``, where KEY begins the next key.

It sorts before ``NAME.json``, so the current key keeps the owner's name in a folder of keys.
"""

from __future__ import annotations

import re
from pathlib import Path


def retired_path(key_file: Path, next_key: bytes) -> Path:
    return key_file.with_stem(f"{key_file.stem}-before-{next_key[:8].hex()}")


def current_path(path: Path) -> Path:
    """Return the key file that a retired one was copied from. Any other path is returned unchanged."""
    found = re.fullmatch("(.+)-before-[0-9a-f]{16}", path.stem)
    return path.with_stem(found[1]) if found else path
