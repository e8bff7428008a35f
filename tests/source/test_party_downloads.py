"""A ledger may have millions of parties, so only the functions listed here download them all.

Others use ``Resolver``, ``fetch_names`` or ``known_names``, which look up single parties.
"""

import ast
import re

import pytest

from tests.source.modules import PACKAGE, modules, parsed

DOWNLOADS = re.compile(
    r"(.*\.)?(fetch_all_names|fetch_accounts_by_name|load_all|_read_names|_load_parties)|(.*client|past|asked)\.directory"
)
ALLOWED = {
    "client/api/ledger_base.py": {
        "names": "returns all parties",
        "_read_names": "implements names()",
        "fetch_all_names": "implements names()",
    },
    "client/api/preparing/party_cache.py": {
        "fetch_accounts_by_name": "the download itself",
        "load_all": "the download itself",
        "look_up": "a node has refused the lookup",
        "load_if_few": "the ledger has few parties for each one that is needed",
    },
    "client/access/on_demand_names.py": {"_all": "implements iteration, which no command uses"},
    "client/access/remote.py": {"fetch_names": "a lookup would reveal the parties of a confidential command"},
    "cli/holdings/directory.py": {"*": "lists all parties"},
    "services/web/validator_proofs.py": {"_execute": "no download: this directory is the path of the node"},
    "services/importing/market.py": {"*": "checks all LEIs, or a file that names a tenth of the parties"},
    "services/fix/gateway/market.py": {"_fresh_names": "lookups have already cost as much as the download"},
}
OWN_NAMES = (
    "client/access/on_demand_names.py",
    "client/api/features/events.py",
    "client/api/preparing/resolver.py",
    "services/fix/gateway/market.py",
    "services/importing/market.py",
    "services/iso20022/identifiers.py",
    "services/venues/",
)
"""These build their own names, and never get those of a command."""
DEVELOPMENT = ("lab/", "services/relay/clusters.py")
"""Demos and benchmarks, which set up their own networks."""


def downloading_functions(tree, function=""):
    for node in ast.iter_child_nodes(tree):
        match node:
            case ast.Await(ast.Call(ast.Attribute(attr="names" | "directory"))):
                yield function
            case ast.Name() | ast.Attribute() if DOWNLOADS.fullmatch(ast.unparse(node)):
                yield function
        is_function = isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef)
        yield from downloading_functions(node, function or (node.name if is_function else ""))


@pytest.mark.slow
def test_only_the_listed_functions_download_all_parties():
    found = set()
    for path in modules(PACKAGE):
        name = path.relative_to(PACKAGE).as_posix()
        if not name.startswith(DEVELOPMENT) and re.search(r"names\b|_by_name|load_all|\.directory", path.read_text()):
            is_whole_file = "*" in ALLOWED.get(name, ())
            found |= {(name, "*" if is_whole_file else each) for each in downloading_functions(parsed(path))}
    assert found == {(name, function) for name, functions in ALLOWED.items() for function in functions}


def iterating_functions(node, function=""):
    """Yield the functions that use ``names.accounts`` for more than a single name or a truth value."""
    match node:
        case ast.Subscript(value=harmless) | ast.Attribute(harmless, "get") | ast.UnaryOp(ast.Not(), harmless):
            pass
        case ast.Compare(ops=[ast.In() | ast.NotIn()], comparators=[harmless]):
            pass
        case _:
            harmless = None
    for child in ast.iter_child_nodes(node):
        is_accounts = isinstance(child, ast.Attribute) and child.attr == "accounts"
        if is_accounts and child is not harmless and "names" in ast.unparse(child.value):
            yield function
        is_function = isinstance(child, ast.FunctionDef | ast.AsyncFunctionDef)
        yield from iterating_functions(child, function or (child.name if is_function else ""))


@pytest.mark.slow
def test_no_command_iterates_over_all_names():
    """A command's names download all parties when their ``accounts`` are iterated."""
    found = set()
    for path in modules(PACKAGE):
        name = path.relative_to(PACKAGE).as_posix()
        if not name.startswith(DEVELOPMENT + OWN_NAMES) and ".accounts" in path.read_text():
            found |= {f"{name}:{function}" for function in iterating_functions(parsed(path))}
    assert not found
