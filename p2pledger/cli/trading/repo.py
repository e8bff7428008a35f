"""p2pledger repo list and show: repos and pledges, their margin and the amounts owed."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import TYPE_CHECKING, Annotated

import typer

from p2pledger.cli.output import command, counted, echo, list_command, print_list
from p2pledger.cli.shared.names import account_named_by
from p2pledger.cli.shared.views import Query, WhoArgument, emit_response, who_text
from p2pledger.client.api.preparing.references import resolve_identifier

if TYPE_CHECKING:
    from p2pledger.client.api.reading.queries import Queries
    from p2pledger.client.api.views.base import Viewed
    from p2pledger.primitives.notation.values import Names
    from p2pledger.primitives.responses.repos import AgreementLine, RepoLine, Repos


app = typer.Typer(help="Show repos and pledges.", no_args_is_help=True)


@app.command("list")
@list_command
def listed(who: WhoArgument, query: Query) -> None:
    """List a party's open repos and pledges, and its margin.

    \b
    Example: p2pledger repo list broker-1
    """
    from p2pledger.primitives.names import asset_text
    from p2pledger.primitives.text.amounts import amount_text

    async def fetch(client: Queries, names: Names) -> Viewed[Repos]:
        party = account_named_by(names, who)
        answer = await client.repos(party)
        while (book := answer.statement).more:
            page = (await client.repos(party, after=book.more)).statement
            book = replace(page, agreements=book.agreements + page.agreements, lines=book.lines + page.lines)
            answer = replace(answer, statement=book)
        return answer

    answer, names = query.read(fetch, lists="repos")
    if query.as_json:
        emit_response("repos", answer)
        return
    lines = sorted(answer.statement.lines, key=lambda line: (not line.end_day, line.end_day, line.package))

    def fact(name: str) -> Callable[[RepoLine], str]:
        return lambda line: _facts(line, names)[name]

    print_list(
        lines,
        *((name, fact(name)) for name in ("id", "kind", "seller", "buyer")),
        *((f"->{name}", fact(name)) for name in ("collateral", "cash")),
        ("+>units", lambda line: amount_text(line.units, line.decimals)),
        ("+asset", lambda line: asset_text(line.asset)),
        ("+>cash", lambda line: amount_text(line.cash, line.money_decimals)),
        ("+money", lambda line: asset_text(line.money)),
        ("+start", fact("start")),
        *((name, fact(name)) for name in ("rate", "end", "status")),
        is_quiet=True,
    )
    for agreement in answer.statement.agreements:
        _print_agreement(agreement, names)
    echo(f"{counted(len(lines), 'open repo')} of {who} at height {answer.height}")


@app.command()
@command
def show(
    identifier: Annotated[str, typer.Argument(metavar="ID", help="The repo's identifier, or a unique prefix.")],
    query: Query,
) -> None:
    """Show a repo's terms, repurchase price and next event. It also shows pledges, and repos that have ended.

    \b
    Example: p2pledger repo show ID
    """

    async def fetch(client: Queries, names: Names) -> Viewed[Repos]:
        return await client.repo(await resolve_identifier(client, "repo", identifier))

    answer, names = query.read(fetch)
    if query.as_json:
        emit_response("repos", answer)
        return
    for name, text in _facts(answer.statement.lines[0], names).items():
        if text:
            print(f"{name:<18}{text}")
    _print_agreement(answer.statement.agreements[0], names)


def _amount(amount: int, decimals: int, asset: bytes) -> str:
    from p2pledger.primitives.names import asset_text
    from p2pledger.primitives.text.amounts import amount_text

    return f"{amount_text(amount, decimals)} {asset_text(asset)}"


def _facts(line: RepoLine, names: Names) -> dict[str, str]:
    from p2pledger.primitives.responses.repos import EXTRA_COLLATERAL_MARKER
    from p2pledger.primitives.text.dates import day_text

    # The released response has one asset. Those that a reorganisation has added end its sentence.
    sentence, _, outturns = line.next.partition(EXTRA_COLLATERAL_MARKER)
    return {
        "id": line.repo.hex(),
        "kind": line.kind,
        "status": line.status,
        "seller": who_text(names, line.seller),
        "buyer": who_text(names, line.buyer),
        "collateral": ", ".join(filter(None, (_amount(line.units, line.decimals, line.asset), outturns))),
        "cash": _amount(line.cash, line.money_decimals, line.money),
        "rate": line.rate,
        "start": day_text(line.start_day),
        "end": day_text(line.end_day) if line.end_day else "open",
        "repurchase price": _amount(line.repurchase_price, line.money_decimals, line.money),
        "income to": line.income_to,
        "package": "" if line.package == line.repo else line.package.hex(),
        "replaced by": ", ".join(each.hex() for each in line.successors),
        "next": sentence,
    }


def _print_agreement(line: AgreementLine, names: Names) -> None:
    print(f"\n{who_text(names, line.by)} and {who_text(names, line.other)}: {line.next}\n  {line.terms}")
    for each in line.margin:
        print(f"  margin of {who_text(names, each.account)}: {_amount(each.amount, each.decimals, each.asset)}")
    for debt in line.debts:
        print(f"  {debt.next}")
