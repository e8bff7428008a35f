"""Status advices (sese.024), confirmations (sese.025) and statements of holdings (semt.002)."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass
from decimal import Decimal
from typing import Any, Final

from p2pledger.iso20022.inbox import Message
from p2pledger.iso20022.incoming import Request
from p2pledger.iso20022.schemas import ADVICE, CONFIRMATION, HOLDINGS, write
from p2pledger.iso20022.settings import Settings
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.names import asset_text, isin_is_valid
from p2pledger.primitives.notation.values import Names
from p2pledger.primitives.responses.views import InstructionReasons, InstructionStatement, PositionLine, Positions
from p2pledger.primitives.text.dates import day_text, time_text

__all__ = ["Recipient", "confirmation", "rejection", "statement_of_holdings", "status_advice"]

_BLOCKED: Final = frozenset({"LACK", "CLAC", "MONY", "CMON", "PREA", "PRCY", "LATE", "SBLO"})
_REASONS: Final = {
    "Umtchd": frozenset({"CMIS", "DSEC", "DQUA", "DMON", "DTRD", "DDAT", "IIND"}),
    "Pdg": _BLOCKED | {"FUTU"},
    "Flng": _BLOCKED | {"CYCL"},
    "Canc": frozenset({"CANI", "CANS"}),
    "Rjctd": frozenset({"LATE"}),
}
"""Status -> the ledger's codes that the schema allows there. Others are sent as OTHR, with their sentence."""
_SUB_BALANCES: Final = {"free": "AWAS", "locked": "BLOK", "settling": "PEND", "escrowed": "BLOT", "pledged": "PLED"}
_NO_REFERENCE: Final = "NONREF"
_NO_REASON: Final = {"NoSpcfdRsn": "NORE"}
_ISSUER: Final = "p2pledger"
"""Of proprietary identifications."""
_Content = dict[str, Any]


@dataclass(frozen=True, slots=True)
class Recipient:
    """The account that a message is for, and how things are named. ``request``: its own sese.023, if it sent one."""

    account: bytes
    names: Names
    settings: Settings
    request: Request | None = None
    tx_id: str = ""


def _reason(code: str, sentence: str) -> _Content:
    return {"Rsn": {"Cd/Cd": code, "AddtlRsnInf": sentence[:210]}}


def _references(told: InstructionStatement, to: Recipient) -> _Content:
    return {
        "AcctOwnrTxId": to.tx_id or told.line.reference or _NO_REFERENCE,
        "MktInfrstrctrTxId": told.line.id[:16].hex(),
        "CtrPtyMktInfrstrctrTxId": told.pair[:16].hex(),
    }


def rejection(message: Message) -> bytes:
    """The sese.024 for a message that has not entered: rejected, or pending where it was not judged yet."""
    status = {"Rjctd" if message.code else "PdgPrcg": _reason(message.code or "OTHR", message.reason)}
    advice = {"TxId/AcctOwnrTxId": message.tx_id or _NO_REFERENCE, "PrcgSts": status}
    return write(ADVICE, {"SctiesSttlmTxStsAdvc": advice})


def status_advice(found: InstructionReasons, to: Recipient) -> bytes:
    """The three statuses of an instruction, with the reason as the recipient reads it."""
    line = found.told.line
    code = next((side.code for side in found.sides if side.account == to.account), line.code)

    def because(status: str) -> _Content:
        told = "FUTU" if (status, code) == ("Pdg", "CYCL") else code  # The schema has CYCL for fails only.
        return {status: _reason(told if told in _REASONS[status] else "OTHR", found.why) if code else _NO_REASON}

    advice: _Content = {"TxId": {**_references(found.told, to), "CmonId": line.reference}}
    if line.processing == "pending":
        advice["PrcgSts/PdgPrcg"] = _reason("OTHR", "not all of its legs are there")
    elif line.processing != "accepted":
        advice["PrcgSts"] = because("Canc" if line.processing == "cancelled" else "Rjctd")
    else:
        advice["PrcgSts"] = {"PdgCxl": _reason("CONF", found.why)} if code == "CANI" else {"AckdAccptd": _NO_REASON}
        advice["MtchgSts"] = {"Mtchd": {}} if line.matching == "matched" else because("Umtchd")
        if line.settlement == "settled":  # The standard has no code for it: sese.025 says it.
            advice["SttlmSts/Prtry/PrtrySts"] = {"Id": "SETT", "Issr": _ISSUER}
        elif line.matching == "matched":
            advice["SttlmSts"] = because("Flng" if line.settlement == "failing" else "Pdg")
    return write(ADVICE, {"SctiesSttlmTxStsAdvc": advice})


def confirmation(told: InstructionStatement, settled: InstructionStatement, to: Recipient, partial: str = "") -> bytes:
    """That an instruction has settled. ``settled``: the one whose legs moved, which may be its match or its part.

    ``partial``: PAIN for a part, PARC for the rest after parts.
    InvalidInput ``not_settled``; ``not_expressible`` unless it is one delivery with at most one payment.
    """
    if settled.line.settlement != "settled":
        hint = "'p2pledger message out status' says where it stands"
        raise InvalidInput("the instruction has not settled", hint=hint, code="not_settled")
    deliveries = [leg for leg in settled.legs if isin_is_valid(_instrument(leg.asset))]
    payments = [leg for leg in settled.legs if leg not in deliveries]
    if len(deliveries) != 1 or len(payments) > 1:
        why = f"it confirms one delivery with at most one payment; here are {len(deliveries)} and {len(payments)}"
        hint = "'p2pledger instruction show' lists all legs"
        raise InvalidInput(f"{CONFIRMATION} cannot express this", why=why, hint=hint, code="not_expressible")
    [leg], request = deliveries, to.request
    if to.account not in (leg.giver, leg.taker):
        hint = f"Name the side: --for {_name(leg.giver, to)} or --for {_name(leg.taker, to)}"
        raise InvalidInput(f"{_name(to.account, to)} neither delivers nor receives here", hint=hint, code="usage")
    delivers, amount = to.account == leg.giver, None
    for payment in payments:
        # Money goes against the securities, unless a side is seen to do otherwise.
        goes_along = payment.giver == leg.giver or payment.taker == leg.taker
        pays = request.pays if request else delivers == goes_along
        amount = {
            "Amt": {"@Ccy": _instrument(payment.asset), "#": Decimal(payment.amount).scaleb(-payment.decimals)},
            "CdtDbtInd": "DBIT" if pays else "CRDT",
        }
    face_values = {} if request and not request.is_face_amount else to.settings.face_values
    quantity = _quantity(leg.asset, leg.amount, leg.decimals, face_values)
    final_ms = next(moment.time_ms for moment in settled.moments if moment.name == "final")
    content = {
        "TxIdDtls": {
            **_references(told, to),
            "SctiesMvmntTp": "DELI" if delivers else "RECE",
            "Pmt": "APMT" if payments else "FREE",
            "CmonId": told.line.reference,
        },
        "AddtlParams/PrtlSttlm": partial,
        "TradDtls": {
            "TradDt/Dt/Dt": day_text(told.trade_day),
            "SttlmDt/Dt/Dt": day_text(told.line.settle_day),
            "FctvSttlmDt/Dt/DtTm": time_text(final_ms),
        },
        "FinInstrmId/ISIN": _instrument(leg.asset),
        "QtyAndAcctDtls": {"SttldQty/Qty": quantity, **_account(to.account, to)},
        "SttlmParams/SctiesTxTp/Cd": (request and request.transaction_type) or "TRAD",
        "DlvrgSttlmPties": _side(leg.giver, leg.asset, to),
        "RcvgSttlmPties": _side(leg.taker, leg.asset, to),
        "SttldAmt": amount,
    }
    return write(CONFIRMATION, {"SctiesSttlmTxConf": content})


def statement_of_holdings(positions: Positions, height: int, time_ms: int, to: Recipient) -> bytes:
    """The settled securities of an account after a block. A party's other accounts are its sub-accounts."""
    balances: dict[bytes, list[_Content]] = {}
    for line in positions.lines:
        if isin_is_valid(_instrument(line.asset)):
            balances.setdefault(line.account, []).append(_balance(line, to.settings.face_values))
    has_others = bool(balances.keys() - {to.account})
    content = {
        "Pgntn": {"PgNb": 1, "LastPgInd": True},
        "StmtGnlDtls": {
            "StmtId": f"{to.account[:7].hex()}-{height}",
            "StmtDtTm/DtTm": time_text(time_ms),
            "Frqcy/Cd": "ADHO",
            "UpdTp/Cd": "COMP",
            "StmtBsis/Cd": "SETT",
            "ActvtyInd": bool(balances),
            "SubAcctInd": has_others,
        },
        **_account(to.account, to),
    }
    if has_others:
        content["SubAcctDtls"] = [
            {**_account(account, to), "ActvtyInd": True, "BalForSubAcct": lines} for account, lines in balances.items()
        ]
    else:
        content["BalForAcct"] = balances.get(to.account)
    return write(HOLDINGS, {"SctiesBalCtdyRpt": content})


def _balance(line: PositionLine, face_values: Mapping[str, Decimal]) -> _Content:
    def quantity(units: int) -> _Content:
        return _quantity(line.asset, units, line.decimals, face_values)

    buckets: Counter[str] = Counter()
    for bucket in line.buckets:
        buckets[bucket.bucket] += bucket.amount
    frozen = min(buckets["free"], sum(held.amount for held in line.held if held.bucket == "free"))
    buckets["free"] -= frozen
    parts = [(_SUB_BALANCES.get(name, "OTHR"), units, name) for name, units in buckets.items()]
    return {
        "FinInstrmId/ISIN": _instrument(line.asset),
        "AggtBal": {"ShrtLngInd": "LONG", "Qty/Qty/Qty": quantity(line.total)},
        "AvlblBal/Qty/Qty": quantity(buckets["free"]),
        "NotAvlblBal/Qty": quantity(line.total - buckets["free"]),
        "SfkpgPlc/SfkpgPlcFrmt/Prtry": {"Tp": {"Id": "RGST", "Issr": _ISSUER}, "Id": _register(line.asset)},
        "BalBrkdwn": [
            {"SubBalTp/Cd": code, "Qty/Qty/Qty": quantity(units), "SubBalAddtlDtls": words}
            for code, units, words in (*parts, ("RSTR", frozen, "held by an order of authority"))
            if units
        ],
    }


def _instrument(asset: bytes) -> str:
    return asset_text(asset).partition("@")[0]


def _register(asset: bytes) -> str:
    return asset_text(asset).partition("@")[2]


def _quantity(asset: bytes, units: int, decimals: int, face_values: Mapping[str, Decimal]) -> _Content:
    amount, face = Decimal(units).scaleb(-decimals), face_values.get(_instrument(asset))
    return {"FaceAmt": amount * face} if face else {"Unit": amount}


def _name(account: bytes, to: Recipient) -> str:
    return to.names.name_of(account) or account.hex()


def _account(account: bytes, to: Recipient) -> _Content:
    """As the recipient called it, else by its party's name; by its 64 digits where that does not fit."""
    name = to.request.account if to.request and account == to.account else _name(account, to)
    return {"SfkpgAcct/Id": name} if len(name) <= 35 else {"BlckChainAdrOrWllt/Id": account.hex()}


def _side(account: bytes, security: bytes, to: Recipient) -> _Content:
    party = {"Id/NmAndAdr/Nm": _name(account, to), **_account(account, to)}
    return {"Dpstry/Id/NmAndAdr/Nm": _register(security), "Pty1": party}
