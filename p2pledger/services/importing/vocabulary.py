"""The English, German and Chinese words of back-office files: headers, sides, actions, currencies and units.

A word with two meanings is left out, so that it is refused and a mapping decides: C is Cancel in one system and Correct
in another, and M is a thousand on one desk and a million on the next.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from functools import lru_cache
from typing import Final, NamedTuple

from p2pledger.primitives.text.currencies import ISO_CURRENCIES
from p2pledger.primitives.text.typed_text import normalise_characters, normalise_column_name

DESCRIBES: Final = "describes"
"""The meaning of a column that can change no amount, date or owner."""
CHARGE: Final = "charge"
"""The meaning of a column of fees or taxes, which a net amount includes."""
DEBIT: Final = "debit"
CREDIT: Final = "credit"
"""The meanings of a statement's two columns of payments (``cash_columns.py``)."""
LOCAL_CODE: Final = "local_code"
"""The meaning of a column of instruments whose codes other tables may use in place of the ISIN."""
PLACE_OF_TRADE: Final = "place_of_trade"
OPTION: Final = "option"
COLUMN: Final = "column"
DESCRIPTION: Final = "description"
"""The ways in which a file states a row's place of trade (``places.py``)."""
UNITS: Final = "units"
FACE: Final = "face"
FACE_OR_UNITS: Final = "nominal"
"""The notations of a quantity. Many systems call a number of shares "nominal" too."""
PER_UNIT: Final = "unit"
PERCENT: Final = "percent"
NET: Final = "net"
GROSS: Final = "gross"
AMEND: Final = "amend"
CANCEL: Final = "cancel"
VOID: Final = "void"
"""The action that works like ``CANCEL``, except that the trade need not have been imported."""
STANDARD_CYCLE: Final = "standard"
"""The settlement date that follows from a trade's market (``cycles.py``)."""

_UMLAUTS: Final = str.maketrans({"ä": "ae", "ö": "oe", "ü": "ue"})


def key_of(word: str) -> str:
    """Return a word's lookup key, without letter case, spaces and punctuation.

    A text of symbols alone stays as it is.
    """
    return normalise_column_name(word).translate(_UMLAUTS) or word.strip()


def _words(**meanings: str) -> Mapping[str, str]:
    return {key_of(word): meaning for meaning, words in meanings.items() for word in words.split(",")}


def _headers(**meanings: str) -> Mapping[str, tuple[str, bool]]:
    """Return each header's meaning, and whether it is a first choice.

    The headers after a bar are second choices: they are merely descriptive if the table also has a first choice.
    """
    return {
        key_of(word): (meaning, not rank)
        for meaning, ranks in meanings.items()
        for rank, words in enumerate(ranks.split("|"))
        for word in words.split(",")
    }


_ISIN: Final = "ISIN, ISIN code, security ISIN, ISIN-Nr, ISIN代码, ISIN编码"
_INSTRUMENT: Final = (
    "instrument, security, security id, security code, asset, Wertpapier, Gattung, 证券代码, 债券代码, 股票代码, 证券"
)
_QUANTITY: Final = (
    "quantity, qty, nominal, nominal amount, nominal value, face, face value, face amount, par amount, shares, units, "
    "number of shares, no of shares, Stück, Stk, Stückzahl, Anzahl, Menge, Nominale, Nennwert, Nominalbetrag, "
    "Stück/Nominal, Stück/Nominale, Nominal/Stück, Nominale/Stück, 数量, 成交数量, 交易数量, 股数, 券面总额, 面额"
)
_CURRENCY: Final = "currency, ccy, cur, curr, currency code, Währung, Whg, Whrg, 币种, 货币, 币别"
_REGISTER: Final = "register, CSD, depository, place of settlement, PSET, Lagerstelle, 登记机构, 托管机构"
_PRICE: Final = (
    "price, px, unit price, trade price, clean price, Kurs, Preis, Ausführungskurs, "
    "价格, 成交价格, 成交价, 成交均价, 净价"
)
_PRICE_CURRENCY: Final = "price currency, price ccy, px ccy, Kurswährung, Preiswährung, 价格币种, 报价币种"
_INTEREST: Final = "accrued interest, accrued int, accrued, Stückzinsen, 应计利息总额 | 应计利息"
_ORDER_NUMBERS: Final = "order id, order no, Auftragsnummer, Auftrags-Nr, Ordernummer, 合同编号, 委托编号"
_CODES: Final = "local code, ticker, symbol, SEDOL, CUSIP, WKN"
_REMARKS: Final = (
    "#, no, nr, row, line, lfd Nr, Pos, 序号, comment, comments, remark, remarks, note, notes, narrative, description, "
    "Bemerkung, Bemerkungen, Kommentar, Notiz, Anmerkung, Beschreibung, 备注, 说明, 摘要"
)
_ABOUT_SECURITY: Final = (
    f"{_CODES}, CFI, asset class, security type, sector, coupon, maturity, maturity date, "
    "Kupon, Fälligkeit, 到期日, 票面利率, 证券类别"
)
_SECURITY_NAME: Final = (
    "name, security name, instrument name, security description, Bezeichnung, Wertpapiername, Wertpapierbezeichnung, "
    "Gattungsbezeichnung, 名称, 证券名称, 证券简称, 债券名称, 债券简称, 股票名称"
)

HEADERS: Final = {
    "parties": _headers(
        name="name, legal name, party, party name, firm, company, Firma, Firmenname, 名称, 机构名称, 参与者名称",
        roles="roles, role, Rolle, Rollen, 角色",
        country="country, country code, Land, Ländercode, Sitzland, 国家, 国家代码, 国别",
        lei="LEI, LEI code, legal entity identifier, LEI编码",
        sponsor="sponsor, 保荐机构",
        broker="broker, customer of, Depotbank, 经纪商",
        public_key="public key, öffentlicher Schlüssel, 公钥",
        describes=f"{_REMARKS}, address, city, contact, email, phone, BIC, Adresse, Ort, Telefon, 地址, 联系人, 电话",
    ),
    "instruments": _headers(
        instrument=f"{_ISIN} | {_INSTRUMENT}",
        register=_REGISTER,
        name=_SECURITY_NAME,
        issuer="issuer, Emittent, 发行人",
        decimals="decimals, decimal places, Nachkommastellen, Dezimalstellen, 小数位数",
        face_value="face value, par value, 面值",
        quoted_in="quoted in, quotation, quantity type, Notierungsart, 报价方式",
        describes=f"{_REMARKS}, {_ABOUT_SECURITY}",
        local_code=f"Valor, {_CODES}",
        currency=_CURRENCY,
        cfi="CFI, CFI code",
        ticker="ticker | symbol",
        mic="MIC",
        issue_size="issue size, 发行数量",
        issue_date="issue date, Emissionstag, Emissionsdatum, 发行日, 发行日期",
        maturity_date="maturity, maturity date, Fälligkeit, 到期日",
        governing_law="governing law, anwendbares Recht, 适用法律",
    ),
    "holdings": _headers(
        party="party, holder, owner, account, firm, Inhaber, Depot, Konto, 持有人, 账户, 账户名称",
        instrument=f"{_ISIN} | {_INSTRUMENT}",
        quantity=f"{_QUANTITY}, balance, opening balance, position, holding, Bestand, Anfangsbestand, Saldo, "
        "余额, 期初余额, 持仓数量, 持有数量",
        register=_REGISTER,
        price=f"market price, closing price, last price, Bewertungskurs, 市价, 最新价, 收盘价 | {_PRICE}",
        market_value="market value, Kurswert, Marktwert, 市值, 最新市值",
        accrued_interest=_INTEREST,
        currency=_CURRENCY,
        price_currency=_PRICE_CURRENCY,
        describes=f"{_REMARKS}, {_ABOUT_SECURITY}, {_SECURITY_NAME}, book value, as of, as of date, Stichtag, "
        "trade price, cost price, Ausführungskurs, Einstandskurs, 成交价格, 成交价, 成交均价, 成本价",
    ),
    "trades": _headers(
        reference="reference, ref, trade ref, trade reference, trade id, trade no, trade number, our ref, "
        "our reference, deal id, deal no, deal ref, ticket, ticket no, transaction id, transaction ref, Referenz, "
        "Referenznummer, Referenz-Nr, Ref-Nr, Geschäftsnummer, Geschäfts-Nr, Geschäftsreferenz, Belegnummer, Beleg-Nr, "
        "Abrechnungsnummer, 成交编号, 交易编号, 成交序号, 流水号, 交易流水号, 业务编号, 参考号 "
        f"| id, 编号, {_ORDER_NUMBERS}",
        trade_date="trade date, trade dt, trade day, deal date, transaction date, execution date, T/D, Handelstag, "
        "Handelsdatum, Schlusstag, Geschäftstag, Abschlussdatum, Abschlusstag, Ausführungstag, 成交日期, 交易日期, "
        "交易日, 成交日 | date, trade time, execution time, executed at, timestamp, Datum, Handelszeit, "
        "Ausführungszeit, 日期, 成交时间, 交易时间",
        settlement_date="settlement date, settle date, settle dt, sett date, settlement day, value date, S/D, ISD, "
        "intended settlement date, Valuta, Valutatag, Valutadatum, Wertstellung, Erfüllungstag, Abwicklungstag, "
        "Abwicklungsdatum, 结算日期, 结算日, 交收日期, 交收日, 交割日期, 交割日",
        seller="seller, seller name, selling party, deliverer, Verkäufer, 卖方, 卖出方, 卖方名称",
        buyer="buyer, buyer name, buying party, receiver, Käufer, 买方, 买入方, 买方名称",
        side="side, buy/sell, B/S, direction, Kauf/Verkauf, K/V, "
        "Richtung, Seite, 买卖方向, 交易方向, 方向, 买卖, 买/卖, 买卖标志, 买卖类别 "
        "| type, trade type, transaction, transaction type, Geschäftsart, 业务名称",
        kind="kind",
        party="party, firm, our firm, entity, legal entity, account, portfolio, fund, Mandant, Depot, Konto, Fonds, "
        "本方, 本方名称, 本方机构, 我方, 账户, 账户名称",
        counterparty="counterparty, counterparty name, cpty, cpty name, ctpy, contra, Kontrahent, Gegenpartei, "
        "Handelspartner, 对手方, 交易对手, 交易对手方, 对手方名称, 对方机构",
        instrument=f"{_ISIN} | {_INSTRUMENT}",
        register=_REGISTER,
        quantity=_QUANTITY,
        lot_size="lot size",
        price=_PRICE,
        dirty_price="dirty price, 全价",
        exchange_rate="exchange rate, Devisenkurs, 汇率",
        price_currency=_PRICE_CURRENCY,
        amount="net amount, net amt, net consideration, net proceeds, net money, settlement amount, settle amount, "
        "net cash, ausmachender Betrag, Nettobetrag, Abrechnungsbetrag, Endbetrag, "
        "结算金额, 交收金额, 清算金额, 发生金额 "
        "| amount, amt, consideration, cash amount, total amount, Betrag, Gegenwert, 金额, 成交金额, 交易金额",
        gross_amount="gross amount, gross consideration, principal, trade money, Kurswert, Bruttobetrag",
        accrued_interest=_INTEREST,
        charge_currency="charge currency",
        currency=f"{_CURRENCY}, settlement currency, settlement ccy, settle ccy, Abrechnungswährung, 结算币种",
        calendar="calendar, Kalender, 日历",
        action="action, Aktion, 操作, 操作类型",
        status="status, trade status, 状态, 成交状态, 交易状态",
        cancelled="cancelled, canceled, cancel flag, Storno, storniert, Stornokennzeichen, 撤销标志, 是否撤销",
        common_reference="common reference, common ref",
        place_of_trade="place of trade",
        replaces="replaces, original reference, original ref, orig ref, original trade id, previous reference, "
        "Ursprungsreferenz, Originalreferenz, ersetzt, 原成交编号, 原交易编号, 原编号",
        charge="charge, commission, comm, brokerage, fee, fees, charges, tax, stamp duty, levy, "
        "Provision, Courtage, Gebühr, Gebühren, Spesen, Steuer, Steuern, 佣金, "
        "手续费, 印花税, 过户费, 费用, total fees, total charges, Gesamtgebühren, 总费用, 费用合计",
        describes=f"{_REMARKS}, {_ABOUT_SECURITY}, {_SECURITY_NAME}, trader, desk, strategy, venue, exchange, market, "
        "MIC, yield, their ref, counterparty ref, entered by, Händler, Börse, Handelsplatz, Börsenplatz, "
        "time, Uhrzeit, Rendite, 交易员, 市场, 交易市场, 交易场所, 收益率, 到期收益率",
    ),
}
"""For each table, maps a header's lookup key to its meaning and whether it is a first choice for that meaning."""

ORDER_NUMBERS: Final = frozenset(map(key_of, _ORDER_NUMBERS.split(",")))
"""The headers of an order's number. All fills of the order share it, so it cannot tell a second fill from the first."""

VENUE_HEADERS: Final = frozenset(map(key_of, ("venue", "MIC", "Handelsplatz", "Börsenplatz", "交易场所")))
"""The descriptive headers that also give a side its place of trade. "Exchange" or "market" may mean the listing."""

VENUE_CURRENCIES: Final = {
    venue: currency
    for currency, venues in {
        "USD": "XNYS XNAS XNGS XNMS XNCM XASE ARCX BATS NYSE NASDAQ AMEX ARCA",
        "CAD": "XTSE XTSX TSX",
        "EUR": "XETR XFRA XGAT XPAR XAMS XBRU XLIS XMIL MTAA XMAD XHEL XWBO XDUB XETRA TRADEGATE "
        "XMSM XATH XSTU XMUN XDUS XHAM XBER XETA FRAA ETFP",
        "GBP": "XLON AIMX LSE",
        "MXN": "XMEX",
        "CZK": "XPRA",
        "HUF": "XBUD",
        "RON": "XBSE",
        "ISK": "XICE",
        "CHF": "XSWX",
        "SEK": "XSTO",
        "NOK": "XOSL",
        "DKK": "XCSE",
        "PLN": "XWAR",
        "INR": "XNSE XBOM NSE BSE",
        "JPY": "XTKS XJPX",
        "AUD": "XASX ASX",
        "NZD": "XNZE NZX",
        "BRL": "BVMF",
    }.items()
    for venue in venues.split()
}
"""Maps the larger exchanges, by their MICs (ISO 10383) and short names, to their home currencies."""

_ACTIONS: Final = _words(
    new="new, N, NEWM, NEWT, add, live, active, open, booked, confirmed, affirmed, matched, executed, filled, done, "
    "complete, completed, pending, settled, OK, "
    "neu, aktiv, offen, gebucht, bestätigt, ausgeführt, abgerechnet, abgewickelt, "
    "新增, 新建, 正常, 有效, 成交, 已成, 已成交, 已确认, 待结算, 已结算, 待交收, 已交收",
    amend="amend, amended, amendment, AMND, correct, corrected, correction, CORR, modify, modified, replace, rebook, "
    "rebooked, Korrektur, korrigiert, Änderung, geändert, Berichtigung, 更正, 已更正, 修改, 已修改, 更改",
    cancel="cancel, cancellation, CANC, CXL, delete, Storno, Stornierung, stornieren, 撤销, 取消, 冲正",
    void="void, voided, cancelled, canceled, deleted, storniert, gelöscht, 已撤销, 已撤, 已取消, 作废, 已作废",
)
_SIDES: Final = _words(
    buy="buy, B, BUYI, bought, purchase, Kauf, K, Ankauf, 买, 买入, 买进, 证券买入",
    sell="sell, S, sold, sale, Verkauf, V, 卖, 卖出, 证券卖出",
)
WORDS: Final = {
    "side": _SIDES,
    "kind": dict.fromkeys((*_SIDES, "trade"), "trade"),
    "quoted_in": _words(
        units="units, unit, shares, Stück, Stücknotiz, 股, 张, 份",
        face="face, face amount, FAMT, percent, Nennwert, Prozentnotiz, 面额",
    ),
    "action": _ACTIONS,
    "status": _ACTIONS,
    "cancelled": _words(new="no, N, false, 0, nein, 否", void="yes, Y, X, true, 1, ja, J, Storno, storniert, 是"),
}
"""For each column, maps a word's lookup key to its meaning."""

MINOR_UNITS: Final = {"GBp": "GBP", "ZAc": "ZAR", "ILa": "ILS", "USd": "USD", "USc": "USD", "EUr": "EUR", "EUc": "EUR"}
"""Maps the market-data code of a currency's hundredth, such as GBp, to the currency."""
CURRENCY_NAMES: Final = {
    "GBX": "GBp",
    "PENCE": "GBp",
    "ZAC": "ZAc",
    "ILA": "ILa",
    "USX": "USd",
    "EUX": "EUr",
    "€": "EUR",
    "EURO": "EUR",
    "欧元": "EUR",
    "£": "GBP",
    "英镑": "GBP",
    "US$": "USD",
    "美元": "USD",
    "RMB": "CNY",
    "人民币": "CNY",
    "HK$": "HKD",
    "港币": "HKD",
    "港元": "HKD",
    "日元": "JPY",
    "円": "JPY",
    "₹": "INR",
    "R$": "BRL",
    "A$": "AUD",
    "CA$": "CAD",
    "NZ$": "NZD",
}
CURRENCY_CODES: Final = frozenset({*ISO_CURRENCIES.split(), *MINOR_UNITS, "CNH"})
"""The codes that are currencies at the end of a header. Other words of three capitals, such as INT, may not be."""
CURRENCY_WORDS: Final = frozenset({"ALL", "TOP"})
"""The codes that are also English words: a currency in ``Paid (ALL)``, but not in ``FEES ALL``."""
_SYMBOLS: Final = {
    "$": ("", "USD", "AUD", "CAD", "HKD", "MXN", "NZD", "SGD", "TWD"),
    "¥": ("", "CNY", "CNH", "JPY"),
    "元": ("CNY", "CNH", "HKD", "TWD", "USD", "EUR", "JPY"),
    "人民币元": ("CNY", "CNH"),
    "P": ("GBp",),
}
_POWERS: Final = _words(
    **{"3": "000, 000s, k, thousand, thousands, Tsd, Tausend, 千", "4": "万", "8": "亿"},
    **{"6": "mm, mn, mio, million, millions, Millionen, 百万", "7": "千万", "9": "bn, billion, billions, Mrd"},
)
_FILLERS: Final = _words(
    count="in, of, Stk, St, Stück, Nom, nominal, shares, shs, units, pcs, 股, 张, 份, 株",
)
_TOKEN: Final = re.compile(r"[百千]?万|[千亿]|[^\s.,'/百千万亿€£$¥]+\$?|[^\s.,'/]")
LOTS: Final = re.compile(r"\blots?\b|\bcontracts\b|\bKontrakte\b|手(?![方续])", re.IGNORECASE)
SCALED: Final = re.compile(
    r"[百千万亿](?:元|股|张|份|美元|港元|欧元)|单位\W*[百千万亿手]|(?-i:\bT(?:EUR|USD|CHF)\b)|\bT€|(?<![\d,.])['€£$]000|\b000s\b"
    r"|(?:\bin|\b(?-i:[A-Z]{3})|[(€£$]) ?(?:thousands?|millions?|billions?|Tsd|Tausend|Mio|Millionen|Mrd|mn|bn)\b"
    r"|\bin (?:pence|cents?|lots|(?-i:GBp|GBX))\b",
    re.IGNORECASE,
)
"""Matches a title or note which says that numbers are not in whole units."""
MONEY: Final = re.compile(r"[元€£$]|\b[A-Z]{3,4}\b|(?i:amount|betr[aä]g|pence|cent)")
NOMINAL: Final = re.compile(r"nominal|face|\bpar\b|nennwert|面", re.IGNORECASE)
"""Matches the header of a quantity that is a nominal amount of money."""
QUANTITY_NOTATIONS: Final = {
    FACE: re.compile(r"^[^/]*(?:face|\bpar\b|nominal ?(?:amount|value|betrag)|nennwert|面)[^/]*$", re.IGNORECASE),
    FACE_OR_UNITS: NOMINAL,
    UNITS: re.compile(r"shares|units|stück|stk|股数", re.IGNORECASE),
}
"""Matches the headers that state the notation of a quantity. The first match counts."""
CLASSIFIER: Final = re.compile(r"status|\bstate\b|type|\btyp\b|kind|action|art$|状态|类型|业务", re.IGNORECASE)
"""Matches the header of a column that may say whether a row is a live trade."""
ORDER: Final = re.compile(r"\border|\blimit|auftrag|委托", re.IGNORECASE)
"""Matches a header that suggests a list of orders."""
UNFILLED: Final = _words(unfilled="new, live, active, open, pending, neu, aktiv, offen, 新建, 有效")
"""The statuses that mean "not settled" for a trade, but "not executed" for an order."""
EXECUTED: Final = _words(order="filled, 已成", order_or_trade="executed, done, ausgeführt, 成交, 已成交")
"""Maps the status of an execution to the kind of row that can have it."""
NOT_LIVE: Final = re.compile(
    r"cancel|void(?:ed)?\b|storn|revers(?:al|ed)\b|busted\b|rejected|已?(?:撤销|作废|冲正)|废单", re.IGNORECASE
)
"""Matches the beginning of a remark which says that its row is no live trade."""
CANCELLATIONS: Final = re.compile(r"\bcancel|\bvoid(?:ed)?\b|\bstorn|已?(?:撤销|作废|冲正)", re.IGNORECASE)
"""Matches a title, sheet name or remark which suggests that the rows are not new trades."""
OPEN_ORDERS: Final = re.compile(
    r"\W*(?:(?:open|pending|working|unfilled) orders|offene (?:orders|aufträge)|未成交(?:委托)?)\W*", re.IGNORECASE
)
"""Matches a title or a sheet's name which says that the rows have not been executed."""
TOTAL: Final = re.compile(
    r"(?P<part>\bsub-? ?totals?\b|zwischensumme|übertrag|小计)"
    r"|\b(?:grand )?totals?\b|\bsum\b|\b(?:gesamt|end)?(?:summe|ergebnis)\b|\b(?:ins)?gesamt\b|[合总共] *计|汇总",
    re.IGNORECASE,
)
UTC_OFFSETS: Final = {
    "Z": 0,
    "UTC": 0,
    "GMT": 0,
    "BST": 1,
    "CET": 1,
    "MEZ": 1,
    "CEST": 2,
    "MESZ": 2,
    "EST": -5,
    "EDT": -4,
    "HKT": 8,
    "SGT": 8,
    "JST": 9,
}
"""The UTC offsets of zone names, in hours. CST and IST are omitted, since each names several zones."""


class Unit(NamedTuple):
    """The unit that a header or a cell gives a number: its possible currencies, and a power of ten to multiply by.

    The first currency applies if nothing else names one; it is "" for a sign that several share.
    """

    currencies: tuple[str, ...] = ()
    power: int = 0


NO_UNIT: Final = Unit()


def factor_of(remark: str) -> int | None:
    """Return the factor that a match of ``SCALED`` states, such as 1,000; None for lots and minor currency units."""
    tokens = _TOKEN.findall(re.sub(r"\bT(?=EUR|USD|CHF|€)", "Tsd ", normalise_characters(remark)))
    ends = (key[start:] for key in map(key_of, tokens) for start in (0, 3))  # As in EURmn.
    power = next(filter(None, map(_POWERS.get, ends)), "2" * ("百" in remark))
    return 10 ** int(power) if power else None


@lru_cache(maxsize=256)
def unit_of(text: str) -> Unit | None:
    """Return the unit of a text such as ``EUR``, ``in Mio. €`` or ``万元``; None if it is not known."""
    currencies: list[tuple[str, ...]] = []
    powers: list[int] = []
    if LOTS.search(text):
        return None
    for token in _TOKEN.findall(re.sub(r"\bT(?=EUR|USD|CHF|€)", "Tsd ", normalise_characters(text))):
        if power := _POWERS.get(key_of(token)):
            powers.append(int(power))
        elif token in MINOR_UNITS or token.upper() in CURRENCY_NAMES:
            currencies.append((token if token in MINOR_UNITS else CURRENCY_NAMES[token.upper()],))
        elif token.upper() in _SYMBOLS:
            currencies.append(_SYMBOLS[token.upper()])
        elif key_of(token) in _FILLERS:
            continue
        elif re.fullmatch("[A-Z]{3}", token):
            currencies.append((token,))
        else:
            return None
    return None if currencies[1:] or powers[1:] else Unit(currencies[0] if currencies else (), sum(powers))
