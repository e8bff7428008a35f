"""A market with something of everything, for whoever looks at it: trades, one that fails, one that waits for the other
side, income, a contract, repos, a proposal, a regulatory order, and names that try to be more than names."""

from contextlib import closing
from datetime import UTC, datetime, timedelta
from functools import partial

from p2pledger import accept_risk, sync
from p2pledger.client.access.consortium import MemberPlan, load_genesis
from p2pledger.market.contracts.terms import Terms
from p2pledger.primitives.market.changes import SetParameter
from p2pledger.primitives.names import genesis_account_id
from p2pledger.services.iso20022.inbox import Inbox

BOND = "CND100000017@CSDC"
SHARE = "CNE100000007@CSDC"
CASH = "CNY@ICBC"
FUND = "中国工商银行股份有限公司－华泰柏瑞沪深300交易型开放式指数证券投资基金"
MARKUP = "<img src=x onerror=alert(1)>"
MEMBERS = (
    MemberPlan("CSRC", ("regulator",)),
    MemberPlan("CBIRC", ("regulator",)),
    MemberPlan(FUND, ("investor",)),
    MemberPlan(MARKUP, ("investor",)),
)


def play(cluster: sync.Cluster) -> None:
    """At the end it is the next morning: what was due at midnight has settled or failed."""
    ahead = timedelta(hours=2 * (datetime.now(UTC).hour >= 22))  # so that no midnight comes while the tests run
    today = (datetime.now(UTC) + ahead).date()
    cluster.advance(ahead)

    def day(later: int) -> str:
        return str(today + timedelta(days=later))

    ledger = cluster.ledger("broker-1")
    market = ledger.market

    def agree(
        reference: str, seller: str, buyer: str, units: int, price: str, settles: int, *, both: bool = True
    ) -> None:
        legs = [f"{seller},{buyer},{BOND},{units}", f"{buyer},{seller},{CASH},{price}"]
        fields = {"origin": "party", "reference": reference, "trade_day": day(0), "settle_day": day(settles)}
        for by, other in ((seller, buyer), (buyer, seller))[: 1 + both]:
            market.instruct(by=by, counterparty=other, tolerance=0, leg_count=2, legs=legs, **fields).check()

    for count in range(1, 6):
        ledger.trade("broker-1", "broker-2", BOND, 100 * count, price=f"{count}0125.50 {CASH}").check()
    ledger.transfer("broker-1", FUND, SHARE, 250_000).check()
    ledger.transfer("broker-2", MARKUP, SHARE, 1_000).check()
    agree("SETTLED-1", "broker-1", "broker-2", 500, "50627.50", 0)
    market.settle(by="broker-1", instruction="SETTLED-1").check()
    agree("SHORT-1", "broker-3", "broker-1", 1_500_000, "1518750.00", 0)
    agree("DUE-1", "broker-1", "broker-2", 700, "70878.50", 5)
    agree("2026/07 50%", "broker-4", "broker-2", 1, "101.25", 5)
    agree("UNMATCHED-1", "broker-1", "broker-2", 300, "30376.50", 6, both=False)
    legs = [f"broker-5,broker-6,{SHARE},40", f"broker-6,broker-5,{CASH},480"]
    terms_of_venue = {
        "origin": "venue",
        "reference": "VENUE-1",
        "trade_day": day(0),
        "settle_day": day(0),
        "tolerance": 0,
    }
    market.set_venue(by="CSDC", asset=SHARE, venue="VENUE-A", on=True).check()
    market.instruct(by="VENUE-A", leg_count=2, legs=legs, **terms_of_venue).check()
    [sent] = ledger.portal.call(partial(ledger.inner.client.instruction_list, reference="VENUE-1")).statement.lines
    digest = ledger.portal.call(ledger.inner.client.instruction, sent.line.id).statement.digest
    for side in ("broker-5", "broker-6"):
        market.affirm(account=side, instruction="VENUE-1", legs=digest).check()
    market.settle(by="broker-5", instruction="VENUE-1").check()
    income = {"asset": BOND, "kind": "interest", "money": CASH, "record_day": day(20), "payment_day": day(30)}
    with accept_risk("other-register"):
        market.announce_action(by="CCDC", per=100, amount=100, rate="3%", days=1, year_days=2, **income).check()
    terms = Terms.read(
        {
            "contractType": "PAM",
            "contractRole": "RPA",
            "statusDate": day(1),
            "currency": CASH,
            "initialExchangeDate": day(10),
            "maturityDate": day(10 + 3 * 365),
            "notionalPrincipal": "1000000",
            "nominalInterestRate": "3 %",
            "dayCountConvention": "30E360",
            "cycleAnchorDateOfInterestPayment": day(10 + 182),
            "cycleOfInterestPayment": "P6M",
            "gracePeriod": "P5D",
        }
    )
    market.agree_contract(by="broker-1", other="broker-2", terms=terms.encode()).check()
    frozen = {"party": "broker-4", "asset": SHARE, "quantity": "all", "document": "5a" * 32}
    market.order(authority="CSRC", approver="CBIRC", power="freeze", catches_later="on", **frozen).check()
    market.publish_value(by="CSDC", name=BOND, day=day(0), value="100").check()
    sides = {"by": "broker-5", "other": "broker-6", "money": CASH}
    margin = {"eligible": [f"{BOND},2%"], "publishers": ["CSDC"], "threshold": 500, "greatest_age": 30, "grace_days": 5}
    market.agree_repo_terms(**sides, **margin).check()
    repo = {"seller": "broker-5", "buyer": "broker-6", "asset": BOND, "money": CASH, "start_day": day(0)}
    market.open_repo(kind="pledged_repo", units=10_000, rate="1.8%", end_day=day(14), **repo).check()
    market.move_repo_margin(**sides, asset=CASH, amount=250).check()
    market.publish_value(by="CSDC", name=BOND, day=day(1), value="97").check()
    terms = {"security": BOND, "money": CASH, "quantity": 5_000, "expires_ms": "30d"}
    market.post_indication(by="broker-2", side="sell", price="100.875", **terms).check()
    asked = market.request_quotes(by="broker-4", side="buy", **terms).check()
    market.send_quote(
        by="broker-2", answers=asked.made, side="sell", price="100.9", **{**terms, "quantity": 50}
    ).check()
    venue = "VENUE-B" if "VENUE-B" in ledger.names().accounts else "VENUE-A"  # A small cluster has one.
    market.set_venue(by="CSDC", asset=BOND, venue=venue, on=True).check()
    market.set_book(venue=venue, symbol="GOV/17", security=BOND, money=CASH, tick="0.01", lot=1, timetable="").check()
    ledger.sell("broker-8", "GOV/17", 30, price="100.25", time_in_force="gtc", reference="ASK-1").check()
    ledger.buy("broker-7", "GOV/17", 10, price="100.30").check()
    market.halt_book(by=venue, book="GOV/17", on=True, reason="news pending").check()
    option = {"name": "yes", "changes": [SetParameter("due_per_block", 2_048).encode()]}
    ledger.do("propose", by="CCDC", title=f"Settle more in a block {MARKUP}", options=[option]).check()
    [proposal] = ledger.portal.call(ledger.inner.client.proposals).statement.lines
    ledger.do("cast_vote", by="CCDC", proposal=proposal.id, ranking=[1]).check()
    with closing(Inbox(cluster.directory, load_genesis(cluster.directory).network_id)) as inbox:
        for name in ("MSG-1", "MSG-2"):
            stored = inbox.receive(name.encode(), f"/incoming/{name}.xml")
            inbox.mark_failed(stored, name, genesis_account_id("broker-2"), "DSEC", f"there is no security {MARKUP}")
    cluster.advance(timedelta(days=1))
