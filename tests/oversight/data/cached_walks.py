"""Compares the tables that come through the cache with those derived from all history, on seeded walks.

    python -m tests.oversight.data.cached_walks --seeds 300

A walk trades, corrects and retires, closes its network, and withdraws and returns its readers' keys. Each kind of
reader repeats its query as the index grows. Meanwhile pieces are deleted, torn and damaged, scans are abandoned, and
at the end the index is pruned. The expected rows are derived without the cache, and with single reads of the index.
"""

from __future__ import annotations

import argparse
import random
import sys
from collections import Counter
from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass, replace
from itertools import groupby
from operator import itemgetter
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from p2pledger.market.features.settlement.indexes import open_instructions
from p2pledger.market.index.past import Past
from p2pledger.market.reading.readers import ENTITLED, READERS
from p2pledger.oversight.data import business, cache, revision, selected
from p2pledger.oversight.data.arrow import batch_of, values_of
from p2pledger.oversight.data.source import Selection, Source
from p2pledger.oversight.data.tables import TABLES, DataTable
from p2pledger.oversight.reports import bulk_state, instructions
from p2pledger.primitives.chain.transactions import SetPolicy
from p2pledger.primitives.errors import P2PLedgerError
from p2pledger.primitives.market.fails import AllocateBlock, SettlePart
from p2pledger.primitives.market.instructions import Affirm, Cancel, CorrectInstruction, Instruct, Origin, Settle
from p2pledger.primitives.market.netting import JoinMarket, PostCover, SetNetting
from p2pledger.primitives.market.offers import PlaceOffer, TakeOffer
from p2pledger.primitives.market.parties import Allocate, IssueClaim, RegisterAccount, RevokeClaim, TrustIssuer
from p2pledger.primitives.policies import Policy
from tests.market.closing import KEEPERS
from tests.market.index.fed_walk import ChainStage, FedNode, founded
from tests.market.market_world import BOND, CASH, SHARE, account
from tests.market.small_market import key
from tests.market.trading import dvp, instruct
from tests.market.walk import sides
from tests.market.walk.room import Room, SeededDice
from tests.market.walk.walker import Walker, cached_rows
from tests.oversight.reports.small_batches import small_batches

NETWORKS = (("pos", 0, 1), ("pos", 0, 1), ("pos", 0, 0), ("pos", 4, 1))
"""The engine, the rules version before an upgrade (0: none), and the days of retention (0: for ever)."""
READERS_BY_KIND = {
    "operator": [""],
    "supervisor": ["regulator", "auditor"],
    "keeper or issuer": ["csdc", "icbc", "issuer"],
    "broker or venue": ["broker", "dealer", "sse"],
    "investor": ["alice", "carol"],
    "withdrawn": ["bob", "auditor"],
}
TRADING = (
    *(Instruct, CorrectInstruction) * 2, Affirm, Cancel, Settle, SettlePart, AllocateBlock,
    SetNetting, JoinMarket, PostCover, PlaceOffer, TakeOffer, Allocate, RegisterAccount,
)  # fmt: skip
ROUNDS = 5


@dataclass(frozen=True)
class Query:
    kind: str
    table: DataTable
    filters: Selection


def walk(seed: int) -> tuple[ChainStage, list[int], str]:
    """Return a walk, the heights after which it is read, and the reader whose key is withdrawn in it."""
    stage = founded(*NETWORKS[seed % len(NETWORKS)]).again()
    stage.chain = list(stage.chain)
    room = Room(stage, SeededDice.of(seed))
    walker, stops, withdrawn = Walker(stage, room), [], room.pick(READERS_BY_KIND["withdrawn"])
    closes, withdraws = room.dice.below(3), 1 + room.dice.below(3)

    def send(operations, *signers):
        signed = stage.signed(operations, dict.fromkeys((*signers, "alice")), account("alice"))
        walker.send([(signed, tuple(operations))], room.now_ms)

    def set_key(name, signer):
        version = stage.books.account(account(withdrawn)).policy.version + 1
        send([SetPolicy(account(withdrawn), replace(Policy.of(key(name).public_key), version=version))], signer)

    for number in range(ROUNDS):
        if number == 1:
            walker.upgrade()
        for _ in range(2):
            walker.fill(TRADING)
            days = {"trade_day": room.today, "settle_day": room.today + room.dice.below(3)}
            trade = instruct(
                "sse", dvp("alice", room.pick(("bob", "carol"))), origin=Origin.VENUE, salted=room.salt(), **days
            )
            drawn = [[trade], *([sides.draw(room)] if stage.rules_version >= 9 else [])]
            walker.send([room.transaction(each) for each in drawn], room.moment_of_next_block())
        walker.fill()
        if room.one_in(2):
            walker.pause(room.pick((1, 1, 3, 40)))
        stops.append(stage.height)
        # A change of rights gets a stop of its own, at which nothing else has changed.
        if number == closes:
            for name, keeper in zip(KEEPERS, map(account, KEEPERS), strict=True):
                claim = IssueClaim(keeper, keeper, READERS, ENTITLED)
                send([TrustIssuer(account("csdc"), READERS, keeper, True), claim], "csdc", name)
        if number == withdraws:
            set_key("successor", withdrawn)
        elif number == ROUNDS - 1 and room.one_in(2):
            set_key(withdrawn, "successor")
        elif number == ROUNDS - 1:
            send([RevokeClaim(each, each, READERS) for each in map(account, KEEPERS)], *KEEPERS)
        stops.append(stage.height)
    return stage, sorted(set(stops)), withdrawn


def draw_queries(draw: random.Random, withdrawn: str) -> list[Query]:
    """Return a query of the trades for each kind of reader, and of two other tables for the operator and another."""
    queries, others = [], draw.sample([each for each in TABLES.values() if each.spans_blocks], 1)
    others += draw.sample([each for each in TABLES.values() if not each.spans_blocks or each.names_customers], 1)
    asked = [(kind, TABLES["trades"]) for kind in READERS_BY_KIND]
    asked += [(kind, table) for table in others for kind in ("operator", draw.choice(list(READERS_BY_KIND)[1:]))]
    for kind, table in asked:
        name = withdrawn if kind == "withdrawn" else draw.choice(READERS_BY_KIND[kind])
        asset, party = (
            draw.choice([b""] * 6 + [BOND, CASH]),
            draw.choice([b""] * 6 + [account("alice"), account("broker")]),
        )
        queries.append(Query(kind, table, Selection(0, 0, asset, party, key(name).public_key if name else b"", name)))
    return queries


@contextmanager
def single_reads() -> Iterator[None]:
    """Switch off what the derivation of trades does only for speed."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(business, "select", lambda *_: None)
        patch.setattr(instructions, "fetch_pointers", lambda *_: {})
        patch.setattr(bulk_state, "_MIN_BATCH", sys.maxsize)
        patch.setattr(bulk_state, "_READS_PER_PAGE", sys.maxsize)
        patch.setattr(bulk_state, "_READS_PER_INDEX_PAGES", sys.maxsize)
        patch.setattr(instructions, "open_candidates", lambda read: [each for each, _ in open_instructions(read)])
        patch.setattr(instructions, "may_be_novated_side", lambda found: found.row.origin is Origin.PARTY)
        yield


def expected_rows(past: Past, table: DataTable, selection: Selection) -> list | str:
    """Return a table's rows, or the code with which it is refused."""
    try:
        with single_reads():
            rows = list(table.rows(Source(past, selection)))
    except P2PLedgerError as error:
        return error.code
    return list(values_of(batch_of(table.columns, rows))) if rows else []


def cached_batches(past: Past, table: DataTable, selection: Selection) -> Iterator:
    """Read a table in pages of a few rows, so that pieces end within them and between them."""
    small = replace(table, page=3, history=table.history and replace(table.history, page=3))
    page = small if table.name.endswith("trades") else replace(table, page=100)
    return cache.Cache(past.index).batches(page, Source(past, selection), [each.name for each in table.columns])


def rows_from_cache(past: Past, table: DataTable, selection: Selection) -> list | str:
    try:
        return [row for batch in cached_batches(past, table, selection) for row in values_of(batch)]
    except P2PLedgerError as error:
        return error.code


def disturb(folder: Path, draw: random.Random) -> str:
    path = draw.choice(sorted(folder.iterdir()))
    data, fault = bytearray(path.read_bytes()), draw.choice(("deleted", "torn", "damaged"))
    if fault == "deleted" or not data:
        path.unlink()
    elif fault == "torn":
        path.write_bytes(data[: draw.randrange(len(data))])
    else:
        data[draw.randrange(len(data))] ^= 1 << draw.randrange(8)
        path.write_bytes(data)
    return fault


def count_shortcuts(patch: pytest.MonkeyPatch, counts: Counter[str]) -> None:
    """Also select whenever the index can, although a scan of so small a market is faster."""

    def select(*arguments):
        found = selected.select(*arguments)
        counts["selections"] += found is not None
        return found

    def revise(*arguments):
        batches = revision.revise(*arguments)
        counts["revisions of open trades" if batches else "refused revisions"] += 1
        return batches

    patch.setattr(cache, "revise", revise)
    patch.setattr(business, "select", select)
    patch.setattr(selected, "_COST", 0)


def follow_open_trades(node: FedNode, past: Past, stop: int, filters: Selection, draw: random.Random) -> None:
    """Read the open trades every few blocks up to ``stop``, so that each answer is a revision of the one before."""
    table = replace(TABLES["trades"], history=None)
    while node.height < stop:
        node.finalise(min(stop - node.height, draw.choice((1, 2, 5, 20))))
        node.catch_up()
        selection = replace(filters, last=node.height)
        assert rows_from_cache(past, table, selection) == expected_rows(past, table, selection), selection


def compare_selections(past: Past, opening: int, draw: random.Random) -> None:
    """Read the trades of some parties and of a security, for any period and without the cache."""
    table, parties = TABLES["trades"], draw.sample(("alice", "bob", "carol", "dave", "broker", "dealer"), 3)
    for asset, party in *((b"", account(name)) for name in parties), (draw.choice((BOND, SHARE)), b""):
        first, last = sorted(draw.choices(range(opening, past.index.height + 1), k=2))
        selection = Selection(draw.choice((first, opening)), draw.choice((last, past.index.height)), asset, party)
        rows = list(table.rows(Source(past, selection)))
        with single_reads():
            assert rows == list(table.rows(Source(past, selection))), selection


def by_height(rows: list) -> dict[int, list]:
    return {height: list(own) for height, own in groupby(rows, itemgetter(0))}


def compare_after_pruning(node: FedNode, past: Past, queries: list[Query], draw: random.Random) -> None:
    """A piece that was derived before the pruning knows more about a novated trade than the index does afterwards."""
    base = draw.randrange(node.height // 2, node.height)
    periods = [
        replace(query.filters, first=draw.choice((base, base + 1, base + 1)), last=node.height) for query in queries
    ]
    before = [expected_rows(past, query.table, each) for query, each in zip(queries, periods, strict=True)]
    while node.index.prune(base):
        pass
    for query, selection, whole in zip(queries, periods, before, strict=True):
        found, expected = rows_from_cache(past, query.table, selection), expected_rows(past, query.table, selection)
        if found != expected:
            assert query.table.name.endswith("trades"), (query, selection)
            assert list is type(found) is type(expected), (query, selection)
            found, expected, whole = map(by_height, (found, expected, whole))
            for height in {*found, *expected, *whole}:
                assert found.get(height) in (expected.get(height), whole.get(height)), (query, selection)


def compare(seed: int, directory: Path) -> Counter[str]:
    """Run one walk, and return what occurred in it."""
    with cached_rows():
        stage, stops, withdrawn = walk(seed)
    draw, counts, folder = random.Random(seed), Counter[str](walks=1), directory / "index" / cache.CACHE_FOLDER
    queries = draw_queries(draw, withdrawn)
    opening = founded(*NETWORKS[seed % len(NETWORKS)]).height if draw.randrange(8) else 0  # Its blocks are costly.
    with (
        pytest.MonkeyPatch.context() as patch,
        closing(FedNode(directory, stage)) as node,
        closing(Past.beside(directory)) as past,
    ):
        patch.setattr(cache, "PIECE_ROWS", draw.choice((1, 4, 30, 1_000)))
        if seed % 4:
            small_batches(patch)
        count_shortcuts(patch, counts)
        node.finalise(founded(*NETWORKS[seed % len(NETWORKS)]).height)
        node.catch_up()
        for stop in stops:
            follow_open_trades(node, past, stop, queries[0].filters, random.Random(stop))
            for query in queries:
                if query.kind != "withdrawn" and draw.randrange(3):
                    continue
                first, last = sorted(draw.choices(range(stop + 1), k=2)) if not draw.randrange(4) else (opening, stop)
                selection = replace(query.filters, first=first, last=last)
                expected = expected_rows(past, query.table, selection)
                if isinstance(expected, list) and not draw.randrange(8):
                    next(cached_batches(past, query.table, selection), None)
                    counts["abandoned scans"] += 1
                for _ in range(draw.choice((1, 2))):
                    assert rows_from_cache(past, query.table, selection) == expected, (query, selection)
                    counts["answers"] += 1
                    if not draw.randrange(6) and folder.exists() and any(folder.iterdir()):
                        counts[f"{disturb(folder, draw)} pieces"] += 1
                if query.table.name == "trades" and isinstance(expected, list):
                    is_limited = Source(past, selection).scope is not None
                    counts[f"trades of a {'limited ' * is_limited}{query.kind} reader"] += len(expected)
        counts["retiring blocks"] = sum(bool(node.index.retirement(at)) for at in range(1, node.height + 1))
        names = expected_rows(past, TABLES["transactions"], Selection(opening, node.height))
        counts["corrections"] = sum("correct_instruction" in row[6] and row[8] == "ok" for row in names)
        for row in expected_rows(past, TABLES["trades"], Selection(opening, node.height)):
            counts[f"{row[-3]} trades"] += 1
        compare_selections(past, opening, random.Random(seed))
        compare_after_pruning(node, past, [queries[0], *draw.sample(queries[1:], 2)], draw)
    return counts


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seeds", type=int, default=300)
    parser.add_argument("--first-seed", type=int, default=0)
    options, counts = parser.parse_args(), Counter[str]()
    for seed in range(options.first_seed, options.first_seed + options.seeds):
        with TemporaryDirectory() as folder:
            try:
                counts += compare(seed, Path(folder) / "node")
            except Exception as error:
                error.add_note(f"To repeat it: --first-seed {seed} --seeds 1")
                raise
    print(*(f"{count:>9,} {name}" for name, count in sorted(counts.items())), "no difference", sep="\n")
    return 0


if __name__ == "__main__":
    sys.exit(main())
