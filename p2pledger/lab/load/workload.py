"""The interface of a user's workload for ``bench load`` and ``bench finality`` (docs/operating/load.md).

    async def payments(setup: Setup) -> AsyncIterator[Request]:
        money = await setup.define_money()
        accounts = await setup.open_accounts(8, holding={money: 1_000})
        while True:
            source, target = setup.rng.sample(accounts, 2)
            yield Request.of("transfer", source=source, target=target, asset=money, amount="0.01")

The function is called once for each run. All its requests are read before the measurement begins, so none can
depend on the outcome of another. A ``finally`` clause runs after the measurement.
"""

from __future__ import annotations

import os
import random
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from decimal import Decimal
from typing import Final

from p2pledger.client.access.remote import issuer_of, table_rows
from p2pledger.client.api.ledger import Ledger
from p2pledger.client.api.ledger_base import FieldInput
from p2pledger.client.api.outcomes import Outcome
from p2pledger.client.api.sending.deliveries import TransactionIntent
from p2pledger.engine.ledger.tables import Register, Table
from p2pledger.lab.load.admission import admission_hint, missing_admission
from p2pledger.lab.load.trades import isin_of
from p2pledger.primitives.chain.transactions import Issue, Open
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.names import asset_id, opened_account_id
from p2pledger.primitives.policies import MAX_POLICY_KEYS, Policy
from p2pledger.primitives.reasons import Reason, reason_message
from p2pledger.primitives.schema.schemas import Operation

__all__ = ["Request", "Setup"]

_TEST_CURRENCY: Final = "XTS"
"""The code of the test currency. ISO 4217 reserves it for tests."""
_TEST_ISIN: Final = isin_of("ZZ000000000")
"""The ISIN of the test security. No country has its prefix."""
_MAX_ACCOUNTS: Final = 1_000_000
_OPENED_AT_ONCE: Final = 1_000
_TIMEOUT_S: Final = 120.0


@dataclass(frozen=True, slots=True)
class Request:
    """One transaction of the load. Each of its ``operations`` is a name with fields, as ``Ledger.all_of`` takes them,
    or a value such as ``Transfer``.

    ``expect`` is the reason for which it must be refused, or its name; any other outcome then fails the run.
    ``signed_by`` names the accounts that sign, of which the first is the fee payer; by default the ledger says who
    must. ``bad_signature`` corrupts one signature, and expects that refusal. ``kind`` groups the latencies in the
    results; by default it is the names of the operations.
    """

    operations: Sequence[Operation | tuple[str, Mapping[str, FieldInput]]]
    expect: Reason | str = Reason.OK
    signed_by: Sequence[str] = ()
    bad_signature: bool = False
    kind: str = ""

    @classmethod
    def of(
        cls,
        operation: str,
        /,
        *,
        expect: Reason | str = Reason.OK,
        signed_by: Sequence[str] = (),
        bad_signature: bool = False,
        **fields: FieldInput,
    ) -> Request:
        """Return the request for one operation, or a ``trade``, with the fields that ``Ledger.do`` takes."""
        return cls([(operation, fields)], expect, signed_by, bad_signature)


@dataclass(frozen=True, slots=True)
class Setup:
    """The argument of a workload. Its methods announce each step, and raise an error if the ledger refuses it.

    ``ledger`` has the directory's keys. ``member`` is the party that opens accounts and pays fees. ``rng`` follows from
    ``--seed``, and differs between runs and generators. ``count`` is the number of requests that the run needs.
    ``generator`` counts from 1 to ``generators``. ``tag`` is unique to this run of this generator, for names and
    references. ``assets`` and ``accounts`` are those that the methods have returned, the accounts with their keys.
    """

    ledger: Ledger
    member: str
    rng: random.Random
    count: int
    say: Callable[[str], None]
    generator: int = 1
    generators: int = 1
    tag: str = field(default_factory=lambda: os.urandom(6).hex())
    assets: list[str] = field(default_factory=list)
    accounts: dict[str, Keypair] = field(default_factory=dict)

    async def define_money(self) -> str:
        """Return the test money XTS of the member's register, with two decimals. It is defined once for all runs."""
        return await self._define(_TEST_CURRENCY, "money", 2, "Test money")

    async def define_security(self) -> str:
        """Return the test security of the member's register, without decimals. It is defined once for all runs.

        If only accredited issuers may issue, it is also described and activated, and a member that is not accredited
        accredits itself for an hour.
        """
        asset = await self._define(_TEST_ISIN, "security", 0, "Test security")
        if steps := await missing_admission(self.ledger.client, self.member, await self._own_account(), asset):
            step = ", ".join(each.description for each in steps)
            self.say(step)
            outcome = await self.ledger.all_of([(each.operation, each.fields) for each in steps], timeout_s=_TIMEOUT_S)
            if not outcome.ok:  # Another generator may have been first.
                if steps := await missing_admission(self.ledger.client, self.member, await self._own_account(), asset):
                    _require_ok(outcome, step, admission_hint(steps))
        return asset

    async def open_accounts(self, count: int, *, holding: Mapping[str, str | int | Decimal] | None = None) -> list[str]:
        """Open accounts, issue the amounts of ``holding`` to each, and return their hexadecimal identifiers.

        Each has a new key, which is discarded after the run. The member's keys can also sign for it, so that nothing
        that it holds is lost.
        """
        if not 1 <= count <= _MAX_ACCOUNTS:
            raise InvalidInput(f"a workload can open 1 to {_MAX_ACCOUNTS:,} accounts at once", code="bad_workload")
        ledger, amounts = self.ledger, dict(holding or {})
        issues = []
        for asset, amount in amounts.items():
            issue = await ledger.operation("issue", asset=asset, target=self.member, amount=amount)
            assert isinstance(issue, Issue)
            issues.append(issue)
        opener, keypairs = await ledger.signing(issues, payer=self.member)
        own = Policy.decode((await ledger.client.party(opener)).policy)
        if len(own.keys) == MAX_POLICY_KEYS:
            why = f"it has {MAX_POLICY_KEYS} keys, and the policy of a test account needs one more"
            raise InvalidInput(f"{self.member} cannot open test accounts", why=why, code="bad_workload")
        step = f"opening {count:,} account{'s' * (count > 1)} for {self.member}"
        if amounts:
            step += f", and issuing {' and '.join(f'{amount} {asset}' for asset, amount in amounts.items())} to each"
        self.say(step)
        opened: list[str] = []
        while len(opened) < count:
            intents = []
            for _ in range(min(_OPENED_AT_ONCE, count - len(opened))):
                key, salt = Keypair.from_seed(os.urandom(32)), os.urandom(16)
                policy = Policy(own.threshold, tuple(sorted([*own.keys, (key.public_key, own.threshold)])))
                account = opened_account_id(opener, salt, policy.values())
                operations = [Open(opener, salt, policy), *(replace(each, target=account) for each in issues)]
                intents.append(TransactionIntent(operations, opener, keypairs))
                opened.append(account.hex())
                self.accounts[account.hex()] = key
            await ledger.client.execute_intents(intents, _TIMEOUT_S)
            for intent in intents:
                assert intent.outcome is not None
                _require_ok(intent.outcome, step)
        return opened

    async def do(self, operation: str, /, **fields: FieldInput) -> Outcome:
        """Execute one operation now, as ``Ledger.do`` does."""
        step = f"executing {operation} ({', '.join(f'{name} {value}' for name, value in fields.items())})"
        self.say(step)
        return _require_ok(await self.ledger.all_of([(operation, fields)], timeout_s=_TIMEOUT_S), step)

    async def _define(self, instrument: str, kind: str, decimals: int, name: str) -> str:
        asset = f"{instrument}@{await self._register()}"
        if await issuer_of(self.ledger.client, asset_id(asset)) is None:
            step = f"defining the test {kind} {asset}"
            self.say(step)
            fields = {"asset": asset, "kind": kind, "decimals": str(decimals), "issuer": self.member, "name": name}
            outcome = await self.ledger.all_of([("define", fields)], timeout_s=_TIMEOUT_S)
            if outcome.code != Reason.ASSET_EXISTS:  # Another generator was first.
                _require_ok(outcome, step)
        if asset not in self.assets:
            self.assets.append(asset)
        return asset

    async def _own_account(self) -> bytes:
        return (await self.ledger.signing((), payer=self.member))[0]

    async def _register(self) -> str:
        own, client = await self._own_account(), self.ledger.client
        rows = (await table_rows(client, (Table.REGISTERS,)))[1][Table.REGISTERS]
        keepers = {code.rstrip(b"\0").decode(): Register.decode(row).depository for code, row in rows.items()}
        for code, keeper in keepers.items():
            if keeper == own:
                return code
        names = [(await client.party(keeper)).name or keeper.hex() for keeper in dict.fromkeys(keepers.values())]
        places = f"Run it in the directory of {' or '.join(names)}, or write" if names else "Write"
        raise InvalidInput(
            f"{self.member} cannot define the test assets of this workload",
            why="that needs the key of a member that keeps a register",
            hint=f"{places} a workload that uses existing assets (see 'p2pledger docs load'). For a register of its "
            f"own, {self.member} needs a vote on the change open_register ('p2pledger network proposal make')",
            code="no_register",
        )


def _require_ok(outcome: Outcome, step: str, hint: str = "") -> Outcome:
    if outcome.ok:
        return outcome
    reason = outcome.code if outcome.reason is None else outcome.reason.title
    why = f"{reason}: {reason_message(outcome.code).rstrip('.')}" + (f" ({outcome.rule})" if outcome.rule else "")
    raise P2PLedgerError(f"the ledger refused the set-up while {step}", why=why, hint=hint, code="setup_refused")
