"""The keys, values and classes of applications."""

import copy

import pytest
from hypothesis import given
from hypothesis import strategies as st

from p2pledger import InvalidInput
from p2pledger.primitives.applications.code import load_code
from p2pledger.primitives.applications.keys import decode_key, encode_key
from p2pledger.primitives.applications.values import Account, decode_stored, encode_value

KEYS = st.tuples(st.text("\0\1\2aé", max_size=4), st.integers(-(2**63), 2**63 - 1), st.binary(max_size=4))


@given(KEYS, KEYS)
def test_keys_sort_as_their_tuples(one, other):
    padded = [encode_key(key).ljust(80, b"\0") for key in (one, other)]
    assert (padded[0] < padded[1]) == (one < other)
    assert decode_key(padded[0]) == one


def test_the_encodings_are_fixed():
    account = Account(bytes(32))
    assert encode_key(("a\0", -1, b"\1")).hex() == "0261010100" + "037fffffffffffffff" + "01010200"
    assert encode_value({"b": [None], "a": account}).hex() == "82a161c72001" + "00" * 32 + "a16291c0"


def test_a_deep_copy_of_a_stored_value_can_be_edited():
    edited = copy.deepcopy(decode_stored(encode_value({"a": [{"b": 1}]})))
    edited["a"][0]["b"] = 2
    assert edited == {"a": [{"b": 2}]}


@pytest.mark.parametrize(
    ("method", "message"),
    [
        ("def add(self, ctx, by: int): pass", "by is an option of every call"),
        ("def add(self, ctx, _node: int): pass", "reserved for options"),
        ("def add(self, ctx, step: float): pass", "supported type"),
        ("def add(self, step: int): pass", "self and ctx"),
        ("async def add(self, ctx): pass", "without async"),
        ("def add(self, ctx) pass", "SyntaxError"),
    ],
)
def test_a_mistake_in_a_class_is_explained(method, message):
    source = f"from p2pledger.application import *\nclass Counter(Application):\n @transaction\n {method}"
    with pytest.raises(InvalidInput, match=message):
        load_code(source.encode(), "Counter", "counter.py")
