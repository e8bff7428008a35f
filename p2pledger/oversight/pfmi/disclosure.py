"""Assembles a disclosure: the roles in use, an answer to each principle, and the changes since an earlier height."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from p2pledger.client.access.consortium import load_genesis
from p2pledger.client.access.directory import clocks_ahead_ms
from p2pledger.cluster.index_folder import folder_of
from p2pledger.market.index.past import Past
from p2pledger.oversight.pfmi import organisation, settlement
from p2pledger.oversight.pfmi.facts import Evidence, Facts, Statement, fact, listed, value_text
from p2pledger.oversight.pfmi.operator_file import read_answers
from p2pledger.oversight.pfmi.principles import PRINCIPLES, Role
from p2pledger.oversight.reports.period import height_of
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError
from p2pledger.primitives.text.dates import time_text

_TIMEOUT_S: Final = 10.0
_STATEMENTS: Final[Mapping[int, Callable[[Facts], Iterator[Statement]]]] = {
    1: organisation.legal_basis,
    2: organisation.governance,
    3: organisation.risk_management,
    4: settlement.credit_risk,
    5: settlement.collateral,
    6: settlement.margin,
    7: settlement.liquidity_risk,
    8: settlement.finality,
    9: settlement.money,
    10: settlement.physical_deliveries,
    11: settlement.depositories,
    12: settlement.exchange_of_value,
    13: settlement.defaults,
    14: settlement.segregation,
    16: organisation.custody,
    17: organisation.operational_risk,
    18: organisation.access,
    19: organisation.tiers,
    20: settlement.links,
    21: organisation.efficiency,
    22: organisation.communication,
    23: organisation.transparency,
}


@dataclass(frozen=True, slots=True)
class RoleInUse:
    """A type of financial market infrastructure, whether the ledger acts as one, and the evidence for that."""

    role: str
    is_in_use: bool
    reason: Statement


@dataclass(frozen=True, slots=True)
class Answer:
    """The disclosure's answer to one PFMI principle. It states facts, and gives no rating."""

    number: int
    title: str
    applies: bool
    reason: str
    """Why the principle applies, or why not."""
    statements: tuple[Statement, ...]
    question: str
    """The question about this principle that only the network's operator can answer."""
    operator_statement: str
    """The operator's answer; empty until it is given. The ledger does not check it."""


@dataclass(frozen=True, slots=True)
class Disclosure:
    """A PFMI disclosure of a network, generated from its state after one block."""

    network: str
    network_id: str
    height: int
    time: str
    roles: tuple[RoleInUse, ...]
    since_height: int | None
    changes: tuple[Statement, ...]
    """The differences from the disclosure at ``since_height``."""
    background: tuple[Statement, ...]
    principles: tuple[Answer, ...]
    operator: Mapping[str, str]
    """The operator's general statements, by the keys of its file."""


def disclose(
    directory: Path | str, *, at: str | int = "", since: str | int = "", operator: Path | str = "", node: str = ""
) -> Disclosure:
    """Make a disclosure from the index of a node or local cluster, running or stopped.

    ``at`` and ``since`` are heights, times or days; by default it describes the newest block that the node has.
    ``operator`` is the TOML file of the operator's statements. In a closed network it has only public facts.
    Raises InvalidInput (``no_index``, ``bad_time`` and others), and P2PLedgerError ``index_behind``.
    """
    answers = read_answers(Path(operator)) if operator else {}
    load_genesis(Path(directory))  # Its error says that there is no cluster.
    with closing(Past.wait_beside(folder_of(Path(directory), node), _TIMEOUT_S)) as past:
        if past.catch_up(_TIMEOUT_S) > past.index.height:
            raise P2PLedgerError("the index is behind its node", hint="Let the node run", code="index_behind")
        height = height_of(past, str(at), clocks_ahead_ms(Path(directory)))
        return disclosure_of(past, height, str(since), answers)


def disclosure_of(past: Past, height: int, since: str, answers: Mapping[str, str]) -> Disclosure:
    since_height = height_of(past, since) if since else None
    if since_height is not None and since_height > height:
        raise InvalidInput(f"{since} is after height {height}, at which the disclosure is made", code="bad_time")
    facts = Facts(past, height)
    principles = _answers(facts, answers)
    return Disclosure(
        past.genesis.name,
        past.genesis.network_id.hex(),
        height,
        time_text(facts.read.block.time_ms),
        _roles(facts),
        since_height,
        () if since_height is None else tuple(_changes(Facts(past, since_height), facts, principles)),
        tuple(_background(facts)),
        principles,
        {key: text for key, text in answers.items() if not key.startswith("principle_")},
    )


def _roles(facts: Facts) -> tuple[RoleInUse, ...]:
    titled = [name for name, is_mirror in facts.securities.items() if not is_mirror]
    cleared = [settlement.cite_mode(facts, market) for market in facts.cleared_markets]
    counterparties = listed(dict.fromkeys(settlement.counterparty_of(facts, each) for each in facts.cleared_markets))
    has_counterparty = "central_counterparty_account is not null"

    def role(which: Role, count: int, yes: str, no: str, *evidence: Evidence) -> RoleInUse:
        return RoleInUse(which.value, count > 0, fact(yes if count else no, *evidence))

    return (
        role(
            Role.PAYMENT_SYSTEM,
            len(facts.monies),
            "Participants can pay each other in money on the ledger.",
            "The ledger has no cash assets.",
            settlement.cite_monies(facts, list(facts.monies)),
        ),
        role(
            Role.DEPOSITORY,
            len(titled),
            "The ledger keeps securities that mirror no external register.",
            "The ledger keeps no securities of its own.",
            settlement.cite_securities(facts, titled),
        ),
        role(
            Role.SETTLEMENT_SYSTEM,
            len(facts.securities),
            "Securities are transferred by book entry.",
            "The ledger has no securities.",
            settlement.cite_securities(facts, list(facts.securities)),
        ),
        role(
            Role.COUNTERPARTY,
            len(cleared),
            f"Trades are guaranteed by {counterparties}.",
            "No market has a central counterparty.",
            *cleared or [facts.cite_count("markets", f"{settlement.IS_NETTED} and {has_counterparty}", 0)],
        ),
        RoleInUse(
            Role.REPOSITORY.value,
            is_in_use=False,
            reason=fact(
                "The rules have no operation that reports trades settled elsewhere.",
                facts.cite_entry("network", "rules_version"),
            ),
        ),
    )


def _answers(facts: Facts, operator: Mapping[str, str]) -> tuple[Answer, ...]:
    roles, answers = {each.role: each for each in _roles(facts)}, []
    for principle in PRINCIPLES:
        in_use = [role for role in principle.roles if roles[role].is_in_use]
        write = _STATEMENTS.get(principle.number)
        statements = tuple(write(facts)) if write and in_use else ()
        reason = f"Applies through these roles in use: {listed(in_use)}."
        if not in_use:
            reasons = tuple(roles[role].reason for role in principle.roles)
            reason = f"Does not apply: it binds only a {' or '.join(principle.roles)}."
            # A ledger of money alone can be linked too, and must not hide that.
            is_linked = write is settlement.links and facts.foreign_links
            statements = (*reasons, *settlement.links(facts)) if is_linked else reasons
        stated = operator.get(f"principle_{principle.number}", "")
        answers.append(
            Answer(principle.number, principle.title, bool(in_use), reason, statements, principle.question, stated)
        )
    return tuple(answers)


def _background(facts: Facts) -> Iterator[Statement]:
    yield fact(
        f"The network runs p2pledger with the consensus engine {facts.engine}, under rules version "
        f"{facts.read.block.rules_version}. Each node executes every transaction, and keeps the same books.",
        facts.cite_section("network"),
    )
    if coming := facts.section("network").get("next_rules_version"):
        yield fact(
            f"Rules version {coming['value']} is scheduled from height {coming['from_height']:,}.",
            facts.cite_entry("network", "next_rules_version"),
        )
    for role, title in (("depository", "Depositories"), ("venue", "Venues"), ("central_bank", "Central banks")):
        yield fact(f"{title}: {listed(facts.with_role(role))}.", facts.cite_role(role))
    yield fact(
        f"Securities: {len(facts.securities):,}. Cash assets: {len(facts.monies):,}.",
        settlement.cite_securities(facts, list(facts.securities)),
        settlement.cite_monies(facts, list(facts.monies)),
    )


def _changes(before: Facts, after: Facts, answers: tuple[Answer, ...]) -> Iterator[Statement]:
    for line in after.proposals:
        if line.enacted_height > before.height:
            kind = "Decree" if line.is_decree else "Proposal"
            yield fact(
                f'{kind} {line.number}, "{line.title}", was enacted at height {line.enacted_height:,}.',
                organisation.cite_proposals(after, [line]),
            )
    for section in after.rules | before.rules:
        old, new = before.section(section), after.section(section)
        if section == "parameters":  # The rulebook omits a group of parameters that are all 0.
            unset = {name: {"value": 0} for name in new | old}
            old, new = unset | old, unset | new
        for name in new | old:
            if old.get(name) != new.get(name):
                yield fact(
                    f"Rulebook, {section.replace('_', ' ')}: {_change_text(name, old.get(name), new.get(name))}.",
                    before.cite_entry(section, name),
                    after.cite_entry(section, name),
                )
    for earlier, later in zip(_answers(before, {}), answers, strict=True):
        for verb, one, other in (("no longer", earlier, later), ("now", later, earlier)):
            texts = {each.text for each in other.statements}
            for each in one.statements:
                if each.text not in texts:
                    yield fact(f"The answer to principle {one.number} {verb} states: {each.text}", *each.evidence)


def _change_text(name: str, old: Mapping[str, Any] | None, new: Mapping[str, Any] | None) -> str:
    """Describe how a rulebook entry was added, removed or changed."""
    if old is None or new is None:
        values = [f"{_title(key)}: {_value(key, value)}" for key, value in (old or new or {}).items() if value]
        return f'"{name}" was {"added" if new else "removed"}' + (f" ({'; '.join(values)})" if values else "")
    if set(new) == {"value"}:
        return f"{name} was {old['value']}, and is {new['value']}"
    clauses = []
    for key, now in new.items():
        was = old[key]
        if isinstance(now, tuple):
            for verb, one, other in (("now include", now, was), ("no longer include", was, now)):
                if items := [each for each in one if each not in other]:
                    clauses.append(f"{_title(key)} {verb} {', '.join(items)}")
        elif was != now:
            clauses.append(f"{_title(key)} changed from {_value(key, was)} to {_value(key, now)}")
    return f'for "{name}", {"; ".join(clauses) or "the order of a list changed"}'


def _title(key: str) -> str:
    return {"most_amount": "limit"}.get(key) or key.removesuffix("_ms").removesuffix("_s").replace("_", " ")


def _value(key: str, value: Any) -> str:
    if key.endswith("_ms"):
        return time_text(value) if value else "none"
    if key == "most_amount":
        return f"{value:,} smallest units" if value else "none"
    if key == "text":
        return f'"{value}"'
    return value_text(value) + (" s" if key.endswith("_s") else "%" if key in ("threshold", "quorum") else "")
