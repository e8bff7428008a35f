"""Reads a settlement instruction (sese.023) or a cancellation request (sese.020). Nothing here knows the ledger.

``elements.py`` decides which elements are refused. This file reads the honoured ones.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from dataclasses import dataclass, field
from decimal import Decimal
from itertools import islice
from pathlib import Path
from typing import Final
from xml.etree.ElementTree import Element

from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.market.definitions import Definition
from p2pledger.primitives.text.dates import day_of_text
from p2pledger.services.iso20022.bulk import MAX_FILE_BYTES, MAX_MESSAGES
from p2pledger.services.iso20022.elements import INCOMING
from p2pledger.services.iso20022.grammar import Group, descriptions, refusals
from p2pledger.services.iso20022.inbox import MAX_BYTES
from p2pledger.services.iso20022.paths import Paths
from p2pledger.services.iso20022.schemas import (
    document_in,
    faults_of,
    find_schema_objection,
    message_of,
    official_faults,
    outermost,
    parse_file,
)
from p2pledger.services.iso20022.settings import normalised
from p2pledger.services.iso20022.versions import CANCELLATION, READ, family

PLACE_OF_TRADE: Final = "TradDtls/PlcOfTrad"
"""This element is descriptive, unless it names a place that the ledger knows. So its content is not validated."""
_MAX_FAULTS: Final = 5
_TRUE: Final = ("true", "1")
_FALSE: Final = ("false", "0")
_ACCOUNT: Final = ("SfkpgAcct/Id", "BlckChainAdrOrWllt/Id")
_PARTY: Final = ("Id/PrtryId/Id", "Id/AnyBIC", "Id/NmAndAdr/Nm", "Id/Ctry", "Id/DgtlLdgrId")
_QUANTITY: Final = ("Unit", "FaceAmt", "DgtlTknUnit")
_CASH: Final = ("CshAcct/Prtry", "CshAcct/IBAN", "CshAcct/BlckChainCshWllt/Id")
_PLACE: Final = ("TpAndId/Id", "Prtry/Id", "DgtlLdgrId")
_TIMES: Final = {"TradDtls/TradDt/Dt/DtTm": "DTRD", "TradDtls/SttlmDt/Dt/DtTm": "DDAT", "SttlmAmt/ValDt/DtTm": "DDAT"}
"""Maps the path of each date that may include a time to its rejection reason."""
_GROSS: Final = {
    "CCPElgblty/Ind": _FALSE,
    "CshClrSys/Cd": ("GROS",),
    "NetgElgblty/Ind": _FALSE,
    "SctiesRTGS/Ind": _TRUE,
}
"""The settlement parameters that can forbid netting or novation, each with the values that forbid it."""


class Rejected(InvalidInput):
    """The rejection of a message. ``code`` is a rejection reason of sese.024."""


@dataclass(frozen=True, slots=True)
class Request:
    """A parsed sese.023. ``delivers`` and ``pays`` refer to ``account``. ``amount`` is None if free of payment."""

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
    """Whether partial settlement is allowed. None leaves it to the account's standing consent."""
    transaction_type: str
    other_depositories: tuple[str, ...] = ()
    """Further names of the place of settlement or safekeeping. All must mean one register."""
    other_security_ids: tuple[str, ...] = ()
    gross_only: str = ""
    """The element that forbids netting or novation, if any."""
    aliases: tuple[tuple[str, str, str], ...] = ()
    """The parties that are named without an account, each as its identifier, that identifier's issuer and its LEI."""
    proprietary_type: tuple[tuple[str, str], ...] = ()
    """The elements of a proprietary transaction type, which takes the place of ``transaction_type``."""
    times: tuple[tuple[str, str, str], ...] = field(default=(), compare=False)
    """The dates that the message gives with a time, each as its element, its text and its rejection reason."""
    place_of_trade: tuple[str, ...] = ()
    """The texts that name the place of trade: its code or description, its LEI, and OTC for the market type OTCO."""

    @property
    def type_element(self) -> dict[str, str | dict[str, str]]:
        """The transaction type as the element ``SctiesTxTp`` of the gateway's answers."""
        if self.proprietary_type:
            return {"Prtry": dict(self.proprietary_type)}
        return {"Cd": self.transaction_type or "TRAD"}


@dataclass(frozen=True, slots=True)
class Cancellation:
    """A request to cancel the instruction ``tx_id`` of ``account``. ``ledger_id`` is its ``MktInfrstrctrTxId``.

    ``isin``, ``other_security_ids`` and ``quantity`` are those of the optional ``TxDtls``.
    """

    tx_id: str
    account: str
    delivers: bool
    is_free: bool
    ledger_id: str
    isin: str
    quantity: Decimal | None
    is_face_amount: bool
    other_security_ids: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Envelope:
    """A Document of a version that the gateway reads, and the application headers (head.001) beside it."""

    document: Element
    headers: tuple[Element, ...]

    @classmethod
    def open(cls, body: bytes) -> Envelope:
        """Parse a file. Raises Rejected unless it is XML with exactly one supported Document."""
        if len(body) > MAX_BYTES:
            bulk = f"a well-formed bulk file of at most {MAX_FILE_BYTES // 2**20} MiB and {MAX_MESSAGES:,} messages"
            what = f"it has more than {MAX_BYTES:,} bytes and is not {bulk}; only its beginning is kept"
            raise Rejected(what, code="OTHR")
        try:
            root = parse_file(body)
            document = document_in(root)
        except InvalidInput as error:
            raise Rejected(str(error), code="OTHR") from None
        if message_of(document) not in READ:
            what = "it is not a Document of sese.023.001.07 to .13 or sese.020.001.05 to .09"
            raise Rejected(what, why=f"it is {document.tag[:100]}", code="OTHR")
        return cls(document, tuple(each for each in outermost(root) if each is not document))

    @property
    def is_cancellation(self) -> bool:
        return family(message_of(self.document)) == family(CANCELLATION)

    @property
    def reference(self) -> str:
        """The sender's identifier of the message; empty without a header."""
        return next((Paths(header).text("BizMsgIdr")[:35] for header in self.headers), "")

    def check(self, schemas: Path | None = None, voted: Collection[Definition] = ()) -> None:
        """Raise Rejected if the message is a copy, contradicts its header, or breaks its schema in ``schemas``.

        If any definitions are ``voted``, that schema must be one of them.
        """
        message = message_of(self.document)
        if objection := find_schema_objection(voted, message, schemas):
            raise Rejected(objection, code="OTHR")
        for header in map(Paths, self.headers):
            for mark in ((each.text or "").strip() for each in header.find("CpyDplct")):
                if mark != "DUPL":
                    raise Rejected(f"it is a copy for information (CpyDplct {mark[:35]})", code="OTHR")
            if (announced := header.text("MsgDefIdr")) not in ("", message):
                raise Rejected(f"the header's MsgDefIdr is {announced[:35]}, but it is {message}", code="OTHR")
        if schemas is not None:
            _require_valid(message, official_faults(self.document, schemas))


def identity_of(document: Element) -> tuple[str, str]:
    """Return the TxId and account of a possibly invalid message, as far as they are readable.

    A cancellation has no TxId.
    """
    paths = Paths(document)
    account = paths.text(*_ACCOUNT, under="SctiesSttlmTxInstr/QtyAndAcctDtls/")
    account = account or paths.text(*_ACCOUNT, under="SctiesTxCxlReq/")
    return paths.text("SctiesSttlmTxInstr/TxId")[:35], account[:140]


def cancellation_in(body: bytes) -> Envelope | None:
    """Return the envelope of a cancellation request, valid or not; None for any other bytes."""
    try:
        envelope = Envelope.open(body)
    except Rejected:
        return None
    return envelope if envelope.is_cancellation else None


def read_cancellation(document: Element) -> Cancellation:
    """Parse a sese.020. Raises Rejected if it breaks its schema or has a refused element."""
    root, under = _accepted(document), "AcctOwnrTxId/SctiesSttlmTxId/"
    _require_one_account(root, "", "SAFE")
    quantity = root.text(*_QUANTITY, under="TxDtls/SttlmQty/Qty/")
    return Cancellation(
        tx_id=_needed(root, "REFE", "TxId", under=under),
        account=_needed(root, "SAFE", *_ACCOUNT),
        delivers=root.text("SctiesMvmntTp", under=under) == "DELI",
        is_free=root.text("Pmt", under=under) == "FREE",
        ledger_id=root.text("MktInfrstrctrTxId"),
        isin=root.text("TxDtls/FinInstrmId/ISIN"),
        quantity=Decimal(quantity) if quantity else None,
        is_face_amount=bool(root.find("TxDtls/SttlmQty/Qty/FaceAmt")),
        other_security_ids=_other_ids(root, "TxDtls/"),
    )


def read_request(document: Element) -> Request:
    """Parse a sese.023. Raises Rejected if it breaks its schema, lacks required data, or asks for the unsupported."""
    root = _accepted(document)
    request = _request(root)
    _require_one_account(root, "QtyAndAcctDtls/", "SAFE")
    _require_one_account(root, "RcvgSttlmPties/Pty1/" if request.delivers else "DlvrgSttlmPties/Pty1/", "ICAG")
    debtor = "CshPties/Dbtr/" if request.pays else "CshPties/Cdtr/"
    if len({normalised(root.text(*_CASH, under=each)) for each in ("QtyAndAcctDtls/", debtor)} - {""}) > 1:
        raise Rejected(f"QtyAndAcctDtls/CshAcct and {debtor}CshAcct differ", code="CASH")
    return request


def without_effect(document: Element, *, has_place: bool = False) -> tuple[str, ...]:
    """Return the paths of the elements of an accepted message that are stored and not acted on.

    ``has_place``: its place of trade was applied.
    """
    root, [part] = Paths(document[0]), INCOMING[family(message_of(document))].parts
    assert isinstance(part.content, Group)
    own = "Dlvrg" if root.text("SttlmTpAndAddtlParams/SctiesMvmntTp") == "DELI" else "Rcvg"
    present = [f"{path} (the time)" for path in _TIMES if root.find(path)]
    present += [path for path in (f"{own}SttlmPties/Pty1",) if root.find(path)]
    described = (path for path in descriptions(document[0], part.content) if not (has_place and path == PLACE_OF_TRADE))
    return tuple(dict.fromkeys((*described, *present)))


def _other_ids(root: Paths, under: str = "") -> tuple[str, ...]:
    found = map(Paths, root.find(f"{under}FinInstrmId/OthrId"))
    return tuple(" ".join(filter(None, (each.text("Id"), each.text("Sfx")))) for each in found)


def _require_one_account(root: Paths, under: str, code: str) -> None:
    if all(root.find(under + each) for each in _ACCOUNT):
        raise Rejected(f"{under}SfkpgAcct and BlckChainAdrOrWllt exclude each other", code=code)


def entered_request(body: bytes) -> Request:
    """Return the terms of a sese.023 that was entered.

    It is not validated again, since releases validate differently.
    """
    return _request(Paths(Envelope.open(body).document[0]))


def _accepted(document: Element) -> Paths:
    """Return the root of a message that is valid and has no refused element."""
    message = message_of(document)
    if message not in READ:
        raise Rejected(f"it is {document.tag[:100]}, which the gateway does not read", code="OTHR")
    _require_valid(message, faults_of(document, message))
    [part] = INCOMING[family(message)].parts
    assert isinstance(part.content, Group)
    if found := list(islice(refusals(document[0], part.content), _MAX_FAULTS)):
        why = "; ".join(dict.fromkeys(each.why for each in found))
        raise Rejected(
            f"the ledger cannot honour {', '.join(each.element for each in found)}", why=why, code=found[0].code
        )
    return Paths(document[0])


def _require_valid(message: str, faults: Iterable[str]) -> None:
    if found := list(islice(faults, _MAX_FAULTS + 1)):
        reported = [fault.removeprefix("Document/SctiesSttlmTxInstr/") for fault in found[:_MAX_FAULTS]]
        why = "; ".join(reported) + ("; and more" if found[_MAX_FAULTS:] else "")
        raise Rejected(f"it does not conform to the schema of {message}", why=why, code="OTHR")


def _request(root: Paths) -> Request:
    delivers = root.text("SttlmTpAndAddtlParams/SctiesMvmntTp") == "DELI"
    own, other = ("DlvrgSttlmPties/", "RcvgSttlmPties/") if delivers else ("RcvgSttlmPties/", "DlvrgSttlmPties/")
    amounts, is_free = root.find("SttlmAmt/Amt"), root.text("SttlmTpAndAddtlParams/Pmt") == "FREE"
    amount = Decimal(root.text("SttlmAmt/Amt") or 0) or None
    if (amount is not None) if is_free else not amounts:
        raise Rejected("SttlmAmt is required if Pmt is APMT, and must be absent or 0 otherwise", code="DMON")
    pays = amount is not None and root.text("SttlmAmt/CdtDbtInd") == "DBIT"
    settle_day = _day(root, "TradDtls/SttlmDt/Dt/", "DDAT")
    if root.find("SttlmAmt/ValDt") and _day(root, "SttlmAmt/ValDt/", "DDAT") != settle_day:
        raise Rejected("SttlmAmt/ValDt is not the settlement date", why="both legs settle together", code="DDAT")
    own_cash, other_cash = ("CshPties/Dbtr/", "CshPties/Cdtr/") if pays else ("CshPties/Cdtr/", "CshPties/Dbtr/")
    other_ids = _other_ids(root)
    places = (
        root.text(*_PARTY, under=f"{own}Dpstry/"),
        root.text(*_PLACE, under="QtyAndAcctDtls/SfkpgPlc/SfkpgPlcFrmt/"),
    )
    transaction_type = root.text("SttlmParams/SctiesTxTp/Cd")
    return Request(
        tx_id=_needed(root, "REFE", "TxId"),
        common_id=root.text("SttlmTpAndAddtlParams/CmonId"),
        account=_needed(root, "SAFE", *_ACCOUNT, under="QtyAndAcctDtls/"),
        cash_account=root.text(*_CASH, under="QtyAndAcctDtls/") or root.text(*_CASH, *_PARTY, under=own_cash),
        counterparty=_needed(root, "ICAG", *_ACCOUNT, *_PARTY, under=f"{other}Pty1/"),
        counterparty_cash_account=root.text(*_CASH, *_PARTY, under=other_cash),
        depository=root.text(*_PARTY, under=f"{other}Dpstry/"),
        delivers=delivers,
        pays=pays,
        isin=root.text("FinInstrmId/ISIN") if other_ids else _needed(root, "DSEC", "FinInstrmId/ISIN"),
        quantity=Decimal(_needed(root, "DQUA", *_QUANTITY, under="QtyAndAcctDtls/SttlmQty/Qty/")),
        is_face_amount=bool(root.find("QtyAndAcctDtls/SttlmQty/Qty/FaceAmt")),
        amount=amount,
        currency=amounts[0].attrib["Ccy"] if amount else "",
        trade_day=_day(root, "TradDtls/TradDt/Dt/", "DTRD"),
        settle_day=settle_day,
        on_hold=root.text("SttlmParams/HldInd/Ind") in _TRUE,
        allows_parts={"PART": True, "NPAR": False}.get(root.text("SttlmParams/PrtlSttlmInd")),
        transaction_type="BYIY" if transaction_type == "BIYI" else transaction_type,  # Renamed in version 9.
        other_depositories=tuple(filter(None, places)),
        other_security_ids=other_ids,
        gross_only=next((path for path, values in _GROSS.items() if root.text(f"SttlmParams/{path}") in values), ""),
        aliases=tuple(
            (party.text(*_PARTY), party.text("Id/PrtryId/Issr"), party.text("LEI"))
            for path in (f"{other}Pty1", "CshPties/Dbtr", "CshPties/Cdtr")
            for party in map(Paths, root.find(path))
            if not party.text(*_ACCOUNT, *_CASH)
        ),
        proprietary_type=tuple(
            (path, text)
            for path in ("Id", "Issr", "SchmeNm")
            if (text := root.text(f"SttlmParams/SctiesTxTp/Prtry/{path}"))
        ),
        times=tuple((path, text, code) for path, code in _TIMES.items() if (text := root.text(path))),
        place_of_trade=_place_of_trade(root),
    )


def _place_of_trade(root: Paths) -> tuple[str, ...]:
    under = f"{PLACE_OF_TRADE}/"
    market = root.text("MktTpAndId/Id/MktIdrCd", "MktTpAndId/Id/Desc", under=under)
    is_otc = root.text("MktTpAndId/Tp/Cd", under=under) == "OTCO"
    return tuple(filter(None, (market, root.text("LEI", under=under), "OTC" * is_otc)))


def _needed(root: Paths, code: str, *paths: str, under: str = "") -> str:
    if text := root.text(*paths, under=under):
        return text
    raise Rejected(f"the ledger needs {under}{' or '.join(paths)}", code=code)


def _day(root: Paths, under: str, code: str) -> int:
    text = _needed(root, code, "Dt", "DtTm", under=under)[:10]
    try:
        return day_of_text(text)
    except ValueError:
        raise Rejected(f"{under}Dt is {text}, before 1970", code=code) from None
