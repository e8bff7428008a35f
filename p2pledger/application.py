"""Runs your own Python class inside the validators (docs/start/applications.md).

    class Counter(Application):
        @transaction
        def add(self, ctx: Context, amount: int) -> int:
            if amount < 1:
                raise Reject("too_small")
            ctx.store["total"] = total = ctx.store.get("total", 0) + amount
            return total

Give it to ``Cluster``, ``Sandbox`` or a command as ``application="counter.py:Counter"``, and use ``Ledger.call``.
"""

from importlib import import_module
from typing import TYPE_CHECKING

from p2pledger.primitives.applications.calls import Call
from p2pledger.primitives.applications.interface import (
    Application,
    Reject,
    invariant,
    query,
    scheduled,
    transaction,
)
from p2pledger.primitives.applications.scalars import Account
from p2pledger.primitives.applications.tables import Table

if TYPE_CHECKING:
    from p2pledger.client.api.code.application_results import (
        ApplicationEvent,
        CallResult,
        ProvedValue,
        QueryResult,
        Rejected,
        WakeUp,
    )
    from p2pledger.client.api.code.composed_calls import CallSimulation
    from p2pledger.lab.determinism import InvariantBroken, Nondeterministic
    from p2pledger.market.features.applications.context import Context, Store

__all__ = [
    "Account",
    "Application",
    "ApplicationEvent",
    "Call",
    "CallResult",
    "CallSimulation",
    "Context",
    "InvariantBroken",
    "Nondeterministic",
    "ProvedValue",
    "QueryResult",
    "Reject",
    "Rejected",
    "Store",
    "Table",
    "WakeUp",
    "invariant",
    "query",
    "scheduled",
    "transaction",
]

# A node loads an application's file, and must not load the client with it. A client needs no rules.
_HOMES = {
    **dict.fromkeys(
        ("ApplicationEvent", "CallResult", "ProvedValue", "QueryResult", "Rejected", "WakeUp"),
        "client.api.code.application_results",
    ),
    "CallSimulation": "client.api.code.composed_calls",
    **dict.fromkeys(("InvariantBroken", "Nondeterministic"), "lab.determinism"),
    **dict.fromkeys(("Context", "Store"), "market.features.applications.context"),
}

if not TYPE_CHECKING:

    def __getattr__(name: str) -> object:
        if name not in _HOMES:
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        return getattr(import_module(f"p2pledger.{_HOMES[name]}"), name)


def __dir__() -> list[str]:
    return sorted({*globals(), *__all__})
