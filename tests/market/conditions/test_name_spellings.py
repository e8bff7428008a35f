"""From rules version 6 on, vowel signs tell names apart, also from those that were registered before."""

from dataclasses import replace

import pytest

from p2pledger.market.conditions.lookalikes import Lookalike, NameKind, owner_of
from p2pledger.primitives.chain.genesis import Member
from p2pledger.primitives.market.lookalikes import skeleton, skeleton_with_marks
from p2pledger.primitives.market.parties import RegisterParty, RoleNumber
from p2pledger.primitives.names import genesis_account_id
from p2pledger.primitives.policies import Policy
from tests.market.market_world import World, account, founded, genesis, key

RAM, RIMA = "राम शर्मा", "रीमा शर्मा"


@pytest.mark.parametrize(("one", "other"), [(RAM, RIMA), ("สมศรี", "สมศิริ"), ("கலா", "கால"), ("ゴトウ", "コトウ")])
def test_these_are_spelled_differently(one: str, other: str) -> None:
    assert skeleton(one) == skeleton(other)
    assert skeleton_with_marks(one) != skeleton_with_marks(other)


@pytest.mark.parametrize(
    ("one", "other"),
    [
        ("ICBC", "ICB\u0902C"),  # a mark of another script
        ("Müller", "MULLER"),
        (RAM, "राम-शर्मा\u0301"),
        ("ज़ारा", "जारा"),  # a nukta
        ("ที่", "ท\u0e48\u0e35\u0e35"),  # repeated, and in another order
        ("ゴトウ", "ｺﾞﾄｳ"),
    ],
)
def test_these_still_look_alike(one: str, other: str) -> None:
    assert skeleton_with_marks(one) == skeleton_with_marks(other)


def test_names_across_the_upgrade() -> None:
    world = founded(rules_version=5)
    accounts = {who: world.open("csdc", who) for who in ("one", "two", "three")}

    def naming(who: str, name: str) -> tuple:
        return RegisterParty(account("csdc"), accounts[who], name, "", "IN", (RoleNumber.INVESTOR,)), "csdc", who

    world.do(*naming("one", RAM))
    world.refuse("looks_alike", *naming("two", RIMA))
    world.rules_version = 6
    world.do(*naming("two", RIMA))
    for taken in (RAM, RIMA):
        world.refuse("looks_alike", *naming("three", f"{taken}."), rule=f"looks like {taken}")
    assert [owner_of(world.books, NameKind.PARTY, each) for each in (RAM, RIMA)] == [accounts["one"], accounts["two"]]
    world.do(*naming("one", "Ram"))
    world.refuse("looks_alike", *naming("three", RIMA))
    world.do(*naming("two", "Rima"))
    assert not [row for _, row in world.books.rows(Lookalike) if not row.text.isascii()]


@pytest.mark.parametrize("first_rules", [5, 6])
def test_both_founders_keep_their_names(first_rules: int) -> None:
    founders = tuple(Member(name, Policy.of(key(name).public_key), ("investor",)) for name in (RAM, RIMA))
    world = World(replace(genesis(), members=genesis().members + founders, rules=first_rules), rules_version=6)
    stranger = world.open("csdc", "stranger")

    def naming(party: bytes, signer: str, name: str) -> tuple:
        return RegisterParty(account("csdc"), party, name, "", "IN", (RoleNumber.INVESTOR,)), "csdc", signer

    for taken in (RAM, RIMA):
        for name in (taken, f"{taken}."):
            world.refuse("looks_alike", *naming(stranger, "stranger", name), rule=f"looks like {taken}")
    world.do(*naming(stranger, "stranger", "रोमा शर्मा"))
    world.do(*naming(genesis_account_id(RAM), RAM, "Ram"))
    world.refuse("looks_alike", *naming(stranger, "stranger", RIMA))
    world.do(*naming(genesis_account_id(RIMA), RIMA, RIMA))
    world.do(*naming(genesis_account_id(RIMA), RIMA, "Rima"))
    world.do(*naming(stranger, "stranger", RIMA))
