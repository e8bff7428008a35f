"""Write samples of the formats that came after 0.2.0: ``python service_samples.py FILE.tar.xz``, under a release.

    crashed/      one validator after SIGKILL, whose newest blocks and votes are only in its record log
    busy/         an institution after SIGKILL, with batches in chain.db and in two batch files. Only its record log
                  refers to the second file. busy.backup was made before that file
    paged/        one validator whose state pages fill several segments, the first of which compaction has deleted
    fed/          one validator whose feed has every block, with trade records and bundles; bundle.outbox is unsent
    application/  one validator whose application was upgraded by vote, with both files and a waiting wake-up
    market/       one validator with its index, on which all the following services ran; it holds their keys
      keepers/    a keeper's register, with notes and lodged tickets
    gateway/      a FIX gateway with a resting order, and a fill that its client has not received
    fix-client/   that client's store
    rscoin/       a bank, four mintettes and two wallets in the middle of a period, with a receipt
    replica/      a replica that lacks its channel's last entry; replica.export is its export
    replica-v3/   the same for version 3 of the state machine, on a channel of its own
    lake/         a followed export, whose hold is in the node's directory
    linked/       two linked networks with a half-earmarked trade
    survivor/     an institution that has signed a restart, but not accepted it; the restart's files lie beside it
    facts.json    identifiers and roots, as the release reported them

An opening, a cap table and a safety stop lie beside them. All keys are for tests only.
"""

# These are the module paths of the release: do not update them when modules move.
# isort: skip_file

import signal
import subprocess
import sys
import time
from contextlib import contextmanager
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path

import trio
from entry_log import EntryLog
from samples import BOND, CASH, free_address, run, running_node, write_archive
from typer.testing import CliRunner

import p2pledger
from p2pledger import sync
from p2pledger.cli.app import app
from p2pledger.client.access.consortium import MemberPlan
from p2pledger.client.access.keyfiles import KeyFile
from p2pledger.client.api.sending.outbox import Outbox, OutboxEntry
from p2pledger.primitives.chain.transactions import Transaction, Transfer, sign_bundle
from p2pledger.primitives.names import asset_id
from p2pledger.replication import Payment, replicate
from p2pledger.services.fix.gateway.config import load_config
from p2pledger.services.fix.gateway.server import serve
from p2pledger.services.fix.initiator import connect
from p2pledger.services.fix.message import Message
from p2pledger.services.fix.settings import Settings
from p2pledger.services.fix.store import Store
from p2pledger.services.rscoin.bank import Bank
from p2pledger.services.rscoin.local import local_mintettes
from p2pledger.services.rscoin.party import Party
from p2pledger.services.rscoin.protocol import RscoinFailed
from p2pledger.services.rscoin.wallet import Wallet
from p2pledger.engine.server.safety_stop import record_stop
from p2pledger.engine.server.integrity.scrubbing import FIRST_PASS_DELAY_S

SHARE, BASE_MONEY, COMPANY_SHARE = "CNE100000007@CSDC", "CNY@PBOC", "US0378331005@CSDC"
ALPHA_BOND = "DE0005140008@CSD"
CRASH = f"""
import os, signal
from p2pledger import sync
from p2pledger.engine.storage.writer import Writer

Writer.transfer_log = lambda writer: None
with sync.Cluster(directory="crashed", processes=False) as cluster:
    for amount in (1, 20, 300):
        outcome = cluster.ledger().transfer("broker-1", "broker-2", "{BOND}", amount).check()
    print(outcome.height, flush=True)
    os.kill(os.getpid(), signal.SIGKILL)
"""
"""A node whose transfers from the record log to the databases never get their turn."""
USE_BATCH_FILES = """
from p2pledger.engine.storage import writer

writer.MIN_TRANSFER_FILE_BYTES = writer.MIN_APPEND_FILE_BYTES = 1
"""
"""A node that stores each batch as if it were under load."""


def market(words, code=0):
    return run(words, "market", code)


def plainly(words, directory="market"):
    """Run a command that has no ``--json``."""
    done = CliRunner().invoke(app, words.split(), env={"P2PLEDGER_DIRECTORY": directory})
    assert done.exit_code == 0, (words, done.output, done.exception)


def write_crashed_node(facts):
    run("cluster up --detach --no-explorer -n 1 --seed 7", "crashed")
    run("cluster down", "crashed")
    [before] = run("verify", "crashed")["nodes"]
    done = subprocess.run([sys.executable, "-c", CRASH], stdout=subprocess.PIPE, check=False)
    assert done.returncode == -signal.SIGKILL
    [facts["crashed"]] = run("verify", "crashed")["nodes"]
    facts["height_before_crash"] = before["height"]
    assert facts["crashed"]["height"] >= int(done.stdout) > before["height"]


def found_network(directory, prefix=""):
    """Found a network of the institution Alpha. The names of the founding files begin with ``prefix``."""
    run(f"node init Alpha --address {free_address()} --role depository --register CSD", directory)
    run(f"network genesis draft {prefix}founding.toml {directory}/card.toml --name bonds --access open", directory)
    run(f"network genesis sign {prefix}founding.toml --out {prefix}Alpha.signature", directory)
    run(f"network genesis assemble {prefix}founding.toml {prefix}Alpha.signature --out {prefix}network.json", directory)
    run(f"node join {prefix}network.json", directory)
    with running_node(directory):
        run(f"asset define --asset {ALPHA_BOND} --kind security --decimals 0 --issuer Alpha --name Bond", directory)


def write_busy_node(facts):
    def issue(*amounts):
        for amount in amounts:
            run(f"asset issue --asset {ALPHA_BOND} --target Alpha --amount {amount}", "busy")

    found_network("busy", "busy-")
    with running_node("busy", USE_BATCH_FILES):
        issue(1, 20, 300)
    run("node backup busy.backup", "busy")
    [facts["busy_backup"]] = run("verify", "busy")["nodes"]
    with running_node("busy", USE_BATCH_FILES + "writer.Writer.transfer_log = lambda writer: None", signal.SIGKILL):
        issue(4_000, 50_000)
    [facts["busy"]] = run("verify", "busy")["nodes"]
    assert len(list(Path("busy/nodes/Alpha").glob("chain.db-batches-*"))) == 2


async def pay_all_brokers():
    cluster = p2pledger.Cluster(1, seed=7, brokers=16, directory="paged", processes=False)
    async with cluster, cluster.connect("broker-1") as client:
        payer, *payees = (cluster.consortium.account(f"broker-{number}") for number in range(1, 17))
        transfers = [Transfer(payer, payee, asset_id(asset), 1) for payee in payees for asset in (BOND, SHARE, CASH)]
        (await client.transact(transfers, payer, [cluster.consortium.keypair("broker-1")])).check()


def write_paged_node(facts):
    """Each stop appends the changed pages."""
    segments = []
    while len(segments) < 2 or 0 in segments:
        trio.run(pay_all_brokers)
        segments = [int(path.stem) for path in Path("paged/nodes/CCDC/state").glob("*.pages")]
    [facts["paged"]] = run("verify", "paged")["nodes"]


def write_fed_node(facts):
    """Three trades have settled, one is matched for a later day, and one side waits for its counterpart."""
    today = datetime.now(UTC).date()
    hours = {"utc_offset": "+00:00", "opening_minute": "00:00", "settlement_minute": "00:00", "cut_off_minute": "24:00"}
    shared = {"seller": "broker-1", "buyer": "broker-2", "security": BOND, "money": CASH, "calendar": "RT"}
    sides = [
        {
            "by": by,
            "own_reference": f"T-{at}",
            "quantity": 10**at,
            "amount": at + 1,
            "settle_day": today + timedelta(days),
        }
        for by in ("broker-1", "broker-2")
        for at, days in enumerate((0, 0, 0, 30, 30))
    ]
    with sync.Cluster(1, seed=7, brokers=2, directory="fed", index=True) as cluster:
        ledger = cluster.ledger()
        ledger.do("set_calendar", by="CSDC", name="RT", late="move", real_time=True, **hours).check()
        for outcome in ledger.enter_sides(sides[:-1], trade_day=today, **shared):
            outcome.check()
        while ledger.holdings("broker-2")[BOND] < 1_000_111:
            time.sleep(0.1)
        ledger.transfer("broker-2", "broker-1", CASH, 1).check()
        facts["instructions"] = run("instruction list", "fed")
        payer, payee = map(cluster.consortium.account, ("broker-1", "broker-2"))
        network_id, keypair = cluster.genesis.network_id, cluster.consortium.keypair("broker-1")
    [facts["fed"]] = run("verify", "fed")["nodes"]
    assert [path.stem.lstrip("0") for path in Path("fed/nodes/CCDC/index/feed").iterdir()] == ["1"]

    transfers = (Transfer(payer, payee, asset_id(SHARE), units) for units in (3, 40))
    bodies = [Transaction(network_id, facts["fed"]["height"] + 50, bytes(16), payer, (each,)) for each in transfers]
    bundle, outbox = sign_bundle(bodies, [keypair]), Outbox(Path("bundle.outbox"))
    trio.run(outbox.store, [OutboxEntry.from_signed(signed, f"B-{at}") for at, (_, signed) in enumerate(bundle)])
    outbox.close()
    facts["bundle"] = [identifier.hex() for identifier, _ in bundle]


def write_application(facts):
    source = Path(__file__).with_name("deposit_box.py").read_text()
    Path("first.py").write_text(source)
    Path("second.py").write_text(source + "# The second version.\n")
    options = {"application": "first.py:DepositBox", "holdings": {CASH: 100}, "seed": 7}
    with sync.Cluster(1, directory="application", **options) as cluster:
        ledger = cluster.ledger("alice")
        ledger.call("deposit", by="alice", units=30, term_ms=10**13, pay={CASH: 30}, once="D-1")
        facts["upgraded"] = cluster.upgrade_application("second.py:Upgraded")
        assert ledger.call("deposit", by="alice", units=5, pay={CASH: 5}).value == 35
    [facts["application"]] = run("verify --installed", "application")["nodes"]


async def trade_by_fix(facts):
    config = replace(load_config(Path("gateway/gateway.toml")), tls=None)
    password = await trio.Path("gateway/client.password").read_text()
    settings = Settings("FIX.4.4", "BROKER1", "SSE", password=password.strip())
    order = {11: "ORDER-1", 55: "SMPL", 54: 1, 38: 100, 40: 2, 44: "19.95", 59: 1, 60: datetime.now(UTC)}
    async with trio.open_nursery() as nursery:
        port = await nursery.start(serve, config)
        with Store(Path("fix-client")) as store:
            async with connect("127.0.0.1", port, settings, store=store) as client:
                client.send(Message("D", order))
                facts["fix_order"] = (await client.receive()).get(37)
        await trio.to_thread.run_sync(market, "book sell broker-2 SMPL 30 --price 19.95")
        await trio.sleep(3)  # The gateway stores the fill.
        nursery.cancel_scope.cancel()


def write_gateway(facts):
    market(f"market venue enable --by CSDC --asset {SHARE} --venue SSE")
    market("market venue authorise --by broker-1 --venue SSE")
    market(f"book set --venue SSE --symbol SMPL --security {SHARE} --money {CASH} --tick 0.01 --lot 1 --timetable=")
    plainly("fix init gateway --as SSE --client BROKER1 --account broker-1 --port 0")
    file = Path("gateway/gateway.toml")
    file.write_text(file.read_text().replace(str(Path.cwd()), ".."))  # It has to work wherever it is unpacked.
    trio.run(trade_by_fix, facts)


@contextmanager
def keeper(name):
    command = [sys.executable, "-m", "p2pledger", "confidential", "serve", name, "-d", "market"]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as process:
        try:
            assert b"service" in process.stdout.readline()
            yield
        finally:
            process.terminate()


def write_keeper(facts):
    market(f"confidential enable {BOND} CSRC")
    with keeper("CSDC"):
        market(f"confidential enter broker-1 {BOND} 500")
        for receiver in ("broker-2", "broker-3"):
            plainly(f"confidential lodge {receiver} {BOND}")
        paid = market(f"tx transfer broker-1 broker-2 {BOND} 20 --confidential --once C-1")
        facts["confidential"] = paid["transactions"][-1]["id"]
        market(f"confidential open {facts['confidential']} --as CSRC --out transfer.opening")


async def pay_with_notes(facts):
    async with p2pledger.connect("market") as ledger:
        names = ("PBOC", "broker-1", "broker-2")
        keys = {who: KeyFile.load(f"market/keys/{who}.json").keypair for who in names}
        central, *holders = [await Party.of(ledger, who, BASE_MONEY, keys[who]) for who in names]
        bank = Bank(central, "rscoin/bank")
        payer, payee = (
            Wallet(each, f"rscoin/{who}", timeout_s=2) for who, each in zip(names[1:], holders, strict=True)
        )
        with local_mintettes(Path("rscoin"), central.scheme_id, central.keypair.public_key) as mintettes:
            assert not await bank.open(await mintettes.start(0, 1, 2, 3))
            await payer.issue("500")
            await bank.close()
            await payer.redeem("40")
            await bank.close()
            paid = await payer.pay("broker-2", "12.50", once="invoice-1")
            await trio.Path("rscoin/invoice-1.receipt").write_bytes(paid.receipt)
            await payee.receive(paid.receipt)
            mintettes.kill(2)
            mintettes.kill(3)
            try:
                await payer.pay("broker-2", "7", once="invoice-2")
            except RscoinFailed as error:
                facts["rscoin"] = {"invoice-1": paid.id, "invoice-2": error.code}


def write_rscoin(facts):
    market(f"asset define --asset {BASE_MONEY} --kind money --decimals 2 --issuer PBOC --name Yuan")
    market(f"money authorise --central-bank PBOC --asset {BASE_MONEY} --kind base")
    market(f"asset issue --asset {BASE_MONEY} --target broker-1 --amount 1000")
    Path("rscoin").mkdir()
    trio.run(pay_with_notes, facts)


def write_cap_table(facts):
    market(f"asset define --asset {COMPANY_SHARE} --kind security --decimals 0 --issuer broker-3 --name Acme")
    market(f"captable class --asset {COMPANY_SHARE} --name Common --prefix CS --authorised 10000")
    market(f"asset issue --asset {COMPANY_SHARE} --target broker-1 --amount 700")
    market("captable export broker-3 cap-table.zip")


async def append_entries(name, directory, version):
    async with p2pledger.connect("market", member="broker-2") as ledger:
        channel = {"owner": "broker-1", "channel": name, "by": "broker-2", "checkpoint_every": 2}
        async with replicate(ledger, EntryLog(), **channel, directory=directory, version=version) as replica:
            await replica.submit(b"first", once="R-1")
            await replica.submit(b"paid", pay=Payment("broker-1", CASH, "10.00"), once="R-2")
            await replica.wait_for(3)  # The digest of its checkpoint.
            await trio.Path(f"{directory}.export").write_bytes(replica.export())


def write_replicas(facts):
    for name, directory, version in ("notes", "replica", 0), ("notes-v3", "replica-v3", 3):
        market(f"party channel open --owner broker-1 --channel {name} --writers broker-2")
        trio.run(append_entries, name, directory, version)
        market(f"party channel append --by broker-2 --owner broker-1 --channel {name} --text last")


def write_market(facts):
    members = (
        MemberPlan("PBOC", ("central_bank",), "PBOC"),
        MemberPlan("SSE", ("venue",)),
        MemberPlan("CSRC", ("regulator",)),
    )
    with sync.Cluster(["CSDC"], seed=7, brokers=3, members=members, directory="market", index=True):
        pass
    market("cluster up --detach --no-explorer")
    began_s = time.monotonic()
    try:
        for write in (write_gateway, write_keeper, write_rscoin, write_cap_table):
            write(facts)
        write_replicas(facts)
        plainly("report export all --follow --once --out lake")
        while not list(Path("market/nodes").glob("*/scrub.json")):
            assert time.monotonic() < began_s + 10 * FIRST_PASS_DELAY_S
            time.sleep(1)
    finally:
        market("cluster down")
    [facts["market"]] = market("verify")["nodes"]


def write_linked_networks(facts):
    run("link up -d linked --detach --no-explorer -n 1 --seed 7", "linked")
    try:
        legs = f"'securities: broker-1 -> broker-2 50 {BOND}' 'cash: broker-2 -> broker-1 5012.50 {CASH}'"
        facts["trade"] = run(f"link terms bond.terms {legs}", "linked")["trade"]
        run("link earmark bond.terms --by broker-1", "linked")
        facts["cash_hash"] = run("link describe cash.description", "linked/cash")["genesis_hash"]
    finally:
        plainly("link down -d linked", "linked")
    for name in ("securities", "cash"):
        [facts[f"linked/{name}"]] = run("verify", f"linked/{name}")["nodes"]


def write_restart(facts):
    def survivor(words):
        return run(words, "survivor")

    found_network("survivor")
    survivor("network restart report Alpha.report --yes")
    proposed = survivor("network restart propose draft.restart Alpha.report --validator survivor/card.toml")
    facts["restart_hash"] = proposed["genesis_hash"]
    survivor(f"network restart sign draft.restart --genesis-hash {facts['restart_hash']}")
    survivor("network restart assemble draft.restart Alpha.approval --out signed.restart")
    Path("restarted.genesis").write_bytes(Path("survivor/genesis.bin").read_bytes())
    survivor(
        f"network restart accept signed.restart --genesis-hash {facts['restart_hash']} --genesis restarted.genesis"
    )


def write_safety_stop(facts):
    Path("stopped").mkdir()
    record_stop(Path("stopped"), "finality_violated", "two final blocks at height 7")


if __name__ == "__main__":
    writers = (
        write_crashed_node,
        write_busy_node,
        write_paged_node,
        write_fed_node,
        write_application,
        write_market,
        write_linked_networks,
        write_restart,
        write_safety_stop,
    )
    write_archive(Path(sys.argv[1]).resolve(), *writers)
