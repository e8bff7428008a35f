"""The parameters in the state, and which changes of them are safe.

Table PARAMETERS after block H governs block H + 1. It begins as a copy of the genesis. The rows of ``CapacityTerms``
are absent until they are voted, so the genesis keeps its format.

The limits of a transaction and of a batch never change. A batch is checked before anybody knows which block will order
it, by nodes at different heights, and whoever sends a bad one is blamed: all must reach the same verdict, for ever. The
parameters that define heights, slots and proofs are fixed too.

A change is validated only against the conditions that it touches: a genesis may have values that a vote could not set.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import asdict, dataclass, fields
from functools import lru_cache
from types import MappingProxyType
from typing import TYPE_CHECKING, Annotated, Final

from p2pledger import core
from p2pledger._compat.aliases import add_released_names
from p2pledger._compat.imports import moved_names
from p2pledger.engine.ledger.books import Books, Readable
from p2pledger.engine.ledger.chainspec import Chainspec
from p2pledger.engine.ledger.elections.pos import SLOTS_PER_BLOCK
from p2pledger.engine.ledger.gas import GAS_PER_MS, MIN_BLOCK_GAS
from p2pledger.engine.ledger.rule import BlockContext, Refused
from p2pledger.engine.ledger.tables import ParameterRow, Table, parameter_key
from p2pledger.primitives.chain.parameters import (
    DEFAULT_IDEMPOTENCY_DAYS,
    MAX_BLOCK_BATCHES,
    MAX_IDEMPOTENCY_DAYS,
    MAX_RETENTION_DAYS,
    Parameters,
)
from p2pledger.primitives.chain.versions import NEWEST_RULES, Gate
from p2pledger.primitives.chain.work import MIN_BLOCK_WORK, SCHEDULED_TASK_WORK
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.forms import schema_of, since

__all__ = ["CHANGEABLE", "KEYS", "CapacityTerms", "capacity_terms", "parameters_in_force", "spec_in_force"]

if not TYPE_CHECKING:
    __getattr__ = moved_names(__name__)


@dataclass(frozen=True, slots=True)
class CapacityTerms:
    """The parameters that only a vote can set. The fields are in the order of their identifiers, from 257."""

    block_work: int = 0
    """The work that the transactions of one block may cost (``chain/work.py``); 0 = work is not counted."""
    elastic: int = 0
    """1 if ``block_bytes`` adapts to the latency that validators attest (``elastic.py``)."""
    elastic_min_bytes: int = 0
    elastic_max_bytes: int = 0
    elastic_step_bytes: int = 0
    """The bytes that one increase of elastic capacity adds to ``block_bytes``."""
    elastic_lower_percent: int = 75
    """The percentage of ``block_bytes`` that remains after one decrease of elastic capacity."""
    latency_objective_ms: int = 0
    latency_band_ms: int = 0
    """The margin on either side of ``latency_objective_ms`` within which the block size is not adjusted."""
    program_gas: Annotated[int, since(5)] = 0
    """The gas of one block's programs; 0 = a default that follows the view timeout (``block_gas``)."""


KEYS: Final[Mapping[str, bytes]] = MappingProxyType(
    {
        item.name: parameter_key(number)
        for kind, first in ((Parameters, 1), (CapacityTerms, 257))
        for number, item in enumerate(fields(kind), first)
    }
)
"""Name of a parameter -> its key in table PARAMETERS."""

_MAX_CACHED: Final = 16
_CACHE_BY_ROOT: Final[dict[bytes, tuple[Parameters, CapacityTerms]]] = {}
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


def parameters_in_force(state: Readable) -> Parameters:
    """Return the parameters that govern the next block after this state."""
    return parameters_and_terms(state)[0]


def capacity_terms(state: Readable) -> CapacityTerms:
    """Return the capacity terms that govern the next block after this state."""
    return parameters_and_terms(state)[1]


def parameters_and_terms(state: Readable) -> tuple[Parameters, CapacityTerms]:
    """Return the next block's parameters and capacity terms. They are cached, as a node asks several times a block."""
    # The root of a branch would have to be computed first.
    root = state.table_root(Table.PARAMETERS) if isinstance(state, core.Version) else None
    if root is not None and (known := _CACHE_BY_ROOT.get(root)):
        return known
    known = _decode_parameters(tuple(state.scan(Table.PARAMETERS, limit=len(KEYS))))
    if root is not None:
        if len(_CACHE_BY_ROOT) >= _MAX_CACHED:
            _CACHE_BY_ROOT.clear()
        _CACHE_BY_ROOT[root] = known
    return known


def spec_in_force(spec: Chainspec, state: Readable, rules_version: int) -> Chainspec:
    """Return the chainspec with its parameters replaced by those that govern the next block after this state."""
    if not Gate.VOTED_PARAMETERS.applies(rules_version):
        return spec
    parameters = parameters_and_terms(state)[0]
    constants = spec.engine, spec.genesis_time_ms, parameters, spec.network_id
    founding = spec.genesis_hash, spec.founders, spec.application
    return Chainspec(*constants, spec.faults, spec.profile, spec.restarted, *founding)


def block_gas(spec: Chainspec, terms: CapacityTerms) -> int:
    """Return the gas of one block, given the chainspec in force. The default stops growing at a view of one second."""
    return terms.program_gas or max(GAS_PER_MS * min(_view_ms(spec.parameters, spec.engine), 1_000), MIN_BLOCK_GAS)


def _view_ms(parameters: Parameters, engine: str) -> int:
    if engine == "simplex":
        return parameters.view_timeout_ms
    return parameters.slot_ms * (SLOTS_PER_BLOCK if engine == "pos" else 1)


def parameters_by_name(books: Books) -> dict[str, int]:
    """Return every parameter by name, including the changes in these books."""
    parameters, terms = _decode_parameters(tuple((key, row.encode()) for key, row in books.rows(ParameterRow)))
    voted = {name: value for name, value in asdict(terms).items() if value or name != "program_gas"}
    return parameters.values_by_name() | voted


@lru_cache(maxsize=_MAX_CACHED)
def _decode_parameters(rows: tuple[tuple[bytes, bytes], ...]) -> tuple[Parameters, CapacityTerms]:
    stored = dict(rows)
    return _split_parameters_and_terms(
        {name: ParameterRow.decode(stored[key]).value for name, key in KEYS.items() if key in stored}
    )


def _split_parameters_and_terms(values: Mapping[str, int]) -> tuple[Parameters, CapacityTerms]:
    stated = {item.name: values[item.name] for item in fields(Parameters) if item.name in values}
    voted = {item.name: values[item.name] for item in fields(CapacityTerms) if item.name in values}
    return Parameters(**stated), CapacityTerms(**voted)


def require_safe_changes(books: Books, context: BlockContext, changes: Mapping[str, int]) -> None:
    """Refuse ``bad_parameter`` for an unknown or fixed parameter, and for values that could halt the chain."""
    for name, value in sorted(changes.items()):
        if why := _change_refusal_reason(name, value, context):
            raise Refused(Reason.BAD_PARAMETER, why)
    present = parameters_by_name(books)
    promised_days = present.get("idempotency_days") or DEFAULT_IDEMPOTENCY_DAYS
    if changes.get("idempotency_days", promised_days) < promised_days:
        raise Refused(Reason.BAD_PARAMETER, f"idempotency_days below {promised_days} would free keys early")
    parameters, terms = _split_parameters_and_terms({**present, **changes})
    for names, holds, why in _constraints(parameters, terms, context.spec):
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
    place = BlockContext(1, 0, Chainspec(engine, 0, parameters, bytes(8)), NEWEST_RULES)
    for name, value in sorted(changes.items()):
        if why := _change_refusal_reason(name, value, place):
            return why
    conditions = _constraints(*_split_parameters_and_terms({**parameters.values_by_name(), **changes}), place.spec)
    return next((why for names, holds, why in conditions if not holds and not changes.keys().isdisjoint(names)), "")


def _change_refusal_reason(name: str, value: int, context: BlockContext) -> str:
    """Return why a single change is invalid by itself, or ""."""
    engine, known = context.spec.engine, (*schema_of(Parameters), *schema_of(CapacityTerms))
    if not any(field.name == name and field.since <= context.rules_version for field in known):
        return f"no parameter is called {name}"
    if name in _BATCH_PARAMETERS:
        return f"{name} is fixed: batches are judged by it"
    if name not in _RANGES:
        return f"{name} is fixed by the genesis"
    if name in _SIMPLEX_PARAMETERS and engine != "simplex":
        return f"{name} means nothing under {engine}"
    if name == "party_access" and context.spec.profile == "public":
        return "party_access means nothing on a public network"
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


add_released_names(__name__)
