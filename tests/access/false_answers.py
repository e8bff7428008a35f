"""Makes a node in this process answer lookups falsely, and builds clients that have not been told to trust it."""

import shutil
import time
from dataclasses import replace
from types import SimpleNamespace

from p2pledger.engine.ledger.tables import Party, Table
from p2pledger.engine.network import queries as node_queries
from p2pledger.market.conditions.lookalikes import Lookalike, NameKind
from p2pledger.market.serving import queries
from p2pledger.primitives.codec import decode, encode
from p2pledger.primitives.market.lookalikes import skeleton_key
from p2pledger.primitives.names import asset_id
from p2pledger.services.iso20022.example import example
from tests.access.investors import CASH, SHARE
from tests.services.fix.gateway.market import Site, session

BOB_LEI = "529900T8BM49AURSDO55"


class FalseState:
    """A state with some rows replaced. None hides a row."""

    def __init__(self, state, rows):
        self._state, self._rows = state, rows

    def __getattr__(self, name):
        return getattr(self._state, name)

    def get(self, table, key):
        return self._rows.get((table, key), self._state.get(table, key))

    def scan(self, table, *arguments, **named):
        lines = ((key, self.get(table, key)) for key, _ in self._state.scan(table, *arguments, **named))
        return [(key, row) for key, row in lines if row is not None]


def falsify(monkeypatch, rows):
    """Make the node answer lookups from a state with these rows. Its proofs stay true, as it cannot forge them."""
    about = queries._about

    def false_answer(state, query, reader):
        false = SimpleNamespace(final_height=state.final_height, final_version=FalseState(state.final_version, rows))
        return about(false if query.kind in ("rows", "assets", "party") else state, query, reader)

    monkeypatch.setattr(queries, "_about", false_answer)
    falsify_views(monkeypatch, lambda values: falsify_directory(values, rows))


def falsify_views(monkeypatch, change):
    """Pass the decoded response of each view through ``change``."""
    view = queries._view

    def false_view(state, fields, reader):
        compute = view(state, fields, reader)

        def false_answer():
            answer = compute()
            values = decode(answer.statement, limit_bytes=len(answer.statement), what="response")
            return replace(answer, statement=encode(change(values)))

        return false_answer

    monkeypatch.setattr(queries, "_view", false_view)


def falsify_directory(values, rows):
    """Give the parties in a response's directory lines the names and LEIs of these rows."""
    if not isinstance(values, tuple):
        return values
    if len(values) == 6 and isinstance(values[0], bytes) and (row := rows.get((Table.PARTIES, values[0]))):
        party = Party.decode(row)
        return values[0], party.name, values[2], party.lei, *values[4:]
    return tuple(falsify_directory(each, rows) for each in values)


def name_row(name):
    return Table.LOOKALIKES, skeleton_key(NameKind.PARTY, name)


def swap_names(network):
    """Return the rows in which the thief is called Bob."""
    return {
        name_row("Bob"): Lookalike(NameKind.PARTY, "Bob", network.thief.account).encode(),
        (Table.PARTIES, network.thief.account): Party("Bob", ("investor",)).encode(),
        (Table.PARTIES, network.bob.account): Party("Robert", ("investor",)).encode(),
    }


def misstate_decimals(monkeypatch, decimals, asset=CASH):
    def false_assets(*arguments):
        answer = queries._assets(*arguments)
        lines = [replace(x, decimals=decimals) if x.asset == asset_id(asset) else x for x in answer.lines]
        return replace(answer, lines=tuple(line for line in lines if line.decimals is not None))

    monkeypatch.setitem(queries._OF_STATES, "assets", (2, false_assets))


def balances(network):
    return [network.admin.holdings(each.account.hex())[CASH] for each in (network.bob, network.thief)]


def count_proofs(monkeypatch):
    asked, (count, answer) = [], node_queries._HANDLERS["proofs"]
    monkeypatch.setitem(node_queries._HANDLERS, "proofs", (count, lambda *given: asked.append(1) or answer(*given)))
    return asked


def payers(network):
    """A guest, and a member without a node."""
    return ("Ida", network.ida.directory), ("broker-1", network.office)


def write_trade(network, file, seller):
    day = time.strftime("%F", time.gmtime(network.admin.clock_ms() / 1_000))
    columns = "reference,trade date,settlement date,buyer,seller,security,quantity,amount,currency"
    file.write_text(f"{columns}\n{file.stem},{day},T+2,broker-1,{seller},{SHARE},1,2,{CASH}\n")
    return file


def swap_leis(network, thief):
    """Return the rows in which this party has Bob's LEI."""
    return {
        (Table.LOOKALIKES, skeleton_key(NameKind.LEI, BOB_LEI)): Lookalike(
            NameKind.LEI, BOB_LEI, thief.account
        ).encode(),
        (Table.PARTIES, thief.account): Party(thief.name, ("investor",), BOB_LEI).encode(),
        (Table.PARTIES, network.bob.account): Party("Bob", ("investor",)).encode(),
    }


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
