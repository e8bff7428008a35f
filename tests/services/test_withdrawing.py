"""Imports and commands withdraw a wrong side and say that its trade stands. Either firm can keep a trade."""

import pytest

from p2pledger import sync
from p2pledger.primitives.responses.matching import WITHDRAWN
from tests.cli.conftest import p2pledger as p2pledger
from tests.services.importing.firms import BUYER, SELLER, Firms, entered
from tests.services.importing.imports import started

pytestmark = pytest.mark.slow


@pytest.fixture
def firms(tmp_path):
    with started(tmp_path) as cluster:
        yield Firms(cluster, tmp_path)


def test_a_row_and_a_command_withdraw_sides_that_differ_from_their_trade(firms, p2pledger):
    firms.load(SELLER, "S,7,70,,,T-1").check()
    with sync.connect(firms.homes[BUYER]) as ledger:
        [task] = ledger.tasks(BUYER)
        digest = ledger.client.instruction(task.reference).statement.digest
        ledger.market.affirm(instruction=task.reference, account=BUYER, legs=digest.hex()).check()
    assert entered(firms.load(BUYER, "B-1,8,80,,,T-1", "B-2,9,90,,,T-1")) == 2

    report = firms.load(BUYER, "B-1,8,80,cancel,,T-1")
    assert (entered(report), [WITHDRAWN in each.detail for each in report.discrepancies]) == (1, [True])
    done = p2pledger("instruction", "cancel", "--instruction", "B-2", "--by", BUYER, "-d", firms.homes[BUYER])
    assert (done.code, WITHDRAWN in done.data) == (0, True)
    assert firms.delivered() == 7


def test_a_command_refuses_a_request_to_cancel_and_the_library_withdraws_one(firms, p2pledger):
    firms.load(SELLER, "S,7,70").check()
    firms.load(BUYER, "B,7,70").check()
    with sync.connect(firms.homes[SELLER]) as seller, sync.connect(firms.homes[BUYER]) as buyer:
        seller.market.cancel(instruction="S", by=SELLER).check()
        assert "instruction keep" in p2pledger("party", "tasks", BUYER, "-d", firms.homes[BUYER]).talk
        assert p2pledger("instruction", "keep", "--instruction", "B", "--by", BUYER, "-d", firms.homes[BUYER]).code == 0
        buyer.market.cancel(instruction="B", by=BUYER).check()
        buyer.market.keep_instruction(instruction="B", by=BUYER).check()
        seller.market.cancel(instruction="S", by=SELLER).check()
    assert firms.delivered() == 7
