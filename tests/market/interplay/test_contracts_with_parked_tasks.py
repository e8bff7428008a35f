"""A bug in the node is no fact of business: it parks the task, and the business goes on once it is repaired."""

import pytest

from p2pledger.market.features.contracts import execution, margin
from p2pledger.market.features.contracts.rows import ContractRow, ContractStatus
from p2pledger.market.features.corporate_actions import bonds
from p2pledger.market.holdings.due import DueItem, DueKind, Parked
from p2pledger.market.rule import Refused
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.market.contracts import AgreeMargin
from p2pledger.primitives.reasons import Reason
from tests.market.features.corporate_actions import bonds as bonds_support
from tests.market.features.corporate_actions.encumbered import AUDITOR, loan
from tests.market.features.corporate_actions.open_contracts import forward
from tests.market.interplay.delays import retry_all
from tests.market.interplay.linked_events import ALICE, BOB, COUPONS
from tests.market.market_world import CASH, SHARE, founded

BUGS = [TypeError("a bug"), KeyError("a bug"), ValueError("a bug"), ZeroDivisionError("a bug")]


def parked_by(monkeypatch, world, module, name, error):
    """Let a function raise for three days, and return the kinds of the parked tasks."""

    def broken(*_):
        raise error

    world.may_fault = True
    with monkeypatch.context() as patch:
        patch.setattr(module, name, broken)
        world.pass_days(3)
    return [DueItem.of(key[1:42]).kind for key, _ in world.books.rows(Parked)]


@pytest.mark.parametrize("error", [*BUGS, Refused(Reason.OVERFLOW)], ids=lambda error: type(error).__name__)
def test_a_forward_is_delivered_after_the_repair(monkeypatch, error) -> None:
    world = founded()
    forward(world, "alice", 1)
    assert parked_by(monkeypatch, world, execution, "with_deliveries", error) == [DueKind.CONTRACT]
    retry_all(world)
    world.pass_days(1)
    assert (world.free("bob", SHARE), world.free("bob", CASH)) == (70, 50_000 - 14_000)


@pytest.mark.parametrize(("version", "error"), [(5, BUGS[0]), (6, InvalidInput("no such day", code="bad_terms"))])
def test_version_5_and_terms_that_cannot_be_computed_still_dissolve_it(monkeypatch, version, error) -> None:
    world = founded(rules_version=version)
    identifier = forward(world, "alice", 1)
    assert parked_by(monkeypatch, world, execution, "with_deliveries", error) == []
    assert world.books.row(ContractRow, ContractRow.key(identifier)).status is ContractStatus.DISSOLVED


@pytest.mark.slow
def test_a_margin_call_does_not_fail_in_silence(monkeypatch) -> None:
    world = founded()
    world.do(made := loan(ALICE, BOB, 9, (AUDITOR,)), "alice", "bob")
    agreed = AgreeMargin(made.id, CASH, mark="mark")
    world.do(agreed, "alice", "bob")
    assert parked_by(monkeypatch, world, margin, "_adjust", BUGS[0]) == [DueKind.MARGIN]


def test_a_bond_does_not_blame_its_terms(monkeypatch) -> None:
    world = founded()
    world.do(bonds_support.bond(**COUPONS, dayCountConvention="A360"), "issuer", "csdc")
    assert DueKind.BOND in parked_by(monkeypatch, world, bonds, "_go_on", BUGS[0])
