"""Records that are made quickly are the same as those of their constructors, and as frozen."""

import copy
import dataclasses
import pickle
from dataclasses import FrozenInstanceError, dataclass, field

import pytest

from p2pledger.engine.ledger.tables import Holding
from p2pledger.market.features.settlement.rows import InstructionRow, IsoReason, Moment
from p2pledger.primitives.frozen_records import generate_constructor, replace
from p2pledger.primitives.market.instructions import Origin, SetHold

ROW = InstructionRow(b"b" * 32, Origin.PARTY, b"", "T-1", 1, 2, "", 0, 2, b"d" * 32)


@dataclass(frozen=True)
class Unslotted:
    one: int
    other: int = 2


@dataclass(frozen=True, slots=True)
class Derived:
    one: int
    double: int = field(init=False)

    def __post_init__(self) -> None:
        object.__setattr__(self, "double", 2 * self.one)


def test_replace_matches_dataclasses_replace() -> None:
    changes = {"reason": IsoReason.FUTU, "entry": Moment(3, 4), "due_ms": 5}
    made = replace(ROW, **changes)
    assert made == dataclasses.replace(ROW, **changes) != ROW
    assert type(made) is InstructionRow
    assert hash(made) == hash(dataclasses.replace(ROW, **changes))
    assert replace(ROW) == ROW
    assert pickle.loads(pickle.dumps(made)) == copy.copy(made) == made


@pytest.mark.parametrize("record", [ROW, SetHold(b"i" * 32, b"p" * 32, True)])
def test_built_records_are_immutable(record: InstructionRow | SetHold) -> None:
    made, first = replace(record), dataclasses.fields(record)[0].name
    with pytest.raises(FrozenInstanceError):
        setattr(made, first, b"another")
    with pytest.raises(FrozenInstanceError):
        delattr(made, first)


def test_class_invariants_are_checked() -> None:
    with pytest.raises(AssertionError, match="a holding is negative"):
        replace(Holding(1, 2), free=-1)


def test_other_dataclasses_are_made_by_their_constructors() -> None:
    assert replace(Unslotted(1), other=3) == Unslotted(1, 3)
    assert replace(Derived(1), one=4).double == 8


def test_an_unknown_field_is_reported() -> None:
    with pytest.raises(TypeError, match="Moment has no field day"):
        replace(Moment(1, 2), day=3)  # type: ignore[call-arg]
    with pytest.raises(TypeError, match="no field double"):
        replace(Derived(1), double=3)


def test_values_are_expressions_over_the_parameters() -> None:
    made = generate_constructor(Moment, ["pair"], ["pair[0]", "_scale * pair[1]"], {"_scale": 1_000})((7, 8))
    assert made == Moment(7, 8_000)
