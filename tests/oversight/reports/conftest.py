"""A closed market with two venues, in which trades settle, fail and wait over three days. Tests read its files."""

import json
from collections.abc import Iterator
from contextlib import redirect_stderr, redirect_stdout
from dataclasses import dataclass, replace
from datetime import UTC, date, datetime, timedelta
from functools import cache
from io import BytesIO, TextIOWrapper
from pathlib import Path
from typing import Any

import pytest
from typer.main import get_command

from p2pledger.cli.app import app
from p2pledger.client.access.consortium import Consortium, MemberPlan
from p2pledger.sync import Cluster
from tests.cli.commands import Done

BOND, SHARE, CASH = "CND100000017@CSDC", "CNE100000007@CSDC", "CNY@ICBC"
LEI = "300300HARVESTFUND039"
JUDGMENT = "ab" * 32
commands = cache(get_command)
"""Building the tree of commands takes longer than most of them."""


@dataclass(frozen=True)
class Market:
    directory: Path
    first_day: date

    def day(self, number: int) -> str:
        return str(self.first_day + timedelta(days=number))

    def run(self, *arguments: object, has_directory: bool = True) -> Done:
        where = ("-d", self.directory) if has_directory else ()
        data, talk = (TextIOWrapper(BytesIO(), "utf-8") for _ in range(2))
        with redirect_stdout(data), redirect_stderr(talk), pytest.raises(SystemExit) as ended:
            commands(app).main([*map(str, (*arguments, *where))], "p2pledger")
        data.seek(0)
        talk.seek(0)
        return Done(ended.value.code, data.read(), talk.read())

    def lines(self, *arguments: object, of: str = "") -> list[Any]:
        """The lines of a command's JSON; ``of``: only these fields."""
        done = self.run(*arguments, "--json")
        assert done.code == 0, done.talk
        return [tuple(line[name] for name in of.split()) if of else line for line in done.values["lines"]]


def at_noon(cluster: Cluster) -> date:
    """Sets the clocks to noon tomorrow, so that no test meets midnight."""
    now = datetime.now(UTC)
    noon = (now + timedelta(days=1)).replace(hour=12, minute=0, second=0)
    cluster.advance(noon - now)
    while cluster.ledger().transfer("broker-8", "broker-7", CASH, 1).time_ms < noon.timestamp() * 1_000 - 1_000:
        pass
    return noon.date()


@pytest.fixture(scope="package")
def market(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Market]:
    roles = {"VENUE-A": "venue", "VENUE-B": "venue", "CSRC": "regulator", "CBIRC": "regulator"}
    members = [MemberPlan(name, (role,)) for name, role in roles.items()]
    parameters = replace(Consortium.make(1).genesis.parameters, epoch_blocks=16)
    with Cluster(1, seed=7, index=True, processes=False, members=members, parameters=parameters) as cluster:
        made, ledger = Market(cluster.directory, at_noon(cluster)), cluster.ledger("CSRC")
        do = ledger.market

        def trade(venue: str, reference: str, seller: int, buyer: int, quantity: int, price: str, day: int = 0) -> None:
            one, other = f"broker-{seller}", f"broker-{buyer}"
            legs = [
                {"giver": one, "taker": other, "asset": BOND, "amount": quantity},
                {"giver": other, "taker": one, "asset": CASH, "amount": price},
            ]
            days = {"trade_day": made.day(0), "settle_day": made.day(day)}
            do.instruct(
                by=venue, origin="venue", reference=reference, tolerance=0, leg_count=2, legs=legs, **days
            ).check()

        def next_day() -> None:
            before_ms = ledger.transfer("broker-8", "broker-7", CASH, 1).time_ms
            cluster.advance(timedelta(days=1))
            while ledger.transfer("broker-8", "broker-7", CASH, 1).time_ms < before_ms + 86_000_000:
                pass

        for venue in ("VENUE-A", "VENUE-B"):
            allowed = [("authorise_venue", {"account": f"broker-{n}", "venue": venue, "on": True}) for n in range(1, 5)]
            ledger.all_of([("set_venue", {"by": "CSDC", "asset": BOND, "venue": venue, "on": True}), *allowed]).check()
        do.register_party(
            sponsor="CSDC", party="broker-1", name="broker-1", lei=LEI, country="CN", roles="broker"
        ).check()
        ledger.trade("broker-1", "broker-2", BOND, 50, price=f"5012.50 {CASH}").check()
        assert not ledger.trade("broker-1", "broker-2", BOND, 10**7, price=f"1.00 {CASH}").ok
        trade("VENUE-A", "=A-1", 1, 2, 3, "100.00")
        do.settle(by="VENUE-A", instruction="=A-1").check()
        offer = {"gives": CASH, "gives_amount": "3.00", "takes": SHARE, "takes_amount": 2, "lots": 4}
        do.place_offer(by="broker-3", **offer, expires_ms=f"{made.day(9)}T00:00Z").check()
        [(identifier, _)] = ledger.portal.call(ledger.inner.client.rows, 34).lines
        do.take_offer(by="broker-4", offer=identifier.hex(), lots=4).check()
        basket = [("broker-5", "broker-6", BOND), ("broker-5", "broker-6", SHARE), ("broker-6", "broker-5", CASH)]
        ledger.all_of([("transfer", {"source": s, "target": t, "asset": a, "amount": 7}) for s, t, a in basket]).check()
        trade("VENUE-A", "A-LATE", 3, 4, 1_000_001, "700.00", 1)
        trade("VENUE-B", "B-1", 2, 1, 10, "1000.00", 1)
        trade("VENUE-B", "B-POOR", 1, 2, 5, "20000000.00", 1)
        trade("VENUE-B", "B-GONE", 4, 3, 5, "30000000.00", 1)
        trade("VENUE-B", "B-NEXT", 2, 1, 2, "200.00", 9)
        loan = tmp_path_factory.mktemp("terms") / "loan.json"
        terms = {
            "contractType": "PAM", "contractRole": "RPL", "statusDate": made.day(0), "currency": CASH,
            "initialExchangeDate": made.day(1), "maturityDate": made.day(300), "notionalPrincipal": "250",
            "nominalInterestRate": "3 %", "dayCountConvention": "A360", "gracePeriod": "P3D",
        }  # fmt: skip
        loan.write_text(json.dumps({"terms": terms}))
        agreed = made.run("contract", "agree", loan, "--by", "broker-5", "--with", "broker-6")
        assert agreed.code == 0, agreed.talk
        next_day()
        for who in ("broker-3", "broker-4", "VENUE-B"):
            do.cancel(by=who, instruction="B-GONE")
        next_day()
        ledger.transfer("broker-7", "broker-3", BOND, 1).check()  # A-LATE settles in the next block.
        taking = {"party": "broker-6", "asset": SHARE, "quantity": 9, "target": "broker-7", "document": JUDGMENT}
        do.order(authority="CSRC", approver="CBIRC", power="forced_transfer", **taking).check()
        assert made.run("network", "readers", "close").code == 0
        last = ledger.transfer("broker-8", "broker-7", CASH, 1).height
        list(ledger.events("broker-8", after=last, until=last + 1))  # Until the index has it all.
        yield made
