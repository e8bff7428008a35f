"""Posts drafts on the ledger."""

from p2pledger.primitives.market.drafts import PostDraft, StampDraft, encode_operations
from p2pledger.primitives.schema.schemas import Operation
from tests.market.market_world import HOUR_MS, World, account


def posting(world: World, *operations: Operation, by: str = "alice") -> PostDraft:
    world.salt += 1
    return PostDraft(account(by), world.salt.to_bytes(16), encode_operations(operations), world.now_ms + 8 * HOUR_MS)


def stamped(world, *operations, age_ms=0):
    world.salt += 1
    return [*operations, StampDraft(world.salt.to_bytes(16), world.now_ms - age_ms)]
