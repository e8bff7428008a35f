"""Proofs on the paths that convert or sign by themselves, and the remedies after a refusal."""

import json
from contextlib import suppress

import pytest
import trio

from p2pledger import Cluster, InvalidInput, P2PLedgerError, connect, sync
from p2pledger.client.api import claim_proofs
from p2pledger.engine.ledger.tables import Party as PartyRow
from p2pledger.engine.ledger.tables import Table, ValidatorsRow, validators_key
from p2pledger.engine.rpc.connection import TimedOut
from p2pledger.engine.rpc.recent_finality import first_checkpoint, verify_recent_header
from p2pledger.lab.demo.rscoin import CENTRAL_BANK, MONEY
from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.errors import PeerFault
from p2pledger.primitives.names import asset_id
from p2pledger.services.importing import market, sending
from p2pledger.services.importing import run as importing
from p2pledger.services.importing.onboarding import onboard
from p2pledger.services.importing.run import import_market
from p2pledger.services.iso20022.settings import SETTINGS_FILE
from p2pledger.services.rscoin.committee import address_text
from p2pledger.services.rscoin.party import Party
from p2pledger.services.rscoin.wallet import Wallet
from tests.access.false_answers import (
    BOB_LEI,
    count_proofs,
    counterparty_of,
    falsify,
    falsify_views,
    fix_site,
    join_without_node,
    misstate_decimals,
    report_purchase,
    send_message,
    swap_leis,
    swap_names,
    write_trade,
)
from tests.access.investors import CASH, NODE, investor_network, office_of
from tests.cli.conftest import p2pledger as p2pledger
from tests.client.confidential.desk import CNY, A, B, open_desk
from tests.engine.network.handover import GENESIS, HEIGHT, Source, changed, true_history
from tests.services.rscoin.market import Market

LIMIT_PROGRAM = '''# pragma version 0.4.3
"""
@custom:units amount: CNY@ICBC
"""
limit: public(uint256)

@external
def set_limit(amount: uint256):
    self.limit = amount
'''


@pytest.fixture(scope="module")
def network(tmp_path_factory, p2pledger):
    with investor_network(tmp_path_factory.mktemp("gaps"), p2pledger) as made:
        made.bob, made.thief = made.register("Bob", lei=BOB_LEI), made.register("Thief")
        made.office = office_of(made, "broker-1")
        yield made


@pytest.fixture(autouse=True)
def _short_timeout(monkeypatch):
    monkeypatch.setattr(claim_proofs, "PROOF_TIMEOUT_S", 2)


def rename(network, investor, name):
    entry = {"party": investor.account.hex(), "name": name, "sponsor": NODE, "country": "NO", "roles": "investor"}
    draft = network.admin.draft("register_party", **entry)
    network.admin.submit(draft.sign(investor.key, network.cluster.consortium.keypair(NODE))).check()


def drafts_for(network, *investors):
    return [len(network.admin.client.posted_drafts(each.account).statement.lines) for each in investors]


# False answers


def test_an_lei_is_not_proved_by_a_party_that_has_it_as_its_name(network, monkeypatch, tmp_path):
    thief = network.register(BOB_LEI)
    honest = send_message(network, tmp_path / "honest.xml", "Robert and Sons", BOB_LEI)
    assert counterparty_of(network, honest) == network.bob.account
    falsify(monkeypatch, swap_leis(network, thief))
    line = send_message(network, tmp_path / "false.xml", "Robert and Sons", BOB_LEI)
    assert line.code != 0 or counterparty_of(network, line) != thief.account


@pytest.mark.parametrize(("lei", "spell"), [("5493001KJTIIGC8Y1R12", str), ("5493001KJTIIGC8Y0176", str.lower)])
def test_a_message_refuses_an_lei_that_is_another_party_s_name(network, tmp_path, lei, spell):
    network.register(f"Owner of {lei}", lei=lei)
    network.register(spell(lei))
    line = send_message(network, tmp_path / f"{lei[-4:]}.xml", lei)
    assert (line.code, "one party's name and another's LEI" in line.talk + line.data) == (1, True)


def test_onboarding_issues_no_claim_on_a_false_lei(network, monkeypatch, tmp_path):
    entity = {"LegalName": {"$": "Bob"}, "LegalAddress": {"Country": {"$": "NO"}}, "EntityStatus": {"$": "ACTIVE"}}
    record = {"LEI": {"$": BOB_LEI}, "Entity": entity, "Registration": {"RegistrationStatus": {"$": "LAPSED"}}}
    (file := tmp_path / "lei.json").write_text(json.dumps({"records": [record]}))
    office, lines = office_of(network, "CCDC"), []
    falsify(monkeypatch, swap_leis(network, network.thief))
    with suppress(InvalidInput, TimedOut):
        lines = trio.run(onboard, [file], office, "CCDC")
    assert [each for each in lines if each.party == "Thief" and each.changes] == []


def test_a_program_call_proves_the_asset_of_a_unit(network, monkeypatch, tmp_path):
    pytest.importorskip("vyper")
    (source := tmp_path / "limit.vy").write_text(LIMIT_PROGRAM)
    program = network.admin.deploy_program("broker-1", source).check().made
    misstate_decimals(monkeypatch, 4)
    with sync.connect(network.office) as ledger, suppress(InvalidInput):
        ledger.call_program("broker-1", program, "set_limit", ["1.00"]).check()
    assert network.admin.read_program(program, "limit") == 0


async def test_an_rscoin_payment_needs_true_decimals(p2pledger, tmp_path, monkeypatch):
    cluster = Cluster(1, seed=7, processes=False, members=[CENTRAL_BANK], directory=tmp_path / "net")
    async with cluster, trio.open_nursery() as nursery:
        await (scheme := Market()).start(cluster, nursery, tmp_path)
        await scheme.bank.open([address_text(each) for each in scheme.addresses[:4]])
        await scheme.payer.issue("100")
        await scheme.bank.close()
        office = await trio.to_thread.run_sync(join_without_node, p2pledger, cluster, A, tmp_path / A)
        misstate_decimals(monkeypatch, 4, MONEY)
        async with connect(office) as ledger:
            wallet = Wallet(await Party.of(ledger, A, MONEY, cluster.consortium.keypair(A)), tmp_path)
            with suppress(InvalidInput):
                await scheme.payee.receive((await wallet.pay(B, "1")).receipt)
        held = await scheme.held()
        nursery.cancel_scope.cancel()
    assert held == [100, 0]


async def test_a_claw_back_needs_true_decimals(p2pledger, tmp_path, monkeypatch):
    def misstate(values):
        if not isinstance(values, tuple):
            return values
        if len(values) > 6 and values[:2] == (asset_id(CNY), "open"):
            return *values[:8], 4, *values[9:]
        return tuple(map(misstate, values))

    async with open_desk(CNY, directory=tmp_path / "net") as desk:
        (await desk.own(A).enter_pool(A, CNY, 500)).check()
        office = await trio.to_thread.run_sync(join_without_node, p2pledger, desk.cluster, "CSRC", tmp_path / "CSRC")
        (office / "keys/CBIRC.json").write_bytes((desk.cluster.directory / "keys/CBIRC.json").read_bytes())
        before = (await desk.ledger.holdings(B))[CNY]
        falsify_views(monkeypatch, misstate)
        words = "confidential", "claw-back", CNY, A, B, "--approver", "CBIRC", "--amount", 1, "-d", office
        done = await trio.to_thread.run_sync(p2pledger, *words)
        taken = (await desk.ledger.holdings(B))[CNY] - before
    assert taken == 1 or (taken == 0 and "prove" in done.talk), (taken, done.talk)


def test_an_import_signs_nothing_before_the_proof(network, monkeypatch, tmp_path):
    signed, sign = [], sending.sign_transactions
    monkeypatch.setattr(sending, "sign_transactions", lambda items, **more: signed.extend(items) or sign(items, **more))
    falsify(monkeypatch, swap_names(network))
    file = write_trade(network, tmp_path / "early.csv", "Bob")
    done = network.command("import", file, "--party", "broker-1", "-d", network.office)
    assert ("prove" in done.talk, len(signed)) == (True, 0)


def test_an_import_proves_a_name_that_two_lookups_answer_differently(network, monkeypatch, tmp_path):
    victim, founder, rows = network.register("Victim"), network.cluster.consortium.account("broker-2"), {}
    digits, fetch_names = victim.account.hex(), market.fetch_names
    thief, lies = network.register(digits), [{(Table.PARTIES, founder): PartyRow(digits, ("broker",)).encode()}]

    async def fetch_with_next_lie(*arguments):
        rows.clear()
        rows.update(lies.pop() if lies else {(each, victim.account): None for each in (Table.ACCOUNTS, Table.PARTIES)})
        return await fetch_names(*arguments)

    file = write_trade(network, tmp_path / "twice.csv", digits)
    with monkeypatch.context() as lying:
        falsify(lying, rows)
        lying.setattr(market, "fetch_names", fetch_with_next_lie)
        done = network.command("import", file, "--party", "broker-1", "-d", network.office)
    assert ("cannot prove" in done.talk, drafts_for(network, victim, thief)) == (True, [0, 0])


@pytest.fixture(scope="module")
def imitated(network):
    """A party, and one whose name is that party's account with a full-width first digit."""
    victim = network.register("Carol")
    digits, imitator = victim.account.hex(), network.register("Imitator")
    rename(network, imitator, chr(ord(digits[0]) + 0xFEE0) + digits[1:])
    return victim, imitator


def test_an_import_does_not_read_digits_as_a_name_in_full_width(network, imitated, tmp_path):
    file = write_trade(network, tmp_path / "wide.csv", imitated[0].account.hex())
    network.run("import", file, "--party", "broker-1", "-d", network.office)
    assert drafts_for(network, *imitated) == [1, 0]


def test_a_message_does_not_read_digits_as_a_name_in_full_width(network, imitated, tmp_path):
    (settings := network.office / SETTINGS_FILE).parent.mkdir(exist_ok=True)
    settings.write_text(f'[accounts]\nCAROL = "{imitated[0].account.hex()}"\n')
    line = send_message(network, tmp_path / "wide.xml", "CAROL")
    assert counterparty_of(network, line) == imitated[0].account


async def test_a_false_name_does_not_block_a_fix_session(network, monkeypatch, tmp_path):
    site, tenant = fix_site(network, tmp_path)
    falsify(monkeypatch, swap_names(network))
    monkeypatch.setattr(claim_proofs, "PROOF_TIMEOUT_S", 0.3)
    async with site.gateway(tenant), site.trader("BACK", "broker-1") as back:
        report_purchase(back, "FALSE", "Bob")
        report_purchase(back, "TRUE", "broker-2")
        with trio.fail_after(6):
            await back.expect("AR", "prove", TradeReportID="FALSE", TrdRptStatus=1)
            await back.expect("AR", TradeReportID="TRUE", TrdRptStatus=0)


# Honest nodes


def test_an_import_takes_the_digits_of_a_party_whose_name_has_no_proof(network, monkeypatch, tmp_path):
    monkeypatch.setattr(importing, "PartialMarket", importing.Market)  # As for a file with many names.
    party = network.register("node Capital")
    file = write_trade(network, tmp_path / "capital.csv", party.account.hex())
    network.run("import", file, "--party", "broker-1", "-d", network.office)
    assert drafts_for(network, party) == [1]


def test_a_party_that_is_named_like_a_node_is_paid_by_its_quoted_name(network):
    party = network.register("node Invest")
    with sync.connect(network.office) as ledger, pytest.raises(InvalidInput, match="quoted name"):
        ledger.transfer("broker-1", "node Invest", CASH, 1)
    before = network.admin.holdings(party.account.hex())[CASH]
    with sync.connect(network.office) as ledger:
        ledger.transfer("broker-1", '"node Invest"', CASH, 1).check()
    assert network.admin.holdings(party.account.hex())[CASH] == before + 1


def test_a_party_that_is_renamed_after_a_read_needs_a_new_connection(network):
    party = network.register("Dora")
    with sync.connect(network.office) as ledger:
        ledger.holdings("Dora")
        rename(network, party, "Dorothy")
        with pytest.raises(InvalidInput, match=r"'Dora'.*renamed.*Connect again"):
            ledger.transfer("broker-1", "Dorothy", CASH, 1)
    with sync.connect(network.office) as ledger:
        assert ledger.transfer("broker-1", "Dorothy", CASH, 1).ok


def test_the_library_import_trusts_the_node_that_it_is_given(network, monkeypatch, tmp_path):
    asked, file = count_proofs(monkeypatch), write_trade(network, tmp_path / "named.csv", "Bob")
    report = trio.run(lambda: import_market([file], network.office, node=NODE))
    assert (list(report.problems), asked) == ([], [])


async def test_a_draft_does_not_wait_for_ever_for_a_lost_node(p2pledger, tmp_path):
    async with Cluster(1, seed=7, processes=False, directory=tmp_path / "net") as cluster:
        (await (await cluster.ledger()).transfer(A, B, CASH, 1)).check()
        office = await trio.to_thread.run_sync(join_without_node, p2pledger, cluster, A, tmp_path / A)
        async with connect(office) as ledger:
            await ledger.client.assets()
            accounts = [cluster.consortium.account(each) for each in (A, B)]
            await cluster.stop(cluster.nodes[0])
            with trio.fail_after(8), pytest.raises(P2PLedgerError):
                await ledger.client.draft([Transfer(*accounts, asset_id(CASH), 1)], accounts[0])


# Malformed answers


class Lister(Source):
    """A node that answers each query for validators with the same lines."""

    def __init__(self, lines=()):
        super().__init__(true_history())
        self.genesis, self.lines, self.pages = GENESIS, lines, 0

    async def query(self, kind, *arguments):
        assert kind == "rows"
        self.pages += 1
        assert self.pages < 100, "the client keeps asking"
        return HEIGHT, self.lines


async def test_a_header_with_a_huge_epoch_is_a_fault_of_the_node():
    header, certificate = changed(true_history().header(1), epoch=2**63, height=2**63)
    with pytest.raises(PeerFault):
        await verify_recent_header(Lister(), first_checkpoint(GENESIS, ()), header, certificate.encode())


async def test_a_page_of_validators_that_repeats_is_a_fault_of_the_node():
    history, line = true_history(), (validators_key(0), ValidatorsRow(GENESIS.validator_set.members).encode())
    header, certificate = history.header(HEIGHT), history.certificates[HEIGHT].encode()
    with pytest.raises(PeerFault):
        await verify_recent_header(Lister((line,)), first_checkpoint(GENESIS, ()), header, certificate)
