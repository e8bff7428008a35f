"""Transactions that bear rules, in bulk: the compiled core judges holders, permissions and offers itself.

``World`` holds every block against the rules in Python. What is asked here beside it is who has decided: a core that
left everything to Python would be right as well, and slow.
"""

import random
from dataclasses import replace

import pytest

from p2pledger import core
from p2pledger.engine.ledger.parameters_in_force import KEYS
from p2pledger.engine.ledger.tables import Account, Holding, Native, ParameterRow, Table, holding_key
from p2pledger.market.conditions.holders import holder_count, sum_of
from p2pledger.market.features.offers.rules import OfferRow
from p2pledger.primitives.chain.transactions import Issue, Lock, Release, Transaction, Transfer
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.market.instruments import (
    Accredit,
    Describe,
    InstrumentStatus,
    Nature,
    SetHolderRules,
    SetStatus,
)
from p2pledger.primitives.market.offers import TakeOffer
from p2pledger.primitives.market.parties import (
    AccountKind,
    Effect,
    IssueClaim,
    RegisterAccount,
    RegisterParty,
    RevokeClaim,
    RoleNumber,
    SetPermission,
    Tier,
    TrustIssuer,
)
from p2pledger.primitives.policies import Policy
from p2pledger.primitives.schema.schemas import Operation
from tests.market.market_world import BOND, CASH, ROLES, SHARE, World, account, founded, in_bulk, key
from tests.market.small_market import altered
from tests.market.trading import offer

pytestmark = pytest.mark.skipif(not core.compiled, reason="the reference core leaves rules to Python")

CSDC, REGULATOR, ISSUER, BROKER, ALICE, BOB, CAROL, DAVE = (
    account(name) for name in ("csdc", "regulator", "issuer", "broker", "alice", "bob", "carol", "dave")
)
BOUGHT = Transfer(ALICE, BOB, BOND, 1)


@pytest.fixture
def world() -> World:
    return founded()


def refused_by_rule(world: World, operation: Operation, *signers: str) -> str:
    """Return the rule that refuses an operation. The core names it for a transfer, and Python for an offer."""
    outcome = world.outcome([world.signed(operation, *signers)])
    assert (0 not in outcome.told) == isinstance(operation, Transfer)
    return outcome.rules[0]


# Holders


def test_holders_are_counted_in_bulk(world: World) -> None:
    world.do(SetHolderRules(CSDC, BOND, most_holders=3), "csdc")
    assert in_bulk(world, Transfer(ALICE, CAROL, BOND, 1_000), "alice")
    assert (holder_count(world.books, BOND).amount, sum_of(world.books, BOND, ALICE).amount) == (2, 0)
    assert in_bulk(world, Transfer(CAROL, ALICE, BOND, 1), "carol")
    assert refused_by_rule(world, Transfer(BOB, DAVE, BOND, 1), "bob").endswith("3 holders")
    assert in_bulk(world, Transfer(ALICE, DAVE, BOND, 1), "alice"), "one leaves as the other comes"
    assert in_bulk(world, Transfer(BOB, ISSUER, BOND, 1), "bob"), "the issuer may hold whatever the limits are"
    assert in_bulk(world, [Lock(BOB, BOND, 5, CAROL), Release(BOB, BOND, 5, CAROL)], "bob", "carol")


def test_shares_are_those_of_the_issue_size_or_of_what_there_is(world: World) -> None:
    world.do(SetHolderRules(CSDC, BOND, most_share_ppm=600_000), "csdc")
    assert in_bulk(world, Transfer(ALICE, BOB, BOND, 200), "alice")
    assert refused_by_rule(world, BOUGHT, "alice").endswith("600000 ppm")
    world.do(Accredit(REGULATOR, ISSUER, 0), "regulator")
    world.do(Describe(CSDC, BOND, Nature.NATIVE, "DBFTFB", "", "BOND", "CNY", 4_000, 0, 0, "CN"), "csdc", "issuer")
    world.do(SetStatus(CSDC, BOND, InstrumentStatus.ACTIVE), "csdc")
    assert in_bulk(world, BOUGHT, "alice")


def test_claims_are_read_where_they_count(world: World) -> None:
    world.do(SetHolderRules(CSDC, BOND, ("qualified",), ("sanctioned",), ("CN", "DE")), "csdc")
    for topic in ("qualified", "sanctioned", "country"):
        world.do(TrustIssuer(REGULATOR, topic, BROKER, True), "regulator")
    assert refused_by_rule(world, BOUGHT, "alice").endswith("qualified")
    until = world.now_ms + 60_000
    world.do(IssueClaim(BROKER, BOB, "qualified", "", until), "broker")
    assert refused_by_rule(world, BOUGHT, "alice").endswith("country")
    world.do(IssueClaim(BROKER, BOB, "country", "DE", 0), "broker")
    assert in_bulk(world, BOUGHT, "alice")
    world.do(IssueClaim(BROKER, BOB, "sanctioned", "", 0), "broker")
    assert refused_by_rule(world, BOUGHT, "alice").endswith("not sanctioned")
    world.do(RevokeClaim(BROKER, BOB, "sanctioned"), "broker")
    world.wait_until(until)
    assert refused_by_rule(world, BOUGHT, "alice").endswith("qualified"), "it has run out"
    world.do(IssueClaim(BROKER, BOB, "qualified", "", 0), "broker")
    assert in_bulk(world, BOUGHT, "alice")
    world.do(TrustIssuer(REGULATOR, "qualified", BROKER, False), "regulator")
    assert refused_by_rule(world, BOUGHT, "alice").endswith("qualified")


def test_accounts_of_one_party_are_one_holder(world: World) -> None:
    world.do(SetHolderRules(CSDC, BOND, most_holders=2), "csdc")
    second = world.open("alice", "second")
    register = RegisterAccount(second, ALICE, CSDC, Tier.INVESTOR, AccountKind.SEGREGATED)
    world.do(register, "alice", "second", "csdc")
    assert in_bulk(world, Transfer(ALICE, second, BOND, 400), "alice")
    assert sum_of(world.books, BOND, ALICE).amount == 1_000
    stranger = world.open("alice", "stranger")
    assert refused_by_rule(world, Transfer(ALICE, stranger, BOND, 1), "alice").endswith("2 holders")


def test_where_somebody_is_from_is_read_from_the_register_of_parties(world: World) -> None:
    world.do(SetHolderRules(CSDC, BOND, refused=("sanctioned",), countries=("FR",)), "csdc")
    fund = world.open("alice", "fund")
    assert refused_by_rule(world, Transfer(ALICE, fund, BOND, 1), "alice").endswith("not sanctioned"), "nobody knows it"
    party = RegisterParty(CSDC, fund, "A fund", "300300HARVESTFUND039", "FR", (RoleNumber.INVESTOR,))
    world.do(party, "csdc", "fund")
    assert in_bulk(world, Transfer(ALICE, fund, BOND, 1), "alice")


# Permissions


@pytest.mark.parametrize("role", [role for role in RoleNumber if role])
def test_each_role_is_known_to_the_core(world: World, role: RoleNumber) -> None:
    names = [name for name, roles in ROLES.items() if role.role in roles]
    world.do([Issue(SHARE, account(name), 5) for name in ROLES], "issuer")
    world.do(SetPermission(CSDC, "some", Effect.ALLOW, role, b"", (1,), register=b"CSDC"), "csdc")
    assert in_bulk(
        world, Transfer(account(names[0]), account("dave" if names[0] != "dave" else "bob"), SHARE, 1), names[0]
    )
    other = next(name for name in ROLES if name not in names)
    assert refused_by_rule(world, Transfer(account(other), account(names[0]), SHARE, 1), other) == "some"


def test_a_permission_is_weighed_by_party_amount_time_and_class(world: World) -> None:
    soon = world.now_ms + 60_000
    world.do(
        SetPermission(CSDC, "no", Effect.DENY, RoleNumber.ANYBODY, ALICE, (1, 2, 57), "", b"CSDC", 10, 0, soon), "csdc"
    )
    assert in_bulk(world, Transfer(ALICE, BOB, BOND, 10), "alice")
    assert refused_by_rule(world, Transfer(ALICE, BOB, BOND, 11), "alice") == "no"
    assert in_bulk(world, Transfer(BOB, ALICE, BOND, 11), "bob")
    assert refused_by_rule(world, offer(gives_amount=11), "alice") == "no"
    world.wait_until(soon + 1)
    assert in_bulk(world, [Transfer(ALICE, BOB, BOND, 11), Lock(ALICE, BOND, 20, BOB)], "alice")
    world.do(SetPermission(CSDC, "debts", Effect.ALLOW, RoleNumber.ANYBODY, BOB, (1,), "D", b"CSDC", 5), "csdc")
    assert in_bulk(world, Transfer(ALICE, BOB, BOND, 11), "alice"), "a bond that nobody has described has no class"
    world.do(Accredit(REGULATOR, ISSUER, 0), "regulator")
    world.do(Describe(CSDC, BOND, Nature.NATIVE, "DBFTFB", "", "BOND", "CNY", 0, 0, 0, "CN"), "csdc", "issuer")
    world.do(SetStatus(CSDC, BOND, InstrumentStatus.ACTIVE), "csdc")
    assert refused_by_rule(world, Transfer(ALICE, BOB, BOND, 1), "alice") == "debts"
    assert refused_by_rule(world, Transfer(BOB, ALICE, BOND, 6), "bob") == "debts"
    assert in_bulk(world, Transfer(BOB, ALICE, BOND, 5), "bob")


# Offers


def test_offers_are_placed_in_bulk(world: World) -> None:
    made = offer(gives_amount=3, takes_amount=100, lots=10, taker="carol")
    outcome = world.outcome([world.signed([made, Transfer(ALICE, BOB, BOND, 1)], "alice")])
    assert (outcome.receipt(0).succeeded, dict(outcome.told)) == (True, {})
    assert world.holding("alice", BOND).locked == 30
    world.refuse("identifier_used", made, "alice")
    world.do(TakeOffer(made.id, CAROL, 4), "carol")
    assert world.free("carol", BOND) == 12


def test_offers_are_taken_in_bulk(world: World) -> None:
    made = offer(gives_amount=3, takes_amount=100, lots=10, expires_ms=world.now_ms + 60_000)
    world.do(SetHolderRules(CSDC, BOND, most_share_ppm=505_000), "csdc")
    world.do(made, "alice")
    assert in_bulk(world, TakeOffer(made.id, CAROL, 4), "carol")
    assert (world.holding("alice", BOND).locked, world.free("alice", CASH)) == (18, 50_400)
    world.refuse("insufficient_encumbered", TakeOffer(made.id, BOB, 7), "bob")
    assert refused_by_rule(world, TakeOffer(made.id, BOB, 4), "bob").endswith("505000 ppm")
    assert in_bulk(world, TakeOffer(made.id, BOB, 3), "bob")
    assert not in_bulk(world, [TakeOffer(made.id, CAROL, 1), Transfer(CAROL, DAVE, BOND, 1)], "carol")
    assert in_bulk(world, TakeOffer(made.id, CAROL, 2), "carol")
    assert (world.version.count(Table.OFFERS), world.version.count(Table.ENCUMBRANCES)) == (0, 0)
    assert world.version.count(Table.DUE) == 0
    world.refuse("unknown_offer", TakeOffer(made.id, CAROL, 1), "carol")


def test_an_offer_is_for_whom_it_names_and_as_long_as_it_says(world: World) -> None:
    made = offer(takes_amount=1, lots=3, taker="carol", expires_ms=world.now_ms + 60_000)
    first = world.outcome([world.signed(made, "alice"), world.signed(TakeOffer(made.id, CAROL, 1), "carol")])
    assert (first.codes, set(first.told)) == (bytes(8), {1}), "it is not there before the run of the core ends"
    world.refuse("not_a_participant", TakeOffer(made.id, BOB, 1), "bob")
    assert in_bulk(world, TakeOffer(made.id, CAROL, 1), "carol")
    world.refuse("unknown_offer", TakeOffer(made.id, CAROL, 1), "carol", at_ms=world.now_ms + 120_000)


@pytest.mark.parametrize(
    ("reason", "terms"),
    [
        ("zero_amount", {"gives_amount": 0}),
        ("zero_amount", {"takes_amount": 0}),
        ("overflow", {"gives_amount": 2**33, "lots": 2**33}),
        ("overflow", {"takes_amount": 2**33, "lots": 2**33}),
        ("insufficient_free", {"lots": 1_001}),
        ("self_trade", {"takes": BOND}),
        ("self_trade", {"taker": "alice"}),
        ("unknown_account", {"taker": "nobody"}),
        ("unknown_asset", {"takes": b"?" * 16}),
        ("late", {"expires_ms": 1}),
    ],
)
def test_an_offer_that_cannot_be_is_refused_by_the_rules(world: World, reason: str, terms: dict[str, object]) -> None:
    world.refuse(reason, offer(**terms), "alice")  # type: ignore[arg-type]


def test_an_offer_without_end_is_due_at_the_end_of_time(world: World) -> None:
    assert in_bulk(world, offer(expires_ms=U64_MAX), "alice")


# All of it, in blocks


@pytest.mark.slow
def test_fees_are_taken_while_the_books_grow(world: World) -> None:
    """So many holders meet in one block that the rows of the books move between a fee's check and its payment."""
    holders = [index.to_bytes(32, "big") for index in range(1, 1_201)]
    branch = world.version.branch()
    branch.put(Table.NATIVE, ALICE, Native(10_000).encode())
    for holder in holders:
        branch.put(Table.ACCOUNTS, holder, Account(Policy.of(key("alice").public_key)).encode())
    for giver in holders[::2]:
        branch.put(Table.HOLDINGS, holding_key(BOND, giver), Holding(5).encode())
    world.version, world.checked = branch.commit(), False  # nobody has issued these units
    world.do(SetHolderRules(CSDC, BOND, most_holders=2_000), "csdc")
    moves = [Transfer(giver, taker, BOND, 1) for giver, taker in zip(holders[::2], holders[1::2], strict=True)]
    transactions = []
    for at in range(0, len(moves), 3):
        salt, operations = at.to_bytes(16, "big"), tuple(moves[at : at + 3])
        body = Transaction(world.spec.network_id, world.height + 9, salt, ALICE, operations, 30)
        transactions.append(body.sign([key("alice")]))
    world.version = altered(world.version, Table.PARAMETERS, KEYS["least_fee"], ParameterRow(10).encode())
    outcome = world.outcome(transactions)
    assert (outcome.codes, dict(outcome.told)) == (bytes(4 * len(transactions)), {})
    assert world.books.native_balance(ALICE) == 10_000 - 10 * len(moves)


@pytest.mark.slow
def test_blocks_of_both_kinds_come_to_the_same_in_bulk_and_in_python(world: World) -> None:
    """Many transactions in a block meet the same counters, and some of each block fail at their end."""
    dice = random.Random(12)
    names = ("alice", "bob", "carol", "dave", "broker", "dealer")
    for asset in (BOND, SHARE):
        world.do([Issue(asset, account(name), 50) for name in names], "issuer")
    world.do(SetHolderRules(CSDC, BOND, most_holders=6, most_share_ppm=700_000), "csdc")
    denied = SetPermission(CSDC, "large", Effect.DENY, RoleNumber.INVESTOR, b"", (1, 2, 57), "", b"CSDC", 40)
    world.do(denied, "csdc")

    def one() -> bytes:
        source, target, third = dice.sample(names, 3)
        operations: list[Operation] = []
        for _ in range(dice.randint(1, 3)):
            asset, amount = dice.choice((BOND, BOND, SHARE)), dice.choice((1, 7, 30, 45, 2_000))
            kind = dice.randrange(6)
            if kind < 3:
                operations.append(Transfer(account(source), account(target), asset, amount))
            elif kind == 3:
                operations.append(Lock(account(source), asset, amount, account(third)))
            else:
                salt = dice.randbytes(16) if dice.random() < 0.9 else bytes(16)
                terms = {
                    "by": account(source),
                    "salt": salt,
                    "gives": asset,
                    "gives_amount": amount % 9,
                    "takes_amount": 1,
                }
                operations.append(replace(offer(expires_ms=world.now_ms + dice.choice((500, 9_000))), **terms))
        return world.signed(operations, source)

    decided = refused = taken = 0
    for _ in range(60):
        transactions = [one() for _ in range(dice.randint(1, 40))]
        standing = list(world.books.rows(OfferRow))
        for identifier, row in dice.sample(standing, min(3, len(standing))):
            taker = dice.choice(names)
            transactions.append(world.signed(TakeOffer(identifier, account(taker), row.lots), taker))
        outcome = world.outcome(transactions)
        decided += len(outcome) - len(outcome.told)
        refused += len(outcome.rules)
        taken += sum(len(moved) > 0 for _, _, moved in outcome.dealings)
    assert taken > 10
    assert decided > 300, "the core decided too few for this to say much"
    assert refused > 50
