"""A firm names the keys of its policy."""

from dataclasses import replace

import pytest

from p2pledger.engine.ledger.tables import Table
from p2pledger.market.overview.views import view
from p2pledger.market.reading.access import NoView
from p2pledger.primitives.chain.key_names import KeyName
from p2pledger.primitives.chain.transactions import SetPolicy
from p2pledger.primitives.market.recovery import SetRecovery, StartRecovery
from p2pledger.primitives.policies import Policy
from p2pledger.primitives.responses.packing import unpack
from p2pledger.primitives.responses.signing import KeyNames
from tests.market.closing import close
from tests.market.features.drafts.drafts import posting
from tests.market.market_world import account, founded
from tests.market.small_market import key

ALICE = account("alice")
OWN, ANN, BEN = (key(name).public_key for name in ("alice", "ann", "ben"))


def set_policy(world, keys, *named):
    policy = Policy.of(OWN, *keys, threshold=1, version=world.books.account(ALICE).policy.version + 1)
    operation = SetPolicy(ALICE, policy, tuple(KeyName(*each) for each in named))
    return world.block(world.signed(operation, "alice"))[0].reason.title


def names(world, reader=OWN):
    return {
        x.key: x.name for x in unpack(KeyNames, view(world.version, world.place, reader, "key_names", (ALICE,))).lines
    }


def test_names_follow_the_policy_and_leave_with_their_keys():
    world = founded()
    close(world)
    assert set_policy(world, [ANN, BEN], (ANN, "Ann Lee"), (BEN, "王芳")) == "ok"
    assert names(world, BEN) == {ANN: "Ann Lee", BEN: "王芳"}
    set_policy(world, [ANN])
    assert names(world) == {ANN: "Ann Lee"}
    with pytest.raises(NoView, match="may not read"):
        names(world, BEN)
    set_policy(world, [ANN, BEN], (BEN, "ann lee"))
    assert names(world) == {BEN: "ann lee"}
    set_policy(world, [ANN])
    assert not world.version.scan(Table.DRAFTS)


def test_a_recovery_drops_the_names_of_replaced_keys_when_it_completes():
    world, guardians = founded(), (account("bob"),)
    set_policy(world, [ANN, BEN], (ANN, "Ann"), (BEN, "Ben"))
    world.do(SetRecovery(ALICE, guardians, 1, 1, True), "alice")
    world.do(StartRecovery(ALICE, guardians, Policy.of(BEN), True), "bob")
    assert names(world, key("bob").public_key) == {ANN: "Ann", BEN: "Ben"}
    world.pass_days(1)
    assert names(world, BEN) == {BEN: "Ben"}


@pytest.mark.parametrize(
    "second",
    [
        (BEN, "Ben"),
        (ANN, "Anna"),
        *((OWN, x) for x in ("ANN ", "\uff21nn", " ", "a\nb", "a\u202e", "a\u2066", "a\u200b")),
    ],
    ids=lambda each: ascii(each[1]),
)
def test_misleading_names_are_refused(second):
    world = founded()
    assert set_policy(world, [ANN], (ANN, "Ann"), second) == "bad_key_name"
    assert (names(world), world.books.account(ALICE).policy.version) == ({}, 1)


def test_names_need_rules_version_8():
    world = founded(rules_version=7)
    assert set_policy(world, [ANN], (ANN, "Ann")) != "ok"
    assert (set_policy(world, [ANN]), names(world)) == ("ok", {})


def test_a_draft_cannot_carry_names_into_rules_version_7():
    world = founded(rules_version=7)
    post = posting(world, SetPolicy(ALICE, Policy.of(OWN, version=2), (KeyName(OWN, "Al"),)))
    malformed = replace(post, operations=(post.operations[0][:-1],))
    assert world.judged(post, "alice") == world.judged(malformed, "alice") != ("ok", 0, "")
