"""The OpenAPI 3.1 description, generated from the handlers and their dataclasses."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from p2pledger import __version__
from p2pledger.primitives.notation.descriptions import describe_expected
from p2pledger.primitives.schema.fields import Choice, Field, Number, Switch, Text
from p2pledger.services.web.freshness import MIN_HEIGHT_HEADER
from p2pledger.services.web.problems import MEDIA_TYPE, Problem
from p2pledger.services.web.records import Schema, components, schema_of
from p2pledger.services.web.resources import BYTES, JSON, Resource
from p2pledger.services.web.services import File
from p2pledger.services.web.submitting import MAX_TRANSACTIONS, submit_many


def described(resources: Iterable[Resource]) -> dict[str, Any]:
    """Return the whole OpenAPI document."""
    schemas: dict[str, Schema] = {"Problem": schema_of(Problem), "At": _AT, "Stale": _STALE}
    paths: dict[str, Any] = {}
    for one in resources:
        for name, schema in components(one.answer).items():
            known = schemas.setdefault(name, schema)
            assert known == schema, f"two records are called {name}"
        paths.setdefault(f"/api/v1{one.path}", {})[one.method.lower()] = _operation(one)
    paths["/api/v1/live"] = {"get": _LIVE}
    paths["/api/v1/application/live"] = {"get": _APPLICATION_LIVE}
    return {
        "openapi": "3.1.0",
        "info": {
            "title": "p2pledger",
            "version": __version__,
            "license": {"name": "Apache-2.0", "identifier": "Apache-2.0"},
        },
        "paths": paths,
        "components": {"schemas": schemas, "securitySchemes": {"token": _TOKEN}},
        "security": [{}, {"token": []}],
    }


_AT: Schema = {
    "type": "object",
    "description": "The response describes the state after this block.",
    "properties": {
        "height": {"type": "integer"},
        "block": {"type": "string"},
        "time": {"type": ["string", "null"], "format": "date-time"},
    },
    "required": ["height", "block", "time"],
}
_STALE: Schema = {
    "type": "object",
    "description": "Present if the response may be out of date. The header P2PLedger-Stale also has the reason.",
    "properties": {
        "node": {"type": "string"},
        "reason": {"type": "string", "examples": ["cut_off"]},
        "height": {"type": "integer"},
        "age_ms": {"type": ["integer", "null"]},
    },
    "required": ["node", "reason", "height", "age_ms"],
}
_AT_PARAMETER = {
    "name": "at",
    "in": "query",
    "description": "A height, a time or a date. The nearest kept height is used; by default the newest.",
    "schema": {"type": "string"},
}
_TOKEN = {"type": "http", "scheme": "bearer", "description": "Created by p2pledger node web token."}
_PROBLEM = {
    "description": "An error, with a hint.",
    "content": {MEDIA_TYPE: {"schema": {"$ref": "#/components/schemas/Problem"}}},
}
_LIVE = {
    "operationId": "live",
    "summary": (
        "Server-Sent Events: block (BlockLine), stale (Stale) and current, and of one account moved (Moved) and "
        "changed (Changed)."
    ),
    "tags": ["Events"],
    "parameters": [
        {"name": name, "in": place, "description": text, "schema": {"type": "string"}}
        for name, place, text in (
            ("account", "query", "The account whose events are added to the blocks."),
            ("after", "query", "A height or the identifier of an event; the newest block if not given."),
            ("Last-Event-ID", "header", "Like after, and takes precedence."),
        )
    ],
    "responses": {"200": {"description": "The stream.", "content": {"text/event-stream": {}}}, "default": _PROBLEM},
}
_APPLICATION_LIVE = _LIVE | {
    "operationId": "application_live",
    "summary": "Server-Sent Events: event (DecodedEvent) of the application, stale (Stale) and current.",
    "tags": ["Application"],
    "parameters": [
        {"name": name, "in": place, "description": text, "schema": {"type": "string"}}
        for name, place, text in (
            ("names", "query", "The names of the events, separated by commas; all if not given."),
            ("after", "query", "The number of an event; the newest if not given."),
            ("Last-Event-ID", "header", "Like after, and takes precedence."),
        )
    ],
}
_OPERATION: Schema = {
    "type": "object",
    "properties": {"operation": {"type": "string", "examples": ["transfer"]}, "fields": {"type": "object"}},
    "required": ["operation", "fields"],
}
_BODIES: dict[str, Schema] = {
    BYTES: {"type": "string", "format": "binary"},
    JSON: {
        "type": "object",
        "properties": {"operations": {"type": "array", "items": _OPERATION}, "once": {"type": "string"}},
        "required": ["operations"],
    },
}
_TRANSACTIONS: Schema = {
    "type": "object",
    "properties": {
        "transactions": {
            "type": "array",
            "items": {"type": "string", "contentEncoding": "base64"},
            "minItems": 1,
            "maxItems": MAX_TRANSACTIONS,
        }
    },
    "required": ["transactions"],
    "additionalProperties": False,
}
_MIN_HEIGHT_PARAMETER = {
    "name": MIN_HEIGHT_HEADER,
    "in": "header",
    "description": "The state must have this block. The request waits a few seconds for it, or else is marked stale.",
    "schema": {"type": "integer", "minimum": 0, "maximum": 10**18 - 1},
}
_CONSISTENCY_PARAMETERS = (
    {
        "name": "consistency",
        "in": "query",
        "description": "The state must have every block that was final before the request, or the request fails.",
        "schema": {"type": "string", "enum": ["linearizable"]},
    },
    {
        "name": "min_height",
        "in": "query",
        "description": "The state must have this block. The request waits a few seconds for it, or else fails.",
        "schema": _MIN_HEIGHT_PARAMETER["schema"],
    },
)


def _operation(one: Resource) -> dict[str, Any]:
    values: dict[str, Any] = {
        "operationId": one.name,
        "summary": one.summary,
        "tags": [one.tag],
        "parameters": [*(_parameter(one, parameter) for parameter in one.form), _MIN_HEIGHT_PARAMETER],
        "responses": {
            "200": {"description": "The response.", "content": _content(one)},
            "default": _PROBLEM,
        },
    }
    if one.takes:
        bodies = {JSON: _TRANSACTIONS} if one.respond is submit_many else _BODIES
        values["requestBody"] = {"required": True, "content": {kind: {"schema": bodies[kind]} for kind in one.takes}}
    if not one.is_errand:
        values["parameters"] += [_AT_PARAMETER]
        values["responses"]["304"] = {"description": "Not modified."}
    if one.method == "GET":
        values["parameters"] += _CONSISTENCY_PARAMETERS
    return values


def _content(one: Resource) -> Schema:
    if one.answer is File:
        return {"application/octet-stream": {}}
    answer = schema_of(one.answer)
    properties = dict(answer["properties"])
    if "next" in properties and one.is_paged:
        properties["next"] = {"type": ["string", "null"], "description": "The URL of the next page."}
    schema = {
        "type": "object",
        "properties": {
            "schema": {"type": "string", "const": one.schema},
            "at": {"$ref": "#/components/schemas/At"},
            "stale": {"$ref": "#/components/schemas/Stale"},
            **properties,
        },
        "required": ["schema", "at", *answer["required"]],
    }
    return {"application/json": {"schema": schema}}


def _parameter(resource: Resource, one: Field) -> dict[str, Any]:
    in_path = resource.is_in_path(one)
    values: dict[str, Any] = {
        "name": one.name,
        "in": "path" if in_path else "query",
        "description": describe_expected(one),
    }
    if in_path or one.name not in resource.defaults:
        values["required"] = True
    return {**values, "schema": _schema(one)}


def _schema(one: Field) -> Schema:
    match one:
        case Number() if type(one) is Number:
            return {"type": "integer", "minimum": one.least, "maximum": one.most}
        case Switch():
            return {"type": "boolean"}
        case Choice():
            return {"type": "string", "enum": [member.name.lower() for member in one.members]}
        case Text():
            return {"type": "string", "minLength": min(one.least, 1), "maxLength": one.most}
    return {"type": "string"}
