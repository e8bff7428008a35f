"""A gateway that can be reloaded, and what its clients see."""

from contextlib import asynccontextmanager

import pytest
import trio

from p2pledger.services.fix.gateway import server
from p2pledger.services.fix.gateway.config import load_config
from p2pledger.services.fix.initiator import Disconnected
from tests.services.fix.gateway.market import write_config


@asynccontextmanager
async def reloadable(site, *tenants, **common):
    def config(*tenants, **more):
        return load_config(write_config(site.folder, site.directory, *tenants, **common | more))

    gateway = server.Gateway(config(*tenants))
    async with trio.open_nursery() as nursery:
        site.port = await nursery.start(gateway.serve)
        yield lambda *tenants, **more: gateway.reload(config(*tenants, **more))
        nursery.cancel_scope.cancel()


async def expect_logout(trader, words):
    with pytest.raises(Disconnected, match=words):
        await trader.next()


async def trade(trader, reference, **more):
    trader.order(reference, "buy", 1, "9", **more)
    await trader.report(reference, "0", "0", 0, 1)
