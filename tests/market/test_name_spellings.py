"""From rules version 6 on, vowel signs tell names apart, also from those that were registered before."""

import pytest

from p2pledger.market.conditions.lookalikes import Lookalike, NameKind, owner_of
from p2pledger.primitives.market.lookalikes import skeleton, spelling
from p2pledger.primitives.market.parties import RegisterParty, RoleNumber
from tests.market.market_world import account, founded

RAM, RIMA = "राम शर्मा", "रीमा शर्मा"


@pytest.mark.parametrize(("one", "other"), [(RAM, RIMA), ("สมศรี", "สมศิริ"), ("கலா", "கால"), ("ゴトウ", "コトウ")])
def test_these_are_spelled_differently(one: str, other: str) -> None:
    assert skeleton(one) == skeleton(other)
    assert spelling(one) != spelling(other)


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
    assert spelling(one) == spelling(other)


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
