"""The guardians and operations of a key recovery."""

from p2pledger.primitives.market.recovery import SetRecovery, StartRecovery
from p2pledger.primitives.policies import Policy
from tests.market.market_world import HOUR_MS, World, account
from tests.market.small_market import key

ALICE, NEW = account("alice"), Policy.of(key("new").public_key)


def accounts(*names: str) -> tuple[bytes, ...]:
    return tuple(sorted(map(account, names)))


GUARDIANS = SetRecovery(ALICE, accounts("broker", "icbc", "cmbc"), 2, 48)
START = StartRecovery(ALICE, accounts("broker", "icbc"), NEW)


def wait(world: World, hours: int) -> None:
    world.wait_until(world.now_ms + hours * HOUR_MS)
