"""The parameters in the state.

Table PARAMETERS after block H governs block H + 1. It begins as a copy of the genesis. The rows of ``CapacityTerms``
are absent until they are voted, so the genesis keeps its format.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import asdict, dataclass, fields
from functools import lru_cache
from types import MappingProxyType
from typing import Annotated, Final, cast

from p2pledger import core
from p2pledger.engine.ledger.books import Books, Readable
from p2pledger.engine.ledger.chainspec import Chainspec
from p2pledger.engine.ledger.tables import ParameterRow, Table, parameter_key
from p2pledger.primitives.chain.parameters import (
    Parameters,
)
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.schema.schemas import since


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


def parameters_in_force(state: Readable) -> Parameters:
    """Return the parameters that govern the next block after this state."""
    return parameters_and_terms(state)[0]


def capacity_terms(state: Readable) -> CapacityTerms:
    """Return the capacity terms that govern the next block after this state."""
    return parameters_and_terms(state)[1]


def parameters_and_terms(state: Readable) -> tuple[Parameters, CapacityTerms]:
    """Return the next block's parameters and capacity terms. They are cached, as a node asks several times a block."""
    # The root of a branch would have to be computed first.
    root = cast("core.Version", state).table_root(Table.PARAMETERS) if isinstance(state, core.Version) else None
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


def parameters_by_name(books: Books) -> dict[str, int]:
    """Return every parameter by name, including the changes in these books."""
    parameters, terms = _decode_parameters(tuple((key, row.encode()) for key, row in books.rows(ParameterRow)))
    voted = {name: value for name, value in asdict(terms).items() if value or name != "program_gas"}
    return parameters.values_by_name() | voted


@lru_cache(maxsize=_MAX_CACHED)
def _decode_parameters(rows: tuple[tuple[bytes, bytes], ...]) -> tuple[Parameters, CapacityTerms]:
    stored = dict(rows)
    return split_parameters_and_terms(
        {name: ParameterRow.decode(stored[key]).value for name, key in KEYS.items() if key in stored}
    )


def split_parameters_and_terms(values: Mapping[str, int]) -> tuple[Parameters, CapacityTerms]:
    stated = {item.name: values[item.name] for item in fields(Parameters) if item.name in values}
    voted = {item.name: values[item.name] for item in fields(CapacityTerms) if item.name in values}
    return Parameters(**stated), CapacityTerms(**voted)
