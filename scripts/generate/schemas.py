"""The schemas of the operations, as tables for the C scanner and the reference core."""

from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

from p2pledger.primitives.chain.transactions import OPERATIONS
from p2pledger.primitives.schema.fields import Shape
from p2pledger.primitives.schema.schemas import Operation, encodings_of, operation_name
from scripts.generate import NATIVE, PACKAGE, notice

ORIGIN = notice("schemas")


def c_fields(shape: Shape, depth: int = 1) -> Iterator[str]:
    """One line for the field, and one for each field inside it."""
    kind, *limits = shape
    inside: list[str] = []
    span, least, most = 0, 0, 0
    match kind:
        case "bytes" | "number" | "text":
            least, most = limits
        case "bytes or nothing":
            [most] = limits
        case "record":
            inside = [line for field in limits for line in c_fields(field, depth + 1)]
            most = len(limits)
        case "list":
            least, most, ascending, item = limits
            inside = [*c_fields(item, depth + 1)]
            span, kind = len(inside), "ascending list" if ascending else "list"
        case _:
            assert kind in ("switch", "policy")
    assert span < 2**8
    name = f"FIELD_{kind.upper().replace(' ', '_')}"
    yield f"{'    ' * depth}{{{name}, {span}, {least}, {most}{'u' if most >= 2**31 else ''}}},"
    yield from inside


def header(operations: Mapping[int, type[Operation]]) -> str:
    """The tables of the C core."""
    lines = [f"/* {ORIGIN} */", "", "#ifndef P2L_OPERATION_SCHEMAS_H", "#define P2L_OPERATION_SCHEMAS_H"]
    for code, kind in sorted(operations.items()):
        lines += ["", f"/* {operation_name(kind)} */"]
        entries = []
        for index, schema in enumerate(encodings_of(kind)):
            name = f"FIELDS_{code}_{index}"
            lines.append(f"static const struct field {name}[] = {{")
            lines += [*(line for shape in schema.shapes for line in c_fields(shape)), "};"]
            entries.append(f"{{{name}, {schema.rules_version}, {len(schema.shapes)}, {schema.added}}}")
        lines.append(f"static const struct schema SCHEMAS_{code}[] = {{{', '.join(entries)}, {{nullptr, 0, 0, 0}}}};")
    lines += ["", "static const struct schema *const SCHEMAS[] = {"]
    lines += [f"    [{code}] = SCHEMAS_{code}," for code in sorted(operations)]
    return "\n".join([*lines, "};", "", "#endif", ""])


def written(shape: Any) -> str:
    """As Python source, in double quotes."""
    if isinstance(shape, tuple):
        return f"({', '.join(map(written, shape))}{',' if len(shape) == 1 else ''})"
    return f'"{shape}"' if isinstance(shape, str) else repr(shape)


def module(operations: Mapping[int, type[Operation]]) -> str:
    """The table of the reference."""
    lines = [f'"""{ORIGIN}"""', "", "from typing import Any", ""]
    lines += ["type Shape = tuple[Any, ...]", "", "# fmt: off", "# ruff: noqa: E501"]
    lines += ["# Code -> its schemas: (first rules version, how many fields at the end were added together, shapes)."]
    lines += ["SCHEMAS: dict[int, tuple[tuple[int, int, tuple[Shape, ...]], ...]] = {"]
    for code, kind in sorted(operations.items()):
        lines.append(f"    {code}: (  # {operation_name(kind)}")
        for schema in encodings_of(kind):
            lines.append(f"        ({schema.rules_version}, {schema.added}, (")
            lines += [*(f"            {written(shape)}," for shape in schema.shapes), "        )),"]
        lines.append("    ),")
    return "\n".join([*lines, "}", ""])


def files() -> dict[Path, str]:
    return {
        NATIVE / "generated" / "operation_schemas.h": header(OPERATIONS),
        PACKAGE / "_reference" / "operation_schemas.py": module(OPERATIONS),
    }
