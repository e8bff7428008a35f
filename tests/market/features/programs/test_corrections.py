"""A publisher types 4100 for 41, and corrects it."""

import pytest

from p2pledger.client.programs import compiler
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.market.contracts import CorrectValue, PublishValue
from tests.market.features.programs import assembly as asm
from tests.market.features.programs.reading import slot
from tests.market.market_world import account, founded
from tests.market.trading import TODAY

BOB = account("bob")
NAME = len("RATE"), int.from_bytes(b"RATE".ljust(32, b"\0"), "big")
FIRST_PRICE = asm.invoke(asm.SYSTEM, "first_price(address,string,uint256,uint256)", BOB, 128, "TIMESTAMP", 0, *NAME)


def read_after_correction(call, deployed_under, run_under):
    world = founded(rules_version=deployed_under)
    program = asm.deploy(world, asm.functions(read=f"{call} 0 MLOAD 0 SSTORE"))
    world.rules_version = run_under
    world.do([PublishValue(BOB, "RATE", TODAY, "4100"), CorrectValue(BOB, "RATE", TODAY, "41", "typo")], "bob")
    world.do(asm.call(program, "read"), "alice")
    return slot(world, program, 0) / 10**18


@pytest.mark.parametrize(("deployed_under", "run_under", "price"), [(10, 10, 41), (9, 9, 4_100), (9, 10, 4_100)])
def test_price_follows_corrections_for_a_program_of_version_10(deployed_under, run_under, price):
    assert read_after_correction(asm.price(BOB, "RATE", "TIMESTAMP"), deployed_under, run_under) == price


def test_first_price_ignores_corrections():
    assert read_after_correction(FIRST_PRICE, 10, 10) == 4_100


@pytest.mark.parametrize("name", compiler.SUPERSEDED_TEMPLATES)
def test_a_note_that_would_take_a_correction_for_a_split_is_not_deployed(name):
    with pytest.raises(InvalidInput) as raised:
        compiler.require_deployable((compiler.TEMPLATE_FOLDER / f"{name}.vy").read_bytes())
    assert raised.value.code == "outdated_template"
    compiler.require_deployable(compiler.template("autocallable").source)
