"""A ledger with a staker under a freeze."""

from dataclasses import replace

from p2pledger.primitives.chain import transactions as tx
from p2pledger.primitives.chain.genesis import Member
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.names import AssetKind
from p2pledger.primitives.policies import Policy
from tests.engine.ledger.engines import PRODUCERS, Chain, network
from tests.market.authority import by_authority
from tests.market.small_market import BOND, account, key

ALICE, BOB = account("alice"), account("bob")
NODE = key(PRODUCERS[0]).public_key
OLD, NEW = (tx.Stake(ALICE, 500, salt * 16, NODE) for salt in (b"o", b"n"))


def frozen(engine="pos", rules_version=5, **terms):
    """Return a chain on which Alice has a bond and a stake, and then an order over her, with that order."""
    genesis = network(engine)
    regulators = [Member(name, Policy.of(key(name).public_key), ("regulator",)) for name in ("regulator", "court")]
    members = [replace(each, roles=("broker",)) if each.name == "alice" else each for each in genesis.members]
    chain = Chain(replace(genesis, members=(*members, *regulators)), rules_version=rules_version)
    order = by_authority(**{"power": Power.FREEZE, "party": ALICE, **terms})
    for operation, signers in (
        (tx.Define(BOND, int(AssetKind.SECURITY), 0, BOB, "Bond"), "bob csdc"),
        (tx.Issue(BOND, ALICE, 10), "bob"),
        (order, "bob regulator court") if engine == "pow" else ([OLD, order], "alice regulator court"),
    ):
        assert chain.titles(chain.signed(operation, *signers.split())) == ["ok"]
    return chain, order
