"""Which changes of the network's parameters are safe.

The limits of a transaction and of a batch never change. A batch is checked before anybody knows which block will order
it, by nodes at different heights, and whoever sends a bad one is blamed: all must reach the same verdict, for ever. The
parameters that define heights, slots and proofs are fixed too.

A change is validated only against the conditions that it touches: a genesis may have values that a vote could not set.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from types import MappingProxyType
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.chainspec import Chainspec
from p2pledger.engine.ledger.parameters_in_force import CapacityTerms, parameters_by_name, split_parameters_and_terms
from p2pledger.market.gas import GAS_PER_MS, MIN_BLOCK_GAS
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.chain.parameters import (
    DEFAULT_IDEMPOTENCY_DAYS,
    MAX_BLOCK_BATCHES,
    MAX_IDEMPOTENCY_DAYS,
    MAX_RETENTION_DAYS,
    SLOTS_PER_BLOCK,
    Parameters,
)
from p2pledger.primitives.chain.versions import NEWEST_RULES, Gate
from p2pledger.primitives.chain.work import MIN_BLOCK_WORK, SCHEDULED_TASK_WORK
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.schemas import schema_of

_MAX_BLOCK_BYTES: Final = 64 * 1_048_576
_BYTES_PER_MS: Final = 49_152
"""The bytes of plain trades that the core executes per millisecond, in a state with a million accounts."""
_MAX_VALUE: Final = 2**40
_RANGES: Final[Mapping[str, tuple[int, int]]] = MappingProxyType(
    {
        "block_bytes": (1, _MAX_BLOCK_BYTES),
        "max_block_batches": (16, MAX_BLOCK_BATCHES),
        "lane_bytes": (1, 4 * _MAX_BLOCK_BYTES),
        "view_timeout_ms": (200, 60_000),
        "view_timeout_cap_ms": (3_000, 600_000),
        "batch_delay_ms": (1, 1_000),
        "block_interval_ms": (1, 1_000),
        "least_fee": (0, _MAX_VALUE),
        "due_per_block": (1, _MAX_VALUE),
        "block_work": (0, _MAX_VALUE),
        "elastic": (0, 1),
        "elastic_min_bytes": (1, _MAX_BLOCK_BYTES),
        "elastic_max_bytes": (1, _MAX_BLOCK_BYTES),
        "elastic_step_bytes": (1, _MAX_BLOCK_BYTES),
        "elastic_lower_percent": (25, 99),
        "latency_objective_ms": (2, 600_000),
        "latency_band_ms": (1, 600_000),
        "retention_days": (0, MAX_RETENTION_DAYS),
        "duplicate_window_days": (0, MAX_RETENTION_DAYS),
        "voted_powers": (0, 1),
        "accredited_issuers": (0, 1),
        "idempotency_days": (1, MAX_IDEMPOTENCY_DAYS),
        "party_access": (0, 1),
        "program_gas": (0, _MAX_VALUE),
    }
)
CHANGEABLE: Final = tuple(_RANGES)
"""The names of the parameters that a vote may change."""
_BATCH_PARAMETERS: Final = ("max_operations", "max_signatures", "max_transaction_bytes", "max_batch_bytes",
                      "max_batch_signatures")  # fmt: skip
_ELASTIC_PARAMETERS: Final = ("block_work", "elastic_min_bytes", "elastic_max_bytes", "elastic_step_bytes",
                      "elastic_lower_percent", "latency_objective_ms", "latency_band_ms")  # fmt: skip
_SIMPLEX_PARAMETERS: Final = ("view_timeout_ms", "view_timeout_cap_ms", "block_interval_ms")


def block_gas(spec: Chainspec, terms: CapacityTerms) -> int:
    """Return the gas of one block, given the chainspec in force. The default stops growing at a view of one second."""
    return terms.program_gas or max(GAS_PER_MS * min(_view_ms(spec.parameters, spec.engine), 1_000), MIN_BLOCK_GAS)


def _view_ms(parameters: Parameters, engine: str) -> int:
    if engine == "simplex":
        return parameters.view_timeout_ms
    return parameters.slot_ms * (SLOTS_PER_BLOCK if engine == "pos" else 1)


def require_safe_changes(books: Books, block: BlockContext, changes: Mapping[str, int]) -> None:
    """Refuse ``bad_parameter`` for an unknown or fixed parameter, and for values that could halt the chain."""
    for name, value in sorted(changes.items()):
        if why := _change_refusal_reason(name, value, block):
            raise Refused(Reason.BAD_PARAMETER, why)
    present = parameters_by_name(books)
    promised_days = present.get("idempotency_days") or DEFAULT_IDEMPOTENCY_DAYS
    if changes.get("idempotency_days", promised_days) < promised_days:
        raise Refused(Reason.BAD_PARAMETER, f"idempotency_days below {promised_days} would free keys early")
    parameters, terms = split_parameters_and_terms({**present, **changes})
    for names, holds, why in _constraints(parameters, terms, block.spec):
        if not holds and not changes.keys().isdisjoint(names):
            raise Refused(Reason.BAD_PARAMETER, why)


def vote_refusal_reason(parameters: Parameters, name: str) -> str:
    """Return why a vote in a simplex consortium could not set ``name`` to its value in ``parameters``, or ""."""
    block = BlockContext(1, 0, Chainspec("simplex", 0, parameters, bytes(8)), NEWEST_RULES)
    conditions = _constraints(parameters, CapacityTerms(), block.spec)
    broken = (why for names, holds, why in conditions if not holds and name in names)
    return _change_refusal_reason(name, getattr(parameters, name), block) or next(broken, "")


def changes_refusal_reason(engine: str, parameters: Parameters, changes: Mapping[str, int]) -> str:
    """Return why the first vote of a consortium with these parameters could not make these changes, or ""."""
    block = BlockContext(1, 0, Chainspec(engine, 0, parameters, bytes(8)), NEWEST_RULES)
    for name, value in sorted(changes.items()):
        if why := _change_refusal_reason(name, value, block):
            return why
    conditions = _constraints(*split_parameters_and_terms({**parameters.values_by_name(), **changes}), block.spec)
    return next((why for names, holds, why in conditions if not holds and not changes.keys().isdisjoint(names)), "")


def _change_refusal_reason(name: str, value: int, block: BlockContext) -> str:
    """Return why a single change is invalid by itself, or ""."""
    engine, known = block.spec.engine, (*schema_of(Parameters), *schema_of(CapacityTerms))
    if not any(field.name == name and field.since <= block.rules_version for field in known):
        return f"no parameter is called {name}"
    if name in _BATCH_PARAMETERS:
        return f"{name} is fixed: batches are judged by it"
    if name not in _RANGES:
        return f"{name} is fixed by the genesis"
    if name in _SIMPLEX_PARAMETERS and engine != "simplex":
        return f"{name} means nothing under {engine}"
    if name == "party_access" and block.spec.profile == "public":
        return "party_access means nothing on a public network"
    if name == "party_access" and value and block.spec.anyone_may_call and block.has(Gate.CALLERS_STAY_OPEN):
        return "party_access would lock out callers: anyone may call"
    least, most = _RANGES[name]
    if value < least:
        return f"{name} must be at least {least}"
    return f"{name} must be at most {most}" if value > most else ""


def _constraints(new: Parameters, terms: CapacityTerms, spec: Chainspec) -> Iterator[tuple[tuple[str, ...], bool, str]]:
    """Return the constraints between parameters: for each, the names involved, whether it holds, and a message."""
    batch, view_ms = new.max_batch_bytes, _view_ms(new, spec.engine)
    most_bytes, most_due = view_ms * _BYTES_PER_MS, view_ms * 1_000 // SCHEDULED_TASK_WORK
    most_work = max(0, view_ms * 1_000 - new.due_per_block * SCHEDULED_TASK_WORK)
    yield ("block_bytes",), new.block_bytes >= batch, f"block_bytes is below one batch of {batch}"
    yield ("lane_bytes",), new.lane_bytes >= 2 * batch, f"lane_bytes is below two batches of {batch}"
    yield ("least_fee",), new.least_fee > 0 or spec.profile != "public", "least_fee: a public network needs a fee"
    yield (
        ("duplicate_window_days",),
        new.retention_days > 0 or new.duplicate_window_days == 0,
        "duplicate_window_days needs retention_days",
    )
    yield _SIMPLEX_PARAMETERS[:2], new.view_timeout_cap_ms >= view_ms, "view_timeout_cap_ms is below view_timeout_ms"
    yield (
        ("block_interval_ms", "view_timeout_ms"),
        4 * new.block_interval_ms <= view_ms,
        "block_interval_ms is above a quarter of view_timeout_ms",
    )
    for name, value, most, others in (
        ("block_bytes", new.block_bytes, most_bytes, ()),
        ("elastic_max_bytes", terms.elastic_max_bytes, most_bytes, ()),
        ("due_per_block", new.due_per_block, most_due, ()),
        ("block_work", terms.block_work, most_work, ("due_per_block",)),
        ("program_gas", terms.program_gas, max(GAS_PER_MS * view_ms, MIN_BLOCK_GAS), ()),
    ):
        yield (name, "view_timeout_ms", *others), value <= most, f"{name} above {most} could outlast a view"
    yield (
        ("block_work",),
        not 0 < terms.block_work < MIN_BLOCK_WORK,
        f"block_work below {MIN_BLOCK_WORK} would shut out an operation",
    )
    yield (
        ("program_gas",),
        not 0 < terms.program_gas < MIN_BLOCK_GAS,
        f"program_gas below {MIN_BLOCK_GAS} would shut out a call",
    )
    if terms.elastic:
        for name in _ELASTIC_PARAMETERS:
            yield CHANGEABLE, getattr(terms, name) > 0, f"elastic capacity needs {name}"
        yield CHANGEABLE, terms.elastic_min_bytes >= batch, f"elastic_min_bytes is below one batch of {batch}"
        yield (
            CHANGEABLE,
            terms.elastic_min_bytes <= new.block_bytes <= terms.elastic_max_bytes,
            f"block_bytes of {new.block_bytes} is outside the elastic bounds",
        )
        yield (
            CHANGEABLE,
            terms.latency_band_ms < terms.latency_objective_ms,
            "latency_band_ms must be below latency_objective_ms",
        )
