"""The use of each field in each request: applied, descriptive, or else refused by name.

A field that can change an amount, a date or an owner is *applied*, or limited to the values that ask for nothing new.
A field that only *describes* is accepted and has no effect. Every other field is refused, a client's own included, and
a refused group stands for all its members.

``Name=number`` introduces a field that no code reads, and that ``tags.py`` therefore lacks.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from decimal import Decimal
from typing import Final, NamedTuple

from p2pledger.services.fix.gateway.field_names import REFUSED_FIELDS
from p2pledger.services.fix.message import DECIMAL
from p2pledger.services.fix.tags import Tag

_NAMES: Final = {tag.value: tag.name for tag in Tag}


def tags(words: str) -> frozenset[int]:
    """Return the tag numbers of space-separated field names. ``Name=number`` also registers a new field's name."""
    found = {int(number or Tag[name]): name for name, _, number in (word.partition("=") for word in words.split())}
    _NAMES.update(found)
    return frozenset(found)


def named(tag: int) -> str:
    return f"{_NAMES[tag]} ({tag:d})" if tag in _NAMES else f"tag {tag}"


tags(REFUSED_FIELDS)


class Choice(NamedTuple):
    """The supported values of a field. ``has`` tests a value, and ``words`` describes them for a refusal."""

    has: Callable[[str], bool]
    words: str


def _only(values: str) -> Choice:
    return Choice(frozenset(values.split()).__contains__, ", ".join(values.split()))


def _some_of(values: str) -> Choice:
    return Choice(lambda text: set(text.split(" ")) <= set(values.split()), ", ".join(values.split()))


def _except(values: str, words: str) -> Choice:
    refused = frozenset(values.split())
    return Choice(lambda text: text not in refused, words)


def _number(value: int) -> Choice:
    return Choice(lambda text: bool(DECIMAL.fullmatch(text)) and Decimal(text) == value, str(value))


class FieldTable:
    """The fields that one message type accepts: applied ones have an effect, and descriptive ones have none.

    Fields with ``choices`` are applied too. If ``is_open``, all unlisted fields are descriptive.
    """

    def __init__(
        self,
        applied: frozenset[int],
        choices: Mapping[int, Choice],
        descriptive: frozenset[int],
        *,
        is_open: bool = False,
    ) -> None:
        self.is_open = is_open
        self.applied = applied.union(map(int, choices))
        self.choices = {int(tag): choice for tag, choice in choices.items()}
        self.descriptive = descriptive - self.applied
        self.unchecked = (self.applied | self.descriptive).difference(choices)


# Descriptions

_OF_INSTRUMENTS: Final = tags(
    """NoSecurityAltID SecurityAltID SecurityAltIDSource SymbolPositionNumber=2957 Product ProductComplex=1227
    SecurityGroup=1151 CFICode UPICode=2891 SecuritySubType=762 MaturityMonthYear MaturityDate MaturityTime=1079
    SecurityStatus=965 CouponPaymentDate=224 Seniority=1450 ObligationType=1739 AssetGroup=2210 AssetClass=1938
    AssetSubClass=1939 AssetType=1940 AssetSubType=2735 NoSecondaryAssetClasses=1976 SecondaryAssetClass=1977
    SecondaryAssetSubClass=1978 SecondaryAssetType=1979 SecondaryAssetSubType=2741 NoAssetAttributes=2304
    AssetAttributeType=2305 AssetAttributeValue=2306 AssetAttributeLimit=2307 CouponType=1946 CouponRate=223
    TotalIssuedAmount=1947 CouponFrequencyPeriod=1948 CouponFrequencyUnit=1949 CouponDayCount=1950
    CouponOtherDayCount=2879 ConvertibleBondEquityID=1951 ConvertibleBondEquityIDSource=1952 LienSeniority=1954
    LoanFacility=1955 IssueDate=225 CreditRating=255 InstrRegistry=543 CountryOfIssue=470 StateOrProvinceOfIssue=471
    LocaleOfIssue=472 RedemptionDate=240 MinPriceIncrement MinPriceIncrementAmount=1146 ListMethod=1198
    BlockTradeEligibilityIndicator=2575 PositionLimit=970 NTPositionLimit=971 Issuer EncodedIssuerLen=348
    EncodedIssuer=349 FinancialInstrumentShortName=2737 FinancialInstrumentFullName=2714
    EncodedFinancialInstrumentFullNameLen=2715 EncodedFinancialInstrumentFullName=2716 SecurityDesc
    EncodedSecurityDescLen=350 EncodedSecurityDesc=351 SecurityXMLLen=1184 SecurityXML=1185 SecurityXMLSchema=1186
    Pool=691 CPProgram=875 CPRegType=876 NoEvents=864 EventType=865 EventDate=866 EventTime=1145 EventTimeUnit=1827
    EventTimePeriod=1826 EventMonthYear=2340 EventPx=867 EventText=868 EncodedEventTextLen=1578 EncodedEventText=1579
    DatedDate=873 InterestAccrualDate=874 NoInstrumentParties=1018 InstrumentPartyID=1019 InstrumentPartyIDSource=1050
    InstrumentPartyRole=1051 InstrumentPartyRoleQualifier=2378 NoInstrumentPartySubIDs=1052 InstrumentPartySubID=1053
    InstrumentPartySubIDType=1054 ShortSaleRestriction=1687 RefTickTableID=1787 InstrumentPricePrecision=2576
    SecurityReferenceDataSupplement=2962 DeliveryForm=668 PctAtRisk=869 NoInstrAttrib=870 InstrAttribType=871
    InstrAttribValue=872 FloatingRateIndexID=2731 FloatingRateIndexIDSource=2732 FloatingRateIndexCurveUnit=2730
    FloatingRateIndexCurvePeriod=2728 FloatingRateIndexCurveSpread=2729 NoReferenceDataDates=2746 ReferenceDataDate=2747
    ReferenceDataDateType=2748"""
)
_OF_SENDERS: Final = tags(
    """NoPartyIDs PartyID PartyIDSource PartyRole PartyRoleQualifier=2376 NoPartySubIDs PartySubID PartySubIDType
    AcctIDSource AccountType ClearingAccountType=1816 OwnerType=522 TransactTime Text EncodedTextLen EncodedText
    ComplianceID ComplianceText=2404 EncodedComplianceTextLen=2351 EncodedComplianceText=2352"""
)
_OF_PRICES: Final = tags(
    """YieldType=235 Yield YieldCalcDate=701 YieldRedemptionDate=696 YieldRedemptionPrice=697
    YieldRedemptionPriceType=698 Spread BenchmarkCurveCurrency=220 BenchmarkCurveCurrencyCodeSource=2950
    BenchmarkCurveName=221 BenchmarkCurvePoint=222 BenchmarkPrice=662 BenchmarkPriceType=663 BenchmarkSecurityID=699
    BenchmarkSecurityIDSource=761 PrevClosePx=140 CommType CommCurrency=479 CommCurrencyCodeSource=2922"""
)
"""The yield and spread fields, which only describe a price. ``orders.py`` refuses one that replaces a price."""
_OF_ORDERS: Final = tags(
    """ClOrdID SecondaryClOrdID OrderID SecondaryOrderID OrderRequestID=2422 ClOrdLinkID ListID IOIID
    TradeOriginationDate OrderCapacity OrderRestrictions CustOrderCapacity TradingCapacity=1815 SolicitedFlag
    ManualOrderIndicator CustDirectedOrder=1029 ReceivedDeptID=1030 CustOrderHandlingInst=1031
    OrderHandlingInstSource=1032 OrderOrigination=1724 ContraOrderOrigination=2882 OriginatingDeptID=1725
    ReceivingDeptID=1726 RoutingArrangmentIndicator=2883 ContraRoutingArrangmentIndicator=2884
    AffiliatedFirmsTradeIndicator=2525 ShortMarkingExemptIndicator=2102 ClearingFeeIndicator=635 PositionEffect
    CoveredOrUncovered=203 CancellationRights=480 MoneyLaunderingStatus=481 ExDestinationIDSource=1133
    ExDestinationType=2704 RegulatoryReportType=1934 TradeReportingIndicator=2524 NoOrderAttributes OrderAttributeType
    OrderAttributeValue NoTrdRegTimestamps=768 TrdRegTimestamp=769 TrdRegTimestampType=770 TrdRegTimestampOrigin=771
    TrdRegTimestampManualIndicator=2839 DeskType=1033 DeskTypeSource=1034 DeskOrderHandlingInst=1035
    InformationBarrierID=1727 NBBOEntryType=2831 NBBOPrice=2832 NBBOQty=2833 NBBOSource=2834 NoTrdRegPublications=2668
    TrdRegPublicationType=2669 TrdRegPublicationReason=2670"""
)
_OF_EXECUTIONS: Final = tags(
    """ExecID SecondaryExecID TradeID FirmTradeID=1041 TrdMatchID LastQty LastPx LastParPx=669 LastMkt LastCapacity
    AvgPx AvgParPx=860 AvgPxIndicator=819 AvgPxGroupID=1731 SecurityExchange MarketID MarketSegmentID=1300
    VenueType=1430 TradingSessionID TradingSessionSubID OrderQty OrdType PreviouslyReported MatchStatus MatchType=574
    NumDaysInterest AccruedInterestRate ClearingBusinessDate=715 TradeInputSource=578 MessageEventSource=1011
    ExecutionTimestamp=2749 RiskLimitCheckStatus=2343 RefRiskLimitCheckID=2334 RefRiskLimitCheckIDType=2335
    NoRegulatoryTradeIDs=1907 RegulatoryTradeID=1903 RegulatoryTradeIDSource=1905 RegulatoryTradeIDEvent=1904
    RegulatoryTradeIDType=1906 RegulatoryLegRefID=2411 RegulatoryTradeIDScope=2397 SettlCurrFxRateCalc=156"""
)
_OF_TRADES: Final = tags(
    """SecondaryTradeID=1040 SecondaryFirmTradeID=1042 SecondaryTradeReportID=818 SecondaryTradeReportRefID=881
    TradeRequestID=568 TradeLinkID=820 TradeNumber=2490 TotNumTradeReports=748 LastRptRequested UnsolicitedIndicator
    AsOfIndicator=1015 AnonymousTradeIndicator=2961 AlgorithmicTradeIndicator=2667 IntraFirmTradeIndicator=2373
    OffMarketPriceIndicator=1930 ExecMethod=2405 ConfirmationMethod=1927 VerificationMethod=1931
    RegulatoryTransactionType=2347 RegulatoryReportTypeBusinessDate=2869 VoluntaryRegulatoryReport=1935
    MultiJurisdictionReportingIndicator=2963 PublishTrdIndicator=852 TradePublishIndicator NoTrdRepIndicators=1387
    TrdRepPartyRole=1388 TrdRepIndicator=1389 ApplID=1180 ApplSeqNum=1181 ApplLastSeqNum=1350 MidPx=631
    PricePrecision=2349 LastUpdateTime=779 TZTransactTime=1132 ExDate=230 NoRootPartyIDs RootPartyID RootPartyIDSource
    RootPartyRole RootPartyRoleQualifier=2388 NoRootPartySubIDs RootPartySubID RootPartySubIDType SideExecID=1427
    SideTradeReportID=1005 SideTradeID=1506 SideFillStationCd=1006 SideLiquidityInd=1444 RptSeq=83 OrderDelay=1428
    OrderDelayUnit=1429 AggressorIndicator OddLot=575 LotType=1093 OrderCategory=1115 FirmTradeEventID=2418
    TradeInputDevice=579 OrderInputDevice=821 TimeBracket=943 TransBkdTime=483 ExchangeRule=825
    SideTradeReportingIndicator=2671 SideRiskLimitCheckStatus=2344 NoSideTrdRegTS=1016 SideTrdRegTimestamp=1012
    SideTrdRegTimestampType=1013 SideTrdRegTimestampSrc=1014 NoSideRegulatoryTradeIDs=1971 SideRegulatoryTradeID=1972
    SideRegulatoryTradeIDSource=1973 SideRegulatoryTradeIDEvent=1974 SideRegulatoryTradeIDType=1975
    SideRegulatoryLegRefID=2416 SideRegulatoryTradeIDScope=2398 OrdStatus Price StopPx ExecInst TimeInForce ExpireTime
    LeavesQty CumQty OrigCustOrderCapacity=1432 OrigOrdModTime PreTradeAnonymity SelfMatchPreventionID=2362
    SelfMatchPreventionInstruction"""
)
_OF_ALLOCATIONS: Final = tags(
    """SecondaryAllocID=793 AllocRequestID=2758 BookingRefID=466 AllocNoOrdersType NoOrders OrderAvgPx=799
    AvgPxPrecision=74 LegalConfirm=650 AutoAcceptIndicator=754 IndividualAllocID SecondaryIndividualAllocID=989
    FirmMnemonic=1729 AllocAcctIDSource=661 AllocCustomerCapacity=993 AllocPositionEffect=1047 AllocText
    EncodedAllocTextLen=360 EncodedAllocText=361 FirmAllocText=1732 EncodedFirmAllocTextLen=1733
    EncodedFirmAllocText=1734 NoNestedPartyIDs NestedPartyID NestedPartyIDSource NestedPartyRole
    NestedPartyRoleQualifier=2384 NoNestedPartySubIDs NestedPartySubID NestedPartySubIDType NoNested2PartyIDs=756
    Nested2PartyID=757 Nested2PartyIDSource=758 Nested2PartyRole=759 Nested2PartyRoleQualifier=2381
    NoNested2PartySubIDs=806 Nested2PartySubID=760 Nested2PartySubIDType=807 NoAllocRegulatoryTradeIDs=1908
    AllocRegulatoryTradeID=1909 AllocRegulatoryTradeIDSource=1910 AllocRegulatoryTradeIDEvent=1911
    AllocRegulatoryTradeIDType=1912 AllocRegulatoryLegRefID=2406 AllocRegulatoryTradeIDScope=2399"""
)
_OF_ALL: Final = _OF_INSTRUMENTS | _OF_SENDERS
_OF_DEALS: Final = _OF_ALL | _OF_PRICES | _OF_ORDERS

# Fields that are applied

_INSTRUMENT: Final = tags("Symbol SecurityID SecurityIDSource")
_BOOK: Final = _INSTRUMENT | tags("SecurityExchange")
_ACCOUNT: Final = tags("Account NoPartyIDs PartyID PartyRole")
_TARGETS: Final = tags("NoTargetPartyIDs TargetPartyID")
_AMOUNTS: Final = tags(
    "Currency SettlCurrency TradeDate SettlDate GrossTradeAmt NetMoney AccruedInterestAmt ContractMultiplier"
)

_SIDE: Final[dict[int, Choice]] = {Tag.Side: _only("1 2")}
_SECURITY: Final[dict[int, Choice]] = {
    Tag.SecurityType: _except(
        """OPT FUT OOF OOP OOC MLEG CDS IRS FWD FOR FXSPOT FXFWD FXSWAP FXNDF CFD TRS SWAPTION REPO FORWARD BUYSELL
        SECLOAN SECPLEDGE""",
        "a security: no derivative, currency or financing",
    ),
    Tag.Factor: _number(1),
    Tag.ContractMultiplier: _number(1),
    Tag.CurrencyCodeSource: _only("6"),
}
_DEAL: Final[dict[int, Choice]] = {
    **_SIDE,
    **_SECURITY,
    Tag.SettlCurrencyCodeSource: _only("6"),
    Tag.OffshoreIndicator: _only("0"),
    Tag.QtyType: _only("0"),
    Tag.ProcessCode: _only("0"),
    Tag.BookingType: _only("0"),
    Tag.CopyMsgIndicator: _only("N"),
    Tag.Commission: _number(0),
}
_ORDER: Final[dict[int, Choice]] = {
    **_DEAL,
    Tag.OrdType: _only("1 2"),
    Tag.TimeInForce: _only("0 1 3 4 6"),
    Tag.SelfMatchPreventionInstruction: _only("1 2"),
    Tag.HandlInst: _only("1 2"),
    Tag.ExecInst: _some_of("1 5 B"),  # Not held, held, OK to cross: matching on arrival satisfies each.
    Tag.SettlType: _only("0 1"),
    Tag.CashMargin: _only("1"),
    Tag.LocateReqd: _only("N"),
    Tag.ForexReq: _only("N"),
    Tag.MinQty: _number(0),
    Tag.StopPx: _number(0),
    Tag.DayBookingInst: _only("0"),
    Tag.BookingUnit: _only("0"),
    Tag.GTBookingInst: _only("0"),
    Tag.AuctionType: _only("0"),
    Tag.AuctionInstruction: _only("0"),
    Tag.ThrottleInst: _only("1"),
    Tag.TradePublishIndicator: _only("1"),
    Tag.PreTradeAnonymity: _only("N"),
    Tag.DuplicateClOrdIDIndicator: _only("N"),
    Tag.OrderAttributeType: _except("9", "an order that is not hidden"),
}
_POST_TRADE: Final[dict[int, Choice]] = {
    **{tag: choice for tag, choice in _DEAL.items() if tag not in (Tag.ContractMultiplier, Tag.Commission)},
    Tag.SettlType: _only("0 6 1 2 3 4 5 9"),
    Tag.PriceType: _only("1 2"),
    Tag.QtyType: _only("0 1"),
    Tag.TrdType: _only("0 1 22"),  # Regular, block, privately negotiated.
    Tag.MultiLegReportingType: _only("1"),
    Tag.SettlCurrFxRate: _number(1),
}
_TRADE: Final[dict[int, Choice]] = {
    **_POST_TRADE,
    Tag.TradeReportTransType: _only("0 1"),
    Tag.TradeReportType: _only("0 6"),
    Tag.ExecType: _only("0 F 4 H"),
    Tag.TradeHandlingInstr: _only("0 1 2"),  # A confirmation, or a report of two parties or of one.
    Tag.TradeAllocIndicator: _only("0 1"),
    Tag.MiscFeeBasis: _only("0"),  # An absolute amount.
}
_ALLOCATION: Final[dict[int, Choice]] = {
    **_POST_TRADE,
    Tag.Commission: _number(0),
    Tag.AllocTransType: _only("0"),
    Tag.AllocType: _only("1 2"),
    Tag.LastFragment: _only("Y"),
    Tag.ReversalIndicator: _only("N"),
}
_SELECTION: Final[dict[int, Choice]] = {**_SIDE, **_SECURITY, Tag.TargetPartyRole: _only("24")}
_OF_SELECTIONS: Final = _OF_ALL | tags("SecondaryClOrdID TargetPartyIDSource TargetPartyRoleQualifier=1818")
_MARKET_DATA: Final[dict[int, Choice]] = {
    **_SECURITY,
    Tag.SubscriptionRequestType: _only("0 1 2"),
    Tag.MDUpdateType: _only("0 1"),
    Tag.AggregatedBook: _only("Y"),
    Tag.MDImplicitDelete: _only("N"),
    Tag.MDEntryType: _only("0 1 2 4 5 7 8 B"),
    Tag.Scope: _only("1"),
    Tag.MDQuoteType: _only("1"),
    Tag.SettlType: _only("0 1"),
}

_NEW_ORDER: Final = FieldTable(
    _BOOK
    | _ACCOUNT
    | tags(
        """ClOrdID OrigClOrdID OrderID ExDestination Currency SettlCurrency OrderQty Price PriceType ExpireTime
        ExpireDate TradeDate SettlDate TransactTime"""
    ),
    _ORDER,
    _OF_DEALS,
)
_ABOUT_AN_ORDER: Final = _NEW_ORDER.applied | _NEW_ORDER.descriptive
"""The tags of an order's terms. They have no effect in a message that names the order by an identifier."""

TABLES: Final[Mapping[str, FieldTable]] = {
    "D": _NEW_ORDER,
    "G": _NEW_ORDER,
    "F": FieldTable(_INSTRUMENT | _ACCOUNT | tags("ClOrdID OrigClOrdID OrderID"), _SIDE, _ABOUT_AN_ORDER),
    "H": FieldTable(tags("ClOrdID OrderID OrdStatusReqID"), {}, _ABOUT_AN_ORDER, is_open=True),  # It changes nothing.
    "q": FieldTable(
        _BOOK | _ACCOUNT | _TARGETS | tags("ClOrdID MarketID"),
        {**_SELECTION, Tag.MassCancelRequestType: _only("1 7 8")},
        _OF_SELECTIONS,
    ),
    "AF": FieldTable(
        _BOOK | _ACCOUNT | _TARGETS | tags("MassStatusReqID"),
        {**_SELECTION, Tag.MassStatusReqType: _only("1 7 8")},
        _OF_SELECTIONS,
    ),
    "x": FieldTable(
        _BOOK | tags("SecurityReqID MarketID Currency"),
        {**_SECURITY, Tag.SecurityListRequestType: _only("0 4 5"), Tag.SubscriptionRequestType: _only("0")},
        _OF_ALL,
    ),
    "e": FieldTable(
        _BOOK | tags("SecurityStatusReqID MarketID Currency"),
        {**_SECURITY, Tag.SubscriptionRequestType: _only("0 1 2")},
        _OF_ALL,
    ),
    "V": FieldTable(_BOOK | tags("MDReqID MarketDepth NoMDEntryTypes NoRelatedSym Currency"), _MARKET_DATA, _OF_ALL),
    "AE": FieldTable(
        _INSTRUMENT
        | _ACCOUNT
        | _AMOUNTS
        | tags(
            """TradeReportID TradeReportRefID TrdMatchID LastQty LastPx LastMkt NoSides SideLastQty SideCurrency
            SideSettlCurrency SideGrossTradeAmt SettlCurrAmt Commission NoMiscFees MiscFeeAmt MiscFeeCurr"""
        ),
        _TRADE,
        _OF_DEALS | _OF_EXECUTIONS | _OF_TRADES | tags("MiscFeeType MiscFeeDesc=2713"),
    ),
    "J": FieldTable(
        _INSTRUMENT
        | _AMOUNTS
        | tags(
            """AllocID NoExecs ExecID TradeID Quantity AvgPx TotalAccruedInterestAmt TotNoAllocs NoAllocs AllocAccount
            AllocQty AllocPrice AllocAvgPx AllocNetMoney"""
        ),
        _ALLOCATION,
        _OF_DEALS | _OF_EXECUTIONS | _OF_ALLOCATIONS | tags("Account"),
    ),
}
