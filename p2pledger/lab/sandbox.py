"""A chain with funded accounts, which holds every key and signs transactions."""

from __future__ import annotations

import os
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import replace
from datetime import timedelta
from decimal import Decimal
from itertools import count
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, Self

from p2pledger import core
from p2pledger.client.access.consortium import MemberPlan
from p2pledger.client.access.keyfiles import development_keypair
from p2pledger.client.api.code.application_results import (
    ApplicationEvent,
    CallResult,
    QueryResult,
    WakeUp,
    checked_range,
    decode_result,
    encode_arguments,
    event_names,
    event_of,
    events_of,
    find_method,
    payments_of,
    result_of_query,
    wake_ups_of,
)
from p2pledger.client.api.code.composed_calls import (
    CallSimulation,
    decode_values,
    refusal_among,
    simulation_of,
    with_only_value,
    with_signers,
)
from p2pledger.client.api.code.typed_calls import complete_call, create_proxy
from p2pledger.client.api.outcomes import Outcome, Refused, created_record_id
from p2pledger.client.api.preparing.field_values import normalise_value
from p2pledger.cluster.opening import Holding, plan_holding, plan_members
from p2pledger.cluster.times import duration_ms
from p2pledger.engine.application import NotEntitled
from p2pledger.engine.directory.applications import (
    Applications,
    ApplicationSource,
    allow_applications,
    genesis_entry,
    read_application,
    require_proposable,
)
from p2pledger.engine.directory.applications import require_application as require_genesis_application
from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.outcome import APPLICATION_ITEM
from p2pledger.lab.sandbox_calendars import with_register_calendar
from p2pledger.market.conditions.applications import require_application, schedule_upgrade
from p2pledger.market.conditions.wake_up_queue import next_task_ms
from p2pledger.market.holdings import queries
from p2pledger.market.reading.access import NoView, Reading
from p2pledger.market.reading.readers import Reader
from p2pledger.market.rule import BlockContext
from p2pledger.market.rule import Refused as RuleRefused
from p2pledger.oversight.verification.offline_chain import BlockResult, Chain, FullBlock
from p2pledger.primitives.applications.calls import Call
from p2pledger.primitives.applications.interface import Application
from p2pledger.primitives.chain.genesis import Genesis, Member, Register
from p2pledger.primitives.chain.parameters import Parameters
from p2pledger.primitives.chain.retired_rules import refuse_founding
from p2pledger.primitives.chain.transactions import Define, Issue, Transaction, Transfer
from p2pledger.primitives.chain.validators import Validator
from p2pledger.primitives.chain.versions import NEWEST_RULES, Gate
from p2pledger.primitives.codec import U64_MAX, Value
from p2pledger.primitives.conversions import convert_integer, convert_text
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.market.changes import UpgradeApplication
from p2pledger.primitives.market.drafts import encode_operations
from p2pledger.primitives.market.governance import CastVote, Option, Propose
from p2pledger.primitives.names import account_of_key, asset_id
from p2pledger.primitives.notation.parser import parse_operation
from p2pledger.primitives.notation.values import Names, operation_kind
from p2pledger.primitives.policies import Policy
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.responses.application_reads import query_view
from p2pledger.primitives.schema.amendments import encode_terms, with_guard
from p2pledger.primitives.schema.schemas import Operation
lazy from p2pledger.lab.determinism import InvariantBroken, Twin
lazy from p2pledger.market.features.applications.invariants import broken_invariants
lazy from p2pledger.market.features.applications.table_checks import unreadable_rows
lazy from p2pledger.market.overview.amendments import PRESENT_TERMS
lazy from p2pledger.market.overview.views import response_of
lazy from p2pledger.market.serving.call_simulation import simulate_calls
lazy from p2pledger.primitives.notation.amendments import parse_amendment, parse_key

if TYPE_CHECKING:
    from p2pledger.client.api.ledger_base import FieldInput

_ISSUER: Final = "issuer"
_START_MS: Final = 1_772_409_600_000
"""The genesis time: Monday 2026-03-02, at midnight UTC."""
_KEPT_STATES: Final = 1_000
type _SignedCalls = Sequence[tuple[Call[Any], str | Keypair]]
_ISSUE_BYTES: Final = 64
_ENVELOPE_BYTES: Final = 256
"""Upper bounds in bytes: of an encoded ``Issue``, and of a single-signature transaction without its operations."""


class Sandbox(Chain):
    """A ``Chain`` of a new network with one validator, whose accounts are funded and whose keys are all here.

    ``accounts`` names members with the role broker, or gives their roles as ``{"Farm": ["issuer"]}``. Each gets the
    ``holdings``, such as ``{"EUR@BANK": 1_000}``. An asset is a currency code or an ISIN, and a register. It has no
    decimals, unless its amount is a text such as ``"100.00"``. The further member ``issuer`` keeps all registers and
    issues all assets. ``overrides`` sets genesis parameters by name, and ``rules`` is the rules version.

    The keys follow from ``seed``, so anybody can compute them, and equal calls give equal blocks. ``opening`` has the
    blocks that funded the accounts. Raises InvalidInput for a name, an amount or a parameter that is not valid.

    ``application`` and ``callers`` are as in ``Cluster``. A block that breaks an invariant raises InvariantBroken.
    One in which a wake-up raises an exception other than Reject raises P2PLedgerError ``wake_up_failed``.
    A second process executes each block of an application too, and a difference raises Nondeterministic.
    ``check_determinism=False`` turns that off.
    """

    _is_restored = False

    def __init__(
        self,
        accounts: Iterable[str | MemberPlan] | Mapping[str, Sequence[str]],
        holdings: Mapping[str, Holding] | None = None,
        *,
        overrides: Mapping[str, int] | None = None,
        rules: int = NEWEST_RULES,
        seed: int = 0,
        application: ApplicationSource | None = None,
        callers: str = "",
        check_determinism: bool = True,
    ) -> None:
        holdings, code = holdings or {}, None if application is None else read_application(application)
        if code is None and callers:
            raise InvalidInput("callers needs an application", code="usage")
        plans = plan_members(accounts)
        names = [convert_text(plan.name) for plan in plans]
        if isinstance(accounts, str) or _ISSUER in names:
            raise InvalidInput(f"accounts must be a list of names other than {_ISSUER!r}", code="usage")
        seed = convert_integer(seed)
        roles = {plan.name: tuple(sorted(set(plan.roles))) for plan in plans}
        roles[_ISSUER] = "bank", "depository", "issuer", "operator", "venue"
        self._keys = {name: development_keypair(seed, "member", name) for name in (_ISSUER, *names)}
        node_key, assets = development_keypair(seed, "node", _ISSUER), [asset_id(asset) for asset in holdings]
        genesis = Genesis(
            name="sandbox",
            time_ms=_START_MS,
            validators=(Validator(node_key.public_key, 1, _ISSUER),),
            members=tuple(
                Member(name, Policy.of(self._keys[name].public_key), roles[name]) for name in (_ISSUER, *names)
            ),
            registers=tuple(
                Register(code, _ISSUER, code)
                for code in sorted({asset[12:].rstrip(b"\0").decode() for asset in assets})
            ),
            parameters=Parameters().with_overrides(overrides or {}),
            exact_parameters=True,
            rules=convert_integer(rules),
            application=genesis_entry(code, callers, convert_integer(rules)) if code else None,
        )
        refuse_founding(genesis.check().rules)
        super().__init__(genesis, node_key, application=code)
        self._past: dict[int, tuple[core.Version, BlockContext]] = {}
        self._accounts = {member.name: member.account for member in genesis.members}
        self._twin = Twin() if code and check_determinism else None
        if code is not None:
            if self._twin is not None:
                self._twin.begin(genesis, code, self.state)
            self._check_invariants()
        self._salts = count()  # Copies share it, so their transactions differ.
        self.opening = tuple(block for asset, units in holdings.items() for block in self._fund(asset, units, names))

    @classmethod
    def from_backup(
        cls,
        path: str | os.PathLike[str],
        accounts: Iterable[str] = (),
        *,
        application: Applications = None,
        installed: bool = False,
    ) -> Self:
        """Return a sandbox with the newest state in a node's backup. The network and the file do not change.

        It is the only validator, and it has new keys for the parties that ``accounts`` names. ``application`` gives the
        versions that the network has run. With ``installed`` it runs the backup's own copies, so you must trust the
        file. It does not check determinism. Raises BadConfiguration ``bad_backup``, InvalidInput ``unknown_account``,
        or NodeStopped ``application_missing``.
        """
        from p2pledger.lab.backup_states import find_accounts, load_backup, replace_keys  # It loads a node's storage.

        if isinstance(accounts, str):
            raise InvalidInput("accounts must be a list of names", code="usage")
        genesis, block, state = load_backup(Path(path), application, installed=installed)
        self, node_key = cls.__new__(cls), development_keypair(0, "node", _ISSUER)
        Chain.__init__(self, genesis, node_key)
        self._accounts = find_accounts(state, list(map(convert_text, accounts)))
        self._keys = {name: development_keypair(0, "member", name) for name in self._accounts}
        keys = {self._accounts[name]: key for name, key in self._keys.items()}
        self._block, self._past = block, {}
        self._replace_state(replace_keys(state, Validator(node_key.public_key, 1, _ISSUER), keys))
        self._twin, self._salts, self._is_restored, self.opening = None, count(), True, ()
        return self

    def _replace_state(self, state: core.Version) -> None:
        self._outcome = replace(self._outcome, version=state, state_root=state.root())

    def account(self, name: str) -> bytes:
        """Return the account of a member. Raises InvalidInput ``unknown_account``."""
        return self._accounts.get(name) or super().account(name)

    def keypair(self, name: str) -> Keypair:
        """Return a member's key. Raises InvalidInput ``unknown_account``."""
        if name not in self._keys:
            raise InvalidInput(f"there is no account {name!r}", code="unknown_account")
        return self._keys[name]

    def operation(self, name: str, /, **fields: FieldInput) -> Operation:
        """Return any operation by its name and fields. Records take their whole identifiers. Raises InvalidInput."""
        names = Names(self._accounts, self._decimals())
        plain = {field: normalise_value(field, value) for field, value in fields.items() if value is not None}
        kind, salt = operation_kind(name), self._salt()
        if not kind.amends:
            return with_register_calendar(self.state, parse_operation(name, plain, names, salt), plain)
        from p2pledger.client.api.preparing.amendments import confirm_dropped_items  # It loads a client.

        key = parse_key(kind, plain, names)
        present = encode_terms(kind, () if key is None else PRESENT_TERMS[kind](Books(self.state), *key))
        amendment = parse_amendment(kind, plain, names, salt, present, 0)
        amendment = amendment if present else with_register_calendar(self.state, amendment, plain)
        confirm_dropped_items(amendment, present, names, self.time_ms, plain)
        return with_guard(amendment, present) if Gate.GUARDED_AMENDMENTS.applies(self.genesis.rules) else amendment

    def _decimals(self) -> dict[bytes, int]:
        return {asset: row.decimals for asset, row in queries.assets(self.state)}

    def record_id(self, operation: Operation) -> str:
        """Return the hexadecimal identifier of the record that an operation creates, or "" if it creates none."""
        return created_record_id(operation)

    def sign(self, operations: Sequence[Operation], payer: str, *others: str | Keypair) -> bytes:
        """Return one transaction of these operations, signed by the named members and with further keys.

        It is valid for the next ``replay_window`` blocks. Raises InvalidInput ``unknown_account``.
        """
        if isinstance(operations, Operation):
            raise InvalidInput("operations must be a list", hint="Write sign([operation], ...)", code="usage")
        valid_until = self.height + self.genesis.parameters.replay_window
        body = Transaction(
            self.genesis.network_id, valid_until, self._salt(), self.account(payer), tuple(operations), self._max_fee
        )
        return body.sign([each if isinstance(each, Keypair) else self.keypair(each) for each in (payer, *others)])

    def transfer(self, source: str, target: str, asset: str, units: int) -> bytes:
        """Return a transfer of smallest units, signed by ``source``. Raises InvalidInput."""
        transfer = Transfer(self.account(source), self.account(target), asset_id(asset), _checked_units(units))
        return self.sign([transfer], source)

    def execute(self, block: FullBlock) -> BlockResult:
        """Validate and execute the next block, as ``Chain.execute`` does. Then check the application, if any."""
        parent, place = self.state, self._place
        result = super().execute(block)
        if self._twin is not None:
            self._twin.check(parent, self._block.header, block.batches, self._outcome)
        if self.genesis.application:
            self._past[place.height] = parent, place
            self._past.pop(place.height - _KEPT_STATES, None)
            self._check_invariants()
            self._check_wake_ups(parent)
        return result

    def copy(self) -> Self:
        """Return an independent sandbox at the same block. It does not check determinism."""
        other = super().copy()
        other._twin, other._past = None, dict(self._past)
        return other

    def close(self) -> None:
        """Stop checking determinism, and free the second process's copy of the state."""
        if self._twin is not None:
            self._twin.close()
            self._twin = None

    def advance(self, by: str | timedelta) -> None:
        """Move the time forward by a timedelta or a text such as ``10m``, with a block for each task that falls due."""
        if (by_ms := duration_ms(by)) is None or by_ms < 1:
            raise InvalidInput(f"{by!r:.80} is not a duration", hint="Give a timedelta, or '1d12h'", code="bad_time")
        end_ms = self.time_ms + by_ms
        while (due_ms := next_task_ms(self.state)) is not None and due_ms <= end_ms:
            self.execute(self.build(time_ms=max(due_ms, self.time_ms + 1)))
        if self.time_ms < end_ms:
            self.execute(self.build(time_ms=end_ms))

    def app[ApplicationT: Application](
        self,
        kind: type[ApplicationT],
        /,
        *,
        by: str | Keypair = "",
        pay: Mapping[str, str | int | Decimal] | None = None,
        at: int | None = None,
    ) -> type[ApplicationT]:
        """Like ``Ledger.app``, with methods that block. A type checker takes the proxy for the class."""
        proxy: type[ApplicationT] = create_proxy(kind, self, is_async=False, by=by, at=at, pay=pay)
        return proxy

    def call[ValueT = Any](
        self,
        method: str | Call[ValueT],
        /,
        *,
        by: str | Keypair,
        pay: Mapping[str, str | int | Decimal] | None = None,
        **arguments: object,
    ) -> CallResult[ValueT]:
        """Execute a call of the application in a block of its own. It returns and raises as ``Ledger.call`` does.

        The refusal of a call that has raised an exception has the traceback in its ``why``.
        """
        call = complete_call(method, arguments, by, pay)
        result = self._execute_calls([(call, by)])
        return CallResult(result.value[0], result.outcome)

    def call_all(self, calls: Sequence[Call[Any]], *, by: str | Keypair = "") -> CallResult[list[Any]]:
        """Execute several calls as one transaction, in a block of its own, as ``Ledger.call_all`` does."""
        return self._execute_calls(with_signers(calls, by))

    def _execute_calls(self, pairs: _SignedCalls) -> CallResult[list[Any]]:
        result, calls = self.execute(self.build([self._sign_calls(pairs)])), [call for call, _ in pairs]
        [receipt] = result.receipts()
        outcome = Outcome(
            receipt.id, self.height, self.time_ms, receipt.code, receipt.operation, result.rules.get(0, "")
        )
        if not outcome.ok:
            refusal = refusal_among(outcome, calls)
            for fault in self._outcome.faults:
                if fault.reference == outcome.id:
                    refusal.why = f"{outcome.rule}\n{fault.summary}\n{fault.traceback}".lstrip()
            raise refusal
        values = self._view("application_results", self.height, outcome.id, 0, b"").values or (b"",)
        return CallResult(decode_values(list(map(decode_result, values)), calls), outcome)

    def simulate_call[ValueT = Any](
        self,
        method: str | Call[ValueT],
        /,
        *,
        by: str | Keypair,
        pay: Mapping[str, str | int | Decimal] | None = None,
        **arguments: object,
    ) -> CallSimulation[ValueT]:
        """Like ``Ledger.simulate_call``, with the rights of ``by`` in a closed network."""
        return with_only_value(self.simulate_calls([complete_call(method, arguments, by, pay)], by=by))

    def simulate_calls(self, calls: Sequence[Call[Any]], *, by: str | Keypair = "") -> CallSimulation[list[Any]]:
        """Like ``Ledger.simulate_calls``, with the rights of the first signer in a closed network."""
        pairs = with_signers(calls, by)
        operations = encode_operations([self._build_call(*each) for each in pairs])
        with _refusing_reads():
            key = by.public_key if isinstance(by, Keypair) else b""
            answer = simulate_calls(self._reading(by=pairs[0][1]), (operations, 0, key))
        return simulation_of(answer, [call for call, _ in pairs])

    def sign_call(
        self,
        method: str | Call[object],
        /,
        *,
        by: str | Keypair,
        pay: Mapping[str, str | int | Decimal] | None = None,
        **arguments: object,
    ) -> bytes:
        """Return a signed call of the application, for a block of several transactions. Raises InvalidInput."""
        return self._sign_calls([(complete_call(method, arguments, by, pay), by)])

    def _sign_calls(self, pairs: _SignedCalls) -> bytes:
        keys = {self._account_of(by): self._key_of(by) for _, by in pairs}
        operations = tuple([self._build_call(*each) for each in pairs])
        valid_until, payer = self.height + self.genesis.parameters.replay_window, next(iter(keys))
        body = Transaction(self.genesis.network_id, valid_until, self._salt(), payer, operations, self._max_fee)
        return body.sign(keys.values())

    def _build_call(self, call: Call[Any], by: str | Keypair) -> Operation:
        data = self._encode_arguments("transaction", call.method, call.arguments)
        payments, account = payments_of(call.pay, self._decimals()) or None, self._account_of(by).hex()
        return self.operation("call_application", by=account, method=call.method, arguments=data, payments=payments)

    def _account_of(self, by: str | Keypair) -> bytes:
        return self.account(by) if isinstance(by, str) else account_of_key(by.public_key)

    def _key_of(self, by: str | Keypair) -> Keypair:
        return self.keypair(by) if isinstance(by, str) else by

    def query[ValueT = Any](
        self, method: str | Call[ValueT], /, *, by: str | Keypair = "", _at: int | None = None, **arguments: object
    ) -> QueryResult[ValueT]:
        """Return the result of one of the application's queries. It raises as ``Ledger.query`` does.

        In a closed network it has the rights of ``by``, if that is given. ``_at`` is one of the last 1,000 heights.
        """
        call = complete_call(method, arguments, by)
        signer = by or call.by
        with _refusing_reads():
            methods = response_of(self._reading(_at), "application", ()).methods
            data = encode_arguments(find_method(methods, "query", call.method), call.arguments, self.account)
            name, *given = query_view(call.method, data, self._account_of(signer) if signer else b"")
            return result_of_query(response_of(self._reading(_at, signer), name, tuple(given)), call)

    def follow_application_events(
        self, *, after: int = 0, names: Sequence[str | type] = (), until: int | str | None = None
    ) -> Iterator[ApplicationEvent]:
        """Like ``Ledger.follow_application_events``, but it ends at the newest event, and has no index."""
        (after, until), wanted = checked_range(after, until), event_names(names)
        last = self._view("application").last_event
        last = min(until, last) if isinstance(until, int) else last
        while after < last:
            page = self._view("application_event_selection", after, wanted)
            if page.first_event > after + 1:
                what = f"the sandbox no longer has the events from {after + 1:,} to {page.first_event - 1:,}"
                raise InvalidInput(what, code="events_pruned")
            yield from (event_of(line) for line in page.lines if line.number <= last)
            after = page.through

    def application_events(self, *, after: int = 0) -> list[ApplicationEvent]:
        """Return up to 500 of the application's events after the number ``after``."""
        return events_of(self._view("application_events", convert_integer(after)), after)

    def application_wake_ups(self) -> list[WakeUp]:
        """Return the application's waiting wake-ups, by number."""
        wake_ups = wake_ups_of(page := self._view("application_wake_ups", b""))
        while page.next:
            wake_ups += wake_ups_of(page := self._view("application_wake_ups", page.next))
        return wake_ups

    def upgrade_application(self, application: ApplicationSource) -> int:
        """Vote for a new version of the application, and return its first height.

        Raises Refused if it is in force already, and P2PLedgerError ``upgrade_failed`` if its ``migrate`` fails.
        """
        require_genesis_application(self.genesis)  # Before the file is executed.
        code = read_application(application)
        require_proposable(code)
        allow_applications(self.genesis, code)
        if self._twin is not None:
            self._twin.allow(code)
        enact = self._schedule_upgrade if self._is_restored else self._vote_for_upgrade
        enact(UpgradeApplication(code.name, code.digest))
        traceback = ""
        while require_application(Books(self.state)).next_name:
            self.execute(self.build())
            traceback += "".join(fault.traceback for fault in self._outcome.faults if fault.item == APPLICATION_ITEM)
        height = self.height
        while (status := self._view("application_status")).phase.is_running:
            self.execute(self.build())
        if ((row := require_application(Books(self.state))).name, row.digest) != (code.name, code.digest):
            what = f"{code.name}.migrate has failed, so the old version stays"
            # Under rules version 9, only the newest event has the reason.
            newest = self.application_events(after=self._view("application").last_event - 1)[0]
            reason = status.reason or newest.fields.get("reason", "")
            reason = "" if traceback and reason == Reason.APPLICATION_FAILED.title else reason
            why = "\n".join(filter(None, (traceback, reason))) or "it has raised Reject"
            raise P2PLedgerError(what, why=why, code="upgrade_failed")
        for sentence in unreadable_rows(self.state, self._place):
            raise InvariantBroken(f"{code.name} does not fit the store after its migration", why=sentence)
        return height

    def _vote_for_upgrade(self, change: UpgradeApplication) -> None:
        issuer = self._accounts[_ISSUER]
        proposal = Propose(issuer, self._salt(), f"Upgrade to {change.name}", (Option("yes", (change.encode(),)),))
        for operation in proposal, CastVote(issuer, proposal.id, (1,)):
            result = self.execute(self.build([self.sign([operation], _ISSUER)]))
            if not (receipt := result.receipts()[0]).succeeded:
                raise Refused(Outcome(receipt.id, self.height, self.time_ms, receipt.code, 0, result.rules.get(0, "")))
        self.execute(self.build())  # It enacts the proposal.
        if not require_application(Books(self.state)).next_name:
            raise P2PLedgerError("the upgrade was accepted, but is not enacted yet", code="proposal_pending")

    def _schedule_upgrade(self, change: UpgradeApplication) -> None:
        """Skip the vote, since a backup's voters have other keys, and their rules may have a time lock."""
        with self.state.branch() as branch:
            try:
                schedule_upgrade(books := Books(branch), self._place, change)
            except RuleRefused as refusal:
                raise Refused(Outcome(b"", self.height, self.time_ms, refusal.reason, 0, refusal.rule)) from None
            books.post(branch)
            self._replace_state(branch.commit())

    @property
    def _max_fee(self) -> int:
        """A backup's network may charge fees."""
        return U64_MAX if self._is_restored else 0

    @property
    def _place(self) -> BlockContext:
        return BlockContext(self.height, self.time_ms, self._spec, self._next_rules)

    def _view(self, name: str, *arguments: Value) -> Any:
        with _refusing_reads():
            return response_of(self._reading(), name, arguments)

    def _reading(self, height: int | None = None, by: str | Keypair = "") -> Reading:
        """Return the context of a view for a signer, or else for a node's operator, who reads everything."""
        state, place = self.state, self._place
        if height is not None and (height := convert_integer(height)) != self.height:
            if type(height) is not int or height not in self._past:
                raise InvalidInput(f"the sandbox has no state of height {height!r:.80}", code="unknown_height")
            state, place = self._past[height]
        key = self._key_of(by).public_key if by else bytes(32)
        account = self._account_of(by) if by else b""
        session = next((each.name for each in self.genesis.members if each.account == account), account.hex())
        return Reading(state, place, key, Reader(self.state, key, session, bytes(32), genesis=self.genesis))

    def _encode_arguments(self, kind: str, method: str, arguments: Mapping[str, object]) -> bytes:
        return encode_arguments(find_method(self._view("application").methods, kind, method), arguments, self.account)

    def _check_invariants(self) -> None:
        for sentence in broken_invariants(self.state, self._place):
            raise InvariantBroken(f"an invariant is broken after block {self.height}", why=sentence)

    def _check_wake_ups(self, parent: core.Version) -> None:
        """Raise the exception of a wake-up, which has no caller to get it. ``upgrade_application`` reports its own."""
        for fault in self._outcome.faults:
            if (
                fault.item == APPLICATION_ITEM
                and not fault.reference
                and not require_application(Books(parent)).next_name
            ):
                what = f"a wake-up has raised {fault.summary}, in block {self.height}"
                raise P2PLedgerError(what, why=fault.traceback, code="wake_up_failed")

    def _salt(self) -> bytes:
        return next(self._salts).to_bytes(16, "big")

    def _fund(self, asset: str, holding: Holding, names: Sequence[str]) -> Iterable[FullBlock]:
        """Define an asset and issue it, in blocks of one transaction."""
        parameters, identifier = self.genesis.parameters, asset_id(asset)
        plan, units = plan_holding(asset, holding)
        step = max(
            1, min(parameters.max_operations, (parameters.max_transaction_bytes - _ENVELOPE_BYTES) // _ISSUE_BYTES)
        )
        issues = [Issue(identifier, self._accounts[name], units) for name in names] if units else []
        define = Define(identifier, int(plan.kind), plan.decimals, self._accounts[_ISSUER], plan.name)
        groups: list[Sequence[Operation]] = [[define], *(issues[at : at + step] for at in range(0, len(issues), step))]
        for operations in groups:
            block = self.build([self.sign(operations, _ISSUER)])
            for reason in self.execute(block).refused().values():
                raise InvalidInput(f"{asset} cannot be issued", why=reason.sentence.rstrip("."), code=reason.title)
            yield block


@contextmanager
def _refusing_reads() -> Iterator[None]:
    try:
        yield
    except NoView as refusal:
        raise InvalidInput(refusal.sentence, code=refusal.code) from None
    except NotEntitled as refusal:
        raise InvalidInput(str(refusal), code="not_entitled") from None


def _checked_units(units: int) -> int:
    units = convert_integer(units)
    if type(units) is not int or not 0 <= units <= U64_MAX:
        raise InvalidInput(f"an amount must be an integer from 0 to 2^64 - 1, not {units!r}", code="bad_amount")
    return units
