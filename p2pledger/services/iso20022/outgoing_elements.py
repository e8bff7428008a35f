"""The mandatory blocks of outgoing messages, and the limits of their elements that carry values from the ledger.

A ledger allows amounts and names that a message cannot hold. The tests validate the rest against the official schemas.
"""

from __future__ import annotations

from typing import Final

from p2pledger.services.iso20022.grammar import (
    AMOUNT,
    BIC,
    DATE,
    FACE_AMOUNT,
    ISIN,
    NUMBER,
    TIME,
    Group,
    Part,
    Value,
    codes,
    honoured,
    sequence,
    text,
)


def _at(path: str, *content: Part | Value) -> Part:
    """Define the nested elements of a path such as ``A/B/C``. ``content`` is the last one's value type or children.

    The elements may also have children that are not listed.
    """
    name, _, rest = path.partition("/")
    if rest:
        return honoured(name, sequence(_at(rest, *content), is_open=True))
    if content and isinstance(content[0], Value):
        return honoured(name, content[0])
    return honoured(name, sequence([each for each in content if isinstance(each, Part)], is_open=True))


_REFERENCE: Final = _at("AcctOwnrTxId", text(35))
_SECURITY: Final = _at("FinInstrmId/ISIN?", ISIN)
_QUANTITY: Final = _at("Unit?", NUMBER), _at("FaceAmt?", FACE_AMOUNT)
_DAY: Final = _at("Dt?", DATE), _at("DtTm?", TIME)
_ACCOUNT: Final = _at("SfkpgAcct?/Id", text(35)), _at("BlckChainAdrOrWllt?/Id", text(140))
_MOVEMENT: Final = _at("SctiesMvmntTp", codes("DELI RECE")), _at("Pmt", codes("FREE APMT"))
_PARTY: Final = _at("Pty1?", _at("Id/AnyBIC?", BIC), *_ACCOUNT)
_BALANCE: Final = (
    _SECURITY,
    _at("AggtBal/Qty/Qty?/Qty?", *_QUANTITY),
    _at("AvlblBal?/Qty/Qty?", *_QUANTITY),
    _at("NotAvlblBal?/Qty?", *_QUANTITY),
    _at("BalBrkdwn*/Qty/Qty?/Qty?", *_QUANTITY),
)
_POSTING: Final = _at(
    "TxDtls?",
    *_MOVEMENT,
    _at("PstngQty/Qty?", *_QUANTITY),
    _at("PstngAmt?/Amt", AMOUNT),
    _at("TradDt?/Dt?", *_DAY),
    _at("SttlmDt?/Dt?", *_DAY),
)
_POSTINGS: Final = _at(
    "FinInstrmDtls*",
    _SECURITY,
    _at("OpngBal?/OpngBal/Frst?/Qty?", *_QUANTITY),
    _at("ClsgBal?/ClsgBal/Fnl?/Qty?", *_QUANTITY),
    _at("Tx*", _REFERENCE, _POSTING),
)
_STATEMENT: Final = _at("Pgntn"), _at("StmtGnlDtls"), *_ACCOUNT
_DETAILS: Final = _at(
    "TxDtls?",
    *_ACCOUNT,
    _SECURITY,
    _at("SttlmQty/Qty?", *_QUANTITY),
    _at("SttlmAmt?/Amt", AMOUNT),
    _at("SttlmDt/Dt?", *_DAY),
    _at("TradDt?/Dt?", *_DAY),
    *_MOVEMENT,
)
_MESSAGES: Final = {
    "sese.024": _at("SctiesSttlmTxStsAdvc", _at("TxId", _REFERENCE), _DETAILS),
    "sese.025": _at(
        "SctiesSttlmTxConf",
        _at("TxIdDtls", _REFERENCE, *_MOVEMENT),
        _at("TradDtls", _at("TradDt?/Dt?", *_DAY), _at("SttlmDt?/Dt?", *_DAY), _at("FctvSttlmDt/Dt?", *_DAY)),
        _SECURITY,
        _at("QtyAndAcctDtls", _at("SttldQty/Qty?", *_QUANTITY), *_ACCOUNT),
        _at("SttlmParams/SctiesTxTp"),
        _at("DlvrgSttlmPties?", _PARTY),
        _at("RcvgSttlmPties?", _PARTY),
        _at("SttldAmt?/Amt", AMOUNT),
    ),
    "sese.027": _at("SctiesTxCxlReqStsAdvc", _at("CxlReqRef", text(35)), _at("PrcgSts")),
    "semt.002": _at(
        "SctiesBalCtdyRpt", *_STATEMENT, _at("BalForAcct*", *_BALANCE), _at("SubAcctDtls*/BalForSubAcct*", *_BALANCE)
    ),
    "semt.017": _at("SctiesTxPstngRpt", *_STATEMENT, _POSTINGS, _at("SubAcctDtls*", _POSTINGS)),
}

OUTGOING: Final[dict[str, Group]] = {message: sequence(root) for message, root in _MESSAGES.items()}
"""The element table of each outgoing message's ``Document``, by message type."""
