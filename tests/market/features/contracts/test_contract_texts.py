"""The hashes of legal texts on the ledger."""

from dataclasses import replace

from p2pledger.primitives.chain.transactions import decode_operation
from p2pledger.primitives.codec import encode
from p2pledger.primitives.market.contracts import AgreeContract, AgreeMargin, EndContract
from p2pledger.primitives.responses.contract_texts import ContractTexts
from tests.market.features.contracts.contracts import agreed, begun, loan, told
from tests.market.market_world import CASH, founded

FIRST, SECOND, THIRD = (bytes([number]) * 32 for number in (1, 2, 3))


def hashes(world, identifier):
    found = told(world, ContractTexts, "contract_texts", identifier)
    return [decode_operation(each).text_hash for each in (found.agreement, found.margin) if each]


def test_the_texts_of_a_contract_and_its_latest_margin_outlast_its_end():
    world = founded()
    identifier = begun(world, replace(agreed(**loan()), text_hash=FIRST))
    world.refuse("bad_contract", AgreeMargin(identifier, CASH), "alice", "bob")
    for digest in (SECOND, THIRD):
        world.do(AgreeMargin(identifier, CASH, text_hash=digest), "alice", "bob")
        assert hashes(world, identifier) == [FIRST, digest]
    world.pass_days(2)
    world.do(EndContract(identifier), "alice", "bob")
    assert hashes(world, identifier) == [FIRST, THIRD]


def test_a_margin_with_a_text_is_replaced_only_by_another():
    world = founded()
    identifier = begun(world, agreed(**loan()))
    world.do(AgreeMargin(identifier, CASH), "alice", "bob")
    assert hashes(world, identifier) == [b""]
    world.do(AgreeMargin(identifier, CASH, 5, text_hash=FIRST), "alice", "bob")
    world.refuse("bad_contract", AgreeMargin(identifier, CASH), "alice", "bob")


def test_without_a_text_the_operations_are_those_of_earlier_releases():
    contract, margin = AgreeContract(FIRST, SECOND, bytes(16), b"x", (THIRD,), 5), AgreeMargin(FIRST, CASH, 1, 2, "M")
    assert contract.values() == (88, FIRST, SECOND, bytes(16), b"x", (THIRD,), 5)
    assert margin.values() == (95, FIRST, CASH, 1, 2, "M", ())
    for plain in (contract, margin):
        signed = replace(plain, text_hash=THIRD)
        assert (plain.min_rules_version(), signed.min_rules_version()) == (4, 9)
        assert decode_operation(encode(signed.values())) == signed
    assert replace(contract, text_hash=THIRD).id == contract.id
