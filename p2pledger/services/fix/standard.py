"""The built-in, tolerant dictionaries of FIX 4.4 and FIX 5.0 SP2: the session messages and those of the gateway.

In a layout, ``!`` marks a required field and ``Count( ... )`` a repeating group. ``4:`` or ``5:`` limits a name to one
version, and ``!4`` requires it in FIX 4.4 only. List every field that an application reads: a listed field is checked
for its format and cannot appear twice.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import cache
from typing import Final

from p2pledger.primitives.errors import BadConfiguration
from p2pledger.services.fix.codec import DATA_FIELDS
from p2pledger.services.fix.dictionary import FIX44, FIXT11, Dictionary, Layout, define_field
from p2pledger.services.fix.tags import Tag

_TYPES: Final = {
    "SEQNUM": """BeginSeqNo EndSeqNo MsgSeqNum NewSeqNo RefSeqNum LastMsgSeqNumProcessed NextExpectedMsgSeqNum
        HopRefID""",
    "LENGTH": "BodyLength SecureDataLen SignatureLength RawDataLength XmlDataLen EncodedTextLen MaxMessageSize",
    "INT": """EncryptMethod HeartBtInt RefTagID SessionRejectReason BusinessRejectReason SessionStatus ApplExtID
        AllocStatus AllocRejCode AllocType AllocNoOrdersType IndividualAllocRejCode TotNoAllocs CxlRejReason
        OrdRejReason ExecRestatementReason LastLiquidityInd PartyRole PartySubIDType NestedPartyRole
        NestedPartySubIDType RootPartyRole RootPartySubIDType TradeReportTransType TradeReportType
        TradeReportRejectReason TrdType TrdRptStatus MarketDepth MDUpdateType NumberOfOrders MassStatusReqType
        TotNumReports TotalAffectedOrders SecurityListRequestType SecurityRequestResult TotNoRelatedSym""",
    "QTY": "CumQty LastQty OrderQty Quantity AllocQty MinQty MaxFloor LeavesQty CashOrderQty DisplayQty MDEntrySize",
    "PRICE": "AvgPx LastPx Price StopPx AllocAvgPx AllocPrice MDEntryPx",
    "AMT": "Commission NetMoney AllocNetMoney GrossTradeAmt AccruedInterestAmt MiscFeeAmt",
    "CHAR": """CommType HandlInst LastCapacity OrdStatus OrdType Side TimeInForce AllocTransType ExecType MsgDirection
        CxlRejResponseTo PartyIDSource NestedPartyIDSource RootPartyIDSource OrderCapacity MatchStatus""",
    "BOOLEAN": """PossDupFlag PossResend GapFillFlag ResetSeqNumFlag TestMessageIndicator PreviouslyReported
        CopyMsgIndicator LastFragment AggressorIndicator LastRptRequested""",
    "UTCTIMESTAMP": "SendingTime OrigSendingTime HopSendingTime TransactTime ExpireTime",
    "LOCALMKTDATE": "SettlDate TradeDate ExpireDate",
}
"""The fields of each data type. All other fields are strings, or the counts of groups."""

_VALUES: Final = {
    Tag.HandlInst: "123",
    Tag.Side: "123456789ABCDEFGH",
    Tag.OrdType: "123456789ABCDEFGHIJKLMPQRS",
    Tag.TimeInForce: "0123456789ABC",
}
"""The allowed values of enumerated fields, in either FIX version. The application decides which of them it supports."""

_HEADER: Final = """BeginString! BodyLength! MsgType! SenderCompID! TargetCompID! MsgSeqNum! SendingTime!
    5:ApplVerID 5:ApplExtID 5:CstmApplVerID PossDupFlag PossResend OrigSendingTime LastMsgSeqNumProcessed
    SenderSubID SenderLocationID TargetSubID TargetLocationID OnBehalfOfCompID OnBehalfOfSubID OnBehalfOfLocationID
    DeliverToCompID DeliverToSubID DeliverToLocationID SecureDataLen SecureData XmlDataLen XmlData MessageEncoding
    NoHops( HopCompID HopSendingTime HopRefID )"""
_TRAILER: Final = "SignatureLength Signature CheckSum!"

_TEXT: Final = "Text EncodedTextLen EncodedText"
_PARTIES: Final = "NoPartyIDs( PartyID PartyIDSource PartyRole NoPartySubIDs( PartySubID PartySubIDType ) )"
_NESTED_PARTIES: Final = """NoNestedPartyIDs( NestedPartyID NestedPartyIDSource NestedPartyRole
    NoNestedPartySubIDs( NestedPartySubID NestedPartySubIDType ) )"""
_ROOT_PARTIES: Final = """5:NoRootPartyIDs( RootPartyID RootPartyIDSource RootPartyRole
    NoRootPartySubIDs( RootPartySubID RootPartySubIDType ) )"""
_INSTRUMENT: Final = """Symbol SecurityID SecurityIDSource SecurityType SecurityExchange Factor ContractMultiplier
    NoSecurityAltID( SecurityAltID SecurityAltIDSource )"""
_TARGETS: Final = "5:NoTargetPartyIDs( TargetPartyID TargetPartyIDSource TargetPartyRole )"
_ATTRIBUTES: Final = "5:NoOrderAttributes( OrderAttributeType OrderAttributeValue )"
_ENTRY: Final = "MDEntryPx MDEntrySize MDEntryDate MDEntryTime NumberOfOrders"
_ALLOCATIONS: Final = f"NoAllocs( AllocAccount IndividualAllocID {_NESTED_PARTIES} AllocQty )"
_REQUEST: Final = f"ClOrdID! SecondaryClOrdID Account {_PARTIES} {_INSTRUMENT} Side!"
_TERMS: Final = """OrderQty CashOrderQty Price StopPx Currency TimeInForce ExpireDate ExpireTime ExecInst HandlInst
    MinQty MaxFloor 5:DisplayQty OrderCapacity SettlType SettlDate TradeDate SettlCurrency PriceType QtyType CashMargin
    5:SelfMatchPreventionInstruction"""
_ORDER: Final = f"""{_REQUEST} TransactTime! OrdType! {_TERMS} LocateReqd ForexReq ExDestination {_ALLOCATIONS}
    NoTradingSessions( TradingSessionID TradingSessionSubID ) {_TEXT} Commission BookingType DayBookingInst BookingUnit
    GTBookingInst {_ATTRIBUTES} 5:CurrencyCodeSource 5:SettlCurrencyCodeSource 5:OffshoreIndicator 5:AuctionType
    5:AuctionInstruction 5:ThrottleInst 5:TradePublishIndicator 5:PreTradeAnonymity 5:DuplicateClOrdIDIndicator"""
_SIDE: Final = f"""SecondaryOrderID ClOrdID {_PARTIES} Account OrderCapacity Commission CommType NetMoney
    AccruedInterestAmt AccruedInterestRate ProcessCode SettlCurrAmt SettlCurrFxRate TradeAllocIndicator 5:BookingType
    5:SideLastQty 5:SideCurrency 5:SideSettlCurrency 5:SideGrossTradeAmt 5:AggressorIndicator
    NoMiscFees( MiscFeeAmt MiscFeeCurr MiscFeeType MiscFeeBasis ) NoAllocs( AllocAccount IndividualAllocID AllocQty )"""
_TRADE: Final = f"""TradeReportID!4 5:TradeID TradeReportTransType TradeReportType TradeReportRefID TrdType TrdMatchID
    ExecID {_ROOT_PARTIES} {_INSTRUMENT}"""

_MESSAGES: Final = {
    "0": "TestReqID",
    "1": "TestReqID!",
    "2": "BeginSeqNo! EndSeqNo!",
    "3": f"RefSeqNum! RefTagID RefMsgType SessionRejectReason {_TEXT}",
    "4": "GapFillFlag NewSeqNo!",
    "5": f"5:SessionStatus {_TEXT}",
    "A": """EncryptMethod! HeartBtInt! RawDataLength RawData ResetSeqNumFlag NextExpectedMsgSeqNum MaxMessageSize
        NoMsgTypes( RefMsgType MsgDirection ) TestMessageIndicator Username Password 5:NewPassword 5:SessionStatus
        5:DefaultApplVerID!""",
    "j": f"RefSeqNum RefMsgType! BusinessRejectRefID BusinessRejectReason! {_TEXT}",
    "D": f"{_ORDER} ProcessCode 5:CopyMsgIndicator",
    "F": f"OrigClOrdID!4 OrderID {_REQUEST} TransactTime! OrderQty CashOrderQty {_TEXT}",
    "G": f"OrigClOrdID!4 OrderID {_ORDER}",
    "H": f"OrderID OrdStatusReqID {_REQUEST.replace('ClOrdID!', 'ClOrdID!4')}",
    "8": f"""OrderID! ExecID! ExecType! OrdStatus! Side! LeavesQty! CumQty! AvgPx!4 SecondaryOrderID ClOrdID
        SecondaryClOrdID OrigClOrdID OrdStatusReqID SecondaryExecID ExecRefID 5:TrdMatchID OrdRejReason
        ExecRestatementReason Account {_PARTIES} {_INSTRUMENT} OrdType {_TERMS} LastQty LastPx LastMkt LastLiquidityInd
        5:AggressorIndicator GrossTradeAmt TransactTime CopyMsgIndicator MassStatusReqID TotNumReports
        LastRptRequested {_TEXT}""",
    "q": f"""ClOrdID! SecondaryClOrdID MassCancelRequestType! {_PARTIES.replace("No", "5:No", 1)} {_TARGETS}
        {_INSTRUMENT} 5:MarketID Side TransactTime! {_TEXT}""",
    "r": f"""ClOrdID SecondaryClOrdID OrderID! 5:MassActionReportID! MassCancelRequestType! MassCancelResponse!
        MassCancelRejectReason TotalAffectedOrders {_INSTRUMENT} Side TransactTime {_TEXT}""",
    "AF": f"MassStatusReqID! MassStatusReqType! {_PARTIES} {_TARGETS} Account {_INSTRUMENT} Side",
    "x": f"""SecurityReqID! SecurityListRequestType! 5:MarketID {_INSTRUMENT} Currency 5:CurrencyCodeSource
        SubscriptionRequestType {_TEXT}""",
    "y": f"""SecurityReqID!4 SecurityResponseID!4 SecurityRequestResult!4 TotNoRelatedSym LastFragment
        NoRelatedSym( {_INSTRUMENT} 5:MinPriceIncrement 5:LowLimitPrice 5:HighLimitPrice 5:TradingReferencePrice
        RoundLot MinTradeVol 5:PriceType Currency {_TEXT} )""",
    "e": f"SecurityStatusReqID! {_INSTRUMENT} Currency 5:CurrencyCodeSource SubscriptionRequestType! 5:MarketID",
    "f": f"SecurityStatusReqID {_INSTRUMENT} UnsolicitedIndicator SecurityTradingStatus HighPx LowPx {_TEXT}",
    "V": f"""MDReqID! SubscriptionRequestType! {_PARTIES.replace("No", "5:No", 1)} MarketDepth! MDUpdateType
        AggregatedBook Scope MDImplicitDelete 5:MDQuoteType NoMDEntryTypes( MDEntryType )
        NoRelatedSym( {_INSTRUMENT} 5:Currency 5:CurrencyCodeSource 5:SettlType )""",
    "W": f"MDReqID {_INSTRUMENT} NoMDEntries( MDEntryType {_ENTRY} )",
    "X": f"MDReqID NoMDEntries( MDUpdateAction MDEntryType {_INSTRUMENT} {_ENTRY} )",
    "Y": f"MDReqID! MDReqRejReason {_TEXT}",
    "9": f"OrderID! ClOrdID! OrigClOrdID!4 OrdStatus! CxlRejResponseTo! CxlRejReason Account TransactTime {_TEXT}",
    "AE": f"""{_TRADE} ExecType PreviouslyReported!4 LastQty!4 LastPx!4 LastMkt TradeDate!4 TransactTime!4 SettlType
        SettlDate PriceType QtyType MatchStatus CopyMsgIndicator 5:Currency 5:SettlCurrency 5:GrossTradeAmt
        MultiLegReportingType 5:TradeHandlingInstr 5:CurrencyCodeSource 5:SettlCurrencyCodeSource
        NoSides!4( Side! OrderID!4 {_SIDE} 4:Currency 4:SettlCurrency 4:GrossTradeAmt {_TEXT} )""",
    "AR": f"{_TRADE} ExecType!4 TrdRptStatus TradeReportRejectReason TransactTime 5:RejectText {_TEXT}",
    "J": f"""AllocID! AllocTransType! AllocType! RefAllocID AllocNoOrdersType!4
        NoOrders( ClOrdID OrderID SecondaryOrderID SecondaryClOrdID OrderQty )
        NoExecs( LastQty ExecID SecondaryExecID LastPx LastCapacity 5:TradeID )
        Side! {_INSTRUMENT} Quantity! AvgPx!4 Currency {_PARTIES} TradeDate! TransactTime SettlType SettlDate
        PriceType QtyType GrossTradeAmt NetMoney AccruedInterestAmt TotNoAllocs LastFragment {_TEXT}
        TotalAccruedInterestAmt BookingType ReversalIndicator 5:TrdType 5:MultiLegReportingType 5:CurrencyCodeSource
        5:OffshoreIndicator
        NoAllocs( AllocAccount AllocPrice AllocQty IndividualAllocID {_NESTED_PARTIES} AllocText Commission CommType
        AllocAvgPx AllocNetMoney ProcessCode SettlCurrency SettlCurrFxRate )""",
    "P": f"""AllocID! {_PARTIES} TradeDate TransactTime!4 AllocStatus! AllocRejCode AllocType {_TEXT}
        NoAllocs( AllocAccount AllocPrice IndividualAllocID IndividualAllocRejCode AllocText 5:AllocQty )""",
}


def _layout(words: Iterator[str], version: str) -> Layout:
    members: dict[int, Layout | None] = {}
    required = []
    for word in words:
        if word == ")":
            break
        group = _layout(words, version) if word.endswith("(") else None
        only, _, rest = word.removesuffix("(").rpartition(":")
        name, mark, required_in = rest.partition("!")
        if only in ("", version):
            members[Tag[name].value] = group
            if mark and required_in in ("", version):
                required.append(Tag[name].value)
    return Layout(members, tuple(required))


@cache
def standard_dictionary(begin_string: str) -> Dictionary:
    """Return the built-in dictionary for ``FIX44`` or ``FIXT11``."""
    if begin_string not in (FIX44, FIXT11):
        raise BadConfiguration(f"the FIX version {begin_string!r} is not supported", hint=f"Use {FIX44} or {FIXT11}")
    version = "4" if begin_string == FIX44 else "5"
    types = {Tag[name]: kind for kind, names in _TYPES.items() for name in names.split()}
    fields = {tag.value: define_field(types.get(tag, "STRING"), frozenset(_VALUES.get(tag, ""))) for tag in Tag}
    header, trailer = (_layout(iter(text.split()), version) for text in (_HEADER, _TRAILER))
    messages = {kind: _layout(iter(text.split()), version) for kind, text in _MESSAGES.items()}
    return Dictionary(begin_string, header, trailer, messages, fields, fields, DATA_FIELDS, is_tolerant=True)
