"""Adds the methods of the application in force to the OpenAPI document, with the JSON of ``notation.py``.

A query gets a path of its own. A transaction is one alternative of the body of the routes that take calls.
"""

from __future__ import annotations

from collections.abc import Mapping
from copy import deepcopy
from typing import Any, Final

from p2pledger.market.features.applications.running import code_in_force
from p2pledger.primitives.applications import value_types as types
from p2pledger.primitives.applications.annotations import parse_type, result_type_of
from p2pledger.primitives.applications.calls import annotations_of
from p2pledger.primitives.applications.interface import Method
from p2pledger.primitives.applications.notation import MAX_JSON_INTEGER, value_to_json
from p2pledger.primitives.applications.scalars import TEXT_PATTERNS
from p2pledger.primitives.responses.applications import MethodLine
from p2pledger.services.web.read_context import ReadContext
from p2pledger.services.web.records import Schema
from p2pledger.services.web.resources import JSON

_ROOT: Final = "/api/v1/application"
_FORMATS: Final = {"date": "date", "datetime": "date-time", "UUID": "uuid"}
_INTEGER: Final[Schema] = {
    "description": "An integer that a double would round is a string of its digits.",
    "anyOf": [
        {"type": "integer", "minimum": -MAX_JSON_INTEGER, "maximum": MAX_JSON_INTEGER},
        {"type": "string", "pattern": f"^{TEXT_PATTERNS['int']}$"},
    ],
}
_ACCOUNT_NAME: Final[Schema] = {"type": "string", "description": "A name, or 64 hexadecimal digits."}
_PAY: Final[Schema] = {
    "type": "object",
    "description": "An amount for each asset, as a decimal text of whole units, such as 6.50.",
    "additionalProperties": {"type": "string"},
}


def public_methods(context: ReadContext) -> list[Method]:
    """Return the transactions and queries in force. It raises for a reader who may not list them."""
    names = [line.name for line in context.view("application").methods]
    methods = code_in_force(context.read.books, context.read.block, runs_method=False).methods
    return [methods[name] for name in names]


def with_methods(document: Mapping[str, Any], methods: list[Method]) -> dict[str, Any]:
    """Return a copy of the document that describes these methods."""
    paths = document["paths"] | {path: deepcopy(each) for path, each in document["paths"].items() if _ROOT in path}
    schemas, calls = dict(document["components"]["schemas"]), []
    for method in methods:
        line, name = method.line, "application." + method.line.name.encode("unicode_escape").decode().replace("\\", "-")
        schemas[f"{name}.arguments"] = _arguments_schema(line)
        schemas[f"{name}.result"] = _schema_of(_declared_result(method), is_input=False)
        if line.kind == "query":
            general = paths[f"{_ROOT}/queries/{{method}}"]["get"]
            paths[f"{_ROOT}/queries/{line.name}"] = {"get": _query_operation(general, line, name)}
        else:
            schemas[f"{name}.call"] = _call_schema(line, name)
            calls.append(_reference(f"{name}.call"))
    schemas["application.Call"] = {"oneOf": calls}
    for route, options in ("calls", {"once": {"type": "string"}}), ("simulations", {}):
        if operations := paths.get(f"{_ROOT}/{route}"):
            operations["post"]["requestBody"]["content"][JSON]["schema"] = _body_schema(options)
    return {**document, "paths": paths, "components": document["components"] | {"schemas": schemas}}


def _reference(name: str) -> Schema:
    return {"$ref": f"#/components/schemas/{name}"}


def _declared_result(method: Method) -> types.ValueType:
    try:
        return result_type_of(annotations_of(method.function).get("return", Any))
    except TypeError:  # A version that is not metered may have any annotation.
        return types.ANY


def _arguments_schema(line: MethodLine) -> Schema:
    fields = {each.name: parse_type(each.type) for each in line.parameters}
    optional = frozenset(each.name for each in line.parameters if not each.is_required)
    return _schema_of(types.Record(fields, optional), is_input=True)


def _query_operation(general: Schema, line: MethodLine, name: str) -> Schema:
    operation: Schema = deepcopy(general) | {"operationId": f"query_{line.name}", "summary": line.summary or line.name}
    arguments = {
        "name": "arguments",
        "in": "query",
        "required": any(each.is_required for each in line.parameters),
        "content": {JSON: {"schema": _reference(f"{name}.arguments")}},
    }
    others = [each for each in operation["parameters"] if each["name"] not in ("method", "arguments")]
    operation["parameters"] = [arguments, *others]
    operation["responses"]["200"]["content"][JSON]["schema"]["properties"]["value"] = _reference(f"{name}.result")
    return operation


def _call_schema(line: MethodLine, name: str) -> Schema:
    has_required = any(each.is_required for each in line.parameters)
    return {
        "type": "object",
        "title": line.name,
        "description": f"{line.summary} Its result has the schema {name}.result.".lstrip(),
        "properties": {
            "method": {"type": "string", "const": line.name},
            "by": _ACCOUNT_NAME,
            "arguments": _reference(f"{name}.arguments"),
            "pay": _PAY,
        },
        "required": ["method", *["arguments"] * has_required],
    }


def _body_schema(options: Schema) -> Schema:
    call = _reference("application.Call")
    several = {"calls": {"type": "array", "items": call, "minItems": 1}, "by": _ACCOUNT_NAME}
    return {
        "type": "object",
        "properties": options,
        "anyOf": [{"allOf": [call], "required": ["by"]}, {"properties": several, "required": ["calls"]}],
    }


def _schema_of(wanted: types.ValueType, *, is_input: bool) -> Schema:
    parts = [_schema_of(each, is_input=is_input) for each in wanted.parts]
    match wanted:
        case types.AnyType():
            return {}
        case types.Nullable():
            return {"anyOf": [*parts, {"type": "null"}]}
        case types.Choice():
            return {"enum": value_to_json(wanted.values)}
        case types.ListType():
            return {"type": "array", "items": parts[0]}
        case types.SetType():
            return {"type": "array", "items": parts[0], "uniqueItems": True}
        case types.TupleType():
            return {"type": "array", "prefixItems": parts, "minItems": len(parts), "maxItems": len(parts)}
        case types.DictType():
            keys = {"description": f"Each key is the text of {wanted.key.text}."}
            return {"type": "object", **keys, "additionalProperties": parts[1]}
        case types.Record():
            return {
                "type": "object",
                "properties": dict(zip(wanted.fields, parts, strict=True)),
                "required": [name for name in wanted.fields if wanted.has_class or name not in wanted.optional],
                "additionalProperties": False,
            }
    return _scalar_schema(wanted.text, is_input=is_input)


def _scalar_schema(name: str, *, is_input: bool) -> Schema:
    if name == "int":
        return _INTEGER
    if name in ("bool", "str"):
        return {"type": "boolean" if name == "bool" else "string"}
    if name == "Account" and is_input:
        return _ACCOUNT_NAME
    schema = {"type": "string", "title": name, "pattern": f"^{TEXT_PATTERNS[name]}$"}
    return schema | {"format": _FORMATS[name]} if name in _FORMATS else schema
