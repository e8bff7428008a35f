"""Finds what a program that follows a release's manual would miss in today's description. More may always be there."""

import re
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

from tests.released.surface.http_api import promises, required_parameters, routes

_BY_POSITION = ("POSITIONAL_ONLY", "POSITIONAL_OR_KEYWORD")
_NOT_GIVEN = {"''", "None"}
"""Two defaults of an option that mean the same to its user."""


@dataclass(frozen=True, slots=True, order=True)
class Break:
    owner: str
    """The holder of the name, such as a class, a command or a route."""
    name: str
    change: str
    successor: str = ""
    """The other spelling that the release had for a command or an option, if that still works."""

    def __str__(self) -> str:
        return f"{self.owner}: {self.name} {self.change}".removeprefix(": ")


def find_breaks(before: dict[str, Any], now: dict[str, Any]) -> list[Break]:
    """Compare two results of ``description.describe``, each with the ``values`` of ``manual.listed_values``."""
    found = {
        *_of_names(before["names"], now["names"]),
        *_of_commands(before["commands"], now["commands"]),
        *_of_json(before["json fields"], now["json fields"]),
        *_of_http(before["openapi"], now["openapi"]),
        *(Break("", x, "is no error code") for x in before["error codes"] if x not in now["error codes"]),
        *(Break("", x, "is no member of any class") for x in {*before["members"]} - {*now["members"]}),
        *(Break("", x, "does not run with python -m") for x in before["scripts"] if x not in now["scripts"]),
        *(Break(*x, "is gone") for x in {*map(tuple, before["values"])} - {*map(tuple, now["values"])}),
    }
    return sorted(found)


def _of_names(before: dict[str, Any], now: dict[str, Any]) -> Iterator[Break]:
    for path, old in before.items():
        owner, _, name = path.rpartition(".")
        if (new := now.get(path)) is None:
            if owner in now or owner not in before:
                yield Break(owner, name, "is gone")
            continue
        if old.get("is_async", False) != new.get("is_async", False):
            yield Break(owner, name, "was awaited or is now, but not both")
        if old["signatures"] and not new["signatures"]:
            yield Break(owner, name, "cannot be called")
        for lost in {*old.get("attributes", ())} - {*new.get("attributes", ())}:
            yield Break(path, lost.removeprefix("base=").partition("=")[0], f"is gone ({lost})")
        for parameters in old["signatures"]:
            yield from min((list(_of_parameters(path, parameters, x)) for x in new["signatures"]), key=len, default=())


def _of_parameters(path: str, before: list[list[Any]], now: list[list[Any]]) -> Iterator[Break]:
    """Every call that was right must still be right, and mean the same."""
    present, kinds = {item[0]: item for item in now}, {item[1] for item in now}
    positions = [item[0] for item in now if item[1] in _BY_POSITION]
    for position, (name, kind, is_optional, default) in enumerate(before):
        if kind.startswith("VAR_"):
            if kind not in kinds:
                yield Break(path, name, "is gone")
        elif name not in present:
            if "VAR_KEYWORD" not in kinds:
                yield Break(path, name, "is gone")
        elif kind in _BY_POSITION and positions[position : position + 1] != [name]:
            yield Break(path, name, f"is not at position {position + 1}")
        elif is_optional and not present[name][2]:
            yield Break(path, name, "is required")
        elif is_optional and default != present[name][3]:
            yield Break(path, name, f"defaults to {present[name][3]} instead of {default}")
    known = {item[0] for item in before}
    for name, kind, is_optional, _ in now:
        if not (is_optional or kind.startswith("VAR_") or name in known):
            yield Break(path, name, "is new and required")


def _of_commands(before: dict[str, Any], now: dict[str, Any]) -> Iterator[Break]:
    visible = {old["help"]: path for path, old in before.items() if not old["is_hidden"] and path in now}
    for path, old in before.items():
        if path in now:
            yield from _of_options(path, old["options"], now[path]["options"])
            yield from _of_arguments(path, old["arguments"], now[path]["arguments"])
        elif path.rpartition(" ")[0] in now:
            yield Break("", path, "is no command", visible.get(old["help"], "") if old["is_hidden"] else "")


def _of_options(path: str, before: list[dict], now: list[dict]) -> Iterator[Break]:
    present = {name: option for option in now for name in option["names"]}
    for old in before:
        kept = [name for name in old["names"] if name in present]
        yield from (Break(path, name, "is gone", *kept[:1]) for name in old["names"] if name not in present)
        if kept:
            yield from _of_item(path, kept[0], old, present[kept[0]])
    known = {name for option in before for name in option["names"]}
    for new in now:
        if new["required"] and known.isdisjoint(new["names"]):
            yield Break(path, new["names"][0], "is new and required")


def _of_arguments(path: str, before: list[dict], now: list[dict]) -> Iterator[Break]:
    for old, new in zip(before, now, strict=False):
        yield from _of_item("", path, old, new)
    if len(now) < len(before) or any(new["required"] for new in now[len(before) :]):
        yield Break("", path, f"takes {len(now)} arguments instead of {len(before)}")


def _of_item(owner: str, name: str, old: dict, new: dict) -> Iterator[Break]:
    if new["required"] and not old["required"]:
        yield Break(owner, name, "is required")
    elif not old["required"] and old["default"] != new["default"] and {old["default"], new["default"]} != _NOT_GIVEN:
        yield Break(owner, name, f"defaults to {new['default']} instead of {old['default']}")
    if old["repeats"] and not new["repeats"]:
        yield Break(owner, name, "cannot be repeated")
    if new["choices"] and (lost := {*old["choices"]} - {*new["choices"]}):
        yield Break(owner, name, f"does not take {', '.join(sorted(lost))}")
    for trait in ("values", "is_flag", "variable"):
        if old.get(trait) not in (None, new.get(trait)):
            yield Break(owner, name, f"has {trait}={new[trait]} instead of {old[trait]}")


def _of_json(before: dict[str, Any], now: dict[str, Any]) -> Iterator[Break]:
    for schema, old in before.items():
        if schema in now:
            yield from (Break(schema, key, "is gone") for key in old["printed"] if key not in now[schema]["named"])
        else:
            yield Break("", schema, "is no schema of --json")


def _of_http(before: dict[str, Any], now: dict[str, Any]) -> Iterator[Break]:
    present, kept = routes(now), {*promises(now)}
    for route, operation in routes(before).items():
        if route in present:
            added = required_parameters(present[route]) - required_parameters(operation)
            yield from (Break(route, name, "is required") for name in added)
        else:
            yield Break("", re.findall(r"/([\w-]+)", route)[-1], f"is gone ({route})")
    for route, place, detail in {*promises(before)} - kept:
        parent, _, name = place.rstrip("[]").rpartition(".")
        if (route, place if detail else parent, "") in kept:  # Otherwise something that contains it is gone.
            yield Break(f"{route} {parent}".strip(), name, f"is not {detail}" if detail else "is gone")
