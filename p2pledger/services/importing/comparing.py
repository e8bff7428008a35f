"""Compares a custodian's file of positions with the ledger's holdings. It reads like an import, and sends nothing."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Mapping
from dataclasses import field, replace
from decimal import Decimal
from functools import partial
from itertools import islice
from pathlib import Path
from typing import Any

import trio

from p2pledger.client.access.remote import RemoteNetwork
from p2pledger.client.api.reading.customers import fetch_customer_holdings
from p2pledger.client.api.reading.index import open_historical
from p2pledger.client.api.reading.queries import Queries
from p2pledger.engine.rpc.arguments import copy_signature
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.primitives.decimals import EXACT
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError
from p2pledger.primitives.names import AssetKind, asset_text, is_valid_isin, suggest_name
from p2pledger.primitives.text.amounts import amount_of
from p2pledger.primitives.text.display import escape_invisible
from p2pledger.services.importing.arithmetic import StatedAmounts
from p2pledger.services.importing.listings import propose_from_ledger
from p2pledger.services.importing.mapping import Format
from p2pledger.services.importing.market import Market, Position
from p2pledger.services.importing.previews import preview_bookings
from p2pledger.services.importing.quantities import resolve_holding
from p2pledger.services.importing.reading import Files, stage
from p2pledger.services.importing.report import MAX_LISTED, Problem, ProblemGroup, Sheet, group_problems
from p2pledger.services.importing.run import load_market
from p2pledger.services.importing.staging import BadCell, Row, Staging


@dataclass(frozen=True, slots=True)
class PositionBreak:
    """A position that differs, in units. ``in_file`` is None if the file has no row for it.

    ``name`` is the security's; "" for money, and for an ISIN that the ledger does not know.
    """

    party: str
    asset: str
    name: str
    in_file: Decimal | None
    on_ledger: Decimal

    @property
    def difference(self) -> Decimal:
        """The file's units less the ledger's."""
        return EXACT.subtract(self.in_file or Decimal(0), self.on_ledger)

    def __str__(self) -> str:
        stated = "no row" if self.in_file is None else f"{self.in_file:,f}"
        return escape_invisible(f"{self.party} holds {self.on_ledger:,f} {self.asset}, but the file has {stated}")


@dataclass(frozen=True, slots=True)
class Comparison:
    """The result of ``compare_positions``. If ``is_valid`` is false, the files have bad rows and nothing was compared.

    ``compared`` counts the positions, including the ``breaks``. ``hidden`` has the party and the asset of each row
    that a closed network hides from the reader. ``heights`` has the block at which each register was read for ``at``.
    ``problems``, ``problem_count``, ``problem_groups``, ``sheets`` and ``unknown`` are those of a ``Report``.
    """

    compared: int = 0
    breaks: tuple[PositionBreak, ...] = ()
    hidden: tuple[tuple[str, str], ...] = ()
    heights: Mapping[str, int] = field(default_factory=dict)
    problems: tuple[Problem, ...] = ()
    problem_count: int = 0
    problem_groups: tuple[ProblemGroup, ...] = ()
    sheets: tuple[Sheet, ...] = ()
    unknown: Mapping[str, tuple[str, ...]] = field(default_factory=dict)

    @property
    def is_valid(self) -> bool:
        return not self.problem_count

    @property
    def ok(self) -> bool:
        """Whether every position was compared, and agrees."""
        return not (self.problem_count or self.breaks or self.hidden)

    def check(self) -> Comparison:
        """Return itself if ``ok``. Raises InvalidInput ``bad_rows``, or P2PLedgerError ``not_reconciled``."""
        if not self.is_valid:
            what = f"nothing was compared, because of problems in the files ({self.problem_count:,})"
            raise InvalidInput(what, why=str(self.problems[0]), code="bad_rows")
        if not self.ok:
            why = str(self.breaks[0]) if self.breaks else f"this closed network hides {len(self.hidden):,} of them"
            raise P2PLedgerError("the ledger does not confirm the positions", why=why, code="not_reconciled")
        return self


async def compare_positions(
    files: Files,
    directory: str | Path,
    *,
    at: str | int = "",
    format: Format | None = None,
    registers: Collection[str] = (),
    node: str = "",
) -> Comparison:
    """Compare tables of holdings with the ledger, as the owner of ``directory`` may read it. Nothing is sent.

    ``at`` is a date, a time or a height, and needs a node with an index. A date ends by each register's calendar.
    Without it, the present holdings count. A holding is its free and its locked units, and rows of one position add up.

    A security that one of the files' accounts holds without a row is a break too. So is money, if the files list any.
    ``registers`` limits that search to the registers that the custodian reports on. Bad rows and breaks are in the
    result, not raised.
    """
    format = format or Format()
    if format.table not in ("", "holdings"):
        raise InvalidInput(f"the mapping is for {format.table}, but only holdings can be compared", code="usage")
    if isinstance(registers, str):
        raise InvalidInput("registers needs a list of codes", code="usage")
    format, remote = replace(format, table="holdings"), RemoteNetwork(Path(directory), node=node)
    with Staging() as staging:
        await trio.to_thread.run_sync(stage, staging, files, format, lambda *_: trio.from_thread.check_cancelled())
        async with remote.connect(node=node) as client:
            market = await load_market(remote, client, staging)
            for code in registers:
                if code not in market.keepers:
                    hint = suggest_name(code, list(market.keepers))
                    raise InvalidInput(f"there is no register {code!r}", hint=hint, code="usage")
            positions = _Positions(market, staging, format)
            await positions.read()
            result = Comparison() if staging.problem_count else await positions.compare(at, registers)
            await propose_from_ledger(market, staging)
        return replace(
            result,
            problems=tuple(islice(staging.problems(), MAX_LISTED)),
            problem_count=staging.problem_count,
            problem_groups=group_problems(staging.problems()),
            sheets=tuple(preview_bookings(staging, market)),
            unknown={kind: tuple(values) for kind, values in staging.unknown.items()},
        )


@copy_signature(compare_positions)
def compare_positions_sync(files: Files, directory: str | Path, **options: Any) -> Comparison:
    """Run ``compare_positions`` for a caller without Trio."""
    return trio.run(partial(compare_positions, files, directory, **options))


class _Positions:
    """The positions that the files state. Call ``read``, and then ``compare``."""

    def __init__(self, market: Market, staging: Staging, format: Format) -> None:
        self._market, self._staging, self._format = market, staging, format
        self._stated: defaultdict[Position, Decimal] = defaultdict(Decimal)
        self._foreign: defaultdict[tuple[bytes, str], Decimal] = defaultdict(Decimal)
        """The quantities of ISINs that the ledger does not know, by account."""
        self._foreign_codes: dict[str, str] = {}
        """The local codes of such ISINs."""
        self._names: dict[bytes, str] = {}
        self._by_name: dict[Position, Row] = {}
        """The first row of each position whose party is given by name, which may mean an account at a broker."""

    async def read(self) -> None:
        staging, market = self._staging, self._market

        async def prefetch(page: list[Row]) -> None:
            await market.prefetch(market.accounts_without_policy(row.data[0] for row in page))

        for sheet in staging.sheets:
            if sheet.table in ("parties", "trades"):
                cause = f"it lists {sheet.table}, but only holdings can be compared. Leave it out"
                staging.problem(staging.find_source(sheet.file, sheet.sheet), 0, "", cause)
        await staging.check("instruments", self._read_instrument)
        await staging.check("holdings", self._read_holding, prefetch)
        if not (self._names or staging.problem_count):
            staging.problem(0, 0, "", "the files have no holdings to compare")

    async def _read_instrument(self, row: Row) -> None:
        """Take the local codes and the quotation, which the ledger does not keep."""
        market, (code, register, _, _, _, face_value, quoted_in, local_codes, _) = self._market, row.data
        if self._is_foreign(code):
            self._foreign_codes |= dict.fromkeys(map(str.upper, local_codes), code)
            return
        asset = market.asset("instrument", f"{code.partition('@')[0]}@{register}").asset
        market.describe(asset, quoted_in, local_codes)
        if face_value:
            market.face_values.setdefault(asset_text(asset), Decimal(face_value))

    def _is_foreign(self, code: str) -> bool:
        """Return whether the ledger lacks a security. A register that it does not have is an error instead."""
        isin, _, register = code.partition("@")
        is_misplaced = register not in self._market.keepers and self._market.has_asset(isin)
        return is_valid_isin(isin) and not (is_misplaced or self._market.namesakes(code))

    async def _read_holding(self, row: Row) -> None:
        market, (party, code, quantity, amounts, is_template, money_fault) = self._market, row.data
        if not (is_foreign := self._is_foreign(code := self._foreign_codes.get(code, code))):
            market.note_instrument(code)
        account = await market.account("party", party)
        if account not in self._names:
            self._names[account] = market.name(account)
        if is_foreign:
            self._foreign[account, code] = EXACT.add(self._foreign[account, code], Decimal(quantity))
            return
        line = market.asset("instrument", code)
        if line.kind == AssetKind.MONEY and money_fault:
            raise BadCell("quantity", money_fault)
        if line.kind == AssetKind.SECURITY and not quantity.startswith("-"):
            quotation = await market.quotation(line.asset)
            legs = resolve_holding(StatedAmounts(*amounts), self._format, quotation, is_template=is_template)
            if legs.doubt:
                raise BadCell(*legs.doubt)
            quantity = legs.quantity
            if shown := self._staging.shown_cells[row.source].get(row.line):
                shown["quantity"] = quantity  # A face amount is shown in the units that are compared.
        if party.lower() != account.hex():
            self._by_name.setdefault((account, line.asset), row._replace(data=None))
        self._stated[account, line.asset] = EXACT.add(self._stated[account, line.asset], Decimal(quantity))

    async def compare(self, at: str | int, registers: Collection[str]) -> Comparison:
        market, stated = self._market, self._stated
        held, heights = await self._fetch_holdings(at)
        if self._staging.problem_count:
            return Comparison()
        lists_money = any(market.assets[asset].kind == AssetKind.MONEY for _, asset in stated)

        def is_expected(asset: bytes) -> bool:
            is_reported = not registers or _register_of(asset) in registers
            return is_reported and (lists_money or market.assets[asset].kind != AssetKind.MONEY)

        places = {*stated, *(place for place, units in held.items() if units and is_expected(place[1]))}
        hidden = {place for place in places if place not in held and not await market.sees_holding(*place)}
        breaks = [
            PositionBreak(self._names[account], code, "", quantity, Decimal(0))
            for (account, code), quantity in self._foreign.items()
            if quantity
        ]
        for account, asset in places - hidden:
            line, in_file = market.assets[asset], stated.get((account, asset))
            on_ledger = amount_of(held.get((account, asset), 0), line.decimals)
            if in_file != on_ledger:
                name = line.name * (line.kind != AssetKind.MONEY)
                breaks.append(PositionBreak(self._names[account], asset_text(asset), name, in_file, on_ledger))
        return Comparison(
            compared=len(places) - len(hidden) + len(self._foreign),
            breaks=tuple(sorted(breaks, key=lambda each: (each.party, each.asset))),
            hidden=tuple(sorted((self._names[account], asset_text(asset)) for account, asset in hidden)),
            heights=heights,
        )

    async def _fetch_holdings(self, at: str | int) -> tuple[dict[Position, int], dict[str, int]]:
        """Return the readable holdings of the files' accounts, and the height for each register."""
        market = self._market
        if at == "":
            return await self._read_accounts(market.client, market.assets), {}
        by_calendar = defaultdict[str, list[bytes]](list)
        for asset in market.assets:
            by_calendar[market.register_calendar(asset).name].append(asset)
        held, heights = dict[Position, int](), dict[str, int]()
        for assets in by_calendar.values():
            async with open_historical(market.client, at, register=assets[0][12:]) as past:
                held |= await self._read_accounts(past, set(assets))
                heights |= dict.fromkeys(map(_register_of, assets), past.of.height)
        return held, heights

    async def _read_accounts(self, source: Queries, assets: Collection[bytes]) -> dict[Position, int]:
        found: dict[Position, int] = {}
        for account in self._names:
            try:
                lines = (await source.holdings(account)).lines
            except RequestFailed as error:
                if error.code not in ("not_entitled", "unknown_account"):  # It may have been opened later.
                    raise
                continue
            known = (line for line in lines if line.asset in assets)
            found |= {(account, line.asset): line.free + line.locked for line in known}
        differing = {
            place
            for place in self._by_name
            if place[1] in assets
            and self._stated[place] != amount_of(found.get(place, 0), self._market.assets[place[1]].decimals)
        }
        await self._refuse_if_at_brokers(source, differing)
        return found

    async def _refuse_if_at_brokers(self, source: Queries, differing: set[Position]) -> None:
        """Refuse a customer's row that differs from her own account, if it may state her units at a broker."""
        for account in sorted({account for account, _ in differing}):
            at_brokers = await fetch_customer_holdings(source, account)
            for line in {each.asset: each for each in at_brokers if each.free or each.locked}.values():
                if (account, line.asset) not in differing:
                    continue
                customer, broker = self._names[account], (await source.party(line.broker)).name
                remedy = f"Compare the account of {broker}" if line.is_share else f"Write {broker}/{customer}"
                cause = f"{customer} holds {asset_text(line.asset)} at {broker}, so the account is in doubt. {remedy}"
                self._staging.fail(
                    self._by_name[account, line.asset], "party", f"{cause}, or {account.hex()} for her own account"
                )


def _register_of(asset: bytes) -> str:
    return asset_text(asset).partition("@")[2]
