"""The seeded business of the workload *market*: its investors, and the transactions that they and their brokers send.

``MIX`` counts items of business. A two-sided instruction and a fail take two transactions, one from each side; every
other item takes one. As in ``order_flow.py``, each transaction has the same outcome in any sequence.

Every investor is a party whose account is operated by its broker's key. It holds money and one security, which it
sells; it buys any security. Of one investor in a thousand the security is frozen. Such an investor still buys, and its
sales are among the refusals. One in twenty also has a share in its broker's omnibus account.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, replace
from itertools import combinations, count, cycle
from typing import Final

from p2pledger.lab.load.order_flow import LOT, TICK, OrderFlow
from p2pledger.lab.load.trades import World
from p2pledger.primitives.chain.transactions import Open, Transfer
from p2pledger.primitives.market.instructions import Instruct, Leg, Origin
from p2pledger.primitives.market.links import Cross
from p2pledger.primitives.market.parties import Allocate
from p2pledger.primitives.market.repos import OpenRepo, RepoKind
from p2pledger.primitives.market.trading import EnterTradingOrder, Side, book_id
from p2pledger.primitives.names import asset_id, genesis_account_id, opened_account_id, register_code
from p2pledger.primitives.policies import Policy
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.schemas import Operation
from p2pledger.primitives.text.rates import read_rate

MIX: Final[Mapping[str, int]] = {
    "orders": 60, "instructions": 20, "netted": 8, "omnibus": 5, "cross": 3, "refusals": 2, "fails": 1, "repos": 1,
}  # fmt: skip
"""The number of items of each kind of business in a hundred."""
TWO_SIDED: Final = ("instructions", "fails")
TRANSACTIONS_PER_ROUND: Final = sum(MIX.values()) + sum(MIX[kind] for kind in TWO_SIDED)
INVESTORS: Final = 100_000
MIN_INVESTORS: Final = 100
DEPOSITORY: Final = "CSDC"
GROSS_CALENDAR: Final = "GROSS"
INVESTOR_UNITS: Final = 10**9
INVESTOR_MONEY: Final = 10**13
COLLATERAL_PRICE: Final = 100
"""The published price of each bond, in whole units of the money."""
_FROZEN_EVERY: Final = 1_000
_CUSTOMER_EVERY: Final = 20
_SHORT_UNITS: Final = 10**7
"""The quantity of a short sale. It is far more than an investor ever buys of one security."""
_REPO_RATE: Final = read_rate("2%")


@dataclass(frozen=True, slots=True)
class Investor:
    """An investor. ``security`` is the asset that it holds at the start."""

    name: str
    account: bytes
    opening: Open
    broker: str
    security: bytes


@dataclass(frozen=True, slots=True)
class Message:
    """One unsigned transaction, and the code with which it must end."""

    kind: str
    operations: tuple[Operation, ...]
    signers: tuple[str, ...]
    expected: int = 0


class Population:
    """The investors and omnibus accounts of a world's brokers, whose keys are in ``policies``."""

    def __init__(self, world: World, policies: Mapping[str, Policy], investors: int) -> None:
        self.money = asset_id(world.moneys[0][0])
        self.securities = {asset_id(each.asset(DEPOSITORY)): each for each in world.instruments}
        self.bonds = [asset for asset, each in self.securities.items() if len(each.registers) > 1]
        self.brokers = world.brokers
        depository, salts = genesis_account_id(DEPOSITORY), count()

        def opened(broker: str) -> tuple[bytes, Open]:
            opening = Open(depository, next(salts).to_bytes(16, "big"), policies[broker])
            return opened_account_id(depository, opening.salt, opening.policy.values()), opening

        self.omnibus = {broker: opened(broker) for broker in world.brokers}
        """Each broker's omnibus account, and the operation that opens it."""
        self.investors = [
            Investor(f"Investor {number + 1}", *opened(broker), broker, security)
            for number, broker, security in zip(range(investors), cycle(world.brokers), cycle(self.securities))
        ]
        rng = random.Random("p2pledger market population")
        self.frozen = rng.sample(self.investors, -(-investors // _FROZEN_EVERY))
        frozen = {each.account for each in self.frozen}
        self.sellers = [each for each in self.investors if each.account not in frozen]
        self.customers = rng.sample(self.sellers, investors // _CUSTOMER_EVERY)


class MarketFlow:
    """The messages of a market on ``day``. ``venue`` nets in ``calendar``. Equal seeds give equal messages."""

    def __init__(self, people: Population, venue: str, calendar: str, day: int, seed: int) -> None:
        self._people, self._venue, self._calendar, self._day = people, venue, calendar, day
        self._random = random.Random(f"p2pledger market {seed}")
        self._numbers = count(1 << 64)  # The order flow takes the salts below.
        self._broker_of = {each.account: each.broker for each in people.investors}
        self._bond_sellers = [each for each in people.sellers if each.security in people.bonds]
        self._repo_pairs = cycle(self._random.sample(pairs := list(combinations(people.brokers, 2)), len(pairs)))
        self._refusals = cycle((self._unfunded, self._frozen, self._off_tick))
        self._short_sellers, securities = cycle(people.sellers), list(people.securities)
        self._sold_short = dict(zip(securities, [*securities[1:], securities[0]], strict=True))
        self._books = {
            asset: book_id(genesis_account_id(venue), each.isin) for asset, each in people.securities.items()
        }
        sides = {
            book: {
                Side.BUY: [each.account for each in people.investors if each.security != asset],
                Side.SELL: [each.account for each in people.sellers if each.security == asset],
            }
            for asset, book in self._books.items()
        }
        self.orders = OrderFlow(list(sides), (), seed, sides)
        self._trading = self.orders.messages()

    def messages(self) -> Iterator[Message]:
        """Yield endless rounds of a hundred items, each round in another sequence."""
        makers: dict[str, Callable[[], list[Message]]] = {
            "orders": self._order, "instructions": self._instruction, "netted": self._netted, "omnibus": self._omnibus,
            "cross": self._cross, "refusals": self._refusal, "fails": self._fail, "repos": self._repo,
        }  # fmt: skip
        kinds = [kind for kind, items in MIX.items() for _ in range(items)]
        while True:
            self._random.shuffle(kinds)
            for kind in kinds:
                yield from makers[kind]()

    def _salt(self) -> bytes:
        return next(self._numbers).to_bytes(16, "big")

    def _size(self) -> tuple[int, int]:
        """Draw a trade's quantity and its total price."""
        quantity = self._random.randint(1, 50) * LOT
        return quantity, quantity * self._random.randint(500, 20_000)

    def _buyer(self, seller: Investor) -> Investor:
        """Draw a buyer who uses another broker than the seller, and whose own security is not the one being sold.

        Investors thus never buy the security that they sell. Otherwise bought units could let a sale succeed that a
        freeze is meant to refuse.
        """
        while True:
            buyer = self._random.choice(self._people.investors)
            if buyer.broker != seller.broker and buyer.security != seller.security:
                return buyer

    def _order(self) -> list[Message]:
        message = next(self._trading)
        return [Message("orders", (message,), (self._broker_of[message.by],))]

    def _instruction(self) -> list[Message]:
        seller = self._random.choice(self._people.sellers)
        legs = self._legs(seller.account, (buyer := self._buyer(seller)).account, seller.security, *self._size())
        return self._both_sides("instructions", GROSS_CALENDAR, seller, buyer, legs)

    def _fail(self) -> list[Message]:
        """Generate a short sale, which fails until the seller's broker supplies the units.

        The sale is in the netted market, where each cycle tries to settle it; the gross market would try only once a
        day. A cycle takes whatever units a short seller has, so the sale uses a security that the seller needs for no
        other sale.
        """
        seller = next(self._short_sellers)
        security = self._sold_short[seller.security]
        while (buyer := self._buyer(seller)).security == security:
            pass
        legs = self._legs(seller.account, buyer.account, security, _SHORT_UNITS, self._size()[1])
        return self._both_sides("fails", self._calendar, seller, buyer, legs)

    def _both_sides(
        self, kind: str, calendar: str, seller: Investor, buyer: Investor, legs: tuple[Leg, Leg]
    ) -> list[Message]:
        terms = (f"T-{next(self._numbers) % (1 << 64)}", self._day, self._day, calendar, 0, 2, legs)
        return [
            Message(kind, (Instruct(by.account, self._salt(), Origin.PARTY, other.account, *terms),), (by.broker,))
            for by, other in ((seller, buyer), (buyer, seller))
        ]

    def _legs(self, seller: bytes, buyer: bytes, security: bytes, quantity: int, price: int) -> tuple[Leg, Leg]:
        return Leg(seller, buyer, security, quantity), Leg(buyer, seller, self._people.money, price)

    def _transfers(self, seller: bytes, buyer: bytes, security: bytes, quantity: int, price: int) -> list[Transfer]:
        return [Transfer(seller, buyer, security, quantity), Transfer(buyer, seller, self._people.money, price)]

    def _netted(self) -> list[Message]:
        seller, buyer = map(genesis_account_id, self._random.sample(self._people.brokers, 2))
        legs = self._legs(seller, buyer, self._random.choice(list(self._books)), *self._size())
        terms = ("", self._day, self._day, self._calendar, 0, 2, legs)
        entry = Instruct(genesis_account_id(self._venue), self._salt(), Origin.VENUE, b"", *terms)
        return [Message("netted", (entry,), (self._venue,))]

    def _omnibus(self) -> list[Message]:
        seller = self._random.choice(self._people.customers)
        buyer, (quantity, price) = self._buyer(seller), self._size()
        source, target = self._people.omnibus[seller.broker][0], self._people.omnibus[buyer.broker][0]
        operations = (
            Allocate(source, seller.account, b"", seller.security, quantity),
            *self._transfers(source, target, seller.security, quantity, price),
            Allocate(target, b"", buyer.account, seller.security, quantity),
        )
        return [Message("omnibus", operations, (seller.broker, buyer.broker))]

    def _cross(self) -> list[Message]:
        seller = self._random.choice(self._bond_sellers)
        buyer, (quantity, price) = self._buyer(seller), self._size()
        crossing = Cross(seller.account, seller.security, register_code("CCDC"), quantity, self._salt())
        transfers = self._transfers(seller.account, buyer.account, crossing.target, quantity, price)
        return [Message("cross", (crossing, *transfers), (seller.broker, buyer.broker))]

    def _refusal(self) -> list[Message]:
        return [next(self._refusals)()]

    def _refused_sale(self, seller: Investor, quantity: int, price: int, reason: Reason) -> Message:
        buyer = self._buyer(seller)
        transfers = self._transfers(seller.account, buyer.account, seller.security, quantity, price)
        return Message("refusals", tuple(transfers), (seller.broker, buyer.broker), int(reason))

    def _unfunded(self) -> Message:
        seller = self._random.choice(self._people.sellers)
        return self._refused_sale(seller, self._size()[0], 1_000 * INVESTOR_MONEY, Reason.INSUFFICIENT_FREE)

    def _frozen(self) -> Message:
        return self._refused_sale(self._random.choice(self._people.frozen), *self._size(), Reason.ORDER_STOPS)

    def _off_tick(self) -> Message:
        seller = self._random.choice(self._people.sellers)
        price = self._random.randint(500, 20_000) * TICK + TICK // 2
        order = EnterTradingOrder(seller.account, self._salt(), self._books[seller.security], Side.SELL, LOT, price)
        return Message("refusals", (order,), (seller.broker,), int(Reason.BAD_TRADING_ORDER))

    def _repo(self) -> list[Message]:
        """Generate an overnight repo, for nine tenths of its collateral's price."""
        pair, units = next(self._repo_pairs), self._size()[0]
        seller, buyer = map(genesis_account_id, pair)
        bond, cash = self._random.choice(self._people.bonds), units * COLLATERAL_PRICE * 90
        repo = OpenRepo(seller, buyer, self._salt(), RepoKind.PLEDGED_REPO, bond, units, self._people.money, cash)
        return [Message("repos", (replace(repo, rate=_REPO_RATE, start_day=self._day, end_day=self._day + 1),), pair)]
