"""Describes the HTTP routes and the JSON fields of the installed package, and compares them with those of a release.

As a script it prints the description, so that a release can be asked in a process of its own.
"""

import ast
import json
import re
import sys
from collections.abc import Iterator
from importlib import import_module
from pathlib import Path

import p2pledger

SCHEMA = re.compile(r"p2pledger\.[\w.-]+/\d+")
PACKAGE = Path(p2pledger.__file__).parent


def openapi() -> dict:
    """Return the OpenAPI description. Release 0.1.0 has no HTTP API."""
    for home in "services.web", "web":
        if (PACKAGE / home.replace(".", "/") / "openapi.py").exists():
            resources = import_module(f"p2pledger.{home}.app").RESOURCES
            return import_module(f"p2pledger.{home}.openapi").described(resources)
    return {"paths": {}}


def command_fields() -> dict[str, list[str]]:
    """Return, for each schema of ``--json``, the keys of the dict literals in the functions that name it.

    Fields that come from a record or from another function are not seen.
    """
    fields: dict[str, set[str]] = {}
    for path in (PACKAGE / "cli").rglob("*.py"):
        if not SCHEMA.search(source := path.read_text(encoding="utf-8")):
            continue
        for function in ast.parse(source).body:
            nodes = list(ast.walk(function))
            keys = [key for node in nodes if isinstance(node, ast.Dict) for key in node.keys]
            for schema in filter(SCHEMA.fullmatch, texts(nodes)):
                fields.setdefault(schema, set()).update(texts(keys))
    return {schema: sorted(keys) for schema, keys in sorted(fields.items())}


def texts(nodes: list) -> set[str]:
    return {node.value for node in nodes if isinstance(node, ast.Constant) and isinstance(node.value, str)}


def promises(api: dict) -> Iterator[str]:
    """Yield each route, parameter, media type, field, type and enumerated value of an OpenAPI description."""

    def of_schema(where: str, schema: dict, inside: tuple[str, ...] = ()) -> Iterator[str]:
        if (name := schema.get("$ref")) and name not in inside:
            yield from of_schema(where, api["components"]["schemas"][name.rpartition("/")[2]], (*inside, name))
        kinds = schema.get("type", [])
        yield from (f"{where}: {kind}" for kind in ([kinds] if isinstance(kinds, str) else kinds) if kind != "null")
        values = [schema["const"]] if "const" in schema else schema.get("enum", ())
        yield from (f"{where} = {value}" for value in values if value is not None)
        for field, part in schema.get("properties", {}).items():
            yield f"{where}.{field}"
            yield from of_schema(f"{where}.{field}", part, inside)
        for part in *schema.get("anyOf", ()), *schema.get("oneOf", ()), *schema.get("allOf", ()):
            yield from of_schema(where, part, inside)
        for part in schema.get("items"), schema.get("additionalProperties"), *schema.get("prefixItems", ()):
            if isinstance(part, dict):
                yield from of_schema(f"{where}[]", part, inside)

    for route, operation in routes(api).items():
        yield route
        for parameter in operation["parameters"]:
            yield from of_schema(f"{route} ?{parameter['name']}", parameter["schema"])
        for part, body in {**operation["responses"], "request": operation.get("requestBody", {})}.items():
            for media_type, content in body.get("content", {}).items():
                yield f"{route} {part} {media_type}"
                yield from of_schema(f"{route} {part} ", content.get("schema", {}))


def routes(api: dict) -> dict[str, dict]:
    return {f"{method.upper()} {path}": each for path, item in api["paths"].items() for method, each in item.items()}


def http_faults(before: dict, now: dict) -> Iterator[str]:
    """Yield everything that a client of the API ``before`` would miss in ``now``, or would have to add."""
    yield from (f"{promise} is gone" for promise in sorted({*promises(before)} - {*promises(now)}))
    present = routes(now)
    for route, operation in routes(before).items():
        added = required(present.get(route, operation)) - required(operation)
        yield from (f"{route} requires {name}" for name in sorted(added))


def required(operation: dict) -> set[str]:
    return {parameter["name"] for parameter in operation["parameters"] if parameter.get("required")}


if __name__ == "__main__":
    json.dump({"openapi": openapi(), "command fields": command_fields()}, sys.stdout)
