"""Writes the base classes from which ``Ledger``, ``Client``, ``sync`` and ``aio`` inherit their methods.

A feature declares its calls as a subclass of ``LedgerBase`` in client/api, and its views as a subclass of ``Views`` in
client/api/views. This module reads their source and imports none of it, so it also runs while its output is stale.
"""

import ast
import inspect
import textwrap
from collections.abc import Collection, Iterable
from pathlib import Path

from p2pledger.market.catalogue import RULES
from p2pledger.primitives.schema.fields import Account
from p2pledger.primitives.schema.schemas import operation_name
from scripts.generate import PACKAGE, notice
from scripts.generate.operations_stub import operations_stub
from scripts.generate.public_methods import PUBLIC_METHODS

API = PACKAGE / "client" / "api"
HEAD = f'"""{notice("client")}"""\n\n# fmt: off\n'
QUESTIONS = [
    "engine/rpc/connection.py:Connection",
    "engine/rpc/failover.py:Failover",
    "engine/rpc/queries.py:NodeQueries",
    "client/api/views/base.py:Views",
    "client/api/views/*.py:(Views)",
    "client/api/reading/queries.py:Queries",
]
WRAPPED = {
    "Ledger": [
        "client/api/ledger_base.py:LedgerBase",
        "client/api/**/*.py:(LedgerBase)",
        "client/api/ledger.py:Ledger",
    ],
    "Client": [
        *QUESTIONS,
        "client/api/reading/shared_reads.py:SharedReads",
        "engine/rpc/read_barrier.py:ReadBarriers",
        "client/api/sending/submissions.py:Submissions",
        "client/api/sending/deliveries.py:ReliableSubmitter",
        "client/api/client.py:Client",
    ],
    "Earlier": [*QUESTIONS, "client/api/reading/index.py:IndexClient", "client/api/reading/index.py:Earlier"],
    "LightClient": ["client/light/client.py:LightClient"],
    "Cluster": ["cluster/local.py:Cluster"],
    "LinkedLedgers": ["services/relay/linked.py:LinkedLedgers"],
    "Relayer": ["services/relay/relayer.py:Relayer"],
}
"""The classes that sync and aio wrap, each after its bases. ``(Base)`` stands for the subclasses of that base."""
PLUMBING = {"Connection", "Failover", "IndexClient", "ReadBarriers", "ReliableSubmitter", "SharedReads", "Submissions"}
"""The bases that run a client's session. Of their members, only those in the reference are wrapped."""
NOT_WRAPPED = {
    "LightClient": {"accept_headers", "follow_restores", "stop_saving"},
    "Ledger": {"aclose", "app", "client", "events", "executions", "follow_application_events", "market"},
    "Client": {"aclose", "connect", "at", "follow", "settlements"},
    "Earlier": {"aclose", "connect"},
    "Cluster": {"client", "connect", "ledger", "node"},
    "LinkedLedgers": {"ledgers", "relayer"},
}
"""These take or return objects of Trio. sync and aio write out those that programs need."""
IMPORTED_ON_USE = {
    "LightClient": "_light_client",
    "Cluster": "_cluster",
    "LinkedLedgers": "_linked_ledgers",
    "Relayer": "_relayer",
}
"""The classes that load a node or the market's rules, which a client must not, and the function that imports each."""
CONSTRUCTOR = [
    "        @like(Cluster.__init__)",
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
    found = {key: node for path in sorted(folder.rglob("*.py")) for key, node in classes_in(path).items()}
    return {key: methods_of(node) for key, node in found.items() if list(map(ast.unparse, node.bases)) == [base]}


def methods_in(path: str, name: str) -> dict[str, bool]:
    [node] = [node for key, node in classes_in(PACKAGE / path).items() if key[1] == name]
    return methods_of(node)


def features_file(name: str, features: Collection[tuple[str, str]]) -> str:
    """Return a module with a class that inherits from all features."""
    imports = "".join(f"from {module} import {owner}\n" for module, owner in features)
    bases = "".join(f"    {owner},\n" for _, owner in features)
    return f"{HEAD}{imports}\n\nclass {name}(\n{bases}): ...\n"


def not_wrapped(name: str) -> set[str]:
    """Return the members of a class that its generated wrappers lack."""
    bases = [node for place in WRAPPED[name] for node in classes_at(place).values() if node.name in PLUMBING]
    internal = {key for node in bases for key in (*attributes_of(node), *methods_of(node))}
    return {*NOT_WRAPPED.get(name, ()), *internal.difference(PUBLIC_METHODS["client"]["Client"].split())}


def wrapper_class(name: str, nodes: Collection[ast.ClassDef], wrap: str) -> list[str]:
    """Return the lines of a class with the public members of ``nodes``, whose methods pass through ``wrap``."""

    skipped = not_wrapped(name)

    def public(names: Iterable[str]) -> list[str]:
        return [key for key in dict.fromkeys(names) if key[0] != "_" and key not in skipped]

    lines = [f"\n\nclass Wrapped{name}:"]
    if attributes := sorted(public(key for node in nodes for key in attributes_of(node))):
        lines += ["    if TYPE_CHECKING:", *CONSTRUCTOR * (name == "Cluster")]
        lines += [f'        {key} = cast("{name}", None).{key}' for key in attributes]
        lines += ["    else:", *[f'        {key} = forward("{key}")' for key in attributes]]
    wrap += "_with_client" * (name == "LightClient")
    load = IMPORTED_ON_USE.get(name)
    is_async = {key: value for node in nodes for key, value in methods_of(node).items()}
    for key in public(is_async):
        call = wrap if is_async[key] else f"{wrap}_plain"
        method = f"on_use(lambda: {call}({load}().{key}))" if load else f"{call}({name}.{key})"
        lines.append(f"    {key} = {method}")
    return lines


def wrapped_file(wrap: str) -> str:
    """Return the base classes of sync (``wrap`` is ``blocking``) or aio (``awaited``)."""
    helpers = f"{wrap}, {wrap}_plain, {wrap}_with_client, forward, like, on_use"
    imports, type_imports, body = [], [], []
    for name, places in WRAPPED.items():
        nodes = {key: node for place in places for key, node in classes_at(place).items()}
        statement = f"from {list(nodes)[-1][0]} import {name}"
        if load := IMPORTED_ON_USE.get(name):
            type_imports.append(f"    {statement}")
            body += [f"\n\ndef {load}() -> type[{name}]:", f"    {statement}", f"    return {name}"]
        else:
            imports.append(statement)
        body += wrapper_class(name, nodes.values(), wrap)
    lines = [
        HEAD + "from typing import TYPE_CHECKING, Any, cast\n",
        *sorted(imports),
        f"from p2pledger.services.wrappers.methods import {helpers}",
        "\nif TYPE_CHECKING:",
        *sorted(type_imports),
        *body,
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


def signers_file() -> str:
    """Return the table of the operations whose rule's ``must_sign`` does nothing but yield fields."""
    lines = []
    for kind, rule in sorted(RULES.items(), key=lambda item: item[0].code):
        [function] = ast.parse(textwrap.dedent(inspect.getsource(rule.must_sign))).body
        assert isinstance(function, ast.FunctionDef)
        fields = [ast.unparse(statement).removeprefix("yield operation.") for statement in function.body]
        if set(fields) <= {field.name for field in kind.form if isinstance(field, Account) and not field.optional}:
            lines.append(f"    {kind.code}: {tuple(fields)!r},  # {operation_name(kind)}\n".replace("'", '"'))
    note = '"""The fields that name an operation\'s signers, by its code, unless they depend on the state."""'
    return f"{HEAD}SIGNER_FIELDS: dict[int, tuple[str, ...]] = {{\n{''.join(lines)}}}\n{note}\n"


def files() -> dict[Path, str]:
    """Return the text of each generated file."""
    return {
        API / "generated" / "calls.py": features_file("FeatureCalls", subclasses_in(API, "LedgerBase")),
        API / "generated" / "views.py": features_file("FeatureViews", subclasses_in(API / "views", "Views")),
        API / "generated" / "signers.py": signers_file(),
        API / "generated" / "operations.py": HEAD + operations_stub(),
        PACKAGE / "services" / "wrappers" / "generated" / "blocking.py": wrapped_file("blocking"),
        PACKAGE / "services" / "wrappers" / "generated" / "awaited.py": wrapped_file("awaited"),
        PACKAGE / "services" / "relay" / "options.py": options_file(),
    }
