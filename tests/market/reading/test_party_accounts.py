"""A closed network lists a party's accounts only to readers that may know their owner."""

from p2pledger.market.reading.access import Reading
from p2pledger.primitives.market.parties import AccountKind, RegisterAccount, Tier
from tests.market.closing import close
from tests.market.market_world import account, founded
from tests.market.small_market import key

ALICE, CSDC = account("alice"), account("csdc")


def test_an_outsider_does_not_learn_a_partys_other_accounts():
    world = founded()
    close(world)
    vault = world.open("alice", "vault")
    world.do(RegisterAccount(vault, ALICE, CSDC, Tier.INVESTOR, AccountKind.OWN), "alice", "vault", "csdc")

    def list_accounts(reader):
        return Reading(world.version, world.place, key(reader).public_key).accounts(ALICE)

    assert list_accounts("alice") == [ALICE, vault]
    assert list_accounts("dave") == [ALICE]
