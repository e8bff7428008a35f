"""p2pledger company ballot cast, list, show and ballots: holders' votes."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated, Any

import typer

from p2pledger.cli.output import command, counted, echo, list_command, print_list, short_id, table
from p2pledger.cli.shared.names import account_named_by
from p2pledger.cli.shared.views import Query, day_text, emit_response, time_text, who_text
from p2pledger.cli.trading.book_sending import sends
from p2pledger.primitives.errors import InvalidInput

if TYPE_CHECKING:
    from p2pledger.primitives.responses.ballots import BallotLine, HoldersVote

_VoteArgument = Annotated[str, typer.Argument(metavar="VOTE", help="The vote's identifier, or a unique prefix of it.")]


@sends("cast_ballot")
def cast(
    who: Annotated[str, typer.Argument(metavar="WHO", help="The holder, proxy or custodian that signs.")],
    vote: _VoteArgument,
    choices: Annotated[
        list[str] | None,
        typer.Argument(metavar="CHOICE[=VOTES]...", help="for, against, abstain or a candidate.", show_default=False),
    ] = None,
    holder: Annotated[str, typer.Option("--holder", metavar="WHO", help="Vote for this account or customer.")] = "",
    omnibus: Annotated[str, typer.Option("--omnibus", metavar="WHO", help="The holder's omnibus account.")] = "",
    asset: Annotated[str, typer.Option("--asset", metavar="ASSET", help="The share class, if you have several.")] = "",
    withdraw: Annotated[bool, typer.Option("--withdraw", help="Withdraw the ballot.")] = False,
) -> dict[str, Any]:
    """Cast a ballot, which replaces your earlier one. Choices without a number share all votes equally.

    \b
    Example: p2pledger company ballot cast broker-1 3fa2c1 for
    Example: p2pledger company ballot cast broker-1 3fa2c1 Ann=2000 Bo=1000
    """
    if bool(choices) == withdraw:
        raise InvalidInput("a ballot needs choices, or --withdraw", hint="Give one of the two", code="usage")
    parts = [each.partition("=") for each in choices or ()]
    if len({sign for _, sign, _ in parts}) > 1:
        raise InvalidInput(
            "only some of the choices have a number of votes",
            hint="Give a number for every choice, or for none",
            code="usage",
        )
    ballot = {"choices": [name for name, _, _ in parts], "votes": [votes for _, sign, votes in parts if sign]}
    return {"by": who, "vote": vote, "holder": holder, "omnibus": omnibus, "asset": asset, **ballot}


@list_command
def votes(asset: Annotated[str, typer.Argument(metavar="ASSET", help="A share class.")], query: Query) -> None:
    """List the holders' votes of a share class, the latest record date first."""
    from p2pledger.client.api.features.ballots import fetch_votes

    answer, _ = query.read(lambda client, _: fetch_votes(client, asset), lists="votes")
    if query.as_json:
        emit_response("votes", answer)
        return
    print_list(
        answer.statement.lines,
        ("vote", lambda line: short_id(line.vote)),
        ("question", lambda line: line.question),
        ("record date", lambda line: day_text(line.record_day)),
        ("closes", lambda line: time_text(line.closes_ms)),
        ("status", lambda line: line.status),
        ("result", _result_text),
        is_quiet=True,
    )
    echo(f"{counted(len(answer.statement.lines), 'vote')} at height {answer.height}")


def _result_text(line: HoldersVote) -> str:
    if line.result not in ("elected", "seats_vacant"):
        return line.result.replace("_", " ")
    text = f"elected {', '.join(line.elected) or 'nobody'}"
    if vacant := line.seats - len(line.elected):
        text += f"; {counted(vacant, 'seat')} vacant" + f", tied: {', '.join(line.tied)}" * bool(line.tied)
    return text


@command
def show(vote: _VoteArgument, query: Query) -> None:
    """Show the terms, the count and the result of a holders' vote."""
    from p2pledger.client.api.features.ballots import resolve_vote, to_vote

    answer, names = query.read(lambda client, _: resolve_vote(client, vote))
    if query.as_json:
        emit_response("vote", answer)
        return
    line, count = answer.statement, to_vote(answer.statement)
    facts = {
        "question": line.question,
        "vote": line.vote.hex(),
        "shares": ", ".join(names.asset_label(each.asset) for each in line.classes),
        "called by": who_text(names, line.by),
        "document": line.document.hex(),
        "record date": day_text(line.record_day),
        "closes": time_text(line.closes_ms),
        "seats": f"{line.seats}, by cumulative voting" if line.seats else "",
        "quorum": f"{line.quorum} of the eligible votes" + " in each class" * line.by_class,
        "majority": f"{line.majority} of the {line.majority_of} votes" + " in each class" * line.by_class,
        "status": line.status,
        "result": _result_text(line),
    }
    print("\n".join(f"{name:<13}{text}" for name, text in facts.items() if text), end="\n\n")
    rows: list[list[object]] = [["votes per share", *(each.votes_per_share for each in count.classes)]]
    if line.status in ("open", "closed"):
        rows.append(["eligible", *(f"{each.eligible:,f}" for each in count.classes)])
        if line.shows_count:
            rows.append(["present", *(f"{each.present:,f}" for each in count.classes)])
    is_counted = line.status in ("open", "closed") and line.shows_count
    for choice in line.choices:
        rows.append([choice, *(f"{each.votes[choice]:,f}" if is_counted else "" for each in count.classes)])
    if line.by_class and line.result:
        rows.append(["result", *(each.result.replace("_", " ") for each in count.classes)])
    titles = [each.asset for each in count.classes]
    print(table(["class", *titles], rows, right=titles))
    if not line.shows_count:
        echo("This closed network shows the count when the vote has closed.")


@list_command
def ballots(
    vote: _VoteArgument,
    who: Annotated[
        str, typer.Argument(metavar="[WHO]", help="All votes of this party, cast or not.", show_default=False)
    ] = "",
    *,
    query: Query,
) -> None:
    """List who voted how, or the votes that a party has as a holder, a customer or a proxy.

    Customers of an omnibus account appear only to readers who may look through it.
    """
    from p2pledger.client.api.features.ballots import fetch_ballots
    from p2pledger.primitives.text.amounts import amount_text

    answer, names = query.read(
        lambda client, names: fetch_ballots(client, vote, account_named_by(names, who) if who else b"")
    )
    if query.as_json:
        emit_response("ballots", answer)
        return

    def choices(line: BallotLine) -> str:
        return "; ".join(f"{each.choice} {amount_text(each.amount, line.decimals)}" for each in line.choices)

    print_list(
        answer.statement.lines,
        ("holder", lambda line: who_text(names, line.holder)),
        ("omnibus", lambda line: who_text(names, line.omnibus)),
        ("class", lambda line: names.asset_label(line.asset)),
        (">votes", lambda line: amount_text(line.available, line.decimals)),
        ("proxy", lambda line: who_text(names, line.proxy)),
        ("cast by", lambda line: who_text(names, line.cast_by)),
        ("ballot", choices),
        is_quiet=True,
    )
    echo(f"{counted(len(answer.statement.lines), 'line')} at height {answer.height}")
