"""A transfer's reference stays on the bulk path, and reaches the history of both accounts."""

from types import SimpleNamespace

import pytest

from p2pledger import _reference, core
from p2pledger.market.execution.transition import execute_block, execute_block_in_python
from p2pledger.market.history.by_account import history_of
from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.chain.work import COSTS
from tests.market.market_world import CASH, account, founded
from tests.market.small_market import LIMITS, copy_into

ALICE, BOB = account("alice"), account("bob")
TEXTS = ["INV-1", "", "\u00e9" * 32, "\0\n"]


@pytest.mark.parametrize("texts", [TEXTS, TEXTS * 5], ids=["events-in-core", "events-in-python"])
def test_all_paths_give_both_accounts_the_reference(texts):
    world = founded()
    before = world.version
    outcome = world.outcome([world.signed([Transfer(BOB, ALICE, CASH, 1, each) for each in texts], "bob")])
    assert not outcome.told
    block = SimpleNamespace(header=world._header(), id=bytes(32))
    context = {"header": block.header, "spec": world.spec}
    expected = [("cash_transfer", "", each, b"", None) if each else "cash_transfer" for each in texts]
    for each in outcome, execute_block_in_python(before, world.batches, **context):
        assert history_of(block, before, each, world.batches).causes == {ALICE: expected, BOB: expected}
    [batch] = [_reference.scan_batch(each.data, world.spec.network_id, LIMITS) for each in world.batches]
    assert execute_block(copy_into(_reference, before), [batch], **context).roots == outcome.roots
    for columns in batch, *world.batches:
        assert [getattr(each, "reference", "") for each in columns.movements(outcome.codes)] == texts


@pytest.mark.parametrize("implementation", [core, _reference])
def test_a_reference_is_short_needs_version_8_and_adds_no_work(implementation):
    world = founded()
    sent = [world.signed(Transfer(BOB, ALICE, CASH, 1, "x" * size), "bob") for size in (0, 64, 65)]
    columns, refused = implementation.scan_transactions(sent, world.spec.network_id, LIMITS)
    assert ([*map(columns.rules_version_of, range(2))], columns.work(COSTS)) == ([1, 8], [7, 7])
    assert refused == [(2, "bad_form")]
