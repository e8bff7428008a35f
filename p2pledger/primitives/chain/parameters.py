"""The parameters of a network. The genesis sets them, and a vote may change some (``ledger/parameters_in_force.py``).

Each has an identifier in table PARAMETERS. The limits nest: a transaction fits a batch, a batch fits a block.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import asdict, fields, replace
from functools import lru_cache
from typing import Annotated, Final

from p2pledger import core
from p2pledger.primitives.conversions import convert_integer
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import BadConfiguration, InvalidInput
from p2pledger.primitives.names import suggest_name
from p2pledger.primitives.schema.schemas import since

MAX_GAS: Final = 3_000_000
"""The maximum sum of the gas limits in one transaction."""
WAKE_UP_GAS: Final = 1_000_000
"""The gas limit of a program's scheduled run."""
CALL_WORK: Final = 1_500
"""The work (execution cost) that is charged for calling a program, in addition to its gas."""
SLOTS_PER_BLOCK: Final = 4
"""Under pos, the average number of slots for each block."""
BATCH_OVERHEAD_BYTES: Final = 160
"""The maximum size of a signed batch without its transactions."""
FORK_HORIZON: Final = 8_192
"""The depth in final blocks within which pow, pos, dpos and poa notice a fork. Rules version 5 depends on this
value.
"""
RETENTION_PARAMETERS: Final = ("retention_days", "duplicate_window_days")
OPTIONAL_GROUPS: Final = (
    RETENTION_PARAMETERS,
    ("voted_powers",),
    ("accredited_issuers",),
    ("idempotency_days",),
    ("starts_closed",),
    ("party_access",),
)
"""The groups of parameters at the end of the list. An encoded genesis omits trailing groups that are all zero, so that
earlier networks keep their identifiers.
"""
OPTIONAL_NAMES: Final = tuple(name for group in OPTIONAL_GROUPS for name in group)
MAX_RETENTION_DAYS: Final = 3_660
DEFAULT_WINDOW_DAYS: Final = 30
DEFAULT_IDEMPOTENCY_DAYS: Final = 5
MAX_IDEMPOTENCY_DAYS: Final = 366
ZERO_ALLOWED_PARAMETERS: Final = frozenset({"least_fee", "block_reward", "halving_blocks", *OPTIONAL_NAMES})
MAX_BLOCK_BATCHES: Final = 1_900
"""The maximum number of batch digests in a block that can be decoded (``blocks.py``)."""
VOTE_ONLY_PARAMETERS: Final = frozenset(
    {
        "block_work",
        "elastic",
        "elastic_min_bytes",
        "elastic_max_bytes",
        "elastic_step_bytes",
        "elastic_lower_percent",
        "latency_objective_ms",
        "latency_band_ms",
        "program_gas",
    }
)
"""The parameters that only a vote can set, and a genesis cannot: the fields of the ledger's ``CapacityTerms``."""

_ENGINES_BY_PARAMETER: Final = {
    "view_timeout_cap_ms": ("simplex",),
    "block_interval_ms": ("simplex",),
    "slot_ms": ("pow", "pos", "dpos", "poa"),
    "finality_depth": ("pow", "pos", "dpos", "poa"),
    "delegates": ("dpos",),
    "epoch_rounds": ("dpos",),
    "coin_age_cap": ("pos",),
    "modifier_depth": ("pos",),
    "initial_difficulty": ("pow",),
    "difficulty_window": ("pow", "pos"),
}
"""The engines that use a parameter, by its name. All engines use the parameters that are not listed."""
_MAX_EPOCH_SLOTS: Final = 16_384
_BOUNDS: Final = (
    ("max_operations", 65_535, "a receipt names an operation in 16 bits"),
    ("delegates", 1_024, "a round is recomputed for every block"),
    ("difficulty_window", 1_024, "the window is rewritten with every block"),
    ("modifier_depth", 1_024, "the modifiers are rewritten with every block"),
    ("retention_days", MAX_RETENTION_DAYS, "0 keeps finished records for ever"),
    ("duplicate_window_days", MAX_RETENTION_DAYS, "every identifier in the window takes memory"),
    ("voted_powers", 1, "1 is on, and 0 is off"),
    ("accredited_issuers", 1, "1 is on, and 0 is off"),
    ("idempotency_days", MAX_IDEMPOTENCY_DAYS, "every key of the period stays in the state"),
    ("starts_closed", 1, "1 is on, and 0 is off"),
    ("party_access", 1, "1 is on, and 0 is off"),
)
"""The upper bounds of parameters, as (name, maximum, explanation)."""


@dataclass(frozen=True, slots=True)
class Parameters:
    """A network's parameters. Fields are in the order of their identifiers (from 1) in PARAMETERS and the genesis."""

    replay_window: int = 10_000
    """How many blocks ahead a transaction's last valid height may be. The ledger remembers the transaction until
    then. It does not limit a transaction that expires at a time.
    """
    max_operations: int = 256
    """The maximum number of operations in one transaction."""
    max_signatures: int = 16
    """The maximum number of signatures on one transaction."""
    max_transaction_bytes: int = 65_536
    """The maximum size of a signed transaction, in bytes."""
    max_batch_bytes: int = 262_144
    """The maximum size of a signed batch, in bytes."""
    max_batch_signatures: int = 4_096
    """The maximum number of transaction signatures in one batch. It bounds the work of checking the batch."""
    block_bytes: int = 4_194_304
    """The block capacity: the maximum total bytes of the batches that one block references."""
    max_block_batches: int = 1_024
    """The maximum number of batches that one block references."""
    max_drift_ms: int = 2_000
    """How far ahead of a voter's clock a block's time may be."""
    lane_bytes: int = 8_388_608
    """The maximum bytes of non-final batches that a node holds from any one node that makes batches."""
    view_timeout_ms: int = 1_000
    """How long a view may take before it is nullified, before any backoff."""
    view_timeout_cap_ms: int = 16_000
    """The longest timeout after repeated nullified views."""
    batch_delay_ms: int = 30
    """The longest time that a node collects transactions while one of its batches waits to be ordered. From 16 Simplex
    validators it grows in proportion to their number, and has no effect if their votes are collected. A node that
    shares its core may wait for the next view instead.
    """
    block_interval_ms: int = 20
    """The minimum time between a block and its parent. New networks have 1, and leave the pace to the leaders."""
    drop_after_heights: int = 2_000
    """The number of blocks after which an unordered batch may be dropped, if it is also older than drop_after_ms."""
    drop_after_ms: int = 120_000
    """The age after which an unordered batch may be dropped, if ``drop_after_heights`` blocks have passed too."""
    slot_ms: int = 1_000
    """The length of a slot under pos, dpos and poa; the target block time under pow."""
    finality_depth: int = 30
    """Under pow and pos a block is final once this many blocks follow it."""
    epoch_blocks: int = 1_000
    """The number of blocks in one epoch of simplex, during which the validators are fixed."""
    delegates: int = 21
    """Slots in one round of dpos, which is also the maximum number of delegates."""
    epoch_rounds: int = 4
    """The number of dpos rounds for which one set of delegates serves."""
    least_fee: int = 0
    """The fee in native money for each operation of a transaction; 0 = free of charge."""
    block_reward: int = 0
    """The initial reward in native money for a block's proposer; 0 = none."""
    halving_blocks: int = 0
    """The number of blocks after which the block reward is halved; 0 = never."""
    coin_age_cap: int = 1_000
    """The age in heights at which a stake stops gaining weight."""
    modifier_depth: int = 10
    """Under pos, the draw for a block's producer depends on the chain this many blocks earlier."""
    initial_difficulty: int = 65_536
    """Under pow, the average number of hashes needed to mine each of the first blocks."""
    difficulty_window: int = 45
    """The number of recent blocks from which pow and pos adjust their difficulty."""
    due_per_block: int = 1_024
    """The budget of one block for scheduled tasks. A settlement costs its legs, a contract 8 or more, a holder in a
    corporate action up to 4, and any other task 1. Remaining tasks carry over.
    """
    retention_days: Annotated[int, since(5)] = 0
    """Business days for which finished records stay in the state; 0 = for ever."""
    duplicate_window_days: Annotated[int, since(5)] = 0
    """Calendar days for which the identifier of a retired record is refused; 0 = 30."""
    voted_powers: Annotated[int, since(5)] = 0
    """1 = only a vote grants a privileged role, and time locks also delay changes of node keys and decrees. A genesis
    made from a founding file has 1.
    """
    accredited_issuers: Annotated[int, since(5)] = 0
    """1 = a security can be issued only after it has reference data, which requires an accredited issuer."""
    idempotency_days: Annotated[int, since(8)] = 0
    """Calendar days for which an idempotency key refuses repeats; 0 = 5. A vote can only raise it."""
    starts_closed: Annotated[int, since(8)] = 0
    """1 = the network is closed from its genesis on, as if every register keeper had voted for that."""
    party_access: Annotated[int, since(8)] = 0
    """1 = registered parties that are not members may connect as clients, and read only their own business."""

    def check(self) -> None:
        """Raise BadConfiguration if the limits are inconsistent."""
        for item in fields(self):
            value = getattr(self, item.name)
            if type(value) is not int or not (item.name not in ZERO_ALLOWED_PARAMETERS) <= value < 2**63:
                kind = "a non-negative integer" if item.name in ZERO_ALLOWED_PARAMETERS else "a positive integer"
                raise BadConfiguration(f"parameter {item.name} must be {kind}, not {value!r}")
        if not self.max_transaction_bytes + BATCH_OVERHEAD_BYTES <= self.max_batch_bytes <= self.block_bytes:
            raise BadConfiguration(
                "the size limits are inconsistent",
                why=f"max_transaction_bytes + {BATCH_OVERHEAD_BYTES} <= max_batch_bytes <= block_bytes must hold",
            )
        if self.max_block_batches > MAX_BLOCK_BATCHES:
            raise BadConfiguration(f"max_block_batches exceeds {MAX_BLOCK_BATCHES}", why="a block must fit into 64 KiB")
        if self.max_batch_bytes > 1_000_000:
            raise BadConfiguration("max_batch_bytes exceeds 1,000,000", why="a batch must fit one frame of 1 MiB")
        if self.max_signatures > self.max_batch_signatures:
            raise BadConfiguration("max_signatures exceeds max_batch_signatures")
        if self.duplicate_window_days and not self.retention_days:
            raise BadConfiguration(
                "duplicate_window_days needs retention_days", why="without it no record is ever retired"
            )
        if self.view_timeout_cap_ms < self.view_timeout_ms:
            raise BadConfiguration("view_timeout_cap_ms is below view_timeout_ms")
        if self.delegates * self.epoch_rounds > _MAX_EPOCH_SLOTS:
            raise BadConfiguration(
                f"an epoch (delegates x epoch_rounds) has more than {_MAX_EPOCH_SLOTS:,} slots",
                why="nodes process an epoch's slots one by one",
            )
        for name, most, why in _BOUNDS:
            if getattr(self, name) > most:
                raise BadConfiguration(f"{name} exceeds {most:,}", why=why)

    def with_overrides(self, overrides: Mapping[str, int]) -> Parameters:
        """Return a copy with other values. Raise InvalidInput for an unknown name, BadConfiguration as ``check``."""
        reject_vote_only_parameters(overrides)
        known = [item.name for item in fields(self)]
        for name in overrides:
            if name not in known:
                raise InvalidInput(f"no parameter is called {name!r}", hint=suggest_name(name, known), code="usage")
        changed = replace(self, **{name: convert_integer(value) for name, value in overrides.items()})
        changed.check()
        return changed

    def values_by_name(self) -> dict[str, int]:
        """Return the parameters by name, without the optional groups whose values are all 0."""
        values = asdict(self)
        unset = {name for group in OPTIONAL_GROUPS if not any(values[one] for one in group) for name in group}
        return {name: value for name, value in values.items() if name not in unset}

    def values(self) -> tuple[int, ...]:
        """Return the parameters' values in the order of their identifiers, without trailing optional groups of
        zeros.
        """
        values = asdict(self)
        return tuple(values.values())[: list(values).index(list(self.values_by_name())[-1]) + 1]


def unused_parameter_warnings(engine: str, names: Iterable[str]) -> list[str]:
    """Return a warning for each of the named parameters that the consensus engine does not use."""
    return [
        f"{name} has no effect under {engine}"
        for name in names
        if engine not in _ENGINES_BY_PARAMETER.get(name, (engine,))
    ]


def reject_vote_only_parameters(names: Iterable[str]) -> None:
    """Raise InvalidInput if one of the named parameters can be set only by a vote, and not in a genesis."""
    for name in names:
        if name in VOTE_ONLY_PARAMETERS:
            raise InvalidInput(
                f"only a vote can set {name}: it cannot be set in the genesis",
                hint=f"On a running network: p2pledger network proposal make --set {name}=VALUE "
                "(see 'p2pledger docs capacity')",
                code="usage",
            )


def limits_of(parameters: Parameters) -> core.Limits:
    """Return the limits that the core applies when it scans a batch, derived from the network's parameters."""
    return _make_limits(
        max_transactions=parameters.max_batch_bytes // 128,
        max_operations=parameters.max_operations,
        max_signatures=parameters.max_signatures,
        max_transaction_bytes=parameters.max_transaction_bytes,
        max_batch_signatures=parameters.max_batch_signatures,
    )


_make_limits: Final = lru_cache(maxsize=16)(core.Limits)
