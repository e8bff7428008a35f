"""Translates between the model's names and a ledger's, and writes a side in the format of each interface."""

from datetime import date, timedelta
from decimal import Decimal

from p2pledger.primitives.chain.transactions import Issue, Open
from p2pledger.primitives.market.instructions import AuthoriseVenue, Instruct, Leg, Origin
from p2pledger.primitives.market.parties import AccountKind, OpenSubAccount, RegisterAccount, Tier
from p2pledger.primitives.names import asset_id, genesis_account_id, opened_account_id
from p2pledger.primitives.policies import Policy
from p2pledger.services.iso20022.schemas import write
from p2pledger.services.iso20022.settings import Settings
from p2pledger.services.iso20022.versions import INSTRUCTION
from tests.market.sides.books import AUTHORISING, MARKET_TOLERANCE, UNFUNDED
from tests.market.sides.model import OTC, VENUE, Terms, firm_of

FIRMS = "abc"
CALENDAR = "DAILY"
HOURS = {"opening_minute": "00:00", "settlement_minute": "20:00", "cut_off_minute": "21:00", "late": "move"}


def cash_text(cents):
    return str(Decimal(cents).scaleb(-2))


def _require_success(refusal):
    assert not refusal, refusal


class Market:
    """A ledger with three firms and a venue. ``today`` is the ledger's number of the model's day 0.

    A subclass has ``client``, ``ledgers``, ``public_key``, ``do``, ``send``, ``enter`` and ``pass_days``.
    Those that submit return the reason of a refusal, or "". Their ``signers`` are the model's names.
    """

    def __init__(self, parties, assets, today):
        self.parties, self.assets, self.today = parties, assets, today
        self.accounts = {name: genesis_account_id(party) for name, party in parties.items()}
        self.asset_names = {asset_id(text): name for name, text in assets.items()}

    async def set_up(self):
        keeper = self.parties["keeper"]
        calendar = {"name": CALENDAR, "zone": "UTC", "weekend": "", "holidays": "", **HOURS}
        calendar["cash_tolerances"] = f"{self.assets['cash']},{cash_text(MARKET_TOLERANCE)}"
        _require_success(await self.do("keeper", "set_calendar", by=keeper, **calendar))
        for security in "bond", "share":
            fields = {"asset": self.assets[security], "venue": self.parties[VENUE], "on": True}
            _require_success(await self.do("keeper", "set_venue", by=keeper, **fields))
        for firm in "ab":
            await self._open_accounts(firm)
        self.account_names = {account: name for name, account in self.accounts.items()}
        self.traders = [name for name in self.accounts if firm_of(name) in FIRMS]
        await self.fund()
        await self.authorise_venue()

    async def fund(self):
        funded = [self.accounts[name] for name in self.traders if name not in UNFUNDED]
        issues = [Issue(asset, account, 10**6) for asset in self.asset_names for account in funded]
        _require_success(await self.send(issues, *(name for name in self.parties if name.endswith("issuer"))))

    async def authorise_venue(self):
        authorities = [AuthoriseVenue(self.accounts[name], self.accounts[VENUE], True) for name in AUTHORISING]
        _require_success(await self.send(authorities, "a", "b"))

    async def _open_accounts(self, firm):
        main, keeper, policy = self.accounts[firm], self.accounts["keeper"], Policy.of(self.public_key(firm))
        _require_success(await self.send([Open(main, bytes(16), policy)], firm))
        second = self.accounts[f"{firm}:1"] = opened_account_id(main, bytes(16), policy.values())
        for account, kind in (main, AccountKind.OMNIBUS), (second, AccountKind.OWN):
            registration = RegisterAccount(account, main, keeper, Tier.BROKER, kind)
            _require_success(await self.send([registration], firm, "keeper"))
        for number in 1, 2:
            opening = OpenSubAccount(main, number.to_bytes(16), self.accounts[f"customer {firm}{number}"])
            _require_success(await self.send([opening], firm))
            self.accounts[f"{firm}/{number}"] = opening.id

    def text(self, account):
        return self.parties.get(account) or self.accounts[account].hex()

    def date(self, day):
        return date(1970, 1, 1) + timedelta(self.today + day)

    def isin(self, terms):
        return self.assets[terms.security].partition("@")[0]

    def read_terms(self, statement):
        legs = {self.asset_names[leg.asset]: leg for leg in statement.legs}
        payment = legs.pop("cash")
        ((security, delivery),) = legs.items()
        assert (payment.giver, payment.taker) == (delivery.taker, delivery.giver)
        accounts = self.account_names[delivery.giver], self.account_names[delivery.taker]
        dates = statement.trade_day - self.today, statement.line.settle_day - self.today
        return Terms(*accounts, delivery.amount, payment.amount, statement.line.reference, security, *dates)

    # Formats

    def venue_instruction(self, terms):
        seller, buyer = (self.accounts[name] for name in terms.accounts)
        delivery = Leg(seller, buyer, asset_id(self.assets[terms.security]), terms.quantity)
        payment = Leg(buyer, seller, asset_id(self.assets["cash"]), terms.cash)
        sender = self.accounts[VENUE], terms.common_reference.encode().ljust(16), Origin.VENUE, b""
        dates = self.today + terms.trade_date, self.today + terms.settlement_date
        return Instruct(*sender, terms.common_reference, *dates, CALENDAR, 0, 2, (delivery, payment))

    def term_fields(self, firm, terms):
        seller, buyer = map(self.text, terms.accounts)
        delivery = f"{seller},{buyer},{self.assets[terms.security]},{terms.quantity}"
        payment = f"{buyer},{seller},{self.assets['cash']},{cash_text(terms.cash)}"
        return {
            "counterparty": self._counterparty(firm, terms),
            "reference": terms.common_reference,
            "trade_day": str(self.date(terms.trade_date)),
            "settle_day": str(self.date(terms.settlement_date)),
            "legs": f"{delivery}; {payment}",
            **self.place_fields(terms.place),
        }

    def place_fields(self, place):
        return {"": {}, VENUE: {"venue": self.parties[VENUE]}, OTC: {"otc": True}}[place]

    def entry_fields(self, booking):
        firm, reference = booking.id
        fields = {"by": self.text(booking.sender), "own_reference": reference, **self.term_fields(firm, booking.terms)}
        return fields if booking.tolerance is None else {**fields, "tolerance": cash_text(booking.tolerance)}

    def blotter(self, booking):
        terms = booking.terms
        row = {
            "reference": booking.id.own_reference,
            "common_reference": terms.common_reference,
            "party": self.text(booking.account),
            "side": "sell" if booking.account == terms.seller else "buy",
            "counterparty": self._counterparty(booking.id.firm, terms),
            "trade_date": self.date(terms.trade_date),
            "settlement_date": self.date(terms.settlement_date),
            "instrument": self.assets[terms.security],
            "quantity": terms.quantity,
            "amount": cash_text(terms.cash),
            "currency": self.assets["cash"],
            "place_of_trade": self._place_text(terms) or "",
        }
        return f"{','.join(row)}\n{','.join(map(str, row.values()))}\n"

    def fix_accounts(self, firm):
        return {name: self.text(name) for name in self.traders if firm_of(name) == firm}

    def send_fix_report(self, trader, booking):
        terms = booking.terms
        side = {
            "Side": 2 if booking.account == terms.seller else 1,
            "NoPartyIDs": [{"PartyID": self._counterparty(booking.id.firm, terms), "PartyRole": 17}],
            "Account": booking.account,
            "GrossTradeAmt": cash_text(terms.cash),
        }
        trader.trade(
            booking.id.own_reference,
            side,
            TrdMatchID=terms.common_reference or None,
            Symbol=self.assets[terms.security],
            LastQty=terms.quantity,
            LastPx=f"{Decimal(terms.cash) / 100 / terms.quantity:.6f}",
            TradeDate=self.date(terms.trade_date),
            SettlDate=self.date(terms.settlement_date),
            SettlType=None,
            LastMkt=self._place_text(terms),
        )

    def sese_023(self, booking):
        terms = booking.terms
        sells = booking.account == terms.seller
        movement = {"SctiesMvmntTp": "DELI" if sells else "RECE", "Pmt": "APMT"}
        market_type = "EXCH" if terms.place == VENUE else "OTCO"
        place = {"PlcOfTrad/MktTpAndId": {"Id/Desc": self._place_text(terms), "Tp/Cd": market_type}}
        content = {
            "TxId": booking.id.own_reference,
            "SttlmTpAndAddtlParams": {**movement, "CmonId": terms.common_reference or None},
            "TradDtls": {
                **(place if terms.place else {}),
                "TradDt/Dt/Dt": str(self.date(terms.trade_date)),
                "SttlmDt/Dt/Dt": str(self.date(terms.settlement_date)),
            },
            "FinInstrmId/ISIN": self.isin(terms),
            "QtyAndAcctDtls": {"SttlmQty/Qty/Unit": terms.quantity, "SfkpgAcct/Id": booking.account},
            "SttlmParams/SctiesTxTp/Cd": "TRAD",
            "RcvgSttlmPties" if sells else "DlvrgSttlmPties": {
                "Dpstry/Id/NmAndAdr/Nm": "CSDC",
                "Pty1/Id/NmAndAdr/Nm": terms.buyer if sells else terms.seller,
            },
            "SttlmAmt": {"Amt": {"@Ccy": "CNY", "#": cash_text(terms.cash)}, "CdtDbtInd": "CRDT" if sells else "DBIT"},
        }
        return write(INSTRUCTION, {"SctiesSttlmTxInstr": content})

    def iso_settings(self):
        return Settings({name: self.text(name) for name in self.traders}, {"CNY": "ICBC"})

    def _place_text(self, terms):
        return {VENUE: self.parties[VENUE], OTC: "XOFF"}.get(terms.place)

    def _counterparty(self, firm, terms):
        return self.text(terms.account_of(terms.counterparty_of(firm)))
