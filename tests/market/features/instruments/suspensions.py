"""Suspends a security of CSDC, which needs a description first."""

from p2pledger.primitives.market.instruments import Accredit, Describe, InstrumentStatus, Nature, SetStatus
from tests.market.market_world import BOND, account

CSDC = account("csdc")


def suspend(world, asset):
    cfi = "DBFTFB" if asset == BOND else "ESVUFR"
    description = Describe(CSDC, asset, Nature.NATIVE, cfi, "", "ACME", "CNY", 0, 0, 0, "CN")
    changes = [SetStatus(CSDC, asset, each) for each in (InstrumentStatus.ACTIVE, InstrumentStatus.SUSPENDED)]
    world.do([Accredit(CSDC, account("issuer"), 0), description, *changes], "csdc", "issuer")
