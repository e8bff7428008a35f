"""A card is an institution's public description of itself. It holds no secret.

kind        member                  node
validator   yes                     votes
regulator   yes, with that role     read-only
reader      only if it has a role   read-only
client      yes                     none
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import asdict
from pathlib import Path
from typing import Any, Final

from p2pledger.engine.directory.contacts import Contact, host_and_port
from p2pledger.engine.directory.signed_files import parse_hex
from p2pledger.engine.network.transport.listening import is_wildcard
from p2pledger.primitives.chain.genesis import ROLES
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import BadConfiguration, InvalidInput
from p2pledger.primitives.names import register_code, suggest_name
from p2pledger.primitives.text.saved_text import decode_text, parse_toml_file
from p2pledger.primitives.text.toml_tables import TomlTable, toml_value

INSTITUTION_KINDS: Final = ("validator", "regulator", "reader", "client")
_MAX_FILE_BYTES: Final = 48 * 2**20
_CARD_TYPES: Final[Mapping[str, Any]] = {
    **dict.fromkeys(("name", "kind", "member_key", "node_key", "address", "region"), str),
    **dict.fromkeys(("roles", "registers"), list[str]),
    "weight": int,
}


@dataclass(frozen=True, slots=True)
class InstitutionCard:
    """An institution's public description.

    Keys are in hexadecimal; ``registers`` has the codes of the registers it keeps.
    """

    name: str = ""
    kind: str = "validator"
    roles: tuple[str, ...] = ()
    member_key: str = ""
    node_key: str = ""
    address: str = ""
    region: str = ""
    weight: int = 1
    registers: tuple[str, ...] = ()

    @property
    def is_member(self) -> bool:
        return self.kind != "reader" or bool(self.roles)

    @property
    def has_node(self) -> bool:
        return self.kind != "client"

    @property
    def is_validator(self) -> bool:
        return self.kind == "validator"

    @property
    def contact(self) -> Contact:
        """The key, name, address and region of this validator's node."""
        return Contact(bytes.fromhex(self.node_key), self.name, *host_and_port(self.address), self.region)

    def check(self) -> InstitutionCard:
        """Validate the card. Raises BadConfiguration, naming the institution and the fault."""
        name = self.name
        if (
            not name.isprintable()
            or not 0 < len(name.encode()) <= 64
            or name != name.strip().lstrip(".")
            or "/" in name
        ):
            why = "a name must have 1 to 64 bytes, without a slash, a leading dot, or a space at either end"
            raise BadConfiguration(f"{name[:80]!r} is not a valid name for an institution", why=why)
        require_known([self.kind], INSTITUTION_KINDS, f"{name}: kind")
        require_known(self.roles, ROLES, f"{name}: role")
        if len(set(self.roles)) < len(self.roles):
            raise BadConfiguration(f"{name} has a role twice")
        for what, is_needed in (("member_key", self.is_member), ("node_key", self.has_node)):
            if getattr(self, what) and not is_needed:
                raise BadConfiguration(f"{name} is a {self.kind}, so its card must not have a {what}")
            try:
                if is_needed:
                    parse_hex(getattr(self, what), 32)
            except ValueError as error:
                raise BadConfiguration(f"the {what} of {name} is not a valid key", why=str(error)) from None
        if self.is_validator and not self.address:
            raise BadConfiguration(f"validator {name} has no address", hint="Give --address HOST:PORT")
        if self.address and is_wildcard(host_and_port(self.address, f"{name}: address")[0]):
            hint = "Give the name or address by which others reach it; --listen says where it listens"
            raise BadConfiguration(f"other nodes cannot reach {name} at {self.address}", hint=hint)
        if not self.region.isprintable() or len(self.region.encode()) > 64:
            raise BadConfiguration(f"the region of {name} must be a name of 64 bytes at most")
        if not 0 < self.weight < 2**32:
            raise BadConfiguration(f"the weight of {name} must be 1 to {2**32 - 1}, not {self.weight}")
        try:
            for code in self.registers:
                register_code(code)
        except InvalidInput as error:
            raise BadConfiguration(f"{name}: {error.what}", why=error.why) from None
        return self

    def unused_setting_warnings(self) -> list[str]:
        """Return a warning for each field that is set but has no effect for this kind of institution."""
        fields_given = {
            "weight": self.weight != 1 and not self.is_validator,
            "address": self.address and not self.has_node,
        }
        return [f"the {name} of {self.name} has no effect for a {self.kind}" for name, on in fields_given.items() if on]

    def toml(self) -> str:
        values = {name: value for name, value in asdict(self).items() if value}
        if not self.is_validator and self.weight == 1:
            del values["weight"]
        return "[[members]]\n" + toml_lines(values)

    @classmethod
    def of(cls, table: Mapping[str, Any]) -> InstitutionCard:
        """Build a card from a TOML table. Raises BadConfiguration as ``check`` does."""
        # A table that ``asdict`` made of a card has tuples.
        parsed = {name: list(value) if isinstance(value, tuple) else value for name, value in table.items()}
        TomlTable(parsed, label=str(table.get("name", "a member")), error=BadConfiguration).check_types(_CARD_TYPES)
        values = dict(table)
        for name, value in table.items():
            if isinstance(value, list):
                values[name] = tuple(sorted(value))
            elif name.endswith("_key"):
                values[name] = value.lower()
        return cls(**values).check()


def parse_cards(values: Mapping[str, Any], where: str) -> tuple[InstitutionCard, ...]:
    """Return the cards in the ``[[members]]`` tables of a file."""
    tables = values.get("members")
    try:
        if not isinstance(tables, list) or not tables or not all(isinstance(table, dict) for table in tables):
            raise BadConfiguration(
                "the file has no [[members]] table", hint="'p2pledger node init' writes a card.toml with one"
            )
        return tuple(map(InstitutionCard.of, tables))
    except BadConfiguration as error:
        error.where = where
        raise


def require_known(given: Collection[str], known: Collection[str], what: str) -> None:
    for name in given:
        if name not in known:
            raise BadConfiguration(f"{what} {name!r} is not known", hint=suggest_name(name, list(known)))


def toml_lines(values: Mapping[str, object]) -> str:
    """Format values as TOML lines."""
    return "".join(f"{name} = {toml_value(value)}\n" for name, value in values.items())


def read_small_file(path: Path, what: str) -> bytes:
    """Read an untrusted file. Raises BadConfiguration if it is unreadable or far too large."""
    try:
        with path.open("rb") as file:
            data = file.read(_MAX_FILE_BYTES + 1)
    except OSError as error:
        why = error.strerror or str(error)
        raise BadConfiguration(f"the {what} cannot be read", where=str(path), why=why, code="unreadable") from None
    if len(data) > _MAX_FILE_BYTES:
        raise BadConfiguration(f"this is not a {what}", where=str(path), why="it is too large")
    return data


def read_toml(path: Path, what: str) -> dict[str, Any]:
    text = decode_text(read_small_file(path, what), str(path), error=BadConfiguration)
    return parse_toml_file(text, str(path), f"the {what}", error=BadConfiguration)
