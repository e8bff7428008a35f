"""Compares the answers about one party, asset or period with those from all history, on seeded walks over the market.

    python -m tests.oversight.reports.selections --seeds 300

Each walk is indexed, in every third one at first as release 0.7.0 does. Its questions are asked in the open network
and in a closed one, by each kind of reader, for random periods. The expected answers come from the same index without
its postings, lists and bulk reads, and those of audit trails from executing the blocks again.
"""

from __future__ import annotations

import argparse
import random
import sys
from collections import Counter
from contextlib import closing
from math import inf
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import Asset, Table
from p2pledger.market.conditions.claims import Claim, topic_key
from p2pledger.market.conditions.parties import SubAccount, sub_accounts_of
from p2pledger.market.features.corporate_actions import forecast
from p2pledger.market.features.settlement.views import selection
from p2pledger.market.features.settlement.views.reports import matched_legs
from p2pledger.market.index.past import Past
from p2pledger.market.index.reader import IndexReader
from p2pledger.market.index.runs import NEWEST
from p2pledger.market.index.store import Index
from p2pledger.market.reading import access
from p2pledger.market.reading.readers import ENTITLED, READERS, is_closed, keepers_of
from p2pledger.oversight.reports import bulk_state, valued_exposure, venues
from p2pledger.oversight.reports.exposure import exposures
from p2pledger.oversight.reports.fails import fails
from p2pledger.oversight.reports.names import party_text
from p2pledger.oversight.reports.trades import trades
from p2pledger.oversight.reports.trail.replay import evidence_of, replay, trail
from p2pledger.oversight.reports.trail.selected import activity_of
from p2pledger.oversight.reports.trail.steps import step_of
from p2pledger.oversight.reports.trail.subject import subject_of
from p2pledger.primitives.chain.transactions import Issue, Transfer
from p2pledger.primitives.market.fails import AllocateBlock, Allocation, SettlePart
from p2pledger.primitives.market.instructions import Instruct
from p2pledger.primitives.market.netting import NETTING_OPERATIONS
from p2pledger.primitives.market.offers import PlaceOffer, TakeOffer
from p2pledger.primitives.responses.matching import NOVATED
from p2pledger.primitives.responses.open_trades import QUEUES
from p2pledger.services.web.attention import attention
from p2pledger.services.web.instructions import due, exceptions
from p2pledger.services.web.ladder import ladder
from p2pledger.services.web.read_context import ReadContext
from tests.market.index.contents import small_runs
from tests.market.index.fed_walk import NETWORKS, NODE_KEY, FedNode, founded
from tests.market.market_world import BOND, CASH, SHARE, account
from tests.market.small_market import altered, key
from tests.market.walk import episodes
from tests.market.walk.books.auditor import Auditor
from tests.market.walk.room import PEOPLE, Room, SeededDice
from tests.market.walk.sessions import draw_session
from tests.market.walk.tally import Tally
from tests.market.walk.walker import Walker, cached_rows
from tests.oversight.reports.small_batches import small_batches

TRADING = (*[Instruct] * 6, Transfer, PlaceOffer, TakeOffer, AllocateBlock, SettlePart, *NETTING_OPERATIONS)
OTHER_READERS = ("regulator", "csdc", "issuer", "broker", "sse", "stranger")
"""With the node's operator and the people, these are all kinds of reader."""
PARTIES = (*PEOPLE, *PEOPLE, "broker", "dealer", "issuer", "sse", "operator", "csdc")


class WithoutSelections(IndexReader):
    subjects_from = postings_from = NEWEST


def allocated_trade(episode):
    """A block trade is allocated to two other parties, which settle at different times."""
    seller, buyer, other = episode.parties
    made, affirmed = episode.trade(seller, buyer, 1_000, episode.day + episode.room.pick((0, 1)))
    shares = Allocation(other, 400), Allocation(account("dealer"), 600)
    episode.send(0, made, affirmed, AllocateBlock(made.id, buyer, episode.asset, shares, (seller,)))
    episode.send(0, Issue(episode.asset, seller, 400), Transfer(buyer, account("dealer"), CASH, 2_000))
    episode.send(episode.at(1, 9), Issue(episode.asset, seller, 600))
    episode.critical_ms.append(episode.at(0, 14))
    episode.send(episode.at(1, 15))


def walked(seed, steps):
    stage = founded(*NETWORKS[seed % len(NETWORKS)]).again()
    stage.chain, stage.auditor = list(stage.chain), Auditor(stage.version) if stage.rules_version >= 4 else None
    room = Room(stage, SeededDice.of(seed))
    walker = Walker(stage, room, Tally())
    with cached_rows():
        for _ in range(steps // 20):
            walker.fill(TRADING)
        walker.upgrade()
        business = room.pick((allocated_trade, episodes.own_sides, episodes.own_sides, episodes.chain, episodes.cycle))
        episode = episodes.draw_episode(room, business, [room.pick((episodes.reorganisation, episodes.freeze))])
        for _ in walker.play(episode, kinds=()):
            pass
        if room.one_in(3):
            for _ in walker.trade(draw_session(room)):
                pass
        for _ in range(steps // 10):
            walker.fill(TRADING) if room.one_in(3) else walker.fill()
            walker.be_careless() if room.one_in(4) else walker.wait()
        if stage.genesis.parameters.retention_days:
            walker.pause(3)
    return stage, episode.asset


def closed(version):
    for keeper in keepers_of(Books(version)):
        version = altered(version, Table.CLAIMS, keeper + topic_key(READERS) + keeper, Claim(ENTITLED, 0, 0).encode())
    assert is_closed(Books(version))
    return version


def write_index(node, draw, *, is_upgraded):
    def advance(height):
        while node.height < height:
            node.finalise(min(draw.choice((1, 5, 40)), height - node.height))
            node.catch_up()
            if draw.randrange(4) == 0:
                node.restart_index()

    if is_upgraded:  # The earlier release runs first, or in between after a downgrade.
        start, end = sorted((draw.choice((0, draw.randrange(len(node.chain)))), draw.randrange(len(node.chain))))
        advance(start)
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(Index, "_add_lists", lambda self, packed: packed)
            advance(end)
        node.restart_index()
    advance(len(node.chain))


class Questions:
    """Asks both indexes. ``counts`` has the lines that were compared, by kind."""

    def __init__(self, node, readers, draw, counts):
        self.node, self.readers, self.draw, self.counts = node, readers, draw, counts
        self.blocks = list(replay(self.past(readers[0], node.version), node.height))

    def past(self, index, rights):
        return Past(self.node.genesis, NODE_KEY.public_key, self.node.finals, index, lambda: rights)

    def require_equal(self, kind, found, expected, *about):
        differences = [each for each in (*found, *expected) if (each in found) != (each in expected)]
        assert list(found) == list(expected), (kind, about, len(found), len(expected), differences[:2])
        self.counts[kind] += len(found)

    def ask(self, name, rights, asset):
        draw, newest = self.draw, self.node.height
        last = draw.choice((newest, newest, draw.randint(newest // 3, newest)))
        after = draw.choice((0, 0, draw.randrange(last), draw.randrange(last)))
        reader = key(name).public_key if name else NODE_KEY.public_key
        contexts = [
            ReadContext(self.past(index, rights), last, until_s=inf, config=self.node.config, key=reader, session=name)
            for index in self.readers
        ]
        read = contexts[0].read
        sub_accounts = [row_key[1:33] for row_key, _ in read.books.rows(SubAccount)]
        party = account(name) if name in PARTIES and draw.randrange(3) else account(draw.choice(PARTIES))
        assets = [each for each in (asset, asset, BOND, SHARE, CASH) if read.books.row(Asset, each)]
        asset = draw.choice(assets)[: draw.choice((12, 16))]

        def compare(kind, answer, *about):
            found = list(answer(contexts[0]))
            with pytest.MonkeyPatch.context() as patch:
                patch.setattr(venues, "may_have_failed", lambda status: True)
                patch.setattr(valued_exposure, "_FEW_PARTIES", -1)
                patch.setattr(selection, "_MIN_FILTERED", sys.maxsize)
                patch.setattr(access, "_TASKS_AT_ONCE", 10**6)
                patch.setattr(forecast, "matched_legs", all_matched_legs)
                patch.setattr(bulk_state, "_MIN_BATCH", sys.maxsize)
                patch.setattr(bulk_state, "_READS_PER_PAGE", sys.maxsize)
                patch.setattr(bulk_state, "_READS_PER_INDEX_PAGES", sys.maxsize)
                self.require_equal(kind, found, list(answer(contexts[1])), name, after, last, *about)

        wanted = draw.choice(({"party": party}, {"party": draw.choice([party, *sub_accounts])}))
        for filters in wanted, {"asset": asset}:
            options = {**filters, "newest_first": bool(draw.randrange(2)), "has_labels": True}
            compare("trades", lambda each, options=options: trades(each.past, each.read, after, **options), options)
        compare("fails", lambda each: fails(each.past, each.read, after if after % 3 != 1 else None))
        compare("venues", lambda each: venues.venue_times(each.past, each.read, after))
        for who in b"", party:
            compare("exceptions", lambda each, who=who: all_pages(exceptions, each, who), who)
        for kind in "failing_instruction", "blocked_instruction":
            compare("attention", lambda each, kind=kind: attention(each, kind, 1_000).lines, kind)
        compare("exposures", lambda each: exposures(each.read))
        if read.scope.may_read(party) and read.books.account(party):
            compare_desk(compare, party, draw)
        if read.books.row(Asset, CASH):
            compare("flagged parties", lambda each: valued(each.read, party).members, party)
        people = [account(each) for each in PEOPLE if read.scope.may_read(account(each))]
        if people:
            compare_desk(compare, draw.choice(people), draw)
        whole = exposures(read)
        expected = [each for each in whole if each.asset.startswith(asset)]
        self.require_equal("exposures", exposures(read, asset=asset), expected, name, last, asset)
        if not any(sub_accounts_of(read.books, party)):  # A customer's own report shows its sub-accounts as its own.
            expected = [each for each in whole if party_text(read.known, party) in (each.creditor, each.debtor)]
            self.require_equal("exposures", exposures(read, party=party), expected, name, last, party)
        subjects = [subject_of(read.books, "instrument", [asset])]
        if read.scope.may_read(party):
            subjects.append(subject_of(read.books, "party", read.accounts(party)))
        subject = draw.choice(subjects[-1:] * 2 + subjects)
        if activity_of(self.readers[0], subject, after, last):
            evidence = filter(None, (evidence_of(block, subject, read) for block in self.blocks[after:last]))
            expected = [step_of(each, read.scope, subject) for each in evidence]
            found = list(trail(contexts[0].past, read, subject, after))
            self.require_equal("steps of trails", found, expected, name, after, last, subject.name)
            self.counts["refusals in trails"] += sum(bool(each.refusal) for step in found for each in step.actions)

    def count_business(self):
        index, counts = self.readers[0], self.counts
        for _, _, row in index.rows_between(Table.INSTRUCTIONS, 1, index.height):
            counts["retired instructions"] += row is None
            counts["novations"] += NOVATED.encode() in (row or b"")
        statuses = [entry[5:7] for _, entry in index.status_events(1, index.height)]
        counts["late settlements"] += sum(old[:7] == "failing" and new == "settled" for old, new in statuses)


def valued(read, party):
    return valued_exposure.valued_exposure(read, exposures(read, party=party), CASH)


def compare_desk(compare, party, draw):
    days = draw.choice((1, 2, 5, 90))
    compare("tasks", lambda each: each.view("tasks", party).lines, party)
    compare("cash ladders", lambda each: [ladder(each, party, days)], party, days)
    compare("due trades", lambda each: all_pages(due, each, party), party)
    compare("breaks", lambda each: each.view("trade_breaks", party, b"").lines, party)
    for queue in QUEUES:

        def trades_in(context, who, after, limit, queue=queue):
            return context.view("open_trades", who, queue, after, limit)

        compare(f"trades in the queue {queue}", lambda each, ask=trades_in: all_pages(ask, each, party), party)


def all_matched_legs(read, accounts, assets):
    return matched_legs(read, accounts, {asset for asset, _ in read.books.rows(Asset)})


def all_pages(ask, context, party):
    page = ask(context, party, b"", 3)
    yield from page.lines
    while page.next:
        page = ask(context, party, page.next, 3)
        yield from page.lines


def compare(seed, steps, directory):
    """Run one walk, and return what was compared in it."""
    (stage, asset), draw, counts = walked(seed, steps), random.Random(seed), Counter({"walks": 1})
    with pytest.MonkeyPatch.context() as patch:
        if seed % 2:
            small_runs(patch)
        if seed % 5:
            small_batches(patch)
        with closing(FedNode(directory, stage)) as node:
            write_index(node, draw, is_upgraded=seed % 3 == 2)
            with closing(WithoutSelections(node.index.path.parent, stage.genesis.network_id)) as plain:
                questions, rights = Questions(node, (node.index, plain), draw, counts), closed(node.version)
                questions.count_business()
                for name in "", draw.choice(PEOPLE):
                    questions.ask(name, node.version, asset)
                for name in draw.choice(PEOPLE), *draw.sample(OTHER_READERS, 2):
                    questions.ask(name, rights, asset)
    return counts


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seeds", type=int, default=300)
    parser.add_argument("--first-seed", type=int, default=0)
    parser.add_argument("--steps", type=int, default=80, help="about half the random transactions of a walk")
    options, counts, failed = parser.parse_args(), Counter[str](), 0
    for seed in range(options.first_seed, options.first_seed + options.seeds):
        with TemporaryDirectory() as folder:
            try:
                counts += compare(seed, options.steps, Path(folder) / "node")
            except AssertionError as error:
                failed += 1
                print(f"--first-seed {seed} --seeds 1 --steps {options.steps}: {error}"[:3_000], flush=True)
    print(", ".join(f"{count:,} {name}" for name, count in sorted(counts.items())), f"and {failed} differences")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
