"""Both cores and ``Operation.read`` agree on the schemas of the operations."""

import dataclasses
import random
from collections import Counter
from types import ModuleType
from typing import Any

import pytest

from p2pledger import _reference
from p2pledger.primitives.chain.transactions import OPERATIONS, SignedTransaction
from p2pledger.primitives.chain.versions import RULES_VERSIONS
from p2pledger.primitives.codec import Fields
from p2pledger.primitives.errors import PeerFault
from p2pledger.primitives.schema.fields import Choice
from p2pledger.primitives.schema.schemas import (
    MAX_DEPTH,
    ListOf,
    Operation,
    Record,
    operation_name,
    schema_history_of,
    schema_versions,
    walk_fields,
)
from tests.core import builders as b
from tests.core import form_values
from tests.core.fuzz import bent, listed, twisted
from tests.sizes import sized

STALE = "if a schema has changed, run `make generate`"


def test_every_form_is_one_that_the_cores_can_read() -> None:
    for kind in OPERATIONS.values():
        assert kind.form, kind
        assert schema_versions(kind.form) <= set(RULES_VERSIONS), kind
        for field, default in zip(kind.form[::-1], schema_history_of(kind).defaults[::-1], strict=False):
            field.read(Fields((default,), what=f"the default of a field added to {kind.__name__}", count=1))
        for field, depth in walk_fields(kind.form):
            assert depth < MAX_DEPTH, (kind, field)
            if isinstance(field, Choice):
                assert [member.value for member in field.kind] == list(range(len(field.kind))), field.kind
            if isinstance(field, ListOf) and field.ascending:
                first = field.item.shape
                while first[0] == "record":
                    first = first[1]
                assert first[0] in ("bytes", "bytes or nothing", "number", "switch", "text"), (kind, field)


def test_the_attributes_of_an_operation_are_the_fields_of_its_form() -> None:
    for kind in OPERATIONS.values():
        assert [one.name for one in dataclasses.fields(kind)] == [field.name for field in kind.form], kind
        for field, _ in walk_fields(kind.form):
            if isinstance(field, Record):
                named = [inside.name for inside in field.form]
                assert [one.name for one in dataclasses.fields(field.kind)] == named, field.kind


# Three readers of one form: the compiled core, the reference, and Operation.read.


def signed(values: Any) -> bytes:
    return b.pack(b.signed(b.body([values], b.account("a")), ["x"]))


def is_read(data: bytes) -> bool:
    """By Operation.read, within a transaction of this network."""
    try:
        return SignedTransaction.decode(data).transaction.network_id == b.NETWORK
    except PeerFault:
        return False


@pytest.mark.quick_cases("reveal_secret")
@pytest.mark.parametrize("kind", OPERATIONS.values(), ids=operation_name)
def test_every_operation_is_read_alike_at_and_beyond_the_limits_of_its_form(
    compiled: ModuleType, kind: type[Operation]
) -> None:
    rng, found = random.Random(kind.code), Counter[str]()
    rounds = sized(40, full=200)
    for _ in range(rounds):
        operation = form_values.operation(kind, rng)
        good, values = signed(operation.values()), listed(operation.values())
        assert SignedTransaction.decode(good).transaction.operations == (operation,)
        at = rng.randrange(1, len(values))
        values[at] = twisted(values[at], rng)
        items = [good, signed(values), bent(good, rng)]
        columns, refused = compiled.scan_transactions(items, b.NETWORK, b.LIMITS)
        same_columns, same_refused = _reference.scan_transactions(items, b.NETWORK, b.LIMITS)
        assert refused == same_refused, (STALE, items)
        assert (columns.ids, columns.data, columns.plain) == (same_columns.ids, same_columns.data, same_columns.plain)
        assert set(columns.plain) <= ({1} if kind.code <= 3 else {0, 1})
        bad = {index for index, _ in refused}
        read = [SignedTransaction.decode(item).transaction for index, item in enumerate(items) if index not in bad]
        needed = [max(each.min_rules_version() for each in transaction.operations) for transaction in read]
        for scanned in (columns, same_columns):
            assert [scanned.rules_version_of(index) for index in range(scanned.count)] == needed
        assert [is_read(item) for item in items] == [index not in bad for index in range(3)], items
        for item in items[1:]:
            whole = b"\x92" + _reference.encode_batch(b.NETWORK, b.MAKER, 1, 2, [item]) + b"\xc4\x40" + bytes(64)
            told = [refusal(core, whole) for core in (compiled, _reference)]
            assert told[0] == told[1], item
            found[told[0][0]] += 1
    assert found["none"] > rounds // 40
    assert found["bad_form"] + found["wrong_type"] > rounds // 4


def refusal(core: ModuleType, data: bytes) -> tuple[str, int]:
    try:
        core.scan_batch(data, b.NETWORK, b.LIMITS)
    except _reference.MalformedBytes as error:
        return error.code, error.offset
    return "none", 0
