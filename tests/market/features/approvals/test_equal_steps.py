"""A step is refused while an equal one is pending in another request of its account."""

from dataclasses import replace

import pytest

from p2pledger.engine.ledger.tables import Table
from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.market.approvals import DecideApproval, ExecuteApproved, StepSet
from p2pledger.primitives.market.drafts import SignDraft
from tests.market.features.approvals.requests import requesting
from tests.market.features.drafts.drafts import posting, stamped
from tests.market.market_world import CASH, DAY_MS, account, founded
from tests.market.small_market import key
from tests.market.trading import calendar

ALICE, BOB = account("alice"), account("bob")
RENT, FEE = Transfer(ALICE, BOB, CASH, 7), Transfer(ALICE, BOB, CASH, 8)


def request(world, *steps, by=ALICE):
    world.salt += 1
    return requesting(by, steps, world.now_ms + DAY_MS, world.salt.to_bytes(16))


def as_separate(requested):
    return [requested[0], *(replace(each, separate=True) for each in requested[1:])]


def rejection(requested, *numbers):
    return DecideApproval(requested[0].id, ALICE, False, StepSet.of(*numbers).encode())


@pytest.mark.parametrize(("rules_version", "second"), [(9, "ok"), (10, "already_booked")])
def test_of_two_equal_requests_in_one_block_the_second_is_refused(rules_version, second):
    world = founded(rules_version=rules_version)
    receipts = world.block(*(world.signed(request(world, [RENT]), "alice") for _ in range(2)))
    assert [each.reason.title for each in receipts] == ["ok", second]


def test_salts_deadlines_and_stamps_do_not_count():
    world = founded()

    def posted_swap(by=ALICE):
        post = posting(world, *stamped(world, RENT, Transfer(BOB, ALICE, CASH, 1)))
        return [post, SignDraft(post.id, by)]

    world.do(first := request(world, [FEE], posted_swap()), "alice")
    rule = f"step 1 repeats request {first[0].id.hex()[:16]}"
    world.refuse("already_booked", request(world, posted_swap()), "alice", rule=rule)
    world.refuse("already_booked", request(world, [RENT], stamped(world, FEE)), "alice")
    world.do(request(world, posted_swap(BOB), by=BOB), "bob")


def test_a_step_counts_only_while_it_is_pending():
    world = founded()
    world.do(first := request(world, [RENT], [FEE], [RENT, FEE]), "alice")
    world.do([ExecuteApproved(first[0].id, ALICE, 1, (key("alice").public_key,)), RENT], "alice")
    world.do(rejection(first, 2), "alice")
    world.do(request(world, [RENT], [FEE]), "alice")
    world.refuse("already_booked", request(world, [RENT, FEE]), "alice")
    world.pass_days(9)
    assert not world.version.scan(Table.DRAFTS)


def test_a_separate_step_passes_and_hides_no_earlier_one():
    world = founded()
    world.do(first := request(world, [RENT], [RENT]), "alice")
    world.do(second := as_separate(request(world, [RENT])), "alice")
    world.do([rejection(second), rejection(first, 2)], "alice")
    world.refuse("already_booked", request(world, [RENT]), "alice")
    world.do(rejection(first), "alice")
    world.do(request(world, [RENT]), "alice")


def test_deleting_a_large_step_is_charged_by_its_size():
    world = founded()
    world.do(large := request(world, [calendar("LONG", holidays=tuple(range(30_000, 34_096)))]), "alice")
    world.do(rejection(large), "alice")
    assert world.wait_until(world.now_ms + 1).due.cost == 1 + len(large[1].operations[0]) // 4_096 > 1


def test_a_step_from_before_the_upgrade_is_deleted_without_an_index_row():
    world = founded(rules_version=9)
    world.do(request(world, [RENT]), "alice")
    world.rules_version = 10
    world.do(request(world, [FEE]), "alice")
    world.pass_days(9)
    assert not world.version.scan(Table.DRAFTS)
