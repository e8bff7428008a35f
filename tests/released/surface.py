"""What a program can rely on, as plain values: the names of a package with their parameters, its commands with theirs.

``described()`` tells all of it for the package that is installed, and as a program this file prints it, so that an
earlier version of the package can be asked in a process of its own. ``faults`` holds such a description against the
package as it is here: every name must be found where it was, and whatever could be done with it must still be possible.
More may always be there. What a description leaves out is not compared, so that short ones serve as well.
"""

from __future__ import annotations

import ast
import dis
import json
import pkgutil
import re
import sys
from collections.abc import Iterator, Mapping
from contextlib import suppress
from enum import Enum, EnumType
from functools import cache
from importlib import import_module
from inspect import Parameter, get_annotations, isclass, iscoroutinefunction, isfunction, signature, unwrap
from itertools import pairwise
from pathlib import Path
from types import CodeType, ModuleType
from typing import Any

PACKAGE = "p2pledger"
RELEASED_MODULES = frozenset(Path(__file__).with_name("exported_modules.txt").read_text(encoding="utf-8").split())
"""The modules of 0.1.0 and 0.2.0, all of which were public, and those of later releases with ``__all__``. A moved
module is listed under each path that it had in a release."""
BY_POSITION = ("POSITIONAL_ONLY", "POSITIONAL_OR_KEYWORD")
BY_NAME = ("KEYWORD_ONLY", "POSITIONAL_OR_KEYWORD")

Description = Mapping[str, Any]


# --- what is there ------------------------------------------------------------------------------------------------


def described() -> Description:
    """The public surface of the package that this interpreter finds."""
    modules = {name: names_of(import_module(name)) for name in public_modules()}
    return {"modules": modules, "commands": commands(), **spoken(Path(import_module(PACKAGE).__path__[0]))}


def public_modules() -> list[str]:
    """The released paths that this version has, their present paths, and the modules that it exports in addition."""
    paths = present_paths()
    return sorted({*paths, *paths.values(), *added_exports()})


def added_exports() -> list[str]:
    """The modules with ``__all__`` that are neither released nor the present home of a released one."""
    released = set(present_paths().values())
    return [name for name in present_modules() if name not in released and hasattr(import_module(name), "__all__")]


def present_modules() -> list[str]:
    """All modules of the package, except those with a leading underscore."""
    found = pkgutil.walk_packages(import_module(PACKAGE).__path__, f"{PACKAGE}.")
    return [PACKAGE, *(each.name for each in found if "._" not in each.name)]


def present_paths() -> Mapping[str, str]:
    """Released path -> present path. An earlier release lacks the paths of later ones."""
    paths = {}
    for name in sorted(RELEASED_MODULES):
        with suppress(ModuleNotFoundError):
            paths[name] = import_module(name).__name__
    return paths


def names_of(module: ModuleType) -> Description:
    """What a module exports; one without ``__all__`` exports the classes that it defines."""
    own = [name for name, thing in vars(module).items() if getattr(thing, "__module__", "") == module.__name__]
    exported = getattr(module, "__all__", [name for name in own if isclass(getattr(module, name)) and name[0] != "_"])
    return {name: described_thing(getattr(module, name)) for name in exported}


def described_thing(thing: object) -> Description:
    """A function with its parameters; a class with those of its constructor and of its methods, and what it holds."""
    found: dict[str, Any] = {
        "callable": callable(thing),
        "parameters": parameters(thing),
        "awaited": iscoroutinefunction(thing),
    }
    return {**found, **describe_class(thing)} if isclass(thing) else found


@cache
def describe_class(thing: type) -> Description:
    found: dict[str, Any] = {}
    ancestry = [base for base in thing.__mro__ if base.__module__.split(".")[0] == PACKAGE]
    public = [name for name in dir(thing) if not name.startswith("_")]
    found["bases"] = [base.__name__ for base in ancestry if base is not thing]
    found["methods"] = {name: parameters(getattr(thing, name)) for name in public if callable(getattr(thing, name))}
    found["awaited_methods"] = [name for name in found["methods"] if iscoroutinefunction(getattr(thing, name))]
    found["attributes"] = sorted({*public, *getattr(thing, "__dataclass_fields__", ())} - {*found["methods"]})
    assigned = {name for base in ancestry for name in instance_attributes(base) if not name.startswith("_")}
    found["instance attributes"] = sorted(assigned - {*public, *found["attributes"]})
    if issubclass(thing, Enum):
        found["members"] = {name: repr(member.value) for name, member in thing.__members__.items()}
    if issubclass(thing, Exception):
        found["codes"] = {name: getattr(thing, name) for name in ("code", "exit_code") if hasattr(thing, name)}
    return found


@cache
def instance_attributes(kind: type) -> frozenset[str]:
    """The attributes that a class annotates, or that its own methods assign to ``self``."""
    methods = [unwrap(each) for each in vars(kind).values() if isfunction(each)]
    assigned = (name for each in methods if isfunction(each) for name in assignments_to_self(each.__code__))
    return frozenset({*get_annotations(kind), *assigned})


def assignments_to_self(code: CodeType) -> Iterator[str]:
    if dis.opmap["STORE_ATTR"] in code.co_code[::2]:  # Disassembling takes much longer.
        for load, store in pairwise(each for each in dis.get_instructions(code) if each.opname != "EXTENDED_ARG"):
            # From Python 3.13 on, one instruction may load two variables.
            if store.opname == "STORE_ATTR" and load.argrepr.rpartition(", ")[2] == "self":
                yield store.argval
    for inner in code.co_consts:
        if isinstance(inner, CodeType) and "self" in inner.co_freevars:
            yield from assignments_to_self(inner)


def parameters(thing: object) -> list[list[Any]] | None:
    """[name, kind, may be left out, what it is then]; None where Python cannot tell."""
    if not callable(thing) or isinstance(thing, EnumType):  # Enum's constructor depends on the version of Python.
        return None
    try:
        found = signature(thing).parameters.values()
    except (TypeError, ValueError):
        return None
    function = thing.__init__ if isclass(thing) else getattr(thing, "func", thing)
    released = getattr(function, "released_parameters", {})  # See _compat/block_parameter.py.
    return [
        [released.get(item.name, item.name), item.kind.name, item.default is not Parameter.empty, plain(item.default)]
        for item in found
    ]


def plain(default: object) -> str | None:
    """A default that is told by its value; None for any other, and where there is none."""
    is_plain = default is None or isinstance(default, bool | int | float | str | bytes | tuple)
    return repr(default).replace(repr(sys.executable), "sys.executable") if is_plain else None


@cache
def commands() -> dict[str, Description]:
    """Each command by its words, with its options and arguments."""
    from typer.main import get_command

    return dict(walk_commands(get_command(import_module(f"{PACKAGE}.cli.app").app), ""))


def walk_commands(command: Any, path: str, parent: Any = None) -> Iterator[tuple[str, Description]]:
    context = command.context_class(command, info_name=path, parent=parent)
    options, arguments = {}, []
    for item in command.get_params(context):
        told = {"required": item.required, "values": item.nargs, "again": getattr(item, "multiple", False)}
        if item.param_type_name == "argument":
            arguments.append(told)
            continue
        told |= {"alone": item.is_flag, "default": plain(item.default)}
        options.update(dict.fromkeys([*item.opts, *item.secondary_opts], told))
    yield path, {"options": options, "arguments": arguments}
    for name in command.list_commands(context) if hasattr(command, "list_commands") else ():
        yield from walk_commands(command.get_command(context, name), f"{path} {name}".strip(), context)


@cache
def spoken(package: Path) -> dict[str, list[str]]:
    """Words that programs match, as they stand in the sources: codes of errors, and schemas of JSON objects."""
    codes, schemas = set(), set()
    for path in package.rglob("*.py"):
        source = path.read_text(encoding="utf-8")
        if not re.search(rf"code\s*=|{PACKAGE}\.[\w.-]+/", source):  # Parsing takes much longer.
            continue
        for node in ast.walk(ast.parse(source)):
            if isinstance(node, ast.keyword) and node.arg == "code" and isinstance(node.value, ast.Constant):
                codes.add(str(node.value.value))
            elif isinstance(node, ast.Constant) and re.fullmatch(rf"{PACKAGE}\.[\w.-]+/\d+", str(node.value)):
                schemas.add(str(node.value))
    return {"error codes": sorted(codes), "schemas": sorted(schemas)}


# --- what is missing ------------------------------------------------------------------------------------------------


def faults(before: Description) -> Iterator[str]:
    """What a program written against ``before`` would miss here, one sentence each."""
    classes = []
    for name, things in before["modules"].items():
        try:
            module = import_module(name)
        except ModuleNotFoundError:
            yield f"{name} is gone"
            continue
        for thing, told in things.items():
            if hasattr(module, thing):
                yield from thing_faults(f"{name}.{thing}", told, described_thing(getattr(module, thing)))
                if "bases" in told:
                    classes.append((f"{name}.{thing}", getattr(module, thing), told["bases"]))
            else:
                yield f"{name}.{thing} is gone"
    yield from base_faults(classes)
    now = commands()
    for path, told in before["commands"].items():
        if path in now:
            yield from command_faults(path, told, now[path])
        else:
            yield f"command {path!r} is gone"
    here = spoken(Path(import_module(PACKAGE).__path__[0]))
    for what, words in here.items():
        yield from (f"{word!r} is gone from the {what}" for word in before.get(what, ()) if word not in words)


def base_faults(classes: list[tuple[str, type, list[str]]]) -> Iterator[str]:
    """Each item is a released path, the class that it gives now, and the names of its released bases.

    A base may be renamed, so it is looked up by its released name. One that the release did not export is internal.
    """
    exported: dict[str, set[type]] = {}
    for path, kind, _ in classes:
        exported.setdefault(path.rpartition(".")[2], set()).add(kind)
    for path, kind, bases in classes:
        for name in sorted(exported.keys() & bases):
            if not any(base.__name__ == name or base in exported[name] for base in getattr(kind, "__mro__", ())[1:]):
                yield f"{path}: {name} is gone from its bases"


def thing_faults(where: str, before: Description, now: Description) -> Iterator[str]:
    if before["parameters"] is not None and not now["callable"]:
        yield f"{where} cannot be called any more"
    yield from parameter_faults(where, before["parameters"], now["parameters"])
    if before.get("awaited", now["awaited"]) != now["awaited"]:
        yield f"{where}() has to be {'called without' if before['awaited'] else 'called with'} await"
    methods = now.get("methods", {})
    for name, told in before.get("methods", {}).items():
        if name in methods:
            yield from parameter_faults(f"{where}.{name}", told, methods[name])
        else:
            yield f"{where}.{name}() is gone"
    if "awaited_methods" in before:
        changed = set(before["awaited_methods"]) ^ (set(now.get("awaited_methods", ())) & before["methods"].keys())
        yield from (f"{where}.{name}() was awaited, or is now, and not both" for name in sorted(changed))
    attributes = set(now.get("attributes", ()))
    of_instances = {*attributes, *methods, *now.get("instance attributes", ())}
    for what, present in ("attributes", attributes), ("instance attributes", of_instances):
        yield from (f"{where}: {name} is gone from its {what}" for name in before.get(what, ()) if name not in present)
    for what in ("members", "codes"):
        for name, value in before.get(what, {}).items():
            if now.get(what, {}).get(name) != value:
                yield f"{where}.{name} was {value} and is {now.get(what, {}).get(name)}"


def parameter_faults(where: str, before: list[list[Any]] | None, now: list[list[Any]] | None) -> Iterator[str]:
    """Every call that was right must still be right and mean the same."""
    if before is None or now is None:
        return
    kinds = {item[1] for item in now}
    by_name = {item[0]: item for item in now if item[1] in BY_NAME}
    by_position = [item for item in now if item[1] in BY_POSITION]
    for place, (name, kind, optional, *default) in enumerate(before):
        here = by_name.get(name)
        if kind.startswith("VAR_"):
            if kind not in kinds:
                yield f"{where}() takes no *{name} any more"
            continue
        if kind in BY_NAME and here is None and "VAR_KEYWORD" not in kinds:
            yield f"{where}() takes no {name}= any more"
            continue
        if kind in BY_POSITION and "VAR_POSITIONAL" not in kinds:
            there = by_position[place] if place < len(by_position) else None
            if there is None or (there[0] != name and kind != "POSITIONAL_ONLY"):
                yield f"{where}(): {name} is not at place {place + 1} any more"
            here = here or there
        if here is not None and optional and not here[2]:
            yield f"{where}(): {name} may not be left out any more"
        elif (
            here is not None and optional and default and without_enum_class(default[0]) != without_enum_class(here[3])
        ):
            yield f"{where}(): {name} was {default[0]} where it is left out, and is {here[3]}"
    known = {item[0] for item in before}
    places = sum(item[1] in BY_POSITION for item in before)
    for place, (name, kind, optional, _) in enumerate(now):
        if not optional and not kind.startswith("VAR_") and name not in known and place >= places:
            yield f"{where}() wants {name}, which nobody gave"


def without_enum_class(default: str | None) -> str | None:
    """Return ``<BID: 1>`` for ``<Side.BID: 1>``, since an enumeration may be renamed."""
    return default and re.sub(r"<\w+\.(?=\w+: )", "<", default)


def command_faults(path: str, before: Description | list[str], now: Description) -> Iterator[str]:
    """``before`` may be the names of the options alone."""
    if isinstance(before, list):
        before = {"options": {name: {} for name in before}}
    for name, told in before["options"].items():
        if name not in now["options"]:
            yield f"{path} takes no {name} any more"
        elif told:
            yield from item_faults(f"{path} {name}", told, now["options"][name])
    for name, told in now["options"].items():
        spellings = [each for each, other in now["options"].items() if other is told]  # They share one description.
        if told["required"] and before["options"].keys().isdisjoint(spellings):
            yield f"{path} wants {name}, which nobody gave"
    arguments = before.get("arguments", now["arguments"])
    for place, told in enumerate(arguments):
        if place < len(now["arguments"]):
            yield from item_faults(f"{path}, argument {place + 1}", told, now["arguments"][place])
        else:
            yield f"{path} takes only {len(now['arguments'])} arguments"
    if any(told["required"] for told in now["arguments"][len(arguments) :]):
        yield f"{path} wants more than {len(arguments)} arguments"


def item_faults(where: str, before: Description, now: Description) -> Iterator[str]:
    if now["required"] and not before["required"]:
        yield f"{where} may not be left out any more"
    for what in before.keys() - {"required"}:
        if before[what] != now[what]:
            yield f"{where}: {what} was {before[what]} and is {now[what]}"


def answer_faults(before: object, now: object, where: str = "answer") -> Iterator[str]:
    """Two answers in JSON to one question: each field that was there has its value; there may be more fields.

    A field `sentence` is for people, who may be told more; a text it remains. `cells` are those of a table, to which
    more may be added at the end.
    """
    if isinstance(before, dict) and isinstance(now, dict):
        for name, value in before.items():
            if name == "sentence" and value and now.get(name) and isinstance(now[name], str):
                continue
            if name == "cells" and isinstance(value, list) and isinstance(now.get(name), list):
                yield from answer_faults(value, now[name][: len(value)], f"{where}.{name}")
            elif name in now:
                yield from answer_faults(value, now[name], f"{where}.{name}")
            else:
                yield f"{where}.{name} is gone"
    elif isinstance(before, list) and isinstance(now, list) and len(before) == len(now):
        for place, (old, new) in enumerate(zip(before, now, strict=True)):
            yield from answer_faults(old, new, f"{where}[{place}]")
    elif before != now or type(before) is not type(now):
        yield f"{where} was {before!r} and is {now!r}"


if __name__ == "__main__":
    json.dump(described(), sys.stdout)
