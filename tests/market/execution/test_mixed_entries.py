"""Paid entries among orders, debts and permissions. ``World`` compares each block with the rules in Python."""

import pytest

from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.market.channels import AppendEntry, OpenChannel
from p2pledger.primitives.market.parties import Effect, RoleNumber, SetPermission
from tests.market.execution.daily_business import ALICE, OPERATOR
from tests.market.mixture import ASSETS, Mixture, funded


class WithEntries(Mixture):
    def business(self):
        rng = self.rng
        if rng.random() < 0.3:
            return super().business()
        drawn = [AppendEntry(rng.choice(self.accounts), ALICE, "store", b"data", b"\xf2%d" % rng.randrange(30))]
        for _ in range(rng.randrange(3)):
            drawn.append(Transfer(*rng.sample(self.accounts, 2), rng.choice(ASSETS), rng.choice((1, 1, 5, 9_990))))
        return rng.sample(drawn, len(drawn))


@pytest.mark.slow
@pytest.mark.parametrize("rules_version", [6, 7])
@pytest.mark.parametrize("block_work", [0, 250_000])
def test_entries_among_daily_business(rules_version, block_work):
    mixture = WithEntries(0, world := funded(rules_version))
    world.do(OpenChannel(ALICE, "store", tuple(sorted(mixture.accounts[1:]))), "alice")
    world.set_parameters(block_work=block_work)
    for number in range(30):
        if number >= 20:
            effect, party = mixture.rng.choice([*Effect]), mixture.rng.choice(mixture.accounts[:4])
            codes = (mixture.rng.choice((Transfer.code, AppendEntry.code)),)
            world.do(SetPermission(OPERATOR, "rule", effect, RoleNumber.ANYBODY, party, codes), "operator")
        mixture.block()
    assert all(mixture.seen[each] for each in ("ok", "in_core", "identifier_used"))
