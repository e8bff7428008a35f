"""Parameters, results, events and rows with types of the application's own."""

import re
from dataclasses import replace
from datetime import UTC, date, datetime
from decimal import Decimal
from importlib.metadata import version
from pathlib import Path

import msgpack
import pytest

from p2pledger import BadConfiguration, InvalidInput, P2PLedgerError, Refused
from p2pledger.application import Rejected
from p2pledger.primitives.applications.values import encode_value
from p2pledger.primitives.market.applications import CallApplication
from p2pledger.primitives.market.changes import ActivateRules
from p2pledger.primitives.reasons import Reason
from p2pledger.validation import Sandbox
from tests.market.features.applications.files import write
from tests.market.features.applications.grain.models import Grade, Lodged, Lot, Place, Stage
from tests.market.features.applications.grain.silo import Silo
from tests.market.features.applications.lots import ALICE, BOB, FULL_LOT, LOT, PLAIN
from tests.market.features.applications.voting import enact

pytestmark = pytest.mark.slow

IMPORTS = """
from collections import Counter, OrderedDict, defaultdict
from dataclasses import dataclass, field, replace
from datetime import date, datetime
from decimal import Decimal
from enum import Enum, Flag, IntEnum, StrEnum
from typing import Annotated, Any
from p2pledger.application import Table
"""
PYDANTIC = f"""
from pydantic import BaseModel, Field, field_validator
__requires__ = ["pydantic=={version("pydantic")}"]
"""
PYDANTIC_BID = PYDANTIC + "import pydantic\n@pydantic.dataclasses.dataclass\nclass Bid:\n    "


@pytest.fixture
def silo():
    return Sandbox(["alice", "bob"], application=Silo, check_determinism=False)


@pytest.fixture
def start(tmp_path):
    def start(body, **options):
        application = write(tmp_path / "first.py", IMPORTS + body)
        return Sandbox(["alice"], application=application, check_determinism=False, **options)

    return start


def failure(sandbox, method, **arguments):
    with pytest.raises(Refused) as raised:
        sandbox.call(method, by="alice", **arguments)
    return raised.value.code, raised.value.why or raised.value.outcome.rule


def send_bytes(sandbox, method, data):
    call = CallApplication(bytes(ALICE), method, data)
    result = sandbox.execute(sandbox.build([sandbox.sign([call], "alice")]))
    return result.receipts()[0].code, result.rules.get(0, "")


def test_a_record_comes_back_from_a_result_a_row_and_an_event():
    sandbox = Sandbox(["alice", "bob"], application=Silo)
    app = sandbox.app(Silo, by="alice")
    assert app.lodge(FULL_LOT) == FULL_LOT
    stored = app.lot("L1")
    assert stored == FULL_LOT
    assert (type(stored.grade), type(stored.place), stored.inspected.tzinfo) == (Grade, Place, UTC)
    assert list(map(str, stored.samples)) == ["1000", "-0.01"]
    [event] = sandbox.application_events()
    assert (event.name, event.decode(Lodged)) == ("Lodged", Lodged("L1", Decimal("2.5"), ALICE))
    with pytest.raises(InvalidInput, match="is no Lot"):
        event.decode(Lot)
    app.ship_in("L1")
    sandbox.advance("1s")
    assert app.lot(serial="L1").stage is Stage.SHIPPED


def test_a_client_without_the_class_gives_and_gets_plain_values(silo):
    given = {"serial": "L1", "tonnes": "2.50", "harvested": "2026-08-01", "readers": ["bob"], "shares": {"alice": 3}}
    value = silo.call("lodge", by="alice", lot=given).value
    assert {name: value[name] for name in PLAIN} == PLAIN
    assert (value["readers"], value["shares"], value["stage"]) == ([BOB], {ALICE.hex(): 3}, "stored")
    assert value["place"] == {"silo": "north", "level": 0}


def test_equal_values_give_the_same_transaction():
    def signed(lot):
        sandbox = Sandbox(["alice", "bob"], application=Silo, check_determinism=False)
        return sandbox.sign_call("lodge", by="alice", lot=lot)

    other = replace(FULL_LOT, tonnes=Decimal("2.500"), inspected=FULL_LOT.inspected.astimezone(UTC))
    assert signed(FULL_LOT) == signed(replace(other, shares={ALICE: -1, BOB: 10**30}))


def test_keys_hold_three_accounts_and_a_name_and_integers_hold_tokens(silo):
    app, tokens = silo.app(Silo, by="alice"), 10**9 * 10**18
    for purpose in "sell", "pledge " * 20, "sell":
        total = app.authorise(BOB, ALICE, purpose, tokens)
    app.authorise(BOB, BOB, "other", 1)
    assert total == 2 * tokens
    assert app.mandates(ALICE, BOB, ALICE) == {"pledge " * 20: tokens, "sell": 2 * tokens}
    assert "limit is 256" in failure(silo, "authorise", agent=BOB, buyer=BOB, purpose="x" * 200, tokens=1)[1]
    assert app.authorise(BOB, BOB, "all", 2**256 - 1) == 2**256 - 1
    assert "256 bits" in failure(silo, "authorise", agent=BOB, buyer=BOB, purpose="all", tokens=1)[1]


def test_a_table_is_ordered_by_the_values_of_its_key(silo):
    app, weights = silo.app(Silo, by="alice"), [Decimal(each) for each in ("10", "9.99", "0.5", "100", "9.9")]
    for weight in weights:
        app.lodge(replace(LOT, serial=f"L{weight}", tonnes=weight))
    assert app.lightest() == [(weight, Stage.STORED) for weight in sorted(weights)]
    assert [weight for weight, _ in app.lightest(above=Decimal("9.99"))] == [10, 100]


@pytest.mark.parametrize(
    ("change", "why"),
    [
        ({"tonnes": 2.5}, "lot.tonnes must be a Decimal or its text"),
        ({"tonnes": Decimal("NaN")}, "lot.tonnes is not valid: a Decimal must be finite"),
        ({"tonnes": Decimal("1e-999999")}, "78 digits"),
        ({"harvested": datetime(2026, 8, 1, tzinfo=UTC)}, "lot.harvested must be date"),
        ({"inspected": datetime(2026, 8, 1)}, "needs a time zone"),  # noqa: DTZ001
        ({"grade": True}, r"lot.grade must be Literal\[1, 2\]"),
        ({"crop": "rice"}, "lot.crop must be Literal"),
        ({"place": {"level": 1}}, "lot.place.silo is missing"),
        ({"readers": ["bob", BOB]}, "lot.readers has an item twice"),
        ({"shares": {"bob": 1, BOB.hex(): 2}}, "lot.shares has a key twice"),
        ({"notes": {"share": 0.5}}, "lot.notes is not a value"),
        ({"tons": 1}, "lot has no field tons"),
    ],
)
def test_the_client_names_the_field_that_does_not_fit(silo, change, why):
    with pytest.raises(InvalidInput, match=why):
        silo.call("lodge", by="alice", lot=PLAIN | change)


def test_the_node_refuses_what_a_class_or_its_types_refuse(silo):
    assert failure(silo, "lodge", lot=PLAIN | {"tonnes": 0})[0] == "bad_call"
    with pytest.raises(Rejected, match="too_heavy"):
        silo.call("lodge", by="alice", lot=PLAIN | {"tonnes": 10_001})
    known = msgpack.unpackb(encode_value(PLAIN))
    for name, value in [
        ("tonnes", msgpack.ExtType(3, b"1e999999999")),
        ("tonnes", msgpack.ExtType(3, b"NaN")),
        ("tonnes", msgpack.ExtType(3, "١".encode())),
        ("harvested", msgpack.ExtType(4, b"\xff" * 4)),
        ("harvested", msgpack.ExtType(4, bytes(4))),
        ("inspected", msgpack.ExtType(5, b"\xff" * 8)),
        ("inspected", msgpack.Timestamp(1)),
        ("shares", {ALICE.hex(): msgpack.ExtType(2, b"\1" + bytes(32))}),
        ("shares", {"nobody": 1}),
        ("stage", ["stored"]),
        ("notes", {"time": msgpack.Timestamp(1)}),
        ("notes", {"map": {b"binary": 1}}),
        (b"binary", 1),
    ]:
        assert send_bytes(silo, "lodge", msgpack.packb({"lot": known | {name: value}}))[0] == Reason.BAD_CALL, value
    assert silo.query("lot", serial="L1").value is None


def test_subclasses_are_stored_as_their_plain_values(start):
    sandbox = start("""
class Size(IntEnum):
    SMALL = 1
class Colour(StrEnum):
    RED = "red"
class App(Application):
    @transaction
    def put(self, ctx: Context):
        dicts = Counter("aab"), OrderedDict(b=Size.SMALL), defaultdict(int, {Colour.RED: 2})
        ctx.store[Colour.RED, Size.SMALL] = dicts
        ctx.emit(Colour.RED, size=Size.SMALL)
        return ctx.store["red", 1]
""")
    assert sandbox.call("put", by="alice").value == [{"a": 2, "b": 1}, {"b": 1}, {"red": 2}]
    assert [(each.name, each.fields) for each in sandbox.application_events()] == [("red", {"size": 1})]


def test_a_model_validates_arguments_once_and_rows_never(start):
    sandbox = start(f"""{PYDANTIC}
class Offer(BaseModel, frozen=True):
    cents: int = Field(gt=0)
    seller_name: str = Field(alias="sellerName")
    buyer: Account | None = None
    tags: list[Annotated[str, Field(max_length=3)]] = []

    @field_validator("seller_name")
    @classmethod
    def quote(cls, name):
        return f"<{{name}}>"

OFFERS = Table[int, Offer]("offer")

class App(Application):
    @transaction
    def put(self, ctx: Context, offer: Offer) -> Offer:
        OFFERS.put(ctx, 1, offer)
        return OFFERS.get(ctx, 1)

    @transaction
    def edit(self, ctx: Context) -> None:
        OFFERS.get(ctx, 1).tags.append("new")
""")
    offer = {"cents": 5, "seller_name": "Ann", "buyer": "alice", "tags": ["a"]}
    assert sandbox.call("put", by="alice", offer=offer).value == offer | {"seller_name": "<Ann>", "buyer": ALICE}
    data = encode_value({"offer": {"cents": 0, "seller_name": "Ann"}})
    assert send_bytes(sandbox, "put", data) == (Reason.BAD_CALL, "offer.cents is not valid")
    assert failure(sandbox, "put", offer=offer | {"tags": ["long"]})[0] == "bad_call"
    assert "read-only" in failure(sandbox, "edit")[1]


ALIASED = """
type Prices = list[Price]
type Price = Decimal | None
type Json = dict[str, Json] | list[Json] | int

class App(Application):
    @transaction
    def offer(self, ctx: Context, prices: Prices, seat: Seat) -> %s:
        return {"count": len(prices), "row": seat.row}

@dataclass
class Seat:
    row: int

type Choice = Seat | int
"""


def test_aliases_and_later_classes_are_annotations(start):
    sandbox = start(ALIASED % "Json")
    assert sandbox.call("offer", by="alice", prices=["1.5", None], seat={"row": 4}).value == {"count": 2, "row": 4}
    assert send_bytes(sandbox, "offer", encode_value({"prices": [b""], "seat": {"row": 4}}))[0] == Reason.BAD_CALL
    with pytest.raises(InvalidInput, match="its result needs a supported type"):
        start(ALIASED % "Choice")


@pytest.mark.parametrize(
    ("declared", "annotation", "why"),
    [
        ("", "float", "use Decimal"),
        ("", "int | str", "the only union"),
        ("", "set[bool]", "the items of a set"),
        ("class Bits(Flag):\n    A = 1", "Bits", "Bits is not supported"),
        ("@dataclass\nclass Tree:\n    left: 'Tree | None'", "Tree", "contains itself"),
        ("type Tree = list[Tree] | None", "Tree", "Tree contains itself"),
        ("type Price = Missing", "Price", "the alias Price cannot be read"),
        ("", "Missing", "annotations cannot be read"),
        ("type Pair[T] = tuple[T, T]", "Pair[int]", r"Pair\[int\] is generic"),
        ("@dataclass\nclass Box[T]:\n    item: T", "Box[int]", r"Box\[int\] is generic"),
        ("@dataclass\nclass Box[T]:\n    item: T", "Box", "in Box.item, T is generic"),
        ("", "frozendict[str, int]", "frozendict.* is not supported"),
        ("@dataclass\nclass Sum:\n    total: int = field(init=False)", "Sum", "exactly its fields"),
        ("@dataclass\nclass Row:\n    a: int\nROWS = Table[str, Row]('row')", "int", "frozen=True"),
        ("ROWS = Table[list[str], int]('row')", "int", "must be a scalar"),
        ("ROWS = Table('row')", "int", "needs the types"),
        (PYDANTIC, "Annotated[int, Field(gt=0)]", "only inside a pydantic model"),
        (PYDANTIC + "@dataclass\nclass Bid:\n    price: int = Field(gt=0)", "Bid", "only inside a pydantic model"),
        (PYDANTIC_BID + "a: int = Field(init_var=True)", "Bid", "exactly its fields"),
        (PYDANTIC_BID + "a: Annotated[int, Field(init_var=True)] = 3", "Bid", "exactly its fields"),
        (PYDANTIC_BID + "a: int = Field(3, init=False)", "Bid", "exactly its fields"),
        (PYDANTIC + "class Open(BaseModel, extra='allow'):\n    a: int", "Open", "no extra ones"),
    ],
)
def test_a_type_that_would_lose_something_is_refused_at_loading(start, declared, annotation, why):
    with pytest.raises(InvalidInput, match=why):
        start(f"{declared}\nclass App(Application):\n  @transaction\n  def f(self, ctx, x: {annotation}): ...")


def test_a_wrong_result_or_row_fails_the_call_and_conversions_take_steps(start):
    sandbox = start("""
@dataclass(frozen=True)
class Pair:
    left: Any
    right: Decimal = Decimal(0)
PAIRS = Table[str, Pair]("pair")
class App(Application):
    @transaction
    def result(self, ctx: Context) -> Pair:
        return Pair(1, "1.5")
    @transaction
    def row(self, ctx: Context) -> None:
        PAIRS.put(ctx, "a", {"left": 1})
    @transaction
    def explode(self, ctx: Context, is_typed: bool) -> None:
        value = 0
        for _ in range(7):
            value = Pair([value] * 100)
        PAIRS.put(ctx, "a", value) if is_typed else ctx.store.__setitem__("a", value)
    @transaction
    def collide(self, ctx: Context, numbers: set[int]) -> int:
        return len(numbers)
""")
    assert "the result.right must be Decimal" in failure(sandbox, "result")[1]
    assert "pair must be a Pair, not a dict" in failure(sandbox, "row")[1]
    for is_typed in False, True:
        assert "LimitExceeded" in failure(sandbox, "explode", is_typed=is_typed)[1]
    assert sandbox.call("collide", by="alice", numbers={1, 2}).value == 2
    assert "LimitExceeded" in failure(sandbox, "collide", numbers=[each * (2**61 - 1) for each in range(2_000)])[1]


FIRST = """
class App(Application):
    @transaction
    def put(self, ctx: Context, name: str) -> None:
        ctx.store["cow", name] = {"owner": ctx.sender, "kilos": 600, "brand": "B"}

    @transaction
    def take(self, ctx: Context, number: int) -> None:
        ctx.store["number"] = number

    @transaction
    def misuse(self, ctx: Context, case: int):
        key, value = [("a", 2**63), ("a", Decimal(1)), ("a", Counter()), ("a" * 79, 1), (True, 1), ("a", 1)][case]
        ctx.store[key] = value
        return date.min
"""
SECOND = """
@dataclass(frozen=True)
class Cow:
    {retired}
    owner: Account
    kilos: Decimal
    born: date | None = None
COWS = Table[str, Cow]("cow")
class App(Application):
    @transaction
    def weigh(self, ctx: Context, name: str, kilos: Decimal) -> Cow:
        old = COWS.get(ctx, name)
        COWS.put(ctx, name, replace(old, kilos=kilos))
        return old

    @transaction
    def sell_all(self, ctx: Context) -> dict[str, Decimal]:
        return {{name: COWS.delete(ctx, name) or cow.kilos for name, cow in COWS.scan(ctx)}}
"""


def test_a_table_reads_older_rows_and_drops_only_retired_fields(start, tmp_path):
    sandbox = start(FIRST, rules=9, overrides={"epoch_blocks": 10})
    for name in "Rosa", (longest := "R" * 73):
        sandbox.call("put", by="alice", name=name)
    enact(sandbox, ActivateRules(10))
    forgetful = sandbox.copy()
    with pytest.raises(P2PLedgerError, match="the stored cow has the field brand, which Cow lacks"):
        forgetful.upgrade_application(write(tmp_path / "second.py", IMPORTS + SECOND.format(retired="")))
    assert "name it in __retired__" in failure(forgetful, "weigh", name="Rosa", kilos=1)[1]
    sandbox.upgrade_application(
        write(tmp_path / "third.py", IMPORTS + SECOND.format(retired='__retired__ = ("brand",)'))
    )
    assert sandbox.call("weigh", by="alice", name="Rosa", kilos="612.5").value == {
        "owner": ALICE,
        "kilos": 600,
        "born": None,
    }
    assert sandbox.call("weigh", by="alice", name="Rosa", kilos=1).value["kilos"] == Decimal("612.5")
    assert sandbox.call("weigh", by="alice", name=longest, kilos=1).value["kilos"] == 600
    assert sandbox.call("sell_all", by="alice").value == {longest: 1, "Rosa": 1}
    assert sandbox.call("sell_all", by="alice").value == {}


def test_rules_version_9_keeps_its_values_and_keys(start, tmp_path):
    sandbox = start(FIRST, rules=9)
    errors = [failure(sandbox, "misuse", case=case)[1].split()[0] for case in range(6)]
    assert errors == ["ValueError", "TypeError", "TypeError", "ValueError", "TypeError", "TypeError"]
    assert send_bytes(sandbox, "take", msgpack.packb({"number": 2**63})) == (Reason.BAD_CALL, "number must be int")
    assert send_bytes(sandbox, "take", encode_value({"number": 2**63})) == (
        Reason.BAD_CALL,
        "the arguments are malformed",
    )
    second = SECOND.format(retired="")
    with pytest.raises(P2PLedgerError, match="need rules version 10"):
        sandbox.upgrade_application(write(tmp_path / "second.py", IMPORTS + second))
    sandbox.call("take", by="alice", number=1)
    with pytest.raises(BadConfiguration, match="need rules version 10"):
        start(second, rules=9)


def test_the_check_of_arguments_is_bounded(start):
    sandbox = start("class App(Application):\n  @transaction\n  def take(self, ctx, items: list[Any]): ...")
    sandbox.call("take", by="alice", items=[0] * 10_000)
    refusal = send_bytes(sandbox, "take", encode_value({"items": [0] * 30_000}))
    assert refusal == (Reason.BAD_CALL, "the arguments have too many items")


def test_the_example_of_the_reference_runs(tmp_path):
    page = (Path(__file__).parents[4] / "docs/reference/applications.md").read_text()
    (tmp_path / "credits.py").write_text(re.search(r"credits.py -->\n```python\n(.*?)```", page, re.DOTALL)[1])
    sandbox = Sandbox(["alice"], application=f"{tmp_path}/credits.py:Credits")
    sandbox.call("issue", by="alice", serial="B-1", batch={"tonnes": 100, "vintage": "2026-01-01"})
    rest = sandbox.call("retire", by="alice", serial="B-1", tonnes="2.5").value
    assert rest == {"tonnes": Decimal("97.5"), "vintage": date(2026, 1, 1), "standard": "forest"}
    assert sandbox.query("batches", owner="alice").value == {"B-1": rest}


def test_a_decorated_method_takes_a_model_with_a_time_in_both_processes(tmp_path):
    body = """
class Visit(BaseModel, frozen=True):
    time: datetime

def only(name):
    def decorate(method):
        @functools.wraps(method)
        def checked(self, ctx, *given, **named):
            if ctx.sender != Account.of_member(name):
                raise Reject("not_allowed")
            return method(self, ctx, *given, **named)
        return checked
    return decorate

class App(Application):
    @transaction
    @only("alice")
    def note(self, ctx: Context, visit: Visit) -> datetime:
        assert isinstance(visit.time, datetime)
        return visit.time
"""
    sandbox = Sandbox(["alice", "bob"], application=write(tmp_path / "a.py", IMPORTS + PYDANTIC + body))
    visit = {"time": "2027-03-01T09:30:00+01:00"}
    assert sandbox.call("note", by="alice", visit=visit).value == datetime(2027, 3, 1, 8, 30, tzinfo=UTC)
    with pytest.raises(Rejected, match="not_allowed"):
        sandbox.call("note", by="bob", visit=visit)


def test_a_proxy_refuses_what_is_no_call(silo):
    app = silo.app(Silo)
    with pytest.raises(InvalidInput, match="needs a signer"):
        app.lodge(LOT)
    for name in "lodgee", "move":
        with pytest.raises(AttributeError, match="has no transaction or query"):
            getattr(app, name)
    with pytest.raises(TypeError, match="one of them twice"):
        app.lot("L1", serial="L2")
    with pytest.raises(InvalidInput, match="already"):
        silo.call(Silo.lodge.prepare(LOT), by="alice", lot=LOT)
    result = silo.call(Silo.lodge.prepare(LOT), by="alice")
    assert (result.value, result.outcome.height) == (LOT, silo.height)
    with pytest.raises(P2PLedgerError, match="has succeeded, but its result does not fit"):
        Silo.lodge.prepare(LOT).decode({"serial": "L1"})


BERTHS = """
from typing import NamedTuple

class Berth(NamedTuple):
    pier: str
    metres: int

BERTHS = Table[int, Berth]("berth")

class App(Application):
    @transaction
    def moor(self, ctx: Context) -> Any:
        ctx.store["berth", 1] = Berth("north", 40)
        BERTHS.put(ctx, 2, Berth("north", 40))
        ctx.emit("moored", at=BERTHS.get(ctx, 1))
        return [ctx.store["berth", 1], ctx.store["berth", 2], BERTHS.get(ctx, 1)]
"""


def test_a_named_tuple_is_the_same_record_in_the_store_a_table_and_an_event(start):
    sandbox, plain = start(BERTHS), {"pier": "north", "metres": 40}
    assert sandbox.call("moor", by="alice").value == [plain] * 3
    assert sandbox.application_events()[0].fields == {"at": plain}


PRICES = """
class App(Application):
    @transaction
    def keep(self, ctx: Context, prices: list[Decimal]) -> None:
        ctx.store["prices"] = prices

    @transaction
    def count(self, ctx: Context) -> int:
        return len(ctx.store["prices"])
"""


def test_reading_a_row_pays_for_each_of_its_decimals(start):
    sandbox = start(PRICES)
    sandbox.call("keep", by="alice", prices=[7] * 3_000)
    assert 30_000 < sandbox.simulate_call("count", by="alice").steps < 33_000


HOSTILE = """
import decimal
CELLS = Table[tuple[str, int], int]("cell")
class App(Application):
    @transaction
    def keep(self, ctx: Context, rows: list[list[int]]) -> None:
        ctx.store["rows"] = rows
    @transaction
    def count(self, ctx: Context) -> int:
        return len(ctx.store["rows"])
    @transaction
    def ignore(self, ctx: Context, rows: list[list[int]]) -> None:
        pass
    @transaction
    def look_up(self, ctx: Context) -> int:
        visited = []
        class Key(tuple):
            def __iter__(self):
                visited.append(1)
                return super().__iter__()
        try:
            CELLS.get(ctx, Key([1] * 1_000))
        except ValueError:
            return len(visited)
    @transaction
    def names(self, ctx: Context) -> int:
        return len(vars(decimal)) + int(decimal.Decimal(0))
"""


def test_reading_a_large_row_pays_for_each_of_its_lists(start):
    sandbox = start(HOSTILE)
    sandbox.call("keep", by="alice", rows=[[]] * 8_000)
    assert 64_000 < sandbox.simulate_call("count", by="alice").steps < 66_000


def test_checking_arguments_is_limited_and_counts_towards_the_block(start):
    sandbox = start(HOSTILE)

    def send(count):
        arguments = msgpack.packb({"rows": [[]] * count})
        return sandbox.sign(
            [sandbox.operation("call_application", by="alice", method="ignore", arguments=arguments)], "alice"
        )

    result = sandbox.execute(sandbox.build([send(32_000 + each) for each in range(3)]))
    assert [each.code for each in result.receipts()] == [Reason.BAD_CALL, Reason.BAD_CALL, Reason.BLOCK_FULL]


def test_a_table_does_not_read_a_key_of_the_wrong_length(start):
    """No step would pay for that."""
    assert start(HOSTILE).call("look_up", by="alice").value == 0


def test_a_module_keeps_nothing_from_an_earlier_call(start):
    sandbox = start(HOSTILE)
    assert sandbox.call("names", by="alice").value == sandbox.call("names", by="alice").value
