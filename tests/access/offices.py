"""The work of a member's office that has no node: imports, ISO 20022 messages and a FIX gateway."""

import shutil
import time

from p2pledger.services.iso20022.example import example
from tests.access.investors import CASH, SHARE
from tests.services.fix.gateway.market import Site, session

BOB_LEI = "529900T8BM49AURSDO55"


def write_trade(network, file, seller):
    day = time.strftime("%F", time.gmtime(network.admin.clock_ms() / 1_000))
    columns = "reference,trade date,settlement date,buyer,seller,security,quantity,amount,currency"
    file.write_text(f"{columns}\n{file.stem},{day},T+2,broker-1,{seller},{SHARE},1,2,{CASH}\n")
    return file


def send_message(network, file, counterparty, lei=""):
    """Enter broker-1's ISO 20022 instruction from its office, and return the ended command."""
    day = time.strftime("%F", time.gmtime(network.admin.clock_ms() / 1_000))
    text = example(day).decode().replace("SELL-1", file.stem).replace("TRADE-1", file.stem)
    text = text.replace("broker-2", counterparty)
    file.write_text(text.replace("</Pty1>", f"<LEI>{lei}</LEI></Pty1>") if lei else text)
    return network.command("message", "in", file, "--json", "-d", network.office)


def counterparty_of(network, done):
    """Return the counterparty of the instruction that ``send_message`` has entered."""
    assert done.code == 0, done.talk + done.data
    [line] = done.values["lines"]
    return network.admin.client.instruction(bytes.fromhex(line["instruction"])).statement.line.counterparty


def fix_site(network, folder):
    """Return a site for a FIX gateway in broker-1's office, and its tenant, whose session BACK reports trades."""
    site = Site(network.office, folder, None)
    return site, site.tenant("broker-1", session("BACK", ["broker-1"], ["trade_capture"], require_face_value=False))


def report_purchase(trader, reference, seller, security="CNE100000007"):
    sides = {"Side": 1, "Account": "broker-1"}, {"Side": 2, "Account": seller}
    trader.trade(reference, *sides, Symbol=None, SecurityID=security, SecurityIDSource=4)


def join_without_node(command, cluster, member, directory):
    """Return the new directory of a member without a node. A Trio test calls this in a thread."""

    def run(*words):
        done = command(*words)
        assert done.code == 0, done.talk

    file = directory.with_suffix(".json")
    run("node", "invite", file, "-d", cluster.directory)
    run("node", "init", member, "--kind", "client", "-d", directory)
    shutil.copy(cluster.directory / f"keys/{member}.json", directory / "keys")
    run("node", "join", file, "-d", directory)
    return directory
