"""The simulated market: its members, and the seeded orders that clients submit.

A depository keeps bonds, a bank keeps money, brokers trade. The first orders define both assets and issue them to the
brokers; each stage waits until the one before is final. Then come transfers, trades, locks, redemptions and new
accounts, mixed with typical faults: overdrafts, missing signatures, expired orders, orders for another network, broken
signatures, garbage, and the same order submitted twice or at two nodes. Where there is native money, members pay and
stake it besides. Nobody takes the standing offers of a scenario, so they expire, as scheduled tasks.
"""

from __future__ import annotations

import random
from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Final

from p2pledger.lab.sim.business import MEMBERS, REGISTER
from p2pledger.lab.sim.random_streams import secret_of
from p2pledger.lab.sim.scenario import MIN_BUSINESS_RULES
from p2pledger.primitives.chain.genesis import Genesis, Member, Money, Register, Stake
from p2pledger.primitives.chain.parameters import SLOTS_PER_BLOCK, Parameters
from p2pledger.primitives.chain.transactions import (
    Define,
    Issue,
    Lock,
    Open,
    Pay,
    Redeem,
    Release,
    Transaction,
    Transfer,
    Unstake,
    delivery_versus_payment,
)
from p2pledger.primitives.chain.transactions import Stake as StakeMoney
from p2pledger.primitives.chain.validators import Validator
from p2pledger.primitives.chain.versions import NEWEST_RULES
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.market.offers import PlaceOffer
from p2pledger.primitives.names import account_of_key, asset_id, genesis_account_id
from p2pledger.primitives.policies import Policy
from p2pledger.primitives.schema.schemas import Operation

BROKERS: Final = 4
DIFFICULTY: Final = 256
"""The expected hashes for the first proof-of-work block. It is low, because the search is real."""
_MONEY: Final = 1_000_000_000
_STAKE: Final = 1_000_000
_STAKES_OF_ONE: Final = 4
_MAX_FEE: Final = 10_000
_EPOCH_BLOCKS: Final = 40
_DUE_PER_BLOCK: Final = (2, 1_024, 1_024)
"""The choices for a block's budget of scheduled tasks. With the small one, tasks often wait in a backlog."""
BOND: Final = asset_id("DE0001102531@CSDC")
CASH: Final = asset_id("EUR@BANK")
_TIME_MS: Final = 1_700_000_000_000
_FAR: Final = 5_000


@dataclass(frozen=True, slots=True)
class Order:
    """The bytes that a simulated client submits. ``id`` is empty if they are garbage.

    ``stage`` is 0 for defining assets, 1 for issuing them, 2 for trading, and 3 for market business.
    """

    data: bytes
    id: bytes
    valid_until: int
    stage: int
    kind: str

    @property
    def has_end(self) -> bool:
        return bool(self.id)


class Market:
    """Members and their keys, the genesis, and a stream of orders."""

    def __init__(
        self,
        seed: int,
        validators: int,
        chance: random.Random,
        *,
        engine: str = "simplex",
        profile: str = "consortium",
        interval_ms: int = 1_000,
        depth: int = 16,
        business: bool = False,
        rules: int = NEWEST_RULES,
        epoch_blocks: int = 0,
        floor_ms: int = 0,
    ) -> None:
        """Build the genesis. ``interval_ms`` is a chain engine's target block time, and ``depth`` its
        ``finality_depth``. ``floor_ms`` replaces the usual ``block_interval_ms``.

        ``business``: the genesis has the members and the register of ``lab.sim.business``, and the newest rules if
        ``rules`` are too old for that business.
        In every third seed it also keeps finished records for one day only.
        """
        self._chance = chance
        self._engine = engine
        self._profile = profile
        self._floor_ms = floor_ms
        self.brokers = [f"broker-{index}" for index in range(BROKERS)]
        names = ["depository", "bank", *self.brokers, *(MEMBERS if business else ())]
        self.keys = {name: Keypair.from_seed(secret_of(seed, name)) for name in names}
        self.node_names = [f"node-{index}" for index in range(validators)]
        self.node_keys = {name: Keypair.from_seed(secret_of(seed, name)) for name in self.node_names}
        roles = {"depository": ("depository", "issuer"), "bank": ("bank",), **MEMBERS}
        keys = [self.node_keys[name].public_key for name in self.node_names]
        self._has_money = engine != "simplex" or profile == "public"
        self.genesis = Genesis(
            name=f"world-{seed}",
            profile=profile,
            engine=engine,
            time_ms=_TIME_MS,
            validators=tuple(Validator(self.node_keys[name].public_key, 1, name) for name in self.node_names),
            members=tuple(
                Member(name, Policy.of(self.keys[name].public_key), roles.get(name, ("broker",))) for name in names
            ),
            registers=(Register("CSDC", "depository", "Bonds"), Register("BANK", "bank", "Money")),
            parameters=self._parameters(validators, interval_ms, depth, epoch_blocks or _EPOCH_BLOCKS),
            exact_parameters=True,
            money=tuple(Money(genesis_account_id(name), _MONEY) for name in names) if self._has_money else (),
            stakes=tuple(
                Stake(account_of_key(key), _STAKE, key)
                for key in keys
                for _ in range({"pos": _STAKES_OF_ONE, "dpos": 1}.get(engine, 0))
            ),
            rules=rules,
        ).check()
        if business:
            self.genesis = replace(
                self.genesis,
                registers=(*self.genesis.registers, REGISTER),
                parameters=replace(
                    self.genesis.parameters,
                    due_per_block=chance.choice(_DUE_PER_BLOCK),
                    retention_days=int(seed % 3 == 2),
                ),
                rules=rules if rules >= MIN_BUSINESS_RULES else NEWEST_RULES,
            ).check()
        self._accounts = {name: genesis_account_id(name) for name in names}
        self._made: list[Order] = []
        self._staked: list[tuple[str, bytes]] = []

    def _parameters(self, validators: int, interval_ms: int, depth: int, epoch_blocks: int) -> Parameters:
        # Epochs are short: whoever is convicted is to be out before a world ends.
        parameters = Parameters(
            view_timeout_ms=400, view_timeout_cap_ms=3_200, drop_after_ms=30_000, epoch_blocks=epoch_blocks
        )
        if self._floor_ms:
            parameters = replace(parameters, block_interval_ms=self._floor_ms)
        if self._engine != "simplex":
            parameters = replace(
                parameters,
                slot_ms=interval_ms // SLOTS_PER_BLOCK if self._engine == "pos" else interval_ms,
                finality_depth=depth,
                delegates=validators,
                epoch_rounds=2,
                initial_difficulty=DIFFICULTY,
                coin_age_cap=100,
                modifier_depth=3,
            )
        if self._profile == "public":
            parameters = replace(parameters, least_fee=2, block_reward=50, halving_blocks=20)
        return parameters

    def _order(
        self,
        payer: str,
        signers: Sequence[str],
        operations: Sequence[Operation],
        *,
        stage: int,
        kind: str,
        until: int = _FAR,
    ) -> Order:
        transaction = Transaction(
            self.genesis.network_id,
            until,
            self._chance.randbytes(16),
            self._accounts[payer],
            tuple(operations),
            _MAX_FEE if self._profile == "public" else 0,
        )
        data = transaction.sign(self.keys[name] for name in signers)
        order = Order(data, transaction.id, until, stage, kind)
        self._made.append(order)
        return order

    def openings(self) -> list[Order]:
        """Return the set-up orders, which must be final before anybody trades."""
        depository, bank = self._accounts["depository"], self._accounts["bank"]
        define_bond = Define(BOND, 0, 0, depository, "Bond of 2020")
        define_cash = Define(CASH, 1, 2, bank, "Euro")
        bonds = [Issue(BOND, self._accounts[name], 1_000) for name in self.brokers]
        money = [Issue(CASH, self._accounts[name], 500_000) for name in self.brokers]
        return [
            self._order("depository", ["depository"], [define_bond], stage=0, kind="define"),
            self._order("bank", ["bank"], [define_cash], stage=0, kind="define"),
            self._order("depository", ["depository"], bonds, stage=1, kind="issue"),
            self._order("bank", ["bank"], money, stage=1, kind="issue"),
        ]

    def order(self) -> Order:
        """Draw the next order from the seeded stream."""
        chance = self._chance
        one, other = chance.sample(self.brokers, 2)
        source, target = self._accounts[one], self._accounts[other]
        amount = 1 + chance.randrange(60)
        if self._has_money and not chance.randrange(10):
            return self._native(one, source, target, amount)
        draw = chance.randrange(100)
        if draw < 35:
            moves = [Transfer(source, target, CASH, amount * 100)]
            return self._order(one, [one], moves, stage=2, kind="transfer")
        if draw < 65:
            trade = delivery_versus_payment(
                seller=source, buyer=target, security=BOND, quantity=amount, money=CASH, price=amount * 997
            )
            return self._order(one, [one, other], trade, stage=2, kind="trade")
        if draw < 71:
            return self._order(one, [one], [Lock(source, BOND, amount, target)], stage=2, kind="lock")
        if draw < 75:
            return self._order(one, [one], [Release(target, BOND, amount, source)], stage=2, kind="release")
        if draw < 78:
            moves_out = [Redeem(BOND, source, amount)]
            return self._order("depository", ["depository", one], moves_out, stage=2, kind="redeem")
        if draw < 80:
            opened = Open(source, chance.randbytes(16), Policy.of(self.keys[one].public_key))
            return self._order(one, [one], [opened], stage=2, kind="open")
        if draw < 85:
            return self._order(one, [one], [Transfer(source, target, BOND, 10**9)], stage=2, kind="overdraft")
        if draw < 88:
            return self._order(one, [one], [Transfer(target, source, CASH, amount)], stage=2, kind="unauthorised")
        if draw < 91:
            moves = [Transfer(source, target, CASH, amount)]
            return self._order(one, [one], moves, stage=2, kind="expired", until=chance.randrange(1, 6))
        if draw < 93:
            moves = [Transfer(source, target, CASH, amount)]
            return self._order(one, [one], moves, stage=2, kind="too far ahead", until=2**39)
        if draw < 97:
            return chance.choice(self._made)
        return self._garbage(one, target)

    def offer(self, world_ms: int, chance: random.Random) -> Order:
        """Return a standing offer that expires soon after this simulated time, sometimes before it is executed."""
        broker, salt = chance.choice(self.brokers), chance.randbytes(16)
        expires_ms = _TIME_MS + world_ms + chance.choice((-50, 100, 700, 2_000, 2_000, 5_000))
        gives, takes = (BOND, CASH) if chance.randrange(2) else (CASH, BOND)
        amount, lots = chance.choice((1, 20, 400)), chance.choice((1, 3))
        offered = PlaceOffer(self._accounts[broker], salt, gives, amount, takes, 7, lots, expires_ms, b"")
        return self._order(broker, [broker], [offered], stage=2, kind="offer")

    def business(self, operations: Sequence[Operation]) -> Order:
        """Return a transaction of the market business, signed by all of its members."""
        return self._order(REGISTER.depository, list(MEMBERS), operations, stage=3, kind="business")

    def _native(self, one: str, source: bytes, target: bytes, amount: int) -> Order:
        """Return an order that pays, stakes or unstakes native money."""
        chance = self._chance
        operation: Operation
        match chance.randrange(4):
            case 0:
                salt = chance.randbytes(16)
                node = self.node_keys[chance.choice(self.node_names)]
                operation = StakeMoney(source, amount * 1_000, salt, node.public_key)
                self._staked.append((one, operation.id))
            case 1 if self._staked:
                one, stake = chance.choice(self._staked)
                source = self._accounts[one]
                operation = Unstake(source, stake)
            case _:
                operation = Pay(source, target, amount if chance.randrange(5) else 2 * _MONEY)
        return self._order(one, [one], [operation], stage=2, kind="native")

    def _garbage(self, one: str, target: bytes) -> Order:
        chance = self._chance
        transaction = Transaction(
            self.genesis.network_id,
            _FAR,
            chance.randbytes(16),
            self._accounts[one],
            (Transfer(target, target, CASH, 1),),
        )
        data = transaction.sign([self.keys[one]])
        match chance.randrange(3):
            case 0:
                data = data[: chance.randrange(1, len(data))]
            case 1:
                data = data[:-1] + bytes([data[-1] ^ 1])
            case _:
                data = replace(transaction, network_id=b"elsewher").sign([self.keys[one]])
        return Order(data, b"", 0, 2, "garbage")
