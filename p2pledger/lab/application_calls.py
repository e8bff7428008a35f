"""Draws the calls of an application's ``workload``, for the simulator and the benchmarks."""

from __future__ import annotations

import random
from collections import Counter
from collections.abc import Iterable, Iterator
from dataclasses import dataclass

from p2pledger.primitives.applications.code import ApplicationCode
from p2pledger.primitives.applications.interface import Call
from p2pledger.primitives.applications.parameters import check_arguments, parse_payments
from p2pledger.primitives.applications.values import Account, encode_value
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.market.applications import CallApplication, CallPayment
from p2pledger.primitives.names import asset_id, asset_text

_HINT = "Give the class a static method workload(random, number) that returns a Call"


@dataclass(frozen=True, slots=True)
class DrawnCall:
    """A call of a workload, encoded, and without a signer."""

    method: str
    arguments: bytes
    payments: tuple[CallPayment, ...]

    def by(self, account: bytes) -> CallApplication:
        return CallApplication(account, self.method, self.arguments, self.payments)


def draw_calls(code: ApplicationCode, seed: int, count: int) -> Iterator[DrawnCall]:
    """Yield the first calls of a seed. Raises InvalidInput ``bad_workload``."""
    if not callable(workload := getattr(code.instance, "workload", None)):
        raise InvalidInput(f"{code.name} has no workload", where=code.path, hint=_HINT, code="bad_workload")
    chance = random.Random(seed)
    for number in range(count):
        try:
            yield _encode_call(code, workload(chance, number))
        except Exception as error:
            what, why = f"call {number} of the workload is not valid", f"{type(error).__name__}: {error}"
            raise InvalidInput(what, where=code.path, why=why, code="bad_workload") from None


def _encode_call(code: ApplicationCode, call: object) -> DrawnCall:
    if not isinstance(call, Call):
        raise TypeError(f"it is a {type(call).__name__}, not a Call")
    method = code.methods.get(call.method)
    if method is None or method.line.kind != "transaction":
        raise ValueError(f"there is no transaction {call.method!r}")
    arguments = check_arguments(method.line.parameters, call.arguments, _account_of_name)
    decimals = dict.fromkeys(map(asset_id, call.pay or ()), 0)  # The tools define a workload's assets without any.
    payments = [CallPayment(asset_id(asset), units) for asset, units in parse_payments(call.pay, decimals).items()]
    return DrawnCall(call.method, encode_value(arguments) if arguments else b"", tuple(payments))


def _account_of_name(wanted: str, value: object) -> object:
    return Account.of_member(value) if wanted == "Account" and isinstance(value, str) else value


def funds_for(calls: Iterable[DrawnCall]) -> dict[str, int]:
    """Return the units, by asset, with which one signer could pay all these calls."""
    totals = Counter[bytes]()
    for call in calls:
        for payment in call.payments:
            totals[payment.asset] += payment.amount
    return {asset_text(asset): min(units, 2**58) for asset, units in sorted(totals.items())}
