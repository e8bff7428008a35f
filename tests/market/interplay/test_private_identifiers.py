"""A record's identifier does not follow from its terms, and the ledger still refuses its repeat."""

from dataclasses import replace
from hashlib import sha256
from itertools import product

import pytest

from p2pledger.market.conditions.repeats import PrivateId, PrivateInstructionId
from p2pledger.primitives.codec import encode
from p2pledger.primitives.market.instructions import Cancel
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.market.repeats import entry_salt, with_derived_salt
from p2pledger.primitives.market.trading import TimeInForce
from p2pledger.primitives.schema.salts import MARKER, SHARED_BYTES, TAIL_BYTES
from tests.market.authority import by_authority, release
from tests.market.features.contracts.contracts import agreed, loan
from tests.market.features.exchange.venue import bid, cancel, listed
from tests.market.features.parties.customers import order_over
from tests.market.market_world import BOND, account, founded, in_bulk
from tests.market.salts import salt as next_salt
from tests.market.trading import TODAY, dvp, instruct

ALICE = account("alice")
SALE = instruct("alice", dvp(), "bob", reference="T-1", settle_day=TODAY + 2)
BID = bid("alice", 1, 5, reference="O-1", time_in_force=TimeInForce.GTC)
LOAN = agreed(**loan(contractID="L-1"))
FREEZE = by_authority(power=Power.PARTIAL_FREEZE, account=ALICE, asset=BOND, quantity=1, document=b"d" * 32)
BUSINESS = {
    "instruction": (SALE, ["alice"]),
    "order": (BID, ["alice"]),
    "contract": (LOAN, ["alice", "bob"]),
    "freeze": (FREEZE, ["regulator", "court"]),
}


def public(operation):
    return with_derived_salt(operation)


def private(operation, salt=b""):
    return replace(
        operation, salt=(salt or public(operation).salt)[:SHARED_BYTES] + sha256(next_salt()).digest()[:TAIL_BYTES]
    )


def titles(world, signers, *operations):
    return [each.reason.title for each in world.block(*(world.signed(each, *signers) for each in operations))]


def rows(world):
    return [len([*world.books.rows(kind)]) for kind in (PrivateInstructionId, PrivateId)]


@pytest.mark.parametrize("name", BUSINESS)
def test_a_repeat_is_refused_with_either_salt(name):
    operation, signers = BUSINESS[name]
    for first, second in product((public, private), repeat=2):
        world = listed()
        assert titles(world, signers, first(operation), second(operation)) == ["ok", "identifier_used"]
        assert titles(world, signers, second(operation)) == ["identifier_used"]
        assert sum(rows(world)) == (first is private)


@pytest.mark.parametrize("name", BUSINESS)
def test_business_from_before_the_upgrade_is_not_repeated_after_it(name):
    (operation, signers), world = BUSINESS[name], listed(founded(rules_version=9))
    assert titles(world, signers, public(operation)) == ["ok"]
    world.rules_version = 10
    assert titles(world, signers, private(operation)) == ["identifier_used"]


@pytest.mark.parametrize("name", BUSINESS)
@pytest.mark.parametrize("rules_version", [9, 10])
def test_salts_of_the_senders_choice_may_begin_with_the_marker(name, rules_version):
    (operation, signers), world = BUSINESS[name], listed(founded(rules_version=rules_version))
    counted = [replace(operation, salt=MARKER + number.to_bytes(14)) for number in range(3)]
    assert titles(world, signers, *counted, counted[0]) == ["ok", "ok", "ok", "identifier_used"]
    assert sum(rows(world)) == (rules_version == 10)


def test_the_core_enters_new_instructions_and_orders():
    world = listed()
    assert [in_bulk(world, private(each), "alice") for each in (SALE, BID)] == [True, True]
    assert rows(world) == [1, 1]


def test_the_other_side_of_a_contract_does_not_agree_it_again():
    world = founded()
    world.do(private(LOAN), "alice", "bob")
    mirror = agreed("bob", "alice", **loan(contractID="L-1", contractRole="RPL"))
    world.refuse("identifier_used", private(mirror), "alice", "bob")


def test_another_sender_neither_uses_up_nor_finds_a_row():
    world, copied = listed(), replace(BID, by=account("bob"))
    world.do(private(copied), "bob")
    world.do(private(BID), "alice")
    world.refuse("unknown_trading_order", cancel(public(BID), "bob"), "bob")


def test_an_order_that_a_freeze_has_stopped_can_be_sent_again():
    world = listed()
    freeze = order_over(world, ALICE, Power.FREEZE)
    assert titles(world, ["alice"], private(BID)) != ["ok"]
    world.do(release(freeze), "regulator", "court")
    assert titles(world, ["alice"], private(BID), private(BID)) == ["ok", "identifier_used"]


def test_each_entry_of_a_cancelled_instruction_enters_once():
    world = founded()
    for number in 0, 1, 63:
        first, second = (private(SALE, entry_salt(SALE, number)) for _ in range(2))
        assert titles(world, ["alice"], first, second, Cancel(first.id, ALICE)) == ["ok", "identifier_used", "ok"]


def retaining():
    world = listed()
    world.set_parameters(retention_days=1, duplicate_window_days=5)
    world.pass_days(0)
    return world


def test_an_instruction_is_refused_on_each_day_before_and_after_its_row_leaves():
    world, reasons = retaining(), []
    world.do([first := private(SALE), Cancel(first.id, ALICE)], "alice")
    for _ in range(10):
        world.pass_days(1)
        reasons += titles(world, ["alice"], private(SALE))
    assert ([*dict.fromkeys(reasons)], rows(world)) == (["identifier_used", "before_window"], [0, 0])


def test_the_row_of_an_order_stays_for_as_long_as_its_repeat_is_refused():
    world = retaining()
    world.do(first := private(BID), "alice")
    world.pass_days(9)
    assert titles(world, ["alice"], private(BID), cancel(first)) == ["identifier_used", "ok"]
    world.pass_days(1)
    assert titles(world, ["alice"], private(BID)) == ["identifier_used"]
    world.pass_days(2)
    assert (rows(world), titles(world, ["alice"], private(BID))) == ([0, 0], ["ok"])


def test_the_row_of_a_regulatory_order_outlasts_its_retirement():
    world, signers = retaining(), ["regulator", "court"]
    world.do([first := private(FREEZE), release(first)], *signers)
    world.pass_days(4)
    world.refuse("identifier_used", private(FREEZE), *signers, rule="by a retired record")
    world.pass_days(7)
    assert rows(world) == [0, 0]


@pytest.mark.parametrize("depth", [12, 13, 14])
def test_deeply_nested_terms_under_a_used_salt_are_refused_as_malformed(depth):
    world = founded()
    world.do(first := private(LOAN), "alice", "bob")
    nested = b"\x92\x01\x92" + encode(("contractID", "L-1")) + b"\x92\xa1z" + b"\x91" * depth + b"\x01"
    second = replace(LOAN, terms=nested)
    world.refuse("bad_contract", private(second, first.salt), "alice", "bob")


def test_a_refused_order_or_instruction_leaves_no_row():
    world = listed()
    unfunded, unfilled = replace(BID, quantity=10**12), replace(BID, time_in_force=TimeInForce.FOK)
    refused = map(private, (unfunded, unfilled, replace(SALE, counterparty=b"x" * 32)))
    assert titles(world, ["alice"], *refused) == ["insufficient_free", "not_filled", "unknown_account"]
    assert rows(world) == [0, 0]
