"""An escrow opens with exactly its amount, on terms that can be met, for a beneficiary who may receive the units.

The book checks the conditions that no transaction of the block can have changed.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import Party
from p2pledger.market.conditions.claims import Claim, HolderRules, topic_key
from p2pledger.market.holdings.buckets import FREE_SPOT, Spot
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.escrow import OpenEscrow
from p2pledger.primitives.market.instruments import SetHolderRules
from p2pledger.primitives.market.parties import IssueClaim, RegisterParty
from tests.market.walk.books.records import Block, name


def escrow_openings(block: Block, counts: Counter[str]) -> Iterator[str]:
    is_steady = not any(isinstance(act, SetHolderRules | IssueClaim | RegisterParty) for act in block.operations)
    for act in block.operations:
        if not isinstance(act, OpenEscrow):
            continue
        counts["escrows: openings"] += 1
        reserved = [
            (each.asset, each.source, each.source_spot, each.target, each.amount)
            for each in block.movements
            if each.target_spot == Spot(Bucket.ESCROWED, act.id) and each.operation == OpenEscrow.code
        ]
        if reserved != [(act.asset, act.account, FREE_SPOT, act.account, act.amount)]:
            yield f"an escrow of {act.amount} has reserved {reserved}"
        if act.expires_ms < max(block.time_ms, act.after_ms) or act.threshold > len(act.signers):
            yield f"an escrow has opened that can never be fulfilled: {act}"
        if block.rules_version >= 10 and is_steady and (rules := block.before.row(HolderRules, act.asset)):
            counts["escrows: openings under holder rules"] += 1
            if lack := _find_unmet_rule(block.before, rules, act, block.time_ms):
                yield f"an escrow has opened for {name(act.beneficiary)}, who lacks {lack}"


def _find_unmet_rule(books: Books, rules: HolderRules, escrow: OpenEscrow, time_ms: int) -> str:
    """An issuer may always hold its own security, and a claim can state another country than the registration."""
    party = books.row(Party, escrow.beneficiary)
    if party is None or escrow.beneficiary == books.asset(escrow.asset).issuer:
        return ""

    def has_claim(topic: str) -> bool:
        claims = books.rows(Claim, escrow.beneficiary + topic_key(topic))
        return any(not claim.until_ms or time_ms <= claim.until_ms for _, claim in claims)

    if rules.countries and party.country not in rules.countries and not has_claim("country"):
        return "an admitted country"
    return next((f"the claim {topic}" for topic in rules.required if not has_claim(topic)), "")
