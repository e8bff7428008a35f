"""Bodies of methods for the tests of metering."""

# ruff: noqa: E501

MODULE = """
import collections, copy, dataclasses, datetime, enum, fractions, hashlib, heapq, itertools, math, operator, random
import sys, time, uuid
from decimal import Decimal

CACHE, SEEN, NESTED = {}, set(), {"rates": [1, 2]}
BIDS, COUNTER, DICE = collections.defaultdict(list), itertools.count(), random.Random(1)
ROLES, RATE, total = {"venue", "bank", "broker", "issuer"}, Decimal("1.5"), 0
FEES, MISSING = frozendict(bank=[1], venue=[2]), sentinel("MISSING")
BUFFER = bytearray(b"ab")
ISIN = re.compile(r"[A-Z]{2}[A-Z0-9]{9}[0-9]")


class Colour(enum.Enum):
    RED, GREEN, BLUE = range(3)


@dataclasses.dataclass(frozen=True)
class Point:
    x: int
    name: str = ""


@dataclasses.dataclass
class Basket:
    tags: set = dataclasses.field(default_factory=set)
    count: int = 0


class Ranked:
    def __init__(self, rank):
        self.rank = rank

    def __lt__(self, other):
        return self.rank < other.rank

    def __eq__(self, other):
        return self.rank == other.rank

    def __hash__(self):
        return hash(str(self.rank))


class Child(Ranked):
    def __init__(self, rank):
        super().__init__(rank + 1)
        self.__hidden = 1
        self.__hidden += rank

    def hidden(self):
        return self.__hidden


class Bid:
    def __init__(self, price):
        self.price = price

    def __lt__(self, other):
        return self.price < other.price


class Tags(set):
    pass


class Seats(list):
    pass


class Shelf:
    def __iter__(self):
        return iter("abc")

    def __len__(self):
        return 3

    def __bool__(self):
        return False


class Heavy:
    # Each of its methods takes about 6,000 steps.

    def __hash__(self):
        return sum(range(6_000))

    def __eq__(self, other):
        return sum(range(6_000)) < 0

    def __len__(self):
        return sum(range(6_000)) % 7


class Tier(enum.StrEnum):
    GOLD = "gold"

    @functools.cached_property
    def fees(self):
        return [each * 3 for each in range(50)]


@dataclasses.dataclass
class Stamped:
    at: object = dataclasses.field(default_factory=datetime.datetime.now)


@dataclasses.dataclass
class Numbered:
    number: int = dataclasses.field(default_factory=itertools.count().__next__)


class Row(tuple):
    pass


class Blob(bytes):
    pass


@dataclasses.dataclass(slots=True)
class Page:
    lines: list


@dataclasses.dataclass
class Titled:
    title: str

    def __lt__(self, other):
        return self.title < other.title


SHARED, RANKS = Basket(), {Ranked(1): "first"}
next_number, throw = itertools.count().__next__, random.Random(2).random


def remember(item, seen=[]):
    seen.append(item)


def make_counter():
    calls = 0

    def count():
        nonlocal calls
        calls += 1
        return calls

    return count


def add_to_total():
    global total
    total += 1


@functools.cache
def fibonacci(n):
    return n if n < 2 else fibonacci(n - 1) + fibonacci(n - 2)


def branch(n):
    return n and branch(n - 1) + branch(n - 1)


count_calls = make_counter()


class Base(Application):
    orders = []

    @functools.cached_property
    def table(self):
        return [each * each for each in range(50)]
"""

WORDS = "'red green blue cyan pink grey teal plum'.split()"
SORTED_WORDS = ["blue", "cyan", "green", "grey", "pink", "plum", "red", "teal"]

ORDINARY = [
    "return ['{:>120}|{a!r:.100}'.format(1, a='x'), '{a:0100,d}'.format_map({'a': n}), json.loads('{}', object_hook=len)]",
    "root = {'name': 'a'}\nroot['root'] = root\nreturn [str(root), len(sorted([root, root], key=len)), root['root'] is root]",
    "first = Page([])\nfirst.lines.append([first])\nreturn [first == Page([]), first.lines == []]",
    "return sum(each * each for each in range(n) if each % 3)",
    "return [a + b for a in 'abc' for b in 'xy' if a != 'b']",
    "rows = {'a': [1]}\nrows['a'] += [2]\nrows['a'][0] *= 5\nrows['a'][1:] += [3]\nreturn rows",
    "order = []\ndef key():\n    order.append(1)\n    return 0\nitems = [1]\nitems[key()] += 1\nreturn [items, order]",
    "a, *b = range(4)\nreturn [a, b, {**{'x': 1}, 'y': 2}, [*b, *b], b[::-1]]",
    "return [1 < n <= 100 != 7, n in range(10**12), 'b' not in 'abc', (1, 2) < (1, 3), n is None]",
    "return f'{n:>{n // 20}}|{n!r}|{RATE:.2f}|' + '%5d %*s' % (10**9, 3, 'x') + '{:>{w}}'.format(10**9, w=12)",
    "rate = RATE\nrate += 1\nreturn str((rate * n).quantize(Decimal('0.01')) + Decimal(2) ** 3)",
    "return str(fractions.Fraction(n, 3) ** 2) + str(pow(3, 2**255, 2**255 - 19)) + str(10**30 // 7)",
    "return [Child(n).hidden(), fibonacci(20), self.table[7], make_counter()()]",
    "return [each.rank for each in sorted(Ranked(each * 37 % 101) for each in range(n))]",
    "return sorted([each * 37 % 101 for each in range(n)], key=functools.cmp_to_key(lambda a, b: b - a))",
    "return [{Ranked(each) for each in range(n)} <= {Ranked(each) for each in range(1, n + 1)}]",
    "return list(map(str.upper, sorted(['b', 'A'], key=str.lower))) + [functools.reduce(operator.mul, [2, 3])]",
    "return list(itertools.islice(itertools.count(5), 3)) + list(itertools.product('ab', repeat=2))",
    "for attempt in range(10**12):\n    if attempt == n:\n        return attempt",
    "match {'kind': 'bid', 'size': n}:\n    case {'kind': 'bid', 'size': -1 | 100 as size} if size:\n        return size",
    "groups = collections.defaultdict(list)\ngroups['a'].append(1)\nreturn dict(groups) | dict(collections.Counter('aab'))",
    "heap = []\nfor each in 3, 1, 2:\n    heapq.heappush(heap, each)\nreturn heapq.heappop(heap)",
    "mine = copy.deepcopy(NESTED)\nmine['rates'].append(3)\nreturn json.dumps([mine, NESTED, CACHE.get('x')])",
    "ring = {'name': 'a'}\nring['next'] = ring\nreturn str(ring)",
    "return [random.Random(n).randrange(9), hashlib.sha256(b'x').hexdigest(), n.to_bytes(8), 'a,b'.split(',')]",
    "return str(datetime.datetime.fromtimestamp(n, datetime.UTC).date() + datetime.timedelta(days=n))",
    "basket = Basket()\nbasket.count += 1\nreturn [basket.count, isinstance(basket.tags, set), Point(1) == Point(1)]",
    "return [bool(ISIN.fullmatch('US0378331005')), re.sub(r'\\s+', ' ', 'a  b ' * 9), re.findall(r'\\w+', 'to be ' * n)]",
    "return bool(re.fullmatch(r'[\\w.+-]+@[\\w-]+(\\.[\\w-]+)+', 'first.last+tag@mail.example.org', flags=re.I))",
    "return bool(re.match(r'^(?!-)(?:[a-z0-9]+-)*[a-z0-9]+(?<!x)$', 'a-slug-of-' * 20 + 'words'))",
    "return [bool(re.fullmatch('[a-z]*', 'a' * 32_000)), bool(re.match('(?>a+)+b', 'a' * n)), re.split('(,)|;', 'a,b')]",
    "return re.compile(r'(\\d{1,3})(?i:x)\\1').search('__12X12', 2).group()",
    "try:\n    return 'x'.ljust('wide')\nexcept TypeError:\n    return 'refused'",
    "def pairs():\n    yield from zip('ab', range(2))\nreturn [list(each) for each in pairs()]",
    "@contextlib.contextmanager\ndef marked(log):\n    try:\n        yield\n    finally:\n        log.append(2)\nlog = []\nwith marked(log):\n    log.append(1)\nreturn log",
    "return Tier.GOLD.fees[7]",
    "return [list(Shelf()), tuple(Shelf()), sorted(Shelf()), [*Shelf()], ''.join(Shelf())]",
    "shelf = Shelf()\nchosen = shelf and 1 or 2\nreturn [chosen, bool((shelf and 1) and 2)]",
    "return [time.strftime('%F', time.gmtime(n)), str(datetime.datetime.fromtimestamp(n, tz=datetime.UTC).timestamp())]",
    "return str(datetime.datetime(2030, 1, 1, tzinfo=datetime.UTC).astimezone(datetime.timezone.max))",
    "return [collections.defaultdict(int)[1], collections.defaultdict(Decimal)[1] == 0, Basket().count]",
    "return list(itertools.chain.from_iterable(range(each) for each in range(4)))",
    "return [type({1}) is set, type(frozenset()) in (list, frozenset), list(type({1})('a')), type(n) is int]",
    "teams = [Tags()]\nnext(iter(teams)).add(1)\nmin(teams, key=len).add(2)\nmax(*teams, Tags(), key=len).add(3)\nteams.insert(0, teams[0])\nreturn [len(teams[1]), teams[0] is teams[1], type(teams[0]) is Tags, type(Seats('ab')) is Seats]",
    "return [Titled('a' * 30_000) < Titled('b' * 30_000), Ranked('a' * 30_000) == Ranked('a' * 30_000), RANKS[Ranked(1)]]",
    "for _ in range(60_000): pass\nreturn Ranked(list(range(300))) == Ranked(list(range(300)))",
    "return [each.lines for each in sorted((Page([each]) for each in range(500)), key=lambda page: page.lines)][:3]",
    "return [list(Row(range(3))), bytes(Blob(2)), Page([1]) == Page([1]), f'{Page([n])!s:>20}|{\"é\"!a}']",
    "text = '<function f at 0x7f00aa112233>'\nreturn [str([text]), f'{Page([text])}', '%s' % {1: text}, '{}'.format(text)]",
    "class Local:\n    name = 'x'\nreturn '{0.name}'.format(Local())",
    "parse = functools.partial(int, base=16)\nreturn [parse.func is int, parse('ff'), parse('11', base=2), functools.partial(parse, 'a')()]",
    "from os.path import join\nimport os.path\nreturn [join('a', 'b'), os.path.basename('a/b'), sys.maxsize]",
    "return sum(Ranked(each) in {Ranked(7)} for each in range(500))",
    "class Seated:\n    def __len__(self):\n        return sum(seat in ctx.store for seat in range(3 * n))\nreturn [len(Seated()), list(map(len, [Shelf(), 'ab']))]",
    "row = dict(key=int, func=len)\nrow.update(key=str)\nreturn [row['key'] is str, row['func'] is len, functools.partial(dict, key=int)()['key'] is int]",
    "for cell in range(990):\n    ctx.store['cell', cell] = {'colour': n, 'cell': cell + 1}",
    "rows = [{'a': 1}, {'b': 2}]\nreturn [[*row for row in rows], {**row for row in rows}, sum((*row.values() for row in rows))]",
    "fees = FEES | {'agent': [n]}\nreturn [dict(fees), 'bank' in fees, fees.get('x', MISSING) is MISSING, str(MISSING), frozendict(a=1) in {frozendict(a=1)}]",
    "heap = [1, 3]\nheapq.heapify_max(heap)\nheapq.heappush_max(heap, 2)\nreturn [heapq.heappop_max(heap), list(itertools.batched('abc', 2)), math.sumprod([1, 2], [3, n])]",
    "return [functools.partial(divmod, functools.Placeholder, 7)(n), copy.replace(Point(1), x=2).x, str(uuid.uuid8(1, 2, c=3)), f'{fractions.Fraction(n, 3):.2f}']",
    "type Pair[T] = tuple[T, T]\ndef first[T](pair: Pair[T]) -> T:\n    return pair[0]\nreturn [first((n, 1)), bool(re.prefixmatch('a+', 'aab'))]",
]
"""Each gives the same result with and without metering."""

ORDERED = {
    f"return list(json.loads(json.dumps({WORDS}), array_hook=set))": SORTED_WORDS,
    f"return list(set({WORDS}))": SORTED_WORDS,
    f"return [*frozenset({WORDS})]": SORTED_WORDS,
    f"return ','.join({{word for word in {WORDS}}}).split(',')": SORTED_WORDS,
    f"return list(dict.fromkeys({WORDS}).keys() - {{'x'}})": SORTED_WORDS,
    f"return [word for word in set().union({WORDS}) | set()]": SORTED_WORDS,
    f"return list(itertools.chain.from_iterable(map(set, [{WORDS}])))": SORTED_WORDS,
    f"sets = collections.defaultdict(set)\nsets[1].update({WORDS})\nreturn json.loads(json.dumps(sets, default=list))['1']": SORTED_WORDS,
    f"basket = Basket()\nbasket.tags |= set({WORDS})\nreturn [basket.tags.pop() for _ in range(8)]": SORTED_WORDS,
    f"tags = Tags({WORDS})\nreturn [tags.pop() for _ in range(8)]": SORTED_WORDS,
    f"return list(Seats(max([Tags({WORDS})])))": SORTED_WORDS,
    "return re.sub(r'<\\w+\\.', '<', f'{Bid(1)} {[Child(1)]}')": "<Bid object> [<Child object>]",
    f"return list({{*words for words in [{WORDS}]}})": SORTED_WORDS,
    f"return [*words for words in [Tags({WORDS})]]": SORTED_WORDS,
    f"return list(frozendict.fromkeys(Tags({WORDS})))": SORTED_WORDS,
    "ctx.store['fees'] = FEES\nreturn [ctx.store['fees'], FEES]": [{"bank": [1], "venue": [2]}] * 2,
    "return str([ROLES])": "[{'bank', 'broker', 'issuer', 'venue'}]",
    "return [each.name for each in set(Colour)]": ["BLUE", "GREEN", "RED"],
    "return [each.name for each in {Point(2, 'a'), Point(1, 'c'), Point(1, 'b')}]": ["b", "c", "a"],
    "return list({'b', None, 2, ('a', 1), b'c'})": [None, 2, "b", b"c", ["a", 1]],
}

ENDLESS = [
    "f'{{:>{n}}}'.format(1)",
    "f'{{a:>{n}}}'.format_map({'a': 1})",
    "'{a:>{n}}'.format_map({'a': 1, 'n': n})",
    "f'{{:.{n // 10**7}f}}'.format(fractions.Fraction(1, 3))",
    "re.compile('(a+)+$').scanner('a' * 60 + '!').match()",
    "operator.call(pow, 10, n)",
    "for _ in range(n): pass",
    "while True: pass",
    "while True:\n    try:\n        while True: pass\n    except BaseException:\n        pass",
    "try:\n    while True: pass\nfinally:\n    return 1",
    "with contextlib.suppress(BaseException):\n    while True: pass",
    "try:\n    while True: pass\nexcept BaseException:\n    raise Reject('fine')",
    "[0 for _ in range(n)]",
    "branch(45)",
    *(
        f"text = 'x' * 10**6\nfor _ in range(50):\n    with contextlib.suppress(Exception): {use}"
        for use in ("ctx.store.get(text)", "ctx.store['a'] = text", "ctx.emit('a', text=text)", "ctx.paid(text)")
    ),
    "class Lazy(dict):\n    def items(self):\n        for _ in range(10**7): pass\n        return []\nreturn Lazy()",
    "sum(range(n))",
    "list(enumerate(range(n)))",
    "[*range(n)]",
    "a, *b = range(n)",
    "None in range(n)",
    "'x' * n",
    "[[0] * 20_000] * 20_000",
    "10 ** n",
    "1 << n",
    "pow(7, n)",
    "list(map(pow, [7], [n]))",
    "sorted([n], key=bytes)",
    "[n].sort(key=bytes)",
    "heapq.nlargest(1, [n], key=bytes)",
    "functools.partial(max, key=bytes)([n])",
    "list(itertools.accumulate([7, n], func=pow))",
    "x = 3\nfor _ in range(60): x *= x",
    "x = 'ab'\nfor _ in range(60): x += x",
    "x = [1]\nfor _ in range(60): x.extend(x)",
    "x = [1]\nfor _ in range(60): x = [x, x]\nstr(x)",
    "row = [0] * 20_000\nctx.store['grid'] = [row for _ in range(9_000)]",
    "row = [0] * 20_000\nreturn [row for _ in range(9_000)]",
    "bytes(n)",
    "'x'.ljust(n)",
    "str.zfill('1', n)",
    "n.to_bytes(n)",
    "f'{1:{n}}'",
    "'%*d' % (n, 1)",
    "'{:{}}'.format(1, n)",
    "('a' * 90_000).replace('a', 'b' * 90_000)",
    "round(5, -n)",
    "math.factorial(n)",
    "math.prod(range(1, 50_000))",
    "int(Decimal('1e999999'))",
    "fractions.Fraction('1e999999999')",
    "hashlib.pbkdf2_hmac('sha256', b'a', b'b', 10**9)",
    "sum(itertools.count())",
    "max(itertools.permutations(range(20)))",
    "list(iter(int, 1))",
    "Seats(range(n // 10**7))",
    "max(itertools.chain.from_iterable(range(each) for each in [n // 10**7]))",
    "items = list(range(9_000))\nfor _ in range(9_000): sorted(items)",
    "items = list(range(9_000))\nfor _ in range(9_000): -1 in items",
    "re.match('(a+)+$', 'a' * 60 + '!')",
    "re.compile(r'(\\w+\\s?)*$').search('a' * 60 + '!')",
    "re.fullmatch('(a|aa)*b', 'a' * 90)",
    "re.search('.*.*.*x', 'a' * 9_000)",
    "re.match('(?=(a*)*b)', 'a' * 60)",
    "def rows(ring):\n    try:\n        yield\n    finally:\n        while True: pass\nring = []\nring.append(rows(ring))\nnext(ring[0])",
    "heavy = Heavy()\nfor _ in range(5_000): heavy == 1",
    "heavy = Heavy()\nfor _ in range(5_000): heavy in CACHE",
    "heavy = Heavy()\nfor _ in range(5_000): not heavy",
    "for _ in range(50): len(Heavy())",
    "1 in [Heavy()] * 10_000",
    "Heavy() == Heavy()",
    "one = Ranked(1)\nRanked(2) in [one for _ in range(10_000)]",
    "class Never:\n    def __eq__(self, other):\n        return False\nNever() in [0] * 60_000",
    "class Never:\n    def __eq__(self, other):\n        return False\n([0] * 60_000).count(Never())",
    "ranks = {Ranked(each) for each in range(500)}\nfor _ in range(30): list(ranks)",
    "a, b = Page([0] * 20_000), Page([0] * 20_000)\nfor _ in range(100): a == b",
    "a = b = 0\nfor _ in range(20): a, b = Page([a, a]), Page([b, b])\na == b",
    "Row(range(n // 10**7))",
    "Blob(n // 10**6)",
    "class Slow:\n    def __eq__(self, other):\n        while True: pass\nSlow() == 1",
    "[*range(n) for _ in 'a']",
    "max((*range(n) for _ in 'a'))",
    "row = dict.fromkeys(range(9_000))\n{**row for _ in range(9_000)}",
    "row = frozendict.fromkeys(range(9_000))\nfor _ in range(9_000): row | row",
    "x = 1\nfor _ in range(60): x = frozendict(a=x, b=x)\nstr(x)",
    "class Fees(frozendict): pass\nrow = dict.fromkeys(range(9_000))\nfor _ in range(9_000): Fees(row)",
    "bytearray().resize(n)",
    "next(itertools.batched('a', n))",
    "view = memoryview(bytes(10**6))\nfor _ in range(2_000): view.count(1)",
    "f'{fractions.Fraction(1, 3):.{n // 10**7}f}'",
    "re.prefixmatch('(a+)+$', 'a' * 60 + '!')",
    "re.compile('(a+)+$').prefixmatch('a' * 60 + '!')",
    "import math.integer\nmath.integer.factorial(n)",
]
"""With a large ``n``, each would take minutes, or all the memory."""

STATEFUL = [
    "class Box[T]: pass\nBox[int].last = n",
    "json.loads('[]', array_hook=NESTED['rates'].append)",
    "json.loads('{}', object_hook=NESTED['rates'].append)",
    "CACHE['fee'] = 5",
    "alias = CACHE\nalias.setdefault('fee', 5)",
    "dict.update(CACHE, fee=5)",
    "del NESTED['rates']",
    "NESTED['rates'].append(3)",
    "rates = NESTED['rates']\nrates += [3]",
    "heapq.heappush(NESTED['rates'], 3)",
    "SEEN.add(1)",
    "ROLES.pop()",
    "BIDS['alice'].append(1)",
    "next(COUNTER)",
    "for _ in COUNTER: break",
    "DICE.random()",
    "next_number()",
    "throw()",
    "Numbered()",
    "Tier.GOLD.count = 1",
    "add_to_total()",
    "globals()['total'] = 1",
    "count_calls()",
    "remember(1)",
    "remember.calls = 1",
    "self.orders.append(1)",
    "type(self).count = 1",
    "vars(self)['count'] = 1",
    "SHARED.count += 1",
    "SHARED.tags.add(1)",
    "setattr(SHARED, 'count', 1)",
    "json.count = 1",
    "FEES['bank'].append(3)",
    "heapq.heappush_max(NESTED['rates'], 3)",
    "BUFFER.resize(1)",
    "BUFFER.take_bytes()",
]

UNREPEATABLE = [
    "uuid.getnode()",
    "operator.call(time.time_ns)",
    "return f'{Basket().tags.copy}'",
    "return str(word for word in 'ab')",
    "return '{}'.format(map(str, [1]))",
    "return '%s %s' % (1, [].copy)",
    "str([remember])",
    "f'{ {1: (Basket, remember)} }'",
    "'%s' % [Page([iter('')])]",
    "repr(collections.defaultdict(lambda: 0))",
    "json.dumps([[remember]], default=str)",
    "[remember].__repr__()",
    "class Local: pass\nstr([Local()])",
    "try:\n    [].index(remember)\nexcept ValueError:\n    str(KeyError(remember))",
    "'seat'.__hash__()",
    "getattr(sys, 'argv')[0]",
    "system = sys\nsystem.modules['os']",
    "read = open\nread('/dev/null')",
    "time.time()",
    "datetime.datetime.now()",
    "datetime.date.today()",
    "random.random()",
    "random.Random().random()",
    "random.choice([1, 2])",
    "random.Random(1).seed()",
    "class Dice(random.Random): pass\nDice()",
    "class Dice(random.Random):\n    def __init__(self): super().__init__()\nDice()",
    "uuid.uuid4()",
    "uuid.uuid7()",
    "uuid.uuid8(1, 2)",
    "str(frozendict(a=remember))",
    "hash('seat')",
    "time.sleep(60)",
    "eval('1')",
    "id(Basket())",
    "Stamped()",
    "collections.defaultdict(random.Random)[1].random()",
    "f'{hashlib.sha256()}'",
    "str(hashlib.shake_128())",
    "str(memoryview(b'x'))",
    "collections.defaultdict(uuid.uuid4)[1]",
    "time.strftime('%F')",
    "time.gmtime()",
    "time.localtime(n)",
    "datetime.datetime.fromtimestamp(n)",
    "datetime.date.fromtimestamp(n)",
    "datetime.datetime(2030, 1, 1).timestamp()",
    "datetime.datetime.fromtimestamp(n, datetime.UTC).astimezone()",
]


def application_of(bodies):
    """Return the source of a class whose transaction ``run_N`` has body number N."""
    head = "\n    @transaction\n    def run_{}(self, ctx: Context, n: int):\n        {}\n"
    methods = [head.format(number, body.replace("\n", "\n        ")) for number, body in enumerate(bodies)]
    return f"{MODULE}\n\nclass App(Base):{''.join(methods)}"
