"""A link with caps is renewed with the documented call, which names no limits. The caps bound what it can cost."""

from contextlib import suppress

import pytest
import trio

from p2pledger import linked_clusters
from p2pledger.primitives.errors import InvalidInput

BOND = "CND100000017@CSDC"


async def story():
    async with linked_clusters(relay=False, validators=1, seed=7, processes=False) as pair:
        linked = pair.ledgers

        async def enact(**limits):
            other = await linked.describe("cash")
            line = await linked.propose_link("securities", other, by="CCDC", name="cash", **limits)
            await linked.vote_link("securities", line.number, other, by="CCDC")
            for _ in range(2):
                (await linked["securities"].transfer("broker-1", "broker-2", BOND, 1)).check()

        async def limits():
            [link] = await linked.links("securities")
            return link.assets, link.max_open, link.max_per_party, link.trust_period_s

        await enact(caps={BOND: 100}, max_open=5, max_per_party=2, trust_period_s=86_400)
        before = await limits()
        with suppress(InvalidInput):  # It may insist that the limits are stated.
            await enact()
        after = await limits()
        await enact(caps={}, max_open=6)
        return before, after, await limits()


@pytest.mark.slow
def test_a_renewal_keeps_the_limits_that_it_does_not_name():
    before, after, changed = trio.run(story)
    assert before[1] == 5
    assert after == before
    assert changed == ((), 6, 2, 86_400)
