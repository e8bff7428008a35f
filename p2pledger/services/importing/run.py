"""One run of an import: read, check, enter, reconcile."""

from __future__ import annotations

import fcntl
import os
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Mapping
from contextlib import ExitStack, asynccontextmanager, suppress
from dataclasses import replace
from decimal import Decimal
from functools import partial
from itertools import islice
from math import inf
from pathlib import Path
from typing import Any, Final

import trio

from p2pledger.client.access.remote import RemoteNetwork
from p2pledger.client.api.client import Client
from p2pledger.client.api.preparing.party_cache import PARTIES_PER_NAME, estimate_party_count
from p2pledger.engine.rpc.arguments import copy_signature
from p2pledger.engine.rpc.connection import ConnectionLost, TimedOut
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.names import asset_text
from p2pledger.services.importing.approvals import ApprovalSender
from p2pledger.services.importing.booking import reference_salt
from p2pledger.services.importing.cells import plain_reference
from p2pledger.services.importing.columns import TABLES
from p2pledger.services.importing.customers import warn_of_own_accounts
from p2pledger.services.importing.holdings import Holdings
from p2pledger.services.importing.instructions import Options
from p2pledger.services.importing.invitations import write_invitations
from p2pledger.services.importing.listings import propose_from_ledger
from p2pledger.services.importing.mapping import Format
from p2pledger.services.importing.market import Market, PartialMarket, Position
from p2pledger.services.importing.mismatches import note_mismatches
from p2pledger.services.importing.outcomes import CANCELLED, CANCELLING, PENDING, SETTLED
from p2pledger.services.importing.previews import preview_bookings
from p2pledger.services.importing.reading import Files, stage
from p2pledger.services.importing.report import MAX_LISTED, Break, Counts, Discrepancy, Problem, Report, group_problems
from p2pledger.services.importing.sending import Sender
from p2pledger.services.importing.staging import PAGE, Progress, Staging, State
from p2pledger.services.importing.standing import Standing
from p2pledger.services.importing.trades import Trades

_MAX_SMALL_ROWS: Final = 1_000
_PARTY_COLUMNS: Final = {
    "parties": ("name", "sponsor"),
    "instruments": ("issuer",),
    "holdings": ("party",),
    "trades": ("seller", "buyer"),
}
_ATTEMPTS: Final = 3
"""How often to try reading holdings and trades without the ledger changing between the reads."""
_LOCK_POLL_S: Final = 0.1
_ON_LEDGER: Final = (State.PRESENT, State.ENTERED)
_STATED: Final = (*_ON_LEDGER, State.NEW, State.DRAFTED, State.WAITING)


async def import_market(
    files: Files,
    directory: str | Path,
    *,
    dry_run: bool = False,
    format: Format | None = None,
    node: str = "",
    timeout_s: float = 60.0,
    progress: Progress = lambda stage, done, total: None,
    on_problem: Callable[[Problem], None] = lambda problem: None,
    correct: bool = False,
    reverse: bool = False,
    separate: Collection[str] = (),
    partial: bool = False,
) -> Report:
    """Import files into the network of a cluster's or an institution's ``directory``, with the keys there.

    Nothing is sent if a row is bad, or in a ``dry_run``. Bad rows, refusals, breaks and discrepancies are in the
    report, not raised; ``on_problem`` gets every problem, however many there are. ``progress`` may be called from
    another thread.
    ``timeout_s`` is for each 1,024 rows. After any error or cancellation, calling it again continues the import.
    It waits for other imports with the same directory.

    With ``correct``, a row that differs from its trade on the ledger cancels and rebooks that trade. With ``reverse``,
    a correction may also undo a settled trade, by an opposite one. ``separate`` has the references of new rows that
    are further trades, although another party has stated equal or similar terms. ``partial`` says that the files
    have only some of their days' trades, so that a reload does not list the others as missing.
    """
    format = format or Format()
    if isinstance(separate, str):
        raise InvalidInput("separate needs a list of references", code="usage")
    salts = frozenset(reference_salt(plain_reference(each)) for each in separate)
    options = Options(format.references, correct, reverse, salts, partial)
    async with exclusive(Path(directory), progress):
        remote = RemoteNetwork(Path(directory), node=node)
        with Staging() as staging:

            def reading(stage: str, done: int, total: int) -> None:
                trio.from_thread.check_cancelled()
                progress(stage, done, total)

            await trio.to_thread.run_sync(stage, staging, files, format, reading)
            try:
                async with remote.connect(node=node) as client:
                    client.max_cached_outcomes = 4 * PAGE  # No outcome is asked for after its page.
                    client.submit_batch_size = PAGE  # Each small message would get a block of its own.
                    market = await load_market(remote, client, staging)
                    is_clerk = await market.find_clerks_firm(format.defaults.get("party", ""))
                    sender = (ApprovalSender if is_clerk else Sender)(
                        market, staging, is_dry_run=dry_run, timeout_s=timeout_s
                    )
                    run = _Run(market, staging, sender, progress, options, format)
                    report = await run.run()
                    if report.tables["parties"].drafted and not dry_run:
                        report = await run.with_invitations(report)
            except (TimedOut, ConnectionLost) as error:
                error.hint = "Run the same import again: it continues, and enters no row twice"
                raise
            for problem in staging.problems():
                on_problem(problem)
            return report


async def load_market(remote: RemoteNetwork, client: Client, staging: Staging) -> Market:
    """Load the standing data. Only a large import that names many of the ledger's parties reads them all."""
    is_small = sum(staging.counts(table)[State.NEW] for table in TABLES) <= _MAX_SMALL_ROWS
    max_names = inf if is_small else await estimate_party_count(client) // PARTIES_PER_NAME
    names, leis = set[str](), set[str]()
    for table, columns in TABLES.items():
        for row in staging.rows(table, State.NEW):
            if len(names) > max_names:
                break
            cells = {column.name: cell for column, cell in zip(columns, row.data, strict=False)}
            names.update(cells[name] for name in _PARTY_COLUMNS[table])
            if table == "parties":
                names.add(row.data[len(columns)])  # Its broker.
            leis.add(cells.get("lei", ""))
    market = (Market if len(names) > max_names else PartialMarket)(remote, client)
    market.on_unknown = staging.note_unknown
    await market.load()
    await market.look_up(names, leis)
    return market


@asynccontextmanager
async def exclusive(directory: Path, progress: Progress) -> AsyncIterator[None]:
    """Lock the directory, so that two imports do not each make a key for a new party.

    Even without the lock, the ledger refuses a repeated row.
    """
    with ExitStack() as stack:
        with suppress(OSError):
            handle = os.open(directory, os.O_RDONLY | os.O_DIRECTORY)
            stack.callback(os.close, handle)
            while True:
                with suppress(BlockingIOError):
                    fcntl.flock(handle, fcntl.LOCK_EX | fcntl.LOCK_NB)
                    break
                progress("waiting for another import", 0, 0)
                await trio.sleep(_LOCK_POLL_S)
        yield


@copy_signature(import_market)
def import_market_sync(files: Files, directory: str | Path, **options: Any) -> Report:
    """Run ``import_market`` for a caller without Trio. In asyncio, pass this function to ``asyncio.to_thread``."""
    return trio.run(partial(import_market, files, directory, **options))


class _Run:
    def __init__(
        self, market: Market, staging: Staging, sender: Sender, progress: Progress, options: Options, format: Format
    ) -> None:
        self._market, self._staging, self._sender, self._progress = market, staging, sender, progress
        self._standing, self._holdings = Standing(market, staging, sender), Holdings(market, staging, format)
        self._trades = Trades(market, staging, progress, options, format)
        self._is_correcting, self._is_partial = options.correct, options.is_partial
        self._missing: list[Discrepancy] = []
        self._accounts: set[bytes] = set()
        self._warnings: tuple[str, ...] = ()

    async def run(self) -> Report:
        market, holdings, trades = self._market, self._holdings, self._trades
        if not market.own:
            hint = "Put the key file of a registered party into keys/"
            raise InvalidInput("no party's keys are here", where=str(market.remote.directory), hint=hint, code="no_key")
        self._progress("checking", 0, 0)
        await self._sender.load()  # Before the rows are looked up: a draft completed in between is not posted again.
        for table in (self._standing, holdings, trades):
            await table.check()
        self._warn(*holdings.warnings(), *trades.places.warnings())
        await trades.unreferenced.compare(self._sender.drafted_trades())
        self._accounts = {account for account, _ in (*holdings.stated(*_STATED), *trades.positions)}
        self._warn(*await warn_of_own_accounts(market, {account for account, _ in trades.positions}))
        are_rows_readable = not self._staging.problem_count
        held = await self._steady(trades.search.all)
        is_reload = bool(self._staging.statuses()) or any(self._staging.discrepancies())
        opening = Counter({place: sum(units) for place, units in held.items()})
        opening.subtract(await trades.moved())
        await holdings.check_empty(opening)
        trades.adopt_drafts(self._sender)
        trades.check_order_numbers(self._sender.has_draft)
        await trades.check_new(self._sender.has_draft)
        if are_rows_readable:  # Otherwise the trade of a bad row would count as missing.
            trades.pairing.needs_all_trades |= is_reload
            trades.pairing.lists_missing = trades.repeats_rows and not self._is_partial
            await trades.pairing.plan(self._sender, trades.search.retired_day)
            self._missing = await trades.pairing.missing() if trades.pairing.lists_missing else []
            await trades.check_pending_sides(self._sender)
            await trades.check_calendars(self._sender)
        if not self._staging.problem_count:  # Otherwise every trade that depends on a bad row would be named too.
            free = Counter({place: units for place, (units, _) in held.items()})
            free.update(holdings.stated(State.NEW))
            await trades.check_funds(free)
        if self._staging.problem_count:
            await propose_from_ledger(market, self._staging)
            return self._report(is_valid=False)
        if isinstance(self._sender, ApprovalSender) and self._standing.has_new_parties:
            why = "she alone would hold their keys"
            raise InvalidInput("one clerk cannot import new parties", why=why, code="no_key")
        self._warn(*self._standing.warnings())

        for table in (self._standing, holdings, trades):
            await table.enter(self._sender)
        await self._sender.withdraw_superseded()
        if isinstance(self._sender, ApprovalSender):
            await self._sender.finish(is_correcting=self._is_correcting)
        self._warn(*await trades.pairing.warnings(), *filter(None, [self._sender.rehearsal.warning]))
        if not self._sender.is_dry_run:
            return await self._reconcile(opening)
        await self._note_mismatches()
        return self._report(is_valid=True)

    async def _note_mismatches(self) -> None:
        if self._trades.has_sides:
            await note_mismatches(self._market, self._staging)

    async def with_invitations(self, report: Report) -> Report:
        invitations = await write_invitations(self._market, self._warn)
        return replace(report, invitations=invitations, warnings=self._warnings)

    def _warn(self, *warnings: str) -> None:
        self._warnings += warnings
        for warning in warnings:
            self._progress(f"warning: {warning}", 0, 0)

    async def _steady(self, read_trades: Callable[[], Awaitable[None]]) -> dict[Position, tuple[int, int]]:
        """Return holdings that are consistent with the trades' statuses.

        The ledger may settle trades during the read, which is then repeated.
        """
        held = await self._market.holdings(self._accounts)
        for _ in range(_ATTEMPTS):
            await read_trades()
            self._accounts.update(account for account, _ in self._trades.search.positions)
            before, held = held, await self._market.holdings(self._accounts)
            if held == before:
                break
        return held

    async def _reconcile(self, opening: Mapping[Position, int]) -> Report:
        """Compare each holding with its opening units plus the settled trades.

        The opening units come from the files' row for that holding. Without such a row they are 0, if the files state
        other holdings of the party and list the party or the asset. Otherwise they come from ``opening``, which has the
        ledger's earlier holdings less the trades that had settled.
        """
        market = self._market
        self._progress("reconciling", 0, 0)
        held = await self._steady(self._trades.refresh)
        await self._note_mismatches()
        moved, entered = await self._trades.moved(), self._holdings.stated(*_ON_LEDGER)
        stated = self._holdings.stated(*_STATED).keys()
        holders, places = (
            {account for account, _ in stated},
            stated | self._trades.positions | self._trades.search.positions,
        )
        assets = {asset for _, asset in places}

        def starts_from_files(place: Position) -> bool:
            return place in stated or (place[0] in holders and not market.listed.isdisjoint(place))

        places |= {place for place in held if place[1] in assets and starts_from_files(place)}
        places = {place for place in places if market.absent.isdisjoint(place)}
        if self._trades.has_sides:  # Counterparties and arriving cover settle the trades of other files at any moment.
            places = set(filter(starts_from_files, places))
        readable, breaks = [place for place in places if market.may_read(*place)], []
        for place in readable:
            expected = (entered if starts_from_files(place) else opening).get(place, 0) + moved[place]
            if expected != (actual := sum(held.get(place, ()))):
                amounts = (Decimal(f"{units}e-{market.assets[place[1]].decimals}") for units in (expected, actual))
                await market.look_up(place[:1])
                breaks.append(Break(market.name(place[0]), asset_text(place[1]), *amounts))
        return replace(
            self._report(is_valid=True),
            reconciled=len(readable),
            unreadable=len(places) - len(readable),
            breaks=tuple(sorted(breaks, key=lambda each: (each.party, each.asset))),
        )

    def _report(self, *, is_valid: bool) -> Report:
        staging, tables = self._staging, {}
        for table in TABLES:
            rows = staging.counts(table)
            new = sum(rows[state] for state in (State.NEW, State.ENTERED, State.PAIRED, State.DEFERRED))
            failed = rows[State.FAILED] + rows[State.UNREADABLE]
            present = rows[State.PRESENT] + rows[State.SUPERSEDED]
            tables[table] = Counts(new, present, rows[State.DRAFTED], rows[State.WAITING], failed)
        trades = dict.fromkeys((SETTLED, PENDING, CANCELLED), 0) | staging.statuses()
        trades[PENDING] += trades.pop(CANCELLING, 0)
        problems = tuple(islice(staging.problems(), MAX_LISTED))
        sender, discrepancies = self._sender, [*staging.discrepancies(), *self._missing]
        return Report(
            *(is_valid, sender.is_dry_run, tables, trades, problems, staging.problem_count, sender.drafts),
            problem_groups=group_problems(staging.problems()),
            approvals=dict(sender.approvals),
            rules_version=self._market.rules_version,
            warnings=self._warnings,
            has_sides=self._trades.has_sides,
            discrepancies=tuple(discrepancies[:MAX_LISTED]),
            discrepancy_count=len(discrepancies),
            paired=tuple(self._trades.pairing.paired.values()),
            sheets=tuple(preview_bookings(staging, self._market) if sender.is_dry_run else staging.sheets),
            corrections=self._trades.corrections.listed(is_sent=not sender.is_dry_run),
            unknown={kind: tuple(values) for kind, values in staging.unknown.items()},
        )
