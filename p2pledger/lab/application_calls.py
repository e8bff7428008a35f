"""Draws the calls of an application's workload, for the simulator and the benchmarks.

A ``workload`` returns one call, or is a generator: a *flow*, whose calls each wait for the result of the one before.
``workload_setup`` is a flow that ends before all others begin. This module only decides which call comes next. A tool
takes calls, has some ledger execute them, and answers each with its value or its refusal.
"""

from __future__ import annotations

import inspect
import random
from collections import deque
from collections.abc import Generator, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from itertools import count
from traceback import walk_tb
from typing import Any, Final

from p2pledger import core
from p2pledger.client.api.code.application_results import (
    Rejected,
    decode_result,
    encode_arguments,
    find_method,
    refusal_of,
)
from p2pledger.client.api.outcomes import Outcome, Refused
from p2pledger.engine.ledger.books import Books
from p2pledger.market.features.applications.rows import CallResultRow
from p2pledger.primitives.applications.calls import Call
from p2pledger.primitives.applications.code import ApplicationCode
from p2pledger.primitives.applications.modules import MODULE_PREFIX
from p2pledger.primitives.applications.parameters import parse_payments
from p2pledger.primitives.chain.genesis import ROLES
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError
from p2pledger.primitives.market.applications import CallApplication, CallPayment
from p2pledger.primitives.names import asset_id, genesis_account_id

_DEFAULT_MEMBERS: Final[dict[str, tuple[str, ...]]] = {f"caller-{number}": ("broker",) for number in range(1, 9)}
_MAX_MEMBERS: Final = 200
_MAX_DECIMALS: Final = 18
_MAX_SETUP_CALLS: Final = 1_000_000
_MAX_EMPTY_FLOWS: Final = 1_000
_SUPPLY: Final = 2**61
"""The units of each asset that the members share. The application's balance then fits a 64-bit integer."""


@dataclass(slots=True, eq=False)
class _Flow:
    """A running generator, and the answers so far to the calls that it has yielded last."""

    name: str
    generator: Generator[object, Any, Any]
    signer: str
    rounds: int = 0
    is_list: bool = False
    calls: Sequence[Call] = ()
    answers: list[Any] = field(default_factory=list)
    unanswered: int = 0


@dataclass(frozen=True, slots=True, eq=False)
class DrawnCall:
    """A call that is ready to be signed by the member ``signer``. ``flow`` waits for its answer, if any does."""

    signer: str
    operation: CallApplication
    flow: _Flow | None = None
    index: int = 0


class Workload:
    """One run of an application's workload. Each method raises InvalidInput ``bad_workload`` for a mistake in it.

    ``members`` has the signers' roles, and ``assets`` the decimals of what they pay. A workload that declares no assets
    gets those of its first ``calls`` calls. ``longest_flow`` is the most rounds of calls that a flow has had so far.
    """

    def __init__(self, code: ApplicationCode, seed: int, calls: int = 1) -> None:
        self.code, self._seed = code, seed
        self._draw: Any = getattr(code.instance, "workload", None)
        self._set_up: Any = getattr(code.instance, "workload_setup", None)
        if not callable(self._draw):
            hint = "Give the class a static method workload(random, number) that returns or yields a Call"
            raise InvalidInput(f"{code.name} has no workload", where=code.path, hint=hint, code="bad_workload")
        self.has_flows = _yields(self._draw)
        self._lines = [each.line for each in code.methods.values()]
        self._takes_prepared = self._set_up is not None and len(inspect.signature(self._draw).parameters) > 2
        with self._reporting("the workload's declaration"):
            if self._set_up is not None and not _yields(self._set_up):
                raise TypeError("workload_setup must yield its calls")
            self.members: dict[str, tuple[str, ...]] = (
                _checked_members(code.instance.workload_members) or _DEFAULT_MEMBERS
            )
            self.assets = _checked_assets(code.instance.workload_assets)
        if not (self.assets or self.has_flows or self._set_up):
            self.assets = self._find_assets(calls)
        self._signers, self._decimals = list(self.members), {asset_id(name): n for name, n in self.assets.items()}
        self._random, self._numbers = random.Random(seed), count()
        self._ready = deque[DrawnCall]()
        self._setup_flow: _Flow | None = None
        self._setup_calls = self.longest_flow = 0
        self._prepared: object = None

    @property
    def funds(self) -> int:
        """The smallest units of each asset that each member gets."""
        return _SUPPLY // len(self.members)

    def use_network(self, own_members: Sequence[str], decimals: Mapping[bytes, int], first_number: int) -> None:
        """Prepare for a running network, with its assets and the members whose keys are here."""
        if not self.code.instance.workload_members:
            self.members = dict.fromkeys(own_members, ())
        elif missing := [name for name in self.members if name not in own_members]:
            what, why = f"there is no key of {', '.join(missing)}", f"the directory has {', '.join(own_members)}"
            hint = "List only members with a key here in workload_members, for example in a subclass"
            raise InvalidInput(what, why=why, hint=hint, code="no_key")
        self._signers, self._decimals, self._numbers = list(self.members), dict(decimals), count(first_number)

    def begin_setup(self) -> None:
        """Start ``workload_setup``, if any. It has ended when all its calls are answered, and none is ready."""
        if self._set_up is not None:
            with self._reporting("workload_setup"):
                generator = self._set_up(random.Random(f"{self._seed}/setup"))
            self._setup_flow = _Flow("workload_setup", generator, self._signers[0])
            self._resume(self._setup_flow, None)

    def take_ready(self) -> list[DrawnCall]:
        """Return the calls with which the running flows continue."""
        calls = list(self._ready)
        self._ready.clear()
        return calls

    def take(self) -> DrawnCall:
        """Return a call with which a running flow continues, or else the first one of a new flow."""
        for _ in range(_MAX_EMPTY_FLOWS):
            if self._ready:
                return self._ready.popleft()
            self.start()
        raise InvalidInput("the workload yields no call", where=self.code.path, code="bad_workload")

    def start(self) -> None:
        """Make the workload's next call ready, or the first calls of its next flow."""
        number = next(self._numbers)
        signer, prepared = self._signers[number % len(self._signers)], [self._prepared] * self._takes_prepared
        with self._reporting(name := f"{'flow' if self.has_flows else 'call'} {number} of the workload"):
            if not self.has_flows:
                self._ready.append(DrawnCall(*self._encode(self._draw(self._random, number, *prepared), signer)))
                return
            # A generator of its own, so that a flow's draws do not depend on how others are interleaved with it.
            generator = self._draw(random.Random(f"{self._seed}/{number}"), number, *prepared)
        self._resume(_Flow(name, generator, signer), None)

    def answer(self, call: DrawnCall, result: object) -> None:
        """Give a call's flow the call's plain value, or its ``Refused``. The flow's next calls may become ready."""
        if (flow := call.flow) is not None:
            with self._reporting(flow.name):
                is_refused = isinstance(result, Refused)
                flow.answers[call.index] = result if is_refused else flow.calls[call.index].decode(result)
            flow.unanswered -= 1
            if not flow.unanswered:
                refusal = next((each for each in flow.answers if isinstance(each, Refused)), None)
                self._resume(flow, refusal or (flow.answers if flow.is_list else flow.answers[0]))

    def _resume(self, flow: _Flow, answer: object) -> None:
        is_setup = flow is self._setup_flow
        with self._reporting(flow.name):
            try:
                yielded = flow.generator.throw(answer) if isinstance(answer, Refused) else flow.generator.send(answer)
                while isinstance(yielded, list) and not yielded:
                    yielded = flow.generator.send([])
            except StopIteration as end:
                self._prepared = end.value if is_setup else self._prepared
                return
            except Refused:
                if is_setup:
                    raise
                return
            flow.is_list = isinstance(yielded, list)
            flow.calls = calls = list(map(_require_call, yielded if isinstance(yielded, list) else [yielded]))
            flow.answers, flow.unanswered, flow.rounds = [None] * len(calls), len(calls), flow.rounds + 1
            self._ready += [DrawnCall(*self._encode(call, flow.signer), flow, at) for at, call in enumerate(calls)]
            if not is_setup:
                self.longest_flow = max(self.longest_flow, flow.rounds)
            elif (total := self._setup_calls + len(calls)) > _MAX_SETUP_CALLS:
                raise ValueError(f"it has more than {_MAX_SETUP_CALLS:,} calls")
            else:
                self._setup_calls = total

    def _encode(self, given: object, default_signer: str) -> tuple[str, CallApplication]:
        call = _require_call(given)
        if (signer := call.by or default_signer) not in self.members:
            raise ValueError(f"its signer {signer!r} is not in workload_members")
        arguments = encode_arguments(
            find_method(self._lines, "transaction", call.method), call.arguments, genesis_account_id
        )
        try:
            amounts = parse_payments(call.pay, self._decimals)
        except InvalidInput as error:
            error.hint = error.hint or "List each asset with its decimals in workload_assets"
            raise
        payments = tuple(CallPayment(asset_id(asset), units) for asset, units in amounts.items())
        return signer, CallApplication(genesis_account_id(signer), call.method, arguments, payments)

    def _find_assets(self, calls: int) -> dict[str, int]:
        chance, assets = random.Random(self._seed), dict[str, int]()
        with self._reporting("a call of the workload"):
            for number in range(calls):
                assets |= dict.fromkeys(_require_call(self._draw(chance, number)).pay or (), 0)
            return _checked_assets(assets)

    @contextmanager
    def _reporting(self, name: str) -> Iterator[None]:
        try:
            yield
        except Exception as error:
            places = [
                f"{frame.f_code.co_filename}, line {line}"
                for frame, line in walk_tb(error.__traceback__)
                if str(frame.f_globals.get("__name__")).startswith(MODULE_PREFIX)
            ]
            why, hint = f"{type(error).__name__}: {error}".removesuffix(": "), ""
            if isinstance(error, P2PLedgerError):
                why, hint = ": ".join(filter(None, (error.what, error.why))), error.hint
            where = places[-1] if places else self.code.path
            raise InvalidInput(f"{name} has failed", where=where, why=why, hint=hint, code="bad_workload") from None


def _yields(function: Any) -> bool:
    return inspect.isgeneratorfunction(inspect.unwrap(function))  # Metering wraps some generator functions.


def _require_call(call: object) -> Call:
    if not isinstance(call, Call):
        advice = "; to run another flow, write 'yield from'" * inspect.isgenerator(call)
        raise TypeError(f"it is a {type(call).__name__}, not a Call{advice}")
    return call


def _checked_members(members: object) -> dict[str, tuple[str, ...]]:
    if not isinstance(members, Mapping) or len(members) > _MAX_MEMBERS:
        raise TypeError(f"workload_members must be a dict of at most {_MAX_MEMBERS} names, each with a list of roles")
    for name, roles in members.items():
        if type(name) is not str or isinstance(roles, str) or not set(roles) <= set(ROLES):
            raise ValueError(f"the member {name!r} needs a list of roles from: {', '.join(ROLES)}")
    return {name: tuple(dict.fromkeys(map(str, roles))) or ("broker",) for name, roles in members.items()}


def _checked_assets(assets: object) -> dict[str, int]:
    allowed = range(_MAX_DECIMALS + 1)
    if not isinstance(assets, Mapping) or not all(type(each) is int and each in allowed for each in assets.values()):
        raise TypeError(f"workload_assets must be a dict of assets, each with 0 to {_MAX_DECIMALS} decimals")
    for asset in assets:
        asset_id(asset)
    return dict(sorted(assets.items()))


def refusal_in_trial(transaction: bytes, code: int, rule: str) -> Refused:
    return refusal_of(Outcome(transaction, 0, 0, code, 0, rule))


def outcome_text(result: object) -> str:
    """Return ``ok`` for a call's value, or else the code or the reason of its ``Refused``."""
    if isinstance(result, Rejected):
        return f"rejected: {result.reason}"
    return result.code if isinstance(result, Refused) else "ok"


def read_call_value(state: core.Version, height: int, transaction: bytes) -> Any:
    """Return the plain value of a successful call without an idempotency key, from the state after its block."""
    row = Books(state).row(CallResultRow, CallResultRow.key(height.to_bytes(8), transaction))
    return decode_result(b"" if row is None else row.value)
