"""Own-side trades a second, on the ledger and on PostgreSQL: the row ``own-sides`` of bench_library.py.

Each of eight brokers sells bonds to the next. Both firms send their own side under a unique own reference. The system
matches the two by their terms, and settles delivery versus payment at once. Only settled trades count.

The ledger's sides come from one program, whose signing is part of the time. It calls ``enter_sides``, or ``each_of`` in
a release without that. ``python own_sides.py VALIDATORS SECONDS`` is that program.

PostgreSQL also writes postings, and commits durably.
It has no replica, signatures or Merkle tree, and checks no permission, limit, calendar or tolerance.
"""

from __future__ import annotations

import sys
import time
from collections import Counter
from collections.abc import Sequence
from decimal import Decimal
from pathlib import Path
from typing import Any, Final

import trio

import p2pledger
from p2pledger.primitives.errors import P2PLedgerError
from p2pledger.primitives.responses.open_trades import OpenTrades

_BROKERS: Final = [f"broker-{number}" for number in range(1, 9)]
_BOND, _CASH = "CND100000017@CSDC", "CNY@ICBC"
_TRADES_PER_CALL: Final = 2_000
_PRICES: Final = 9_973
_MAX_SETTLING_S: Final = 60.0
_SCHEMA: Final = """
CREATE TABLE balance (holder int, asset text, amount bigint CHECK (amount >= 0), PRIMARY KEY (holder, asset));
INSERT INTO balance SELECT holder, asset, 1e12 FROM generate_series(0, 7) holder, unnest('{bond,cash}'::text[]) asset;
CREATE TABLE side (
  number bigserial PRIMARY KEY, sender int, own_reference text, seller int, buyer int, security text,
  quantity bigint, price bigint, trade_date date, settlement_date date, counterpart bigint,
  UNIQUE (sender, trade_date, own_reference)
);
CREATE INDEX unmatched ON side (price, seller, buyer, security, quantity) WHERE counterpart IS NULL;
CREATE TABLE posting (holder int, asset text, side bigint, amount bigint, PRIMARY KEY (holder, asset, side));

CREATE FUNCTION book(account int, trade side) RETURNS void LANGUAGE plpgsql AS $$
DECLARE direction int := CASE account WHEN trade.buyer THEN 1 ELSE -1 END;
BEGIN
  UPDATE balance SET amount = amount + direction * trade.quantity WHERE (holder, asset) = (account, trade.security);
  UPDATE balance SET amount = amount - direction * trade.price WHERE (holder, asset) = (account, 'cash');
  INSERT INTO posting VALUES
    (account, trade.security, trade.number, direction * trade.quantity),
    (account, 'cash', trade.number, -direction * trade.price);
END $$;

CREATE FUNCTION instruct(selling int, is_buyer int, cash bigint) RETURNS void LANGUAGE plpgsql AS $$
DECLARE ours side := ROW(
  nextval('side_number_seq'), (selling + is_buyer) % 8, '', selling, (selling + 1) % 8, 'bond',
  1, cash, current_date, current_date, NULL
);
BEGIN
  ours.own_reference := 'T-' || ours.number;
  UPDATE side SET counterpart = ours.number WHERE number = (
    SELECT number FROM side
    WHERE counterpart IS NULL AND sender <> ours.sender
      AND (price, seller, buyer, security) = (ours.price, ours.seller, ours.buyer, ours.security)
      AND (quantity, trade_date, settlement_date) = (ours.quantity, ours.trade_date, ours.settlement_date)
    LIMIT 1 FOR UPDATE SKIP LOCKED
  ) RETURNING number INTO ours.counterpart;
  INSERT INTO side VALUES (ours.*);
  IF ours.counterpart IS NOT NULL THEN
    -- The lower account is locked first, so that no two trades deadlock.
    PERFORM book(least(ours.seller, ours.buyer), ours), book(greatest(ours.seller, ours.buyer), ours);
  END IF;
END $$;
-- Plans are made while the tables are empty, and would otherwise scan them when they are full.
ALTER DATABASE postgres SET enable_seqscan = off;
"""
_ONE_SIDE: Final = f"""
\\set seller random(0, 7)
\\set cash random(1, {_PRICES})
SELECT instruct(:seller, 0, :cash);
SELECT instruct(:seller, 1, :cash);
"""
TRADES_PER_COMMIT: Final = 50
_MANY_SIDES: Final = f"""
\\set cash random(1, {_PRICES})
SELECT count(instruct(n / 2 % 8, n % 2, :cash + n / 2)) FROM generate_series(0, {2 * TRADES_PER_COMMIT - 1}) n;
"""


def postgres_own_side_rate(programs: Path, seconds: float, *, in_batches: bool) -> float:
    """Return the best rate of several numbers of clients. A batch locks all accounts, so batches have one client."""
    from postgres_server import pgbench_rate, postgres_server  # A release's interpreter does not search this folder.

    with postgres_server(programs, _SCHEMA) as run:
        if in_batches:
            rate = TRADES_PER_COMMIT * pgbench_rate(run, _MANY_SIDES, seconds, (1,))
        else:
            rate = pgbench_rate(run, _ONE_SIDE, seconds)
        query = "SELECT (SELECT count(*) FROM posting) / 2.0 / count(*) FROM side"
        settled_share = float(run("psql", "--tuples-only", text=query))
    return rate * settled_share


async def open_real_time_market(ledger: p2pledger.Ledger) -> None:
    """Create the calendar RT, which settles at once at any time."""
    hours = {"utc_offset": "+00:00", "opening_minute": "00:00", "settlement_minute": "00:00", "late": "move"}
    (await ledger.do("set_calendar", by="CSDC", name="RT", cut_off_minute="24:00", real_time=True, **hours)).check()


async def _enter(ledger: p2pledger.Ledger, trades: Sequence[tuple[int, str, str, int]]) -> list[p2pledger.Outcome]:
    """Send both sides of each trade, which is its number, seller, buyer and price in cents."""
    today = time.strftime("%F", time.gmtime())
    shared = {"calendar": "RT", "trade_day": today, "settle_day": today}
    rows: list[dict[str, Any]] = [
        {"by": by, "own_reference": f"T-{number}", "seller": seller, "buyer": buyer, "amount": Decimal(cents) / 100}
        for number, seller, buyer, cents in trades
        for by in (seller, buyer)
    ]
    return await ledger.enter_sides(rows, security=_BOND, quantity=1, money=_CASH, **shared)


async def _cash_balances(cluster: p2pledger.Cluster, client: p2pledger.Client) -> Counter[str]:
    balances = Counter[str]()
    for name in _BROKERS:
        lines = (await client.holdings(cluster.consortium.account(name))).lines
        balances[name] = sum(line.free for line in lines if line.asset == p2pledger.asset_id(_CASH))
    return balances


async def ledger_own_side_rate(validators: int, seconds: float) -> float:
    """Send sides for ``seconds``, and wait until all have settled. No node keeps an index."""
    async with p2pledger.Cluster(validators, seed=7, index=False) as cluster:
        ledger = await cluster.ledger()
        await open_real_time_market(ledger)
        expected = await _cash_balances(cluster, ledger.client)
        count, began_s = 0, time.monotonic()
        while time.monotonic() < began_s + seconds:
            trades = []
            for number in range(count, count + _TRADES_PER_CALL):
                seller, buyer, cents = _BROKERS[number % 8], _BROKERS[(number + 1) % 8], 1 + number % _PRICES
                trades.append((number, seller, buyer, cents))
                expected.update({seller: cents, buyer: -cents})
            for outcome in await _enter(ledger, trades):
                outcome.check()
            count += _TRADES_PER_CALL
        deadline_s = time.monotonic() + _MAX_SETTLING_S
        for account in map(cluster.consortium.account, _BROKERS):
            while (await ledger.client.view(OpenTrades, "open_trades", account, "", b"", 1)).statement.lines:
                if time.monotonic() > deadline_s:
                    raise P2PLedgerError("some own-side trades have not settled")
        rate = count / (time.monotonic() - began_s)
        if await _cash_balances(cluster, ledger.client) != expected:
            raise P2PLedgerError("the brokers' cash differs from the sum of their trades")
        return rate


if __name__ == "__main__":
    print(trio.run(ledger_own_side_rate, int(sys.argv[1]), float(sys.argv[2])))
