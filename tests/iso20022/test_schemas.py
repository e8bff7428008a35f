"""Each rule of a schema is enforced, and files are read however they were saved."""

import pytest

from p2pledger.iso20022.example import example
from p2pledger.iso20022.incoming import Rejected, read_document, read_request
from p2pledger.iso20022.schemas import ADVICE, write
from p2pledger.primitives.errors import InvalidInput

GOOD = example("2026-03-02").decode()


@pytest.mark.parametrize(
    ("old", "new", "fault"),
    [
        ("<TxId>SELL-1</TxId>", "", "TxId is missing"),
        ("</TxId>", "</TxId><TxId>2</TxId>", "occurs 2 times"),
        ("SELL-1", "x" * 36, "1 to 35 characters"),
        ("SELL-1", "", "1 to 35 characters"),
        ("DELI", "SELL", "one of DELI, RECE"),
        ("CND100000017", "CND100000017X", "must match"),
        ("5012.50", "5,012.50", "a number"),
        ("5012.50", "1E3", "a number"),
        ("5012.50", "-1", "at least 0"),
        ("5012.50", "1.123456", "at most 5 decimals"),
        ("5012.50", "1" * 19, "at most 18 digits"),
        (' Ccy="CNY"', "", "@Ccy is missing"),
        ("<TxId>", '<TxId a="b">', "attribute a"),
        ("<TxId>", '<TxId xmlns="">', "not in the schema"),
        ("<TxId>", "stray<TxId>", "text where elements belong"),
        ("2026-03-02", "2026-02-30", "a date"),
        ("</Unit>", "</Unit><FaceAmt>1</FaceAmt>", "exactly one of"),
        ("<Unit>50</Unit>", "", "exactly one of"),
        ("<ISIN>", "<Desc>x</Desc><ISIN>", "ISIN must come before Desc"),
        ("</Document>", "", "not well-formed"),
        ("UTF-8", "nonsense", "not well-formed"),
        ("001.11", "001.09", "sese.023.001.09"),
        ("<Document", '<!DOCTYPE d [<!ENTITY a "b">]><Document', "DOCTYPE"),
        ("APMT", "FREE", "only then"),
        pytest.param("SELL-1", "<a>" * 20_000 + "</a>" * 20_000, "more than 64 levels deep", id="deep"),
        pytest.param("SELL-1", f'<a xmlns="{"u" * 120_000}">{"<b/>" * 20_000}</a>', "than 256", id="long namespace"),
        pytest.param("SELL-1", f'<p:a xmlns:p="{"u" * 257}"/>', "than 256 characters", id="long prefixed namespace"),
        pytest.param("SELL-1", f"<{'a' * 257}/>", "than 256 characters", id="long name"),
        pytest.param("SELL-1", f'<a {"b" * 257}=""/>', "than 256 characters", id="long attribute"),
        ("UTF-8", "punycode", "unknown encoding"),
        pytest.param("SELL-1", "x" * 300_000, "more than 262,144 bytes", id="long"),
    ],
)
def test_a_fault_is_named(old: str, new: str, fault: str) -> None:
    with pytest.raises(Rejected, match=fault):
        read_request(read_document(GOOD.replace(old, new).encode()))


@pytest.mark.parametrize(("declared", "encoding"), [("UTF-8", "utf-8-sig"), ("UTF-16", "utf-16"), ("GBK", "gbk")])
def test_encodings_line_ends_and_envelopes(declared: str, encoding: str) -> None:
    text = GOOD.replace("UTF-8", declared).replace("SELL-1", "卖出-1").replace("\n", "\r\n")
    wrapped = text.replace("<Document", "<Envelope><AppHdr/><Document") + "</Envelope>"
    assert read_request(read_document(wrapped.encode(encoding))).tx_id == "卖出-1"


def test_nothing_invalid_is_written() -> None:
    with pytest.raises(InvalidInput, match="AcctOwnrTxId is missing"):
        write(ADVICE, {"SctiesSttlmTxStsAdvc": {"TxId/CmonId": "1"}})
