"""Looks up the face value of a security: on the ledger, or else in the settings of a directory."""

from __future__ import annotations

import re
from collections.abc import Mapping
from decimal import Decimal
from functools import partial
from pathlib import Path
from typing import Final

from p2pledger.client.api.reading.paging import fetch_all_pages
from p2pledger.client.api.reading.queries import Queries
from p2pledger.engine.storage.files import read_bounded
from p2pledger.primitives.errors import BadConfiguration
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.text.saved_text import decode_text, parse_toml_file
from p2pledger.primitives.text.toml_tables import TomlTable

SETTINGS_FILE: Final = "messages/settings.toml"
SET_FACE_VALUE_HINT: Final = (
    f"Its depository sets it with 'p2pledger asset set-face-value', or add it to {SETTINGS_FILE}"
)


def load_face_values(directory: Path | None) -> dict[str, Decimal]:
    """Return the table ``face_values`` of a directory's settings, by ISIN. Raises BadConfiguration."""
    if directory is None or not (path := directory / SETTINGS_FILE).exists():
        return {}
    where = str(path)
    text = decode_text(read_bounded(path), where, error=BadConfiguration)
    top = TomlTable(parse_toml_file(text, where, "it", error=BadConfiguration), where, error=BadConfiguration)
    given = {isin: str(face) for isin, face in top.get("face_values", dict[str, str | int], {}).items()}
    for isin, face in given.items():
        if not re.fullmatch(r"[0-9]{1,12}(\.[0-9]{1,5})?", face) or not Decimal(face):
            top.refuse(f"the face value of {isin} is {face!r}, not a positive number")
    return {isin: Decimal(face) for isin, face in given.items()}


async def fetch_face_values(client: Queries, asset: bytes = b"") -> dict[str, Decimal]:
    """Return the ledger's face values, of one asset or of all, by ``ISIN@REGISTER``."""
    lines = (await fetch_all_pages(partial(client.face_values, asset))).statement.lines
    return {asset_text(line.asset): Decimal(line.face_value) for line in lines}


def face_value_of(face_values: Mapping[str, Decimal], asset: bytes) -> Decimal | None:
    """Return an asset's entry, or else that of its ISIN. It is 0 if a split has invalidated it."""
    name = asset_text(asset)
    return face_values.get(name, face_values.get(name.partition("@")[0]))
