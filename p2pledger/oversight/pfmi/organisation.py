"""Statements on governance, operations, access and transparency: principles 1 to 3, 16 to 19, and 21 to 23."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator

from p2pledger import __version__
from p2pledger.market.conditions.orders import OrderRow, name_of
from p2pledger.market.conditions.parties import Owner
from p2pledger.market.features.governance.seats import voters_of
from p2pledger.market.holdings.stop import current_stop
from p2pledger.oversight.pfmi.facts import Evidence, Facts, Statement, counted, fact, listed, risk
from p2pledger.primitives.chain.validators import max_faulty_weight, quorum_of
from p2pledger.primitives.market.orders import MAX_STOP_MS
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.responses.confidential import Pools
from p2pledger.primitives.responses.evidence import EvidenceList
from p2pledger.primitives.responses.governance import ProposalLine, ProposalStatus
from p2pledger.primitives.text.dates import time_text


def cite_proposals(facts: Facts, lines: list[ProposalLine]) -> Evidence:
    value = listed(f'{line.number} "{line.title}" by {line.by}, {line.status}' for line in reversed(lines))
    return facts.cite("view proposals", value, "network", "proposal", "list", has_at=False)


def legal_basis(facts: Facts) -> Iterator[Statement]:
    if bylaws := facts.section("bylaws"):
        yield fact(
            f"The members have recorded bylaws, which the ledger does not enforce: {listed(bylaws)}.",
            facts.cite_section("bylaws"),
        )


def governance(facts: Facts) -> Iterator[Statement]:
    if not facts.section("voting"):
        yield risk(
            "This rules version has no proposals: members cannot change parameters or membership by vote.",
            facts.cite_entry("network", "rules_version"),
        )
        return
    voters = voters_of(facts.read.books, facts.read.block)  # An expelled member can still be listed as a validator.
    names, seats = listed(each.name for each in voters), facts.cite_section("validators")
    if len(voters) == 1:
        yield risk(f"{names} is the only voter, and changes the rules alone.", seats)
    else:
        yield fact(f"Rules change by a vote of {sum(each.seats for each in voters)} seats: {names}.", seats)
    bases = {"threshold": "all seats", "seat": "the seats that vote", "stake": "the stake or weight that votes"}
    by_rule: dict[str, list[str]] = {}
    for question, rule in facts.section("voting").items():
        text = (
            f"more than {rule['threshold']}% of {bases.get(rule['method'], 'the seats that rank it')} in favour within "
            f"{rule['deadline_s']:,} s, with a turnout above {rule['quorum']}%, and waits {rule['time_lock_s']:,} s"
        )
        by_rule.setdefault(text, []).append(question)
        if rule["default"] == "accept":
            yield risk(
                f"A proposal on {question} that gets too few votes and no objection is accepted.",
                facts.cite_entry("voting", question),
            )
    for text, questions in by_rule.items():
        yield fact(f"A proposal on {listed(questions)} needs {text}.", facts.cite_entry("voting", questions[0]))
    if at_once := [question for question, rule in facts.section("voting").items() if not rule["time_lock_s"]]:
        yield risk(
            f"No time lock gives participants notice of accepted changes to {listed(at_once)}.",
            facts.cite_rulebook("voting", f"time_lock_s 0 for {listed(at_once)}"),
        )
    for name, operator in facts.section("operator").items():
        yield risk(
            f"{name} may change {listed(operator['powers'])} by decree, without a vote, until {operator['until']}.",
            facts.cite_entry("operator", name),
        )
    if not facts.section("operator"):
        yield fact("No member may rule by decree.", facts.cite_section("operator"))
    if decrees := [line for line in facts.proposals if line.is_decree and line.status is ProposalStatus.ENACTED]:
        yield risk(
            f"The rules have been changed without a vote by {counted(len(decrees), 'decree')}.",
            cite_proposals(facts, decrees),
        )
    if pending := [line for line in facts.proposals if line.status.is_pending]:
        yield fact(f"Pending: {counted(len(pending), 'proposal')}.", cite_proposals(facts, pending))
    powers = facts.cite_parameters("voted_powers")
    if facts.parameter("voted_powers"):
        yield fact("Only a vote appoints a depository, central bank, regulator, auditor or operator.", powers)
    else:
        by_keys = ", and a quorum of node keys can change the validators without a time lock"
        yield risk(
            "Offices are not reserved for votes: a party with the role operator can appoint regulators"
            f"{by_keys if facts.engine == 'simplex' else ''}.",
            powers,
            facts.cite_role("operator"),
        )
    if unconfirmed := facts.section("unconfirmed_offices"):
        yield risk(
            f"No vote has confirmed the offices of {listed(unconfirmed)}.", facts.cite_section("unconfirmed_offices")
        )


def risk_management(facts: Facts) -> Iterator[Statement]:
    if facts.has("set_limit"):
        yield fact("Participants can set credit limits, which the ledger checks.", facts.cite_rule("set_limit"))
    if not facts.has("order"):
        return
    yield from _stop_in_force(facts)
    regulators, evidence = facts.with_role("regulator"), (facts.cite_role("regulator"), facts.cite_rule("order"))
    if len(regulators) > 1:
        yield risk(
            f"Any two of the regulators ({listed(regulators)}) can freeze or move a holding without its owner.",
            *evidence,
        )
        if facts.has("stop_market"):
            yield risk(
                f"Any two regulators can stop all business on the ledger for up to {MAX_STOP_MS // 86_400_000} days, "
                "and renew the stop. An appeal does not suspend it.",
                facts.cite_role("regulator"),
                facts.cite_rule("stop_market"),
            )
    else:
        yield risk(
            f"A freeze or a forced transfer needs two regulators, and the network has {len(regulators)}: the ledger "
            "cannot enforce a court's order.",
            *evidence,
        )


def _stop_in_force(facts: Facts) -> Iterator[Statement]:
    stop = current_stop(facts.read.books)
    order = facts.read.books.row(OrderRow, stop.order) if stop else None
    if stop and order and order.stands_at(facts.read.block.time_ms):
        value = f"{name_of(stop.order)}, {counted(len(order.appeals), 'appeal')}"
        yield risk(
            f"The market is stopped by order of {facts.read.called(order.authority)} and "
            f"{facts.read.called(order.approver)}, until {time_text(order.expires_ms)}. Transfers are refused, and "
            "settlement waits.",
            facts.cite("view orders", value, "account", "orders", "list"),
        )


def custody(facts: Facts) -> Iterator[Statement]:
    yield fact(
        "Holdings are book entries under their accounts' keys. A transaction signed with stolen keys is final.",
        facts.cite_rule("transfer"),
    )
    pages = facts.pages(Pools, "pools")
    if pools := [line for page in pages for line in page.pools if line.status != "closed"]:
        assets = listed(asset_text(line.asset) for line in pools)
        value = listed(f"{asset_text(line.asset)} {line.status}" for line in pools)
        yield risk(
            f"Confidential holdings of {assets} rest on their keeper: validators cannot check holder rules inside a "
            "pool, and income passes through the keeper's account.",
            facts.cite("view pools", value, "confidential", "pools", has_at=False),
        )


def operational_risk(facts: Facts) -> Iterator[Statement]:
    engine = facts.cite_entry("network", "engine")
    if facts.engine in ("simplex", "poa"):
        yield from _fault_tolerance(facts)
    elif facts.engine == "dpos":
        yield risk(
            f"Stake elects the block producers, at most {counted(facts.parameter('delegates'), 'delegate')}, and votes "
            "can be bought. A third of the delegates can stop finality.",
            engine,
            facts.cite_parameters("delegates"),
        )
    else:
        resource = "mining power" if facts.engine == "pow" else "available coin-age"
        yield risk(
            f"Block producers need no admission. Whoever has half of the {resource} can censor and reorder blocks.",
            engine,
        )
    if facts.engine == "simplex":
        yield fact("After the permanent loss of a quorum, the members can restart the network by agreement.", engine)
    else:
        yield risk("This engine has no procedure to restart the network after the permanent loss of a quorum.", engine)
    if facts.section("next_validators"):
        yield fact("A change of validators is scheduled.", facts.cite_section("next_validators"))
    pages = facts.pages(EvidenceList, "evidence")
    if reported := [line for page in pages for line in page.lines]:
        names = listed(dict.fromkeys(line.name or f"key {line.key.hex()[:16]}" for line in reported))
        yield risk(
            f"The ledger holds proof that these validators signed conflicting messages: {names}.",
            facts.cite("view evidence", names, "network", "fork", "evidence"),
        )
    yield fact(
        f"A block holds up to {facts.parameter('block_bytes'):,} bytes of transactions. Scheduled tasks beyond its "
        f"budget of {facts.parameter('due_per_block'):,} wait for the next block.",
        facts.cite_parameters("block_bytes", "due_per_block"),
    )
    yield risk(
        "The software is an alpha that nobody outside its project has reviewed. It has one implementation, so a "
        "defect can affect all nodes at once.",
        Evidence("the release that SECURITY.md assesses", f"p2pledger {__version__}", "p2pledger node version"),
    )


def _fault_tolerance(facts: Facts) -> Iterator[Statement]:
    weights = {name: seat["weight"] for name, seat in facts.section("validators").items()}
    total, evidence = sum(weights.values()), facts.cite_section("validators")
    if len(weights) == 1:
        yield risk(
            f"{listed(weights)} is the only validator, and so a central registrar. Settlement stops when it fails, and "
            "it alone can censor transactions or sign two histories.",
            evidence,
        )
        return
    yield fact(
        f"{len(weights)} validators have a total weight of {total:,}. Finality needs {quorum_of(total):,}, and the "
        f"guarantees hold while at most {max_faulty_weight(total):,} is faulty.",
        evidence,
    )
    if needed := [name for name, weight in weights.items() if total - weight < quorum_of(total)]:
        yield risk(f"Settlement stops if any one of these validators fails: {listed(needed)}.", evidence)
    if deciding := [name for name, weight in weights.items() if weight >= quorum_of(total)]:
        yield risk(f"{listed(deciding)} is a quorum by itself.", evidence)


def access(facts: Facts) -> Iterator[Statement]:
    members = facts.section("members")
    roles = Counter(role for each in members.values() if not each["expelled"] for role in each["roles"])
    by_role = listed(f"{role} {count:,}" for role, count in sorted(roles.items()))
    yield fact(f"Members by role, without mere investors: {by_role}.", facts.cite_rulebook("members", listed(members)))
    if facts.has("register_party"):
        yield fact("A sponsor can register a party without a vote.", facts.cite_rule("register_party"))
    if expelled := [name for name, each in members.items() if each["expelled"]]:
        yield fact(f"Expelled members: {listed(expelled)}.", facts.cite_rulebook("members, expelled", listed(expelled)))
    permissions = facts.section("permissions")
    yield fact(f"Permissions that allow or deny operations: {listed(permissions)}.", facts.cite_section("permissions"))


def tiers(facts: Facts) -> Iterator[Statement]:
    if not facts.has("allocate"):
        return
    yield fact(
        "Custodians can keep individual and omnibus accounts for customers. The ledger knows an omnibus account's "
        "customers only as far as its custodian allocates to them.",
        facts.cite_rule("allocate"),
    )
    if not facts.read.scope.reads_all:
        yield fact(
            "The network is closed, so this disclosure omits the numbers of accounts.",
            facts.cite("view readers", "closed", "network", "readers", "show", has_at=False),
        )
        return
    kinds = Counter((row.tier.name.lower(), row.kind.name.lower()) for _, row in facts.read.books.rows(Owner))
    value = listed(f"{tier} {kind} {count:,}" for (tier, kind), count in sorted(kinds.items()))
    query = "select tier, account_kind, count(*) from accounts group by all order by all"
    yield fact(f"Registered accounts by tier and kind: {value}.", facts.cite_query("accounts", query, value))


def efficiency(facts: Facts) -> Iterator[Statement]:
    fee = facts.parameter("least_fee")
    text = f"An operation costs at least {fee:,} smallest units of native money." if fee else "No fee is required."
    yield fact(text, facts.cite_parameters("least_fee"))
    pace = "block_interval_ms" if facts.engine == "simplex" else "slot_ms"
    spacing = "at least" if facts.engine == "simplex" else "about"
    yield fact(f"Blocks are {spacing} {facts.parameter(pace):,} ms apart.", facts.cite_parameters(pace))


def communication(facts: Facts) -> Iterator[Statement]:
    yield fact(
        "Nodes use the project's own protocol. The software has gateways for ISO 20022 and FIX; the ledger does not "
        "record whether anybody runs them.",
        Evidence("commands of this release", "ISO 20022", "p2pledger message --help"),
        Evidence("commands of this release", "FIX 4.4 and 5.0 SP2", "p2pledger fix --help"),
    )


def transparency(facts: Facts) -> Iterator[Statement]:
    yield fact(
        "Every member can read the rules, parameters, members and proposals.",
        facts.cite_parameters(*facts.section("parameters")),
    )
    reading = facts.cite_entry("network", "reading")
    if reading.value == "closed":
        yield fact("The network is closed: members read their own data, and regulators and auditors all.", reading)
    else:
        yield risk("The network is open: every admitted client can read all accounts, holdings and trades.", reading)
    yield risk(
        "Every validator and admitted reader holds all accounts and trades, except the names and amounts of "
        "confidential holdings.",
        facts.cite_section("validators"),
        facts.cite_section("readers"),
    )
    days = facts.parameter("retention_days")
    kept = f"leave the state after {counted(days, 'business day')}" if days else "stay in the state"
    yield fact(f"Finished records {kept}.", facts.cite_parameters("retention_days"))
