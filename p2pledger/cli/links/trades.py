"""p2pledger link terms, show, earmark, refuse, finish, status and trades."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from p2pledger.cli.links.shared import DirectoriesOption, OnOption, chosen, pairs_of, require_none_skipped, with_ledgers
from p2pledger.cli.options import JsonOption
from p2pledger.cli.output import command, echo, emit, list_command, print_list, short_id, table
from p2pledger.cli.shared.draft_output import DraftOption, print_draft
from p2pledger.cli.shared.risks import AcceptRiskOption, risk_scope
from p2pledger.cli.shared.views import LookOption, plain_of, time_text

if TYPE_CHECKING:
    from p2pledger.primitives.market.cross_ledger import CrossTerms, LedgerPart
    from p2pledger.primitives.notation.values import Names
    from p2pledger.primitives.responses.cross_ledger import CrossTrade
    from p2pledger.services.relay.linked import LinkedLedgers
    from p2pledger.services.relay.status import TradeStatus

_Terms = Annotated[Path, typer.Argument(metavar="FILE", help="The terms of the trade.")]
_Trade = Annotated[
    str, typer.Argument(metavar="TRADE", help="The file of its terms, its identifier, or a prefix while it is open.")
]
_Wait = Annotated[bool, typer.Option("--wait", help="Wait until the trade is finished on all ledgers.")]
_Timeout = Annotated[float, typer.Option("--timeout", min=0.1, help="Seconds to wait.")]


@command
def write_terms(
    file: Annotated[Path, typer.Argument(metavar="FILE", help="The file to write; it must not exist.")],
    legs: Annotated[list[str], typer.Argument(metavar="LEG...", help="'LEDGER: DELIVERER -> RECEIVER AMOUNT ASSET'")],
    deadline: Annotated[
        str, typer.Option("--deadline", metavar="TIME", help="The last moment for earmarks: a time or a duration.")
    ] = "1h",
    calendars: Annotated[
        list[str] | None,
        typer.Option("--calendar", metavar="LEDGER=CALENDAR", help="It must be open when that ledger earmarks."),
    ] = None,
    directories: DirectoriesOption = None,
    as_json: JsonOption = False,
) -> None:
    """Write the terms of a trade across ledgers into a file for all its parties. Nothing is signed or sent.

    \b
    Example: p2pledger link terms bond.terms "securities: broker-1 -> broker-2 50 CND100000017@CSDC"
                                             "cash: broker-2 -> broker-1 5012.50 CNY@ICBC"
    """
    from p2pledger.primitives.errors import InvalidInput
    from p2pledger.services.relay.terms import save_terms

    if "->" in str(file):
        raise InvalidInput(
            f"{str(file)!r} is a leg, not a file name",
            hint="Give the name of the file to write before the legs",
            code="usage",
        )
    by_ledger = pairs_of("--calendar", calendars, "LEDGER=CALENDAR")

    async def work(linked: LinkedLedgers) -> None:
        terms = await linked.terms(*legs, deadline=deadline, calendars=by_ledger)
        save_terms(terms, file)
        _print_terms(terms, await linked.text(terms), as_json)

    with_ledgers(directories, work)
    echo(f"next, each deliverer: p2pledger link earmark {file} --by WHO")


@command
def show(file: _Terms, directories: DirectoriesOption = None, as_json: JsonOption = False) -> None:
    """Print the terms of a trade in words, with the names that your own ledgers know."""
    from p2pledger.services.relay.terms import load_terms

    terms = load_terms(file)
    _print_terms(terms, with_ledgers(directories, lambda linked: linked.text(terms), needs_all=False), as_json)


def _print_terms(terms: CrossTerms, text: str, as_json: bool) -> None:
    if as_json:
        emit("p2pledger.link.terms/1", {"trade": terms.id.hex(), **plain_of(terms), "text": text})
    else:
        print(text)


@command
def earmark(
    file: _Terms,
    by: Annotated[
        str, typer.Option("--by", metavar="WHO", help="Earmark on the ledger where this party delivers.")
    ] = "",
    on: OnOption = "",
    issue: Annotated[bool, typer.Option("--issue", help="As an issuer, first issue the units to deliver.")] = False,
    wait: _Wait = False,
    timeout: _Timeout = 60.0,
    draft: DraftOption = None,
    accept_risk: AcceptRiskOption = None,
    directories: DirectoriesOption = None,
    as_json: JsonOption = False,
) -> None:
    """Earmark the units that you deliver. Read the terms first: only another ledger's vote ends an earmark.

    All deliverers on one ledger sign together; with keys on several machines, use --draft.
    Give the directory of each of the trade's ledgers, so that their links can be checked.
    With --wait, exit code 1 unless the trade settles.

    \b
    Example: p2pledger link earmark bond.terms --by broker-1
    """

    from p2pledger.primitives.errors import InvalidInput
    from p2pledger.services.relay.review import obstacles
    from p2pledger.services.relay.terms import load_terms

    terms = load_terms(file)

    async def work(linked: LinkedLedgers) -> None:
        delivering = await _ledgers_of(linked, terms, by, lambda part: [leg.deliverer for leg in part.legs])
        if by and not (on in delivering if on else delivering):
            raise InvalidInput(f"{by} delivers nothing on {on or ' or '.join(linked.ledgers)}", code="usage")
        ledger = chosen(on, delivering)
        echo(await linked.text(terms))
        if found := await obstacles(terms, linked.ledgers):
            raise InvalidInput("the trade cannot settle, so nothing was earmarked", why=found[0], code="bad_trade")
        if draft is not None:
            made = await linked.draft_earmark(terms, ledger, issue=issue)
            made.save(draft)
            print_draft(made, draft, as_json=as_json)
            return
        (await linked.earmark(terms, ledger, issue=issue, timeout_s=timeout)).check()
        echo(f"earmarked on {ledger}")
        found_status = await (linked.wait(terms, timeout_s=timeout) if wait else linked.status(terms))
        _print_result(found_status, as_json, must_settle=wait)

    with risk_scope(accept_risk):
        with_ledgers(directories, work)


@command
def refuse(
    file: _Terms,
    by: Annotated[str, typer.Option("--by", metavar="WHO", help="A party of the trade; after the deadline, anybody.")],
    on: OnOption = "",
    wait: _Wait = False,
    timeout: _Timeout = 60.0,
    directories: DirectoriesOption = None,
    as_json: JsonOption = False,
) -> None:
    """Refuse a trade on a ledger that has not earmarked it. The earmarks on the others are then returned.

    \b
    Example: p2pledger link refuse bond.terms --by broker-1
    """
    from p2pledger.primitives.errors import InvalidInput
    from p2pledger.services.relay.review import refusers_of
    from p2pledger.services.relay.terms import load_terms

    terms = load_terms(file)

    async def work(linked: LinkedLedgers) -> None:
        before = await linked.status(terms)
        undecided = [part.ledger for part in before.parts if part.status in ("none", "retired")]
        if not on and not undecided:
            hint = "Refuse on a ledger that has not voted, and give its directory with -d"
            raise InvalidInput(
                "every ledger given here has already voted on the trade",
                why=f"the trade is {before.status}",
                hint=hint,
                code="already_voted",
            )
        named = [each for each in await _ledgers_of(linked, terms, by, refusers_of) if each in undecided]
        ledger = on or (named or undecided)[0]
        (await linked.refuse(terms, ledger, by=by, timeout_s=timeout)).check()
        echo(f"refused on {ledger}")
        _print_result(await (linked.wait(terms, timeout_s=timeout) if wait else linked.status(terms)), as_json)

    # A party needs its refusal most while its own ledger is down. Only waiting needs every ledger.
    with_ledgers(directories, work, needs_all=wait)


async def _ledgers_of(
    linked: LinkedLedgers, terms: CrossTerms, who: str, accounts_of: Callable[[LedgerPart], Sequence[bytes]]
) -> list[str]:
    """Return the names of a trade's connected ledgers on which ``who`` is among the accounts of ``accounts_of``.

    Without ``who``, return the ledgers on which any of these accounts has a local key, or else all of them.
    """
    from p2pledger.client.api.ledger_base import fetch_ledger_names
    from p2pledger.client.api.preparing.references import names_with_accounts
    from p2pledger.services.relay.review import own_accounts
    from p2pledger.services.relay.views import hash_of

    parts = {part.ledger: part for part in terms.parts}
    connected, found = [name for name, ledger in linked.ledgers.items() if hash_of(ledger.client) in parts], []
    for name in connected:
        names = await fetch_ledger_names(linked[name], (), [who], own=not who)
        names = await names_with_accounts(linked[name].client, names, who)
        accounts = accounts_of(parts[hash_of(linked[name].client)])
        if names.find_account(who) in accounts if who else own_accounts(names).intersection(accounts):
            found.append(name)
    return found if who else found or connected


@command
def finish(
    trade: _Trade,
    by: Annotated[str, typer.Option("--by", metavar="WHO", help="Who pays the fees.")] = "",
    timeout: _Timeout = 60.0,
    directories: DirectoriesOption = None,
    as_json: JsonOption = False,
) -> None:
    """Finish a trade yourself, where no relayer runs: relay until it ends. Exit code 1 unless it settles."""
    named = _named(trade)
    _print_result(
        with_ledgers(directories, lambda linked: linked.finish(named, by=by, timeout_s=timeout)),
        as_json,
        must_settle=True,
    )


@command
def status(
    trade: _Trade,
    wait: _Wait = False,
    timeout: _Timeout = 60.0,
    directories: DirectoriesOption = None,
    reader: LookOption = "",
    as_json: JsonOption = False,
) -> None:
    """Show where a trade stands on each ledger, and what it waits for. With --wait, exit code 1 unless it settles."""
    named = _named(trade)

    async def work(linked: LinkedLedgers) -> TradeStatus:
        return await (linked.wait(named, timeout_s=timeout) if wait else linked.status(named))

    _print_result(with_ledgers(directories, work, reader, needs_all=wait), as_json, must_settle=wait)


def _named(trade: str) -> CrossTerms | str:
    import re

    from p2pledger.services.relay.terms import load_terms

    return trade if re.fullmatch("[0-9a-fA-F]{4,64}", trade) and not Path(trade).exists() else load_terms(trade)


def _print_result(found: TradeStatus, as_json: bool, *, must_settle: bool = False) -> None:
    if as_json:
        emit("p2pledger.link.status/1", plain_of(found))
    else:
        _print_status(found)
    if must_settle and found.status not in ("settled", "decided"):  # An outsider sees only that all have earmarked.
        raise SystemExit(1)


def _print_status(found: TradeStatus) -> None:
    words = {"none": "no vote yet", "unknown": "not connected", "voted": "earmarked or settled"}
    rows = [
        (part.ledger, words.get(part.status, part.status) + " (forced by vote)" * part.is_forced, part.trouble)
        for part in found.parts
    ]
    print(f"trade {found.trade}\n{found.status}" + f": it waits for {found.waits_for}" * bool(found.waits_for))
    print(table(("ledger", "status", ""), rows))
    if found.status in ("settled", "returned") and (
        unknown := [x.ledger for x in found.parts if x.status == "unknown"]
    ):
        echo(f"Not connected to {' and '.join(unknown)}, where an earmark may still wait for the proof.")
    if found.status == "retired":
        echo("The records of its time have left the state. Your statements show whether it settled.")


@list_command
def trades(
    who: Annotated[str, typer.Argument(metavar="[WHO]", help="Only this party's.", show_default=False)] = "",
    directories: DirectoriesOption = None,
    reader: LookOption = "",
    as_json: JsonOption = False,
) -> None:
    """List the open earmarks on each ledger, and what they wait for."""
    from p2pledger.client.api.ledger_base import fetch_ledger_names
    from p2pledger.primitives.market.cross_ledger import CrossLeg
    from p2pledger.services.relay.terms import leg_text

    names: dict[str, Names] = {}

    async def work(linked: LinkedLedgers) -> list[tuple[str, CrossTrade]]:
        names.update({on: await fetch_ledger_names(ledger, (), [who]) for on, ledger in linked.ledgers.items()})
        having = [on for on in names if who in names[on].accounts] or list(names)
        found = {on: await linked.trades(on, who) for on in having}
        for on, trades in found.items():
            sides = [side for trade in trades for leg in trade.legs for side in (leg.deliverer, leg.receiver)]
            names[on] = await fetch_ledger_names(linked[on], (), sides)
        return [(on, line) for on, trades in found.items() for line in trades]

    def legs_text(on: str, trade: CrossTrade) -> str:
        legs = (CrossLeg(leg.deliverer, leg.receiver, leg.asset, leg.amount) for leg in trade.legs)
        return "; ".join(leg_text(leg, names[on]) for leg in legs)

    skipped: list[str] = []
    lines = with_ledgers(directories, work, reader, needs_all=False, skipped=skipped)
    if as_json:
        emit("p2pledger.link.trades/1", {"lines": [{"on": on, **plain_of(line)} for on, line in lines]})
    else:
        print_list(
            lines,
            ("on", lambda each: each[0]),
            ("trade", lambda each: short_id(each[1].trade)),
            ("legs", lambda each: legs_text(*each)),
            ("deadline", lambda each: time_text(each[1].deadline_ms)),
            ("waits for", lambda each: each[1].waits_for),
        )
    require_none_skipped(skipped)
