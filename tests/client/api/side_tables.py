"""Own sides for ``enter_sides``, and a real-time market in which they settle."""

from datetime import UTC, datetime
from decimal import Decimal

from p2pledger.client.api.reading.block_contents import fetch_transactions
from tests.client.api.market_calls import BOND, CASH, bonds
from tests.polling import await_until

TODAY = datetime.now(UTC).date()
SHARED = {"security": BOND, "money": CASH, "trade_day": TODAY, "settle_day": TODAY, "calendar": "RT"}
HOURS = {"utc_offset": "+00:00", "opening_minute": "00:00", "settlement_minute": "00:00", "cut_off_minute": "24:00"}
CALENDAR = {"by": "CSDC", "name": "RT", "late": "move", "real_time": True, **HOURS}


def sale(number, by="broker-1", **more):
    terms = {"seller": "broker-1", "buyer": "broker-2", "quantity": 1, "amount": Decimal(100 + number) / 100}
    return {"by": by, "own_reference": f"T-{number}", **terms, **more}


def both_sides(count):
    return [sale(number, by) for number in range(count) for by in ("broker-1", "broker-2")]


async def market(cluster, member=""):
    (await (await cluster.ledger()).do("set_calendar", **CALENDAR)).check()
    return await cluster.ledger(member)


async def signed_of(ledger, outcomes):
    found = {}
    for height in {outcome.height for outcome in outcomes}:
        block = await fetch_transactions(ledger.client, ledger.client.genesis, await ledger.client.block(height))
        found |= {signed.id: signed for signed, _ in block}
    return [found[outcome.id] for outcome in outcomes]


async def settles(ledger, expected, who="broker-2"):
    async def has_units():
        return await bonds(ledger, who) >= expected

    await await_until(has_units)
    await ledger.read_barrier()
    assert await bonds(ledger, who) == expected
