"""p2pledger statement: print the opening balances, movements and closing balances of an account."""

from __future__ import annotations

import json
import sys
from collections.abc import Iterable, Iterator, Sequence
from decimal import Decimal
from itertools import groupby, islice
from typing import TYPE_CHECKING, Annotated, Any, Final

import typer

from p2pledger.cli.marks import stale_field
from p2pledger.cli.options import CsvOption
from p2pledger.cli.output import command, echo, one_format, print_csv, table
from p2pledger.cli.shared.names import account_named_by, known_names
from p2pledger.cli.shared.views import CurrentQuery, WhoArgument, time_text
from p2pledger.primitives.decimals import EXACT
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.notation.quoting import party_label
from p2pledger.primitives.text.display import escape_invisible, to_json_value

if TYPE_CHECKING:
    from p2pledger.client.api.reading.account_statement import AccountStatement, Balance, Line
    from p2pledger.primitives.notation.values import Names


_PAGE: Final = 1_000
"""The number of lines after which the heading is repeated. Only so many are in memory at once."""
_TITLES: Final = ("time", "what", "with", "for", "bucket", "amount", "balance")
_COLUMNS: Final = (
    "account", "asset", "line", "time", "height", "what", "with", "for", "bucket", "amount", "balance", "transaction",
    "business_cause", "own_reference", "cause_detail", "cause_id", "business_counterparty",
)  # fmt: skip
_NO_CAUSE: Final = ("",) * 5


@command
def statement(
    who: WhoArgument,
    first: Annotated[str, typer.Option("--from", metavar="DAY", help="The first day, such as 2026-03-01.")],
    last: Annotated[str, typer.Option("--to", metavar="DAY", help="The last day; by default up to now.")] = "",
    asset: Annotated[str, typer.Option("--asset", help="Only this asset, such as CNY@ICBC.")] = "",
    as_csv: CsvOption = False,
    *,
    query: CurrentQuery,
) -> None:
    """Print a statement of account: opening balances, movements with their causes, and closing balances.

    Days follow the register's calendar. The movements are reconciled with the ledger's opening and closing state: exit
    code 1 if they do not add up. Needs a cluster with an index: p2pledger cluster up --index.

    \b
    Examples: p2pledger statement broker-1 --from 2026-03-01 --to 2026-03-31
              p2pledger statement broker-1 --from 2026-03-01 --asset CNY@ICBC --csv > march.csv
    """
    import trio

    from p2pledger.client.access.remote import RemoteNetwork, require_asset
    from p2pledger.client.api.reading.account_statement import account_statement
    from p2pledger.client.api.reading.labels import fetch_labels
    from p2pledger.primitives.names import asset_id

    output = one_format(query.as_json, as_csv)
    remote = RemoteNetwork(query.directory)

    async def run() -> bool:
        async with remote.connect(query.reader, query.node) as client:
            names = await known_names(client, remote)
            if asset:
                require_asset(names.decimals, asset_id(asset))
            account = account_named_by(names, who)
            async with account_statement(client, account, first, last, asset=asset) as found:
                called = _called(names, found)
                if output == "csv":
                    _print_csv(found, called)
                else:
                    labels = await fetch_labels(client, found.identifiers())
                    (_print_json if query.as_json else _print)(found, called, labels)
                _print_summary(who, found)
                return not found.unreconciled_balances

    if not trio.run(run):
        raise SystemExit(1)


def _called(names: Names, found: AccountStatement) -> dict[bytes, str]:
    from p2pledger.client.access.on_demand_names import load_parties

    accounts = [each.account for each in found.balances]
    accounts += [side for each in found.obligations for side in (each.debtor, each.creditor)]
    return {account: name for name, account in load_parties(names, accounts).items()}


def _print_summary(who: str, found: AccountStatement) -> None:
    for span in found.spans:
        opening, closing = span.opening, span.closing
        by = f", by calendar {opening.calendar}" if opening.calendar else ""
        registers = ", ".join(sorted(register.rstrip(b"\0").decode() for register in span.registers))
        of = f" in {registers}" if len(found.spans) > 1 else ""
        echo(
            f"{who}{of}: after the block of height {opening.height}, {time_text(opening.time_ms)}, up to that of "
            f"height {closing.height}, {time_text(closing.time_ms)}{by}"
        )
    if count := found.count_unexplained():
        why = "an earlier release indexed them, and their blocks are pruned or not migrated yet"
        echo(f"no business cause for {count:,} of the lines: {why}")
    for fault in found.unreconciled_balances:
        echo(
            f"DOES NOT ADD UP: {fault.bucket} {fault.asset}: {fault.opening:,f} and movements of {fault.moved:+,f} are "
            f"not {fault.closing:,f}, which the ledger says"
        )


def _print(found: AccountStatement, called: dict[bytes, str], labels: dict[bytes, str]) -> None:
    """Print one table for each asset. A long table repeats its heading on each page."""
    called = {account: party_label(name) for account, name in called.items()} | labels
    by_text = {to_json_value(each): label for each, label in labels.items()}
    lines = groupby(found.lines(), lambda line: (line.account, line.asset))
    place, moved = next(lines, (None, iter(())))
    for holding, parts in groupby(found.balances, lambda each: (each.account, each.asset)):
        balances = list(parts)
        asset, account = by_text.get(holding[1], holding[1]), called.get(holding[0], holding[0].hex())
        print(escape_invisible(f"{asset}  {account}"))
        rows = _ends("opening", ((each.bucket, each.opening) for each in balances))
        if place == holding:
            while page := list(islice(moved, _PAGE - len(rows))):
                rows += (_row(line, by_text) for line in page)
                if len(rows) == _PAGE:
                    _print_page(rows)
                    rows = []
            place, moved = next(lines, (None, iter(())))
        for each in balances:
            rows += _ends("closing", [(each.bucket, each.closing)])
            if each.frozen:
                rows += _ends("of which frozen", [(each.bucket, each.frozen)])
        _print_page(rows)
        print()
    if found.obligations:
        print("open obligations at the close")
        debts = [
            (
                time_text(each.since_ms).removesuffix(" UTC"),
                *(escape_invisible(called.get(side, side.hex()[:16])) for side in (each.debtor, each.creditor)),
                each.cause.replace("_", " "),
                f"{Decimal(each.amount):,f}",
                labels.get(each.asset) or asset_text(each.asset),
            )
            for each in found.obligations
        ]
        print(table(("since", "debtor", "creditor", "cause", "amount", "asset"), debts, right=("amount",)), end="\n\n")


def _print_page(rows: Sequence[Sequence[str]]) -> None:
    if rows:
        print(table(_TITLES, rows, right=("amount", "balance")))


def _ends(what: str, balances: Iterable[tuple[str, Decimal]]) -> list[tuple[str, ...]]:
    """Return rows for the free balance and for every other non-zero bucket."""
    return [
        ("", what, "", "", bucket, "", f"{balance:,f}") for bucket, balance in balances if balance or bucket == "free"
    ]


def _row(line: Line, labels: dict[str, str]) -> tuple[str, ...]:
    what = line.business_cause.replace("_", " ") or line.what
    about = ", ".join(filter(None, (line.own_reference, line.cause_detail))) or line.reference or line.cause_id[:8]
    counterparty = line.business_counterparty if line.business_cause else line.counterparty
    words = what, labels.get(counterparty) or party_label(counterparty), about, line.bucket
    return time_text(line.time_ms).removesuffix(" UTC"), *words, f"{line.amount:+,f}", f"{line.balance:,f}"


def _print_csv(found: AccountStatement, called: dict[bytes, str]) -> None:
    """Print the statement as CSV. In each bucket, the opening balance plus all amounts equals the closing balance.

    An open obligation has no bucket and no amount. Its balance is negative for the debtor. If units are frozen, two
    further columns split each closing free balance and share.
    """
    columns = (*_COLUMNS, "frozen", "available") if any(each.frozen for each in found.balances) else _COLUMNS
    print_csv(columns, ((*row, "", "")[: len(columns)] for row in _csv_rows(found, called)))


def _csv_rows(found: AccountStatement, called: dict[bytes, str]) -> Iterator[tuple[str | Decimal, ...]]:
    def end(what: str, each: Balance, balance: Decimal) -> tuple[str | Decimal, ...]:
        name = called.get(each.account, each.account.hex())
        return name, each.asset, what, "", "", "", "", "", each.bucket, "", balance, "", *_NO_CAUSE

    yield from (end("opening", each, each.opening) for each in found.balances)
    for line in found.lines():
        name = called.get(line.account, line.account.hex())
        words = line.what, line.counterparty, line.reference, line.bucket
        why = line.business_cause, line.own_reference, line.cause_detail, line.cause_id, line.business_counterparty
        moment = time_text(line.time_ms).removesuffix(" UTC"), Decimal(line.height)
        yield name, line.asset, "movement", *moment, *words, line.amount, line.balance, line.transaction.hex(), *why
    for each in found.balances:
        split = (each.frozen, EXACT.subtract(each.closing, each.frozen)) if each.bucket in ("free", "share") else ()
        yield *end("closing", each, each.closing), *split
    for debt in found.obligations:
        since = time_text(debt.since_ms).removesuffix(" UTC")
        sides = (debt.debtor, debt.creditor, f"-{debt.amount}"), (debt.creditor, debt.debtor, debt.amount)
        for account, other, amount in sides:
            if account in found.accounts:
                name, counterparty = (called.get(each, each.hex()) for each in (account, other))
                details = debt.cause.replace("_", " "), counterparty, f"obligation {debt.obligation.hex()}"
                yield (
                    name,
                    asset_text(debt.asset),
                    "obligation",
                    since,
                    "",
                    *details,
                    "",
                    "",
                    Decimal(amount),
                    "",
                    *_NO_CAUSE,
                )


def _print_json(found: AccountStatement, called: dict[bytes, str], labels: dict[bytes, str]) -> None:
    """Print the statement as one JSON object, streaming its lines."""
    from p2pledger.primitives.text.dates import time_text

    def plain(item: Any, **more: object) -> str:
        values = {name: getattr(item, name) for name in item.__dataclass_fields__}
        document = {**values, **more}
        return json.dumps(
            {
                name: value.hex() if isinstance(value, bytes) else f"{value:f}" if isinstance(value, Decimal) else value
                for name, value in document.items()
            },
            ensure_ascii=False,
        )

    spans = [
        {
            "registers": [register.rstrip(b"\0").decode() for register in span.registers],
            "calendar": span.opening.calendar,
            "opening": {"height": span.opening.height, "time": time_text(span.opening.time_ms)},
            "closing": {"height": span.closing.height, "time": time_text(span.closing.time_ms)},
        }
        for span in found.spans
    ]
    head = {
        "schema": "p2pledger.statement/1",
        "adds_up": not found.unreconciled_balances,
        "spans": spans,
        "labels": {to_json_value(each): label for each, label in labels.items()},
        **stale_field(),
    }
    sys.stdout.write(json.dumps(head, ensure_ascii=False)[:-1])
    balances = (plain(each, name=called.get(each.account, "")) for each in found.balances)
    movements = (plain(line, time=time_text(line.time_ms)) for line in found.lines())
    debts = (plain(each, asset=asset_text(each.asset), since=time_text(each.since_ms)) for each in found.obligations)
    for name, items in (("balances", balances), ("movements", movements), ("obligations", debts)):
        sys.stdout.write(f', "{name}": [')
        for number, item in enumerate(items):
            sys.stdout.write(f"{', ' if number else ''}{item}")
        sys.stdout.write("]")
    print("}", flush=True)
