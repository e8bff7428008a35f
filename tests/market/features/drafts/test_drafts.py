"""Drafts on the ledger. Every transaction here is signed by one party alone."""

from dataclasses import replace

import pytest

from p2pledger.engine.ledger.tables import Table
from p2pledger.market.conditions.parties import party_named
from p2pledger.market.features.drafts.rules import KEPT_MS, MAX_OPEN
from p2pledger.market.overview.views import view
from p2pledger.market.reading.access import NoView
from p2pledger.primitives.chain.transactions import SetPolicy, Transaction, Transfer
from p2pledger.primitives.market.changes import SetParameter
from p2pledger.primitives.market.drafts import DeclineDraft, ExecuteDraft, SignDraft
from p2pledger.primitives.market.governance import CastVote
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.market.parties import RegisterParty, RoleNumber
from p2pledger.primitives.policies import Policy
from p2pledger.primitives.responses.keys import DraftLine, DraftList
from p2pledger.primitives.responses.packing import unpack
from p2pledger.primitives.responses.views import Tasks
from p2pledger.primitives.schema.schemas import Operation
from tests.market.authority import by_authority
from tests.market.closing import close
from tests.market.features.drafts.drafts import posting
from tests.market.features.governance import council
from tests.market.market_world import BOND, CASH, DAY_MS, ROLES, World, account, founded
from tests.market.small_market import key
from tests.market.trading import affirm, dvp, instruct

ALICE, BOB, CAROL = map(account, ("alice", "bob", "carol"))
TRADE = (Transfer(ALICE, BOB, BOND, 10), Transfer(BOB, ALICE, CASH, 500))


@pytest.fixture
def world() -> World:
    return founded()


def posted(world: World, *operations: Operation, by: str = "alice") -> bytes:
    """Posted, and signed by its poster."""
    post = posting(world, *operations, by=by)
    world.do([post, SignDraft(post.id, post.by)], by)
    return post.id


def line(world: World, draft: bytes, reader: str = "bob") -> DraftLine:
    return unpack(DraftLine, view(world.version, world.place, key(reader).public_key, "posted_draft", (draft,)))


def waiting(world: World, name: str) -> list[bytes]:
    told = unpack(Tasks, view(world.version, world.place, key(name).public_key, "tasks", (account(name),)))
    return [task.reference for task in told.lines if task.what == "sign_draft"]


def test_a_trade_settles_once_hours_and_millions_of_blocks_later(world: World) -> None:
    draft = posted(world, *TRADE)
    assert (waiting(world, "alice"), waiting(world, "bob")) == ([], [draft])
    world.height += 2 * world.spec.parameters.replay_window
    world.refuse("last_signature", SignDraft(draft, BOB), "bob")
    world.do([ExecuteDraft(draft, BOB), *TRADE], "bob", at_ms=line(world, draft).expires_ms)
    world.refuse("draft_ended", [ExecuteDraft(draft, BOB), *TRADE], "bob", rule="executed")
    assert (world.free("bob", BOND), world.free("alice", CASH), waiting(world, "bob")) == (1_010, 50_500, [])


def test_an_order_of_two_regulators(world: World) -> None:
    order = by_authority(power=Power.FREEZE, account=ALICE, asset=BOND)
    draft = posted(world, order, by="regulator")
    world.do(TRADE[0], "alice")
    world.do([ExecuteDraft(draft, account("court")), order], "court")
    world.refuse("order_stops", TRADE[0], "alice")


def test_the_registration_of_a_party(world: World) -> None:
    erin = world.open("csdc", "erin")
    entry = RegisterParty(
        sponsor=account("csdc"), party=erin, name="Erin", lei="", country="CN", roles=(RoleNumber.INVESTOR,)
    )
    operations = ExecuteDraft(posted(world, entry, by="csdc"), erin), entry
    assert party_named(world.books, erin) is None
    world.block(Transaction(world.spec.network_id, 999, bytes(16), erin, operations).sign([key("erin")]))
    assert party_named(world.books, erin) is not None


def test_an_instruction_with_its_affirmation(world: World) -> None:
    trade = instruct("alice", dvp(quantity=5), "bob")
    both = trade, affirm(trade, "bob")
    world.do([ExecuteDraft(posted(world, *both), BOB), *both], "bob")
    world.wait_until(world.now_ms + DAY_MS)
    assert world.free("bob", BOND) == 1_005


def test_two_votes_count_together_or_not_at_all() -> None:
    world = council.council(("csdc", "ccdc"))
    made = council.propose(world, SetParameter("due_per_block", 2_048))
    votes = [CastVote(account(name), made.id, council.YES) for name in ("csdc", "ccdc")]
    draft = posted(world, *votes, by="csdc")
    assert [voter.ranking for voter in council.told(world, made).voters] == [None, None]
    world.do([ExecuteDraft(draft, account("ccdc")), *votes], "ccdc")
    world.block()
    assert council.status(world, made) == "enacted"


def test_a_signature_serves_for_exactly_the_operations_of_its_draft(world: World) -> None:
    draft = posted(world, *TRADE)
    execute = ExecuteDraft(draft, BOB)
    for wrong in ([], TRADE[:1], TRADE[::-1], TRADE * 2, [TRADE[0], replace(TRADE[1], amount=1)]):
        world.refuse("bad_draft", [execute, *wrong], "bob")
    world.refuse("bad_draft", [TRADE[1], execute, *TRADE], "bob")
    world.refuse("unauthorised", TRADE, "bob")
    world.refuse("unauthorised", [ExecuteDraft(draft, ALICE), *TRADE], "alice")
    world.refuse("unauthorised", [ExecuteDraft(draft, ALICE), *TRADE], "bob")
    [receipt] = world.block(world.signed([execute, *TRADE], "bob", payer="alice"))
    assert receipt.reason.title == "unauthorised", "she has not agreed to pay the fee"
    for operation in (SignDraft(draft, CAROL), DeclineDraft(draft, CAROL)):
        world.refuse("unknown_draft", operation, "carol")


def test_posting_is_not_signing(world: World) -> None:
    post = posting(world, *TRADE)
    world.do(post, "alice")
    world.refuse("unauthorised", [ExecuteDraft(post.id, BOB), *TRADE], "bob")


def test_a_signature_ends_with_the_key_that_made_it(world: World) -> None:
    draft = posted(world, *TRADE)
    world.do(SetPolicy(ALICE, Policy.of(key("new").public_key, version=2)), "alice")
    world.refuse("unauthorised", [ExecuteDraft(draft, BOB), *TRADE], "bob")
    assert line(world, draft).missing == (ALICE, BOB)


def test_a_refused_execution_leaves_the_draft_open(world: World) -> None:
    dear = TRADE[0], replace(TRADE[1], amount=50_001)
    execute = [ExecuteDraft(posted(world, *dear), BOB), *dear]
    world.refuse("insufficient_free", execute, "bob")
    world.do(Transfer(CAROL, BOB, CASH, 1), "carol")
    world.do(execute, "bob")


@pytest.mark.parametrize("who", ["alice", "bob"])
def test_either_side_declines(world: World, who: str) -> None:
    post = posting(world, *TRADE)
    world.do([post, SignDraft(post.id, ALICE)], "alice")
    world.do(DeclineDraft(post.id, account(who), "wrong price"), who)
    world.refuse("draft_ended", [ExecuteDraft(post.id, BOB), *TRADE], "bob", rule="declined")
    world.refuse("identifier_used", post, "alice")
    assert (line(world, post.id).ended_by, line(world, post.id).reason) == (account(who), "wrong price")


def test_drafts_expire_although_due_work_is_behind_and_leave_nothing() -> None:
    world = founded(due_per_block=1)
    _, draft = posted(world, *TRADE), posted(world, *TRADE)
    late_ms = line(world, draft).expires_ms + 1
    world.refuse("draft_ended", [ExecuteDraft(draft, BOB), *TRADE], "bob", rule="expired", at_ms=late_ms)
    world.block()
    assert (line(world, draft).status, waiting(world, "bob")) == ("expired", [])
    world.wait_until(late_ms + KEPT_MS)
    world.block()
    assert world.version.count(Table.DRAFTS) == world.version.count(Table.DUE) == 0


def test_what_cannot_be_posted(world: World) -> None:
    good = posting(world, *TRADE)
    for words, bad in {
        "has passed": replace(good, expires_ms=world.now_ms),
        "30 days": replace(good, expires_ms=2**64 - 1),
        "malformed": replace(good, operations=(b"\x91\x01",)),
        "32768 bytes": replace(good, operations=(bytes(20_000),) * 2),
        "about drafts": posting(world, good),
        "16 accounts": posting(world, *(Transfer(account(name), BOB, BOND, 1) for name in ROLES)),
    }.items():
        assert words in world.refuse("bad_draft", bad, "alice")
    world.refuse("unknown_account", posting(world, Transfer(bytes(32), BOB, BOND, 1)), "alice")
    world.refuse("unknown_party", replace(good, by=world.open("alice", "spare")), "alice", "spare")


@pytest.mark.slow
def test_a_party_has_a_limited_number_open_and_they_come_in_pages(world: World) -> None:
    posts = [posting(world, *TRADE) for _ in range(MAX_OPEN)]
    world.block(*(world.signed(post, "alice") for post in posts))
    world.refuse("bad_draft", posting(world, *TRADE), "alice", rule="a party has at most 256 open drafts")
    first = unpack(DraftList, view(world.version, world.place, b"", "posted_drafts", (BOB, b"")))
    second = unpack(DraftList, view(world.version, world.place, b"", "posted_drafts", (BOB, first.next)))
    assert [each.id for each in first.lines + second.lines] == sorted(post.id for post in posts)
    posted(world, *TRADE, by="bob")
    world.do(DeclineDraft(posts[0].id, BOB), "bob")
    posted(world, *TRADE)


def test_in_a_closed_network_strangers_do_not_learn_that_it_exists(world: World) -> None:
    close(world)
    draft = posted(world, *TRADE)
    assert line(world, draft, "alice") == line(world, draft, "bob")
    with pytest.raises(NoView, match="there is no draft"):
        line(world, draft, "carol")
