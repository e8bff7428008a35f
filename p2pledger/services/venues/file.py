"""Reads a venue file, and merges its defaults into each venue. It needs no ledger."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from decimal import Decimal
from pathlib import Path
from typing import Any, Final

from p2pledger.engine.storage.files import read_input
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.market.instruments import is_valid_mic
from p2pledger.primitives.market.lookalikes import is_valid_name, skeleton
from p2pledger.primitives.market.parties import is_valid_country, is_valid_lei
from p2pledger.primitives.names import suggest_name
from p2pledger.primitives.text.display import escape_invisible
from p2pledger.primitives.text.saved_text import decode_text, parse_toml_file
from p2pledger.primitives.text.toml_tables import TomlTable

_FILE_KEYS: Final = {"calendars": dict, "defaults": dict, "gateway": dict, "venues": dict}
_VENUE_KEYS: Final = {
    **dict.fromkeys(("public_key", "lei", "country", "sponsor", "mic"), str),
    **dict.fromkeys(("securities", "members", "accounts"), list[str]),
    **dict.fromkeys(("terms", "books", "fix"), dict),
}
_MAX_NAME_BYTES: Final = 200


@dataclass(frozen=True, slots=True)
class Problem:
    """A bad entry. ``key`` is its path below its venue, or from the top of the file if ``venue`` is empty."""

    venue: str
    key: str
    cause: str

    def __str__(self) -> str:
        return escape_invisible(
            f"{', '.join(filter(None, (self.venue and f'venue {self.venue}', self.key)))}: {self.cause}"
        )


@dataclass(frozen=True, slots=True)
class VenueEntry:
    """A venue with the defaults merged in. ``books`` has the fields of ``set_book`` by symbol, as they are written."""

    name: str
    public_key: bytes
    lei: str
    country: str
    sponsor: str
    mic: str
    securities: tuple[str, ...]
    members: tuple[str, ...]
    accounts: tuple[str, ...]
    books: Mapping[str, Mapping[str, Any]]
    fix: Mapping[str, Any]


@dataclass(frozen=True, slots=True)
class VenueFile:
    """A parsed venue file.

    ``calendars`` has the fields of ``set_calendar`` by name. A value of the wrong kind is left out as a problem.
    """

    path: Path
    calendars: Mapping[str, Mapping[str, Any]]
    venues: Mapping[str, VenueEntry]
    gateway: Mapping[str, Any]
    problems: tuple[Problem, ...]

    def venue(self, name: str) -> VenueEntry:
        """Return a venue by its name or MIC. Raises InvalidInput ``unknown_venue``."""
        found = self.venues.get(name) or next((one for one in self.venues.values() if one.mic == name != ""), None)
        if found is None:
            hint = suggest_name(name, list(self.venues))
            raise InvalidInput(f"there is no venue {name!r}", where=str(self.path), hint=hint, code="unknown_venue")
        return found


def read_venue_file(path: Path) -> VenueFile:
    """Return a file with all its problems. Raises InvalidInput if it cannot be read, or is not TOML."""
    content = read_input(path)
    data = parse_toml_file(
        decode_text(content, str(path), code="no_file"), str(path), "the venue file", code="bad_venue_file"
    )
    reader = _Reader()
    top = reader.typed(data, _FILE_KEYS, "", "")
    defaults = reader.typed(top.get("defaults", {}), _VENUE_KEYS, "", "defaults.")
    calendars = {name: _written(each) for name, each in reader.tables(top.get("calendars", {}), "", "calendars.")}
    venues = {
        name: reader.venue(name, _merged(defaults, reader.typed(table, _VENUE_KEYS, name, "")))
        for name, table in reader.tables(top.get("venues", {}), "", "venues.")
    }
    if not venues:
        reader.problems.append(Problem("", "venues", "the file describes no venue"))
    return VenueFile(path, calendars, venues, top.get("gateway", {}), tuple(reader.problems))


def _merged(defaults: Mapping[str, Any], own: Mapping[str, Any]) -> dict[str, Any]:
    """Merge a venue's values into the defaults.

    Tables are merged key by key, and any other value replaces its default.
    """
    merged = {**defaults, **own}
    for key, value in own.items():
        if isinstance(value, dict) and isinstance(defaults.get(key), dict):
            merged[key] = _merged(defaults[key], value)
    return merged


def _written(fields: Mapping[str, Any]) -> dict[str, Any]:
    """Turn numbers into texts, so that ``lot = 100`` means whole units, as on the command line."""
    return {
        name: f"{Decimal(repr(value)):f}" if type(value) in (int, float) and abs(value) < 1e30 else value
        for name, value in fields.items()
    }


class _Reader:
    def __init__(self) -> None:
        self.problems: list[Problem] = []
        self._owners: dict[tuple[str, str], str] = {}

    def typed(self, table: Mapping[str, Any], kinds: Mapping[str, type], venue: str, prefix: str) -> dict[str, Any]:
        """Return a table's known keys whose values have the right type, and record a problem for each other key."""
        good = {}
        for key, value in table.items():
            try:
                TomlTable({key: value}).check_types(kinds)
            except InvalidInput as error:
                self.problems.append(Problem(venue, prefix + key, str(error)))
            else:
                good[key] = value
        return good

    def tables(self, table: Mapping[str, Any], venue: str, prefix: str) -> Iterable[tuple[str, dict[str, Any]]]:
        return self.typed(table, dict.fromkeys(table, dict), venue, prefix).items()

    def venue(self, name: str, table: Mapping[str, Any]) -> VenueEntry:
        def text(key: str, value: str, is_valid: object, form: str, identity: str = "") -> str:
            if value and not is_valid:
                self.problems.append(Problem(name, key, f"{value[:80]!r} is not {form}"))
                return ""
            if identity and (owner := self._owners.setdefault((key, identity), name)) != name:
                self.problems.append(Problem(name, key, f"venue {owner} has the same value"))
            return value

        key, lei, country, mic = (table.get(each, "") for each in ("public_key", "lei", "country", "mic"))
        is_clean = is_valid_name(name) and len(name.encode()) <= _MAX_NAME_BYTES
        text("name", name or " ", is_clean, "a printable name of up to 200 bytes", is_clean * skeleton(name))
        listed = {symbol: book for symbol, book in table.get("books", {}).items() if book is not False}
        books = {
            symbol: _written({**table.get("terms", {}), **book}) for symbol, book in self.tables(listed, name, "books.")
        }
        return VenueEntry(
            name,
            bytes.fromhex(text("public_key", key, re.fullmatch("[0-9a-fA-F]{64}", key), "64 hexadecimal digits")),
            text("lei", lei, is_valid_lei(lei), "an LEI with its check digits (ISO 17442)", lei),
            text("country", country, is_valid_country(country), "a country code (ISO 3166), such as CN"),
            table.get("sponsor", ""),
            text("mic", mic, is_valid_mic(mic), "a MIC: four capital letters or digits (ISO 10383)", mic),
            tuple(table.get("securities", ())),
            tuple(table.get("members", ())),
            tuple(table.get("accounts", ())),
            books,
            table.get("fix", {}),
        )
