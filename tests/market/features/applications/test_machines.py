"""A metered call has one result, whatever the processor, the C library and the data of the system."""

import math

import pytest

from p2pledger import InvalidInput, Refused
from tests.market.features.applications.expressions import start

HEAD = "import codecs, functools, math, operator, random, zlib\nfrom fractions import Fraction\n"
BASE, EXPONENT = 1.020400675859989, 6.120202757996701
POWER = 1.1315628801498443
NEAREST = {
    "math.exp(0.4402512334277048)": 1.553097359474238,
    "math.log(0.7111917696952796)": -0.3408131672688638,
    "math.log(0.7111917696952796, math.e)": -0.3408131672688638,
    "math.log2(0.8650003151916487)": -0.20922743644395891,
    "math.log10(0.9085932890248689)": -0.04163047525882523,
    f"{BASE} ** {EXPONENT}": POWER,
    f"Fraction({BASE}) ** Fraction({EXPONENT})": POWER,
    f"pow(base={BASE}, exp={EXPONENT})": POWER,
    f"math.pow({BASE}, {EXPONENT})": POWER,
    f"functools.reduce(operator.ipow, [{BASE}, {EXPONENT}])": POWER,
    f"float.__pow__({BASE}, {EXPONENT})": POWER,
    f"({EXPONENT}).__rpow__({BASE})": POWER,
    f"Fraction.__pow__(Fraction({BASE}), {EXPONENT})": POWER,
    "abs(0.1151024984279273 + 0.8850600703796611j)": 0.8925132566661413,
}
"""The nearest floats, by ``bc -l``. With fused multiply-add, glibc 2.36 gives a neighbour of each."""


def test_powers_and_logarithms_are_the_nearest_floats_in_a_call_and_while_loading(tmp_path):
    values = f"[{', '.join(NEAREST)}]"
    sandbox = start(tmp_path, f"{HEAD}LOADED = {values}", f"[repr({values}), repr(LOADED)]")
    assert sandbox.call("run", by="alice").value == [repr([*NEAREST.values()])] * 2


def test_exact_and_special_results_stay(tmp_path):
    values = (
        "[2 ** 10, 2 ** -2, 9 ** 0.5, (-2.0) ** 3, 0.0 ** 0, (-0.0) ** 3, 0.5 ** 1e308, math.inf ** -1, 1 ** math.nan, "
        "pow(3, 4, 5), math.pow(2, 3), math.exp(0), math.exp(-math.inf), math.log(1), math.log(8, 2), "
        "math.log2(2 ** 2_000), math.log10(1_000), math.sqrt(2), math.log(math.inf)]"
    )
    assert start(tmp_path, HEAD, f"repr({values})").call("run", by="alice").value == repr(eval(values, {"math": math}))


OWN_OPERATORS = """
class Left(float):
    def __pow__(self, other): return 7.0
class Right(float):
    def __rpow__(self, other): return 7.0
class Whole(int):
    def __rpow__(self, other): return 7.0
class Assigned(float):
    def __ipow__(self, other): return 7.0
class Passing(float):
    def __pow__(self, other): return super().__pow__(other)
"""


def test_a_class_keeps_its_own_power_and_inherits_the_portable_one(tmp_path):
    own = "Left(2) ** 3, 2.0 ** Right(3), 2 ** Right(3), 2 ** Whole(-3), operator.ipow(Assigned(2), 3)"
    inherited = f"Passing({BASE}) ** {EXPONENT}, {BASE} ** Left({EXPONENT}), Right({BASE}) ** {EXPONENT}"
    sandbox = start(tmp_path, HEAD + OWN_OPERATORS, f"repr([{own}, {inherited}])")
    assert sandbox.call("run", by="alice").value == repr([7.0] * 5 + [POWER] * 3)


def test_a_power_that_an_own_operator_declines_is_portable(tmp_path):
    head = f"""
class Picky(float):
    def __rpow__(self, other): return NotImplemented
    def __ipow__(self, other): return NotImplemented
class Shy(float):
    def __pow__(self, other): return NotImplemented
def assigned(number):
    number **= {EXPONENT}
    return number
"""
    powers = f"{BASE} ** Picky({EXPONENT}), pow(Shy({BASE}), {EXPONENT}), assigned(Picky({BASE}))"
    assert start(tmp_path, head, f"repr([{powers}])").call("run", by="alice").value == repr([POWER] * 3)


@pytest.mark.parametrize(
    ("kind", "method", "value", "expected"),
    [
        ("float", "__pow__(self, exp): return round(float(self) ** exp, 2)", "N(1.1) ** 2", 1.21),
        ("float", "__pow__(self, exp): return 2j", "N(-4) ** 0.5", 2j),
        ("complex", "__pow__(self, exp): return 7.0", "N(1, 2) ** 2", 7.0),
        ("int", "__pow__(self, exp): return 7.0", "pow(base=N(10 ** 400), exp=0.5)", 7.0),
        ("float", "__rpow__(self, base): return 9.0", "Fraction(1, 2) ** N(2.5)", 9.0),
        ("int", "__float__(self): return int(self) / 100", "N(400) ** 0.5", 20.0),
        ("float", "__float__(self): return round(self, 2)", f"N({BASE}) ** {EXPONENT}", POWER),
        ("float", "__float__(self): return round(self, 2)", f"math.pow(N({BASE}), {EXPONENT})", POWER),
    ],
)
def test_a_power_uses_the_methods_that_python_would(tmp_path, kind, method, value, expected):
    sandbox = start(tmp_path, f"{HEAD}class N({kind}):\n    def {method}\n", f"repr({value})")
    assert sandbox.call("run", by="alice").value == repr(expected)


def test_a_power_of_two_numbers_of_one_class_is_portable(tmp_path):
    """Python never tries their ``__rpow__``."""
    sandbox = start(tmp_path, HEAD + OWN_OPERATORS, f"repr(Right({BASE}) ** Right({EXPONENT}))")
    assert sandbox.call("run", by="alice").value == repr(POWER)


OWN_ABS = """
class Point(complex): pass
class Passing(complex):
    def __abs__(self): return super().__abs__()
class Own(complex):
    def __abs__(self): return 7.0
"""


def test_a_class_keeps_its_own_abs_and_inherits_the_portable_one(tmp_path):
    number = "0.1151024984279273 + 0.8850600703796611j"
    sandbox = start(tmp_path, OWN_ABS, f"repr([abs(kind({number})) for kind in (Point, Passing, Own)])")
    assert sandbox.call("run", by="alice").value == repr([NEAREST[f"abs({number})"]] * 2 + [7.0])


def test_an_assignment_to_an_item_is_guarded_while_loading(tmp_path):
    lines = f"rows = [{BASE}, []]", f"rows[0] **= {EXPONENT}", "rows[1] += {8, 1}"
    head = f"{'; '.join(lines)}\nclass Table:\n    {'; '.join(lines)}"
    value = "repr([rows, Table.rows, [name for name in (*globals(), *vars(Table)) if 'target' in name]])"
    assert start(tmp_path, head, value).call("run", by="alice").value == repr([[POWER, [1, 8]]] * 2 + [[]])


@pytest.mark.parametrize(
    ("value", "why"),
    [
        ("(-8) ** (1 / 3)", "a complex power"),
        ("random.Random(1).gauss()", "C library and processor"),
        ("random.Random.gauss(random.Random(1))", "C library and processor"),
        ("codecs.encode(b'a', encoding='zip')", "compresses data"),
        ("(10 ** 7).__rpow__(3) > 0", "steps"),
        ("getattr(math, 'sin')(1)", "C library"),
        ("math.log(0)", "ValueError"),
        ("[1.5 ** each for each in range(1, 201)]", "steps"),
    ],
)
def test_a_call_is_refused(tmp_path, value, why):
    with pytest.raises(Refused, match=why):
        start(tmp_path, HEAD, value).call("run", by="alice")


@pytest.mark.parametrize(
    ("head", "value", "why"),
    [
        ("from zoneinfo import ZoneInfo", "ZoneInfo('UTC').key", "time zones, with zoneinfo.ZoneInfo"),
        ("import math", "int(math.erf(1))", "C library, with math.erf"),
        ("import zlib", "zlib.compress(b'a')", "compresses data, with zlib.compress"),
        ("from compression import zstd", "zstd.compress(b'a')", "compresses data"),
        ("import io, zipfile", "zipfile.ZipFile(io.BytesIO(), 'w', zipfile.ZIP_DEFLATED).mode", "compresses data"),
        ("import io, tarfile", "tarfile.open(mode='w:gz', fileobj=io.BytesIO()).mode", "with tarfile.open"),
    ],
)
def test_the_source_is_refused(tmp_path, head, value, why):
    with pytest.raises(InvalidInput, match=why):
        start(tmp_path, head, value)


def test_a_version_of_rules_9_keeps_the_functions_of_its_machine(tmp_path):
    value = f"[repr({BASE} ** {EXPONENT}), repr(math.sin(1)), zlib.decompress(zlib.compress(b'a'))]"
    expected = [repr(BASE**EXPONENT), repr(math.sin(1)), b"a"]
    assert start(tmp_path, HEAD, value, rules=9).call("run", by="alice").value == expected
