"""A guard holds on every route to its operation: by keyword, through a view, in a function of C, and while loading."""

import pytest

import p2pledger
from p2pledger.engine.directory.applications import read_application
from p2pledger.validation import Sandbox

HEAD = """
import array, bisect, codecs, collections, copy, datetime, decimal, functools, graphlib, heapq, io, itertools, json
import operator, random, string, struct, sys, time, zlib
from collections import ChainMap
from decimal import Decimal
from p2pledger.application import *

DAY, NOON = datetime.date(2027, 1, 2), datetime.datetime(2027, 1, 2, 12, tzinfo=datetime.UTC)
DEFAULTS, DECK, BUFFER, NUMBERS = {"n": 0}, [1, 2, 3], bytearray(4), array.array("b")
ROWS, LOG, CENTS = iter([1, 2]), sys.stderr, decimal.Context(12)

with io.StringIO("a b") as file:
    WORDS = file.read().split()

class Money(decimal.Context): pass

class Wide(decimal.Context):
    def __init__(self, digits):
        super().__init__(prec=digits)

class Seats(list): pass
"""
SETUP = """
class App(Application):
    def setup(self, ctx: Context):
        ctx.store["row"] = {"tags": ["b", "a"]}
"""
TOO_PRECISE = [
    "decimal.getcontext().prec = 401",
    "decimal.getcontext().prec = decimal.MAX_PREC\nDecimal(1) / 3",
    "decimal.getcontext().prec += 400",
    "first, decimal.getcontext().prec = 1, 401",
    "setattr(decimal.getcontext(), 'prec', 401)",
    "decimal.getcontext().__setattr__('prec', 401)",
    "decimal.Context.__setattr__(decimal.getcontext(), 'prec', 401)",
    "decimal.setcontext(decimal.Context(401))",
    "with decimal.localcontext(prec=401): pass",
    "with decimal.localcontext() as local: local.prec = 401",
    "Decimal(2).sqrt(context=decimal.Context(prec=401))",
    "functools.partial(decimal.Context, prec=401)()",
    "Money(401)",
    "Wide(401)",
]
MACHINE_FORMATS = [
    *(f"NOON.strftime('{each}')" for each in ("%s", "%-s", "%Es", "%%%s", "%^Z", "%+", "%Q", "%10Y", "%Y%")),
    "DAY.strftime(format='%s')",
    "datetime.date.strftime(DAY, '%s')",
    "NOON.time().strftime('%s')",
    "format(DAY, '%s')",
    "DAY.__format__('%s')",
    "f'{DAY:%s}'",
    "f'{DAY:{\"%s\"}}'",
    "'{:%s}'.format(DAY)",
    "'{:{}}'.format(DAY, '%s')",
    "'{day:%s}'.format_map({'day': DAY})",
    "string.Formatter().format('{:%s}', DAY)",
    "string.Formatter().format('{:{}}', DAY, '%s')",
    "string.Formatter().vformat('{0:{spec}}', [DAY], {'spec': '%s'})",
    "operator.methodcaller('strftime', '%s')(DAY)",
    *(f"time.strftime('{each}', time.gmtime(0))" for each in ("%s", "%z", "%Z")),
    "datetime.datetime.strptime('2027 UTC', '%Y %Z')",
    "time.strptime('2027 UTC', '%Y %Z')",
]
STATEFUL = [
    "ChainMap(DEFAULTS)['n'] = 1",
    "del ChainMap(ChainMap(DEFAULTS))['n']",
    "ChainMap(DEFAULTS).update(n=1)",
    "ChainMap({}, DEFAULTS).parents.pop('n')",
    "view = ChainMap(DEFAULTS)\nview |= {'n': 1}",
    "memoryview(BUFFER)[0] = 1",
    "struct.pack_into('b', BUFFER, 0, 1)",
    "io.BytesIO(b'a').readinto(BUFFER)",
    "NUMBERS.fromlist([1])",
    "random.Random(1).shuffle(x=DECK)",
    "bisect.insort(a=DECK, x=1)",
    "list(enumerate(iterable=ROWS))",
    "Seats(ROWS)",
    "DECK.__iadd__([1])",
    "operator.imul(DECK, 2)",
    "operator.methodcaller('append', 1)(DECK)",
    "decimal.ExtendedContext.prec = 5",
    "decimal.ExtendedContext.traps[decimal.Inexact] = True",
    "CENTS.traps[decimal.Inexact] = True",
    "CENTS.traps.update({decimal.Inexact: True})",
    "CENTS.clear_traps()",
]
STORED = [
    *(f"heapq.{each}(tags)" for each in ("heapify", "heappop", "heapify_max", "heappop_max")),
    *(f"heapq.{each}(tags, 'c')" for each in ("heappush", "heappushpop", "heapreplace", "heappush_max")),
    "functools.partial(heapq.heappush, tags)('c')",
    "list(map(heapq.heappop, [tags]))",
    "bisect.insort(tags, 'c')",
    "list.append(tags, 'c')",
    "list.sort(tags)",
    "list.__iadd__(tags, ['c'])",
    "tags.__init__()",
    "dict.update(row, n=1)",
    "dict.__setitem__(row, 'n', 1)",
]
ENDLESS = [
    "Decimal('1.' + '3' * 5_000) ** Decimal('0.5')",
    "decimal.getcontext().power(Decimal('1.' + '3' * 5_000), Decimal('0.5'))",
    "long = Decimal('1.' + '3' * 100_000)\nlong * long",
    "decimal.getcontext().prec = 400\nfor _ in range(10): Decimal('1.05') ** Decimal('0.5')",
    "for _ in range(10): Decimal(2).ln(context=decimal.Context(400))",
    *(
        f"decimal.getcontext().Emax = decimal.MAX_EMAX\nhuge = Decimal(10) ** 10**8\n{use}"
        for use in ("int(huge)", "huge + 1", "f'{huge:f}'", "'%d' % huge")
    ),
    "collections.deque(iterable=range(10**7), maxlen=1)",
]
ORDINARY = {
    "decimal.getcontext().prec = 400\nreturn len(str(Decimal(1) / 3))": 402,
    "with decimal.localcontext(prec=398) as local:\n    local.prec += 2\n    return local.prec": 400,
    "decimal.getcontext().prec = 400\nreturn len([Decimal('1.05') ** 12 for _ in range(100)])": 100,
    "seats = Seats()\nseats.prec = 999\nreturn seats.prec": 999,
    "return f'{NOON:%a %-d %b %Y %T.%f %z %:z %Z %%s}'": "Sat 2 Jan 2027 12:00:00.000000 +0000 +00:00 UTC %s",
    "return '{:%F} {:.1%} {:%>3}'.format(DAY, 0.5, 1) + f'{DAY!s:%>11}'": "2027-01-02 50.0% %%1%2027-01-02",
    "view = ChainMap({}, DEFAULTS)\nview['n'] += 1\nreturn [view['n'], DEFAULTS['n']]": [1, 0],
    "heap = list(tags)\nheapq.heapify(heap)\nbisect.insort(a=heap, x='c')\nreturn heap": ["a", "b", "c"],
    "return heapq.nsmallest(n=1, iterable=tags, key=operator.methodcaller('upper'))": ["a"],
    "class Names:\n    key = operator.methodcaller('upper')\nreturn Names().key('a')": "A",
    "return string.Formatter().format('{:{}} {:>{}}', DAY, '%F', WORDS[0], 2)": "2027-01-02  a",
    "with decimal.localcontext(CENTS) as local:\n    local.traps[decimal.Inexact] = True\nreturn local.prec": 12,
    "json.dump(tags, text := io.StringIO())\nreturn text.getvalue()": '["b", "a"]',
}
ROUNDING = "CENTS.divide(1, 3), decimal.ExtendedContext.divide(1, 3)"
COPIED_FLAGS = [
    f"{copying}\nwas = local.flags[decimal.Inexact]\nlocal.divide(1, 3)\nreturn [was, local.flags[decimal.Inexact]]"
    for copying in (
        "with decimal.localcontext(CENTS) as local: pass",
        "with decimal.localcontext(ctx=CENTS, prec=5) as local: pass",
        "with decimal.localcontext(decimal.ExtendedContext) as local: pass",
        "decimal.setcontext(CENTS)\nlocal = decimal.getcontext()",
        "local = CENTS.copy()",
        "local = copy.copy(CENTS)",
        "local = copy.deepcopy(CENTS)",
    )
]
BODIES = [*TOO_PRECISE, *MACHINE_FORMATS, *STATEFUL, *STORED, *ENDLESS, *ORDINARY, ROUNDING, *COPIED_FLAGS]


def write_application(folder, bodies=("pass",), top=""):
    source = HEAD + top + SETUP
    for number, body in enumerate(bodies):
        lines = f"row = ctx.store['row']\ntags = row['tags']\n{body}".replace("\n", "\n        ")
        source += f"\n    @transaction\n    def run_{number}(self, ctx: Context):\n        {lines}\n"
    (path := folder / "routes.py").write_text(source)
    return f"{path}:App"


@pytest.fixture(scope="module")
def run(tmp_path_factory):
    application = write_application(tmp_path_factory.mktemp("routes"), BODIES)
    sandbox = Sandbox(["alice"], application=application, check_determinism=False)
    return lambda body: sandbox.call(f"run_{BODIES.index(body)}", by="alice").value


@pytest.mark.parametrize(
    ("body", "why"),
    [
        *((each, "limited to 400 digits") for each in TOO_PRECISE),
        *((each, "time zone or C library") for each in MACHINE_FORMATS),
        *((each, "outlives the call") for each in STATEFUL),
        *((each, "a stored value is read-only") for each in STORED),
        *((each, "LimitExceeded") for each in ENDLESS),
    ],
)
def test_a_method_is_refused(run, body, why):
    with pytest.raises(p2pledger.Refused, match=why):
        run(body)


@pytest.mark.parametrize(("body", "expected"), ORDINARY.items())
def test_ordinary_code_is_not_refused(run, body, expected):
    assert run(body) == expected


@pytest.mark.parametrize("body", COPIED_FLAGS)
def test_a_copy_of_a_global_context_has_no_flags_of_earlier_calls(run, body):
    run(ROUNDING)
    assert run(body) == [False, True]


@pytest.mark.parametrize(
    ("top", "why"),
    [
        *((each, "limited to 400 digits") for each in TOO_PRECISE if "MAX_PREC" not in each),
        *((each, "time zone or C library") for each in MACHINE_FORMATS[8:]),
        ("TEXT = io.StringIO()", "TEXT holds a StringIO"),
        ("FILES = {'a': io.TextIOWrapper(io.BytesIO())}", "FILES holds a TextIOWrapper"),
        ("write = io.BytesIO().write", "write holds a BytesIO"),
        ("def report(out=io.StringIO()): pass", "report holds a StringIO"),
        ("UNPACKER = zlib.decompressobj()", "UNPACKER holds a Decompress"),
        ("DECODER = codecs.getincrementaldecoder('utf-8')()", "DECODER holds"),
        ("ORDER = graphlib.TopologicalSorter()", "ORDER holds"),
    ],
)
def test_a_module_cannot_be_metered(tmp_path, top, why):
    assert why in read_application(write_application(tmp_path, top=top)).metering_fault


def test_a_version_of_rules_9_keeps_its_results(tmp_path):
    top = "TEXT = io.StringIO()\ndecimal.getcontext().prec = 1_000"
    body = "return [len(str(Decimal(1) / 3)), DAY.strftime('%s').isdigit(), heapq.heappop(tags), TEXT.write('a')]"
    application = write_application(tmp_path, [body], top)
    sandbox = Sandbox(["alice"], application=application, rules=9, check_determinism=False)
    assert sandbox.call("run_0", by="alice").value == [1_002, True, "b", 1]
    with pytest.raises(p2pledger.InvalidInput, match="limited to 400 digits"):
        Sandbox(["alice"], application=application)
