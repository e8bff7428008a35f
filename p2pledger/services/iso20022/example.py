"""A sese.023 to start from: one side of a trade in the sample assets of a new cluster."""

from __future__ import annotations

from p2pledger.services.iso20022.schemas import write
from p2pledger.services.iso20022.versions import INSTRUCTION


def example(day: str, *, delivers: bool = True) -> bytes:
    """Return a sese.023 for one side of a trade: broker-1 sells 50 bonds to broker-2, with ``day`` as trade and
    settlement date. The two sides match.
    """
    own, other = ("broker-1", "broker-2") if delivers else ("broker-2", "broker-1")
    content = {
        "TxId": "SELL-1" if delivers else "BUY-1",
        "SttlmTpAndAddtlParams": {"SctiesMvmntTp": "DELI" if delivers else "RECE", "Pmt": "APMT", "CmonId": "TRADE-1"},
        "TradDtls": {"TradDt/Dt/Dt": day, "SttlmDt/Dt/Dt": day},
        "FinInstrmId/ISIN": "CND100000017",
        "QtyAndAcctDtls": {"SttlmQty/Qty/Unit": 50, "SfkpgAcct/Id": own},
        "SttlmParams/SctiesTxTp/Cd": "TRAD",
        "RcvgSttlmPties" if delivers else "DlvrgSttlmPties": {
            "Dpstry/Id/NmAndAdr/Nm": "CSDC",
            "Pty1/Id/NmAndAdr/Nm": other,
        },
        "SttlmAmt": {"Amt": {"@Ccy": "CNY", "#": "5012.50"}, "CdtDbtInd": "CRDT" if delivers else "DBIT"},
    }
    return write(INSTRUCTION, {"SctiesSttlmTxInstr": content})
