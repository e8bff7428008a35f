"""What a settlement instruction (sese.023) asks for, in its own names. Nothing here knows the ledger.

What would change how it settles, and the ledger cannot do, is rejected. What only informs is ignored.
"""

from __future__ import annotations

from dataclasses import dataclass
from decimal import Decimal
from itertools import islice
from typing import Final
from xml.etree.ElementTree import Element

from p2pledger.iso20022.inbox import MOST_BYTES
from p2pledger.iso20022.schemas import INSTRUCTION, faults_of, parse
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.text.dates import day_of_text

__all__ = ["Rejected", "Request", "identity_of", "read_document", "read_request"]

_MOST_FAULTS: Final = 5
_ACCOUNT: Final = ("SfkpgAcct/Id", "BlckChainAdrOrWllt/Id")
_PARTY: Final = ("Id/PrtryId/Id", "Id/AnyBIC", "Id/NmAndAdr/Nm")
_CASH: Final = ("CshAcct/Prtry", "CshAcct/IBAN")
_UNSUPPORTED: Final = (
    "SttlmParams/DlvrgSctiesSubBalTp",
    "SttlmParams/RcvgSctiesSubBalTp",
    "SttlmParams/CshSubBalTp",
    "SttlmParams/LglRstrctns",
    "QtyAndAcctDtls/QtyBrkdwn",
    "TradDtls/CcyToBuyOrSell",
)


class Rejected(InvalidInput):
    """A message does not fit. ``code`` is a rejection reason of sese.024."""


@dataclass(frozen=True, slots=True)
class Request:
    """``delivers`` and ``pays`` are said of ``account``. ``amount`` is None where it is free of payment."""

    tx_id: str
    common_id: str
    account: str
    cash_account: str
    counterparty: str
    counterparty_cash_account: str
    depository: str
    delivers: bool
    pays: bool
    isin: str
    quantity: Decimal
    is_face_amount: bool
    amount: Decimal | None
    currency: str
    trade_day: int
    settle_day: int
    on_hold: bool
    allows_parts: bool | None
    """None leaves it to the account's standing consent."""
    transaction_type: str


def _all(element: Element, path: str) -> list[Element]:
    return element.findall("/".join(f"{{*}}{name}" for name in path.split("/")))


def _text(element: Element, *paths: str, under: str = "") -> str:
    """Of the first of these elements that is there."""
    return next(((found.text or "").strip() for path in paths for found in _all(element, under + path)), "")


def read_document(body: bytes) -> Element:
    """Rejected unless the bytes are XML with one sese.023."""
    if len(body) > MOST_BYTES:
        raise Rejected(f"it has more than {MOST_BYTES:,} bytes; only its beginning is kept", code="OTHR")
    try:
        return parse(body, INSTRUCTION)
    except InvalidInput as error:
        if error.code != "bad_message":
            raise
        raise Rejected(str(error), code="OTHR") from None


def identity_of(document: Element) -> tuple[str, str]:
    """TxId and account, as far as they can be read, of a message that may be invalid."""
    under = "SctiesSttlmTxInstr/"
    return _text(document, "TxId", under=under)[:35], _text(document, *_ACCOUNT, under=f"{under}QtyAndAcctDtls/")[:140]


def read_request(document: Element) -> Request:
    """Rejected where it breaks its schema, lacks what the ledger needs, or asks for what the ledger cannot do."""
    if faults := list(islice(faults_of(document, INSTRUCTION), _MOST_FAULTS + 1)):
        told = [fault.removeprefix("Document/SctiesSttlmTxInstr/") for fault in faults[:_MOST_FAULTS]]
        why = "; ".join(told) + ("; and more" if faults[_MOST_FAULTS:] else "")
        raise Rejected(f"it is not valid by {INSTRUCTION}", why=why, code="OTHR")
    root = document[0]
    _refuse_unsupported(root)
    delivers = _text(root, "SttlmTpAndAddtlParams/SctiesMvmntTp") == "DELI"
    other = "RcvgSttlmPties/" if delivers else "DlvrgSttlmPties/"
    amounts, pays = _all(root, "SttlmAmt/Amt"), _text(root, "SttlmAmt/CdtDbtInd") == "DBIT"
    if bool(amounts) != (_text(root, "SttlmTpAndAddtlParams/Pmt") == "APMT"):
        raise Rejected("SttlmAmt must be there if Pmt is APMT, and only then", code="DMON")
    settle_day = _day(root, "TradDtls/SttlmDt/Dt/", "DDAT")
    if _all(root, "SttlmAmt/ValDt") and _day(root, "SttlmAmt/ValDt/", "DDAT") != settle_day:
        raise Rejected("SttlmAmt/ValDt is not the settlement date", why="both legs settle together", code="DDAT")
    own_cash, other_cash = ("CshPties/Dbtr/", "CshPties/Cdtr/") if pays else ("CshPties/Cdtr/", "CshPties/Dbtr/")
    return Request(
        tx_id=_needed(root, "REFE", "TxId"),
        common_id=_text(root, "SttlmTpAndAddtlParams/CmonId"),
        account=_needed(root, "SAFE", *_ACCOUNT, under="QtyAndAcctDtls/"),
        cash_account=_text(root, *_CASH, under="QtyAndAcctDtls/") or _text(root, *_CASH, under=own_cash),
        counterparty=_needed(root, "ICAG", *_ACCOUNT, *_PARTY, under=f"{other}Pty1/"),
        counterparty_cash_account=_text(root, *_CASH, under=other_cash),
        depository=_text(root, *_PARTY, under=f"{other}Dpstry/"),
        delivers=delivers,
        pays=pays,
        isin=_needed(root, "DSEC", "FinInstrmId/ISIN"),
        quantity=Decimal(_needed(root, "DQUA", "Unit", "FaceAmt", "DgtlTknUnit", under="QtyAndAcctDtls/SttlmQty/Qty/")),
        is_face_amount=bool(_all(root, "QtyAndAcctDtls/SttlmQty/Qty/FaceAmt")),
        amount=Decimal(_text(root, "SttlmAmt/Amt")) if amounts else None,
        currency=amounts[0].attrib["Ccy"] if amounts else "",
        trade_day=_day(root, "TradDtls/TradDt/Dt/", "DTRD"),
        settle_day=settle_day,
        on_hold=_text(root, "SttlmParams/HldInd/Ind") in ("true", "1"),
        allows_parts={"PART": True, "NPAR": False}.get(_text(root, "SttlmParams/PrtlSttlmInd")),
        transaction_type=_text(root, "SttlmParams/SctiesTxTp/Cd"),
    )


def _refuse_unsupported(root: Element) -> None:
    for link in _all(root, "Lnkgs"):
        if _all(link, "PrcgPos") and _text(link, "PrcgPos/Cd") != "INFO":
            hint = "Leave Lnkgs/PrcgPos out, or enter all legs as one instruction with 'p2pledger market instruct'"
            raise Rejected("the ledger does not link instructions", hint=hint, code="INVL")
    for path in _UNSUPPORTED:
        if _all(root, path):
            raise Rejected(f"the ledger cannot follow {path}", hint="Leave it out", code="OTHR")
    if _text(root, "SttlmTpAndAddtlParams/RcncltnInd") in ("true", "1"):
        raise Rejected("it is for reconciliation only (RcncltnInd), and must not settle", code="OTHR")
    depositories = {_text(root, *_PARTY, under=f"{side}SttlmPties/Dpstry/") for side in ("Dlvrg", "Rcvg")} - {""}
    if len(depositories) > 1:
        hint = "Move the securities to the other register first: p2pledger market cross"
        raise Rejected("it names two depositories", hint=hint, code="DEPT")


def _needed(root: Element, code: str, *paths: str, under: str = "") -> str:
    if text := _text(root, *paths, under=under):
        return text
    raise Rejected(f"the ledger needs {under}{' or '.join(paths)}", code=code)


def _day(root: Element, under: str, code: str) -> int:
    text = _needed(root, code, "Dt", "DtTm", under=under)[:10]
    try:
        return day_of_text(text)
    except ValueError:
        raise Rejected(f"{under}Dt is {text}, before 1970", code=code) from None
