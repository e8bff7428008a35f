"""The checks of a trade's terms that a party needs before it earmarks, since the counterparty may have written them."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress

from p2pledger.client.api.ledger import Ledger
from p2pledger.client.risks import Risk, confirm_risk
from p2pledger.engine.ledger.tables import Table
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.engine.rpc.staleness import allow_stale
from p2pledger.market.conditions.calendars import calendar_key
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.market.cross_ledger import CrossTerms, LedgerPart, TradeVote
from p2pledger.primitives.notation.values import Names
from p2pledger.primitives.text.display import escape_invisible
from p2pledger.services.relay.link_checks import LinkChecks
from p2pledger.services.relay.views import hash_of, links_of, trade_on, votes_on


def own_accounts(names: Names) -> set[bytes]:
    """Return the accounts of the parties that have a key file here."""
    return {names.accounts[name] for name in names.keys if name in names.accounts}


async def obstacles(terms: CrossTerms, ledgers: Mapping[str, Ledger]) -> list[str]:
    """Return the reasons why a connected ledger cannot earmark or settle, each with its remedy if it has one."""
    labels = {hash_of(ledger.client): label for label, ledger in ledgers.items()}
    found, checks = [], LinkChecks(ledgers)
    with allow_stale():
        for part in terms.parts:
            if (on := labels.get(part.ledger)) is None:
                continue
            client = ledgers[on].client
            [vote] = await votes_on(client, [terms.id])
            if vote == TradeVote.REFUSED:
                found.append(f"{on} has refused the trade")
                continue
            for other in terms.parts:
                if other is not part and (fault := await checks.find_fault(on, other.ledger, terms.deadline_ms)):
                    found.append(fault)
            if part.calendar and not vote and not await _has_calendar(ledgers[on], part.calendar):
                found.append(f"{on} has no calendar {escape_invisible(part.calendar)}")
    return found


def require_connected(terms: CrossTerms, ledgers: Mapping[str, Ledger]) -> None:
    """Raise InvalidInput ``risk_not_accepted`` unless a trade's ledgers are all connected, or within ``accept_risk``.

    Only the other ledger shows whether it would accept this one's proof, and whether it has returned its earmark.
    """
    connected = {hash_of(ledger.client) for ledger in ledgers.values()}
    missing = [part.ledger.hex()[:16] for part in terms.parts if part.ledger not in connected]
    if missing:
        confirm_risk(
            Risk.UNCHECKED_LINK,
            f"the link cannot be checked without a connection to the ledger {', '.join(missing)}. If that ledger has "
            "given up the trade or the link, you would deliver and get nothing",
            "Give each ledger's directory",
        )


async def require_links(terms: CrossTerms, ledgers: Mapping[str, Ledger], on: str, checks: LinkChecks) -> None:
    """Raise InvalidInput ``bad_trade`` if a connected ledger would not accept another's proof.

    Nothing is raised if the ledger ``on`` will itself refuse the earmark, because a link is not live or it has already
    voted on the trade.
    """
    parts, client = [part.ledger for part in terms.parts], ledgers[on].client
    for label, ledger in ledgers.items():
        if (own := hash_of(ledger.client)) not in parts:
            continue
        for source in parts:
            if source != own and (why := await checks.find_fault(label, source, terms.deadline_ms, is_fresh=False)):
                with allow_stale():
                    links, now_ms = (await links_of(client)).statement.lines, await ledgers[on].clock_ms()
                    live = {each.ledger for each in links if each.status == "live" and each.trusted_until_ms >= now_ms}
                    if not live >= set(parts) - {hash_of(client)} or await votes_on(client, [terms.id]) != [0]:
                        return
                raise InvalidInput("the trade cannot settle, so nothing was earmarked", why=why, code="bad_trade")


async def require_counterparts(terms: CrossTerms, ledgers: Mapping[str, Ledger], on: str) -> None:
    """Raise InvalidInput ``bad_trade`` if another ledger's earmark may no longer be backed by units.

    A forced refusal returns the units, but the vote stays. An earmark on ``on`` would then settle unpaid.
    """
    own, parts = hash_of(ledgers[on].client), {part.ledger for part in terms.parts}
    with allow_stale():
        for label, ledger in ledgers.items():
            client = ledger.client
            if hash_of(client) not in parts - {own} or await votes_on(client, [terms.id]) != [TradeVote.EARMARKED]:
                continue
            links = (await links_of(client)).statement.lines
            closed = [link.name for link in links if link.ledger in parts and link.status == "closed"]
            why = f"{label} has closed its link to {escape_invisible(closed[0])}" if closed else ""
            with suppress(RequestFailed):  # A closed network shows the record only to its parties.
                if (await trade_on(client, terms.id)).statement.status in ("returning", "returned"):
                    why = f"{label} has returned its earmark"
            if why and await votes_on(ledgers[on].client, [terms.id]) == [0]:
                raise InvalidInput("the trade cannot settle, so nothing was earmarked", why=why, code="bad_trade")


async def _has_calendar(ledger: Ledger, name: str) -> bool:
    wanted, after = calendar_key(name), b""
    while lines := (await ledger.client.rows(Table.CALENDARS, after=after)).lines:
        if any(key == wanted for key, _ in lines):
            return True
        after = lines[-1][0]
    return False


def risks(terms: CrossTerms, labels: Mapping[bytes, str], names: Mapping[bytes, Names]) -> list[str]:
    """Return warnings about unusual terms for the holder of the local keys. ``names`` has the connected ledgers."""
    own = {ledger: own_accounts(known) for ledger, known in names.items()}
    known = [part for part in terms.parts if part.ledger in own]
    delivering = [part for part in known if any(leg.deliverer in own[part.ledger] for leg in part.legs)]
    if not delivering:
        return []
    found = []
    if len(known) < len(terms.parts):
        found.append("a link can be checked only with a connection to both its ledgers; give each directory")
    if not any(leg.receiver in own[part.ledger] for part in known for leg in part.legs):
        where = "" if len(known) == len(terms.parts) else " on the ledgers that you are connected to"
        found.append(f"you deliver, but no party whose key you hold receives anything{where}")
    for part in known:
        if delivering != [part] and own[part.ledger].isdisjoint(refusers_of(part)):
            on = escape_invisible(labels[part.ledger])
            found.append(f"you cannot refuse on {on}, so an earmark binds you until the deadline")
    return found


def refusers_of(part: LedgerPart) -> list[bytes]:
    """Return the accounts that may refuse before the deadline."""
    return [*(account for leg in part.legs for account in (leg.deliverer, leg.receiver)), *part.refusers]
