"""``messages/settings.toml``: what the names in messages mean on the ledger. All of it is optional."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from decimal import Decimal
from pathlib import Path
from typing import Final

from p2pledger.iso20022.inbox import FOLDER
from p2pledger.primitives.errors import BadConfiguration
from p2pledger.primitives.names import suggestion
from p2pledger.primitives.text.saved_text import text_of, toml_of
from p2pledger.storage.files import read_bounded

__all__ = ["SETTINGS_FILE", "Settings"]

SETTINGS_FILE: Final = f"{FOLDER}/settings.toml"
_TABLES: Final = ("accounts", "registers", "face_values")


@dataclass(frozen=True, slots=True)
class Settings:
    """``accounts``: BIC, IBAN or account number -> party or account. ``registers``: depository, ISIN or currency ->
    register. ``face_values``: ISIN -> face amount of one unit. ``calendar`` None: that of the security's register."""

    accounts: Mapping[str, str] = field(default_factory=dict)
    registers: Mapping[str, str] = field(default_factory=dict)
    face_values: Mapping[str, Decimal] = field(default_factory=dict)
    calendar: str | None = None

    @classmethod
    def load(cls, directory: Path) -> Settings:
        """From a cluster's directory. BadConfiguration names what is wrong."""
        path = directory / SETTINGS_FILE
        if not path.exists():
            return cls()
        where = str(path)
        given = toml_of(text_of(read_bounded(path), where, error=BadConfiguration), where, "it", error=BadConfiguration)
        calendar = given.pop("calendar", None)
        if calendar is not None and not (isinstance(calendar, str) and len(calendar.encode()) <= 16):
            raise BadConfiguration("calendar must be a name in quotes, of at most 16 bytes", where=where)
        for name, table in given.items():
            if name not in _TABLES:
                hint = suggestion(name, (*_TABLES, "calendar"))
                raise BadConfiguration(f"there is no setting {name!r}", where=where, hint=hint)
            if not isinstance(table, dict) or not all(type(each) in (str, int) for each in table.values()):
                raise BadConfiguration(f'[{name}] must be a table of lines such as NAME = "value"', where=where)
        accounts, registers, faces = ({key: str(each) for key, each in given.get(name, {}).items()} for name in _TABLES)
        for isin, face in faces.items():
            if not re.fullmatch(r"[0-9]{1,12}(\.[0-9]{1,5})?", face) or not Decimal(face):
                raise BadConfiguration(f"the face value of {isin} is {face!r}, not a positive number", where=where)
        return cls(accounts, registers, {isin: Decimal(face) for isin, face in faces.items()}, calendar)
