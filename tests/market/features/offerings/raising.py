"""Offerings and campaigns for the tests: terms, crowds of investors, and their views."""

from dataclasses import replace
from hashlib import sha256

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import Party
from p2pledger.market.catalogue import check_invariants
from p2pledger.market.features.offerings.rows import require_offering
from p2pledger.market.overview import views
from p2pledger.market.sweep import next_work_ms
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.market.offerings import Method, Milestone, OpenCampaign, OpenOffering, RevealSecret, Subscribe
from p2pledger.primitives.responses.offerings import OfferingLine, Subscriptions
from p2pledger.primitives.responses.packing import unpack
from p2pledger.primitives.responses.views import Tasks
from tests.market.market_world import CASH, DAY_MS, SHARE, account
from tests.market.small_market import key

ISSUER, ALICE, BOB, CAROL, WITNESS = map(account, ("issuer", "alice", "bob", "carol", "auditor"))
YUAN = 10**8
SECRETS = (b"i" * 32, b"w" * 32)
LOTTERY = {
    "method": Method.LOTTERY,
    "witness": WITNESS,
    "issuer_hash": sha256(SECRETS[0]).digest(),
    "witness_hash": sha256(SECRETS[1]).digest(),
}


def offering(world, quantity=100, **terms):
    """Shares at 1.00 until tomorrow."""
    made = OpenOffering(ISSUER, bytes(16), SHARE, quantity, YUAN, CASH, world.now_ms + DAY_MS, "S-1 333-1")
    return replace(made, **terms)


def campaign(world, **terms):
    """100 shares at 1.00 for at least 50.00: 20% at the close, 30% on day 30, and 50% on day 60."""
    now_ms = world.now_ms
    stages = (Milestone("prototype", 30, now_ms + 30 * DAY_MS), Milestone("launch", 50, now_ms + 60 * DAY_MS))
    head = ISSUER, bytes(16), SHARE, 100, YUAN, CASH, 5_000, now_ms + DAY_MS, now_ms + 3 * DAY_MS
    return replace(OpenCampaign(*head, "C 020-1", 20, stages), **terms)


def opened(world, made, **quantities):
    """Issue the units, open the offering, and subscribe for the named parties."""
    units = made.quantity + getattr(made, "over_allotment", 0)
    world.do([Issue(made.security, made.by, units), made], "issuer", "auditor")
    if quantities:
        world.do([Subscribe(account(name), made.id, each) for name, each in quantities.items()], *quantities)
    return made


def crowd(world, count, cash):
    """Return so many new parties, for which alice's key signs."""
    accounts = [sha256(b"investor %d" % number).digest() for number in range(count)]
    with world.version.branch() as branch:
        books = Books(branch)
        for number, each in enumerate(accounts):
            books.put_account(each, books.account(ALICE))
            books.put(Party, each, Party(f"investor {number}", ("investor",)))
        books.post(branch)
        world.version = branch.commit()
    send(world, [Issue(CASH, each, cash) for each in accounts], "icbc")
    return accounts


def send(world, operations, signer="alice"):
    transactions = [world.signed(operations[at : at + 50], signer) for at in range(0, len(operations), 50)]
    assert [each.reason.title for each in world.block(*transactions)] == ["ok"] * len(transactions)


def advance(world, made):
    """Go to the offering's next scheduled step, and let its tasks finish. Return the number of blocks."""
    world.wait_until(max(require_offering(world.books, made.id).due_ms, world.now_ms + 1))
    blocks = 1
    while check_invariants(world.version) == []:
        if (next_work_ms(world.version) or 2**64) > world.now_ms:
            return blocks
        world.wait_until(world.now_ms + 1)
        blocks += 1
    raise AssertionError(check_invariants(world.version))


def ask(world, kind, view, *arguments, reader="regulator"):
    place = replace(world.place, height=world.height, time_ms=world.now_ms)
    return unpack(kind, views.view(world.version, place, key(reader).public_key, view, arguments))


def line(world, made):
    return ask(world, OfferingLine, "offering", made.id)


def results(world, made):
    """Return the subscriptions by account."""
    found, after = {}, b""
    while True:
        page = ask(world, Subscriptions, "subscriptions", made.id, b"", after)
        found |= {each.investor: each for each in page.lines}
        if not (after := page.next):
            return found


def allotted(world, made):
    return [int(each.allotted) for each in results(world, made).values()]


def tasks(world, name):
    return [(each.what, each.deadline_ms) for each in ask(world, Tasks, "tasks", account(name)).lines]


def with_offerings(world, *names):
    """Add a finished lottery among these parties, and an open campaign. Return the arguments of their views."""
    lottery = offering(world, 1, closes_ms=world.now_ms + 3_000, **LOTTERY)
    opened(world, lottery, **dict.fromkeys(names, 1))
    advance(world, lottery)
    secrets = [RevealSecret(by, lottery.id, each) for by, each in zip((ISSUER, WITNESS), SECRETS, strict=True)]
    world.do(secrets, "issuer", "auditor")
    return {"offering": lottery.id, "campaign": opened(world, campaign(world)).id}
