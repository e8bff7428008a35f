"""A share that is held in two registers."""

from dataclasses import replace

from p2pledger.primitives.chain.transactions import Define
from p2pledger.primitives.market.instruments import Accredit, Describe, InstrumentStatus, Nature, SetStatus
from p2pledger.primitives.names import AssetKind
from tests.market.features.ballots.ballots import SHARE_ACROSS
from tests.market.features.cap_table.company import ISSUER
from tests.market.market_world import SHARE, account

SECOND = Define(SHARE_ACROSS, int(AssetKind.SECURITY), 0, ISSUER, "Share of the issuer")


def with_second(world, **terms):
    world.do(replace(SECOND, **terms), "issuer", "ccdc")
    return world


def described(asset, issue_size=0, nature=Nature.NATIVE):
    """Return the operations that describe an asset and activate it, and their signers."""
    depository = "csdc" if asset == SHARE else "ccdc"
    by = account(depository)
    description = Describe(by, asset, nature, "ESVUFR", "", "SHR", "CNY", issue_size, 0, 0, "CN")
    return [Accredit(by, ISSUER, 0), description, SetStatus(by, asset, InstrumentStatus.ACTIVE)], depository, "issuer"
