"""Each rule of a schema is enforced, and files are read however they were saved."""

import pytest

from p2pledger.primitives.errors import InvalidInput
from p2pledger.services.iso20022.bulk import split
from p2pledger.services.iso20022.example import example
from p2pledger.services.iso20022.incoming import Rejected, read_request
from p2pledger.services.iso20022.schemas import write
from p2pledger.services.iso20022.versions import ADVICE
from tests.services.iso20022.documents import read_document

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
        ("001.11", "001.06", "sese.023.001.06"),
        ("<Document", '<!DOCTYPE d [<!ENTITY a "b">]><Document', "DOCTYPE"),
        ("APMT", "FREE", "absent or 0 otherwise"),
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


DOCUMENT = GOOD.partition("?>")[2]
NAMESPACES = " ".join(f'xmlns:p{number}="{"u" * 256}"' for number in range(32))
PREFIXES = "".join(f"p{number}:" for number in range(32))
COPY = "<AppHdr><CpyDplct>COPY</CpyDplct></AppHdr>"


@pytest.mark.slow
def test_a_bulk_file_keeps_encoding_inherited_namespaces_and_headers() -> None:
    namespace = "urn:iso:std:iso:20022:tech:xsd:sese.023.001.11"
    prefixed = DOCUMENT.replace(f' xmlns="{namespace}"', "").replace("<", "<s:").replace("<s:/", "</s:")
    messages = [prefixed.replace("SELL-1", f"卖出-{number}") for number in range(300)]
    inner = f"<Pyld>{COPY}{DOCUMENT}</Pyld><AppHdr/>{''.join(messages)}"
    data = f'<?xml version="1.0" encoding="GBK"?><Xchg xmlns="x" xmlns:s="{namespace}">{inner}</Xchg>'.encode("gbk")
    copy, *others = split(data)
    assert len(data) > 262_144
    assert [read_request(read_document(each)).tx_id for each in others] == [f"卖出-{number}" for number in range(300)]
    with pytest.raises(Rejected, match="CpyDplct COPY"):
        read_document(copy)


@pytest.mark.quick_cases("another message's header", "last header", "long tag", "one message and its header")
@pytest.mark.parametrize(
    "text",
    [
        pytest.param(f"<a>{DOCUMENT}{DOCUMENT}", id="cut off"),
        pytest.param(f"<a>{DOCUMENT}{DOCUMENT}{COPY}</a>", id="last header"),
        pytest.param(f"<a><m>{DOCUMENT}{COPY}</m><m>{DOCUMENT}</m></a>", id="header after its message"),
        pytest.param(f"<a>{DOCUMENT}{COPY}</a>", id="one message and its header"),
        pytest.param(f"<a>{COPY.replace('CpyDplct', 'MsgDefIdr')}{DOCUMENT}</a>", id="another message's header"),
        pytest.param(f"<!DOCTYPE a><a>{DOCUMENT}{DOCUMENT}</a>", id="doctype"),
        pytest.param(f"<a>{'<Document/>' * 10_001}</a>", id="many messages"),
        pytest.param(
            f"<a>{DOCUMENT}{DOCUMENT}{''.join(f'<n{n}/>' for n in range(10_001))}</a>", id="many distinct XML names"
        ),
        pytest.param(f"<a {NAMESPACES}>{f'<Document>{PREFIXES}</Document>' * 5_000}</a>", id="copied namespaces"),
        pytest.param(f"<a b='{'x' * 400_000}'>{DOCUMENT}{DOCUMENT}</a>", id="long tag"),
    ],
)
def test_nothing_enters_from_a_doubtful_file(text: str) -> None:
    assert split(text.encode()) == [text.encode()]
    with pytest.raises(Rejected):
        read_document(text.encode())
