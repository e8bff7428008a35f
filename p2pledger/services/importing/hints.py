"""Words that suggest the meaning of a header or a cell, in the languages of the larger markets.

Unlike ``vocabulary.py``, a hint never decides how a file is read. It only leads to a proposal in a drafted mapping, and
only if the column's values agree. The patterns for headers are searched in the result of ``words_of``.
"""

from __future__ import annotations

import re
import unicodedata
from functools import lru_cache
from typing import Final

from p2pledger.services.importing.vocabulary import key_of

_MAX_HEADER_LENGTH: Final = 200


@lru_cache(1_024)
def words_of(header: str) -> str:
    """Return a header as lower-case words without accents: ``quantite totale`` for ``QuantitéTotale``."""
    spaced = re.sub(r"(?<=[a-z])(?=[A-Z])|(?<=[A-Z])(?=[A-Z][a-z]{2})", " ", header[:_MAX_HEADER_LENGTH])
    letters = unicodedata.normalize("NFC", re.sub("[\u0300-\u036f]", "", unicodedata.normalize("NFKD", spaced)))
    return " ".join(re.findall(r"[^\W_]+|[#%]", letters.casefold()))


QUANTITY: Final = re.compile(
    r"quantit|\bqty|\bqte\b|\bshares?\b(?! class| name)|\bunits\b|\bshs\b|\bvolume?\b|nominal|\bpar\b|holding|position$"
    r"|antal|anzahl|stuck|menge|bestand|anteile|cantidad|quantidade|titulos|\bmaara|liczba|ilosc|pocet"
    r"|数量|數量|股数|股數|份额|(?:股票|股份|证券)余额|持仓|口数|株数"
)
_HELD_PART: Final = r"availab|\bfree\b|pledg|block|frozen|(?:long|short) term|verfugbar|gesperrt|可用|可卖|冻结"
HELD_PART: Final = re.compile(_HELD_PART)
"""Matches a part of a position, which cannot exceed the whole."""
PART_OF_QUANTITY: Final = re.compile(
    rf"{_HELD_PART}|pending|loan|\blent\b|remain|order|prev|change|%|在途|剩余|库存|委托|今日|当日"
)
FILLED_QUANTITY: Final = re.compile(
    r"^(?:(?:qty|quantity|shares) )?(?:filled|executed)$|^(?:fill(?:ed)?|exec(?:uted)?) (?:qty|quantity|shares)$"
)
"""Matches the executed part of an order's quantity."""
FILL_PRICE: Final = re.compile(r"^(?=.*(?:price|\bpx\b))(?!.*(?:last|first|cost)).*(?:\bavg|average|\bfill|\bexec)")
"""Matches the price at which a whole order has traded. Outside a list of orders, an average may be a cost."""
PRICE: Final = re.compile(
    r"price|\bpx\b|\bnav\b|\bquote\b|\brate$|\bprix|\bcours\b|koers|\bkurs|preis|\bpris\b|prezzo|precio|preco|cotac"
    r"|\bcena|hinta|价|價|単価"
)
PART_PRICE: Final = re.compile(r"(?:last|first) (?:fill|exec)")
"""Matches the price of one of an order's fills."""
ORDER_PRICE: Final = re.compile(r"limit|\bstop|委托")
"""Matches a price that an order names, and at which it need not have traded."""
COST: Final = re.compile(
    r"cost|\bbasis|average|\bavg|purchase|book|prev|change|limit|\bstop|strike|einstand|revient|成本|买入|保本|取得|委托"
)
"""Matches a price or a value that is not the present one of a holding."""
RATE: Final = re.compile(
    r"\bfx\b(?! fee)|\bexch(?:ange)? rate|conversion rate|wechselkurs|devisenkurs|wisselkoers"
    r"|valutakurs|va(?:xl|xel)\w*kurs|vekslingskurs|taux de change|cambio|汇率|為替"
)
AMOUNT: Final = re.compile(
    r"amount|\bamt|total|totaal|value|\bnet|proceeds|consideration|money|\bcost\b|\bcash\b|montant|valeur|betrag|wert"
    r"|bedrag|waarde|belop|belob|summa|varde|import[eo]|controvalore|\bvalor|kwota|wartosc|金额|金額|发生额|市值|代金|評価額"
)
NET_AMOUNT: Final = re.compile(r"\bnet|total|totaal|gesamt|settle|发生|清算|收付|受渡")
_FEE: Final = (
    r"\bfees?\b|commis|\bcomm\b|brokerage|\bcosts\b|charges?\b|\btax|\blevy|\bduty|\bstamp|\bgst\b|\bvat\b|gebuh?e?h?r"
    r"|entgelt|spesen|steuer|provision|frais|courtage|kurtasje|avgift|kosten|belasting|spese|comisi|corretagem|prowizja|[费税費稅]|佣金|手数料"
)
FEE: Final = re.compile(_FEE)
CHARGE: Final = re.compile(
    r"^(?!.*(?:price|after|before|incl|excl|net of|less|plus|pre ?tax|proceeds|value|profit|gain|cumul|ytd|rate|%"
    rf"|percent|\bbps\b|\blot|nach|inkl|[含价率]|(?<![费税])金额)).*(?:{_FEE})"
)
"""Matches the header of a fee or a tax, but not that of an amount which includes one."""
INTEREST: Final = re.compile(r"accr|stuckzins|coupon couru|rateo|应计利息")
RESULT: Final = re.compile(
    r"balance|saldo|solde|余额|残高|\bpn?l\b|\bp l\b|profit|gain|\bloss|result|reali[sz]ed|\bbasis\b|\bmtm\b|yield"
    r"|\bbps\b|盈亏|%|clos(?:e|ing) price|剩余|库存|underlying|strike|multiplier"
)
"""Matches running balances, results and other numbers that no payment includes."""
RUNNING_TOTAL: Final = re.compile(r"^(?:total|running|cumulative) (?:shares|units|quantity)$")
TRADE_DATE: Final = re.compile(
    r"trade|trans|exec|\bfill|deal|activity|\brun\b|operat|negoci|handel|affars|ausfuhr|uitvoer|成交|交易|发生|約定"
)
SETTLEMENT_DATE: Final = re.compile(
    r"settle|\bsett\b|valu[et]|valeur|\bvalor|reglement|regolamento|liquida|likvid|oppgj|afwikkel|交收|交割|结算|受渡"
)
_ORDER_DATE: Final = r"order|\bplaced|submit"
ORDER_DATE: Final = re.compile(rf"^(?!.*(?:exec|\bfill)).*(?:{_ORDER_DATE})")
"""Matches the day on which an order was given. It may have been filled days later."""
OTHER_DATE: Final = re.compile(
    rf"{_ORDER_DATE}|report|statement|print|open|expir|matur|acqui|\bas of|process|post|book|bokf|buchung|record"
    r"|^(?:date )?time$"
)
REFERENCE: Final = re.compile(
    r"^(?!.*(?:order|ordre|orig|related|prev|account|client|security|asset|product|instrument|exchange|market|price"
    r"|document|\brow\b))"
    r"(?:.*(?:trade|trans|exec|deal|fill|confirm|contract|ticket).*(?:\bid|\bref|\bno\b|\bnr\b|num|#)|id$|.*referen[cz]"
    r"|avrakningsnota$)"
)
IDENTIFIER: Final = re.compile(r"id$|\bref|\bno$|\bnr$|number|nummer|numero|#|[编序]号|番号")
SECURITY_CODE: Final = re.compile(
    r"symbol|simbolo|ticker|cusip|sedol|\bwkn\b|\bepic\b|^code$|(?:security|stock|instrument|asset|fund) (?:code|id)"
    r"|codigo de negoc|代码$(?<!股东代码)|代號|銘柄コード"
)
SIDE: Final = re.compile(
    r"side|type?\b|typ$|action|\bbuy|trans|activit|operat|\bsens\b|segno|tipo|art$|\bcode|操作|业务|标志|類|区分"
)
OWNER: Final = re.compile(
    r"account|\bacct|client|customer|owner|holder|portfolio|alloc|konto|depot|kunde|compte|\bconto|cuenta|\bconta\b"
    r"|\bdepa\b|rekening|portefeuille|dossier|[账帐][户号]|股东|客户|口座"
)
NO_OWNER: Final = re.compile(
    r"type|typ$|%|percent|weight|value|balance|amount|currency|devise|divisa|valuta|wahrung|order|ref|类[别型]"
)
"""Matches a header that only says something about the account."""
COUNTERPARTY: Final = re.compile(r"counter ?part|contrepartie|controparte|contrapart|motpart|tegenpartij")
STATE: Final = re.compile(
    r"stat(?:us|e|ut|o)\b|estado|\borig|related|cancel|void|storn|revers|annul|anula|makul|状态|撤"
)
OTHER_CURRENCY: Final = re.compile(
    rf"{_FEE}|price|kurs|quot|instrument|security|asset|local|\bbase|account|report|result|withh|[价費]"
)
"""Matches the header of a currency that is not the payment's."""
QUOTE_CURRENCY: Final = re.compile(r"price|kurs|quot|instrument|security|asset|local")
DIRECTION: Final = re.compile(r"^(?!.*(?:term|period|gain)).*(?:direction|\bside\b|\blong\b|\bshort\b|position|^l s$)")
"""Matches the header of a column that tells long positions from short ones. A tax lot's term has the same words."""
OTHER_SECURITY: Final = re.compile(r"underlying|basiswert|\bold\b|\bnew\b|prev")
OPTION_NAME: Final = re.compile(r"\b(?:call|put)\b.*\d|\d.*\b(?:call|put)\b|\d ?[CP]\b", re.IGNORECASE)
"""Matches the name of an option, whose row may have the ticker of its underlying."""
CASH_LINE: Final = re.compile(
    r"^(?!.*\b(?:ltd|limited|inc|corp|plc|ag|sa|nv|fund|fonds|etf|trust)\b)"
    r".*(?:\bcash\b|pending activity|liquidit|liquidez|guthaben|barbestand|especes|efectivo|kontanter|likvida"
    r"|现金|現金|預り金)"
)
"""Matches the name of a line of money among positions, but not that of a company or a fund."""

BUY: Final = re.compile(
    r"\b(?:buy|bought|bot|purchased?|kauf|achat|koop|aankoop|köpt?|kjøpt?|købt?|osto|acquisto|compra|kupno|nákup)\b|[买買]",
    re.IGNORECASE,
)
SELL: Final = re.compile(
    r"\b(?:sell|sold|sld|sale|verkauf|vente|verkoop|sälj|sålt|salg|solgt|myynti|vendita|venta|venda|sprzedaż|prodej)\b"
    r"|[卖賣売]",
    re.IGNORECASE,
)
_NOT_LIVE: Final = r"cancel|\bcxl|void|storn|revers|correct|annul|anula|makul|reject|[撤废]|冲正"
NO_LIVE_TRADE: Final = re.compile(_NOT_LIVE, re.IGNORECASE)
REINVESTMENT: Final = re.compile(
    r"reinvest|savings plan|sparplan|wiederanlage|herbeleg|récurrent|recurring", re.IGNORECASE
)
"""Matches an entry that is a purchase if its rows pay cash for units at a price."""
NO_PLAIN_TRADE: Final = re.compile(
    rf"{_NOT_LIVE}|short|cover|\bto (?:open|close)|opening|closing|option|future|\bcall\b|\bput\b|\bcfd|repo\b|forex"
    r"|\bfx\b|currency|back\b|融|回购|信用",
    re.IGNORECASE,
)
"""Matches an entry that may speak of buying or selling, but is no outright trade in a security."""
_CASH_EVENT: Final = re.compile(
    "coupon|(?:credit|debit)?interests?"
    "|(?:custody|account|management)?fees?|(?:withholding)?tax|(?:forex|fx)(?:credit|debit)"
    "|cash(?:deposit|withdrawal)|zinsen|(?:ein|aus)zahlung|ausschuettung|utdelning|utbytte|udbytte|osinko"
    "|.*(?:kaellskatt|kildeskatt?|quellensteuer|bronbelasting)|foreigntax(?:paid|withheld)?"
    "|(?:depot)?gebuehr(?:en)?|银行转(?:证券|存|取)|证券转银行|(?:红利|股息)入[账帐]|利息归本|股息红利税补缴"
)
"""Matches the lookup key of a statement's entry that moves no securities, although it may state the units held."""
_DIVIDEND: Final = re.compile(r"(?!.*(?:stock|share|scrip|reinv|action|aktie|aandel|azion|keuze|option)).*dividend")


def is_cash_event(text: str) -> bool:
    """Return whether an entry names a payment. A dividend may be paid in shares instead."""
    return bool(_CASH_EVENT.fullmatch(key_of(text)) or _DIVIDEND.match(words_of(text)))


def guess_side(text: str) -> tuple[str, int]:
    """Return the side that an entry such as ``Market buy`` names, and where that word ends; "" if it names none."""
    buys, sells = BUY.search(text), SELL.search(text)
    found = buys or sells
    if found is None or (buys and sells) or NO_PLAIN_TRADE.search(text) or len(text[: found.start()].split()) > 2:
        return "", 0
    return "buy" if buys else "sell", found.end()
