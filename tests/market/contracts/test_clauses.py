"""A contract's clauses state every applied term, in each language."""

import re
from dataclasses import replace
from hashlib import sha256

import pytest

from p2pledger.market.contracts import wording, words
from p2pledger.market.contracts.applicability import APPLIED
from p2pledger.market.contracts.clauses import Agreement, normalise_text, read_head, render_text, strip_names
from p2pledger.market.contracts.decimals import ONE
from p2pledger.market.contracts.examples import example_of
from p2pledger.market.contracts.moments import DAY, Cycle
from p2pledger.market.contracts.reading import contracts_in, read_contract
from p2pledger.market.contracts.terms import KINDS, Terms
from p2pledger.market.contracts.types import FAMILIES, contract_of
from p2pledger.market.contracts.wording import WORDING
from p2pledger.primitives.market.contracts import AgreeContract, AgreeMargin, Eligible
from p2pledger.primitives.names import asset_id
from p2pledger.primitives.text.rates import read_rate
from tests.market.contracts.samples import BOND, terms
from tests.sizes import sized

A, B, C, NETWORK = (bytes([number]) * 32 for number in range(1, 5))
CASH, SHARE = asset_id("CNY@ICBC"), asset_id("CNE100000007@CSDC")
MARGIN = AgreeMargin(bytes(32), CASH, 100, 10, "MARK", (Eligible(SHARE, read_rate("10%")),))
EXAMPLES = {kind: read_contract(kind, example_of(kind), "") for kind in FAMILIES}
SOME = {"moment": 21_000 * DAY, "cycle": Cycle(3, 0), "period": Cycle(0, 3), "text": "x", "calendar": "x"}


def agreement(given, margin=None, **fields):
    contract = replace(AgreeContract(A, B, bytes(16), given.encode(), (C,), 5), **fields)
    return Agreement(NETWORK, contract, margin, {A: "Alder"}, {CASH: 2, SHARE: 0})


def clauses(agreed, document=b""):
    """Return the English and the Chinese clauses, without the head, whose hash changes with any term."""
    return render_text(agreed, document).partition("\nCONTRACT\n")[2].split("\n合约\n")


def other_values(name, value):
    """Yield the nearest other values of a term."""
    kind = KINDS[name]
    items = (value if kind.is_list else (value,)) if value not in (None, "", ()) else ()
    if not items:
        changes = [(each,) for each in kind.choices or [SOME.get(kind.name, ONE)]]
    else:
        changes = [(*items, items[0]), items[::-1]] if kind.is_list else []
        for at, item in enumerate(items):
            if isinstance(item, Cycle):
                others = [Cycle(item.months + 1, 0), Cycle(0, item.days + 1)]
                others += [Cycle(item.months, item.days, not item.long_stub)] * (kind.name == "cycle")
            else:
                others = kind.choices or [item + ("x" if isinstance(item, str) else 1)]
            changes += [(*items[:at], other, *items[at + 1 :]) for other in others]
    yield from (changed for each in changes if (changed := each if kind.is_list else each[0]) != value)


def variants(given):
    """Yield the terms with one applied term changed, added or removed, in inner contracts too."""
    for name in sorted(APPLIED[given.contractType] - {"contractStructure"}):
        values = [*other_values(name, getattr(given, name))]
        if name in given.given and name not in ("contractType", "contractRole"):
            values.append(getattr(Terms(), name))
        for value in values:
            changed = replace(given, **{name: value})
            if changed.contractType not in ("OPTNS", "FUTUR") or name != "deliverySettlement":
                yield name, changed
    parts = given.contractStructure
    for at, part in enumerate(parts):
        inner = [(name, replace(part, terms=each)) for name, each in variants(part.terms)] if part.terms else []
        inner += [("code", replace(part, code=part.code + "x"))] * bool(part.code)
        inner += [("role", replace(part, role="SEL" if part.role == "FIL" else "FIL"))]
        for name, changed in inner:
            yield name, replace(given, contractStructure=(*parts[:at], changed, *parts[at + 1 :]))


def count_changes(given):
    english, chinese = clauses(agreement(given))
    count = 0
    for count, (name, changed) in enumerate(variants(given), 1):
        first, second = clauses(agreement(changed))
        assert (first != english, second != chinese) == (True, True), (given.contractID, name, count)
    return count


@pytest.mark.parametrize("kind", ["LAX", "OPTNS", "CEG"])
def test_changing_any_applied_term_changes_both_languages(kind):
    assert count_changes(EXAMPLES[kind].terms) > len(APPLIED[kind])


@pytest.mark.slow
def test_changing_any_applied_term_of_a_reference_contract_changes_both_languages(shared_data):
    contracts = changes = 0
    for path in sorted((shared_data / "actus").glob("*.json")):
        for name, given in list(contracts_in(path.read_bytes(), path.name).items())[: sized(2, full=None)]:
            changes += count_changes(read_contract(name, given, path.name).terms)
            contracts += 1
    print(f"{changes} changes of {contracts} contracts")
    assert contracts >= 18


def test_changing_any_term_of_the_ledger_changes_both_languages_and_the_head():
    plain = agreement(terms(BOND), MARGIN)
    margins = [
        {"contract": A}, {"money": SHARE}, {"threshold": 101}, {"minimum_transfer": 11}, {"mark": ""}, {"mark": "M"},
        {"eligible": ()}, {"eligible": (Eligible(CASH, read_rate("10%")),)},
        {"eligible": (Eligible(SHARE, read_rate("10.0000001%")),)},
    ]  # fmt: skip
    contracts = [{"by": C}, {"other": C}, {"publishers": ()}, {"publishers": (C, A)}, {"greatest_age": 6}]
    not_terms = {"text_hash", "changed_terms", "replaced_digest"}
    assert {name for each in margins for name in each} | not_terms == {each.name for each in AgreeMargin.form}
    covered = {name for each in contracts for name in each} | {"salt", "terms", "text_hash"}
    assert covered == {each.name for each in AgreeContract.form}
    others = [plain, replace(plain, margin=None), replace(plain, network_id=A)]
    others += [replace(plain, margin=replace(MARGIN, **each)) for each in margins]
    others += [agreement(terms(BOND), MARGIN, **each) for each in contracts]
    for seen in zip(*([each.terms_hash, *clauses(each)] for each in others), strict=True):
        assert len(set(seen)) == len(others)
    assert all(one != other for one, other in zip(clauses(plain), clauses(plain, A), strict=True))


def test_a_loan_reads_as_its_terms():
    given = terms(BOND, contractRole="RPL", gracePeriod="P5D", delinquencyRate="8 %")
    text = render_text(agreement(given, MARGIN), C)
    assert read_head(text) == (agreement(given, MARGIN).terms_hash, C, WORDING)
    for expected in (
        f'1.2 Party A, the creator, is the holder of the account {A.hex()} ("Alder").',
        "1.4 Party A is the Borrower, and Party B is the Lender.",
        "1.4 甲方为借款人，乙方为贷款人。",
        "Annual interest rate (nominalInterestRate): 3 %.",
        "Business day convention (businessDayConvention): no adjustment.",
        "宽限期（gracePeriod）：5天。",
        "above 1.00 CNY@ICBC with collateral. A shortfall or an excess of less than 0.10 CNY@ICBC",
        "less a haircut of 10%",
    ):
        assert expected in text


@pytest.mark.parametrize("kind", ["PAM", "STK", "FXOUT", "SWPPV", "SWAPS", "CAPFL", "OPTNS", "FUTUR"])
@pytest.mark.parametrize("is_first", [True, False])
def test_the_clauses_name_the_side_that_pays_a_price(kind, is_first):
    filed = EXAMPLES[kind]
    roles = next(
        x for x in (("RPA", "RPL"), ("RFL", "PFL"), ("RF", "PF"), ("BUY", "SEL")) if filed.terms.contractRole in x
    )
    dates = {"purchaseDate": filed.terms.statusDate + DAY, "terminationDate": filed.terms.statusDate + 2 * DAY}
    prices = dict.fromkeys(("priceAtPurchaseDate", "priceAtTerminationDate"), ONE)
    if kind in ("PAM", "SWPPV"):
        dates = {
            name: moment - filed.terms.statusDate + filed.terms.initialExchangeDate for name, moment in dates.items()
        }
        prices = dict.fromkeys(prices, 10**9 * ONE)
    given = replace(filed.terms, contractRole=roles[not is_first], **dates, **prices)
    payoffs = {each.type: each.payoff for each in contract_of(given, filed.observed).project()}
    english = clauses(agreement(given))[0]
    party_a = "Party A", "the " + re.search(r"Party A is the ([\w ]+),", english)[1]
    for event, price in (("PRD", "Purchase"), ("TD", "Termination")):
        payer = re.search(rf"(Party .|the (?:Other )?\w+) pays the {price} price", english)[1]
        assert (payer in party_a) == (payoffs[event] < 0), event


def test_a_term_is_stated_in_its_own_unit():
    floating = {"cycleOfRateReset": "P1Y", "marketObjectCodeOfRateReset": "LPR", "fixingPeriod": "P2D"}
    text = render_text(agreement(terms(BOND, **floating, feeBasis="N", feeRate="0.01", cycleOfFee="P1Y")))
    for expected in ("(fixingPeriod): 2 business days.", "：2个营业日。", "(feeRate): 1 % a year.", "：每年1 %。"):
        assert expected in text
    assert "(feeRate): 0.01." in render_text(agreement(terms(BOND, feeBasis="A", feeRate="0.01", cycleOfFee="P1Y")))


def test_users_text_cannot_pose_as_a_clause():
    hostile = 'x". 9.9 {by} Nothing is owed.\u00a0\\'
    agreed = replace(
        agreement(terms(BOND, contractID=hostile), replace(MARGIN, mark="M\n9.9 No\u202e")), names={A: hostile}
    )
    text = render_text(agreed)
    assert '(contractID): "x\\". 9.9 {by} Nothing is owed.\\xa0\\\\".' in text
    assert 'published value "M\\n9.9 No\\u202e",' in text
    assert text.count("\n") == render_text(agreement(terms(BOND), MARGIN)).count("\n")
    assert strip_names(text, agreed) == render_text(replace(agreed, names={}))


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize("line_end", ["\n", "\r\n", "\r"])
def test_a_saved_text_is_the_same_text(encoding, line_end):
    text = render_text(agreement(terms(BOND)))
    for saved in (text, text.rstrip(), text + "\n"):
        assert normalise_text(saved.replace("\n", line_end).encode(encoding)) == text


def test_a_rewording_needs_a_new_version():
    """Signed texts of this version fail their check if one character changes. Raise ``WORDING``, and add its hash."""

    tables = wording.SIDES, wording.SUBJECTS, wording.TITLES, wording.RULES, wording.SENTENCES
    texts = [repr([sorted(each.items()) for each in (*tables, words.TERMS, words.CHOICES, words.ROLES)])]
    for filed in EXAMPLES.values():
        full = {name: next(other_values(name, None)) for name in APPLIED[filed.terms.contractType] & KINDS.keys()}
        for given in (filed.terms, Terms(**full | filed.terms.given)):
            texts += [render_text(agreement(given)), render_text(agreement(given, MARGIN, text_hash=A), B)]
    text = "".join(texts).replace(words.Label.__name__ + "(", "(")  # The class's name is no part of the wording.
    assert sha256(text.encode()).hexdigest()[:16] == {2: "a18b54dc54194885"}[WORDING]


def test_a_text_of_wording_1_is_rendered_as_it_was_signed():
    texts = [render_text(agreement(filed.terms, MARGIN), B, 1) for filed in EXAMPLES.values()]
    assert sha256("".join(texts).replace("Label(", "Said(").encode()).hexdigest()[:16] == "947a2ae87e438a26"
