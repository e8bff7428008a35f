"""What people read of contracts."""

from p2pledger.market.contracts.decimals import ONE
from p2pledger.market.contracts.sheets import amount_text, differences, payments, sheet_of
from p2pledger.market.contracts.types import contract_of
from tests.market.contracts.samples import ANNUITY, BOND, terms


def guarantee(*covered: dict[str, str]) -> dict[str, object]:
    structure = [{"referenceRole": "COVE", "object": each} for each in covered]
    return {"contractType": "CEG", "contractRole": "BUY", "statusDate": "2026-01-01", "contractStructure": structure}


def test_a_sheet_says_of_which_inner_contract_it_speaks() -> None:
    lines = list(sheet_of(terms(guarantee(BOND, ANNUITY))))
    assert [*dict.fromkeys(line.part.english for line in lines)] == ["", "What is covered", "What is covered 2"]
    [amount] = [line for line in lines if line.term == "notionalPrincipal" and line.part.english == "What is covered 2"]
    assert (amount.label.chinese, amount.value.english, amount.formal) == ("名义本金", "1,000,000", "1000000")


def test_a_difference_inside_is_found_where_it_is() -> None:
    changed = ANNUITY | {"maturityDate": "2040-01-15"}
    [found] = differences(terms(guarantee(BOND, ANNUITY)), terms(guarantee(BOND, changed)))
    assert (found.part.english, found.term) == ("What is covered 2", "maturityDate")
    assert (found.one.english, found.other.english) == ("2056-01-15", "2040-01-15")


def test_only_days_that_differ_are_compared_and_all_is_added_up() -> None:
    later = terms(BOND, maturityDate="2031-07-15")
    found = payments(*(contract_of(each).project() for each in (terms(BOND), later)))
    assert [(each.day, (each.second - each.first) * 2 // ONE) for each in found] == [
        ("2031-01-15", -200),
        ("2031-07-15", 203),
        ("in all", 3),
    ]


def test_amounts_for_people_have_two_decimals() -> None:
    amounts = (0, ONE // 200, -ONE // 200, -1_234_567 * ONE - ONE // 2, ONE // 1_000)
    assert [amount_text(each) for each in amounts] == ["0.00", "0.01", "-0.01", "-1,234,567.50", "0.00"]
