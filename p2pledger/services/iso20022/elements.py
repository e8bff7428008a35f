"""Every element of an incoming message, and whether it is honoured, descriptive or refused.

One table serves all versions of a message, so it has the elements of each of them. An element that is not listed is a
fault. ``tests/services/iso20022/test_elements.py`` compares the tables with the official schemas.

A condition is accepted if the ledger meets it anyway, such as "no automatic borrowing". A proprietary code has a
meaning that the gateway cannot know, so it is refused wherever the standard's own codes can affect settlement.
"""

from __future__ import annotations

from typing import Final

from p2pledger.services.iso20022.grammar import (
    AMOUNT,
    BIC,
    BOOLEAN,
    DATE,
    FACE_AMOUNT,
    ISIN,
    NUMBER,
    TIME,
    Group,
    Part,
    Value,
    choice,
    codes,
    honoured,
    informational_elements,
    only,
    refused,
    sequence,
    text,
)

_FALSE: Final = "false 0"
_NO_LINKS: Final = "the ledger does not link instructions, but 'p2pledger instruction enter' takes several legs"
_NO_EXCHANGE: Final = "the ledger exchanges no currency"
_BOOK_ENTRY: Final = "the ledger settles by book entry only"
_PROPRIETARY: Final = "the meaning of a proprietary code is unknown"
_EXTENSION: Final = "the meaning of an extension is unknown"
_SAFEKEEPING: Final = "securities are kept in the register of a depository"


def _coded(name: str, accepted: str, others: str, why: str, code: str = "OTHR") -> Part:
    standard = only("Cd", codes(f"{accepted} {others}"), accepted, why, code)
    return honoured(name, choice(standard, refused("Prtry", _PROPRIETARY, code)))


def _not_true(name: str, why: str, code: str = "OTHR") -> Part:
    return honoured(name, choice(only("Ind", BOOLEAN, _FALSE, why, code), refused("Prtry", _PROPRIETARY, code)))


def _date(name: str, code: str) -> Part:
    return honoured(
        name, choice(honoured("Dt", _DAY), refused("DtCd", "the ledger needs a date (Dt), not a date code", code))
    )


_DAY: Final = choice(honoured("Dt", DATE), honoured("DtTm", TIME))
_MOVEMENT: Final = [honoured("SctiesMvmntTp", codes("DELI RECE")), honoured("Pmt", codes("FREE APMT"))]
_WALLET: Final = sequence(honoured("Id", text(140)), informational_elements("Tp? Nm?"))
_ACCOUNT: Final = [
    honoured("SfkpgAcct?", sequence(honoured("Id", text(35)), informational_elements("Tp? Nm?"))),
    honoured("BlckChainAdrOrWllt?", _WALLET),
]
_CASH_ACCOUNT: Final = honoured(
    "CshAcct?",
    choice(
        honoured("IBAN", Value(pattern="[A-Z]{2}[0-9]{2}[a-zA-Z0-9]{1,30}")),
        honoured("BlckChainCshWllt", _WALLET),
        honoured("Prtry", text(34)),
    ),
)
_NAME: Final = honoured("NmAndAdr", sequence(honoured("Nm", text(350)), informational_elements("Adr?")))
_LEDGER: Final = honoured("DgtlLdgrId", Value(pattern="[0-9A-Z]{9}"))
_ISSUED_ID: Final = sequence(honoured("Id", text(35)), honoured("Issr", text(35)), informational_elements("SchmeNm?"))
_PARTY: Final = [
    honoured("Id", choice(honoured("AnyBIC", BIC), honoured("PrtryId", _ISSUED_ID), _NAME)),
    honoured("LEI?", Value(pattern="[A-Z0-9]{18}[0-9]{2}")),
    *informational_elements("AltrnId?"),
]

_TYPE: Final = sequence(
    _MOVEMENT,
    honoured("CmonId?", text(35)),
    informational_elements("CorpActnEvtId?"),
    only("RcncltnInd?", BOOLEAN, _FALSE, "the message is for reconciliation only, and must not settle"),
    informational_elements("ClntCollInstrId? ClntCollTxId? ClntTrptyCollTxId?"),
    informational_elements("TrptyAgtSvcPrvdrCollTxId? TrptyAgtSvcPrvdrCollInstrId? NonceId?"),
)

_LINK: Final = sequence(
    _coded("PrcgPos?", "INFO", "AFTE BEFO WITH", _NO_LINKS, code="INVL"),
    informational_elements("MsgNb? Ref"),
    refused("LkdQty?", _NO_LINKS, code="INVL"),
    informational_elements("RefOwnr?"),
)

_TRADE: Final = sequence(
    informational_elements("TradId* UnqTxIdr? CollTxId* PlcOfTrad? PlcOfClr?"),
    _date("TradDt?", "DTRD"),
    _date("SttlmDt", "DDAT"),
    refused("LateDlvryDt?", "an instruction has one settlement date", "DDAT"),
    informational_elements("DealPric? NbOfDaysAcrd? OpngClsg? Rptg*"),
    _coded(
        "TradTxCond*",
        "BCRO BCRP MAPR NEGO NMPR",
        "CBNS XBNS CCPN XCPN CDIV XDIV CRTS XRTS CWAR XWAR SPCU SPEX GTDL BCFD BCBL BCBN BCPD",
        "the dates alone decide who is entitled to income, and there are no special terms of delivery",
    ),
    informational_elements("InvstrCpcty? TradOrgtrRole? TpOfPric?"),
    refused("CcyToBuyOrSell?", _NO_EXCHANGE),
    informational_elements("MtchgSts? AffirmSts?"),
    refused("FxAddtlDtls?", _NO_EXCHANGE),
    informational_elements("SttlmInstrPrcgAddtlDtls?"),
)

_OTHER_ID: Final = sequence(honoured("Id", text(35)), honoured("Sfx?", text(16)), informational_elements("Tp"))
_SECURITY: Final = sequence(honoured("ISIN?", ISIN), honoured("OthrId*", _OTHER_ID), informational_elements("Desc?"))

_NO_FACTOR: Final = "the ledger counts units or their original face amount"
_QUANTITY: Final = choice(
    honoured("Unit", NUMBER),
    honoured("FaceAmt", FACE_AMOUNT),
    refused("AmtsdVal", _NO_FACTOR, "DQUA"),
    honoured("DgtlTknUnit", Value("decimal", digits=30, decimals=29, is_signed=True)),
)
_PLACE_TYPE: Final = only("SfkpgPlcTp", codes("CUST ICSD NCSD SHHE"), "ICSD NCSD", _SAFEKEEPING, "DEPT")
_PLACE: Final = choice(
    refused("Id", _SAFEKEEPING, "DEPT"),
    informational_elements("Ctry"),
    _LEDGER,
    honoured("TpAndId", sequence(_PLACE_TYPE, honoured("Id", BIC))),
    honoured("Prtry", sequence(informational_elements("Tp"), honoured("Id?", text(35)))),
)
_SETTLEMENT_QUANTITY: Final = honoured(
    "SttlmQty", choice(honoured("Qty", _QUANTITY), refused("OrgnlAndCurFace", _NO_FACTOR, "DQUA"))
)
_QUANTITY_AND_ACCOUNT: Final = sequence(
    _SETTLEMENT_QUANTITY,
    refused("DnmtnChc?", _BOOK_ENTRY, "PHYS"),
    informational_elements("AcctOwnr?"),
    _ACCOUNT,
    _CASH_ACCOUNT,
    honoured("SfkpgPlc?", sequence(honoured("SfkpgPlcFrmt?", _PLACE), informational_elements("LEI?"))),
    refused("QtyBrkdwn*", "the ledger does not track lots"),
)

FINANCING_TYPES: Final = "BSBK COLI COLO REPU RVPO SBBK SBRE SECB SECL SLRE TRPO TRVO"
"""Transaction types of securities loans, repos, buy-sell-backs and collateral."""
_DELIVERY_TYPES: Final = (
    f"{FINANCING_TYPES} BIYI BYIY CLAI CNCB CONV CORP ETFT FCTA INSP ISSU NETT NSYN OWNE OWNI PLAC PORT REAL REDM RELE "
    "RODE SUBS SWIF SWIT SYND TBAC TRAD TURN"
)
_TRANSACTION_TYPE: Final = only(
    "Cd", codes(f"{_DELIVERY_TYPES} AUTO MKDW MKUP PAIR REDI"), _DELIVERY_TYPES, "it is not a plain delivery", "SETR"
)
_HOLD_REASON: Final = sequence(
    _coded("Cd", "PTYH", "CSDH CDEL CVAL", "only the instructing party holds and releases"),
    informational_elements("AddtlInf?"),
)
_PRIORITY: Final = only("Nmrc", Value(pattern="[0-9]{4}"), "0004", "instructions enter with the normal priority, 0004")
_ELIGIBILITY: Final = choice(honoured("Ind", BOOLEAN), refused("Prtry", _PROPRIETARY))
_MARKET_DECIDES: Final = "the market's rules decide whether it is netted"
_PARAMETERS: Final = sequence(
    honoured("HldInd?", sequence(honoured("Ind", BOOLEAN), honoured("Rsn*", _HOLD_REASON))),
    honoured("Prty?", choice(_PRIORITY, refused("Prtry", _PROPRIETARY))),
    honoured("SctiesTxTp", choice(_TRANSACTION_TYPE, informational_elements("Prtry"))),
    _coded(
        "SttlmTxCond*",
        "ASGN BPSS BUTC CLEN DIRT DRAW EXER EXPI FRCL KNOC NACT PENS RESI RHYP SHOR TRAN",
        "ADEA DLWM NOMC PHYS RPTO SPDL SPST TRIP UNEX",
        "every instruction is matched, settles by book entry before the cut-off, and can cause a market claim",
    ),
    only("PrtlSttlmInd?", codes("PART NPAR PARC PARQ"), "PART NPAR", "an instruction cannot choose a threshold"),
    informational_elements("BnfclOwnrsh?"),
    _coded("BlckTrad?", "BLPA", "BLCH", "it would settle in addition to its parent; allocate the parent instead"),
    honoured("CCPElgblty?", _ELIGIBILITY),
    informational_elements("DlvryRtrRsn?"),
    _coded("CshClrSys?", "GROS", "NETS", _MARKET_DECIDES, "CASY"),
    informational_elements("XpsrTp?"),
    _not_true("FxStgInstr?", _NO_EXCHANGE),
    informational_elements("MktClntSd?"),
    honoured("NetgElgblty?", _ELIGIBILITY),
    _coded("Regn?", "YREG", "NREG", "settlement always registers the receiver"),
    refused("RpTp?", "a repo is changed by its own operations"),
    _coded("LglRstrctns?", "NRST", "A144 RSTR", "restrictions belong to an instrument, not to an instruction"),
    honoured(
        "SctiesRTGS?", choice(only("Ind", BOOLEAN, "true 1", _MARKET_DECIDES, "RTGS"), refused("Prtry", _PROPRIETARY))
    ),
    informational_elements("SttlgCpcty?"),
    _coded("SttlmSysMtd?", "NSET", "YSET", "there is no alternative settlement system", "SETS"),
    informational_elements("TaxCpcty? StmpDtyTaxBsis?"),
    _not_true("Trckg?", "the ledger does not track lent securities"),
    _coded("AutomtcBrrwg?", "NBOR", "LAMI YBOR", "the ledger borrows no securities"),
    _not_true("LttrOfGrnt?", _BOOK_ENTRY, "PHYS"),
    only("RtrLeg?", BOOLEAN, _FALSE, "the return needs an instruction of its own"),
    _not_true("ModCxlAllwd?", "no third party can change or cancel an instruction"),
    only("ElgblForColl?", BOOLEAN, _FALSE, "settlement adds nothing to a collateral pool"),
    refused("DlvrgSctiesSubBalTp? RcvgSctiesSubBalTp? SctiesSubBalTp? CshSubBalTp?", "only free units settle"),
)

_DEPOSITORY: Final = sequence(
    honoured("Id", choice(honoured("AnyBIC", BIC), _NAME, honoured("Ctry", Value(pattern="[A-Z]{2,2}")), _LEDGER)),
    informational_elements("LEI? AltrnId? PrcgDt? PrcgId? AddtlInf?"),
)
_CHAIN: Final = sequence(
    honoured("Dpstry?", _DEPOSITORY),
    honoured("Pty1?", sequence(_PARTY, _ACCOUNT, informational_elements("PrcgDt? PrcgId? AddtlInf?"))),
    informational_elements("Pty2? Pty3? Pty4? Pty5?"),  # The participant's clients, which are in its own books.
)

_DIRECT: Final = "one amount moves directly between two accounts on the ledger"
_CASH_PARTY: Final = sequence(
    _PARTY,
    _CASH_ACCOUNT,
    refused("ChrgsAcct? ComssnAcct? TaxAcct?", _DIRECT, "CASH"),
    informational_elements("AddtlInf?"),
)
_CASH_PARTIES: Final = sequence(
    honoured("Dbtr?", _CASH_PARTY),
    refused("DbtrAgt?", _DIRECT, "CASH"),
    honoured("Cdtr?", _CASH_PARTY),
    refused("CdtrAgt? Intrmy?", _DIRECT, "CASH"),
)
_PAYMENT: Final = sequence(
    informational_elements("AcrdIntrstInd? StmpDtyInd? BrkrgAmtInd? RsrchFeeInd?"),
    honoured("Amt", AMOUNT),
    honoured("CdtDbtInd", codes("CRDT DBIT")),
    informational_elements("OrgnlCcyAndOrdrdAmt? FXDtls?"),
    honoured("ValDt?", _DAY),
)

_INSTRUCTION: Final = sequence(
    honoured("TxId", text(35)),
    honoured("SttlmTpAndAddtlParams", _TYPE),
    informational_elements("NbCounts?"),
    honoured("Lnkgs*", _LINK),
    honoured("TradDtls", _TRADE),
    honoured("FinInstrmId", _SECURITY),
    informational_elements("FinInstrmAttrbts?"),
    honoured("QtyAndAcctDtls", _QUANTITY_AND_ACCOUNT),
    honoured("SttlmParams", _PARAMETERS),
    refused("StgSttlmInstrDtls?", "there is no database of standing settlement instructions", "ICAG"),
    honoured("DlvrgSttlmPties?", _CHAIN),
    honoured("RcvgSttlmPties?", _CHAIN),
    honoured("CshPties?", _CASH_PARTIES),
    honoured("SttlmAmt?", _PAYMENT),
    informational_elements("OthrAmts?"),  # Components of the settlement amount.
    refused("DgtlNtwkFee? DgtlPmtSttlm?", "the only payment is SttlmAmt", "DMON"),
    informational_elements("OthrBizPties?"),
    refused("AddtlPhysOrRegnDtls?", _BOOK_ENTRY, "PHYS"),
    refused("SplmtryData*", _EXTENSION),
)

_CANCELLED: Final = choice(
    honoured("SctiesSttlmTxId", sequence(honoured("TxId", text(35)), _MOVEMENT)),
    refused("SctiesFincgTxId IntraPosMvmntId OthrTxId", "only a settlement instruction can be cancelled", "NRGN"),
)
_CANCELLED_TERMS: Final = sequence(
    honoured("FinInstrmId", _SECURITY),
    informational_elements("TradDt? SttlmDt"),
    _SETTLEMENT_QUANTITY,
    informational_elements("SttlmAmt? DgtlPmtSttlm? DlvrgSttlmPties? RcvgSttlmPties? Invstr?"),
)
_CANCELLATION: Final = sequence(
    honoured("AcctOwnrTxId", _CANCELLED),
    informational_elements("AcctSvcrTxId?"),
    honoured("MktInfrstrctrTxId?", text(35)),
    informational_elements("PrcrTxId? NonceId? AcctOwnr?"),
    _ACCOUNT,
    honoured("TxDtls?", _CANCELLED_TERMS),
    informational_elements("CxlRsn? FxCxl?"),
    refused("SplmtryData*", _EXTENSION),
)

INCOMING: Final[dict[str, Group]] = {
    "sese.023": sequence(honoured("SctiesSttlmTxInstr", _INSTRUCTION)),
    "sese.020": sequence(honoured("SctiesTxCxlReq", _CANCELLATION)),
}
"""The element table of each incoming message's ``Document``, by message type."""
