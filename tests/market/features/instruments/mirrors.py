"""An instrument that mirrors a register outside the ledger."""

from p2pledger.primitives.market.instruments import Accredit, Describe, InstrumentStatus, Nature, SetStatus
from tests.market.market_world import DAY_MS, START_MS, World, account

TODAY = START_MS // DAY_MS
DIGEST = bytes(range(32))


def mirrored(world: World, asset: bytes) -> None:
    """CCDC describes the asset as a mirror, and makes it active."""
    ticker = f"M{asset[5:10].decode()}"
    world.do(
        Describe(account("ccdc"), asset, Nature.MIRROR, "DBFTFB", "XSHG", ticker, "CNY", 0, TODAY, 0, "CN", (DIGEST,)),
        "ccdc",
        "issuer",
    )
    world.do(Accredit(account("regulator"), account("issuer"), 0), "regulator")
    world.do(SetStatus(account("ccdc"), asset, InstrumentStatus.ACTIVE), "ccdc")
