"""Status advices (sese.024, sese.027), confirmations (sese.025) and statements of holdings (semt.002)."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from decimal import Decimal
from typing import Any, Final

from p2pledger.primitives.decimals import EXACT
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.notation.values import Names
from p2pledger.primitives.responses.views import (
    InstructionReasons,
    InstructionStatement,
    LegLine,
    PositionLine,
    Positions,
)
from p2pledger.primitives.text.amounts import amount_of
from p2pledger.primitives.text.dates import day_text, time_text
from p2pledger.services.face_values import face_value_of
from p2pledger.services.iso20022.entering import denial_of, is_security, replacement_of
from p2pledger.services.iso20022.inbox import Message
from p2pledger.services.iso20022.incoming import Envelope, Rejected, Request, read_cancellation
from p2pledger.services.iso20022.schemas import find_schema_objection, official_faults, parse, write
from p2pledger.services.iso20022.settings import Settings, bic_of
from p2pledger.services.iso20022.versions import ADVICE, CANCELLATION_ADVICE, CONFIRMATION, HOLDINGS

_BLOCKED: Final = frozenset({"LACK", "CLAC", "MONY", "CMON", "PREA", "PRCY", "LATE", "SBLO"})
_REASONS: Final = {
    "Umtchd": frozenset({"CMIS", "DSEC", "DQUA", "DMON", "DTRD", "DDAT", "IIND"}),
    "Pdg": _BLOCKED | {"FUTU"},
    "Flng": _BLOCKED | {"CYCL"},
    "Canc": frozenset({"CANI", "CANS"}),
    "Rjctd": frozenset({"LATE"}),
}
"""The ledger's reason codes that the schema allows for each status. Other codes are sent as OTHR with a description."""
_DENIALS: Final = ("DSET", "DCAN", "DPRG")
_REQUEST_FAULTS: Final = ("SAFE", "LATE", "NRGN", "REFE")
"""The reason codes with which sese.027 denies a cancellation, and those with which it rejects an invalid request."""
_SUB_BALANCES: Final = {"free": "AWAS", "locked": "BLOK", "settling": "PEND", "escrowed": "BLOT", "pledged": "PLED"}
_NO_REFERENCE: Final = "NONREF"
_NO_REASON: Final = {"NoSpcfdRsn": "NORE"}
_ISSUER: Final = "p2pledger"
"""The issuer named in proprietary identifications."""
_Content = dict[str, Any]


@dataclass(frozen=True, slots=True)
class Recipient:
    """A message's recipient account, with its naming settings. ``request`` is its own sese.023, if it sent one."""

    account: bytes
    names: Names
    settings: Settings
    request: Request | None = None
    tx_id: str = ""


def _reason(code: str, sentence: str) -> _Content:
    return {"Rsn": {"Cd/Cd": code, "AddtlRsnInf": sentence[:210]}}


def references(response: InstructionStatement, to: Recipient) -> _Content:
    return {
        "AcctOwnrTxId": to.tx_id or response.line.reference or _NO_REFERENCE,
        "MktInfrstrctrTxId": response.line.id[:16].hex(),
        "CtrPtyMktInfrstrctrTxId": response.pair[:16].hex(),
    }


def rejection(message: Message, settings: Settings | None = None) -> bytes:
    """Return the sese.024 for a message that was not entered: rejected, or pending if it has not been validated yet."""
    code = "OTHR" if message.code in ("", "NRGN", *_DENIALS) else message.code
    status = {"Rjctd" if message.code else "PdgPrcg": _reason(code, message.reason)}
    advice = {"TxId/AcctOwnrTxId": message.tx_id or _NO_REFERENCE, "PrcgSts": status}
    return written(ADVICE, {"SctiesSttlmTxStsAdvc": advice}, settings or Settings())


def cancellation_advice(
    message: Message, envelope: Envelope, found: InstructionStatement | None, settings: Settings
) -> bytes:
    """Return the sese.027 for a cancellation request.

    ``found`` is its instruction, if the request reached the ledger.
    """
    advice: _Content = {"CxlReqRef": envelope.reference or _NO_REFERENCE}
    with suppress(Rejected):  # An invalid request is answered without its references.
        request = read_cancellation(envelope.document)
        advice["TxId"] = {
            "MktInfrstrctrTxId": message.instruction[:16].hex(),
            "AcctOwnrTxId/SctiesSttlmTxId": {
                "TxId": request.tx_id,
                "SctiesMvmntTp": "DELI" if request.delivers else "RECE",
                "Pmt": "FREE" if request.is_free else "APMT",
            },
        }
    if found is None:
        status = "PdgCxl" if not message.code else "Dnd" if message.code in _DENIALS else "Rjctd"
        code, words = message.code if message.code in (*_DENIALS, *_REQUEST_FAULTS) else "OTHR", message.reason
    elif words := replacement_of(found):
        status, code = "Dnd", "OTHR"
    elif (found.line.processing, found.line.code) == ("cancelled", "CANI"):
        status, code, words = "Canc", "CANI", ""
    elif code := denial_of(found):
        status, words = "Dnd", ""
    else:
        status, code, words = "PdgCxl", "CONF", "the counterparty has not asked to cancel"
    advice[f"PrcgSts/{status}"] = _reason(code, words)
    return written(CANCELLATION_ADVICE, {"SctiesTxCxlReqStsAdvc": advice}, settings)


def status_advice(found: InstructionReasons, to: Recipient, *, is_overdue: bool | None = None) -> bytes:
    """Return a status advice (sese.024): an instruction's three statuses, with the reason from the recipient's side.

    ``is_overdue`` means that the cut-off of its settlement date has passed, so it is failing. None uses the ledger's
    status.
    """
    line = found.told.line
    code = next((each.code for each in found.sides if each.account == to.account), line.code)

    def because(status: str) -> _Content:
        # The schema has CYCL for fails only, and FUTU for pending instructions only.
        values = {("Pdg", "CYCL"): "FUTU", ("Flng", "FUTU"): "CYCL"}.get((status, code), code)
        return {status: _reason(values if values in _REASONS[status] else "OTHR", found.why) if code else _NO_REASON}

    advice: _Content = {"TxId": {**references(found.told, to), "CmonId": line.reference}}
    if line.processing == "pending":
        advice["PrcgSts/PdgPrcg"] = _reason("OTHR", "not all of its legs are there")
    elif line.processing != "accepted":
        advice["PrcgSts"] = because("Canc" if line.processing == "cancelled" else "Rjctd")
    else:
        if code != "CANI":
            advice["PrcgSts/AckdAccptd"] = _NO_REASON
        elif any(each.account == to.account and not each.wants_to_cancel for each in found.told.participants):
            advice["PrcgSts/CxlReqd/AddtlRsnInf"] = found.why[:210]  # PdgCxl is for the recipient's own request.
        else:
            advice["PrcgSts/PdgCxl"] = _reason("CONF", found.why)
        advice["MtchgSts"] = {"Mtchd": {}} if line.matching == "matched" else because("Umtchd")
        if line.settlement == "settled":  # The standard has no code for it: sese.025 says it.
            advice["SttlmSts/Prtry/PrtrySts"] = {"Id": "SETT", "Issr": _ISSUER}
        elif line.matching == "matched":
            is_failing = line.settlement == "failing" if is_overdue is None else is_overdue
            advice["SttlmSts"] = because("Flng" if is_failing else "Pdg")
    with suppress(InvalidInput):  # The details are optional, and cannot express every instruction.
        trade = _Trade.of(found.told, to)
        details = {
            **owner_and_account(to.account, to),
            "FinInstrmId/ISIN": _instrument(trade.delivery.asset),
            "SttlmQty/Qty": trade.quantity,
            "SttlmAmt": trade.amount,
            "SttlmDt/Dt/Dt": day_text(line.settle_day),
            "TradDt/Dt/Dt": day_text(found.told.trade_day),
            **trade.movement,
            "SttlmParams/SctiesTxTp": trade.transaction_type,
            "RcvgSttlmPties": side(trade.delivery.taker, trade.delivery.asset, to),
            "DlvrgSttlmPties": side(trade.delivery.giver, trade.delivery.asset, to),
        }
        return written(ADVICE, {"SctiesSttlmTxStsAdvc": {**advice, "TxDtls": details}}, to.settings)
    return written(ADVICE, {"SctiesSttlmTxStsAdvc": advice}, to.settings)


@dataclass(frozen=True, slots=True)
class _Trade:
    """One delivery with at most one payment, as the recipient's message describes it."""

    delivery: LegLine
    movement: _Content
    quantity: _Content
    amount: _Content | None
    transaction_type: _Content

    @classmethod
    def of(cls, response: InstructionStatement, to: Recipient) -> _Trade:
        """Extract the trade. Raises InvalidInput for other instructions, or a recipient that is neither side."""
        deliveries = [leg for leg in response.legs if is_security(leg.asset)]
        payments = [leg for leg in response.legs if leg not in deliveries]
        if len(deliveries) != 1 or len(payments) > 1:
            why = (
                f"it can confirm one delivery with at most one payment, but there are {len(deliveries)} deliveries and "
                f"{len(payments)} payments"
            )
            hint = "'p2pledger instruction show' lists all legs"
            raise InvalidInput(
                f"{CONFIRMATION} cannot express this instruction", why=why, hint=hint, code="not_expressible"
            )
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
                "Amt": {"@Ccy": _instrument(payment.asset), "#": amount_of(payment.amount, payment.decimals)},
                "CdtDbtInd": "DBIT" if pays else "CRDT",
            }
        face_values = {} if request and not request.is_face_amount else to.settings.face_values
        return cls(
            leg,
            {"SctiesMvmntTp": "DELI" if delivers else "RECE", "Pmt": "APMT" if payments else "FREE"},
            _quantity(leg.asset, leg.amount, leg.decimals, face_values),
            amount,
            request.type_element if request else {"Cd": "TRAD"},
        )


def confirmation(
    response: InstructionStatement, settled: InstructionStatement, to: Recipient, partial: str = ""
) -> bytes:
    """Return a confirmation (sese.025) of the instruction ``response``.

    ``settled`` is the instruction whose legs moved: ``response`` itself, its match or its part. ``partial`` is PAIN for
    a part, and PARC for the rest after parts. Raises InvalidInput ``not_settled``, or ``not_expressible`` unless the
    instruction is one delivery with at most one payment.
    """
    if settled.line.settlement != "settled":
        hint = "'p2pledger message out status' shows its status"
        raise InvalidInput("the instruction has not settled", hint=hint, code="not_settled")
    trade = _Trade.of(settled, to)
    leg = trade.delivery
    final_ms = next(moment.time_ms for moment in settled.moments if moment.name == "final")
    content = {
        "TxIdDtls": {**references(response, to), **trade.movement, "CmonId": response.line.reference},
        "AddtlParams/PrtlSttlm": partial,
        "TradDtls": {
            "TradDt/Dt/Dt": day_text(response.trade_day),
            "SttlmDt/Dt/Dt": day_text(response.line.settle_day),
            "FctvSttlmDt/Dt/DtTm": time_text(final_ms),
        },
        "FinInstrmId/ISIN": _instrument(leg.asset),
        "QtyAndAcctDtls": {"SttldQty/Qty": trade.quantity, **owner_and_account(to.account, to)},
        "SttlmParams/SctiesTxTp": trade.transaction_type,
        "DlvrgSttlmPties": side(leg.giver, leg.asset, to),
        "RcvgSttlmPties": side(leg.taker, leg.asset, to),
        "SttldAmt": trade.amount,
    }
    return written(CONFIRMATION, {"SctiesSttlmTxConf": content}, to.settings)


def statement_of_holdings(positions: Positions, height: int, time_ms: int, to: Recipient) -> bytes:
    """Return the settled securities of an account after a block. A party's other accounts are its sub-accounts."""
    balances: dict[bytes, list[_Content]] = {}
    for line in positions.lines:
        if is_security(line.asset):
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
        **owner_and_account(to.account, to),
    }
    if has_others:
        content["SubAcctDtls"] = [
            {**_account(account, to), "ActvtyInd": True, "BalForSubAcct": lines} for account, lines in balances.items()
        ]
    else:
        content["BalForAcct"] = balances.get(to.account)
    return written(HOLDINGS, {"SctiesBalCtdyRpt": content}, to.settings)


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
            for code, units, words in (*parts, ("RSTR", frozen, "held by a regulatory order"))
            if units
        ],
    }


def _instrument(asset: bytes) -> str:
    return asset_text(asset).partition("@")[0]


def _register(asset: bytes) -> str:
    return asset_text(asset).partition("@")[2]


def _quantity(asset: bytes, units: int, decimals: int, face_values: Mapping[str, Decimal]) -> _Content:
    amount, face = amount_of(units, decimals), face_value_of(face_values, asset)
    return {"FaceAmt": EXACT.multiply(amount, face)} if face else {"Unit": amount}


def _name(account: bytes, to: Recipient) -> str:
    return to.names.name_of(account) or account.hex()


def _account(account: bytes, to: Recipient) -> _Content:
    """Identify an account as the recipient did, else by its party's name, or by its 64 digits if that does not fit."""
    name = to.request.account if to.request and account == to.account else _name(account, to)
    return {"SfkpgAcct/Id": name} if len(name) <= 35 else {"BlckChainAdrOrWllt/Id": account.hex()}


def owner_and_account(account: bytes, to: Recipient) -> _Content:
    return {"AcctOwnr/Id/AnyBIC": _bic(account, to), **_account(account, to)}


def _bic(account: bytes, to: Recipient) -> str:
    return bic_of(to.settings.accounts, _name(account, to), account.hex())


def side(account: bytes, security: bytes, to: Recipient) -> _Content:
    """Return a side's depository and party, each by its BIC if the settings have one."""

    def identified(bic: str, name: str) -> _Content:
        return {"Id/AnyBIC": bic} if bic else {"Id/NmAndAdr/Nm": name}

    register = _register(security)
    return {
        "Dpstry": identified(bic_of(to.settings.registers, register), register),
        "Pty1": {**identified(_bic(account, to), _name(account, to)), **_account(account, to)},
    }


def written(message: str, content: _Content, settings: Settings) -> bytes:
    """Return a message in the version of the settings, validated by their schemas.

    Raises InvalidInput ``not_expressible``, or ``not_in_rulebook`` if the members have voted for other definitions.
    """
    message = settings.version_of(message)
    if objection := find_schema_objection(settings.voted, message, settings.schemas):
        raise InvalidInput(objection, hint="See 'p2pledger docs message-definitions'", code="not_in_rulebook")
    data = write(message, content)
    for fault in official_faults(parse(data, message), settings.schemas) if settings.schemas else ():
        raise InvalidInput(f"{message} cannot express this", why=fault, code="not_expressible")
    return data
