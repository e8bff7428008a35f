"""The methods of ``Ledger`` for programs, and the prices that they read."""

from __future__ import annotations

import os
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import asdict
from decimal import Decimal
from functools import partial
from typing import Any, Final

from p2pledger.client.api.code import program_calls, program_history
from p2pledger.client.api.code.program_files import OpenedProgram, fetch_programs, open_program, resolve_program
from p2pledger.client.api.drafting.drafts import Draft
from p2pledger.client.api.ledger_base import (
    LedgerBase,
    build_ledger_draft,
)
from p2pledger.client.api.outcomes import Outcome
from p2pledger.client.api.preparing.field_values import normalise_value
from p2pledger.client.api.preparing.party_cache import run_with_display
from p2pledger.client.api.program_results import Program, ProgramOutcome, Run, Simulation, Verification
from p2pledger.client.api.sending.deliveries import TransactionIntent
from p2pledger.client.api.sending.idempotency import request_digest, warn_of_old_repeat
from p2pledger.client.programs.values import Arguments
from p2pledger.client.programs.values import Event as ProgramEvent
from p2pledger.engine.rpc.arguments import checks_arguments
from p2pledger.engine.rpc.failover import read_with_retry
from p2pledger.engine.rpc.staleness import allow_stale_while_preparing
from p2pledger.primitives.chain.idempotency import NO_KEY
from p2pledger.primitives.chain.parameters import MAX_GAS
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.market.programs import DEFAULT_GAS
from p2pledger.primitives.notation.values import Names
from p2pledger.primitives.responses.programs import ProgramRun
from p2pledger.primitives.schema.salts import digest_of
from p2pledger.primitives.text.dates import DAY_MS, day_text
from p2pledger.primitives.text.typed_text import normalise_number

_UTC_TODAY: Final = "today UTC"


class ProgramCalls(LedgerBase):
    @checks_arguments
    async def deploy_program(
        self,
        who: str,
        source: program_calls.Source,
        arguments: Arguments = (),
        *,
        allow: program_calls.AllowanceInput = (),
        name: str = "",
        slots: int = 1_024,
        once: str = NO_KEY,
        timeout_s: float = 60.0,
    ) -> ProgramOutcome:
        """Compile a Vyper file, deploy it, and publish its source and ABI. The outcome's ``made`` is the program.

        ``allow`` is the most that the constructor may take, such as ``100.00 CNY@ICBC``. ``name`` is by default the
        file's. Raises InvalidInput ``compile_error``, ``missing_extra`` or ``missing_feature``.
        """
        compiled = await program_calls.ensure_compiled(source)
        terms: dict[str, Any] = {"name": name, "slots": slots, "salt": program_calls.deployment_salt(once)}

        async def prepare(names: Names) -> program_calls.PreparedCall:
            return program_calls.prepare_deployment(names, self._now_ms, who, compiled, arguments, allow, **terms)

        written = {
            "by": who,
            "source": compiled.source,
            "arguments": arguments,
            "allow": allow,
            **terms,
            "name": name or compiled.name,
        }
        request = request_digest([("deploy_program", written)]) if once else b""
        return await self._run(await self._read_with_names(prepare, who, fresh=True), once, request, timeout_s)

    @checks_arguments
    async def call_program(
        self,
        who: str,
        program: str | bytes,
        function: str,
        arguments: Arguments = (),
        *,
        allow: program_calls.AllowanceInput = (),
        gas: int = DEFAULT_GAS,
        once: str = NO_KEY,
        timeout_s: float = 60.0,
    ) -> ProgramOutcome:
        """Call a program, by its identifier or ``NAME@DEPLOYER``. It can take from ``who`` only what ``allow`` states.

        ``arguments`` are a dict or a list of names, decimal amounts and the like (docs/reference/programs.md).
        """
        written = {"by": who, "program": program, "function": function, "arguments": arguments, "allow": allow}
        request = request_digest([("call_program", written)]) if once else b""
        prepare = partial(self._prepare_call, who, program, function, arguments, allow, gas)
        try:
            prepared = await prepare(self.client.find_signed(once) is not None)
        except InvalidInput:
            if not (first := await self._find_first(once, request, who, timeout_s)):
                raise
            warn_of_old_repeat(once, first, self.client.signing_clock.now_ms())
            with suppress(InvalidInput):  # The first call may have finished the program, which may have retired since.
                return await self._with_run(await prepare(True), first, None)
            return ProgramOutcome(**asdict(first), events=None, is_result_omitted=True)
        return await self._run(prepared, once, request, timeout_s)

    @checks_arguments
    async def draft_program_call(
        self,
        who: str,
        program: str | bytes,
        function: str,
        arguments: Arguments = (),
        *,
        allow: program_calls.AllowanceInput = (),
        gas: int = DEFAULT_GAS,
    ) -> Draft:
        """Like ``call_program``, but return an unsigned draft. Its text has the call, and what that may take."""
        operation = (await self._prepare_call(who, program, function, arguments, allow, gas)).operation
        return await self._read_with_retry(lambda: build_ledger_draft(self, [operation]))

    @checks_arguments
    async def read_program(
        self, program: str | bytes, function: str, arguments: Arguments = (), *, who: str = ""
    ) -> Any:
        """Return the result of a view function, called by ``who`` or by nobody. Raises ``ProgramFailed``."""
        prepared = await self._prepare_call(who, program, function, arguments, (), MAX_GAS)
        return await self._read_displayed(prepared.coder.names, lambda: program_calls.read(self.client, prepared))

    @checks_arguments
    async def trace_program(
        self,
        who: str,
        program: str | bytes,
        function: str,
        arguments: Arguments = (),
        *,
        allow: program_calls.AllowanceInput = (),
        gas: int = DEFAULT_GAS,
    ) -> Simulation:
        """Return what a call would do now, with its payments and source lines. Nothing is signed or sent."""
        prepared = await self._prepare_call(who, program, function, arguments, allow, gas)
        return await self._read_displayed(
            prepared.coder.names, lambda: program_calls.simulate_with_details(self.client, prepared, traces=True)
        )

    @checks_arguments
    async def trace_program_run(self, program: str | bytes, run: str) -> Simulation:
        """Trace a past run, by the ``id`` from ``program_runs``. It needs a node with an index."""
        opened = await self._open_program(program, "")
        return await self._read_displayed(
            opened.coder.names, lambda: program_history.trace_past_run(self.client, opened, run)
        )

    @checks_arguments
    async def program(self, program: str | bytes, *, who: str = "") -> Program:
        """Return a program with its functions, its source, and its state as seen by the caller ``who``."""
        opened, caller = await self._open_program(program, who), await self._resolve_caller(who)
        return await self._read_displayed(
            opened.coder.names, lambda: program_calls.describe_program(self.client, opened, caller)
        )

    @checks_arguments
    async def programs(self, who: str = "") -> list[Program]:
        """Return a party's programs, or all that may be read, the newest first."""
        answer = await self._read_with_names(lambda names: fetch_programs(self.client, names, who), who)
        lines = answer.statement.lines
        return await self._display(lambda names: [program_calls.to_program(line, names) for line in lines])

    @checks_arguments
    async def program_runs(self, program: str | bytes, *, who: str = "", since: int = 0) -> list[Run]:
        """Return a program's runs from a height on, failed ones too; or only those of ``who``. It needs an index."""
        opened, caller = await self._open_program(program, who), await self._resolve_caller(who)
        return await self._read_displayed(
            opened.coder.names, lambda: program_history.fetch_runs(self.client, opened, caller, since)
        )

    @checks_arguments
    async def program_events(self, program: str | bytes, *, who: str = "", since: int = 0) -> list[ProgramEvent]:
        """Return the events of the runs that ``program_runs`` lists, the oldest first."""
        return [event for run in await self.program_runs(program, who=who, since=since) for event in run.events]

    @checks_arguments
    async def verify_program(self, program: str | bytes, source: str | os.PathLike[str] = "") -> Verification:
        """Compile the published source, or a file, and compare it with the deployed code and the published ABI."""
        line = await self._read_with_names(lambda names: resolve_program(self.client, names, program), fresh=True)
        names = await self._read_with_retry(self._resolver.display_names)
        return await self._read_displayed(
            names, lambda: program_calls.verify_source(self.client, names, line, source), 180.0
        )

    @checks_arguments
    async def publish_price(self, who: str, name: str, price: str | int | Decimal, *, day: str = "") -> Outcome:
        """Publish the price of one unit, or a rate, for a ``day`` such as ``2030-03-04``. Contracts can read it.

        The day is required, since a market's evening can be tomorrow in UTC. ``today UTC`` is the day of programs.
        """
        if not day:
            hint = f"Give the market's date as day=, or {_UTC_TODAY!r}"
            raise InvalidInput("the day of the price is missing", hint=hint, code="missing_field")
        value = normalise_value("price", price)
        with suppress(ValueError):  # The ledger takes only the shortest form, and refuses what is no number.
            value = normalise_number(str(value))
            value = value.rstrip("0").rstrip(".") if "." in value else value
        day = day_text(self._now_ms // DAY_MS) if day == _UTC_TODAY else day
        return await self.do("publish_value", by=who, name=name, value=value, day=day)

    async def _read_displayed[T](self, names: Names, work: Callable[[], Awaitable[T]], timeout_s: float = 60.0) -> T:
        return await self._read_with_retry(lambda: run_with_display(self.client, names, work), timeout_s)

    async def _resolve_caller(self, who: str) -> bytes:
        return await self._resolve_party(who) if who else b""

    async def _open_program(self, program: str | bytes, who: str) -> OpenedProgram:
        async def fetch_program(names: Names) -> OpenedProgram:
            line = await resolve_program(self.client, names, program)
            return await open_program(self.client, names, line, self._now_ms, await self._resolve_caller(who))

        return await self._read_with_names(fetch_program, fresh=True)

    async def _prepare_call(
        self,
        who: str,
        program: str | bytes,
        function: str,
        arguments: Arguments,
        allow: program_calls.AllowanceInput,
        gas: int,
        is_repeated: bool = False,
    ) -> program_calls.PreparedCall:
        async def prepare(names: Names) -> program_calls.PreparedCall:
            terms = program, function, arguments, allow, gas
            return await program_calls.prepare_call(self.client, names, self._now_ms, who, *terms, is_repeated)

        return await self._read_with_names(prepare, who)

    async def _run(
        self, prepared: program_calls.PreparedCall, once: str, request: bytes, timeout_s: float
    ) -> ProgramOutcome:
        first, *later = prepared.transactions(self.client.genesis.parameters.max_transaction_bytes)
        with allow_stale_while_preparing():
            payer, keys = await self.signing(first[:1])
            expected = await self._read_with_retry(lambda: program_calls.forecast_run(self.client, prepared))
        intent = TransactionIntent(first, payer, keys, once, digest_of(first) if once else b"", request)
        await self.client.execute_intents([intent], timeout_s)
        outcome = intent.outcome
        assert outcome is not None
        for number, files in enumerate(later if outcome.ok else ()):
            key = f"{once} file {number}" if once else NO_KEY
            (await self.client.transact(files, payer, keys, timeout_s=timeout_s, once=key)).check()
        return await self._with_run(prepared, outcome, expected)

    async def _with_run(
        self, prepared: program_calls.PreparedCall, outcome: Outcome, expected: ProgramRun | None
    ) -> ProgramOutcome:
        details = partial(program_calls.outcome_of, self.client, prepared, outcome, expected)
        return await read_with_retry(
            [self.client], partial(run_with_display, self.client, prepared.coder.names, details), has_sent=True
        )
