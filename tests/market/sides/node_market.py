"""The market on a real node. Each firm has only its own key, and each interface runs whole."""

from contextlib import AsyncExitStack, asynccontextmanager, closing
from datetime import timedelta
from pathlib import Path
from tempfile import TemporaryDirectory

import trio
from typer.testing import CliRunner

from p2pledger import connect
from p2pledger.cli.app import app
from p2pledger.cli.usage import narrowed
from p2pledger.client.access.keyfiles import KeyFile
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.notation.options import options_for
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.text.dates import DAY_MS
from p2pledger.services.fix.tags import Tag
from p2pledger.services.importing.mapping import Format
from p2pledger.services.importing.run import import_market
from p2pledger.services.iso20022.entering import Gateway
from p2pledger.services.iso20022.inbox import Inbox
from p2pledger.sync import Cluster
from tests.market.sides.market import FIRMS, Market
from tests.services.fix.gateway.market import BOND, CASH, SHARE, VENUE, Site, session
from tests.services.venues.files import directory_of

_BROKERS = (*FIRMS, "customer a1", "customer a2", "customer b1", "customer b2")
PARTIES = {name: f"broker-{number}" for number, name in enumerate(_BROKERS, 1)}
PARTIES |= {"venue": VENUE, "keeper": "CSDC", "share issuer": "CSDC", "bond issuer": "CCDC", "cash issuer": "ICBC"}
ASSETS = {"bond": BOND, "share": SHARE, "cash": CASH}


class NodeMarket(Market):
    interfaces = ("library", "command", "import", "fix", "iso")
    runs_services = True

    def __init__(self, cluster, folder, ledger, today):
        super().__init__(PARTIES, ASSETS, today)
        self.client, self._cluster, self._folder = ledger.client, cluster, folder
        self.ledgers = {"keeper": ledger, "venue": ledger}
        self._directories, self._fix, self._iso = {}, {}, {}

    async def start_services(self, stack):
        site, tenants = Site(self._cluster.directory, self._folder, None), []
        for firm in FIRMS:
            trade_capture = session(firm, self.fix_accounts(firm), ["trade_capture"])
            tenants.append(site.tenant(PARTIES[firm], trade_capture, assets=list(ASSETS.values())))
        await stack.enter_async_context(site.gateway(*tenants))
        for firm in FIRMS:
            party = PARTIES[firm]
            directory = self._directories[firm] = directory_of(self._cluster, self._folder / firm, party)
            ledger = self.ledgers[firm] = await stack.enter_async_context(connect(directory))
            self._fix[firm] = await stack.enter_async_context(site.trader(firm, party))
            inbox = stack.enter_context(closing(Inbox(directory, self.client.genesis.network_id)))
            self._iso[firm] = await Gateway.open(ledger.client, inbox, self.iso_settings(), {party: self._key(firm)})

    def _key(self, name):
        return KeyFile.load(self._cluster.directory / "keys" / f"{PARTIES[name]}.json").keypair

    def public_key(self, name):
        return self._key(name).public_key

    def fingerprint(self):
        """No state of a node counts as equal to another."""
        return object()

    async def pass_days(self, days):
        await trio.to_thread.run_sync(self._cluster.advance, timedelta(days))
        await self.authorise_venue()  # The tasks of the skipped time run before any transaction.

    async def send(self, operations, *signers):
        keys = [self._key(name) for name in dict.fromkeys(signers)]
        return _refusal(await self.client.transact(operations, self.accounts[signers[0]], keys))

    async def do(self, signer, operation, interface="library", **fields):
        if interface == "command":
            return await trio.to_thread.run_sync(self._run_command, signer, operation, fields)
        try:
            return _refusal(await self.ledgers[signer].do(operation, **fields))
        except (InvalidInput, RequestFailed) as error:
            return error.code

    def _run_command(self, firm, operation, fields):
        verb = {"instruct": "enter", "correct_instruction": "correct", "set_hold": "hold"}.get(operation, operation)
        words = ["instruction", verb, f"--directory={self._directories[firm]}"]
        words += options_for(operation, {name: value for name, value in fields.items() if name != "on"})
        words += ["--off"] * (fields.get("on") in (False, "off"))
        result = CliRunner().invoke(narrowed(app, words), words, catch_exceptions=False)
        return result.output if result.exit_code else ""

    async def enter(self, booking):
        firm = booking.id.firm
        if booking.interface == "import":
            path = self._folder / "trades.csv"
            path.write_text(self.blotter(booking))
            report = await import_market([path], self._directories[firm], format=Format(own_side=True, decimal="."))
            return "" if report.tables["trades"].new and not report.problems else f"not new: {report.problems}"
        if booking.interface == "fix":
            self.send_fix_report(self._fix[firm], booking)
            while (answer := await self._fix[firm].next()).type == "AE":  # These report on earlier trades.
                pass
            return "" if answer.get(Tag.TrdRptStatus) == "0" else answer[Tag.Text]
        if booking.interface == "iso":
            message = self._iso[firm].inbox.receive(self.sese_023(booking), "test")
            processed = await self._iso[firm].process(message.number)
            return "" if processed.outcome == "entered" else str(processed)
        return await self.do(firm, "instruct", booking.interface, **self.entry_fields(booking))


def _refusal(outcome):
    return "" if outcome.ok else Reason(outcome.code).title


@asynccontextmanager
async def open_node_market():
    async with AsyncExitStack() as stack:
        folder = Path(stack.enter_context(TemporaryDirectory()))
        cluster = Cluster([VENUE], seed=7, directory=folder / "cluster", brokers=len(_BROKERS), processes=False)
        await trio.to_thread.run_sync(cluster.__enter__)
        stack.push_async_callback(trio.to_thread.run_sync, cluster.__exit__, None, None, None)
        ledger = await stack.enter_async_context(connect(cluster.directory))
        day, elapsed_ms = divmod(await ledger.clock_ms(), DAY_MS)
        # A run begins at midnight, far from the settlement time.
        await trio.to_thread.run_sync(cluster.advance, timedelta(milliseconds=DAY_MS - elapsed_ms))
        market = NodeMarket(cluster, folder, ledger, day + 1)
        await market.set_up()
        await market.start_services(stack)
        yield market
