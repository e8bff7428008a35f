"""Calls holders' votes, casts ballots and reads the results."""

from dataclasses import replace

from p2pledger.market.features.ballots.rows import VoteStatus, require_vote
from p2pledger.market.overview import views
from p2pledger.market.sweep import next_work_ms
from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.market.ballots import CallVote, CastBallot
from p2pledger.primitives.market.parties import AccountKind, Allocate, RegisterAccount, Tier
from p2pledger.primitives.names import asset_id
from p2pledger.primitives.responses.ballots import Ballots, HoldersVote
from p2pledger.primitives.responses.packing import unpack
from tests.market.market_world import DAY_MS, SHARE, account
from tests.market.salts import salt
from tests.market.small_market import key

ALICE, BOB, CAROL, DAVE, BROKER, ISSUER, CSDC = map(
    account, ["alice", "bob", "carol", "dave", "broker", "issuer", "csdc"]
)
SHARE_ACROSS = asset_id("US0378331005@CCDC")


def terms_in(world, **changes):
    today = world.now_ms // DAY_MS
    terms = CallVote(ISSUER, salt(), "Merge?", (SHARE,), today, (today + 3) * DAY_MS)
    return replace(terms, **changes)


def call(world, **changes):
    terms = terms_in(world, **changes)
    world.do(terms, "issuer", "csdc")
    return terms


def until(world, terms, status=VoteStatus.OPEN):
    while require_vote(world.books, terms.id).status < status:
        world.wait_until(max(next_work_ms(world.version), world.now_ms + 1))
    return terms


def opened(world, **changes):
    return until(world, call(world, **changes))


def ballot(terms, by, *choices, asset=SHARE, holder=b"", omnibus=b"", **votes):
    return CastBallot(account(by), terms.id, asset, choices or tuple(votes), tuple(votes.values()), holder, omnibus)


def cast(world, terms, by, *choices, **more):
    world.do(ballot(terms, by, *choices, **more), by)


def ask(world, reader, kind, view, *arguments):
    return unpack(kind, views.view(world.version, world.place, key(reader).public_key, view, arguments))


def shown(world, terms, reader="dave"):
    return ask(world, reader, HoldersVote, "vote", terms.id)


def tally(world, terms):
    [line] = shown(world, terms).classes
    return line.eligible, line.present, {each.choice: each.amount for each in line.choices if each.amount}


def rights(world, terms, name, reader=""):
    return ask(world, reader or name, Ballots, "voting_rights", terms.id, account(name), b"").lines


def votes_of(world, terms, *names):
    return [sum(line.available for line in rights(world, terms, name)) for name in names]


def with_pool(world):
    """The broker's omnibus account holds 600 of Alice's shares: 200 for Bob, 100 for Dave, 50 for the issuer."""
    pool = world.open("broker", "pool")
    world.do(RegisterAccount(pool, BROKER, CSDC, Tier.BROKER, AccountKind.OMNIBUS), "broker", "pool", "csdc")
    shares = [Allocate(pool, b"", who, SHARE, units) for who, units in ((BOB, 200), (DAVE, 100), (ISSUER, 50))]
    world.do([Transfer(ALICE, pool, SHARE, 600), *shares], "alice", "broker")
    return pool
