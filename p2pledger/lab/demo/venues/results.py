"""Reads the day's results for one settlement model from the ledger, and checks its holdings and cycles."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from typing import NamedTuple

from p2pledger.client.api.client import Client
from p2pledger.lab.demo.venues import opening, plan
from p2pledger.lab.demo.venues.plan import MONEY, Way
from p2pledger.market.features.settlement.rows import InstructionRow, Settlement
from p2pledger.oversight.reports.liquidity import Credit, Ended, Figures, ObservedTrade, figures_of, nets_of
from p2pledger.primitives.names import asset_text


class Sent(NamedTuple):
    """A trade that was sent. ``took_ms`` is the time from sending it until its venue heard that its block is final."""

    trade: ObservedTrade
    identifier: bytes
    took_ms: int


@dataclass(frozen=True, slots=True)
class Failures:
    """The cost of the broker's default and the fund's late delivery.

    ``stopped`` counts trades that failed a pre-trade check.
    """

    stopped: int
    claims: int
    recovered: int
    losses: int
    penalties_paid: int


class Result(NamedTuple):
    figures: Figures
    failures: Failures
    findings: list[str]


async def result_of(client: Client, way: Way, seed: int, sent: Sequence[Sent], rows: Mapping[bytes, bytes]) -> Result:
    """Return the result of one settlement model. ``rows`` is the table of instructions."""
    failing, late = way.account(plan.FAILING), way.account(plan.LATE)
    losses = (await client.losses(way.market, failing)).statement
    penalties = (await client.penalties(late)).statement.lines
    ended = []
    for number, (trade, identifier, _) in enumerate(sent):
        row = InstructionRow.decode(rows[identifier])
        if row.settlement is Settlement.SETTLED:
            batch = row.irrevocable.height if way.closes else number
            ended.append(Ended(trade, row.entry.time_ms, row.final.time_ms, batch))
        elif not row.is_open:
            ended.append(Ended(trade, row.entry.time_ms, losses.ended_ms, -1, is_settled=False))
    figures = figures_of(ended, MONEY, await _credit(client, way))
    if not way.closes:
        # By the ledger's clock a gross trade takes no time. What its venue waits for is consensus.
        took_ms = sorted(each.took_ms for each in sent)
        figures = replace(
            figures, finality_p50_ms=took_ms[len(sent) // 2], finality_p99_ms=took_ms[len(sent) * 99 // 100]
        )
    failures = Failures(
        stopped=len(way.trades(seed)) - len(sent),
        claims=sum(line.claim for line in losses.lines),
        recovered=sum(line.recovered for line in losses.lines),
        losses=sum(line.loss for line in losses.lines),
        penalties_paid=sum(line.paid for line in penalties),
    )

    findings = []
    settled = [each.trade for each in ended if each.is_settled]
    if len(ended) != len(sent) or settled != [trade for batch in way.batches(seed) for trade in batch]:
        findings.append("the settled or ended trades differ from the expected ones")
    if figures.credit.used != figures.credit.freed:
        findings.append("credit is still in use")
    if way.closes and figures.cash_moved != await _cash_netted(client, way):
        findings.append("the nets of the cycles are not those of their trades")
    payments = [(failing, line.creditor, line.recovered) for line in losses.lines]
    payments += [(account, failing, gain) for account, gain in way.gains(seed).items()]
    payments += [(line.debtor, line.creditor, line.paid) for line in penalties]
    findings += await _wrong_holdings(client, way, seed, settled, payments)
    return Result(figures, failures, [f"{way.name}: {finding}" for finding in findings])


async def _credit(client: Client, way: Way) -> Credit:
    accounts = {way.account(trader) for trader in plan.TRADERS}
    lines = [
        line for line in (await client.limits()).statement.lines if line.asset == MONEY and line.account in accounts
    ]
    freed = sum(line.freed for line in lines)
    return Credit(freed + sum(line.used for line in lines), freed, sum(line.peak for line in lines))


async def _cash_netted(client: Client, way: Way) -> int:
    paid = 0
    for cycle in (await client.netting(way.market)).statement.cycles:
        lines = (await client.cycle_nets(way.market, cycle.number)).statement.lines
        paid += sum(line.net for line in lines if line.asset == MONEY and line.net > 0)
    return paid


async def _wrong_holdings(
    client: Client, way: Way, seed: int, settled: Sequence[ObservedTrade], payments: Sequence[tuple[bytes, bytes, int]]
) -> list[str]:
    """Return the holdings that are wrong.

    ``payments`` has the payer, payee and amount of the paid claims, gains and penalties.
    """
    due = opening.holdings(way, seed)
    due.update(nets_of(settled))
    for payer, payee, amount in payments:
        due.update({(MONEY, payer): -amount, (MONEY, payee): amount})
    findings = []
    for asset in (MONEY, plan.SHARE):
        held = {line.account: line.free + line.locked for line in (await client.holders(asset)).lines}
        for trader in plan.TRADERS:
            has, should = held.get(way.account(trader), 0), due[asset, way.account(trader)]
            if has != should:
                findings.append(f"{trader} holds {has} units of {asset_text(asset)}, not {should}")
    return findings
