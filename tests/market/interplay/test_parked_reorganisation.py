"""A fault is injected into one share's split. Containment keeps it from closing other securities' registers."""

from p2pledger.market import agenda
from p2pledger.market.catalogue import HANDLERS
from p2pledger.market.conditions.corporate_actions import ActionStatus, require_action
from p2pledger.market.features.corporate_actions.reorganisation_rows import Step, require_reorganisation
from p2pledger.market.holdings.due import DueKind
from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.market.reorganisations import ReorganisationKind
from tests.market.features.corporate_actions.reorganising import MANDATORY, announce, outturn, terms_of, with_outturns
from tests.market.market_world import BOND, CASH, account, founded


def test_another_security_trades_while_a_split_is_parked(monkeypatch):
    world = with_outturns(founded())
    split = announce(world, MANDATORY["split"])
    tender = announce(world, terms_of(ReorganisationKind.TENDER, outturn(CASH, "1"), asset=BOND, units=10), days=2)
    handler = HANDLERS[DueKind.REORGANISE]

    def faulty(books, place, reference):
        if reference == split.id and require_reorganisation(books, reference).step is Step.FOLLOW:
            raise KeyError("an injected fault")
        return handler(books, place, reference)

    monkeypatch.setattr(agenda, "HANDLERS", {**HANDLERS, DueKind.REORGANISE: faulty})
    world.may_fault, world.witnessed, world.checked = True, False, False
    assert len(world.pass_days(17)) < 20, "nothing polls for the parked split"
    assert require_reorganisation(world.books, split.id).step is Step.FOLLOW
    assert require_action(world.books, tender.id).status is ActionStatus.PAID
    world.do(Transfer(account("alice"), account("bob"), BOND, 1), "alice")
