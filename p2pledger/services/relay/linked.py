"""Connections to several linked ledgers, with the calls of a party and of a voter.

    async with p2pledger.connect_linked("p2pledger-linked") as linked:
        terms = await linked.terms(
            "securities: broker-1 -> broker-2 50 CND100000017@CSDC",
            "cash: broker-2 -> broker-1 5012.50 CNY@ICBC",
        )
        (await linked.earmark(terms, "securities")).check()  # the seller
        (await linked.earmark(terms, "cash")).check()  # the buyer
        print((await linked.wait(terms)).status)

Each call needs only the keys of those who sign it, and survives the loss of a node as those of a ``Ledger`` do.
"""

from __future__ import annotations

import os
from collections.abc import AsyncIterator, Callable, Coroutine, Mapping, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from decimal import Decimal
from functools import partial, wraps
from pathlib import Path
from typing import Any, Concatenate, Final

import trio

from p2pledger.client.access.connecting import connect
from p2pledger.client.access.consortium import has_genesis
from p2pledger.client.access.remote import issuer_of, require_asset
from p2pledger.client.api.drafting.drafts import Draft
from p2pledger.client.api.ledger import Ledger
from p2pledger.client.api.ledger_base import build_ledger_draft, fetch_ledger_names
from p2pledger.client.api.outcomes import Outcome
from p2pledger.client.api.preparing.amendments import confirm_dropped_items, fetch_terms
from p2pledger.client.api.preparing.expiry import with_expiry
from p2pledger.client.api.preparing.prefixes import is_full_id
from p2pledger.client.api.reading.retired import fetch_retention_status
from p2pledger.engine.ledger.tables import Table
from p2pledger.engine.network.transport.opening import CannotConnect
from p2pledger.engine.rpc.background import background_tasks
from p2pledger.engine.rpc.connection import ConnectionLost, RequestFailed, TimedOut
from p2pledger.engine.rpc.failover import read_with_retry
from p2pledger.engine.rpc.staleness import allow_stale
from p2pledger.market.features.cross_ledger.packing import vote_key
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.errors import InvalidInput, PeerFault
from p2pledger.primitives.market.changes import AssetCap, LinkLedger, decode_change
from p2pledger.primitives.market.cross_ledger import MAX_TERM_MS, CrossLeg, CrossTerms, LedgerPart, TradeVote
from p2pledger.primitives.market.governance import CastVote, Option, Propose
from p2pledger.primitives.names import asset_id, suggest_name
from p2pledger.primitives.notation.operations import WITHOUT
from p2pledger.primitives.notation.removals import remaining_items, require_present, split_removals
from p2pledger.primitives.notation.values import Names, parse_scalar
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.responses.cross_ledger import CrossTrade, LedgerLinkLine
from p2pledger.primitives.responses.governance import ProposalLine
from p2pledger.primitives.schema.amendments import with_guard
from p2pledger.primitives.schema.fields import Account, TimeMs
from p2pledger.primitives.schema.schemas import Operation
from p2pledger.primitives.text.amounts import number_text, parse_amount
from p2pledger.primitives.text.dates import DAY_MS
from p2pledger.services.relay.descriptions import Description
from p2pledger.services.relay.link_checks import LinkChecks, predates_restart
from p2pledger.services.relay.relayer import Relayer, with_witness
from p2pledger.services.relay.review import (
    obstacles,
    refusers_of,
    require_connected,
    require_counterparts,
    require_links,
    risks,
)
from p2pledger.services.relay.status import PartStatus, TradeStatus, combined
from p2pledger.services.relay.terms import WrittenLeg, terms_text
from p2pledger.services.relay.views import hash_of, links_of, next_block_of_any, open_trades, trade_on, votes_on

_MAX_SKEW_MS: Final = 60_000
_LINK_LIMITS: Final = ("trust_period_s", "max_open", "max_per_party")


def _read_only[**P, T](
    method: Callable[Concatenate[LinkedLedgers, P], Coroutine[Any, Any, T]],
) -> Callable[Concatenate[LinkedLedgers, P], Coroutine[Any, Any, T]]:
    """Mark a method that sends nothing, so that it is repeated after a lost session."""

    @wraps(method)
    async def call(self: LinkedLedgers, /, *arguments: P.args, **named: P.kwargs) -> T:
        clients = [ledger.client for ledger in self.ledgers.values()]
        return await read_with_retry(clients, partial(method, self, *arguments, **named))

    return call


class LinkedLedgers:
    """One connection to each of several ledgers. ``linked["cash"]`` is an ordinary ``Ledger``."""

    def __init__(self, ledgers: Mapping[str, Ledger]) -> None:
        self.ledgers = dict(ledgers)
        self._labels = {hash_of(ledger.client): name for name, ledger in ledgers.items()}
        self._checks = LinkChecks(self.ledgers)
        if len(self._labels) < len(ledgers):
            raise InvalidInput("two of the connections lead to the same ledger", code="usage")

    def __getitem__(self, name: str) -> Ledger:
        if name not in self.ledgers:
            hint = suggest_name(name, list(self.ledgers))
            raise InvalidInput(f"there is no ledger {name!r} here", hint=hint, code="unknown_ledger")
        return self.ledgers[name]

    # --- links --------------------------------------------------------------------------------------------------------

    @_read_only
    async def describe(self, on: str) -> Description:
        """Return the public description of a ledger."""
        return await Description.fetch(self[on].client)

    async def propose_link(
        self,
        /,
        on: str,
        other: Description,
        *,
        by: str,
        name: str,
        caps: Mapping[str, str | int | Decimal | None] | None = None,
        **limits: int,
    ) -> ProposalLine:
        """Propose a link to the described network, or its renewal. Raises ``Refused``.

        ``caps`` has the largest earmarked total by asset, and then admits no other assets. ``limits`` are
        ``trust_period_s``, ``max_open`` and ``max_per_party``. A renewal keeps the limits that it does not name, and
        the caps unless it gives a new table; ``caps={}`` removes them. The amount None removes one asset's cap, and a
        table of such removals alone keeps the others. A table that omits a capped asset raises InvalidInput
        ``risk_not_accepted``.
        """
        ledger = self[on]
        names = await fetch_ledger_names(ledger)
        stated = {asset: amount for asset, amount in (caps or {}).items() if amount is not None}
        capped = sorted((asset_id(asset), _units(amount, asset, names)) for asset, amount in stated.items())
        written = {"caps": [WITHOUT + asset for asset in caps or () if asset not in stated]}
        _, removals = split_removals(LinkLedger, written, names)
        facts: dict[str, Any] = other.link_fields()
        # The guard is read before the limits, so that a change in between makes the proposal fail.
        terms = await read_with_retry(
            [ledger.client], partial(fetch_terms, ledger.client, LinkLedger, [facts["ledger"]])
        )
        require_present(LinkLedger, removals, terms, names)
        for present in await self.links(on):
            if present.ledger == facts["ledger"]:
                facts |= {each: getattr(present, each) for each in _LINK_LIMITS}
                if caps is None or (removals and not stated):
                    capped = [(each.asset, each.cap) for each in present.assets]
        facts |= {**limits, "caps": tuple(AssetCap(*cap) for cap in capped)}
        facts |= remaining_items(LinkLedger, removals, facts)
        change = LinkLedger(name=name, **facts)
        try:
            decode_change(change.encode())
        except PeerFault as fault:
            raise InvalidInput("the ledger would refuse this link", why=str(fault), code="bad_field") from None
        confirm_dropped_items(change, terms, names, ledger.client.signing_clock.now_ms(), written)
        if await ledger.client.signing_clock.is_in_force(Gate.GUARDED_AMENDMENTS):
            change = with_guard(change, terms)
        options = (Option("yes", (change.encode(),)),)
        proposal = Propose(await _account(ledger, by), os.urandom(16), f"Link to {name}", options)
        (await _send(ledger, [proposal])).check()
        return await _proposal_after_sending(ledger, proposal.id)

    async def vote_link(self, on: str, proposal: int, other: Description, *, by: str) -> ProposalLine:
        """Vote for a proposal if it only links the described network. Raises InvalidInput ``other_link``."""
        ledger = self[on]
        found = (await read_with_retry([ledger.client], partial(ledger.client.proposal, proposal))).statement
        other.check([decode_change(data) for option in found.options for data in option.changes])
        (await _send(ledger, [CastVote(await _account(ledger, by), found.proposal.id, (1,))])).check()
        return await _proposal_after_sending(ledger, found.proposal.id)

    @_read_only
    async def links(self, on: str) -> tuple[LedgerLinkLine, ...]:
        """Return a ledger's links to others."""
        return (await links_of(self[on].client)).statement.lines

    # --- trades -------------------------------------------------------------------------------------------------------

    @_read_only
    async def terms(self, *legs: str, deadline: str = "1h", calendars: Mapping[str, str] | None = None) -> CrossTerms:
        """Return new terms from legs such as ``cash: broker-2 -> broker-1 5012.50 CNY@ICBC``. Nothing is sent.

        ``deadline`` is a duration or a time. ``calendars`` names by ledger a calendar that must be open for its
        earmark. A deliverer may refuse on every ledger that has a party of its name.
        """
        written, calendars = [WrittenLeg.parse(leg) for leg in legs], calendars or {}
        ledgers = {leg.ledger: self[leg.ledger] for leg in written}
        if len(ledgers) < 2:
            hint = "On one ledger, use: p2pledger tx trade"
            raise InvalidInput("a trade across ledgers needs legs on at least two ledgers", hint=hint, code="bad_leg")
        if idle := calendars.keys() - ledgers.keys():
            raise InvalidInput(f"a calendar is given for {min(idle)!r}, but the trade has no leg there", code="bad_leg")
        parts = []
        for label, ledger in ledgers.items():
            sides = [who for leg in written if leg.ledger == label for who in (leg.deliverer, leg.receiver)]
            names = await fetch_ledger_names(ledger, sides, [leg.deliverer for leg in written])
            own = [
                CrossLeg(
                    parse_scalar(Account("account"), leg.deliverer, names),
                    parse_scalar(Account("account"), leg.receiver, names),
                    asset_id(leg.asset),
                    _units(leg.amount, leg.asset, names),
                )
                for leg in written
                if leg.ledger == label
            ]
            if any(not leg.amount or leg.deliverer == leg.receiver for leg in own):
                raise InvalidInput(
                    f"a leg on {label} has an amount of zero, or the same deliverer and receiver", code="bad_leg"
                )
            deliverers = {names.accounts[leg.deliverer] for leg in written if leg.deliverer in names.accounts}
            refusers = deliverers.difference(account for leg in own for account in (leg.deliverer, leg.receiver))
            conditions = calendars.get(label, ""), tuple(sorted(refusers)), await _ledger_ms(ledger)
            parts.append(LedgerPart(hash_of(ledger.client), tuple(own), *conditions))
        now_ms = await self._now_ms()
        when = with_expiry({"expires_ms": deadline}, now_ms)["expires_ms"]
        deadline_ms = parse_scalar(TimeMs("deadline"), when, Names())
        if not now_ms < deadline_ms <= now_ms + MAX_TERM_MS:
            what = f"the deadline {deadline} is not within the next {MAX_TERM_MS // DAY_MS} days"
            raise InvalidInput(what, hint="Give a duration such as 1h", code="bad_time")
        try:
            return CrossTerms.decode(CrossTerms(os.urandom(16), deadline_ms, tuple(parts)).encode())
        except PeerFault as fault:
            raise InvalidInput("the ledgers would refuse these terms", why=str(fault), code="bad_leg") from None

    @_read_only
    async def text(self, terms: CrossTerms) -> str:
        """Return the terms in words. Read them, and their warnings, before you earmark."""
        shown = [account for part in terms.parts for account in refusers_of(part)]
        names = {key: await fetch_ledger_names(self[label], (), shown, own=True) for key, label in self._labels.items()}
        warnings = [*risks(terms, self._labels, names), *await obstacles(terms, self.ledgers)]
        words = terms_text(terms, await self._all_labels(), names)
        return "\n".join([words, *(f"Warning: {each}." for each in warnings)])

    async def earmark(self, terms: CrossTerms, on: str, *, issue: bool = False, timeout_s: float = 60.0) -> Outcome:
        """Earmark the legs on one ledger, signed by their deliverers. Only another ledger's vote ends an earmark.

        With ``issue``, an issuer first issues the units that it delivers, in the same transaction. Raises InvalidInput
        ``bad_trade`` if a link would leave the trade half done, and ``risk_not_accepted`` if one of the trade's ledgers
        is not connected, except within ``p2pledger.accept_risk("unchecked-link")``.
        """
        return await _send(self[on], await self._earmarking(terms, on, issue), timeout_s=timeout_s)

    @_read_only
    async def draft_earmark(self, terms: CrossTerms, on: str, *, issue: bool = False) -> Draft:
        """Like ``earmark``, but return a draft, for deliverers whose keys are on different machines."""
        return await build_ledger_draft(self[on], await self._earmarking(terms, on, issue))

    async def refuse(self, terms: CrossTerms, on: str, *, by: str, timeout_s: float = 60.0) -> Outcome:
        """Refuse a trade on a ledger that has not earmarked it, so that the earmarks on the others are returned."""
        refusal = terms.refusal(hash_of(self[on].client), await _account(self[on], by))
        outcome = await _send(self[on], [refusal], timeout_s=timeout_s)
        if outcome.code == Reason.TOO_MANY_REFUSALS:  # Strangers can use up the quota of accounts without a party.
            for part in terms.parts:
                client = self[self._labels.get(part.ledger, on)].client
                if await read_with_retry([client], partial(votes_on, client, [terms.id])) == [TradeVote.EARMARKED]:
                    rows = [(Table.LEDGER_LINKS, vote_key(terms.id))]
                    answer = await read_with_retry([client], partial(client.proofs, rows))
                    proved = with_witness(refusal, part.ledger, answer, answer.proofs[0])
                    return await _send(self[on], [proved], timeout_s=timeout_s)
        return outcome

    @_read_only
    async def status(self, trade: CrossTerms | str) -> TradeStatus:
        """Return a trade's status, given its terms or its identifier. For an open trade a prefix is enough."""
        return await self._status(trade)

    async def _status(self, trade: CrossTerms | str) -> TradeStatus:
        identifier = trade.id if isinstance(trade, CrossTerms) else await self._identifier(trade)
        known_ms = trade.deadline_ms if isinstance(trade, CrossTerms) else None
        found = {key: await self._status_on(label, identifier, known_ms) for key, label in self._labels.items()}
        records = [record for _, record in found.values() if record is not None]
        if isinstance(trade, CrossTerms):
            hashes, deadline_ms = [part.ledger for part in trade.parts], trade.deadline_ms
        elif records:
            named = [line.ledger for record in records for line in record.ledgers]  # A refusal names none.
            hashes, deadline_ms = [*dict.fromkeys(named or found)], records[0].deadline_ms
        else:
            hint = "Before its first earmark a trade is known only by the file of its terms"
            raise InvalidInput(f"no ledger here shows the trade {identifier.hex()}", hint=hint, code="unknown_trade")
        labels = self._labels if found.keys() >= set(hashes) else await self._all_labels()
        parts = [
            found[key][0] if key in found else PartStatus(labels.get(key, key.hex()[:16]), "unknown") for key in hashes
        ]
        return combined(identifier, deadline_ms, await self._now_ms(), parts)

    async def wait(self, trade: CrossTerms | str, *, timeout_s: float = 60.0) -> TradeStatus:
        """Wait until a trade is finished on all connected ledgers. Raises TimedOut, which says what it waits for."""
        why, needs_party = "", False
        hint = "Is a relayer running, and can it pay the fees? Start one with: p2pledger link relay"
        with trio.move_on_after(timeout_s):
            trade = trade if isinstance(trade, CrossTerms) else (await self._identifier(trade)).hex()
            while True:
                heights = {ledger.client: ledger.client.seen_height for ledger in self.ledgers.values()}
                try:
                    status = await self._status(trade)
                except ConnectionLost:
                    for client in heights:
                        await client.reconnect()
                    continue
                if status.is_finished:
                    return status
                why = f"it waits for {status.waits_for}"
                needs_party = status.status == "waiting" and await self._now_ms() <= status.deadline_ms
                with allow_stale():
                    await next_block_of_any(heights)
                await trio.sleep(0.25 if any(part.trouble for part in status.parts) else 0)
        if needs_party:
            hint = "Ask the other deliverers to earmark, or take the trade back with: p2pledger link refuse"
        raise TimedOut(f"the trade is not finished after {timeout_s:g} s", why=why, hint=hint)

    async def finish(self, trade: CrossTerms | str, *, by: str = "", timeout_s: float = 60.0) -> TradeStatus:
        """Like ``wait``, but relay meanwhile, with the fees paid by ``by``."""
        trade = trade if isinstance(trade, CrossTerms) else (await self._identifier(trade)).hex()
        relayer = await self.relayer(by)
        async with background_tasks() as nursery:
            await nursery.start(relayer.run)
            return await self.wait(trade, timeout_s=timeout_s)

    @_read_only
    async def trades(self, on: str, who: str = "") -> tuple[CrossTrade, ...]:
        """Return the trades with an open earmark on a ledger: all, or those of one party."""
        account = await _account(self[on], who) if who else b""
        return (await open_trades(self[on].client, account)).statement.lines

    async def relayer(self, by: str | Mapping[str, str] = "") -> Relayer:
        """Return a relayer between these ledgers: ``await relayer.run()``.

        ``by`` pays the fees, on all ledgers or by ledger. The default is the first party that has a key file.
        """
        if len(self.ledgers) < 2:
            raise InvalidInput("a relayer needs at least two ledgers", hint="Give both directories", code="usage")
        payers = dict.fromkeys(self.ledgers, by) if isinstance(by, str) else by
        for label in payers:
            self[label]
        return Relayer(
            self.ledgers, {label: payers.get(label) or await self._any_party(label) for label in self.ledgers}
        )

    async def _any_party(self, on: str) -> str:
        with allow_stale():
            names = await fetch_ledger_names(self[on], own=True)
        for name in names.keys:
            if name in names.accounts:
                return name
        raise InvalidInput(f"no party is given to pay the fees on {on}", hint="Name a party", code="no_key")

    @_read_only
    async def _earmarking(self, terms: CrossTerms, on: str, issue: bool) -> list[Operation]:
        part = terms.part_on(hash_of(self[on].client))
        for each in terms.parts:
            label = self._labels.get(each.ledger)
            if label and each.as_of_ms > await self[label].clock_ms() + _MAX_SKEW_MS:
                with allow_stale():
                    if each.as_of_ms > await _ledger_ms(self[label]):
                        why = "the deliverer could wait for a split, and deliver new units for the old price"
                        raise InvalidInput(f"the amounts on {label} are dated in the future", why=why, code="bad_terms")
        issued = [leg for leg in part.legs if issue and leg.deliverer == await issuer_of(self[on].client, leg.asset)]
        if issue and not issued:
            raise InvalidInput(
                f"no leg on {on} is delivered by its asset's issuer, so nothing can be issued", code="usage"
            )
        require_connected(terms, self.ledgers)
        await require_counterparts(terms, self.ledgers, on)
        await require_links(terms, self.ledgers, on, self._checks)
        return [*(Issue(leg.asset, leg.deliverer, leg.amount) for leg in issued), terms.earmark(part.ledger)]

    async def _status_on(self, on: str, trade: bytes, deadline_ms: int | None) -> tuple[PartStatus, CrossTrade | None]:
        """Return a trade's status and record on one ledger.

        Before the deadline, the record is read only if the ledger has voted. After it, the record is always read,
        because the vote may have been removed or the record retired.
        """
        client, record, has_retired = self[on].client, None, False
        is_recent = deadline_ms is not None and await self._now_ms() <= deadline_ms
        with allow_stale() as marks:
            [vote] = await votes_on(client, [trade])
            try:
                record = (await trade_on(client, trade)).statement if vote or not is_recent else None
            except RequestFailed as error:
                if error.code not in ("unknown_record", "not_entitled", "retired"):
                    raise
                has_retired = error.code == "retired"
                if not (has_retired or vote or deadline_ms is None):
                    # The ledger remembers a retired trade only for the duplicate window.
                    has_retired = (await fetch_retention_status(client)).until_ms > deadline_ms
            silent = "retired" if has_retired else "none"
            status = record.status if record else {0: silent, TradeVote.REFUSED: "refused"}.get(vote, "voted")
            faults = []
            if record is not None and not record.finished_ms:
                others = {line.ledger for line in record.ledgers}
                links = (await links_of(client)).statement.lines
                dead = [link for link in links if link.ledger in others and link.status != "live"]
                faults = [f"its link to {link.name} is {link.status}" for link in dead]
                for link in links:
                    if link.ledger in others and link not in dead and (label := self._labels.get(link.ledger)):
                        if await predates_restart(client, link, self[label].client):
                            faults.append(f"its link predates the restart of {label}, and a vote must renew it")
        fault = "; ".join([*map(str, marks[-1:]), *faults])
        return PartStatus(on, status, record is not None and record.is_forced, fault), record

    async def _identifier(self, text: str) -> bytes:
        if is_full_id(text):
            return bytes.fromhex(text)
        with allow_stale():
            trades = {line.trade for on in self.ledgers for line in await self.trades(on)}
        found = [trade for trade in sorted(trades) if text and trade.hex().startswith(text.lower())]
        if len(found) != 1:
            hint = "Give the file of its terms, or all 64 digits"
            what = f"{len(found) or 'no'} open trades have an identifier that begins with {text!r}"
            raise InvalidInput(what, hint=hint, code="ambiguous" if found else "unknown_trade")
        return found[0]

    async def _all_labels(self) -> dict[bytes, str]:
        """Return the ledgers' names by hash. A ledger that is not connected gets the name of its link."""
        with allow_stale():
            answers = [await links_of(ledger.client) for ledger in self.ledgers.values()]
        return {link.ledger: link.name for answer in answers for link in answer.statement.lines} | self._labels

    async def _now_ms(self) -> int:
        return max([await ledger.clock_ms() for ledger in self.ledgers.values()])


async def _ledger_ms(ledger: Ledger) -> int:
    """Return the ledger's own time, which may differ from this machine's."""
    return (await links_of(ledger.client)).statement.time_ms


def _units(amount: str | int | Decimal, asset: str, names: Names) -> int:
    text = number_text(amount)
    return parse_amount(text, require_asset(names.decimals, asset_id(asset)), asset)


async def _account(ledger: Ledger, who: str) -> bytes:
    names = await fetch_ledger_names(ledger, [who])
    return bytes(parse_scalar(Account("account"), who, names))


async def _proposal_after_sending(ledger: Ledger, identifier: bytes) -> ProposalLine:
    ask = partial(ledger.client.proposal, identifier=identifier)
    return (await read_with_retry([ledger.client], ask, has_sent=True)).statement.proposal


async def _send(ledger: Ledger, operations: Sequence[Operation], *, timeout_s: float = 60.0) -> Outcome:
    return await ledger.client.transact(operations, *await ledger.signing(operations), timeout_s=timeout_s)


def ledger_directories(directories: Sequence[str | Path]) -> dict[str, Path]:
    """Return the ledgers' directories by name. A directory without a genesis stands for those in it."""
    found: dict[str, Path] = {}
    for directory in map(Path, directories):
        inner = [] if has_genesis(directory) else sorted(filter(has_genesis, directory.glob("*/")))
        if not inner and not has_genesis(directory):
            hint = "Give each ledger's directory with -d, or start two with: p2pledger link up"
            raise InvalidInput("there is no ledger here", where=str(directory), hint=hint, code="no_cluster")
        for path in inner or [directory]:
            name = Path(os.path.abspath(path)).name
            if found.setdefault(name, path) is not path:
                hint = "A ledger takes its name from its directory. Rename one, or give a symbolic link"
                raise InvalidInput(f"two directories are called {name}", hint=hint, code="usage")
    return found


@asynccontextmanager
async def connect_linked(
    *directories: str | Path, member: str = "", on_unreachable: Callable[[str], object] | None = None
) -> AsyncIterator[LinkedLedgers]:
    """Connect to several ledgers, each given by the directory of a cluster or an institution, and named after it.

    A directory of such directories stands for all of them. ``member`` is as in ``p2pledger.connect``. With
    ``on_unreachable``, a ledger that does not answer is reported to that callback and left out, unless none answers.
    """
    async with AsyncExitStack() as stack:
        paths = ledger_directories(directories)
        ledgers, failures = {}, {}
        for name, path in paths.items():
            try:
                ledgers[name] = await stack.enter_async_context(connect(path, member=member))
            except CannotConnect as failure:
                failures[name] = failure
        for name, error in failures.items():
            if on_unreachable is None or not ledgers:
                raise error
            on_unreachable(name)
        yield LinkedLedgers(ledgers)
