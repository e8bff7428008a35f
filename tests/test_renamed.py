"""Released names that were renamed keep working, and the package does not use them."""

import ast
import pickle
from abc import ABC, abstractmethod
from dataclasses import dataclass
from functools import cached_property
from importlib import import_module
from inspect import getattr_static

import pytest

from p2pledger import Client, aio, sync
from p2pledger._compat.aliases import alias_members
from p2pledger._compat.renamed import NOT_EXPORTED, RENAMED
from p2pledger.engine.network.peer_scores import PeerScores
from p2pledger.lab.sandbox import Sandbox
from p2pledger.market.overview.views import view
from p2pledger.market.reading.access import Reading
from tests.source.modules import PACKAGE, modules, parsed

ENTRIES = [(module, *key.rpartition(".")[::2], new) for module in RENAMED for key, new in RENAMED[module].items()]
GLOBALS = {(module, old): new for module, owner, old, new in ENTRIES if not owner}
MEMBERS = {(module, owner, old): new for module, owner, old, new in ENTRIES if owner}


def test_star_imports_and_pickles_find_old_names():
    for (module, old), new in GLOBALS.items():
        present, imported = getattr(import_module(module), new), {}
        exec(f"from {module} import *", imported)
        assert imported.get(old) is (None if (module, old) in NOT_EXPORTED else present)
        assert pickle.loads(f"c{module}\n{old}\n.".encode()) is present


@pytest.mark.slow
def test_every_old_member_stands_for_the_new_one():
    class Echo:
        def __getattr__(self, name):
            return name

    for (module, owner, old), new in MEMBERS.items():
        cls = getattr(import_module(module), owner)
        alias = getattr_static(cls, old)
        if alias is not getattr_static(cls, new, None):
            assert alias.__get__(Echo()) == new
            assert hasattr(cls, new) or new in member_names(parsed(PACKAGE / import_module(module).__file__)), new


def member_names(tree):
    """Return the names that are defined in class bodies or assigned to ``self``."""
    found = set()
    for node in ast.walk(tree):
        match node:
            case ast.Attribute(value=ast.Name("self"), ctx=ast.Store()):
                found.add(node.attr)
            case ast.ClassDef():
                for statement in node.body:
                    match statement:
                        case ast.FunctionDef(name) | ast.AsyncFunctionDef(name):
                            found.add(name)
                        case ast.AnnAssign(ast.Name(name)) | ast.Assign([ast.Name(name)]):
                            found.add(name)
    return found


@pytest.mark.slow
def test_the_package_uses_no_old_name():
    """An old member's name that another class still has is left to mypy, which knows the types and sees no alias."""
    trees = {path: parsed(path) for path in modules(PACKAGE)}
    retired = {old for _, _, old in MEMBERS}.difference(*map(member_names, trees.values()))
    retired -= {"bind", "methods"}  # Sockets, signatures and Starlette's routes have these.
    used = []
    for path, tree in trees.items():
        imported = {node.asname or node.name for node in ast.walk(tree) if isinstance(node, ast.alias)}
        for node in ast.walk(tree):
            if isinstance(node, ast.ImportFrom):
                used += [f"{path}: {each.name}" for each in node.names if (node.module, each.name) in GLOBALS]
            elif isinstance(node, ast.Attribute) and node.attr in retired and ast.unparse(node.value) not in imported:
                used.append(f"{path}:{node.lineno}: {node.attr}")
    assert not used, "\n" + "\n".join(used)


@pytest.mark.slow
def test_no_definition_takes_an_old_name():
    for module, owner, old, _ in ENTRIES:
        tree = parsed(PACKAGE / import_module(module).__file__)
        definitions = {getattr(node, "name", None): node for node in tree.body}
        assert old not in (member_names(definitions[owner]) if owner else definitions), module


def test_an_old_path_gives_an_old_name():
    assert import_module("p2pledger.network.conduct").Conduct is PeerScores


@pytest.mark.parametrize("library", [sync, aio], ids=["sync", "aio"])
def test_a_wrapper_forwards_an_old_attribute(library):
    class Unconnected(library.Client):
        inner = object.__new__(Client)

    client = object.__new__(Unconnected)
    client.submitted_at_once = 8
    assert client.inner.submit_batch_size == client.inner.submitted_at_once == client.submitted_at_once == 8


class Counter:
    max_count = 3

    def __init__(self):
        self.count = 0

    def poll(self):
        return ["counter"]

    @property
    def is_full(self):
        return self.count >= self.max_count

    @cached_property
    def history(self):
        return []

    @classmethod
    def create(cls):
        return cls()


class Timer(Counter):
    def poll(self):
        return ["timer", *super().poll()]


alias_members(
    Counter,
    {"most": "max_count", "seen": "count", "look": "poll", "full": "is_full", "past": "history", "made": "create"},
)


def test_attributes_are_read_written_and_deleted_by_their_old_names():
    counter = Timer.made()
    assert (type(counter), Timer.most, counter.seen, counter.full) == (Timer, 3, 0, False)
    counter.seen = counter.most = 1
    assert vars(counter) == {"count": 1, "max_count": 1}
    assert counter.full
    assert counter.past is counter.past is counter.history
    del counter.most
    assert counter.max_count == 3


def test_overrides_under_both_names_form_one_chain():
    class Old(Timer):
        def look(self):
            return ["old", *super().look()]

    class New(Old):
        def poll(self):
            return ["new", *super().poll()]

    class Mixin:
        def look(self):
            return ["mixin", *super().look()]

    class Mixed(Mixin, New):
        pass

    assert Mixed().poll() == Mixed().look() == ["mixin", "new", "old", "timer", "counter"]


def test_a_subclass_overrides_constants_and_properties_by_their_old_names():
    class Small(Counter):
        most = 0

    class Inverted(Small):
        @property
        def full(self):
            return not super().full

    assert Small().is_full
    assert not Inverted().is_full


def test_an_abstract_method_is_implemented_by_its_old_name_and_subclass_hooks_still_run():
    class Base(ABC):
        def __init_subclass__(cls):
            cls.label = cls.__name__

        @abstractmethod
        def poll(self): ...

    alias_members(Base, {"look": "poll"})

    @dataclass(frozen=True, slots=True)
    class Fixed(Base):
        value: int

        def look(self):
            return self.value

    assert (Fixed(7).poll(), Fixed.label) == (7, "Fixed")


def test_the_block_context_may_still_be_passed_as_place():
    sandbox = Sandbox(["alice"])
    state, block, key = sandbox.state, sandbox._place, sandbox.keypair("alice").public_key
    read = Reading(state, place=block, reader=key)
    assert read.place is read.block is block
    assert view(state, place=block, reader=key, name="rulebook", arguments=()) == view(
        state, block, key, "rulebook", ()
    )
    with pytest.raises(TypeError, match="multiple values"):
        Reading(state, block, reader=key, place=block)
