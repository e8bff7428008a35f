"""Checks after the last day, on a real node, that the first trade can still be found and cannot be entered again."""

from __future__ import annotations

import io
import shutil
from collections.abc import Awaitable, Callable, Iterable
from contextlib import closing
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any, Final

import trio

from p2pledger.client.access.consortium import Consortium
from p2pledger.client.api.client import Client
from p2pledger.client.api.reading.account_statement import account_statement
from p2pledger.client.api.reading.index import connect_index
from p2pledger.engine.directory.config import load_config
from p2pledger.engine.ledger.tables import Table
from p2pledger.lab.bench.progress import Progress
from p2pledger.lab.bench.year.business import Business, InstructedTrade
from p2pledger.lab.bench.year.nodes import join, running
from p2pledger.market.features.settlement.rows import InstructionRow, LegRow, Settlement
from p2pledger.market.index.past import Past
from p2pledger.market.proofs.record_proof import check_record
from p2pledger.oversight.reports.period import reading_at
from p2pledger.oversight.reports.trail.proof import (
    check_trail,
    provable_height,
    proved_period,
    proved_steps,
    records_of,
    write_records,
)
from p2pledger.oversight.reports.trail.replay import trail
from p2pledger.oversight.reports.trail.steps import Step
from p2pledger.oversight.reports.trail.subject import find_subject
from p2pledger.primitives.errors import P2PLedgerError
from p2pledger.primitives.market.instructions import Leg
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.text.dates import DAY_MS, day_text

_INDEX_WITHIN_S: Final = 1_800.0
_REPEATED_S: Final = 10.0


async def check_first_trade(
    directory: Path, scratch: Path, consortium: Consortium, business: Business, progress: Progress, has_retired: bool
) -> list[dict[str, Any]]:
    """Run the checks, and return a row for each.

    The new node uses the folder ``scratch``, which is deleted afterwards.
    """
    trade, found = business.first_trade, []
    assert trade is not None

    async def run(what: str, check: Callable[[], Awaitable[str]], *, twice: bool = False) -> None:
        progress.echo(f"checking: {what}")
        fault, first_s = await _timed(check)
        again_s = None
        if twice and not fault and first_s < _REPEATED_S:
            fault, again_s = await _timed(check)
        found.append({"check": what, "first_s": first_s, "again_s": again_s, "correct": not fault, "faults": fault})

    keypair = consortium.keypair(trade.buyer)
    async with (
        running(directory) as node,
        Client.connect("127.0.0.1", node.port, consortium.genesis, keypair, name=trade.buyer) as client,
    ):
        first = _FirstTrade(trade, client, directory)
        await run("the first trade, sent again, settles nothing", partial(first.send_again, business))
        if load_config(directory).index:
            await run("the index process starts", first.wait_for_index)
            await run("the first trade's record", first.record, twice=True)
            await run("its statement", first.statement, twice=True)
            await run("its audit trail", first.trail, twice=True)
            await run("the proof of its trail", first.trail_proof, twice=True)
            if has_retired:
                await run("the proof of its retired record", first.record_proof, twice=True)
        await run("a new node starts from the snapshot", partial(join, node, scratch, keypair))
    shutil.rmtree(scratch, ignore_errors=True)
    return found


async def _timed(check: Callable[[], Awaitable[str]]) -> tuple[str, float]:
    began_s = trio.current_time()
    try:
        fault = await check()
    except P2PLedgerError as error:
        fault = str(error)
    return fault, round(trio.current_time() - began_s, 3)


@dataclass(frozen=True, slots=True)
class _FirstTrade:
    """The checks of the first trade. Each returns a fault, or an empty string."""

    trade: InstructedTrade
    client: Client
    directory: Path

    async def send_again(self, business: Business) -> str:
        height = (await self.client.status()).final_height
        outcomes = await self.client.submit_and_wait(business.sign(self.trade.orders, height))
        return "" if all(outcome.code for outcome in outcomes) else "the ledger accepted an instruction again"

    async def wait_for_index(self) -> str:
        height = (await self.client.status()).final_height
        with trio.move_on_after(_INDEX_WITHIN_S):
            index = await connect_index(self.client)
            while True:
                if (await index.index_status()).height >= height:
                    return ""
                await trio.sleep(0.05)
        return "the index did not catch up"

    async def record(self) -> str:
        found = (await self.client.instruction(self.trade.sale.id)).statement.line
        is_right = (found.reference, found.settlement) == (self.trade.sale.reference, "settled")
        return "" if is_right else f"it shows {found.reference} as {found.settlement}"

    async def statement(self) -> str:
        sale, day = self.trade.sale, day_text(self.trade.sale.settle_day)
        leg = sale.legs[0]
        async with account_statement(self.client, leg.taker, day, day, asset=asset_text(leg.asset)) as found:
            amounts = [line.amount for line in found.lines() if line.reference == f"instruction {sale.reference}"]
            if found.unreconciled_balances:
                return "the statement does not add up"
        return "" if amounts == [leg.amount] else f"it lists {amounts} instead of {leg.amount}"

    async def trail(self) -> str:
        with closing(Past.beside(self.directory)) as past:
            read = reading_at(past, past.index.height, past.reader())
            return self._validate(trail(past, read, find_subject(read, self.trade.sale.id.hex(), "instruction", past)))

    async def trail_proof(self) -> str:
        with closing(Past.beside(self.directory)) as past, io.BytesIO() as file:
            read = reading_at(past, min(past.index.height, provable_height(past)), past.reader())
            subject = find_subject(read, self.trade.sale.id.hex(), "instruction", past)
            read, after = proved_period(past, read, subject, 0)
            write_records(file, records_of(past, read, subject, after))
            check_trail(file, past.genesis.hash)
            return self._validate(proved_steps(file))

    async def record_proof(self) -> str:
        sale = self.trade.sale
        proved = check_record(await self.client.record_proof(sale.id), self.client.genesis.hash).rows
        row = InstructionRow.decode(next(each.value for each in proved if each.key == sale.id))
        legs = [LegRow.decode(each.value) for each in proved if each.table is Table.LEGS and each.key[:32] == sale.id]
        if [Leg(leg.giver, leg.taker, leg.asset, leg.amount) for leg in legs] != list(sale.legs):
            return "it shows other legs"
        is_right = row.settlement is Settlement.SETTLED and row.final.time_ms // DAY_MS == sale.settle_day
        return "" if is_right else "it does not show the settlement on day 1"

    def _validate(self, steps: Iterable[Step]) -> str:
        """Return a fault unless the audit trail shows that the trade settled, and on which day."""
        days = {
            step.time_ms // DAY_MS
            for step in steps
            for change in step.changes
            for each in change.fields
            if (each.field, each.after) == ("settlement", "settled")
        }
        return "" if days == {self.trade.sale.settle_day} else "it does not show the settlement on day 1 alone"
