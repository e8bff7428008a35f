"""``messages/settings.toml``: maps the names in messages to those on the ledger. Every setting is optional."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from decimal import Decimal
from pathlib import Path
from typing import Final

from p2pledger.client.api.reading.queries import Queries
from p2pledger.engine.storage.files import read_bounded
from p2pledger.primitives.errors import BadConfiguration
from p2pledger.primitives.market.definitions import Definition
from p2pledger.primitives.text.saved_text import decode_text, parse_toml_file
from p2pledger.primitives.text.toml_tables import TomlTable
from p2pledger.services.face_values import (
    SETTINGS_FILE,
    fetch_face_values,
    load_face_values,
)
from p2pledger.services.iso20022.versions import WRITTEN, family

_TABLES: Final = ("accounts", "registers", "face_values", "securities", "venues")
_TYPES: Final = {
    **dict.fromkeys(_TABLES, dict[str, str | int]),
    "calendar": str,
    "versions": list[str],
    "schemas": str,
    "check_amounts": bool,
}
_BIC: Final = re.compile("[A-Z]{6}[A-Z2-9][A-NP-Z0-9]([A-Z0-9]{3})?")
"""Matches a BIC. It is stricter than the schemas' pattern, which many account numbers fit too."""


@dataclass(frozen=True, slots=True)
class Settings:
    """The gateway's translations and options.

    ``accounts``: BIC, IBAN or account number -> party or account. ``registers``: depository, ISIN or currency ->
    register. ``face_values``: ISIN -> face amount of one unit. ``calendar`` None: that of the security's register.

    ``securities``: another identifier -> ISIN. ``versions``: outgoing versions to use instead of the defaults.
    ``schemas``: a folder of ISO's schemas, against which messages are validated. ``check_amounts``: whether the
    price and the components of a settlement amount must agree with it. ``venues``: market identifier code -> venue, or
    OTC. ``voted``: the rulebook's definitions, which outgoing messages must follow.
    """

    accounts: Mapping[str, str] = field(default_factory=dict)
    registers: Mapping[str, str] = field(default_factory=dict)
    face_values: Mapping[str, Decimal] = field(default_factory=dict)
    calendar: str | None = None
    securities: Mapping[str, str] = field(default_factory=dict)
    versions: tuple[str, ...] = ()
    schemas: Path | None = None
    check_amounts: bool = True
    venues: Mapping[str, str] = field(default_factory=dict)
    voted: tuple[Definition, ...] = ()

    @classmethod
    def load(cls, directory: Path) -> Settings:
        """Load the settings from a cluster's directory. Raises BadConfiguration, naming the fault."""
        path = directory / SETTINGS_FILE
        if not path.exists():
            return cls()
        where = str(path)
        given = parse_toml_file(
            decode_text(read_bounded(path), where, error=BadConfiguration), where, "it", error=BadConfiguration
        )
        top = TomlTable(given, where, error=BadConfiguration).check_types(_TYPES)
        calendar, versions, schemas = given.get("calendar"), given.get("versions", []), given.get("schemas")
        if calendar is not None and len(calendar.encode()) > 16:
            top.refuse("calendar must be a name of at most 16 bytes")
        if not all(each in WRITTEN for each in versions):
            top.refuse(f"versions must be a list of some of {', '.join(WRITTEN)}")
        if schemas is not None and not any((path.parent / schemas).glob("*.xsd")):
            top.refuse("schemas must name a folder of .xsd files")
        tables = ({key: str(each) for key, each in given.get(name, {}).items()} for name in _TABLES)
        accounts, registers, _, securities, venues = tables
        face_values = load_face_values(directory)
        folder = None if schemas is None else path.parent / schemas
        return cls(
            accounts,
            registers,
            face_values,
            calendar,
            securities,
            tuple(versions),
            folder,
            given.get("check_amounts", True),
            venues,
        )

    async def with_ledger_face_values(self, client: Queries) -> Settings:
        """Return these settings with the ledger's face values, which take precedence."""
        return replace(self, face_values={**self.face_values, **await fetch_face_values(client)})

    def version_of(self, message: str) -> str:
        """Return the version in which a message is written, given its default one: as set, or else as voted."""
        voted = [version for version in WRITTEN if any(each.version == version for each in self.voted)]
        return next((each for each in (*self.versions, *voted) if family(each) == family(message)), message)


def normalised(identifier: str) -> str:
    """Return an identifier in capitals and without spaces. A head office's BIC loses its branch code XXX."""
    compact = "".join(identifier.split()).upper()
    return compact[:8] if re.fullmatch("[A-Z0-9]{4}[A-Z]{2}[A-Z0-9]{2}XXX", compact) else compact


def translated(table: Mapping[str, str], identifier: str) -> str | None:
    """Look up an identifier in a table, exactly or else by its normalised form. Return None if missing or ambiguous."""
    if identifier in table:
        return table[identifier]
    wanted = normalised(identifier)
    found = {value for key, value in table.items() if normalised(key) == wanted}
    return found.pop() if len(found) == 1 else None


def bic_of(table: Mapping[str, str], *names: str) -> str:
    """Return the first BIC that a table translates to one of these names; empty if there is none."""
    return next((key for key, value in table.items() if value in names and _BIC.fullmatch(key)), "")
