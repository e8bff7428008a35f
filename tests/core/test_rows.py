"""Each accelerator of rows gives the results and the errors of the Python function that it wraps."""

import dataclasses
import gc
import inspect
import pickle
import random
import sys
from enum import IntEnum, StrEnum
from typing import Annotated, ClassVar

import pytest

from p2pledger import core
from p2pledger.engine.ledger import books as books_module
from p2pledger.engine.ledger.books import Books, decode_row
from p2pledger.engine.ledger.tables import KEY_WIDTHS, Account, BrokenState, Flow, Holding, PartRow, Table, TableRow
from p2pledger.market.catalogue import CATALOGUE
from p2pledger.market.containment import is_rule_fault
from p2pledger.primitives.accelerators import layout_of
from p2pledger.primitives.chain.idempotency import Once
from p2pledger.primitives.chain.transactions import (
    SignedTransaction,
    Transaction,
    all_operations,
    decode_scanned,
    decode_stored_operation,
)
from p2pledger.primitives.codec import encode
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.hashing import tagged_hash
from p2pledger.primitives.policies import Policy
from p2pledger.primitives.schema import fields, schemas
from p2pledger.primitives.schema.schemas import schema_history_of, since, trusted_decoder_of
from tests.core import form_values
from tests.market.execution.metering import Metered

pytestmark = pytest.mark.skipif(not core.compiled, reason="the reference core has no accelerators")


class Side(IntEnum):
    BUY = 0
    SELL = 1


class Colour(StrEnum):
    RED = "red"


@dataclass(frozen=True, slots=True)
class Inner:
    side: Side
    colour: Colour
    note: Annotated[str, since(5)] = ""


@dataclass(frozen=True, slots=True)
class Sample(PartRow):
    """Has each form of conversion, and three schemas."""

    table: ClassVar[Table] = Table.SHARED
    kind: ClassVar[int] = 255

    inner: Inner
    pairs: tuple[tuple[Side, Holding], ...]
    policy: Policy | None
    names: tuple[bytes, ...] = ()
    side: Annotated[Side, since(5)] = Side.BUY
    limit: Annotated[int | None, since(6)] = None
    memo: Annotated[str, since(6)] = ""


SAMPLE = Sample(Inner(Side.SELL, Colour.RED), ((Side.BUY, Holding(1_000, 2)),), Policy.of(bytes(32)), memo="memo")
ENCODABLE = (0, 1, 2, 3, 2**64 - 1, True, False, None, b"", b"xy", "", "red", (), (0,), (1, "red"), ((1, (1, 2)),))
ODD = (*ENCODABLE, -1, 2**64, 0.0, 1.5, [], [b"x"], {}, "\ud800", Side.BUY, Table.ACCOUNTS, Colour.RED, Holding())


def outcome(function, *arguments, **keywords):
    """Describe a result with its types, or an error and whether a block would contain it."""
    try:
        return repr(function(*arguments, **keywords))
    except Exception as error:
        return type(error), str(error), is_rule_fault(error)


def compare(function, *arguments, **keywords):
    assert outcome(function, *arguments, **keywords) == outcome(function.__wrapped__, *arguments, **keywords)


def draw_record(kind, rng):
    """Draw a record of any of its schemas, without its own checks."""
    record, count = object.__new__(kind), rng.choice(schema_history_of(kind).counts)
    for index, (field, declared) in enumerate(zip(schemas.schema_of(kind), dataclasses.fields(kind), strict=True)):
        object.__setattr__(record, field.name, draw_value(field, rng) if index < count else declared.default)
    return record


def draw_value(field, rng):
    match field:
        case schemas.Record():
            return draw_record(field.kind, rng)
        case schemas.Row():
            return tuple(draw_value(each, rng) for each in field.form)
        case schemas.ListOf():
            return tuple(draw_value(field.item, rng) for _ in range(rng.randrange(3)))
        case schemas.Maybe():
            return rng.choice((None, draw_value(field.item, rng)))
        case fields.Word():
            return rng.choice(list(field.kind))
        case fields.Weight():
            return rng.getrandbits(80)
        case fields.Anything():
            return rng.choice(ENCODABLE)
        case fields.Text() | fields.Blob():
            field = dataclasses.replace(field, least=0, most=40)
    return form_values.value(field, rng)


def mutate(value, rng):
    """Replace, drop or add one item at any depth."""
    if type(value) is not tuple or not value or rng.random() < 0.1:
        return rng.choice(ENCODABLE)
    at = rng.randrange(len(value))
    changed = rng.choices(([mutate(value[at], rng)], [], [value[at], 0]), (4, 1, 1))[0]
    return (*value[:at], *changed, *value[at + 1 :])


def compare_codecs(kind, rng):
    row = draw_record(kind, rng)
    data = kind.encode.__wrapped__(row)
    assert row.encode() == data
    values, at = core.decode_value(data), rng.randrange(len(data))
    flipped = data[:at] + rng.randbytes(1) + data[at + 1 :]
    for stored in (data, encode(mutate(values, rng)), flipped, data[:at], data + b"\0", bytearray(data)):
        compare(kind.decode, stored)
        compare(decode_row, kind, stored)
    for given in (values[1:], mutate(values[1:], rng)):
        compare(trusted_decoder_of(kind), *given if type(given) is tuple else ())
    name, value = rng.choice(kind.form).name, rng.choice(ODD)
    compare(replace, row, **{name: value})
    object.__setattr__(row, name, value)
    compare(kind.encode, row)


@pytest.mark.parametrize("kind", [Sample, Holding])
def test_valid_and_damaged_rows(kind):
    rng = random.Random(1)
    for _ in range(200):
        compare_codecs(kind, rng)


@pytest.mark.slow
def test_every_row_of_the_market():
    rows = [kind for feature in CATALOGUE for kind in feature.rows]
    kinds, rng = [kind for kind in rows if issubclass(kind, TableRow) and kind.form], random.Random(2)
    assert len(kinds) > 100
    for kind in kinds * 20:
        compare_codecs(kind, rng)


def test_each_odd_value_in_each_field_is_encoded_alike():
    for value in ODD:
        for field in Sample.form:
            compare(Sample.encode, replace(replace(SAMPLE, memo=""), **{field.name: value}))
        for field in schemas.schema_of(Inner):
            compare(Sample.encode, replace(SAMPLE, inner=replace(SAMPLE.inner, **{field.name: value})))


@pytest.mark.slow
def test_scanned_and_stored_operations_are_decoded_as_untrusted_ones_are():
    rng = random.Random(3)
    for kind in [*all_operations().values()] * 5:
        operation = kind(*form_values.values(kind.form[: rng.choice(schema_history_of(kind).counts)], rng))
        once = rng.choice((None, Once(*[rng.randbytes(16)] * 3)))
        data = Transaction(bytes(8), 7, bytes(16), bytes(32), (operation,), 9, once).signed({bytes(32): bytes(64)})
        expected = SignedTransaction.decode(data, limit_bytes=len(data))
        assert repr(decode_scanned(data, expected.id)) == repr(expected)
        assert repr(decode_stored_operation(encode(operation.values()))) == repr(expected.transaction.operations[0])


@pytest.mark.parametrize("kind", [Holding, Inner])
def test_construction_with_any_arguments(kind):
    def construct(init, *arguments, **keywords):
        init(record := object.__new__(kind), *arguments, **keywords)
        return record

    for arguments in ((), (1,), (-1,), (1, 2), (1, 2, 3), (1, 2, 3, 4)):
        for names in ((), ("free",), ("locked",), ("note",), ("colour", "side")):
            keywords = dict.fromkeys(names, 5)
            expected = outcome(construct, kind.__init__.__wrapped__, *arguments, **keywords)
            assert outcome(kind, *arguments, **keywords) == expected


def test_odd_records_are_replaced_and_encoded_alike():
    heir = type("Heir", (Holding,), {})
    for record in (Holding(1, 2), heir(1, 2), Flow(), object.__new__(Holding), object.__new__(Sample), Holding, None):
        compare(Holding.encode, record)
        compare(Sample.encode, record)
        for changes in ({}, {"free": 3}, {"free": -1}, {"locked": 1, "free": 2}, {"total": 1}):
            compare(replace, record, **changes)
    compare(replace)
    compare(replace, Holding(), 1)


def test_keys():
    owners = (Sample, PartRow, type("TooHigh", (PartRow,), {"kind": 256}))
    for owner in owners:
        for parts in ((), (b"a", b"", b"bc"), (bytes(80),), (bytes(80), b"x"), (bytearray(2),), ("text",), (None,)):
            compare(PartRow.key.__func__, owner, *parts)
            compare(PartRow.prefix.__func__, owner, *parts)


def test_hashes():
    for tag in (b"p2pl.tx1", b"short", "p2pl.tx1"):
        for data in (*map(random.Random(5).randbytes, range(300)), bytearray(3), None):
            compare(tagged_hash, tag, data)


class NativeBooks(Books):
    _max_cached_rows = 3


class ReferenceBooks(NativeBooks):
    read, row, put, numbered_rows = map(inspect.unwrap, (Books.read, Books.row, Books.put, Books.numbered_rows))

    def encode_rows(self):
        for table, journal in self._journal.items():
            books_module._encode_journal.__wrapped__(table, journal)


def sample_state():
    with core.empty_state(KEY_WIDTHS).branch() as branch:
        branch.put(Table.SHARED, Sample.key(b"\1"), SAMPLE.encode())
        branch.put(Table.SHARED, Sample.key(b"\2"), b"\x91\x09")
        branch.put(Table.HOLDINGS, bytes(48), Holding(5).encode())
        return branch.commit()


def test_books_read_write_and_meter_alike():
    rng, state = random.Random(4), sample_state()
    places = [(Sample, Sample.key(bytes([number]))) for number in range(6)] * 3
    places += [(Holding, bytes(48)), (Holding, b"short"), (Account, bytes(32)), (Sample, None), (Inner, b"")]
    for _ in range(60):
        native, reference = both = NativeBooks(Metered(state)), ReferenceBooks(Metered(state))
        for _ in range(25):
            place, row = rng.choice(places), rng.choice((None, SAMPLE, SAMPLE, Holding(7), replace(SAMPLE, limit=-1)))
            calls = ("row", *place), ("read", Table.SHARED, place[1]), ("put", *place, row), ("encode_rows",)
            name, *arguments = rng.choices(calls, (8, 3, 2, 1))[0]
            assert outcome(getattr(native, name), *arguments) == outcome(getattr(reference, name), *arguments)
            assert (native._journal, native._row_cache) == (reference._journal, reference._row_cache)
            assert native.state.rows == reference.state.rows
            for books in both if rng.random() < 0.1 else ():
                books.roll_back_to(books.savepoint())


@pytest.mark.parametrize("second", [None, Holding(2).encode(), b"\x91\x09"])
@pytest.mark.parametrize("written", [None, Holding(7), Holding(8).encode()])
def test_numbered_rows_are_read_and_metered_alike(second, written):
    prefix = bytes(44)
    with core.empty_state(KEY_WIDTHS).branch() as branch:
        for number, row in enumerate([Holding(1).encode(), second, Holding(3).encode()]):
            if row:
                branch.put(Table.HOLDINGS, prefix + number.to_bytes(4), row)
        state = branch.commit()
    for asked in prefix, prefix[1:], bytes(200), None:
        native, reference = both = NativeBooks(Metered(state)), ReferenceBooks(Metered(state))
        for books in both:
            books.put(Holding, prefix + (3).to_bytes(4), written)
        assert outcome(native.numbered_rows, Holding, asked) == outcome(reference.numbered_rows, Holding, asked)
        assert native.state.rows == reference.state.rows
    if second is None:
        assert Books(state).numbered_rows(Holding, prefix) == [Holding(1)]


def test_written_keys():
    keys = [b"", b"a", b"ab", b"b", b"aa", b"a\0"]
    for journal in {}, dict.fromkeys(keys), dict.fromkeys([*keys, "a"]), keys:
        for prefix in b"", b"a", b"abc", "a":
            for after in None, b"aa":
                compare(books_module._keys_written, journal, prefix, after)


def test_has_rows_sees_own_writes():
    books = Books(sample_state())
    assert [books.has_rows(Sample, Sample.prefix(each)) for each in (b"\1", b"\3")] == [True, False]
    books.put(Sample, Sample.key(b"\1"), None)
    books.put(Sample, Sample.key(b"\3"), SAMPLE)
    assert [books.has_rows(Sample, Sample.prefix(each)) for each in (b"\1", b"\3")] == [False, True]


def test_errors_keep_their_effect_on_a_block():
    books = Books(state := sample_state())
    assert outcome(replace, Holding(), free=-1) == (AssertionError, "a holding is negative", True)
    assert outcome(books.row, Holding, b"short")[::2] == (ValueError, True)
    assert outcome(books.row, Sample, Sample.key(b"\2"))[::2] == (BrokenState, False)
    for row in (bytes(2**24 + 1), replace(SAMPLE, names=(bytes(2**24),))):
        books.put(Sample, Sample.key(), row)
        assert outcome(books.encode_rows)[::2] == (ValueError, True)
    state.release()
    assert outcome(books.row, Holding, bytes(48))[::2] == (core.StateReleased, False)


def update_sample(state):
    books, key = Books(state), Sample.key(b"\1")
    books.put(Sample, key, replace(books.row(Sample, key), inner=Inner(Side.BUY, Colour.RED, note="new")))
    books.row(Sample, key)
    books.encode_rows()


def test_usual_calls_do_not_reach_the_reference():
    update_sample(state := sample_state())
    called, profiler = set(), sys.getprofile()
    gc.disable()  # Finalisers would count as calls.
    sys.setprofile(lambda frame, event, _: event == "call" and called.add(frame.f_code.co_qualname))
    try:
        update_sample(state)
    finally:
        sys.setprofile(profiler)
        gc.enable()
    assert called == {"update_sample", "Books.__init__", "Holding.__post_init__", "Books.encode_rows"}


@pytest.mark.slow
def test_no_reference_is_leaked_or_lost():
    def run():
        test_valid_and_damaged_rows(Sample)
        test_construction_with_any_arguments(Inner)
        test_books_read_write_and_meter_alike()
        gc.collect()
        return sys.getallocatedblocks(), [*map(sys.getrefcount, (SAMPLE, SAMPLE.inner, Sample, Colour.RED, *Side))]

    run()
    (blocks_before, counts_before), (blocks, counts) = run(), run()
    assert counts == counts_before
    assert blocks - blocks_before < 100


def test_a_failed_allocation_is_never_taken_for_a_fault_of_a_rule():
    testcapi = pytest.importorskip("_testcapi", reason="this Python lacks its test modules")
    update_sample(state := sample_state())
    failures = []
    for count in range(100):
        testcapi.set_nomemory(count, count + 1)
        try:
            try:
                update_sample(state)
            finally:
                testcapi.remove_mem_hooks()
        except MemoryError:
            failures.append(count)
    assert 10 < len(failures) <= max(failures) + 1 < 100


def test_inconsistent_descriptions_are_refused():
    plain, layout = core.Conversion("plain", ()), layout_of(Holding)
    for kind, names in ((Holding, ("total",)), (int, ()), (type("Borrower", (), {"free": Holding.free}), ("free",))):
        with pytest.raises(TypeError, match=r"not a slot|__new__"):
            core.Layout(kind, names, False)
    for form, parts in (("set", ()), ("list", ()), ("tuple", (1,)), ("enumeration", ()), ("record", ())):
        with pytest.raises(ValueError, match="no conversion"):
            core.Conversion(form, parts)
    for counts in ((), (3,), (1, 2), (2, 2), ("2",)):
        with pytest.raises(ValueError, match="no conversion"):
            core.Conversion("record", (plain, plain), layout=layout, counts=counts, defaults=())
    for name, context in (("sort", ()), ("init", (layout,)), ("init", (plain, ())), ("put", (1,))):
        with pytest.raises(ValueError, match="no accelerator"):
            core.Accelerated(name, print, context)


def test_an_accelerated_function_looks_like_its_reference():
    assert list(inspect.signature(Books.row).parameters) == ["self", "kind", "key"]
    assert Books(sample_state()).row(key=bytes(48), kind=Holding) == Holding(5)
    assert pickle.loads(pickle.dumps(replace)) is replace
