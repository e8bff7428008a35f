"""Parses and formats governance proposals (docs/operating/governance.md)."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from p2pledger.client.api.preparing.amendments import build_amendment
from p2pledger.primitives.errors import InvalidInput, PeerFault
from p2pledger.primitives.market.changes import CHANGES, AdmitMember, Change, SetBylaw, change_name, decode_change
from p2pledger.primitives.market.governance import NO_CHANGE, Decree, Option, Propose
from p2pledger.primitives.names import genesis_account_id
from p2pledger.primitives.notation.descriptions import PlainValue, defaults_of, suggest_closest
from p2pledger.primitives.notation.operations import format_fields
from p2pledger.primitives.notation.parser import parse_field, parse_operation
from p2pledger.primitives.notation.values import Names
from p2pledger.primitives.schema.schemas import Record, schema_of
from p2pledger.primitives.text.display import escape_invisible
from p2pledger.primitives.text.saved_text import decode_text, parse_toml_file
from p2pledger.primitives.text.toml_tables import TomlTable
from p2pledger.primitives.text.typed_text import normalise_characters

if TYPE_CHECKING:
    from p2pledger.client.api.client import Client


_CHANGES_BY_NAME: Final = {change_name(kind): kind for kind in CHANGES.values()}
_MAX_BYTES: Final = 1_048_576
_ERROR_CODE: Final = "bad_proposal"


@dataclass(frozen=True, slots=True)
class ProposalFile:
    """The parsed tables of a proposal file. ``where`` names the file or other source in error messages."""

    tables: Mapping[str, Any]
    where: str = ""

    @classmethod
    def load(cls, path: Path) -> ProposalFile:
        try:
            with path.open("rb") as file:
                data = file.read(_MAX_BYTES + 1)
        except OSError as error:
            raise InvalidInput(f"{path} cannot be read", why=error.strerror or str(error), code="no_file") from None
        if len(data) > _MAX_BYTES:
            raise InvalidInput(
                "this is not a proposal", where=str(path), why="it is larger than 1 MiB", code=_ERROR_CODE
            )
        return cls(
            parse_toml_file(
                decode_text(data, str(path), code=_ERROR_CODE), str(path), "the proposal", code=_ERROR_CODE
            ),
            str(path),
        )

    async def proposal(self, client: Client, by: bytes, salt: bytes, names: Names) -> Propose:
        """Build the operation that submits the proposal. Raises InvalidInput, naming the option, change and field.

        A change that amends a record keeps the present terms that it does not name.
        """
        try:
            TomlTable(self.tables, code=_ERROR_CODE).check_keys(("title", "height", "change", "option"))
            if ("change" in self.tables) == ("option" in self.tables):
                raise InvalidInput("a proposal has either [[change]] or [[option]] tables", code=_ERROR_CODE)
            if "change" in self.tables:
                options = [{"name": "yes", "changes": await _parse_changes(client, self.tables, names)}]
            else:
                options = [await _parse_option(client, table, names) for table in _read_tables(self.tables, "option")]
            given = {key: self.tables[key] for key in ("title", "height") if key in self.tables}
            made = parse_operation("propose", {"by": by, "options": options, **given}, names, salt)
        except InvalidInput as error:
            raise _add_error_location(self.where, error) from None
        assert isinstance(made, Propose), "an operation is made by its name"
        return made

    async def decree(self, client: Client, by: bytes, salt: bytes, names: Names) -> Decree:
        made = await self.proposal(client, by, salt, names)
        if made.height or made.options[1:]:
            raise InvalidInput("a decree cannot have options or a height", where=self.where, code=_ERROR_CODE)
        return Decree(by, salt, made.title, made.options[0].changes)


def _add_error_location(where: str, error: InvalidInput) -> InvalidInput:
    error.where = ", ".join(filter(None, (where, error.where)))
    return error


def _read_tables(around: Mapping[str, Any], key: str) -> list[dict[str, Any]]:
    found = around.get(key)
    tables = [found] if isinstance(found, dict) else found
    if not isinstance(tables, list) or not tables or not all(isinstance(table, dict) for table in tables):
        raise InvalidInput(f"{key} must be one or more tables", hint=f"Begin each with [[{key}]]", code=_ERROR_CODE)
    return tables


async def _parse_option(client: Client, table: Mapping[str, Any], names: Names) -> dict[str, PlainValue]:
    name = table.get("name")
    try:
        TomlTable(table, code=_ERROR_CODE).check_keys(("name", "change"))
        return {"changes": await _parse_changes(client, table, names), **({} if name is None else {"name": name})}
    except InvalidInput as error:
        raise _add_error_location(f"option {name!r}", error) from None


async def _parse_changes(client: Client, around: Mapping[str, Any], names: Names) -> list[bytes]:
    changes: list[Change] = []
    for number, table in enumerate(_read_tables(around, "change"), start=1):
        try:
            change = await _parse_change(client, table, names, changes)
        except InvalidInput as error:
            raise _add_error_location(f"change {number}", error) from None
        if isinstance(change, AdmitMember):  # Later changes may name it.
            names = names.with_party(change.name, genesis_account_id(change.name))
        changes.append(change)
    return [change.encode() for change in changes]


async def _parse_change(client: Client, table: Mapping[str, Any], names: Names, earlier: Sequence[Change]) -> Change:
    name = str(table.get("do", "")).strip().replace("-", "_")
    if name not in _CHANGES_BY_NAME:
        what = f"{name!r} is not a known change" if name else "field 'do' is missing"
        raise InvalidInput(
            what,
            hint=suggest_closest(name, _CHANGES_BY_NAME) or f"It is one of {', '.join(_CHANGES_BY_NAME)}",
            code=_ERROR_CODE,
        )
    fields = {key: value for key, value in table.items() if key != "do"}
    kind = _CHANGES_BY_NAME[name]
    if kind is SetBylaw and "text" not in fields:
        raise InvalidInput("field text is missing", hint='To delete the bylaw, write text = ""', code="missing_field")
    if kind.amends:
        return await build_amendment(client, kind, fields, names, earlier=earlier)
    change: Change = parse_field(Record(name, kind), fields, names)
    return change


def change_to_table(data: bytes, names: Names) -> dict[str, PlainValue]:
    """Return an encoded change as its table in a proposal file."""
    change = decode_change(data)
    schema = schema_of(type(change))
    values = {field.name: getattr(change, field.name) for field in schema}
    return {"do": change_name(type(change)), **format_fields(schema, values, names)}


def change_text(data: bytes, names: Names) -> str:
    """Describe an encoded change in one line. A draft may hold a malformed one."""
    try:
        plain = change_to_table(data, names)
    except PeerFault:
        return "a malformed change, which the ledger will refuse"
    kind = plain.pop("do")
    plain.pop("replaced_digest", None)
    change = decode_change(data)
    for key, default in defaults_of(type(change)).items():
        if type(default) is int and default == getattr(change, key) == 0:  # An optional number that was omitted.
            del plain[key]
    fields = [f"{key}={_join_values(value)}" for key, value in plain.items() if value]
    return escape_invisible("  ".join([kind, *fields]))


def _join_values(value: PlainValue) -> str:
    if isinstance(value, dict):
        return ":".join(map(_join_values, value.values()))
    return ",".join(map(_join_values, value)) if isinstance(value, list) else str(value)


def option_names(options: Sequence[Option]) -> list[str]:
    """Return the options' names in order. A single option is always called yes."""
    return ["no", *([option.name for option in options] if options[1:] else ["yes"])]


def parse_ranking(text: str, options: Sequence[Option]) -> tuple[int, ...]:
    """Parse yes, no, abstain, or a comma-separated list of option names or numbers."""
    if text.strip().lower() == "abstain":
        return ()
    names, ranking = option_names(options), []
    for word in [part.strip() for part in text.replace("\N{FULLWIDTH COMMA}", ",").split(",")]:
        plain = normalise_characters(word).lower()
        found = [NO_CHANGE] if plain == "no" else [at for at, name in enumerate(names) if name == word]
        found = found or [at for at, name in enumerate(names) if plain in (name.lower(), str(at))]
        if len(found) != 1 or found[0] in ranking:
            hint = (
                f"Vote abstain, or rank these options, best first and each once: {escape_invisible(', '.join(names))}"
            )
            raise InvalidInput(f"{text!r} is not a valid vote on this proposal", hint=hint, code="bad_vote")
        ranking += found
    return tuple(ranking)
