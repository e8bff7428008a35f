"""Describes the installed package as plain values: its documented names, its commands, its codes and its JSON.

As a script it reads the result of ``manual.read_promises`` and prints the description, so that a release can be asked
in a process of its own. So it imports nothing of the tests.
"""

import ast
import json
import re
import sys
from collections.abc import Iterable, Iterator
from enum import Enum, EnumType
from functools import cache
from importlib.util import find_spec
from inspect import Parameter, get_annotations, getsource, isclass, iscoroutinefunction, isroutine, signature
from pathlib import Path
from pkgutil import resolve_name
from types import SimpleNamespace
from typing import Any, get_overloads

from typer.main import get_command

import p2pledger
from p2pledger.cli.app import app
from p2pledger.services.web.app import RESOURCES
from p2pledger.services.web.openapi import described

PACKAGE = Path(p2pledger.__file__).parent
_SCHEMA = re.compile(r"p2pledger\.[\w.-]+/\d+")
_ERROR_CODE = re.compile(r'(?:code(?:: [\w\[\]]+)? ?= ?|NoView\(\s*)"(\w+)"')
_MEMBER = re.compile(r"(?:\n    (?:async )?def |\n    (?=\w+: )|self\.(?=\w+(?::| =)))([a-z]\w*)")
"""A method or attribute of any class. Guides also use those of results, whose classes they never name."""


def describe(names: Iterable[str], scripts: Iterable[str], members: Iterable[str] = ()) -> dict[str, Any]:
    """Describe the package. ``members`` are looked up in every class among ``names``; what is missing is left out."""
    things = {name: thing for name in names if (thing := _describe_name(name))}
    classes = [name for name, thing in things.items() if "attributes" in thing]
    for owner in (name for name in classes if name.split(".")[1] not in ("sync", "aio")):  # Those only wrap the others.
        things |= {name: thing for each in members if (thing := _describe_name(name := f"{owner}.{each}"))}
    sources = "".join(path.read_text("utf-8") for path in PACKAGE.glob("[!_]*/**/*.py"))
    sources += "".join(path.read_text("utf-8") for path in PACKAGE.glob("*.py"))
    return {
        "names": things,
        "scripts": [name for name in scripts if _is_script(name)],
        "commands": dict(_describe_commands(get_command(app), "")),
        "error codes": sorted(set(_ERROR_CODE.findall(sources))),
        "members": sorted(set(_MEMBER.findall(sources))),
        "json fields": _json_fields(),
        "openapi": described(RESOURCES),
    }


def _describe_name(name: str) -> dict[str, Any] | None:
    try:
        thing = resolve_name(name)
    except AttributeError, ImportError, ValueError:
        return {"signatures": []} if _is_instance_attribute(name) else None
    found: dict[str, Any] = {"signatures": _signatures(name, thing), "is_async": iscoroutinefunction(thing)}
    if isclass(thing):
        found["attributes"] = [each for each in getattr(thing, "__dataclass_fields__", ()) if each[0] != "_"]
        if issubclass(thing, Enum):
            found["attributes"] = [f"{key}={member.value}" for key, member in thing.__members__.items()]
        if issubclass(thing, Exception):
            bases = (
                x.__name__ for x in thing.__mro__[1:] if x.__module__ == "builtins" or x.__name__ in p2pledger.__all__
            )
            codes = (f"{each}={getattr(thing, each)}" for each in ("code", "exit_code") if hasattr(thing, each))
            found["attributes"] = [*(f"base={base}" for base in bases), *codes]
    return found


def _is_instance_attribute(name: str) -> bool:
    owner, _, attribute = name.rpartition(".")
    try:
        kind = resolve_name(owner)
    except AttributeError, ImportError, ValueError:
        return False
    return isclass(kind) and any(attribute in _instance_attributes(base) for base in kind.__mro__)


@cache
def _instance_attributes(kind: type) -> set[str]:
    """Return the attributes that a class annotates, or that its constructor assigns."""
    try:
        constructor = getsource(vars(kind)["__init__"])
    except KeyError, OSError, TypeError:  # It has none, or a generated one.
        constructor = ""
    targets = re.findall(r"^\s*(self\.[^=\n(]*)=", constructor, re.MULTILINE)
    return {*get_annotations(kind), *re.findall(r"self\.(\w+)(?![\w.\[])", " ".join(targets))}


def _signatures(name: str, thing: Any) -> list[list[list[Any]]]:
    """Return the parameters of each overload, as ``[name, kind, is optional, default]``."""
    if not (isroutine(thing) or isclass(thing)) or isinstance(thing, EnumType):
        return []
    origin = thing
    if getattr(thing, "__module__", "") == "typing":  # The placeholder of overloads that have no implementation.
        module, kind, method = name.rsplit(".", 2)
        origin = SimpleNamespace(__module__=module, __qualname__=f"{kind}.{method}")
    variants = (get_overloads(origin) if hasattr(origin, "__module__") else []) or [thing]
    try:
        return [
            [[x.name, x.kind.name, x.default is not Parameter.empty, _plain(x.default)] for x in parameters]
            for parameters in (signature(each).parameters.values() for each in variants)
        ]
    except TypeError, ValueError:
        return []


def _plain(default: object) -> str | None:
    """Return a default as text, or None if it is more than a plain value."""
    if isinstance(default, Enum):
        return default.name
    is_plain = default is None or isinstance(default, bool | int | float | str | bytes | tuple)
    return repr(default).replace(repr(sys.executable), "sys.executable") if is_plain else None


def _is_script(module: str) -> bool:
    try:
        spec = find_spec(module)
        if spec and spec.submodule_search_locations:
            return find_spec(f"{module}.__main__") is not None
    except ModuleNotFoundError:
        return False
    return bool(spec) and '"__main__"' in Path(spec.origin).read_text("utf-8")


def _describe_commands(command: Any, path: str, parent: Any = None) -> Iterator[tuple[str, dict[str, Any]]]:
    context = command.context_class(command, info_name=path, parent=parent)
    options, arguments = [], []
    for item in command.get_params(context):
        found = {"required": item.required, "values": item.nargs, "repeats": item.multiple}
        choices = re.findall(r"[\w.-]+(?=\|)|(?<=\|)[\w.-]+", (item.get_help_record(context) or [""])[0])
        found |= {"choices": choices, "default": _plain(item.default)}
        if item.param_type_name == "argument":
            arguments.append(found)
        else:
            names = [*item.opts, *item.secondary_opts]
            options.append({**found, "names": names, "is_flag": item.is_flag, "variable": item.envvar})
    yield path, {"options": options, "arguments": arguments, "help": command.help, "is_hidden": command.hidden}
    for name in command.list_commands(context) if hasattr(command, "list_commands") and not command.hidden else ():
        yield from _describe_commands(command.get_command(context, name), f"{path} {name}".strip(), context)


def _json_fields() -> dict[str, dict[str, list[str]]]:
    """Return for each schema of ``--json`` the keys that are surely ``printed``, and all that are ``named``.

    A key is printed if its dict is written in the call that names the schema, or is a variable of that call. A key is
    named anywhere in the function, or in a function that it calls. Fields of records are in the OpenAPI description.
    """
    trees = [ast.parse(path.read_text("utf-8")) for path in (PACKAGE / "cli").rglob("*.py")]
    functions = [(getattr(node, "name", ""), list(ast.walk(node))) for tree in trees for node in tree.body]
    keys_by_function: dict[str, set[str]] = {}
    for name, nodes in functions:
        keys_by_function.setdefault(name, set()).update(_keys(nodes))
    printed: dict[str, set[str]] = {}
    named: dict[str, set[str]] = {}
    for _, nodes in functions:
        calls = [node for node in nodes if isinstance(node, ast.Call)]
        for call, schema in ((x, text) for x in calls for text in _texts(x.args) if _SCHEMA.fullmatch(text)):
            inside = list(ast.walk(call))
            variables = {node.id for node in inside if isinstance(node, ast.Name)}
            values = [x.value for x in nodes if isinstance(x, ast.Assign) and ast.unparse(x.targets[0]) in variables]
            printed.setdefault(schema, set()).update(_keys([*inside, *values]))
            called = (keys_by_function.get(each.func.id, ()) for each in calls if isinstance(each.func, ast.Name))
            named.setdefault(schema, set()).update(_keys(nodes), *called)
    return {schema: {"printed": sorted(printed[schema]), "named": sorted(named[schema])} for schema in sorted(named)}


def _keys(nodes: Iterable[ast.AST]) -> set[str]:
    return _texts(key for node in nodes if isinstance(node, ast.Dict) for key in node.keys)


def _texts(nodes: Iterable[ast.AST | None]) -> set[str]:
    return {node.value for node in nodes if isinstance(node, ast.Constant) and isinstance(node.value, str)}


if __name__ == "__main__":
    promises = json.load(sys.stdin)
    description = describe(promises["names"], promises["scripts"], promises["members"])
    description["error codes"] = [code for code in description["error codes"] if code in promises["words"]]
    description["members"] = sorted({*description["members"]} & {*promises["members"], *promises["attributes"]})
    json.dump({**description, "version": p2pledger.__version__}, sys.stdout)
