"""p2pledger company offering list, show, subscriptions and draw; company campaign show."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import asdict
from decimal import Decimal
from typing import TYPE_CHECKING, Annotated

import typer

from p2pledger.cli.output import command, counted, echo, emit, list_command, listing, print_list, short_id
from p2pledger.cli.shared.views import CurrentQuery, Query, emit_response, time_text, who_text
from p2pledger.primitives.decimals import EXACT
from p2pledger.primitives.names import asset_text

if TYPE_CHECKING:
    from p2pledger.primitives.notation.values import Names
    from p2pledger.primitives.responses.offerings import OfferingLine, SubscriptionLine

_NAMED = "identifier, or a unique prefix of it."
OfferingArgument = Annotated[str, typer.Argument(metavar="OFFERING", help=f"The offering's or campaign's {_NAMED}")]
CampaignArgument = Annotated[str, typer.Argument(metavar="CAMPAIGN", help=f"The campaign's {_NAMED}")]


def _number(text: str) -> str:
    return text and f"{Decimal(text):,f}"


def _print_facts(facts: Mapping[str, object]) -> None:
    print("\n".join(f"{name:<17}{text}" for name, text in facts.items() if text))


@list_command
def offerings(
    security: Annotated[str, typer.Argument(metavar="[ASSET]", help="Only this security.", show_default=False)] = "",
    *,
    query: Query,
) -> None:
    """List the offerings and campaigns, the latest close first."""
    from p2pledger.client.api.features.offerings import fetch_offerings

    answer, names = query.read(lambda client, _: fetch_offerings(client, security), lists="offerings")
    if query.as_json:
        emit_response("offerings", answer)
        return
    print_list(
        answer.statement.lines,
        ("offering", lambda line: short_id(line.offering)),
        ("kind", lambda line: "campaign" if line.is_campaign else line.method.replace("_", " ")),
        ("security", lambda line: names.asset_label(line.security)),
        (">quantity", lambda line: _number(line.quantity)),
        (">demand", lambda line: _number(line.demand)),
        (">price", lambda line: _number(line.final_price or line.price)),
        ("(money)", lambda line: asset_text(line.money)),
        ("closes", lambda line: time_text(line.closes_ms)),
        ("status", lambda line: line.status),
        is_quiet=True,
    )
    echo(f"{counted(len(answer.statement.lines), 'offering')} at height {answer.height}")


def _facts(line: OfferingLine, names: Names) -> dict[str, object]:
    money = asset_text(line.money)
    return {
        "campaign" if line.is_campaign else "offering": line.offering.hex(),
        "issuer": who_text(names, line.by),
        "registration": line.registration,
        "prospectus": line.prospectus.hex(),
        "method": line.method.replace("_", " "),
        "on offer": f"{_number(line.quantity)} {names.asset_label(line.security)}, in lots of {_number(line.lot)}",
        "over-allotment": _number(line.over_allotment),
        "face value" if line.max_rate else "price": f"{_number(line.price)}"
        + f" to {_number(line.max_price)}" * bool(line.max_price)
        + f" {money}",
        "highest bid": line.max_rate,
        "term": line.term and counted(line.term, "year" if line.method == "yield_auction" else "day"),
        "cap": f"{line.cap_percent}% for one party" * (line.cap_percent < 100),
        "non-competitive": line.max_noncompetitive and f"up to {_number(line.max_noncompetitive)} for one party",
        "target": line.target and f"{_number(line.target)} {money}",
        "required claims": ", ".join(line.required),
        "insiders": ", ".join(who_text(names, each) for each in line.insiders),
        "witness": who_text(names, line.witness),
        "withdraw until": time_text(line.withdraw_until_ms),
        "closes": time_text(line.closes_ms),
        "status": line.status + f": {line.reason}" * bool(line.reason),
        "secret due": line.secret_due_from
        and f"from {who_text(names, line.secret_due_from)}, until {time_text(line.next_ms)}",
        "demand": f"{_number(line.demand)} from {counted(line.subscribers, 'investor')}",
        "high rate": line.high_rate,
        "coupon": line.coupon,
        "price per 100": line.price_per_100,
        "final price": line.final_price and f"{_number(line.final_price)} {money}",
        "filled": line.percent_filled and f"{line.percent_filled}% at the margin",
        "bid to cover": line.bid_to_cover,
        "sold": line.bid_to_cover and f"{_number(line.sold)} for {_number(line.raised)} {money}",
    }


@command
def show(offering: OfferingArgument, query: Query) -> None:
    """Show the terms and the results of an offering."""
    from p2pledger.client.api.features.offerings import resolve_offering

    answer, names = query.read(lambda client, _: resolve_offering(client, offering))
    if query.as_json:
        emit_response("offering", answer)
        return
    _print_facts(_facts(answer.statement, names))
    if answer.statement.is_campaign:
        echo("'p2pledger company campaign show' adds its milestones and votes")


@command
def campaign(campaign: CampaignArgument, query: Query) -> None:
    """Show a campaign's terms, money, milestones and votes."""
    from p2pledger.client.api.features.offerings import resolve_campaign

    answer, names = query.read(lambda client, _: resolve_campaign(client, campaign))
    if query.as_json:
        emit_response("campaign", answer)
        return
    found = answer.statement
    facts = {
        "upfront": f"{found.upfront_percent}%",
        "votes": f"last {counted(found.voting_days, 'day')}, with a quorum of {found.quorum_percent}% of all stakes",
        "lead investor": found.lead and f"{who_text(names, found.lead)}, with at least {_number(found.lead_quantity)}",
        "released": found.backers and _number(found.released),
        "unreleased": found.backers and _number(found.unreleased),
        "repaid": Decimal(found.repaid) and _number(found.repaid),
        "to stop": found.voters_to_stop
        and f"{_number(found.stake_to_stop)} of {counted(found.voters_to_stop, 'voter')}",
    }
    _print_facts(_facts(found.offering, names) | facts)
    milestones = listing(
        found.milestones,
        (">milestone", lambda line: line.number),
        ("title", lambda line: line.title),
        (">part", lambda line: f"{line.percent}%"),
        (">payout", lambda line: _number(line.payout)),
        ("due", lambda line: time_text(line.due_ms)),
        ("status", lambda line: line.status),
    )
    print(f"\n{milestones}")
    if found.reports:
        reports = listing(
            found.reports,
            (">milestone", lambda line: line.milestone),
            ("status", lambda line: line.status),
            (">stake for", lambda line: f"{_number(line.stake_for)} ({line.voters_for})"),
            (">stake against", lambda line: f"{_number(line.stake_against)} ({line.voters_against})"),
            ("vote ends", lambda line: time_text(line.ends_ms)),
            ("report", lambda line: line.document.hex()),
        )
        print(f"\n{reports}")


@list_command
def subscriptions(
    offering: Annotated[
        str, typer.Argument(metavar="[OFFERING]", help=f"The offering's or campaign's {_NAMED}", show_default=False)
    ] = "",
    party: Annotated[str, typer.Option("--party", metavar="WHO", help="Only the subscriptions of this party.")] = "",
    *,
    query: Query,
) -> None:
    """List the subscriptions to an offering with their results, or a party's in all running offerings and campaigns."""
    from p2pledger.client.api.features.offerings import fetch_subscriptions

    answer, names = query.read(lambda client, names: fetch_subscriptions(client, names, offering, party))
    if query.as_json:
        emit_response("subscriptions", answer)
        return

    def refunded(line: SubscriptionLine) -> str:
        return "" if line.result == "pending" else f"{EXACT.subtract(Decimal(line.funds), Decimal(line.paid)):,f}"

    def bids(line: SubscriptionLine) -> str:
        return "; ".join(f"{_number(each.quantity)} at {each.bid}" for each in line.bids if each.bid)

    print_list(
        answer.statement.lines,
        ("offering", lambda line: short_id(line.offering)),
        (">number", lambda line: line.number),
        ("investor", lambda line: who_text(names, line.investor)),
        (">quantity", lambda line: _number(line.quantity)),
        ("bids", bids),
        (">set aside", lambda line: _number(line.funds)),
        (">allotted", lambda line: _number(line.allotted)),
        (">paid", lambda line: _number(line.paid)),
        (">refunded", refunded),
        (">repaid", lambda line: _number(line.repaid)),
        (">withheld", lambda line: _number(line.withheld)),
        ("vote", lambda line: line.verdict),
        ("result", lambda line: line.result + f": {line.reason}" * bool(line.reason)),
        is_quiet=True,
    )
    echo(f"{counted(len(answer.statement.lines), 'subscription')} at height {answer.height}")


@command
def draw(offering: OfferingArgument, query: CurrentQuery) -> None:
    """Repeat a lottery on this machine, from its secrets and entries. Exit with 1 if the ledger's result differs.

    Winners are shown by the numbers of their subscriptions, so anybody may do this, in a closed network too.
    """
    from p2pledger.client.api.features.offerings import recompute_lottery

    found, _ = query.read(lambda client, _: recompute_lottery(client, offering))
    if query.as_json:
        emit("p2pledger.draw/1", asdict(found))
    else:
        _print_facts({"seed": found.seed, "entries": found.entries, "winners": " ".join(map(str, found.winners))})
    if not found.is_valid:
        echo("The ledger's secrets or awards DIFFER from this draw")
        raise SystemExit(1)
    echo(f"Both secrets have their hashes, and the ledger has drawn the same {counted(len(found.winners), 'winner')}")
