"""A new party accepts an invitation with its own key. Until then its account is a guest that reads almost nothing."""

import json
from itertools import count, islice

import pytest
import trio

from p2pledger import KeyFile, Keypair, P2PLedgerError, accept_risk, sync
from p2pledger.client.access.invitations import Invitation
from p2pledger.client.access.network_file import NetworkFile
from p2pledger.client.api.client import Client
from p2pledger.engine.ledger.tables import Table
from p2pledger.engine.rpc.connection import ConnectionLost, RequestFailed
from p2pledger.market.serving.members import MAX_SEARCHED_DRAFTS
from p2pledger.primitives.market.drafts import PostDraft, encode_operations
from p2pledger.primitives.policies import Policy
from p2pledger.services.importing import import_market_sync
from tests.access.investors import CASH, NODE, OTHER, investor_network, office_of
from tests.cli.conftest import p2pledger as p2pledger
from tests.cluster.institutions.market import market_in
from tests.polling import await_until
from tests.services.web.conftest import bearer, keypair

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def network(tmp_path_factory, p2pledger):
    with investor_network(tmp_path_factory.mktemp("invitations"), p2pledger) as running:
        yield running


def new_key(network, name):
    network.run("node", "init", name, "--kind", "client", "-d", network.folder / name)
    return KeyFile.load(network.folder / name / "keys" / f"{name}.json").keypair


def write_parties(folder, name, public_key, sponsor=NODE):
    (path := folder / f"{name}.csv").write_text(
        f"name,roles,country,sponsor,public_key\n{name},investor,DE,{sponsor},{public_key}"
    )
    return path


def invite(network, name):
    key = new_key(network, name)
    report = import_market_sync(write_parties(network.folder, name, key.public_key.hex()), network.cluster.directory)
    return key, report.invitations[name]


def join(network, name, file):
    return network.command("node", "join", file, "-d", network.folder / name, "--json")


def registration(network, name, account, sponsor=NODE):
    return network.admin.draft(
        "register_party", sponsor=sponsor, party=account, name=name, country="DE", roles="investor"
    )


def forge(network, name, account, draft):
    """Write an invitation for any draft, as a dishonest inviter could."""
    posted, path = network.admin.post(draft, by=NODE), network.folder / f"{name}.invitation"
    Invitation(name, bytes.fromhex(account), posted.id).save(path, NetworkFile.load(network.folder / "network.json"))
    return path


def session(network, key, account):
    return Client.connect(*network.address, network.genesis, key, name=account.hex())


def refusal_of(network, key, account):
    async def connect():
        async with session(network, key, account):
            return ""

    try:
        return trio.run(connect)
    except P2PLedgerError as error:
        return error.code


def test_an_invitation_holds_no_secret_and_outlasts_the_replay_window(tmp_path, p2pledger):
    with market_in(tmp_path) as market:
        market.init("CSD", "--role", "depository", "--register", "CSD")
        market.found(["CSD"], "--access", "restricted", "--set", "replay_window=16")
        market.start("CSD")
        market.healthy("CSD")
        parties = write_parties(tmp_path, "Ida", market.init("Ida", "--kind", "client")["member_key"], "CSD")
        assert not market.at("CSD", "import", parties, "--dry-run")["invitations"]
        file = market.tried("CSD", "import", parties, "--json").values["invitations"]["Ida"]
        with sync.connect(tmp_path / "CSD") as ledger:
            for _ in range(20):
                ledger.do("open", opener="CSD", policy=f"1 of {Keypair.generate().public_key.hex()}").check()
        assert market.tried("CSD", "import", parties, "--json").values["invitations"] == {"Ida": file}
        joins = [market.tried("Ida", "node", "join", file, "--json") for _ in range(2)]
        assert [each.values["registration"] for each in joins] == ["complete"] * 2
        assert market.at("Ida", "holdings", "Ida")["holdings"] == []
        texts = [(tmp_path / file).read_text(), market.said("CSD"), *(each.talk + each.data for each in joins)]
        for path in tmp_path.glob("*/keys/*.json"):
            assert json.loads(path.read_text())["secret_seed"] not in "".join(texts)


def test_no_invitation_is_written_until_its_party_can_connect(tmp_path, p2pledger):
    with market_in(tmp_path) as market:
        market.init("CSD", "--role", "depository", "--register", "CSD")
        market.found(["CSD"], "--access", "open")
        market.start("CSD")
        market.healthy("CSD")
        parties = write_parties(tmp_path, "Ida", market.init("Ida", "--kind", "client")["member_key"], "CSD")
        report = import_market_sync(parties, tmp_path / "CSD")
        assert (report.invitations, list(tmp_path.rglob("*.invitation"))) == ({}, [])
        assert any("--set party_access=1" in each for each in report.warnings)
        number = market.at("CSD", "network", "proposal", "make", "--set", "party_access=1", "--by", "CSD")["number"]
        market.at("CSD", "network", "proposal", "vote", number, "yes", "--by", "CSD")
        market.at("CSD", "network", "proposal", "show", number, "--wait")
        file = import_market_sync(parties, tmp_path / "CSD").invitations["Ida"]
        assert market.tried("Ida", "node", "join", file, "--json").values["registration"] == "complete"


def test_a_broker_invites_and_the_depository_signs_by_importing_the_same_file(network):
    broker, depository = office_of(network, "broker-1"), office_of(network, NODE)
    for name, is_last in ("Bea", False), ("Bo", True):
        parties = write_parties(network.folder, name, new_key(network, name).public_key.hex())
        file = import_market_sync(parties, broker).invitations[name]
        if is_last:
            for _ in range(2):
                report = import_market_sync(parties, depository)
                assert (report.tables["parties"].drafted, report.invitations) == (1, {})
        assert join(network, name, file).values["registration"] == ("complete" if is_last else "accepted")
        assert import_market_sync(parties, depository).is_complete
        network.run("holdings", name, "-d", network.folder / name)
    assert not network.admin.drafts("broker-1")


def test_the_depository_registers_a_customer_whose_key_the_broker_keeps(network):
    broker, depository = office_of(network, "broker-2"), network.folder / "keeper"
    network.run("node", "join", network.folder / "network.json", "--name", NODE, "-d", depository)
    KeyFile(NODE, keypair(network.cluster, NODE)).save(depository / "key")
    (depository / "key").replace(depository / "keys" / f"{NODE}.json")
    (parties := network.folder / "kai.csv").write_text(
        f"name,roles,country,sponsor,broker\nKai,investor,DE,{NODE},broker-2"
    )
    assert not import_market_sync(parties, office_of(network, "broker-3")).invitations
    assert not import_market_sync(parties, broker).invitations
    assert import_market_sync(parties, depository).ok
    assert import_market_sync(parties, broker).is_complete
    assert [path.stem for path in (depository / "keys").iterdir()] == [NODE]
    policy = Policy.decode(network.admin.client.party(network.admin.names().accounts["Kai"]).policy)
    assert policy == Policy.of(KeyFile.load(broker / "keys" / "Kai.json").keypair.public_key)
    network.run("holdings", "broker-2/Kai", "-d", broker)


@pytest.mark.parametrize("history", ["replaced", "shared"])
def test_she_refuses_an_account_that_has_known_another_key(network, history):
    """Its holder could have named guardians, signed drafts or affirmed trades, which would all outlast that key."""
    name, theirs = f"Eve {history}", keypair(network.cluster, NODE).public_key.hex()
    hers = new_key(network, name).checked_public_key
    account = network.do("open", opener=NODE, policy=f"1 of {theirs}" + f", {hers}" * (history == "shared")).made
    if history == "replaced":
        with accept_risk("lockout,unchecked-key"):
            network.do("set_policy", account=account, policy=f"1 of {hers}")
    done = join(network, name, forge(network, name, account, registration(network, name, account)))
    assert done.code != 0
    assert "a key other than yours" in done.talk + done.data
    assert name not in network.admin.names().accounts


def test_she_signs_nothing_but_her_registration(network):
    key, file = invite(network, "Fay")
    account = Invitation.load(network.folder / file).account.hex()
    payment = network.admin.draft("transfer", source=account, target=NODE, asset=CASH, amount=5)
    for draft in payment, registration(network, "Another name", account):
        done = join(network, "Fay", forge(network, "Fay", account, draft))
        assert "something other than register Fay" in done.talk + done.data
    assert refusal_of(network, Keypair.generate(), bytes.fromhex(account)) == "stranger"
    assert refusal_of(network, key, bytes.fromhex(account)) == ""


@pytest.mark.parametrize("ending", ["declined", "expired"])
def test_an_invited_account_reads_only_its_draft_and_only_while_that_is_open(network, ending):
    name = f"Gus {ending}"
    key, file = invite(network, name)
    invitation = Invitation.load(network.folder / file)
    account, other = invitation.account, network.register(f"{OTHER} {ending}").account
    network.web.get("instruments", 403, **bearer(network.web, key, account.hex()))

    def end():
        if ending == "declined":
            network.admin.decline(invitation.draft, by=NODE)
        else:
            network.cluster.fast_forward("8d")

    async def read():
        async with session(network, key, account) as client:
            assert (await client.posted_draft(invitation.draft)).statement.missing == (account,)
            for query in (
                client.assets,
                client.directory,
                lambda: client.party(other),
                lambda: client.tasks(account),
                lambda: client.rows(Table.PARTIES, limit=1),
                lambda: client.rows(Table.INSTRUMENTS),
                lambda: client.row(Table.REGISTERS, b"CSDC"),
            ):
                with pytest.raises(RequestFailed) as refusal:
                    await query()
                assert refusal.value.code == "not_entitled"
            await trio.sleep(2.5)  # The review of sessions that the new accounts have caused must not end this one.
            await client.party(account)
            await trio.to_thread.run_sync(end)

            async def is_closed():
                try:
                    await client.party(account)
                except P2PLedgerError as error:
                    return isinstance(error, ConnectionLost) or error.code == "stranger"
                return False

            await await_until(is_closed, timeout_s=15)

    trio.run(read)
    done = join(network, name, file)
    assert "it has expired, was withdrawn" in done.talk + done.data


def test_a_guests_draft_admits_nobody(network):
    guest, key = network.register("Hal"), Keypair.generate()
    account = network.do("open", opener=NODE, policy=f"1 of {key.public_key.hex()}").made
    with sync.connect(guest.directory) as ledger:
        ledger.post(registration(network, "Friend", account), by="Hal")
    assert refusal_of(network, key, bytes.fromhex(account)) == "stranger"


def test_a_maker_admits_nobody_before_the_checker_approves(network):
    keys = {name: new_key(network, name) for name in ("maker", "checker", "Ivy")}
    for name in ("maker", "checker"):
        network.run("node", "join", network.folder / "network.json", "-d", network.folder / name)
    account = network.do("open", opener=NODE, policy=f"1 of {keys['Ivy'].public_key.hex()}").made
    policy = f"2 of {keys['maker'].checked_public_key}, {keys['checker'].checked_public_key}"
    with accept_risk("lockout"):
        network.do("set_policy", account="CCDC", policy=policy)
    registration(network, "Ivy", account, "CCDC").save(file := network.folder / "ivy.draft")
    post = "draft", "post", file, "--by", "CCDC", "-d", network.folder / "maker"
    alone = network.command(*post)
    assert alone.code != 0
    assert "Usage" not in alone.talk
    network.run(*post, "--for-approval")
    assert refusal_of(network, keys["Ivy"], bytes.fromhex(account)) == "stranger"
    [request] = network.admin.approvals("CCDC")
    network.run("account", "approval", "approve", request.id.hex(), "-d", network.folder / "checker")
    assert refusal_of(network, keys["Ivy"], bytes.fromhex(account)) == ""


def test_other_drafts_hide_an_invitation_only_with_a_clear_refusal(network):
    key, file = invite(network, "Joe")
    invitation = Invitation.load(network.folder / file)
    draft = network.admin.draft("transfer", source=invitation.account.hex(), target=NODE, asset=CASH, amount=1)
    poster = network.admin.names().accounts["broker-6"]
    encoded, expires_ms = encode_operations(draft.transaction.operations), network.admin.clock_ms() + 3_600_000
    posts = (PostDraft(poster, at.to_bytes(16), encoded, expires_ms) for at in count())
    earlier = list(islice((each for each in posts if each.id < invitation.draft), MAX_SEARCHED_DRAFTS))
    signer = [keypair(network.cluster, "broker-6")]
    network.admin.client.transact(earlier[1:], poster, signer).check()
    assert refusal_of(network, key, invitation.account) == ""
    network.admin.client.transact(earlier[:1], poster, signer).check()
    done = join(network, "Joe", file)
    assert "hide its invitation. Ask to be invited with a new key" in done.talk + done.data


def test_the_inviter_pays_her_fees(tmp_path, p2pledger):
    with sync.Cluster([NODE], seed=7, processes=False, profile="public", directory=tmp_path / "net") as cluster:
        assert cluster.genesis.parameters.least_fee
        made = p2pledger("node", "init", "Ida", "--kind", "client", "-d", tmp_path / "ida", "--json")
        report = import_market_sync(write_parties(tmp_path, "Ida", made.values["member_key"]), cluster.directory)
        done = p2pledger("node", "join", report.invitations["Ida"], "-d", tmp_path / "ida", "--json")
        assert done.values["registration"] == "complete"


def test_she_refuses_a_shared_account_that_the_inviter_has_already_registered(network):
    name, theirs = "Eve", keypair(network.cluster, NODE)
    hers = new_key(network, name).public_key.hex()
    made = network.do("open", opener=NODE, policy=f"1 of {theirs.public_key.hex()}, {hers}").made
    file = forge(network, name, made, registration(network, name, made))
    network.admin.submit(registration(network, name, made).sign(theirs)).check()
    done = join(network, name, file)
    assert done.code != 0
    assert "a key other than yours" in done.talk + done.data


def test_a_page_tells_a_party_from_the_sub_account_that_it_imitates(network):
    """The pages show ``account_label``, or else ``account_name``."""
    network.register("broker-1-Carla")
    key = KeyFile.load(network.folder / "broker-1-Carla" / "keys" / "broker-1-Carla.json").keypair
    draft = registration(network, name := "broker-1/Carla", "broker-1-Carla")
    network.web.reach(network.admin.submit(draft.sign(key).sign(keypair(network.cluster, NODE))).check().height)
    token = bearer(network.web, keypair(network.cluster, "CSRC"), "CSRC")
    lines = network.web.get(f"instruments/{CASH}/holders", **token)["lines"]
    assert [line["account_label"] for line in lines if line.get("account_name") == name] == [f'"{name}"']


def test_a_broker_waits_for_the_depositorys_invitation(network):
    depository = office_of(network, NODE)
    broker, key = office_of(network, "broker-4"), new_key(network, "Lea").public_key.hex()
    (parties := network.folder / "lea.csv").write_text(
        f"name,roles,country,sponsor,public_key,broker\nLea,investor,DE,{NODE},{key},broker-4"
    )
    file = import_market_sync(parties, depository).invitations["Lea"]
    early = import_market_sync(parties, broker)
    assert (early.ok, early.tables["parties"].waiting, early.invitations) == (True, 1, {})
    assert f"Lea has yet to accept the invitation of {NODE}" in early.warnings[0]
    assert not [each for each in network.admin.drafts("broker-4") if each.line.about[0] == "register_party"]
    assert join(network, "Lea", file).values["registration"] == "complete"
    for directory in depository, broker:
        report = import_market_sync(parties, directory)
    assert report.is_complete
    network.run("holdings", "broker-4/Lea", "-d", broker)
