"""Channels: who may open, append and read, and what the row and the blocks say about the entries."""

from functools import reduce

import pytest

from p2pledger.engine.application import NoAnswer, NotEntitled
from p2pledger.market.catalogue import check_invariants
from p2pledger.market.conditions.retired import RetiredIds
from p2pledger.market.features.channels.rows import ChannelRow, hash_after
from p2pledger.market.features.channels.rules import MAX_CHANNELS
from p2pledger.market.features.channels.views import log_entries, log_head
from p2pledger.market.overview import views
from p2pledger.market.serving.contents import concerns
from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.codec import decode_trusted, encode
from p2pledger.primitives.market.channels import AppendEntry, CloseChannel, OpenChannel
from p2pledger.primitives.market.orders import StopMarket
from p2pledger.primitives.market.parties import Effect, RoleNumber, SetPermission
from p2pledger.primitives.responses.channels import Channels
from p2pledger.primitives.responses.packing import unpack
from tests.market.closing import close
from tests.market.market_world import CASH, account, founded
from tests.market.reading.queries import reader
from tests.market.small_market import header, key

ALICE, BOB, CAROL, DAVE = map(account, ("alice", "bob", "carol", "dave"))
OPEN = OpenChannel(ALICE, "store", (BOB,), (CAROL,))


@pytest.fixture
def world():
    world = founded()
    world.do(OPEN, "alice")
    return world


def entry(by=BOB, data=b"data"):
    return AppendEntry(by, ALICE, "store", data)


def row(world):
    return world.row(ChannelRow, ChannelRow.key(ALICE, b"store"))


def records_of(world, *transactions):
    """Execute a block, and return its entries as a node reads them."""
    codes = world.outcome(transactions).codes
    head = log_head(world.version, ALICE + b"store", reader(world, "alice"))
    return log_entries(head, header(world.height, world.now_ms), world.batches, codes)


def test_the_row_commits_to_the_entries_that_succeeded(world):
    payment = Transfer(BOB, ALICE, CASH, 5)
    records = records_of(
        world,
        first := world.signed(entry(ALICE, b"one"), "alice"),
        first,
        world.signed(entry(DAVE, b"stranger"), "dave"),
        world.signed([entry(data=b"unpaid"), Transfer(BOB, ALICE, CASH, 2**60)], "bob"),
        world.signed(
            [OpenChannel(BOB, "store"), AppendEntry(BOB, BOB, "store", encode(ALICE) + encode("store"))], "bob"
        ),
        world.signed([payment, entry(data=b"two")], "bob"),
    )
    told = [decode_trusted(record, what="entry") for record in records]
    assert [each[4:] for each in told] == [(ALICE, b"", b"one", ()), (BOB, b"", b"two", ((BOB, ALICE, CASH, 5),))]
    assert {each[1:3] for each in told} == {(world.height, world.now_ms)}
    assert (row(world).count, row(world).running_hash) == (2, reduce(hash_after, records, bytes(32)))
    assert check_invariants(world.version) == []


def test_the_row_names_the_last_two_blocks_with_entries(world):
    world.do(entry(), "bob")
    first = world.height
    world.block()
    world.block(world.signed(entry(), "bob"), world.signed(entry(), "bob"))
    assert (row(world).previous_height, row(world).last_height) == (first, first + 2)


def test_only_the_owner_and_its_writers_append(world):
    world.refuse("unknown_channel", entry(CAROL), "carol")
    world.refuse("unauthorised", entry(BOB), "carol")
    world.refuse("unknown_channel", AppendEntry(BOB, ALICE, "other", b""), "bob")
    world.do(entry(), "bob")
    world.do(OpenChannel(ALICE, "store", (CAROL,)), "alice")
    world.refuse("unknown_channel", entry(), "bob")
    world.do(entry(CAROL), "carol")
    assert row(world).count == 2


def test_nobody_takes_or_closes_the_channel_of_another(world):
    world.refuse("unauthorised", OpenChannel(ALICE, "other"), "bob")
    world.refuse("unauthorised", CloseChannel(ALICE, "store"), "bob")
    world.refuse("unknown_channel", CloseChannel(BOB, "store"), "bob")
    world.refuse("bad_channel", OpenChannel(ALICE, "store\0"), "alice", rule="the name has a zero byte")
    world.refuse("unknown_account", OpenChannel(ALICE, "store", (bytes(32),)), "alice")


def test_the_rows_are_bounded(world):
    world.refuse("unknown_party", OpenChannel(world.open("alice", "extra"), "store"), "alice", "extra")
    world.do([OpenChannel(ALICE, str(number)) for number in range(MAX_CHANNELS - 1)], "alice")
    world.refuse("bad_channel", OpenChannel(ALICE, "more"), "alice", rule="a party has at most 64 channels")
    world.do(OPEN, "alice")
    world.do([CloseChannel(ALICE, "store"), OpenChannel(ALICE, "more")], "alice")
    assert row(world) is None


def test_two_entries_cannot_share_a_payment(world):
    both = [Transfer(BOB, ALICE, CASH, 5), entry(), entry()]
    world.refuse("bad_channel", both, "bob", rule="a transaction has at most one entry")


def paid(by=BOB, owner=ALICE, name="store", header=b"\xf2key", amount=5):
    return [AppendEntry(by, owner, name, b"", header), Transfer(by, CAROL, CASH, amount)]


def test_an_idempotency_key_pays_once(world):
    world.refuse("insufficient_free", paid(amount=2**60), "bob")
    assert len(records_of(world, world.signed(paid(), "bob"), world.signed(paid(amount=6), "bob"))) == 1
    world.pass_days(40)
    world.refuse("identifier_used", paid()[::-1], "bob")
    world.refuse("identifier_used", paid(amount=2**60), "bob")
    world.do([CloseChannel(ALICE, "store"), OPEN], "alice")
    world.refuse("identifier_used", paid(), "bob")
    assert check_invariants(world.version) == []


def test_each_author_and_channel_has_its_own_keys(world):
    world.do([OpenChannel(ALICE, "other", (BOB,)), *paid(by=ALICE)], "alice")
    world.do(OpenChannel(BOB, "store"), "bob")
    for operations in (paid(), paid(owner=BOB), paid(name="other"), paid(header=b"\xf2other")):
        world.do(operations, "bob")
    assert row(world).count == 3


def test_only_a_key_beside_a_payment_is_kept(world):
    for operations in (paid()[:1], paid(header=b""), paid(header=b"\xf1key")) * 2:
        world.do(operations, "bob")
    assert (row(world).count, list(world.books.rows(RetiredIds))) == (6, [])


def test_a_key_leaves_the_state_after_the_duplicate_window():
    world = founded(retention_days=1, duplicate_window_days=3)
    world.do(OPEN, "alice")
    world.do(paid(), "bob")
    world.pass_days(3)
    world.refuse("identifier_used", paid(), "bob")
    world.pass_days(2)
    assert list(world.books.rows(RetiredIds)) == []
    world.do(paid(), "bob")


def test_a_channel_that_is_opened_again_in_one_block_begins_empty(world):
    again = world.signed([CloseChannel(ALICE, "store"), OPEN], "alice")
    [record] = records_of(world, world.signed(entry(), "bob"), again, world.signed(entry(data=b"new"), "bob"))
    assert row(world) == ChannelRow((BOB,), (CAROL,), world.height, 1, hash_after(bytes(32), record), world.height)


def test_permissions_and_a_stop_apply(world):
    denied = SetPermission(account("operator"), "quiet", Effect.DENY, RoleNumber(0), BOB, (AppendEntry.code,))
    world.do(denied, "operator")
    world.refuse("not_permitted", entry(), "bob", rule="quiet")
    world.do(StopMarket(account("regulator"), account("court"), bytes(16), world.now_ms + 10**6), "regulator", "court")
    world.refuse("market_stopped", entry(ALICE), "alice")
    world.do(CloseChannel(ALICE, "store"), "alice")


def test_rules_version_5_has_no_channels():
    assert (
        OPEN.min_rules_version(),
        entry().min_rules_version(),
        CloseChannel(ALICE, "store").min_rules_version(),
    ) == (
        6,
        6,
        6,
    )


def test_a_closed_network_shows_a_channel_only_to_its_members(world):
    close(world)

    def listed(who):
        data = views.view(world.version, world.place, key(who).public_key, "channels", (ALICE,))
        return [line.channel for line in unpack(Channels, data).lines]

    def refusal(who, name):
        with pytest.raises((NotEntitled, NoAnswer)) as raised:
            log_head(world.version, ALICE + name, reader(world, who))
        return raised.type, str(raised.value)

    assert [listed(who) for who in ("alice", "bob", "carol", "dave")] == [["store"]] * 3 + [[]]
    assert all(log_head(world.version, ALICE + b"store", reader(world, who)) for who in ("alice", "bob", "carol"))
    assert refusal("dave", b"store") == refusal("dave", b"other")
    assert (refusal("dave", b"store")[0], refusal("alice", b"other")[0]) == (NotEntitled, NoAnswer)


def test_new_members_cannot_read_an_earlier_channel_of_the_same_name(world):
    before = world.version
    world.do([CloseChannel(ALICE, "store"), OpenChannel(ALICE, "store", (DAVE,))], "alice")
    assert log_head(before, ALICE + b"store", reader(world, "dave")) is None


def test_a_payment_does_not_show_its_entry_to_the_payee_or_the_issuer(world):
    close(world)
    payment = Transfer(BOB, DAVE, CASH, 5)

    def readers_of(*operations):
        data = world.signed(list(operations), "bob")
        return {who for who in ("alice", "bob", "dave", "icbc") if concerns(reader(world, who), data)}

    assert readers_of(payment) == {"bob", "dave", "icbc"}
    assert readers_of(payment, entry()) == {"alice", "bob"}
