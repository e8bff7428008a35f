"""The test market with several validators, and short ways to propose and vote in it."""

from copy import copy
from dataclasses import replace
from functools import cache

from p2pledger.engine.ledger.tables import Table, ValidatorsRow, validators_key
from p2pledger.market.overview.views import view
from p2pledger.primitives.chain.validators import Validator
from p2pledger.primitives.market.governance import CastVote, Decree, Option, Propose
from p2pledger.primitives.responses.governance import ProposalStatement, Rulebook
from p2pledger.primitives.responses.packing import unpack
from tests.market.market_world import account, founded
from tests.market.small_market import altered, key
from tests.market.trading import salt

VOTERS = ("csdc", "ccdc", "pboc", "icbc", "cmbc", "sse", "broker")
YES, NO, ABSTAIN = (1,), (0,), ()
_founded = cache(founded)


def council(voters=VOTERS, **weights):
    world = copy(_founded(epoch_blocks=10))
    seats = sorted(Validator(key(f"node {name}").public_key, weights.get(name, 1), name) for name in voters)
    world.version = altered(world.version, Table.VALIDATORS, validators_key(0), ValidatorsRow(tuple(seats)).encode())
    return world


def option(*changes, name="yes"):
    return Option(name, tuple(change.encode() for change in changes))


def proposal(*changes, by="csdc", height=0):
    return Propose(account(by), salt(), "a proposal", (option(*changes),), height)


def decree(*changes, by="dealer"):
    return Decree(account(by), salt(), "a decree", option(*changes).changes)


def propose(world, *changes, height=0):
    made = proposal(*changes, height=height)
    world.do(made, "csdc")
    return made


def vote(world, made, ranking, *voters):
    for voter in voters:
        world.do(CastVote(account(voter), made.id, ranking), voter)


def ask(world, kind, name, *arguments):
    place = replace(world.place, height=world.height, time_ms=world.now_ms)
    return unpack(kind, view(world.version, place, bytes(32), name, arguments))


def told(world, made):
    return ask(world, ProposalStatement, "proposal", 0, made.id)


def status(world, made):
    return told(world, made).proposal.status


def rules(world, section):
    return {line.name: dict(line.facts) for line in ask(world, Rulebook, "rulebook").lines if line.section == section}


def accept(world, made):
    for voter in told(world, made).voters:
        if status(world, made) == "open" and voter.ranking is None:
            vote(world, made, YES, voter.name)


def enact(world, *changes):
    made = propose(world, *changes)
    accept(world, made)
    world.block()
    line = told(world, made).proposal
    assert line.status == "enacted", line
    return line
