"""A question about one party or security reads as much of the index beside many trades of others as beside few."""

from collections import Counter
from contextlib import closing
from math import inf

import pytest

from p2pledger import core
from p2pledger.engine.directory.config import load_config
from p2pledger.market.features.settlement import indexes
from p2pledger.market.features.settlement.rows import InstructionRow
from p2pledger.market.index import packed_layer
from p2pledger.market.index.past import Past
from p2pledger.market.index.queries import Queries
from p2pledger.market.index.reader import PastState
from p2pledger.oversight.data import selected
from p2pledger.oversight.data.source import Selection, Source
from p2pledger.oversight.data.tables import TABLES
from p2pledger.oversight.reports import workload
from p2pledger.oversight.reports.pairing import Pairing
from p2pledger.oversight.reports.trail.replay import trail
from p2pledger.oversight.reports.trail.subject import find_subject
from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.market.instructions import Affirm, Instruct, Leg, Origin
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.text.dates import DAY_MS
from p2pledger.services.web import decisions, instructions, ladder, reports
from p2pledger.services.web.read_context import ReadContext
from tests.market.index.fed_walk import NETWORKS, NODE_KEY, FedNode, founded
from tests.market.market_world import BOND, CASH, SHARE, account
from tests.market.walk.stage import LEAST_FEE

pytestmark = pytest.mark.slow

ALICE, DAVE = account("alice"), account("dave")
MONEY = asset_text(CASH)
QUESTIONS = {
    "a party's trades": lambda context: reports.feed(context, party=DAVE).lines,
    "a security's trades": lambda context: reports.feed(context, asset=asset_text(SHARE)).lines,
    "a party's exposure": lambda context: reports.exposure_report(context, party=DAVE).lines,
    "a security's exposure": lambda context: reports.exposure_report(context, asset=asset_text(SHARE)).lines,
    "a party's valued exposure": lambda context: reports.valued_exposure_report(context, MONEY, party=DAVE).lines,
    "a party's table of trades": lambda context: table_of_trades(context, party=DAVE),
    "a security's table of trades": lambda context: table_of_trades(context, asset=SHARE),
    "exceptions": lambda context: instructions.exceptions(context).lines,
    "fails": lambda context: reports.fails_report(context, first="1").lines,
    "venues": lambda context: [reports.venues_report(context)],
    "the page of reports": lambda context: quick_reports(context),
    "a party's trail": lambda context: trail_of(context, "dave"),
    "a firm's decisions": lambda context: [decisions.decisions(context, ALICE)],
    "a party's due trades": lambda context: instructions.due(context, DAVE).lines,
    "an instruction by its reference": lambda context: [instructions.instruction(context, "T-0")],
    "a party's instructions": lambda context: instructions.instructions(context, DAVE).lines,
    "a party's tasks": lambda context: context.view("tasks", DAVE).lines,
    "own sides": lambda context: [context.view("own_sides", DAVE, "A-17")],
}
FIRM_QUESTIONS = {
    "first due trade": lambda context: instructions.due(context, ALICE, limit=1).lines,
    "cash ladder of a week": lambda context: ladder.ladder(context, ALICE, 7).lines,
    "breaks": lambda context: [instructions.trade_breaks(context, ALICE)],
    "queue of fails": lambda context: [context.view("open_trades", ALICE, "fails", b"", 100)],
}
"""These read index entries and task keys of Alice's other open trades, but not their rows."""
BULK_QUESTIONS = {
    "a firm's tasks": lambda context: [context.view("tasks", ALICE)],
    "a firm's cash ladder": lambda context: ladder.ladder(context, ALICE).lines,
    "the market's exposure": lambda context: reports.exposure_report(context).lines,
}
"""These read all of Alice's open trades."""
OTHER_QUESTIONS = {
    "the newest trade": lambda context: reports.feed(context, limit=1).lines,
    "breaks in a node's state": lambda context: [breaks_without_list(context)],
}


def breaks_without_list(context):
    context.read.hindered_tasks = lambda after: None
    return instructions.trade_breaks(context, ALICE)


def quick_reports(context):
    """The market has one fail, no venue's instruction, and too many open trades."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(workload, "MAX_RECORDS", 10)
        with pytest.raises(InvalidInput) as refusal:
            reports.exposure_report(context, only_quick=True)
        assert refusal.value.code == "too_many_rows"
        assert reports.exposure_report(context, party=DAVE, only_quick=True).lines
        patch.setattr(workload, "MAX_RECORDS", 0)
        with pytest.raises(InvalidInput) as refusal:
            reports.fails_report(context, only_quick=True)
        assert refusal.value.hint == "Omit only_quick", "a first day would add the fails that have ended"
        patch.setattr(workload, "MAX_RECORDS", 10)
        return [*reports.fails_report(context, only_quick=True).lines, reports.venues_report(context, only_quick=True)]


def table_of_trades(context, **filters):
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(selected, "_COST", 0)
        return list(TABLES["trades"].rows(Source(context.past, Selection(0, context.height, **filters))))


def trail_of(context, name):
    return list(trail(context.past, context.read, find_subject(context.read, name, past=context.past)))


def market_with(blocks_of_others):
    """Dave has a settled, an open and a failing trade and a refused transfer. Others trade 40 times in each block."""
    stage = founded(*NETWORKS[2]).again()
    stage.chain, stage.checked, today = list(stage.chain), False, stage.now_ms // DAY_MS

    def send(transactions, *signers, after_ms=1_000):
        signed = [
            (stage.signed(each, signers, account(signers[0]), max_fee=2 * LEAST_FEE), each) for each in transactions
        ]
        outcome = stage.block(signed, stage.now_ms + after_ms)
        return [outcome.receipt(at).succeeded for at in range(len(signed))]

    def trade(number, seller, buyer, asset, quantity, days):
        legs = Leg(account(seller), account(buyer), asset, quantity), Leg(account(buyer), account(seller), CASH, 1)
        terms = f"T-{number}", today, today + days, "", 0, 2, legs
        made = Instruct(account(seller), number.to_bytes(16), Origin.PARTY, account(buyer), *terms)
        return made, Affirm(made.id, account(buyer), made.digest)

    own = [trade(number, "dave", "carol", SHARE, *each) for number, each in enumerate(((1, 1), (1, 30), (10**6, 1)))]
    assert send([*own, (Transfer(DAVE, account("carol"), CASH, 10**9),)], "dave", "carol") == [True] * 3 + [False]
    for block in range(1, blocks_of_others + 1):
        others = [trade(40 * block + at, "alice", "bob", BOND, 1, 30 if at % 2 else 1) for at in range(40)]
        assert all(send(others, "alice", "bob"))
    send([], after_ms=(today + 2) * DAY_MS - stage.now_ms - 1_000)
    for _ in range(60):
        send([], after_ms=1)
    return stage


def costs_in(directory, blocks_of_others):
    """Return each question's number of lines, and the rows, events, blocks and SQL statements that it has read."""
    counts, costs = Counter(), {}

    def count(owner, name, kind, size=lambda _: 1):
        def counted(*arguments, **options):
            counts[kind] += size(found := call(*arguments, **options))
            return found

        call = getattr(owner, name)
        patch.setattr(owner, name, counted)

    with closing(FedNode(directory, market_with(blocks_of_others))) as node, pytest.MonkeyPatch.context() as patch:
        node.finalise(len(node.chain))
        node.catch_up()
        count(PastState, "get", "rows")
        count(PastState, "scan", "rows", len)
        count(packed_layer.PackedLayer, "rows_at", "rows", len)
        count(packed_layer.PackedLayer, "rows_beginning", "rows", len)
        count(packed_layer, "decode_events", "events", len)
        count(packed_layer, "status_events_in", "events", len)
        count(InstructionRow, "decode", "trade rows")
        count(Pairing, "of_instruction", "priced trades")
        count(indexes, "participants_of", "lists of participants")
        count(core, "scan_batch", "batches")
        count(Queries, "rows", "round trips")
        for name, ask in (QUESTIONS | FIRM_QUESTIONS | BULK_QUESTIONS | OTHER_QUESTIONS).items():
            past = Past(node.genesis, NODE_KEY.public_key, node.finals, node.index)
            context = ReadContext(past, node.height, until_s=inf, config=load_config(directory))
            counts.clear()
            costs[name] = len(ask(context)), counts.copy()
    return costs


@pytest.fixture(scope="module")
def costs(tmp_path_factory):
    return [costs_in(tmp_path_factory.mktemp("node"), blocks) for blocks in (2, 20)]


@pytest.mark.parametrize("question", QUESTIONS)
def test_ten_times_the_trades_of_others_cost_nothing(costs, question):
    (lines, few), (lines_beside_many, many) = (each[question] for each in costs)
    assert lines == lines_beside_many > 0
    assert (many["events"], many["batches"]) == (few["events"], few["batches"])
    assert many["rows"] <= few["rows"] + 10, "pages of the state's indexes split"
    assert many["round trips"] <= 2 * few["round trips"] + 30, "a row is sought in a few more sorted runs"


@pytest.mark.parametrize("question", FIRM_QUESTIONS)
def test_a_firms_other_open_trades_are_not_read(costs, question):
    (lines, few), (lines_beside_many, many) = (each[question] for each in costs)
    assert lines == lines_beside_many > 0
    assert many["trade rows"] == few["trade rows"]
    assert many["round trips"] <= 2 * few["round trips"] + 30


@pytest.mark.parametrize("question", BULK_QUESTIONS)
def test_open_trades_share_their_round_trips(costs, question):
    (_, few), (lines, many) = (each[question] for each in costs)
    further_trades = 18 * 20
    assert lines > 0
    assert many["rows"] > few["rows"] + further_trades
    assert many["trade rows"] >= few["trade rows"] + further_trades
    assert many["round trips"] < few["round trips"] + further_trades


def test_a_page_of_the_feed_prices_only_its_own_trades(costs):
    """The second trade tells that there is a next page."""
    for lines, counts in (each["the newest trade"] for each in costs):
        assert (lines, counts["priced trades"]) == (1, 2)


def test_breaks_in_a_nodes_state_read_only_the_row_of_a_matched_trade(costs):
    (_, few), (_, many) = (each["breaks in a node's state"] for each in costs)
    assert many["trade rows"] > few["trade rows"]
    assert many["lists of participants"] == 0
