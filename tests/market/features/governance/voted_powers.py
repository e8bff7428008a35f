"""A market in which offices and seats need a vote."""

from p2pledger.primitives.market import changes as to
from p2pledger.primitives.market.changes import Method
from p2pledger.primitives.market.parties import RegisterParty
from tests.market.features.governance.council import council
from tests.market.market_world import account

VOTERS = ("csdc", "ccdc", "pboc", "icbc")
LEIS = {"one": "TEST0000000000000172", "two": "TEST0000000000000269"}
WEEK_S = 7 * 86_400


def guarded(**weights):
    world = council(VOTERS, **weights)
    world.set_parameters(voted_powers=1)
    return world


def lock(question):
    return to.SetVotingRule(question, Method.THRESHOLD, time_lock_s=WEEK_S)


def entry(party, name, *roles):
    return RegisterParty(account("operator"), party, name, LEIS.get(name, LEIS["one"]), "DE", tuple(sorted(roles)))


def seated(world):
    return sorted(seat.name for seat in world.books.validators_in_force(10**6).members)
