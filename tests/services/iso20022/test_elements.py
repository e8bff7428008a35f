"""The table of elements covers ISO's schemas, and the gateway does with each element what the table says."""

import ast
import re
from pathlib import Path

import pytest

import p2pledger
from p2pledger.services.iso20022.elements import INCOMING
from p2pledger.services.iso20022.example import example
from p2pledger.services.iso20022.grammar import Group, Value
from p2pledger.services.iso20022.incoming import Rejected, entered_request, read_request
from p2pledger.services.iso20022.versions import family
from tests.services.iso20022.documents import read_document
from tests.services.iso20022.official import schema_tree, validated

XS = "{http://www.w3.org/2001/XMLSchema}"
GOOD = re.sub(r">\s+<", "><", example("2026-03-02").decode())
PACKAGE = Path(p2pledger.__file__).parent
OF_OTHER_VERSIONS = {"ClntCollTxId", "SctiesSubBalTp", "DgtlPmtSttlm", "BIYI"}
"""Elements and codes of versions 7 to 10 and 13, whose schemas are not in the data folder."""


def types_of(message):
    return {each.get("name"): each for each in schema_tree(message).getroot() if each.tag != f"{XS}element"}


def facets_of(types, name):
    if (extension := types[name].find(f".//{XS}extension")) is not None:
        name = extension.get("base")
    restriction = types[name].find(f"{XS}restriction")
    found = {"base": [restriction.get("base").removeprefix("xs:")]}
    for facet in restriction:
        found.setdefault(facet.tag.removeprefix(XS), []).append(facet.get("value"))
    return found


def compare(types, name, content, path):
    """Yield the path and the codes of each element of the schema, after checking its entry."""
    if isinstance(content, Value):
        facets = facets_of(types, name)
        assert facets["base"] == [content.base], path
        assert set(facets.get("enumeration", ())) <= set(content.codes), path
        assert bool(content.pattern) == ("pattern" in facets), path
        assert facets.get("maxLength", ["inf"]) == [str(content.max_length)], path
        assert facets.get("totalDigits", ["0"]) == [str(content.digits)], path
        assert facets.get("fractionDigits", ["0"]) == [str(content.decimals)], path
        yield from (f"{path}/{code}" for code in facets.get("enumeration", ()))
    elif isinstance(content, Group):
        parts, elements = {part.name: part for part in content.parts}, list(types[name].iter(f"{XS}element"))
        names = [each.get("name") for each in elements]
        assert [each for each in parts if each in names] == names, path
        assert content.is_choice == (types[name].find(f".//{XS}choice") is not None), path
        for element in elements:
            part = parts[element.get("name")]
            assert part.min_occurs == int(element.get("minOccurs", 1)), (path, part.name)
            assert part.max_occurs >= float(element.get("maxOccurs", "1").replace("unbounded", "inf")), (
                path,
                part.name,
            )
            yield f"{path}/{part.name}"
            yield from compare(types, element.get("type"), part.content, f"{path}/{part.name}")


def entries(group, path=""):
    for part in group.parts:
        yield f"{path}/{part.name}", part
        if isinstance(part.content, Group):
            yield from entries(part.content, f"{path}/{part.name}")
        elif part.content:
            yield from ((f"{path}/{part.name}/{code}", None) for code in part.content.codes)


@pytest.mark.parametrize("messages", [("sese.023.001.11", "sese.023.001.12"), ("sese.020.001.08",)])
def test_the_table_has_every_element_and_code_of_the_schemas_and_no_other(messages):
    table = INCOMING[family(messages[0])]
    official = {path for message in messages for path in compare(types_of(message), "Document", table, "")}
    assert {path.rpartition("/")[2] for path, _ in entries(table) if path not in official} <= OF_OTHER_VERSIONS


def test_every_honoured_value_is_read():
    tree = ast.parse((PACKAGE / "services/iso20022/incoming.py").read_text(encoding="utf-8"))
    texts = [node.value for node in ast.walk(tree) if isinstance(node, ast.Constant) and isinstance(node.value, str)]
    read = {name for text in texts if " " not in text for name in text.split("/")}
    for table in INCOMING.values():
        for path, part in entries(table):
            if part and part.use == "honoured" and isinstance(part.content, Value):
                assert set(path.split("/")[-2:]) - {"SctiesSttlmTxInstr", "SctiesTxCxlReq"} <= read, path


def test_answers_allow_every_code_that_the_table_passes_on():
    def codes(message, prefix):
        types = types_of(message)
        return {
            code
            for name in types
            if re.fullmatch(rf"{prefix}\d+Code", name)
            for code in facets_of(types, name)["enumeration"]
        }

    parts = dict(entries(INCOMING["sese.023"]))
    assert {part.code for part in parts.values() if part and part.code} <= codes("sese.024.001.12", "RejectionReason")
    accepted = set(parts["/SctiesSttlmTxInstr/SttlmParams/SctiesTxTp/Cd"].accepted) - {"BIYI"}
    for message in ("sese.024.001.12", "sese.025.001.11", "sese.025.001.12", "semt.017.001.13"):
        assert accepted <= codes(message, "SecuritiesTransactionType")


def after(element, inserted):
    text = GOOD.replace(f"</{element}>", f"</{element}>{inserted}", 1).encode()
    validated(text)
    return text


@pytest.mark.parametrize(
    ("element", "inserted", "named"),
    [
        ("SctiesTxTp", "<SttlmTxCond><Cd>DIRT</Cd></SttlmTxCond><SttlmTxCond><Cd>NOMC</Cd></SttlmTxCond>", "Cd NOMC"),
        ("SctiesTxTp", "<SttlmTxCond><Prtry><Id>ABCD</Id><Issr>X</Issr></Prtry></SttlmTxCond>", "SttlmTxCond/Prtry"),
        ("SctiesTxTp", "<PrtlSttlmInd>PARQ</PrtlSttlmInd><RtrLeg>1</RtrLeg>", "PARQ, SttlmParams/RtrLeg 1"),
        ("SttlmDt", "<TradTxCond><Cd>XCPN</Cd></TradTxCond>", "TradTxCond/Cd XCPN"),
        ("SctiesTxTp", "<BlckTrad><Cd>BLCH</Cd></BlckTrad>", "BlckTrad/Cd BLCH"),
        ("SfkpgAcct", "<BlckChainAdrOrWllt><Id>broker-3</Id></BlckChainAdrOrWllt>", "exclude each other"),
        ("CmonId", "<RcncltnInd>true</RcncltnInd>", "RcncltnInd true"),
        ("SttlmAmt", "<SplmtryData><Envlp><Plan/></Envlp></SplmtryData>", "SplmtryData"),
    ],
)
def test_a_refusal_names_the_element_but_an_entered_message_stays_readable(element, inserted, named):
    with pytest.raises(Rejected, match=named):
        read_request(read_document(after(element, inserted)))
    assert entered_request(after(element, inserted)) == entered_request(GOOD.encode())


@pytest.mark.parametrize(
    ("element", "inserted"),
    [
        ("SttlmDt", "<DealPric><Tp><ValTp>PARV</ValTp></Tp><Val><Rate>100.25</Rate></Val></DealPric>"),
        ("SctiesTxTp", "<AutomtcBrrwg><Cd>NBOR</Cd></AutomtcBrrwg><RtrLeg>false</RtrLeg>"),
        ("Pty1", "<Pty2><Id><AnyBIC>DEUTDEFF</AnyBIC></Id></Pty2>"),
    ],
)
def test_descriptions_and_conditions_that_hold_anyway_change_nothing(element, inserted):
    assert read_request(read_document(after(element, inserted))) == entered_request(GOOD.encode())


def test_a_cash_party_without_an_account_pays_from_its_own():
    text = after("RcvgSttlmPties", "<CshPties><Dbtr><Id><AnyBIC>MARKDEFF</AnyBIC></Id></Dbtr></CshPties>")
    assert read_request(read_document(text)).counterparty_cash_account == "MARKDEFF"


@pytest.mark.parametrize("payment", ["FREE", "APMT"])
def test_an_amount_of_zero_is_a_free_delivery(payment):
    text = GOOD.replace("APMT", payment).replace("5012.50", "0.00").replace("CRDT", "DBIT")
    request = read_request(read_document(text.encode()))
    assert (request.amount, request.pays) == (None, False)


@pytest.mark.slow
def test_nothing_imports_the_generated_classes_or_their_dependencies():
    imports = re.compile(rb"\n *(import|from) (python_iso20022|xsdata|xmltodict|requests)\b")
    paths = [
        path for folder in ("p2pledger", "tests", "benchmarks") for path in (PACKAGE.parent / folder).rglob("*.py")
    ]
    assert [path for path in paths if imports.search(path.read_bytes())] == []
