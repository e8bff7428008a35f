"""Calls and commands look up single parties, and get the results that the whole directory gives."""

import os
import pickle
import time
from collections import Counter

import pytest
import trio

from p2pledger import Cluster
from p2pledger.client.access.remote import RemoteNetwork
from p2pledger.client.api.preparing.party_cache import PartyCache, fetch_names
from p2pledger.client.api.reading.queries import Queries
from p2pledger.cluster.readers import decision
from p2pledger.cluster.risks import change_risks
from p2pledger.primitives.chain.transactions import Open
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.market.changes import SetParameter
from p2pledger.primitives.market.parties import RegisterParty, RoleNumber
from p2pledger.primitives.names import account_of_key, opened_account_id
from p2pledger.primitives.policies import Policy
from p2pledger.services.fix.gateway import market as fix_market
from p2pledger.services.fix.gateway.config import load_config
from p2pledger.services.fix.gateway.fields import Refusal
from p2pledger.services.fix.tags import Tag
from p2pledger.services.iso20022.example import example
from tests.cli.conftest import p2pledger as p2pledger
from tests.client.api.market_calls import BOND, CASH, local_cluster, register, send_transfer, transfer_call
from tests.services.fix.gateway.market import VENUE, Site, opening, session, write_config


@pytest.fixture
def views(monkeypatch):
    """Count the views that any client of this process reads."""
    counted, view = Counter(), Queries.view

    async def counting(self, kind, name, *arguments):
        counted[name] += 1
        return await view(self, kind, name, *arguments)

    monkeypatch.setattr(Queries, "view", counting)
    return counted


async def add_investors(cluster):
    """Register 500 investors. Return the name of the last by account, which no first page holds."""
    client, csdc, key = await cluster.client(), cluster.consortium.account("CSDC"), cluster.consortium.keypair("CSDC")
    policy, parties = Policy.of(key.public_key), []
    for _ in range(2):
        opens = [Open(csdc, os.urandom(16), policy) for _ in range(250)]
        accounts = [opened_account_id(csdc, each.salt, policy.values()) for each in opens]
        parties += [RegisterParty(csdc, x, f"Fund {x.hex()[:12]}", "", "CN", (RoleNumber.INVESTOR,)) for x in accounts]
        for operations in (opens, parties[-250:]):
            (await client.transact(operations, csdc, [key])).check()
    return max(each.name for each in parties)


@pytest.mark.slow
@pytest.mark.parametrize("closed", [False, True])
async def test_lookups_agree_with_the_whole_directory(tmp_path, views, closed):
    async with local_cluster(directory=tmp_path / "net") as cluster:
        ledger, people = await cluster.ledger(), cluster.consortium
        fund, alice, node = await add_investors(cluster), await register(ledger, "Alice"), f"node {cluster.nodes[0]}"
        renamed = people.account("broker-3")
        roles = (await ledger.client.party(renamed)).roles
        (
            await ledger.do(
                "register_party",
                sponsor="CSDC",
                party="broker-3",
                name="Third",
                roles=roles,
                lei="5493001KJTIIGC8Y1R12",
                country="CN",
            )
        ).check()
        odd = [await register(ledger, name) for name in ("Smith, Jones", "Café", alice, node, "ab" * 32, "broker-3")]
        if closed:
            operator, keepers = await cluster.client(oversees=True), ("CSDC", "CCDC")
            closing = await decision(operator, [*map(people.account, keepers)], closed=True)
            (await operator.transact(closing, people.account("CSDC"), [*map(people.keypair, keepers)])).check()
        ledger = await cluster.ledger("broker-1")
        whole = await (await cluster.ledger("CSDC")).names(fresh=True)  # It is the sponsor of all investors.
        assert views.pop("directory")

        async def resolvers(key):
            return await fetch_names(ledger.client, (), [key]), await RemoteNetwork(cluster.directory).fetch_names(
                ledger.client
            )

        texts = [fund, " Alice ", "Ａlice", '"Alice"', "alice", "Cafe\u0301", "Smith, Jones", "broker-3", "Third", "?"]
        for text in (*texts, alice, alice.upper(), f'"{alice}"', node, f'"{node}"', "ab" * 32, "cd" * 32):
            for names in await resolvers(text):
                assert await trio.to_thread.run_sync(names.find_account, text) == whole.find_account(text), text
        for account in (*map(bytes.fromhex, [alice, *odd]), renamed, *map(account_of_key, whole.nodes), bytes(32)):
            expected, address = whole.name_of(account), account[:20]
            assert await ledger._display(lambda names, account=account: names.name_of(account)) == expected
            for names in await resolvers(account):
                assert await trio.to_thread.run_sync(names.name_of, account) == expected
            for names in await resolvers(address):
                assert await trio.to_thread.run_sync(names.parties_at, address) == whole.parties_at(address)
        _, names = await resolvers("")
        assert "Smith, Jones" in await trio.to_thread.run_sync(names.names_within, "ICBC, Smith, Jones")
        extended = await trio.to_thread.run_sync(names.with_party, "New", b"n" * 32)
        assert (extended.find_account("New"), names.find_account("New")) == (b"n" * 32, None)
        assert await trio.to_thread.run_sync(extended.find_account, fund) == whole.find_account(fund)
        assert not views["directory"]


@pytest.mark.slow
async def test_calls_and_commands_read_only_their_own_parties(tmp_path, views, p2pledger):
    async with Cluster(["VENUE-A"], seed=7, directory=tmp_path / "net", index=True, processes=False) as cluster:
        ledger, fund = await cluster.ledger(), await add_investors(cluster)

        async def run(*words, code=0):
            done = await trio.to_thread.run_sync(p2pledger, *words, "-d", cluster.directory)
            assert done.code == code, done.talk
            return done.data + done.talk

        (await ledger.do("set_venue", by="CSDC", asset=BOND, venue="VENUE-A", on=True)).check()
        (
            await ledger.do(
                "set_book", venue="VENUE-A", symbol="B", security=BOND, money=CASH, tick="1", lot=1, timetable=""
            )
        ).check()
        (await send_transfer(ledger, fund, 5)).check()
        await run("tx", "transfer", fund, "broker-2", BOND, 1)
        await run("book", "sell", fund, "B", 1, "--price", 100)
        assert fund in await run("book", "orders", "--book", "B")
        assert fund in await run("statement", "broker-1", "--from", "2020-01-01")
        assert [each.account for each in await ledger.trading_orders(book="B")] == [fund]
        assert len(await ledger.cancel_trading_orders(fund)) == 1
        assert [each.target async for each in ledger.events("broker-1", asset=BOND, until="now")][-1] == fund
        draft = await ledger.draft_of([transfer_call(source=fund), transfer_call()])
        assert fund in pickle.loads(pickle.dumps(draft)).text()
        assert (await ledger.post(draft, by="broker-1")).missing == (fund,)
        [posted] = await ledger.drafts("broker-1")
        assert posted.missing == (fund,)
        assert (await ledger.sign_posted(posted.id, by=fund)).status == "executed"
        assert not views["directory"]

        with pytest.raises(InvalidInput, match=f"Did you mean {fund}"):
            await ledger.trading_orders(fund + "x")
        assert f"Did you mean {fund}" in await run("book", "orders", fund + "x", code=2)
        with pytest.raises(InvalidInput, match=f"Did you mean {fund}"):
            await send_transfer(ledger, fund + "x", 5)
        assert f"Did you mean {fund}" in await run("tx", "transfer", "broker-1", fund + "x", BOND, 1, code=2)
        assert fund in (await fetch_names(ledger.client, [fund + "x"])).accounts
        assert (views["directory"], views["nearest_party"]) == (0, 5)
        await trio.to_thread.run_sync(RemoteNetwork(cluster.directory, hides_lookups=True).consortium.account, fund)
        assert views["directory"]


@pytest.mark.slow
async def test_long_lists_and_many_names(tmp_path, views):
    async with Cluster(["CSDC"], seed=7, directory=tmp_path / "net", index=False, processes=False) as cluster:
        ledger, fund = await cluster.ledger(), await add_investors(cluster)
        smith, today = await register(ledger, "Smith, Jones"), time.strftime("%F", time.gmtime())
        legs = "; ".join([f"broker-1,Smith, Jones,{BOND},1"] * 12)
        side = await ledger.operation("instruct", by="broker-1", trade_day=today, settle_day=today, legs=legs)
        assert [leg.taker.hex() for leg in side.legs] == [smith] * 12
        assert not views["directory"]

        for limit, downloads in (200, 0), (1_500, 1):
            await PartyCache(cluster.genesis).load_if_few(ledger.client, limit)
            assert views["directory"] == downloads

        with pytest.raises(InvalidInput, match=f"Did you mean {fund}"):
            await send_transfer(ledger, fund + "x", 5)


@pytest.mark.slow
async def test_services_read_only_their_own_parties(tmp_path, views, p2pledger):
    async with Cluster([VENUE], seed=7, directory=tmp_path / "net", index=True, processes=False) as cluster:
        ledger, fund, lei = await cluster.ledger(), await add_investors(cluster), "5493001KJTIIGC8Y1R12"
        entry = {"party": fund, "name": fund, "lei": lei, "country": "CN", "roles": "investor"}
        (await ledger.all_of([*opening(), ("register_party", {"sponsor": "CSDC", **entry})])).check()
        account = (await ledger.operation("transfer", **transfer_call(fund)[1])).target

        async def run(*words):
            return await trio.to_thread.run_sync(p2pledger, *words, "-d", cluster.directory)

        message = example(time.strftime("%F", time.gmtime()), delivers=True).decode()
        for number, spelling in enumerate([fund, fund.upper().replace(" ", ""), lei]):
            text = message.replace("SELL-1", f"SELL-{number}").replace("broker-2", spelling)
            (path := tmp_path / "message.xml").write_text(text)
            [line] = (await run("message", "in", path, "--as", "broker-1", "--json")).values["lines"]
            entered = await ledger.client.instruction(bytes.fromhex(line["instruction"]))
            assert entered.statement.line.counterparty == account

        async def apply(text):
            (path := tmp_path / "venues.toml").write_text(text)
            done = await run("market", "venue", "apply", path)
            return done.data + done.talk

        assert fund in await apply(f'[venues.{VENUE}]\nmembers = ["{fund}"]')
        assert fund in await apply(f"[venues.{VENUE}]"), "a member that the file lacks is shown by name"
        assert f"confused with {fund}" in await apply(f'[venues."{fund.upper()}"]')
        assert f"the LEI of {fund}" in await apply(f'[venues.New]\nsponsor = "CSDC"\ncountry = "CN"\nlei = "{lei}"')

        async def imported(name, text):
            (path := tmp_path / f"{name}.csv").write_text(text)
            done = await run("import", path)
            return done.data + done.talk

        header = "name,roles,country,lei\n"
        assert f"confused with {fund}" in await imported("parties", f"{header}{fund.upper()},investor,CN,")
        assert f"the LEI of {fund}" in await imported("parties", f"{header}New,investor,CN,{lei}")
        header = "reference,trade_date,settlement_date,seller,buyer,instrument,quantity,amount,currency\n"
        trade = f"{header}T-1,{time.strftime('%F,%F', time.gmtime())},broker-1,{{}},{BOND},1,0,{CASH}"
        await imported("trades", trade.format(fund))
        assert f"the buyer {fund}" in await imported("trades", trade.format("broker-2"))
        assert f"Did you mean {fund}" in await imported("trades", trade.format(fund + "x"))
        assert f"Did you mean {fund}" in await imported(
            "holdings", "party,instrument,quantity\n" + f"{fund}x,{BOND},1\n" * 1_001
        )

        remote, fee = RemoteNetwork(cluster.directory), [SetParameter("least_fee", 1)]
        [risk] = await change_risks(remote, ledger.client, fee, await remote.fetch_names(ledger.client))
        assert "broker-1, broker-2" in risk

        site = Site(cluster.directory, tmp_path, ledger)
        await site.list_book()
        (await ledger.transfer("broker-2", fund, CASH, 100)).check()
        await site.enter(fund, "buy", 1, "10")
        async with site.gateway(site.tenant(VENUE, session("ONE", ["broker-1"]))), site.trader("ONE") as one:
            one.order("A", "sell", 1, "10")
            await one.report("A", "0", "0", 0, 1)
            fill = await one.report("A", "F", "2", 1, 0)
        assert fund in [party[Tag.PartyID] for party in fill.values[Tag.NoPartyIDs]]
        assert not views["directory"]


@pytest.mark.slow
async def test_a_gateway_reads_all_parties_only_after_as_costly_lookups(tmp_path, views, monkeypatch):
    monkeypatch.setattr(fix_market, "PARTIES_PER_LOOKUP", 15)
    async with Cluster([VENUE], seed=7, directory=tmp_path / "net", index=False, processes=False) as cluster:
        ledger, fund = await cluster.ledger(), await add_investors(cluster)
        tenant = Site(cluster.directory, tmp_path, ledger).tenant(VENUE, session("ONE", ["broker-1"]))
        [config] = load_config(write_config(tmp_path, cluster.directory, tenant)).tenants
        market = await fix_market.Market.open(ledger.client, config, cluster.consortium.keypair(VENUE))
        for numbers, downloads in (range(12), 0), (range(12, 200), 1):
            for number in numbers:
                with pytest.raises(Refusal):
                    await market.any_account(f"Nobody {number}")
            assert await market.any_account(fund)
            assert views["directory"] == downloads
