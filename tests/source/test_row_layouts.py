"""docs/reference/protocol/rows.md has a layout for every row, and stored rows have those layouts."""

import re
from pathlib import Path

import msgpack
import pytest

import p2pledger
from p2pledger import core
from p2pledger.engine.ledger.chainspec import Chainspec
from p2pledger.engine.ledger.tables import PART_KEY_WIDTH, Table, engine_key
from p2pledger.market.execution.genesis_state import genesis_state
from p2pledger.market.execution.transition import execute_block
from p2pledger.primitives.chain.blocks import Header
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.schema.fields import Anything, Choice, SigningPolicy, Word
from p2pledger.primitives.schema.schemas import ListOf, Maybe, Record, Row, schema_history_of
from scripts.generate.rows import layouts
from tests.market.small_market import rows
from tests.released.history import RECORDED, RELEASED
from tests.released.recorder.chain_file import Recording, with_rows

LIMITS = core.Limits(100_000, 65_535, 65_535, 2**24, 2**24)
LAYOUTS = {(layout.table, kind): layout for layout in layouts() for kind in layout.kinds or [None]}
SCALARS = {"number": int, "switch": bool, "text": str, "bytes": bytes, "bytes or nothing": bytes}


def test_every_table_has_a_layout():
    assert {table for table, _ in LAYOUTS} == set(Table)


def test_no_row_has_two_layouts():
    assert len(LAYOUTS) == sum(len(layout.kinds) or 1 for layout in layouts())


def test_every_class_of_rows_has_a_layout():
    """This reads the source, so it also finds a row that the generator does not import, or that has its own codec."""
    declaration = re.compile(r"^class ([A-Z]\w*)\b.*:\n(?:(?: .*)?\n)*? {4}(?:table|kind): ClassVar\[\w+\] = ", re.M)
    sources = [path.read_text("utf-8") for path in Path(p2pledger.__file__).parent.rglob("*.py")]
    declared = {name for text in sources if "ClassVar[Table]" in text for name in declaration.findall(text)}
    assert declared - {"PartRow", "Page"} == {layout.name for layout in layouts()}  # these two are base classes


def fits(field, value):
    match field:
        case Record():
            return len(value) in schema_history_of(field.kind).counts and all(
                map(fits, field.form, value, strict=False)
            )
        case Row():
            return len(value) == len(field.form) and all(map(fits, field.form, value, strict=False))
        case ListOf():
            return type(value) is tuple and all(fits(field.item, item) for item in value)
        case Maybe():
            return value is None or fits(field.item, value)
        case Choice() | Word():
            return value in set(field.kind)
        case SigningPolicy():
            return tuple(map(type, value)) == (int, tuple, int)
        case Anything():
            return True
    return type(value) is SCALARS[field.shape[0]]


def recorded_states():
    """Yield the state after each block of the last release's short chains, which have every released rules version."""
    for chain in Recording.load(RECORDED / RELEASED[-1] / "quick.xz").chains:
        genesis = Genesis.decode(chain.genesis)
        if genesis.application:
            continue
        spec, state = Chainspec.of(genesis), genesis_state(genesis)
        for block in chain.blocks:
            header = Header.of(msgpack.unpackb(block.header, use_list=False))
            batches = [core.scan_batch(batch, spec.network_id, LIMITS) for batch in block.batches]
            state = execute_block(with_rows(state, block.parked_rows), batches, header=header, spec=spec).version
            yield state


@pytest.mark.slow
def test_stored_rows_have_their_layouts():
    roots, stored = set(), set()
    for state in recorded_states():
        for table in Table:
            if (root := state.table_root(table)) not in roots:
                roots.add(root)
                stored |= {
                    (table, key[0] if table.key_width == PART_KEY_WIDTH else None, row)
                    for key, row in rows(state, table)
                    if table is not Table.ENGINE or key == engine_key(0)
                }
    assert len({(table, kind) for table, kind, _ in stored}) > len(LAYOUTS) * 3 // 4
    wrong = set()
    for table, kind, row in stored:
        layout, (version, *values) = LAYOUTS[table, kind], msgpack.unpackb(row, use_list=False)
        if len(values) != layout.counts[version - 1] or not all(map(fits, layout.fields, values, strict=False)):
            wrong.add(layout.name)
    assert wrong == set()
