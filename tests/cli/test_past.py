"""Every command that reads the market says with ``--at`` what it said when that was the newest state."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest
from typer.main import get_command

from p2pledger import accept_risk
from p2pledger.cli.app import app
from p2pledger.client import programs
from p2pledger.lab.demo import rscoin
from p2pledger.market.contracts.terms import Terms
from p2pledger.primitives.market.ballots import CallVote
from p2pledger.primitives.market.repos import OpenRepo
from p2pledger.primitives.names import genesis_account_id, object_id
from p2pledger.sync import Cluster, Ledger
from scripts.generate.commands import commands_of
from tests.cli.commands import Command, Done
from tests.cli.market import rows_of
from tests.cluster.loans import loan
from tests.cluster.waiting import wait_at_rest

pytestmark = pytest.mark.slow

BOND, CASH = "CND100000017@CSDC", "CNY@ICBC"
_VOTE = object_id(CallVote.code, genesis_account_id("CCDC"), bytes(16)).hex()
_BLANK = Path(programs.__file__).with_name("templates") / "blank.vy"
_PRIVATE = "US88160R1014@CSDC"
ASKED = {
    "holdings": ("broker-1",),
    "account positions": ("broker-1",),
    "asset holders": (BOND,),
    "party investor": ("broker-1", "--as", "CCDC"),
    "account look-through": ("broker-1", BOND, "--as", "CSDC"),
    "asset action list": (BOND,),
    "asset action show": (),  # with the identifier of the one that is made
    "party income": ("broker-1",),
    "asset action outturns": ("broker-1",),
    "market obligation list": ("broker-1",),
    "party tasks": ("broker-2",),
    "party list": (),
    "asset list": (),
    "asset show": (BOND,),
    "asset link breaks": (),
    "network fork evidence": (),
    "network capacity": (),
    "contract portfolio": ("broker-1",),
    "money supply": (),
    "account orders list": (),
    "party permissions explain": ("--who", "CSDC", "--what", "close_day"),
    "market venue report": ("broker-1",),
    "instruction show": ("T-1",),
    "instruction simulate": ("T-1",),
    "instruction list": (),
    "instruction breaks": ("broker-1",),
    "market values": ("broker-1",),
    "contract list": ("broker-1",),
    "contract status": (),  # with the identifier of the one that is made
    "network readers show": (),
    "network rulebook": (),
    "market credit show": ("broker-1",),
    "market penalties list": ("broker-1",),
    "market penalties rules": ("XNET",),
    "netting show": ("XNET",),
    "netting nets": ("XNET",),
    "netting legs": ("XNET",),
    "netting losses": ("XNET", "broker-3"),
    "party parked": ("broker-1",),
    "repo list": ("broker-1",),
    "repo show": (object_id(OpenRepo.code, genesis_account_id("broker-3"), bytes(16)).hex(),),
    "book list": (),
    "book show": ("BOND",),
    "book members": ("broker-8",),
    "book orders": ("broker-1",),
    "book order": (),  # with the identifier of the one that is made
    "book trades": ("BOND",),
    "company offering list": (),
    "company offering subscriptions": ("--party", "broker-1"),
    "company offering show": (),  # as the next: with the identifier of the one that is made
    "company campaign show": (),
    "company ballot list": (BOND,),
    "company ballot show": (_VOTE,),
    "company ballot ballots": (_VOTE,),
    "company restrictions show": (_PRIVATE,),
    "company sale list": ("broker-1",),
    "account escrow secret": (),  # with the identifier of the one that is made
    "company sale show": (),  # with the identifier of the one that is made
    "captable show": ("broker-7",),
    "captable chain": ("broker-7", "CS-1"),
    "captable grants": ("broker-7",),
    "captable records": ("broker-7",),
    "captable vesting": ("broker-7", "EC-1"),
    "program list": (),
    "money rscoin show": (rscoin.MONEY,),
    "program show": (),  # as the next two: with the identifier of the one that is made
    "program read": (),
    "program verify": (),
    "party channel list": ("broker-1",),
    "market board list": (BOND,),
    "market board negotiations": ("broker-1",),
}


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with Cluster(1, seed=7, index=True, members=[rscoin.CENTRAL_BANK]) as made:
        yield made


def with_at(root: Any) -> Iterator[str]:
    """The names of all commands that take ``--at``."""
    for path, command, _ in commands_of(root, root.context_class(root), "p2pledger"):
        if any(parameter.opts == ["--at"] for parameter in command.params):
            yield path.removeprefix("p2pledger ")


def deal(ledger: Ledger) -> str:
    """Something for each view to tell; the identifier of a contract."""
    market, today = ledger.market, datetime.now(UTC).date()
    ledger.trade("broker-1", "broker-2", BOND, 50, price="5012.50 CNY@ICBC").check()
    market.lock(account="broker-1", asset=CASH, amount="7.25", controller="broker-3").check()
    legs = [
        {"giver": "broker-1", "taker": "broker-2", "asset": BOND, "amount": 5},
        {"giver": "broker-2", "taker": "broker-1", "asset": CASH, "amount": "500.00"},
    ]
    market.instruct(
        by="broker-1", origin="party", counterparty="broker-2", reference="T-1", trade_day=str(today),
        settle_day=str(today + timedelta(days=2)), calendar="", tolerance=0, leg_count=2, legs=legs,
    ).check()  # fmt: skip
    terms = Terms.read({**loan(), "calendar": "XNET"}).encode()
    market.agree_contract(by="broker-1", other="broker-2", terms=terms.hex(), publishers="", greatest_age=5).check()
    account = ledger.names().accounts["broker-1"]
    [line] = ledger.portal.call(ledger.inner.client.contracts, account).statement.lines
    return line.contract.hex()


CLEARING = (
    (
        "market calendar set --by CSDC --name XNET --zone UTC --weekend= --opening-time 00:00 --cut-off-time 24:00 "
        "--settlement-time 16:00 --late move"
    ),
    f"netting set --by CSDC --market XNET --mode both --money {CASH}",
    f"market penalties set-rules --by CSDC --calendar XNET --money {CASH} --publishers CSDC",
    f"netting post-cover --by broker-3 --market XNET --asset {CASH} --amount 5000",
    f"netting join --by broker-3 --market XNET --money {CASH} --cap 5000.00",
    "netting declare-default --account broker-3 --market XNET",
    f"market credit set-limit --grantor ICBC --account broker-1 --kind credit --asset {CASH} --limit 50000",
    f"market publish-value --by CSDC --name {BOND} --date 2026-01-05 --value 100.75",
    (
        f"repo agree-terms --by broker-3 --other broker-4 --money {CASH} --eligible {BOND},2% --publishers CSDC "
        "--greatest-age 10000"
    ),
    (
        f"repo open --seller broker-3 --buyer broker-4 --kind pledged_repo --asset {BOND} --units 10 --money {CASH} "
        f"--rate 1.8% --salt {bytes(16).hex()}"
    ),
)


def test_every_command_says_at_a_height_what_it_said_then(p2pledger: Command, cluster: Cluster) -> None:
    # Reports read files, and messages are XML: their own tests ask them about the past.
    of_nodes = {name for name in with_at(get_command(app)) if not name.startswith(("report ", "message "))}
    of_nodes.remove("contract check")  # It reads a file too.
    of_nodes.remove("account compare")  # Likewise (services/importing/test_comparing.py).
    of_nodes.remove("application query")  # It needs an application (cluster/test_application_reads.py).
    assert of_nodes == set(ASKED), "say here how a new command is asked"
    ledger, place = cluster.ledger("broker-1"), ("--directory", cluster.directory)
    for line in CLEARING:
        done = p2pledger(*line.split(), *place)
        assert done.code == 0, done.talk
    entry = {"name": "broker-8", "lei": "300300HARVESTFUND039", "country": "DE", "roles": "venue"}
    with accept_risk("dropped-item"):  # The new roles drop one.
        ledger.do("register_party", sponsor="CCDC", party="broker-8", **entry).check()
    ledger.market.set_venue(by="CSDC", asset=BOND, venue="broker-8", on=True).check()
    book = {"venue": "broker-8", "symbol": "BOND", "security": BOND, "money": CASH}
    ledger.market.set_book(**book, tick="1", lot=1, timetable="").check()
    order = ledger.sell("broker-1", "BOND", 5, price="100").check().made
    ledger.buy("broker-2", "BOND", 2, price="100").check()
    day = datetime.now(UTC).date() + timedelta(days=100)
    dates = {"record_day": str(day), "closes_ms": f"{day + timedelta(days=2)}T12:00Z"}
    ledger.market.call_vote(by="CCDC", salt=bytes(16), question="Extend?", assets=BOND, **dates).check()
    ledger.market.define(asset=_PRIVATE, kind="security", decimals=0, issuer="broker-7", name="Share").check()
    ledger.market.set_share_class(asset=_PRIVATE, name="Common", prefix="CS").check()
    ledger.market.grant_options(asset=_PRIVATE, grant="EC-1", holder="broker-1", quantity=4, months=2, price=0).check()
    ledger.market.issue(asset=_PRIVATE, target="broker-1", amount=9).check()
    ledger.market.restrict_transfers(by="broker-7", asset=_PRIVATE, money=CASH).check()
    sale = ledger.market.offer_sale(
        by="broker-1", buyer="broker-2", asset=_PRIVATE, quantity=1, price=1, expires_ms="1d"
    )
    tender = ledger.market.announce_reorganisation(
        by="broker-2", kind="tender", asset=BOND, record_day=str(day), outturns=f"{CASH},101,1", units=5
    )
    lock = {"preimage_hash": bytes(32), "expires_ms": "1d"}
    escrow = ledger.market.open_escrow(account="broker-1", beneficiary="broker-2", asset=CASH, amount=1, **lock)
    asked = {
        **ASKED,
        "account escrow secret": (escrow.check().made,),
        "asset action show": (tender.check().made,),
        "company sale show": (sale.check().made,),
        "contract status": (deal(ledger),),
        "book order": (order,),
    }
    ledger.market.issue(asset=BOND, target="CCDC", amount=10).check()
    offered = {"security": BOND, "quantity": 10, "price": 1, "money": CASH, "target": 1, "registration": "C-1"}
    times = {"withdraw_until_ms": "99d", "closes_ms": "100d", "milestones": "launch,100,200d"}
    campaign = ledger.market.open_campaign(by="CCDC", upfront_percent=0, **offered, **times).check().made
    ledger.market.subscribe(investor="broker-1", offering=campaign, quantity=2).check()
    asked |= {"company offering show": (campaign,), "company campaign show": (campaign,)}
    ledger.market.define(asset=rscoin.MONEY, kind="money", decimals=2, issuer="PBOC", name="Yuan").check()
    ledger.market.authorise_money(central_bank="PBOC", asset=rscoin.MONEY, kind="base").check()
    shard = {"mintettes": [f"{at:064x},host,1" for at in range(4)], "roots": f"{0:064x},0"}
    ledger.market.open_rscoin_period(central_bank="PBOC", asset=rscoin.MONEY, period=1, **shard).check()
    program = ledger.deploy_program("broker-1", _BLANK, [CASH]).check().made
    asked |= {"program show": (program,), "program read": (program, "total"), "program verify": (program,)}

    def ask(name: str, *more: object) -> Done:
        done = p2pledger(*name.split(), *asked[name], *more, "--json", *place)
        assert done.code in (0, 1), done.talk
        return done

    height = cluster.portal.call(wait_at_rest, cluster.inner)
    then = {name: ask(name).values for name in asked}
    assert "none is recorded" in p2pledger("account", "escrow", "secret", escrow.made[:12], *place).data
    for name in asked:
        if "--csv" in p2pledger(*name.split(), "--help").data:
            rows_of(p2pledger, *name.split(), *asked[name], *place)
    ledger.transfer("broker-1", "broker-2", BOND, 999_000).check()
    ledger.buy("broker-2", "BOND", 3, price="100").check()
    ledger.market.cancel(by="broker-1", instruction="T-1").check()
    for name, values in then.items():
        found = ask(name, "--at", height)
        time = found.values["time"]
        assert found.values == {**values, "height": height, "time": time}, name
        assert f"after the block of height {height}, {time[:10]}" in found.talk
    assert ask("asset holders").values["holders"] != then["asset holders"]["holders"]


@pytest.mark.parametrize(
    ("at", "code", "what"),
    [
        ("999999", 0, "height 999999 is not final yet; showing the newest final height"),
        ("0", 0, "after the block of height 0"),
        ("1999-12-31", 0, "before the first block; that one answers"),
        ("soon", 2, "'soon' is not a height or a time"),
        ("2026-03-02 17:00", 2, "lacks its offset from UTC"),
        ("01/02/2026", 2, "write the year first"),
    ],
)
def test_a_height_or_time_that_is_not_kept_is_answered_by_the_nearest(
    p2pledger: Command, cluster: Cluster, at: str, code: int, what: str
) -> None:
    done = p2pledger("holdings", "broker-1", "--at", at, "--directory", cluster.directory)
    assert done.code == code
    assert what in done.talk


def test_without_an_index_a_command_says_how_to_get_one(p2pledger: Command, place: tuple[str, str]) -> None:
    done = p2pledger("holdings", "broker-1", "--at", "1", *place)
    assert (done.code, done.data) == (2, "")
    assert "with --index" in done.talk


def test_a_day_ends_by_the_calendar_of_the_register(p2pledger: Command) -> None:
    """Each day has a trade, and no clock of this machine matters."""
    with Cluster(1, seed=7, index=True) as cluster:
        ledger = cluster.ledger("broker-1")
        ledger.market.set_calendar(
            by="CSDC", name="SHANGHAI", utc_offset="+08:00", weekend="", holidays="", opening_minute="09:00",
            cut_off_minute="17:00", settlement_minute="14:00", late="refuse",
        ).check()  # fmt: skip
        ends = []
        for amount in (1, 2, 4):
            outcome = ledger.transfer("broker-1", "broker-2", BOND, amount).check()
            ends.append((outcome.time_ms + 8 * 3_600_000) // 86_400_000)
            cluster.advance(timedelta(days=1))
        days = [str(datetime.fromtimestamp(day * 86_400, UTC).date()) for day in ends]
        assert [ledger.holdings("broker-2", at=day)[BOND] for day in days] == [1_000_001, 1_000_003, 1_000_007]
        done = p2pledger("asset", "holders", BOND, "--at", days[0], "--directory", cluster.directory)
        assert "1,000,001" in done.data
        assert f"the day ended at {days[0]} 15:59:59 UTC, by calendar SHANGHAI" in done.talk
        with accept_risk("default-calendar"):  # It replaces the calendar that the bank's register borrows.
            ledger.market.set_calendar(
                by="CCDC", name="LONDON", utc_offset="+00:00", weekend="", holidays="", opening_minute="09:00",
                cut_off_minute="17:00", settlement_minute="14:00", late="refuse",
            ).check()  # fmt: skip
        for command in (("asset", "holders"), ("asset", "action", "list")):
            assert "by calendar SHANGHAI" in p2pledger(*command, BOND, "--at", days[0], "-d", cluster.directory).talk
