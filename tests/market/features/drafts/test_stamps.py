"""A stamped draft settles once by any route, and never in the units of a later reorganisation."""

from dataclasses import replace
from itertools import permutations

import pytest

from p2pledger.engine.ledger.tables import Table
from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.market.approvals import ExecuteApproved
from p2pledger.primitives.market.drafts import DeclineDraft, ExecuteDraft, SignDraft
from p2pledger.primitives.market.reorganisations import ReorganisationKind
from p2pledger.primitives.responses.keys import DraftLine
from tests.market.features.approvals.requests import requesting
from tests.market.features.corporate_actions.reorganising import announce, carry_out, outturn, terms_of
from tests.market.features.drafts.drafts import posting, stamped
from tests.market.market_world import BOND, CASH, DAY_MS, SHARE, account, founded
from tests.market.reading.queries import seen
from tests.market.small_market import key

ALICE, BOB = account("alice"), account("bob")


def by_file(world, draft):
    return draft


def by_posting(world, draft):
    post = posting(world, *draft, by="bob")
    world.do(post, "bob")
    return [ExecuteDraft(post.id, ALICE), *draft]


def by_request(world, draft):
    request = requesting(ALICE, [draft], world.now_ms + DAY_MS, bytes(16))
    world.do(request, "alice")
    return [ExecuteApproved(request[0].id, ALICE, 1, (key("alice").public_key,)), *draft]


@pytest.mark.parametrize("routes", list(permutations([by_file, by_posting, by_request])))
def test_the_first_route_settles_and_the_others_are_refused(routes):
    world = founded()
    before = world.free("bob", CASH)
    draft = stamped(world, Transfer(ALICE, BOB, CASH, world.free("alice", CASH)))
    first, *others = [route(world, draft) for route in routes]
    world.do(first, "alice")
    world.height += 2 * world.spec.parameters.replay_window
    for transaction in others:
        world.refuse("already_done", transaction, "alice")
    world.refuse("already_done", posting(world, *draft), "alice")
    assert world.free("bob", CASH) == before + draft[0].amount


def test_equal_drafts_and_refused_ones_use_up_nothing():
    world = founded()
    payment = Transfer(ALICE, BOB, CASH, world.free("alice", CASH) + 1)
    first, second = stamped(world, payment), stamped(world, payment)
    world.refuse("insufficient_free", first, "alice")
    world.do([Transfer(BOB, ALICE, CASH, 1), first[-1]], "bob")  # A copy of the stamp belongs to another draft.
    world.do(first, "alice")
    world.do(Transfer(BOB, ALICE, CASH, payment.amount), "bob")
    world.do(second, "alice")


def test_the_record_lasts_as_long_as_the_draft():
    world = founded()
    draft = stamped(world, Transfer(ALICE, BOB, CASH, 1))
    world.do(draft, "alice")
    world.refuse("already_done", draft, "alice", at_ms=draft[-1].made_ms + 60 * DAY_MS)
    world.refuse("draft_ended", draft, "alice", at_ms=draft[-1].made_ms + 60 * DAY_MS + 1)
    assert not world.version.scan(Table.DRAFTS)


def test_a_misplaced_or_postdated_stamp_is_refused():
    world, payment = founded(), Transfer(ALICE, BOB, CASH, 1)
    stamp = stamped(world)[0]
    for operations in [stamp], [stamp, payment], [payment, stamp, stamp], stamped(world, payment, age_ms=-2 * DAY_MS):
        world.refuse("bad_draft", operations, "alice")


def test_a_reverse_split_voids_only_the_earlier_drafts_of_its_asset():
    world = founded()

    def sale(asset):
        return stamped(world, Transfer(ALICE, BOB, asset, 3), Transfer(BOB, ALICE, CASH, 90))

    terms = announce(world, terms_of(ReorganisationKind.SPLIT, outturn(SHARE, 1, 5, fraction_price=1)))
    shares, bonds = sale(SHARE), sale(BOND)
    carry_out(world, terms)
    world.refuse("draft_ended", shares, "alice", "bob")
    post = posting(world, *shares)
    world.do([post, SignDraft(post.id, ALICE)], "alice")
    world.refuse("draft_ended", [ExecuteDraft(post.id, BOB), *shares], "bob")
    world.do(bonds, "alice", "bob")
    world.do(sale(SHARE), "alice", "bob")


def test_a_posting_ends_when_its_draft_settles_by_another_route():
    world = founded()
    draft = stamped(world, Transfer(ALICE, BOB, CASH, 1))
    world.do(post := posting(world, *draft, by="bob"), "bob")
    world.do(draft, "alice")
    for _ in "before its deadline", "after it":
        line = seen(world, DraftLine, "posted_draft", post.id)
        assert (line.status, line.missing, line.reason[:16]) == ("executed", (), "by another route")
        world.pass_days(1)


@pytest.mark.parametrize("event", ["split", "decline", "the stamp expires"])
def test_a_posting_that_has_settled_elsewhere_stays_executed(event):
    world = founded()
    draft = stamped(world, Transfer(ALICE, BOB, SHARE, 1), age_ms=50 * DAY_MS)
    late = replace(posting(world, *draft, by="bob"), expires_ms=draft[-1].expires_ms)
    world.refuse("bad_draft", late, "bob")
    world.do(post := replace(late, expires_ms=late.expires_ms - 1), "bob")
    world.do(draft, "alice")
    if event == "split":
        carry_out(world, announce(world, terms_of(ReorganisationKind.SPLIT, outturn(SHARE, 2, 1))))
    elif event == "decline":
        world.refuse("draft_ended", DeclineDraft(post.id, BOB), "bob", rule="executed")
    else:
        world.pass_days(12)
    line = seen(world, DraftLine, "posted_draft", post.id)
    assert (line.status, line.reason[:16]) == ("executed", "by another route")
