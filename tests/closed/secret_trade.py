"""An open trade with another ledger. Its identifier and deadline are public, and its legs secret."""

from p2pledger.primitives.market.cross_ledger import CrossLeg, CrossTerms, LedgerPart
from p2pledger.primitives.market.governance import CastVote, Propose
from tests.market.features.cross_ledger.ledgers import unlinked
from tests.market.features.governance.council import YES, option
from tests.market.market_world import BOND, DAY_MS, account


def plant_trade(days, deliverer, receiver, units):
    """Return the terms, and the other ledger's hash."""
    world, other = days.world, unlinked("B")
    proposal = Propose(account("csdc"), bytes(16), "a link", (option(other.link()),))
    days.block(world.now_ms + 1_000, ([proposal, CastVote(proposal.by, proposal.id, YES)], "csdc"))
    legs = (CrossLeg(deliverer, receiver, BOND, units),)
    parts = LedgerPart(world.genesis.hash, legs), LedgerPart(other.hash, legs)
    terms = CrossTerms(bytes(16), world.now_ms + DAY_MS, parts)
    days.block(world.now_ms + 1_000, ([terms.earmark(world.genesis.hash)], "csdc hidden"))
    return terms, other.hash
