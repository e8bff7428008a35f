"""Takes the model's steps in a ``World`` whose accounts start empty, and reads the results in the model's names."""

from collections import Counter
from dataclasses import replace

from p2pledger.market.sweep import next_work_ms
from p2pledger.primitives.chain.transactions import Issue, Transfer
from p2pledger.primitives.market.calendars import Lateness
from p2pledger.primitives.market.contracts import CorrectValue, PublishValue
from p2pledger.primitives.market.fails import EU_2017_389, AuthorisePenalties, Categorised, SetFailRules, SetPriority
from p2pledger.primitives.market.instructions import (
    Affirm,
    Cancel,
    CorrectInstruction,
    Origin,
    SetHold,
    own_reference_salt,
)
from p2pledger.primitives.names import asset_id
from p2pledger.primitives.responses.fails import Penalties
from p2pledger.primitives.responses.views import InstructionStatement
from p2pledger.primitives.text.rates import read_rate
from tests.market.features.corporate_actions.servicing import told
from tests.market.market_world import BOND, CASH, SHARE, START_MS
from tests.market.sides.market import CALENDAR, Market, cash_text
from tests.market.sides.model import OTC, VENUE, Terms, firm_of
from tests.market.sides.queue.penalties import PenaltyId
from tests.market.sides.queue.rules import MAX_PRICE_AGE_DAYS
from tests.market.sides.world_market import WorldMarket
from tests.market.trading import calendar

INSTANT_S = 10
"""The time that the product has for work that the model does at once."""


class EmptyMarket(WorldMarket):
    async def set_up(self):
        await Market.set_up(self)
        self.world.witnessed = False

    async def fund(self):
        pass


async def create_market():
    market = EmptyMarket(None)
    await market.set_up()
    return market


class Product:
    """One run. Each step returns its operation and its signer."""

    def __init__(self, market, rules):
        self.market, self.world, self.accounts = market, market.save(), market.accounts
        self.instructions, self.traders = {}, set()
        keeper = self.accounts["keeper"]
        operations = [calendar(CALENDAR, by=market.parties["keeper"], late=Lateness.MOVE, real_time=rules.is_real_time)]
        if rules.has_penalties:
            categories = Categorised(BOND, "other_debt"), Categorised(SHARE, "liquid_shares")
            fields = {"cash_rate": read_rate("5%"), "greatest_age": MAX_PRICE_AGE_DAYS}
            operations.append(SetFailRules(keeper, CALENDAR, CASH, (keeper,), EU_2017_389, categories, **fields))
        self.world.do(operations, market.parties["keeper"])

    def identify(self, sender, name):
        terms = Terms("a", "b", 1, 1, name)  # An identifier depends only on the sender and its reference.
        return (self.market.venue_instruction(terms) if sender == VENUE else self._side(sender, "a", terms)).id

    def run(self, time, steps):
        """Execute the steps in one block, with all tasks up to the end of that instant. Return any refusals."""
        self._run_tasks(time)
        made = [getattr(self, step.action)(*step.arguments) for step in steps]
        signed = [self.world.signed(operation, self.market.parties[signer]) for operation, signer in made]
        receipts = self.world.block(*signed, at_ms=START_MS + 1_000 * time) if signed else []
        self._run_tasks(time + INSTANT_S)
        return [receipt.reason.title for receipt in receipts if not receipt.succeeded]

    def _run_tasks(self, until):
        world, until_ms = self.world, START_MS + 1_000 * until
        while (due_ms := next_work_ms(world.version)) is not None and due_ms < until_ms:
            assert world.now_ms < until_ms, "the tasks never end"
            world.wait_until(max(due_ms, world.now_ms + 1))

    # Steps

    def enter(self, sender, terms):
        firm = firm_of(sender)
        other = terms.counterparty_of(firm)
        self.traders |= {*terms.accounts, *terms.firms}
        side = replace(self._side(sender, other, terms.with_account(other)), otc=terms.place == OTC)
        self.instructions[firm, terms.common_reference] = side
        return side, firm

    def correct(self, sender, terms):
        side, firm = self.enter(sender, terms)
        dates = side.trade_day, side.settle_day
        return CorrectInstruction(side.id, side.by, side.reference, *dates, CALENDAR, side.legs), firm

    def report(self, terms):
        self.traders |= {*terms.accounts, *terms.firms}
        instruction = self.instructions[VENUE, terms.common_reference] = self.market.venue_instruction(terms)
        return instruction, VENUE

    def affirm(self, name, account):
        identifier = self.identify(VENUE, name)
        return Affirm(identifier, self.accounts[account], self._statement(identifier).digest), firm_of(account)

    def hold(self, name, account, is_held):
        return SetHold(*self._participation(name, account), is_held), firm_of(account)

    def prioritise(self, name, account, is_high):
        return SetPriority(*self._participation(name, account), is_high), firm_of(account)

    def cancel(self, name, account):
        return Cancel(*self._participation(name, account)), firm_of(account)

    def fund(self, account, asset, amount):
        issuer = "cash issuer" if asset == "cash" else "issuer"
        return Issue(asset_id(self.market.assets[asset]), self.accounts[account], amount), issuer

    def transfer(self, account, receiver, asset, amount):
        accounts = self.accounts[account], self.accounts[receiver]
        return Transfer(*accounts, asset_id(self.market.assets[asset]), amount), firm_of(account)

    def publish(self, security, day, cents):
        return PublishValue(*self._price_fields(security, day, cents)), "keeper"

    def correct_price(self, security, day, cents):
        return CorrectValue(*self._price_fields(security, day, cents), "typing error"), "keeper"

    def authorise(self, account, limit):
        return AuthorisePenalties(self.accounts[account], CALENDAR, CASH, limit), firm_of(account)

    def _side(self, sender, counterparty, terms):
        own_reference = f"{terms.common_reference}-{firm_of(sender)}"
        return replace(
            self.market.venue_instruction(terms),
            by=self.accounts[sender],
            salt=own_reference_salt(own_reference),
            origin=Origin.PARTY,
            counterparty=self.accounts[counterparty],
            own_reference=own_reference,
        )

    def _participation(self, name, account):
        instruction = self.instructions.get((VENUE, name)) or self.instructions[firm_of(account), name]
        return instruction.id, self.accounts[account]

    def _price_fields(self, security, day, cents):
        value = cash_text(cents).rstrip("0").rstrip(".")
        return self.accounts["keeper"], self.market.assets[security], self.market.today + day, value

    # Results

    def read_balances(self):
        books, balances = self.world.books, Counter()
        for asset, name in self.market.asset_names.items():
            for account in self.market.traders:
                balances[account, name] = books.holding(asset, self.accounts[account]).free
        return +balances

    def read_outcome(self, name):
        """Return the time at which a trade settled, or "cancelled", or None while it is open."""
        statement = self._statement(next(each.id for each in self.instructions.values() if each.reference == name))
        if statement.line.settlement == "settled":
            time = (statement.moments[-1].time_ms - START_MS) // 1_000
            return time - time % INSTANT_S
        return "cancelled" if statement.line.processing == "cancelled" else None

    def read_penalties(self):
        """Return the creditor, the amount or None without a price, and the paid part of each assessed penalty."""
        names, penalties = self.market.account_names, {}
        for account in sorted(self.traders):
            for line in told(self.world, Penalties, "penalties", self.accounts[account], b"").lines:
                key = PenaltyId(line.day - self.market.today, line.reference, names[line.debtor])
                if line.status != "pending" and key.debtor == account:
                    assert key not in penalties, f"{key} is charged twice"
                    penalties[key] = names[line.creditor], None if line.status == "unpriced" else line.amount, line.paid
        return penalties

    def _statement(self, identifier):
        return told(self.world, InstructionStatement, "instruction", identifier)
