"""Identifies trades that have no reference, and compares each of their days with the ledger.

Such a row gets the reference ``~ACCOUNT-DATE-ROW-DAY``. ``ROW`` is a digest of its terms and its occurrence among the
equal rows of its account and trade date, so the order of rows does not matter. ``DAY`` is a digest of all those rows of
the file. It is not part of the trade's identity (``reference_salt``), and only tells a repeated file from another one.
None of these digests may ever change: trades that were imported earlier would enter again.

An equal row in another file may be the same trade or a second one, and a changed row looks like a new one. Files may
therefore overlap only if each has whole days, and every trade that the ledger has of those days must still be in them.
"""

from __future__ import annotations

from base64 import b32encode
from collections import Counter, defaultdict
from collections.abc import AsyncIterator, Iterable

from p2pledger.market.features.settlement.rows import REPLACED
from p2pledger.primitives.codec import Value
from p2pledger.primitives.market.instructions import Instruct
from p2pledger.primitives.market.opening_holdings import salt_of
from p2pledger.primitives.names import object_id
from p2pledger.primitives.responses.views import InstructionLine
from p2pledger.primitives.text.dates import day_text
from p2pledger.services.importing.booking import DERIVED_REFERENCE, ImportedTrade, reference_salt, version_salt
from p2pledger.services.importing.mapping import Format
from p2pledger.services.importing.market import Market
from p2pledger.services.importing.staging import BadCell, Row, Staging, State
from p2pledger.services.importing.vocabulary import AMEND, CANCEL


def _digest(length: int, *values: Value) -> str:
    return b32encode(salt_of(*values)[:10]).decode().lower()[:length]


class UnreferencedTrades:
    """Call ``identify`` for each row, and then ``compare``."""

    def __init__(self, market: Market, staging: Staging, format: Format, *, cancels_missing: bool) -> None:
        self._market, self._staging, self._format, self._cancels_missing = market, staging, format, cancels_missing
        self._accounts: dict[bytes, str] = {}
        self._days: defaultdict[tuple[str, str], Counter[int]] = defaultdict(Counter)
        """For each account and date, the sum of its rows' digests in each file."""
        self._spans: defaultdict[str, dict[int, tuple[str, str]]] = defaultdict(dict)
        """For each account, the first and the last date of each file."""

    async def identify(self, row: Row, trade: ImportedTrade, party: str, action: str) -> str:
        """Return a row's reference, whose last part ``compare`` fills in. Raises ``BadCell``."""
        if action == AMEND:
            raise BadCell("action", "a row without a reference does not say which trade it amends")
        owner = await self._market.account("party", party) if party else b""
        if owner not in (trade.seller, trade.buyer):
            if not self._format.source:
                raise BadCell(
                    "party", "a row without a reference needs a party among its sides, or source in the mapping"
                )
            owner = b""
        if owner not in self._accounts:
            self._accounts[owner] = _digest(6, "account", owner, self._format.source)
        if not any([await self._market.sees_trades(side, trade.asset) for side in (trade.seller, trade.buyer)]):
            raise BadCell(
                "party", "this closed network may hide the day's trades from you. Import them as one of the sides"
            )
        account, date = self._accounts[owner], day_text(trade.trade_day).replace("-", "")
        files = self._days[account, date]
        if files and row.source not in files and not self._format.whole_days:
            raise BadCell("trade_date", _overlap(trade.trade_day))
        terms = account, date, trade.seller, trade.buyer, trade.asset, trade.quantity, trade.money, trade.amount
        occurrence = self._staging.count_occurrence(salt_of(row.source, action == CANCEL, *terms))
        content = _digest(12, "row", *terms, occurrence)
        files[row.source] += int(content, 36) * (action != CANCEL)
        first, last = self._spans[account].get(row.source, (date, date))
        self._spans[account][row.source] = min(first, date), max(last, date)
        return f"~{account}-{date}-{content}-aaaaa"

    async def compare(self, drafts: Iterable[Instruct]) -> None:
        """Complete the references, and report the days that differ from the ledger or from open ``drafts``."""
        staging = self._staging
        if not self._days or staging.problem_count:  # A bad row would also count as missing.
            return
        digests = {day: _digest(5, "day", str(max(files.values()))) for day, files in self._days.items()}
        overlapping, missing, reversed_salts = set(), dict[bytes, tuple[int, InstructionLine | Instruct]](), set()
        async for found in self._booked(drafts):
            if (parts := DERIVED_REFERENCE.fullmatch(found.reference)) is None:
                continue
            day, salt = (parts["account"], parts["date"]), reference_salt(found.reference)
            if not self._format.whole_days:
                if digests.get(day, parts["day"]) != parts["day"]:
                    overlapping.add(day)
            elif (files := self._files_with(*day)) and staging.find("trades", salt) is None:
                if found.id == object_id(Instruct.code, found.by, version_salt(salt, 1)):
                    reversed_salts.add(salt)
                elif salt not in missing or found.id == object_id(Instruct.code, found.by, salt):
                    missing[salt] = files[0], found

        async def complete(row: Row) -> None:
            trade = ImportedTrade(*row.data)
            if (parts := DERIVED_REFERENCE.fullmatch(trade.reference)) and (
                day := (parts["account"], parts["date"])
            ) in digests:
                if day in overlapping:
                    raise BadCell("trade_date", _overlap(trade.trade_day))
                if self._format.whole_days and len({self._days[day][each] for each in self._files_with(*day)}) > 1:
                    raise BadCell(
                        "trade_date", f"break: the files disagree on the trades of {day_text(trade.trade_day)}"
                    )
                staging.set_data(row, tuple(trade._replace(reference=f"{parts['identity']}-{digests[day]}")))

        await staging.check("trades", complete)
        for salt, (source, found) in missing.items():
            if salt not in reversed_salts:
                await self._report_missing(source, salt, found)

    def _files_with(self, account: str, date: str) -> list[int]:
        return [source for source, (first, last) in self._spans.get(account, {}).items() if first <= date <= last]

    async def _booked(self, drafts: Iterable[Instruct]) -> AsyncIterator[InstructionLine | Instruct]:
        """Yield the drafts, and the accounts' instructions that both sides have agreed and not cancelled."""
        for draft in drafts:
            yield draft
        for owner in self._accounts.keys() - self._market.absent:
            after = b""
            while True:
                page = (await self._market.client.instructions(owner, after=after, limit=1_000)).statement
                for line in page.lines:
                    is_ended = line.processing in ("cancelled", "rejected") and line.rule not in REPLACED
                    if line.matching == "matched" and not is_ended:
                        yield line
                if not (after := page.next):
                    break

    async def _report_missing(self, source: int, salt: bytes, found: InstructionLine | Instruct) -> None:
        """Report a trade that its day's file no longer has, or stage its cancellation."""
        market = self._market
        whole = found if isinstance(found, Instruct) else (await market.client.instruction(found.id)).statement
        delivery, payment = whole.legs[0], whole.legs[-1]
        legs = delivery.asset, delivery.amount, payment.asset, payment.amount * (len(whole.legs) > 1)
        days, sides = (whole.trade_day, found.settle_day), (delivery.giver, delivery.taker)
        trade = ImportedTrade(salt, found.reference, *days, *sides, *legs, whole.calendar, CANCEL)
        if self._cancels_missing:
            for side in sides:
                await market.read_policy(side)
            row = self._staging.add_checked(
                "trades", Row(0, source, 0, State.NEW, 0, None), tuple(trade), trade.settle_day
            )
            self._staging.claim("trades", salt, row, "reference")
            return
        seller, buyer = map(market.name, sides)
        sale = f"{seller} sold {market.amount(trade.asset, trade.quantity)} to {buyer}"
        sale += f" for {market.amount(trade.money, trade.amount)}" * bool(trade.amount)
        cause = f"break: a trade of {day_text(trade.trade_day)} has changed or is missing: {sale}"
        self._staging.problem(source, 0, "", f"{cause}. To cancel it, give --correct, and --reverse if it has settled")


def _overlap(day: int) -> str:
    return (
        f"another file had other trades of {day_text(day)}, and without references a repeated trade looks like a new "
        "one. If each file has all trades of its days, set whole_days = true in the mapping"
    )
