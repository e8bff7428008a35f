"""Finds the parties or steps for which a final transaction's effect still waits. Its receipt only shows that it was
recorded.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Mapping
from typing import TYPE_CHECKING, Any, Final

from p2pledger.primitives.errors import P2PLedgerError

if TYPE_CHECKING:
    from p2pledger.client.api.client import Client
    from p2pledger.primitives.schema.schemas import Operation

_MAX_OPERATIONS: Final = 64
"""The most operations of one transaction for which the ledger is queried."""

ALWAYS: Final[Mapping[str, str]] = {
    "place_offer": "a taker: nothing is traded until somebody takes the offer",
    "open_escrow": "its fulfilment: until then, the beneficiary gets nothing",
    "post_indication": "a quote: an indication trades nothing",
    "request_quotes": "the dealers' quotes: a request trades nothing",
    "send_quote": "the other side: nothing is traded until it accepts the quote",
    "appeal": "the regulators' review: until then, the order stays in force",
    "subscribe": "the close: the allotment depends on the other subscriptions",
    "bid_rate": "the close: the allotment depends on the other bids",
    "report_milestone": "the investors' vote: until it ends, no money is released",
    "call_vote": "the holders' ballots",
    "earmark": "the other ledger's vote, and a relayer to bring it",
    "refuse_trade": "a relayer: until it brings the refusal, the other ledger's earmarks stay",
    "issue_rscoin": "the central bank: its next period turns the money into a note",
    "close_pool": "any remaining holders: the pool closes once its last unit has left",
}
"""The operations whose effect always waits for a further step, by name, each with a phrase for that step."""


async def waits_for(client: Client, operations: Iterable[Operation]) -> tuple[str, ...]:
    """Return a phrase for each party or step that these executed operations wait for."""
    from p2pledger.primitives.schema.schemas import operation_name

    phrases, requested = list[str](), 0
    for operation in operations:
        name = operation_name(type(operation))
        phrases.append(ALWAYS.get(name, ""))
        if name in DEPENDS and (requested := requested + 1) <= _MAX_OPERATIONS:
            try:
                phrases.append(await DEPENDS[name](client, operation))
            except P2PLedgerError as error:  # The transaction is final, and must not look as if it had failed.
                phrases.append(f"perhaps others: the state after {name} cannot be read ({error.code})")
        elif name in DEPENDS:
            phrases.append(f"perhaps others: only the first {_MAX_OPERATIONS} operations were followed up")
    return tuple(dict.fromkeys(filter(None, phrases)))


def print_waits(phrases: Iterable[str]) -> None:
    from p2pledger.primitives.text.display import escape_invisible

    for phrase in phrases:
        print(f"waits for {escape_invisible(phrase)}")


async def _instruction(client: Client, operation: Any) -> str:
    from p2pledger.primitives.market.instructions import Cancel
    from p2pledger.primitives.responses.matching import WITHDRAWN

    found = (await client.instruction(getattr(operation, "instruction", None) or operation.id)).statement
    line = found.line
    if line.rule == WITHDRAWN:
        return f"your right side of trade {line.reference}: the wrong one is cancelled, but {WITHDRAWN}"
    about = f"instruction {line.reference or line.id.hex()[:16]}"
    if line.processing == "rejected" and not isinstance(operation, Cancel):  # Its transaction has succeeded even so.
        return f"nothing: {about} is rejected, and will not settle ({line.rule or line.code})"
    if line.settlement == "settled" or line.processing in ("cancelled", "rejected") or found.rules_version:
        return ""
    named = {each: each.name or each.account.hex()[:16] for each in found.participants}
    if any(each.wants_to_cancel for each in named):
        if found.origin == "venue" and line.matching == "unmatched":
            return f"the other firm to cancel {about} too. Until then it neither settles nor adds its charges"
        if found.pair:  # A linked side has other parties than its trade.
            found = (await client.instruction(found.pair)).statement
            line = found.line
        is_bilateral = found.origin == "party" and bool(line.counterparty)
        needed = [each for each in named if not is_bilateral or each.account in (line.by, line.counterparty)]
        others = " and ".join(named[each] for each in needed if not each.wants_to_cancel)
        may = (
            "is on hold" if any(each.holds for each in named) else "can still settle; 'instruction hold' prevents that"
        )
        return f"{others} to cancel too: {about} is not cancelled yet, and {may}"
    if len(found.legs) < found.legs_wanted and line.processing != "accepted":
        return f"the remaining legs of {about}"
    if line.matching == "unmatched":
        from p2pledger.client.api.preparing.places import fetch_place_of_trade

        place = await fetch_place_of_trade(client, line.id)
        if place.status == "awaits_report":
            return f"{place.name} to report the trade of {about}"
        if place.status == "in_doubt" and found.origin == "venue":
            return f"its firms to say whether {about} is their trade {place.trade.hex()[:16]}"
        if place.status == "in_doubt":
            step = "'instruction correct' takes --venue, --reference or --otc"
            return f"the place of trade of {about}, which equals a trade that you have not booked: {step}"
    if line.matching == "unmatched" and line.code != "CMIS":
        from p2pledger.client.api.preparing.own_sides import fetch_side_status
        from p2pledger.market.features.settlement.rows import LINK_REFUSED, MATCH_REFUSED

        if line.rule.startswith(MATCH_REFUSED) or line.rule == LINK_REFUSED:
            return f"the removal of an obstacle, such as a limit, that stops {about}: 'instruction show' says more"
        if (side := await fetch_side_status(client, line.id)) and side.state == "conflicting":
            return f"a correction of {about}: it differs from the trade with its common reference"
    if others := " and ".join(name for each, name in named.items() if not each.affirmed):
        return f"{others} to affirm {about}"
    own = operation.party if getattr(operation, "on", False) else b""
    others = " and ".join(name for each, name in named.items() if each.holds and each.account != own)
    return f"{others} to release {about} from hold" if others else ""


async def _partial(client: Client, operation: Any) -> str:
    return "each counterparty: a trade settles in parts only if both sides allow it" if operation.on else ""


async def _payment(client: Client, operation: Any) -> str:
    tasks = (await client.tasks(operation.payer)).statement.lines if operation.may_wait else ()
    is_queued = any(each.reference == operation.id for each in tasks)
    return "reserves of the payer's bank: the payment is queued, and the payee has nothing yet" * is_queued


async def _sale(client: Client, operation: Any) -> str:
    status = (await client.sale(getattr(operation, "sale", None) or operation.id)).statement.status
    return {
        "offered": "the buyer to accept the sale",
        "company_decides": "the company's decision on the sale, or its deadline",
        "investors_decide": "the investors' decisions on the sale, or their deadline",
        "holders_consent": "the consent of the majority of holders",
    }.get(status, "")


async def _proposal(client: Client, operation: Any) -> str:
    from p2pledger.primitives.responses.governance import ProposalStatus

    identifier = getattr(operation, "proposal", None) or operation.id
    line = (await client.proposal(identifier=identifier)).statement.proposal
    return f"further votes on proposal {line.number}" * (line.status is ProposalStatus.OPEN)


async def _draft(client: Client, operation: Any) -> str:
    line = (await client.posted_draft(getattr(operation, "draft", None) or operation.id)).statement
    names = [(await client.party(account)).name or account.hex()[:16] for account in line.missing]
    return f"{' and '.join(names)} to sign draft {line.id.hex()[:16]}" if line.status == "open" and names else ""


async def _secret(client: Client, operation: Any) -> str:
    is_due = any((await client.offering(operation.offering)).statement.secret_due_from)
    return "the witness's secret: until then, nothing is drawn" * is_due


DEPENDS: Final[Mapping[str, Callable[[Client, Any], Awaitable[str]]]] = {
    **dict.fromkeys(("instruct", "add_legs", "correct_instruction", "affirm", "set_hold", "cancel"), _instruction),
    "keep_instruction": _instruction,
    **dict.fromkeys(("offer_sale", "accept_sale", "approve_sale", "exercise_first_refusal", "tag_along"), _sale),
    **dict.fromkeys(("propose_drag", "consent_to_drag"), _sale),
    **dict.fromkeys(("propose", "cast_vote"), _proposal),
    **dict.fromkeys(("post_draft", "sign_draft"), _draft),
    "allow_partial": _partial,
    "pay_across": _payment,
    "reveal_secret": _secret,
}
"""The operations whose effect may wait, by name. Each function asks the ledger, and returns a phrase or ""."""
