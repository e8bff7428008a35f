"""Derives the signatures of ``ledger.market`` from the schemas of the operations.

A field's type admits what ``Ledger`` takes for it (``normalise_value`` and ``parse_scalar``). The parts of a record are
not checked: a type checker infers ``dict[str, object]`` for a variable that mixes names and numbers, which a ledger
takes.

The result is no ``.pyi`` file, because pyright overlooks those in a package that has partial stubs beside it.
"""

from inspect import getdoc
from textwrap import wrap

from p2pledger.client.api.market import EXTRA_FIELDS, IMPLIED_FIELDS
from p2pledger.client.api.preparing.zones import OPERATION_WITH_ZONE
from p2pledger.primitives.notation.operations import is_optional_field
from p2pledger.primitives.notation.values import OPERATIONS_BY_NAME
from p2pledger.primitives.schema import schemas as f
from p2pledger.primitives.schema.amendments import stated_fields
from p2pledger.primitives.schema.fields import (
    Account,
    Amount,
    AssetName,
    Blob,
    Choice,
    Day,
    Digest,
    Field,
    Instrument,
    Number,
    PublicKey,
    Reference,
    RegisterCode,
    Salt,
    Signature,
    SigningPolicy,
    Switch,
    Text,
    TimeMs,
)

START = """\
# mypy: disable-error-code="empty-body"
from collections.abc import Mapping, Sequence
from decimal import Decimal
from typing import Any, overload

_Number = str | int | Decimal
_Record = str | Mapping[str, object] | Sequence[object]

class Operations[T]:"""


def type_of(field: Field) -> str:
    match field:
        case f.ListOf():
            return f"str | Sequence[{type_of(field.item)}]"
        case f.Record() | f.Row():
            return "_Record"
        case Reference() | Instrument():  # A proposal has a number, and a reference or a symbol may be one.
            return "str | bytes | int"
        case Account() | AssetName() | RegisterCode():
            return "str | bytes"
        case Salt() | Digest() | PublicKey() | Signature() | Blob():
            return "str | bytes"
        case Number() | Amount() | TimeMs() | Day() | Text():
            return "_Number"
        case Choice():
            return "str | int"
        case Switch():
            return "bool | str"
        case SigningPolicy():
            return "str"
    raise NotImplementedError(field)


def method_lines(name: str, kind: type[f.Operation], types: dict[str, str], optional: set[str]) -> list[str]:
    fields = [f"{field}: {hint}{' | None = None' * (field in optional)}," for field, hint in types.items()]
    summary = " ".join((getdoc(kind) or "").split("\n\n")[0].split()).replace("\\", "\\\\").replace('"', "'")
    return [
        f"    def {name}(",
        *[f"        {line}" for line in ("self, /, *,", *fields, 'once: str = "", timeout_s: float = 60.0,')],
        "    ) -> T:",
        *wrap(f'"""{summary}"""', 120, initial_indent=" " * 8, subsequent_indent=" " * 8, break_on_hyphens=False),
    ]


def operations_stub() -> str:
    """An operation with fields that only another field implies has two overloads."""
    lines = [START]
    for name, kind in sorted(OPERATIONS_BY_NAME.items()):
        types = {field.name: type_of(field) for field in stated_fields(kind)}
        optional = {field.name for field in stated_fields(kind) if is_optional_field(kind, field)}
        types |= dict.fromkeys(EXTRA_FIELDS.get(name, ()), "_Number")
        optional.update(EXTRA_FIELDS.get(name, ()))
        if name == OPERATION_WITH_ZONE:
            types["zone"] = "str"
            optional.add("zone")
        given, implied = IMPLIED_FIELDS.get(name, ("", ""))
        assert {*implied.split()} <= types.keys() - optional, f"{name} has no such required field"
        if given:
            lines += ["    @overload", *method_lines(name, kind, types, optional), "    @overload"]
            types.setdefault(given, "str")
        lines += method_lines(name, kind, types, {*optional, *implied.split()} - {given})
        lines += [f"    def {name}(self, /, **fields: Any) -> T: ..."] * bool(given)
    return "\n".join(lines) + "\n"
