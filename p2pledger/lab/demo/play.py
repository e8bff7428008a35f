"""Plays a scenario on a cluster of processes, and reports for each step whether the ledger answered as expected.

Steps run strictly in sequence: a transaction is final before the next step begins. Members send through different
nodes, and a query reads from a node that has reached the last step's height. At the end all nodes must agree, and the
books must balance, both by the ledger's own check and by an independent recount of its rows.

An expected refusal counts as a success. A scenario that cannot be run at all raises P2PLedgerError.
"""

from __future__ import annotations

import hashlib
import re
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import asynccontextmanager
from dataclasses import asdict, dataclass, field
from datetime import timedelta
from pathlib import Path
from typing import Any, Final

import trio

from p2pledger.client.access.keyfiles import development_keypair
from p2pledger.client.access.remote import decimals_of
from p2pledger.client.api.checks.confirmed_terms import with_confirmed_terms
from p2pledger.client.api.client import Client
from p2pledger.client.api.preparing.amendments import build_amendment
from p2pledger.client.api.preparing.book_names import with_trading_fields
from p2pledger.client.api.preparing.expected_terms import with_expected_terms
from p2pledger.client.api.preparing.own_sides import SideDefaults
from p2pledger.client.api.preparing.subscribing import convert_quantities
from p2pledger.client.api.preparing.zones import OPERATION_WITH_ZONE, with_offsets
from p2pledger.client.risks import accepting
from p2pledger.cluster.local import Cluster
from p2pledger.cluster.proofs import fetch_holding_proof
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.lab.demo.company_looks import COMPANY_LOOKS
from p2pledger.lab.demo.explorer import explored
from p2pledger.lab.demo.live import View
from p2pledger.lab.demo.recount import recount
from p2pledger.lab.demo.scenario import Act, Advance, Call, Clock, Look, Scenario, Step, expanded
from p2pledger.lab.load.chain import wait_agreement
from p2pledger.market.proofs.holding_proof import check_holding
from p2pledger.primitives.chain.transactions import Open
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.market.instructions import AddLegs, Instruct, legs_digest
from p2pledger.primitives.names import (
    asset_id,
    asset_text,
    genesis_account_id,
    match_known_name,
    opened_account_id,
    suggest_name,
)
from p2pledger.primitives.notation.operations import is_optional_field, referenced_assets
from p2pledger.primitives.notation.parser import parse_operation
from p2pledger.primitives.notation.values import OPERATIONS_BY_NAME, Names, operation_kind
from p2pledger.primitives.reasons import WHOLE_TRANSACTION, Reason, reason_message, refusing_rule_name
from p2pledger.primitives.schema.amendments import stated_fields
from p2pledger.primitives.schema.schemas import Operation, operation_name
from p2pledger.primitives.text.amounts import amount_text, parse_amount, parse_explicit_amount

_TIMEOUT_S: Final = 30.0
"""Longest wait for the outcome of a step."""
_AGREE_WITHIN_S: Final = 30.0
"""Longest wait until all nodes agree at the end."""
_POLL_AGAIN_S: Final = 0.05
"""The pause between two polls."""
_ADVANCED: Final = "advanced"


@dataclass(frozen=True, slots=True)
class StepReport:
    """One step's expected and actual outcome. ``code`` is that of the receipt; 0 for a query."""

    number: int
    title: str
    chapter: str
    expected: str
    outcome: str
    code: int
    ok: bool
    rule: str
    sentence: str
    took_ms: float
    height: int = 0
    """The height of the last transaction or clock change up to this step."""

    @property
    def line(self) -> str:
        wanted = "" if self.ok else f", not {self.expected}"
        return f"{self.number:>3}  {'ok' if self.ok else 'DIFFERS':<7}  {self.title}: {self.outcome}{wanted}"


@dataclass(frozen=True, slots=True)
class PlayReport:
    scenario: str
    title: str
    steps: tuple[StepReport, ...]
    state_roots_equal: bool
    supply_conserved: bool
    findings: tuple[str, ...]
    measured_ms: Mapping[str, float]
    height: int
    seconds: float

    @property
    def passed(self) -> bool:
        return all(step.ok for step in self.steps) and self.state_roots_equal and self.supply_conserved

    @property
    def refusals(self) -> int:
        """Steps that were refused, as they should be."""
        return sum(step.ok and step.code != 0 for step in self.steps)

    def values(self) -> dict[str, Any]:
        """Return the report as JSON values, for the last line of output."""
        return {
            "schema": "p2pledger.scenario/1",
            "scenario": self.scenario,
            "passed": self.passed,
            "steps": [
                {
                    "step": f"{step.number} {step.title}",
                    "expected": step.expected,
                    "outcome": step.outcome,
                    "code": step.code,
                    "ok": step.ok,
                    "rule": step.rule,
                    "took_ms": round(step.took_ms, 1),
                    "height": step.height,
                }
                for step in self.steps
            ],
            "refusals": self.refusals,
            "state_roots_equal": self.state_roots_equal,
            "supply_conserved": self.supply_conserved,
            "findings": list(self.findings),
            "measured_ms": {name: round(value, 1) for name, value in self.measured_ms.items()},
            "height": self.height,
            "seconds": round(self.seconds, 2),
        }


def operation_fields() -> dict[str, list[tuple[str, bool]]]:
    """Return, for each operation that a step may name, its fields as (name, whether it is optional)."""
    known = {}
    for name, kind in OPERATIONS_BY_NAME.items():
        known[name] = [(item.name, is_optional_field(kind, item)) for item in stated_fields(kind)]
    known[OPERATION_WITH_ZONE].append(("zone", True))
    return known


@asynccontextmanager
async def played(
    scenario: Scenario, view: View, *, directory: Path | None = None, explorer: bool = False
) -> AsyncIterator[PlayReport]:
    """Play a scenario, and yield its report while the cluster and its explorer still run."""
    began_s = time.monotonic()
    view.echo(f"{scenario.title}: {len(scenario.steps)} steps, seed {scenario.seed}")
    view.echo(f"starting {scenario.validators} validator{'s' * (scenario.validators != 1)}")
    async with (
        Cluster(
            scenario.validators,
            seed=scenario.seed,
            directory=directory,
            brokers=scenario.brokers,
            members=scenario.members,
            opening=scenario.sample_assets,
            index=explorer or None,
        ) as cluster,
        explored(cluster, view, is_wanted=explorer),
    ):
        yield await _Player(scenario, cluster, view).run(began_s)


async def audited(cluster: Cluster, client: Client, view: View, height: int) -> tuple[bool, tuple[str, ...], int]:
    """Return whether all nodes agree from a height on, the faults in the books, and the height of their recount."""
    view.echo("\nwaiting until all nodes agree")
    standings = await wait_agreement(cluster, _AGREE_WITHIN_S, height)
    agree = len(standings) == len(cluster.nodes) and len(set(standings.values())) == 1
    findings = (await client.supply()).findings
    height, counted = await recount(client)
    return agree, (*findings, *counted), height


@dataclass
class _Player:
    """One run on a cluster that is ready."""

    scenario: Scenario
    cluster: Cluster
    view: View
    clock: Clock = field(default_factory=lambda: Clock(time.time_ns() // 1_000_000))
    height: int = 0
    """The height of the last step. No query reads an older state."""
    advanced_height: int = 0
    """The height after the last clock change. An idle network may never certify the state at this height."""
    ahead_ms: int = 0
    """How far the clocks of the nodes were set ahead."""
    saved: dict[str, str] = field(default_factory=dict)
    accounts: dict[str, bytes] = field(default_factory=dict)
    """Accounts that steps have opened, by the name under which they were saved."""
    decimals: dict[bytes, int] = field(default_factory=dict)
    digests: dict[bytes, bytes] = field(default_factory=dict)
    """The digest of each created instruction's legs so far."""
    measured_ms: dict[str, float] = field(default_factory=dict)
    clients: dict[str, Client] = field(default_factory=dict)

    async def run(self, began_s: float) -> PlayReport:
        reports = []
        chapter = ""
        for step in self.scenario.steps:
            if step.chapter and step.chapter != chapter:
                chapter = step.chapter
                self.view.echo(f"\n{chapter}")
            report = await self._step(step)
            reports.append(report)
            self.view.echo(report.line)
            if not report.ok and report.sentence:
                self.view.echo(f"              {report.sentence}")
        agree, findings, height = await audited(self.cluster, await self._client(""), self.view, self.height)
        return PlayReport(
            self.scenario.name,
            self.scenario.title,
            tuple(reports),
            agree,
            not findings,
            findings,
            self.measured_ms,
            height,
            time.monotonic() - began_s,
        )

    async def _step(self, step: Step) -> StepReport:
        begun = time.monotonic()
        try:
            if isinstance(step.does, Advance):
                reported = await self._advance(step.does)
            elif isinstance(step.does, Act):
                reported = await self._act(step, step.does)
            else:
                reported = await self._look(step.does)
        except InvalidInput as error:
            # Mostly because a step before has not made what this one is about.
            reported = (_expected_of(step.does), f"not possible: {error.what}", 0, False, "", error.hint)
        expected, outcome, code, ok, rule, sentence = reported
        took_ms = (time.monotonic() - begun) * 1_000
        return StepReport(
            step.number,
            step.title,
            step.chapter,
            expected,
            outcome,
            code,
            ok,
            rule,
            sentence,
            took_ms,
            max(self.height, self.advanced_height),
        )

    async def _client(self, member: str) -> Client:
        """Return a member's session; members are spread over the nodes. For an unnamed or non-genesis party, return an
        operator's session, which may read everything.
        """
        if member not in self.cluster.consortium.member_keys:
            member = ""
        if member not in self.clients:
            node = self.cluster.nodes[len(self.clients) % len(self.cluster.nodes)]
            self.clients[member] = await self.cluster.client(member, node, oversees=not member)
        return self.clients[member]

    # --- transactions -------------------------------------------------------------------------------------------------

    async def _build_operations(self, client: Client, step: Step, act: Act) -> list[Operation]:
        operations: list[Operation] = []
        for number, call in enumerate(act.calls):
            given, _ = with_offsets(call.operation, self._expanded(call.fields), self._now_ms)
            names = await self._names(client, call.operation, given)
            given = await with_trading_fields(client, names, call.operation, given)
            given = await convert_quantities(client, call.operation, given)
            kind, salt = operation_kind(call.operation), self._salt(f"{step.number}.{number}")
            if kind.amends:
                operations.append(await build_amendment(client, kind, given, names, salt, earlier=operations))
            else:
                operation = parse_operation(call.operation, given, names, salt)
                operations.append(await SideDefaults().with_calendar(client, operation, given))
        operations = await with_confirmed_terms(client, operations, [call.fields for call in act.calls])
        return await with_expected_terms(client, operations, is_draft=False)

    async def _act(self, step: Step, act: Act) -> tuple[str, str, int, bool, str, str]:
        client = await self._client(act.by)
        with accepting(act.accepted_risks):
            operations = await self._build_operations(client, step, act)
        transaction = await client.draft(operations, self._account(act.by), salt=self._salt(str(step.number)))
        data = transaction.sign(self._keypair(name) for name in act.sign)
        begun = time.monotonic()
        [outcome] = await client.submit_and_wait([data], timeout_s=_TIMEOUT_S)
        if act.measure:
            self.measured_ms[act.measure] = (time.monotonic() - begun) * 1_000
        self.height = max(self.height, outcome.height)
        at = "" if outcome.operation == WHOLE_TRANSACTION else operation_name(type(operations[outcome.operation]))
        reason, rule = Reason(outcome.code).title, refusing_rule_name(outcome.code, outcome.rule, at)
        if outcome.code == 0:
            for call, operation in zip(act.calls, operations, strict=True):
                self._save(call, operation)
        ok = reason == act.expect and act.rule in rule
        reported = f"{reason}: {rule}" if rule else reason
        sentence = "" if outcome.code == 0 else reason_message(outcome.code)
        return _expected_of(act), reported, outcome.code, ok, rule, sentence

    async def _names(self, client: Client, operation: str, given: Mapping[str, Any]) -> Names:
        """Return the resolver of account names and asset decimals for one operation.

        Unknown assets get no decimals, so that a step may name an asset that does not exist and be refused.
        """
        unknown = referenced_assets(operation, given) - self.decimals.keys()
        if unknown:
            self.decimals.update(await decimals_of(client, None))
        members = {name: genesis_account_id(name) for name in self.cluster.consortium.member_keys}
        decimals = {**dict.fromkeys(unknown, 0), **self.decimals}
        return Names(
            {**members, **self.accounts}, decimals, lambda reported: self.view.echo(f"              {reported}")
        )

    def _salt(self, what: str) -> bytes:
        """Return a deterministic salt, so that one scenario on one genesis creates the same objects."""
        return hashlib.sha256(f"{self.scenario.name} {what}".encode()).digest()[:16]

    def _keypair(self, name: str) -> Keypair:
        """Return a member's key, or the DEV KEY of an account that a step has opened."""
        if name in self.accounts and name not in self.cluster.consortium.member_keys:
            return development_keypair(self.scenario.seed, "member", name)
        return self.cluster.consortium.keypair(name)

    def _account(self, name: str) -> bytes:
        known = [*self.accounts, *self.cluster.consortium.member_keys]
        name = match_known_name(name, known)
        if name in self.accounts:
            return self.accounts[name]
        if name in self.cluster.consortium.member_keys:
            return genesis_account_id(name)
        raise InvalidInput(f"there is no account {name!r}", hint=suggest_name(name, known), code="unknown_account")

    def _save(self, call: Call, operation: Operation) -> None:
        """Save the identifiers that later steps may refer to."""
        if isinstance(operation, Instruct | AddLegs):
            if isinstance(operation, Instruct):
                identifier, digest = operation.id, operation.digest
            else:
                identifier = operation.instruction
                digest = legs_digest(operation.legs, self.digests[identifier])
            self.digests[identifier] = digest
            for name, text in [*self.saved.items(), (call.save, identifier.hex())]:
                if name and text == identifier.hex():
                    self.saved[f"{name}.legs"] = digest.hex()
        if not call.save:
            return
        if isinstance(operation, Open):
            account = opened_account_id(operation.opener, operation.salt, operation.policy.values())
            self.accounts[call.save] = account
            self.saved[call.save] = account.hex()
        else:
            self.saved[call.save] = operation.id.hex()  # type: ignore[attr-defined]

    def _text(self, text: str) -> str:
        return expanded(text, self.saved, self.clock, self._now_ms, self.scenario.seed)

    def _expanded(self, value: Any) -> Any:
        """Return a field's value with all expressions in braces replaced."""
        if isinstance(value, str):
            return self._text(value)
        if isinstance(value, list):
            return [self._expanded(item) for item in value]
        if isinstance(value, dict):
            return {name: self._expanded(item) for name, item in value.items()}
        return value

    # --- time ---------------------------------------------------------------------------------------------------------

    @property
    def _now_ms(self) -> int:
        """Return the present time by the nodes' clocks."""
        return time.time_ns() // 1_000_000 + self.ahead_ms

    async def _advance(self, advance: Advance) -> tuple[str, str, int, bool, str, str]:
        """Sets the clocks of all nodes ahead, and waits for the scheduled tasks that fall due."""
        self.ahead_ms += advance.by_ms
        await self.cluster.fast_forward(timedelta(milliseconds=advance.by_ms))
        self.advanced_height = (await (await self._client("")).status()).final_height
        return _ADVANCED, _ADVANCED, 0, True, "", ""

    # --- looks --------------------------------------------------------------------------------------------------------

    async def _look(self, look: Look) -> tuple[str, str, int, bool, str, str]:
        """Poll a query until it returns the expected values, or its time is over."""
        of = {name: self._text(text) for name, text in look.of.items()}
        wanted = {name: self._text(text) for name, text in look.expect.items()}
        until = trio.current_time() + look.within_s
        while True:
            found = await self._seen(look.what, of)
            is_last = trio.current_time() >= until  # Until then a name may appear, such as that of a new holder.
            for name in wanted:
                if name not in found and "refused" not in found and "refused" not in wanted and is_last:
                    raise InvalidInput(
                        f"the look '{look.what}' has no value named {name!r}",
                        hint=suggest_name(name, list(found)),
                        code="unknown_name",
                    )
            ok = all(_alike(found.get(name, ""), text) for name, text in wanted.items())
            if ok or is_last:
                break
            await trio.sleep(_POLL_AGAIN_S)
        shown = {name: found.get(name, "") for name in (wanted if ok or "refused" not in found else found)}
        return _reported(wanted), _reported(wanted if ok else shown), 0, ok, "", ""

    async def _seen(self, what: str, of: Mapping[str, str]) -> dict[str, str]:
        """Return a node's answer as texts by name. A refusal appears as ``refused`` with its code."""
        client = await self._client(of.get("reader", ""))
        while True:  # the node may be some milliseconds behind the one that told the last outcome
            if (await client.status()).final_height >= self.height:
                break
            await trio.sleep(_POLL_AGAIN_S)
        try:
            if what in COMPANY_LOOKS:
                [(name, text)] = of.items()
                return await COMPANY_LOOKS[what](
                    client, self._account(text) if name == "company" else _identifier(text)
                )
            return await _LOOKS[what](self, client, of)
        except RequestFailed as error:
            return {"refused": error.code}

    async def _see_holding(self, client: Client, of: Mapping[str, str]) -> dict[str, str]:
        asset = asset_id(of["asset"])
        statement = (await client.positions(self._account(of["account"]))).statement
        account = self._account(of["account"])
        line = next((line for line in statement.lines if (line.account, line.asset) == (account, asset)), None)
        found = dict.fromkeys(("total", "free", "locked", "settling", "escrowed", "pending"), "0") | {"orders": "0"}
        if line is not None:
            found["total"] = amount_text(line.total, line.decimals)
            found["orders"] = str(len(line.orders))
            sums: dict[str, int] = {}
            for bucket in line.buckets:
                sums[bucket.bucket] = sums.get(bucket.bucket, 0) + bucket.amount
            found.update({name: amount_text(amount, line.decimals) for name, amount in sums.items()})
        return found

    async def _see_instruction(self, client: Client, of: Mapping[str, str]) -> dict[str, str]:
        statement = (await client.instruction(_identifier(of["instruction"]))).statement
        moments = {moment.name: "yes" if moment.height else "no" for moment in statement.moments}
        line = statement.line
        return {
            "processing": line.processing,
            "matching": line.matching,
            "settlement": line.settlement,
            "code": line.code,
            "orders": str(len(statement.stopped_by)),
            **moments,
        }

    async def _see_forecast(self, client: Client, of: Mapping[str, str]) -> dict[str, str]:
        found = (await client.forecast(_identifier(of["instruction"]))).statement
        return {"locked": "yes" if found.is_locked else "no", "outcome": Reason(found.code).title, "rule": found.rule}

    async def _see_tasks(self, client: Client, of: Mapping[str, str]) -> dict[str, str]:
        lines = (await client.tasks(self._account(of["party"]))).statement.lines
        return {"count": str(len(lines)), "tasks": ", ".join(sorted({line.what for line in lines}))}

    async def _see_permission(self, client: Client, of: Mapping[str, str]) -> dict[str, str]:
        code = operation_kind(of["what"]).code
        asset = asset_id(of["asset"]) if "asset" in of else b""
        amount = 0
        if "amount" in of:
            decimals = (await decimals_of(client, [asset]))[asset] if asset else 0
            amount = parse_explicit_amount(of["amount"], decimals, of.get("asset", ""))
        decision = (await client.explain(self._account(of["who"]), code, asset, amount)).statement
        return {"allowed": "yes" if decision.is_allowed else "no", "rule": decision.rule}

    async def _see_investor(self, client: Client, of: Mapping[str, str]) -> dict[str, str]:
        answer = await client.investor(self._account(of["reader"]), self._account(of["party"]))
        lines = answer.statement.lines
        held = {asset_text(line.asset): amount_text(line.free + line.encumbered, line.decimals) for line in lines}
        return {"seen_as": answer.statement.seen_as, "registers": str(len({line.register for line in lines})), **held}

    async def _see_through(self, client: Client, of: Mapping[str, str]) -> dict[str, str]:
        asset = asset_id(of["asset"])
        answer = await client.beneficiaries(self._account(of["reader"]), self._account(of["account"]), asset)
        statement = answer.statement
        shares = {
            line.name or line.party.hex(): amount_text(line.amount, statement.decimals) for line in statement.lines
        }
        return {"seen_as": statement.seen_as, "total": amount_text(statement.total, statement.decimals), **shares}

    async def _see_supply(self, client: Client, of: Mapping[str, str]) -> dict[str, str]:
        asset = asset_id(of["asset"])
        for line in (await client.money_supply()).statement.lines:
            if line.asset == asset:
                return {
                    "kind": line.kind,
                    "issued": amount_text(line.issued, line.decimals),
                    "circulating": amount_text(line.circulating, line.decimals),
                    "attested": amount_text(line.attested, line.decimals),
                    "waiting": amount_text(line.waiting, line.decimals),
                    "quarantined": "yes" if line.is_quarantined else "no",
                }
        raise InvalidInput(f"{of['asset']} is not money", code="unknown_asset")

    async def _see_proof(self, client: Client, of: Mapping[str, str]) -> dict[str, str]:
        """Check a proof file as a counterparty would: offline, with only the genesis hash."""
        asset = asset_id(of["asset"])
        account, genesis = self._account(of["account"]), self.cluster.genesis
        data = await fetch_holding_proof(client, genesis, account, asset, least_height=self.height)
        proved = check_holding(data, self.cluster.genesis.hash)
        amount = parse_amount(of["amount"], proved.decimals, of["asset"])
        return {
            "unencumbered": "yes" if proved.is_unencumbered(amount) else "no",
            "free": amount_text(proved.free, proved.decimals),
            "why": proved.why_not(amount),
        }

    async def _see_book(self, client: Client, of: Mapping[str, str]) -> dict[str, str]:
        depth = (await client.book(_identifier(of["book"]), levels=0)).statement
        line, auction = depth.line, depth.indicative
        return {
            "phase": line.phase,
            "halted": "yes" if line.is_halted else "no",
            "reference_price": line.reference_price,
            "indicative_price": auction.price if auction else "",
            "indicative_volume": auction.volume if auction else "",
            **{name: str(value) for name, value in asdict(line.ticker).items()},
        }

    async def _see_trading_order(self, client: Client, of: Mapping[str, str]) -> dict[str, str]:
        line = (await client.trading_order(_identifier(of["order"]))).statement
        return {name: getattr(line, name) for name in ("status", "filled", "remaining", "value", "reason", "rule")}


_LOOKS: Final[Mapping[str, Callable[[_Player, Client, Mapping[str, str]], Awaitable[dict[str, str]]]]] = {
    "holding": _Player._see_holding,
    "instruction": _Player._see_instruction,
    "forecast": _Player._see_forecast,
    "tasks": _Player._see_tasks,
    "permission": _Player._see_permission,
    "investor": _Player._see_investor,
    "look_through": _Player._see_through,
    "supply": _Player._see_supply,
    "proof": _Player._see_proof,
    "book": _Player._see_book,
    "trading_order": _Player._see_trading_order,
}


def _identifier(text: str) -> bytes:
    if not re.fullmatch("[0-9a-fA-F]{64}", text):
        raise InvalidInput(
            f"{text[:80]!r} is not an identifier", hint="Save one in a step, and write {NAME}", code="usage"
        )
    return bytes.fromhex(text)


def _expected_of(does: Act | Look | Advance) -> str:
    """Return a step's expected outcome, in words."""
    match does:
        case Act():
            return f"{does.expect}: {does.rule}" if does.rule else does.expect
        case Look():
            return _reported(does.expect)
        case Advance():
            return _ADVANCED


def _reported(values: Mapping[str, str]) -> str:
    return ", ".join(f"{name} {text}" for name, text in values.items())


def _alike(found: str, wanted: str) -> bool:
    """Return whether two values are equal as texts or as decimal numbers, such as 5 and 5.00, or 1,000 and 1000."""
    return found == wanted or _number(found) == _number(wanted) != ""


def _number(text: str) -> str:
    """Normalise a decimal number for comparison; return "" for any other text."""
    plain = text.replace(",", "")
    if not re.fullmatch(r"\d+(\.\d+)?", plain):
        return ""
    whole, _, fraction = plain.partition(".")
    return f"{int(whole)}.{fraction.rstrip('0')}"
