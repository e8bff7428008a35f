"""Sides and reports written as text, in the market of ``tests/market/days``. Equal arguments give equal identifiers.

The legs ``a>b 6 shares, b>a 600 price, a>tax 2 charge`` are a delivery and two marked payments. Trades settle gross
today at 14:00, unless they name other terms.
"""

import hashlib
from dataclasses import replace
from functools import cache

from p2pledger.market.features.obligations.rows import Obligation
from p2pledger.market.features.settlement.matching import rekeying
from p2pledger.market.features.settlement.rows import InstructionRow, Processing, Situation, legs_of
from p2pledger.market.features.settlement.trade.trade_keys import KeyedInstruction
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.chain.versions import NEWEST_RULES
from p2pledger.primitives.market.fails import AllocateBlock, Allocation, AllowPartial, SettlePart
from p2pledger.primitives.market.instructions import (
    Affirm,
    Cancel,
    CorrectInstruction,
    Instruct,
    Leg,
    LegLabel,
    Origin,
    SetHold,
    own_reference_salt,
)
from p2pledger.primitives.market.parties import AccountKind, RegisterAccount, Tier
from tests.market.days import market as days
from tests.market.execution.surcharged_paths import watch_paths
from tests.market.features.corporate_actions.reorganising import MANDATORY, reorganise
from tests.market.features.settlement.fails import run
from tests.market.market_world import BOND, CASH, SHARE, account, opened
from tests.market.trading import TODAY, at, state

ACCOUNTS = days.ACCOUNTS | {"desk": opened("a", "desk")}
"""The account ``desk`` has its own keys, and exists after ``open_desk``."""
NAMES = {identifier: name for name, identifier in ACCOUNTS.items()}
ASSETS = {"shares": SHARE, "bonds": BOND}
SSE, SZSE = ACCOUNTS["sse"], ACCOUNTS["szse"]
SALE = "a>b 6 shares, b>a 600"


def market(rules_version=NEWEST_RULES, has_penalties=False, **parameters):
    """Return the market at 9:00. Both cores execute each block."""
    world = days.founded(rules_version, has_penalties)
    world.witnessed = True
    if parameters:
        world.set_parameters(**parameters)
    return world


# Operations


def read_legs(text):
    legs, labels = [], []
    for route, amount, *words in map(str.split, text.split(", ")):
        word = words[0] if words else ""
        legs.append(Leg(*(ACCOUNTS[name] for name in route.split(">")), ASSETS.get(word, CASH), int(amount)))
        labels.append(LegLabel[word.upper()] if word in ("price", "charge") else LegLabel.DELIVERY)
    return tuple(legs), tuple(labels) if any(labels) else ()


def instruction(by, other, text=SALE, reference="", *, number=0, **terms):
    """Return an instruction without an own reference. ``number`` tells equal ones apart."""
    legs, labels = read_legs(text)
    salt = hashlib.sha256(repr((other, text, reference, number, terms)).encode()).digest()[:16]
    sender = ACCOUNTS[by], salt, Origin.PARTY, ACCOUNTS[other] if other else b""
    return replace(Instruct(*sender, reference, TODAY, TODAY, "GROSS", 0, len(legs), legs, labels=labels), **terms)


def report(text=SALE, reference="T", *, by="sse", **terms):
    return instruction(by, "", text, reference, origin=Origin.VENUE, **terms)


def side(by, other, text=SALE, reference="", *, own="OWN", **terms):
    return instruction(by, other, text, reference, own_reference=own, salt=own_reference_salt(own), **terms)


def sale(text=SALE, reference="", **terms):
    return side("a", "b", text, reference, **terms)


def purchase(text=SALE, reference="", **terms):
    return side("b", "a", text, reference, **terms)


def pair(text=SALE, reference="", **terms):
    return sale(text, reference, **terms), purchase(text, reference, **terms)


def priced(cash, units=6):
    return f"a>b {units} shares, b>a {cash}"


def repeated(text, count):
    return ", ".join([text] * count)


def correction(made, text=None, **changes):
    legs, labels = read_legs(text) if text else (made.legs, made.labels)
    terms = made.reference, made.trade_day, made.settle_day, made.calendar, legs
    return replace(CorrectInstruction(made.id, made.by, *terms, labels=labels), **changes)


def affirmation(made, name, *, separate=False):
    return Affirm(made.id, ACCOUNTS[name], made.digest, separate=separate)


def hold(made, name, on=True):
    return SetHold(made.id, ACCOUNTS[name], on)


def cancellations(identifier, *names):
    return [Cancel(identifier, ACCOUNTS[name]) for name in names]


def allocation(block, by="b", agreed_by="a", **shares):
    """Return a block's allocation. ``b1=4`` gives 4 shares to the customer b/1."""
    heirs = {name if name in ACCOUNTS else f"{name[0]}/{name[1]}": units for name, units in shares.items()}
    allocations = tuple(Allocation(ACCOUNTS[name], units) for name, units in heirs.items())
    return AllocateBlock(block, ACCOUNTS[by], SHARE, allocations, (ACCOUNTS[agreed_by],) if agreed_by else ())


def consents(*names):
    return [AllowPartial(ACCOUNTS[name], True) for name in names]


def part(trade, units, by="a"):
    return SettlePart(trade, ACCOUNTS[by], SHARE, units)


def registration(firm):
    return RegisterAccount(ACCOUNTS["desk"], ACCOUNTS[firm], account("csdc"), Tier.BROKER, AccountKind.OWN)


# Blocks


def _signers(operation):
    if isinstance(operation, RegisterAccount):
        return NAMES[operation.owner], "desk", "csdc"
    if isinstance(operation, Issue):
        return ("icbc" if operation.asset == CASH else "issuer",)
    actors = [next(filter(None, (getattr(operation, field, b"") for field in ("by", "grantor", "party", "account"))))]
    if isinstance(operation, AllocateBlock):
        actors += [*operation.agreed_by, *(each.account for each in operation.allocations)]
    return [NAMES[actor].partition("/")[0] for actor in actors]


def signed(world, operations):
    listed = operations if isinstance(operations, list | tuple) else [operations]
    names = [name for each in listed for name in _signers(each)]
    payer = "a" if names[0] == "desk" else names[0]
    return world.signed(listed, *dict.fromkeys([payer, *names]))


def send(world, *transactions, at_ms=None):
    """Execute one block, in which all must succeed. Each argument is a transaction: an operation, or several."""
    outcome = world.outcome([signed(world, each) for each in transactions], at_ms=at_ms)
    assert [each.reason.title for each in outcome.receipts()] == ["ok"] * len(transactions), outcome.rules


def answer(world, transaction, at_ms=None):
    """Execute a block of one transaction, and return its reason and the name of the rule."""
    outcome = world.outcome([signed(world, transaction)], at_ms=at_ms)
    return outcome.receipt(0).reason.title, outcome.rules.get(0, "")


def verdict(world, transaction, at_ms=None):
    return answer(world, transaction, at_ms)[0]


def is_surcharged(world, operation, monkeypatch):
    """Execute a simple transaction, which must succeed, and return whether it has borne the surcharge."""
    answers = []
    watch_paths(monkeypatch, lambda is_charged, *_: answers.append(is_charged))
    send(world, operation)
    [is_charged] = answers
    return is_charged


def open_desk(world, firm=None):
    """Open and fund the account ``desk``, which belongs to no party unless a firm is named."""
    desk = world.open("a", "desk")
    send(world, Issue(SHARE, desk, 1_000), Issue(CASH, desk, 10_000), *[registration(firm)] if firm else ())


def wait(world, seconds=10):
    run(world, world.now_ms + seconds * 1_000)


def upgrade(world, rules_version=NEWEST_RULES):
    """Begin later rules, and let their passes over the instructions end."""
    world.rules_version = rules_version
    world.block()
    wait(world, 1)


def delay_upgrade(world, monkeypatch):
    """Begin the newest rules with the next block. For three blocks, their passes reach only unrelated payments."""
    monkeypatch.setattr(rekeying, "PAGE_ROWS", 1)
    send(world, _first_payments())
    world.rules_version = NEWEST_RULES


@cache
def _first_payments():
    payments = (instruction("c", "", "c>agent 1", number=number, settle_day=TODAY + 9) for number in range(500))
    return sorted(payments, key=lambda each: each.id)[:3]


def split_shares(world):
    """Split each share into two. The record date is today, so this takes until midnight."""
    reorganise(world, MANDATORY["split"])


def retire(world, *made):
    """Let today's trades settle and retire."""
    world.set_parameters(retention_days=1)
    run(world, at(TODAY, 15))
    world.wait_until(at(TODAY + 2, 9))
    world.pass_days(0.001)
    assert [world.row(InstructionRow, each.id) for each in made] == [None] * len(made)


# Results


def status(world, made):
    """Return what has become of an instruction, which is given by its operation or its identifier."""
    identifier = getattr(made, "id", made)
    row = state(world, identifier)
    if row.processing is not Processing.ACCEPTED and not row.is_replaced:
        return row.processing.name.lower()
    if row.conflict:
        return "in doubt" if row.situation is Situation.IN_DOUBT else "conflicting"
    if row.is_unmatched:
        return "waiting"
    return "linked" if row.pair and state(world, row.pair).pair != identifier else "matched"


def statuses(world, *made):
    return [status(world, each) for each in made]


def as_text(legs):
    words = {asset: f" {word}" for word, asset in ASSETS.items()}
    return ", ".join(f"{NAMES[x.giver]}>{NAMES[x.taker]} {x.amount}{words.get(x.asset, '')}" for x in legs)


def legs_text(world, identifier):
    return as_text(legs_of(world.books, identifier))


def listed(world):
    """Return the instruction of each listing, by reference or by terms."""
    return [key[38:70] for key, _ in world.books.rows(KeyedInstruction)]


def taxes(world):
    """Return the money that the tax office has got or is owed by 15:00."""
    run(world, max(at(TODAY, 15), world.now_ms + 1))
    owed = sum(row.amount for _, row in world.books.rows(Obligation) if row.creditor == ACCOUNTS["tax"])
    return world.free("tax", CASH) + owed
