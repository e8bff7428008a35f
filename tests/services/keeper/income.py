"""Income on the notes of a pool, and votes on its keeper."""

import time

from p2pledger import accept_risk
from p2pledger.primitives.market.governance import CastVote, Option, Propose
from p2pledger.primitives.text.dates import DAY_MS, day_text
from tests.client.confidential.desk import BOND, CNY, A, B, C
from tests.polling import await_until


async def issue(desk):
    """Leave 100 units of the bond, all in notes: 67 of A and 33 of B."""
    ledger = desk.ledger
    for party, asset in ((A, BOND), (A, "CND100000017@CCDC"), (B, BOND), (C, BOND)):
        (await ledger.do("redeem", asset=asset, source=party, amount=10**6 - 100 * (party == A))).check()
    (await ledger.transfer(C, "CCDC", CNY, 50_000)).check()
    (await ledger.enter_pool(A, BOND, 100)).check()
    await ledger.lodge_tickets(B, BOND)
    (await ledger.transfer(A, B, BOND, 33, confidential=True)).check()


async def announce(desk, kind, amount, days):
    market, today = desk.ledger.market, time.time_ns() // 1_000_000 // DAY_MS
    dates = {"record_day": day_text(today + days), "payment_day": day_text(today + days + 7)}
    terms = {"by": "CCDC", "asset": BOND, "money": CNY, "per": "100", "amount": amount}
    with accept_risk("other-register"):  # The bond's other register is left out.
        action = (await market.announce_action(kind=kind, **terms, **dates)).check().made
    (await market.fund_action(action=action, money=CNY, amount=amount)).check()


async def logged(caplog, text, times=1):
    await await_until(lambda: caplog.text, lambda log: log.count(text) >= times, interval_s=0.05)


async def cash(desk, party):
    """Return a broker's income in notes, and in public."""
    return await desk.held(party, CNY), (await desk.ledger.holdings(party))[CNY] - 10**7


async def ask_in_public(desk, party, asset=BOND):
    """Wait until a holder has unpaid income, and have it paid in public. Return the amount."""
    await await_until(lambda: desk.own(party).confidential_income(party, asset), interval_s=0.1)
    return (await desk.own(party).confidential_income(party, asset, pay_in_public=True))[CNY]


async def enact(desk, *changes):
    ledger, voter = desk.ledger, desk.account("CSDC")
    made = Propose(voter, bytes(16), "A change", (Option("yes", tuple(each.encode() for each in changes)),))
    operations = [made, CastVote(voter, made.id, (1,))]
    (await ledger.client.transact(operations, *await ledger.signing(operations))).check()
    (await ledger.transfer(C, "CCDC", CNY, 1)).check()  # The next block enacts it.
