"""A later rules version can differ in work, guards and contract schedules, and what it adds changes no earlier result.

Each test makes up a difference for the newest version and holds it against version 4.
"""

import struct
from dataclasses import dataclass, replace
from types import SimpleNamespace
from typing import Annotated, ClassVar

import pytest

from p2pledger import _reference, core
from p2pledger.client.api.features import events
from p2pledger.engine.ledger import parameters_in_force
from p2pledger.engine.node.batches import HeldBatch
from p2pledger.engine.node.mempool import check_transactions
from p2pledger.market import catalogue
from p2pledger.market import move as gathered
from p2pledger.market.conditions import parameter_changes, permissions, rulebook
from p2pledger.market.contracts import loans
from p2pledger.market.contracts import terms as contract_terms
from p2pledger.market.contracts.terms import Terms
from p2pledger.market.contracts.types import FAMILIES, contract_of
from p2pledger.market.execution import transition
from p2pledger.market.features.governance import changes as making
from p2pledger.market.history.by_account import history_of
from p2pledger.market.holdings.buckets import FREE_SPOT
from p2pledger.market.holdings.movement import Cause, Movement
from p2pledger.market.rule import Refused
from p2pledger.primitives.chain import work
from p2pledger.primitives.chain.transactions import Issue, Transfer
from p2pledger.primitives.chain.versions import NEWEST_RULES, Gate
from p2pledger.primitives.codec import encode
from p2pledger.primitives.market import changes as to
from p2pledger.primitives.market.drafts import PostDraft
from p2pledger.primitives.market.parties import Effect, RoleNumber, SetPermission
from p2pledger.primitives.names import object_id
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.field_types import Account, Amount
from p2pledger.primitives.schema.properties import Role
from p2pledger.primitives.schema.schemas import Operation, since
from tests.core.later_schemas import teach_the_reference
from tests.engine.ledger.parameter_changes import change
from tests.market.features.contracts.contracts import agreed, begun, loan, row_of, run
from tests.market.features.governance.council import council, proposal
from tests.market.market_world import BOND, CASH, LIMITS, account, founded
from tests.market.small_market import copy_into, header
from tests.market.trading import TODAY, at, salt

LATER = max(Gate, key=lambda gate: gate.since)
ALICE, BOB = account("alice"), account("bob")
PAYMENT = Transfer(ALICE, BOB, BOND, 1)


@pytest.fixture
def dear_transfers(monkeypatch):
    monkeypatch.setattr(Transfer, "revised_work", {LATER: (300_000, 0)})
    work.cost_tables.cache_clear()
    yield
    work.cost_tables.cache_clear()


@pytest.mark.usefixtures("dear_transfers")
@pytest.mark.parametrize(("version", "charge", "reason"), [(4, 700, "ok"), (NEWEST_RULES, 300_000, "block_full")])
def test_execution_pool_and_intake_charge_the_work_of_the_version(version, charge, reason):
    world = founded(rules_version=version)
    change(world, block_work=250_000)
    sent = world.signed([PAYMENT] * 65, "alice")  # Too many for a simple transaction.
    assert struct.unpack_from(">II", work.cost_tables(version), 8 * Transfer.code) == (charge, 0)
    assert world.block(sent)[0].reason.title == reason
    held = HeldBatch(b"", core.scan_transactions([sent], world.spec.network_id, LIMITS)[0], 0, 0)
    assert [held.work_for_version(each) - work.TRANSACTION_WORK for each in (3, version)] == [65 * 700, 65 * charge]
    checked = check_transactions([sent], world.spec.network_id, world.spec.parameters, version, 250_000)
    assert bool(checked.reasons) is (reason != "ok")


class Veto:
    asset_flags, account_flags = 0, 0

    def validate(self, books, place, movement):
        raise Refused(Reason.NOT_PERMITTED, "veto")

    leaving = validate


@pytest.mark.parametrize(("version", "rule"), [(4, ""), (NEWEST_RULES, "veto")])
def test_a_guard_of_a_later_version_is_not_asked_before(version, rule, monkeypatch):
    world = founded(rules_version=version)
    world.do(SetPermission(account("csdc"), "p", Effect.DENY, RoleNumber.BANK, b"", (1,), "", b"CSDC"), "csdc")
    veto = Veto()
    veto.asset_flags = permissions.PermissionGuard.asset_flags
    monkeypatch.setattr(gathered, "GUARDS", (veto, *gathered.GUARDS))
    monkeypatch.setattr(gathered, "SUPPLY_GUARDS", (*gathered.SUPPLY_GUARDS, veto))
    monkeypatch.setitem(gathered.GUARD_GATES, Veto, LATER)
    assert world.judged(Issue(CASH, ALICE, 1), "icbc")[2] == rule
    said = transition.simulate(
        world.version, world.signed(PAYMENT, "alice"), height=world.height + 1, time_ms=world.now_ms, spec=world.spec,
        rules_version=version,
    )  # fmt: skip
    assert said.rule == rule


def test_a_contract_keeps_the_schedule_of_the_version_under_which_it_was_agreed(monkeypatch):
    def schedule(contract):
        """From the later version on, interest is paid only at the end."""
        planned = list(loans.PAM.schedule(contract))
        is_dropped = [contract.has(LATER) and loans.PAM.events[each.do] == "IP" for each in planned]
        return [each._replace(moments=[contract.terms.maturityDate]) if drop else each
                for each, drop in zip(planned, is_dropped, strict=True)]  # fmt: skip

    monkeypatch.setitem(FAMILIES, "PAM", replace(loans.PAM, schedule=schedule))
    world = founded(rules_version=4)
    old = begun(world, agreed("alice", "bob", **loan()))
    assert row_of(world, old).encode()[1] == 1
    world.rules_version = NEWEST_RULES
    new = begun(world, agreed("bob", "alice", **loan()))
    before = world.free("alice", CASH)
    run(world, old, at(TODAY + 200))
    # The principals cancel out. Only the old loan has paid its first coupon.
    assert world.free("alice", CASH) - before == 150
    assert [row_of(world, each).rules_version for each in (old, new)] == [0, NEWEST_RULES]
    terms = Terms.read(loan())
    contracts = contract_of(terms, rules_version=4), contract_of(terms)
    assert [[event.type for event in each.project()].count("IP") for each in contracts] == [10, 1]


@pytest.mark.parametrize("added", ["delinquencyPeriod", "dayCountConvention=AAICMA"])
def test_a_later_term_is_refused_as_an_unknown_one_was(added, monkeypatch):
    monkeypatch.setitem(contract_terms.LATER_TERMS, added, NEWEST_RULES)
    later = agreed(**loan(delinquencyPeriod="P9D"))
    unknown = replace(later, terms=later.terms.replace(b"AAICMA", b"UNKNWN"))
    world = founded(rules_version=4)
    assert world.judged(later, "alice", "bob") == world.judged(unknown, "alice", "bob")
    world.do(agreed(**loan(dayCountConvention="A360")), "alice", "bob")
    founded().do(later, "alice", "bob")


@dataclass(frozen=True, slots=True)
class Give(Operation):
    """A made-up operation of the newest version, with the highest code."""

    code: ClassVar[int] = 255
    rules_version: ClassVar[int] = NEWEST_RULES
    source: Account
    target: Account
    amount: Amount


class GiveRule:
    def must_sign(self, books, operation):
        yield operation.source

    def execute(self, books, operation, place):
        permissions.require(books, place, operation.source, operation.code)
        source, target, amount = operation.source, operation.target, operation.amount
        gathered.move(books, place, Movement(BOND, source, FREE_SPOT, target, FREE_SPOT, amount, Cause.OWNER, 255))


GIVING = rulebook.Article("investors give", ("give",), (Role.INVESTOR, Role.BANK))
GIFT = Give(ALICE, BOB, 3)


@pytest.fixture
def add_give(monkeypatch):
    def add():
        teach_the_reference(monkeypatch, {Give.code: Give})
        for module in (catalogue, transition):
            monkeypatch.setattr(module, "RULES", {**module.RULES, Give: GiveRule()})
        monkeypatch.setattr(catalogue.CATALOGUE, "rules", catalogue.RULES)
        monkeypatch.setattr(rulebook, "BOOK", {**rulebook.BOOK, "give": replace(GIVING, roles=())})
        monkeypatch.setattr(making, "ARTICLES", (*rulebook.ARTICLES, GIVING))

    yield add
    rulebook.article_of.cache_clear()


def denial(*codes):
    return SetPermission(account("operator"), "no gifts", Effect.DENY, RoleNumber.ANYBODY, b"", codes)


def test_an_operation_of_the_highest_code_runs_end_to_end(add_give, monkeypatch):
    add_give()
    world = founded()
    sent, before = world.signed(GIFT, "alice"), copy_into(_reference, world.version)
    columns, refused = _reference.scan_transactions([sent], world.spec.network_id, LIMITS)
    assert (refused, columns.rules_version) == ([], NEWEST_RULES)
    head = header(world.height + 1, world.now_ms + 1, network_id=world.spec.network_id, protocol_version=NEWEST_RULES)
    outcome = transition.execute_block(before, [columns], header=head, spec=world.spec)
    assert outcome.receipt(0).succeeded
    for name in "changed_records", "subtree_records", "block_events":
        monkeypatch.setattr(f"p2pledger.core.{name}", getattr(_reference, name))
    history = history_of(SimpleNamespace(header=head, id=bytes(32)), before, outcome, [columns])
    [entry] = history.entries[BOB]
    assert (entry[3], events._operation_name_of(entry[-1])) == (3, "give")  # Public events need an index.
    assert len({object_id(code, ALICE, bytes(16)) for code in (127, 128, 255)}) == 3

    world.do(denial(127, Give.code), "operator")
    place = {"height": world.height + 1, "time_ms": world.now_ms, "spec": world.spec}
    assert transition.simulate(world.version, sent, **place, rules_version=NEWEST_RULES).rule == "no gifts"
    assert transition.simulate(world.version, sent, **place, rules_version=4).receipt.reason is Reason.NOT_IN_FORCE
    # The bulk path reads this permission too, and must not take its code for another.
    assert not world.outcome([world.signed(PAYMENT, "alice")]).told


@dataclass(frozen=True, slots=True)
class Rename(to.Change):
    code = 19
    asks = (to.Question.MEMBERS,)
    rules_version = NEWEST_RULES
    name: str


@dataclass(frozen=True, slots=True)
class WiderBylaw(to.Change):
    code, asks = to.SetBylaw.code, to.SetBylaw.asks
    name: str
    text: str
    language: Annotated[str, since(NEWEST_RULES)] = ""


@dataclass(frozen=True, slots=True)
class WiderTerms(parameters_in_force.CapacityTerms):
    spare: Annotated[int, since(NEWEST_RULES)] = 0


def test_what_a_later_version_adds_is_refused_exactly_as_before_it_existed(add_give, monkeypatch):
    def outcomes(version):
        world = council()
        world.rules_version = version
        draft = PostDraft(account("csdc"), salt(), (encode(GIFT.values()),), world.now_ms + 60_000)
        changes = (
            Rename("x"),
            WiderBylaw("b", "text", "de"),
            to.SetArticle(GIVING.name, (RoleNumber.BANK,)),
            to.SetParameter("spare", 1),
            to.SetPermission("p", Effect.DENY, RoleNumber.BANK, b"", (Give.code,)),
        )
        sent = [(denial(Give.code), "operator"), (draft, "csdc"), *[(proposal(each), "csdc") for each in changes]]
        return [world.judged(*each) for each in sent]

    released = outcomes(4)
    add_give()
    monkeypatch.setitem(to.CHANGES, Rename.code, Rename)
    monkeypatch.setitem(to.CHANGES, WiderBylaw.code, WiderBylaw)
    for module in parameters_in_force, parameter_changes:
        monkeypatch.setattr(module, "CapacityTerms", WiderTerms)
    make = making._make
    monkeypatch.setattr(making, "_make", lambda *given: isinstance(given[2], Rename | WiderBylaw) or make(*given))
    assert outcomes(4) == released
    assert all(old != new for old, new in zip(released, outcomes(NEWEST_RULES), strict=True))
    assert WiderBylaw("b", "text").encode() == to.SetBylaw("b", "text").encode()
