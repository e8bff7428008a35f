"""Trading on a real cluster in a closed network, each party with only its own key: commands and libraries."""

import asyncio
import csv
import json
import re
import shutil
from decimal import Decimal

import pytest

from p2pledger import aio, sync
from tests.cluster.nodes import PROCESSES

FUND, CASH = "CNE100000015@CSDC", "CNY@ICBC"


@pytest.mark.slow
def test_a_venue_and_two_brokers_trade_with_their_own_keys(p2pledger, tmp_path):
    folder, keys = tmp_path / "cluster", tmp_path / "keys"
    with sync.Cluster(3, seed=7, directory=folder, index=True, processes=PROCESSES), sync.connect(folder) as everybody:
        everybody.market.define(asset=FUND, kind="security", decimals=2, issuer="CSDC", name="Fund").check()
        everybody.market.issue(asset=FUND, target="broker-2", amount=1_000).check()
        everybody.market.set_venue(by="CSDC", asset=FUND, venue="VENUE-A", on=True).check()
        for keeper in ("CSDC", "CCDC"):
            everybody.market.trust_issuer(by=keeper, topic="readers", issuer=keeper, on=True).check()
            everybody.market.issue_claim(issuer=keeper, subject=keeper, topic="readers", value="entitled").check()
        shutil.copytree(folder / "keys", keys)

        def as_only(member):
            for path in (folder / "keys").glob("*.json"):
                path.unlink()
            shutil.copy(keys / f"{member}.json", folder / "keys")

        def run(member, line, code=0):
            as_only(member)
            done = p2pledger(*line.split(), "--directory", folder)
            assert done.code == code, done
            return done.talk if code else done.data

        def rows(member, line):
            return list(csv.DictReader(run(member, f"{line} --csv --as {member}").lstrip("\ufeff").splitlines()))

        terms = f"--security {FUND} --money {CASH} --tick 0.1 --lot 0.5 --timetable="
        run("VENUE-A", f"book set --venue VENUE-A --symbol FUND {terms}")
        draft = tmp_path / "ask.draft"
        for line in (f"book sell broker-2 FUND 10.5 --price 20.1 --draft {draft}", f"draft show {draft}"):
            assert re.search(rf"book +FUND@VENUE-A: {FUND} for {CASH}\n.*\n +quantity +10.50\n", run("broker-2", line))
        assert "open: 0.00 of 10.50" in run("broker-2", "book sell broker-2 FUND 10.5 --price 20.1 --reference S-1")
        bought = json.loads(run("broker-1", "book buy broker-1 FUND@VENUE-A 4 --market --price 21 --json"))
        assert (bought["order"]["order"], bought["order"]["value"]) == (bought["object"], "80.40")
        assert "filled: 4.00 of 4.00 filled for 80.40" in run("broker-1", f"book order {bought['object'][:8]}")
        assert "tick 0.1" in run("broker-1", "book buy broker-1 FUND 1 --price 20.15", 1)
        assert "may not read" in run("broker-1", "book orders --book FUND --as broker-1", 2)
        assert "4.00 of 12.00" in run("broker-2", "book replace S-1 --by broker-2 --quantity 12 --gtc")
        [line] = rows("VENUE-A", "book orders --book FUND")
        assert [line[name] for name in ("account", "price", "in_force", "reference")] == [
            "broker-2",
            "20.1",
            "gtc",
            "S-1",
        ]
        [line] = rows("broker-1", f"book show FUND --at {bought['height']}")
        assert (line["ask"], line["ask_quantity"], line["bid"]) == ("20.1", "6.50", "")
        run("VENUE-A", "book halt FUND --reason news")
        assert "book FUND is halted (news)" in run("VENUE-A", "party tasks VENUE-A")
        [line] = rows("broker-1", "book list")
        assert (line["book"], line["phase"], line["last"]) == ("FUND@VENUE-A", "continuous, halted", "20.1")
        run("VENUE-A", f"book resume {line['id'][:16]}")
        run("VENUE-A", "book phase FUND call")
        run("VENUE-A", "book admit --venue VENUE-A --party broker-1")
        assert rows("VENUE-A", "book members VENUE-A") == [{"member": "broker-1"}]

        as_only("broker-1")
        with sync.connect(folder, member="broker-1") as ledger:
            outcome = ledger.buy("broker-1", "FUND", Decimal("9.5"), price="20.3", expires_ms="1h", once="B-2").check()
            assert (outcome.order.id, outcome.order.remaining) == (outcome.made, Decimal("9.5"))
            assert ledger.buy("broker-1", "FUND", 1, market=True).order is None
            depth = ledger.depth("FUND")
            assert ledger.book(depth.book.id) == depth.book
            assert (depth.indicative.price, depth.indicative.volume, depth.bids[0].count) == (Decimal("20.3"), 8, 1)
            assert (depth.book.name, depth.book.lowest, depth.book.trades) == ("FUND@VENUE-A", None, 1)
        assert "8.00 at 20.3, buy surplus 1.50" in run("broker-1", "book show FUND")

        async def reprice_and_cancel():
            async with aio.connect(folder, member="broker-1") as ledger:
                new = (await ledger.replace_trading_order(outcome.made, price=19)).order
                assert (new.price, new.quantity, new.expires_ms) == (19, Decimal("9.5"), outcome.order.expires_ms)
                assert await ledger.trading_orders("broker-1") == [new]
                assert (await ledger.trading_order(outcome.made[:10])).status == "replaced"
                assert (await ledger.cancel_trading_order(new.id)).order.status == "cancelled"
                assert [each.best_bid for each in await ledger.books(venue="VENUE-A")] == [None]

        asyncio.run(reprice_and_cancel())
        assert "cancelled: 4.00 of 12.00" in run("broker-2", "book cancel S-1 --by broker-2")

        for line in (
            "sell broker-2 FUND 1 --price 30",
            "sell broker-2 FUND 2 --price 31",
            "buy broker-2 FUND 1 --price 5",
        ):
            run("broker-2", f"book {line}")
        run("VENUE-A", "book phase FUND locked_call")
        assert run("broker-2", "book cancel-all broker-2", 1).count("was not cancelled: book_closed") == 3
        run("VENUE-A", "book phase FUND call")
        assert "Write buy or sell" in run("broker-2", "book cancel-all broker-2 --side both", 2)
        assert "name a party, a book" in run("broker-2", "book cancel-all", 2)
        assert "cancelled 2 trading orders" in run("broker-2", "book cancel-all broker-2 --book FUND --side sell")
        assert [line["side"] for line in rows("VENUE-A", "book orders --book FUND")] == ["buy"]
        assert len(json.loads(run("VENUE-A", "book cancel-all --book FUND --by VENUE-A --json"))["cancelled"]) == 1
        assert "cancelled 0 trading orders" in run("broker-2", "book cancel-all broker-2")

        as_only("VENUE-A")
        with sync.connect(folder, member="VENUE-A") as ledger:
            book = {"venue": "VENUE-A", "symbol": "KEPT", "security": FUND, "money": CASH, "lot": 100}
            terms = {"buy_lot": 200, "quoted_per": 100, "reference_price": 99, "price_limit": "10%"}
            more = {"auction_rule": "xetra", "members_only": True, "timetable": "00:00 call, 23:59 call"}
            ledger.market.set_book(**book, **terms, **more, tick="0.25").check()
            before = ledger.book("KEPT")
            ledger.market.set_book(**book, tick="0.05").check()
            after = ledger.book("KEPT")
            assert (after.tick, after.lowest, after.highest) == (Decimal("0.05"), Decimal("89.1"), Decimal("108.9"))
            assert (after.buy_lot, after.quoted_per, after.auction_rule) == (200, 100, "xetra")
            assert after.members_only
            assert 0 not in (before.next_phase_ms, after.next_phase_ms)
            ledger.market.set_book(**book, tick="0.05", price_limit="0%", members_only=False, timetable="").check()
            after = ledger.book("KEPT")
            assert (after.lowest, after.members_only, after.next_phase_ms, after.buy_lot) == (None, False, 0, 200)
