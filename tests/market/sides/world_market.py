"""The market in a ``World``. Each interface's own code translates its input, but does not send or store it."""

from contextlib import asynccontextmanager
from copy import copy
from hashlib import sha256
from pathlib import Path
from tempfile import TemporaryDirectory
from types import SimpleNamespace

from p2pledger import core
from p2pledger.client.api.client import Client
from p2pledger.client.api.ledger import Ledger
from p2pledger.engine.ledger.tables import Table
from p2pledger.engine.network.queries import answer_or_refuse
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.market.serving.queries import prepare
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.chain.messages import Answer, Query
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.responses.queries import CLOCK_QUERY, BlockAnswer, ClockAnswer, RowAnswer, ViewAnswer
from p2pledger.services.fix.gateway import post_trade
from p2pledger.services.fix.gateway.config import load_config
from p2pledger.services.fix.gateway.market import Market as FixMarket
from p2pledger.services.fix.gateway.rounds import salt_of
from p2pledger.services.fix.tags import Tag
from p2pledger.services.importing.booking import ImportedTrade
from p2pledger.services.importing.instructions import Options
from p2pledger.services.importing.mapping import Format
from p2pledger.services.importing.market import Market as ImportMarket
from p2pledger.services.importing.reading import stage
from p2pledger.services.importing.staging import Staging, State
from p2pledger.services.importing.trades import Trades
from p2pledger.services.iso20022.entering import Gateway
from p2pledger.services.iso20022.incoming import Envelope, read_request
from p2pledger.services.web.node_clients import Drafter
from tests.market.market_world import BOND, CASH, DAY_MS, SHARE, founded
from tests.market.reading.queries import reader
from tests.market.sides.market import FIRMS, Market
from tests.market.small_market import header, key
from tests.market.trading import TODAY
from tests.services.fix.gateway.market import Trader, session, write_config

PARTIES = {"a": "broker", "b": "dealer", "c": "cmbc", "venue": "sse", "keeper": "csdc", "issuer": "issuer"}
PARTIES |= {"cash issuer": "icbc", "customer a1": "alice"}
PARTIES |= {"customer a2": "bob", "customer b1": "carol", "customer b2": "dave"}
ASSETS = {"bond": asset_text(BOND), "share": asset_text(SHARE), "cash": asset_text(CASH)}
_TABLES = [table for table in Table if table is not Table.REPLAY]


class WorldClient(Client):
    """A client whose queries go straight to the code that answers them in a node."""

    def __init__(self, market, party):
        super().__init__(None, market.world.genesis)
        self._market, self._party = market, party

    @property
    def world(self):
        return self._market.world

    async def _read(self, kind, arguments):
        world, query = self.world, Query(1, kind, arguments)
        if kind == CLOCK_QUERY:  # A node answers this one outside the market's code.
            return Answer(1, "", ClockAnswer(world.height, world.now_ms, world.rules_version).values())
        state = SimpleNamespace(
            genesis=world.genesis,
            final_height=world.height,
            final_version=world.version,
            final_block=SimpleNamespace(header=SimpleNamespace(time_ms=world.now_ms)),
            final_outcome=SimpleNamespace(state_root=bytes(32)),
            next_rules_version=world.rules_version,
            give_way=lambda: None,
        )
        return answer_or_refuse(query, lambda: prepare(query, state, reader(world, self._party))[0]())

    async def _view_answer(self, name, arguments):
        return await self._query_and_decode(ViewAnswer, "view", name, arguments)

    async def final_height(self):
        return self.world.height

    async def index_port(self):
        return 0

    async def block(self, height):
        newest = header(height, self.world.now_ms, protocol_version=self.world.rules_version)
        return BlockAnswer(Block(replace(newest, batches_root=core.merkle_root(())), ()).encode(), b"", b"")

    async def row(self, table, row_key):
        return RowAnswer(self.world.height, self.world.version.get(table, row_key), b"", b"", b"")


class WorldMarket(Market):
    interfaces = ("library", "desk", "import", "fix", "iso")
    runs_services = False

    def __init__(self, folder):
        super().__init__(PARTIES, ASSETS, TODAY)
        self.folder = folder
        self.world = founded()
        self.world.checked = False  # The comparison checks each balance.
        self.is_clock_stopped = False
        self.ledgers = {name: Ledger(WorldClient(self, party), ()) for name, party in PARTIES.items()}
        self.client = self.ledgers["keeper"].client
        self._desks = {firm: Drafter(self.ledgers[firm].client, ()) for firm in FIRMS}
        self._translations = {}

    async def set_up(self):
        await super().set_up()
        self._iso = await Gateway.open(self.client, None, self.iso_settings(), {})
        self._fix, self._importers = {}, {}
        for firm in FIRMS:
            party, ledger = self.parties[firm], self.ledgers[firm]
            tenant = {"party": party, "comp_id": party, "assets": list(ASSETS.values())}
            tenant["sessions"] = [session(firm, self.fix_accounts(firm), ["trade_capture"])]
            (config,) = load_config(write_config(self.folder, self.folder, tenant)).tenants
            self._fix[firm] = FixMarket(ledger.client, config, await ledger.names()), config.sessions[0]
            keys = SimpleNamespace(member_keys={party: key(party)})
            directory = SimpleNamespace(directory=self.folder, consortium=keys, institution=True)
            self._importers[firm] = ImportMarket(directory, ledger.client)
            await self._importers[firm].load()

    def public_key(self, name):
        return key(self.parties[name]).public_key

    def save(self):
        return copy(self.world)

    def restore(self, world):
        self.world = copy(world)

    def fingerprint(self):
        """Return the date and the Merkle roots of the whole state, apart from the list of executed transactions."""
        world = self.world
        roots = b"".join(world.version.table_root(table) for table in _TABLES)
        return world.now_ms // DAY_MS, sha256(roots).digest()

    async def pass_days(self, days):
        self.world.pass_days(days)

    async def send(self, operations, *signers):
        world = self.world
        signed = world.signed(operations, *(self.parties[name] for name in signers))
        if self.is_clock_stopped:
            world.height -= 1
        (receipt,) = world.block(signed, at_ms=world.now_ms if self.is_clock_stopped else None)
        return "" if receipt.succeeded else receipt.reason.title

    async def do(self, signer, operation, interface="library", **fields):
        try:
            if interface == "desk":
                operations = (await self._desks[signer].transaction_of([(operation, fields)])).operations
            else:
                operations = [await self.ledgers[signer].operation(operation, **fields)]
        except (InvalidInput, RequestFailed) as error:
            return error.code
        return await self.send(operations, signer)

    async def enter(self, booking):
        translate = {"import": self._read_row, "fix": self._read_report, "iso": self._read_message}
        if booking.interface not in translate:
            return await self.do(booking.id.firm, "instruct", booking.interface, **self.entry_fields(booking))
        if booking not in self._translations:  # They depend on standing data alone.
            self._translations[booking] = await translate[booking.interface](booking)
        return await self.send([self._translations[booking]], booking.id.firm)

    async def _read_row(self, booking):
        def ignore_progress(stage, done, total):
            pass

        path, format = self.folder / "trades.csv", Format(own_side=True, decimal=".")
        path.write_text(self.blotter(booking))
        with Staging() as staging:
            stage(staging, [path], format, ignore_progress)
            options = Options(format.references)
            await Trades(self._importers[booking.id.firm], staging, ignore_progress, options, format).check()
            assert not list(staging.problems()), list(staging.problems())
            (row,) = staging.rows("trades", State.NEW)
        return ImportedTrade(*row.data).side_to_send(self._importers[booking.id.firm])

    async def _read_report(self, booking):
        firm, reference = booking.id
        reports = []
        self.send_fix_report(Trader(SimpleNamespace(send=reports.append), "", "4.4"), booking)
        post_trade.check_trade(*reports)
        return await post_trade.instruction(*self._fix[firm], *reports, salt_of(firm, Tag.TradeReportID, reference))

    async def _read_message(self, booking):
        return await self._iso._instruct(read_request(Envelope.open(self.sese_023(booking)).document))


@asynccontextmanager
async def open_world_market():
    with TemporaryDirectory() as folder:
        market = WorldMarket(Path(folder))
        await market.set_up()
        yield market
