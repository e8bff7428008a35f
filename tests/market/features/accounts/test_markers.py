"""The markers of an opening holding prevent its repeat, and are no accounts."""

import pytest

from p2pledger.market.features.accounts.markers import sees_marker
from p2pledger.market.reading.readers import Reader
from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.market.approvals import ExecuteApproved
from p2pledger.primitives.market.drafts import ExecuteDraft
from p2pledger.primitives.market.opening_holdings import opening_operations
from p2pledger.primitives.names import opened_account_id
from tests.market.closing import close
from tests.market.features.approvals.requests import requesting
from tests.market.features.drafts.drafts import posting
from tests.market.market_world import BOND, CASH, DAY_MS, account, founded
from tests.market.small_market import key

ALICE, BOB, ISSUER = map(account, ("alice", "bob", "issuer"))
OPENING = opening_operations(ISSUER, ALICE, BOND, 70)


def identifier(marker):
    return opened_account_id(marker.opener, marker.salt, marker.policy.values())


def enter(world, route):
    prefix = []
    if route == "draft":
        world.do(post := posting(world, *OPENING, by="carol"), "carol")
        prefix = [ExecuteDraft(post.id, ISSUER)]
    elif route == "approval":
        world.do(request := requesting(ISSUER, [OPENING], world.now_ms + DAY_MS, bytes(16)), "issuer")
        prefix = [ExecuteApproved(request[0].id, ISSUER, 1, (key("issuer").public_key,))]
    world.do([*prefix, *OPENING], "issuer")


@pytest.mark.parametrize("route", ["direct", "draft", "approval"])
def test_only_readers_of_the_holding_and_its_poster_see_a_marker(route):
    world = founded()
    close(world)
    enter(world, route)
    world.pass_days(30)
    for marker in OPENING[:2]:
        readers = {name: Reader(world.version, key(name).public_key) for name in ("alice", "bob", "carol", "issuer")}
        seen = {name for name, reader in readers.items() if sees_marker(world.books, reader, identifier(marker))}
        assert seen == {"alice", "issuer", *["carol"] * (route == "draft")}
        world.refuse("unknown_account", Transfer(BOB, identifier(marker), CASH, 1), "bob")
        world.refuse("unauthorised", marker, "bob")
        world.refuse("account_exists", marker, "issuer")


@pytest.mark.parametrize("rules", [7, 8])
def test_a_holding_is_issued_once_across_the_upgrade(rules):
    world = founded(rules_version=rules)
    enter(world, "direct")
    assert (world.books.account(identifier(OPENING[1])) is not None) == (rules == 7)
    world.rules_version = 8
    for amount in 70, 71:
        world.refuse("account_exists", opening_operations(ISSUER, ALICE, BOND, amount), "issuer")


def test_other_keyless_accounts_still_open():
    world = founded()
    by_another = opening_operations(BOB, ALICE, BOND, 70)
    for operations in by_another, OPENING[1:]:
        world.do(operations, "bob", "issuer")
        assert world.books.account(identifier(operations[0])) is not None


@pytest.mark.parametrize(("rules", "refusals"), [(7, ("bad_draft", "draft_ended")), (8, ("unknown_draft",) * 2)])
def test_a_stranger_cannot_confirm_a_draft_by_executing_it(rules, refusals):
    world = founded(rules_version=rules)
    world.do(post := posting(world, *OPENING), "alice")
    world.refuse(refusals[0], ExecuteDraft(post.id, BOB), "bob")
    world.do([ExecuteDraft(post.id, ISSUER), *OPENING], "issuer")
    world.refuse(refusals[1], ExecuteDraft(post.id, BOB), "bob")
