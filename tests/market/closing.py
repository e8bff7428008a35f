"""How the keepers of registers close a network for those who are not entitled, and open it again."""

from p2pledger.market.reading.readers import ENTITLED, READERS
from p2pledger.primitives.market.parties import IssueClaim, RevokeClaim, TrustIssuer
from tests.market.market_world import World, account

KEEPERS = ("csdc", "ccdc", "pboc", "icbc", "cmbc")


def close(world: World, *keepers: str) -> None:
    """Each of these keepers says that only those entitled are to read; all five if none is named."""
    for keeper in keepers or KEEPERS:
        itself = account(keeper)
        world.do(TrustIssuer(account("csdc"), READERS, itself, True), "csdc")
        world.do(IssueClaim(itself, itself, READERS, ENTITLED), keeper)


def reopen(world: World, *keepers: str) -> None:
    for keeper in keepers:
        world.do(RevokeClaim(account(keeper), account(keeper), READERS), keeper)
