"""The generated tables of methods are fresh, and the classes that use them have every method."""

import inspect
from collections import Counter

import pytest

import p2pledger
from p2pledger import aio, sync
from tests.client.generate import API, NOT_WRAPPED, methods_in, subclasses_in, written_files


def test_the_tables_are_fresh():
    for path, text in written_files().items():
        assert path.read_text() == text, "run make forms"


@pytest.mark.parametrize(
    ("folder", "base", "path"),
    [(API, "LedgerBase", "client/api/ledger_base.py"), (API / "views", "Views", "client/api/views/base.py")],
)
def test_no_feature_hides_the_method_of_another(folder, base, path):
    names = Counter(
        name for methods in [methods_in(path, base), *subclasses_in(folder, base).values()] for name in methods
    )
    assert [name for name, count in names.items() if count > 1] == []


@pytest.mark.parametrize("wrapper", [sync.Ledger, sync.Cluster, sync.LinkedLedgers, aio.Ledger, aio.Cluster], ids=str)
def test_a_wrapper_has_each_method_with_its_signature_and_docstring(wrapper):
    name = wrapper.__name__
    inner = getattr(p2pledger, name)
    methods = {key for key, _ in inspect.getmembers(inner, inspect.isfunction) if key[0] != "_"} - NOT_WRAPPED[name]
    assert len(methods) > 10
    for key in methods | ({"__init__"} if name == "Cluster" else set()):
        own, wrapped = getattr(wrapper, key), getattr(inner, key)
        assert (inspect.signature(own), own.__doc__) == (inspect.signature(wrapped), wrapped.__doc__)
        assert inspect.iscoroutinefunction(own) == (wrapper.__module__ == aio.__name__ and key != "__init__")
