"""Writes the tables by which ``Ledger``, ``Client``, ``sync`` and ``aio`` get their methods, and their types.

A feature declares its calls as a subclass of ``LedgerBase`` in client/api, and its views as a subclass of ``Views`` in
client/api/views. This module reads their source and imports none of it, so it also runs while the tables are stale.
"""

import ast
import textwrap
from pathlib import Path

from scripts.generate import PACKAGE, notice
from scripts.generate.operations_stub import operations_stub

API = PACKAGE / "client" / "api"
HEAD = f'"""{notice("client")}"""\n\n# fmt: off\n'
QUESTIONS = [
    "engine/rpc/connection.py:Connection",
    "engine/rpc/failover.py:Failover",
    "engine/rpc/queries.py:NodeQueries",
    "client/api/views/base.py:Views",
    "client/api/views/*.py:(Views)",
    "client/api/queries.py:Questions",
]
WRAPPED = {
    "Ledger": [
        "client/api/ledger_base.py:LedgerBase",
        "client/api/*.py:(LedgerBase)",
        "client/api/ledger.py:Ledger",
    ],
    "Client": [
        *QUESTIONS,
        "client/api/shared_reads.py:SharedReads",
        "client/api/submissions.py:Submissions",
        "client/api/deliveries.py:Deliveries",
        "client/api/client.py:Client",
    ],
    "Earlier": [*QUESTIONS, "client/api/index.py:Index", "client/api/index.py:Earlier"],
    "LightClient": ["client/light/client.py:LightClient"],
    "Cluster": ["cluster/local.py:Cluster"],
    "LinkedLedgers": ["services/relay/linked.py:LinkedLedgers"],
    "Relayer": ["services/relay/relayer.py:Relayer"],
}
"""The classes that sync and aio wrap, each after its bases. ``(Base)`` stands for the subclasses of that base."""
PLUMBING = {"aclose", "beside", "check_loop", "connect", "forget", "hang_up_soon", "start_task"}
NOT_WRAPPED = {
    "Ledger": {"aclose", "client", "events", "executions", "market"},
    "Client": {*PLUMBING, "at", "follow", "settlements"},
    "Earlier": PLUMBING,
    "Cluster": {"client", "connect", "ledger", "node"},
    "LinkedLedgers": {"ledgers", "relayer"},
}
"""These take or return objects of Trio. sync and aio write out those that programs need."""
TYPES = """\
    _P = ParamSpec("_P")
    _T = TypeVar("_T")
    _Method: TypeAlias = Callable[Concatenate[Any, _P], _T]

    def _waits(method: _Method[_P, Awaitable[_T]]) -> _Method[_P, _T]: ...
    def _calls(method: _Method[_P, _T]) -> _Method[_P, _T]: ...
    def _awaits(method: _Method[_P, Awaitable[_T]]) -> _Method[_P, Coroutine[Any, Any, _T]]: ...
    def _awaits_call(method: _Method[_P, _T]) -> _Method[_P, Coroutine[Any, Any, _T]]: ...
    def _waits_with_client(
        method: Callable[Concatenate[Any, Client, _P], Awaitable[_T]],
    ) -> Callable[Concatenate[Any, "BlockingClient", _P], _T]: ...
    def _awaits_with_client(
        method: Callable[Concatenate[Any, Client, _P], Awaitable[_T]],
    ) -> Callable[Concatenate[Any, "AwaitedClient", _P], Coroutine[Any, Any, _T]]: ...
    def _like(init: _Method[_P, None]) -> Callable[[Callable[..., None]], _Method[_P, None]]: ...
"""
CONSTRUCTOR = [
    "        @_like(Cluster.__init__)",
    "        def __init__(self, *arguments: Any, **named: Any) -> None: ...",
]


def classes_in(path: Path) -> dict[tuple[str, str], ast.ClassDef]:
    """Return the classes of a file by (module, name)."""
    module = ".".join(path.relative_to(PACKAGE.parent).with_suffix("").parts)
    return {(module, node.name): node for node in ast.parse(path.read_text()).body if isinstance(node, ast.ClassDef)}


def methods_of(node: ast.ClassDef) -> dict[str, bool]:
    """Return whether each method of a class is asynchronous, by name."""
    return {
        each.name: isinstance(each, ast.AsyncFunctionDef)
        for each in node.body
        if isinstance(each, ast.FunctionDef | ast.AsyncFunctionDef)
        if not is_property(each)
    }


def is_property(node: ast.stmt) -> bool:
    return any(ast.unparse(each).endswith(("property", ".setter")) for each in getattr(node, "decorator_list", ()))


def attributes_of(node: ast.ClassDef) -> set[str]:
    """Return the names of a class's properties, its annotated attributes, and those that its methods assign."""
    declared = [each.name for each in node.body if is_property(each)]
    declared += [each.target.id for each in node.body if isinstance(each, ast.AnnAssign)]
    stored = [each for each in ast.walk(node) if isinstance(each, ast.Attribute) and isinstance(each.ctx, ast.Store)]
    return {*declared, *[each.attr for each in stored if ast.unparse(each.value) == "self"]}


def classes_at(place: str) -> dict[tuple[str, str], ast.ClassDef]:
    """Return the classes at a place of ``WRAPPED``, by (module, name)."""
    pattern, name = place.split(":")
    found = {key: node for path in sorted(PACKAGE.glob(pattern)) for key, node in classes_in(path).items()}
    return {
        key: node for key, node in found.items() if name in (key[1], f"({', '.join(map(ast.unparse, node.bases))})")
    }


def subclasses_in(folder: Path, base: str) -> dict[tuple[str, str], dict[str, bool]]:
    """Return the methods of the classes in a folder that have this base alone."""
    found = {key: node for path in sorted(folder.glob("*.py")) for key, node in classes_in(path).items()}
    return {key: methods_of(node) for key, node in found.items() if list(map(ast.unparse, node.bases)) == [base]}


def methods_in(path: str, name: str) -> dict[str, bool]:
    [node] = [node for key, node in classes_in(PACKAGE / path).items() if key[1] == name]
    return methods_of(node)


def entry(key, words, indent):
    lines = textwrap.wrap(" ".join(words), 100) or [""]
    return [f'{indent}"{key}":', *[f'{indent}    "{line} "' for line in lines[:-1]], f'{indent}    "{lines[-1]}",']


def features_file(name, features):
    lines = [
        HEAD + "from typing import TYPE_CHECKING\n",
        "if TYPE_CHECKING:",
        *[f"    from {module} import {owner}" for module, owner in features],
        f"\n    class {name}(",
        *[f"        {owner}," for _, owner in features],
        "    ): ...\nelse:",
        "    from p2pledger.client.api.lazy_methods import lazy_methods\n",
        f'    {name} = lazy_methods("{name}", {{',
        *[line for key, methods in features.items() for line in entry(":".join(key), methods, " " * 8)],
        "    })\n",
    ]
    return "\n".join(lines)


def wrapped_file() -> str:
    tables, fields, imports, instances, classes = [], [], [], [], []
    for name, places in WRAPPED.items():
        nodes = {key: node for place in places for key, node in classes_at(place).items()}
        module, hidden = list(nodes)[-1][0], NOT_WRAPPED.get(name, ())
        methods = {key: waits for node in nodes.values() for key, waits in methods_of(node).items()}
        methods = {key: waits for key, waits in methods.items() if key[0] != "_" and key not in hidden}
        attributes = sorted({key for node in nodes.values() for key in attributes_of(node)})
        attributes = [key for key in attributes if key[0] != "_" and key not in hidden]
        tables += [f'    "{name}": {{', *entry(f"{module}:{name}", methods, " " * 8), "    },"]
        fields += entry(name, attributes, " " * 4)
        imports.append(f"    from {module} import {name}")
        instances += [f'    _{name.lower()} = cast("{name}", None)'] * bool(attributes)
        suffix = "_with_client" * (name == "LightClient")
        for kind, wrappers in (("Blocking", ("_calls", "_waits")), ("Awaited", ("_awaits_call", "_awaits"))):
            classes += [f"\n    class {kind}{name}:", *CONSTRUCTOR * (name == "Cluster")]
            classes += [f"        {key} = _{name.lower()}.{key}" for key in attributes]
            classes += [f"        {key} = {wrappers[waits]}{suffix}({name}.{key})" for key, waits in methods.items()]
    lines = [
        HEAD + '# mypy: disable-error-code="empty-body"',
        "from collections.abc import Awaitable, Callable, Coroutine",
        "from typing import TYPE_CHECKING, Any, Concatenate, ParamSpec, TypeAlias, TypeVar, cast\n",
        *["METHODS = {", *tables, "}", "ATTRIBUTES = {", *fields, "}"],
        "\nif TYPE_CHECKING:",
        *sorted(imports),
        "\n" + TYPES,
        *instances,
        *classes,
    ]
    return "\n".join(lines) + "\n"


def options_file() -> str:
    """The arguments of ``Cluster`` that ``linked_clusters`` passes on."""
    module = ast.parse((PACKAGE / "cluster/local.py").read_text())
    [cluster] = classes_at("cluster/local.py:Cluster").values()
    [given] = [each.args for each in cluster.body if getattr(each, "name", "") == "__init__"]
    options = [
        each for each in (*given.args, *given.kwonlyargs) if each.arg not in ("self", "seed", "directory", "name")
    ]
    used = {each.id for option in options for each in ast.walk(option) if isinstance(each, ast.Name)}
    imports = [
        f"from {each.module} import {', '.join(names)}"
        for each in module.body
        if isinstance(each, ast.ImportFrom) and (names := [one.name for one in each.names if one.name in used])
    ]
    lines = [
        HEAD + "# isort: off",
        "from typing import TypedDict",
        *imports,
        "\n\nclass ClusterOptions(TypedDict, total=False):",
        '    """The arguments of ``Cluster`` that two linked clusters share."""\n',
        *[f"    {ast.unparse(option)}" for option in options],
    ]
    return "\n".join(lines) + "\n"


def files() -> dict[Path, str]:
    """Return the text of each generated file."""
    return {
        API / "generated" / "calls.py": features_file("FeatureCalls", subclasses_in(API, "LedgerBase")),
        API / "generated" / "views.py": features_file("FeatureViews", subclasses_in(API / "views", "Views")),
        API / "generated" / "operations.py": HEAD + operations_stub(),
        PACKAGE / "_wrapped.py": wrapped_file(),
        PACKAGE / "services" / "relay" / "options.py": options_file(),
    }
