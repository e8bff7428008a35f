"""The runs that no client causes: ``setup`` in the genesis, and wake-ups. ``upgrades.py`` has ``migrate``.

A wake-up that fails is undone and leaves an event. It is never parked, since only a new version of the
application could make it succeed.
"""

from __future__ import annotations

from typing import Final

from p2pledger.engine.ledger.books import Books, Savepoint
from p2pledger.engine.ledger.chainspec import Chainspec
from p2pledger.engine.ledger.tables import Account
from p2pledger.market.conditions.applications import APPLICATION_KEY, ApplicationRow
from p2pledger.market.features.applications.events import add_event
from p2pledger.market.features.applications.rows import ApplicationVersion, ScheduledCall
from p2pledger.market.features.applications.running import (
    CALL_STEPS,
    HOOK_STEPS,
    MethodFailed,
    bind_call,
    code_in_force,
    require_types_of_rules,
    run,
)
from p2pledger.market.features.applications.wake_ups import forget_wake_up, number_of
from p2pledger.market.holdings.flags import AccountFlag
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.applications.code import find_version, require_meterable
from p2pledger.primitives.applications.metering.meter import Meter
from p2pledger.primitives.applications.values import encode_value
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.errors import BadConfiguration
from p2pledger.primitives.market.applications import APPLICATION_ACCOUNT
from p2pledger.primitives.policies import SUSPENDED_POLICY

_STEPS_PER_TASK: Final = 4_000
"""The steps that take as long as one unit of a block's budget for scheduled tasks."""


def found_application(books: Books, genesis: Genesis) -> None:
    """Write the application's first rows, and run its ``setup``. Raises BadConfiguration if that fails."""
    entry = genesis.application
    assert entry is not None
    block = BlockContext(0, genesis.time_ms, Chainspec.of(genesis), genesis.rules)
    books.put_account(APPLICATION_ACCOUNT, Account(SUSPENDED_POLICY, int(AccountFlag.PROGRAM)))
    put_version(books, block, 1, entry.name, entry.digest)
    if block.has(Gate.METERED_APPLICATIONS):
        require_meterable(find_version(genesis.network_id, entry.digest, entry.name))
    code = code_in_force(books, block)
    try:
        require_types_of_rules(code)
    except Refused as refusal:
        raise BadConfiguration(f"{code.name} cannot be loaded", why=refusal.rule, code="bad_application") from None
    if setup := code.methods.get("setup"):
        try:
            run(books, block, code, setup, {}, Meter(HOOK_STEPS))
        except Refused as refusal:
            why = refusal.traceback if isinstance(refusal, MethodFailed) else refusal.rule
            raise BadConfiguration(f"{code.name}.setup has failed", why=why, code="bad_application") from None


def wake(books: Books, block: BlockContext, reference: bytes) -> int:
    """Run a wake-up, and return its cost."""
    row = books.row(ScheduledCall, ScheduledCall.key(reference))
    assert row is not None, "a wake-up of the application has no row"
    forget_wake_up(books, reference)
    code, meter = code_in_force(books, block), Meter(CALL_STEPS)
    try:
        method, arguments = bind_call(code, "scheduled", row.method, row.arguments)
        run(books, block, code, method, arguments, meter)
    except Refused as refusal:
        books.roll_back_in_place(Savepoint())  # A task has its own books, and few wake-ups fail.
        forget_wake_up(books, reference)
        fields: dict[str, object] = {"method": row.method, "reason": reason_of(refusal)}
        if number := number_of(reference):
            fields["wake_up"] = number
        add_event(books, block, "wake_up_failed", encode_value(fields))
    block.steps.charge_task(meter.spent)
    return cost_of(meter)


def put_version(books: Books, block: BlockContext, version: int, name: str, digest: bytes) -> None:
    books.put(
        ApplicationRow,
        APPLICATION_KEY,
        ApplicationRow(version, name, digest, is_metered=block.has(Gate.METERED_APPLICATIONS)),
    )
    row = ApplicationVersion(name, digest, block.height)
    books.put(ApplicationVersion, ApplicationVersion.key(version.to_bytes(4)), row)


def reason_of(refusal: Refused) -> str:
    return refusal.rule or refusal.reason.title


def cost_of(meter: Meter) -> int:
    return 1 + meter.spent // _STEPS_PER_TASK
